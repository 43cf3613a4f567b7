/* See home_image.h. */
#include "persist/wal/home_image.h"

#include "base/mutant.h"
#include "persist/wal/home_entry.h"

/* ---- life ---- */

void home_image_begin(struct home_image *image, struct home_store *store, enum home_image_kind kind,
                      struct slice keys)
{
    *image = (struct home_image){.next = store->images,
                                 .store = store,
                                 .kind = kind,
                                 .id = atomic_load(&store->last_image_id) + 1,
                                 .keys = reader_of(keys),
                                 .current = -1};
    /* A replica changes only under the lock that the caller has. */
    const bool has_nothing = !atomic_load(&store->writer_term) && home_store_is_blank(store);
    if (has_nothing || kind == HOME_IMAGE_PATCH) image->passed = PARTITION_COUNT;
    store->images = image;
    atomic_store(&store->has_images, true); /* first: an operation that has seen the ID follows the image */
    atomic_store(&store->last_image_id, image->id);
}

void home_image_end(struct home_image *image)
{
    struct home_store *store = image->store;
    if (!store) return;
    io_mutex_lock(&store->lock);
    struct home_image **at = &store->images;
    while (*at != image) at = &(*at)->next;
    *at = image->next;
    atomic_store(&store->has_images, store->images != NULL);
    io_mutex_unlock(&store->lock);
    image_end(&image->image);
    buffer_free(&image->records);
    image->store = NULL;
}

/* ---- steps ---- */

/* A flush or swap stands for all siblings, so only the first may tell the order of the databases. */
static void add_record(void *context, const struct record *record)
{
    const struct home_image *image = context;
    if (!home_record_is_of_all(record) || image->passes_databases) home_record_write(image->out, record);
}

static struct slice read_key(struct reader *keys, uint8_t *keyspace)
{
    *keyspace = read_byte(keys);
    return read_string(keys);
}

int home_image_next(const struct home_image *image)
{
    struct reader keys = image->keys;
    uint8_t keyspace;
    if (image->current >= 0) return image->current;
    if (image->passed < PARTITION_COUNT) return image->passed;
    return reader_has_more(&keys) ? partition_of_key(read_key(&keys, &keyspace)) : -1;
}

static void enter(struct home_image *image, struct partition *sibling)
{
    if (image->kind == HOME_IMAGE_PATCH) {
        uint8_t keyspace;
        const struct slice name = read_key(&image->keys, &keyspace);
        image_begin_partial(&image->image, sibling, add_record, image);
        image_add_key(&image->image, keyspace, name);
    } else {
        image->passes_databases = sibling->id == 0;
        image_begin(&image->image, sibling, add_record, image);
        image->passes_databases = false;
    }
    image->current = sibling->id;
}

void home_image_step(struct home_image *image, struct store_env *env, uint64_t bytes)
{
    const int next = home_image_next(image);
    CHECK(next >= 0);
    struct partition *sibling = home_store_open(image->store, (unsigned)next, env);
    const uint64_t bytes_before = image->current < 0 ? 0 : image->image.bytes;
    image->out = &image->records;
    if (image->current < 0) enter(image, sibling);
    const bool has_more = image_some(&image->image, bytes);
    image->bytes += image->image.bytes - bytes_before;
    if (has_more) return;
    if (image->kind != HOME_IMAGE_PATCH) image->passed = next + 1;
    image->current = -1;
}

/* ---- changes ---- */

static void follow(struct home_image *image, const struct record *record, struct buffer *out)
{
    const int current = image->current;
    const bool is_of_all = home_record_is_of_all(record);
    if (MUTANT(home_snapshot_misses_changes) && image->kind == HOME_IMAGE_SNAPSHOT) return;
    if (MUTANT(home_copy_misses_changes) && image->kind != HOME_IMAGE_SNAPSHOT) return;
    if (current >= 0 && (is_of_all || current == record->partition)) {
        image->out = out;
        image_follow(&image->image, record);
    }
    const bool is_behind = is_of_all ? current >= 0 || image->passed > 0
                                     : current != record->partition && record->partition < image->passed;
    if (is_behind) home_record_write(out, record);
}

/* A patch that has begun during an operation needs its earlier records too. None of its keys can be under way
 * in the operation's partitions, so it gets them all at the end. */
static bool takes_whole_operation(const struct home_image *image, const struct home_image_changes *changes)
{
    return image->kind == HOME_IMAGE_PATCH && image->id > changes->last_image_id;
}

void home_images_follow(struct home_store *store, const struct record *record,
                        struct home_image_changes *changes)
{
    if (LIKELY(!atomic_load(&store->has_images))) return;
    io_mutex_lock(&store->lock);
    for (struct home_image *image = store->images; image; image = image->next) {
        if (!changes) {
            follow(image, record, &image->records);
        } else if (!takes_whole_operation(image, changes)) {
            write_varint(&changes->bytes, image->id);
            const size_t begun = write_string_open(&changes->bytes);
            follow(image, record, &changes->bytes);
            write_string_close(&changes->bytes, begun);
        }
    }
    io_mutex_unlock(&store->lock);
}

void home_images_end_operation(const struct home_store *store, const struct home_image_changes *changes,
                               const struct buffer *records, struct buffer *pending)
{
    if (LIKELY(!store->images)) return;
    pending->failed |= changes->bytes.failed || records->failed;
    if (buffer_len(&changes->bytes))
        buffer_append(pending, changes->bytes.begin, buffer_len(&changes->bytes));
    for (const struct home_image *image = store->images; image; image = image->next) {
        if (!takes_whole_operation(image, changes) || !buffer_len(records)) continue;
        write_varint(pending, image->id);
        write_string(pending, buffer_contents(records));
    }
}

void home_images_deliver(struct home_store *store, const struct buffer *pending)
{
    for (struct home_image *image = store->images; image; image = image->next) {
        image->records.failed |= pending->failed;
        if (pending->failed || !buffer_len(pending)) continue;
        for (struct reader reader = reader_of(buffer_contents(pending)); reader_has_more(&reader);) {
            const uint64_t id = read_varint(&reader);
            const struct slice records = read_string(&reader);
            if (id == image->id && records.len) buffer_append(&image->records, records.ptr, records.len);
        }
    }
}
