/* The lines of INFO that have several figures, or of which there is one for each shard, command, peer …;
 * metrics.json says where they stand. */
#include "admin/info.h"

#include <inttypes.h>
#include <stdio.h>

#include "config/config_supervised.h"
#include "store/type/type.h"

/* ---- the server and its shards ---- */

void info_compiler(const struct snapshot *s, struct buffer *out)
{
    const int *version = s->node->compiler;
    info_line(out, "gcc_version:%d.%d.%d", version[0], version[1], version[2]);
}

static void listener(struct buffer *out, const struct config *config, int index, const char *name, int port)
{
    char addresses[768];
    size_t n = 0;
    for (int i = 0; i < config->bind_count && n < sizeof addresses; i++)
        n += (size_t)snprintf(addresses + n, sizeof addresses - n, ",bind=%s", config->bind[i].ptr);
    info_line(out, "listener%d:name=%s%s,port=%d", index, name, addresses, port);
}

void info_supervisor(const struct snapshot *s, struct buffer *out)
{
    info_text(out, "process_supervised",
              config_notify_socket(s->config, s->node->host.environment) ? "systemd" : "no");
}

void info_listeners(const struct snapshot *s, struct buffer *out)
{
    const struct config *config = s->config;
    int count = 0;
    if (config->port && config->bind_count) listener(out, config, count++, "tcp", s->node->port);
    if (config->unixsocket.len)
        info_line(out, "listener%d:name=unix,bind=%s", count++, config->unixsocket.ptr);
    if (config->tls_port && config->bind_count) listener(out, config, count, "tls", s->node->tls_port);
}

/* Each shard is the thread that reads and writes for its clients. */
void info_threads(const struct snapshot *s, struct buffer *out)
{
    for (int i = 0; i < s->report->shard_count; i++) {
        const struct report_numbers *shard = &s->report->shards[i];
        info_line(out, "io_thread_%d:clients=%" PRIu64 ",reads=%" PRIu64 ",writes=%" PRIu64, i,
                  shard->clients, shard->reads, shard->writes);
    }
}

void info_shards(const struct snapshot *s, struct buffer *out)
{
    for (int i = 0; i < s->report->shard_count; i++) {
        const struct report_numbers *n = &s->report->shards[i];
        info_line(out,
                  "shard%d:keys=%" PRIu64 ",bytes=%" PRIu64 ",held_bytes=%" PRIu64 ",clients=%" PRIu64
                  ",client_bytes=%" PRIu64 ",commands=%" PRIu64 ",commands_per_sec=%" PRIu64
                  ",busy_partitions=%" PRIu64 ",partition_waits=%" PRIu64 ",turns=%" PRIu64
                  ",busy_usec=%" PRIu64 ",command_usec=%" PRIu64 ",cpu_usec=%" PRIu64
                  ",hops=0,batches=0,borrows=0",
                  i, n->keys, n->data_bytes, n->held_bytes, n->clients, n->client_bytes, n->commands,
                  n->rate[STATS_RATE_COMMANDS], n->busy_partitions, n->partition_waits, n->turns, n->busy_us,
                  n->command_us, n->cpu_user_us + n->cpu_system_us);
    }
}

/* ---- other nodes ---- */

void info_followers(const struct snapshot *s, struct buffer *out)
{
    for (unsigned i = 0; i < s->followers.count; i++) {
        const struct follower_report *f = &s->followers.of[i];
        info_line(out, "slave%u:ip=%s,port=%u,state=%s,offset=%" PRIu64 ",lag=%" PRId64, i, f->host, f->port,
                  f->state, f->offset, snapshot_follower_lag_s(s, f));
    }
}

static void peer(struct buffer *out, const struct cluster *cluster, uint16_t node)
{
    const struct cluster_member *report = &cluster->nodes[node];
    char host[MEMBER_ADDRESS_HOST_MAX];
    char version[16] = "unknown";
    const uint32_t release = atomic_load(&report->release);
    cluster_member_host(report, host);
    if (release)
        snprintf(version, sizeof version, "%u.%u.%u", release >> 16, release >> 8 & 255, release & 255);
    info_line(out,
              "peer%u:host=%s,port=%u,link_port=%u,state=%s,link=%s,lag_ms=%" PRIu64 ",lag_frames=%" PRIu64
              ",lag_changes=%" PRIu64 ",skew_ms=%" PRId64 ",round_trip_us=%" PRId64
              ",compressed=%s,relayed=%s,silent=%s,unheard_ms=%" PRIu64 ",version=%s,condition=%s",
              node, host, atomic_load(&report->client_port), atomic_load(&report->port),
              atomic_load(&report->state) == CLUSTER_MEMBER_SERVES ? "serving" : "joining",
              atomic_load(&report->is_linked) ? "up" : "down", atomic_load(&report->behind_us) / 1000,
              atomic_load(&report->behind_frames), atomic_load(&report->behind_changes),
              atomic_load(&report->skew_ms), atomic_load(&report->trip_us),
              atomic_load(&report->is_compressed) ? "yes" : "no",
              atomic_load(&report->is_relayed) ? "yes" : "no", atomic_load(&report->is_silent) ? "yes" : "no",
              atomic_load(&report->unheard_ms), version,
              atomic_load(&report->is_linked) ? condition_name(atomic_load(&report->condition)) : "unknown");
}

