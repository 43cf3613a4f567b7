/* A node's store without shards: all partitions in one env, the real command handlers called as dispatch
 * calls them, random command lines of every family, change records gathered, and a comparison of two such
 * nodes. Included once per program. */
#ifndef WEFT_TEST_STORE_NODE_H
#define WEFT_TEST_STORE_NODE_H

#include <stdarg.h>
#include <stddef.h>
#include <setjmp.h>
#include <stdint.h>
#include <cmocka.h>

#include <stdio.h>
#include <stdlib.h>

#include "base/crc.h"
#include "command/command.h"
#include "io/world.h"
#include "sim/verify/verify.h"
#include "store/mutate/mutate_group.h"
#include "store/mutate/mutate_hash.h"
#include "store/mutate/mutate_list.h"
#include "store/mutate/mutate_set.h"
#include "store/mutate/mutate_zset.h"
#include "store/type/type.h"
#include "test/unit/support/random_documents.h"

#define DATABASES     3
#define SLAB_BYTES    (64u << 20)
#define START_MS      1700000000000
#define LINE_ARGS_MAX 700

static const struct slab_memory slab_memory = {
    io_memory_reserve, io_memory_unreserve, io_memory_decommit, io_memory_is_back, NULL, NULL};

/* Option: nodes that are made or renewed while it is set store metadata (types/meta.h). */
static bool nodes_have_meta;

/* The same as the setup and teardown of a cmocka test. */
__attribute__((unused)) static int meta_on(void **state)
{
    nodes_have_meta = true;
    return 0;
}

__attribute__((unused)) static int meta_off(void **state)
{
    nodes_have_meta = false;
    return 0;
}

#define unit_test_with_meta(test)                                                                            \
    {                                                                                                        \
#test " with metadata", test, meta_on, meta_off, NULL                                                \
    }

struct store_node {
    struct config config;
    struct store_env env;
    struct prng prng;
    struct partition *partitions[PARTITION_COUNT], *array;
    int64_t expiry_ms[PARTITION_COUNT];
    struct reply reply;
    uint8_t *records; /* encoded, one after the other */
    size_t records_len, records_capacity, last_record;
    uint64_t records_count;
    bool leaves_cuts; /* the test goes on with them: store/cut.c */
};

static void finish_cuts(struct store_node *node)
{
    node->env.has_effects = false;
    for (int p = 0; p < PARTITION_COUNT; p++)
        while (partition_is_cut(node->partitions[p])) partition_cut_some(node->partitions[p], 1000);
}

static void gather_record(void *context, const struct record *record)
{
    struct store_node *node = context;
    size_t need = node->records_len + record_size_max(record);
    if (need > node->records_capacity) {
        node->records_capacity = need * 2;
        node->records = realloc(node->records, node->records_capacity);
        assert_non_null(node->records);
    }
    node->last_record = node->records_len;
    node->records_len += record_encode(record, node->records + node->records_len);
    node->records_count++;
}

static void end_unit(void *context)
{
    struct store_node *node = context;
    assert_true(node->last_record < node->records_len);
    record_clear_more(node->records + node->last_record);
}

static void node_prepare_env(struct store_node *node, uint64_t seed, bool with_sink)
{
    node->env = (struct store_env){.now_ms = START_MS,
                                   .hash_seed = seed * 77,
                                   .config = &node->config,
                                   .prng = &node->prng,
                                   .expiry_ms = node->expiry_ms,
                                   .next_expiry_ms = INT64_MAX};
    if (!with_sink) return;
    node->env.record_sink = gather_record;
    node->env.record_unit_end = end_unit;
    node->env.record_sink_context = node;
}

static struct store_node *node_new_limited(uint64_t seed, bool with_sink, size_t limit_bytes)
{
    struct store_node *node = calloc(1, sizeof *node);
    assert_non_null(node);
    config_init(&node->config);
    prng_seed(&node->prng, seed);
    node_prepare_env(node, seed, with_sink);
    node->array = aligned_alloc(64, PARTITION_COUNT * sizeof *node->array);
    for (uint16_t p = 0; p < PARTITION_COUNT; p++) {
        node->expiry_ms[p] = INT64_MAX;
        node->partitions[p] = &node->array[p];
        assert_true(partition_init(node->partitions[p], p, DATABASES, &slab_memory, limit_bytes));
        node->partitions[p]->slab.has_meta = nodes_have_meta;
        partition_hold(node->partitions[p], &node->env);
    }
    reply_init(&node->reply, 2);
    return node;
}

