/* Values that wait to be freed. What is large would stall its shard for as long as it has elements, so it
 * only moves here, and is freed in slices by whoever holds the partition: a collection that loses its key
 * (DEL, UNLINK, expiry, eviction, a value set over it), what is cut off a list or stream, and the keyspace of
 * a flush. A string is one allocation, which goes at once however long it is, unless a reply has pinned it
 * (base/slab.h).
 *
 * What waits stands in a stack of nodes in the partition's own slab: it is counted in the partition's memory
 * until it is freed, moves with the partition, and goes with the slab when that is reset or given back. A
 * node is a copy of the value's inline area, on which the type's <type>_free_some works. When nothing else is
 * left in a slab that holds little, that is reset: a flush of many small keys takes a page's time, not a
 * key's.
 *
 * Invariant: nothing but this file sees what waits; items of a keyspace that waits may still be filed in the
 * wheel (whoever takes an item from there must expect one that no table knows). Cost of putting something
 * here: ~100 ns. Threading: the partition's holder. Tests: test/unit/store/store_pending_test.c. */
#include "store/internal.h"

#include "store/type/type.h"
#include "types/stream_group.h"

#define AREA_MAX   80u                  /* longest area of a large collection's root */
#define KEYS_WORTH LIMIT(pending_keys)  /* a keyspace of fewer keys is freed at once */
#define WORTH      LIMIT(pending_count) /* elements */
#define AT_ONCE    8                    /* of a keyspace that waits even shorter values wait in turn */
#define RESET_MAX  (4u << 20)           /* bytes held by a slab that is reset */

enum { PENDING_KEYSPACE = ITEM_TYPE_COUNT }; /* beside the item types */

struct pending {
    slab_handle next;
    uint32_t cursor;
    uint32_t objects; /* keys that it counts for in INFO, now and when it is done */
    uint16_t area_len;
    uint8_t kind;
    _Alignas(8) uint8_t area[AREA_MAX]; /* of PENDING_KEYSPACE: its struct table */
};
_Static_assert(sizeof(struct table) <= AREA_MAX, "a keyspace's table");

static void push(struct partition *partition, const struct pending *pending)
{
    /* Smaller than what it stands for, which is about to go. */
    slab_handle node = slab_alloc_smaller(&partition->slab, sizeof *pending);
    struct pending *at = slab_ptr(&partition->slab, node);
    *at = *pending;
    at->next = partition->pending;
    partition->pending = node;
    partition->pending_objects += pending->objects;
    partition->env->pending = true;
}

/* Elements; of a stream also what is pending in its groups. */
static uint64_t count_parts(const struct entry *entry)
{
    uint64_t count = entry_count(entry);
    return item_type(entry->item) == ITEM_STREAM ? count + stream_pending_count(&entry->value) : count;
}

/* As long as `count` elements, and not in one allocation? */
static bool is_long(const struct entry *entry, uint32_t count)
{
    return UNLIKELY(count_parts(entry) >= count) && collection_memory(entry) >= count * 4;
}

bool pending_is_worth(const struct entry *entry)
{
    return is_long(entry, WORTH);
}

static void take(struct entry *entry)
{
    struct pending pending = {.objects = 1, .kind = (uint8_t)item_type(entry->item)};
    pending.area_len = (uint16_t)(entry->value.len < AREA_MAX ? entry->value.len : AREA_MAX);
    memcpy(pending.area, entry->value.bytes, pending.area_len);
    push(entry->partition, &pending);
}

bool pending_take(struct entry *entry)
{
    if (!pending_is_worth(entry)) return false;
    take(entry);
    return true;
}

void pending_take_part(struct partition *partition, enum item_type type, const uint8_t *area, size_t len)
{
    struct pending pending = {.kind = (uint8_t)type, .area_len = (uint16_t)len};
    CHECK(len <= AREA_MAX);
    if (area[0] == 0) return; /* the tag of what owns nothing */
    memcpy(pending.area, area, len);
    push(partition, &pending);
}

