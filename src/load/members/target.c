/* The coordinator's steps (load/machine.h), and how they follow the barrier's. See members.h.
 *
 *     CLOSING    until the commit          APPLYING   the file is read and sent
 *     BEGINNING  until all have flushed    SYNCING    until all have stored their part
 *     FLUSHING   home keys and functions   ENDING     until all in reach are open */
#include "load/members/members.h"

#include "cluster/shard/peers.h"
#include "persist/shard/persist.h"

/* Clients are served until the members close, so a load that began much later would remove their writes. */
#define GATHERING_S 20

static bool has_home_keys(struct shard *shard)
{
    const struct home_keys *keys = shard_context(shard)->home_keys;
    return keys && keys->count;
}

/* ---- checks ---- */

static const char *check(struct loader *loader)
{
    struct shard *shard = loader->shard;
    if (has_home_keys(shard)) return loader_local_target.check(loader);
    return persist_service.write_error(shard) ? "this node cannot write to its disk. See DOCTOR" : NULL;
}

static const char *check_room(struct loader *loader)
{
    const struct loader_member *member = members_state(loader->shard);
    const struct barrier_notice *own = &member->orders.own;
    if (barrier_is_in_attempt(own) && barrier_coordinator(&own->attempt) != member->cluster->node)
        return loader_format(loader, "another load is running on node %u",
                             barrier_coordinator(&own->attempt));
    return loader_check_room(loader);
}

static const char *abort_attempt(struct loader *loader)
{
    struct loader_member *member = members_state(loader->shard);
    const struct barrier_notice *own = &member->orders.own;
    if (loader_machine_is_busy(&loader->machine) && loader->machine.step <= LOADER_STAGED) return NULL;
    if (own->step > BARRIER_STORES) return "the load is complete, and can no longer be aborted";
    if (barrier_is_in_attempt(own) && own->attempt.source) members_fail(member, BARRIER_ABORTED);
    /* The loader could not tell whether the data has to be removed. */
    if (!own->record.vote && !member->record.vote) return NULL;
    return LOADER_TRY_AGAIN "the members are deciding whether the load has begun. See LOAD STATUS";
}

/* ---- before the commit ---- */

static enum loader_pace await_members(struct loader *loader)
{
    loader->waits_for = "the other members"; /* members_describe() names them */
    return LOADER_SLEEPS;
}

static void make_wish(struct loader *loader, struct loader_member *member)
{
    const bool empties = loader->machine.goal == LOADER_TO_EMPTY;
    member->report.wish =
        (struct barrier_attempt){.id = origin_id(prng_next(shard_prng(loader->shard)), member->cluster->node),
                                 .number = load_state_record(shard_node(loader->shard))->number + 1,
                                 .source = empties ? 0 : loader->id,
                                 .keys = loader->facts.keys};
    member->has_news = true;
    loader->gives_up_us = shard_monotonic_us(loader->shard) + GATHERING_S * INT64_C(1000000);
    loader->substep++;
}

static enum loader_pace await_start(struct loader *loader, const struct barrier_notice *own)
{
    if (loader->machine.goal == LOADER_TO_EMPTY) {
        if (!barrier_refuses_clients(own)) return loader_fail(loader, "the load has ended before the abort");
    } else if (barrier_is_in_attempt(own)) {
        const char *why = check_room(loader);
        if (why) return loader_fail(loader, "%s", why);
    } else if (shard_monotonic_us(loader->shard) > loader->gives_up_us) {
        const char *wait = members_find_wait(members_state(loader->shard));
        return loader_fail(loader, "it has waited %d s for %s", GATHERING_S,
                           wait ? wait : "the other members");
    }
    return await_members(loader);
}

/* The last check, now that the members and their partitions are fixed. */
static enum loader_pace approve(struct loader *loader, struct loader_member *member)
{
    const char *why = check_room(loader);
    if (why) return loader_fail(loader, "%s", why);
    if (memchr(member->orders.writers, 0, PARTITION_COUNT)) members_fail(member, BARRIER_KEYS_MOVE);
    members_finish_task(member);
    return await_members(loader);
}

