/* The databases of a selector: Valkey's rules `db=`, `alldbs` and `resetdbs`, and which databases a command
 * uses. Tests: test/blackbox/clients/valkey_test.py. */
#include <stdlib.h>

#include "acl/internal.h"
#include "command/command.h"

/* ---- rules ---- */

void acl_databases_reset(struct acl_databases *databases, bool is_limited)
{
    acl_text_free(&databases->rule);
    *databases = (struct acl_databases){.is_limited = is_limited};
}

bool acl_databases_copy(struct acl_databases *to, const struct acl_databases *from)
{
    *to = (struct acl_databases){.is_limited = from->is_limited, .allowed = from->allowed};
    return !from->rule.len || acl_text_copy(&to->rule, from->rule);
}

/* Valkey allows a sign and leading zeros, and numbers beyond the configured databases. */
static enum acl_rule_result parse_number(struct slice text, uint32_t *number)
{
    const bool has_sign = text.len && (*text.ptr == '+' || *text.ptr == '-');
    uint64_t value = 0;
    if (text.len == has_sign) return ACL_RULE_SYNTAX;
    for (size_t i = has_sign; i < text.len; i++) {
        if (text.ptr[i] < '0' || text.ptr[i] > '9') return ACL_RULE_SYNTAX;
        if (value <= INT32_MAX) value = value * 10 + (uint64_t)(text.ptr[i] - '0');
    }
    *number = (uint32_t)value;
    return value > INT32_MAX || (value && *text.ptr == '-') ? ACL_RULE_DATABASE_RANGE : ACL_RULE_OK;
}

static enum acl_rule_result parse_numbers(struct slice list, uint32_t *numbers, size_t count)
{
    const char *at = list.ptr;
    const char *end = at + list.len;
    for (size_t i = 0; i < count; i++) {
        const char *stop = i + 1 < count ? memchr(at, ',', (size_t)(end - at)) : end;
        const enum acl_rule_result result =
            parse_number((struct slice){at, (size_t)(stop - at)}, &numbers[i]);
        if (result != ACL_RULE_OK) return result;
        at = stop + 1;
    }
    return ACL_RULE_OK;
}

static int compare_numbers(const void *a, const void *b)
{
    const uint32_t x = *(const uint32_t *)a;
    const uint32_t y = *(const uint32_t *)b;
    return (x > y) - (x < y);
}

/* False: no memory, and nothing has changed. */
static bool set_numbers(struct acl_databases *databases, uint32_t *numbers, size_t count)
{
    struct acl_databases next = {.is_limited = true};
    struct buffer rule = {0};
    qsort(numbers, count, sizeof *numbers, compare_numbers);
    for (size_t i = 0; i < count; i++) {
        char digits[NUMBER_I64_MAX];
        if (i && numbers[i] == numbers[i - 1]) continue;
        if (numbers[i] < CONFIG_DATABASES_MAX) bitmap_add(&next.allowed, numbers[i]);
        buffer_append(&rule, i ? "," : "db=", i ? 1 : 3);
        buffer_append(&rule, digits, number_format_i64(digits, numbers[i]));
    }
    const bool is_made =
        !rule.failed && acl_text_copy(&next.rule, (struct slice){rule.begin, buffer_len(&rule)});
    buffer_free(&rule);
    if (!is_made) return false;
    acl_text_free(&databases->rule);
    *databases = next;
    return true;
}

enum acl_rule_result acl_databases_set(struct acl_databases *databases, struct slice list)
{
    size_t count = 1;
    for (size_t i = 0; i < list.len; i++) count += list.ptr[i] == ',';
    uint32_t *numbers = count <= ACL_RULES_MAX ? malloc(count * sizeof *numbers) : NULL;
    enum acl_rule_result result = numbers ? parse_numbers(list, numbers, count) : ACL_RULE_NO_MEMORY;
    if (result == ACL_RULE_OK && !set_numbers(databases, numbers, count)) result = ACL_RULE_NO_MEMORY;
    free(numbers);
    return result;
}

bool acl_user_limits_databases(const struct acl_user *user)
{
    for (uint32_t i = 0; i < user->selector_count; i++)
        if (user->selectors[i].databases.is_limited) return true;
    return false;
}

void acl_selector_describe_databases(const struct acl_user *user, uint32_t selector, struct buffer *out)
{
    const struct acl_databases *databases = &user->selectors[selector].databases;
    if (!databases->is_limited) BUFFER_APPEND_LITERAL(out, "alldbs");
    if (databases->rule.len) buffer_append(out, databases->rule.ptr, databases->rule.len);
}

/* ---- commands ---- */

/* The index of the first argument after `after` that names a database, or 0. */
static size_t next_named(const struct command *command, const struct slice *argv, size_t argc, size_t after)
{
    if (command->handler == cmd_select) return after < 1 ? 1 : 0;
    if (command->handler == cmd_move) return after < 2 ? 2 : 0;
    if (command->handler == cmd_swapdb) return after < 2 ? after + 1 : 0;
    for (size_t i = after ? after + 1 : 3; command->handler == cmd_copy && i + 1 < argc; i++)
        if (slice_is_word(argv[i], "DB")) return i + 1;
    return 0;
}

/* The first argument that names a forbidden database, or 0. Also 0 if any names no database at all, since the
 * command then fails with its own error. */
static size_t find_forbidden(const struct acl_databases *databases, struct acl_scope scope,
                             const struct command *command, const struct slice *argv, size_t argc)
{
    size_t forbidden = 0;
    for (size_t i = next_named(command, argv, argc, 0); i; i = next_named(command, argv, argc, i)) {
        int64_t db;
        if (!number_parse_i64(argv[i].ptr, argv[i].len, &db) || db < 0 || db >= scope.databases) return 0;
        if (!forbidden && !acl_databases_have(databases, (unsigned)db)) forbidden = i;
    }
    return forbidden;
}

static bool uses_selected(const struct command *command)
{
    const uint32_t data = COMMAND_CATEGORY_KEYSPACE | COMMAND_CATEGORY_READ | COMMAND_CATEGORY_WRITE;
    return command->handler != cmd_swapdb && (command->categories & data || command_has_keys(command));
}

bool acl_databases_allow(const struct acl_databases *databases, struct acl_scope scope,
                         const struct command *command, const struct slice *argv, size_t argc, size_t *at)
{
    *at = find_forbidden(databases, scope, command, argv, argc);
    if (*at) return false;
    for (unsigned db = 0; command->handler == cmd_flushall && db < scope.databases; db++)
        if (!acl_databases_have(databases, db)) return false;
    return !uses_selected(command) || acl_databases_have(databases, scope.db);
}
