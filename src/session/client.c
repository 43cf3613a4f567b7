/* CLIENT subcommands that concern the own session only, and how a session is described. Those that look at
 * other sessions are in admin/client_commands.c. Tests: test/blackbox/commands/server_commands_test.py. */
#include "session/client.h"

/* ---- describing a session ---- */

struct slice client_flags(const struct session *s, char text[CLIENT_FLAGS_MAX])
{
    static const struct {
        uint32_t flag;
        char letter;
    } letters[] = {{SESSION_CLOSE_AFTER_REPLY, 'c'},
                   {SESSION_CLOSING, 'A'},
                   {SESSION_UNIX, 'U'},
                   {SESSION_NO_EVICT, 'e'},
                   {SESSION_NO_TOUCH, 'T'}};
    size_t n = 0;
    if (s->flags & SESSION_MONITOR) text[n++] = 'O';
    if (s->flags & SESSION_MASTER) text[n++] = 'M';
    if (s->flags & SESSION_FOLLOWER) text[n++] = 'S';
    if (s->flags & SESSION_LISTENS) text[n++] = 'P';
    if (s->in_multi) text[n++] = 'x';
    if (session_wait_has(s, WAIT_IS_BLOCKED)) text[n++] = 'b';
    if (s->tracking_mode) text[n++] = 't';
    if (s->tracking.is_broken) text[n++] = 'R';
    if (s->tracking_mode & TRACKING_BCAST) text[n++] = 'B';
    for (size_t i = 0; i < sizeof letters / sizeof letters[0]; i++)
        if (s->flags & letters[i].flag) text[n++] = letters[i].letter;
    if (s->is_readonly) text[n++] = 'r';
    if (!n) text[n++] = 'N';
    return (struct slice){text, n};
}

static void put_text(struct reply *out, const char *field, struct slice value)
{
    reply_raw(out, field, strlen(field));
    if (value.len) reply_raw(out, value.ptr, strnlen(value.ptr, value.len));
}

static void put_cstring(struct reply *out, const char *field, const char *value)
{
    put_text(out, field, (struct slice){value, strlen(value)});
}

static void put_number(struct reply *out, const char *field, int64_t value)
{
    char text[NUMBER_I64_MAX];
    put_text(out, field, (struct slice){text, number_format_i64(text, value)});
}

/* What Redis keeps in the client itself; only what is beyond it counts as output memory. */
#define FIRST_BUFFER (16 * 1024)

static void put_buffers(struct reply *out, const struct session *s, uint64_t argv_bytes)
{
    uint64_t parsed = s->input ? 0 : s->parser.at; /* of a command that has not come as a whole */
    uint64_t query = s->input ? s->input_len : s->tail_len - parsed;
    uint64_t capacity = (uint64_t)(s->out.end - s->out.begin) + s->sending_capacity;
    uint64_t queued = session_output_bytes(s);
    put_number(out, " qbuf=", (int64_t)query);
    put_number(out, " qbuf-free=", (int64_t)(s->tail_capacity - s->tail_len));
    put_number(out, " argv-mem=", (int64_t)(argv_bytes + (s->parser.held_count ? parsed : 0)));
    put_number(out, " multi-mem=", (int64_t)s->multi.bytes);
    put_number(out, " rbs=", (int64_t)capacity);
    put_number(out, " rbp=", (int64_t)capacity);
    uint64_t beyond = queued > FIRST_BUFFER ? queued - FIRST_BUFFER : 0;
    put_number(out, " obl=", (int64_t)(queued - beyond));
    put_number(out, " oll=", beyond > 0);
    put_number(out, " omem=", (int64_t)beyond);
    put_number(out, " tot-mem=", (int64_t)session_memory(s));
}

void client_describe(struct reply *out, const struct session *s, const struct command *running,
                     uint64_t argv_bytes, int64_t now_us, uint16_t shard)
{
    const struct command *last = running ? running : s->last_command;
    char flags[CLIENT_FLAGS_MAX];
    put_number(out, "id=", (int64_t)s->id);
    put_cstring(out, " addr=", s->address);
    put_cstring(out, " laddr=", s->local_address);
    put_number(out, " fd=", s->fd);
    put_text(out, " name=", s->name);
    put_number(out, " age=", (now_us - s->created_us) / 1000000);
    put_number(out, " idle=", (now_us - s->last_active_us) / 1000000);
    put_text(out, " flags=", client_flags(s, flags));
    if (s->follows_redirects) put_cstring(out, " capa=", "r"); /* Valkey's field, for its clients only */
    put_number(out, " db=", s->db);
    put_number(out, " sub=", s->subscribed.counts[TOPIC_CHANNEL]);
    put_number(out, " psub=", s->subscribed.counts[TOPIC_PATTERN]);
    put_number(out, " ssub=", s->subscribed.counts[TOPIC_SHARD_CHANNEL]);
    put_number(out, " multi=", s->in_multi ? (int64_t)s->multi.count : -1);
    put_number(out, " watch=", s->watch_count - s->watch_void);
    put_buffers(out, s, argv_bytes);
    put_cstring(out, " events=", s->sending ? "rw" : "r");
    put_cstring(out, " cmd=", last ? last->full_name : "NULL");
    put_text(out, " user=", s->user ? s->user->name : SLICE("(superuser)"));
    put_number(out, " redir=", session_redirect(s));
    put_number(out, " resp=", s->resp);
    put_text(out, " lib-name=", s->library_name);
    put_text(out, " lib-ver=", s->library_version);
    put_number(out, " io-thread=", shard);
    REPLY_RAW_LITERAL(out, "\n");
}

