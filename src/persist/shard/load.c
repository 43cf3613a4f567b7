/* Loading files at the start (contract in load.h).
 *
 * A piece has room for LOAD_PIECE bytes in front of those that are read: what the format has left of the
 * piece before is copied there, so that it sees one run of bytes.
 *
 * While the node is held there is no plan, and a loader takes its files from the list of the restore. It
 * waits at the end of the last of these, which may grow. Only the plan says where the data ends. */
#include "persist/shard/load.h"

#include "persist/archive/archive.h"
#include "base/hash.h"
#include "base/mark.h"
#include "persist/shard/persist.h"
#include "shard/take.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#define WINDOW       (32u << 10) /* bytes between two looks at the clock */
#define FORGET_BYTES (4u << 20)  /* leave the page cache at once; a multiple of its largest pages */
#define POLL_US      1000
#define PROGRESS_US  5000000 /* between two lines in the log */

struct load_plan {
    const struct load_format *format;
    size_t count;
    struct load_file files[]; /* their names stand behind them */
};

struct piece {
    struct file_wait read;
    struct loader *loader;
    uint8_t *bytes; /* 2 * LOAD_PIECE */
    size_t at, end; /* not taken yet */
    size_t asked;   /* by its read */
    enum { PIECE_UNUSED, PIECE_WANTED, PIECE_READING, PIECE_FULL } state;
    bool is_last; /* nothing behind it counts */
};

/* How far the current file may be read. */
struct extent {
    uint64_t end; /* UINT64_MAX: as far as it goes */
    bool may_grow;
};

struct loader {
    struct shard *shard;
    const struct load_plan *plan; /* NULL: the node is held */
    const struct load_format *format;
    struct restored_files *restored; /* NULL: it waits for the plan */
    void *reader;
    struct load_pass pass;
    struct io_file *file;
    struct file_wait opened, closed;
    uint64_t taken, next_read; /* offsets in the file */
    uint64_t forgotten;        /* up to this one it has left the page cache */
    uint64_t told;             /* bytes that the node does not know of yet */
    uint64_t changes;          /* made by the commands of an append-only file */
    size_t index, window;      /* file; bytes that the format gets at once */
    int64_t next_progress_us;
    uint32_t flying; /* operations of its io */
    uint8_t now;     /* piece */
    bool awaits_end; /* it has read everything: prepare_pass(), persist_may_end_load() */
    bool begun, waits, at_end, finished, failed;
    bool has_postponed_first; /* of all loaders: it leaves its persist_loaded() to the last pass */
    bool opens_unnamed;       /* the snapshot of a restore, under its temporary name */
    struct piece pieces[2];
    XXH64_state_t checksum;  /* of the bytes taken */
    char path[LOG_PATH_MAX]; /* of the current file */
};

/* The service's state on a shard: NULL, or it is loading. */
static struct loader **loader_of(const struct shard *shard)
{
    return service_state(shard, &load_service);
}

static void set_loader(struct shard *shard, struct loader *loader)
{
    *loader_of(shard) = loader;
    service_set_active(shard, &load_service, loader != NULL);
    service_set_gate(shard, &load_service, loader != NULL);
    shard_set_mode(shard, SHARD_LOADING, loader != NULL);
}

/* ---- before the actors run ---- */

static struct load_plan *plan_create(const struct load_format *format, const struct load_file *files,
                                     size_t count)
{
    size_t bytes = sizeof(struct load_plan) + count * sizeof files[0];
    for (size_t i = 0; i < count; i++) bytes += strlen(files[i].path) + 1;
    struct load_plan *plan = malloc(bytes);
    if (!plan) return NULL;
    *plan = (struct load_plan){format, count};
    char *at = (char *)&plan->files[count];
    for (size_t i = 0; i < count; i++) {
        size_t len = strlen(files[i].path) + 1;
        memcpy(at, files[i].path, len);
        plan->files[i] = files[i];
        plan->files[i].path = at;
        at += len;
    }
    return plan;
}

static struct loader *loader_create(struct shard *shard)
{
    struct loader *l = calloc(1, sizeof *l);
    uint8_t *bytes = malloc(4 * (size_t)LOAD_PIECE);
    if (!l || !bytes) {
        free(l);
        free(bytes);
        return NULL;
    }
    l->shard = shard;
    l->window = WINDOW;
    XXH64_reset(&l->checksum, 0);
    snprintf(l->path, sizeof l->path, "the data");
    for (int i = 0; i < 2; i++) {
        l->pieces[i].loader = l;
        l->pieces[i].bytes = bytes + (size_t)i * 2 * LOAD_PIECE;
    }
    return l;
}

