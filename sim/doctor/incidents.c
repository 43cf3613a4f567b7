/* What goes wrong, each in several ways and sizes; see ward.h. An incident acts as the world would: through
 * clients, the network, the disk, the clock and the CPUs. It knows nothing of what DOCTOR looks at. */
#include "sim/doctor/ward.h"

#include <inttypes.h>
#include <stdio.h>

#include "sim/s3/server.h"

static void name_key(struct ward *ward, const char *prefix)
{
    snprintf(ward->subject, sizeof ward->subject, "%s:%d", prefix, ward_draw(ward, 0, 99999));
}

static bool is_due(struct ward *ward)
{
    if (ward_now_us(ward) < ward->next_us) return false;
    ward->next_us = ward_now_us(ward) + ward->every_us;
    return true;
}

/* ---- what they need ---- */

static void fit_alone(struct ward *ward)
{
    ward->plan.nodes = 1;
}

static void fit_roomy(struct ward *ward)
{
    ward->plan.nodes = 1;
    ward->plan.is_full = false;
}

static void fit_full(struct ward *ward)
{
    ward->plan.nodes = 1;
    ward->plan.is_full = true;
}

static void fit_writes(struct ward *ward)
{
    if (ward->plan.rate * ward->plan.write_percent < 1000) ward->plan.session_rate = ward_draw(ward, 10, 30);
}

static void fit_log(struct ward *ward)
{
    fit_alone(ward);
    fit_writes(ward);
    if (!ward->plan.log) ward->plan.log = ward_draw(ward, WARD_EVERYSEC, WARD_ALWAYS);
}

static void fit_archive(struct ward *ward)
{
    fit_alone(ward);
    fit_writes(ward);
    ward->plan.archive_s = ward_draw(ward, 1, 5);
}

static void fit_cluster(struct ward *ward)
{
    fit_writes(ward);
    ward->plan.nodes = ward_draw(ward, 2, 3);
}

static void fit_busy(struct ward *ward)
{
    if (ward->plan.rate < 30) ward->plan.rate = 30;
}

/* ---- keys and commands ---- */

/* By its traffic, by its calls (writes or reads), or by what each of them costs. */
enum heat { HEAT_WIDE, HEAT_WRITTEN, HEAT_READ, HEAT_DEAR, HEATS };

static void fit_hot(struct ward *ward)
{
    fit_alone(ward);
    if (ward->variant % HEATS == HEAT_WIDE) ward->plan.is_full = false;
    if (ward->variant % HEATS != HEAT_DEAR) ward->plan.command_us = ward_draw(ward, 2, 40);
}

static void heat_key(struct ward *ward)
{
    enum heat heat = ward->variant % HEATS;
    int bytes = heat == HEAT_WIDE ? ward_draw(ward, 100000, 250000) : 20;
    name_key(ward, "hot");
    caller_say(ward->culprit, "SET %s #%d", ward->subject, bytes);
    ward->prices[1] = (struct ward_price){"bitcount", ward_draw(ward, 500, 5000)};
    if (heat == HEAT_WIDE)
        ward->rate = ward_draw(ward, 15000000, 30000000) / bytes;
    else if (heat == HEAT_DEAR)
        ward->rate = ward_draw(ward, 200000, 600000) / (int)ward->prices[1].us;
    else
        ward->rate = ward_draw(ward, 7000, 15000);
}

static void keep_key_hot(struct ward *ward)
{
    static const char *const lines[HEATS] = {"GET %s", "SET %s #20", "GET %s", "BITCOUNT %s"};
    struct caller *caller = ward->callers[ward_draw(ward, 0, ward->plan.callers - 1)];
    for (int i = ward_times(ward, ward->rate); i > 0; i--)
        caller_say(caller, lines[ward->variant % HEATS], ward->subject);
}

