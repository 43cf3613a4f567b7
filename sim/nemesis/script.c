/* Draws scripts. A seed uses only some kinds of faults, so that these meet each other often. See script.h. */
#include "sim/nemesis/script.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "sim/plan/draw.h"

#define LINE_BYTES 160
#define FEW_FAULTS 5
#define AFTERSHOCK 3    /* after the themes */
#define CHAIN_MAX  3    /* aftershocks in a row */
#define NOTICE_MS  4000 /* from the end of a fault until the nodes have begun to recover */

enum need {
    PEERS = 1 << 0,
    MOVES = 1 << 1, /* partitions may move */
    HOME = 1 << 2,
    PATTERNS = 1 << 3, /* not all keys are home keys */
    ARCHIVE = 1 << 4,
    RECKLESS = 1 << 5,
};

/* In a line, @ stands for the victim, % for any node, & for any set of nodes, $ for a duration that may be
 * long, <N> for a number up to N, and (a|b) for one of these. A semicolon begins another line. */
static const struct kind {
    const char *name;
    unsigned needs;
    int weights[AFTERSHOCK + 1]; /* by the setting `theme`; as an aftershock, in all seeds */
    const char *lines;
} kinds[] = {
    {"join", PEERS, {4, 4, 0}, "join"},
    {"retire", MOVES, {3, 3, 0}, "retire @"},
    {"drain", MOVES, {2, 2, 0}, "drain @"},
    {"factor", MOVES, {4, 4, 0}, "say @ CONFIG SET cluster-replication-factor (1|1|2|2|3|all)"},
    {"reshard", 0, {2, 2, 1}, "say @ CONFIG SET shards (1|2|3)"},
    {"save", 0, {2, 2, 1}, "save @"},
    {"failover", HOME, {3, 2, 1}, "say @ SENTINEL FAILOVER mymaster"},
    {"patterns", PATTERNS, {3, 2, 1}, "say @ CONFIG SET cluster-home-keys h:*(|_mixed:*)"},
    {"crash", 0, {6, 0, 3, 2}, "(kill|kill|kill|power|power|vanish) @ $"},
    {"stop", 0, {3, 0, 2}, "stop @ $"},
    {"blackout", PEERS, {3, 0, 0, 4}, "(kill|power) all <1000>"},
    {"crash-loop", 0, {1, 0, 0}, "crash-loop @ (2|3|5) <1000>"},
    {"roll", PEERS, {2, 0, 0}, "roll"},
    {"wipe", 0, {3, 0, 0, 4}, "wipe @ <4000>"},
    {"die", PEERS, {2, 0, 0}, "die @"},
    {"forget", PEERS, {3, 0, 0}, "forget @ gone"},
    {"forget-living", PEERS | RECKLESS, {3, 0, 0}, "forget @ %"},
    {"cut", PEERS, {4, 0, 0}, "cut @ % $"},
    {"isolate", PEERS, {4, 0, 0, 3}, "(cut|cut|silence) @ all $"},
    {"split", PEERS, {1, 0, 0}, "(cut|silence) & all $"},
    {"silence", PEERS, {3, 0, 0}, "silence @ % $"},
    {"mute", PEERS, {3, 0, 0}, "mute (@ %|@ all|% @|all @) $"},
    {"flap", PEERS, {2, 0, 0}, "mute @ % <2500>;wait <400>;cut @ % <2500>;wait <400>;cut % % <2500>"},
    {"slow", PEERS, {3, 0, 0}, "slow (@ all|all all|all all) (200|400|1000|2000) ($|60000)"},
    {"large-value", 0, {2, 0, 0}, "large-value @ (500|1000|2000)"},
    {"fill", 0, {2, 0, 0}, "fill @ (150|300) $"},
    {"pause", 0, {2, 0, 0}, "pause @ $"},
    {"stall", 0, {2, 0, 0}, "stall @ (0|0|1|2) $"},
    {"disk-full", 0, {2, 0, 0}, "disk-full (@|@|&|all) $"},
    {"clock", 0, {1, 0, 0}, "clock @ (-|)<10000>"},
    {"outage", ARCHIVE, {2, 0, 0}, "outage (@|all) $"},
};

