/* The check of the address space at the start. */
#include "server/address_limit.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdint.h>
#include <string.h>

#include <cmocka.h>

/* Partitions of 2 TiB are to 48 bits what those of 4 GiB are to 39. */
static void too_few_address_bits_are_named(void **state)
{
    char advice[ADDRESS_LIMIT_ADVICE_MAX];
    assert_false(address_limit_check((size_t)2 << 40, false, advice));
    assert_non_null(strstr(advice, "virtual addresses of at least 47 bits"));
    assert_true(address_limit_check((size_t)1 << 28, true, advice));
    assert_string_equal(advice, "");
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(too_few_address_bits_are_named)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
