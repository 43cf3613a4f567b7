/* Matches that repeat or contain each other, in the commands of other servers. weft plans all edits on the
 * document as it was. The modules go from match to match, and may meet what they have just changed.
 * Tests: test/blackbox/migration/module_streams_test.py. */
#include "json/command/call.h"

#include <stdlib.h>

static uint32_t common_depth(const struct json_location *a, const struct json_location *b)
{
    uint32_t depth = 0;
    while (depth < a->depth && depth < b->depth && a->indexes[depth] == b->indexes[depth]) depth++;
    return depth;
}

static int in_document_order(const void *left, const void *right)
{
    const struct json_location *a = left;
    const struct json_location *b = right;
    const uint32_t depth = common_depth(a, b);
    if (depth == a->depth || depth == b->depth) return (a->depth > b->depth) - (a->depth < b->depth);
    return a->indexes[depth] < b->indexes[depth] ? -1 : 1;
}

bool json_refuse_overlap(struct json_call *call, enum json_overlap overlap)
{
    if (!call->ctx->obeys || call->error || call->match_count < 2) return !call->error;
    struct json_location *sorted = json_allocate(call, call->match_count * sizeof *sorted);
    if (!sorted) return false;
    for (size_t i = 0; i < call->match_count; i++) sorted[i] = call->matches[i].location;
    qsort(sorted, call->match_count, sizeof *sorted, in_document_order);
    for (const struct json_location *at = sorted; at + 1 < sorted + call->match_count; at++)
        if (common_depth(at, at + 1) == at->depth && (at->depth == at[1].depth) == (overlap == JSON_REPEATED))
            return json_fail(call, JSON_UNKNOWN_EFFECT);
    return true;
}
