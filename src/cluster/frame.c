/* Frames: see frame.h. A change:
 *
 *   op, arguments u8 | flags u8 | [database u8] | step of the stamp | [what was seen] | [deadline] | key |
 * arguments
 *
 * Steps of stamps, the first against the frame's time, are zigzag varints. A length is one more than it is:
 * 0 stands for the eight bytes that say "no deadline". */
#include "cluster/frame.h"

#include <stddef.h>
#include <stdlib.h>

#include "base/varint.h"
#include "store/item.h"

#define PARTITIONS 256
#define HEAD_TIMES offsetof(struct frame_head, asks)
#define HEAD_ASKS  0x8000

enum {
    OP_BITS = 5, /* the sixth is a flag */
    OP_MASK = (1 << OP_BITS) - 1,
    FLAG_OP = 1,
    FLAG_KEYSPACE = 64,      /* not database 0 */
    FLAG_OWN_DEADLINE = 128, /* set by this change, whose last argument it is */
    FLAGS_KEPT = RECORD_CREATES | RECORD_PART
};
_Static_assert(RECORD_OP_COUNT <= 2 << OP_BITS, "an op has its bits");
_Static_assert(RECORD_ARGS_MAX < 1 << (8 - OP_BITS), "a count of arguments has its bits");

struct frame_told {
    const uint8_t *record;
    uint64_t stamp;
    uint32_t len;
    uint16_t partition;
};

void frame_sorter_free(struct frame_sorter *sorter)
{
    free(sorter->told);
    free(sorter->sorted);
    *sorter = (struct frame_sorter){0};
}

/* ---- writing ---- */

static void put_number(struct reply *out, uint64_t value)
{
    if (!reply_room(out, VARINT_MAX)) return;
    out->at = (char *)varint_put((uint8_t *)out->at, value);
}

static void put_step(struct reply *out, uint64_t from, uint64_t to)
{
    int64_t step = (int64_t)(to - from);
    put_number(out, (uint64_t)step << 1 ^ (uint64_t)(step >> 63));
}

static void put_stamp(struct reply *out, uint64_t from, uint64_t stamp)
{
    put_number(out, stamp_replica(stamp));
    put_step(out, from, stamp_time(stamp));
}

static const int64_t no_deadline = ITEM_NO_DEADLINE;

static void put_bytes(struct reply *out, struct slice bytes)
{
    bool is_none =
        bytes.len == sizeof no_deadline && memcmp(bytes.ptr, &no_deadline, sizeof no_deadline) == 0;
    put_number(out, is_none ? 0 : bytes.len + 1);
    if (!is_none) reply_raw(out, bytes.ptr, bytes.len);
}

/* What the last record of the batch has left. */
struct batch_state {
    uint64_t time;
    struct slice seen;
};

static void put_change(struct reply *out, struct batch_state *state, const struct record *record)
{
    uint8_t flags = record->flags & FLAGS_KEPT;
    bool has_seen = !slice_equal(record->seen, state->seen);
    bool is_own = record->flags & RECORD_DEADLINE && record->deadline_from == record->stamp &&
                  record->args_count && record->args[record->args_count - 1].len == sizeof(int64_t) &&
                  record_arg_int(record, record->args_count - 1) == record->deadline_ms;
    if (record->op >> OP_BITS) flags |= FLAG_OP;
    if (has_seen) flags |= RECORD_SEEN;
    if (record->keyspace) flags |= FLAG_KEYSPACE;
    if (is_own)
        flags |= FLAG_OWN_DEADLINE;
    else
        flags |= record->flags & RECORD_DEADLINE;
    uint8_t head[] = {(uint8_t)((record->op & OP_MASK) | record->args_count << OP_BITS), flags,
                      record->keyspace};
    reply_raw(out, head, record->keyspace ? 3 : 2);
    put_step(out, state->time, stamp_time(record->stamp));
    state->time = stamp_time(record->stamp);
    if (has_seen) {
        state->seen = record->seen;
        put_number(out, record->seen.len / sizeof(uint64_t));
        for (size_t at = 0; at < record->seen.len; at += sizeof(uint64_t)) {
            uint64_t stamp;
            memcpy(&stamp, record->seen.ptr + at, sizeof stamp);
            put_stamp(out, state->time, stamp);
        }
    }
    if (flags & RECORD_DEADLINE) {
        put_stamp(out, state->time, record->deadline_from);
        reply_raw(out, &record->deadline_ms, sizeof record->deadline_ms);
    }
    put_bytes(out, record->key);
    for (int i = 0; i < record->args_count; i++) put_bytes(out, record->args[i]);
}

static bool make_room(struct frame_sorter *sorter, size_t count)
{
    if (count < sorter->capacity) return true;
    size_t capacity = sorter->capacity ? sorter->capacity * 2 : 256;
    struct frame_told *told = realloc(sorter->told, capacity * sizeof *told);
    if (told) sorter->told = told;
    struct frame_told *sorted = told ? realloc(sorter->sorted, capacity * sizeof *sorted) : NULL;
    if (!sorted) return false;
    sorter->sorted = sorted;
    sorter->capacity = capacity;
    return true;
}

