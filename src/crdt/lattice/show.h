/* What a client sees of a cell: a pure function of its entries. */
#ifndef WEFT_CRDT_LATTICE_SHOW_H
#define WEFT_CRDT_LATTICE_SHOW_H

#include "crdt/lattice/cell.h"

enum show_as {
    SHOW_TEXT,  /* numbers are decimal text */
    SHOW_SCORE, /* values are the 8 bytes of a double */
};

/* The newest entry that bears on the value; 0: the cell does not show. A key has the type of its newest
 * one. */
uint64_t show_newest_dot(const struct cell *cell);
/* The value of a cell that shows. It is a payload of the cell's, or is built in `scratch`. */
struct slice show_value(const struct cell *cell, enum show_as as, struct buffer *scratch);
/* The value without the sums, from the entries before index `end`. False: there is none. */
bool show_text(const struct cell *cell, uint32_t end, struct buffer *scratch, struct slice *text);
/* Has the run of the SUM at `index` a newer one, which counts instead? Only after a disk was cloned. */
bool show_is_outdone(const struct cell *cell, uint32_t index);
/* The `basis` for a SUM that has just been joined into the cell. */
uint64_t show_basis(const struct cell *cell, enum show_as as, struct buffer *scratch);
/* Is the cell's total an integer that needs no floating point? */
bool show_is_integer(const struct cell *cell, struct buffer *scratch);

#endif
