/* What the partition holds of a cell, for each type of collection: an element and its metadata.
 *
 *     8 zero bytes    the cell is in the side table, or a mutator has just made the element
 *     a dot           one write; in a hash, its expiry time has the same dot
 *     a cell          anything else that fits
 *     in a list       the position; after an LSET, with LIST_HAS_LSET in its form, and then that dot */
#include "crdt/partition/internal.h"

#include "store/mutate/mutate_hash.h"
#include "store/mutate/mutate_list.h"
#include "store/mutate/mutate_set.h"
#include "store/mutate/mutate_stream.h"
#include "store/mutate/mutate_zset.h"

#define LIST_HAS_LSET 0x80U

static const uint64_t in_side_table = 0;

static struct slice word_slice(const uint64_t *word)
{
    return (struct slice){(const char *)word, sizeof *word};
}

static void fill(struct shown *shown, struct slice value, struct slice stored, int64_t expires_at_ms)
{
    shown->cell = (struct cell_shown){value, expires_at_ms};
    shown->meta = meta_after(stored);
}

static void fill_member(struct shown *shown, struct slice stored)
{
    fill(shown, (struct slice){(const char *)&shown->score, sizeof shown->score}, stored, EXPIRY_NONE);
}

static struct stream_id entry_id(struct slice name)
{
    return stream_id_get(name.ptr + 1);
}

/* ---- lists ---- */

struct slice shown_list_position(struct slice stored, struct position *position)
{
    struct slice meta = meta_after(stored);
    position->len = (uint8_t)(meta.len - ((uint8_t)meta.ptr[0] & LIST_HAS_LSET ? sizeof(uint64_t) : 0));
    if (LIKELY(position->len == POSITION_MIN)) /* a copy of constant length is much faster */
        memcpy(position->bytes, meta.ptr, POSITION_MIN);
    else
        memcpy(position->bytes, meta.ptr, position->len);
    position->bytes[0] &= ~LIST_HAS_LSET;
    return position_name(position);
}

struct list_probe {
    const struct origins *origins;
    struct slice name;
};

static bool is_before_probe(void *context, struct slice stored)
{
    const struct list_probe *probe = context;
    struct position position;
    return position_compare(probe->origins, shown_list_position(stored, &position), probe->name) < 0;
}

static bool find_in_list(struct open_key *k, struct slice name, struct shown *shown)
{
    const struct value *list = &k->entry->value;
    struct position position;
    shown->index = list_search(list, is_before_probe, &(struct list_probe){k->crdt->origins, name});
    if (shown->index == list_count(list)) return false;
    struct slice stored = list_get(list, shown->index);
    fill(shown, stored, stored, EXPIRY_NONE);
    return slice_equal(shown_list_position(stored, &position), name);
}

static struct slice list_meta(struct slice name, const struct cell *cell, char meta[META_MAX])
{
    memcpy(meta, name.ptr, name.len);
    if (cell->count == 1) return (struct slice){meta, name.len};
    meta[0] = (char)((uint8_t)meta[0] | LIST_HAS_LSET);
    memcpy(meta + name.len, &cell->entries[1].dot, sizeof(uint64_t));
    return (struct slice){meta, name.len + sizeof(uint64_t)};
}

/* An element without its position would mislead the next search, so it gets its metadata at once. */
static int set_in_list(struct open_key *k, struct slice name, struct slice value, const struct cell *cell)
{
    struct entry *entry = k->entry;
    struct shown shown = {.index = 0};
    char meta[META_MAX];
    int result = VALUE_OK;
    if (entry->item && find_in_list(k, name, &shown)) {
        if (!slice_equal(shown.cell.value, value)) result = mutate_list_set(entry, shown.index, value);
    } else if (!entry->item || shown.index == list_count(&entry->value)) {
        result = mutate_list_push(entry, LIST_TAIL, &value, 1);
    } else {
        result = shown.index ? mutate_list_insert(entry, shown.index, value)
                             : mutate_list_push(entry, LIST_HEAD, &value, 1);
    }
    return result == VALUE_OK ? list_set_meta(&entry->value, shown.index, list_meta(name, cell, meta))
                              : result;
}

void shown_annotate_list(struct open_key *k, uint32_t index, struct slice name, const struct cell *cell)
{
    char meta[META_MAX];
    k->failed |= list_set_meta(&k->entry->value, index, list_meta(name, cell, meta)) != VALUE_OK;
    k->key.name = item_key(k->entry->item);
    key_name_cell(k, ITEM_LIST, name);
}

