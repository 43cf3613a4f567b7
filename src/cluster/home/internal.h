/* The cluster thread's own state for home keys. See home.h. */
#ifndef WEFT_CLUSTER_HOME_INTERNAL_H
#define WEFT_CLUSTER_HOME_INTERNAL_H

#include "cluster/internal.h"
#include "persist/wal/folder.h"
#include "io/spill.h"

/* LINK_HOME: kind u8 | request | the rest. A follower numbers its requests, and ignores old answers. */
enum home_message {
    MESSAGE_FOLLOW,  /* term u64 | mark | [ { keyspace u8 | key }*, with their length ]: send what comes after
                        the mark. Keys ask for a patch */
    MESSAGE_CREDIT,  /* bytes: the follower has made room for so much of the request's answers */
    MESSAGE_ENTRIES, /* the index that all members have | the committed one | the newest one when the
                        request came | { entry | its events }* */
    MESSAGE_COPY_BEGIN,
    MESSAGE_COPY_PART, /* change records */
    MESSAGE_COPY_END,  /* the ring's `last_event` | its `last_message` | an entry */
    MESSAGE_HAND_OVER, /* a term in place of the request: its home should choose a successor */
    MESSAGE_DIVERGED,  /* mark: the home lacks the request's entry. This is its last one that may be shared */
    MESSAGE_PATCH_BEGIN, /* the parts and the end of a copy follow */
    MESSAGE_RESUME,      /* bytes that the follower has received of a copy: send the rest over this link */
    MESSAGE_CANNOT_RESUME,
};

/* The newest entries, without a gap. */
struct home_ring {
    struct home_letter **entries;
    size_t first, count, capacity;
    struct home_mark base; /* the one before the first */
    struct home_mark newest;
    uint64_t bytes_ever;
    uint64_t announced;    /* the index up to which events.c is done with them */
    uint64_t loaded;       /* ... up to which they come from this node's disk, without their events */
    uint64_t last_event;   /* no entry after this index has events */
    uint64_t last_message; /* ... has messages */
    uint64_t history;      /* an earlier process of this node may have delivered the messages up to here */
};

struct home_letters {
    struct letter *first, *last;
};

enum stream_state {
    STREAM_NONE,
    STREAM_ASKED,
    STREAM_DIVERGED,
    STREAM_BEGINS_PATCH,
    STREAM_PATCHES,
    STREAM_BEGINS_COPY,
    STREAM_COPIES,
    STREAM_FLOWS,
};

/* At the home: a follower's request. */
struct home_stream {
    enum stream_state state;
    uint64_t link, request, term;
    struct home_mark from;    /* STREAM_ASKED, STREAM_DIVERGED */
    struct home_letter *keys; /* STREAM_ASKED: a HOME_MAKE_PATCH, if it asks for a patch */
    uint64_t sent_index;      /* of a patch that has not reached its parts, and STREAM_FLOWS */
    uint64_t first_newest;    /* the ring's newest index when the request was answered */
    uint64_t sent_committed, sent_everywhere;
    int64_t sent_us;
    int64_t commit_seen_us; /* since when a commit has been untold; or 0 */
    uint64_t sent_bytes, credit_bytes;
    uint64_t copy, counted_copy; /* the second is the last one in `copies_made` */
    bool is_patch;
    struct home_letters parts;
    /* Of a copy, for the next link: the parts that were sent from that byte on, and are not credited. */
    struct home_letters kept;
    uint64_t kept_from_bytes;
    int64_t unlinked_us; /* since when it waits for that link; or 0 */
};

/* The keys that a follower's uncommitted entries have changed. */
struct home_undo {
    struct buffer names;   /* as in MESSAGE_FOLLOW */
    struct undo_key *keys; /* sorted */
    size_t count;
};

/* A patch or copy that is not complete yet. */
struct home_stage {
    struct home_letters letters;
    struct buffer records; /* for the next of them */
    uint64_t memory_bytes; /* of the letters */
};

