/* The rule for edited files, and the histories that it goes by (cluster/settings/rule.h). */
#include <stdarg.h>
#include <stddef.h>
#include <setjmp.h>
#include <stdint.h>
#include <cmocka.h>

#include <stdio.h>

#include "base/prng.h"
#include "cluster/settings/rule.h"

#define SINCE_MS 1000
#define READ_MS  2000
#define NODE     1

static struct setting view(const struct buffer *entry)
{
    struct setting setting;
    assert_false(entry->failed);
    assert_true(setting_read(buffer_contents(entry), &setting));
    return setting;
}

static struct slice text_of(const char *text)
{
    return (struct slice){text, strlen(text)};
}

/* ---- histories ---- */

static struct buffer joined(const struct buffer *a, const struct buffer *b)
{
    const struct setting first = view(a);
    const struct setting second = view(b);
    struct buffer out = {0};
    history_join(&first, &second, &out);
    return out;
}

static void histories_converge_and_keep_the_newest_facts(void **state)
{
    struct prng prng;
    struct buffer parts[3] = {0};
    char text[16];
    prng_seed(&prng, 1);
    for (int i = 0; i < 900; i++) {
        (void)snprintf(text, sizeof text, "%d", (int)prng_below(&prng, 200));
        history_note(&parts[i % 3], (unsigned)prng_below(&prng, 3), text_of(text), 1 + prng_below(&prng, 40));
    }
    history_note(&parts[1], FACT_PROPOSED + 63, SLICE("last"), 50);
    struct buffer all[4] = {joined(&parts[0], &parts[1]), joined(&parts[2], &parts[1])};
    all[2] = joined(&all[0], &parts[2]);
    all[3] = joined(&parts[0], &all[1]);
    assert_true(slice_equal(buffer_contents(&all[2]), buffer_contents(&all[3])));
    const struct setting history = view(&all[2]);
    uint64_t times_ms[FACT_KINDS];
    int count = 0;
    for (struct credential_walk walk = setting_walk(&history, NULL); setting_walk_on(&walk);) count++;
    assert_int_equal(count, HISTORY_FACTS_MAX);
    history_find(&history, SLICE("last"), times_ms);
    assert_int_equal(times_ms[FACT_PROPOSED + 63], 50);
    assert_int_equal(times_ms[FACT_ENDED], 0);
    for (size_t i = 0; i < ARRAY_LEN(parts); i++) buffer_free(&parts[i]);
    for (size_t i = 0; i < ARRAY_LEN(all); i++) buffer_free(&all[i]);
}

/* ---- values ---- */

static bool is_news_after(unsigned fact, uint64_t at_ms, bool is_in_force)
{
    const struct edit edit = {
        .was_text = SLICE("was"), .since_ms = SINCE_MS, .read_ms = READ_MS, .node = NODE};
    struct buffer bytes = {0};
    history_note(&bytes, fact, SLICE("value"), at_ms);
    const struct setting history = view(&bytes);
    const bool is_news = edit_is_news(&edit, &history, SLICE("value"), is_in_force);
    buffer_free(&bytes);
    return is_news;
}

static void a_value_is_news_unless_the_cluster_has_had_it_since(void **state)
{
    assert_true(is_news_after(FACT_ENDED, SINCE_MS, false)); /* a rollback */
    assert_false(is_news_after(FACT_ENDED, SINCE_MS + 1, false));
    assert_false(is_news_after(FACT_GIVEN, SINCE_MS + 1, false));
    assert_false(is_news_after(FACT_GIVEN, SINCE_MS - 1, true));
    assert_false(is_news_after(FACT_PROPOSED + NODE + 1, READ_MS - 1, false));
    assert_true(is_news_after(FACT_PROPOSED + NODE + 1, READ_MS + 1, false));
    assert_true(is_news_after(FACT_PROPOSED + NODE, READ_MS, true));
}

