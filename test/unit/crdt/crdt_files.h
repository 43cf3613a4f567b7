/* A WAL and snapshots for node A of crdt_world.h, in real blocks. Included once per program. */
#ifndef WEFT_TEST_CRDT_FILES_H
#define WEFT_TEST_CRDT_FILES_H

#include "crdt_show.h"

#include "crdt/journal/snapshot.h"
#include "persist/wal/recover.h"

#define KEEPER (&world.nodes[0])
#define READER 3 /* the index of a node that is no member */

static struct files {
    struct log_epochs epochs;
    struct journal journal;
    struct log_chunks lane, slices;
    struct buffer snapshot, wal; /* records; a snapshot ends with its sequence number */
    struct journal_snapshot saving;
    bool is_saving;
} files;
static unsigned ops_seen; /* a bit for each op that was written */

/* ---- writing ---- */

static void move_records(struct log_chunks *chunks, struct buffer *out)
{
    struct dotted_record record;
    for (const struct log_chunk *chunk = chunks->first; chunk; chunk = chunk->next) {
        buffer_append(out, chunk->records, chunk->len);
        for (size_t at = 0; at < chunk->len; ops_seen |= 1U << record.op) {
            size_t used = dotted_decode(chunk->records + at, chunk->len - at, &record);
            assert_true(used > 0);
            at += used;
        }
    }
    log_chunks_free(&files.epochs, chunks);
}

static void write_wal(void *context, struct partition *partition, unsigned op, struct slice head,
                      struct slice body)
{
    const struct journal_output output = {&KEEPER->shared->origins, &files.epochs, &files.lane};
    struct dotted_record record = {.head = head, .body = body, .partition = partition->id, .op = (uint8_t)op};
    assert_non_null(body.ptr);
    assert_true(journal_write(&files.journal, &output, &record));
    move_records(&files.lane, &files.wal);
}

static void stop_saving(void)
{
    if (files.is_saving) journal_snapshot_end(&files.saving, KEEPER->crdt != NULL);
    log_chunks_free(&files.epochs, &files.slices);
    files.is_saving = false;
}

/* True: the snapshot is complete, and has replaced the one before. The WAL keeps what it covers. */
static bool save_some(uint64_t bytes)
{
    if (!files.is_saving) {
        journal_snapshot_begin(&files.saving, KEEPER->shared, KEEPER->partition->id, &files.epochs,
                               &files.slices);
        if (draw(4) == 0) files.saving.changed.limit_bytes = 20;
    }
    files.is_saving = true;
    note("A saves a slice");
    if (journal_snapshot_step(&files.saving, bytes)) return false;
    assert_false(files.saving.failed);
    note("A has saved");
    buffer_clear(&files.snapshot);
    move_records(&files.slices, &files.snapshot);
    write_word(&files.snapshot, files.journal.sequence);
    stop_saving();
    return true;
}

static void save(void)
{
    while (!save_some(1000)) continue;
}

/* ---- reading ---- */

static char refusal[LOG_REASON_MAX];
static struct key_subset subset; /* that is loaded */

static bool play_block(struct log_replay *replay, enum log_block_kind kind, struct slice records)
{
    struct log_block *block = calloc(1, sizeof *block + records.len);
    assert_non_null(block);
    *block = (struct log_block){.kind = kind, .number = replay->number, .partition = (uint16_t)replay->first};
    if (kind == LOG_BLOCK_UNITS) block->flags = LOG_BLOCK_EPOCH_ENDS;
    if (records.len) memcpy(block + 1, records.ptr, records.len);
    log_block_seal(block, records.len);
    bool is_played = log_replay(replay, (const uint8_t *)block, sizeof *block + records.len, refusal) > 0;
    free(block);
    return is_played;
}

/* Into a node that has just started. Returns the last sequence number, or -1: see `refusal`. */
static int64_t try_load(struct node *node, struct slice snapshot, struct slice wal)
{
    static struct log_replay replay;
    const uint16_t id = node->partition->id;
    replay = (struct log_replay){.partitions = node->store->partitions,
                                 .first = id,
                                 .end = id + 1U,
                                 .subset = subset,
                                 .crdt = node->crdt ? node->shared : NULL,
                                 .memory = &slab_memory};
    if (node->crdt) crdt_set_passive(node->crdt, true);
    bool is_loaded = play_block(&replay, LOG_BLOCK_BEGIN, SLICE("")) &&
                     play_block(&replay, LOG_BLOCK_IMAGED, snapshot) &&
                     play_block(&replay, LOG_BLOCK_UNITS, wal);
    log_replay_free(&replay);
    if (node->crdt) crdt_set_passive(node->crdt, false);
    add_key_name(&node->watched, 0, (struct slice){0}); /* a load tells no watcher */
    for (uint8_t db = 1; db < DATABASES; db++) add_key_name(&node->watched, db, (struct slice){0});
    return is_loaded ? (int64_t)replay.units.applied[id] : -1;
}

static uint64_t load(struct node *node)
{
    int64_t sequence = try_load(node, slice_of(&files.snapshot), slice_of(&files.wal));
    expect(sequence >= 0, "%c cannot load: %s", node->name, refusal);
    if (node->crdt) node_verify(node);
    return (uint64_t)sequence;
}

/* Its eviction policy need not be the writer's. */
static struct node *start_reader(void)
{
    struct node *reader = world_start_node(READER, draw(2), now_of(KEEPER));
    /* Without maxmemory it would put removals into the floor, and find gaps that the writer lacked. */
    reader->store->config.maxmemory_bytes = KEEPER->store->config.maxmemory_bytes;
    return reader;
}

static void restart_keeper(void)
{
    const struct knowledge known = KEEPER->known;
    note("A restarts from its files");
    stop_saving();
    node_start(KEEPER);
    files.journal = (struct journal){.sequence = load(KEEPER)};
    KEEPER->known = known;
    KEEPER->shared->journal = write_wal;
    KEEPER->shared->span_bytes = 1;
}

/* After world_begin(). */
static void keep_files(void)
{
    files.journal = (struct journal){0};
    buffer_clear(&files.wal);
    KEEPER->shared->journal = write_wal;
    KEEPER->shared->span_bytes = 1;
    save();
}

static int teardown(void **state)
{
    subset = (struct key_subset){0};
    stop_saving();
    log_epochs_free(&files.epochs);
    buffer_free(&files.snapshot);
    buffer_free(&files.wal);
    return world_teardown(state);
}

#endif
