/* stream_group: the consumer groups of a stream and what is pending in them: delivered, not acknowledged.
 *
 *     stream -> tree of groups -> group: last ID delivered, entries read
 *                                   |-> tree of consumers -> consumer: when seen, when active
 *                                   |                           '-> tree --.
 *                                   '-> tree of pending entries ------------> entry: consumer, time, count
 *
 * The trees are those of sorted sets (types/zset_tree.h). A group or consumer is an item of score 0 with its
 * name as member, so they stand in the order of their names; a pending entry is one item that is in two
 * trees, its group's and its consumer's, in the order of IDs. It takes 48 bytes and about 6 in each tree.
 *
 * Pointers are good until what they point to is removed or the partition is compacted, which happens between
 * commands only. Their scalar fields may be written; names and trees are this module's. Everything is
 * O(log n). What allocates returns NULL or VALUE_NO_MEMORY and has then changed nothing; removing never
 * fails. Pure; threading: whoever holds the slab. Tests: test/unit/types/stream_group_test.c.
 */
#ifndef WEFT_TYPES_STREAM_GROUP_H
#define WEFT_TYPES_STREAM_GROUP_H

#include "types/stream.h"
#include "types/zset_tree.h"

#define STREAM_READ_UNKNOWN ((int64_t)-1)
/* The consumer that stands for none: what is pending for it came late from another node, behind what its
 * group had read, and nobody has got it yet. */
#define STREAM_NOBODY       SLICE("weft:nobody")
#define STREAM_NEVER_ACTIVE ((int64_t)-1)
/* The consumer that holds what XNACK has released. Clients do not see it. The `delivered_ms` of its entries
 * are no times: they number the releases, and its `active_ms` is the last such number. */
#define STREAM_RELEASED SLICE("weft:released")

struct stream_group {
    struct stream_id last_id;
    int64_t entries_read;     /* up to last_id since the stream began, or STREAM_READ_UNKNOWN */
    struct stream_id highest; /* that was ever pending */
    int64_t earliest_ms;      /* no stream_pending_time() is earlier, except for STREAM_NOBODY */
    uint64_t bytes;           /* that all this takes in the slab */
    struct zset_tree pending, consumers;
    uint8_t name[]; /* as an item */
};

struct stream_consumer {
    int64_t seen_ms, active_ms; /* it asked; it got something, or STREAM_NEVER_ACTIVE */
    struct zset_tree pending;
    uint32_t is_released; /* its name is STREAM_RELEASED */
    uint8_t name[];
};

struct stream_pending {
    double order; /* from here to `id` an item whose member is the ID */
    uint8_t id_len;
    uint8_t id[STREAM_ID_BYTES];
    int64_t delivered_ms;
    uint64_t deliveries;
    slab_handle consumer;
} __attribute__((packed));

static inline struct slice stream_group_name(const struct stream_group *group)
{
    return zset_item_member(group->name);
}
static inline struct slice stream_consumer_name(const struct stream_consumer *consumer)
{
    return zset_item_member(consumer->name);
}
struct stream_id stream_pending_id(const struct stream_pending *pending);
struct stream_consumer *stream_pending_consumer(const struct value *stream,
                                                const struct stream_pending *pending);

/* ---- groups ---- */
uint32_t stream_group_count(const struct value *stream);
/* By rank < count, and by name (NULL: none). */
struct stream_group *stream_group_at(const struct value *stream, uint32_t rank);
struct stream_group *stream_group_find(const struct value *stream, struct slice name);
/* A new one; its name is not taken. Nothing is delivered or read. */
struct stream_group *stream_group_add(struct value *stream, struct slice name);
/* `cut` becomes the area of a stream that owns the group, for stream_free_some(). */
void stream_group_remove(struct value *stream, struct stream_group *group, uint8_t cut[STREAM_EMPTY_AREA]);
/* Pending entries of all groups. */
uint64_t stream_pending_count(const struct value *stream);

/* ---- consumers ---- */
struct stream_consumer *stream_consumer_at(const struct value *stream, const struct stream_group *group,
                                           uint32_t rank);
struct stream_consumer *stream_consumer_find(const struct value *stream, const struct stream_group *group,
                                             struct slice name);
struct stream_consumer *stream_consumer_add(struct value *stream, struct stream_group *group,
                                            struct slice name);
/* With its pending entries. */
void stream_consumer_remove(struct value *stream, struct stream_group *group,
                            struct stream_consumer *consumer);

/* ---- pending entries; `tree`: of a group or a consumer ---- */
/* The rank of the first one whose ID is >= id. */
uint32_t stream_pending_lower(const struct value *stream, const struct zset_tree *tree, struct stream_id id);
struct stream_pending *stream_pending_at(const struct value *stream, const struct zset_tree *tree,
                                         uint32_t rank);
struct stream_pending *stream_pending_find(const struct value *stream, const struct stream_group *group,
                                           struct stream_id id);
/* The entry is pending for this consumer now, whoever had it, or whether nobody had. */
int stream_pending_set(struct value *stream, struct stream_group *group, struct stream_consumer *consumer,
                       struct stream_id id, int64_t delivered_ms, uint64_t deliveries);
void stream_pending_remove(struct value *stream, struct stream_group *group, struct stream_pending *pending);

/* Has some group not read this ID yet, or is it pending in one? */
bool stream_is_referenced(const struct value *stream, struct stream_id id);

static inline bool stream_pending_is_released(const struct value *stream,
                                              const struct stream_pending *pending)
{
    return stream_pending_consumer(stream, pending)->is_released;
}
/* As clients see it: 0 for a released entry. */
static inline int64_t stream_pending_time(const struct value *stream, const struct stream_pending *pending)
{
    return stream_pending_is_released(stream, pending) ? 0 : pending->delivered_ms;
}
/* One more delivery; the count stays at the maximum that XNACK FATAL sets. */
static inline uint64_t stream_next_delivery(uint64_t deliveries)
{
    return deliveries + (deliveries != INT64_MAX);
}

/* ---- how far a group has read, as Redis tells it ---- */
bool stream_is_unread(const struct value *stream, struct stream_id id); /* by some group */
/* The number of entries ever added up to this ID, or STREAM_READ_UNKNOWN: deletions hide it. */
int64_t stream_entries_up_to(const struct value *stream, struct stream_id id);
/* The entries that it has not got yet; false: unknown. */
bool stream_group_lag(const struct value *stream, const struct stream_group *group, int64_t *lag);
/* An entry was delivered: moves last_id and entries_read if it is behind last_id. */
void stream_group_advance(const struct value *stream, struct stream_group *group, struct stream_id id);

#endif
