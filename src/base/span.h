/* span: something that took time, told by the actor that did it, for OpenTelemetry (telemetry/otlp.h).
 *
 *   any actor:  span_begin ─▶ span_text, span_part … ─▶ span_end ─▶ inbox ─▶ the telemetry actor: span_free
 *
 * Nobody waits: all spans that exist, begun or ended, have SPANS_BYTES_MAX together; beyond that span_begin()
 * counts a drop and gives NULL. Every function takes NULL for a span, and for `spans` (nobody wants them),
 * and does nothing then. Lines of the log go the same way, as spans of kind SPAN_LINE, with a bound of their
 * own.
 *
 * Times are monotonic microseconds. Names of attributes and parts are static; a part's has 32 bytes at most.
 * A span belongs to one thread at a time; `struct spans` to all. Tests: test/unit/telemetry/push_test.c. */
#ifndef WEFT_BASE_SPAN_H
#define WEFT_BASE_SPAN_H

#include "base/inbox.h"
#include "base/slice.h"

#define SPANS_BYTES_MAX      (8u << 20)
#define SPANS_LINE_BYTES_MAX (1u << 20)
#define SPAN_ATTRIBUTES_MAX  9
#define SPAN_PARTS_MAX       6
#define SPAN_TEXT_BYTES      112 /* that every span has room for */

enum span_kind { SPAN_LINE, SPAN_INTERNAL, SPAN_SERVER, SPAN_CLIENT }; /* as OTLP counts */

struct spans {
    struct inbox ended;
    _Atomic uint64_t bytes, line_bytes;
    _Atomic uint64_t drawn; /* chance: ids and samples come from it */
    _Atomic uint64_t share; /* trace-sample, of SPANS_ALL */
    _Atomic uint64_t dropped_spans, dropped_lines;
    uint64_t secret; /* of this process, as `drawn` at first */
};
#define SPANS_ALL (UINT64_C(1) << 32)

struct span_ids {
    uint8_t trace[16], span[8]; /* all zeros: none */
};

struct span {
    struct letter letter; /* `kind`: enum span_kind */
    struct spans *spans;
    uint8_t level;   /* of a line */
    bool is_notable; /* it is worth a line in the log */
    uint8_t attribute_count, part_count;
    uint16_t text_len, text_room;
    struct span_ids ids;
    uint8_t parent[8];
    struct slice name, failure; /* failure.ptr NULL: it went well */
    int64_t began_us, ended_us;
    struct span_attribute {
        struct slice name;
        const char *text; /* NULL: it is a number */
        int64_t number;   /* or the text's length */
    } attributes[SPAN_ATTRIBUTES_MAX];
    struct span_part { /* a span below it, of which there is no more to say */
        struct slice name;
        int64_t began_us, ended_us;
    } parts[SPAN_PARTS_MAX];
    _Alignas(8) char text[];
};

/* Is anything traced? Then what happens seldom is, each time. */
static inline bool spans_are_on(const struct spans *spans)
{
    return spans && atomic_load_explicit(&spans->share, memory_order_relaxed);
}
bool spans_sample(struct spans *spans); /* true for that share of the calls */
/* The same in one step: the n-th call from now would be true. 0: none would. */
int64_t spans_next_sample(struct spans *spans);

/* A trace of its own. `name` stays, or is span_keep()'s. `more_text`: bytes beyond SPAN_TEXT_BYTES. */
struct span *span_begin(struct spans *spans, enum span_kind kind, struct slice name, int64_t now_us,
                        uint16_t more_text);
/* A copy in the span, of as much as has room. Who does not know that it is UTF-8 says `is_raw`: then all but
 * printable ASCII becomes \xNN. Copies follow each other without a gap. `span` is not NULL. */
struct slice span_keep(struct span *span, struct slice text, bool is_raw);
void span_fail(struct span *span, const char *why);
void span_end(struct span *span, int64_t now_us); /* it is not the caller's any more */
void span_free(struct span *span);

/* `text` stays, or is span_keep()'s. */
static inline void span_text(struct span *span, struct slice name, struct slice text)
{
    if (span && span->attribute_count < SPAN_ATTRIBUTES_MAX)
        span->attributes[span->attribute_count++] =
            (struct span_attribute){name, text.ptr, (int64_t)text.len};
}
static inline void span_number(struct span *span, struct slice name, int64_t number)
{
    span_text(span, name, (struct slice){NULL, (size_t)number});
}
static inline void span_part(struct span *span, struct slice name, int64_t began_us, int64_t ended_us)
{
    if (span && span->part_count < SPAN_PARTS_MAX)
        span->parts[span->part_count++] = (struct span_part){name, began_us, ended_us};
}

/* ---- ids as text ---- */

/* W3C's traceparent, "00-<32 hex>-<16 hex>-01". False: it is none. */
bool span_read_traceparent(struct slice text, struct span_ids *ids, bool *is_sampled);

/* A sentence for the log that is about a span ends with its mention: " trace_id=<32 hex> span_id=<16 hex>".
 * Returns `out`, which is "" for NULL. */
#define SPAN_MENTION_LEN (10 + 32 + 9 + 16)
const char *span_mention(const struct span *span, char out[SPAN_MENTION_LEN + 1]);
bool span_take_mention(struct slice *sentence, struct span_ids *ids); /* cuts it off, if there is one */
void span_hex(const uint8_t *id, size_t len, char *out);              /* 2 * len, and a NUL */

#endif
