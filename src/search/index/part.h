/* The part of an index that one partition has.
 *
 *     part ─▶ segments of up to 4,096 documents ─▶ slots ─▶ records: a document's key and indexed values
 *       │        └─▶ dictionary
 *       └─▶ chains of slots, by the hash of their keys
 *
 * A segment bounds each list, and is the step in which queries, compaction and freeing go.
 *
 * *Versions* come from one counter for each partition. A record never changes: a write replaces it, with a
 * new version. So a query that has seen a partition up to some version can tell exactly what is new since.
 *
 * Threading: the partition's holder. Tests: test/blackbox/search/. */
#ifndef WEFT_SEARCH_INDEX_PART_H
#define WEFT_SEARCH_INDEX_PART_H

#include "search/index/definition.h"
#include "search/index/dictionary.h"
#include "search/index/document.h"
#include "search/text/stem.h"

#define SEGMENT_BITS  12
#define SEGMENT_DOCS  (1U << SEGMENT_BITS)
#define SEGMENT_WORDS (SEGMENT_DOCS / 64)

/* After `ends` come the values of each field, and then the key.
 *
 *     TEXT, TAG   the IDs of its terms in their order, u32, with a 0 after each value
 *     NUMERIC     doubles
 *     GEO         struct geo_point
 *     VECTOR      codes; of JSON, each is followed by its blob
 *
 * A missing field is empty, and so are all fields of a document that could not be indexed. So are those of a
 * key that has expired but is not deleted yet: it keeps a record, because the clock may step back. */
struct doc_record {
    uint32_t key_len;
    uint16_t field_count;
    bool has_expired;   /* the key, or all its fields */
    bool omits_expired; /* that, or some fields */
    uint32_t ends[];    /* of each field, from the record's start; multiples of 4 */
};

struct doc_slot {
    struct doc_record *record; /* NULL: it is free */
    uint64_t version;
    int64_t expiry_ms; /* document_expiry_ms() */
    uint32_t hash;
    uint32_t next; /* the place of the next in its chain, or the number of the next free one; plus 1 */
};

struct segment {
    uint64_t version; /* of its last change */
    struct dictionary dictionary;
    struct doc_slot *slots;
    uint32_t capacity, top, count, first_free;
    int64_t earliest_ms; /* no document expires before */
    int64_t expired_ms;  /* all that its records omit has expired by then */
    uint32_t field_count;
    uint64_t indexed[SEGMENT_WORDS]; /* a bit for each document that has not failed */
    uint64_t tokens[];               /* by field: the words in its documents */
};

struct index_part {
    const struct definition *index; /* NULL: it waits to be freed */
    uint64_t version;
    int64_t earliest_ms, expired_ms; /* of its segments */
    struct segment **segments;       /* some may be NULL */
    uint32_t segment_count;
    uint32_t chain_count;
    bool is_building;
    uint64_t cursor; /* ... in the partition's keys */
    uint32_t *chains;
    uint32_t documents, failures, expired_keys;
    uint32_t most_records; /* the peak since it was last empty */
    uint32_t first_open;   /* the segments before it are full */
    struct index_memory memory;
};

/* What a thread needs to index and to read documents. All zeros at first. */
struct index_tools {
    struct stemmers stemmers;
    struct buffer record, word, scratch[2];
};
void index_tools_trim(struct index_tools *tools); /* frees what a large document has left */
void index_tools_free(struct index_tools *tools);

static inline struct slice record_field(const struct doc_record *record, uint16_t field)
{
    const uint32_t start =
        field ? record->ends[field - 1] : (uint32_t)sizeof *record + 4 * record->field_count;
    return (struct slice){(const char *)record + start, record->ends[field] - start};
}

static inline struct slice record_key(const struct doc_record *record)
{
    return (struct slice){(const char *)record + record->ends[record->field_count - 1], record->key_len};
}

static inline const uint32_t *record_terms(const struct doc_record *record, uint16_t field, size_t *count)
{
    const struct slice bytes = record_field(record, field);
    *count = bytes.len / sizeof(uint32_t);
    return (const uint32_t *)(const void *)bytes.ptr;
}

static inline size_t record_vector_bytes(const struct schema *schema, struct vector_shape shape)
{
    return vector_code_bytes(shape) + (schema->is_json ? (vector_blob_bytes(shape) + 3) / 4 * 4 : 0);
}

/* `version` is new. */

/* Indexes the key as it is now, or removes it. Returns the work done; -1: no memory, so the part lacks it. */
int64_t part_put(struct index_part *part, struct slice key, uint64_t version, struct index_tools *tools);
void part_remove(struct index_part *part, struct slice key, uint64_t version);
/* False: the part does not have the key. */
bool part_set_expiry(struct index_part *part, const struct document *document, struct slice key);

/* Has it lost more than half of its documents? Its tables keep their largest size. */
bool part_is_sparse(const struct index_part *part);
void part_relocate_segment(struct index_part *part, uint32_t number); /* with the first, also its tables */
/* Frees one segment, and returns the work done; 0: all of the part is freed. */
int64_t part_free_some(struct index_part *part);

/* extract.c: where a document's terms go. */
struct extraction {
    const struct definition *index;
    const struct document *document; /* NULL: it has expired */
    struct index_tools *tools;
    struct index_memory *memory;
    struct dictionary *dictionary;
    uint16_t doc;
};
/* Writes a record without its key to tools->record, and posts its terms. Unless it returns DOCUMENT_OK,
 * nothing stays posted, and the fields are empty. */
enum document_result extract_record(const struct extraction *extraction);
void extract_unpost(const struct schema *schema, const struct doc_record *record,
                    struct dictionary *dictionary, struct index_memory *memory, uint16_t doc);

#endif
