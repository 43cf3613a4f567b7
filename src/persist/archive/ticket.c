/* See ticket.h. */
#include "persist/archive/ticket.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define LINE 34 /* bytes */

static void write_path(const char *folder, char path[LOG_PATH_MAX])
{
    snprintf(path, LOG_PATH_MAX, "%s/" LOG_TICKETS, folder);
}

static int store(struct io *io, const char *folder, const struct tickets *tickets)
{
    char path[LOG_PATH_MAX], text[TICKETS_MAX * LINE + 1];
    for (unsigned i = 0; i < tickets->count; i++)
        snprintf(text + i * LINE, LINE + 1, "%016" PRIx64 " %016" PRIx64 "\n", tickets->of[i].id,
                 tickets->of[i].end);
    write_path(folder, path);
    return io_file_store_atomic(io, path, text, tickets->count * LINE);
}

int tickets_end(struct io *io, const char *folder, uint64_t end, struct tickets *out)
{
    char path[LOG_PATH_MAX];
    size_t len;
    int error;
    bool was_open = false;
    out->count = 0;
    write_path(folder, path);
    char *text = end ? io_file_load(io, path, TICKETS_MAX * LINE, &len, &error) : NULL;
    if (!end) error = io_file_remove(io, path);
    if (!text) return error == -ENOENT ? 0 : error;
    for (size_t at = 0; at + LINE <= len; at += LINE) {
        struct ticket *ticket = &out->of[out->count];
        if (sscanf(text + at, "%16" SCNx64 " %16" SCNx64, &ticket->id, &ticket->end) != 2) continue;
        out->count++;
        was_open |= ticket->end == TICKET_OPEN;
        if (ticket->end == TICKET_OPEN) ticket->end = end;
    }
    free(text);
    return was_open ? store(io, folder, out) : 0;
}

const struct ticket *tickets_find(const struct tickets *tickets, uint64_t id)
{
    for (unsigned i = 0; i < tickets->count; i++)
        if (tickets->of[i].id == id) return &tickets->of[i];
    return NULL;
}

int tickets_add(struct io *io, const char *folder, struct tickets *tickets, uint64_t id, uint64_t kept)
{
    if (!tickets_find(tickets, id)) {
        if (tickets->count == TICKETS_MAX) {
            unsigned gone = tickets->of[0].id == kept;
            memmove(&tickets->of[gone], &tickets->of[gone + 1],
                    (--tickets->count - gone) * sizeof tickets->of[0]);
        }
        tickets->of[tickets->count++] = (struct ticket){id, TICKET_OPEN};
    }
    return store(io, folder, tickets);
}
