/* See hyperloglog.h. When runs are split and joined is part of the format: both servers must write the same
 * bytes. */
#include "types/hyperloglog.h"

#include <math.h>

#include "base/check.h"
#include "base/murmur.h"
#include "types/hll_kernels.h"

#define INDEX_BITS    14
#define RANK_BITS     (64 - INDEX_BITS)
#define DENSE         0
#define SPARSE        1
#define ENCODING_AT   4
#define VALUE_MAX     32 /* of a run */
#define VALUE_RUN_MAX 4
#define ZERO_RUN_MAX  64 /* in a code of one byte */

_Static_assert(HLL_RANK_MAX == RANK_BITS + 1, "the highest rank is that of zeros only");

/* ---- the header ---- */

bool hll_is(struct slice string)
{
    if (string.len < HLL_HEADER_LEN || memcmp(string.ptr, "HYLL", 4) != 0) return false;
    uint8_t encoding = (uint8_t)string.ptr[ENCODING_AT];
    return encoding == SPARSE || (encoding == DENSE && string.len == HLL_DENSE_LEN);
}

bool hll_is_dense(struct slice string)
{
    return string.ptr[ENCODING_AT] == DENSE;
}

bool hll_cached(struct slice string, uint64_t *estimate)
{
    uint64_t value = 0;
    for (int i = HLL_CACHE_LEN; i-- > 0;) value = value << 8 | (uint8_t)string.ptr[HLL_CACHE_AT + i];
    *estimate = value;
    return !(value >> 63);
}

void hll_drop_cache(struct hll *hll)
{
    hll->bytes[HLL_CACHE_MARK] |= HLL_CACHE_MARKED;
}

/* ---- elements ---- */

struct hll_rank hll_rank_of(struct slice element)
{
    uint64_t hash = murmur64a(element, 0xadc83b19);
    uint64_t rest = hash >> INDEX_BITS | 1ull << RANK_BITS;
    return (struct hll_rank){hash & (HLL_REGISTERS - 1), (uint8_t)(__builtin_ctzll(rest) + 1)};
}

/* ---- dense ---- */

bool hll_dense_raise(struct slice dense, struct hll_rank rank, struct hll_patch *patch)
{
    uint32_t bit = rank.index * 6u, shift = bit % 8;
    *patch = (struct hll_patch){.offset = HLL_HEADER_LEN + bit / 8, .len = shift > 2 ? 2 : 1};
    memcpy(patch->bytes, dense.ptr + patch->offset, patch->len);
    uint32_t word = patch->bytes[0] | (uint32_t)patch->bytes[1] << 8;
    if ((word >> shift & 63) >= rank.rank) return false;
    word = (word & ~(63u << shift)) | (uint32_t)rank.rank << shift;
    patch->bytes[0] = (uint8_t)word;
    patch->bytes[1] = (uint8_t)(word >> 8);
    return true;
}

/* ---- sparse ---- */

bool hll_run_next(struct slice sparse, uint32_t *offset, struct hll_run *run)
{
    const uint8_t *at = (const uint8_t *)sparse.ptr + *offset;
    if (*offset >= sparse.len) return false;
    if (*at & 0x80) {
        *run = (struct hll_run){(*at & 3u) + 1, (uint8_t)((*at >> 2 & 31) + 1), 1};
    } else if (!(*at & 0x40)) {
        *run = (struct hll_run){*at + 1u, 0, 1};
    } else {
        if (*offset + 2 > sparse.len) return false;
        *run = (struct hll_run){((*at & 63u) << 8 | at[1]) + 1, 0, 2};
    }
    *offset += run->size;
    return true;
}

/* Writes a run, if it has a length; returns behind it. */
static uint8_t *put_run(uint8_t *to, uint8_t value, uint32_t len)
{
    if (len == 0) return to;
    uint32_t l = len - 1;
    if (value) {
        DCHECK(len <= VALUE_RUN_MAX && value <= VALUE_MAX);
        *to++ = (uint8_t)(0x80 | (value - 1) << 2 | l);
    } else {
        if (len > ZERO_RUN_MAX) *to++ = (uint8_t)(0x40 | l >> 8);
        *to++ = (uint8_t)l;
    }
    return to;
}

