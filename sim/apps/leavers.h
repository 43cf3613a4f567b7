/* Clients that time out and close their connection, while an operator pauses writes now and then. Each
 * connection sends one request, which ends in a *token*: a write with a value of its own.
 *
 * The oracle `departure`. A token is never written
 *  - once its node has seen the client leave during a wait for data, a pause, settings, a home or a holder;
 *  - or, whatever the nodes say, 0.3 s after the client has left, unless a fault may have delayed it. */
#ifndef WEFT_SIM_APPS_LEAVERS_H
#define WEFT_SIM_APPS_LEAVERS_H

struct process;

/* For scenarios. `text` is the name of a wait, and then commands with semicolons between them. Clients send
 * those until one is seen in that wait, and leaves. If the wait outlasts its client, that client's token must
 * be written by the end of the round. */
void leavers_play(struct process *process, const char *text);

#endif
