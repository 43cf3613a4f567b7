/* See merge.h. */
#include "persist/archive/merge.h"

#include <stdio.h>
#include <stdlib.h>

#include "config/config.h"
#include "crdt/journal/snapshot.h"
#include "crdt/repair/repair.h"
#include "persist/wal/home_snapshot.h"
#include "script/source_record.h"

#define EXPORT_BYTES (1U << 20) /* of records, in one call */
#define REPAIR_WORK  4096U
#define NO_ORIGIN    ORIGIN_NODES /* makes no changes, so no data refers to it */

/* One member's state. It lives on while partitions of the result use its aliases. */
struct state {
    struct crdt_node node;
    struct store_env env;
    struct partition *partitions[PARTITION_COUNT];
};

struct merge {
    struct log_epochs epochs; /* only for the memory of chunks */
    struct merge_options options;
    struct config config;
    struct prng prng;
    int64_t now_ms;
    struct state *states[ORIGIN_NODES + 1]; /* the first is empty, and one is for the home keys */
    unsigned state_count;
    struct state *result[PARTITION_COUNT]; /* which state has it; NULL: none */
    struct log_replay *replay;             /* into the last state */
    bool is_in_wal;
    struct script_sources libraries; /* of all states */
    struct load_record load;         /* an open one of any state, or else the newest */
    struct home_survey last_survey;  /* of the last state */
    struct home_survey best_survey;  /* of the state with the newest home keys */
    int home_state;
    struct home_store *home; /* its keys; NULL: none */
    /* The export. */
    struct journal_snapshot snapshot;
    struct home_snapshot home_snapshot;
    struct log_chunks chunks;
    unsigned exported; /* partitions */
    bool is_exporting; /* the next one */
    uint64_t blocks;
    char error[LOG_REASON_MAX];
};

static bool fail(struct merge *merge, const char *error)
{
    snprintf(merge->error, sizeof merge->error, "%s", error);
    return false;
}

static bool lacks_memory(struct merge *merge)
{
    return fail(merge, "out of memory or address space");
}

const char *merge_error(const struct merge *merge)
{
    return merge->error;
}

/* ---- states ---- */

static void free_partition(struct state *state, unsigned p)
{
    crdt_destroy(state->node.partitions[p]);
    if (state->partitions[p]) partition_destroy(state->partitions[p]);
    free(state->partitions[p]);
    state->partitions[p] = NULL;
}

static bool add_partition(struct merge *merge, struct state *state, unsigned p)
{
    const struct merge_options *options = &merge->options;
    struct partition *partition = aligned_alloc(alignof(struct partition), sizeof *partition);
    if (!partition ||
        !partition_init(partition, (uint16_t)p, options->databases, options->memory, options->limit_bytes)) {
        free(partition);
        return lacks_memory(merge);
    }
    state->partitions[p] = partition;
    partition_hold(partition, &state->env);
    return crdt_create(&state->node, partition, options->memory) || lacks_memory(merge);
}

static struct state *add_state(struct merge *merge)
{
    CHECK(merge->state_count < ARRAY_LEN(merge->states));
    struct state *state = calloc(1, sizeof *state);
    if (!state) return NULL;
    crdt_node_init(&state->node, NO_ORIGIN);
    state->env = (struct store_env){.config = &merge->config,
                                    .prng = &merge->prng,
                                    .hash_seed = merge->options.hash_seed,
                                    .now_ms = merge->now_ms,
                                    .next_expiry_ms = INT64_MAX,
                                    .peers = &state->node.hooks};
    merge->states[merge->state_count++] = state;
    return state;
}

static void keep_load(struct load_record *kept, const struct load_record *load)
{
    if (!load_record_is_open(kept) && (load_record_is_open(load) || load->number > kept->number))
        *kept = *load;
}

