/* A session's forwarding state: its life, its waiting, and its user. */
#include "cluster/forward/internal.h"

#include "acl/file.h"
#include "base/mutant.h"

#define UNSTUCK_US 1000000 /* without a failure for so long, patience begins anew */

/* ---- life ---- */

static void unblock(struct session *session, bool with_error)
{
    window_tell(forward_state(session->shard), forward_client_of(session),
                with_error ? REQUEST_UNBLOCK_ERROR : REQUEST_UNBLOCK);
}

static void interrupt(struct session *session)
{
    forward_state(session->shard)->sweeps = true;
}

static const struct relay_calls calls = {.runs_here = route_runs_here,
                                         .deliver = proxy_deliver,
                                         .resume = window_resume,
                                         .unblock = unblock,
                                         .interrupt = interrupt,
                                         .depart = window_tell_departure,
                                         .drain = window_drain,
                                         .offer = offers_take_note,
                                         .end = forward_detach};

struct forward_client *forward_attach(struct forward_shard *own, struct session *session)
{
    if (session->relay) return forward_client_of(session);
    struct forward_client *client = calloc(1, sizeof *client);
    if (!client) return NULL;
    client->relay.calls = &calls;
    client->session = session;
    client->self = (uint8_t)own->self;
    session->relay = &client->relay;
    own->is_engaged = true;
    const struct bitmap256 *written = &session->written; /* F3, for its writes before it was routed */
    for (int p = bitmap_next(written, 0); p >= 0; p = bitmap_next(written, (unsigned)p + 1))
        if (!MUTANT(forward_forgets_local_writes)) client->writers[p] = (uint8_t)own->self;
    if (session->flags & SESSION_PROXY)
        own->proxy_count++;
    else
        atomic_fetch_add(&own->transit->clients, 1);
    return client;
}

void forward_detach(struct session *session)
{
    struct forward_shard *own = forward_state(session->shard);
    struct forward_client *client = forward_client_of(session);
    if (session->flags & SESSION_PROXY) {
        proxy_end(own, client);
        own->proxy_count--;
    } else {
        atomic_fetch_sub(&own->transit->clients, 1);
    }
    if (client->window) window_cancel(own, client);
    forward_end_watch(own, client);
    acl_user_release(client->user);
    buffer_free(&client->rules);
    buffer_free(&client->grants);
    buffer_free(&client->positions);
    buffer_free(&client->found_dots);
    buffer_free(&client->relay.dots);
    relay_forget_answers(&client->relay);
    free(client->writes);
    free(client->dots.all);
    free(client->tracked_links);
    free(client);
    session->relay = NULL;
}

void forward_end_watch(struct forward_shard *own, struct forward_client *client)
{
    if (!client->watch.node) return;
    batch_add(own, LINK_REQUESTS, &client->watch, REQUEST_CANCEL);
    client->watch.node = 0;
    client->watches_home = false;
    if (client->window) client->window->watch_node = 0;
    client->watched = (struct bitmap256){0};
    if (!client->window) client->id = 0; /* a later request, perhaps in another lane, must not be cancelled */
}

/* ---- waiting ---- */

enum service_forward forward_retry(struct forward_shard *own, struct session *session, enum session_block why)
{
    /* Elections and moves take long, and the end of a window wakes its session anyway. */
    const bool is_long = why == SESSION_WAITS_HOME || why == SESSION_WAITS_HOLDER ||
                         why == SESSION_WAITS_RESHARD || why == SESSION_WAITS_FORWARD;
    forward_retry_in(own, is_long ? FORWARD_LATER_US : FORWARD_SOON_US);
    shard_wait_in(&own->retrying, session, why);
    return SERVICE_FORWARD_WAITS;
}

/* A pipeline waits once, not once for each command. */
bool forward_is_stuck(const struct forward_shard *own, struct forward_client *client, enum session_block why)
{
    DCHECK(wait_kinds[why].limit_us >
           (why == SESSION_WAITS_HOME ? 2 * LEASE_US : 0)); /* an election fits in */
    const int64_t now_us = shard_monotonic_us(own->shard);
    const uint64_t home_changes = atomic_load(&own->cluster->home.changes);
    if (!client->stuck_last_us || now_us > client->stuck_last_us + UNSTUCK_US ||
        (why == SESSION_WAITS_HOME && home_changes != client->stuck_home_changes))
        client->stuck_since_us = now_us;
    client->stuck_home_changes = home_changes;
    client->stuck_last_us = now_us;
    return now_us > client->stuck_since_us + wait_kinds[why].limit_us;
}

/* ---- users: they may differ between nodes, so a request carries its user's name and rules ---- */

static void describe(const struct acl_user *user, struct buffer *out)
{
    struct acl_user *copy = acl_user_copy(user);
    out->failed |= !copy || acl_user_set(copy, SLICE("resetpass"), false) != ACL_RULE_OK;
    write_string(out, user->name);
    if (!out->failed) acl_file_store_rules(copy, out);
    acl_user_release(copy);
}

struct slice forward_rules(struct forward_client *client)
{
    struct acl_user *user = client->session->user;
    if (user != client->user || client->rules.failed) {
        acl_user_release(client->user);
        client->user = acl_user_retain(user);
        buffer_clear(&client->rules);
        if (!user->may_everything) describe(user, &client->rules);
    }
    return client->rules.failed ? (struct slice){0} : buffer_contents(&client->rules);
}

static struct acl_user *create_user(struct slice rules)
{
    struct reader reader = reader_of(rules);
    struct acl_user *user = acl_user_create(rules.len ? read_string(&reader) : SLICE("default"), false);
    const struct slice text = rules.len ? read_rest(&reader) : SLICE("on ~* &* +@all");
    if (!user || reader.failed || !acl_user_set_text(user, text)) {
        acl_user_release(user);
        return NULL;
    }
    user->stamp = UINT64_MAX; /* newer than any of this node's users, so acl_now() leaves it alone */
    return user;
}

struct acl_user *forward_find_user(struct forward_shard *own, struct slice rules)
{
    struct forward_user *known = &own->users[crc32c(0, rules.ptr, rules.len) % FORWARD_USERS];
    if (known->user && slice_equal(rules, buffer_contents(&known->rules))) return known->user;
    acl_user_release(known->user);
    buffer_clear(&known->rules);
    buffer_append(&known->rules, rules.ptr, rules.len);
    known->user = known->rules.failed ? NULL : create_user(rules);
    return known->user;
}
