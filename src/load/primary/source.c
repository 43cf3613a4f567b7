/* The life of the source, and the operator's requests. See primary.h. */
#include "load/primary/internal.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#define NOT_FOLLOWING "no load is following a primary"

/* The words of LOAD STAGE PRIMARY and LOAD RESUME. */
struct options {
    struct follow_address address;
    struct slice user, password;
    bool follows;
};

void follow_log(const struct loader *loader, uint64_t id, enum config_log level, const char *verb,
                const char *object)
{
    const struct node_host *host = &shard_node(loader->shard)->host;
    char line[LOADER_TEXT_MAX];
    snprintf(line, sizeof line, "Load %" PRIu64 " %s %s", id, verb, object);
    if (host->log) host->log(host->context, level, line);
}

/* ---- the source ---- */

static bool end(struct shard *shard, struct loader_source *base, bool is_last)
{
    struct primary_source *source = primary_source_of(base);
    if (is_last) source->link.conn = NULL; /* it goes with the shard's io */
    receive_hang_up(source, RECEIVE_CLOSED);
    if (source->link.conn) return false;
    primary_link_free(&source->link);
    follow_queue_free(&source->queue, shard);
    player_free(&source->player);
    session_destroy(source->player.session);
    free(source);
    return true;
}

static bool complete(struct loader_source *base, const struct io_completion *completion)
{
    return primary_link_complete(&primary_source_of(base)->link, completion);
}

static void write_name(const struct follow_address *address, char name[LOADER_NAME_MAX])
{
    snprintf(name, LOADER_NAME_MAX, "primary %s:%u", address->host, address->port);
}

static void describe_place(const struct replica_place *place, struct loader_status *status)
{
    memcpy(status->replid, place->id, sizeof status->replid);
    status->offset = place->offset;
}

static void describe(const struct loader *loader, struct loader_status *status)
{
    const struct primary_source *source = primary_source_of(loader->source);
    describe_place(&source->position.place, status);
    status->durable_offset = source->durable_offset;
    if (loader->machine.step != LOADER_FOLLOWING) return;
    if (!source->follows) status->state = "applying";
    if (source->state == RECEIVE_CLOSED) status->state = "ending";
}

static const struct loader_source_calls calls = {.stage = receive_snapshot,
                                                 .end = end,
                                                 .poll = receive_some,
                                                 .follow = follow_some,
                                                 .complete = complete,
                                                 .describe = describe};

static struct slice keep(char copy[FOLLOW_CREDENTIAL_MAX], struct slice credential)
{
    CHECK(credential.len <= FOLLOW_CREDENTIAL_MAX);
    if (credential.len) memcpy(copy, credential.ptr, credential.len);
    return (struct slice){copy, credential.len};
}

/* It dials this address next. */
static void aim(struct primary_source *source, const struct options *options)
{
    const struct follow_address *address = &options->address;
    receive_hang_up(source, RECEIVE_RESTS);
    source->position.address = *address;
    source->user = keep(source->credentials[0], options->user);
    source->password = keep(source->credentials[1], options->password);
    source->dial_us = 0;
    source->base.due_us = SERVICE_AT_ONCE;
    source->owes_record = true;
    source->down[0] = '\0';
    write_name(address, source->name);
}

/* NULL: no memory. */
static struct primary_source *create(struct shard *shard, const struct options *options)
{
    struct primary_source *source = calloc(1, sizeof *source);
    struct session *session = source ? session_create(shard, 0, shard_monotonic_us(shard)) : NULL;
    if (!session) {
        free(source);
        return NULL;
    }
    session->flags |= SESSION_AUTHENTICATED | SESSION_MASTER;
    snprintf(session->address, sizeof session->address, "load"); /* for MONITOR and SLOWLOG */
    source->base = (struct loader_source){.calls = &calls, .name = source->name};
    source->player = (struct player){.shard = shard, .session = session, .source = PLAYER_LOAD};
    primary_link_init(&source->link, shard);
    aim(source, options);
    return source;
}

/* ---- a load that has lost its source ---- */

static bool read_position(const struct loader *loader, struct follow_position *position)
{
    const struct load_record *record = load_state_record(shard_node(loader->shard));
    return record->phase == LOAD_FOLLOWING && follow_position_read(record, position);
}

static const char *take_over(struct loader *loader, struct follow_position position,
                             const struct options *options)
{
    struct primary_source *source = create(loader->shard, options);
    if (!source) return "out of memory";
    position.address = options->address;
    source->position = position;
    source->received = position.place;
    follow_begin(source);
    loader_resume(loader, &source->base);
    return NULL;
}

static bool needs_operator(const struct follow_position *position)
{
    return position->condition != FOLLOW_LIVE || position->address.has_password; /* P3 */
}

void loader_recover_primary(struct loader *loader)
{
    struct follow_position position;
    const struct load_record *record = load_state_record(shard_node(loader->shard));
    if (loader_check_resume(loader) || !read_position(loader, &position)) return;
    if (!needs_operator(&position)) {
        take_over(loader, position, &(struct options){.address = position.address});
    } else if (loader->warned_revision != record->revision) {
        loader->warned_revision = record->revision;
        follow_log(loader, record->id, CONFIG_LOG_WARNING, "waits for",
                   "an operator, and clients cannot write. See LOAD STATUS");
    }
}

void loader_describe_primary(const struct loader *loader, struct loader_status *status)
{
    struct follow_position position;
    if (!follow_position_read(load_state_record(shard_node(loader->shard)), &position)) return;
    describe_place(&position.place, status);
    write_name(&position.address, status->source);
}

