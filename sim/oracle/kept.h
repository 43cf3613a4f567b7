/* kept: what of a node's data a restart has to find, and the oracle that it does.
 *
 * Every change of a partition has a number, and ends with an epoch of the node's log (src/record/lane.h). What has changed
 * the model is written to a tape, with the change that it made. A restart says up to which epoch it has found the data;
 * the model then goes on from what the tape says of that time: the state of the node at the end of that epoch.
 * Clients, and the audit, see whether the node has the same.
 *
 * What is promised: an epoch that was durable is found again. With appendfsync always no answer tells of a change
 * before its epoch is durable; with everysec nothing is answered while changes that are older than a second are not.
 * With any appendfsync a write is answered only when its epoch is in the file, and a restart after a kill
 * finds that. */
#ifndef WEFT_SIM_ORACLE_KEPT_H
#define WEFT_SIM_ORACLE_KEPT_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>

#include "base/slice.h"

struct model;
struct tape_record;
struct kept;

struct kept_change {
    uint16_t partition;
    uint64_t number; /* 0: none */
};

struct kept *kept_create(void);
void kept_free(struct kept *kept);

/* A partition changes. `key` NULL: in all its keys. */
struct kept_change kept_change(struct kept *kept, uint16_t partition, const struct slice *key);
/* The newest change of the partition up to now. */
struct kept_change kept_newest(const struct kept *kept, uint16_t partition);
/* The same for a key of this name in any database, unless that change is durable. */
struct kept_change kept_newest_of_key(const struct kept *kept, uint16_t partition, struct slice key,
                                      uint64_t durable);
/* All its changes up to now belong to this epoch, or to earlier ones. */
void kept_ended(struct kept *kept, uint16_t partition, uint64_t epoch, int64_t now_us);
/* What the model was told of a change. record->session is the transaction or script that it is a part of; 0: none. */
void kept_note(struct kept *kept, struct kept_change change, const struct tape_record *record);

/* The last epoch in which something was changed; 0: none. */
uint64_t kept_last(const struct kept *kept);
/* UINT64_MAX: its unit has not ended. 0: no change. */
uint64_t kept_epoch(const struct kept *kept, struct kept_change change);
/* The first epoch behind this one in which something was changed, and when it was first; UINT64_MAX: there is none. */
uint64_t kept_next(const struct kept *kept, uint64_t epoch, int64_t *at_us);

/* The model becomes what it was at the end of the epoch; later changes are forgotten. `tape`: gets the same records;
 * may be NULL. NULL, or what is wrong with it: the epoch was no state of the node, or has half of a transaction. */
const char *kept_recover(struct kept *kept, struct model *model, uint64_t epoch, FILE *tape);

#endif
