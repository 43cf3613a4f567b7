/* See spilled.h. A head has its records' `len`, their checksum in `block.crc`, and no capacity. */
#include "record/spilled.h"

#include <stdlib.h>

#include "base/check.h"
#include "base/crc.h"
#include "base/mutant.h"

struct spilled {
    struct spill spill;
    uint64_t heads;
    bool is_broken;            /* there was no memory for some records */
    uint64_t counted_bytes;    /* of the spill's memory, in the epochs' `bytes` */
    uint64_t loaded_bytes;     /* the heads are loaded in order */
    struct log_chunk *loading; /* it has the first `len` bytes of the first head; or NULL */
};

static void count_memory(struct log_epochs *epochs, struct spilled *spilled)
{
    atomic_fetch_add(&epochs->bytes, (int64_t)(spilled->spill.memory_bytes - spilled->counted_bytes));
    spilled->counted_bytes = spilled->spill.memory_bytes;
}

void spilled_release(struct log_epochs *epochs, struct spilled *spilled)
{
    if (--spilled->heads) return;
    if (spilled->loading) log_chunk_free(epochs, spilled->loading);
    spill_free(&spilled->spill);
    count_memory(epochs, spilled);
    free(spilled);
}

static struct spilled *find_or_create(const struct log_chunk *chunk)
{
    while (chunk && !chunk->spilled) chunk = chunk->previous;
    return chunk ? chunk->spilled : calloc(1, sizeof(struct spilled));
}

void spilled_add(struct log_epochs *epochs, struct log_chunks *operation, struct io *io,
                 const char *directory)
{
    struct log_chunk *full = operation->last->previous;
    if (!full || full->spilled || !full->len || full->len > SPILL_BLOCK_BYTES) return;
    struct log_chunk *head = log_chunk_create_exact(epochs, 0);
    struct spilled *spilled = head ? find_or_create(full) : NULL;
    if (!spilled) {
        if (head) log_chunk_free(epochs, head);
        return; /* the chunk stays */
    }
    spilled->heads++;
    *head = (struct log_chunk){.next = full->next,
                               .previous = full->previous,
                               .spilled = spilled,
                               .offset = full->offset,
                               .len = full->len,
                               .block.crc = crc32c(0, full->records, full->len)};
    *(full->previous ? &full->previous->next : &operation->first) = operation->last->previous = head;
    spilled->is_broken = spilled->is_broken || !spill_append(&spilled->spill, full->records, full->len);
    log_chunk_free(epochs, full);
    if (!spilled->is_broken) spill_write_behind(&spilled->spill, io, directory);
    count_memory(epochs, spilled);
}

bool spilled_is_behind(struct log_epochs *epochs, const struct log_chunks *operation)
{
    struct spilled *spilled = operation->first != operation->last ? operation->last->previous->spilled : NULL;
    if (!spilled) return false;
    spill_collect(&spilled->spill);
    count_memory(epochs, spilled);
    return spill_is_behind(&spilled->spill);
}

enum spill_result spilled_load(struct log_epochs *epochs, struct log_chunks *list)
{
    struct log_chunk *head = list->first;
    struct spilled *spilled = head->spilled;
    CHECK(spilled && head != list->last);
    if (spilled->is_broken) return SPILL_UNREADABLE;
    spill_collect(&spilled->spill);
    count_memory(epochs, spilled);
    if (!spilled->loading) spilled->loading = log_chunk_create(epochs, head->len);
    struct log_chunk *chunk = spilled->loading;
    if (!chunk) return SPILL_UNREADABLE;
    while (chunk->len < head->len) {
        struct slice bytes;
        const enum spill_result result = spill_peek(&spilled->spill, spilled->loaded_bytes, &bytes);
        if (result != SPILL_READY) return result;
        const size_t len = bytes.len < head->len - chunk->len ? bytes.len : head->len - chunk->len;
        memcpy(chunk->records + chunk->len, bytes.ptr, len);
        chunk->len += len;
        spilled->loaded_bytes += len;
    }
    if (crc32c(0, chunk->records, chunk->len) != head->block.crc) return SPILL_UNREADABLE;
    if (MUTANT(spilled_records_are_lost)) chunk->len = 0;
    spilled->loading = NULL;
    chunk->next = head->next;
    chunk->block = head->block;
    list->first = chunk;
    log_chunk_free(epochs, head);
    return SPILL_READY;
}