static void end_replay(struct merge *merge)
{
    if (merge->replay) keep_load(&merge->load, &merge->replay->load);
    if (merge->replay) log_replay_free(merge->replay);
    free(merge->replay);
    merge->replay = NULL;
}

struct merge *merge_create(const struct merge_options *options, int64_t now_ms)
{
    struct merge *merge = aligned_alloc(alignof(struct merge), sizeof *merge);
    if (!merge) return NULL;
    memset(merge, 0, sizeof *merge);
    merge->options = *options;
    merge->now_ms = now_ms;
    merge->home_state = -1;
    config_init(&merge->config);
    prng_seed(&merge->prng, options->hash_seed);
    if (add_state(merge)) return merge; /* for the partitions that no member's state has */
    merge_destroy(merge);
    return NULL;
}

void merge_destroy(struct merge *merge)
{
    if (!merge) return;
    end_replay(merge);
    if (merge->is_exporting) journal_snapshot_end(&merge->snapshot, true);
    home_snapshot_end(&merge->home_snapshot);
    home_store_destroy(merge->home);
    log_chunks_free(&merge->epochs, &merge->chunks);
    log_epochs_free(&merge->epochs);
    for (unsigned i = 0; i < merge->state_count; i++) {
        for (unsigned p = 0; p < PARTITION_COUNT; p++) free_partition(merge->states[i], p);
        free(merge->states[i]);
    }
    script_sources_free(&merge->libraries);
    config_free(&merge->config);
    free(merge);
}

/* ---- reading a state ---- */

bool merge_begin(struct merge *merge, struct bitmap256 wanted)
{
    end_replay(merge);
    struct state *state = add_state(merge);
    merge->replay = state ? calloc(1, sizeof *merge->replay) : NULL;
    if (!merge->replay) return lacks_memory(merge);
    merge->replay->partitions = state->partitions;
    merge->replay->end = PARTITION_COUNT;
    merge->replay->skipped = bitmap_without(bitmap_all(), wanted);
    merge->replay->libraries = &merge->libraries;
    merge->replay->crdt = &state->node;
    merge->replay->memory = merge->options.memory;
    merge->replay->home.survey = &merge->last_survey;
    merge->last_survey = (struct home_survey){0};
    merge->is_in_wal = false;
    for (unsigned p = 0; p < PARTITION_COUNT; p++)
        if (bitmap_has(&wanted, p) && !add_partition(merge, state, p)) return false;
    return true;
}

bool merge_play(struct merge *merge, bool is_snapshot, const uint8_t *blocks, size_t len)
{
    /* A snapshot numbers its blocks and records by itself. */
    if (!is_snapshot && !merge->is_in_wal) merge->replay->number = merge->last_survey.sequence = 0;
    merge->is_in_wal = !is_snapshot;
    for (size_t at = 0; at < len;) {
        const int64_t bytes = log_replay(merge->replay, blocks + at, len - at, merge->error);
        if (bytes == 0) return fail(merge, "a block is incomplete");
        if (bytes < 0) return false;
        at += (size_t)bytes;
    }
    return true;
}

struct log_replay *merge_replay(const struct merge *merge)
{
    return merge->replay;
}

void merge_drop(struct merge *merge)
{
    merge->replay->load = (struct load_record){0};
    end_replay(merge);
    for (unsigned p = 0; p < PARTITION_COUNT; p++) free_partition(merge->states[merge->state_count - 1], p);
}

/* ---- joining ---- */

struct exchange {
    struct repair_tree *own_tree, *their_tree;
    struct repair_receiver *receiver;
    struct repair_source *source;
    struct repair_aliases aliases;
    struct buffer to_source, to_receiver, spool;
    uint16_t local[ORIGINS_MAX];
};

static bool spool_append(void *context, const void *bytes, size_t len)
{
    struct buffer *spool = context;
    buffer_append(spool, bytes, len);
    return !spool->failed;
}

static bool spool_flush(void *context)
{
    return !((const struct buffer *)context)->failed;
}

