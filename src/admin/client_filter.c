/* See client_filter.h. Where Redis and Valkey answer the same words differently, this follows Redis. */
#include "admin/client_filter.h"

#include <stdlib.h>

#include "shard/control.h"

#define VALKEY_FLAGS "bcdeirtuxABEIMNOPRSTU" /* weft never sets some of them */

static const char *const names[CLIENT_ATTRIBUTES] = {
    [CLIENT_BY_ID] = "ID",
    [CLIENT_BY_TYPE] = "TYPE",
    [CLIENT_BY_USER] = "USER",
    [CLIENT_BY_ADDRESS] = "ADDR",
    [CLIENT_BY_LOCAL_ADDRESS] = "LADDR",
    [CLIENT_BY_IP] = "IP",
    [CLIENT_BY_NAME] = "NAME",
    [CLIENT_BY_LIBRARY_NAME] = "LIB-NAME",
    [CLIENT_BY_LIBRARY_VERSION] = "LIB-VER",
    [CLIENT_BY_FLAGS] = "FLAGS",
    [CLIENT_BY_CAPABILITIES] = "CAPA",
    [CLIENT_BY_DB] = "DB",
    [CLIENT_BY_AGE] = "MAXAGE",
    [CLIENT_BY_IDLE] = "IDLE",
};

/* ---- parsing ---- */

struct parser {
    struct command_context *ctx;
    struct client_filter *filter;
    bool kills;
    int at; /* the next argument */
    char *free_text;
};

/* CLIENT_ATTRIBUTES: the word names none. */
static enum client_attribute find_attribute(struct slice word, bool *is_negated)
{
    *is_negated = word.len > 4 && strncasecmp(word.ptr, "NOT-", 4) == 0;
    if (*is_negated) word = (struct slice){word.ptr + 4, word.len - 4};
    for (int i = 0; i < (*is_negated ? CLIENT_BY_AGE : CLIENT_ATTRIBUTES); i++)
        if (slice_is_word(word, names[i])) return (enum client_attribute)i;
    return CLIENT_ATTRIBUTES;
}

static bool fail(const struct parser *p, const char *error)
{
    reply_error(p->ctx->reply, error);
    return false;
}

static bool parse_ids(struct parser *p, struct client_condition *condition, bool is_negated)
{
    static const char not_positive[] = "ERR client-id should be greater than 0";
    const struct slice *argv = p->ctx->argv;
    const bool is_redis_list = !p->kills && !is_negated && p->at == 3;
    const int first = p->at;
    int64_t id;
    if (p->kills && !is_negated) condition->id_count = 0; /* Redis: the last ID filter counts */
    for (; p->at < p->ctx->argc && number_parse_i64(argv[p->at].ptr, argv[p->at].len, &id); p->at++) {
        if (id <= 0 && !is_redis_list) return fail(p, not_positive);
        condition->ids[condition->id_count++] = id;
    }
    bool unused;
    const bool filter_follows =
        p->at + 1 < p->ctx->argc &&
        (find_attribute(argv[p->at], &unused) != CLIENT_ATTRIBUTES || slice_is_word(argv[p->at], "SKIPME"));
    if (is_redis_list && (p->at == first || (p->at < p->ctx->argc && !filter_follows)))
        return fail(p, "ERR Invalid client ID");
    return p->at > first || fail(p, p->kills && !is_negated ? not_positive : "ERR syntax error");
}

static bool parse_seconds(const struct parser *p, const char *name, struct client_condition *condition)
{
    if (!number_parse_i64(condition->text.ptr, condition->text.len, &condition->number))
        reply_errorf(p->ctx->reply, "ERR %s is not an integer or out of range", name);
    else if (condition->number <= 0)
        reply_errorf(p->ctx->reply, "ERR %s should be greater than 0", name);
    else
        return true;
    return false;
}

