/* OTLP's messages as protobuf: the few fields that weft has, by their numbers in opentelemetry-proto 1.x.
 *
 * A message's length stands before it, but is known after it: four bytes are left for that, a varint that is
 * longer than need be, which the format allows. What a span has many of is short, and gets one byte. Each
 * item makes room for the most that it may take, and is then written without checks. */
#include "telemetry/export/push_internal.h"

#include "base/varint.h"
#include "command/command.h"
#include "telemetry/snapshot.h"

enum wire { VARINT, FIXED64, BYTES, FIXED32 = 5 };

enum { REQUEST_RESOURCE = 1, RESOURCE_ITSELF = 1, RESOURCE_SCOPE = 2, RESOURCE_ATTRIBUTE = 1 };
enum { SCOPE_ITSELF = 1, SCOPE_ITEM = 2, SCOPE_NAME = 1, SCOPE_VERSION = 2 };
enum { PAIR_KEY = 1, PAIR_VALUE = 2, VALUE_TEXT = 1, VALUE_NUMBER = 3 };
enum { SPAN_TRACE = 1, SPAN_ID = 2, SPAN_PARENT = 4, SPAN_NAME, SPAN_KIND, SPAN_START, SPAN_END, SPAN_PAIR };
enum { SPAN_STATUS = 15, STATUS_MESSAGE = 2, STATUS_CODE = 3, STATUS_ERROR = 2 };
enum { LINE_TIME = 1, LINE_SEVERITY, LINE_SEVERITY_TEXT, LINE_BODY = 5, LINE_TRACE = 9, LINE_SPAN };
enum { ROW_NAME = 1, ROW_HELP, ROW_GAUGE = 5, ROW_SUM = 7, ROW_HISTOGRAM = 9 };
enum { DATA_POINT = 1, DATA_TEMPORALITY, DATA_IS_MONOTONIC, DELTA = 1, CUMULATIVE = 2 };
enum { POINT_START = 2, POINT_TIME, POINT_VALUE, POINT_PAIR = 7 };
enum { BINS_COUNT = 4, BINS_SUM, BINS_COUNTS, BINS_BOUNDS, BINS_PAIR = 9 };
enum { ANSWER_PARTIAL = 1, PARTIAL_REJECTED = 1, PARTIAL_MESSAGE = 2, REFUSAL_MESSAGE = 2 };

#define PAIR_BYTES 32 /* beside its texts, at most */
#define ITEM_BYTES 128
#define SHORT_MAX  127 /* a length that is one byte */
#define WORD_MAX   32  /* a text that is copied without a call */

/* ---- fields: each returns where the next one begins. Their numbers are below 16 ---- */

static inline uint8_t *put_varint(uint8_t *at, unsigned field, uint64_t value)
{
    *at = (uint8_t)(field << 3 | VARINT);
    return varint_put(at + 1, value);
}

static inline uint8_t *put_fixed(uint8_t *at, unsigned field, uint64_t value)
{
    *at = (uint8_t)(field << 3 | FIXED64);
    memcpy(at + 1, &value, 8);
    return at + 9;
}

static inline uint8_t *put_time(uint8_t *at, unsigned field, int64_t us)
{
    return put_fixed(at, field, (uint64_t)us * 1000);
}

static uint8_t *put_double(uint8_t *at, unsigned field, double value)
{
    uint64_t bits;
    memcpy(&bits, &value, 8);
    return put_fixed(at, field, bits);
}

static inline uint8_t *put_bytes(uint8_t *at, unsigned field, const void *bytes, size_t len)
{
    *at = (uint8_t)(field << 3 | BYTES);
    at = varint_put(at + 1, len);
    memcpy(at, bytes, len);
    return at + len;
}

static uint8_t *put_text(uint8_t *at, unsigned field, const char *text)
{
    return put_bytes(at, field, text, strlen(text));
}

static inline uint8_t *begin(uint8_t *at, unsigned field)
{
    *at = (uint8_t)(field << 3 | BYTES);
    return at + 5;
}

/* Of the message whose fields stand from `body` to `at`. */
static inline uint8_t *end(uint8_t *body, uint8_t *at)
{
    uint32_t len = (uint32_t)(at - body);
    len = 0x808080 | (len & 0x7f) | (len << 1 & 0x7f00) | (len << 2 & 0x7f0000) | (len << 3 & 0x7f000000);
    memcpy(body - 4, &len, 4);
    return at;
}

/* The same two for a message of SHORT_MAX bytes at most. */
static inline uint8_t *begin_short(uint8_t *at, unsigned field)
{
    *at = (uint8_t)(field << 3 | BYTES);
    return at + 2;
}

