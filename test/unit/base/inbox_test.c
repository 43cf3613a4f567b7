/* Letters of several threads: none is lost or comes twice, each thread's in their order (base/inbox.h). */
#include "base/inbox.h"

#include <pthread.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <cmocka.h>

#define SENDERS 3
#define EACH    20000

static struct inbox inbox;
static struct letter letters[SENDERS][EACH];

static void *send_all(void *argument)
{
    struct letter *mine = argument;
    for (int i = 0; i < EACH; i++) inbox_push(&inbox, &mine[i]);
    return NULL;
}

static void from_several_threads(void **state)
{
    pthread_t threads[SENDERS];
    int next[SENDERS] = {0}, taken = 0;
    (void)state;
    for (int s = 0; s < SENDERS; s++) {
        for (int i = 0; i < EACH; i++) letters[s][i].kind = (uint8_t)s;
        assert_int_equal(pthread_create(&threads[s], NULL, send_all, letters[s]), 0);
    }
    while (taken < SENDERS * EACH)
        for (struct letter *letter = inbox_take(&inbox), *after; letter; letter = after, taken++) {
            after = letter->next;
            assert_ptr_equal(letter, &letters[letter->kind][next[letter->kind]++]);
        }
    for (int s = 0; s < SENDERS; s++) pthread_join(threads[s], NULL);
    assert_true(inbox_is_empty(&inbox));
    assert_null(inbox_take(&inbox));
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(from_several_threads)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
