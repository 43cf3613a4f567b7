/* How the addresses of `bind` and `http-bind` are read. Pure. */
#ifndef WEFT_SHARD_CLIENTS_LISTEN_H
#define WEFT_SHARD_CLIENTS_LISTEN_H

#include <stdbool.h>

/* "*", "::*" and "localhost" as numbers; any other as it is. */
const char *listen_numeric(const char *address);
/* Of io_listen_tcp(). An address with a '-' may be one that this machine does not have; one that is taken is
 * an error: else clients would find another server there. */
bool listen_is_missing(int result);

#endif
