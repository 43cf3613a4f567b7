/* cluster: the actor that tells other nodes what this one has changed, and takes in what they tell.
 *
 *   shards ── lanes, cut into epochs (record/lane.h) ──▶ frames ── ring ── links ──▶ each other node
 *   shards ◀────── places, one for each partition ◀──────────── links ◀────────── each other node
 *
 * Every node sends its own changes to every other one, in its order, and nobody hands on what he has heard.
 * Who is a member, and which life of it: member.h. What a frame is: frame.h. How changes merge:
 * crdt/merge.h.
 *
 * **Horizon.** A change can be forgotten when everybody has it, and whatever still arrives anywhere was
 * made by somebody who had it. For that each frame carries two times:
 *
 *     time    Later frames have only later stamps. Shards stamp with no time before `floor_ms`, and say from
 *             which floor on they do (`turns`); the actor raises the floor, and looks at them.
 *     low     The least `time` that this node has taken in of all members. It is read before the epoch is
 *             cut: what a later frame brings was changed by somebody who held the partition after that.
 *
 * The horizon is the least `low` of all members. It stands while one of them is silent.
 *
 * **Clocks.** For deadlines, too, it is nowhere earlier than the floor. So nodes whose clocks differ agree
 * on what is dead: when the horizon has passed a deadline, nobody finds the key any more.
 * A node whose wall clock is far from those of most others goes by theirs (clock.c).
 *
 * **Founding** (seek.c). Nodes that find no cluster choose who begins one: who has the newest data. It
 * remembers what was changed until those who were members then have returned (cluster/rejoin/returns.h).
 *
 * **Joining** (copy.c). All members count the newcomer and send it frames, which it drops. Then it copies
 * one partition after the other from a member that has all that was dropped of it, and puts in what has
 * come since. Of a member that is out of reach it asks that one how much it has; from there on the member
 * sends when it returns. It serves when it could tell others all that it has copied, and begins anew when a
 * member is gone that may have told only the newcomer.
 *
 * **Closing** (close.c). Of a replica that is gone some members may have more than others. They keep its
 * frames up to the horizon; who has more sends them to who has less; then it counts no more.
 *
 * **Causal order** (order.c), if this node wants it (`consistency causal`). A frame is all that another node
 * has changed between two moments, so it begins and ends with states in which that node was. It says which
 * frames of others were there. They come first; and one shard puts in the whole frame while it has all
 * partitions. So whoever reads here, however many keys, sees a state that contains its causes.
 *
 * Bounds: unconfirmed frames are kept up to `cluster-backlog-size`, and one more of any size; then who is
 * furthest behind is no member any more, and has to join anew. Of what arrives ARRIVED_BYTES may wait for
 * shards, then links are not read; as much may wait for its causes, then links of those who have sent it are
 * not read.
 *
 * Threading: fields are grouped by who touches them. Tests: test/unit/cluster_*_test.c,
 * test/blackbox/cluster_test.py, the simulator. */
#ifndef WEFT_CLUSTER_CLUSTER_H
#define WEFT_CLUSTER_CLUSTER_H

#include <stdlib.h>

#include "base/bitmap.h"
#include "cluster/frame.h"
#include "cluster/member.h"
#include "config/config.h"
#include "io/tls/tls.h"
#include "store/replay/apply.h"
#include "store/replay/image.h"
#include "crdt/merge_copy.h"
#include "cluster/rejoin/returns.h"

/* ---- places: what waits for a partition ---- */

enum place_letter {
    PLACE_CHANGES, /* struct cluster_batch */
    PLACE_PIECE,   /* struct cluster_piece: of a copy that comes */
    PLACE_COPY,    /* struct cluster_copy: somebody wants one */
};

enum place_mode {
    PLACE_SERVES,
    PLACE_DROPS, /* changes that arrive: a copy that will be made has them */
    PLACE_HOLDS  /* ... until the copy is here */
};

/* Of a frame: a partition's changes. */
struct cluster_batch {
    struct letter letter;
    struct cluster_frame *frame;
    struct frame_batch changes;
    bool is_warm; /* the holder's: its keys have been fetched into the caches */
};