/* ---- reading ---- */

bool shown_find_in(const struct value *value, enum item_type type, struct slice name, struct shown *shown)
{
    struct hash_field field;
    struct stream_entry entry;
    struct slice stored;
    switch (type) {
    case ITEM_HASH:
        if (!hash_find(value, name, &field)) return false;
        fill(shown, field.value, field.value, field.deadline_ms);
        return true;
    case ITEM_SET:
        if (!set_find(value, name, &stored)) return false;
        fill(shown, SLICE(""), stored, EXPIRY_NONE);
        return true;
    case ITEM_ZSET:
        if (!zset_find(value, name, &stored, &shown->score)) return false;
        fill_member(shown, stored);
        return true;
    case ITEM_STREAM:
        if (name.ptr[0] != STREAM_TAG_ENTRY || !stream_find(value, entry_id(name), &entry)) return false;
        fill(shown, entry.fields, entry.fields, EXPIRY_NONE);
        return true;
    case ITEM_JSON:
    case ITEM_BLOOM:
    case ITEM_STRING:
    case ITEM_LIST: break;
    }
    ITEM_UNEXPECTED_TYPE();
}

bool shown_find(struct open_key *k, enum item_type type, struct slice name, struct shown *shown)
{
    return type == ITEM_LIST ? find_in_list(k, name, shown)
                             : shown_find_in(&k->entry->value, type, name, shown);
}

static void read_list_cell(struct cell *cell, const struct shown *shown)
{
    struct cell_entry entry = {
        .kind = CELL_ELEMENT, .dot = position_dot(shown->meta), .value = shown->cell.value};
    if ((uint8_t)shown->meta.ptr[0] & LIST_HAS_LSET) {
        cell_add(cell, &(struct cell_entry){.kind = CELL_ELEMENT, .dot = entry.dot, .value = SLICE("")});
        entry.kind = CELL_VALUE;
        memcpy(&entry.dot, shown->meta.ptr + shown->meta.len - sizeof entry.dot, sizeof entry.dot);
    }
    cell_add(cell, &entry);
}

void shown_read(struct cell *cell, enum item_type type, const struct shown *shown)
{
    uint64_t dot;
    if (type == ITEM_LIST) {
        read_list_cell(cell, shown);
    } else if (shown->meta.len != sizeof dot) {
        cell_decode(cell, shown->meta, &shown->cell);
    } else if (memcpy(&dot, shown->meta.ptr, sizeof dot), dot != in_side_table) {
        cell_add(cell, &(struct cell_entry){.kind = CELL_VALUE, .dot = dot, .value = shown->cell.value});
        if (type == ITEM_HASH) cell->expiry = (struct expiry){dot_time(dot), dot, shown->cell.expires_at_ms};
    }
}

struct showing {
    shown_visit *visit;
    void *context;
    uint64_t left; /* elements that may still be visited */
};

static void visit_one(struct showing *s, struct slice name, const struct shown *shown)
{
    s->left -= s->left > 0;
    s->visit(s->context, name, shown);
}

static void visit_member(void *context, struct slice member)
{
    struct shown shown;
    fill(&shown, SLICE(""), member, EXPIRY_NONE);
    visit_one(context, member, &shown);
}

static void visit_field(void *context, const struct hash_field *field)
{
    struct shown shown;
    fill(&shown, field->value, field->value, field->deadline_ms);
    visit_one(context, field->field, &shown);
}

static void visit_scored(void *context, struct slice member, double score)
{
    struct shown shown = {.score = score};
    fill_member(&shown, member);
    visit_one(context, member, &shown);
}

static uint64_t scan(const struct value *value, enum item_type type, uint64_t cursor, struct showing *s)
{
    if (type == ITEM_SET) return set_scan(value, cursor, visit_member, s);
    return type == ITEM_HASH ? hash_scan(value, cursor, visit_field, s)
                             : zset_scan(value, cursor, visit_scored, s);
}

uint64_t shown_scan(const struct value *value, enum item_type type, uint64_t cursor, shown_visit *visit,
                    void *context)
{
    return scan(value, type, cursor, &(struct showing){visit, context, 0});
}

/* These return true if there are more. Their cursors stay right when elements come and go. */
static bool some_in_table(const struct value *value, struct key_cursor *cursor, struct showing *s)
{
    do cursor->at = scan(value, cursor->type, cursor->at, s);
    while (cursor->at && s->left);
    return cursor->at != 0;
}

