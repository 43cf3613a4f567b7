/* See fold.h. */
#include "sim/oracle/fold.h"

#include <math.h>
#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "base/number.h"

enum act { ACT_NONE, ACT_SET, ACT_ADD, ACT_EDIT, ACT_REMOVE, ACT_DELETE };
enum list_act { LIST_NONE, LIST_INSERT, LIST_SET, LIST_REMOVE };
enum amount { AMOUNT_INTEGER, AMOUNT_REAL, AMOUNT_SCORE };

/* With `bytes` behind it, to which the slices refer. */
struct change {
    uint64_t stamp, deadline_from; /* who has set the deadline that it has or knows; 0: nobody */
    struct slice seen, key, cell, value;
    int64_t deadline_ms;
    uint16_t partition;
    uint8_t db;
    enum act act;
    enum fold_type type;
    enum amount amount;
    enum list_act list;
    int64_t index, elements, len; /* of a list: where, how many, and how long it was for its maker, or -1 */
    bool is_flush, clears, is_open, is_gone;
    bool is_of_group; /* of a stream: it decides about the key's type, no more */
    char bytes[];
};

struct fold {
    struct change **changes;
    size_t count, room;
    uint64_t newest[FOLD_REPLICAS][FOLD_PARTITIONS];
    /* while it folds */
    struct fold_cell *cells;
    size_t cells_room;
    char **texts; /* of sums */
    size_t text_count, text_room;
};

struct fold *fold_create(void)
{
    struct fold *fold = calloc(1, sizeof *fold);
    CHECK(fold);
    return fold;
}

void fold_free(struct fold *fold)
{
    if (!fold) return;
    for (size_t i = 0; i < fold->count; i++) free(fold->changes[i]);
    free(fold->changes);
    free(fold->cells);
    free(fold->texts);
    free(fold);
}

static void *grow(void *items, size_t *room, size_t count, size_t size)
{
    if (count < *room) return items;
    *room = *room * 2 + 64;
    items = realloc(items, *room * size);
    CHECK(items);
    return items;
}

/* ---- changes ---- */

static struct slice keep(char **at, struct slice bytes)
{
    struct slice kept = {*at, bytes.len};
    if (bytes.len) memcpy(*at, bytes.ptr, bytes.len);
    *at += bytes.len;
    return kept;
}

static void write_of(struct change *c, enum act act, enum fold_type type, struct slice cell, struct slice value)
{
    c->act = act;
    c->type = type;
    c->cell = cell;
    c->value = value;
}

static void understand_list(struct change *c, const struct record *r)
{
    c->list = r->op == RECORD_LIST_INSERT ? LIST_INSERT : r->op == RECORD_LIST_SET ? LIST_SET : LIST_REMOVE;
    c->index = record_arg_int(r, 0);
    c->elements = r->op == RECORD_LIST_REMOVE ? record_arg_int(r, 1) : 1;
    c->len = r->args_count > 2 ? record_arg_int(r, 2) : -1;
}

