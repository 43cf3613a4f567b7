/* What LOAD STATUS says: the loader's own load, or else what the node's record says. See loader.h. */
#include "load/loader.h"

#include <stdio.h>

#include "cluster/home/shard/service.h"
#include "load/members/members.h"
#include "load/primary/primary.h"

static const char *const step_states[LOADER_STEPS] = {
    [LOADER_FAILED] = "failed",     [LOADER_STAGING] = "staging",   [LOADER_VERIFYING] = "verifying",
    [LOADER_STAGED] = "staged",     [LOADER_CLOSING] = "closing",   [LOADER_BEGINNING] = "closing",
    [LOADER_FLUSHING] = "applying", [LOADER_APPLYING] = "applying", [LOADER_FOLLOWING] = "following",
    [LOADER_SYNCING] = "ending",    [LOADER_ENDING] = "ending",
};

static void describe_own(const struct loader *loader, struct loader_status *status)
{
    const enum loader_step step = loader->machine.step;
    const bool reads_file = step == LOADER_VERIFYING || (step >= LOADER_CLOSING && step <= LOADER_APPLYING);
    status->state = step_states[step];
    status->id = loader->id;
    status->node = (uint64_t)shard_config(loader->shard)->cluster_node_id;
    status->bytes = reads_file ? loader->file.offset : loader->file.bytes;
    status->total_bytes = step == LOADER_STAGING ? loader->file.total_bytes : loader->file.bytes;
    status->keys = loader->applied_keys;
    status->total_keys = loader->facts.keys;
    status->error = loader->error;
    if (loader->waits_for) status->waits_for = loader->waits_for;
    if (!loader->source) return;
    snprintf(status->source, sizeof status->source, "%s", loader->source->name);
    if (loader->source->calls->describe) loader->source->calls->describe(loader, status);
}

static void describe_record(const struct loader *loader, const struct load_record *record,
                            struct loader_status *status)
{
    const bool is_open = load_record_is_open(record);
    const bool was_interrupted = loader->machine.step == LOADER_INTERRUPTED && loader->id == record->id &&
                                 loader->revision == record->revision;
    status->id = record->id;
    status->node = record->node;
    status->total_keys = record->keys;
    status->keys = record->phase == LOAD_BEGUN ? 0 : record->keys;
    if (record->id == loader->finished.id) {
        memcpy(status->source, loader->finished.source, sizeof status->source);
        memcpy(status->replid, loader->finished.replid, sizeof status->replid);
        status->offset = loader->finished.offset;
    }
    loader_describe_primary(loader, status);
    /* Only the home knows whether the load goes on, and whether its end was committed. */
    if ((is_open || was_interrupted) && record == &shard_node(loader->shard)->load.home &&
        !home_newest_commit(loader->shard).term) {
        status->state = record->phase == LOAD_FOLLOWING ? "following" : is_open ? "applying" : "ending";
        status->waits_for = "a home, which needs a majority of the voters";
    } else if (is_open) {
        status->state = "interrupted";
        status->error = was_interrupted ? loader->error
                                        : "the node that applied it has stopped, or is no longer the home";
        if (record->phase == LOAD_FOLLOWING) loader_explain_primary(loader, status, was_interrupted);
    } else if (record->phase == LOAD_ENDED) {
        status->state = "done";
        status->durable_offset = status->offset;
        if (was_interrupted && !record->node) status->error = loader->error;
    }
}

void loader_describe(const struct loader *loader, struct loader_status *status)
{
    const struct load_record *record = load_state_record(shard_node(loader->shard));
    /* An abort that came too late has the ID of a load which is done. */
    const bool has_failed = loader->machine.step == LOADER_FAILED &&
                            loader->machine.goal != LOADER_TO_EMPTY && loader->revision == record->revision;
    *status = (struct loader_status){.state = "none", .waits_for = "", .error = "", .number = record->number};
    if (has_failed || loader_machine_is_busy(&loader->machine))
        describe_own(loader, status);
    else
        describe_record(loader, record, status);
    if (members_state(loader->shard)) members_describe(loader, status);
}
