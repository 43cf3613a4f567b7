/* Who is logged in on a shard, and what he may.
 *
 *   ACL SETUSER, requirepass ──▶ shard 0: node->acl ──▶ door of each shard ──▶ shard->acl, sessions
 *
 * Shard 0 alone makes new users of old ones; an acl never changes. It leaves the new one at the door of every
 * shard, and what was there and not seen yet is dropped. A shard looks there in every turn after it has heard
 * its clients, and who has asked for the change is answered when all shards have looked (scatter.c). So a
 * command sees the old rights or the new ones, never a mixture, and the new ones if it sees anything that was
 * done after the answer.
 *
 * A session refers to its user as he was when its shard has looked last. One whose user may everything has no
 * SESSION_RESTRICTED, and dispatch tests nothing more for it.
 *
 * Tests: test/scripts/acl*.script, test/blackbox/clients/acl_test.py, test/differential/acl.py. */
#include <stdio.h>
#include <stdlib.h>

#include "acl/file.h"
#include "base/crc.h"
#include "base/mark.h"
#include "base/mutant.h"
#include "config/config_environment.h"
#include "config/config_text.h"
#include "session/client.h"
#include "session/sentinel_access.h"
#include "session/sentinel_topics.h"
#include "session/waiter.h"
#include "shard/pubsub/pubsub.h"
#include "shard/internal.h"
#include "shard/take.h"
#include "shard/pubsub/topic.h"

/* ---- sessions and their users ---- */

static void become(struct session *s, struct acl_user *user)
{
    acl_user_retain(user);
    acl_user_release(s->user);
    s->user = user;
    if (user->may_everything)
        s->flags &= ~SESSION_RESTRICTED;
    else
        s->flags |= SESSION_RESTRICTED;
}

static void log_in(struct session *s, struct acl_user *user)
{
    become(s, user);
    s->flags |= SESSION_AUTHENTICATED;
    s->flags &= ~SESSION_GUEST;
}

void session_greet(struct session *s)
{
    struct acl_user *user = acl_default(s->shard->acl);
    log_in(s, user);
    if (!acl_user_is_open(user)) s->flags &= ~SESSION_AUTHENTICATED;
}

bool session_needs_no_password(const struct session *s)
{
    return acl_default(s->shard->acl)->needs_no_password;
}

bool users_let_in(struct session *s, struct slice name)
{
    struct acl_user *user = acl_find(s->shard->acl, name);
    if (!user || !user->is_on) return false;
    log_in(s, user);
    return true;
}

/* ---- refusals ---- */

static enum acl_log_context context_of(const struct session *s, enum users_place place)
{
    if (place == USERS_IN_SCRIPT) return ACL_LOG_LUA;
    return place == USERS_IN_EXEC || s->in_multi ? ACL_LOG_MULTI : ACL_LOG_TOPLEVEL;
}

static void note_refusal(struct shard *shard, const struct session *s, const struct command *command,
                         enum users_place place, enum acl_verdict reason, struct slice user,
                         struct slice object)
{
    struct node *node = shard->node;
    struct reply client;
    shard->stats.denied[reason]++;
    reply_init(&client, 2);
    if (place == USERS_IN_EXEC) command = command_lookup("exec", 4);
    if (place == USERS_IN_SCRIPT) command = eval_command(shard);
    client_describe(&client, s, command, 0, shard->now_monotonic_us, shard->index);
    if (reply_len(&client)) reply_truncate(&client, reply_len(&client) - 1); /* its line end */
    struct acl_log_entry entry = {.order = atomic_fetch_add(&node->refusals, 1),
                                  .created_ms = shard->now_us / 1000,
                                  .updated_ms = shard->now_us / 1000,
                                  .reason = reason,
                                  .context = context_of(s, place),
                                  .object = object,
                                  .user = user,
                                  .client = {client.begin, reply_len(&client)}};
    if (!client.failed)
        acl_log_add(&shard->acl_log, &entry, &node->acl_log_next_id, (uint64_t)shard->config.acllog_max_len);
    reply_free(&client);
}

