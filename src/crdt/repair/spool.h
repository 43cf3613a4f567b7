/* The keys that a receiver has got, of which it joins only the last version. That may be in parts.
 *
 * Records are appended to the caller's spool, and read in the same order, which suits a file: first to find
 * those that a later one replaces (repeats.h), and then for the join. Memory has the places of the records
 * that continue another. */
#ifndef WEFT_CRDT_REPAIR_SPOOL_H
#define WEFT_CRDT_REPAIR_SPOOL_H

#include "crdt/repair/keys.h"
#include "crdt/repair/repeats.h"

struct spool_record {
    struct repeat_id id;
    uint64_t offset;
    uint64_t len : 54, continues : 1, is_taken : 1, db : 8; /* `len` is that of the message */
};

/* The parts of one key's last version, the oldest first. */
struct spool_key {
    struct spool_record first;
    const struct spool_record *others;
    size_t parts, released_parts;
    uint64_t bytes;
};

/* All zeros at first, but for `file`, `release` and `seed`. */
struct spool {
    struct repair_spool file;
    repair_spool_release *release; /* may be NULL */
    uint64_t seed;                 /* a secret of this node */
    uint64_t bytes;
    uint64_t *valid_from; /* an offset for each database; NULL: 0 */
    size_t longest_message;
    struct repeats repeats;      /* of the records that continue no other */
    struct buffer continuations; /* the others, as struct spool_record */
    /* reading */
    uint64_t offset;
    uint32_t next_index; /* in `repeats` */
    size_t next_continuation;
    struct spool_record *by_key; /* the continuations, sorted by key and offset */
    size_t next_by_key;
    char *message;
    struct spool_key key; /* that spool_next() has returned */
};

enum spool_result { SPOOL_OK, SPOOL_PAUSED, SPOOL_END, SPOOL_NO_MEMORY, SPOOL_FULL, SPOOL_IO_ERROR };

enum spool_result spool_add(struct spool *spool, struct repair_key key, struct slice message, bool continues);
enum spool_result spool_discard(struct spool *spool, struct bitmap256 dbs); /* what it has of these so far */
/* Ends the writing, and takes all the memory that reading needs. */
enum spool_result spool_rewind(struct spool *spool);
/* Goes to the next key, and reads its newest part. Pauses when `work` is used up. A message lasts until the
 * next one is read. */
enum spool_result spool_next(struct spool *spool, unsigned *work, struct slice *message);
bool spool_read_part(struct spool *spool, size_t part, struct slice *message); /* false: an I/O error */
void spool_release_parts(struct spool *spool, size_t count); /* the first so many are not read again */
void spool_free(struct spool *spool);

#endif