static void understand(struct change *c, const struct record *r)
{
    const struct slice none = SLICE("");
    c->clears = (r->flags & RECORD_CREATES) && !(r->flags & RECORD_PART);
    switch ((enum record_op)r->op) {
    case RECORD_KEY_EXPIRE:
    case RECORD_MESSAGE: return;
    case RECORD_FLUSH: c->is_flush = true; /* fall through */
    case RECORD_KEY_DELETE: c->act = ACT_DELETE; /* fall through */
    case RECORD_KEY_STORE:
        CHECK(r->op != RECORD_KEY_STORE || !r->args[0].len); /* its elements follow */
        c->clears = true;
        return;
    case RECORD_STRING_SET:
        c->clears = true;
        write_of(c, ACT_SET, FOLD_STRING, none, r->args[0]);
        return;
    case RECORD_STRING_ADD: write_of(c, ACT_ADD, FOLD_STRING, none, r->args[0]); return;
    case RECORD_STRING_ADD_FLOAT:
        write_of(c, ACT_ADD, FOLD_STRING, none, r->args[0]);
        c->amount = AMOUNT_REAL;
        return;
    case RECORD_STRING_APPEND:
    case RECORD_STRING_WRITE:
    case RECORD_STRING_BITS:
    case RECORD_STRING_JOIN:
        write_of(c, ACT_EDIT, FOLD_STRING, none, none);
        return;
    case RECORD_HASH_EXPIRE: c->is_open = true; return;
    case RECORD_LIST_INSERT:
    case RECORD_LIST_SET:
        write_of(c, ACT_SET, FOLD_LIST, none, r->args[1]);
        understand_list(c, r);
        return;
    case RECORD_LIST_REMOVE:
        write_of(c, ACT_REMOVE, FOLD_LIST, none, none);
        understand_list(c, r);
        return;
    case RECORD_HASH_SET:
        c->is_open = record_arg_int(r, 2) != INT64_MIN;
        write_of(c, ACT_SET, FOLD_HASH, r->args[0], r->args[1]);
        return;
    case RECORD_HASH_ADD: write_of(c, ACT_ADD, FOLD_HASH, r->args[0], r->args[1]); return;
    case RECORD_HASH_ADD_FLOAT:
        write_of(c, ACT_ADD, FOLD_HASH, r->args[0], r->args[1]);
        c->amount = AMOUNT_REAL;
        return;
    case RECORD_HASH_REMOVE: write_of(c, ACT_REMOVE, FOLD_HASH, r->args[0], none); return;
    case RECORD_SET_ADD: write_of(c, ACT_SET, FOLD_SET, r->args[0], none); return;
    case RECORD_SET_REMOVE: write_of(c, ACT_REMOVE, FOLD_SET, r->args[0], none); return;
    case RECORD_ZSET_SET: write_of(c, ACT_SET, FOLD_ZSET, r->args[0], r->args[1]); return;
    case RECORD_ZSET_ADD:
        write_of(c, ACT_ADD, FOLD_ZSET, r->args[0], r->args[1]);
        c->amount = AMOUNT_SCORE;
        return;
    case RECORD_STREAM_APPEND: write_of(c, ACT_SET, FOLD_STREAM, r->args[0], r->args[1]); return;
    case RECORD_STREAM_REMOVE: write_of(c, ACT_REMOVE, FOLD_STREAM, r->args[0], none); return;
    case RECORD_STREAM_SET: /* an ID without an entry */
        write_of(c, ACT_SET, FOLD_STREAM, (struct slice){r->args[0].ptr, FOLD_ID_BYTES}, none);
        c->is_gone = true;
        return;
    case RECORD_GROUP_SET:
    case RECORD_GROUP_DELIVER:
    case RECORD_GROUP_SETTLE:
        write_of(c, ACT_SET, FOLD_STREAM, none, none);
        c->is_of_group = true;
        return;
    case RECORD_GROUP_REMOVE:
    case RECORD_CONSUMER_REMOVE: return;
    case RECORD_ZSET_REMOVE: write_of(c, ACT_REMOVE, FOLD_ZSET, r->args[0], none); return;
    default: CHECK(!"a change that merges");
    }
}

bool fold_add(struct fold *fold, const struct record *record, uint8_t db)
{
    uint64_t *newest = &fold->newest[fold_maker(record->stamp)][record->partition];
    if (record->stamp <= *newest) return false;
    *newest = record->stamp;
    struct change read = {.stamp = record->stamp, .partition = record->partition, .db = db};
    understand(&read, record);
    read.deadline_from = record->flags & RECORD_DEADLINE ? record->deadline_from : 0;
    read.deadline_ms = record->deadline_ms;
    size_t bytes = record->seen.len + record->key.len + read.cell.len + read.value.len;
    struct change *change = malloc(sizeof *change + bytes);
    CHECK(change);
    *change = read;
    char *at = change->bytes;
    change->seen = keep(&at, record->seen);
    change->key = keep(&at, record->key);
    change->cell = keep(&at, read.cell);
    change->value = keep(&at, read.value);
    fold->changes = grow(fold->changes, &fold->room, fold->count, sizeof(struct change *));
    fold->changes[fold->count++] = change;
    return true;
}

