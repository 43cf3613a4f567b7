/* See condition.h. */
#include "cluster/internal.h"

#include "base/mutant.h"
#include "cluster/origins/reuse.h"

#define WAKE_TICKS    5 /* an idle shard is woken, so that it shows that it runs */
#define STALL_TICKS   (2000 / MEMBERSHIP_TICK_MS)
#define HUNG_TICKS    (3000 / MEMBERSHIP_TICK_MS) /* after a stall: together as long as a silent link lasts */
#define BLOCKED_TICKS (6000 / MEMBERSHIP_TICK_MS)
#define WORKING_US    1000 /* of CPU time: a blocked shard that has used so much is running a long command */
#define BEHIND_US     500000 /* a report that takes longer to satisfy is not just ahead of its frames */

#define DEFAULT_PRIORITY 100 /* of replica-priority */

struct condition_state {
    /* Peers or cluster clients choose nodes by their condition, or have done so. It stays set, because a
     * forwarded command can outlast the reason for which it was forwarded. */
    bool may_be_chosen;
    bool is_stalled;
    uint32_t iterations[LOG_LANES_MAX];
    uint32_t quiet_ticks[LOG_LANES_MAX], busy_ticks;
    uint32_t blocked_ticks; /* some shard has not run though it was woken, and none of these has worked */
    int64_t cpu_us[LOG_LANES_MAX];
    int64_t link_changed_us[ORIGIN_NODES];
    uint32_t stalled_ticks[ORIGIN_NODES]; /* of peers */
    uint8_t flags[ORIGIN_NODES];          /* of peers */
    uint32_t priorities[ORIGIN_NODES];
};

/* ---- this node ---- */

static uint32_t count_if(uint32_t ticks, bool goes_on)
{
    return goes_on ? ticks + (ticks < UINT32_MAX) : 0;
}

/* Idle shards are left to sleep unless a peer may wait for them. A starting peer waits for the settings. */
static bool is_watched(const struct cluster_thread *t)
{
    return t->condition->may_be_chosen || atomic_load(&t->shared->home.is_used) ||
           !inbox_is_empty(&t->shared->transit.settings.inbox);
}

static bool has_worked(struct cluster_thread *t, unsigned shard)
{
    int64_t *known_us = &t->condition->cpu_us[shard];
    const int64_t cpu_us = io_other_thread_cpu_us(t->io, atomic_load(&t->shared->shards[shard].thread_clock));
    if (cpu_us >= *known_us && cpu_us < *known_us + WORKING_US) return false;
    *known_us = cpu_us;
    return true;
}

/* The others may be waiting for the one that works. */
static bool has_any_worked(struct cluster_thread *t, uint64_t shards)
{
    bool has_any = false;
    for (; shards; shards &= shards - 1) has_any |= has_worked(t, (unsigned)__builtin_ctzll(shards));
    return has_any;
}

/* Commands that peers have forwarded would wait for as long as the shard hangs. Closing the links fails them,
 * as if the whole process hung, and keeps them from running later. A long command may take its time. */
static void fail_waiting_commands(struct cluster_thread *t)
{
    const struct condition_state *own = t->condition;
    if (own->blocked_ticks && own->blocked_ticks % BLOCKED_TICKS == 0 && !own->busy_ticks)
        atomic_store(&t->shared->transit.broken, UINT64_MAX);
}

/* For a node that has run no commands for so many ticks. */
static bool is_working(const struct cluster_thread *t, uint32_t ticks)
{
    if (MUTANT(work_counts_as_hang)) return false;
    /* The first tick of a hang still finds the CPU time that was used before it. */
    return t->condition->blocked_ticks + 1 < STALL_TICKS &&
           (int64_t)ticks * MEMBERSHIP_TICK_MS < atomic_load(&t->shared->vitals.busy_limit_ms);
}

