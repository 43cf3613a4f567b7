/* stream: entries in the order of their ascending IDs, each a list of strings (field, value, field, ...).
 *
 *     small:  | root, 64 bytes | entry | entry | ... |           in the key's item, <= STREAM_SMALL_MAX bytes
 *     large:  | root | -> directory of (lowest ID, chunk) -> chunk: | base ms | ... | entry | entry | ... |
 *
 *     entry         = [varint length] content [back length], as in types/list_chunk.h: a run can be walked
 *                     both ways
 *     content       = varint (ms - base ms) | varint seq | packed fields
 *     packed fields = varint number of strings | { varint length, bytes }*
 *
 * In a slab with `has_meta` (types/meta.h), the content ends with metadata, which is not part of `fields`:
 *
 *     content       = varint (ms - base ms) | varint seq | packed fields | length u8 | META_FRESH bytes
 *
 * Its length never changes: write it with meta_overwrite() on an entry's `fields`. It does not count towards
 * the 4 KiB below, so appends fill chunks with the same entries as without it. Groups have no metadata.
 *
 * A chunk takes up to 4 KiB (an entry that is longer has one of its own) and as many entries as the caller
 * says, as a node of Redis does, so that trimming with '~' stops where Redis would. A chunk that is not the
 * last one has little room to spare. The directory is one array, taken from at the front: appending costs
 * O(1) (it doubles now and then), finding an ID a binary search and a walk of half a chunk, removing that
 * and moving less than half a chunk; taking the last entry out of a chunk in the middle moves the
 * directory's tail.
 * Chunks that have lost entries are not joined.
 *
 * A stream may be empty: it still has its last ID, the highest ID deleted and the number of entries ever
 * added; and its consumer groups (types/stream_group.h). Contract of values: types/value.h. Pure. Tests:
 * test/unit/types/stream_test.c.
 */
#ifndef WEFT_TYPES_STREAM_H
#define WEFT_TYPES_STREAM_H

#include "base/mutant.h"
#include "types/value.h"

#define STREAM_EMPTY_AREA 64u
#define STREAM_SMALL_MAX  LIMIT(stream_small) /* 1 KiB */
#define STREAM_FIELDS_MAX (1u << 30)          /* bytes of an entry's packed fields */

struct stream_id {
    uint64_t ms, seq;
};

#define STREAM_ID_MAX ((struct stream_id){UINT64_MAX, UINT64_MAX})

static inline int stream_id_compare(struct stream_id a, struct stream_id b)
{
    if (a.ms != b.ms) return a.ms < b.ms ? -1 : 1;
    return a.seq < b.seq ? -1 : a.seq > b.seq;
}

static inline bool stream_id_is_zero(struct stream_id id)
{
    return id.ms == 0 && id.seq == 0;
}
/* The next ID, or the one before; false, and *id as it was: there is none. */
static inline bool stream_id_next(struct stream_id *id)
{
    if (id->seq == UINT64_MAX && id->ms == UINT64_MAX) return false;
    if (++id->seq == 0 && !MUTANT(stream_id_no_carry)) id->ms++;
    return true;
}
static inline bool stream_id_previous(struct stream_id *id)
{
    if (id->seq == 0 && id->ms == 0) return false;
    if (id->seq-- == 0) id->ms--;
    return true;
}

/* As bytes that sort as IDs do. */
#define STREAM_ID_BYTES 16u
static inline void stream_id_put(uint8_t out[STREAM_ID_BYTES], struct stream_id id)
{
    uint64_t words[2] = {__builtin_bswap64(id.ms), __builtin_bswap64(id.seq)};
    memcpy(out, words, sizeof words);
}
static inline struct stream_id stream_id_get(const void *bytes)
{
    uint64_t words[2];
    memcpy(words, bytes, sizeof words);
    return (struct stream_id){__builtin_bswap64(words[0]), __builtin_bswap64(words[1])};
}

struct stream_entry {
    struct stream_id id;
    struct slice fields; /* packed */
};

/* The ID as text, without a NUL; returns its length. */
#define STREAM_ID_TEXT_MAX 41
size_t stream_id_format(char text[STREAM_ID_TEXT_MAX], struct stream_id id);

uint64_t stream_count(const struct value *stream);
/* What outlives the entries. */
struct stream_state {
    struct stream_id last, max_deleted; /* the last ID that was given; the highest one that was deleted */
    uint64_t added;                     /* entries ever */
};
struct stream_state stream_state(const struct value *stream);
struct stream_id stream_last_id(const struct value *stream);
/* No ID in it is above `last`, and added >= the number of entries. */
void stream_set_state(struct value *stream, const struct stream_state *state);

