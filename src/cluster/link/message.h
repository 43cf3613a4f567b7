/* The messages of a link (membership/protocol.h). Each has a head and a body. Numbers without a width are
 * varints.
 *
 * A new kind needs a new protocol version, and a channel in channels.h unless it is short and may overtake
 * all others.
 *
 * Origins are named by the sender's aliases (u16), which LINK_ORIGINS introduces first. */
#ifndef WEFT_CLUSTER_LINK_MESSAGE_H
#define WEFT_CLUSTER_LINK_MESSAGE_H

#include "crdt/lattice/codec.h"

/* The head, and the kinds up to REFUSAL, are the same in all versions. */
enum link_message {
    LINK_HELLO = 1,   /* greeting (link.c) */
    LINK_CHALLENGE,   /* greeting | proofs */
    LINK_PROOF,       /* proof */
    LINK_REFUSAL = 5, /* text */
    LINK_BLOCK = 32,  /* other messages, compressed (base/squeeze.h); they may go on in the next block */
    LINK_CLOCK,       /* a reading (clock.c) */
    LINK_GOSSIP,      /* state u8 | member table */
    LINK_FOLLOW = 36, /* alias | position | received: send the frames after it, and the reports */
    LINK_UNFOLLOW,    /* alias */
    LINK_FRAME,       /* stream/frame.h */
    LINK_GAP,         /* alias | position | last message: no frames up to it will come */
    LINK_REPORT,      /* stream/vectors.h */
    LINK_ASK,         /* position: acknowledge the sender's frames up to it without delay */
    LINK_ACK,         /* position: the receiver's frames up to it are complete */
    LINK_PARCEL,      /* kind u8 | partition u8 | exchange | bytes (repair/parcel.h) */
    LINK_REPAIRED,    /* the sender has ended a repair from the receiver */
    LINK_SUBSCRIBERS, /* stream/subscribers.c */
    LINK_ASK_ROUND,   /* question: begin a report without delay */
    LINK_ROUND,       /* question | round | is catching up u8: the first report that begins after it */
    LINK_PART_FRAME,  /* the partitions whose changes are left out, 32 bytes | frame */
    LINK_TAKEN,       /* round | partitions, 32 bytes: the sender has stored what that report has sealed */
    LINK_REQUESTS,    /* lane u8 | forwarded commands (transit.h, forward/internal.h) */
    LINK_REPLIES,     /* lane u8 | their replies */
    LINK_CLAIMS,      /* hash u64 | key, for each sample (home/claims.h) */
    LINK_HOT,         /* hot/subscriptions.h */
    LINK_SOURCES,     /* function libraries or scripts (shard/sources.c) */
    LINK_LEASE,       /* home/lease/lease.h */
    LINK_HOME,        /* home/internal.h */
    LINK_PATTERNS,    /* home/settings.h */
    LINK_MOVE,        /* home/shard/move.h */
    LINK_ASK_SYNC,    /* stream/wal_sync.h */
    LINK_SYNCED,      /* position | home term u64 | home index */
    LINK_BACKLOG,     /* alias | position: the frames up to it are older than the receiver's LINK_FOLLOW */
    LINK_HOME_PIECE,  /* the next bytes of a channel (channels.h) */
    LINK_COMMANDS_PIECE,
    LINK_LARGE_PIECE,
    LINK_TUNNEL_PIECE,
    LINK_STREAM_PIECE,
    LINK_LARGE_REQUESTS, /* as LINK_REQUESTS and LINK_REPLIES, on a channel of their own */
    LINK_LARGE_REPLIES,
    LINK_HOLD,      /* u8: 1 asks the receiver to send nothing on CHANNEL_STREAM, until a 0 follows */
    LINK_CONDITION, /* condition.h */
    LINK_TUNNEL,    /* tunnel.h */
    LINK_EVICTION,  /* eviction/sharing.h */
    LINK_USED,
    LINK_ORIGINS, /* alias | dots may contain it u8 | origin u64, for each alias that is new or has changed */
    LINK_SECRETS, /* secrets.h */
    LINK_SENTINEL,   /* sentinel_ports.h */
    LINK_SETTINGS,   /* settings/settings.h */
    LINK_BACKUP,     /* backup/backup.h */
    LINK_WHOLENESS,  /* wholeness/partitions.c */
    LINK_PUBLISHED,  /* stream/missed.h */
    LINK_RANKS,      /* eviction/ranks.h */
    LINK_ASK_EVENTS, /* events/events.h */
    LINK_EVENTS,
    LINK_FENCE,   /* stream/fences.h */
    LINK_BARRIER, /* barrier/barrier.h */
    LINK_LOAD_KEYS,
    LINK_ADMISSION, /* admission.h */
    LINK_DEPARTURE, /* departure/departure.h */
    LINK_RESUME,    /* resume.h */
    LINK_RECEIVED,
    LINK_ECHO,    /* repair/echo.c */
    LINK_PARTIAL, /* partial.c */
    LINK_REST,
    LINK_PARCELS_RESUME, /* repair/route.c */
    LINK_PARCELS_RECEIVED,
    LINK_REPAIRING, /* stream/withheld.c */
    LINK_CREDIT,    /* stream/credit.c */
};

/* A short iteration (protocols.h) is enough for these. */
static inline bool link_message_carries_requests(uint8_t kind)
{
    return kind == LINK_REQUESTS || kind == LINK_REPLIES || kind == LINK_RECEIVED || kind == LINK_HOME ||
           kind == LINK_LEASE;
}

/* Checksums are CRC32C. The head has its own, so that nobody waits for a length that was never sent. */
struct message_head {
    uint32_t len; /* of the body */
    uint8_t kind;
    uint32_t body_sum, head_sum;
} __attribute__((packed));

/* The body is appended to `out` between these two. */
size_t link_message_begin(struct buffer *out, enum link_message kind);
void link_message_end(struct buffer *out, size_t begun);
/* Fills in the head in front of a body. */
void link_message_seal(uint8_t *message, size_t len, enum link_message kind);
void link_message_set_kind(uint8_t *message, enum link_message kind); /* it is sealed, and stays so */
struct message_head link_message_head(enum link_message kind, struct slice body);
struct message_head link_message_head_of_parts(enum link_message kind, const struct slice *parts,
                                               size_t count);
struct message_head link_piece_head(enum link_message kind, uint32_t len); /* its `body_sum` is 0 */
bool link_message_head_is_sound(const struct message_head *head);

static inline void write_alias(struct buffer *out, uint16_t alias)
{
    buffer_append(out, &alias, sizeof alias);
}

uint16_t read_alias(struct reader *reader);

/* A peer's aliases, where they name streams. Such an origin gets an alias here only when it is named. */
struct stream_names {
    struct origins *origins;
    uint32_t count;
    struct stream_name {
        uint64_t origin; /* 0: the peer has not introduced it */
        uint16_t alias;  /* this node's; 0: it has to be looked up */
    } *of;
};

/* Reads a peer's alias, and rewrites it in place, like a dot. */
uint16_t localize_alias(struct reader *reader, struct stream_names *names);

#endif
