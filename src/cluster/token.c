/* See token.h. */
#include "cluster/token.h"

#include "base/crc.h"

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

#define BYTES_MAX (sizeof(uint32_t) + MEMBER_REPLICAS * TOKEN_ENTRY_MAX)

size_t token_write(const struct token *token, uint64_t cluster, char text[TOKEN_TEXT_MAX])
{
    uint8_t bytes[BYTES_MAX], *at = bytes + sizeof(uint32_t);
    for (uint32_t i = 0; i < token->count; i++) {
        at = varint_put(at, token->entries[i].replica);
        at = varint_put(at, token->entries[i].round);
        at = varint_put(at, token->entries[i].epoch);
    }
    size_t len = (size_t)(at - bytes);
    uint32_t checksum = sum(cluster, bytes + sizeof checksum, len - sizeof checksum);
    memcpy(bytes, &checksum, sizeof checksum);
    return write_text(bytes, len, text);
}

static bool read_number(const uint8_t **at, const uint8_t *end, uint64_t most, uint64_t *number)
{
    int used = varint_get(*at, (size_t)(end - *at), number);
    *at += used > 0 ? used : 0;
    return used > 0 && *number <= most;
}

bool token_read(struct token *token, uint64_t cluster, struct slice text)
{
    uint8_t bytes[BYTES_MAX];
    uint32_t checksum;
    size_t len = read_text(text, bytes, sizeof bytes);
    const uint8_t *at = bytes + sizeof checksum, *end = bytes + len;
    uint64_t replica, round, before = 0;
    token->count = 0;
    if (len < sizeof checksum) return false;
    memcpy(&checksum, bytes, sizeof checksum);
    if (checksum != sum(cluster, at, len - sizeof checksum)) return false;
    while (at < end) {
        struct token_entry *entry = &token->entries[token->count++];
        if (!read_number(&at, end, MEMBER_REPLICAS - 1, &replica) || replica <= before ||
            !read_number(&at, end, UINT32_MAX, &round) || !read_number(&at, end, UINT64_MAX, &entry->epoch))
            return false;
        entry->replica = (uint16_t)(before = replica);
        entry->round = (uint32_t)round;
    }
    return true;
}
