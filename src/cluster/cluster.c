/* The cluster's actor: frames, marks, and the way from the first seed to a member. See cluster.h. */
#include "cluster/internal.h"

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define FLUSH_US      1500 /* changes wait so long for others to go with them, if some have just gone */
#define WEIGH_US      100000
#define ACTIVE_US     50000 /* ... and after the last one it looks for more, until shards have to wake it */
#define FRAME_TIME    (UINT64_C(10) << STAMP_COUNTER_BITS) /* from a frame's first change to its last */
#define MARK_US       10000   /* between frames without changes, while something is unsettled, */
#define STUCK_US      100000  /* ... though nothing has changed for as long: somebody is far, or gone */
#define IDLE_US       1000000 /* ... and while nothing is */
#define BUSY_US       50      /* until the next look at a lane that a thread has left in the middle */
#define RETRY_US      200000
#define RETRY_LOST_US 5000000
#define GREET_US      1000000  /* so long a newcomer may need all frames that there are, */
#define JOIN_US       10000000 /* ... and hold the index */
#define DELIVER_AHEAD 8        /* batches, whose places are fetched */
#define ALONE_SHARE   4
#define HEAR_US       2000000 /* who is in reach says something within this time */
#define RELIEF_US     1000000
#define SILENT_TIME   (UINT64_C(2000) << STAMP_COUNTER_BITS)
#define BEHIND        "is behind by more than cluster-backlog-size"
#define SECRET_LEAST  16
#define LEAVE_US      2000000 /* a node that stops waits so long for the others */

void cluster_say(struct cluster *c, enum config_log level, const char *format, ...)
{
    char line[512];
    va_list args;
    va_start(args, format);
    vsnprintf(line, sizeof line, format, args);
    va_end(args);
    c->host.say(c->host.context, level, line);
}

static int64_t sooner(int64_t a, int64_t b)
{
    return a < b ? a : b;
}
static uint64_t earlier(uint64_t a, uint64_t b)
{
    return a < b ? a : b;
}

static uint64_t time_of_ms(int64_t ms)
{
    return (uint64_t)(ms - STAMP_EPOCH_MS) << STAMP_COUNTER_BITS;
}

/* ---- who there is ---- */

/* Its number may have been that of another life, whose frames go their way and count for nobody. */
static void meet_life(struct cluster *c, uint16_t replica)
{
    struct cluster_peer *peer = &c->peers[replica];
    for (struct cluster_frame *f = peer->first; f; f = f->next) f->head.number = 0;
    *peer = (struct cluster_peer){.out = peer->out,
                                  .in = peer->in,
                                  .first = peer->first,
                                  .last = peer->last,
                                  .next = peer->next,
                                  .held = peer->held};
    close_forget(c, replica);
    atomic_store(&c->reports[replica].arrived, 0);
}

/* It gets all that follows. Who joins hears only what follows; a member wants all that a newcomer changes,
 * and so does who has begun to copy. */
static void count_life(struct cluster *c, uint16_t replica)
{
    struct cluster_peer *peer = &c->peers[replica];
    /* It has asked for a copy with so many frames of that number, which the new life may never make. */
    if (c->life == CLUSTER_JOINS && peer->received) copy_loses(c, c->source);
    meet_life(c, replica);
    peer->is_counted = true;
    peer->counted_us = c->now_us;
    peer->has_begun = peer->is_whole =
        c->life != CLUSTER_JOINS || (c->source && !MUTANT(joiner_misses_joiner));
}

/* Changes of two lives would count as those of one. */
static void lose_track(struct cluster *c, uint16_t replica)
{
    cluster_say(
        c, CONFIG_LOG_WARNING,
        "Node %u has started anew so often, or so far from here, that this node cannot tell its changes "
        "apart: it joins anew",
        member_node(replica));
    c->peers[replica].has_begun = c->peers[replica].is_whole = false;
    member_advance(&c->members, atomic_load(&c->replica), MEMBER_LOST);
}

/* Lives that are new are counted from now on, also those that have ended before this node hears of them:
 * closing brings their changes. */
static void look_at_members(struct cluster *c)
{
    uint16_t self = atomic_load(&c->replica);
    for (uint16_t r = 1; r < c->members.end; r++) {
        struct cluster_peer *peer = &c->peers[r];
        const struct member *member = &c->members.of[r];
        if (!member->state || (MUTANT(join_counted_late) && member->state == MEMBER_JOINS)) continue;
        bool is_next = peer->rounds != member->round + 1;
        bool is_twin = !is_next && peer->birth && peer->birth != member->birth && !MUTANT(twins_are_one);
        bool is_mixed = peer->received && (is_twin || (is_next && peer->is_counted));
        bool is_new = member_lives(&c->members, r) ? is_next || !peer->is_counted
                                                   : (is_next || is_twin) && !MUTANT(short_life_missed);
        if (self && r != self && is_new) count_life(c, r);
        if (self && r != self && is_mixed) lose_track(c, r);
        peer->rounds = member->round + 1;
        peer->birth = member->birth;
    }
}

void cluster_look_everywhere(struct cluster *c)
{
    const struct bitmap256 all = bitmap_all();
    for (int i = 0; i < 4; i++) atomic_store(&c->arrived[i], all.words[i]);
    c->host.arrived(c->host.context, &all);
}

void cluster_begin_life(struct cluster *c, enum cluster_life life)
{
    int64_t now_ms = cluster_time_us(c, io_realtime_us(c->io), c->now_us) / 1000;
    c->address.birth = (uint64_t)now_ms << BIRTH_CHANCE_BITS | (uint16_t)c->run;
    uint16_t replica = member_begin_life(&c->members, c->node, &c->address);
    c->life = life;
    c->born_us = c->now_us;
    c->born_number = c->number;
    atomic_store(&c->apart, 0);
    atomic_store(&c->awaits_closing, false);
    if (c->shared_horizon) atomic_store(&c->horizon, c->shared_horizon);
    c->shared_horizon = 0;
    atomic_store(&c->serves, false);
    for (unsigned p = 0; p < PARTITION_COUNT; p++)
        atomic_store(&c->places[p].state, PLACE_STATE(life == CLUSTER_LIVES ? PLACE_SERVES : PLACE_DROPS, 0));
    atomic_store(&c->replica, replica);
    c->born_floor_ms = atomic_load(&c->floor_ms);
    for (struct cluster_link *link = c->links; link; link = link->next) link->has_told_taken = false;
    if (life == CLUSTER_LIVES) {
        member_serve(&c->members, replica);
        c->is_torn = false;
        /* What this node has of those who are gone is all there is. They count until that is in. */
        for (uint16_t r = 1; r < c->members.end; r++)
            if (member_is_out(&c->members, r))
                c->peers[r].is_counted &= c->peers[r].has_begun && c->peers[r].next;
        order_begin(c);
        atomic_store(&c->has_served, true);
        atomic_store(&c->serves, true);
        cluster_look_everywhere(c); /* what was recalled gets into the index */
    } else {
        order_end(c);
        copy_begin(c);
    }
    meet_life(c, replica);
    look_at_members(c);
    c->host.changed(c->host.context);
}

