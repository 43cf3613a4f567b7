/* JSON documents as a type of value, for server/types.c.
 *
 *     text/       parsing into canonical text        command/    JSON.*
 *     document/   how a document is stored           merge/      on cluster members
 *     path/       JSONPath                           exchange/   RDB files, snapshots and Redis replicas */
#ifndef WEFT_JSON_TYPE_H
#define WEFT_JSON_TYPE_H

#include "store/type/type.h"

extern const struct value_type json_value_type;
extern const struct cell_type json_cells;
extern const struct slicer_type json_slicer;

#endif