/* One that has arrived. */
struct cluster_frame {
    struct letter letter; /* to the shard that puts in whole frames */
    struct cluster_frame *next;
    struct frame_head head;
    uint8_t *body; /* what the batches refer to; the frame begins at `offset` */
    size_t len, offset;
    const uint8_t *heard; /* of others, before it was made (order.c) */
    uint32_t done;        /* batches, if one shard puts in all */
    uint16_t replica;
    _Atomic uint32_t left; /* batches that are not in yet; with 0 it is the actor's again */
    uint32_t count;
    struct cluster_batch batches[];
};

/* A partition on its way to a newcomer: records (record/record.h), or of what is unsettled
 * (crdt/merge_copy.h).
 */
enum cluster_check { CHECK_NONE, CHECK_SUMS, CHECK_KEYS, CHECK_ANSWER }; /* cluster/shard/peers_verify.c */
struct cluster_piece {
    struct letter letter;
    struct cluster_piece *next;
    uint32_t ticket;             /* of who asked */
    uint16_t partition, replica; /* of the other one */
    bool is_first, is_index, lacks_keys;
    uint8_t check; /* enum cluster_check: no part of a copy */
    size_t len, capacity;
    uint8_t bytes[];
};
#define PIECE_BYTES (64u << 10) /* about so many */

/* Somebody wants a partition: made by its holders, between other units. */
struct cluster_copy {
    struct letter letter;
    struct cluster_copy *next;
    uint32_t ticket;
    uint16_t partition, replica;
    bool has_begun, has_failed; /* failed: there was no memory */
    struct cluster *cluster;
    struct image image;
    struct merge_writer index;
    struct cluster_piece *piece; /* being filled */
};

/* Of what a partition holds, slot by slot, while its sequence is this (cluster/shard/peers_verify.c). */
struct cluster_sums {
    uint64_t sequence, cursor;
    int64_t since_us, until_ms;
    uint8_t db;
    bool is_done;
    uint32_t slots[PARTITION_SLOTS];
};

#define PLACE_STATE(mode, ticket) ((uint32_t)(ticket) << 2 | (uint32_t)(mode))

/* What the log has to know of the cluster, should all nodes end: as in struct cluster. */
struct cluster_standing {
    int64_t aside_ms;
    uint64_t nodes, lineage;
    int64_t since_ms; /* the cluster's time when one of both changed last, while it was not aside */
};

struct cluster_place {
    _Alignas(64) struct inbox inbox; /* from the actor */
    /* enum place_mode, and the ticket of the copy that was asked for last: PLACE_STATE(). The holder ends
     * HOLDS, the actor sets what it likes. */
    _Atomic uint32_t state;
    /* The partition's holder's: */
    struct letter *held; /* out of the inbox and not done, the oldest first */
    struct cluster_copy *copies;
    bool lacks_keys;         /* some were evicted, here or where it was copied from */
    bool was_copied;         /* since its last change */
    bool is_new;             /* ... here, and the node has not served since */
    bool has_heard;          /* its values were in a cluster when they were saved */
    _Atomic bool holds_back; /* new entries of streams, from somebody who may wait here */
    bool has_effects;        /* of the change that is put in: RECORD_EFFECT */
    bool has_failed; /* a piece of the copy that comes was bad, or no memory was left: it comes anew */
    struct merge merge;
    /* Each change needs what is above. */
    struct returns returns; /* from its last life */
    struct cluster_sums sums;
    struct cluster_standing standing; /* as the log has it: of partition 0 */
    bool awaits_closing;              /* some of its returns are news */
};

/* What is in its inbox goes behind what is `held`; returns where it begins there. By the holder. */
struct letter **place_take_letters(struct cluster_place *place);
/* All that has arrived of this replica is in. By the holder. */
bool place_has_all(const struct cluster_place *place, uint16_t replica);
static inline enum place_mode place_mode(const struct cluster_place *place)
{
    return (enum place_mode)(atomic_load(&place->state) & 3);
}

/* ---- the node's ---- */