/* Where it is linked from, or to, as it does not say it itself. */
static void take_host(struct cluster *c, const struct cluster_link *link, uint16_t replica)
{
    char address[IO_ADDRESS_MAX];
    io_peer_address(link->conn, address);
    char *port = strrchr(address, ':');
    if (!port || address[0] == '?') return; /* the link has just ended: the next one will tell */
    bool is_v6 = address[0] == '[';
    port[-is_v6] = 0;
    snprintf(c->members.of[replica].host, MEMBER_HOST_MAX, "%s", address + is_v6);
    c->members.changes++;
}

/* The other end has left this cluster for one that was begun from the same data, by more than half of the
 * seeds, while this node was out of reach. */
static bool is_left_behind(const struct cluster_link *link, const struct table_head *head,
                           const struct members *theirs)
{
    const struct cluster *c = link->cluster;
    const struct member *then = &c->members.of[member_last_life(&c->members, link->node)];
    const struct member *now = &theirs->of[head->replica];
    return cluster_lineage(head->cluster) == cluster_lineage(atomic_load(&c->id)) &&
           atomic_load(&c->aside_ms) && now->state == MEMBER_SERVES && then->birth &&
           then->birth < now->birth && !atomic_load(&c->stop);
}

/* As if it had been started anew: seek_step() joins before the turn ends. */
static void leave_cluster(struct cluster *c, const struct cluster_link *but)
{
    cluster_say(c, CONFIG_LOG_WARNING, "The cluster has been begun anew without this node");
    for (struct cluster_link *link = c->links; link; link = link->next)
        if (link != but) link_close(link);
    for (uint16_t r = 1; r < c->members.end; r++) meet_life(c, r);
    memset(c->members.of, 0, sizeof c->members.of);
    atomic_store(&c->logged_replica, atomic_load(&c->replica));
    c->life = CLUSTER_SEEKS;
}

/* False: this node stays in its own cluster. */
static bool yields(struct cluster_link *link, const struct table_head *head, const uint8_t *table, size_t len)
{
    struct members *theirs = calloc(1, sizeof *theirs);
    bool is_table = theirs && members_merge(theirs, link_has_births(link), table, len);
    bool joins = is_table && seek_yields(link, theirs);
    bool leaves = is_table && !joins && is_left_behind(link, head, theirs);
    free(theirs);
    if (leaves) leave_cluster(link->cluster, link);
    return joins || leaves;
}

bool cluster_take_table(struct cluster_link *link, const uint8_t *body, size_t len)
{
    struct cluster *c = link->cluster;
    struct table_head head;
    if (len < sizeof head) return false;
    memcpy(&head, body, sizeof head);
    uint16_t replica = head.replica;
    if (replica >= MEMBER_REPLICAS || (replica && member_node(replica) != link->node)) return false;
    seek_hear(c, link->node, &head);
    if (!head.cluster) return true; /* it looks for one, too */
    uint64_t own = atomic_load(&c->id);
    if (own && own != head.cluster && !yields(link, &head, body + sizeof head, len - sizeof head)) {
        cluster_complain(
            c,
            "Node %u belongs to another cluster, and is not linked. To join it to this one, restart it "
            "while its cluster-seeds name only nodes of this one",
            link->node);
        link_close(link);
        return true;
    }
    if (!members_merge(&c->members, link_has_births(link), body + sizeof head, len - sizeof head))
        return false;
    atomic_store(&c->id, head.cluster);
    if (replica && !c->members.of[replica].host[0]) take_host(c, link, replica);
    look_at_members(c);
    if (replica != link->replica) link_set_replica(link, replica);
    return true;
}

static void connect_to(struct cluster *c, uint16_t replica, int64_t retry_us)
{
    struct cluster_peer *peer = &c->peers[replica];
    const struct member *member = &c->members.of[replica];
    if (peer->out || c->now_us < peer->retry_us || !member->host[0]) return;
    peer->retry_us = c->now_us + retry_us;
    struct cluster_link *link = link_connect(c, member->host, member->port, NULL);
    if (link) link_set_replica(link, replica);
}

static bool has_moved(const struct member *then, const struct member *now)
{
    return then->state && (then->port != now->port || strcmp(then->host, now->host));
}

/* Those who were given up may live, and not know it: or two parts of a cluster, each of which has given up
 * the other, would never meet again. So may a process whose number another one has taken, elsewhere. */
static void connect_to_members(struct cluster *c)
{
    uint16_t self = atomic_load(&c->replica);
    for (uint16_t r = 0; self && (r = member_next(&c->members, r + 1)) != 0;)
        if (r != self) connect_to(c, r, RETRY_US);
    for (unsigned node = 1; self && node * MEMBER_LIVES < c->members.end && !MUTANT(member_unmet); node++) {
        uint16_t last = member_last_life(&c->members, node);
        if (!last || node == c->node || link_works(c->peers[last].out)) continue;
        for (uint16_t r = (uint16_t)(node * MEMBER_LIVES); member_node(r) == node; r++)
            if (r == last || has_moved(&c->members.of[r], &c->members.of[last]))
                if (member_is_out(&c->members, r)) connect_to(c, r, RETRY_LOST_US);
    }
}

/* The oldest. */
static void free_kept(struct cluster *c)
{
    struct cluster_kept *kept = &c->ring[c->ring_first++ & (c->ring_room - 1)];
    c->ring_bytes -= kept->len;
    free(kept->message);
}

/* Nobody gets it any more. What links are sending stays until they have. */
static void drop_ring(struct cluster *c)
{
    for (uint16_t r = 1; r < c->members.end; r++) c->peers[r].confirmed = c->number;
}

/* The others have gone on without this node: what it has is out of date. While it reaches none of them, it
 * serves on. A life of this node that it does not know is another process's, or was that of the one before
 * it, which not all members have heard of: then nobody says that the number is taken. */
