/* Redis's append-only files as a format of load.h: commands as clients send them, played by shard 0 alone.
 *
 * Deadlines in them are absolute, and some have passed: what they end may have been changed since, in the
 * rest of the file. So nothing expires while they are played, and no deadline counts as past; what is dead
 * goes afterwards. A transaction is played when its EXEC is there. Of a last file that ends in the middle of
 * a command or transaction that part is left out, and told, unless aof-load-truncated says no. */
#include "shard/load.h"

#include "base/mark.h"
#include "resp/parser.h"
#include "shard/take.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#define CUT_WORK 100000 /* allocations */

struct player {
    struct shard *shard;
    struct session *session;
    struct resp_parser parser;
    struct resp_args args;
    char *kept; /* the begin of a command that was not whole */
    size_t kept_len, kept_capacity;
    uint64_t refused, left_out;
    char first_error[128], text[128];
    const char *wrong; /* where it ends */
    bool in_multi;
};

/* ---- one command ---- */

/* Those that change data; SELECT says where. */
static bool can_play(const struct command *command, int argc)
{
    if (!command || command->status != COMMAND_SUPPORTED || !command->handler) return false;
    if (!command_arity_fits(command, (size_t)argc)) return false;
    if (strcmp(command->full_name, "select") == 0) return true;
    return command->route == COMMAND_ROUTE_KEY || command->route == COMMAND_ROUTE_KEYS ||
           command->route == COMMAND_ROUTE_ALL;
}

static void note_error(struct player *p)
{
    const struct reply *reply = &p->session->out;
    if (reply_len(reply) == 0 || reply->begin[0] != '-') return;
    if (p->refused++ > 0) return;
    size_t len = reply_len(reply) - 1;
    snprintf(p->first_error, sizeof p->first_error, "%.*s", (int)(len > 100 ? 100 : len), reply->begin + 1);
    p->first_error[strcspn(p->first_error, "\r")] = 0;
}

static void run(struct player *p, const struct command *command, const struct slice *argv, int argc)
{
    struct shard *shard = p->shard;
    struct command_context *ctx = &shard->ctx;
    dispatch_context(shard, p->session, command, argv, argc);
    if (command->route == COMMAND_ROUTE_KEY) {
        ctx->key = command_key(ctx, argv[command->key_first]);
        ctx->partition = command_partition(ctx, &ctx->key);
    }
    ctx->obeys = true;
    bool is_unit = shard->env.record_unit_end;
    if (is_unit) mutate_unit_begin(&shard->env);
    command->handler(ctx); /* not counted as a client's */
    if (is_unit) mutate_unit_end(&shard->env);
    ctx->obeys = false;
    while (ctx->partition && partition_is_cut(ctx->partition)) partition_cut_some(ctx->partition, CUT_WORK);
    note_error(p);
    reply_clear(&p->session->out);
}

static void run_transaction(struct player *p)
{
    struct session_multi *multi = &p->session->multi;
    for (uint32_t i = 0; i < multi->count; i++)
        run(p, multi->items[i].command, multi->items[i].argv, multi->items[i].argc);
    session_multi_reset(p->session);
    p->in_multi = false;
}

static void play(struct player *p, const struct slice *argv, int argc)
{
    const struct command *container,
        *command = command_resolve_renamed(&p->shard->config, argv, (size_t)argc, &container);
    const char *name = command ? command->full_name : "";
    if (strcmp(name, "multi") == 0) {
        p->in_multi = true;
    } else if (strcmp(name, "exec") == 0) {
        run_transaction(p);
    } else if (strncmp(name, "function|", 9) == 0) {
        p->left_out++;
    } else if (!can_play(command, argc)) {
        char shown[COMMAND_WORD_SHOWN + 1];
        command_upper_word(argv[0], shown);
        snprintf(p->text, sizeof p->text, "weft cannot play this command: %.64s", shown);
        p->wrong = p->text;
    } else if (!p->in_multi) {
        run(p, command, argv, argc);
    } else if (!session_queue(p->session, command, argv, argc)) {
        p->wrong = "no memory for a transaction";
    }
}

/* ---- the bytes ---- */

