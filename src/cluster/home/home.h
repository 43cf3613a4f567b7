/* Home keys: what the cluster thread shares with the shards. docs/internals/design-cluster.md says why.
 *
 *       the home                                             every other member
 *     shards ─ entries ─▶ cluster thread ─ stream, or copy ─▶ cluster thread ─▶ shard 0 applies them
 *       ▲                   │ ring, lease ◀─ acknowledgements ─ ring, lease
 *       └──── committed ────┘
 *
 * Atomic operations on the home keys (store/home.h) form the *entries* of the home log (shard/log.h). A
 * follower asks the home for what comes after its own newest entry. It gets a stream if the home's ring has
 * that entry. If its last entries were never committed, it first gets a *patch* with the keys that they have
 * changed. Failing that, it gets a copy of all keys. lease/lease.h decides who the home is and what is
 * committed.
 *
 * Invariants
 *  E1 Two nodes with the same mark have the same home keys, once they have applied what they received.
 *  E2 A node takes entries only while its own shards cannot add any, so its log never forks.
 *  E3 A reply is sent only if the entry that it shows is committed, and it ran while the lease held.
 *  E4 A follower keeps its keys and its mark until a patch or copy is complete, also on disk.
 *  E5 What the node's disk claims (disk.c) is true before any peer hears of it.
 *  E6 A node publishes the events of committed entries only, in their order. If it skips any, it first closes
 *     the subscribers that may be owed them.
 *
 * Bounds: the ring has a quarter of `cluster-backlog-size`, or all of it and two windows for entries that are
 * uncommitted or on their way. Commands wait while HOME_WINDOW_BYTES are not committed, and so much may be
 * on its way to a follower.
 *
 * Tests: test/blackbox/home/home_test.py, test/blackbox/home/home_recovery_test.py, the simulator. */
#ifndef WEFT_CLUSTER_HOME_HOME_H
#define WEFT_CLUSTER_HOME_HOME_H

#include <stdlib.h>

#include "base/inbox.h"
#include "base/notice.h"
#include "cluster/home/view.h"
#include "cluster/home/lease/lease.h"
#include "command/home_keys.h"
#include "io/mutex.h"
#include "persist/wal/home_entry.h"
#include "record/lane.h"

#define HOME_WINDOW_BYTES (8 << 20)
#define HOME_PARTS_BYTES  (1 << 20) /* of a copy, between shard 0 and the link */

/* ---- letters between the cluster thread and the shards ---- */

enum home_letter_kind {
    /* Both ways. Those of a copy that this node makes have `node` and `copy`. */
    HOME_ENTRY,     /* mark, bytes: an entry */
    HOME_COPY_PART, /* bytes: change records */
    HOME_COPY_END,  /* mark, bytes: an entry with settings and without records */
    /* To shard 0. */
    HOME_COPY_BEGIN,
    HOME_PATCH_BEGIN, /* its parts and its end are those of a copy */
    HOME_COPY_FILE,   /* a part that is in a file (stage.c). It reaches shard 0 only if that was unreadable */
    HOME_OPEN,        /* mark: of the term's first entry. Shards may then add more */
    HOME_VOTERS,      /* mark: only its term and voters */
    HOME_DETACH,      /* the mark loses its voters */
    HOME_CLOSE,       /* answered by `closings` */
    HOME_MAKE_COPY,   /* node, copy */
    HOME_MAKE_PATCH,  /* node, copy, bytes: { keyspace u8 | name }*. Its first part is empty */
    HOME_CANCEL_COPY, /* node */
    HOME_EVENTS,      /* bytes: the events of committed entries, up to the index in `mark` */
    /* From shard 0. */
    HOME_COPY_FAILED, /* node, copy */
};

struct home_letter {
    struct letter letter;
    _Atomic uint32_t references; /* an entry can be in the ring and on its way to shard 0 */
    unsigned node;
    uint64_t copy;
    struct home_mark mark;
    uint64_t bytes_before; /* the ring's: in all earlier entries */
    size_t len;
    size_t events_len; /* an entry's events follow its `len` bytes. They are not stored */
    char bytes[];
};

