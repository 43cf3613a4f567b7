/* The file "home" in the data directory: what a node has to know of its own past after a restart (E5). It is
 * written on any node whose directory allows that, and synced before the lease acts on it. That happens at
 * elections, starts and stops.
 *
 *     file     format u8 | origin u64 | table's origin u64 | is whole u8 | floor mark | record |
 *              CRC32C of the configured patterns | settings | entries | CRC32C u32 of all that
 *     record   group u64 | voters | promised u64 | followed u64 | is trusted u8 |
 *              { node ID u8 | term u64 | index | followed u64 }* | 0
 *
 * Settings and entries have a length. The entries are the newest of the ring, after a clean stop, so that
 * members which have stopped earlier need no copy. */
#include "cluster/home/internal.h"

#include <errno.h>
#include <stdio.h>

#include "base/crc.h"

#define FORMAT        1
#define ENTRIES_BYTES HOME_WINDOW_BYTES
#define FILE_MAX      (2 * (size_t)ENTRIES_BYTES)
#define RETRY_US      100000
#define TEST_US       1000000
#define UNUSABLE_US   5000000 /* until it tries again, if the node can do without the file */

bool disk_path(const struct cluster_thread *t, const char *name, char path[LOG_PATH_MAX])
{
    if (!t->table_path) return false;
    snprintf(path, LOG_PATH_MAX, "%.*s%s%s", (int)(strrchr(t->table_path, '/') - t->table_path),
             t->table_path, name ? "/" : "", name ? name : "");
    return true;
}

/* ---- the format ---- */

static uint32_t sum_configured(const struct cluster_thread *t)
{
    const struct home_text *configured = &t->shared->home.view.configured;
    return crc32c(0, configured->bytes, configured->len);
}

static void write_record(struct buffer *out, const struct lease_record *record)
{
    write_word(out, record->group);
    write_varint(out, record->voters);
    write_word(out, record->promised);
    write_word(out, record->followed);
    write_byte(out, record->is_trusted);
    for (unsigned node = 1; node < ORIGIN_NODES; node++) {
        const struct lease_progress *peer = &record->peers[node];
        if (!peer->followed) continue;
        write_byte(out, node);
        write_word(out, peer->term);
        write_varint(out, peer->index);
        write_word(out, peer->followed);
    }
    write_byte(out, 0);
}

static void read_record(struct reader *reader, struct lease_record *record)
{
    record->group = read_word(reader);
    record->voters = read_varint(reader);
    record->promised = read_word(reader);
    record->followed = read_word(reader);
    record->is_trusted = read_byte(reader);
    for (unsigned node; (node = read_byte(reader) % ORIGIN_NODES);) {
        record->peers[node].term = read_word(reader);
        record->peers[node].index = read_varint(reader);
        record->peers[node].followed = read_word(reader);
    }
}

static void write_file(struct cluster_thread *t, const struct home_claim *claim, struct buffer *out)
{
    struct home_view *view = &t->shared->home.view;
    write_byte(out, FORMAT);
    write_word(out, claim->origin);
    write_word(out, claim->table_origin);
    write_byte(out, claim->is_whole);
    home_mark_write(out, &claim->floor);
    write_record(out, &claim->record);
    write_varint(out, sum_configured(t));
    size_t begun = write_string_open(out);
    io_mutex_lock(&view->lock);
    if (view->settings.written.term) home_settings_write(out, &view->settings);
    io_mutex_unlock(&view->lock);
    write_string_close(out, begun);
    begun = write_string_open(out);
    if (t->stop_us && atomic_load(&t->shared->is_stored)) home_ring_write(&t->home->ring, ENTRIES_BYTES, out);
    write_string_close(out, begun);
    const uint32_t sum = crc32c(0, out->begin, buffer_len(out));
    buffer_append(out, &sum, sizeof sum);
}