bool session_authenticate(struct command_context *ctx, struct slice name, struct slice password)
{
    struct session *s = ctx->session;
    struct acl_user *user = acl_authenticate(ctx->shard->acl, name, password);
    if (user && user->needs_no_password && s->flags & SESSION_CONSOLE &&
        !acl_user_is_open(acl_default(ctx->shard->acl)))
        user = NULL; /* C5 of console.h */
    if (user) {
        log_in(s, user);
        return true;
    }
    MARK("users.wrong_password");
    note_refusal(ctx->shard, s, ctx->command, USERS_AT_TOP, ACL_DENIED_LOGIN, name, ctx->argv[0]);
    reply_error(ctx->reply, "WRONGPASS invalid username-password pair or user is disabled.");
    if (s->flags & SESSION_CONSOLE) session_end(s); /* C3 of console.h */
    return false;
}

static const char *reason_in_exec(enum acl_verdict verdict)
{
    switch (verdict) {
    case ACL_DENIED_COMMAND: return "no permission to execute the command or subcommand";
    case ACL_DENIED_KEY: return "no permission to touch the specified keys";
    case ACL_DENIED_DATABASE: return "no permission to access the database";
    case ACL_DENIED_CHANNEL: return "no permission to access one of the channels used as arguments";
    default: return "no permission";
    }
}

void users_describe_refusal(enum acl_verdict verdict, const struct acl_user *user,
                            const struct command *command, enum users_place place,
                            char text[USERS_REASON_MAX])
{
    const char *code = place == USERS_IN_SCRIPT ? "ERR ACL failure in script:" : "NOPERM";
    int shown = user->name.len < COMMAND_WORD_SHOWN ? (int)user->name.len : COMMAND_WORD_SHOWN;
    if (place == USERS_IN_EXEC)
        snprintf(text, USERS_REASON_MAX,
                 "NOPERM ACLs rules changed between the moment the transaction was accumulated and the EXEC "
                 "call. This command is no longer allowed for the following reason: %s",
                 reason_in_exec(verdict));
    else if (verdict == ACL_DENIED_COMMAND)
        snprintf(text, USERS_REASON_MAX, "%s User %.*s has no permissions to run the '%s' command", code,
                 shown, user->name.ptr, command->full_name);
    else if (verdict == ACL_DENIED_DATABASE)
        snprintf(text, USERS_REASON_MAX, "%s No permissions to access database", code);
    else
        snprintf(text, USERS_REASON_MAX, "%s No permissions to access a %s", code,
                 verdict == ACL_DENIED_KEY ? "key" : "channel");
}

static struct slice object_of(enum acl_verdict verdict, const struct command *command,
                              const struct slice *argv, size_t at)
{
    bool is_command = verdict == ACL_DENIED_COMMAND || at == 0;
    return is_command ? (struct slice){command->full_name, command->full_name_len} : argv[at];
}

void users_note_refusal(struct shard *shard, const struct session *s, const struct waiter *w)
{
    note_refusal(shard, s, w->command, USERS_AT_TOP, w->refused, w->user->name,
                 object_of(w->refused, w->command, w->argv, w->refused_at));
}

struct acl_scope users_scope(const struct shard *shard, uint8_t db)
{
    return (struct acl_scope){.db = db, .databases = (uint16_t)shard->config.databases};
}

const char *users_refuse(struct shard *shard, const struct session *s, const struct command *command,
                         const struct slice *argv, int argc, enum users_place place,
                         char text[USERS_REASON_MAX])
{
    size_t at;
    /* The client's own node has checked it, and may have turned an EVALSHA into EVAL. */
    if (s->flags & SESSION_PROXY && command->route == COMMAND_ROUTE_SCRIPT) return NULL;
    /* The conditions of EXEC come before any queued SELECT. */
    const bool follows_select = place == USERS_AT_TOP && s->multi.selects && !s->multi.running &&
                                !(command->flags & COMMAND_RUNS_QUEUE);
    const struct acl_scope scope = users_scope(shard, follows_select ? s->multi.db : s->db);
    enum acl_verdict verdict = acl_check(s->user, scope, command, argv, (size_t)argc, &at);
    if (LIKELY(verdict == ACL_ALLOWED)) return NULL;
    note_refusal(shard, s, command, place, verdict, s->user->name, object_of(verdict, command, argv, at));
    users_describe_refusal(verdict, s->user, command, place, text);
    return text;
}

bool command_reads_all_keys(const struct command_context *ctx)
{
    const struct session *s = ctx->session;
    return !s || !(s->flags & SESSION_RESTRICTED) || MUTANT(sort_unchecked) ||
           acl_reads_all_keys(s->user, users_scope(ctx->shard, ctx->db), ctx->command, ctx->argv,
                              (size_t)ctx->argc);
}

