/* Random histories of commands and faults, checked after every step against crdt_oracle.h. Each climate adds
 * faults to those before it:
 *
 *     climate   faults                                              what is checked
 *     lagging   changes arrive late                                 every key, and without any repair
 *     lossy     changes are lost; nodes restart with their data     every key
 *     starved   compaction does not wait; old snapshots; clocks     keys of one type without TTLs are exact
 *               jump                                                (so nothing returns, and sums are right)
 *     chaotic   anybody's old snapshot; two nodes with one ID       all nodes end equal
 *
 * In every third history some nodes evict. Then a hash and a stream must be whole or absent, a node that
 * never evicts must lose only what a command has removed, and nodes that have a key must agree in the end. */
#include "crdt_oracle.h"

enum climate { LAGGING, LOSSY, STARVED, CHAOTIC };

enum verb {
    SET,
    DEL,
    EXPIRE,
    INCR,
    INCRBYFLOAT,
    APPEND,
    SETRANGE,
    HSET,
    HDEL,
    HINCRBY,
    HEXPIRE,
    SADD,
    SREM,
    ZADD,
    ZREM,
    ZINCRBY,
    PUSH,
    POP,
    LINSERT,
    LSET,
    LREM,
    LTRIM,
    XADD,
    VERBS_FOR_ANY_KEY,
    XDEL = VERBS_FOR_ANY_KEY,
    XTRIM,
    XCREATE,
    XDESTROY,
    XREAD,
    XACK,
    XCLAIM,
    FLUSHALL,
};

/* The first two take any verb. The others keep to one type, and never get a TTL. */
enum { KEY_A, KEY_B, KEY_COUNT, KEY_TALLY, KEY_SCORES, KEY_FIELDS, KEY_LOG, KEYS };

static const struct key_plan {
    const char *name;
    unsigned count;
    enum verb verbs[14];
} keys[KEYS] = {
    {.name = "a"},
    {.name = "b"},
    {"count", 5, {INCR, INCR, INCR, INCR, DEL}},
    {"tally", 5, {HSET, HINCRBY, HINCRBY, HDEL, DEL}},
    {"scores", 5, {ZADD, ZINCRBY, ZINCRBY, ZREM, DEL}},
    {"fields", 7, {HSET, HSET, HSET, HSET, HDEL, HDEL, DEL}},
    {"log",
     14,
     {XADD, XADD, XADD, XDEL, XTRIM, XCREATE, XCREATE, XDESTROY, XREAD, XREAD, XREAD, XACK, XACK, XCLAIM}},
};

#define MEMBERS_MAX   5
#define SNAPSHOTS_MAX 12

/* The ACT_WRITEs or ACT_INSERTs whose values a key shows. */
struct shown_acts {
    bool has[ACTS_MAX];
};

static struct history {
    enum climate climate;
    unsigned keys; /* a bit for each key in use */
    enum verb verbs[10];
    unsigned verb_count;
    bool flushes, has_caches, has_evicted;
    int64_t wall_ms, skew_ms[MEMBERS_MAX];
    struct transfer snapshots[MEMBERS_MAX][SNAPSHOTS_MAX];
    unsigned snapshot_counts[MEMBERS_MAX];
    struct shown_acts left_by[ACTS_MAX]; /* with caches: what the key showed right after each act */
} history;

static bool is_used(int key)
{
    return history.keys >> key & 1;
}

static bool is_followed_through_eviction(int key)
{
    return key == KEY_FIELDS || key == KEY_LOG;
}

/* Does the oracle know exactly what the key shows? */
static bool is_judged(int key)
{
    if (history.climate == CHAOTIC || (history.climate == STARVED && key <= KEY_B)) return false;
    return !history.has_evicted || (history.climate == LAGGING && is_followed_through_eviction(key));
}

static bool is_exact_or_absent(const struct node *node, int key)
{
    return node->is_cache && history.climate == LOSSY && is_followed_through_eviction(key);
}

/* The oracle follows the group only where nothing can remove it. */
static enum detail judged_detail(void)
{
    return history.flushes || history.has_caches ? SHOW_VALUES : SHOW_GROUP_G;
}

/* ---- checks ---- */

/* Compares a node with the oracle, and leaves the oracle's view. Returns what the node shows. */
static const char *judge(struct node *node, int key, struct view *view)
{
    static struct buffer due;
    const char *found = shown(node, keys[key].name, judged_detail());
    bool is_empty_stream = key == KEY_LOG && strcmp(found, "<>") == 0; /* the oracle may take it for absent */
    for (unsigned cleared = 0; cleared < 1U << TTL_HOLDERS; cleared++) {
        oracle_view(&node->known, key, now_of(node), cleared, view);
        if (view->exists && view->type == OF_LIST) oracle_order_list(view, found);
        buffer_clear(&due);
        oracle_describe(view, judged_detail(), &due);
        if (strcmp(found, text_of(&due)) == 0 || (is_empty_stream && !view->exists)) return found;
        if (!view->is_open) break;
    }
    expect(!(is_judged(key) || is_exact_or_absent(node, key)) ||
               (node->is_cache && history.has_evicted && !*found),
           "%c @%lld shows %s as \"%s\", not as \"%s\"%s", node->name, (long long)(now_of(node) - START_MS),
           keys[key].name, found, text_of(&due), view->is_open ? " or with other TTLs" : "");
    return found;
}

