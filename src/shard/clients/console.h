/* console: how a request of the web console becomes a client.
 *
 *     telemetry actor: POST /api/run, "200 OK" ──socket, body──▶ shard 0: a session whose input is the body
 *
 * From there on it is a client like any other, with the browser's address and certificate: it logs in by AUTH
 * or HELLO, and its replies are the rest of the response. What differs (SESSION_CONSOLE):
 *  C1 There are at most CONSOLE_SESSIONS_MAX, those on their way included. They do not count against
 *     `maxclients`, nor as connections received.
 *  C2 While "default" lets everybody in, it is refused, whatever `protected-mode` says, unless it comes from
 *     this machine and could use the clients' port as well: who opens a port for metrics has not opened the
 *     data.
 *  C3 A wrong password closes it: what stands behind the login must not run as "default".
 *  C4 Its input is whole from the start: it is closed if that does not log it in, or ends in a command.
 *  C5 A user without a password cannot log in by AUTH, unless "default" is open: what guards him, `bind` or a
 *     certificate, may not guard this port.
 *
 * Tests: test/blackbox/telemetry/http_test.py. */
#ifndef WEFT_SHARD_CLIENTS_CONSOLE_H
#define WEFT_SHARD_CLIENTS_CONSOLE_H

#include "shard/shard.h"

#define CONSOLE_SESSIONS_MAX 64

/* ---- the telemetry actor; `io` is its own ---- */
/* Socket and input (malloc'ed) are the node's from now on; without room they are dropped. `is_relayed`:
 * the socket's peer is a proxy. */
void console_post(struct node *node, struct io *io, io_socket socket, char *input, size_t len,
                  bool is_relayed);
bool console_has_room(const struct node *node);
void console_end(struct node *node, struct io *io); /* no shard runs any more: drops what has not arrived */

/* ---- shard 0 ---- */
void console_take_in(struct shard *shard);                                    /* it has been knocked at */
struct session *clients_adopt_console(struct shard *shard, io_socket socket); /* NULL: it is discarded */

/* ---- its shard ---- */
void console_settle(struct shard *shard, struct session *session); /* after a round of its commands: C4 */

#endif
