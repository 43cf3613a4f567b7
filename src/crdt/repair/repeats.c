/* See repeats.h. An ID's last word chooses its pass and its slot, and the others are compared. */
#include "crdt/repair/repeats.h"

#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "base/hash.h"

struct repeat_slot {
    uint32_t words[3];
    uint32_t number; /* 1 + the index of the last item with this ID; 0: the slot is empty */
};

struct repeat_id repeat_id_of(struct slice name, uint64_t seed)
{
    const XXH128_hash_t hash = XXH3_128bits_withSeed(name.ptr, name.len, seed);
    struct repeat_id id;
    memcpy(&id, &hash, sizeof id);
    return id;
}

bool repeats_count(struct repeats *repeats, struct repeat_id id)
{
    if (repeats->count == UINT32_MAX / 2) return false;
    repeats->count++;
    repeats->count_by_share[id.words[3] % REPEATS_PASSES_MAX]++;
    return true;
}

bool repeats_begin(struct repeats *repeats)
{
    CHECK(repeats->passes == 0);
    size_t most = 0;
    repeats->passes = 1;
    while (repeats->passes < REPEATS_PASSES_MAX && repeats->count / repeats->passes > REPEATS_PASS_ITEMS)
        repeats->passes *= 2;
    for (unsigned pass = 0; pass < repeats->passes; pass++) {
        size_t count = 0;
        for (unsigned share = pass; share < REPEATS_PASSES_MAX; share += repeats->passes)
            count += repeats->count_by_share[share];
        if (count > most) most = count;
    }
    repeats->slot_count = most + most / 2 + 1;
    repeats->slots = calloc(repeats->slot_count, sizeof *repeats->slots);
    repeats->replaced = calloc(repeats->count / 8 + 1, 1);
    return repeats->slots && repeats->replaced;
}

/* The ID's slot, or the empty one where it belongs. NULL: it is for another pass. */
static struct repeat_slot *find_slot(const struct repeats *repeats, struct repeat_id id)
{
    if ((id.words[3] & (repeats->passes - 1)) != repeats->pass) return NULL;
    for (size_t at = (uint64_t)id.words[3] * repeats->slot_count >> 32;;) {
        struct repeat_slot *slot = &repeats->slots[at];
        if (!slot->number || memcmp(slot->words, id.words, sizeof slot->words) == 0) return slot;
        at = at + 1 < repeats->slot_count ? at + 1 : 0;
    }
}

void repeats_see(struct repeats *repeats, struct repeat_id id)
{
    CHECK(repeats->next_index < repeats->count);
    const uint32_t number = ++repeats->next_index;
    struct repeat_slot *slot = find_slot(repeats, id);
    if (!slot) return;
    if (slot->number) repeats->replaced[(slot->number - 1) / 8] |= (uint8_t)(1U << (slot->number - 1) % 8);
    *slot = (struct repeat_slot){{id.words[0], id.words[1], id.words[2]}, number};
}

bool repeats_pass_lacks(const struct repeats *repeats, struct repeat_id id)
{
    DCHECK(repeats->next_index == repeats->count);
    const struct repeat_slot *slot = find_slot(repeats, id);
    return slot && !slot->number;
}

void repeats_end_pass(struct repeats *repeats)
{
    CHECK(repeats_has_pass(repeats) && repeats->next_index == repeats->count);
    repeats->next_index = 0;
    if (++repeats->pass < repeats->passes) {
        memset(repeats->slots, 0, repeats->slot_count * sizeof *repeats->slots);
    } else {
        free(repeats->slots);
        repeats->slots = NULL;
    }
}

void repeats_free(struct repeats *repeats)
{
    free(repeats->slots);
    free(repeats->replaced);
    *repeats = (struct repeats){0};
}
