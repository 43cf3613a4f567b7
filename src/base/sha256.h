/* SHA-256 (FIPS 180-4): the passwords of configuration files that Redis has written. Pure.
 * Tests: test/unit/base/sha256_test.c. */
#ifndef WEFT_BASE_SHA256_H
#define WEFT_BASE_SHA256_H

#include <stddef.h>
#include <stdint.h>

#define SHA256_HEX_LEN 64

/* The digest in lower-case hexadecimal digits, with a NUL behind. */
void sha256_hex(const void *data, size_t len, char hex[SHA256_HEX_LEN + 1]);

#endif
