/* A cluster in one thread, for the tests of crdt/partition/crdt.h. Its nodes run the real command handlers on
 * one real partition each. A test decides when changes, repairs and reports travel, and when nodes compact,
 * evict and restart. Messages are opaque here.
 *
 * The world keeps its own account of causality. The changes of one command are a batch, and a `struct
 * knowledge` counts the batches of each start that a node has. The engine's answers are checked against it.
 *
 * A failure prints the history and its seed. SEED=n plays that seed alone, SEEDS=n plays n seeds for each
 * test, and FROM=n starts at another seed. Included once per program. */
#ifndef WEFT_TEST_CRDT_WORLD_H
#define WEFT_TEST_CRDT_WORLD_H

#include "test/unit/support/store_node.h"

#include <signal.h>

#include "crdt/lattice/context.h"
#include "crdt/partition/notices.h"
#include "crdt/partition/queue/cursor.h"
#include "sim/verify/verify.h"
#include "test/unit/crdt/crdt_scratch.h"
#include "test/unit/support/runs.h"

#define TAG         "{t}" /* put before every key, so that one partition has them all */
#define NODES_MAX   8
#define STARTS_MAX  64
#define ALIASES_MAX 400
#define WORDS_MAX   4096

struct knowledge {
    uint16_t batches[STARTS_MAX];
};

struct change {
    size_t at, len, seen_len,
        vector_len; /* in the node's `sent`: the change, its context, its whole vector */
};

struct batch {
    size_t first, end; /* in the node's `changes` */
    struct knowledge made_on;
};

/* A node's aliases, by which others read its messages. */
struct aliases {
    uint32_t last;
    uint64_t origins[ALIASES_MAX];
};

/* A summary, some keys and the queue: what a repair sends, or with all keys a snapshot. */
struct transfer {
    struct buffer messages; /* each after its length; the first is the summary */
    struct aliases aliases;
    struct knowledge known;
    bool is_shared; /* a repair between caches that share evictions */
};

struct key_name {
    uint8_t db, len; /* `len` 0: all keys of the database */
    char bytes[30];
};

struct node {
    struct usage_decay decay;
    char name;
    unsigned id, start;
    bool is_cache;
    struct store_node *store;
    struct partition *partition;
    struct crdt_node *shared;
    struct crdt *crdt;
    struct knowledge known;
    bool has_learned;               /* since its last change */
    bool is_in_transaction;         /* its commands are one atomic operation */
    struct buffer digests, watched; /* as of the last verification, and the keys that were reported since */
                                    /* What this start has made. */
    struct buffer sent, changes, batches;
    size_t batched_changes;
    size_t first_kept_batch; /* earlier ones can no longer be sent */
};

static struct world {
    struct node nodes[NODES_MAX];
    int size; /* the members; a test may start further nodes, for which nobody waits */
    unsigned starts;
    uint64_t batches; /* of all histories of the test */
    struct prng prng;
    struct buffer history;
    char title[200];
    bool is_running;
    bool splits_batches; /* so `known` is only a lower bound */
    bool skips_verify;
    bool shares_evictions; /* in repairs between caches; notices are lost unless a test passes them on */
    bool keeps_used;
    unsigned repaired_removals;
    uint32_t large_cells; /* 0: as shipped. Otherwise small keys take the ways of large ones */
    uint64_t limited;     /* a bit for each ID of a store that has a memory limit */
    int64_t queue_limit;  /* 0: none. Otherwise the queues overflow into files */
} world;

/* ---- text ---- */

static void text_add_list(struct buffer *text, const char *format, va_list list)
{
    char piece[4096];
    int len = vsnprintf(piece, sizeof piece, format, list);
    buffer_append(text, piece, len < (int)sizeof piece ? (size_t)len : sizeof piece - 1);
}

__attribute__((format(printf, 2, 3))) static void text_add(struct buffer *text, const char *format, ...)
{
    va_list list;
    va_start(list, format);
    text_add_list(text, format, list);
    va_end(list);
}

/* The contents as a C string, until the next write. */
static const char *text_of(struct buffer *text)
{
    assert_true(buffer_room(text, 1));
    *text->at = 0;
    return text->begin;
}

/* Readable, and different for different bytes. A zero byte is a tilde. */
static void text_add_bytes(struct buffer *text, struct slice bytes)
{
    bool is_plain = bytes.len <= 40;
    for (size_t i = 0; i < bytes.len && i < 40; i++) {
        char c = bytes.ptr[i];
        bool prints = c >= ' ' && c < '~';
        is_plain &= prints || c == 0;
        buffer_append(text, prints ? &c : c ? "?" : "~", 1);
    }
    if (!is_plain) text_add(text, "#%zu:%08x", bytes.len, crc32c(0, bytes.ptr, bytes.len));
}

/* ---- the history, and failures ---- */

#define note(...) (text_add(&world.history, __VA_ARGS__), BUFFER_APPEND_LITERAL(&world.history, "\n"))

static void print_history(void)
{
    if (!world.is_running) return;
    world.is_running = false;
    (void)fprintf(stderr, "%s^ %s\n", text_of(&world.history), world.title);
}

