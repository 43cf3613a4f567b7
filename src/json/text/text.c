/* See text.h. */
#include "json/text/text.h"

#include "json/text/scan.h"

/* `at` is behind the opening quote. Returns the place behind the closing one. */
static inline const char *skip_string(const char *at, const char *end)
{
    while (at < end) {
        if (end - at >= SCAN_BYTES) {
            const scan_block block = scan_load(at);
            const unsigned stops = scan_bits((block == '"') | (block == '\\'));
            at += stops ? __builtin_ctz(stops) : SCAN_BYTES;
            if (!stops) continue;
        }
        const char byte = *at++;
        if (byte == '"') break;
        at += byte == '\\' && at < end;
    }
    return at;
}

/* `at` is the opening bracket. Returns the place behind the closing one. `| 32` turns [] into {}. */
static const char *skip_container(const char *at, const char *end)
{
    int depth = 0;
    bool in_string = false;
    while (at < end) {
        for (; end - at >= SCAN_BYTES; at += SCAN_BYTES) {
            const scan_block block = scan_load(at);
            if (scan_bits(block == '\\')) break;
            /* A byte is in a string if an odd number of quotes precede it. */
            unsigned quoted = scan_bits(block == '"');
            quoted ^= quoted << 1;
            quoted ^= quoted << 2;
            quoted ^= quoted << 4;
            quoted ^= quoted << 8;
            quoted ^= -(unsigned)in_string;
            in_string = quoted >> (SCAN_BYTES - 1) & 1;
            unsigned brackets = scan_bits(((block | 32) == '{') | ((block | 32) == '}')) & ~quoted;
            for (; brackets; brackets &= brackets - 1) {
                const char *bracket = at + __builtin_ctz(brackets);
                depth += (*bracket | 32) == '{' ? 1 : -1;
                if (depth == 0) return bracket + 1;
            }
        }
        /* Near an escape or the end, go byte by byte up to the end of the next string. */
        while (!in_string && at < end) {
            const char byte = *at++;
            in_string = byte == '"';
            depth += ((byte | 32) == '{') - ((byte | 32) == '}');
            if (depth == 0) return at;
        }
        at = skip_string(at, end);
        in_string = false;
    }
    return at;
}

struct json_item json_text_split(struct slice item)
{
    const char *end = item.ptr + item.len;
    const char *colon = item.len && item.ptr[0] == '"' ? skip_string(item.ptr + 1, end) : end;
    if (colon == end || *colon != ':') return (struct json_item){{item.ptr, 0}, item};
    return (struct json_item){{item.ptr, (size_t)(colon - item.ptr)}, {colon + 1, (size_t)(end - colon - 1)}};
}

bool json_text_next(struct slice *items, struct json_item *item)
{
    if (items->len == 0) return false;
    const char *at = items->ptr, *value = at, *end = at + items->len;
    struct slice name = {at, 0};
    if (*at == '"') {
        at = skip_string(at + 1, end);
        if (at < end && *at == ':') {
            name.len = (size_t)(at - name.ptr);
            value = ++at;
            if (at < end && *at == '"') at = skip_string(at + 1, end);
        }
    }
    if (at < end && (*at | 32) == '{') at = skip_container(at, end);
    while (at < end && *at != ',') at++;
    *item = (struct json_item){name, {value, (size_t)(at - value)}};
    at += at < end;
    *items = (struct slice){at, (size_t)(end - at)};
    return true;
}

/* Each escape stands for one byte. */
uint64_t json_text_string_len(struct slice string)
{
    const char *end = string.ptr + string.len - 1;
    uint64_t len = string.len - 2;
    for (const char *at = string.ptr; (at = memchr(at, '\\', (size_t)(end - at))); at += 2)
        len -= at[1] == 'u' ? 5 : 1;
    return len;
}