void info_peers(const struct snapshot *s, struct buffer *out)
{
    char trouble[TROUBLE_TEXT];
    for (uint16_t r = 1; r < ORIGIN_NODES; r++)
        if (snapshot_has_peer(s, r)) peer(out, s->node->cluster, r);
    for (int i = 0; i < CLUSTER_TROUBLES; i++)
        if (cluster_trouble(s->node->cluster, i, trouble)) info_line(out, "trouble%d:%s", i, trouble);
}

void info_sites(const struct snapshot *s, struct buffer *out)
{
    const struct cluster *cluster = s->node->cluster;
    char name[MEMBER_ZONE_MAX];
    for (unsigned node = 1, count = 0; node < ORIGIN_NODES; node++) {
        const struct cluster_site *site = &cluster->sites[node];
        const unsigned nodes = atomic_load(&site->nodes);
        if (!nodes) continue;
        cluster_member_site(&cluster->nodes[node], name);
        info_line(out,
                  "site%u:name=%s,nodes=%u,reachable=%u,lag_ms=%" PRIu64 ",lag_changes=%" PRIu64
                  ",round_trip_us=%" PRIu64 ",sent_bytes=%" PRIu64 ",received_bytes=%" PRIu64
                  ",sole_partitions=%u,needed_by_home=%s",
                  count++, name, nodes, atomic_load(&site->reachable), atomic_load(&site->behind_us) / 1000,
                  atomic_load(&site->behind_changes), atomic_load(&site->trip_us),
                  atomic_load(&site->sent_bytes), atomic_load(&site->received_bytes),
                  atomic_load(&site->sole_partitions), atomic_load(&site->is_needed_by_home) ? "yes" : "no");
    }
}

static void cluster_id(struct buffer *out, const char *name, bool exists, uint64_t id)
{
    if (exists)
        info_line(out, "%s:%016" PRIx64, name, id);
    else
        info_line(out, "%s:", name);
}

void info_identity(const struct snapshot *s, struct buffer *out)
{
    const struct cluster *cluster = s->node->cluster;
    const bool is_member = atomic_load(&cluster->identity.stage) == FOUNDING_MEMBER;
    const bool is_split = atomic_load(&cluster->identity.split_since_us) != 0;
    char wait[IDENTITY_WAIT_TEXT];
    cluster_id(out, "cluster_id", is_member, atomic_load(&cluster->timeline));
    cluster_id(out, "cluster_other_id", is_split, atomic_load(&cluster->identity.other_id));
    info_line(out, "cluster_waits_for:%s", identity_describe_wait(cluster, wait));
}

void info_home(const struct snapshot *s, struct buffer *out)
{
    char voters[3 * ORIGIN_NODES] = "";
    size_t len = 0;
    for (uint64_t left = atomic_load(&s->node->cluster->home.voters); left; left &= left - 1)
        len += (size_t)snprintf(voters + len, sizeof voters - len, len ? ",%d" : "%d", __builtin_ctzll(left));
    info_text(out, "cluster_home_voters", voters);
    struct home_text keys;
    const bool are_moving = home_patterns(&s->node->cluster->home, &keys, NULL);
    info_line(out, "cluster_home_keys:%.*s", (int)keys.len, keys.bytes);
    info_unsigned(out, "cluster_home_keys_moving", are_moving);
}

/* ---- commands ---- */

void info_commands(const struct snapshot *s, struct buffer *out)
{
    for (uint16_t id = 0; id < command_count(); id++) {
        const struct command_stats *stats = &s->report->commands[id];
        if (!stats->calls && !stats->rejected && !stats->failed) continue;
        info_line(out,
                  "cmdstat_%s:calls=%" PRIu64 ",usec=%" PRIu64 ",usec_per_call=%.2f,rejected_calls=%" PRIu64
                  ",failed_calls=%" PRIu64,
                  command_at(id)->full_name, stats->calls, stats->ns / 1000,
                  stats->calls ? (double)stats->ns / 1000 / (double)stats->calls : 0, stats->rejected,
                  stats->failed);
    }
}