static void an_edit_beats_only_what_it_knows_until_it_is_final(void **state)
{
    struct edit edit = {.now = {.life = 1, .value = SLICE("new")}, .since_ms = SINCE_MS, .read_ms = READ_MS};
    struct setting entry = {.life = 1, .changed_ms = 500, .value = SLICE("old")};
    struct setting history = {0};
    struct buffer later = {0};
    assert_int_equal(edit_choose_time_ms(&edit, &entry, &history), 501);
    history_note(&later, FACT_PROPOSED + NODE + 1, SLICE("old"), READ_MS + 1);
    history = view(&later);
    assert_int_equal(edit_choose_time_ms(&edit, &entry, &history), 0);
    edit.is_final = true;
    assert_int_equal(edit_choose_time_ms(&edit, &entry, &history), READ_MS);
    entry.changed_ms = READ_MS + 1;
    assert_int_equal(edit_choose_time_ms(&edit, &entry, &history), 0);
    buffer_free(&later);
}

/* Another node's edit displaces this one's value at `at_ms`, before this one is final. */
static bool is_news_after_change_at(uint64_t at_ms)
{
    const struct edit edit = {
        .was_text = SLICE("was"), .since_ms = SINCE_MS, .read_ms = READ_MS, .node = NODE};
    const struct setting own = {.life = 1, .value = SLICE("own")};
    const struct setting other = {.life = 1, .value = SLICE("other")};
    struct buffer bytes = {0};
    history_note(&bytes, FACT_PROPOSED + NODE, own.value, READ_MS);
    history_note_change(&bytes, &own, &other, FACT_PROPOSED + NODE + 1, at_ms);
    const struct setting history = view(&bytes);
    const bool is_news = edit_is_news(&edit, &history, own.value, false);
    buffer_free(&bytes);
    return is_news;
}

static void only_a_later_edit_makes_an_edit_outdated(void **state)
{
    assert_true(is_news_after_change_at(READ_MS - 1));
    assert_false(is_news_after_change_at(READ_MS + 1));
}

/* A node without its disk has repeated an edit, and so displaced a command of a peer that was cut off. */
static bool is_taken_back_after_end_at(uint64_t ended_ms)
{
    const struct setting entry = {.life = 1, .changed_ms = READ_MS - 99, .value = SLICE("own")};
    const struct edit edit = {
        .now = entry, .displaced = entry, .since_ms = SINCE_MS, .read_ms = READ_MS, .node = NODE};
    struct buffer bytes = {0};
    history_note(&bytes, FACT_PROPOSED + NODE, entry.value, READ_MS);
    history_note(&bytes, FACT_ENDED, entry.value, ended_ms);
    const struct setting history = view(&bytes);
    const bool is_taken_back = edit_is_taken_back(&edit, &entry, &history);
    buffer_free(&bytes);
    return is_taken_back;
}

static void an_edit_that_had_already_ended_is_taken_back(void **state)
{
    assert_true(is_taken_back_after_end_at(SINCE_MS + 1));
    assert_false(is_taken_back_after_end_at(SINCE_MS)); /* a rollback */
}

/* ---- users ---- */

/* "-" is no user. */
static struct acl_user *user_with(const char *rules)
{
    struct acl_user *user = strcmp(rules, "-") != 0 ? acl_user_create(SLICE("ada"), false) : NULL;
    assert_true(!user || acl_user_set_text(user, text_of(rules)));
    return user;
}

static struct buffer encode(const char *rules)
{
    struct acl_user *user = user_with(rules);
    struct buffer out = {0};
    if (user) setting_set_user(&(struct setting){0}, NULL, user, 0, &out);
    acl_user_release(user);
    return out;
}

struct cluster_user {
    struct buffer entry, history;
};

static void change(struct cluster_user *user, struct buffer next, unsigned begun, uint64_t at_ms)
{
    const struct setting before = view(&user->entry);
    const struct setting after = view(&next);
    history_note_change(&user->history, &before, &after, begun, at_ms);
    buffer_free(&user->entry);
    user->entry = next;
}

