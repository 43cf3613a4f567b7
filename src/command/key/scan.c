/* Going through the keys of a database: SCAN, KEYS, RANDOMKEY.
 *
 * A SCAN cursor names a partition, and has a cursor for its table (command/key/scan_cursor.h). So a change of
 * node repeats only one partition. On a cluster member each step also shows the same range of hashes in the
 * partition's sibling (store/keyspace.h), so a key that enters or leaves the home is in one of the two.
 *
 *      45                                  8 7         0
 *     | in the table                         | partition |
 *
 * The dispatcher reads the low byte and runs the command where that partition is. Compared with a real Redis
 * by test/differential; test/unit/command/command_scan_test.c.
 */
#include "command/command.h"

#include "base/glob.h"
#include "base/mutant.h"
#include "command/key/scan_cursor.h"

#define EXPIRE_STEPS 64

struct scan_options {
    struct slice pattern; /* ptr NULL: any */
    int type;             /* enum item_type; -1: any, ITEM_TYPE_COUNT: one that no key has */
    int64_t count;
};

struct scan_walk {
    struct reply *reply;
    const struct scan_options *options;
    uint64_t seen, shown;
    unsigned index;    /* of the partition */
    uint64_t step_end; /* hashes from here on belong to the next step; 0: none do */
    struct scan_cursor cursor;
};

static void show_key(void *context, struct entry *entry)
{
    struct scan_walk *walk = context;
    const struct scan_options *options = walk->options;
    if (!scan_cursor_includes(&walk->cursor, item_key(entry->item))) return;
    walk->seen++;
    if (options->type >= 0 && (int)item_type(entry->item) != options->type) return;
    if (options->pattern.ptr && !glob_match(options->pattern, item_key(entry->item), false)) return;
    reply_bulk_slice(walk->reply, item_key(entry->item));
    walk->shown++;
}

static void show_key_of_step(void *context, struct entry *entry)
{
    const struct scan_walk *walk = context;
    const struct slice name = item_key(entry->item);
    if (!walk->step_end || hash_bytes(name.ptr, name.len, walk->cursor.hash_seed) < walk->step_end)
        show_key(context, entry);
}

static int type_by_name(struct slice name)
{
    for (int type = 0; type < ITEM_TYPE_COUNT; type++)
        if (slice_is_word(name, command_type_name(type))) return type;
    return ITEM_TYPE_COUNT;
}

static bool parse_scan_options(struct command_context *ctx, struct scan_options *options)
{
    *options = (struct scan_options){.type = -1, .count = COMMAND_SCAN_COUNT};
    for (int i = 2; i < ctx->argc; i += 2) {
        bool has_value = i + 1 < ctx->argc;
        if (has_value && command_arg_is(ctx, i, "COUNT")) {
            if (!command_arg_int(ctx, i + 1, &options->count)) return false;
            if (options->count >= 1) continue;
            command_error_syntax(ctx);
            return false;
        } else if (has_value && command_arg_is(ctx, i, "MATCH")) {
            options->pattern =
                slice_equal(ctx->argv[i + 1], SLICE("*")) ? (struct slice){0} : ctx->argv[i + 1];
        } else if (has_value && command_arg_is(ctx, i, "TYPE")) {
            options->type = type_by_name(ctx->argv[i + 1]);
        } else if (command_arg_is(ctx, i, "NOVALUES")) {
            reply_error(ctx->reply, "ERR NOVALUES option can only be used in HSCAN");
            return false;
        } else {
            command_error_syntax(ctx);
            return false;
        }
    }
    return true;
}

/* As in Redis, who walks over dead keys buries them (a bounded number), also when nobody else does: clients
 * look at the key count after a SCAN. */
static void bury_dead(struct command_context *ctx, struct partition *partition)
{
    bool stay = ctx->env->expiry_paused || ctx->env->expired_stay || partition->is_replica;
    if (!stay && partition_next_expiry_ms(partition) <= ctx->now_ms)
        partition_expire(partition, EXPIRE_STEPS);
}

