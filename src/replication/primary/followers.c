/* What every shard does for followers: commands of its changes, WAIT, reports. See followers.h. */
#include <stdio.h>
#include <stdlib.h>

#include "session/waiter.h"
#include "replication/primary/followers_internal.h"
#include "cluster/shard/peers.h"
#include "persist/shard/persist.h"

static struct feed_lane *lane_of(const struct shard *shard)
{
    return &followers_of(shard->node)->lanes[shard->index].lane;
}

/* ---- changes ---- */

/* NULL: there is no history. */
static struct feed_unit *open_unit(struct shard *shard, struct followers *all)
{
    if (!atomic_load_explicit(&all->streams, memory_order_relaxed)) return NULL;
    shard->unfed = true;
    return feed_lane_unit(lane_of(shard));
}

void followers_tell(struct shard *shard, const struct record *record)
{
    struct followers *all = followers_of(shard->node);
    struct snapshot_image *image = all->images[record->partition];
    if (UNLIKELY(image != NULL)) image_follow(&image->image, record);
    if (UNLIKELY(shard->changes_all) && (record->op == RECORD_FLUSH || record->op == RECORD_SWAP)) return;
    struct feed_unit *unit = open_unit(shard, all);
    enum feed_loss loss = unit ? feed_unit_add(unit, &shard->env, record) : FEED_WHOLE;
    if (LIKELY(loss == FEED_WHOLE)) return;
    atomic_store(&all->order.loss, loss);
    lane_of(shard)->has_sent = true;
}

void followers_begin_all(struct shard *shard)
{
    if (shard) shard->changes_all = true;
}

/* FLUSH and SWAPDB: behind the keys that were found dead on the way, which had not been moved yet. */
void followers_repeat(const struct command_context *ctx, const struct slice *argv, int argc)
{
    struct shard *shard = ctx->shard;
    if (!shard) return;
    shard->changes_all = false;
    struct feed_unit *unit = shard->feeds ? open_unit(shard, followers_of(shard->node)) : NULL;
    if (unit) feed_unit_say(unit, ctx->db, argv, argc);
}

void followers_unit_ends(struct shard *shard)
{
    struct feed_lane *lane = lane_of(shard);
    if (UNLIKELY(atomic_load_explicit(&shard->node->units_are_void, memory_order_relaxed)))
        lane->unit.out.failed = true;
    feed_lane_end(&followers_of(shard->node)->order, lane, shard->index, false);
    shard->unfed = false;
}

void followers_suspend(struct shard *shard, struct session_unit *unit)
{
    struct feed_lane *lane = lane_of(shard);
    unit->unfed = malloc(sizeof *unit->unfed);
    if (unit->unfed) {
        *unit->unfed = lane->unit;
        lane->unit = (struct feed_unit){0};
        shard->unfed = false;
    } else {
        lane->unit.out.failed = true;
        followers_unit_ends(shard);
    }
}

void followers_resume(struct shard *shard, struct session_unit *unit)
{
    struct feed_lane *lane = lane_of(shard);
    CHECK(!shard->unfed);
    reply_free(&lane->unit.out);
    lane->unit = *unit->unfed;
    free(unit->unfed);
    unit->unfed = NULL;
    shard->unfed = true;
}

/* ---- WAIT ---- */

uint64_t followers_offset(const struct node *node)
{
    const struct followers *all = followers_of(node);
    return all ? feed_order_offset(&all->order) : 0;
}

int64_t followers_with(const struct node *node, uint64_t offset)
{
    const struct followers *all = followers_of(node);
    int64_t count = 0;
    if (!all || atomic_load(&all->order.loss) != FEED_WHOLE) return 0; /* what is lost has no offset */
    for (int i = 0; i < FOLLOWERS_MAX; i++) count += atomic_load(&all->of[i].confirmed) >= (int64_t)offset;
    return count;
}

int64_t followers_count_good(const struct node *node, const struct config *config, int64_t now_monotonic_us)
{
    const struct followers *all = followers_of(node);
    int64_t count = 0;
    for (int i = 0; all && i < FOLLOWERS_MAX; i++) {
        int64_t lag_s = (now_monotonic_us - atomic_load(&all->of[i].heard_us)) / 1000000;
        count += follower_is(&all->of[i], FOLLOWER_ONLINE) && atomic_load(&all->of[i].counts) &&
                 lag_s <= config->min_replicas_max_lag_s;
    }
    return count;
}

