/* The receiver of a repair. See repair.h.
 *
 *     STARTING ─▶ STARTED ─▶ DIGESTING ─▶ DESCENDING ─▶ LISTING ─▶ CHOOSING
 *        ▲                       │ the roots are equal                │
 *        │                       ▼                                    │
 *        │                    DRAINING ◀──────────────────────────────┘
 *        │ another round (R4)    ▼
 *        ├─────────────────── FINISHED ───────────────────▶ JOINING ─▶ DONE
 *        │                       ▼ late keys (R3)              ▲
 *        │                    HOLDING                          │
 *        │                       ▼                             │
 *        └───────────────────── HELD ──────────────────────────┘
 *
 * A receiver that stops before its join waits in STAGED on its way to JOINING. A refresh leads back to
 * DRAINING. Any state before JOINING may lead to FAILED, and JOINING to TORN. In FINISHED and HELD it sends
 * nothing, so the seal of the summary covers all its messages. */
#include <stdlib.h>

#include "base/crc.h"
#include "crdt/partition/compaction/confirmed.h"
#include "crdt/repair/large_key.h"
#include "crdt/repair/message.h"
#include "crdt/repair/spool.h"
#include "crdt/repair/tree.h"
#include "crdt/repair/walks.h"

enum receiver_state {
    RECEIVER_STARTING,   /* is about to send BEGIN */
    RECEIVER_STARTED,    /* waits for ACCEPT */
    RECEIVER_DIGESTING,  /* brings its tree up to date, and waits for ROOT */
    RECEIVER_DESCENDING, /* waits for CHILDREN */
    RECEIVER_LISTING,    /* scans for its keys in the scope */
    RECEIVER_CHOOSING,   /* answers offers */
    RECEIVER_DRAINING,   /* fetches the keys that it has changed */
    RECEIVER_FINISHED,   /* waits for SUMMARY */
    RECEIVER_HOLDING,    /* takes no writes, and fetches the late keys */
    RECEIVER_HELD,       /* takes no writes, and waits for SUMMARY */
    RECEIVER_STAGED,     /* has the summary in `local`, and waits for its caller */
    RECEIVER_JOINING,
    RECEIVER_DONE,
    RECEIVER_FAILED,
    RECEIVER_TORN,
};

struct repair_receiver {
    enum receiver_state state;
    bool stops_before_join, stays_open, has_old_source;
    const char *error;
    struct repair_tree *tree;
    struct channel channel;
    struct dirty_set dirty;
    struct key_walks walks; /* of offered keys */
    enum spool_result walk_result;
    struct spool spool;
    struct buffer local;     /* a key or a summary with this node's aliases */
    struct buffer confirmed; /* the vector that came with the last summary, also with those aliases */
    struct repair_counts counts;
    const struct repair_aliases *aliases; /* during a call */
    /* the round */
    struct bitmap256 dbs;
    struct bitmap256 unfetched_dbs; /* lost before FINISH */
    uint64_t ticket;
    struct tree_version *version;
    struct {
        bool has_come;
        unsigned depth;
        uint64_t digest;
    } root;              /* the source's */
    struct ranges scope; /* at the depth that both trees have */
    uint32_t open_expands;
    struct key_scan scan;
};

#define IN(state) (1U << RECEIVER_##state)
#define COMPARING (IN(DIGESTING) | IN(DESCENDING) | IN(LISTING) | IN(CHOOSING))
#define SUMMING   (IN(FINISHED) | IN(HELD))
#define ENDED     (IN(DONE) | IN(FAILED) | IN(TORN))

static const char NO_MEMORY[] = "the receiver of the repair ran out of memory";

static bool is_in(const struct repair_receiver *receiver, unsigned states)
{
    return states >> receiver->state & 1;
}

