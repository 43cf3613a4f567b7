/* stream_group: consumer groups (contract and drawing: stream_group.h).
 *
 * The stream's root names one small allocation, the tree of groups and the sum of all bytes below it; it is
 * there as long as there is a group or a table of producers. Groups and consumers have their item, by which
 * trees know them, behind their fields: an item's handle is that of the allocation plus the fields' size. A
 * pending entry is its own item, with its fields behind the member.
 *
 * Tests: test/unit/types/stream_group_test.c.
 */
#include "types/stream_group.h"

#include "types/stream_form.h"
#include "types/stream_named.h"

struct groups {
    struct zset_tree by_name;
    uint32_t pending;      /* entries of all groups; a slab has no room for 2^32 */
    slab_handle producers; /* stream_producers.c; 0: none */
    uint32_t words;        /* of 8 bytes, that all groups and the tree take, this struct left out */
};

static void add_bytes(struct groups *groups, uint64_t bytes) /* modulo 2^64: they may be fewer */
{
    groups->words += (uint32_t)(bytes / 8);
}

_Static_assert(sizeof(struct stream_group) % 8 == 0 && sizeof(struct stream_consumer) % 8 == 0,
               "an item behind the fields has a handle");
_Static_assert(offsetof(struct stream_pending, id) == 9, "an item with a member of 16 bytes");

static struct groups *groups_of(const struct value *stream)
{
    slab_handle handle = root_read(stream).groups;
    return handle ? slab_ptr(stream->slab, handle) : NULL;
}

static struct stream_group *group_at(const struct slab *slab, slab_handle item)
{
    return named_at(slab, item, sizeof(struct stream_group));
}

static struct stream_consumer *consumer_at(const struct slab *slab, slab_handle item)
{
    return named_at(slab, item, sizeof(struct stream_consumer));
}

/* ---- IDs as items ---- */

/* An ID as a score of the same order; IDs that one word cannot tell apart (0.1 % of a year's end in 2109, a
 * million in a millisecond) share theirs, and the member decides. */
static double order_of(struct stream_id id)
{
    const uint64_t ms_end = 1ull << 42, seq_max = (1ull << 20) - 1;
    uint64_t bits = id.ms >= ms_end ? ms_end << 20 : id.ms << 20 | (id.seq < seq_max ? id.seq : seq_max);
    double order;
    memcpy(&order, &bits, sizeof order);
    return order;
}

struct stream_id stream_pending_id(const struct stream_pending *pending)
{
    return stream_id_get(pending->id);
}

struct stream_consumer *stream_pending_consumer(const struct value *stream,
                                                const struct stream_pending *pending)
{
    return consumer_at(stream->slab, pending->consumer);
}

/* ---- groups ---- */

uint32_t stream_group_count(const struct value *stream)
{
    const struct groups *groups = groups_of(stream);
    return groups ? groups->by_name.count : 0;
}

struct stream_group *stream_group_at(const struct value *stream, uint32_t rank)
{
    return group_at(stream->slab, tree_at(&groups_of(stream)->by_name, stream->slab, rank));
}

struct stream_group *stream_group_find(const struct value *stream, struct slice name)
{
    const struct groups *groups = groups_of(stream);
    slab_handle item = groups ? zset_tree_find(&groups->by_name, stream->slab, 0, name) : 0;
    return item ? group_at(stream->slab, item) : NULL;
}

/* The stream's root names the groups, or none. */
static void root_set_groups(struct value *stream, slab_handle groups)
{
    struct root root = root_read(stream);
    root.groups = groups;
    root_write(stream, &root);
}

static void close_groups(struct value *stream)
{
    struct groups *groups = groups_of(stream);
    if (groups->by_name.count > 0 || groups->producers) return;
    CHECK(groups->words == 0 && groups->pending == 0);
    slab_free(stream->slab, root_read(stream).groups, sizeof *groups);
    root_set_groups(stream, 0);
}

