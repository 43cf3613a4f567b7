/* Mutators of consumer groups (rules: mutate.h; what a group is: types/stream_group.h). Those who WATCH
 * the stream's key are not told, as in Redis: groups are beside the value.
 *
 * What a command delivers or settles is one record, or a few when there is much of it, whatever the number of
 * entries: it is gathered in a batch on the caller's stack. Who delivers entries reserves for all of them
 * first (mutate_reserve_pending). Tests: test/unit/store/mutate_group_test.c.
 */
#ifndef WEFT_STORE_MUTATE_MUTATE_GROUP_H
#define WEFT_STORE_MUTATE_MUTATE_GROUP_H

#include "store/mutate/mutate_stream.h"
#include "types/stream_group.h"

/* In a stream that is there; the name is not taken. */
int mutate_group_create(struct entry *entry, struct slice name, struct stream_id last_id,
                        int64_t entries_read);
void mutate_group_set(struct entry *entry, struct stream_group *group, struct stream_id last_id,
                      int64_t entries_read);
/* The same beside peers, where a group begins anew: what is pending stays. */
void mutate_group_begin_anew(struct entry *entry, struct stream_group *group, struct stream_id last_id);
/* What is pending in it is freed later. */
void mutate_group_remove(struct entry *entry, struct stream_group *group);
void mutate_consumer_remove(struct entry *entry, struct stream_group *group,
                            struct stream_consumer *consumer);

/* False: the entry was not pending in this group. */
bool mutate_group_acknowledge(struct entry *entry, struct stream_group *group, struct stream_id id);
/* Before an entry is removed: deals with the groups' references to it. False: the entry has to stay. */
bool mutate_groups_let_go(struct entry *entry, enum stream_references references, struct stream_id id);
/* Blocked readers of the stream try again when the atomic operation ends: there may be something to claim. */
void mutate_groups_wake(struct entry *entry);

/* ---- beside peers: what a group has not got, though it has read further ----
 * Such entries are pending for STREAM_NOBODY, a consumer that is there as long as it has any. So they are in
 * copies and files, and whoever reads by '>', or claims what others have left, gets them. */

/* The group has moved past an entry that stays pending as it is. */
void mutate_group_pass_pending(struct entry *entry, struct stream_group *group,
                               const struct stream_pending *pending);
/* The entry is about to leave the stream: no group lacks it any more. */
void mutate_groups_forget(struct entry *entry, struct stream_id id);
/* Something was delivered or settled: nobody may have nothing left. */
void mutate_group_tidy(struct entry *entry, struct stream_group *group);

/* ---- batches ---- */
struct group_state {
    struct stream_id last_id;
    int64_t entries_read;
};

#define MUTATE_BATCH_BYTES 1024u /* most that is packed in one record */

struct mutate_batch {
    struct entry *entry;
    struct stream_group *group;
    struct stream_consumer *consumer; /* of a delivery */
    struct group_state before;        /* the group's */
    struct stream_id previous;
    size_t len;
    bool pending;   /* there is something to tell */
    bool refreshes; /* other nodes are to hear when the consumer was seen */
    uint8_t packed[MUTATE_BATCH_BYTES];
};

/* A consumer asks: it is made if it is not there (*created), and was seen now, of which alone there is no
 * record. False: no memory, nothing has changed, and the batch is not begun. */
bool mutate_delivery_begin(struct mutate_batch *batch, struct entry *entry, struct stream_group *group,
                           struct slice consumer, bool *created);
/* The same for a client's own command. On a cluster member, the first in each second has a record even if it
 * gets nothing, so other nodes' idle times are off by less than a second. Clients see no change by it. */
bool mutate_poll_begin(struct mutate_batch *batch, struct entry *entry, struct stream_group *group,
                       struct slice consumer, bool *created);
/* An entry is pending for the consumer since `delivered_ms`, for the `deliveries`th time. Memory is reserved.
 * Whether the consumer is active by that is the caller's to say (batch->consumer->active_ms). */
void mutate_delivery_add(struct mutate_batch *batch, struct stream_id id, int64_t delivered_ms,
                         uint64_t deliveries);

/* Entries are pending no more: acknowledged, or gone from the stream. */
void mutate_settling_begin(struct mutate_batch *batch, struct entry *entry, struct stream_group *group);
void mutate_settling_add(struct mutate_batch *batch, struct stream_pending *pending);

/* Ends either. A delivery also tells how far the group is, if the caller has moved it. */
void mutate_batch_end(struct mutate_batch *batch);

/* ---- what their records say (record/record.h), for the applier ---- */
struct delivery_state {
    struct group_state group;
    int64_t seen_ms, active_ms; /* the consumer's */
};
struct delivered {
    struct stream_id id;
    int64_t delivered_ms;
    uint64_t deliveries;
};
/* Packs an entry behind the one of ID `before`, at first 0-0; of a settling (`seen_ms` NULL) only its ID.
 * False: the batch is full. */
bool mutate_batch_put(uint8_t packed[MUTATE_BATCH_BYTES], size_t *len, const int64_t *seen_ms,
                      struct stream_id before, const struct delivered *entry);
/* Takes the next entry off the front of a batch; *entry is the one before it, at first all zeros. `state`
 * NULL: a settling, of IDs only. False: malformed. */
bool mutate_batch_take(struct slice *batch, const struct delivery_state *state, struct delivered *entry);

#endif
