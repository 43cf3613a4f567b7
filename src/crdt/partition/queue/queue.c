/* The records in memory. See queue.h.
 *
 * They lie in one buffer, the oldest first. Each bucket of the index begins a chain from newer to older
 * records, so taking the oldest out needs no change to the index. */
#include "crdt/partition/queue/queue.h"

#include <stdlib.h>

#include "base/mutant.h"
#include "crdt/partition/derived.h"

#define BUCKETS_MIN 16U

static uint32_t hash_of(const struct key *key)
{
    return (uint32_t)key->hash + key->db;
}

static struct key_message message_of(const struct queue_node *node)
{
    return key_message_of((struct slice){node->message, node->len});
}

/* Returns the link to the key's record, or NULL. */
static uint32_t *find(const struct queue *queue, const struct key *key)
{
    if (!queue->count) return nullptr;
    for (uint32_t *link = &queue->buckets[hash_of(key) & queue->mask]; *link > queue->head;) {
        struct queue_node *node = queue_node_at(queue, *link - 1);
        if (node->hash == hash_of(key) && (uint8_t)node->message[0] == key->db &&
            slice_equal(message_of(node).key, key->name))
            return link;
        link = &node->next;
    }
    return nullptr;
}

static void link_node(struct queue *queue, size_t offset)
{
    struct queue_node *node = queue_node_at(queue, offset);
    node->next = queue->buckets[node->hash & queue->mask];
    queue->buckets[node->hash & queue->mask] = (uint32_t)offset + 1;
}

/* Moves the records into a new buffer and index with 50% spare capacity. Returns false without memory. */
static bool rebuild(struct queue *queue)
{
    const size_t len = buffer_len(&queue->bytes) - queue->head;
    struct buffer bytes = {.limit = UINT32_MAX};
    uint32_t size = BUCKETS_MIN;
    while (size < queue->count + queue->count / 2) size *= 2;
    uint32_t *buckets = buffer_room(&bytes, len + len / 2) ? calloc(size, sizeof *buckets) : nullptr;
    if (!buckets) {
        buffer_free(&bytes);
        return false;
    }
    if (len) buffer_append(&bytes, queue->bytes.begin + queue->head, len);
    buffer_free(&queue->bytes);
    free(queue->buckets);
    queue->bytes = bytes;
    queue->buckets = buckets;
    queue->mask = size - 1;
    queue->start += queue->head;
    queue->head = 0;
    for (size_t at = 0; at < len; at += queue_node_size(queue_node_at(queue, at)->len))
        if (!queue_node_at(queue, at)->is_dead) link_node(queue, at);
    return true;
}

static void count(struct crdt *crdt)
{
    struct queue *queue = &crdt->queue;
    const struct spill *older = &queue->files[0].spill;
    const struct spill *newer = &queue->files[1].spill;
    const size_t index_bytes = (queue->buckets ? (queue->mask + 1) * sizeof *queue->buckets : 0) +
                               queue_file_buckets(queue) * sizeof(uint64_t);
    const int64_t bytes = queue->bytes.end - queue->bytes.begin +
                          (int64_t)(index_bytes + older->memory_bytes + newer->memory_bytes);
    const int64_t file_bytes = (int64_t)(older->bytes + newer->bytes);
    atomic_store_explicit(&queue->pending, (uint64_t)queue->count + !!older->bytes + !!newer->bytes,
                          memory_order_relaxed);
    if (bytes == queue->counted_bytes && file_bytes == queue->counted_file_bytes) return;
    atomic_fetch_add(&crdt->node->queue_bytes, bytes - queue->counted_bytes);
    atomic_fetch_add(&crdt->node->queue_file_bytes, file_bytes - queue->counted_file_bytes);
    queue->counted_bytes = bytes;
    queue->counted_file_bytes = file_bytes;
}

