/* See sort.h. */
#include "search/aggregate/sort.h"

#include "search/text/character.h"

#define UNICODE_END 0x110000

/* A byte that is not UTF-8 comes after all characters. */
static int32_t take_lower(struct slice *text)
{
    int32_t code;
    const uint8_t first = (uint8_t)*text->ptr;
    const size_t len = character_read(text->ptr, text->ptr + text->len, &code);
    *text = (struct slice){text->ptr + len, text->len - len};
    if (first < 0x80) return (int32_t)lower_8(first);
    return code < 0 ? UNICODE_END + first : utf8proc_tolower(code);
}

static int compare_without_case(struct slice a, struct slice b)
{
    while (a.len && b.len) {
        const int order = take_lower(&a) - take_lower(&b);
        if (order) return order;
    }
    return (a.len > 0) - (b.len > 0);
}

int sort_compare(const struct sort_key *key, struct search_value a, struct search_value b)
{
    const bool folds = key->ignores_case && a.kind == SEARCH_STRING && b.kind == SEARCH_STRING;
    const int order = folds ? compare_without_case(a.string, b.string) : search_value_compare(&a, &b);
    const bool reverses = key->is_descending && a.kind != SEARCH_NULL && b.kind != SEARCH_NULL;
    return reverses ? (order < 0) - (order > 0) : order;
}

static bool comes_before(const struct row_sort *sort, const struct pages *table, uint32_t row, uint32_t other,
                         struct aggregate_run *run)
{
    for (const struct sort_key *key = sort->keys; key < sort->keys + sort->key_count; key++) {
        const struct search_value a = table_get(table, row, key->slot),
                                  b = table_get(table, other, key->slot);
        const int order = sort_compare(key, a, b);
        run->work -= value_work(a) + value_work(b);
        if (order) return order < 0;
    }
    return false;
}

/* Stops after `wanted` rows, which makes the whole sort cost n log(wanted). */
static bool merge_some(struct row_sort *sort, const struct pages *table, const struct pages *from,
                       struct pages *to, struct aggregate_run *run)
{
    const uint64_t middle = min_u64(sort->start + sort->width, from->count);
    const uint64_t end = min_u64(middle + sort->width, from->count);
    while (sort->left + sort->right < min_u64(end - sort->start, sort->wanted)) {
        if (!run_may_continue(run)) return false;
        const uint32_t left = sort->start + sort->left, right = middle + sort->right,
                       out = left + sort->right;
        if (!pages_reserve(to, run->arena, (size_t)out + 1)) return run_lack_memory(run);
        const bool takes_right =
            left == middle ||
            (right < end && comes_before(sort, table, *order_at(from, right), *order_at(from, left), run));
        *order_at(to, out) = *order_at(from, takes_right ? right : left);
        sort->right += takes_right;
        sort->left += !takes_right;
        run->work--;
    }
    sort->start = end;
    sort->left = sort->right = 0;
    return true;
}

struct row_sort sort_begin(const struct sort_key *keys, size_t key_count, uint64_t wanted)
{
    return (struct row_sort){.keys = keys, .key_count = key_count, .wanted = wanted, .width = 1};
}

bool sort_some(struct row_sort *sort, const struct pages *table, struct pages *order, struct pages *spare,
               struct aggregate_run *run)
{
    CHECK(sort->width > 0);
    for (; sort->wanted && sort->width < order->count; sort->width *= 2, sort->start = 0) {
        while (sort->start < order->count)
            if (!merge_some(sort, table, order, spare, run)) return false;
        const struct pages merged = *spare;
        *spare = *order;
        *order = merged;
        order->count = spare->count;
    }
    return true;
}
