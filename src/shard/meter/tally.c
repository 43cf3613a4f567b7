/* The heaviest names of a stream; see tally.h. */
#include "shard/meter/tally.h"

#include <stdlib.h>
#include <string.h>
#include "base/check.h"

/* Signed: that takes one instruction. */
static inline double real(uint64_t number)
{
    return (double)(int64_t)number;
}

void tally_clear(struct tally *tally)
{
    if (tally->totals[0]) memset(tally, 0, sizeof *tally);
}

void tally_add_sums(uint64_t into[TALLY_MEASURES], const uint64_t from[TALLY_MEASURES])
{
    into[0] += from[0];
    into[1] += from[1];
    into[2] += from[2];
}

/* In units of the first measure, so that what came early, when the totals were small, counts no more than
 * what comes late. */
static double weight_of(const uint64_t amounts[TALLY_MEASURES], const uint64_t totals[TALLY_MEASURES])
{
    double others = real(amounts[1]) / real(totals[1] + 1) + real(amounts[2]) / real(totals[2] + 1);
    return real(amounts[0]) + others * real(totals[0]);
}

static inline void add_to_item(struct tally_item *item, const uint64_t amounts[TALLY_MEASURES],
                               uint32_t evidence)
{
    tally_add_sums(item->sums, amounts);
    if (__builtin_add_overflow(item->evidence, evidence, &item->evidence)) item->evidence = UINT32_MAX;
}

struct tally_item *tally_add(struct tally *tally, uint64_t hash, uint8_t db,
                             const uint64_t amounts[TALLY_MEASURES], uint32_t evidence)
{
    DCHECK(amounts[0] > 0);
    uint64_t tag = (hash ^ (uint64_t)db << 1) | 1; /* never that of a free place */
    unsigned index = (unsigned)(hash >> 16) % TALLY_SETS, lightest = 0;
    struct tally_set *set = &tally->sets[index];
    struct tally_item *items = &tally->items[index * TALLY_WAYS];
    tally_add_sums(tally->totals, amounts);
    double weight = weight_of(amounts, tally->totals);
#pragma GCC unroll 4
    for (unsigned way = 0; way < TALLY_WAYS; way++) {
        if (set->tags[way] != tag) continue;
        set->weights[way] += weight;
        add_to_item(&items[way], amounts, evidence);
        return NULL;
    }
#pragma GCC unroll 4
    for (unsigned way = 1; way < TALLY_WAYS; way++)
        if (set->weights[way] < set->weights[lightest]) lightest = way;
    struct tally_item *item = &items[lightest];
    set->tags[lightest] = tag;
    set->weights[lightest] += weight;
    item->hash = hash;
    item->db = db;
    item->evidence = evidence;
    memcpy(item->sums, amounts, sizeof item->sums);
    return item;
}

void tally_set_name(struct tally_item *item, struct slice name)
{
    item->name_len = (uint32_t)name.len;
    if (name.len) memmove(item->name, name.ptr, tally_name(item).len);
}

/* ---- lists ---- */

static double share_of(const struct tally_item *item, const double per_total[TALLY_MEASURES])
{
    double most = 0;
    for (int i = 0; i < TALLY_MEASURES; i++) {
        double share = real(item->sums[i]) * per_total[i];
        if (share > most) most = share;
    }
    return most;
}

static size_t least_of(const double *shares, size_t count)
{
    size_t least = 0;
    double its_share = shares[0];
    for (size_t i = 1; i < count; i++)
        if (UNLIKELY(shares[i] < its_share)) its_share = shares[least = i];
    return least;
}

size_t tally_fold(struct tally_item *into, size_t count, size_t max, const struct tally_item *from,
                  size_t from_count, const uint64_t totals[TALLY_MEASURES])
{
    CHECK(count <= max && max > 0 && max <= TALLY_FOLD_MAX);
    double per_total[TALLY_MEASURES], shares[TALLY_FOLD_MAX];
    for (int i = 0; i < TALLY_MEASURES; i++) per_total[i] = 1 / real(totals[i] + 1);
    for (size_t i = 0; i < count; i++) shares[i] = share_of(&into[i], per_total);
    size_t known = count, least = SIZE_MAX; /* not looked for yet */
    for (const struct tally_item *item = from; item < from + from_count; item++) {
        if (!item->sums[0]) continue;
        size_t at = 0;
        while (at < known && (into[at].hash != item->hash || into[at].db != item->db)) at++;
        if (at < known) {
            add_to_item(&into[at], item->sums, item->evidence);
        } else if (count < max) {
            into[at = count++] = *item;
        } else {
            if (least == SIZE_MAX) least = least_of(shares, count);
            if (share_of(item, per_total) <= shares[least]) continue;
            into[at = least] = *item;
        }
        shares[at] = share_of(&into[at], per_total);
        if (at == least) least = SIZE_MAX;
    }
    return count;
}

/* By insertion: lists are short. Equal ones stay in their order. */
void tally_sort(struct tally_item *items, size_t count, int measure)
{
    for (size_t i = 1; i < count; i++) {
        struct tally_item item = items[i];
        size_t at = i;
        while (at > 0 && items[at - 1].sums[measure] < item.sums[measure]) at--;
        memmove(&items[at + 1], &items[at], (i - at) * sizeof item);
        items[at] = item;
    }
}
