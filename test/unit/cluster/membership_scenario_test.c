/* Scripted scenarios for the membership state machine, in the world of membership_net.h.
 *
 * A script is a list of statements that end with ';'. Most begin with the machines that they are about, one
 * digit each: "12 cut 3" is about machines 1 and 2, and has machine 3 as its argument. Without a '?' it is an
 * action, see act(). With one it must hold for each of the machines, see observe(): "1 state? serving". A
 * count may be expected as "<N" or ">N". "run MS" lets time pass, and "reset" zeroes all counts. */
#include <stdarg.h>
#include <stddef.h>
#include <setjmp.h>
#include <stdint.h>
#include <cmocka.h>

#include "membership_net.h"

#define WORD_MAX 32

struct scenario {
    const char *name;
    unsigned seeds; /* machines 1 to this are everybody's seeds at first */
    const char *script;
};

#define THREE_SERVE "123 start; run 3000; 123 state? serving; reset;"

static const struct scenario scenarios[] = {
    /* ---- what went wrong in release 0.1.0 ---- */
    {"a node that stops while it catches up keeps its writes", 3,
     THREE_SERVE
     "3 cut 12; 3 write 200; 3 kill; 12 set hangs-repairs; 12 set withholds; 1 write 5; run 6000;"
     "3 heal 12; 3 start; run 400; 3 state? joining; 3 kill; 12 clear hangs-repairs; 12 clear withholds;"
     "3 start; run 3000; 123 state? serving; 123 changes? 205;"},
    {"the last write of a dead node reaches the second survivor", 3,
     THREE_SERVE "3 cut 2; 3 write 1; run 200; 3 kill; 1 changes? 1; 2 changes? 0;"
                 "run 6000; 2 changes? 1; 1 write 10; run 200; 2 changes? 11; 12 health? healthy;"},
    {"a site that restarts while it is cut off serves", 3,
     THREE_SERVE "3 cut 12; 3 write 7; 3 kill; 3 start; run 2900; 3 state? seeking; 3 health? starting;"
                 "run 100; 3 state? serving; 3 health? cut-off; 3 members? all;"
                 "3 heal 12; run 15000; 123 changes? 7; 3 health? healthy; 3 members? 123;"},
    {"a long split ends in repairs, and everybody serves throughout", 3,
     THREE_SERVE "3 cut 12; run 6000; 123 write 100; run 60000; 123 overflow; 3 heal 12; run 13000;"
                 "123 changes? 300; 123 state? serving; 123 health? healthy; 12 source:3? 3; 3 source:1? 1;"
                 "3 write 1; run 100; 12 changes? 301;"},
    {"a restart takes one repair, and then resumes", 3,
     THREE_SERVE
     "123 write 9; run 200; 3 kill; run 500; 1 write 1; reset; 3 start; run 1000; 3 state? serving;"
     "run 3000; 3 repairs:12? 1; 3 changes? 28; 12 tables? 3; 123 reports:duplicate-id? 0;"},
    {"compaction goes on without a dead peer once the backlog is full", 3,
     THREE_SERVE "3 kill; 1 side 1000; run 20000; 1 members? 123; 1 silent? none; 1 reports:silent? 0;"
                 "1 side 1001; run 100; 1 silent? 3; 1 reports:silent? 1; 2 silent? none;"
                 "1 side 600; run 100; 1 silent? 3; 1 side 500; run 100; 1 silent? none;"
                 "1 side 2000; run 100; 1 silent? 3; 3 start; run 2000; 1 silent? none;"},
    {"a peer without a link is waited for while its reports come by a relay", 3,
     THREE_SERVE "1 side 2000; 1 hears 3; 1 cut 3; run 20000; 1 links? 1; 1 silent? none;"
                 "1 hears 2; run 100; 1 silent? 3;"},

    /* ---- the start ---- */
    {"nodes that start together do not sit out the wait", 3,
     "123 start; run 2000; 123 state? serving; 1 tables? 23; 123 members? 123; 123 links? 2;"},
    {"after a full stop a node catches up from every peer", 3,
     THREE_SERVE "1 cut 23; 2 cut 3; 123 write 1; 123 kill; 1 heal 23; 2 heal 3; 123 set withholds;"
                 "12 start; run 2900; 12 state? joining; run 200; 12 state? serving; 12 changes? 2;"},
    {"a node with no other seed serves at once, and compacts", 1,
     "1 start; run 300; 1 state? serving; 1 links? 0; 1 members? 1; 1 health? healthy;"
     "run 20000; 1 dials:1? 1; 1 reports:unreachable? 0;"},
    {"a starting node does not serve before its repair is done", 3,
     "12 start; run 4000; 12 set hangs-repairs; 3 start; run 20000; 3 state? joining; 3 members? all;"
     "12 clear hangs-repairs; run 500; 3 state? serving; 3 members? 123;"},
    {"a starting node serves if all its repairs fail", 2,
     "1 start; run 4000; 1 set fails-repairs; 2 start; run 2900; 2 state? joining;"
     "run 600; 2 state? serving; 2 members? all;"},
    {"a node that loads has no links", 2,
     "2 set loading; 12 start; run 10000; 1 state? serving; 2 state? loading; 12 links? 0; 2 dials:1? 0;"
     "2 load; run 1000; 2 state? serving;"},
    {"empty members with an archive wait for a node with data", 3,
     "12 set waits; 12 start; run 20000; 12 state? waiting; 12 links? 1; 12 reports:waits? >0;"
     "12 repairs:12? 0;"
     "3 start; run 6000; 123 state? serving;"},
    {"an empty member serves once its archive is restored", 2,
     "1 set waits; 1 start; run 9000; 1 state? waiting; 1 clear waits; 1 load; run 3000; 1 state? serving;"},
    {"memory is bounded before the first repair, too", 2,
     "1 start; run 6000; 1 members? all; 1 silent? none; 1 side 1001; run 100; 1 silent? others;"
     "1 reports:silent? 1;"},
    {"a node that starts with a full side table gives its peers time to link", 3,
     THREE_SERVE "1 kill; reset; 1 start; 1 side 2000; run 8000; 1 reports:silent? 0;"
                 "123 kill; 1 start; 1 side 2000; run 2500; 1 silent? none; run 1000; 1 silent? others;"},
    {"a damaged member table is reported, and learned again", 3,
     THREE_SERVE "3 kill; 3 damage; 3 start; 3 reports:saved-table? 1; run 3000; 3 tables? 12;"},

    /* ---- the member table ---- */
    {"one seed is enough, and the saved table replaces it", 1,
     "1234 start; run 3000; 1234 links? 3; 1 kill; 234 kill; 234 start; run 5000; 234 links? 2;"},
    {"MEET unites two clusters", 2,
     "34 seeds 34; 1234 start; run 3000; 1234 write 1; run 500; 1234 changes? 2;"
     "2 meet 4; run 3000; 1234 changes? 4; 1 tables? 234; 1234 members? 1234; 1234 links? 3;"},
    {"seeds unite two clusters that began apart", 4,
     "12 cut 34; 1234 start; run 9000; 1234 write 1; 12 heal 34; run 13000; 1234 changes? 4; 1 tables? 234;"},
    {"a MEET that reaches nobody is reported once", 1,
     "1 start; 1 meet 5; run 20000; 1 reports:meet? 1; reset; run 20000; 1 dials:5? 0;"},
    {"FORGET ends the waiting, and a node that returns is a member again", 3,
     THREE_SERVE "3 write 1; 3 kill; 1 forget 3; run 500; 12 members? 12;"
                 "3 start; run 2000; 123 members? 123; 123 changes? 1;"},
    {"the last node is a cluster of one after FORGET, also when it restarts", 2,
     "12 start; run 3000; 2 kill; run 200; 1 health? cut-off; 1 forget 2; 1 health? healthy;"
     "1 kill; 1 start; run 3000; 1 members? 1; 1 health? healthy;"},
    {"FORGET beats a newer entry that is still on its way", 3,
     THREE_SERVE
     "1 cut 23; 3 kill; 3 start; run 1500; 3 kill; 1 forget 3; 1 heal 23; run 2000; 12 members? 12;"},
    {"FORGET of a running node, of an unknown one or of itself changes nothing", 3,
     THREE_SERVE "1 forget 137; run 1000; 123 members? 123; 1 tables? 23; 123 opens:123? 0;"
                 "123 reports:duplicate-id? 0;"},
    {"two nodes that forgot each other meet again", 0,
     "12 start; 1 meet 2; run 3000; 1 cut 2; run 6000; 1 forget 2; 2 forget 1; 12 write 1;"
     "1 members? 1; 12 health? healthy; run 30000; 1 heal 2; run 16000; 12 members? 12; 12 changes? 2;"},
    {"a node learns its host from a peer", 1, "23 set hides-host; 123 start; run 3000; 123 links? 2;"},

    /* ---- node IDs ---- */
    {"a clone is reported by both, and the data converges", 3,
     THREE_SERVE "4 clone 3; 4 start; run 5000; 34 reports:duplicate-id? >0; 1234 state? serving;"
                 "1234 write 1; run 1000; 1234 changes? 4; 34 id? 3;"
                 "4 kill; run 3000; reset; run 5000; 3 reports:duplicate-id? 0; 1 tables? 23;"},
    {"a clone is found without a link to it", 2,
     "4 cut 3; 3 start; 12 start; run 4000; 4 clone 3; 4 start; run 5000; 34 reports:duplicate-id? >0;"},
    {"each of three clones reports it", 1,
     "23 id 1; 2 cut 3; 123 start; run 20000; reset; run 5000; 123 reports:duplicate-id? >0;"},
    {"a restart with an empty disk is no clone", 3,
     THREE_SERVE "3 kill; 3 wipe; 3 start; run 5000; 123 reports:duplicate-id? 0; 3 tables? 12;"},

    /* ---- links ---- */
    {"of simultaneous links one stays, also when seeds are checked again", 3,
     THREE_SERVE "123 links? 2; run 100000; 123 opens:123? 0; 1 dials:2? >1; 1 dials:2? <5; 123 links? 2;"},
    {"dials back off, and a dead seed is reported", 2,
     "1 start; run 1000; 1 dials:2? 3; 1 reports:unreachable? 0;"
     "run 9000; 1 reports:unreachable? >0; reset; run 21000; 1 dials:2? 10;"},
    {"a silent link is dead after five seconds", 2,
     "12 start; run 3000; 1 cut 2; run 3900; 12 links? 1; run 1100; 12 links? 0; 12 health? cut-off;"},
    {"a link that loses one direction ends at both ends", 2,
     "12 start; run 3000; 1 mute 2; run 11000; 12 links? 0; 1 heal 2; run 13000; 12 links? 1;"},
    {"it is enough that one side can dial", 2,
     "1 wall 2; 12 start; run 4000; 12 write 1; run 200; 12 changes? 2;"},
    {"another number of databases is refused", 2,
     "2 databases 4; 12 start; run 4000; 12 opens:12? 0; 12 reports:databases? >0; 12 state? serving;"},
    {"another secret is reported", 2,
     "2 secret 9; 12 start; run 4000; 12 opens:12? 0; 12 reports:secret? >0; 12 state? serving;"},
    {"a stranger at a member's address is not linked", 0,
     "12 start; 1 meet 2; run 3000; 2 kill; 2 wipe; 2 id 7; reset; 2 start; run 9000; 1 dials:2? >0;"
     "12 opens:12? 0;"},
    {"a leap of the clock ends no link and no wait", 3,
     "12 start; run 1000; 1 clock 3600000; run 500; 1 state? joining; run 3000; reset;"
     "1 clock -7200000; run 20000; 1 clock 9000000; run 1000; 12 opens:12? 0; 12 links? 1;"},

    /* ---- routes and repairs ---- */
    {"changes are relayed around a broken link until it is back", 3,
     THREE_SERVE "1 cut 3; run 6000; 13 write 1; run 700; 123 changes? 2; 3 source:1? 2; 1 source:3? 2;"
                 "run 70000; 1 write 1; run 200; 3 changes? 3; 13 health? healthy;"
                 "1 heal 3; run 13000; 3 source:1? 1; 1 source:3? 3;"},
    {"relays form a chain", 4,
     "1 cut 34; 2 cut 4; 1234 start; run 5000; 1234 set fails-repairs;"
     "1 write 1; run 1700; 4 changes? 1; 4 source:1? 3; 1 tables? "
     "234;"},
    {"a relay that loses the origin is replaced", 4,
     "1 cut 34; 1234 start; run 5000; 1 write 1; run 1000; 4 source:1? 2; 3 source:1? 2;"
     "1 heal 3; run 13000; 1 cut 2; 2 set withholds; 1234 set fails-repairs; 1 write 1; run 1800;"
     "4 source:1? 3; 4 changes? 2;"},
    {"a relay that makes no progress is repaired from, sooner than by anti-entropy", 3,
     THREE_SERVE "1 cut 3; run 6000; 2 set withholds; 1 write 1; run 4000; 3 changes? 1;"
                 "1 write 1; run 4000; 3 changes? 2; 1 write 1; run 4000; 3 changes? 3; 1 write 1; run 4000; "
                 "3 changes? 4;"
                 "1 write 1; run 4000; 3 changes? 5; 1 write 1; run 4000; 3 changes? 6; 3 source:1? 2;"},
    {"the route of an ended origin is dropped when it is idle", 3,
     "1 cut 3; 123 start; run 5000; 1 write 1; run 1000; 3 routes? 2; 1 kill; 1 start; run 50000;"
     "3 routes? 2; run 11000; 3 routes? 1;"},
    {"a peer that cannot resume is repaired from, and followed again", 2,
     "12 start; run 2000; reset; 1 write 5; 1 overflow; run 500; 2 repairs:1? 1; 2 changes? 5;"
     "1 write 1; run 100; 2 changes? 6;"},
    {"another source is tried when a repair fails", 3,
     THREE_SERVE
     "1 write 5; 2 copy 1; 1 overflow; 1 set fails-repairs; run 900; 3 changes? 5; 3 repairs:2? 1;"},
    {"a repair that hangs is cancelled", 3,
     THREE_SERVE "1 set hangs-repairs; 1 write 5; 2 copy 1; 1 overflow; run 29000; 3 changes? 0;"
                 "3 health? far-behind; run 2000; 3 changes? 5; run 3000; 3 health? healthy;"},
    {"anti-entropy visits the peers in turn", 4,
     "1234 start; run 4000; reset; run 47700; 1 repairs:2? 3; 1 repairs:3? 3; 1 repairs:4? 3;"},
    {"a linked member that confirms nothing is still waited for", 3,
     THREE_SERVE "123 set fails-repairs; 1 set withholds; 1 write 1; 2 copy 1; 2 set withholds; 1 side 2000;"
                 "run 60000; 1 reports:silent? 0; 1 links? 2;"},
};