void loader_explain_primary(const struct loader *loader, struct loader_status *status, bool knows_cause)
{
    struct follow_position position;
    if (!read_position(loader, &position)) return;
    if (!needs_operator(&position)) {
        status->state = "following";
        status->waits_for = "a node that can write. See DOCTOR";
        status->error = "";
    } else if (position.condition == FOLLOW_LIVE) {
        status->error =
            "the primary's password is not stored, and a restart, failover or disk error has lost it. "
            "Run LOAD RESUME with the primary's address and AUTH";
    } else if (!knows_cause) {
        status->error = position.condition == FOLLOW_TORN
                            ? "a command has failed. " FOLLOW_ADVICE_TORN
                            : "it could not follow the primary any further. " FOLLOW_ADVICE;
    }
}

/* ---- requests ---- */

static const char *parse(const struct slice *words, int count, struct options *options)
{
    struct follow_address *address = &options->address;
    int64_t port;
    *options = (struct options){0};
    if (count < 2) return "syntax error";
    /* A URL may have a password in it, and the host is logged. */
    if (!config_is_host(words[0]) || memchr(words[0].ptr, '@', words[0].len))
        return "invalid host of the primary";
    if (!number_parse_i64(words[1].ptr, words[1].len, &port) || port < 1 || port > UINT16_MAX)
        return "invalid port of the primary";
    snprintf(address->host, sizeof address->host, "%.*s", (int)words[0].len, words[0].ptr);
    address->port = (uint16_t)port;
    for (int i = 2; i < count; i++) {
        if (slice_is_word(words[i], "auth") && i + 2 < count) {
            options->user = words[++i];
            options->password = words[++i];
            address->has_password = true;
        } else if (slice_is_word(words[i], "tls")) {
            address->has_tls = true;
        } else if (slice_is_word(words[i], "follow")) {
            options->follows = true;
        } else {
            return "syntax error";
        }
    }
    if (options->user.len > FOLLOW_CREDENTIAL_MAX || options->password.len > FOLLOW_CREDENTIAL_MAX)
        return "the user and the password have at most 4096 bytes each";
    return address->has_password && !options->password.len ? "the password is empty" : NULL;
}

const char *loader_stage_primary(struct loader *loader, const struct slice *words, int count)
{
    struct options options;
    const char *why = parse(words, count, &options);
    if (why) return why;
    struct primary_source *source = create(loader->shard, &options);
    return source ? loader_stage(loader, &source->base, options.follows) : "out of memory";
}

/* Finds the load that follows, or has done so. *source is NULL if it is interrupted. */
static const char *find(struct loader *loader, struct primary_source **source,
                        struct follow_position *position)
{
    const struct loader_machine *machine = &loader->machine;
    *source = NULL;
    if (!loader_machine_is_busy(machine)) {
        const char *why = loader_check_resume(loader);
        return why || read_position(loader, position) ? why : NOT_FOLLOWING;
    }
    if (machine->step <= LOADER_STAGED) return "a load is staged. Run LOAD START, or drop it with LOAD ABORT";
    if (machine->goal != LOADER_TO_FOLLOW) return NOT_FOLLOWING;
    CHECK(loader->source->calls == &calls);
    *source = primary_source_of(loader->source);
    *position = (*source)->position;
    return (*source)->follows ? NULL : LOADER_TRY_AGAIN "the snapshot is still being applied";
}

const char *loader_resume_primary(struct loader *loader, const struct slice *words, int count)
{
    struct options options;
    struct primary_source *source;
    struct follow_position position;
    const char *why = parse(words, count, &options);
    if (!why) why = find(loader, &source, &position);
    if (why) return why;
    if (position.condition == FOLLOW_TORN) return "the load cannot be resumed. " FOLLOW_ADVICE_TORN;
    position.condition = FOLLOW_LIVE;
    if (!source) return take_over(loader, position, &options);
    if (source->state == RECEIVE_CLOSED) return "the load is ending";
    aim(source, &options);
    return NULL;
}

/* A paused primary still sends PING, so the stream may have gone on without a write. */
static const char *check_end(struct loader *loader, const struct primary_source *source,
                             const struct follow_position *position, struct slice id, int64_t offset)
{
    const int64_t applied = position->place.offset;
    if (!slice_equal(id, (struct slice){position->place.id, NODE_ID_LEN}))
        return loader_format(loader, "the load follows another history, with the ID %s", position->place.id);
    if (position->condition == FOLLOW_TORN) return "the load is at no offset. " FOLLOW_ADVICE_TORN;
    if (position->write_offset > offset)
        return loader_format(
            loader, "the primary has written after that offset, up to %" PRId64 ". Stop its writes first",
            position->write_offset);
    if (!source && applied < offset)
        return loader_format(loader, "the load is interrupted at offset %" PRId64 ". See LOAD STATUS",
                             applied);
    if (source && (applied < offset || applied < source->received.offset))
        return loader_format(loader, LOADER_TRY_AGAIN "the stream is applied only up to offset %" PRId64,
                             applied);
    return NULL;
}

const char *loader_finish_primary(struct loader *loader, const struct slice *words, int count)
{
    struct primary_source *source;
    struct follow_position position;
    int64_t offset = 0;
    const bool is_forced = count == 1 && slice_is_word(words[0], "force");
    if (!is_forced && count != 2) return "syntax error";
    if (!is_forced && (!number_parse_i64(words[1].ptr, words[1].len, &offset) || offset < 0))
        return "value is not an integer or out of range";
    const char *why = find(loader, &source, &position);
    if (!why && !is_forced) why = check_end(loader, source, &position, words[0], offset);
    if (!why && !source) why = take_over(loader, position, &(struct options){.address = position.address});
    if (why) return why;
    receive_hang_up(primary_source_of(loader->source), RECEIVE_CLOSED);
    loader->source->due_us = SERVICE_AT_ONCE;
    return NULL;
}