static void free_unneeded(struct repair_receiver *receiver)
{
    if (!is_in(receiver, IN(DIGESTING) | IN(DESCENDING))) {
        tree_release(receiver->version);
        receiver->version = NULL;
    }
    if (!is_in(receiver, IN(DESCENDING) | IN(LISTING))) {
        key_scan_free(&receiver->scan);
        ranges_free(&receiver->scope);
    }
    if (is_in(receiver, IN(JOINING) | ENDED)) {
        tree_unwatch(receiver->tree, &receiver->dirty);
        key_walks_free(&receiver->walks);
        buffer_free(&receiver->local);
        buffer_free(&receiver->confirmed);
    }
    if (is_in(receiver, ENDED)) spool_free(&receiver->spool);
}

static void enter(struct repair_receiver *receiver, enum receiver_state state)
{
    static const unsigned comes_from[] = {
        [RECEIVER_STARTING] = SUMMING,
        [RECEIVER_STARTED] = IN(STARTING),
        [RECEIVER_DIGESTING] = IN(STARTED),
        [RECEIVER_DESCENDING] = IN(DIGESTING),
        [RECEIVER_LISTING] = IN(DESCENDING),
        [RECEIVER_CHOOSING] = IN(LISTING),
        [RECEIVER_DRAINING] = IN(DIGESTING) | IN(CHOOSING) | IN(STAGED),
        [RECEIVER_FINISHED] = IN(DRAINING),
        [RECEIVER_HOLDING] = IN(FINISHED),
        [RECEIVER_HELD] = IN(HOLDING),
        [RECEIVER_STAGED] = SUMMING,
        [RECEIVER_JOINING] = SUMMING | IN(STAGED),
        [RECEIVER_DONE] = IN(JOINING),
        [RECEIVER_FAILED] = ~(IN(JOINING) | ENDED),
        [RECEIVER_TORN] = IN(JOINING),
    };
    CHECK(is_in(receiver, comes_from[state]));
    receiver->state = state;
    receiver->tree->is_joining = state == RECEIVER_JOINING;
    free_unneeded(receiver);
}

/* Once the join has begun, nothing that the link does matters any more. */
static void fail(struct repair_receiver *receiver, const char *error)
{
    if (is_in(receiver, IN(JOINING) | ENDED)) return;
    receiver->error = error;
    enter(receiver, RECEIVER_FAILED);
}

/* False: the exchange has failed. */
static bool check_spool(struct repair_receiver *receiver, enum spool_result result)
{
    if (result == SPOOL_NO_MEMORY) fail(receiver, NO_MEMORY);
    if (result == SPOOL_IO_ERROR) fail(receiver, "the spool of the repair could not be written");
    if (result == SPOOL_FULL) fail(receiver, "the source of the repair sent too many keys");
    return result == SPOOL_OK;
}

/* ---- the descent ---- */

static unsigned levels_below(const struct repair_receiver *receiver, unsigned depth)
{
    unsigned left = receiver->scope.depth - depth;
    return left < REPAIR_FANOUT_BITS ? left : REPAIR_FANOUT_BITS;
}

static void compare_node(struct repair_receiver *receiver, unsigned depth, uint32_t range, uint64_t theirs)
{
    uint64_t mine = tree_digest(receiver->version, depth, range);
    unsigned below = receiver->scope.depth - depth;
    if (mine == theirs) return;
    if (below == 0 || mine == 0 || theirs == 0) { /* where one side is empty, all keys differ */
        for (uint32_t leaf = range << below; leaf < (range + 1) << below; leaf++)
            ranges_add(&receiver->scope, leaf);
        return;
    }
    struct buffer *out = message_open(&receiver->channel, MESSAGE_EXPAND);
    write_byte(out, depth);
    write_varint(out, range);
    write_byte(out, levels_below(receiver, depth));
    message_close(&receiver->channel);
    receiver->open_expands++;
}

static void end_descent_if_answered(struct repair_receiver *receiver)
{
    const struct repair_tree *tree = receiver->tree;
    if (receiver->open_expands > 0) return;
    struct buffer *out = message_open(&receiver->channel, MESSAGE_SCOPE);
    write_byte(out, receiver->scope.depth);
    buffer_append(out, receiver->scope.bits, ranges_bytes(receiver->scope.depth));
    message_close(&receiver->channel);
    key_scan_begin(&receiver->scan, tree->crdt, tree->partition, &receiver->scope, receiver->dbs);
    enter(receiver, RECEIVER_LISTING);
}

