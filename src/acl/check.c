/* Whether a user may run a command; see acl.h. Each selector is asked for itself: the first that allows the
 * command, its keys and its channels decides. */
#include <strings.h>

#include "acl/internal.h"
#include "base/check.h"
#include "base/glob.h"
#include "command/exec_conditions.h"

/* A command line, and where its keys stand: that is looked for once. */
struct line {
    const struct command *command;
    const struct slice *argv;
    size_t argc;
    struct acl_scope scope;
    bool knows_keys;
    struct command_keys keys;
};

/* ---- commands ---- */

static bool allows_command(const struct acl_selector *s, const struct line *line)
{
    const struct command *command = line->command;
    if (acl_selector_has(s, command->id) || command->flags & COMMAND_NO_AUTH) return true;
    if (LIKELY(!s->first_count) || line->argc < 2) return false;
    for (uint32_t i = 0; i < s->first_count; i++) {
        const struct acl_first *first = &s->firsts[i];
        if (first->command == command->id && first->word.len == line->argv[1].len &&
            strncasecmp(first->word.ptr, line->argv[1].ptr, first->word.len) == 0)
            return true;
    }
    return false;
}

/* ---- keys ---- */

static uint8_t rights_for(unsigned key_flags)
{
    unsigned writes = COMMAND_KEY_INSERT | COMMAND_KEY_DELETE | COMMAND_KEY_UPDATE;
    return (uint8_t)((key_flags & COMMAND_KEY_ACCESS ? ACL_READ : 0) | (key_flags & writes ? ACL_WRITE : 0));
}

static uint64_t head_of(struct slice key)
{
    uint64_t head = 0;
    if (LIKELY(key.len >= 8))
        memcpy(&head, key.ptr, 8);
    else
        for (size_t i = 0; i < key.len; i++) head |= (uint64_t)(uint8_t)key.ptr[i] << (8 * i);
    return head;
}

static bool allows_key(const struct acl_selector *s, struct slice key, unsigned key_flags)
{
    uint64_t head = head_of(key);
    uint8_t rights = rights_for(key_flags);
    for (const struct acl_pattern *pattern = s->keys, *end = pattern + s->key_count; pattern < end;
         pattern++) {
        if (LIKELY((head ^ pattern->head) & pattern->mask) || (pattern->rights & rights) != rights) continue;
        if (pattern->is_prefix || glob_match(pattern->text, key, false)) return true;
    }
    return false;
}

static bool allows_keys(const struct acl_selector *s, struct line *line, size_t *at)
{
    if (!line->knows_keys) command_keys(line->command, line->argv, line->argc, &line->keys);
    line->knows_keys = true;
    for (uint32_t r = 0; r < line->keys.range_count; r++) {
        const struct command_key_range *range = &line->keys.range[r];
        for (uint32_t k = 0; k < range->count; k++) {
            *at = range->first + k * range->step;
            if (!allows_key(s, line->argv[*at], range->flags)) return false;
        }
    }
    return true;
}

static enum acl_verdict check_exec_conditions(const struct acl_selector *s, const struct line *line,
                                              size_t *at)
{
    EXEC_EACH_CONDITION(each, line->argv, (int)line->argc) {
        if (!acl_databases_have(&s->databases, line->scope.db)) return ACL_DENIED_DATABASE;
        *at = (size_t)(each.argv + 1 - line->argv);
        if (!s->all_keys && !allows_key(s, line->argv[*at], COMMAND_KEY_ACCESS)) return ACL_DENIED_KEY;
    }
    return ACL_ALLOWED;
}

/* ---- channels ---- */

/* A pattern has to be in the list as it is; a channel has to match one. */
static bool allows_channel(const struct acl_selector *s, struct slice channel, bool is_pattern)
{
    if (s->all_channels || (is_pattern && acl_texts_find(&s->channels, channel) >= 0)) return true;
    for (uint32_t i = 0; !is_pattern && i < s->channels.count; i++)
        if (glob_match(s->channels.items[i], channel, false)) return true;
    return false;
}

static bool allows_channels(const struct acl_selector *s, const struct line *line, size_t *at)
{
    const struct command *command = line->command;
    if (LIKELY(!(command->flags & COMMAND_PUBSUB)) || command->container) return true;
    bool publishes = command->route == COMMAND_ROUTE_CHANNEL;
    bool subscribes = command->route == COMMAND_ROUTE_CHANNELS || command->route == COMMAND_ROUTE_ALL;
    if (strstr(command->name, "unsubscribe") || !(publishes || subscribes)) return true;
    bool is_pattern = command->name[0] == 'p' && subscribes;
    for (*at = 1; *at < (publishes ? 2 : line->argc); ++*at)
        if (!allows_channel(s, line->argv[*at], is_pattern)) return false;
    return true;
}

/* ---- all of it ---- */