static bool spool_read(void *context, uint64_t offset, void *bytes, size_t len)
{
    const struct slice spool = buffer_contents(context);
    if (offset + len > spool.len) return false;
    memcpy(bytes, spool.ptr + offset, len);
    return true;
}

static bool is_under_way(enum repair_status status)
{
    return status == REPAIR_WORKING || status == REPAIR_WAITING;
}

/* Carries messages to and fro until the receiver has joined. Returns NULL, or an error. */
static const char *run_exchange(struct exchange *x)
{
    enum repair_status receiver = REPAIR_WORKING;
    enum repair_status source = REPAIR_WAITING;
    struct slice message;
    while (is_under_way(receiver)) {
        if (receiver == REPAIR_WORKING)
            receiver = repair_receiver_step(x->receiver, REPAIR_WORK, &x->to_source);
        for (struct slice rest = buffer_contents(&x->to_source);
             is_under_way(source) && repair_take_message(&rest, &message);)
            source = repair_source_receive(x->source, message, &x->to_receiver);
        if (source == REPAIR_WORKING) source = repair_source_step(x->source, REPAIR_WORK, &x->to_receiver);
        if (source == REPAIR_FAILED) return repair_source_error(x->source);
        if (x->to_source.failed || x->to_receiver.failed) return "out of memory";
        CHECK(receiver != REPAIR_WAITING || source == REPAIR_WORKING || buffer_len(&x->to_receiver));
        buffer_clear(&x->to_source);
        for (struct slice rest = buffer_contents(&x->to_receiver);
             is_under_way(receiver) && repair_take_message(&rest, &message);)
            receiver = repair_receiver_receive(x->receiver, message, &x->aliases, &x->to_source);
        buffer_clear(&x->to_receiver);
    }
    return receiver == REPAIR_DONE ? NULL : repair_receiver_error(x->receiver);
}

static const char *open_exchange(struct exchange *x, struct state *own, struct state *theirs, unsigned p)
{
    const struct repair_spool spool = {spool_append, spool_flush, spool_read, &x->spool};
    x->aliases =
        (struct repair_aliases){&own->node.origins, x->local, origins_last_alias(&theirs->node.origins)};
    for (uint32_t alias = 1; alias <= x->aliases.last; alias++) {
        x->local[alias] = origins_intern(&own->node.origins, theirs->node.origins.ids[alias]);
        if (!x->local[alias]) return "the data was written by more than 4,094 starts of cluster members";
    }
    if (!crdt_reserve(own->node.partitions[p]) || !crdt_reserve(theirs->node.partitions[p]))
        return "out of memory";
    x->own_tree = repair_tree_create(own->node.partitions[p], own->partitions[p], REPAIR_DIRTY_BYTES);
    x->their_tree = repair_tree_create(theirs->node.partitions[p], theirs->partitions[p], REPAIR_DIRTY_BYTES);
    if (x->own_tree) x->receiver = repair_receiver_create(x->own_tree, &spool);
    if (x->their_tree) x->source = repair_source_create(x->their_tree);
    return x->receiver && x->source ? NULL : "out of memory";
}

static bool repair(struct merge *merge, struct state *own, struct state *theirs, unsigned p)
{
    struct exchange *x = calloc(1, sizeof *x);
    if (!x) return lacks_memory(merge);
    const char *error = open_exchange(x, own, theirs, p);
    if (!error) error = run_exchange(x);
    const bool has_joined = !error || fail(merge, error);
    if (x->receiver) repair_receiver_destroy(x->receiver);
    if (x->source) repair_source_destroy(x->source);
    if (x->own_tree) repair_tree_destroy(x->own_tree);
    if (x->their_tree) repair_tree_destroy(x->their_tree);
    buffer_free(&x->to_source);
    buffer_free(&x->to_receiver);
    buffer_free(&x->spool);
    free(x);
    return has_joined;
}

