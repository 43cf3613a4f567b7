/* A user: its own rules, and how it is described. See acl.h. */
#include <stdlib.h>
#include <strings.h>

#include "acl/internal.h"
#include "base/check.h"
#include "base/sha256.h"
#include "config/config_text.h"

/* ---- life ---- */

/* It may nothing, but for channels if all are allowed at the beginning. */
static bool add_selector(struct acl_user *user, bool all_channels)
{
    if (user->selector_count >= ACL_RULES_MAX) return false;
    size_t size = (user->selector_count + 1) * sizeof user->selectors[0];
    struct acl_selector *grown = realloc(user->selectors, size);
    if (!grown) return false;
    user->selectors = grown;
    grown[user->selector_count++] = (struct acl_selector){.all_channels = all_channels};
    return true;
}

static void drop_selectors(struct acl_user *user, uint32_t kept)
{
    while (user->selector_count > kept) acl_selector_free(&user->selectors[--user->selector_count]);
}

struct acl_user *acl_user_create(struct slice name, bool all_channels)
{
    struct acl_user *user = calloc(1, sizeof *user);
    if (!user) return NULL;
    atomic_init(&user->references, 1);
    if (acl_text_copy(&user->name, name) && add_selector(user, all_channels)) return user;
    acl_user_release(user);
    return NULL;
}

struct acl_user *acl_user_copy(const struct acl_user *user)
{
    struct acl_user *copy = acl_user_create(user->name, false);
    bool is_whole = copy && acl_texts_copy(&copy->passwords, &user->passwords);
    for (uint32_t i = 0; is_whole && i < user->selector_count; i++)
        is_whole = (i == 0 || add_selector(copy, false)) &&
                   acl_selector_copy(&copy->selectors[i], &user->selectors[i]);
    if (!is_whole) {
        acl_user_release(copy);
        return NULL;
    }
    copy->born = user->born;
    copy->is_on = user->is_on;
    copy->needs_no_password = user->needs_no_password;
    copy->skips_sanitizing = user->skips_sanitizing;
    copy->may_everything = user->may_everything;
    return copy;
}

void acl_user_release(struct acl_user *user)
{
    if (!user || atomic_fetch_sub_explicit(&user->references, 1, memory_order_acq_rel) > 1) return;
    drop_selectors(user, 0);
    free(user->selectors);
    acl_texts_clear(&user->passwords);
    acl_text_free(&user->name);
    free(user);
}

uint64_t acl_user_bytes(const struct acl_user *user)
{
    uint64_t bytes = sizeof *user + user->name.len + 1 + acl_texts_bytes(&user->passwords);
    for (uint32_t i = 0; i < user->selector_count; i++) bytes += acl_selector_bytes(&user->selectors[i]);
    return bytes;
}

/* ---- passwords ---- */

static bool is_digest(struct slice text)
{
    for (size_t i = 0; i < text.len; i++)
        if (!(text.ptr[i] >= '0' && text.ptr[i] <= '9') && !(text.ptr[i] >= 'a' && text.ptr[i] <= 'f'))
            return false;
    return text.len == SHA256_HEX_LEN;
}

/* ">secret" and "<secret", "#digest" and "!digest": one more, or one less. */
static enum acl_rule_result set_password(struct acl_user *user, struct slice rule)
{
    struct slice given = {rule.ptr + 1, rule.len - 1};
    char hex[SHA256_HEX_LEN + 1];
    if (*rule.ptr == '>' || *rule.ptr == '<') {
        sha256_hex(given.ptr, given.len, hex);
        given = (struct slice){hex, SHA256_HEX_LEN};
    } else if (!is_digest(given)) {
        return ACL_RULE_NO_DIGEST;
    }
    int64_t index = acl_texts_find(&user->passwords, given);
    if (*rule.ptr == '<' || *rule.ptr == '!') {
        if (index < 0) return ACL_RULE_NO_PASSWORD;
        acl_texts_remove(&user->passwords, (uint32_t)index);
        return ACL_RULE_OK;
    }
    if (index < 0 && !acl_texts_add(&user->passwords, given)) return ACL_RULE_NO_MEMORY;
    user->needs_no_password = false;
    return ACL_RULE_OK;
}

bool acl_user_set_password(struct acl_user *user, struct slice password)
{
    char hex[SHA256_HEX_LEN + 1];
    sha256_hex(password.ptr, password.len, hex);
    acl_texts_clear(&user->passwords);
    user->needs_no_password = !password.len;
    return !password.len || acl_texts_add(&user->passwords, (struct slice){hex, SHA256_HEX_LEN});
}

