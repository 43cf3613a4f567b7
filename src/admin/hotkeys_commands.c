/* TOP HOTKEYS, and HOTKEYS START, STOP, GET, RESET as Redis 8.6 has them (shard/meter/hotkeys.h). Tests:
 * test/blackbox/telemetry/top_test.py. */
#include <stdlib.h>

#include "cluster/cluster.h"
#include "shard/rows.h"
#include "admin/top.h"

#define DEFAULT_COUNT  10
#define DEFAULT_LAST_S 60
#define DURATION_MAX_S 1000000
#define SLOT_LAST      16383

/* Parts that are empty have nothing to tell. Returns for about how many calls a sample has stood. */
static uint32_t add_up(const struct scatter_part *parts, uint16_t count, struct hotkeys_list *all)
{
    *all = (struct hotkeys_list){0};
    for (const struct scatter_part *part = parts; part < parts + count; part++)
        if (reply_len(&part->bytes)) hotkeys_add_list(all, (const void *)part->bytes.begin);
    size_t kept = 0;
    uint64_t calls = 0, samples = 0;
    for (const struct tally_item *item = all->items; item < all->items + all->count; item++) {
        calls += item->sums[HOT_CALLS];
        samples += item->evidence;
        if (hotkeys_is_sure(item)) all->items[kept++] = *item;
    }
    all->count = kept;
    return calls > samples ? (uint32_t)((calls + samples - 1) / samples) : 1;
}

static int64_t shown_sum(const uint64_t sums[TALLY_MEASURES], int measure)
{
    return (int64_t)(measure == HOT_CPU_NS ? sums[measure] / 1000 : sums[measure]);
}

static int64_t unix_ms(const struct shard *shard, int64_t monotonic_us)
{
    return (shard_now_us(shard) - (shard_monotonic_us(shard) - monotonic_us)) / 1000;
}

/* ---- TOP HOTKEYS ---- */

static void write_past(struct shard *shard, void *argument, struct scatter_part *part)
{
    const struct top_question *question = argument;
    struct hotkeys_list list;
    int64_t to_us = question->now_us - question->ago_s * 1000000;
    if (hotkeys_between(shard, to_us - question->last_s * 1000000, question->ago_s ? to_us : INT64_MAX,
                        &list))
        reply_raw(&part->bytes, &list, sizeof list);
}

static void put_sums(struct reply *out, const uint64_t sums[TALLY_MEASURES])
{
    row_integer(out, "calls", shown_sum(sums, HOT_CALLS));
    row_integer(out, "cpu-us", shown_sum(sums, HOT_CPU_NS));
    row_integer(out, "net-bytes", shown_sum(sums, HOT_BYTES));
}

/* The hot replicas that have saved the most forwards, in that order. */
struct replica_list {
    const struct command_context *ctx;
    size_t count, max;
    struct tally_item items[HOTKEYS_MAX + 1];
};

enum { REPLICA_HITS, REPLICA_BYTES, REPLICA_HOLDER }; /* an item's sums */

static void add_replica(void *context, const struct hot_row *row)
{
    struct replica_list *list = context;
    size_t at = list->count;
    if (at == list->max && list->items[at - 1].sums[REPLICA_HITS] >= row->hits) return;
    struct tally_item item = {.db = row->db, .sums = {row->hits, row->bytes, row->holder}};
    tally_set_name(&item, row->key);
    if (!top_keep_readable(list->ctx, &item, 1, 1, false)) return;
    for (; at > 0 && list->items[at - 1].sums[REPLICA_HITS] < row->hits; at--)
        list->items[at] = list->items[at - 1];
    list->items[at] = item;
    list->count += list->count < list->max;
}

static void put_replicas(struct command_context *ctx, struct cluster *cluster, size_t max)
{
    struct replica_list list = {.ctx = ctx, .max = max};
    hot_list(&cluster->hot_copies, add_replica, &list);
    reply_bulk_text(ctx->reply, "replicas");
    reply_array(ctx->reply, list.count);
    for (const struct tally_item *item = list.items; item < list.items + list.count; item++) {
        reply_map(ctx->reply, 6);
        top_put_key(ctx->reply, item);
        row_integer(ctx->reply, "holder", (int64_t)item->sums[REPLICA_HOLDER]);
        row_integer(ctx->reply, "forwards-saved", (int64_t)item->sums[REPLICA_HITS]);
        row_integer(ctx->reply, "bytes", (int64_t)item->sums[REPLICA_BYTES]);
    }
}

