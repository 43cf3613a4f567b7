/* Entries: one opened key; the item behind it is created, reshaped, filed and removed here, and nowhere else.
 * See partition.h (contract) and item.h (layout). */
#include "store/internal.h"

#include "base/mutant.h"
#include "base/number.h"
#include "store/event.h"
#include "store/follow.h"
#include "store/in_use.h"
#include "store/usage.h"
#include "types/ints.h"

bool entry_resize_area(struct value *value, uint32_t len)
{
    struct entry *entry = (struct entry *)value;
    return entry_reshape(entry, entry->item->header, len);
}

/* The lengths are carried by `header` or, with ITEM_LONG, by the words behind it. */
static uint32_t full_header(uint32_t header, size_t key_len, size_t value_len)
{
    uint32_t keep = ITEM_HAS_EXPIRY | ITEM_HAS_META | ITEM_WHEEL_HEAD;
    return item_header(header & 7, (header >> 3) & 7, key_len, value_len) | (header & keep);
}

static size_t size_of(uint32_t header, size_t key_len, size_t value_len)
{
    return sizeof(struct item) + item_key_offset(header) + key_len + value_len;
}

/* Rewrites an item into `to` (perhaps itself) under another header. The blocks that both have are kept. */
static void move_parts(struct item *to, struct item *from, uint32_t header, uint32_t value_len)
{
    uint32_t key_len = item_key_len(from), old_len = item_value_len(from);
    uint32_t kept = old_len < value_len ? old_len : value_len;
    struct item_expiry expiry = {.deadline_ms = ITEM_NO_DEADLINE};
    if (item_has_expiry(from)) expiry = item_expiry(from);
    const struct item head = *from;
    const uint8_t *body = item_key_bytes(from);
    uint8_t *target = to->rest + item_key_offset(header);
    memmove(target, body, key_len + kept); /* before the header words: they may overlap it */
    item_init(to, header, key_len, value_len);
    usage_copy(to, &head);
    if (header & ITEM_HAS_EXPIRY) item_expiry_put(to, expiry);
    if (value_len > kept) memset(target + key_len + kept, 0, value_len - kept);
}

/* The same with the trailer, which is saved first because the other parts may overwrite it. */
__attribute__((noinline)) static void move_parts_and_meta(struct item *to, struct item *from, uint32_t header,
                                                          uint32_t value_len)
{
    char saved[META_MAX];
    struct slice meta = item_meta(from);
    const bool is_hidden = item_is_hidden(from);
    memcpy(saved, meta.ptr, meta.len);
    move_parts(to, from, header, value_len);
    item_meta_put(to, (struct slice){saved, meta.len});
    if (is_hidden) item_flip_hidden(to);
}

static inline void rewrite_item(struct item *to, struct item *from, uint32_t header, uint32_t value_len)
{
    if (UNLIKELY(header & ITEM_HAS_META))
        move_parts_and_meta(to, from, header, value_len);
    else
        move_parts(to, from, header, value_len);
}

/* Allocates the item's new place. Shrinking never fails: the slab keeps room for it. */
static inline slab_handle alloc_resized(struct slab *slab, size_t old_size, size_t new_size)
{
    return new_size < old_size ? slab_alloc_smaller(slab, new_size) : slab_alloc(slab, new_size);
}

/* Frees the entry's item, and points the table, the entry and (if `filed`) the wheel at its copy. */
static inline void switch_item(struct entry *entry, slab_handle copy, size_t old_size, bool filed)
{
    struct slab *slab = &entry->partition->slab;
    slab_free(slab, *entry->slot, old_size);
    if (filed && !MUTANT(wheel_move_untold)) wheel_moved(&entry->partition->wheel, slab, *entry->slot, copy);
    *entry->slot = copy;
    entry->item = slab_ptr(slab, copy);
}