/* Returns false without memory. The key then keeps its old record. */
static bool append(struct crdt *crdt, const struct key *key, struct slice message)
{
    struct queue *queue = &crdt->queue;
    const uint32_t size = queue_node_size(message.len);
    const bool has_room = (queue->count < queue->mask || rebuild(queue)) && buffer_room(&queue->bytes, size);
    queue->bytes.failed = false;
    if (!has_room) return false;
    uint32_t *link = find(queue, key);
    if (link) {
        struct queue_node *old = queue_node_at(queue, *link - 1);
        old->is_dead = true;
        *link = old->next;
    }
    const size_t offset = buffer_len(&queue->bytes);
    struct queue_node *node = queue_node_at(queue, offset);
    *node = (struct queue_node){.len = (uint32_t)message.len, .hash = hash_of(key)};
    memcpy(node->message, message.ptr, message.len);
    queue->bytes.at += size;
    queue->count += !link;
    link_node(queue, offset);
    count(crdt);
    return true;
}

/* ---- an open key ---- */

void queue_load(struct open_key *k)
{
    const uint32_t *link = find(&k->crdt->queue, &k->key);
    k->queued = (struct queued_key){0};
    if (LIKELY(!link)) return;
    const struct key_message record = message_of(queue_node_at(&k->crdt->queue, *link - 1));
    k->queued = (struct queued_key){.deleted = key_message_deletion(&record),
                                    .has_record = true,
                                    .has_dots = true,
                                    .is_emptied = record.flags & KEY_EMPTIED && !key_has_entries(k),
                                    .is_missing = record.flags & KEY_EVICTED};
    vector_read(&k->crdt->key_missing, record.missing);
    expiry_join(k->crdt->origins, &k->expiry, record.expiry);
}

/* A derivation (derived.h) may be rolled back, so it queues nothing. Its commit raises the floor. */
void queue_note(struct open_key *k, uint64_t dot)
{
    if (!dot || k->crdt->derivation) return;
    if (!k->queued.has_dots) vector_clear(&k->crdt->key_missing);
    k->queued.has_dots = true;
    vector_add(&k->crdt->key_missing, dot);
}

void queue_note_vector(struct open_key *k, const struct vector *dots)
{
    for (uint32_t alias = 1; alias < dots->len; alias++)
        if (dots->times[alias]) queue_note(k, dot_make(dots->times[alias], (uint16_t)alias));
}

void queue_note_emptied(struct open_key *k, uint64_t dot)
{
    k->queued.is_emptied = !key_has_entries(k);
    if (k->queued.is_emptied) queue_note(k, dot);
}

/* Derived dots predate every DEL. Such a write survives if either side had seen both and kept it. */
bool queue_deletion_beats(const struct open_key *k, uint64_t dot)
{
    const struct crdt *crdt = k->crdt;
    const uint64_t deleted = k->queued.deleted;
    if (!dot_is_before(crdt->origins, dot, deleted)) return false;
    if (!derived_is_origin(origins_id(crdt->origins, dot_alias(dot)))) return true;
    return !crdt->derivation && !(vector_covers(&crdt->seen, dot) && vector_covers(&crdt->seen, deleted)) &&
           !(vector_covers(&crdt->their_seen, dot) && vector_covers(&crdt->their_seen, deleted));
}

void queue_apply_deletion(struct open_key *k, struct cell *cell)
{
    for (uint32_t i = cell->count; i-- > 0;) {
        const struct cell_entry entry = cell->entries[i];
        if (entry.kind == CELL_TOMBSTONE)
            k->queued.deleted = dot_newer(cell->origins, k->queued.deleted, entry.dot);
        else if ((entry.kind != CELL_VALUE && entry.kind != CELL_EDIT) || !queue_deletion_beats(k, entry.dot))
            continue;
        else if (!vector_covers(&k->crdt->seen, entry.dot))
            k->meeting = (struct meeting){{k->queued.deleted, CELL_TOMBSTONE, ITEM_STRING},
                                          {entry.dot, entry.kind, ITEM_STRING}};
        if (!MUTANT(beaten_write_is_not_queued) || entry.kind == CELL_TOMBSTONE) queue_note(k, entry.dot);
        cell_remove(cell, i);
    }
}

static void begin_record(const struct open_key *k, unsigned flags, struct expiry expiry, struct buffer *out)
{
    buffer_clear(out);
    write_byte(out, k->key.db);
    write_string(out, k->key.name);
    write_byte(out, flags | KEY_QUEUED | KEY_MISSING);
    expiry_write(expiry, nullptr, out);
}