/* Plays what is whole; returns how many bytes that was. */
static size_t play_all(struct player *p, const char *bytes, size_t len)
{
    static const struct resp_limits limits = {.bulk_len_max = RDB_STRING_MAX};
    size_t at = 0;
    while (at < len && !p->wrong) {
        if (bytes[at] == '#' && p->parser.at == 0) { /* when it was written */
            const char *end = memchr(bytes + at, '\n', len - at);
            if (!end) return at;
            at = (size_t)(end - bytes) + 1;
            continue;
        }
        size_t consumed = 0;
        resp_args_clear(&p->args);
        int status = bytes[at] == '*'
                         ? resp_parse(&p->parser, &limits, bytes + at, len - at, &p->args, &consumed)
                         : RESP_ERROR;
        if (status == RESP_MORE) return at + consumed;
        if (status == RESP_COMMAND)
            play(p, p->args.items, (int)p->args.count);
        else
            p->wrong = status == RESP_ERROR ? "there is no command" : "no memory for a command";
        if (!p->wrong) at += consumed;
    }
    return at;
}

static bool keep(struct player *p, const void *bytes, size_t len)
{
    if (p->kept_capacity - p->kept_len < len) {
        size_t capacity = 2 * (p->kept_len + len);
        char *grown = realloc(p->kept, capacity);
        if (!grown) {
            p->wrong = "no memory for a command";
            return false;
        }
        p->kept = grown;
        p->kept_capacity = capacity;
    }
    if (len) memcpy(p->kept + p->kept_len, bytes, len);
    p->kept_len += len;
    return true;
}

/* Returns how many of its bytes came before what is wrong, if anything is. */
static size_t play_input(struct player *p, const struct load_input *input)
{
    size_t before = p->kept_len, played;
    if (before == 0) {
        played = play_all(p, (const char *)input->bytes, input->len);
        if (!p->wrong) keep(p, input->bytes + played, input->len - played);
        return played;
    }
    if (!keep(p, input->bytes, input->len) || p->kept_len < p->parser.need) return 0;
    played = play_all(p, p->kept, p->kept_len);
    p->kept_len -= played;
    memmove(p->kept, p->kept + played, p->kept_len);
    return played > before ? played - before : 0;
}

/* The file ends, perhaps too early. */
static void end_file(struct player *p, bool is_last)
{
    const struct node_host *host = &p->shard->node->host;
    char line[200];
    if (p->kept_len == 0 && !p->in_multi) return;
    if (!p->shard->config.aof_load_truncated || !is_last) {
        p->wrong = "it ends in the middle of a command or transaction";
        return;
    }
    snprintf(line, sizeof line, "The last file of commands ends in the middle of a %s, which is left out",
             p->in_multi ? "transaction" : "command");
    if (host->log) host->log(host->context, CONFIG_LOG_WARNING, line);
    session_multi_reset(p->session);
    resp_parser_reset(&p->parser);
    p->in_multi = false;
    p->kept_len = 0;
}

/* ---- the format ---- */

static void *begin(struct shard *shard)
{
    struct player *p = calloc(1, sizeof *p);
    if (p) p->session = session_create(shard, 0, shard->now_us);
    if (!p || !p->session) {
        free(p);
        return NULL;
    }
    p->shard = shard;
    p->session->flags = SESSION_AUTHENTICATED;
    return p;
}

static bool take(void *reader, const struct load_input *input, size_t *taken, char why[LOAD_WHY_MAX])
{
    struct player *p = reader;
    struct store_env *env = &p->shard->env;
    bool paused = env->expiry_paused;
    env->expiry_paused = true;
    *taken = play_input(p, input);
    env->expiry_paused = paused;
    if (!p->wrong && input->is_last) end_file(p, input->is_last_file);
    if (p->wrong)
        snprintf(why, LOAD_WHY_MAX, "%s", p->wrong);
    else
        *taken = input->len;
    return !p->wrong;
}

static void end(void *reader)
{
    struct player *p = reader;
    const struct node_host *host = &p->shard->node->host;
    char line[300];
    if (p->refused) {
        snprintf(line, sizeof line, "%" PRIu64 " commands of the file were refused, the first with: %s",
                 p->refused, p->first_error);
        if (host->log) host->log(host->context, CONFIG_LOG_WARNING, line);
    }
    if (p->left_out) {
        snprintf(line, sizeof line, "%" PRIu64 " commands about functions were left out: weft has none yet",
                 p->left_out);
        if (host->log) host->log(host->context, CONFIG_LOG_WARNING, line);
    }
    resp_parser_reset(&p->parser);
    resp_args_free(&p->args);
    session_multi_reset(p->session);
    session_destroy(p->session);
    free(p->kept);
    free(p);
}

const struct load_format load_commands = {"commands", begin, take, end};