static void look_at_self(struct cluster *c)
{
    uint16_t self = atomic_load(&c->replica);
    if (!member_is_out(&c->members, self) || atomic_load(&c->stop)) return;
    bool has_members = false;
    atomic_store(&c->apart, self);
    for (uint16_t r = 0; (r = member_next(&c->members, r + 1)) != 0;) {
        bool is_linked = link_works(c->peers[r].in) || link_works(c->peers[r].out);
        has_members |= is_linked && c->members.of[r].state == MEMBER_SERVES;
        if (member_node(r) != c->node || c->life == CLUSTER_REPLACED) continue;
        cluster_say(c, CONFIG_LOG_WARNING,
                    "Another process has joined with cluster-node-id %u: this one serves no more while that "
                    "one lives",
                    c->node);
        c->life = CLUSTER_REPLACED;
        c->taken_us = c->now_us;
        atomic_store(&c->serves, false);
        c->host.changed(c->host.context);
    }
    bool is_accepted = false; /* by anybody: the others may wait for the process that has gone */
    for (const struct cluster_link *link = c->links; link; link = link->next)
        is_accepted |= link->is_out && link_works(link) && c->now_us >= c->taken_us + HEAR_US;
    if (!(c->life == CLUSTER_REPLACED ? is_accepted : has_members)) return;
    atomic_store(&c->is_forgotten, c->members.of[self].state == MEMBER_GONE);
    cluster_say(c, CONFIG_LOG_WARNING, "The cluster has gone on without this node: it joins anew%s",
                atomic_load(&c->is_forgotten)
                    ? ", and was forgotten: of what only it has changed, counters return"
                    : "");
    drop_ring(c);
    cluster_begin_life(c, CLUSTER_JOINS);
}

/* ---- what others have changed ---- */

void cluster_deliver(struct cluster *c, uint16_t partition, struct letter *letter, enum place_letter kind)
{
    letter->kind = (uint8_t)kind;
    inbox_push(&c->places[partition].inbox, letter);
    atomic_fetch_or(&c->arrived[partition / 64], UINT64_C(1) << (partition & 63));
}

void cluster_deliver_frame(struct cluster *c, struct cluster_frame *frame)
{
    struct bitmap256 partitions = {0};
    uint32_t count = frame->count; /* shards may be done with it at any time */
    for (uint32_t i = 0; i < count; i++) {
        struct cluster_batch *batch = &frame->batches[i];
        if (i + DELIVER_AHEAD < count) prefetch_to_write(&c->places[batch[DELIVER_AHEAD].changes.partition]);
        bitmap_add(&partitions, batch->changes.partition);
        batch->letter.kind = PLACE_CHANGES;
        inbox_push(&c->places[batch->changes.partition].inbox, &batch->letter);
    }
    for (int word = 0; word < 4; word++)
        if (partitions.words[word]) atomic_fetch_or(&c->arrived[word], partitions.words[word]);
    if (count) c->host.arrived(c->host.context, &partitions);
}

static bool read_batches(struct cluster_frame *frame, const uint8_t *at, size_t len)
{
    for (uint32_t i = 0; i < frame->count; i++) {
        struct cluster_batch *batch = &frame->batches[i];
        *batch = (struct cluster_batch){.frame = frame};
        if (!frame_read_batch(&at, &len, &batch->changes)) return false;
    }
    return len == 0;
}

static void enqueue(struct cluster_peer *peer, struct cluster_frame *frame)
{
    if (peer->last)
        peer->last->next = frame;
    else
        peer->first = frame;
    peer->last = frame;
    if (!peer->next) peer->next = frame;
}

/* Before anybody can see what is in it. */
static void note_arrival(struct cluster *c, uint16_t replica, const struct frame_head *head)
{
    c->peers[replica].news = head->time;
    atomic_store(&c->reports[replica].arrived, head->epoch);
}

bool cluster_take_frame(struct cluster *c, uint16_t replica, uint8_t *body, size_t offset, size_t size)
{
    struct cluster_peer *peer = replica < MEMBER_REPLICAS ? &c->peers[replica] : NULL;
    const uint8_t *at = body + offset;
    size_t len = size - offset;
    struct frame_head head;
    struct cluster_frame listed;
    int count = order_read(&listed, &at, &len) ? frame_read_head(&at, &len, &head) : -1;
    bool is_news = peer && peer->is_counted && head.number > peer->received && !c->shared_horizon;
    bool is_gap = is_news && peer->has_begun && peer->received && head.number != peer->received + 1;
    struct cluster_frame *frame = NULL;
    if (count >= 0 && is_news && !is_gap)
        frame = malloc(sizeof *frame + (size_t)count * sizeof frame->batches[0]);
    if (!frame) {
        free(body);
        return count >= 0 && !is_news;
    }
    note_arrival(c, replica, &head);
    *frame = (struct cluster_frame){.head = head,
                                    .body = body,
                                    .len = size,
                                    .offset = offset,
                                    .heard = listed.heard,
                                    .replica = replica,
                                    .count = (uint32_t)count,
                                    .left = (uint32_t)count};
    if (!read_batches(frame, at, len)) {
        free(body);
        free(frame);
        return false;
    }
    if (!peer->has_begun) peer->applied = head.number - 1; /* the copy will have these */
    peer->received = head.number;
    peer->is_reported &= !member_lives(&c->members, replica);
    if (MUTANT(arrived_counts)) peer->time = head.time;
    peer->has_begun = true;
    c->arrived_bytes += size;
    enqueue(peer, frame);
    if (count) {
        c->active_us = c->now_us;
        c->heard_until = stamp_later(c->heard_until, head.time + FRAME_TIME);
    }
    if (!order_take(c, frame)) cluster_deliver_frame(c, frame);
    return true;
}

static void take_times(struct cluster_peer *peer, const struct frame_head *head)
{
    peer->time = stamp_later(peer->time, head->time);
    peer->low = stamp_later(peer->low, head->low);
    peer->epoch = stamp_later(peer->epoch, head->epoch);
    peer->asks |= head->asks;
}

bool cluster_take_mark(struct cluster *c, uint16_t replica, const uint8_t *body, size_t len)
{
    struct cluster_peer *peer = &c->peers[replica];
    struct frame_head mark;
    if (frame_read_head(&body, &len, &mark) != 0 || len) return false;
    bool is_out = member_is_out(&c->members, replica); /* frames before it may have been dropped */
    if (!peer->is_counted || (is_out && !MUTANT(mark_skips_frames))) return true;
    bool is_first = !peer->has_begun || !peer->received;
    if (is_first) {
        peer->received = peer->applied = mark.number; /* all before it has gone, and may be in the copy */
        note_arrival(c, replica, &mark);
    }
    peer->is_reported = false;
    peer->has_begun = true;
    peer->mark = mark;
    return true;
}

/* Each costs its reader a turn, so some frames are confirmed together, and with a mark if one is due. */
static void confirm(const struct cluster *c, struct cluster_peer *peer)
{
    bool is_due = peer->asks || c->now_us >= sooner(peer->told_us, c->cut_us) + MARK_US;
    if (peer->told == peer->applied || !is_due || !peer->has_begun || !link_works(peer->in)) return;
    peer->told = peer->applied;
    peer->told_us = c->now_us;
    peer->asks = false;
    size_t begun = link_begin(peer->in, MESSAGE_CONFIRM);
    reply_raw(&peer->in->out, &peer->applied, sizeof peer->applied);
    link_end(peer->in, begun);
}