static struct store_node *node_new(uint64_t seed, bool with_sink)
{
    return node_new_limited(seed, with_sink, SLAB_BYTES);
}

/* As new, with the records of before forgotten: cheap where few partitions were used. */
__attribute__((unused)) static void node_renew(struct store_node *node, uint64_t seed)
{
    bool with_sink = node->env.record_sink != NULL;
    prng_seed(&node->prng, seed);
    node_prepare_env(node, seed, with_sink);
    for (uint16_t p = 0; p < PARTITION_COUNT; p++) {
        struct partition *partition = node->partitions[p];
        node->expiry_ms[p] = INT64_MAX;
        bool is_unused = partition->sequence == 0 && partition_memory(partition) == 0 && !partition->follows;
        if (is_unused && partition->slab.has_meta == nodes_have_meta) continue;
        partition_destroy(partition);
        assert_true(partition_init(partition, p, DATABASES, &slab_memory, SLAB_BYTES));
        partition->slab.has_meta = nodes_have_meta;
        partition_hold(partition, &node->env);
    }
    node->records_len = node->last_record = 0;
    node->records_count = 0;
    reply_clear(&node->reply);
}

static void node_free(struct store_node *node)
{
    for (int p = 0; p < PARTITION_COUNT; p++) partition_destroy(node->partitions[p]);
    free(node->array);
    config_free(&node->config);
    reply_free(&node->reply);
    free(node->records);
    free(node);
}

/* ---- running a command line ---- */

struct line {
    struct slice argv[LINE_ARGS_MAX];
    int argc;
    uint8_t db;
    char *bytes;
    size_t len, capacity;
};

static void line_add(struct line *line, const void *bytes, size_t len)
{
    assert_true(line->argc < LINE_ARGS_MAX && line->len + len <= line->capacity);
    memcpy(line->bytes + line->len, bytes, len);
    line->argv[line->argc++] = (struct slice){line->bytes + line->len, len};
    line->len += len;
}

static void line_clear(struct line *line)
{
    if (!line->bytes) line->bytes = malloc(line->capacity = 4 << 20);
    line->len = 0;
    line->argc = 0;
}

/* Replaces the line with the words of `text`, for database 0. */
static inline void line_split(struct line *line, const char *text)
{
    line_clear(line);
    line->db = 0;
    for (const char *at = text; *at;) {
        size_t len = strcspn(at, " ");
        line_add(line, at, len);
        at += len + (at[len] == ' ');
    }
}

/* As remote.c and dispatch.c do it; the reply is in node->reply. */
__attribute__((unused)) static void node_run(struct store_node *node, const struct line *line)
{
    const struct command *container = NULL;
    const struct command *command = command_resolve(line->argv, (size_t)line->argc, &container);
    assert_non_null(command);
    assert_non_null(command->handler);
    assert_true(command_arity_fits(command, (size_t)line->argc));
    reply_clear(&node->reply);
    struct command_context ctx = {.argv = line->argv,
                                  .argc = line->argc,
                                  .db = line->db,
                                  .command = command,
                                  .reply = &node->reply,
                                  .env = &node->env,
                                  .config = &node->config,
                                  .now_ms = node->env.now_ms,
                                  .partitions = node->partitions};
    if (command->route == COMMAND_ROUTE_KEY) {
        ctx.key = command_key(&ctx, line->argv[command->key_first]);
        ctx.partition = command_partition(&ctx, &ctx.key);
    }
    mutate_unit_begin(&node->env);
    command->handler(&ctx);
    mutate_unit_end(&node->env);
    if (node->env.has_effects && !node->leaves_cuts) finish_cuts(node);
    assert_null(node->env.reserved);
    assert_false(node->reply.failed);
    assert_true(reply_len(&node->reply) > 0);
}

__attribute__((unused)) static bool reply_is(const struct store_node *node, const char *start)
{
    return reply_len(&node->reply) >= strlen(start) && memcmp(node->reply.begin, start, strlen(start)) == 0;
}

