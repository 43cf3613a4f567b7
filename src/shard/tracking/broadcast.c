/* BCAST: the prefixes that clients have subscribed to, and the keys that have changed under them.
 *
 * A shard collects the names of the keys that it changes. Before it sends its replies it sorts them, and
 * queues one invalidation for each prefix and client. */
#include "shard/tracking/internal.h"

#include <stdlib.h>

#define CHANGES_MAX  (1U << 20) /* bytes; more are sent in several batches */
#define CHANGES_KEPT (16U << 10)
#define PREFIX_BYTES 64 /* that a subscription counts for, beside its name */
#define ALL_READERS  UINT64_MAX

/* In shard->tracking.changes, each is followed by its name. */
struct change_head {
    uint64_t silent_reader, last_reader;
    size_t len;
};

struct change {
    struct slice name;
    uint64_t silent_reader; /* it has made all changes of this key, and has NOLOOP; or 0 */
    uint64_t last_reader;   /* clients with a higher ID do not hear of it */
};

static int compare_names(struct slice a, struct slice b)
{
    const size_t common = a.len < b.len ? a.len : b.len;
    const int order = common ? memcmp(a.ptr, b.ptr, common) : 0;
    return order ? order : (a.len > b.len) - (a.len < b.len);
}

/* ---- sorted arrays ---- */

/* The buffer has room. */
static void insert_at(struct buffer *array, size_t index, const void *item, size_t size)
{
    char *at = array->begin + index * size;
    memmove(at + size, at, (size_t)(array->at - at));
    memcpy(at, item, size);
    array->at += size;
}

static void remove_at(struct buffer *array, size_t index, size_t size)
{
    char *at = array->begin + index * size;
    array->at -= size;
    memmove(at, at + size, (size_t)(array->at - at));
    if (!buffer_len(array)) buffer_free(array);
}

/* NULL: it is not there, and belongs at *index. */
static struct tracking_prefix *find_prefix(const struct buffer *prefixes, struct slice name, size_t *index)
{
    struct tracking_prefix **all = broadcast_prefixes(prefixes);
    size_t end = broadcast_prefix_count(prefixes);
    for (*index = 0; *index < end;) {
        const size_t middle = *index + (end - *index) / 2;
        if (compare_names(all[middle]->name, name) < 0)
            *index = middle + 1;
        else
            end = middle;
    }
    return *index < broadcast_prefix_count(prefixes) && slice_equal(all[*index]->name, name) ? all[*index]
                                                                                             : NULL;
}

/* ---- subscriptions; the prefixes are locked ---- */

static struct tracking_prefix *open_prefix(struct node *node, struct slice name)
{
    struct buffer *all = &node->tracking->prefixes;
    size_t index;
    struct tracking_prefix *prefix = find_prefix(all, name, &index);
    if (prefix) return buffer_room(&prefix->readers, sizeof(uint64_t)) ? prefix : NULL;
    prefix = calloc(1, sizeof *prefix + name.len);
    if (!prefix) return NULL;
    if (!buffer_room(&prefix->readers, sizeof(uint64_t)) || !buffer_room(all, sizeof(void *))) {
        buffer_free(&prefix->readers);
        free(prefix);
        return NULL;
    }
    if (name.len) memcpy(prefix->bytes, name.ptr, name.len);
    prefix->name = (struct slice){prefix->bytes, name.len};
    insert_at(all, index, (const void *)&prefix, sizeof(void *));
    atomic_fetch_add(&node->tracking_counts.prefixes, 1);
    return prefix;
}

static bool join(struct node *node, struct session *session, struct slice name, size_t index)
{
    struct session_tracking *own = &session->tracking;
    struct tracking_prefix *prefix =
        buffer_room(&own->prefixes, sizeof(void *)) ? open_prefix(node, name) : NULL;
    if (!prefix) return false;
    const size_t at =
        readers_search(readers_of(&prefix->readers), readers_count(&prefix->readers), session->id);
    insert_at(&prefix->readers, at, &session->id, sizeof session->id);
    insert_at(&own->prefixes, index, (const void *)&prefix, sizeof(void *));
    own->prefix_bytes += PREFIX_BYTES + name.len;
    return true;
}

