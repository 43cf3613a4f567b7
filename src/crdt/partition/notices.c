/* See notices.h. */
#include "crdt/partition/notices.h"

#include "base/mutant.h"
#include "crdt/partition/queue/queue.h"
#include "store/evict.h"
#include "store/usage.h"

static bool is_sharing(const struct crdt *crdt)
{
    return atomic_load_explicit(&crdt->node->shares_evictions, memory_order_relaxed) && !crdt->is_replaying;
}

/* ---- sending ---- */

static void post(struct open_key *k, enum notice_kind kind, uint64_t rank, const struct vector *dots)
{
    struct crdt *crdt = k->crdt;
    struct buffer *out = &crdt->encoded;
    buffer_clear(out);
    vector_write(dots, out);
    const size_t len = buffer_len(out);
    write_byte(out, kind);
    write_byte(out, k->key.db);
    write_byte(out, (unsigned)crdt->partition->env->config->maxmemory_policy);
    write_varint(out, rank);
    buffer_append(out, k->key.name.ptr, k->key.name.len);
    if (!out->failed && crdt->node->notify)
        crdt->node->notify(crdt->node->context, crdt, (struct slice){out->begin, len},
                           (struct slice){out->begin + len, buffer_len(out) - len});
}

uint64_t notices_before_eviction(const struct open_key *k)
{
    struct store_env *env = k->crdt->partition->env;
    const struct item *item = k->entry->item;
    if (!is_sharing(k->crdt) || (item && item_is_hidden(item))) return NOTICE_NONE;
    const bool is_victim = item && k->store_leads;
    const uint64_t rank = is_victim ? evict_rank(item, env) : evict_usual_rank(env);
    if (is_victim) evict_note_victim(env, rank);
    return rank - (rank == NOTICE_NONE);
}

void notices_after_eviction(struct open_key *k, uint64_t rank)
{
    if (rank == NOTICE_NONE || !k->queued.is_missing || !k->queued.has_dots) return;
    if (k->crdt->follows_notice || MUTANT(eviction_stays_local)) return;
    post(k, NOTICE_EVICTED, rank, &k->crdt->key_missing);
}

bool notices_invalidate(struct crdt *crdt, struct entry *absent)
{
    struct open_key k;
    if (!evicted_any(&crdt->missing, absent->key.db)) return false;
    const struct applying before = crdt_enter(crdt);
    key_open(&k, crdt, absent->key.db, absent->key.name); /* it may be here, expired */
    crdt_leave(crdt, before);
    if (!key_is_absent(&k)) return false;
    const bool gets_dot = atomic_load_explicit(&crdt->node->all_members_evict, memory_order_relaxed);
    if (!gets_dot && crdt->away && !crdt->queue.has_miss) durable_log_miss(&k);
    crdt->queue.has_miss |= !gets_dot && crdt->away;
    post(&k, NOTICE_INVALIDATED, 0, &crdt->seen);
    return gets_dot;
}

/* ---- receiving ---- */

bool eviction_notice_read(struct slice bytes, unsigned databases, struct eviction_notice *notice)
{
    struct reader reader = reader_of(bytes);
    const unsigned kind = read_byte(&reader);
    notice->db = read_byte(&reader);
    notice->policy = read_byte(&reader);
    notice->rank = read_varint(&reader);
    notice->key = read_rest(&reader);
    notice->is_needless = false;
    notice->kind = kind <= NOTICE_INVALIDATED ? kind : NOTICE_EVICTED;
    return !reader.failed && kind <= NOTICE_INVALIDATED && notice->db < databases;
}

static bool concerns(const struct vector *dots, struct expiry expiry)
{
    return !expiry.dot || vector_covers(dots, expiry.dot);
}

static bool may_evict(const struct open_key *k)
{
    return k->entry->item && !k->was_hidden && evicted_is_allowed(k);
}

/* True: it has told the others. This node's victims count too, since a peer that has just restarted takes all
 * its keys for recently used. */
static bool keeps(struct open_key *k, uint64_t victim_rank, bool even_unused)
{
    const struct store_env *env = k->crdt->partition->env;
    const uint64_t usual_rank = evict_usual_rank(env);
    if (k->note.is_behind) return false;
    if (!even_unused &&
        !evict_is_in_use(k->entry->item, env, victim_rank > usual_rank ? victim_rank : usual_rank))
        return false;
    post(k, NOTICE_KEPT, 0, &(struct vector){0});
    return true;
}

bool crdt_take_notice(struct crdt *crdt, const struct eviction_notice *notice, struct slice dots,
                      bool passes_on)
{
    struct open_key k;
    if (!crdt_reserve(crdt)) return false;
    const struct applying before = crdt_enter(crdt);
    key_open(&k, crdt, notice->db, notice->key);
    vector_read(&crdt->known, dots);
    const bool may_keep =
        notice->kind == NOTICE_EVICTED &&
        (notice->is_needless || notice->policy == crdt->partition->env->config->maxmemory_policy);
    const bool evicts = notice->kind != NOTICE_KEPT && may_evict(&k) && concerns(&crdt->known, k.expiry) &&
                        !(may_keep && keeps(&k, notice->rank, notice->is_needless));
    const bool is_wanted = notice->kind == NOTICE_KEPT && key_is_absent(&k);
    /* It may have passed the notice that it answers. */
    if (notice->kind == NOTICE_KEPT && k.entry->item) usage_touch(k.entry->item, crdt->partition->env);
    crdt_leave(crdt, before);
    if (!evicts) return is_wanted;
    crdt->follows_notice = !passes_on;
    evict_entry(k.entry);
    crdt->follows_notice = false;
    return false;
}

/* ---- repairs ---- */

void crdt_repair_share_evictions(struct crdt *crdt, bool are_needless)
{
    crdt->shares_with_source = true;
    crdt->keeps_unused = are_needless;
    crdt->keeps_evicted = false;
}

/* If this node's copy is not whole, the join evicts it. */
static bool is_unused_copy(struct open_key *k, const struct key_message *theirs)
{
    struct crdt *crdt = k->crdt;
    vector_read(&crdt->known, theirs->missing);
    vector_merge(&crdt->known, &crdt->their_missing.settled);
    return may_evict(k) && concerns(&crdt->known, k->expiry) &&
           vector_covers_all(&crdt->seen, theirs->missing) &&
           vector_dominates(&crdt->seen, &crdt->queue.floor) && !keeps(k, 0, crdt->keeps_unused);
}

bool notices_follow_source(struct crdt *crdt, const struct key_message *theirs)
{
    struct open_key k;
    if (LIKELY(!crdt->shares_with_source) || !evicted_any(&crdt->their_missing, theirs->db) ||
        theirs->flags & (KEY_HAS_ENTRIES | KEY_BEHIND | KEY_EMPTIED | KEY_PART) || !crdt_reserve(crdt))
        return false;
    const struct applying before = crdt_enter(crdt);
    key_open(&k, crdt, theirs->db, theirs->key);
    const bool evicts = is_unused_copy(&k, theirs);
    crdt_leave(crdt, before);
    if (evicts) evict_entry(k.entry);
    crdt->has_lost_key |= evicts;
    return evicts;
}
