/* Sequences: see sequence.h. Leaves hold runs, inner nodes branches; a path ends with any change. */
#include "crdt/sequence.h"

#include "base/hash.h"

#define LEVELS  LIMIT_HEIGHT(12u)
#define ALL     UINT32_MAX
#define UNKNOWN UINT64_MAX /* sums.newest: whether a lost run is seen no stamp tells */

struct node {
    uint32_t count, room;
    char items[];
};

struct path {
    struct crdt_branch *branch[LEVELS + 1]; /* to the node of each level; leaves are level 0 */
    uint32_t at[LEVELS + 1];
};

/* ---- nodes ---- */

static size_t item_size(int level)
{
    return level ? sizeof(struct crdt_branch) : sizeof(struct crdt_run);
}

static uint32_t most_of(int level)
{
    return level ? LIMIT(sequence_node) : LIMIT(sequence_leaf);
}

static size_t node_size(int level, uint32_t room)
{
    return sizeof(struct node) + room * item_size(level);
}

static struct node *node_of(const struct unsettled *u, const struct crdt_branch *branch)
{
    return crdt_at(u, branch->node);
}

static struct crdt_run *runs_of(struct node *node)
{
    return (struct crdt_run *)node->items;
}

static struct crdt_branch *branches_of(struct node *node)
{
    return (struct crdt_branch *)node->items;
}

static crdt_ref make_node(struct unsettled *u, int level, uint32_t room)
{
    crdt_ref ref = crdt_get(u, node_size(level, room));
    *(struct node *)crdt_at(u, ref) = (struct node){.room = room};
    return ref;
}

static void free_node(struct unsettled *u, crdt_ref ref, int level)
{
    const struct node *node = crdt_at(u, ref);
    slab_free(&u->slab, ref, node_size(level, node->room));
}

/* ---- sums ---- */

static uint64_t unsettled_or(uint64_t stamp, uint64_t other)
{
    return stamp > STAMP_SETTLED ? stamp : other;
}

static uint64_t least(uint64_t a, uint64_t b)
{
    return a < b ? a : b;
}

static struct crdt_sums sums_of_run(const struct crdt_run *run)
{
    struct crdt_sums sums = {
        .newest = stamp_later(unsettled_or(run->pushed, 0), run->changed),
        .oldest = least(unsettled_or(run->pushed, UINT64_MAX), unsettled_or(run->changed, UINT64_MAX)),
        .left = run->place == RUN_LEFT ? run->pushed : 0,
        .right = run->place == RUN_RIGHT ? run->pushed : 0,
        .held = run->state == RUN_HELD ? run->count : 0,
        .alive = run->state != RUN_REMOVED ? run->count : 0};
    if (run->is_lost) sums.newest = UNKNOWN;
    return sums;
}

static void add_sums(struct crdt_sums *sums, const struct crdt_sums *more)
{
    sums->newest = stamp_later(sums->newest, more->newest);
    sums->oldest = least(sums->oldest, more->oldest);
    sums->left = stamp_later(sums->left, more->left);
    sums->right = stamp_later(sums->right, more->right);
    sums->held += more->held;
    sums->alive += more->alive;
}

static void sum_up(const struct unsettled *u, struct crdt_branch *branch, int level)
{
    struct node *node = node_of(u, branch);
    branch->sums = (struct crdt_sums){.oldest = UINT64_MAX};
    for (uint32_t i = 0; i < node->count; i++) {
        struct crdt_sums run;
        if (!level) run = sums_of_run(&runs_of(node)[i]);
        add_sums(&branch->sums, level ? &branches_of(node)[i].sums : &run);
    }
}

/* ---- what a view sees ---- */

static bool was_removed_for(const struct unsettled *u, const struct crdt_run *run,
                            const struct stamp_seen *seen)
{
    if (stamp_was_seen(seen, run->changed)) return true;
    for (const struct crdt_note *n = note_first(u, run->others); n; n = note_next(u, run->others, n))
        if (stamp_was_seen(seen, n->stamp)) return true;
    return false;
}

