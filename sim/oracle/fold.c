/* See fold.h. */
#include "sim/oracle/fold.h"

#include <math.h>
#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "base/number.h"

#define EXACT_MAX   1e12L /* sums of such numbers, in steps of 1 / EXACT_STEPS, do not round in a double */
#define EXACT_STEPS 64

typedef const struct fold_write *write_ref;

static void *grow(void *items, size_t *room, size_t count, size_t size)
{
    if (count < *room) return items;
    *room = *room * 2 + 16;
    void *larger = realloc(items, *room * size);
    CHECK(larger);
    return larger;
}

static struct slice keep(char **at, struct slice bytes)
{
    const struct slice kept = {*at, bytes.len};
    if (bytes.len) memcpy(*at, bytes.ptr, bytes.len);
    *at += bytes.len;
    return kept;
}

void fold_add(struct fold *fold, const struct fold_write *write)
{
    struct fold_write *copy = malloc(sizeof *copy + write->key.len + write->name.len + write->value.len);
    CHECK(copy);
    char *at = (char *)(copy + 1);
    *copy = *write;
    copy->key = keep(&at, write->key);
    copy->name = keep(&at, write->name);
    copy->value = keep(&at, write->value);
    fold->writes =
        (struct fold_write **)grow((void *)fold->writes, &fold->room, fold->count, sizeof(write_ref));
    fold->writes[fold->count++] = copy;
}

void fold_free(struct fold *fold)
{
    for (size_t i = 0; i < fold->count; i++) {
        version_free(&fold->writes[i]->seen);
        free(fold->writes[i]);
    }
    free((void *)fold->writes);
}

/* ---- orders ---- */

static bool covers(const struct version *version, write_ref write)
{
    return write->time <= version_time(version, write->origin);
}

static bool is_older(write_ref write, write_ref other)
{
    return write->time != other->time ? write->time < other->time : write->origin_id < other->origin_id;
}

static int compare_slices(struct slice a, struct slice b)
{
    const int order = memcmp(a.ptr, b.ptr, a.len < b.len ? a.len : b.len);
    return order ? order : (a.len > b.len) - (a.len < b.len);
}

static int by_name(const void *left, const void *right)
{
    write_ref a = *(const write_ref *)left;
    write_ref b = *(const write_ref *)right;
    const int order = a->type != b->type ? (int)a->type - (int)b->type : compare_slices(a->name, b->name);
    return order ? order : is_older(b, a) - is_older(a, b);
}

/* In each database the flushes come first. */
static int compare_keys(write_ref a, write_ref b)
{
    if (a->db != b->db) return a->db - b->db;
    const int order = (b->act == FOLD_FLUSH) - (a->act == FOLD_FLUSH);
    return order ? order : compare_slices(a->key, b->key);
}

static int by_key(const void *left, const void *right)
{
    write_ref a = *(const write_ref *)left;
    write_ref b = *(const write_ref *)right;
    const int order = compare_keys(a, b);
    return order ? order : is_older(b, a) - is_older(a, b);
}

/* ---- one key ---- */

struct cells {
    struct fold_cell *items;
    size_t count, room;
    write_ref newest; /* that counts */
    bool is_open;
};

struct folding {
    const struct fold_limits *limits;
    write_ref *all; /* with the database's flushes, the oldest first */
    size_t count;
    size_t first; /* those before it were all undone by it, and all others have seen it */
    struct version undone[FOLD_TYPES];
    struct cells cells[FOLD_TYPES];
    char **texts; /* of sums */
    size_t text_count, text_room;
};

static void add_cell(struct cells *cells, struct slice name, struct slice value, write_ref newest)
{
    cells->items = grow(cells->items, &cells->room, cells->count, sizeof *cells->items);
    cells->items[cells->count++] = (struct fold_cell){name, value};
    if (!cells->newest || is_older(cells->newest, newest)) cells->newest = newest;
}

static bool is_fresh_start(const struct folding *f, size_t at)
{
    if (!f->all[at]->clears || f->all[at]->has_regressed) return false;
    for (size_t i = at + 1; i < f->count; i++)
        if (!covers(&f->all[i]->seen, f->all[at])) return false;
    for (size_t i = at; i-- > 0;)
        if (!covers(&f->all[at]->seen, f->all[i])) return false;
    return true;
}

