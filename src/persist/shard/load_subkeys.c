/* See load_subkeys.h. */
#include "persist/shard/load_subkeys.h"

#include "base/number.h"
#include "store/mutate/mutate_hash.h"
#include "store/mutate/mutate_set.h"
#include "store/mutate/mutate_zset.h"
#include "store/rdb/rdb.h"

#define MEMBER_FIELD  "keydb-subexpire-key"
#define EXPIRY_FIELD  "keydb-subexpire-when"
#define EXPIRY_MAX_MS ((INT64_C(1) << 46) - 1) /* HPEXPIREAT's limit; snapshots cannot hold more */

static bool copy_text(struct buffer *to, struct slice text)
{
    buffer_clear(to);
    buffer_append(to, text.ptr, text.len);
    return !to->failed;
}

static struct slice text_of(const struct buffer *buffer)
{
    return buffer_len(buffer) ? (struct slice){buffer->begin, buffer_len(buffer)} : SLICE("");
}

int subkeys_follow_key(struct subkeys *subkeys, struct partition *partition, const struct key *key)
{
    if (!copy_text(&subkeys->name, key->name)) return RDB_NO_MEMORY;
    subkeys->partition = partition;
    subkeys->key = *key;
    subkeys->key.name = text_of(&subkeys->name);
    subkeys->has_member = subkeys->is_counted = false;
    return RDB_OK;
}

bool subkeys_want_note(const struct subkeys *subkeys, struct slice name)
{
    return subkeys->partition &&
           (slice_equal(name, SLICE(MEMBER_FIELD)) || slice_equal(name, SLICE(EXPIRY_FIELD)));
}

static void remove_member(struct entry *entry, struct slice member)
{
    switch (item_type(entry->item)) {
    case ITEM_HASH: mutate_hash_remove(entry, member, RECORD_DELETED); break;
    case ITEM_SET: mutate_set_remove(entry, member); break;
    case ITEM_ZSET: mutate_zset_remove(entry, member); break;
    default: break;
    }
}

static int expire_field(struct entry *entry, struct slice name, int64_t expiry_ms)
{
    struct hash_field field;
    if (!hash_find(&entry->value, name, &field)) return RDB_OK;
    mutate_hash_prepare_deadlines(entry);
    if (expiry_ms > EXPIRY_MAX_MS) expiry_ms = EXPIRY_MAX_MS;
    return mutate_hash_expire(entry, name, expiry_ms) == VALUE_OK ? RDB_OK : RDB_NO_MEMORY;
}

static bool has_member(const struct entry *entry, struct slice member)
{
    double score;
    if (item_type(entry->item) == ITEM_SET) return set_has(&entry->value, member);
    return item_type(entry->item) == ITEM_ZSET && zset_score(&entry->value, member, &score);
}

static int expire_member(struct subkeys *subkeys, int64_t expiry_ms)
{
    const struct store_env *env = subkeys->partition->env;
    const struct slice member = text_of(&subkeys->member);
    struct entry entry;
    if (!entry_find(&entry, subkeys->partition, &subkeys->key)) return RDB_OK;
    /* While expiry is paused, commands or peers may still have seen a field, which expires later. A member of
     * a set cannot expire later. */
    const bool is_hash = item_type(entry.item) == ITEM_HASH;
    const int64_t paused_ms = !is_hash && subkeys->written_ms > 0 ? subkeys->written_ms : 1;
    if (expiry_ms <= (env->expiry_paused ? paused_ms : env->now_ms)) {
        remove_member(&entry, member);
    } else if (is_hash) {
        return expire_field(&entry, member, expiry_ms);
    } else if (!subkeys->is_counted && has_member(&entry, member)) {
        losses_add(&subkeys->losses, &subkeys->key);
        subkeys->is_counted = true;
    }
    return RDB_OK;
}

int subkeys_take_note(struct subkeys *subkeys, struct slice name, struct slice value)
{
    CHECK(subkeys_want_note(subkeys, name));
    const bool had_member = subkeys->has_member;
    subkeys->has_member = slice_equal(name, SLICE(MEMBER_FIELD));
    if (subkeys->has_member) return copy_text(&subkeys->member, value) ? RDB_OK : RDB_NO_MEMORY;
    int64_t expiry_ms;
    if (!had_member || !number_parse_i64(value.ptr, value.len, &expiry_ms)) return RDB_OK;
    return expire_member(subkeys, expiry_ms);
}

void subkeys_end(struct subkeys *subkeys, const struct shard *shard)
{
    losses_log_as(&subkeys->losses, shard,
                  "Dropped KeyDB's TTLs of members of a set or sorted set, as weft has them only for hash "
                  "fields; the members are kept");
    buffer_free(&subkeys->name);
    buffer_free(&subkeys->member);
}
