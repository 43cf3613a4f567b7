/* Frames: see frame.h. A change:
 *
 *   op, arguments u8 | flags u8 | [database u8] | step of the stamp | [what was seen] | [deadline] | key |
 * arguments
 *
 * Steps of stamps, the first against the frame's time, are zigzag varints. A length is one more than it is:
 * 0 stands for the eight bytes that say "no deadline".
 *
 * What does not depend on the change before is encoded by the shard, so that the actor only copies it. In a
 * lane:
 *
 *   struct told_head | what was seen | [whose deadline u64] | rest: [deadline i64] key arguments */
#include "cluster/frame.h"

#include <stddef.h>
#include <stdlib.h>

#include "base/varint.h"
#include "store/item.h"

#define PARTITIONS  256
#define HEAD_TIMES  offsetof(struct frame_head, asks)
#define HEAD_ASKS   0x8000
#define WRITE_AHEAD 8 /* changes, that are fetched */

enum {
    OP_BITS = 5, /* the sixth is a flag */
    OP_MASK = (1 << OP_BITS) - 1,
    FLAG_OP = 1,
    FLAG_NO_RETURN = 2,      /* older nodes neither say nor read it: any change of theirs may be one */
    FLAG_KEYSPACE = 64,      /* not database 0 */
    FLAG_OWN_DEADLINE = 128, /* set by this change, whose last argument it is */
    FLAGS_KEPT = RECORD_CREATES | RECORD_PART
};
_Static_assert(RECORD_OP_COUNT <= 2 << OP_BITS, "an op has its bits");
_Static_assert(RECORD_ARGS_MAX < 1 << (8 - OP_BITS), "a count of arguments has its bits");

struct __attribute__((packed, may_alias)) told_head {
    uint64_t stamp;
    uint32_t rest_len;
    uint32_t amount_at; /* in the rest, of an increment that may be part of a sum; else 0 */
    uint16_t partition, seen_len;
    uint8_t op, flags, keyspace; /* as in the frame, but for RECORD_SEEN */
    bool follows;                /* the sum may have begun before it */
};

struct frame_told {
    const struct told_head *change;
    uint64_t stamp;
    uint16_t partition;
};

void frame_sorter_free(struct frame_sorter *sorter)
{
    free(sorter->told);
    free(sorter->sorted);
    *sorter = (struct frame_sorter){0};
}

/* ---- into a lane ---- */

static const int64_t no_deadline = ITEM_NO_DEADLINE;

static inline uint8_t *put_raw(uint8_t *to, const void *bytes, size_t len)
{
    if (len) memcpy(to, bytes, len);
    return to + len;
}

static inline uint8_t *put_bytes(uint8_t *to, struct slice bytes)
{
    if (bytes.len == sizeof no_deadline && memcmp(bytes.ptr, &no_deadline, sizeof no_deadline) == 0)
        return varint_put(to, 0);
    return put_raw(varint_put(to, bytes.len + 1), bytes.ptr, bytes.len);
}

static uint8_t flags_of(const struct record *record)
{
    uint8_t flags = record->flags & (FLAGS_KEPT | RECORD_DEADLINE);
    bool is_own = flags & RECORD_DEADLINE && record->deadline_from == record->stamp && record->args_count &&
                  record->args[record->args_count - 1].len == sizeof(int64_t) &&
                  record_arg_int(record, record->args_count - 1) == record->deadline_ms;
    if (record->op >> OP_BITS) flags |= FLAG_OP;
    if (record->keyspace) flags |= FLAG_KEYSPACE;
    if (record->is_no_return) flags |= FLAG_NO_RETURN;
    return is_own ? flags ^ (RECORD_DEADLINE | FLAG_OWN_DEADLINE) : flags;
}

/* The argument by which an integer is counted up; -1: it is no such change. */
static int amount_of(const struct record *record)
{
    int amount = record->op == RECORD_HASH_ADD; /* behind the field */
    if (LIKELY(record->op != RECORD_STRING_ADD && record->op != RECORD_HASH_ADD)) return -1;
    bool is_number =
        record->args[amount].len == sizeof(int64_t) && record_arg_int(record, amount) != no_deadline;
    return record->args_count == amount + 2 && is_number ? amount : -1;
}

/* Of the unit that runs. NULL: no memory; the lane has `lost` the change. */
static struct log_chunk *chunk_with_room(struct log_epochs *epochs, struct log_lane *lane, size_t bytes)
{
    struct log_chunk *chunk = lane->open.last;
    lane->is_open = true;
    if (LIKELY(chunk && chunk->capacity - chunk->len >= bytes)) return chunk;
    chunk = log_chunk_create(epochs, bytes);
    if (chunk)
        log_chunks_add(&lane->open, chunk);
    else
        lane->lost = true;
    return chunk;
}

