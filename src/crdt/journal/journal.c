/* See journal.h. */
#include "crdt/journal/journal.h"

#include "base/mutant.h"
#include "crdt/lattice/codec.h"

static bool append(struct journal *journal, const struct journal_output *output, struct dotted_record *record)
{
    struct log_chunk *chunk = output->chunks->last;
    const size_t room = dotted_size_max(record);
    record->sequence = ++journal->sequence;
    if (UNLIKELY(!chunk || chunk->capacity - chunk->len < room)) {
        chunk = log_chunk_create(output->epochs, room);
        if (!chunk) return false;
        log_chunks_add(output->chunks, chunk);
    }
    chunk->len += dotted_encode(record, chunk->records + chunk->len);
    return true;
}

static uint32_t first_undeclared(const struct journal *journal, const struct origins *origins)
{
    struct origin_entry entry = {0};
    while (origins_next_changed(origins, journal->version, &entry) && entry.alias <= journal->last_alias)
        if (entry.is_kept && entry.is_recycled && !MUTANT(recycled_alias_is_not_declared)) return entry.alias;
    return journal->last_alias + 1;
}

static bool declare(struct journal *journal, const struct journal_output *output, uint16_t partition)
{
    const uint32_t version = atomic_load(&output->origins->version);
    const uint32_t first = first_undeclared(journal, output->origins);
    journal->version = version;
    journal->last_alias = origins_last_alias(output->origins);
    if (first > journal->last_alias) return true;
    struct buffer ids = {0};
    for (uint32_t alias = first; alias <= journal->last_alias; alias++)
        write_word(&ids, origins_id(output->origins, alias));
    uint8_t head[VARINT_MAX];
    struct dotted_record record = {.op = DOTTED_ORIGINS,
                                   .partition = partition,
                                   .head = {(const char *)head, (size_t)(varint_put(head, first) - head)},
                                   .body = buffer_contents(&ids)};
    const bool has_memory = !ids.failed && append(journal, output, &record);
    buffer_free(&ids);
    return has_memory;
}

bool journal_write(struct journal *journal, const struct journal_output *output, struct dotted_record *record)
{
    const uint32_t version = atomic_load_explicit(&output->origins->version, memory_order_acquire);
    if (UNLIKELY(version != journal->version) && !declare(journal, output, record->partition)) return false;
    return append(journal, output, record);
}