/* ---- changes ---- */

void users_begin(struct shard *shard)
{
    acl_release(atomic_exchange(&shard->node->doors[shard->index].acl, NULL)); /* of one who has left */
    shard->acl = acl_retain(shard->node->acl);
}

void users_end(struct shard *shard)
{
    acl_release(shard->acl);
    acl_log_trim(&shard->acl_log, 0);
}

/* Does it listen to something that its user may not hear? */
static bool hears_too_much(const struct session *s, const struct acl_user *user)
{
    const struct chain *all = &s->subscribed.all;
    if (session_is_at_open_sentinel(s, &s->shard->config)) return false; /* its events are public */
    for (struct chain_node *node = chain_walk(all, NULL); node; node = chain_walk(all, node)) {
        const struct topic *topic = OWNER_OF(node, struct subscription, node)->audience->topic;
        if (!acl_may_hear(user, topic->name, topic->kind == TOPIC_PATTERN)) return true;
    }
    for (struct reader topics = session_read_sentinel_topics(s); reader_has_more(&topics);) {
        const bool is_pattern = read_byte(&topics) == TOPIC_PATTERN;
        if (!acl_may_hear(user, read_string(&topics), is_pattern)) return true;
    }
    return false;
}

/* False: it must not stay. */
static bool follow(struct session *s, struct acl_user *now)
{
    if (!now) return false;
    if (now == s->user) return true;
    bool stays = !(s->flags & SESSION_LISTENS) || MUTANT(listener_stays) ||
                 !acl_loses_channels(s->user, now) || !hears_too_much(s, now);
    become(s, now);
    return stays;
}

/* Who has never logged in is let in while nobody has to. */
static void follow_default(struct session *s, bool is_open)
{
    if (!(s->flags & SESSION_AUTHENTICATED) && is_open)
        s->flags |= SESSION_AUTHENTICATED | SESSION_GUEST;
    else if (s->flags & SESSION_GUEST && !is_open)
        s->flags &= ~(SESSION_AUTHENTICATED | SESSION_GUEST);
}

void users_hear(struct shard *shard)
{
    struct acl *acl = atomic_exchange(&shard->node->doors[shard->index].acl, NULL);
    if (!acl) return;
    bool only_added = acl->altered <= shard->acl->stamp;
    acl_release(shard->acl);
    shard->acl = acl;
    if (only_added) return; /* no session's user has changed */
    bool is_open = acl_user_is_open(acl_default(acl));
    struct acl_user *user = NULL, *now = NULL; /* most sessions have the same */
    for (struct session *s = shard->sessions, *next; s; s = next) {
        next = s->all_next;
        follow_default(s, is_open);
        if (s->user != user) now = acl_now(acl, user = s->user);
        bool changes_users = s->scatter && s->scatter->changes_users; /* it is answered first */
        if (s->flags & SESSION_CLOSING || changes_users) continue;
        if (s->multi.running || eval_is_under_way(shard, s)) {
            s->flags |= SESSION_BEHIND;
        } else if (follow(s, now)) {
            take_revoke(shard, s);
        } else {
            MARK("users.closes");
            clients_close(shard, s);
        }
    }
}

void users_settle(struct shard *shard, struct session *s)
{
    users_look(shard);
    if (follow(s, acl_now(shard->acl, s->user))) return;
    become(s, acl_default(shard->acl));
    s->flags &= ~SESSION_AUTHENTICATED;
    session_end(s);
}

void users_meet(struct shard *shard, struct session *s)
{
    follow_default(s, acl_user_is_open(acl_default(shard->acl)));
    if (!follow(s, acl_now(shard->acl, s->user))) clients_close(shard, s);
}

void users_unit_ends(struct shard *shard, struct session *s)
{
    if (LIKELY(!(s->flags & SESSION_BEHIND)) || s->multi.running) return;
    s->flags &= ~SESSION_BEHIND;
    users_meet(shard, s);
}

