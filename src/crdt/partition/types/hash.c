/* Hashes: a cell for each field, with an expiry time of its own. */
#include "crdt/partition/internal.h"

#include "store/mutate/mutate_hash.h"

static bool is_valid(struct slice name, const struct cell_entry *entry)
{
    return entry->kind == CELL_VALUE || entry->kind == CELL_SUM || entry->kind == CELL_TAKEN;
}

static bool find(const struct value *value, const struct origins *origins, struct slice name,
                 struct shown *shown)
{
    struct hash_field field;
    if (!hash_find(value, name, &field)) return false;
    shown_fill(shown, field.value, field.value, field.deadline_ms);
    return true;
}

static void visit_field(void *context, const struct hash_field *field)
{
    struct shown shown;
    shown_fill(&shown, field->value, field->value, field->deadline_ms);
    shown_visit_one(context, field->field, &shown);
}

static uint64_t scan(const struct value *value, uint64_t cursor, struct showing *showing)
{
    return hash_scan(value, cursor, visit_field, showing);
}

static int set_field(struct entry *entry, struct slice field, struct slice value, int64_t expires_at_ms)
{
    bool is_new;
    if (mutate_hash_prepare(entry, (const struct slice[]){field, value}, 2) != VALUE_OK)
        return VALUE_NO_MEMORY;
    if (expires_at_ms != EXPIRY_NONE) mutate_hash_prepare_deadlines(entry);
    return mutate_hash_set(entry, field, value, expires_at_ms, &is_new);
}

static int set_meta(struct entry *entry, struct slice name, struct slice meta)
{
    const struct hash_config config = mutate_hash_config(entry->partition->env);
    return hash_set_meta(&entry->value, &config, name, meta);
}

/* An expired field may still be in its hash, when a peer has freed it already. */
static void remove_field(struct open_key *k, struct slice name)
{
    struct hash_field field;
    const bool has_expired = !k->hides_fields && hash_earliest_ms(&k->entry->value) != INT64_MAX &&
                             hash_find(&k->entry->value, name, &field) &&
                             expire_has_passed(k->crdt, (struct expiry){.at_ms = field.deadline_ms});
    k->crdt->partition->env->stats.expired_fields += has_expired;
    mutate_hash_remove(k->entry, name, has_expired ? RECORD_EXPIRED : k->reason);
}

static const char *hash_event(const struct change *change, const struct cell_entry *own)
{
    if (!own) return change->scope == CHANGE_ADDS ? "hexpire" : "hdel";
    if (own->kind != CELL_SUM) return "hset";
    return own->amount.has_real ? "hincrbyfloat" : "hincrby";
}

const struct cell_type hash_cells = {
    .has_counters = true,
    .has_element_ttls = true,
    .is_valid = is_valid,
    .capture = capture_value,
    .rewrite = rewrite_elements,
    .event_class = CONFIG_EVENT_HASH,
    .event = hash_event,
    .find = find,
    .scan = scan,
    .some = shown_some_scanned,
    .set = set_field,
    .set_meta = set_meta,
    .remove = remove_field,
};
