/* The source of a repair. See repair.h.
 *
 *     NEW ─▶ DIGESTING ─▶ DESCENDING ─▶ LISTING ─▶ OFFERING ─▶ OFFERED
 *               ▲             ▼ the roots are equal               │
 *       another │          DRAINING ◀─────────────────────────────┘
 *         round │           ▼    ▲ late keys
 *               └───────── SUMMED_UP ─▶ DONE
 *
 * In SUMMED_UP it sends nothing unasked, so that no message crosses the receiver's next BEGIN. */
#include <stdlib.h>

#include "crdt/partition/compaction/confirmed.h"
#include "crdt/partition/queue/queue.h"
#include "crdt/repair/message.h"
#include "crdt/repair/tree.h"
#include "crdt/repair/walks.h"

enum source_state {
    SOURCE_NEW,
    SOURCE_DIGESTING,  /* brings its tree up to date */
    SOURCE_DESCENDING, /* answers EXPAND */
    SOURCE_LISTING,    /* hears which keys the receiver has in the scope */
    SOURCE_OFFERING,   /* scans for its own keys in the scope */
    SOURCE_OFFERED,    /* waits for the last answers, and for FINISH */
    SOURCE_DRAINING,   /* sends the keys that have changed */
    SOURCE_SUMMED_UP,
    SOURCE_DONE,
    SOURCE_FAILED,
};

struct repair_source {
    enum source_state state;
    const char *error;
    struct repair_tree *tree;
    struct channel channel;
    struct dirty_set dirty;
    struct key_walks walks;
    uint64_t joins_before; /* the tree's, at the first BEGIN */
    bool sends_confirmed;
    unsigned receiver; /* its node ID, with `sends_confirmed` */
    /* the round */
    struct bitmap256 dbs;
    uint64_t ticket;
    struct tree_version *version;
    struct ranges scope, listed; /* listed: the receiver has keys there */
    struct key_scan scan;
    uint32_t open_offers;
    bool sends_records;
    struct vector receiver_seen;
    struct queue_cursor queued;
};

#define IN(state) (1U << SOURCE_##state)
#define IN_ROUND  (IN(DIGESTING) | IN(DESCENDING) | IN(LISTING) | IN(OFFERING) | IN(OFFERED))

#define FEW_CELLS 16U

static const char NO_MEMORY[] = "the source of the repair ran out of memory";

static bool is_in(const struct repair_source *source, unsigned states)
{
    return states >> source->state & 1;
}

/* Frees what the new state does not need. */
static void enter(struct repair_source *source, enum source_state state)
{
    static const unsigned comes_from[] = {
        [SOURCE_DIGESTING] = IN(NEW) | IN(SUMMED_UP),
        [SOURCE_DESCENDING] = IN(DIGESTING),
        [SOURCE_LISTING] = IN(DESCENDING),
        [SOURCE_OFFERING] = IN(LISTING),
        [SOURCE_OFFERED] = IN(OFFERING),
        [SOURCE_DRAINING] = IN(DESCENDING) | IN(OFFERED) | IN(SUMMED_UP),
        [SOURCE_SUMMED_UP] = IN(DRAINING),
        [SOURCE_DONE] = IN(SUMMED_UP),
        [SOURCE_FAILED] = ~0U,
    };
    CHECK(is_in(source, comes_from[state]));
    source->state = state;
    if (state != SOURCE_DESCENDING) {
        tree_release(source->version);
        source->version = NULL;
    }
    if (!is_in(source, IN(LISTING) | IN(OFFERING))) {
        key_scan_free(&source->scan);
        ranges_free(&source->scope);
        ranges_free(&source->listed);
    }
    if (!is_in(source, IN(DONE) | IN(FAILED))) return;
    tree_unwatch(source->tree, &source->dirty);
    key_walks_free(&source->walks);
    vector_free(&source->receiver_seen);
    buffer_free(&source->queued.record);
}

static void fail(struct repair_source *source, const char *error)
{
    if (!source->error) source->error = error;
    enter(source, SOURCE_FAILED);
}