struct cluster_host {
    void *context;
    struct spans *spans; /* NULL: nobody takes them (base/span.h) */
    uint64_t hash_seed;
    struct tls_context *tls_in, *tls_out; /* the cluster's; NULL: links are plain */
    /* Something waits in these partitions' places, and their bits are set in `arrived`. */
    void (*arrived)(void *context, const struct bitmap256 *partitions);
    void (*changed)(void *context); /* `serves` */
    /* Others have more of what this node has changed, or it has more of theirs: these shards wait for it. */
    void (*confirmed)(void *context, uint64_t shards);
    void (*say)(void *context, enum config_log level, const char *sentence);
};

struct cluster_turn {
    _Alignas(
        64) _Atomic int64_t since_ms; /* stamps of the turn that runs are not older; INT64_MAX: none runs */
    int64_t floor_ms;                 /* the shard's own: as it saw it last */
    _Atomic uint64_t changed;         /* the epoch of its last unit that has changed something */
};

/* A shard's, for cluster/shard/peers_verify.c. */
struct cluster_verifier {
    int64_t at_us; /* when it goes on; monotonic */
    unsigned next; /* partition */
    bool has_more; /* it wants to be woken then */
};

/* A member as INFO and CLUSTER show it; each field by itself is true. */
struct cluster_report {
    _Atomic uint8_t state; /* enum member_state */
    _Atomic bool is_linked, is_compressed;
    _Atomic int64_t trip_us; /* there and back */
    _Atomic bool is_closed;  /* it is gone, and all that the others have of it has arrived */
    _Atomic uint16_t port, client_port;
    _Atomic uint64_t host[MEMBER_HOST_MAX / 8];
    _Atomic uint64_t epoch; /* of this node, that it has, with all before */
    _Atomic uint32_t round;
    /* Epochs of its own: up to `has` all is in here; up to `arrived` something may be, that others may lack
     * (0: all have it). */
    _Atomic uint64_t has, arrived;
    _Atomic uint64_t behind_frames, behind_changes,
        behind_us; /* what it has not confirmed, and for how long */
};

/* What an operator has to mend (trouble.c). */
#define CLUSTER_TROUBLES 8
#define TROUBLE_TEXT     256
struct cluster_trouble {
    _Atomic uint32_t version; /* odd while `shown` changes */
    _Atomic uint64_t shown[TROUBLE_TEXT / 8];
    /* The actor's own: */
    char sentence[TROUBLE_TEXT];
    int64_t heard_us, said_us;
    bool is_shown;
};

enum cluster_life { CLUSTER_SEEKS, CLUSTER_JOINS, CLUSTER_LIVES, CLUSTER_REPLACED };
/* As times of data: half a copy is only better than nothing, and whole data of no known age than that. */
enum { CLUSTER_HALF_A_COPY_MS = 1, CLUSTER_UNDATED_MS };
#define CLUSTER_SEEDS_MAX 64
#define CLUSTER_NAME_MAX  256 /* of a host in DNS, with the NUL */
#define CLUSTER_NONCE     16

struct cluster_link;
struct cluster_kept;
struct cluster_want;
struct cluster_closing;

/* What this node knows of another replica. */
struct cluster_peer {
    struct cluster_link *out, *in;
    uint64_t birth;             /* of the life that all this is about, */
    uint32_t rounds;            /* ... and its round + 1 */
    int64_t retry_us;           /* when to connect again */
    int64_t counted_us;         /* since then this node waits for it */
    uint64_t confirmed;         /* frames of ours that it has taken in, or that were before its time */
    bool has_told;              /* ... as it has said itself: before that it gets none, and all are kept */
    uint64_t received, applied; /* frames of its own */
    uint64_t told;              /* ... that were confirmed, */
    int64_t told_us;            /* and when */
    bool asks;                  /* it waits for that */
    bool has_begun;             /* to send: whatever it changes from now on comes */
    bool is_reported;           /* ... or it is out of reach, and another member has told `received` */
    bool is_whole;              /* all its frames have come here, from its first one on */
    uint64_t awaited;           /* up to this frame its changes may be in the copy already */
    uint64_t causes;            /* ... others may have built upon them, in frames that are here */
    struct frame_head mark;     /* counts when the frame before it is in */
    uint64_t time, low, epoch;  /* of the last one that was applied */
    uint64_t news;              /* time of the last one that has arrived; 0: all have it */
    struct cluster_frame *first, *last; /* received: applied ones stay up to the horizon */
    struct cluster_frame *next;         /* the first that is not applied */
    struct cluster_frame *held;         /* ... whose causes are not here yet */
    bool is_counted;                    /* for the horizon */
};

