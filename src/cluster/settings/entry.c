/* See entry.h. */
#include "cluster/settings/entry.h"

#include <stdlib.h>

#include "acl/file.h"
#include "base/mutant.h"
#include "base/sha256.h"

#define COUNT_MAX (UINT64_C(1) << 62) /* so that it cannot overflow */

static void advance(struct credential_cursor *at)
{
    at->count = 0;
    if (!reader_has_more(&at->reader)) return;
    at->name = read_string(&at->reader);
    at->count = read_varint(&at->reader);
    reader_require(&at->reader, at->count && at->count < COUNT_MAX);
}

static struct credential_cursor first_of(struct slice credentials)
{
    struct credential_cursor at = {.reader = reader_of(credentials.len ? credentials : SLICE(""))};
    advance(&at);
    return at;
}

struct credential_walk setting_walk(const struct setting *a, const struct setting *b)
{
    return (struct credential_walk){
        .ahead = {first_of(a->credentials), first_of(b ? b->credentials : SLICE(""))}};
}

bool setting_walk_on(struct credential_walk *walk)
{
    struct credential_cursor *a = &walk->ahead[0];
    struct credential_cursor *b = &walk->ahead[1];
    if (!a->count && !b->count) return false;
    const int order = a->count && b->count ? slice_compare(a->name, b->name) : a->count ? -1 : 1;
    walk->name = order <= 0 ? a->name : b->name;
    walk->counts[0] = order <= 0 ? a->count : 0;
    walk->counts[1] = order >= 0 ? b->count : 0;
    if (order <= 0) advance(a);
    if (order >= 0) advance(b);
    return true;
}

static bool is_password(struct slice credential)
{
    return credential.len == 1 + SHA256_HEX_LEN && credential.ptr[0] == '#';
}

bool setting_read(struct slice bytes, struct setting *setting)
{
    struct reader reader = reader_of(bytes.len ? bytes : SLICE(""));
    *setting = (struct setting){.value = SLICE(""), .credentials = SLICE("")};
    if (!bytes.len) return true;
    setting->life = read_varint(&reader);
    setting->changed_ms = read_varint(&reader);
    setting->value = read_string(&reader);
    setting->credentials = read_rest(&reader);
    if (reader.failed || !setting->life || setting->life >= COUNT_MAX || setting->changed_ms >= COUNT_MAX)
        return false;
    struct slice last = SLICE("");
    struct credential_cursor at = first_of(setting->credentials);
    for (; at.count && !at.reader.failed; advance(&at)) {
        const bool is_known = is_password(at.name) || slice_equal(at.name, SLICE("on")) ||
                              slice_equal(at.name, SLICE("nopass"));
        if (!is_known || slice_compare(last, at.name) >= 0) return false;
        last = at.name;
    }
    return !at.reader.failed;
}

bool setting_equal(const struct setting *a, const struct setting *b)
{
    return a->life == b->life && a->changed_ms == b->changed_ms && slice_equal(a->value, b->value) &&
           slice_equal(a->credentials, b->credentials);
}

uint64_t setting_count(const struct setting *setting, struct slice credential)
{
    for (struct credential_cursor at = first_of(setting->credentials); at.count; advance(&at))
        if (slice_equal(at.name, credential)) return at.count;
    return 0;
}

/* ---- writing ---- */

void setting_write_head(struct buffer *out, uint64_t life, uint64_t changed_ms, struct slice value)
{
    write_varint(out, life);
    write_varint(out, changed_ms);
    write_string(out, value);
}

void setting_write_credential(struct buffer *out, struct slice name, uint64_t count)
{
    write_string(out, name);
    write_varint(out, count);
}

typedef uint64_t combine_counts(uint64_t a, uint64_t b, int64_t now_ms);

/* Writes the credentials of both entries, each with combine() of its two counts. */
static void merge(const struct setting *a, const struct setting *b, combine_counts *combine, int64_t now_ms,
                  struct buffer *out)
{
    for (struct credential_walk walk = setting_walk(a, b); setting_walk_on(&walk);)
        setting_write_credential(out, walk.name, combine(walk.counts[0], walk.counts[1], now_ms));
}