static size_t send_key(void *context, struct repair_key key)
{
    struct repair_source *source = context;
    crdt_export_key(source->tree->crdt, key.db, key.name, message_open(&source->channel, MESSAGE_KEY));
    return message_close(&source->channel);
}

static size_t send_part(void *context, struct repair_key key, enum part_place place, struct slice cells)
{
    struct repair_source *source = context;
    crdt_export_part(source->tree->crdt, key.db, key.name, place, cells,
                     message_open(&source->channel, MESSAGE_KEY));
    return message_close(&source->channel);
}

static void offer_ranges(void *context, struct key_walk *walk)
{
    struct repair_source *source = context;
    if (walk->kind != WALK_DIGESTS) return;
    struct buffer *out = message_open(&source->channel, MESSAGE_OFFER_RANGES);
    repair_key_write(walk->key, out);
    write_byte(out, walk->ranges.depth);
    buffer_append(out, walk->sums, sizeof *walk->sums << walk->ranges.depth);
    message_close(&source->channel);
}

static const struct key_walks_owner walks_owner = {send_key, send_part, offer_ranges};

/* ---- messages: each handler returns false for a malformed one ---- */

/* Skips origins that are unknown here, since they have no records. Returns false without memory. */
static bool read_receiver_seen(struct repair_source *source, struct reader *body)
{
    const struct origins *origins = source->tree->crdt->origins;
    const uint32_t last_alias = origins_last_alias(origins);
    if (!vector_reserve(&source->receiver_seen, last_alias)) return false;
    while (source->sends_records && reader_has_more(body)) {
        const uint64_t id = read_word(body);
        const uint64_t time = read_word(body);
        for (uint32_t alias = 1; alias <= last_alias; alias++)
            if (origins_id(origins, alias) == id && origins_is_kept(origins, (uint16_t)alias))
                source->receiver_seen.times[alias] = time;
    }
    return true;
}

static bool on_begin(struct repair_source *source, struct reader *body)
{
    unsigned version = read_byte(body);
    source->sends_records = version > REPAIR_WITH_PARTS;
    if (source->sends_records) version -= REPAIR_WITH_QUEUE;
    if (version != REPAIR_VERSION && version != REPAIR_WITH_PARTS) {
        fail(source, "the receiver speaks another version of the repair protocol");
        return true;
    }
    source->dbs = message_read_dbs(body);
    source->queued = (struct queue_cursor){.record = source->queued.record}; /* R4 */
    source->walks.failed |= !read_receiver_seen(source, body);
    if (source->walks.failed) return true;
    if (!message_is_read(body)) return false;
    if (source->state == SOURCE_NEW) {
        source->walks.has_parts = version == REPAIR_WITH_PARTS;
        tree_watch(source->tree, &source->dirty, source->walks.has_parts);
        source->joins_before = source->tree->joins_begun;
    }
    source->dirty.lost_dbs = bitmap_without(source->dirty.lost_dbs, source->dbs);
    source->ticket = tree_ticket(source->tree);
    write_byte(message_open(&source->channel, MESSAGE_ACCEPT), tree_fitting_depth(source->tree));
    message_close(&source->channel);
    enter(source, SOURCE_DIGESTING);
    return true;
}

static bool on_expand(struct repair_source *source, struct reader *body)
{
    unsigned depth = read_byte(body);
    uint64_t range = read_varint(body);
    unsigned levels = read_byte(body);
    if (!message_is_read(body) || levels > REPAIR_FANOUT_BITS || depth + levels > source->version->depth ||
        range >> depth)
        return false;
    struct buffer *out = message_open(&source->channel, MESSAGE_CHILDREN);
    write_byte(out, depth);
    write_varint(out, range);
    for (uint32_t child = 0; child < 1U << levels; child++)
        write_word(out, tree_digest(source->version, depth + levels, (uint32_t)range << levels | child));
    message_close(&source->channel);
    return true;
}

