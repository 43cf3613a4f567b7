/* What DOCTOR looks at; see doctor_case.h. */
#include "telemetry/doctor_case.h"

#include <stdio.h>
#include <stdlib.h>

#include "base/mutant.h"
#include "persist/archive/archive.h"
#include "base/moment.h"
#include "cluster/cluster.h"
#include "shard/meter/census.h"
#include "shard/meter/hotkeys.h"
#include "shard/control.h"
#include "cluster/settings/settings.h"
#include "replication/replica/replica.h"
#include "telemetry/recorder.h"
#include "telemetry/telemetry.h"

#define SECOND_US    INT64_C(1000000)
#define SLOW_MAX     128 /* of a shard, the newest */
#define STEP_CLIENTS 32
#define SLOW_BIN     15 /* the first of the recorder's that has only slow commands */
_Static_assert(METRIC_BIN_TOP_NS(SLOW_BIN - 1) >= DOCTOR_SLOW_US * 1000, "");
_Static_assert(RECORDER_SECONDS_MAX <= DOCTOR_SECONDS_MAX, "");

/* Hot keys are looked at in periods that begin so many seconds ago. The first reaches up to now. */
static const int64_t period_ages_s[] = {5, 15, 30, 55, 120, 240, 480, 900};
#define PERIODS ARRAY_LEN(period_ages_s)

struct question {
    struct doctor_case c; /* when it was asked, and what the configuration says */
    int64_t zero_us;
    bool shows_names, hides_keys;
    examination_reply *reply;
    size_t note_len;
    char note[];
};

/* ---- a shard's part ---- */

struct part {
    struct hotkeys_list periods[PERIODS];
    size_t big_count, slow_count;
    struct doctor_big_key big[CENSUS_KEYS];
    struct doctor_slow_command slow[SLOW_MAX];
    struct doctor_overfull overfull;
    struct doctor_readers readers;
    int64_t script_since_us;
    struct replica_report replica;
    struct settings_drift drift; /* shard 0's */
    struct command_sums commands[COMMAND_COUNT_MAX];
};

static struct doctor_name name_of(const struct tally_item *item)
{
    return doctor_name(item->db, tally_name(item), item->name_len);
}

static int64_t period_begin_us(int64_t now_us, size_t period)
{
    const int64_t slice_us = 5 * SECOND_US;
    return (now_us - period_ages_s[period] * SECOND_US) / slice_us * slice_us;
}

static void copy_period(const struct shard *shard, int64_t now_us, size_t period, struct hotkeys_list *out)
{
    int64_t to_us = period ? period_begin_us(now_us, period - 1) : INT64_MAX;
    if (to_us > shard_node(shard)->started_monotonic_us)
        hotkeys_between(shard, period_begin_us(now_us, period), to_us, out);
    else
        *out = (struct hotkeys_list){0};
}

static void copy_big(const struct shard *shard, struct part *part)
{
    const struct census_key *keys = census_biggest(shard, &part->big_count);
    for (size_t i = 0; i < part->big_count; i++) {
        const uint64_t *sums = keys[i].item.sums;
        part->big[i] = (struct doctor_big_key){
            name_of(&keys[i].item),  command_type_name((enum item_type)sums[BIG_TYPE]),
            sums[BIG_BYTES],         sums[BIG_ELEMENTS],
            keys[i].since_us,        keys[i].pending,
            keys[i].pending_since_us};
    }
}

static void copy_slow(struct shard *shard, struct part *part)
{
    size_t count = 0;
    for (const struct slowlog_entry *e = shard_slowlog(shard, SLOWLOG_SLOW)->oldest; e; e = e->newer) {
        if (e->amount < DOCTOR_SLOW_US) continue;
        part->slow[count++ % SLOW_MAX] =
            (struct doctor_slow_command){.command = e->command->full_name,
                                         .has_key = e->key.len > 0,
                                         .key = doctor_name(e->db, e->key, e->key.len),
                                         .client_id = e->client_id,
                                         .ended_us = e->way.ran_us,
                                         .took_us = e->amount};
    }
    part->slow_count = count < SLOW_MAX ? count : SLOW_MAX;
}

