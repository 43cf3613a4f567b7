/* checksum: the digest of a request's body as HTTP headers carry it, in base64 (by OpenSSL). Pure. */
#ifndef WEFT_IO_CHECKSUM_H
#define WEFT_IO_CHECKSUM_H

#include <stddef.h>

#define CHECKSUM_TEXT_MAX 45 /* with the NUL */

enum checksum_kind { CHECKSUM_MD5, CHECKSUM_SHA256 };

/* False, with an empty text: OpenSSL does not offer that digest, as with MD5 in FIPS mode. */
bool checksum_base64(enum checksum_kind kind, const void *bytes, size_t len, char text[CHECKSUM_TEXT_MAX]);

#endif
