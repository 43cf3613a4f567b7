/* SHA-256 by OpenSSL; see sha256.h. It uses the low-level functions for the reasons given in sha1.c. */
#include "base/sha256.h"

#define OPENSSL_API_COMPAT 10101
#include <openssl/sha.h>

_Static_assert(SHA256_HEX_LEN == 2 * SHA256_DIGEST_LENGTH, "size of a SHA-256 digest");

void sha256_hex(const void *data, size_t len, char hex[SHA256_HEX_LEN + 1])
{
    uint8_t digest[SHA256_DIGEST_LENGTH];
    SHA256_CTX context;
    SHA256_Init(&context);
    SHA256_Update(&context, data, len);
    SHA256_Final(digest, &context);
    for (size_t i = 0; i < sizeof digest; i++) {
        hex[2 * i] = "0123456789abcdef"[digest[i] >> 4];
        hex[2 * i + 1] = "0123456789abcdef"[digest[i] & 15];
    }
    hex[SHA256_HEX_LEN] = '\0';
}