static bool on_scope(struct repair_source *source, struct reader *body)
{
    unsigned depth = read_byte(body);
    struct slice bits = read_rest(body);
    if (body->failed || depth > RANGE_DEPTH_MAX || bits.len != ranges_bytes(depth)) return false;
    if (!ranges_reset(&source->scope, depth) || !ranges_reset(&source->listed, depth)) {
        fail(source, NO_MEMORY);
        return true;
    }
    for (uint32_t range = 0; range < 1U << depth; range++)
        if ((uint8_t)bits.ptr[range / 8] >> range % 8 & 1) ranges_add(&source->scope, range);
    enter(source, SOURCE_LISTING);
    return true;
}

/* A key of which the source has something will be offered, unless it changes before. */
static bool on_have(struct repair_source *source, struct reader *body)
{
    struct repair_key key = message_read_name(body, source->tree->partition->databases);
    if (!message_is_read(body)) return false;
    ranges_add(&source->listed, repair_key_range(key, source->listed.depth));
    uint64_t digest = 0;
    const bool is_large = crdt_digest_some(source->tree->crdt, key.db, key.name, &(struct key_cursor){0},
                                           &(unsigned){FEW_CELLS}, 0, &digest);
    if (!is_large && digest == 0) send_key(source, key);
    return true;
}

static bool on_listed(struct repair_source *source, struct reader *body)
{
    if (!message_is_read(body)) return false;
    key_scan_begin(&source->scan, source->tree->crdt, source->tree->partition, &source->scope, source->dbs);
    enter(source, SOURCE_OFFERING);
    return true;
}

static bool on_fetch(struct repair_source *source, struct reader *body)
{
    struct repair_key key = message_read_name(body, source->tree->partition->databases);
    if (!message_is_read(body)) return false;
    key_walks_send(&source->walks, key, NULL);
    return true;
}

static bool on_fetch_cell(struct repair_source *source, struct reader *body)
{
    struct repair_key key = message_read_name(body, source->tree->partition->databases);
    struct buffer room = {0};
    struct cell_name cell;
    const bool is_read = !body->failed && source->walks.has_parts &&
                         crdt_read_cell_name(source->tree->crdt, read_rest(body), &room, &cell);
    if (is_read) key_walks_send(&source->walks, key, &cell);
    source->walks.failed |= room.failed;
    buffer_free(&room);
    return is_read || room.failed;
}

static bool on_want_ranges(struct repair_source *source, struct reader *body)
{
    struct repair_key key = message_read_name(body, source->tree->partition->databases);
    const unsigned depth = read_byte(body);
    const struct slice bits = read_rest(body);
    if (body->failed || source->open_offers == 0 || depth > CELL_DEPTH_MAX || bits.len != ranges_bytes(depth))
        return false;
    source->open_offers--;
    struct key_walk *walk = key_walks_add(&source->walks, WALK_CELLS, key, &depth);
    if (walk) memcpy(walk->ranges.bits, bits.ptr, bits.len);
    return true;
}

static bool on_want(struct repair_source *source, struct reader *body)
{
    if (source->open_offers == 0) return false;
    source->open_offers--;
    return on_fetch(source, body);
}

static bool on_skip(struct repair_source *source, struct reader *body)
{
    if (source->open_offers == 0 || !message_is_read(body)) return false;
    source->open_offers--;
    return true;
}

static bool on_finish(struct repair_source *source, struct reader *body)
{
    if (source->open_offers > 0 || !message_is_read(body)) return false;
    enter(source, SOURCE_DRAINING);
    return true;
}

static bool on_done(struct repair_source *source, struct reader *body)
{
    if (!message_is_read(body)) return false;
    enter(source, SOURCE_DONE);
    return true;
}

static const struct {
    unsigned states;
    bool (*handle)(struct repair_source *source, struct reader *body);
} handlers[] = {
    [MESSAGE_BEGIN] = {IN(NEW) | IN(SUMMED_UP), on_begin},
    [MESSAGE_EXPAND] = {IN(DESCENDING), on_expand},
    [MESSAGE_SCOPE] = {IN(DESCENDING), on_scope},
    [MESSAGE_HAVE] = {IN(LISTING), on_have},
    [MESSAGE_LISTED] = {IN(LISTING), on_listed},
    [MESSAGE_WANT] = {IN(OFFERING) | IN(OFFERED), on_want},
    [MESSAGE_SKIP] = {IN(OFFERING) | IN(OFFERED), on_skip},
    [MESSAGE_FETCH] = {IN_ROUND | IN(SUMMED_UP), on_fetch},
    [MESSAGE_FINISH] = {IN(DESCENDING) | IN(OFFERED) | IN(SUMMED_UP), on_finish},
    [MESSAGE_DONE] = {IN(SUMMED_UP), on_done},
    [MESSAGE_WANT_RANGES] = {IN(OFFERING) | IN(OFFERED), on_want_ranges},
    [MESSAGE_FETCH_CELL] = {IN_ROUND | IN(SUMMED_UP), on_fetch_cell},
};