void fold_lose(struct fold *fold, uint16_t replica, const uint64_t kept[FOLD_PARTITIONS])
{
    size_t left = 0;
    for (size_t i = 0; i < fold->count; i++) {
        struct change *c = fold->changes[i];
        if (fold_maker(c->stamp) == replica && c->stamp > kept[c->partition])
            free(c);
        else
            fold->changes[left++] = c;
    }
    fold->count = left;
}

void fold_forget(struct fold *fold, uint16_t replica, const uint64_t kept[FOLD_PARTITIONS])
{
    for (int p = 0; p < FOLD_PARTITIONS; p++)
        if (fold->newest[replica][p] > kept[p]) fold->newest[replica][p] = kept[p];
}

uint64_t fold_newest(const struct fold *fold, uint16_t replica, uint16_t partition)
{
    return fold->newest[replica][partition];
}

/* ---- who has seen what ---- */

/* Some changes together have seen all up to here of each replica. */
struct sight {
    uint64_t up_to[FOLD_REPLICAS];
};

static void see(struct sight *sight, const struct change *c)
{
    uint64_t *own = &sight->up_to[fold_maker(c->stamp)];
    if (*own < c->stamp - 1) *own = c->stamp - 1;
    for (size_t at = 0; at + sizeof(uint64_t) <= c->seen.len; at += sizeof(uint64_t)) {
        uint64_t stamp;
        memcpy(&stamp, c->seen.ptr + at, sizeof stamp);
        uint64_t *other = &sight->up_to[fold_maker(stamp)];
        if (fold_maker(stamp) != fold_maker(c->stamp) && *other < stamp) *other = stamp;
    }
}

static bool has_seen(const struct sight *sight, const struct change *c)
{
    return c->stamp <= sight->up_to[fold_maker(c->stamp)];
}

/* ---- one cell ---- */

static int64_t sum_within(int64_t a, int64_t b)
{
    __int128 sum = (__int128)a + b;
    return sum > INT64_MAX ? INT64_MAX : sum < INT64_MIN ? INT64_MIN : (int64_t)sum;
}

static struct slice keep_text(struct fold *fold, const char *text, size_t len)
{
    char *kept = malloc(len + 1);
    CHECK(kept);
    memcpy(kept, text, len);
    fold->texts = grow(fold->texts, &fold->text_room, fold->text_count, sizeof(char *));
    fold->texts[fold->text_count++] = kept;
    return (struct slice){kept, len};
}

/* A number that is added to what is text by now does nothing. */
static struct slice add_number(struct fold *fold, struct slice before, const struct change *add)
{
    char text[NUMBER_LONG_DOUBLE_MAX];
    int64_t whole, more = 0;
    long double real, real_more = 0;
    bool is_whole = number_parse_i64(before.ptr, before.len, &whole);
    if (!is_whole && !number_parse_long_double(before.ptr, before.len, &real)) return before;
    if (add->amount == AMOUNT_INTEGER) {
        memcpy(&more, add->value.ptr, sizeof more);
        if (is_whole) return keep_text(fold, text, number_format_i64(text, sum_within(whole, more)));
        real_more = (long double)more;
    } else {
        number_parse_long_double(add->value.ptr, add->value.len, &real_more);
    }
    if (is_whole) real = (long double)whole;
    if (isfinite(real + real_more)) real += real_more;
    return keep_text(fold, text, number_format_long_double(text, real));
}

static double score_of(struct slice bytes)
{
    double score;
    CHECK(bytes.len == sizeof score);
    memcpy(&score, bytes.ptr, sizeof score);
    return score;
}

static void add(struct fold *fold, struct fold_cell *cell, const struct change *c)
{
    if (c->type != FOLD_ZSET) {
        cell->value = add_number(fold, cell->value, c);
        return;
    }
    double sum = cell->score + score_of(c->value);
    if (!isnan(sum)) cell->score = sum;
}