/* Are the files there, and how much is it? */
static bool measure(struct node *node, const struct load_file *files, size_t count, char *error,
                    size_t error_len)
{
    for (size_t i = 0; i < count; i++) {
        int64_t size = io_file_size(shard_io(node->shards[0]), files[i].path);
        if (size < 0) {
            snprintf(error, error_len, "Cannot load %s: %s", files[i].path, strerror((int)-size));
            return false;
        }
        if (files[i].end) size = (int64_t)files[i].end;
        if ((uint64_t)size > files[i].start) node->loading.total_bytes += (uint64_t)size - files[i].start;
    }
    return true;
}

/* True for the first that asks. The count comes first: shard 0 must not take the caller for the extra one. */
static bool ask_to_end_alone(struct node_loading *loading)
{
    atomic_fetch_add(&loading->shards_left, 1);
    if (!atomic_exchange(&loading->ends_alone, true)) return true;
    atomic_fetch_sub(&loading->shards_left, 1);
    return false;
}

bool load_then(struct node *node, const struct load_format *format, const struct load_file *files,
               size_t count, char *error, size_t error_len)
{
    if (!measure(node, files, count, error, error_len)) return false;
    node->loading.then = plan_create(format, files, count);
    if (!node->loading.then) snprintf(error, error_len, "Cannot load %s: out of memory", files[0].path);
    ask_to_end_alone(&node->loading);
    return node->loading.then;
}

static bool create_loaders(struct node *node, struct restored_files *restored)
{
    struct io *io = shard_io(node->shards[0]);
    struct node_loading *loading = &node->loading;
    loading->started_us = io_realtime_us(io);
    loading->started_monotonic_us = io_monotonic_us(io);
    loading->shards = atomic_load(&node->shard_count);
    atomic_store(&loading->shards_left, loading->shards);
    for (uint16_t i = 0; i < loading->shards; i++) {
        struct loader *loader = loader_create(node->shards[i]);
        if (!loader) return false;
        loader->restored = restored;
        set_loader(node->shards[i], loader);
    }
    return true;
}

bool load_begin(struct node *node, const struct load_format *format, const struct load_file *files,
                size_t count, char *error, size_t error_len)
{
    struct node_loading *loading = &node->loading;
    CHECK(!loading->plan);
    if (!measure(node, files, count, error, error_len)) return false;
    loading->rest_at = UINT64_MAX;
    loading->is_of_valkey = false;
    loading->plan = plan_create(format, files, count);
    if (loading->plan && (atomic_load(&loading->is_held) || create_loaders(node, NULL))) return true;
    snprintf(error, error_len, "Cannot load %s: out of memory", count ? files[0].path : "the data");
    return false;
}

bool load_hold(struct node *node, bool (*go_on)(struct node *, const struct config *, char *, size_t),
               bool follows_restore, char *error, size_t error_len)
{
    node->loading.go_on = go_on;
    atomic_store(&node->loading.is_held, true);
    snprintf(error, error_len, "Cannot load the data: out of memory");
    return create_loaders(node, follows_restore ? archive_restored_files(node->archive) : NULL);
}

static void load_end(struct node *node)
{
    free(node->loading.plan);
    free(node->loading.then);
}

/* ---- the end ---- */

static void load_free(struct shard *shard)
{
    struct loader *l = *loader_of(shard);
    if (!l) return;
    if (l->reader) l->format->end(l->reader);
    free(l->pieces[0].bytes);
    free(l);
    set_loader(shard, NULL);
    shard_env(shard)->expired_stay = false;
}

static void say(const struct shard *shard, enum config_log level, const char *sentence)
{
    const struct node_host *host = &shard_node(shard)->host;
    if (host->log) host->log(host->context, level, sentence);
}

/* The first that fails says why; all meet the same bytes. */
static void fail_with(struct loader *l, const char *why, const char *advice)
{
    struct node *node = shard_node(l->shard);
    char line[LOAD_WHY_MAX + 1024];
    l->failed = true;
    if (atomic_exchange(&node->loading.failed, true)) return;
    snprintf(line, sizeof line, "Cannot load %.400s: at byte %" PRIu64 ": %s%s", l->path, l->taken, why,
             advice);
    say(l->shard, CONFIG_LOG_WARNING, line);
    node_stop(node, 1);
}

