/* A reference for the merge of documents: each value with its whole history, as the rules in the manual
 * describe it. It never joins or compacts, and takes only list positions from the product. */
#ifndef WEFT_TEST_JSON_HISTORY_H
#define WEFT_TEST_JSON_HISTORY_H

#include "test/unit/crdt/crdt_show.h"

#include "json/document/rows.h"

#define WRITES_MAX   4096
#define SIBLINGS_MAX 256
#define ENDS_MAX     24

/* A command. The batch is counted from 1. */
struct deed {
    unsigned start, batch;
    uint64_t dot;
};

struct deeds {
    struct deed of[ENDS_MAX];
    unsigned count;
};

/* Inside a number or string are its increments or appended pieces. */
struct written {
    struct deed deed;
    char kind;         /* the first byte of its text, or '0' for a number */
    char name, letter; /* of a member; of a string */
    int64_t number;
    struct position rank;
    struct written *slot; /* the first write of an array element, or else itself */
    struct deeds ends, pops;
    struct written *inside, *next;
};

static struct {
    struct origins origins;
    struct written all[WRITES_MAX]; /* the first is an object, whose member '$' is the document */
    unsigned count;
} past;

static void past_begin(void)
{
    memset(&past.origins, 0, sizeof past.origins);
    past.all[0] = (struct written){.kind = '{'};
    past.count = 1;
}

static bool has_seen(const struct knowledge *known, struct deed deed)
{
    return known->batches[deed.start] >= deed.batch;
}

static bool has_seen_any(const struct knowledge *known, const struct deeds *deeds)
{
    for (unsigned i = 0; i < deeds->count; i++)
        if (has_seen(known, deeds->of[i])) return true;
    return false;
}

static void add_deed(struct deeds *deeds, struct deed deed)
{
    assert_true(deeds->count < ENDS_MAX);
    deeds->of[deeds->count++] = deed;
}

static bool is_live(const struct written *w, const struct knowledge *known)
{
    return has_seen(known, w->deed) && !has_seen_any(known, &w->ends) && !has_seen_any(known, &w->slot->pops);
}

static bool are_rivals(const struct written *w, const struct written *other)
{
    return w->name ? w->name == other->name : w->slot == other->slot;
}

static int compare_ranks(const void *first, const void *second)
{
    return position_compare(&past.origins, position_name(&(*(struct written *const *)first)->rank),
                            position_name(&(*(struct written *const *)second)->rank));
}

static unsigned winners(const struct written *parent, const struct knowledge *known, struct written **found)
{
    unsigned count = 0;
    for (struct written *w = parent->inside; w; w = w->next) {
        bool wins = is_live(w, known);
        for (const struct written *other = parent->inside; wins && other; other = other->next)
            wins = !(are_rivals(w, other) && is_live(other, known) &&
                     dot_is_before(&past.origins, w->deed.dot, other->deed.dot));
        assert_true(count < SIBLINGS_MAX);
        if (wins) found[count++] = w;
    }
    qsort(found, count, sizeof(struct written *), compare_ranks);
    return count;
}

static void read_written(const struct written *w, const struct knowledge *known, struct buffer *out)
{
    struct written *inside[SIBLINGS_MAX];
    const unsigned count = winners(w, known, inside);
    int64_t number = w->number;
    if (w->kind == '"') text_add(out, "\"%c", w->letter);
    if (w->kind == '{' || w->kind == '[') text_add(out, "%c", w->kind);
    for (unsigned i = 0; i < count; i++) {
        number += inside[i]->number;
        if (w->kind == '"') text_add(out, "%c", inside[i]->letter);
        if (w->kind != '{' && w->kind != '[') continue;
        if (i) text_add(out, ",");
        if (inside[i]->name) text_add(out, "\"%c\":", inside[i]->name);
        read_written(inside[i], known, out);
    }
    if (w->kind == '0')
        text_add(out, "%lld", (long long)number);
    else
        text_add(out, "%s", w->kind == 'n' ? "null" : w->kind == '"' ? "\"" : w->kind == '{' ? "}" : "]");
}

/* Reads a value whose names and strings have one letter. Its rank is at the tail. */
static struct written *write_into(struct written *parent, const char **text, struct deed deed)
{
    assert_true(past.count < WRITES_MAX);
    struct written *w = &past.all[past.count++];
    *w = (struct written){.deed = deed, .kind = **text, .slot = w, .next = parent->inside};
    parent->inside = w;
    position_at_end(&w->rank, POSITION_TAIL, deed.dot);
    if (w->kind == '"' || w->kind == 'n') {
        w->letter = (*text)[1];
        *text += w->kind == 'n' ? 4 : 3;
    } else if (w->kind != '{' && w->kind != '[') {
        w->kind = '0';
        w->number = strtoll(*text, (char **)text, 10);
    } else {
        ++*text;
        for (uint64_t ordinal = 0; **text != '}' && **text != ']'; ordinal++, *text += **text == ',') {
            struct position room;
            const char *name = w->kind == '{' ? *text + 1 : "";
            *text += *name ? 4 : 0;
            struct written *child = write_into(w, text, deed);
            child->name = *name;
            json_place_position(json_place_of_ordinal(ordinal, &room), &child->rank);
        }
        ++*text;
    }
    return w;
}

/* Ends the writes in the slot of `old` that the command's node had seen. */
static void end_slot(struct written *parent, const struct written *old, const struct knowledge *known,
                     struct deed deed)
{
    for (struct written *w = parent->inside; w; w = w->next)
        if (are_rivals(w, old) && is_live(w, known)) add_deed(&w->ends, deed);
}

static void remove_slot(struct written *parent, struct written *old, const struct knowledge *known,
                        struct deed deed)
{
    end_slot(parent, old, known, deed);
    if (parent->kind == '[') add_deed(&old->slot->pops, deed);
}

#endif
