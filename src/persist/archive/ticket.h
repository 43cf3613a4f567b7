/* ticket: what a folder knows of the processes that have written an archive from it.
 *
 * Each of them draws a ticket, which its manifests carry. The next start in that folder, with an archive or
 * without, notes at which block the log has ended. So a folder has all that a manifest was made of if it has
 * its ticket, and that has ended no sooner than the manifest has `reached`. A copy of the folder lacks later
 * tickets, and ends the one that it was taken under too soon, whatever is written to it afterwards.
 *
 * The file (LOG_TICKETS) has a line for each: ticket and block, in hexadecimal. Control plane.
 * Tests: test/blackbox/archive/archive_test.py. */
#ifndef WEFT_PERSIST_ARCHIVE_TICKET_H
#define WEFT_PERSIST_ARCHIVE_TICKET_H

#include "persist/wal/folder.h"

#define TICKETS_MAX 8
#define TICKET_OPEN UINT64_MAX

struct tickets {
    unsigned count;
    struct ticket {
        uint64_t id, end;
    } of[TICKETS_MAX]; /* the oldest first */
};

/* At a start, before the log goes on from block `end` (0: no data, and they are void): reads them, and
 * ends the open one. 0, or -errno: `out` has what could be read. */
int tickets_end(struct io *io, const char *folder, uint64_t end, struct tickets *out);
/* NULL: the folder has no such ticket. */
const struct ticket *tickets_find(const struct tickets *tickets, uint64_t id);
/* Adds an open one unless it is there, and stores them. The oldest one but `kept` makes room. 0 or -errno. */
int tickets_add(struct io *io, const char *folder, struct tickets *tickets, uint64_t id, uint64_t kept);

#endif