/* With one reference, and with `head` and `body` as its bytes. NULL: no memory. */
struct home_letter *home_letter_create(enum home_letter_kind kind, struct slice head, struct slice body);
struct home_letter *home_letter_create_entry(struct slice head, struct slice body, struct slice events);
void home_letter_release(struct home_letter *letter);
void home_letters_release(struct letter *first); /* a list */

static inline struct home_letter *home_letter_of(struct letter *letter)
{
    return OWNER_OF(letter, struct home_letter, letter);
}

static inline struct slice home_letter_bytes(const struct home_letter *letter)
{
    return (struct slice){letter->bytes, letter->len};
}

static inline struct slice home_letter_events(const struct home_letter *letter)
{
    return (struct slice){letter->bytes + letter->len, letter->events_len};
}

/* ---- events: an entry's keyspace events and pub/sub messages, in their order ----
 *
 *     event   kind u8 | database u8 | name, with a zero byte and with its length | text, with its length */

/* A lower kind is a keyspace event, and the number of its class's bit. Its text is the key. */
enum home_event_kind {
    HOME_NOLOOP = 26,   /* it is not published, and says who has made some records (shard/noloop.c) */
    HOME_LOST_MESSAGES, /* stands for all events of an entry that has had messages, or may have */
    HOME_SHARD_MESSAGE, /* the name is the channel */
    HOME_MESSAGE,
    HOME_HAS_MESSAGES, /* the first event of an entry with messages. Its text is a token of their causes */
    HOME_LOST_EVENTS,  /* stands for keyspace events that are not known */
};
#define HOME_MESSAGES_LOST SLICE("\x1b\0\1\0\0")
#define HOME_EVENTS_LOST   SLICE("\x1f\0\1\0\0")

struct home_event {
    uint8_t kind, db;
    struct slice name, text; /* a name that was read is followed by a zero byte */
};

void home_event_write(struct buffer *out, const struct home_event *event);
bool home_event_read(struct reader *reader, struct home_event *event); /* false: it is malformed */

static inline bool home_letter_has_messages(const struct home_letter *entry)
{
    const struct slice events = home_letter_events(entry);
    return events.len && (*events.ptr == HOME_HAS_MESSAGES || *events.ptr == HOME_LOST_MESSAGES);
}

/* ---- shared state ---- */

struct home_work;

/* A state of the home keys that the shards have given to the WAL. */
struct home_logged {
    struct home_mark mark;
    uint64_t epoch;  /* of the WAL, with which it is durable */
    uint64_t serial; /* orders these states; 0: there is none */
};

/* The newest such state, and the last one of an earlier epoch. */
struct home_logged_pair {
    struct home_logged earlier, newest;
};

/* When the WAL is synced. */
enum home_syncing { HOME_SYNCS_NEVER, HOME_SYNCS_SOON, HOME_SYNCS_ALWAYS };

struct home_shared {
    /* From the shards. */
    alignas(64) struct inbox to_thread;
    _Atomic uint64_t reply_waiters; /* shards that hold replies back */
    _Atomic uint32_t closings;      /* of HOME_CLOSE; after the last entry has been sent */
    _Atomic uint32_t breaks;        /* the keys no longer match any mark, for lack of memory or a bad entry */
    _Atomic uint64_t queued_bytes;  /* of sealed entries that the cluster thread has not taken yet */
    _Atomic uint64_t letters_done;
    _Atomic bool is_loaded; /* `loaded` is valid */
    struct home_mark loaded;
    _Atomic int64_t lingers_until_us; /* a home that stops takes forwarded commands until then */
    _Atomic bool wants_home, is_witness, is_stopping, hands_over, wants_events;
    _Atomic uint64_t
        applied; /* the index up to which shard 0 has applied entries, and given them to the WAL */
    _Atomic uint64_t applied_term; /* of that entry. Set after `applied` */
    struct io_mutex logged_lock;   /* for writers */
    _Atomic uint64_t logged[NOTICE_WORDS(struct home_logged_pair)];
    /* From shard 0. */
    _Atomic enum home_syncing syncing;
    _Atomic int64_t spare_bytes; /* of memory, for a copy beside the keys */
    bool has_own_data;           /* it has loaded all that its data directory had, and nothing else */