/* False: it is damaged, or of another format. Patterns that were edited since replace the stored ones. */
static bool read_file(struct cluster_thread *t, struct slice file, struct home_claim *claim)
{
    uint32_t sum;
    if (file.len < sizeof sum) return false;
    file.len -= sizeof sum;
    memcpy(&sum, file.ptr + file.len, sizeof sum);
    struct reader reader = reader_of(file);
    if (sum != crc32c(0, file.ptr, file.len) || read_byte(&reader) != FORMAT) return false;
    claim->origin = read_word(&reader);
    claim->table_origin = read_word(&reader);
    claim->is_whole = read_byte(&reader);
    claim->floor = home_mark_read(&reader);
    read_record(&reader, &claim->record);
    const bool is_edited = read_varint(&reader) != sum_configured(t);
    struct home_settings settings;
    const bool has_settings = home_settings_read(read_string(&reader), &settings);
    const struct slice entries = read_string(&reader);
    if (reader.failed || !has_settings) return false;
    atomic_store(&t->shared->home.view.is_edited, is_edited);
    if (!is_edited) home_view_take_stored(&t->shared->home, &settings);
    buffer_append(&t->home->disk.entries, entries.ptr, entries.len);
    return true;
}

/* ---- storing ---- */

/* An empty file fits on a full disk, and unlike a removal it is synced. */
static bool revoke_file(struct cluster_thread *t, const char *path)
{
    const int64_t bytes = io_file_size(t->io, path);
    return bytes == 0 || bytes == -ENOENT || bytes == -ENOTDIR ||
           io_file_store_atomic(t->io, path, "", 0) == 0 || io_file_remove(t->io, path) == 0;
}

static int store_file(struct cluster_thread *t, const struct home_claim *claim, const char *path)
{
    struct home_disk *disk = &t->home->disk;
    if (!disk->path || strcmp(disk->path, path) != 0) {
        if (disk->path) revoke_file(t, disk->path); /* the WAL in the old directory has ended */
        free(disk->path);
        disk->path = strdup(path);
    }
    char directory[LOG_PATH_MAX];
    struct buffer file = {0};
    write_file(t, claim, &file);
    if (disk_path(t, NULL, directory)) io_dir_make(t->io, directory); /* a failure shows below */
    const int error = file.failed || !disk->path
                          ? -ENOMEM
                          : io_file_store_atomic(t->io, path, file.begin, buffer_len(&file));
    buffer_free(&file);
    return error;
}

/* A node that waits for syncs keeps its vote across a failure of its disk, and is silent meanwhile unless the
 * old file `is_still_true`. Any other goes on as one without a disk. */
static void store(struct cluster_thread *t, const struct home_claim *claim, const char *path,
                  bool is_still_true)
{
    struct home_disk *disk = &t->home->disk;
    disk->view_version = atomic_load(&t->shared->home.view.version);
    disk->has_stopped = t->stop_us != 0;
    disk->error = store_file(t, claim, path);
    if (!disk->error) {
        disk->claim = *claim;
        disk->state = DISK_CURRENT;
    } else if (!acks_wait_for_sync(t) && revoke_file(t, path)) {
        disk->claim.is_whole = false;
        disk->state = DISK_UNUSABLE;
    } else if (!is_still_true) {
        disk->state = DISK_OUTDATED;
    }
    disk->retry_us = t->now_us + (disk->state == DISK_UNUSABLE ? UNUSABLE_US : RETRY_US);
}

static bool would_be_whole(const struct cluster_thread *t)
{
    return t->home->status->may_vote &&
           (acks_wait_for_sync(t) || (t->stop_us && atomic_load(&t->shared->is_stored)));
}

static bool has_news_beside_record(const struct cluster_thread *t)
{
    const struct home_disk *disk = &t->home->disk;
    return disk->view_version != atomic_load(&t->shared->home.view.version) ||
           disk->claim.is_whole != would_be_whole(t) || disk->has_stopped != (t->stop_us != 0) ||
           disk->moves != t->table_moves;
}

static bool has_news(const struct cluster_thread *t)
{
    return t->home->disk.record_version != t->home->status->record_version || has_news_beside_record(t);
}

/* It lacks at most the progress of peers, which is only a lower bound. So the restart of a peer does not
 * silence a node whose disk is full. */
static bool is_file_still_true(const struct cluster_thread *t)
{
    const struct lease_record *old = &t->home->disk.claim.record;
    const struct lease_record *now = &t->home->status->record;
    return t->home->disk.state == DISK_CURRENT && !has_news_beside_record(t) && old->group == now->group &&
           old->voters == now->voters && old->promised == now->promised && old->followed == now->followed &&
           old->is_trusted == now->is_trusted;
}

