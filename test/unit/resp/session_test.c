/* Sessions: what a client sent and what is not executed yet is kept, whole, in the tail. */
#include <stdarg.h>
#include <stddef.h>
#include <setjmp.h>
#include <stdint.h>
#include <cmocka.h>

#include <stdlib.h>

#include "base/prng.h"
#include "session/session.h"

/* Bytes come in pieces, some are executed, the rest waits: nothing is lost, doubled or moved. */
static void run_tail(uint64_t seed)
{
    struct prng prng;
    struct session *s = session_create(NULL, 1, 0);
    char input[4096];
    uint64_t came = 0, executed = 0; /* byte n of the stream is n % 251 */
    prng_seed(&prng, seed);
    for (int turn = 0; turn < 200; turn++) {
        size_t len = prng_below(&prng, prng_below(&prng, 10) ? 300 : sizeof input);
        for (size_t i = 0; i < len; i++) input[i] = (char)((came + i) % 251);
        came += len;
        if (s->tail_len) {
            assert_true(session_append_tail(s, input, len));
            s->input = s->tail;
            s->input_len = s->tail_len;
        } else {
            s->input = input;
            s->input_len = len;
        }
        assert_int_equal(s->input_len, came - executed);
        for (size_t i = 0; i < s->input_len; i++)
            assert_int_equal((uint8_t)s->input[i], (executed + i) % 251);
        s->input_at = prng_below(&prng, 3) ? prng_below(&prng, s->input_len + 1) : s->input_len;
        executed += s->input_at;
        assert_true(session_keep_input(s));
        memset(input, 0xee, sizeof input);
        assert_int_equal(s->tail_len, came - executed);
        assert_null(s->input);
        assert_true(s->tail_len <= s->tail_capacity);
        if (!s->tail_len && executed == came && turn % 2) assert_true(session_memory(s) < sizeof *s + 8192);
        if (prng_below(&prng, 10) == 0 && s->tail_len) {
            size_t done = 1 + prng_below(&prng, s->tail_len);
            session_drop_tail(s, done);
            executed += done;
        }
    }
    session_destroy(s);
}

static void test_tail(void **state)
{
    for (uint64_t seed = 1; seed <= 300; seed++) run_tail(seed);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_tail),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