struct drawing {
    struct fault_script *script;
    const struct plan *plan;
    const struct plan_options *options;
    struct prng prng;
    char victim[16];
    int now_ms, end_ms; /* since the round began: roughly; when its last fault ends */
    int lasts_ms;       /* the latest fault, if it may be long */
};

bool fault_script_draws(const char *name)
{
    for (size_t i = 0; i < ARRAY_LEN(kinds); i++)
        if (!strcmp(kinds[i].name, name)) return true;
    return false;
}

void fault_script_print_kinds(void)
{
    for (size_t i = 0; i < ARRAY_LEN(kinds); i++) printf("%s %s", i % 11 ? "" : "\n ", kinds[i].name);
    printf("\n");
}

/* ---- lines ---- */

static int draw_duration(struct drawing *d)
{
    const int longest_ms = d->plan->settings.longest_ms;
    const bool is_long = draw_one_in(&d->prng, 3) != (d->plan->settings.faults < FEW_FAULTS);
    const int ms = is_long ? draw_between(&d->prng, longest_ms * 3 / 4, longest_ms)
                           : draw_length(&d->prng, longest_ms * 2 / 3 + 1);
    if (d->now_ms + ms > d->end_ms) d->end_ms = d->now_ms + ms;
    d->lasts_ms = ms;
    return ms;
}

/* `at` is an opening parenthesis. Returns the character before one of its alternatives. */
static const char *draw_alternative(struct drawing *d, const char *at)
{
    const char *chosen = at;
    for (int count = 1; *at != ')'; at++)
        if (*at == '|' && draw_one_in(&d->prng, ++count)) chosen = at;
    return chosen;
}

/* Appends what the sign at `at` stands for, and returns its last character. */
static const char *expand(struct drawing *d, const char *at, char line[LINE_BYTES])
{
    char *out = line + strlen(line);
    const size_t room = LINE_BYTES - strlen(line);
    switch (*at) {
    case '(': return draw_alternative(d, at);
    case '|':
    case ')': return strchr(at, ')');
    case '<':
        snprintf(out, room, "%d", draw_length(&d->prng, (int)strtol(at + 1, NULL, 10)));
        return strchr(at, '>');
    case '@': snprintf(out, room, "%s", d->victim); break;
    case '%': snprintf(out, room, "%d", draw_between(&d->prng, 1, d->plan->nodes)); break;
    case '&': snprintf(out, room, "%s,%d", d->victim, draw_between(&d->prng, 1, d->plan->nodes)); break;
    case '$': snprintf(out, room, "%d", draw_duration(d)); break;
    default: snprintf(out, room, "%c", *at);
    }
    return at;
}

static void add_lines(struct drawing *d, const char *at)
{
    do {
        char line[LINE_BYTES] = "";
        for (; *at && *at != ';'; at++) at = expand(d, at, line);
        if (d->script->count < SCRIPT_LINES_MAX) d->script->lines[d->script->count++] = strdup(line);
    } while (*at++);
}

static void add_wait(struct drawing *d, int ms)
{
    char line[32];
    snprintf(line, sizeof line, "wait %d", ms);
    add_lines(d, line);
    d->now_ms += ms;
}

/* Chooses the next fault's moment and victim: often in the middle of the recovery from earlier ones. */
static void aim(struct drawing *d)
{
    static const char *const roles[] = {"home", "home", "home", "follower", "other-follower"};
    const struct settings *s = &d->plan->settings;
    const bool is_first = !d->now_ms;
    if (is_first || !draw_one_in(&d->prng, 4)) {
        snprintf(d->victim, sizeof d->victim, "%d", draw_between(&d->prng, 1, d->plan->nodes));
        if (s->home && !draw_one_in(&d->prng, 4))
            snprintf(d->victim, sizeof d->victim, "%s", roles[draw_between(&d->prng, 0, 4)]);
    }
    if (!is_first && s->home && draw_one_in(&d->prng, 8)) {
        add_lines(d, "await-copy 5000;wait <300>");
        d->now_ms += 2000;
    } else if (!is_first && s->factor && draw_one_in(&d->prng, s->home ? 6 : 2)) {
        add_lines(d, "await-move (0|2|3|4|5) 800");
        if (draw_one_in(&d->prng, 2)) add_wait(d, draw_length(&d->prng, 300));
        snprintf(d->victim, sizeof d->victim, "%s", draw_one_in(&d->prng, 2) ? "mover" : "heir");
        d->now_ms += 600;
    } else {
        add_wait(d, draw_length(&d->prng, s->gap_ms));
    }
}