#define expect(condition, ...)                                                                               \
    do {                                                                                                     \
        if (condition) break;                                                                                \
        note(__VA_ARGS__);                                                                                   \
        print_history();                                                                                     \
        fail_msg("%s", world.title);                                                                         \
        abort();                                                                                             \
    } while (0)

/* A CHECK in the engine has failed. */
static void on_abort(int signal_number)
{
    print_history();
}

static inline uint64_t draw(uint64_t bound)
{
    return prng_below(&world.prng, bound);
}

/* Calls `play` with each seed that the environment asks for, or test_runs(count) from `first` on. */
static inline void play_seeds_from(void (*play)(uint64_t seed), uint64_t first, uint64_t count)
{
    const char *only = getenv("SEED"), *many = getenv("SEEDS"), *from = only ? only : getenv("FROM");
    if (from) first = strtoull(from, NULL, 10);
    count = many ? strtoull(many, NULL, 10) : (uint64_t)test_runs((int)count);
    for (uint64_t i = 0; i < (only ? 1 : count); i++) play(first + i);
    assert_true(only || world.batches > count); /* the histories were not empty */
}

static inline void play_seeds(void (*play)(uint64_t seed), uint64_t count)
{
    play_seeds_from(play, 1, count);
}

/* The same, and then half as many with documents and filters. */
static inline void play_seeds_of_all_types(void (*play)(uint64_t seed), uint64_t count)
{
    play_seeds(play, count);
    if (!getenv("SEED") && !getenv("FROM")) play_seeds_from(play, DOCUMENT_SEEDS, count / 2);
}

/* ---- causality ---- */

static inline bool knows_all(const struct knowledge *known, const struct knowledge *other)
{
    for (unsigned i = 0; i < world.starts; i++)
        if (known->batches[i] < other->batches[i]) return false;
    return true;
}

static inline void learn(struct knowledge *known, const struct knowledge *other)
{
    for (unsigned i = 0; i < world.starts; i++)
        if (known->batches[i] < other->batches[i]) known->batches[i] = other->batches[i];
}

/* ---- nodes ---- */

static inline struct slice slice_of(const struct buffer *buffer)
{
    return (struct slice){buffer->begin, buffer_len(buffer)};
}

static inline int64_t now_of(const struct node *node)
{
    return node->store->env.now_ms;
}

static inline void advance_clock(struct node *node, int64_t now_ms)
{
    if (now_ms > now_of(node)) node->store->env.now_ms = now_ms;
}

static inline size_t change_count(const struct node *node)
{
    return buffer_len(&node->changes) / sizeof(struct change);
}

static inline size_t batch_count(const struct node *node)
{
    return buffer_len(&node->batches) / sizeof(struct batch);
}

static void keep_change(void *context, struct crdt *crdt, struct slice change, struct slice seen,
                        bool has_seen_more)
{
    struct node *node = context;
    struct change kept = {buffer_len(&node->sent), change.len, seen.len, 0};
    expect(has_seen_more || !node->has_learned, "%c does not say that it has seen more", node->name);
    node->has_learned = false;
    buffer_append(&node->sent, change.ptr, change.len);
    buffer_append(&node->sent, seen.ptr, seen.len);
    crdt_export_seen(crdt, &node->sent);
    kept.vector_len = buffer_len(&node->sent) - kept.at - change.len - seen.len;
    buffer_append(&node->changes, &kept, sizeof kept);
}

static void capture_record(void *context, const struct record *record)
{
    struct node *node = context;
    struct record copy = *record;
    crdt_capture(node->crdt, &copy);
    const struct entry *entry = node->partition->env->changed;
    if (record->op != RECORD_FLUSH && entry->item) assert_ptr_equal(copy.key.ptr, item_key(entry->item).ptr);
}

static void add_key_name(void *context, uint8_t db, struct slice key)
{
    struct key_name name = {.db = db, .len = (uint8_t)key.len};
    assert_true(key.len < sizeof name.bytes);
    if (key.len) memcpy(name.bytes, key.ptr, key.len);
    buffer_append(context, &name, sizeof name);
}

static void note_watched(void *context, uint8_t db, struct slice key, const struct cell_name *cell)
{
    add_key_name(context, db, key);
}

static int compare_key_names(const void *a, const void *b)
{
    return memcmp(a, b, sizeof(struct key_name));
}

/* The keys that have any state on either node, sorted, in `names`. Returns their number. */
static size_t list_keys(struct node *one, struct node *other, struct buffer *names)
{
    struct crdt_cursor cursors[2] = {0};
    while (crdt_scan(one->crdt, &cursors[0], add_key_name, names)) continue;
    while (other && crdt_scan(other->crdt, &cursors[1], add_key_name, names)) continue;
    struct key_name *all = (struct key_name *)names->begin;
    size_t count = buffer_len(names) / sizeof *all, unique = 0;
    if (count) qsort(all, count, sizeof *all, compare_key_names);
    for (size_t i = 0; i < count; i++)
        if (!unique || compare_key_names(&all[unique - 1], &all[i])) all[unique++] = all[i];
    return unique;
}