/* Everything that is due goes, with its records. */
__attribute__((unused)) static void node_expire_all(struct store_node *node)
{
    for (int p = 0; p < PARTITION_COUNT; p++)
        while (partition_expire(node->partitions[p], 1000)) {
        }
}

/* ---- random command lines ----
 * A template is words with placeholders:
 *   $S $L $T $Z $H key of a string, list, set, sorted set, hash (mostly)   $K any key
 *   $v value  $m member  $f float  $i integer  $x index  $n small count  $t seconds  $p milliseconds
 *   $U, $P absolute times in s, ms      $vs $ms values, members: one to many   $fv field-value pairs
 *   $X key of a stream  $d ID of an entry, perhaps  $g group  $c consumer
 *   $sm score-member pairs  $kv key-value pairs of strings   $Ks $Ss $Ts $Zs keys   ?word now and then */

static const char *const writes[] = {
    "SET $S $v",
    "SET $S $v EX $t",
    "SET $S $v KEEPTTL",
    "SET $S $v PXAT $P",
    "SET $S $i ?GET ?NX",
    "SETNX $S $v",
    "SETEX $S $t $v",
    "PSETEX $S $p $v",
    "GETSET $S $v",
    "GETDEL $S",
    "GETEX $S PX $p",
    "GETEX $S PERSIST",
    "APPEND $S $v",
    "APPEND $S $i",
    "SETRANGE $S $n $v",
    "INCR $S",
    "DECR $S",
    "INCRBY $S $i",
    "DECRBY $S $n",
    "INCRBYFLOAT $S $f",
    "MSET $kv",
    "MSETNX $kv",
    "SETBIT $S $n 1",
    "SETBIT $S $n 0",
    "BITOP XOR $S $S $S",
    "BITOP NOT $S $S",
    "BITFIELD $S SET u8 $n $n INCRBY i16 $n $n OVERFLOW SAT INCRBY u5 $n $n",
    "DEL $K",
    "DEL $Ks",
    "UNLINK $Ks",
    "EXPIRE $K $t ?NX",
    "PEXPIRE $K $p",
    "PEXPIRE $K $p",
    "EXPIREAT $K $U",
    "PEXPIREAT $K $P",
    "PERSIST $K",
    "RENAME $K $K",
    "RENAMENX $K $K",
    "COPY $K $K ?REPLACE",
    "COPY $K $K DB 1 ?REPLACE",
    "MOVE $K 2",
    "MOVE $K 0",
    "SORT $L ALPHA STORE $L",
    "SORT $T ALPHA DESC STORE $L",
    "SORT $Z BY nosort STORE $L",
    "LPUSH $L $vs",
    "RPUSH $L $vs",
    "RPUSH $L $ms",
    "LPUSHX $L $vs",
    "RPUSHX $L $vs",
    "LPOP $L",
    "RPOP $L",
    "LPOP $L $n",
    "RPOP $L $n",
    "LINSERT $L BEFORE $m $v",
    "LINSERT $L AFTER $m $v",
    "LSET $L $x $v",
    "LREM $L $x $m",
    "LTRIM $L $x $x",
    "LMOVE $L $L LEFT RIGHT",
    "LMOVE $L $L RIGHT LEFT",
    "LMOVE $L $L LEFT LEFT",
    "RPOPLPUSH $L $L",
    "LMPOP 2 $L $L LEFT COUNT $n",
    "SADD $T $ms",
    "SADD $T $ms",
    "SADD $T $i",
    "SADD $T $v",
    "SREM $T $ms",
    "SPOP $T",
    "SPOP $T $n",
    "SMOVE $T $T $m",
    "SINTERSTORE $T $Ts",
    "SUNIONSTORE $T $Ts",
    "SDIFFSTORE $T $Ts",
    "ZADD $Z $sm",
    "ZADD $Z $sm",
    "ZADD $Z NX $sm",
    "ZADD $Z XX CH $sm",
    "ZADD $Z GT $sm",
    "ZADD $Z INCR $f $m",
    "ZADD $Z -0 $m",
    "ZINCRBY $Z $f $m",
    "ZREM $Z $ms",
    "ZPOPMIN $Z",
    "ZPOPMAX $Z $n",
    "ZMPOP 2 $Z $Z MAX COUNT $n",
    "ZREMRANGEBYRANK $Z $x $x",
    "ZREMRANGEBYSCORE $Z $f +inf",
    "ZREMRANGEBYLEX $Z [$m (zz",
    "ZUNIONSTORE $Z 2 $Z $Z",
    "ZUNIONSTORE $Z 2 $Z $T WEIGHTS $f $f AGGREGATE MAX",
    "ZINTERSTORE $Z 2 $Z $Z",
    "ZDIFFSTORE $Z 2 $Z $Z",
    "ZRANGESTORE $Z $Z $x $x",
    "ZRANGESTORE $Z $Z -inf +inf BYSCORE LIMIT 0 $n",
    "HSET $H $fv",
    "HSET $H $fv",
    "HMSET $H $fv",
    "HSETNX $H $m $v",
    "HDEL $H $ms",
    "HINCRBY $H $m $i",
    "HINCRBYFLOAT $H $m $f",
    "HEXPIRE $H $t FIELDS 1 $m",
    "HPEXPIRE $H $p FIELDS 2 $m $m",
    "HPEXPIRE $H $p FIELDS 1 $m",
    "HPEXPIREAT $H $P FIELDS 1 $m",
    "HEXPIREAT $H $U FIELDS 1 $m",
    "HPERSIST $H FIELDS 2 $m $m",
    "HGETEX $H PX $p FIELDS 1 $m",
    "HGETEX $H PERSIST FIELDS 1 $m",
    "HGETDEL $H FIELDS 2 $m $m",
    "HSETEX $H PX $p FIELDS 1 $m $v",
    "HSETEX $H KEEPTTL FIELDS 1 $m $v",
    "HSETEX $H KEEPTTL FIELDS 3 $m $v $m $v $m $v",
    "HPEXPIREAT $H $P FIELDS 4 $m $m $m $m",
    "HSETEX $H FNX FIELDS 1 $m $v",
};

