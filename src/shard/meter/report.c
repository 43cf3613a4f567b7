/* Reports; see report.h. A shard's part is one run of bytes:
 *
 *   numbers | most | shard 0: services | databases | { command id, its stats, its histogram if any }* ,
 *   id COMMAND_COUNT_MAX | errors | latency | sizes of each database
 *
 * (the last five only if asked for). Each shard counts the partitions that it keeps house for; those that
 * the asking session holds (INFO inside MULTI) are counted by its own shard. Counters are read whoever
 * holds a partition; what has to look inside leaves out one that stays busy. */
#include "shard/meter/report.h"

#include <stdlib.h>
#include "io/usage.h"
#include "shard/internal.h"
#include "shard/migrate/migrate.h"
#include "shard/share.h"
#include "shard/take.h"
#include "store/follow.h"
#include "store/in_use.h"

struct question {
    unsigned parts;
    uint16_t asker;
    struct bitmap256 held; /* by the asker's session */
};

/* ---- a shard's part ---- */

void report_count_session(struct stats_census *census, const struct session *s)
{
    uint64_t input = s->input ? s->input_len : s->tail_len, output = session_output_bytes(s);
    if (input > census->input_bytes) census->input_bytes = input;
    if (output > census->output_bytes) census->output_bytes = output;
}

/* Measures the buffers of a few sessions now. Those of more are as clients_cron() has last seen them. */
static struct stats_census measure_buffers(struct shard *shard)
{
    struct stats_census census = {0};
    if (shard->session_count > REPORT_SESSIONS_FEW) {
        const struct stats_census *last = &shard->census, *next = &shard->counting;
        census.input_bytes = last->input_bytes > next->input_bytes ? last->input_bytes : next->input_bytes;
        census.output_bytes =
            last->output_bytes > next->output_bytes ? last->output_bytes : next->output_bytes;
        return census;
    }
    for (struct session *s = shard->sessions; s; s = s->all_next) {
        clients_weigh(shard, s);
        if (s->id) report_count_session(&census, s);
    }
    return census;
}

static void count_sessions(struct shard *shard, unsigned parts, struct report_numbers *out,
                           struct report_most *most)
{
    /* Who is about to go must not count against maxmemory: keys would be evicted for him. */
    for (struct session *s = shard->output; s; s = s->output_next) client_eviction_weigh(shard, s);
    client_eviction_settle(shard);
    const struct stats_census census =
        parts & REPORT_BUFFERS ? measure_buffers(shard) : (struct stats_census){0};
    report_copy_counters(shard, &census, out, most);
    out->clients = shard->client_counts.in_state[SESSION_STATE_CONNECTED];
    out->client_bytes = shard->client_bytes + clients_pool_bytes(shard);
}

/* ---- partitions ---- */

/* The IDs of the partitions that this shard counts. */
static struct bitmap256 counted_ids(const struct shard *shard, const struct question *question)
{
    struct bitmap256 share = shard_share_ids(shard);
    return shard->index == question->asker ? bitmap_or(share, question->held)
                                           : bitmap_without(share, question->held);
}

/* May it be looked into? Then leave() follows. */
static bool enter(struct shard *shard, const struct question *question, struct partition *partition)
{
    if (bitmap_has(&question->held, partition->id)) return keyspace_open(shard->node->partitions, partition);
    return take_try(shard, partition) || take_insist(shard, partition);
}

static void leave(struct shard *shard, const struct question *question, struct partition *partition)
{
    if (!bitmap_has(&question->held, partition->id)) take_leave(shard, partition);
}

RACES static inline void count_keys(const struct partition *partition, struct report_numbers *out,
                                    struct report_database *databases)
{
    for (unsigned db = 0, count = partition_databases_in_use(partition); db < count; db++) {
        const volatile struct keyspace *keyspace = partition_peek_database(partition, (uint8_t)db);
        const uint32_t items = keyspace->table.count, hidden = keyspace->hidden;
        const uint32_t keys = items > hidden ? items - hidden : 0;
        out->keys += keys;
        databases[db].keys += keys;
        databases[db].timed_hashes += keyspace->timed_hashes;
        const uint32_t expires = keyspace->expires;
        if (!expires) continue;
        const uint64_t deadline_sum_ms = keyspace->deadline_sum_ms;
        databases[db].expires += expires;
        databases[db].deadline_sum_high += deadline_sum_ms >> 32;
        databases[db].deadline_sum_low += (uint32_t)deadline_sum_ms;
    }
}

