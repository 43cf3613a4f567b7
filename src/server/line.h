/* line: one line of the log, in each `log-format`. Pure. Tests: test/unit/server/server_test.c.
 *
 *   legacy  123:M 23 Nov 2026 04:05:06.789 * Saved
 *   logfmt  timestamp="2026-11-23T04:05:06.789Z" level="notice" pid=123 service="weft" … message="Saved"
 *   json    {"timestamp":"2026-11-23T04:05:06.789Z","level":"notice","pid":123,…,"message":"Saved"}
 *
 * In the last two a sentence's mention of a span (base/span.h) becomes fields, and all but printable ASCII
 * \xNN. */
#ifndef WEFT_SERVER_LINE_H
#define WEFT_SERVER_LINE_H

#include "config/config.h"
#include "telemetry/identity.h"

#define LINE_BYTES_MAX 4000 /* a pipe takes 4,096 in one piece */

struct line {
    enum config_log_format format;
    enum config_log level;
    int64_t now_ms, process_id;
    const struct identity *identity;
    struct slice sentence; /* cut if it is too long */
};

size_t line_write(const struct line *line, char out[LINE_BYTES_MAX]); /* with its newline, without a NUL */

#endif
