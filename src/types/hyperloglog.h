/* hyperloglog: how many different elements were counted, within 0.81 %, in at most 12 KiB. The value is a
 * string whose bytes are Redis's, so that either server reads what the other one wrote.
 *
 *     | "HYLL" | encoding | 0 0 0 | estimate, 8 bytes, little endian | registers
 *     encoding: 0 dense, 1 sparse; estimate: the cached one, unless its highest bit is set
 *     dense:  16384 registers of 6 bits, from the lowest bit on
 *     sparse: runs of equal registers: 00llllll           l + 1 zeros
 *                                      01llllll llllllll  l + 1 zeros
 *                                      1vvvvvll           l + 1 times v + 1
 *
 * An element's hash chooses a register and a rank, which is 1 + the zeros behind; a register keeps the
 * highest (Flajolet, Fusy, Gandouet, Meunier, 2007). The estimate is Ertl's ("New cardinality estimation
 * algorithms for HyperLogLog sketches", 2017).
 *
 * Strings come from clients, who can write anything: every function takes any string that hll_is() and says
 * when it is corrupt. Pure functions, any thread.
 * Tests: test/unit/types/hyperloglog_test.c, and test/differential beside a real Redis. */
#ifndef WEFT_TYPES_HYPERLOGLOG_H
#define WEFT_TYPES_HYPERLOGLOG_H

#include <stdbool.h>
#include <stdint.h>

#include "base/slice.h"

#define HLL_REGISTERS      16384
#define HLL_RANK_MAX       51
#define HLL_HEADER_LEN     16
#define HLL_DENSE_LEN      (HLL_HEADER_LEN + HLL_REGISTERS * 6 / 8)
#define HLL_SPARSE_LEN_MAX (HLL_HEADER_LEN + HLL_REGISTERS * 2) /* no run is empty */

/* Does it look like one? Sparse registers may still be corrupt. */
bool hll_is(struct slice string);
bool hll_is_dense(struct slice string);

/* The cached estimate; false: there is none. */
bool hll_cached(struct slice string, uint64_t *estimate);
#define HLL_CACHE_AT     8  /* where in the string it stands, */
#define HLL_CACHE_LEN    8  /* how long it is, */
#define HLL_CACHE_MARK   15 /* and the byte whose highest bit says that it is out of date */
#define HLL_CACHE_MARKED 0x80

/* Raises each of the HLL_REGISTERS registers to the string's. False: the string is corrupt. */
bool hll_merge(uint8_t *registers, struct slice string);
uint64_t hll_estimate(const uint8_t *registers);

/* What an element means: a register and the rank that it has at least. */
struct hll_rank {
    uint16_t index;
    uint8_t rank;
};
struct hll_rank hll_rank_of(struct slice element);

/* The bytes of a dense string that change when a register rises. */
struct hll_patch {
    uint32_t offset, len;
    uint8_t bytes[2];
};
/* False: the register is that high already. */
bool hll_dense_raise(struct slice dense, struct hll_rank rank, struct hll_patch *patch);

/* ---- a copy to edit ---- */
struct hll {
    uint32_t len;
    uint8_t bytes[HLL_SPARSE_LEN_MAX];
};
enum hll_result { HLL_CORRUPT = -1, HLL_SAME, HLL_CHANGED };

void hll_init(struct hll *hll); /* empty, sparse */
/* False: a sparse one too long to be valid. */
bool hll_load(struct hll *hll, struct slice string);
static inline struct slice hll_string(const struct hll *hll)
{
    return (struct slice){(const char *)hll->bytes, hll->len};
}
/* A sparse one becomes dense when it would be longer than `sparse_max`, or the rank is above 32. */
enum hll_result hll_raise(struct hll *hll, struct hll_rank rank, uint64_t sparse_max);
/* Raises its registers to the other's; the cached estimate goes. Whatever is joined, in whatever order, and
 * whatever this node's settings are: the same bytes. It is dense if one of them was, or more than so many
 * registers are used. HLL_CORRUPT: one of them is, and `hll` is of no use now. */
#define HLL_JOIN_USED_MAX 994u /* so 3000 bytes, which is what Redis allows, are enough for a sparse one */
enum hll_result hll_join(struct hll *hll, struct slice other);
/* The same join without a copy, for a dense string and a valid sparse one. It touches only the registers that
 * the sparse one has set. */
bool hll_joins_in_place(struct slice string, struct slice other);
enum hll_result hll_join_in_place(uint8_t *dense, struct slice sparse);
/* False: corrupt, and as it was. */
bool hll_make_dense(struct hll *hll);
/* Makes it a dense one with these registers, whatever it was. */
void hll_pack(struct hll *hll, const uint8_t *registers);
void hll_drop_cache(struct hll *hll);

/* The runs of a sparse one, in order; `offset` begins at HLL_HEADER_LEN. False: the end, or corrupt. */
struct hll_run {
    uint32_t len;
    uint8_t value, size; /* size: of its code */
};
bool hll_run_next(struct slice sparse, uint32_t *offset, struct hll_run *run);

#endif
