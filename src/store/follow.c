/* The table of followed keys of one partition; see follow.h. */
#include "store/follow.h"

#include <stdlib.h>
#include "base/check.h"
#include "base/mutant.h"

struct followed {
    struct followed *next, *ready_next;
    struct follow_place *first, *last; /* of those who wait */
    struct reservation *reservation;
    uint64_t hash, token, merges;
    uint32_t watchers, key_len, absences;
    uint16_t partition_index;
    uint8_t db;
    bool dead;                /* seen dead, and not changed since */
    bool is_ready, is_served; /* in the unit's list; out of it, and not done yet */
    char key[];
};

struct follow_table {
    uint32_t count, capacity;                    /* capacity: a power of two */
    uint32_t watched, awaited, awaited_absences; /* keys with watchers, places, and absences */
    uint32_t pins;
    uint64_t last_token;
    struct followed **buckets;
    struct bitmap256 targets;
    uint32_t *target_counts; /* of places, by partition; NULL: there was none with a target */
};

#define CAPACITY_MIN 16
#define PARTITIONS   256

static struct followed **find(const struct follow_table *table, struct slice key, uint64_t hash, uint8_t db)
{
    struct followed **link = &table->buckets[hash & (table->capacity - 1)];
    while (*link) {
        struct followed *f = *link;
        if (f->hash == hash && (f->db == db || MUTANT(watch_any_db)) && f->key_len == key.len &&
            memcmp(f->key, key.ptr, key.len) == 0)
            break;
        link = &f->next;
    }
    return link;
}

static void grow(struct follow_table *table)
{
    uint32_t capacity = table->capacity * 2;
    struct followed **buckets = calloc(capacity, sizeof *buckets);
    if (!buckets) return; /* longer chains, still right */
    for (uint32_t i = 0; i < table->capacity; i++) {
        for (struct followed *f = table->buckets[i], *next; f; f = next) {
            next = f->next;
            f->next = buckets[f->hash & (capacity - 1)];
            buckets[f->hash & (capacity - 1)] = f;
        }
    }
    free(table->buckets);
    table->buckets = buckets;
    table->capacity = capacity;
}

static struct follow_table *create(void)
{
    struct follow_table *table = calloc(1, sizeof *table);
    struct followed **buckets = calloc(CAPACITY_MIN, sizeof *buckets);
    if (!table || !buckets) {
        free(table);
        free(buckets);
        return NULL;
    }
    table->capacity = CAPACITY_MIN;
    table->buckets = buckets;
    return table;
}

/* The last key has gone: so does the table. */
static void end_if_empty(struct follow_table **table)
{
    if ((*table)->count || (*table)->pins) return;
    DCHECK(!(*table)->watched && !(*table)->awaited && !(*table)->awaited_absences);
    follow_destroy(*table);
    *table = NULL;
}

/* The key, which somebody begins to follow; NULL: no memory. */
static struct followed *open_key(struct follow_table **table, struct slice key, uint64_t hash, uint8_t db)
{
    if (!*table && !(*table = create())) return NULL;
    struct follow_table *t = *table;
    struct followed **link = find(t, key, hash, db), *f = *link;
    if (f) return f;
    f = malloc(sizeof *f + key.len);
    if (!f) {
        end_if_empty(table);
        return NULL;
    }
    *f = (struct followed){.hash = hash, .token = ++t->last_token, .key_len = (uint32_t)key.len, .db = db};
    memcpy(f->key, key.ptr, key.len);
    *link = f;
    if (++t->count > t->capacity) grow(t);
    return f;
}

static void close_key(struct follow_table **table, struct followed *key)
{
    if (key->watchers || key->first || key->is_ready || key->is_served) return;
    struct followed **link = find(*table, (struct slice){key->key, key->key_len}, key->hash, key->db);
    CHECK(*link == key);
    DCHECK(!key->reservation);
    *link = key->next;
    free(key);
    (*table)->count--;
    end_if_empty(table);
}

