/* See derived.h. Nodes of different releases must derive the same dots, so the constants cannot change. */
#include "crdt/partition/derived.h"

#include <stdlib.h>

#include "base/hash.h"
#include "crdt/partition/internal.h"
#include "store/rdb/rdb_entry.h"

#define SLOTS       4096U
#define SLOT_TICKS  (UINT64_C(1) << 34) /* more than the largest stream needs */
#define ORIGIN_MARK UINT64_C(0xde71)    /* the top bits of an origin's ID */
#define MARK_SHIFT  48
#define OFFSET_BITS 48
#define KEPT_MAX    (ORIGINS_MAX * 3 / 4) /* the other aliases are for starts, which cannot do without */

/* ---- origins ---- */

/* Links refuse origins of node 0. */
uint64_t derived_origin(const void *source, size_t len)
{
    return origin_id(ORIGIN_MARK << MARK_SHIFT | hash_bytes(source, len, 0) >> (64 - MARK_SHIFT),
                     ORIGIN_NODES - 1);
}

bool derived_is_origin(uint64_t origin)
{
    return origin >> MARK_SHIFT == ORIGIN_MARK && origin % ORIGIN_NODES == ORIGIN_NODES - 1;
}

bool derived_is_seen(const struct crdt *crdt, uint64_t origin)
{
    for (uint32_t alias = 1; alias < crdt->seen.len; alias++)
        if (crdt->seen.times[alias] && origins_id(crdt->origins, alias) == origin) return true;
    return false;
}

/* ---- runs of keys ---- */

void dumped_key_write_head(struct dumped_key key, struct buffer *keys)
{
    write_byte(keys, key.db);
    write_string(keys, key.name);
    write_word(keys, (uint64_t)key.expiry_ms);
}

void dumped_key_write(const struct entry *entry, enum dumped_form form, struct buffer *keys)
{
    size_t len = 0;
    char *payload = form == DUMPED_NAME ? NULL : rdb_object_dump_as(entry, form == DUMPED_COMPRESSED, &len);
    dumped_key_write_head((struct dumped_key){.db = entry->key.db,
                                              .name = entry->key.name,
                                              .expiry_ms = item_deadline(entry->item)},
                          keys);
    write_string(keys, payload ? (struct slice){payload, len} : SLICE(""));
    keys->failed |= !payload && form != DUMPED_NAME;
    free(payload);
}

struct dumped_key dumped_key_read(struct reader *reader)
{
    struct dumped_key key = {.db = read_byte(reader)};
    key.name = read_string(reader);
    key.expiry_ms = (int64_t)read_word(reader);
    key.payload = read_string(reader);
    return key;
}

static uint64_t slot_of(struct dumped_key key)
{
    return hash_bytes(key.name.ptr, key.name.len, key.db) % SLOTS;
}

static int compare_words(const void *first, const void *second)
{
    const uint64_t a = *(const uint64_t *)first;
    const uint64_t b = *(const uint64_t *)second;
    return (a > b) - (a < b);
}

void derived_sort(struct buffer *keys)
{
    const struct slice all = buffer_contents(keys);
    struct buffer places = {0}; /* slot and offset of each key, in one word */
    struct buffer sorted = {0};
    if (keys->failed || !all.len) return;
    for (struct reader reader = reader_of(all); reader_has_more(&reader);) {
        const uint64_t offset = (uint64_t)((const char *)reader.at - all.ptr);
        write_word(&places, slot_of(dumped_key_read(&reader)) << OFFSET_BITS | offset);
    }
    keys->failed = places.failed || !places.begin || !buffer_room(&sorted, all.len);
    if (!keys->failed) {
        qsort(places.begin, buffer_len(&places) / sizeof(uint64_t), sizeof(uint64_t), compare_words);
        for (struct reader order = reader_of(buffer_contents(&places)); reader_has_more(&order);) {
            const size_t offset = read_word(&order) % (UINT64_C(1) << OFFSET_BITS);
            struct reader reader = reader_of((struct slice){all.ptr + offset, all.len - offset});
            dumped_key_read(&reader);
            buffer_append(&sorted, all.ptr + offset, all.len - offset - read_rest(&reader).len);
        }
        buffer_free(keys);
        *keys = sorted;
    }
    buffer_free(&places);
}

