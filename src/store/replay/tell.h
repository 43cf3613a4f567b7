/* tell: what a key holds, in the words of change records (record/record.h). Applied to an absent key they
 * make it the same. So a value that was stored whole reaches the record sink (RENAME, COPY, RESTORE, *STORE),
 * and an image of a partition consists of nothing else (store/replay/image.h).
 *
 * A string is one record, a small collection another. A large collection is told element by element, which
 * takes no memory, and in steps, between which it may change. How far it is told is its *place*:
 *
 *     hash, set, sorted set    fields and members whose hash is below place.at
 *     list                     the first place.at elements
 *     stream                   entries before place.id
 *     JSON document            values before the location place.indexes, depth first
 *
 * Last, and in one piece, come a stream's counters, groups and producers, and the key's deadline.
 *
 * Invariant: in a partition all values hash their members with its holders' seed (store_env.hash_seed).
 * Threading: the partition's holder. Tests: test/unit/persist/image_test.c. */
#ifndef WEFT_STORE_REPLAY_TELL_H
#define WEFT_STORE_REPLAY_TELL_H

#include "store/partition.h"
#include "types/stream.h"

#define TELL_DEPTH_MAX 128

struct tell_place { /* all zeros: nothing is told */
    uint64_t at;
    struct stream_id id;
    int64_t removed; /* backs an argument that tell_concerns() changed */
    uint32_t depth, indexes[TELL_DEPTH_MAX];
};

/* A record of the entry's key. `args` are valid during the call only. */
typedef void tell_record(void *context, struct entry *entry, enum record_op op, const struct slice *args,
                         int args_count);

/* All of it: RECORD_STRING_SET, or RECORD_KEY_STORE and, if that is empty, what follows it. */
void tell_value(struct entry *entry, tell_record *tell, void *context);

/* The consumers of a group, but for STREAM_NOBODY, with what is pending for each: RECORD_GROUP_DELIVER. */
struct stream_group;
void tell_consumers(struct entry *entry, const struct stream_group *group, tell_record *tell, void *context);

/* A collection element by element, however small. */
void tell_elements(struct entry *entry, tell_record *tell, void *context);

/* Is it a collection that takes more than one record? */
bool tell_is_large(const struct entry *entry);
/* Goes on with a collection, for about `bytes` (> 0) more. True: there is more to tell. */
bool tell_some(struct entry *entry, struct tell_place *place, uint64_t bytes, tell_record *tell,
               void *context);
/* Between two steps an element has changed, or something beside the elements. True: what has been told is
 * wrong now, and the record mends it; it may be cut to what concerns that, and is then good until the next
 * call. */
bool tell_concerns(struct tell_place *place, const struct store_env *env, struct record *record);

/* ---- for the types (store/type/type.h) ---- */

struct telling {
    struct entry *entry;
    tell_record *tell;
    void *context;
    uint64_t bytes, enough;
};

#define TELL_BYTES(thing) ((struct slice){(const char *)&(thing), sizeof(thing)})

void tell_say(struct telling *telling, enum record_op op, const struct slice *args, int args_count);
static inline bool tell_has_room(const struct telling *telling)
{
    return telling->bytes < telling->enough;
}
/* Where the first argument names an element, and the place is a hash of such names. */
bool tell_concerns_hashed(struct tell_place *place, const struct store_env *env, struct record *record);

#endif