static void fail_to_read(struct loader *l, int64_t error)
{
    fail_with(l, strerror((int)-error), log_read_advice((int)error));
}

/* The file's content is at fault. */
static void fail(struct loader *l, const char *why)
{
    fail_with(l, why, l->format->advise ? l->format->advise(l->index) : "");
}

/* No restart finds what `--import` has loaded until it is saved, so `save` rules have to see it as changes.
 * An empty import is one, too: it replaces the old data. */
static void count_import(const struct loader *l)
{
    struct shard *shard = l->shard;
    if (!shard_node(shard)->loading.imports || !shard_node(shard)->log) return;
    uint64_t changes = atomic_load(&shard_node(shard)->loading.keys) + l->changes;
    shard_env(shard)->stats.dirty += changes ? changes : 1;
    persist_count_changes(shard);
}

static void end_reader(struct loader *l)
{
    l->format->end(l->reader);
    l->reader = NULL;
    l->finished = true;
}

static void finish(struct loader *l)
{
    struct node *node = shard_node(l->shard);
    struct node_loading *loading = &node->loading;
    char line[256];
    end_reader(l);
    if (!l->has_postponed_first || l->pass.number > 0) persist_loaded(l->shard);
    uint16_t left = atomic_fetch_sub(&loading->shards_left, 1) - 1;
    if (left == 1 && atomic_load(&loading->ends_alone)) node_knock_at(node, 0);
    if (left > 0) return;
    count_import(l);
    int64_t took_us = io_monotonic_us(shard_io(l->shard)) - loading->started_monotonic_us;
    snprintf(line, sizeof line, "Done loading %s, keys loaded: %" PRIu64 ", keys expired: %" PRIu64 ".",
             loading->plan->format->name, atomic_load(&loading->keys), atomic_load(&loading->expired_keys));
    say(l->shard, CONFIG_LOG_NOTICE, line);
    snprintf(line, sizeof line, "DB loaded from disk: %.3f seconds", (double)took_us / 1e6);
    say(l->shard, CONFIG_LOG_NOTICE, line);
    for (uint16_t i = 0; i < loading->shards; i++) node_knock_at(node, i);
}

/* ---- reading ---- */

static struct extent find_extent(const struct loader *l)
{
    if (l->plan) {
        const uint64_t end = l->plan->files[l->index].end;
        return (struct extent){.end = end ? end : UINT64_MAX};
    }
    struct restored_file file;
    const size_t count = restored_files_get(l->restored, l->index, &file);
    CHECK(l->index < count);
    return (struct extent){.end = file.bytes, .may_grow = l->index + 1 == count};
}

static bool can_read(const struct loader *l)
{
    if (l->at_end || (l->pieces[0].state != PIECE_WANTED && l->pieces[1].state != PIECE_WANTED)) return false;
    const struct extent extent = find_extent(l);
    return !extent.may_grow || l->next_read < extent.end;
}

/* Fills the wanted pieces in their order, as far as the file has been written. */
static void read_on(struct loader *l)
{
    while (can_read(l)) {
        struct piece *piece = &l->pieces[l->pieces[l->now].state == PIECE_WANTED ? l->now : !l->now];
        const struct extent extent = find_extent(l);
        const uint64_t left = extent.end - l->next_read;
        piece->asked = left < LOAD_PIECE ? (size_t)left : LOAD_PIECE;
        piece->is_last = left < LOAD_PIECE && !extent.may_grow;
        piece->state = PIECE_READING;
        l->flying++;
        io_file_read(l->file, piece->bytes + LOAD_PIECE, piece->asked, l->next_read, &piece->read);
        l->next_read += piece->asked;
    }
}

static void on_read(struct shard *shard, struct file_wait *wait, int64_t result)
{
    struct piece *piece = (struct piece *)wait;
    struct loader *l = piece->loader;
    l->flying--;
    if (result < 0) {
        fail_to_read(l, result);
        return;
    }
    const bool is_short = (size_t)result < piece->asked;
    if (is_short && !l->plan) fail_with(l, "the file was truncated during the restore", "");
    piece->at = LOAD_PIECE;
    piece->end = LOAD_PIECE + (size_t)result;
    piece->is_last |= is_short;
    piece->state = PIECE_FULL;
}

