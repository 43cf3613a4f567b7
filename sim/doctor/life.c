/* What a healthy node lives through, also while an incident goes on; see ward.h. Much of it looks a little like
 * one: a favourite key, a full cache, keys that expire all the time, a connection for each request, errors
 * that are expected, distant nodes, and *hiccups*, which pass before anybody would call. */
#include "sim/doctor/ward.h"

#include <inttypes.h>

#define HICCUP_RATE 0.15 /* a second */

static bool one_in(struct ward *ward, int count)
{
    return ward_draw(ward, 1, count) == 1;
}

void life_draw(struct ward *ward)
{
    struct ward_plan *plan = &ward->plan;
    plan->nodes = one_in(ward, 8) ? ward_draw(ward, 2, 3) : 1;
    plan->shards = ward_draw(ward, 1, 4);
    plan->callers = ward_draw(ward, 2, WARD_CALLERS_MAX);
    plan->keys = ward_draw(ward, 1500, 6000);
    plan->value_bytes = ward_draw_scale(ward, 10, 500);
    plan->rate = one_in(ward, 20) ? ward_draw(ward, 0, 3) : ward_draw_scale(ward, 30, 600);
    plan->write_percent = ward_draw(ward, 2, 40);
    plan->command_us = ward_draw_scale(ward, 20, 800);
    plan->skew = ward_draw(ward, WARD_UNIFORM, WARD_ONE_QUEUE);
    plan->log = one_in(ward, 2) ? WARD_NO_LOG : ward_draw(ward, WARD_EVERYSEC, WARD_ALWAYS);
    plan->archive_s = one_in(ward, 6) ? ward_draw_scale(ward, 1, 20) : 0;
    plan->is_full = one_in(ward, 6);
    plan->session_rate = one_in(ward, 3) ? ward_draw(ward, 10, 100) : 0;
    plan->churn_rate = one_in(ward, 8) ? ward_draw_scale(ward, 10, 300) : 0;
    plan->stolen_percent = one_in(ward, 3) ? ward_draw(ward, 1, 12) : 0;
    plan->has_large_key = one_in(ward, 4);
    plan->reads_ranges = one_in(ward, 2);
    /* Without another draw, so that those of sim/seeds.txt stay what they are. */
    plan->error_percent = plan->keys % 6 ? 0 : 1 + plan->keys / 6 % 30;
    plan->distance_us = plan->keys / 6 % 2 ? 30 * plan->keys : 0;
}

void life_settle(struct ward *ward)
{
    struct ward_plan *plan = &ward->plan;
    if (plan->nodes > 1) {
        plan->archive_s = 0;
        plan->is_full = false;
        plan->keys /= 4;
        if (plan->shards > 2) plan->shards = 2;
    }
    /* Buffers of clients must be small beside the data, as in life. */
    if (plan->is_full) plan->value_bytes = ward_draw(ward, 1000, 2000);
    /* One key may have half of all calls where that is no load to speak of. */
    if (plan->skew == WARD_ONE_QUEUE && plan->rate * plan->command_us > 60000) plan->skew = WARD_ZIPF;
}

static void make_weather(struct ward *ward)
{
    const struct ward_plan *plan = &ward->plan;
    struct io_world *first = ward->nodes[0].world;
    ward->nodes[0].stolen_percent = plan->stolen_percent;
    io_sim_clock_drift(first, ward_draw(ward, -500, 500));
    if (one_in(ward, 3)) io_sim_fault_set(ward->world, IO_SIM_NET_LOSS, 1000);
    if (one_in(ward, 2)) {
        io_sim_fault_set_value(ward->world, IO_SIM_DISK_LATENCY, plan->log == WARD_ALWAYS ? 8000 : 100000);
        io_sim_fault_set_node(first, IO_SIM_DISK_LATENCY, (uint32_t)ward_draw(ward, 1, 100) * 10000);
    }
    if (plan->distance_us) io_sim_fault_set_value(ward->world, IO_SIM_NET_REORDER, plan->distance_us);
    for (int i = 1; i < plan->nodes && plan->distance_us; i++)
        io_sim_fault_set_node(ward->nodes[i].world, IO_SIM_NET_REORDER, 1000000);
    if (ward->store && one_in(ward, 2))
        io_sim_fault_set_node(ward->store_world, IO_SIM_STORE_ERROR_503, 50000);
}

void life_begin(struct ward *ward)
{
    const struct ward_plan *plan = &ward->plan;
    for (int i = 0; i < plan->nodes; i++) ward->admins[i] = caller_open(ward, i);
    for (int i = 0; i < plan->callers; i++) ward->callers[i] = caller_open(ward, i % plan->nodes);
    ward->slow_reader = caller_open(ward, 0);
    struct caller *admin = ward->admins[0];
    caller_say(admin, "DEBUG POPULATE %d key %d", plan->keys, plan->value_bytes);
    if (plan->has_large_key)
        caller_say(admin, "SETRANGE large %d x", ward_draw(ward, 200000, plan->is_full ? 300000 : 3000000));
}

void life_open(struct ward *ward)
{
    ward->charges = true;
    ward->prices[0] = (struct ward_price){"scan", ward_draw(ward, 5000, 40000)};
    if (ward->plan.is_full)
        caller_say(ward->admins[0], "CONFIG SET maxmemory-policy allkeys-lru maxmemory %" PRId64,
                   ward_used_bytes(ward));
    make_weather(ward);
}