bool entry_reshape(struct entry *entry, uint32_t header, uint32_t value_len)
{
    struct slab *slab = &entry->partition->slab;
    struct item *item = entry->item;
    uint32_t key_len = item_key_len(item);
    header = full_header(header, key_len, value_len);
    DCHECK((header & ITEM_HAS_META) == (item->header & ITEM_HAS_META));
    size_t old_size = item_size(item),
           new_size = size_of(header, key_len, value_len) + item_trailer_size(item);
    bool filed = item_has_expiry(item) && (header & ITEM_HAS_EXPIRY);
    if (slab_rounded(old_size) == slab_rounded(new_size)) {
        rewrite_item(item, item, header, value_len);
    } else {
        slab_handle handle = alloc_resized(slab, old_size, new_size);
        if (!handle) return false;
        rewrite_item(slab_ptr(slab, handle), item, header, value_len);
        switch_item(entry, handle, old_size, filed);
    }
    entry_refresh(entry);
    return true;
}

int entry_set_meta(struct entry *entry, struct slice meta)
{
    struct slab *slab = &entry->partition->slab;
    CHECK(entry->item && item_has_meta(entry->item) && meta.len <= META_MAX);
    const bool is_hidden = item_is_hidden(entry->item);
    size_t body_size = item_body_size(entry->item);
    size_t old_size = item_size(entry->item), new_size = body_size + meta_size(meta.len);
    if (old_size != new_size && slab_rounded(old_size) != slab_rounded(new_size)) {
        CHECK(entry->slot);
        slab_handle handle = alloc_resized(slab, old_size, new_size);
        if (!handle) return VALUE_NO_MEMORY;
        memcpy(slab_ptr(slab, handle), entry->item, body_size);
        switch_item(entry, handle, old_size, item_has_expiry(entry->item));
        entry_refresh(entry);
    }
    item_meta_put(entry->item, meta);
    if (is_hidden) item_flip_hidden(entry->item);
    return VALUE_OK;
}

bool entry_insert(struct entry *entry, enum item_type type, enum item_representation representation,
                  uint32_t value_len, int64_t deadline_ms)
{
    struct partition *partition = entry->partition;
    struct slab *slab = &partition->slab;
    DCHECK(!entry->item);
    if (UNLIKELY(partition_peers(partition) != NULL)) partition_bury(entry);
    bool filed = deadline_ms != ITEM_NO_DEADLINE;
    if (filed && !wheel_prepare(&partition->wheel, slab, partition->env->now_ms)) return false;
    size_t key_len = entry->key.name.len;
    uint32_t header = item_header(type, representation, key_len, value_len) | (filed ? ITEM_HAS_EXPIRY : 0);
    size_t size = size_of(header, key_len, value_len);
    if (UNLIKELY(slab->has_meta)) {
        header |= ITEM_HAS_META;
        size += meta_size(META_FRESH);
    }
    slab_handle handle = slab_alloc(slab, size);
    if (!handle) return false;
    struct keyspace *keyspace = partition_keyspace(partition, entry->key.db);
    /* The first keyspace is that of database 0, or of one that SWAPDB has noted. */
    if (UNLIKELY(partition->keyspace_of_db[entry->key.db] != 0))
        partition_note_database(partition, entry->key.db);
    slab_handle *slot =
        table_insert(&keyspace->table, slab, &store_item_table, partition, entry->key.hash, handle);
    if (!slot) {
        slab_free(slab, handle, size);
        return false;
    }
    struct item *item = slab_ptr(slab, handle);
    item_init(item, header, key_len, value_len);
    if (UNLIKELY(header & ITEM_HAS_META))
        meta_write_fresh((uint8_t *)item + item_body_size(item), META_FRESH);
    usage_init(item, partition->env);
    memcpy(item->rest + item_key_offset(header), entry->key.name.ptr, key_len);
    if (filed) {
        item_expiry_put(item, (struct item_expiry){.deadline_ms = deadline_ms});
        partition_file(partition, handle, deadline_ms);
        keyspace_count_deadline(keyspace, ITEM_NO_DEADLINE, deadline_ms);
    }
    partition->creation = partition->sequence + 1;
    entry_at(entry, partition, slot);
    derived_note(entry, DERIVED_WRITTEN); /* a load emits no record */
    entry_notify(entry, CONFIG_EVENT_NEW, "new");
    return true;
}

