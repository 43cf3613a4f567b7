/* home_keys: classes of keys, keys that move, bad texts, and the keys of the libraries behind the presets. */
#include <stdarg.h>
#include <stddef.h>
#include <setjmp.h>
#include <stdint.h>
#include <cmocka.h>

#include "command/home_keys.h"
#include "command/home_presets.h"

static struct slice text(const char *string)
{
    return (struct slice){string, strlen(string)};
}

static enum key_class class_of(const char *old_text, const char *new_text, const char *name)
{
    struct home_keys *keys = home_keys_create(text(old_text), text(new_text));
    const enum key_class class = home_keys_classify(keys, text(name));
    assert_int_equal(home_keys_match(keys, text(name)), class);
    home_keys_release(keys);
    return class;
}

static void patterns_choose_keys(void **state)
{
    (void)state;
    static const struct {
        const char *patterns, *name;
        bool is_home;
    } cases[] = {
        {"", "a", false},
        {"", "", false},
        {"*", "", true},
        {"*", "\xff", true},
        {"lock:*", "lock:", true},
        {"lock:*", "lock", false},
        {"lock:*", "Lock:a", false},
        {"lock:*", "", false},
        {"jobs", "jobs", true},
        {"jobs", "jobs2", false},
        {"  a   b* ", "bc", true},
        {"*:lock", "a:lock", true},
        {"*:lock", "a:locks", false},
        {"q?[0-9]", "qa7", true},
        {"q?[0-9]", "qab", false},
        {"a\\*", "a*", true},
        {"a\\*", "ab", false},
        {"[@]rq", "@rq", true},
        {"@rq", "@rq", false},
        {"\xc3\xa9*", "\xc3\xa9t", true},
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++)
        assert_int_equal(class_of(cases[i].patterns, cases[i].patterns, cases[i].name),
                         cases[i].is_home ? KEY_AT_HOME : KEY_ORDINARY);
    assert_int_equal(home_keys_classify(NULL, text("a")), KEY_ORDINARY);
}

static void keys_move_while_patterns_change(void **state)
{
    (void)state;
    assert_int_equal(class_of("a* b*", "bb* c*", "a"), KEY_LEAVES_HOME);
    assert_int_equal(class_of("a* b*", "bb* c*", "b"), KEY_LEAVES_HOME);
    assert_int_equal(class_of("a* b*", "bb* c*", "bb"), KEY_AT_HOME);
    assert_int_equal(class_of("a* b*", "bb* c*", "c"), KEY_ENTERS_HOME);
    assert_int_equal(class_of("a* b*", "bb* c*", "d"), KEY_ORDINARY);
    assert_int_equal(class_of("", "@rq", "rq:queues"), KEY_ENTERS_HOME);
    assert_int_equal(class_of("rq:*", "@rq", "rq:queues"), KEY_AT_HOME);
}

static void it_keeps_its_own_texts_until_the_last_release(void **state)
{
    (void)state;
    char patterns[] = "a* *";
    struct home_keys *keys = home_keys_create(text(patterns), text(patterns));
    memset(patterns, 'x', 4);
    home_keys_release(home_keys_retain(keys));
    assert_true(keys->has_all && !keys->has_moving);
    assert_int_equal(home_keys_classify(keys, text("b")), KEY_AT_HOME);
    home_keys_release(keys);
    keys = home_keys_create(text("a*"), text("*b"));
    assert_true(!keys->has_all && keys->has_moving);
    home_keys_release(keys);
    home_keys_release(home_keys_retain(NULL));
}

