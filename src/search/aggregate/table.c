/* See table.h. */
#include "search/aggregate/table.h"

#include <math.h>

#include "base/hash.h"
#include "base/number.h"

#define PAGE_BYTES 4096U

struct pages pages_of(size_t item_size)
{
    struct pages pages = {.item_size = (uint32_t)item_size};
    while ((item_size ? item_size : 1) << (pages.shift + 1) <= PAGE_BYTES) pages.shift++;
    return pages;
}

bool pages_reserve(struct pages *pages, struct search_arena *arena, size_t count)
{
    if (count > INT32_MAX) return false;
    while ((size_t)pages->page_count << pages->shift < count) {
        char *page = search_alloc(arena, (size_t)1 << pages->shift, pages->item_size);
        if (!page || !search_grow(arena, (void *)&pages->pages, pages->page_count, sizeof page)) return false;
        pages->pages[pages->page_count++] = page;
    }
    return true;
}

void *pages_push(struct pages *pages, struct search_arena *arena)
{
    return pages_reserve(pages, arena, pages->count + 1) ? pages_at(pages, pages->count++) : NULL;
}

bool order_push(struct pages *order, struct search_arena *arena, uint32_t row)
{
    uint32_t *item = pages_push(order, arena);
    if (item) *item = row;
    return item != NULL;
}

struct table_cell table_pack(struct search_value value)
{
    if (value.kind == SEARCH_NULL) return (struct table_cell){.kind = SEARCH_NULL};
    if (value.kind == SEARCH_NUMBER)
        return (struct table_cell){.kind = SEARCH_NUMBER, .number = value.number};
    if (value.kind == SEARCH_LIST)
        return (struct table_cell){
            .kind = SEARCH_LIST, .pointer = value.list.items, .len = (uint32_t)value.list.count};
    CHECK(value.string.len <= UINT32_MAX);
    return (struct table_cell){.kind = SEARCH_STRING,
                               .pointer = value.string.len ? value.string.ptr : "",
                               .len = (uint32_t)value.string.len};
}

struct search_value table_unpack(struct table_cell cell)
{
    switch (cell.kind) {
    case SEARCH_NUMBER: return value_of_number(cell.number);
    case SEARCH_STRING: return value_of_string((struct slice){cell.pointer, cell.len});
    case SEARCH_LIST: return (struct search_value){.kind = SEARCH_LIST, .list = {cell.pointer, cell.len}};
    default: return value_null();
    }
}

bool value_to_number(struct search_value value, double *number)
{
    *number = value.kind == SEARCH_NUMBER ? value.number : NAN;
    if (value.kind == SEARCH_STRING) return number_parse_double(value.string.ptr, value.string.len, number);
    return value.kind == SEARCH_NUMBER;
}

int64_t value_work(struct search_value value)
{
    int64_t work = 2;
    if (value.kind == SEARCH_STRING) work += (int64_t)(value.string.len / 8);
    if (value.kind == SEARCH_LIST)
        for (size_t i = 0; i < value.list.count; i++) work += value_work(value.list.items[i]);
    return work;
}

uint64_t value_hash(struct search_value value, uint64_t seed)
{
    if (value.kind == SEARCH_STRING) return hash_bytes(value.string.ptr, value.string.len, seed);
    if (value.kind == SEARCH_NUMBER && !isnan(value.number)) {
        const double number = value.number == 0 ? 0 : value.number; /* -0 equals 0 */
        uint64_t bits;
        memcpy(&bits, &number, sizeof bits);
        return hash_bytes(&bits, sizeof bits, seed);
    }
    if (value.kind == SEARCH_LIST)
        for (size_t i = 0; i < value.list.count; i++) seed = value_hash(value.list.items[i], seed);
    return seed + 1;
}