static void command(struct cluster_user *user, const char *rules, uint64_t at_ms)
{
    const struct setting old = view(&user->entry);
    struct acl_user *after = user_with(rules);
    struct buffer next = {0};
    setting_set_user(&old, NULL, after, (int64_t)at_ms, &next);
    change(user, next, FACT_GIVEN, at_ms);
    acl_user_release(after);
}

static void decide(struct cluster_user *user, const struct edit *edit)
{
    const struct setting entry = view(&user->entry);
    const struct setting history = view(&user->history);
    struct buffer next = {0};
    const struct edit chosen = edit_choose_reading(edit, &entry, &history);
    edit_apply_to_user(&chosen, &entry, &history, &next);
    if (buffer_len(&next)) change(user, next, FACT_PROPOSED + chosen.node, chosen.read_ms);
}

static bool is_user(const struct cluster_user *user, const char *rules)
{
    const struct setting entry = view(&user->entry);
    struct buffer bytes = encode(rules);
    const struct setting wanted = view(&bytes);
    bool is_equal =
        setting_exists(&entry) == setting_exists(&wanted) && slice_equal(entry.value, wanted.value);
    for (struct credential_walk walk = setting_walk(&entry, &wanted); setting_walk_on(&walk);)
        is_equal &= setting_count_is_live(walk.counts[0]) == setting_count_is_live(walk.counts[1]);
    buffer_free(&bytes);
    return is_equal;
}

static void assert_is(const struct cluster_user *user, const char *rules, size_t index)
{
    if (!is_user(user, rules)) fail_msg("case %zu: the user is not %s", index, rules);
}

static const struct user_case {
    const char *was;
    const char *commands[2]; /* the user's states between the readings */
    const char *now, *result;
    bool is_requirepass;
} cases[] = {
    {"on >a", {NULL}, "on >b", "on >b", false},
    {"on >a >b", {NULL}, "on >b", "on >b", false},
    {"on >a", {NULL}, "off >a +get", "off >a +get", false},
    {"on >a", {NULL}, "-", "-", false},
    {"on >a", {NULL}, "on nopass", "on nopass", false},
    {"-", {NULL}, "on >a +get", "on >a +get", false},
    /* only what has changed counts */
    {"on >a", {"off >a +get"}, "on >b", "off >b +get", false},
    {"on >a >b", {"on >b"}, "on >a >b >c", "on >b >c", false},
    {"on >a", {"on >b"}, "on >c", "on >c", false},
    {"on >a", {"-"}, "on >a +get", "-", false},
    {"on >a", {"-"}, "on >a >b +get", "on >b +get", false},
    /* outdated files */
    {"on >a", {"on >b +get", "on >c +set"}, "on >b +get", "on >c +set", false},
    {"on >a", {"on >a >b", "on >a"}, "on >b", "on >a", false},
    {"on >a", {"off >a", "on >a"}, "off >a", "on >a", false},
    {"on >a", {"-", "on >b"}, "-", "on >b", false},
    {"-", {"on >a", "-"}, "on >a", "-", false},
    /* the middle of a rotation */
    {"on >a", {"on >a >b"}, "on >b", "on >b", false},
    {"on >a", {"on >a >b"}, "on >b", "on >a >b", true},
};

/* What a node notes of an edit that it keeps to itself, because it hears no peer. */
static void withhold(struct cluster_user *user, const struct edit *edit, unsigned node, uint64_t at_ms)
{
    history_note(&user->history, FACT_PROPOSED + node, edit->now_text, at_ms);
    if (setting_exists(&edit->now) && !slice_equal(edit->was.value, edit->now.value))
        history_note(&user->history, FACT_PROPOSED + node, edit->now.value, at_ms);
    for (struct credential_walk walk = setting_walk(&edit->was, &edit->now); setting_walk_on(&walk);)
        if (!walk.counts[0]) history_note(&user->history, FACT_PROPOSED + node, walk.name, at_ms);
}