void cmd_top_hotkeys(struct command_context *ctx)
{
    static const char *const orders[] = {
        [HOT_CALLS] = "CALLS", [HOT_CPU_NS] = "CPU", [HOT_BYTES] = "NET", NULL};
    static const struct top_grammar grammar = {orders, DEFAULT_COUNT, HOTKEYS_MAX, .has_past = true};
    struct top_question question;
    struct hotkeys_list all;
    uint16_t shards;
    const struct scatter_part *parts = top_ask(ctx, &grammar, write_past, &question, &shards);
    if (!parts || !top_is_answered(ctx, parts, shards, "track-hot-keys")) return;
    add_up(parts, shards, &all);
    tally_sort(all.items, all.count, question.by);
    size_t count = top_keep_readable(ctx, all.items, all.count, (size_t)question.count, false);
    reply_map(ctx->reply, ctx->served ? 7 : 6);
    row_integer(ctx->reply, "since-unix-ms", unix_ms(ctx->shard, all.since_us));
    row_integer(ctx->reply, "duration-ms", (all.until_us - all.since_us) / 1000);
    put_sums(ctx->reply, all.totals);
    reply_bulk_text(ctx->reply, "keys");
    reply_array(ctx->reply, count);
    for (size_t i = 0; i < count; i++) {
        reply_map(ctx->reply, 6);
        top_put_key(ctx->reply, &all.items[i]);
        put_sums(ctx->reply, all.items[i].sums);
    }
    if (ctx->served) put_replicas(ctx, shard_node(ctx->shard)->cluster, (size_t)question.count);
}

/* ---- HOTKEYS: shard 0 hears it first, and leaves the order as it is then for the others ---- */

enum verb { VERB_GET, VERB_START, VERB_STOP, VERB_RESET };
enum { PART_REFUSED, PART_NO_MEMORY };

struct hearing {
    enum verb verb;
    int64_t now_us, duration_s;
    struct hotkeys_order order;
};

/* False: it does not fit to what is under way. */
static bool decide(struct shard *shard, struct hearing *said)
{
    struct hotkeys_order wanted = said->order, *order = &said->order;
    int64_t now_us = shard_monotonic_us(shard);
    struct io_usage usage;
    bool is_active = hotkeys_order_is_active(&shard_hotkeys(shard)->order, now_us);
    if (!is_active || said->verb == VERB_STOP) hotkeys_stop(shard);
    *order = shard_hotkeys(shard)->order;
    if (said->verb == VERB_GET) return true;
    if (said->verb == VERB_STOP) return is_active;
    if (is_active) return false;
    order->version++;
    if (said->verb == VERB_RESET) {
        order->started = 0;
    } else {
        io_usage(shard_io(shard), &usage);
        wanted.started = wanted.version = order->version;
        wanted.since_us = now_us;
        wanted.until_us = said->duration_s ? now_us + said->duration_s * 1000000 : INT64_MAX;
        wanted.since_unix_ms = shard_now_us(shard) / 1000;
        wanted.user_us = usage.user_us;
        wanted.system_us = usage.system_us;
        *order = wanted;
    }
    return true;
}

static void hear(struct shard *shard, void *argument, struct scatter_part *part)
{
    struct hearing *said = argument;
    struct hotkeys_list list;
    if (shard_index(shard) == 0) part->numbers[PART_REFUSED] = !decide(shard, said);
    part->numbers[PART_NO_MEMORY] = !hotkeys_obey(shard, &said->order);
    if (said->verb != VERB_GET) return;
    if (said->order.started)
        hotkeys_ordered(shard, &list);
    else if (!hotkeys_between(shard, said->now_us - DEFAULT_LAST_S * 1000000, INT64_MAX, &list))
        return;
    reply_raw(&part->bytes, &list, sizeof list);
}

