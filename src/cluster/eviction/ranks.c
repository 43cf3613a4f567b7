/* The cluster thread's part of learning ranks from partners. See ranks.h. */
#include "cluster/internal.h"

#define SILENCE_US  5000000
#define LETTERS_MAX (PARTITION_COUNT * ORIGIN_NODES) /* at the shards; each peer needs one for a partition */
#define BODY_MAX    (1U << 20)

/* A partition is in `unasked`, or has a link in `asked`, or needs no ranks. */
struct ranks_state {
    struct bitmap256 unasked;
    uint64_t asked[PARTITION_COUNT];
    struct bitmap256 refused[ORIGIN_NODES]; /* since that node's link opened */
    int64_t progress_us;
    unsigned letters;
};

static void send_letter(struct cluster_link *link, const struct ranks_letter *letter, struct slice body)
{
    CHECK(letter->kind != RANKS_TAKEN);
    const size_t begun = link_message_begin(&link->out, LINK_RANKS);
    write_byte(&link->out, letter->kind);
    write_byte(&link->out, letter->partition);
    write_byte(&link->out, letter->counts_accesses);
    write_varint(&link->out, letter->db);
    write_varint(&link->out, letter->cursor);
    buffer_append(&link->out, body.ptr, body.len);
    link_message_end(&link->out, begun);
}

/* ---- asking ---- */

static void ask(struct cluster_link *link, unsigned partition, unsigned db, uint64_t cursor)
{
    struct cluster_thread *t = link->thread;
    const uint64_t seed = atomic_load(&t->shared->eviction.hash_seed);
    const struct ranks_letter letter = {.kind = RANKS_ASK,
                                        .partition = (uint8_t)partition,
                                        .counts_accesses = atomic_load(&t->shared->ranks.counts_accesses),
                                        .db = db,
                                        .cursor = cursor};
    send_letter(link, &letter, (struct slice){(const char *)&seed, sizeof seed});
    t->ranks->asked[partition] = link->id;
    t->ranks->progress_us = t->now_us;
}

static void ask_partners(struct cluster_thread *t)
{
    struct ranks_state *own = t->ranks;
    for (struct cluster_link *link = t->links; link && !t->stop_us; link = link->next) {
        if (!eviction_is_shared(link)) continue;
        const struct bitmap256 asked = bitmap_without(own->unasked, own->refused[link->log->node]);
        for (int p = bitmap_next(&asked, 0); p >= 0; p = bitmap_next(&asked, (unsigned)p + 1))
            ask(link, (unsigned)p, 0, 0);
        own->unasked = bitmap_without(own->unasked, asked);
        /* A node that serves has begun to evict, and does not stop for a peer that links late. */
        if (t->status->state != MEMBERSHIP_SERVING) shared_merge(&t->shared->ranks.awaited, asked);
    }
}

static void end_asking(struct cluster_thread *t, unsigned partition)
{
    t->ranks->asked[partition] = 0;
    shared_drop(&t->shared->ranks.awaited, partition);
}

/* It stays awaited until step() has looked for another partner. */
static void give_up(struct cluster_link *link, unsigned partition)
{
    struct ranks_state *own = link->thread->ranks;
    if (own->asked[partition] != link->id) return;
    own->asked[partition] = 0;
    bitmap_add(&own->unasked, partition);
    bitmap_add(&own->refused[link->log->node], partition);
}

static void give_up_all(struct cluster_link *link)
{
    for (unsigned p = 0; p < PARTITION_COUNT; p++) give_up(link, p);
}

static void forget_refusals(struct cluster_link *link)
{
    link->thread->ranks->refused[link->log->node] = (struct bitmap256){0};
}

/* A partition that is wanted again has got more keys, so it starts over. */
static void take_wanted(struct cluster_thread *t, struct bitmap256 wanted)
{
    struct ranks_state *own = t->ranks;
    shared_merge(&t->shared->ranks.awaited, wanted); /* first: the shards must not evict in between */
    for (int p = bitmap_next(&wanted, 0); p >= 0; p = bitmap_next(&wanted, (unsigned)p + 1)) {
        shared_drop(&t->shared->ranks.wanted, (unsigned)p);
        own->asked[p] = 0;
    }
    own->unasked = bitmap_or(own->unasked, wanted);
    for (unsigned node = 1; node < ORIGIN_NODES; node++)
        own->refused[node] = bitmap_without(own->refused[node], wanted);
}

