/* TOP BIGKEYS, PREFIXES, CLIENTS (HOTKEYS: hotkeys_commands.c). No key is looked at because somebody asks:
 * these tell what the shards know (shard/meter/census.h). Tests: test/blackbox/telemetry/top_test.py. */
#include <stdio.h>
#include <stdlib.h>

#include "base/heap.h"
#include "config/config_text.h"
#include "session/client.h"
#include "shard/rows.h"
#include "admin/top.h"

/* ---- top.h ---- */

static bool parse_order(struct command_context *ctx, int index, const char *const *orders, int *by)
{
    for (*by = 0; orders[*by]; ++*by)
        if (command_arg_is(ctx, index, orders[*by])) return true;
    char text[80] = "ERR BY should be one of the following:";
    for (int i = 0; orders[i]; i++)
        snprintf(text + strlen(text), sizeof text - strlen(text), "%s %s", i ? "," : "", orders[i]);
    reply_error(ctx->reply, text);
    return false;
}

static bool parse_number(struct command_context *ctx, int index, const char *name, int64_t min, int64_t max,
                         int64_t *out)
{
    char error[64];
    snprintf(error, sizeof error, "ERR %s must be between %d and %d", name, (int)min, (int)max);
    return command_arg_range(ctx, index, min, max, out, error);
}

static bool parse(struct command_context *ctx, const struct top_grammar *grammar,
                  struct top_question *question)
{
    *question = (struct top_question){
        .count = grammar->count, .last_s = 60, .now_us = shard_monotonic_us(ctx->shard)};
    bool is_fine = true;
    for (int i = 2; i < ctx->argc && is_fine; i += 2) {
        bool has_value = i + 1 < ctx->argc;
        if (has_value && command_arg_is(ctx, i, "COUNT")) {
            is_fine = parse_number(ctx, i + 1, "COUNT", 1, grammar->count_max, &question->count);
        } else if (has_value && grammar->orders && command_arg_is(ctx, i, "BY")) {
            is_fine = parse_order(ctx, i + 1, grammar->orders, &question->by);
        } else if (has_value && grammar->has_past && command_arg_is(ctx, i, "LAST")) {
            is_fine = parse_number(ctx, i + 1, "LAST", 1, HOTKEYS_PAST_S, &question->last_s);
        } else if (has_value && grammar->has_past && command_arg_is(ctx, i, "AGO")) {
            is_fine = parse_number(ctx, i + 1, "AGO", 0, HOTKEYS_PAST_S, &question->ago_s);
        } else {
            command_error_syntax(ctx);
            is_fine = false;
        }
    }
    return is_fine;
}

const struct scatter_part *top_ask(struct command_context *ctx, const struct top_grammar *grammar,
                                   scatter_run *run, struct top_question *question, uint16_t *count)
{
    return parse(ctx, grammar, question) ? rows_ask(ctx, run, question, sizeof *question, count) : NULL;
}

bool top_is_answered(struct command_context *ctx, const struct scatter_part *parts, uint16_t count,
                     const char *directive)
{
    for (const struct scatter_part *part = parts; part < parts + count; part++) {
        if (part->bytes.failed)
            command_out_of_memory(ctx);
        else if (!reply_len(&part->bytes))
            reply_errorf(ctx->reply, "ERR tracking is disabled: enable it with CONFIG SET %s yes", directive);
        else
            continue;
        return false;
    }
    return true;
}

static bool may_know(const struct session *session, const struct tally_item *item, bool is_prefix)
{
    struct slice name = tally_name(item);
    if (!(session->flags & SESSION_RESTRICTED)) return true;
    return is_prefix || name.len < item->name_len ? acl_may_read_prefix(session->user, item->db, name)
                                                  : acl_may_read_key(session->user, item->db, name);
}

size_t top_keep_readable(const struct command_context *ctx, struct tally_item *items, size_t count,
                         size_t max, bool are_prefixes)
{
    size_t kept = 0;
    for (size_t i = 0; i < count && kept < max; i++)
        if (may_know(ctx->session, &items[i], are_prefixes)) items[kept++] = items[i];
    return kept;
}

void top_put_key(struct reply *out, const struct tally_item *item)
{
    row_text(out, "key", tally_name(item));
    row_integer(out, "key-length", item->name_len);
    row_integer(out, "db", item->db);
}

/* ---- TOP BIGKEYS, TOP PREFIXES: a part has the state of its census, and what is asked for ---- */