static void find_undone(struct folding *f)
{
    for (int type = 0; type < FOLD_TYPES; type++) {
        version_clear(&f->undone[type]);
        for (size_t i = f->first; i < f->count; i++)
            if (f->all[i]->clears || (int)f->all[i]->type != type)
                version_merge(&f->undone[type], &f->all[i]->seen);
    }
}

/* ---- strings, fields, members and stream entries ---- */

static struct slice keep_text(struct folding *f, const void *text, size_t len)
{
    char *kept = malloc(len + 1);
    CHECK(kept);
    f->texts = (char **)grow((void *)f->texts, &f->text_room, f->text_count, sizeof(char *));
    f->texts[f->text_count++] = kept;
    return keep(&kept, (struct slice){text, len});
}

static bool is_exact(long double number)
{
    return fabsl(number) < EXACT_MAX && number * EXACT_STEPS == floorl(number * EXACT_STEPS);
}

struct sum {
    long double real;
    uint64_t whole; /* wraps around */
    bool has_real, may_round;
    write_ref newest;
};

static void add_number(struct sum *sum, long double number, bool is_real)
{
    sum->real += number;
    if (!is_real) sum->whole += (uint64_t)(int64_t)number;
    sum->has_real |= is_real;
    sum->may_round |= !is_exact(number);
}

/* False: it is no number. */
static bool add_base(struct sum *sum, write_ref base)
{
    int64_t whole;
    long double real;
    double score;
    if (base->type == FOLD_ZSET) {
        memcpy(&score, base->value.ptr, sizeof score);
        add_number(sum, score, true);
    } else if (number_parse_i64(base->value.ptr, base->value.len, &whole)) {
        add_number(sum, (long double)whole, false);
    } else if (number_parse_long_double(base->value.ptr, base->value.len, &real)) {
        add_number(sum, real, true);
    } else {
        return false;
    }
    return true;
}

static bool has_seen_all(const struct folding *f, write_ref write)
{
    for (size_t i = f->first; i < f->count; i++) {
        write_ref other = f->all[i];
        const bool matters =
            other->clears || other->type != write->type || slice_equal(other->name, write->name);
        if (matters && other != write && !covers(&write->seen, other)) return false;
    }
    return true;
}

static struct slice show_sum(struct folding *f, struct sum *sum, write_ref base)
{
    char text[NUMBER_LONG_DOUBLE_MAX];
    if (base && !add_base(sum, base)) return base->value;
    if (sum->newest->value.len && has_seen_all(f, sum->newest)) return sum->newest->value;
    if (!sum->has_real) return keep_text(f, text, number_format_i64(text, (int64_t)sum->whole));
    f->cells[sum->newest->type].is_open |= sum->may_round;
    if (sum->may_round) return SLICE("");
    const double score = (double)sum->real + 0.0;
    if (sum->newest->type == FOLD_ZSET) return keep_text(f, &score, sizeof score);
    return keep_text(f, text, number_format_long_double(text, sum->real));
}

/* The greatest last ID and the greatest count of all that are live. */
static struct slice show_head(struct folding *f, const write_ref *writes, size_t count,
                              const struct version *undone)
{
    uint64_t most[3] = {0};
    for (size_t i = 0; i < count; i++) {
        uint64_t head[3];
        if (covers(undone, writes[i])) continue;
        memcpy(head, writes[i]->value.ptr, sizeof head);
        if (head[0] != most[0] ? head[0] > most[0] : head[1] > most[1]) memcpy(most, head, 2 * sizeof *head);
        if (head[2] > most[2]) most[2] = head[2];
    }
    return keep_text(f, most, sizeof most);
}