static void add_elements(struct ward *ward, const char *command, int count)
{
    for (int done = 0; done < count;) {
        char words[12000];
        for (int n = 0, end = done + 1000; done < end; done++) n += sprintf(words + n, " e%d", done);
        caller_say(ward->culprit, "%s %s%s", command, ward->subject, words);
    }
}

static void grow_key(struct ward *ward)
{
    name_key(ward, "big");
    ward->next_us = INT64_MAX;
    if (ward->variant % 3 == 0) {
        caller_say(ward->culprit, "SETRANGE %s %d x", ward->subject, ward_draw(ward, 10000000, 20000000));
    } else if (ward->variant % 3 == 1) {
        add_elements(ward, "RPUSH", ward_draw(ward, 120000, 200000));
    } else { /* a smaller one that somebody reads whole */
        add_elements(ward, "SADD", ward_draw(ward, 15000, 40000));
        ward->prices[1] = (struct ward_price){"smembers", ward_draw(ward, 60000, 400000)};
        ward->every_us = ward_draw(ward, 1000000, 3000000);
        ward->next_us = 0;
    }
}

static void read_big_key(struct ward *ward)
{
    if (is_due(ward)) caller_say(ward->culprit, "SMEMBERS %s", ward->subject);
}

static const struct {
    const char *name, *line;
} dear[] = {{"keys", "KEYS nothing:*"},
            {"sunionstore", "SUNIONSTORE all some others"},
            {"sort", "SORT ranks"},
            {"zrangebyscore", "ZRANGEBYSCORE board -inf +inf"}};

static void slow_down(struct ward *ward)
{
    const char *name = dear[ward->variant % ARRAY_LEN(dear)].name;
    ward->prices[1] = (struct ward_price){name, ward_draw_scale(ward, 50000, 2000000)};
    bool is_once = ward->prices[1].us > 500000 && ward_draw(ward, 0, 1);
    ward->every_us = is_once ? 1000 * SECOND_US : ward->prices[1].us * ward_draw(ward, 2, 20);
    snprintf(ward->subject, sizeof ward->subject, "%s", name);
}

static void call_slowly(struct ward *ward)
{
    if (is_due(ward)) caller_say(ward->culprit, "%s", dear[ward->variant % ARRAY_LEN(dear)].line);
}

/* ---- clients ---- */

static void stop_reading(struct ward *ward)
{
    io_local_address(ward->culprit->conn, ward->subject);
    io_recv_pause(ward->culprit->conn);
    ward->rate = ward_draw(ward, 10, 60);
    if (ward->variant % 3 == 0)
        caller_say(ward->culprit, "SET page #10000");
    else
        caller_say(ward->culprit, "SUBSCRIBE news");
    if (ward->variant % 3 != 2) return;
    caller_say(ward->admins[0], "CONFIG SET client-output-buffer-limit pubsub_200000_0_0");
    ward->subject[0] = 0; /* it is gone when somebody asks */
}

static void feed_reader(struct ward *ward)
{
    for (int i = ward_times(ward, ward->rate); i > 0; i--)
        if (ward->variant % 3 == 0)
            caller_say(ward->culprit, "GET page");
        else
            caller_say(ward->admins[0], "PUBLISH news #10000");
}

static void fit_storm(struct ward *ward)
{
    fit_roomy(ward);
    ward->plan.churn_rate /= 4;
    if (ward->plan.command_us > 400) ward->plan.command_us = 400;
}

static void begin_storm(struct ward *ward)
{
    ward->rate = ward_draw(ward, 500, 1500);
    if (ward->variant % 3 == 0)
        caller_say(ward->admins[0], "CONFIG SET maxclients %d", ward_draw(ward, 300, 1000));
}

static void storm(struct ward *ward)
{
    for (int i = ward_times(ward, ward->rate); i > 0; i--)
        if (ward->variant % 3 == 0)
            caller_open(ward, 0);
        else
            caller_visit(ward);
}