static inline uint64_t digest_of(struct node *node, const struct key_name *name)
{
    return crdt_digest(node->crdt, name->db, (struct slice){name->bytes, name->len});
}

struct key_digest {
    struct key_name name;
    uint64_t digest;
};

static void expect_watched(const struct node *node, const struct key_name *name)
{
    const struct key_name *each = (const struct key_name *)node->watched.begin;
    const struct key_name *end = (const struct key_name *)node->watched.at;
    while (each != end && (each->len ? compare_key_names(each, name) : each->db != name->db)) each++;
    expect(each != end, "%c: the digest of %s in db %d has changed, and the watcher was not told", node->name,
           name->bytes, name->db);
}

/* The watcher must have heard of each key whose digest has changed since the last call. */
static void verify_watch(struct node *node)
{
    struct buffer names = {0}, digests = {0};
    size_t count = list_keys(node, NULL, &names), at = 0;
    size_t old_count = buffer_len(&node->digests) / sizeof(struct key_digest);
    const struct key_digest *old = (const struct key_digest *)node->digests.begin;
    for (size_t i = 0; i < count; i++) {
        struct key_digest now = {((const struct key_name *)names.begin)[i], 0};
        now.digest = digest_of(node, &now.name);
        if (!now.digest) continue;
        while (at < old_count && compare_key_names(&old[at].name, &now.name) < 0)
            expect_watched(node, &old[at++].name);
        bool is_old = at < old_count && compare_key_names(&old[at].name, &now.name) == 0;
        if (!is_old || old[at].digest != now.digest) expect_watched(node, &now.name);
        at += is_old;
        buffer_append(&digests, &now, sizeof now);
    }
    while (at < old_count) expect_watched(node, &old[at++].name);
    buffer_clear(&node->watched);
    buffer_free(&node->digests);
    buffer_free(&names);
    node->digests = digests;
}

static void node_verify(struct node *node)
{
    char complaint[400];
    if (world.skips_verify) return;
    expect(partition_verify(node->partition, complaint, sizeof complaint), "%c: %s", node->name, complaint);
    expect(crdt_verify(node->crdt, complaint, sizeof complaint), "%c: %s", node->name, complaint);
    verify_watch(node);
}

/* Ends an atomic operation. True: it has made changes, which are the node's newest batch. */
static bool node_commit(struct node *node)
{
    crdt_commit(node->crdt);
    if (change_count(node) == node->batched_changes) return false;
    struct batch batch = {node->batched_changes, change_count(node), node->known};
    buffer_append(&node->batches, &batch, sizeof batch);
    node->batched_changes = batch.end;
    node->known.batches[node->start]++;
    world.batches++;
    return true;
}

/* Ends an operation that is no client's write. */
static void node_commit_nothing(struct node *node, const char *operation)
{
    expect(!node_commit(node), "%s has made a change on %c", operation, node->name);
}

static inline uint64_t member_bits(void)
{
    return (UINT64_C(2) << world.size) - 2; /* IDs 1 to size */
}

static void node_stop(struct node *node)
{
    if (!node->crdt) return;
    crdt_destroy(node->crdt);
    node->crdt = NULL;
    node->store->env.peers = NULL;
    node->store->env.record_sink = NULL;
}

/* A new process without data, under a new origin. It keeps `id`, `is_cache` and the time of day. */
static void node_start(struct node *node)
{
    if (!node->store) {
        static struct store_env without_peers; /* for the other partitions, which a flush visits */
        node->store = node_new(1, false);
        for (int p = 0; p < PARTITION_COUNT; p++) partition_hold(node->store->partitions[p], &without_peers);
        node->shared = malloc(sizeof *node->shared);
        assert_non_null(node->shared);
    }
    struct store_node *store = node->store;
    uint16_t id = PARTITION_OF_SLOT(key_slot(TAG, strlen(TAG)));
    int64_t now_ms = now_of(node);
    node_stop(node);
    node->partition = store->partitions[id];
    partition_destroy(node->partition);
    assert_true(partition_init(node->partition, id, DATABASES, &slab_memory, SLAB_BYTES));
    partition_hold(node->partition, &store->env);
    store->expiry_ms[id] = INT64_MAX;
    prng_seed(&store->prng, prng_next(&world.prng));
    node_prepare_env(store, prng_next(&world.prng), false);
    store->env.now_ms = now_ms;
    store->config.databases = DATABASES;
    store->config.maxmemory_bytes = node->is_cache || world.limited >> node->id & 1 ? 1U << 30 : 0;
    store->config.maxmemory_policy = node->is_cache ? CONFIG_POLICY_ALLKEYS_LRU : CONFIG_POLICY_NOEVICTION;

    assert_true(world.starts < STARTS_MAX);
    node->start = world.starts++;
    node->known = (struct knowledge){0};
    node->batched_changes = node->first_kept_batch = 0;
    node->has_learned = false;
    buffer_clear(&node->sent);
    buffer_clear(&node->changes);
    buffer_clear(&node->batches);
    buffer_clear(&node->digests);
    buffer_clear(&node->watched);

    *node->shared = (struct crdt_node){.emit = keep_change,
                                       .context = node,
                                       .queue_limit = world.queue_limit,
                                       .find_directory = find_memory_directory};
    crdt_node_init(node->shared, origin_id(prng_next(&world.prng), node->id));
    atomic_store(&node->shared->shares_evictions, world.shares_evictions && node->is_cache);
    node->shared->sends_parts = true;
    if (world.large_cells) node->shared->large_cells = world.large_cells;
    for (uint64_t unused = draw(3); unused > 0; unused--) /* shifts the aliases of all others */
        origins_intern(&node->shared->origins, origin_id(prng_next(&world.prng), 63));
    store->env.peers = &node->shared->hooks;
    store->env.replica = (uint16_t)(node->start + 1);
    store->env.record_sink = capture_record;
    store->env.record_sink_context = node;
    node->crdt = crdt_create(node->shared, node->partition, &slab_memory);
    assert_non_null(node->crdt);
    crdt_watch(node->crdt, note_watched, &node->watched);
    crdt_set_members(node->crdt, member_bits(), 0);
}