#define STATE_PAIRS 6

/* Of the shard that is furthest behind. */
static void put_state(struct command_context *ctx, const struct scatter_part *parts, uint16_t count)
{
    struct census_state all = {.passes = UINT64_MAX, .began_us = INT64_MAX, .percent = 100}, one;
    int64_t now_us = shard_monotonic_us(ctx->shard);
    for (uint16_t i = 0; i < count && i < shard_count_serving(ctx->shard); i++) {
        memcpy(&one, parts[i].bytes.begin, sizeof one);
        if (one.passes < all.passes) all.passes = one.passes;
        if (one.began_us < all.began_us) all.began_us = one.began_us;
        if (one.percent < all.percent) all.percent = one.percent;
        all.slices += one.slices;
        all.long_slices += one.long_slices;
        all.spent_us += one.spent_us;
    }
    row_integer(ctx->reply, "passes", (int64_t)all.passes);
    row_integer(ctx->reply, "progress-percent", all.percent);
    row_integer(ctx->reply, "age-ms",
                !all.passes             ? -1
                : now_us > all.began_us ? (now_us - all.began_us) / 1000
                                        : 0);
    row_integer(ctx->reply, "slices", (int64_t)all.slices);
    row_integer(ctx->reply, "slices-over-200-us", (int64_t)all.long_slices);
    row_integer(ctx->reply, "spent-us", (int64_t)all.spent_us);
}

static bool write_state(const struct shard *shard, struct scatter_part *part)
{
    if (!shard_key_census(shard)) return false;
    struct census_state state = census_state(shard);
    reply_raw(&part->bytes, &state, sizeof state);
    return true;
}

static void write_biggest(struct shard *shard, void *argument, struct scatter_part *part)
{
    size_t count;
    const struct census_key *keys = census_biggest(shard, &count);
    if (!write_state(shard, part)) return;
    for (size_t i = 0; i < count; i++) reply_raw(&part->bytes, &keys[i].item, sizeof keys[i].item);
}

/* To a list that is sorted, and has room for one more than CENSUS_KEYS. */
static size_t add_big_key(struct tally_item *list, size_t count, const struct tally_item *item)
{
    for (size_t i = 0; i < count; i++)
        if (list[i].hash == item->hash && list[i].db == item->db) return count;
    size_t at = count;
    for (; at > 0 && list[at - 1].sums[BIG_BYTES] < item->sums[BIG_BYTES]; at--) list[at] = list[at - 1];
    list[at] = *item;
    return count + (count < CENSUS_KEYS);
}

void cmd_top_bigkeys(struct command_context *ctx)
{
    static const struct top_grammar grammar = {.count = 10, .count_max = CENSUS_KEYS};
    struct top_question question;
    struct tally_item list[CENSUS_KEYS + 1], item;
    uint16_t shards;
    size_t count = 0;
    const struct scatter_part *parts = top_ask(ctx, &grammar, write_biggest, &question, &shards);
    if (!parts || !top_is_answered(ctx, parts, shards, "track-big-keys")) return;
    for (const struct scatter_part *part = parts; part < parts + shards; part++)
        for (const char *at = part->bytes.begin + sizeof(struct census_state); at < part->bytes.at;
             at += sizeof item) {
            memcpy(&item, at, sizeof item);
            if (may_know(ctx->session, &item, false)) count = add_big_key(list, count, &item);
        }
    if (count > (size_t)question.count) count = (size_t)question.count;
    reply_map(ctx->reply, STATE_PAIRS + 1);
    put_state(ctx, parts, shards);
    reply_bulk_text(ctx->reply, "keys");
    reply_array(ctx->reply, count);
    for (const struct tally_item *key = list; key < list + count; key++) {
        reply_map(ctx->reply, 6);
        top_put_key(ctx->reply, key);
        reply_bulk_text(ctx->reply, "type");
        reply_bulk_text(ctx->reply, command_type_name((enum item_type)key->sums[BIG_TYPE]));
        row_integer(ctx->reply, "bytes", (int64_t)key->sums[BIG_BYTES]);
        row_integer(ctx->reply, "elements", (int64_t)key->sums[BIG_ELEMENTS]);
    }
}

static void write_prefixes(struct shard *shard, void *argument, struct scatter_part *part)
{
    struct census_prefixes prefixes;
    if (!write_state(shard, part)) return;
    census_prefixes(shard, &prefixes);
    reply_raw(&part->bytes, &prefixes, sizeof prefixes);
}

