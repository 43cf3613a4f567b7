/* Images of partitions; see image.h. */
#include "store/replay/image.h"

#include <stdlib.h>
#include "base/mark.h"
#include "resp/reply.h"
#include "store/internal.h"
#include "store/replay/tell.h"

/* Short elements cost more time than their bytes suggest. */
#define WHOLE_ELEMENTS 1024 /* a collection with more is written in parts */
#define ELEMENT_BYTES  16   /* each counts as so many more bytes */

/* A large collection that is being told. */
struct image_part {
    struct image_part *next;
    struct tell_place place;
    uint64_t hash;
    uint16_t keyspace;
    size_t name_len;
    char name[];
};

static void pass_on(struct image *image, const struct record *record)
{
    struct record next = *record;
    next.sequence = ++image->sequence;
    next.flags &= (uint8_t)~RECORD_MORE; /* an image is whole or nothing */
    image->bytes += record_size_max(&next);
    image->sink(image->context, &next);
}

static void tell(void *context, struct entry *entry, enum record_op op, const struct slice *args,
                 int args_count)
{
    struct image *image = context;
    struct record record = {.key = item_key(entry->item),
                            .partition = image->partition->id,
                            .op = (uint8_t)op,
                            .flags = RECORD_CREATES,
                            .keyspace = image->partition->keyspace_of_db[entry->key.db],
                            .args_count = (uint8_t)args_count};
    memcpy(record.args, args, (size_t)args_count * sizeof *args);
    pass_on(image, &record);
}

/* ---- databases ---- */

/* SWAPDB may have exchanged some: an empty partition becomes one with the same order. */
static void tell_databases(struct image *image)
{
    const struct partition *partition = image->partition;
    uint8_t keyspace_of_db[PARTITION_DATABASES_MAX];
    for (unsigned db = 0; db < partition->databases; db++) keyspace_of_db[db] = (uint8_t)db;
    for (unsigned db = 0; db < partition->databases; db++) {
        uint8_t wanted = partition->keyspace_of_db[db], present = keyspace_of_db[db];
        if (wanted == present) continue;
        int64_t other = wanted;
        struct record record = {.key = {"", 0},
                                .partition = partition->id,
                                .op = RECORD_SWAP,
                                .keyspace = present,
                                .args = {record_int(&other)},
                                .args_count = 1};
        for (unsigned i = db; i < partition->databases; i++)
            if (keyspace_of_db[i] == wanted) keyspace_of_db[i] = present;
        keyspace_of_db[db] = wanted;
        pass_on(image, &record);
    }
}

void image_begin(struct image *image, struct partition *partition,
                 void (*sink)(void *context, const struct record *record), void *context)
{
    *image = (struct image){.partition = partition, .sink = sink, .context = context};
    tell_databases(image);
}

/* ---- keys ---- */

static bool part_begin(struct image *image, const struct entry *entry)
{
    struct slice name = item_key(entry->item);
    struct image_part *part = malloc(sizeof *part + name.len);
    if (!part) return false;
    *part = (struct image_part){.next = image->parts,
                                .hash = key_hash(image->partition->env, name),
                                .keyspace = image->partition->keyspace_of_db[entry->key.db],
                                .name_len = name.len};
    memcpy(part->name, name.ptr, name.len);
    image->parts = part;
    return true;
}

static void tell_key(void *context, struct entry *entry)
{
    struct image *image = context;
    if (item_is_hidden(entry->item)) return; /* the record of its deletion is in the past */
    const uint64_t count = item_representation(entry->item) == ITEM_COLLECTION ? entry_count(entry) : 0;
    if ((tell_is_large(entry) || count > WHOLE_ELEMENTS) && part_begin(image, entry)) return;
    tell_value(entry, tell, image);
    image->bytes += count * ELEMENT_BYTES;
}

static void tell_bucket(struct image *image, uint8_t db)
{
    image->cursor = partition_scan(image->partition, db, image->cursor, tell_key, image);
    if (image->cursor == 0) image->keyspace++;
}

static void drop_part(struct image_part **at)
{
    struct image_part *part = *at;
    *at = part->next;
    free(part);
}

