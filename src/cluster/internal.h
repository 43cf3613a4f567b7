/* What the files of cluster/ share and nobody else includes. */
#ifndef WEFT_CLUSTER_INTERNAL_H
#define WEFT_CLUSTER_INTERNAL_H

#include "base/check.h"
#include "base/mutant.h"
#include "base/squeeze.h"
#include "cluster/cluster.h"

/* A frame of ours, as it is sent. */
struct cluster_kept {
    uint64_t number, epoch;
    uint64_t changes; /* in all frames before it */
    int64_t cut_us;
    char *message;
    size_t len;
};

/* Between nodes: head | body. An *out* link is the one that this node has made: its own frames go there;
 * whoever accepted it answers. */
enum message_kind {
    MESSAGE_HELLO = 1, /* out: version, run, node, nonce */
    MESSAGE_CHALLENGE, /* in: version, run, node, nonce, proof */
    MESSAGE_PROOF,     /* out */
    MESSAGE_WELCOME,   /* in: how many frames of the other one are here */
    MESSAGE_REFUSAL,   /* in: why, as text */
    MESSAGE_TABLE,     /* both: cluster, own replica, members */
    MESSAGE_FRAME,     /* out */
    MESSAGE_CONFIRM,   /* in: the last frame that was taken in; FROM_NOW_ON: what follows is wanted */
    MESSAGE_MARK,  /* out: the head of a frame without changes, which stands behind the frame of its number */
    MESSAGE_COPY,  /* out: partition, and which frames it has to have: { replica, number }* */
    MESSAGE_PIECE, /* out: partition, first | index << 1 | lacks keys << 2, records */
    MESSAGE_HAS,   /* out: how many frames of a replica: struct has */
    MESSAGE_RELAY, /* out: replica, one of those */
    MESSAGE_FOLLOWS, /* out: replica. The frames behind it are for this life of the other end, no other */
    MESSAGE_CHECK,   /* out: partition, enum cluster_check, and what that needs */
    MESSAGE_END,     /* out: of all pieces, and what may be in them: { replica, number }* */
    MESSAGE_CLOCK,   /* both, before each table: see clock.c */
    MESSAGE_BLOCK, /* out: compressed (base/squeeze.h), of other messages, which may go on in the next one */
};

/* Checksums are CRC32C. The head has its own: nobody waits for a length that was never sent. */
struct message_head {
    uint32_t len; /* of the body */
    uint8_t kind; /* enum message_kind */
    uint32_t body_sum, head_sum;
} __attribute__((packed));

/* A message is written to `out` between both calls. */
size_t message_begin(struct reply *out, enum message_kind kind);
void message_end(struct reply *out, size_t begun);

#define FROM_NOW_ON UINT64_MAX

struct has {
    uint64_t number;
    uint16_t replica;
    uint8_t kind;
} __attribute__((packed));
enum has_kind {
    HAS_FRAMES,
    HAS_WHAT,  /* the question */
    HAS_CLOSED /* all members that it knew had the same of it */
};

/* Of a MESSAGE_TABLE; the members follow. */
struct table_head {
    uint64_t cluster;   /* 0: it looks for one */
    int64_t newest_ms;  /* when its data was changed last; 0: it has none */
    uint16_t replica;   /* ... or which one it is */
    uint16_t candidate; /* the node that shall found one; 0: it has not decided */
} __attribute__((packed));

/* One that is arriving. */
struct message_part {
    struct message_head head;
    size_t have; /* bytes of head and body */
    uint8_t *body;
};

enum link_state { LINK_CONNECTS, LINK_GREETS, LINK_PROVES, LINK_IS_OPEN, LINK_ENDS };