void entry_free_parts(struct entry *entry)
{
    enum item_representation representation = item_representation(entry->item);
    if (representation < ITEM_LARGE) return;
    if (representation == ITEM_COLLECTION) {
        const struct store_peers *peers = partition_peers(entry->partition);
        if (UNLIKELY(peers != NULL) && peers->keeps && peers->keeps(peers->context, entry)) return;
        if (!pending_take(entry)) collection_free(entry);
        return;
    }
    struct item_large large;
    memcpy(&large, entry->value.bytes, sizeof large);
    slab_free(&entry->partition->slab, large.bytes, large.capacity);
}

void entry_free_value(struct entry *entry)
{
    if (item_representation(entry->item) == ITEM_COLLECTION && entry_is_timed_hash(entry))
        partition_keyspace(entry->partition, entry->key.db)->timed_hashes--;
    entry_free_parts(entry);
}

void entry_disown_value(struct entry *entry)
{
    bool timed = entry_is_timed_hash(entry);
    uint32_t header = entry->item->header & ~0x3fu;
    entry->item->header = header | ITEM_STRING | (uint32_t)ITEM_INLINE << 3;
    entry_count_timed_hash(entry, timed);
}

void entry_remove(struct entry *entry)
{
    struct partition *partition = entry->partition;
    struct keyspace *keyspace = partition_keyspace(partition, entry->key.db);
    derived_note(entry, DERIVED_REMOVED);
    entry_free_value(entry);
    if (item_has_expiry(entry->item)) {
        entry_unfile(entry);
        keyspace_count_deadline(keyspace, item_deadline(entry->item), ITEM_NO_DEADLINE);
    }
    slab_handle handle = *entry->slot;
    size_t size = item_size(entry->item);
    table_remove(&keyspace->table, &partition->slab, &store_item_table, partition, entry->key.hash,
                 entry->slot);
    slab_free(&partition->slab, handle, size);
    entry->item = NULL;
    entry->slot = NULL;
    entry_refresh(entry);
}

void entry_take_back(struct entry *entry)
{
    entry->partition->creation = 0;
    entry_remove(entry);
}

void entry_expire(struct entry *entry)
{
    entry->partition->env->stats.expired_keys++;
    mutate_key_delete(entry, RECORD_EXPIRED);
}

/* The wheel time of an item: its own deadline, or its hash's earliest field deadline. */
static int64_t filing_time(const struct entry *entry, int64_t deadline_ms)
{
    int64_t earliest = collection_earliest_ms(entry);
    if (deadline_ms == ITEM_NO_DEADLINE) return earliest;
    return deadline_ms < earliest ? deadline_ms : earliest;
}

/* A cluster member keeps an expired key for a while, and files it for a later look. */
static bool may_be_filed_late(const struct entry *entry)
{
    const struct partition *partition = entry->partition;
    if (LIKELY(!partition_peers(partition))) return false;
    const int64_t expiry_ms = item_deadline(entry->item);
    return item_is_hidden(entry->item) || expiry_ms < partition->env->now_ms ||
           expiry_ms < partition->wheel.now_ms;
}