static void note_newer_home(struct merge *merge)
{
    if (!merge->last_survey.has_records) return;
    if (merge->home_state >= 0 && !home_mark_is_before(&merge->best_survey.mark, &merge->last_survey.mark))
        return;
    merge->best_survey = merge->last_survey;
    if (!merge->is_in_wal) merge->best_survey.sequence = 0;
    merge->home_state = (int)merge->state_count - 2;
}

bool merge_join(struct merge *merge, unsigned partition)
{
    struct state *last = merge->states[merge->state_count - 1];
    if (!last->partitions[partition]) return true;
    if (!bitmap_has(&merge->replay->dotted, partition))
        return fail(merge, "the snapshot was not written by a cluster member");
    if (partition == HOME_PARTITION) note_newer_home(merge);
    if (!merge->result[partition]) {
        merge->result[partition] = last;
        return true;
    }
    if (!repair(merge, merge->result[partition], last, partition)) return false;
    free_partition(last, partition);
    return true;
}

/* ---- the home keys ---- */

int merge_home_state(const struct merge *merge)
{
    return merge->home_state;
}

/* The first reading has found the last entry, so a copy in the WAL replaces the older keys at once. */
bool merge_begin_home(struct merge *merge)
{
    const struct merge_options *options = &merge->options;
    struct bitmap256 wanted = {0};
    CHECK(merge->home_state >= 0 && !merge->home);
    bitmap_add(&wanted, HOME_PARTITION);
    if (!merge_begin(merge, wanted)) return false;
    merge->home =
        home_store_create(options->databases, options->memory, options->limit_bytes, 0, PARTITION_COUNT);
    merge->replay->home =
        (struct home_replay){.store = merge->home, .end = {true, merge->best_survey.sequence}};
    return merge->home || lacks_memory(merge);
}

bool merge_end_home(struct merge *merge)
{
    end_replay(merge);
    free_partition(merge->states[merge->state_count - 1], HOME_PARTITION);
    return !home_mark_is_before(&merge->home->mark, &merge->best_survey.mark) ||
           fail(merge, "a share has changed while its home keys were read");
}

/* ---- the result ---- */

struct partition *merge_result(const struct merge *merge, unsigned partition)
{
    return merge->result[partition]->partitions[partition];
}

uint64_t merge_memory_bytes(const struct merge *merge)
{
    uint64_t bytes = 0;
    for (unsigned i = 0; i < merge->state_count; i++) {
        const struct state *state = merge->states[i];
        for (unsigned p = 0; p < PARTITION_COUNT; p++)
            if (state->partitions[p])
                bytes += state->partitions[p]->slab.held_bytes + crdt_side_bytes(state->node.partitions[p]);
    }
    return bytes;
}

uint64_t merge_count_keys(const struct merge *merge, unsigned partition)
{
    const struct state *state = merge->result[partition];
    uint64_t keys = 0;
    for (unsigned db = 0; state && db < merge->options.databases; db++)
        keys += partition_keys(state->partitions[partition], (uint8_t)db);
    for (unsigned id = 0; partition == HOME_PARTITION && merge->home && id < PARTITION_COUNT; id++)
        keys += partition_count_hint(&merge->home->partitions[id], false);
    return keys;
}

/* `block` has its run, number and kind. The payload is `records`, and zeros up to `len`. */
static void append_block(const struct merge *merge, struct log_block block, struct slice records, size_t len,
                         struct buffer *out)
{
    struct log_block *whole = calloc(1, sizeof block + len); /* a block is sealed in one aligned piece */
    out->failed |= !whole;
    if (!whole) return;
    block.time_ms = merge->now_ms;
    *whole = block;
    memcpy(whole + 1, records.ptr, records.len);
    log_block_seal(whole, len);
    buffer_append(out, whole, sizeof block + len);
    free(whole);
}

