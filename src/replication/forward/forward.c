/* See forward.h. */
#include "replication/forward/forward.h"

#include <stdlib.h>

#include "base/number.h"
#include "shard/control.h"
#include "shard/execute.h"

#define BUCKETS    1024
#define KEPT_BYTES (16U << 10) /* of a buffer between two commands */
#define DIAL_US    5000000
#define UNKNOWN_DB (-1)

enum upstream_state {
    UPSTREAM_DIALS,
    UPSTREAM_PREPARES, /* AUTH, HELLO, SELECT and UNWATCH, as far as they are needed */
    UPSTREAM_RUNS,
    UPSTREAM_ANSWERED, /* the client has yet to take the reply */
    UPSTREAM_IDLE,
};

/* One client's connection to the other server. */
struct upstream {
    struct upstream *next_by_client, *next_by_address;
    uint64_t client;      /* its ID; 0: it needs this no more */
    struct io_conn *conn; /* NULL after IO_CLOSED */
    struct replica_source target;
    enum upstream_state state;
    bool is_closing, is_sending, watches, owes_unwatch, blocks;
    int db;
    uint8_t resp;
    int64_t dialled_us;
    struct reply preface, request;
    uint32_t preface_replies, request_replies; /* still to come */
    struct buffer in;
    size_t reply_at, scanned;   /* in `in`: the reply that is arriving, and how far it is parsed */
    uint64_t values_left;       /* of that reply */
    size_t cause_at, cause_len; /* the first error for a command that a transaction has queued */
};

struct forwarder {
    struct shard *shard;
    size_t count;
    struct upstream *by_client[BUCKETS], *by_address[BUCKETS];
};

static const char unreachable[] = "-LOADING The server that runs this node's commands cannot be reached\r\n";

/* ---- the tables ---- */

static size_t bucket_of(uint64_t number)
{
    return (number * UINT64_C(0x9e3779b97f4a7c15) >> 32) % BUCKETS;
}

static struct upstream *find(const struct forwarder *forwarder, uint64_t client)
{
    struct upstream *up = forwarder->by_client[bucket_of(client)];
    while (up && up->client != client) up = up->next_by_client;
    return up;
}

static void destroy(struct forwarder *forwarder, struct upstream *up)
{
    struct upstream **at = &forwarder->by_address[bucket_of((uintptr_t)up)];
    while (*at != up) at = &(*at)->next_by_address;
    *at = up->next_by_address;
    forwarder->count--;
    reply_free(&up->preface);
    reply_free(&up->request);
    buffer_free(&up->in);
    free(up);
}

static void hang_up(struct upstream *up)
{
    if (up->conn && !up->is_closing) io_close(up->conn);
    up->is_closing = true;
}

/* It may be freed. */
static void release(struct forwarder *forwarder, struct upstream *up)
{
    struct upstream **at = &forwarder->by_client[bucket_of(up->client)];
    while (*at != up) at = &(*at)->next_by_client;
    *at = up->next_by_client;
    up->client = 0;
    hang_up(up);
    if (!up->conn) destroy(forwarder, up);
}

struct forwarder *forward_create(struct shard *shard)
{
    struct forwarder *forwarder = calloc(1, sizeof *forwarder);
    if (forwarder) forwarder->shard = shard;
    return forwarder;
}

void forward_destroy(struct forwarder *forwarder)
{
    for (size_t i = 0; forwarder && i < BUCKETS; i++)
        while (forwarder->by_address[i]) destroy(forwarder, forwarder->by_address[i]);
    free(forwarder);
}

bool forward_is_idle(const struct forwarder *forwarder)
{
    return !forwarder || !forwarder->count;
}

/* ---- the connection ---- */

static void wake_client(const struct forwarder *forwarder, struct upstream *up)
{
    struct session *session = clients_find(forwarder->shard, up->client);
    up->state = UPSTREAM_ANSWERED;
    if (session && session->block == SESSION_WAITS_FORWARD) shard_wake(forwarder->shard, session);
}

/* F2. It may be freed. */
static void lose(struct forwarder *forwarder, struct upstream *up)
{
    struct session *session = clients_find(forwarder->shard, up->client);
    const bool is_unknown = up->state == UPSTREAM_RUNS || (up->watches && !up->owes_unwatch);
    hang_up(up);
    if (session && is_unknown) clients_close(forwarder->shard, session);
    if (!session || is_unknown || up->state == UPSTREAM_IDLE) {
        release(forwarder, up);
    } else if (up->state != UPSTREAM_ANSWERED) {
        const bool has_error = buffer_len(&up->in) > up->reply_at && up->in.begin[up->reply_at] == '-' &&
                               up->scanned > up->reply_at;
        if (!has_error) {
            buffer_clear(&up->in);
            BUFFER_APPEND_LITERAL(&up->in, unreachable);
            up->reply_at = 0;
            up->scanned = buffer_len(&up->in);
        }
        wake_client(forwarder, up);
    }
}

