/* Unsettled changes: see unsettled.h. */
#include "crdt/unsettled.h"

#include "base/hash.h"
#include "crdt/sequence.h"
#include "types/limits.h"

#define KEPT_BYTES  (256u << 10) /* an empty index that holds more gives it back at once */
#define REST_TIME   (UINT64_C(1000) << STAMP_COUNTER_BITS)
#define SHARE       16 /* of the address space: what one command may take at most */
#define LINK_AGE    offsetof(struct crdt_entry, age)
#define LINK_OF_KEY offsetof(struct crdt_cell, of_key)
#define BUCKETS_MIN 16u

/* ---- memory ---- */

static void open_slab(struct unsettled *u)
{
    if (LIKELY(u->slab.base != NULL)) return;
    CHECK(slab_init_like(&u->slab, u->model) == 0); /* unsettled_reserve() has asked before */
}

static void *get(struct unsettled *u, size_t size)
{
    open_slab(u);
    return slab_ptr(&u->slab, slab_alloc_smaller(&u->slab, size));
}

static crdt_ref ref_of(const struct unsettled *u, const void *object)
{
    return slab_handle_of(&u->slab, object);
}

crdt_ref crdt_get(struct unsettled *u, size_t size)
{
    return ref_of(u, get(u, size));
}

void unsettled_init(struct unsettled *u, const struct slab *model, uint64_t seed)
{
    *u = (struct unsettled){.model = model, .seed = seed, .largest = slab_limit(model) / SHARE / 2};
}

void unsettled_free(struct unsettled *u)
{
    while (u->cursors) cursor_close(u, u->cursors);
    slab_destroy(&u->slab);
    recent_free(&u->recent);
    unsettled_init(u, u->model, u->seed);
}

bool unsettled_reserve(struct unsettled *u)
{
    if (LIKELY(u->enough > u->slab.used_bytes)) return true;
    if (u->slab.base == NULL && slab_init_like(&u->slab, u->model) != 0) return false;
    uint64_t share = slab_limit(&u->slab) / SHARE;
    slab_release(&u->slab);
    if (!slab_reserve(&u->slab, 2 * share)) return false;
    u->enough = u->slab.used_bytes + share;
    return true;
}

void unsettled_rest(struct unsettled *u, uint64_t time)
{
    if ((u->slab.base == NULL && !recent_bytes(&u->recent)) || !unsettled_is_empty(u)) return;
    if (u->slab.held_bytes > KEPT_BYTES || time > stamp_time(u->last) + REST_TIME) unsettled_free(u);
}

/* ---- lists ---- */

static struct crdt_link *link_at(const struct unsettled *u, crdt_ref ref, size_t at)
{
    return (struct crdt_link *)((char *)slab_ptr(&u->slab, ref) + at);
}

static void list_append(struct unsettled *u, struct crdt_list *list, crdt_ref ref, size_t at)
{
    *link_at(u, ref, at) = (struct crdt_link){.previous = list->last};
    *(list->last ? &link_at(u, list->last, at)->next : &list->first) = ref;
    list->last = ref;
}

static void list_remove(struct unsettled *u, struct crdt_list *list, crdt_ref ref, size_t at)
{
    struct crdt_link link = *link_at(u, ref, at);
    *(link.previous ? &link_at(u, link.previous, at)->next : &list->first) = link.next;
    *(link.next ? &link_at(u, link.next, at)->previous : &list->last) = link.previous;
    if (LIKELY(!u->cursors) || at != LINK_AGE) return;
    for (struct crdt_cursor *c = u->cursors; c; c = c->next) {
        if (c->key == ref) c->key = link.previous;
        if (c->cell == ref) c->cell = link.previous;
    }
}

static void renew(struct unsettled *u, struct crdt_list *list, crdt_ref ref)
{
    list_remove(u, list, ref, LINK_AGE);
    list_append(u, list, ref, LINK_AGE);
}

/* It goes to the end: at once for cursors, else when it has come to the front, as its neighbours are far. */
static void note_age(struct unsettled *u, struct crdt_list *list, void *object, uint64_t stamp)
{
    struct crdt_entry *entry = object;
    crdt_ref ref = ref_of(u, object);
    if (stamp > u->last) u->last = stamp;
    if (UNLIKELY(u->cursors))
        renew(u, list, ref);
    else
        entry->has_changed = list->last != ref;
}

/* It changes, though not by a change that has to be remembered longer. */
static void touch(struct unsettled *u, struct crdt_list *list, void *object)
{
    if (UNLIKELY(u->cursors)) note_age(u, list, object, STAMP_NEVER);
}

