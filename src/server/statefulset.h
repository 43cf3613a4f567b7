/* Asks the Kubernetes API server whether a StatefulSet still wants one of its pods. It needs the permission
 * `get` on statefulsets/scale, and blocks the calling thread. Tests: test/kubernetes/pre_stop_test.py. */
#ifndef WEFT_SERVER_STATEFULSET_H
#define WEFT_SERVER_STATEFULSET_H

#include "http/text.h"
#include "io/io.h"

#define STATEFULSET_ACCOUNT "/var/run/secrets/kubernetes.io/serviceaccount"

struct statefulset_pod {
    const char *statefulset; /* its name */
    int64_t first;           /* its spec.ordinals.start, which its scale does not tell */
    int64_t ordinal;
    const char *account;      /* the directory with the service account's ca.crt, namespace and token */
    char *const *environment; /* names the API server */
};

enum statefulset_verdict {
    STATEFULSET_STAYS,   /* the pod will return, or all pods are stopping */
    STATEFULSET_REMOVED, /* other pods go on without it */
    STATEFULSET_SILENT,  /* no usable response; another attempt may get one */
    STATEFULSET_REFUSED, /* the credentials or the permission are missing */
};

/* For the last two verdicts, appends a line with the cause to `why`. */
enum statefulset_verdict statefulset_ask(struct io *io, const struct statefulset_pod *pod,
                                         struct http_text *why);

#endif
