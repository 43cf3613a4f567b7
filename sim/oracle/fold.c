/* See fold.h. */
#include "sim/oracle/fold.h"

#include <math.h>
#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "base/number.h"
#include "types/hyperloglog.h"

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
    struct fold_write *copy =
        malloc(sizeof *copy + write->key.len + write->name.len + write->value.len + write->mask.len);
    CHECK(copy);
    char *at = (char *)(copy + 1);
    *copy = *write;
    copy->key = keep(&at, write->key);
    copy->name = keep(&at, write->name);
    copy->value = keep(&at, write->value);
    copy->mask = keep(&at, write->mask);
    fold->writes =
        (struct fold_write **)grow((void *)fold->writes, &fold->room, fold->count, sizeof(write_ref));
    fold->writes[fold->count++] = copy;
}

struct fold_absence *fold_add_absence(struct fold *fold)
{
    fold->absences = grow(fold->absences, &fold->absence_room, fold->absence_count, sizeof *fold->absences);
    return memset(&fold->absences[fold->absence_count++], 0, sizeof *fold->absences);
}

void fold_free(struct fold *fold)
{
    for (size_t i = 0; i < fold->absence_count; i++) {
        version_free(&fold->absences[i].before);
        version_free(&fold->absences[i].after);
    }
    free(fold->absences);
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

static bool are_concurrent(write_ref a, write_ref b)
{
    return a->origin != b->origin && !covers(&a->seen, b) && !covers(&b->seen, a);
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
};

struct folding {
    const struct fold *fold;
    const struct fold_clock *clock;
    struct fold_key *key;
    int64_t evicted_us; /* when any node last evicted the key */
    write_ref *all;     /* with the database's flushes, the oldest first */
    size_t count;
    size_t first; /* those before it were all undone by it, and all others have seen it */
    bool has_sum, has_ttl, has_field_ttl; /* any from `first` on */
    struct version undone[FOLD_TYPES];
    struct cells cells[FOLD_TYPES];
    char **texts; /* of sums and edits */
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
        if (are_concurrent(f->all[i], f->all[at])) return false;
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
static bool add_base(struct sum *sum, struct slice base)
{
    int64_t whole;
    long double real;
    double score;
    if (sum->newest->type == FOLD_ZSET) {
        memcpy(&score, base.ptr, sizeof score);
        add_number(sum, score, true);
    } else if (number_parse_i64(base.ptr, base.len, &whole)) {
        add_number(sum, (long double)whole, false);
    } else if (number_parse_long_double(base.ptr, base.len, &real)) {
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

static struct slice show_sum(struct folding *f, struct sum *sum, struct slice base)
{
    char text[NUMBER_LONG_DOUBLE_MAX];
    if (base.ptr && !add_base(sum, base)) return base;
    if (sum->newest->value.len && has_seen_all(f, sum->newest)) return sum->newest->value;
    if (!sum->has_real) return keep_text(f, text, number_format_i64(text, (int64_t)sum->whole));
    if (sum->may_round) f->key->open |= FOLD_BIT(ROUNDING);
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

/* The string that a cell's values and edits make. `bytes` is NULL while there is none. */
struct edited {
    char *bytes;
    size_t len;
};

static void write_at(struct edited *text, size_t at, struct slice bytes, struct slice mask)
{
    const size_t len = at + bytes.len > text->len ? at + bytes.len : text->len;
    char *grown = realloc(text->bytes, len + 1);
    CHECK(grown);
    memset(grown + text->len, 0, len - text->len);
    if (!mask.len) memcpy(grown + at, bytes.ptr, bytes.len);
    for (size_t i = 0; i < mask.len; i++)
        grown[at + i] = (char)((grown[at + i] & ~mask.ptr[i]) | (bytes.ptr[i] & mask.ptr[i]));
    *text = (struct edited){grown, len};
}

static void unite(struct edited *text, struct slice registers)
{
    const struct slice old = {text->bytes, text->len};
    struct hll hll;
    hll_init(&hll);
    if (old.ptr && (!hll_is(old) || !hll_load(&hll, old))) return;
    if (hll_join(&hll, registers) == HLL_CORRUPT) return;
    text->len = 0;
    write_at(text, 0, (struct slice){(const char *)hll.bytes, hll.len}, SLICE(""));
}

/* `writes` begin with the string's newest value, if it has one. */
static struct slice show_edits(struct folding *f, const write_ref *writes, size_t count,
                               const struct version *undone)
{
    struct edited text = {0};
    for (size_t i = 0; i < count; i++) {
        write_ref write = writes[i];
        if (covers(undone, write) || (write->act != FOLD_WRITE && write->act != FOLD_EDIT)) continue;
        if (write->is_union)
            unite(&text, write->value);
        else
            write_at(&text, write->index < 0 ? text.len : (size_t)write->index, write->value, write->mask);
    }
    const struct slice kept = keep_text(f, text.bytes, text.len);
    free(text.bytes);
    return kept;
}

/* The newest write to a field decides its TTL. But an increment only passes on the one that its node knew. */
static bool has_field_expired(struct folding *f, const write_ref *writes, size_t count)
{
    while (count > 1 && writes[count - 1]->act == FOLD_REMOVE) count--;
    write_ref newest = writes[count - 1];
    if (newest->act == FOLD_ADD && !has_seen_all(f, newest)) f->key->open |= FOLD_BIT(UNSEEN_TTL);
    return newest->field_expires_at_ms && newest->field_expires_at_ms < f->clock->now_ms;
}

static void fold_cell(struct folding *f, const write_ref *writes, size_t count)
{
    struct version undone = {0};
    struct sum sum = {0};
    write_ref base = NULL; /* the newest value or edit */
    size_t base_at = 0;
    bool had_ttl = false;
    version_merge(&undone, &f->undone[writes[0]->type]);
    for (size_t i = 0; i < count; i++) {
        if (writes[i]->act == FOLD_WRITE || writes[i]->act == FOLD_REMOVE || (had_ttl && writes[i]->resets))
            version_merge(&undone, &writes[i]->seen);
        had_ttl |= writes[i]->field_expires_at_ms != 0;
    }
    for (size_t i = 0; i < count; i++) {
        write_ref write = writes[i];
        if (write->act == FOLD_DELETE) base = NULL;
        if (covers(&undone, write)) { /* what a reset has taken is subtracted again */
            if (write->act == FOLD_ADD) add_number(&sum, 0, write->is_real);
            sum.may_round |= write->act == FOLD_ADD && !is_exact(write->amount);
            continue;
        }
        if (write->act == FOLD_WRITE || !base) base_at = i;
        if (write->act == FOLD_WRITE || write->act == FOLD_EDIT) base = write;
        if (write->act == FOLD_ADD) add_number(&sum, write->amount, write->is_real);
        if (write->act == FOLD_ADD) sum.newest = write;
    }
    struct slice value = base ? base->value : (struct slice){0};
    if (base && base->act == FOLD_EDIT) value = show_edits(f, writes + base_at, count - base_at, &undone);
    if (base && base->type == FOLD_STREAM && !base->name.len) value = show_head(f, writes, count, &undone);
    if (sum.newest) value = show_sum(f, &sum, value);
    write_ref newest = sum.newest && (!base || is_older(base, sum.newest)) ? sum.newest : base;
    if (newest && !(had_ttl && has_field_expired(f, writes, count)))
        add_cell(&f->cells[newest->type], newest->name, value, newest);
    version_free(&undone);
}

static void fold_cells(struct folding *f)
{
    write_ref *writes = (write_ref *)calloc(f->count, sizeof(write_ref));
    size_t count = 0;
    CHECK(writes);
    for (size_t i = f->first; i < f->count; i++)
        if (f->all[i]->type != FOLD_LIST && (f->all[i]->act != FOLD_TOUCH || f->all[i]->is_of_field) &&
            f->all[i]->act != FOLD_FLUSH)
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
        if (f->all[i]->act == FOLD_INSERT && are_concurrent(f->all[i], f->all[at])) return true;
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
            if (write->index > 0 && has_concurrent_insertion(f, i)) f->key->open |= FOLD_BIT(LINSERT);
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

static int64_t find_expiry_ms(const struct folding *f)
{
    size_t at = f->count;
    while (at > 0 && !f->all[at - 1]->sets_ttl) at--;
    if (at == 0 || f->all[at - 1]->expires_at_ms == FOLD_NO_TTL) return FOLD_NO_TTL;
    bool is_begun_beside = false;
    for (size_t i = at; i < f->count; i++) {
        if (f->all[i]->begins && covers(&f->all[i]->seen, f->all[at - 1])) return FOLD_NO_TTL;
        is_begun_beside |= f->all[i]->begins;
    }
    if (is_begun_beside) f->key->open |= FOLD_BIT(UNSEEN_TTL);
    return f->all[at - 1]->expires_at_ms;
}

/* ---- the limits of docs/reference/merge-limits.md ---- */

/* The expiry time that the write gives to its key or field. INT64_MAX: none. */
static int64_t expiry_ms_of(write_ref write)
{
    if (write->field_expires_at_ms) return write->field_expires_at_ms;
    return write->sets_ttl && write->expires_at_ms != FOLD_NO_TTL ? write->expires_at_ms : INT64_MAX;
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
        if (expiry_ms_of(write) != INT64_MAX) return false;
        if (write->act == FOLD_DELETE || write->act == FOLD_FLUSH) continue;
        if (write->type == FOLD_LIST || write->type == FOLD_STREAM || (last && last->type != write->type))
            return false;
        if (write->type == FOLD_STRING && write->act != FOLD_ADD) return false;
        last = write;
    }
    return true;
}

static bool are_in_conflict(write_ref a, write_ref b)
{
    return are_concurrent(a, b) && (a->act != FOLD_FLUSH || b->act != FOLD_FLUSH);
}

/* Did the node lack the write while it did not wait for it? */
static bool is_late(const struct fold_absence *absence, write_ref write)
{
    return !covers(absence->node_ids >> write->node_id & 1 ? &absence->before : &absence->after, write);
}

/* Does the result of their conflict depend on metadata of `early` that compaction drops? */
static bool needs_metadata(write_ref early, write_ref late)
{
    if (early->act == FOLD_EDIT || late->act == FOLD_EDIT) return true;
    return early->act == FOLD_DELETE && late->type == FOLD_STRING && late->act == FOLD_WRITE &&
           is_older(late, early);
}

/* The same for what only goes when all members have it: a counter's reset, or the sum of a node's earlier start, */
static bool needs_sums(write_ref early, write_ref late)
{
    if (early->act != late->act || early->type != late->type)
        return early->act == FOLD_ADD || late->act == FOLD_ADD;
    return late->act == FOLD_ADD && early->node_id == late->node_id;
}

/* ... and the loser of a conflict, which shows again if `late` undoes the winner. */
static bool needs_loser(const struct folding *f, write_ref early, write_ref late)
{
    for (size_t i = f->first; i < f->count && early->act != FOLD_FLUSH; i++) {
        write_ref winner = f->all[i];
        if (winner->act != FOLD_FLUSH && covers(&late->seen, winner) && are_concurrent(early, winner) &&
            (winner->type != early->type ||
             (early->act != FOLD_ADD && slice_equal(winner->name, early->name))))
            return true;
    }
    return false;
}

/* `late` may meet a node that has dropped the metadata of any other write. */
static void apply_loss(const struct folding *f, write_ref late, uint64_t limit)
{
    for (size_t i = f->first; i < f->count && !(f->key->open & limit); i++) {
        write_ref early = f->all[i];
        if (!are_in_conflict(early, late)) continue;
        f->key->limits |= limit;
        if (f->has_ttl || f->has_sum || needs_metadata(early, late) || needs_loser(f, early, late))
            f->key->open |= limit;
    }
}

/* A queue that drops its files loses the deletions and TTLs that should have beaten late writes. */
static void apply_lost_queue(const struct folding *f)
{
    for (size_t i = f->first; i < f->count && f->all[i]->made_us <= f->clock->lost_queue_us; i++)
        for (size_t k = f->first; k < f->count; k++) {
            if (!are_in_conflict(f->all[i], f->all[k])) continue;
            f->key->limits |= FOLD_BIT(SILENT);
            if (f->has_ttl || needs_metadata(f->all[i], f->all[k])) f->key->open |= FOLD_BIT(SILENT);
        }
}

/* An absence matters if a late write conflicts with one that the node had, or renews what it may have freed. */
static void apply_absence(const struct folding *f, const struct fold_absence *absence)
{
    bool is_concurrent = false;
    bool has_expired = false;
    bool is_renewed = false;
    bool is_lossy = false;
    bool has_edit = false;
    for (size_t i = f->first; i < f->count; i++) {
        write_ref late = f->all[i];
        if (!is_late(absence, late)) continue;
        if (late->clock_ms > absence->until_ms && version_lacks(&late->seen, &absence->after) < 0) continue;
        for (size_t k = f->first; k < f->count; k++) {
            write_ref early = f->all[k];
            if (!covers(&absence->after, early)) continue;
            const bool is_due = expiry_ms_of(early) < absence->until_ms;
            has_expired |= is_due;
            is_renewed |= is_due && k < i && !late->clears;
            if (!are_in_conflict(early, late)) continue;
            is_concurrent = true;
            has_edit |= early->act == FOLD_EDIT || late->act == FOLD_EDIT;
            is_lossy |= f->has_field_ttl || needs_metadata(early, late);
            if (!is_lossy && absence->limit == FOLD_BIT(FORGOTTEN))
                is_lossy = needs_sums(early, late) || needs_loser(f, early, late);
        }
    }
    if (absence->limit == FOLD_BIT(AWAY) ? !is_concurrent || !has_expired : !is_concurrent && !is_renewed)
        return;
    f->key->limits |= absence->limit;
    if (absence->limit == FOLD_BIT(SILENT)
            ? has_edit
            : f->key->limits & FOLD_BIT(EVICTED) || has_expired || is_lossy || may_miss_ttl(f))
        f->key->open |= absence->limit;
}

static void apply_limits(struct folding *f)
{
    struct fold_key *key = f->key;
    bool is_concurrent = false;
    f->has_sum = f->has_ttl = f->has_field_ttl = false;
    for (size_t i = f->first; i < f->count; i++) {
        write_ref write = f->all[i];
        const int64_t expiry_ms = expiry_ms_of(write);
        is_concurrent |= i > f->first && are_concurrent(write, f->all[i - 1]);
        if (write->is_opaque) key->open |= FOLD_BIT(OPAQUE);
        f->has_sum |= write->act == FOLD_ADD;
        f->has_ttl |= expiry_ms != INT64_MAX;
        f->has_field_ttl |= write->field_expires_at_ms != 0;
        if (write->made_us <= f->evicted_us) key->limits |= FOLD_BIT(EVICTED);
        if (write->may_have_gap && write->type == FOLD_LIST && key->limits & FOLD_BIT(EVICTED) &&
            write->act != FOLD_TOUCH && (write->act != FOLD_INSERT || write->index > 0))
            key->open |= FOLD_BIT(BEHIND);
        if (write->made_us <= f->clock->wrong_until_us && expiry_ms > f->clock->now_ms &&
            expiry_ms <= f->clock->wrong_ms &&
            (write->field_expires_at_ms || expiry_ms == key->expires_at_ms))
            key->open |= FOLD_BIT(WRONG_CLOCK);
    }
    for (size_t i = f->first; is_concurrent && i < f->count; i++) {
        if (key->limits & FOLD_BIT(EVICTED)) apply_loss(f, f->all[i], FOLD_BIT(EVICTED_CONFLICT));
        if (f->all[i]->has_regressed) apply_loss(f, f->all[i], FOLD_BIT(REGRESSED));
    }
    if (is_concurrent) apply_lost_queue(f);
    if (key->limits & FOLD_BIT(EVICTED) && f->has_sum) key->open |= FOLD_BIT(EVICTED_CONFLICT);
    if (key->open & FOLD_BIT(REGRESSED) && is_plain(f)) key->open &= ~FOLD_BIT(REGRESSED);
    for (size_t i = 0; (is_concurrent || f->has_ttl) && i < f->fold->absence_count; i++) {
        const struct fold_absence *absence = &f->fold->absences[i];
        if (!(key->open & absence->limit) && (f->has_ttl || absence->limit != FOLD_BIT(AWAY)))
            apply_absence(f, absence);
        /* A node with a wrong clock has freed the key without the members on which it still lives. */
        if (absence->until_ms > f->clock->now_ms) key->limits |= key->open & FOLD_BIT(WRONG_CLOCK);
    }
}

/* ---- all keys ---- */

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
    f->key = key;
    key->expires_at_ms = find_expiry_ms(f);
    apply_limits(f);
    if (key->open) return;
    for (int type = 0; type < FOLD_TYPES; type++)
        f->cells[type] = (struct cells){.items = f->cells[type].items, .room = f->cells[type].room};
    find_undone(f);
    fold_cells(f);
    fold_list(f);
    const struct cells *shown = NULL;
    for (const struct cells *cells = f->cells; cells < f->cells + FOLD_TYPES; cells++) {
        if (f->has_field_ttl && cells->newest && cells != &f->cells[FOLD_HASH])
            key->open |= FOLD_BIT(TYPE_CONFLICT);
        if (cells->newest && (!shown || is_older(shown->newest, cells->newest))) shown = cells;
    }
    if (!shown) return;
    if (has_newer_group_change(f, shown->newest)) key->open |= FOLD_BIT(TYPE_CONFLICT);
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
    f->evicted_us = INT64_MIN;
    for (size_t i = 0, k = 0; i < count || k < flush_count;) {
        const bool is_flush = k < flush_count && (i == count || is_older(flushes[k], writes[i]));
        write_ref write = is_flush ? flushes[k++] : writes[i++];
        if (write->act == FOLD_EVICT && write->made_us > f->evicted_us) f->evicted_us = write->made_us;
        if (write->act == FOLD_EVICT || !covers(version, write)) continue;
        f->all[f->count++] = write;
        has_any |= !is_flush;
    }
    return has_any;
}

void fold_each(struct fold *fold, const struct version *version, const struct fold_clock *clock,
               fold_visit *visit, void *context)
{
    if (!fold->count) return;
    struct folding f = {
        .fold = fold, .clock = clock, .all = (write_ref *)calloc(fold->count, sizeof(write_ref))};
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
        visit(context, &key);
        while (f.text_count) free(f.texts[--f.text_count]);
    }
    for (int type = 0; type < FOLD_TYPES; type++) {
        version_free(&f.undone[type]);
        free(f.cells[type].items);
    }
    free((void *)f.texts);
    free((void *)f.all);
}
