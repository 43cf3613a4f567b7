/* The store file:///path: an object is a file.
 *
 *     put   open .put-TIME-CHANCE ─▶ write, sync ─▶ close ─▶ rename ─────────────────────▶ sync the folder
 *                                                              └─ it exists ─▶ read it, compare ─┘
 *
 * The folder itself must be there, as a bucket must: if it lies within a volume that is not mounted, that is
 * a failure, not an empty archive. Folders within it are made. What a crash has left of a put is removed by a
 * later listing.
 *
 * A mount or unmount puts another directory at the same path. So the first put leaves an empty file
 * .id-CHANCE there, and once such a file has been seen, all requests fail while it is missing. Looking at
 * names blocks the owner's thread; contents are read and written beside it. */
#include "bucket/store.h"
#include "base/check.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define ROOT_MAX     768
#define PATH_BYTES   (ROOT_MAX + BUCKET_NAME_MAX + 64)
#define FOLDERS_MADE 8
#define ID_PREFIX    ".id-"
#define ID_DIGITS    16
#define LEFT_OVER_S  3600 /* no put takes longer */

enum step { OPENING, WRITING, SYNCING, CLOSING, RENAMING, NAMING, LOOKING, READING, LEAVING, DELETING };

struct
try {
    enum step step;
    struct io_file *file;
    int error; /* to be told when the file is closed */
    size_t wanted;
    char temporary[PATH_BYTES];
};

struct folder {
    struct bucket bucket;
    char root[ROOT_MAX];
    char id_path[PATH_BYTES]; /* "": none has been seen */
    struct try tries[BUCKET_AT_ONCE];
    char made[FOLDERS_MADE][PATH_BYTES]; /* lately: they are there, and durably so */
    unsigned made_count;
    struct listing { /* one that has more pages: the folder is read once for many of them */
        struct io_dir_entry *entries;
        size_t count, next;
        int64_t read_us;
        char name[BUCKET_NAME_MAX], after[BUCKET_NAME_MAX]; /* of the request that goes on with it */
    } rest;
};

static struct bucket_request *request_of(const struct folder *f, int slot)
{
    return f->bucket.slots[slot].request;
}

static char *path_of(const struct folder *f, int slot, char path[PATH_BYTES])
{
    snprintf(path, PATH_BYTES, "%s/%s", f->root, request_of(f, slot)->name);
    return path;
}

static char *folder_of(const struct folder *f, int slot, char path[PATH_BYTES])
{
    *strrchr(path_of(f, slot, path), '/') = 0;
    return path;
}

static void fail(struct folder *f, int slot, int error, bool may_be_done)
{
    static const int stay[] = {ENOSPC, EDQUOT, EROFS, EACCES, EPERM, ENOENT, ENOTDIR, EISDIR, EFBIG};
    enum bucket_failure failure = BUCKET_PASSES;
    for (size_t i = 0; i < ARRAY_LEN(stay); i++)
        if (error == -stay[i]) failure = BUCKET_STAYS;
    if (error == -ENOENT) memset(f->made, 0, sizeof f->made);
    bucket_fail(&f->bucket, slot, may_be_done ? BUCKET_UNCLEAR : failure, 0, "%s: %s", f->root,
                strerror(-error));
}

/* A name was not found: `outcome`, if the store itself is there. */
static void end_missing(struct folder *f, int slot, enum bucket_outcome outcome)
{
    int64_t result = io_disk_free(f->bucket.io, f->root);
    if (result < 0)
        fail(f, slot, (int)result, false);
    else
        bucket_end(&f->bucket, slot, outcome);
}

/* ---- reading: for a get, and for a put that has met an object ---- */

static void read_failed(struct folder *f, int slot, int error)
{
    if (error != -ENOENT)
        fail(f, slot, error, false);
    else if (request_of(f, slot)->verb == BUCKET_GET)
        end_missing(f, slot, BUCKET_ABSENT);
    else
        fail(f, slot, -EAGAIN, false); /* it was there a moment ago */
}

