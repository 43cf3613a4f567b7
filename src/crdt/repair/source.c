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

#include "crdt/repair/message.h"
#include "crdt/repair/tree.h"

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
    uint64_t joins_before; /* the tree's, at the first BEGIN */
    /* the round */
    struct bitmap256 dbs;
    uint64_t ticket;
    struct tree_version *version;
    struct ranges scope, listed; /* listed: the receiver has keys there */
    struct key_scan scan;
    uint32_t open_offers;
};

#define IN(state) (1U << SOURCE_##state)
#define IN_ROUND  (IN(DIGESTING) | IN(DESCENDING) | IN(LISTING) | IN(OFFERING) | IN(OFFERED))

#define FEW_CELLS 16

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
    if (is_in(source, IN(DONE) | IN(FAILED))) tree_unwatch(source->tree, &source->dirty);
}

static void fail(struct repair_source *source, const char *error)
{
    if (!source->error) source->error = error;
    enter(source, SOURCE_FAILED);
}

static size_t send_key(void *context, struct repair_key key)
{
    struct repair_source *source = context;
    crdt_export_key_to_peer(source->tree->crdt, key.db, key.name,
                            message_open(&source->channel, MESSAGE_KEY));
    return message_close(&source->channel);
}

/* ---- messages: each handler returns false for a malformed one ---- */

static bool on_begin(struct repair_source *source, struct reader *body)
{
    if (read_byte(body) != REPAIR_VERSION) {
        fail(source, "the receiver speaks another version of the repair protocol");
        return true;
    }
    source->dbs = message_read_dbs(body);
    if (!message_is_read(body)) return false;
    if (source->state == SOURCE_NEW) {
        tree_watch(source->tree, &source->dirty);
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
                                           &(unsigned){FEW_CELLS}, &digest);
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
    send_key(source, key);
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

static void offer_key(struct repair_source *source, struct repair_key key)
{
    struct buffer *out = message_open(&source->channel, MESSAGE_OFFER);
    repair_key_write(key, out);
    write_word(out, crdt_digest(source->tree->crdt, key.db, key.name));
    message_close(&source->channel);
    source->open_offers++;
}

static void offer(struct repair_source *source, unsigned work)
{
    struct repair_key key;
    enum key_scan_result result = KEY_SCAN_PAUSED;
    while (source->open_offers < REPAIR_OFFERS_MAX &&
           (result = key_scan_next(&source->scan, &work, &key)) == KEY_SCAN_FOUND) {
        if (ranges_has(&source->listed, repair_key_range(key, source->listed.depth)))
            offer_key(source, key);
        else
            work_spend(&work, send_key(source, key));
    }
    if (result == KEY_SCAN_NO_MEMORY) fail(source, NO_MEMORY);
    if (result != KEY_SCAN_END) return;
    message_send_empty(&source->channel, MESSAGE_OFFERED);
    enter(source, SOURCE_OFFERED);
}

static void drain(struct repair_source *source, unsigned work)
{
    if (!dirty_drain(&source->dirty, work, send_key, source)) return;
    struct buffer *out = message_open(&source->channel, MESSAGE_SUMMARY);
    message_write_dbs(source->dirty.lost_dbs, out);
    write_byte(out, source->tree->joins_begun != source->joins_before);
    size_t mark = write_string_open(out);
    crdt_export_summary(source->tree->crdt, out);
    write_string_close(out, mark);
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
    if (source->channel.out->failed) fail(source, NO_MEMORY);
    source->channel.out = NULL;
    CHECK(source->open_offers <= REPAIR_OFFERS_MAX);
    CHECK((source->version != NULL) == (source->state == SOURCE_DESCENDING));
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
    if (is_in(source, IN_ROUND)) dirty_relieve(&source->dirty, send_key, source);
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
    if (source) source->tree = tree;
    return source;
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
