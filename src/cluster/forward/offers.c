/* A holder's side of offers to blocked clients of other nodes (shard/offers.h).
 *
 *     entry node                  holder
 *          ◀── REPLY_WAITS ─────── the pop blocks
 *          ◀── REPLY_OFFER ─────── its turn has come
 *          ─── REQUEST_ACCEPT ───▶ it runs: REPLY_DONE; or REPLY_WAITS again if the element is gone
 *
 * Only between its acceptance and the next reply does the entry node not know whether the pop has run. At
 * other times it may send the command again if the link is lost (window.c).
 *
 * If an offer lapses, its node counts as silent until it accepts any. Its other waiters then keep no element
 * from those behind them either, so a node that has vanished delays each queue only once. */
#include "cluster/forward/internal.h"

#define ACCEPTANCE_US 50000 /* so long it shows that the node is there, while waiters ahead of it answer */

static void end_offer_in(struct forward_shard *own, struct forward_proxy *proxy, int64_t after_us)
{
    proxy->offer_ends_us = shard_monotonic_us(own->shard) + after_us;
    if (proxy->offer_ends_us < own->expiry_us) own->expiry_us = proxy->offer_ends_us;
}

void offers_take_note(struct session *session)
{
    struct forward_shard *own = forward_state(session->shard);
    struct forward_proxy *proxy = &forward_client_of(session)->proxy;
    DCHECK(session->flags & SESSION_PROXY && proxy->offer == PROXY_NO_OFFER);
    proxy->offer = PROXY_OFFER_IS_DUE;
    end_offer_in(own, proxy, forward_answer_us(own, proxy->source.node));
    shard_want_output(own->shard, session);
}

enum reply_state offers_report(struct forward_shard *own, struct forward_client *client)
{
    struct forward_proxy *proxy = &client->proxy;
    const bool is_news = !proxy->has_said_blocked;
    DCHECK(client->session->block == SESSION_WAITS_KEYS);
    proxy->has_said_blocked = true;
    if (proxy->offer == PROXY_OFFER_IS_DUE) {
        proxy->offer = PROXY_HAS_OFFERED;
        return REPLY_OFFER;
    }
    if (proxy->offer == PROXY_OFFER_IS_ACCEPTED && !proxy->offer_ends_us)
        end_offer_in(own, proxy, ACCEPTANCE_US);
    if (!is_news) return REPLY_MORE;
    DCHECK(proxy->offer == PROXY_NO_OFFER);
    return client->session->waiter->offer.is_silent ? REPLY_WAITS : REPLY_BLOCKED;
}

void offers_answer_for_nobody(struct forward_shard *own, const struct forward_source *holder)
{
    const struct forward_source to = {.node = holder->node, .lane = own->lane, .link = holder->link};
    batch_add(own, LINK_REQUESTS, &to, REQUEST_ACCEPT); /* no client has the ID 0 */
}

/* The command may have ended while the acceptance was on its way. */
void offers_take_acceptance(const struct forward_shard *own, unsigned node, struct forward_client *client)
{
    _Atomic bool *is_silent = &own->transit->is_silent[node];
    if (atomic_load(is_silent)) atomic_store(is_silent, false);
    if (!client || !client->session->waiter || client->proxy.offer != PROXY_HAS_OFFERED) return;
    client->proxy.offer = PROXY_OFFER_IS_ACCEPTED;
    client->proxy.offer_ends_us = 0;
    wait_set_offer(own->shard, client->session, OFFER_ACCEPTED);
}

void offers_check_time(struct forward_shard *own, struct forward_client *client)
{
    struct forward_proxy *proxy = &client->proxy;
    if (!proxy->offer_ends_us || !client->session->waiter) return;
    if (shard_monotonic_us(own->shard) < proxy->offer_ends_us) {
        if (proxy->offer_ends_us < own->expiry_us) own->expiry_us = proxy->offer_ends_us;
        return;
    }
    proxy->offer_ends_us = 0;
    if (proxy->offer == PROXY_OFFER_IS_ACCEPTED) {
        proxy->offer = PROXY_NO_OFFER;
        proxy->has_said_blocked = false;
        wait_set_offer(own->shard, client->session, OFFER_NONE);
    } else {
        atomic_store(&own->transit->is_silent[proxy->source.node], true);
        wait_set_offer(own->shard, client->session, OFFER_LAPSED);
    }
}
