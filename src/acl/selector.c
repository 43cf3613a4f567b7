/* A selector: commands, keys and channels that go together.
 *
 * The bits of the commands say what is allowed; `rules` keeps the words that made them, so that the selector
 * can be described. A rule takes back those that it overrules: "+config|get" goes when "-config" comes. */
#include "acl/file.h"
#include "acl/internal.h"

#include <stdlib.h>
#include <strings.h>

#include "acl/file.h"
#include "base/check.h"
#include "config/config_text.h"

/* ---- commands ---- */

static void set_bit(struct acl_selector *s, uint16_t command, bool on)
{
    uint64_t bit = UINT64_C(1) << (command % 64);
    if (on) {
        s->commands[command / 64] |= bit;
    } else {
        s->commands[command / 64] &= ~bit;
        s->all_commands = false;
    }
}

/* From now on it is allowed, or not, whatever its first argument is. */
static void forget_firsts(struct acl_selector *s, uint16_t command)
{
    uint32_t kept = 0;
    for (uint32_t i = 0; i < s->first_count; i++)
        if (s->firsts[i].command == command)
            acl_text_free(&s->firsts[i].word);
        else
            s->firsts[kept++] = s->firsts[i];
    s->first_count = kept;
}

static void set_command(struct acl_selector *s, const struct command *command, bool on)
{
    set_bit(s, command->id, on);
    forget_firsts(s, command->id);
    for (uint16_t i = 0; i < command->subcommand_count; i++) set_bit(s, command->subcommands[i].id, on);
}

static void set_all_commands(struct acl_selector *s, bool on)
{
    memset(s->commands, on ? 0xff : 0, sizeof s->commands);
    s->all_commands = s->future_commands = on;
    while (s->first_count) acl_text_free(&s->firsts[--s->first_count].word);
    acl_texts_clear(&s->rules);
}

/* Does the rule ("+config|get") say nothing more when `later` ("config", "config|get") is set behind it? */
static bool is_overruled(struct slice rule, struct slice later)
{
    rule.ptr++;
    rule.len--;
    return rule.len >= later.len && memcmp(rule.ptr, later.ptr, later.len) == 0 &&
           (rule.len == later.len || rule.ptr[later.len] == '|');
}

/* `rule`: "+GET", "-@write". */
static bool note_rule(struct acl_selector *s, struct slice rule)
{
    if (!acl_texts_add(&s->rules, rule)) return false;
    struct slice noted = s->rules.items[s->rules.count - 1];
    for (char *at = (char *)(uintptr_t)noted.ptr; at < noted.ptr + noted.len; at++)
        if (*at >= 'A' && *at <= 'Z') *at = (char)(*at - 'A' + 'a');
    struct slice what = {noted.ptr + 1, noted.len - 1};
    for (uint32_t i = 0; i + 1 < s->rules.count;)
        if (is_overruled(s->rules.items[i], what))
            acl_texts_remove(&s->rules, i);
        else
            i++;
    return true;
}

/* A rule about something that weft does not have. */
static enum acl_rule_result set_unknown(struct acl_selector *s, struct slice rule)
{
    if (!acl_is_foreign((struct slice){rule.ptr + 1, rule.len - 1})) return ACL_RULE_UNKNOWN;
    return note_rule(s, rule) ? ACL_RULE_OK : ACL_RULE_NO_MEMORY;
}

static enum acl_rule_result set_category(struct acl_selector *s, struct slice rule)
{
    uint32_t category = command_category_find(rule.ptr + 2, rule.len - 2);
    if (!category) return set_unknown(s, rule);
    if (!note_rule(s, rule)) return ACL_RULE_NO_MEMORY;
    for (uint16_t id = 0; id < command_count(); id++) {
        const struct command *row = command_at(id);
        if (row->categories & category) set_command(s, row, *rule.ptr == '+');
    }
    return ACL_RULE_OK;
}

/* "+select|0", for a command without subcommands. */
static enum acl_rule_result allow_first(struct acl_selector *s, const struct command *command,
                                        struct slice rule, struct slice word)
{
    for (uint32_t i = 0; i < s->first_count; i++)
        if (s->firsts[i].command == command->id && s->firsts[i].word.len == word.len &&
            strncasecmp(s->firsts[i].word.ptr, word.ptr, word.len) == 0)
            return note_rule(s, rule) ? ACL_RULE_OK : ACL_RULE_NO_MEMORY;
    struct acl_first first = {.command = command->id};
    if (!acl_reserve((void **)&s->firsts, s->first_count, &s->first_capacity, sizeof first) ||
        !acl_text_copy(&first.word, word))
        return ACL_RULE_NO_MEMORY;
    s->firsts[s->first_count++] = first;
    return note_rule(s, rule) ? ACL_RULE_OK : ACL_RULE_NO_MEMORY;
}