/* Starts the node at this index, which need not be a member. */
static struct node *world_start_node(int index, bool is_cache, int64_t now_ms)
{
    struct node *node = &world.nodes[index];
    node->name = (char)('A' + index);
    node->id = (unsigned)index + 1;
    node->is_cache = is_cache;
    if (node->store) node->store->env.now_ms = now_ms;
    node_start(node);
    node->store->env.now_ms = now_ms;
    return node;
}

/* `caches`: a bit for each index of a node that may evict. */
static void world_begin(const char *title, uint64_t seed, int size, unsigned caches)
{
    sigaction(SIGABRT, &(struct sigaction){.sa_handler = on_abort}, NULL);
    (void)snprintf(world.title, sizeof world.title, "%s, SEED=%llu", title, (unsigned long long)seed);
    prng_seed(&world.prng, seed);
    choose_document_limits(seed);
    buffer_clear(&world.history);
    world.size = size;
    world.starts = 0;
    world.is_running = true;
    world.keeps_used = seed % 4 < 2;
    world.large_cells = (uint32_t[]){0, 0, 0, 2, 6}[seed % 5];
    world.limited = seed * 0x9e3779b97f4a7c15U >> 40;
    world.queue_limit = (int64_t[]){0, 0, 0, 0, 1, 1, 300}[seed % 7];
    scratch_disk = DISK_WORKS;
    world.repaired_removals = 0;
    world.splits_batches = world.skips_verify = world.shares_evictions = false;
    for (int i = 0; i < size; i++) {
        world_start_node(i, caches >> i & 1, START_MS);
        if (caches >> i & 1) note("%c is a cache", 'A' + i);
    }
}

/* In half of the histories that share, a repair keeps the keys that were used in the last seconds. */
static inline void set_usual_victim(struct node *node)
{
    struct store_env *env = &node->store->env;
    env->decay = &node->decay;
    atomic_store(&node->decay.victim_used_ms, env->uptime_ms - (world.keeps_used ? 50001 : 1));
}

static inline void world_share_evictions(void)
{
    note("the caches share evictions");
    world.shares_evictions = true;
    for (struct node *node = world.nodes; node < world.nodes + world.size; node++)
        atomic_store(&node->shared->shares_evictions, node->is_cache);
}

/* The node knows that all members are caches, and that it cannot reach `away`. */
static inline void node_lose_contact(struct node *node, const struct node *away)
{
    atomic_store(&node->shared->all_members_evict, true);
    crdt_set_away(node->crdt, UINT64_C(1) << away->id);
}

static inline void world_set_large_cells(uint32_t cells)
{
    world.large_cells = cells;
    for (struct node *node = world.nodes; node < world.nodes + world.size; node++)
        node->shared->large_cells = cells;
}

static inline void world_set_queue_limit(int64_t bytes)
{
    world.queue_limit = bytes;
    for (struct node *node = world.nodes; node < world.nodes + world.size; node++)
        atomic_store(&node->shared->queue_limit, bytes);
}

static void world_end(void)
{
    for (int i = 0; i < NODES_MAX; i++) node_stop(&world.nodes[i]);
    world.is_running = false;
}

/* For cmocka. After a failed assertion or a crash the history has not been printed yet. */
static int world_teardown(void **state)
{
    print_history();
    for (int i = 0; i < NODES_MAX; i++) {
        struct node *node = &world.nodes[i];
        node_stop(node);
        if (node->store) node_free(node->store);
        free(node->shared);
        buffer_free(&node->sent);
        buffer_free(&node->changes);
        buffer_free(&node->batches);
        buffer_free(&node->digests);
        buffer_free(&node->watched);
    }
    buffer_free(&world.history);
    memset(&world, 0, sizeof world);
    return 0;
}

#define world_test(test) cmocka_unit_test_teardown(test, world_teardown)

/* ---- commands ---- */

