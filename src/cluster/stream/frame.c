/* See frame.h. In a lane an entry is a struct lane_entry, its vector and its bytes. */
#include "cluster/stream/frame.h"

#include <stdlib.h>

#include "crdt/lattice/context.h"
#include "crdt/partition/notices.h"

#define KIND_BITS      2
#define BATCH_HEAD     (1 + sizeof(uint32_t))
#define PREFETCH_ITEMS 8

struct __attribute__((packed, may_alias)) lane_entry {
    uint32_t len, sequence;
    uint16_t seen_len;
    uint8_t partition;
    uint8_t kind; /* 2 * enum frame_kind + has_seen_more */
};

struct frame_item {
    const struct lane_entry *entry;
    uint32_t sequence;
    uint8_t partition;
};

static uint8_t *put_bytes(uint8_t *at, const void *bytes, size_t len)
{
    return len ? (uint8_t *)memcpy(at, bytes, len) + len : at;
}

void frame_add(struct log_epochs *epochs, struct log_lane *lane, uint16_t partition, uint32_t sequence,
               const struct frame_entry *entry, bool has_seen_more)
{
    size_t len = sizeof(struct lane_entry) + entry->seen.len + entry->bytes.len;
    struct log_chunk *chunk = lane->open.last;
    lane->is_open = true;
    if (UNLIKELY(!chunk || chunk->capacity - chunk->len < len)) {
        chunk = len <= UINT32_MAX ? log_chunk_create(epochs, len) : NULL;
        if (!chunk) {
            lane->lost = true;
            return;
        }
        log_chunks_add(&lane->open, chunk);
    }
    struct lane_entry *head = (struct lane_entry *)(chunk->records + chunk->len);
    *head = (struct lane_entry){(uint32_t)entry->bytes.len, sequence, (uint16_t)entry->seen.len,
                                (uint8_t)partition, (uint8_t)(entry->kind << 1 | has_seen_more)};
    put_bytes(put_bytes((uint8_t *)(head + 1), entry->seen.ptr, entry->seen.len), entry->bytes.ptr,
              entry->bytes.len);
    chunk->len += len;
}

void frame_each_added(const struct log_chunks *operation,
                      void (*visit)(void *context, uint16_t partition, const struct frame_entry *entry),
                      void *context)
{
    for (const struct log_chunk *chunk = operation->first; chunk; chunk = chunk->next) {
        for (size_t offset = 0; offset < chunk->len;) {
            const struct lane_entry *head = (const struct lane_entry *)(chunk->records + offset);
            const struct slice seen = {(const char *)(head + 1), head->seen_len};
            visit(context, head->partition,
                  &(struct frame_entry){head->kind >> 1, seen, {seen.ptr + seen.len, head->len}});
            offset += sizeof *head + head->seen_len + head->len;
        }
    }
}

/* ---- making a frame ---- */

void frame_sorter_free(struct frame_sorter *sorter)
{
    free(sorter->items);
    free(sorter->sorted);
    *sorter = (struct frame_sorter){0};
}

static bool grow(struct frame_sorter *sorter)
{
    size_t capacity = sorter->capacity ? sorter->capacity * 2 : 256;
    struct frame_item *items = realloc(sorter->items, capacity * sizeof *items);
    if (items) sorter->items = items;
    struct frame_item *sorted = items ? realloc(sorter->sorted, capacity * sizeof *sorted) : NULL;
    if (!sorted) return false;
    sorter->sorted = sorted;
    sorter->capacity = capacity;
    return true;
}

static int compare_items(const void *first, const void *second)
{
    return (int32_t)(((const struct frame_item *)first)->sequence -
                     ((const struct frame_item *)second)->sequence);
}

/* Several lanes may have changed one partition. Its sequence has no gaps, as a rule. */
static void order_batch(struct frame_item *items, struct frame_item *spare, size_t count)
{
    uint32_t first = items[0].sequence;
    uint32_t last = first;
    bool is_ordered = true;
    for (size_t i = 1; i < count; i++) {
        is_ordered &= compare_items(&items[i - 1], &items[i]) < 0;
        if ((int32_t)(items[i].sequence - first) < 0) first = items[i].sequence;
        if ((int32_t)(items[i].sequence - last) > 0) last = items[i].sequence;
    }
    if (is_ordered) return;
    if (last - first != count - 1) {
        qsort(items, count, sizeof *items, compare_items);
        return;
    }
    memcpy(spare, items, count * sizeof *items);
    for (size_t i = 0; i < count; i++) items[spare[i].sequence - first] = spare[i];
}

