/* An image of every partition is written while random commands of all types change them
 * (store/replay/image.h): it begins at any time, goes on in small steps, and at the end the copy that it
 * makes equals the origin. Large collections change while they are told; others are carried to another
 * partition, or cut, in steps of their own meanwhile. */
#include "test/unit/support/store_node.h"

#include "test/unit/support/drawn_limits.h"
#include "test/unit/support/runs.h"
#include "store/replay/apply.h"
#include "store/mutate/carry.h"
#include "store/replay/image.h"

struct run {
    struct store_node *origin, *copy;
    struct image images[PARTITION_COUNT];
    struct applier applier;
    struct generator g;
    struct line line;
    uint64_t told, mended; /* records by the images themselves; after changes */
    uint64_t amid;         /* commands while a large collection was half told */
    bool following;
    const struct partition *held[2]; /* of a copy that is carried */
};

/* A record of an image, by way of its bytes. */
static void apply(void *context, const struct record *record)
{
    struct run *run = context;
    struct record read;
    uint8_t *bytes = malloc(record_size_max(record));
    assert_non_null(bytes);
    size_t len = record_encode(record, bytes);
    assert_int_equal(record_decode(bytes, len, &read), len);
    assert_false(read.flags & RECORD_MORE);
    enum apply_result result = record_apply(&run->applier, run->copy->partitions[read.partition], &read);
    if (result != APPLY_DONE) fail_msg("op %d of %.*s: %d", read.op, (int)read.key.len, read.key.ptr, result);
    free(bytes);
    *(run->following ? &run->mended : &run->told) += 1;
}

static void follow(void *context, const struct record *record)
{
    struct run *run = context;
    struct image *image = &run->images[record->partition];
    run->following = true;
    if (image->partition) image_follow(image, record);
    run->following = false;
}

static void unit_ends(void *context) {}

/* Keys of large collections. */
static const char *const large[] = {"s", "z", "h", "l", "x"};

static struct partition *partition_of(const struct run *run, const char *name)
{
    return run->origin->partitions[PARTITION_OF_SLOT(key_slot(name, strlen(name)))];
}

static bool is_written(const struct image *image)
{
    return image->partition && !image->parts && image->keyspace == DATABASES;
}

/* An image that is complete remains so. */
static void compare(struct run *run, struct partition *partition)
{
    while (partition_expire(partition, 1000)) continue;
    assert_same_partition(partition, run->copy->partitions[partition->id]);
}

/* Some steps in partitions that nobody holds. */
static void write_some(struct run *run)
{
    for (uint64_t n = below(&run->g, 5); n > 0; n--) {
        struct partition *partition = run->origin->partitions[below(&run->g, PARTITION_COUNT)];
        if (below(&run->g, 2)) partition = partition_of(run, large[below(&run->g, 5)]);
        struct image *image = &run->images[partition->id];
        if (partition_is_cut(partition) || partition == run->held[0] || partition == run->held[1]) continue;
        if (!image->partition) image_begin(image, partition, apply, run);
        bool was_written = is_written(image);
        if (!image_some(image, 1 + below(&run->g, 1u << below(&run->g, 15))) && !was_written)
            compare(run, partition);
    }
}

static bool all_written(const struct run *run)
{
    for (int p = 0; p < PARTITION_COUNT; p++)
        if (!is_written(&run->images[p])) return false;
    return true;
}

static void run_line(struct run *run, bool writing)
{
    node_run(run->origin, &run->line);
    run->origin->env.has_effects = false;
    for (int p = 0; p < PARTITION_COUNT; p++)
        while (partition_is_cut(run->origin->partitions[p])) {
            partition_cut_some(run->origin->partitions[p], 100);
            if (writing) write_some(run);
        }
}

/* ? is a number, so that ranges begin and end on both sides of what is told. */
static void add_words(struct run *run, const char *words)
{
    line_clear(&run->line);
    run->line.db = 0;
    for (; *words; words += *words == ' ') {
        char number[8];
        size_t len = strcspn(words, " "), at = strcspn(words, "?");
        if (at < len) {
            int digits =
                sprintf(number, "%.*s%d", (int)at, words, (int)below(&run->g, 1u << below(&run->g, 11)));
            line_add(&run->line, number, (size_t)digits);
        } else {
            line_add(&run->line, words, len);
        }
        words += len;
    }
}

/* Words, then what each of `n` elements is: see add_elements(). The first ones add, the next ones change what
 * is there. */
