/* See order.h. A batch is a row of units, each with a head. */
#include "replication/primary/order.h"

#include <stdlib.h>

#define BATCH_BYTES (64u << 10) /* a longer one leaves at once; a longer unit is not copied */
#define MULTI       SLICE("*1\r\n$5\r\nMULTI\r\n")
#define EXEC        SLICE("*1\r\n$4\r\nEXEC\r\n")

struct head {
    uint64_t offset, len; /* len: of its commands */
    bool is_several, has_deadlines, is_quiet, selects;
    uint8_t db;
};

struct feed_batch {
    struct letter letter; /* kind: its lane */
    struct feed_batch *next;
    char *bytes;
    size_t at, len, capacity;
};

/* ---- lanes ---- */

struct feed_unit *feed_lane_unit(struct feed_lane *lane)
{
    static const struct head later;
    struct feed_unit *unit = &lane->unit;
    if (reply_len(&unit->out) == 0) reply_raw(&unit->out, &later, sizeof later);
    unit->out.limit = FEED_UNIT_BYTES;
    return unit;
}

/* Gives the bytes away, and has none afterwards. */
static void send(struct feed_order *order, struct feed_lane *lane, unsigned index, struct reply *units)
{
    struct feed_batch *batch = NULL;
    if (reply_len(units) == 0) return;
    int64_t size = units->end - units->begin, longest = atomic_load(&order->longest);
    if (atomic_load(&order->bytes) < FEED_ORDER_BYTES + longest) batch = calloc(1, sizeof *batch);
    lane->has_sent = true;
    if (!batch) {
        atomic_store(&order->loss, FEED_NO_MEMORY);
        reply_free(units);
        return;
    }
    batch->letter.kind = (uint8_t)index;
    batch->bytes = reply_detach(units, &batch->len, &batch->capacity);
    atomic_fetch_add_explicit(&order->bytes, size, memory_order_relaxed);
    if (size > longest) atomic_store(&order->longest, size);
    inbox_push(&order->inbox, &batch->letter);
}

void feed_lane_send(struct feed_order *order, struct feed_lane *lane, unsigned index)
{
    send(order, lane, index, &lane->batch);
}

static void take_offset(struct feed_order *order, struct feed_unit *unit, bool is_quiet)
{
    struct head head = {.len = reply_len(&unit->out) - sizeof head,
                        .is_several = feed_unit_is_transaction(unit),
                        .has_deadlines = unit->has_deadlines,
                        .is_quiet = is_quiet,
                        .db = unit->first_db};
    char text[FEED_SELECT_MAX];
    uint64_t word = atomic_load_explicit(&order->word, memory_order_relaxed), next;
    do {
        uint64_t db = word & ((1u << FEED_DB_BITS) - 1);
        head.offset = word >> FEED_DB_BITS;
        head.selects = unit->has_db && db != 1u + unit->first_db;
        next = head.offset + head.len + (head.is_several ? MULTI.len + EXEC.len : 0) +
               (head.selects ? feed_select(text, head.db).len : 0);
        next = next << FEED_DB_BITS | (unit->has_db ? 1u + unit->db : db);
    } while (!atomic_compare_exchange_weak(&order->word, &word, next));
    memcpy(unit->out.begin, &head, sizeof head);
}

void feed_lane_end(struct feed_order *order, struct feed_lane *lane, unsigned index, bool is_quiet)
{
    struct feed_unit *unit = &lane->unit;
    feed_unit_end(unit);
    size_t len = reply_len(&unit->out);
    if (UNLIKELY(unit->out.failed || (len <= BATCH_BYTES && !reply_room(&lane->batch, len)))) {
        atomic_store(&order->loss, FEED_NO_MEMORY);
        lane->has_sent = true;
        lane->batch.failed = false; /* it is as it was */
        reply_free(&unit->out);
    } else if (unit->commands > 0) {
        take_offset(order, unit, is_quiet);
        if (len <= BATCH_BYTES) reply_raw(&lane->batch, unit->out.begin, len);
        if (len > BATCH_BYTES || reply_len(&lane->batch) > BATCH_BYTES) feed_lane_send(order, lane, index);
        if (len > BATCH_BYTES) send(order, lane, index, &unit->out);
    }
    reply_clear(&unit->out);
    *unit = (struct feed_unit){.out = unit->out};
}

void feed_lane_free(struct feed_lane *lane)
{
    reply_free(&lane->unit.out);
    reply_free(&lane->batch);
    *lane = (struct feed_lane){0};
}

/* ---- the reader ---- */

enum feed_loss feed_order_gather(struct feed_order *order)
{
    struct letter *letter = inbox_is_empty(&order->inbox) ? NULL : inbox_take(&order->inbox);
    for (; letter; letter = letter->next) {
        struct feed_batch *batch = (struct feed_batch *)letter;
        unsigned lane = letter->kind;
        *(order->first[lane] ? &order->last[lane]->next : &order->first[lane]) = batch;
        order->last[lane] = batch;
        order->filled |= UINT64_C(1) << lane;
    }
    return (enum feed_loss)atomic_load(&order->loss);
}

/* The lane's first unit that does not begin before `offset`. NULL: it has none. */
static struct feed_batch *skip(struct feed_order *order, unsigned lane, uint64_t offset, struct head *head)
{
    for (struct feed_batch *batch; (batch = order->first[lane]);) {
        for (; batch->at < batch->len; batch->at += sizeof *head + head->len) {
            memcpy(head, batch->bytes + batch->at, sizeof *head);
            if (head->offset >= offset) return batch;
        }
        order->first[lane] = batch->next;
        int64_t size = (int64_t)batch->capacity;
        if (atomic_fetch_sub(&order->bytes, size) == size) atomic_store(&order->longest, 0);
        free(batch->bytes);
        free(batch);
    }
    order->filled &= ~(UINT64_C(1) << lane);
    return NULL;
}

bool feed_order_next(struct feed_order *order, uint64_t offset, struct feed_piece *out)
{
    struct head head;
    for (uint64_t left = order->filled; left; left &= left - 1) {
        struct feed_batch *batch = skip(order, (unsigned)__builtin_ctzll(left), offset, &head);
        if (!batch || head.offset != offset) continue;
        out->parts[0] = head.is_several ? MULTI : SLICE("");
        out->parts[1] = head.selects ? feed_select(out->select, head.db) : SLICE("");
        out->parts[2] = (struct slice){batch->bytes + batch->at + sizeof head, head.len};
        out->parts[3] = head.is_several ? EXEC : SLICE("");
        out->has_deadlines = head.has_deadlines;
        out->is_quiet = head.is_quiet;
        return true;
    }
    return false;
}

void feed_order_clear(struct feed_order *order)
{
    struct feed_piece none;
    feed_order_gather(order);
    feed_order_next(order, UINT64_MAX, &none);
}