bool disk_lets_speak(const struct cluster_thread *t)
{
    const struct home_thread *own = t->home;
    if (own->disk.owes_test) return false;
    if (own->disk.state == DISK_UNUSABLE || (!own->disk.path && !own->status->record.group)) return true;
    return own->disk.state == DISK_CURRENT && !has_news(t);
}

static void update_file(struct cluster_thread *t)
{
    const struct home_thread *own = t->home;
    struct home_disk *disk = &t->home->disk;
    if (!disk->path && !own->status->record.group && !atomic_load(&t->shared->home.view.version)) return;
    char path[LOG_PATH_MAX];
    if (!disk_path(t, HOME_FILE, path)) {
        disk->state = DISK_UNUSABLE;
        return;
    }
    if (!io_loop_may_block(t->io)) return;
    const bool is_still_true = is_file_still_true(t);
    struct home_claim claim = disk->claim;
    claim.record = own->status->record;
    /* A node that has just come to vote answers for all of its log, though it has not synced that yet. */
    if (!claim.is_whole) claim.floor = t->stop_us ? disk->held : own->ring.newest;
    if (home_mark_is_before(&claim.floor, &disk->held)) claim.floor = disk->held;
    claim.is_whole = would_be_whole(t);
    disk->record_version = own->status->record_version;
    disk->moves = t->table_moves;
    store(t, &claim, path, is_still_true);
}

void disk_step(struct cluster_thread *t)
{
    const struct home_disk *disk = &t->home->disk;
    const bool has_failed = disk->state != DISK_CURRENT || disk->error;
    if ((disk->state == DISK_CURRENT && has_news(t)) || (has_failed && t->now_us >= disk->retry_us))
        update_file(t);
}

/* A working WAL proves nothing: it may be idle, or have room left in its segment. */
void disk_test(struct cluster_thread *t)
{
    struct home_disk *disk = &t->home->disk;
    if (LIKELY(!t->home->status->home_cannot_write)) {
        disk->test_us = 0;
        return;
    }
    if (t->now_us < disk->test_us || !acks_wait_for_sync(t) || atomic_load(&t->shared->vitals.cannot_write))
        return;
    disk->owes_test = !io_loop_may_block(t->io);
    if (disk->owes_test) return;
    disk->test_us = t->now_us + TEST_US;
    update_file(t);
}

/* ---- the start ---- */

void home_disk_load(struct cluster_thread *t, uint64_t table_origin)
{
    struct home_disk *disk = &t->home->disk;
    struct home_claim claim = {0};
    char path[LOG_PATH_MAX];
    size_t len = 0;
    int error = 0;
    char *file = disk_path(t, HOME_FILE, path) ? io_file_load(t->io, path, FILE_MAX, &len, &error) : NULL;
    const bool exists = file ? len != 0 : error && error != -ENOENT && error != -ENOTDIR;
    const bool is_read = file && read_file(t, (struct slice){file, len}, &claim);
    free(file);
    if (exists && !is_read)
        cluster_say(t, CONFIG_LOG_WARNING,
                    "Cannot read %.300s: %s. This node votes for a home only once it has caught up with one",
                    path, error ? strerror(-error) : "it is damaged");
    /* Otherwise release 0.2.0 has run since, which does not keep the file up to date. */
    const bool is_current =
        !table_origin || table_origin == claim.origin || table_origin == claim.table_origin;
    if (!is_read || !is_current) claim = (struct home_claim){0};
    claim.origin = cluster_origin(t->shared);
    claim.table_origin = table_origin;
    disk->claim = claim;
    disk->was_whole = claim.is_whole;
    disk->state = DISK_CURRENT;
    disk->moves = t->table_moves;
    stage_remove_files(t);
    if (exists) store(t, &claim, path, false);
}

bool disk_is_whole(const struct cluster_thread *t)
{
    const struct home_shared *home = &t->shared->home;
    const struct home_claim *claim = &t->home->disk.claim;
    return t->home->disk.was_whole && home->has_own_data && home->loaded.voters &&
           home->loaded.group == claim->floor.group && !home_mark_is_before(&home->loaded, &claim->floor);
}
