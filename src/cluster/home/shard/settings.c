/* Who sets the patterns of the home keys, and how the settings get into the home log. See move.h. */
#include "cluster/home/shard/move.h"

#include <stdio.h>

#include "base/mutant.h"
#include "config/config_text.h"
#include "shard/load_state.h"

#define SHOWN(text) (int)((text).len < 150 ? (text).len : 150), (text).bytes

bool home_settings_open(struct home_shared *shared, const struct config *config)
{
    shared->work->moves = calloc(1, sizeof *shared->work->moves);
    return home_view_open(shared, config_text_slice(&config->cluster_home_keys)) && shared->work->moves;
}

void home_settings_close(struct home_work *work)
{
    struct home_moves *moves = work->moves;
    if (!moves) return;
    move_round_end(&moves->round);
    for (unsigned node = 0; node < ORIGIN_NODES; node++) {
        buffer_free(&moves->round.members[node].request);
        buffer_free(&moves->round.members[node].configured);
    }
    move_task_free(&moves->task);
    buffer_free(&moves->orphans.keys);
    home_keys_release(moves->keys);
    free(moves);
}

/* ---- the log ---- */

/* `index`: NULL for that of the new entry. */
static void put_with_index(struct home_shard *own, struct home_settings *settings, const uint64_t *index)
{
    const struct home_mark *mark = home_log_lock(own);
    settings->written = (struct home_mark){
        .group = mark->group, .term = mark->term, .index = index ? *index : mark->index + 1};
    buffer_clear(&own->store->settings);
    home_settings_write(&own->store->settings, settings);
    home_log_add_entry(own, true);
    home_settings_changed(own);
}

void home_settings_put(struct home_shard *own, struct home_settings *settings)
{
    put_with_index(own, settings, NULL);
}

void home_settings_put_copied(struct home_shard *own)
{
    struct home_settings settings = moves_of(own)->settings;
    CHECK(home_settings_are_moving(&settings));
    put_with_index(own, &settings, &(uint64_t){HOME_MOVE_COPIED});
}

void home_settings_begin_term(struct home_shard *own)
{
    struct home_settings settings = moves_of(own)->settings;
    struct home_view *view = &own->shared->view;
    if (home_settings_are_copied(&settings) ||
        (home_settings_are_moving(&settings) && settings.written.group == own->store->mark.group)) {
        put_with_index(own, &settings, &(uint64_t){settings.written.index});
        return;
    }
    if (!settings.written.term &&
        !home_view_configured(view).len) { /* all logs are lost, but the patterns may not be */
        io_mutex_lock(&view->lock);
        settings = view->settings;
        io_mutex_unlock(&view->lock);
    }
    if (settings.written.term) {
        home_settings_put(own, &settings);
        return;
    }
    home_log_lock(own);
    home_log_add_entry(own, true);
    home_settings_changed(own);
}

/* Home keys are evicted only if all keys are, and only by the home. */
void home_settings_allow_eviction(struct home_shard *own)
{
    const struct home_keys *keys = moves_of(own)->keys;
    const bool may_evict = atomic_load(&own->store->is_open) && keys && keys->has_all && !keys->has_moving;
    for (unsigned id = 0; id < PARTITION_COUNT; id++) own->store->partitions[id].may_evict = may_evict;
}

static void compare_with_own(struct home_shard *own)
{
    struct home_moves *moves = moves_of(own);
    const struct slice value = home_text_slice(&own->shared->view.configured);
    const bool differs = value.len && !home_text_is(&moves->settings.next, value);
    if (differs && !moves->has_warned)
        move_say(own, CONFIG_LOG_WARNING,
                 "The cluster-home-keys that this node was started with differs from the cluster's, which is "
                 "\"%.*s\". To change that, use CONFIG SET",
                 SHOWN(moves->settings.next));
    moves->has_warned = differs;
}

void home_settings_changed(struct home_shard *own)
{
    struct home_moves *moves = moves_of(own);
    const struct home_settings *settings = &moves->settings;
    struct home_keys *keys = NULL;
    if (home_settings_read(buffer_contents(&own->store->settings), &moves->settings)) {
        if (!settings->written.term) return;
        keys = home_keys_create(home_text_slice(&settings->patterns), home_text_slice(&settings->next));
    }
    if (!keys) {
        home_break(own);
        return;
    }
    home_keys_release(moves->keys);
    moves->keys = keys;
    atomic_store(&own->store->replica.patterns_digest, keys->digest);
    home_settings_allow_eviction(own);
    home_view_take_logged(own->shared, settings);
    compare_with_own(own);
    moves->has_news = own->wakes_shards = own->wakes_cluster = true;
    moves->next_us = 0;
}

/* ---- the home's choice ---- */