/* The shards' answers; NULL: they are being asked, or memory has run out, and the client is told. */
static const struct scatter_part *tell(struct command_context *ctx, struct hearing *said, uint16_t *count)
{
    const struct scatter_part *parts = scatter_parts(ctx, count);
    if (!parts) {
        struct hearing *sent = scatter_argument(ctx, sizeof *sent);
        if (!sent) return NULL;
        *sent = *said;
        sent->now_us = shard_monotonic_us(ctx->shard);
        scatter_ask_leader_first(ctx, hear, sent);
        return NULL;
    }
    *said = *(const struct hearing *)scatter_question(ctx);
    bool needs_all = said->verb == VERB_GET || said->verb == VERB_START;
    for (const struct scatter_part *part = parts; part < parts + *count && needs_all; part++) {
        if (!part->bytes.failed && !part->numbers[PART_NO_MEMORY]) continue;
        command_out_of_memory(ctx);
        return NULL;
    }
    return parts;
}

/* `refusal` NULL: a null. */
static void change(struct command_context *ctx, struct hearing *said, const char *refusal)
{
    uint16_t count;
    const struct scatter_part *parts = tell(ctx, said, &count);
    if (!parts) return;
    if (!parts[0].numbers[PART_REFUSED])
        reply_ok(ctx->reply);
    else if (refusal)
        reply_error(ctx->reply, refusal);
    else
        reply_null(ctx->reply);
}

void cmd_hotkeys_stop(struct command_context *ctx)
{
    change(ctx, &(struct hearing){.verb = VERB_STOP}, NULL);
}

void cmd_hotkeys_reset(struct command_context *ctx)
{
    change(ctx, &(struct hearing){.verb = VERB_RESET},
           "ERR hotkey tracking session in progress, stop tracking first");
}

/* ---- HOTKEYS START ---- */

static int refuse(struct command_context *ctx, const char *error)
{
    reply_error(ctx->reply, error);
    return 0;
}

/* Returns the index of the word behind them; 0: an error is replied. */
static int parse_metrics(struct command_context *ctx, struct hotkeys_order *order)
{
    int64_t count;
    if (ctx->argc < 4 || !command_arg_is(ctx, 2, "METRICS"))
        return refuse(ctx, "ERR METRICS parameter is required");
    if (!command_arg_range(ctx, 3, 1, 2, &count, "ERR METRICS count must be > 0 and <= 2")) return 0;
    int end = 4 + (int)count;
    if (end > ctx->argc)
        return refuse(ctx, "ERR METRICS count does not match number of metric types provided");
    for (int i = 4; i < end; i++) {
        bool is_cpu = command_arg_is(ctx, i, "CPU"), is_net = command_arg_is(ctx, i, "NET");
        if (is_cpu && order->by_cpu) return refuse(ctx, "ERR METRICS CPU defined more than once!");
        if (is_net && order->by_net) return refuse(ctx, "ERR METRICS NET defined more than once!");
        order->by_cpu |= is_cpu;
        order->by_net |= is_net;
    }
    if (order->by_cpu || order->by_net) return end;
    return refuse(ctx, "ERR METRICS no valid metrics passed. Supported: CPU|NET");
}

void cmd_hotkeys_start(struct command_context *ctx)
{
    struct hearing said = {.verb = VERB_START};
    int64_t count = DEFAULT_COUNT, ratio = 1;
    int i = parse_metrics(ctx, &said.order);
    bool is_fine = i > 0;
    for (; is_fine && i < ctx->argc; i += 2) {
        bool has_value = i + 1 < ctx->argc;
        if (has_value && command_arg_is(ctx, i, "COUNT"))
            is_fine =
                command_arg_range(ctx, i + 1, 1, HOTKEYS_MAX, &count, "ERR COUNT must be between 1 and 64");
        else if (has_value && command_arg_is(ctx, i, "DURATION"))
            is_fine = command_arg_range(ctx, i + 1, 0, DURATION_MAX_S, &said.duration_s,
                                        "ERR DURATION must be between 0 and 1000000");
        else if (has_value && command_arg_is(ctx, i, "SAMPLE"))
            is_fine =
                command_arg_range(ctx, i + 1, 1, INT32_MAX, &ratio, "ERR SAMPLE ratio must be positive");
        else if (has_value && command_arg_is(ctx, i, "SLOTS"))
            is_fine = refuse(ctx, "ERR SLOTS parameter cannot be used in non-cluster mode");
        else
            is_fine = refuse(ctx, "ERR syntax error");
    }
    said.order.count = (uint32_t)count;
    said.order.ratio = (uint32_t)ratio;
    if (is_fine) change(ctx, &said, "ERR hotkey tracking session already in progress");
}