/* Frames count in their order, when the shards have put in all of them. */
static void take_applied(struct cluster *c)
{
    for (uint16_t r = 1; r < c->members.end; r++) {
        struct cluster_peer *peer = &c->peers[r];
        for (struct cluster_frame *f;
             (f = peer->next) && f != peer->held && !atomic_load_explicit(&f->left, memory_order_acquire);) {
            peer->applied = stamp_later(peer->applied, f->head.number); /* a new life's first mark skips */
            take_times(peer, &f->head);
            peer->next = f->next;
            c->arrived_bytes -= f->len;
        }
        if (peer->mark.number <= peer->applied) take_times(peer, &peer->mark);
        peer->mark.asks &= peer->mark.number > peer->applied;
        confirm(c, peer);
    }
}

/* All members have them. */
static void forget_frames(struct cluster *c, bool all)
{
    for (uint16_t r = 1; r < c->members.end; r++) {
        struct cluster_peer *peer = &c->peers[r];
        for (struct cluster_frame *f;
             (f = peer->first) && (all || (f != peer->next && f->head.time < c->passed));) {
            peer->first = f->next;
            if (!peer->first) peer->last = NULL;
            free(f->body);
            free(f);
        }
        if (!peer->news || peer->first || peer->news >= c->passed) continue;
        peer->news = 0;
        atomic_store(&c->reports[r].arrived, 0);
    }
}

/* ---- what this node has changed ---- */

struct cluster_kept *cluster_kept_after(const struct cluster *c, uint64_t number)
{
    uint64_t next = number < c->ring_first ? c->ring_first : number + 1;
    return next <= c->number ? &c->ring[next & (c->ring_room - 1)] : NULL;
}

/* For one more. False: no memory. */
static bool make_ring_room(struct cluster *c)
{
    if (c->number + 1 - c->ring_first < c->ring_room) return true;
    size_t room = c->ring_room ? c->ring_room * 2 : 64;
    struct cluster_kept *ring = malloc(room * sizeof *ring);
    if (!ring) return false;
    for (uint64_t n = c->ring_first; n <= c->number; n++)
        ring[n & (room - 1)] = c->ring[n & (c->ring_room - 1)];
    free(c->ring);
    c->ring = ring;
    c->ring_room = room;
    return true;
}

static unsigned lane_count(const struct cluster *c)
{
    uint64_t used = atomic_load(&c->lanes_used);
    return used ? 64u - (unsigned)__builtin_clzll(used) : 0;
}

/* Raises the floor to the latest clock that is known, and looks from when on stamps may still be given. A
 * clock that was ahead does not make it stand: it goes on, a little slower than time, until the others have
 * caught up. */
static void promise(struct cluster *c)
{
    int64_t floor_ms = atomic_load(&c->floor_ms);
    int64_t wall_ms = cluster_time_us(c, io_realtime_us(c->io), c->now_us) / 1000;
    int64_t passed_ms = (c->now_us - c->raised_us) * 15 / 16000;
    if (passed_ms > 0) {
        c->raised_us += passed_ms * 16000 / 15;
        if (floor_ms) floor_ms += passed_ms;
    }
    if (wall_ms > floor_ms) floor_ms = wall_ms;
    for (uint16_t r = 0; (r = member_next(&c->members, r + 1)) != 0;) {
        int64_t heard_ms = stamp_ms(c->peers[r].time << STAMP_REPLICA_BITS);
        if (heard_ms > floor_ms) floor_ms = heard_ms;
    }
    atomic_store(&c->floor_ms, floor_ms);
    for (unsigned i = 0; i < lane_count(c); i++) {
        int64_t since_ms = atomic_load(&c->turns[i].since_ms);
        if (since_ms < floor_ms && !MUTANT(floor_without_turns)) floor_ms = since_ms;
    }
    if (floor_ms > STAMP_EPOCH_MS) c->time = stamp_later(c->time, time_of_ms(floor_ms) - 1);
}

/* Up to there this node has everything. */
static uint64_t low_mark(const struct cluster *c)
{
    uint64_t low = c->time;
    for (uint16_t r = 1; r < c->members.end; r++)
        if (c->peers[r].is_counted && !MUTANT(low_mark_of_own)) low = earlier(low, c->peers[r].time);
    return low;
}

static void raise_horizon(struct cluster *c)
{
    const uint64_t second = UINT64_C(1000) << STAMP_COUNTER_BITS;
    uint64_t horizon = c->time, most = UINT64_MAX;
    uint16_t holder = atomic_load(&c->replica);
    for (uint16_t r = 1; r < c->members.end; r++) {
        const struct cluster_peer *peer = &c->peers[r];
        /* Also of who is gone: until it is closed, changes may still come that have seen no more. */
        bool is_spared = MUTANT(gone_has_all) && member_is_out(&c->members, r);
        uint64_t has = is_spared ? peer->time : earlier(peer->time, peer->low);
        /* Who is silent holds it, not who says that somebody is. */
        uint64_t late = earlier(peer->time, peer->low + second);
        if (!peer->is_counted || (MUTANT(horizon_forgets_member) && member_node(r) == 2)) continue;
        horizon = earlier(horizon, has);
        if (late < most) holder = r;
        most = earlier(most, late);
    }
    uint16_t lost = member_first_lost(&c->members);
    atomic_store_explicit(&c->horizon_holder, lost ? lost : holder, memory_order_relaxed);
    c->passed = stamp_later(c->passed, horizon);
    /* What was changed since then is remembered for those that may return with changes of their own. */
    bool may_yield = seek_is_left_alone(c) && (int64_t)atomic_load(&c->index_bytes) < c->backlog_max;
    if (!lost && !may_yield && !member_is_out(&c->members, atomic_load(&c->replica)))
        atomic_store(&c->horizon, c->passed);
}

static bool has_listeners(const struct cluster *c)
{
    uint16_t self = atomic_load(&c->replica);
    if (member_is_out(&c->members, self)) return false;
    for (uint16_t r = 0; (r = member_next(&c->members, r + 1)) != 0;)
        if (r != self) return true;
    return false;
}

static size_t largest_len(const struct cluster *c)
{
    return c->largest >= c->ring_first ? c->ring[c->largest & (c->ring_room - 1)].len : 0;
}

/* False: no memory. */
static bool keep_frame(struct cluster *c)
{
    struct reply out;
    size_t capacity;
    reply_init(&out, 2);
    size_t begun = message_begin(&out, MESSAGE_FRAME);
    order_tell(c, &out);
    if (!make_ring_room(c) || !frame_write(&out, &c->head, &c->units, &c->sorter)) {
        reply_free(&out);
        return false;
    }
    message_end(&out, begun);
    struct cluster_kept *kept = &c->ring[++c->number & (c->ring_room - 1)];
    *kept = (struct cluster_kept){
        .number = c->head.number, .epoch = c->taken, .changes = c->changes, .cut_us = c->now_us};
    c->changes += c->sorter.count;
    kept->message = reply_detach(&out, &kept->len, &capacity);
    char *tight = realloc(kept->message, kept->len); /* only that counts for the bound */
    if (tight) kept->message = tight;
    c->ring_bytes += kept->len;
    if (kept->len >= largest_len(c)) c->largest = c->number;
    return true;
}