static void answer_waiters(struct shard *shard, struct followers *all)
{
    struct followers_lane *own = &all->lanes[shard->index];
    char text[24];
    atomic_fetch_or(&all->waiters, UINT64_C(1) << shard->index); /* before it looks */
    uint32_t news = atomic_load(&all->news);
    if (!shard->awaits_followers_anew && news == own->answered) return;
    if (shard->awaits_followers_anew) {
        atomic_store(&all->asks, true);
        own->lane.has_sent = true;
    }
    own->answered = news;
    shard->awaits_followers = shard->awaits_followers_anew = false;
    for (struct session *s = shard->sessions; s; s = s->all_next) {
        if (s->block != SESSION_WAITS_KEYS || !s->waiter->wants.peers) continue;
        int64_t count = wait_count_copies(shard->node, s, s->waiter->wants.offset);
        snprintf(text, sizeof text, ":%lld\r\n", (long long)count);
        if (count >= s->waiter->wants.peers)
            wait_answer_now(shard, s->waiter, text);
        else
            shard->awaits_followers = true;
    }
}

/* ---- the turn ---- */

void followers_look(struct shard *shard)
{
    struct followers *all = followers_of(shard->node);
    if (LIKELY(!all)) return;
    struct followers_lane *own = &all->lanes[shard->index];
    uint32_t round = atomic_load(&all->round);
    if (shard->index == 0 && !inbox_is_empty(&all->order.inbox)) shard->leads = true;
    if (LIKELY(round == atomic_load_explicit(&own->heard, memory_order_relaxed) && shard->feeds == round % 2))
        return;
    shard->feeds = round % 2;
    persist_choose_sink(shard);
    if (!shard->feeds) feed_lane_free(&own->lane);
    atomic_store(&own->heard, round);
}

void followers_rest(struct shard *shard)
{
    struct followers *all = followers_of(shard->node);
    if (LIKELY(!all)) return;
    struct feed_lane *lane = lane_of(shard);
    DCHECK(!shard->unfed);
    if (UNLIKELY(shard->awaits_followers)) answer_waiters(shard, all);
    feed_lane_send(&all->order, lane, shard->index);
    if (!lane->has_sent) return;
    lane->has_sent = false;
    node_knock_at(shard->node, 0);
}

/* ---- reports ---- */

static void report(const struct follower *follower, enum follower_state state, struct follower_report *out)
{
    uint64_t words[FOLLOWER_HOST_MAX / 8];
    for (size_t i = 0; i < FOLLOWER_HOST_MAX / 8; i++) words[i] = atomic_load(&follower->host[i]);
    memcpy(out->host, words, sizeof words);
    out->host[FOLLOWER_HOST_MAX - 1] = 0;
    out->is_online = state == FOLLOWER_ONLINE;
    out->state = out->is_online ? "online" : state == FOLLOWER_COPIES ? "send_bulk" : "wait_bgsave";
    out->port = atomic_load(&follower->port);
    out->offset = atomic_load(&follower->confirmed) < 0 ? 0 : atomic_load(&follower->acked);
    out->heard_us = atomic_load(&follower->heard_us);
}

static uint64_t between(uint64_t from, uint64_t to)
{
    return from < to ? to - from : 0;
}

uint64_t followers_memory(const struct node *node)
{
    const struct followers *all = followers_of(node);
    return all ? between(atomic_load(&all->in_memory), atomic_load(&all->end)) : 0;
}

void followers_report(const struct node *node, struct followers_report *out)
{
    const struct followers *all = followers_of(node);
    memset(out, 0, offsetof(struct followers_report, of));
    if (!all) return;
    out->has_history = atomic_load(&all->streams);
    out->first = atomic_load(&all->first);
    out->disk_bytes = between(out->first, atomic_load(&all->in_memory));
    out->memory_bytes = followers_memory(node);
    for (int i = 0; i < FOLLOWERS_MAX; i++) {
        enum follower_state state = (enum follower_state)atomic_load(&all->of[i].state);
        if (state != FOLLOWER_NONE && state != FOLLOWER_AWAY)
            report(&all->of[i], state, &out->of[out->count++]);
    }
}

void followers_free(struct node *node)
{
    struct followers *all = followers_of(node);
    if (!all) return;
    feed_order_clear(&all->order);
    for (int i = 0; i < SHARDS_MAX; i++) feed_lane_free(&all->lanes[i].lane);
    free(all);
}
