/* merge_content: what a string, field or member holds while merging (merge.h) works it out, and how numbers
 * add up there. `bytes` refers to the partition, a note, or the content itself. Tests:
 * test/unit/merge_test.c. */
#ifndef WEFT_CRDT_MERGE_CONTENT_H
#define WEFT_CRDT_MERGE_CONTENT_H

#include "base/number.h"
#include "crdt/unsettled.h"
#include "store/partition.h"

struct content {
    bool exists;
    struct slice bytes; /* a score: 8 of them */
    double score;
    int64_t deadline_ms; /* of a field */
    char *room;          /* of an edited string */
    char text[NUMBER_LONG_DOUBLE_MAX];
};

void content_read(const struct entry *entry, struct slice element, struct content *out);
void content_add_score(struct content *value, const struct crdt_note *note);
void content_add_number(struct content *value, const struct crdt_note *note); /* what is none stays */

#endif