/* `ends`: where each partition's items end in sorter->sorted. `bytes` grows by the most that they take. */
static bool sort(struct frame_sorter *sorter, const struct log_chunks *operations,
                 size_t ends[PARTITION_COUNT], size_t *bytes, bool *has_messages)
{
    size_t count = 0;
    memset(ends, 0, PARTITION_COUNT * sizeof *ends);
    for (const struct log_chunk *chunk = operations->first; chunk; chunk = chunk->next) {
        for (size_t offset = 0; offset < chunk->len; count++) {
            const struct lane_entry *entry = (const struct lane_entry *)(chunk->records + offset);
            if (count == sorter->capacity && !grow(sorter)) return false;
            __builtin_prefetch((const char *)entry + 1024); /* another core has written it */
            sorter->items[count] = (struct frame_item){entry, entry->sequence, entry->partition};
            ends[entry->partition]++;
            *has_messages |= entry->kind >> 1 >= FRAME_MESSAGE;
            offset += sizeof *entry + entry->seen_len + entry->len;
        }
        *bytes += chunk->len; /* an entry's head is shorter in a frame than in a lane */
    }
    size_t start = 0;
    for (unsigned p = 0; p < PARTITION_COUNT; p++) {
        size_t many = ends[p];
        ends[p] = start;
        start += many;
        *bytes += many ? BATCH_HEAD : 0;
    }
    for (size_t i = 0; i < count; i++) sorter->sorted[ends[sorter->items[i].partition]++] = sorter->items[i];
    return true;
}

static uint8_t *put_batch(uint8_t *at, const struct frame_item *items, size_t count, size_t following)
{
    bool has_vector = false; /* of a change, which the next one may build on */
    *at = items->partition;
    uint8_t *start = at += BATCH_HEAD;
    for (size_t i = 0; i < count; i++) {
        const struct lane_entry *entry = items[i].entry;
        const uint8_t *seen = (const uint8_t *)(entry + 1);
        const unsigned kind = entry->kind >> 1;
        if (i + PREFETCH_ITEMS < following) __builtin_prefetch(items[i + PREFETCH_ITEMS].entry);
        has_vector &= i == 0 || items[i].sequence == items[i - 1].sequence + 1;
        bool has_seen = kind == FRAME_BARRIER || (kind == FRAME_CHANGE && (!has_vector || entry->kind & 1));
        if (kind <= FRAME_BARRIER) has_vector = kind == FRAME_CHANGE;
        at = varint_put(at, ((uint64_t)entry->len << KIND_BITS | kind) << 1 | has_seen);
        if (has_seen) at = put_bytes(varint_put(at, entry->seen_len), seen, entry->seen_len);
        at = put_bytes(at, seen + entry->seen_len, entry->len);
    }
    const uint32_t len = (uint32_t)(at - start);
    memcpy(start - sizeof len, &len, sizeof len);
    return at;
}

struct frame *frame_create(uint16_t alias, uint64_t after, uint64_t position, struct slice causes,
                           const struct log_chunks *operations, struct frame_sorter *sorter)
{
    size_t ends[PARTITION_COUNT];
    size_t most = sizeof(struct message_head) + sizeof alias + 3 * (size_t)VARINT_MAX + causes.len;
    bool has_messages = false;
    if (!sort(sorter, operations, ends, &most, &has_messages) || most > UINT32_MAX) return NULL;
    struct frame *frame = malloc(sizeof *frame);
    uint8_t *message = frame ? malloc(most) : NULL;
    if (!message) {
        free(frame);
        return NULL;
    }
    uint8_t *at = put_bytes(message + sizeof(struct message_head), &alias, sizeof alias);
    at = varint_put(varint_put(varint_put(at, after), position), causes.len);
    const size_t causes_at = (size_t)(at - message);
    const size_t count = ends[PARTITION_COUNT - 1];
    at = put_bytes(at, causes.ptr, causes.len);
    for (size_t p = 0, start = 0; p < PARTITION_COUNT; start = ends[p++]) {
        if (ends[p] == start) continue;
        order_batch(sorter->sorted + start, sorter->items, ends[p] - start);
        at = put_batch(at, sorter->sorted + start, ends[p] - start, count - start);
    }
    const size_t len = (size_t)(at - message);
    CHECK(len <= most);
    uint8_t *tight = realloc(message, len);
    if (tight) message = tight;
    *frame = (struct frame){.alias = alias,
                            .after = after,
                            .position = position,
                            .causes = {(const char *)message + causes_at, causes.len},
                            .message = message,
                            .len = len,
                            .entry_count = (uint32_t)count,
                            .has_messages = has_messages,
                            .references = 1};
    return frame;
}

/* ---- a frame that has arrived ---- */

/* Returns whether it has a vector. */
__attribute__((always_inline)) static inline bool read_entry(struct reader *reader, struct frame_entry *entry)
{
    const uint64_t head = read_varint(reader);
    entry->kind = head >> 1 & ((1 << KIND_BITS) - 1);
    entry->seen = head & 1 ? read_string(reader) : SLICE("");
    entry->bytes = read_bytes(reader, head >> (KIND_BITS + 1));
    return head & 1;
}