/* The last partition leaves the top bit clear: to a member of 0.5.0, that bit names a sibling. */
static struct scan_format format_of(unsigned index)
{
    return (struct scan_format){
        .position_bits = index == HOME_PARTITION ? 14 : 15, .tag_bits = 17, .counter_bits = 6};
}

static bool covers(const struct command_context *ctx, unsigned index)
{
    return command_covers(ctx, keyspace_at(ctx->partitions, index));
}

/* The sibling that is walked together with this table, or NULL. */
static struct partition *companion_of(const struct command_context *ctx, unsigned index)
{
    return ctx->hides_home ? NULL : ctx->partitions[index]->sibling;
}

static uint64_t count_keys(const struct command_context *ctx, unsigned index)
{
    struct partition *companion = companion_of(ctx, index);
    return partition_keys(keyspace_at(ctx->partitions, index), ctx->db) +
           (companion ? partition_keys(companion, ctx->db) : 0);
}

/* Tables from index `end` on are not locked. False: it has replied with an error. */
static bool begin_walk(struct command_context *ctx, uint64_t number, unsigned end, struct scan_walk *walk)
{
    walk->index = number % PARTITION_COUNT;
    if (number >> SCAN_CURSOR_BITS) number = 0;
    return scan_cursor_read(&walk->cursor, ctx, format_of(walk->index),
                            covers(ctx, walk->index) ? number / PARTITION_COUNT : 0,
                            walk->index < end ? count_keys(ctx, walk->index) : 0);
}

/* Shows the keys of a bucket, and those with the same range of hashes in the other table, which may be NULL.
 * The table with more keys has the narrower buckets. Returns the next position. */
static uint64_t take_step(struct command_context *ctx, struct partition *table, struct partition *other,
                          struct scan_walk *walk)
{
    uint64_t at = walk->cursor.at;
    bury_dead(ctx, table);
    if (other) bury_dead(ctx, other);
    if (!other || !partition_keys(other, ctx->db)) return partition_scan(table, ctx->db, at, show_key, walk);
    const bool is_larger = partition_keys(table, ctx->db) > partition_keys(other, ctx->db);
    walk->step_end = partition_scan(is_larger ? table : other, ctx->db, at, show_key, walk);
    do at = partition_scan(is_larger ? other : table, ctx->db, at, show_key_of_step, walk);
    while (at && (!walk->step_end || at < walk->step_end));
    return walk->step_end;
}

/* Shows keys until enough were seen, or up to the table with index `end`. */
static void walk_tables(struct command_context *ctx, unsigned end, struct scan_walk *walk)
{
    struct scan_cursor *cursor = &walk->cursor;
    const uint64_t wanted = (uint64_t)walk->options->count;
    uint64_t turns_left = wanted > UINT64_MAX / 16 ? UINT64_MAX : wanted * 10 + end; /* of empty buckets */
    for (bool has_enough = cursor->is_foreign; walk->index < end && !has_enough; walk->index += !cursor->at) {
        if (!covers(ctx, walk->index)) continue;
        struct partition *table = keyspace_open(ctx->partitions, keyspace_at(ctx->partitions, walk->index));
        struct partition *companion = companion_of(ctx, walk->index);
        if (companion) keyspace_open(ctx->partitions, companion);
        cursor->format = format_of(walk->index);
        do {
            cursor->at = take_step(ctx, table, companion, walk);
            has_enough = has_enough || walk->seen >= wanted || --turns_left == 0;
        } while (scan_cursor_continues(cursor, has_enough));
    }
}

static uint64_t next_cursor(const struct command_context *ctx, unsigned end, const struct scan_walk *walk)
{
    unsigned index = walk->index;
    while (index < PARTITION_COUNT && !covers(ctx, index)) index++;
    if (index == (MUTANT(scan_ends_with_shard) ? end : PARTITION_COUNT)) return 0;
    DCHECK(index == walk->index || !walk->cursor.at);
    return index | scan_cursor_number(&walk->cursor) * PARTITION_COUNT;
}