void users_publish(struct shard *shard, struct acl *acl)
{
    struct node *node = shard->node;
    CHECK(shard->index == 0);
    node_count_memory(node, (int64_t)(acl->bytes - node->acl->bytes));
    acl_release(node->acl);
    node->acl = acl;
    uint64_t others = 0;
    for (uint16_t i = 0; i < SHARDS_MAX; i++) {
        if (!node->shards[i]) continue;
        acl_release(atomic_exchange(&node->doors[i].acl, acl_retain(acl)));
        if (i > 0) others |= UINT64_C(1) << i;
    }
    users_hear(shard);
    node_knock(node, others);
}

bool users_set_password(struct shard *shard, struct slice password)
{
    const struct acl *acl = shard->node->acl;
    struct acl_user *user = acl_user_copy(acl_default(acl));
    struct acl *next = user && acl_user_set_password(user, password) ? acl_with(acl, user) : NULL;
    if (!next) acl_user_release(user);
    if (next) users_publish(shard, next);
    return next != NULL;
}

/* ---- files ---- */

#define FILE_MAX (64u << 20)

void users_write(const struct acl *acl, struct buffer *out)
{
    for (uint32_t i = 0; i < acl->count; i++) {
        acl_file_store_user(acl_at(acl, i), out);
        BUFFER_APPEND_LITERAL(out, "\n");
    }
}

void users_write_config(const struct acl *acl, struct slice requirepass, struct buffer *out)
{
    struct acl *fresh = acl_create(requirepass);
    struct buffer line;
    buffer_init(&line);
    if (fresh) users_write(fresh, &line);
    out->failed |= !fresh || line.failed;
    for (uint32_t i = 0; i < acl->count && !out->failed; i++) {
        size_t before = buffer_len(out);
        acl_file_store_user(acl_at(acl, i), out);
        BUFFER_APPEND_LITERAL(out, "\n");
        struct slice written = {out->begin + before, buffer_len(out) - before};
        if (slice_equal(written, (struct slice){line.begin, buffer_len(&line)})) buffer_truncate(out, before);
    }
    buffer_free(&line);
    acl_release(fresh);
}

static bool all_channels(const struct shard *shard)
{
    return shard->config.acl_pubsub_default == CONFIG_PUBSUB_ALLCHANNELS;
}

/* Is requirepass the password of `default`, whatever the users' lines say? They override it, as in Redis; but
 * a variable's password wins over every file. An empty one (of WEFT_INCLUDE) is none, and must not open the
 * server. */
static bool requirepass_wins(const struct config *config, const struct acl *read)
{
    return config->requirepass.len && config_is_from_variable(config, SLICE("requirepass")) &&
           (!config->requirepass_is_fallback || !acl_default(read)->passwords.count);
}

static void warn(const struct shard *shard, const char *sentence)
{
    const struct node_host *host = &shard->node->host;
    if (host->log) host->log(host->context, CONFIG_LOG_WARNING, sentence);
}

/* Says so when clients will not be asked for the password that the configuration seems to set. */
static void audit_default(const struct shard *shard, const struct acl *acl, bool is_declared)
{
    const struct config *config = &shard->config;
    const struct acl_user *user = acl_default(acl);
    bool is_fallback =
        config->requirepass_is_fallback && config_is_from_variable(config, SLICE("requirepass"));
    char line[256];
    if (!config->requirepass.len) {
        if (!is_declared)
            warn(shard, "The configured users do not include 'default', so clients need no password. Add "
                        "the line: user default off");
        return;
    }
    if (!user->needs_no_password &&
        acl_authenticate(acl, user->name, config_text_slice(&config->requirepass)))
        return;
    snprintf(line, sizeof line, "%s is ignored: the user 'default' is declared in %s, and %s",
             is_fallback ? "REDIS_REQUIRE_PASS" : "requirepass",
             config->aclfile.len ? "the aclfile" : "a 'user' directive",
             !user->is_on              ? "is disabled (off)"
             : user->needs_no_password ? "needs no password (nopass)"
                                       : "does not have that password");
    warn(shard, line);
}

/* The user `default` for a text that does not declare it. NULL: no memory. */
static struct acl_user *make_default(const struct config *config, struct acl *kept)
{
    struct acl *acl = kept ? acl_retain(kept) : acl_create(config_text_slice(&config->requirepass));
    struct acl_user *user = acl ? acl_user_copy(acl_default(acl)) : NULL;
    acl_release(acl);
    return user;
}

uint64_t users_sum_text(struct slice text)
{
    return crc32c(1, text.ptr, text.len) | ((uint64_t)text.len + 1) << 32;
}

