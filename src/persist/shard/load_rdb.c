/* Snapshots of Redis and Valkey as a format of load.h: keys whose time has come are left out. Of a master's,
 * and of one that an append-only file begins with, all keys count, as later commands may prolong them. */
#include "persist/shard/load.h"

#include "persist/shard/export.h"
#include "persist/shard/load_subkeys.h"
#include "persist/shard/losses.h"
#include "persist/wal/recover.h"
#include "shard/script/libraries.h"
#include "store/internal.h"
#include "store/mutate/mutate.h"
#include "store/rdb/rdb_entry.h"
#include "store/rdb/rdb_file.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#define BATCH         16 /* keys that are looked up together, so that memory answers meanwhile */
#define SIZES_MIN     64 /* keys of a partition that are worth to make room for */
#define KEY_BYTES_MIN 24 /* in memory, with its share of the table */

/* The first byte of a string: its length takes more bytes; it is a number, or compressed. */
enum { LONGER_STRING = 0x40, ENCODED_STRING = 0xc0 };

struct pending {
    struct partition *partition;
    struct key key;
    struct slice value;
    int64_t deadline_ms;
    uint16_t id; /* of the key's own partition */
    uint8_t type;
    bool has_metadata, is_disposable;
};

struct load_snapshot {
    struct rdb_file file;
    struct rdb_file_visitor visitor;
    struct shard *shard;
    struct bitmap256 wanted;          /* partitions */
    bool takes_common;                /* it loads and logs what belongs to no partition */
    struct partition *partition;      /* of the last key */
    uint16_t id;                      /* likewise */
    struct load_snapshot_place place; /* or zeros */
    uint64_t keys[PARTITION_COUNT], expired_keys[PARTITION_COUNT], empty_keys;
    uint64_t taken, bytes; /* ... of at least so many */
    int64_t stream_db;
    struct losses losses;
    struct subkeys subkeys;
    bool only_checks;
    bool says_aof, is_share, is_of_valkey; /* of the current file */
    size_t file_index;
    struct bitmap256 covered; /* partitions that some file has, as far as they tell */
    bool is_aof_base;         /* commands follow */
    char text[176];           /* for `wrong` */
    const char *wrong;        /* with a key */
    uint32_t count;           /* of the batch: all lie in the piece that is being taken */
    struct pending batch[BATCH];
    struct key_lookup lookups[BATCH];
};

static struct partition *find_partition(const struct load_snapshot *r, unsigned id)
{
    return r->place.find ? r->place.find(r->place.context, id) : shard_node(r->shard)->partitions[id];
}

static bool wants(void *context, struct slice name)
{
    struct load_snapshot *r = context;
    uint16_t partition = partition_of_key(name);
    r->id = partition;
    r->partition = find_partition(r, partition);
    subkeys_forget_key(&r->subkeys);
    bitmap_add(&r->covered, partition);
    return bitmap_has(&r->wanted, partition);
}

static const char *describe_refusal(struct load_snapshot *r, const struct key *key, int result)
{
    /* rdb_file.c has refused unknown modules and versions, which leaves one unsupported kind of value. */
    const char *cause = result == RDB_UNSUPPORTED
                            ? "a Bloom filter with a 32-bit hash, which weft does not support"
                            : "damaged";
    struct slice name =
        shard_config(r->shard)->telemetry_keys ? key->name : SLICE("(hidden; set telemetry-keys yes)");
    snprintf(r->text, sizeof r->text, "the value of key '%.*s' in database %u is %s",
             name.len < 64 ? (int)name.len : 64, name.ptr, key->db, cause);
    for (char *c = r->text; *c; c++)
        if (*c < ' ' || *c > '~') *c = '?';
    return r->text;
}

static void end_trial(const struct load_snapshot *r, struct entry *entry, unsigned id)
{
    const enum item_type type = item_type(entry->item);
    const bool has_elements = type == ITEM_LIST || type == ITEM_SET || type == ITEM_HASH ||
                              type == ITEM_ZSET || type == ITEM_STREAM;
    const uint64_t dots = has_elements ? entry_count(entry) : 1;
    r->place.tried(r->place.context, entry->key.name, id, entry_memory(entry), dots);
    CHECK(mutate_key_delete(entry, RECORD_DELETED) == VALUE_OK);
}

