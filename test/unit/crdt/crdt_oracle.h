/* What a key must show, given a set of commands. The oracle keeps every command, and which others its node
 * had seen. It has no dots, runs, joins or compaction, and uses nothing of src/crdt.
 *
 *  1. A command undoes the commands that it has seen and that it overwrites or removes, and all that it has
 *     seen of another type. The others are live.
 *  2. In a string, field, member or list element, the newest live write counts. Newer edits apply to it, and
 *     all live increments are added. A DEL is a write of nothing to the string, and is never undone.
 *  3. The key has the type of the newest command that counts.
 *  4. The newest command that sets or clears a TTL decides it, unless the key or field was begun again by a
 *     node that had seen that command.
 *
 * Two outcomes are left open. A beginning may or may not clear a TTL that it had not seen, if its node had
 * seen something newer, or had seen the key expire; the caller tries both. And LINSERT's element may stand on
 * either side of one that was added concurrently; the oracle follows the node, within oracle_order_list(). */
#ifndef WEFT_TEST_CRDT_ORACLE_H
#define WEFT_TEST_CRDT_ORACLE_H

#include "crdt_show.h"

#define ACTS_MAX 512
#define NO_TTL   0

enum act_type { OF_STRING, OF_HASH, OF_SET, OF_ZSET, OF_LIST, OF_STREAM };

enum act_kind {
    ACT_WRITE,     /* SET, HSET, SADD, ZADD, LSET */
    ACT_EDIT,      /* APPEND, SETRANGE */
    ACT_INCREMENT, /* of a string, a field or a score */
    ACT_INSERT,    /* a push, LINSERT, XADD */
    ACT_REMOVE,    /* of one element */
    ACT_DELETE,
    ACT_FLUSH,
    ACT_TOUCH, /* changes only a TTL, or a group that the oracle does not follow */
    ACT_CREATE_GROUP,
    ACT_SKIP,   /* the group was created behind this entry */
    ACT_ASSIGN, /* this entry was delivered or claimed */
    ACT_ACKNOWLEDGE,
};

/* The things that can have a TTL. The two fields are also the elements of sets and sorted sets. */
enum { THE_KEY, FIELD_F, FIELD_G, TTL_HOLDERS };

enum place { AT_HEAD, AT_TAIL, AT_PIVOT };

/* A command, or its part for one element. */
struct act {
    unsigned start, batch;
    struct knowledge made_on;
    int64_t ms;     /* orders the acts; those of one ms have seen each other, and go by their index */
    int64_t now_ms; /* on its node */
    int key;
    enum act_kind kind;
    enum act_type type;
    int element;     /* THE_KEY, a field, or the index of an ACT_INSERT */
    bool clears_key; /* it overwrites all that it has seen */
    char text[12];   /* the value, the edit's bytes or the consumer */
    double amount;
    int offset;                  /* of an edit; -1 appends */
    enum place place;            /* of a list element */
    signed char sides[ACTS_MAX]; /* AT_PIVOT: -1 for each element that stood before it, 1 for those behind */
    struct entry_id id;
    bool begins[TTL_HOLDERS], sets_ttl[TTL_HOLDERS];
    int64_t ttl_ms;
};

static struct oracle {
    struct act acts[ACTS_MAX];
    int count;
} oracle;

/* What a node with some knowledge has of one key. */
struct view {
    int acts[ACTS_MAX], count; /* that concern the key, oldest first */
    bool is_live[ACTS_MAX];    /* by index in the oracle */
    int64_t now_ms;
    unsigned cleared; /* a bit for each TTL holder: where the outcome is open, the TTL is cleared */
    bool is_open;     /* so `cleared` matters */

    bool exists, has_only_expired_fields;
    enum act_type type;
    int64_t ttl_ms[TTL_HOLDERS];
    int elements[ACTS_MAX], length; /* that show, in their order */
};

struct content {
    char text[ACTS_MAX * 2];
    size_t len;
    int newest; /* the newest act that counts; -1: none does */
    bool has_increments, is_number;
};

