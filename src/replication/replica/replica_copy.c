/* A master's snapshot takes the place of all data. See replica.h.
 *
 *   a node without keys:  link ─────────────────────────────────▶ all partitions
 *   one with keys (R4):   link ──▶ checked ──▶ a file in `dir` ──▶ all partitions
 *
 * The file loses its name as soon as it is open, so nothing is left of it however the process ends. When all
 * has arrived there it is loaded whatever becomes of the link. A load that cannot be finished leaves the node
 * empty. Memory: a piece of the file, and one key with its value. */
#include "replication/replica/replica_internal.h"

#include "persist/wal/log.h"
#include "persist/shard/load.h"
#include "persist/shard/load_passes.h"
#include "persist/shard/persist.h"
#include "shard/script/libraries.h"
#include "shard/take.h"
#include "shard/tracking/tracking.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#define PIECE  (1u << 20)  /* bytes that are written or read at once */
#define WINDOW (32u << 10) /* ... between two looks at the clock */

enum phase {
    KEEPS,    /* into the file */
    PREPARES, /* until nobody looks at the data any more, and the log rests */
    LOADS,
    UNDOES, /* what was loaded of it goes */
    ENDS,
};

struct replica_copy {
    struct file_wait wait; /* one operation at a time */
    struct replica *replica;
    enum phase phase;
    struct load_snapshot *reader;
    uint64_t length; /* 0, if there is a mark */
    char mark[NODE_ID_LEN];
    bool has_mark, has_arrived; /* all of it */
    uint64_t arrived, loaded;   /* bytes */
    uint64_t hungered_at;       /* replica.bytes_in, when they were not enough */
    int64_t loads_us;
    /* the file */
    struct io_file *file;
    enum { IDLE, OPENS, UNLINKS, WRITES, READS, CLOSES } does;
    int error; /* -errno */
    char path[32 + NODE_ID_LEN];
    uint8_t *piece; /* NULL: there is no file */
    size_t at, end; /* in the piece: not written, or not loaded yet */
};

/* ---- the file ---- */

static void on_file(struct shard *shard, struct file_wait *wait, int64_t result)
{
    struct replica_copy *c = (struct replica_copy *)wait;
    int did = c->does;
    c->does = IDLE;
    if (result < 0 && !c->error) c->error = (int)result;
    if (did == CLOSES || (did == OPENS && result < 0)) {
        c->file = NULL;
    } else if (did == OPENS) {
        c->does = UNLINKS;
        io_file_unlink(shard_io(shard), c->path, wait);
    } else {
        c->at = 0;
        c->end = did == READS && result > 0 ? (size_t)result : 0;
    }
}

static void write_piece(struct replica_copy *c)
{
    struct io_slice slice = {c->piece, c->end};
    c->does = WRITES;
    io_file_write(c->file, &slice, 1, c->arrived - c->end, &c->wait);
}

/* From where the reader has come to: what it has left of the last piece comes again. */
static void read_piece(struct replica_copy *c)
{
    c->does = READS;
    io_file_read(c->file, c->piece, PIECE, c->loaded, &c->wait);
}

/* ---- phases ---- */

static void set_loading(struct replica_copy *c, bool loads)
{
    struct shard *shard = c->replica->shard;
    if (loads) replica_set_role(shard, REPLICA_LOADS, true);
    persist_rest(shard, loads);
    if (!loads) replica_set_role(shard, REPLICA_LOADS, false);
}

static void prepare(struct replica_copy *c)
{
    c->phase = PREPARES;
    c->loads_us = shard_monotonic_us(c->replica->shard);
    set_loading(c, true);
}

static void give_up(struct replica_copy *c)
{
    if (c->phase == PREPARES) set_loading(c, false);
    c->phase = c->phase == LOADS || c->phase == UNDOES ? UNDOES : ENDS;
}

void replica_copy_cut(struct replica *r)
{
    struct replica_copy *c = r->copy;
    if (atomic_load(&shard_node(r->shard)->stop))
        c->phase = ENDS; /* the log rests for good */
    else if (!c->has_arrived || (c->phase == KEEPS && !shard_config(r->shard)->master_host[0]))
        give_up(c); /* after REPLICAOF NO ONE clients write, unless they hear -LOADING already */
}

static enum replica_pace refuse(struct replica_copy *c, const char *why)
{
    give_up(c);
    replica_halt(c->replica, "cannot load the primary's snapshot: %s", why);
    return REPLICA_GOES_ON;
}

static bool has_keys(const struct node *node)
{
    if (atomic_load(&node->functions.library_count)) return true;
    for (int p = 0; p < PARTITION_COUNT; p++)
        for (uint16_t db = 0; db < node->partitions[p]->databases; db++)
            if (partition_seems_to_have(node->partitions[p], (uint8_t)db)) return true;
    return false;
}

