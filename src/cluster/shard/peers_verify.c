/* Verification: nodes compare what they hold while nothing happens. What differs then is a bug of weft: it is
 * named in the log, counted, and mended. This is a net below the protocol, no part of it.
 *
 *   a node                                        another one
 *   SUMS of a partition, one for each slot ─────▶ has others for a slot
 *        ◀────────────────────────────────── KEYS of that slot, with a sum for each
 *   judges; ANSWER: its own keys ───────────────▶ judges
 *
 * Both judge alike: what one node has and the other lacks stays; of two values the larger one, then the one
 * with the greater sum. Whose value stays makes it once more, as RESTORE would, and all get it as any change.
 * Then the partition is summed up anew, and the next slot has its turn.
 *
 * Two nodes are compared only while both have put in the same changes, all of them are settled, and neither
 * has evicted anything of this partition, or copied it from who has. Left out are keys and fields that die
 * before the end of the next hour, as clocks differ, and HyperLogLogs, which remember what was counted here.
 * Of values with more than LARGE_COUNT elements, or LARGE_BYTES bytes, only the size is compared: a slice
 * stays short.
 *
 * A partition is summed up when it has been quiet for a while, in slices, and its sums are good until it
 * changes. Cost: a hundredth of the time until all are done, then nothing; 300 bytes for a partition.
 * Tests: test/blackbox/cluster_test.py. */
#include "base/crc.h"
#include "cluster/shard/peers.h"

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/hash.h"
#include "base/mutant.h"
#include "command/key/digest.h"
#include "shard/take.h"
#include "store/rdb/rdb_entry.h"
#include "types/hash.h"
#include "types/hyperloglog.h"
#include "types/stream_group.h"

#define QUIET_US    2000000
#define SLICE_US    200
#define REST        100    /* times as long as it worked */
#define ROUND_US    500000 /* after it has seen all partitions */
#define PERIOD_MS   INT64_C(3600000)
#define LARGE_COUNT 1000
#define LARGE_BYTES (64u << 10)
#define KEYS_BYTES  (64u << 10) /* of a slot's keys; what has more is only told */
#define NAMED_MAX   10          /* keys in the log, each time */

struct check_head {
    uint64_t heard; /* a sum of what has been put in */
    int64_t until_ms;
    uint32_t slot;
} __attribute__((packed));

/* Of CHECK_KEYS and CHECK_ANSWER; the name follows. */
struct check_key {
    uint64_t sum, size;
    uint32_t len;
    uint8_t db;
} __attribute__((packed));

/* ---- sums ---- */

static bool is_left_out(const struct entry *entry, int64_t until_ms)
{
    char scratch[NUMBER_I64_MAX + 1];
    int64_t deadline_ms = item_deadline(entry->item);
    if (deadline_ms != ITEM_NO_DEADLINE && deadline_ms <= until_ms) return true;
    return item_type(entry->item) == ITEM_STRING && hll_is(entry_string(entry, scratch));
}

/* Of the fields that live on: some nodes may have freed the others already. */
static uint64_t sum_fields(const struct value *hash, int64_t until_ms, uint64_t *size)
{
    struct hash_iter iter;
    struct hash_field field;
    uint64_t sum = 0;
    hash_iter_begin(&iter, hash);
    for (*size = 0; hash_iter_next(&iter, &field);) {
        if (field.deadline_ms != HASH_NO_DEADLINE && field.deadline_ms <= until_ms) continue;
        uint64_t name = hash_bytes(field.field.ptr, field.field.len, (uint64_t)field.deadline_ms);
        sum += hash_bytes(field.value.ptr, field.value.len, MUTANT(sums_by_order) ? name + sum : name);
        ++*size;
    }
    return sum;
}

/* Of consumer groups: how far they are, and who has what. */
static uint64_t sum_groups(const struct value *stream)
{
    uint64_t sum = 0;
    for (uint32_t i = 0; i < stream_group_count(stream); i++) {
        const struct stream_group *group = stream_group_at(stream, i);
        struct slice name = stream_group_name(group);
        uint64_t own = hash_bytes(name.ptr, name.len, group->pending.count);
        sum += hash_bytes(&group->last_id, sizeof group->last_id, own);
        for (uint32_t k = 0; k < group->pending.count && group->pending.count <= LARGE_COUNT; k++) {
            const struct stream_pending *pending = stream_pending_at(stream, &group->pending, k);
            name = stream_consumer_name(stream_pending_consumer(stream, pending));
            sum += hash_bytes(pending->id, sizeof pending->id, hash_bytes(name.ptr, name.len, own));
        }
    }
    return sum;
}

