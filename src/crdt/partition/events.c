/* Keyspace events for what other nodes have changed.
 *
 * A change has the event of the command that would make it here, whether it wins or loses; the elements of
 * one command are one event each. A repair has one event for each key whose value it changes. */
#include "crdt/partition/observe.h"

#include "types/list.h"

struct event {
    uint32_t class; /* 0: there is none */
    const char *name;
};

static void notify(const struct crdt *crdt, uint8_t db, struct slice key, struct event event)
{
    struct store_env *env = crdt->partition->env;
    if (env->event_classes & event.class)
        env->notify(env, &(struct keyspace_event){event.class, db, {event.name, strlen(event.name)}, key});
}

static struct event generic(const char *name)
{
    return (struct event){CONFIG_EVENT_GENERIC, name};
}

static bool find_visible(struct crdt *crdt, uint8_t db, struct slice name, struct entry *entry)
{
    const struct key key = {.name = name, .hash = key_hash(crdt->partition->env, name), .db = db};
    DCHECK(crdt->is_applying);
    return entry_find(entry, crdt->partition, &key) && !item_is_hidden(entry->item);
}

/* ---- before ---- */

static int compare_at(const struct crdt *crdt, const struct value *list, uint32_t index, struct slice name)
{
    struct position position;
    return position_compare(crdt->origins, name, shown_list_position(list_get(list, index), &position));
}

static const char *list_removal(const struct crdt *crdt, const struct entry *entry,
                                const struct change *change)
{
    if (!entry->item || item_type(entry->item) != ITEM_LIST) return "lpop";
    if (compare_at(crdt, &entry->value, 0, change->name) <= 0) return "lpop";
    return compare_at(crdt, &entry->value, list_count(&entry->value) - 1, change->last) >= 0 ? "rpop"
                                                                                             : "lrem";
}

void events_look(struct crdt *crdt, uint8_t db, struct slice key, const struct change *change,
                 struct events_before *before)
{
    struct entry entry;
    before->was_visible = find_visible(crdt, db, key, &entry);
    before->expires_at_ms = before->was_visible ? item_deadline(entry.item) : EXPIRY_NONE;
    before->sequence = crdt->partition->sequence;
    before->list_removal =
        change && change->scope == CHANGE_RANGE ? list_removal(crdt, &entry, change) : NULL;
}

/* ---- a change ---- */

static struct event cell_event(const struct change *change, const struct cell_entry *own)
{
    const struct cell_type *cells = cell_type_of(change->type);
    if (own && own->kind == CELL_TOMBSTONE) return generic("del");
    const char *name = cells->event(change, own);
    return (struct event){name ? cells->event_class : 0, name};
}

/* A value that is stored whole comes as two such changes in a row, and then its elements. */
static bool is_store(const struct change *change)
{
    return change->scope == CHANGE_KEY && !change->cell && change->expiry.dot == change->dot;
}

static struct event event_of(const struct change *change, const struct events_before *before)
{
    if (before->list_removal) return (struct event){CONFIG_EVENT_LIST, before->list_removal};
    if (change->cell || change->scope == CHANGE_NESTED) return cell_event(change, change_own_entry(change));
    if (change->scope == CHANGE_ADDS)
        return generic(change->expiry.at_ms == EXPIRY_NONE ? "persist" : "expire");
    return is_store(change) ? generic("restore") : (struct event){0};
}

void events_of_change(struct crdt *crdt, const struct change *change, const struct events_before *before)
{
    const struct cell_entry *own = change_own_entry(change);
    struct entry entry;
    const bool is_visible = find_visible(crdt, change->db, change->key, &entry);
    const bool follows_store = crdt->stored_key_hash == entry.key.hash;
    if (follows_store) crdt->stored_key_hash = 0;
    if (follows_store && is_store(change)) return;
    notify(crdt, change->db, change->key, event_of(change, before));
    if (is_store(change)) {
        crdt->stored_key_hash = entry.key.hash;
    } else if (own && own->kind == CELL_VALUE && change->type == ITEM_STRING) {
        if (change->expiry.at_ms != EXPIRY_NONE) notify(crdt, change->db, change->key, generic("expire"));
    } else if (!own && before->was_visible && !is_visible) {
        notify(crdt, change->db, change->key, generic("del"));
    }
}

/* ---- a repair ---- */

void events_of_repair(struct crdt *crdt, uint8_t db, struct slice key, const struct events_before *before)
{
    struct entry entry;
    if (!find_visible(crdt, db, key, &entry)) {
        if (before->was_visible) notify(crdt, db, key, generic("del"));
        return;
    }
    const int64_t expires_at_ms = item_deadline(entry.item);
    const bool has_new_ttl = expires_at_ms != before->expires_at_ms;
    const uint64_t mutations = crdt->partition->sequence - before->sequence;
    const bool is_string = item_type(entry.item) == ITEM_STRING;
    /* A string gets its value and its expiry time in one mutation. */
    if (!before->was_visible || mutations > (has_new_ttl && !is_string))
        notify(crdt, db, key, is_string ? (struct event){CONFIG_EVENT_STRING, "set"} : generic("restore"));
    if (has_new_ttl) notify(crdt, db, key, generic(expires_at_ms == EXPIRY_NONE ? "persist" : "expire"));
}
