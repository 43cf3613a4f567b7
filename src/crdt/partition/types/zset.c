/* Sorted sets: a cell for each member, whose value is its score. */
#include "crdt/partition/internal.h"

#include "store/mutate/mutate_zset.h"

static bool is_valid(struct slice name, const struct cell_entry *entry)
{
    if (entry->kind == CELL_SUM) return entry->value.len == 0 || check_is_score(entry->value);
    return entry->kind == CELL_TAKEN || (entry->kind == CELL_VALUE && check_is_score(entry->value));
}

static void fill_member(struct shown *shown, struct slice stored)
{
    shown_fill(shown, (struct slice){(const char *)&shown->score, sizeof shown->score}, stored, EXPIRY_NONE);
}

static bool find(const struct value *value, const struct origins *origins, struct slice name,
                 struct shown *shown)
{
    struct slice stored;
    if (!zset_find(value, name, &stored, &shown->score)) return false;
    fill_member(shown, stored);
    return true;
}

static void visit_scored(void *context, struct slice member, double score)
{
    struct shown shown = {.score = score};
    fill_member(&shown, member);
    shown_visit_one(context, member, &shown);
}

static uint64_t scan(const struct value *value, uint64_t cursor, struct showing *showing)
{
    return zset_scan(value, cursor, visit_scored, showing);
}

/* All at once come in their order, which is faster to read and to insert. */
static bool some(struct open_key *k, struct key_cursor *cursor, struct showing *showing)
{
    struct zset_iter iter;
    struct slice member;
    double score;
    if (showing->left < UINT64_MAX) return shown_some_scanned(k, cursor, showing);
    for (zset_iter_seek(&k->entry->value, 0, &iter); zset_iter_next(&iter, &member, &score);)
        visit_scored(showing, member, score);
    return false;
}

static bool choose_score(void *context, bool existed, double old, double *score)
{
    memcpy(score, context, sizeof *score);
    return true;
}

static int set(struct entry *entry, struct slice name, struct slice value, int64_t expires_at_ms)
{
    struct zset_outcome outcome;
    if (mutate_zset_prepare(entry, 1, name.len) != VALUE_OK) return VALUE_NO_MEMORY;
    return mutate_zset_change(entry, name, choose_score, (void *)value.ptr, NULL, &outcome);
}

static int set_meta(struct entry *entry, struct slice name, struct slice meta)
{
    const struct zset_limits limits = mutate_zset_limits(entry->partition->env);
    return zset_set_meta(&entry->value, &limits, name, meta);
}

static void remove_element(struct open_key *k, struct slice name)
{
    mutate_zset_remove(k->entry, name);
}

static const char *zset_event(const struct change *change, const struct cell_entry *own)
{
    if (!own) return "zrem";
    return own->kind == CELL_SUM ? "zincr" : "zadd";
}

const struct cell_type zset_cells = {
    .has_counters = true,
    .show_as = SHOW_SCORE,
    .is_valid = is_valid,
    .capture = capture_value,
    .rewrite = rewrite_elements,
    .event_class = CONFIG_EVENT_ZSET,
    .event = zset_event,
    .find = find,
    .scan = scan,
    .some = some,
    .set = set,
    .set_meta = set_meta,
    .remove = remove_element,
};
