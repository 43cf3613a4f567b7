/* Stores a load's keys as this node's own writes. See members.h. */
#include "load/members/members.h"

#include "cluster/shard/peers.h"

#define SLICE_BYTES     (64U << 10)
#define KEY_EXTRA_BYTES 32 /* in a frame */
#define UNACKED_MAX     (4U << 20)

/* A member that fell out of the backlog would need a repair, which costs much more than frames. */
static bool are_members_behind(struct loader_member *member)
{
    struct cluster *cluster = member->cluster;
    struct members_writer *writer = &member->writer;
    const uint64_t share = cluster_full_allowance(cluster, ALLOWANCE_LOAD);
    if (writer->newer_bytes < share && writer->newer_bytes < UNACKED_MAX) return false;
    for (uint64_t nodes = member->orders.own.members & ~node_id_bit(cluster->node); nodes;
         nodes &= nodes - 1) {
        if (atomic_load(&cluster->nodes[__builtin_ctzll(nodes)].acked) >= writer->position) continue;
        if (!(atomic_fetch_or(&cluster->ack_waiters, 1) & 1)) peers_state(member->shard)->lane->wakes = true;
        return true;
    }
    writer->position = peers_own_position(cluster);
    writer->newer_bytes = 0;
    return false;
}

static struct partition *find_partition(void *context, unsigned id)
{
    const struct loader_member *member = context;
    struct partition *const *partitions = shard_node(member->shard)->partitions;
    return member->writer.is_home_key ? partitions[id]->sibling : partitions[id];
}

bool members_lock(struct loader *loader)
{
    struct loader_member *member = members_state(loader->shard);
    struct members_writer *writer = &member->writer;
    const struct load_snapshot_place place = {.context = member, .find = find_partition};
    CHECK(member->orders.own.step == BARRIER_APPLIES && load_state_is_closed(shard_node(loader->shard)));
    if (!writer->snapshot) writer->snapshot = load_snapshot_begin_at(loader->shard, &place, 0);
    if (!writer->snapshot) members_fail(member, BARRIER_NO_MEMORY);
    loader->waits_for = "the other members";
    if (!writer->snapshot || are_members_behind(member) || !loader_lock(loader)) return false;
    writer->event_classes = shard_env(loader->shard)->event_classes;
    shard_env(loader->shard)->event_classes = 0;
    return true;
}

void members_unlock(struct loader *loader)
{
    shard_env(loader->shard)->event_classes = members_state(loader->shard)->writer.event_classes;
    loader_unlock(loader, NULL);
}

static enum barrier_cause write_key(struct loader_member *member, const struct rdb_file_key *key)
{
    struct members_writer *writer = &member->writer;
    const struct rdb_file_visitor *visitor = load_snapshot_file(writer->snapshot)->visitor;
    const unsigned p = partition_of_key(key->name);
    writer->is_home_key = member->sender && members_is_home_key(member, key->name);
    if (!writer->is_home_key) {
        if (!bitmap_has(&peers_state(member->shard)->map->served, p)) return BARRIER_KEYS_MOVE;
        if (!crdt_reserve(member->cluster->partitions[p].crdt)) return BARRIER_NO_MEMORY;
        writer->newer_bytes += key->name.len + key->value.len + KEY_EXTRA_BYTES;
    }
    struct rdb_file_key single = *key;
    single.in_place = false; /* so it is stored at once */
    CHECK(visitor->wants(visitor->context, key->name));
    const int result = visitor->key(visitor->context, &single);
    return result == RDB_OK          ? BARRIER_NO_CAUSE
           : result == RDB_NO_MEMORY ? BARRIER_NO_MEMORY
                                     : BARRIER_BAD_KEY;
}

bool members_write(struct loader_member *member, enum members_item kind, const struct rdb_file_key *item)
{
    const struct rdb_file *file = load_snapshot_file(member->writer.snapshot);
    enum barrier_cause failure = kind == MEMBERS_KEY ? write_key(member, item) : BARRIER_NO_CAUSE;
    if (kind == MEMBERS_NOTE) file->visitor->note(file->visitor->context, item->name, item->value);
    if (file->result != RDB_OK) failure = BARRIER_NO_MEMORY;
    if (failure) members_fail(member, failure);
    return !failure;
}

int members_write_library(struct loader_member *member, struct slice code)
{
    const struct rdb_file_visitor *visitor = load_snapshot_file(member->writer.snapshot)->visitor;
    return visitor->library(visitor->context, code);
}

/* ---- keys from the coordinator ---- */

/* False: no whole item is left, or it has failed. */
static bool write_next(struct loader_member *member)
{
    struct members_stream *stream = &member->writer.stream;
    struct reader reader = reader_of(buffer_contents(&stream->bytes));
    struct rdb_file_key item = {0};
    read_bytes(&reader, stream->done);
    const enum members_item kind = read_byte(&reader);
    item.db = read_byte(&reader);
    item.type = read_byte(&reader);
    item.has_metadata = read_byte(&reader);
    item.deadline_ms = (int64_t)read_word(&reader);
    item.name = read_string(&reader);
    item.value = read_string(&reader);
    if (reader.failed) return false;
    stream->done = buffer_len(&stream->bytes) - (size_t)(reader.end - reader.at);
    return members_write(member, kind, &item);
}

static void acknowledge(struct loader_member *member)
{
    struct members_stream *stream = &member->writer.stream;
    struct buffer message;
    members_trim(stream);
    stream->acked = stream->total;
    members_begin_message(member, &message, MEMBERS_ACK);
    write_varint(&message, stream->acked);
    members_send(member, barrier_coordinator(&member->orders.own.attempt), &message);
}

enum loader_pace members_write_received(struct loader *loader)
{
    struct loader_member *member = members_state(loader->shard);
    struct members_stream *stream = &member->writer.stream;
    if (stream->bytes.failed) members_fail(member, BARRIER_NO_MEMORY);
    if (stream->bytes.failed || stream->acked == stream->total) return LOADER_DONE;
    if (atomic_load(&member->cluster->transit.sources.unmerged_bytes) || !members_lock(loader))
        return LOADER_POLLS;
    bool has_more = true;
    for (const size_t end = stream->done + SLICE_BYTES; has_more && stream->done < end;)
        has_more = write_next(member);
    members_unlock(loader);
    if (!has_more && member->report.failed != member->orders.own.attempt.id) acknowledge(member);
    return LOADER_WORKS;
}

void members_end_writing(struct loader_member *member)
{
    load_snapshot_end(member->writer.snapshot);
    buffer_free(&member->writer.stream.bytes);
    member->writer = (struct members_writer){0};
}
