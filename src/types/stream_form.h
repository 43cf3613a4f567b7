/* The root of a stream, for the files stream*.c only. */
#ifndef WEFT_TYPES_STREAM_FORM_H
#define WEFT_TYPES_STREAM_FORM_H

#include "types/stream.h"

enum {
    TAG_SMALL, /* also what owns nothing */
    TAG_LARGE,
    TAG_GROUP, /* a group that was cut off: `groups` is itself. For stream_free_some() only */
};

struct __attribute__((packed, may_alias)) root {
    uint8_t tag, unused;
    uint16_t oldest_count; /* the first chunk has at least so many entries: trimming asks here first */
    slab_handle groups;    /* stream_group.c; 0: none */
    uint64_t count, added;
    union {
        uint64_t base_ms; /* small */
        struct {          /* large */
            slab_handle directory;
            slab_handle newest; /* the last chunk, which appending asks for; 0: the directory knows */
        };
    };
    struct stream_id last, max_deleted;
};
_Static_assert(sizeof(struct root) == STREAM_EMPTY_AREA, "stream root");

static inline struct root root_read(const struct value *stream)
{
    struct root root;
    DCHECK(stream->len >= sizeof root);
    memcpy(&root, stream->bytes, sizeof root);
    return root;
}

/* Where it is; until the stream's area moves. */
static inline struct root *root_at(const struct value *stream)
{
    return (struct root *)stream->bytes;
}

static inline void root_write(struct value *stream, const struct root *root)
{
    memcpy(stream->bytes, root, sizeof *root);
}

/* Chunks have changed, and not by an append. */
static inline void root_forget(struct root *root)
{
    root->oldest_count = 0;
    if (root->tag == TAG_LARGE) root->newest = 0;
}

/* ---- stream_group.c, for stream.c ---- */
/* Gives `to` (whose root names none) the same groups; false: no memory, and it has none. */
bool stream_groups_copy(const struct value *from, struct value *to);
/* Frees what the tag says of groups, step by step; true: the root names none any more. */
bool stream_groups_free_some(struct value *stream, uint32_t *work);
/* Continues a compaction behind the chunks; `at` counts from the first group on. */
bool stream_groups_compact_some(struct value *stream, uint64_t *at, uint32_t *work);
size_t stream_groups_memory(const struct value *stream);
void stream_groups_verify(const struct value *stream);

/* ---- the table of producers hangs off the groups' allocation, and is copied, freed and counted with it
 * ---- */
slab_handle stream_producers_handle(const struct value *stream);
bool stream_producers_set_handle(struct value *stream, slab_handle producers); /* false: no memory */
bool stream_producers_copy(const struct value *from, struct value *to);
bool stream_producers_free_some(struct value *stream, uint32_t *work);
bool stream_producers_compact_some(struct value *stream, uint64_t *at, uint32_t *work);
size_t stream_producers_memory(const struct value *stream);
void stream_producers_verify(const struct value *stream);

#endif
