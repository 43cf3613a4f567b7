/* See counts.h. */
#include "shard/pubsub/counts.h"

#include <stdlib.h>

#include "base/chain.h"
#include "base/check.h"
#include "base/glob.h"
#include "base/hash.h"
#include "base/mutant.h"
#include "io/mutex.h"
#include "shard/pubsub/notify.h"

#define SWEEP_ENTRIES  16384
#define ENTRY_OVERHEAD 24 /* its share of the buckets, and the allocator's header */

enum list_kind { LIST_LIVE, LIST_REMOVED, LIST_KINDS };

struct count_entry {
    struct chain_node node;
    struct count_entry *previous, *next;
    uint32_t count, len;
    uint8_t kind;
    char name[];
};

struct count_list {
    struct count_entry *first, *last;
    size_t length;
};

struct count_table {
    struct count_table *next;
    uint64_t origin, bytes;
    uint64_t version; /* of a copy; 0: it may lack names */
    struct chain entries[TOPIC_KINDS];
    struct count_list lists[LIST_KINDS];
    struct counts_cursor *cursors;
    bool is_hidden;
};

struct counts_cursor {
    struct counts_cursor *next;
    struct subscriber_counts *counts;
    struct count_table *table;
    struct count_entry *unread[LIST_KINDS]; /* NULL: it is at the end */
    bool restarts;
    _Atomic bool is_due;
};

struct subscriber_counts {
    struct io_mutex mutex;
    struct count_table own; /* the copies follow it */
    struct count_entry *garbage;
    _Atomic uint64_t bytes, copied_bytes;
    _Atomic uint64_t version, event_version;
    _Atomic int64_t event_subscriptions;
    _Atomic bool has_news;
};

/* ---- entries ---- */

static uint64_t entry_bytes(size_t name_len)
{
    return sizeof(struct count_entry) + name_len + ENTRY_OVERHEAD;
}

static struct slice name_of(const struct count_entry *entry)
{
    return (struct slice){entry->name, entry->len};
}

static enum list_kind list_of(const struct count_entry *entry)
{
    return entry->count ? LIST_LIVE : LIST_REMOVED;
}

static uint64_t hash_name(const struct subscriber_counts *counts, struct slice name)
{
    return hash_bytes(name.ptr, name.len, counts->own.origin);
}

static struct count_entry *find_entry(const struct count_table *table, enum topic_kind kind, uint64_t hash,
                                      struct slice name)
{
    for (struct chain_node *node = chain_find(&table->entries[kind], hash); node;
         node = chain_find_next(node)) {
        struct count_entry *entry = OWNER_OF(node, struct count_entry, node);
        if (slice_equal(name_of(entry), name)) return entry;
    }
    return NULL;
}

static void append(struct count_table *table, struct count_entry *entry)
{
    struct count_list *list = &table->lists[list_of(entry)];
    entry->previous = list->last;
    entry->next = NULL;
    *(list->last ? &list->last->next : &list->first) = entry;
    list->last = entry;
    list->length++;
    for (struct counts_cursor *cursor = table->cursors; cursor; cursor = cursor->next) {
        if (!cursor->unread[list_of(entry)]) cursor->unread[list_of(entry)] = entry;
        atomic_store(&cursor->is_due, true);
    }
}

static void detach(struct count_table *table, const struct count_entry *entry)
{
    struct count_list *list = &table->lists[list_of(entry)];
    *(entry->previous ? &entry->previous->next : &list->first) = entry->next;
    *(entry->next ? &entry->next->previous : &list->last) = entry->previous;
    list->length--;
    for (struct counts_cursor *cursor = table->cursors; cursor; cursor = cursor->next)
        if (cursor->unread[list_of(entry)] == entry) cursor->unread[list_of(entry)] = entry->next;
}

static void account(struct subscriber_counts *counts, struct count_table *table, uint64_t bytes)
{
    table->bytes += bytes;
    if (table != &counts->own) atomic_fetch_add(&counts->copied_bytes, bytes);
}

static void free_entry(struct subscriber_counts *counts, struct count_entry *entry)
{
    atomic_fetch_sub(&counts->bytes, entry_bytes(entry->len));
    free(entry);
}

static void free_garbage(struct subscriber_counts *counts, size_t most)
{
    for (; most && counts->garbage; most--) {
        struct count_entry *entry = counts->garbage;
        counts->garbage = entry->next;
        free_entry(counts, entry);
    }
}