static bool is_known(const struct knowledge *known, int act)
{
    return oracle.acts[act].batch < known->batches[oracle.acts[act].start];
}

static bool has_seen(int act, int other)
{
    const struct act *a = &oracle.acts[act], *b = &oracle.acts[other];
    return is_known(&a->made_on, other) || (a->start == b->start && a->batch == b->batch && other < act);
}

static bool is_older(int act, int other)
{
    return oracle.acts[act].ms != oracle.acts[other].ms ? oracle.acts[act].ms < oracle.acts[other].ms
                                                        : act < other;
}

static int compare_ages(const void *a, const void *b)
{
    return is_older(*(const int *)b, *(const int *)a) - is_older(*(const int *)a, *(const int *)b);
}

/* ---- rule 1 ---- */

static bool undoes(int act, int other)
{
    const struct act *a = &oracle.acts[act], *b = &oracle.acts[other];
    if (!has_seen(act, other) || b->kind == ACT_DELETE) return false;
    if (a->clears_key || a->type != b->type) return true;
    if (a->element != b->element || b->kind > ACT_INSERT) return false;
    if (a->kind == ACT_INCREMENT) return a->begins[a->element];
    return a->kind == ACT_REMOVE || (a->kind == ACT_WRITE && b->kind != ACT_INSERT);
}

/* ---- rule 2 ---- */

static void apply_edit(struct content *content, const struct act *edit)
{
    size_t at = edit->offset < 0 ? content->len : (size_t)edit->offset, len = strlen(edit->text);
    while (content->len < at + len) content->text[content->len++] = 0;
    memcpy(content->text + at, edit->text, len);
}

static void content_of(const struct view *view, enum act_type type, int element, struct content *content)
{
    int written = -1, incremented = -1;
    double sum = 0;
    content->len = 0;
    for (int i = 0; i < view->count; i++) {
        int index = view->acts[i];
        const struct act *act = &oracle.acts[index];
        if (!view->is_live[index] || act->type != type || act->element != element) continue;
        if (act->kind == ACT_INCREMENT) {
            sum += act->amount;
            incremented = index;
        } else if (act->kind == ACT_EDIT) {
            apply_edit(content, act);
            written = index;
        } else if (act->kind == ACT_WRITE || act->kind == ACT_INSERT || act->kind == ACT_DELETE) {
            content->len = strlen(strcpy(content->text, act->text)); /* NOLINT(*.strcpy): it is larger */
            written = act->kind == ACT_DELETE ? -1 : index;
        }
    }
    char *end;
    content->text[content->len] = 0;
    sum += strtod(content->text, &end);
    content->is_number = end == content->text + content->len;
    content->has_increments = incremented >= 0;
    content->newest =
        written < 0 || (incremented >= 0 && is_older(written, incremented)) ? incremented : written;
    if (content->has_increments && content->is_number)
        content->len = (size_t)snprintf(content->text, sizeof content->text, "%.17g", sum);
}

/* ---- rule 4 ---- */

static bool may_clear_unseen(const struct view *view, int beginning, int setting, int holder)
{
    if (is_older(beginning, setting)) return false;
    for (int other = 0; other < oracle.count; other++)
        if (has_seen(beginning, other) && is_older(setting, other)) return true;
    for (int i = 0; i < view->count; i++) {
        const struct act *act = &oracle.acts[view->acts[i]];
        if (act->sets_ttl[holder] && has_seen(beginning, view->acts[i]) && act->ttl_ms != NO_TTL &&
            act->ttl_ms < oracle.acts[beginning].now_ms)
            return true;
    }
    return false;
}

static int64_t ttl_of(struct view *view, int holder)
{
    int setting = -1;
    bool is_open = false;
    for (int i = 0; i < view->count; i++)
        if (oracle.acts[view->acts[i]].sets_ttl[holder]) setting = view->acts[i];
    if (setting < 0 || oracle.acts[setting].ttl_ms == NO_TTL) return NO_TTL;
    for (int i = 0; i < view->count; i++) {
        if (!oracle.acts[view->acts[i]].begins[holder]) continue;
        if (has_seen(view->acts[i], setting)) return NO_TTL;
        is_open |= may_clear_unseen(view, view->acts[i], setting, holder);
    }
    view->is_open |= is_open;
    return is_open && view->cleared >> holder & 1 ? NO_TTL : oracle.acts[setting].ttl_ms;
}

