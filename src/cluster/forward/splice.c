/* Fills the holes in a client's output with the holders' replies, and combines those of split commands. */
#include "cluster/forward/internal.h"

#include "base/mutant.h"

#define SCRATCH_KEPT (64 << 10)
#define SCAN_ENDED   "*2\r\n$1\r\n0\r\n"

/* ---- RESP ---- */

bool splice_take_line(struct slice *bytes, int64_t *number)
{
    const char *end = bytes->len ? memchr(bytes->ptr, '\n', bytes->len) : NULL;
    const size_t len = end ? (size_t)(end - bytes->ptr) + 1 : 0;
    if (len < 3) return false;
    if (!number_parse_i64(bytes->ptr + 1, len - 3, number)) *number = 0;
    *bytes = (struct slice){end + 1, bytes->len - len};
    return true;
}

struct slice splice_take_value(struct slice *bytes)
{
    const struct slice all = *bytes;
    for (uint64_t left = 1; left; left--) {
        const int type = bytes->len ? *bytes->ptr : 0;
        const bool is_string = type == '$' || type == '=' || type == '!';
        const bool is_aggregate = type == '*' || type == '~' || type == '%' || type == '>';
        int64_t count = 0;
        const bool has_line = splice_take_line(bytes, &count);
        if (!has_line || ((is_string || is_aggregate) && count >= 0 &&
                          (uint64_t)count + (is_string ? 2 : 0) > bytes->len)) {
            *bytes = SLICE("");
            return SLICE("");
        }
        if (is_string && count >= 0)
            *bytes = (struct slice){bytes->ptr + count + 2, bytes->len - (size_t)count - 2};
        if (is_aggregate && count > 0) left += (uint64_t)count * (type == '%' ? 2 : 1);
    }
    return (struct slice){all.ptr, all.len - bytes->len};
}

static struct slice next_reply(struct forward_stream *stream)
{
    const size_t len = reply_len(&stream->bytes);
    DCHECK(stream->read_at <= len);
    if (stream->read_at == len) return SLICE("");
    struct slice rest = {stream->bytes.begin + stream->read_at, len - stream->read_at};
    const struct slice value = splice_take_value(&rest);
    stream->read_at = len - rest.len;
    return value;
}

static bool is_error(struct slice reply)
{
    return reply.len && *reply.ptr == '-';
}

/* ---- combining ---- */

struct splice {
    struct forward_shard *own;
    struct session *session;
    struct forward_window *window;
    struct reply *out;
    bool ends_client;                 /* after the replies so far, since the next one is lost */
    size_t key_at;                    /* in the window's key_nodes */
    struct slice parts[ORIGIN_NODES]; /* of the hole at hand, by node */
};

static void put(const struct splice *splice, struct slice bytes)
{
    shared_values_append(splice->own->shard, splice->out, bytes);
}

static void put_number(struct splice *splice, const struct forward_hole *hole)
{
    int64_t result = hole->kind == HOLE_SUM ? 0 : INT64_MAX;
    for (uint64_t left = hole->nodes; left; left &= left - 1) {
        int64_t number = 0;
        splice_take_line(&splice->parts[forward_first(left)], &number);
        if (MUTANT(forward_sum_of_last) && hole->kind == HOLE_SUM) result = 0;
        if (hole->kind == HOLE_SUM) result += number;
        if (hole->kind == HOLE_LEAST && number < result) result = number;
    }
    reply_integer(splice->out, result);
}

static void put_least_pair(struct splice *splice, const struct forward_hole *hole)
{
    int64_t count;
    for (uint64_t left = hole->nodes; left; left &= left - 1)
        splice_take_line(&splice->parts[forward_first(left)], &count);
    reply_array(splice->out, 2);
    for (int i = 0; i < 2; i++)
        put_number(splice, &(struct forward_hole){.kind = HOLE_LEAST, .nodes = hole->nodes});
}

