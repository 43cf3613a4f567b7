/* Formats the arguments of a function like printf(). */
#ifndef WEFT_SIM_FORMAT_H
#define WEFT_SIM_FORMAT_H

#include <stdarg.h>
#include <stdio.h>

#include "base/check.h"

/* `format` is the calling function's last named parameter. Returns the length of the whole text, like snprintf(). */
#define FORMAT_ARGS(out, size, format)                                                                       \
    ({                                                                                                       \
        va_list format_args;                                                                                 \
        va_start(format_args, format);                                                                       \
        const int format_len = vsnprintf(out, size, format, format_args);                                    \
        va_end(format_args);                                                                                 \
        CHECK(format_len >= 0);                                                                              \
        (size_t) format_len;                                                                                 \
    })

#endif
