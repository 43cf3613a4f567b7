/* From any JSON text to canonical text (text.h), and between canonical strings and their bytes.
 * Pure. Tests: test/unit/json/. */
#ifndef WEFT_JSON_TEXT_PARSE_H
#define WEFT_JSON_TEXT_PARSE_H

#include "base/buffer.h"
#include "json/text/text.h"

struct json_parsed {
    struct slice text; /* canonical: a part of the input if that is canonical, or else the scratch buffer's */
    unsigned depth;    /* levels of containers; 0 for a scalar */
    char error[96];    /* the cause, with line and column */
};

/* `scratch` must be empty. False: see `error`, or there is no memory and `scratch` has failed. */
bool json_parse(struct slice input, struct buffer *scratch, struct json_parsed *parsed);
/* For text from a file or a peer. Without memory it overlooks repeated names, so that sound text is never
 * called damaged. */
bool json_is_canonical(struct slice text, unsigned depth_max);

/* Appends the canonical string of these bytes, with its quotes. False: they are not UTF-8. */
bool json_quote(struct slice bytes, struct buffer *out);
/* The bytes of a canonical string. If it has escapes, they are in `scratch`, which is cleared first. */
struct slice json_unquote(struct slice string, struct buffer *scratch);

#endif
