/* A run's world, its time and its output. See fleet.h. */
#include "sim/spread/fleet.h"

#include <stdarg.h>
#include <stdio.h>
#include <unistd.h>

#include "base/crc.h"
#include "io/fiber.h"
#include "sim/spread/caching.h"
#include "sim/spread/home.h"

#define STACK_BYTES  (256 * 1024)
#define TICK_US      20000
#define MOVE_TICK_US 2000  /* while a partition with data moves, */
#define MOVE_US      30000 /* ... which is so long after each step */

static void print_line(const struct fleet *fleet, const char *format, va_list args)
{
    printf("%10.6f ", (double)fleet_now_us(fleet) / 1e6);
    vprintf(format, args);
    printf("\n");
}

void fleet_note(const struct fleet *fleet, const char *format, ...)
{
    va_list args;
    va_start(args, format);
    if (fleet->is_verbose) print_line(fleet, format, args);
    va_end(args);
}

void fleet_note_tag(const struct fleet *fleet, int tag, const char *format, ...)
{
    va_list args;
    va_start(args, format);
    if (fleet->followed && !strcmp(fleet->followed, fleet->tags[tag].name)) print_line(fleet, format, args);
    va_end(args);
}

void fleet_fail(const struct fleet *fleet, const char *oracle, const char *format, ...)
{
    va_list args;
    va_start(args, format);
    printf("FAILED\noracle: %s\n", oracle);
    print_line(fleet, format, args);
    va_end(args);
    fflush(stdout);
    _exit(1);
}

struct fleet *fleet_create(uint64_t seed)
{
    struct fleet *fleet = calloc(1, sizeof *fleet);
    CHECK(fleet);
    fleet->world = io_sim_world_create(seed);
    fleet->fibers = fibers_create(STACK_BYTES);
    CHECK(fleet->fibers);
    prng_seed(&fleet->faults, prng_mix(&seed));
    prng_seed(&fleet->schedule, prng_mix(&seed));
    prng_seed(&fleet->workload, prng_mix(&seed));
    ledger_new_id(fleet); /* 0 stands for none */
    return fleet;
}

static void draw_tags(struct fleet *fleet)
{
    struct bitmap256 used = {0};
    for (struct fleet_tag *tag = fleet->tags; tag < fleet->tags + fleet->plan.tags;) {
        const int len = snprintf(tag->name, sizeof tag->name, "%d", draw_between(&fleet->workload, 100, 999));
        tag->partition = PARTITION_OF_SLOT(key_slot(tag->name, (size_t)len));
        if (bitmap_has(&used, tag->partition)) continue;
        bitmap_add(&used, tag->partition);
        tag++;
    }
}

void fleet_begin(struct fleet *fleet)
{
    draw_tags(fleet);
    io_sim_net_peer_port(fleet->world, 7000);
    FOR_MACHINES(m, fleet) {
        char name[24];
        snprintf(name, sizeof name, "node-%d", (int)(m - fleet->machines));
        m->fleet = fleet;
        m->id = (int)(m - fleet->machines);
        m->world = io_sim_node(fleet->world, name);
        m->start = -1;
        m->caching = fleet->plan.has_caching ? calloc(1, sizeof *m->caching) : NULL;
        CHECK(m->caching || !fleet->plan.has_caching);
        m->is_gone = m->id > fleet->plan.first_nodes;
    }
    FOR_MACHINES(m, fleet)
        if (!m->is_gone) machine_start(m);
}

void fleet_wait(struct fleet *fleet, int ms)
{
    const int64_t until_us = fleet_now_us(fleet) + (int64_t)ms * 1000;
    for (int64_t now_us; (now_us = fleet_now_us(fleet)) < until_us && !fleet->has_met_awaited;) {
        const bool is_moving =
            (fleet->has_clients || fleet->has_caching_load) && now_us < fleet->move.at_us + MOVE_US;
        const int64_t tick_us = now_us + (is_moving ? MOVE_TICK_US : TICK_US);
        if (!fleet->plan.is_standalone) {
            faults_tick(fleet);
            copies_look_at_members(fleet);
        }
        (fleet->home ? home_tick : fleet->plan.has_caching ? caching_tick : clients_tick)(fleet);
        machines_run(fleet, tick_us < until_us ? tick_us : until_us);
    }
}

bool fleet_await(struct fleet *fleet, struct fleet_move move, int most_ms)
{
    fleet->awaited = &move;
    fleet_wait(fleet, most_ms);
    const bool has_met = fleet->has_met_awaited;
    fleet->awaited = NULL;
    fleet->has_met_awaited = false;
    return has_met;
}