/* The values of these keys are the indexes of their acts. */
static void read_shown_acts(struct node *node, int key, struct shown_acts *acts)
{
    *acts = (struct shown_acts){0};
    for (const char *at = shown(node, keys[key].name, SHOW_VALUES); (at = strchr(at, '='));)
        acts->has[strtol(++at, NULL, 10)] = true;
}

/* Is there a command that has removed the value, or has put a newer one in its place? A write to a key that
 * may lack evicted changes writes all its fields again, so it may replace more than its own. */
static bool may_be_gone(const struct knowledge *known, int value)
{
    const struct act *made = &oracle.acts[value];
    for (int i = 0; i < oracle.count; i++) {
        const struct act *act = &oracle.acts[i];
        if (!is_known(known, i) || (act->key != made->key && act->kind != ACT_FLUSH)) continue;
        if (has_seen(i, value) && !history.left_by[i].has[value]) return true;
        if (made->type != OF_HASH || has_seen(i, value) || !is_older(value, i)) continue;
        for (int other = 0; other <= i; other++)
            if (history.left_by[i].has[other] && oracle.acts[other].element == made->element) return true;
    }
    return false;
}

/* A key that shows a value must show all that the value's command had seen, unless a command has removed
 * it. */
static void expect_whole(struct node *node, int key)
{
    struct shown_acts acts;
    read_shown_acts(node, key, &acts);
    for (int earlier = 0; earlier < oracle.count; earlier++) {
        const struct act *act = &oracle.acts[earlier];
        if (act->key != key || (act->kind != ACT_WRITE && act->kind != ACT_INSERT)) continue;
        bool is_implied = false;
        for (int later = earlier + 1; later < oracle.count; later++)
            is_implied |= acts.has[later] && has_seen(later, earlier);
        expect(!acts.has[earlier] || is_known(&node->known, earlier), "%c shows the unseen value %d",
               node->name, earlier);
        expect(acts.has[earlier] || !is_implied || may_be_gone(&node->known, earlier),
               "%c shows a part of %s, which lacks the value %d: %s", node->name, keys[key].name, earlier,
               shown(node, keys[key].name, SHOW_VALUES));
    }
}

static void expect_kept(struct node *node, int key, const struct shown_acts *before)
{
    struct shown_acts after;
    read_shown_acts(node, key, &after);
    for (int value = 0; value < oracle.count; value++)
        expect(!before->has[value] || after.has[value] || may_be_gone(&node->known, value),
               "%c never evicts, and has lost the value %d of %s", node->name, value, keys[key].name);
}

static void check_node(struct node *node)
{
    static struct view view;
    for (int key = 0; key < KEYS; key++) {
        if (!is_used(key)) continue;
        if (is_judged(key) || is_exact_or_absent(node, key)) judge(node, key, &view);
        if (history.has_evicted && history.climate != CHAOTIC && is_followed_through_eviction(key))
            expect_whole(node, key);
    }
}

static void show_all(struct node *node, struct buffer *out)
{
    for (int key = 0; key < KEYS; key++) {
        if (!is_used(key)) continue;
        text_add(out, "%s: ", keys[key].name);
        show_key(node, 0, keys[key].name, SHOW_ALL, out);
        text_add(out, "; ");
    }
}

static void compact_unnoticed(struct node *node)
{
    struct buffer before = {0}, after = {0};
    bool is_checked = history.climate <= LOSSY && !history.has_evicted;
    if (is_checked) show_all(node, &before);
    compact(node, 0);
    if (is_checked) show_all(node, &after);
    expect(strcmp(text_of(&before), text_of(&after)) == 0, "compaction has turned\n  %s\ninto\n  %s",
           text_of(&before), text_of(&after));
    buffer_free(&before);
    buffer_free(&after);
}

/* ---- commands ---- */

/* A command in the making: its text, and the acts that it stands for if it takes effect. */
struct plan {
    struct node *node;
    const char *name;
    struct view view;
    struct act act; /* all its acts begin as this one */
    int count;      /* they are behind oracle.count */
    bool is_absent; /* on its node */
    bool must_fail;
    char text[200];
};

#define say(plan, ...) (void)snprintf((plan)->text, sizeof(plan)->text, __VA_ARGS__)

static struct act *add_act(struct plan *plan, enum act_kind kind, int element)
{
    int index = oracle.count + plan->count++;
    assert_true(index < ACTS_MAX);
    struct act *act = &oracle.acts[index];
    *act = plan->act;
    act->kind = kind;
    act->element = kind == ACT_INSERT ? index : element;
    if (kind == ACT_WRITE || kind == ACT_INSERT) (void)snprintf(act->text, sizeof act->text, "%d", index);
    act->clears_key = act->begins[THE_KEY] = plan->is_absent && plan->count == 1;
    return act;
}

