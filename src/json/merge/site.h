/* What tree.c and unite.c share. See tree.h. */
#ifndef WEFT_JSON_MERGE_SITE_H
#define WEFT_JSON_MERGE_SITE_H

#include "json/merge/tree.h"

/* An opened value whose rows are being changed. Group 0, which has the roots, is of the kind JSON_NULL. In a
 * shared group, it stands for one creation: changes concern only the rows of that home. */
struct site {
    const struct nested *n;
    struct json_writer w;
    struct slice name;
    size_t cell_len; /* of the start of `name` that names the cell with its parts */
    enum json_kind kind;
    uint64_t group, home, dot;
    bool is_kept;     /* a newer creation shares its group */
    bool emits;       /* it is not inside a loser */
    bool is_reshaped; /* a value in it has gained or lost a creation */
    uint32_t steps;
    uint32_t *indexes; /* if it emits: one for each step, and room for another */
};

/* Its slices do not point into the document. */
struct slot {
    struct slice name, place;
    uint32_t index; /* among the shown rows, before the change */
    uint64_t dot;   /* of that row */
};

static inline uint64_t site_dot_of(const struct site *site, const struct json_row *row)
{
    return json_row_dot(row, site->dot);
}

/* ---- tree.c ---- */

/* The first row of the slot with this role, from that index on. It may have any home. */
bool site_find(const struct site *site, const struct slot *slot, enum json_role role, uint32_t from,
               struct json_row *row);
void site_move_row(struct site *site, const struct json_row *row, enum json_role role);
/* The role of a write with this dot that enters the slot. If it wins, the shown one has become a loser. */
enum json_role site_contest(struct site *site, const struct slot *slot, uint64_t dot);
void site_add_write(struct site *site, const struct slot *slot, struct json_row row, struct slice text);
void site_remove_writes(struct site *site, const struct vector *seen); /* NULL: all */

/* ---- unite.c ---- */

bool unite_is_dormant(const struct site *site, struct slice place); /* are the writes at this place kept? */
/* Adds a creation that has a rival of its kind. False: it is no such write, and nothing has changed. */
bool unite_add(struct site *site, const struct slot *slot, struct json_row row, struct slice text);
/* Before a row is removed: if it shares its group, its contents go, and the next creation takes its place as
 * a loser. It updates the row. */
void unite_leave(struct site *site, const struct slot *slot, struct json_row *row);

#endif