static struct frame_batch read_batch(struct reader *reader)
{
    uint32_t len = 0;
    const uint8_t partition = read_byte(reader);
    const struct slice word = read_bytes(reader, sizeof len);
    if (word.len) memcpy(&len, word.ptr, sizeof len);
    return (struct frame_batch){.entries = read_bytes(reader, len), .partition = partition};
}

static bool localize(const struct frame_sender *sender, enum crdt_message kind, struct slice bytes)
{
    return crdt_localize(sender->origins, sender->aliases, sender->last_alias, sender->databases, kind,
                         (uint8_t *)bytes.ptr, bytes.len);
}

static bool is_message(struct slice bytes)
{
    struct reader reader = reader_of(bytes);
    read_string(&reader);
    return !reader.failed;
}

static bool check_batch(struct frame *frame, struct slice entries, const struct frame_sender *sender)
{
    struct reader reader = reader_of(entries);
    bool has_vector = false;
    for (; reader_has_more(&reader); frame->entry_count++) {
        struct frame_entry entry;
        const bool has_seen = read_entry(&reader, &entry);
        const enum crdt_message seen_kind = entry.kind == FRAME_CHANGE ? CRDT_CONTEXT : CRDT_VECTOR;
        if (reader.failed || (has_seen && !localize(sender, seen_kind, entry.seen))) return false;
        if (entry.kind == FRAME_CHANGE)
            reader_require(&reader, (has_seen || has_vector) && localize(sender, CRDT_CHANGE, entry.bytes) &&
                                        dot_node(sender->origins, crdt_change_dot(entry.bytes)) ==
                                            dot_node(sender->origins, frame->alias));
        else if (entry.kind == FRAME_BARRIER)
            reader_require(&reader, has_seen && (!entry.bytes.len ||
                                                 eviction_notice_read(entry.bytes, sender->databases,
                                                                      &(struct eviction_notice){0})));
        else
            reader_require(&reader, !has_seen && is_message(entry.bytes));
        if (entry.kind <= FRAME_BARRIER) has_vector = entry.kind == FRAME_CHANGE;
        if (entry.kind == FRAME_BARRIER && !entry.bytes.len)
            *(entry.seen.len ? &frame->has_barrier : &frame->is_tied) = true;
        frame->has_messages |= entry.kind >= FRAME_MESSAGE;
    }
    return !reader.failed;
}

/* Leaves `reader` at the first batch. */
static bool check_frame(struct frame *frame, struct reader *reader, const struct frame_sender *sender)
{
    frame->is_part = sender->sends_part;
    if (frame->is_part) read_bytes(reader, sizeof(struct bitmap256));
    frame->alias = localize_alias(reader, sender->names);
    frame->after = read_varint(reader);
    frame->position = read_varint(reader);
    frame->causes = read_string(reader);
    struct reader causes = reader_within(reader, frame->causes);
    while (reader_has_more(&causes)) {
        reader_require(&causes, localize_alias(&causes, sender->names) != frame->alias);
        read_varint(&causes);
    }
    struct reader batches = *reader;
    for (int last = -1; reader_has_more(&batches); frame->batch_count++) {
        const struct frame_batch batch = read_batch(&batches);
        reader_require(&batches, batch.partition > last && check_batch(frame, batch.entries, sender));
        last = batch.partition;
    }
    return !batches.failed && !causes.failed && frame->after < frame->position;
}

struct frame *frame_parse(uint8_t *message, size_t len, const struct frame_sender *sender, bool *is_malformed)
{
    struct reader reader = {.at = message + sizeof(struct message_head),
                            .end = message + len,
                            .aliases = sender->aliases,
                            .last_alias = sender->last_alias};
    struct frame *frame = calloc(1, sizeof *frame);
    *is_malformed = false;
    if (!frame) {
        free(message);
        return NULL;
    }
    frame->message = message;
    frame->len = len;
    frame->references = 1;
    *is_malformed = !check_frame(frame, &reader, sender);
    if (!*is_malformed && frame->batch_count)
        frame->batches = malloc(frame->batch_count * sizeof *frame->batches);
    if (*is_malformed || (frame->batch_count && !frame->batches)) {
        frame_release(frame);
        return NULL;
    }
    for (uint32_t i = 0; i < frame->batch_count; i++) {
        frame->batches[i] = read_batch(&reader);
        frame->batches[i].frame = frame;
    }
    atomic_init(&frame->pending, frame->batch_count);
    atomic_init(&frame->unchecked, frame->has_barrier ? frame->batch_count : 0);
    return frame;
}

