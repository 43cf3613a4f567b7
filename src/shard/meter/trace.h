/* trace: the way of some commands, as spans (base/span.h): those that chance picks (`trace-sample`), and the
 * one behind a CLIENT TRACE.
 *
 * A command that has to wait is tried again and again, and exactly one try ends it. Chance picks tries, and
 * only a last one counts: so every command is as likely, and nothing is kept for one that waits. What came
 * before and comes after that try is told by way.h.
 *
 * Cost: a subtraction for each round, and nothing for a request unless its session has SESSION_TRACED: it has
 * a parent or a sampled request, or had one.
 * Tests: test/blackbox/telemetry/export_test.py. */
#ifndef WEFT_SHARD_METER_TRACE_H
#define WEFT_SHARD_METER_TRACE_H

#include "shard/internal.h"

void trace_configure(struct shard *shard); /* the config has changed */

void trace_pick(struct shard *shard);
/* The round's requests are there, and none has run. */
static inline void trace_round(struct shard *shard)
{
    if (UNLIKELY(shard->trace_in) && (shard->trace_in -= shard->request_count) <= 0) trace_pick(shard);
}

static inline bool trace_has_parent(const struct session *session)
{
    return memcmp(session->trace_parent + 16, "\0\0\0\0\0\0\0", 8) != 0;
}

/* Around a request that is `sampled`, or whose session has a parent. The second only if the first has set
 * shard->traces. */
void trace_before(struct shard *shard, const struct request *request);
void trace_after(struct shard *shard, const struct request *request, bool is_done);
/* Ends the spans of replies that have not gone for long: who does not read must not use up the bound. */
void trace_give_up(struct shard *shard, struct session *session);

#endif