/* "+get", "-config|set", "+select|0" */
static enum acl_rule_result set_one(struct acl_selector *s, struct slice rule)
{
    struct slice name = {rule.ptr + 1, rule.len - 1};
    const struct command *command = command_lookup_full(name.ptr, name.len);
    if (command) {
        set_command(s, command, *rule.ptr == '+');
        return note_rule(s, rule) ? ACL_RULE_OK : ACL_RULE_NO_MEMORY;
    }
    if (acl_is_foreign(name)) return set_unknown(s, rule);
    const char *bar = memrchr(name.ptr, '|', name.len);
    if (!bar || *rule.ptr == '-') return ACL_RULE_UNKNOWN;
    struct slice word = {bar + 1, (size_t)(name.ptr + name.len - bar - 1)};
    command = command_lookup_full(name.ptr, (size_t)(bar - name.ptr));
    if (!command) return ACL_RULE_UNKNOWN;
    if (command->container) return ACL_RULE_TOO_DEEP;
    if (!word.len || acl_file_has_blanks(word)) return ACL_RULE_SYNTAX;
    return command->subcommand_count ? ACL_RULE_UNKNOWN : allow_first(s, command, rule, word);
}

/* ---- keys and channels ---- */

/* Finds what every key that it matches begins with. */
static void prepare(struct acl_pattern *pattern)
{
    size_t len = 0;
    while (len < pattern->text.len && len < 8 && !strchr("*?[\\", pattern->text.ptr[len])) len++;
    pattern->head = 0;
    memcpy(&pattern->head, pattern->text.ptr, len);
    pattern->mask = len == 8 ? UINT64_MAX : (UINT64_C(1) << (8 * len)) - 1;
    pattern->is_prefix = len && len + 1 == pattern->text.len && pattern->text.ptr[len] == '*';
}

static void clear_keys(struct acl_selector *s)
{
    while (s->key_count) acl_text_free(&s->keys[--s->key_count].text);
}

static bool append_key(struct acl_selector *s, struct slice text, uint8_t rights)
{
    struct acl_pattern pattern = {.rights = rights};
    if (!acl_reserve((void **)&s->keys, s->key_count, &s->key_capacity, sizeof pattern) ||
        !acl_text_copy(&pattern.text, text))
        return false;
    prepare(&pattern);
    s->keys[s->key_count++] = pattern;
    return true;
}

static bool add_key(struct acl_selector *s, struct slice text, uint8_t rights)
{
    for (uint32_t i = 0; i < s->key_count; i++)
        if (slice_equal(s->keys[i].text, text)) {
            s->keys[i].rights |= rights;
            return true;
        }
    return append_key(s, text, rights);
}

/* "~a*", "%R~a*", "%RW~a*" */
static enum acl_rule_result set_key(struct acl_selector *s, struct slice rule)
{
    uint8_t rights = 0;
    size_t at = 1;
    if (s->all_keys) return ACL_RULE_AFTER_ALL_KEYS;
    if (rule.ptr[0] == '~') rights = ACL_READ | ACL_WRITE;
    for (; rule.ptr[0] == '%' && at < rule.len; at++) {
        char c = rule.ptr[at] & ~0x20;
        uint8_t right = c == 'R' ? ACL_READ : c == 'W' ? ACL_WRITE : 0;
        if (rule.ptr[at] == '~') {
            at++;
            break;
        }
        if (!right || rights & right) return ACL_RULE_SYNTAX;
        rights |= right;
    }
    struct slice text = {rule.ptr + at, rule.len - at};
    if (!rights || acl_file_has_blanks(text)) return ACL_RULE_SYNTAX;
    return add_key(s, text, rights) ? ACL_RULE_OK : ACL_RULE_NO_MEMORY;
}

static enum acl_rule_result set_channel(struct acl_selector *s, struct slice rule)
{
    struct slice text = {rule.ptr + 1, rule.len - 1};
    if (s->all_channels) return ACL_RULE_AFTER_ALL_CHANNELS;
    if (acl_file_has_blanks(text)) return ACL_RULE_SYNTAX;
    if (acl_texts_find(&s->channels, text) >= 0) return ACL_RULE_OK;
    return acl_texts_add(&s->channels, text) ? ACL_RULE_OK : ACL_RULE_NO_MEMORY;
}

/* ---- rules ---- */

static bool is_either(struct slice rule, const char *a, const char *b)
{
    return (strlen(a) == rule.len && !strncasecmp(rule.ptr, a, rule.len)) ||
           (strlen(b) == rule.len && !strncasecmp(rule.ptr, b, rule.len));
}

