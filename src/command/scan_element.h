/* The frame of SSCAN, HSCAN and ZSCAN: cursor, options, reply. A family's handler does:
 *
 *     if (!element_scan_cursor(ctx, &position)) return;
 *     if (!command_open_read_typed(...)) return;
 *     if (!element_scan_begin(ctx, entry.item != NULL, position, &scan)) return;  an absent key was answered
 *     ... walk; per element: scan.seen++; if (element_scan_matches(...)) reply it; scan.shown += strings ...
 *     element_scan_end(&scan, next_position);
 */
#ifndef WEFT_COMMAND_SCAN_ELEMENT_H
#define WEFT_COMMAND_SCAN_ELEMENT_H

#include "command/command.h"

struct element_scan {
    struct reply *reply;
    size_t start;         /* where the reply of this command begins */
    struct slice pattern; /* ptr NULL: any */
    uint64_t count;       /* elements wanted, a hint */
    uint64_t seen, shown; /* elements looked at, strings replied: kept by the caller */
    uint64_t from;        /* the position at which this call began */
    uint64_t calls;
    bool no_values; /* HSCAN's NOVALUES, ZSCAN's NOSCORES */
};

/* The position in the table that argv[2] stands for (command/key/scan_cursor.h); replies the error itself. */
bool element_scan_cursor(struct command_context *ctx, uint64_t *position);
/* Reads the options from argv[3] on. False: all is replied already, an error or, for an absent key, the empty
 * answer. */
bool element_scan_begin(struct command_context *ctx, bool present, uint64_t position,
                        struct element_scan *scan);
bool element_scan_matches(const struct element_scan *scan, struct slice element);
/* Whether to walk on from `position` (0: the end): fewer than `count` elements were seen, and not too many
 * empty stretches. */
bool element_scan_wants_more(struct element_scan *scan, uint64_t position);
/* Puts the cursor for `position` and the count in front of the elements. */
void element_scan_end(struct element_scan *scan, uint64_t position);

#endif
