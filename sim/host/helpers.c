/* A node's helper threads (enum node_helper). They are written to block, so each runs on a stack of its own, and
 * stands still wherever io_wait() would sleep. To the scheduler they are actors like any other. See run.h. */
#include "sim/run/run.h"

#include "io/fiber.h"
#include "shard/node.h"

static_assert(RUN_HELPERS == NODE_HELPERS, "an actor for each");

static void stand_still(void *context)
{
    fiber_stop(((struct helper *)context)->fiber);
}

int helper_start(struct process *process, int kind, struct io *io, void (*run)(void *), void *argument)
{
    struct helper *helper = &process->helpers[kind];
    CHECK(!helper->fiber && !helper->io);
    struct heap *heap = heap_use(NULL);
    *helper = (struct helper){fiber_begin(process->run->fibers, run, argument), io};
    heap_use(heap);
    CHECK(helper->fiber);
    io_sim_block_with(io, stand_still, helper);
    process->running[RUN_HELPER + kind] = true;
    process->lying[RUN_HELPER + kind] = false;
    return 0;
}

void helper_go_on(struct process *process, int actor)
{
    struct run *run = process->run;
    struct helper *helper = &process->helpers[actor - RUN_HELPER];
    io_sim_trace_note(run->world, (uint64_t)process->index << 32 | (uint64_t)actor);
    struct heap *heap = heap_use(&process->heap);
    if (fiber_go_on(helper->fiber)) helper->fiber = NULL;
    heap_use(heap);
    process->running[actor] = helper->fiber != NULL;
    process->lying[actor] = true;
    process->free_at_us[actor] =
        run_now_us(run) + run->plan.turn_cost_us + (helper->io ? io_sim_turn_cost(helper->io) : 0);
}

void helpers_forget_io(struct process *process, const struct io *io)
{
    for (int kind = 0; kind < RUN_HELPERS; kind++)
        if (process->helpers[kind].io == io) process->helpers[kind].io = NULL;
}

bool helpers_run(const struct process *process)
{
    for (int kind = 0; kind < RUN_HELPERS; kind++)
        if (process->helpers[kind].fiber) return true;
    return false;
}

void helpers_drop(struct process *process)
{
    for (int kind = 0; kind < RUN_HELPERS; kind++) {
        struct helper *helper = &process->helpers[kind];
        if (helper->fiber) fiber_drop(helper->fiber);
        if (helper->io) io_destroy(helper->io);
        *helper = (struct helper){0};
        process->running[RUN_HELPER + kind] = false;
    }
}