void cmd_scan(struct command_context *ctx)
{
    struct scan_options options;
    uint64_t cursor;
    if (!command_parse_cursor(ctx->argv[1], &cursor)) {
        reply_error(ctx->reply, "ERR invalid cursor");
        return;
    }
    if (!parse_scan_options(ctx, &options)) return;
    size_t start = reply_len(ctx->reply);
    struct scan_walk walk = {.reply = ctx->reply, .options = &options};
    unsigned end = cursor % PARTITION_COUNT + ctx->scan_partitions;
    if (end > PARTITION_COUNT) end = PARTITION_COUNT;
    if (!begin_walk(ctx, cursor, end, &walk)) return;
    walk_tables(ctx, end, &walk);
    scan_reply_prepend(ctx->reply, start, next_cursor(ctx, end, &walk), walk.shown);
}

void cmd_keys(struct command_context *ctx)
{
    struct scan_options options = {.type = -1, .pattern = ctx->argv[1]};
    struct scan_walk walk = {.reply = ctx->reply, .options = &options};
    if (slice_equal(options.pattern, SLICE("*"))) options.pattern.ptr = NULL;
    size_t mark = reply_defer(ctx->reply, command_count_keys(ctx, ctx->db));
    COMMAND_EACH_PARTITION(partition, ctx) {
        uint64_t at = 0;
        bury_dead(ctx, partition);
        do at = partition_scan(partition, ctx->db, at, show_key, &walk);
        while (at);
    }
    reply_close_array(ctx->reply, mark, walk.shown);
}

struct drawing {
    struct prng *prng;
    uint64_t seen;
    struct slice name;
};

static void draw_key(void *context, struct entry *entry)
{
    struct drawing *drawing = context;
    if (prng_below(drawing->prng, ++drawing->seen) == 0) drawing->name = entry->key.name;
}

/* For a cluster member, whose partition may consist mostly of expired keys. Replies with a live key of the
 * first partition from `first` on that has one. */
static void reply_live_key(struct command_context *ctx, unsigned first)
{
    struct drawing drawing = {.prng = ctx->env->prng};
    const unsigned count = keyspace_count(ctx->partitions);
    for (unsigned i = 0; i < count && !drawing.seen; i++) {
        struct partition *partition = keyspace_at(ctx->partitions, (first + i) % count);
        uint64_t at = 0;
        if (!command_covers(ctx, partition) || !partition_keys(partition, ctx->db)) continue;
        keyspace_open(ctx->partitions, partition);
        do at = partition_scan(partition, ctx->db, at, draw_key, &drawing);
        while (at);
    }
    if (drawing.seen)
        reply_bulk_slice(ctx->reply, drawing.name);
    else
        reply_null(ctx->reply);
}

/* Every key is equally likely: the partition by its share of the keys, then a key of it. */
void cmd_randomkey(struct command_context *ctx)
{
    struct entry entry;
    for (int tries = 0;; tries++) {
        uint64_t keys = command_count_keys(ctx, ctx->db);
        if (!keys) {
            reply_null(ctx->reply);
            return;
        }
        uint64_t pick = prng_below(ctx->env->prng, keys);
        struct partition *partition = command_next_partition(ctx, 0);
        for (; pick >= partition_keys(partition, ctx->db);
             partition = command_next_partition(ctx, partition->index + 1U))
            pick -= partition_keys(partition, ctx->db);
        bool dead;
        if (!partition_random(partition, ctx->db, &entry, &dead)) continue; /* all expired */
        if (dead && ctx->env->peers) {
            reply_live_key(ctx, partition->index);
            return;
        }
        /* Like Redis, give up where there seems to be nothing but dead keys that stay: tell one of them. */
        if (!dead || tries >= (MUTANT(randomkey_tells_dead) ? 0 : 100)) break;
    }
    reply_bulk_slice(ctx->reply, item_key(entry.item));
}
