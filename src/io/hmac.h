/* hmac: proves that one knows a secret without telling it (HMAC-SHA256, RFC 2104, by OpenSSL). Pure. */
#ifndef WEFT_IO_HMAC_H
#define WEFT_IO_HMAC_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#define HMAC_BYTES 32
void hmac_make(const void *secret, size_t secret_len, const void *text, size_t len, uint8_t out[HMAC_BYTES]);
/* In a time that does not tell how far they are equal. */
bool hmac_equal(const uint8_t a[HMAC_BYTES], const uint8_t b[HMAC_BYTES]);
/* Plain SHA-256, for many bytes: with the processor's own instructions where it has some. */
void hmac_hash(const void *bytes, size_t len, uint8_t out[HMAC_BYTES]);

#endif