/* The last reply without its nesting. A null is "nil". It lasts until the node's next command. */
static struct answer {
    struct slice words[WORDS_MAX];
    int count;
    bool is_error;
} answer;

static void read_answer(const struct reply *reply)
{
    answer.count = 0;
    answer.is_error = *reply->begin == '-';
    for (const char *at = reply->begin; at < reply->at;) {
        const char *end = memchr(at, '\r', (size_t)(reply->at - at));
        struct slice word = {at + 1, (size_t)(end - at - 1)};
        char kind = *at;
        at = end + 2;
        if ((kind == '$' || kind == '*') && *word.ptr == '-') {
            word = SLICE("nil");
        } else if (kind == '$') {
            word = (struct slice){at, strtoul(word.ptr, NULL, 10)};
            at += word.len + 2;
        } else if (kind == '*') {
            continue;
        }
        assert_true(answer.count < WORDS_MAX);
        answer.words[answer.count++] = word;
    }
}

static inline bool word_is(struct slice word, const char *text)
{
    return slice_equal(word, (struct slice){text, strlen(text)});
}

/* For words of an answer, which end with CR. */
static inline int64_t word_number(struct slice word)
{
    return strtoll(word.ptr, NULL, 10);
}

static inline void text_add_answer(struct buffer *text)
{
    for (int i = 0; i < answer.count; i++) {
        if (i) BUFFER_APPEND_LITERAL(text, " ");
        text_add_bytes(text, answer.words[i]);
    }
}

/* Splits at spaces. "@n" is the time n ms after the start. The result lasts until the next call. */
static struct line *parse_line(uint8_t db, const char *text)
{
    static struct line line;
    line_clear(&line);
    line.db = db;
    while (*text) {
        size_t len = strcspn(text, " ");
        if (*text == '@')
            add_number(&line, START_MS + strtoll(text + 1, NULL, 10));
        else
            line_add(&line, text, len);
        text += len + (text[len] == ' ');
    }
    return &line;
}

static void tag_keys(struct line *line)
{
    const struct command *container = NULL;
    const struct command *command = command_resolve(line->argv, (size_t)line->argc, &container);
    struct command_keys keys;
    assert_non_null(command);
    command_keys(command, line->argv, (size_t)line->argc, &keys);
    for (uint32_t r = 0; r < keys.range_count; r++) {
        for (uint32_t i = 0; i < keys.range[r].count; i++) {
            struct slice *key = &line->argv[keys.range[r].first + i * keys.range[r].step];
            if (key->len >= strlen(TAG) && memcmp(key->ptr, TAG, strlen(TAG)) == 0) continue;
            char *tagged = line->bytes + line->len;
            memcpy(tagged, TAG, strlen(TAG));
            memcpy(tagged + strlen(TAG), key->ptr, key->len);
            *key = (struct slice){tagged, strlen(TAG) + key->len};
            line->len += key->len;
        }
    }
}

/* Sets `answer`. True: the command has made a batch of changes. */
static bool run_line(struct node *node, struct line *line)
{
    tag_keys(line);
    assert_true(crdt_reserve(node->crdt));
    node_run(node->store, line);
    read_answer(&node->store->reply);
    return !node->is_in_transaction && node_commit(node);
}

/* The same, for a client's command that belongs into the history. */
static inline bool run_noted(struct node *node, struct line *line, const char *text)
{
    text_add(&world.history, "%c @%lld %s", node->name, (long long)(now_of(node) - START_MS), text);
    bool has_changed = run_line(node, line);
    BUFFER_APPEND_LITERAL(&world.history, " -> ");
    text_add_answer(&world.history);
    BUFFER_APPEND_LITERAL(&world.history, "\n");
    if (!node->is_in_transaction) node_verify(node);
    return has_changed;
}

__attribute__((format(printf, 2, 3), unused)) static bool run(struct node *node, const char *format, ...)
{
    char text[400];
    va_list list;
    va_start(list, format);
    (void)vsnprintf(text, sizeof text, format, list);
    va_end(list);
    return run_noted(node, parse_line(0, text), text);
}

/* Where small keys count as large: some of the generator's keys get many ranges, and take many slices. */
static inline void build_large_keys(struct node *node)
{
    static const char *const additions[] = {"HSET H0 f%d 1",    "HINCRBY H2 f%d 1", "ZADD Z0 1 m%d",
                                            "ZINCRBY Z2 1 m%d", "SADD T0 m%d",      "RPUSH L0 e%d",
                                            "XADD X0 * f %d"};
    const bool skipped_verify = world.skips_verify;
    world.skips_verify = true;
    for (size_t i = 0; world.large_cells && i < ARRAY_LEN(additions); i++)
        for (int n = (int)draw(2) * (int)draw(150); n > 0; n--) run(node, additions[i], n);
    world.skips_verify = skipped_verify;
}