static bool is(const char *word, const char *other)
{
    return !strcmp(word, other);
}

/* "13" is machines or nodes 1 and 3. */
static unsigned mask_of(const char *digits)
{
    unsigned mask = 0;
    for (; *digits; digits++) {
        assert_in_range(*digits, '1', '9');
        mask |= 1U << (*digits - '0');
    }
    return mask;
}

static bool *find_flag(struct net_machine *self, const char *name)
{
    if (is(name, "waits")) return &self->waits_for_data;
    if (is(name, "loading")) return &self->is_loading;
    if (is(name, "hides-host")) return &self->hides_host;
    if (is(name, "fails-repairs")) return &self->fails_repairs;
    if (is(name, "hangs-repairs")) return &self->hangs_repairs;
    assert_string_equal(name, "withholds"); /* it sends no frames */
    return &self->withholds;
}

static void act_on_pair(struct net *net, unsigned a, const char *verb, unsigned b)
{
    if (is(verb, "cut") || is(verb, "heal"))
        net->is_cut[a][b] = net->is_cut[b][a] = is(verb, "cut");
    else if (is(verb, "mute"))
        net->is_cut[a][b] = true;
    else if (is(verb, "wall"))
        net->is_walled[a][b] = true;
    else if (is(verb, "meet"))
        net_meet(net, a, b);
    else if (is(verb, "forget"))
        NET_STEP(net, a, .kind = ON_FORGET, .node = b);
    else if (is(verb, "clone"))
        net_clone(&net->machines[a], &net->machines[b]);
    else if (is(verb, "copy")) /* the data has arrived there already */
        memcpy(net->machines[a].seen, net->machines[b].seen, sizeof net->machines[a].seen);
    else
        fail_msg("no such action: %s", verb);
}