/* Of the stage, and of earlier copies that are still in the outbox. */
struct home_spilled {
    struct spill spill;
    size_t parts;
    struct buffer loaded; /* so far, of the outbox's first letter */
};

enum source_state {
    SOURCE_ASKS,        /* it has to send its request */
    SOURCE_FOLLOWS,     /* it takes entries, or whatever the home begins instead */
    SOURCE_FILLS,       /* it has no keys, so a copy goes straight to shard 0 */
    SOURCE_STAGES_COPY, /* these two keep its keys until the end */
    SOURCE_STAGES_PATCH,
};

/* At a follower: its request. */
struct home_source {
    enum source_state state;
    uint64_t link, term; /* 0: there is none */
    uint64_t request;
    struct home_mark from; /* if `has_diverged`: a patch begins there, or it is zero for a copy */
    bool has_diverged;
    bool owes_resume; /* a copy goes on over a new link */
    struct home_undo undo;
    uint64_t committed; /* as the home has last said */
    uint64_t received_bytes, credit_bytes;
};

/* Whether the shards add entries. */
enum writer_state {
    WRITER_CLOSED,
    WRITER_OPEN,
    WRITER_CLOSING,
    WRITER_CLOSED_IN_TIME, /* all that they did in `commit_term` was done while the lease held */
};

/* What the file "home" says (disk.c). */
struct home_claim {
    uint64_t origin, table_origin; /* of the start that wrote it; of the member table which that had loaded */
    struct lease_record record;
    bool is_whole;          /* the node has acknowledged nothing beyond `floor` but what its WAL has synced */
    struct home_mark floor; /* a log that is shorter than this is not whole */
};

/* An attempt to store the file. */
struct home_disk_write {
    struct state_write write;
    struct home_claim claim;
    struct buffer file;
    char directory[LOG_PATH_MAX], path[LOG_PATH_MAX];
    char old_path[LOG_PATH_MAX]; /* of a file in an earlier `dir`; or empty */
    bool is_still_true;          /* the old file is */
    bool is_test;                /* by disk_test() */
    bool may_revoke, has_revoked;
};

struct home_disk {
    enum { DISK_UNREAD, DISK_CURRENT, DISK_OUTDATED, DISK_UNUSABLE } state;
    struct home_claim claim;
    bool was_whole; /* as the file said at the start */
    uint64_t
        record_version; /* of the lease, and the next of the view, as of the last attempt to store them */
    uint32_t view_version;
    uint32_t moves;              /* likewise, of `dir` */
    bool has_stopped;            /* that attempt was made after the shards had ended */
    struct home_disk_write last; /* its path is empty before the first */
    int error;                   /* -errno of the last attempt */
    int64_t retry_us;
    int64_t test_us;       /* when disk_test() is next due */
    struct buffer entries; /* that the file had, until the lease begins */
    struct home_logged pending, synced;
    struct home_mark held; /* acknowledged */
};

struct home_health {
    enum lease_health logged;
    bool has_logged_old_disk, has_logged_seeds;
    bool was_stuck; /* at the last tick */
};

/* At the home. */
struct home_commits {
    uint64_t index;   /* that is committed */
    int64_t since_us; /* the next entry has waited since then */
};

/* readable.c. */
struct home_replica_progress {
    enum { REPLICA_SWITCHES, REPLICA_APPLIES, REPLICA_IS_WHOLE } state;
    uint64_t letters; /* that shard 0 has to carry out before the copy is whole */
    uint64_t floor;
};

