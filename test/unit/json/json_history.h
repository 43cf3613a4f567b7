/* A reference for the merge of documents: each value with its whole history, as the rules in the manual
 * describe it. It never joins or compacts, and takes only list positions from the product. */
#ifndef WEFT_TEST_JSON_HISTORY_H
#define WEFT_TEST_JSON_HISTORY_H

#include "test/unit/crdt/crdt_show.h"

#include "json/document/rows.h"

#define WRITES_MAX    4096
#define SIBLINGS_MAX  256
#define CREATIONS_MAX 8
#define ENDS_MAX      24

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
    bool is_creation;
    int64_t number;
    struct position rank;
    struct written *slot; /* the first write of an array element, or else itself */
    struct deeds ends, pops;
    struct written *inside, *next, *parent;
};

/* The writes that show as one value. The first is the newest. */
struct value_seen {
    struct written *of[CREATIONS_MAX];
    unsigned count;
};

static struct {
    struct origins origins;
    struct written all[WRITES_MAX]; /* the first is an object, whose member '$' is the document */
    unsigned count;
    struct deed deletions[WRITES_MAX]; /* of the key */
    unsigned deletion_count;
} past;

static const struct value_seen top = {{past.all}, 1};

static void past_begin(void)
{
    memset(&past.origins, 0, sizeof past.origins);
    past.all[0] = (struct written){.kind = '{'};
    past.count = 1;
    past.deletion_count = 0;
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
    for (unsigned i = 0; w->parent == past.all && i < past.deletion_count; i++)
        if (has_seen(known, past.deletions[i]) &&
            dot_is_before(&past.origins, w->deed.dot, past.deletions[i].dot))
            return false;
    return has_seen(known, w->deed) && !has_seen_any(known, &w->ends) && !has_seen_any(known, &w->slot->pops);
}

static bool are_rivals(const struct written *w, const struct written *other)
{
    return w->name ? w->name == other->name : w->slot == other->slot;
}

static bool is_older(const struct written *w, const struct written *other)
{
    return dot_is_before(&past.origins, w->deed.dot, other->deed.dot);
}

static int compare_ranks(const void *first, const void *second)
{
    const struct written *a = ((const struct value_seen *)first)->of[0],
                         *b = ((const struct value_seen *)second)->of[0];
    const int order = position_compare(&past.origins, position_name(&a->rank), position_name(&b->rank));
    return order ? order : is_older(a->parent, b->parent) ? -1 : 1;
}

/* The live writes inside a value. Only its newest creation brings initial elements. */
static unsigned list_live(const struct value_seen *parent, const struct knowledge *known,
                          struct written **live)
{
    unsigned count = 0;
    for (unsigned i = 0; i < parent->count; i++) {
        for (struct written *w = parent->of[i]->inside; w; w = w->next) {
            const bool is_initial = w->parent->kind == '[' && w->slot->deed.dot == w->parent->deed.dot;
            assert_true(count < SIBLINGS_MAX);
            if (is_live(w, known) && !(i && is_initial)) live[count++] = w;
        }
    }
    return count;
}

static unsigned winners(const struct value_seen *parent, const struct knowledge *known,
                        struct value_seen *found)
{
    struct written *live[SIBLINGS_MAX];
    const unsigned live_count = list_live(parent, known, live);
    unsigned count = 0;
    for (unsigned i = 0; i < live_count; i++) {
        struct written *w = live[i];
        struct value_seen value = {{w}, 1};
        bool wins = true;
        for (unsigned j = 0; j < live_count; j++) {
            if (i == j || !are_rivals(w, live[j])) continue;
            wins &= is_older(live[j], w);
            assert_true(value.count < CREATIONS_MAX);
            if (w->is_creation && live[j]->is_creation && w->kind == live[j]->kind)
                value.of[value.count++] = live[j];
        }
        if (wins) found[count++] = value;
    }
    qsort(found, count, sizeof *found, compare_ranks);
    return count;
}

static void read_written(const struct value_seen *value, const struct knowledge *known, struct buffer *out)
{
    const struct written *w = value->of[0];
    struct value_seen inside[SIBLINGS_MAX];
    const unsigned count = winners(value, known, inside);
    int64_t number = w->number;
    if (w->kind == '"') text_add(out, "\"%c", w->letter);
    if (w->kind == '{' || w->kind == '[') text_add(out, "%c", w->kind);
    for (unsigned i = 0; i < count; i++) {
        number += inside[i].of[0]->number;
        if (w->kind == '"') text_add(out, "%c", inside[i].of[0]->letter);
        if (w->kind != '{' && w->kind != '[') continue;
        if (i) text_add(out, ",");
        if (inside[i].of[0]->name) text_add(out, "\"%c\":", inside[i].of[0]->name);
        read_written(&inside[i], known, out);
    }
    if (w->kind == '0')
        text_add(out, "%lld", (long long)number);
    else
        text_add(out, "%s", w->kind == 'n' ? "null" : w->kind == '"' ? "\"" : w->kind == '{' ? "}" : "]");
}

/* Reads a value whose names and strings have one letter. Its rank is at the tail. */
static struct written *write_into(struct written *parent, const char **text, struct deed deed, bool creates)
{
    assert_true(past.count < WRITES_MAX);
    struct written *w = &past.all[past.count++];
    *w = (struct written){.deed = deed,
                          .kind = **text,
                          .is_creation = creates,
                          .slot = w,
                          .next = parent->inside,
                          .parent = parent};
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
            struct written *child = write_into(w, text, deed, creates && *name);
            child->name = *name;
            json_place_position(json_place_of_ordinal(ordinal, &room), &child->rank);
        }
        ++*text;
    }
    return w;
}

/* Ends the writes in the slot of `old` that the command's node had seen. */
static void end_slot(const struct value_seen *parent, const struct written *old,
                     const struct knowledge *known, struct deed deed)
{
    struct written *live[SIBLINGS_MAX];
    for (unsigned i = list_live(parent, known, live); i-- > 0;)
        if (are_rivals(live[i], old)) add_deed(&live[i]->ends, deed);
}

static void remove_slot(const struct value_seen *parent, struct written *old, const struct knowledge *known,
                        struct deed deed)
{
    end_slot(parent, old, known, deed);
    if (old->parent->kind == '[') add_deed(&old->slot->pops, deed);
    if (old->parent == past.all) past.deletions[past.deletion_count++] = deed;
}

#endif