bool entry_set_deadline(struct entry *entry, int64_t deadline_ms)
{
    struct partition *partition = entry->partition;
    struct keyspace *keyspace = partition_keyspace(partition, entry->key.db);
    int64_t old_ms = item_deadline(entry->item);
    bool had = old_ms != ITEM_NO_DEADLINE, has = deadline_ms != ITEM_NO_DEADLINE;
    int64_t file_at = filing_time(entry, deadline_ms);
    bool need_block = has || file_at != INT64_MAX;
    if (need_block && !wheel_prepare(&partition->wheel, &partition->slab, partition->env->now_ms))
        return false;
    if (need_block && item_has_expiry(entry->item)) {
        struct item_expiry expiry = item_expiry(entry->item);
        bool sooner = deadline_ms < expiry.deadline_ms && !MUTANT(wheel_sooner_not_refiled);
        bool later =
            item_type(entry->item) != ITEM_HASH && has && had && !sooner && !may_be_filed_late(entry);
        expiry.deadline_ms = deadline_ms;
        if (!later) entry_unfile(entry);
        item_expiry_put(entry->item, expiry);
        /* A later deadline stays where it is filed: when that place fires, the item is filed again. */
        if (!later) partition_file(partition, *entry->slot, file_at);
    } else if (need_block) {
        if (!entry_reshape(entry, entry->item->header | ITEM_HAS_EXPIRY, entry->value.len)) return false;
        item_expiry_put(entry->item, (struct item_expiry){.deadline_ms = deadline_ms});
        partition_file(partition, *entry->slot, file_at);
    } else if (item_has_expiry(entry->item)) {
        entry_unfile(entry);
        CHECK(entry_reshape(entry, entry->item->header & ~ITEM_HAS_EXPIRY, entry->value.len));
    }
    keyspace_count_deadline(keyspace, old_ms, deadline_ms);
    return true;
}

bool entry_file_again(struct entry *entry)
{
    struct partition *partition = entry->partition;
    int64_t deadline_ms = item_deadline(entry->item), file_at = filing_time(entry, deadline_ms);
    if (file_at == INT64_MAX && deadline_ms == ITEM_NO_DEADLINE)
        return entry_set_deadline(entry, ITEM_NO_DEADLINE);
    entry_unfile(entry);
    partition_file(partition, *entry->slot, file_at);
    return true;
}

bool entry_replace(struct entry *entry, enum item_type type, enum item_representation representation,
                   uint32_t len, int64_t file_ms)
{
    struct partition *partition = entry->partition;
    struct slab *slab = &partition->slab;
    struct item *old = entry->item;
    struct slice name = item_key(old);
    bool filed = file_ms != ITEM_NO_DEADLINE;
    if (filed && !wheel_prepare(&partition->wheel, slab, partition->env->now_ms)) return false;
    uint32_t header = item_header(type, representation, name.len, len) | (filed ? ITEM_HAS_EXPIRY : 0);
    header |= old->header & ITEM_HAS_META;
    size_t size = sizeof(struct item) + item_key_offset(header) + name.len + len + item_trailer_size(old);
    slab_handle handle = slab_alloc(slab, size);
    if (!handle) return false;
    struct item *item = slab_ptr(slab, handle);
    item_init(item, header, name.len, len);
    usage_copy(item, old);
    if (UNLIKELY(item_has_meta(old))) item_meta_put(item, item_meta(old));
    memcpy(item->rest + item_key_offset(header), name.ptr, name.len);
    if (filed) item_expiry_put(item, (struct item_expiry){.deadline_ms = file_ms});
    struct keyspace *keyspace = partition_keyspace(partition, entry->key.db);
    keyspace_count_deadline(keyspace, item_deadline(old), file_ms);
    if (MUTANT(expires_miscounted)) keyspace->expires -= item_deadline(old) == ITEM_NO_DEADLINE;
    if (!MUTANT(large_string_leaks))
        entry_free_value(entry); /* may move the old item: it is not `old` from here on */
    if (item_has_expiry(entry->item)) entry_unfile(entry);
    slab_free(slab, *entry->slot, item_size(entry->item));
    *entry->slot = handle;
    entry->item = item;
    entry_refresh(entry);
    if (filed) partition_file(partition, handle, file_ms);
    return true;
}

/* ---- reading ---- */