static void open_path(struct loader *l)
{
    l->flying++;
    l->file = io_file_open(shard_io(l->shard), l->path, IO_FILE_READ, &l->opened);
}

static void open_restored(struct loader *l, bool is_unnamed)
{
    struct restored_file file;
    CHECK(l->index < restored_files_get(l->restored, l->index, &file));
    file.name.is_new = l->opens_unnamed = is_unnamed;
    log_name_write(&file.name, shard_node(l->shard)->log->folder, l->path);
    open_path(l);
}

static void on_opened(struct shard *shard, struct file_wait *wait, int64_t result)
{
    struct loader *l = *loader_of(shard);
    l->flying--;
    if (result == -ENOENT && l->opens_unnamed) { /* the restore has ended meanwhile */
        MARK("load.snapshot_renamed");
        open_restored(l, false);
        return;
    }
    l->opens_unnamed = false;
    if (result < 0) {
        l->file = NULL;
        fail_to_read(l, result);
        return;
    }
    uint64_t start = l->plan ? l->plan->files[l->index].start : 0;
    l->taken = l->next_read = start == LOAD_REST ? shard_node(shard)->loading.rest_at : start;
    l->forgotten = 0;
    l->now = 0;
    l->waits = l->at_end = false;
    l->pieces[0].state = l->pieces[1].state = PIECE_WANTED;
    read_on(l);
}

/* The snapshot there was all; shard 0 alone has written that, and asks. */
static bool has_no_rest(const struct loader *l)
{
    return l->plan->files[l->index].start == LOAD_REST && shard_node(l->shard)->loading.rest_at == UINT64_MAX;
}

/* A command may read other keys than it writes, so all have to be there. */
static bool commands_follow(const struct node_loading *loading)
{
    return loading->then && (loading->then->count > 1 || loading->rest_at != UINT64_MAX);
}

/* True: the next pass can begin, or loading can end. Its evictions count as changes, and are no events. */
static bool prepare_pass(struct loader *l)
{
    struct shard *shard = l->shard;
    const struct node_loading *loading = &shard_node(shard)->loading;
    struct store_env *env = shard_env(shard);
    if (!take_try_range(shard, 0, PARTITION_COUNT)) return false;
    const uint32_t events = env->event_classes;
    const int64_t until_us = io_monotonic_us(shard_io(shard)) + LOAD_SLICE_US;
    enum load_room room;
    env->event_classes = 0;
    do room = load_pass_prepare(&l->pass, shard, loading->may_evict && !commands_follow(loading));
    while (room == LOAD_ROOM_GOES_ON && io_monotonic_us(shard_io(shard)) < until_us);
    env->event_classes = events;
    take_leave_range(shard, 0, PARTITION_COUNT);
    if (room == LOAD_ROOM_NO_MEMORY) fail_with(l, "out of memory", "");
    return room == LOAD_ROOM_IS_MADE;
}

static bool has_more_to_do_alone(const struct loader *l)
{
    const struct node *node = shard_node(l->shard);
    return load_pass_is_needed(node) || (node->loading.then && l->plan != node->loading.then);
}

static void open_next(struct loader *l)
{
    l->opened.done = on_opened;
    l->pieces[0].read.done = l->pieces[1].read.done = on_read;
    l->pieces[0].state = l->pieces[1].state = PIECE_UNUSED;
    if (!l->plan) {
        open_restored(l, l->index == 0);
        return;
    }
    if (l->index < l->plan->count && has_no_rest(l)) l->index++;
    if (l->index == l->plan->count && l->pass.number > 0 && has_more_to_do_alone(l)) {
        end_reader(l);
        return;
    }
    if (l->index == l->plan->count) {
        l->awaits_end = (l->pass.number > 0 && !prepare_pass(l)) || !persist_may_end_load(l->shard);
        if (!l->awaits_end) finish(l);
        return;
    }
    snprintf(l->path, sizeof l->path, "%s", l->plan->files[l->index].path);
    open_path(l);
}

static void on_closed(struct shard *shard, struct file_wait *wait, int64_t result)
{
    struct loader *l = *loader_of(shard);
    l->flying--;
    l->file = NULL;
    if (l->failed || atomic_load(&shard_node(shard)->stop)) return;
    l->index++;
    open_next(l);
}