static bool parse_db(const struct parser *p, const char *name, struct client_condition *condition)
{
    const int64_t databases = p->ctx->config->databases;
    if (!number_parse_i64(condition->text.ptr, condition->text.len, &condition->number))
        reply_errorf(p->ctx->reply, "ERR %s is not an integer or out of range", name);
    else if (condition->number < 0 || condition->number >= databases)
        reply_errorf(p->ctx->reply, "ERR %s number should be between 0 and %d", name, (int)databases - 1);
    else
        return true;
    return false;
}

static bool has_letters(struct slice text, struct slice letters)
{
    for (size_t i = 0; i < letters.len; i++)
        if (!memchr(text.ptr, letters.ptr[i], text.len)) return false;
    return true;
}

/* Replies the error, followed by the value, unless that is valid. */
static bool require(const struct parser *p, bool is_valid, const char *before, struct slice value,
                    const char *after)
{
    if (!is_valid) reply_errorf(p->ctx->reply, "ERR %s%.*s%s", before, (int)value.len, value.ptr, after);
    return is_valid;
}

static bool parse_value(struct parser *p, enum client_attribute attribute, bool is_negated)
{
    struct client_condition *condition = &(is_negated ? p->filter->excluded : p->filter->required)[attribute];
    condition->is_set = true;
    if (attribute == CLIENT_BY_ID) return parse_ids(p, condition, is_negated);
    const struct slice value = p->ctx->argv[p->at++];
    condition->text = (struct slice){memcpy(p->free_text, value.ptr, value.len), value.len};
    p->free_text += value.len;
    switch (attribute) {
    case CLIENT_BY_TYPE:
        condition->number = client_type_named(value);
        return require(p, condition->number != CLIENT_TYPE_NONE, "Unknown client type '", value, "'");
    case CLIENT_BY_USER:
        return require(p, acl_find(shard_acl(p->ctx->shard), value), "No such user '", value, "'");
    case CLIENT_BY_FLAGS:
        return require(p, has_letters(SLICE(VALKEY_FLAGS), value),
                       is_negated ? "Unknown flags found in the NOT-FLAGS filter: "
                                  : "Unknown flags found in the provided filter: ",
                       value, "");
    case CLIENT_BY_CAPABILITIES:
        return require(p, has_letters(SLICE("r"), value),
                       is_negated ? "Unknown capa found in the NOT-CAPA filter: "
                                  : "Unknown capa found in the provided filter: ",
                       value, "");
    case CLIENT_BY_DB: return parse_db(p, is_negated ? "NOT-DB" : "DB", condition);
    case CLIENT_BY_AGE: return parse_seconds(p, "maxage", condition);
    case CLIENT_BY_IDLE: return parse_seconds(p, "idle", condition);
    default: return true;
    }
}

static bool parse_one(struct parser *p)
{
    const struct command_context *ctx = p->ctx;
    const int word = p->at++;
    bool is_negated;
    if (p->at == ctx->argc) return fail(p, "ERR syntax error");
    const enum client_attribute attribute = find_attribute(ctx->argv[word], &is_negated);
    if (attribute != CLIENT_ATTRIBUTES) return parse_value(p, attribute, is_negated);
    const int value = p->at++;
    p->filter->skips_self = command_arg_is(ctx, value, "YES");
    return (command_arg_is(ctx, word, "SKIPME") &&
            (p->filter->skips_self || command_arg_is(ctx, value, "NO"))) ||
           fail(p, "ERR syntax error");
}

static int compare_ids(const void *a, const void *b)
{
    const int64_t x = *(const int64_t *)a;
    const int64_t y = *(const int64_t *)b;
    return (x > y) - (x < y);
}

size_t client_filter_bytes(const struct command_context *ctx)
{
    size_t bytes = 2 * (size_t)ctx->argc * sizeof(int64_t);
    for (int i = 0; i < ctx->argc; i++) bytes += ctx->argv[i].len;
    return bytes;
}