/* ---- steps ---- */

static void digest(struct repair_source *source, unsigned work)
{
    if (!tree_refresh(source->tree, source->ticket, work, &source->version)) fail(source, NO_MEMORY);
    if (!source->version) return;
    struct buffer *out = message_open(&source->channel, MESSAGE_ROOT);
    write_byte(out, source->version->depth);
    write_word(out, tree_digest(source->version, 0, 0));
    message_close(&source->channel);
    enter(source, SOURCE_DESCENDING);
}

/* A range has about sqrt(cells) / 8 cells: 128 of a million, for which all digests take 64 KB. */
static unsigned depth_for(uint64_t cells)
{
    unsigned depth = 1;
    while (depth < CELL_DEPTH_MAX && cells >> depth > FEW_CELLS && UINT64_C(1) << 2 * depth < 64 * cells)
        depth++;
    return depth;
}

static void offer_key(struct repair_source *source, struct repair_key key, unsigned *work)
{
    struct crdt *crdt = source->tree->crdt;
    const struct key_size size = crdt_key_size(crdt, key.db, key.name);
    source->open_offers++;
    if (size.cells && !size.is_behind && source->walks.has_parts) {
        key_walks_add(&source->walks, WALK_DIGESTS, key, &(unsigned){depth_for(size.cells)});
        return;
    }
    const uint64_t digest = crdt_digest(crdt, key.db, key.name);
    struct buffer *out = message_open(&source->channel, MESSAGE_OFFER);
    repair_key_write(key, out);
    write_word(out, digest);
    message_close(&source->channel);
    if (size.cells) *work = 0;
}

static void offer(struct repair_source *source, unsigned work)
{
    struct repair_key key;
    enum key_scan_result result = KEY_SCAN_PAUSED;
    while (source->open_offers < REPAIR_OFFERS_MAX && !source->walks.first &&
           (result = key_scan_next(&source->scan, &work, &key)) == KEY_SCAN_FOUND) {
        if (dirty_has_key(&source->dirty, key)) continue; /* R1: it would travel twice */
        if (ranges_has(&source->listed, repair_key_range(key, source->listed.depth)))
            offer_key(source, key, &work);
        else
            work_spend(&work, key_walks_send(&source->walks, key, NULL));
    }
    if (result == KEY_SCAN_NO_MEMORY) fail(source, NO_MEMORY);
    if (result != KEY_SCAN_END) return;
    message_send_empty(&source->channel, MESSAGE_OFFERED);
    enter(source, SOURCE_OFFERED);
}

/* 0.5.0 takes the record of a deleted key as that key's state, and needs no others. */
static bool is_for_receiver(const struct repair_source *source, struct slice record)
{
    if (source->sends_records) return true;
    const struct key_message message = key_message_of(record);
    return (message.flags & (KEY_EMPTIED | KEY_HAS_ENTRIES)) == (KEY_EMPTIED | KEY_HAS_ENTRIES) &&
           !crdt_digest(source->tree->crdt, message.db, message.key);
}

/* Sends the records that the receiver has not seen (R6). Returns true when none is left. */
static bool send_records(struct repair_source *source, unsigned work)
{
    struct crdt *crdt = source->tree->crdt;
    struct buffer *record = &source->queued.record;
    for (uint64_t left = work * (uint64_t)REPAIR_WORK_BYTES + queue_take_growth(crdt, &source->queued);
         left;) {
        if (!queue_next(crdt, &source->queued, &source->receiver_seen)) return true;
        const size_t cost = sizeof(struct queue_node) + buffer_len(record);
        left -= cost < left ? cost : left;
        if (!buffer_len(record) || !is_for_receiver(source, buffer_contents(record))) continue;
        buffer_append(message_open(&source->channel, MESSAGE_KEY), record->begin, buffer_len(record));
        message_close(&source->channel);
    }
    return false;
}