static void send_next(struct upstream *up)
{
    const struct reply *out = up->preface_replies ? &up->preface : &up->request;
    up->state = up->preface_replies ? UPSTREAM_PREPARES : UPSTREAM_RUNS;
    up->is_sending = true;
    io_send(up->conn, &(struct io_slice){out->begin, reply_len(out)}, 1);
}

enum scan { SCAN_MORE, SCAN_WHOLE, SCAN_MALFORMED };

/* Goes on in the reply that is arriving. */
static enum scan scan_reply(struct upstream *up)
{
    if (up->scanned == up->reply_at) up->values_left = 1;
    while (up->values_left) {
        const size_t left = buffer_len(&up->in) - up->scanned;
        const char *line = left ? up->in.begin + up->scanned : NULL;
        const char *end = left ? memchr(line, '\n', left) : NULL;
        int64_t count = 0;
        if (!end) return SCAN_MORE;
        size_t len = (size_t)(end - line) + 1;
        if (len < 3) return SCAN_MALFORMED;
        const bool is_string = *line == '$' || *line == '=' || *line == '!';
        const bool is_aggregate = *line == '*' || *line == '~' || *line == '%';
        if ((is_string || is_aggregate) &&
            (!number_parse_i64(line + 1, len - 3, &count) || count > UINT32_MAX))
            return SCAN_MALFORMED;
        if (is_string && count >= 0) len += (size_t)count + 2;
        if (len > left) return SCAN_MORE;
        if (is_aggregate && count > 0) up->values_left += (uint64_t)count * (*line == '%' ? 2 : 1);
        up->values_left--;
        up->scanned += len;
    }
    return SCAN_WHOLE;
}

/* False: the connection is of no use any more. */
static bool take_replies(const struct forwarder *forwarder, struct upstream *up)
{
    while (!up->is_sending && (up->state == UPSTREAM_PREPARES || up->state == UPSTREAM_RUNS)) {
        const enum scan scan = scan_reply(up);
        if (scan != SCAN_WHOLE) return scan == SCAN_MORE;
        if (up->state == UPSTREAM_PREPARES && up->in.begin[up->reply_at] == '-') return false;
        if (up->state == UPSTREAM_RUNS && --up->request_replies == 0) {
            wake_client(forwarder, up);
            return true;
        }
        if (up->state == UPSTREAM_RUNS && !up->cause_len && up->in.begin[up->reply_at] == '-') {
            up->cause_at = up->reply_at + 1;
            up->cause_len = up->scanned - up->cause_at;
        }
        up->reply_at = up->scanned;
        if (up->state == UPSTREAM_PREPARES && --up->preface_replies == 0) send_next(up);
    }
    return up->state != UPSTREAM_IDLE; /* nothing was asked */
}

bool forward_complete(struct forwarder *forwarder, const struct io_completion *completion)
{
    struct upstream *up = forwarder->by_address[bucket_of((uintptr_t)completion->user)];
    while (up && up != completion->user) up = up->next_by_address;
    if (!up) return false;
    if (completion->op == IO_CLOSED) {
        up->conn = NULL;
        if (!up->client) destroy(forwarder, up);
        return true;
    }
    if (up->is_closing) return true;
    const size_t limit = (size_t)shard_config(forwarder->shard)->client_query_buffer_limit_bytes;
    bool works = completion->result > 0 || (completion->result == 0 && completion->op != IO_RECV);
    if (completion->op == IO_SENT) up->is_sending = false;
    if (works && completion->op == IO_CONNECT) send_next(up);
    if (works && completion->op == IO_RECV)
        buffer_append(&up->in, completion->data, (size_t)completion->result);
    works = works && !up->in.failed && buffer_len(&up->in) <= limit && take_replies(forwarder, up);
    if (!works) lose(forwarder, up);
    return true;
}

void forward_sweep(struct forwarder *forwarder, bool all)
{
    struct shard *shard = forwarder->shard;
    for (size_t i = 0; forwarder->count && i < BUCKETS; i++) {
        for (struct upstream *up = forwarder->by_client[i], *next; up; up = next) {
            const struct session *session = clients_find(shard, up->client);
            const bool is_gone =
                !session || session->flags & SESSION_CLOSING ||
                (up->blocks && up->state == UPSTREAM_RUNS && session->flags & SESSION_PEER_END);
            const bool is_late =
                up->state == UPSTREAM_DIALS && shard_monotonic_us(shard) > up->dialled_us + DIAL_US;
            next = up->next_by_client;
            if (all || is_gone || is_late) lose(forwarder, up);
        }
    }
}