bool client_filter_parse(struct command_context *ctx, struct client_filter *filter, void *storage)
{
    struct client_condition *wanted = &filter->required[CLIENT_BY_ID];
    struct client_condition *unwanted = &filter->excluded[CLIENT_BY_ID];
    struct parser p = {
        .ctx = ctx, .filter = filter, .kills = ctx->command->handler == cmd_client_kill, .at = 2};
    *filter = (struct client_filter){.self = ctx->session, .skips_self = p.kills && ctx->argc > 3};
    int64_t *ids = storage;
    wanted->ids = ids;
    unwanted->ids = ids + ctx->argc;
    p.free_text = (char *)(unwanted->ids + ctx->argc);
    if (p.kills && ctx->argc == 3) return parse_value(&p, CLIENT_BY_ADDRESS, false); /* the old form */
    while (p.at < ctx->argc)
        if (!parse_one(&p)) return false;
    qsort(ids, wanted->id_count, sizeof(int64_t), compare_ids);
    qsort(ids + ctx->argc, unwanted->id_count, sizeof(int64_t), compare_ids);
    return true;
}

/* ---- matching ---- */

/* An attribute that a client has not set equals nothing, not even the empty string. */
static bool is_text(struct slice attribute, struct slice wanted)
{
    return attribute.len && slice_equal(attribute, wanted);
}

static struct slice ip_of(const struct session *s)
{
    const char *colon = strrchr(s->address, ':');
    if (!colon || s->flags & SESSION_UNIX) return SLICE("");
    const size_t brackets = *s->address == '[';
    return (struct slice){s->address + brackets, (size_t)(colon - s->address) - 2 * brackets};
}

static bool holds(const struct client_condition *condition, enum client_attribute attribute,
                  const struct session *s, int64_t now_us)
{
    const struct slice text = condition->text;
    const int64_t id = (int64_t)s->id;
    char flags[CLIENT_FLAGS_MAX];
    switch (attribute) {
    case CLIENT_BY_ID: return bsearch(&id, condition->ids, condition->id_count, sizeof id, compare_ids);
    case CLIENT_BY_TYPE: return client_type(s) == condition->number;
    case CLIENT_BY_USER: return s->user && slice_equal(s->user->name, text);
    case CLIENT_BY_ADDRESS: return is_text((struct slice){s->address, strlen(s->address)}, text);
    case CLIENT_BY_LOCAL_ADDRESS:
        return is_text((struct slice){s->local_address, strlen(s->local_address)}, text);
    case CLIENT_BY_IP: return is_text(ip_of(s), text);
    case CLIENT_BY_NAME: return is_text(s->name, text);
    case CLIENT_BY_LIBRARY_NAME: return is_text(s->library_name, text);
    case CLIENT_BY_LIBRARY_VERSION: return is_text(s->library_version, text);
    case CLIENT_BY_FLAGS: return has_letters(client_flags(s, flags), text);
    case CLIENT_BY_CAPABILITIES: return s->follows_redirects || !text.len;
    case CLIENT_BY_DB: return s->db == condition->number;
    case CLIENT_BY_AGE: return (now_us - s->created_us) / 1000000 >= condition->number;
    case CLIENT_BY_IDLE: return (now_us - s->last_active_us) / 1000000 >= condition->number;
    case CLIENT_ATTRIBUTES: break;
    }
    return false;
}

bool client_filter_matches(const struct client_filter *filter, const struct session *session,
                           int64_t now_monotonic_us)
{
    if (session == filter->self && filter->skips_self) return false;
    for (enum client_attribute i = 0; i < CLIENT_ATTRIBUTES; i++) {
        const struct client_condition *required = &filter->required[i];
        const struct client_condition *excluded = &filter->excluded[i];
        if (required->is_set && !holds(required, i, session, now_monotonic_us)) return false;
        if (excluded->is_set && holds(excluded, i, session, now_monotonic_us)) return false;
    }
    return true;
}
