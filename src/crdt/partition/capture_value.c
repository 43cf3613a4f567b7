/* Records of strings, hash fields, and members of sets and sorted sets become changes. See capture.c. */
#include "crdt/partition/internal.h"

#include "base/mutant.h"
#include "crdt/lattice/edit.h"
#include "crdt/partition/queue/queue.h"

/* The change in the making. */
struct writing {
    struct open_key *k;
    struct change change;
    struct cell mine; /* as it was before the mutator */
    struct cell left;
    struct shown shown;
    bool is_new_element; /* the stash says that it was not in its collection */
};

static void read_old_cell(struct writing *w)
{
    struct open_key *k = w->k;
    const struct stash *stash = &k->crdt->stash;
    enum item_type type = w->change.type;
    if (!capture_has_stash(k->crdt, &k->key, STASH_CELL, w->change.name)) {
        cells_get(k, type, w->change.name, &w->mine, &w->shown);
        return;
    }
    k->failed |= stash->bytes.failed;
    w->is_new_element = type != ITEM_STRING && stash->meta_len == 0;
    w->shown.cell = (struct cell_shown){buffer_contents(&stash->bytes), stash->expires_at_ms};
    if (stash->has_base) w->shown.cell.value = side_get_base(k->crdt);
    w->shown.meta = (struct slice){(const char *)stash->meta, stash->meta_len};
    if (type == ITEM_STRING)
        cell_decode(&w->mine, (struct slice){(const char *)k->own, k->own_len}, &w->shown.cell);
    else if (stash->meta_len)
        shown_read(&w->mine, type, &w->shown);
    if (w->mine.count == 0) cells_get_hidden(k, type, w->change.name, &w->mine);
}

/* A new key's change is joined like a removal of the whole key, after which the cell has to be read again. */
static void finish(struct writing *w)
{
    struct open_key *k = w->k;
    capture_begin(k, &w->change);
    bool is_intact = w->change.scope != CHANGE_KEY && !cells_has_other_types(k, w->change.type);
    if (w->change.scope == CHANGE_CELLS) cell_take_sums(&w->mine, w->change.dot, &w->left);
    if (!is_intact && w->change.scope != CHANGE_KEY) cell_keep_payloads(&w->mine);
    k->failed |= w->left.failed;
    capture_change(k, &w->change, w->change.scope == CHANGE_KEY ? NULL : &w->mine);
}

static void add_value(struct writing *w, struct slice value)
{
    cell_add(&w->left, &(struct cell_entry){.kind = CELL_VALUE, .dot = w->change.dot, .value = value});
}

static struct expiry new_expiry(const struct writing *w, int64_t at_ms)
{
    return (struct expiry){dot_time(w->change.dot), w->change.dot, at_ms};
}

/* ---- strings ---- */

static void replace_string(struct writing *w, struct slice value)
{
    capture_spill(w->k);
    add_value(w, value);
    w->change.scope = CHANGE_KEY;
    capture_change(w->k, &w->change, NULL);
}

static struct edit edit_of(const struct record *record)
{
    struct edit edit = {.offset = (uint64_t)record_arg_int(record, 0), .bytes = record->args[1]};
    switch (record->op) {
    case RECORD_STRING_JOIN: return (struct edit){.kind = EDIT_UNION, .bytes = record->args[0]};
    case RECORD_STRING_APPEND: edit.kind = EDIT_APPEND; break;
    case RECORD_STRING_WRITE: edit.kind = EDIT_WRITE; break;
    default: edit.kind = EDIT_BITS; edit.mask = record->args[2];
    }
    if (MUTANT(setbit_writes_byte) && edit.kind == EDIT_BITS) edit.kind = EDIT_WRITE;
    if (MUTANT(append_keeps_offset) && edit.kind == EDIT_APPEND) edit.kind = EDIT_WRITE;
    return edit;
}

/* Costs what the edit does, however long the string is. */
static void append_edit(struct writing *w)
{
    struct open_key *k = w->k;
    w->change.db = k->key.db;
    w->change.key = k->key.name;
    w->change.expiry = k->expiry;
    change_prepare(k->crdt, &w->change);
    edits_add_newest(k, &w->left.entries[0]);
    if (k->note.is_behind) queue_note(k, w->change.dot);
    change_emit(k->crdt, w->change.dot);
}

/* An edit of a counter is a write of the result, since sums lie on top of edits. */
static void edit_string(struct writing *w, const struct record *record)
{
    struct open_key *k = w->k;
    struct edit edit = edit_of(record);
    struct buffer payload = {0};
    bool is_appended = k->note.text_tip && !k->is_new && !cells_has_other_types(k, ITEM_STRING);
    if (!is_appended) read_old_cell(w);
    if (!k->is_new && cell_has_kind(&w->mine, CELL_SUM)) {
        replace_string(w, entry_string(k->entry, k->digits));
        return;
    }
    edit_write(&edit, &payload);
    k->failed |= payload.failed;
    cell_add(&w->left, &(struct cell_entry){
                           .kind = CELL_EDIT, .dot = w->change.dot, .value = buffer_contents(&payload)});
    w->change.scope = CHANGE_ADDS;
    if (is_appended)
        append_edit(w);
    else
        finish(w);
    buffer_free(&payload);
}

/* ---- counters ---- */

/* A run of an earlier start goes on only when no member can have more of it. */
bool capture_may_continue(const struct open_key *k, uint64_t run, uint64_t dot)
{
    const struct crdt *crdt = k->crdt;
    unsigned self = dot_node(crdt->origins, crdt->node->self);
    /* The gap may hide a later, evicted total of this run, so begin a new run. */
    if (k->note.is_behind && vector_covers(&crdt->missing.all, dot)) return MUTANT(run_goes_on_in_gap);
    if (dot_alias(dot) == crdt->self) return true;
    if (dot_node(crdt->origins, run) != self || atomic_load(&crdt->node->has_new_member_table)) return false;
    return !(crdt->members & ~(UINT64_C(1) << self) & ~atomic_load(&crdt->node->caught_up_with));
}

