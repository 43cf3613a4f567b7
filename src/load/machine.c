/* See machine.h. */
#include "load/machine.h"

#include "base/check.h"

static bool enter(struct loader_machine *machine, enum loader_step step, enum loader_goal goal)
{
    CHECK(step != LOADER_FOLLOWING || goal == LOADER_TO_FOLLOW);
    CHECK(step != LOADER_APPLYING || goal != LOADER_TO_EMPTY);
    *machine = (struct loader_machine){step, goal};
    return true;
}

static enum loader_step next_step(const struct loader_machine *machine)
{
    switch (machine->step) {
    case LOADER_FLUSHING: return machine->goal == LOADER_TO_EMPTY ? LOADER_SYNCING : LOADER_APPLYING;
    case LOADER_APPLYING: return machine->goal == LOADER_TO_FOLLOW ? LOADER_FOLLOWING : LOADER_SYNCING;
    case LOADER_ENDING: return LOADER_IDLE;
    default: return machine->step + 1;
    }
}

static bool take_abort(struct loader_machine *machine, bool is_open)
{
    if (!loader_machine_is_busy(machine))
        return enter(machine, is_open ? LOADER_CLOSING : LOADER_IDLE, LOADER_TO_EMPTY);
    if (machine->goal == LOADER_TO_EMPTY) return true;
    if (machine->step == LOADER_ENDING) return false; /* clients may have written already */
    const bool has_begun = machine->step > LOADER_BEGINNING || (machine->step == LOADER_BEGINNING && is_open);
    return enter(machine, has_begun ? LOADER_CLOSING : LOADER_IDLE, LOADER_TO_EMPTY);
}

bool loader_machine_take(struct loader_machine *machine, enum loader_event event, bool is_open)
{
    const enum loader_step step = machine->step;
    const bool is_busy = loader_machine_is_busy(machine);
    switch (event) {
    case LOADER_ON_STAGE: return step <= LOADER_STAGED && enter(machine, LOADER_STAGING, LOADER_TO_LOAD);
    case LOADER_ON_STAGE_TO_FOLLOW:
        return step <= LOADER_STAGED && enter(machine, LOADER_STAGING, LOADER_TO_FOLLOW);
    case LOADER_ON_START: return step == LOADER_STAGED && enter(machine, LOADER_CLOSING, machine->goal);
    case LOADER_ON_RESUME: return !is_busy && is_open && enter(machine, LOADER_FOLLOWING, LOADER_TO_FOLLOW);
    case LOADER_ON_ABORT: return take_abort(machine, is_open);
    case LOADER_ON_STEP_DONE:
        return is_busy && step != LOADER_STAGED && enter(machine, next_step(machine), machine->goal);
    case LOADER_ON_FAILURE: {
        const bool has_begun = step > LOADER_BEGINNING ||
                               (is_open && (step == LOADER_BEGINNING || machine->goal == LOADER_TO_EMPTY));
        return is_busy && enter(machine, has_begun ? LOADER_INTERRUPTED : LOADER_FAILED, machine->goal);
    }
    case LOADER_EVENTS: break;
    }
    return false;
}