static void begin_leak(struct ward *ward)
{
    ward->rate = ward_draw(ward, 15, 50);
    caller_say(ward->admins[0], "CONFIG SET maxclients %d", ward_draw(ward, 100, 300));
}

static void leak(struct ward *ward)
{
    for (int i = ward_times(ward, ward->rate); i > 0; i--) caller_open(ward, 0);
}

static void pause_clients(struct ward *ward)
{
    caller_say(ward->admins[0], "CLIENT PAUSE 60000 %s", ward->variant % 2 ? "WRITE" : "ALL");
}

static void fit_overload(struct ward *ward)
{
    fit_alone(ward);
    ward->plan.skew = WARD_UNIFORM;
    ward->plan.command_us = ward_draw(ward, 500, 900);
    ward->plan.stolen_percent = 0;
}

static void begin_overload(struct ward *ward)
{
    ward->rate = ward_draw(ward, 950000, 1050000) / ward->plan.command_us;
}

static void overload(struct ward *ward)
{
    for (int i = ward_times(ward, ward->rate); i > 0; i--) life_ask(ward, ward->culprit);
}

/* ---- errors ---- */

static const struct {
    const char *change, *line; /* an operator's, after which the application's is refused */
} refusals[] = {{"CONFIG SET min-replicas-to-write 1", "SET order #20"},
                {"ACL SETUSER default -lpush", "LPUSH orders #20"},
                {"ACL SETUSER shop on >new", "AUTH shop old"},
                {"SCRIPT FLUSH", "EVALSHA e0e1f9fabfc9d4800c877a703b823ac0578ff8db 0"}};

static void begin_refusals(struct ward *ward)
{
    ward->rate = ward_draw_scale(ward, 10, 200);
    caller_say(ward->admins[0], "%s", refusals[ward->variant % ARRAY_LEN(refusals)].change);
}

static void be_refused(struct ward *ward)
{
    for (int i = ward_times(ward, ward->rate); i > 0; i--)
        caller_say(ward->culprit, "%s", refusals[ward->variant % ARRAY_LEN(refusals)].line);
}

static void fit_release(struct ward *ward)
{
    ward->plan.error_percent /= 10;
}

static void release_defect(struct ward *ward)
{
    ward->rate = 30 + (ward->plan.rate + ward->plan.churn_rate + ward->plan.session_rate) *
                          ward_draw(ward, 20, 60) / 100;
}

static void fail(struct ward *ward)
{
    for (int i = ward_times(ward, ward->rate); i > 0; i--)
        caller_say(ward->culprit, ward->variant % 2 ? "HGET key:%d name" : "JSON.GET key:%d",
                   ward_draw(ward, 0, ward->plan.keys - 1));
}

/* ---- memory ---- */

static void begin_flood(struct ward *ward)
{
    ward->rate = ward->plan.keys * ward_draw(ward, 3, 15) / 100;
}

static void flood(struct ward *ward)
{
    for (int i = ward_times(ward, ward->rate); i > 0; i--)
        caller_say(ward->culprit, "SET new:%" PRIu64 " #1500", ward->fresh++);
}

static void limit_memory(struct ward *ward)
{
    begin_flood(ward);
    ward->plan.session_rate *= ward->variant % 2; /* else they could be evicted */
    caller_say(ward->admins[0], "CONFIG SET maxmemory-policy %s maxmemory %" PRId64,
               ward->variant % 2 ? "noeviction" : "volatile-lru",
               ward_used_bytes(ward) + ward->rate * 1500 * ward_draw(ward, 1, 10));
}

/* A release has lost the EX of its SET. The limit is some minutes away. */
static void forget_ttl(struct ward *ward)
{
    ward->rate = ward_draw(ward, 100, 300);
    caller_say(ward->admins[0], "CONFIG SET maxmemory-policy %s maxmemory %" PRId64,
               ward->variant % 2 ? "noeviction" : "volatile-lru",
               ward_used_bytes(ward) + (int64_t)ward->rate * 1500 * ward_draw(ward, 100, 3000));
}