void queue_field_expiry(struct open_key *k, enum item_type type, struct slice name, struct cell *cell)
{
    struct crdt *crdt = k->crdt;
    struct buffer *out = &crdt->encoded;
    begin_record(k, KEY_PART, EXPIRY_UNSET, out);
    write_string(out, (struct slice){(const char *)&cell->expiry.dot, sizeof cell->expiry.dot});
    named_cell_write(type, name, cell, out);
    if (out->failed) return;
    durable_log_remark(crdt, REMARK_QUEUED, k->key.db, buffer_contents(out));
    queue_add_to_file(crdt, buffer_contents(out));
    if (cell->expiry.rank > crdt->forgotten) crdt->forgotten = cell->expiry.rank;
    cell->expiry = EXPIRY_UNSET;
}

/* Encodes the key's record into crdt->encoded. Returns false without memory. */
static bool write_record(const struct open_key *k, bool names_removed)
{
    struct buffer *out = &k->crdt->encoded;
    const struct queued_key *queued = &k->queued;
    uint8_t tombstone[4 + sizeof(uint64_t)] = {ITEM_STRING, 0, 1 + sizeof(uint64_t), CELL_TOMBSTONE};
    memcpy(tombstone + 4, &queued->deleted, sizeof queued->deleted);
    const unsigned flags = (queued->is_emptied ? KEY_EMPTIED : 0) | (queued->is_missing ? KEY_EVICTED : 0) |
                           (queued->deleted ? KEY_HAS_ENTRIES : 0) | (names_removed ? KEY_BEHIND : 0);
    begin_record(k, flags, key_is_gone(k) ? k->expiry : EXPIRY_UNSET, out);
    if (names_removed) vector_write_string(&k->crdt->seen, out);
    vector_write_string(&k->crdt->key_missing, out);
    buffer_append(out, tombstone, queued->deleted ? sizeof tombstone : 0);
    return !out->failed;
}

static bool store_record(struct open_key *k)
{
    struct crdt *crdt = k->crdt;
    const struct buffer *out = &crdt->encoded;
    if (!write_record(k, false)) return false;
    const uint32_t *link = k->queued.has_record ? find(&crdt->queue, &k->key) : nullptr;
    const struct queue_node *old = link ? queue_node_at(&crdt->queue, *link - 1) : nullptr;
    if (old && slice_equal((struct slice){old->message, old->len}, buffer_contents(out))) return true;
    /* Log the record, because a WAL replay does not repeat this compaction. */
    if (crdt->is_compacting) durable_log_remark(crdt, REMARK_QUEUED, k->key.db, buffer_contents(out));
    return append(crdt, &k->key, buffer_contents(out));
}

/* A removal of elements matters only once the key is evicted or freed, or has a gap. */
static bool needs_record(const struct open_key *k)
{
    const struct crdt *crdt = k->crdt;
    if (k->queued.has_record || k->queued.deleted || k->keeps_expiry) return true;
    if (vector_dominates(&crdt->confirmed, &crdt->key_missing)) return false;
    return !k->entry->item || k->note.is_behind || crdt->partition->env->config->maxmemory_bytes;
}

void queue_store(struct open_key *k)
{
    struct crdt *crdt = k->crdt;
    const bool is_gone = key_is_gone(k);
    k->keeps_expiry |= is_gone && !vector_covers(&crdt->stability.everywhere, k->expiry.dot);
    if (is_gone && (k->keeps_expiry || !k->has_note)) queue_note(k, k->expiry.dot);
    if (LIKELY(!k->queued.has_dots) || (needs_record(k) && store_record(k))) return;
    vector_merge(&crdt->queue.floor, &crdt->key_missing);
    if (k->queued.is_missing) vector_merge(&crdt->missing.settled, &crdt->key_missing);
    if (is_gone && k->expiry.rank > crdt->forgotten) crdt->forgotten = k->expiry.rank;
    if (k->queued.has_record) queue_doubt_emptied(crdt); /* its old record may be marked as emptied */
}