/* ---- WATCH ---- */

uint64_t follow_watch(struct follow_table **table, struct slice key, uint64_t hash, uint8_t db)
{
    struct followed *f = open_key(table, key, hash, db);
    if (!f) return 0;
    if (f->watchers++ == 0) (*table)->watched++;
    return f->token;
}

uint64_t follow_token(const struct follow_table *table, struct slice key, uint64_t hash, uint8_t db)
{
    if (!table) return 0;
    struct followed *f = *find(table, key, hash, db);
    return f ? f->token : 0;
}

void follow_unwatch(struct follow_table **table, struct slice key, uint64_t hash, uint8_t db)
{
    CHECK(*table);
    struct followed *f = *find(*table, key, hash, db);
    CHECK(f && f->watchers > 0);
    if (--f->watchers == 0) (*table)->watched--;
    close_key(table, f);
}

void follow_note_merge(struct follow_table *table, struct slice key, uint64_t hash, uint8_t db)
{
    struct followed *f = *find(table, key, hash, db);
    if (f) f->merges++;
}

uint64_t follow_version(const struct follow_table *table, struct slice key, uint64_t hash, uint8_t db)
{
    const struct followed *f = *find(table, key, hash, db);
    return f->token + f->merges;
}

/* ---- waiting ---- */

bool follow_add_target(struct follow_table *table, int target)
{
    if (target < 0) return true;
    if (!table->target_counts) table->target_counts = calloc(PARTITIONS, sizeof *table->target_counts);
    if (!table->target_counts) return false;
    table->target_counts[target]++;
    bitmap_add(&table->targets, (unsigned)target);
    return true;
}

void follow_drop_target(struct follow_table *table, int target)
{
    if (target >= 0 && --table->target_counts[target] == 0) bitmap_drop(&table->targets, (unsigned)target);
}

bool follow_wait(struct follow_table **table, struct slice key, uint64_t hash, uint8_t db,
                 struct follow_place *place)
{
    struct followed *f = open_key(table, key, hash, db);
    if (!f) return false;
    if (!follow_add_target(*table, place->target)) {
        close_key(table, f);
        return false;
    }
    f->partition_index = place->partition_index;
    if (!f->first) (*table)->awaited++;
    place->key = f;
    place->next = NULL;
    place->previous = f->last;
    if (f->last)
        f->last->next = place;
    else
        f->first = place;
    f->last = place;
    if (place->absence && f->absences++ == 0) (*table)->awaited_absences++;
    return true;
}

void follow_leave(struct follow_table **table, struct follow_place *place)
{
    struct followed *f = place->key;
    struct follow_table *t = *table;
    if (place->previous)
        place->previous->next = place->next;
    else
        f->first = place->next;
    if (place->next)
        place->next->previous = place->previous;
    else
        f->last = place->previous;
    follow_drop_target(t, place->target);
    if (!f->first) t->awaited--;
    if (place->absence && --f->absences == 0) t->awaited_absences--;
    place->key = NULL;
    close_key(table, f);
}

const struct bitmap256 *follow_targets(const struct follow_table *table)
{
    return table && !bitmap_is_empty(&table->targets) ? &table->targets : NULL;
}

struct followed *follow_find_awaited(const struct follow_table *table, uint64_t hash, int db)
{
    for (struct followed *f = table ? table->buckets[hash & (table->capacity - 1)] : NULL; f; f = f->next)
        if (f->hash == hash && f->first && (f->db == db || db == FOLLOW_ANY_DB)) return f;
    return NULL;
}

struct reservation **follow_reservation(struct followed *key)
{
    return &key->reservation;
}

bool follow_pin(struct follow_table **table)
{
    if (!*table) *table = create();
    if (*table) (*table)->pins++;
    return *table != NULL;
}

void follow_unpin(struct follow_table **table)
{
    DCHECK((*table)->pins > 0);
    (*table)->pins--;
    end_if_empty(table);
}

