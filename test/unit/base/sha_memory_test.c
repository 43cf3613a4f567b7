/* Script names and password digests must not depend on memory that OpenSSL allocates, which can run out. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>
#include <openssl/crypto.h>

#include "base/sha1.h"
#include "base/sha256.h"

static unsigned allocations;

static void *refuse_malloc(size_t size, const char *file, int line)
{
    allocations++;
    return NULL;
}

static void digests_are_right_while_openssl_has_no_memory(void **state)
{
    assert_true(CRYPTO_set_mem_functions(refuse_malloc, NULL, NULL));
    uint8_t digest[SHA1_BYTES] = {0};
    char hex[SHA256_HEX_LEN + 1] = "";
    sha1("abc", 3, digest);
    sha256_hex(NULL, 0, hex);
    assert_int_equal(allocations, 0);
    assert_memory_equal(digest,
                        "\xa9\x99\x3e\x36\x47\x06\x81\x6a\xba\x3e\x25\x71\x78\x50\xc2\x6c\x9c\xd0\xd8\x9d",
                        SHA1_BYTES);
    assert_string_equal(hex, "e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855");

    /* The hook is in effect. With a file and line, OpenSSL 3.5 would hang recording the failure. */
    assert_null(CRYPTO_malloc(1, NULL, 0));
    assert_int_equal(allocations, 1);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(digests_are_right_while_openssl_has_no_memory)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
