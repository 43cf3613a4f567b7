/* Mail: messages between actors, for what needs a place in an order: sockets, sessions, questions, lines for
 * monitors. One ring for each ordered pair; a full one means "next turn", never loss. What is sent in a
 * turn is published at its end. A message is taken out of its ring after it was handled, so the sender can
 * see that all it has sent has arrived.
 *
 * Wake-up: a consumer announces that it sleeps, then looks at its rings and its door once more; a producer
 * publishes, then looks at the announcement; a full fence stands between on both sides, so one of the two
 * sees the other. Model: test/spin/mailbox.pml.
 *
 * Letters (base/inbox.h) are for news that cannot wait for the turn's end or for room in a ring: they are
 * posted within a unit, while it holds its partitions, and the readers are woken when it does not any more.
 */
#include "shard/pubsub/pubsub.h"

#include "base/mutant.h"

struct message *mail_reserve(struct shard *shard, uint16_t to)
{
    CHECK(to != shard->index);
    struct message *message = ring_reserve(shard->node->rings[shard->index][to]);
    if (!message) return NULL;
    if (!MUTANT(data_not_published)) shard->mailed |= UINT64_C(1) << to;
    *message = (struct message){.from = (uint8_t)shard->index};
    return message;
}

void mail_publish(struct shard *shard)
{
    struct node *node = shard->node;
    if (!shard->mailed) return;
    NODE_POINT(shard, NODE_PUBLISHES);
    for (uint64_t left = shard->mailed; left; left &= left - 1)
        ring_publish(node->rings[shard->index][__builtin_ctzll(left)]);
    NODE_POINT(shard, NODE_WAKES);
    node_wake(node, shard->mailed);
    shard->mailed = 0;
}

static bool hears(const struct shard *shard, uint16_t from)
{
    return from != shard->index && (from == 0 || !shard->is_new || MUTANT(newcomer_hears_all));
}

bool mail_is_empty(const struct shard *shard)
{
    if (mail_has_letters(shard)) return false;
    for (uint16_t from = 0; from < shard->actors; from++)
        if (hears(shard, from) && !ring_is_empty(shard->node->rings[from][shard->index])) return false;
    return true;
}

bool mail_has_arrived(const struct shard *shard)
{
    for (uint16_t to = 0; to < shard->actors; to++)
        if (to != shard->index && !ring_is_empty(shard->node->rings[shard->index][to])) return false;
    return shard->mailed == 0;
}

static void take_in(struct shard *shard, const struct message *message)
{
    switch ((enum message_kind)message->kind) {
    case MESSAGE_SCATTER: scatter_answer(shard, message->payload); break;
    case MESSAGE_SOCKET:
        clients_adopt(shard, (io_socket)message->words[0], message->words[1],
                      (enum shard_door_kind)message->words[2]);
        break;
    case MESSAGE_SESSION: clients_take_session(shard, message->payload, (io_socket)message->words[0]); break;
    case MESSAGE_FEED: monitor_fed(shard, message); break;
    case MESSAGE_MONITOR: monitor_feed_to(shard, message->from, message->small); break;
    case MESSAGE_RESHARD: reshard_follow(shard, message->small, message->words); break;
    default: CHECK(!"a message of a known kind");
    }
}

static void receive_from(struct shard *shard, uint16_t from)
{
    struct ring *ring = shard->node->rings[from][shard->index];
    if (ring_is_empty(ring)) return;
    for (struct message *message; (message = ring_peek(ring)); ring_release(ring)) take_in(shard, message);
    /* Who leaves ends when all that it has sent has arrived. */
    if (UNLIKELY(from >= shard->shard_count)) node_knock_at(shard->node, from);
}

/* Rings are looked at one after the other: one may get a message just after its turn that is older than one
 * which is found in a later ring. */
void mail_receive(struct shard *shard)
{
    const struct node_host *host = &shard->node->host;
    for (uint16_t from = 0; from < shard->actors; from++) {
        if (!hears(shard, from)) continue;
        if (UNLIKELY(host->mail_late != NULL) && host->mail_late(host->context, from, shard->index)) continue;
        receive_from(shard, from);
    }
}

/* ---- letters ---- */

void mail_post(struct shard *shard, uint16_t to, enum letter_kind kind, struct letter *letter)
{
    letter->kind = (uint8_t)kind;
    inbox_push(&shard->node->doors[to].inbox, letter);
    shard->posted |= UINT64_C(1) << to;
    NODE_POINT(shard, NODE_PUBLISHES);
}

void mail_read(struct shard *shard)
{
    struct letter **end = &shard->letters;
    while (*end) end = &(*end)->next;
    *end = inbox_take(&shard->node->doors[shard->index].inbox);
    users_look(shard); /* who may not hear any more what was published after that */
    for (struct letter **link = &shard->letters, *letter; (letter = *link) != NULL;) {
        if (letter->kind == LETTER_MESSAGE && !pubsub_is_sent(letter) && !MUTANT(shown_while_sent)) {
            link = &letter->next;
            continue;
        }
        *link = letter->next;
        switch ((enum letter_kind)letter->kind) {
        case LETTER_MESSAGE: pubsub_show(shard, letter); break;
        case LETTER_LISTENER: pubsub_arrive(letter); break;
        case LETTER_SERVED: wait_served(shard, letter); break;
        case LETTER_OFFERED: wait_offered(letter); break;
        }
    }
}

void mail_wake_readers(struct shard *shard)
{
    node_wake(shard->node, shard->posted);
    shard->posted = 0;
}
