/* save: a partition becomes a part of the log's image, some at a time, by whoever holds it. What is changed
 * in it meanwhile is told to the image, too. See store/replay/image.h and log.h. Tests:
 * test/unit/persist/log_test.c. */
#ifndef WEFT_PERSIST_WAL_SAVE_H
#define WEFT_PERSIST_WAL_SAVE_H

#include "crdt/journal/journal.h"
#include "persist/wal/log.h"
#include "record/load_record.h"
#include "script/sources.h"
#include "store/home.h"
#include "store/replay/image.h"

/* Of each partition: its holder's. */
struct log_saves {
    struct log_save *under_way[PARTITION_COUNT]; /* NULL: none */
    _Atomic uint32_t under_way_count;
    _Atomic uint32_t done[PARTITION_COUNT]; /* the last round that it is in; anybody may look */
    struct crdt_node *crdt;                 /* of a cluster member, whose files are dotted; else NULL */
    const struct script_sources *libraries; /* or NULL */
    const struct load_record *load;         /* or NULL */
    struct log_journal {
        struct journal wal;
        bool is_repairing; /* between a repair's BEGIN and its END, where no snapshot may look */
        char padding[64];  /* neighbours have other holders */
    } journals[PARTITION_COUNT];
};

/* Goes on with it, between units. True: it is done, or there was no memory, and the image fails. */
bool log_save_some(struct log *log, struct log_saves *saves, struct partition *partition, uint32_t round);
/* It has changed. True: the log is to be woken when the partition is not held any more. */
bool log_save_tell(struct log *log, struct log_saves *saves, const struct record *record);
static inline bool log_save_follow(struct log *log, struct log_saves *saves, const struct record *record)
{
    return UNLIKELY(saves->under_way[record->partition] != NULL) && log_save_tell(log, saves, record);
}
/* The home keys come first in the part of HOME_PARTITION, which the caller of these three holds. Returns the
 * partition whose sibling is next; -1: none is. */
int log_save_next_sibling(const struct log_saves *saves);
/* That partition is locked too, and the store has been flushed since. */
void log_save_sibling(struct log *log, struct log_saves *saves, struct store_env *env);
bool log_save_home_changes(struct log *log, struct log_saves *saves); /* returns like log_save_tell() */
/* Between atomic operations: may log_save_some() be called? */
static inline bool log_save_can_go_on(const struct log_saves *saves, const struct partition *partition)
{
    if (partition->id == HOME_PARTITION && partition->sibling &&
        home_store_of(partition->sibling)->is_switching)
        return false;
    return !partition_is_cut(partition) && !saves->journals[partition->id].is_repairing;
}
/* Frees the partition's part of a snapshot that has been given up, if there is one. */
void log_save_drop_if_over(struct log *log, struct log_saves *saves, uint16_t partition);
void log_saves_free(struct log *log, struct log_saves *saves);

#endif
