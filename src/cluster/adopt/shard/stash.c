/* A stash: the commands that bring the unreplicated changes of a member of 0.1.0 into the cluster.
 *
 *     command   rule u8 | database u8 | word count | { length | word }*
 *
 * Amounts, edits and pushes are repeated; a key or an element that was written gets the value that it has
 * here. See service.h. */
#include "cluster/adopt/shard/service.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/number.h"
#include "crdt/partition/age.h"
#include "store/mutate/mutate.h"
#include "types/stream.h"

/* When a command runs. */
enum rule {
    RULE_ALWAYS,
    RULE_AFTER_FAILURE, /* of the one before */
    RULE_KEY,           /* unless a peer has written the key since the upgrade */
    RULE_TTL,
    RULE_FIELD, /* ... or that element, which is the word before the last value, or the last */
    RULE_SET_MEMBER,
    RULE_ZSET_MEMBER,
};

/* The key that is being read. */
struct reading {
    struct shard *shard;
    struct buffer *out;
    struct reply reply;
    uint8_t db;
    struct slice key;
};

#define WORDS(...) (const struct slice[]){__VA_ARGS__}, ARRAY_LEN(((const struct slice[]){__VA_ARGS__}))

/* False: it has answered with an error. */
static bool call(struct shard *shard, uint8_t db, const struct slice *argv, size_t argc, struct reply *reply)
{
    struct store_env *env = shard_env(shard);
    struct command_context ctx = {.argv = argv,
                                  .argc = (int)argc,
                                  .db = db,
                                  .command = command_lookup(argv[0].ptr, argv[0].len),
                                  .reply = reply,
                                  .env = env,
                                  .config = shard_config(shard),
                                  .now_ms = env->now_ms,
                                  .partitions = shard_node(shard)->partitions,
                                  .shard = shard};
    const uint32_t errors = reply->errors;
    reply_truncate(reply, 0);
    ctx.command->handler(&ctx);
    return reply->errors == errors && !reply->failed;
}

/* ---- reading ---- */

/* The integer or string at the start of `rest`, which gets shorter; arrays are entered. ptr NULL: none. */
static struct slice next_value(struct slice *rest)
{
    while (rest->len) {
        const char *line = rest->ptr;
        const char *end = memchr(line, '\n', rest->len);
        struct slice value = {line + 1, (size_t)(end - line) - 2};
        size_t used = value.len + 3;
        int64_t len = 0;
        if (*line == '$' && number_parse_i64(value.ptr, value.len, &len) && len >= 0) {
            value = (struct slice){end + 1, (size_t)len};
            used += value.len + 2;
        }
        *rest = (struct slice){line + used, rest->len - used};
        if (*line != '*') return len < 0 || *line == '-' ? (struct slice){0} : value;
    }
    return (struct slice){0};
}

/* Valid until the next look. */
static struct slice look(struct reading *r, const struct slice *argv, size_t argc)
{
    call(r->shard, r->db, argv, argc, &r->reply);
    r->out->failed |= r->reply.failed;
    return r->reply.failed ? (struct slice){0}
                           : next_value(&(struct slice){r->reply.begin, reply_len(&r->reply)});
}

/* Negative if there is none. */
static int64_t look_at_number(struct reading *r, const struct slice *argv, size_t argc)
{
    const struct slice text = look(r, argv, argc);
    int64_t number;
    return text.ptr && number_parse_i64(text.ptr, text.len, &number) ? number : -1;
}

static struct slice text_of(char text[NUMBER_I64_MAX], int64_t number)
{
    return (struct slice){text, number_format_i64(text, number)};
}

static void begin_command(const struct reading *r, enum rule rule, size_t argc)
{
    write_byte(r->out, rule);
    write_byte(r->out, r->db);
    write_varint(r->out, argc);
}

static void put(const struct reading *r, enum rule rule, const struct slice *argv, size_t argc)
{
    begin_command(r, rule, argc);
    for (size_t i = 0; i < argc; i++) write_string(r->out, argv[i]);
}

