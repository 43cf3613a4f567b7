/* See journal.h. */
#include "crdt/journal/journal.h"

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

static bool declare(struct journal *journal, const struct journal_output *output, uint16_t partition,
                    uint32_t last_alias)
{
    const uint32_t first = journal->last_alias + 1;
    const uint64_t *ids = output->origins->ids + first;
    uint8_t head[VARINT_MAX];
    struct dotted_record record = {.op = DOTTED_ORIGINS,
                                   .partition = partition,
                                   .head = {(const char *)head, (size_t)(varint_put(head, first) - head)},
                                   .body = {(const char *)ids, (last_alias + 1 - first) * sizeof *ids}};
    journal->last_alias = last_alias;
    return append(journal, output, &record);
}

bool journal_write(struct journal *journal, const struct journal_output *output, struct dotted_record *record)
{
    const uint32_t last_alias = origins_last_alias(output->origins);
    if (UNLIKELY(last_alias != journal->last_alias) &&
        !declare(journal, output, record->partition, last_alias))
        return false;
    return append(journal, output, record);
}