/* Clocks are even and expiry times odd, so that nothing depends on the moment of expiry itself. */
static int64_t draw_ttl(const struct plan *plan)
{
    return draw(3) ? now_of(plan->node) + 1 + 2 * (int64_t)draw(200) : NO_TTL;
}

static bool shows(const struct plan *plan, enum act_type type)
{
    return !plan->is_absent && plan->view.exists && plan->view.type == type;
}

static bool shows_element(const struct plan *plan, int element)
{
    for (int i = 0; i < plan->view.length; i++)
        if (plan->view.elements[i] == element) return shows(plan, plan->act.type);
    return false;
}

static void plan_whole_key(struct plan *plan, enum verb verb)
{
    int64_t ttl_ms = draw_ttl(plan);
    if (verb == EXPIRE && (plan->is_absent || !plan->view.exists)) return;
    if (verb == EXPIRE && ttl_ms == NO_TTL && plan->view.ttl_ms[THE_KEY] == NO_TTL) return;
    enum act_kind kind = verb == SET      ? ACT_WRITE
                         : verb == DEL    ? ACT_DELETE
                         : verb == EXPIRE ? ACT_TOUCH
                                          : ACT_FLUSH;
    struct act *act = add_act(plan, kind, THE_KEY);
    act->begins[THE_KEY] = false;
    act->clears_key = verb != EXPIRE;
    act->sets_ttl[THE_KEY] = verb == SET || verb == EXPIRE;
    act->ttl_ms = ttl_ms;
    if (verb == EXPIRE) act->type = plan->view.type;
    if (verb == SET && draw(4) == 0) act->text[0] = 'w';
    long long at = ttl_ms - START_MS;
    if (verb == FLUSHALL) say(plan, draw(2) ? "FLUSHALL" : "FLUSHDB");
    if (verb == DEL) say(plan, "DEL %s", plan->name);
    if (verb == SET) say(plan, ttl_ms ? "SET %s %s PXAT @%lld" : "SET %s %s", plan->name, act->text, at);
    if (verb == EXPIRE) say(plan, ttl_ms ? "PEXPIREAT %s @%lld" : "PERSIST %s", plan->name, at);
}

static void plan_string(struct plan *plan, enum verb verb)
{
    struct content content = {.is_number = true};
    if (shows(plan, OF_STRING)) content_of(&plan->view, OF_STRING, THE_KEY, &content);
    if (verb == INCR || verb == INCRBYFLOAT) {
        struct act *act = add_act(plan, ACT_INCREMENT, THE_KEY);
        act->amount = (double)(1 + draw(9)) * (draw(4) ? 1 : -1) / (verb == INCR ? 1 : 4);
        plan->must_fail |= !content.is_number || (verb == INCR && strchr(content.text, '.'));
        say(plan, "%s %s %g", verb == INCR ? "INCRBY" : "INCRBYFLOAT", plan->name, act->amount);
        return;
    }
    struct act *act = add_act(plan, ACT_EDIT, THE_KEY);
    act->text[0] = "uvw"[draw(3)];
    act->offset = verb == APPEND ? -1 : (int)draw(4);
    if (verb == APPEND) say(plan, "APPEND %s %s", plan->name, act->text);
    if (verb == SETRANGE) say(plan, "SETRANGE %s %d %s", plan->name, act->offset, act->text);
    if (!content.has_increments) return;
    apply_edit(&content, act); /* an edit of a counter is a write of the result */
    if (content.len >= sizeof act->text || memchr(content.text, 0, content.len)) plan->count = 0;
    (void)snprintf(act->text, sizeof act->text, "%.*s", (int)content.len, content.text);
    act->kind = ACT_WRITE;
    act->clears_key = true;
}

static void plan_field(struct plan *plan, enum verb verb)
{
    int field = FIELD_F + (int)draw(2);
    char name = "-fg"[field];
    bool is_there = shows_element(plan, field);
    struct act *act;
    if (verb == HSET || verb == SADD || verb == ZADD) {
        act = add_act(plan, ACT_WRITE, field);
        act->sets_ttl[field] = verb == HSET;
        if (verb == HSET) say(plan, "HSET %s %c %s", plan->name, name, act->text);
        if (verb == SADD) say(plan, "SADD %s %c", plan->name, name);
        if (verb == ZADD) say(plan, "ZADD %s %s %c", plan->name, act->text, name);
    } else if (verb == HINCRBY || verb == ZINCRBY) {
        act = add_act(plan, ACT_INCREMENT, field);
        act->amount = (double)(1 + draw(9)) / (verb == HINCRBY ? 1 : 2);
        act->begins[field] = verb == HINCRBY && !is_there;
        if (verb == HINCRBY) say(plan, "HINCRBY %s %c %g", plan->name, name, act->amount);
        if (verb == ZINCRBY) say(plan, "ZINCRBY %s %g %c", plan->name, act->amount, name);
    } else if (verb == HEXPIRE) {
        int64_t ttl_ms = draw_ttl(plan);
        if (!is_there || (ttl_ms == NO_TTL && plan->view.ttl_ms[field] == NO_TTL)) return;
        act = add_act(plan, ACT_TOUCH, field);
        act->sets_ttl[field] = true;
        act->ttl_ms = ttl_ms;
        if (ttl_ms == NO_TTL) say(plan, "HPERSIST %s FIELDS 1 %c", plan->name, name);
        if (ttl_ms != NO_TTL)
            say(plan, "HPEXPIREAT %s @%lld FIELDS 1 %c", plan->name, (long long)(ttl_ms - START_MS), name);
    } else if (is_there || !is_judged(plan->act.key)) {
        add_act(plan, ACT_REMOVE, field);
        say(plan, "%s %s %c", verb == HDEL ? "HDEL" : verb == SREM ? "SREM" : "ZREM", plan->name, name);
    }
}

