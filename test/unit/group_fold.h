/* What all changes together make of a stream's consumer groups: each group, consumer and delivery by itself.
 * Knows no horizon and no order of arrival, and shares nothing with src/crdt. Included by merge_test.c. */
#define DELIVERED_MAX 200

static bool is_of_group(const struct fact *f)
{
    return f->record.op >= RECORD_GROUP_SET && f->record.op <= RECORD_CONSUMER_REMOVE;
}

/* A part of a group: the group itself, (`consumer`) one of its consumers, or (`id`) one of its entries. */
struct part {
    struct slice group;
    const struct slice *consumer;
    const struct stream_id *id;
};

/* Is the entry in this delivery, or settled by it? */
static bool has_entry(const struct record *r, struct stream_id id, struct delivered *found)
{
    struct delivery_state state;
    struct delivered each = {0};
    bool delivers = r->op == RECORD_GROUP_DELIVER, has = false;
    struct slice batch = r->args[delivers ? 3 : 1];
    if (delivers) memcpy(&state, r->args[2].ptr, sizeof state);
    while (batch.len > 0) {
        assert_true(mutate_batch_take(&batch, delivers ? &state : NULL, &each));
        if (stream_id_compare(each.id, id) != 0) continue;
        *found = each;
        has = true;
    }
    return has;
}

static bool concerns(const struct fact *f, const struct part *part)
{
    struct delivered found;
    const struct record *r = &f->record;
    if (!is_of_group(f) || !slice_equal(r->args[0], part->group)) return false;
    if (part->id)
        return (r->op == RECORD_GROUP_DELIVER || r->op == RECORD_GROUP_SETTLE) &&
               has_entry(r, *part->id, &found);
    if (!part->consumer) return r->op == RECORD_GROUP_SET;
    return r->op == RECORD_GROUP_DELIVER && slice_equal(r->args[1], *part->consumer) &&
           !slice_equal(*part->consumer, STREAM_NOBODY);
}

static bool removes(const struct fact *f, const struct part *part)
{
    const struct record *r = &f->record;
    if (f->clears) return true;
    if (!is_of_group(f) || !slice_equal(r->args[0], part->group)) return false;
    return r->op == RECORD_GROUP_SET || r->op == RECORD_GROUP_REMOVE ||
           (r->op == RECORD_CONSUMER_REMOVE && part->consumer && slice_equal(r->args[1], *part->consumer));
}

/* The newest write that nobody has removed, with all that is older; *done: somebody has settled it, or a
 * consumer has asked, and nobody who has removed that had seen it. */
static const struct fact *fold_part(const struct facts *all, const struct part *part, uint64_t clash,
                                    bool *done)
{
    const struct fact *winner = NULL, *end = all->items + all->count;
    uint64_t floor = clash;
    *done = false;
    for (const struct fact *x = all->items; x < end; x++)
        for (const struct fact *w = all->items; removes(x, part) && w < end; w++)
            if (concerns(w, part) && has_seen(x, w->record.stamp) && w->record.stamp > floor)
                floor = w->record.stamp;
    for (const struct fact *w = all->items; w < end; w++) {
        if (!concerns(w, part)) continue;
        if (!w->adds && w->record.stamp > floor) winner = w;
        bool counts = (w->adds || part->consumer) && w->record.stamp > clash;
        for (const struct fact *x = all->items; counts && x < end; x++) {
            bool replaces = part->id && concerns(x, part) && !x->adds;
            counts = !((removes(x, part) || replaces) && has_seen(x, w->record.stamp));
        }
        *done |= counts;
    }
    return winner;
}

static int by_id(const void *a, const void *b)
{
    return stream_id_compare(*(const struct stream_id *)a, *(const struct stream_id *)b);
}