struct home_thread {
    struct lease *lease; /* NULL until the data is loaded */
    const struct lease_status *status;
    struct home_ring ring;
    uint64_t everywhere; /* the index that all members have, and would have after a restart */
    enum writer_state writer;
    uint64_t writer_term; /* 0: it is closed */
    uint64_t asked_voters;
    uint32_t closings, breaks, told_round;
    struct home_letters outbox; /* for shard 0, behind a HOME_COPY_FILE */
    bool wakes_shard;
    bool is_at_rest;         /* the last step has left nothing to wait for, and no message has come since */
    bool has_joined;         /* this process has made or taken entries */
    uint64_t last_home_term; /* the newest that has served */
    uint64_t hand_over_term; /* whose home is owed a MESSAGE_HAND_OVER; 0: none */
    struct home_stream streams[ORIGIN_NODES];
    uint64_t streaming; /* node IDs */
    uint64_t copies;
    struct home_source source;
    struct home_stage stage;
    struct home_spilled spilled;
    int64_t asks_after_us; /* it had no room for a copy */
    struct home_disk disk;
    struct home_health health;
    struct home_commits commits;
    struct home_replica_progress replica;
    uint64_t role[8]; /* as of the last step: see note_role() */
};

static inline void home_letters_add(struct home_letters *letters, struct home_letter *letter)
{
    letter->letter.next = NULL;
    *(letters->first ? &letters->last->next : &letters->first) = &letter->letter;
    letters->last = &letter->letter;
}

/* NULL: there is none. */
static inline struct home_letter *home_letters_take(struct home_letters *letters)
{
    struct letter *first = letters->first;
    if (first) letters->first = first->next;
    return first ? home_letter_of(first) : NULL;
}

static inline bool home_is_leading(const struct lease_status *status)
{
    return status->role == LEASE_HOME || status->role == LEASE_RESIGNING;
}

/* ---- ring.c ---- */
bool home_ring_append(struct home_ring *ring, struct home_letter *entry); /* takes a reference of its own */
void home_ring_reset(struct home_ring *ring, struct home_mark mark);
struct home_letter *home_ring_at(const struct home_ring *ring, uint64_t index); /* after `base` */
bool home_ring_has(const struct home_ring *ring, const struct home_mark *mark);
/* Its newest mark whose index and term are not above these. NULL: there is none. */
const struct home_mark *home_ring_find(const struct home_ring *ring, const struct home_mark *mark);
uint64_t home_ring_bytes_after(const struct home_ring *ring, uint64_t index);
/* Drops the entries up to `index`, and further ones up to `most_index` while it has more than `bytes`. */
void home_ring_trim(struct home_ring *ring, uint64_t index, uint64_t most_index, uint64_t bytes);
/* Its base and its newest entries, each with its length, in about so many bytes. */
void home_ring_write(const struct home_ring *ring, uint64_t bytes, struct buffer *out);
/* Adds such entries, until it ends with `last`. It begins anew at any gap. */
void home_ring_read(struct home_ring *ring, const struct buffer *entries, const struct home_mark *last);

/* ---- thread.c ---- */
bool home_leads(const struct home_thread *own, uint64_t term); /* and its log has an entry of it */

/* ---- outbox.c: letters for shard 0 ---- */
void home_post(struct cluster_thread *t, struct home_letter *letter); /* takes the reference */
/* A letter without bytes. False: no memory. */
bool home_order(struct cluster_thread *t, enum home_letter_kind kind, struct home_letter fields);
void outbox_step(struct cluster_thread *t);
bool outbox_has_room(const struct cluster_thread *t);

/* ---- stage.c ---- */
/* False: there is no room for them in memory or on disk. */
bool stage_add(struct cluster_thread *t, struct slice records);
/* Posts `begin`, all parts and `end`, and takes these two references in any case. False: no room. */
bool stage_post(struct cluster_thread *t, struct home_letter *begin, struct home_letter *end);
void stage_drop(struct cluster_thread *t);
void stage_drop_letters(struct cluster_thread *t, struct home_letters *letters);
void stage_step(struct cluster_thread *t);
/* Reads the part for a HOME_COPY_FILE, or NULL if it cannot. False: it waits for the disk; call it again. */
bool stage_load(struct cluster_thread *t, const struct home_letter *file, struct home_letter **part);
void stage_remove_files(struct cluster_thread *t); /* of earlier starts */