/* Was its newest write made since the key was cleared last? */
static bool was_there(struct change **changes, size_t count, const struct sight *cleared, uint64_t clash)
{
    uint64_t newest = 0, over = clash;
    for (size_t i = 0; i < count; i++) {
        if (changes[i]->act != ACT_SET) continue;
        newest = changes[i]->stamp;
        if (has_seen(cleared, changes[i]) && newest > over) over = newest;
    }
    return newest > over;
}

/* What concerns a cell, by stamp. `cleared`: what the key's clearing changes have seen; nothing up to `gone` is left.
 * False: the cell is not there. */
static bool fold_cell(struct fold *fold, struct change **changes, size_t count, const struct sight *cleared,
                      uint64_t gone, uint64_t clash, struct fold_cell *cell)
{
    struct sight removed = *cleared;
    for (size_t i = 0; i < count; i++)
        if (changes[i]->act == ACT_REMOVE) see(&removed, changes[i]);
    struct sight replaced = removed;
    const struct change *newest = NULL;
    for (size_t i = 0; i < count; i++) {
        if (changes[i]->act == ACT_SET) see(&replaced, changes[i]);
        if (changes[i]->act != ACT_REMOVE && has_seen(&removed, changes[i]) && changes[i]->stamp > gone)
            gone = changes[i]->stamp;
    }
    for (size_t i = 0; i < count; i++)
        if (changes[i]->act == ACT_SET && changes[i]->stamp > gone && changes[i]->stamp > clash) newest = changes[i];
    bool exists = newest;
    *cell = (struct fold_cell){.name = changes[0]->cell, .value = newest ? newest->value : SLICE("0")};
    if (changes[0]->type == FOLD_STREAM) {
        cell->is_gone = !newest || newest->is_gone;
        return was_there(changes, count, cleared, clash);
    }
    if (newest && newest->type == FOLD_ZSET) cell->score = score_of(newest->value);
    for (size_t i = 0; i < count; i++) {
        if (changes[i]->act != ACT_ADD || changes[i]->stamp <= clash || has_seen(&replaced, changes[i])) continue;
        add(fold, cell, changes[i]);
        exists = true;
    }
    return exists;
}

/* ---- lists ---- */

/* It stands where it was put: at the left, where the newest is the first, at the right, where it is the last, or behind
 * another one, where the newest comes first, too. */
struct element {
    const struct element *parent;
    const struct change *pushed, *written;
    const struct change **removals; /* of those who saw it */
    size_t depth, removal_count, removal_room;
    bool is_left;
};

struct list {
    struct element **items; /* also those that were removed, in their order */
    struct element **seen;  /* by the maker of a change */
    size_t count, room, seen_count, seen_room;
};

static int compare_elements(const struct element *a, const struct element *b)
{
    int deeper = (a->depth > b->depth) - (a->depth < b->depth);
    while (a->depth > b->depth) a = a->parent;
    while (b->depth > a->depth) b = b->parent;
    if (a == b) return deeper;
    for (; a->parent != b->parent; b = b->parent) a = a->parent;
    if (!a->parent && a->is_left != b->is_left) return a->is_left ? -1 : 1;
    bool newest_first = a->parent || a->is_left;
    return (a->pushed->stamp > b->pushed->stamp) == newest_first ? -1 : 1;
}

/* Those that were there for who had seen this; NULL: in the end. */
static void look_at_list(struct list *list, const struct sight *sight)
{
    list->seen_count = 0;
    for (size_t i = 0; i < list->count; i++) {
        struct element *e = list->items[i];
        bool exists = !sight || has_seen(sight, e->pushed);
        for (size_t r = 0; r < e->removal_count && exists; r++) exists = sight && !has_seen(sight, e->removals[r]);
        if (!exists) continue;
        list->seen = grow(list->seen, &list->seen_room, list->seen_count, sizeof(struct element *));
        list->seen[list->seen_count++] = e;
    }
}

static void remove_element(struct element *e, const struct change *c)
{
    e->removals = grow(e->removals, &e->removal_room, e->removal_count, sizeof(struct change *));
    e->removals[e->removal_count++] = c;
}

