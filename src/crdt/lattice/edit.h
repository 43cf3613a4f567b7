/* Edits of a string: APPEND, SETRANGE, SETBIT, BITFIELD, PFADD and PFMERGE as the payload of a CELL_EDIT.
 *
 *     | EDIT_APPEND | bytes |                     | EDIT_BITS  | offset | bytes | mask, as long |
 *     | EDIT_WRITE  | offset | bytes |            | EDIT_UNION | a HyperLogLog |
 */
#ifndef WEFT_CRDT_LATTICE_EDIT_H
#define WEFT_CRDT_LATTICE_EDIT_H

#include "crdt/lattice/cell.h"

#define EDIT_TEXT_MAX (UINT32_MAX - (2U << 20)) /* an edit that would make a string longer does nothing */

enum edit_kind { EDIT_APPEND = 1, EDIT_WRITE, EDIT_BITS, EDIT_UNION };

struct edit {
    enum edit_kind kind;
    uint64_t offset;
    struct slice bytes, mask;
};

void edit_write(const struct edit *edit, struct buffer *out);
bool edit_read(struct slice payload, struct edit *edit); /* false: it is malformed */
/* `text` is the string so far, which `exists` or is absent. */
void edit_apply(const struct edit *edit, struct buffer *text, bool exists);

static inline bool edit_is_union(struct slice payload)
{
    return payload.len > 0 && payload.ptr[0] == EDIT_UNION;
}
/* One EDIT_UNION with the effect of both. The cell owns it. */
struct slice edit_unite(struct cell *cell, struct slice payload, struct slice other);

#endif
