/* What is common to talking with S3 and with those who give out its credentials: variables and profiles, whom
 * to trust, values in XML and JSON, and signatures (version 4). The thread of the io.
 * Tests: test/unit/persist/aws_test.c, test/fuzz/bucket_fuzz.c. */
#ifndef WEFT_BUCKET_AWS_H
#define WEFT_BUCKET_AWS_H

#include "base/slice.h"
#include "http/text.h"
#include "http/trust.h"

#define AWS_REGION_MAX 64
#define AWS_TOKEN_MAX  8192
#define AWS_HASH_HEX   65 /* with the NUL */

/* Where a bucket's client lives. */
struct aws {
    struct io *io;
    char *const *environment;
    char region[AWS_REGION_MAX];
    char ca_file[HTTP_PATH_MAX]; /* "": what the variables say, or the system's */
    struct http_trust *tls;      /* NULL until it is needed; the owner destroys it */
    int64_t clock_error_s;       /* the store's clock minus ours, since it has complained */
};

const char *aws_variable(const struct aws *aws, const char *name); /* NULL: not set, or empty */
/* A setting of the chosen profile, from the credentials file or else the config file, which are read anew. 1;
 * 0: there is none; -errno: a file is there and cannot be read, or the value does not fit. */
int aws_setting(const struct aws *aws, const char *name, char *value, size_t room);
/* Makes `aws->tls`, which checks certificates and names, unless it is there. False with a sentence. */
bool aws_trust(struct aws *aws, char error[TLS_ERROR_MAX]);
bool aws_set_region(struct aws *aws, const char *region); /* false: it is no such name */
const char *aws_domain(const struct aws *aws);            /* "amazonaws.com" */
int64_t aws_now_s(const struct aws *aws);

/* What stands between the first <tag> and </tag>; `*text` becomes what is behind. False: there is none. */
bool aws_xml_next(struct slice *text, const char *tag, struct slice *within);
/* The same as a string. False, and "": there is none, or it does not fit. */
bool aws_xml(struct slice text, const char *tag, char *value, size_t room);

struct aws_keys {
    char id[256], secret[256];
    char token[AWS_TOKEN_MAX]; /* "": they are not temporary */
};

struct aws_field {
    const char *name, *value; /* lower case; without blanks at its ends, or two in a row */
};
#define AWS_FIELDS_MAX 8

/* Google Cloud Storage accepts both, but refuses a request that mixes x-amz- and x-goog- headers. Its own
 * signature is version 4 with other names. */
enum aws_dialect { AWS_DIALECT_S3, AWS_DIALECT_GOOGLE };

struct aws_request {
    const char *method, *host;
    const char *path, *query; /* escaped; the parameters ascending, each with its '=' */
    struct aws_field fields[AWS_FIELDS_MAX];
    int field_count;
    const char *body_hash;
    enum aws_dialect dialect;
};

void aws_hash(const void *bytes, size_t len, char hex[AWS_HASH_HEX]); /* SHA-256 */
/* Writes the request's line and fields, signed in its dialect. */
void aws_sign(struct http_text *head, const struct aws_request *request, const struct aws_keys *keys,
              const char *region, int64_t now_s);

#endif
