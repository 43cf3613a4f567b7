/* A set of keys, by 32 bits of their hashes. It never forgets a key: when it would outgrow its bound, or has
 * no memory, it holds all keys. Zeroed, it is empty.
 *
 * Tests: test/unit/crdt/crdt_notices_test.c. */
#ifndef WEFT_CRDT_PARTITION_KEY_MARKS_H
#define WEFT_CRDT_PARTITION_KEY_MARKS_H

#include <stdint.h>

#include "base/buffer.h"
#include "base/slice.h"

struct key_marks {
    uint32_t *slots; /* open addressing; 0: free */
    uint32_t count, slot_count;
    bool has_all;
};

void key_marks_add(struct key_marks *marks, uint64_t hash, uint64_t max_count);
void key_marks_add_all(struct key_marks *marks);
bool key_marks_have(const struct key_marks *marks, uint64_t hash);
void key_marks_clear(struct key_marks *marks); /* frees its memory */
/* Four bytes for each key, in any order. Reading adds them, and leaves room for `max_count` others. */
void key_marks_write(const struct key_marks *marks, struct buffer *out);
void key_marks_read(struct key_marks *marks, struct slice bytes, uint64_t max_count);

#endif