/* Waits until the nodes recover from the latest fault, and mostly picks the one on which that depends. */
static void aim_at_recovery(struct drawing *d)
{
    const struct settings *s = &d->plan->settings;
    char line[32];
    snprintf(d->victim, sizeof d->victim, "%d", draw_between(&d->prng, 1, d->plan->nodes));
    if (s->home && !(s->factor && draw_one_in(&d->prng, 4))) {
        snprintf(line, sizeof line, "await-home %d", d->lasts_ms + NOTICE_MS);
        add_lines(d, line);
        d->now_ms += d->lasts_ms + NOTICE_MS / 2;
        if (!draw_one_in(&d->prng, 4)) snprintf(d->victim, sizeof d->victim, "home");
    } else {
        add_wait(d, d->lasts_ms + 1);
        if (s->factor) add_lines(d, "await-move (0|2|3|4|5) 800");
        if (s->factor) snprintf(d->victim, sizeof d->victim, draw_one_in(&d->prng, 2) ? "mover" : "heir");
    }
    add_wait(d, draw_length(&d->prng, 1000));
}

/* ---- scripts ---- */

struct weights {
    int of[ARRAY_LEN(kinds)], total;
};

/* Small writes reach all nodes at almost the same moment, so few faults would leave the nodes apart. */
static void add_write_in_flight(struct drawing *d)
{
    const int percent =
        plan_allows(d->options, "large-value", "large-value") ? d->plan->settings.in_flight : 0;
    if (percent && d->plan->settings.theme == ONLY_FAULTS && draw_between(&d->prng, 1, 100) <= percent)
        add_lines(d, "large-value @ (50|200);wait (2|5|20|50)");
}

/* A node that needs a copy while another is away cannot tell at once what it lacks. */
static void add_empty_node(struct drawing *d)
{
    const struct settings *s = &d->plan->settings;
    if (!s->settled || s->theme != ONLY_FAULTS || !d->lasts_ms || !plan_allows(d->options, "wipe", "wipe")) return;
    if (draw_one_in(&d->prng, 3)) add_lines(d, "wait <500>;(wipe % <500>|wipe % <500>|join)");
}

/* Edited files would count as read, though the start is refused. */
static void add_omission(struct drawing *d)
{
    const struct settings *s = &d->plan->settings;
    if (!s->topologies || s->edits || s->theme != ONLY_FAULTS || !plan_allows(d->options, "wipe", "wipe"))
        return;
    if (draw_one_in(&d->prng, 3)) add_lines(d, "(kill|wipe) @ <500>;omit @;wait <3000>");
}

static void add_fault(struct drawing *d, const struct weights *weights, void (*take_aim)(struct drawing *d))
{
    size_t index = 0;
    for (int at = draw_between(&d->prng, 1, weights->total); (at -= weights->of[index]) > 0;) index++;
    take_aim(d);
    add_omission(d);
    add_write_in_flight(d);
    d->lasts_ms = 0;
    add_lines(d, kinds[index].lines);
    add_empty_node(d);
}

static bool is_possible(const struct drawing *d, const struct kind *kind)
{
    const struct settings *s = &d->plan->settings;
    const unsigned has = (d->plan->nodes > 1 ? PEERS : 0) | (d->plan->nodes > 1 && !s->causal ? MOVES : 0) |
                         (s->home ? HOME : 0) | (s->home == HOME_SOME ? PATTERNS : 0) |
                         (s->archive ? ARCHIVE : 0) | (s->reckless && !s->home ? RECKLESS : 0);
    return !(kind->needs & ~has);
}

