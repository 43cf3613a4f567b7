/* The telemetry actor; see telemetry.h. */
#include "telemetry/telemetry.h"

#include <stdio.h>
#include <stdlib.h>

#include "shard/clients/console.h"
#include "telemetry/recorder.h"
#include "telemetry/snapshot.h"
#include "telemetry/web.h"

#define SETTLE_US   200000 /* behind the whole second: shards with a slow command have handed in, too */
#define RETRY_US    50000
#define COMPLETIONS 64

/* ---- the turn ---- */

static void take_letters(struct telemetry *t)
{
    for (struct letter *letter = inbox_take(&t->door.inbox), *next; letter; letter = next) {
        next = letter->next;
        switch ((enum sample_kind)letter->kind) {
        case SAMPLE_COUNTERS: sample_sum_take(t->samples, letter, &t->config); break;
        }
    }
}

static int64_t disk_free_bytes(struct telemetry *t)
{
    const struct config *config = &t->config;
    if (!t->node->log || !(persist_logs(config) || config->save_count)) return -1;
    return io_disk_free(t->io, config->dir.len ? config->dir.ptr : ".");
}

/* False: there is nothing to make one of yet. */
static bool take_snapshot(struct telemetry *t)
{
    struct sample_total total;
    take_letters(t);
    if (!sample_sum_total(t->samples, &total)) return false;
    struct snapshot *s = t->snapshot = t->room;
    int64_t free_bytes = disk_free_bytes(t);
    snapshot_take(s, t->node, &t->config, total.report, t->io, node_time_us(t->node, t->io));
    s->age_us = snapshot_since_us(s, total.oldest_us);
    s->disk_free_bytes = free_bytes;
    s->latency = total.latency;
    snapshot_choose_timed(s);
    if (t->recorder) recorder_add(t->recorder, s);
    t->counts.snapshots++;
    t->counts.snapshot_us += (uint64_t)(io_monotonic_us(t->io) - t->now_us);
    return true;
}

static void take_completion(struct telemetry *t, const struct io_completion *completion)
{
    if (web_take(t, completion)) return;
    if (t->push && push_take(t->push, completion)) return;
    CHECK(!"a completion that the telemetry actor asked for");
}

int64_t telemetry_lie_down(struct telemetry *t)
{
    int64_t due_us = t->next_snapshot_us;
    if (web_due_us(t) < due_us) due_us = web_due_us(t);
    if (t->push && t->push_due_us < due_us) due_us = t->push_due_us;
    return due_us;
}

/* After the whole process has stood still this actor may be the first to run again: the shards get their
 * time, too. */
static bool is_snapshot_due(struct telemetry *t)
{
    if (t->now_us < t->next_snapshot_us) return false;
    t->is_late = !t->is_late && t->now_us - t->next_snapshot_us > SAMPLE_US / 2;
    t->next_snapshot_us = t->now_us + RETRY_US;
    return !t->is_late;
}

/* False: it has nothing left to send. The shards hand in a last sample when they stop. */
static bool push_turn(struct telemetry *t, bool is_fresh, bool stops)
{
    if (is_fresh) push_sampled(t->push, t->snapshot);
    if (stops && !t->push_stops) push_stop(t->push, take_snapshot(t) ? t->snapshot : NULL);
    t->push_stops = stops;
    t->push_due_us = push_step(t->push);
    return t->push_due_us != INT64_MAX;
}

bool telemetry_get_up(struct telemetry *t, int64_t until_us)
{
    struct io_completion completions[COMPLETIONS];
    int count = io_wait(t->io, until_us, completions, COMPLETIONS);
    t->now_us = io_monotonic_us(t->io);
    for (int i = 0; i < count; i++) take_completion(t, &completions[i]);
    web_step(t);
    scatter_conclude_all(t->node);
    bool is_fresh = is_snapshot_due(t) && take_snapshot(t);
    if (is_fresh) t->next_snapshot_us = (t->now_us / SAMPLE_US + 1) * SAMPLE_US + SETTLE_US;
    bool stops = atomic_load(&t->stop);
    bool pushes = t->push && push_turn(t, is_fresh, stops);
    return !stops || pushes;
}

void telemetry_run(void *telemetry)
{
    while (telemetry_get_up(telemetry, telemetry_lie_down(telemetry))) {
    }
}

/* ---- beginning and ending ---- */

static bool is_wanted(const struct node *node, const struct config *config)
{
    return config->flight_recorder || config->http_port || push_is_wanted(config, node->host.environment);
}

bool telemetry_open(struct node *node, const struct config *config, char *error, size_t error_len)
{
    if (!node->host.telemetry_start || !is_wanted(node, config)) return true;
    int failure = 0;
    struct io *io = node->host.io_create(node->host.context, &failure);
    struct telemetry *t = io ? calloc(1, sizeof *t) : NULL;
    snprintf(error, error_len, "Cannot start telemetry: out of memory or file descriptors");
    if (!t) {
        if (io) node->host.io_destroy(node->host.context, io);
        return false;
    }
    node->telemetry = t;
    node->samples = &t->door;
    t->node = node;
    t->io = t->door.io = io;
    config_copy(&t->config, config);
    t->next_snapshot_us = node->started_monotonic_us + RETRY_US;
    t->samples = sample_sum_create(node, config);
    t->room = malloc(sizeof *t->room);
    if (config->flight_recorder) t->recorder = recorder_create(node->started_monotonic_us);
    if (!t->samples || !t->room || (config->flight_recorder && !t->recorder)) return false;
    if (push_is_wanted(config, node->host.environment)) {
        const struct push_host host = {node->host.context, node->host.environment, node->host.log};
        t->push = push_create(&host, t->io, config, error, error_len);
        if (!t->push) return false;
        node->spans = push_spans(t->push, PUSH_SPANS);
    }
    return true;
}

bool telemetry_start(struct node *node, char *error, size_t error_len)
{
    struct telemetry *t = node->telemetry;
    if (!t) return true;
    if (!web_start(t, error, error_len)) return false;
    t->runs = node->host.telemetry_start(node->host.context, t);
    if (!t->runs) snprintf(error, error_len, "Cannot start the telemetry thread (check `ulimit -u`)");
    return t->runs;
}

void telemetry_stop(struct node *node)
{
    struct telemetry *t = node->telemetry;
    if (!t || !t->runs) return;
    t->runs = false;
    atomic_store(&t->stop, true);
    io_wake(t->io);
    node->host.telemetry_join(node->host.context, t);
}

void telemetry_close(struct node *node)
{
    struct telemetry *t = node->telemetry;
    if (!t) return;
    take_letters(t);
    push_destroy(t->push);
    recorder_destroy(t->recorder);
    sample_sum_destroy(t->samples);
    config_free(&t->config);
    console_end(node, t->io);
    node->host.io_destroy(node->host.context, t->io);
    web_close(t);
    free(t->room);
    free(t);
    node->telemetry = NULL;
    node->samples = NULL;
    node->spans = NULL;
}
