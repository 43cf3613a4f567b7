/* See source_record.h. */
#include "script/source_record.h"

#include "base/varint.h"

#define HEAD_BYTES (2 + sizeof(uint64_t))

size_t source_record_size_max(const struct script_source *entry)
{
    return 2 * (size_t)VARINT_MAX + HEAD_BYTES + entry->name.len + entry->code.len;
}

static uint8_t *put(uint8_t *out, const void *bytes, size_t len)
{
    memcpy(out, bytes, len);
    return out + len;
}

size_t source_record_encode(const struct script_source *entry, uint8_t *out)
{
    uint8_t *at =
        varint_put(out, HEAD_BYTES + varint_size(entry->name.len) + entry->name.len + entry->code.len);
    *at++ = SOURCE_RECORD_VERSION;
    *at++ = entry->is_tombstone;
    at = put(at, &entry->stamp, sizeof entry->stamp);
    at = put(varint_put(at, entry->name.len), entry->name.ptr, entry->name.len);
    return (size_t)(put(at, entry->code.ptr, entry->code.len) - out);
}

size_t source_record_decode(const uint8_t *data, size_t len, struct script_source *out)
{
    uint64_t body_len;
    uint64_t name_len;
    const int prefix = varint_get(data, len, &body_len);
    if (prefix <= 0 || body_len > len - (size_t)prefix || body_len <= HEAD_BYTES) return 0;
    const uint8_t *body = data + prefix;
    if (body[0] != SOURCE_RECORD_VERSION || body[1] > 1) return 0;
    const int name_prefix = varint_get(body + HEAD_BYTES, body_len - HEAD_BYTES, &name_len);
    if (name_prefix <= 0) return 0;
    const size_t text_len = body_len - HEAD_BYTES - (size_t)name_prefix;
    const char *text = (const char *)body + HEAD_BYTES + name_prefix;
    if (name_len > text_len || (body[1] ? name_len != text_len : name_len == 0)) return 0;
    *out = (struct script_source){
        .is_tombstone = body[1], .name = {text, name_len}, .code = {text + name_len, text_len - name_len}};
    memcpy(&out->stamp, body + 2, sizeof out->stamp);
    return (size_t)prefix + body_len;
}

bool source_records_write(const struct script_sources *sources, uint64_t id, struct log_epochs *epochs,
                          struct log_chunks *chunks)
{
    for (const struct script_source *at = script_sources_after(sources, id); at; at = at->newer) {
        struct log_chunk *chunk = chunks->last;
        if (!chunk || chunk->capacity - chunk->len < source_record_size_max(at)) {
            chunk = log_chunk_create(epochs, source_record_size_max(at));
            if (!chunk) return false;
            log_chunks_add(chunks, chunk);
        }
        chunk->len += source_record_encode(at, chunk->records + chunk->len);
    }
    return true;
}
