/* tally: the heaviest of a stream of names, by three measures at once, in fixed memory.
 *
 * A name's hash chooses one of 128 sets of four places. A name that has no place takes that of the set's
 * lightest, and inherits its weight (Metwally, Agrawal, El Abbadi: "Efficient computation of frequent and
 * top-k elements in data streams", 2005), so a set's places cannot all be kept by names that were heavy once.
 * Weight is the share of each measure's total, added up. What is told of a name is only what it has brought
 * itself since it got its place.
 *
 * Invariants
 *  Y1 No sum is ever too high.
 *  Y2 A name that weighs more than a quarter of its set has a place: one with 0.2 % of every measure, or
 *     0.6 % of one, if it is the only heavy one there. Beside others it needs more.
 *
 * Pure. Tests: test/unit/telemetry/tally_test.c. */
#ifndef WEFT_SHARD_METER_TALLY_H
#define WEFT_SHARD_METER_TALLY_H

#include <stdint.h>

#include "base/slice.h"

#define TALLY_MEASURES 3 /* the first counts: it is never 0 */
#define TALLY_NAME_MAX 123
#define TALLY_SETS     128
#define TALLY_WAYS     4
#define TALLY_ITEMS    (TALLY_SETS * TALLY_WAYS)
#define TALLY_FOLD_MAX 128

struct tally_item {
    uint64_t hash; /* of the whole name; with `db` it tells items apart */
    uint64_t sums[TALLY_MEASURES];
    uint32_t evidence; /* of the sums: the caller's, added up as far as it goes */
    uint32_t name_len; /* of the whole name */
    uint8_t db;
    char name[TALLY_NAME_MAX];
};

/* All zeros: empty. */
struct tally {
    uint64_t totals[TALLY_MEASURES];
    struct tally_set {
        uint64_t tags[TALLY_WAYS];
        double weights[TALLY_WAYS];
    } sets[TALLY_SETS];
    struct tally_item items[TALLY_ITEMS]; /* sums[0] == 0: free */
};

void tally_clear(struct tally *tally);
/* Returns the item if it is a new one, which the caller has to name; else NULL. */
struct tally_item *tally_add(struct tally *tally, uint64_t hash, uint8_t db,
                             const uint64_t amounts[TALLY_MEASURES], uint32_t evidence);
void tally_set_name(struct tally_item *item, struct slice name);

/* As much of it as is kept. */
static inline struct slice tally_name(const struct tally_item *item)
{
    return (struct slice){item->name, item->name_len < TALLY_NAME_MAX ? item->name_len : TALLY_NAME_MAX};
}

/* Adds the items of `from`, which are all different, to a list of `count`; returns its new length. Beyond
 * `max`, at most TALLY_FOLD_MAX, those stay that have the greatest share of any of the `totals`. */
size_t tally_fold(struct tally_item *into, size_t count, size_t max, const struct tally_item *from,
                  size_t from_count, const uint64_t totals[TALLY_MEASURES]);
void tally_add_sums(uint64_t into[TALLY_MEASURES], const uint64_t from[TALLY_MEASURES]);
void tally_sort(struct tally_item *items, size_t count, int measure); /* the greatest first */

#endif
