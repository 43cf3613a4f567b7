/* Applies rule.h to each partition, and tells peers the result. See wholeness.h.
 *
 *     LINK_WHOLENESS   round | whole partitions, 32 bytes | outdated ones, 32 bytes | their creditors u64
 */
#include "cluster/internal.h"

/* Those that have been silent for a whole wait. */
static uint64_t silent_creditors(const struct wholeness_state *own, unsigned p)
{
    return own->creditors[p] & (own->members.long_unheard | own->members.absent);
}

static bool is_served(const struct cluster_thread *t, unsigned p)
{
    return t->spread.has_started && bitmap_has(&t->spread.serves, p);
}

struct bitmap256 wholeness_find_filled(const struct vector_report *report)
{
    struct bitmap256 filled = {0};
    for (unsigned p = 0; p < PARTITION_COUNT; p++)
        if (report->parts[p].seen.len) bitmap_add(&filled, p);
    return filled;
}

void wholeness_begin_again(struct cluster_thread *t)
{
    t->wholeness.copies = t->wholeness.notice.whole = (struct bitmap256){};
    atomic_store(&t->shared->wholeness.has_had_share, false);
}

/* ---- a step ---- */

void wholeness_begin_step(struct cluster_thread *t, const struct spread_view *view)
{
    struct wholeness_members *members = &t->wholeness.members;
    const uint64_t others = view->members & ~node_id_bit(t->shared->node);
    const int64_t since_us = t->now_us - t->spread.patience_us;
    *members = (struct wholeness_members){.is_partial = t->spread.is_partial,
                                          .members = others & ~view->witnesses,
                                          .linked = view->linked & others,
                                          .heard = view->heard,
                                          .absent = t->spread.absent};
    for (uint64_t nodes = others; nodes; nodes &= nodes - 1) {
        const unsigned node = (unsigned)__builtin_ctzll(nodes);
        const uint64_t bit = node_id_bit(node);
        if (view->logs[node]) members->reported |= bit;
        if (t->linked_us[node] < since_us || !t->linked_us[node])
            members->long_unlinked |= bit & ~view->linked;
        if (t->heard_us[node] && t->heard_us[node] < since_us) members->long_unheard |= bit & ~view->heard;
    }
    t->wholeness.awaited = t->wholeness.awaited_if_unlinked = 0;
    t->wholeness.stranded = t->wholeness.overdue = (struct bitmap256){0};
}

static struct wholeness_facts find_facts(const struct cluster_thread *t, const struct spread_view *view,
                                         unsigned p)
{
    const struct wholeness_state *own = &t->wholeness;
    struct wholeness_facts facts = {.has_copy = bitmap_has(&own->copies, p)};
    for (uint64_t nodes = own->members.reported; nodes; nodes &= nodes - 1) {
        const uint64_t bit = nodes & -nodes;
        const struct replog *log = view->logs[__builtin_ctzll(nodes)];
        const struct vector_part *part = &log->report->parts[p];
        if (part->holding == HOLDING_NONE) continue;
        facts.holding |= bit;
        if (part->seen.len) facts.with_data |= bit;
        if (bitmap_has(&log->spread.verified, p)) facts.verified |= bit;
        if (part->holding != HOLDING_SERVES) continue;
        if (bitmap_has(&log->wholeness.whole, p)) facts.whole |= bit & view->started;
        if (bitmap_has(&log->wholeness.notice.outdated, p)) facts.outdated |= bit & view->started;
    }
    return facts;
}