/* `as_at_start`: NULL, or the configuration to go by. It then warns of nothing. */
static struct acl *read_text(struct shard *shard, struct slice text, const char *name, bool keeps_default,
                             const struct config *as_at_start, struct buffer *why)
{
    const struct config *config = as_at_start ? as_at_start : &shard->config;
    struct acl_user *otherwise = make_default(config, keeps_default ? shard->node->acl : NULL);
    struct acl *acl = otherwise ? acl_file_read(text, name, all_channels(shard), otherwise, why) : NULL;
    bool is_declared = acl && acl_default(acl) != otherwise;
    if (is_declared && requirepass_wins(config, acl) &&
        !acl_user_copy_passwords(acl_default(acl), otherwise)) {
        acl_release(acl);
        acl = NULL;
    }
    acl_user_release(otherwise);
    if (!acl) return NULL;
    if (!as_at_start && (is_declared || !keeps_default)) audit_default(shard, acl, is_declared);
    acl->text_sum = users_sum_text(text);
    acl->declares_default = is_declared;
    acl->is_blank = !config_trim(text).len;
    return acl;
}

void users_replace(struct shard *shard, struct acl *read)
{
    acl_succeed(read, shard->node->acl);
    users_publish(shard, read);
}

char *users_load_file(struct io *io, const struct config *config, size_t *len, struct buffer *why)
{
    const char *name = config->aclfile.ptr;
    int error;
    char *text = io_file_load(io, name, FILE_MAX, len, &error);
    if (text) return text;
    const char *reason = strerror(-error);
    BUFFER_APPEND_LITERAL(why, "Error loading ACLs, opening file '");
    buffer_append(why, name, strlen(name));
    BUFFER_APPEND_LITERAL(why, "': ");
    buffer_append(why, reason, strlen(reason));
    return NULL;
}

bool users_file_declares_default(struct io *io, const struct config *config)
{
    const char *name = config->aclfile.ptr;
    struct buffer why = {0};
    size_t len;
    char *text = users_load_file(io, config, &len, &why);
    struct acl_user *otherwise = text ? make_default(config, NULL) : NULL;
    struct acl *acl =
        otherwise ? acl_file_read((struct slice){text, len}, name, false, otherwise, &why) : NULL;
    const bool is_declared = acl && acl_default(acl) != otherwise;
    acl_release(acl);
    acl_user_release(otherwise);
    buffer_free(&why);
    free(text);
    return is_declared;
}

struct acl *users_read_file(struct shard *shard, struct slice text, bool keeps_default,
                            const struct config *configured, struct acl **as_at_start, struct buffer *why)
{
    const char *name = shard->config.aclfile.ptr;
    struct acl *acl = read_text(shard, text, name, keeps_default, NULL, why);
    if (acl && configured) {
        *as_at_start = read_text(shard, text, name, false, configured, why);
        if (!*as_at_start) acl_release(acl);
        if (!*as_at_start) acl = NULL;
    }
    return acl;
}

static struct acl *read_file_at_start(struct shard *shard, struct buffer *why)
{
    size_t len;
    char *text = users_load_file(shard->io, &shard->config, &len, why);
    struct acl *acl = text ? users_read_file(shard, (struct slice){text, len}, false, NULL, NULL, why) : NULL;
    free(text);
    return acl;
}

int shard_read_users(struct shard *shard, char *error, size_t error_len)
{
    const struct config *config = &shard->config;
    struct slice lines = {config->users.ptr, config->users.len};
    struct buffer why;
    if (config->aclfile.len && lines.len) {
        snprintf(error, error_len,
                 "Users cannot be configured both with 'user' directives and with an ACL file (aclfile). Use "
                 "only one of them");
        return -1;
    }
    buffer_init(&why);
    if (!config->aclfile.len && !lines.len) return 0;
    struct acl *acl = config->aclfile.len ? read_file_at_start(shard, &why)
                                          : read_text(shard, lines, "the configuration", false, NULL, &why);
    const bool is_read = acl != NULL;
    if (is_read) users_replace(shard, acl);
    if (!is_read)
        snprintf(error, error_len, "Aborting startup because of ACL errors: %.*s", (int)buffer_len(&why),
                 buffer_len(&why) ? why.begin : "");
    buffer_free(&why);
    return is_read ? 0 : -1;
}

void users_refresh(struct shard *shard)
{
    users_look(shard);
}