static void plan_list(struct plan *plan, enum verb verb)
{
    const struct view *view = &plan->view;
    bool is_left = draw(2);
    if (verb == PUSH) {
        int first = oracle.count;
        bool pushes_two = draw(3) == 0;
        for (int i = 0; i <= pushes_two; i++)
            add_act(plan, ACT_INSERT, 0)->place = is_left ? AT_HEAD : AT_TAIL;
        say(plan, pushes_two ? "%cPUSH %s %d %d" : "%cPUSH %s %d", "RL"[is_left], plan->name, first,
            first + 1);
        return;
    }
    if (!shows(plan, OF_LIST)) return;
    int rank = verb != POP ? (int)draw((uint64_t)view->length) : is_left ? 0 : view->length - 1;
    int element = view->elements[rank];
    struct content content;
    content_of(view, OF_LIST, element, &content);
    if (verb == LINSERT) {
        struct act *act = add_act(plan, ACT_INSERT, 0);
        act->place = AT_PIVOT;
        for (int i = 0; i < view->length; i++) act->sides[view->elements[i]] = i < rank + !is_left ? -1 : 1;
        say(plan, "LINSERT %s %s %s %d", plan->name, is_left ? "BEFORE" : "AFTER", content.text,
            oracle.count);
    } else if (verb == LSET) {
        add_act(plan, ACT_WRITE, element);
        say(plan, "LSET %s %d %d", plan->name, rank, oracle.count);
    } else if (verb == LTRIM) {
        for (int i = rank + 1; i < view->length; i++) add_act(plan, ACT_REMOVE, view->elements[i]);
        say(plan, "LTRIM %s 0 %d", plan->name, rank);
    } else {
        add_act(plan, ACT_REMOVE, element);
        if (verb == POP) say(plan, "%cPOP %s", "RL"[is_left], plan->name);
        if (verb == LREM) say(plan, "LREM %s 0 %s", plan->name, content.text);
    }
}

/* The entries that the node shows. With caches it may lack some that the oracle has. */
static int list_entries(const struct plan *plan, int *entries)
{
    struct shown_acts acts;
    int count = 0;
    read_shown_acts(plan->node, KEY_LOG, &acts);
    for (int i = 0; i < oracle.count; i++)
        if (acts.has[i]) entries[count++] = i;
    qsort(entries, (size_t)count, sizeof *entries, compare_ids);
    return count;
}

/* The group "f" comes and goes, so the oracle does not follow it. */
static void plan_group(struct plan *plan, enum verb verb, const int *entries, int count)
{
    const char *group = verb == XDESTROY || draw(4) == 0 ? "f" : "g";
    char consumer[2] = {(char)(plan->node->name - 'A' + 'a'), 0};
    int entry = count ? entries[draw((uint64_t)count)] : -1;
    bool is_at_end = draw(2);
    enum act_kind kind = verb == XCREATE ? ACT_CREATE_GROUP : verb == XACK ? ACT_ACKNOWLEDGE : ACT_ASSIGN;
    if (verb == XACK || verb == XCLAIM) {
        if (!count) return;
        for (int tries = 0; tries < 4 && !holder_of(&plan->view, entry); tries++)
            entry = entries[draw((uint64_t)count)];
    }
    struct act *act = add_act(plan, *group == 'g' ? kind : ACT_TOUCH, verb == XREAD ? -1 : entry);
    memcpy(act->text, consumer, sizeof consumer);
    for (int i = 0; i < count && verb == XCREATE && is_at_end && *group == 'g'; i++)
        add_act(plan, ACT_SKIP, entries[i]);
    unsigned long long ms = count ? oracle.acts[entry].id.ms : 0, seq = count ? oracle.acts[entry].id.seq : 0;
    if (verb == XCREATE) say(plan, "XGROUP CREATE log %s %c MKSTREAM", group, "0$"[is_at_end]);
    if (verb == XDESTROY) say(plan, "XGROUP DESTROY log f");
    if (verb == XREAD) say(plan, "XREADGROUP GROUP %s %s COUNT 1 STREAMS log >", group, consumer);
    if (verb == XACK) say(plan, "XACK log %s %llu-%llu", group, ms, seq);
    if (verb == XCLAIM) say(plan, "XCLAIM log %s %s 0 %llu-%llu", group, consumer, ms, seq);
}