static void act(struct net *net, unsigned machine, const char *verb, const char *argument)
{
    struct net_machine *self = &net->machines[machine];
    long number = strtol(argument, NULL, 10);
    if (is(verb, "start"))
        net_start(net, machine);
    else if (is(verb, "load"))
        net_load(net, machine);
    else if (is(verb, "kill"))
        net_kill(net, machine);
    else if (is(verb, "wipe"))
        net_wipe(self);
    else if (is(verb, "damage"))
        self->saved.bytes[self->saved.len / 2] ^= 1;
    else if (is(verb, "overflow"))
        memcpy(self->ring_from, self->seen, sizeof self->seen);
    else if (is(verb, "set") || is(verb, "clear"))
        *find_flag(self, argument) = is(verb, "set");
    else if (is(verb, "seeds"))
        self->seeds = mask_of(argument);
    else if (is(verb, "id"))
        self->id = (unsigned)number;
    else if (is(verb, "databases"))
        self->databases = (unsigned)number;
    else if (is(verb, "secret"))
        self->secret = (unsigned)number;
    else if (is(verb, "write"))
        self->seen[self->origin] += (uint32_t)number;
    else if (is(verb, "side"))
        self->side_bytes = (uint64_t)number;
    else if (is(verb, "hears"))
        self->heard = UINT64_C(1) << number;
    else if (is(verb, "clock"))
        self->clock_offset_ms += number;
    else {
        assert_true(*argument);
        for (; *argument; argument++) act_on_pair(net, machine, verb, (unsigned)(*argument - '0'));
    }
}