static const struct cell_entry *find_own_sum(const struct writing *w)
{
    for (uint32_t i = w->mine.count; i-- > 0;)
        if (w->mine.entries[i].kind == CELL_SUM &&
            capture_may_continue(w->k, w->mine.entries[i].run, w->mine.entries[i].dot) &&
            !show_is_outdone(&w->mine, i))
            return &w->mine.entries[i];
    return NULL;
}

/* The total that all nodes will compute, once they have this SUM and nothing that is concurrent with it. */
static uint64_t basis_with(struct writing *w, const struct cell_entry *sum, bool begins)
{
    struct crdt *crdt = w->k->crdt;
    struct cell after;
    cell_init(&after, crdt->origins);
    for (uint32_t i = 0; !begins && i < w->mine.count; i++)
        if (w->mine.entries[i].kind != CELL_SUM || w->mine.entries[i].run != sum->run)
            cell_add(&after, &w->mine.entries[i]);
    cell_add(&after, sum);
    uint64_t basis = show_basis(&after, cell_type_of(w->change.type)->show_as, &crdt->text);
    w->k->failed |= after.failed;
    cell_free(&after);
    return basis;
}

/* `result` is empty for an integer increment. */
static void add_to_counter(struct writing *w, struct amount delta, struct slice result, int64_t integer)
{
    struct crdt *crdt = w->k->crdt;
    char digits[NUMBER_I64_MAX + 1];
    read_old_cell(w);
    /* A field that was not in its hash had expired, if its cell has a value. */
    bool begins = w->k->is_new || !show_newest_dot(&w->mine) ||
                  (w->mine.expiry.at_ms != EXPIRY_NONE && w->is_new_element);
    const struct cell_entry *own = begins ? NULL : find_own_sum(w);
    struct cell_entry sum = {.kind = CELL_SUM, .dot = w->change.dot, .value = result};
    sum.run = own ? own->run : sum.dot;
    sum.amount = own ? amount_add(own->amount, delta) : delta;
    if (result.len == 0 && !begins && !show_is_integer(&w->mine, &crdt->text))
        sum.value = (struct slice){digits, number_format_i64(digits, integer)};
    if (sum.value.len) sum.basis = basis_with(w, &sum, begins);
    cell_add(&w->left, &sum);
    w->change.scope = begins ? CHANGE_CELLS : CHANGE_RUNS;
    if (cell_type_of(w->change.type)->has_element_ttls)
        w->left.expiry = begins ? capture_cleared_expiry(crdt, w->mine.expiry, sum.dot) : w->mine.expiry;
    finish(w);
}

static struct amount real_of(struct slice text)
{
    long double real = 0;
    number_parse_long_double(text.ptr, text.len, &real);
    return amount_of_real(real);
}

static void add_record_to_counter(struct writing *w, const struct record *record, int first)
{
    double score;
    if (record->op == RECORD_ZSET_ADD) {
        memcpy(&score, record->args[1].ptr, sizeof score);
        add_to_counter(w, amount_of_real(score), record->args[2], 0);
    } else if (record->op == RECORD_STRING_ADD || record->op == RECORD_HASH_ADD) {
        add_to_counter(w, amount_of_integer(record_arg_int(record, first)), SLICE(""),
                       record_arg_int(record, first + 1));
    } else {
        add_to_counter(w, real_of(record->args[first]), record->args[first + 1], 0);
    }
}

/* ---- elements ---- */

static void write_element(struct writing *w, const struct record *record)
{
    read_old_cell(w);
    if (cell_type_of(w->change.type)->has_element_ttls) w->left.expiry = w->mine.expiry;
    switch (record->op) {
    case RECORD_HASH_SET:
        add_value(w, record->args[1]);
        w->left.expiry = new_expiry(w, record_arg_int(record, 2));
        break;
    case RECORD_HASH_EXPIRE:
        w->change.scope = CHANGE_ADDS;
        w->left.expiry = new_expiry(w, record_arg_int(record, 1));
        break;
    case RECORD_SET_ADD: add_value(w, SLICE("")); break;
    case RECORD_ZSET_SET: add_value(w, record->args[1]); break;
    default: break; /* a removal */
    }
    finish(w);
}

void capture_value(struct open_key *k, const struct record *record)
{
    struct writing w = {.k = k};
    enum item_type type = item_type(k->entry->item);
    cell_init(&w.mine, k->crdt->origins);
    cell_init(&w.left, k->crdt->origins);
    w.change = (struct change){.dot = crdt_next_dot(k->crdt),
                               .scope = CHANGE_CELLS,
                               .type = type,
                               .name = type == ITEM_STRING ? SLICE("") : record->args[0],
                               .cell = &w.left};
    switch (record->op) {
    case RECORD_STRING_SET:
        w.change.expiry = new_expiry(&w, record_arg_int(record, 1));
        replace_string(&w, record->args[0]);
        break;
    case RECORD_STRING_ADD:
    case RECORD_STRING_ADD_FLOAT: add_record_to_counter(&w, record, 0); break;
    case RECORD_HASH_ADD:
    case RECORD_HASH_ADD_FLOAT:
    case RECORD_ZSET_ADD: add_record_to_counter(&w, record, 1); break;
    default:
        if (type == ITEM_STRING)
            edit_string(&w, record);
        else
            write_element(&w, record);
    }
    cell_free(&w.mine);
    cell_free(&w.left);
}