static bool insert(struct subscriber_counts *counts, struct count_table *table, enum topic_kind kind,
                   struct slice name, uint32_t count)
{
    struct chain *chain = &table->entries[kind];
    free_garbage(counts, 2); /* so that it cannot pile up */
    struct count_entry *entry = chain_reserve(chain) ? malloc(sizeof *entry + name.len) : NULL;
    if (!entry) {
        chain_trim(chain);
        return false;
    }
    *entry = (struct count_entry){.node.hash = hash_name(counts, name),
                                  .count = count,
                                  .len = (uint32_t)name.len,
                                  .kind = (uint8_t)kind};
    if (name.len) memcpy(entry->name, name.ptr, name.len);
    chain_add(chain, &entry->node);
    append(table, entry);
    atomic_fetch_add(&counts->bytes, entry_bytes(name.len));
    account(counts, table, entry_bytes(name.len));
    return true;
}

static void restart(struct counts_cursor *cursor)
{
    cursor->unread[LIST_LIVE] = cursor->table->lists[LIST_LIVE].first;
    cursor->unread[LIST_REMOVED] = NULL;
    cursor->restarts = true;
    atomic_store(&cursor->is_due, true);
}

/* Frees the removed entries that all cursors have passed. */
static void trim(struct subscriber_counts *counts, struct count_table *table)
{
    const struct count_list *removed = &table->lists[LIST_REMOVED];
    while (removed->first) {
        struct count_entry *entry = removed->first;
        for (struct counts_cursor *cursor = table->cursors; cursor; cursor = cursor->next) {
            if (cursor->unread[LIST_REMOVED] != entry) continue;
            if (removed->length <= table->lists[LIST_LIVE].length + COUNTS_REMOVED_SPARE) return;
            restart(cursor);
        }
        detach(table, entry);
        chain_remove(&table->entries[entry->kind], &entry->node);
        account(counts, table, -entry_bytes(entry->len));
        free_entry(counts, entry);
    }
}

static void update(struct subscriber_counts *counts, struct count_table *table, struct count_entry *entry,
                   uint32_t count)
{
    if (count == entry->count) return;
    detach(table, entry);
    entry->count = count;
    append(table, entry);
    trim(counts, table);
}

/* ---- tables ---- */

static struct count_table *find_table(struct subscriber_counts *counts, uint64_t origin)
{
    struct count_table *table = &counts->own;
    while (table && table->origin != origin) table = table->next;
    return table;
}

/* NULL: no memory. */
static struct count_table *provide_table(struct subscriber_counts *counts, uint64_t origin)
{
    struct count_table *table = find_table(counts, origin);
    if (table) return table;
    table = calloc(1, sizeof *table);
    if (!table) return NULL;
    table->origin = origin;
    table->next = counts->own.next;
    counts->own.next = table;
    return table;
}

static void drop_if_unused(struct subscriber_counts *counts, struct count_table *table)
{
    if (table == &counts->own || table->bytes || table->cursors) return;
    struct count_table *before = &counts->own;
    while (before->next != table) before = before->next;
    before->next = table->next;
    free(table);
}

static void clear(struct subscriber_counts *counts, struct count_table *table)
{
    table->version = 0;
    if (!table->bytes) return;
    for (struct count_list *list = table->lists; list < table->lists + LIST_KINDS; list++) {
        if (!list->last) continue;
        list->last->next = counts->garbage;
        counts->garbage = list->first;
        *list = (struct count_list){0};
    }
    for (struct chain *chain = table->entries; chain < table->entries + TOPIC_KINDS; chain++) {
        chain->count = 0;
        chain_trim(chain);
    }
    account(counts, table, -table->bytes);
    for (struct counts_cursor *cursor = table->cursors; cursor; cursor = cursor->next) restart(cursor);
}

struct subscriber_counts *counts_create(uint64_t own_origin)
{
    struct subscriber_counts *counts = calloc(1, sizeof *counts);
    if (!counts) return NULL;
    io_mutex_init(&counts->mutex);
    counts->own.origin = own_origin;
    return counts;
}

void counts_destroy(struct subscriber_counts *counts)
{
    if (!counts) return;
    for (struct count_table *table = &counts->own, *next; table; table = next) {
        next = table->next;
        CHECK(!table->cursors);
        clear(counts, table);
        drop_if_unused(counts, table);
    }
    free_garbage(counts, SIZE_MAX);
    CHECK(!counts->bytes && !counts->copied_bytes);
    free(counts);
}

uint64_t counts_bytes(const struct subscriber_counts *counts)
{
    return atomic_load(&counts->bytes);
}

/* ---- commands ---- */