bool acl_user_copy_passwords(struct acl_user *user, const struct acl_user *source)
{
    acl_texts_clear(&user->passwords);
    user->needs_no_password = source->needs_no_password;
    for (uint32_t i = 0; i < source->passwords.count; i++)
        if (!acl_texts_add(&user->passwords, source->passwords.items[i])) return false;
    return true;
}

/* ---- rules ---- */

static bool is_word(struct slice rule, const char *word)
{
    return rule.len == strlen(word) && strncasecmp(rule.ptr, word, rule.len) == 0;
}

/* "(~a* +get)": a selector of its own. Where its quotes do not match it has no rules, as in Redis. */
static enum acl_rule_result add_rules(struct acl_user *user, struct slice rule, bool all_channels)
{
    struct config_words words;
    struct slice inner = {rule.ptr + 1, strnlen(rule.ptr + 1, rule.len - 2)};
    if (!add_selector(user, all_channels)) return ACL_RULE_NO_MEMORY;
    if (!config_words_split(inner, &words)) return words.no_memory ? ACL_RULE_NO_MEMORY : ACL_RULE_OK;
    enum acl_rule_result result = ACL_RULE_OK;
    struct acl_selector *selector = &user->selectors[user->selector_count - 1];
    for (size_t i = 0; i < words.count && result == ACL_RULE_OK; i++)
        result = acl_selector_set(selector, words.items[i]);
    config_words_free(&words);
    if (result != ACL_RULE_OK) drop_selectors(user, user->selector_count - 1);
    return result;
}

static void reset(struct acl_user *user, bool all_channels)
{
    drop_selectors(user, 0);
    user->selectors[0] = (struct acl_selector){.all_channels = all_channels};
    user->selector_count = 1;
    acl_texts_clear(&user->passwords);
    user->is_on = user->needs_no_password = user->skips_sanitizing = false;
}

static enum acl_rule_result set(struct acl_user *user, struct slice rule, bool all_channels)
{
    if (!rule.len) return ACL_RULE_OK;
    if (is_word(rule, "on") || is_word(rule, "off")) {
        user->is_on = is_word(rule, "on");
    } else if (is_word(rule, "nopass") || is_word(rule, "resetpass")) {
        user->needs_no_password = is_word(rule, "nopass");
        acl_texts_clear(&user->passwords);
    } else if (is_word(rule, "skip-sanitize-payload") || is_word(rule, "sanitize-payload")) {
        user->skips_sanitizing = is_word(rule, "skip-sanitize-payload");
    } else if (strchr("><#!", *rule.ptr) && *rule.ptr) {
        return set_password(user, rule);
    } else if (*rule.ptr == '(' && rule.ptr[rule.len - 1] == ')') {
        return add_rules(user, rule, all_channels);
    } else if (is_word(rule, "clearselectors")) {
        drop_selectors(user, 1);
    } else if (is_word(rule, "reset")) {
        reset(user, all_channels);
    } else {
        return acl_selector_set(&user->selectors[0], rule);
    }
    return ACL_RULE_OK;
}

enum acl_rule_result acl_user_set(struct acl_user *user, struct slice rule, bool all_channels)
{
    enum acl_rule_result result = set(user, rule, all_channels);
    user->may_everything = false;
    for (uint32_t i = 0; i < user->selector_count; i++) {
        const struct acl_selector *s = &user->selectors[i];
        user->may_everything |= s->all_commands && s->all_keys && s->all_channels && !s->databases.is_limited;
    }
    return result;
}

const char *acl_rule_text(enum acl_rule_result result)
{
    static const char *const texts[] = {
        [ACL_RULE_OK] = "",
        [ACL_RULE_NO_MEMORY] = "Out of memory",
        [ACL_RULE_SYNTAX] = "Syntax error",
        [ACL_RULE_UNKNOWN] = "Unknown command or category name in ACL",
        [ACL_RULE_AFTER_ALL_KEYS] =
            "Adding a pattern after the * pattern (or the 'allkeys' flag) is not valid and does not have any "
            "effect. Try 'resetkeys' to start with an empty list of patterns",
        [ACL_RULE_AFTER_ALL_CHANNELS] =
            "Adding a pattern after the * pattern (or the 'allchannels' flag) is not valid and does not have "
            "any effect. Try 'resetchannels' to start with an empty list of channels",
        [ACL_RULE_NO_PASSWORD] = "The password you are trying to remove from the user does not exist",
        [ACL_RULE_NO_DIGEST] = "The password hash must be exactly 64 characters and contain only lowercase "
                               "hexadecimal characters",
        [ACL_RULE_TOO_DEEP] = "Allowing first-arg of a subcommand is not supported",
        [ACL_RULE_DATABASE_RANGE] = "The provided database ID is out of range"};
    return texts[result];
}

