/* See load_record.h. */
#include "record/load_record.h"

#include "base/check.h"
#include "base/varint.h"

#define WORDS_AT   3
#define WORDS      4
#define HEAD_BYTES (WORDS_AT + WORDS * sizeof(uint64_t))

/* A home that has joined after the last load does not know its number, so an open record of the home log
 * counts whatever its number is. */
const struct load_record *load_record_choose(const struct load_record *own, const struct load_record *home)
{
    return load_record_is_open(home) || home->number > own->number ? home : own;
}

size_t load_record_encode(const struct load_record *record, uint8_t out[LOAD_RECORD_MAX])
{
    const uint64_t words[WORDS] = {record->revision, record->number, record->id, record->keys};
    CHECK(record->detail_len <= LOAD_DETAIL_MAX && record->phase < LOAD_PHASES);
    uint8_t *body = varint_put(out, HEAD_BYTES + record->detail_len);
    body[0] = LOAD_RECORD_VERSION;
    body[1] = record->phase;
    body[2] = record->node;
    memcpy(body + WORDS_AT, words, sizeof words);
    memcpy(body + HEAD_BYTES, record->detail, record->detail_len);
    return (size_t)(body - out) + HEAD_BYTES + record->detail_len;
}

size_t load_record_decode(const void *data, size_t len, struct load_record *out)
{
    uint64_t body_len;
    uint64_t words[WORDS];
    const int prefix = len ? varint_get(data, len, &body_len) : 0;
    if (prefix <= 0 || body_len > len - (size_t)prefix) return 0;
    if (body_len < HEAD_BYTES || body_len > HEAD_BYTES + LOAD_DETAIL_MAX) return 0;
    const uint8_t *body = (const uint8_t *)data + prefix;
    if (body[0] != LOAD_RECORD_VERSION || body[1] >= LOAD_PHASES) return 0;
    memcpy(words, body + WORDS_AT, sizeof words);
    *out = (struct load_record){.revision = words[0],
                                .number = words[1],
                                .id = words[2],
                                .keys = words[3],
                                .phase = body[1],
                                .node = body[2],
                                .detail_len = (uint16_t)(body_len - HEAD_BYTES)};
    memcpy(out->detail, body + HEAD_BYTES, out->detail_len);
    return (size_t)prefix + body_len;
}

bool load_record_write(const struct load_record *record, struct log_epochs *epochs, struct log_chunks *chunks)
{
    struct log_chunk *chunk = chunks->last;
    if (!record->revision) return true;
    if (!chunk || chunk->capacity - chunk->len < LOAD_RECORD_MAX) {
        chunk = log_chunk_create(epochs, LOAD_RECORD_MAX);
        if (!chunk) return false;
        log_chunks_add(chunks, chunk);
    }
    chunk->len += load_record_encode(record, chunk->records + chunk->len);
    return true;
}