void replica_copy_begin(struct replica *r, uint64_t length, const char *mark)
{
    struct shard *shard = r->shard;
    struct replica_copy *c = r->copy = calloc(1, sizeof *c);
    if (!c) {
        replica_halt(r, "out of memory for the primary's snapshot");
        return;
    }
    *c = (struct replica_copy){.wait = {on_file}, .replica = r, .length = length, .has_mark = mark != NULL};
    if (mark) memcpy(c->mark, mark, sizeof c->mark);
    replica_set_state(r, REPLICA_COPIES);
    if (!has_keys(shard_node(shard))) {
        prepare(c);
        return;
    }
    c->piece = malloc(PIECE);
    c->reader = load_snapshot_begin(shard, false, 0);
    if (!c->piece || !c->reader) {
        refuse(c, "out of memory");
        return;
    }
    snprintf(c->path, sizeof c->path, "temp-%s.rdb", shard_node(shard)->run_id);
    c->does = OPENS;
    c->file = io_file_open(shard_io(shard), c->path,
                           IO_FILE_READ | IO_FILE_WRITE | IO_FILE_CREATE | IO_FILE_EXCLUSIVE, &c->wait);
}

/* ---- what arrives ---- */

/* The reader has found its end: does the master think so, too? */
static enum replica_pace take_end_mark(struct replica_copy *c)
{
    struct replica *r = c->replica;
    struct slice in = replica_input(r);
    if (c->has_mark && in.len < sizeof c->mark) return REPLICA_HUNGERS;
    if (c->has_mark ? memcmp(in.ptr, c->mark, sizeof c->mark) != 0 : c->arrived != c->length)
        return refuse(c, "its end does not match the length or end marker that the primary announced");
    if (c->has_mark) primary_link_consume(&r->link, sizeof c->mark);
    c->has_arrived = true;
    replica_set_state(r, REPLICA_PLAYS);
    return REPLICA_GOES_ON;
}

/* Gives the reader some of the link's bytes; with a file there is room for a window in its piece. */
static enum replica_pace take_from_link(struct replica_copy *c)
{
    struct replica *r = c->replica;
    struct slice in = replica_input(r);
    char why[LOAD_WHY_MAX];
    size_t len = in.len < WINDOW ? in.len : WINDOW, taken;
    if (load_snapshot_facts(c->reader).has_ended) return take_end_mark(c);
    bool is_last = !c->has_mark && c->length - c->arrived <= len;
    if (is_last) len = (size_t)(c->length - c->arrived);
    if (!load_snapshot_take(c->reader, in.ptr, len, is_last, &taken, why)) return refuse(c, why);
    if (c->piece) {
        memcpy(c->piece + c->end, in.ptr, taken);
        c->end += taken;
    } else {
        c->loaded += taken;
    }
    c->arrived += taken;
    primary_link_consume(&r->link, taken);
    return taken ? REPLICA_GOES_ON : REPLICA_HUNGERS;
}

/* All partitions are held: each value is built there, and dropped. */
static enum replica_pace keep(struct replica_copy *c)
{
    struct io *io = shard_io(c->replica->shard);
    for (int64_t until_us = io_monotonic_us(io) + REPLICA_SLICE_US / 4;
         !c->has_arrived && c->end <= PIECE - WINDOW;) {
        enum replica_pace pace = take_from_link(c);
        if (pace != REPLICA_GOES_ON || c->phase != KEEPS || io_monotonic_us(io) >= until_us) return pace;
    }
    if (c->end)
        write_piece(c);
    else
        prepare(c);
    return REPLICA_GOES_ON;
}

/* ---- loading ---- */

static enum replica_pace take_from_file(struct replica_copy *c)
{
    char why[LOAD_WHY_MAX];
    size_t left = c->end - c->at, len = left < WINDOW ? left : WINDOW, taken;
    if (!load_snapshot_take(c->reader, c->piece + c->at, len, c->loaded + len == c->arrived, &taken, why))
        return refuse(c, why);
    c->at += taken;
    c->loaded += taken;
    if (taken) return REPLICA_GOES_ON;
    read_piece(c);
    return REPLICA_WAITS;
}

static bool is_loaded(const struct replica_copy *c)
{
    return c->has_arrived && load_snapshot_facts(c->reader).has_ended;
}

static void finish(struct replica_copy *c)
{
    struct replica *r = c->replica;
    struct load_snapshot_facts facts = load_snapshot_facts(c->reader);
    replica_say(r, CONFIG_LOG_NOTICE,
                "MASTER <-> REPLICA sync: Finished with success: %" PRIu64 " keys, %.1f MB, loaded in %.1f s",
                facts.keys, (double)c->arrived / 1e6,
                (double)(shard_monotonic_us(r->shard) - c->loads_us) / 1e6);
    r->place = r->link.offered;
    r->player.is_of_valkey = facts.is_of_valkey;
    r->player.lacks_db = facts.db >= shard_config(r->shard)->databases;
    r->session->db = r->player.lacks_db ? 0 : (uint8_t)facts.db;
    r->copies++;
    c->phase = ENDS;
    set_loading(c, false);
    if (r->state != REPLICA_PLAYS) return;
    if (c->has_mark) r->link.stream_awaited_us = shard_monotonic_us(r->shard);
    replica_is_up(r);
}

