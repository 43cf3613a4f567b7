/* The cluster thread's part of shared eviction. See sharing.h. */
#include "cluster/internal.h"

#include "base/hash.h"
#include "base/mutant.h"
#include "store/usage.h"

#define USED_ENTRY_BYTES (1 + sizeof(uint32_t))
#define COMPARE_GAP_US   250000
#define REVIEW_GAP_US    1000000

struct eviction_state {
    struct eviction_settings of[ORIGIN_NODES]; /* kept while a member is away */
    uint64_t hash_seeds[ORIGIN_NODES];         /* the same; 0: unknown */
    uint64_t apart;                            /* node IDs that have evicted independently of this node */
    int64_t compared_us, reviewed_us;
};

/* ---- queues ---- */

bool used_queue_push(struct used_queue *queue, struct slice bytes)
{
    const bool has_room = atomic_load(&queue->bytes) + (int64_t)bytes.len <= USED_QUEUE_BYTES;
    struct used_letter *letter = has_room ? malloc(sizeof *letter + bytes.len) : NULL;
    if (!letter) return false;
    letter->len = bytes.len;
    memcpy(letter->bytes, bytes.ptr, bytes.len);
    atomic_fetch_add(&queue->bytes, (int64_t)bytes.len);
    inbox_push(&queue->inbox, &letter->letter);
    return true;
}

void used_queue_drain(struct used_queue *queue, void (*read)(void *context, struct slice bytes),
                      void *context)
{
    if (inbox_is_empty(&queue->inbox)) return;
    for (struct letter *at = inbox_take(&queue->inbox), *next; at; at = next) {
        struct used_letter *letter = OWNER_OF(at, struct used_letter, letter);
        next = at->next;
        if (read) read(context, (struct slice){letter->bytes, letter->len});
        atomic_fetch_sub(&queue->bytes, (int64_t)letter->len);
        free(letter);
    }
}

/* ---- partners ---- */

static struct eviction_settings own_settings(const struct cluster_thread *t)
{
    const struct eviction_shared *shared = &t->shared->eviction;
    const uint64_t limit_bytes = atomic_load(&shared->limit_bytes);
    return (struct eviction_settings){limit_bytes, atomic_load(&shared->mode), true,
                                      eviction_has_room(atomic_load(&shared->used_bytes), limit_bytes)};
}

static bool accepts(struct eviction_settings own, struct eviction_settings other)
{
    if (MUTANT(eviction_is_independent)) return false;
    return own.limit_bytes && (own.mode == CONFIG_EVICTION_SHARED ||
                               (own.mode == CONFIG_EVICTION_AUTO && own.limit_bytes == other.limit_bytes));
}

/* A new maxmemory reaches the members one by one. A repair settles what they have evicted in between. */
static void reconcile(struct cluster_thread *t, uint64_t nodes)
{
    t->eviction->apart &= ~nodes;
    for (; nodes; nodes &= nodes - 1)
        shared_merge(&t->shared->eviction.wanted[__builtin_ctzll(nodes)], t->spread.serves);
}

static void find_partners(struct cluster_thread *t)
{
    const struct eviction_settings own = own_settings(t);
    uint64_t partners = 0;
    uint64_t with_room = 0;
    bool all_evict = own.limit_bytes;
    for (uint64_t nodes = t->status->nodes & ~node_id_bit(t->shared->node); nodes; nodes &= nodes - 1) {
        const unsigned node = (unsigned)__builtin_ctzll(nodes);
        const struct eviction_settings other = t->eviction->of[node];
        if (t->status->table.entries[node].flags & MEMBER_IS_WITNESS) continue;
        if (accepts(own, other) && accepts(other, own))
            partners |= node_id_bit(node);
        else if (other.are_known)
            t->eviction->apart |= node_id_bit(node);
        if (other.has_room) with_room |= node_id_bit(node);
        all_evict &= other.limit_bytes != 0;
    }
    reconcile(t, partners & t->eviction->apart);
    atomic_store(&t->shared->eviction.with_room, with_room);
    atomic_store(&t->shared->eviction.partners, partners);
    atomic_store(&t->shared->crdt.shares_evictions, partners != 0);
    atomic_store(&t->shared->crdt.all_members_evict, all_evict);
}

static void tell_settings(struct cluster_link *link)
{
    const struct eviction_settings own = own_settings(link->thread);
    const struct eviction_settings told = link->told_eviction;
    if (told.are_known && told.limit_bytes == own.limit_bytes && told.mode == own.mode &&
        told.has_room == own.has_room)
        return;
    find_partners(link->thread); /* before the peer does, which then begins a repair and sends notices */
    const size_t begun = link_message_begin(&link->out, LINK_EVICTION);
    write_byte(&link->out, own.mode);
    write_varint(&link->out, own.limit_bytes);
    write_word(&link->out, own.limit_bytes ? atomic_load(&link->thread->shared->eviction.hash_seed) : 0);
    write_byte(&link->out, own.has_room);
    link_message_end(&link->out, begun);
    link->told_eviction = own;
}

static void take_settings(struct cluster_link *link, struct reader *reader)
{
    struct eviction_settings settings = {.mode = read_byte(reader), .are_known = true};
    settings.limit_bytes = read_varint(reader);
    const uint64_t hash_seed = read_word(reader);
    settings.has_room = read_byte(reader);
    if (reader->failed) return;
    link->thread->eviction->hash_seeds[link->log->node] = hash_seed;
    link->thread->eviction->of[link->log->node] = settings;
    find_partners(link->thread);
}

