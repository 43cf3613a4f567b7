/* What the files of persist/wal/ share and nobody else includes. */
#ifndef WEFT_PERSIST_WAL_INTERNAL_H
#define WEFT_PERSIST_WAL_INTERNAL_H

#include "persist/wal/log.h"

/* ---- file.c: one file, one operation after the other; `then` gets 0 or -errno ---- */
typedef void log_then(struct log *log, int64_t result);
/* Makes it, under a name that is not final, and writes its first block. Its name is set. */
void log_file_begin(struct log *log, struct log_file *file, log_then *then);
/* Opens it under its name; `flags` of io_file_open. */
void log_file_open(struct log *log, struct log_file *file, int flags, log_then *then);
/* Bytes that have been there already. */
void log_file_write_again(struct log *log, struct log_file *file, struct slice bytes, uint64_t at,
                          log_then *then);
/* All of file->chunks. */
void log_file_write(struct log *log, struct log_file *file, log_then *then);
/* ... and syncs: io_file_store(). */
void log_file_store(struct log *log, struct log_file *file, log_then *then);
/* On this thread, also during a sync, up to the first chunk that is spilled. Negative: -errno. */
int64_t log_file_write_now(struct log *log, struct log_file *file);
void log_file_poll(struct log *log, struct log_file *file); /* often, while it `awaits_spill` */
void log_file_sync(struct log *log, struct log_file *file, log_then *then);
/* Behind its end, which stays where it is. */
#define LOG_ZEROS_MAX (256u << 10)
void log_file_write_zeros(struct log *log, struct log_file *file, uint64_t at, uint64_t len, log_then *then);
/* From made_as to its name. */
void log_file_rename(struct log *log, struct log_file *file, log_then *then);
void log_file_close(struct log *log, struct log_file *file, log_then *then);
void log_file_done(struct log *log, struct log_file *file, int64_t result); /* an operation has completed */

/* Files that are of no use any more go, one after the other: looks which, and goes on. */
void log_clean(struct log *log);
void log_clean_some(struct log *log);

/* ---- spare.c ---- */
bool log_spare_extend(struct log *log); /* true: it has begun to write zeros into the segment */
void log_spare_forget(struct log *log); /* all, unless they are wanted */
bool log_spare_is(const struct log *log, const struct log_name *name);
/* Takes one, to become a segment. False: there is none. */
bool log_spare_take(struct log *log, struct log_name *out);
/* A file that is of no use any more becomes one; trash.file may be busy with that. False: it does not. */
bool log_spare_keep(struct log *log, const struct log_name *name, uint64_t bytes);

/* ---- image.c ---- */
void log_image_step(struct log *log);
void log_image_take(struct log *log, struct log_chunk *chunk);                /* a shard has sent it */
void log_image_say_failure(struct log *log, const char *what, int64_t error); /* only logs it */
/* Unless it is whole. */
void log_image_fail(struct log *log, const char *what, int64_t error);
/* Gives up the one under way, unless it is whole, without a failure: whoever asked for it gets the next. */
void log_image_postpone(struct log *log);
bool log_image_is_asked(const struct log *log); /* one that has not begun */

/* ---- log.c ---- */
void log_tell_size(struct log *log); /* INFO, and who decides whether a new image is due */
void log_note_mode(struct log *log, enum log_mode mode); /* the run has its image: see mode.h */
void log_note_extent(struct log *log);                   /* the same */
uint64_t log_segment_bytes(const struct log *log); /* of a full one; less on a node with little memory */
void log_set_gates(struct log *log);
void log_set_synced(struct log *log, uint64_t epoch);
void log_fail(struct log *log, const char *what, int64_t error);
void log_say(struct log *log, enum config_log level, const char *format, ...)
    __attribute__((format(printf, 3, 4)));
bool log_prepare_rotation(struct log *log); /* false: ask again after the segment's next operation */
/* Ends the segment and begins the next one; nothing is under way there. */
void log_rotate(struct log *log, log_then *then);

#endif