static inline uint8_t *end_short(uint8_t *body, uint8_t *at)
{
    DCHECK(at - body <= SHORT_MAX);
    body[-1] = (uint8_t)(at - body);
    return at;
}

static inline void copy_ends(uint8_t *to, const char *from, size_t len, size_t each)
{
    memcpy(to, from, each);
    memcpy(to + len - each, from + len - each, each);
}

/* Of WORD_MAX bytes at most. */
static inline uint8_t *put_word(uint8_t *at, unsigned field, const char *text, size_t len)
{
    DCHECK(len <= WORD_MAX);
    uint8_t *body = begin_short(at, field);
    body[-1] = (uint8_t)len;
    if (len >= 16)
        copy_ends(body, text, len, 16);
    else if (len >= 8)
        copy_ends(body, text, len, 8);
    else if (len >= 4)
        copy_ends(body, text, len, 4);
    else if (len >= 2)
        copy_ends(body, text, len, 2);
    else if (len)
        *body = (uint8_t)*text;
    return body + len;
}

static uint8_t *put_long_pair(uint8_t *at, unsigned field, const struct span_attribute *pair)
{
    uint8_t *body = begin(at, field);
    uint8_t *value = begin(put_bytes(body, PAIR_KEY, pair->name.ptr, pair->name.len), PAIR_VALUE);
    at = pair->text ? put_bytes(value, VALUE_TEXT, pair->text, (size_t)pair->number)
                    : put_varint(value, VALUE_NUMBER, (uint64_t)pair->number);
    return end(body, end(value, at));
}

static inline uint8_t *put_pair(uint8_t *at, unsigned field, const struct span_attribute *pair)
{
    const struct span_attribute p = *pair;
    if (UNLIKELY(p.name.len > WORD_MAX || (p.text && p.number > WORD_MAX)))
        return put_long_pair(at, field, pair);
    uint8_t *body = begin_short(at, field);
    uint8_t *value = begin_short(put_word(body, PAIR_KEY, p.name.ptr, p.name.len), PAIR_VALUE);
    at = p.text ? put_word(value, VALUE_TEXT, p.text, (size_t)p.number)
                : put_varint(value, VALUE_NUMBER, (uint64_t)p.number);
    return end_short(body, end_short(value, at));
}

static uint8_t *put_texts(uint8_t *at, unsigned field, const char *name, const char *text)
{
    return put_pair(at, field, &(struct span_attribute){{name, strlen(name)}, text, (int64_t)strlen(text)});
}

/* NULL: there is no memory. */
static uint8_t *room(struct buffer *out, size_t bytes)
{
    return buffer_room(out, bytes) && !out->failed ? (uint8_t *)out->at : NULL;
}

/* Where `at` is, also when the buffer has moved. */
static size_t written(struct buffer *out, uint8_t *at)
{
    out->at = (char *)at;
    return buffer_len(out);
}

static void end_at(struct buffer *out, size_t body)
{
    if (!out->failed) end((uint8_t *)out->begin + body, (uint8_t *)out->at);
}

/* ---- requests ---- */

size_t otlp_write_head(struct buffer *out, const struct identity *identity, const char *instance)
{
    struct identity all = *identity;
    identity_add(&all, "service.instance.id", instance);
    uint8_t *at = room(out, ITEM_BYTES + sizeof all.tags + IDENTITY_TAGS_MAX * PAIR_BYTES);
    if (!at) return 0;
    uint8_t *resource = at = begin(begin(at, REQUEST_RESOURCE), RESOURCE_ITSELF);
    for (size_t i = 0; i < all.count; i++)
        if (i >= IDENTITY_OTHERS || all.tags[i].value[0])
            at = put_texts(at, RESOURCE_ATTRIBUTE, identity_otel_name(&all, i), all.tags[i].value);
    size_t head = written(out, begin(end(resource, at), RESOURCE_SCOPE));
    uint8_t *scope = begin((uint8_t *)out->at, SCOPE_ITSELF);
    at = put_text(put_text(scope, SCOPE_NAME, "weft"), SCOPE_VERSION, WEFT_VERSION);
    written(out, end(scope, at));
    return head;
}

void otlp_write_end(struct buffer *out, size_t head)
{
    end_at(out, head);
    end_at(out, 5);
}

/* ---- metrics ---- */

static uint8_t *put_bins(uint8_t *at, const struct metric *metric, const struct metric_series *series)
{
    double bounds[METRIC_BINS - 1];
    for (int i = 0; i < METRIC_BINS - 1; i++) bounds[i] = metric_bin_top(metric, i);
    at = put_double(put_fixed(at, BINS_COUNT, series->count), BINS_SUM,
                    series->value * metric->prometheus_scale);
    at = put_bytes(at, BINS_COUNTS, series->bins, sizeof series->bins);
    return put_bytes(at, BINS_BOUNDS, bounds, sizeof bounds);
}