static const char *const stream_writes[] = {
    "XADD $X 0-* $fv",
    "XADD $X 0-* $fv",
    "XADD $X 0-* $fv",
    "XADD $X MAXLEN $n 0-* $fv",
    "XADD $X MINID ~ $d 0-* $m $v",
    "XDEL $X $ds",
    "XTRIM $X MAXLEN ~ $n",
    "XTRIM $X MINID $d",
    "XSETID $X $d",
    "XSETID $X 0-3000 ENTRIESADDED 9000 MAXDELETEDID $d",
    "XGROUP CREATE $X $g $d MKSTREAM",
    "XGROUP CREATE $X $g $d ENTRIESREAD $n",
    "XGROUP SETID $X $g $d",
    "XGROUP DESTROY $X $g",
    "XGROUP CREATECONSUMER $X $g $c",
    "XGROUP DELCONSUMER $X $g $c",
    "XREADGROUP GROUP $g $c COUNT $n STREAMS $X >",
    "XREADGROUP GROUP $g $c COUNT $n STREAMS $X >",
    "XREADGROUP GROUP $g $c COUNT $n NOACK STREAMS $X >",
    "XREADGROUP GROUP $g $c COUNT $n STREAMS $X $d",
    "XACK $X $g $ds",
    "XCLAIM $X $g $c 0 $d $d ?FORCE",
    "XAUTOCLAIM $X $g $c 0 $d COUNT $n",
    "COPY $X $X REPLACE",
    "RENAME $X $X",
};

static const char *const reads[] = {
    "GET $S",
    "EXISTS $Ks",
    "TTL $K",
    "TYPE $K",
    "STRLEN $S",
    "LRANGE $L 0 -1",
    "SMEMBERS $T",
    "ZRANGE $Z 0 -1",
    "HGETALL $H",
    "HGET $H $m",
    "RANDOMKEY",
    "HRANDFIELD $H 3",
    "SRANDMEMBER $T -5",
    "ZRANDMEMBER $Z 2",
    "DUMP $K",
    "KEYS *",
    "DBSIZE",
    "HLEN $H",
    "SINTER $Ts",
    "ZUNION 2 $Z $Z",
    "MGET $Ks",
    "TOUCH $Ks",
};

