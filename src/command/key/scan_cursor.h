/* Cursors of SCAN, HSCAN, SSCAN and ZSCAN as clients see them.
 *
 * A table is walked in the order of its 64-bit hashes, so a *position* in it is a hash (table_scan). Each
 * process has its own hash seed, so only the *issuer* of a cursor can use its position. Lua and cjson print
 * numbers with 14 digits, which leaves 46 bits (2^46 < 10^14) for these fields and for SCAN's partition:
 *
 *     | upper bits of the position | the issuer's tag | counter |
 *
 * Any other process returns no elements and increments the counter, since a client with a pool will soon
 * reach the issuer again. That clears all but the counter's highest bit. If the counter reaches a power of
 * two first, the process at hand starts the table again, and becomes the issuer:
 *
 *     process   A     B        C      A        B      C      A     B      C      A
 *     does      page  restart  empty  restart  empty  empty  page  empty  empty  page
 *     counter   1     2        3      4        5      6      4     5      6      4
 *
 * This needs no routing, so it also works in scripts and transactions, and between nodes without a link.
 *
 * Invariants
 *  C1 Nothing is missed: the last issuer has walked the whole table, unless another process has its tag.
 *  C2 A scan ends. Each restart doubles the calls that the next one takes, and once the counter is full, one
 *     call returns the whole table, or an error if that is too large.
 *  C3 One issuer repeats nothing: a call ends exactly at a position that a cursor can hold.
 *
 * Pure. Tests: test/unit/command/command_scan_test.c, test/scripts/cursors.script,
 * test/blackbox/cluster/client_state_test.py. */
#ifndef WEFT_COMMAND_KEY_SCAN_CURSOR_H
#define WEFT_COMMAND_KEY_SCAN_CURSOR_H

#include "base/hash.h"
#include "command/command.h"

#define SCAN_CURSOR_BITS 46U
#define SCAN_WHOLE_MAX   1000000 /* elements of a table that C2 returns in one call */

struct scan_format {
    uint8_t position_bits, tag_bits, counter_bits;
};

/* One call's walk over a table. The caller advances `at`, and may go on to another table when that is 0. */
struct scan_cursor {
    struct scan_format format;
    uint64_t hash_seed, tag;
    uint64_t at;
    uint64_t end; /* of this call; 0: not chosen yet */
    uint32_t counter;
    bool is_foreign; /* this call must not walk */
    bool is_whole;   /* this call must finish the table */
};

/* A number with more bits than the format stands for the beginning. `size` counts the table's elements.
 * False: it has replied with an error. */
bool scan_cursor_read(struct scan_cursor *cursor, const struct command_context *ctx,
                      struct scan_format format, uint64_t number, uint64_t size);
/* After each step: does the call take another in this table? It may have to, though it `has_enough`. */
bool scan_cursor_continues(struct scan_cursor *cursor, bool has_enough);
uint64_t scan_cursor_number(const struct scan_cursor *cursor); /* 0 at the beginning or end of a table */

/* False: the element that a step has found belongs to the next call. */
static inline bool scan_cursor_includes(const struct scan_cursor *cursor, struct slice element)
{
    return !cursor->end || hash_bytes(element.ptr, element.len, cursor->hash_seed) < cursor->end;
}

/* Puts a cursor and a count in front of the strings that were written from `start` on. */
void scan_reply_prepend(struct reply *reply, size_t start, uint64_t number, uint64_t count);

#endif