static void draw_weights(struct drawing *d, struct weights *faults, struct weights *aftershocks)
{
    const struct settings *s = &d->plan->settings;
    for (size_t i = 0; i < ARRAY_LEN(kinds); i++) {
        const int weight = kinds[i].weights[s->theme];
        const bool is_drawn = draw_between(&d->prng, 1, 200) <= s->variety * (weight > 2 ? 3 : 2);
        const int allowed =
            is_possible(d, &kinds[i]) ? plan_allows(d->options, kinds[i].name, kinds[i].name) : 0;
        faults->total += faults->of[i] = allowed >= (is_drawn ? 1 : 2) ? weight : 0;
        aftershocks->total += aftershocks->of[i] = allowed && weight ? kinds[i].weights[AFTERSHOCK] : 0;
    }
}

/* Some conditions last for a whole round: a cache is always full, and copying much data takes long. */
static void add_conditions(struct drawing *d)
{
    const struct settings *s = &d->plan->settings;
    if (!s->round_ms) return;
    if (s->origins && s->theme != ONLY_MOVES && plan_allows(d->options, "crash-loop", "crash-loop"))
        add_lines(d, "crash-loop % (3|5|8) <2000>");
    if ((s->eviction || s->full) && plan_allows(d->options, "fill", "fill"))
        add_lines(d, s->full ? "fill % (600|1000) 60000" : "fill % (150|300) 60000");
    if (s->full && s->nodes > 1 && s->faults && plan_allows(d->options, "isolate", "isolate") &&
        !draw_one_in(&d->prng, 4)) /* for long enough that the others compact without it */
        add_lines(d, "wait 2500;(cut|silence) % all 10000;wait 3000");
    if (s->ballast_kb && !draw_one_in(&d->prng, 4) && plan_allows(d->options, "slow", "slow"))
        add_lines(d, "slow all all (200|400|1000) 60000");
}

static void add_aftershocks(struct drawing *d, const struct weights *weights)
{
    const int percent = weights->total ? d->plan->settings.aftershocks : 0;
    for (int i = 0; percent && i < CHAIN_MAX && draw_between(&d->prng, 1, 100) <= percent; i++)
        add_fault(d, weights, aim_at_recovery);
}

/* The operator waits for nothing: neither for new nodes to get the data, nor for earlier removals. */
static void add_removals(struct drawing *d)
{
    add_lines(d, "rest");
    if (draw_one_in(&d->prng, 2))
        add_lines(d, "large-value % (200|500);wait 300;slow all all (200|400) 6000");
    for (int steps = draw_between(&d->prng, 1, 3); steps; steps--) {
        snprintf(d->victim, sizeof d->victim, "%d", draw_between(&d->prng, 1, d->plan->nodes));
        add_lines(d, "(join|join|wipe % <500>|wait 1);wait <1500>;remove (@|@|home|all);wait <1500>");
        if (draw_one_in(&d->prng, 4)) continue;
        add_lines(d, draw_one_in(&d->prng, 2) ? "(kill|power|vanish|stop|pause) (@|%|home) $"
                                              : "(cut|silence) (@|%|home) (%|all) $");
        add_wait(d, draw_length(&d->prng, 4000));
    }
    add_wait(d, 2000);
}

void fault_script_draw(struct fault_script *script, const struct plan *plan,
                       const struct plan_options *options)
{
    const struct settings *s = &plan->settings;
    struct drawing d = {.script = script, .plan = plan, .options = options};
    struct weights faults = {0}, aftershocks = {0};
    script->count = 0;
    plan_stream(&d.prng, plan, "script");
    draw_weights(&d, &faults, &aftershocks);
    for (int round = 0; round < s->rounds; round++) {
        d.now_ms = d.end_ms = 0;
        if (round) add_lines(&d, "rest");
        add_conditions(&d);
        for (int count = 0; faults.total && count < s->faults && d.now_ms < s->round_ms; count++) {
            add_fault(&d, &faults, aim);
            add_aftershocks(&d, &aftershocks);
        }
        /* The promises that are about time need faults that last. */
        const int end_ms = (s->probes || s->sessions) && d.end_ms > s->round_ms ? d.end_ms : s->round_ms;
        if (end_ms > d.now_ms) add_wait(&d, end_ms - d.now_ms);
    }
    if (s->removals && plan->nodes > 1) add_removals(&d);
}