static bool has_expired(const struct view *view, int holder)
{
    return view->ttl_ms[holder] != NO_TTL && view->ttl_ms[holder] < view->now_ms;
}

/* ---- the order of elements ---- */

/* The newest push is outermost, and an insertion stays between the elements that its node showed. */
static bool must_precede(int element, int other)
{
    const struct act *a = &oracle.acts[element], *b = &oracle.acts[other];
    if (a->place != AT_PIVOT && b->place != AT_PIVOT)
        return a->place != b->place ? a->place == AT_HEAD : is_older(element, other) == (a->place == AT_TAIL);
    return a->sides[other] > 0 || b->sides[element] < 0 ||
           (a->place == AT_HEAD && has_seen(element, other)) ||
           (b->place == AT_TAIL && has_seen(other, element));
}

/* Puts a list into the order in which a node shows it, as far as the rules allow. */
static void oracle_order_list(struct view *view, const char *shown_list)
{
    int ranks[ACTS_MAX];
    for (int i = 0; i < view->length; i++) {
        struct content content;
        content_of(view, OF_LIST, view->elements[i], &content);
        ranks[view->elements[i]] = ACTS_MAX;
        int rank = 0;
        for (const char *at = shown_list; *at == '[' || *at == ' '; rank++)
            if (strtol(at + 1, (char **)&at, 10) == strtol(content.text, NULL, 10))
                ranks[view->elements[i]] = rank;
    }
    for (int done = 0; done < view->length; done++) {
        int *rest = view->elements + done, count = view->length - done, next = -1;
        for (int i = 0; i < count; i++) {
            bool is_free = next < 0 || ranks[rest[i]] < ranks[rest[next]];
            for (int k = 0; k < count && is_free; k++) is_free = k == i || !must_precede(rest[k], rest[i]);
            if (is_free) next = i;
        }
        if (next < 0) return; /* nodes have shown contradictory orders, as they may after evictions */
        int element = rest[next];
        rest[next] = rest[0];
        rest[0] = element;
    }
}

static int compare_ids(const void *a, const void *b)
{
    struct entry_id x = oracle.acts[*(const int *)a].id, y = oracle.acts[*(const int *)b].id;
    return id_is_before(y, x) - id_is_before(x, y);
}

static void find_elements(struct view *view)
{
    struct content content;
    if (view->type >= OF_LIST) {
        for (int i = 0; i < view->count; i++) {
            const struct act *act = &oracle.acts[view->acts[i]];
            if (act->kind == ACT_INSERT && act->type == view->type && view->is_live[view->acts[i]])
                view->elements[view->length++] = view->acts[i];
        }
        if (view->type == OF_STREAM)
            qsort(view->elements, (size_t)view->length, sizeof *view->elements, compare_ids);
    } else {
        for (int element = THE_KEY; element < TTL_HOLDERS; element++) {
            content_of(view, view->type, element, &content);
            if (content.newest >= 0 && !(view->type == OF_HASH && has_expired(view, element)))
                view->elements[view->length++] = element;
        }
    }
}

/* ---- rule 3 ---- */

static bool counts(const struct view *view, int index)
{
    const struct act *act = &oracle.acts[index];
    struct content content;
    if (!view->is_live[index]) return false;
    if (act->kind == ACT_CREATE_GROUP) return true;
    if (act->kind > ACT_INSERT || (act->type >= OF_LIST && !view->is_live[act->element])) return false;
    content_of(view, act->type, act->element, &content);
    return content.newest == index;
}

