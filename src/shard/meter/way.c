/* Where a command's time has gone; see way.h. */
#include "shard/internal.h"

void way_drop(struct way *way)
{
    if (!way->link) return;
    *way->link = way->next;
    if (way->next) way->next->link = way->link;
    way->link = NULL;
}

static void release(struct way *way, int64_t held_us, int64_t now_us)
{
    way->released_us = max_i64(now_us, way->ran_us);
    way->held_us = held_us ? max_i64(held_us, way->ran_us) : way->released_us;
}

static void end(struct shard *shard, struct way *way, int64_t now_us)
{
    way_drop(way);
    if (!way->released_us) release(way, 0, now_us);
    way->sent_us = max_i64(now_us, way->released_us);
    DCHECK(way_times(way).input_us >= 0 && way_times(way).sync_us >= 0 && way_times(way).output_us >= 0);
    if (way->ends) way->ends(shard, way);
}

void way_follow(struct shard *shard, struct session *session, struct way *way, int64_t began_us,
                int64_t ran_us)
{
    struct session_way *seen = &session->way;
    int64_t received_us = seen->received_us && seen->received_us < began_us ? seen->received_us : began_us;
    *way =
        (struct way){.ends = way->ends, .received_us = received_us, .began_us = began_us, .ran_us = ran_us};
    if (seen->stopped_us >= received_us && seen->stopped_us < seen->woken_us && seen->woken_us <= began_us) {
        way->stopped_us = seen->stopped_us;
        way->woken_us = seen->woken_us;
    }
    if (!seen->received_us) { /* a master: nobody is answered */
        end(shard, way, ran_us);
        return;
    }
    way->next = seen->open;
    way->link = &seen->open;
    if (way->next) way->next->link = &way->next;
    seen->open = way;
}

struct way_times way_times(const struct way *way)
{
    int64_t partition_us = way->woken_us - way->stopped_us, sync_us = way->released_us - way->held_us;
    return (struct way_times){.input_us = way->began_us - way->received_us - partition_us,
                              .partition_us = partition_us,
                              .run_us = way->ran_us - way->began_us,
                              .sync_us = way->released_us ? sync_us : -1,
                              .output_us = way->sent_us ? way->sent_us - way->ran_us - sync_us : -1};
}

/* ---- what happens to a session ---- */

void way_stopped(struct shard *shard, struct session *session)
{
    struct session_way *seen = &session->way;
    bool has_waited = seen->stopped_us >= seen->received_us;
    if (has_waited && !seen->woken_us) return; /* and still does */
    seen->stopped_us = shard->span.start_us - (has_waited ? seen->woken_us - seen->stopped_us : 0);
    seen->woken_us = 0;
}

void way_woken(struct shard *shard, struct session *session)
{
    session->way.woken_us = max_i64(shard->span.start_us, session->way.stopped_us);
}

/* A transaction or script that stands still has not answered yet. */
static bool has_no_answer(const struct session *session)
{
    return !reply_len(&session->out) && bitmap_is_empty(&session->held);
}

void way_released(struct shard *shard, struct session *session)
{
    struct session_way *seen = &session->way;
    int64_t now_us = shard->span.start_us;
    if (session->sending) return;
    if (seen->held_us) meter_held_back(shard, session);
    for (struct way *way = seen->open; way && bitmap_is_empty(&session->held); way = way->next)
        release(way, seen->held_us, now_us);
    seen->held_us = 0;
    if (has_no_answer(session)) way_left(shard, session);
}

void way_sent(struct shard *shard, struct session *session)
{
    for (struct way *way = session->way.open, *next; way; way = next) {
        next = way->next;
        if (way->released_us || has_no_answer(session)) end(shard, way, shard->now_monotonic_us);
    }
}

void way_left(struct shard *shard, struct session *session)
{
    while (session->way.open) end(shard, session->way.open, shard->span.start_us);
    session->way.held_us = 0;
}
