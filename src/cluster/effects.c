/* Passes events to the membership, and carries out what it decides (membership/membership.h). */
#include "cluster/internal.h"

#include <errno.h>

#include "cluster/origins/reuse.h"
#include "io/unsent.h"
#include "persist/archive/word_file.h"
#include "persist/wal/folder.h"

bool cluster_has_link(const struct cluster_thread *t, const struct replog *log)
{
    for (const struct cluster_link *link = t->links; link; link = link->next)
        if (link->state == LINK_OPEN && link->log == log) return true;
    return false;
}

bool cluster_is_current(const struct cluster_thread *t, const struct replog *log)
{
    return t->origins[log->node] == log->origin || log == t->own || cluster_has_link(t, log);
}

/* ---- the member table ---- */

/* What a node had acknowledged says nothing of its next start. */
static void follow_table(struct cluster_thread *t)
{
    for (unsigned node = 1; node < ORIGIN_NODES; node++) {
        const struct member_entry *entry = &t->status->table.entries[node];
        const uint64_t origin = entry->version && !(entry->flags & MEMBER_IS_FORGOTTEN) ? entry->origin : 0;
        const uint64_t reused = origin && entry->is_reusing ? entry->reused : 0;
        t->wants_round |= reused != t->reused[node];
        t->reused[node] = reused;
        if (origin == t->origins[node]) continue;
        t->origins[node] = origin;
        t->table_changed_us = t->now_us;
        t->wants_round = true; /* for the new roster */
        status_reset_lag(t, node);
        for (struct replog *log = t->all_logs; log; log = log->next) log->acked[node] = 0;
        if (!origin) atomic_store(&t->shared->nodes[node].is_linked, false);
        atomic_store(&t->shared->nodes[node].acked, 0);
        atomic_store(&t->shared->nodes[node].synced, 0);
        atomic_store(&t->shared->nodes[node].synced_home_term, 0);
        atomic_store(&t->shared->nodes[node].release, 0);
    }
    atomic_store(&t->shared->spread.table_factor, t->status->table.factor);
    atomic_store(&t->shared->home.view.is_returning, t->status->is_returning);
    atomic_store(&t->shared->spread.is_factor_edited, t->status->is_factor_edited);
    t->has_unsaved_table = true;
    t->spread.is_due = true;
    /* A starting node takes all partitions until it knows the members, and changes follow their table. */
    if (!t->spread.has_started && !t->stop_us) spread_decide(t);
    status_publish_table(t);
}

void cluster_take_table_path(struct cluster_thread *t)
{
    char *path = atomic_load(&t->shared->table_path) ? atomic_exchange(&t->shared->table_path, NULL) : NULL;
    if (!path) return;
    const bool moves = !t->table_path || strcmp(path, t->table_path) != 0;
    t->has_unsaved_table |= moves;
    t->table_moves += moves;
    free(t->table_path);
    t->table_path = path;
}

/* A table that cannot be read counts, since the node may have data of its cluster. */
bool cluster_has_saved_membership(struct cluster_thread *t)
{
    struct member_table table = {0};
    size_t len = 0;
    int error = 0;
    if (!t->table_path || !atomic_load(&t->shared->is_stored)) return false;
    char *bytes = io_file_load(t->io, t->table_path, MEMBER_TABLE_BYTES_MAX, &len, &error);
    if (!bytes) return error != -ENOENT;
    const bool is_valid = member_table_join(&table, (struct slice){bytes, len}) != MEMBER_TABLE_INVALID;
    free(bytes);
    return !is_valid || table.cluster_id || member_table_nodes(&table) & ~node_id_bit(t->shared->node);
}

static uint64_t load_nodes(struct cluster_thread *t, const char *name)
{
    char directory[LOG_PATH_MAX];
    uint64_t nodes = 0;
    if (cluster_find_directory(t, directory) && word_file_load(t->io, directory, name, &nodes) != 0)
        cluster_say(t, CONFIG_LOG_WARNING,
                    "Cannot read %.300s/%s. Former members will be learned from the data", directory, name);
    return nodes;
}

