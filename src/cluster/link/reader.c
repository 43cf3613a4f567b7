/* The receiving side of a link's channels. See channels.h.
 *
 * Bytes are copied once, from the received data or a decompressed block into their message. A piece is never
 * assembled: its bytes go straight to the input of its channel. */
#include "cluster/link/channels.h"

#include <stdlib.h>

#include "base/crc.h"

#define HEAD_BYTES sizeof(struct message_head)

static void skip(struct slice *data, size_t len)
{
    *data = (struct slice){data->ptr + len, data->len - len};
}

/* The bytes that the body still lacks, as far as `data` has them. */
static size_t available(const struct link_input *in, struct slice data)
{
    const size_t wanted = HEAD_BYTES + in->head.len - in->have;
    return wanted < data.len ? wanted : data.len;
}

/* True: the head is complete. */
static inline bool read_head(struct link_input *in, struct slice *data)
{
    const size_t len = HEAD_BYTES - in->have < data->len ? HEAD_BYTES - in->have : data->len;
    if (len == HEAD_BYTES)
        memcpy(&in->head, data->ptr, HEAD_BYTES);
    else if (len)
        memcpy((char *)&in->head + in->have, data->ptr, len);
    in->have += len;
    skip(data, len);
    return in->have == HEAD_BYTES;
}

/* False: no memory. */
static bool begin_body(struct link_input *in)
{
    in->message = malloc(HEAD_BYTES + in->head.len);
    if (in->message) memcpy(in->message, &in->head, HEAD_BYTES);
    return in->message != NULL;
}

static inline enum link_read read_body(struct link_input *in, struct slice *data, uint8_t **message)
{
    const size_t len = available(in, *data);
    memcpy(in->message + in->have, data->ptr, len);
    in->have += len;
    skip(data, len);
    if (in->have < HEAD_BYTES + in->head.len) return LINK_READ_ALL;
    if (crc32c(0, in->message + HEAD_BYTES, in->head.len) != in->head.body_sum) return LINK_READ_DAMAGED;
    *message = in->message;
    in->message = NULL;
    in->have = 0;
    return LINK_READ_MESSAGE;
}

/* ---- pieces ---- */

/* CHANNEL_CONTROL: this is not the kind of a piece. */
static enum link_channel channel_of_piece(uint8_t kind)
{
    static_assert(LINK_STREAM_PIECE - LINK_HOME_PIECE == CHANNEL_STREAM - CHANNEL_HOME, "in the same order");
    const bool is_piece = kind >= LINK_HOME_PIECE && kind <= LINK_STREAM_PIECE;
    return is_piece ? CHANNEL_HOME + (kind - LINK_HOME_PIECE) : CHANNEL_CONTROL;
}

/* After the head of a LINK_REST. False: the beginning is no longer there. */
static bool continue_partial(struct link_partial *partial, struct link_input *in)
{
    if (!partial->have || partial->have + in->head.len != HEAD_BYTES + partial->head.len) return false;
    *in = (struct link_input){partial->head, partial->have, partial->message};
    *partial = (struct link_partial){0};
    return true;
}

/* Pieces and blocks count as CHANNEL_CONTROL, so neither can be inside a piece. */
static enum link_read read_channel(struct link_reader *reader, enum link_channel channel, struct slice *data,
                                   uint8_t **message)
{
    struct link_input *in = &reader->channels[channel];
    if (!in->message) {
        if (!read_head(in, data)) return LINK_READ_ALL;
        if (!link_message_head_is_sound(&in->head)) return LINK_READ_DAMAGED;
        const bool is_rest = in->head.kind == LINK_REST && reader->partials;
        if (!is_rest && link_channel_of(in->head.kind) != channel) return LINK_READ_MALFORMED;
        if (!(is_rest ? continue_partial(&reader->partials[channel], in) : begin_body(in)))
            return LINK_READ_TOO_LONG;
    }
    return read_body(in, data, message);
}

/* LINK_READ_ALL: the piece or `data` has ended. */
static enum link_read read_piece(struct link_reader *reader, struct link_input *piece, struct slice *data,
                                 uint8_t **message)
{
    struct slice part = {data->ptr, available(piece, *data)};
    const enum link_read result = read_channel(reader, channel_of_piece(piece->head.kind), &part, message);
    const size_t len = (size_t)(part.ptr - data->ptr);
    skip(data, len);
    piece->have += len;
    if (piece->have == HEAD_BYTES + piece->head.len) piece->have = 0;
    return result;
}