/* ---- cursors ---- */

void cursor_open(struct unsettled *u, struct crdt_cursor *cursor)
{
    unsettled_enter(u);
    *cursor = (struct crdt_cursor){.next = u->cursors, .is_open = true};
    u->cursors = cursor;
}

void cursor_close(struct unsettled *u, struct crdt_cursor *cursor)
{
    if (!cursor->is_open) return;
    struct crdt_cursor **at = &u->cursors;
    while (*at != cursor) at = &(*at)->next;
    *at = cursor->next;
    cursor->is_open = false;
}

static void *next_by_age(const struct unsettled *u, const struct crdt_list *list, crdt_ref *at)
{
    crdt_ref next = *at ? link_at(u, *at, LINK_AGE)->next : list->first;
    if (next) *at = next;
    return crdt_at(u, next);
}

struct crdt_key *cursor_next_key(struct unsettled *u, struct crdt_cursor *cursor)
{
    unsettled_enter(u); /* for one that is not open */
    return next_by_age(u, &u->keys_by_age, &cursor->key);
}

struct crdt_cell *cursor_next_cell(const struct unsettled *u, struct crdt_cursor *cursor)
{
    return next_by_age(u, &u->cells_by_age, &cursor->cell);
}

/* ---- maps ---- */

typedef uint64_t hash_of(const struct unsettled *u, crdt_ref entry);

static struct crdt_entry *entry_at(const struct unsettled *u, crdt_ref ref)
{
    return slab_ptr(&u->slab, ref);
}

static struct crdt_bucket *table_of(const struct unsettled *u, const struct crdt_map *map)
{
    return slab_ptr(&u->slab, map->table);
}

/* A hash is cut to the least power of two that is not below the number of buckets, and where there is no such
 * bucket yet, to half of it. */
static uint32_t bucket_of(const struct crdt_map *map, uint64_t hash)
{
    uint32_t mask = UINT32_MAX >> __builtin_clz(map->buckets - 1);
    uint32_t bucket = (uint32_t)hash & mask;
    return bucket < map->buckets ? bucket : bucket & (mask >> 1);
}

static uint32_t tag_of(uint64_t hash)
{
    return 1u << (hash >> 59);
}

/* The first of those among which it is, if it is there. */
static void *map_find(const struct unsettled *u, const struct crdt_map *map, uint64_t hash)
{
    const struct crdt_bucket *bucket = &table_of(u, map)[bucket_of(map, hash)];
    return bucket->tags & tag_of(hash) ? slab_ptr(&u->slab, bucket->first) : NULL;
}

static void map_widen(struct unsettled *u, struct crdt_map *map)
{
    uint32_t old = map->room, room = old ? old * 2 : BUCKETS_MIN;
    struct crdt_bucket *table = get(u, room * sizeof *table);
    memset(table + old, 0, (room - old) * sizeof *table);
    if (old) {
        memcpy(table, table_of(u, map), old * sizeof *table);
        slab_free(&u->slab, map->table, old * sizeof *table);
    }
    map->table = ref_of(u, table);
    map->room = room;
    if (!old) map->buckets = room;
}

static void put_first(struct unsettled *u, struct crdt_bucket *bucket, uint64_t hash, crdt_ref ref)
{
    entry_at(u, ref)->chain = bucket->first;
    bucket->first = ref;
    bucket->tags |= tag_of(hash);
}

/* One more bucket, and what belongs there now. */
static void map_split(struct unsettled *u, struct crdt_map *map, hash_of *rehash)
{
    if (map->buckets == map->room) map_widen(u, map);
    uint32_t added = map->buckets++, half = 1u << (31 - __builtin_clz(added));
    struct crdt_bucket *table = table_of(u, map);
    crdt_ref next, ref = table[added - half].first;
    table[added - half] = (struct crdt_bucket){0};
    for (; ref; ref = next) {
        uint64_t hash = rehash(u, ref);
        next = entry_at(u, ref)->chain;
        put_first(u, &table[bucket_of(map, hash)], hash, ref);
    }
}

static void map_insert(struct unsettled *u, struct crdt_map *map, hash_of *rehash, uint64_t hash,
                       crdt_ref ref)
{
    if (UNLIKELY(!map->table)) map_widen(u, map);
    if (++map->count > map->buckets) map_split(u, map, rehash);
    put_first(u, &table_of(u, map)[bucket_of(map, hash)], hash, ref);
}

