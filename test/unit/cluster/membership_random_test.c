/* Seeded random runs of 2 to 9 membership state machines, with loss, cuts, restarts, clones and clock steps.
 * Each step checks its own invariants, and membership_net.h checks its effects. When the faults end, all must
 * agree. An argument is the number of seeds. */
#include <stdarg.h>
#include <stddef.h>
#include <setjmp.h>
#include <stdint.h>
#include <cmocka.h>

#include "membership_net.h"

#define FAULTS    60
#define SETTLE_MS 40000

static uint64_t seed_count = 160, current_seed;

static unsigned draw(struct net *net, unsigned bound)
{
    return (unsigned)prng_below(&net->prng, bound);
}

static void restart(struct net *net, unsigned a, unsigned b, bool clones)
{
    net_kill(net, a);
    unsigned disk = draw(net, 6);
    if (disk == 0) net_wipe(&net->machines[a]);
    if (disk == 1 && clones) net_clone(&net->machines[a], &net->machines[b]);
    if (draw(net, 3)) net_start(net, a);
}

static void inject_fault(struct net *net, unsigned count, bool clones)
{
    unsigned a = 1 + draw(net, count), b = 1 + (a + draw(net, count - 1)) % count;
    struct net_machine *self = &net->machines[a];
    if (!self->m) net_start(net, a);
    if (self->serves) self->seen[self->origin] += 1 + draw(net, 5);
    switch (draw(net, 14)) {
    case 0: net->is_cut[a][b] = net->is_cut[b][a] = true; break;
    case 1: net->is_cut[a][b] = true; break;
    case 2: net->is_walled[a][b] = !net->is_walled[a][b]; break;
    case 3:
        for (unsigned i = 1; i <= count; i++) net->is_cut[a][i] = net->is_cut[i][a] = i != a;
        break;
    case 4:
        for (unsigned i = 1; i <= count; i++) net->is_cut[a][i] = net->is_cut[i][a] = false;
        break;
    case 5:
    case 6: restart(net, a, b, clones); break;
    case 7: self->clock_offset_ms += (int64_t)draw(net, 200000) - 100000; break;
    case 8: NET_STEP(net, a, .kind = ON_FORGET, .node = net->machines[b].id); break;
    case 9: net_meet(net, a, b); break;
    case 10: memcpy(self->ring_from, self->seen, sizeof self->seen); break;
    case 11: self->side_bytes = draw(net, 2 * NET_BACKLOG); break;
    case 12: net->loss_percent = draw(net, 60); break;
    default:
        self->fails_repairs = !draw(net, 3);
        self->hangs_repairs = !draw(net, 3);
        self->withholds = !draw(net, 3);
    }
}

/* With `keeps_a_cut`, machines 2 and 3 never reach each other again. */
static void end_faults(struct net *net, unsigned count, bool keeps_a_cut)
{
    memset(net->is_cut, 0, sizeof net->is_cut);
    memset(net->is_walled, 0, sizeof net->is_walled);
    net->is_cut[2][3] = keeps_a_cut;
    net->loss_percent = 0;
    for (unsigned i = 1; i <= count; i++) {
        struct net_machine *self = &net->machines[i];
        self->fails_repairs = self->hangs_repairs = self->withholds = false;
        if (!self->m) net_start(net, i);
    }
}

static bool shares_id(const struct net *net, unsigned count, unsigned machine)
{
    for (unsigned i = 1; i <= count; i++)
        if (i != machine && net->machines[i].id == net->machines[machine].id) return true;
    return false;
}

static void check_agreement(struct net *net, unsigned count)
{
    bool has_clones = false;
    for (unsigned a = 1; a <= count; a++) has_clones |= shares_id(net, count, a);
    for (unsigned a = 1; a <= count; a++) {
        const struct net_machine *self = &net->machines[a];
        assert_true(self->serves);
        assert_int_equal(net_status(net, a)->health, MEMBERSHIP_HEALTHY);
        assert_int_equal(self->reports[CAUSE_DUPLICATE_ID] > 0, shares_id(net, count, a));
        assert_true(self->members != UINT64_MAX);
        assert_true(net_have_same_data(net, 1, a));
        assert_true(has_clones || net_have_same_table(net, 1, a));
        for (unsigned b = 1; b <= count; b++) {
            if (a == b) continue;
            bool is_direct = !net->is_cut[a][b] && !net->is_cut[b][a];
            assert_true(self->members >> net->machines[b].id & 1);
            assert_int_not_equal(net_source(net, a, b), 0);
            if (!has_clones) assert_int_equal(net_source(net, a, b) == b, is_direct);
            if (is_direct && !has_clones) assert_false(self->silent >> net->machines[b].id & 1);
        }
    }
}

static void run_seed(uint64_t seed)
{
    unsigned count = 2 + seed % 8;
    struct net *net = net_create(seed, count);
    bool clones = draw(net, 2);
    for (unsigned i = 1; i <= count; i++) {
        struct net_machine *self = &net->machines[i];
        self->seeds = (self->seeds & draw(net, 1U << NET_MACHINES)) | 1U << 1;
        self->hides_host = draw(net, 2);
        if (draw(net, 2)) net_start(net, i);
    }
    for (unsigned i = 0; i < FAULTS; i++) {
        inject_fault(net, count, clones);
        net_run(net, draw(net, 8) ? draw(net, 1000) : draw(net, 12000));
        for (unsigned a = 1; a <= count && !clones; a++)
            assert_int_equal(net->machines[a].reports[CAUSE_DUPLICATE_ID], 0);
    }
    end_faults(net, count, count > 2 && draw(net, 2));
    net_run(net, SETTLE_MS);
    /* Without repairs, the last writes can arrive only by routes. */
    for (unsigned i = 1; i <= count; i++) {
        struct net_machine *self = &net->machines[i];
        self->reports[CAUSE_DUPLICATE_ID] = 0;
        self->fails_repairs = true;
        self->seen[self->origin]++;
    }
    net_run(net, 10000);
    check_agreement(net, count);
    net_destroy(net);
}

static void all_agree_when_the_faults_end(void **state)
{
    for (current_seed = 1; current_seed <= seed_count; current_seed++) run_seed(current_seed);
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(all_agree_when_the_faults_end)};
    if (argc > 1) seed_count = strtoull(argv[1], NULL, 10);
    int failures = cmocka_run_group_tests(tests, NULL, NULL);
    if (failures) fprintf(stderr, "The seed was %llu\n", (unsigned long long)current_seed);
    return failures;
}
