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

/* False: it is damaged, or of another format. Edited patterns replace the stored ones, unless empty. */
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
    if (!is_edited || !t->shared->home.view.configured.len)
        home_view_take_stored(&t->shared->home, &settings);
    buffer_append(&t->home->disk.entries, entries.ptr, entries.len);
    return true;
}

/* ---- storing ---- */

/* An empty file fits on a full disk, and unlike a removal it is synced. */
static bool revoke_file(struct io *io, const char *path)
{
    const int64_t bytes = io_file_size(io, path);
    return bytes == 0 || bytes == -ENOENT || bytes == -ENOTDIR ||
           io_file_store_atomic(io, path, "", 0) == 0 || io_file_remove(io, path) == 0;
}

static int store_file(struct io *io, struct io_file_job *job)
{
    struct home_disk_write *own = OWNER_OF(job, struct home_disk_write, write.job);
    if (own->old_path[0]) revoke_file(io, own->old_path); /* the WAL in that directory has ended */
    io_dir_make(io, own->directory);                      /* a failure shows below */
    const int error = own->file.failed
                          ? -ENOMEM
                          : io_file_store_atomic(io, own->path, own->file.begin, buffer_len(&own->file));
    own->has_revoked = error && own->may_revoke && revoke_file(io, own->path);
    return error;
}

/* A node that waits for syncs keeps its vote across a failure of its disk, and is silent meanwhile unless the
 * old file is still true. Any other goes on as one without a disk. */
static void note_stored(struct cluster_thread *t, int error)
{
    struct home_disk *disk = &t->home->disk;
    buffer_free(&disk->last.file);
    disk->error = error;
    if (!error) {
        disk->claim = disk->last.claim;
        disk->state = DISK_CURRENT;
    } else if (disk->last.has_revoked) {
        disk->claim.is_whole = false;
        disk->state = DISK_UNUSABLE;
    } else if (!disk->last.is_still_true) {
        disk->state = DISK_OUTDATED;
    }
    disk->retry_us = t->now_us + (disk->state == DISK_UNUSABLE ? UNUSABLE_US : RETRY_US);
}

static void store(struct cluster_thread *t, const struct home_claim *claim, const char *path,
                  bool is_still_true)
{
    struct home_disk *disk = &t->home->disk;
    struct home_disk_write *next = &disk->last;
    CHECK(!next->write.is_running);
    disk->view_version = atomic_load(&t->shared->home.view.version);
    disk->has_stopped = t->stop_us != 0;
    snprintf(next->old_path, sizeof next->old_path, "%s", strcmp(next->path, path) != 0 ? next->path : "");
    snprintf(next->path, sizeof next->path, "%s", path);
    disk_path(t, NULL, next->directory);
    write_file(t, claim, &next->file);
    next->claim = *claim;
    next->is_still_true = is_still_true;
    next->may_revoke = !acks_wait_for_sync(t);
    next->write.job.run = store_file;
    next->write.done = note_stored;
    state_write_begin(t, &next->write);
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
    const struct home_disk_write *last = &own->disk.last;
    if (last->write.is_running && (!last->is_still_true || last->is_test)) return false;
    if (own->disk.state == DISK_UNUSABLE || (!last->path[0] && !own->status->record.group)) return true;
    return own->disk.state == DISK_CURRENT && !has_news(t);
}

static void update_file(struct cluster_thread *t, bool is_test)
{
    const struct home_thread *own = t->home;
    struct home_disk *disk = &t->home->disk;
    if (disk->last.write.is_running) return;
    if (!disk->last.path[0] && !own->status->record.group && !atomic_load(&t->shared->home.view.version))
        return;
    char path[LOG_PATH_MAX];
    if (!disk_path(t, HOME_FILE, path)) {
        disk->state = DISK_UNUSABLE;
        return;
    }
    const bool is_still_true = is_file_still_true(t);
    struct home_claim claim = disk->claim;
    claim.record = own->status->record;
    /* A node that has just come to vote answers for all of its log, though it has not synced that yet. */
    if (!claim.is_whole) claim.floor = t->stop_us ? disk->held : own->ring.newest;
    if (home_mark_is_before(&claim.floor, &disk->held)) claim.floor = disk->held;
    claim.is_whole = would_be_whole(t);
    disk->record_version = own->status->record_version;
    disk->moves = t->table_moves;
    disk->last.is_test = is_test;
    store(t, &claim, path, is_still_true);
}

void disk_step(struct cluster_thread *t)
{
    const struct home_disk *disk = &t->home->disk;
    const bool has_failed = disk->state != DISK_CURRENT || disk->error;
    if ((disk->state == DISK_CURRENT && has_news(t)) || (has_failed && t->now_us >= disk->retry_us))
        update_file(t, false);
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
    if (disk->last.write.is_running) return;
    disk->test_us = t->now_us + TEST_US;
    update_file(t, true);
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