/* ---- HOTKEYS GET ---- */

static void put_ranking(struct command_context *ctx, const char *name, struct hotkeys_list *list, int measure,
                        size_t max)
{
    size_t count = list->count < max ? list->count : max;
    tally_sort(list->items, list->count, measure);
    reply_bulk_text(ctx->reply, name);
    reply_array(ctx->reply, 2 * count);
    for (size_t i = 0; i < count; i++) {
        reply_bulk_slice(ctx->reply, tally_name(&list->items[i]));
        reply_integer(ctx->reply, shown_sum(list->items[i].sums, measure));
    }
}

/* Without START: the last minute, and by calls as well. */
void cmd_hotkeys_get(struct command_context *ctx)
{
    struct hearing said = {.verb = VERB_GET};
    const struct hotkeys_order *order = &said.order;
    struct reply *out = ctx->reply;
    struct hotkeys_list all;
    uint16_t shards;
    const struct scatter_part *parts = tell(ctx, &said, &shards);
    if (!parts) return;
    uint32_t ratio = add_up(parts, shards, &all);
    bool is_past = !order->started;
    if (is_past && !all.totals[HOT_CALLS]) {
        reply_null(out);
        return;
    }
    if (is_past)
        said.order = (struct hotkeys_order){.by_cpu = true,
                                            .by_net = true,
                                            .count = DEFAULT_COUNT,
                                            .ratio = ratio,
                                            .since_unix_ms = unix_ms(ctx->shard, all.since_us)};
    all.count = top_keep_readable(ctx, all.items, all.count, all.count, false);
    reply_array(out, 1);
    reply_map(out, 7 + order->by_cpu * (is_past ? 2 : 3) + order->by_net * 2);
    row_integer(out, "tracking-active", hotkeys_order_is_active(order, all.until_us));
    row_integer(out, "sample-ratio", order->ratio);
    reply_bulk_text(out, "selected-slots");
    reply_array(out, 1);
    reply_array(out, 2);
    reply_integer(out, 0);
    reply_integer(out, SLOT_LAST);
    row_integer(out, "all-commands-all-slots-us", shown_sum(all.totals, HOT_CPU_NS));
    row_integer(out, "net-bytes-all-commands-all-slots", shown_sum(all.totals, HOT_BYTES));
    row_integer(out, "collection-start-time-unix-ms", order->since_unix_ms);
    row_integer(out, "collection-duration-ms", (all.until_us - all.since_us) / 1000);
    if (order->by_cpu && !is_past) {
        struct io_usage usage = {.user_us = order->user_us, .system_us = order->system_us};
        if (!order->is_stopped) {
            io_usage(shard_io(ctx->shard), &usage);
            usage.user_us -= order->user_us;
            usage.system_us -= order->system_us;
        }
        row_integer(out, "total-cpu-time-user-ms", usage.user_us / 1000);
        row_integer(out, "total-cpu-time-sys-ms", usage.system_us / 1000);
    }
    if (order->by_net) row_integer(out, "total-net-bytes", shown_sum(all.totals, HOT_BYTES));
    if (order->by_cpu) put_ranking(ctx, "by-cpu-time-us", &all, HOT_CPU_NS, order->count);
    if (order->by_net) put_ranking(ctx, "by-net-bytes", &all, HOT_BYTES, order->count);
    if (is_past) put_ranking(ctx, "by-calls", &all, HOT_CALLS, order->count);
}
