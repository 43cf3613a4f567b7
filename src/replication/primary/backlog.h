/* backlog: the stream of commands, as far back as some follower needs it: its end in memory, and what is
 * older in a file.
 *
 *     first            in_memory              end        offsets
 *       |---- a file ------|---- blocks -------|
 *
 * What leaves the memory is written only if somebody still needs it, so followers that keep up cost no disk.
 * The file is a ring, has no name, and is closed when nothing of it is needed. Nothing is synced: a node that
 * starts again has no followers that could go on. When the ring is full or the disk fails, `first` moves on.
 *
 * Bounds: limits.memory_bytes, and while the disk is slow limits.late_bytes and the longest unit more; of
 * the disk limits.disk_bytes, or half of what was free. Threading: the actor of its io.
 * Tests: test/blackbox/migration/followers_test.py. */
#ifndef WEFT_REPLICATION_PRIMARY_BACKLOG_H
#define WEFT_REPLICATION_PRIMARY_BACKLOG_H

#include "base/slice.h"
#include "io/io.h"

#define BACKLOG_BLOCK_BYTES (256u << 10)

struct backlog_block;

struct backlog_limits {
    uint64_t memory_bytes, late_bytes, disk_bytes;
    const char *folder;
};

struct backlog {
    struct io *io;
    void *user;       /* of its operations: they end in backlog_done() */
    const char *name; /* that its file has for a moment */
    uint64_t first, in_memory, end;
    struct backlog_block *oldest, *newest;
    uint64_t longest; /* unit, since the memory was within its limit */
    struct io_file *file;
    uint64_t file_begin, file_bytes; /* the offset that lies at its beginning; where the ring wraps */
    enum { BACKLOG_RESTS, BACKLOG_OPENS, BACKLOG_MEASURES, BACKLOG_WRITES, BACKLOG_CLOSES } state;
    char *path; /* while it opens and measures */
    struct io_file_job job;
    unsigned writing, reads;       /* blocks; backlog_read() that are under way */
    struct backlog_block *orphans; /* being written, and of no use any more */
    int error;                     /* -errno: the disk is not used, until backlog_tidy() */
};

/* Forgets everything, and goes on at this offset. */
void backlog_begin(struct backlog *backlog, uint64_t offset);
/* One unit. False: no memory, or above the bound; it has to begin anew. */
bool backlog_append(struct backlog *backlog, const struct backlog_limits *limits, const struct slice *parts,
                    int count);
/* Drops or writes what is too much for the memory. Nobody needs what is before `needed`. */
void backlog_step(struct backlog *backlog, const struct backlog_limits *limits, uint64_t needed);
void backlog_done(struct backlog *backlog, int64_t result);
/* Now and then: closes a file that is not needed. True: there is none any more. */
bool backlog_tidy(struct backlog *backlog);

/* Some bytes from `offset` on, in_memory <= offset < end; valid until the next call that changes it. */
struct slice backlog_look(const struct backlog *backlog, uint64_t offset);
/* Reads some from `offset` on, first <= offset < in_memory, into BACKLOG_BLOCK_BYTES; returns how many. When
 * that has completed the caller lowers `reads`; the bytes are good if `first` has not passed `offset`. */
size_t backlog_read(struct backlog *backlog, uint64_t offset, void *buffer, void *user);

#endif