/* NULL: no memory. */
static struct groups *open_groups(struct value *stream)
{
    if (!groups_of(stream)) {
        slab_handle handle = slab_alloc(stream->slab, sizeof(struct groups));
        if (!handle) return NULL;
        *(struct groups *)slab_ptr(stream->slab, handle) = (struct groups){0};
        root_set_groups(stream, handle);
    }
    return groups_of(stream);
}

slab_handle stream_producers_handle(const struct value *stream)
{
    const struct groups *groups = groups_of(stream);
    return groups ? groups->producers : 0;
}

bool stream_producers_set_handle(struct value *stream, slab_handle producers)
{
    struct groups *groups = open_groups(stream);
    if (groups) groups->producers = producers;
    return groups != NULL;
}

struct stream_group *stream_group_add(struct value *stream, struct slice name)
{
    struct slab *slab = stream->slab;
    struct groups *groups = open_groups(stream);
    if (!groups) return NULL;
    uint64_t used = slab->used_bytes;
    slab_handle item = named_add(&groups->by_name, slab, name, sizeof(struct stream_group));
    add_bytes(groups, slab->used_bytes - used);
    if (!item) {
        close_groups(stream);
        return NULL;
    }
    struct stream_group *group = group_at(slab, item);
    group->entries_read = STREAM_READ_UNKNOWN;
    group->bytes = slab_rounded(named_size(slab, item, sizeof *group));
    return group;
}

/* Something of the group was allocated or freed since the slab had `used` bytes. */
static void account(struct value *stream, struct stream_group *group, uint64_t used)
{
    uint64_t more = stream->slab->used_bytes - used;
    group->bytes += more;
    add_bytes(groups_of(stream), more);
}

void stream_group_remove(struct value *stream, struct stream_group *group, uint8_t cut[STREAM_EMPTY_AREA])
{
    struct slab *slab = stream->slab;
    struct groups *groups = groups_of(stream);
    struct root gone = {.tag = TAG_GROUP, .groups = slab_handle_of(slab, group->name)};
    uint64_t used = slab->used_bytes;
    add_bytes(groups, -group->bytes);
    groups->pending -= group->pending.count;
    zset_tree_remove(&groups->by_name, slab, gone.groups);
    add_bytes(groups, slab->used_bytes - used);
    close_groups(stream);
    memcpy(cut, &gone, sizeof gone);
}

uint64_t stream_pending_count(const struct value *stream)
{
    const struct groups *groups = groups_of(stream);
    return groups ? groups->pending : 0;
}

/* ---- consumers ---- */

struct stream_consumer *stream_consumer_at(const struct value *stream, const struct stream_group *group,
                                           uint32_t rank)
{
    return consumer_at(stream->slab, tree_at(&group->consumers, stream->slab, rank));
}

struct stream_consumer *stream_consumer_find(const struct value *stream, const struct stream_group *group,
                                             struct slice name)
{
    slab_handle item = zset_tree_find(&group->consumers, stream->slab, 0, name);
    return item ? consumer_at(stream->slab, item) : NULL;
}

struct stream_consumer *stream_consumer_add(struct value *stream, struct stream_group *group,
                                            struct slice name)
{
    uint64_t used = stream->slab->used_bytes;
    slab_handle item = named_add(&group->consumers, stream->slab, name, sizeof(struct stream_consumer));
    account(stream, group, used);
    if (!item) return NULL;
    consumer_at(stream->slab, item)->active_ms = STREAM_NEVER_ACTIVE;
    consumer_at(stream->slab, item)->is_released = slice_equal(name, STREAM_RELEASED);
    return consumer_at(stream->slab, item);
}

void stream_consumer_remove(struct value *stream, struct stream_group *group,
                            struct stream_consumer *consumer)
{
    struct slab *slab = stream->slab;
    uint64_t used = slab->used_bytes;
    slab_handle items[ZSET_TREE_LEAF_MAX], item = slab_handle_of(slab, consumer->name);
    groups_of(stream)->pending -= consumer->pending.count;
    while (consumer->pending.count > 0) {
        uint32_t n = zset_tree_cut(&consumer->pending, slab, 0, ZSET_TREE_LEAF_MAX, items);
        for (uint32_t i = 0; i < n; i++) {
            zset_tree_remove(&group->pending, slab, items[i]);
            slab_free(slab, items[i], sizeof(struct stream_pending));
        }
    }
    zset_tree_remove(&group->consumers, slab, item);
    named_free(slab, item, sizeof *consumer);
    account(stream, group, used);
}