void cluster_load_table(struct cluster_thread *t)
{
    size_t len = 0;
    int error = 0;
    cluster_take_table_path(t);
    const bool is_stored = t->table_path && atomic_load(&t->shared->is_stored);
    char *table = is_stored ? io_file_load(t->io, t->table_path, MEMBER_TABLE_BYTES_MAX, &len, &error) : NULL;
    if (is_stored && !table && error != -ENOENT)
        cluster_say(t, CONFIG_LOG_WARNING, "Cannot read %.300s: %s. Members will be learned from peers",
                    t->table_path, strerror(-error));
    wholeness_load(t, table != NULL);
    cluster_tell(t, (struct membership_event){.kind = ON_LOADED,
                                              .table = {table, table ? len : 0},
                                              .restorers = atomic_load(&t->shared->restorers),
                                              .archived_members = load_nodes(t, WORD_FILE_MEMBERS),
                                              .archived_forgotten = load_nodes(t, WORD_FILE_FORGOTTEN),
                                              .waits_for_data = atomic_load(&t->shared->waits_for_data)});
    free(table);
    const struct member_entry *own = &t->status->table.entries[t->shared->node];
    home_disk_load(t, own->origin == t->status->origin ? own->replaces : own->origin);
}

/* ---- effects ---- */

static void report(struct cluster_thread *t, const struct membership_effect *effect)
{
    const char *text = membership_cause_text(effect->cause);
    const struct member_address *address = effect->address;
    if (admission_is_stray(t)) return; /* it reports why it has no links */
    if (effect->cause == CAUSE_DUPLICATE_ID) t->duplicate_id_us = t->now_us;
    if (effect->node && address)
        cluster_complain(t, "Node %u at %.64s:%u: %s", effect->node, address->host, address->port, text);
    else if (address)
        cluster_complain(t, "%.64s:%u: %s", address->host, address->port, text);
    else if (effect->node)
        cluster_complain(t, "Node %u: %s", effect->node, text);
    else if (effect->cause == CAUSE_SILENT_MEMBER)
        cluster_complain(
            t, "This node has reached no member since its start, and the metadata of its changes has "
               "outgrown its part of cluster-backlog-size, so it compacts alone. Check cluster-seeds");
    else
        cluster_complain(t, "%s", text);
}

static void warn_of_unused_factor(struct cluster_thread *t)
{
    const unsigned own = t->status->table.entries[t->shared->node].factor;
    if (own && own != t->status->table.factor && !t->status->is_factor_edited)
        cluster_say(t, CONFIG_LOG_WARNING,
                    "This node was started with cluster-replication-factor %u, but takes the cluster's "
                    "factor, which differs. To change that, use CONFIG SET",
                    own);
}

static void say_serving(struct cluster_thread *t)
{
    warn_of_unused_factor(t);
    if (t->status->linked || !(member_table_nodes(&t->status->table) & ~node_id_bit(t->shared->node)))
        cluster_say(t, CONFIG_LOG_NOTICE, "Serving as node %u of the cluster", t->shared->node);
    else
        cluster_say(t, CONFIG_LOG_WARNING,
                    "No other member can be reached. Node %u serves the data that it has, and merges later",
                    t->shared->node);
}

void cluster_serve(struct cluster_thread *t, bool is_first)
{
    spread_decide(t);
    if (!reuse_lets_serve(t)) return;
    CHECK(identity_is_member(t) && !identity_lacks_share(t));
    if (is_first) say_serving(t);
    status_publish_table(t);
    atomic_store(&t->shared->serves, true);
    t->host.wake_shards(t->host.context, UINT64_MAX);
}

static void cluster_publish_members(struct cluster_thread *t)
{
    struct cluster *cluster = t->shared;
    const uint64_t away = t->status->members & ~publish_heard_nodes(t) & ~node_id_bit(cluster->node);
    atomic_store(&cluster->presumed, t->status->presumed);
    atomic_store(&cluster->crdt.has_new_member_table, !t->status->is_returning);
    bool is_news = atomic_exchange(&cluster->members, t->status->members) != t->status->members;
    is_news |= atomic_exchange(&cluster->silent, t->status->silent & away) != (t->status->silent & away);
    is_news |= atomic_exchange(&cluster->away, away) != away;
    if (!is_news) return;
    atomic_fetch_add(&cluster->members_round, 1);
    cluster_visit(t, bitmap_all());
}

