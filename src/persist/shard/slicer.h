/* Keeps large collections on the disk while records are replayed for an RDB file (rdb_output.h).
 *
 * A collection that outgrows its share of memory is *sliced*. A short string, its *stub*, takes its place in
 * the partition, so TTLs, deletions, flushes and swaps work as for any key. Its elements, and the later
 * records about them, go to a temporary file in *slices* that do not depend on each other:
 *
 *     hash, set, sorted set    by the hash of the field or member
 *     list                     consecutive elements; indexes are relative to the slice
 *     stream                   ranges of IDs, and one more slice for groups and producers
 *     JSON document            consecutive children, on several levels (json/export/slicer.c)
 *     Bloom filter             ranges of each layer's bits (bloom/export/slicer.c)
 *
 * slicer.c routes the records. slicer_write.c then loads one slice at a time, twice: RDB has counts in front.
 *
 * Other slices are never split, so they keep growing with LINSERT, LSET or pending entries. Only plain
 * records are seen here, not those with dots. One thread, which holds the partitions.
 * Tests: test/unit/persist/slicer_test.c, test/blackbox/memory/headroom_test.py. */
#ifndef WEFT_PERSIST_SHARD_SLICER_H
#define WEFT_PERSIST_SHARD_SLICER_H

#include "base/buffer.h"
#include "store/rdb/rdb.h"
#include "store/replay/subset.h"
#include "types/stream.h"

struct io_scratch;
struct rdb_output;

struct slicer_extent {
    uint64_t at, len;
};

struct slicer_slice {
    struct buffer extents;     /* of struct slicer_extent: where its records are in the file, */
    struct buffer unwritten;   /* and those that follow */
    uint64_t bytes;            /* of all its records */
    uint64_t count;            /* of a list or a JSON container: its elements */
    struct stream_id first_id; /* of a stream: lower IDs belong to the slice before, if there is one */
    /* Of a JSON container. */
    struct sliced *inner;   /* its only child, in place of records; or NULL */
    struct buffer name;     /* of that child */
    uint64_t divided_bytes; /* `bytes` when it was made */
};

struct sliced {
    enum item_type type;
    struct slicer_slice *slices;
    size_t slice_count;
    uint64_t count; /* of a list or a JSON container: its elements */
    bool is_object;
    /* Of a stream. */
    struct slicer_slice groups;
    struct stream_state state;
    struct stream_id highest_id; /* that was ever added */
};

/* All zeros at first, apart from what the user sets. */
struct slicer {
    struct record_diverter diverter; /* first member */
    /* Set by the user. */
    struct rdb_output *output; /* for its io and its spare bytes, and it gets the errors */
    const struct slab_memory *memory;
    const char *directory; /* of its scratch file */
    /* Result: a sliced hash was written with the TTLs of fields. */
    bool has_field_ttls;
    /* Private. */
    uint64_t slice_bytes, unwritten_bytes, file_bytes;
    struct io_scratch *file;
    uint64_t secret; /* begins each stub, so that no client's string is taken for one */
    struct sliced *keys;
    size_t key_count;
};

/* Returns the diverter for one replay that should need about `room_bytes`; NULL if that is UINT64_MAX. */
struct record_diverter *slicer_begin(struct slicer *slicer, uint64_t room_bytes);
/* After its partitions have been written. Frees everything; another replay may begin. */
void slicer_end(struct slicer *slicer);
/* NULL: the entry is no stub. */
struct sliced *slicer_find(const struct slicer *slicer, const struct entry *entry);
/* In place of rdb_object_save(). A collection that has lost all its elements is left out: false. */
struct rdb_file_writer;
bool slicer_write(struct slicer *slicer, const struct entry *stub, struct rdb_file_writer *file);

/* ---- for the slicer's own files, and the types ---- */

/* One slice in a partition of its own. */
struct slicer_loaded {
    struct partition partition;
    struct entry entry; /* its `item` is NULL if the slice has no elements */
};

bool slicer_insert_slice(struct sliced *key, size_t index); /* false: no memory */
void slicer_remove_slice(struct slicer *slicer, struct sliced *key, size_t index);
enum apply_result slicer_append(struct slicer *slicer, struct slicer_slice *slice,
                                const struct record *record);
/* After `len` bytes were added to slice->unwritten. */
void slicer_note_appended(struct slicer *slicer, struct slicer_slice *slice, size_t len);
/* Passes on the slice's bytes in pieces, which never divide what was appended at once. */
void slicer_read(struct slicer *slicer, const struct slicer_slice *slice,
                 void (*take)(struct slicer *slicer, void *context, const char *bytes, size_t len),
                 void *context);
/* Returns the slice that has the element, and makes `index` relative to it. Behind the last element is a
 * place of the last slice. */
size_t slicer_find_element(const struct sliced *key, int64_t *index);
/* `state`: of a stream that exists before the first record, or NULL. True: the caller destroys the partition.
 * False: the output has an error. */
bool slicer_load(struct slicer *slicer, const struct partition *model, const struct slicer_slice *slice,
                 const struct stream_state *state, struct slicer_loaded *out);

/* How a type outside the core is sliced; see server/types.c. One that has none is kept in memory. */
struct slicer_type {
    /* Slices a value that is in memory. NULL: the records of its snapshot are routed. */
    enum apply_result (*move)(struct slicer *slicer, struct sliced *key, const struct entry *entry);
    enum apply_result (*route)(struct slicer *slicer, const struct partition *partition, struct sliced *key,
                               const struct record *record);
    void (*write)(struct slicer *slicer, const struct entry *stub, struct rdb_file_writer *file);
    /* Both or neither: before a record that replaces the whole value, the stub becomes a value again. */
    bool (*replaces_value)(const struct record *record);
    enum apply_result (*unslice)(struct entry *stub);
};

#endif