bool counts_add(struct subscriber_counts *counts, enum topic_kind kind, struct slice name, int change)
{
    const uint64_t hash = hash_name(counts, name);
    io_mutex_lock(&counts->mutex);
    struct count_entry *entry = find_entry(&counts->own, kind, hash, name);
    CHECK(change == 1 || (change == -1 && entry && entry->count));
    const bool is_counted = entry || insert(counts, &counts->own, kind, name, 1);
    if (entry) update(counts, &counts->own, entry, entry->count + (uint32_t)change);
    if (is_counted) atomic_fetch_add(&counts->version, 1);
    if (is_counted && notify_may_reach(kind, name)) {
        atomic_fetch_add(&counts->event_subscriptions, change);
        if (change > 0) atomic_store(&counts->event_version, counts_version(counts));
    }
    io_mutex_unlock(&counts->mutex);
    atomic_store(&counts->has_news, true);
    return is_counted;
}

bool counts_take_news(struct subscriber_counts *counts)
{
    return atomic_load_explicit(&counts->has_news, memory_order_relaxed) &&
           atomic_exchange(&counts->has_news, false);
}

uint64_t counts_version(const struct subscriber_counts *counts)
{
    return atomic_load(&counts->version);
}

/* In the tables before `end`, which may be NULL. */
static uint64_t sum(const struct subscriber_counts *counts, const struct count_table *end,
                    enum topic_kind kind, uint64_t hash, struct slice name)
{
    uint64_t total = 0;
    for (const struct count_table *table = &counts->own; table != end; table = table->next) {
        const struct count_entry *entry = table->is_hidden ? NULL : find_entry(table, kind, hash, name);
        if (entry) total += entry->count;
    }
    return total;
}

uint64_t counts_subscribers(struct subscriber_counts *counts, enum topic_kind kind, struct slice name)
{
    const uint64_t hash = hash_name(counts, name);
    io_mutex_lock(&counts->mutex);
    const uint64_t total = sum(counts, NULL, kind, hash, name);
    io_mutex_unlock(&counts->mutex);
    return total;
}

static uint64_t sum_matching(const struct chain *patterns, struct slice channel)
{
    uint64_t total = 0;
    for (struct chain_node *node = chain_walk(patterns, NULL); node; node = chain_walk(patterns, node)) {
        const struct count_entry *entry = OWNER_OF(node, struct count_entry, node);
        if (entry->count && glob_match(name_of(entry), channel, false)) total += entry->count;
    }
    return total;
}

uint64_t counts_receivers(struct subscriber_counts *counts, enum topic_kind kind, struct slice channel)
{
    const uint64_t hash = hash_name(counts, channel);
    DCHECK(kind != TOPIC_PATTERN);
    io_mutex_lock(&counts->mutex);
    uint64_t total = sum(counts, NULL, kind, hash, channel);
    for (const struct count_table *table = &counts->own; table && kind == TOPIC_CHANNEL; table = table->next)
        if (!table->is_hidden) total += sum_matching(&table->entries[TOPIC_PATTERN], channel);
    io_mutex_unlock(&counts->mutex);
    return total;
}

uint64_t counts_each_name(struct subscriber_counts *counts, enum topic_kind kind,
                          void (*visit)(void *context, struct slice name), void *context)
{
    uint64_t names = 0;
    io_mutex_lock(&counts->mutex);
    for (const struct count_table *table = &counts->own; table; table = table->next) {
        const struct chain *chain = &table->entries[kind];
        if (table->is_hidden) continue;
        for (struct chain_node *node = chain_walk(chain, NULL); node; node = chain_walk(chain, node)) {
            const struct count_entry *entry = OWNER_OF(node, struct count_entry, node);
            if (!entry->count || sum(counts, table, kind, node->hash, name_of(entry))) continue;
            names++;
            if (visit) visit(context, name_of(entry));
        }
    }
    io_mutex_unlock(&counts->mutex);
    return names;
}

/* ---- keyspace events ---- */

bool counts_have_event_subscribers(const struct subscriber_counts *counts)
{
    return atomic_load(&counts->event_subscriptions) > 0;
}

uint64_t counts_event_version(const struct subscriber_counts *counts)
{
    return atomic_load(&counts->event_version);
}

bool counts_may_receive(struct subscriber_counts *counts, uint64_t origin, uint64_t version,
                        struct slice channel)
{
    const uint64_t hash = hash_name(counts, channel);
    io_mutex_lock(&counts->mutex);
    const struct count_table *table = find_table(counts, origin);
    const struct count_entry *entry = table ? find_entry(table, TOPIC_CHANNEL, hash, channel) : NULL;
    const bool may_receive = !table || table->version < version || (entry && entry->count) ||
                             sum_matching(&table->entries[TOPIC_PATTERN], channel);
    io_mutex_unlock(&counts->mutex);
    return may_receive;
}

/* ---- copies ---- */