/* What refers to it. */
static crdt_ref *map_slot(const struct unsettled *u, const struct crdt_map *map, uint64_t hash, crdt_ref ref)
{
    crdt_ref *slot = &table_of(u, map)[bucket_of(map, hash)].first;
    while (*slot != ref) slot = &entry_at(u, *slot)->chain;
    return slot;
}

static void map_remove(struct unsettled *u, struct crdt_map *map, uint64_t hash, crdt_ref ref)
{
    struct crdt_bucket *bucket = &table_of(u, map)[bucket_of(map, hash)];
    *map_slot(u, map, hash, ref) = entry_at(u, ref)->chain;
    if (!bucket->first) bucket->tags = 0;
    map->count--;
}

/* ---- notes ---- */

void note_add(struct unsettled *u, crdt_ref *ring, uint64_t stamp, enum crdt_kind kind, struct slice bytes)
{
    char *to = note_make(u, ring, stamp, kind, bytes.len);
    if (bytes.len) memcpy(to, bytes.ptr, bytes.len);
}

/* `from`: one that is not newer, or NULL. */
static char *make_behind(struct unsettled *u, crdt_ref *ring, struct crdt_note *from, uint64_t stamp,
                         enum crdt_kind kind, size_t len)
{
    struct crdt_note *note = get(u, offsetof(struct crdt_note, bytes) + len);
    crdt_ref ref = ref_of(u, note), before = *ring;
    *note = (struct crdt_note){.stamp = stamp, .next = ref, .len = (uint32_t)len, .kind = (uint8_t)kind};
    struct crdt_note *last = crdt_at(u, before), *at = from ? from : last;
    if (!last) {
        *ring = ref;
        return note->bytes;
    }
    /* The first one that is newer has it before it; nearly always it is the newest itself. */
    if (last->stamp > stamp)
        for (struct crdt_note *next; (next = crdt_at(u, at->next))->stamp <= stamp;) at = next;
    else
        at = last;
    note->next = at->next;
    at->next = ref;
    if (last->stamp <= stamp) *ring = ref;
    return note->bytes;
}

char *note_make(struct unsettled *u, crdt_ref *ring, uint64_t stamp, enum crdt_kind kind, size_t len)
{
    return make_behind(u, ring, NULL, stamp, kind, len);
}

const struct crdt_note *note_first(const struct unsettled *u, crdt_ref ring)
{
    const struct crdt_note *last = crdt_at(u, ring);
    return last ? crdt_at(u, last->next) : NULL;
}

const struct crdt_note *note_next(const struct unsettled *u, crdt_ref ring, const struct crdt_note *note)
{
    return ref_of(u, note) == ring ? NULL : crdt_at(u, note->next);
}

void note_drop(struct unsettled *u, crdt_ref *ring, note_is_over *is_over, const void *context)
{
    struct crdt_note *last = crdt_at(u, *ring), *kept = NULL;
    crdt_ref first = last ? last->next : 0, next;
    bool more = last != NULL;
    for (crdt_ref at = first; more; at = next) {
        struct crdt_note *note = crdt_at(u, at);
        next = note->next;
        more = note != last;
        if (is_over(note, context)) {
            slab_free(&u->slab, at, offsetof(struct crdt_note, bytes) + note->len);
            continue;
        }
        if (kept)
            kept->next = at;
        else
            first = at;
        kept = note;
    }
    if (kept) kept->next = first;
    *ring = kept ? ref_of(u, kept) : 0;
}

static bool is_any(const struct crdt_note *note, const void *context)
{
    return true;
}

void note_drop_all(struct unsettled *u, crdt_ref *ring)
{
    note_drop(u, ring, is_any, NULL);
}

static bool is_same(const struct crdt_note *note, const void *other)
{
    return note == other;
}

static bool is_value(const struct crdt_note *note, const void *context)
{
    return note->kind == NOTE_VALUE;
}

static bool is_seen_edit(const struct crdt_note *note, const void *seen)
{
    return note->kind != NOTE_VALUE && stamp_was_seen(seen, note->stamp);
}

static bool is_seen(const struct crdt_note *note, const void *seen)
{
    return stamp_was_seen(seen, note->stamp);
}

static bool is_older_edit(const struct crdt_note *note, const void *stamp)
{
    return note->kind != NOTE_VALUE && note->stamp <= *(const uint64_t *)stamp;
}

static bool is_settled_edit(const struct crdt_note *note, const void *horizon)
{
    return note->kind != NOTE_VALUE && stamp_time(note->stamp) <= *(const uint64_t *)horizon;
}

static bool has_name(const struct crdt_entry *entry, const char *its, struct slice name)
{
    return entry->name_len == name.len && slice_same_name(its, name.ptr, name.len);
}

