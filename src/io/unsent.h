/* A bound on a connection's queue in the kernel, for an owner that sends by priority. Bytes in that queue can
 * no longer be overtaken, and by default it grows to megabytes: seconds on a slow network. */
#ifndef WEFT_IO_UNSENT_H
#define WEFT_IO_UNSENT_H

#include "io/io.h"

/* The kernel takes no more of a send while about `bytes` wait to be transmitted (TCP_NOTSENT_LOWAT). Bytes in
 * flight do not count, so this does not limit the throughput of a long path. Not while connecting. 0 or
 * -errno; -ENOTSUP from a backend without such a queue. */
int io_limit_unsent(struct io_conn *conn, int bytes);

#endif
