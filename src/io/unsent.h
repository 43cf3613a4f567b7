/* Control over a connection's queue in the kernel, for an owner that sends by priority. Bytes in that queue
 * can no longer be overtaken, and by default it grows to megabytes: seconds on a slow network. */
#ifndef WEFT_IO_UNSENT_H
#define WEFT_IO_UNSENT_H

#include "io/io.h"

/* The kernel takes no more of a send while about `bytes` wait to be transmitted (TCP_NOTSENT_LOWAT). Bytes in
 * flight do not count, so this does not limit the throughput of a long path. Not while connecting. 0 or
 * -errno; -ENOTSUP from a backend without such a queue. */
int io_limit_unsent(struct io_conn *conn, int bytes);
/* Closing will reset the connection and discard that queue. Otherwise the kernel goes on trying to deliver
 * it, for minutes. 0 or -errno, as above. */
int io_drop_unsent_at_close(struct io_conn *conn);

#endif
