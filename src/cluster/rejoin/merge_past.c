/* What was changed when, as far as a log tells: see merge_remember() in merge.h. The entries that are made
 * here say what the partition has, as those of settled values would; only their stamps are later. */
#include "store/replay/apply.h"
#include "store/internal.h"
#include "crdt/merge.h"
#include "cluster/rejoin/recall.h"

struct past {
    struct unsettled *u;
    const struct record *change;
    struct crdt_key *key;
    struct entry entry;
};

/* Of which a change is. */
static uint8_t type_of(enum record_op op)
{
    if (op >= RECORD_STRING_APPEND || (op >= RECORD_STRING_SET && op <= RECORD_STRING_ADD_FLOAT))
        return ITEM_STRING;
    if (op >= RECORD_STREAM_APPEND) return ITEM_STREAM;
    if (op >= RECORD_LIST_INSERT) return ITEM_LIST;
    if (op >= RECORD_ZSET_SET) return ITEM_ZSET;
    if (op >= RECORD_SET_ADD) return ITEM_SET;
    return op >= RECORD_HASH_SET ? ITEM_HASH : CRDT_NO_TYPE;
}

bool merge_is_past(struct slice note)
{
    struct record edit;
    if (record_decode((const uint8_t *)note.ptr, note.len, &edit) <= 0) return false;
    if (recall_kind(&edit) == RECALL_INCREMENT) return edit.args_count == recall_args_count(&edit);
    return recall_kind(&edit) == RECALL_TEXT && record_is_well_formed(&edit);
}

static struct crdt_cell *open_cell(struct past *p, struct slice element)
{
    struct crdt_cell *cell = unsettled_cell(p->u, p->key, element);
    if (cell && !cell_is_blank(cell)) return cell;
    if (!cell) cell = unsettled_add_cell(p->u, p->key, element);
    cell->written = cell->is_stored = cell->was_used = entry_has_element(&p->entry, element);
    cell->stamp = STAMP_SETTLED;
    return cell;
}

static void remember_write(struct past *p, struct slice element)
{
    const struct stamp_seen seen = {p->change->stamp, p->change->seen};
    struct crdt_cell *cell = open_cell(p, element);
    bool is_there = cell->written;
    old_cell_write(p->u, cell, &seen);
    cell->written = is_there;
}

static void remember_edit(struct past *p, struct slice element)
{
    struct reply note = {0};
    struct record edit = *p->change;
    if (!entry_has_element(&p->entry, element)) return;
    struct crdt_cell *cell = open_cell(p, element);
    if (edit.stamp <= cell_last(p->u, cell)) return; /* it is recalled twice */
    edit.key = SLICE("");
    recall_put(&note, &edit);
    if (!note.failed && reply_len(&note) <= unsettled_largest(p->u)) {
        if (cell->is_stored) merge_keep_value(p->u, &p->entry, cell);
        memcpy(old_cell_add(p->u, cell, edit.stamp, NOTE_PAST, reply_len(&note)), note.begin,
               reply_len(&note));
    }
    reply_free(&note);
}

/* Without a cell the value is as good as settled. */
static void forget_cell(struct past *p, struct crdt_cell *cell)
{
    const struct stamp_seen seen = {p->change->stamp, p->change->seen};
    cell_take_edits(p->u, cell, &seen);
    if (!cell_has_edits(p->u, cell) && stamp_was_seen(&seen, cell->stamp)) unsettled_drop_cell(p->u, cell);
}

static void remember_deadline(struct past *p, int64_t deadline_ms)
{
    p->key->deadline_from = p->change->stamp;
    if (!p->entry.item) p->key->deadline.ms = deadline_ms;
}

static void remember_clear(struct past *p)
{
    for (struct crdt_cell *cell = cell_first(p->u, p->key), *next; cell; cell = next) {
        next = cell_next(p->u, cell);
        forget_cell(p, cell);
    }
    p->key->deleted = p->change->stamp;
    if (p->change->op != RECORD_KEY_DELETE) remember_deadline(p, recall_deadline_ms(p->change));
}

static void remember_in_value(struct past *p)
{
    const struct record *change = p->change;
    struct slice element = recall_element(change).ptr ? change->args[0] : SLICE("");
    p->key->newest = stamp_later(p->key->newest, change->stamp);
    switch (change->op) {
    case RECORD_STRING_SET:
        p->key->deadline_from = change->stamp;
        remember_write(p, element);
        return;
    case RECORD_HASH_SET:
    case RECORD_SET_ADD:
    case RECORD_ZSET_SET:
    case RECORD_STREAM_APPEND: remember_write(p, change->args[0]); return;
    case RECORD_HASH_REMOVE:
    case RECORD_ZSET_REMOVE: {
        struct crdt_cell *cell = unsettled_cell(p->u, p->key, element);
        if (cell && cell->notes) forget_cell(p, cell);
        return;
    }
    default:
        if (recall_kind(change) == RECALL_INCREMENT || recall_kind(change) == RECALL_TEXT)
            remember_edit(p, element);
    }
}

static void open_key(struct past *p, const struct key *name)
{
    if (p->key) {
        if (key_is_brief(p->key)) p->key = unsettled_widen(p->u, p->key);
        return;
    }
    p->key = unsettled_add_key(p->u, name->db, name->name, name->hash, KEY_WIDE);
    if (!p->entry.item) return;
    p->key->type = (uint8_t)item_type(p->entry.item);
    p->key->newest = p->key->deadline_from = STAMP_SETTLED;
    p->key->deadline.ms = item_deadline(p->entry.item);
}

static void remember_of_key(struct past *p, const struct key *name)
{
    const struct record *change = p->change;
    uint8_t type = type_of(change->op);
    bool fits = p->entry.item && item_type(p->entry.item) == type;
    if (fits && change->op == RECORD_STRING_SET && (!p->key || key_is_brief(p->key))) {
        const struct recent_set set = {name->name, change->stamp, item_deadline(p->entry.item), name->db,
                                       type};
        unsettled_set_brief(p->u, p->key, &set, name->hash);
        return;
    }
    open_key(p, name);
    unsettled_note_key(p->u, p->key, change->stamp);
    if (change->op == RECORD_KEY_EXPIRE)
        remember_deadline(p, recall_deadline_ms(change));
    else if (type == ITEM_LIST) /* who has pushed which element is not known: see merge_list.h */
        p->key->clash = change->stamp;
    else if (fits)
        remember_in_value(p);
    else if (recall_kind(change) == RECALL_CLEAR)
        remember_clear(p);
}

void merge_remember(struct merge *m, const struct record *change, uint64_t last)
{
    struct past p = {.u = &m->unsettled, .change = change};
    struct store_env *env = m->partition->env;
    const struct key name = recall_key_of(m, change);
    if (change->stamp <= STAMP_SETTLED || change->stamp > merge_heard(m, stamp_replica(change->stamp)))
        return;
    if (change->op == RECORD_FLUSH) {
        const struct crdt_note *newest = crdt_at(p.u, m->flushes);
        if (!newest || newest->stamp < change->stamp)
            note_add(p.u, &m->flushes, change->stamp, NOTE_FLUSH, (struct slice){(const char *)&name.db, 1});
        return;
    }
    p.key = unsettled_key(p.u, name.db, name.name, name.hash);
    if (p.key && (key_last(p.key) > last || (!key_is_brief(p.key) && key_is_hidden(p.key)))) return;
    bool paused = env->expiry_paused;
    env->expiry_paused = true;
    entry_find(&p.entry, m->partition, &name);
    remember_of_key(&p, &name);
    env->expiry_paused = paused;
}
