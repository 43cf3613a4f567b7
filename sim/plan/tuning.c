/* Draws of tunable directives: see tuning.h. */
#include "sim/plan/tuning.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "config/config_table.h"
#include "shard/node.h"

#define CHANGES    100 /* in a run, about */
#define SPIN_TURNS 20  /* of one spin at most: each costs real time */

/* The number of shards has faults of its own. */
static bool is_drawn(const struct config_row *row)
{
    return row->flags & CONFIG_FLAG_TUNABLE && row->change == CONFIG_MUTABLE &&
           strcmp(row->name, "shards") != 0;
}

/* Half of the draws are the bounds themselves, and of the others small ones are as likely as large ones. */
static int64_t draw_value(struct run *run, const struct config_row *row)
{
    uint64_t range = row->max - (uint64_t)row->min, spin_us = SPIN_TURNS * (uint64_t)run->plan.turn_cost_us;
    if (strcmp(row->name, "spin-us") == 0 && range > spin_us) range = spin_us;
    switch (prng_below(&run->tuning, 4)) {
    case 0: return row->min;
    case 1: return row->min + (int64_t)range;
    default:
        range >>= prng_below(&run->tuning, 8);
        return row->min + (int64_t)prng_below(&run->tuning, range + 1);
    }
}

void tuning_draw(struct run *run, struct config *config)
{
    for (const struct config_row *row = config_rows; row < config_rows + config_row_count; row++) {
        char text[24], reason[CONFIG_ERROR_MAX];
        if (!is_drawn(row) || prng_below(&run->tuning, 3) == 0) continue;
        int len = snprintf(text, sizeof text, "%" PRId64, draw_value(run, row));
        CHECK(config_row_set(config, row, &(struct slice){text, (size_t)len}, 1, reason));
    }
}

/* In place of the policy of gather-clients, which needs real CPU times. 0 spreads the clients over all shards. */
static void gather_at_random(struct node *node, int64_t now_us)
{
    atomic_store(&node->gathered_shards, (uint16_t)(now_us % (atomic_load(&node->shard_count) + 1)));
}

struct process *tuning_next(struct run *run, char line[TUNING_LINE_MAX])
{
    int64_t now_us = run_now_us(run);
    if (now_us < run->next_tuning_us) return NULL;
    run->next_tuning_us =
        now_us + 1 + (int64_t)prng_below(&run->tuning, (uint64_t)(2 * run->plan.duration_us / CHANGES) + 1);
    const struct config_row *row;
    do {
        row = &config_rows[prng_below(&run->tuning, config_row_count)];
    } while (!is_drawn(row));
    snprintf(line, TUNING_LINE_MAX, "CONFIG SET %s %" PRId64, row->name, draw_value(run, row));
    struct process *process = &run->processes[prng_below(&run->tuning, (uint64_t)run->plan.nodes)];
    if (process->up && process->node) gather_at_random(process->node, now_us);
    return process->up ? process : NULL;
}
