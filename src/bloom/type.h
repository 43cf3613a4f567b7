/* The tables of Bloom filters, for server/types.c. */
#ifndef WEFT_BLOOM_TYPE_H
#define WEFT_BLOOM_TYPE_H

#include "store/type/type.h"

extern const struct value_type bloom_value_type;
extern const struct cell_type bloom_cells;
extern const struct slicer_type bloom_slicer;

#endif