static enum acl_verdict check(const struct acl_selector *s, struct line *line, size_t *at)
{
    if (UNLIKELY(s->databases.is_limited) &&
        !acl_databases_allow(&s->databases, line->scope, line->command, line->argv, line->argc, at))
        return ACL_DENIED_DATABASE;
    if (!s->all_commands && !allows_command(s, line)) return ACL_DENIED_COMMAND;
    if (!s->all_keys && line->command->key_spec_count && !allows_keys(s, line, at)) return ACL_DENIED_KEY;
    if (!s->all_channels && !allows_channels(s, line, at)) return ACL_DENIED_CHANNEL;
    return UNLIKELY(line->command->flags & COMMAND_RUNS_QUEUE) ? check_exec_conditions(s, line, at)
                                                               : ACL_ALLOWED;
}

enum acl_verdict acl_check(const struct acl_user *user, struct acl_scope scope, const struct command *command,
                           const struct slice *argv, size_t argc, size_t *at)
{
    struct line line = {.command = command, .argv = argv, .argc = argc, .scope = scope};
    enum acl_verdict worst = ACL_DENIED_DATABASE;
    *at = 0;
    for (uint32_t i = 0; i < user->selector_count; i++) {
        size_t where = 0;
        enum acl_verdict verdict = check(&user->selectors[i], &line, &where);
        if (verdict == ACL_ALLOWED) return ACL_ALLOWED;
        if (verdict < worst || (verdict == worst && where <= *at)) continue;
        worst = verdict;
        *at = where;
    }
    return worst;
}

bool acl_may_read_key(const struct acl_user *user, uint8_t db, struct slice key)
{
    for (const struct acl_selector *s = user->selectors; s < user->selectors + user->selector_count; s++)
        if (acl_databases_have(&s->databases, db) && (s->all_keys || allows_key(s, key, COMMAND_KEY_ACCESS)))
            return true;
    return false;
}

/* Then what it matches, it matches with anything behind it. */
static bool ends_open(struct slice pattern)
{
    bool is_open = false, is_in_class = false;
    for (size_t i = 0; i < pattern.len; i++) {
        char c = pattern.ptr[i];
        is_open = c == '*' && !is_in_class;
        if (c == '\\') i++;
        if (c == '[' || c == ']') is_in_class = c == '[';
    }
    return is_open;
}

static bool may_use_prefix(const struct acl_user *user, uint8_t db, struct slice prefix, unsigned right)
{
    for (const struct acl_selector *s = user->selectors; s < user->selectors + user->selector_count; s++) {
        if (!acl_databases_have(&s->databases, db)) continue;
        if (s->all_keys) return true;
        for (const struct acl_pattern *p = s->keys; p < s->keys + s->key_count; p++)
            if (p->rights & right && ends_open(p->text) && glob_match(p->text, prefix, false)) return true;
    }
    return false;
}

bool acl_may_read_prefix(const struct acl_user *user, uint8_t db, struct slice prefix)
{
    return may_use_prefix(user, db, prefix, ACL_READ);
}

bool acl_may_write_prefix(const struct acl_user *user, uint8_t db, struct slice prefix)
{
    return may_use_prefix(user, db, prefix, ACL_WRITE);
}

static bool reads_all_keys(const struct acl_selector *s)
{
    for (uint32_t i = 0; i < s->key_count; i++)
        if (s->keys[i].rights & ACL_READ && slice_equal(s->keys[i].text, SLICE("*"))) return true;
    return s->all_keys;
}

bool acl_reads_all_keys(const struct acl_user *user, struct acl_scope scope, const struct command *command,
                        const struct slice *argv, size_t argc)
{
    struct line line = {.command = command, .argv = argv, .argc = argc, .scope = scope};
    size_t at;
    for (uint32_t i = 0; i < user->selector_count; i++)
        if (reads_all_keys(&user->selectors[i]) && check(&user->selectors[i], &line, &at) == ACL_ALLOWED)
            return true;
    return false;
}

/* ---- who listens already ---- */

static bool has_all_channels(const struct acl_user *user)
{
    for (uint32_t i = 0; i < user->selector_count; i++)
        if (user->selectors[i].all_channels) return true;
    return false;
}

static bool has_pattern(const struct acl_user *user, struct slice pattern)
{
    for (uint32_t i = 0; i < user->selector_count; i++)
        if (acl_texts_find(&user->selectors[i].channels, pattern) >= 0) return true;
    return false;
}

bool acl_loses_channels(const struct acl_user *user, const struct acl_user *next)
{
    if (has_all_channels(next)) return false;
    if (has_all_channels(user)) return true;
    for (uint32_t i = 0; i < user->selector_count; i++)
        for (uint32_t c = 0; c < user->selectors[i].channels.count; c++)
            if (!has_pattern(next, user->selectors[i].channels.items[c])) return true;
    return false;
}

bool acl_may_hear(const struct acl_user *user, struct slice channel, bool is_pattern)
{
    for (uint32_t i = 0; i < user->selector_count; i++)
        if (allows_channel(&user->selectors[i], channel, is_pattern)) return true;
    return false;
}