struct slice derived_take(struct slice keys, size_t bytes)
{
    uint64_t last_slot = SLOTS;
    for (struct reader reader = reader_of(keys); reader_has_more(&reader);) {
        const size_t len = (size_t)((const char *)reader.at - keys.ptr);
        const uint64_t slot = slot_of(dumped_key_read(&reader));
        if (len && len >= bytes && slot != last_slot) return (struct slice){keys.ptr, len};
        last_slot = slot;
    }
    return keys;
}

/* ---- dots ---- */

struct derivation {
    const struct derived_job *job;
    uint16_t alias;
    bool shares_dot;
    uint64_t seen_time;    /* of the origin, before the operation */
    struct buffer written; /* for each key: | database | name | */
};

uint64_t derived_next_dot(const struct crdt *crdt)
{
    const uint16_t alias = crdt->derivation->alias;
    return dot_make(crdt->seen.times[alias] + 1, alias);
}

void derived_see(struct crdt *crdt, uint64_t dot)
{
    if (!crdt->derivation->shares_dot) vector_add(&crdt->seen, dot);
}

void derived_share_dot(struct crdt *crdt)
{
    crdt->derivation->shares_dot = true;
}

/* ---- one key ---- */

static bool has_expired(const struct crdt *crdt, int64_t expiry_ms)
{
    return expiry_ms != ITEM_NO_DEADLINE && expiry_ms < crdt->partition->env->now_ms;
}

static void find_key(const struct crdt *crdt, struct dumped_key key, struct entry *entry)
{
    const struct key name = {key.name, key_hash(crdt->partition->env, key.name), key.db};
    entry_find(entry, crdt->partition, &name);
}

static bool find_field_rank(void *context, enum item_type type, struct slice name, struct cell *cell)
{
    uint64_t *rank = context;
    if (cell->expiry.rank > *rank) *rank = cell->expiry.rank;
    return false;
}

/* Leaves no entry or expiry time under the name, since any would be newer than a derived dot. */
static void clear_key(struct crdt *crdt, struct dumped_key key)
{
    struct open_key k;
    uint64_t field_rank = 0;
    key_open(&k, crdt, key.db, key.name);
    if (!k.entry->item && !k.has_note && !k.queued.has_record) return;
    key_mute_if_hidden(&k);
    cells_each(&k, CELLS_ALL, find_field_rank, &field_rank);
    if (field_rank > crdt->forgotten) crdt->forgotten = field_rank;
    if (k.expiry.rank > crdt->forgotten) crdt->forgotten = k.expiry.rank;
    key_drop(&k);
    key_close(&k);
}

/* Only lists and streams have an order that all nodes agree on. The elements of other types share one dot. */
static bool give_dots(struct crdt *crdt, struct derivation *derivation, struct dumped_key key)
{
    struct open_key k;
    key_open(&k, crdt, key.db, key.name);
    CHECK(k.entry->item);
    struct entry entry = k.found; /* key_detach() overwrites that */
    k.entry = &entry;
    k.store_leads = k.note.is_stale = true;
    derivation->shares_dot = !cell_type_of(item_type(entry.item))->is_ordered;
    crdt->seen.times[derivation->alias] = slot_of(key) * SLOT_TICKS;
    crdt->derivation = derivation;
    rewrite_key(&k);
    crdt->derivation = NULL;
    crdt->seen.times[derivation->alias] = derivation->seen_time;
    k.store_leads = !k.failed;
    key_close(&k);
    return !k.failed;
}

