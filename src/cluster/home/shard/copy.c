/* Copies and patches of the home keys for followers, made in slices while the keys change. See service.h. */
#include "cluster/home/shard/service.h"

#include "base/mutant.h"
#include "store/replay/image.h"

#define PART_BYTES  (64U << 10)
#define BEHIND_MOST (256U << 20) /* bytes of changes that wait for the follower */

struct home_copy {
    struct home_copy *next;
    struct image image;
    struct buffer records;
    struct reader keys; /* of a patch: those that are left, in `names` */
    uint64_t id;
    unsigned node;
    char names[];
};

static void add_record(void *context, const struct record *record)
{
    struct buffer *records = &((struct home_copy *)context)->records;
    if (!records->failed && buffer_room(records, record_size_max(record)))
        records->at += record_encode(record, (uint8_t *)records->at);
}

/* False: no memory. */
static bool post(struct home_shard *own, enum home_letter_kind kind, unsigned node, uint64_t id,
                 const struct buffer *bytes)
{
    struct home_letter *letter =
        bytes->failed ? NULL : home_letter_create(kind, buffer_contents(bytes), SLICE(""));
    if (!letter) return false;
    letter->node = node;
    letter->copy = id;
    letter->mark = own->store->mark;
    atomic_fetch_add(&own->shared->part_bytes[node], (int64_t)letter->len);
    inbox_push(&own->shared->to_thread, &letter->letter);
    own->wakes_cluster = true;
    return true;
}

static void post_failure(struct home_shard *own, unsigned node, uint64_t id)
{
    if (!post(own, HOME_COPY_FAILED, node, id, &(struct buffer){0})) home_break(own);
}

void home_copy_begin(struct home_shard *own, const struct home_letter *order)
{
    struct home_work *work = own->shared->work;
    const bool is_patch = order->letter.kind == HOME_MAKE_PATCH;
    home_copy_cancel(work, UINT64_C(1) << order->node);
    struct home_copy *copy = work->is_broken ? NULL : malloc(sizeof *copy + order->len);
    /* The mark of that empty part says up to which entry the stream has to bring the other keys. */
    if (!copy || (is_patch && !post(own, HOME_COPY_PART, order->node, order->copy, &(struct buffer){0}))) {
        free(copy);
        post_failure(own, order->node, order->copy);
        return;
    }
    *copy = (struct home_copy){.next = work->copies, .id = order->copy, .node = order->node};
    memcpy(copy->names, order->bytes, order->len);
    copy->keys = reader_of((struct slice){copy->names, order->len});
    (is_patch ? image_begin_partial : image_begin)(&copy->image, &own->store->partition, add_record, copy);
    work->copies = copy;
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
        image_end(&copy->image);
        buffer_free(&copy->records);
        free(copy);
    }
}

void home_copy_follow(struct home_work *work, const struct record *record)
{
    if (MUTANT(home_copy_misses_changes)) return;
    for (struct home_copy *copy = work->copies; copy; copy = copy->next) {
        copy->records.failed |= buffer_len(&copy->records) > BEHIND_MOST;
        image_follow(&copy->image, record);
    }
}

static bool post_end(struct home_shard *own, struct home_copy *copy)
{
    const struct home_entry entry = home_entry_of_state(own->store);
    DCHECK(!own->store->is_changed && !own->shared->work->is_broken); /* E1: the keys match the mark */
    home_entry_write_head(&copy->records, &entry);
    return post(own, HOME_COPY_END, copy->node, copy->id, &copy->records);
}

/* True: there is more. */
static bool add_some(struct home_copy *copy)
{
    const uint64_t enough = copy->image.bytes + PART_BYTES;
    while (!image_some(&copy->image, PART_BYTES)) {
        if (!reader_has_more(&copy->keys)) return false;
        if (copy->image.bytes >= enough) break;
        const uint8_t keyspace = read_byte(&copy->keys);
        image_add_key(&copy->image, keyspace, read_string(&copy->keys));
    }
    return true;
}

/* False: the copy is over, and gone. */
static bool go_on(struct home_shard *own, struct home_copy *copy)
{
    const unsigned node = copy->node;
    const uint64_t id = copy->id;
    const bool has_more = add_some(copy);
    if (MUTANT(home_copy_lacks_last_part) && !has_more) buffer_clear(&copy->records);
    bool works = post(own, HOME_COPY_PART, node, id, &copy->records);
    buffer_clear(&copy->records);
    if (works && has_more) return true;
    works = works && post_end(own, copy);
    home_copy_cancel(own->shared->work, UINT64_C(1) << node);
    if (!works) post_failure(own, node, id);
    return false;
}

bool home_copy_some(struct home_shard *own)
{
    bool has_more = false;
    for (struct home_copy *copy = own->shared->work->copies; copy; copy = copy->next) {
        if (atomic_load(&own->shared->part_bytes[copy->node]) > HOME_PARTS_BYTES && !copy->records.failed)
            continue;
        if (!go_on(own, copy)) return own->shared->work->copies != NULL;
        has_more = true;
    }
    return has_more;
}

static void log_records(struct home_shard *own, enum dotted_op op, struct buffer *records)
{
    if (records->failed || buffer_len(records))
        home_log_change(own, op, records->failed ? (struct slice){0} : buffer_contents(records));
    buffer_clear(records);
}

void home_copy_to_wal(struct home_shard *own)
{
    struct home_copy copy = {0};
    const struct home_entry end = home_entry_of_state(own->store);
    home_log_change(own, DOTTED_HOME_CLEAR, SLICE(""));
    image_begin(&copy.image, &own->store->partition, add_record, &copy);
    for (bool has_more = true; has_more; log_records(own, DOTTED_HOME_RECORDS, &copy.records))
        has_more = add_some(&copy);
    home_entry_write_head(&copy.records, &end);
    log_records(own, DOTTED_HOME_ENTRY, &copy.records);
    image_end(&copy.image);
    buffer_free(&copy.records);
}