struct generator {
    struct prng *prng;
    int64_t now_ms;
    unsigned keys;    /* per type */
    unsigned many;    /* most elements of a list of arguments */
    size_t value_max; /* longest value */
    bool streams;     /* these too */
    bool documents;   /* most commands are for JSON and Bloom filters */
};

static uint64_t below(const struct generator *g, uint64_t bound)
{
    return prng_below(g->prng, bound);
}

static void add_key(const struct generator *g, struct line *line, char type)
{
    char name[400];
    static const char types[] = "SLTZHX";
    if (g->documents && below(g, type == 'K' ? 2 : 6) == 0) type = 'H';
    if (type == 'K' || below(g, 40) == 0) type = types[below(g, g->streams ? 6 : 5)];
    unsigned i = (unsigned)below(g, g->keys);
    int len = sprintf(name, "%s%c%u", i % 2 ? "{a}" : "", type, i);
    if (i == 5) { /* too long for the short header */
        memset(name + len, 'x', 300);
        len += 300;
    }
    line_add(line, name, (size_t)len);
}

static void add_bytes(const struct generator *g, struct line *line, size_t len)
{
    static char text[1 << 20];
    assert_true(len <= sizeof text);
    for (size_t i = 0; i < len; i++) text[i] = i < 40 ? (char)below(g, 256) : (char)('a' + i % 26);
    line_add(line, text, len);
}

static void add_int(const struct generator *g, struct line *line)
{
    static const int64_t edges[] = {0,     1,     -1,          127,        128,       -129,
                                    32767, 40000, -2147483648, 4294967296, INT64_MAX, INT64_MIN};
    char text[32];
    int64_t v = below(g, 3) ? (int64_t)below(g, 200) - 50 : edges[below(g, 12)];
    line_add(line, text, (size_t)sprintf(text, "%lld", (long long)v));
}

static void add_member(const struct generator *g, struct line *line)
{
    char text[128];
    uint64_t i = below(g, below(g, 4) ? 12 : 300);
    int len = i % 3 == 0 ? sprintf(text, "%d", (int)i * 100 - 300) : sprintf(text, "m%d", (int)i);
    if (i == 7 || i == 200) {
        memset(text + len, 'y', 90);
        len += 90;
    }
    line_add(line, text, (size_t)len);
}

static void add_value(const struct generator *g, struct line *line)
{
    switch (below(g, 8)) {
    case 0: add_int(g, line); return;
    case 1: line_add(line, "3.25", 4); return;
    case 2: add_bytes(g, line, below(g, g->value_max + 1)); return;
    case 3: add_bytes(g, line, below(g, 300)); return;
    case 4: add_member(g, line); return;
    default: add_bytes(g, line, below(g, 30)); return;
    }
}

static void add_id(const struct generator *g, struct line *line)
{
    char text[32];
    line_add(line, text, (size_t)sprintf(text, "0-%d", (int)below(g, below(g, 5) ? 100 : 3000)));
}

static void add_float(const struct generator *g, struct line *line)
{
    static const char *const edges[] = {"0",  "-0",  "inf", "1e300", "-1.5", "3.0000000000000004",
                                        "17", "1e-7"};
    char text[64];
    if (below(g, 4) == 0) {
        const char *edge = edges[below(g, 8)];
        line_add(line, edge, strlen(edge));
    } else {
        line_add(line, text, (size_t)sprintf(text, "%.2f", (double)below(g, 4000) / 100 - 20));
    }
}

static void add_number(struct line *line, int64_t v)
{
    char text[32];
    line_add(line, text, (size_t)sprintf(text, "%lld", (long long)v));
}

static unsigned some(const struct generator *g)
{
    return below(g, 12) ? 1 + (unsigned)below(g, 4) : 1 + (unsigned)below(g, g->many);
}

static void add_json(const struct generator *g, struct line *line, bool is_path)
{
    char value[RANDOM_JSON_MAX];
    if (!is_path) random_json(g->prng, 2, value);
    const char *text = is_path ? random_json_path(g->prng) : value;
    line_add(line, text, strlen(text));
}

