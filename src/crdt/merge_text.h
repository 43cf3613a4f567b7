/* merge_text: edits of strings, when changes of several nodes are put together (merge.h): APPEND, SETRANGE,
 * SETBIT and BITFIELD. What an edit writes lies on top of the string, in the order of stamps.
 *
 * An edit refers to bytes that somebody else owns. Tests: test/unit/merge_test.c. */
#ifndef WEFT_CRDT_MERGE_TEXT_H
#define WEFT_CRDT_MERGE_TEXT_H

#include "crdt/unsettled.h"
#include "store/partition.h"

struct edit {
    int64_t offset; /* EDIT_END: where the string ends */
    struct slice bytes, mask;
};

#define EDIT_END      (-1)
#define EDIT_MASK_MAX 16

static inline bool merge_text_is_edit(enum crdt_kind kind)
{
    return kind == NOTE_APPEND || kind == NOTE_WRITE || kind == NOTE_BITS;
}

/* False: nobody makes such ones. */
bool merge_text_read(const struct record *record, struct edit *edit);

/* As a note has it. */
size_t merge_text_kept_len(const struct edit *edit);
void merge_text_keep(char *to, const struct edit *edit);
struct edit merge_text_kept(const struct crdt_note *note);

/* How long a string is after an edit. What would make it too long does nothing. */
size_t merge_text_len(size_t len, const struct edit *edit);
/* `text` has room for it. Returns its new length. */
size_t merge_text_edit(char *text, size_t len, const struct edit *edit);
/* The same in the partition. VALUE_OK or VALUE_NO_MEMORY. */
int merge_text_edit_stored(struct entry *entry, const struct edit *edit);

#endif