enum acl_rule_result acl_selector_set(struct acl_selector *s, struct slice rule)
{
    if (is_either(rule, "allkeys", "~*") || is_either(rule, "resetkeys", "resetkeys")) {
        s->all_keys = !is_either(rule, "resetkeys", "resetkeys");
        clear_keys(s);
    } else if (is_either(rule, "allchannels", "&*") || is_either(rule, "resetchannels", "resetchannels")) {
        s->all_channels = !is_either(rule, "resetchannels", "resetchannels");
        acl_texts_clear(&s->channels);
    } else if (is_either(rule, "allcommands", "+@all")) {
        set_all_commands(s, true);
    } else if (is_either(rule, "nocommands", "-@all")) {
        set_all_commands(s, false);
    } else if (is_either(rule, "alldbs", "resetdbs")) {
        acl_databases_reset(&s->databases, config_name_equal(rule, SLICE("resetdbs")));
    } else if (rule.len >= 3 && strncasecmp(rule.ptr, "db=", 3) == 0) {
        return acl_databases_set(&s->databases, (struct slice){rule.ptr + 3, rule.len - 3});
    } else if (!rule.len) {
        return ACL_RULE_SYNTAX;
    } else if (*rule.ptr == '~' || *rule.ptr == '%') {
        return set_key(s, rule);
    } else if (*rule.ptr == '&') {
        return set_channel(s, rule);
    } else if (*rule.ptr == '+' || *rule.ptr == '-') {
        return rule.len > 1 && rule.ptr[1] == '@' ? set_category(s, rule) : set_one(s, rule);
    } else {
        return ACL_RULE_SYNTAX;
    }
    return ACL_RULE_OK;
}

/* ---- life ---- */

bool acl_selector_copy(struct acl_selector *to, const struct acl_selector *from)
{
    *to = (struct acl_selector){.all_commands = from->all_commands,
                                .all_keys = from->all_keys,
                                .all_channels = from->all_channels,
                                .future_commands = from->future_commands};
    memcpy(to->commands, from->commands, sizeof to->commands);
    for (uint32_t i = 0; i < from->key_count; i++)
        if (!append_key(to, from->keys[i].text, from->keys[i].rights)) return false;
    for (uint32_t i = 0; i < from->first_count; i++) {
        struct acl_first first = from->firsts[i];
        if (!acl_reserve((void **)&to->firsts, i, &to->first_capacity, sizeof first) ||
            !acl_text_copy(&first.word, from->firsts[i].word))
            return false;
        to->firsts[to->first_count++] = first;
    }
    return acl_texts_copy(&to->channels, &from->channels) && acl_texts_copy(&to->rules, &from->rules) &&
           acl_databases_copy(&to->databases, &from->databases);
}

void acl_selector_free(struct acl_selector *s)
{
    clear_keys(s);
    set_all_commands(s, false);
    acl_texts_clear(&s->channels);
    acl_databases_reset(&s->databases, false);
    free(s->keys);
    free(s->firsts);
}

uint64_t acl_selector_bytes(const struct acl_selector *s)
{
    uint64_t bytes = sizeof *s + acl_texts_bytes(&s->channels) + acl_texts_bytes(&s->rules);
    bytes += s->key_capacity * sizeof s->keys[0] + s->first_capacity * sizeof s->firsts[0];
    for (uint32_t i = 0; i < s->key_count; i++) bytes += s->keys[i].text.len + 1;
    for (uint32_t i = 0; i < s->first_count; i++) bytes += s->firsts[i].word.len + 1;
    return bytes + s->databases.rule.len;
}

/* ---- describing ---- */

static void put(struct buffer *out, const char *before, struct slice text)
{
    buffer_append(out, before, strlen(before));
    buffer_append(out, text.ptr, text.len);
}

static void describe_commands(const struct acl_selector *s, struct buffer *out)
{
    put(out, s->future_commands ? "+@all" : "-@all", SLICE(""));
    for (uint32_t i = 0; i < s->rules.count; i++) put(out, " ", s->rules.items[i]);
}

static void describe_keys(const struct acl_selector *s, struct buffer *out)
{
    static const char *const marks[] = {
        [ACL_READ] = "%R~", [ACL_WRITE] = "%W~", [ACL_READ | ACL_WRITE] = "~"};
    if (s->all_keys) put(out, "~*", SLICE(""));
    for (uint32_t i = 0; i < s->key_count; i++) {
        put(out, i ? " " : "", SLICE(""));
        put(out, marks[s->keys[i].rights], s->keys[i].text);
    }
}

static void describe_channels(const struct acl_selector *s, struct buffer *out)
{
    if (s->all_channels) put(out, "&*", SLICE(""));
    for (uint32_t i = 0; i < s->channels.count; i++) put(out, i ? " &" : "&", s->channels.items[i]);
}

void acl_selector_describe(const struct acl_selector *s, struct buffer *out)
{
    describe_keys(s, out);
    if (s->all_keys || s->key_count) put(out, " ", SLICE(""));
    if (!s->all_channels) put(out, "resetchannels ", SLICE(""));
    describe_channels(s, out);
    if (s->all_channels || s->channels.count) put(out, " ", SLICE(""));
    if (s->databases.is_limited) {
        put(out, "", s->databases.rule.len ? s->databases.rule : SLICE("resetdbs"));
        put(out, " ", SLICE(""));
    }
    describe_commands(s, out);
}

void acl_selector_describe_commands(const struct acl_user *user, uint32_t selector, struct buffer *out)
{
    describe_commands(&user->selectors[selector], out);
}
void acl_selector_describe_keys(const struct acl_user *user, uint32_t selector, struct buffer *out)
{
    describe_keys(&user->selectors[selector], out);
}
void acl_selector_describe_channels(const struct acl_user *user, uint32_t selector, struct buffer *out)
{
    describe_channels(&user->selectors[selector], out);
}