/* ---- pending entries ---- */

uint32_t stream_pending_lower(const struct value *stream, const struct zset_tree *tree, struct stream_id id)
{
    uint8_t member[STREAM_ID_BYTES];
    stream_id_put(member, id);
    struct zset_bound bound = {
        zset_order(order_of(id)), {(const char *)member, sizeof member}, ZSET_BEFORE_MEMBER};
    return zset_tree_lower(tree, stream->slab, &bound);
}

struct stream_pending *stream_pending_at(const struct value *stream, const struct zset_tree *tree,
                                         uint32_t rank)
{
    return slab_ptr(stream->slab, tree_at(tree, stream->slab, rank));
}

struct stream_pending *stream_pending_find(const struct value *stream, const struct stream_group *group,
                                           struct stream_id id)
{
    uint8_t member[STREAM_ID_BYTES];
    stream_id_put(member, id);
    struct slice text = {(const char *)member, sizeof member};
    slab_handle item = zset_tree_find(&group->pending, stream->slab, order_of(id), text);
    return item ? slab_ptr(stream->slab, item) : NULL;
}

static slab_handle new_pending(struct value *stream, struct stream_group *group,
                               struct stream_consumer *consumer, struct stream_id id)
{
    struct slab *slab = stream->slab;
    slab_handle item = slab_alloc(slab, sizeof(struct stream_pending));
    if (!item) return 0;
    struct stream_pending *pending = slab_ptr(slab, item);
    pending->order = order_of(id);
    pending->id_len = STREAM_ID_BYTES;
    stream_id_put(pending->id, id);
    if (zset_tree_insert(&group->pending, slab, item)) {
        if (zset_tree_insert(&consumer->pending, slab, item)) return item;
        zset_tree_remove(&group->pending, slab, item);
    }
    slab_free(slab, item, sizeof *pending);
    return 0;
}

int stream_pending_set(struct value *stream, struct stream_group *group, struct stream_consumer *consumer,
                       struct stream_id id, int64_t delivered_ms, uint64_t deliveries)
{
    struct slab *slab = stream->slab;
    uint64_t used = slab->used_bytes;
    bool is_newest = MUTANT(group_set_back_twice) || stream_id_compare(id, group->highest) > 0;
    struct stream_pending *pending = is_newest ? NULL : stream_pending_find(stream, group, id);
    slab_handle item = pending ? slab_handle_of(slab, pending) : 0;
    struct stream_consumer *owner = pending ? stream_pending_consumer(stream, pending) : consumer;
    if (!item)
        item = new_pending(stream, group, consumer, id);
    else if (owner != consumer && !zset_tree_insert(&consumer->pending, slab, item))
        item = 0;
    else if (owner != consumer)
        zset_tree_remove(&owner->pending, slab, item);
    account(stream, group, used);
    if (!item) return VALUE_NO_MEMORY;
    if (!pending) groups_of(stream)->pending++;
    if (is_newest) group->highest = id;
    pending = slab_ptr(slab, item);
    pending->consumer = slab_handle_of(slab, consumer->name);
    pending->delivered_ms = delivered_ms;
    pending->deliveries = deliveries;
    const int64_t time_ms = consumer->is_released ? 0 : delivered_ms;
    if (time_ms < group->earliest_ms) group->earliest_ms = time_ms;
    return VALUE_OK;
}

