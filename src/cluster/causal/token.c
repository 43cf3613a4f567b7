/* See token.h. */
#include "cluster/causal/token.h"

#include "base/crc.h"
#include "crdt/lattice/codec.h"

static const char digits[] = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";

/* Six bits each, the highest of the first byte first; without padding. */
static size_t write_text(const uint8_t *bytes, size_t len, char *text)
{
    uint32_t bits = 0, count = 0;
    size_t out = 0;
    for (size_t i = 0; i < len; i++) {
        bits = bits << 8 | bytes[i];
        for (count += 8; count >= 6; count -= 6) text[out++] = digits[bits >> (count - 6) & 63];
    }
    if (count) text[out++] = digits[bits << (6 - count) & 63];
    return out;
}

/* The bytes' count; 0: there are none, or too many, or it is no such text. */
static size_t read_text(struct slice text, uint8_t *bytes, size_t most)
{
    uint32_t bits = 0, count = 0;
    size_t out = 0;
    for (size_t i = 0; i < text.len; i++) {
        const char *digit = text.ptr[i] ? strchr(digits, text.ptr[i]) : NULL;
        if (!digit || out == most) return 0;
        bits = bits << 6 | (uint32_t)(digit - digits);
        count += 6;
        if (count < 8) continue;
        count -= 8;
        bytes[out++] = (uint8_t)(bits >> count);
    }
    bool is_whole = count < 6 && (bits & ((1u << count) - 1)) == 0;
    return is_whole ? out : 0;
}

static uint32_t sum(uint64_t cluster, const uint8_t *bytes, size_t len)
{
    return crc32c(crc32c(0, &cluster, sizeof cluster), bytes, len);
}

#define BYTES_MAX (sizeof(uint32_t) + TOKEN_ENTRIES_MAX * TOKEN_ENTRY_MAX)

size_t token_write(const struct token *token, uint64_t cluster, char text[TOKEN_TEXT_MAX])
{
    uint8_t bytes[BYTES_MAX], *at = bytes + sizeof(uint32_t);
    for (uint32_t i = 0; i < token->count; i++) {
        memcpy(at, &token->entries[i].origin, sizeof(uint64_t));
        at = varint_put(at + sizeof(uint64_t), token->entries[i].version);
        at = varint_put(at, token->entries[i].position);
    }
    size_t len = (size_t)(at - bytes);
    uint32_t checksum = sum(cluster, bytes + sizeof checksum, len - sizeof checksum);
    memcpy(bytes, &checksum, sizeof checksum);
    return write_text(bytes, len, text);
}

bool token_read(struct token *token, uint64_t cluster, struct slice text)
{
    uint8_t bytes[BYTES_MAX];
    uint32_t checksum;
    size_t len = read_text(text, bytes, sizeof bytes);
    const uint8_t *at = bytes + sizeof checksum, *end = bytes + len;
    token->count = 0;
    if (len < sizeof checksum) return false;
    memcpy(&checksum, bytes, sizeof checksum);
    if (checksum != sum(cluster, at, len - sizeof checksum)) return false;
    struct reader reader = {.at = at, .end = end};
    while (reader_has_more(&reader) && token->count < TOKEN_ENTRIES_MAX) {
        struct token_entry *entry = &token->entries[token->count++];
        entry->origin = read_word(&reader);
        entry->version = read_varint(&reader);
        entry->position = read_varint(&reader);
        reader_require(&reader, entry->origin % ORIGIN_NODES && entry->position);
    }
    return !reader.failed && reader.at == end;
}