static void add_one(const struct generator *g, struct line *line, char what)
{
    switch (what) {
    case 'v': add_value(g, line); break;
    case 'm': add_member(g, line); break;
    case 'f': add_float(g, line); break;
    case 'i': add_int(g, line); break;
    case 'x': add_number(line, (int64_t)below(g, 30) - 12); break;
    case 'n': add_number(line, (int64_t)below(g, below(g, 5) ? 12 : 200)); break;
    case 't': add_number(line, (int64_t)below(g, below(g, 2) ? 5 : 400)); break;
    case 'p': add_number(line, (int64_t)below(g, below(g, 2) ? 300 : 90000)); break;
    case 'U': add_number(line, g->now_ms / 1000 + (int64_t)below(g, 5) - 1); break;
    case 'P':
        add_number(line, g->now_ms + (below(g, 4) ? (int64_t)below(g, 3000) - 200 : 40000000000));
        break;
    case 'j':
    case 'q': add_json(g, line, what == 'q'); break;
    case 'd': add_id(g, line); break;
    case 'g':
    case 'c': line_add(line, &"abc"[below(g, 3)], 1); break;
    default: add_key(g, line, what); break;
    }
}

static void add_word(const struct generator *g, struct line *line, const char *word, size_t len)
{
    if (word[0] == '?') {
        if (below(g, 3) == 0) line_add(line, word + 1, len - 1);
    } else if (word[0] == '$' && (len == 1 || word[1] == '.')) { /* a JSON path */
        line_add(line, word, len);
    } else if (word[0] == '$' && len == 2) {
        add_one(g, line, word[1]);
    } else if (word[0] == '$' && word[2] == 's') {
        for (unsigned n = some(g); n > 0; n--) add_one(g, line, word[1]);
    } else if (word[0] == '$') {
        const char *pairs = memcmp(word, "$fv", 3) == 0 ? "mv" : memcmp(word, "$sm", 3) == 0 ? "fm" : "Sv";
        for (unsigned n = some(g); n > 0; n--) {
            add_one(g, line, pairs[0]);
            add_one(g, line, pairs[1]);
        }
    } else {
        line_add(line, word, len);
    }
}

__attribute__((unused)) static void random_line(const struct generator *g, struct line *line,
                                                bool only_writes)
{
    bool read = !only_writes && below(g, 8) == 0;
    const char *at = read ? reads[below(g, sizeof reads / sizeof *reads)]
                          : writes[below(g, sizeof writes / sizeof *writes)];
    if (g->streams && below(g, 6) == 0)
        at = stream_writes[below(g, sizeof stream_writes / sizeof *stream_writes)];
    if (g->documents && below(g, 5)) at = document_writes[below(g, ARRAY_LEN(document_writes))];
    line_clear(line);
    line->db = below(g, 5) ? 0 : (uint8_t)below(g, DATABASES);
    while (*at) {
        size_t len = strcspn(at, " ");
        if (at[0] == '[' || at[0] == '(') { /* a lexical bound: the sign sticks to what follows */
            line_add(line, at, 2);
        } else {
            add_word(g, line, at, len);
        }
        at += len;
        at += *at == ' ';
    }
}

/* For messages: the line as text, cut. */
__attribute__((unused)) static const char *line_text(const struct line *line)
{
    static char text[1000];
    size_t at = (size_t)sprintf(text, "db %d:", line->db);
    for (int i = 0; i < line->argc && at < sizeof text - 60; i++) {
        text[at++] = ' ';
        for (size_t k = 0; k < line->argv[i].len && k < 40; k++)
            text[at++] =
                line->argv[i].ptr[k] < ' ' || line->argv[i].ptr[k] > '~' ? '?' : line->argv[i].ptr[k];
    }
    text[at] = 0;
    return text;
}

/* ---- comparison ---- */

struct comparison {
    struct partition *other;
    uint64_t keys;
    uint8_t db;
};

static void same_list(const struct value *a, const struct value *b)
{
    struct list_iter i, k;
    struct slice x, y;
    list_verify(a);
    list_verify(b);
    assert_int_equal(list_count(a), list_count(b));
    list_iter_seek(a, 0, &i);
    list_iter_seek(b, 0, &k);
    while (list_iter_next(&i, &x)) {
        assert_true(list_iter_next(&k, &y));
        assert_true(slice_equal(x, y));
    }
}