/* A string that is stored as it is cannot be damaged, so a trial need not build it. */
static bool try_plain_string(const struct load_snapshot *r, const struct rdb_file_key *key)
{
    if (key->type != RDB_STRING || key->value.len > ITEM_INLINE_MAX ||
        (uint8_t)key->value.ptr[0] >= ENCODED_STRING)
        return false;
    const size_t expiry_bytes = key->deadline_ms == RDB_NO_DEADLINE ? 0 : sizeof(struct item_expiry);
    const size_t length_bytes = (uint8_t)key->value.ptr[0] < LONGER_STRING ? 1 : 2;
    const size_t bytes = sizeof(struct item) + expiry_bytes + key->name.len + key->value.len - length_bytes;
    r->place.tried(r->place.context, key->name, r->id, slab_rounded(bytes) + ENTRY_TABLE_SHARE, 1);
    return true;
}

static int put(struct load_snapshot *r, const struct pending *p)
{
    struct entry entry = {.partition = p->partition};
    int result = RDB_CORRUPT;
    const bool exists = !r->only_checks && entry_find(&entry, p->partition, &p->key) && !r->place.find;
    if (exists && r->file_index) return RDB_OK; /* shares overlap, and the first file's value counts */
    if (exists)
        r->wrong = "the file contains a duplicate key";
    else if (p->is_disposable)
        result = rdb_object_consume(&entry, p->type, p->value, p->deadline_ms, r->only_checks);
    else if (r->only_checks)
        result = rdb_object_check_value(p->partition, p->type, p->value);
    else
        result = rdb_object_load(&entry, p->type, p->value, p->deadline_ms);
    if (r->only_checks && (result == RDB_OK || result == RDB_EMPTY)) {
        result = RDB_OK;
    } else if (result == RDB_OK) {
        (entry.item ? r->keys
                    : r->expired_keys)[p->partition->id]++; /* a hash may have lost all its fields */
        if (p->has_metadata && !r->place.tried) losses_add(&r->losses, &p->key);
        if (r->place.tried && entry.item) end_trial(r, &entry, p->id);
    } else if (result == RDB_EMPTY) {
        r->empty_keys += !r->place.tried;
        result = RDB_OK;
    } else if (!r->wrong) {
        r->wrong = result == RDB_NO_MEMORY ? "out of memory" : describe_refusal(r, &p->key, result);
    }
    return result;
}

static int put_batch(struct load_snapshot *r)
{
    int result = RDB_OK;
    if (!r->place.tried) partition_prefetch_keys(r->lookups, r->count);
    for (uint32_t i = 0; i < r->count && result == RDB_OK; i++) result = put(r, &r->batch[i]);
    r->count = 0;
    return result;
}

static int take_key(void *context, const struct rdb_file_key *from)
{
    struct load_snapshot *r = context;
    const struct store_env *env = r->place.tried ? r->partition->env : shard_env(r->shard);
    if (!bitmap_has(&r->wanted, r->partition->id)) return RDB_OK; /* postponed in the middle of the key */
    if (from->db >= r->partition->databases) {
        r->wrong = "the file has keys in a database whose number is out of range. Raise `databases`";
        return RDB_UNSUPPORTED;
    }
    if (from->deadline_ms != RDB_NO_DEADLINE && from->deadline_ms <= (env->expiry_paused ? 0 : env->now_ms)) {
        r->expired_keys[r->partition->id]++;
        return RDB_OK;
    }
    if (r->place.tried && try_plain_string(r, from)) return RDB_OK;
    struct pending *p = &r->batch[r->count];
    *p = (struct pending){
        .partition = r->partition,
        .key = {.name = from->name, .hash = key_hash(env, from->name), .db = (uint8_t)from->db},
        .value = from->value,
        .deadline_ms = from->deadline_ms == RDB_NO_DEADLINE ? ITEM_NO_DEADLINE : from->deadline_ms,
        .id = r->id,
        .type = from->type,
        .has_metadata = from->has_metadata,
        .is_disposable = from->is_disposable};
    const bool may_have_subkeys = r->file.version <= SUBKEYS_RDB_VERSION && p->type != RDB_STRING;
    if (may_have_subkeys && !r->only_checks &&
        subkeys_follow_key(&r->subkeys, p->partition, &p->key) != RDB_OK) {
        r->wrong = "out of memory";
        return RDB_NO_MEMORY;
    }
    r->lookups[r->count++] =
        (struct key_lookup){.partition = p->partition, .hash = p->key.hash, .db = p->key.db};
    return r->count == BATCH || !from->in_place ? put_batch(r) : RDB_OK;
}

