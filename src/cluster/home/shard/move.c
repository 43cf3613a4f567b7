/* The event loop's part of moving keys, and its messages. See move.h. */
#include "cluster/home/shard/move.h"

#include <stdarg.h>
#include <stdio.h>

#include "shard/backpressure.h"

#define BUSY_US 2000
#define IDLE_US 100000

void move_say(const struct home_shard *own, enum config_log level, const char *format, ...)
{
    const struct node *node = shard_node(own->shard);
    char sentence[512];
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(sentence, sizeof sentence, format, arguments);
    va_end(arguments);
    for (char *at = sentence; *at; at++)
        if ((unsigned char)*at < ' ' || *at == 0x7f) *at = '?';
    if (node->host.log) node->host.log(node->host.context, level, sentence);
}

uint64_t move_link_to(const struct home_shard *own, unsigned node)
{
    return atomic_load(&move_cluster(own)->transit.links[node]);
}

uint64_t move_nodes_in_reach(const struct home_shard *own)
{
    const struct cluster *cluster = move_cluster(own);
    uint64_t nodes = UINT64_C(1) << cluster->node;
    for (unsigned node = 1; node < ORIGIN_NODES; node++)
        if (move_link_to(own, node) && atomic_load(&cluster->nodes[node].state) == CLUSTER_MEMBER_SERVES)
            nodes |= UINT64_C(1) << node;
    return nodes & ~atomic_load(&cluster->hung);
}

/* ---- sending ---- */

void move_message_begin(struct buffer *message, enum move_message kind, struct move_order order)
{
    buffer_init(message);
    link_message_begin(message, LINK_MOVE);
    write_byte(message, kind);
    write_word(message, order.term);
    write_varint(message, order.number);
}

void move_send(struct home_shard *own, unsigned node, struct buffer *message)
{
    struct cluster *cluster = move_cluster(own);
    struct transit *transit = &cluster->transit;
    link_message_end(message, 0);
    if (node != cluster->node) {
        if (!transit_send(transit, node, move_link_to(own, node), message))
            atomic_fetch_or(&transit->broken, UINT64_C(1) << node);
        own->wakes_cluster = true;
        return;
    }
    struct transit_batch *batch = transit_batch_create(node, 0, message);
    if (batch) {
        inbox_push(&transit->moves, &batch->letter);
    } else {
        atomic_fetch_add(&transit->link_changes, 1);
        moves_of(own)->has_news = true;
    }
}

void move_signal(struct home_shard *own, unsigned node, enum move_message kind, struct move_order order)
{
    struct buffer message;
    move_message_begin(&message, kind, order);
    move_send(own, node, &message);
}

static void send_status(struct home_shard *own)
{
    struct home_moves *moves = moves_of(own);
    struct home_view *view = &own->shared->view;
    const unsigned home = home_of_term(own->term);
    const uint64_t link = move_link_to(own, home);
    const bool has_strays = atomic_load(&view->has_strays) && peers_state(own->shard)->serves;
    if (!own->term || (!link && home != move_cluster(own)->node)) return;
    if (!moves->has_news && moves->told_term == own->term && moves->told_link == link &&
        (!has_strays || shard_monotonic_us(own->shard) < moves->repeats_us))
        return;
    struct home_text request;
    struct buffer message;
    moves->has_news = false;
    moves->told_term = own->term;
    moves->told_link = link;
    moves->repeats_us = shard_monotonic_us(own->shard) + IDLE_US;
    if (!moves->settings.next.len) atomic_store(&view->has_strays, false);
    move_message_begin(&message, MOVE_STATUS, (struct move_order){.term = own->term});
    write_byte(&message, has_strays && !moves->task.state);
    write_byte(&message, home_view_get_request(own->shared, &request));
    write_string(&message, home_text_slice(&request));
    write_string(&message, home_settings_proposal(own));
    move_send(own, home, &message);
}

/* ---- receiving ---- */

static void take_messages(struct home_shard *own)
{
    struct transit *transit = &move_cluster(own)->transit;
    for (struct letter *letter = inbox_take(&transit->moves), *next; letter; letter = next) {
        struct transit_batch *batch = OWNER_OF(letter, struct transit_batch, letter);
        struct reader reader = reader_of((struct slice){(const char *)batch->message, batch->len});
        next = letter->next;
        read_bytes(&reader, sizeof(struct message_head));
        const enum move_message kind = read_byte(&reader);
        struct move_order order = {.term = read_word(&reader)};
        order.number = read_varint(&reader);
        reader_require(&reader,
                       kind < MOVE_SYNC || (kind <= MOVE_STORED && home_of_term(order.term) == batch->node));
        if (!reader.failed && kind < MOVE_SYNC)
            move_round_take(own, kind, order, batch, &reader);
        else if (!reader.failed)
            move_task_take(own, kind, order, batch->link, &reader);
        if (reader.failed) {
            atomic_fetch_or(&transit->broken, UINT64_C(1) << batch->node);
            own->wakes_cluster = true;
        }
        transit_batch_free(batch);
    }
}

/* ---- the event loop ---- */

void home_move_some(struct home_shard *own)
{
    struct home_moves *moves = moves_of(own);
    const struct inbox *inbox = &move_cluster(own)->transit.moves;
    const int64_t now_us = shard_monotonic_us(own->shard);
    bool goes_on = !inbox_is_empty(inbox) || moves->term != own->term;
    if (LIKELY(!goes_on && !own->term && !moves->task.state)) return;
    if (backpressure_stops_replication(own->shard)) {
        const int64_t retry_us = backpressure_retry_us(own->shard);
        if (retry_us < own->due_us) own->due_us = retry_us;
        return;
    }
    if (goes_on || now_us >= moves->next_us) {
        moves->term = own->term;
        own->moves_until_us = io_monotonic_us(shard_io(own->shard)) + MOVE_SLICE_US;
        home_view_is_published(own->shared);
        send_status(own);
        take_messages(own);
        move_orphans_step(own);
        goes_on = move_round_step(own);
        bool has_more = move_task_step(own);
        for (unsigned steps = 1; has_more && steps < 256 && move_has_time(own); steps++)
            has_more = move_task_step(own);
        goes_on |= has_more || !inbox_is_empty(inbox);
        const bool is_home = home_of_term(own->term) == move_cluster(own)->node;
        const bool is_unsettled = !moves->settings.written.term || home_settings_are_moving(&moves->settings);
        moves->is_busy = goes_on || moves->task.state || moves->round.state ||
                         buffer_len(&moves->orphans.keys) ||
                         (is_home && (is_unsettled || moves->round.is_wanted));
        moves->next_us = goes_on ? now_us : now_us + (moves->is_busy ? BUSY_US : IDLE_US);
    }
    if (moves->is_busy && moves->next_us < own->due_us)
        own->due_us = goes_on ? SERVICE_AT_ONCE : moves->next_us;
}