static void add_readers(struct doctor_readers *into, const struct doctor_readers *from)
{
    uint64_t count = into->count + from->count, bytes = into->bytes + from->bytes;
    if (from->worst_bytes > into->worst_bytes) *into = *from;
    into->count = count;
    into->bytes = bytes;
}

static void find_readers(const struct shard *shard, const struct session **at, struct doctor_readers *readers)
{
    for (int i = 0; *at && i < STEP_CLIENTS; i++, *at = (*at)->all_next) {
        const struct session *s = *at;
        if (!s->sending || s->flags & (SESSION_FOLLOWER | SESSION_CLOSING | SESSION_MUTE)) continue;
        uint64_t bytes = session_output_bytes(s);
        bool is_late = shard_monotonic_us(shard) - s->sending_since_us >= DOCTOR_UNREAD_US;
        if (bytes < DOCTOR_UNREAD_BYTES || (!is_late && !MUTANT(any_output_is_unread))) continue;
        struct slice address = {s->address, strlen(s->address)};
        add_readers(readers,
                    &(struct doctor_readers){1, bytes, doctor_name(s->id, address, address.len), bytes,
                                             s->sending_since_us, s->flags & SESSION_LISTENS});
    }
}

static void begin_part(struct shard *shard, struct part *part)
{
    const struct census_overfull overfull = census_overfull(shard);
    part->overfull = (struct doctor_overfull){overfull.count, name_of(&overfull.worst), overfull.actual,
                                              overfull.intended, overfull.since_us};
    copy_big(shard, part);
    copy_slow(shard, part);
    part->readers = (struct doctor_readers){0};
    part->script_since_us = eval_began_us(shard);
    struct service_reports reports;
    service_reports_take(shard, &reports);
    service_reports_read(shard_node(shard), &reports, &replica_service, &part->replica);
    if (shard_index(shard) == 0) settings_find_drift(shard, &part->drift);
    for (uint16_t id = 0; id < command_count(); id++) {
        const struct command_stats *stats = &shard_command_stats(shard)[id];
        part->commands[id] = (struct command_sums){stats->calls, stats->failed + stats->rejected, stats->ns};
    }
}

/* Its steps: the rest, each period, the clients. */
static void write_part(struct shard *shard, void *argument, struct scatter_part *out)
{
    const struct question *q = argument;
    if (!reply_room(&out->bytes, sizeof(struct part))) return;
    struct part *part = (struct part *)out->bytes.begin;
    if (!out->step)
        begin_part(shard, part);
    else if (out->step <= PERIODS)
        copy_period(shard, q->c.now_us, out->step - 1, &part->periods[out->step - 1]);
    else
        find_readers(shard, &out->at, &part->readers);
    out->goes_on = out->step < PERIODS || out->at;
}

/* ---- all together ---- */