static void insert_element(struct list *list, const struct change *c)
{
    struct element *e = calloc(1, sizeof *e);
    size_t at = list->count;
    CHECK(e);
    e->pushed = e->written = c;
    e->is_left = c->index == 0;
    if (c->index > 0) {
        e->parent = list->seen[c->index - 1];
        e->depth = e->parent->depth + 1;
    }
    list->items = grow(list->items, &list->room, list->count, sizeof(struct element *));
    for (; at > 0 && compare_elements(e, list->items[at - 1]) < 0; at--) list->items[at] = list->items[at - 1];
    list->items[at] = e;
    list->count++;
}

static void change_list(struct list *list, const struct change *c)
{
    struct sight sight = {0};
    if (c->list == LIST_NONE && !c->clears && !c->is_flush) return;
    see(&sight, c);
    if (c->clears || c->len >= 0) look_at_list(list, &sight);
    for (size_t i = 0; c->clears && i < list->seen_count; i++) remove_element(list->seen[i], c);
    if (c->len >= 0 && (size_t)c->len != list->seen_count) return; /* some of what its maker saw is lost, with him */
    if (c->list == LIST_INSERT) insert_element(list, c);
    if (c->list == LIST_SET) list->seen[c->index]->written = c;
    for (int64_t i = 0; c->list == LIST_REMOVE && i < c->elements; i++) remove_element(list->seen[c->index + i], c);
}

/* `changes` and `flushes` by stamp. Its elements become the cells. */
static size_t fold_list(struct fold *fold, struct change **changes, size_t count, struct change **flushes,
                        size_t flush_count)
{
    struct list list = {0};
    for (size_t i = 0, f = 0; i < count || f < flush_count;) {
        if (f < flush_count && (flushes[f]->partition != changes[0]->partition || flushes[f]->db != changes[0]->db)) {
            f++;
            continue;
        }
        bool is_flush = f < flush_count && (i == count || flushes[f]->stamp < changes[i]->stamp);
        change_list(&list, is_flush ? flushes[f++] : changes[i++]);
    }
    look_at_list(&list, NULL);
    for (size_t i = 0; i < list.seen_count; i++) {
        fold->cells = grow(fold->cells, &fold->cells_room, i, sizeof *fold->cells);
        fold->cells[i] = (struct fold_cell){.value = list.seen[i]->written->value};
    }
    for (size_t i = 0; i < list.count; i++) {
        free(list.items[i]->removals);
        free(list.items[i]);
    }
    free(list.items);
    free(list.seen);
    return list.seen_count;
}

/* ---- one key ---- */

static int compare_slices(struct slice a, struct slice b)
{
    int order = memcmp(a.ptr, b.ptr, a.len < b.len ? a.len : b.len);
    return order ? order : (a.len > b.len) - (a.len < b.len);
}

static int by_cell(const void *left, const void *right)
{
    const struct change *a = *(struct change *const *)left, *b = *(struct change *const *)right;
    int order = compare_slices(a->cell, b->cell);
    return order ? order : (a->stamp > b->stamp) - (a->stamp < b->stamp);
}

static int by_key(const void *left, const void *right)
{
    const struct change *a = *(struct change *const *)left, *b = *(struct change *const *)right;
    if (a->is_flush != b->is_flush) return a->is_flush - b->is_flush;
    if (a->db != b->db) return a->db < b->db ? -1 : 1;
    int order = compare_slices(a->key, b->key);
    return order ? order : (a->stamp > b->stamp) - (a->stamp < b->stamp);
}

static bool is_write(const struct change *c)
{
    return c->act == ACT_SET || c->act == ACT_ADD || c->act == ACT_EDIT;
}

/* What the whole key has been through. */
struct past {
    struct sight cleared;
    uint64_t newest, clash, deleted, deadline_from;
    enum fold_type type;
    int64_t deadline_ms;
};