/* All partitions are held. The pages of the old data go back to the kernel on another thread. */
static bool awaits_pages(const struct replica_copy *c)
{
    struct shard *shard = c->replica->shard;
    struct load_pass pass = {.end = PARTITION_COUNT,
                             .awaits_pages = c->loaded == 0 && shard_config(shard)->maxmemory_bytes};
    load_pass_return_pages(&pass, shard_node(shard));
    return pass.awaits_pages;
}

/* All partitions are held. What is loaded is no event. */
static enum replica_pace load(struct replica_copy *c)
{
    struct shard *shard = c->replica->shard;
    enum replica_pace pace = REPLICA_GOES_ON;
    uint32_t events = shard_env(shard)->event_classes;
    int64_t until_us = io_monotonic_us(shard_io(shard)) + REPLICA_SLICE_US;
    shard_env(shard)->event_classes = 0;
    do pace = c->piece ? take_from_file(c) : take_from_link(c);
    while (pace == REPLICA_GOES_ON && c->phase == LOADS && !is_loaded(c) &&
           io_monotonic_us(shard_io(shard)) < until_us);
    shard_env(shard)->event_classes = events;
    return pace;
}

/* All partitions are held. False: no memory. */
static bool clear(struct replica_copy *c)
{
    struct node *node = shard_node(c->replica->shard);
    tracking_begin_flush(c->replica->shard);
    for (int p = 0; p < PARTITION_COUNT; p++)
        for (uint16_t db = 0; db < node->partitions[p]->databases; db++)
            mutate_flush(node->partitions[p], (uint8_t)db);
    tracking_end_flush(c->replica->shard);
    c->replica->place = (struct replica_place){0};
    return libraries_delete_all(c->replica->shard);
}

static bool may_begin(const struct replica *r)
{
    const struct shard *shard = r->shard;
    if (r->session->gathers_since_us) return true; /* it could before, and may hold some partitions */
    return replica_is_heard(shard) && (!shard_node(shard)->log || log_rests(shard_node(shard)->log));
}

static enum replica_pace with_partitions(struct replica_copy *c)
{
    struct shard *shard = c->replica->shard;
    struct session *session = c->replica->session;
    struct bitmap256 all = bitmap_all();
    enum phase phase = c->phase;
    enum replica_pace pace = REPLICA_GOES_ON;
    bool is_cleared = false;
    if (session->block || !take_several(shard, session, &all)) return REPLICA_WAITS;
    shard_env(shard)->expiry_paused = true; /* R3 */
    if (phase == KEEPS)
        pace = keep(c);
    else if (phase == LOADS)
        pace = awaits_pages(c) ? REPLICA_POLLS : load(c);
    else
        is_cleared = clear(c);
    shard_env(shard)->expiry_paused = false;
    if (pace == REPLICA_HUNGERS) c->hungered_at = c->replica->link.bytes_in;
    if (shard_env(shard)->has_effects) wait_unit_ends(shard, &all);
    take_end(shard, session);
    if (phase == PREPARES) {
        load_snapshot_end(c->reader);
        c->phase = LOADS;
        c->reader = is_cleared ? load_snapshot_begin(shard, true, c->arrived) : NULL;
        if (!c->reader) return refuse(c, "out of memory");
    } else if (phase == UNDOES) {
        c->phase = ENDS;
        set_loading(c, false);
    } else if (c->phase == LOADS && is_loaded(c)) {
        finish(c);
    }
    return pace;
}

static enum replica_pace end(struct replica_copy *c)
{
    if (c->file) {
        c->does = CLOSES;
        io_file_close(c->file, &c->wait);
        return REPLICA_WAITS;
    }
    c->replica->copy = NULL;
    load_snapshot_end(c->reader);
    free(c->piece);
    free(c);
    return REPLICA_GOES_ON;
}

enum replica_pace replica_copy_step(struct replica *r)
{
    struct replica_copy *c = r->copy;
    char why[REPLICA_WHY_MAX];
    if (c->does != IDLE) return REPLICA_WAITS;
    if (c->error && c->phase < UNDOES) {
        snprintf(why, sizeof why,
                 "this node has data, so it must first store the snapshot in the data directory (`dir`), "
                 "which failed: %s",
                 strerror(-c->error));
        return refuse(c, why);
    }
    switch (c->phase) {
    case KEEPS: /* clients are served meanwhile, so it does not take all from them at each turn */
        return r->link.bytes_in == c->hungered_at ? REPLICA_HUNGERS : with_partitions(c);
    case PREPARES: return may_begin(r) ? with_partitions(c) : REPLICA_POLLS;
    case LOADS: /* the old data makes room first */
        return c->loaded == 0 && shard_env(r->shard)->pending ? REPLICA_GOES_ON : with_partitions(c);
    case UNDOES: return with_partitions(c);
    case ENDS: break;
    }
    return end(c);
}

void replica_copy_report(const struct replica_copy *c, struct replica_report *out)
{
    out->copy_bytes = c->has_arrived ? c->arrived : c->length;
    out->arrived_bytes = c->arrived;
    out->loaded_bytes = c->loaded;
    out->loads_us = c->loads_us;
}