static const uint16_t sources[DOCTOR_FIGURES] = {
    [FIGURE_END_US] = RECORDER_MONOTONIC_US,
    [FIGURE_LENGTH_US] = RECORDER_LENGTH_US,
    [FIGURE_CLOCK_STEP_US] = RECORDER_TIME_US, /* read_seconds() makes these two */
    [FIGURE_SLOW_US] = RECORDER_TIME_US,
    [FIGURE_SHARDS] = METRIC_SHARDS,
    [FIGURE_COMMANDS] = METRIC_COMMANDS,
    [FIGURE_BUSY_US] = METRIC_BUSY_US,
    [FIGURE_BUSIEST_US] = RECORDER_BUSIEST_US,
    [FIGURE_CPU_WAIT_US] = METRIC_CPU_WAIT_US,
    [FIGURE_CONNECTIONS] = METRIC_CONNECTIONS,
    [FIGURE_REJECTED] = METRIC_REJECTED_CONNECTIONS,
    [FIGURE_CLIENTS] = METRIC_CONNECTED_CLIENTS,
    [FIGURE_MAXCLIENTS] = METRIC_MAXCLIENTS,
    [FIGURE_OUTPUT_CLOSED] = METRIC_OUTPUT_LIMIT_CLOSED,
    [FIGURE_CLIENTS_EVICTED] = METRIC_EVICTED_CLIENTS,
    [FIGURE_USED_BYTES] = METRIC_USED_MEMORY,
    [FIGURE_DATA_BYTES] = METRIC_DATA_BYTES,
    [FIGURE_MAXMEMORY] = METRIC_MAXMEMORY,
    [FIGURE_OOM_ERRORS] = METRIC_OOM_ERRORS,
    [FIGURE_KEYS] = METRIC_KEYS,
    [FIGURE_EXPIRED] = METRIC_EXPIRED_KEYS,
    [FIGURE_EVICTED] = METRIC_EVICTED_KEYS,
    [FIGURE_HITS] = METRIC_KEYSPACE_HITS,
    [FIGURE_MISSES] = METRIC_KEYSPACE_MISSES,
    [FIGURE_LOG_ERROR] = METRIC_LOG_ERROR,
    [FIGURE_IMAGE_FAILED] = METRIC_IMAGE_FAILED,
    [FIGURE_IMAGE_BYTES] = METRIC_IMAGE_BYTES,
    [FIGURE_LOG_LATE] = METRIC_LOG_LATE,
    [FIGURE_SYNCS] = METRIC_LOG_SYNCS,
    [FIGURE_SYNC_US] = METRIC_LOG_SYNC_US,
    [FIGURE_DISK_WAIT_US] = METRIC_LOG_WAIT_US,
    [FIGURE_DISK_FREE_BYTES] = METRIC_DISK_FREE_BYTES,
    [FIGURE_ARCHIVE_LAG_US] = METRIC_ARCHIVE_LAG_US,
    [FIGURE_ARCHIVE_LAG_BYTES] = METRIC_ARCHIVE_LAG_BYTES,
    [FIGURE_ARCHIVE_FAILURES] = METRIC_ARCHIVE_FAILURES,
    [FIGURE_LINKS_DOWN] = METRIC_CLUSTER_LINKS_DOWN,
    [FIGURE_PEER_LAG_MS] = METRIC_CLUSTER_LAG_MS,
    [FIGURE_SKEW_MS] = METRIC_CLUSTER_SKEW_MAX_MS,
    [FIGURE_DIFFERING] = METRIC_CLUSTER_DIFFERING_KEYS,
    [FIGURE_REFUSED_CHANGES] = METRIC_CLUSTER_REFUSED_CHANGES,
    [FIGURE_FOLLOWS] = METRIC_FOLLOWS_MASTER,
    [FIGURE_LOADS] = METRIC_LOADING,
    [FIGURE_SERVES] = METRIC_CLUSTER_SERVES,
    [FIGURE_ERRORS] = METRIC_ERRORS,
    [FIGURE_DENIED_LOGINS] = METRIC_DENIED_LOGINS,
    [FIGURE_NOAUTH_ERRORS] = METRIC_NOAUTH_ERRORS,
    [FIGURE_NOPERM_ERRORS] = METRIC_NOPERM_ERRORS,
    [FIGURE_READONLY_ERRORS] = METRIC_READONLY_ERRORS,
    [FIGURE_NOREPLICAS_ERRORS] = METRIC_NOREPLICAS_ERRORS,
    [FIGURE_NOSCRIPT_ERRORS] = METRIC_NOSCRIPT_ERRORS,
    [FIGURE_EXPIRING_KEYS] = METRIC_EXPIRING_KEYS,
    [FIGURE_CUT_OFF] = METRIC_CLUSTER_CUT_OFF,
    [FIGURE_FAR_BEHIND] = METRIC_CLUSTER_FAR_BEHIND,
    [FIGURE_SILENT_MEMBERS] = METRIC_CLUSTER_SILENT_MEMBERS,
    [FIGURE_QUEUE_LOSSES] = METRIC_CLUSTER_QUEUE_LOSSES,
    [FIGURE_DUPLICATE_ID] = METRIC_CLUSTER_DUPLICATE_ID,
    [FIGURE_ORIGINS] = METRIC_CLUSTER_ORIGINS,
    [FIGURE_UNSERVED] = METRIC_CLUSTER_PARTITIONS_UNSERVED,
    [FIGURE_MISSING] = METRIC_CLUSTER_PARTITIONS_MISSING,
    [FIGURE_DROPPED] = METRIC_CLUSTER_PARTITIONS_DROPPED,
};
#define COLUMNS (DOCTOR_FIGURES + METRIC_BINS - SLOW_BIN)

