/* SHA-1 by OpenSSL; see sha1.h.
 *
 * This uses the low-level functions, which OpenSSL 3 deprecates but still provides. Their replacement (EVP,
 * also behind the one-call SHA1()) allocates for each digest, can fail, and reads openssl.cnf on first use.
 * Commands and the simulator need a pure function. */
#include "base/sha1.h"

#define OPENSSL_API_COMPAT 10101
#include <openssl/sha.h>

_Static_assert(SHA1_BYTES == SHA_DIGEST_LENGTH, "size of a SHA-1 digest");

void sha1(const void *data, size_t len, uint8_t digest[SHA1_BYTES])
{
    SHA_CTX context;
    SHA1_Init(&context);
    SHA1_Update(&context, data, len);
    SHA1_Final(digest, &context);
}