/* The file's word is worth no more than its length: a key takes five bytes or more. */
static void take_sizes(void *context, uint64_t db, uint64_t keys)
{
    struct load_snapshot *r = context;
    struct node *node = shard_node(r->shard);
    uint64_t most = r->bytes / 5, each = (keys < most ? keys : most) / PARTITION_COUNT;
    if (each < SIZES_MIN || db >= node->partitions[0]->databases) return;
    const uint64_t maxmemory = shard_config(r->shard)->maxmemory_bytes;
    if (maxmemory && keys > maxmemory / KEY_BYTES_MIN) return; /* they cannot all stay */
    for (unsigned p = 0; p < PARTITION_COUNT; p++)
        if (bitmap_has(&r->wanted, p))
            partition_reserve_keys(find_partition(r, p), (uint8_t)db, (uint32_t)each);
}

static void take_share(struct load_snapshot *r, struct slice value)
{
    r->is_share = true;
    for (size_t i = 0; value.len == PARTITION_COUNT / 4 && i < ARRAY_LEN(r->covered.words); i++) {
        char digits[17] = "";
        memcpy(digits, value.ptr + 16 * i, 16);
        r->covered.words[i] |= strtoull(digits, nullptr, 16);
    }
}

/* A failure ends the reading. */
static void take_subkey_note(struct load_snapshot *r, struct slice name, struct slice value)
{
    if (!subkeys_want_note(&r->subkeys, name)) return;
    r->file.result = put_batch(r);
    if (r->file.result != RDB_OK) return;
    r->file.result = subkeys_take_note(&r->subkeys, name, value);
    if (r->file.result != RDB_OK) r->wrong = "out of memory";
}

static void take_note(void *context, struct slice name, struct slice value)
{
    struct load_snapshot *r = context;
    const struct node_host *host = &shard_node(r->shard)->host;
    char line[128];
    int64_t number;
    take_subkey_note(r, name, value);
    if (slice_equal(name, SLICE("used-mem")) && number_parse_i64(value.ptr, value.len, &number))
        atomic_store(&shard_node(r->shard)->loading.used_bytes, number);
    bool says_aof = slice_equal(name, SLICE("aof-base")) || slice_equal(name, SLICE("aof-preamble"));
    r->says_aof |= says_aof && slice_equal(value, SLICE("1"));
    if (says_aof && slice_equal(value, SLICE("1")) && shard_node(r->shard)->loading.then)
        r->is_aof_base = shard_env(r->shard)->expiry_paused = true; /* until take() returns */
    if (slice_equal(name, SLICE("ctime")) && shard_node(r->shard)->cluster &&
        number_parse_i64(value.ptr, value.len, &number) && number > 0 && number < INT64_MAX / 1000)
        r->subkeys.written_ms = number * 1000;
    if (r->is_aof_base) r->subkeys.written_ms = 0;
    if (slice_equal(name, SLICE(EXPORT_SHARE_FIELD))) take_share(r, value);
    r->is_of_valkey |= slice_equal(name, SLICE("valkey-ver"));
    bool is_version = slice_equal(name, SLICE("redis-ver")) || slice_equal(name, SLICE("valkey-ver"));
    if (!is_version || !r->takes_common || !host->log) return;
    snprintf(line, sizeof line, "Loading RDB produced by version %.*s", value.len > 32 ? 32 : (int)value.len,
             value.ptr);
    host->log(host->context, CONFIG_LOG_NOTICE, line);
}

static int take_library(void *context, struct slice code)
{
    const struct load_snapshot *r = context;
    return r->takes_common ? libraries_import(r->shard, code) : RDB_OK;
}

static struct load_snapshot *create(struct shard *shard, uint64_t bytes, struct bitmap256 wanted)
{
    struct load_snapshot *r = calloc(1, sizeof *r);
    if (!r) return NULL;
    r->shard = shard;
    r->bytes = bytes;
    r->wanted = bitmap_without(wanted, shard_node(shard)->loading.skipped);
    r->takes_common = shard_index(shard) == 0;
    r->visitor = (struct rdb_file_visitor){r, wants, take_key, take_note, take_library, take_sizes};
    rdb_file_init(&r->file, &r->visitor, shard_index(shard) == 0);
    return r;
}