void cmd_top_prefixes(struct command_context *ctx)
{
    static const struct top_grammar grammar = {.count = 20, .count_max = CENSUS_PREFIXES};
    struct top_question question;
    uint16_t shards;
    const struct scatter_part *parts = top_ask(ctx, &grammar, write_prefixes, &question, &shards);
    if (!parts || !top_is_answered(ctx, parts, shards, "track-big-keys")) return;
    struct census_prefixes all = {0};
    for (const struct scatter_part *part = parts; part < parts + shards; part++) {
        const struct census_prefixes *one = (const void *)(part->bytes.begin + sizeof(struct census_state));
        all.is_estimated |= one->is_estimated;
        tally_add_sums(all.totals, one->totals);
        all.count = tally_fold(all.items, all.count, CENSUS_PREFIXES, one->items, one->count, all.totals);
    }
    tally_sort(all.items, all.count, PREFIX_BYTES);
    size_t count = top_keep_readable(ctx, all.items, all.count, (size_t)question.count, true);
    reply_map(ctx->reply, STATE_PAIRS + 4);
    put_state(ctx, parts, shards);
    row_integer(ctx->reply, "estimated", all.is_estimated);
    row_integer(ctx->reply, "keys", (int64_t)all.totals[PREFIX_KEYS]);
    row_integer(ctx->reply, "bytes", (int64_t)all.totals[PREFIX_BYTES]);
    reply_bulk_text(ctx->reply, "prefixes");
    reply_array(ctx->reply, count);
    for (const struct tally_item *prefix = all.items; prefix < all.items + count; prefix++) {
        size_t lengths[CENSUS_DEPTH];
        reply_map(ctx->reply, 5);
        row_text(ctx->reply, "prefix", tally_name(prefix));
        row_integer(ctx->reply, "db", prefix->db);
        row_integer(ctx->reply, "depth", (int64_t)census_prefix_lengths(tally_name(prefix), lengths));
        row_integer(ctx->reply, "keys", (int64_t)prefix->sums[PREFIX_KEYS]);
        row_integer(ctx->reply, "bytes", (int64_t)prefix->sums[PREFIX_BYTES]);
    }
}

/* ---- TOP CLIENTS ---- */

#define CLIENTS_MAX  1000
#define STEP_CLIENTS 32
#define FEW_ROWS     64  /* a shard sorts and copies so many itself */
#define ROW_BYTES    512 /* enough for a client with a usual name */

enum { BY_NET, BY_CALLS, BY_BUFFER, BY_AGE, BY_IDLE };

static uint64_t since(int64_t now_us, int64_t then_us)
{
    return now_us > then_us ? (uint64_t)(now_us - then_us) : 0;
}

/* A client that is too new for a rate has done all in its first second. */
static struct session_traffic traffic_of(const struct session *s)
{
    if (s->traffic.at_us) return s->traffic;
    return (struct session_traffic){
        .calls_per_s = s->commands, .in_per_s = s->bytes_in, .out_per_s = s->bytes_out};
}

static uint64_t rank_of(const struct session *s, const struct top_question *question)
{
    switch (question->by) {
    case BY_NET: return traffic_of(s).in_per_s + traffic_of(s).out_per_s;
    case BY_CALLS: return traffic_of(s).calls_per_s;
    case BY_BUFFER: return s->tail_len + s->multi.bytes + session_output_bytes(s);
    case BY_AGE: return since(question->now_us, s->created_us);
    default: return since(question->now_us, s->last_active_us);
    }
}

static void put_client(struct reply *out, const struct session *s, int64_t now_us)
{
    char flags[CLIENT_FLAGS_MAX];
    struct session_traffic traffic = traffic_of(s);
    reply_map(out, 19);
    row_integer(out, "id", (int64_t)s->id);
    row_text(out, "addr", config_slice(s->address));
    row_text(out, "name", s->name.len ? s->name : SLICE(""));
    row_text(out, "user", s->user ? s->user->name : SLICE(""));
    row_text(out, "lib-name", s->library_name.len ? s->library_name : SLICE(""));
    row_text(out, "cmd", config_slice(s->last_command ? s->last_command->full_name : ""));
    row_text(out, "flags", client_flags(s, flags));
    row_integer(out, "db", s->db);
    row_integer(out, "age-s", (int64_t)since(now_us, s->created_us) / 1000000);
    row_integer(out, "idle-s", (int64_t)since(now_us, s->last_active_us) / 1000000);
    row_integer(out, "calls", (int64_t)s->commands);
    row_integer(out, "net-in", (int64_t)s->bytes_in);
    row_integer(out, "net-out", (int64_t)s->bytes_out);
    row_integer(out, "calls-per-s", (int64_t)traffic.calls_per_s);
    row_integer(out, "net-in-per-s", (int64_t)traffic.in_per_s);
    row_integer(out, "net-out-per-s", (int64_t)traffic.out_per_s);
    row_integer(out, "input-buffer", (int64_t)(s->tail_len + s->multi.bytes));
    row_integer(out, "output-buffer", (int64_t)session_output_bytes(s));
    row_integer(out, "memory", (int64_t)session_memory(s));
}