/* ---- keys ---- */

static size_t key_size(const struct crdt_key *key)
{
    return key_head(key->shape) + key->entry.name_len;
}

static uint64_t hash_of_key(const struct unsettled *u, crdt_ref ref)
{
    struct slice name = key_name(crdt_at(u, ref));
    return hash_bytes(name.ptr, name.len, u->seed);
}

struct crdt_key *unsettled_entered_key(const struct unsettled *u, uint8_t db, struct slice name,
                                       uint64_t hash)
{
    if (u->keys.count == 0) return NULL;
    struct crdt_key *key = map_find(u, &u->keys, hash);
    while (key && !(key->db == db && has_name(&key->entry, key_name(key).ptr, name)))
        key = crdt_at(u, key->entry.chain);
    return key;
}

struct crdt_key *unsettled_key(struct unsettled *u, uint8_t db, struct slice name, uint64_t hash)
{
    if (recent_count(&u->recent) && recent_find(&u->recent, db, name, hash, 0)) unsettled_enter(u);
    return unsettled_entered_key(u, db, name, hash);
}

RACES void unsettled_prefetch_bucket(const struct unsettled *u, uint64_t hash)
{
    const struct crdt_map map = *(const volatile struct crdt_map *)&u->keys;
    const struct recent_run run = *(const volatile struct recent_run *)&u->recent.runs[RECENT_YOUNG];
    const uint8_t *base = *(uint8_t *const volatile *)&u->slab.base;
    if (map.count)
        __builtin_prefetch(base + ((size_t)map.table << 3) +
                           bucket_of(&map, hash) * sizeof(struct crdt_bucket));
    if (*(const volatile uint32_t *)&u->cells.count) { /* not only SETs come */
        prefetch_to_write(&u->cells_by_age);
        slab_prefetch(&u->slab);
    }
    if (!run.bytes) return;
    prefetch_to_write(run.bytes + run.len);
    prefetch_to_write(run.bytes + run.len + 63);
}

void unsettled_prefetch_key(const struct unsettled *u, uint64_t hash)
{
    const char *key = u->keys.count ? map_find(u, &u->keys, hash) : NULL;
    if (u->cells.count) slab_prefetch_slots(&u->slab);
    if (!key) return;
    __builtin_prefetch(key);
    __builtin_prefetch(key + offsetof(struct crdt_key, last)); /* of a brief key: its name */
}

/* Not in the map yet. */
static struct crdt_key *make_key(struct unsettled *u, uint8_t db, struct slice name, enum crdt_shape shape)
{
    size_t head = key_head(shape);
    struct crdt_key *key = get(u, head + name.len);
    memset(key, 0, head);
    key->entry.name_len = (uint32_t)name.len;
    key->db = db;
    key->type = CRDT_NO_TYPE;
    key->shape = (uint8_t)shape;
    if (shape != KEY_BRIEF) key->deadline.ms = INT64_MIN;
    if (name.len) memcpy((char *)key + head, name.ptr, name.len);
    list_append(u, &u->keys_by_age, ref_of(u, key), LINK_AGE);
    return key;
}

struct crdt_key *unsettled_add_key(struct unsettled *u, uint8_t db, struct slice name, uint64_t hash,
                                   enum crdt_shape shape)
{
    struct crdt_key *key = make_key(u, db, name, shape);
    map_insert(u, &u->keys, hash_of_key, hash, ref_of(u, key));
    return key;
}

static void free_key(struct unsettled *u, struct crdt_key *key)
{
    list_remove(u, &u->keys_by_age, ref_of(u, key), LINK_AGE);
    slab_free(&u->slab, ref_of(u, key), key_size(key));
}

/* The same key in another shape. */
static struct crdt_key *reshape(struct unsettled *u, struct crdt_key *key, enum crdt_shape shape)
{
    crdt_ref ref = ref_of(u, key);
    struct crdt_key *other = make_key(u, key->db, key_name(key), shape);
    other->entry.chain = key->entry.chain;
    *map_slot(u, &u->keys, hash_of_key(u, ref), ref) = ref_of(u, other);
    other->type = key->type;
    other->newest = key->newest;
    if (key->shape == KEY_TIMED) other->deadline.ms = key->deadline.ms;
    free_key(u, key);
    return other;
}

static void enter_set(struct unsettled *u, struct crdt_key *key, const struct recent_set *set, uint64_t hash)
{
    bool is_timed = set->deadline_ms != INT64_MIN;
    if (!key)
        key = unsettled_add_key(u, set->db, set->name, hash, is_timed ? KEY_TIMED : KEY_BRIEF);
    else if (is_timed && key->shape == KEY_BRIEF)
        key = reshape(u, key, KEY_TIMED);
    if (key->shape == KEY_TIMED) key->deadline.ms = set->deadline_ms;
    key->type = set->type;
    key->newest = set->stamp;
    note_age(u, &u->keys_by_age, key, set->stamp);
}