/* NULL: it cannot even be dialled. */
static struct upstream *dial(struct forwarder *forwarder, const struct replica_source *target,
                             uint64_t client)
{
    struct shard *shard = forwarder->shard;
    struct tls_slot *tls = target->uses_tls ? &shard_node(shard)->tls[NODE_TLS_OUTGOING] : NULL;
    int error = 0;
    struct upstream *up = calloc(1, sizeof *up);
    if (up) up->conn = tls_slot_connect(tls, shard_io(shard), target->host, target->port, up, &error);
    if (!up || !up->conn) {
        free(up);
        return NULL;
    }
    up->client = client;
    up->target = *target;
    up->resp = 2;
    up->dialled_us = shard_monotonic_us(shard);
    reply_init(&up->preface, 2);
    reply_init(&up->request, 2);
    up->next_by_client = forwarder->by_client[bucket_of(client)];
    up->next_by_address = forwarder->by_address[bucket_of((uintptr_t)up)];
    forwarder->by_client[bucket_of(client)] = forwarder->by_address[bucket_of((uintptr_t)up)] = up;
    forwarder->count++;
    return up;
}

/* ---- commands ---- */

static bool is_named(const struct command *command, const char *name)
{
    return strcmp(command->full_name, name) == 0;
}

bool forward_takes(const struct command *command)
{
    if (command->flags & (COMMAND_WRITE | COMMAND_READONLY | COMMAND_MAY_REPLICATE)) return true;
    return command->categories & COMMAND_CATEGORY_SCRIPTING || is_named(command, "watch") ||
           is_named(command, "wait") || is_named(command, "waitaof");
}

static void write_command(struct reply *out, const struct slice *argv, int argc)
{
    reply_array(out, (uint64_t)argc);
    for (int i = 0; i < argc; i++) reply_bulk_slice(out, argv[i]);
}

static void prepare_with(struct upstream *up, struct slice name, int64_t number)
{
    char text[NUMBER_I64_MAX];
    write_command(&up->preface, (struct slice[]){name, {text, number_format_i64(text, number)}}, 2);
    up->preface_replies++;
}

static void write_preface(const struct shard *shard, struct upstream *up, const struct session *session)
{
    struct slice words[3];
    const int count = up->state == UPSTREAM_DIALS ? replica_credentials(shard_config(shard), true, words) : 0;
    reply_clear(&up->preface);
    if (count) write_command(&up->preface, words, count);
    if (up->owes_unwatch) write_command(&up->preface, &SLICE("UNWATCH"), 1);
    up->preface_replies = (count > 0) + up->owes_unwatch;
    if (up->owes_unwatch) up->watches = up->owes_unwatch = false;
    if (up->resp != session->resp) prepare_with(up, SLICE("HELLO"), session->resp);
    if (up->db != session->db) prepare_with(up, SLICE("SELECT"), session->db);
    up->resp = session->resp;
    up->db = session->db;
}

static bool runs_queue(const struct session *session, const struct command *command)
{
    return command->flags & COMMAND_RUNS_QUEUE && session->in_multi;
}

static void write_request(struct upstream *up, const struct session *session, const struct command *command,
                          const struct slice *argv, int argc)
{
    reply_clear(&up->request);
    up->request_replies = 1;
    up->blocks =
        command->flags & COMMAND_BLOCKING || is_named(command, "wait") || is_named(command, "waitaof");
    if (runs_queue(session, command)) {
        write_command(&up->request, &SLICE("MULTI"), 1);
        for (uint32_t i = 0; i < session->multi.count; i++)
            write_command(&up->request, session->multi.items[i].argv, session->multi.items[i].argc);
        up->request_replies += 1 + session->multi.count;
    }
    write_command(&up->request, argv, argc);
}

/* The client's database and protocol change if the transaction has run. */
static void end_transaction(const struct shard *shard, struct upstream *up, struct session *session,
                            bool has_run)
{
    for (uint32_t i = 0; has_run && i < session->multi.count; i++) {
        const struct session_queued *queued = &session->multi.items[i];
        int64_t number;
        if (queued->argc < 2 || !number_parse_i64(queued->argv[1].ptr, queued->argv[1].len, &number))
            continue;
        if (is_named(queued->command, "hello")) up->resp = 0;
        if (!is_named(queued->command, "select") || number < 0 || number >= shard_config(shard)->databases)
            continue;
        session->db = (uint8_t)number;
        up->db = UNKNOWN_DB;
    }
    up->watches = false;
    session_multi_reset(session);
}