static void fold_cell(struct folding *f, const write_ref *writes, size_t count)
{
    struct cells *cells = &f->cells[writes[0]->type];
    struct version undone = {0};
    struct sum sum = {0};
    write_ref base = NULL;
    write_ref edit = NULL;
    version_merge(&undone, &f->undone[writes[0]->type]);
    for (size_t i = 0; i < count; i++)
        if (writes[i]->act == FOLD_WRITE || writes[i]->act == FOLD_REMOVE)
            version_merge(&undone, &writes[i]->seen);
    for (size_t i = 0; i < count; i++) {
        write_ref write = writes[i];
        if (write->act == FOLD_DELETE) base = NULL;
        if (covers(&undone, write)) { /* what a reset has taken is subtracted again */
            if (write->act == FOLD_ADD) add_number(&sum, 0, write->is_real);
            sum.may_round |= write->act == FOLD_ADD && !is_exact(write->amount);
            continue;
        }
        if (write->act == FOLD_WRITE) base = write;
        if (write->act == FOLD_EDIT) edit = write;
        if (write->act == FOLD_ADD) add_number(&sum, write->amount, write->is_real);
        if (write->act == FOLD_ADD) sum.newest = write;
    }
    cells->is_open |= edit != NULL;
    if (sum.newest)
        add_cell(cells, writes[0]->name, show_sum(f, &sum, base),
                 base && is_older(sum.newest, base) ? base : sum.newest);
    else if (base && base->type == FOLD_STREAM && !base->name.len)
        add_cell(cells, base->name, show_head(f, writes, count, &undone), base);
    else if (base)
        add_cell(cells, base->name, base->value, base);
    version_free(&undone);
}

static void fold_cells(struct folding *f)
{
    write_ref *writes = (write_ref *)calloc(f->count, sizeof(write_ref));
    size_t count = 0;
    CHECK(writes);
    for (size_t i = f->first; i < f->count; i++)
        if (f->all[i]->type != FOLD_LIST && f->all[i]->act != FOLD_TOUCH && f->all[i]->act != FOLD_FLUSH)
            writes[count++] = f->all[i];
    qsort((void *)writes, count, sizeof(write_ref), by_name);
    for (size_t i = 0, end = 0; i < count; i = end) {
        while (end < count && writes[end]->type == writes[i]->type &&
               slice_equal(writes[end]->name, writes[i]->name))
            end++;
        fold_cell(f, writes + i, end - i);
    }
    free((void *)writes);
}

/* ---- lists ---- */

struct element {
    write_ref inserted, written;
    write_ref *removals;
    size_t removal_count, removal_room;
};

/* Also the elements that were removed. Writes come oldest first, so a push goes to the very end. */
struct list {
    struct element *items;
    size_t count, room;
};

/* `seen` NULL: in the end. */
static bool is_there(const struct element *element, const struct version *seen)
{
    if (!seen) return element->removal_count == 0;
    for (size_t i = 0; i < element->removal_count; i++)
        if (covers(seen, element->removals[i])) return false;
    return covers(seen, element->inserted);
}

/* The place of the element that has this index for the write's node; the count if there is none. */
static size_t find_element(const struct list *list, write_ref write, int64_t index)
{
    size_t at = 0;
    while (at < list->count && (!is_there(&list->items[at], &write->seen) || index-- > 0)) at++;
    return at;
}

static void remove_elements(struct list *list, write_ref write, size_t at, int64_t count)
{
    for (; at < list->count && count > 0; at++) {
        struct element *e = &list->items[at];
        if (!is_there(e, &write->seen)) continue;
        e->removals =
            (write_ref *)grow((void *)e->removals, &e->removal_room, e->removal_count, sizeof(write_ref));
        e->removals[e->removal_count++] = write;
        count--;
    }
}

static void insert_element(struct list *list, write_ref write)
{
    size_t at = write->index > 0 ? find_element(list, write, write->index - 1) + 1 : 0;
    if (write->index < 0 || at > list->count) at = list->count;
    list->items = grow(list->items, &list->room, list->count, sizeof *list->items);
    memmove(list->items + at + 1, list->items + at, (list->count++ - at) * sizeof *list->items);
    list->items[at] = (struct element){.inserted = write, .written = write};
}

static bool has_concurrent_insertion(const struct folding *f, size_t at)
{
    for (size_t i = f->first; i < f->count; i++)
        if (i != at && f->all[i]->act == FOLD_INSERT &&
            !covers(&f->all[i < at ? at : i]->seen, f->all[i < at ? i : at]))
            return true;
    return false;
}