static void enter_recent(void *context, const struct recent_set *set)
{
    struct unsettled *u = context;
    uint64_t hash = hash_bytes(set->name.ptr, set->name.len, u->seed);
    enter_set(u, unsettled_entered_key(u, set->db, set->name, hash), set, hash);
}

void unsettled_enter(struct unsettled *u)
{
    if (recent_count(&u->recent)) recent_take_all(&u->recent, enter_recent, u);
}

void unsettled_set_brief(struct unsettled *u, struct crdt_key *key, const struct recent_set *set,
                         uint64_t hash)
{
    if (key) {
        enter_set(u, key, set, hash);
    } else if (LIKELY(!u->cursors && recent_add(&u->recent, set, hash))) {
        u->last = stamp_later(u->last, set->stamp);
    } else {
        unsettled_enter(u);
        enter_recent(u, set);
    }
}

struct crdt_key *unsettled_widen(struct unsettled *u, struct crdt_key *key)
{
    struct crdt_key *wide = reshape(u, key, KEY_WIDE);
    struct crdt_cell *cell = unsettled_add_cell(u, wide, SLICE(""));
    cell->stamp = wide->last = wide->deadline_from = wide->newest;
    cell->written = cell->is_stored = true;
    return wide;
}

struct crdt_key *unsettled_next_key(struct unsettled *u, uint8_t db, struct crdt_walk *walk)
{
    /* A key that is changed goes to the end of the list: their number says when all have been seen. */
    if (walk->passed == 0) {
        unsettled_enter(u);
        walk->next = u->keys_by_age.first;
    }
    while (walk->passed < u->keys.count) {
        struct crdt_key *key = crdt_at(u, walk->next);
        walk->next = key->entry.age.next;
        walk->passed++;
        if (key->db == db) return key;
    }
    return NULL;
}

void unsettled_drop_key(struct unsettled *u, struct crdt_key *key)
{
    CHECK(!u->cursors);
    if (!key_is_brief(key)) {
        while (key->cells.first) unsettled_drop_cell(u, crdt_at(u, key->cells.first));
        note_drop_all(u, &key->missing);
        note_drop_all(u, &key->own);
        sequence_free(u, key->sequence);
    }
    map_remove(u, &u->keys, hash_of_key(u, ref_of(u, key)), ref_of(u, key));
    free_key(u, key);
}

void unsettled_note_key(struct unsettled *u, struct crdt_key *key, uint64_t stamp)
{
    if (!key_is_brief(key)) key->last = stamp_later(key->last, stamp);
    note_age(u, &u->keys_by_age, key, stamp);
}

struct own_head {
    uint8_t what;
    uint32_t first_len;
} __attribute__((packed));

uint8_t key_read_own(const struct crdt_note *note, struct slice names[2])
{
    struct own_head head;
    memcpy(&head, note->bytes, sizeof head);
    names[0] = (struct slice){note->bytes + sizeof head, head.first_len};
    names[1] = (struct slice){names[0].ptr + head.first_len, note->len - sizeof head - head.first_len};
    return head.what;
}

void key_note_own(struct unsettled *u, struct crdt_key *key, uint64_t stamp, uint8_t what,
                  const struct slice names[2], uint64_t horizon)
{
    struct crdt_note *last = crdt_at(u, key->own), *first;
    const struct own_head head = {what, (uint32_t)names[0].len};
    struct slice its[2];
    if (last && key_read_own(last, its) == what && slice_equal(its[0], names[0]) &&
        slice_equal(its[1], names[1])) {
        last->stamp = stamp;
        return;
    }
    char *bytes = note_make(u, &key->own, stamp, NOTE_OWN, sizeof head + names[0].len + names[1].len);
    memcpy(bytes, &head, sizeof head);
    if (names[0].len) memcpy(bytes + sizeof head, names[0].ptr, names[0].len);
    if (names[1].len) memcpy(bytes + sizeof head + names[0].len, names[1].ptr, names[1].len);
    last = crdt_at(u, key->own);
    while ((first = crdt_at(u, last->next)) != last && stamp_time(first->stamp) <= horizon) {
        last->next = first->next;
        slab_free(&u->slab, ref_of(u, first), offsetof(struct crdt_note, bytes) + first->len);
    }
}