/* False: there is no such key. */
static inline bool evict(struct node *node, uint8_t db, const char *name)
{
    char tagged[64];
    struct key key = {.name = {tagged, (size_t)snprintf(tagged, sizeof tagged, TAG "%s", name)}, .db = db};
    struct entry entry;
    key.hash = key_hash(&node->store->env, key.name);
    assert_true(crdt_reserve(node->crdt));
    bool is_there = entry_find(&entry, node->partition, &key);
    if (is_there) {
        note("%c evicts %s in db %d", node->name, name, db);
        assert_int_equal(mutate_key_delete(&entry, RECORD_EVICTED), VALUE_OK);
    }
    node_commit_nothing(node, "an eviction");
    node_verify(node);
    return is_there;
}

/* ---- messages ---- */

static void aliases_of(const struct node *node, struct aliases *aliases)
{
    aliases->last = origins_last_alias(&node->shared->origins);
    assert_true(aliases->last < ALIASES_MAX);
    memcpy(aliases->origins, node->shared->origins.ids, (aliases->last + 1) * sizeof *aliases->origins);
}

/* From a sender's aliases to a receiver's. */
struct translation {
    const struct origins *origins;
    uint32_t last;
    uint16_t local[ALIASES_MAX];
};

static void translate(struct node *to, const struct aliases *aliases, struct translation *translation)
{
    bool is_reversed = to->start % 2;
    translation->origins = &to->shared->origins;
    translation->last = aliases->last;
    translation->local[0] = 0;
    for (uint32_t i = 1; i <= aliases->last; i++) {
        uint32_t alias = is_reversed ? aliases->last + 1 - i : i;
        translation->local[alias] = origins_intern(&to->shared->origins, aliases->origins[alias]);
    }
}

static void translate_from(struct node *to, const struct node *from, struct translation *translation)
{
    struct aliases aliases;
    aliases_of(from, &aliases);
    translate(to, &aliases, translation);
}

/* A copy in an allocation of exactly its size, for the sanitizers. `ptr` is NULL if it was refused. */
static struct slice try_localize(const struct translation *translation, enum crdt_message kind,
                                 struct slice message)
{
    uint8_t *copy = malloc(message.len ? message.len : 1);
    assert_non_null(copy);
    if (message.len) memcpy(copy, message.ptr, message.len);
    if (crdt_localize(translation->origins, translation->local, translation->last, DATABASES, kind, copy,
                      message.len))
        return (struct slice){(const char *)copy, message.len};
    free(copy);
    return (struct slice){0};
}

static struct slice localize(const struct translation *translation, enum crdt_message kind,
                             struct slice message)
{
    struct slice local = try_localize(translation, kind, message);
    expect(local.ptr, "an intact message of kind %d was refused", kind);
    return local;
}

static void free_message(struct slice message)
{
    free((void *)message.ptr);
}

/* ---- changes ---- */

static inline struct slice change_at(const struct node *node, size_t index, struct slice *seen)
{
    const struct change *change = (const struct change *)node->changes.begin + index;
    *seen = (struct slice){node->sent.begin + change->at + change->len, change->seen_len};
    return (struct slice){node->sent.begin + change->at, change->len};
}

static enum crdt_result send_change(struct node *to, const struct node *from, size_t index)
{
    struct translation translation;
    struct slice seen, change = change_at(from, index, &seen);
    translate_from(to, from, &translation);
    const size_t vector_len = ((const struct change *)from->changes.begin)[index].vector_len;
    const struct slice vector = {seen.ptr + seen.len, vector_len};
    change = localize(&translation, CRDT_CHANGE, change);
    seen = localize(&translation, CRDT_CONTEXT, seen);
    if (!crdt_can_unfold(to->crdt, NULL, seen)) { /* the whole vector stands in for a server's repair */
        expect(crdt_apply(to->crdt, change, seen) != CRDT_DONE, "%c took what it cannot unfold", to->name);
        free_message(seen);
        seen = localize(&translation, CRDT_VECTOR, vector);
    }
    const bool is_foreseen = crdt_is_short_removal(change) && crdt_has_seen(to->crdt, seen) &&
                             crdt_can_apply_removal(to->crdt, change, seen);
    enum crdt_result result = crdt_apply(to->crdt, change, seen);
    expect(!is_foreseen || result != CRDT_WAITS, "%c cannot apply a removal after all", to->name);
    node_commit_nothing(to, "applying a change");
    to->has_learned |= result == CRDT_DONE;
    if (result == CRDT_DONE)
        expect(crdt_apply(to->crdt, change, seen) == CRDT_KNOWN, "%c took a change twice", to->name);
    free_message(change);
    free_message(seen);
    return result;
}

/* The next batch that `to` lacks of `from`, or NULL. */
static inline const struct batch *next_batch(const struct node *to, const struct node *from)
{
    size_t next = to->known.batches[from->start];
    if (next < from->first_kept_batch || next >= batch_count(from)) return NULL;
    return (const struct batch *)from->batches.begin + next;
}

static inline size_t repair(struct node *to, struct node *from);