/* It counts ticks and not time, so a pause of the whole process is no stall. */
static void watch_shards(struct cluster_thread *t)
{
    struct condition_state *own = t->condition;
    const struct vitals *vitals = &t->shared->vitals;
    const unsigned count = atomic_load(&vitals->shard_count);
    own->may_be_chosen |= t->spread.is_partial;
    const bool watches = is_watched(t) && t->status->state != MEMBERSHIP_LOADING;
    uint64_t idle = 0, blocked = 0;
    own->busy_ticks = count_if(own->busy_ticks, watches && atomic_load(&vitals->has_busy_script));
    uint32_t longest = own->busy_ticks;
    for (unsigned i = 0; i < (count ? count : 1); i++) {
        const uint32_t iterations = atomic_load(&t->shared->shards[i].iterations);
        own->quiet_ticks[i] = count_if(own->quiet_ticks[i], watches && iterations == own->iterations[i]);
        own->iterations[i] = iterations;
        if (own->quiet_ticks[i] == WAKE_TICKS) idle |= UINT64_C(1) << i;
        if (own->quiet_ticks[i] <= WAKE_TICKS) continue;
        blocked |= UINT64_C(1) << i;
        if (own->quiet_ticks[i] - WAKE_TICKS > longest) longest = own->quiet_ticks[i] - WAKE_TICKS;
    }
    if (idle) t->host.wake_shards(t->host.context, idle);
    own->blocked_ticks = count_if(own->blocked_ticks, blocked && !has_any_worked(t, blocked));
    own->is_stalled = longest >= STALL_TICKS;
    atomic_store(&t->shared->is_working, own->is_stalled && is_working(t, longest));
    fail_waiting_commands(t);
}

enum node_condition condition_of_machine(const struct cluster_thread *t)
{
    if (t->condition->is_stalled) return CONDITION_STALLED;
    return atomic_load(&t->shared->vitals.cannot_write) ? CONDITION_CANNOT_WRITE : CONDITION_FIT;
}

static uint8_t own_flags(const struct cluster_thread *t)
{
    const struct cluster *cluster = t->shared;
    return (t->spread.spares.declined ? CONDITION_DECLINES_SPARES : 0) |
           (atomic_load(&cluster->is_working) ? CONDITION_IS_WORKING : 0) |
           (atomic_load(&cluster->home.store->stuck_index) ? CONDITION_CANNOT_COMMIT : 0);
}

bool condition_has_flag(const struct cluster_thread *t, unsigned node, enum condition_flag flag)
{
    return (node == t->shared->node ? own_flags(t) : t->condition->flags[node]) & flag;
}

bool condition_has_failed(const struct cluster_thread *t, unsigned node)
{
    return t->conditions.of[node] > CONDITION_CATCHING_UP &&
           !condition_has_flag(t, node, CONDITION_IS_WORKING);
}

const uint32_t *condition_priorities(const struct cluster_thread *t)
{
    return t->condition->priorities;
}

static bool trails(const struct cluster_thread *t, unsigned node)
{
    const int64_t counted_us = t->checks[node].counted_began_us;
    return counted_us < t->condition->link_changed_us[node] || counted_us < t->now_us - REPORT_FRESH_US;
}

/* Partitions that are still being copied get no commands anyway. */
static bool is_catching_up_with(const struct cluster_thread *t, unsigned node)
{
    const struct report_check *check = &t->checks[node];
    if (!check->report || t->now_us < check->began_us + BEHIND_US) return false;
    const struct bitmap256 lacking = bitmap_and(shared_load(&t->shared->checks[node].todo), t->spread.serves);
    return !bitmap_is_empty(&lacking) && replog_is_heard(t, t->logs[check->report->alias]);
}

static void set(struct cluster_thread *t, unsigned node, enum node_condition condition, uint64_t trailed)
{
    if (t->conditions.of[node] == condition && t->conditions.trails[node] == trailed) return;
    t->conditions.of[node] = (uint8_t)condition;
    t->conditions.trails[node] = trailed;
    atomic_store(&t->shared->nodes[node].condition, (uint8_t)condition);
    t->spread.is_due = true;
}