static enum service_forward hand_over(struct forwarder *forwarder, struct upstream *up,
                                      struct session *session, const struct command *command)
{
    if (up && up->state != UPSTREAM_ANSWERED) {
        session->block = SESSION_WAITS_FORWARD;
        return SERVICE_FORWARD_WAITS;
    }
    session->flags &= ~(uint32_t)SESSION_FORWARDED;
    if (!up || up->in.failed) { /* it was sent from another shard */
        clients_close(forwarder->shard, session);
        return SERVICE_FORWARD_DONE;
    }
    const char *reply = up->in.begin + up->reply_at;
    if (up->cause_len && reply[0] == '-') { /* the client was told that all were queued */
        REPLY_RAW_LITERAL(&session->out, "-EXECABORT Transaction discarded because of: ");
        reply_raw(&session->out, up->in.begin + up->cause_at, up->cause_len);
    } else {
        reply_raw(&session->out, reply, up->scanned - up->reply_at);
    }
    if (runs_queue(session, command))
        end_transaction(forwarder->shard, up, session, reply[0] == '*' && reply[1] != '-');
    up->watches |= is_named(command, "watch") && reply[0] == '+';
    if (buffer_len(&up->in) > KEPT_BYTES) buffer_free(&up->in);
    if (reply_len(&up->request) > KEPT_BYTES) reply_free(&up->request);
    buffer_clear(&up->in);
    up->reply_at = up->scanned = up->cause_len = 0;
    up->state = UPSTREAM_IDLE;
    if (up->is_closing) lose(forwarder, up);
    return SERVICE_FORWARD_DONE;
}

static bool goes_there(const struct upstream *up, const struct session *session,
                       const struct command *command)
{
    if (!runs_queue(session, command)) return !session->in_multi && forward_takes(command);
    bool goes = up && up->watches && !up->owes_unwatch;
    for (uint32_t i = 0; i < session->multi.count; i++)
        goes |= forward_takes(session->multi.items[i].command);
    return goes && !session->multi.dirty;
}

/* The other server would run it with more permissions than its user has. */
static bool runs_restricted_script(const struct session *session, const struct command *command)
{
    bool runs_script = command->route == COMMAND_ROUTE_SCRIPT;
    for (uint32_t i = 0; runs_queue(session, command) && i < session->multi.count; i++)
        runs_script |= session->multi.items[i].command->route == COMMAND_ROUTE_SCRIPT;
    return runs_script && session->flags & SESSION_RESTRICTED;
}

static enum service_forward refuse(struct upstream *up, struct session *session,
                                   const struct command *command, const char *error)
{
    reply_raw(&session->out, error, strlen(error));
    if (!runs_queue(session, command)) return SERVICE_FORWARD_DONE;
    session_multi_reset(session);
    if (up) up->owes_unwatch = up->watches;
    return SERVICE_FORWARD_DONE;
}

enum service_forward forward_command(struct forwarder *forwarder, const struct replica_source *target,
                                     struct session *session, const struct command *command,
                                     const struct slice *argv, int argc)
{
    struct upstream *up = find(forwarder, session->id);
    if (session->flags & SESSION_FORWARDED) return hand_over(forwarder, up, session, command);
    if (up && (!target || up->target.host != target->host || up->target.port != target->port)) {
        lose(forwarder, up);
        if (session->flags & SESSION_CLOSING) return SERVICE_FORWARD_DONE;
        up = NULL;
    }
    if (!target || !goes_there(up, session, command)) {
        const bool ends_watch =
            session->in_multi || is_named(command, "unwatch") || is_named(command, "reset");
        if (up && command->flags & COMMAND_ENDS_WATCH && ends_watch) up->owes_unwatch = up->watches;
        return SERVICE_RUNS_HERE;
    }
    if (runs_restricted_script(session, command))
        return refuse(up, session, command,
                      "-NOPERM While this node forwards commands, only a user with all permissions may run "
                      "scripts\r\n");
    if (!up) up = dial(forwarder, target, session->id);
    if (!up) return refuse(up, session, command, unreachable);
    write_preface(forwarder->shard, up, session);
    write_request(up, session, command, argv, argc);
    if (up->preface.failed || up->request.failed) {
        clients_close(forwarder->shard, session);
        release(forwarder, up);
        return SERVICE_FORWARD_DONE;
    }
    if (up->state == UPSTREAM_IDLE) send_next(up);
    session->flags |= SESSION_FORWARDED;
    session->block = SESSION_WAITS_FORWARD;
    return SERVICE_FORWARD_WAITS;
}