RACES static inline void count_bytes(const struct partition *partition, struct report_numbers *out,
                                     struct report_database *databases)
{
    for (unsigned db = 0, count = partition_databases_in_use(partition); db < count; db++) {
        const struct table table = partition_peek_database(partition, (uint8_t)db)->table;
        databases[db].table_bytes += table_memory(&table);
    }
    /* Read without the lock, the counters may be of different moments. */
    const volatile struct partition *seen = partition;
    const uint64_t used = seen->slab.used_bytes, held = seen->slab.held_bytes;
    uint64_t retired = (uint64_t)seen->slab.retired_pages * SLAB_PAGE_BYTES;
    if (retired > used) retired = used;
    if (retired > held) retired = held;
    out->retired_bytes += retired;
    out->data_bytes += used - retired;
    out->held_bytes += held - retired;
    out->pending_objects += seen->pending_objects;
}

void report_count_partition(const struct partition *partition, struct report_numbers *out,
                            struct report_database *databases)
{
    count_keys(partition, out, databases);
    count_bytes(partition, out, databases);
}

uint64_t report_average_ttl_ms(const struct report_database *database, int64_t now_ms)
{
    if (!database->expires) return 0;
    unsigned __int128 sum_ms =
        ((unsigned __int128)database->deadline_sum_high << 32) + database->deadline_sum_low;
    int64_t deadline_ms = (int64_t)(sum_ms / database->expires);
    return deadline_ms > now_ms ? (uint64_t)(deadline_ms - now_ms) : 0;
}

static void count_data(struct shard *shard, const struct question *question, struct report_numbers *out,
                       struct report_database *databases)
{
    const struct bitmap256 counted = counted_ids(shard, question);
    struct partition *const *partitions = shard->node->partitions;
    const unsigned parts = question->parts;
    /* By index, so that the cache misses overlap. */
    for (unsigned i = 0, count = keyspace_count(partitions); i < count; i++) {
        if (!bitmap_has(&counted, i % PARTITION_COUNT)) continue;
        if (parts & REPORT_KEYS) count_keys(keyspace_at(partitions, i), out, databases);
        if (parts & REPORT_BYTES) count_bytes(keyspace_at(partitions, i), out, databases);
    }
}

static void count_followed(struct shard *shard, const struct question *question, struct report_numbers *out)
{
    const struct bitmap256 counted = counted_ids(shard, question);
    struct partition *const *partitions = shard->node->partitions;
    /* By index, so that the cache misses overlap. */
    for (unsigned i = 0, count = keyspace_count(partitions); i < count; i++) {
        struct partition *partition = keyspace_at(partitions, i);
        if (!partition_seems_followed(partition) || !bitmap_has(&counted, partition->id)) continue;
        if (!enter(shard, question, partition)) continue;
        out->watched_keys += follow_watched(partition->follows);
        follow_count_awaited(partition->follows, &out->awaited_keys, &out->awaited_absences);
        leave(shard, question, partition);
    }
}

static void copy_counters(const struct shard *shard, struct report_numbers *out)
{
    const struct shard_stats *s = &shard->stats;
    const struct store_stats *e = &shard->env.stats;
    *out = (struct report_numbers){
        .commands = s->commands,
        .connections = s->connections,
        .rejected_connections = s->rejected_connections,
        .bytes_in = s->bytes_in,
        .bytes_out = s->bytes_out,
        .reads = s->reads,
        .writes = s->writes,
        .threaded_reads = s->threaded_reads,
        .threaded_writes = s->threaded_writes,
        .errors = s->errors,
        .busy_partitions = s->busy_partitions,
        .partition_waits = s->partition_waits,
        .offer_waits = s->offer_waits,
        .turns = s->turns,
        .busy_us = s->busy_us,
        .command_us = s->command_us,
        .cron_us = s->cron_us,
        .evict_cycles = s->evict_cycles,
        .expire_cycles = s->expire_cycles,
        .expire_us = s->expire_us,
        .expire_cut = s->expire_cut,
        .output_limit_closed = s->output_limit_closed,
        .abandoned_commands = s->abandoned_commands,
        .query_limit_closed = s->query_limit_closed,
        .evicted_clients = s->evicted_clients,
        .flushed_keys = s->flushed_keys,
        .full_syncs = s->full_syncs,
        .partial_syncs = s->partial_syncs,
        .refused_partial_syncs = s->refused_partial_syncs,
        .followed_bytes = s->followed_bytes,
        .denied_logins = s->denied[ACL_DENIED_LOGIN],
        .denied_commands = s->denied[ACL_DENIED_COMMAND],
        .denied_keys = s->denied[ACL_DENIED_KEY],
        .denied_channels = s->denied[ACL_DENIED_CHANNEL],
        .denied_databases = s->denied[ACL_DENIED_DATABASE],
        .keyspace_hits = e->keyspace_hits,
        .keyspace_misses = e->keyspace_misses,
        .expired_keys = e->expired_keys,
        .expired_fields = e->expired_fields,
        .evicted_keys = e->evicted_keys,
        .dirty = e->dirty,
        .lazyfreed = e->lazyfreed,
        .slow_commands = shard->logs[SLOWLOG_SLOW].count,
        .script_bytes = eval_bytes(shard),
        .migrate_links = migrate_count_links(shard),
    };
    for (int i = 0; i < STATS_RATE_COUNT; i++)
        out->rate[i] = stats_rates_mean(&shard->rates, (enum stats_rate)i);
}

