/* Runs the steps of a load, and takes the operator's requests. See loader.h. */
#include "load/loader.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include "cluster/cluster.h"
#include "load/members/members.h"
#include "load/primary/primary.h"
#include "replication/replica/replica.h"
#include "shard/execute.h"
#include "shard/home_access.h"

#define POLL_US            1000
#define MEASURE_US         100000 /* between two looks at the free space */
#define ENDING_SOURCES_MAX 4
#define ID_MAX             (UINT64_C(1) << 52) /* JavaScript and Lua keep it exact */

/* ---- texts ---- */

const char *loader_format(struct loader *loader, const char *format, ...)
{
    va_list args;
    va_start(args, format);
    vsnprintf(loader->text, sizeof loader->text, format, args);
    va_end(args);
    return loader->text;
}

enum loader_pace loader_fail(struct loader *loader, const char *format, ...)
{
    va_list args;
    va_start(args, format);
    vsnprintf(loader->error, sizeof loader->error, format, args);
    va_end(args);
    for (char *c = loader->error; *c; c++)
        if (*c < ' ' || *c > '~') *c = '?';
    return LOADER_FAILS;
}

static void log_step(const struct loader *loader, enum loader_step before)
{
    const struct node_host *host = &shard_node(loader->shard)->host;
    const bool empties = loader->machine.goal == LOADER_TO_EMPTY;
    const char *what;
    char line[2 * LOADER_TEXT_MAX];
    switch (loader->machine.step) {
    case LOADER_STAGED: what = "is staged and verified"; break;
    case LOADER_BEGINNING:
        what = empties ? "is being aborted, which removes all data" : "replaces all data now";
        break;
    case LOADER_FOLLOWING: what = "follows its primary. Clients can only read"; break;
    case LOADER_FAILED: what = empties ? "was not aborted: " : "has failed, and has changed nothing: "; break;
    case LOADER_INTERRUPTED: what = "is interrupted: "; break;
    default:
        if (before != LOADER_ENDING) return;
        what = empties ? "is aborted" : "is done";
    }
    snprintf(line, sizeof line, "Load %" PRIu64 " %s%s", loader->id, what, loader->error);
    if (host->log) host->log(host->context, loader->error[0] ? CONFIG_LOG_WARNING : CONFIG_LOG_NOTICE, line);
}

/* ---- transitions ---- */

static void retire_source(struct loader *loader, struct loader_source *source)
{
    if (!source || source->calls->end(loader->shard, source, false)) return;
    source->next = loader->ending_sources;
    loader->ending_sources = source;
}

static void end_step(struct loader *loader)
{
    load_snapshot_end(loader->reader);
    loader->reader = NULL;
    loader_verify_end(loader);
    loader->file.offset = loader->file.at = loader->file.end = 0;
    loader->substep = 0;
    loader->waits_for = NULL;
}

static void drop_source(struct loader *loader)
{
    loader_file_close(loader);
    retire_source(loader, loader->source);
    loader->source = NULL;
}

bool loader_take(struct loader *loader, enum loader_event event)
{
    const struct load_record *record = load_state_record(shard_node(loader->shard));
    const struct loader_machine *machine = &loader->machine;
    const enum loader_step before = machine->step;
    if (before == LOADER_ENDING) loader_describe(loader, &loader->finished);
    if (!loader_machine_take(&loader->machine, event, load_record_is_open(record))) return false;
    if (event == LOADER_ON_ABORT && machine->step == before) return true;
    end_step(loader);
    if (machine->step <= LOADER_STAGING || machine->goal == LOADER_TO_EMPTY) drop_source(loader);
    if (machine->step > LOADER_APPLYING) loader_file_close(loader);
    if (event != LOADER_ON_FAILURE) loader->error[0] = '\0';
    loader->revision = record->revision;
    loader->pace = loader_machine_is_busy(machine) ? LOADER_WORKS : LOADER_SLEEPS;
    log_step(loader, before);
    return true;
}

/* ---- what stands in the way ---- */

const struct loader_target *loader_find_target(struct shard *shard)
{
    const struct node *node = shard_node(shard);
    const bool has_one_writer = !node->cluster || home_has_everything(shard_context(shard)->home_keys);
    /* Only the barrier can open a node that it has closed. */
    return has_one_writer && !node->load.is_held ? &loader_local_target : &loader_members_target;
}

static const char *check(struct loader *loader, const struct loader_target *target)
{
    struct shard *shard = loader->shard;
    const struct node *node = shard_node(shard);
    if (atomic_load(&node->stop)) return "this node is shutting down";
    if (shard_has_mode(shard, SHARD_LOADING)) return LOADER_IS_STARTING;
    if (replica_role(shard)) return "this server is a replica. Load the data into its primary";
    if (node->cluster && loader->machine.step <= LOADER_STAGED && !cluster_takes_clients(node->cluster))
        return LOADER_TRY_AGAIN "this node is still joining its cluster";
    if (node->cluster && !loader_ask_for_limits(loader)) return LOADER_IS_STARTING;
    if (target != loader_find_target(shard)) return "cluster-home-keys has changed";
    return target->check(loader);
}