static void put_key(struct reading *r)
{
    char text[NUMBER_I64_MAX];
    const int64_t at_ms = look_at_number(r, WORDS(SLICE("pexpiretime"), r->key));
    const struct slice ttl = text_of(text, at_ms < 0 ? 0 : at_ms);
    const struct slice payload = look(r, WORDS(SLICE("dump"), r->key));
    if (payload.ptr)
        put(r, RULE_KEY, WORDS(SLICE("restore"), r->key, ttl, payload, SLICE("absttl"), SLICE("replace")));
    else
        put(r, RULE_KEY, WORDS(SLICE("del"), r->key));
}

/* ---- changes ---- */

static void put_field(struct reading *r, struct slice field)
{
    char text[NUMBER_I64_MAX];
    const int64_t at_ms =
        look_at_number(r, WORDS(SLICE("hpexpiretime"), r->key, SLICE("fields"), SLICE("1"), field));
    const struct slice value = look(r, WORDS(SLICE("hget"), r->key, field));
    if (!value.ptr)
        put(r, RULE_FIELD, WORDS(SLICE("hdel"), r->key, field));
    else if (at_ms < 0)
        put(r, RULE_FIELD, WORDS(SLICE("hset"), r->key, field, value));
    else
        put(r, RULE_FIELD,
            WORDS(SLICE("hsetex"), r->key, SLICE("pxat"), text_of(text, at_ms), SLICE("fields"), SLICE("1"),
                  field, value));
}

static void put_element(struct reading *r, const struct record *change)
{
    const struct slice name = change->args[0];
    if (change->op < RECORD_SET_ADD) {
        put_field(r, name);
    } else if (change->op < RECORD_ZSET_SET) {
        const bool is_there = look_at_number(r, WORDS(SLICE("sismember"), r->key, name)) == 1;
        put(r, RULE_SET_MEMBER, WORDS(is_there ? SLICE("sadd") : SLICE("srem"), r->key, name));
    } else {
        const struct slice score = look(r, WORDS(SLICE("zscore"), r->key, name));
        if (score.ptr) put(r, RULE_ZSET_MEMBER, WORDS(SLICE("zadd"), r->key, score, name));
        if (!score.ptr) put(r, RULE_ZSET_MEMBER, WORDS(SLICE("zrem"), r->key, name));
    }
}

static void put_ttl(struct reading *r)
{
    char text[NUMBER_I64_MAX];
    const int64_t at_ms = look_at_number(r, WORDS(SLICE("pexpiretime"), r->key));
    if (at_ms >= 0) put(r, RULE_TTL, WORDS(SLICE("pexpireat"), r->key, text_of(text, at_ms)));
    if (at_ms < 0) put(r, RULE_TTL, WORDS(SLICE("persist"), r->key));
}

/* An entry that would stand before the cluster's last one gets a new ID. */
static void put_entry(struct reading *r, struct slice id)
{
    if (!look(r, WORDS(SLICE("xrange"), r->key, id, id)).ptr) return;
    struct slice fields = {r->reply.begin, reply_len(&r->reply)};
    size_t count = 0;
    next_value(&fields);
    for (struct slice rest = fields; next_value(&rest).ptr;) count++;
    for (int is_second = 0; is_second < 2; is_second++) {
        begin_command(r, is_second ? RULE_AFTER_FAILURE : RULE_ALWAYS, 3 + count);
        write_string(r->out, SLICE("xadd"));
        write_string(r->out, r->key);
        write_string(r->out, is_second ? SLICE("*") : id);
        for (struct slice rest = fields; rest.len;) write_string(r->out, next_value(&rest));
    }
}

static bool put_stream_change(struct reading *r, const struct record *change)
{
    struct stream_id id;
    char text[2 * NUMBER_I64_MAX + 2];
    if (!change->args_count || change->args[0].len != sizeof id) return false;
    memcpy(&id, change->args[0].ptr, sizeof id);
    if (change->op == RECORD_STREAM_TRIM && !stream_id_next(&id)) return false;
    const struct slice name = {text,
                               (size_t)snprintf(text, sizeof text, "%" PRIu64 "-%" PRIu64, id.ms, id.seq)};
    if (change->op == RECORD_STREAM_APPEND) put_entry(r, name);
    if (change->op == RECORD_STREAM_REMOVE) put(r, RULE_ALWAYS, WORDS(SLICE("xdel"), r->key, name));
    if (change->op == RECORD_STREAM_TRIM)
        put(r, RULE_ALWAYS, WORDS(SLICE("xtrim"), r->key, SLICE("minid"), name));
    return true;
}

