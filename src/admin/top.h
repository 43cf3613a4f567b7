/* What the commands TOP and HOTKEYS have in common. A key's name is data: it is shown only to who may read
 * the key. */
#ifndef WEFT_ADMIN_TOP_H
#define WEFT_ADMIN_TOP_H

#include "shard/control.h"

/* What the words behind TOP's subcommand say. */
struct top_question {
    int by; /* index among the names of orders */
    int64_t count, last_s, ago_s;
    int64_t now_us; /* monotonic: when it was asked */
};

/* What they may say. */
struct top_grammar {
    const char *const *orders; /* NULL-terminated; NULL: there is no BY */
    int64_t count, count_max;
    bool has_past; /* LAST, AGO */
};

/* For a scatter handler: reads the words, asks every shard with them, and returns NULL; or, when the handler
 * is called again, the answers. NULL also after an error, which is replied. */
const struct scatter_part *top_ask(struct command_context *ctx, const struct top_grammar *grammar,
                                   scatter_run *run, struct top_question *question, uint16_t *count);
/* Has every shard written its answer? Else the error is replied. Who has written nothing has nothing to tell,
 * by this directive. */
bool top_is_answered(struct command_context *ctx, const struct scatter_part *parts, uint16_t count,
                     const char *directive);
/* Leaves the first `max` of these that the client may know of; returns how many that are. */
size_t top_keep_readable(const struct command_context *ctx, struct tally_item *items, size_t count,
                         size_t max, bool are_prefixes);
void top_put_key(struct reply *out, const struct tally_item *item); /* three pairs of a map */

#endif