static bool sees(const struct unsettled *u, const struct sequence_view *view, const struct crdt_run *run)
{
    if (!view->seen) return view->sees_all ? run->state != RUN_REMOVED : run->state == RUN_HELD;
    if (!stamp_was_seen(view->seen, run->pushed) || (run->is_lost && !view->sees_lost)) return false;
    return run->state != RUN_REMOVED || !was_removed_for(u, run, view->seen);
}

static uint32_t seen_below(const struct unsettled *u, const struct sequence_view *view,
                           struct crdt_branch *branch, int level)
{
    struct crdt_sums *sums = &branch->sums;
    if (!view->seen) return view->sees_all ? sums->alive : sums->held;
    if (sums->newest < view->unseen) return sums->alive;
    if (sums->tag == view->tag) return sums->seen;
    struct node *node = node_of(u, branch);
    uint32_t seen = 0;
    for (uint32_t i = 0; i < node->count; i++) {
        struct crdt_run *run = &runs_of(node)[i];
        seen += level                ? seen_below(u, view, &branches_of(node)[i], level - 1)
                : sees(u, view, run) ? run->count
                                     : 0;
    }
    sums->tag = view->tag;
    sums->seen = seen;
    return seen;
}

/* He has seen more, or another one comes: what was counted for the last view counts no more. */
static void retag(struct crdt_sequence *s, struct sequence_view *view)
{
    const struct slice *others = &view->seen->others;
    uint64_t viewer =
        hash_bytes(others->ptr, others->len, stamp_replica(view->seen->by) * 2u + view->sees_lost);
    if (viewer != s->viewer && ++s->tag == 0) s->tag = 1;
    s->viewer = viewer;
    view->tag = s->tag;
}

static uint64_t first_unseen(const struct stamp_seen *seen, uint64_t stamp)
{
    for (size_t at = 0; at + sizeof stamp <= seen->others.len; at += sizeof stamp) {
        uint64_t newest;
        memcpy(&newest, seen->others.ptr + at, sizeof newest);
        if (stamp_replica(newest) == stamp_replica(stamp)) return newest + 1;
    }
    return STAMP_SETTLED;
}

struct sequence_view sequence_view(struct unsettled *u, struct crdt_sequence *s,
                                   const struct stamp_seen *seen)
{
    struct sequence_view view = {.seen = seen, .unseen = UNKNOWN, .sees_lost = true};
    if (!seen) return view;
    for (const struct crdt_note *n = note_first(u, s->makers); n; n = note_next(u, s->makers, n))
        if (!stamp_was_seen(seen, n->stamp)) view.unseen = least(view.unseen, first_unseen(seen, n->stamp));
    retag(s, &view);
    return view;
}

/* ---- paths ---- */

static struct node *leaf_of(const struct unsettled *u, const struct path *path)
{
    return node_of(u, path->branch[0]);
}

/* NULL: behind the last one. */
static struct crdt_run *run_at(const struct unsettled *u, const struct path *path)
{
    struct node *leaf = leaf_of(u, path);
    return path->at[0] < leaf->count ? &runs_of(leaf)[path->at[0]] : NULL;
}

static void enter(const struct unsettled *u, struct path *path, int level, uint32_t at)
{
    path->at[level] = at;
    if (level > 0) path->branch[level - 1] = &branches_of(node_of(u, path->branch[level]))[at];
}

static void go_to_end(const struct unsettled *u, struct crdt_sequence *s, struct path *path)
{
    path->branch[s->height] = &s->root;
    for (int level = s->height; level > 0; level--)
        enter(u, path, level, node_of(u, path->branch[level])->count - 1);
    path->at[0] = leaf_of(u, path)->count;
}

/* To the next run, or behind the last one. */
static void go_on(const struct unsettled *u, const struct crdt_sequence *s, struct path *path)
{
    int level = 0;
    if (++path->at[0] < leaf_of(u, path)->count) return;
    while (++level <= s->height && path->at[level] + 1 == node_of(u, path->branch[level])->count) continue;
    if (level > s->height) return;
    enter(u, path, level, path->at[level] + 1);
    while (level > 0) enter(u, path, --level, 0);
}