/* ---- undo.c ---- */
/* The keys of the ring's entries after `index`. False: only a copy can undo them, or there is no memory. */
bool undo_collect(struct home_undo *undo, const struct home_ring *ring, uint64_t index);
/* Appends those of a patch's records that apply to this node's keys. False: they are malformed. */
bool undo_filter(struct home_undo *undo, struct slice records, struct buffer *out);
void undo_free(struct home_undo *undo);

/* ---- disk.c ---- */
#define HOME_FILE "home"
/* A path in the data directory, or with NULL its own. False: there is none. */
bool disk_path(const struct cluster_thread *t, const char *name, char path[LOG_PATH_MAX]);
bool disk_is_whole(const struct cluster_thread *t);   /* is the loaded log? */
void disk_step(struct cluster_thread *t);             /* after each step of the lease */
bool disk_lets_speak(const struct cluster_thread *t); /* E5 */
/* Before a step of the lease: if the home's disk has failed, finds out whether a vote could be stored. */
void disk_test(struct cluster_thread *t);

/* ---- acks.c ---- */
bool acks_wait_for_sync(const struct cluster_thread *t);
void acks_add_facts(struct cluster_thread *t, struct lease_facts *facts); /* `held` and `stored` */

/* ---- health.c ---- */
void health_add_facts(const struct cluster_thread *t, struct lease_facts *facts);
void health_tick(struct cluster_thread *t);

/* ---- commits.c ---- */
void commits_step(struct cluster_thread *t, const struct lease_facts *facts); /* after the lease's step */

/* ---- readable.c ---- */
void readable_begin_switch(struct cluster_thread *t); /* before shard 0 gets the first letter of it */
void readable_step(struct cluster_thread *t);         /* after the lease's step, and before a term opens */

/* ---- publish.c: what other threads see ---- */
void home_publish_commit(struct cluster_thread *t);                     /* after each step of the lease */
void home_publish_followers(struct cluster_thread *t, uint64_t stored); /* this node's index */
void home_publish_status(struct cluster_thread *t);

/* ---- events.c ---- */
/* Is an entry committed as soon as these two have received it? */
bool events_pair_commits(const struct cluster_thread *t, unsigned home, unsigned follower);
uint64_t home_committed_index(const struct cluster_thread *t); /* as far as this node can tell */
/* Entries are skipped: closes the subscribers of keyspace events, or all. */
void events_lose(struct cluster_thread *t, bool has_messages);
void events_step(struct cluster_thread *t); /* before the ring is trimmed */

/* ---- streams.c: the home's side ---- */
void streams_step(struct cluster_thread *t);
int64_t streams_due_us(const struct cluster_thread *t);
void streams_take_part(struct cluster_thread *t, struct home_letter *letter); /* takes the reference */
void streams_take_message(struct cluster_link *link, enum home_message kind, uint64_t request,
                          struct reader *reader);
void streams_fill(struct cluster_link *link);
/* The lowest index whose following entries a stream is about to send, if those after the first have at most
 * so many bytes. UINT64_MAX: there is none. */
uint64_t streams_need(const struct cluster_thread *t, uint64_t bytes);
void streams_free(struct home_thread *own);

/* ---- source.c: a follower's side ---- */
void source_step(struct cluster_thread *t);
void source_take_message(struct cluster_link *link, enum home_message kind, uint64_t request,
                         struct reader *reader);
void source_fill(struct cluster_link *link);
void source_free(struct cluster_thread *t);

static inline size_t home_message_begin(struct cluster_link *link, enum home_message kind, uint64_t request)
{
    const size_t begun = link_message_begin(&link->out, LINK_HOME);
    write_byte(&link->out, kind);
    write_varint(&link->out, request);
    return begun;
}

/* Messages about home keys go by the link that carries forwarded commands. 0: there is none. */
static inline uint64_t home_link_to(const struct cluster_thread *t, unsigned node)
{
    return atomic_load_explicit(&t->shared->transit.links[node], memory_order_relaxed);
}

#endif