static void fold_list(struct folding *f)
{
    struct cells *cells = &f->cells[FOLD_LIST];
    struct list list = {0};
    for (size_t i = f->first; i < f->count; i++) {
        write_ref write = f->all[i];
        if (write->clears || write->type != FOLD_LIST) remove_elements(&list, write, 0, INT64_MAX);
        if (write->type != FOLD_LIST || write->act == FOLD_TOUCH) continue;
        if (write->act == FOLD_INSERT) {
            cells->is_open |= write->index > 0 && has_concurrent_insertion(f, i);
            insert_element(&list, write);
            continue;
        }
        const size_t at = find_element(&list, write, write->index);
        if (write->act == FOLD_REMOVE) remove_elements(&list, write, at, write->count);
        if (write->act == FOLD_WRITE && at < list.count) list.items[at].written = write;
    }
    for (size_t i = 0; i < list.count; i++) {
        const struct element *e = &list.items[i];
        if (is_there(e, NULL)) add_cell(cells, SLICE(""), e->written->value, e->written);
        free((void *)e->removals);
    }
    free(list.items);
}

/* ---- the whole key ---- */

static int64_t find_expiry_ms(const struct folding *f, bool *is_open)
{
    size_t at = f->count;
    while (at > 0 && !f->all[at - 1]->sets_ttl) at--;
    if (at == 0 || f->all[at - 1]->expires_at_ms == FOLD_NO_TTL) return FOLD_NO_TTL;
    bool is_begun_beside = false;
    for (size_t i = at; i < f->count; i++) {
        if (f->all[i]->begins && covers(&f->all[i]->seen, f->all[at - 1])) return FOLD_NO_TTL;
        is_begun_beside |= f->all[i]->begins;
    }
    *is_open |= is_begun_beside;
    return f->all[at - 1]->expires_at_ms;
}

/* Has a write outlived the removal of a key, without having seen the key's last change of TTL? If the key was
 * compacted before the write arrived, that TTL is gone, and the write keeps its own. */
static bool may_miss_ttl(const struct folding *f)
{
    size_t at = f->count;
    while (at > f->first && !f->all[at - 1]->sets_ttl) at--;
    if (at == f->first) return false;
    write_ref ttl = f->all[at - 1];
    for (size_t i = at; i < f->count; i++) {
        write_ref removal = f->all[i];
        const bool removes = removal->act == FOLD_REMOVE || removal->clears;
        for (size_t k = f->first; removes && covers(&removal->seen, ttl) && k < f->count; k++) {
            write_ref late = f->all[k];
            if (k != i && late->act != FOLD_FLUSH && !covers(&removal->seen, late) &&
                !covers(&late->seen, ttl))
                return true;
        }
    }
    return false;
}

/* A counter, hash, set or sorted set that has had no TTL and no other type. It stays exact even if a node writes
 * to it after losing changes that it had reported. */
static bool is_plain(const struct folding *f)
{
    write_ref last = NULL;
    for (size_t i = 0; i < f->count; i++) {
        write_ref write = f->all[i];
        if (write->sets_ttl && write->expires_at_ms != FOLD_NO_TTL) return false;
        if (write->act == FOLD_DELETE || write->act == FOLD_FLUSH) continue;
        if (write->type == FOLD_LIST || write->type == FOLD_STREAM || (last && last->type != write->type))
            return false;
        if (write->type == FOLD_STRING && write->act != FOLD_ADD) return false;
        last = write;
    }
    return true;
}

static bool is_string_value(write_ref write)
{
    return write->type == FOLD_STRING && (write->act == FOLD_WRITE || write->act == FOLD_EDIT);
}

static bool meets_limit(const struct folding *f)
{
    const struct fold_limits *limits = f->limits;
    bool is_concurrent = false;
    bool has_expired = false;
    bool is_renewed = false;
    bool has_regressed = false;
    bool has_unseen_by_del = false;
    bool has_sum = false;
    for (size_t i = f->first; i < f->count; i++) {
        write_ref write = f->all[i];
        is_concurrent |= i > f->first && !covers(&write->seen, f->all[i - 1]);
        is_renewed |= has_expired && !write->clears;
        has_expired |=
            write->sets_ttl && write->expires_at_ms != FOLD_NO_TTL && write->expires_at_ms < limits->now_ms;
        has_regressed |= write->has_regressed;
        has_sum |= write->act == FOLD_ADD;
        for (size_t k = f->first; write->act == FOLD_DELETE && is_concurrent && k < i; k++)
            has_unseen_by_del |= is_string_value(f->all[k]) && !covers(&write->seen, f->all[k]);
    }
    const bool was_not_awaited =
        limits->had_forgotten || limits->had_evictions || (has_regressed && !is_plain(f));
    if (is_concurrent && (was_not_awaited || (has_expired && limits->had_away))) return true;
    if (limits->had_evictions && has_sum) return true;
    return (limits->had_silent || was_not_awaited) &&
           (is_renewed || has_unseen_by_del || (is_concurrent && (has_expired || may_miss_ttl(f))));
}

