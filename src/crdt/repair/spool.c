/* See spool.h. */
#include "crdt/repair/spool.h"

#include <stdlib.h>

#include "base/hash.h"

#define DEPTH_MIN 6U /* leaves room for keys that are created during the exchange */
#define DBS_MAX   256U

/* The message follows. */
struct record_head {
    struct spool_key_id id;
    uint64_t previous;
    uint64_t len : 55, continues : 1, db : 8;
};

enum spool_result spool_open(struct spool *spool, unsigned depth)
{
    CHECK(!spool->chains && depth <= RANGE_DEPTH_MAX);
    spool->depth = depth < DEPTH_MIN ? DEPTH_MIN : depth;
    spool->chains = calloc((size_t)1 << spool->depth, sizeof *spool->chains);
    return spool->chains ? SPOOL_OK : SPOOL_NO_MEMORY;
}

void spool_free(struct spool *spool)
{
    free(spool->chains);
    free(spool->valid_from);
    free(spool->seen);
    free(spool->message);
    *spool = (struct spool){0};
}

/* ---- writing ---- */

enum spool_result spool_add(struct spool *spool, struct repair_key key, struct slice message, bool continues)
{
    struct spool_chain *chain = &spool->chains[repair_key_range(key, spool->depth)];
    if (chain->keys == SPOOL_CHAIN_MAX || chain->records == UINT32_MAX / 2) return SPOOL_FULL;
    XXH128_hash_t id = XXH3_128bits_withSeed(key.name.ptr, key.name.len, spool->seed + key.db);
    const struct record_head head = {
        {{id.low64, id.high64 | 1}}, chain->newest, message.len, continues, key.db};
    if (!spool->file.append(spool->file.context, &head, sizeof head) ||
        !spool->file.append(spool->file.context, message.ptr, message.len))
        return SPOOL_IO_ERROR;
    *chain = (struct spool_chain){spool->bytes, chain->records + 1, chain->keys + !continues};
    spool->bytes += sizeof head + message.len;
    if (chain->records > spool->longest_chain) spool->longest_chain = chain->records;
    if (message.len > spool->longest_message) spool->longest_message = message.len;
    return SPOOL_OK;
}

enum spool_result spool_discard(struct spool *spool, struct bitmap256 dbs)
{
    if (spool->bytes == 0) return SPOOL_OK;
    if (!spool->valid_from) spool->valid_from = calloc(DBS_MAX, sizeof *spool->valid_from);
    if (!spool->valid_from) return SPOOL_NO_MEMORY;
    for (unsigned db = 0; db < DBS_MAX; db++)
        if (bitmap_has(&dbs, db)) spool->valid_from[db] = spool->bytes;
    return SPOOL_OK;
}

/* ---- reading ---- */

static uint32_t slots_for(uint32_t records)
{
    return 2 * records;
}

enum spool_result spool_rewind(struct spool *spool)
{
    CHECK(spool->chains && !spool->seen);
    if (spool->bytes == 0) {
        spool->next_range = 1U << spool->depth;
        return SPOOL_OK;
    }
    spool->seen = malloc(slots_for(spool->longest_chain) * sizeof *spool->seen);
    spool->message = malloc(spool->longest_message);
    if (!spool->seen || !spool->message) return SPOOL_NO_MEMORY;
    return spool->file.flush(spool->file.context) ? SPOOL_OK : SPOOL_IO_ERROR;
}

/* False: the present chain has had this key before. */
static bool see(struct spool *spool, struct spool_key_id id)
{
    uint64_t slot = id.words[0] % spool->seen_slots;
    for (; spool->seen[slot].words[1]; slot = (slot + 1) % spool->seen_slots)
        if (memcmp(&spool->seen[slot], &id, sizeof id) == 0) return false;
    spool->seen[slot] = id;
    return true;
}

static void begin_chain(struct spool *spool)
{
    spool->chain = spool->chains[spool->next_range++];
    spool->seen_slots = slots_for(spool->chain.records);
    memset(spool->seen, 0, spool->seen_slots * sizeof *spool->seen);
}

enum spool_result spool_next(struct spool *spool, unsigned *work, struct slice *message)
{
    const struct repair_spool *file = &spool->file;
    for (; *work > 0; work_spend(work, 0)) {
        if (spool->chain.records == 0) {
            if (spool->next_range == 1U << spool->depth) return SPOOL_END;
            begin_chain(spool);
            continue;
        }
        struct record_head head;
        const uint64_t offset = spool->chain.newest;
        if (!file->read(file->context, offset, &head, sizeof head) || head.len > spool->longest_message)
            return SPOOL_IO_ERROR;
        spool->chain = (struct spool_chain){.newest = head.previous, .records = spool->chain.records - 1};
        if (!see(spool, head.id) || (spool->valid_from && offset < spool->valid_from[head.db])) continue;
        if (!file->read(file->context, offset + sizeof head, spool->message, head.len)) return SPOOL_IO_ERROR;
        *message = (struct slice){spool->message, head.len};
        spool->offset = offset;
        work_spend(work, head.len);
        return SPOOL_OK;
    }
    return SPOOL_PAUSED;
}

struct place {
    uint64_t offset, len;
};

static enum spool_result find_parts(struct spool *spool, struct buffer *places)
{
    struct record_head head;
    struct spool_key_id id = {0};
    uint64_t offset = spool->offset;
    for (uint32_t left = spool->chain.records + 1; left > 0; left--, offset = head.previous) {
        if (!spool->file.read(spool->file.context, offset, &head, sizeof head) ||
            head.len > spool->longest_message)
            return SPOOL_IO_ERROR;
        if (offset == spool->offset) id = head.id;
        if (memcmp(&head.id, &id, sizeof id) != 0) continue;
        if (spool->valid_from && offset < spool->valid_from[head.db]) break;
        buffer_append(places, &(struct place){offset + sizeof head, head.len}, sizeof(struct place));
        if (!head.continues) break;
    }
    return places->failed ? SPOOL_NO_MEMORY : SPOOL_OK;
}

enum spool_result spool_each_part(struct spool *spool, void (*visit)(void *context, struct slice message),
                                  void *context)
{
    struct buffer places = {0};
    struct place place;
    enum spool_result result = find_parts(spool, &places);
    for (size_t at = buffer_len(&places); at > 0 && result == SPOOL_OK; at -= sizeof place) {
        memcpy(&place, places.begin + at - sizeof place, sizeof place);
        if (spool->file.read(spool->file.context, place.offset, spool->message, place.len))
            visit(context, (struct slice){spool->message, place.len});
        else
            result = SPOOL_IO_ERROR;
    }
    buffer_free(&places);
    return result;
}