/* To the run that has the element; returns which of its elements it is. */
static uint32_t go_to_element(const struct unsettled *u, struct crdt_sequence *s,
                              const struct sequence_view *view, uint32_t index, struct path *path)
{
    path->branch[s->height] = &s->root;
    if (index >= seen_below(u, view, &s->root, s->height)) {
        go_to_end(u, s, path);
        return 0;
    }
    for (int level = s->height; level > 0; level--) {
        struct crdt_branch *below = branches_of(node_of(u, path->branch[level]));
        uint32_t at = 0, seen;
        for (; (seen = seen_below(u, view, &below[at], level - 1)) <= index; at++) index -= seen;
        enter(u, path, level, at);
    }
    path->at[0] = 0;
    for (const struct crdt_run *run; (run = run_at(u, path)); path->at[0]++) {
        uint32_t seen = sees(u, view, run) ? run->count : 0;
        if (index < seen) break;
        index -= seen;
    }
    return index;
}

static uint32_t held_before(const struct unsettled *u, const struct crdt_sequence *s, const struct path *path)
{
    uint32_t held = 0;
    struct node *leaf = leaf_of(u, path);
    for (uint32_t i = 0; i < path->at[0]; i++)
        if (runs_of(leaf)[i].state == RUN_HELD) held += runs_of(leaf)[i].count;
    for (int level = 1; level <= s->height; level++)
        for (uint32_t i = 0; i < path->at[level]; i++)
            held += branches_of(node_of(u, path->branch[level]))[i].sums.held;
    return held;
}

/* ---- growing ---- */

/* A sibling behind the node takes what stands from `keep` on. The node above has room. */
static void split(struct unsettled *u, struct path *path, int level, uint32_t keep)
{
    struct node *node = node_of(u, path->branch[level]), *above = node_of(u, path->branch[level + 1]);
    struct crdt_branch *branch = path->branch[level], sibling = {.node = make_node(u, level, most_of(level))};
    struct node *other = node_of(u, &sibling);
    other->count = node->count - keep;
    memcpy(other->items, node->items + keep * item_size(level), other->count * item_size(level));
    node->count = keep;
    sum_up(u, branch, level);
    sum_up(u, &sibling, level);
    uint32_t behind = above->count++ - path->at[level + 1] - 1;
    memmove(branch + 2, branch + 1, behind * sizeof *branch);
    branch[1] = sibling;
}

static void grow(struct unsettled *u, struct crdt_branch *branch, int level)
{
    crdt_ref old = branch->node;
    const struct node *node = crdt_at(u, old);
    uint32_t room = node->room * 2 < most_of(level) ? node->room * 2 : most_of(level);
    branch->node = make_node(u, level, room);
    struct node *larger = node_of(u, branch);
    larger->count = node->count;
    memcpy(larger->items, node->items, node->count * item_size(level));
    free_node(u, old, level);
}

static void raise_root(struct unsettled *u, struct crdt_sequence *s, struct path *path)
{
    struct crdt_branch below = s->root;
    CHECK(s->height < LEVELS);
    s->root.node = make_node(u, ++s->height, 2);
    struct node *root = node_of(u, &s->root);
    root->count = 1;
    branches_of(root)[0] = below;
    path->branch[s->height] = &s->root;
    enter(u, path, s->height, 0);
}

/* For one more item: at the path, or, above the leaf, behind it. Appending leaves full nodes behind. */
static void make_room(struct unsettled *u, struct crdt_sequence *s, struct path *path, int level)
{
    struct node *node = node_of(u, path->branch[level]);
    uint32_t at = path->at[level], count = node->count, keep = count / 2;
    if (count < node->room) return;
    if (count < most_of(level)) {
        grow(u, path->branch[level], level);
        enter(u, path, level, at);
        return;
    }
    if (level == s->height) raise_root(u, s, path);
    make_room(u, s, path, level + 1);
    if (at == 0) keep = level > 0;
    if (at + (level > 0) == count) keep = at;
    split(u, path, level, keep);
    if (at > keep || (at == keep && at > 0)) {
        enter(u, path, level + 1, path->at[level + 1] + 1);
        at -= keep;
    }
    enter(u, path, level, at);
}