/* Adds an entry behind all others; id > the last ID; packed <= STREAM_FIELDS_MAX bytes. *stored are the
 * packed fields where they are now, until the next change. A chunk that has `chunk_entries` gets no more. */
int stream_append(struct value *stream, uint32_t chunk_entries, struct stream_id id,
                  const struct slice *strings, uint32_t n, struct slice *stored);
int stream_append_packed(struct value *stream, uint32_t chunk_entries, struct stream_id id,
                         struct slice fields);
/* The same for an entry that was made elsewhere: `id`, which is not there, may be anywhere, and it gets its
 * place among the others. Costs a move of less than a chunk. */
int stream_insert_packed(struct value *stream, uint32_t chunk_entries, struct stream_id id,
                         struct slice fields);
/* False: no such entry. `deleted`, not trimmed: counts for the highest ID deleted. */
bool stream_remove(struct value *stream, struct stream_id id, bool deleted);

/* What the removal of an entry does about groups that have it pending, or have not read it. */
enum stream_references {
    STREAM_KEEPREF, /* nothing */
    STREAM_DELREF,  /* it is pending no more */
    STREAM_ACKED,   /* the entry stays */
};

struct stream_trim {
    enum { STREAM_TRIM_NONE, STREAM_TRIM_MAXLEN, STREAM_TRIM_MINID } strategy;
    bool whole_chunks;      /* '~': only chunks of which nothing has to stay */
    uint64_t maxlen, limit; /* limit: of entries taken; 0: none */
    struct stream_id minid;
    enum stream_references references; /* stream_cut() does not look at it */
};
/* Takes the chunks off the front that `trim` lets go whole; returns how many entries were in them. The chunks
 * are not freed: `cut` becomes the area of a stream that owns them, for stream_free_some(). It is all zeros
 * when there is nothing to free: few chunks, or no memory for a second directory. About 10 ns a chunk. */
uint64_t stream_cut(struct value *stream, const struct stream_trim *trim, uint8_t cut[STREAM_EMPTY_AREA]);

/* The bytes that strings take as packed fields; may be more than fits in 32 bits. */
uint64_t stream_fields_size(const struct slice *strings, uint32_t n);
/* Packed fields are well formed (they came from elsewhere): pairs, at least one. */
bool stream_fields_check(struct slice fields);
/* Takes the number of strings, then the strings, off the front of packed fields. */
uint32_t stream_fields_count(struct slice *fields);
struct slice stream_fields_take(struct slice *fields);

/* Walks both ways from between two entries; good until the stream changes. */
struct stream_iter {
    struct slab *slab;
    struct stream_directory *directory; /* NULL: small */
    uint32_t index;                     /* the chunk's, in the directory */
    uint32_t meta_bytes;                /* behind the fields of each entry */
    uint64_t base_ms;
    const uint8_t *begin, *end, *at; /* the run, and the place in it */
};
/* In front of the first entry whose ID is >= id, or (after) > id. */
void stream_iter_seek(const struct value *stream, struct stream_id id, bool after, struct stream_iter *iter);
bool stream_iter_next(struct stream_iter *iter, struct stream_entry *entry);
bool stream_iter_prev(struct stream_iter *iter, struct stream_entry *entry);
/* The first entry there is, and the last one; false: the stream is empty. */
bool stream_first(const struct value *stream, struct stream_entry *entry);
bool stream_last(const struct value *stream, struct stream_entry *entry);
bool stream_find(const struct value *stream, struct stream_id id, struct stream_entry *entry);
/* Entries whose IDs are > id: O(a chunk and the number of chunks). */
uint64_t stream_count_behind(const struct value *stream, struct stream_id id);
/* The number of runs that its entries are in, a small stream's included. */
uint32_t stream_chunks(const struct value *stream);

/* Copies it step by step: types/value.h. */
int stream_copy_some(const struct value *from, struct value *to, uint32_t *cursor, uint32_t *work);
/* Gives back all that it owns and makes it an empty, fresh one. */
void stream_free(struct value *stream);
/* Frees it step by step: types/value.h. */
bool stream_free_some(struct value *stream, uint32_t *cursor, uint32_t *work);
/* Moves what it owns out of sparse pages: types/value.h. */
bool stream_compact_some(struct value *stream, uint64_t *cursor, uint32_t *work);
/* Slab bytes that hang off the area. */
size_t stream_memory(const struct value *stream);
/* Checks the invariants; for tests. */
void stream_verify(const struct value *stream);

#endif