static void log_change(struct cluster_thread *t, enum node_condition condition)
{
    static const char *const causes[CONDITION_COUNT] = {
        [CONDITION_CATCHING_UP] = "is catching up",
        [CONDITION_CANNOT_WRITE] = "cannot write to its disk",
        [CONDITION_STALLED] = "has a shard that runs no commands",
    };
    const unsigned self = t->shared->node;
    if (condition == t->conditions.of[self] || !atomic_load(&t->shared->serves)) return;
    if (condition > CONDITION_CATCHING_UP)
        cluster_notify(t, self, CONFIG_LOG_WARNING,
                       "This node %s. Commands go to other holders, where there are any", causes[condition]);
    else if (t->conditions.of[self] > CONDITION_CATCHING_UP)
        cluster_notify(t, self, CONFIG_LOG_NOTICE, "This node can run commands again");
}

static void judge(struct cluster_thread *t)
{
    enum node_condition condition = condition_of_machine(t);
    uint64_t trailed = 0;
    if (condition == CONDITION_FIT && t->shared->is_causal && !atomic_load(&t->shared->serves))
        condition = CONDITION_CATCHING_UP;
    if (condition == CONDITION_FIT && reuse_holds_serving(t)) condition = CONDITION_CATCHING_UP;
    for (uint64_t nodes = t->status->nodes & ~node_id_bit(t->shared->node); nodes; nodes &= nodes - 1) {
        const unsigned node = (unsigned)__builtin_ctzll(nodes);
        if (!trails(t, node)) continue;
        trailed |= node_id_bit(node);
        if (t->distances.far & node_id_bit(node))
            continue; /* or its site would send commands over the line */
        if (condition == CONDITION_FIT && is_catching_up_with(t, node)) condition = CONDITION_CATCHING_UP;
    }
    log_change(t, condition);
    set(t, t->shared->node, condition, trailed);
}

static void find_hung_peers(struct cluster_thread *t)
{
    uint64_t hung = 0;
    for (uint64_t nodes = t->status->linked & ~node_id_bit(t->shared->node); nodes; nodes &= nodes - 1) {
        const unsigned node = (unsigned)__builtin_ctzll(nodes);
        uint32_t *ticks = &t->condition->stalled_ticks[node];
        *ticks = count_if(*ticks, t->conditions.of[node] == CONDITION_STALLED);
        if (*ticks >= HUNG_TICKS) hung |= node_id_bit(node);
    }
    if (atomic_exchange(&t->shared->hung, hung) != hung) t->host.wake_shards(t->host.context, 1);
}

static void tick(struct cluster_thread *t)
{
    if (t->stop_us) return;
    const uint32_t priority = atomic_load(&t->shared->vitals.replica_priority);
    t->condition->priorities[t->shared->node] = priority ? priority : UINT32_MAX;
    watch_shards(t);
    judge(t);
    find_hung_peers(t);
}

/* A failed disk, and the end of catching up, do not wait for the next tick. */
static void step(struct cluster_thread *t)
{
    const unsigned self = t->shared->node;
    const bool has_failed = condition_of_machine(t) > t->conditions.of[self];
    if ((has_failed || t->conditions.trails[self] & t->status->linked) && !t->stop_us) judge(t);
}

/* ---- peers ---- */

static uint8_t measure_size_bits(const struct cluster_thread *t)
{
    const unsigned served = bitmap_count(&t->spread.serves);
    const int64_t bytes = t->host.used_bytes(t->host.context) / (served ? served : 1);
    return (uint8_t)(64 - __builtin_clzll(bytes > 0 ? (uint64_t)bytes : 1));
}