/* Sends up to `most` batches, in order, and returns how many were taken. */
static inline unsigned deliver(struct node *to, const struct node *from, unsigned most)
{
    unsigned taken = 0;
    for (const struct batch *batch; taken < most && (batch = next_batch(to, from)); taken++) {
        enum crdt_result due = knows_all(&to->known, &batch->made_on) ? CRDT_DONE : CRDT_WAITS;
        if (due == CRDT_DONE || world.splits_batches)
            note("%c gets batch %u of %c", to->name, to->known.batches[from->start] + 1U, from->name);
        for (size_t i = batch->first; i < batch->end; i++) {
            enum crdt_result result = send_change(to, from, i);
            if (result == CRDT_WAITS && due == CRDT_DONE &&
                crdt_is_short_removal(change_at(from, i, &(struct slice){0}))) {
                world.repaired_removals++;
                repair(to, &world.nodes[from - world.nodes]);
                return taken + 1;
            }
            expect(result == due || (world.splits_batches && result != CRDT_NO_MEMORY),
                   "%c answers %d to a change of %c, not %d", to->name, result, from->name, due);
            if (result == CRDT_WAITS) return taken;
        }
        to->known.batches[from->start]++;
        node_verify(to);
    }
    return taken;
}

/* The changes that a node has made so far are no longer sent. */
static inline void lose_changes(struct node *node)
{
    note("%c loses its unsent changes", node->name);
    node->first_kept_batch = batch_count(node);
}

/* ---- repairs and snapshots ---- */

static void add_message(struct transfer *transfer, struct buffer *message)
{
    size_t len = buffer_len(message);
    buffer_append(&transfer->messages, &len, sizeof len);
    buffer_append(&transfer->messages, message->begin, len);
    buffer_clear(message);
}

/* The message at `*at`, which moves on. `ptr` is NULL at the end. */
static struct slice next_message(const struct transfer *transfer, size_t *at)
{
    size_t len;
    if (*at == buffer_len(&transfer->messages)) return (struct slice){0};
    memcpy(&len, transfer->messages.begin + *at, sizeof len);
    *at += sizeof len + len;
    return (struct slice){transfer->messages.begin + *at - len, len};
}

static void export_records(struct node *from, struct transfer *transfer)
{
    struct queue_cursor cursor = {0};
    while (queue_next(from->crdt, &cursor, &(struct vector){0}))
        if (buffer_len(&cursor.record) && transfer) add_message(transfer, &cursor.record);
    buffer_free(&cursor.record);
}

/* The keys whose digests differ from those of `to`; all keys without it. Returns their number. */
static size_t export_state(struct node *from, struct node *to, struct transfer *transfer)
{
    struct buffer names = {0}, message = {0};
    size_t count = list_keys(from, to, &names), exported = 0;
    buffer_clear(&transfer->messages);
    export_records(from, NULL); /* a damaged file raises the floor */
    crdt_export_summary(from->crdt, &message);
    add_message(transfer, &message);
    for (size_t i = 0; i < count; i++) {
        const struct key_name *name = (const struct key_name *)names.begin + i;
        if (to && digest_of(from, name) == digest_of(to, name)) continue;
        crdt_export_key(from->crdt, name->db, (struct slice){name->bytes, name->len}, &message);
        add_message(transfer, &message);
        exported++;
    }
    export_records(from, transfer);
    aliases_of(from, &transfer->aliases);
    transfer->known = from->known;
    transfer->is_shared = world.shares_evictions && to && to->is_cache && from->is_cache;
    if (transfer->is_shared) set_usual_victim(to);
    buffer_free(&names);
    buffer_free(&message);
    return exported;
}

static void import_state(struct node *to, const struct transfer *transfer)
{
    struct translation translation;
    size_t at = 0;
    translate(to, &transfer->aliases, &translation);
    struct slice summary = localize(&translation, CRDT_SUMMARY, next_message(transfer, &at));
    assert_true(crdt_repair_begin(to->crdt, summary));
    if (transfer->is_shared) crdt_repair_share_evictions(to->crdt, false);
    free_message(summary);
    for (struct slice key; (key = next_message(transfer, &at)).ptr;) {
        key = localize(&translation, CRDT_KEY, key);
        crdt_repair_key(to->crdt, key);
        free_message(key);
    }
    crdt_repair_end(to->crdt);
    node_commit_nothing(to, "a repair");
    to->has_learned |= !world.splits_batches && !knows_all(&to->known, &transfer->known);
    learn(&to->known, &transfer->known);
    node_verify(to);
}

/* Returns the number of keys that differed. */
static inline size_t repair(struct node *to, struct node *from)
{
    struct transfer transfer = {0};
    note("%c repairs from %c", to->name, from->name);
    size_t differing = export_state(from, to, &transfer);
    import_state(to, &transfer);
    buffer_free(&transfer.messages);
    return differing;
}

static inline uint64_t unsettled_keys(const struct node *node)
{
    return crdt_side_records(node->crdt) + crdt_queued_records(node->crdt);
}

/* A summary's floor depends on when its node has compacted. Returns the length of what comes before. */
static inline size_t summary_len_before_floor(struct slice summary)
{
    struct reader reader = reader_of(summary);
    for (int i = 0; i < 3; i++) read_string(&reader);
    for (int i = 0; i < 4; i++) read_varint(&reader);
    read_byte(&reader);
    read_varint(&reader);
    return summary.len - read_rest(&reader).len;
}