bool eviction_is_shared(const struct cluster_link *link)
{
    return link->state == LINK_OPEN &&
           atomic_load(&link->thread->shared->eviction.partners) >> link->log->node & 1;
}

/* ---- use ---- */

/* The link to a node; else, with `may_relay`, to a peer that hears it. NULL: there is none with room. */
static struct cluster_link *find_way(const struct cluster_thread *t, unsigned node, bool may_relay)
{
    struct cluster_link *way = NULL;
    for (struct cluster_link *link = t->links; link; link = link->next) {
        if (link->state != LINK_OPEN) continue;
        const struct vector_report *report = link->log->report;
        if (link->log->node == node || (!way && may_relay && report && report->heard & node_id_bit(node)))
            way = link;
    }
    return way && !link_is_congested(way, CHANNEL_COMMANDS) ? way : NULL;
}

static void send_used_to(struct cluster_link *link, const struct replog *receiver, struct slice names)
{
    const uint64_t hash_seed = link->thread->eviction->hash_seeds[receiver->node];
    size_t begun = 0;
    int last_db = -1;
    for (struct reader reader = reader_of(names); reader_has_more(&reader);) {
        const uint8_t partition = read_byte(&reader);
        const uint8_t db = read_byte(&reader);
        const struct slice name = read_string(&reader);
        if (bitmap_has(&receiver->spread.ignored, partition)) continue;
        if (db != last_db) {
            if (last_db >= 0) link_message_end(&link->out, begun);
            begun = link_message_begin(&link->out, LINK_USED);
            write_byte(&link->out, (uint8_t)receiver->node);
            write_byte(&link->out, db);
            last_db = db;
        }
        const uint32_t hash = usage_short_hash(hash_bytes(name.ptr, name.len, hash_seed));
        uint8_t entry[USED_ENTRY_BYTES] = {partition};
        memcpy(entry + 1, &hash, sizeof hash);
        buffer_append(&link->out, entry, sizeof entry);
    }
    if (last_db >= 0) link_message_end(&link->out, begun);
}

static void send_used(void *context, struct slice names)
{
    const struct cluster_thread *t = context;
    const uint64_t partners = atomic_load(&t->shared->eviction.partners);
    for (const struct replog *log = t->all_logs; log; log = log->next) {
        if (log->has_ended || !(partners & node_id_bit(log->node)) || !t->eviction->hash_seeds[log->node])
            continue;
        struct cluster_link *way = find_way(t, log->node, true);
        if (way) send_used_to(way, log, names);
    }
}

static void pass_used_on(const struct cluster_thread *t, uint8_t node, struct slice body)
{
    struct cluster_link *link = find_way(t, node, false);
    if (!link) return;
    const size_t begun = link_message_begin(&link->out, LINK_USED);
    write_byte(&link->out, node);
    buffer_append(&link->out, body.ptr, body.len);
    link_message_end(&link->out, begun);
}

static void take_used(struct cluster_link *link, struct reader *reader)
{
    struct cluster_thread *t = link->thread;
    const uint8_t node = read_byte(reader);
    const struct slice body = read_rest(reader);
    reader_require(reader, body.len % USED_ENTRY_BYTES == 1 && (uint8_t)body.ptr[0] < t->databases);
    if (reader->failed || t->stop_us) return;
    if (node != t->shared->node)
        pass_used_on(t, node, body);
    else if (used_queue_push(&t->shared->eviction.incoming, body))
        t->host.wake_shards(t->host.context, 1);
}

static void step(struct cluster_thread *t)
{
    used_queue_drain(&t->shared->eviction.outgoing, send_used, t);
}

/* ---- repairs that shards ask for ---- */

/* Nothing else visits a quiet partition, whose doubt can end once this node has stopped evicting. */
static void review_doubt(struct cluster_thread *t)
{
    const struct vector_report *report = t->own->report;
    struct bitmap256 in_doubt = {0};
    if (!report || atomic_load(&t->shared->evicts) || t->now_us < t->eviction->reviewed_us + REVIEW_GAP_US)
        return;
    t->eviction->reviewed_us = t->now_us;
    for (unsigned p = 0; p < PARTITION_COUNT; p++)
        if (report->parts[p].has_missing) bitmap_add(&in_doubt, p);
    if (!bitmap_is_empty(&in_doubt)) cluster_visit(t, in_doubt);
}

static void tick(struct cluster_thread *t)
{
    find_partners(t);
    review_doubt(t);
    if (t->now_us < t->eviction->compared_us + COMPARE_GAP_US || t->stop_us) return;
    for (const struct cluster_link *link = t->links; link; link = link->next) {
        if (link->state != LINK_OPEN || !shared_count(&t->shared->eviction.wanted[link->log->node])) continue;
        t->eviction->compared_us = t->now_us;
        cluster_tell(t, (struct membership_event){.kind = ON_WANTS_KEYS, .link = link->id});
    }
}

static void destroy(struct cluster_thread *t)
{
    used_queue_drain(&t->shared->eviction.outgoing, NULL, NULL);
    used_queue_drain(&t->shared->eviction.incoming, NULL, NULL);
}

const struct cluster_protocol eviction_protocol = {
    PROTOCOL_STATE(eviction),
    .messages = {{LINK_EVICTION, .read = take_settings}, {LINK_USED, .read = take_used}},
    .destroy = destroy,
    .tick = tick,
    .step = step,
    .fill = tell_settings};