static void fill(struct cluster_link *link)
{
    const struct cluster_thread *t = link->thread;
    struct condition_notice *told = &link->told_condition;
    const bool hears = link->is_paused || link->quiet_ticks <= CONDITION_UNHEARD_MS / MEMBERSHIP_TICK_MS;
    const struct condition_notice now = {.trails = t->conditions.trails[t->shared->node],
                                         .linked = t->status->linked,
                                         .gateway = t->gateways.notice,
                                         .priority = t->condition->priorities[t->shared->node],
                                         .condition = t->conditions.of[t->shared->node],
                                         .flags = own_flags(t) | (hears ? 0 : CONDITION_HEARS_NOTHING),
                                         .size_bits = link_is_long(link) ? measure_size_bits(t) : 0,
                                         .exists = true};
    if (told->exists && told->condition == now.condition && told->trails == now.trails &&
        told->linked == now.linked && told->flags == now.flags && told->priority == now.priority &&
        told->size_bits == now.size_bits && !memcmp(&told->gateway, &now.gateway, sizeof now.gateway))
        return;
    const size_t begun = link_message_begin(&link->out, LINK_CONDITION);
    write_byte(&link->out, now.condition);
    write_word(&link->out, now.trails);
    write_word(&link->out, now.linked);
    write_byte(&link->out, now.flags);
    write_varint(&link->out, now.priority);
    write_byte(&link->out, now.size_bits);
    write_word(&link->out, now.gateway.declined);
    write_word(&link->out, now.gateway.recalled);
    write_word(&link->out, now.gateway.repaired_round);
    link_message_end(&link->out, begun);
    *told = now;
}

/* A link to the node's previous process may still deliver its last messages, and a second link may close
 * before it has delivered any. */
static void follow_newest_link(struct cluster_thread *t, unsigned node, const struct cluster_link *closing)
{
    const struct cluster_link *newest = NULL;
    for (const struct cluster_link *link = t->links; link; link = link->next)
        if (link != closing && link->state == LINK_OPEN && link->log->node == node &&
            (!newest || link->opened_us > newest->opened_us))
            newest = link;
    if (!newest || node == t->shared->node) return;
    t->condition->flags[node] = newest->peer_condition.flags;
    t->condition->priorities[node] = newest->peer_condition.priority;
    set(t, node, newest->peer_condition.condition, newest->peer_condition.trails);
}

static void take(struct cluster_link *link, struct reader *reader)
{
    const unsigned condition = read_byte(reader);
    const uint64_t trailed = read_word(reader);
    link->peer_linked = read_word(reader);
    const uint8_t flags = read_byte(reader);
    const uint64_t priority = read_varint(reader);
    const uint8_t size_bits = read_byte(reader);
    struct gateway_notice gateway = {0};
    gateway.declined = read_word(reader);
    gateway.recalled = read_word(reader);
    gateway.repaired_round = read_word(reader);
    reader_require(reader, condition < CONDITION_COUNT && priority <= UINT32_MAX && size_bits < 64);
    if (reader->failed) return;
    /* Such a peer forwards its clients' commands even with the factor `all`. */
    link->thread->condition->may_be_chosen |= condition == CONDITION_CANNOT_WRITE;
    if (!(flags & CONDITION_HEARS_NOTHING))
        link->unheard_since_us = 0;
    else if (!link->unheard_since_us)
        link->unheard_since_us = link->thread->now_us - CONDITION_UNHEARD_MS * INT64_C(1000);
    link->peer_condition = (struct condition_notice){.trails = trailed,
                                                     .gateway = gateway,
                                                     .priority = (uint32_t)priority,
                                                     .condition = (uint8_t)condition,
                                                     .flags = flags,
                                                     .size_bits = size_bits};
    follow_newest_link(link->thread, link->log->node, NULL);
}

static void note_link_change(struct cluster_link *link, const struct cluster_link *closing)
{
    struct cluster_thread *t = link->thread;
    if (link->state != LINK_OPEN) return;
    follow_newest_link(t, link->log->node, closing);
    t->condition->link_changed_us[link->log->node] = t->now_us;
    judge(t);
}

static void link_opened(struct cluster_link *link)
{
    link->peer_condition.trails = UINT64_MAX;
    link->peer_condition.priority = DEFAULT_PRIORITY;
    note_link_change(link, NULL);
}

static void link_closed(struct cluster_link *link)
{
    note_link_change(link, link);
}

static bool start(struct cluster_thread *t, const struct config *config)
{
    t->condition->may_be_chosen = config->cluster_enabled;
    return true;
}

const struct cluster_protocol condition_protocol = {PROTOCOL_STATE(condition),
                                                    .messages = {{LINK_CONDITION, .read = take}},
                                                    .start = start,
                                                    .tick = tick,
                                                    .step = step,
                                                    .link_opened = link_opened,
                                                    .link_closed = link_closed,
                                                    .fill = fill};