static void put_token(struct splice *splice, const struct forward_hole *hole)
{
    struct slice texts[ORIGIN_NODES];
    unsigned count = 0;
    for (uint64_t left = hole->nodes; left; left &= left - 1) {
        struct slice *part = &splice->parts[forward_first(left)];
        int64_t len;
        splice_take_line(part, &len);
        texts[count++] = (struct slice){part->ptr, part->len < 2 ? 0 : part->len - 2};
    }
    session_tokens_merge(splice->own, forward_client_of(splice->session), texts, count, splice->out);
}

static void put_array(struct splice *splice, const struct forward_hole *hole)
{
    uint64_t total = 0;
    for (uint64_t left = hole->nodes; left; left &= left - 1) {
        int64_t count = 0;
        splice_take_line(&splice->parts[forward_first(left)], &count);
        total += (uint64_t)count;
    }
    reply_array(splice->out, total);
    hole = MUTANT(forward_mget_by_node)
               ? &(struct forward_hole){.kind = HOLE_CONCATENATION, .nodes = hole->nodes}
               : hole;
    if (hole->kind == HOLE_CONCATENATION) {
        for (uint64_t left = hole->nodes; left; left &= left - 1)
            put(splice, splice->parts[forward_first(left)]);
        return;
    }
    const uint8_t *nodes = (const uint8_t *)splice->window->key_nodes.begin + splice->key_at;
    DCHECK(splice->key_at + hole->number <= buffer_len(&splice->window->key_nodes));
    for (uint32_t i = 0; i < hole->number; i++) put(splice, splice_take_value(&splice->parts[nodes[i]]));
}

static void put_random(const struct splice *splice, const struct forward_hole *hole)
{
    struct slice chosen = splice->parts[forward_first(hole->nodes)];
    uint64_t seen = 0;
    for (uint64_t left = hole->nodes; left; left &= left - 1) {
        const struct slice part = splice->parts[forward_first(left)];
        const bool is_key = part.ptr[0] == '$' && part.ptr[1] != '-';
        if (is_key && prng_below(shard_prng(splice->own->shard), ++seen) == 0) chosen = part;
    }
    put(splice, chosen);
}

/* The end of the holder's partitions is not the end of the walk. */
static void put_scan(const struct splice *splice, const struct forward_hole *hole, struct slice reply)
{
    const size_t len = sizeof SCAN_ENDED - 1;
    if (reply.len > len && memcmp(reply.ptr, SCAN_ENDED, len) == 0) {
        reply_array(splice->out, 2);
        reply_bulk_i64(splice->out, hole->number);
        reply = (struct slice){reply.ptr + len, reply.len - len};
    }
    put(splice, reply);
}

/* Clients retry TRYAGAIN by themselves, so a write that may have run must not get that. The loss of the home
 * looks like that of a Redis server: libraries then reconnect, but an unknown error ends a Celery worker. */
static void put_loss(struct splice *splice, const struct forward_hole *hole, unsigned node)
{
    const enum reply_state state = splice->window->streams[node]->state;
    if (hole->needs_home)
        splice->ends_client = true;
    else if (state == REPLY_AGAIN || state == REPLY_REFUSED)
        reply_errorf(splice->out,
                     "TRYAGAIN Node %u, which holds the keys, could not take the command, and did not run it",
                     node);
    else if (hole->writes)
        reply_errorf(
            splice->out,
            "UNCERTAIN Contact with node %u, which holds the keys, ended before it replied. The command "
            "may or may not have run",
            node);
    else
        reply_errorf(splice->out,
                     "TRYAGAIN Contact with node %u, which holds the keys, ended before it replied", node);
}

/* The client was told that all commands were queued, so it needs the cause if the holder refused one. */
static struct slice skip_queued(struct forward_stream *stream, uint32_t count)
{
    struct slice cause = SLICE("");
    for (uint32_t i = 0; i < count; i++) {
        const struct slice reply = next_reply(stream);
        if (!cause.len && is_error(reply)) cause = reply;
    }
    return cause;
}