static void plan_stream(struct plan *plan, enum verb verb)
{
    if (verb == XADD) {
        add_act(plan, ACT_INSERT, 0);
        say(plan, "XADD %s * f %d", plan->name, oracle.count);
        return;
    }
    int entries[ACTS_MAX], count = list_entries(plan, entries), rank = (int)draw((uint64_t)count);
    if (verb == XTRIM) {
        for (int i = 0; i < rank && i < 3; i++) add_act(plan, ACT_REMOVE, entries[i]);
        say(plan, "XTRIM log MAXLEN %d", count - plan->count);
    } else if (verb == XDEL && count) {
        struct entry_id id = oracle.acts[entries[rank]].id;
        add_act(plan, ACT_REMOVE, entries[rank]);
        say(plan, "XDEL log %llu-%llu", (unsigned long long)id.ms, (unsigned long long)id.seq);
    } else if (verb != XDEL) {
        plan_group(plan, verb, entries, count);
    }
}

static void plan_command(struct plan *plan, enum verb verb)
{
    if (verb <= EXPIRE || verb == FLUSHALL) {
        plan_whole_key(plan, verb);
        return;
    }
    enum act_type type = verb <= SETRANGE  ? OF_STRING
                         : verb <= HEXPIRE ? OF_HASH
                         : verb <= SREM    ? OF_SET
                         : verb <= ZINCRBY ? OF_ZSET
                         : verb <= LTRIM   ? OF_LIST
                                           : OF_STREAM;
    plan->act.type = type;
    plan->must_fail = !plan->is_absent && plan->view.exists && plan->view.type != type;
    if (type == OF_STRING) plan_string(plan, verb);
    if (type >= OF_HASH && type <= OF_ZSET) plan_field(plan, verb);
    if (type == OF_LIST) plan_list(plan, verb);
    if (type == OF_STREAM) plan_stream(plan, verb);
}

/* Completes the act of a group command from its reply. It may have changed no more than a consumer. */
static void read_group_reply(const struct plan *plan, enum verb verb, struct act *act)
{
    if (act->kind == ACT_TOUCH) return;
    bool has_entry = verb == XACK ? word_is(answer.words[0], "1") : answer.count >= 3 && !answer.is_error;
    if (verb == XREAD && has_entry) act->element = (int)word_number(answer.words[3]);
    if (!has_entry) act->kind = ACT_TOUCH;
    if (!is_judged(KEY_LOG) || judged_detail() != SHOW_GROUP_G || !has_group(&plan->view)) return;
    int next = -1;
    for (int i = plan->view.length - 1; i >= 0; i--) {
        const char *holder = holder_of(&plan->view, plan->view.elements[i]);
        if (holder && *holder == '?') next = plan->view.elements[i];
    }
    expect(verb != XREAD || act->element == next, "the group should have delivered the value %d", next);
}

/* The ms of the node's next dot. If a command that the node has not seen has the same, their order would
 * depend on the engine, so the node's clock moves on. */
static int64_t choose_ms(struct node *node)
{
    for (;;) {
        int64_t ms = now_of(node);
        bool is_taken = false;
        for (int i = 0; i < oracle.count; i++)
            if (is_known(&node->known, i) && oracle.acts[i].ms > ms) ms = oracle.acts[i].ms;
        for (int i = 0; i < oracle.count; i++)
            is_taken |= oracle.acts[i].ms == ms && !is_known(&node->known, i);
        if (!is_taken || history.climate == CHAOTIC) return ms;
        advance_clock(node, ms + 2);
    }
}

static void step_command(struct node *node)
{
    static struct plan plan;
    int key;
    do key = (int)draw(KEYS);
    while (!is_used(key));
    enum verb verb =
        key <= KEY_B ? history.verbs[draw(history.verb_count)] : keys[key].verbs[draw(keys[key].count)];
    if (history.flushes && draw(16) == 0) verb = FLUSHALL;
    if (oracle.count > ACTS_MAX / 2) return;

    int64_t ms = choose_ms(node);
    plan.node = node;
    plan.name = keys[key].name;
    plan.count = 0;
    plan.must_fail = false;
    plan.is_absent = !*judge(node, key, &plan.view);
    plan.act = (struct act){.start = node->start,
                            .batch = node->known.batches[node->start],
                            .made_on = node->known,
                            .ms = ms,
                            .now_ms = now_of(node),
                            .key = key};
    plan_command(&plan, verb);
    if (!plan.count) return;

    struct act *act = &oracle.acts[oracle.count];
    bool has_changed = run(node, "%s", plan.text);
    if (verb == XADD && !answer.is_error) act->id = parse_id(answer.words[0]);
    if (verb >= XREAD && verb <= XCLAIM) read_group_reply(&plan, verb, act);
    expect(!answer.is_error || !has_changed, "a command that failed has made a change");
    /* A hash of expired fields keeps its type until it is freed. */
    bool may_fail = plan.view.has_only_expired_fields && act->type != OF_HASH;
    if (is_judged(key) && (verb < XCREATE || verb == FLUSHALL) && !(may_fail && answer.is_error))
        expect(has_changed != plan.must_fail, "the command should have %s",
               plan.must_fail ? "failed" : "made a change");
    if (!has_changed) return;
    for (int i = oracle.count; i < oracle.count + plan.count && history.has_caches; i++) {
        history.left_by[i] = (struct shown_acts){0};
        if (is_followed_through_eviction(key)) read_shown_acts(node, key, &history.left_by[i]);
    }
    oracle.count += plan.count;
}