static void begin_read(struct folder *f, int slot)
{
    struct bucket_request *r = request_of(f, slot);
    struct try *t = &f->tries[slot];
    char path[PATH_BYTES];
    int64_t size = io_file_size(f->bucket.io, path_of(f, slot, path));
    if (size < 0) return read_failed(f, slot, (int)size);
    t->wanted = (size_t)size;
    if (r->verb == BUCKET_PUT) {
        if (t->wanted != r->body_len) return bucket_end(&f->bucket, slot, BUCKET_EXISTS);
    } else if (r->ranged) {
        t->wanted = r->offset < t->wanted ? t->wanted - r->offset : 0;
        if (t->wanted > r->limit) t->wanted = r->limit;
    } else if (t->wanted > r->limit) {
        return fail(f, slot, -EFBIG, false);
    }
    r->data = malloc(t->wanted + 1);
    if (!r->data) return fail(f, slot, -ENOMEM, false);
    t->step = LOOKING;
    t->file = io_file_open(f->bucket.io, path, IO_FILE_READ, t);
}

static void sync_name(struct folder *f, int slot)
{
    char path[PATH_BYTES];
    f->tries[slot].step = NAMING;
    io_dir_sync(f->bucket.io, folder_of(f, slot, path), &f->tries[slot]);
}

static void end_read(struct folder *f, int slot)
{
    struct bucket_request *r = request_of(f, slot);
    size_t len = f->tries[slot].wanted;
    f->bucket.stats.received_bytes += len;
    if (r->verb == BUCKET_GET) {
        r->data[r->data_len = len] = 0;
        return bucket_end(&f->bucket, slot, BUCKET_DONE);
    }
    if (len > 0 && memcmp(r->data, r->body, len) != 0) return bucket_end(&f->bucket, slot, BUCKET_EXISTS);
    free(r->data);
    r->data = NULL;
    sync_name(f, slot); /* who has put it there may not have come so far */
}

static void go_on_reading(struct folder *f, int slot, int64_t result)
{
    const struct bucket_request *r = request_of(f, slot);
    struct try *t = &f->tries[slot];
    bool ranged = r->verb == BUCKET_GET && r->ranged;
    if (t->step == LOOKING) {
        if (result < 0) return read_failed(f, slot, (int)result);
        t->step = READING; /* a byte more shows that another file has taken the name meanwhile */
        io_file_read(t->file, r->data, t->wanted + !ranged, ranged && t->wanted ? r->offset : 0, t);
    } else if (t->step == READING) {
        t->error = result < 0 ? (int)result : (size_t)result != t->wanted ? -EAGAIN : 0;
        t->step = LEAVING;
        io_file_close(t->file, t);
    } else if (t->error) {
        fail(f, slot, t->error, false);
    } else {
        end_read(f, slot);
    }
}

/* ---- putting ---- */

static int make_folders(struct folder *f, char *path)
{
    for (int i = 0; i < FOLDERS_MADE; i++)
        if (strcmp(f->made[i], path) == 0) return 0;
    for (char *end = path + strlen(f->root); *end;) {
        end = strchrnul(end + 1, '/');
        char behind = *end;
        *end = 0;
        int error = io_dir_make(f->bucket.io, path);
        *end = behind;
        if (error) return error;
    }
    strcpy(f->made[f->made_count++ % FOLDERS_MADE], path);
    return 0;
}

static void begin_put(struct folder *f, int slot)
{
    struct try *t = &f->tries[slot];
    struct io *io = f->bucket.io;
    int error = make_folders(f, folder_of(f, slot, t->temporary));
    if (error) return fail(f, slot, error, false);
    size_t len = strlen(t->temporary);
    snprintf(t->temporary + len, PATH_BYTES - len, "/.put-%" PRId64 "-%016" PRIx64,
             io_realtime_us(io) / 1000000, prng_next(&f->bucket.prng));
    t->step = OPENING;
    t->file = io_file_open(io, t->temporary, IO_FILE_WRITE | IO_FILE_CREATE | IO_FILE_EXCLUSIVE, t);
}

