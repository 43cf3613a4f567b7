/* See replay.h. */
#include "crdt/journal/replay.h"

#include <stdlib.h>

#include "crdt/lattice/codec.h"
#include "io/spill.h"

#define REPAIR_MEMORY_BYTES (2U << 20) /* of one partition, beyond which they go to a file */

static const char no_memory[] = "out of memory";
static const char malformed[] = "a record is malformed (if you lowered `databases`, raise it again)";
static const char misplaced[] = "a record does not fit the records before it";
static const char unreadable[] = "the scratch file of a repair cannot be read back";
static const char too_many_origins[] = "its data was written by more than 4,094 starts of cluster members";

/* What is known of one partition's records. */
struct stream {
    uint64_t *ids;     /* of origins, by the writer's aliases */
    uint16_t *aliases; /* the reader's, by the writer's; 0: the data has not needed it yet */
    uint32_t last_alias;
    bool may_be_in_run;
    struct spill repair; /* the localized records since a BEGIN, each after its struct repair_head */
};

struct repair_head {
    uint64_t len : 56, op : 8;
};

struct journal_replay {
    struct crdt_node *node;
    const struct slab_memory *memory;
    struct key_subset subset;
    bool owns_node, makes_runs;
    struct io *io; /* NULL: repairs stay in memory */
    const char *directory;
    struct buffer payload;
    struct stream streams[PARTITION_COUNT];
};

struct journal_replay *journal_replay_create(struct crdt_node *node, const struct slab_memory *memory)
{
    struct journal_replay *replay = calloc(1, sizeof *replay);
    if (!replay) return NULL;
    replay->node = node;
    replay->memory = memory;
    replay->owns_node = !node;
    return replay;
}

void journal_replay_select(struct journal_replay *replay, struct key_subset subset)
{
    replay->subset = subset;
}

void journal_replay_allow_files(struct journal_replay *replay, struct io *io, const char *directory)
{
    replay->io = io;
    replay->directory = directory;
}

void journal_replay_destroy(struct journal_replay *replay)
{
    if (!replay) return;
    for (unsigned p = 0; p < PARTITION_COUNT; p++) {
        free(replay->streams[p].ids);
        free(replay->streams[p].aliases);
        spill_free(&replay->streams[p].repair);
        if (replay->owns_node && replay->node) crdt_destroy(replay->node->partitions[p]);
    }
    if (replay->owns_node) free(replay->node);
    buffer_free(&replay->payload);
    free(replay);
}

/* ---- origins ---- */

static bool make_room(struct stream *stream, uint32_t last_alias)
{
    uint64_t *ids = realloc(stream->ids, (last_alias + 1) * sizeof *ids);
    if (ids) stream->ids = ids;
    uint16_t *aliases = realloc(stream->aliases, (last_alias + 1) * sizeof *aliases);
    if (aliases) stream->aliases = aliases;
    return ids && aliases;
}

/* The WAL may repeat aliases that its snapshot has declared. */
static const char *declare(struct stream *stream, struct slice payload)
{
    struct reader reader = reader_of(payload);
    const uint64_t first = read_varint(&reader);
    const struct slice ids = read_rest(&reader);
    const uint64_t count = ids.len / sizeof *stream->ids;
    if (first == 0 || count == 0 || ids.len % sizeof *stream->ids) return malformed;
    if (first > stream->last_alias + 1 || first + count > ORIGINS_MAX) return misplaced;
    if (first == 1) spill_free(&stream->repair); /* its writer has stopped before the END */
    const uint32_t known = stream->last_alias;
    stream->last_alias = (uint32_t)(first + count - 1);
    if (!make_room(stream, stream->last_alias)) return no_memory;
    reader = reader_of(ids);
    for (uint64_t alias = first; alias <= stream->last_alias; alias++) {
        const uint64_t id = read_word(&reader);
        if (alias > known || id != stream->ids[alias]) stream->aliases[alias] = 0;
        stream->ids[alias] = id;
    }
    stream->aliases[0] = 0;
    return NULL;
}

/* False: the reader's table is full. */
static bool intern(struct journal_replay *replay, struct stream *stream, uint32_t alias)
{
    if (alias == 0 || alias > stream->last_alias || stream->aliases[alias]) return true;
    stream->aliases[alias] = origins_intern(&replay->node->origins, stream->ids[alias]);
    return stream->aliases[alias] != 0;
}

/* An origin that the reader knows already costs nothing. */
static void find_known(struct origins *origins, struct stream *stream)
{
    const uint32_t last_known = origins_last_alias(origins);
    for (uint32_t alias = 1; alias <= stream->last_alias; alias++)
        for (uint32_t known = 1; known <= last_known && !stream->aliases[alias]; known++)
            if (origins_id(origins, known) == stream->ids[alias])
                stream->aliases[alias] = origins_intern(origins, stream->ids[alias]);
}

static bool try_localize(struct journal_replay *replay, const struct stream *stream, const struct crdt *crdt,
                         const struct dotted_record *record)
{
    struct buffer *payload = &replay->payload;
    buffer_clear(payload);
    if (!buffer_room(payload, record->body.len + 1)) return false;
    buffer_append(payload, record->body.ptr, record->body.len);
    return durable_localize(crdt, stream->aliases, stream->last_alias, record->op, (uint8_t *)payload->begin,
                            buffer_len(payload));
}

/* Leaves the result in replay->payload. An origin enters the data through a vector or as the dot of a change,
 * and is known from then on. Only a record that names one anywhere else needs the writer's whole table. */
