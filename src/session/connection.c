/* Commands of the connection itself: PING, ECHO, SELECT, QUIT, AUTH, HELLO, and most of RESET. They touch
 * their own session only. */
#include "config/config_text.h"
#include "session/sentinel_access.h"

#include "base/mutant.h"
#include <stdlib.h>

void cmd_ping(struct command_context *ctx)
{
    if (ctx->argc > 2) {
        command_error_arity(ctx);
    } else if (session_only_listens(ctx->session)) { /* it looks like a message */
        reply_array(ctx->reply, 2);
        reply_bulk_text(ctx->reply, "pong");
        reply_bulk_slice(ctx->reply, ctx->argc == 2 ? ctx->argv[1] : SLICE(""));
    } else if (ctx->argc == 2) {
        reply_bulk_slice(ctx->reply, ctx->argv[1]);
    } else {
        reply_status(ctx->reply, "PONG");
    }
}

void cmd_echo(struct command_context *ctx)
{
    reply_bulk_slice(ctx->reply, ctx->argv[1]);
}

void cmd_select(struct command_context *ctx)
{
    int64_t db;
    if (!command_arg_range(ctx, 1, INT32_MIN, INT32_MAX, &db, NULL)) return;
    if (db < 0 || db >= ctx->config->databases) {
        reply_error(ctx->reply, config_database_error(ctx->config, db));
        return;
    }
    ctx->session->db = (uint8_t)db;
    reply_ok(ctx->reply);
}

void cmd_quit(struct command_context *ctx)
{
    reply_ok(ctx->reply);
    session_end(ctx->session);
}

void session_reset(struct command_context *ctx)
{
    struct session *s = ctx->session;
    session_multi_reset(s);
    session_unwatch(s);
    fieldsets_clear(&s->fieldsets);
    s->flags &= ~(SESSION_REPLY_OFF | SESSION_REPLY_SKIP_NEXT | SESSION_MONITOR | SESSION_NO_EVICT |
                  SESSION_NO_TOUCH);
    s->is_readonly = false;
    session_greet(s);
    if (!MUTANT(reset_keeps_db)) s->db = 0;
    s->resp = ctx->reply->resp = 2;
    session_set_text(&s->name, (struct slice){NULL, 0});
}

void cmd_auth(struct command_context *ctx)
{
    if (ctx->argc > 3) {
        command_error_syntax(ctx);
        return;
    }
    if (ctx->argc == 2 && session_needs_no_password(ctx->session)) {
        reply_error(ctx->reply,
                    "ERR AUTH <password> called without any password configured for the default user. Are "
                    "you sure your configuration is correct?");
        return;
    }
    struct slice user = ctx->argc == 3 ? ctx->argv[1] : SLICE("default");
    if (session_authenticate(ctx, user, ctx->argv[ctx->argc - 1])) reply_ok(ctx->reply);
}

/* ---- HELLO ---- */

struct hello {
    int64_t version;
    struct slice user, password, name;
    bool auth, named;
};

static bool parse_hello(struct command_context *ctx, struct hello *hello)
{
    if (ctx->argc >= 2) {
        if (!command_arg_int_error(ctx, 1, &hello->version,
                                   "ERR Protocol version is not an integer or out of range"))
            return false;
        if (hello->version < 2 || hello->version > 3) {
            reply_error(ctx->reply, "NOPROTO unsupported protocol version");
            return false;
        }
    }
    for (int i = 2; i < ctx->argc; i++) {
        int more = ctx->argc - 1 - i;
        if (command_arg_is(ctx, i, "AUTH") && more >= 2) {
            hello->auth = true;
            hello->user = ctx->argv[i + 1];
            hello->password = ctx->argv[i + 2];
            i += 2;
        } else if (command_arg_is(ctx, i, "SETNAME") && more >= 1) {
            hello->named = true;
            hello->name = ctx->argv[++i];
            if (!session_name_is_valid(ctx, hello->name)) return false;
        } else {
            reply_errorf(ctx->reply, "ERR Syntax error in HELLO option '%.*s'", (int)ctx->argv[i].len,
                         ctx->argv[i].ptr);
            return false;
        }
    }
    return true;
}

static bool is_let_in(struct command_context *ctx, const struct hello *hello)
{
    struct session *s = ctx->session;
    if (hello->auth && !session_authenticate(ctx, hello->user, hello->password)) return false;
    if (!(s->flags & SESSION_AUTHENTICATED) && !session_is_at_open_sentinel(s, ctx->config)) {
        reply_error(ctx->reply,
                    "NOAUTH HELLO must be called with the client already authenticated, otherwise the "
                    "HELLO <proto> AUTH <user> <pass> option can be used to authenticate the client and "
                    "select the RESP protocol version at the same time");
        return false;
    }
    return true;
}

void cmd_hello(struct command_context *ctx)
{
    struct session *s = ctx->session;
    struct hello hello = {0};
    struct slice name = {NULL, 0}; /* copied before anything changes */
    if (!parse_hello(ctx, &hello)) return;
    if (hello.named && !session_set_text(&name, hello.name)) {
        command_out_of_memory(ctx);
        return;
    }
    if (!is_let_in(ctx, &hello)) {
        free((char *)(uintptr_t)name.ptr);
        return;
    }
    if (hello.named) {
        free((char *)(uintptr_t)s->name.ptr);
        s->name = name;
    }
    if (hello.version) s->resp = ctx->reply->resp = (uint8_t)hello.version;
    struct reply *r = ctx->reply;
    const struct slice zone = session_is_at_open_sentinel(s, ctx->config)
                                  ? SLICE("")
                                  : config_text_slice(config_availability_zone(ctx->config));
    reply_map(r, zone.len ? 8 : 7);
    reply_bulk_text(r, "server");
    reply_bulk_text(r, "redis");
    reply_bulk_text(r, "version");
    reply_bulk_text(r, COMMAND_REDIS_VERSION);
    reply_bulk_text(r, "proto");
    reply_integer(r, s->resp);
    reply_bulk_text(r, "id");
    reply_integer(r, (int64_t)s->id);
    reply_bulk_text(r, "mode");
    const char *mode = ctx->config->cluster_enabled ? "cluster" : "standalone";
    reply_bulk_text(r, s->role == SESSION_OF_SENTINEL ? "sentinel" : mode);
    reply_bulk_text(r, "role");
    reply_bulk_text(r, session_is_on_replica(s) || s->role == SESSION_OF_REPLICA ? "replica" : "master");
    reply_bulk_text(r, "modules");
    reply_empty_array(r);
    if (!zone.len) return;
    reply_bulk_text(r, "availability_zone");
    reply_bulk_slice(r, zone);
}
