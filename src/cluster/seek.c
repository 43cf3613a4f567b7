/* Looking for the cluster, by its seeds, and founding it if there is none.
 *
 * Each node that looks for one names a candidate: of those that it hears, itself included, the one with the
 * newest data, then with the least number. Who is named by more than half of the seeds begins the cluster,
 * and the others join. A node stays with its candidate for a while, so two cannot have a majority at the
 * same time. Members do the same when none of them serves any more: of those who were lost, and served on
 * alone, the last one in the main part has the data.
 *
 * A founder may be cut off before its voters hear of it, and they choose another one. It joins them. */
#include "cluster/internal.h"

#include <errno.h>
#include <stdlib.h>

#define STILL_LOADS   (-1) /* as the time of its data: that may be the newest */
#define SEED_RETRY_US 200000
#define HEAR_US       10000000 /* so long it waits for all to answer: who is missing may serve */
#define STAY_US       10000000
#define SILENT_US     3000000 /* who has said nothing for so long does not count */
#define COMPLAIN_US   15000000
#define UNANSWERED_US 5000000  /* all nodes may just be starting */
#define ASK_AGAIN_US  15000000 /* who is behind a seed's name */

/* "host:port,[::1]:port …" */
bool seek_read_seeds(struct cluster *c, const struct config_text *text)
{
    const char *at = text->ptr, *end = at + text->len;
    while (at < end) {
        size_t len = strcspn(at, ",; \t\r\n");
        const char *colon = memrchr(at, ':', len);
        struct cluster_seed *seed = &c->seeds[c->seed_count];
        if (len) {
            bool has_brackets = colon && *at == '[' && colon[-1] == ']';
            size_t host_len = colon ? (size_t)(colon - at) - 2 * has_brackets : 0;
            long port = colon ? strtol(colon + 1, NULL, 10) : 0;
            if (!host_len || host_len >= sizeof seed->host || port < 1 || port > UINT16_MAX ||
                c->seed_count == CLUSTER_SEEDS_MAX)
                return false;
            memcpy(seed->host, at + has_brackets, host_len);
            if (strpbrk(seed->host, "/|\"'[]=@")) return false; /* a URL, or another separator */
            seed->port = (uint16_t)port;
            c->seed_count++;
        }
        at += len + 1;
    }
    return true;
}

void seek_hear(struct cluster *c, unsigned node, const struct table_head *head)
{
    c->votes[node] = (struct cluster_vote){head->candidate, head->newest_ms, c->now_us};
}

int64_t seek_newest_ms(const struct cluster *c)
{
    if (!atomic_load(&c->loaded)) return STILL_LOADS;
    if (c->is_torn) return CLUSTER_HALF_A_COPY_MS;
    if (!atomic_load(&c->has_served)) return atomic_load(&c->newest_ms);
    /* Not its last change: the part that it has left may have taken back changes which it still has. */
    int64_t aside_ms = atomic_load(&c->aside_ms);
    return aside_ms ? aside_ms : atomic_load(&c->floor_ms);
}

static void connect(struct cluster *c)
{
    for (unsigned i = 0; i < c->seed_count; i++) {
        struct cluster_seed *seed = &c->seeds[i];
        if (seed->is_self || seed->link || c->now_us < seed->retry_us) continue;
        seed->retry_us = c->now_us + SEED_RETRY_US;
        seed->link = link_connect(c, seed->host, seed->port, seed);
        if (!seed->link) seek_try_ends(c, seed, EHOSTUNREACH);
    }
}

/* DNS may have given an old address that another node has by now, or this one. Then a seed is never reached,
 * and the seeds are counted wrongly. */
static void doubt_seeds(struct cluster *c)
{
    for (unsigned i = 0; i < c->seed_count; i++) {
        struct cluster_seed *seed = &c->seeds[i];
        if (c->now_us < seed->retry_us + ASK_AGAIN_US) continue;
        if (link_works(seed->link)) link_close(seed->link);
        seed->is_self = false;
    }
}

void seek_try_ends(struct cluster *c, struct cluster_seed *seed, int error)
{
    if (!error || !seed->silent_us) seed->silent_us = error ? c->now_us : 0;
    if (error && c->now_us > seed->silent_us + UNANSWERED_US)
        cluster_complain(
            c, "%s:%u of cluster-seeds cannot be reached (%s). Start that node, or correct cluster-seeds",
            seed->host, seed->port, strerror(error));
}

void seek_meeting_fails(struct cluster *c, int error)
{
    cluster_complain(c, "CLUSTER MEET has reached nobody (%s). Name that node's cluster-port, too",
                     strerror(error));
}

void seek_meet(struct cluster *c)
{
    for (struct letter *letter = inbox_take(&c->meetings), *next; letter; letter = next) {
        struct cluster_meeting *meeting = OWNER_OF(letter, struct cluster_meeting, letter);
        struct cluster_link *link = link_connect(c, meeting->host, meeting->port, NULL);
        if (link)
            link->is_meeting = true;
        else
            seek_meeting_fails(c, EHOSTUNREACH);
        next = letter->next;
        free(meeting);
    }
}

static unsigned count_seeds(const struct cluster *c)
{
    unsigned nodes = 1;
    for (unsigned i = 0; i < c->seed_count; i++) nodes += !c->seeds[i].is_self;
    return nodes;
}