static void same_set(const struct value *a, const struct value *b)
{
    struct set_iter i;
    struct slice x;
    set_verify(a);
    set_verify(b);
    assert_int_equal(set_count(a), set_count(b));
    set_iter_begin(&i, a);
    while (set_iter_next(&i, &x)) assert_true(set_has(b, x));
}

static void same_hash(const struct value *a, const struct value *b)
{
    struct hash_iter i;
    struct hash_field x, y;
    hash_verify(a);
    hash_verify(b);
    assert_int_equal(hash_count(a), hash_count(b));
    hash_iter_begin(&i, a);
    while (hash_iter_next(&i, &x)) {
        assert_true(hash_find(b, x.field, &y));
        assert_true(slice_equal(x.value, y.value));
        assert_int_equal(x.deadline_ms, y.deadline_ms);
    }
}

static void same_zset(const struct value *a, const struct value *b)
{
    struct zset_iter i, k;
    struct slice x, y;
    double s, t;
    zset_verify(a);
    zset_verify(b);
    assert_int_equal(zset_count(a), zset_count(b));
    zset_iter_seek(a, 0, &i);
    zset_iter_seek(b, 0, &k);
    while (zset_iter_next(&i, &x, &s)) {
        assert_true(zset_iter_next(&k, &y, &t));
        assert_true(slice_equal(x, y));
        if (memcmp(&s, &t, sizeof s) != 0)
            fail_msg("%.*s: %.17g (%s), %.17g (%s)", (int)x.len, x.ptr, s,
                     zset_is_skiplist(a) ? "skiplist" : "listpack", t,
                     zset_is_skiplist(b) ? "skiplist" : "listpack");
    }
}

static void same_consumer(const struct value *a, const struct value *b, const struct stream_group *of_b,
                          const struct stream_consumer *x)
{
    const struct stream_consumer *y = stream_consumer_find(b, of_b, stream_consumer_name(x));
    assert_non_null(y);
    assert_int_equal(x->active_ms, y->active_ms); /* of being seen without getting anything nobody is told */
    assert_int_equal(x->pending.count, y->pending.count);
    for (uint32_t i = 0; i < x->pending.count; i++) {
        const struct stream_pending *p = stream_pending_at(a, &x->pending, i);
        const struct stream_pending *q = stream_pending_at(b, &y->pending, i);
        assert_memory_equal(p->id, q->id, sizeof p->id);
        assert_int_equal(p->delivered_ms, q->delivered_ms);
        assert_int_equal(p->deliveries, q->deliveries);
    }
}

static void same_stream(const struct value *a, const struct value *b)
{
    struct stream_iter i, k;
    struct stream_entry x, y;
    struct stream_state s = stream_state(a), t = stream_state(b);
    stream_verify(a);
    stream_verify(b);
    assert_memory_equal(&s, &t, sizeof s);
    assert_int_equal(stream_count(a), stream_count(b));
    stream_iter_seek(a, (struct stream_id){0}, false, &i);
    stream_iter_seek(b, (struct stream_id){0}, false, &k);
    while (stream_iter_next(&i, &x)) {
        assert_true(stream_iter_next(&k, &y));
        assert_int_equal(stream_id_compare(x.id, y.id), 0);
        assert_true(slice_equal(x.fields, y.fields));
    }
    assert_int_equal(stream_group_count(a), stream_group_count(b));
    for (uint32_t n = 0; n < stream_group_count(a); n++) {
        const struct stream_group *g = stream_group_at(a, n), *h = stream_group_at(b, n);
        assert_true(slice_equal(stream_group_name(g), stream_group_name(h)));
        assert_int_equal(stream_id_compare(g->last_id, h->last_id), 0);
        assert_int_equal(g->entries_read, h->entries_read);
        assert_int_equal(g->consumers.count, h->consumers.count);
        for (uint32_t c = 0; c < g->consumers.count; c++) same_consumer(a, b, h, stream_consumer_at(a, g, c));
    }
}

