/* wheel: a partition's index of items by deadline: a hierarchical timing wheel (Varghese & Lauck, 1987).
 *
 *   level 0: 64 slots of 1 ms      level 1: 64 of 64 ms      level 2: 64 of 4.1 s
 *   level 3: 64 of 262 s           level 4: 64 of 4.7 h      level 5: 64 of 12.4 days (later: its last slot)
 *
 * A slot is a doubly linked list threaded through the items' expiry blocks, so filing, removing and moving an
 * item are O(1), nothing is allocated per key, and nothing stale stays behind. An item is filed at its
 * *filing time*: its own deadline, or the earliest deadline of its hash's fields if that comes first. A
 * bitmap per level finds the next occupied slot, so idle time costs nothing.
 *
 * Invariants
 *  W1  An item with an expiry block is in exactly one list: a slot, or, if it is hidden, one of `hidden`.
 *  W2  Slots at level 0 hold one millisecond only.
 *  W3  No item is filed before `now_ms`; what was due earlier sits in the current slot.
 *  W4  Who files an item for a time before `now_ms` turns the wheel back first (partition_file), if the clock
 *      is back.
 *
 * The first item of a list carries ITEM_WHEEL_HEAD and the slot's number in `previous`.
 * Threading: the partition's holder. Memory: 1.5 KB from the slab from the first TTL until the last one
 * expired or was evicted. Tests: test/unit/store/wheel_test.c, store_expiry_test.c.
 */
#ifndef WEFT_STORE_WHEEL_H
#define WEFT_STORE_WHEEL_H

#include "store/item.h"

#define WHEEL_LEVELS 6
#define WHEEL_SLOTS  (WHEEL_LEVELS * 64)

enum hidden_list { HIDDEN_RECENT, HIDDEN_KEPT, HIDDEN_DUE, HIDDEN_NEEDED, HIDDEN_LISTS }; /* store/hidden.h */

struct wheel {
    slab_handle slots; /* WHEEL_SLOTS list heads in the slab; 0 until the first item is filed */
    uint32_t count;
    slab_handle hand;   /* the next item for wheel_sample, or 0 */
    uint32_t chance;    /* state of a random generator */
    uint16_t hand_slot; /* in which the hand was last seen */
    int64_t now_ms;     /* everything before it has fired */
    uint64_t occupied[WHEEL_LEVELS];
    slab_handle hidden[HIDDEN_LISTS]; /* their slots' numbers begin at WHEEL_SLOTS */
    uint32_t hidden_count;            /* not part of `count` */
};

/* Makes room for the first file(). False when there is no memory. */
bool wheel_prepare(struct wheel *wheel, struct slab *slab, int64_t now_ms);
/* Files an item that has an expiry block and is in no list. */
void wheel_file(struct wheel *wheel, struct slab *slab, slab_handle item, int64_t filing_time_ms);
/* The clock has gone back: `now_ms` is the time again, so that what is filed next need not wait for the time
 * that was reached before. Each item stays due when it was. Costs a move for each item that is due within
 * about the length of the step after the time that was reached; where the step crosses the boundary of a
 * level, for each within a slot of that level. Does nothing when the wheel is not ahead. */
void wheel_turn_back(struct wheel *wheel, struct slab *slab, int64_t now_ms);
/* Marks an item that is in no list as hidden, until wheel_remove(). */
void wheel_hide(struct wheel *wheel, struct slab *slab, slab_handle item, enum hidden_list list);
/* Moves a whole list to HIDDEN_DUE, which is empty. */
void wheel_make_due(struct wheel *wheel, struct slab *slab, enum hidden_list list);
void wheel_remove(struct wheel *wheel, struct slab *slab, slab_handle item);
/* The item's allocation moved (its expiry block was copied along): mends its neighbours' links. */
void wheel_moved(struct wheel *wheel, struct slab *slab, slab_handle from, slab_handle item);
/* Takes one item out that is due at `now_ms`; 0 when there is none. Moves items to lower levels on its way,
 * at most `*steps` of them (decremented; when it reaches 0 the answer is 0 although more may be due). */
slab_handle wheel_pop(struct wheel *wheel, struct slab *slab, int64_t now_ms, int *steps);
/* An item with a deadline of its own, out of an early slot: the earliest of some of them, so near to the
 * earliest of all; 0 when there is none among those looked at. */
slab_handle wheel_first(const struct wheel *wheel, struct slab *slab);
/* The next item of a round over all that are filed, which began at a random one. There must be one. */
slab_handle wheel_sample(struct wheel *wheel, struct slab *slab);
/* A time not later than the earliest filing time; INT64_MAX when empty. */
int64_t wheel_next_ms(const struct wheel *wheel);
/* When the wheel comes to a slot, 0 … WHEEL_SLOTS - 1. For checks. */
int64_t wheel_slot_ms(const struct wheel *wheel, unsigned slot);
/* Gives the slots back when nothing is filed. Not between wheel_prepare and the filing that it was for. */
static inline void wheel_release_if_empty(struct wheel *wheel, struct slab *slab)
{
    if (wheel->count || !wheel->slots || wheel->hidden_count) return;
    slab_free(slab, wheel->slots, WHEEL_SLOTS * sizeof(slab_handle));
    wheel->slots = 0;
}
/* After slab_reset. */
void wheel_clear(struct wheel *wheel);

#endif
