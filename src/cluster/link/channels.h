/* The channels of a link, by which small messages pass large ones. A message's kind decides its channel.
 *
 *                      ┌─ CONTROL ── whole messages ───────────────┐
 *     link->out ─ kind ┼─ HOME ───── queue ─ a piece in each send ─┤                 ┌─ whole messages
 *     and frames       ├─ COMMANDS ─ queue ─ a piece in each send ─┼─ [ blocks ] ─ reader
 *                      ├─ LARGE ──── queue ─ what COMMANDS leaves ─┤                 └─ pieces, by channel
 *                      ├─ TUNNEL ─── queue ─ a piece in each send ─┤
 *                      └─ STREAM ─── queue ─ a piece in each send ─┘
 *
 * While nothing is queued, output of up to one piece is sent as it is. A *piece* is a head (message.h)
 * and the next bytes of one channel, wherever its messages begin and end. It has no checksum of its body,
 * because those messages have theirs.
 *
 * Order
 *  O1 The messages of one channel arrive in the order in which they were written.
 *  O2 A CONTROL message arrives before every message that was written after it.
 *  O3 A COMMANDS message arrives before every LARGE message that was written after it.
 *  O4 There is no other order. Busy channels share the link equally, with COMMANDS and LARGE as one.
 *
 * What depends on that
 *  CONTROL   Aliases come before their use, patterns before the commands and entries that follow them, and a
 *            home's lease before its entries. Acknowledgements (LINK_ACK, LINK_SYNCED, LINK_LEASE) and their
 *            requests name positions, so they may overtake anything. All of these messages must be short.
 *  HOME      Entries, copies, and the requests for them. A reply may overtake the entry that it shows, so a
 *            client that reads its node's replica waits for the index in that reply (forward/listing.c).
 *  COMMANDS  All of transit.h. Libraries come before the commands that call them, a request before its
 *            cancellation, and a change of a hot key before the reply to that write and before the next
 *            HOT_NEWS_ALIVE. Invalidations keep their place among the replies. A move names the index of the
 *            home log that it needs, and a client's writes are awaited by their position.
 *            A request or reply may overtake the frames of its causes, so it names them (forward/causes.c).
 *  LARGE     Large requests and replies, and what follows them for the same window (forward/forward.h).
 *  TUNNEL    The bytes of other links (tunnel.h).
 *  STREAM    Frames, with the LINK_BACKLOG before them and the gaps between them. Reports, and what refers
 *            to one: a report that ran ahead of a large frame would start a repair of the same value.
 *
 * Pure; one thread.
 * Tests: test/unit/cluster/link_channels_test.c, test/blackbox/cluster/slow_links_test.py. */
#ifndef WEFT_CLUSTER_LINK_CHANNELS_H
#define WEFT_CLUSTER_LINK_CHANNELS_H

#include "base/squeeze.h"
#include "cluster/link/message.h"
#include "io/io.h"

#define LINK_PIECE_BYTES  (64U << 10)
#define LINK_GREETING_MAX 512 /* bytes of a body, until the link is open */

enum link_channel {
    CHANNEL_CONTROL,
    CHANNEL_HOME,
    CHANNEL_COMMANDS,
    CHANNEL_LARGE,
    CHANNEL_TUNNEL,
    CHANNEL_STREAM,
    CHANNEL_COUNT
};

static inline enum link_channel link_channel_of(uint8_t kind)
{
    static const uint8_t channels[UINT8_MAX + 1] = {
        [LINK_HOME] = CHANNEL_HOME,

        [LINK_REQUESTS] = CHANNEL_COMMANDS,
        [LINK_REPLIES] = CHANNEL_COMMANDS,
        [LINK_HOT] = CHANNEL_COMMANDS,
        [LINK_SOURCES] = CHANNEL_COMMANDS,
        [LINK_MOVE] = CHANNEL_COMMANDS,
        [LINK_USED] = CHANNEL_COMMANDS,
        [LINK_RANKS] = CHANNEL_COMMANDS,
        [LINK_SETTINGS] = CHANNEL_COMMANDS,
        [LINK_EVENTS] = CHANNEL_COMMANDS,
        [LINK_LOAD_KEYS] = CHANNEL_COMMANDS,

        [LINK_LARGE_REQUESTS] = CHANNEL_LARGE,
        [LINK_LARGE_REPLIES] = CHANNEL_LARGE,
        [LINK_BACKUP] = CHANNEL_LARGE,

        [LINK_TUNNEL] = CHANNEL_TUNNEL,

        [LINK_FOLLOW] = CHANNEL_STREAM,
        [LINK_UNFOLLOW] = CHANNEL_STREAM,
        [LINK_BACKLOG] = CHANNEL_STREAM,
        [LINK_FRAME] = CHANNEL_STREAM,
        [LINK_PART_FRAME] = CHANNEL_STREAM,
        [LINK_GAP] = CHANNEL_STREAM,
        [LINK_REPORT] = CHANNEL_STREAM,
        [LINK_SUBSCRIBERS] = CHANNEL_STREAM,
        [LINK_PARCEL] = CHANNEL_STREAM,
        [LINK_REPAIRED] = CHANNEL_STREAM,
        [LINK_ECHO] = CHANNEL_STREAM,
        [LINK_ASK_ROUND] = CHANNEL_STREAM,
        [LINK_ROUND] = CHANNEL_STREAM,
        [LINK_TAKEN] = CHANNEL_STREAM,
    };
    return channels[kind];
}

