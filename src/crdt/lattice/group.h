/* Consumer groups as cells of their stream. They join by the one rule; this is what they show.
 *
 *     cell            one entry for each             which says
 *     creations       XGROUP CREATE or SETID         where the group begins: an ID and a position
 *     progress        node that worked concurrently  the last ID, the position, and its history
 *     pending, by ID  first delivery, newest claim   the consumer, when, and how often
 *     consumer        node that worked concurrently  when it was seen, and when active
 *
 * A position is a vector over the dots of the stream's entries, so an entry that arrives late is simply not
 * covered yet. Delivered and not pending means acknowledged, and XACK needs no tombstone: every delivery and
 * acknowledgement also writes the progress, whose history names the deliveries that it knew. If its position
 * covers an entry, and none of those deliveries is left, they were acknowledged, and the entry is not pending
 * for a node that delivered it concurrently either.
 *
 * An entry can be pending ahead of the position, as after XGROUP SETID. It is then delivered again, and
 * neither a claim nor an acknowledgement moves the position over it.
 *
 * All creations of a name show as one group. Every other entry has a lineage, the creations that it was made
 * under, and is dead when they are all gone. So XGROUP DESTROY wins over a concurrent read.
 *
 * Payloads name origins by their IDs, as marks, and are the same on all nodes. Pure. */
#ifndef WEFT_CRDT_LATTICE_GROUP_H
#define WEFT_CRDT_LATTICE_GROUP_H

#include "crdt/lattice/cell.h"
#include "types/stream.h"

/* ---- marks: a dot without its alias. A run of them is a vector, or a lineage ---- */

struct mark {
    uint64_t origin, time; /* time 0: no dot, which every vector covers */
};

static inline struct mark mark_of(const struct origins *origins, uint64_t dot)
{
    return (struct mark){dot_origin(origins, dot), dot_time(dot)};
}

bool marks_cover(struct slice marks, struct mark mark);
void marks_raise(struct buffer *marks, struct mark mark);

/* ---- cells and their entries ---- */

enum group_tag { GROUP_CREATIONS = 'g', GROUP_PROGRESS = 'p', GROUP_PENDING = 'd', GROUP_CONSUMER = 'c' };

/* | tag | group, with its length | the ID of a pending entry, or a consumer's name | */
struct group_cell_name {
    enum group_tag tag;
    struct slice group, rest;
};
void group_cell_name_write(const struct group_cell_name *name, struct buffer *out);
bool group_cell_name_read(struct slice bytes, struct group_cell_name *name); /* false: it is no such name */

/* The payload of a CELL_GROUP. */
struct group_entry {
    struct slice lineage; /* empty in a creation */
    /* creations and progress */
    struct stream_id last_id;
    struct slice position, history;
    /* The positions that were reached under other lineages, each behind its lineage. What one creation began
     * behind, the group may have delivered under another. */
    struct slice former;
    /* pending */
    struct mark added; /* the dot of the stream's entry */
    bool is_claim;     /* it shows only beside a first delivery */
    int64_t delivered_ms;
    uint64_t deliveries;
    struct slice consumer;
    /* consumer */
    int64_t seen_ms, active_ms;
};
void group_entry_write(enum group_tag tag, const struct group_entry *entry, struct buffer *out);
bool group_entry_read(enum group_tag tag, struct slice payload, struct group_entry *entry); /* false: bad */

/* ---- what shows ---- */

/* The group exists if it has a creation. */
struct group {
    struct cell creations, progress;
};

bool group_is_live(const struct cell *creations, const struct cell_entry *entry);
bool group_outlives_a_creation(const struct cell *creations, const struct cell_entry *entry);
bool group_is_contested(const struct group *group); /* it has concurrent progress */
struct stream_id group_last_id(const struct group *group);
bool group_has_delivered(const struct group *group, struct mark added);
/* The same, by the entries that `seen` covers. */
bool group_had_passed(const struct group *group, const struct vector *seen, struct mark added);
/* False: the cell does not show. */
bool group_show_pending(const struct group *group, const struct cell *cell, struct group_entry *shown);
bool group_show_consumer(const struct group *group, const struct cell *cell, struct group_entry *shown);

/* For the next progress, which replaces all that is there. These append to `out`. */
void group_write_lineage(const struct group *group, struct buffer *out);
void group_merge_progress(const struct group *group, struct buffer *position, struct buffer *history);
void group_merge_former(const struct group *group, struct slice lineage, struct buffer *out);

#endif