static bool merge_sparse(uint8_t *registers, struct slice sparse)
{
    struct hll_run run;
    uint32_t offset = HLL_HEADER_LEN, index = 0;
    while (hll_run_next(sparse, &offset, &run)) {
        if (run.len > HLL_REGISTERS - index) return false;
        for (uint32_t i = 0; i < run.len && run.value; i++)
            if (run.value > registers[index + i]) registers[index + i] = run.value;
        index += run.len;
    }
    return index == HLL_REGISTERS && offset == sparse.len;
}

bool hll_merge(uint8_t *registers, struct slice string)
{
    if (!hll_is_dense(string)) return merge_sparse(registers, string);
    hll_kernels()->merge(registers, (const uint8_t *)string.ptr + HLL_HEADER_LEN);
    return true;
}

/* Joins neighbours of the same value, looking at five codes from `offset` on. */
static void join_runs(struct hll *hll, uint32_t offset)
{
    struct hll_run run, next;
    for (int looks = 5; looks > 0; looks--) {
        uint32_t behind = offset;
        if (!hll_run_next(hll_string(hll), &behind, &run)) return;
        uint32_t end = behind;
        if (run.value && hll_run_next(hll_string(hll), &end, &next) && next.value == run.value &&
            run.len + next.len <= VALUE_RUN_MAX) {
            put_run(hll->bytes + offset, run.value, run.len + next.len);
            memmove(hll->bytes + behind, hll->bytes + end, hll->len - end);
            hll->len--;
        } else {
            offset = behind;
        }
    }
}

static enum hll_result raise_dense(uint8_t *dense, struct hll_rank rank)
{
    struct hll_patch patch;
    if (!hll_dense_raise((struct slice){(const char *)dense, HLL_DENSE_LEN}, rank, &patch)) return HLL_SAME;
    memcpy(dense + patch.offset, patch.bytes, patch.len);
    return HLL_CHANGED;
}

static enum hll_result raise_sparse(struct hll *hll, struct hll_rank rank, uint64_t sparse_max)
{
    struct hll_run run;
    uint32_t before = HLL_HEADER_LEN, at = before, end = before, first = 0;
    uint8_t codes[5], *to = codes;
    for (;;) {
        if (!hll_run_next(hll_string(hll), &end, &run)) return HLL_CORRUPT;
        if (rank.index < first + run.len) break;
        first += run.len;
        before = at;
        at = end;
    }
    if (run.value >= rank.rank) return HLL_SAME;
    to = put_run(to, run.value, rank.index - first);
    to = put_run(to, rank.rank, 1);
    to = put_run(to, run.value, first + run.len - 1 - rank.index);
    uint32_t size = (uint32_t)(to - codes);
    if (sparse_max > HLL_SPARSE_LEN_MAX) sparse_max = HLL_SPARSE_LEN_MAX; /* corrupt ones would grow on */
    if (size > run.size && hll->len + size - run.size > sparse_max)
        return hll_make_dense(hll) ? raise_dense(hll->bytes, rank) : HLL_CORRUPT;
    memmove(hll->bytes + at + size, hll->bytes + end, hll->len - end);
    memcpy(hll->bytes + at, codes, size);
    hll->len += size - run.size;
    join_runs(hll, before);
    return HLL_CHANGED;
}

/* ---- a copy to edit ---- */

void hll_init(struct hll *hll)
{
    memset(hll->bytes, 0, HLL_HEADER_LEN);
    memcpy(hll->bytes, "HYLL\1", 5);
    hll->len = (uint32_t)(put_run(hll->bytes + HLL_HEADER_LEN, 0, HLL_REGISTERS) - hll->bytes);
}

bool hll_load(struct hll *hll, struct slice string)
{
    DCHECK(hll_is(string));
    if (string.len > HLL_SPARSE_LEN_MAX) return false;
    memcpy(hll->bytes, string.ptr, string.len);
    hll->len = (uint32_t)string.len;
    return true;
}

