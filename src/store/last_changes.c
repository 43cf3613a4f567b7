/* See last_changes.h. */
#include "store/last_changes.h"

#include <stdlib.h>

#include "base/mutant.h"

void last_changes_start(struct partition *partition, uint64_t position)
{
    DCHECK(!partition->last_changes);
    partition->last_changes = calloc(1, sizeof *partition->last_changes);
    last_changes_note_all(partition);
    last_changes_stamp(partition, position);
}

void last_changes_stop(struct partition *partition)
{
    free(partition->last_changes);
    partition->last_changes = NULL;
}

static uint64_t slot_bit(const struct partition *partition, struct slice name)
{
    return UINT64_C(1) << key_hash(partition->env, name) % LAST_CHANGES_SLOTS;
}

void last_changes_note_key(struct partition *partition, struct slice name)
{
    if (partition->last_changes) partition->last_changes->writes.open |= slot_bit(partition, name);
}

void last_changes_note_all(struct partition *partition)
{
    if (partition->last_changes) partition->last_changes->writes.open = UINT64_MAX;
}

static bool mutant_skips(const struct partition *partition, const struct record *record)
{
    if (MUTANT(reads_uncommitted_write)) return partition->has_one_writer && record->op != RECORD_KEY_DELETE;
    if (MUTANT(reads_uncommitted_deletion))
        return partition->has_one_writer && record->op == RECORD_KEY_DELETE;
    if (MUTANT(reads_unsynced_write)) return !partition->has_one_writer && record->op != RECORD_KEY_DELETE;
    if (MUTANT(reads_unsynced_deletion)) return !partition->has_one_writer && record->op == RECORD_KEY_DELETE;
    return false;
}

void last_changes_note_record(struct partition *partition, const struct record *record)
{
    DCHECK(record->partition_index == partition->index);
    if (mutant_skips(partition, record)) return;
    if (record->op == RECORD_FLUSH || record->op == RECORD_SWAP)
        last_changes_note_all(partition);
    else if (record->op == RECORD_KEY_DELETE && partition->last_changes)
        partition->last_changes->deletions.open |= slot_bit(partition, record->key);
    else
        last_changes_note_key(partition, record->key);
}

static void stamp_slots(struct last_change_slots *slots, uint64_t position)
{
    for (; slots->open; slots->open &= slots->open - 1) {
        uint64_t *slot = &slots->positions[__builtin_ctzll(slots->open)];
        if (position > *slot) *slot = position;
    }
}

void last_changes_stamp(struct partition *partition, uint64_t position)
{
    if (!partition->last_changes) return;
    stamp_slots(&partition->last_changes->writes, position);
    stamp_slots(&partition->last_changes->deletions, position);
}

uint64_t last_changes_find(const struct partition *partition, uint64_t hash, bool may_be_absent)
{
    const struct last_changes *table = partition->last_changes;
    if (!table) return UINT64_MAX;
    const uint64_t written = table->writes.positions[hash % LAST_CHANGES_SLOTS];
    const uint64_t deleted = may_be_absent ? table->deletions.positions[hash % LAST_CHANGES_SLOTS] : 0;
    return written > deleted ? written : deleted;
}
