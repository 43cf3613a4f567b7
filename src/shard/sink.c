/* Passes change records and the ends of atomic operations to the services' sinks. See sink.h. */
#include "shard/hooks.h"

static unsigned first_place(unsigned set)
{
    return (unsigned)__builtin_ctz(set);
}

static bool is_one(unsigned set)
{
    return set && !(set & (set - 1));
}

static const struct change_sink *sink_at(const struct shard *shard, unsigned place)
{
    return shard->node->services[place]->sink;
}

static void pass_record(void *context, const struct record *record)
{
    struct shard *shard = context;
    struct record annotated;
    for (unsigned left = shard->open_sinks; left;) {
        unsigned place = hooks_last_place(left);
        const struct change_sink *sink = sink_at(shard, place);
        bool is_dirty;
        left ^= 1U << place;
        if (LIKELY(sink->record != NULL)) {
            is_dirty = sink->record(shard, hooks_state(shard, place), record);
        } else {
            if (record != &annotated) annotated = *record;
            record = &annotated;
            is_dirty = sink->annotate(shard, hooks_state(shard, place), &annotated);
        }
        if (is_dirty) shard->dirty_sinks |= 1U << place;
    }
    const struct node_host *host = &shard->node->host;
    if (UNLIKELY(host->record != NULL)) host->record(host->context, record);
}

/* The usual case: one sink is open, and it does not annotate. */
static void pass_record_to_one(void *context, const struct record *record)
{
    struct shard *shard = context;
    unsigned place = first_place(shard->open_sinks);
    if (sink_at(shard, place)->record(shard, hooks_state(shard, place), record))
        shard->dirty_sinks |= shard->open_sinks;
}

/* The usual case on a cluster member. */
static void pass_record_to_annotator(void *context, const struct record *record)
{
    struct shard *shard = context;
    unsigned place = first_place(shard->open_sinks);
    struct record annotated = *record;
    if (sink_at(shard, place)->annotate(shard, hooks_state(shard, place), &annotated))
        shard->dirty_sinks |= 1U << place;
}

static void end_record_unit(void *context)
{
    const struct node_host *host = &((struct shard *)context)->node->host;
    host->record_unit_end(host->context);
}

static void connect_mutators(struct shard *shard)
{
    unsigned open = shard->open_sinks;
    bool is_observed = shard->node->host.record != NULL;
    if (!is_observed && is_one(open))
        shard->env.record_sink =
            sink_at(shard, first_place(open))->record ? pass_record_to_one : pass_record_to_annotator;
    else
        shard->env.record_sink = open || is_observed ? pass_record : NULL;
}

void sinks_start(struct shard *shard)
{
    for (unsigned place = 0; shard->node->services[place]; place++)
        if (sink_at(shard, place) && sink_at(shard, place)->annotate) shard->early_sinks |= 1U << place;
    shard->env.record_sink_context = shard;
    shard->env.record_unit_end = shard->node->host.record_unit_end ? end_record_unit : NULL;
    connect_mutators(shard);
}

void sink_set_open(struct shard *shard, const struct service *service, bool is_open)
{
    unsigned bit = hooks_bit(shard->node, service);
    CHECK(service->sink);
    shard->open_sinks = is_open ? shard->open_sinks | bit : shard->open_sinks & ~bit;
    connect_mutators(shard);
}

void sink_set_dirty(struct shard *shard, const struct service *service)
{
    shard->dirty_sinks |= hooks_bit(shard->node, service);
}

bool sink_is_dirty(const struct shard *shard, const struct service *service)
{
    return shard->dirty_sinks & hooks_bit(shard->node, service);
}

static void commit_first(struct shard *shard, unsigned set)
{
    sink_at(shard, first_place(set))->commit(shard, hooks_state(shard, first_place(set)));
}

static __attribute__((noinline)) void commit_each(struct shard *shard, unsigned set)
{
    for (; set; set &= set - 1) commit_first(shard, set);
}

void sinks_commit(struct shard *shard)
{
    DCHECK(shard->dirty_sinks);
    if (UNLIKELY(shard->dirty_sinks & shard->early_sinks))
        commit_each(shard, shard->dirty_sinks & shard->early_sinks);
    unsigned dirty = shard->dirty_sinks & ~shard->early_sinks;
    shard->dirty_sinks = 0;
    if (LIKELY(is_one(dirty)))
        commit_first(shard, dirty);
    else
        commit_each(shard, dirty);
}

static void suspend_each(struct shard *shard, unsigned set, struct session_unit *unit)
{
    shard->dirty_sinks &= ~set;
    for (; set; set &= set - 1)
        sink_at(shard, first_place(set))->suspend(shard, hooks_state(shard, first_place(set)), unit);
}

/* As in a commit, a sink that annotates comes first, since it may add to what the others have. */
void sinks_suspend(struct shard *shard, struct session_unit *unit)
{
    suspend_each(shard, shard->dirty_sinks & shard->early_sinks, unit);
    suspend_each(shard, shard->dirty_sinks, unit);
}

void sinks_resume(struct shard *shard, struct session_unit *unit)
{
    for (unsigned place = 0; shard->node->services[place]; place++) {
        const struct change_sink *sink = sink_at(shard, place);
        if (!sink || !sink->resume(shard, hooks_state(shard, place), unit)) continue;
        CHECK(!(shard->dirty_sinks & 1U << place));
        shard->dirty_sinks |= 1U << place;
    }
}

bool sinks_are_behind(struct shard *shard)
{
    for (unsigned left = shard->dirty_sinks; left; left &= left - 1) {
        const struct change_sink *sink = sink_at(shard, first_place(left));
        if (sink->is_behind && sink->is_behind(hooks_state(shard, first_place(left)))) return true;
    }
    return false;
}

void sinks_abandon(struct shard *shard)
{
    if (shard->dirty_sinks) atomic_store(&shard->node->units_are_void, true);
}