/* By partition, and there by stamp: several lanes may have changed one. `ends`: of each partition. */
static bool sort(struct frame_sorter *sorter, const struct log_chunks *units, size_t ends[PARTITIONS])
{
    size_t count = 0, starts[PARTITIONS] = {0}, at = 0;
    for (const struct log_chunk *chunk = units->first; chunk; chunk = chunk->next) {
        for (size_t offset = 0; offset < chunk->len; count++) {
            struct record_place place;
            if (!make_room(sorter, count)) return false;
            __builtin_prefetch(chunk->records + offset + 1024); /* another core has written it */
            record_locate(chunk->records + offset, &place);
            sorter->told[count] = (struct frame_told){chunk->records + offset, place.stamp,
                                                      (uint32_t)place.len, place.partition};
            starts[place.partition]++;
            offset += place.len;
        }
    }
    sorter->count = count;
    for (unsigned p = 0; p < PARTITIONS; p++) {
        size_t many = starts[p];
        starts[p] = ends[p] = at;
        at += many;
    }
    for (size_t i = 0; i < count; i++) {
        const struct frame_told *told = &sorter->told[i];
        size_t to = ends[told->partition]++;
        for (; to > starts[told->partition] && sorter->sorted[to - 1].stamp > told->stamp; to--)
            sorter->sorted[to] = sorter->sorted[to - 1];
        sorter->sorted[to] = *told;
    }
    return true;
}

/* Is `next` one more increment of the integer that `sum` has counted up? Then both are told as one: nobody
 * has got the first without the second. `total` keeps the amount. */
static bool join(struct record *sum, const struct record *next, int64_t *total)
{
    int amount = next->op == RECORD_HASH_ADD; /* behind the field */
    int64_t both;
    bool is_more =
        next->op == sum->op && (next->op == RECORD_STRING_ADD || next->op == RECORD_HASH_ADD) &&
        next->args_count == amount + 2 && !(next->flags & (RECORD_CREATES | RECORD_PART | RECORD_APART)) &&
        next->keyspace == sum->keyspace && slice_equal(next->key, sum->key) &&
        slice_equal(next->seen, sum->seen) && (!amount || slice_equal(next->args[0], sum->args[0]));
    if (!is_more || __builtin_add_overflow(record_arg_int(sum, amount), record_arg_int(next, amount), &both))
        return false;
    uint8_t creates = sum->flags & RECORD_CREATES;
    *total = both;
    *sum = *next;
    sum->flags |= creates;
    sum->args[amount] = record_int(total);
    return true;
}

static void put_batch(struct reply *out, const struct frame_told *told, const struct frame_told *end,
                      uint64_t frame_time)
{
    struct batch_state state = {.time = frame_time, .seen = SLICE("")};
    uint32_t len = 0;
    put_number(out, told->partition);
    size_t start = reply_len(out);
    reply_raw(out, &len, sizeof len);
    struct record both[2], *record = NULL;
    int64_t total;
    for (; told < end; told++) {
        struct record *next = &both[record == both];
        CHECK(record_decode(told->record, told->len, next) == (int64_t)told->len);
        if (record && join(record, next, &total)) continue;
        if (record) put_change(out, &state, record);
        record = next;
    }
    if (record) put_change(out, &state, record);
    if (out->failed) return;
    len = (uint32_t)(reply_len(out) - start - sizeof len);
    memcpy(out->begin + start, &len, sizeof len);
}

bool frame_write(struct reply *out, const struct frame_head *head, const struct log_chunks *units,
                 struct frame_sorter *sorter)
{
    size_t before = reply_len(out), ends[PARTITIONS], start = 0;
    uint16_t batches = 0;
    if (!sort(sorter, units, ends)) return false;
    for (unsigned p = 0; p < PARTITIONS; start = ends[p++]) batches += ends[p] > start;
    uint16_t count = batches | (head->asks ? HEAD_ASKS : 0);
    reply_raw(out, head, HEAD_TIMES);
    reply_raw(out, &count, sizeof count);
    start = 0;
    for (unsigned p = 0; p < PARTITIONS; start = ends[p++])
        if (ends[p] > start) put_batch(out, &sorter->sorted[start], &sorter->sorted[ends[p]], head->time);
    if (!out->failed) return true;
    out->failed = false;
    reply_truncate(out, before);
    return false;
}

/* ---- reading ---- */

static bool take(const uint8_t **at, size_t *len, void *out, size_t size)
{
    if (*len < size) return false;
    memcpy(out, *at, size);
    *at += size;
    *len -= size;
    return true;
}

int frame_read_head(const uint8_t **at, size_t *len, struct frame_head *head)
{
    uint16_t count;
    if (!take(at, len, head, HEAD_TIMES) || !take(at, len, &count, sizeof count)) return -1;
    head->asks = count & HEAD_ASKS;
    return head->time > STAMP_TIME_MAX ? -1 : count & ~HEAD_ASKS;
}

