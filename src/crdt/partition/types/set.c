/* Sets: a cell for each member, with an empty value. */
#include "crdt/partition/internal.h"

#include "store/mutate/mutate_set.h"

static bool is_valid(struct slice name, const struct cell_entry *entry)
{
    return entry->kind == CELL_VALUE && entry->value.len == 0;
}

static bool find(const struct value *value, const struct origins *origins, struct slice name,
                 struct shown *shown)
{
    struct slice stored;
    if (!set_find(value, name, &stored)) return false;
    shown_fill(shown, SLICE(""), stored, EXPIRY_NONE);
    return true;
}

static void visit_member(void *context, struct slice member)
{
    struct shown shown;
    shown_fill(&shown, SLICE(""), member, EXPIRY_NONE);
    shown_visit_one(context, member, &shown);
}

static uint64_t scan(const struct value *value, uint64_t cursor, struct showing *showing)
{
    return set_scan(value, cursor, visit_member, showing);
}

static int set(struct entry *entry, struct slice name, struct slice value, int64_t expires_at_ms)
{
    bool is_new;
    if (mutate_set_prepare(entry, name, 1) != VALUE_OK) return VALUE_NO_MEMORY;
    return mutate_set_add(entry, name, &is_new);
}

static int set_meta(struct entry *entry, struct slice name, struct slice meta)
{
    const struct set_config config = mutate_set_config(entry->partition->env);
    return set_set_meta(&entry->value, &config, name, meta);
}

static void remove_element(struct open_key *k, struct slice name)
{
    mutate_set_remove(k->entry, name);
}

static const char *set_event(const struct change *change, const struct cell_entry *own)
{
    return own ? "sadd" : "srem";
}

const struct cell_type set_cells = {
    .is_valid = is_valid,
    .capture = capture_value,
    .rewrite = rewrite_elements,
    .event_class = CONFIG_EVENT_SET,
    .event = set_event,
    .find = find,
    .scan = scan,
    .some = shown_some_scanned,
    .set = set,
    .set_meta = set_meta,
    .remove = remove_element,
};
