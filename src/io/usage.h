/* Resource usage in parts, for callers that do not need all of io_usage(). Tests:
 * test/unit/io/io_process_test.c. */
#ifndef WEFT_IO_USAGE_H
#define WEFT_IO_USAGE_H

#include "io/io.h"

/* The first two cost one system call each. The others read a file in /proc. */
enum io_usage_part {
    IO_USAGE_PROCESS = 1 << 0,  /* user_us, system_us, resident_peak_bytes */
    IO_USAGE_THREAD = 1 << 1,   /* thread_user_us, thread_system_us, thread_clock */
    IO_USAGE_RESIDENT = 1 << 2, /* resident_bytes */
    IO_USAGE_WAITED = 1 << 3,   /* thread_waited_us */
    IO_USAGE_ALL = (1 << 4) - 1,
};

/* The members of other parts may be 0. */
void io_usage_read(struct io *io, unsigned parts, struct io_usage *out);

#endif
