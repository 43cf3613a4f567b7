/* `weft-server --pre-stop STATEFULSET FIRST-ORDINAL SECONDS [ACCOUNT]`: the preStop hook of a Kubernetes pod.
 *
 * A pod gets the same signal for a restart as for a scale-in, so the hook asks the API server which it is. If
 * the pod is being removed, it sends CLUSTER DRAIN and waits until the server may leave. It has no
 * time limit of its own: the pod's grace period is that.
 *
 *  - With `consistency causal` it sends CLUSTER DRAIN KEEP instead.
 *  - It keeps asking while it waits, and cancels the drain if the pod is wanted again or all pods stop.
 *  - If the API server stays silent, it drains: a needless drain costs traffic, a missed one availability.
 *  - If the API server refuses, it does not. Deleting an installation deletes the permission, too, and pods
 *    that all drain would wait for each other.
 *  - It takes at least SECONDS, in which the Service stops sending new connections to the pod.
 *
 * The server's `unixsocket`, `requirepass` and `cluster-node-id` (the pod's ordinal) come from the variables.
 * Tests: test/kubernetes/pre_stop_test.py, test/kubernetes/real_test.py. */
#ifndef WEFT_SERVER_PRE_STOP_H
#define WEFT_SERVER_PRE_STOP_H

/* `words`: those after --pre-stop, ended by NULL. Returns the exit status. With 1 it has printed the cause,
 * and Kubernetes records a FailedPreStopHook event. */
int pre_stop_run(char *const *words, char *const *environment);

#endif