static void compare_roots(struct repair_receiver *receiver)
{
    unsigned depth = receiver->version->depth;
    if (tree_digest(receiver->version, 0, 0) == receiver->root.digest) {
        enter(receiver, RECEIVER_DRAINING);
    } else if (ranges_reset(&receiver->scope, depth < receiver->root.depth ? depth : receiver->root.depth)) {
        enter(receiver, RECEIVER_DESCENDING);
        compare_node(receiver, 0, 0, receiver->root.digest);
        end_descent_if_answered(receiver);
    } else {
        fail(receiver, NO_MEMORY);
    }
}

/* ---- the summary ---- */

static void repeat_round(struct repair_receiver *receiver, struct bitmap256 dbs)
{
    if (receiver->counts.rounds == REPAIR_ROUNDS_MAX) {
        fail(receiver, "databases were flushed, or keys written, faster than the repair could follow");
        return;
    }
    receiver->dbs = dbs;
    enter(receiver, RECEIVER_STARTING);
}

static size_t join_late_key(void *context, struct repair_key key, const struct cell_name *cell)
{
    crdt_repair_late_key(context, key.db, key.name);
    return 0;
}

/* They change as they are joined, so they leave the set that watches for that. */
static void join_late_keys(struct repair_receiver *receiver)
{
    struct dirty_set late = receiver->dirty;
    receiver->dirty = (struct dirty_set){.takes_cells = late.takes_cells, .next = late.next};
    while (!dirty_drain(&late, UINT32_MAX, join_late_key, receiver->tree->crdt)) continue;
    dirty_free(&late);
}

static void begin_join(struct repair_receiver *receiver)
{
    if (receiver->channel.out->failed ||
        !crdt_repair_begin(receiver->tree->crdt, buffer_contents(&receiver->local))) {
        fail(receiver, NO_MEMORY);
        return;
    }
    if (buffer_len(&receiver->confirmed))
        confirmed_learn(receiver->tree->crdt, buffer_contents(&receiver->confirmed));
    receiver->tree->joins_begun++;
    if (receiver->stays_open) join_late_keys(receiver);
    enter(receiver, RECEIVER_JOINING);
}

/* From here on it only matters whether there are late keys, so their names take no more memory. */
static void stage(struct repair_receiver *receiver)
{
    struct dirty_set *dirty = &receiver->dirty;
    const bool has_late_keys = dirty_bytes(dirty) > 0 || !bitmap_is_empty(&dirty->lost_dbs);
    struct dirty_set *next = dirty->next;
    dirty_free(dirty);
    *dirty = (struct dirty_set){.takes_cells = dirty->takes_cells, .next = next};
    if (has_late_keys) dirty->lost_dbs = bitmap_all();
    enter(receiver, RECEIVER_STAGED);
}

static bool close_source(struct repair_receiver *receiver)
{
    if (!check_spool(receiver, spool_rewind(&receiver->spool))) return false;
    message_send_empty(&receiver->channel, MESSAGE_DONE);
    return true;
}

static void accept_summary(struct repair_receiver *receiver)
{
    if (receiver->stays_open)
        enter(receiver, RECEIVER_STAGED);
    else if (!close_source(receiver))
        return;
    else if (receiver->stops_before_join)
        stage(receiver);
    else
        begin_join(receiver);
}

/* Without memory to find out, it may have. */
static bool may_have_evictions(const struct crdt *crdt)
{
    struct buffer summary = {0};
    crdt_export_summary(crdt, &summary);
    bool may_have = summary.failed || message_summary_has_evictions(buffer_contents(&summary));
    buffer_free(&summary);
    return may_have;
}