/* Not all have everything, or not all know that this node has. */
static bool is_unsettled(const struct cluster *c)
{
    uint64_t until = stamp_later(c->busy_until, c->heard_until);
    return c->passed < until || (c->mark.low < until && has_listeners(c));
}

/* How long others may wait for a sign. */
static int64_t mark_interval(const struct cluster *c)
{
    if (!is_unsettled(c)) return IDLE_US;
    return c->now_us < c->active_us + STUCK_US ? MARK_US : STUCK_US;
}

/* A shard had no memory to tell a change. Nobody may get later ones without it: this node joins anew, and
 * gives back what it has. If no other one serves, those who copy from it begin anew. */
static void look_for_holes(struct cluster *c)
{
    uint16_t self = atomic_load(&c->replica);
    bool has_hole = false, others_serve = false;
    for (unsigned i = 0; i < lane_count(c); i++)
        has_hole |= atomic_load(&c->lanes[i].lost) && atomic_exchange(&c->lanes[i].lost, false);
    if (!has_hole || c->life != CLUSTER_LIVES || !has_listeners(c)) return;
    cluster_say(c, CONFIG_LOG_WARNING, "No memory to tell other nodes of a change: data is copied anew");
    for (uint16_t r = 0; (r = member_next(&c->members, r + 1)) != 0;)
        others_serve |= r != self && c->members.of[r].state == MEMBER_SERVES;
    for (uint16_t r = 0; (r = member_next(&c->members, r + 1)) != 0;)
        if ((r == self) == others_serve) member_advance(&c->members, r, MEMBER_LOST);
}

/* Ends the epoch, and makes a frame of it. */
static void cut(struct cluster *c)
{
    if (c->now_us < c->flushed_us + FLUSH_US && !atomic_load(&c->waiters)) return;
    if (!c->cutting && !c->units.first) {
        promise(c);
        c->head = (struct frame_head){.number = c->number + 1,
                                      .time = c->time,
                                      .low = low_mark(c),
                                      .asks = atomic_load(&c->waiters) != 0};
    }
    if (!c->units.first) {
        if (!log_lanes_take(&c->epochs, c->lanes, lane_count(c), &c->cutting, &c->units)) return;
        c->taken = c->cutting;
        look_for_holes(c);
    }
    c->cutting = 0;
    if (c->life != CLUSTER_LIVES || (MUTANT(frame_lost) && c->number % 200 == 199))
        log_chunks_free(&c->epochs, &c->units); /* of a life that has ended */
    bool has_news = c->units.first != NULL;
    if (has_news) {
        c->active_us = c->flushed_us = c->now_us;
        c->busy_until = time_of_ms(atomic_load(&c->floor_ms) + 2);
        c->changed = c->taken;
    }
    c->head.epoch = c->changed;
    bool is_due = c->now_us >= c->cut_us + mark_interval(c);
    bool has_to_ask =
        c->head.asks && c->asking < c->number; /* somebody waits for frames that have gone already */
    if ((has_news || is_due || has_to_ask) && has_listeners(c)) {
        if (has_news && !keep_frame(c)) return; /* tries again */
        c->mark = c->head;
        c->mark.number = c->number;
        c->marks += !has_news;
        c->cut_us = c->now_us;
        if (c->head.asks) c->asking = c->number;
    }
    c->told = c->taken;
    log_chunks_free(&c->epochs, &c->units);
}

/* Up to there nobody needs frames of this node any more, and no link is sending them. */
static uint64_t needed_after(const struct cluster *c)
{
    uint64_t after = c->number;
    uint16_t self = atomic_load(&c->replica);
    bool is_out = member_is_out(&c->members, self);
    for (uint16_t r = 0; (r = member_next(&c->members, r + 1)) != 0;)
        if (r != self && !is_out) after = earlier(after, c->peers[r].confirmed);
    for (const struct cluster_link *link = c->links; link; link = link->next)
        if (link->sending_from) after = earlier(after, link->sending_from - 1);
    return after;
}

/* It was given up, and has not returned. */
static bool is_missing(const struct cluster *c, uint16_t replica)
{
    uint16_t first = (uint16_t)(member_node(replica) * MEMBER_LIVES), next = member_next(&c->members, first);
    return c->members.of[replica].state == MEMBER_LOST &&
           (!next || member_node(next) != member_node(replica));
}

/* Is this node among those that the cluster goes on with, if it goes on without all that are out of reach?
 * More than half, or half with the least number. Who was given up still counts: or nodes that are all behind
 * would be given up one after the other. */
static bool is_main_part(const struct cluster *c, int64_t since_us)
{
    uint16_t self = atomic_load(&c->replica), first = 0;
    int here = 0, all = 0;
    bool has_first = false;
    for (uint16_t r = 1; r < c->members.end; r++) all += is_missing(c, r);
    for (uint16_t r = 0; (r = member_next(&c->members, r + 1)) != 0;) {
        const struct cluster_peer *peer = &c->peers[r];
        bool is_here = r == self || (link_works(peer->in) && link_works(peer->out) &&
                                     (peer->in->heard_us > since_us || peer->out->heard_us > since_us));
        if (!first) has_first = is_here;
        first = first ? first : r;
        here += is_here;
        all++;
    }
    return 2 * here > all || (2 * here == all && has_first);
}

/* There is no room for what it has not confirmed, or for what is remembered until it has that. A link
 * that is cut seems to work for a while: in reach is who has been heard since there is none. */
static void give_up(struct cluster *c, uint16_t last, int64_t since_us, const char *why)
{
    uint16_t self = atomic_load(&c->replica);
    bool goes_on = is_main_part(c, since_us);
    if (!goes_on && c->now_us < since_us + HEAR_US && is_main_part(c, 0)) return;
    cluster_say(c, CONFIG_LOG_WARNING, "Node %u %s: %s", member_node(last),
                goes_on ? why : "and others are out of reach for too long",
                goes_on ? "the cluster goes on without it, until it returns"
                        : "this node goes on alone, until it reaches them");
    member_advance(&c->members, goes_on ? last : self, MEMBER_LOST);
    for (struct cluster_link *link = c->links; link && !goes_on; link = link->next)
        if (link->heard_us <= since_us) link_close(link); /* or it would try to join by them */
}

/* Who is silent. If nobody is, two others do not reach each other: they have a while to decide themselves.
 * 0: nobody, or it has just joined. */
