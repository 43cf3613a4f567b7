/* The primitives of the one encoding that metadata, the side table and messages share: bytes, varints, dots
 * of 8 bytes, little endian, and byte strings with a varint length.
 *
 * A reader never reads past its end: it sets `failed` and returns zeros. A reader with `aliases` is checking
 * a message from another node, and rewrites each dot that it passes. */
#ifndef WEFT_CRDT_LATTICE_CODEC_H
#define WEFT_CRDT_LATTICE_CODEC_H

#include "base/buffer.h"
#include "base/slice.h"
#include "base/varint.h"
#include "crdt/lattice/dot.h"

struct reader {
    const uint8_t *at, *end;
    const uint16_t *aliases; /* the sender's to ours; NULL: the bytes are ours */
    uint32_t last_alias;
    bool failed;
};

static inline struct reader reader_of(struct slice bytes)
{
    return (struct reader){.at = (const uint8_t *)bytes.ptr, .end = (const uint8_t *)bytes.ptr + bytes.len};
}

/* For a byte string that `outer` has handed out. The caller passes `failed` back. */
static inline struct reader reader_within(const struct reader *outer, struct slice bytes)
{
    struct reader inner = reader_of(bytes);
    inner.aliases = outer->aliases;
    inner.last_alias = outer->last_alias;
    return inner;
}

static inline bool reader_has_more(const struct reader *reader)
{
    return reader->at < reader->end && !reader->failed;
}

static inline void reader_require(struct reader *reader, bool condition)
{
    reader->failed |= !condition;
}

static inline struct slice read_bytes(struct reader *reader, uint64_t len)
{
    reader_require(reader, len <= (uint64_t)(reader->end - reader->at));
    if (reader->failed) return SLICE("");
    reader->at += len;
    return (struct slice){(const char *)reader->at - len, len};
}

static inline struct slice read_rest(struct reader *reader)
{
    return read_bytes(reader, (uint64_t)(reader->end - reader->at));
}

static inline uint8_t read_byte(struct reader *reader)
{
    return (uint8_t)*read_bytes(reader, 1).ptr;
}

static inline uint64_t read_word(struct reader *reader)
{
    uint64_t word = 0;
    struct slice bytes = read_bytes(reader, sizeof word);
    if (bytes.len) memcpy(&word, bytes.ptr, sizeof word);
    return word;
}

static inline uint64_t read_varint(struct reader *reader)
{
    if (LIKELY(reader_has_more(reader) && *reader->at < 0x80)) return *reader->at++;
    uint64_t value = 0;
    int used = reader->failed ? 0 : varint_get(reader->at, (size_t)(reader->end - reader->at), &value);
    reader_require(reader, used > 0);
    if (used > 0) reader->at += used;
    return value;
}

static inline int64_t read_signed(struct reader *reader)
{
    uint64_t folded = read_varint(reader);
    return (int64_t)(folded >> 1 ^ -(folded & 1));
}

static inline struct slice read_string(struct reader *reader)
{
    return read_bytes(reader, read_varint(reader));
}

uint64_t reader_localize_dot(struct reader *reader, uint64_t dot); /* the one just read */

static inline uint64_t read_dot(struct reader *reader)
{
    uint64_t dot = read_word(reader);
    return UNLIKELY(reader->aliases != NULL) ? reader_localize_dot(reader, dot) : dot;
}

static inline struct slice buffer_contents(const struct buffer *buffer)
{
    return (struct slice){buffer->begin ? buffer->begin : "", buffer_len(buffer)};
}

static inline void write_byte(struct buffer *out, unsigned byte)
{
    if (buffer_room(out, 1)) *out->at++ = (char)byte;
}

static inline void write_word(struct buffer *out, uint64_t word)
{
    buffer_append(out, &word, sizeof word);
}

static inline void write_varint(struct buffer *out, uint64_t value)
{
    if (buffer_room(out, VARINT_MAX)) out->at = (char *)varint_put((uint8_t *)out->at, value);
}

static inline uint64_t fold_signed(int64_t value)
{
    return (uint64_t)value << 1 ^ (value < 0 ? UINT64_MAX : 0);
}

static inline void write_signed(struct buffer *out, int64_t value)
{
    write_varint(out, fold_signed(value));
}

static inline void write_string(struct buffer *out, struct slice bytes)
{
    write_varint(out, bytes.len);
    buffer_append(out, bytes.ptr, bytes.len);
}

/* A byte string whose length is known only afterwards: open it, write its bytes, close it with the mark. */
static inline size_t write_string_open(struct buffer *out)
{
    write_byte(out, 0);
    return buffer_len(out);
}
void write_string_close(struct buffer *out, size_t mark);

#endif