static void give_name(struct folder *f, int slot)
{
    const struct bucket_request *r = request_of(f, slot);
    struct try *t = &f->tries[slot];
    char path[PATH_BYTES];
    if (!t->error) f->bucket.stats.sent_bytes += r->body_len;
    if (!t->error && !r->if_absent) {
        t->step = RENAMING;
        return io_file_rename(f->bucket.io, t->temporary, path_of(f, slot, path), t);
    }
    int error = t->error ? t->error : io_file_rename_new(f->bucket.io, t->temporary, path_of(f, slot, path));
    if (!error) return sync_name(f, slot);
    io_file_remove(f->bucket.io, t->temporary);
    if (error == -EEXIST)
        begin_read(f, slot);
    else
        fail(f, slot, error, !t->error && error == -EIO);
}

static void go_on_putting(struct folder *f, int slot, int error)
{
    const struct bucket_request *r = request_of(f, slot);
    struct try *t = &f->tries[slot];
    if (t->step == OPENING) {
        if (error) return fail(f, slot, error, false);
        t->step = WRITING;
        io_file_write(t->file, &(struct io_slice){r->body, r->body_len}, 1, 0, t);
    } else if (t->step == WRITING && !error) {
        t->step = SYNCING;
        io_file_sync(t->file, t);
    } else if (t->step == WRITING || t->step == SYNCING) {
        if (!error) io_file_forget(t->file, 0, r->body_len);
        t->error = error;
        t->step = CLOSING;
        io_file_close(t->file, t);
    } else if (t->step == CLOSING) {
        if (!t->error) t->error = error;
        give_name(f, slot);
    } else if (error) {
        if (t->step == RENAMING) io_file_remove(f->bucket.io, t->temporary);
        fail(f, slot, error, true);
    } else {
        bucket_end(&f->bucket, slot, BUCKET_DONE);
    }
}

/* ---- listing ---- */

/* Only who writes here tidies up. */
static void remove_if_left_over(struct folder *f, const char *folder, const char *name)
{
    char path[2 * PATH_BYTES];
    if (!f->made_count || strncmp(name, ".put-", 5) != 0) return;
    if (strtoll(name + 5, NULL, 10) > io_realtime_us(f->bucket.io) / 1000000 - LEFT_OVER_S) return;
    snprintf(path, sizeof path, "%s/%s", folder, name);
    io_file_remove(f->bucket.io, path);
}

/* The rest of an earlier one, or a new one. 0 or -errno. */
static int begin_listing(struct folder *f, const struct bucket_request *r, const char *path,
                         struct listing *l)
{
    int64_t now_us = io_monotonic_us(f->bucket.io);
    *l = f->rest;
    if (l->entries && now_us < l->read_us + f->bucket.patience_us && strcmp(l->name, r->name) == 0 &&
        strcmp(l->after, r->after) == 0) {
        f->rest = (struct listing){0};
        return 0;
    }
    *l = (struct listing){.read_us = now_us};
    strcpy(l->name, r->name);
    return io_dir_list(f->bucket.io, path, &l->entries, &l->count);
}

static void list(struct folder *f, int slot)
{
    struct bucket_request *r = request_of(f, slot);
    struct listing l;
    char path[PATH_BYTES], name[BUCKET_NAME_MAX + 1]; /* what is cut is too long for a name */
    int error = begin_listing(f, r, folder_of(f, slot, path), &l);
    if (error == -ENOENT) return end_missing(f, slot, BUCKET_DONE);
    int within = (int)(strlen(path) - strlen(f->root)); /* of the name: its folder and the slash */
    for (; !error && !r->more && l.next < l.count; l.next += !r->more) {
        remove_if_left_over(f, path, l.entries[l.next].name);
        snprintf(name, sizeof name, "%.*s%s", within, r->name, l.entries[l.next].name);
        if (!bucket_list_add(r, name, l.entries[l.next].bytes)) error = -ENOMEM;
    }
    if (r->more) {
        strcpy(l.after, r->entries[r->entry_count - 1].name);
        io_dir_free(f->rest.entries, f->rest.count);
        f->rest = l;
    } else {
        io_dir_free(l.entries, l.count);
    }
    if (error) return fail(f, slot, error, false);
    bucket_end(&f->bucket, slot, BUCKET_DONE);
}