static void leave(struct node *node, struct session *session, size_t index)
{
    struct session_tracking *own = &session->tracking;
    struct tracking_prefix *prefix = broadcast_prefixes(&own->prefixes)[index];
    const size_t at =
        readers_search(readers_of(&prefix->readers), readers_count(&prefix->readers), session->id);
    remove_at(&prefix->readers, at, sizeof session->id);
    remove_at(&own->prefixes, index, sizeof(void *));
    own->prefix_bytes -= PREFIX_BYTES + prefix->name.len;
    if (readers_count(&prefix->readers)) return;
    CHECK(find_prefix(&node->tracking->prefixes, prefix->name, &index) == prefix);
    remove_at(&node->tracking->prefixes, index, sizeof(void *));
    atomic_fetch_sub(&node->tracking_counts.prefixes, 1);
    free(prefix);
}

bool broadcast_subscribe(struct shard *shard, struct session *session, const struct slice *names,
                         size_t count)
{
    struct node *node = shard->node;
    bool *is_new = calloc(count, sizeof *is_new);
    bool works = is_new != NULL;
    size_t index;
    broadcast_send(shard); /* earlier changes are not for this client */
    io_mutex_lock(&node->tracking->prefix_lock);
    if (session->id > atomic_load(&node->tracking_counts.last_broadcast_reader))
        atomic_store(&node->tracking_counts.last_broadcast_reader, session->id);
    for (size_t i = 0; works && i < count; i++)
        if (!find_prefix(&session->tracking.prefixes, names[i], &index))
            works = is_new[i] = join(node, session, names[i], index);
    for (size_t i = 0; !works && is_new && i < count; i++)
        if (is_new[i] && find_prefix(&session->tracking.prefixes, names[i], &index))
            leave(node, session, index);
    io_mutex_unlock(&node->tracking->prefix_lock);
    free(is_new);
    /* After the count of prefixes has risen: see untrack_if_unused(). */
    KEYSPACE_EACH(partition, node->partitions)
        if (!atomic_load(&partition->is_tracked)) atomic_store(&partition->is_tracked, true);
    return works;
}

void broadcast_unsubscribe(struct shard *shard, struct session *session)
{
    struct tracking *tracking = shard->node->tracking;
    io_mutex_lock(&tracking->prefix_lock);
    for (size_t count = broadcast_prefix_count(&session->tracking.prefixes); count; count--)
        leave(shard->node, session, count - 1);
    io_mutex_unlock(&tracking->prefix_lock);
}

/* ---- changes ---- */

/* The newest connection that must hear of a change to this key. A slot's primary notifies all; another holder
 * notifies only connections old enough to have read the slot there. */
static uint64_t last_reader_of(const struct shard *shard, struct slice key)
{
    if (LIKELY(!shard->ctx.primary)) return ALL_READERS;
    const unsigned p = partition_of_key(key);
    if (bitmap_has(shard->ctx.primary, p)) return ALL_READERS;
    return atomic_load_explicit(&shard->node->last_stray_reader[p], memory_order_relaxed);
}

void broadcast_note(struct shard *shard, struct slice key, uint64_t silent_reader)
{
    struct buffer *changes = &shard->tracking.changes;
    const struct change_head head = {silent_reader, last_reader_of(shard, key), key.len};
    if (!head.last_reader) return;
    if (buffer_len(changes) >= CHANGES_MAX) broadcast_send(shard);
    shard->tracking.is_due = true;
    if (!buffer_room(changes, sizeof head + key.len)) {
        shard->tracking.has_changed_all = true;
        return;
    }
    buffer_append(changes, &head, sizeof head);
    buffer_append(changes, key.ptr, key.len);
}

static int compare_changes(const void *a, const void *b)
{
    return compare_names(((const struct change *)a)->name, ((const struct change *)b)->name);
}

/* Fills `out` with struct change, sorted, and each key once. Returns their number. */
static size_t sort_changes(const struct buffer *noted, struct buffer *out)
{
    for (const char *at = noted->begin; at < noted->at;) {
        struct change_head head;
        memcpy(&head, at, sizeof head);
        const struct change change = {{at + sizeof head, head.len}, head.silent_reader, head.last_reader};
        buffer_append(out, &change, sizeof change);
        at += sizeof head + head.len;
    }
    struct change *changes = (struct change *)(void *)out->begin;
    const size_t count = buffer_len(out) / sizeof *changes;
    size_t kept = 0;
    if (count) qsort(changes, count, sizeof *changes, compare_changes);
    for (size_t i = 0; i < count; i++) {
        if (!kept || !slice_equal(changes[kept - 1].name, changes[i].name)) changes[kept++] = changes[i];
        struct change *merged = &changes[kept - 1];
        if (merged->silent_reader != changes[i].silent_reader) merged->silent_reader = 0;
        if (merged->last_reader < changes[i].last_reader) merged->last_reader = changes[i].last_reader;
    }
    return kept;
}

