/* LINK_REFUSAL: the answer to a greeting that has no protocol in common with this node. Its body is a
 * sentence, which release 0.1.0 logs after "A node refuses to be linked: ". Later releases log their own.
 *
 * Pure. Tests: test/blackbox/upgrade/old_members_test.py. */
#ifndef WEFT_CLUSTER_LINK_REFUSAL_H
#define WEFT_CLUSTER_LINK_REFUSAL_H

#include "base/buffer.h"
#include "base/slice.h"

/* Appends the whole message that refuses `hello`. */
void refusal_write(struct slice hello, struct buffer *out);
/* For the body of a LINK_REFUSAL: has a release up to 0.4.0 sent it? */
bool refusal_is_of_old_release(struct slice reason);

#endif