/* The configured value counts only for a cluster that has none, or has been restored: all its members are
 * then new. An edit comes as a request, so a node that has been a member before repeats the last
 * agreement. So does one whose configuration says nothing. */
struct slice home_settings_proposal(const struct home_shard *own)
{
    const struct home_view *view = &own->shared->view;
    const struct home_settings *settings = &moves_of(own)->settings;
    const struct config *config = shard_config(own->shard);
    const bool is_given = config_is_given(config, "cluster-home-keys") || config_is_given(config, "topology");
    const bool repeats = settings->written.term && (atomic_load(&view->is_returning) || !is_given);
    return repeats ? home_text_slice(&settings->agreed) : home_view_configured(view);
}

/* NULL: it has not reported to this home, or has lost its link since. */
static struct move_member *reporter(const struct home_shard *own, unsigned node)
{
    struct move_member *member = &moves_of(own)->round.members[node];
    return member->term == own->term && member->link == move_link_to(own, node) ? member : NULL;
}

static bool find_agreement(const struct home_shard *own, struct slice *value)
{
    *value = home_settings_proposal(own);
    for (unsigned node = 1; node < ORIGIN_NODES; node++) {
        const struct move_member *member = reporter(own, node);
        if (cluster_has_member(move_cluster(own), node) &&
            (!member || !slice_equal(buffer_contents(&member->configured), *value)))
            return false;
    }
    return true;
}

static bool find_request(const struct home_shard *own, struct slice *value)
{
    for (unsigned node = 1; node < ORIGIN_NODES; node++) {
        struct move_member *member = reporter(own, node);
        if (!member || !member->has_request) continue;
        member->has_request = false;
        *value = buffer_contents(&member->request);
        return true;
    }
    return false;
}

static bool find_configured(const struct home_shard *own, struct slice *value)
{
    *value = home_view_configured(&own->shared->view);
    for (unsigned node = 1; node < ORIGIN_NODES && !value->len; node++)
        if (reporter(own, node)) *value = buffer_contents(&reporter(own, node)->configured);
    return value->len != 0;
}

bool home_settings_choose(struct home_shard *own, struct home_settings *settings)
{
    const struct home_settings *old = &moves_of(own)->settings;
    struct slice agreed = home_text_slice(&old->agreed);
    struct slice next;
    if (home_settings_are_moving(old)) return false;
    if (old->written.term && load_state_access(shard_node(own->shard)) != LOAD_ACCESS_ALL) return false;
    if (!old->written.term) {
        const bool is_configured = find_configured(own, &agreed);
        next = agreed;
        if (!find_request(own, &next) && !is_configured) return false;
    } else if (!find_request(own, &next)) {
        if (!find_agreement(own, &agreed) || home_text_is(&old->agreed, agreed)) return false;
        next = agreed;
    } else if (home_text_is(&old->patterns, next)) {
        return false;
    }
    *settings = *old;
    home_text_set(&settings->agreed, agreed);
    home_text_set(&settings->next, next);
    if (home_settings_are_moving(settings))
        move_say(own, CONFIG_LOG_NOTICE, "Changing cluster-home-keys from \"%.*s\" to \"%.*s\"",
                 SHOWN(settings->patterns), SHOWN(settings->next));
    return true;
}

/* ---- CONFIG SET ---- */

bool home_settings_allow(const struct node *node, struct slice text, char *error, size_t error_len)
{
    struct cluster *cluster = node->cluster;
    struct home_text in_force;
    struct home_text next;
    if (!cluster) return true;
    const bool is_moving = home_patterns(&cluster->home, &in_force, &next);
    if (home_text_is(&next, text)) return true;
    if (load_state_access(node) != LOAD_ACCESS_ALL) {
        snprintf(error, error_len, "a load has not ended; see LOAD STATUS");
        return false;
    }
    bool keeps_all = atomic_load(&cluster->has_consistent_member) && home_text_is(&next, SLICE("*"));
    if (MUTANT(first_edit_narrows_patterns)) keeps_all = false;
    if (keeps_all) {
        snprintf(error, error_len, "a member has topology consistent; change that on every member first");
        return false;
    }
    for (unsigned id = 1; id < ORIGIN_NODES; id++) {
        if (id == cluster->node || !cluster_has_member(cluster, id) ||
            atomic_load(&cluster->transit.links[id]))
            continue;
        snprintf(error, error_len, "node %u is unreachable, and a change needs all members", id);
        return false;
    }
    if (is_moving) snprintf(error, error_len, "keys are still being moved for the last change; try again");
    return !is_moving;
}

void home_settings_request(struct shard *shard, struct slice text)
{
    struct home_shard *own = home_state(shard);
    if (!own->shared) return;
    home_view_request(own->shared, text);
    moves_of(own)->has_news = own->wakes_shards = own->wakes_cluster = true;
    moves_of(own)->next_us = 0;
}
