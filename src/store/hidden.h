/* Expired keys that a cluster member has to keep, because another node may have extended their TTL.
 *
 * For clients, Redis replicas and the key counts such a key is deleted when its time passes. Its item stays
 * in the table, and moves from the timing wheel to one of three lists:
 *
 *     the wheel ─▶ HIDDEN_RECENT ── every 100 ms ─▶ HIDDEN_DUE ─▶ store_peers.frees_due
 *                  HIDDEN_KEPT ── when woken, or every minute ─┘
 *
 * A key that was not freed goes back to HIDDEN_RECENT, and after HIDDEN_RECENT_MS to HIDDEN_KEPT. So keys
 * that wait for an absent peer cost almost no time. Filing the item in the wheel again ends the hiding.
 * A key that eviction has to skip waits in HIDDEN_NEEDED until the next pass over the kept keys.
 *
 * Threading: the partition's holder. Tests: test/unit/crdt/crdt_expiry_test.c. */
#ifndef WEFT_STORE_HIDDEN_H
#define WEFT_STORE_HIDDEN_H

#include "store/partition.h"

#define HIDDEN_RECENT_MS 1000

/* Hides an expired key, and emits the record of its deletion. `announces`: with the `expired` event. */
void entry_hide(struct entry *entry, bool announces);
/* For a key that is visible again: emits all of its value, which the sinks' consumers have deleted. */
void entry_emit_revived(struct entry *entry);
/* Files a hash at its next expiry time, after fields that were due have gone. */
void entry_refile(struct entry *entry);

/* The kept keys may have become free to go: they are looked at soon. */
void partition_wake_hidden(struct partition *partition);
/* A hint for those who do not hold the partition: has it hidden keys? */
bool partition_seems_to_keep_hidden(const struct partition *partition);
/* No key or field that the partition holds, hidden or not, expires before this. Visits all hidden keys. */
int64_t partition_earliest_expiry_ms(struct partition *partition);
/* Evicts one hidden key, whatever the policy is. False: there is none. */
bool partition_evict_hidden(struct partition *partition);

/* No later than at this time, the partition's blocked clients look at their keys again. */
void partition_wake_readers_at(struct partition *partition, int64_t time_ms);

/* For partition_expire(): does what is due of the above, and writes off its steps. */
void partition_run_timers(struct partition *partition, int *steps);

#endif
