/* Cursors of SCAN, HSCAN, SSCAN and ZSCAN as clients see them.
 *
 * A table is walked in the order of its 64-bit hashes, so a *position* in it is a hash (table_scan). Clients
 * keep cursors in floating-point numbers, and Lua and cjson print those with 14 digits. A cursor therefore
 * has at most 46 bits (2^46 < 10^14), and holds only the upper bits of a position.
 *
 *  1. Cutting rounds down, so no element is missed. An element whose hash lies in the part that was cut off
 *     is returned twice, which SCAN allows. That takes a very large table, and happens a few times in a walk
 *     over a hundred million elements.
 *  2. A call must not end before scan_cursor_advances(): otherwise such an element alone could satisfy
 *     COUNT 1, and the client would get its own cursor back for ever.
 *
 * Tests: test/unit/command/command_scan_test.c, test/scripts/cursors.script. */
#ifndef WEFT_COMMAND_KEY_SCAN_CURSOR_H
#define WEFT_COMMAND_KEY_SCAN_CURSOR_H

#include <stdbool.h>
#include <stdint.h>

#define SCAN_CURSOR_BITS 46U

/* `bits`: how many of the cursor's bits stand for the position. */
static inline uint64_t scan_cursor_of(uint64_t position, unsigned bits)
{
    return position >> (64 - bits);
}

static inline uint64_t scan_cursor_position(uint64_t cursor, unsigned bits)
{
    return cursor << (64 - bits);
}

/* Whether a call that began at position `from` and stops at `to` returns a later cursor than it was given. */
static inline bool scan_cursor_advances(uint64_t from, uint64_t to, unsigned bits)
{
    return scan_cursor_of(to, bits) > scan_cursor_of(from, bits);
}

#endif