/* ---- requests ---- */

static const char *check_stage(struct loader *loader, const struct loader_target *target, bool follows)
{
    unsigned ending = 0;
    for (const struct loader_source *at = loader->ending_sources; at; at = at->next) ending++;
    if (ending >= ENDING_SOURCES_MAX) return LOADER_TRY_AGAIN "earlier loads are still being cancelled";
    const char *why = check(loader, target);
    /* The target may be about to change, as in a new cluster. An open load can always be superseded. */
    const struct home_keys *keys = shard_context(loader->shard)->home_keys;
    if (!why && keys && keys->has_moving && load_state_access(shard_node(loader->shard)) == LOAD_ACCESS_ALL)
        return LOADER_TRY_AGAIN "a change of cluster-home-keys is not complete";
    if (why || !follows || target->can_follow) return why;
    return "FOLLOW needs a standalone server, or a cluster whose keys are all home keys";
}

static void forget_progress(struct loader *loader)
{
    loader->file.bytes = loader->file.total_bytes = loader->applied_keys = 0;
    loader->facts = (struct loader_facts){0};
}

const char *loader_stage(struct loader *loader, struct loader_source *source, bool follows)
{
    const struct loader_target *target = loader_find_target(loader->shard);
    const char *why = check_stage(loader, target, follows);
    if (!why && !loader_take(loader, follows ? LOADER_ON_STAGE_TO_FOLLOW : LOADER_ON_STAGE))
        why = "another load is running. Wait for it, or end it with LOAD ABORT";
    if (why) {
        retire_source(loader, source);
        return why;
    }
    forget_progress(loader);
    loader->source = source;
    loader->target = target;
    loader->id = 1 + prng_next(shard_prng(loader->shard)) % ID_MAX;
    return NULL;
}

const char *loader_check_id(struct loader *loader, uint64_t id)
{
    if (id == loader->id && loader->machine.step == LOADER_FAILED)
        return loader_format(loader, "the load has failed: %.500s", loader->error);
    if (id == loader->id && loader_machine_is_busy(&loader->machine)) return NULL;
    return "no load with this ID is staged. It has ended or was replaced, or its node has restarted or is no "
           "longer the home";
}

const char *loader_start(struct loader *loader, uint64_t id)
{
    const char *why = loader_check_id(loader, id);
    if (why) return why;
    if (loader->machine.step > LOADER_STAGED) return "the load has been started already";
    if (loader->machine.step < LOADER_STAGED) return "the load is not staged yet. See LOAD STATUS";
    why = check(loader, loader->target);
    if (!why) why = loader->target->check_room(loader);
    if (!why) CHECK(loader_take(loader, LOADER_ON_START));
    return why;
}

const char *loader_check_resume(struct loader *loader)
{
    const struct loader_target *target = loader_find_target(loader->shard);
    return target->can_follow ? check_stage(loader, target, true) : "this topology cannot follow a primary";
}

void loader_resume(struct loader *loader, struct loader_source *source)
{
    const struct node *node = shard_node(loader->shard);
    const struct load_record *record = load_state_record(node);
    CHECK(record->phase == LOAD_FOLLOWING && !loader->source);
    forget_progress(loader);
    loader->source = source;
    loader->target = loader_find_target(loader->shard);
    loader->id = record->id;
    loader->facts.keys = loader->applied_keys = record->keys;
    loader->term = node->cluster ? atomic_load(&node->cluster->home.store->writer_term) : 0;
    CHECK(loader_take(loader, LOADER_ON_RESUME));
}

const char *loader_abort(struct loader *loader)
{
    const struct load_record *record = load_state_record(shard_node(loader->shard));
    if (!loader_machine_is_busy(&loader->machine)) {
        const struct loader_target *target = loader_find_target(loader->shard);
        const char *why = check(loader, target);
        if (why) return why;
        loader->target = target;
        loader->id = record->id;
    }
    const char *refusal = loader->target->abort ? loader->target->abort(loader) : NULL;
    if (refusal) return refusal;
    if (!loader_take(loader, LOADER_ON_ABORT)) return "the load is complete, and can no longer be aborted";
    forget_progress(loader);
    return NULL;
}

/* ---- steps ---- */

static bool is_polled(const struct loader_source *source)
{
    return source && source->calls->poll;
}

static void watch_free_space(struct loader *loader)
{
    if (loader->source) loader_measure_disk(loader, shard_monotonic_us(loader->shard) - MEASURE_US);
}