static const char *localize(struct journal_replay *replay, struct stream *stream, const struct crdt *crdt,
                            const struct dotted_record *record)
{
    for (struct reader dots = reader_of(durable_origins_of(record->op, record->body));
         reader_has_more(&dots);)
        if (!intern(replay, stream, dot_alias(read_word(&dots)))) return too_many_origins;
    if (LIKELY(try_localize(replay, stream, crdt, record))) return NULL;
    find_known(&replay->node->origins, stream);
    if (try_localize(replay, stream, crdt, record)) return NULL;
    for (uint32_t alias = 1; alias <= stream->last_alias; alias++)
        if (!intern(replay, stream, alias)) return too_many_origins;
    if (try_localize(replay, stream, crdt, record)) return NULL;
    return replay->payload.failed ? no_memory : malformed;
}

/* ---- records ---- */

/* NULL: no memory. A reader that is no member makes no changes, so any origin will do as its own. */
static struct crdt *find_crdt(struct journal_replay *replay, struct partition *partition, uint64_t origin)
{
    if (UNLIKELY(!replay->node)) {
        replay->node = calloc(1, sizeof *replay->node);
        if (!replay->node) return NULL;
        crdt_node_init(replay->node, origin);
    }
    struct crdt *crdt = replay->node->partitions[partition->id];
    return crdt ? crdt : crdt_create(replay->node, partition, replay->memory);
}

static const char *apply(struct crdt *crdt, enum dotted_op op, struct slice payload)
{
    enum durable_result result = durable_apply(crdt, op, payload);
    if (result == DURABLE_NO_MEMORY) return no_memory;
    return result == DURABLE_DONE ? NULL : misplaced;
}

/* `payload` has held each of the records, so it has room. */
static const char *apply_repair(struct spill *repair, struct crdt *crdt, char *payload)
{
    const char *why = NULL;
    struct repair_head head;
    enum spill_check check;
    while ((check = spill_check_some(repair)) == SPILL_UNCHECKED) continue;
    if (check == SPILL_DAMAGED) return unreadable;
    for (uint64_t at = 0; at < repair->bytes && !why; at += sizeof head + head.len) {
        if (!spill_read(repair, at, &head, sizeof head) ||
            !spill_read(repair, at + sizeof head, payload, head.len))
            return unreadable;
        spill_release(repair, at, sizeof head + head.len);
        why = apply(crdt, head.op, (struct slice){payload, head.len});
    }
    return why;
}

/* The record is in replay->payload. */
static const char *add_to_repair(struct journal_replay *replay, struct spill *repair, struct crdt *crdt,
                                 enum dotted_op op)
{
    const struct repair_head head = {buffer_len(&replay->payload), op};
    if (op == DOTTED_REPAIR_BEGIN) spill_free(repair);
    if (!spill_append(repair, &head, sizeof head) || !spill_append(repair, replay->payload.begin, head.len))
        return no_memory;
    if (op == DOTTED_REPAIR_END) {
        const char *why = apply_repair(repair, crdt, replay->payload.begin);
        spill_free(repair);
        return why;
    }
    if (replay->io && repair->memory_bytes > REPAIR_MEMORY_BYTES)
        spill_write_out(repair, replay->io, replay->directory);
    return NULL;
}

static bool is_in_place(enum dotted_op op, bool is_in_snapshot, bool is_in_repair)
{
    if (is_in_snapshot != ((op >= DOTTED_STATE && op <= DOTTED_CLEAR) || op == DOTTED_PART)) return false;
    if (op == DOTTED_REPAIR_KEY || op == DOTTED_REPAIR_PART || op == DOTTED_REPAIR_END) return is_in_repair;
    return !is_in_repair || op == DOTTED_EVICTION || op == DOTTED_COMPACTION || op == DOTTED_REPAIR_BEGIN;
}

const char *journal_replay_apply(struct journal_replay *replay, struct partition *partition,
                                 const struct dotted_record *record, bool is_in_snapshot)
{
    struct stream *stream = &replay->streams[partition->id];
    const enum dotted_op op = record->op;
    const bool is_in_repair = stream->repair.bytes > 0;
    if (op == DOTTED_ORIGINS) return declare(stream, record->body);
    if (stream->last_alias == 0 || !is_in_place(op, is_in_snapshot, is_in_repair)) return misplaced;
    struct crdt *crdt = find_crdt(replay, partition, stream->ids[1]);
    const char *why = crdt ? localize(replay, stream, crdt, record) : no_memory;
    if (why) return why;
    stream->may_be_in_run = replay->makes_runs;
    if (replay->makes_runs && !durable_continue_run(crdt, is_in_repair ? DOTTED_REPAIR_KEY : op))
        return no_memory;
    const struct slice payload = buffer_contents(&replay->payload);
    struct slice key;
    if (replay->subset.count > 1 && durable_find_key(op, payload, &key) &&
        !key_subset_has(replay->subset, key))
        return durable_skip(crdt, op, payload) ? NULL : no_memory;
    if (is_in_repair || op == DOTTED_REPAIR_BEGIN) return add_to_repair(replay, &stream->repair, crdt, op);
    return apply(crdt, op, payload);
}

/* ---- runs ---- */

void journal_replay_allow_runs(struct journal_replay *replay)
{
    replay->makes_runs = true;
}

const char *journal_replay_flush(struct journal_replay *replay)
{
    for (unsigned p = 0; p < PARTITION_COUNT; p++) {
        if (replay->streams[p].may_be_in_run && !durable_end_run(replay->node->partitions[p]))
            return no_memory;
        replay->streams[p].may_be_in_run = false;
    }
    return NULL;
}