static void look_back(struct past *past, struct change **changes, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        const struct change *c = changes[i];
        if (c->clears) see(&past->cleared, c);
        if (c->act == ACT_DELETE && c->stamp > past->deleted) past->deleted = c->stamp;
        if (c->deadline_from > past->deadline_from) { /* its own, or it has seen one that is lost */
            past->deadline_from = c->deadline_from;
            past->deadline_ms = c->deadline_ms;
        }
        if (!is_write(c)) continue;
        past->newest = c->stamp;
        past->type = c->type;
    }
    for (size_t i = 0; i < count; i++)
        if (is_write(changes[i]) && changes[i]->type != past->type) past->clash = changes[i]->stamp;
}

/* Edits of text count, or a field had a deadline. */
static bool is_open(struct change **changes, size_t count)
{
    bool is_edited = false;
    for (size_t i = 0; i < count; i++) {
        const struct change *c = changes[i];
        if (c->is_open) return true;
        if (c->act == ACT_DELETE || (c->act == ACT_SET && c->type == FOLD_STRING)) is_edited = false;
        is_edited |= c->act == ACT_EDIT;
    }
    return is_edited;
}

static void fold_one(struct fold *fold, struct change **changes, size_t count, struct change **flushes,
                     size_t flush_count, fold_tell *tell, void *context)
{
    struct past past = {.deadline_ms = INT64_MIN};
    if (is_open(changes, count)) {
        tell(context, &(struct fold_key){.db = changes[0]->db, .name = changes[0]->key, .is_open = true});
        return;
    }
    look_back(&past, changes, count);
    if (!past.newest) return;
    for (size_t i = 0; i < flush_count; i++) {
        if (flushes[i]->partition != changes[0]->partition || flushes[i]->db != changes[0]->db) continue;
        see(&past.cleared, flushes[i]);
        if (flushes[i]->stamp > past.deleted) past.deleted = flushes[i]->stamp;
    }
    struct fold_key key = {
        .db = changes[0]->db, .type = past.type, .name = changes[0]->key, .deadline_ms = past.deadline_ms};
    size_t of_type = 0;
    if (past.type == FOLD_LIST) {
        key.count = fold_list(fold, changes, count, flushes, flush_count);
        key.cells = fold->cells;
        if (key.count) tell(context, &key);
        return;
    }
    for (size_t i = 0; i < count; i++)
        if (changes[i]->type == past.type && !changes[i]->is_of_group && (is_write(changes[i]) || changes[i]->act == ACT_REMOVE))
            changes[of_type++] = changes[i]; /* the others are needed no more */
    qsort(changes, of_type, sizeof(struct change *), by_cell);
    for (size_t i = 0, end; i < of_type; i = end) {
        for (end = i + 1; end < of_type && compare_slices(changes[i]->cell, changes[end]->cell) == 0;) end++;
        fold->cells = grow(fold->cells, &fold->cells_room, key.count, sizeof *fold->cells);
        key.count += fold_cell(fold, changes + i, end - i, &past.cleared, past.type == FOLD_STRING ? past.deleted : 0,
                               past.clash, &fold->cells[key.count]);
    }
    key.cells = fold->cells;
    if (key.count) tell(context, &key);
    while (fold->text_count) free(fold->texts[--fold->text_count]);
}

void fold_all(struct fold *fold, fold_known *known, fold_tell *tell, void *context)
{
    struct change **changes = calloc(fold->count + 1, sizeof(struct change *));
    size_t count = 0, flushes = 0;
    CHECK(changes);
    for (size_t i = 0; i < fold->count; i++) {
        struct change *c = fold->changes[i];
        if (c->stamp <= known(context, fold_maker(c->stamp), c->partition)) changes[count++] = c;
    }
    qsort(changes, count, sizeof(struct change *), by_key);
    while (flushes < count && changes[count - 1 - flushes]->is_flush) flushes++;
    count -= flushes;
    for (size_t i = 0, end; i < count; i = end) {
        for (end = i + 1; end < count && changes[i]->db == changes[end]->db &&
                          compare_slices(changes[i]->key, changes[end]->key) == 0;)
            end++;
        fold_one(fold, changes + i, end - i, changes + count, flushes, tell, context);
    }
    free(changes);
}