bool frame_read_batch(const uint8_t **at, size_t *len, struct frame_batch *batch)
{
    uint64_t partition;
    int used = varint_get(*at, *len, &partition);
    if (used <= 0 || partition >= PARTITIONS) return false;
    *at += used;
    *len -= (size_t)used;
    batch->partition = (uint16_t)partition;
    if (!take(at, len, &batch->len, sizeof batch->len) || batch->len > *len) return false;
    batch->changes = *at;
    *at += batch->len;
    *len -= batch->len;
    return true;
}

void frame_open_batch(struct frame_reader *reader, const struct frame_batch *batch, uint16_t replica,
                      uint64_t frame_time)
{
    reader->at = batch->changes;
    reader->end = batch->changes + batch->len;
    reader->time = frame_time;
    reader->replica = replica;
    reader->partition = batch->partition;
    reader->is_bad = false;
    reader->seen_count = 0;
    reader->none = ITEM_NO_DEADLINE;
}

static inline uint64_t get_number(struct frame_reader *r)
{
    uint64_t value = 0;
    if (LIKELY(r->at < r->end && *r->at < 0x80)) return *r->at++;
    int used = varint_get(r->at, (size_t)(r->end - r->at), &value);
    r->is_bad |= used <= 0;
    r->at += used > 0 ? used : 0;
    return value;
}

static uint64_t get_time(struct frame_reader *r, uint64_t from)
{
    uint64_t step = get_number(r);
    return from + (step >> 1 ^ -(step & 1));
}

static uint64_t get_stamp(struct frame_reader *r)
{
    uint64_t replica = get_number(r);
    r->is_bad |= replica > STAMP_REPLICA_MAX;
    return get_time(r, r->time) << STAMP_REPLICA_BITS | (replica & STAMP_REPLICA_MAX);
}

static uint8_t get_byte(struct frame_reader *r)
{
    r->is_bad |= r->at == r->end;
    return r->is_bad ? 0 : *r->at++;
}

static struct slice get_bytes(struct frame_reader *r)
{
    uint64_t len = get_number(r);
    if (len == 0) return (struct slice){(const char *)&r->none, sizeof r->none};
    r->is_bad |= --len > (uint64_t)(r->end - r->at);
    if (r->is_bad) return SLICE("");
    struct slice bytes = {(const char *)r->at, len};
    r->at += len;
    return bytes;
}

static void get_seen(struct frame_reader *r)
{
    uint64_t count = get_number(r);
    r->is_bad |= count > FRAME_SEEN_MAX;
    r->seen_count = r->is_bad ? 0 : count;
    for (size_t i = 0; i < r->seen_count; i++) r->seen[i] = get_stamp(r);
}

bool frame_next(struct frame_reader *r, struct record *record)
{
    if (r->at == r->end || r->is_bad) return false;
    uint8_t op = get_byte(r), flags = get_byte(r);
    *record = (struct record){.op = (uint8_t)((op & OP_MASK) | (flags & FLAG_OP) << OP_BITS),
                              .args_count = (uint8_t)(op >> OP_BITS),
                              .flags = (flags & FLAGS_KEPT) | RECORD_STAMPED | RECORD_SEEN,
                              .partition = r->partition};
    if (flags & FLAG_KEYSPACE) record->keyspace = get_byte(r);
    r->time = get_time(r, r->time);
    r->is_bad |= r->time > STAMP_TIME_MAX;
    record->stamp = r->time << STAMP_REPLICA_BITS | r->replica;
    if (flags & RECORD_SEEN) get_seen(r);
    record->seen = (struct slice){(const char *)r->seen, r->seen_count * sizeof *r->seen};
    if (flags & RECORD_DEADLINE) {
        record->deadline_from = get_stamp(r);
        r->is_bad |= (size_t)(r->end - r->at) < sizeof record->deadline_ms;
        if (!r->is_bad) memcpy(&record->deadline_ms, r->at, sizeof record->deadline_ms);
        r->at += r->is_bad ? 0 : sizeof record->deadline_ms;
    }
    record->key = get_bytes(r);
    r->is_bad |= record->op == 0 || record->op >= RECORD_OP_COUNT || record->args_count > RECORD_ARGS_MAX;
    for (int i = 0; i < record->args_count && !r->is_bad; i++) record->args[i] = get_bytes(r);
    if (r->is_bad) return false;
    if (flags & FLAG_OWN_DEADLINE) {
        r->is_bad |= !record->args_count || record->args[record->args_count - 1].len != sizeof(int64_t);
        if (!r->is_bad) record->deadline_ms = record_arg_int(record, record->args_count - 1);
        record->deadline_from = record->stamp;
    }
    if (flags & (RECORD_DEADLINE | FLAG_OWN_DEADLINE)) record->flags |= RECORD_DEADLINE;
    return !r->is_bad;
}

int frame_next_some(struct frame_reader *r, struct record *records, int most)
{
    int count = 0;
    while (count < most && frame_next(r, &records[count])) {
        count++;
        if (r->end - r->at > 1 && r->at[1] & RECORD_SEEN) break; /* that takes the place of theirs */
    }
    return count;
}