enum { ADDING = 6, CHANGING = 20 };
static const struct {
    const char *words, *form;
    int n;
} large_lines[] = {{"SADD s", "m", 300},
                   {"ZADD z", "sm", 300},
                   {"HSET h", "fv", 300},
                   {"RPUSH l", "v", 300},
                   {"LPUSH l", "v", 100},
                   {"XADD x 0-*", "fv", 60},
                   {"SREM s", "m", 300},
                   {"SPOP s ?", "", 0},
                   {"ZREM z", "m", 300},
                   {"ZREMRANGEBYRANK z ? ?", "", 0},
                   {"HDEL h", "f", 300},
                   {"HPEXPIRE h 400 FIELDS 300", "f", 300},
                   {"LTRIM l ? -?", "", 0},
                   {"LPOP l ?", "", 0},
                   {"LSET l ? x", "", 0},
                   {"LREM l 0", "v", 1},
                   {"XDEL x", "i", 20},
                   {"XTRIM x MAXLEN ?", "", 0},
                   {"PEXPIRE s 400", "", 0},
                   {"XREADGROUP GROUP g c COUNT 20 STREAMS x >", "", 0},
                   {"XGROUP CREATE x g 0", "", 0},
                   {"PEXPIRE h 50000", "", 0},
                   {"SUNIONSTORE s2 s s", "", 0},
                   {"ZUNIONSTORE z2 2 z s", "", 0},
                   {"RENAME h h2", "", 0},
                   {"COPY l l2 REPLACE", "", 0},
                   {"COPY x x2 REPLACE", "", 0},
                   {"DEL s2 z2 l2 x2", "", 0}};

static void add_elements(struct run *run, const char *form, int n)
{
    char text[80];
    int from = (int)below(&run->g, 5000);
    for (int i = from; i < from + n; i++)
        for (const char *c = form; *c; c++) {
            int len = *c == 's'   ? sprintf(text, "%d", i)
                      : *c == 'i' ? sprintf(text, "0-%d", i % 300)
                                  : sprintf(text, "%c%050d", *c, i);
            line_add(&run->line, text, (size_t)len);
        }
}

static void large_line(struct run *run, size_t which)
{
    add_words(run, large_lines[which].words);
    add_elements(run, large_lines[which].form, large_lines[which].n);
}

static void whole_database(struct run *run)
{
    static const char *const lines[] = {"FLUSHDB", "FLUSHALL", "SWAPDB 0 1", "SWAPDB 2 0"};
    add_words(run, lines[below(&run->g, 4)]);
    run->line.db = (uint8_t)below(&run->g, DATABASES);
}

/* A copy of a large value, or the value itself, goes to another partition in steps. */
static void carry_away(struct run *run, bool writing)
{
    struct store_node *node = run->origin;
    const char *name = large[below(&run->g, 5)];
    struct slice from = {name, 1}, to = SLICE("away");
    struct key key = {.name = from, .hash = key_hash(&node->env, from)};
    struct partition *target = partition_of(run, to.ptr);
    struct entry entry;
    if (!entry_find(&entry, partition_of(run, name), &key)) return;
    struct carry *carry = carry_begin(&entry, target);
    if (!carry) return;
    run->held[0] = entry.partition;
    run->held[1] = target;
    while (!carry_some(carry, 200))
        if (writing) write_some(run);
    run->held[0] = run->held[1] = NULL;
    add_words(run, below(&run->g, 2) ? "RENAME" : "COPY");
    line_add(&run->line, from.ptr, from.len);
    line_add(&run->line, to.ptr, to.len);
    if (run->line.argv[0].len == 4) line_add(&run->line, "REPLACE", 7);
    node->env.carry = carry;
    run_line(run, writing);
    node->env.carry = NULL;
    carry_end(&carry);
}

static void change(struct run *run, bool writing)
{
    struct store_node *origin = run->origin;
    uint64_t what = below(&run->g, 2000);
    run->g.now_ms = origin->env.now_ms;
    if (what < 60) origin->env.now_ms += (int64_t)below(&run->g, 300) - 10;
    if (what < 100) partition_expire(origin->partitions[below(&run->g, PARTITION_COUNT)], 3);
    if (what < 104) {
        carry_away(run, writing);
        return;
    }
    if (what == 104)
        whole_database(run);
    else if (what < 300)
        large_line(run,
                   below(&run->g, below(&run->g, 2) ? ADDING : sizeof large_lines / sizeof *large_lines));
    else
        random_line(&run->g, &run->line, true);
    run_line(run, writing);
}

static struct run *run_begin(uint64_t seed, struct prng *prng)
{
    struct run *run = calloc(1, sizeof *run);
    assert_non_null(run);
    prng_seed(prng, seed);
    run->g = (struct generator){.prng = prng,
                                .keys = seed % 2 ? 1000 : 100,
                                .many = 40,
                                .value_max = 200,
                                .streams = true,
                                .documents = seed >= DOCUMENT_SEEDS};
    run->origin = node_new(seed, true);
    run->copy = node_new(seed + 1000, false);
    run->origin->leaves_cuts = true;
    run->origin->env.record_sink = follow;
    run->origin->env.record_unit_end = unit_ends;
    run->origin->env.record_sink_context = run;
    run->copy->env.now_ms = START_MS + 5000000000;
    run->copy->env.expiry_paused = true;
    return run;
}