static void put_bits(const struct reading *r, int64_t offset, struct slice bytes, struct slice mask)
{
    char text[NUMBER_I64_MAX];
    for (size_t bit = 0; bit < 8 * bytes.len && bit < 8 * mask.len; bit++) {
        const unsigned which = 0x80U >> bit % 8;
        if ((uint8_t)mask.ptr[bit / 8] & which)
            put(r, RULE_ALWAYS,
                WORDS(SLICE("setbit"), r->key, text_of(text, offset * 8 + (int64_t)bit),
                      (uint8_t)bytes.ptr[bit / 8] & which ? SLICE("1") : SLICE("0")));
    }
}

/* Integers and fractions add up, whichever the cluster's value is. */
static void put_increment(const struct reading *r, const struct record *change)
{
    const struct slice amount = change->args[change->args_count - 1];
    if (change->op == RECORD_ZSET_ADD) {
        put(r, RULE_ALWAYS, WORDS(SLICE("zincrby"), r->key, amount, change->args[0]));
    } else if (history_has_element(change)) {
        put(r, RULE_ALWAYS, WORDS(SLICE("hincrby"), r->key, change->args[0], amount));
        put(r, RULE_AFTER_FAILURE, WORDS(SLICE("hincrbyfloat"), r->key, change->args[0], amount));
    } else {
        put(r, RULE_ALWAYS, WORDS(SLICE("incrby"), r->key, amount));
        put(r, RULE_AFTER_FAILURE, WORDS(SLICE("incrbyfloat"), r->key, amount));
    }
}

/* A change on top of whatever the cluster has. False: no command repeats it. */
static bool put_operation(struct reading *r, const struct record *change)
{
    char text[NUMBER_I64_MAX];
    const struct slice *args = change->args;
    const int64_t number = change->args_count ? record_arg_int(change, 0) : 0;
    if (!change->args_count) return false;
    switch (change->op) {
    case RECORD_STRING_ADD:
    case RECORD_STRING_ADD_FLOAT:
    case RECORD_HASH_ADD:
    case RECORD_HASH_ADD_FLOAT:
    case RECORD_ZSET_ADD: put_increment(r, change); return true;
    case RECORD_STRING_JOIN: put(r, RULE_ALWAYS, WORDS(SLICE(""), r->key, args[0])); return true;
    case RECORD_STREAM_APPEND:
    case RECORD_STREAM_REMOVE:
    case RECORD_STREAM_TRIM: return put_stream_change(r, change);
    default: break;
    }
    if (change->args_count < 2) return false;
    switch (change->op) {
    case RECORD_STRING_APPEND: put(r, RULE_ALWAYS, WORDS(SLICE("append"), r->key, args[1])); return true;
    case RECORD_STRING_WRITE:
        put(r, RULE_ALWAYS, WORDS(SLICE("setrange"), r->key, text_of(text, number), args[1]));
        return true;
    case RECORD_STRING_BITS:
        if (change->args_count == 3) put_bits(r, number, args[1], args[2]);
        return change->args_count == 3;
    case RECORD_LIST_INSERT:
        put(r, RULE_ALWAYS, WORDS(number == 0 ? SLICE("lpush") : SLICE("rpush"), r->key, args[1]));
        return true;
    case RECORD_LIST_REMOVE:
        put(r, RULE_ALWAYS, WORDS(SLICE("lrem"), r->key, text_of(text, number), args[1]));
        return true;
    default: return false;
    }
}

static int compare_names(struct slice a, struct slice b)
{
    if (a.len != b.len) return a.len < b.len ? -1 : 1;
    return a.len ? memcmp(a.ptr, b.ptr, a.len) : 0;
}

static int compare_keys(const struct record *a, const struct record *b)
{
    return a->keyspace != b->keyspace ? a->keyspace - b->keyspace : compare_names(a->key, b->key);
}