void report_measure_cpu(const struct shard *shard, bool with_wait, struct report_numbers *numbers)
{
    struct io_usage usage;
    io_usage_read(shard->io, IO_USAGE_THREAD | (with_wait ? IO_USAGE_WAITED : 0), &usage);
    numbers->cpu_user_us = (uint64_t)usage.thread_user_us;
    numbers->cpu_system_us = (uint64_t)usage.thread_system_us;
    numbers->cpu_wait_us = (uint64_t)usage.thread_waited_us;
}

void report_copy_counters(const struct shard *shard, const struct stats_census *census,
                          struct report_numbers *numbers, struct report_most *most)
{
    copy_counters(shard, numbers);
    numbers->clients_blocked = shard->client_counts.in_state[SESSION_STATE_BLOCKED];
    numbers->clients_watching = shard->client_counts.in_state[SESSION_STATE_WATCHING];
    numbers->clients_listening = shard->client_counts.in_state[SESSION_STATE_SUBSCRIBED];
    *most = (struct report_most){.input_buffer = census->input_bytes,
                                 .output_buffer = census->output_bytes,
                                 .turn_commands = shard->turn_most_commands,
                                 .turn_us = shard->turn_most_us};
    if (shard->over_limit_since_us)
        most->over_limit_now_us = (uint64_t)(shard->now_monotonic_us - shard->over_limit_since_us);
    most->over_limit_us = shard->stats.over_limit_us + most->over_limit_now_us;
    const struct slowlog_entry *slow = shard->logs[SLOWLOG_SLOW].newest;
    if (slow)
        most->last_slow = slow->id << 32 | (slow->amount < UINT32_MAX ? (uint64_t)slow->amount : UINT32_MAX);
}

static void write_commands(const struct shard *shard, struct reply *out)
{
    uint16_t id = 0;
    for (; id < COMMAND_COUNT_MAX; id++) {
        const struct command_stats *stats = &shard->command_stats[id];
        if (!stats->calls && !stats->rejected && !stats->failed) continue;
        reply_raw(out, &id, sizeof id);
        reply_raw(out, stats, sizeof *stats);
        if (stats->latency) reply_raw(out, stats->latency, sizeof *stats->latency);
    }
    reply_raw(out, &id, sizeof id);
}

static void write_errors(const struct error_stats *errors, struct reply *out)
{
    reply_raw(out, &errors->kinds, sizeof errors->kinds);
    reply_raw(out, errors->items, errors->kinds * sizeof errors->items[0]);
}

/* ---- sizes ---- */

static void take_size(void *context, struct entry *entry)
{
    struct report_sizes *sizes = context;
    enum item_type type = item_type(entry->item);
    uint64_t length = type == ITEM_STRING ? entry_string_len(entry) : entry_count(entry);
    int bin = length ? 64 - __builtin_clzll(length) : 0;
    sizes->bins[type][bin < REPORT_SIZE_BINS ? bin : REPORT_SIZE_BINS - 1]++;
}