void key_miss(struct unsettled *u, struct crdt_key *key, uint64_t stamp)
{
    const struct crdt_note *n = note_first(u, key->missing);
    while (n && stamp_replica(n->stamp) != stamp_replica(stamp)) n = note_next(u, key->missing, n);
    if (n && n->stamp >= stamp) return;
    if (n) note_drop(u, &key->missing, is_same, n);
    note_add(u, &key->missing, stamp, NOTE_MISSING, SLICE(""));
    touch(u, &u->keys_by_age, key);
}

void key_find_again(struct unsettled *u, struct crdt_key *key, const struct stamp_seen *seen)
{
    note_drop(u, &key->missing, is_seen, seen);
    touch(u, &u->keys_by_age, key);
}

/* ---- cells ---- */

static uint64_t hash_in(const struct unsettled *u, crdt_ref key, struct slice name)
{
    return hash_bytes(name.ptr, name.len, u->seed + key);
}

static uint64_t hash_of_cell(const struct unsettled *u, crdt_ref ref)
{
    const struct crdt_cell *cell = crdt_at(u, ref);
    return hash_in(u, cell->key, cell_name(cell));
}

struct crdt_cell *unsettled_cell(const struct unsettled *u, const struct crdt_key *key, struct slice name)
{
    crdt_ref owner = ref_of(u, key);
    if (!key->cells.first) return NULL;
    struct crdt_cell *cell = map_find(u, &u->cells, hash_in(u, owner, name));
    while (cell && !(cell->key == owner && has_name(&cell->entry, cell->name, name)))
        cell = crdt_at(u, cell->entry.chain);
    return cell;
}

/* Something changes before what has this stamp. */
static void drop_sums(struct unsettled *u, crdt_ref *sums, uint64_t stamp)
{
    for (struct crdt_sum *sum; (sum = crdt_at(u, *sums)) && sum->stamp >= stamp;) {
        crdt_ref older = sum->older;
        slab_free(&u->slab, *sums, sizeof *sum);
        *sums = older;
    }
}

static void drop_notes(struct unsettled *u, struct crdt_cell *cell, note_is_over *is_over,
                       const void *context)
{
    struct crdt_note *last = crdt_at(u, cell->notes);
    if (!last) return;
    drop_sums(u, &last->sums, STAMP_NEVER);
    note_drop(u, &cell->notes, is_over, context);
}

struct crdt_cell *unsettled_add_cell(struct unsettled *u, struct crdt_key *key, struct slice name)
{
    struct crdt_cell *cell = get(u, offsetof(struct crdt_cell, name) + name.len);
    crdt_ref ref = ref_of(u, cell);
    *cell = (struct crdt_cell){.key = ref_of(u, key), .entry.name_len = (uint32_t)name.len};
    if (name.len) memcpy(cell->name, name.ptr, name.len);
    map_insert(u, &u->cells, hash_of_cell, hash_in(u, cell->key, name), ref);
    list_append(u, &key->cells, ref, LINK_OF_KEY);
    list_append(u, &u->cells_by_age, ref, LINK_AGE);
    return cell;
}

void unsettled_drop_cell(struct unsettled *u, struct crdt_cell *cell)
{
    crdt_ref ref = ref_of(u, cell);
    struct crdt_key *key = crdt_at(u, cell->key);
    drop_notes(u, cell, is_any, NULL);
    if (UNLIKELY(u->cursors)) {
        cell->stamp = STAMP_NEVER;
        cell->written = cell->is_stored = cell->was_used = cell->is_rough = false;
        touch(u, &u->cells_by_age, cell);
        return;
    }
    map_remove(u, &u->cells, hash_of_cell(u, ref), ref);
    list_remove(u, &key->cells, ref, LINK_OF_KEY);
    list_remove(u, &u->cells_by_age, ref, LINK_AGE);
    slab_free(&u->slab, ref, offsetof(struct crdt_cell, name) + cell->entry.name_len);
}

uint64_t cell_last(const struct unsettled *u, const struct crdt_cell *cell)
{
    const struct crdt_note *newest = crdt_at(u, cell->notes);
    return newest ? stamp_later(newest->stamp, cell->stamp) : cell->stamp;
}

bool cell_has_edits(const struct unsettled *u, const struct crdt_cell *cell)
{
    const struct crdt_note *newest = crdt_at(u, cell->notes);
    return newest && newest->kind != NOTE_VALUE;
}

void cell_disown(struct unsettled *u, struct crdt_cell *cell, bool is_stored)
{
    drop_notes(u, cell, is_value, NULL);
    cell->is_stored = is_stored;
    touch(u, &u->cells_by_age, cell);
}

