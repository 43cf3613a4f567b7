/* Missing lines (cluster/settings/readings.c): all short runs of starts and commands, against a replay. */
#include <stdarg.h>
#include <stddef.h>
#include <setjmp.h>
#include <stdint.h>
#include <cmocka.h>

#include <stdio.h>

#include "acl/file.h"
#include "cluster/settings/internal.h"

constexpr int STEP_MS = 1000;

static void load(struct config *config, const char *options, const char *variable)
{
    char *environment[] = {(char *)(uintptr_t)variable, nullptr};
    char fatal[CONFIG_FATAL_MAX];
    struct config_arguments arguments = {.environment = environment};
    config_text_init(&arguments.options);
    config_text_format(&arguments.options, "cluster-node-id 1\n%s\n", options);
    config_init(config);
    if (!config_load(config, &arguments, SLICE(""), &(struct config_loader){0}, fatal)) fail_msg("%s", fatal);
    config_text_free(&arguments.options);
}

/* A process with the stored entries of `last`, which may be nullptr. */
static struct settings *launch(const struct settings *last, const struct config *config, bool is_shared,
                               int64_t now_ms)
{
    struct settings *settings = calloc(1, sizeof *settings);
    *settings = (struct settings){.node = 1, .is_shared = is_shared, .started_ms = now_ms};
    io_mutex_init(&settings->files.lock);
    config_copy(&settings->files.config, config);
    for (const struct script_source *entry = last ? last->entries.oldest : nullptr; entry;
         entry = entry->newer)
        assert_true(settings_join(settings, entry));
    assert_true(readings_recall(settings));
    settings->knows_last_start = true;
    return settings;
}

/* ---- a shared directive, with commands ---- */

static const char *const values[] = {"0", "100", "200"}; /* the first is the default */
constexpr int VALUES = ARRAY_LEN(values);
constexpr int MISSING = VALUES;

struct replay {
    int in_force, stated; /* the cluster's value; that of the last start which had the line */
    unsigned had;         /* the values that the cluster has had since the last start */
};

static void command(struct settings *settings, int before, int after, int64_t now_ms)
{
    const struct settings_item item = settings_directive("timeout");
    const struct setting states[] = {settings_value(config_slice(values[before])),
                                     settings_value(config_slice(values[after]))};
    assert_true(settings_note_change(settings, item, &states[0], &states[1], FACT_GIVEN, (uint64_t)now_ms));
    assert_true(settings_put_value(settings, item, states[1].value, (uint64_t)now_ms));
}

static void explore_directive(const struct settings *last, const struct config *configs, struct replay before,
                              int depth)
{
    const int64_t now_ms = last->started_ms + STEP_MS;
    for (int step = 0; depth && step <= MISSING + VALUES; step++) {
        struct replay replay = before;
        struct settings *settings = launch(last, &configs[step <= MISSING ? step : MISSING], true, now_ms);
        if (step > MISSING) {
            replay.in_force = step - MISSING - 1;
            command(settings, before.in_force, replay.in_force, now_ms);
        } else {
            assert_true(readings_note_directives(settings, now_ms) && edits_decide_directives(settings));
            if (step != MISSING && step != replay.stated && !(replay.had >> step & 1)) replay.in_force = step;
            if (step != MISSING) replay.stated = step;
            replay.had = 0;
        }
        replay.had |= 1U << replay.in_force;
        const struct slice value = settings_find_directive(settings, SLICE("timeout")).value;
        if (!slice_equal(value, config_slice(values[replay.in_force])))
            fail_msg("step %d from %d with the line %d gives %.*s", step, before.in_force, before.stated,
                     (int)value.len, value.ptr);
        explore_directive(settings, configs, replay, depth - 1);
        settings_close(settings);
    }
}