/* A change of a consumer group may leave an entry, and so decide for the stream. Groups are not followed. */
static bool has_newer_group_change(const struct folding *f, write_ref newest)
{
    if (newest->type == FOLD_STREAM || !f->cells[FOLD_STREAM].newest) return false;
    for (size_t i = f->first; i < f->count; i++) {
        write_ref write = f->all[i];
        if (write->type == FOLD_STREAM && write->act == FOLD_TOUCH && !write->sets_ttl &&
            is_older(newest, write))
            return true;
    }
    return false;
}

static void fold_key(struct folding *f, struct fold_key *key)
{
    f->first = f->count - 1;
    while (f->first > 0 && !is_fresh_start(f, f->first)) f->first--;
    key->is_open = meets_limit(f);
    for (size_t i = f->first; i < f->count; i++) key->is_open |= f->all[i]->has_field_ttl;
    key->expires_at_ms = find_expiry_ms(f, &key->is_open);
    if (key->is_open) return;
    for (int type = 0; type < FOLD_TYPES; type++)
        f->cells[type] = (struct cells){.items = f->cells[type].items, .room = f->cells[type].room};
    find_undone(f);
    fold_cells(f);
    fold_list(f);
    const struct cells *shown = NULL;
    for (const struct cells *cells = f->cells; cells < f->cells + FOLD_TYPES; cells++) {
        key->is_open |= cells->is_open;
        if (cells->newest && (!shown || is_older(shown->newest, cells->newest))) shown = cells;
    }
    if (!shown) return;
    key->is_open |= has_newer_group_change(f, shown->newest);
    key->type = shown->newest->type;
    key->cells = shown->items;
    key->count = shown->count;
}

/* Merges two runs by age, as far as the version covers them. False: it covers none of the second. */
static bool gather(struct folding *f, const struct version *version, struct fold_write **flushes,
                   size_t flush_count, struct fold_write **writes, size_t count)
{
    bool has_any = false;
    f->count = 0;
    for (size_t i = 0, k = 0; i < count || k < flush_count;) {
        const bool is_flush = k < flush_count && (i == count || is_older(flushes[k], writes[i]));
        write_ref write = is_flush ? flushes[k++] : writes[i++];
        if (!covers(version, write)) continue;
        f->all[f->count++] = write;
        has_any |= !is_flush;
    }
    return has_any;
}

void fold_each(struct fold *fold, const struct version *version, const struct fold_limits *limits,
               fold_visit *visit, void *context)
{
    if (!fold->count) return;
    struct folding f = {.limits = limits, .all = (write_ref *)calloc(fold->count, sizeof(write_ref))};
    struct fold_write **flushes = fold->writes;
    size_t flush_count = 0;
    CHECK(f.all);
    if (fold->sorted < fold->count) qsort((void *)fold->writes, fold->count, sizeof(write_ref), by_key);
    fold->sorted = fold->count;
    for (size_t i = 0, end = 0; i < fold->count; i = end) {
        write_ref write = fold->writes[i];
        while (end < fold->count && !compare_keys(write, fold->writes[end])) end++;
        if (write->act == FOLD_FLUSH) {
            flushes = fold->writes + i;
            flush_count = end - i;
            continue;
        }
        if (write->db != flushes[0]->db) flush_count = 0;
        if (!gather(&f, version, flushes, flush_count, fold->writes + i, end - i)) continue;
        struct fold_key key = {.db = write->db, .name = write->key};
        fold_key(&f, &key);
        if (key.count || key.is_open) visit(context, &key);
        while (f.text_count) free(f.texts[--f.text_count]);
    }
    for (int type = 0; type < FOLD_TYPES; type++) {
        version_free(&f.undone[type]);
        free(f.cells[type].items);
    }
    free((void *)f.texts);
    free((void *)f.all);
}