struct gathered {
    struct examination examination; /* the first */
    /* Read as rows of COLUMNS, then moved together. */
    int64_t figures[RECORDER_SECONDS_MAX * COLUMNS];
    struct doctor_period periods[PERIODS];
    struct doctor_big_key *big;
    struct doctor_slow_command *slow;
};

static void read_seconds(struct gathered *g, const struct recorder *recorder)
{
    struct doctor_case *c = &g->examination.c;
    int64_t(*seconds)[DOCTOR_FIGURES] = (void *)g->figures, zero_us = 0;
    uint16_t ids[COLUMNS];
    memcpy(ids, sources, sizeof sources);
    for (int bin = SLOW_BIN; bin < METRIC_BINS; bin++)
        ids[DOCTOR_FIGURES + bin - SLOW_BIN] = (uint16_t)(RECORDER_LATENCY + bin);
    c->second_count =
        recorder_copy(recorder, RECORDER_SECONDS, ids, COLUMNS, RECORDER_SECONDS_MAX, g->figures);
    c->seconds = seconds;
    for (size_t i = 0; i < c->second_count; i++) {
        int64_t row[COLUMNS];
        for (int k = 0; k < COLUMNS; k++) {
            int64_t figure = g->figures[i * COLUMNS + (size_t)k];
            row[k] =
                figure != RECORDER_UNKNOWN ? figure : -(k == FIGURE_DISK_FREE_BYTES || k == FIGURE_SERVES);
        }
        int64_t its_zero_us = row[FIGURE_CLOCK_STEP_US] - row[FIGURE_END_US];
        row[FIGURE_CLOCK_STEP_US] = i ? its_zero_us - zero_us : 0;
        zero_us = its_zero_us;
        row[FIGURE_SLOW_US] = 0;
        for (int bin = SLOW_BIN; bin < METRIC_BINS; bin++)
            row[FIGURE_SLOW_US] +=
                row[DOCTOR_FIGURES + bin - SLOW_BIN] * (int64_t)METRIC_BIN_TOP_NS(bin - 1) / 1000;
        memcpy(seconds[i], row, sizeof seconds[i]);
    }
}

/* The recorder knows the least that slow commands have taken, unless latency-tracking is off; the slow log
 * knows it exactly, unless it has been reset or has run over. The greater counts. */
static void count_slow_log(struct gathered *g)
{
    const struct doctor_case *c = &g->examination.c;
    int64_t logged_us[RECORDER_SECONDS_MAX + 1] = {0};
    for (size_t k = 0; k < c->slow_count && c->second_count; k++) {
        size_t i = c->second_count;
        int64_t ended_us = c->slow[k].ended_us;
        /* A second has what shards had counted when it was whole. */
        while (i > 0 && c->seconds[i - 1][FIGURE_END_US] / SECOND_US * SECOND_US >= ended_us) i--;
        if (i > 0 || ended_us > c->seconds[0][FIGURE_END_US] - c->seconds[0][FIGURE_LENGTH_US])
            logged_us[i] += c->slow[k].took_us;
    }
    for (size_t i = 0; i < c->second_count; i++) {
        int64_t *slow_us = &g->figures[i * DOCTOR_FIGURES + FIGURE_SLOW_US];
        if (logged_us[i] > *slow_us) *slow_us = logged_us[i];
    }
}

static const struct part *part_of(const struct scatter_part *parts, uint16_t shard)
{
    return (const void *)parts[shard].bytes.begin;
}

