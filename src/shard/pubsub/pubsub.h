/* pubsub: messages on their way from who publishes to who listens.
 *
 *   PUBLISH ──▶ publication (one, with the message's bytes) ──┬─ letter ──▶ inbox of shard 0 ──▶ its audience
 *                                                             └─ letter ──▶ inbox of shard 2 ──▶ its audience
 *
 * A unit's publications leave when it ends, while it still holds its partitions: then they are in every inbox
 * before the publisher's reply leaves, and all who listen to a channel see one order. A shard reads its
 * letters (mail.c) once per turn, and before it changes a subscription of its own. So who has just subscribed
 * gets nothing that was published before, and nothing comes after the last unsubscribing was confirmed.
 *
 * Invariants
 *  M1 Nobody shows a publication before all its letters are posted (`is_sent`): what somebody publishes
 *     in answer to a message is nowhere seen before that message. Letters that wait for this are passed by
 *     later ones, which concern other channels: who publishes to one holds its partition.
 *  M2 A message never stands inside a reply: what comes while EXEC runs is shown after its reply.
 *
 * Subscribers' output refers to the publication until it has been sent, so a message is in memory once.
 *
 * Bounds: an inbox holds LIMIT(inbox_bytes). A shard that is so far behind closes its clients who listen,
 * as each of them would be that is as far behind (client-output-buffer-limit pubsub). Nobody waits for a slow
 * reader.
 * Tests: test/blackbox/clients/pubsub_test.py, the simulator. */
#ifndef WEFT_SHARD_PUBSUB_PUBSUB_H
#define WEFT_SHARD_PUBSUB_PUBSUB_H

#include "shard/internal.h"

/* To those who listen on one shard. */
struct delivery {
    struct letter letter;
    struct publication *publication;
    struct audience *audience;
    uint64_t reserved; /* bytes of the shard's inbox: the first one to it has them, for all */
};

struct publication {
    struct publication *next; /* of its unit's */
    uint64_t size;            /* of the whole allocation */
    const char *text;         /* channel and message as they are sent, behind the deliveries */
    size_t text_len;
    struct node *node;
    struct reply_shared shared; /* referred to by the sender, each letter, and subscribers' output */
    bool is_shared;             /* false: subscribers get copies of the text */
    _Atomic bool is_sent;       /* M1 */
    bool is_loss;               /* it has no message: its audiences are closed (loss.h) */
    uint32_t delivery_count;
    struct delivery deliveries[];
};

/* What the unit has published leaves; its partitions are still held. */
void pubsub_send(struct shard *shard);
/* The same as it ends. What its client hears of itself comes next, as in Redis. */
void pubsub_unit_ends(struct shard *shard);
/* Shows what has come to the shard's sessions; what the unit that runs has published comes first. */
void pubsub_take_in(struct shard *shard);
/* An EXEC has ended: its session is shown what has come meanwhile. */
void pubsub_catch_up(struct shard *shard, struct session *session);

/* Letters of the two kinds, for mail_read(). */
static inline bool pubsub_is_sent(const struct letter *letter)
{
    const struct delivery *delivery = OWNER_OF(letter, struct delivery, letter);
    return atomic_load_explicit(&delivery->publication->is_sent, memory_order_acquire);
}
void pubsub_show(struct shard *shard, struct letter *letter);
void pubsub_arrive(struct letter *letter);

/* All that the session listens to ends; the partitions (topic_add_session) are held. */
void pubsub_leave_all(struct shard *shard, struct session *session);
/* A session goes to another shard (MESSAGE_SESSION), the partitions of what it listens to are held. False: no
 * memory, and it stays. Then pubsub_follow() is called when nobody touches the session here any more, and
 * before the partitions are given back: from then on its messages come there. */
bool pubsub_depart(struct shard *shard, struct session *session, uint16_t to);
void pubsub_follow(struct shard *shard, struct session *session, uint16_t to);
/* It has come: if a message for it may have been lost on its way, it is closed. */
void pubsub_meet(struct shard *shard, struct session *session);

#endif
