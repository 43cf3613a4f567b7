/* The cluster thread's own state for home keys. See home.h. */
#ifndef WEFT_CLUSTER_HOME_INTERNAL_H
#define WEFT_CLUSTER_HOME_INTERNAL_H

#include "cluster/internal.h"

/* LINK_HOME: kind u8 | request | the rest. A follower numbers its requests, and ignores old answers. */
enum home_message {
    MESSAGE_FOLLOW,  /* term u64 | mark: send what comes after it */
    MESSAGE_CREDIT,  /* bytes: the follower has made room for so much of the request's answers */
    MESSAGE_ENTRIES, /* the index that all members have | the committed one | { entry | its events }* */
    MESSAGE_COPY_BEGIN,
    MESSAGE_COPY_PART, /* change records */
    MESSAGE_COPY_END,  /* an entry */
    MESSAGE_HAND_OVER, /* a term in place of the request: its home should choose a successor */
};

/* The newest entries, without a gap. */
struct home_ring {
    struct home_letter **entries;
    size_t first, count, capacity;
    struct home_mark base; /* the one before the first */
    struct home_mark newest;
    uint64_t bytes_ever;
    uint64_t announced; /* the index up to which events.c is done with them */
};

enum stream_state { STREAM_NONE, STREAM_ASKED, STREAM_BEGINS_COPY, STREAM_COPIES, STREAM_FLOWS };

/* At the home: a follower's request. */
struct home_stream {
    enum stream_state state;
    uint64_t link, request, term;
    struct home_mark from; /* STREAM_ASKED */
    uint64_t sent_index;   /* STREAM_FLOWS */
    uint64_t sent_committed;
    uint64_t sent_bytes, credit_bytes;
    uint64_t copy;
    struct letter *first_part, *last_part;
};

/* At a follower: its request. */
struct home_source {
    uint64_t link, term; /* 0: there is none */
    uint64_t request;
    uint64_t committed; /* as the home has last said */
    uint64_t received_bytes, credit_bytes;
    bool is_sent, is_copying;
};

struct home_thread {
    struct lease *lease; /* NULL until the data is loaded */
    const struct lease_status *status;
    struct home_ring ring;
    uint64_t everywhere; /* the index that all members have */
    bool has_had_term;   /* it has led or followed since its start */
    /* The shards' writing. */
    uint64_t writer_term;
    uint64_t asked_voters;
    bool is_closing;
    bool has_closed_in_time; /* all that shards did in `commit_term` was done while the lease held */
    uint32_t closings, breaks, told_round;
    bool wakes_shard;
    uint64_t last_home_term; /* the newest that has served */
    uint64_t hand_over_term; /* whose home is owed a MESSAGE_HAND_OVER; 0: none */
    int64_t serves_since_us; /* this node; 0: not yet */
    struct home_stream streams[ORIGIN_NODES];
    uint64_t streaming; /* node IDs */
    uint64_t copies;
    struct home_source source;
};

/* ---- ring.c ---- */
bool home_ring_append(struct home_ring *ring, struct home_letter *entry); /* takes a reference of its own */
void home_ring_reset(struct home_ring *ring, struct home_mark mark);
const struct home_letter *home_ring_at(const struct home_ring *ring, uint64_t index); /* after `base` */
bool home_ring_has(const struct home_ring *ring, const struct home_mark *mark);
uint64_t home_ring_bytes_after(const struct home_ring *ring, uint64_t index);
/* Drops the entries up to `index`, and further ones up to `most_index` while it has more than `bytes`. */
void home_ring_trim(struct home_ring *ring, uint64_t index, uint64_t most_index, uint64_t bytes);

/* ---- thread.c ---- */
void home_post(struct cluster_thread *t, struct home_letter *letter); /* to shard 0; takes the reference */
/* A letter without bytes. False: no memory. */
bool home_order(struct cluster_thread *t, enum home_letter_kind kind, struct home_letter fields);
bool home_leads(const struct home_thread *own, uint64_t term); /* and its log has an entry of it */

/* ---- events.c ---- */
/* Is an entry committed as soon as these two have it? */
bool events_pair_commits(uint64_t voters, unsigned home, unsigned follower);
void events_step(struct cluster_thread *t); /* before the ring is trimmed */

/* ---- streams.c: the home's side ---- */
void streams_step(struct cluster_thread *t);
void streams_take_part(struct cluster_thread *t, struct home_letter *letter); /* takes the reference */
void streams_take_message(struct cluster_link *link, enum home_message kind, uint64_t request,
                          struct reader *reader);
void streams_fill(struct cluster_link *link);
void streams_free(struct home_thread *own);

/* ---- source.c: a follower's side ---- */
void source_step(struct cluster_thread *t);
void source_take_message(struct cluster_link *link, enum home_message kind, uint64_t request,
                         struct reader *reader);
void source_fill(struct cluster_link *link);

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