void queue_note_removal(struct crdt *crdt, struct entry *entry, uint64_t dot)
{
    struct open_key k;
    if (!crdt->partition->env->config->maxmemory_bytes) {
        vector_add(&crdt->queue.floor, dot);
        return;
    }
    key_open_entry(&k, crdt, entry);
    queue_note(&k, dot);
    queue_store(&k);
}

bool queue_has_unseen(const struct crdt *crdt, const struct key *key, const struct vector *seen)
{
    const uint32_t *link = find(&crdt->queue, key);
    return link && !vector_covers_all(seen, message_of(queue_node_at(&crdt->queue, *link - 1)).missing);
}

/* ---- the whole queue ---- */

void queue_doubt_emptied(struct crdt *crdt)
{
    struct queue *queue = &crdt->queue;
    for (size_t at = queue->head; at < buffer_len(&queue->bytes);) {
        struct queue_node *node = queue_node_at(queue, at);
        *key_message_flags(node->message, node->len) &= ~KEY_EMPTIED;
        at += queue_node_size(node->len);
    }
}

struct slice queue_oldest_for_file(struct crdt *crdt)
{
    struct queue_node *node = queue_node_at(&crdt->queue, crdt->queue.head);
    const struct key_message record = message_of(node);
    const bool may_be_in_doubt =
        crdt_has_missing(crdt) || crdt->partition->env->config->maxmemory_policy != CONFIG_POLICY_NOEVICTION;
    struct open_key k;
    *key_message_flags(node->message, node->len) &= ~KEY_EMPTIED;
    if (record.flags & KEY_EMPTIED && may_be_in_doubt && !atomic_load(&crdt->node->all_members_evict)) {
        const struct applying before = crdt_enter(crdt);
        key_open(&k, crdt, record.db, record.key);
        crdt_leave(crdt, before);
        if (key_is_absent(&k) && write_record(&k, true)) return buffer_contents(&crdt->encoded);
    }
    return (struct slice){node->message, node->len};
}

void queue_pop(struct crdt *crdt)
{
    struct queue *queue = &crdt->queue;
    const struct queue_node *node = queue_node_at(queue, queue->head);
    queue->head += queue_node_size(node->len);
    if (node->is_dead) return;
    const struct key_message record = message_of(node);
    queue->count--;
    if (record.flags & KEY_EVICTED) vector_add_all(&crdt->missing.settled, record.missing);
    if (record.expiry.rank > crdt->forgotten) crdt->forgotten = record.expiry.rank;
}

void queue_shrink(struct crdt *crdt)
{
    struct queue *queue = &crdt->queue;
    if (!queue->count) {
        queue->start += buffer_len(&queue->bytes);
        buffer_free(&queue->bytes);
        free(queue->buckets);
        queue->buckets = nullptr;
        queue->head = queue->mask = 0;
    } else if (queue->head >= buffer_len(&queue->bytes) / 2) {
        rebuild(queue);
    }
    count(crdt);
}

void queue_cut(struct crdt *crdt)
{
    struct queue *queue = &crdt->queue;
    const struct vector *stable = MUTANT(tombstone_dropped_early) ? &crdt->seen : &crdt->stability.everywhere;
    queue->has_miss &= !vector_dominates(stable, &crdt->seen) || crdt->away || crdt->is_replaying;
    if (!MUTANT(cut_leaves_floor)) vector_merge(&queue->floor, stable);
    if (!atomic_load_explicit(&queue->pending, memory_order_relaxed)) return;
    for (int i = 0; i < 2 && vector_dominates(stable, &queue->files[0].dots); i++)
        if (queue->files[0].spill.bytes || queue->files[1].spill.bytes) queue_drop_older_file(crdt);
    const uint32_t head = queue->head;
    while (queue->count) {
        const struct queue_node *node = queue_node_at(queue, queue->head);
        if (!node->is_dead && !vector_covers_all(stable, message_of(node).missing)) break;
        queue_pop(crdt);
    }
    crdt->passes.logged_bytes += queue->head - head;
    queue_shrink(crdt);
}

void queue_clear(struct crdt *crdt)
{
    queue_drop_older_file(crdt);
    queue_drop_older_file(crdt);
    crdt->queue.count = 0;
    queue_shrink(crdt);
    vector_clear(&crdt->queue.floor);
    buffer_free(&crdt->queue.suspects);
}