static unsigned count_reports(const struct net_machine *self, const char *name)
{
    static const char *const names[CAUSE_COUNT] = {
        [CAUSE_SECRET] = "secret",
        [CAUSE_DATABASES] = "databases",
        [CAUSE_SEED_UNREACHABLE] = "unreachable",
        [CAUSE_MEET_FAILED] = "meet",
        [CAUSE_BAD_SAVED_TABLE] = "saved-table",
        [CAUSE_DUPLICATE_ID] = "duplicate-id",
        [CAUSE_WAITS_FOR_DATA] = "waits",
        [CAUSE_SILENT_MEMBER] = "silent",
    };
    for (unsigned cause = 0; cause < CAUSE_COUNT; cause++)
        if (names[cause] && is(names[cause], name)) return self->reports[cause];
    fail_msg("no such report: %s", name);
    return 0;
}

static unsigned sum_over(const unsigned counts[NET_MACHINES], const char *digits)
{
    unsigned sum = 0;
    for (unsigned i = 1; i < NET_MACHINES; i++) sum += mask_of(digits) >> i & 1 ? counts[i] : 0;
    return sum;
}

static unsigned count(struct net *net, unsigned machine, const char *what)
{
    const struct net_machine *self = &net->machines[machine];
    const char *detail = what + strcspn(what, ":") + 1;
    unsigned sum = 0;
    if (!strncmp(what, "reports:", 8)) return count_reports(self, detail);
    if (!strncmp(what, "dials:", 6)) return sum_over(self->dials, detail);
    if (!strncmp(what, "opens:", 6)) return sum_over(self->opens, detail);
    if (!strncmp(what, "repairs:", 8)) return sum_over(self->repairs, detail);
    if (!strncmp(what, "source:", 7)) return net_source(net, machine, (unsigned)(*detail - '0'));
    if (is(what, "id")) return origin_node(net_status(net, machine)->origin);
    if (is(what, "member-count")) return (unsigned)__builtin_popcountll(self->members);
    if (is(what, "changes"))
        for (unsigned o = 0; o < net->origin_count; o++) sum += self->seen[o];
    else if (is(what, "routes"))
        for (unsigned o = 0; o < net->origin_count; o++)
            sum += membership_route(self->m, net->origins[o]) != 0;
    else if (is(what, "links"))
        for (const struct net_end *end = net->ends; end < net->ends + net->end_count; end++)
            sum += end->machine == machine && end->is_open && !end->is_closed;
    else
        fail_msg("no such question: %s", what);
    return sum;
}