/* ---- ready keys ---- */

static void set_ready(struct follow_ready *ready, struct followed *f)
{
    if (!ready || !f->first || f->is_ready) return;
    f->is_ready = true;
    f->ready_next = NULL;
    if (ready->last)
        ready->last->ready_next = f;
    else
        ready->first = f;
    ready->last = f;
}

struct followed *follow_next_ready(struct follow_ready *ready)
{
    struct followed *f = ready->first;
    if (!f) return NULL;
    ready->first = f->ready_next;
    if (!ready->first) ready->last = NULL;
    f->is_ready = false;
    f->is_served = true;
    return f;
}

uint16_t follow_partition_index(const struct followed *key)
{
    return key->partition_index;
}

void follow_done(struct follow_table **table, struct followed *key)
{
    key->is_served = false;
    close_key(table, key);
}

bool follow_awaits_absence(const struct followed *key)
{
    return key->absences > 0;
}

struct follow_place *follow_places(const struct followed *key)
{
    return key->first;
}

struct slice follow_name(const struct followed *key, uint64_t *hash, uint8_t *db)
{
    *hash = key->hash;
    *db = key->db;
    return (struct slice){key->key, key->key_len};
}

/* ---- changes ---- */

static void change(struct follow_table *table, struct follow_ready *ready, struct followed *f)
{
    f->token = ++table->last_token;
    f->dead = false;
    set_ready(ready, f);
}

void follow_touch(struct follow_table *table, struct follow_ready *ready, struct slice key, uint64_t hash,
                  uint8_t db)
{
    if (!table) return;
    struct followed *f = *find(table, key, hash, db);
    if (f) change(table, ready, f);
}

void follow_wake(struct follow_table *table, struct follow_ready *ready, struct slice key, uint64_t hash,
                 uint8_t db)
{
    if (!table) return;
    struct followed *f = *find(table, key, hash, db);
    if (f) set_ready(ready, f);
}

void follow_wake_key(struct follow_ready *ready, struct followed *key)
{
    set_ready(ready, key);
}

void follow_see(struct follow_table *table, struct slice key, uint64_t hash, uint8_t db, bool is_dead)
{
    if (!table) return;
    struct followed *f = *find(table, key, hash, db);
    if (!f || f->dead == is_dead) return;
    f->token = ++table->last_token;
    f->dead = is_dead;
}

void follow_bury(struct follow_table *table, struct follow_ready *ready, struct slice key, uint64_t hash,
                 uint8_t db)
{
    if (!table) return;
    struct followed *f = *find(table, key, hash, db);
    if (!f) return;
    if (!f->dead || MUTANT(watch_burial_is_change)) f->token = ++table->last_token;
    f->dead = false;
    set_ready(ready, f);
}

void follow_each(struct follow_table *table, struct follow_ready *ready, uint8_t db,
                 bool (*has_changed)(void *context, struct slice key, uint64_t hash), void *context)
{
    if (!table) return;
    for (uint32_t i = 0; i < table->capacity; i++)
        for (struct followed *f = table->buckets[i]; f; f = f->next)
            if (f->db == db && has_changed(context, (struct slice){f->key, f->key_len}, f->hash))
                change(table, ready, f);
}

/* ---- counts ---- */

uint64_t follow_watched(const struct follow_table *table)
{
    return table ? table->watched : 0;
}

void follow_count_awaited(const struct follow_table *table, uint64_t *keys, uint64_t *absences)
{
    if (!table) return;
    *keys += table->awaited;
    *absences += table->awaited_absences;
}

void follow_destroy(struct follow_table *table)
{
    if (!table) return;
    for (uint32_t i = 0; i < table->capacity; i++) {
        for (struct followed *f = table->buckets[i], *next; f; f = next) {
            next = f->next;
            free(f->reservation);
            free(f);
        }
    }
    free(table->target_counts);
    free(table->buckets);
    free(table);
}
