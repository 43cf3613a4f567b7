/* Compares replies to FT.SEARCH and FT.AGGREGATE with brute force. See search.h. */
#include "base/hash.h"
#include "command/command.h"
#include "session/relay.h"
#include "shard/execute.h"
#include "shard/node.h"
#include "sim/apps/search/search.h"
#include "sim/host/heap.h"

#define RECENT_QUERIES 1024 /* far more than are sent while one waits for its parts */

/* What the holders had when they ran one query, or their parts of it. */
struct parts {
    uint64_t serial;
    struct search_document documents[SEARCH_KEYS_MAX];
};

struct search_oracle {
    struct parts recent[RECENT_QUERIES];
    void (*point)(void *context, const struct shard *shard, enum node_point point); /* the host's own */
};

static struct parts *parts_of(const struct run *run, uint64_t serial)
{
    struct search_oracle *oracle = run->states[CHECKER_SEARCH];
    struct parts *parts = &oracle->recent[serial % RECENT_QUERIES];
    if (parts->serial < serial) *parts = (struct parts){.serial = serial};
    return parts->serial == serial ? parts : NULL;
}

/* Faults cause errors with a code of their own, such as TRYAGAIN or OOM. */
static bool is_expected_error(struct slice reply)
{
    if (memmem(reply.ptr, reply.len, "no such index", strlen("no such index"))) return true;
    return !slice_begins(reply, "-ERR") && reply.ptr[2] >= 'A' && reply.ptr[2] <= 'Z';
}

static void report(struct process *process, const struct executed *executed, struct slice expected)
{
    char command[400] = "";
    char replies[2][1100];
    const struct slice texts[] = {executed->reply, expected};
    for (int i = 0; i < executed->argc; i++) answer_append_text(command, sizeof command, executed->argv[i]);
    for (size_t i = 0; i < ARRAY_LEN(texts); i++) {
        snprintf(replies[i], sizeof replies[i], "%.*s", (int)texts[i].len, texts[i].ptr);
        for (char *at = replies[i]; (at = strpbrk(at, "\r\n"));) *at = ' ';
    }
    run_fail(process->run, ORACLE_SEARCH, NULL, "node %d answers%s%s with %s, and not with %s", process->id,
             command, relay_answers(executed->session)->were_asked ? " (merged)" : "", replies[0],
             replies[1]);
}

/* It does not depend on their order. */
static uint64_t hash_lines(struct slice text)
{
    uint64_t sum = 0;
    for (size_t start = 0, at = 0; at < text.len; at++) {
        if (text.ptr[at] != '\n') continue;
        sum += hash_bytes(text.ptr + start, at - start, 0);
        start = at + 1;
    }
    return sum;
}

static void check_reply(struct process *process, const struct executed *executed,
                        const struct search_query *query, const struct search_document *documents)
{
    struct buffer reply = {0};
    search_answer(query, documents, &reply);
    const struct slice expected = {reply.begin, buffer_len(&reply)};
    process->run->result.counts.checked[ORACLE_SEARCH]++;
    if (query->form == FORM_RANKED ? hash_lines(executed->reply) != hash_lines(expected)
                                   : !slice_equal(executed->reply, expected))
        report(process, executed, expected);
    buffer_free(&reply);
}

static bool is_part(const struct session *session)
{
    return session->relay && session->relay->is_part && session->flags & SESSION_PROXY;
}

static void read_partitions(struct parts *parts, const struct command_context *ctx, bool is_json)
{
    if (!is_part(ctx->session)) memset(parts->documents, 0, sizeof parts->documents);
    COMMAND_EACH_PARTITION(partition, ctx) search_read_documents(partition, is_json, parts->documents);
}

/* An aggregation unlocks the partitions while it works on its rows, so they may change before it replies. */
static void on_point(void *context, const struct shard *shard, enum node_point point)
{
    const struct run *run = ((struct process *)context)->run;
    const struct search_oracle *oracle = run->states[CHECKER_SEARCH];
    if (point != NODE_SEARCHED) {
        if (oracle->point) oracle->point(context, shard, point);
        return;
    }
    const struct command_context *ctx = shard_context((struct shard *)shard);
    uint64_t serial;
    if (!search_read_serial(ctx->argv, ctx->argc, &serial)) return;
    struct heap *heap = heap_use(NULL);
    const struct search_query query = search_draw_query(run, serial);
    struct parts *parts = parts_of(run, serial);
    if (parts && search_aggregates(&query)) read_partitions(parts, ctx, query.is_json);
    heap_use(heap);
}

static void on_launch(struct process *process, struct node_host *host)
{
    struct search_oracle *oracle = process->run->states[CHECKER_SEARCH];
    oracle->point = host->point;
    host->point = on_point;
}

static void on_command(struct process *process, const struct executed *executed)
{
    const struct session *session = executed->session;
    uint64_t serial;
    if (!search_read_serial(executed->argv, executed->argc, &serial)) return;
    if (slice_begins(executed->reply, "-")) {
        if (!is_expected_error(executed->reply)) report(process, executed, SLICE("a result"));
        return;
    }
    const struct search_query query = search_draw_query(process->run, serial);
    struct parts *parts = parts_of(process->run, serial);
    if (!parts) return;
    const bool were_read = relay_answers(session)->were_asked || (search_aggregates(&query) && session->job);
    if (!were_read) read_partitions(parts, executed->ctx, query.is_json);
    if (!is_part(session)) check_reply(process, executed, &query, parts->documents);
}

static bool applies(const struct plan *plan)
{
    return plan->settings.search;
}

const struct checker search_checker = {.applies = applies,
                                       .state_bytes = sizeof(struct search_oracle),
                                       .on_launch = on_launch,
                                       .on_command = on_command};
