/* The registry of services, and the calls of their hooks that combine results. See service.h. */
#include "shard/hooks.h"

#define WORD_BYTES sizeof(uint64_t)

static size_t whole_words(size_t bytes)
{
    return (bytes + WORD_BYTES - 1) / WORD_BYTES * WORD_BYTES;
}

static unsigned place_of(const struct node *node, const struct service *service)
{
    unsigned place = 0;
    for (; node->services[place] != service; place++) DCHECK(node->services[place]);
    return place;
}

unsigned hooks_bit(const struct node *node, const struct service *service)
{
    return 1U << place_of(node, service);
}

static uint32_t with_bits(uint32_t set, uint32_t bits, bool are_set)
{
    return are_set ? set | bits : set & ~bits;
}

/* ---- state ---- */

static size_t slot_of(const struct service *service)
{
    return (uintptr_t)service / 256 % SERVICE_SLOTS; /* a service is larger, so neighbours do not collide */
}

size_t hooks_state_bytes(const struct node *node)
{
    size_t bytes = 0;
    for (const struct service *const *at = node->services; *at; at++)
        bytes += whole_words((*at)->state_bytes);
    return bytes;
}

void hooks_start(struct shard *shard)
{
    size_t state_at = 0;
    size_t report_bytes = 0;
    for (unsigned place = 0; shard->node->services[place]; place++) {
        const struct service *service = shard->node->services[place];
        CHECK(place < SERVICES_MAX && state_at <= UINT16_MAX);
        shard->state_offsets[place] = (uint16_t)state_at;
        shard->service_slots[slot_of(service)] = (struct service_slot){service, hooks_state(shard, place)};
        state_at += whole_words(service->state_bytes);
        report_bytes += service->report_bytes;
        for (enum hold_kind kind = 0; kind < HOLD_KINDS; kind++)
            if (service->judges[kind]) shard->judges[kind] = service->judges[kind];
    }
    CHECK(report_bytes <= sizeof(struct service_reports));
    sinks_start(shard);
    hooks_update(shard);
}

void *service_state(const struct shard *shard, const struct service *service)
{
    const struct service_slot *slot = &shard->service_slots[slot_of(service)];
    return LIKELY(slot->service == service) ? slot->state
                                            : hooks_state(shard, place_of(shard->node, service));
}

/* ---- switches ---- */

void hooks_update(struct shard *shard)
{
    shard->active_services |= atomic_load_explicit(&shard->node->active_services, memory_order_acquire);
    shard->hooked = (struct shard_hooked){0};
    for (unsigned left = shard->active_services; left; left &= left - 1) {
        const struct service *service = hooks_first(shard, left);
        unsigned bit = left & -left;
#define NOTE(hook) shard->hooked.hook = with_bits(shard->hooked.hook, bit, service->hook != NULL);
        SHARD_ACTIVE_HOOKS(NOTE)
#undef NOTE
    }
}

void service_set_active(struct shard *shard, const struct service *service, bool is_active)
{
    shard->active_services = with_bits(shard->active_services, hooks_bit(shard->node, service), is_active);
    hooks_update(shard);
}

void service_activate_everywhere(struct node *node, const struct service *service)
{
    atomic_fetch_or(&node->active_services, hooks_bit(node, service));
}

void service_set_gate(struct shard *shard, const struct service *service, bool is_closed)
{
    shard->gates = with_bits(shard->gates, hooks_bit(shard->node, service), is_closed);
    if (!service->admits_local_keys)
        shard->key_gates = with_bits(shard->key_gates, hooks_bit(shard->node, service), is_closed);
    if (!is_closed && service->delays) service_retry_delayed(shard);
}

void service_retry_delayed(struct shard *shard)
{
    shard_wake_list(shard, &shard->gate_waiters);
}

void service_review_writes(struct shard *shard)
{
    shard->misconf = NULL;
    for (const struct service *const *at = shard->node->services; *at && !shard->misconf; at++)
        if ((*at)->write_error) shard->misconf = (*at)->write_error(shard);
}

void shard_set_mode(struct shard *shard, enum shard_mode mode, bool is_on)
{
    shard->modes = (uint16_t)with_bits(shard->modes, mode, is_on);
}

bool shard_has_mode(const struct shard *shard, enum shard_mode mode)
{
    return shard->modes & mode;
}

void shard_skip_expiry(struct shard *shard)
{
    shard->active_expire_off = true;
}

/* ---- hooks with results ---- */

bool hooks_prepare(struct command_context *ctx)
{
    for (const struct service *const *at = ctx->shard->node->services; *at; at++)
        if ((*at)->prepare && !(*at)->prepare(ctx)) return false;
    return true;
}

bool hooks_delay_stop(const struct shard *shard)
{
    for (const struct service *const *at = shard->node->services; *at; at++)
        if ((*at)->delays_stop && (*at)->delays_stop(shard)) return true;
    return false;
}