static void run_end(struct run *run)
{
    node_expire_all(run->origin);
    assert_accounted(run->copy);
    for (int p = 0; p < PARTITION_COUNT; p++) image_end(&run->images[p]);
    node_free(run->origin);
    node_free(run->copy);
    free(run->line.bytes);
    free(run);
}

static void fill(struct run *run)
{
    for (int i = 0; i < 120; i++) {
        large_line(run, below(&run->g, ADDING));
        run_line(run, false);
    }
}

static void run_seed(uint64_t seed)
{
    struct prng prng;
    struct run *run = run_begin(seed, &prng);
    for (int i = 0; i < 8000; i++) change(run, false);
    fill(run);
    int commands = 0;
    for (; !all_written(run); commands++) {
        change(run, true);
        write_some(run);
    }
    node_expire_all(run->origin);
    assert_same(run->origin, run->copy);
    printf("seed %llu: %d commands meanwhile, %llu records told, %llu mended\n", (unsigned long long)seed,
           commands, (unsigned long long)run->told, (unsigned long long)run->mended);
    run_end(run);
}

static void test_everything(void **state)
{
    for (unsigned round = 0; round < LIMITS_ROUNDS; round++) {
        limits_round(round, 1);
        for (uint64_t seed = 1; seed <= (uint64_t)test_runs(LIMITS_ROUNDS > 1 ? 2 : 5); seed++)
            run_seed(round * 100 + seed);
        if (round < 2) run_seed(DOCUMENT_SEEDS + 2 * round);
    }
    type_limits_choose(NULL);
}

/* Only large collections, each of which changes many times while it is told. */
static void test_half_told(void **state)
{
    for (uint64_t seed = 1; seed <= 5; seed++) {
        struct prng prng;
        struct run *run = run_begin(seed, &prng);
        for (unsigned written = 0; written < 5; written++) {
            fill(run);
            struct partition *partition = partition_of(run, large[written]);
            struct image *image = &run->images[partition->id];
            image_begin(image, partition, apply, run);
            while (image_some(image, 1 + below(&run->g, below(&run->g, 4) ? 9000 : 100))) {
                run->amid += image->parts != NULL;
                for (uint64_t n = below(&run->g, 4); n > 0; n--) {
                    large_line(run, below(&run->g, CHANGING));
                    run_line(run, false);
                    run->origin->env.now_ms += (int64_t)below(&run->g, 30);
                }
            }
            compare(run, partition);
        }
        assert_true(run->amid > 50);
        run_end(run);
    }
}

/* A line for each of the texts of an array reply. */
static void each_text(struct run *run, const char *reply, const char *words, const char *behind)
{
    unsigned long n = strtoul(reply + 1, NULL, 10);
    for (const char *at = strchr(reply, '$'); n > 0; n--) {
        char *text;
        size_t len = strtoul(at + 1, &text, 10);
        add_words(run, words);
        line_add(&run->line, text + 2, len);
        if (*behind) line_add(&run->line, behind, strlen(behind));
        run_line(run, false);
        at = text + 2 + len + 2;
    }
}

/* All that was told of a large collection goes, and comes again, while there is more of it to tell. */
static void test_what_was_told_goes(void **state)
{
    static const struct {
        const char *members, *remove, *add, *value;
    } rows[] = {{"SMEMBERS s", "SREM s", "SADD s", ""},
                {"ZRANGE z 0 -1", "ZREM z", "ZADD z 300", ""},
                {"HKEYS h", "HDEL h", "HSET h", "x"}};
    for (size_t i = 0; i < sizeof rows / sizeof *rows; i++) {
        struct prng prng;
        struct run *run = run_begin(i + 1, &prng);
        fill(run);
        struct partition *partition = partition_of(run, large[i]);
        struct image *image = &run->images[partition->id];
        image_begin(image, partition, apply, run);
        do assert_true(image_some(image, 100));
        while (run->told < 2);
        add_words(run, rows[i].members);
        node_run(run->copy, &run->line);
        char *reply = strndup(run->copy->reply.begin, reply_len(&run->copy->reply));
        assert_true(*reply == '*' && reply[1] != '0');
        each_text(run, reply, rows[i].remove, "");
        each_text(run, reply, rows[i].add, rows[i].value);
        free(reply);
        while (image_some(image, 10000)) continue;
        compare(run, partition);
        run_end(run);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_everything), cmocka_unit_test(test_half_told),
                                       cmocka_unit_test(test_what_was_told_goes)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