bool counts_put(struct subscriber_counts *counts, uint64_t origin, enum topic_kind kind, struct slice name,
                uint64_t count, uint64_t limit_bytes)
{
    CHECK(origin != counts->own.origin && kind < TOPIC_KINDS && count <= UINT32_MAX);
    const uint64_t hash = hash_name(counts, name);
    io_mutex_lock(&counts->mutex);
    struct count_table *table = provide_table(counts, origin);
    struct count_entry *entry = table ? find_entry(table, kind, hash, name) : NULL;
    const bool fits = table && counts_copied_bytes(counts) + entry_bytes(name.len) <= limit_bytes;
    const bool is_kept = entry || !count || (fits && insert(counts, table, kind, name, (uint32_t)count));
    if (entry) update(counts, table, entry, (uint32_t)count);
    if (table && !is_kept) table->version = 0;
    if (table) drop_if_unused(counts, table);
    io_mutex_unlock(&counts->mutex);
    return is_kept;
}

uint64_t counts_copied_bytes(const struct subscriber_counts *counts)
{
    return atomic_load(&counts->copied_bytes);
}

void counts_set_version(struct subscriber_counts *counts, uint64_t origin, uint64_t version)
{
    io_mutex_lock(&counts->mutex);
    struct count_table *table = find_table(counts, origin);
    if (table) table->version = version;
    for (struct counts_cursor *cursor = table ? table->cursors : NULL; cursor; cursor = cursor->next)
        atomic_store(&cursor->is_due, true);
    io_mutex_unlock(&counts->mutex);
}

void counts_clear(struct subscriber_counts *counts, uint64_t origin)
{
    CHECK(origin != counts->own.origin);
    io_mutex_lock(&counts->mutex);
    struct count_table *table = find_table(counts, origin);
    if (table) clear(counts, table);
    if (table) drop_if_unused(counts, table);
    io_mutex_unlock(&counts->mutex);
}

void counts_hide(struct subscriber_counts *counts, uint64_t origin, bool is_hidden)
{
    io_mutex_lock(&counts->mutex);
    struct count_table *table = find_table(counts, origin);
    if (table) table->is_hidden = is_hidden;
    io_mutex_unlock(&counts->mutex);
}

void counts_sweep(struct subscriber_counts *counts)
{
    io_mutex_lock(&counts->mutex);
    free_garbage(counts, SWEEP_ENTRIES);
    io_mutex_unlock(&counts->mutex);
}

/* ---- cursors ---- */

struct counts_cursor *counts_follow(struct subscriber_counts *counts, uint64_t origin)
{
    struct counts_cursor *cursor = calloc(1, sizeof *cursor);
    if (!cursor) return NULL;
    io_mutex_lock(&counts->mutex);
    struct count_table *table = provide_table(counts, origin);
    if (table) {
        cursor->next = table->cursors;
        cursor->counts = counts;
        cursor->table = table;
        table->cursors = cursor;
        restart(cursor);
    }
    io_mutex_unlock(&counts->mutex);
    if (table) return cursor;
    free(cursor);
    return NULL;
}

void counts_unfollow(struct counts_cursor *cursor)
{
    if (!cursor) return;
    struct subscriber_counts *counts = cursor->counts;
    io_mutex_lock(&counts->mutex);
    struct counts_cursor **at = &cursor->table->cursors;
    while (*at != cursor) at = &(*at)->next;
    *at = cursor->next;
    trim(counts, cursor->table);
    drop_if_unused(counts, cursor->table);
    io_mutex_unlock(&counts->mutex);
    free(cursor);
}

bool counts_are_due(const struct counts_cursor *cursor)
{
    return atomic_load(&cursor->is_due);
}

/* Removals go first: they make room at the receiver. */
uint64_t counts_read(struct counts_cursor *cursor, const struct counts_reader *reader)
{
    io_mutex_lock(&cursor->counts->mutex);
    if (cursor->restarts) reader->restart(reader->context);
    cursor->restarts = false;
    for (bool wants_more = true; wants_more;) {
        struct count_entry **unread =
            &cursor->unread[cursor->unread[LIST_REMOVED] ? LIST_REMOVED : LIST_LIVE];
        const struct count_entry *entry = *unread;
        if (!entry) break;
        *unread = entry->next;
        wants_more = reader->entry(reader->context, entry->kind, name_of(entry), entry->count);
    }
    atomic_store(&cursor->is_due, cursor->unread[LIST_LIVE] || cursor->unread[LIST_REMOVED]);
    trim(cursor->counts, cursor->table);
    const bool is_own = cursor->table == &cursor->counts->own;
    const uint64_t version = is_own ? counts_version(cursor->counts) : cursor->table->version;
    const bool has_all = !counts_are_due(cursor) && (is_own || !MUTANT(relay_omits_counts_version));
    io_mutex_unlock(&cursor->counts->mutex);
    return has_all ? version : 0;
}
