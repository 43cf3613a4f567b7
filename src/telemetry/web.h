/* web: what `http-port` answers. It runs on the telemetry actor, so it answers while shards load or hang.
 *
 *     GET  /metrics                      the last snapshot (prometheus.h)
 *     GET  /health/live, /health/ready   200, or 503 with the reason
 *     GET  /health/cluster               like /health/ready, and 503 if the node is cut off or far behind
 *     GET  /health/home                  like /health/cluster, and 503 if another node is the home
 *     GET  /, and its files              the console
 *     POST /api/run                      commands, and their replies (shard/clients/console.h)
 *
 * `health-socket` answers only the /health/ routes, and never speaks TLS (server/health.h).
 *
 * Any page that a browser has open can send requests here, and by DNS rebinding read the answers. So:
 *  W1 The console answers only to a Host that nobody else can own: an IP address, localhost, one of
 *     `http-hosts`. The same holds for /metrics at a loopback address; elsewhere scrapers use any name.
 *  W2 Commands need a Content-Type that a foreign page cannot send without asking first, which is never
 *     granted, and no Origin but the console's own.
 *  W3 There are no cookies and no tokens: every request logs in by itself.
 *
 * Tests: test/blackbox/telemetry/http_test.py, prometheus_test.py. */
#ifndef WEFT_TELEMETRY_WEB_H
#define WEFT_TELEMETRY_WEB_H

#include "io/io.h"

struct telemetry;

/* Makes telemetry->web, if there is an http-port or a health-socket, and listens; after shard_listen().
 * False: `error`. */
bool web_start(struct telemetry *telemetry, char *error, size_t error_len);
/* The others do nothing where there is none. */
bool web_take(struct telemetry *telemetry, const struct io_completion *done); /* false: not its own */
void web_step(struct telemetry *telemetry);                                   /* once a turn */
int64_t web_due_us(const struct telemetry *telemetry); /* monotonic; INT64_MAX: never */
void web_close(struct telemetry *telemetry);           /* when the actor's io is gone */

#endif