/* An error code is part of a line: whatever could end its field is shown as '_'. */
static const char *safe(const char *code, char out[STATS_ERROR_LEN_MAX])
{
    size_t i = 0;
    for (; code[i]; i++) out[i] = strchr("#:\r\n", code[i]) ? '_' : code[i];
    out[i] = 0;
    return out;
}

void info_errors(const struct snapshot *s, struct buffer *out)
{
    char code[STATS_ERROR_LEN_MAX];
    for (uint32_t i = 0; i < s->report->errors.kinds; i++) {
        const struct error_count *error = &s->report->errors.items[i];
        info_line(out, "errorstat_%s:count=%" PRIu64, safe(error->code, code), error->count);
    }
}

void info_percentiles(const struct snapshot *s, struct buffer *out)
{
    const struct config *config = s->config;
    if (!config->latency_tracking) return;
    for (uint16_t id = 0; id < command_count(); id++) {
        const struct histogram *latency = s->report->commands[id].latency;
        if (!latency || !latency->count) continue;
        BUFFER_APPEND_LITERAL(out, "latency_percentiles_usec_");
        buffer_append(out, command_at(id)->full_name, command_at(id)->full_name_len);
        for (int i = 0; i < config->latency_percentile_count; i++) {
            char text[64];
            double percent = config->latency_percentiles[i];
            int len = snprintf(text, sizeof text, "%cp%.12g=%.3f", i ? ',' : ':', percent,
                               (double)histogram_percentile(latency, percent) / 1000);
            buffer_append(out, text, (size_t)len);
        }
        BUFFER_APPEND_LITERAL(out, "\r\n");
    }
}

/* ---- keys ---- */

void info_databases(const struct snapshot *s, struct buffer *out)
{
    for (int db = 0; db < s->report->database_count; db++) {
        const struct report_database *database = &s->report->databases[db];
        if (database->keys)
            info_line(out, "db%d:keys=%" PRIu64 ",expires=%" PRIu64 ",avg_ttl=%" PRIu64 ",subexpiry=%" PRIu64,
                      db, database->keys, database->expires,
                      report_average_ttl_ms(database, s->now_us / 1000), database->timed_hashes);
    }
}

/* The label of a bin: the least length in it. */
static void bin_label(int bin, char text[16])
{
    static const char units[] = "\0KMGTP";
    int power = bin - 1, unit = power > 0 ? power / 10 : 0;
    if (bin == 0)
        strcpy(text, "0");
    else
        snprintf(text, 16, "%d%.1s", 1 << (power - 10 * unit), &units[unit]);
}

void info_sizes(const struct snapshot *s, struct buffer *out)
{
    static const struct {
        enum item_type type;
        const char *name;
    } kinds[] = {{ITEM_STRING, "strings_sizes"},
                 {ITEM_LIST, "lists_items"},
                 {ITEM_SET, "sets_items"},
                 {ITEM_ZSET, "zsets_items"},
                 {ITEM_HASH, "hashes_items"}};
    if (s->report->sizes_left_out) { /* too many keys to look at, unless INFO keysizes asks for it */
        info_line(out, "keysizes_left_out:1");
        return;
    }
    for (int db = 0; db < s->report->database_count; db++) {
        for (size_t k = 0; k < sizeof kinds / sizeof kinds[0]; k++) {
            const uint64_t *bins = s->report->sizes[db].bins[kinds[k].type];
            char line[1024], label[16];
            size_t n = 0;
            for (int bin = 0; bin < REPORT_SIZE_BINS; bin++) {
                if (!bins[bin]) continue;
                bin_label(bin, label);
                n += (size_t)snprintf(line + n, sizeof line - n, "%c%s=%" PRIu64, n ? ',' : ':', label,
                                      bins[bin]);
            }
            if (n) info_line(out, "db%d_distrib_%s%s", db, kinds[k].name, line);
        }
    }
}

static void info_module(struct buffer *out, const char *name, unsigned version)
{
    info_line(out, "module:name=%s,ver=%u,api=1,filters=0,usedby=[],using=[],options=[]", name, version);
}

void info_modules(const struct snapshot *s, struct buffer *out)
{
    for (int code = 0; code < ITEM_TYPE_COUNT; code++) {
        const struct value_type *type = value_type_of(code);
        if (type->module_name) info_module(out, type->module_name, type->module_version);
    }
    info_module(out, "search", COMMAND_SEARCH_VERSION);
}
