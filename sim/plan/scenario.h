/* A scenario: a run as a text file.
 *
 *     # What it is about.
 *     options --plain --seed 7        words of the command line
 *     set nodes=3 home=all            the same as --set
 *     catches home_skips_wal          mutants with which it must fail; for test/sim/sim_test.py
 *     cut home all 3000               all other lines are its script (sim/nemesis/script.h)
 *
 * Without a script, the seed draws the faults. */
#ifndef WEFT_SIM_PLAN_SCENARIO_H
#define WEFT_SIM_PLAN_SCENARIO_H

#include "sim/nemesis/script.h"

#define SCENARIO_WORDS_MAX 256

struct scenario {
    const char *path;
    char *words[SCENARIO_WORDS_MAX]; /* like argv; never freed */
    int word_count;
    struct fault_script script;
    int line_numbers[SCRIPT_LINES_MAX];
};

/* Both print what is wrong, and exit with status 2. */
void scenario_read(struct scenario *scenario, const char *path);
void scenario_check(const struct scenario *scenario, bool has_apps);

#endif
