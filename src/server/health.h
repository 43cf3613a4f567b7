/* health: `weft-server --health [ready|live]` asks a running server what /health/ready or /health/live would
 * say, at the `health-socket` that WEFT_HEALTH_SOCKET names. So it needs to know nothing else of that server:
 * no port, no password, no certificate. Tests: test/blackbox/config/environment_test.py. */
#ifndef WEFT_SERVER_HEALTH_H
#define WEFT_SERVER_HEALTH_H

/* `words`: those behind --health, ended by NULL. Prints the answer or why there is none, and returns the exit
 * status: 0 or 1. */
int health_ask(char *const *words, char *const *environment);

#endif