static enum loader_pace close_members(struct loader *loader)
{
    struct loader_member *member = members_state(loader->shard);
    const struct barrier_notice *own = &member->orders.own;
    if (!loader->substep) make_wish(loader, member);
    if (member->record.committed.id == member->report.wish.id) return LOADER_DONE;
    if (own->attempt.id != member->report.wish.id)
        return loader->substep == 1 ? await_start(loader, own) : loader_fail(loader, MEMBERS_SUPERSEDED);
    loader->substep = 2;
    if (own->step == BARRIER_GETS_WRITES && member->report.worked != member->orders.task)
        return approve(loader, member);
    const bool is_undecided = barrier_is_in_attempt(own) || own->record.vote || member->record.vote;
    if (is_undecided || (member->orders.reopening && !own->record.is_partial)) return await_members(loader);
    return loader_fail(loader, "%s", members_error(loader));
}

/* ---- after it ---- */

/* LOADER_DONE: the attempt is in this step or a later one. */
static enum loader_pace reach(struct loader *loader, enum barrier_step step)
{
    const struct loader_member *member = members_state(loader->shard);
    const struct barrier_notice *own = &member->orders.own;
    const uint64_t id = member->report.wish.id;
    if (own->record.committed.id == id && !own->record.is_partial) return LOADER_DONE;
    if (own->attempt.id != id) return loader_fail(loader, MEMBERS_SUPERSEDED);
    if (own->step == BARRIER_IDLE) return loader_fail(loader, "%s", members_error(loader));
    return own->step >= step && member->report.failed != id ? LOADER_DONE : await_members(loader);
}

static enum loader_pace await_flushes(struct loader *loader)
{
    return reach(loader, BARRIER_APPLIES);
}

static enum loader_pace flush_rest(struct loader *loader)
{
    enum loader_pace pace = reach(loader, BARRIER_APPLIES);
    if (pace == LOADER_DONE) pace = loader_flush(loader, has_home_keys(loader->shard));
    if (pace != LOADER_DONE || members_begin_sending(members_state(loader->shard))) return pace;
    return loader_fail(loader, "out of memory");
}

static enum loader_pace apply(struct loader *loader)
{
    const enum loader_pace pace = reach(loader, BARRIER_APPLIES);
    if (pace != LOADER_DONE) return pace;
    if (!loader->file.offset && loader_has_old_data(shard_node(loader->shard)))
        return loader_wait(loader, "the memory of the old data");
    return members_send_file(loader);
}

static enum loader_pace sync_data(struct loader *loader)
{
    enum { SENDS_FUNCTIONS, SENDS_REST, AWAITS_END };
    struct loader_member *member = members_state(loader->shard);
    const enum loader_pace pace =
        reach(loader, loader->substep == AWAITS_END ? BARRIER_OPENS : BARRIER_APPLIES);
    if (pace != LOADER_DONE || loader->substep == AWAITS_END) return pace;
    loader->waits_for = "the other members";
    if (loader->substep == SENDS_FUNCTIONS && peers_sources_are_sent(loader->shard)) {
        loader->ticket = has_home_keys(loader->shard) ? loader_sync(loader) : (struct loader_ticket){0};
        members_send_ends(member);
        loader->substep = SENDS_REST;
    }
    if (loader->substep == SENDS_REST && members_send_rest(member) &&
        loader_is_durable(loader, loader->ticket)) {
        members_finish_task(member);
        loader->substep = AWAITS_END;
    }
    return LOADER_POLLS;
}

static enum loader_pace await_opening(struct loader *loader)
{
    const struct loader_member *member = members_state(loader->shard);
    if (member->orders.own.attempt.id != member->report.wish.id) return LOADER_DONE;
    const bool is_closed = load_state_is_closed(shard_node(loader->shard));
    return is_closed || member->orders.reopening ? await_members(loader) : LOADER_DONE;
}

const struct loader_target loader_members_target = {
    .check = check,
    .check_room = check_room,
    .abort = abort_attempt,
    .steps = {[LOADER_CLOSING] = close_members,
              [LOADER_BEGINNING] = await_flushes,
              [LOADER_FLUSHING] = flush_rest,
              [LOADER_APPLYING] = apply,
              [LOADER_SYNCING] = sync_data,
              [LOADER_ENDING] = await_opening},
};
