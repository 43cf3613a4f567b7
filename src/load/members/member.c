/* What every member does for the barrier: it stores the record, closes its gate and flushes. See
 * members.h. */
#include "load/members/members.h"

#include "cluster/home/shard/move.h"
#include "persist/shard/persist.h"
#include "shard/take.h"
#include "shard/tracking/tracking.h"

#define FLUSH_SLICE 16 /* partitions */

static_assert(sizeof(struct barrier_record) <= LOAD_DETAIL_MAX, "it is the detail of a load record");

static void fail_attempt(struct loader_member *member, uint64_t id, enum barrier_cause cause)
{
    if (member->report.failed == id) return;
    member->report.failed = id;
    member->report.failure = cause;
    member->has_news = true;
}

void members_fail(struct loader_member *member, enum barrier_cause cause)
{
    fail_attempt(member, member->orders.own.attempt.id, cause);
}

void members_finish_task(struct loader_member *member)
{
    member->report.worked = member->orders.task;
    member->has_news = true;
}

/* ---- the record and the gate ---- */

static void hold_gate(struct loader_member *member, bool is_held)
{
    shard_node(member->shard)->load.is_held = is_held;
    load_state_publish(member->shard);
}

static void read_record(struct loader_member *member)
{
    const struct load_record *stored = &shard_node(member->shard)->load.own;
    member->record = (struct barrier_record){0};
    if (stored->node && stored->detail_len == sizeof member->record)
        memcpy(&member->record, stored->detail, sizeof member->record);
    member->revision = stored->revision;
    member->orders.own = (struct barrier_notice){.record = member->record};
    member->report.record = member->record;
    member->report.readings++;
    hold_gate(member, barrier_refuses_clients(&member->orders.own));
    notice_write(member->cluster->barrier->report, &member->report, sizeof member->report);
}

static enum load_phase phase_of(const struct barrier_record *record)
{
    if (record->is_partial) return LOAD_BEGUN;
    if (!record->committed.id) return LOAD_NONE;
    return record->committed.source ? LOAD_ENDED : LOAD_ABORTED;
}

/* False: try again. */
static bool write_record(struct loader_member *member)
{
    struct shard *shard = member->shard;
    struct partition *partition = shard_node(shard)->partitions[LOG_LIBRARY_PARTITION];
    const struct barrier_record *record = &member->orders.own.record;
    const struct barrier_attempt *load = &record->committed;
    if (!memcmp(record, &member->record, sizeof *record)) return true;
    if (!take_try(shard, partition) && !take_insist(shard, partition)) return false;
    struct load_record stored = {.number = load->number,
                                 .id = load->source,
                                 .keys = load->keys,
                                 .phase = (uint8_t)phase_of(record),
                                 .node = (load->id ? load->id : record->vote) % ORIGIN_NODES,
                                 .detail_len = sizeof *record};
    memcpy(stored.detail, record, sizeof *record);
    persist_write_load(shard, &stored);
    take_leave(shard, partition);
    member->record = *record;
    member->revision = shard_node(shard)->load.own.revision;
    return true;
}

/* ---- the work of the steps ---- */

/* Getting all locks shows that the commands which had passed the gate have ended. */
static enum loader_pace close_node(struct loader *loader)
{
    if (!load_state_is_acknowledged(loader->shard) || !peers_sources_are_sent(loader->shard) ||
        !loader_lock(loader))
        return LOADER_POLLS;
    loader_unlock(loader, NULL);
    return LOADER_DONE;
}

static bool flush_partition(struct loader_member *member, unsigned p)
{
    struct partition *partition = shard_node(member->shard)->partitions[p];
    if (!bitmap_has(&peers_state(member->shard)->map->served, p)) return true;
    for (unsigned db = 0; db < partition->databases; db++) {
        if (!crdt_reserve(member->cluster->partitions[p].crdt)) return false;
        mutate_flush(partition, (uint8_t)db);
    }
    return true;
}

/* Every holder flushes for itself: to a peer, keys that are absent from a cache may just be evicted. */
static enum loader_pace flush(struct loader_member *member, struct loader *loader)
{
    struct shard *shard = member->shard;
    CHECK(load_state_is_closed(shard_node(shard)) && member->record.is_partial); /* B1 */
    if (member->flushed == PARTITION_COUNT) {
        /* Keys that are on their way to the home must get there before that flushes. */
        const bool keys_move = moves_of(home_state(shard))->task.state != TASK_NONE;
        return keys_move || loader_has_old_data(shard_node(shard)) ? LOADER_POLLS : LOADER_DONE;
    }
    if (!loader_lock(loader)) return LOADER_POLLS;
    tracking_begin_flush(shard);
    for (unsigned i = 0; i < FLUSH_SLICE; i++)
        if (!flush_partition(member, member->flushed++)) members_fail(member, BARRIER_NO_MEMORY);
    tracking_end_flush(shard);
    loader_unlock(loader, NULL);
    return LOADER_WORKS;
}