static void fit_consumer(struct ward *ward)
{
    fit_roomy(ward);
    ward->plan.command_us = ward_draw(ward, 2, 40);
}

static void forget_ack(struct ward *ward)
{
    name_key(ward, "jobs");
    ward->rate = ward_draw(ward, 1000, 3000);
    caller_say(ward->culprit, "XGROUP CREATE %s workers $ MKSTREAM", ward->subject);
}

static void consume(struct ward *ward)
{
    for (int i = ward_times(ward, ward->rate); i > 0; i--)
        caller_say(ward->culprit, "XADD %s * job #10", ward->subject);
    caller_say(ward->culprit, "XREADGROUP GROUP workers first STREAMS %s >", ward->subject);
}

static void give_deadlines(struct ward *ward)
{
    int64_t in_ms = (ward->strikes_at_us - ward_now_us(ward)) / 1000;
    int spread_ms = ward_draw_scale(ward, 1, 10000);
    for (int i = ward->plan.keys * ward_draw(ward, 80, 200) / 100; i > 0; i--)
        caller_say(ward->admins[0], "SET page:%d #50 PX %" PRId64, i, in_ms + ward_draw(ward, 0, spread_ms));
}

static void flush(struct ward *ward)
{
    caller_say(ward->culprit, ward->variant % 2 ? "FLUSHALL" : "FLUSHDB ASYNC");
}

static void let_be(struct ward *ward) {}

/* ---- the machine ---- */

static void fill_disk(struct ward *ward)
{
    io_sim_disk_resize(ward->nodes[0].world, ward->variant % 3 ? 1 : ward_draw(ward, 20000000, 50000000));
}

static void break_disk(struct ward *ward)
{
    static const enum io_sim_fault faults[] = {IO_SIM_DISK_WRITE_ERROR, IO_SIM_DISK_READ_ONLY,
                                               IO_SIM_DISK_SYNC_ERROR};
    io_sim_fault_set_node(ward->nodes[0].world, faults[ward->variant % ARRAY_LEN(faults)], 1000000);
}

static void slow_disk(struct ward *ward)
{
    bool is_slight = ward->plan.log == WARD_ALWAYS && ward->variant % 2;
    io_sim_fault_set_value(ward->world, IO_SIM_DISK_LATENCY,
                           is_slight ? ward_draw(ward, 60000, 500000)
                                     : ward_draw_scale(ward, 2000000, 100000000));
    io_sim_fault_set_node(ward->nodes[0].world, IO_SIM_DISK_LATENCY, 1000000);
}

static void starve(struct ward *ward)
{
    ward->calm_at_us = 0;
    if (ward->variant % 3 == 0)
        ward->nodes[0].process->paused_until_us = ward_now_us(ward) + ward_draw(ward, 2500000, 10000000);
    else
        ward->nodes[0].stolen_percent = ward_draw(ward, 60, 95);
}

static void step_clock_of(struct ward *ward, int node)
{
    io_sim_clock_step(ward->nodes[node].world,
                      ward_draw_scale(ward, 2, 86400) * (ward->variant % 2 ? SECOND_US : -SECOND_US));
}

static void step_clock(struct ward *ward)
{
    step_clock_of(ward, 0);
}

/* ---- others ---- */

static struct ward_node *choose_peer(struct ward *ward)
{
    ward->subject_node = ward_draw(ward, 2, ward->plan.nodes);
    return &ward->nodes[ward->subject_node - 1];
}

static void step_peers_clock(struct ward *ward)
{
    step_clock_of(ward, (int)(choose_peer(ward) - ward->nodes));
}

static void lose_store(struct ward *ward)
{
    static const enum io_sim_fault faults[] = {IO_SIM_STORE_ERROR_503, IO_SIM_STORE_TIMEOUT,
                                               IO_SIM_STORE_EXPIRED_CREDENTIALS};
    if (ward->variant % 4 == 3)
        io_sim_partition(ward->nodes[0].world, ward->store_world, true);
    else
        io_sim_fault_set_node(ward->store_world, faults[ward->variant % 4], 1000000);
}

