/* What a partition's replicated state writes to the WAL and to snapshots, and how it is read back. These are
 * the payloads of dotted records (record/dotted.h); crdt/journal/ numbers them and translates their aliases.
 *
 *     OWN_CHANGE     | change |                     it had seen the partition's vector
 *     PEER_CHANGE    | lag, with its length | change |
 *     EVICTION       | flags | db | key |
 *     EVICTION       | 16 + kind | db | remark |    see below
 *     REPAIR_BEGIN   | summary |
 *     REPAIR_KEY     | key |
 *     REPAIR_PART    | key |                        the cells of a large key that differ (parts.h), or a
 *                                                   slice of its join (repair/large_key.h)
 *     REPAIR_END     | has it lost a key? |
 *     COMPACTION     | key |                        what is left of it
 *     DROP           |                              the partition is as if it had never seen anything
 *
 *     STATE          | has it lost a key? | epoch, now 0 | summary |
 *     KEY            | key |                        replaces all that an earlier record said of the key
 *     STRING         | short change |               the same, for a string of one write
 *     PART           | key |                        replaces the cells that it names (parts.h)
 *     CLEAR          | db |                         drops all that earlier records said of its keys
 *
 * A STATE with the epoch 2^32 - 1 only has the confirmed vector. For 0.3.0 the next one replaces it.
 *
 * The lag is the part of the change's vector that is behind the partition's, one word for each origin, in the
 * form of a dot whose time may be 0. So a record does not grow with the number of origins.
 *
 * A *remark* has the form of a write that has missed a key. 0.3.0 reads it as one, which does no harm.
 *
 *     OUTCOME, FOLD   compaction has changed a key without a member (compaction/outcome.h)
 *     PASS            what compaction could drop with all members (compaction/passes.h)
 *     CONFIRMED       | vector |   all members have seen it (compaction/confirmed.h)
 *     PLACEHOLDER     | key |      it was freed to make room (doubt/freed.h)
 *     QUEUED          | record |   of the queue, from a repair or compaction (queue/queue.h)
 *     FLUSH           | vector |   the next change is a flush, which forgets these expiry times (flush.c)
 *
 * Every eviction is recorded, behind the change or key that caused it, and a replay
 * evicts nothing by itself. So its result does not depend on the eviction policy in force. */
#ifndef WEFT_CRDT_PARTITION_DURABLE_H
#define WEFT_CRDT_PARTITION_DURABLE_H

#include "crdt/partition/crdt.h"
#include "record/dotted.h"

/* ---- writing a snapshot ---- */

/* Like crdt_watch(), and independent of it. */
void durable_watch(struct crdt *crdt, crdt_watcher *watch, void *context);
/* The STATE that begins a snapshot (compaction/confirmed.h). False: there is no need for one. */
bool durable_export_first_state(const struct crdt *crdt, struct buffer *out);
/* `records`: some of the queue (queue/queue.h), each with its length. */
void durable_export_state(const struct crdt *crdt, struct slice records, struct buffer *out);
/* Returns DOTTED_KEY or DOTTED_STRING. Sets `out->failed` for a key that has no dots yet. */
enum dotted_op durable_export_key(struct crdt *crdt, uint8_t db, struct slice key, struct buffer *out);

/* Which of the partition's keys a record can change, as it is given to the journal. */
enum durable_scope { DURABLE_NO_KEY, DURABLE_ONE_KEY, DURABLE_ANY_KEY };
enum durable_scope durable_find_scope(enum dotted_op op, struct slice head, struct slice body,
                                      struct slice *key);

/* ---- reading ---- */

/* Where a payload first names its origins, before it is localized: a run of dots. May be empty. */
struct slice durable_origins_of(enum dotted_op op, struct slice payload);
/* Validates a payload and rewrites its aliases, as crdt_localize() does. */
bool durable_localize(const struct crdt *crdt, const uint16_t *aliases, uint32_t last_alias,
                      enum dotted_op op, uint8_t *payload, size_t len);

enum durable_result {
    DURABLE_DONE,
    DURABLE_INVALID, /* it cannot follow the records before it */
    DURABLE_NO_MEMORY,
};

/* Applies a localized payload. The caller keeps a repair's records in their order, and a STATE before the
 * keys that it covers. */
enum durable_result durable_apply(struct crdt *crdt, enum dotted_op op, struct slice payload);

/* For a reader that wants only some keys. False: the localized payload is not about one key. */
bool durable_find_key(enum dotted_op op, struct slice payload, struct slice *key);
/* In place of applying such a payload, since later changes may depend on its dot. False: no memory. */
bool durable_skip(struct crdt *crdt, enum dotted_op op, struct slice payload);

/* A reader may apply changes as runs (crdt_begin_run). It then calls the first before each payload, and the
 * second before anything reads the partition. False: no memory. */
bool durable_continue_run(struct crdt *crdt, enum dotted_op op);
bool durable_end_run(struct crdt *crdt);

#endif