/* A link that replaces another one to the same node is no news. */
static void log_link_opened(struct cluster_thread *t, const struct cluster_link *link)
{
    const unsigned node = link->log->node;
    if (link->tunnel.carrier)
        cluster_notify(t, node, CONFIG_LOG_NOTICE, "Replicating with node %u through node %u", node,
                       link->tunnel.carrier->log->node);
    if (link->tunnel.id) return;
    if (!(t->logged_links & node_id_bit(node)))
        cluster_notify(t, node, CONFIG_LOG_NOTICE, "Linked with node %u", node);
    t->logged_links |= node_id_bit(node);
}

/* Whether another link with the same node is in that state. */
static bool has_other_link(const struct cluster_link *link, enum link_state state)
{
    const unsigned node = origin_node(link->theirs.origin);
    for (const struct cluster_link *other = link->thread->links; other; other = other->next)
        if (other != link && other->state == state && origin_node(other->theirs.origin) == node) return true;
    return false;
}

/* When two nodes dial each other at once, the peer's close of the spare link may overtake its proof on the
 * link that stays. So the loss of a link during such a handshake is logged only if the handshake fails. */
static bool is_loss(const struct cluster_link *link, enum membership_cause cause)
{
    if (cause == CAUSE_DUPLICATE_LINK || link->tunnel.id) return false;
    if (link->state == LINK_OPEN) return cause != CAUSE_NETWORK || !has_other_link(link, LINK_PROVING);
    return link->state == LINK_PROVING && !has_other_link(link, LINK_OPEN) &&
           link->thread->logged_links & node_id_bit(origin_node(link->theirs.origin));
}

static void log_link_lost(struct cluster_thread *t, unsigned node, enum membership_cause cause)
{
    t->logged_links &= ~node_id_bit(node);
    if (t->status->table.entries[node].flags & MEMBER_IS_FORGOTTEN)
        cluster_notify(t, node, CONFIG_LOG_NOTICE, "Node %u has left the cluster", node);
    else
        cluster_notify(t, node, CONFIG_LOG_NOTICE, "Lost the link to node %u. %s. Trying to reconnect", node,
                       membership_cause_text(cause));
}

static void act_on_link(struct cluster_thread *t, struct cluster_link *link,
                        const struct membership_effect *effect)
{
    const bool is_open = link->state == LINK_OPEN;
    if (effect->kind == DO_CLOSE && is_loss(link, effect->cause))
        log_link_lost(t, origin_node(link->theirs.origin), is_open ? effect->cause : CAUSE_NETWORK);
    t->spread.is_due |= effect->kind == DO_CLOSE ? is_open : effect->kind == DO_OPEN;
    /* Its commands fail now. They must not arrive when the network is back, and undo later writes. */
    if (effect->kind == DO_CLOSE && effect->cause == CAUSE_TIMEOUT && is_open && link->conn)
        io_drop_unsent_at_close(link->conn);
    if (effect->kind == DO_CLOSE) {
        link->was_reset = effect->cause == CAUSE_NETWORK || effect->cause == CAUSE_DUPLICATE_LINK;
        link_close(link);
    }
    if (effect->kind == DO_OPEN) peer_open(link, effect->origin);
    if (effect->kind == DO_OPEN && link->state == LINK_OPEN) log_link_opened(t, link);
    if (!is_open) return; /* or it has failed to open, and is closed next */
    if (effect->kind == DO_GOSSIP) peer_gossip(link);
    if (effect->kind == DO_FOLLOW || effect->kind == DO_UNFOLLOW)
        peer_follow(link, effect->origin, effect->kind == DO_FOLLOW);
    if (effect->kind == DO_REPAIR) repair_pass_begin(t, link, effect);
}