static uint16_t who_holds_index(const struct cluster *c)
{
    uint16_t silent = 0, behind = 0;
    for (uint16_t r = 0; (r = member_next(&c->members, r + 1)) != 0;) {
        if (r == atomic_load(&c->replica)) continue;
        if (!silent || c->peers[r].time < c->peers[silent].time) silent = r;
        if (!behind || c->peers[r].low < c->peers[behind].low) behind = r;
    }
    bool stands = c->peers[behind].low + SILENT_TIME < c->time && c->now_us > c->full_us + JOIN_US;
    uint16_t who = c->peers[silent].time + SILENT_TIME < c->time ? silent : stands ? behind : 0;
    return c->now_us > c->peers[who].counted_us + JOIN_US ? who : 0;
}

/* A node that is alone remembers only for its return. From then on it could not merge any more. */
static void forget_oldest(struct cluster *c)
{
    uint64_t horizon = atomic_load(&c->horizon),
             born = time_of_ms(stamp_ms(c->time << STAMP_REPLICA_BITS) - (c->now_us - c->born_us) / 1000);
    if (!c->shared_horizon) c->shared_horizon = stamp_later(horizon, STAMP_SETTLED);
    horizon = earlier(stamp_later(horizon, born), c->time);
    atomic_store(&c->horizon, horizon + (c->time - horizon) / 16);
    cluster_complain(c,
                     "This node is alone, and has changed more than it can remember (%d times "
                     "cluster-backlog-size): its oldest changes will not return to the cluster",
                     ALONE_SHARE);
}

/* What is remembered of changed keys has a bound, too. First nobody waits any more for those who are lost,
 * then for who holds the horizon. That takes a while to help: or all members would go, one by one. */
static void bound_index(struct cluster *c)
{
    uint64_t bytes = 0;
    if (c->now_us < c->weighed_us + WEIGH_US) return;
    c->weighed_us = c->now_us;
    for (unsigned p = 0; p < PARTITION_COUNT; p++) bytes += merge_bytes(&c->places[p].merge);
    atomic_store_explicit(&c->index_bytes, bytes, memory_order_relaxed);
    if (atomic_load(&c->apart) && (int64_t)bytes / ALONE_SHARE > c->backlog_max) forget_oldest(c);
    bool is_member = c->life == CLUSTER_LIVES && !member_is_out(&c->members, atomic_load(&c->replica));
    bool is_full = (int64_t)bytes > c->backlog_max && is_member;
    for (uint16_t r = 1; r < c->members.end && is_full; r++)
        if (c->members.of[r].state == MEMBER_LOST) member_advance(&c->members, r, MEMBER_GONE);
    if (!is_full || c->weighed != c->members.changes) c->full_us = c->now_us;
    c->weighed = c->members.changes;
    uint16_t who = c->now_us > c->full_us + RELIEF_US ? who_holds_index(c) : 0;
    if (who) give_up(c, who, c->full_us, BEHIND);
}

/* Only who holds the oldest frame is given up for it. Who joins has a moment to say what it needs. */
static void shorten_ring(struct cluster *c)
{
    uint64_t after = needed_after(c);
    uint16_t self = atomic_load(&c->replica);
    while (c->ring_first <= after) free_kept(c);
    bool is_full = (int64_t)(c->ring_bytes - largest_len(c)) > c->backlog_max;
    if (!is_full || !c->ring_full_us) c->ring_full_us = is_full ? c->now_us : 0;
    if (!is_full) return;
    for (struct cluster_link *link = c->links; link; link = link->next) /* a slow one would keep all frames */
        if (link->sending_from && member_is_out(&c->members, link->replica)) link_close(link);
    for (uint16_t r = 0; !member_is_out(&c->members, self) && (r = member_next(&c->members, r + 1)) != 0;)
        if (r != self && c->peers[r].confirmed < c->ring_first &&
            c->now_us >= c->peers[r].counted_us + GREET_US)
            give_up(c, r, c->ring_full_us, BEHIND);
}

/* A replica's number must be closed before it is used again, and before its changes return. */
static void bound_lives(struct cluster *c)
{
    int64_t since_us;
    uint16_t who = close_who_holds(c, &since_us);
    if (who && c->life == CLUSTER_LIVES && !atomic_load(&c->apart) && is_main_part(c, since_us))
        give_up(c, who, since_us, "is out of reach, and one that has started anew cannot wait for it");
}

/* ---- the turn ---- */

static void report_member(struct cluster *c, uint16_t replica)
{
    const struct member *member = &c->members.of[replica];
    struct cluster_report *out = &c->reports[replica];
    uint64_t host[MEMBER_HOST_MAX / 8];
    memcpy(host, member->host, sizeof host);
    for (size_t i = 0; i < MEMBER_HOST_MAX / 8; i++)
        atomic_store_explicit(&out->host[i], host[i], memory_order_relaxed);
    atomic_store_explicit(&out->port, member->port, memory_order_relaxed);
    atomic_store_explicit(&out->client_port, member->client_port, memory_order_relaxed);
    atomic_store_explicit(&out->round, member->round, memory_order_relaxed);
    atomic_store_explicit(&out->state, member->state, memory_order_release);
}

/* What this node has of others. */
static void report_taken(struct cluster *c)
{
    bool is_news = false;
    for (uint16_t r = 1; r < c->members.end; r++) {
        uint64_t has = c->peers[r].epoch;
        if (has == atomic_load_explicit(&c->reports[r].has, memory_order_relaxed)) continue;
        is_news = true;
        atomic_store(&c->reports[r].has, has); /* before it looks who waits */
    }
    uint64_t seeking = is_news && atomic_load(&c->seekers) ? atomic_exchange(&c->seekers, 0) : 0;
    if (seeking) c->host.confirmed(c->host.context, seeking);
}