static void a_directive_follows_only_lines_and_commands(void **state)
{
    static const char *const lines[] = {"timeout 0", "timeout 100", "timeout 200", ""};
    struct config configs[ARRAY_LEN(lines)];
    for (size_t i = 0; i < ARRAY_LEN(lines); i++) load(&configs[i], lines[i], nullptr);
    struct settings *first = launch(nullptr, &configs[1], true, STEP_MS);
    assert_true(readings_note_directives(first, STEP_MS) && readings_share(first));
    command(first, 1, 1, STEP_MS + 1);
    explore_directive(first, configs, (struct replay){1, 1, 1U << 1}, 4);
    settings_close(first);
    for (size_t i = 0; i < ARRAY_LEN(lines); i++) config_free(&configs[i]);
}

/* ---- the factor, with topologies ---- */

static const struct factor_case {
    const char *topology, *line; /* nullptr: it is missing */
    const char *implied;
} factor_cases[] = {
    {nullptr, nullptr, "all"},         {nullptr, "3", "all"},         {nullptr, "all", "all"},
    {"active-active", nullptr, "all"}, {"active-active", "3", "all"}, {"partitioned", nullptr, "2"},
    {"partitioned", "3", "2"},         {"partitioned", "all", "2"},
};

static void explore_factor(const struct settings *last, const struct config *configs, const char *topology,
                           const char *stated, int depth)
{
    const int64_t now_ms = last ? last->started_ms + STEP_MS : STEP_MS;
    for (size_t i = 0; depth && i < ARRAY_LEN(factor_cases); i++) {
        const struct factor_case *c = &factor_cases[i];
        const bool is_another =
            c->topology && (topology ? strcmp(topology, c->topology) : strcmp(c->implied, "all"));
        const char *expected = c->line ? c->line : is_another || !last ? c->implied : stated;
        struct settings *settings = launch(last, &configs[i], false, now_ms);
        struct reading reading;
        assert_true(readings_note_directives(settings, now_ms) && readings_share(settings));
        assert_true(reading_find(settings, settings_directive(SETTINGS_FACTOR), &reading));
        assert_true(slice_equal(reading.now, config_slice(expected)));
        assert_int_equal(reading.edited_ms == (uint64_t)now_ms, last && strcmp(expected, stated) != 0);
        explore_factor(settings, configs, c->topology ? c->topology : topology, expected, depth - 1);
        settings_close(settings);
    }
}

static void only_a_line_or_another_topology_edits_the_factor(void **state)
{
    struct config configs[ARRAY_LEN(factor_cases)];
    for (size_t i = 0; i < ARRAY_LEN(configs); i++) {
        const struct factor_case *c = &factor_cases[i];
        char text[128];
        (void)snprintf(text, sizeof text, "%s %s\n%s %s", c->topology ? "topology" : "#", c->topology ?: "",
                       c->line ? SETTINGS_FACTOR : "#", c->line ?: "");
        load(&configs[i], text, nullptr);
    }
    explore_factor(nullptr, configs, nullptr, "", 4);
    for (size_t i = 0; i < ARRAY_LEN(configs); i++) config_free(&configs[i]);
}

/* ---- users ---- */

/* 0: it is missing. The second password is empty, and the last comes from a variable. */
static const char *const passwords[] = {"", "requirepass \"\"", "requirepass a", "WEFT_REQUIREPASS=b"};
static const char *const files[] = {nullptr, "\n", "user app on >p\n",
                                    "user app on >p\nuser default on nopass +get\n",
                                    "user app on >p\nuser default on >c +get\n"};
enum { VARIABLE = 3, OPEN_FILE = 3, CLOSED_FILE = 4 };

struct start {
    int password, file;
    struct config config;
    struct acl *users;
};

