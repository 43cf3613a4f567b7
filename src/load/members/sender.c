/* The coordinator reads the staged file, and gives each key to its writer. See members.h. */
#include "load/members/members.h"

#include "shard/execute.h"

#define PIECE_BYTES (128U << 10)

bool members_is_home_key(const struct loader_member *member, struct slice name)
{
    return home_keys_classify(shard_context(member->shard)->home_keys, name) == KEY_AT_HOME;
}

/* ---- streams ---- */

/* A new buffer, so that the room of a large value is given back. */
void members_trim(struct members_stream *stream)
{
    struct buffer rest = {0};
    const size_t left = buffer_len(&stream->bytes) - stream->done;
    if (!stream->done) return;
    if (left) buffer_append(&rest, stream->bytes.begin + stream->done, left);
    buffer_free(&stream->bytes);
    stream->bytes = rest;
    stream->done = 0;
}

/* Sends pieces of at least `least` bytes. True: it has more, and the window is full. */
static bool send_pieces(struct loader_member *member, unsigned node, size_t least)
{
    struct members_stream *stream = &member->sender->streams[node];
    while (!stream->bytes.failed && buffer_len(&stream->bytes) - stream->done >= least) {
        const size_t left = buffer_len(&stream->bytes) - stream->done;
        const size_t len = left < PIECE_BYTES ? left : PIECE_BYTES;
        struct buffer message;
        if (stream->total + len - stream->acked > MEMBERS_WINDOW_BYTES) return true;
        members_begin_message(member, &message, MEMBERS_ITEMS);
        buffer_append(&message, stream->bytes.begin + stream->done, len);
        members_send(member, node, &message);
        stream->done += len;
        stream->total += len;
    }
    if (!stream->bytes.failed) members_trim(stream);
    if (stream->bytes.failed) members_fail(member, BARRIER_NO_MEMORY);
    return stream->bytes.failed;
}

static bool give(struct loader_member *member, unsigned node, enum members_item kind,
                 const struct rdb_file_key *item)
{
    struct buffer *out = &member->sender->streams[node].bytes;
    CHECK(member->orders.own.members & node_id_bit(node));
    if (node == member->cluster->node) return members_write(member, kind, item);
    write_byte(out, kind);
    write_byte(out, (uint8_t)item->db);
    write_byte(out, item->type);
    write_byte(out, item->has_metadata);
    write_word(out, (uint64_t)item->deadline_ms);
    write_string(out, item->name);
    write_string(out, item->value);
    return true;
}

void members_send_ends(struct loader_member *member)
{
    const struct rdb_file_key nothing = {.name = SLICE(""), .value = SLICE("")};
    for (unsigned node = 1; node < ORIGIN_NODES; node++)
        if (member->orders.own.members & node_id_bit(node) && node != member->cluster->node)
            give(member, node, MEMBERS_END, &nothing);
}

bool members_send_rest(struct loader_member *member)
{
    bool is_stored = true;
    for (unsigned node = 1; node < ORIGIN_NODES; node++) {
        const struct members_stream *stream = &member->sender->streams[node];
        if (send_pieces(member, node, 1) || stream->acked < stream->total) is_stored = false;
    }
    return is_stored;
}

/* ---- the file ---- */

static bool wants(void *context, struct slice name)
{
    return true;
}

static int take_key(void *context, const struct rdb_file_key *key)
{
    struct loader_member *member = context;
    struct loader *loader = loader_state(member->shard)->loader;
    const unsigned writer = members_is_home_key(member, key->name)
                                ? member->cluster->node
                                : member->orders.writers[partition_of_key(key->name)];
    member->sender->last_writer = writer;
    loader->applied_keys += loader->applied_keys < loader->facts.keys; /* which has no expired ones */
    return give(member, writer, MEMBERS_KEY, key) ? RDB_OK : RDB_NO_MEMORY;
}

static void take_note(void *context, struct slice name, struct slice value)
{
    struct loader_member *member = context;
    give(member, member->sender->last_writer, MEMBERS_NOTE,
         &(struct rdb_file_key){.name = name, .value = value});
}

static int take_library(void *context, struct slice code)
{
    return members_write_library(context, code);
}

static void ignore_sizes(void *context, uint64_t db, uint64_t keys) {}

bool members_begin_sending(struct loader_member *member)
{
    CHECK(!member->sender);
    struct members_sender *sender = member->sender = calloc(1, sizeof *sender);
    if (!sender) return false;
    sender->visitor =
        (struct rdb_file_visitor){member, wants, take_key, take_note, take_library, ignore_sizes};
    sender->last_writer = member->cluster->node;
    rdb_file_init(&sender->file, &sender->visitor, true);
    return true;
}

enum loader_pace members_send_file(struct loader *loader)
{
    struct loader_member *member = members_state(loader->shard);
    struct rdb_file *file = &member->sender->file;
    struct slice window;
    bool is_full = false;
    for (unsigned node = 1; node < ORIGIN_NODES; node++) is_full |= send_pieces(member, node, PIECE_BYTES);
    if (is_full) return loader_wait(loader, "the other members");
    const enum loader_pace pace = loader_file_peek(loader, &window);
    if (pace != LOADER_WORKS) return pace;
    if (!members_lock(loader)) return LOADER_POLLS;
    const bool is_last = loader->file.offset + window.len == loader->file.bytes;
    loader_file_skip(loader, rdb_file_take(file, window.ptr, window.len));
    members_unlock(loader);
    if (member->report.failed == member->report.wish.id) return LOADER_POLLS; /* the barrier will say why */
    if (file->result != RDB_OK) return loader_fail(loader, "cannot load the RDB file: %s", file->why);
    if (is_last && !file->ended) return loader_fail(loader, "the staged file has been damaged");
    return file->ended ? LOADER_DONE : LOADER_WORKS;
}

void members_end_sending(struct loader_member *member)
{
    if (!member->sender) return;
    rdb_file_free(&member->sender->file);
    for (unsigned node = 1; node < ORIGIN_NODES; node++) buffer_free(&member->sender->streams[node].bytes);
    free(member->sender);
    member->sender = NULL;
}