/* ---- the store ---- */

/* Looks for the file that identifies the directory, and `creates` one if need be. Returns 0 or -errno. */
static int find_id(struct folder *f, bool creates)
{
    struct io_dir_entry *entries;
    size_t count;
    int error = io_dir_list(f->bucket.io, f->root, &entries, &count);
    if (error) return error;
    for (const struct io_dir_entry *entry = entries; entry < entries + count; entry++)
        if (strlen(entry->name) == strlen(ID_PREFIX) + ID_DIGITS &&
            !strncmp(entry->name, ID_PREFIX, strlen(ID_PREFIX)))
            snprintf(f->id_path, PATH_BYTES, "%s/%s", f->root, entry->name);
    io_dir_free(entries, count);
    if (f->id_path[0] || !creates) return 0;
    snprintf(f->id_path, PATH_BYTES, "%s/" ID_PREFIX "%0*" PRIx64, f->root, ID_DIGITS,
             prng_next(&f->bucket.prng));
    error = io_file_store_atomic(f->bucket.io, f->id_path, "", 0);
    if (error) f->id_path[0] = 0;
    return error;
}

static void folder_begin(struct bucket *bucket, int slot)
{
    struct folder *f = (struct folder *)bucket;
    char path[PATH_BYTES];
    enum bucket_verb verb = request_of(f, slot)->verb;
    bucket->stats.requests[verb]++;
    const int64_t found =
        f->id_path[0] ? io_file_size(bucket->io, f->id_path) : find_id(f, verb == BUCKET_PUT);
    if (found == -ENOENT && f->id_path[0])
        return bucket_fail(bucket, slot, BUCKET_STAYS, 0,
                           "%.300s: the archive is no longer there. Mount its volume again, or restart with "
                           "`--archive-take-over yes` to begin a new one",
                           f->root);
    if (found < 0) return fail(f, slot, (int)found, false);
    if (verb == BUCKET_PUT) return begin_put(f, slot);
    if (verb == BUCKET_GET) return begin_read(f, slot);
    if (verb == BUCKET_LIST) return list(f, slot);
    f->tries[slot].step = DELETING;
    io_file_unlink(bucket->io, path_of(f, slot, path), &f->tries[slot]);
}

static bool folder_take(struct bucket *bucket, const struct io_completion *done)
{
    struct folder *f = (struct folder *)bucket;
    if ((uintptr_t)done->user - (uintptr_t)f->tries >= sizeof f->tries) return false;
    int slot = (int)((struct try *)done->user - f->tries), error = done->result < 0 ? (int)done->result : 0;
    CHECK(done->op == IO_FILE);
    if (f->tries[slot].step <= NAMING)
        go_on_putting(f, slot, error);
    else if (f->tries[slot].step != DELETING)
        go_on_reading(f, slot, done->result);
    else if (error == -ENOENT)
        end_missing(f, slot, BUCKET_DONE);
    else if (error)
        fail(f, slot, error, error == -EIO);
    else
        bucket_end(bucket, slot, BUCKET_DONE);
    return true;
}

static void folder_destroy(struct bucket *bucket)
{
    struct folder *f = (struct folder *)bucket;
    io_dir_free(f->rest.entries, f->rest.count);
    free(f);
}

struct bucket *folder_open(const char *address, char error[BUCKET_ERROR_MAX])
{
    static const struct bucket_store store = {
        .begin = folder_begin, .take = folder_take, .destroy = folder_destroy};
    size_t len = strlen(address);
    while (len > 0 && address[len - 1] == '/') len--;
    if (address[0] != '/' || len == 0 || len >= ROOT_MAX) {
        snprintf(error, BUCKET_ERROR_MAX,
                 "file:// must be followed by a directory's absolute path, shorter than %d bytes, such as "
                 "file:///mnt/disk/weft",
                 ROOT_MAX);
        return NULL;
    }
    struct folder *f = calloc(1, sizeof *f);
    if (!f) return NULL;
    f->bucket = (struct bucket){.store = &store, .stats.fence = BUCKET_FENCE_HOLDS};
    memcpy(f->root, address, len);
    return &f->bucket;
}
