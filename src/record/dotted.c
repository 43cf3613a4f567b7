/* See dotted.h. */
#include "record/dotted.h"

#include <string.h>

#define FIXED_BYTES 4U /* version, op and partition */

static uint8_t *put_bytes(uint8_t *at, struct slice bytes)
{
    return bytes.len ? (uint8_t *)memcpy(at, bytes.ptr, bytes.len) + bytes.len : at;
}

size_t dotted_encode(const struct dotted_record *record, uint8_t *out)
{
    uint8_t *at =
        varint_put(out, FIXED_BYTES + varint_size(record->sequence) + record->head.len + record->body.len);
    at[0] = DOTTED_VERSION;
    at[1] = record->op;
    memcpy(at + 2, &record->partition, sizeof record->partition);
    at = varint_put(at + FIXED_BYTES, record->sequence);
    return (size_t)(put_bytes(put_bytes(at, record->head), record->body) - out);
}

size_t dotted_decode(const uint8_t *data, size_t len, struct dotted_record *out)
{
    uint64_t body_len;
    int used = varint_get(data, len, &body_len);
    if (used <= 0 || body_len > len - (size_t)used || body_len < FIXED_BYTES) return 0;
    const uint8_t *at = data + used;
    const uint8_t *end = at + body_len;
    if (at[0] != DOTTED_VERSION || at[1] == 0 || at[1] >= DOTTED_OP_COUNT) return 0;
    *out = (struct dotted_record){.op = at[1]};
    memcpy(&out->partition, at + 2, sizeof out->partition);
    at += FIXED_BYTES;
    used = varint_get(at, (size_t)(end - at), &out->sequence);
    if (used <= 0) return 0;
    out->body = (struct slice){(const char *)at + used, (size_t)(end - at - used)};
    return (size_t)(end - data);
}
