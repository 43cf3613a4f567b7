/* What all changes together make of a list: each element has a path, and paths sort as the list does. Knows
 * no horizon and no order of arrival, and shares nothing with src/crdt. Included by merge_test.c. */
#define STEPS_MAX 64

struct element {
    uint64_t steps[STEPS_MAX]; /* stamps of the insertions on the way to it: the last is its own */
    int depth;
    bool is_left;
    const struct fact *value;
    uint64_t removals[40]; /* places of those who removed it, in `all` */
    int removals_count;
};

struct elements {
    struct element *items;
    size_t count;
};

/* Pushed at the left: the newest first; at the right: the newest last. Behind an element: those that were put
 * there, the newest first. */
static int by_path(const void *left, const void *right)
{
    const struct element *a = *(struct element *const *)left, *b = *(struct element *const *)right;
    if (a->is_left != b->is_left) return a->is_left ? -1 : 1;
    for (int i = 0; i < a->depth && i < b->depth; i++) {
        if (a->steps[i] == b->steps[i]) continue;
        bool newest_first = i > 0 || a->is_left;
        return (a->steps[i] > b->steps[i]) == newest_first ? -1 : 1;
    }
    return a->depth - b->depth;
}

/* As the maker of a change saw it; NULL: as it is in the end. */
static size_t list_for(const struct facts *all, const struct elements *elements, const struct fact *who,
                       struct element **out)
{
    size_t count = 0;
    for (struct element *e = elements->items; e < elements->items + elements->count; e++) {
        bool exists = !who || has_seen(who, e->steps[e->depth - 1]);
        for (int i = 0; i < e->removals_count; i++)
            exists &= who && !has_seen(who, all->items[e->removals[i]].record.stamp);
        if (exists) out[count++] = e;
    }
    if (count) qsort(out, count, sizeof *out, by_path);
    return count;
}

static void remove_for(const struct facts *all, struct element *e, const struct fact *who)
{
    assert_true(e->removals_count < 40);
    e->removals[e->removals_count++] = (uint64_t)(who - all->items);
}

static void put_element(struct elements *elements, struct element *const *seen, const struct fact *f)
{
    struct element *e = &elements->items[elements->count++];
    int64_t index = record_arg_int(&f->record, 0);
    *e = (struct element){.is_left = index == 0};
    if (index > 0)
        *e = (struct element){.depth = seen[index - 1]->depth, .is_left = seen[index - 1]->is_left};
    assert_true(e->depth < STEPS_MAX);
    if (index > 0) memcpy(e->steps, seen[index - 1]->steps, sizeof e->steps);
    e->steps[e->depth++] = f->record.stamp;
    e->value = f;
}

static void fold_list(const struct facts *all, char *out, size_t size)
{
    struct elements elements = {calloc(all->count + 1, sizeof *elements.items), 0};
    struct element **seen = calloc(all->count + 1, sizeof *seen);
    size_t len = 0, count;
    for (const struct fact *f = all->items; f < all->items + all->count; f++) {
        const struct record *r = &f->record;
        count = list_for(all, &elements, f, seen);
        for (size_t i = 0; f->clears && i < count; i++) remove_for(all, seen[i], f);
        if (r->op < RECORD_LIST_INSERT || r->op > RECORD_LIST_REMOVE) continue;
        int64_t index = record_arg_int(r, 0);
        if (r->args_count > 2) assert_int_equal(record_arg_int(r, 2), count);
        if (r->op == RECORD_LIST_INSERT) put_element(&elements, seen, f);
        if (r->op == RECORD_LIST_SET) seen[index]->value = f;
        for (int64_t i = 0; r->op == RECORD_LIST_REMOVE && i < record_arg_int(r, 1); i++)
            remove_for(all, seen[index + i], f);
    }
    count = list_for(all, &elements, NULL, seen);
    for (size_t i = 0; i < count; i++) {
        struct slice value = seen[i]->value->record.args[1];
        len += (size_t)snprintf(out + len, size - len, "%s%.*s", i ? " " : "[", (int)value.len, value.ptr);
    }
    if (count) snprintf(out + len, size - len, "]");
    free(elements.items);
    free(seen);
}