static bool restore(const struct derived_job *job, struct entry *entry, struct dumped_key key)
{
    return (job->consumes ? rdb_object_consume_exact : rdb_object_restore_exact)(entry, key.payload,
                                                                                 key.expiry_ms) == RDB_OK;
}

static bool write_key(struct crdt *crdt, struct derivation *derivation, struct dumped_key key)
{
    struct buffer *written = &derivation->written;
    struct entry entry;
    if (!buffer_room(written, key.name.len + 2 * (size_t)VARINT_MAX)) return false;
    clear_key(crdt, key);
    write_byte(written, key.db);
    write_string(written, key.name);
    find_key(crdt, key, &entry);
    return restore(derivation->job, &entry, key) && give_dots(crdt, derivation, key);
}

/* ---- expiry times ---- */

static void gather_field(void *context, struct slice name, const struct shown *shown)
{
    write_string(context, name);
    write_word(context, (uint64_t)shown->cell.expires_at_ms);
}

static struct expiry restated(const struct crdt *crdt, uint64_t dot, int64_t at_ms)
{
    return (struct expiry){crdt->forgotten < dot_time(dot) ? crdt->forgotten : dot_time(dot), dot, at_ms};
}

/* No removal touches an expiry time, so a peer may still have that of an earlier key of this name, which
 * outranks a derived one. An ordinary change therefore states it again. That may be done twice, so it ranks
 * only with what is forgotten, and does not undo a later EXPIRE or PERSIST. Every field of a hash needs one,
 * since this node cannot tell which names it has forgotten. */
static void restate_expiry(struct crdt *crdt, struct dumped_key key)
{
    struct buffer fields = {0}; /* | name | expiry time | */
    struct open_key k;
    key_open(&k, crdt, key.db, key.name);
    if (!k.entry->item) return;
    struct change change = {
        .dot = crdt_next_dot(crdt), .scope = CHANGE_ADDS, .type = item_type(k.entry->item)};
    change.expiry = restated(crdt, change.dot, k.expiry.at_ms);
    capture_change(&k, &change, NULL);
    if (key_shows(&k, ITEM_HASH)) shown_each(&k, gather_field, &fields);
    k.failed |= fields.failed;
    for (struct reader reader = reader_of(buffer_contents(&fields)); !k.failed && reader_has_more(&reader);) {
        struct cell cell;
        cell_init(&cell, crdt->origins);
        change = (struct change){
            .dot = crdt_next_dot(crdt), .scope = CHANGE_ADDS, .type = ITEM_HASH, .cell = &cell};
        change.name = read_string(&reader);
        cell.expiry = restated(crdt, change.dot, (int64_t)read_word(&reader));
        capture_change(&k, &change, NULL);
    }
    key_close(&k);
    buffer_free(&fields);
}

/* ---- the operation ---- */

static bool next_written(struct reader *reader, struct dumped_key *key)
{
    if (!reader_has_more(reader)) return false;
    key->db = read_byte(reader);
    key->name = read_string(reader);
    return true;
}

static void log_message(struct crdt *crdt, enum dotted_op op, struct buffer *message)
{
    durable_log(crdt, op, SLICE(""), message->failed ? (struct slice){0} : buffer_contents(message));
    buffer_clear(message);
}

/* A replay joins the keys with the state that this partition has now, which removes what they replace. */
static void log_as_repair(struct crdt *crdt, struct slice written)
{
    struct buffer message = {0};
    struct dumped_key key;
    if (!crdt->node->journal) return;
    crdt_export_summary(crdt, &message);
    log_message(crdt, DOTTED_REPAIR_BEGIN, &message);
    for (struct reader reader = reader_of(written); next_written(&reader, &key);) {
        crdt_export_key(crdt, key.db, key.name, &message);
        log_message(crdt, DOTTED_REPAIR_KEY, &message);
    }
    durable_log(crdt, DOTTED_REPAIR_END, SLICE(""), SLICE("\0"));
    buffer_free(&message);
}

