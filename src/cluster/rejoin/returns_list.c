/* See returns_list.h. */
#include "cluster/rejoin/returns_list.h"

#include <stdlib.h>

#include "base/hash.h"
#include "types/list.h"

struct tally {
    uint64_t sum;
    int64_t count;
    uint32_t ahead; /* how often it is still to come */
};

struct tallies {
    struct tally *items; /* sorted; of equal ones always the same is found */
    size_t count;
};

static uint64_t sum_of(struct slice element)
{
    return hash_bytes(element.ptr, element.len, 0);
}

static int compare_tallies(const void *a, const void *b)
{
    return memcmp(a, b, sizeof(uint64_t));
}

static struct tally *find(const struct tallies *all, uint64_t sum)
{
    return bsearch(&sum, all->items, all->count, sizeof *all->items, compare_tallies);
}

static void count_up(const struct tallies *all, uint64_t sum, int more)
{
    struct tally *tally = find(all, sum);
    if (tally) tally->count += more;
}

void returns_keep_pushes(struct reply *out, const struct entry *entry, const struct record *first,
                         const struct record *end)
{
    struct list_iter iter;
    struct slice element;
    struct tallies all = {calloc((size_t)(end - first), sizeof *all.items), 0};
    out->failed |= !all.items;
    if (!all.items) return;
    for (const struct record *c = first; c < end; c++)
        if (recall_kind(c) == RECALL_PUSH) all.items[all.count++].sum = sum_of(c->args[1]);
    qsort(all.items, all.count, sizeof *all.items, compare_tallies);
    for (list_iter_seek(&entry->value, 0, &iter); all.count && list_iter_next(&iter, &element);)
        count_up(&all, sum_of(element), 1);
    for (const struct record *c = first; c < end; c++)
        if (recall_kind(c) == RECALL_PUSH) count_up(&all, sum_of(c->args[1]), -1);
    for (const struct record *c = first; c < end; c++) /* of equal ones the newest */
        if (recall_kind(c) == RECALL_PUSH && find(&all, sum_of(c->args[1]))->count++ >= 0) recall_put(out, c);
    free(all.items);
}

void returns_keep_left(struct reply *out, const struct entry *entry, uint64_t stamp)
{
    struct reply sums = {0};
    struct list_iter iter;
    struct slice element;
    if (entry->item) list_iter_seek(&entry->value, 0, &iter);
    while (entry->item && list_iter_next(&iter, &element))
        reply_raw(&sums, &(uint64_t){sum_of(element)}, sizeof(uint64_t));
    out->failed |= sums.failed;
    recall_add(out, &entry->key, RECORD_LIST_REMOVE,
               &(struct slice){sums.begin ? sums.begin : "", reply_len(&sums)}, 1, stamp);
    reply_free(&sums);
}

static struct slice behind_first(struct slice sums)
{
    return (struct slice){sums.ptr + sizeof(uint64_t), sums.len - sizeof(uint64_t)};
}

/* How often each element was left, of those that the others have got. *left: their sums, in their order, and
 * those of pushes behind them. False: no memory. */
static bool count_left(struct tallies *all, struct slice *left, const struct record *first,
                       const struct record *end, const struct stamp_seen *known)
{
    struct slice sums = {0};
    for (const struct record *c = first; c < end; c++)
        if (c->op == RECORD_LIST_REMOVE) sums = c->args[0];
    *left = sums;
    all->count = sums.len / sizeof(uint64_t);
    all->items = calloc(all->count + 1, sizeof *all->items);
    if (!all->items) return false;
    for (size_t i = 0; i < all->count; i++)
        memcpy(&all->items[i].sum, sums.ptr + i * sizeof(uint64_t), sizeof(uint64_t));
    qsort(all->items, all->count, sizeof *all->items, compare_tallies);
    for (size_t i = 0; i < all->count; i++) count_up(all, all->items[i].sum, 1);
    for (const struct record *c = first; c < end; c++) {
        if (recall_kind(c) != RECALL_PUSH || stamp_was_seen(known, c->stamp)) continue;
        count_up(all, sum_of(c->args[1]), -1);
        if (record_arg_int(c, 0) == 0 && left->len) *left = behind_first(*left);
    }
    return true;
}

/* Counts say how many of equal elements go. Where there is a choice, that one stays which is next in
 * `left`. */
static bool goes(const struct tallies *all, struct slice *left, struct slice element)
{
    const uint64_t sum = sum_of(element);
    struct tally *tally = find(all, sum);
    if (!tally) return true;
    bool is_next = left->len && !memcmp(left->ptr, &sum, sizeof sum);
    bool is_surplus = tally->count < 0 && (!is_next || tally->ahead <= -tally->count);
    tally->ahead--;
    tally->count += is_surplus;
    if (is_next && !is_surplus) *left = behind_first(*left);
    return is_surplus;
}

static void plan_removal(struct reply *out, const struct entry *entry, int64_t index, int64_t count)
{
    if (count)
        recall_add(out, &entry->key, RECORD_LIST_REMOVE,
                   (struct slice[]){record_int(&index), record_int(&count)}, 2, STAMP_NEVER);
}

void returns_plan_removals(struct reply *out, const struct entry *entry, const bool *is_new,
                           const struct record *first, const struct record *end,
                           const struct stamp_seen *known)
{
    struct tallies all;
    struct list_iter iter;
    struct slice element, left;
    int64_t stay = 0, go = 0;
    if (!count_left(&all, &left, first, end, known)) {
        out->failed = true;
        return;
    }
    list_iter_seek(&entry->value, 0, &iter);
    for (size_t i = 0; list_iter_next(&iter, &element); i++) {
        struct tally *tally = is_new[i] ? NULL : find(&all, sum_of(element));
        if (tally) *tally = (struct tally){tally->sum, tally->count - 1, tally->ahead + 1};
    }
    list_iter_seek(&entry->value, 0, &iter);
    for (size_t i = 0; list_iter_next(&iter, &element); i++) {
        if (!is_new[i] && goes(&all, &left, element)) {
            go++;
            continue;
        }
        plan_removal(out, entry, stay++, go);
        go = 0;
    }
    plan_removal(out, entry, stay, go);
    free(all.items);
}
