/* See hmac.h. */
#include "io/hmac.h"

#include <openssl/crypto.h>
#include <openssl/evp.h>
#include <openssl/hmac.h>

#include "base/check.h"

void hmac_make(const void *secret, size_t secret_len, const void *text, size_t len, uint8_t out[HMAC_BYTES])
{
    unsigned written = HMAC_BYTES;
    CHECK(HMAC(EVP_sha256(), secret, (int)secret_len, text, len, out, &written));
}

bool hmac_equal(const uint8_t a[HMAC_BYTES], const uint8_t b[HMAC_BYTES])
{
    return CRYPTO_memcmp(a, b, HMAC_BYTES) == 0;
}

void hmac_hash(const void *bytes, size_t len, uint8_t out[HMAC_BYTES])
{
    CHECK(EVP_Digest(bytes, len, out, NULL, EVP_sha256(), NULL));
}
