/* The clock by which a repair gives up: round trips of a link's CHANNEL_STREAM.
 *
 *     LINK_ECHO   is the answer u8
 *
 * On a slow line a parcel can take any time, behind frames or other parcels, or by its own size. An echo
 * queues behind all of that in both directions. So an exchange counts echoes instead of seconds, and its
 * other end has been silent only if several have returned (parcel.h). Seconds count where no echo can return:
 * while either end holds the channel.
 *
 * Tests: test/blackbox/cluster/slow_transfers_test.py. */
#include "cluster/internal.h"

static void send_echo(struct cluster_link *link, bool is_answer)
{
    link->echoes[is_answer] = (struct link_echo){true, link->sent_parcels + link->route->waiting.count};
}

static void fill(struct cluster_link *link)
{
    for (unsigned is_answer = 0; is_answer < ARRAY_LEN(link->echoes); is_answer++) {
        struct link_echo *echo = &link->echoes[is_answer];
        if (!echo->is_due || (link->route->waiting.first && link->sent_parcels < echo->after_parcels))
            continue;
        const size_t begun = link_message_begin(&link->out, LINK_ECHO);
        write_byte(&link->out, is_answer);
        link_message_end(&link->out, begun);
        echo->is_due = false;
    }
}

static void count_echo(struct cluster_link *link)
{
    atomic_fetch_add(&link->route->echoes, 1);
    link->echoed_us = link->thread->now_us;
}

static void take_echo(struct cluster_link *link, struct reader *reader)
{
    const bool is_answer = read_byte(reader);
    reader_require(reader, !is_answer || link->echo_sent_us);
    if (reader->failed) return;
    if (is_answer) {
        link->echo_sent_us = 0;
        count_echo(link);
    } else {
        send_echo(link, true);
    }
}

static void tick_link(struct cluster_link *link)
{
    struct cluster_thread *t = link->thread;
    const bool is_source = t->repair.link == link;
    const bool is_needed = is_source || atomic_load(&link->route->references) > 1;
    const bool can_return = !link->is_held && !link->is_crowded && !MUTANT(repair_gives_up_by_time);
    const bool is_under_way = can_return && link->echo_sent_us;
    if (is_under_way && is_source)
        t->repair.has_progress |= t->now_us > link->echo_sent_us + PARCEL_ECHO_GAP_US;
    if (is_under_way || !is_needed) link->echoed_us = t->now_us;
    if (t->now_us < link->echoed_us + PARCEL_ECHO_GAP_US) return;
    if (can_return) {
        link->echo_sent_us = t->now_us;
        send_echo(link, false);
    } else {
        count_echo(link);
    }
}

static void tick(struct cluster_thread *t)
{
    for (struct cluster_link *link = t->links; link; link = link->next)
        if (link->state == LINK_OPEN) tick_link(link);
}

const struct cluster_protocol echo_protocol = {
    .messages = {{LINK_ECHO, .read = take_echo}}, .tick = tick, .fill = fill};
