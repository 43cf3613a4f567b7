/* Searches whose keys are on other nodes. Such a command is routed twice. The first time, each holder runs
 * it on its partitions, and answers with a *part* (search/run/exchange.h). The second time it runs here, and
 * merges the parts. So groups and cursors are on the client's node. FT.DROPINDEX with DD goes the same way:
 * the holders delete the documents, and then this node drops the index.
 *
 * Tests: test/blackbox/search/search_cluster_test.py. */
#include "cluster/forward/internal.h"

#include <stdio.h>

enum service_forward searches_ask(struct forward_client *client, const struct forward_plan *plan)
{
    struct session *session = client->session;
    struct forward_hole hole = plan->hole;
    DCHECK(plan->is_alone && !client->relay.answers.were_asked);
    client->window->flags = REQUEST_SPANS;
    if (plan->kind == PLAN_WHOLE) client->window->streams[plan->node]->partitions = bitmap_all();
    client->relay.answers.were_asked = hole.is_silent = true;
    window_add(client, hole, false);
    if (session->flags & SESSION_CLOSING) return SERVICE_FORWARD_DONE;
    session->block = SESSION_WAITS_FORWARD;
    return SERVICE_FORWARD_WAITS;
}

static void add_loss(struct buffer *answers, unsigned node, bool may_have_written)
{
    char text[128];
    const int len =
        snprintf(text, sizeof text, "-%s Contact with node %u, which holds keys, ended before it replied\r\n",
                 may_have_written ? "UNCERTAIN" : "TRYAGAIN", node);
    buffer_append(answers, text, (size_t)len);
}

void searches_take(struct forward_client *client, const struct forward_hole *hole,
                   const struct slice *replies)
{
    struct buffer *answers = &client->relay.answers.lines;
    for (uint64_t left = hole->nodes; left; left &= left - 1) {
        const unsigned node = forward_first(left);
        if (replies[node].len)
            buffer_append(answers, replies[node].ptr, replies[node].len);
        else
            add_loss(answers, node, hole->writes);
    }
}

bool searches_have_parts(const struct forward_client *client)
{
    const struct buffer *answers = &client->relay.answers.lines;
    return buffer_len(answers) || answers->failed;
}

static bool lists_home_keys(const struct forward_shard *own, const struct session_queued *queued)
{
    return home_use_of_call(own->home_keys, queued->command, queued->argv, queued->argc) & HOME_LISTED &&
           !home_is_spared(own->shard, own->home_keys, queued->command, queued->argv);
}

bool searches_need_home(const struct forward_shard *own, const struct session *session,
                        const struct forward_call *call)
{
    const struct session_multi *multi = &session->multi;
    if (session->spares_home && own->home != own->self) return false; /* it is a holder's part */
    if (!session->in_multi) return home_has_index(own->shard, own->home_keys, call->command, call->argv);
    for (const struct session_queued *queued = multi->items; queued < multi->items + multi->count; queued++)
        if (home_has_index(own->shard, own->home_keys, queued->command, queued->argv)) return true;
    return false;
}

unsigned searches_spare_home(const struct forward_shard *own, const struct session *session,
                             const struct forward_call *call, unsigned use)
{
    const struct session_multi *multi = &session->multi;
    if (!session->in_multi)
        return home_is_spared(own->shard, own->home_keys, call->command, call->argv) ? 0 : use;
    for (const struct session_queued *queued = multi->items; queued < multi->items + multi->count; queued++) {
        const bool changes_indexes =
            searches_use_parts(queued->command) && queued->command->flags & COMMAND_WRITE;
        if (changes_indexes || lists_home_keys(own, queued)) return use;
    }
    return use & ~(unsigned)HOME_LISTED;
}