static void check_case(size_t index, bool is_final, bool is_withheld_elsewhere)
{
    const struct user_case *c = &cases[index];
    struct buffer files[2] = {encode(c->was), encode(c->now)};
    struct cluster_user user = {encode(c->was), {0}};
    const struct edit edit = {view(&files[0]),
                              view(&files[1]),
                              buffer_contents(&files[0]),
                              buffer_contents(&files[1]),
                              {0},
                              SINCE_MS,
                              READ_MS,
                              NODE,
                              is_final,
                              c->is_requirepass,
                              false};
    for (size_t i = 0; i < ARRAY_LEN(c->commands) && c->commands[i]; i++)
        command(&user, c->commands[i], SINCE_MS + 100 * (i + 1));
    if (is_withheld_elsewhere) withhold(&user, &edit, NODE + 1, READ_MS - 100);
    for (int again = 0; again < 2; again++) {
        decide(&user, &edit);
        assert_is(&user, c->result, index);
    }
    command(&user, "on >later +ping", READ_MS + 1);
    decide(&user, &edit);
    assert_is(&user, "on >later +ping", index);
    buffer_free(&user.entry);
    buffer_free(&user.history);
    for (size_t i = 0; i < ARRAY_LEN(files); i++) buffer_free(&files[i]);
}

static void edits_of_users(void **state)
{
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        check_case(i, false, false);
        check_case(i, true, false);
    }
}

static void an_edit_applies_although_another_node_has_read_it_first(void **state)
{
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        check_case(i, false, true);
        check_case(i, true, true);
    }
}

static void a_repeated_edit_does_not_undo_its_rollback(void **state)
{
    static const char *const lines[][2] = {{"off >a", "on >a"},
                                           {"on >a", "on >a >b"},
                                           {"on >a", "on >b"},
                                           {"on >a", "on >a +get"},
                                           {"-", "on >a"}};
    for (size_t i = 0; i < ARRAY_LEN(lines); i++) {
        struct buffer files[2] = {encode(lines[i][0]), encode(lines[i][1])};
        struct cluster_user user = {encode(lines[i][0]), {0}};
        /* Another node reads the edit, and then the rollback. This one lags. */
        const uint64_t since_ms[] = {SINCE_MS, READ_MS - 200, SINCE_MS};
        for (unsigned step = 0; step < 3; step++) {
            const struct edit edit = {.was = view(&files[step % 2]),
                                      .now = view(&files[1 - step % 2]),
                                      .was_text = buffer_contents(&files[step % 2]),
                                      .now_text = buffer_contents(&files[1 - step % 2]),
                                      .since_ms = since_ms[step],
                                      .read_ms = READ_MS - 200 + 100 * step,
                                      .node = step < 2 ? NODE + 1 : NODE,
                                      .is_final = true};
            decide(&user, &edit);
            if (step < 2) history_note(&user.history, FACT_PROPOSED + edit.node, edit.now_text, edit.read_ms);
            assert_is(&user, lines[i][step == 0], i);
        }
        buffer_free(&user.entry);
        buffer_free(&user.history);
        for (size_t k = 0; k < ARRAY_LEN(files); k++) buffer_free(&files[k]);
    }
}