static void report(struct cluster *c)
{
    if (c->reported != c->members.changes) {
        for (uint16_t r = 1; r < c->members.end; r++) report_member(c, r);
        c->reported = c->members.changes;
    }
    atomic_store_explicit(&c->backlog_bytes, c->ring_bytes, memory_order_relaxed);
    report_taken(c);
    bool is_news = false;
    /* A node that goes on alone keeps no frames, though nobody has them. */
    bool is_heard = c->life == CLUSTER_LIVES && !member_is_out(&c->members, atomic_load(&c->replica));
    for (uint16_t r = 0; (r = member_next(&c->members, r + 1)) != 0;) {
        const struct cluster_peer *peer = &c->peers[r];
        const struct cluster_kept *kept = cluster_kept_after(c, peer->confirmed);
        struct cluster_report *out = &c->reports[r];
        atomic_store_explicit(&out->is_linked, link_works(peer->out) && link_works(peer->in),
                              memory_order_relaxed);
        atomic_store_explicit(&out->is_compressed, peer->out && link_compresses(peer->out),
                              memory_order_relaxed);
        atomic_store_explicit(&out->trip_us, peer->out ? peer->out->trip_us : 0, memory_order_relaxed);
        atomic_store_explicit(&out->behind_frames, kept ? c->number - peer->confirmed : 0,
                              memory_order_relaxed);
        atomic_store_explicit(&out->behind_changes, kept ? c->changes - kept->changes : 0,
                              memory_order_relaxed);
        atomic_store_explicit(&out->behind_us, kept ? (uint64_t)(c->now_us - kept->cut_us) : 0,
                              memory_order_relaxed);
        uint64_t epoch = kept ? kept->epoch - 1 : c->told;
        if (!is_heard || epoch == atomic_load_explicit(&out->epoch, memory_order_relaxed)) continue;
        is_news = true;
        atomic_store(&out->epoch, epoch); /* before it looks who waits */
    }
    uint64_t waiting = is_news && atomic_load(&c->waiters) ? atomic_exchange(&c->waiters, 0) : 0;
    if (waiting) c->host.confirmed(c->host.context, waiting);
}

void cluster_report_host(const struct cluster_report *report, char host[MEMBER_HOST_MAX])
{
    uint64_t words[MEMBER_HOST_MAX / 8];
    for (size_t i = 0; i < MEMBER_HOST_MAX / 8; i++)
        words[i] = atomic_load_explicit(&report->host[i], memory_order_relaxed);
    memcpy(host, words, sizeof words);
    host[MEMBER_HOST_MAX - 1] = 0;
}

/* All that the shards have changed is with the others, or they are too slow. */
static bool has_left(struct cluster *c)
{
    if (!atomic_load(&c->stop)) return false;
    if (!c->stops_us) c->stops_us = c->now_us;
    bool is_late = c->now_us > c->stops_us + LEAVE_US;
    uint16_t self = atomic_load(&c->replica);
    if (self && !c->units.first && !c->cutting && (needed_after(c) == c->number || is_late))
        member_advance(&c->members, self, MEMBER_GONE);
    for (struct cluster_link *link = c->links; link && !is_late; link = link->next)
        if (link->state == LINK_IS_OPEN && (link->told_table != c->members.changes || link->is_sending))
            return false;
    return !self || c->members.of[self].state == MEMBER_GONE || is_late;
}

/* Somebody wants to be rid of these nodes. One that lives joins anew, and gives back what only it has. */
static void forget_nodes(struct cluster *c)
{
    uint64_t nodes = atomic_load(&c->forgets) ? atomic_exchange(&c->forgets, 0) : 0;
    for (unsigned node = 1; node * MEMBER_LIVES < c->members.end; node++) {
        bool is_asked = nodes >> node & 1, is_due = c->forgets_us[node] && c->now_us > c->forgets_us[node];
        if (!is_asked && !is_due) continue;
        c->forgets_us[node] = is_asked ? c->now_us + JOIN_US : 0;
        for (uint16_t r = (uint16_t)(node * MEMBER_LIVES); member_node(r) == node; r++) {
            bool lives = member_lives(&c->members, r) && link_works(c->peers[r].in);
            if (is_asked ? c->members.of[r].state != MEMBER_NONE : is_missing(c, r))
                member_advance(&c->members, r, lives ? MEMBER_LOST : MEMBER_GONE);
        }
    }
}

/* Now, or when another process took its number: it may have taken itself for the main part since. */
static int64_t left_at_ms(const struct cluster *c)
{
    uint16_t last = member_last_life(&c->members, c->node);
    int64_t born_ms = (int64_t)(c->members.of[last].birth >> BIRTH_CHANCE_BITS);
    return last != atomic_load(&c->replica) && born_ms ? born_ms : atomic_load(&c->floor_ms);
}

/* The log gets it by partition 0. When all have ended, one of the main part shall begin anew (seek.c). */
static void look_whether_aside(struct cluster *c)
{
    const struct bitmap256 first = {{1}};
    bool is_aside = c->life != CLUSTER_LIVES || atomic_load(&c->apart) || !is_main_part(c, 0);
    uint64_t nodes = member_nodes(&c->members);
    bool is_news = is_aside != (atomic_load(&c->aside_ms) != 0);
    uint32_t lineage =
        c->life == CLUSTER_LIVES ? cluster_lineage(atomic_load(&c->id)) : atomic_load(&c->lineage);
    if (!is_news && nodes == atomic_load(&c->nodes) && lineage == atomic_load(&c->lineage)) return;
    atomic_store(&c->lineage, lineage);
    if (is_news) atomic_store(&c->aside_ms, is_aside ? left_at_ms(c) : 0);
    atomic_store(&c->nodes, nodes);
    atomic_fetch_or(&c->arrived[0], 1);
    c->host.arrived(c->host.context, &first);
}

static void warn_of_claims(struct cluster *c)
{
    const char *command = atomic_load(&c->claim);
    if (!command || c->has_warned || !has_listeners(c)) return;
    c->has_warned = true;
    cluster_say(c, CONFIG_LOG_WARNING,
                "A client uses '%s'. Pops, XREADGROUP and SET NX hold on one node only: clients of two nodes "
                "may both get the same job or lock. Send them to one node (docs/replication.md)",
                command);
}

static void step(struct cluster *c)
{
    clock_step(c);
    take_applied(c);
    order_step(c);
    seek_meet(c);
    forget_nodes(c);
    if (c->life == CLUSTER_SEEKS) {
        if (atomic_load(&c->loaded)) seek_step(c);
    } else {
        look_at_self(c);
        seek_step(c);
        cut(c);
        connect_to_members(c);
        close_step(c);
        copy_step(c);
        raise_horizon(c);
        forget_frames(c, false);
        shorten_ring(c);
        if (c->now_us >= c->weighed_us + WEIGH_US || atomic_load(&c->aside_ms) ||
            c->reported != c->members.changes)
            look_whether_aside(c);
        bound_index(c);
        bound_lives(c);
        warn_of_claims(c);
    }
    for (struct cluster_link *link = c->links; link; link = link->next) link_step(link);
    trouble_step(c);
    report(c);
}

static int64_t next_look(const struct cluster *c)
{
    if (c->cutting || c->units.first) return c->now_us + BUSY_US;
    if (c->arrived_bytes || c->pieces || c->wants || c->now_us < c->active_us + ACTIVE_US)
        return c->now_us + FLUSH_US;
    if (c->life != CLUSTER_LIVES || c->closing) return c->now_us + MARK_US;
    return c->now_us + sooner(mark_interval(c), RETRY_US);
}