/* In their order, which is faster to read and to insert. */
static void all_in_zset(const struct value *value, struct showing *s)
{
    struct zset_iter iter;
    struct slice member;
    double score;
    for (zset_iter_seek(value, 0, &iter); zset_iter_next(&iter, &member, &score);)
        visit_scored(s, member, score);
}

static bool some_in_list(struct open_key *k, struct key_cursor *cursor, struct showing *s)
{
    struct list_iter iter;
    struct shown shown = {.index = 0};
    struct slice stored;
    if (cursor->position.len) find_in_list(k, position_name(&cursor->position), &shown);
    if (shown.index == list_count(&k->entry->value)) return false;
    for (list_iter_seek(&k->entry->value, shown.index, &iter); list_iter_next(&iter, &stored);) {
        const struct slice name = shown_list_position(stored, &cursor->position);
        if (!s->left) return true;
        fill(&shown, stored, stored, EXPIRY_NONE);
        visit_one(s, name, &shown);
    }
    return false;
}

static bool some_in_stream(const struct value *value, struct key_cursor *cursor, struct showing *s)
{
    struct stream_iter iter;
    struct shown shown;
    struct stream_entry entry;
    uint8_t name[STREAM_ENTRY_NAME] = {STREAM_TAG_ENTRY};
    for (stream_iter_seek(value, (struct stream_id){cursor->at, cursor->seq}, false, &iter);
         stream_iter_next(&iter, &entry);) {
        cursor->at = entry.id.ms;
        cursor->seq = entry.id.seq;
        if (!s->left) return true;
        stream_id_put(name + 1, entry.id);
        fill(&shown, entry.fields, entry.fields, EXPIRY_NONE);
        visit_one(s, (struct slice){(const char *)name, sizeof name}, &shown);
    }
    return false;
}

bool shown_some(struct open_key *k, struct key_cursor *cursor, uint64_t most, shown_visit *visit,
                void *context)
{
    struct showing s = {visit, context, most};
    const struct value *value = &k->entry->value;
    if (!key_shows(k, cursor->type)) return false;
    switch ((enum item_type)cursor->type) {
    case ITEM_ZSET:
        if (most < UINT64_MAX) return some_in_table(value, cursor, &s);
        all_in_zset(value, &s);
        break;
    case ITEM_SET:
    case ITEM_HASH: return some_in_table(value, cursor, &s);
    case ITEM_LIST: return some_in_list(k, cursor, &s);
    case ITEM_STREAM: return some_in_stream(value, cursor, &s);
    case ITEM_JSON:
    case ITEM_BLOOM:
    case ITEM_STRING: break;
    }
    return false;
}

void shown_each(struct open_key *k, shown_visit *visit, void *context)
{
    shown_some(k, &(struct key_cursor){.type = item_type(k->entry->item)}, UINT64_MAX, visit, context);
}

/* ---- writing ---- */

static int set_string(struct open_key *k, struct slice value, const struct cell *cell)
{
    struct entry *entry = k->entry;
    char digits[NUMBER_I64_MAX + 1];
    if (entry->item && slice_equal(entry_string(entry, digits), value)) return VALUE_OK;
    return cell_has_kind(cell, CELL_EDIT) ? mutate_string_set_raw(entry, value, k->expiry.at_ms)
                                          : mutate_string_set(entry, value, k->expiry.at_ms);
}

static int set_field(struct entry *entry, struct slice field, struct slice value, int64_t expires_at_ms)
{
    bool is_new;
    if (mutate_hash_prepare(entry, (const struct slice[]){field, value}, 2) != VALUE_OK)
        return VALUE_NO_MEMORY;
    if (expires_at_ms != EXPIRY_NONE) mutate_hash_prepare_deadlines(entry);
    return mutate_hash_set(entry, field, value, expires_at_ms, &is_new);
}

static bool choose_score(void *context, bool existed, double old, double *score)
{
    memcpy(score, context, sizeof *score);
    return true;
}

