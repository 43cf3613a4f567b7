/* The keys that a receiver has got, of which it joins only the last version. That may be in parts.
 *
 * Records are appended to the caller's spool. Each points back to the one before it in the same range of the
 * shared hash, and memory has only the newest of each range. Reading goes range by range from new to old, so
 * the set of keys that were read already stays as small as one range. */
#ifndef WEFT_CRDT_REPAIR_SPOOL_H
#define WEFT_CRDT_REPAIR_SPOOL_H

#include "crdt/repair/keys.h"

#define SPOOL_CHAIN_MAX 65536U /* records in one range that do not continue another */

struct spool_chain {
    uint64_t newest;        /* an offset */
    uint32_t records, keys; /* the second: without those that continue another */
};

struct spool_key_id {
    uint64_t words[2]; /* never both 0 */
};

/* All zeros but for `file` and `seed` before spool_open(). */
struct spool {
    struct repair_spool file;
    uint64_t seed; /* a secret of this node */
    unsigned depth;
    struct spool_chain *chains;
    uint64_t bytes;
    uint64_t *valid_from; /* an offset for each database; NULL: 0 */
    uint32_t longest_chain;
    size_t longest_message;
    /* reading */
    uint32_t next_range;
    struct spool_chain chain; /* the rest of the present one */
    struct spool_key_id *seen;
    uint32_t seen_slots; /* for the present chain */
    char *message;
    uint64_t offset; /* of the last one that spool_next() has returned */
};

enum spool_result { SPOOL_OK, SPOOL_PAUSED, SPOOL_END, SPOOL_NO_MEMORY, SPOOL_FULL, SPOOL_IO_ERROR };

/* `depth`: that of a tree for the keys that may come. */
enum spool_result spool_open(struct spool *spool, unsigned depth);
enum spool_result spool_add(struct spool *spool, struct repair_key key, struct slice message, bool continues);
enum spool_result spool_discard(struct spool *spool, struct bitmap256 dbs); /* what it has of these so far */
/* Ends the writing, and takes all the memory that reading needs. */
enum spool_result spool_rewind(struct spool *spool);
/* Pauses when `work` is used up. The message lasts until the next call. */
enum spool_result spool_next(struct spool *spool, unsigned *work, struct slice *message);
/* Visits the last message of spool_next() and those that it continues, the oldest first. */
enum spool_result spool_each_part(struct spool *spool, void (*visit)(void *context, struct slice message),
                                  void *context);
void spool_free(struct spool *spool);

#endif