static int compare_elements(const struct record *a, const struct record *b)
{
    const bool has_element = history_has_element(a);
    if (has_element != history_has_element(b)) return has_element ? 1 : -1;
    return has_element ? compare_names(a->args[0], b->args[0]) : 0;
}

static int by_key_element_and_age(const void *first, const void *second)
{
    const struct record *a = first;
    const struct record *b = second;
    int order = compare_keys(a, b);
    if (!order) order = compare_elements(a, b);
    return order ? order : (a->sequence > b->sequence) - (a->sequence < b->sequence);
}

struct judge {
    const struct basis *basis;
    unsigned partition;
    struct stash_counts *counts;
};

/* `element` may be NULL. */
static bool is_outdated(const struct judge *judge, const struct record *change, const struct slice *element)
{
    const struct basis_write of_key = {history_name(change->keyspace, change->key, NULL), change->stamp};
    const struct basis_write of_element = {history_name(change->keyspace, change->key, element),
                                           change->stamp};
    const bool has_lost = basis_has_newer_write(judge->basis, judge->partition, of_key) ||
                          basis_has_newer_write(judge->basis, judge->partition, of_element);
    judge->counts->skipped += has_lost;
    return has_lost;
}

static bool writes_element(const struct record *change)
{
    return history_has_element(change) && change->op != RECORD_HASH_ADD &&
           change->op != RECORD_HASH_ADD_FLOAT && change->op != RECORD_ZSET_ADD;
}

/* The changes of one element, or those of the key that have none. A key that has gone here only loses. */
static void put_run(struct reading *r, const struct judge *judge, const struct record *first,
                    const struct record *end, bool exists)
{
    const struct record *write = NULL;
    for (const struct record *change = first; change < end; change++)
        if (writes_element(change)) write = change;
    if (write && !is_outdated(judge, write, &write->args[0])) put_element(r, write);
    for (const struct record *change = first; !write && change < end; change++) {
        const bool is_of_list = change->op >= RECORD_LIST_INSERT && change->op <= RECORD_LIST_REMOVE;
        if (change->op != RECORD_KEY_EXPIRE && (!(exists || is_of_list) || !put_operation(r, change)))
            judge->counts->skipped++;
    }
}

static void put_changes_of_key(struct reading *r, const struct judge *judge, const struct record *first,
                               const struct record *end)
{
    const struct record *whole = NULL;
    const struct record *ttl = NULL;
    r->db = first->keyspace;
    r->key = first->key;
    for (const struct record *change = first; change < end; change++) {
        if (change->op == RECORD_KEY_EXPIRE)
            ttl = change;
        else if (change->op <= RECORD_STRING_SET)
            whole = change;
    }
    if (whole) {
        if (!is_outdated(judge, whole, NULL)) put_key(r);
        return;
    }
    const bool exists = look_at_number(r, WORDS(SLICE("exists"), r->key)) == 1;
    for (const struct record *run = first, *next; run < end; run = next) {
        for (next = run + 1; next < end && compare_elements(run, next) == 0;) next++;
        put_run(r, judge, run, next, exists);
    }
    if (!ttl || is_outdated(judge, ttl, &SLICE(""))) return;
    if (exists) put_ttl(r);
    if (!exists) put(r, RULE_KEY, WORDS(SLICE("del"), r->key)); /* it has expired by that TTL */
}

void stash_changes(struct shard *shard, struct partition *partition, const struct history *history,
                   const struct basis *basis, struct stash *stash, struct stash_counts *counts)
{
    const struct judge judge = {basis, partition->id, counts};
    struct reading r = {.shard = shard, .out = &stash->commands};
    struct buffer lacking = {0};
    const size_t len = buffer_len(&history->own);
    reply_init(&r.reply, 2);
    for (size_t at = 0; at < len;) {
        struct record change = {0};
        at += (size_t)record_decode((const uint8_t *)history->own.begin + at, len - at, &change);
        change.sequence = at;
        if (basis_covers(basis, partition->id, change.stamp) || change.keyspace >= partition->databases)
            continue;
        if (change.op == RECORD_FLUSH) counts->skipped++;
        if (change.op != RECORD_FLUSH) buffer_append(&lacking, &change, sizeof change);
    }
    struct record *changes = (struct record *)(void *)lacking.begin;
    const size_t count = buffer_len(&lacking) / sizeof *changes;
    if (count) qsort(changes, count, sizeof *changes, by_key_element_and_age);
    for (size_t first = 0, end; first < count; first = end) {
        for (end = first + 1; end < count && compare_keys(&changes[first], &changes[end]) == 0;) end++;
        put_changes_of_key(&r, &judge, changes + first, changes + end);
    }
    stash->commands.failed |= lacking.failed;
    buffer_free(&lacking);
    reply_free(&r.reply);
}