/* ---- faults ---- */

static void step_save(struct node *node)
{
    ptrdiff_t i = node - world.nodes;
    if (history.snapshot_counts[i] == SNAPSHOTS_MAX) return;
    note("%c saves snapshot %c%u", node->name, node->name, history.snapshot_counts[i]);
    export_state(node, NULL, &history.snapshots[i][history.snapshot_counts[i]++]);
}

static void step_restart(struct node *node)
{
    ptrdiff_t i = node - world.nodes;
    if (world.starts == STARTS_MAX) return;
    if (history.climate == LOSSY) {
        restart(node, NULL);
        return;
    }
    ptrdiff_t owner = history.climate == CHAOTIC ? (ptrdiff_t)draw((uint64_t)world.size) : i;
    unsigned chosen = (unsigned)draw(history.snapshot_counts[owner]);
    if (history.climate == STARVED) history.snapshot_counts[i] = chosen + 1; /* its disk has one past */
    if (history.climate == CHAOTIC && draw(5) == 0) node->id = 1 + (unsigned)draw((uint64_t)world.size);
    history.skew_ms[i] = 2 * ((int64_t)draw(600) - 300);
    node->store->env.now_ms = history.wall_ms + history.skew_ms[i];
    note("%c restarts from snapshot %c%u, with ID %u", node->name, (char)('A' + owner), chosen, node->id);
    restart(node, &history.snapshots[owner][chosen]);
}

static void step_evict(struct node *node)
{
    int key = (int)draw(KEYS);
    while (!is_used(key)) key = (key + 1) % KEYS;
    if (node->is_cache && *shown(node, keys[key].name, SHOW_VALUES))
        history.has_evicted |= evict(node, 0, keys[key].name);
}

enum step { COMMAND, DELIVER, REPORT, COMPACT, EVICT, REPAIR, LOSE, RESTART, SAVE, HURRY, STEP_KINDS };

static enum step draw_step(void)
{
    static const unsigned weights[STEP_KINDS] = {36, 30, 26, 14, 6, 10, 3, 2, 5, 5};
    static const enum step ends[] = {REPAIR, SAVE, STEP_KINDS, STEP_KINDS}; /* by climate */
    unsigned total = 0;
    for (enum step step = 0; step < ends[history.climate]; step++) total += weights[step];
    enum step step = 0;
    for (uint64_t at = draw(total); at >= weights[step]; step++) at -= weights[step];
    return step;
}

static void take_step(void)
{
    history.wall_ms += (int64_t[]){0, 2, 10, 50}[draw(4)];
    for (int i = 0; i < world.size; i++) advance_clock(&world.nodes[i], history.wall_ms + history.skew_ms[i]);
    uint64_t size = (uint64_t)world.size, index = draw(size);
    struct node *node = &world.nodes[index], *other = &world.nodes[(index + 1 + draw(size - 1)) % size];
    enum step step = draw_step();
    struct shown_acts before[2];
    bool must_keep = history.has_evicted && !node->is_cache && history.climate != CHAOTIC &&
                     (step != RESTART || history.climate == LOSSY);
    for (int i = 0; i < 2 && must_keep; i++) read_shown_acts(node, KEY_FIELDS + i, &before[i]);
    switch (step) {
    case COMMAND: step_command(node); break;
    case DELIVER: deliver(node, other, (unsigned[]){1, 3, UINT32_MAX}[draw(3)]); break;
    case REPORT: report(node, other); return;
    case COMPACT: compact_unnoticed(node); break;
    case EVICT: step_evict(node); break;
    case REPAIR: repair(node, other); break;
    case LOSE: lose_changes(node); return;
    case RESTART: step_restart(node); break;
    case SAVE: step_save(node); return;
    default: compact(node, (draw(member_bits()) | UINT64_C(1) << other->id) & member_bits()); break;
    }
    for (int i = 0; i < 2 && must_keep; i++) expect_kept(node, KEY_FIELDS + i, &before[i]);
    check_node(node);
}

/* ---- histories ---- */