void frame_tell(struct log_epochs *epochs, struct log_lane *lane, const struct record *record)
{
    size_t most =
        sizeof(struct told_head) + record->seen.len + 2 * sizeof(uint64_t) + VARINT_MAX + record->key.len;
    CHECK(record->args_count <= RECORD_ARGS_MAX && record->seen.len <= FRAME_SEEN_MAX * sizeof(uint64_t));
    for (int i = 0; i < record->args_count; i++) most += VARINT_MAX + record->args[i].len;
    struct log_chunk *chunk = chunk_with_room(epochs, lane, most);
    if (UNLIKELY(!chunk)) return;
    struct told_head *head = (struct told_head *)(chunk->records + chunk->len);
    *head = (struct told_head){.stamp = record->stamp,
                               .partition = record->partition,
                               .seen_len = (uint16_t)record->seen.len,
                               .op = (uint8_t)((record->op & OP_MASK) | record->args_count << OP_BITS),
                               .flags = flags_of(record),
                               .keyspace = record->keyspace,
                               .follows = !(record->flags & (RECORD_CREATES | RECORD_PART | RECORD_APART))};
    uint8_t *to = put_raw((uint8_t *)(head + 1), record->seen.ptr, record->seen.len);
    bool has_deadline = head->flags & RECORD_DEADLINE;
    if (has_deadline) to = put_raw(to, &record->deadline_from, sizeof record->deadline_from);
    const uint8_t *rest = to;
    if (has_deadline) to = put_raw(to, &record->deadline_ms, sizeof record->deadline_ms);
    to = put_bytes(to, record->key);
    for (int i = 0, amount = amount_of(record); i < record->args_count; i++) {
        to = put_bytes(to, record->args[i]);
        if (i == amount) head->amount_at = (uint32_t)((size_t)(to - rest) - sizeof(int64_t));
    }
    head->rest_len = (uint32_t)(to - rest);
    chunk->len = (size_t)(to - chunk->records);
}

static const uint8_t *seen_of(const struct told_head *told)
{
    return (const uint8_t *)(told + 1);
}

static const uint8_t *rest_of(const struct told_head *told)
{
    return seen_of(told) + told->seen_len + (told->flags & RECORD_DEADLINE ? sizeof(uint64_t) : 0);
}

/* ---- writing ---- */

static uint64_t word_at(const uint8_t *at)
{
    uint64_t word;
    memcpy(&word, at, sizeof word);
    return word;
}

static uint8_t *put_step(uint8_t *to, uint64_t from, uint64_t time)
{
    int64_t step = (int64_t)(time - from);
    return varint_put(to, (uint64_t)step << 1 ^ (uint64_t)(step >> 63));
}

static uint8_t *put_stamp(uint8_t *to, uint64_t from, uint64_t stamp)
{
    return put_step(varint_put(to, stamp_replica(stamp)), from, stamp_time(stamp));
}

static inline bool has_same_seen(const struct told_head *a, const struct told_head *b)
{
    if (a->seen_len != b->seen_len) return false;
    for (size_t at = 0; at < a->seen_len; at += sizeof(uint64_t))
        if (word_at(seen_of(a) + at) != word_at(seen_of(b) + at)) return false;
    return true;
}

/* At most so many bytes in a frame. */
static size_t change_max(const struct told_head *told)
{
    return 3 + 2 * VARINT_MAX + (told->seen_len / sizeof(uint64_t) + 1) * 2 * VARINT_MAX + told->rest_len;
}