/* The kind of the pieces of a channel other than CHANNEL_CONTROL. */
static inline enum link_message link_piece_kind(enum link_channel channel)
{
    return LINK_HOME_PIECE + (channel - CHANNEL_HOME);
}

/* The first `have` bytes of a message, which an earlier link has brought (partial.c). */
struct link_partial {
    struct message_head head;
    size_t have;      /* with the head; 0: there is none */
    uint8_t *message; /* only at the receiver */
};

/* ---- sending: queues.c ---- */

struct frame;

/* What waits to be sent in pieces. All zeros at first. Its writers bound it: see link_has_room(). */
struct link_queues {
    size_t bytes;        /* that wait, in all channels */
    size_t memory_bytes; /* without frames and loans, which their owners count */
    struct link_queue {
        struct link_run *first, *last;
        size_t bytes;
        struct message_head head;    /* of the piece that is being sent */
        struct link_partial partial; /* that the receiver has */
    } channels[CHANNEL_COUNT];
    struct link_run *sent; /* their last bytes are being sent */
    unsigned halvings;     /* of the size of a piece (pace.h) */
};

static inline size_t link_piece_bytes(const struct link_queues *queues)
{
    return LINK_PIECE_BYTES >> queues->halvings;
}

/* What is queued has to be sent. So frames and parcels are queued this much at a time, and the rest stays
 * with its owner, who can still drop it. */
static inline size_t link_batch_bytes(const struct link_queues *queues)
{
    return 2 * link_piece_bytes(queues);
}

/* Empties `messages`, which are whole: appends those of CHANNEL_CONTROL to `control`, and queues the others.
 * Long ones are not copied; the queues take the buffer's memory instead. False: no memory. */
bool link_queues_add(struct link_queues *queues, struct buffer *messages, struct buffer *control);
/* Queues a sealed frame, and takes the reference even if it fails. False: no memory. */
bool link_queues_add_frame(struct link_queues *queues, struct frame *frame);
/* Bytes that stay with their owner while they wait to be sent. */
struct link_loan {
    struct slice bytes;
    void *owner;
    void (*release)(void *owner);
};
/* Queues one message, whose body is `before` and the lent bytes and `after`. Takes the loan even if it fails.
 * False: no memory. */
bool link_queues_add_lent(struct link_queues *queues, enum link_message kind, struct slice before,
                          struct link_loan loan, struct slice after);
/* Takes a piece from each channel that has bytes, but from CHANNEL_STREAM only `with_stream`. Returns the
 * number of slices, at most LINK_PIECE_SLICES_MAX. They are valid until link_queues_end_send(). */
#define LINK_PIECE_SLICES_MAX (IO_SEND_SLICES_MAX - 1)
int link_queues_cut(struct link_queues *queues, bool with_stream, struct io_slice *slices);
void link_queues_end_send(struct link_queues *queues);
void link_queues_free(struct link_queues *queues);

/* ---- receiving: reader.c ---- */

/* A message or piece that has begun to arrive. */
struct link_input {
    struct message_head head;
    size_t have;      /* bytes of head and body */
    uint8_t *message; /* both; NULL for a piece */
};

/* Turns received bytes, which are not trusted, into messages. All zeros at first. */
struct link_reader {
    struct link_input outer, inner;            /* inner: out of compressed blocks */
    struct link_input channels[CHANNEL_COUNT]; /* out of pieces */
    uint64_t bytes[CHANNEL_COUNT];             /* of the pieces and whole messages that have begun */
    struct link_partial *partials;             /* by channel; a LINK_REST takes one. May be NULL */
    struct squeeze_reader decompressor;
    struct slice plain; /* the rest of the last block */
};

enum link_read {
    LINK_READ_MESSAGE,
    LINK_READ_ALL, /* `data` is used up */
    /* After these the reader can only be freed. */
    LINK_READ_DAMAGED,
    LINK_READ_MALFORMED,
    LINK_READ_TOO_LONG, /* for the memory, or for a link that is not open */
};

static inline bool link_reader_has_input(const struct link_reader *reader, struct slice data)
{
    return data.len || reader->plain.len;
}

/* Shortens `data` up to the end of the next message. That is malloc'ed with its head, and is the caller's.
 * Until the link is open, a message can only be whole, uncompressed and short. */
enum link_read link_reader_next(struct link_reader *reader, bool is_open, struct slice *data,
                                uint8_t **message);
size_t link_reader_frame_bytes(const struct link_reader *reader); /* so much of a frame has arrived, or 0 */
size_t link_reader_frame_len(const struct link_reader *reader);   /* the whole length of that frame, or 0 */
size_t link_reader_memory_bytes(const struct link_reader *reader);
void link_reader_free(struct link_reader *reader);

#endif