/* R3 */
static bool needs_late_keys(const struct repair_receiver *receiver, struct slice summary,
                            bool source_has_joined)
{
    if (dirty_bytes(&receiver->dirty) == 0 && bitmap_is_empty(&receiver->dirty.lost_dbs)) return false;
    if (source_has_joined) return true;
    if (receiver->stays_open && bitmap_is_empty(&receiver->dirty.lost_dbs)) return false;
    return message_summary_has_evictions(summary) || may_have_evictions(receiver->tree->crdt);
}

/* ---- large keys (R7) ---- */

/* A failure shows at the end of the call, since it would free the walk. */
static size_t spool_names(void *context, struct repair_key key, enum part_place place, struct slice cells)
{
    struct repair_receiver *receiver = context;
    buffer_clear(&receiver->local);
    crdt_export_part(receiver->tree->crdt, key.db, key.name, place, cells, &receiver->local);
    if (!receiver->walks.failed)
        receiver->walk_result = receiver->local.failed ? SPOOL_NO_MEMORY
                                                       : spool_add(&receiver->spool, key,
                                                                   buffer_contents(&receiver->local), true);
    receiver->walks.failed |= receiver->walk_result != SPOOL_OK;
    return 0;
}

/* The sums began as the negatives of the source's. */
static void compare_ranges(struct repair_receiver *receiver, struct key_walk *walk)
{
    const uint32_t count = 1U << walk->ranges.depth;
    for (uint32_t range = 0; range < count; range++)
        if (walk->sums[range]) ranges_add(&walk->ranges, range);
    if (walk->ranges.count == 0) {
        message_send_empty(&receiver->channel, MESSAGE_SKIP);
    } else if (walk->ranges.count > count - count / 4) {
        message_send_name(&receiver->channel, MESSAGE_WANT, walk->key);
    } else {
        struct key_walk *next = key_walks_add(&receiver->walks, WALK_NAMES, walk->key, &walk->ranges.depth);
        if (next) memcpy(next->ranges.bits, walk->ranges.bits, ranges_bytes(walk->ranges.depth));
    }
}

static void end_walk(void *context, struct key_walk *walk)
{
    struct repair_receiver *receiver = context;
    if (walk->kind == WALK_DIGESTS) {
        compare_ranges(receiver, walk);
        return;
    }
    struct buffer *out = message_open(&receiver->channel, MESSAGE_WANT_RANGES);
    repair_key_write(walk->key, out);
    write_byte(out, walk->ranges.depth);
    buffer_append(out, walk->ranges.bits, ranges_bytes(walk->ranges.depth));
    message_close(&receiver->channel);
}

static const struct key_walks_owner walks_owner = {.send_part = spool_names, .end_walk = end_walk};

/* ---- messages: each handler returns false for a malformed one ---- */

static bool on_accept(struct repair_receiver *receiver, struct reader *body)
{
    const unsigned depth = read_byte(body);
    if (!message_is_read(body) || depth > RANGE_DEPTH_MAX) return false;
    enter(receiver, RECEIVER_DIGESTING);
    return true;
}

static bool on_root(struct repair_receiver *receiver, struct reader *body)
{
    if (receiver->root.has_come) return false;
    receiver->root.has_come = true;
    receiver->root.depth = read_byte(body);
    receiver->root.digest = read_word(body);
    return message_is_read(body) && receiver->root.depth <= RANGE_DEPTH_MAX;
}

static bool on_children(struct repair_receiver *receiver, struct reader *body)
{
    unsigned depth = read_byte(body);
    uint64_t range = read_varint(body);
    if (body->failed || depth >= receiver->scope.depth || range >> depth) return false;
    unsigned levels = levels_below(receiver, depth);
    if ((size_t)(body->end - body->at) != sizeof(uint64_t) << levels) return false;
    for (uint32_t child = 0; child < 1U << levels; child++)
        compare_node(receiver, depth + levels, (uint32_t)range << levels | child, read_word(body));
    receiver->open_expands--;
    if (receiver->open_expands > 1U << receiver->scope.depth) return false; /* it repeats its answers */
    end_descent_if_answered(receiver);
    return true;
}