void life_ask(struct ward *ward, struct caller *caller)
{
    const struct ward_plan *plan = &ward->plan;
    int key = plan->skew == WARD_ZIPF ? ward_draw_scale(ward, 1, plan->keys - 1)
                                      : ward_draw(ward, 0, plan->keys - 1);
    if (plan->skew == WARD_ZIPF && one_in(ward, 7)) key = 0;
    if (plan->error_percent && ward_draw(ward, 1, 100) <= plan->error_percent)
        caller_say(caller, "XGROUP CREATE events:%d workers $ MKSTREAM", key % 8); /* BUSYGROUP */
    else if (plan->skew == WARD_ONE_QUEUE && one_in(ward, 2)) /* one for all nodes would need a home */
        caller_say(caller, one_in(ward, 3) ? "LPUSH queue%d job" : "RPOP queue%d", caller->node);
    else if (ward_draw(ward, 1, 100) <= plan->write_percent)
        caller_say(caller, "SET key:%d #%d", key, plan->value_bytes);
    else if (one_in(ward, 20))
        caller_say(caller, "MGET key:%d key:%d key:%d", key, key + 1, key + 2);
    else
        caller_say(caller, plan->reads_ranges ? "GETRANGE key:%d 0 -1" : "GET key:%d", key);
}

static void begin_hiccup(struct ward *ward, int64_t now_us)
{
    struct ward_node *first = &ward->nodes[0];
    switch (ward_draw(ward, 0, 8)) {
    case 0: caller_say(ward->callers[0], "SCAN 0"); break;
    case 1: caller_say(ward->admins[0], "BGSAVE"); break;
    case 2: caller_say(ward->admins[0], "CONFIG RESETSTAT"); break;
    case 3: io_sim_clock_step(first->world, ward_draw(ward, -100000, 100000)); break;
    case 4: /* an application starts, and tries its scripts before it loads them */
        for (int i = ward_draw(ward, 50, 250); i > 0; i--) caller_visit(ward);
        for (int i = 0; i < 10; i++) caller_say(ward->callers[0], "EVALSHA %040d 0", i);
        break;
    case 5:
        if (ward->reads_at_us || !ward->plan.has_large_key || !ward->slow_reader->conn) break;
        io_recv_pause(ward->slow_reader->conn);
        caller_say(ward->slow_reader, "GET large");
        ward->reads_at_us = now_us + ward_draw(ward, 100000, 1500000);
        break;
    case 6:
        if (ward->unclog_at_us || ward->plan.nodes == 1 || ward->has_struck) break;
        io_sim_clog(first->world, ward->nodes[1].world, true);
        ward->unclog_at_us = now_us + ward_draw(ward, 100000, 1500000);
        break;
    case 7:
        if (first->stolen_percent != ward->plan.stolen_percent) break;
        first->stolen_percent = 50;
        ward->calm_at_us = now_us + ward_draw(ward, 100000, 700000);
        break;
    default:
        for (int i = ward->plan.rate / 2; i > 0; i--) life_ask(ward, ward->callers[0]);
    }
}

static bool ends(int64_t *at_us, int64_t now_us)
{
    if (!*at_us || now_us < *at_us) return false;
    *at_us = 0;
    return true;
}

void life_tick(struct ward *ward)
{
    const struct ward_plan *plan = &ward->plan;
    int64_t now_us = ward_now_us(ward);
    struct caller *some[] = {ward->callers[ward_draw(ward, 0, plan->callers - 1)],
                             ward->callers[ward_draw(ward, 0, plan->callers - 1)]};
    for (int i = ward_times(ward, plan->rate); i > 0; i--) life_ask(ward, some[i % 2]);
    for (int i = ward_times(ward, plan->session_rate); i > 0; i--)
        caller_say(some[0], "SET session:%" PRIu64 " #50 EX %d", ward->fresh++, ward_draw(ward, 1, 5));
    for (int i = ward_times(ward, plan->is_full ? plan->keys / 1000.0 : 0); i > 0; i--)
        caller_say(some[0], "SET new:%" PRIu64 " #%d", ward->fresh++, plan->value_bytes);
    for (int i = ward_times(ward, plan->churn_rate); i > 0; i--) caller_visit(ward);
    if (ward_times(ward, HICCUP_RATE)) begin_hiccup(ward, now_us);
    if (ends(&ward->reads_at_us, now_us) && ward->slow_reader->conn) io_recv_resume(ward->slow_reader->conn);
    if (ends(&ward->unclog_at_us, now_us)) io_sim_clog(ward->nodes[0].world, ward->nodes[1].world, false);
    if (ends(&ward->calm_at_us, now_us)) ward->nodes[0].stolen_percent = plan->stolen_percent;
}

void life_flush(struct ward *ward)
{
    for (int i = 0; i < ward->plan.callers; i++) caller_flush(ward->callers[i]);
    for (int i = 0; i < ward->plan.nodes; i++) caller_flush(ward->admins[i]);
    caller_flush(ward->slow_reader);
    if (ward->culprit) caller_flush(ward->culprit);
    io_sim_sleep(ward->io, INT64_MAX);
}