/* What was counted for a view stays true whatever others change, as it has not seen that. Of what its maker
 * changes it sees `more`, or less. */
static void add_seen(const struct crdt_sequence *s, const struct path *path, const struct sequence_view *view,
                     int more)
{
    for (int level = 0; level <= s->height && view->seen; level++) {
        struct crdt_sums *sums = &path->branch[level]->sums;
        if (sums->tag == view->tag) sums->seen += (uint32_t)more;
    }
}

/* In front of the path, which ends. */
static void put_run(struct unsettled *u, struct crdt_sequence *s, struct path *path,
                    const struct crdt_run *run)
{
    make_room(u, s, path, 0);
    struct node *leaf = leaf_of(u, path);
    struct crdt_run *at = &runs_of(leaf)[path->at[0]];
    struct crdt_sums sums = sums_of_run(run);
    memmove(at + 1, at, (leaf->count++ - path->at[0]) * sizeof *at);
    *at = *run;
    for (int level = 0; level <= s->height; level++) add_sums(&path->branch[level]->sums, &sums);
}

static crdt_ref copy_notes(struct unsettled *u, crdt_ref ring)
{
    crdt_ref copy = 0;
    for (const struct crdt_note *n = note_first(u, ring); n; n = note_next(u, ring, n))
        note_add(u, &copy, n->stamp, NOTE_MISSING, SLICE(""));
    return copy;
}

/* So that a run begins with this element. */
static void split_run(struct unsettled *u, struct crdt_sequence *s, const struct sequence_view *view,
                      uint32_t index)
{
    struct path path;
    uint32_t keep = go_to_element(u, s, view, index, &path);
    if (!keep) return;
    struct crdt_run *run = run_at(u, &path), rest = *run;
    rest.count -= keep;
    rest.others = copy_notes(u, run->others);
    run->count = keep;
    for (int level = 0; level <= s->height; level++) {
        struct crdt_sums *sums = &path.branch[level]->sums;
        if (run->state == RUN_HELD) sums->held -= rest.count;
        if (run->state != RUN_REMOVED) sums->alive -= rest.count;
    }
    path.at[0]++;
    put_run(u, s, &path, &rest);
}

/* ---- the whole ---- */

crdt_ref sequence_new(struct unsettled *u, uint32_t count, bool is_lost)
{
    crdt_ref ref = crdt_get(u, sizeof(struct crdt_sequence));
    struct crdt_sequence *s = crdt_at(u, ref);
    struct crdt_run run = {.pushed = STAMP_SETTLED,
                           .count = is_lost ? 0 : count,
                           .state = is_lost ? RUN_ABSENT : RUN_HELD,
                           .is_lost = is_lost};
    *s = (struct crdt_sequence){.has_lost = is_lost, .root.sums.oldest = UINT64_MAX};
    s->root.node = make_node(u, 0, 2);
    if (count || is_lost) sequence_append(u, s, &run);
    return ref;
}

static void free_below(struct unsettled *u, struct crdt_branch *branch, int level)
{
    struct node *node = node_of(u, branch);
    for (uint32_t i = 0; i < node->count; i++) {
        if (level)
            free_below(u, &branches_of(node)[i], level - 1);
        else
            note_drop_all(u, &runs_of(node)[i].others);
    }
    free_node(u, branch->node, level);
}

void sequence_free(struct unsettled *u, crdt_ref ref)
{
    struct crdt_sequence *s = crdt_at(u, ref);
    if (!s) return;
    free_below(u, &s->root, s->height);
    note_drop_all(u, &s->makers);
    note_drop_all(u, &s->values);
    slab_free(&u->slab, ref, sizeof *s);
}

static void tell_below(const struct unsettled *u, const struct crdt_branch *branch, int level,
                       sequence_tell *tell, void *context)
{
    struct node *node = node_of(u, branch);
    for (uint32_t i = 0; i < node->count; i++) {
        if (level)
            tell_below(u, &branches_of(node)[i], level - 1, tell, context);
        else
            tell(context, &runs_of(node)[i]);
    }
}