static void oracle_view(const struct knowledge *known, int key, int64_t now_ms, unsigned cleared,
                        struct view *view)
{
    view->count = view->length = 0;
    view->now_ms = now_ms;
    view->cleared = cleared;
    view->is_open = view->exists = view->has_only_expired_fields = false;
    for (int i = 0; i < oracle.count; i++)
        if ((oracle.acts[i].key == key || oracle.acts[i].kind == ACT_FLUSH) && is_known(known, i))
            view->acts[view->count++] = i;
    qsort(view->acts, (size_t)view->count, sizeof *view->acts, compare_ages);
    for (int i = 0; i < view->count; i++) {
        int later = i + 1;
        while (later < view->count && !undoes(view->acts[later], view->acts[i])) later++;
        view->is_live[view->acts[i]] = later == view->count;
    }
    for (int holder = THE_KEY; holder < TTL_HOLDERS; holder++) view->ttl_ms[holder] = ttl_of(view, holder);
    int newest = view->count - 1;
    while (newest >= 0 && !counts(view, view->acts[newest])) newest--;
    if (newest < 0 || has_expired(view, THE_KEY)) return;
    view->type = oracle.acts[view->acts[newest]].type;
    find_elements(view);
    view->has_only_expired_fields = view->type == OF_HASH && !view->length;
    view->exists = !view->has_only_expired_fields;
}

/* ---- the consumer group "g", which is never destroyed ---- */

static bool has_group(const struct view *view)
{
    for (int i = 0; i < view->count; i++)
        if (oracle.acts[view->acts[i]].kind == ACT_CREATE_GROUP) return true;
    return false;
}

/* The consumer that holds the entry, "?" if it is still to be delivered, or NULL. */
static const char *holder_of(const struct view *view, int entry)
{
    const char *consumer = NULL;
    bool is_skipped = false;
    for (int i = 0; i < view->count; i++) {
        const struct act *act = &oracle.acts[view->acts[i]];
        if (act->element != entry) continue;
        if (act->kind == ACT_ACKNOWLEDGE) return NULL;
        if (act->kind == ACT_ASSIGN) consumer = act->text;
        is_skipped |= act->kind == ACT_SKIP;
    }
    return consumer || is_skipped ? consumer : "?";
}

/* ---- as crdt_show.h writes it ---- */

static void describe_element(const struct view *view, int element, struct buffer *out)
{
    struct content content;
    content_of(view, view->type, element, &content);
    if (view->type == OF_STREAM) text_add_id(out, oracle.acts[element].id);
    if (view->type >= OF_HASH && view->type <= OF_ZSET) text_add(out, "%c", "-fg"[element]);
    if (view->type == OF_SET) return;
    text_add(out, "%s", (const char *[]){"", "=", "", ":", "", "="}[view->type]);
    text_add_bytes(out, (struct slice){content.text, content.len});
    if (view->type == OF_HASH && view->ttl_ms[element] != NO_TTL)
        text_add(out, "@%lld", (long long)(view->ttl_ms[element] - START_MS));
}

static void describe_group(const struct view *view, struct buffer *out)
{
    size_t described = 0;
    text_add(out, " g{");
    for (int i = 0; i < view->length; i++) {
        const char *holder = holder_of(view, view->elements[i]);
        if (!holder) continue;
        show_separator(out, described++);
        text_add_id(out, oracle.acts[view->elements[i]].id);
        text_add(out, ">%s", holder);
    }
    text_add(out, "}");
}

static void oracle_describe(const struct view *view, enum detail detail, struct buffer *out)
{
    if (!view->exists) return;
    const char *brackets = (const char *[]){"", "{}", "()", "()", "[]", "<>"}[view->type];
    if (*brackets) buffer_append(out, brackets, 1);
    for (int i = 0; i < view->length; i++) {
        show_separator(out, (size_t)i);
        describe_element(view, view->elements[i], out);
    }
    if (*brackets) buffer_append(out, brackets + 1, 1);
    if (detail == SHOW_GROUP_G && has_group(view)) describe_group(view, out);
    if (view->ttl_ms[THE_KEY] != NO_TTL)
        text_add(out, " @%lld", (long long)(view->ttl_ms[THE_KEY] - START_MS));
}

#endif