/* *size: elements, or a string's bytes; 0: there is nothing to compare. */
static uint64_t sum_of(const struct entry *entry, int64_t until_ms, uint64_t *size)
{
    enum item_type type = item_type(entry->item);
    uint8_t digest[SHA1_BYTES] = {0};
    uint64_t fields = 0;
    *size = type == ITEM_STRING ? entry_string_len(entry) : entry_count(entry);
    bool is_large = *size > (type == ITEM_STRING ? LARGE_BYTES : LARGE_COUNT);
    if (type == ITEM_HASH && (!is_large || hash_earliest_ms(&entry->value) <= until_ms))
        fields = sum_fields(&entry->value, until_ms, size);
    else if (!is_large)
        digest_value(digest, entry);
    if (*size > LARGE_COUNT) fields = 0;
    if (type == ITEM_STREAM) fields = sum_groups(&entry->value);
    int64_t deadline_ms = MUTANT(sums_without_deadline) ? 0 : item_deadline(entry->item);
    const int64_t facts[] = {type, entry->key.db, deadline_ms, (int64_t)*size, (int64_t)fields};
    uint64_t sum = hash_bytes(digest, sizeof digest, hash_bytes(facts, sizeof facts, 0));
    return hash_bytes(entry->key.name.ptr, entry->key.name.len, sum);
}

static unsigned slot_of(struct slice name)
{
    return key_slot(name.ptr, name.len) % PARTITION_SLOTS;
}

static void add_key(void *context, struct entry *entry)
{
    struct cluster_sums *sums = context;
    uint64_t size;
    if (is_left_out(entry, sums->until_ms)) return;
    uint64_t sum = sum_of(entry, sums->until_ms, &size);
    if (size) sums->slots[slot_of(entry->key.name)] += (uint32_t)sum;
}

static uint64_t sum_heard(const struct merge *merge)
{
    uint64_t sum = merge->newest ? hash_bytes(&merge->newest, sizeof merge->newest, 0) : 0;
    for (uint16_t i = 0; i < merge->vector_count; i++) {
        uint64_t stamp = merge->vector[i]; /* perhaps of an earlier life with this one's number */
        if (stamp_time(stamp) && (!merge->newest || stamp_replica(stamp) != stamp_replica(merge->newest)))
            sum += hash_bytes(&stamp, sizeof stamp, 0);
    }
    return sum;
}

static bool is_settled(const struct shard *shard, const struct cluster_place *place,
                       const struct partition *partition)
{
    return peers_state(shard)->tells && place_mode(place) == PLACE_SERVES &&
           merge_seems_settled(&place->merge) && !place->lacks_keys && !place->copies &&
           !returns_any(&place->returns) && !partition_is_cut(partition);
}

/* ---- telling ---- */

static void tell(struct shard *shard, uint16_t partition, uint16_t replica, enum cluster_check check,
                 const struct reply *bytes)
{
    struct cluster *cluster = shard_node(shard)->cluster;
    size_t len = reply_len(bytes);
    struct cluster_piece *piece = bytes->failed ? NULL : malloc(sizeof *piece + len);
    if (!piece) return; /* another time */
    *piece = (struct cluster_piece){
        .partition = partition, .replica = replica, .check = check, .len = len, .capacity = len};
    memcpy(piece->bytes, bytes->begin, len);
    cluster_send_piece(cluster, piece);
    cluster->lanes[shard_index(shard)].wakes = true;
}

static void put_head(struct reply *out, const struct cluster_place *place, unsigned slot)
{
    const struct check_head head = {sum_heard(&place->merge), place->sums.until_ms, slot};
    reply_raw(out, &head, sizeof head);
}

static void tell_sums(struct shard *shard, const struct cluster_place *place, uint16_t partition)
{
    const struct cluster *cluster = shard_node(shard)->cluster;
    struct reply out;
    reply_init(&out, 2);
    put_head(&out, place, 0);
    reply_raw(&out, place->sums.slots, sizeof place->sums.slots);
    for (uint16_t r = 1; r < MEMBER_REPLICAS; r++)
        if (r != atomic_load(&cluster->replica) && atomic_load(&cluster->reports[r].state) == MEMBER_SERVES)
            tell(shard, partition, r, CHECK_SUMS, &out);
    reply_free(&out);
}

/* ---- summing up ---- */

