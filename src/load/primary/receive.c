/* Keeps the link to the primary up, and passes its bytes to the staged file and the queue. See primary.h. */
#include "load/primary/internal.h"

#include <stdio.h>

#include "cluster/cluster.h"

#define DISK_POLL_US 1000

static struct primary_target target_of(const struct loader *loader, const struct primary_source *source)
{
    const struct node *node = shard_node(loader->shard);
    const struct follow_address *address = &source->position.address;
    /* P4: without own_port. */
    return (struct primary_target){.host = address->host,
                                   .port = address->port,
                                   .has_tls = address->has_tls,
                                   .user = source->user,
                                   .password = source->password,
                                   .loader = node->cluster ? cluster_origin(node->cluster)
                                                           : primary_loader_of(node),
                                   .takes_backup = loader->machine.goal != LOADER_TO_FOLLOW};
}

void receive_hang_up(struct primary_source *source, enum receive_state next)
{
    primary_link_close(&source->link);
    source->state = next;
}

static void give_up(struct primary_source *source, const char *why)
{
    snprintf(source->down, sizeof source->down, "%.*s", PRIMARY_ERROR_MAX, why);
    receive_hang_up(source, RECEIVE_LOST);
}

/* While the snapshot is fetched the operator is waiting, and may have mistyped something. */
static void lose_link(const struct loader *loader, struct primary_source *source)
{
    char down[sizeof source->down];
    if (!source->received.id[0]) {
        give_up(source, source->link.error);
        return;
    }
    snprintf(down, sizeof down, "the link to the primary: %s", source->link.error);
    if (strcmp(down, source->down) != 0)
        follow_log(loader, loader->id, CONFIG_LOG_WARNING, "waits for", down);
    memcpy(source->down, down, sizeof down);
    receive_hang_up(source, RECEIVE_RESTS);
}

/* ---- the states. Each returns true if it needs more input ---- */

static bool greet(struct loader *loader, struct primary_source *source, const struct primary_target *target)
{
    switch (primary_link_greet(&source->link, target, &source->received)) {
    case PRIMARY_NEEDS_INPUT: return true;
    case PRIMARY_GOES_ON: break;
    case PRIMARY_CONTINUES:
        follow_log(loader, loader->id, CONFIG_LOG_NOTICE, "resumes the stream of the", source->name);
        /* A promoted replica has a new ID, which covers the earlier history too. */
        memcpy(source->position.place.id, source->received.id, sizeof source->received.id);
        source->owes_record = source->link.owes_ack = true;
        source->down[0] = '\0';
        source->state = RECEIVE_STREAMS;
        break;
    case PRIMARY_OFFERS:
        if (!source->received.id[0]) break;
        give_up(source, strcmp(source->link.offered.id, source->received.id) == 0 /* P2 */
                            ? "it no longer has the writes that were missed; see its repl-backlog-size and "
                              "client-output-buffer-limit"
                            : "it has another history now, as after a restart");
        break;
    case PRIMARY_SENDS_SNAPSHOT:
        CHECK(loader->machine.step == LOADER_STAGING); /* P2 */
        loader->file.total_bytes = source->link.snapshot.length;
        source->state = RECEIVE_COPIES;
        break;
    case PRIMARY_FAILED: lose_link(loader, source); break;
    }
    source->base.due_us = SERVICE_AT_ONCE;
    return false;
}

static void end_snapshot(const struct loader *loader, struct primary_source *source)
{
    struct primary_link *link = &source->link;
    source->position.place = source->received = link->offered;
    source->position.write_offset = link->offered.offset;
    source->state = RECEIVE_STREAMS;
    link->owes_ack = true;
    if (link->snapshot.has_mark) {
        primary_link_consume(link, NODE_ID_LEN);
        link->stream_awaited_us = shard_monotonic_us(loader->shard);
    }
    if (loader->machine.goal != LOADER_TO_FOLLOW) receive_hang_up(source, RECEIVE_CLOSED);
}

static bool copy(struct loader *loader, struct primary_source *source)
{
    struct primary_link *link = &source->link;
    struct slice bytes = primary_link_input(link);
    const char *end = NULL;
    if (loader_file_write_behind(loader)) return false;
    if (link->snapshot.has_mark) {
        end = memmem(bytes.ptr, bytes.len, link->snapshot.mark, NODE_ID_LEN);
        bytes.len -= bytes.len < NODE_ID_LEN ? bytes.len : NODE_ID_LEN; /* the mark may begin there */
    } else if (link->snapshot.length - loader->file.bytes <= bytes.len) {
        end = bytes.ptr + (link->snapshot.length - loader->file.bytes);
    }
    if (end) bytes.len = (size_t)(end - bytes.ptr);
    if (bytes.len && !loader_file_append(loader, bytes)) {
        give_up(source, loader->error);
        return false;
    }
    primary_link_consume(link, bytes.len);
    if (end) end_snapshot(loader, source);
    return !end;
}

static bool stream(const struct loader *loader, struct primary_source *source)
{
    const struct slice bytes = primary_link_input(&source->link);
    if (bytes.len) source->link.stream_awaited_us = 0;
    if (!follow_queue_push(&source->queue, loader->shard, loader_directory(loader), loader_free_bytes(loader),
                           bytes))
        return false;
    primary_link_consume(&source->link, bytes.len);
    source->received.offset += (int64_t)bytes.len;
    return true;
}

/* ---- the source's calls ---- */

bool receive_some(struct loader *loader)
{
    struct primary_source *source = primary_source_of(loader->source);
    struct primary_link *link = &source->link;
    const struct primary_target target = target_of(loader, source);
    const int64_t now_us = shard_monotonic_us(loader->shard);
    bool needs_input = false;
    source->base.due_us = primary_link_due_us(link);
    if (source->state == RECEIVE_RESTS && !link->conn && now_us >= source->dial_us) {
        source->dial_us = now_us + PRIMARY_REDIAL_US;
        source->state = RECEIVE_GREETS;
        primary_link_dial(link, &target);
    }
    if (source->state == RECEIVE_GREETS) needs_input = greet(loader, source, &target);
    if (source->state == RECEIVE_COPIES) needs_input = copy(loader, source);
    if (source->state == RECEIVE_STREAMS) needs_input = stream(loader, source);
    if (needs_input && primary_link_has_failed(link, &target)) lose_link(loader, source);
    if (source->state == RECEIVE_COPIES) primary_link_acknowledge(link, -1, -1);
    /* The primary's WAIT must not count what is only staged. */
    if (source->state == RECEIVE_STREAMS)
        primary_link_acknowledge(link, source->follows ? source->position.place.offset : 0, -1);
    primary_link_control_flow(link, needs_input);
    if (source->state == RECEIVE_COPIES ? spill_is_behind(&loader->file.spill)
                                        : spill_is_behind(&source->queue.file))
        source->base.due_us = now_us + DISK_POLL_US;
    /* Once the old data may be gone, all that has arrived is applied first. */
    if (source->state != RECEIVE_LOST || loader->machine.step > LOADER_CLOSING) return true;
    loader_fail(loader, "%s: %s", source->name, source->down);
    return false;
}

enum loader_pace receive_snapshot(struct loader *loader)
{
    const struct primary_source *source = primary_source_of(loader->source);
    loader->waits_for = "the primary's snapshot";
    return source->received.id[0] || source->state == RECEIVE_CLOSED ? LOADER_DONE : LOADER_SLEEPS;
}