static void close_file(struct loader *l)
{
    l->flying++;
    l->closed.done = on_closed;
    io_file_close(l->file, &l->closed);
}

/* ---- taking ---- */

/* What is left of this piece goes in front of the next. False: that is not there yet. */
static bool go_on_in_next(struct loader *l)
{
    struct piece *piece = &l->pieces[l->now], *next = &l->pieces[!l->now];
    size_t left = piece->end - piece->at;
    if (left > LOAD_PIECE) {
        fail(l, "the file is damaged: an entry exceeds the maximum size");
        return false;
    }
    l->waits = next->state != PIECE_FULL;
    if (l->waits) return false;
    next->at -= left;
    memcpy(next->bytes + next->at, piece->bytes + piece->at, left);
    l->now = !l->now;
    piece->state = next->is_last ? PIECE_UNUSED : PIECE_WANTED;
    read_on(l);
    return true;
}

/* It names the source of data without dots. Not a CRC, which the files' own CRCs would cancel. */
static void add_to_checksum(struct loader *l, const uint8_t *bytes, size_t len)
{
    struct node *node = shard_node(l->shard);
    if (shard_index(l->shard) != 0 || !node->crdt || !node->found || atomic_load(&node->loading.has_dots))
        return;
    if (l->pass.number > 0 && l->plan != node->loading.then)
        return; /* how many passes it takes is no matter */
    XXH64_update(&l->checksum, bytes, len);
    node->found->checksum = XXH64_digest(&l->checksum);
}

static bool awaits_all_files(const struct loader *l)
{
    return !l->plan && l->format->needs_all_files && l->format->needs_all_files(l->reader);
}

/* Gives the format some bytes. False: it is the file's end, or more has to be read first. */
static bool take_some(struct loader *l)
{
    struct piece *piece = &l->pieces[l->now];
    size_t left = piece->end - piece->at, len = left < l->window ? left : l->window;
    if (left == 0 && !piece->is_last) return go_on_in_next(l);
    struct load_input input = {.bytes = piece->bytes + piece->at,
                               .len = len,
                               .file = l->index,
                               .is_last = piece->is_last && len == left,
                               .is_last_file = l->plan && l->index + 1 == l->plan->count};
    char why[LOAD_WHY_MAX];
    size_t taken = 0;
    bool is_right = l->format->take(l->reader, &input, &taken, why);
    bool is_enough = taken == LOAD_ENOUGH;
    if (is_enough) taken = left;
    add_to_checksum(l, input.bytes, taken);
    piece->at += taken;
    l->taken += taken;
    l->told += taken;
    if (!is_right) {
        fail(l, why);
        return false;
    }
    if (input.is_last || is_enough) {
        if (taken < len) fail(l, "unexpected end of file");
        piece->state = PIECE_UNUSED;
        l->at_end = true;
        return false;
    }
    l->window = taken ? WINDOW : 2 * l->window;
    return taken || len < left || go_on_in_next(l);
}

/* All partitions of the shard's share, or none: a transaction that only watches keys may have some. */
static bool take_share(struct shard *shard, unsigned first, unsigned end)
{
    if (take_try_range(shard, first, end)) return true;
    MARK("load.partition_busy");
    return false;
}

static void postpone_what_exceeds(struct loader *l)
{
    char why[LOAD_WHY_MAX];
    while (l->format->skip && !l->failed) {
        const int id = load_pass_choose_postponed(&l->pass, l->shard);
        if (id < 0) return;
        if (!l->format->skip(l->reader, (unsigned)id, why))
            fail(l, why);
        else if (!load_pass_postpone(&l->pass, l->shard, (unsigned)id))
            fail_with(l, "out of memory", "");
        else
            l->has_postponed_first |= ask_to_end_alone(&shard_node(l->shard)->loading);
    }
}

