/* See span.h. */
#include "base/span.h"
#include "base/prng.h"

#include <stdio.h>
#include <stdlib.h>

/* The state for three numbers that nobody else gets. */
static uint64_t draw(struct spans *spans)
{
    return atomic_fetch_add_explicit(&spans->drawn, 3 * UINT64_C(0x9e3779b97f4a7c15), memory_order_relaxed);
}

bool spans_sample(struct spans *spans)
{
    if (!spans_are_on(spans)) return false;
    uint64_t state = draw(spans);
    return prng_mix(&state) % SPANS_ALL < atomic_load_explicit(&spans->share, memory_order_relaxed);
}

/* Evenly spread around the mean, so that no rhythm of the clients' is met again and again. */
int64_t spans_next_sample(struct spans *spans)
{
    uint64_t share = spans ? atomic_load_explicit(&spans->share, memory_order_relaxed) : 0;
    if (!share) return 0;
    uint64_t state = draw(spans), chance = prng_mix(&state);
    double spread = 2 * ((double)SPANS_ALL / (double)share - 1);
    return 1 + (int64_t)((spread * (double)(chance >> 32) + (double)(uint32_t)chance) / (double)SPANS_ALL);
}

struct span *span_begin(struct spans *spans, enum span_kind kind, struct slice name, int64_t now_us,
                        uint16_t more_text)
{
    if (!spans) return NULL;
    size_t room = SPAN_TEXT_BYTES + (size_t)more_text, bytes = sizeof(struct span) + room;
    _Atomic uint64_t *used = kind == SPAN_LINE ? &spans->line_bytes : &spans->bytes;
    bool fits = atomic_fetch_add_explicit(used, bytes, memory_order_relaxed) + bytes <=
                (kind == SPAN_LINE ? SPANS_LINE_BYTES_MAX : SPANS_BYTES_MAX);
    struct span *span = fits && room <= UINT16_MAX ? malloc(bytes) : NULL;
    if (!span) {
        atomic_fetch_sub_explicit(used, bytes, memory_order_relaxed);
        atomic_fetch_add_explicit(kind == SPAN_LINE ? &spans->dropped_lines : &spans->dropped_spans, 1,
                                  memory_order_relaxed);
        return NULL;
    }
    uint64_t state = draw(spans), ids[3];
    for (int i = 0; i < 3; i++) ids[i] = prng_mix(&state);
    ids[0] ^= spans->secret;
    memset(span, 0, offsetof(struct span, attributes));
    memcpy(&span->ids, ids, sizeof ids);
    span->letter.kind = (uint8_t)kind;
    span->spans = spans;
    span->text_room = (uint16_t)room;
    span->name = name;
    span->began_us = now_us;
    return span;
}

struct slice span_keep(struct span *span, struct slice text, bool is_raw)
{
    char *begin = span->text + span->text_len, *at = begin, *end = span->text + span->text_room;
    if (!is_raw && text.len <= (size_t)(end - at)) {
        memcpy(at, text.ptr, text.len);
        at += text.len;
        text.len = 0;
    }
    for (const uint8_t *c = (const uint8_t *)text.ptr; text.len && end - at > 4; text.len--, c++) {
        if (*c >= ' ' && *c <= '~')
            *at++ = (char)*c;
        else
            at += snprintf(at, 5, "\\x%02x", *c);
    }
    span->text_len = (uint16_t)(at - span->text);
    return (struct slice){begin, (size_t)(at - begin)};
}

void span_fail(struct span *span, const char *why)
{
    if (span) span->failure = span_keep(span, (struct slice){why, strlen(why)}, true);
}

void span_end(struct span *span, int64_t now_us)
{
    if (!span) return;
    span->ended_us = now_us > span->began_us ? now_us : span->began_us;
    inbox_push(&span->spans->ended, &span->letter);
}

void span_free(struct span *span)
{
    if (!span) return;
    _Atomic uint64_t *used = span->letter.kind == SPAN_LINE ? &span->spans->line_bytes : &span->spans->bytes;
    atomic_fetch_sub_explicit(used, sizeof *span + span->text_room, memory_order_relaxed);
    free(span);
}

/* ---- ids as text ---- */

static const char digits[] = "0123456789abcdef";

void span_hex(const uint8_t *id, size_t len, char *out)
{
    for (size_t i = 0; i < 2 * len; i++) out[i] = digits[id[i / 2] >> (i % 2 ? 0 : 4) & 15];
    out[2 * len] = 0;
}

static bool read_hex(const char *text, uint8_t *id, size_t len)
{
    for (size_t i = 0; i < 2 * len; i++) {
        const char *digit = memchr(digits, text[i], sizeof digits - 1);
        if (!digit) return false;
        id[i / 2] = (uint8_t)((i % 2 ? id[i / 2] << 4 : 0) | (digit - digits));
    }
    return true;
}

static bool read_ids(const char *trace, const char *span, struct span_ids *ids)
{
    static const struct span_ids none;
    return read_hex(trace, ids->trace, 16) && read_hex(span, ids->span, 8) &&
           memcmp(ids->trace, none.trace, 16) != 0 && memcmp(ids->span, none.span, 8) != 0;
}

bool span_read_traceparent(struct slice text, struct span_ids *ids, bool *is_sampled)
{
    const char *at = text.ptr;
    uint8_t version, flags;
    if (text.len < 55 || at[2] != '-' || at[35] != '-' || at[52] != '-') return false;
    if (!read_hex(at, &version, 1) || !read_hex(at + 53, &flags, 1) || version == 0xff) return false;
    *is_sampled = flags & 1;
    /* Later versions may have more fields. */
    return (text.len == 55 || (version > 0 && at[55] == '-')) && read_ids(at + 3, at + 36, ids);
}

const char *span_mention(const struct span *span, char out[SPAN_MENTION_LEN + 1])
{
    out[0] = 0;
    if (!span) return out;
    memcpy(out, " trace_id=", 10);
    span_hex(span->ids.trace, 16, out + 10);
    memcpy(out + 42, " span_id=", 9);
    span_hex(span->ids.span, 8, out + 51);
    return out;
}

bool span_take_mention(struct slice *sentence, struct span_ids *ids)
{
    if (sentence->len < SPAN_MENTION_LEN) return false;
    const char *at = sentence->ptr + sentence->len - SPAN_MENTION_LEN;
    if (memcmp(at, " trace_id=", 10) != 0 || memcmp(at + 42, " span_id=", 9) != 0) return false;
    if (!read_ids(at + 10, at + 51, ids)) return false;
    sentence->len -= SPAN_MENTION_LEN;
    return true;
}