void stream_pending_remove(struct value *stream, struct stream_group *group, struct stream_pending *pending)
{
    struct slab *slab = stream->slab;
    uint64_t used = slab->used_bytes;
    slab_handle item = slab_handle_of(slab, pending);
    zset_tree_remove(&stream_pending_consumer(stream, pending)->pending, slab, item);
    zset_tree_remove(&group->pending, slab, item);
    slab_free(slab, item, sizeof *pending);
    groups_of(stream)->pending--;
    account(stream, group, used);
}

bool stream_is_referenced(const struct value *stream, struct stream_id id)
{
    for (uint32_t i = 0; i < stream_group_count(stream); i++)
        if (stream_pending_find(stream, stream_group_at(stream, i), id)) return true;
    return stream_is_unread(stream, id);
}

/* ---- how far a group has read ---- */

bool stream_is_unread(const struct value *stream, struct stream_id id)
{
    for (uint32_t i = 0; i < stream_group_count(stream); i++)
        if (stream_id_compare(stream_group_at(stream, i)->last_id, id) < 0) return true;
    return false;
}

/* The first entry's ID; 0-0: there is none. */
static struct stream_id first_id(const struct value *stream)
{
    struct stream_entry first = {0};
    return stream_first(stream, &first) ? first.id : first.id;
}

/* What the group has read can be counted on from: nothing was trimmed away in front of it, and nothing behind
 * it was deleted by its ID, as far as the highest such ID tells. */
static bool counts_on(const struct root *root, const struct stream_group *group, struct stream_id first)
{
    bool gap = root->count > 0 && !stream_id_is_zero(root->max_deleted) &&
               stream_id_compare(group->last_id, root->max_deleted) <= 0;
    return group->entries_read != STREAM_READ_UNKNOWN && !gap &&
           stream_id_compare(group->last_id, first) >= 0;
}

int64_t stream_entries_up_to(const struct value *stream, struct stream_id id)
{
    struct root root = root_read(stream);
    if (root.added == 0) return 0;
    int order = stream_id_compare(id, root.last);
    if (root.count == 0 && order <= 0) return (int64_t)root.added;
    if (!stream_id_is_zero(id) && stream_id_compare(id, root.max_deleted) < 0) return STREAM_READ_UNKNOWN;
    if (order == 0) return (int64_t)root.added;
    if (order > 0) return STREAM_READ_UNKNOWN;
    struct stream_id first = first_id(stream);
    if (!stream_id_is_zero(root.max_deleted) && stream_id_compare(root.max_deleted, first) >= 0)
        return STREAM_READ_UNKNOWN;
    int from_first = stream_id_compare(id, first);
    if (from_first > 0) return STREAM_READ_UNKNOWN;
    return (int64_t)(root.added - root.count) + (from_first == 0);
}

bool stream_group_lag(const struct value *stream, const struct stream_group *group, int64_t *lag)
{
    struct root root = root_read(stream);
    *lag = 0;
    if (root.added == 0 || root.count == 0) return true;
    struct stream_id first = first_id(stream);
    int64_t read = group->entries_read;
    if (stream_id_compare(group->last_id, first) < 0 && stream_id_compare(root.max_deleted, first) < 0) {
        *lag = (int64_t)root.count;
        return true;
    }
    if (!counts_on(&root, group, first)) read = stream_entries_up_to(stream, group->last_id);
    *lag = (int64_t)(root.added - (uint64_t)read);
    return read != STREAM_READ_UNKNOWN;
}

void stream_group_advance(const struct value *stream, struct stream_group *group, struct stream_id id)
{
    struct root root = root_read(stream);
    if (stream_id_compare(id, group->last_id) <= 0) return;
    if (counts_on(&root, group, first_id(stream)))
        group->entries_read = (int64_t)((uint64_t)group->entries_read + 1); /* any number may be set */
    else if (root.added > 0)
        group->entries_read = stream_entries_up_to(stream, id);
    group->last_id = id;
}

/* ---- the whole ---- */