/* With `snapshot`, or with what it has now. */
static inline void restart(struct node *node, const struct transfer *snapshot)
{
    struct transfer present = {0};
    if (!snapshot) note("%c restarts", node->name);
    if (!snapshot) export_state(node, NULL, &present);
    node_start(node);
    import_state(node, snapshot ? snapshot : &present);
    buffer_free(&present.messages);
}

/* ---- compaction ---- */

static inline void report(struct node *to, struct node *from)
{
    struct translation translation;
    struct buffer vector = {0};
    crdt_export_seen(from->crdt, &vector);
    translate_from(to, from, &translation);
    struct slice seen = localize(&translation, CRDT_VECTOR, slice_of(&vector));
    const uint64_t roster = CRDT_ANY_ROSTER + (uint64_t)world.starts;
    atomic_store(&to->shared->roster, roster);
    bool counts = crdt_hear(to->crdt, translation.local[from->shared->self], seen, now_of(from), roster);
    if (counts) note("%c counts a report of %c", to->name, from->name);
    if (counts) atomic_fetch_or(&to->shared->caught_up_with, UINT64_C(1) << from->id);
    expect(world.splits_batches || counts == knows_all(&to->known, &from->known),
           "%c is wrong about whether the report of %c counts", to->name, from->name);
    free_message(seen);
    buffer_free(&vector);
}

/* One pass of compaction and of active expiry. `silent`: a bit for each ID that is not waited for. */
static inline void compact(struct node *node, uint64_t silent)
{
    unsigned work = draw(2) ? 1000 : 1, calls = 0;
    text_add(&world.history, "%c @%lld compacts", node->name, (long long)(now_of(node) - START_MS));
    for (int i = 0; i < world.size; i++)
        if (silent >> (i + 1) & 1) text_add(&world.history, " without %c", 'A' + i);
    BUFFER_APPEND_LITERAL(&world.history, "\n");
    crdt_set_members(node->crdt, member_bits(), silent);
    assert_true(crdt_reserve(node->crdt));
    while (partition_expire(node->partition, 100)) node_commit_nothing(node, "expiry");
    node_commit_nothing(node, "expiry");
    while (crdt_compact(node->crdt, work)) expect(++calls < 100000, "a pass of compaction does not end");
    node_commit_nothing(node, "compaction");
    crdt_set_members(node->crdt, member_bits(), 0);
    node_verify(node);
}

/* ---- all members ---- */

/* NOLINTBEGIN(bugprone-macro-parentheses): the argument is declared */
#define FOR_EACH_MEMBER(each) for (struct node *each = world.nodes; each < world.nodes + world.size; each++)
/* NOLINTEND(bugprone-macro-parentheses) */

#define FOR_EACH_PAIR(to, from)                                                                              \
    FOR_EACH_MEMBER(to)                                                                                      \
        FOR_EACH_MEMBER(from)                                                                                \
            if ((to) != (from))

static inline void deliver_all(void)
{
    for (unsigned taken = 1; taken;) {
        taken = 0;
        FOR_EACH_PAIR(to, from) taken += deliver(to, from, UINT32_MAX);
    }
}

static inline void repair_all(void)
{
    for (int round = 0; round < 2; round++)
        FOR_EACH_PAIR(to, from) repair(to, from);
}

static inline void report_all(void)
{
    FOR_EACH_PAIR(to, from) report(to, from);
}

/* Sets all clocks to `ms` after the one that is ahead. */
static inline void align_clocks(int64_t ms)
{
    int64_t latest_ms = 0;
    FOR_EACH_MEMBER(node) latest_ms = now_of(node) > latest_ms ? now_of(node) : latest_ms;
    FOR_EACH_MEMBER(node) advance_clock(node, latest_ms + ms);
}

/* Rounds of reports and compaction. Time passes, because the timing wheel looks at a hidden key only every
 * 100 ms. */
static inline void rest(int rounds)
{
    for (int round = 0; round < rounds; round++) {
        align_clocks(200);
        report_all();
        FOR_EACH_MEMBER(node) compact(node, 0);
    }
}

static inline void expect_equal_digests(struct node *one, struct node *other)
{
    struct buffer names = {0};
    size_t count = list_keys(one, other, &names);
    for (size_t i = 0; i < count; i++) {
        const struct key_name *name = (const struct key_name *)names.begin + i;
        for (int j = 0; j < 2 && digest_of(one, name) != digest_of(other, name); j++) {
            struct buffer text = {0};
            crdt_why((j ? other : one)->crdt, name->db, (struct slice){name->bytes, name->len}, &text);
            note("%c: %s", (j ? other : one)->name, text_of(&text));
            buffer_free(&text);
        }
        expect(digest_of(one, name) == digest_of(other, name),
               "the digests of %s in db %d differ on %c and %c", name->bytes, name->db, one->name,
               other->name);
    }
    buffer_free(&names);
}

#endif