static void bad_texts_are_explained(void **state)
{
    (void)state;
    static const char *const cases[][2] = {
        {"a* @bull", "'@bull' is no preset"}, {"@", "'@' is no preset"},     {"a*,b*", "separated by spaces"},
        {"a, b", "separated by spaces"},      {"a\tb", "control character"}, {"a\x7f", "control character"},
    };
    char error[256], longest[HOME_KEYS_TEXT_MAX + 1];
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        assert_false(home_keys_check(text(cases[i][0]), error, sizeof error));
        assert_non_null(strstr(error, cases[i][1]));
    }
    assert_true(home_keys_check(text(""), error, sizeof error));
    assert_true(
        home_keys_check(text("@bullmq @sidekiq @celery @rq @redlock a[,] [@]b"), error, sizeof error));
    memset(longest, 'a', sizeof longest);
    assert_true(home_keys_check((struct slice){longest, HOME_KEYS_TEXT_MAX}, error, sizeof error));
    assert_false(home_keys_check((struct slice){longest, sizeof longest}, error, sizeof error));
    assert_non_null(strstr(error, "4096 bytes"));
}

static void presets_have_the_keys_of_their_libraries(void **state)
{
    (void)state;
    static const char *const cases[][12] = {
        {"@bullmq", "bull:mail:id", "bull:mail:17:lock"},
        {"@sidekiq", "queue:default", "queues", "schedule", "retry", "dead", "process_cleanup", "it-0a1b"},
        {"@celery", "celery", "celery\006\0263", "_kombu.binding.celery", "unacked", "unacked_index",
         "unacked_mutex", "celery-task-meta-1", "celery-taskset-meta-1.j", "chord-unlock-1"},
        {"@rq", "rq:queue:default", "rq:job:1"},
        {"@redlock", "lock:a", "locks:account:1", "redlock:a"},
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        const char *preset = cases[i][0];
        for (const char *const *key = cases[i] + 1; *key; key++) {
            assert_int_equal(class_of(preset, preset, *key), KEY_AT_HOME);
            assert_string_equal(home_keys_preset_matching(text(*key)), preset + 1);
        }
        struct home_keys *keys = home_keys_create(text(preset), text(preset));
        assert_int_equal(home_keys_classify(keys, text("session:1")), KEY_ORDINARY);
        for (unsigned k = 0; k < keys->count; k++) assert_true(keys->patterns[k].literal_len > 0);
        home_keys_release(keys);
    }
    assert_null(home_keys_preset_matching(text("session:1")));
    assert_null(home_keys_preset(text("bull")));
}

static enum key_class class_by_template(const char *words, const char *key)
{
    char bytes[HOME_KEYS_TEXT_MAX];
    const struct slice patterns = home_presets_expand(text(words), bytes);
    assert_non_null(patterns.ptr);
    assert_null(memchr(patterns.ptr, '@', patterns.len));
    struct home_keys *keys = home_keys_create(patterns, patterns);
    const enum key_class class = home_keys_classify(keys, text(key));
    assert_false(bitmap_has(&keys->first_bytes, '#')); /* most other keys need no match */
    home_keys_release(keys);
    return class;
}

