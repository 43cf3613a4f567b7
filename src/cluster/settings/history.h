/* What a user or directive has been, and when. The rule for edited files (rule.h) takes its evidence from it.
 *
 * A history is a set of *facts*, each with the latest time at which it was noted. A fact is about a text: a
 * value, a user's rules or a credential. It is encoded as an entry (entry.h) whose credentials are
 *
 *     "#" | enum history_fact, 2 hex digits | the last 62 hex digits of the text's SHA-256
 *
 * with the times as their counts, so it is stored, joined and relayed as any other entry. A join keeps
 * the newest HISTORY_FACTS_MAX facts. Pure. Tests: test/unit/cluster/settings_rule_test.c. */
#ifndef WEFT_CLUSTER_SETTINGS_HISTORY_H
#define WEFT_CLUSTER_SETTINGS_HISTORY_H

#include "cluster/settings/entry.h"

#define HISTORY_FACTS_MAX 128
#define HISTORY_EXISTENCE SLICE("(the user)") /* begins with a creation, and ends with a deletion */

#define HISTORY_REPETITION SLICE("(a repetition)") /* proposed: that reading has turned out to be one */

enum history_fact {
    FACT_ENDED,    /* it was replaced or revoked */
    FACT_GIVEN,    /* by a command */
    FACT_PROPOSED, /* plus a node's ID: by an edit of that node's files */
    FACT_KINDS = FACT_PROPOSED + ORIGIN_NODES,
};

/* The time of each fact about `text`, or 0. */
void history_find(const struct setting *history, struct slice text, uint64_t times_ms[FACT_KINDS]);
/* The newest time among the facts of the kinds from `first` up to, but without, `end`; or 0. */
uint64_t history_newest_ms(const struct setting *history, enum history_fact first, enum history_fact end);
/* Does `joined` have a fact from before `at_ms` that `own` lacks? If so, it has dropped no later one. */
bool history_gains_before(const struct setting *own, const struct setting *joined, uint64_t at_ms);

/* Appends the join to `out`. */
void history_join(const struct setting *a, const struct setting *b, struct buffer *out);

/* These change the encoded history in place. It may be empty, and has `failed` without memory. */
void history_note(struct buffer *history, unsigned fact, struct slice text, uint64_t at_ms);
/* Notes what has ended between two states, and with the fact `begun` what has begun. */
void history_note_change(struct buffer *history, const struct setting *before, const struct setting *after,
                         unsigned begun, uint64_t at_ms);

#endif