void sequence_each(const struct unsettled *u, const struct crdt_sequence *s, sequence_tell *tell,
                   void *context)
{
    tell_below(u, &s->root, s->height, tell, context);
}

static void note_maker(struct unsettled *u, struct crdt_sequence *s, uint64_t by)
{
    if (by <= STAMP_SETTLED) return;
    for (const struct crdt_note *n = note_first(u, s->makers); n; n = note_next(u, s->makers, n)) {
        if (stamp_replica(n->stamp) != stamp_replica(by)) continue;
        ((struct crdt_note *)n)->stamp = stamp_later(n->stamp, by);
        return;
    }
    note_add(u, &s->makers, by, NOTE_MISSING, SLICE(""));
}

void sequence_append(struct unsettled *u, struct crdt_sequence *s, const struct crdt_run *run)
{
    struct path path;
    go_to_end(u, s, &path);
    put_run(u, s, &path, run);
    s->has_lost |= run->is_lost;
    note_maker(u, s, run->pushed);
    note_maker(u, s, run->changed);
    for (const struct crdt_note *n = note_first(u, run->others); n; n = note_next(u, run->others, n))
        note_maker(u, s, n->stamp);
}

/* ---- lost runs ---- */

/* The one whose length nobody has told has `more` elements. False: there is none. */
static bool measure_lost(struct unsettled *u, struct crdt_branch *branch, int level, uint32_t more)
{
    struct node *node = node_of(u, branch);
    if (branch->sums.newest != UNKNOWN) return false;
    for (uint32_t i = 0; i < node->count; i++) {
        struct crdt_run *run = &runs_of(node)[i];
        if (level ? !measure_lost(u, &branches_of(node)[i], level - 1, more) : !run->is_lost || run->count)
            continue;
        if (!level) run->count = more;
        sum_up(u, branch, level);
        return true;
    }
    return false;
}

bool sequence_match(struct unsettled *u, struct crdt_sequence *s, struct sequence_view *view, uint64_t len)
{
    uint32_t seen = seen_below(u, view, &s->root, s->height);
    if (seen == len) return true;
    if (!s->has_lost || len > UINT32_MAX) return false;
    if (len > seen && measure_lost(u, &s->root, s->height, (uint32_t)len - seen)) return true;
    view->sees_lost = false;
    retag(s, view);
    return seen_below(u, view, &s->root, s->height) == len;
}

/* ---- changes ---- */

/* The first RUN_RIGHT that is newer comes behind it. */
static void go_to_right(const struct unsettled *u, struct crdt_sequence *s, uint64_t by, struct path *path)
{
    go_to_end(u, s, path);
    if (s->root.sums.right < by) return;
    for (int level = s->height; level > 0; level--) {
        struct crdt_branch *below = branches_of(node_of(u, path->branch[level]));
        uint32_t at = 0;
        while (below[at].sums.right < by) at++;
        enter(u, path, level, at);
    }
    path->at[0] = 0;
    for (const struct crdt_run *run; (run = run_at(u, path)); path->at[0]++)
        if (run->place == RUN_RIGHT && run->pushed > by) return;
}

static void skip_newer_children(const struct unsettled *u, const struct crdt_sequence *s, uint64_t by,
                                struct path *path)
{
    const struct crdt_run *run;
    while ((run = run_at(u, path)) && run->place == RUN_CHILD && run->pushed > by) go_on(u, s, path);
}

/* The last RUN_LEFT that is newer comes before it, with all that was put behind that. */
static void go_to_left(const struct unsettled *u, struct crdt_sequence *s, uint64_t by, struct path *path)
{
    bool has_newer = s->root.sums.left > by;
    path->branch[s->height] = &s->root;
    for (int level = s->height; level > 0; level--) {
        struct node *node = node_of(u, path->branch[level]);
        uint32_t at = has_newer ? node->count - 1 : 0;
        while (has_newer && branches_of(node)[at].sums.left < by) at--;
        enter(u, path, level, at);
    }
    path->at[0] = 0;
    if (!has_newer) return;
    struct node *leaf = leaf_of(u, path);
    uint32_t at = leaf->count - 1;
    while (runs_of(leaf)[at].place != RUN_LEFT || runs_of(leaf)[at].pushed < by) at--;
    path->at[0] = at;
    go_on(u, s, path);
    skip_newer_children(u, s, by, path);
}

