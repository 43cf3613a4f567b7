/* CLIENT TRACKING, CACHING, GETREDIR and TRACKINGINFO. See tracking.h. */
#include "shard/tracking/internal.h"

#include "session/relay.h"

/* Of one client. */
#define PREFIXES_MAX     4096
#define PREFIX_BYTES_MAX (1U << 20)
#define PREFIX_SHOWN     200 /* bytes in an error */

struct tracking_options {
    uint8_t mode;
    uint64_t redirect, redirect_link;
    struct buffer prefixes; /* of struct slice */
};

static const struct {
    const char *name;
    uint8_t mode;
} mode_names[] = {{"bcast", TRACKING_BCAST},
                  {"optin", TRACKING_OPTIN},
                  {"optout", TRACKING_OPTOUT},
                  {"noloop", TRACKING_NOLOOP}};

static bool fail(struct command_context *ctx, const char *error)
{
    reply_error(ctx->reply, error);
    return false;
}

/* ---- CLIENT TRACKING ---- */

static bool parse_redirect(struct command_context *ctx, int at, struct tracking_options *options)
{
    int64_t id;
    if (options->redirect) return fail(ctx, "ERR A client can only redirect to a single other client");
    if (!command_arg_int(ctx, at, &id)) return false;
    options->redirect = (uint64_t)id;
    const struct relay_answers *elsewhere = relay_answers(ctx->session);
    if (elsewhere->count) options->redirect_link = elsewhere->link;
    return options->redirect_link || queue_client_exists(ctx->shard, options->redirect) ||
           fail(ctx, "ERR The client ID you want redirect to does not exist");
}

static uint8_t mode_named(struct slice word)
{
    for (size_t i = 0; i < ARRAY_LEN(mode_names); i++)
        if (slice_is_word(word, mode_names[i].name)) return mode_names[i].mode;
    return 0;
}

static bool parse_options(struct command_context *ctx, struct tracking_options *options)
{
    for (int i = 3; i < ctx->argc; i++) {
        const bool has_value = i + 1 < ctx->argc;
        if (has_value && command_arg_is(ctx, i, "REDIRECT")) {
            if (!parse_redirect(ctx, ++i, options)) return false;
        } else if (has_value && command_arg_is(ctx, i, "PREFIX")) {
            buffer_append(&options->prefixes, &ctx->argv[++i], sizeof(struct slice));
        } else if (mode_named(ctx->argv[i])) {
            options->mode |= mode_named(ctx->argv[i]);
        } else {
            command_error_syntax(ctx);
            return false;
        }
    }
    return true;
}

/* NULL: the options go together, and with those that the client has. */
static const char *mode_error(const struct command_context *ctx, const struct tracking_options *options)
{
    const unsigned opts = TRACKING_OPTIN | TRACKING_OPTOUT;
    const unsigned mode = options->mode;
    const unsigned before = ctx->session->tracking_mode;
    const bool forwards = !ctx->config->cluster_enabled || ctx->session->flags & SESSION_CONSOLE;
    if (!(mode & TRACKING_BCAST) && buffer_len(&options->prefixes))
        return "ERR PREFIX option requires BCAST mode to be enabled";
    if (before && (before ^ mode) & TRACKING_BCAST)
        return "ERR You can't switch BCAST mode on/off before disabling tracking for this client, and then "
               "re-enabling it with a different mode.";
    if (mode & TRACKING_BCAST && mode & opts) return "ERR OPTIN and OPTOUT are not compatible with BCAST";
    if ((mode & opts) == opts) return "ERR You can't specify both OPTIN mode and OPTOUT mode";
    if (((mode | before) & opts) == opts)
        return "ERR You can't switch OPTIN/OPTOUT mode before disabling tracking for this client, and then "
               "re-enabling it with a different mode.";
    if (mode & TRACKING_BCAST && forwards && ctx->served && !bitmap_covers(*ctx->served, bitmap_all()))
        return "ERR BCAST needs a node that holds all data, and this one holds only a part. Track without "
               "BCAST, or set cluster-replication-factor to all";
    return NULL;
}

static bool prefixes_fit(const struct session *session, const struct slice *names, size_t count)
{
    struct tracking_prefix **known = broadcast_prefixes(&session->tracking.prefixes);
    const size_t known_count = broadcast_prefix_count(&session->tracking.prefixes);
    size_t bytes = 0;
    for (size_t i = 0; i < known_count; i++) bytes += known[i]->name.len;
    for (size_t i = 0; i < count; i++) bytes += names[i].len;
    return known_count + count <= PREFIXES_MAX && bytes <= PREFIX_BYTES_MAX;
}

/* True: one begins with the other, and the error is replied. */
static bool overlaps(struct command_context *ctx, struct slice name, struct slice other, const char *which)
{
    const size_t common = name.len < other.len ? name.len : other.len;
    if (common && memcmp(name.ptr, other.ptr, common) != 0) return false;
    reply_errorf(ctx->reply,
                 "ERR Prefix '%.*s' overlaps with %s prefix '%.*s'. Prefixes for a single client must not "
                 "overlap.",
                 name.len < PREFIX_SHOWN ? (int)name.len : PREFIX_SHOWN, name.ptr, which,
                 other.len < PREFIX_SHOWN ? (int)other.len : PREFIX_SHOWN, other.ptr);
    return true;
}