/* False when there are too many keys to look at, or no memory. */
static bool write_sizes(struct shard *shard, const struct question *question, uint64_t keys,
                        struct reply *out)
{
    if (!(question->parts & REPORT_SIZES) && keys > REPORT_SIZES_FEW) return false;
    size_t databases = (size_t)shard->config.databases;
    struct report_sizes *sizes = calloc(databases, sizeof *sizes);
    if (!sizes) {
        out->failed = true;
        return false;
    }
    const struct bitmap256 counted = counted_ids(shard, question);
    KEYSPACE_EACH(partition, shard->node->partitions) {
        if (!bitmap_has(&counted, partition->id)) continue;
        if (!enter(shard, question, partition)) continue;
        for (unsigned db = 0, count = partition_databases_in_use(partition); db < count; db++) {
            uint64_t cursor = 0;
            do cursor = partition_scan(partition, (uint8_t)db, cursor, take_size, &sizes[db]);
            while (cursor);
        }
        leave(shard, question, partition);
    }
    reply_raw(out, sizes, databases * sizeof *sizes);
    free(sizes);
    return true;
}

static void write_part(struct shard *shard, void *argument, struct scatter_part *part)
{
    const struct question *question = argument;
    const size_t databases_size = (size_t)shard->config.databases * sizeof(struct report_database);
    struct report_database databases[PARTITION_DATABASES_MAX];
    memset(databases, 0, databases_size);
    struct report_numbers numbers;
    struct report_most most;
    meter_round_end(shard);
    count_sessions(shard, question->parts, &numbers, &most);
    if (question->parts & REPORT_CPU) report_measure_cpu(shard, false, &numbers);
    numbers.clients_of_node = shard->index == 0 ? atomic_load(&shard->node->client_count) : 0;
    if (question->parts & REPORT_DATA) count_data(shard, question, &numbers, databases);
    if (question->parts & REPORT_FOLLOWED) count_followed(shard, question, &numbers);
    memory_count_clients(shard, shard->client_bytes); /* and the pool */
    memory_count(shard); /* the node's budget is up to date when all have answered */
    reply_grow(&part->bytes, sizeof numbers + sizeof most + sizeof(struct service_reports) + databases_size);
    reply_raw(&part->bytes, &numbers, sizeof numbers);
    reply_raw(&part->bytes, &most, sizeof most);
    if (shard->index == 0) {
        struct service_reports services;
        service_reports_take(shard, &services);
        reply_raw(&part->bytes, &services, sizeof services);
    }
    if (question->parts & REPORT_DATA) reply_raw(&part->bytes, databases, databases_size);
    if (question->parts & REPORT_COMMANDS) write_commands(shard, &part->bytes);
    if (question->parts & REPORT_ERRORS) write_errors(&shard->errors, &part->bytes);
    if (question->parts & REPORT_LATENCY) reply_raw(&part->bytes, shard->latency, sizeof shard->latency);
    unsigned written = question->parts & ~(REPORT_SIZES | REPORT_SIZES_IF_FEW);
    bool sizes = question->parts & (REPORT_SIZES | REPORT_SIZES_IF_FEW);
    if (sizes && write_sizes(shard, question, numbers.keys, &part->bytes)) written |= REPORT_SIZES;
    part->numbers[0] = written;
    part->numbers[1] = sizes && !(written & REPORT_SIZES);
}

static void ask(struct command_context *ctx, unsigned parts)
{
    const struct question question = {.parts = parts, .asker = ctx->shard->index, .held = ctx->session->held};
    scatter_ask_copy(ctx, write_part, &question, sizeof question);
}

/* ---- adding up ---- */

static const char *take(const char *at, void *into, size_t size)
{
    memcpy(into, at, size);
    return at + size;
}

/* Sums, or the most, of two arrays of words. */
static void merge_words(void *into, const void *from, size_t size, bool most)
{
    uint64_t *a = into;
    const uint64_t *b = from;
    for (size_t i = 0; i < size / sizeof *a; i++) {
        uint64_t sum = a[i] + b[i];
        a[i] = !most ? sum : a[i] > b[i] ? a[i] : b[i];
    }
}

void report_add_numbers(struct report_numbers *into, const struct report_numbers *from)
{
    merge_words(into, from, sizeof *into, false);
}

void report_add_most(struct report_most *into, const struct report_most *from)
{
    merge_words(into, from, sizeof *into, true);
}