struct cluster_seed {
    char host[CLUSTER_NAME_MAX];
    uint16_t port;
    struct cluster_link *link;
    int64_t retry_us, silent_us; /* silent: since then it does not answer; 0: it did */
    bool is_self;
};

/* CLUSTER MEET; malloc'ed. */
struct cluster_meeting {
    struct letter letter;
    char host[CLUSTER_NAME_MAX];
    uint16_t port;
};

/* What another node says while nobody serves (seek.c). */
struct cluster_vote {
    uint16_t candidate;
    int64_t newest_ms, heard_us;
};

/* Between what the zero of a node's wall clock lies (clock.c). */
struct cluster_clock {
    int64_t least_us, most_us;
    int64_t until_us; /* monotonic: then it counts no more */
};

struct cluster {
    /* Shards tell. */
    struct log_epochs epochs;
    struct log_lane lanes[LOG_LANES_MAX];
    _Atomic uint64_t lanes_used; /* a bit each */
    struct cluster_turn turns[LOG_LANES_MAX];
    struct cluster_verifier verifiers[LOG_LANES_MAX];
    struct inbox inbox;          /* struct cluster_piece, to be sent */
    _Atomic int64_t piece_bytes; /* that are on their way out */
    /* Shards look. */
    _Alignas(64) _Atomic int64_t floor_ms;
    _Atomic int64_t zero_us; /* the cluster's time, less the monotonic clock */
    int64_t skew_max_us;
    _Atomic uint64_t horizon;    /* time of stamps */
    _Atomic uint64_t arrived[4]; /* partitions in whose places something waits, a bit each */
    _Atomic uint64_t id;         /* the cluster's: its lineage, and half its founder's run; 0: none yet */
    _Atomic uint16_t replica;    /* that this node is; 0: it looks for its cluster */
    _Atomic uint16_t apart;      /* the same, while it goes on alone: no frames are made any more */
    _Atomic bool serves;         /* it has all data */
    _Atomic int64_t newest_ms; /* when this node's data was changed last, as it was loaded; 0: it has none */
    _Atomic int64_t
        aside_ms;           /* since then it is not in the main part: its data counts as no newer. 0: it is */
    _Atomic uint64_t nodes; /* that are members, or may return: a bit each. At first as the log has it */
    _Atomic uint32_t lineage; /* of the cluster in which it has served last, also by its log; 0: none */
    _Atomic uint16_t logged_replica; /* the last one that this node was, by its log */
    _Atomic bool
        awaits_closing;      /* shards: changes cannot return, as not all have the same of its old lives */
    _Atomic bool loaded;     /* shards: what this node has kept is here, and it may look for its cluster */
    _Atomic bool only_joins; /* ... it has nothing, and its archive says that another node has */
    _Atomic bool stop;
    const char *_Atomic claim;    /* the first command with COMMAND_CLAIMS that has run, */
    bool has_warned;              /* ... and the actor has said so */
    struct inbox whole;           /* frames, for shard 0 to put in as they are */
    struct letter *coming;        /* ... and those that it has taken out */
    _Atomic bool awaits_all;      /* ... for which it could not get all partitions: others let them be */
    struct cluster_place *places; /* PARTITION_COUNT */
    struct applier copied;        /* of copies that come: each partition's is its holder's */
    _Atomic uint64_t merged_changes, refused_changes; /* of others */
    /* Own ones of an earlier life: made again; not, as the others had changed the key later. */
    _Atomic uint64_t returned_changes, outdated_changes;
    _Atomic int64_t recalled_bytes;              /* ... while the log is played */
    _Atomic uint64_t copies_given, copies_taken; /* of all data */
    _Atomic uint64_t compared_partitions, differing_keys, mended_keys;
    _Atomic bool has_served;   /* what this node has is the cluster's, or older */
    _Atomic bool is_forgotten; /* the others do not remember what they have changed meanwhile */
    struct cluster_report reports[MEMBER_REPLICAS];
    _Atomic int64_t skews_ms[MEMBER_NODES]; /* of wall clocks, ahead of the cluster's time */
    _Atomic uint16_t horizon_holder;        /* the replica that is furthest behind */
    _Atomic uint64_t index_bytes;           /* remembered of changed keys */
    _Atomic uint64_t backlog_bytes;         /* kept for others */
    _Atomic uint64_t waiters;               /* shards that wait for confirmations, a bit each */
    _Atomic uint64_t seekers;               /* ... for what others have changed */
    struct cluster_trouble troubles[CLUSTER_TROUBLES];
    struct inbox meetings;
    _Atomic uint64_t forgets; /* nodes that somebody wants to be rid of, a bit each */

