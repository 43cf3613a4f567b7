/* See checker.h. */
#include "sim/oracle/checker.h"

#include <stdlib.h>

#include "sim/run/run.h"

static const struct checker *const all[CHECKERS] = {
#define X(id, name) &name##_checker,
#include "sim/oracle/checkers.def"
#undef X
};

void checkers_begin(struct run *run)
{
    for (int id = 0, count = 0; id < CHECKERS; id++) {
        if (!all[id]->applies(&run->plan)) continue;
        run->checkers[count++] = all[id];
        run->states[id] = calloc(1, all[id]->state_bytes + 1);
        CHECK(run->states[id]);
    }
}

void checkers_end(struct run *run)
{
    for (int id = 0; id < CHECKERS; id++) {
        free(run->states[id]);
        run->states[id] = NULL;
        run->checkers[id] = NULL;
    }
}
