/* See checksum.h. */
#include "io/checksum.h"

#include <openssl/err.h>
#include <openssl/evp.h>

bool checksum_base64(enum checksum_kind kind, const void *bytes, size_t len, char text[CHECKSUM_TEXT_MAX])
{
    unsigned char digest[EVP_MAX_MD_SIZE];
    unsigned digest_len = 0;
    text[0] = 0;
    if (!EVP_Digest(bytes, len, digest, &digest_len, kind == CHECKSUM_MD5 ? EVP_md5() : EVP_sha256(), NULL)) {
        ERR_clear_error(); /* TLS on this thread reads the same error queue */
        return false;
    }
    EVP_EncodeBlock((unsigned char *)text, digest, (int)digest_len);
    return true;
}