static uint64_t higher(uint64_t a, uint64_t b)
{
    return a > b ? a : b;
}

static uint64_t highest(uint64_t a, uint64_t b, int64_t now_ms)
{
    return higher(a, b);
}

static uint64_t follow(uint64_t count, uint64_t is_there, int64_t now_ms)
{
    if (count % 2 == is_there) return count;
    return is_there || now_ms < 0 ? count + 1 : higher(count + 1, 2 * (uint64_t)now_ms);
}

static uint64_t lowest(uint64_t a, uint64_t b, int64_t now_ms)
{
    return a && (!b || a < b) ? a : b;
}

void setting_join(const struct setting *a, const struct setting *b, struct buffer *out)
{
    if (a->life != b->life) a = b = a->life > b->life ? a : b;
    const bool keeps_a = a->changed_ms != b->changed_ms ? a->changed_ms > b->changed_ms
                                                        : slice_compare(a->value, b->value) > 0;
    setting_write_head(out, a->life, keeps_a ? a->changed_ms : b->changed_ms, keeps_a ? a->value : b->value);
    combine_counts *combine = highest;
    if (MUTANT(edit_undoes_revocation)) combine = lowest;
    merge(a, b, combine, 0, out);
}

static uint64_t next_time(const struct setting *old, int64_t now_ms)
{
    return higher(old->changed_ms + 1, now_ms > 0 ? (uint64_t)now_ms : 0);
}

/* ---- users ---- */

/* Its rules without the credentials, and those as a list in which each count is 1. False: no memory. */
static bool take_apart(const struct acl_user *user, struct buffer *rules, struct buffer *credentials)
{
    if (!user) return true;
    struct acl_user *copy = acl_user_copy(user);
    if (!copy) return false;
    qsort(copy->passwords.items ? copy->passwords.items : &copy->name, copy->passwords.count,
          sizeof(struct slice), slice_compare_at);
    for (uint32_t i = 0; i < copy->passwords.count; i++) {
        write_varint(credentials, 1 + SHA256_HEX_LEN);
        write_byte(credentials, '#');
        buffer_append(credentials, copy->passwords.items[i].ptr, SHA256_HEX_LEN);
        write_varint(credentials, 1);
    }
    const struct slice flags[] = {user->needs_no_password ? SLICE("nopass") : SLICE(""),
                                  user->is_on ? SLICE("on") : SLICE("")};
    for (size_t i = 0; i < ARRAY_LEN(flags); i++) {
        if (flags[i].len) setting_write_credential(credentials, flags[i], 1);
    }
    const bool is_bare = acl_user_set_text(copy, SLICE("off resetpass"));
    if (is_bare) acl_file_store_rules(copy, rules);
    acl_user_release(copy);
    return is_bare && !rules->failed && !credentials->failed;
}

static bool has_rules(const struct acl_user *user, struct slice wanted)
{
    struct buffer rules = {0};
    struct buffer credentials = {0};
    const bool is_equal =
        take_apart(user, &rules, &credentials) && slice_equal(buffer_contents(&rules), wanted);
    buffer_free(&rules);
    buffer_free(&credentials);
    return is_equal;
}

bool setting_users_have_same_rules(const struct acl_user *a, const struct acl_user *b)
{
    struct buffer rules = {0};
    struct buffer credentials = {0};
    const bool is_same = take_apart(a, &rules, &credentials) && has_rules(b, buffer_contents(&rules));
    buffer_free(&rules);
    buffer_free(&credentials);
    return is_same;
}

/* Applies the rules to a new user. */
static enum acl_rule_result try_rules(struct slice rules, bool is_single)
{
    struct acl_user *user = acl_user_create(SLICE(""), false);
    const enum acl_rule_result result = !user       ? ACL_RULE_NO_MEMORY
                                        : is_single ? acl_user_set(user, rules, false)
                                                    : acl_user_set_words(user, rules);
    acl_user_release(user);
    return result;
}

