/* See notices.h. */
#include "crdt/partition/notices.h"

#include "base/mutant.h"
#include "crdt/partition/removals.h"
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

struct eviction_news notices_before_eviction(const struct open_key *k)
{
    struct crdt *crdt = k->crdt;
    struct store_env *env = crdt->partition->env;
    const struct item *item = k->entry->item;
    if (!is_sharing(crdt) || (item && item_is_hidden(item))) return (struct eviction_news){0};
    const bool is_victim = item && k->store_leads;
    const uint64_t rank = is_victim ? evict_rank(item, env) : evict_usual_rank(env);
    if (is_victim) evict_note_victim(env, rank);
    if (is_victim) removals_narrow(crdt);
    return (struct eviction_news){
        .is_shared = true, .has_removals = removals_are_marked(crdt, &k->key), .rank = rank};
}

void notices_after_eviction(struct open_key *k, struct eviction_news news)
{
    struct crdt *crdt = k->crdt;
    if (!news.is_shared || !k->note.is_missing) return;
    if (crdt->follows_notice || MUTANT(eviction_stays_local)) return;
    post(k, news.has_removals ? NOTICE_DROPPED : NOTICE_EVICTED, news.rank, &crdt->key_missing);
}

bool notices_invalidate(struct crdt *crdt, struct entry *absent)
{
    struct open_key k;
    if (!evicted_any(&crdt->missing, absent->key.db)) return false;
    const struct applying before = crdt_enter(crdt);
    key_open(&k, crdt, absent->key.db, absent->key.name); /* it may be here, expired */
    crdt_leave(crdt, before);
    if (!key_is_absent(&k)) return false;
    removals_narrow(crdt); /* a miss may have no dot, and then no vector covers it */
    removals_mark(crdt, &k.key);
    const bool gets_dot = atomic_load_explicit(&crdt->node->all_members_evict, memory_order_relaxed);
    if (!gets_dot && crdt->away && removals_are_exported(crdt)) durable_log_miss(&k);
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
    removals_narrow(crdt);
    crdt->shares_with_source = true;
    crdt->keeps_unused = are_needless;
    crdt->keeps_evicted = false;
}

bool notices_vouch_for_absent(const struct open_key *k)
{
    struct crdt *crdt = k->crdt;
    if (!is_sharing(crdt) || !atomic_load_explicit(&crdt->node->all_members_evict, memory_order_relaxed) ||
        !key_is_absent(k) || !evicted_any(&crdt->missing, k->key.db))
        return false;
    removals_narrow(crdt);
    return !removals_are_marked(crdt, &k->key);
}

const struct vector *notices_exported_missing(const struct open_key *k)
{
    struct crdt *crdt = k->crdt;
    if (!k->note.is_missing)
        return removals_cover(crdt, &k->key, &(struct vector){0}); /* the summary has its entries */
    /* Also without partners: the receiver may count this node as one by the time that it joins the key. */
    removals_narrow(crdt);
    return removals_are_marked(crdt, &k->key) ? &crdt->seen
                                              : removals_cover(crdt, &k->key, &crdt->key_missing);
}

/* Whether this node has seen all that the source has evicted of the key, which is in crdt->known, and all
 * that it has removed from it. Only a partner's vector for the key is sure to cover the removals. Otherwise
 * they follow from the marks in the source's summary, which crdt_repair_begin() has merged. */
static bool is_current(const struct open_key *k, const struct key_message *theirs)
{
    struct crdt *crdt = k->crdt;
    const bool covers_removals = crdt->shares_with_source && theirs->flags & KEY_MISSING;
    return vector_dominates(&crdt->seen,
                            covers_removals ? &crdt->known : removals_cover(crdt, &k->key, &crdt->known));
}

/* The source lacks a key that is here. */
static enum settlement settle_held(struct open_key *k, const struct key_message *theirs)
{
    struct crdt *crdt = k->crdt;
    vector_read(&crdt->known, theirs->missing);
    vector_merge(&crdt->known, &crdt->their_missing.settled);
    if (!may_evict(k) || !evicted_any(&crdt->their_missing, k->key.db) || !concerns(&crdt->known, k->expiry))
        return SETTLE_BY_JOIN;
    if (!is_current(k, theirs)) return SETTLE_BY_JOIN;
    if (crdt->shares_with_source) return keeps(k, 0, crdt->keeps_unused) ? SETTLE_KEEP : SETTLE_EVICT;
    return k->note.is_behind ? SETTLE_BY_JOIN : SETTLE_KEEP;
}

/* The source has a key that is absent here. */
static enum settlement settle_absent(struct open_key *k, const struct key_message *theirs)
{
    struct crdt *crdt = k->crdt;
    vector_copy(&crdt->known, &crdt->missing.settled);
    if (k->note.is_missing) vector_merge(&crdt->known, &crdt->key_missing);
    const bool was_evicted = evicted_any(&crdt->missing, k->key.db) && concerns(&crdt->known, theirs->expiry);
    return was_evicted && !removals_are_marked(crdt, &k->key) &&
                   vector_dominates(&crdt->their_seen, removals_cover(crdt, &k->key, &crdt->known))
               ? SETTLE_RESTORE
               : SETTLE_BY_JOIN;
}

/* Whether the join could drop a key that the source has evicted, because of unseen changes to other keys. */
static bool join_may_drop(const struct crdt *crdt, const struct key_message *theirs)
{
    return !(theirs->flags & KEY_HAS_ENTRIES) && evicted_any(&crdt->their_missing, theirs->db) &&
           !vector_dominates(&crdt->seen, &crdt->their_seen);
}

enum settlement notices_settle(struct crdt *crdt, const struct key_message *theirs)
{
    struct open_key k;
    enum settlement settlement = SETTLE_BY_JOIN;
    if (LIKELY(!crdt->shares_with_source && !join_may_drop(crdt, theirs))) return settlement;
    if (theirs->flags & (KEY_BEHIND | KEY_EMPTIED | KEY_PART) || !crdt_reserve(crdt)) return settlement;
    const struct applying before = crdt_enter(crdt);
    key_open(&k, crdt, theirs->db, theirs->key);
    if (!(theirs->flags & KEY_HAS_ENTRIES))
        settlement = settle_held(&k, theirs);
    else if (key_is_absent(&k))
        settlement = settle_absent(&k, theirs);
    crdt_leave(crdt, before);
    if (settlement == SETTLE_EVICT) evict_entry(k.entry);
    crdt->has_lost_key |= settlement == SETTLE_EVICT;
    return settlement;
}