void frame_release(struct frame *frame)
{
    if (--frame->references) return;
    free(frame->batches);
    free(frame->message);
    free(frame);
}

size_t frame_bytes(const struct frame *frame)
{
    return sizeof *frame + frame->len + (frame->batches ? frame->batch_count * sizeof *frame->batches : 0);
}

/* ---- parts ---- */

struct bitmap256 frame_left_out(const struct frame *frame)
{
    struct bitmap256 left_out = {0};
    if (frame->is_part) memcpy(&left_out, frame->message + sizeof(struct message_head), sizeof left_out);
    return left_out;
}

/* Appends a batch with only its messages. True: it has left out an entry. */
static bool write_messages(const struct frame_batch *batch, struct buffer *out)
{
    const size_t begun = buffer_len(out);
    bool has_others = false;
    for (struct reader reader = reader_of(batch->entries); reader_has_more(&reader);) {
        const uint8_t *start = reader.at;
        struct frame_entry entry;
        read_entry(&reader, &entry);
        has_others |= entry.kind < FRAME_MESSAGE;
        if (entry.kind < FRAME_MESSAGE) continue;
        if (buffer_len(out) == begun) buffer_append(out, batch->entries.ptr - BATCH_HEAD, BATCH_HEAD);
        buffer_append(out, start, (size_t)(reader.at - start));
    }
    const uint32_t len = (uint32_t)(buffer_len(out) - begun - BATCH_HEAD);
    if (!out->failed && buffer_len(out) > begun) memcpy(out->begin + begun + 1, &len, sizeof len);
    return has_others;
}

static struct reader read_batches(const struct frame *frame)
{
    const char *batches = frame->causes.ptr + frame->causes.len;
    return reader_of((struct slice){batches, (size_t)((const char *)frame->message + frame->len - batches)});
}

struct bitmap256 frame_partitions(const struct frame *frame)
{
    struct bitmap256 partitions = frame_left_out(frame);
    for (struct reader reader = read_batches(frame); reader_has_more(&reader);)
        bitmap_add(&partitions, read_batch(&reader).partition);
    return partitions;
}

void frame_write_part(const struct frame *frame, struct bitmap256 ignored, struct buffer *out)
{
    struct bitmap256 left_out = frame_left_out(frame);
    const char *head =
        (const char *)frame->message + sizeof(struct message_head) + (frame->is_part ? sizeof left_out : 0);
    struct reader reader = read_batches(frame);
    const size_t begun = link_message_begin(out, LINK_PART_FRAME);
    const size_t left_out_at = buffer_len(out);
    buffer_append(out, &left_out, sizeof left_out);
    buffer_append(out, head, (size_t)(frame->causes.ptr + frame->causes.len - head));
    while (reader_has_more(&reader)) {
        const struct frame_batch batch = read_batch(&reader);
        if (!bitmap_has(&ignored, batch.partition))
            buffer_append(out, batch.entries.ptr - BATCH_HEAD, BATCH_HEAD + batch.entries.len);
        else if (!frame->has_messages || write_messages(&batch, out))
            bitmap_add(&left_out, batch.partition);
    }
    if (!out->failed) memcpy(out->begin + left_out_at, &left_out, sizeof left_out);
    link_message_end(out, begun);
}

/* ---- reading ---- */

/* The frame's bytes may be on their way to another node, so the vector is changed in a copy. */
static struct slice add_last_dot(struct frame_reader *reader)
{
    struct buffer *vector = reader->vector;
    if (reader->seen.ptr != vector->begin) {
        buffer_clear(vector);
        buffer_append(vector, reader->seen.ptr, reader->seen.len);
    }
    if (!context_update(vector, reader->last_dot)) write_word(vector, reader->last_dot);
    reader->bytes.failed |= vector->failed;
    return buffer_contents(vector);
}

bool frame_next_change(struct reader *reader, struct slice *change)
{
    while (reader_has_more(reader)) {
        struct frame_entry entry;
        read_entry(reader, &entry);
        *change = entry.bytes;
        if (entry.kind == FRAME_CHANGE) return true;
    }
    return false;
}

bool frame_next(struct frame_reader *reader, struct frame_entry *entry)
{
    if (!reader_has_more(&reader->bytes)) return false;
    const bool has_seen = read_entry(&reader->bytes, entry);
    if (entry->kind != FRAME_CHANGE) return true;
    const struct slice seen = has_seen ? entry->seen : add_last_dot(reader);
    /* By member: a copy of the whole slice would wait for the stores that it reads. */
    entry->seen.ptr = reader->seen.ptr = seen.ptr;
    entry->seen.len = reader->seen.len = seen.len;
    reader->last_dot = crdt_change_dot(entry->bytes);
    return !reader->bytes.failed;
}