static void add_periods(struct gathered *g, const struct scatter_part *parts, uint16_t count, bool hides)
{
    struct doctor_case *c = &g->examination.c;
    c->periods = g->periods;
    for (; c->period_count < PERIODS; c->period_count++) {
        struct doctor_period *period = &g->periods[c->period_count];
        struct hotkeys_list all = {0};
        for (uint16_t i = 0; i < count; i++)
            hotkeys_add_list(&all, &part_of(parts, i)->periods[c->period_count]);
        *period = (struct doctor_period){.since_us = all.since_us, .until_us = all.until_us};
        memcpy(period->totals, all.totals, sizeof period->totals);
        for (int m = 0; m < DOCTOR_MEASURES && all.count; m++) {
            tally_sort(all.items, all.count, m);
            period->keys[m].name = name_of(all.items);
            period->keys[m].name.is_hidden = hides;
            memcpy(period->keys[m].sums, all.items->sums, sizeof period->keys[m].sums);
        }
    }
}
_Static_assert((int)DOCTOR_CPU_NS == HOT_CPU_NS && (int)DOCTOR_BYTES == HOT_BYTES, "the same measures");

static void add_part(struct gathered *g, const struct part *part, bool hides)
{
    struct doctor_case *c = &g->examination.c;
    const uint64_t overfull_count = c->overfull.count + part->overfull.count;
    if (part->overfull.count && part->overfull.actual > c->overfull.actual) c->overfull = part->overfull;
    c->overfull.count = overfull_count;
    c->overfull.name.is_hidden = hides;
    for (size_t i = 0; i < part->big_count; i++) {
        g->big[c->big_key_count] = part->big[i];
        g->big[c->big_key_count++].name.is_hidden = hides;
    }
    for (size_t i = 0; i < part->slow_count; i++) {
        g->slow[c->slow_count] = part->slow[i];
        g->slow[c->slow_count++].key.is_hidden = hides;
    }
    add_readers(&c->readers, &part->readers);
    if (part->script_since_us) c->script_since_us = part->script_since_us;
    for (uint16_t id = 0; id < command_count(); id++) {
        struct command_sums *sums = &g->examination.commands[id];
        sums->calls += part->commands[id].calls;
        sums->failed += part->commands[id].failed;
        sums->ns += part->commands[id].ns;
    }
}

static void look_at_peers(struct doctor_case *c, const struct cluster *cluster)
{
    uint64_t worst = 0;
    int64_t skew_ms = 0;
    c->origins_many = CLUSTER_ORIGINS_MANY;
    c->origins_max = ORIGINS_MAX - 1;
    c->unserved_partitions = atomic_load(&cluster->spread.unserved);
    c->homeless_since_us = atomic_load(&cluster->homeless_since_us);
    c->fragile_since_us = atomic_load(&cluster->fragile_since_us);
    c->home_loss_us = atomic_load(&cluster->home.loss_us);
    c->voters = (unsigned)__builtin_popcountll(atomic_load(&cluster->home.voters));
    c->voters_in_reach = atomic_load(&cluster->voters_in_reach);
    c->cut_voter = atomic_load(&cluster->cut_voter);
    c->has_factor = atomic_load(&cluster->spread.table_factor) != 0;
    c->tls_failure = atomic_load(&cluster->tls_report.why);
    c->tls_failure_since_us = atomic_load(&cluster->tls_report.since_us);
    c->tls_failure_node = atomic_load(&cluster->tls_report.node);
    const uint64_t fail_at_tls =
        atomic_load(&cluster->tls_report.nodes);       /* these answer, so they are not dead */
    const bool serves = atomic_load(&cluster->serves); /* until then it may not have tried to link */
    for (uint16_t r = 1; r < ORIGIN_NODES; r++) {
        const struct cluster_member *report = &cluster->nodes[r];
        if (!cluster_has_member(cluster, r)) continue;
        int64_t its_skew_ms = llabs(atomic_load(&report->skew_ms));
        if (its_skew_ms > skew_ms) {
            skew_ms = its_skew_ms;
            c->skewed_node = r;
        }
        const int64_t unheard_us =
            serves && !(fail_at_tls >> r & 1) ? (int64_t)atomic_load(&report->unheard_ms) * 1000 : 0;
        c->peers += r != cluster->node;
        c->dead_peers += unheard_us >= DOCTOR_DEAD_US;
        if (unheard_us > c->unheard_us) {
            c->unheard_us = unheard_us;
            c->unheard_node = r;
        }
        if (atomic_load(&report->is_silent)) c->silent_node = r;
        const bool is_relayed = atomic_load(&report->is_relayed);
        uint64_t lateness = (uint64_t)!atomic_load(&report->is_linked) << (is_relayed ? 61 : 62) |
                            atomic_load(&report->behind_us);
        if (r == cluster->node || lateness <= worst) continue;
        worst = lateness;
        c->late_node = r;
        c->late_node_is_relayed = is_relayed;
    }
}