void client_describe_in_list(struct reply *out, const struct session *s, const struct command *running,
                             uint64_t argv_bytes, int64_t now_us, uint16_t shard)
{
    client_describe(out, s, running, argv_bytes, now_us, shard);
    if (out->failed) return;
    reply_truncate(out, reply_len(out) - 1); /* the line end */
    put_number(out, " shard=", shard);
    put_cstring(out, " wait=", wait_kinds[running ? SESSION_RUNNING : session_wait(s)].name);
    REPLY_RAW_LITERAL(out, "\n");
}

enum client_type client_type_named(struct slice name)
{
    static const struct {
        const char *name;
        enum client_type type;
    } types[] = {{"normal", CLIENT_TYPE_NORMAL},   {"slave", CLIENT_TYPE_REPLICA},
                 {"replica", CLIENT_TYPE_REPLICA}, {"pubsub", CLIENT_TYPE_PUBSUB},
                 {"master", CLIENT_TYPE_MASTER},   {"primary", CLIENT_TYPE_MASTER}};
    for (size_t i = 0; i < sizeof types / sizeof types[0]; i++)
        if (slice_is_word(name, types[i].name)) return types[i].type;
    return CLIENT_TYPE_NONE;
}

enum client_type client_type(const struct session *session)
{
    if (session->flags & SESSION_MASTER) return CLIENT_TYPE_MASTER;
    if (session->flags & SESSION_FOLLOWER) return CLIENT_TYPE_REPLICA;
    return session->flags & SESSION_LISTENS ? CLIENT_TYPE_PUBSUB : CLIENT_TYPE_NORMAL;
}

/* ---- identity ---- */

void cmd_client_id(struct command_context *ctx)
{
    reply_integer(ctx->reply, (int64_t)ctx->session->id);
}

void cmd_client_getname(struct command_context *ctx)
{
    if (ctx->session->name.len)
        reply_bulk_slice(ctx->reply, ctx->session->name);
    else
        reply_null(ctx->reply);
}

static void set_text(struct command_context *ctx, struct slice *text, struct slice value)
{
    if (session_set_text(text, value))
        reply_ok(ctx->reply);
    else
        command_out_of_memory(ctx);
}

/* Redis looks at a C string: what stands behind a NUL is not judged. */
static bool is_printable(struct slice name)
{
    for (size_t i = 0; i < name.len && name.ptr[i]; i++)
        if (name.ptr[i] < '!' || name.ptr[i] > '~') return false;
    return true;
}

bool session_name_is_valid(struct command_context *ctx, struct slice name)
{
    if (is_printable(name)) return true;
    reply_error(ctx->reply, "ERR Client names cannot contain spaces, newlines or special characters.");
    return false;
}

void cmd_client_setname(struct command_context *ctx)
{
    if (session_name_is_valid(ctx, ctx->argv[2])) set_text(ctx, &ctx->session->name, ctx->argv[2]);
}

void cmd_client_setinfo(struct command_context *ctx)
{
    struct session *s = ctx->session;
    struct slice option = ctx->argv[2], value = ctx->argv[3], *field;
    if (slice_is_word(option, "lib-name")) {
        field = &s->library_name;
    } else if (slice_is_word(option, "lib-ver")) {
        field = &s->library_version;
    } else {
        reply_errorf(ctx->reply, "ERR Unrecognized option '%.*s'", (int)option.len, option.ptr);
        return;
    }
    if (!is_printable(value)) {
        reply_errorf(ctx->reply, "ERR %.*s cannot contain spaces, newlines or special characters.",
                     (int)option.len, option.ptr);
        return;
    }
    set_text(ctx, field, value);
}

/* ---- modes ---- */

/* Unknown capabilities are ignored, as in Valkey, so that clients can name newer ones. */
void cmd_client_capa(struct command_context *ctx)
{
    for (int i = 2; i < ctx->argc; i++) ctx->session->follows_redirects |= command_arg_is(ctx, i, "REDIRECT");
    reply_ok(ctx->reply);
}

void cmd_client_reply(struct command_context *ctx)
{
    struct session *s = ctx->session;
    if (command_arg_is(ctx, 2, "ON")) {
        s->flags &= ~(SESSION_REPLY_OFF | SESSION_REPLY_SKIP | SESSION_REPLY_SKIP_NEXT);
        reply_ok(ctx->reply);
    } else if (command_arg_is(ctx, 2, "OFF")) {
        s->flags |= SESSION_REPLY_OFF;
    } else if (command_arg_is(ctx, 2, "SKIP")) {
        if (!(s->flags & SESSION_REPLY_OFF)) s->flags |= SESSION_REPLY_SKIP_NEXT;
    } else {
        command_error_syntax(ctx);
    }
}

static void set_mode(struct command_context *ctx, uint32_t flag)
{
    if (command_arg_is(ctx, 2, "ON")) {
        ctx->session->flags |= flag;
    } else if (command_arg_is(ctx, 2, "OFF")) {
        ctx->session->flags &= ~flag;
    } else {
        command_error_syntax(ctx);
        return;
    }
    reply_ok(ctx->reply);
}

void cmd_client_no_evict(struct command_context *ctx)
{
    set_mode(ctx, SESSION_NO_EVICT);
}
void cmd_client_no_touch(struct command_context *ctx)
{
    set_mode(ctx, SESSION_NO_TOUCH);
}
