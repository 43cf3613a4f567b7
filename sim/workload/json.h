/* Random JSON texts and paths, within what sim/model/tree.h knows.
 *
 * A kind is a letter: n(umber), s(tring), b(oolean), a(rray), o(bject), or v for any. A member is named after the
 * kind that it mostly has, so that most paths find what their command works on. */
#ifndef WEFT_SIM_WORKLOAD_JSON_H
#define WEFT_SIM_WORKLOAD_JSON_H

#include "base/buffer.h"
#include "base/prng.h"

/* The kind x is malformed. With `is_narrow`, no container has more than five children. */
void workload_json_value(struct prng *prng, char kind, bool is_narrow, struct buffer *out);
/* The kind r is the root. Only with `may_descend` can one match lie inside another. */
void workload_json_path(struct prng *prng, char kind, bool may_descend, struct buffer *out);

#endif