/* ---- whole messages and pieces, as they follow each other on the wire or in blocks ---- */

/* After a head. LINK_READ_ALL: its body may follow. */
static inline enum link_read begin(struct link_reader *reader, bool is_open, struct link_input *in)
{
    const struct message_head *head = &in->head;
    if (!link_message_head_is_sound(head)) return LINK_READ_DAMAGED;
    if (!is_open && head->len > LINK_GREETING_MAX) return LINK_READ_TOO_LONG;
    if (channel_of_piece(head->kind) != CHANNEL_CONTROL) {
        reader->bytes[channel_of_piece(head->kind)] += head->len;
        return is_open && head->len && !head->body_sum ? LINK_READ_ALL : LINK_READ_MALFORMED;
    }
    const enum link_channel channel = link_channel_of(head->kind);
    if (reader->channels[channel].have) return LINK_READ_MALFORMED; /* O1 */
    reader->bytes[channel] += HEAD_BYTES + head->len;
    return begin_body(in) ? LINK_READ_ALL : LINK_READ_TOO_LONG;
}

static enum link_read read_input(struct link_reader *reader, bool is_open, struct link_input *in,
                                 struct slice *data, uint8_t **message)
{
    enum link_read result = LINK_READ_ALL;
    while (result == LINK_READ_ALL && data->len) {
        if (in->have < HEAD_BYTES) {
            if (!read_head(in, data)) break;
            result = begin(reader, is_open, in);
            if (result != LINK_READ_ALL) break;
        }
        result = in->message ? read_body(in, data, message) : read_piece(reader, in, data, message);
    }
    return result;
}

enum link_read link_reader_next(struct link_reader *reader, bool is_open, struct slice *data,
                                uint8_t **message)
{
    while (link_reader_has_input(reader, *data)) {
        const bool is_inner = reader->plain.len != 0;
        struct link_input *in = is_inner ? &reader->inner : &reader->outer;
        const enum link_read result =
            read_input(reader, is_open, in, is_inner ? &reader->plain : data, message);
        if (result == LINK_READ_ALL) continue;
        if (result != LINK_READ_MESSAGE || in->head.kind != LINK_BLOCK || !is_open) return result;
        const struct slice block = {(const char *)*message + HEAD_BYTES, in->head.len};
        const bool is_block = !is_inner && squeeze_read(&reader->decompressor, block, &reader->plain);
        free(*message);
        if (!is_block) return is_inner ? LINK_READ_MALFORMED : LINK_READ_DAMAGED;
    }
    return LINK_READ_ALL;
}

/* ---- the rest ---- */

static size_t frame_bytes_in(const struct link_input *in)
{
    return in->message && (in->head.kind == LINK_FRAME || in->head.kind == LINK_PART_FRAME) ? in->have : 0;
}

size_t link_reader_frame_bytes(const struct link_reader *reader)
{
    return frame_bytes_in(&reader->outer) + frame_bytes_in(&reader->inner) +
           frame_bytes_in(&reader->channels[CHANNEL_STREAM]);
}

static size_t frame_len_in(const struct link_input *in)
{
    return frame_bytes_in(in) ? in->head.len : 0;
}

size_t link_reader_frame_len(const struct link_reader *reader)
{
    return frame_len_in(&reader->outer) + frame_len_in(&reader->inner) +
           frame_len_in(&reader->channels[CHANNEL_STREAM]);
}

static size_t memory_of(const struct link_input *in)
{
    return in->message ? in->head.len : 0;
}

size_t link_reader_memory_bytes(const struct link_reader *reader)
{
    size_t bytes = memory_of(&reader->outer) + memory_of(&reader->inner);
    for (int channel = 0; channel < CHANNEL_COUNT; channel++) bytes += memory_of(&reader->channels[channel]);
    return bytes;
}

void link_reader_free(struct link_reader *reader)
{
    free(reader->outer.message);
    free(reader->inner.message);
    for (int channel = 0; channel < CHANNEL_COUNT; channel++) free(reader->channels[channel].message);
    squeeze_reader_free(&reader->decompressor);
}