static void look_at_claims(struct doctor_claims *out, const struct cluster *cluster, bool hides)
{
    const struct claims_advice advice = claims_advice(&cluster->claims);
    _Static_assert(sizeof advice.text <= sizeof out->text, "the advice fits");
    *out = (struct doctor_claims){.peer = advice.peer, .since_us = advice.since_us};
    if (!hides) memcpy(out->text, advice.text, sizeof advice.text);
}

static void look_at_drift(struct doctor_drift *out, const struct settings_drift *drift, bool shows_names)
{
    _Static_assert(sizeof drift->names == sizeof out->names, "the names fit");
    *out = (struct doctor_drift){drift->peer, drift->since_us, drift->has_users, drift->is_shared, ""};
    if (shows_names || !drift->has_users) memcpy(out->names, drift->names, sizeof out->names);
}

static void look_at_archive(struct doctor_case *c, const struct archive *archive)
{
    struct archive_report report;
    archive_report(archive, &report);
    if (report.state == ARCHIVE_SHIPS || report.state == ARCHIVE_LOOKS) c->archive = DOCTOR_ARCHIVE_SHIPS;
    if (report.state == ARCHIVE_FENCED) c->archive = DOCTOR_ARCHIVE_FENCED;
    if (report.state == ARCHIVE_FAILED) c->archive = DOCTOR_ARCHIVE_FAILED;
    c->bucket.is_unfenced = report.bucket.fence == BUCKET_FENCE_MISSING;
    c->bucket.delays_start = archive_start(archive) == ARCHIVE_START_WAITS;
    if (!report.failing_since_us || report.state == ARCHIVE_FENCED || report.state == ARCHIVE_FAILED) return;
    c->bucket.failing_since_us = report.failing_since_us;
    c->bucket.refusal_status = report.refusal_status;
    snprintf(c->bucket.error, sizeof c->bucket.error, "%s", report.bucket.error);
    for (char *at = c->bucket.error; *at; at++) /* the archive's own errors may contain a path */
        if (*at < ' ' || *at > '~') *at = '?';
}

static void look_at_config(struct doctor_case *c, const struct config *config, bool has_archive)
{
    if (has_archive) CHECK(moment_read_duration(config->archive_interval.ptr, &c->archive_interval_us));
    c->skew_max_ms = config->cluster_max_skew_ms;
    c->evicts = config->maxmemory_policy != CONFIG_POLICY_NOEVICTION;
    c->evicts_any_key = config_policy_evicts_any_key(config->maxmemory_policy);
    c->logs = config->appendonly;
    c->is_consistent = config->topology == CONFIG_TOPOLOGY_CONSISTENT;
    c->is_active_active = config->topology == CONFIG_TOPOLOGY_ACTIVE_ACTIVE;
    c->is_partitioned = config->topology == CONFIG_TOPOLOGY_PARTITIONED;
    c->syncs_always = config->appendonly && config->appendfsync == CONFIG_FSYNC_ALWAYS;
}

static void look_at_patterns(struct doctor_case *c, struct cluster *cluster)
{
    struct home_keys *keys = home_current_keys(&cluster->home);
    c->has_all_at_home = keys && (keys->has_moving ? c->is_consistent : keys->has_all);
    home_keys_release(keys);
}

static void look_at_identity(struct doctor_case *c, const struct identity_shared *identity)
{
    const enum founding_stage stage = atomic_load(&identity->stage);
    c->is_newcomer = stage != FOUNDING_LOADING && stage != FOUNDING_MEMBER;
    c->split_since_us = atomic_load(&identity->split_since_us);
}

