/* A script: the faults of a run as lines of text, which a seed draws or a scenario file lists.
 *
 *     wait 300
 *     cut home all 4000
 *
 * A line is a verb of faults.c and its arguments. A script is complete before the run begins, so shrinking
 * can leave out any line. It still aims: it names nodes by their role, and can wait for a state. */
#ifndef WEFT_SIM_NEMESIS_SCRIPT_H
#define WEFT_SIM_NEMESIS_SCRIPT_H

#include "sim/plan/plan.h"

#define SCRIPT_LINES_MAX 2048
#define SCRIPT_VERBS_MAX 48

struct run;

struct fault_script {
    int count;
    const char *lines[SCRIPT_LINES_MAX]; /* never freed */
};

/* ---- script.c ---- */
void fault_script_draw(struct fault_script *script, const struct plan *plan,
                       const struct plan_options *options);
bool fault_script_draws(const char *name); /* a kind of fault, for --only and --no-faults */
void fault_script_print_kinds(void);

/* ---- faults.c ---- */
const char *faults_check(const char *line, bool has_apps); /* NULL, or what is wrong with it */
void faults_play(struct run *run, const char *line);
const char *faults_verb(int index); /* NULL after the last */
void faults_print_help(void);

#endif