uint32_t sequence_insert(struct unsettled *u, struct crdt_sequence *s, const struct sequence_view *view,
                         int64_t index, uint64_t by, enum run_state state)
{
    struct path path;
    struct crdt_run run = {.pushed = by, .count = 1, .state = (uint8_t)state};
    run.place = index == 0 ? RUN_LEFT : index < 0 ? RUN_RIGHT : RUN_CHILD;
    if (run.place == RUN_CHILD) {
        split_run(u, s, view, (uint32_t)index);
        go_to_element(u, s, view, (uint32_t)index - 1, &path);
        go_on(u, s, &path);
        skip_newer_children(u, s, by, &path);
    } else {
        (run.place == RUN_LEFT ? go_to_left : go_to_right)(u, s, by, &path);
    }
    uint32_t held = run_at(u, &path) ? held_before(u, s, &path) : s->root.sums.held;
    put_run(u, s, &path, &run);
    add_seen(s, &path, view, 1);
    note_maker(u, s, by);
    return held;
}

bool sequence_set(struct unsettled *u, struct crdt_sequence *s, const struct sequence_view *view,
                  uint32_t index, uint64_t by, uint32_t *held)
{
    struct path path;
    split_run(u, s, view, index + 1);
    split_run(u, s, view, index);
    go_to_element(u, s, view, index, &path);
    struct crdt_run *run = run_at(u, &path);
    if (run->state == RUN_REMOVED || run->changed > by) return false;
    run->changed = by;
    struct crdt_sums sums = {.newest = by, .oldest = by};
    for (int level = 0; level <= s->height; level++) add_sums(&path.branch[level]->sums, &sums);
    note_maker(u, s, by);
    *held = held_before(u, s, &path);
    return run->state == RUN_HELD;
}

struct removal {
    struct unsettled *u;
    const struct sequence_view *view;
    uint64_t by;
    sequence_gone *gone;
    void *context;
    uint32_t skipped, left;     /* that the view sees: not yet there, and still to remove */
    uint32_t held_before, held; /* of what is held here: how many stay before it, and how many go there */
};

static void tell_gone(struct removal *r)
{
    if (r->held && r->gone) r->gone(r->context, r->held_before, r->held);
    r->held = 0;
}

static void pass_held(struct removal *r, uint32_t held)
{
    if (held) tell_gone(r);
    r->held_before += held;
}

static void remove_run(struct removal *r, struct crdt_run *run)
{
    if (!sees(r->u, r->view, run) || !run->count) {
        if (run->state == RUN_HELD) pass_held(r, run->count);
        return;
    }
    r->left -= run->count < r->left ? run->count : r->left;
    if (run->state == RUN_REMOVED) {
        note_add(r->u, &run->others, r->by, NOTE_MISSING, SLICE(""));
        return;
    }
    if (run->state == RUN_HELD) r->held += run->count;
    run->state = RUN_REMOVED;
    run->changed = r->by;
}

static void remove_below(struct removal *r, struct crdt_branch *branch, int level)
{
    struct node *node = node_of(r->u, branch);
    uint32_t seen = seen_below(r->u, r->view, branch, level);
    if (seen <= r->skipped || !r->left) {
        r->skipped -= r->left ? seen : 0;
        pass_held(r, branch->sums.held);
        return;
    }
    for (uint32_t i = 0; i < node->count; i++) {
        struct crdt_run *run = &runs_of(node)[i];
        if (level) {
            remove_below(r, &branches_of(node)[i], level - 1);
        } else if (!r->left || (r->skipped && sees(r->u, r->view, run))) {
            r->skipped -= r->left ? run->count : 0;
            if (run->state == RUN_HELD) pass_held(r, run->count);
        } else {
            remove_run(r, run);
        }
    }
    sum_up(r->u, branch, level);
}