static void look_at_node(struct doctor_case *c, const struct node *node, const struct replica_report *replica)
{
    c->started_us = node->started_monotonic_us;
    c->machine_bytes = node->memory_total;
    c->paused_until_us = atomic_load(&node->pause) >> 1;
    c->master_is_away = replica->role & REPLICA_FOLLOWS && replica->role & REPLICA_DOWN;
    c->master_away_since_us = replica->down_us;
    for (size_t i = c->second_count; !replica->down_us && i-- > 0 && c->seconds[i][FIGURE_FOLLOWS];)
        c->master_away_since_us = c->seconds[i][FIGURE_END_US]; /* it has never been linked */
    if (!c->master_away_since_us) c->master_away_since_us = c->now_us;
    if (node->archive) look_at_archive(c, node->archive);
    if (node->cluster) look_at_peers(c, node->cluster);
    if (node->cluster) look_at_patterns(c, node->cluster);
    if (node->cluster) look_at_identity(c, &node->cluster->identity);
}

static void destroy(struct gathered *g)
{
    free(g->big);
    free(g->slow);
    free(g);
}

static struct gathered *create(const struct doctor_case *known, const struct scatter_part *parts,
                               uint16_t count)
{
    for (uint16_t i = 0; i < count; i++)
        if (parts[i].bytes.failed) return NULL;
    struct gathered *g = malloc(sizeof *g);
    if (!g) return NULL;
    g->examination = (struct examination){.c = *known};
    g->examination.c.big_keys = g->big = malloc(count * CENSUS_KEYS * sizeof *g->big);
    g->examination.c.slow = g->slow = malloc(count * SLOW_MAX * sizeof *g->slow);
    if (g->big && g->slow) return g;
    destroy(g);
    return NULL;
}

static void examine(const struct node *node, int64_t now_us, const void *argument,
                    const struct scatter_part *parts, uint16_t count, struct reply *out)
{
    const struct question *q = argument;
    struct gathered *g = create(&q->c, parts, count);
    out->failed = !g;
    if (!g) return;
    struct examination *e = &g->examination;
    e->c.now_us = now_us;
    e->zero_us = q->zero_us;
    e->node = node;
    e->note = (struct slice){q->note, q->note_len};
    read_seconds(g, node->telemetry->recorder);
    add_periods(g, parts, count, q->hides_keys);
    for (uint16_t i = 0; i < count; i++) add_part(g, part_of(parts, i), q->hides_keys);
    e->c.readers.worst.is_hidden = !q->shows_names;
    count_slow_log(g);
    look_at_node(&e->c, node, &part_of(parts, 0)->replica);
    if (node->cluster) look_at_claims(&e->c.claims, node->cluster, q->hides_keys);
    look_at_drift(&e->c.drift, &part_of(parts, 0)->drift, q->shows_names);
    if (!q->shows_names) e->c.bucket.error[0] = 0; /* it may name a host, a path or an account */
    e->count = doctor_examine(&e->c, e->findings);
    q->reply(e, out);
    destroy(g);
}

void examination_ask(struct command_context *ctx, bool shows_names, struct slice note,
                     examination_reply *reply)
{
    const struct shard *shard = ctx->shard;
    if (!shard_node(shard)->telemetry || !shard_node(shard)->telemetry->recorder) {
        reply_error(ctx->reply,
                    "ERR DOCTOR needs the flight recorder. Restart the node with flight-recorder yes");
        return;
    }
    struct question *q = scatter_argument(ctx, sizeof *q + note.len);
    if (!q) return;
    *q = (struct question){.c.now_us = shard_monotonic_us(shard),
                           .zero_us = shard_now_us(shard) - shard_monotonic_us(shard),
                           .shows_names = shows_names,
                           .hides_keys = !shows_names || !command_reads_all_keys(ctx),
                           .reply = reply,
                           .note_len = note.len};
    if (note.len) memcpy(q->note, note.ptr, note.len);
    look_at_config(&q->c, ctx->config, shard_node(shard)->archive != NULL);
    scatter_ask_and_conclude(ctx, write_part, examine, q);
}