static const char *add_commands(struct report *report, const char *at)
{
    uint16_t id;
    for (at = take(at, &id, sizeof id); id < COMMAND_COUNT_MAX; at = take(at, &id, sizeof id)) {
        struct command_stats stats;
        struct histogram latency;
        at = take(at, &stats, sizeof stats);
        if (stats.latency) { /* the address was the other shard's: here it only says that there is one */
            at = take(at, &latency, sizeof latency);
            stats.latency = &latency;
        }
        command_stats_merge(&report->commands[id], &stats);
    }
    return at;
}

static const char *add_errors(struct report *report, const char *at)
{
    struct error_stats part;
    at = take(at, &part.kinds, sizeof part.kinds);
    at = take(at, part.items, part.kinds * sizeof part.items[0]);
    for (uint32_t i = 0; i < part.kinds; i++)
        error_stats_add(&report->errors, (struct slice){part.items[i].code, strlen(part.items[i].code)},
                        part.items[i].count);
    return at;
}

static const char *add_latency(struct report *report, const char *at)
{
    struct latency_series series;
    for (int event = 0; event < LATENCY_EVENTS; event++) {
        at = take(at, &series, sizeof series);
        latency_merge(&report->latency[event], &series);
    }
    return at;
}

static void add_sizes(struct report *report, const char *at)
{
    struct report_sizes part;
    for (int db = 0; db < report->database_count; db++) {
        at = take(at, &part, sizeof part);
        merge_words(&report->sizes[db], &part, sizeof part, false);
    }
}

static struct report *create(uint16_t count, uint16_t databases, unsigned parts)
{
    struct report *report = calloc(1, sizeof *report);
    if (!report) return NULL;
    report->parts = parts;
    report->shard_count = count;
    report->database_count = databases;
    report->shards = calloc(count, sizeof *report->shards);
    report->databases = calloc(report->database_count, sizeof *report->databases);
    bool failed = !report->shards || !report->databases;
    if (parts & REPORT_COMMANDS) {
        report->commands = command_stats_create();
        failed |= !report->commands;
    }
    if (parts & REPORT_LATENCY) {
        report->latency = calloc(LATENCY_EVENTS, sizeof *report->latency);
        failed |= !report->latency;
    }
    if (parts & (REPORT_SIZES | REPORT_SIZES_IF_FEW)) {
        report->sizes = calloc(report->database_count, sizeof *report->sizes);
        failed |= !report->sizes;
    }
    if (!failed) return report;
    report_free(report);
    return NULL;
}

struct report *report_create(uint16_t count, uint16_t databases)
{
    return create(count, databases, ~0U);
}

static struct report *collect(struct command_context *ctx, const struct scatter_part *parts, uint16_t count)
{
    const struct question *question = scatter_question(ctx);
    bool failed = false;
    for (uint16_t i = 0; i < count; i++) failed |= parts[i].bytes.failed;
    struct report *report = failed ? NULL : create(count, (uint16_t)ctx->config->databases, question->parts);
    if (!report) {
        command_out_of_memory(ctx);
        return NULL;
    }
    for (uint16_t i = 0; i < count; i++) {
        const char *at = take(parts[i].bytes.begin, &report->shards[i], sizeof report->shards[i]);
        struct report_most most;
        at = take(at, &most, sizeof most);
        if (i == 0) at = take(at, &report->services, sizeof report->services);
        report_add_numbers(&report->total, &report->shards[i]);
        report_add_most(&report->most, &most);
        for (int db = 0; question->parts & REPORT_DATA && db < report->database_count; db++) {
            struct report_database database;
            at = take(at, &database, sizeof database);
            merge_words(&report->databases[db], &database, sizeof database, false);
        }
        if (parts[i].numbers[0] & REPORT_COMMANDS) at = add_commands(report, at);
        if (parts[i].numbers[0] & REPORT_ERRORS) at = add_errors(report, at);
        if (parts[i].numbers[0] & REPORT_LATENCY) at = add_latency(report, at);
        if (parts[i].numbers[0] & REPORT_SIZES) add_sizes(report, at);
        report->sizes_left_out |= parts[i].numbers[1] != 0;
    }
    return report;
}

struct report *report_gather(struct command_context *ctx, unsigned what)
{
    uint16_t count;
    const struct scatter_part *parts = scatter_parts(ctx, &count);
    if (parts) return collect(ctx, parts, count);
    ask(ctx, what);
    return NULL;
}

void report_free(struct report *report)
{
    command_stats_destroy(report->commands);
    free(report->databases);
    free(report->latency);
    free(report->sizes);
    free(report->shards);
    free(report);
}