bool wholeness_judge(struct cluster_thread *t, const struct spread_view *view, unsigned p)
{
    struct wholeness_state *own = &t->wholeness;
    if (bitmap_has(&own->notice.whole, p) || !bitmap_has(&t->spread.takes, p)) return false;
    const struct wholeness_facts facts = find_facts(t, view, p);
    own->creditors[p] = wholeness_creditors(own->creditors[p], &own->members, &facts);
    /* No holder in reach has more. The creditors stay, so this copy is outdated too. */
    if (facts.verified & facts.outdated) bitmap_add(&own->copies, p);
    if (is_served(t, p)) return false;
    if (MUTANT(serves_before_copy)) return false;
    const uint64_t awaited = wholeness_awaited(own->creditors[p], &own->members, &facts);
    own->awaited |= awaited;
    own->awaited_if_unlinked |= own->creditors[p] & own->members.linked;
    if (!awaited || bitmap_has(&own->copies, p)) return awaited != 0;
    if (awaited == silent_creditors(own, p)) bitmap_add(&own->stranded, p);
    if (!(awaited & ~own->members.absent)) bitmap_add(&own->overdue, p);
    return true;
}

void wholeness_note_holding(struct cluster_thread *t, unsigned p, enum holding state)
{
    struct wholeness_state *own = &t->wholeness;
    if (state != HOLDING_SERVES) bitmap_drop(&own->notice.whole, p);
    if (state != HOLDING_NONE && state != HOLDING_DROPS) return;
    bitmap_drop(&own->copies, p);
    own->creditors[p] = 0;
}

/* Returns whether some partition is served while its data is on the way. */
static bool update_notice(struct cluster_thread *t)
{
    struct wholeness_state *own = &t->wholeness;
    struct wholeness_notice next = {.whole = own->notice.whole};
    bool is_lacking = false;
    for (unsigned p = 0; p < PARTITION_COUNT; p++) {
        DCHECK(!bitmap_has(&next.whole, p) || (is_served(t, p) && !own->creditors[p]));
        if (!is_served(t, p) || bitmap_has(&next.whole, p)) continue;
        if (!own->creditors[p]) bitmap_add(&next.whole, p);
        /* It stays outdated after a creditor has returned, until the data has arrived. */
        if (silent_creditors(own, p) || (own->creditors[p] && bitmap_has(&own->notice.outdated, p)))
            bitmap_add(&next.outdated, p);
        next.creditors |= silent_creditors(own, p);
        is_lacking |= own->creditors[p] != 0;
    }
    if (!bitmap_covers(own->notice.whole, next.whole)) {
        own->notice_round = t->round + 1;
        t->wants_round = true;
    }
    own->notice = next;
    own->copies = bitmap_or(own->copies, next.whole);
    return is_lacking;
}

/* This node's own, and those of the peers to which it forwards. */
static struct wholeness_notice find_outdated(const struct cluster_thread *t, const struct spread_view *view)
{
    const struct wholeness_notice *own = &t->wholeness.notice;
    struct wholeness_notice all = {.whole = own->whole};
    for (uint64_t nodes = view->linked & t->wholeness.members.reported; nodes; nodes &= nodes - 1) {
        const struct wholeness_notice *theirs = &view->logs[__builtin_ctzll(nodes)]->wholeness.notice;
        all.whole = bitmap_or(all.whole, theirs->whole);
        all.outdated = bitmap_or(all.outdated, theirs->outdated);
        all.creditors |= theirs->creditors;
    }
    all.outdated = bitmap_without(all.outdated, all.whole);
    /* A peer that has just come back from a split may still count members in reach as silent. */
    all.creditors &= t->wholeness.members.members & ~view->heard;
    if (!all.creditors || bitmap_is_empty(&all.outdated)) all = (struct wholeness_notice){0};
    all.outdated = bitmap_or(all.outdated, own->outdated);
    all.creditors |= own->creditors;
    return all;
}