struct cluster_link {
    struct cluster_link *next;
    struct cluster *cluster;
    struct io_conn *conn;
    struct cluster_seed *seed; /* through which it was made, or NULL */
    enum link_state state;
    bool is_out, is_meeting;
    uint16_t replica;       /* of the other end; 0: not known */
    unsigned node, version; /* the newest that both speak */
    uint16_t databases;
    uint64_t run;
    int64_t began_us, heard_us; /* heard: since then it is silent */
    uint8_t nonce[CLUSTER_NONCE], their_nonce[CLUSTER_NONCE];
    /* clock.c */
    int64_t proved_us; /* when this end gave its proof: no reading is older */
    bool has_reading;
    int64_t ahead_us; /* the other end's monotonic clock, at least */
    int64_t trip_us;  /* there and back: the shortest */
    /* what arrives */
    struct message_part outer, inner; /* inner: out of blocks */
    struct squeeze_reader reader;
    bool is_paused;
    /* what goes out: messages, then frames */
    struct reply out;
    char *sending; /* is io's */
    bool is_sending;
    struct slice rest[IO_SEND_SLICES_MAX]; /* of what is being sent: not compressed yet */
    int rest_count;
    struct squeeze_writer writer;
    struct message_head block_head; /* is io's, as the writer's block */
    bool has_told_taken, gave_pieces;
    struct bitmap256 brings;     /* partitions whose copy has begun to come this way */
    uint64_t sent, sending_from; /* frames: the last that was given to io, the first of those under way */
    uint16_t listener;           /* for whom frames are that go, or come: see MESSAGE_FOLLOWS */
    uint64_t told_table;         /* members.changes */
    uint64_t told_mark;          /* cluster.marks */
    int64_t told_us;
    struct span *span;     /* of its making, or of frames that are not confirmed yet; or NULL */
    uint64_t traced_frame; /* the last of these */
};

/* ---- link.c ---- */
struct cluster_link *link_connect(struct cluster *cluster, const char *host, uint16_t port,
                                  struct cluster_seed *seed);
void link_accept(struct cluster *cluster, io_socket socket);
void link_complete(struct cluster *cluster, const struct io_completion *completion);
void link_close(struct cluster_link *link);
/* 0: of nobody. One link of a kind is enough: an older one is closed. */
void link_set_replica(struct cluster_link *link, uint16_t replica);
void link_step(struct cluster_link *link); /* sends, looks at the time */
/* A message that the next link_step() sends; between both calls its body is written to link->out. */
size_t link_begin(struct cluster_link *link, enum message_kind kind);
void link_end(struct cluster_link *link, size_t begun);
bool link_compresses(const struct cluster_link *link);
bool link_has_births(const struct cluster_link *link); /* in its tables */
/* It is open, and the other end lives. */
static inline bool link_works(const struct cluster_link *link)
{
    return link && link->state == LINK_IS_OPEN;
}

/* ---- cluster.c ---- */
void cluster_say(struct cluster *cluster, enum config_log level, const char *format, ...)
    __attribute__((format(printf, 3, 4)));
/* Something that an operator has to mend, in a sentence that tells what to do. To be said as often as it is
 * met. */
void cluster_complain(struct cluster *cluster, const char *format, ...) __attribute__((format(printf, 2, 3)));
void trouble_step(struct cluster *cluster);
/* Shards look at all partitions: what they wait for may have happened. */
void cluster_look_everywhere(struct cluster *cluster);
/* A new life, which serves at once or joins. */
void cluster_begin_life(struct cluster *cluster, enum cluster_life life);
/* Another node's table: false: it is none, or another cluster's. */
bool cluster_take_table(struct cluster_link *link, const uint8_t *body, size_t len);
/* `body` is malloc'ed and becomes the cluster's; the frame begins `at` bytes behind its start. False: it is
 * none, or some before it are missing. */
bool cluster_take_frame(struct cluster *cluster, uint16_t replica, uint8_t *body, size_t at, size_t len);
bool cluster_take_mark(struct cluster *cluster, uint16_t replica, const uint8_t *body, size_t len);
void cluster_deliver(struct cluster *cluster, uint16_t partition, struct letter *letter,
                     enum place_letter kind);