static bool hears_of(const struct change *change, uint64_t reader)
{
    return reader != change->silent_reader && reader <= change->last_reader;
}

/* Writes the array of the keys that `reader` has to hear of. False: there are none. */
static bool write_batch(struct reply *out, const struct change *first, const struct change *end,
                        uint64_t reader)
{
    uint64_t count = 0;
    for (const struct change *change = first; change < end; change++) count += hears_of(change, reader);
    reply_clear(out);
    reply_array(out, count);
    for (const struct change *change = first; change < end; change++)
        if (hears_of(change, reader)) reply_bulk_slice(out, change->name);
    return count > 0;
}

static void post_batch(struct shard *shard, uint64_t client_id, const struct reply *batch)
{
    queue_post(shard, client_id, batch->failed ? INVALIDATE_ALL : INVALIDATE_BATCH,
               batch->failed ? SLICE("") : (struct slice){batch->begin, reply_len(batch)});
}

static void send_prefix(struct shard *shard, const struct tracking_prefix *prefix, const struct change *first,
                        const struct change *end, struct reply *batch)
{
    const uint64_t *readers = readers_of(&prefix->readers);
    bool differs_by_reader = false;
    for (const struct change *change = first; change < end; change++)
        differs_by_reader |= change->silent_reader || change->last_reader != ALL_READERS;
    for (size_t i = 0; i < readers_count(&prefix->readers); i++) {
        if ((i == 0 || differs_by_reader) && !write_batch(batch, first, end, readers[i])) continue;
        post_batch(shard, readers[i], batch);
    }
}

static bool has_prefix(struct slice name, struct slice prefix)
{
    return name.len >= prefix.len && slice_equal((struct slice){name.ptr, prefix.len}, prefix);
}

void broadcast_invalidate(struct shard *shard, const struct session *session, struct slice key)
{
    const struct buffer *prefixes = &session->tracking.prefixes;
    bool is_covered = false;
    struct reply batch;
    for (size_t i = 0; i < broadcast_prefix_count(prefixes); i++)
        is_covered |= has_prefix(key, broadcast_prefixes(prefixes)[i]->name);
    if (!is_covered) return;
    reply_init(&batch, 2);
    reply_array(&batch, 1);
    reply_bulk_slice(&batch, key);
    post_batch(shard, session->id, &batch);
    reply_free(&batch);
}

void broadcast_send(struct shard *shard)
{
    struct tracking_shard *own = &shard->tracking;
    struct tracking *tracking = shard->node->tracking;
    struct buffer sorted = {0};
    struct reply batch;
    if (!buffer_len(&own->changes) && !own->has_changed_all) return;
    const size_t count = sort_changes(&own->changes, &sorted);
    const struct change *changes = (const struct change *)(void *)sorted.begin;
    const bool flushes = own->has_changed_all || sorted.failed;
    size_t first = 0;
    reply_init(&batch, 2);
    io_mutex_lock(&tracking->prefix_lock);
    for (size_t p = 0; p < broadcast_prefix_count(&tracking->prefixes) && (flushes || first < count); p++) {
        const struct tracking_prefix *prefix = broadcast_prefixes(&tracking->prefixes)[p];
        for (size_t i = 0; flushes && i < readers_count(&prefix->readers); i++)
            queue_post(shard, readers_of(&prefix->readers)[i], INVALIDATE_ALL, SLICE(""));
        while (first < count && compare_names(changes[first].name, prefix->name) < 0) first++;
        size_t end = first;
        while (!flushes && end < count && has_prefix(changes[end].name, prefix->name)) end++;
        if (end > first) send_prefix(shard, prefix, changes + first, changes + end, &batch);
    }
    io_mutex_unlock(&tracking->prefix_lock);
    reply_free(&batch);
    buffer_free(&sorted);
    if (buffer_len(&own->changes) > CHANGES_KEPT) buffer_free(&own->changes);
    buffer_clear(&own->changes);
    own->has_changed_all = false;
}