struct slice entry_string(const struct entry *entry, char *scratch)
{
    DCHECK(item_type(entry->item) == ITEM_STRING);
    switch (item_representation(entry->item)) {
    case ITEM_INT: {
        size_t len = number_format_i64(scratch, ints_load(entry->value.bytes, entry->value.len));
        return (struct slice){scratch, len};
    }
    case ITEM_LARGE: {
        struct item_large large;
        memcpy(&large, entry->value.bytes, sizeof large);
        return (struct slice){slab_ptr(&entry->partition->slab, large.bytes), large.len};
    }
    default: return (struct slice){(const char *)entry->value.bytes, entry->value.len};
    }
}

size_t entry_string_len(const struct entry *entry)
{
    char scratch[NUMBER_I64_MAX + 1];
    return entry_string(entry, scratch).len;
}

bool entry_integer(const struct entry *entry, int64_t *out)
{
    if (item_representation(entry->item) == ITEM_INT) {
        *out = ints_load(entry->value.bytes, entry->value.len);
        return true;
    }
    struct slice s = entry_string(entry, NULL);
    return number_parse_i64(s.ptr, s.len, out);
}

const char *entry_encoding(const struct entry *entry)
{
    switch (item_representation(entry->item)) {
    case ITEM_INT: return "int";
    case ITEM_INLINE: return entry->value.len <= ITEM_EMBSTR_MAX ? "embstr" : "raw";
    case ITEM_COLLECTION: return collection_encoding(entry);
    default: return "raw";
    }
}

size_t entry_memory(const struct entry *entry)
{
    size_t size = slab_rounded(item_size(entry->item)) + ENTRY_TABLE_SHARE;
    if (item_representation(entry->item) == ITEM_LARGE) {
        struct item_large large;
        memcpy(&large, entry->value.bytes, sizeof large);
        size += slab_rounded(large.capacity);
    }
    return item_representation(entry->item) == ITEM_COLLECTION ? size + collection_memory(entry) : size;
}

uint64_t entry_count(const struct entry *entry)
{
    return item_representation(entry->item) == ITEM_COLLECTION ? collection_count(entry) : 1;
}

/* ---- records ---- */

/* Who watches a stream is not told of these: Redis does not count them as changes of the value. */
static bool is_beside_value(enum record_op op)
{
    return (op >= RECORD_STREAM_SET && op <= RECORD_CONSUMER_REMOVE) || record_is_of_producers(op);
}

/* Nobody waits for a stream to have less. */
static bool takes_entries(enum record_op op)
{
    return op == RECORD_STREAM_REMOVE || op == RECORD_STREAM_TRIM;
}

/* Of an entry that the wheel or eviction opened the name is the item's own, and the item may have moved. */
static struct slice name_of(const struct entry *entry)
{
    return entry->item ? item_key(entry->item) : entry->key.name;
}

static void hand_on(struct entry *entry, enum record_op op, struct slice name, const struct slice *args,
                    int args_count, uint8_t flags)
{
    struct partition *partition = entry->partition;
    struct store_env *env = partition->env;
    const struct record *applied = env->applied;
    bool in_unit = env->unit_depth > 0 && env->record_unit_end;
    env->unit_has_records |= in_unit;
    if (in_unit) flags |= RECORD_MORE;
    if (partition->creation == partition->sequence) flags |= RECORD_CREATES;
    if (applied) flags |= applied->flags & (RECORD_STAMPED | RECORD_SEEN);
    struct record record = {.sequence = partition->sequence,
                            .key = name,
                            .partition = partition->id,
                            .op = (uint8_t)op,
                            .flags = flags,
                            .keyspace = partition->keyspace_of_db[entry->key.db],
                            .args_count = (uint8_t)args_count,
                            .partition_index = partition->index};
    for (int i = 0; i < args_count; i++) record.args[i] = args[i];
    if (applied) {
        record.stamp = applied->stamp;
        record.seen = applied->seen;
    }
    env->changed = entry;
    env->record_sink(env->record_sink_context, &record);
}

