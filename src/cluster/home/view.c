/* See view.h. */
#include "cluster/home/internal.h"

/* ---- with the lock ---- */

static void publish(struct home_shared *home)
{
    struct home_view *view = &home->view;
    const struct home_settings *settings = &view->settings;
    const struct slice old_text = home_text_slice(&settings->patterns);
    struct slice new_text =
        settings->written.term ? home_text_slice(&settings->next) : home_view_configured(view);
    if (view->has_request && !home_settings_are_moving(settings)) new_text = home_text_slice(&view->request);
    const bool is_same = home_text_is(&view->old_text, old_text) && home_text_is(&view->new_text, new_text);
    const bool needs_keys = !is_same && (old_text.len || new_text.len);
    struct home_keys *keys = needs_keys ? home_keys_create(old_text, new_text) : NULL;
    atomic_store(&view->is_stale, needs_keys && !keys);
    if (is_same || (needs_keys && !keys)) return;
    home_text_set(&view->old_text, old_text);
    home_text_set(&view->new_text, new_text);
    if (keys && !keys->has_moving) atomic_store(&view->has_strays, true); /* it may have missed the move */
    home_publish_keys(home, keys);
}

/* A request lasts until its move has ended, as a new home may lack the entry that began it. */
static void end_request_if_met(struct home_view *view)
{
    const struct home_settings *settings = &view->settings;
    if (settings->written.term && !home_settings_are_moving(settings) &&
        home_text_is(&settings->patterns, home_text_slice(&view->request)))
        view->has_request = false;
}

static void take(struct home_shared *home, const struct home_settings *settings)
{
    home->view.settings = *settings;
    /* Also if they came by CONFIG SET on another node, which may be gone together with the last log. */
    if (home_text_slice(&settings->next).len) atomic_store(&home->wants_home, true);
    atomic_fetch_add(&home->view.version, 1);
    end_request_if_met(&home->view);
    publish(home);
}

static bool is_newer(const struct home_settings *a, const struct home_settings *b)
{
    return a->written.group == b->written.group && home_mark_is_before(&b->written, &a->written);
}

/* ---- any thread ---- */

bool home_view_open(struct home_shared *home, struct slice configured)
{
    io_mutex_init(&home->view.lock);
    home_text_set(&home->view.configured, configured);
    atomic_store(&home->wants_home, configured.len != 0);
    publish(home);
    return !atomic_load(&home->view.is_stale);
}

void home_view_take_logged(struct home_shared *home, const struct home_settings *settings)
{
    struct home_view *view = &home->view;
    io_mutex_lock(&view->lock);
    if (settings->written.term && !is_newer(&view->settings, settings)) take(home, settings);
    io_mutex_unlock(&view->lock);
}

void home_view_take_stored(struct home_shared *home, const struct home_settings *settings)
{
    struct home_view *view = &home->view;
    io_mutex_lock(&view->lock);
    if (settings->written.term && (!view->settings.written.term || is_newer(settings, &view->settings)))
        take(home, settings);
    io_mutex_unlock(&view->lock);
}

void home_view_request(struct home_shared *home, struct slice text)
{
    struct home_view *view = &home->view;
    io_mutex_lock(&view->lock);
    home_text_set(&view->request, text);
    view->has_request = text.len || view->settings.written.term || atomic_load(&home->wants_home);
    if (text.len) atomic_store(&home->wants_home, true);
    end_request_if_met(view);
    publish(home);
    io_mutex_unlock(&view->lock);
}

bool home_view_get_request(struct home_shared *home, struct home_text *text)
{
    io_mutex_lock(&home->view.lock);
    const bool has_request = home->view.has_request;
    home_text_set(text, has_request ? home_text_slice(&home->view.request) : SLICE(""));
    io_mutex_unlock(&home->view.lock);
    return has_request;
}

bool home_view_is_published(struct home_shared *home)
{
    if (!atomic_load(&home->view.is_stale)) return true;
    io_mutex_lock(&home->view.lock);
    publish(home);
    io_mutex_unlock(&home->view.lock);
    return !atomic_load(&home->view.is_stale);
}

bool home_patterns(struct home_shared *home, struct home_text *in_force, struct home_text *next)
{
    struct home_view *view = &home->view;
    io_mutex_lock(&view->lock);
    home_text_set(in_force, home_text_slice(&view->old_text));
    if (next) home_text_set(next, home_text_slice(&view->new_text));
    const bool is_moving = !home_text_is(in_force, home_text_slice(&view->new_text));
    io_mutex_unlock(&view->lock);
    return is_moving;
}

/* ---- links ---- */

/* Witnesses do not count: they may have been left without the patterns. */
static bool do_members_lack_patterns(const struct cluster_thread *t)
{
    uint64_t members = t->status->nodes;
    for (unsigned node = 1; node < ORIGIN_NODES; node++)
        if (t->status->table.entries[node].flags & MEMBER_IS_WITNESS) members &= ~node_id_bit(node);
    const uint64_t dormant = t->home->status->dormant & members;
    return dormant && 2 * __builtin_popcountll(dormant) >= __builtin_popcountll(members);
}

/* A first home needs the votes of all members, so this comes before its election. A member's edit of the
 * patterns follows as a request. */
void home_view_follow_members(struct cluster_thread *t)
{
    struct home_shared *home = &t->shared->home;
    struct home_view *view = &home->view;
    if (LIKELY(!t->home->status->dormant) || !t->status->is_latecomer || !do_members_lack_patterns(t)) return;
    io_mutex_lock(&view->lock);
    const bool overrules =
        home_view_configured(view).len && !view->settings.written.term && !view->has_request;
    if (overrules) {
        atomic_store(&view->is_overruled, true);
        atomic_store(&home->wants_home, false);
        publish(home);
    }
    io_mutex_unlock(&view->lock);
    if (!overrules || t->stop_us) return;
    cluster_say(
        t, CONFIG_LOG_WARNING,
        "This node is configured with home keys, but its cluster has none. Unless a member's file "
        "has been edited, all keys stay ordinary ones. To change that, use CONFIG SET cluster-home-keys");
    t->host.wake_shards(t->host.context, UINT64_MAX);
}

static void home_view_fill(struct cluster_link *link)
{
    struct home_view *view = &link->thread->shared->home.view;
    if (LIKELY(link->told_patterns == atomic_load(&view->version))) return;
    const size_t begun = link_message_begin(&link->out, LINK_PATTERNS);
    io_mutex_lock(&view->lock);
    link->told_patterns = atomic_load(&view->version);
    home_settings_write(&link->out, &view->settings);
    io_mutex_unlock(&view->lock);
    link_message_end(&link->out, begun);
}

static void home_view_take(struct cluster_link *link, struct reader *reader)
{
    struct cluster_thread *t = link->thread;
    struct home_shared *home = &t->shared->home;
    struct home_settings settings;
    reader_require(reader, home_settings_read(read_rest(reader), &settings) && settings.written.term);
    if (reader->failed) return;
    io_mutex_lock(&home->view.lock);
    const bool is_news = !home->view.settings.written.term || is_newer(&settings, &home->view.settings);
    if (is_news) take(home, &settings);
    io_mutex_unlock(&home->view.lock);
    if (is_news && !t->stop_us) t->host.wake_shards(t->host.context, UINT64_MAX);
}

const struct cluster_protocol home_view_protocol = {
    .messages = {{LINK_PATTERNS, .read = home_view_take}}, .carries_requests = true, .fill = home_view_fill};