static bool on_offer(struct repair_receiver *receiver, struct reader *body)
{
    struct repair_key key = message_read_name(body, receiver->tree->partition->databases);
    uint64_t digest = read_word(body);
    if (!message_is_read(body)) return false;
    const struct key_size size = crdt_key_size(receiver->tree->crdt, key.db, key.name);
    const bool is_larger = receiver->walks.has_parts && size.cells && !size.is_behind;
    if (!is_larger && crdt_digest(receiver->tree->crdt, key.db, key.name) == digest)
        message_send_empty(&receiver->channel, MESSAGE_SKIP);
    else
        message_send_name(&receiver->channel, MESSAGE_WANT, key);
    return true;
}

static bool on_offer_ranges(struct repair_receiver *receiver, struct reader *body)
{
    struct repair_key key = message_read_name(body, receiver->tree->partition->databases);
    const unsigned depth = read_byte(body);
    if (body->failed || depth > CELL_DEPTH_MAX || (size_t)(body->end - body->at) != sizeof(uint64_t) << depth)
        return false;
    const struct key_size size = crdt_key_size(receiver->tree->crdt, key.db, key.name);
    if (!size.cells || size.is_behind) {
        message_send_name(&receiver->channel, MESSAGE_WANT, key);
        return true;
    }
    struct key_walk *walk = key_walks_add(&receiver->walks, WALK_DIGESTS, key, &depth);
    for (uint32_t range = 0; walk && range < 1U << depth; range++) walk->sums[range] = -read_word(body);
    return true;
}

static bool on_offered(struct repair_receiver *receiver, struct reader *body)
{
    if (!message_is_read(body)) return false;
    enter(receiver, RECEIVER_DRAINING);
    return true;
}

/* Leaves the result in `local`. */
static bool localize(struct repair_receiver *receiver, enum crdt_message kind, struct slice bytes)
{
    const struct repair_aliases *aliases = receiver->aliases;
    if (kind != CRDT_KEY) buffer_free(&receiver->local); /* all partitions may be staged at once */
    buffer_clear(&receiver->local);
    buffer_append(&receiver->local, bytes.ptr, bytes.len);
    if (receiver->local.failed) {
        fail(receiver, NO_MEMORY);
        return false;
    }
    return bytes.len > 0 && crdt_localize(aliases->origins, aliases->local, aliases->last,
                                          receiver->tree->partition->databases, kind,
                                          (uint8_t *)receiver->local.begin, bytes.len);
}

static bool is_queued(struct slice message)
{
    return key_message_of(message).flags & KEY_QUEUED;
}

static bool on_key(struct repair_receiver *receiver, struct reader *body)
{
    if (!localize(receiver, CRDT_KEY, read_rest(body))) return false;
    struct repair_key key = message_key_name(buffer_contents(&receiver->local));
    if (PARTITION_OF_SLOT(key_slot(key.name.ptr, key.name.len)) != receiver->tree->partition->id)
        return false;
    const bool continues = crdt_part_continues(buffer_contents(&receiver->local));
    const bool is_record = is_queued(buffer_contents(&receiver->local));
    if (is_record) key.name = buffer_contents(&receiver->local); /* it replaces nothing in the spool */
    receiver->counts.keys_received += !continues && !is_record;
    check_spool(receiver,
                spool_add(&receiver->spool, key, buffer_contents(&receiver->local), continues && !is_record));
    return true;
}

/* A source that is no member, as when archives are merged, sends no vector. Only the seal is left then. */
static bool read_confirmed(struct repair_receiver *receiver, struct reader *body)
{
    const bool has_vector = (size_t)(body->end - body->at) > sizeof(uint64_t);
    const struct slice vector = has_vector ? read_string(body) : SLICE("");
    buffer_free(&receiver->confirmed);
    if (vector.len == 0) return true;
    if (!localize(receiver, CRDT_VECTOR, vector)) return false;
    receiver->confirmed = receiver->local;
    receiver->local = (struct buffer){0};
    return true;
}