int64_t cluster_lie_down(struct cluster *c)
{
    int64_t until_us = next_look(c);
    if (until_us <= c->now_us + FLUSH_US) return until_us;
    atomic_store(&c->epochs.asleep, true); /* who has ended a unit before that is seen now */
    if (c->life != CLUSTER_SEEKS) cut(c);
    if (c->active_us == c->now_us) atomic_store(&c->epochs.asleep, false);
    log_epochs_free(&c->epochs);
    return sooner(until_us, next_look(c));
}

bool cluster_get_up(struct cluster *c, int64_t until_us)
{
    struct io_completion completions[64];
    int count = io_wait(c->io, until_us, completions, 64);
    atomic_store(&c->epochs.asleep, false);
    c->now_us = io_monotonic_us(c->io);
    for (int i = 0; i < count; i++) {
        if (completions[i].op != IO_ACCEPT)
            link_complete(c, &completions[i]);
        else if (completions[i].socket != IO_SOCKET_NONE)
            link_accept(c, completions[i].socket);
    }
    if (!c->is_over) step(c);
    if (!c->is_over && !has_left(c)) return true;
    c->is_over = true;
    for (struct cluster_link *link = c->links; link; link = link->next) link_close(link);
    if (c->listener) io_unlisten(c->listener);
    c->listener = NULL;
    return c->links != NULL;
}

void cluster_run(void *argument)
{
    struct cluster *c = argument;
    while (cluster_get_up(c, cluster_lie_down(c))) {
    }
}

void cluster_wake(struct cluster *c)
{
    atomic_store(&c->epochs.asleep, false);
    io_wake(c->io);
}

void cluster_free_piece(struct cluster *c, struct cluster_piece *piece)
{
    atomic_fetch_sub(&c->piece_bytes, (int64_t)piece->capacity);
    free(piece);
}

void cluster_send_piece(struct cluster *c, struct cluster_piece *piece)
{
    atomic_fetch_add(&c->piece_bytes, (int64_t)piece->capacity);
    inbox_push(&c->inbox, &piece->letter);
}

/* ---- life ---- */

static const char *configure(struct cluster *c, const struct config *config)
{
    c->node = (unsigned)config->cluster_node_id;
    c->databases = (uint16_t)config->databases;
    c->backlog_max = config->cluster_backlog_size;
    c->skew_max_us = config->cluster_max_skew_ms * 1000;
    c->compression = config->cluster_compression;
    c->join = config->cluster_join;
    c->is_causal = config->consistency == CONFIG_CONSISTENCY_CAUSAL;
    if (!config->cluster_port) return "cluster-node-id needs a cluster-port";
    if (!config->cluster_secret.len) return "cluster-node-id needs a cluster-secret, which all nodes share";
    if (config->cluster_secret.len < SECRET_LEAST)
        cluster_say(
            c, CONFIG_LOG_WARNING,
            "cluster-secret is short: whoever reaches the cluster-port can try guesses without a limit. Take "
            "%d random characters or more",
            SECRET_LEAST);
    if (!seek_read_seeds(c, &config->cluster_seeds))
        return "cluster-seeds are addresses like host:port, with commas between";
    if (config->cluster_announce_ip.len >= MEMBER_HOST_MAX) return "cluster-announce-ip is too long";
    memcpy(c->address.host, config->cluster_announce_ip.ptr, config->cluster_announce_ip.len);
    int64_t announced = config->cluster_announce_port, port = config->port ? config->port : config->tls_port;
    c->address.client_port = (uint16_t)(announced ? announced : port);
    c->secret = (struct slice){strdup(config->cluster_secret.ptr), config->cluster_secret.len};
    return c->secret.ptr ? NULL : "no memory";
}

static bool listen_at(struct cluster *c, const struct config *config, char *error, size_t error_len)
{
    const char *address = config->bind_count ? config->bind[0].ptr : "*";
    if (*address == '-') address++;
    if (!strcmp(address, "*") && strchr(c->address.host, ':')) address = "::*"; /* others come by IPv6 */
    int result = io_listen_tcp(c->io, strcmp(address, "localhost") ? address : "127.0.0.1",
                               (uint16_t)config->cluster_port, 64, c, &c->listener);
    if (result == 0) {
        int64_t announced = config->cluster_announce_bus_port;
        c->address.port = announced ? (uint16_t)announced : io_listener_port(c->listener);
        return true;
    }
    snprintf(error, error_len, "Could not listen on cluster-port %lld: %s", (long long)config->cluster_port,
             strerror(-result));
    return false;
}

struct cluster *cluster_create(const struct cluster_host *host, struct io *io, const struct config *config,
                               struct partition *const *partitions, char *error, size_t error_len)
{
    struct cluster *c = aligned_alloc(64, (sizeof *c + 63) & ~(size_t)63);
    struct cluster_place *places = aligned_alloc(64, PARTITION_COUNT * sizeof *places);
    if (!c || !places) {
        snprintf(error, error_len, "no memory for the cluster");
        free(c);
        free(places);
        return NULL;
    }
    memset(c, 0, sizeof *c);
    memset(places, 0, PARTITION_COUNT * sizeof *places);
    c->host = *host;
    c->io = io;
    c->places = places;
    c->ring_first = 1;
    for (unsigned p = 0; p < PARTITION_COUNT; p++) {
        merge_init(&places[p].merge, partitions[p], 0, host->hash_seed);
        atomic_init(&places[p].state, PLACE_STATE(PLACE_DROPS, 0));
    }
    for (unsigned i = 0; i < LOG_LANES_MAX; i++) atomic_init(&c->turns[i].since_ms, INT64_MAX);
    atomic_init(&c->epochs.now, 1);
    io_entropy(io, &c->run, sizeof c->run);
    c->run |= 1;
    c->now_us = io_monotonic_us(io);
    const char *why = configure(c, config);
    clock_begin(c);
    if (why) snprintf(error, error_len, "%s", why);
    if (!why && listen_at(c, config, error, error_len)) return c;
    cluster_destroy(c);
    return NULL;
}

void cluster_destroy(struct cluster *c)
{
    if (!c) return;
    for (unsigned i = 0; i < LOG_LANES_MAX; i++) {
        log_chunks_free(&c->epochs, &c->lanes[i].open);
        for (int e = 0; e < 2; e++) log_chunks_free(&c->epochs, &c->lanes[i].ended[e]);
    }
    log_chunks_free(&c->epochs, &c->units);
    log_epochs_free(&c->epochs);
    forget_frames(c, true);
    while (c->ring_first <= c->number) free_kept(c);
    free(c->ring);
    copy_free(c);
    close_free(c);
    for (unsigned p = 0; p < PARTITION_COUNT; p++) {
        merge_free(&c->places[p].merge);
        returns_free(&c->places[p].returns);
    }
    frame_sorter_free(&c->sorter);
    tls_context_release(c->host.tls_in);
    tls_context_release(c->host.tls_out);
    free(c->places);
    free((char *)(uintptr_t)c->secret.ptr);
    free(c);
}