void cell_own(struct unsettled *u, struct crdt_cell *cell, struct slice value)
{
    cell_disown(u, cell, false);
    note_add(u, &cell->notes, STAMP_NEVER, NOTE_VALUE, value);
}

void cell_take_edits(struct unsettled *u, struct crdt_cell *cell, const struct stamp_seen *seen)
{
    drop_notes(u, cell, is_seen_edit, seen);
}

bool old_cell_write(struct unsettled *u, struct crdt_cell *cell, const struct stamp_seen *seen)
{
    cell_take_edits(u, cell, seen); /* those it did not see survive it */
    note_age(u, &u->cells_by_age, cell, seen->by);
    if (seen->by <= cell->stamp) return false;
    cell->stamp = seen->by;
    cell->written = cell->was_used = true;
    return true;
}

void cell_set_rough(struct unsettled *u, struct crdt_cell *cell, bool is_rough)
{
    struct crdt_note *last = crdt_at(u, cell->notes);
    if (cell->is_rough == is_rough) return;
    if (last) drop_sums(u, &last->sums, STAMP_NEVER);
    cell->is_rough = is_rough;
    u->had_rough |= is_rough;
    touch(u, &u->cells_by_age, cell);
}

/* Of a rough cell: where the last note of this one's replica stands; a new one stands nowhere. */
static struct crdt_sum *place_of(struct unsettled *u, crdt_ref *sums, uint64_t stamp)
{
    struct crdt_sum *sum = crdt_at(u, *sums);
    while (sum && stamp_replica(sum->stamp) != stamp_replica(stamp)) sum = crdt_at(u, sum->older);
    if (sum && sum->stamp > stamp) sum->upto = 0;
    if (!sum) {
        sum = get(u, sizeof *sum);
        *sum = (struct crdt_sum){.older = *sums};
        *sums = ref_of(u, sum);
    }
    sum->stamp = stamp;
    return sum;
}

char *old_cell_add(struct unsettled *u, struct crdt_cell *cell, uint64_t stamp, enum crdt_kind kind,
                   size_t len)
{
    note_age(u, &u->cells_by_age, cell, stamp);
    struct crdt_note *last = crdt_at(u, cell->notes);
    crdt_ref sums = last ? last->sums : 0;
    if (!cell->is_rough) drop_sums(u, &sums, stamp);
    struct crdt_sum *sum = cell->is_rough ? place_of(u, &sums, stamp) : crdt_at(u, sums);
    if (last) last->sums = 0;
    char *bytes = make_behind(u, &cell->notes, sum ? crdt_at(u, sum->upto) : NULL, stamp, kind, len);
    if (cell->is_rough) sum->upto = ref_of(u, bytes - offsetof(struct crdt_note, bytes));
    last = crdt_at(u, cell->notes);
    last->sums = sums;
    return bytes;
}

bool cell_add_more(struct unsettled *u, struct crdt_cell *cell, uint64_t after, uint64_t stamp,
                   struct slice amount)
{
    struct crdt_note *last = crdt_at(u, cell->notes);
    int64_t sum, more;
    if (!last || last->kind != NOTE_INTEGER || last->stamp <= after ||
        stamp_replica(last->stamp) != stamp_replica(stamp))
        return false;
    memcpy(&sum, last->bytes, sizeof sum);
    memcpy(&more, amount.ptr, sizeof more);
    if (__builtin_add_overflow(sum, more, &sum)) return false;
    drop_sums(u, &last->sums, last->stamp);
    memcpy(last->bytes, &sum, sizeof sum);
    last->stamp = stamp;
    note_age(u, &u->cells_by_age, cell, stamp);
    return true;
}

void cell_keep_sum(struct unsettled *u, struct crdt_cell *cell, const struct crdt_note *upto, uint8_t count,
                   struct slice value, int64_t deadline_ms)
{
    struct crdt_note *last = crdt_at(u, cell->notes);
    struct crdt_sum *sum = crdt_at(u, last->sums);
    if (value.len > CRDT_SUM_MAX || cell->is_rough) return;
    if (sum && sum->count + count <= LIMIT(edits_sum)) { /* the end moves on */
        count += sum->count;
    } else {
        if (!unsettled_reserve(u)) return;
        sum = get(u, sizeof *sum);
        sum->older = last->sums;
        last->sums = ref_of(u, sum);
    }
    sum->stamp = upto->stamp;
    sum->upto = ref_of(u, upto);
    sum->deadline_ms = deadline_ms;
    sum->count = count;
    sum->len = (uint8_t)value.len;
    if (value.len) memcpy(sum->value, value.ptr, value.len);
}