/* One element, the first of its run: most removals are. False: it is not; nothing has changed. */
static bool remove_one(struct unsettled *u, struct crdt_sequence *s, const struct sequence_view *view,
                       uint32_t index, uint64_t by, sequence_gone *gone, void *context)
{
    struct path path;
    if (go_to_element(u, s, view, index, &path)) return false;
    struct crdt_run *run = run_at(u, &path), dead = *run;
    if (run->state == RUN_REMOVED || run->is_lost) return false;
    bool is_held = run->state == RUN_HELD;
    uint32_t held = is_held && gone ? held_before(u, s, &path) : 0;
    struct crdt_sums sums = {.newest = by, .oldest = by};
    for (int level = 0; level <= s->height; level++) {
        add_sums(&path.branch[level]->sums, &sums);
        path.branch[level]->sums.held -= is_held;
        path.branch[level]->sums.alive--;
    }
    add_seen(s, &path, view, -1);
    dead.state = RUN_REMOVED;
    dead.changed = by;
    dead.count = 1;
    if (run->count == 1) {
        *run = dead;
    } else {
        run->count--;
        put_run(u, s, &path, &dead);
    }
    if (is_held && gone) gone(context, held, 1);
    return true;
}

void sequence_remove(struct unsettled *u, struct crdt_sequence *s, const struct sequence_view *view,
                     uint32_t index, uint32_t count, uint64_t by, sequence_gone *gone, void *context)
{
    struct removal removal = {
        .u = u, .view = view, .by = by, .gone = gone, .context = context, .skipped = index, .left = count};
    note_maker(u, s, by);
    if (count == 1 && remove_one(u, s, view, index, by, gone, context)) return;
    if (count < ALL) split_run(u, s, view, index + count);
    split_run(u, s, view, index);
    remove_below(&removal, &s->root, s->height);
    tell_gone(&removal);
}

void sequence_clear(struct unsettled *u, struct crdt_sequence *s, const struct stamp_seen *seen, bool own,
                    sequence_gone *gone, void *context)
{
    struct sequence_view view = {.sees_all = true};
    if (!own) view = sequence_view(u, s, seen);
    if (!s->cleared || seen->by < s->cleared) s->cleared = seen->by;
    if (seen_below(u, &view, &s->root, s->height))
        sequence_remove(u, s, &view, 0, ALL, seen->by, gone, context);
}

static void evict_below(struct unsettled *u, struct crdt_branch *branch, int level)
{
    struct node *node = node_of(u, branch);
    if (!branch->sums.held) return;
    for (uint32_t i = 0; i < node->count; i++) {
        struct crdt_run *run = &runs_of(node)[i];
        if (level)
            evict_below(u, &branches_of(node)[i], level - 1);
        else if (run->state == RUN_HELD)
            run->state = RUN_ABSENT;
    }
    sum_up(u, branch, level);
}

void sequence_evict(struct unsettled *u, struct crdt_sequence *s)
{
    evict_below(u, &s->root, s->height);
}

/* ---- settling ---- */

struct settling {
    struct unsettled *u;
    uint64_t horizon;
    bool drops_lost;
    bool behind_gone; /* what stood just before is gone */
};

static bool is_settled(const struct settling *g, uint64_t stamp)
{
    return stamp_time(stamp) <= g->horizon;
}

static bool has_gone(const struct settling *g, const struct crdt_run *run)
{
    if (run->is_lost && g->drops_lost) return true;
    if (run->state != RUN_REMOVED) return false;
    bool gone = is_settled(g, run->changed);
    for (const struct crdt_note *n = note_first(g->u, run->others); n; n = note_next(g->u, run->others, n))
        gone |= is_settled(g, n->stamp);
    return gone;
}

static void settle_run(struct settling *g, struct crdt_run *run)
{
    if (is_settled(g, run->pushed) || (g->behind_gone && run->place == RUN_CHILD)) run->place = RUN_FIXED;
    if (is_settled(g, run->pushed)) run->pushed = STAMP_SETTLED;
    if (is_settled(g, run->changed)) run->changed = STAMP_NEVER;
    g->behind_gone = false;
}