static bool on_summary(struct repair_receiver *receiver, struct reader *body)
{
    struct bitmap256 lost_dbs = bitmap_or(message_read_dbs(body), receiver->unfetched_dbs);
    bool source_has_joined = read_byte(body);
    struct slice summary = read_string(body);
    if (!read_confirmed(receiver, body)) return false;
    read_word(body); /* the seal */
    if (!message_is_read(body) || !localize(receiver, CRDT_SUMMARY, summary)) return false;
    summary = buffer_contents(&receiver->local);
    bool needs_late = needs_late_keys(receiver, summary, source_has_joined);
    if (needs_late || !bitmap_is_empty(&lost_dbs)) lost_dbs = bitmap_or(lost_dbs, receiver->dirty.lost_dbs);
    if (!bitmap_is_empty(&lost_dbs))
        repeat_round(receiver, lost_dbs);
    else if (needs_late && receiver->state == RECEIVER_HELD)
        fail(receiver, "the partition was changed while the repair held it");
    else if (needs_late)
        enter(receiver, RECEIVER_HOLDING);
    else
        accept_summary(receiver);
    return true;
}

static const struct {
    unsigned states;
    bool (*handle)(struct repair_receiver *receiver, struct reader *body);
} handlers[] = {
    [MESSAGE_ACCEPT] = {IN(STARTED), on_accept},
    [MESSAGE_ROOT] = {IN(DIGESTING), on_root},
    [MESSAGE_CHILDREN] = {IN(DESCENDING), on_children},
    [MESSAGE_OFFER] = {IN(CHOOSING), on_offer},
    [MESSAGE_OFFERED] = {IN(CHOOSING), on_offered},
    [MESSAGE_KEY] = {COMPARING | IN(DRAINING) | IN(HOLDING) | SUMMING, on_key},
    [MESSAGE_SUMMARY] = {SUMMING, on_summary},
    [MESSAGE_OFFER_RANGES] = {IN(CHOOSING), on_offer_ranges},
};

/* ---- steps ---- */

static void start(struct repair_receiver *receiver)
{
    if (!check_spool(receiver, spool_discard(&receiver->spool, receiver->dbs))) return;
    receiver->dirty.lost_dbs = bitmap_without(receiver->dirty.lost_dbs, receiver->dbs);
    receiver->ticket = tree_ticket(receiver->tree);
    receiver->root.has_come = false;
    receiver->counts.rounds++;
    struct buffer *out = message_open(&receiver->channel, MESSAGE_BEGIN);
    const struct crdt *crdt = receiver->tree->crdt;
    write_byte(out, (receiver->walks.has_parts ? REPAIR_WITH_PARTS : REPAIR_VERSION) +
                        (receiver->has_old_source ? 0 : REPAIR_WITH_QUEUE));
    message_write_dbs(receiver->dbs, out);
    for (uint32_t alias = 1; alias < crdt->seen.len && !receiver->has_old_source; alias++) {
        if (!crdt->seen.times[alias]) continue;
        write_word(out, crdt->origins->ids[alias]);
        write_word(out, crdt->seen.times[alias]);
    }
    message_close(&receiver->channel);
    enter(receiver, RECEIVER_STARTED);
}

static void digest(struct repair_receiver *receiver, unsigned work)
{
    if (!receiver->version && !tree_refresh(receiver->tree, receiver->ticket, work, &receiver->version))
        fail(receiver, NO_MEMORY);
    if (receiver->version && receiver->root.has_come) compare_roots(receiver);
}

static void list(struct repair_receiver *receiver, unsigned work)
{
    struct repair_key key;
    enum key_scan_result result;
    while ((result = key_scan_next(&receiver->scan, &work, &key)) == KEY_SCAN_FOUND)
        message_send_name(&receiver->channel, MESSAGE_HAVE, key);
    if (result == KEY_SCAN_NO_MEMORY) fail(receiver, NO_MEMORY);
    if (result != KEY_SCAN_END) return;
    message_send_empty(&receiver->channel, MESSAGE_LISTED);
    enter(receiver, RECEIVER_CHOOSING);
}