static void of_two_edits_in_one_millisecond_one_holds(void **state)
{
    static const char *const lines[][2] = {
        {"on >b", "on >c"}, {"on >a >b", "on >a >c"}, {"on >b >c", "on >d"}, {"on >b >d", "on >c >d"}};
    struct buffer was = encode("on >a");
    for (size_t i = 0; i < ARRAY_LEN(lines); i++) {
        struct buffer files[2] = {encode(lines[i][0]), encode(lines[i][1])};
        unsigned holding[2] = {0};
        for (unsigned first = 0; first < 2; first++) {
            struct cluster_user user = {encode("on >a"), {0}};
            for (unsigned step = first; step < first + 4; step++) {
                const struct edit edit = {.was = view(&was),
                                          .now = view(&files[step % 2]),
                                          .was_text = buffer_contents(&was),
                                          .now_text = buffer_contents(&files[step % 2]),
                                          .since_ms = SINCE_MS,
                                          .read_ms = READ_MS,
                                          .node = NODE + step % 2};
                decide(&user, &edit);
                for (struct credential_walk walk = setting_walk(&edit.now, NULL); setting_walk_on(&walk);)
                    history_note(&user.history, FACT_PROPOSED + edit.node, walk.name, READ_MS);
            }
            holding[first] = is_user(&user, lines[i][1]);
            assert_is(&user, lines[i][holding[first]], i);
            buffer_free(&user.entry);
            buffer_free(&user.history);
        }
        assert_int_equal(holding[0], holding[1]);
        for (size_t k = 0; k < ARRAY_LEN(files); k++) buffer_free(&files[k]);
    }
    buffer_free(&was);
}

/* Commands have set b and then c. A node that had heard only of c has read b, and revoked c. `other_ms` is
 * when another node, which had heard of both, has read d; or 0. */
static void check_outdated_edit(uint64_t other_ms, const char *expected)
{
    struct buffer files[3] = {encode("on >a"), encode("on >b"), encode("on >d")};
    struct cluster_user user = {encode("on >a"), {0}};
    struct edit edits[2];
    for (unsigned i = 0; i < 2; i++)
        edits[i] = (struct edit){.was = view(&files[0]),
                                 .now = view(&files[1 + i]),
                                 .was_text = buffer_contents(&files[0]),
                                 .now_text = buffer_contents(&files[1 + i]),
                                 .since_ms = SINCE_MS,
                                 .read_ms = i ? other_ms : READ_MS,
                                 .node = NODE + i};
    command(&user, "on >b", SINCE_MS + 100);
    command(&user, "on >c", SINCE_MS + 200);
    if (other_ms)
        decide(&user, &edits[1]);
    else
        command(&user, "on", SINCE_MS + 200); /* the entry as the first node has left it */
    struct buffer replaced = encode(">c");
    const struct setting c = view(&replaced);
    for (struct credential_walk walk = setting_walk(&c, &edits[0].now); setting_walk_on(&walk);)
        history_note(&user.history, walk.counts[0] ? FACT_ENDED : FACT_PROPOSED + NODE, walk.name, READ_MS);
    decide(&user, &edits[0]);
    assert_is(&user, expected, other_ms);
    buffer_free(&replaced);
    buffer_free(&user.entry);
    buffer_free(&user.history);
    for (size_t k = 0; k < ARRAY_LEN(files); k++) buffer_free(&files[k]);
}

static void an_outdated_edit_puts_back_only_what_no_other_edit_has_replaced(void **state)
{
    check_outdated_edit(0, "on >c");
    for (uint64_t other_ms = READ_MS - 1; other_ms <= READ_MS + 1; other_ms++)
        check_outdated_edit(other_ms, "on >d");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(histories_converge_and_keep_the_newest_facts),
        cmocka_unit_test(a_value_is_news_unless_the_cluster_has_had_it_since),
        cmocka_unit_test(an_edit_beats_only_what_it_knows_until_it_is_final),
        cmocka_unit_test(only_a_later_edit_makes_an_edit_outdated),
        cmocka_unit_test(edits_of_users),
        cmocka_unit_test(an_edit_applies_although_another_node_has_read_it_first),
        cmocka_unit_test(an_edit_that_had_already_ended_is_taken_back),
        cmocka_unit_test(a_repeated_edit_does_not_undo_its_rollback),
        cmocka_unit_test(of_two_edits_in_one_millisecond_one_holds),
        cmocka_unit_test(an_outdated_edit_puts_back_only_what_no_other_edit_has_replaced),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