/* False: the error is replied. */
static bool subscribe(struct command_context *ctx, const struct buffer *prefixes)
{
    const struct slice *names = (const struct slice *)(void *)prefixes->begin;
    const size_t count = buffer_len(prefixes) / sizeof *names;
    const struct buffer *known = &ctx->session->tracking.prefixes;
    if (!prefixes_fit(ctx->session, names, count)) {
        reply_errorf(ctx->reply, "ERR A client can track at most %d prefixes, of %u bytes together",
                     PREFIXES_MAX, PREFIX_BYTES_MAX);
        return false;
    }
    for (size_t i = 0; i < count; i++) {
        for (size_t k = 0; k < broadcast_prefix_count(known); k++)
            if (overlaps(ctx, names[i], broadcast_prefixes(known)[k]->name, "an existing")) return false;
        for (size_t k = i + 1; k < count; k++)
            if (overlaps(ctx, names[i], names[k], "another provided")) return false;
    }
    if (!prefixes->failed &&
        broadcast_subscribe(ctx->shard, ctx->session, count ? names : &SLICE(""), count ? count : 1))
        return true;
    command_out_of_memory(ctx);
    return false;
}

static void turn_on(struct command_context *ctx, const struct tracking_options *options)
{
    struct session *session = ctx->session;
    const char *error = mode_error(ctx, options);
    if (error) {
        reply_error(ctx->reply, error);
        return;
    }
    if (options->mode & TRACKING_BCAST && !subscribe(ctx, &options->prefixes)) return;
    session->tracking.reader = session->id;
    session->tracking.is_broken = false;
    queue_set_mode(ctx->shard, session, options->mode, options->redirect, options->redirect_link);
    reply_ok(ctx->reply);
}

/* CLIENT TRACKING ON | OFF [REDIRECT id] [PREFIX prefix ...] [BCAST] [OPTIN] [OPTOUT] [NOLOOP] */
void cmd_client_tracking(struct command_context *ctx)
{
    struct tracking_options options = {.mode = TRACKING_ON};
    if (!parse_options(ctx, &options)) {
        buffer_free(&options.prefixes);
        return;
    }
    if (command_arg_is(ctx, 2, "ON")) {
        turn_on(ctx, &options);
    } else if (command_arg_is(ctx, 2, "OFF")) {
        tracking_turn_off(ctx->shard, ctx->session);
        reply_ok(ctx->reply);
    } else {
        command_error_syntax(ctx);
    }
    buffer_free(&options.prefixes);
}

/* ---- the others ---- */

/* CLIENT CACHING YES | NO */
void cmd_client_caching(struct command_context *ctx)
{
    const unsigned mode = ctx->session->tracking_mode;
    const bool is_yes = command_arg_is(ctx, 2, "YES");
    if (!mode) {
        reply_error(ctx->reply, "ERR CLIENT CACHING can be called only when the client is in tracking mode "
                                "with OPTIN or OPTOUT mode enabled");
    } else if (!is_yes && !command_arg_is(ctx, 2, "NO")) {
        command_error_syntax(ctx);
    } else if (!(mode & (is_yes ? TRACKING_OPTIN : TRACKING_OPTOUT))) {
        reply_errorf(ctx->reply, "ERR CLIENT CACHING %s is only valid when tracking is enabled in %s mode.",
                     is_yes ? "YES" : "NO", is_yes ? "OPTIN" : "OPTOUT");
    } else {
        ctx->session->tracking.has_caching = true;
        reply_ok(ctx->reply);
    }
}

void cmd_client_getredir(struct command_context *ctx)
{
    reply_integer(ctx->reply, session_redirect(ctx->session));
}

static void reply_flags(struct reply *reply, const struct session *session)
{
    const char *flags[ARRAY_LEN(mode_names) + 3] = {session->tracking_mode ? "on" : "off"};
    size_t count = 1;
    for (size_t i = 0; i < ARRAY_LEN(mode_names); i++) {
        const unsigned mode = session->tracking_mode & mode_names[i].mode;
        if (mode) flags[count++] = mode_names[i].name;
        if (mode & (TRACKING_OPTIN | TRACKING_OPTOUT) && session->tracking.has_caching)
            flags[count++] = mode == TRACKING_OPTIN ? "caching-yes" : "caching-no";
    }
    if (session->tracking.is_broken) flags[count++] = "broken_redirect";
    reply_set(reply, count);
    for (size_t i = 0; i < count; i++) reply_bulk_text(reply, flags[i]);
}

void cmd_client_trackinginfo(struct command_context *ctx)
{
    const struct buffer *prefixes = &ctx->session->tracking.prefixes;
    struct reply *reply = ctx->reply;
    reply_map(reply, 3);
    reply_bulk_text(reply, "flags");
    reply_flags(reply, ctx->session);
    reply_bulk_text(reply, "redirect");
    reply_integer(reply, session_redirect(ctx->session));
    reply_bulk_text(reply, "prefixes");
    reply_array(reply, broadcast_prefix_count(prefixes));
    for (size_t i = 0; i < broadcast_prefix_count(prefixes); i++)
        reply_bulk_slice(reply, broadcast_prefixes(prefixes)[i]->name);
}