static enum loader_pace work(struct loader_member *member)
{
    const struct barrier_notice *own = &member->orders.own;
    const bool coordinates = barrier_coordinator(&own->attempt) == member->cluster->node;
    if (member->report.written != member->orders.task) {
        if (!write_record(member)) return LOADER_POLLS;
        member->report.written = member->orders.task;
        member->has_news = true;
    }
    hold_gate(member, barrier_refuses_clients(own) || member->orders.is_outdated);
    if (own->step != BARRIER_IDLE && persist_service.write_error(member->shard))
        members_fail(member, BARRIER_CANNOT_STORE);
    if (!barrier_is_in_attempt(own)) return LOADER_DONE;
    struct loader *loader = loader_of(member->shard);
    if (!loader) members_fail(member, BARRIER_NO_MEMORY);
    if (!loader || member->report.failed == own->attempt.id) return LOADER_SLEEPS;
    if (own->step == BARRIER_APPLIES) return coordinates ? LOADER_SLEEPS : members_write_received(loader);
    if (member->report.worked == member->orders.task) return LOADER_SLEEPS;
    if (own->step == BARRIER_CLOSES) return close_node(loader);
    if (own->step == BARRIER_FLUSHES) return flush(member, loader);
    return own->step == BARRIER_GETS_WRITES && coordinates ? LOADER_SLEEPS : LOADER_DONE; /* see target.c */
}

/* ---- messages ---- */

void members_begin_message(const struct loader_member *member, struct buffer *out, enum members_message kind)
{
    buffer_init(out);
    link_message_begin(out, LINK_LOAD_KEYS);
    write_byte(out, 0);
    write_word(out, member->orders.own.attempt.id);
    write_byte(out, kind);
}

/* A link that closes ends the attempt, so nothing is sent twice. */
void members_send(struct loader_member *member, unsigned node, struct buffer *message)
{
    struct transit *transit = &member->cluster->transit;
    link_message_end(message, 0);
    if (!transit_send(transit, node, atomic_load(&transit->links[node]), message))
        members_fail(member, BARRIER_NO_MEMORY);
    peers_state(member->shard)->lane->wakes = true;
}

/* Keys may come before this node has heard that all members have flushed. */
static void take_message(void *context, const struct transit_batch *batch, struct reader *body)
{
    struct loader_member *member = context;
    const struct barrier_notice *own = &member->orders.own;
    const uint64_t attempt = read_word(body);
    const enum members_message kind = read_byte(body);
    if (body->failed || attempt != own->attempt.id || !barrier_is_in_attempt(own)) return;
    if (kind == MEMBERS_ITEMS) {
        struct members_stream *stream = &member->writer.stream;
        const struct slice bytes = read_rest(body);
        stream->total += bytes.len;
        reader_require(body, batch->node == barrier_coordinator(&own->attempt) &&
                                 stream->total - stream->acked <= MEMBERS_WINDOW_BYTES);
        if (!body->failed) buffer_append(&stream->bytes, bytes.ptr, bytes.len);
    } else if (member->sender) {
        struct members_stream *stream = &member->sender->streams[batch->node];
        const uint64_t acked = read_varint(body);
        reader_require(body, kind == MEMBERS_ACK && acked >= stream->acked && acked <= stream->total);
        if (!body->failed) stream->acked = acked;
    }
}

/* ---- the event loop ---- */

static void take_orders(struct loader_member *member)
{
    struct barrier_orders orders;
    member->orders_version = atomic_load(member->cluster->barrier->orders);
    notice_read(member->cluster->barrier->orders, &orders, sizeof orders);
    if (orders.readings != member->report.readings) return;
    member->orders = orders;
    if (orders.own.step != BARRIER_FLUSHES) member->flushed = 0;
    if (orders.own.step == BARRIER_GETS_FLUSHES || orders.own.step == BARRIER_APPLIES) return;
    members_end_sending(member);
    members_end_writing(member);
}

/* The loader has ended, for whatever reason. Its attempt may not have begun yet. */
static void withdraw_wish(struct loader_member *member)
{
    const struct loader *loader = loader_state(member->shard)->loader;
    if (!member->report.wish.id || loader->machine.step >= LOADER_CLOSING) return;
    fail_attempt(member, member->report.wish.id,
                 loader->machine.step == LOADER_IDLE ? BARRIER_ABORTED : BARRIER_LOADER_FAILED);
    member->report.wish.id = 0;
    member->has_news = true;
}

static struct loader_member *create(struct shard *shard)
{
    struct loader_member *member = shard_has_mode(shard, SHARD_LOADING) ? NULL : calloc(1, sizeof *member);
    if (!member) return NULL;
    member->shard = shard;
    member->cluster = shard_node(shard)->cluster;
    member->pace = LOADER_SLEEPS;
    read_record(member);
    return loader_state(shard)->member = member;
}

void members_run(struct shard *shard)
{
    struct loader_member *member =
        LIKELY(members_state(shard) != NULL) ? members_state(shard) : create(shard);
    if (!member) return;
    struct cluster *cluster = member->cluster;
    if (UNLIKELY(shard_node(shard)->load.own.revision != member->revision)) read_record(member);
    if (UNLIKELY(atomic_load(cluster->barrier->orders) != member->orders_version)) take_orders(member);
    if (LIKELY(!member->orders.task && !member->has_news)) return;
    transit_read_mail(&cluster->transit, &cluster->transit.load_keys, take_message, member);
    withdraw_wish(member);
    member->pace = work(member);
    if (member->pace == LOADER_DONE && member->report.worked != member->orders.task)
        members_finish_task(member);
    if (!member->has_news && member->report.limit_bytes == loader_memory_limit(shard)) return;
    member->report.limit_bytes = loader_memory_limit(shard);
    member->has_news = false;
    notice_write(cluster->barrier->report, &member->report, sizeof member->report);
    peers_state(shard)->lane->wakes = true;
}

void members_stop(struct shard *shard)
{
    struct loader_member *member = members_state(shard);
    if (!member) return;
    members_end_sending(member);
    members_end_writing(member);
    free(member);
}