int shown_set_in(struct entry *entry, enum item_type type, struct slice name, struct slice value,
                 int64_t expires_at_ms)
{
    struct zset_outcome outcome;
    bool is_new;
    switch (type) {
    case ITEM_HASH: return set_field(entry, name, value, expires_at_ms);
    case ITEM_STREAM: return mutate_stream_insert(entry, entry_id(name), value, false);
    case ITEM_SET:
        if (mutate_set_prepare(entry, name, 1) != VALUE_OK) return VALUE_NO_MEMORY;
        return mutate_set_add(entry, name, &is_new);
    case ITEM_ZSET:
        if (mutate_zset_prepare(entry, 1, name.len) != VALUE_OK) return VALUE_NO_MEMORY;
        return mutate_zset_change(entry, name, choose_score, (void *)value.ptr, NULL, &outcome);
    case ITEM_JSON:
    case ITEM_BLOOM:
    case ITEM_STRING:
    case ITEM_LIST: break;
    }
    ITEM_UNEXPECTED_TYPE();
}

static int set_element(struct open_key *k, enum item_type type, struct slice name, struct slice value,
                       int64_t expires_at_ms)
{
    struct shown shown;
    if (k->entry->item && shown_find(k, type, name, &shown) && slice_equal(shown.cell.value, value) &&
        shown.cell.expires_at_ms == expires_at_ms)
        return VALUE_OK;
    return shown_set_in(k->entry, type, name, value, expires_at_ms);
}

void shown_set(struct open_key *k, enum item_type type, struct slice name, struct slice value,
               const struct cell *cell)
{
    int result = type == ITEM_STRING ? set_string(k, value, cell)
                 : type == ITEM_LIST ? set_in_list(k, name, value, cell)
                                     : set_element(k, type, name, value, cell->expiry.at_ms);
    k->failed |= result != VALUE_OK;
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

void shown_remove(struct open_key *k, enum item_type type, struct slice name)
{
    struct entry *entry = k->entry;
    struct shown shown;
    switch (type) {
    case ITEM_JSON:
    case ITEM_BLOOM:
    case ITEM_STRING: mutate_key_delete(entry, k->reason); break;
    case ITEM_HASH: remove_field(k, name); break;
    case ITEM_SET: mutate_set_remove(entry, name); break;
    case ITEM_ZSET: mutate_zset_remove(entry, name); break;
    case ITEM_STREAM: mutate_stream_remove(entry, entry_id(name), false); break;
    case ITEM_LIST:
        if (find_in_list(k, name, &shown)) mutate_list_remove(entry, shown.index, 1);
    }
}

/* ---- metadata ---- */

static bool is_plain(enum item_type type, const struct cell *cell)
{
    if (cell->count != 1 || cell->entries[0].kind != CELL_VALUE) return false;
    uint64_t dot = cell->entries[0].dot;
    return type != ITEM_HASH || (cell->expiry.dot == dot && cell->expiry.rank == dot_time(dot));
}

static int set_meta(struct open_key *k, enum item_type type, struct slice name, struct slice meta)
{
    const struct store_env *env = k->crdt->partition->env;
    struct value *value = &k->entry->value;
    switch (type) {
    case ITEM_HASH: return hash_set_meta(value, (struct hash_config[]){mutate_hash_config(env)}, name, meta);
    case ITEM_SET: return set_set_meta(value, (struct set_config[]){mutate_set_config(env)}, name, meta);
    case ITEM_ZSET: return zset_set_meta(value, (struct zset_limits[]){mutate_zset_limits(env)}, name, meta);
    case ITEM_JSON:
    case ITEM_BLOOM:
    case ITEM_STRING:
    case ITEM_LIST:
    case ITEM_STREAM: break;
    }
    ITEM_UNEXPECTED_TYPE();
}

bool shown_annotate(struct open_key *k, enum item_type type, struct slice name, const struct cell *cell)
{
    struct buffer *encoded = &k->crdt->encoded;
    struct slice meta = word_slice(&in_side_table);
    struct shown shown;
    bool fits = cell && is_plain(type, cell);
    CHECK(shown_find(k, type, name, &shown));
    if (fits) {
        meta = word_slice(&cell->entries[0].dot);
    } else if (cell && type != ITEM_STREAM) {
        buffer_clear(encoded);
        cell_write(cell, &shown.cell, encoded);
        fits = !encoded->failed && buffer_len(encoded) <= META_MAX;
        if (fits) meta = buffer_contents(encoded);
    }
    if (meta.len == shown.meta.len)
        memcpy((char *)shown.meta.ptr, meta.ptr, meta.len);
    else
        k->failed |= set_meta(k, type, name, meta) != VALUE_OK;
    if (k->store_leads) k->key.name = item_key(k->entry->item);
    return fits;
}
