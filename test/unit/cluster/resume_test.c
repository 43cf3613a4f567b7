/* Sessions that outlive a reset (cluster/resume.h): two ends, and a link that loses what is on it. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/prng.h"
#include "cluster/resume.h"

#define BATCH_BYTES 100

/* Its `link` is its number in the channel. */
static void send_batch(struct resume *sender, bool is_large, size_t budget_bytes)
{
    struct transit_batch *batch = malloc(sizeof *batch);
    assert_non_null(batch);
    *batch = (struct transit_batch){.link = sender->sent[is_large], .len = BATCH_BYTES, .is_large = is_large};
    resume_keep(sender, batch, budget_bytes);
}

static void send_again(struct resume *sender, struct resume *receiver, size_t budget_bytes)
{
    assert_true(resume_acknowledge(sender, receiver->own.received));
    for (unsigned channel = 0; channel < RESUME_CHANNELS; channel++) {
        const uint64_t sent = sender->sent[channel];
        struct batch_queue lost = resume_rewind(sender, channel);
        for (struct transit_batch *batch; (batch = batch_queue_take(&lost));) {
            assert_int_equal(batch->link, receiver->own.received[channel]++);
            resume_keep(sender, batch, budget_bytes);
        }
        assert_int_equal(receiver->own.received[channel], sent);
        assert_int_equal(sender->sent[channel], sent);
    }
}

static void test_each_batch_arrives_once_or_both_ends_give_up(void **state)
{
    const size_t budget_bytes = (size_t)8 * BATCH_BYTES;
    struct resume ends[2] = {{.own.token = 1}, {.own.token = 1}};
    unsigned outcomes[2] = {0};
    struct prng prng;
    prng_seed(&prng, 1);
    for (int i = 0; i < 100000; i++) {
        const uint64_t side = prng_below(&prng, 2), channel = prng_below(&prng, 2),
                       draw = prng_below(&prng, 20);
        struct resume *own = &ends[side], *peer = &ends[1 - side];
        if (draw < 10) {
            send_batch(own, channel, budget_bytes);
            assert_in_range(own->kept_bytes, 0, budget_bytes);
        } else if (draw < 16) {
            peer->own.received[channel] += peer->own.received[channel] < own->sent[channel];
        } else if (draw < 19) {
            assert_true(resume_acknowledge(own, peer->own.received));
        } else {
            const bool fits = resume_fits(&own->own, &peer->own);
            assert_int_equal(fits, resume_fits(&peer->own, &own->own));
            outcomes[fits]++;
            for (int end = 0; end < 2 && fits; end++) send_again(&ends[end], &ends[1 - end], budget_bytes);
            for (int end = 0; end < 2 && !fits; end++) {
                resume_end(&ends[end]);
                ends[end].own.token = 1;
            }
        }
    }
    assert_true(outcomes[false] > 100 && outcomes[true] > 100);
    resume_end(&ends[0]);
    resume_end(&ends[1]);
}

static void test_only_the_same_session_fits(void **state)
{
    const struct resume_position none = {0}, one = {.token = 1}, other = {.token = 3};
    assert_true(resume_fits(&one, &one));
    assert_false(resume_fits(&one, &other));
    assert_false(resume_fits(&one, &none));
    assert_false(resume_fits(&none, &none));
}

static void test_an_acknowledgement_of_too_much_is_refused(void **state)
{
    struct resume sender = {.own.token = 1};
    send_batch(&sender, false, SIZE_MAX);
    assert_false(resume_acknowledge(&sender, (const uint64_t[]){2, 0}));
    assert_int_equal(sender.kept_bytes, BATCH_BYTES);
    assert_true(resume_acknowledge(&sender, (const uint64_t[]){1, 0}));
    assert_int_equal(sender.kept_bytes, 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_each_batch_arrives_once_or_both_ends_give_up),
                                       cmocka_unit_test(test_only_the_same_session_fits),
                                       cmocka_unit_test(test_an_acknowledgement_of_too_much_is_refused)};
    return cmocka_run_group_tests_name("resume", tests, NULL, NULL);
}