static void append_to_snapshot(struct merge *merge, uint32_t run, enum log_block_kind kind,
                               struct slice records, struct buffer *out)
{
    const bool is_of_partition = kind == LOG_BLOCK_IMAGE || kind == LOG_BLOCK_IMAGED;
    const struct log_block block = {.run = run,
                                    .number = ++merge->blocks,
                                    .kind = (uint8_t)kind,
                                    .partition = (uint16_t)(is_of_partition ? merge->exported : 0)};
    /* A partition ends with its sequence number, which is 0 in a new run. */
    append_block(merge, block, records, kind == LOG_BLOCK_IMAGED ? sizeof(uint64_t) : records.len, out);
}

static bool begin_partition(struct merge *merge, unsigned p)
{
    if (!merge->result[p]) {
        merge->result[p] = merge->states[0];
        if (!add_partition(merge, merge->states[0], p)) return false;
    }
    if (!crdt_reserve(merge->result[p]->node.partitions[p])) return lacks_memory(merge);
    journal_snapshot_begin(&merge->snapshot, &merge->result[p]->node, (uint16_t)p, &merge->epochs,
                           &merge->chunks);
    if (p == HOME_PARTITION && merge->home)
        home_snapshot_begin(&merge->home_snapshot, merge->home, &merge->snapshot);
    merge->is_exporting = true;
    return true;
}

/* True: there may be more. */
static bool export_home_keys(struct merge *merge)
{
    struct home_image *image = &merge->home_snapshot.image;
    const uint64_t enough = image->bytes + EXPORT_BYTES;
    while (image->bytes < enough && home_image_next(image) >= 0)
        home_image_step(image, &merge->result[HOME_PARTITION]->env, EXPORT_BYTES);
    home_snapshot_write(&merge->home_snapshot);
    return home_image_next(image) >= 0;
}

bool merge_export(struct merge *merge, uint32_t run, struct buffer *out, bool *is_complete)
{
    const unsigned p = merge->exported;
    end_replay(merge);
    if (!merge->blocks) append_to_snapshot(merge, run, LOG_BLOCK_BEGIN, SLICE(""), out);
    if (!merge->is_exporting && !begin_partition(merge, p)) return false;
    struct home_snapshot *home = merge->home_snapshot.stream ? &merge->home_snapshot : NULL;
    const bool has_more =
        (home && export_home_keys(merge)) || journal_snapshot_step(&merge->snapshot, EXPORT_BYTES);
    if (merge->snapshot.failed || (home && !has_more && !home_snapshot_finish(home)))
        return lacks_memory(merge);
    if (!has_more && p == LOG_LIBRARY_PARTITION &&
        (!source_records_write(&merge->libraries, 0, &merge->epochs, &merge->chunks) ||
         !load_record_write(&merge->load, &merge->epochs, &merge->chunks)))
        return lacks_memory(merge);
    for (const struct log_chunk *chunk = merge->chunks.first; chunk; chunk = chunk->next)
        append_to_snapshot(merge, run, LOG_BLOCK_IMAGE,
                           (struct slice){(const char *)chunk->records, chunk->len}, out);
    log_chunks_free(&merge->epochs, &merge->chunks);
    if (!has_more) {
        append_to_snapshot(merge, run, LOG_BLOCK_IMAGED, SLICE(""), out);
        journal_snapshot_end(&merge->snapshot, true);
        merge->is_exporting = false;
        free_partition(merge->result[p], p);
        merge->result[merge->exported++] = NULL;
    }
    *is_complete = merge->exported == PARTITION_COUNT;
    if (*is_complete) append_to_snapshot(merge, run, LOG_BLOCK_END, SLICE(""), out);
    return !out->failed || lacks_memory(merge);
}

bool merge_export_segment(struct merge *merge, uint32_t run, struct buffer *out)
{
    append_block(merge, (struct log_block){.run = run, .number = 1, .kind = LOG_BLOCK_BEGIN}, SLICE(""), 0,
                 out);
    return !out->failed || lacks_memory(merge);
}