/* All batches of a frame to their places. */
void cluster_deliver_frame(struct cluster *cluster, struct cluster_frame *frame);
/* The first frame of ours behind this number that is still kept, or NULL. Valid until the next one is cut. */
struct cluster_kept *cluster_kept_after(const struct cluster *cluster, uint64_t number);

/* ---- clock.c ---- */
void clock_begin(struct cluster *cluster);
void clock_step(struct cluster *cluster);
void clock_tell(struct cluster_link *link);
bool clock_take(struct cluster_link *link, const uint8_t *body, size_t len); /* false: it is no reading */

/* ---- order.c: frames after their causes ---- */
/* Of a frame that is being made: which frames of others are here, and perhaps not everywhere. */
void order_tell(const struct cluster *cluster, struct reply *out);
/* False: it is no such list. */
bool order_read(struct cluster_frame *frame, const uint8_t **at, size_t *len);
/* It has arrived, and is the last one of its replica. True: shards get it later, as a whole. */
bool order_take(struct cluster *cluster, struct cluster_frame *frame);
void order_step(struct cluster *cluster);
/* What arrives from now on is held back until all that came before is in, which is asked for here. */
bool order_begin(struct cluster *cluster);
/* This node joins anew: what has been held back goes to the places, as everything does now. */
void order_end(struct cluster *cluster);

/* ---- seek.c ---- */
bool seek_read_seeds(struct cluster *cluster, const struct config_text *text); /* false: they are wrong */
bool seek_is_left_alone(const struct cluster *c); /* it was chosen to begin a cluster, and nobody has come */
/* ... as they have begun the one of which this node tells: then this life is lost. */
bool seek_yields(const struct cluster_link *link, const struct members *theirs);
void seek_step(struct cluster *cluster);
/* One try for each CLUSTER MEET: the table that goes over the link tells the other node its cluster. */
void seek_meet(struct cluster *cluster);
void seek_meeting_fails(struct cluster *cluster, int error);
/* Through a seed: `error` 0: it has answered. */
void seek_try_ends(struct cluster *cluster, struct cluster_seed *seed, int error);
void seek_hear(struct cluster *cluster, unsigned node, const struct table_head *head);
int64_t
seek_newest_ms(const struct cluster *cluster); /* own data; 0: there is none; negative: not loaded yet */

/* ---- copy.c ---- */
void copy_begin(struct cluster *cluster);
/* The copy may not fit any more to what others have: it begins once more. */
void copy_begin_anew(struct cluster *cluster);
void copy_step(struct cluster *cluster);
void copy_take_want(struct cluster_link *link, const uint8_t *body, size_t len);
void copy_take_check(struct cluster_link *link, const uint8_t *body, size_t len);
void copy_take_end(struct cluster_link *link, const uint8_t *body, size_t len);
void copy_take_piece(struct cluster_link *link, const uint8_t *body, size_t len);
/* A link with this replica has ended: what was asked for may be lost. */
void copy_loses(struct cluster *cluster, uint16_t replica);
void copy_free(struct cluster *cluster);

/* ---- close.c ---- */
void close_step(struct cluster *cluster);
/* How much has this member of another one, who is out of reach? The answer sets peers[replica]. */
void close_ask(struct cluster *cluster, uint16_t member, uint16_t replica);
/* A member that is out of reach keeps so many lives of a node from being closed that their numbers run out,
 * or has long kept this node's changes from returning; *since_us: the last one waits since then. 0: none
 * does. */
uint16_t close_who_holds(const struct cluster *cluster, int64_t *since_us);
void close_forget(struct cluster *cluster, uint16_t replica); /* its number is another life's now */
void close_take_has(struct cluster_link *link, const uint8_t *body, size_t len);
void close_free(struct cluster *cluster);

#endif
