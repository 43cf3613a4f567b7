/* The frame of SSCAN, HSCAN and ZSCAN: cursor, options, reply. A family's handler does:
 *
 *     if (!element_scan_begin(ctx, type, &entry, &scan)) return;
 *     ... a small collection is shown whole. For a table, if element_scan_resume(), walk from scan.cursor.at
 *     ... per element: if (element_scan_matches(...)) reply it; scan.shown += strings ...
 *     element_scan_end(&scan);
 */
#ifndef WEFT_COMMAND_SCAN_ELEMENT_H
#define WEFT_COMMAND_SCAN_ELEMENT_H

#include "command/key/scan_cursor.h"

struct element_scan {
    struct reply *reply;
    size_t start;         /* where the reply of this command begins */
    struct slice pattern; /* ptr NULL: any */
    uint64_t count;       /* elements wanted, a hint */
    uint64_t seen, shown; /* elements looked at; strings replied, which the caller counts */
    uint64_t number;      /* the client's cursor */
    struct scan_cursor cursor;
    uint64_t calls;
    bool no_values; /* HSCAN's NOVALUES, ZSCAN's NOSCORES */
};

/* Reads the arguments and opens the key. False: all is replied already, an error or, for an absent key, the
 * empty answer. */
bool element_scan_begin(struct command_context *ctx, enum item_type type, struct entry *entry,
                        struct element_scan *scan);
/* Sets scan->cursor for a table. False: all is replied already, since the cursor is another node's. */
bool element_scan_resume(struct command_context *ctx, const struct entry *entry, struct element_scan *scan);
bool element_scan_matches(struct element_scan *scan, struct slice element);
/* Whether to walk on: fewer than `count` elements were seen, and not too many empty stretches. */
bool element_scan_wants_more(struct element_scan *scan);
/* Puts the cursor and the count in front of the elements. */
void element_scan_end(const struct element_scan *scan);

#endif
