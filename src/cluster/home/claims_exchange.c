/* Sends this node's samples of claims to its peers, and logs what theirs reveal. See claims.h. */
#include "cluster/internal.h"
#include "cluster/link/message.h"
#include "command/home_keys.h"

#define SEND_EVERY_US 1000000

static bool takes_samples(const struct cluster_link *link)
{
    return link->state == LINK_OPEN && buffer_len(&link->out) <= LINK_OUT_MAX;
}

static bool has_listener(const struct cluster_thread *t)
{
    for (const struct cluster_link *link = t->links; link; link = link->next)
        if (takes_samples(link)) return true;
    return false;
}

static void claims_tick(struct cluster_thread *t)
{
    struct claims *claims = &t->shared->claims;
    struct buffer samples = {0};
    struct home_keys *keys = home_current_keys(&t->shared->home);
    claims_set_patterns(claims, keys ? keys->text : SLICE(""));
    home_keys_release(keys);
    claims_expire(claims, t->now_us);
    if (t->now_us < claims->sends_at_us || !has_listener(t)) return;
    claims->sends_at_us = t->now_us + SEND_EVERY_US;
    claims_write_samples(claims, &samples);
    for (struct cluster_link *link = t->links; link && !samples.failed && buffer_len(&samples);
         link = link->next) {
        if (!takes_samples(link)) continue;
        const size_t begun = link_message_begin(&link->out, LINK_CLAIMS);
        buffer_append(&link->out, buffer_contents(&samples).ptr, buffer_len(&samples));
        link_message_end(&link->out, begun);
    }
    buffer_free(&samples);
}

static void claims_take(struct cluster_link *link, struct reader *reader)
{
    struct cluster_thread *t = link->thread;
    struct claims *claims = &t->shared->claims;
    if (!claims_compare(claims, link->log->node, reader, t->now_us)) return;
    cluster_say(t, CONFIG_LOG_WARNING,
                "Clients of this node and node %u may get the same job or lock. DOCTOR names the keys",
                link->log->node);
}

const struct cluster_protocol claims_protocol = {.messages = {{LINK_CLAIMS, .read = claims_take}},
                                                 .tick = claims_tick};