static void same_digest(const struct entry *a, const struct entry *b)
{
    uint8_t digests[2][SHA1_BYTES] = {0};
    entry_type(a)->digest(digests[0], a);
    entry_type(b)->digest(digests[1], b);
    assert_memory_equal(digests[0], digests[1], SHA1_BYTES);
}

static void same_entry(void *context, struct entry *a)
{
    struct comparison *c = context;
    struct entry b;
    char x[32], y[32];
    struct key key = {.name = a->key.name, .hash = key_hash(c->other->env, a->key.name), .db = c->db};
    c->keys++;
    if (!entry_find(&b, c->other, &key))
        fail_msg("the other has no key %.*s", (int)key.name.len, key.name.ptr);
    assert_int_equal(item_type(a->item), item_type(b.item));
    assert_int_equal(item_deadline(a->item), item_deadline(b.item));
    switch (item_type(a->item)) {
    case ITEM_STRING: assert_true(slice_equal(entry_string(a, x), entry_string(&b, y))); break;
    case ITEM_LIST: same_list(&a->value, &b.value); break;
    case ITEM_SET: same_set(&a->value, &b.value); break;
    case ITEM_ZSET: same_zset(&a->value, &b.value); break;
    case ITEM_HASH: same_hash(&a->value, &b.value); break;
    case ITEM_STREAM: same_stream(&a->value, &b.value); break;
    default: same_digest(a, &b);
    }
}

/* Type, value, deadlines of every key of both; counts. */
static void assert_same_partition(struct partition *a, struct partition *b)
{
    for (uint8_t db = 0; db < DATABASES; db++) {
        struct comparison c = {.other = b, .db = db};
        uint64_t cursor = 0;
        do cursor = partition_scan(a, db, cursor, same_entry, &c);
        while (cursor);
        assert_int_equal(c.keys, partition_keys(a, db));
        assert_int_equal(c.keys, partition_keys(b, db));
        assert_int_equal(partition_expires(a, db), partition_expires(b, db));
    }
}

__attribute__((unused)) static void assert_same(struct store_node *a, struct store_node *b)
{
    for (int p = 0; p < PARTITION_COUNT; p++) assert_same_partition(a->partitions[p], b->partitions[p]);
}

/* ---- memory ---- */

static void count_entry(void *context, struct entry *entry)
{
    ((struct comparison *)context)->keys++;
}

/* What waits to be freed goes. */
static void node_free_pending(struct store_node *node)
{
    for (int p = 0; p < PARTITION_COUNT; p++)
        while (partition_free_some(node->partitions[p], 1000)) {
        }
}

/* What a partition says it uses is what its keys, tables and wheel take; all its counts and structures are
 * right. */
__attribute__((unused)) static void assert_accounted(struct store_node *node)
{
    char complaint[300];
    node_free_pending(node);
    for (int p = 0; p < PARTITION_COUNT; p++) {
        struct partition *partition = node->partitions[p];
        if (!partition_verify(partition, complaint, sizeof complaint)) fail_msg("%s", complaint);
        for (uint8_t db = 0; db < DATABASES; db++) {
            struct comparison c = {.db = db};
            uint64_t cursor = 0;
            do cursor = partition_scan(partition, db, cursor, count_entry, &c);
            while (cursor);
            assert_int_equal(c.keys, partition_keys(partition, db)); /* nothing may be due and not gone */
        }
    }
}

/* Deletes key by key, so that every type's free is used: nothing may be left. */
__attribute__((unused)) static void assert_no_leak(struct store_node *node)
{
    for (int p = 0; p < PARTITION_COUNT; p++) {
        struct partition *partition = node->partitions[p];
        for (uint8_t db = 0; db < DATABASES; db++) {
            struct entry entry;
            bool dead;
            while (partition_random(partition, db, &entry, &dead)) {
                assert_int_equal(mutate_key_delete(&entry, RECORD_DELETED), VALUE_OK);
            }
        }
        while (partition_free_some(partition, 1000)) continue;
        assert_int_equal(partition->pending_objects, 0);
        assert_int_equal(partition->wheel.count, 0);
        uint64_t wheel = partition->wheel.slots ? slab_rounded(WHEEL_SLOTS * sizeof(slab_handle)) : 0;
        assert_int_equal(partition_memory(partition), wheel);
    }
}

#endif