static void put_all_ok(struct splice *splice, const struct forward_hole *hole)
{
    struct slice reply = SLICE("+OK\r\n");
    for (uint64_t left = hole->nodes; left && *reply.ptr == '+'; left &= left - 1)
        reply = splice->parts[forward_first(left)];
    put(splice, reply);
}

static void put_parts(struct splice *splice, const struct forward_hole *hole)
{
    const struct slice first = splice->parts[forward_first(hole->nodes)];
    switch ((enum hole_kind)hole->kind) {
    case HOLE_ONE:
    case HOLE_EXEC: put(splice, first); break;
    case HOLE_ALL_OK: put_all_ok(splice, hole); break;
    case HOLE_SUM:
    case HOLE_LEAST: put_number(splice, hole); break;
    case HOLE_LEAST_PAIR: put_least_pair(splice, hole); break;
    case HOLE_TOKEN: put_token(splice, hole); break;
    case HOLE_CLIENTS:
    case HOLE_PARTS:
    case HOLE_SETTLED: break; /* they are silent */
    case HOLE_MGET:
    case HOLE_CONCATENATION: put_array(splice, hole); break;
    case HOLE_RANDOM: put_random(splice, hole); break;
    case HOLE_SCAN: put_scan(splice, hole, first); break;
    }
}

static void fill(struct splice *splice, const struct forward_hole *hole)
{
    struct forward_stream *const *streams = splice->window->streams;
    const struct slice cause =
        skip_queued(streams[forward_first(hole->nodes)], hole->kind == HOLE_EXEC ? hole->number : 0);
    struct slice error = SLICE("");
    unsigned lost = 0;
    for (uint64_t left = hole->nodes; left; left &= left - 1) {
        const unsigned node = forward_first(left);
        splice->parts[node] = next_reply(streams[node]);
        if (!splice->parts[node].len && (!lost || streams[node]->state == REPLY_LOST)) lost = node;
        if (is_error(splice->parts[node])) error = splice->parts[node];
    }
    if (hole->fetch.number)
        hot_reads_take(splice->own, streams[forward_first(hole->nodes)], hole->fetch,
                       splice->parts[forward_first(hole->nodes)]);
    splice->own->failed += lost != 0;
    if (MUTANT(forward_loss_is_ok) && lost && hole->writes) {
        error = SLICE("+OK\r\n");
        lost = 0;
    }
    if (hole->kind == HOLE_CLIENTS)
        other_clients_take(splice->own, forward_client_of(splice->session), splice->parts);
    if (hole->kind == HOLE_PARTS) searches_take(forward_client_of(splice->session), hole, splice->parts);
    if (hole->kind == HOLE_SETTLED)
        writes_end_settling(splice->own, forward_client_of(splice->session), hole->nodes, splice->parts);
    if (hole->is_silent) return;
    if (lost) {
        put_loss(splice, hole, lost);
    } else if (error.len && cause.len) {
        REPLY_RAW_LITERAL(splice->out, "-EXECABORT Transaction discarded because of: ");
        reply_raw(splice->out, cause.ptr + 1, cause.len - 1);
    } else if (error.len) {
        put(splice, error);
    } else {
        put_parts(splice, hole);
    }
}

static struct forward_hole *first_hole(const struct forward_window *window)
{
    return (struct forward_hole *)(void *)window->holes.begin;
}

static struct forward_hole *end_of_holes(const struct forward_window *window)
{
    return (struct forward_hole *)(void *)window->holes.at;
}

