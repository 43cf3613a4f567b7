/* Keeps a partition's parts of all indexes equal to its keys.
 *
 * The store's hook (store/derived.h) removes a deleted key at once, and only *marks* a written one, since a
 * command may change it many times. Marked keys are indexed at the end of the iteration, or by a query that
 * comes first. A part is built by a scan in slices. When a flush, a failed allocation or too many marks make
 * it useless, it is *discarded*: freed in slices, and built anew. So indexing never fails a write. The same
 * shrinks a part that has lost most of its documents.
 *
 * Work is counted in units of about 10 ns. Threading: the partition's holder. */
#ifndef WEFT_SEARCH_INDEX_UPKEEP_H
#define WEFT_SEARCH_INDEX_UPKEEP_H

#include "search/index/part.h"
#include "store/keyspace.h"

/* The partitions, by index, that need upkeep. Any thread. */
struct upkeep_flags {
    _Atomic uint64_t words[KEYSPACE_PARTITIONS_MAX / 64];
    _Atomic int64_t discarded_parts; /* whose memory is about to be freed */
};

static inline void upkeep_flag(struct upkeep_flags *flags, unsigned index)
{
    atomic_fetch_or(&flags->words[index / 64], UINT64_C(1) << index % 64);
}

struct upkeep_counts {
    int64_t documents, failures, bytes;
};

/* Once for each partition, before the others. False: no memory. */
bool upkeep_attach(struct partition *partition, struct upkeep_flags *flags);

enum upkeep_result { UPKEEP_DONE, UPKEEP_MORE, UPKEEP_NEEDS_ROOM, UPKEEP_NO_MEMORY };

struct upkeep_step {
    struct index_tools *tools;
    int64_t work;   /* that is left */
    bool may_build; /* false: there is no room below maxmemory */
};

/* UPKEEP_DONE: *part has exactly the documents of now. It is valid until the partition changes. */
enum upkeep_result upkeep_update(struct partition *partition, const struct definition *index,
                                 struct upkeep_step *step, struct index_part **part);
/* Indexes the marked keys, and frees discarded parts. False: there is more to free. */
bool upkeep_tidy(struct partition *partition, struct upkeep_step *step);
void upkeep_discard(struct partition *partition, const struct definition *index);

struct index_part *upkeep_find(const struct partition *partition,
                               const struct definition *index); /* or NULL */
/* While it stays the same, no built part gains a term. 0: that is unknown until its next update. */
uint64_t upkeep_version(const struct partition *partition);
struct upkeep_counts upkeep_take_changes(struct partition *partition); /* since the last call */

#endif