enum hll_result hll_raise(struct hll *hll, struct hll_rank rank, uint64_t sparse_max)
{
    DCHECK(rank.index < HLL_REGISTERS && rank.rank > 0 && rank.rank <= HLL_RANK_MAX);
    if (!hll_is_dense(hll_string(hll))) {
        if (rank.rank <= VALUE_MAX) return raise_sparse(hll, rank, sparse_max);
        if (!hll_make_dense(hll)) return HLL_CORRUPT;
    }
    return raise_dense(hll->bytes, rank);
}

void hll_pack(struct hll *hll, const uint8_t *registers)
{
    uint8_t *to = hll->bytes + HLL_HEADER_LEN;
    hll->bytes[ENCODING_AT] = DENSE;
    hll->len = HLL_DENSE_LEN;
    hll_kernels()->pack(to, registers);
}

bool hll_make_dense(struct hll *hll)
{
    uint8_t registers[HLL_REGISTERS] = {0};
    if (hll_is_dense(hll_string(hll))) return true;
    if (!hll_merge(registers, hll_string(hll))) return false;
    hll_pack(hll, registers);
    return true;
}

static enum hll_result join_registers(struct hll *hll, struct slice other)
{
    uint8_t before[HLL_REGISTERS] = {0}, joined[HLL_REGISTERS];
    if (!hll_merge(before, hll_string(hll))) return HLL_CORRUPT;
    memcpy(joined, before, sizeof joined);
    if (!hll_merge(joined, other)) return HLL_CORRUPT;
    hll_pack(hll, joined);
    return memcmp(joined, before, sizeof joined) == 0 ? HLL_SAME : HLL_CHANGED;
}

/* Encodes `len` equal registers in runs that are as long as possible. */
static uint8_t *put_runs(uint8_t *to, uint8_t value, uint32_t len)
{
    for (; value && len > VALUE_RUN_MAX; len -= VALUE_RUN_MAX) to = put_run(to, value, VALUE_RUN_MAX);
    return put_run(to, value, len);
}

/* Returns the end of the one-byte codes from `at` on that need no new encoding: each differs in value from
 * the one before. They cover at most `most` registers. `last` is the run before them, and then their last. */
static const uint8_t *skip_runs(const uint8_t *at, const uint8_t *end, uint32_t *most, uint32_t *used,
                                struct hll_run *last)
{
    for (; at < end && (*at & 0xc0) != 0x40; at++) {
        const uint32_t is_set = -(uint32_t)(*at >> 7);
        const uint32_t len = (*at & (63U >> (is_set & 4))) + 1;
        const uint8_t value = (uint8_t)(((*at >> 2) - 31) & is_set);
        if (len > *most || value == last->value) break;
        *most -= len;
        *used += len & is_set;
        *last = (struct hll_run){len, value, 1};
    }
    return at;
}