static void act(struct cluster_thread *t, const struct membership_effect *effect)
{
    struct cluster_link *link;
    switch (effect->kind) {
    case DO_DIAL:
        if (!t->stop_us && !admission_is_stray(t)) link_dial(t, effect);
        return;
    case DO_ADMIT:
        if (!admission_is_stray(t)) link_admit(t, effect);
        return;
    case DO_TUNNEL: link_begin_tunnel(t, effect); return;
    case DO_CANCEL_REPAIR: repair_pass_interrupt(t, effect->is_link_lost); return;
    case DO_SERVE:
        if (!t->shared->is_causal) cluster_serve(t, true); /* a causal node has more to wait for */
        return;
    case DO_SET_MEMBERS: cluster_publish_members(t); return;
    case DO_SAVE: follow_table(t); return;
    case DO_REPORT: report(t, effect); return;
    default:
        link = link_find(t, effect->link);
        if (link) act_on_link(t, link, effect);
    }
}

void cluster_tell(struct cluster_thread *t, struct membership_event event)
{
    t->needs_steps = true;
    event.now_ms = t->now_us / 1000;
    /* A node of a partial cluster forwards what it lacks. */
    event.lacks_data = (t->wholeness.awaited && !t->spread.is_partial) || admission_is_stray(t);
    event.lacks_data |= !identity_is_member(t) || identity_lacks_share(t) || identity_seems_replaced(t);
    event.needed_links = t->spread.is_partial ? 0 : t->wholeness.awaited_if_unlinked;
    event.urgent_links = transit_suspended_nodes(t);
    event.writers = roster_writers(t);
    event.awaited_source = t->repair.route && !t->repair.link ? t->repair.route->node : 0;
    event.far = t->distances.far;
    event.hinted = gateway_find_hinted(t);
    event.barred_sources = t->gateways.barred;
    event.relays = t->gateways.relays;
    const struct membership_effects effects = membership_step(t->membership, &event);
    for (unsigned i = 0; i < effects.count; i++) act(t, &effects.list[i]);
}

/* ---- events ---- */

static void take_commands(struct cluster_thread *t)
{
    struct cluster *cluster = t->shared;
    if (t->status->state == MEMBERSHIP_LOADING) return;
    struct letter *letter = inbox_is_empty(&cluster->meetings) ? NULL : inbox_take(&cluster->meetings);
    for (struct letter *next; letter; letter = next) {
        struct cluster_meeting *meeting = OWNER_OF(letter, struct cluster_meeting, letter);
        next = letter->next;
        cluster_tell(t, (struct membership_event){.kind = ON_MEET, .address = &meeting->address});
        free(meeting);
    }
    for (uint64_t nodes = atomic_load(&cluster->forgets) ? atomic_exchange(&cluster->forgets, 0) : 0; nodes;
         nodes &= nodes - 1)
        cluster_tell(t,
                     (struct membership_event){.kind = ON_FORGET, .node = (unsigned)__builtin_ctzll(nodes)});
}

static void take_gossip(struct cluster_link *link, struct reader *reader)
{
    const enum membership_state state = read_byte(reader);
    cluster_tell(link->thread,
                 (struct membership_event){
                     .kind = ON_GOSSIP, .link = link->id, .state = state, .table = read_rest(reader)});
    if (!link->thread->status->refusal) return;
    for (link = link->thread->links; link; link = link->next) link_fail(link, CAUSE_NETWORK);
}

static void tell_progress(struct cluster_thread *t)
{
    for (struct cluster_link *link = t->links; link; link = link->next) {
        if (link->state == LINK_OPEN && (link->has_heard || link->is_paused))
            cluster_tell(t, (struct membership_event){.kind = ON_HEARD, .link = link->id});
        link->has_heard = false;
        link->quiet_ticks++;
    }
    if (t->repair.link && t->repair.has_progress) {
        t->repair.has_progress = false;
        cluster_tell(t, (struct membership_event){.kind = ON_REPAIR_PROGRESS, .link = t->repair.link->id});
    }
}

static void publish_and_save(struct cluster_thread *t)
{
    if (t->status->state != MEMBERSHIP_LOADING) cluster_publish_members(t);
    cluster_save_table(t);
}

const struct cluster_protocol membership_protocol = {
    .messages = {{LINK_GOSSIP, .read = take_gossip}}, .prepare = take_commands, .tick = tell_progress};

const struct cluster_protocol members_protocol = {.tick = publish_and_save};
