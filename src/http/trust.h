/* The CAs that an HTTPS client trusts. Their file is read again for each new connection, so replacing it
 * needs no command and no restart. While the file is bad, the CAs that it had before stay in force.
 *
 * For the thread of its io. */
#ifndef WEFT_HTTP_TRUST_H
#define WEFT_HTTP_TRUST_H

#include "io/tls/tls.h"

struct http_trust;

/* Trusts the CAs in `file`, or (NULL) those of SSL_CERT_FILE or of the system. NULL: `error`. */
struct http_trust *http_trust_create(struct io *io, const char *file, char *const *environment,
                                     char error[TLS_ERROR_MAX]);
void http_trust_destroy(struct http_trust *trust); /* may be NULL */

/* io_tls_connect() that verifies the server's certificate and name. */
struct io_conn *http_trust_connect(struct http_trust *trust, const char *host, uint16_t port, void *user,
                                   int *error);
/* Why the file's present contents are not in force; NULL: they are. Valid while `trust` is. */
const char *http_trust_error(const struct http_trust *trust);

#endif