/* True: there is more to do, now or soon. */
static bool sum_some(struct shard *shard, struct cluster_place *place, struct partition *partition,
                     int64_t ends_us)
{
    struct cluster_sums *sums = &place->sums;
    int64_t until_ms = (shard_env(shard)->now_ms / PERIOD_MS + 2) * PERIOD_MS,
            now_us = shard_monotonic_us(shard);
    if (!is_settled(shard, place, partition)) return false;
    if (sums->sequence != partition->sequence || sums->until_ms != until_ms)
        *sums =
            (struct cluster_sums){.sequence = partition->sequence, .until_ms = until_ms, .since_us = now_us};
    if (sums->is_done) return false;
    if (now_us < sums->since_us + QUIET_US) return true;
    while (sums->db < partition->databases && io_monotonic_us(shard_io(shard)) < ends_us) {
        sums->cursor = partition_scan(partition, sums->db, sums->cursor, add_key, sums);
        sums->db += sums->cursor == 0;
    }
    sums->is_done = sums->db == partition->databases;
    if (sums->is_done) tell_sums(shard, place, partition->id);
    return !sums->is_done;
}

void peers_verify(struct shard *shard)
{
    struct cluster_verifier *own = &shard_node(shard)->cluster->verifiers[shard_index(shard)];
    unsigned first, end;
    if (!peers_state(shard)->tells || shard_monotonic_us(shard) < own->at_us) return;
    int64_t began_us = io_monotonic_us(shard_io(shard)), now_us = began_us;
    own->has_more = false;
    shard_share(shard, &first, &end);
    for (unsigned looked = first; looked < end && now_us < began_us + SLICE_US; looked++) {
        if (own->next < first || own->next >= end) own->next = first;
        struct partition *partition = shard_node(shard)->partitions[own->next++];
        struct cluster_place *place = &shard_node(shard)->cluster->places[partition->id];
        if (!take_try(shard, partition)) continue;
        own->has_more |= sum_some(shard, place, partition, began_us + SLICE_US);
        take_leave(shard, partition);
        now_us = io_monotonic_us(shard_io(shard));
    }
    bool is_cut = now_us >= began_us + SLICE_US;
    own->has_more |= is_cut;
    own->at_us = now_us + (is_cut ? REST * peers_worked_us(now_us - began_us) : ROUND_US);
}

int64_t peers_verify_at_us(const struct shard *shard)
{
    const struct cluster_verifier *own = &shard_node(shard)->cluster->verifiers[shard_index(shard)];
    return own->has_more && peers_state(shard)->tells ? own->at_us
                                                      : INT64_MAX; /* who joins need not wake up for it */
}

/* ---- judging ---- */

struct listing {
    struct reply keys;
    unsigned slot;
    int64_t until_ms;
};

static void list_key(void *context, struct entry *entry)
{
    struct listing *list = context;
    struct slice name = entry->key.name;
    struct check_key key = {.len = (uint32_t)name.len, .db = entry->key.db};
    if (slot_of(name) != list->slot || is_left_out(entry, list->until_ms)) return;
    uint64_t size;
    key.sum = sum_of(entry, list->until_ms, &size);
    key.size = size;
    if (reply_len(&list->keys) + name.len > KEYS_BYTES) list->keys.failed = true;
    if (list->keys.failed || !size) return;
    reply_raw(&list->keys, &key, sizeof key);
    reply_raw(&list->keys, name.ptr, name.len);
}

/* With the head in front; `keys.failed`: there are too many, or there is no memory. */
static struct listing list_keys(struct cluster_place *place, struct partition *partition, unsigned slot)
{
    struct listing list = {.slot = slot, .until_ms = place->sums.until_ms};
    reply_init(&list.keys, 2);
    put_head(&list.keys, place, slot);
    for (unsigned db = 0; db < partition->databases; db++)
        for (uint64_t cursor = 0; (cursor = partition_scan(partition, (uint8_t)db, cursor, list_key, &list));)
            continue;
    return list;
}

/* The next key of a listing. False: that was all. */
static bool take_key(struct slice *keys, struct check_key *key, struct slice *name)
{
    if (keys->len < sizeof *key) return false;
    memcpy(key, keys->ptr, sizeof *key);
    *name = (struct slice){keys->ptr + sizeof *key, key->len};
    if (key->len > keys->len - sizeof *key) return false;
    *keys = (struct slice){name->ptr + name->len, keys->len - sizeof *key - name->len};
    return true;
}

static bool find_key(struct slice keys, uint8_t db, struct slice wanted, struct check_key *key)
{
    struct slice name;
    while (take_key(&keys, key, &name))
        if (key->db == db && slice_equal(name, wanted)) return true;
    return false;
}