static void commit(struct crdt *crdt, const struct derivation *derivation, uint64_t end_time)
{
    const struct slice written = buffer_contents(&derivation->written);
    struct dumped_key key;
    vector_add(&crdt->seen, dot_make(end_time, derivation->alias));
    vector_add(&crdt->queue.floor, dot_make(end_time, derivation->alias));
    if (end_time > crdt->clock) crdt->clock = end_time;
    flush_index_note_any(&crdt->flush_index, &crdt->seen); /* the keys were noted before it covered them */
    crdt->has_context = false;
    crdt->has_seen_more = crdt->causes.is_forced = true;
    /* Even without a WAL, the end of a repair counts as a change for the `save` rules. */
    log_as_repair(crdt, derivation->job->is_unlogged ? SLICE("") : written);
    for (struct reader reader = reader_of(written); crdt->forgotten && next_written(&reader, &key);)
        restate_expiry(crdt, key);
}

/* The vector must not cover a part of a slot (D2), nor may there be an entry that it does not cover. */
static void roll_back(struct crdt *crdt, const struct derivation *derivation)
{
    struct dumped_key key;
    for (struct reader reader = reader_of(buffer_contents(&derivation->written));
         next_written(&reader, &key);)
        clear_key(crdt, key);
}

static bool write_derived(struct crdt *crdt, const struct derived_job *job, uint16_t alias, struct slice keys)
{
    struct derivation derivation = {.job = job, .alias = alias, .seen_time = vector_time(&crdt->seen, alias)};
    const struct applying before = crdt_enter(crdt);
    uint64_t end_time = 0;
    bool works = true;
    for (struct reader reader = reader_of(keys); works && reader_has_more(&reader);) {
        const struct dumped_key key = dumped_key_read(&reader);
        CHECK(!reader.failed && (slot_of(key) + 1) * SLOT_TICKS >= end_time);
        end_time = (slot_of(key) + 1) * SLOT_TICKS;
        if (end_time > derivation.seen_time) works = write_key(crdt, &derivation, key); /* expired too (D2) */
    }
    if (job->is_last) end_time = SLOTS * SLOT_TICKS;
    if (!works)
        roll_back(crdt, &derivation);
    else if (end_time > derivation.seen_time)
        commit(crdt, &derivation, end_time);
    crdt_leave(crdt, before);
    buffer_free(&derivation.written);
    crdt_trim(crdt);
    return works;
}

static bool write_ordinary(struct crdt *crdt, const struct derived_job *job, struct slice keys)
{
    for (struct reader reader = reader_of(keys); reader_has_more(&reader);) {
        const struct dumped_key key = dumped_key_read(&reader);
        struct entry entry;
        if (has_expired(crdt, key.expiry_ms)) continue;
        find_key(crdt, key, &entry);
        if (!crdt_reserve(crdt) || !restore(job, &entry, key)) return false;
    }
    return true;
}

bool derived_write(struct crdt *crdt, const struct derived_job *job, struct slice keys)
{
    struct origins *origins = &crdt->node->origins;
    CHECK(!job->origin || derived_is_origin(job->origin));
    const bool may_derive =
        job->origin && (atomic_load(&origins->kept) < KEPT_MAX || derived_is_seen(crdt, job->origin));
    const uint16_t alias = may_derive ? origins_intern(origins, job->origin) : 0;
    if (!crdt_reserve(crdt)) return false;
    return alias ? write_derived(crdt, job, alias, keys) : write_ordinary(crdt, job, keys);
}

void derived_note_evictions(struct crdt *crdt)
{
    for (unsigned db = 0; db < crdt->partition->databases; db++) bitmap_add(&crdt->missing.dbs, db);
    vector_merge(&crdt->missing.all, &crdt->seen);
    vector_copy(&crdt->missing.settled, &crdt->missing.all);
    crdt->missing.is_any_key = true;
}