    /* To shard 0. */
    alignas(64) struct inbox to_shard;
    _Atomic uint64_t letters_sent;
    _Atomic uint64_t stop_letters; /* 1 + the letters to carry out before a stop; 0: not known yet */
    _Atomic int64_t unapplied_bytes;
    _Atomic int64_t part_bytes[ORIGIN_NODES]; /* of copies that wait for their link */
    _Atomic uint64_t announced, last_message; /* as in struct home_ring */
    _Atomic uint64_t event_letters;           /* HOME_EVENTS that shard 0 has not finished */
    _Atomic uint64_t delivered;               /* from shard 0: the index in the last one that it has */
    _Atomic bool may_lack_entries;            /* of the term that opens; see struct lease_status */

    /* For replies. The last two belong to `commit_term`, which is 0 while they are reset. */
    alignas(64) _Atomic uint64_t leading_term; /* in which more may be committed; 0: none */
    _Atomic uint64_t commit_term, committed;
    _Atomic int64_t serves_until_us;
    _Atomic uint32_t commit_round; /* rises after any of these has changed */

    /* Read in every iteration, and seldom written. */
    alignas(64) _Atomic uint64_t serving_term; /* of the home that takes commands; 0: none is known */
    _Atomic bool is_unheard;                   /* lease_status.is_unheard */
    _Atomic bool hears_majority;               /* of the voters, so they may elect a home */
    _Atomic bool is_stale;                     /* staleness.c */
    _Atomic bool is_congested;                 /* too much is not committed */
    _Atomic bool cannot_commit;                /* the home of `serving_term` says so (commits.c) */
    _Atomic bool delays_stop;                  /* another voter can take over from this node, and has not */
    _Atomic bool is_last_copy;                 /* it is the home, and no follower has caught up with it yet */
    _Atomic uint32_t keys_version;
    struct io_mutex keys_lock;
    struct home_keys *keys; /* a reference, or NULL */

    /* For INFO. */
    alignas(64) _Atomic uint64_t voters, index, ring_bytes, copies_made, copies_taken, repeated_waits;
    _Atomic uint64_t indexes[ORIGIN_NODES]; /* at the home: what each follower has */
    _Atomic bool may_vote, is_used;         /* the latter: the cluster has or wants home keys */

    _Atomic uint64_t changes; /* from one serving term to another */
    _Atomic uint64_t patches_taken;
    _Atomic uint64_t losses; /* elections that this node has won after a majority had lost its state */
    _Atomic int64_t loss_us; /* monotonic: the last of them; 0: none */
    struct home_view view;   /* home_patterns() reads it */
    _Atomic uint32_t shard_keys_versions[LOG_LANES_MAX]; /* that each shard uses */

    struct home_store *store; /* see its locks */
    struct home_work *work;   /* cluster/home/shard/service.h */
};

/* Up to this index, messages are in the inboxes of this node's subscribers, or those are being closed. */
static inline uint64_t home_delivered_index(const struct home_shared *home)
{
    const uint64_t announced = atomic_load(&home->announced); /* first: its letters are counted by then */
    return atomic_load(&home->event_letters) ? atomic_load(&home->delivered) : announced;
}

/* Any thread. The shards use these patterns from their next iteration on. Takes the reference. */
void home_publish_keys(struct home_shared *home, struct home_keys *keys);
struct home_keys *home_current_keys(struct home_shared *home); /* a reference, or NULL */

/* ---- the cluster thread ---- */

struct cluster_thread;

/* The term and index of the newest entry that the shards have applied, or made. */
struct home_mark home_applied_mark(const struct cluster_thread *t);
/* Once, before the member table is saved. `table_origin` is the start that wrote the loaded table, or 0. */
void home_disk_load(struct cluster_thread *t, uint64_t table_origin);

#endif