static void lock_out(struct ward *ward)
{
    object_store_reconfigure(ward->store, ward->variant % 2 ? "bucket" : "renamed",
                             ward->variant % 2 ? "OTHER" : "KEY");
}

static void lose_peer(struct ward *ward)
{
    struct ward_node *peer = choose_peer(ward);
    if (ward->variant % 3 == 0)
        peer->process->paused_until_us = INT64_MAX;
    else if (ward->variant % 3 == 1)
        io_sim_partition(ward->nodes[0].world, peer->world, true);
    else
        io_sim_cut(ward->nodes[0].world, peer->world, true);
}

static void keep_some_keys(struct ward *ward)
{
    for (int i = 0; i < 3; i++) caller_say(ward->admins[0], "SET kept:%d #20", ward->variant + i);
}

/* A difference is reported by the node whose copy is repaired. */
static void lose_keys(struct ward *ward)
{
    struct caller *admin = ward->admins[0];
    for (int i = ward_draw(ward, 0, 2); i >= 0; i--)
        caller_say(admin, "DEBUG LOSE kept:%d", ward->variant + i);
}

static void follow_nobody(struct ward *ward)
{
    caller_say(ward->admins[0], "REPLICAOF application 6379");
}

/* Its clients know that it is one, and only read. */
static void fit_replica(struct ward *ward)
{
    fit_roomy(ward);
    ward->plan.write_percent = ward->plan.session_rate = ward->plan.error_percent = 0;
    if (ward->plan.skew == WARD_ONE_QUEUE) ward->plan.skew = WARD_ZIPF;
    ward->plan.archive_s = 0;
}

const struct incident incidents[] = {
    {"hot-key", fit_hot, NULL, heat_key, keep_key_hot},
    {"big-key", fit_roomy, NULL, grow_key, read_big_key},
    {"slow-command", NULL, NULL, slow_down, call_slowly},
    {"unread-output", NULL, NULL, stop_reading, feed_reader},
    {"connection-storm", fit_storm, NULL, begin_storm, storm},
    {"client-limit", fit_roomy, NULL, begin_leak, leak},
    {"memory-limit", fit_roomy, NULL, limit_memory, flood},
    {"eviction-wave", fit_full, NULL, begin_flood, flood},
    {"expiry-wave", fit_roomy, give_deadlines, let_be, NULL},
    {"disk-full", fit_log, NULL, fill_disk, NULL},
    {"disk-failing", fit_log, NULL, break_disk, NULL},
    {"slow-disk", fit_log, NULL, slow_disk, NULL},
    {"archive-lag", fit_archive, NULL, lose_store, NULL},
    {"peer-lag", fit_cluster, NULL, lose_peer, NULL},
    {"divergence", fit_cluster, keep_some_keys, lose_keys, NULL},
    {"clock-jump", NULL, NULL, step_clock, NULL},
    {"clock-skew", fit_cluster, NULL, step_peers_clock, NULL},
    {"starved-cpu", fit_busy, NULL, starve, NULL},
    {"overload", fit_overload, NULL, begin_overload, overload},
    {"paused", NULL, NULL, pause_clients, NULL},
    {"master-link", fit_replica, NULL, follow_nobody, NULL},
    {"refused-commands", fit_alone, NULL, begin_refusals, be_refused},
    {"error-wave", fit_release, NULL, release_defect, fail},
    {"lost-keys", fit_alone, NULL, flush, NULL},
    {"archive-access", fit_archive, NULL, lock_out, NULL},
    {"unacked-entries", fit_consumer, NULL, forget_ack, consume},
    {"memory-growth", fit_roomy, NULL, forget_ttl, flood},
};
const size_t incident_count = ARRAY_LEN(incidents);