void wholeness_end_step(struct cluster_thread *t, const struct spread_view *view, bool has_share)
{
    struct wholeness_shared *shared = &t->shared->wholeness;
    const bool is_lacking = update_notice(t) || !t->spread.has_started;
    const struct wholeness_notice all = find_outdated(t, view);
    /* A refused node has dropped its links itself, so it must not ask for healthy members to be forgotten. */
    const struct bitmap256 stranded = t->status->refusal ? (struct bitmap256){} : t->wholeness.stranded;
    const struct bitmap256 missing = bitmap_or(all.outdated, stranded);
    const bool is_stranded = !bitmap_is_empty(&stranded);
    if (is_stranded)
        cluster_complain(
            t,
            "This node lacks data of node %u, which is unreachable, so it cannot serve some keys. "
            "Start that node, or check the network. If its data is lost, run CLUSTER FORGET",
            (unsigned)__builtin_ctzll(t->wholeness.creditors[bitmap_next(&t->wholeness.stranded, 0)]));
    if (all.creditors && t->spread.has_started)
        cluster_complain(t,
                         "KEYS ARE MISSING: some partitions are served without the latest writes of node %u, "
                         "which is unreachable. Start it with its data directory",
                         (unsigned)__builtin_ctzll(all.creditors));
    for (size_t i = 0; i < ARRAY_LEN(shared->whole.words); i++)
        atomic_store(&shared->whole.words[i], t->wholeness.notice.whole.words[i]);
    atomic_store(&shared->awaits_creditor, (t->wholeness.awaited & t->wholeness.members.reported) != 0);
    atomic_store(&shared->is_stranded, is_stranded);
    atomic_store(&shared->missing, bitmap_count(&missing));
    atomic_store(&shared->partitions, all.creditors ? WHOLENESS_OUTDATED
                                      : is_lacking  ? WHOLENESS_LACKING
                                                    : WHOLENESS_WHOLE);
    if (has_share && t->spread.has_started) atomic_store(&shared->has_had_share, true);
    wholeness_update_record(t);
}

/* ---- peers ---- */

struct bitmap256 wholeness_take_report(struct cluster_thread *t, struct replog *log)
{
    struct wholeness_peer *peer = &log->wholeness;
    if (log->report->round < peer->round) return (struct bitmap256){0};
    const struct bitmap256 completed = bitmap_without(peer->notice.whole, peer->whole);
    peer->whole = peer->notice.whole;
    return completed;
}

static void fill(struct cluster_link *link)
{
    const struct wholeness_state *own = &link->thread->wholeness;
    if (LIKELY(!memcmp(&link->told_wholeness, &own->notice, sizeof own->notice))) return;
    link->told_wholeness = own->notice;
    const size_t begun = link_message_begin(&link->out, LINK_WHOLENESS);
    write_varint(&link->out, own->notice_round);
    buffer_append(&link->out, &own->notice.whole, sizeof own->notice.whole);
    buffer_append(&link->out, &own->notice.outdated, sizeof own->notice.outdated);
    write_word(&link->out, own->notice.creditors);
    link_message_end(&link->out, begun);
}

static void take(struct cluster_link *link, struct reader *reader)
{
    struct wholeness_peer *peer = &link->log->wholeness;
    const uint64_t round = read_varint(reader);
    const struct slice whole = read_bytes(reader, sizeof peer->notice.whole);
    const struct slice outdated = read_bytes(reader, sizeof peer->notice.outdated);
    const uint64_t creditors = read_word(reader);
    if (reader->failed) return;
    memcpy(&peer->notice.whole, whole.ptr, whole.len);
    memcpy(&peer->notice.outdated, outdated.ptr, outdated.len);
    peer->notice.creditors = creditors;
    if (link->protocol < PROTOCOL_0_6) { /* it gives up on partitions, and serves them empty */
        peer->lacking = peer->notice.outdated;
        peer->notice = (struct wholeness_notice){.whole = peer->notice.whole};
    }
    peer->round = round;
    peer->whole = bitmap_and(peer->whole, peer->notice.whole);
    link->thread->spread.is_due = true;
}

static void link_opened(struct cluster_link *link)
{
    link->told_wholeness.creditors = UINT64_MAX; /* no notice has that, so the first is always sent */
}

/* Waits end with time, and a trouble has to be repeated. */
static void tick(struct cluster_thread *t)
{
    t->spread.is_due |= t->own->report && !bitmap_covers(t->wholeness.notice.whole, t->spread.takes);
    if (t->own->report && t->status->state != MEMBERSHIP_LOADING) wholeness_update_record(t);
}

const struct cluster_protocol wholeness_protocol = {
    .messages = {{LINK_WHOLENESS, .read = take}}, .tick = tick, .link_opened = link_opened, .fill = fill};