static bool are_alike(const struct crdt_run *a, const struct crdt_run *b)
{
    return a->pushed == STAMP_SETTLED && b->pushed == STAMP_SETTLED && a->changed == b->changed &&
           (a->state == RUN_REMOVED || !a->changed) && !a->others && !b->others && a->state == b->state &&
           !a->is_lost && !b->is_lost && a->count < ALL - b->count;
}

static void melt(struct node *leaf)
{
    struct crdt_run *runs = runs_of(leaf);
    uint32_t kept = 0;
    for (uint32_t i = 0; i < leaf->count; i++) {
        if (kept && are_alike(&runs[kept - 1], &runs[i]))
            runs[kept - 1].count += runs[i].count;
        else
            runs[kept++] = runs[i];
    }
    leaf->count = kept;
}

static void settle_leaf(struct settling *g, struct node *leaf)
{
    struct crdt_run *runs = runs_of(leaf);
    uint32_t kept = 0;
    for (uint32_t i = 0; i < leaf->count; i++) {
        if (has_gone(g, &runs[i])) {
            note_drop_all(g->u, &runs[i].others);
            g->behind_gone = true;
            continue;
        }
        runs[kept] = runs[i];
        settle_run(g, &runs[kept++]);
    }
    leaf->count = kept;
    melt(leaf);
}

/* What the second one has goes into the first, if there is room. */
static bool unite(struct unsettled *u, struct crdt_branch *first, struct crdt_branch *second, int level)
{
    struct node *node = node_of(u, first), *other = node_of(u, second);
    if (node->count + other->count >= node->room) return false;
    memcpy(node->items + node->count * item_size(level), other->items, other->count * item_size(level));
    node->count += other->count;
    if (!level) melt(node);
    free_node(u, second->node, level);
    sum_up(u, first, level);
    return true;
}

/* The first run below stands behind something that has gone. */
static void fix_first(struct unsettled *u, struct crdt_branch *branch, int level)
{
    for (; level > 0; level--) branch = branches_of(node_of(u, branch));
    struct crdt_run *run = runs_of(node_of(u, branch));
    if (run->place == RUN_CHILD) run->place = RUN_FIXED;
}

static void settle_below(struct settling *g, struct crdt_branch *branch, int level)
{
    struct unsettled *u = g->u;
    struct node *node = node_of(u, branch);
    bool has_lost = g->drops_lost && branch->sums.newest == UNKNOWN;
    if (stamp_time(branch->sums.oldest) > g->horizon && !has_lost) {
        if (g->behind_gone && node->count) fix_first(u, branch, level);
        g->behind_gone = g->behind_gone && !node->count;
        return;
    }
    uint32_t kept = 0;
    if (!level) settle_leaf(g, node);
    for (uint32_t i = 0; level && i < node->count; i++) {
        struct crdt_branch *below = branches_of(node);
        settle_below(g, &below[i], level - 1);
        if (!node_of(u, &below[i])->count)
            free_node(u, below[i].node, level - 1);
        else if (!kept || !unite(u, &below[kept - 1], &below[i], level - 1))
            below[kept++] = below[i];
    }
    if (level) node->count = kept;
    sum_up(u, branch, level);
}

void sequence_settle(struct unsettled *u, struct crdt_sequence *s, uint64_t horizon)
{
    struct settling settling = {u, horizon, s->cleared && stamp_time(s->cleared) <= horizon, false};
    if (stamp_time(s->root.sums.oldest) > horizon && !(settling.drops_lost && s->has_lost)) return;
    settle_below(&settling, &s->root, s->height);
    if (settling.drops_lost) s->has_lost = false;
    if (settling.drops_lost) s->cleared = 0;
    while (s->height) {
        crdt_ref old = s->root.node;
        uint32_t count = node_of(u, &s->root)->count;
        if (count > 1) return;
        if (count)
            s->root = branches_of(node_of(u, &s->root))[0];
        else
            s->root = (struct crdt_branch){{.oldest = UINT64_MAX}, make_node(u, 0, 2)};
        free_node(u, old, s->height);
        s->height = count ? s->height - 1 : 0;
    }
}
