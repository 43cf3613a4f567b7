/* Undoing entries that were never committed. The follower names the keys that they have changed. The home's
 * patch has its own entries from the last common one on, then a deletion and the value of each such key.
 * Until a key has been deleted, its other records do not fit the follower's value, and are left out. See
 * home.h. */
#include "cluster/home/internal.h"

#define KEYS_MAX  65536      /* with repetitions */
#define BYTES_MAX (4U << 20) /* of their names */

struct undo_key {
    struct slice name;
    uint8_t keyspace;
    bool is_replaced;
};

static int compare_keys(const void *first, const void *second)
{
    const struct undo_key *a = first;
    const struct undo_key *b = second;
    if (a->keyspace != b->keyspace) return a->keyspace - b->keyspace;
    if (a->name.len != b->name.len) return a->name.len < b->name.len ? -1 : 1;
    return a->name.len ? memcmp(a->name.ptr, b->name.ptr, a->name.len) : 0;
}

/* Returns its bytes, and removes them from `records`. They are empty if it is malformed. */
static struct slice take_record(struct slice *records, struct record *record)
{
    const int64_t used = record_decode((const uint8_t *)records->ptr, records->len, record);
    const struct slice bytes = {records->ptr, used > 0 ? (size_t)used : 0};
    *records = (struct slice){records->ptr + bytes.len, records->len - bytes.len};
    return bytes;
}

static bool add_keys(struct home_undo *undo, const struct home_letter *letter)
{
    struct home_entry entry;
    if (!home_entry_read(home_letter_bytes(letter), &entry)) return false;
    while (entry.records.len) {
        struct record record;
        if (!take_record(&entry.records, &record).len || home_record_is_of_all(&record)) return false;
        const struct undo_key key = {.name = record.key, .keyspace = record.keyspace};
        if (undo->count && !compare_keys(&key, &undo->keys[undo->count - 1])) continue;
        if (undo->count == KEYS_MAX) return false;
        undo->keys[undo->count++] = key;
    }
    return true;
}

/* The names then no longer point into the ring. */
static bool keep_names(struct home_undo *undo)
{
    const size_t count = undo->count;
    qsort(undo->keys, count, sizeof *undo->keys, compare_keys);
    undo->count = 0;
    for (size_t i = 0; i < count && buffer_len(&undo->names) <= BYTES_MAX; i++) {
        if (undo->count && !compare_keys(&undo->keys[i], &undo->keys[undo->count - 1])) continue;
        undo->keys[undo->count++] = undo->keys[i];
        write_byte(&undo->names, undo->keys[i].keyspace);
        write_string(&undo->names, undo->keys[i].name);
    }
    if (undo->names.failed || buffer_len(&undo->names) > BYTES_MAX) return false;
    struct reader names = reader_of(buffer_contents(&undo->names));
    for (size_t i = 0; i < undo->count; i++) {
        read_byte(&names);
        undo->keys[i].name = read_string(&names);
    }
    return true;
}

bool undo_collect(struct home_undo *undo, const struct home_ring *ring, uint64_t index)
{
    undo_free(undo);
    undo->keys = calloc(KEYS_MAX, sizeof *undo->keys);
    bool works = undo->keys != NULL;
    while (works && index < ring->newest.index) works = add_keys(undo, home_ring_at(ring, ++index));
    works = works && keep_names(undo);
    if (!works) undo_free(undo);
    return works;
}

bool undo_filter(struct home_undo *undo, struct slice records, struct buffer *out)
{
    while (records.len) {
        struct record record;
        const struct slice bytes = take_record(&records, &record);
        if (!bytes.len) return false;
        const struct undo_key wanted = {.name = record.key, .keyspace = record.keyspace};
        struct undo_key *key = home_record_is_of_all(&record)
                                   ? NULL
                                   : bsearch(&wanted, undo->keys, undo->count, sizeof wanted, compare_keys);
        if (key && record.op == RECORD_KEY_DELETE) key->is_replaced = true;
        if (!key || key->is_replaced) buffer_append(out, bytes.ptr, bytes.len);
    }
    return true;
}

void undo_free(struct home_undo *undo)
{
    buffer_free(&undo->names);
    free(undo->keys);
    *undo = (struct home_undo){0};
}