static void templates_have_the_keys_of_their_libraries(void **state)
{
    (void)state;
    static const char *const cases[][16] = {
        {"@asynq", "asynq:{default}:pending", "asynq:{low}:t:1", "asynq:queues", "asynq:sema:mail"},
        {"@langgraph", "store:01J0", "store_vectors:01J0", "checkpoint:7::1f0a", "checkpoint_blob:7::said:2",
         "checkpoint_latest:7:__empty__", "checkpoint_write:7::1f0a:b2:0", "write_keys_zset:7::1f0a",
         "write_registry:7:__empty__:shallow", "current_checkpoint:7:__empty__:shallow"},
        {"@laravel", "laravel_database_queues:default", "laravel-database-queues:{mail}:reserved",
         "laravel_horizon:master:a", "laravel_database_laravel_cache:laravel_unique_job:App\\Jobs\\Mail7",
         "laravel_database_laravel_unique_job:Mail:7",
         "laravel-database-laravel-cache-laravel-queue-overlap:a",
         "laravel_database_laravel_cache_:framework/schedule-0a1b",
         "laravel_database_framework\\command-mail", "laravel-database-laravel-cache-lock:report",
         "laravel_database_lock:report", "laravel-database-laravel-cache-illuminate:cache:flexible:lock:a",
         "laravel_database_laravel_cache_session:0123456789012345678901234567890123456789"},
        {"@laravel=my-shop", "my-shop-database-queues:default", "my-shop-database-my-shop-cache-lock:a"},
        {"@redisson", "{lock:a}:id:1:rwlock_timeout:1", "redisson_lock_queue:{lock:a}",
         "redisson_unlock_latch:{lock:a}:0a1b", "redisson_lock__channel:lock:{a}", "redisson_bqs:{queue:a}",
         "redisson_delay_queue_timeout:{queue:a}", "redisson_countdownlatch__channel__{lock:a}"},
        {"@redisson=orders", "orders", "orders:7", "{orders}:timeout", "redisson_sc:{orders:7}"},
        {"@resque", "resque:queue:mail", "resque:queues", "resque:pruning_dead_workers_in_progress"},
        {"@resque=shop", "shop:queue:mail"},
    };
    static const char *const ordinary[] = {"session:1",
                                           "storefront:1",
                                           "checkpoints:1",
                                           "laravel_database_laravel_cache:user:1",
                                           "laravel_database_laravel_cache:block:1",
                                           "laravel_database_laravel_cache:user:session:1",
                                           "laravel_database_laravel_cache:queues:1",
                                           "other_database_queues:default",
                                           "redisson__timeout__set:{cache}",
                                           "redisson_lock_queue:{block:a}"};
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        const char *word = cases[i][0];
        char error[256];
        assert_true(home_keys_check(text(word), error, sizeof error));
        for (const char *const *key = cases[i] + 1; *key; key++) {
            assert_int_equal(class_by_template(word, *key), KEY_AT_HOME);
            if (!strchr(word, '=')) assert_string_equal(home_keys_preset_matching(text(*key)), word + 1);
        }
        for (size_t k = 0; k < ARRAY_LEN(ordinary); k++)
            assert_int_equal(class_by_template(word, ordinary[k]), KEY_ORDINARY);
    }
}

static void expansion_changes_only_templates(void **state)
{
    (void)state;
    char bytes[HOME_KEYS_TEXT_MAX], error[256], longest[HOME_KEYS_TEXT_MAX + 1];
    assert_true(slice_equal(home_presets_expand(text(" a%  @rq @asynq [@]asynq @resque=a=b "), bytes),
                            text(" a%  @rq asynq:* [@]asynq a=b:* ")));
    assert_non_null(home_presets_expand(text(""), bytes).ptr);
    static const char *const bad[] = {"@asynq=a", "@laravel=", "@resque=@rq", "@resque=a,b", "@rq=a", "@=a"};
    for (size_t i = 0; i < ARRAY_LEN(bad); i++) {
        assert_false(home_keys_check(text(bad[i]), error, sizeof error));
        assert_non_null(strstr(error, bad[i]));
    }
    memset(longest, 'a', HOME_KEYS_TEXT_MAX);
    memcpy(longest + sizeof longest - sizeof " @asynq", " @asynq", sizeof " @asynq"); /* grows by a byte */
    assert_false(home_keys_check(text(longest), error, sizeof error));
    assert_non_null(strstr(error, "4096 bytes"));
    assert_true(home_keys_check(text(longest + 1), error, sizeof error));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(patterns_choose_keys),
        cmocka_unit_test(keys_move_while_patterns_change),
        cmocka_unit_test(it_keeps_its_own_texts_until_the_last_release),
        cmocka_unit_test(bad_texts_are_explained),
        cmocka_unit_test(presets_have_the_keys_of_their_libraries),
        cmocka_unit_test(templates_have_the_keys_of_their_libraries),
        cmocka_unit_test(expansion_changes_only_templates),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