const char *hooks_refuse(const struct shard *shard, const struct session *session,
                         const struct command *command)
{
    const char *error = NULL;
    for (unsigned left = shard->gates; left && !error; left &= left - 1)
        if (hooks_first(shard, left)->refuse)
            error = hooks_first(shard, left)->refuse(shard, session, command);
    return error;
}

bool hooks_delay(const struct shard *shard, const struct session *session, const struct command *command)
{
    for (unsigned left = shard->gates; left; left &= left - 1) {
        const struct service *service = hooks_first(shard, left);
        if (service->delays && service->delays(shard, session, command)) return true;
    }
    return false;
}

enum service_forward hooks_forward(struct shard *shard, struct session *session,
                                   const struct command *command, const struct slice *argv, int argc)
{
    enum service_forward result = SERVICE_RUNS_HERE;
    for (const struct service *const *at = shard->node->services; *at && result == SERVICE_RUNS_HERE; at++)
        if ((*at)->forward) result = (*at)->forward(shard, session, command, argv, argc);
    return result;
}

const char *hooks_refuse_flags(const struct shard *shard, uint64_t flags)
{
    const char *error = NULL;
    for (unsigned left = shard->gates; left && !error; left &= left - 1) {
        const struct service *service = hooks_first(shard, left);
        if (service->refuse_flags) error = service->refuse_flags(shard, flags);
    }
    return error;
}

const char *hooks_refuse_own_session(struct session *session, const struct command *command)
{
    const char *error = NULL;
    for (const struct service *const *at = session->shard->node->services; *at && !error; at++)
        if ((*at)->session_refuse) error = (*at)->session_refuse(session, command);
    return error;
}

bool hooks_keep_own_session(const struct session *session)
{
    for (const struct service *const *at = session->shard->node->services; *at; at++)
        if ((*at)->session_outlives_stop && (*at)->session_outlives_stop(session)) return true;
    return false;
}

bool hooks_may_evict(const struct shard *shard, const struct partition *partition)
{
    for (unsigned left = shard->hooked.may_evict; left; left &= left - 1)
        if (!hooks_first(shard, left)->may_evict(shard, partition)) return false;
    return true;
}

static uint64_t find_newest_epoch(const struct shard *shard)
{
    CHECK(shard->hooked.newest_epoch);
    return hooks_first(shard, shard->hooked.newest_epoch)->newest_epoch(shard);
}

enum hold_verdict hooks_judge_holds(struct shard *shard, struct session *session, uint64_t *newest_epoch)
{
    struct holds *holds = &session->holds;
    const bool has_written = holds_have(holds, HOLD_FLUSH);
    if (has_written && !holds->of[HOLD_FLUSH].index) {
        if (!*newest_epoch) *newest_epoch = find_newest_epoch(shard);
        holds->of[HOLD_FLUSH].index = *newest_epoch;
    }
    enum hold_verdict verdict = HOLD_PASSES;
    /* A reply that one service has given up must not wait for another, whose disk may hang. */
    for (unsigned left = holds->kinds & ~(1U << HOLD_FORWARDED); left && verdict != HOLD_FAILS;
         left &= left - 1) {
        const enum hold_kind kind = (enum hold_kind)__builtin_ctz(left);
        if (kind == HOLD_FLUSH && verdict == HOLD_WAITS)
            break; /* the judge of HOLD_COMMIT may yet raise it */
        const enum hold_verdict next = shard->judges[kind](shard, session, holds->of[kind]);
        if (next == HOLD_PASSES)
            holds_remove(holds, kind);
        else
            verdict = next;
    }
    /* A transaction or script that has paused gets its epoch only when it ends. */
    if (has_written && session->phase == SESSION_BEGUN) holds_add(holds, HOLD_FLUSH)->index = 0;
    return verdict;
}

void hooks_show_all(struct shard *shard, struct session *session)
{
    if (UNLIKELY(shard->modes & SHARD_HOLDS_REPLIES))
        holds_raise(&session->holds, HOLD_SYNC, find_newest_epoch(shard));
}

/* ---- reports ---- */

void service_reports_take(const struct shard *shard, struct service_reports *reports)
{
    size_t offset = 0;
    *reports = (struct service_reports){0};
    for (const struct service *const *at = shard->node->services; *at; at++) {
        if ((*at)->report) (*at)->report(shard, (char *)reports + offset);
        offset += (*at)->report_bytes;
    }
}

void service_reports_read(const struct node *node, const struct service_reports *reports,
                          const struct service *service, void *out)
{
    size_t offset = 0;
    for (unsigned place = place_of(node, service); place > 0; place--)
        offset += node->services[place - 1]->report_bytes;
    memcpy(out, (const char *)reports + offset, service->report_bytes);
}