static void write_point(struct buffer *out, const struct metric *metric, const struct metric_series *series,
                        int64_t since_us, int64_t now_us)
{
    bool has_bins = metric->type == METRIC_TYPE_HISTOGRAM;
    uint8_t *at = room(out, ITEM_BYTES + 2 * sizeof *series + METRIC_LABELS_MAX * (PAIR_BYTES + 64));
    if (!at) return;
    uint8_t *point = at = begin(at, DATA_POINT);
    if (metric->type != METRIC_TYPE_GAUGE) at = put_time(at, POINT_START, since_us);
    at = put_time(at, POINT_TIME, now_us);
    at = has_bins ? put_bins(at, metric, series)
                  : put_double(at, POINT_VALUE, series->value * metric->prometheus_scale);
    for (int i = 0; i < series->label_count; i++)
        at =
            put_texts(at, has_bins ? BINS_PAIR : POINT_PAIR, series->labels[i].name, series->labels[i].value);
    written(out, end(point, at));
}

static bool next_point(const struct snapshot *snapshot, const struct deltas *deltas, enum metric_id id,
                       struct metric_series *series)
{
    return deltas && metrics[id].type != METRIC_TYPE_GAUGE ? deltas_next(deltas, id, series)
                                                           : metric_next(snapshot, id, series);
}

/* Names say their units, as for Prometheus; one that was told besides, receivers would append to some. */
static uint32_t write_row(struct buffer *out, const struct snapshot *snapshot, enum metric_id id,
                          struct otlp_row *state, const struct deltas *deltas)
{
    static const unsigned kinds[] = {[METRIC_TYPE_GAUGE] = ROW_GAUGE,
                                     [METRIC_TYPE_COUNTER] = ROW_SUM,
                                     [METRIC_TYPE_HISTOGRAM] = ROW_HISTOGRAM};
    const struct metric *metric = &metrics[id];
    struct metric_series series = {0};
    uint32_t points = 0;
    uint8_t *at = room(out, ITEM_BYTES + strlen(metric->prometheus) + strlen(metric->help));
    if (!at || !next_point(snapshot, deltas, id, &series)) return 0;
    size_t row = written(out, at = begin(at, SCOPE_ITEM));
    at = put_text(put_text(at, ROW_NAME, metric->prometheus), ROW_HELP, metric->help);
    size_t data = written(out, at = begin(at, kinds[metric->type]));
    if (metric->type != METRIC_TYPE_GAUGE) at = put_varint(at, DATA_TEMPORALITY, deltas ? DELTA : CUMULATIVE);
    if (metric->type == METRIC_TYPE_COUNTER) at = put_varint(at, DATA_IS_MONOTONIC, true);
    written(out, at);
    state->sum = 0;
    do {
        write_point(out, metric, &series, deltas ? deltas_since_us(deltas) : state->since_us,
                    snapshot->now_us);
        state->sum += series.value;
        points++;
    } while (next_point(snapshot, deltas, id, &series));
    end_at(out, data);
    end_at(out, row);
    return points;
}

uint32_t otlp_write_metrics(struct buffer *out, const struct snapshot *snapshot, struct otlp_row *rows,
                            const struct deltas *deltas)
{
    uint32_t points = 0;
    for (enum metric_id id = 0; id < METRIC_COUNT; id++)
        if (metrics[id].prometheus) points += write_row(out, snapshot, id, &rows[id], deltas);
    return points;
}

/* ---- spans and lines ---- */

/* What a span and its parts have alike. */
static inline uint8_t *put_frame(uint8_t *at, const struct span *span, const void *id, enum span_kind kind,
                                 int64_t began_us, int64_t ended_us)
{
    at = put_bytes(put_bytes(at, SPAN_TRACE, span->ids.trace, 16), SPAN_ID, id, 8);
    return put_time(put_time(put_varint(at, SPAN_KIND, kind), SPAN_START, began_us), SPAN_END, ended_us);
}

static inline uint8_t *put_part(uint8_t *at, const struct span *span, uint64_t id,
                                const struct span_part *part, int64_t clock_us)
{
    CHECK(part->name.len <= WORD_MAX);
    uint8_t *body = begin_short(at, SCOPE_ITEM);
    at = put_frame(body, span, &id, SPAN_INTERNAL, part->began_us + clock_us, part->ended_us + clock_us);
    at = put_bytes(at, SPAN_PARENT, span->ids.span, 8);
    return end_short(body, put_word(at, SPAN_NAME, part->name.ptr, part->name.len));
}