/* What is loaded counts neither as a change (but see count_import) nor as an expiry, and is no event. */
static void take_slice(struct loader *l)
{
    struct shard *shard = l->shard;
    struct node_loading *loading = &shard_node(shard)->loading;
    unsigned first = l->pass.first, end = l->pass.end;
    const bool is_alone = l->plan && l->plan == loading->then;
    if (!l->plan) MARK("load.during_restore");
    if (is_alone) end = PARTITION_COUNT; /* the others have finished */
    if (!take_share(shard, first, end)) return;
    const struct store_stats stats = shard_env(shard)->stats;
    uint32_t events = shard_env(shard)->event_classes;
    int64_t until_us = io_monotonic_us(shard_io(shard)) + LOAD_SLICE_US;
    shard_env(shard)->event_classes = 0;
    shard_env(shard)->expired_stay = false;
    postpone_what_exceeds(l);
    load_pass_return_pages(&l->pass, shard_node(shard));
    while (!l->failed && !l->pass.awaits_pages && take_some(l) && !awaits_all_files(l) &&
           io_monotonic_us(shard_io(shard)) < until_us) {
    }
    shard_env(shard)->event_classes = events;
    if (is_alone) l->changes += shard_env(shard)->stats.dirty - stats.dirty;
    shard_env(shard)->stats = stats;
    take_leave_range(shard, first, end);
    /* What one reads alone counts as if all had. */
    uint64_t told = is_alone ? l->told * loading->shards : l->told;
    atomic_fetch_add_explicit(&loading->read_bytes, told, memory_order_relaxed);
    l->told = 0;
}

/* A restore would otherwise take its size in memory a second time, as page cache. */
static void forget_restored(struct loader *l)
{
    _Static_assert(SHARDS_MAX <= RESTORED_READERS_MAX, "each shard reads");
    if (!l->restored || l->pass.number > 0) return;
    uint64_t end =
        restored_files_note_read(l->restored, shard_index(l->shard), shard_node(l->shard)->loading.shards,
                                 (struct restored_position){l->index, l->taken});
    end -= end % FORGET_BYTES;
    if (end <= l->forgotten) return;
    io_file_forget(l->file, l->forgotten, end - l->forgotten);
    l->forgotten = end;
}

/* ---- once per turn ---- */

static void tell_progress(struct loader *l)
{
    struct load_progress progress;
    char line[512];
    int64_t now_us = shard_monotonic_us(l->shard);
    if (shard_index(l->shard) != 0 || l->pass.number > 0 || now_us < l->next_progress_us) return;
    bool is_first = l->next_progress_us == 0;
    l->next_progress_us = now_us + PROGRESS_US;
    if (is_first) return;
    load_progress(shard_node(l->shard), now_us, &progress);
    snprintf(line, sizeof line, "Loading %.300s: %.0f %% of %" PRIu64 " MB, about %" PRId64 " s left",
             l->path, progress.percent, progress.total_bytes >> 20, progress.left_s);
    say(l->shard, CONFIG_LOG_NOTICE, line);
}

void load_progress(const struct node *node, int64_t now_monotonic_us, struct load_progress *out)
{
    const struct node_loading *loading = &node->loading;
    struct archive_report fetched = {0};
    bool is_held = atomic_load(&loading->is_held);
    if (node->archive) archive_report(node->archive, &fetched);
    uint64_t total = (is_held ? fetched.restore_bytes : loading->total_bytes) + fetched.restore_bytes;
    uint64_t read = atomic_load(&loading->read_bytes) / loading->shards + archive_restore_progress(&fetched);
    if (read > total) read = total; /* a snapshot with commands behind it was read on a little too far */
    int64_t began_us = fetched.restores_us ? fetched.restores_us : loading->started_monotonic_us;
    double took_s = (double)(now_monotonic_us - began_us) / 1e6;
    *out = (struct load_progress){.total_bytes = total, .loaded_bytes = read, .left_s = -1};
    out->percent = total ? 100 * (double)read / (double)total : is_held ? 0 : 100;
    if (read) out->left_s = (int64_t)(took_s * (double)(total - read) / (double)read);
}

static bool can_take(const struct loader *l)
{
    return l->pieces[l->now].state == PIECE_FULL && (!l->waits || l->pieces[!l->now].state == PIECE_FULL) &&
           !awaits_all_files(l);
}

/* Shard 0, when it is the last. */
static bool goes_on_alone(const struct loader *l)
{
    const struct node_loading *loading = &shard_node(l->shard)->loading;
    return shard_index(l->shard) == 0 && atomic_load(&loading->ends_alone) &&
           atomic_load(&loading->shards_left) == 1;
}

static void begin_alone(struct loader *l)
{
    CHECK(has_more_to_do_alone(l));
    if (!load_pass_is_needed(shard_node(l->shard)))
        l->plan = shard_node(l->shard)->loading.then;
    else if (!prepare_pass(l))
        return;
    l->index = 0;
    l->begun = l->finished = l->at_end = false;
}