    /* The actor's own. */
    struct io *io;
    struct cluster_host host;
    unsigned node;
    uint16_t databases;
    int64_t backlog_max;
    enum config_join join;
    enum config_compression compression;
    bool is_causal; /* `consistency` */
    enum { ORDER_NONE, ORDER_SOON, ORDER_KEPT } order;
    struct slice secret;   /* malloc'ed */
    struct member address; /* of this node, as others reach it; the host may be empty */
    uint64_t run;          /* this process's */
    enum cluster_life life;
    struct members members;
    uint64_t reported; /* members.changes */
    struct cluster_peer peers[MEMBER_REPLICAS];
    struct cluster_seed seeds[CLUSTER_SEEDS_MAX];
    unsigned seed_count, candidate; /* who shall found a cluster, as this node sees it; 0: not decided */
    struct cluster_vote votes[MEMBER_NODES];
    struct cluster_clock clocks[MEMBER_NODES];
    int64_t compared_us; /* these; 0: there is news */
    int64_t alone_us;    /* since then nobody serves */
    int64_t decided_us;
    bool was_voted;                   /* founder, by others */
    int64_t forgets_us[MEMBER_NODES]; /* CLUSTER FORGET: a node that seemed to live may return until then */
    int64_t taken_us;                 /* when another node said that a process with this number is linked */
    struct io_listener *listener;
    struct cluster_link *links;
    uint64_t refused_seen;                /* of refused_changes */
    unsigned strangers;                   /* links that have not proved anything yet */
    int64_t now_us, stops_us, weighed_us; /* monotonic */
    int64_t full_us;                      /* since then the index is too large, */
    uint64_t weighed;                     /* ... and members.changes is this */
    uint64_t shared_horizon; /* alone, it has raised the horizon from here to make room; 0: it has not */
    bool is_over;
    /* frames of this node */
    struct frame_sorter sorter;
    struct cluster_kept *ring; /* that somebody has not confirmed: ring_first … number */
    uint64_t ring_first, number;
    uint64_t changes;             /* in all frames */
    size_t ring_room, ring_bytes; /* room: a power of two */
    uint64_t largest;          /* of these, since the last such has gone: it does not count for the bound */
    int64_t ring_full_us;      /* since when; 0: it is not */
    uint64_t asking;           /* the last frame that asked to be confirmed at once */
    uint64_t cutting;          /* the epoch that is being cut; 0: none */
    uint64_t taken, told;      /* ... was cut last; all up to this one is in frames, if anybody listens */
    uint64_t changed;          /* ... had changes, and was cut last */
    struct frame_head head;    /* ... and what its frame begins with */
    struct frame_head mark;    /* the same without changes: it is told, and not kept */
    uint64_t marks;            /* how many there were */
    struct log_chunks units;   /* taken, and in no frame yet */
    uint64_t time, busy_until; /* promised; up to there something of this node may be unsettled, */
    uint64_t heard_until;      /* ... or of others, who wait until this one says that it has it */
    uint64_t passed;           /* the horizon, if nobody were lost */
    int64_t flushed_us;        /* when changes were taken last */
    uint64_t born_number;      /* frames of earlier lives */
    int64_t born_floor_ms;     /* turns with a later floor know that they have ended */
    int64_t born_us;           /* when this life began */
    int64_t cut_us, active_us; /* when the last frame was made; when somebody changed something */
    int64_t raised_us;         /* when the floor rose by itself */
    size_t arrived_bytes;      /* of others, not applied yet */
    size_t held_bytes;         /* ... as their causes are not here */
    /* copies */
    struct cluster_want *wants;                 /* of others, until this node has all that they need */
    struct cluster_piece *pieces, *pieces_last; /* to be sent */
    uint16_t source;                            /* whom this node copies from; 0: nobody yet */
    int64_t source_us, asked_us;                /* when it was in reach; when members were asked */
    struct bitmap256 asked;                     /* partitions, since the link with it works */
    uint32_t ticket;                            /* of the last one; pieces with older ones come too late */
    bool is_torn;                               /* parts of the own data are gone */
    bool has_asked_end, has_end;                /* all pieces are here, and what may be in them is known */
    struct cluster_closing *closing;            /* replicas that are gone */
};

