/* What INFO says of a node that follows a master (shard/replica.h): Redis's fields, then weft's own. Tests:
 * test/blackbox/replica_test.py. */
#include "telemetry/info.h"

#include <inttypes.h>

static int64_t seconds_since(const struct info *info, int64_t then_us)
{
    if (!then_us) return -1;
    return info->now_monotonic_us > then_us ? (info->now_monotonic_us - then_us) / 1000000 : 0;
}

static double percent(uint64_t part, uint64_t whole)
{
    return whole ? 100 * (double)part / (double)whole : 0;
}

static void copying(struct info *info, const struct replica_report *r)
{
    info_number(info, "master_sync_total_bytes", r->copy_bytes);
    info_number(info, "master_sync_read_bytes", r->arrived_bytes);
    info_number(info, "master_sync_left_bytes", r->copy_bytes ? r->copy_bytes - r->arrived_bytes : 0);
    info_line(info, "master_sync_perc:%.2f", percent(r->arrived_bytes, r->copy_bytes));
    info_line(info, "master_sync_last_io_seconds_ago:%" PRId64, seconds_since(info, r->heard_us));
}

bool info_replica(struct info *info)
{
    const struct replica_report *r = &info->report->replica;
    const struct config *config = info->config;
    bool is_up = !(r->role & REPLICA_DOWN);
    if (!(r->role & REPLICA_FOLLOWS)) return false;
    info_line(info, "role:slave");
    info_line(info, "master_host:%s", config->master_host);
    info_line(info, "master_port:%" PRId64, config->master_port);
    info_line(info, "master_link_status:%s", is_up ? "up" : "down");
    info_line(info, "master_last_io_seconds_ago:%" PRId64, is_up ? seconds_since(info, r->heard_us) : -1);
    info_number(info, "master_sync_in_progress", r->is_copying);
    info_line(info, "slave_read_repl_offset:%" PRId64, r->read_offset);
    info_line(info, "slave_repl_offset:%" PRId64, r->offset);
    if (r->is_copying) copying(info, r);
    if (!is_up) info_line(info, "master_link_down_since_seconds:%" PRId64, seconds_since(info, r->down_us));
    info_line(info, "slave_priority:%" PRId64, config->replica_priority);
    info_number(info, "slave_read_only", config->replica_read_only);
    info_number(info, "replica_announced", config->replica_announced);
    if (r->why[0]) info_line(info, "master_link_error:%s", r->why);
    info_number(info, "master_link_halted", r->has_halted);
    info_number(info, "master_full_syncs", r->copies);
    info_number(info, "master_partial_syncs", r->resumes);
    info_number(info, "master_functions_left_out", r->left_out);
    return true;
}

void info_replica_loading(struct info *info)
{
    const struct replica_report *r = &info->report->replica;
    int64_t took_us = info->now_monotonic_us - r->loads_us;
    double done = percent(r->loaded_bytes, r->copy_bytes);
    info_line(info, "loading_start_time:%" PRId64, (info->now_us - took_us) / 1000000);
    info_number(info, "loading_total_bytes", r->copy_bytes);
    info_number(info, "loading_rdb_used_mem", 0);
    info_number(info, "loading_loaded_bytes", r->loaded_bytes);
    info_line(info, "loading_loaded_perc:%.2f", done);
    info_line(info, "loading_eta_seconds:%.0f", done > 0 ? (double)took_us / 1e6 * (100 - done) / done : -1);
}