static enum loader_pace run_step(struct loader *loader)
{
    const enum loader_step step = loader->machine.step;
    const char *why = check(loader, loader->target);
    if (why)
        return loader_fail(loader, "%s", why + (loader_is_temporary(why) ? strlen(LOADER_TRY_AGAIN) : 0));
    watch_free_space(loader);
    loader->waits_for = NULL;
    if (is_polled(loader->source) && !loader->source->calls->poll(loader)) return LOADER_FAILS;
    switch (step) {
    case LOADER_STAGING: return loader->source->calls->stage(loader);
    case LOADER_VERIFYING: return loader_verify(loader);
    case LOADER_STAGED: return LOADER_SLEEPS;
    case LOADER_FOLLOWING: return loader->source->calls->follow(loader);
    default: return loader->target->steps[step] ? loader->target->steps[step](loader) : LOADER_DONE;
    }
}

static void background(struct shard *shard)
{
    if (shard_node(shard)->cluster && shard_index(shard) == 0) members_run(shard);
    const bool follows = load_state_access(shard_node(shard)) == LOAD_ACCESS_READS && shard_index(shard) == 0;
    struct loader *loader = follows ? loader_of(shard) : loader_state(shard)->loader;
    if (!loader) return;
    if (follows && !loader_machine_is_busy(&loader->machine)) loader_recover_primary(loader);
    struct loader_source *ending = loader->ending_sources;
    loader->ending_sources = NULL;
    for (struct loader_source *next; ending; ending = next) {
        next = ending->next;
        retire_source(loader, ending);
    }
    if (!loader_machine_is_busy(&loader->machine)) return;
    loader->pace = run_step(loader);
    if (loader->pace >= LOADER_DONE)
        CHECK(loader_take(loader, loader->pace == LOADER_DONE ? LOADER_ON_STEP_DONE : LOADER_ON_FAILURE));
}

/* ---- the service ---- */

struct loader *loader_of(struct shard *shard)
{
    struct loader_shard *own = loader_state(shard);
    DCHECK(shard_index(shard) == 0);
    if (own->loader) return own->loader;
    own->loader = calloc(1, sizeof *own->loader);
    if (!own->loader) return NULL;
    own->loader->shard = shard;
    own->loader->pace = LOADER_SLEEPS;
    own->loader->disk.room_bytes = -1;
    service_activate_everywhere(shard_node(shard), &loader_service);
    service_set_active(shard, &loader_service, true);
    return own->loader;
}

static int64_t due_us(const struct shard *shard)
{
    const struct loader_shard *own = loader_state(shard);
    const struct loader *loader = own->loader;
    if (own->access != atomic_load(&shard_node(shard)->load.access)) return SERVICE_AT_ONCE;
    enum loader_pace pace = own->member ? members_pace(own->member) : LOADER_SLEEPS;
    if (loader && loader->pace < pace) pace = loader->pace;
    if (pace >= LOADER_SLEEPS && !(loader && loader->ending_sources))
        return loader && is_polled(loader->source) ? loader->source->due_us : INT64_MAX;
    return pace == LOADER_WORKS ? SERVICE_AT_ONCE : shard_monotonic_us(shard) + POLL_US;
}

static bool offer(struct loader_source *source, const struct io_completion *completion)
{
    for (; source; source = source->next)
        if (source->calls->complete && source->calls->complete(source, completion)) return true;
    return false;
}

static bool complete(struct shard *shard, const struct io_completion *completion)
{
    const struct loader *loader = loader_state(shard)->loader;
    return loader && (offer(loader->source, completion) || offer(loader->ending_sources, completion));
}

static bool delays_stop(const struct shard *shard)
{
    const struct loader *loader = loader_state(shard)->loader;
    return loader && (loader->source || loader->ending_sources || loader->disk.directory);
}

static void stop(struct shard *shard)
{
    struct loader *loader = loader_state(shard)->loader;
    members_stop(shard);
    if (!loader) return;
    end_step(loader);
    loader_file_close(loader);
    if (loader->source) loader->source->calls->end(shard, loader->source, true);
    for (struct loader_source *source = loader->ending_sources, *next; source; source = next) {
        next = source->next;
        source->calls->end(shard, source, true);
    }
    free(loader);
}

const struct service loader_service = {
    .state_bytes = sizeof(struct loader_shard),
    .start = loader_gate_start,
    .stop = stop,
    .delays_stop = delays_stop,
    .due_us = due_us,
    .begin = loader_gate_begin,
    .complete = complete,
    .background = background,
    .end = loader_gate_end,
    .may_evict = loader_gate_may_evict,
    .refuse = loader_gate_refuse,
    .refuse_flags = loader_gate_refuse_flags,
};
