/* See hits.h. */
#include "search/run/hits.h"

#include <stdlib.h>

#include "base/varint.h"

#define MALLOC_BYTES 16U
#define COMPARE_WORK 3

void hit_write_value(struct buffer *out, struct search_value value)
{
    uint8_t head[1 + VARINT_MAX] = {value.kind};
    const uint8_t *end = value.kind == SEARCH_STRING ? varint_put(head + 1, value.string.len) : head + 1;
    DCHECK(value.kind != SEARCH_LIST);
    buffer_append(out, head, (size_t)(end - head));
    if (value.kind == SEARCH_NUMBER) buffer_append(out, &value.number, sizeof value.number);
    if (value.kind == SEARCH_STRING) buffer_append(out, value.string.ptr, value.string.len);
}

bool hit_read_value(struct slice *rest, struct search_value *value)
{
    *value = (struct search_value){0};
    if (!rest->len || (uint8_t)rest->ptr[0] >= SEARCH_LIST) return false;
    value->kind = (uint8_t)rest->ptr[0];
    uint64_t len = value->kind == SEARCH_NUMBER ? sizeof value->number : 0;
    const int prefix =
        value->kind == SEARCH_STRING ? varint_get((const uint8_t *)rest->ptr + 1, rest->len - 1, &len) : 0;
    if ((value->kind == SEARCH_STRING && prefix <= 0) || len > rest->len - 1 - (size_t)prefix) return false;
    const char *bytes = rest->ptr + 1 + prefix;
    if (value->kind == SEARCH_NUMBER) memcpy(&value->number, bytes, sizeof value->number);
    if (value->kind == SEARCH_STRING) value->string = (struct slice){bytes, len};
    *rest = (struct slice){bytes + len, rest->len - 1 - (size_t)prefix - len};
    return true;
}

/* ---- the order ---- */

static int compare_values(const struct hit *a, const struct hit *b, bool is_descending)
{
    struct slice rests[2] = {a->values, b->values};
    struct search_value x;
    struct search_value y;
    hit_read_value(&rests[0], &x);
    hit_read_value(&rests[1], &y);
    const int order = search_value_compare(&x, &y);
    return is_descending && x.kind != SEARCH_NULL && y.kind != SEARCH_NULL ? -order : order;
}

static bool is_before(const struct hits *hits, const struct hit *a, const struct hit *b)
{
    if (hits->order == BY_SCORE && a->score != b->score) return a->score > b->score;
    if (hits->order == BY_DISTANCE && a->distance != b->distance) return a->distance < b->distance;
    const int order = hits->order >= BY_VALUE ? compare_values(a, b, hits->order == BY_VALUE_DESCENDING) : 0;
    return (order ? order : slice_compare(a->key, b->key)) < 0;
}

/* Returns the levels that it has passed. */
static int sift_down(const struct hits *hits, size_t at)
{
    struct hit *hit = hits->items[at];
    int levels = 1;
    for (size_t child = 2 * at + 1; child < hits->unsorted; at = child, child = 2 * at + 1, levels++) {
        child += child + 1 < hits->unsorted && is_before(hits, hits->items[child], hits->items[child + 1]);
        if (!is_before(hits, hit, hits->items[child])) break;
        hits->items[at] = hits->items[child];
    }
    hits->items[at] = hit;
    return levels;
}

/* ---- memory ---- */

static size_t hit_bytes(const struct hit *hit)
{
    return sizeof *hit + hit->key.len + hit->values.len;
}

static struct hit *copy_hit(const struct hits *hits, const struct hit *hit)
{
    if (!search_charge(hits->arena, hit_bytes(hit) + MALLOC_BYTES)) return NULL;
    struct hit *copy = malloc(hit_bytes(hit));
    if (!copy) return NULL;
    char *bytes = (char *)(copy + 1);
    *copy = *hit;
    copy->key.ptr = memcpy(bytes, hit->key.ptr, hit->key.len);
    copy->values.ptr = bytes + hit->key.len;
    if (hit->values.len) memcpy(bytes + hit->key.len, hit->values.ptr, hit->values.len);
    return copy;
}

static void free_hit(const struct hits *hits, struct hit *hit)
{
    search_refund(hits->arena, hit_bytes(hit) + MALLOC_BYTES);
    free(hit);
}

static bool reserve(struct hits *hits)
{
    const size_t more = hits->capacity / 2 + 16;
    if (hits->count < hits->capacity) return true;
    if (!search_charge(hits->arena, more * sizeof(struct hit *))) return false;
    struct hit **items =
        (struct hit **)realloc((void *)hits->items, (hits->capacity + more) * sizeof(struct hit *));
    if (!items) return false;
    hits->items = items;
    hits->capacity += more;
    return true;
}

/* ---- the heap ---- */

bool hits_want(const struct hits *hits, const struct hit *hit)
{
    return hits->count < hits->most || (hits->count && is_before(hits, hit, hits->items[0]));
}

bool hits_offer(struct hits *hits, const struct hit *hit)
{
    DCHECK(hits->unsorted == hits->count);
    if (!hits_want(hits, hit)) return true;
    const bool is_full = hits->count == hits->most;
    struct hit *copy = is_full || reserve(hits) ? copy_hit(hits, hit) : NULL;
    if (!copy) return false;
    if (is_full) {
        free_hit(hits, hits->items[0]);
        hits->items[0] = copy;
        sift_down(hits, 0);
        return true;
    }
    size_t at = hits->count++;
    for (; at && is_before(hits, hits->items[(at - 1) / 2], copy); at = (at - 1) / 2)
        hits->items[at] = hits->items[(at - 1) / 2];
    hits->items[at] = copy;
    hits->unsorted++;
    return true;
}

bool hits_sort_some(struct hits *hits, int64_t *work)
{
    while (hits->unsorted > 1 && *work > 0) {
        struct hit *worst = hits->items[0];
        hits->items[0] = hits->items[--hits->unsorted];
        hits->items[hits->unsorted] = worst;
        *work -= (int64_t)sift_down(hits, 0) * COMPARE_WORK;
    }
    return hits->unsorted <= 1;
}

void hits_keep(struct hits *hits, size_t count)
{
    size_t kept = 0;
    for (size_t i = 0; i < hits->count; i++) {
        if (kept < count && !hits->items[i]->is_stale)
            hits->items[kept++] = hits->items[i];
        else
            free_hit(hits, hits->items[i]);
    }
    hits->count = kept;
    hits->unsorted = 0;
}

void hits_reorder(struct hits *hits, enum hit_order order)
{
    hits->order = (uint8_t)order;
    hits->unsorted = hits->count;
    for (size_t at = hits->count / 2; at-- > 0;) sift_down(hits, at);
}

void hits_free(struct hits *hits)
{
    hits_keep(hits, 0);
    search_refund(hits->arena, hits->capacity * sizeof(struct hit *));
    free((void *)hits->items);
    hits->items = NULL;
    hits->capacity = 0;
}