static void tell_followers(const struct entry *entry, enum record_op op, struct slice name)
{
    struct partition *partition = entry->partition;
    struct store_env *env = partition->env;
    if (op == RECORD_KEY_DELETE)
        follow_bury(partition->follows, &env->ready, name, entry->key.hash, entry->key.db);
    else if (op == RECORD_GROUP_REMOVE) /* who reads by it is told */
        follow_wake(partition->follows, &env->ready, name, entry->key.hash, entry->key.db);
    else if (!is_beside_value(op))
        follow_touch(partition->follows, takes_entries(op) ? NULL : &env->ready, name, entry->key.hash,
                     entry->key.db);
    env->has_effects |= env->ready.first != NULL;
}

static void tell_trackers(const struct entry *entry, enum record_op op, const struct slice *args)
{
    int64_t reason = RECORD_DELETED;
    if (is_beside_value(op) || op == RECORD_FLUSH || op == RECORD_SWAP) return;
    if (op == RECORD_KEY_DELETE || op == RECORD_HASH_REMOVE)
        memcpy(&reason, args[op == RECORD_HASH_REMOVE].ptr, sizeof reason);
    const struct key key = {.name = name_of(entry), .hash = entry->key.hash, .db = entry->key.db};
    entry->partition->env->tracked_change(entry->partition, &key,
                                          reason == RECORD_EXPIRED || reason == RECORD_EVICTED);
}

static enum derived_change derived_change_of(enum record_op op)
{
    if (op == RECORD_FLUSH || op == RECORD_SWAP) return DERIVED_CLEARED;
    if (op == RECORD_KEY_DELETE) return DERIVED_REMOVED;
    return op == RECORD_KEY_EXPIRE ? DERIVED_TTL : DERIVED_WRITTEN;
}

static __attribute__((noinline)) void tell_sink(struct entry *entry, enum record_op op,
                                                const struct slice *args, int args_count)
{
    hand_on(entry, op, name_of(entry), args, args_count, 0);
}

static __attribute__((noinline)) void tell_all(struct entry *entry, enum record_op op,
                                               const struct slice *args, int args_count)
{
    const struct partition *partition = entry->partition;
    usage_note_change(entry);
    derived_note(entry, derived_change_of(op));
    if (partition->env->is_muted) return;
    if (partition->follows) tell_followers(entry, op, name_of(entry));
    if (partition_is_tracked(partition)) tell_trackers(entry, op, args);
    if (partition->env->record_sink) tell_sink(entry, op, args, args_count);
}

/* Every write passes here. It makes only tail calls, so that it needs no stack frame. */
void entry_emit(struct entry *entry, enum record_op op, const struct slice *args, int args_count)
{
    struct partition *partition = entry->partition;
    struct store_env *env = partition->env;
    partition->sequence++;
    env->stats.dirty++;
    if (UNLIKELY(partition->follows || partition_is_tracked(partition) || partition->is_observed ||
                 usage_times_changes(env->config)))
        tell_all(entry, op, args, args_count);
    else if (env->record_sink && !env->is_muted)
        tell_sink(entry, op, args, args_count);
}

void entry_emit_for_peers(struct entry *entry, enum record_op op, const struct slice *args, int args_count)
{
    entry->partition->sequence++;
    if (entry->partition->env->record_sink && !entry->partition->env->is_muted)
        hand_on(entry, op, name_of(entry), args, args_count, 0);
}

void entry_emit_part(struct entry *entry, enum record_op op, const struct slice *args, int args_count)
{
    entry->partition->sequence++;
    hand_on(entry, op, name_of(entry), args, args_count, RECORD_CREATES | RECORD_PART);
}

bool entry_emit_unseen(struct entry *entry, uint32_t count)
{
    struct partition *partition = entry->partition;
    if (partition->env->record_sink) return false;
    partition->sequence += count;
    partition->env->stats.dirty += count;
    usage_note_change(entry);
    mutate_key_touch(entry);
    return true;
}
