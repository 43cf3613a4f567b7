/* Going through the keys of a database: SCAN, KEYS, RANDOMKEY.
 *
 * A SCAN cursor (command/key/scan_cursor.h) names a partition, and a position in its table:
 *
 *     45                                8 7         0
 *     | top 38 bits of the position      | partition |
 *
 * Each node has its own hash order. So where calls of one walk may reach different nodes (ctx->visible), a
 * position says whose it is, and any other node begins that partition again:
 *
 *     46    43                  29 28                     8 7         0
 *     | 1 | | node and hash seed | top 21 bits of position | partition |
 *
 * On a cluster member the home keys come last, as part of the last partition. There a position begins with a
 * bit that says whether it is in a sibling (store/keyspace.h), and then with that sibling's ID.
 *
 * The dispatcher reads the low byte and runs the command where that partition is. Compared with a real Redis
 * by test/differential; test/unit/command/command_scan_test.c.
 */
#include "command/command.h"

#include <stdio.h>

#include "base/glob.h"
#include "base/mutant.h"
#include "command/key/scan_cursor.h"

#define POSITION_BITS        (SCAN_CURSOR_BITS - 8)
#define EXPIRE_STEPS         64
#define SIGNED_POSITION_BITS 21U
#define SIGNED_CURSOR        (UINT64_C(1) << SCAN_CURSOR_BITS) /* with its 44 bits, still below 10^14 */

struct scan_options {
    struct slice pattern; /* ptr NULL: any */
    int type;             /* enum item_type; -1: any, ITEM_TYPE_COUNT: one that no key has */
    int64_t count;
};

struct scan_walk {
    struct reply *reply;
    const struct scan_options *options;
    uint64_t seen, shown;
};

static void show_key(void *context, struct entry *entry)
{
    struct scan_walk *walk = context;
    const struct scan_options *options = walk->options;
    walk->seen++;
    if (options->type >= 0 && (int)item_type(entry->item) != options->type) return;
    if (options->pattern.ptr && !glob_match(options->pattern, item_key(entry->item), false)) return;
    reply_bulk_slice(walk->reply, item_key(entry->item));
    walk->shown++;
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

/* The bits of a signed cursor above its position. */
static uint64_t signature(const struct store_env *env)
{
    const uint64_t node = env->replica / 8 % 64;
    const uint64_t seed = env->hash_seed * UINT64_C(0x9e3779b97f4a7c15) >> 55;
    return SIGNED_CURSOR | (node << 9 | seed) << (SIGNED_POSITION_BITS + 8);
}

static uint64_t position_of(const struct command_context *ctx, uint64_t cursor)
{
    if (ctx->visible) {
        const bool is_own = (cursor ^ signature(ctx->env)) >> (SIGNED_POSITION_BITS + 8) == 0;
        return is_own ? scan_cursor_position(cursor / PARTITION_COUNT, SIGNED_POSITION_BITS) : 0;
    }
    if (ctx->env->peers && cursor & SIGNED_CURSOR) return 0;
    return scan_cursor_position(cursor / PARTITION_COUNT, POSITION_BITS);
}

struct scan_place {
    unsigned index; /* in the keyspace */
    uint64_t at;
};

/* The position that a cursor has for a place. */
static uint64_t folded(const struct command_context *ctx, struct scan_place place)
{
    if (place.index < HOME_PARTITION || keyspace_count(ctx->partitions) == PARTITION_COUNT) return place.at;
    return place.index == HOME_PARTITION ? place.at >> 1 : (uint64_t)place.index << 55 | place.at >> 9;
}

static struct scan_place unfolded(const struct command_context *ctx, unsigned id, uint64_t position)
{
    if (id < HOME_PARTITION || keyspace_count(ctx->partitions) == PARTITION_COUNT)
        return (struct scan_place){id, position};
    if (position >> 63) return (struct scan_place){(unsigned)(position >> 55), position << 9};
    return (struct scan_place){id, position << 1};
}

/* The first index from this one on that may have keys to show; keyspace_count() if there is none. */
static unsigned next_index(const struct command_context *ctx, unsigned index)
{
    const unsigned count = keyspace_count(ctx->partitions);
    while (index < count && !command_covers(ctx, keyspace_at(ctx->partitions, index))) index++;
    const bool is_at_siblings = index >= PARTITION_COUNT && index < count;
    return is_at_siblings && !home_store_has_keys(home_store_in(ctx->partitions), false) ? count : index;
}

/* Shows keys from `cursor` on until enough were seen; returns the next cursor. At most `limit` partitions are
 * entered: others are not held. */
static uint64_t walk_from(struct command_context *ctx, uint64_t cursor, unsigned limit,
                          struct scan_walk *walk)
{
    const unsigned first = cursor & (PARTITION_COUNT - 1), count = keyspace_count(ctx->partitions);
    const unsigned end = first + limit < count ? first + limit : count;
    const unsigned bits = ctx->visible ? SIGNED_POSITION_BITS : POSITION_BITS;
    const uint64_t from = position_of(ctx, cursor), wanted = (uint64_t)walk->options->count;
    struct scan_place place = unfolded(ctx, first, from);
    bool advanced = false;
    uint64_t turns_left = wanted > UINT64_MAX / 16 ? UINT64_MAX : wanted * 10 + count; /* of empty buckets */
    while (place.index < end && (!advanced || (walk->seen < wanted && --turns_left > 0))) {
        struct partition *table = keyspace_at(ctx->partitions, place.index);
        const bool is_visible = command_covers(ctx, table);
        if (is_visible && place.index >= PARTITION_COUNT) keyspace_open(ctx->partitions, table);
        if (is_visible) bury_dead(ctx, table);
        place.at = is_visible ? partition_scan(table, ctx->db, place.at, show_key, walk) : 0;
        place.index += place.at == 0;
        advanced |= place.at == 0 || scan_cursor_advances(from, folded(ctx, place), bits);
    }
    place.index = next_index(ctx, place.index);
    if (place.index == (MUTANT(scan_ends_with_shard) ? end : count)) return 0;
    const uint64_t position = folded(ctx, place);
    cursor = scan_cursor_of(position, bits) * PARTITION_COUNT +
             (place.index < HOME_PARTITION ? place.index : HOME_PARTITION);
    return ctx->visible && position ? cursor | signature(ctx->env) : cursor;
}

/* The cursor and the count of keys come first in the reply but are known last: moves the keys, written from
 * `start` on, back and puts both in front. */
static void put_before(struct reply *reply, size_t start, uint64_t cursor, uint64_t count)
{
    char digits[NUMBER_I64_MAX + 1], head[64];
    int digits_len = (int)number_format_u64(digits, cursor);
    size_t head_len = (size_t)snprintf(head, sizeof head, "*2\r\n$%d\r\n%.*s\r\n*%llu\r\n", digits_len,
                                       digits_len, digits, (unsigned long long)count);
    size_t keys_len = reply_len(reply) - start;
    reply_raw(reply, head, head_len); /* makes room */
    if (reply->failed) return;
    memmove(reply->begin + start + head_len, reply->begin + start, keys_len);
    memcpy(reply->begin + start, head, head_len);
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
    cursor = walk_from(ctx, cursor, ctx->scan_partitions, &walk);
    put_before(ctx->reply, start, cursor, walk.shown);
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