/* As shard/clients/users.c does. */
static void prepare(struct start *start)
{
    char text[64];
    const bool is_variable = start->password == VARIABLE;
    (void)snprintf(text, sizeof text, "%s\n%s", is_variable ? "" : passwords[start->password],
                   start->file ? "aclfile users.acl" : "");
    load(&start->config, text, is_variable ? passwords[VARIABLE] : nullptr);
    struct acl *fresh = start->users = acl_create(config_text_slice(&start->config.requirepass));
    if (!start->file) return;
    const struct slice lines = config_slice(files[start->file]);
    struct buffer why = {0};
    start->users = acl_file_read(lines, "users.acl", false, acl_default(fresh), &why);
    start->users->text_sum = users_sum_text(lines);
    start->users->declares_default = start->file >= OPEN_FILE;
    start->users->is_blank = lines.len == 1;
    if (is_variable && start->users->declares_default)
        assert_true(acl_user_copy_passwords(acl_default(start->users), acl_default(fresh)));
    acl_release(fresh);
}

static bool is_edited(const struct settings *settings, const char *name, struct setting *now)
{
    struct reading reading;
    assert_true(reading_find(settings, settings_user(config_slice(name)), &reading));
    assert_true(setting_read(reading.now, now));
    return reading.edited_ms == (uint64_t)settings->started_ms;
}

/* Has `next` only lost lines, and does none remain that those had hidden and that has a password? */
static bool only_omits(const struct start *last, const struct start *next)
{
    const bool keeps_password = next->password == last->password, keeps_file = next->file == last->file;
    if ((!keeps_password && next->password > 1) || (!keeps_file && next->file > 2)) return false;
    if (last->password == VARIABLE && !keeps_password && next->file == CLOSED_FILE) return false;
    return !(last->file == OPEN_FILE && !keeps_file && next->password == 2);
}

static void explore_users(const struct settings *last, const struct start *previous,
                          const struct start *starts, size_t count, int depth)
{
    const int64_t now_ms = last ? last->started_ms + STEP_MS : STEP_MS;
    for (const struct start *start = starts; depth && start < starts + count; start++) {
        struct settings *settings = launch(last, &start->config, true, now_ms);
        assert_true(readings_note_users(settings, start->users, &start->config, READ_AT_START, now_ms));
        assert_true(readings_share(settings));
        struct setting was = {0};
        struct setting now;
        if (last) is_edited(last, "app", &was);
        is_edited(settings, "app", &now);
        assert_int_equal(setting_exists(&now), setting_exists(&was) || start->file > 1);
        if (last) is_edited(last, "default", &was);
        const bool is_edit = is_edited(settings, "default", &now);
        if (last && only_omits(previous, start)) assert_true(!is_edit && setting_equal(&was, &now));
        const bool opens =
            last && setting_count(&now, SLICE("nopass")) && !setting_count(&was, SLICE("nopass"));
        if (opens) assert_true(start->file == OPEN_FILE && start->password != VARIABLE);
        if (start->file == CLOSED_FILE || start->password == VARIABLE ||
            (start->password == 2 && start->file != OPEN_FILE))
            assert_int_equal(setting_count(&now, SLICE("nopass")), 0);
        explore_users(settings, start, starts, count, depth - 1);
        settings_close(settings);
    }
}

static void no_omission_changes_a_user(void **state)
{
    struct start starts[ARRAY_LEN(passwords) * ARRAY_LEN(files)];
    for (size_t i = 0; i < ARRAY_LEN(starts); i++) {
        starts[i].password = (int)(i % ARRAY_LEN(passwords));
        starts[i].file = (int)(i / ARRAY_LEN(passwords));
        prepare(&starts[i]);
    }
    explore_users(nullptr, nullptr, starts, ARRAY_LEN(starts), 3);
    for (size_t i = 0; i < ARRAY_LEN(starts); i++) {
        acl_release(starts[i].users);
        config_free(&starts[i].config);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_directive_follows_only_lines_and_commands),
        cmocka_unit_test(only_a_line_or_another_topology_edits_the_factor),
        cmocka_unit_test(no_omission_changes_a_user),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