void cell_settle(struct unsettled *u, struct crdt_cell *cell, uint64_t horizon, bool has_value)
{
    uint64_t newest = STAMP_NEVER;
    for (const struct crdt_note *n = note_first(u, cell->notes); n; n = note_next(u, cell->notes, n))
        if (is_settled_edit(n, &horizon)) newest = n->stamp;
    drop_notes(u, cell, is_settled_edit, &horizon);
    if (has_value && !cell->written) cell->stamp = newest;
    cell->written |= has_value;
}

/* Nothing that was written up to then is left. */
static void remove_up_to(struct unsettled *u, struct crdt_cell *cell, uint64_t stamp)
{
    if (stamp < cell->stamp) return;
    cell->stamp = stamp;
    cell->written = false;
    cell_disown(u, cell, false);
}

void old_cell_remove(struct unsettled *u, struct crdt_cell *cell, const struct stamp_seen *seen,
                     bool all_older)
{
    uint64_t floor = all_older ? seen->by : STAMP_NEVER;
    touch(u, &u->cells_by_age, cell);
    if (stamp_was_seen(seen, cell->stamp)) floor = stamp_later(floor, cell->stamp);
    for (const struct crdt_note *n = note_first(u, cell->notes); n; n = note_next(u, cell->notes, n))
        if (stamp_was_seen(seen, n->stamp)) floor = stamp_later(floor, n->stamp);
    cell_take_edits(u, cell, seen);
    remove_up_to(u, cell, floor);
    if (floor > STAMP_SETTLED) note_age(u, &u->cells_by_age, cell, seen->by);
}

void cell_cut(struct unsettled *u, struct crdt_cell *cell, uint64_t stamp)
{
    touch(u, &u->cells_by_age, cell);
    cell->was_used &= cell->stamp > stamp;
    drop_notes(u, cell, is_older_edit, &stamp);
    remove_up_to(u, cell, stamp);
}

/* ---- settling ---- */

typedef uint64_t time_of(const struct unsettled *u, const void *entry);

static uint64_t time_of_key(const struct unsettled *u, const void *key)
{
    return stamp_time(key_last(key));
}

static uint64_t time_of_cell(const struct unsettled *u, const void *cell)
{
    return stamp_time(cell_last(u, cell));
}

/* The first one in a list, if it is settled. */
static void *next_settled(struct unsettled *u, struct crdt_list *list, time_of *its_time, uint64_t horizon)
{
    for (struct crdt_entry *entry; (entry = crdt_at(u, list->first));) {
        __builtin_prefetch(crdt_at(u, entry->age.next));
        uint64_t time = its_time(u, entry);
        if (time <= horizon) return entry;
        if (!entry->has_changed) {
            if (time < u->settles_from) u->settles_from = time;
            return NULL;
        }
        entry->has_changed = false;
        renew(u, list, list->first);
    }
    return NULL;
}

static struct crdt_cell *rough_cell_of(const struct unsettled *u, const struct crdt_key *key)
{
    struct crdt_cell *cell = u->had_rough && !key_is_brief(key) ? cell_first(u, key) : NULL;
    while (cell && !cell->is_rough) cell = cell_next(u, cell);
    return cell;
}

/* Returns the rough cell at which it has stopped. */
static struct crdt_cell *drop_settled(struct unsettled *u, uint64_t horizon)
{
    struct crdt_cell *cell;
    struct crdt_key *key;
    while ((cell = next_settled(u, &u->cells_by_age, time_of_cell, horizon)) && !cell->is_rough)
        unsettled_drop_cell(u, cell);
    while (!cell && (key = next_settled(u, &u->keys_by_age, time_of_key, horizon)) &&
           !(cell = rough_cell_of(u, key)))
        unsettled_drop_key(u, key);
    return cell;
}

struct crdt_cell *unsettled_settle(struct unsettled *u, uint64_t horizon)
{
    uint32_t count = u->keys.count + u->cells.count;
    if (recent_count(&u->recent)) recent_settle(&u->recent, horizon);
    if (count == 0 || horizon < u->settles_from) return NULL;
    u->settles_from = UINT64_MAX;
    struct crdt_cell *rough = drop_settled(u, horizon);
    if (rough || u->keys.count + u->cells.count == 0) u->settles_from = 0;
    u->had_rough &= u->cells.count > 0;
    if (rough || u->keys.count + u->cells.count == count) return rough;
    slab_release(&u->slab); /* so that it gives back what is free */
    u->enough = 0;
    return NULL;
}