/* ---- words ---- */

struct slice acl_join_rule(const struct slice *words, size_t count, size_t *taken, struct buffer *joined)
{
    struct slice first = words[0];
    buffer_init(joined);
    *taken = 1;
    if (!first.len || first.ptr[0] != '(' || first.ptr[first.len - 1] == ')') return first;
    buffer_append(joined, first.ptr, first.len);
    while (*taken < count) {
        struct slice word = words[(*taken)++];
        buffer_append(joined, " ", 1);
        buffer_append(joined, word.ptr, word.len);
        if (word.len && word.ptr[word.len - 1] == ')')
            return (struct slice){joined->begin, buffer_len(joined)};
    }
    buffer_free(joined);
    *taken = 0;
    return first;
}

/* What is not closed is refused before all else. */
static bool is_closed(const struct slice *words, size_t count, struct buffer *why)
{
    size_t taken;
    for (size_t i = 0; i < count; i += taken) {
        struct buffer joined;
        acl_join_rule(words + i, count - i, &taken, &joined);
        buffer_free(&joined);
        if (taken) continue;
        BUFFER_APPEND_LITERAL(why, "Unmatched parenthesis in acl selector starting at '");
        buffer_append(why, words[i].ptr, words[i].len);
        BUFFER_APPEND_LITERAL(why, "'.");
        return false;
    }
    return true;
}

bool acl_user_set_all(struct acl_user *user, const struct slice *words, size_t count, bool all_channels,
                      struct buffer *why)
{
    size_t taken;
    if (!is_closed(words, count, why)) return false;
    for (size_t i = 0; i < count; i += taken) {
        struct buffer joined;
        struct slice rule = acl_join_rule(words + i, count - i, &taken, &joined);
        enum acl_rule_result result =
            joined.failed ? ACL_RULE_NO_MEMORY : acl_user_set(user, rule, all_channels);
        if (result == ACL_RULE_OK) {
            buffer_free(&joined);
            continue;
        }
        BUFFER_APPEND_LITERAL(why, "Error in ACL SETUSER modifier '");
        buffer_append(why, rule.ptr, rule.len);
        BUFFER_APPEND_LITERAL(why, "': ");
        buffer_append(why, acl_rule_text(result), strlen(acl_rule_text(result)));
        why->failed |= result == ACL_RULE_NO_MEMORY;
        buffer_free(&joined);
        return false;
    }
    return true;
}

enum acl_rule_result acl_user_set_words(struct acl_user *user, struct slice text)
{
    struct buffer words = {0};
    struct buffer why = {0};
    for (const char *at = text.ptr, *end = at + text.len; at < end;) {
        const char *space = memchr(at, ' ', (size_t)(end - at));
        const struct slice word = {at, (size_t)((space ? space : end) - at)};
        if (word.len) buffer_append(&words, &word, sizeof word);
        at = space ? space + 1 : end;
    }
    const bool works =
        !words.failed && acl_user_set_all(user, (const struct slice *)(void *)words.begin,
                                          buffer_len(&words) / sizeof(struct slice), false, &why);
    const bool has_memory = !words.failed && !why.failed;
    buffer_free(&words);
    buffer_free(&why);
    return works ? ACL_RULE_OK : has_memory ? ACL_RULE_SYNTAX : ACL_RULE_NO_MEMORY;
}

/* ---- describing ---- */

void acl_user_describe(const struct acl_user *user, struct buffer *out)
{
    buffer_append(out, user->is_on ? "on " : "off ", user->is_on ? 3 : 4);
    if (user->needs_no_password) BUFFER_APPEND_LITERAL(out, "nopass ");
    if (user->skips_sanitizing) BUFFER_APPEND_LITERAL(out, "skip-");
    BUFFER_APPEND_LITERAL(out, "sanitize-payload ");
    for (uint32_t i = 0; i < user->passwords.count; i++) {
        BUFFER_APPEND_LITERAL(out, "#");
        buffer_append(out, user->passwords.items[i].ptr, user->passwords.items[i].len);
        BUFFER_APPEND_LITERAL(out, " ");
    }
    acl_selector_describe(&user->selectors[0], out);
    for (uint32_t i = 1; i < user->selector_count; i++) {
        BUFFER_APPEND_LITERAL(out, " (");
        acl_selector_describe(&user->selectors[i], out);
        BUFFER_APPEND_LITERAL(out, ")");
    }
}