/* `before`: the last one of the batch, or NULL. `flags`: more than it has. Returns its end. */
static uint8_t *put_change(uint8_t *to, const struct told_head *told, const struct told_head *before,
                           uint64_t frame_time, uint8_t flags)
{
    uint64_t time = stamp_time(told->stamp);
    bool has_seen = before ? !has_same_seen(told, before) : told->seen_len != 0;
    *to++ = told->op;
    *to++ = told->flags | flags | (has_seen ? RECORD_SEEN : 0);
    if (told->keyspace) *to++ = told->keyspace;
    to = put_step(to, before ? stamp_time(before->stamp) : frame_time, time);
    if (has_seen) to = varint_put(to, told->seen_len / sizeof(uint64_t));
    for (size_t at = 0; has_seen && at < told->seen_len; at += sizeof(uint64_t))
        to = put_stamp(to, time, word_at(seen_of(told) + at));
    if (told->flags & RECORD_DEADLINE) to = put_stamp(to, time, word_at(seen_of(told) + told->seen_len));
    return put_raw(to, rest_of(told), told->rest_len);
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

/* By partition, and there by stamp: several lanes may have changed one. `ends`: of each partition.
 * `bytes`: grows by what all take at most. */
static bool sort(struct frame_sorter *sorter, const struct log_chunks *units, size_t ends[PARTITIONS],
                 size_t *bytes)
{
    size_t count = 0, starts[PARTITIONS] = {0}, at = 0;
    for (const struct log_chunk *chunk = units->first; chunk; chunk = chunk->next) {
        for (size_t offset = 0; offset < chunk->len; count++) {
            const struct told_head *told = (const struct told_head *)(chunk->records + offset);
            if (!make_room(sorter, count)) return false;
            __builtin_prefetch(chunk->records + offset + 1024); /* another core has written it */
            __builtin_prefetch(chunk->records + offset + 1024 + 64);
            sorter->told[count] = (struct frame_told){told, told->stamp, told->partition};
            starts[told->partition]++;
            *bytes += change_max(told);
            offset = (size_t)(rest_of(told) - chunk->records) + told->rest_len;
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

static int64_t amount_in(const struct told_head *told)
{
    return (int64_t)word_at(rest_of(told) + told->amount_at);
}

/* Key and field of an increment. */
static struct slice counter_of(const struct told_head *told)
{
    size_t at = told->flags & RECORD_DEADLINE ? sizeof(int64_t) : 0;
    return (struct slice){(const char *)rest_of(told) + at, told->amount_at - at};
}

/* Is `next` one more increment of the integer that `last` has counted up to `total`? Then both are told as
 * one: nobody has got the first without the second. Not up and down: where it is merged, a counter may
 * saturate in between. */
static bool join(const struct told_head *last, const struct told_head *next, int64_t *total)
{
    int64_t both;
    bool is_more = next->amount_at && next->follows && next->op == last->op &&
                   next->keyspace == last->keyspace && slice_equal(counter_of(next), counter_of(last)) &&
                   has_same_seen(next, last) && !((next->flags ^ last->flags) & FLAG_NO_RETURN);
    if (!is_more || (*total < 0) != (amount_in(next) < 0)) return false;
    if (__builtin_add_overflow(*total, amount_in(next), &both)) return false;
    *total = both;
    return true;
}

/* `all_end`: up to there others follow. */
static uint8_t *put_batch(uint8_t *to, const struct frame_told *at, const struct frame_told *end,
                          const struct frame_told *all_end, uint64_t frame_time)
{
    uint8_t *start = to = varint_put(to, at->partition) + sizeof(uint32_t);
    for (const struct told_head *before = NULL, *told; at < end; before = told) {
        if (all_end - at > WRITE_AHEAD) {
            __builtin_prefetch(at[WRITE_AHEAD].change);
            __builtin_prefetch((const char *)at[WRITE_AHEAD].change + 64);
        }
        told = at++->change;
        uint8_t creates = told->flags & RECORD_CREATES;
        int64_t total = told->amount_at ? amount_in(told) : 0;
        while (told->amount_at && at < end && join(told, at->change, &total)) told = at++->change;
        to = put_change(to, told, before, frame_time, creates);
        if (told->amount_at) memcpy(to - told->rest_len + told->amount_at, &total, sizeof total);
    }
    uint32_t len = (uint32_t)(to - start);
    memcpy(start - sizeof len, &len, sizeof len);
    return to;
}

bool frame_write(struct reply *out, const struct frame_head *head, const struct log_chunks *units,
                 struct frame_sorter *sorter)
{
    size_t ends[PARTITIONS], start = 0, most = HEAD_TIMES + sizeof(uint16_t);
    uint16_t batches = 0;
    if (!sort(sorter, units, ends, &most)) return false;
    for (unsigned p = 0; p < PARTITIONS; start = ends[p++]) batches += ends[p] > start;
    if (!reply_room(out, most + batches * (VARINT_MAX + sizeof(uint32_t)))) {
        out->failed = false;
        return false;
    }
    uint16_t count = batches | (head->asks ? HEAD_ASKS : 0);
    uint8_t *to = put_raw(put_raw((uint8_t *)out->at, head, HEAD_TIMES), &count, sizeof count);
    const struct frame_told *all = sorter->sorted;
    start = 0;
    for (unsigned p = 0; p < PARTITIONS; start = ends[p++])
        if (ends[p] > start) to = put_batch(to, all + start, all + ends[p], all + sorter->count, head->time);
    CHECK(to <= (uint8_t *)out->end);
    out->at = (char *)to;
    return true;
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
                              .is_no_return = flags & FLAG_NO_RETURN,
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