/* ---- writing ---- */

static int64_t peer_write_ms(struct crdt *crdt, enum rule rule, uint8_t db, const struct slice *argv,
                             size_t argc)
{
    if (rule <= RULE_AFTER_FAILURE) return 0;
    if (rule == RULE_KEY) return crdt_peer_write_ms(crdt, db, argv[1], ITEM_STRING, SLICE(""));
    if (rule == RULE_TTL) return crdt_peer_expiry_ms(crdt, db, argv[1]);
    if (rule == RULE_FIELD)
        return crdt_peer_write_ms(crdt, db, argv[1], ITEM_HASH, argv[argc == 3 ? 2 : argc - 2]);
    return crdt_peer_write_ms(crdt, db, argv[1], rule == RULE_SET_MEMBER ? ITEM_SET : ITEM_ZSET,
                              argv[argc - 1]);
}

/* No command unites a HyperLogLog with one that has no key. */
static bool join_registers(struct partition *partition, uint8_t db, const struct slice *argv)
{
    const struct key key = {argv[1], key_hash(partition->env, argv[1]), db};
    struct entry entry;
    enum hll_result result = HLL_CORRUPT;
    if (!hll_is(argv[2]) || (entry_find(&entry, partition, &key) && item_type(entry.item) != ITEM_STRING))
        return false;
    return mutate_string_join(&entry, argv[2], &result) == VALUE_OK && result != HLL_CORRUPT;
}

static bool lacks_memory(const struct reply *reply)
{
    return reply->failed || (reply_len(reply) > 4 && memcmp(reply->begin, "-OOM", 4) == 0);
}

bool stash_write(struct shard *shard, struct crdt *crdt, struct stash *stash, size_t bytes,
                 int64_t written_ms, struct stash_counts *counts)
{
    const struct slice rest = {stash->commands.begin + stash->done,
                               buffer_len(&stash->commands) - stash->done};
    struct reader reader = reader_of(rest);
    struct buffer words = {0};
    struct reply reply;
    bool has_failed = false;
    bool has_memory = true;
    reply_init(&reply, 2);
    while (has_memory && reader_has_more(&reader) && (size_t)((const char *)reader.at - rest.ptr) < bytes) {
        const enum rule rule = read_byte(&reader);
        const uint8_t db = read_byte(&reader);
        const size_t argc = read_varint(&reader);
        CHECK(argc >= 2 && argc <= UINT32_MAX);
        buffer_clear(&words);
        has_memory = buffer_room(&words, argc * sizeof(struct slice)) && crdt_reserve(crdt);
        struct slice *argv = (struct slice *)(void *)words.begin;
        has_memory = has_memory && argv;
        for (size_t i = 0; has_memory && i < argc; i++) argv[i] = read_string(&reader);
        if (!has_memory || (rule == RULE_AFTER_FAILURE && !has_failed)) continue;
        counts->skipped -= rule == RULE_AFTER_FAILURE;
        has_failed = peer_write_ms(crdt, rule, db, argv, argc) > written_ms ||
                     !(argv[0].len ? call(shard, db, argv, argc, &reply)
                                   : join_registers(crdt_partition(crdt), db, argv));
        has_memory = !lacks_memory(&reply);
        counts->skipped += has_failed;
        counts->written += !has_failed;
    }
    stash->done += (size_t)((const char *)reader.at - rest.ptr);
    buffer_free(&words);
    reply_free(&reply);
    return has_memory;
}