static void *begin(struct shard *shard, const struct load_pass *pass)
{
    struct load_snapshot *r = create(shard, shard_node(shard)->loading.total_bytes, pass->wanted);
    if (r && pass->number > 0) r->takes_common = false;
    return r;
}

/* Tables for which no keys have come give their room back. */
static void end_tables(struct load_snapshot *r)
{
    for (unsigned p = 0; p < PARTITION_COUNT; p++) {
        if (!bitmap_has(&r->wanted, p)) continue;
        struct partition *partition = find_partition(r, p);
        for (unsigned db = 0; db < partition->databases; db++)
            partition_reserve_keys(partition, (uint8_t)db, 0);
    }
}

/* Shard 0 goes on there, if commands are expected behind a snapshot, or in place of one. */
static void note_rest(struct load_snapshot *r, uint64_t at)
{
    if (shard_index(r->shard) == 0) shard_node(r->shard)->loading.rest_at = at;
}

static bool has_no_snapshot(const struct load_snapshot *r, const struct load_input *input)
{
    if (r->taken > 0 || !shard_node(r->shard)->loading.then) return false;
    return input->len == 0 || input->bytes[0] == '*' || input->bytes[0] == '#';
}

bool load_snapshot_take(struct load_snapshot *r, const void *bytes, size_t len, bool is_last, size_t *taken,
                        char why[LOAD_WHY_MAX])
{
    *taken = rdb_file_take(&r->file, bytes, len);
    r->taken += *taken;
    bool is_right = r->file.result == RDB_OK && put_batch(r) == RDB_OK;
    if (is_right && r->file.ended && !r->only_checks) end_tables(r);
    if (is_right && (r->file.ended || !is_last)) return true;
    snprintf(why, LOAD_WHY_MAX, "%s",
             r->wrong   ? r->wrong
             : is_right ? "unexpected end of file"
                        : r->file.why);
    return false;
}

/* Every shard reads these items, and a master's snapshot may be read twice: one of them warns. */
static void warn_of_modules(const struct load_snapshot *r)
{
    const struct node_host *host = &shard_node(r->shard)->host;
    char line[320];
    if (!r->file.skipped_modules || !r->takes_common || r->only_checks || !host->log) return;
    snprintf(line, sizeof line,
             "Skipped data that modules keep outside of keys, and that weft cannot read: %s. If search "
             "indexes are missing, create them again",
             r->file.skipped_names);
    host->log(host->context, CONFIG_LOG_WARNING, line);
}

static void begin_next_file(struct load_snapshot *r)
{
    warn_of_modules(r);
    rdb_file_free(&r->file);
    rdb_file_init(&r->file, &r->visitor, shard_index(r->shard) == 0);
    r->file_index++;
    r->says_aof = r->is_share = false;
}

/* At the end of each file. Shares count only if together they have all partitions. */
static bool check_shares(struct load_snapshot *r, bool is_last_file, char why[LOAD_WHY_MAX])
{
    struct log_found *found = shard_node(r->shard)->found;
    if (!r->is_share) r->covered = bitmap_all();
    const unsigned missing = PARTITION_COUNT - bitmap_count(&r->covered);
    if (!is_last_file || !missing) return true;
    if (found && r->takes_common) found->is_share = true;
    snprintf(why, LOAD_WHY_MAX,
             "it " EXPORT_SHARE_ADVICE
             ". %u of 256 partitions are missing; `--repair yes` goes on without them",
             missing);
    return shard_config(r->shard)->repair;
}

static bool take(void *reader, const struct load_input *input, size_t *taken, char why[LOAD_WHY_MAX])
{
    struct load_snapshot *r = reader;
    if (input->file != r->file_index) begin_next_file(r);
    if (has_no_snapshot(r, input)) {
        note_rest(r, 0);
        *taken = LOAD_ENOUGH;
        return true;
    }
    struct store_env *env = shard_env(r->shard);
    bool was_paused = env->expiry_paused;
    /* A member keeps what has expired, since its peers may have renewed it (crdt/partition/derived.h). */
    env->expiry_paused |= r->is_aof_base || shard_node(r->shard)->cluster;
    bool is_right = load_snapshot_take(r, input->bytes, input->len, input->is_last, taken, why);
    env->expiry_paused = was_paused;
    if (!is_right) return false;
    if (!r->file.ended) return true;
    const bool takes_only_rdb =
        !bitmap_is_empty(&shard_node(r->shard)->loading.skipped) || input->file || !input->is_last_file;
    if (r->says_aof && takes_only_rdb && (*taken < input->len || !input->is_last)) {
        snprintf(why, LOAD_WHY_MAX,
                 "it is an AOF, but import-share and an import of several files need RDB files");
        return false;
    }
    if (!check_shares(r, input->is_last_file, why)) return false;
    if (*taken < input->len || !input->is_last) note_rest(r, r->taken);
    if (shard_index(r->shard) == 0) shard_node(r->shard)->loading.is_of_valkey = r->is_of_valkey;
    *taken = LOAD_ENOUGH;
    return true;
}

