/* maxmemory-clients: when all clients together take more than it allows, those that take most are closed,
 * until they do not. CLIENT NO-EVICT spares one; what it takes still counts.
 *
 * As in Redis, clients are compared by the power of two that they take, those of less than 32 KiB are alike,
 * and of equals the oldest goes first. A session's `load` is what it takes at rest: a buffer of the shard's
 * pool counts when its reply has not been read within the turn. The sum of all loads is
 * node->budget.client_bytes.
 *
 * Each shard closes its own clients and tells the others what its heaviest one takes (node_door.heaviest).
 * Who is above the limit and has none as heavy as another shard's knocks there. Who closes a client first
 * takes its load off the sum, if that is still too much: two shards never close two where one would do. A
 * new limit is looked at when all shards have weighed theirs. Loads are kept only while there is a limit.
 * Tests: test/blackbox/clients/limits_test.py, unit/client-eviction of Redis's suite. */
#include "shard/internal.h"

#include "base/mark.h"
#include "base/mutant.h"

#define LIMIT_MIN        (128 * 1024)
#define CLASS_MIN        15           /* bits */
#define REPLY_BUFFER_MAX (128 * 1024) /* reply-buffer-size at most */

static int64_t limit_bytes(const struct shard *shard)
{
    int64_t limit = shard->config.maxmemory_clients;
    if (limit < 0) limit = (int64_t)(shard->config.maxmemory_bytes / 100 * -limit);
    if (!limit) return INT64_MAX;
    return limit < LIMIT_MIN ? LIMIT_MIN : limit; /* as in Redis: who sets too little can still say so */
}

static bool is_above(const struct shard *shard)
{
    return atomic_load_explicit(&shard->node->budget.client_bytes, memory_order_relaxed) > limit_bytes(shard);
}

/* ---- weighing ---- */

/* What does not count of a buffer that may be the pool's: who is closed does not depend on reply-buffer-size.
 * More than the free bytes count as in a buffer that has grown for them. */
static uint64_t spared(uint64_t capacity, uint64_t len, bool is_behind)
{
    uint64_t counted = len > REPLY_FREE_BYTES ? len + len / 2 : is_behind ? REPLY_FREE_BYTES : 0;
    return capacity <= REPLY_BUFFER_MAX && capacity > counted ? capacity - counted : 0;
}

static uint64_t load_of(const struct shard *shard, const struct session *s)
{
    uint64_t bytes = session_memory(s) + (s->input != s->tail ? s->input_len : 0); /* still io's */
    bool is_behind = s->sending && s->last_active_us != shard->now_monotonic_us;
    if (is_behind && s->conn) bytes += io_tls_backlog(s->conn);
    return bytes - spared((uint64_t)(s->out.end - s->out.begin), reply_len(&s->out), is_behind) -
           spared(s->sending_capacity, s->sending_len, is_behind);
}

static void set_load(struct shard *shard, struct session *s, uint64_t load)
{
    int64_t change = (int64_t)(load - s->load);
    s->load = load;
    if (change) atomic_fetch_add_explicit(&shard->node->budget.client_bytes, change, memory_order_relaxed);
}

void client_eviction_forget(struct shard *shard, struct session *s)
{
    set_load(shard, s, 0);
}

/* Its size class: 0 for one that must stay. */
static uint32_t size_class(const struct session *s)
{
    bool is_busy = s->detaching || s == s->shard->executing;
    uint64_t spared = SESSION_NO_EVICT | SESSION_FOLLOWER | SESSION_CLOSING | SESSION_MUTE;
    if (is_busy || !s->load || s->flags & spared) return 0;
    uint32_t bits = 64 - (uint32_t)__builtin_clzll(s->load);
    return bits < CLASS_MIN ? CLASS_MIN : bits;
}

void client_eviction_weigh(struct shard *shard, struct session *s)
{
    if (LIKELY(!shard->config.maxmemory_clients) || s->flags & SESSION_CLOSING || !s->id) return;
    set_load(shard, s, load_of(shard, s));
    _Atomic uint32_t *heaviest = &shard->node->doors[shard->index].heaviest;
    uint32_t class = size_class(s);
    if (class > atomic_load_explicit(heaviest, memory_order_relaxed))
        atomic_store_explicit(heaviest, class, memory_order_relaxed);
}

/* ---- closing ---- */

/* The oldest of the heaviest; NULL: all must stay. */
static struct session *find_heaviest(struct shard *shard, uint32_t *heaviest)
{
    struct session *found = NULL;
    *heaviest = 0;
    for (struct session *s = shard->sessions; s; s = s->all_next) { /* the newest is the first */
        uint32_t class = size_class(s);
        if (!class || class < *heaviest) continue;
        *heaviest = class;
        found = s;
    }
    atomic_store_explicit(&shard->node->doors[shard->index].heaviest, *heaviest, memory_order_relaxed);
    return found;
}

void client_eviction_begin(struct shard *shard)
{
    uint32_t heaviest;
    for (struct session *s = shard->sessions; s; s = s->all_next) client_eviction_weigh(shard, s);
    find_heaviest(shard, &heaviest); /* what others were told may be long ago */
    shard->spares_clients = true;    /* till somebody knocks, or cron */
}

/* The other shards that seem to have heavier ones, a bit each. */
static uint64_t heavier_elsewhere(const struct shard *shard, uint32_t than)
{
    uint64_t shards = 0;
    for (uint16_t i = 0; i < shard->shard_count; i++)
        if (i != shard->index &&
            atomic_load_explicit(&shard->node->doors[i].heaviest, memory_order_relaxed) > than)
            shards |= UINT64_C(1) << i;
    return shards;
}

/* Takes its load off the sum, if that is still above the limit. */
static bool claim(struct shard *shard, struct session *s)
{
    _Atomic int64_t *sum = &shard->node->budget.client_bytes;
    int64_t limit = limit_bytes(shard), seen = atomic_load_explicit(sum, memory_order_relaxed);
    while (seen > limit) {
        if (!atomic_compare_exchange_weak(sum, &seen, seen - (int64_t)s->load)) continue;
        s->load = 0;
        return true;
    }
    return false;
}

void client_eviction_step(struct shard *shard)
{
    if (LIKELY(!shard->config.maxmemory_clients) || MUTANT(heavy_clients_stay)) return;
    while (!shard->spares_clients && is_above(shard)) {
        uint32_t heaviest;
        struct session *s = find_heaviest(shard, &heaviest);
        uint64_t others = heavier_elsewhere(shard, heaviest);
        shard->spares_clients = !s;
        /* What one alone takes too much, no other can make up for; and its command may be about to run. */
        if (others && !(s && (int64_t)s->load > limit_bytes(shard))) {
            node_knock(shard->node, others);
            return;
        }
        for (; s; s = s->all_previous) {
            if (size_class(s) != heaviest) continue;
            if (!claim(shard, s)) return;
            MARK("clients.evicted");
            shard->stats.evicted_clients++;
            clients_close(shard, s);
        }
    }
}

void client_eviction_go_on(struct shard *shard)
{
    uint64_t all = UINT64_MAX >> (64 - shard->shard_count);
    if (shard->config.maxmemory_clients) node_knock(shard->node, all & ~(UINT64_C(1) << shard->index));
    shard->spares_clients = false;
    client_eviction_step(shard);
}

void client_eviction_settle(struct shard *shard)
{
    if (atomic_load(&shard->node->doors[shard->index].knocked)) shard->spares_clients = false;
    client_eviction_step(shard);
}
