/* Repeated member names. The parser only hashes names, and leaves text with equal hashes to a second,
 * exact pass. Private to this directory. Pure. */
#ifndef WEFT_JSON_TEXT_REPEATS_H
#define WEFT_JSON_TEXT_REPEATS_H

#include "base/buffer.h"
#include "json/text/text.h"

#define JSON_NAMES_ON_STACK 512U

/* False: all differ. It takes linear time, whatever the hashes are. */
bool json_hashes_may_repeat(const uint64_t *hashes, size_t count);

/* Appends text that is canonical but for repeated names, each of which keeps its first place and its last
 * value. Returns the depth of the result. Without memory, `out` fails. */
unsigned json_drop_repeats(struct slice text, struct buffer *out);

#endif