static size_t fetch(void *context, struct repair_key key, const struct cell_name *cell)
{
    struct repair_receiver *receiver = context;
    if (!cell) return message_send_name(&receiver->channel, MESSAGE_FETCH, key);
    struct buffer *out = message_open(&receiver->channel, MESSAGE_FETCH_CELL);
    repair_key_write(key, out);
    crdt_write_cell_name(receiver->tree->crdt, *cell, out);
    return message_close(&receiver->channel);
}

static void drain(struct repair_receiver *receiver, unsigned work, enum receiver_state next)
{
    if (!dirty_drain(&receiver->dirty, work, fetch, receiver)) return;
    receiver->unfetched_dbs = receiver->dirty.lost_dbs;
    message_send_empty(&receiver->channel, MESSAGE_FINISH);
    enter(receiver, next);
}

static void join(struct repair_receiver *receiver, unsigned work)
{
    struct slice message;
    enum spool_result result;
    while ((result = spool_next(&receiver->spool, &work, &message)) == SPOOL_OK) {
        const bool is_record = is_queued(message);
        if (is_record || !crdt_is_part(message)) {
            crdt_repair_key(receiver->tree->crdt, message);
        } else if (!large_key_join(receiver->tree->crdt, &receiver->spool, message)) {
            result = SPOOL_IO_ERROR;
            break;
        }
        receiver->counts.keys_joined += !is_record;
    }
    if (result == SPOOL_END) {
        crdt_repair_end(receiver->tree->crdt);
        enter(receiver, RECEIVER_DONE);
    } else if (result != SPOOL_PAUSED) {
        receiver->error = "the spool of the repair could not be read, and the partition is half joined";
        enter(receiver, RECEIVER_TORN);
    }
}

/* ---- calls ---- */

static enum repair_status end_call(struct repair_receiver *receiver)
{
    if (check_spool(receiver, receiver->walk_result) &&
        (receiver->channel.out->failed || receiver->walks.failed))
        fail(receiver, NO_MEMORY);
    receiver->channel.out = NULL;
    receiver->aliases = NULL;
    CHECK(is_in(receiver, ENDED) || (receiver->open_expands > 0) == (receiver->state == RECEIVER_DESCENDING));
    switch (receiver->state) {
    case RECEIVER_STAGED: return REPAIR_STAGED;
    case RECEIVER_DONE: return REPAIR_DONE;
    case RECEIVER_FAILED: return REPAIR_FAILED;
    case RECEIVER_TORN: return REPAIR_TORN;
    case RECEIVER_DIGESTING:
        return receiver->version && !receiver->root.has_come ? REPAIR_WAITING : REPAIR_WORKING;
    case RECEIVER_CHOOSING: return receiver->walks.first ? REPAIR_WORKING : REPAIR_WAITING;
    case RECEIVER_STARTING:
    case RECEIVER_LISTING:
    case RECEIVER_DRAINING:
    case RECEIVER_HOLDING:
    case RECEIVER_JOINING: return REPAIR_WORKING;
    default: return REPAIR_WAITING;
    }
}

enum repair_status repair_receiver_receive(struct repair_receiver *receiver, struct slice message,
                                           const struct repair_aliases *aliases, struct buffer *out)
{
    struct reader body;
    const struct channel before = receiver->channel;
    receiver->channel.out = out;
    receiver->aliases = aliases;
    unsigned kind = message_accept(&receiver->channel, message, &body);
    if (kind >= ARRAY_LEN(handlers) || !is_in(receiver, handlers[kind].states))
        fail(receiver, "the source of the repair sent an unexpected message");
    else if (kind == MESSAGE_SUMMARY && !message_is_sealed(&before, message))
        fail(receiver, "a message of the repair was lost or altered on its way");
    else if (!handlers[kind].handle(receiver, &body))
        fail(receiver, "the source of the repair sent a malformed message");
    return end_call(receiver);
}