bool seek_is_left_alone(const struct cluster *c)
{
    return c->was_voted && !member_any_but(&c->members, c->node);
}

bool seek_yields(const struct cluster_link *link, const struct members *theirs)
{
    struct cluster *c = link->cluster;
    bool yields = seek_is_left_alone(c) && member_any_but(theirs, link->node);
    if (yields) member_advance(&c->members, atomic_load(&c->replica), MEMBER_LOST);
    return yields;
}

static bool is_heard(const struct cluster *c, unsigned node)
{
    return node != c->node && c->votes[node].heard_us && c->now_us < c->votes[node].heard_us + SILENT_US;
}

/* Whom this node would have as founder; 0: others may still answer. */
static unsigned choose(const struct cluster *c)
{
    unsigned best = c->node, nodes = count_seeds(c), heard = 1;
    int64_t newest_ms = seek_newest_ms(c);
    for (unsigned node = 1; node < MEMBER_NODES; node++) {
        const struct cluster_vote *vote = &c->votes[node];
        if (!is_heard(c, node)) continue;
        if (vote->newest_ms == STILL_LOADS) return 0;
        heard++;
        if (vote->newest_ms < newest_ms || (vote->newest_ms == newest_ms && node > best)) continue;
        best = node;
        newest_ms = vote->newest_ms;
    }
    int64_t patience_us = heard >= nodes ? 0 : HEAR_US;
    return 2 * heard > nodes && c->now_us >= c->alone_us + patience_us ? best : 0;
}

/* More than half of the seeds want this node to begin one. */
static bool is_wanted(const struct cluster *c)
{
    unsigned wanted = 1;
    if (c->candidate != c->node) return false;
    for (unsigned node = 1; node < MEMBER_NODES; node++)
        wanted += is_heard(c, node) && c->votes[node].candidate == c->node;
    return 2 * wanted > count_seeds(c);
}

static void decide(struct cluster *c)
{
    /* Somebody still waits for this node's last process, so there is a cluster: nobody may begin one. */
    bool is_taken = c->taken_us && c->now_us < c->taken_us + SILENT_US && !MUTANT(founds_beside);
    if (!is_taken && c->candidate && c->now_us <= c->decided_us + STAY_US) return;
    unsigned candidate = is_taken ? 0 : choose(c);
    if (candidate != c->candidate) c->members.changes++; /* links tell it */
    c->candidate = candidate;
    c->decided_us = c->now_us;
}

static void complain(struct cluster *c)
{
    if (c->now_us > c->alone_us + COMPLAIN_US)
        cluster_complain(
            c, "No cluster is found, and less than half of cluster-seeds answer. To begin without those "
               "that are gone, start with cluster-seeds that name the others only");
}

/* The table has begun anew since this node's log was written: what it had changed has to keep its name. A
 * founder remembers what is changed for those who were members then, until they have returned. */
static void miss_lives(struct cluster *c, bool founds)
{
    uint16_t own = atomic_load(&c->logged_replica);
    if (own) member_miss(&c->members, own);
    for (unsigned node = 1; founds && node < MEMBER_NODES; node++)
        if (atomic_load(&c->nodes) >> node & 1) member_miss(&c->members, (uint16_t)(node * MEMBER_LIVES));
}

/* A newcomer has dropped frames: those behind them must not get in when it serves. False: some are left. */
static bool drop_frames(struct cluster *c)
{
    bool any = false;
    for (uint16_t r = 1; r < c->members.end; r++) any |= c->peers[r].next != NULL;
    if (any) copy_begin_anew(c);
    return !any;
}

void seek_step(struct cluster *c)
{
    bool seeks = c->life == CLUSTER_SEEKS;
    if (member_any_serves(&c->members)) {
        c->alone_us = 0;
        c->candidate = 0;
        if (seek_is_left_alone(c)) connect(c);
        if (!seeks) return;
        atomic_store(&c->is_forgotten,
                     c->members.of[member_last_life(&c->members, c->node)].state == MEMBER_GONE);
        cluster_say(c, CONFIG_LOG_NOTICE, "Joining the cluster");
        miss_lives(c, false);
        cluster_begin_life(c, CLUSTER_JOINS);
        return;
    }
    if (c->life == CLUSTER_REPLACED || atomic_load(&c->stop)) return;
    if (!c->alone_us) c->alone_us = c->now_us;
    if (seeks) doubt_seeds(c);
    if (seeks) connect(c);
    decide(c);
    if (seeks) complain(c);
    if (!is_wanted(c) || (c->life == CLUSTER_JOINS && !drop_frames(c))) return;
    if (seeks && atomic_load(&c->only_joins)) {
        cluster_complain(c,
                         "No node with data is found, though one was writing the archive. If it is gone for "
                         "good, start this node again: it restores the archive then");
        return;
    }
    c->was_voted = count_seeds(c) > 1;
    uint64_t lineage = atomic_load(&c->lineage);
    if (!atomic_load(&c->id)) atomic_store(&c->id, lineage ? lineage << 32 | (uint32_t)c->run : c->run);
    cluster_say(c, CONFIG_LOG_NOTICE,
                seeks ? "This node begins a cluster" : "Nobody serves: the cluster goes on from here");
    if (seeks) miss_lives(c, true);
    cluster_begin_life(c, CLUSTER_LIVES);
}