/* Before any shard runs. `places` are initialized. NULL: no memory, or the configuration is wrong: `error`.
 * */
struct cluster *cluster_create(const struct cluster_host *host, struct io *io, const struct config *config,
                               struct partition *const *partitions, char *error, size_t error_len);
void cluster_destroy(struct cluster *cluster); /* it has ended */

/* The actor's turn, in two halves as a shard's (shard/shard.h). False: it has ended. */
int64_t cluster_lie_down(struct cluster *cluster);
bool cluster_get_up(struct cluster *cluster, int64_t until_us);
void cluster_run(void *cluster);
/* Any thread, while it holds no partition: there is something to do. */
void cluster_wake(struct cluster *cluster);

/* ---- for shards ---- */

/* What this node goes by, when its clocks say so. Any thread. */
static inline int64_t cluster_time_us(const struct cluster *cluster, int64_t wall_us, int64_t monotonic_us)
{
    int64_t agreed_us = monotonic_us + atomic_load(&cluster->zero_us);
    return llabs(wall_us - agreed_us) <= cluster->skew_max_us ? wall_us : agreed_us;
}
/* A turn begins: stamps are not older than what is returned. `open_ms`: ... than that, of units that have not
 * ended with their turn; INT64_MAX: there are none. */
static inline int64_t cluster_turn_begins(struct cluster *cluster, unsigned lane, int64_t open_ms)
{
    struct cluster_turn *turn = &cluster->turns[lane];
    bool is_open = open_ms != INT64_MAX;
    atomic_store(&turn->since_ms, is_open ? open_ms : turn->floor_ms); /* first: one of both sees the other */
    turn->floor_ms = atomic_load(&cluster->floor_ms);
    if (!is_open) atomic_store_explicit(&turn->since_ms, turn->floor_ms, memory_order_release);
    return turn->floor_ms;
}
static inline void cluster_turn_ends(struct cluster *cluster, unsigned lane, int64_t open_ms)
{
    atomic_store_explicit(&cluster->turns[lane].since_ms, open_ms, memory_order_release);
}
/* Of a cluster's id: one that is begun anew from its data keeps it. Never 0. */
static inline uint32_t cluster_lineage(uint64_t id)
{
    return (uint32_t)(id >> 32) | 1;
}
static inline bool cluster_report_lives(const struct cluster *cluster, uint16_t replica)
{
    uint8_t state = atomic_load_explicit(&cluster->reports[replica].state, memory_order_acquire);
    return state == MEMBER_JOINS || state == MEMBER_SERVES;
}
/* False: there is none at this place (of CLUSTER_TROUBLES) now. Any thread. */
bool cluster_trouble(const struct cluster *cluster, int index, char sentence[TROUBLE_TEXT]);
void cluster_report_host(const struct cluster_report *report, char host[MEMBER_HOST_MAX]);
/* A piece is full, or the copy's last. */
void cluster_send_piece(struct cluster *cluster, struct cluster_piece *piece);
void cluster_free_piece(struct cluster *cluster, struct cluster_piece *piece);
/* A batch is in: its memory is the actor's again. */
static inline void cluster_batch_done(struct cluster *cluster, unsigned lane, struct cluster_batch *batch)
{
    bool asks = batch->frame->head.asks || atomic_load_explicit(&cluster->seekers, memory_order_relaxed);
    bool is_last = atomic_fetch_sub_explicit(&batch->frame->left, 1, memory_order_release) == 1;
    cluster->lanes[lane].wakes |= is_last && asks; /* somebody waits for it */
}

#endif