bool pending_take_keyspace(struct partition *partition, struct keyspace *keyspace)
{
    if (table_count(&keyspace->table) < KEYS_WORTH) return false;
    struct pending pending = {.objects = (uint32_t)table_count(&keyspace->table), .kind = PENDING_KEYSPACE};
    memcpy(pending.area, &keyspace->table, sizeof keyspace->table);
    push(partition, &pending);
    table_init(&keyspace->table);
    keyspace->expires = keyspace->timed_hashes = keyspace->hidden = 0;
    keyspace->deadline_sum_ms = 0;
    return true;
}

/* ---- freeing ---- */

static bool resize_never(struct value *value, uint32_t len)
{
    return false;
}

/* An item of a keyspace that waits, with its value; a large one waits in turn. */
static void free_item(void *context, slab_handle handle)
{
    struct partition *partition = context;
    struct entry entry;
    slab_handle last = partition->pending;
    entry_at(&entry, partition, &handle);
    if (item_representation(entry.item) == ITEM_COLLECTION && is_long(&entry, WORTH / AT_ONCE))
        take(&entry); /* hundreds of such ones come in one step */
    else
        entry_free_parts(&entry); /* may move the item: `handle` is its slot */
    if (partition->pending != last) {
        struct pending *value = slab_ptr(&partition->slab, partition->pending);
        partition->pending_objects -= value->objects; /* the key is counted already */
        value->objects = 0;
    }
    partition->pending_objects--;
    if (item_has_expiry(entry.item)) wheel_remove(&partition->wheel, &partition->slab, handle);
    slab_free(&partition->slab, handle, item_size(entry.item));
}

static bool free_some(struct partition *partition, struct pending *pending, uint32_t *work)
{
    struct value value = {
        .slab = &partition->slab, .bytes = pending->area, .len = pending->area_len, .resize = resize_never};
    if (pending->kind != PENDING_KEYSPACE)
        return value_type_of(pending->kind)->free_some(&value, &pending->cursor, work);
    struct table table;
    memcpy(&table, pending->area, sizeof table);
    bool done = table_free_some(&table, &partition->slab, &pending->cursor, free_item, partition, work);
    memcpy(pending->area, &table, sizeof table);
    return done;
}

/* When all that the slab holds waits, and is not much, it goes in one piece. */
static bool reset(struct partition *partition)
{
    struct slab *slab = &partition->slab;
    if (slab->held_bytes > RESET_MAX || partition->kept_bytes || derived_bytes(partition)) return false;
    for (uint16_t db = 0; db < partition->databases; db++)
        if (table_count(&partition_keyspace(partition, (uint8_t)db)->table)) return false;
    if (slab_has_pins(slab)) return false;
    for (slab_handle node = partition->pending; node;) {
        const struct pending *pending = slab_ptr(slab, node);
        if (pending->kind != PENDING_KEYSPACE) partition->env->stats.lazyfreed += pending->objects;
        node = pending->next;
    }
    partition->pending = 0;
    partition->pending_objects = 0;
    slab_reset(slab);
    wheel_clear(&partition->wheel);
    return true;
}

static void free_first(struct partition *partition, uint32_t *work)
{
    struct slab *slab = &partition->slab;
    slab_handle node = partition->pending;
    struct pending pending;
    memcpy(&pending, slab_ptr(slab, node), sizeof pending);
    partition->pending = pending.next; /* what its keys own may be put here meanwhile */
    if (!free_some(partition, &pending, work)) {
        pending.next = partition->pending;
        memcpy(slab_ptr(slab, node), &pending, sizeof pending);
        if (!MUTANT(pending_first_slice)) partition->pending = node;
        return;
    }
    slab_free(slab, node, sizeof pending);
    if (pending.kind == PENDING_KEYSPACE) return;
    partition->pending_objects -= pending.objects;
    partition->env->stats.lazyfreed += pending.objects;
}

bool partition_free_some(struct partition *partition, uint32_t work)
{
    struct slab *slab = &partition->slab;
    CHECK(partition->env); /* P1 */
    slab_collect(slab);
    if (!partition->pending || reset(partition)) return false;
    slab_hoard(slab, true);
    while (partition->pending) {
        slab_hoard_limit(slab);
        if (work == 0) return true;
        free_first(partition, &work);
    }
    slab_hoard(slab, false);
    wheel_release_if_empty(&partition->wheel, slab);
    return false;
}
