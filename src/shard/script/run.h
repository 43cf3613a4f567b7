/* What the files of shard/script/ share. The rest of the shard uses the eval_ functions of shard/internal.h.
 *
 *   eval.c               one run of a script or function: its stack, its pauses, its end
 *   calls.c              the commands that it calls
 *   confined_runs.c      scripts that need only the locks of their keys
 *   flags.c              whether it may start, by its flags
 *   running.c            what other clients can do meanwhile: KILL, FUNCTION STATS
 *   scripts.c            the script cache: EVAL, SCRIPT
 *   functions.c          the loaded libraries, kept in step with their sources: FCALL
 *   function_commands.c  the other FUNCTION commands
 *   libraries.c          the sources, for the services that store and replicate them
 *
 * The script cache and the loaded libraries may be changed with all partitions, and read with any one. */
#ifndef WEFT_SHARD_SCRIPT_RUN_H
#define WEFT_SHARD_SCRIPT_RUN_H

#include "script/registry.h"
#include "shard/internal.h"

#define EVAL_SLICE_US  1000
#define EVAL_HINT_SETS 32
#define EVAL_HINT_WAYS 4
#define EVAL_OOM       "OOM command not allowed when used memory > 'maxmemory'."

/* With cluster-enabled: the slot to which a script is confined, or one of these. */
enum { EVAL_ANY_SLOTS = -2, EVAL_FIRST_SLOT = -1 /* that of the first key it uses */ };

/* What is about to run, or runs, with its keys' partitions alone. At most one is set. */
struct eval_confined {
    struct script *script;
    const struct script_function *function;
};

struct eval {
    struct script_engine *engine;
    struct fibers *fibers;
    uint64_t flushes;     /* of the node's cache when the engine began */
    size_t counted_bytes; /* of this and the engine, in the shard's memory */

    uint64_t hints[EVAL_HINT_SETS][EVAL_HINT_WAYS]; /* confined_runs.c */
    struct eval_confined confined;
    /* of the script that runs; session NULL: none does */
    struct session *session;
    struct fiber *fiber;
    const char *name;                      /* its SHA1, or the function's name; NULL: not found yet */
    struct script_engine *function_engine; /* NULL: it is no function */
    struct slice *arguments;               /* of an FCALL that has paused: a copy, or NULL */
    int argument_count;
    int slot;
    struct command_context ctx;    /* of EVAL itself */
    const struct request *request; /* ... with its first key's hash and slot; NULL: not known */
    struct bitmap256 touched;      /* partitions, while none is marked */
    uint64_t forbidden;            /* flags of commands that it may not call */
    struct follow_ready ready;     /* keys that it has changed, while it stands still */
    struct session_unit unit;      /* ... and what the log has to hear of it */
    bool memory_is_full;           /* was, before it began */
    bool wrote, has_paused;
    bool overflows;    /* at its last pause it had added more than maxmemory */
    bool awaits_disk;  /* it pauses until the sinks have caught up */
    bool is_announced; /* node->script describes this script */
    uint8_t db, block; /* the session's, before it; why it stands still */
    uint32_t looks;
    int64_t now_us, began_us, slice_us; /* its time; monotonic: its begin, that of its slice */
};

static inline bool eval_is_confined(const struct eval *eval)
{
    return eval->confined.script || eval->confined.function;
}

/* ---- eval.c ---- */
bool eval_make_ready(struct shard *shard); /* creates shard->eval. False: no memory */
/* With the shard as its context. NULL: no memory. */
struct script_engine *eval_create_engine(struct shard *shard, bool is_for_functions);
void eval_count_engine(struct shard *shard); /* the shard's own engine may have grown or shrunk */
/* Calls `work`, which must not pause, on a stack that is large enough for Lua. False: no memory. */
bool eval_on_stack(struct shard *shard, void (*work)(void *argument), void *argument);
/* These three pause the running script: always, if its slice is used up, if it was killed. */
void eval_stand_still(struct shard *shard, enum session_block why);
void eval_look(void *context);
void eval_note_first_write(struct shard *shard);
void eval_log(void *context, int level, const char *text);

/* ---- calls.c: two functions of struct script_host ---- */
void eval_call(void *context, const struct slice *argv, int argc, struct reply *reply);
enum script_may eval_may_call(void *context, const struct slice *argv, int argc);

/* ---- confined_runs.c ---- */
/* It is about to run with all partitions. These find out whether later runs need fewer. */
void eval_note_script(const struct command_context *ctx, struct script *script, int key_count);
void eval_note_function(const struct command_context *ctx, struct script_function *function, int key_count);

/* ---- flags.c ---- */
/* Checks the number of keys of EVAL or FCALL. False: replied what is wrong. */
bool eval_check_key_count(struct command_context *ctx, int64_t key_count);
/* Sets the limits of the run by `flags` (enum script_flag). False: replied why it may not start. */
bool eval_admit(struct command_context *ctx, uint32_t flags, int key_count);

/* ---- functions.c ---- */
/* The registry, up to date. All partitions are held, and this runs on a stack for Lua. NULL: no memory. */
struct script_registry *functions_registry(struct shard *shard);
/* Adds a library to it whatever its faults, which are logged. NULL: no memory. */
struct script_library *functions_load_anyway(struct shard *shard, struct script_registry *registry,
                                             const struct script_source *source);
void functions_mark_current(struct shard *shard); /* the sources and the registry were changed alike */
/* After either has changed: updates the counts and the memory in use. Frees an unneeded registry. */
void functions_count(struct shard *shard);
void functions_count_engine(struct shard *shard); /* after a function has run */
/* The flags of a function, or 0 if there is none of that name. All partitions are held. */
uint32_t functions_flags(struct shard *shard, struct slice name);
void functions_find_reach(struct shard *shard,
                          struct script_function *function); /* all partitions are held */
/* These two need one partition. Copies may run while the registry is current and cjson has its defaults. */
bool functions_may_run_copies(const struct node *node);
const struct script_function *functions_peek(const struct node *node,
                                             struct slice name); /* NULL if they may not */

/* How much of a name a message shows. */
static inline int functions_shown(struct slice name)
{
    return name.len < COMMAND_WORD_SHOWN ? (int)name.len : COMMAND_WORD_SHOWN;
}

#endif
