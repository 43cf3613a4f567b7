/* Words for OpenSSL's failures, which tell an operator on which side to look. Only src/io/tls includes
 * this. */
#ifndef WEFT_IO_TLS_TLS_FAILURE_H
#define WEFT_IO_TLS_TLS_FAILURE_H

/* `error` is from ERR_peek_error(), and `verify_result` from SSL_get_verify_result(). Static, never NULL. */
const char *tls_failure_text(unsigned long error, long verify_result);
/* Whether that error of a handshake means that the peer's bytes were not TLS. */
bool tls_failure_is_plain_text(unsigned long error);

#endif