static void begin_history(uint64_t seed, enum climate climate)
{
    static const char *const titles[] = {"lagging", "lossy", "starved", "chaotic"};
    static const unsigned key_sets[] = {(1U << KEYS) - 1,
                                        1U << KEY_A | 1U << KEY_B | 1U << KEY_COUNT | 1U << KEY_TALLY,
                                        1U << KEY_A,
                                        1U << KEY_A,
                                        1U << KEY_LOG,
                                        1U << KEY_A | 1U << KEY_FIELDS,
                                        1U << KEY_COUNT | 1U << KEY_SCORES};
    struct prng prng;
    prng_seed(&prng, ~seed);
    int size = (int[]){2, 3, 3, MEMBERS_MAX}[prng_below(&prng, 4)];
    unsigned caches = seed % 3 == 0 ? (unsigned)prng_below(&prng, 1U << size) : 0;
    world_begin(titles[climate], seed, size, caches);
    if (caches && seed % 2) world_share_evictions();
    /* The oracle follows evictions only through streams, and a large key's removal may take a repair. */
    if (caches && climate == LAGGING) world_set_large_cells(LIMIT(large_cells));
    oracle.count = 0;
    history.climate = climate;
    history.keys = key_sets[draw(sizeof key_sets / sizeof *key_sets)];
    if (caches && draw(2)) history.keys |= 1U << KEY_FIELDS;
    history.flushes = draw(4) == 0;
    history.has_caches = caches != 0;
    history.has_evicted = false;
    history.wall_ms = START_MS + 1000;
    /* A few verbs meet more often than all would. Neighbours in the enum are mostly of one type. */
    history.verb_count = 3 + (unsigned)draw(8);
    for (unsigned i = 0; i < history.verb_count; i++)
        history.verbs[i] =
            (i && draw(2) ? history.verbs[i - 1] + 1 : draw(VERBS_FOR_ANY_KEY)) % VERBS_FOR_ANY_KEY;
    if (draw(2)) history.verbs[0] = (enum verb[]){SET, DEL, EXPIRE, PUSH, HSET}[draw(5)];
    for (int i = 0; i < size; i++) {
        history.skew_ms[i] = 2 * ((int64_t)draw(150) - 75);
        history.snapshot_counts[i] = 0;
        if (climate >= STARVED) step_save(&world.nodes[i]);
    }
}

static void expect_agreement(void)
{
    for (int key = 0; key < KEYS; key++) {
        bool has_repaired = history.climate != LAGGING;
        if (!is_used(key) || (history.has_evicted && !has_repaired && !is_followed_through_eviction(key)))
            continue;
        struct node *first = NULL;
        FOR_EACH_MEMBER(node) {
            const char *found = shown(node, keys[key].name, SHOW_ALL);
            if (!*found && history.has_evicted && (node->is_cache || !has_repaired)) continue;
            if (!first) first = node;
            const char *due = shown(first, keys[key].name, SHOW_ALL);
            expect(strcmp(found, due) == 0, "%s is \"%s\" on %c, and \"%s\" on %c", keys[key].name, due,
                   first->name, found, node->name);
        }
    }
    FOR_EACH_MEMBER(node) check_node(node);
}

/* Each start that adds to a counter keeps a sum there, and concurrent XADDs each leave a last ID. Several of
 * these do not fit into the key's metadata. */
static bool may_be_large(struct node *node, int key)
{
    static struct view view;
    uint64_t counting[TTL_HOLDERS] = {0}, adding = 0;
    if (!*judge(node, key, &view)) return false;
    for (int i = 0; i < view.count; i++) {
        const struct act *act = &oracle.acts[view.acts[i]];
        if (act->kind == ACT_INCREMENT && (view.is_live[view.acts[i]] || !is_judged(key)))
            counting[act->element] |= UINT64_C(1) << act->start;
        if (act->type == OF_STREAM) adding |= UINT64_C(1) << act->start;
    }
    for (int element = THE_KEY; element < TTL_HOLDERS; element++)
        if (__builtin_popcountll(counting[element]) >= 2) return true;
    return __builtin_popcountll(adding) >= 4;
}

static void check_rest(void)
{
    align_clocks(1000); /* past every TTL */
    rest(4);
    expect_agreement();
    FOR_EACH_MEMBER(node) {
        unsigned large_keys = 0;
        for (int key = 0; key < KEYS; key++) large_keys += is_used(key) && may_be_large(node, key);
        expect_nothing_left(node, large_keys);
        expect_equal_digests(world.nodes, node);
    }
}

/* Nodes that share an ID cannot wait for each other. */
static void check_rest_without_waiting(void)
{
    align_clocks(2000);
    for (int round = 0; round < 3; round++) {
        repair_all();
        FOR_EACH_MEMBER(node) compact(node, member_bits());
    }
    expect_agreement();
    FOR_EACH_MEMBER(node) expect_equal_digests(world.nodes, node);
}

/* Whatever has happened, deleting all keys frees all. */
static void check_removal(void)
{
    for (int key = 0; key < KEYS; key++)
        if (is_used(key)) run(&world.nodes[0], "DEL %s", keys[key].name);
    deliver_all();
    rest(4);
    FOR_EACH_MEMBER(node) {
        expect_nothing_left(node, 0);
        expect(partition_keys(node->partition, 0) == 0, "%c has a key after all were deleted", node->name);
    }
}

static void play_history(uint64_t seed, enum climate climate)
{
    begin_history(seed, climate);
    for (int steps = (int[]){20, 60, 200}[draw(3)]; steps > 0; steps--) take_step();
    note("the faults end");
    deliver_all();
    if (climate != LAGGING) repair_all();
    align_clocks(0);
    for (int i = 0; i < oracle.count && climate <= LOSSY; i++)
        expect(is_known(&world.nodes[0].known, i), "a command has not reached A");
    expect_agreement();
    if (!history.has_evicted) (climate == CHAOTIC ? check_rest_without_waiting : check_rest)();
    if (climate != CHAOTIC) check_removal();
    world_end();
}