static void tell_empty(const struct load_snapshot *r)
{
    const struct node_host *host = &shard_node(r->shard)->host;
    char line[128];
    snprintf(line, sizeof line, "Skipped %" PRIu64 " keys whose collections are empty", r->empty_keys);
    if (r->empty_keys && host->log) host->log(host->context, CONFIG_LOG_WARNING, line);
}

void load_snapshot_end(struct load_snapshot *r)
{
    if (!r) return;
    tell_empty(r);
    warn_of_modules(r);
    losses_log(&r->losses, r->shard);
    subkeys_end(&r->subkeys, r->shard);
    rdb_file_free(&r->file);
    free(r);
}

static bool skip(void *reader, unsigned partition, char why[LOAD_WHY_MAX])
{
    struct load_snapshot *r = reader;
    CHECK(r->count == 0);
    bitmap_drop(&r->wanted, partition);
    r->keys[partition] = r->expired_keys[partition] = 0;
    return true;
}

static uint64_t sum(const uint64_t counts[PARTITION_COUNT])
{
    uint64_t total = 0;
    for (unsigned p = 0; p < PARTITION_COUNT; p++) total += counts[p];
    return total;
}

static void end(void *reader)
{
    struct load_snapshot *r = reader;
    struct node_loading *loading = &shard_node(r->shard)->loading;
    atomic_fetch_add(&loading->keys, sum(r->keys));
    atomic_fetch_add(&loading->expired_keys, sum(r->expired_keys));
    load_snapshot_end(r);
}

const struct load_format load_rdb = {"RDB", begin, take, end, NULL, NULL, skip};

/* ---- a master's ---- */

/* A master that is a replica itself hands on commands that name no database first. */
static void take_masters_note(void *context, struct slice name, struct slice value)
{
    struct load_snapshot *r = context;
    int64_t db;
    take_subkey_note(r, name, value);
    r->is_share |= slice_equal(name, SLICE(EXPORT_SHARE_FIELD));
    r->is_of_valkey |= slice_equal(name, SLICE("valkey-ver"));
    if (slice_equal(name, SLICE("repl-stream-db")) && number_parse_i64(value.ptr, value.len, &db) && db > 0)
        r->stream_db = db;
}

static int take_masters_library(void *context, struct slice code)
{
    const struct load_snapshot *r = context;
    if (r->place.tried) return RDB_OK;
    const uint64_t id = shard_node(r->shard)->functions.sources.last_id;
    const int result = r->only_checks ? RDB_OK : libraries_import(r->shard, code);
    libraries_changed(r->shard, SOURCE_LIBRARY, id);
    return result;
}

struct load_snapshot *load_snapshot_begin(struct shard *shard, bool puts, uint64_t bytes)
{
    struct load_snapshot *r = create(shard, bytes, bitmap_all());
    if (!r) return NULL;
    r->only_checks = r->file.only_validates = !puts;
    r->visitor.note = take_masters_note;
    r->visitor.library = take_masters_library;
    return r;
}

struct load_snapshot *load_snapshot_begin_at(struct shard *shard, const struct load_snapshot_place *place,
                                             uint64_t bytes)
{
    struct load_snapshot *r = load_snapshot_begin(shard, true, bytes);
    if (!r) return NULL;
    r->place = *place;
    r->wanted = bitmap_all();
    r->takes_common = !place->tried;
    return r;
}

struct load_snapshot_facts load_snapshot_facts(const struct load_snapshot *r)
{
    return (struct load_snapshot_facts){sum(r->keys), r->stream_db, r->file.ended, r->is_share,
                                        r->is_of_valkey};
}

const struct rdb_file *load_snapshot_file(const struct load_snapshot *r)
{
    return &r->file;
}
