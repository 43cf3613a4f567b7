/* Shrinks a run with applications into a scenario: it leaves out settings and lines of the script, for as long
 * as the run fails in the same way. See hunt.h. */
#include "sim/hunt.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

struct shrinking {
    struct run_options options;
    struct fault_script script;
    struct run_result result;
    int verdict, tries; /* of hunt_try() */
};

static bool still_fails(struct shrinking *s, const struct run_options *options)
{
    struct run_result result;
    s->tries++;
    if (hunt_try(options, &result) != s->verdict) return false;
    s->result = result;
    return true;
}

/* Tries without `count` words of the settings, from the one at `at` on. Returns where the next word is. */
static size_t drop_settings(struct shrinking *s, size_t at, int count)
{
    struct run_options fewer = s->options;
    char *text = fewer.plan.settings;
    size_t end = at;
    for (; count && text[end]; count--) {
        end += strcspn(text + end, " ");
        end += strspn(text + end, " ");
    }
    memmove(text + at, text + end, strlen(text + end) + 1);
    if (!still_fails(s, &fewer)) return end;
    s->options = fewer;
    return at;
}

static void shrink_settings(struct shrinking *s, int chunk)
{
    for (size_t at = 0; s->options.plan.settings[at];) at = drop_settings(s, at, chunk);
}

/* From the end, since a finding makes all later lines useless. */
static void shrink_lines(struct shrinking *s, int chunk)
{
    for (int end = s->script.count; end > 0; end -= chunk) {
        const struct fault_script before = s->script;
        const int from = end > chunk ? end - chunk : 0;
        memmove(s->script.lines + from, before.lines + end,
                (size_t)(before.count - end) * sizeof *before.lines);
        s->script.count -= end - from;
        if (!still_fails(s, &s->options)) s->script = before;
    }
}

static void print_scenario(const struct shrinking *s)
{
    const struct finding *finding = &s->result.finding;
    const struct plan_options *plan = &s->options.plan;
    int waited_ms = 0;
    printf("# %s: %.*s\n", s->verdict == ORACLES ? "crash" : oracle_names[s->verdict],
           (int)strcspn(finding->complaint, "\n"), finding->complaint);
    printf("options --plain --seed %" PRIu64, plan->seed);
    for (int i = 0; i < plan->only_count; i++)
        if (!fault_script_draws(plan->only[i]) || strstr(plan->settings, "noise"))
            printf(" --only %s", plan->only[i]);
    for (int i = 0; i < plan->without_count; i++) printf(" --no-faults %s", plan->without[i]);
    if (plan->plot) printf(" --plot %s", plan->plot);
    if (plan->has_pieces) printf(" --pieces");
    printf("\nset %s\n", plan->settings);
    for (int i = 0; i <= s->script.count; i++) {
        const char *line = i < s->script.count ? s->script.lines[i] : NULL;
        if (line && !strncmp(line, "wait ", 5)) {
            waited_ms += (int)strtol(line + 5, NULL, 10);
            continue;
        }
        if (waited_ms) printf("wait %d\n", waited_ms);
        if (line) printf("%s\n", line);
        waited_ms = 0;
    }
}

int hunt_shrink_script(const struct hunt_options *hunt)
{
    struct shrinking s = {.options = hunt->run};
    struct plan plan, plain;
    plan_draw(&plan, &s.options.plan);
    if (s.options.script)
        s.script = *s.options.script;
    else
        fault_script_draw(&s.script, &plan, &s.options.plan);
    s.options.script = &s.script;
    s.options.plan.preset = preset_find("plain");
    plan_draw(&plain, &(struct plan_options){.preset = s.options.plan.preset});
    /* These only steer the drawing of the script. */
    plan.settings.rounds = plain.settings.rounds;
    plan.settings.round_ms = plain.settings.round_ms;
    plan.settings.faults = plain.settings.faults;
    plan.settings.gap_ms = plain.settings.gap_ms;
    plan.settings.longest_ms = plain.settings.longest_ms;
    plan.settings.variety = plain.settings.variety;
    settings_describe(&plan.settings, s.options.plan.settings);
    s.verdict = hunt_try(&s.options, &s.result);
    if (s.verdict < 0) {
        printf("every oracle held: nothing to shrink\n");
        return 0;
    }
    shrink_settings(&s, 3);
    for (int chunk = s.script.count / 2; chunk > 1; chunk /= 2) shrink_lines(&s, chunk);
    shrink_settings(&s, 1);
    shrink_lines(&s, 1);
    fprintf(stderr, "shrunk in %d runs\n", s.tries);
    print_scenario(&s);
    return 1;
}
