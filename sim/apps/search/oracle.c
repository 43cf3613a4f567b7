/* Compares replies to FT.SEARCH with brute force. See search.h. */
#include "command/command.h"
#include "session/relay.h"
#include "sim/apps/search/search.h"

#define RECENT_QUERIES 1024 /* far more than are sent while one waits for its parts */

/* What the holders had when they ran their parts of one query. */
struct parts {
    uint64_t serial;
    struct search_document documents[SEARCH_KEYS];
};

struct search_oracle {
    struct parts recent[RECENT_QUERIES];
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

static void check_reply(struct process *process, const struct executed *executed,
                        const struct search_query *query, const struct search_document *documents)
{
    struct buffer reply = {0};
    search_answer(query, documents, &reply);
    const struct slice expected = {reply.begin, buffer_len(&reply)};
    process->run->result.counts.checked[ORACLE_SEARCH]++;
    if (!slice_equal(executed->reply, expected)) report(process, executed, expected);
    buffer_free(&reply);
}

static void on_command(struct process *process, const struct executed *executed)
{
    const struct session *session = executed->session;
    uint64_t serial;
    if (!search_read_serial(executed, &serial)) return;
    if (slice_begins(executed->reply, "-")) {
        if (!is_expected_error(executed->reply)) report(process, executed, SLICE("a result"));
        return;
    }
    const struct search_query query = search_draw_query(process->run, serial);
    const bool is_part = session->relay && session->relay->is_part && session->flags & SESSION_PROXY;
    const bool is_merged = relay_answers(session)->were_asked;
    struct parts whole = {0};
    struct parts *parts = is_part || is_merged ? parts_of(process->run, serial) : &whole;
    if (!parts) return;
    if (!is_merged) {
        COMMAND_EACH_PARTITION(partition, executed->ctx)
            search_read_documents(partition, query.is_json, parts->documents);
    }
    if (!is_part) check_reply(process, executed, &query, parts->documents);
}

static bool applies(const struct plan *plan)
{
    return plan->settings.search;
}

const struct checker search_checker = {
    .applies = applies, .state_bytes = sizeof(struct search_oracle), .on_command = on_command};