/* ---- letters ---- */

static void take_message(struct cluster_link *link, struct reader *reader)
{
    struct cluster_thread *t = link->thread;
    struct ranks_letter head = {.letter.kind = CLUSTER_RANKS, .link = link->id, .kind = read_byte(reader)};
    head.partition = read_byte(reader);
    head.counts_accesses = read_byte(reader);
    const uint64_t db = read_varint(reader);
    head.db = (unsigned)db;
    head.cursor = read_varint(reader);
    const struct slice body = read_rest(reader);
    head.len = body.len;
    reader_require(reader, head.kind <= RANKS_REFUSAL && db <= t->databases && body.len <= BODY_MAX);
    if (head.kind == RANKS_ASK) reader_require(reader, db < t->databases && body.len == sizeof(uint64_t));
    if (head.kind == RANKS_SLICE) reader_require(reader, body.len && (uint8_t)body.ptr[0] < t->databases);
    if (reader->failed || t->stop_us) return;
    if (head.kind == RANKS_REFUSAL) give_up(link, head.partition);
    if (head.kind != RANKS_ASK && t->ranks->asked[head.partition] != link->id) return;
    /* Without it, the asking node gives up after a silence. */
    struct ranks_letter *letter = t->ranks->letters < LETTERS_MAX ? malloc(sizeof head + body.len) : NULL;
    if (!letter) return;
    *letter = head;
    memcpy(letter->body, body.ptr, body.len);
    t->ranks->letters++;
    inbox_push(&t->shared->partitions[head.partition].inbox, &letter->letter);
    struct bitmap256 partition = {0};
    bitmap_add(&partition, head.partition);
    cluster_visit(t, partition);
}

static void take_result(struct cluster_thread *t, const struct ranks_letter *letter)
{
    struct cluster_link *link = link_find(t, letter->link);
    CHECK(t->ranks->letters > 0 && letter->kind != RANKS_ASK);
    t->ranks->letters--;
    if (!link || link->state != LINK_OPEN) return;
    if (letter->kind != RANKS_TAKEN)
        send_letter(link, letter, (struct slice){letter->body, letter->len});
    else if (t->ranks->asked[letter->partition] == link->id && letter->db < t->databases)
        ask(link, letter->partition, letter->db, letter->cursor);
    else if (t->ranks->asked[letter->partition] == link->id)
        end_asking(t, letter->partition);
}

/* ---- the protocol ---- */

static void step(struct cluster_thread *t)
{
    struct ranks_shared *shared = &t->shared->ranks;
    struct letter *at = inbox_is_empty(&shared->results) ? NULL : inbox_take(&shared->results);
    for (struct letter *next; at; at = next) {
        struct ranks_letter *letter = OWNER_OF(at, struct ranks_letter, letter);
        next = at->next;
        take_result(t, letter);
        free(letter);
    }
    const struct bitmap256 wanted = shared_load(&shared->wanted);
    if (!bitmap_is_empty(&wanted)) take_wanted(t, wanted);
    if (bitmap_is_empty(&t->ranks->unasked)) return;
    ask_partners(t);
    const struct bitmap256 unanswered = bitmap_and(t->ranks->unasked, shared_load(&shared->awaited));
    for (int p = bitmap_next(&unanswered, 0); p >= 0; p = bitmap_next(&unanswered, (unsigned)p + 1))
        end_asking(t, (unsigned)p);
}

static void tick(struct cluster_thread *t)
{
    if (!shared_count(&t->shared->ranks.awaited) || t->now_us < t->ranks->progress_us + SILENCE_US) return;
    cluster_notify(t, 0, CONFIG_LOG_NOTICE,
                   "A peer has not told this node which keys are in use, so it may evict some of them");
    for (struct cluster_link *link = t->links; link; link = link->next)
        if (link->state == LINK_OPEN) give_up_all(link);
}

static void destroy(struct cluster_thread *t)
{
    for (struct letter *at = inbox_take(&t->shared->ranks.results), *next; at; at = next) {
        next = at->next;
        free(OWNER_OF(at, struct ranks_letter, letter));
    }
}

const struct cluster_protocol ranks_protocol = {PROTOCOL_STATE(ranks),
                                                .messages = {{LINK_RANKS, .read = take_message}},
                                                .destroy = destroy,
                                                .tick = tick,
                                                .step = step,
                                                .link_opened = forget_refusals,
                                                .link_closed = give_up_all};