static bool copy_group(const struct value *from, const struct stream_group *group, struct value *to)
{
    struct stream_group *copy = stream_group_add(to, stream_group_name(group));
    if (!copy) return false;
    copy->last_id = group->last_id;
    copy->entries_read = group->entries_read;
    for (uint32_t i = 0; i < group->consumers.count; i++) {
        const struct stream_consumer *consumer = stream_consumer_at(from, group, i);
        struct stream_consumer *twin = stream_consumer_add(to, copy, stream_consumer_name(consumer));
        if (!twin) return false;
        twin->seen_ms = consumer->seen_ms;
        twin->active_ms = consumer->active_ms;
        for (uint32_t k = 0; k < consumer->pending.count && !MUTANT(group_copy_idle); k++) {
            const struct stream_pending *pending = stream_pending_at(from, &consumer->pending, k);
            if (stream_pending_set(to, copy, twin, stream_pending_id(pending), pending->delivered_ms,
                                   pending->deliveries) != VALUE_OK)
                return false;
        }
    }
    return true;
}

bool stream_groups_copy(const struct value *from, struct value *to)
{
    for (uint32_t i = 0; i < stream_group_count(from); i++)
        if (!copy_group(from, stream_group_at(from, i), to)) return false;
    return stream_producers_copy(from, to);
}

/* Frees what a group owns, not itself. Consumers' trees are walked no more once their entries go. */
static bool group_empty_some(struct slab *slab, struct stream_group *group, uint32_t *work)
{
    slab_handle items[ZSET_TREE_LEAF_MAX];
    while (group->pending.count > 0) {
        if (*work == 0) return false;
        uint32_t n = zset_tree_cut(&group->pending, slab, 0, ZSET_TREE_LEAF_MAX, items);
        for (uint32_t i = 0; i < n; i++) slab_free(slab, items[i], sizeof(struct stream_pending));
        value_work_done(work, n);
    }
    while (group->consumers.count > 0) {
        slab_handle last = tree_at(&group->consumers, slab, group->consumers.count - 1);
        if (!zset_tree_free_some(&consumer_at(slab, last)->pending, slab, work) || *work == 0) return false;
        zset_tree_cut(&group->consumers, slab, group->consumers.count - 1, 1, items);
        named_free(slab, last, sizeof(struct stream_consumer));
        value_work_done(work, 1);
    }
    return true;
}

bool stream_groups_free_some(struct value *stream, uint32_t *work)
{
    struct slab *slab = stream->slab;
    struct root root = root_read(stream);
    if (root.tag == TAG_GROUP) {
        if (!group_empty_some(slab, group_at(slab, root.groups), work)) return false;
        named_free(slab, root.groups, sizeof(struct stream_group));
        root_write(stream, &(struct root){0});
        return true;
    }
    if (!root.groups) return true;
    if (!stream_producers_free_some(stream, work)) return false;
    struct groups *groups = groups_of(stream);
    slab_handle items[ZSET_TREE_LEAF_MAX];
    while (groups->by_name.count > 0) {
        slab_handle last = tree_at(&groups->by_name, slab, groups->by_name.count - 1);
        if (!group_empty_some(slab, group_at(slab, last), work)) return false;
        zset_tree_cut(&groups->by_name, slab, groups->by_name.count - 1, 1, items);
        named_free(slab, last, sizeof(struct stream_group));
    }
    slab_free(slab, root.groups, sizeof *groups);
    root_set_groups(stream, 0);
    return true;
}

/* ---- compaction ---- */

static void compact_pending(struct value *stream, struct stream_group *group, uint32_t rank)
{
    struct slab *slab = stream->slab;
    struct zset_tree_pos in_group, of_consumer;
    slab_handle item = tree_at(&group->pending, slab, rank);
    const struct stream_pending *pending = slab_ptr(slab, item);
    zset_tree_relocate_nodes(&group->pending, slab, item, &in_group);
    zset_tree_relocate_nodes(&stream_pending_consumer(stream, pending)->pending, slab, item, &of_consumer);
    item = slab_relocate(slab, item, sizeof *pending);
    zset_tree_item_moved(slab, &in_group, item);
    zset_tree_item_moved(slab, &of_consumer, item);
}