static void tell_part(struct image *image, uint8_t db, uint64_t bytes)
{
    struct image_part *part = image->parts;
    struct key key = {.name = {part->name, part->name_len}, .hash = part->hash, .db = db};
    struct entry entry;
    CHECK(entry_find(&entry, image->partition, &key)); /* or image_follow() had heard of it */
    if (tell_some(&entry, &part->place, bytes, tell, image)) return;
    MARK("image.large_value_told");
    drop_part(&image->parts);
}

void image_begin_partial(struct image *image, struct partition *partition,
                         void (*sink)(void *context, const struct record *record), void *context)
{
    *image = (struct image){
        .partition = partition, .sink = sink, .context = context, .keyspace = partition->databases};
}

void image_add_key(struct image *image, uint8_t keyspace, struct slice name)
{
    struct partition *partition = image->partition;
    struct store_env *env = partition->env;
    struct key key = {.name = name, .hash = key_hash(env, name)};
    const int64_t reason = RECORD_OVERWRITTEN;
    struct entry entry;
    CHECK(!image->parts && image->keyspace == partition->databases);
    if (!partition_database_of(partition, keyspace, &key.db)) return;
    pass_on(image, &(struct record){.key = name,
                                    .partition = partition->id,
                                    .op = RECORD_KEY_DELETE,
                                    .keyspace = keyspace,
                                    .args = {record_int(&reason)},
                                    .args_count = 1});
    const bool paused = env->expiry_paused;
    env->expiry_paused = true;
    if (entry_find(&entry, partition, &key)) tell_key(image, &entry);
    env->expiry_paused = paused;
}

bool image_some(struct image *image, uint64_t bytes)
{
    struct partition *partition = image->partition;
    struct store_env *env = partition->env;
    CHECK(env && env->unit_depth == 0 && !partition_is_cut(partition)); /* P1 */
    bool paused = env->expiry_paused;
    env->expiry_paused = true; /* what is dead leaves by a record of its own */
    uint64_t enough = image->bytes + bytes;
    while (image->bytes < enough && (image->parts || image->keyspace < partition->databases)) {
        uint8_t db;
        CHECK(partition_database_of(partition, image->parts ? image->parts->keyspace : image->keyspace, &db));
        if (image->parts)
            tell_part(image, db, enough - image->bytes);
        else
            tell_bucket(image, db);
    }
    env->expiry_paused = paused;
    return image->parts || image->keyspace < partition->databases;
}

/* ---- changes ---- */

static bool is_behind_cursor(const struct image *image, uint64_t hash, uint16_t keyspace)
{
    return keyspace < image->keyspace || (keyspace == image->keyspace && hash < image->cursor);
}

static void follow_flush(struct image *image, const struct record *record)
{
    if (record->keyspace > image->keyspace) return;
    for (struct image_part **at = &image->parts; *at;)
        if ((*at)->keyspace == record->keyspace)
            drop_part(at);
        else
            at = &(*at)->next;
    pass_on(image, record);
}

static struct image_part **find_part(struct image *image, const struct record *record, uint64_t hash)
{
    struct image_part **at = &image->parts;
    while (*at && ((*at)->hash != hash || (*at)->keyspace != record->keyspace ||
                   !slice_equal((struct slice){(*at)->name, (*at)->name_len}, record->key)))
        at = &(*at)->next;
    return at;
}

static void follow_key(struct image *image, const struct record *record)
{
    const struct store_env *env = image->partition->env;
    uint64_t hash = key_hash(env, record->key);
    if (!is_behind_cursor(image, hash, record->keyspace)) return;
    struct image_part **part = find_part(image, record, hash);
    struct record mended = *record;
    if (*part && (record->op == RECORD_KEY_DELETE || record->op == RECORD_KEY_STORE ||
                  record->op == RECORD_STRING_SET)) {
        MARK("image.large_value_replaced");
        drop_part(part);
    } else if (*part) {
        if (!tell_concerns(&(*part)->place, env, &mended)) return;
        mended.flags |= RECORD_CREATES; /* what was told of it may have gone altogether */
    }
    pass_on(image, &mended);
}

void image_follow(struct image *image, const struct record *record)
{
    if (record->op == RECORD_SWAP)
        pass_on(image, record);
    else if (record->op == RECORD_FLUSH)
        follow_flush(image, record);
    else if (record->op != RECORD_HEARD)
        follow_key(image, record);
}

void image_end(struct image *image)
{
    while (image->parts) drop_part(&image->parts);
}
