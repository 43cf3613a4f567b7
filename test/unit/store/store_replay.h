/* Applies the records of one store_node to another. Included once per program. */
#ifndef WEFT_TEST_STORE_REPLAY_H
#define WEFT_TEST_STORE_REPLAY_H

#include "test/unit/support/store_node.h"

#include "store/replay/apply.h"

/* Starts at the byte offset `*at`, and advances it. Every record must apply. */
static void replay(struct applier *applier, const struct store_node *from, struct store_node *to, size_t *at)
{
    while (*at < from->records_len) {
        struct record record;
        int64_t used = record_decode(from->records + *at, from->records_len - *at, &record);
        assert_true(used > 0);
        assert_int_equal(record_apply(applier, to->partitions[record.partition], &record), APPLY_DONE);
        *at += (size_t)used;
    }
}

#endif