/* Merges two sparse encodings run by run, so the cost follows their lengths and not the register count. */
static enum hll_result join_sparse(struct hll *hll, struct slice other)
{
    uint8_t codes[3 * HLL_JOIN_USED_MAX + 2], *to = codes; /* a byte for each register, two for each gap */
    struct hll_run mine = {0}, theirs = {0}, pending = {0};
    uint32_t my_offset = HLL_HEADER_LEN, their_offset = HLL_HEADER_LEN, used = 0;
    enum hll_result result = HLL_SAME;
    for (uint32_t left = HLL_REGISTERS; left > 0;) {
        if (!theirs.len && !hll_run_next(other, &their_offset, &theirs)) return HLL_CORRUPT;
        if (theirs.len > left) return HLL_CORRUPT;
        if (!mine.len && !theirs.value) {
            const uint8_t *from = hll->bytes + my_offset;
            struct hll_run last = pending;
            uint32_t rest = theirs.len - 1;
            const uint32_t size =
                (uint32_t)(skip_runs(from, hll->bytes + hll->len, &rest, &used, &last) - from);
            if (used > HLL_JOIN_USED_MAX) return join_registers(hll, other);
            if (size) to = mempcpy(put_runs(to, pending.value, pending.len), from, size - 1);
            pending = last;
            my_offset += size;
            left -= theirs.len - 1 - rest;
            theirs.len = rest + 1;
        }
        if (!mine.len && !hll_run_next(hll_string(hll), &my_offset, &mine)) return HLL_CORRUPT;
        if (mine.len > left) return HLL_CORRUPT;
        const uint32_t len = mine.len < theirs.len ? mine.len : theirs.len;
        const uint8_t value = mine.value > theirs.value ? mine.value : theirs.value;
        used += value ? len : 0;
        if (used > HLL_JOIN_USED_MAX) return join_registers(hll, other);
        if (value > mine.value) result = HLL_CHANGED;
        if (value != pending.value) {
            to = put_runs(to, pending.value, pending.len);
            pending = (struct hll_run){.value = value};
        }
        pending.len += len;
        mine.len -= len;
        theirs.len -= len;
        left -= len;
    }
    if (my_offset != hll->len || their_offset != other.len) return HLL_CORRUPT;
    to = put_runs(to, pending.value, pending.len);
    memcpy(hll->bytes + HLL_HEADER_LEN, codes, (size_t)(to - codes));
    hll->len = HLL_HEADER_LEN + (uint32_t)(to - codes);
    return result;
}

bool hll_joins_in_place(struct slice string, struct slice other)
{
    struct hll_run run;
    uint32_t index = 0, offset = HLL_HEADER_LEN;
    if (!hll_is(string) || !hll_is_dense(string) || hll_is_dense(other)) return false;
    while (index < HLL_REGISTERS && hll_run_next(other, &offset, &run)) index += run.len;
    return index == HLL_REGISTERS && offset == other.len;
}

enum hll_result hll_join_in_place(uint8_t *dense, struct slice sparse)
{
    enum hll_result result = HLL_SAME;
    struct hll_run run;
    dense[HLL_CACHE_MARK] |= HLL_CACHE_MARKED;
    for (uint32_t index = 0, offset = HLL_HEADER_LEN; hll_run_next(sparse, &offset, &run); index += run.len)
        for (uint32_t i = 0; i < run.len && run.value; i++)
            if (raise_dense(dense, (struct hll_rank){(uint16_t)(index + i), run.value}) == HLL_CHANGED)
                result = HLL_CHANGED;
    return result;
}

enum hll_result hll_join(struct hll *hll, struct slice other)
{
    hll_drop_cache(hll);
    const bool is_sparse = !hll_is_dense(hll_string(hll)) && !hll_is_dense(other);
    return is_sparse ? join_sparse(hll, other) : join_registers(hll, other);
}

/* ---- the estimate ---- */

/* Ertl's sigma and tau: what registers at 0, and at the highest rank, stand for. */
static double sigma(double x)
{
    double y = 1, z = x, old;
    if (x == 1) return INFINITY;
    do {
        x *= x;
        old = z;
        z += x * y;
        y += y;
    } while (z != old);
    return z;
}

static double tau(double x)
{
    double y = 1, z = 1 - x, old;
    if (x == 0 || x == 1) return 0;
    do {
        x = sqrt(x);
        old = z;
        y *= 0.5;
        z -= (1 - x) * (1 - x) * y;
    } while (z != old);
    return z / 3;
}

uint64_t hll_estimate(const uint8_t *registers)
{
    const double m = HLL_REGISTERS;
    uint32_t with_rank[HLL_RANKS] = {0};
    hll_kernels()->count(with_rank, registers);
    double z = m * tau((m - with_rank[HLL_RANK_MAX]) / m);
    for (int rank = RANK_BITS; rank > 0; rank--) z = (z + with_rank[rank]) * 0.5;
    z += m * sigma(with_rank[0] / m);
    return (uint64_t)llround(0.721347520444481703680 * m * m / z); /* 1 / (2 ln 2) */
}