bool setting_has_unknown_rules(const struct setting *setting, const struct acl_user *in_force)
{
    return setting_exists(setting) && !has_rules(in_force, setting->value) &&
           try_rules(setting->value, false) == ACL_RULE_SYNTAX;
}

void setting_set_user(const struct setting *old, const struct acl_user *before, const struct acl_user *after,
                      int64_t now_ms, struct buffer *out)
{
    if (!after) {
        setting_write_head(out, follow(old->life ? old->life : 1, false, now_ms), 0, SLICE(""));
        return;
    }
    struct buffer rules[2] = {0};
    struct buffer credentials[2] = {0};
    struct setting base = *old;
    out->failed |= !take_apart(old->life ? NULL : before, &rules[0], &credentials[0]) ||
                   !take_apart(after, &rules[1], &credentials[1]);
    /* Other nodes may begin the entry from the same configured user, and must learn what has gone of it. */
    if (!setting_exists(old))
        base =
            (struct setting){old->life + 1, 0, buffer_contents(&rules[0]), buffer_contents(&credentials[0])};
    struct slice value = buffer_contents(&rules[1]);
    if (before && setting_has_unknown_rules(old, before) && has_rules(before, value)) value = old->value;
    if (!out->failed) {
        setting_write_head(out, base.life,
                           slice_equal(base.value, value) ? base.changed_ms : next_time(&base, now_ms),
                           value);
        merge(&base, &(struct setting){.credentials = buffer_contents(&credentials[1])}, follow, now_ms, out);
    }
    for (int i = 0; i < 2; i++) {
        buffer_free(&rules[i]);
        buffer_free(&credentials[i]);
    }
}

/* Gives the user the rules without those for unknown commands and categories, or else none. */
static enum acl_rule_result set_known_rules(struct acl_user *user, struct slice rules)
{
    struct buffer known = {0};
    for (const char *at = rules.ptr, *end = at + rules.len; at < end;) {
        const char *space = memchr(at, ' ', (size_t)(end - at));
        const struct slice word = {at, (size_t)((space ? space : end) - at)};
        const bool ends_selector = word.len && at[word.len - 1] == ')';
        if (try_rules((struct slice){at, word.len - ends_selector}, true) != ACL_RULE_UNKNOWN)
            buffer_append(&known, word.ptr, word.len);
        else if (ends_selector)
            write_byte(&known, ')');
        write_byte(&known, ' ');
        at = space ? space + 1 : end;
    }
    const bool has_memory = !known.failed && acl_user_set_text(user, SLICE("reset"));
    enum acl_rule_result result =
        has_memory ? acl_user_set_words(user, buffer_contents(&known)) : ACL_RULE_NO_MEMORY;
    if (result == ACL_RULE_SYNTAX) result = acl_user_set_words(user, SLICE("reset"));
    buffer_free(&known);
    return result;
}

struct acl_user *setting_make_user(const struct setting *setting, struct slice name, bool *is_understood)
{
    CHECK(setting_exists(setting));
    struct acl_user *user = acl_user_create(name, false);
    if (!user) return NULL;
    const enum acl_rule_result result = acl_user_set_words(user, setting->value);
    *is_understood = result == ACL_RULE_OK;
    bool is_whole = result != ACL_RULE_NO_MEMORY &&
                    (*is_understood || set_known_rules(user, setting->value) == ACL_RULE_OK);
    for (struct credential_cursor at = first_of(setting->credentials); at.count && is_whole; advance(&at)) {
        const bool yields = slice_equal(at.name, SLICE("nopass")) && user->passwords.count; /* concurrent */
        if (setting_count_is_live(at.count) && !yields)
            is_whole = acl_user_set(user, at.name, false) != ACL_RULE_NO_MEMORY;
    }
    if (is_whole) return user;
    acl_user_release(user);
    return NULL;
}
