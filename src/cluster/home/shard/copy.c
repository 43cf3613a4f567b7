/* Copies and patches of the home keys, made in slices while the keys change: for followers, and for this
 * node's own WAL. See service.h. */
#include "cluster/home/shard/service.h"

#include "base/mutant.h"
#include "base/shares.h"

#define PART_BYTES (64U << 10)

struct home_copy {
    struct home_copy *next;
    struct home_image image;
    uint64_t id;
    unsigned node;
    char names[]; /* of a patch's keys */
};

/* ---- images ---- */

enum step { STEP_IS_DONE, STEP_HAS_MORE, STEP_WAITS, STEP_BREAKS };

/* STEP_BREAKS: all copies are gone. */
static enum step add_some(struct home_shard *own, struct home_image *image)
{
    for (const uint64_t enough = image->bytes + PART_BYTES; image->bytes < enough;) {
        const int next = home_image_next(image);
        if (next < 0) return STEP_IS_DONE;
        if (!home_lock_sibling(own, (unsigned)next)) return STEP_WAITS;
        home_log_flush(own);
        const bool is_broken = own->shared->work->is_broken;
        if (!is_broken) home_image_step(image, shard_env(own->shard), enough - image->bytes);
        home_unlock_sibling(own, (unsigned)next);
        if (is_broken) return STEP_BREAKS;
    }
    return STEP_HAS_MORE;
}

/* ---- for followers ---- */

/* `fields` has the letter's node, copy and mark. False: no memory. */
static bool post(struct home_shard *own, enum home_letter_kind kind, struct home_letter fields,
                 const struct buffer *bytes)
{
    struct home_letter *letter =
        bytes->failed ? NULL : home_letter_create(kind, buffer_contents(bytes), SLICE(""));
    if (!letter) return false;
    letter->node = fields.node;
    letter->copy = fields.copy;
    letter->mark = fields.mark;
    atomic_fetch_add(&own->shared->part_bytes[fields.node], (int64_t)letter->len);
    inbox_push(&own->shared->to_thread, &letter->letter);
    own->wakes_cluster = true;
    return true;
}

static void fail(struct home_shard *own, struct home_letter fields)
{
    home_copy_cancel(own->shared->work, UINT64_C(1) << fields.node);
    if (!post(own, HOME_COPY_FAILED, fields, &(struct buffer){0})) home_break(own);
}

void home_copy_begin(struct home_shard *own, const struct home_letter *order)
{
    struct home_work *work = own->shared->work;
    struct home_letter fields = {.node = order->node, .copy = order->copy, .mark = own->store->mark};
    const bool is_patch = order->letter.kind == HOME_MAKE_PATCH;
    home_copy_cancel(work, UINT64_C(1) << order->node);
    struct home_copy *copy = work->is_broken ? NULL : malloc(sizeof *copy + order->len);
    if (!copy) {
        fail(own, fields);
        return;
    }
    *copy = (struct home_copy){.next = work->copies, .id = order->copy, .node = order->node};
    memcpy(copy->names, order->bytes, order->len);
    work->copies = copy;
    const struct home_mark *sealed = home_log_lock(own);
    if (atomic_load(&own->store->writer_term)) fields.mark = *sealed;
    home_image_begin(&copy->image, own->store, is_patch ? HOME_IMAGE_PATCH : HOME_IMAGE_COPY,
                     (struct slice){copy->names, order->len});
    home_log_unlock(own);
    home_log_flush(own);
    /* The mark of that empty part says up to which entry the stream has to bring the other keys. */
    if (work->is_broken || (is_patch && !post(own, HOME_COPY_PART, fields, &(struct buffer){0})))
        fail(own, fields);
}

void home_copy_cancel(struct home_work *work, uint64_t nodes)
{
    for (struct home_copy **at = &work->copies; *at;) {
        struct home_copy *copy = *at;
        if (!(nodes >> copy->node & 1)) {
            at = &copy->next;
            continue;
        }
        *at = copy->next;
        home_image_end(&copy->image);
        free(copy);
    }
}

/* E1, by I1 of home_image.h: the keys match the mark. */
static bool post_end(struct home_shard *own, struct home_letter fields, struct buffer *records)
{
    const struct home_entry entry = home_entry_of_state(own->store);
    DCHECK(!own->shared->work->is_broken && !buffer_len(records));
    home_entry_write_head(records, &entry);
    return post(own, HOME_COPY_END, fields, records);
}

/* With STEP_IS_DONE and STEP_BREAKS the copy is gone. */
static enum step go_on(struct home_shard *own, struct home_copy *copy)
{
    struct buffer *records = &copy->image.records;
    const enum step step = records->failed ? STEP_IS_DONE : add_some(own, &copy->image);
    if (step == STEP_BREAKS || (step == STEP_WAITS && !buffer_len(records))) return step;
    const struct home_letter fields = {.node = copy->node, .copy = copy->id, .mark = own->store->mark};
    if (MUTANT(home_copy_lacks_last_part) && step == STEP_IS_DONE) buffer_clear(records);
    const bool works = post(own, HOME_COPY_PART, fields, records);
    buffer_clear(records);
    if (works && step != STEP_IS_DONE) return step;
    if (works && post_end(own, fields, records))
        home_copy_cancel(own->shared->work, UINT64_C(1) << fields.node);
    else
        fail(own, fields);
    return STEP_IS_DONE;
}

static void move_to_end(struct home_copy **at)
{
    struct home_copy *copy = *at;
    *at = copy->next;
    while (*at) at = &(*at)->next;
    *at = copy;
    copy->next = NULL;
}

/* Bytes of changes that may wait for a follower. They become one part, which both nodes copy. */
static uint64_t behind_limit(const struct home_shard *own)
{
    return share_bytes(SHARE_HOME_BEHIND, shard_config(own->shard)->maxmemory_bytes);
}

/* One part in a call, however many followers wait. They take turns. */
bool home_copy_some(struct home_shard *own)
{
    for (struct home_copy **at = &own->shared->work->copies; *at; at = &(*at)->next) {
        struct buffer *records = &(*at)->image.records;
        const bool waits = atomic_load(&own->shared->part_bytes[(*at)->node]) > HOME_PARTS_BYTES;
        records->failed |= waits && buffer_len(records) > behind_limit(own);
        if (waits && !records->failed) continue;
        const enum step step = go_on(own, *at);
        if (step == STEP_HAS_MORE) move_to_end(at);
        if (step != STEP_WAITS) return own->shared->work->copies != NULL;
    }
    return false;
}

/* ---- for the WAL ---- */

static void log_records(struct home_shard *own, enum dotted_op op, struct buffer *records)
{
    if (records->failed || buffer_len(records))
        home_log_change(own, op, records->failed ? (struct slice){0} : buffer_contents(records));
    buffer_clear(records);
}

bool home_copy_to_wal(struct home_shard *own)
{
    struct home_image *image = &own->shared->work->relogged;
    if (!image->store) {
        own->store->is_switching = true;
        home_log_change(own, DOTTED_HOME_CLEAR, SLICE(""));
        home_log_lock(own);
        home_image_begin(image, own->store, HOME_IMAGE_COPY, SLICE(""));
        home_log_unlock(own);
    }
    const enum step step = add_some(own, image);
    log_records(own, DOTTED_HOME_RECORDS, &image->records);
    if (step != STEP_IS_DONE) return false;
    const struct home_entry end = home_entry_of_state(own->store);
    home_entry_write_head(&image->records, &end);
    log_records(own, DOTTED_HOME_ENTRY, &image->records);
    home_image_end(image);
    own->store->is_switching = false;
    return true;
}