/* All IDs that were ever delivered or settled in the group, and those that the stream has. */
static int list_ids(const struct facts *all, struct slice group, const struct stream_id *present, int count,
                    struct stream_id *ids)
{
    int n = 0, kept = 0;
    for (; n < count; n++) ids[n] = present[n];
    for (const struct fact *f = all->items; f < all->items + all->count; f++) {
        const struct record *r = &f->record;
        struct delivery_state state = {0};
        struct delivered each = {0};
        bool delivers = r->op == RECORD_GROUP_DELIVER;
        if ((!delivers && r->op != RECORD_GROUP_SETTLE) || !slice_equal(r->args[0], group)) continue;
        if (delivers) memcpy(&state, r->args[2].ptr, sizeof state);
        for (struct slice batch = r->args[delivers ? 3 : 1]; batch.len > 0; ids[n++] = each.id) {
            assert_true(n < DELIVERED_MAX && mutate_batch_take(&batch, delivers ? &state : NULL, &each));
        }
    }
    if (n) qsort(ids, (size_t)n, sizeof *ids, by_id);
    for (int i = 0; i < n; i++)
        if (!kept || by_id(&ids[kept - 1], &ids[i])) ids[kept++] = ids[i];
    return kept;
}

static void fold_group(const struct facts *all, uint64_t clash, const struct fact *begins,
                       const struct stream_id *present, int count, char *out, size_t size)
{
    struct stream_id ids[DELIVERED_MAX], from, last;
    struct slice group = begins->record.args[0];
    char pending[400] = "";
    size_t len = 0;
    bool done;
    int n = list_ids(all, group, present, count, ids);
    memcpy(&from, begins->record.args[1].ptr, sizeof from);
    last = from;
    for (int i = 0; i < n; i++) {
        const struct part part = {.group = group, .id = &ids[i]};
        const struct fact *winner = fold_part(all, &part, clash, &done);
        if ((winner || done) && stream_id_compare(ids[i], last) > 0) last = ids[i];
    }
    for (int i = 0; i < n; i++) {
        const struct part part = {.group = group, .id = &ids[i]};
        const struct fact *winner = fold_part(all, &part, clash, &done);
        struct delivered found = {0};
        struct slice consumer = winner ? winner->record.args[1] : STREAM_NOBODY;
        bool is_here = false;
        for (int k = 0; k < count; k++) is_here |= by_id(&present[k], &ids[i]) == 0;
        bool is_late = stream_id_compare(ids[i], last) < 0 && stream_id_compare(ids[i], from) > 0;
        if (done || (!winner && !is_late) || (slice_equal(consumer, STREAM_NOBODY) && !is_here)) continue;
        if (winner) has_entry(&winner->record, ids[i], &found);
        pending[len++] = ' ';
        print_pending(pending + len, sizeof pending - len, ids[i], consumer, found.deliveries);
        len = strlen(pending);
    }
    len = (size_t)snprintf(out, size, " %.*s@", (int)group.len, group.ptr);
    len += (size_t)print_id(out + len, size - len, last);
    for (char name[] = "a"; name[0] <= 'c'; name[0]++) {
        for (char text[3] = {name[0], name[0] == 'c' ? '1' : 0, 0}; text[1] <= '9'; text[1]++) {
            const struct slice consumer = {text, strlen(text)};
            fold_part(all, &(struct part){.group = group, .consumer = &consumer}, clash, &done);
            if (done) len += (size_t)snprintf(out + len, size - len, " %s", text);
            if (!text[1]) break;
        }
    }
    snprintf(out + len, size - len, "%s", pending);
}

/* As show_groups() tells it, but that consumers are a, b and c1 to c9, and groups g and h. */
static void fold_groups(const struct facts *all, uint64_t clash, const struct stream_id *present, int count,
                        char *out, size_t size)
{
    bool done;
    for (char name[] = "g"; name[0] <= 'h'; name[0]++) {
        const struct part part = {.group = {name, 1}};
        const struct fact *begins = fold_part(all, &part, clash, &done);
        if (!begins) continue;
        fold_group(all, clash, begins, present, count, out, size);
        size -= strlen(out);
        out += strlen(out);
    }
}
