/* See message.h. */
#include "crdt/repair/message.h"

#include "base/crc.h"
#include "crdt/partition/internal.h" /* the layout of keys and summaries */

bool repair_take_message(struct slice *bytes, struct slice *message)
{
    if (bytes->len == 0) return false;
    struct reader reader = reader_of(*bytes);
    *message = read_string(&reader);
    if (reader.failed) return false;
    *bytes = read_rest(&reader);
    return true;
}

static uint32_t add_to_crc(uint32_t crc, struct slice message)
{
    const uint64_t len = message.len;
    return crc32c(crc32c(crc, &len, sizeof len), message.ptr, message.len);
}

/* ---- sending ---- */

struct buffer *message_open(struct channel *channel, enum repair_message kind)
{
    channel->mark = write_string_open(channel->out);
    write_byte(channel->out, kind);
    return channel->out;
}

static struct slice written_so_far(const struct channel *channel)
{
    if (channel->out->failed) return SLICE("");
    return (struct slice){channel->out->begin + channel->mark, buffer_len(channel->out) - channel->mark};
}

size_t message_close(struct channel *channel)
{
    struct slice message = written_so_far(channel);
    channel->sent_crc = add_to_crc(channel->sent_crc, message);
    write_string_close(channel->out, channel->mark);
    return message.len;
}

void message_send_empty(struct channel *channel, enum repair_message kind)
{
    message_open(channel, kind);
    message_close(channel);
}

size_t message_send_name(struct channel *channel, enum repair_message kind, struct repair_key key)
{
    repair_key_write(key, message_open(channel, kind));
    return message_close(channel);
}

static uint64_t seal_of(uint32_t forward_crc, struct slice start, uint32_t backward_crc)
{
    return (uint64_t)add_to_crc(forward_crc, start) << 32 | backward_crc;
}

void message_write_seal(struct channel *channel)
{
    write_word(channel->out, seal_of(channel->sent_crc, written_so_far(channel), channel->received_crc));
}

void message_write_dbs(struct bitmap256 dbs, struct buffer *out)
{
    for (size_t i = 0; i < ARRAY_LEN(dbs.words); i++) write_varint(out, dbs.words[i]);
}

/* ---- receiving ---- */

bool message_is_sealed(const struct channel *channel, struct slice message)
{
    if (message.len < sizeof(uint64_t)) return false;
    struct reader reader = reader_of(message);
    struct slice start = read_bytes(&reader, message.len - sizeof(uint64_t));
    return read_word(&reader) == seal_of(channel->received_crc, start, channel->sent_crc);
}

unsigned message_accept(struct channel *channel, struct slice message, struct reader *body)
{
    channel->received_crc = add_to_crc(channel->received_crc, message);
    *body = reader_of(message);
    return read_byte(body);
}

struct repair_key message_read_name(struct reader *body, unsigned databases)
{
    struct repair_key key = repair_key_read(body);
    reader_require(body, key.db < databases);
    return key;
}

struct bitmap256 message_read_dbs(struct reader *body)
{
    struct bitmap256 dbs;
    for (size_t i = 0; i < ARRAY_LEN(dbs.words); i++) dbs.words[i] = read_varint(body);
    return dbs;
}

struct repair_key message_key_name(struct slice crdt_key)
{
    const struct key_message message = key_message_of(crdt_key);
    return (struct repair_key){message.db, message.key};
}

struct slice message_summary_seen(struct slice crdt_summary)
{
    struct reader reader = reader_of(crdt_summary);
    struct summary summary;
    summary_read(&reader, &summary);
    CHECK(!reader.failed);
    return summary.seen;
}

bool message_summary_has_evictions(struct slice crdt_summary)
{
    struct reader reader = reader_of(crdt_summary);
    struct summary summary;
    summary_read(&reader, &summary);
    CHECK(!reader.failed);
    return !bitmap_is_empty(&summary.dbs);
}