/* Entries that are pending name their consumer: one with many stays where it is. */
static void compact_consumer(struct value *stream, struct stream_group *group, uint32_t rank)
{
    struct slab *slab = stream->slab;
    const struct zset_tree *pending = &stream_consumer_at(stream, group, rank)->pending;
    if (pending->count > LIMIT(consumer_moves)) return;
    slab_handle item = compact_named(&group->consumers, slab, rank, sizeof(struct stream_consumer));
    pending = &consumer_at(slab, item)->pending;
    for (uint32_t i = 0; i < pending->count; i++) stream_pending_at(stream, pending, i)->consumer = item;
}

/* The upper half of *at is the rank of a group. The lower half counts the group itself, its consumers and its
 * pending entries. */
bool stream_groups_compact_some(struct value *stream, uint64_t *at, uint32_t *work)
{
    struct slab *slab = stream->slab;
    struct root root = root_read(stream);
    if (!root.groups) return true;
    root_set_groups(stream, slab_relocate(slab, root.groups, sizeof(struct groups)));
    for (uint32_t i = (uint32_t)(*at >> 32); i < stream_group_count(stream); *at = (uint64_t)++i << 32) {
        struct stream_group *group = stream_group_at(stream, i);
        uint32_t consumers = group->consumers.count, parts = 1 + consumers + group->pending.count;
        for (uint32_t part = (uint32_t)*at; part < parts; part++, ++*at, value_work_done(work, 1)) {
            if (*work == 0) return false;
            if (part == 0)
                group = group_at(slab, compact_named(&groups_of(stream)->by_name, slab, i, sizeof *group));
            else if (part <= consumers)
                compact_consumer(stream, group, part - 1);
            else
                compact_pending(stream, group, part - 1 - consumers);
        }
    }
    return true;
}

/* ---- for tests ---- */

size_t stream_groups_memory(const struct value *stream)
{
    const struct groups *groups = groups_of(stream);
    return groups
               ? slab_rounded(sizeof *groups) + groups->words * UINT64_C(8) + stream_producers_memory(stream)
               : 0;
}

static uint64_t verify_consumer(const struct value *stream, const struct stream_group *group, uint32_t rank)
{
    const struct stream_consumer *consumer = stream_consumer_at(stream, group, rank);
    slab_handle item = slab_handle_of(stream->slab, consumer->name);
    for (uint32_t i = 0; i < consumer->pending.count; i++) {
        const struct stream_pending *pending = stream_pending_at(stream, &consumer->pending, i);
        CHECK(pending->consumer == item);
        CHECK(stream_pending_find(stream, group, stream_pending_id(pending)) == pending);
    }
    return slab_rounded(named_size(stream->slab, item, sizeof *consumer)) +
           zset_tree_verify(&consumer->pending, stream->slab);
}

void stream_groups_verify(const struct value *stream)
{
    const struct groups *groups = groups_of(stream);
    if (!groups) return;
    CHECK(groups->by_name.count > 0 || groups->producers);
    stream_producers_verify(stream);
    uint64_t all = zset_tree_verify(&groups->by_name, stream->slab), all_pending = 0;
    for (uint32_t i = 0; i < groups->by_name.count; i++) {
        const struct stream_group *group = stream_group_at(stream, i);
        slab_handle item = slab_handle_of(stream->slab, group->name);
        uint64_t pending = 0, bytes = slab_rounded(named_size(stream->slab, item, sizeof *group)) +
                                      zset_tree_verify(&group->pending, stream->slab) +
                                      zset_tree_verify(&group->consumers, stream->slab) +
                                      group->pending.count * slab_rounded(sizeof(struct stream_pending));
        for (uint32_t k = 0; k < group->consumers.count; k++) {
            bytes += verify_consumer(stream, group, k);
            pending += stream_consumer_at(stream, group, k)->pending.count;
        }
        CHECK(pending == group->pending.count && bytes == group->bytes);
        all += bytes;
        all_pending += pending;
    }
    CHECK(all == groups->words * UINT64_C(8) && all_pending == groups->pending);
}