static void write_mask(uint64_t mask, unsigned self, char text[WORD_MAX])
{
    const char *name = !mask                            ? "none"
                       : mask == UINT64_MAX             ? "all"
                       : mask == ~(UINT64_C(1) << self) ? "others"
                                                        : "";
    int len = snprintf(text, WORD_MAX, "%s", name);
    for (unsigned node = 0; !*name && node < ORIGIN_NODES && len < WORD_MAX - 3; node++)
        if (mask >> node & 1) len += snprintf(text + len, WORD_MAX - (size_t)len, "%u", node);
}

/* True if it is as expected. `found` says how it is. */
static bool observe(struct net *net, unsigned machine, const char *what, const char *expected,
                    char found[WORD_MAX])
{
    static const char *const states[] = {"loading", "waiting", "seeking", "joining", "serving"};
    static const char *const healths[] = {"starting", "healthy", "cut-off", "far-behind"};
    const struct net_machine *self = &net->machines[machine];
    if (is(what, "state")) {
        snprintf(found, WORD_MAX, "%s", states[net_status(net, machine)->state]);
    } else if (is(what, "health")) {
        snprintf(found, WORD_MAX, "%s", healths[net_status(net, machine)->health]);
    } else if (is(what, "members") || is(what, "silent")) {
        write_mask(is(what, "members") ? self->members : self->silent, self->id, found);
    } else if (is(what, "tables")) { /* those of the expected machines that have the same table */
        unsigned same = 0;
        for (unsigned i = 1; i < NET_MACHINES; i++)
            same |= (unsigned)net_have_same_table(net, machine, i) << i;
        write_mask(same & mask_of(expected), self->id, found);
    } else {
        unsigned number = count(net, machine, what);
        snprintf(found, WORD_MAX, "%u", number);
        if (*expected == '<') return number < strtoul(expected + 1, NULL, 10);
        if (*expected == '>') return number > strtoul(expected + 1, NULL, 10);
    }
    return is(found, expected);
}