void otlp_write_span(struct buffer *out, const struct span *span, int64_t clock_us)
{
    /* What is not in its own text is a short constant; what is may be used twice. */
    uint8_t *at = room(out, 2u * span->text_len + (2 + SPAN_PARTS_MAX + SPAN_ATTRIBUTES_MAX) * ITEM_BYTES);
    if (!at) return;
    uint8_t *body = begin(at, SCOPE_ITEM);
    at = put_frame(body, span, span->ids.span, span->letter.kind, span->began_us + clock_us,
                   span->ended_us + clock_us);
    if (memcmp(span->parent, "\0\0\0\0\0\0\0", 8) != 0) at = put_bytes(at, SPAN_PARENT, span->parent, 8);
    at = put_bytes(at, SPAN_NAME, span->name.ptr, span->name.len);
    for (const struct span_attribute *a = span->attributes, *stop = a + span->attribute_count; a < stop; a++)
        at = put_pair(at, SPAN_PAIR, a);
    if (span->failure.ptr) {
        uint8_t *status = begin(at, SPAN_STATUS);
        at = put_bytes(status, STATUS_MESSAGE, span->failure.ptr, span->failure.len);
        at = end(status, put_varint(at, STATUS_CODE, STATUS_ERROR));
    }
    at = end(body, at);
    uint64_t id;
    memcpy(&id, span->ids.span, 8);
    for (const struct span_part *part = span->parts, *stop = part + span->part_count; part < stop; part++)
        at = put_part(at, span, id += UINT64_C(0x9e3779b97f4a7c15), part, clock_us);
    CHECK(at <= (uint8_t *)out->end);
    written(out, at);
}

void otlp_write_line(struct buffer *out, const struct span *line, int64_t clock_us)
{
    static const struct {
        uint8_t number;
        const char *text;
    } severities[] = {[CONFIG_LOG_DEBUG] = {5, "DEBUG"},
                      [CONFIG_LOG_VERBOSE] = {6, "DEBUG2"},
                      [CONFIG_LOG_NOTICE] = {9, "INFO"},
                      [CONFIG_LOG_WARNING] = {13, "WARN"}};
    struct slice sentence = line->name;
    struct span_ids ids;
    bool has_ids = span_take_mention(&sentence, &ids);
    uint8_t *at = room(out, ITEM_BYTES + sentence.len);
    if (!at) return;
    uint8_t *body = begin(at, SCOPE_ITEM);
    at = put_time(body, LINE_TIME, line->began_us + clock_us);
    at = put_varint(at, LINE_SEVERITY, severities[line->level].number);
    uint8_t *value = begin(put_text(at, LINE_SEVERITY_TEXT, severities[line->level].text), LINE_BODY);
    at = end(value, put_bytes(value, VALUE_TEXT, sentence.ptr, sentence.len));
    if (has_ids) at = put_bytes(put_bytes(at, LINE_TRACE, ids.trace, 16), LINE_SPAN, ids.span, 8);
    written(out, end(body, at));
}

/* ---- answers ---- */

static bool take_varint(struct slice *from, uint64_t *value)
{
    int len = varint_get((const uint8_t *)from->ptr, from->len, value);
    if (len > 0) *from = (struct slice){from->ptr + len, from->len - (size_t)len};
    return len > 0;
}

/* The first such field: its number, or its length and `bytes`. 0: none before what is malformed. */
static uint64_t find(struct slice message, unsigned field, enum wire wire, struct slice *bytes)
{
    for (uint64_t tag, value; take_varint(&message, &tag);) {
        bool is_fixed = tag % 8 == FIXED64 || tag % 8 == FIXED32;
        value = tag % 8 == FIXED64 ? 8 : 4;
        if (!is_fixed && !((tag % 8 == VARINT || tag % 8 == BYTES) && take_varint(&message, &value))) break;
        size_t len = tag % 8 == VARINT ? 0 : value;
        if (len > message.len) break;
        if (tag == (field << 3 | wire)) {
            *bytes = (struct slice){message.ptr, len};
            return value;
        }
        message = (struct slice){message.ptr + len, message.len - len};
    }
    *bytes = SLICE("");
    return 0;
}

uint64_t otlp_read_rejected(struct slice body, struct slice *why)
{
    struct slice partial, none;
    find(body, ANSWER_PARTIAL, BYTES, &partial);
    find(partial, PARTIAL_MESSAGE, BYTES, why);
    return find(partial, PARTIAL_REJECTED, VARINT, &none);
}

struct slice otlp_read_status(struct slice body)
{
    struct slice message;
    find(body, REFUSAL_MESSAGE, BYTES, &message);
    return message;
}