/* Fills the holes before `stop`. Returns how much of `key_nodes` they have used. */
static size_t fill_until(struct forward_shard *own, struct forward_client *client,
                         const struct forward_hole *stop)
{
    struct session *session = client->session;
    const struct forward_hole *hole = first_hole(client->window);
    const struct forward_hole *end = end_of_holes(client->window);
    struct reply *local = &own->scratch; /* the replies that stand behind the first hole */
    struct splice splice;
    if (session->flags & (SESSION_CLOSING | SESSION_MUTE) || session->out.failed) return 0;
    splice.own = own;
    splice.session = session;
    splice.window = client->window;
    splice.out = &session->out;
    splice.ends_client = false;
    splice.key_at = 0;
    const size_t start = session->holds.of[HOLD_FORWARDED].index;
    const size_t len = reply_len(&session->out) - start;
    reply_clear(local);
    reply_append(local, &session->out, start, start + len);
    session->out.failed = local->failed;
    session->out.limit = 0;
    reply_truncate(&session->out, start);
    for (; hole < stop && !local->failed && !(session->flags & SESSION_CLOSING); hole++) {
        const size_t next = hole + 1 < end ? hole[1].offset : len;
        DCHECK(hole->offset <= next && next <= len);
        fill(&splice, hole);
        if (splice.ends_client) {
            session_end(session);
            break;
        }
        if (hole->kind == HOLE_MGET) splice.key_at += hole->number;
        if (next > hole->offset) reply_append(&session->out, local, hole->offset, next);
    }
    session->holds.of[HOLD_FORWARDED].index = reply_len(&session->out);
    if (stop < end && !local->failed) reply_append(&session->out, local, stop->offset, len);
    if (reply_len(local) > SCRATCH_KEPT || local->refs.count) reply_free(local);
    return splice.key_at;
}

void splice_replies(struct forward_shard *own, struct forward_client *client)
{
    fill_until(own, client, end_of_holes(client->window));
}

/* ---- before the last reply ---- */

/* The first hole whose replies have not all come, or else the last one. */
static struct forward_hole *find_unanswered(const struct forward_window *window, uint64_t *lacking)
{
    struct slice rests[ORIGIN_NODES];
    for (uint64_t left = window->nodes; left; left &= left - 1) {
        const struct reply *bytes = &window->streams[forward_first(left)]->bytes;
        rests[forward_first(left)] = (struct slice){bytes->begin, reply_len(bytes)};
    }
    for (struct forward_hole *hole = first_hole(window);; hole++) {
        for (uint32_t i = 0; hole->kind == HOLE_EXEC && i < hole->number; i++)
            splice_take_value(&rests[forward_first(hole->nodes)]);
        for (uint64_t left = hole->nodes; left; left &= left - 1)
            if (!splice_take_value(&rests[forward_first(left)]).len) *lacking |= left & -left;
        if (*lacking || hole + 1 == end_of_holes(window)) return hole;
    }
}

static void drop_front(char *begin, char **at, size_t len)
{
    if (!len) return;
    memmove(begin, begin + len, (size_t)(*at - begin) - len);
    *at -= len;
}

bool splice_early(struct forward_shard *own, struct forward_client *client, uint64_t *lacking)
{
    struct forward_window *window = client->window;
    const struct forward_hole *stop = find_unanswered(window, lacking);
    const size_t offset = stop->offset;
    if (stop == first_hole(window) || client->session->out.failed) return false;
    for (struct forward_hole *hole = first_hole(window); hole < end_of_holes(window); hole++)
        hole->fetch.number = 0; /* the grants come with the last reply */
    drop_front(window->key_nodes.begin, &window->key_nodes.at, fill_until(own, client, stop));
    drop_front(window->holes.begin, &window->holes.at, (size_t)(stop - first_hole(window)) * sizeof *stop);
    for (struct forward_hole *hole = first_hole(window); hole < end_of_holes(window); hole++)
        hole->offset -= offset;
    for (uint64_t left = window->nodes; left; left &= left - 1) {
        struct forward_stream *stream = window->streams[forward_first(left)];
        drop_front(stream->bytes.begin, &stream->bytes.at, stream->read_at);
        client->relay.reply_bytes -= stream->read_at;
        stream->read_at = 0;
    }
    return true;
}
