/* listen: who listens hears every message once and in order, from its subscription on to the end of it.
 *
 * Executions tell, in their order, who listens to what and what is published; each message is noted for every
 * link that has to hear it. A push must be the next one of its topic and channel. When the end of a
 * subscription is confirmed, and at the end of the run, none is left. PUBLISH counts who listens; clients that
 * are going may count or not.
 *
 * Commands name one topic each, so that each has one reply; listeners speak RESP3 (plan.c). */
#ifndef WEFT_SIM_ORACLE_LISTEN_H
#define WEFT_SIM_ORACLE_LISTEN_H

#include <stdint.h>
#include "base/slice.h"

struct run;
struct link;
struct op;
struct process;
struct value;

bool listen_is_about(const struct op *op); /* one of these commands? The model does not know them. */
/* These give a complaint or NULL. The command has run, with that reply. */
const char *listen_executed(struct run *run, struct link *link, struct op *op, const struct value *reply);
/* Any command has run whose reply an output limit has cut off: the others hear what it has published. */
void listen_unanswered(struct run *run, struct link *link, const struct op *op);
/* Before a subscription changes, what was on its way is written: the reply stands behind it. */
struct slice listen_skip_messages(struct run *run, struct slice written);
/* The client has got a message (true in *is_message), or something else. */
const char *listen_heard(struct link *link, const struct value *push, bool *is_message);
const char *listen_answered(const struct link *link, const struct op *op);
/* The users of litmus tests have lost their channels: who listens as one of them hears nothing more. */
void listen_forbid(struct process *process);
void listen_ended(struct process *process, uint64_t session_id); /* it has given up its subscriptions */
void listen_forget(struct link *link);
void listen_check(struct run *run); /* all is quiet: nothing is on its way */

#endif