static void reset_counts(struct net *net)
{
    for (struct net_machine *self = net->machines; self < net->machines + NET_MACHINES; self++) {
        memset(self->reports, 0, sizeof self->reports);
        for (unsigned i = 0; i < NET_MACHINES; i++) self->dials[i] = self->opens[i] = self->repairs[i] = 0;
    }
}

static void execute(struct net *net, const char *statement)
{
    char subject[WORD_MAX] = "", verb[WORD_MAX] = "", argument[WORD_MAX] = "", found[WORD_MAX];
    assert_true(sscanf(statement, " %31[^ ;] %31[^ ;] %31[^ ;]", subject, verb, argument) > 0);
    char *question = strchr(verb, '?');
    if (question) *question = 0;
    if (is(subject, "run")) {
        net_run(net, strtol(verb, NULL, 10));
    } else if (is(subject, "reset")) {
        reset_counts(net);
    } else {
        for (unsigned machine = 1; machine < NET_MACHINES; machine++) {
            if (!(mask_of(subject) >> machine & 1)) continue;
            if (!question)
                act(net, machine, verb, argument);
            else if (!observe(net, machine, verb, argument, found))
                fail_msg("at %d ms machine %u has %s: %.60s", (int)net->now_ms, machine, found, statement);
        }
    }
}

/* The seed decides which origin is the lower, and so which of two links stays. */
static void play(void **state)
{
    const struct scenario *scenario = *state;
    for (uint64_t seed = 1; seed <= 6; seed++) {
        struct net *net = net_create(seed, scenario->seeds);
        for (const char *at = scenario->script; *at; at += strcspn(at, ";") + 1) execute(net, at);
        net_destroy(net);
    }
}

int main(void)
{
    struct CMUnitTest tests[ARRAY_LEN(scenarios)];
    for (size_t i = 0; i < ARRAY_LEN(scenarios); i++)
        tests[i] = (struct CMUnitTest){scenarios[i].name, play, NULL, NULL, (void *)&scenarios[i]};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