static void drain(struct repair_source *source, unsigned work)
{
    const bool is_drained =
        key_walks_drain(&source->walks, &source->dirty, work) && send_records(source, work);
    source->walks.failed |= source->queued.record.failed;
    if (!is_drained || source->walks.failed) return;
    struct buffer *out = message_open(&source->channel, MESSAGE_SUMMARY);
    message_write_dbs(source->dirty.lost_dbs, out);
    write_byte(out, source->tree->joins_begun != source->joins_before);
    size_t mark = write_string_open(out);
    crdt_export_summary(source->tree->crdt, out);
    write_string_close(out, mark);
    if (source->sends_confirmed) {
        mark = write_string_open(out);
        confirmed_export(source->tree->crdt, source->receiver, out);
        write_string_close(out, mark);
    }
    message_write_seal(&source->channel);
    message_close(&source->channel);
    enter(source, SOURCE_SUMMED_UP);
}

/* ---- calls ---- */

static void begin_call(struct repair_source *source, struct buffer *out)
{
    CHECK(!source->tree->is_joining);
    source->channel.out = out;
}

static enum repair_status end_call(struct repair_source *source)
{
    if (source->channel.out->failed || source->walks.failed) fail(source, NO_MEMORY);
    source->channel.out = NULL;
    CHECK(source->open_offers <= REPAIR_OFFERS_MAX);
    CHECK((source->version != NULL) == (source->state == SOURCE_DESCENDING));
    if (source->walks.first && is_in(source, IN_ROUND)) return REPAIR_WORKING;
    switch (source->state) {
    case SOURCE_DONE: return REPAIR_DONE;
    case SOURCE_FAILED: return REPAIR_FAILED;
    case SOURCE_DIGESTING:
    case SOURCE_DRAINING: return REPAIR_WORKING;
    case SOURCE_OFFERING: return source->open_offers < REPAIR_OFFERS_MAX ? REPAIR_WORKING : REPAIR_WAITING;
    default: return REPAIR_WAITING;
    }
}

enum repair_status repair_source_receive(struct repair_source *source, struct slice message,
                                         struct buffer *out)
{
    struct reader body;
    begin_call(source, out);
    unsigned kind = message_accept(&source->channel, message, &body);
    if (kind >= ARRAY_LEN(handlers) || !is_in(source, handlers[kind].states))
        fail(source, "the receiver of the repair sent an unexpected message");
    else if (!handlers[kind].handle(source, &body))
        fail(source, "the receiver of the repair sent a malformed message");
    return end_call(source);
}

enum repair_status repair_source_step(struct repair_source *source, unsigned work, struct buffer *out)
{
    CHECK(work > 0);
    begin_call(source, out);
    if (is_in(source, IN_ROUND)) {
        dirty_relieve(&source->dirty, key_walks_send, &source->walks);
        if (!key_walks_run(&source->walks, &work) || work == 0) return end_call(source);
    }
    switch (source->state) {
    case SOURCE_DIGESTING: digest(source, work); break;
    case SOURCE_OFFERING: offer(source, work); break;
    case SOURCE_DRAINING: drain(source, work); break;
    default: break;
    }
    return end_call(source);
}

struct repair_source *repair_source_create(struct repair_tree *tree)
{
    struct repair_source *source = calloc(1, sizeof *source);
    if (!source) return NULL;
    source->tree = tree;
    source->walks = (struct key_walks){.crdt = tree->crdt, .owner = &walks_owner, .context = source};
    return source;
}

void repair_source_send_confirmed(struct repair_source *source, unsigned receiver)
{
    source->sends_confirmed = true;
    source->receiver = receiver;
}

void repair_source_destroy(struct repair_source *source)
{
    if (!source) return;
    enter(source, SOURCE_FAILED);
    free(source);
}

const char *repair_source_error(const struct repair_source *source)
{
    return source->error;
}
