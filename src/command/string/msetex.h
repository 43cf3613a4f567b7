/* The layout of "MSETEX numkeys key value ... [option ...]", for its handler and for routing. */
#ifndef WEFT_COMMAND_STRING_MSETEX_H
#define WEFT_COMMAND_STRING_MSETEX_H

#include "base/number.h"
#include "base/slice.h"

/* The index of the first word after the pairs, or 0 if numkeys does not fit the arguments. */
static inline int msetex_options_at(const struct slice *argv, int argc)
{
    int64_t count;
    bool fits = number_parse_i64(argv[1].ptr, argv[1].len, &count) && count >= 1 && count <= (argc - 2) / 2;
    return fits ? 2 + 2 * (int)count : 0;
}

/* The error to reply when msetex_options_at() has returned 0. */
static inline const char *msetex_layout_error(const struct slice *argv)
{
    int64_t count;
    bool is_count = number_parse_i64(argv[1].ptr, argv[1].len, &count) && count >= 1 && count <= INT32_MAX;
    return is_count ? "ERR wrong number of key-value pairs" : "ERR invalid numkeys value";
}

#endif
