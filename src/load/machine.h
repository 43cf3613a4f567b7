/* The steps of a load, on the node that applies it.
 *
 *    IDLE ─ stage ─▶ STAGING ─▶ VERIFYING ─▶ STAGED ─ start ─▶ CLOSING            a failure: FAILED
 *   ──────────────────────────────────────────────────────────────│──────────────────────────────────
 *    IDLE ◀─ ENDING ◀─ SYNCING ◀─────── APPLYING ◀─ FLUSHING ◀─ BEGINNING         a failure: INTERRUPTED
 *                         ▲                │
 *                         └── FOLLOWING ◀──┘
 *
 * Above the line an abort changes nothing. Below it, and after an interruption, an abort is a load without
 * keys, which begins at CLOSING and skips APPLYING.
 *
 * Invariants
 *  M1 Keys change only after the begin record is durable, and before the end record is written.
 *  M2 The end record is written only when all keys are durable.
 *  M3 Only an operator's request leads to CLOSING.
 *
 * Pure. Tests: test/unit/server/loader_test.c. */
#ifndef WEFT_LOAD_MACHINE_H
#define WEFT_LOAD_MACHINE_H

enum loader_step {
    LOADER_IDLE,
    LOADER_FAILED,
    LOADER_INTERRUPTED,
    LOADER_STAGING,
    LOADER_VERIFYING,
    LOADER_STAGED,
    LOADER_CLOSING,   /* whatever must precede the begin record, and can be undone */
    LOADER_BEGINNING, /* until that record is durable, and no shard serves clients */
    LOADER_FLUSHING,
    LOADER_APPLYING,
    LOADER_FOLLOWING,
    LOADER_SYNCING, /* until the keys and functions are durable */
    LOADER_ENDING,  /* until the end record is */
    LOADER_STEPS
};

enum loader_event {
    LOADER_ON_STAGE,
    LOADER_ON_STAGE_TO_FOLLOW,
    LOADER_ON_START,
    LOADER_ON_RESUME, /* back to FOLLOWING, from its record */
    LOADER_ON_ABORT,
    LOADER_ON_STEP_DONE,
    LOADER_ON_FAILURE,
    LOADER_EVENTS
};

enum loader_goal { LOADER_TO_LOAD, LOADER_TO_FOLLOW, LOADER_TO_EMPTY };

struct loader_machine {
    enum loader_step step;
    enum loader_goal goal;
};

/* `is_open`: the stored record is that of a load which has not ended. False: the event is refused in this
 * step, and nothing has changed. */
bool loader_machine_take(struct loader_machine *machine, enum loader_event event, bool is_open);

static inline bool loader_machine_is_busy(const struct loader_machine *machine)
{
    return machine->step >= LOADER_STAGING;
}

#endif