enum repair_status repair_receiver_step(struct repair_receiver *receiver, unsigned work, struct buffer *out)
{
    CHECK(work > 0);
    receiver->channel.out = out;
    if (is_in(receiver, IN(STARTED) | COMPARING) || receiver->walks.first)
        dirty_relieve(&receiver->dirty, fetch, receiver);
    if (receiver->walks.first) {
        key_walks_run(&receiver->walks, &work);
        return end_call(receiver);
    }
    switch (receiver->state) {
    case RECEIVER_STARTING: start(receiver); break;
    case RECEIVER_DIGESTING: digest(receiver, work); break;
    case RECEIVER_LISTING: list(receiver, work); break;
    case RECEIVER_DRAINING: drain(receiver, work, RECEIVER_FINISHED); break;
    case RECEIVER_HOLDING: drain(receiver, work, RECEIVER_HELD); break;
    case RECEIVER_JOINING: join(receiver, work); break;
    default: break;
    }
    return end_call(receiver);
}

void repair_receiver_release_with(struct repair_receiver *receiver, repair_spool_release *release)
{
    receiver->spool.release = release;
}

void repair_receiver_expect_old_source(struct repair_receiver *receiver)
{
    receiver->has_old_source = true;
}

void repair_receiver_stop_before_join(struct repair_receiver *receiver)
{
    receiver->stops_before_join = true;
}

void repair_receiver_stay_open(struct repair_receiver *receiver)
{
    receiver->stops_before_join = receiver->stays_open = true;
}

void repair_receiver_refresh(struct repair_receiver *receiver)
{
    CHECK(receiver->stays_open);
    enter(receiver, RECEIVER_DRAINING);
}

struct slice repair_receiver_source_seen(const struct repair_receiver *receiver)
{
    CHECK(receiver->state == RECEIVER_STAGED);
    return message_summary_seen(buffer_contents(&receiver->local));
}

/* The source cannot have learnt of a change that was made after its summary. */
bool repair_receiver_can_join(const struct repair_receiver *receiver)
{
    CHECK(receiver->state == RECEIVER_STAGED);
    return !needs_late_keys(receiver, buffer_contents(&receiver->local), false);
}

enum repair_status repair_receiver_resume(struct repair_receiver *receiver, struct buffer *out)
{
    receiver->channel.out = out;
    if (!repair_receiver_can_join(receiver))
        fail(receiver, "keys were written or evicted while the repair was staged");
    else if (!receiver->stays_open || close_source(receiver))
        begin_join(receiver);
    return end_call(receiver);
}

struct repair_receiver *repair_receiver_create(struct repair_tree *tree, const struct repair_spool *spool)
{
    CHECK(!tree->has_receiver);
    struct repair_receiver *receiver = malloc(sizeof *receiver);
    if (!receiver) return NULL;
    *receiver = (struct repair_receiver){.tree = tree,
                                         .spool = {.file = *spool, .seed = tree->partition->env->hash_seed},
                                         .dbs = bitmap_all()};
    tree->has_receiver = true;
    receiver->walks = (struct key_walks){.crdt = tree->crdt,
                                         .owner = &walks_owner,
                                         .context = receiver,
                                         .has_parts = crdt_sends_parts(tree->crdt)};
    tree_watch(tree, &receiver->dirty, receiver->walks.has_parts);
    return receiver;
}

void repair_receiver_destroy(struct repair_receiver *receiver)
{
    if (!receiver) return;
    if (!is_in(receiver, ENDED))
        enter(receiver, is_in(receiver, IN(JOINING)) ? RECEIVER_TORN : RECEIVER_FAILED);
    receiver->tree->has_receiver = false;
    free(receiver);
}

enum repair_hold repair_receiver_hold(const struct repair_receiver *receiver)
{
    if (is_in(receiver, IN(JOINING) | IN(TORN))) return REPAIR_HOLD_ALL;
    if (is_in(receiver, ENDED)) return REPAIR_HOLD_NOTHING;
    return is_in(receiver, IN(HOLDING) | IN(HELD)) ? REPAIR_HOLD_WRITES : REPAIR_HOLD_STREAMS;
}

struct repair_counts repair_receiver_counts(const struct repair_receiver *receiver)
{
    return receiver->counts;
}

const char *repair_receiver_error(const struct repair_receiver *receiver)
{
    return receiver->error;
}