/* The best so far: part->kept, and a node for each. */
struct ranking {
    struct heap_node *least, *nodes;
    const struct session *kept[];
};

static struct ranking *ranking_of(const struct scatter_part *part)
{
    return (struct ranking *)((char *)part->kept - offsetof(struct ranking, kept));
}

static bool begin_ranking(struct scatter_part *part, size_t count)
{
    struct ranking *ranking =
        malloc(sizeof *ranking + count * (sizeof *ranking->kept + sizeof *ranking->nodes));
    part->bytes.failed = !ranking;
    if (!ranking) return false;
    *ranking = (struct ranking){.nodes = (struct heap_node *)&ranking->kept[count]};
    part->kept = ranking->kept;
    if (count > FEW_ROWS) reply_room(&part->bytes, count * ROW_BYTES); /* so that no step moves them all */
    return true;
}

static void rank_client(struct scatter_part *part, const struct session *s,
                        const struct top_question *question)
{
    struct ranking *ranking = ranking_of(part);
    int64_t rank = (int64_t)rank_of(s, question);
    bool is_full = part->kept_count == (size_t)question->count;
    if (s->flags & (SESSION_CLOSED | SESSION_CLOSING | SESSION_PROXY) ||
        (is_full && rank <= ranking->least->key))
        return;
    struct heap_node *node = is_full ? ranking->least : &ranking->nodes[part->kept_count++];
    if (is_full) heap_remove(&ranking->least, node);
    part->kept[node - ranking->nodes] = s;
    heap_push(&ranking->least, node, rank);
}

/* A step ranks some clients; when all are ranked, it writes one. */
static void write_clients(struct shard *shard, void *argument, struct scatter_part *part)
{
    const struct top_question *question = argument;
    if (!part->step && !begin_ranking(part, (size_t)question->count)) return;
    for (int i = 0; part->at && i < STEP_CLIENTS; i++, part->at = part->at->all_next)
        rank_client(part, part->at, question);
    if (!part->at && part->kept_count && part->kept[--part->kept_count]) {
        size_t mark = row_begin(&part->bytes, (uint64_t)ranking_of(part)->nodes[part->kept_count].key);
        put_client(&part->bytes, part->kept[part->kept_count], shard_monotonic_us(shard));
        row_end(&part->bytes, mark);
    }
    part->goes_on = part->at || part->kept_count;
    if (!part->goes_on) free(ranking_of(part));
}

static void tell_clients(const struct node *node, int64_t now_us, const void *argument,
                         const struct scatter_part *parts, uint16_t count, struct reply *out)
{
    const struct top_question *question = argument;
    if (!rows_write_last(out, parts, count, (uint64_t)question->count)) out->failed = true;
}

void cmd_top_clients(struct command_context *ctx)
{
    static const char *const orders[] = {"NET", "CALLS", "BUFFER", "AGE", "IDLE", NULL};
    static const struct top_grammar grammar = {.orders = orders, .count = 10, .count_max = CLIENTS_MAX};
    struct top_question question;
    uint16_t shards;
    if (scatter_reply(ctx) || !parse(ctx, &grammar, &question)) return;
    const struct scatter_part *parts = scatter_parts(ctx, &shards);
    if (parts) {
        rows_reply_last(ctx, parts, shards, (uint64_t)question.count);
    } else if (question.count * shard_count_running(ctx->shard) <= FEW_ROWS ||
               !shard_node(ctx->shard)->telemetry) {
        scatter_ask_copy(ctx, write_clients, &question, sizeof question);
    } else {
        void *sent = scatter_argument(ctx, sizeof question);
        if (sent)
            scatter_ask_and_conclude(ctx, write_clients, tell_clients,
                                     memcpy(sent, &question, sizeof question));
    }
}