/* The value that is here stays: all get it by a change. */
static bool tell_again(struct shard *shard, struct cluster_place *place, struct partition *partition,
                       uint8_t db, struct slice name)
{
    const struct key key = {name, key_hash(shard_env(shard), name), db};
    struct entry entry;
    size_t len;
    if (!merge_reserve(&place->merge) || !entry_find(&entry, partition, &key)) return false;
    int64_t deadline_ms = item_deadline(entry.item);
    char *payload = rdb_object_dump(&entry, &len);
    struct record record = {.op = RECORD_KEY_STORE,
                            .key = name,
                            .keyspace = db,
                            .args = {{payload, len}, record_int(&deadline_ms)},
                            .args_count = 2};
    bool done = payload && peers_make(shard, &record);
    free(payload);
    return done;
}

__attribute__((format(printf, 2, 3))) static void say(const struct shard *shard, const char *format, ...)
{
    const struct cluster *cluster = shard_node(shard)->cluster;
    char line[300];
    va_list args;
    va_start(args, format);
    vsnprintf(line, sizeof line, format, args);
    va_end(args);
    cluster->host.say(cluster->host.context, CONFIG_LOG_WARNING, line);
}

static void name_key(const struct shard *shard, const struct cluster_piece *piece, uint8_t db,
                     struct slice name, const char *what)
{
    if (!shard_config(shard)->telemetry_keys) name = SLICE("(named with telemetry-keys yes)");
    say(shard, "Node %u and this one differ in database %u, key %.*s: %s. This is a bug of weft",
        member_node(piece->replica), db, (int)(name.len < 100 ? name.len : 100), name.ptr, what);
}

static void judge(struct shard *shard, struct cluster_place *place, struct partition *partition,
                  const struct cluster_piece *piece, struct slice ours)
{
    struct cluster *cluster = shard_node(shard)->cluster;
    const struct slice theirs = {(const char *)piece->bytes + sizeof(struct check_head),
                                 piece->len - sizeof(struct check_head)};
    struct slice rest = ours, name;
    struct check_key own, other;
    uint64_t differ = 0, mended = 0;
    while (take_key(&rest, &own, &name)) {
        bool has = find_key(theirs, own.db, name, &other);
        if (has && own.sum == other.sum) continue;
        bool stays = !has || own.size > other.size || (own.size == other.size && own.sum > other.sum);
        if (differ++ < NAMED_MAX)
            name_key(shard, piece, own.db, name, stays ? "what is here stays" : "what is there stays");
        if (stays) mended += tell_again(shard, place, partition, own.db, name);
    }
    rest = theirs;
    while (take_key(&rest, &other, &name)) {
        if (find_key(ours, other.db, name, &own)) continue;
        if (differ++ < NAMED_MAX)
            name_key(shard, piece, other.db, name, "it is missing here, and comes back");
    }
    atomic_fetch_add_explicit(&cluster->differing_keys, differ, memory_order_relaxed);
    atomic_fetch_add_explicit(&cluster->mended_keys, mended, memory_order_relaxed);
}

void peers_check(struct shard *shard, struct cluster_place *place, struct partition *partition,
                 const struct cluster_piece *piece)
{
    const struct cluster_sums *sums = &place->sums;
    struct check_head head;
    unsigned slot = 0;
    if (piece->len < sizeof head) return;
    memcpy(&head, piece->bytes, sizeof head);
    if (!is_settled(shard, place, partition) || !sums->is_done || sums->sequence != partition->sequence ||
        sums->until_ms != head.until_ms || head.heard != sum_heard(&place->merge))
        return;
    if (piece->check == CHECK_SUMS) {
        if (piece->len != sizeof head + sizeof sums->slots) return;
        const uint8_t *theirs = piece->bytes + sizeof head;
        while (slot < PARTITION_SLOTS &&
               !memcmp(theirs + slot * sizeof(uint32_t), &sums->slots[slot], sizeof(uint32_t)))
            slot++;
        atomic_fetch_add_explicit(&shard_node(shard)->cluster->compared_partitions, 1, memory_order_relaxed);
        if (slot == PARTITION_SLOTS) return;
    } else {
        slot = head.slot % PARTITION_SLOTS;
    }
    struct listing list = list_keys(place, partition, slot);
    if (list.keys.failed || piece->len > 2 * KEYS_BYTES) {
        say(shard, "Node %u and this one differ in a slot of many keys: tools/compare names them",
            member_node(piece->replica));
        reply_free(&list.keys);
        return;
    }
    if (piece->check != CHECK_ANSWER)
        tell(shard, partition->id, piece->replica, piece->check == CHECK_SUMS ? CHECK_KEYS : CHECK_ANSWER,
             &list.keys);
    if (piece->check != CHECK_SUMS)
        judge(shard, place, partition, piece,
              (struct slice){list.keys.begin + sizeof head, reply_len(&list.keys) - sizeof head});
    reply_free(&list.keys);
}