/* Shard 0, while it is held. */
static bool is_decided(const struct loader *l)
{
    return shard_index(l->shard) == 0 && archive_start(shard_node(l->shard)->archive) != ARCHIVE_START_WAITS;
}

static void end_hold(struct loader *l)
{
    struct node *node = shard_node(l->shard);
    char error[1024] = "";
    if (node->loading.go_on(node, shard_config(l->shard), error, sizeof error)) {
        atomic_store(&node->loading.is_held, false);
        for (uint16_t i = 0; i < node->loading.shards; i++) node_knock_at(node, i);
        return;
    }
    if (error[0]) say(l->shard, CONFIG_LOG_WARNING, error);
    l->failed = true;
    atomic_store(&node->loading.failed, true);
    node_stop(node, 1);
}

static bool can_get_plan(const struct loader *l)
{
    return !l->plan && (!atomic_load(&shard_node(l->shard)->loading.is_held) || is_decided(l));
}

static void get_plan(struct loader *l)
{
    const struct node_loading *loading = &shard_node(l->shard)->loading;
    if (atomic_load(&loading->is_held)) end_hold(l);
    if (l->failed) return;
    l->plan = loading->plan;
    CHECK(!l->begun || (l->plan->format == l->format && l->index < l->plan->count));
}

static bool can_begin(const struct loader *l)
{
    struct restored_file snapshot;
    return !l->begun && (l->plan || (l->restored && restored_files_get(l->restored, 0, &snapshot) > 0));
}

static bool load_has_work(const struct shard *shard)
{
    const struct loader *l = *loader_of(shard);
    if (l->failed || atomic_load(&shard_node(shard)->stop)) return l->file && !l->flying;
    if (can_get_plan(l)) return true;
    if (l->finished) return !load_is_under_way(shard_node(shard)) || goes_on_alone(l);
    return can_begin(l) || can_read(l) || can_take(l) || (l->at_end && l->file && !l->flying);
}

static bool delays_stop(const struct shard *shard)
{
    const struct loader *l = *loader_of(shard);
    return l && (l->flying || l->file);
}

static void load_step(struct shard *shard)
{
    struct loader *l = *loader_of(shard);
    const bool stops = atomic_load(&shard_node(shard)->stop);
    if (!l->failed && !stops && can_get_plan(l)) get_plan(l);
    if (l->failed || stops) {
        if (l->file && !l->flying) close_file(l); /* clients hear -LOADING to the end */
    } else if (l->finished) {
        if (goes_on_alone(l))
            begin_alone(l);
        else if (!load_is_under_way(shard_node(shard)))
            load_free(shard);
    } else if (can_begin(l)) {
        l->begun = true;
        l->format = l->plan ? l->plan->format : &load_log;
        if (l->pass.number == 0) l->pass = load_pass_first(shard);
        l->reader = l->format->begin(shard, &l->pass);
        if (l->reader)
            open_next(l);
        else
            fail_with(l, "out of memory", "");
    } else if (l->awaits_end) {
        open_next(l);
    } else if (can_read(l)) {
        read_on(l);
    } else if (can_take(l)) {
        take_slice(l);
        forget_restored(l);
        tell_progress(l);
    } else if (l->at_end && l->file && !l->flying) {
        close_file(l);
    }
}

/* ---- the service ---- */

static void before_commands(struct shard *shard)
{
    load_step(shard);
    persist_look(shard); /* if loading has ended, what clients change from now on is logged */
}

static int64_t due_us(const struct shard *shard)
{
    const struct loader *l = *loader_of(shard);
    if (l->awaits_end || l->pass.awaits_pages) return shard_monotonic_us(shard) + POLL_US;
    return load_has_work(shard) ? SERVICE_AT_ONCE : INT64_MAX;
}

static const char *refuse(const struct shard *shard, const struct session *session,
                          const struct command *command)
{
    return service_needs_data(session, command) ? "LOADING Redis is loading the dataset in memory" : NULL;
}

const struct service load_service = {
    .state_bytes = sizeof(struct loader *),
    .stop = load_free,
    .delays_stop = delays_stop,
    .free_node = load_end,
    .due_us = due_us,
    .before_commands = before_commands,
    .refuse = refuse,
};
