/* See stream_idle.h. Whenever twice the wanted number is gathered, the later half is dropped: O(n log
 * most). */
#include "types/stream_idle.h"

#include <stdlib.h>

static int compare(const void *left, const void *right)
{
    const struct stream_idle *a = left;
    const struct stream_idle *b = right;
    if (a->is_released != b->is_released) return a->is_released ? -1 : 1;
    if (a->delivered_ms != b->delivered_ms) return a->delivered_ms < b->delivered_ms ? -1 : 1;
    return stream_id_compare(a->id, b->id);
}

static size_t keep_first(struct stream_idle_search *search, size_t count)
{
    if (count > 1) qsort(search->found, count, sizeof *search->found, compare);
    return count < search->most ? count : search->most;
}

size_t stream_find_idle(const struct value *stream, const struct zset_tree *tree,
                        struct stream_idle_search *search)
{
    struct zset_tree_pos pos;
    struct stream_entry entry;
    size_t count = 0;
    bool has_dropped = false;
    search->next_ms = search->earliest_ms = INT64_MAX;
    if (tree->count == 0) return 0;
    CHECK(search->most > 0);
    zset_tree_seek(tree, stream->slab, 0, &pos);
    do {
        const struct stream_pending *pending = slab_ptr(stream->slab, zset_tree_item(&pos));
        const struct stream_consumer *consumer = stream_pending_consumer(stream, pending);
        const struct stream_idle each = {stream_pending_id(pending), pending->delivered_ms,
                                         consumer->is_released};
        const int64_t time_ms = each.is_released ? 0 : each.delivered_ms;
        if (consumer == search->ignored) continue;
        if (time_ms < search->earliest_ms) search->earliest_ms = time_ms;
        if (time_ms > search->until_ms) {
            if (time_ms < search->next_ms) search->next_ms = time_ms;
            continue;
        }
        if (has_dropped && compare(&each, &search->found[search->most - 1]) > 0) continue;
        if (!search->takes_deleted && !stream_find(stream, each.id, &entry)) continue;
        search->found[count++] = each;
        if (count < 2 * search->most) continue;
        count = keep_first(search, count);
        has_dropped = true;
    } while (zset_tree_next(&pos));
    return keep_first(search, count);
}

size_t stream_group_find_idle(const struct value *stream, struct stream_group *group,
                              struct stream_idle_search *search)
{
    if (group->earliest_ms > search->until_ms) {
        search->next_ms = search->earliest_ms = group->earliest_ms;
        return 0;
    }
    const size_t count = stream_find_idle(stream, &group->pending, search);
    group->earliest_ms = search->earliest_ms;
    return count;
}