#define CLIMATE_TEST(name, climate)                                                                          \
    static void play_##name(uint64_t seed)                                                                   \
    {                                                                                                        \
        play_history(seed, climate);                                                                         \
    }                                                                                                        \
    static void test_##name(void **state)                                                                    \
    {                                                                                                        \
        play_seeds(play_##name, 600);                                                                        \
    }

CLIMATE_TEST(lagging, LAGGING)
CLIMATE_TEST(lossy, LOSSY)
CLIMATE_TEST(starved, STARVED)
CLIMATE_TEST(chaotic, CHAOTIC)

/* A clone of A goes on with A's run of increments. A's next one must add to what A shows by then. */
static void test_an_increment_adds_to_the_sum_of_a_clone(void **state)
{
    struct node *a = &world.nodes[0], *b = &world.nodes[1];
    world_begin("a clone", 1, 2, 0);
    run(a, "INCRBY count 1");
    repair(b, a);
    struct node *clone = world_start_node(2, false, START_MS + 10);
    clone->id = a->id;
    node_start(clone);
    repair(clone, a);
    report(clone, b);
    run(a, "INCRBY count 20");
    run(clone, "INCRBY count 300");
    repair(a, clone);
    int64_t before = strtoll(shown(a, "count", SHOW_VALUES), NULL, 10);
    run(a, "INCRBY count 4000");
    repair(b, a);
    assert_int_equal(strtoll(shown(b, "count", SHOW_VALUES), NULL, 10), before + 4000);
    world_end();
}

/* ---- an outage ---- */

struct footprint {
    uint64_t side_records, side_bytes, data_bytes;
};

/* A and B work with ever new keys, fields and entries, of which few are live at a time. C never answers. */
static struct footprint footprint_after_outage(int rounds)
{
    struct node *a = &world.nodes[0], *b = &world.nodes[1];
    world_begin("an outage", (uint64_t)rounds, 3, 0);
    world.skips_verify = true;
    run(a, "XGROUP CREATE log g 0 MKSTREAM");
#define ON(node, ...) (run(node, __VA_ARGS__), deliver((node) == a ? b : a, node, UINT32_MAX))
    for (int i = 0; i < rounds; i++) {
        buffer_clear(&world.history);
        align_clocks(200);
        ON(a, "INCR count%d", i);
        ON(b, "DEL count%d", i);
        ON(a, "INCR total");
        ON(b, "SETRANGE text %d x", i % 10);
        ON(a, "PFADD visitors %d", i % 10);
        ON(a, "SET session%d 1 PX 300", i);
        ON(b, "HSETEX recent PX 300 FIELDS 1 f%d 1", i);
        ON(a, "RPUSH queue %d", i);
        ON(b, "LTRIM queue -3 -1");
        ON(a, "ZINCRBY top 1 m%d", i);
        ON(b, "ZREMRANGEBYRANK top 0 -4");
        ON(a, "XADD log %d-1 f v", i + 1);
        ON(b, "XREADGROUP GROUP g b STREAMS log >");
        ON(a, "XACK log g %d-1", i + 1);
        ON(b, "XTRIM log MAXLEN 3");
        report(a, b);
        report(b, a);
        compact(a, UINT64_C(1) << world.nodes[2].id);
        compact(b, UINT64_C(1) << world.nodes[2].id);
    }
#undef ON
    struct footprint footprint = {crdt_side_entries(a->crdt) + crdt_side_entries(b->crdt),
                                  crdt_side_bytes(a->crdt) + crdt_side_bytes(b->crdt),
                                  partition_memory(a->partition) + partition_memory(b->partition)};
    world.skips_verify = false;
    repair_all();
    FOR_EACH_MEMBER(node)
        expect(strtol(shown(node, "total", SHOW_VALUES), NULL, 10) == rounds, "a wrong total");
    world_end();
    return footprint;
}

static void test_memory_does_not_grow_during_an_outage(void **state)
{
    struct footprint brief = footprint_after_outage(100), lengthy = footprint_after_outage(1000);
    assert_in_range(lengthy.side_records, 0, brief.side_records);
    /* Larger numbers have more digits, and tables are seeded differently. */
    assert_in_range(lengthy.side_bytes, 0, brief.side_bytes + brief.side_bytes / 4);
    assert_in_range(lengthy.data_bytes, 0, brief.data_bytes + brief.data_bytes / 4);
}

static int free_snapshots(void **state)
{
    for (int i = 0; i < MEMBERS_MAX; i++)
        for (int k = 0; k < SNAPSHOTS_MAX; k++) buffer_free(&history.snapshots[i][k].messages);
    return 0;
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        world_test(test_lagging),
        world_test(test_lossy),
        world_test(test_starved),
        world_test(test_chaotic),
        world_test(test_an_increment_adds_to_the_sum_of_a_clone),
        world_test(test_memory_does_not_grow_during_an_outage),
    };
    if (argc > 1) cmocka_set_test_filter(argv[1]);
    return cmocka_run_group_tests(tests, NULL, free_snapshots);
}
