/* A replica's use of its link (primary_link.h): when it dials, and who gets the bytes. See replica.h.
 * A link that has ended is given up only when all that it has brought is used. */
#include "replication/replica/replica_internal.h"

#include "config/config_text.h"
#include "persist/shard/persist.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#define POLL_US 1000

static bool is_linked(const struct replica *r)
{
    return r->state != REPLICA_RESTS && r->state != REPLICA_HALTED;
}

void replica_set_state(struct replica *r, enum replica_state state)
{
    r->state = state;
    atomic_store(&shard_node(r->shard)->master_state, (uint8_t)state);
}

/* ---- its end ---- */

static void end_link(struct replica *r, enum replica_state next)
{
    struct shard *shard = r->shard;
    if (replica_role(shard) & REPLICA_FOLLOWS && !(replica_role(shard) & REPLICA_DOWN)) {
        r->down_us = shard_monotonic_us(shard);
        replica_set_role(shard, REPLICA_DOWN, true);
    }
    primary_link_close(&r->link);
    replica_stream_cut(r);
    if (r->copy) replica_copy_cut(r);
    replica_set_state(r, next);
}

/* Part of it may be the master's, and it comes into lines of INFO. False: it is what it was. */
static __attribute__((format(printf, 2, 0))) bool set_why(struct replica *r, const char *format, va_list args)
{
    char why[REPLICA_WHY_MAX];
    vsnprintf(why, sizeof why, format, args);
    for (char *c = why; *c; c++)
        if (*c < ' ' || *c > '~') *c = '?';
    bool is_news = strcmp(why, r->why) != 0;
    strcpy(r->why, why);
    return is_news;
}

/* Another try may do. */
static __attribute__((format(printf, 2, 3))) void fail(struct replica *r, const char *format, ...)
{
    const struct config *config = shard_config(r->shard);
    va_list args;
    va_start(args, format);
    if (set_why(r, format, args))
        replica_say(r, CONFIG_LOG_WARNING, "The link to the primary %s:%d is down: %s; retrying",
                    config->master_host, (int)config->master_port, r->why);
    va_end(args);
    end_link(r, REPLICA_RESTS);
}

void replica_halt(struct replica *r, const char *format, ...)
{
    va_list args;
    va_start(args, format);
    set_why(r, format, args);
    va_end(args);
    replica_say(r, CONFIG_LOG_WARNING,
                "Replication from the primary halted at offset %" PRId64
                ": %s. Fix the cause, then run REPLICAOF to start a full sync",
                r->place.offset, r->why);
    r->place.id[0] = 0; /* the same would come again */
    end_link(r, REPLICA_HALTED);
}

void replica_hang_up(struct shard *shard)
{
    fail(replica_state(shard)->link, "the connection was closed by CLIENT KILL");
}

void replica_leave_out(struct replica *r, uint64_t count)
{
    if (count && !r->left_out)
        replica_say(r, CONFIG_LOG_WARNING,
                    "Skipped the primary's scripts; the changes they make are still replicated. See "
                    "master_functions_left_out in INFO");
    r->left_out += count;
}

/* ---- its beginning ---- */

void replica_begin(struct shard *shard)
{
    const struct config *config = shard_config(shard);
    bool follows = config->master_host[0];
    struct replica *r = replica_state(shard)->link;
    if (!r && !follows) return;
    if (!r) {
        r = replica_state(shard)->link = config_alloc(sizeof *r);
        *r = (struct replica){.shard = shard, .player = {.shard = shard, .source = PLAYER_MASTER}};
        primary_link_init(&r->link, shard);
        service_activate_everywhere(shard_node(shard), &replica_service);
        service_set_active(shard, &replica_service, true);
    }
    if (r->state == REPLICA_PLAYS && replica_input(r).len)
        replica_say(r, CONFIG_LOG_WARNING,
                    "Discarded %zu bytes of commands that were received from the primary but not yet applied",
                    replica_input(r).len);
    end_link(r, REPLICA_RESTS);
    r->dial_us = r->due_us = 0;
    r->why[0] = 0;
    replica_set_role(shard, REPLICA_FOLLOWS | REPLICA_DOWN, follows);
    if (follows) {
        replica_say(r, CONFIG_LOG_NOTICE, "This node is now a replica of %s:%d", config->master_host,
                    (int)config->master_port);
    } else {
        replica_say(r, CONFIG_LOG_NOTICE, "MASTER MODE enabled, at offset %" PRId64 " of the former primary",
                    r->place.offset);
        r->place.id[0] = r->link.offered.id[0] = 0; /* its data goes its own way */
    }
}

static int64_t own_port(const struct shard *shard)
{
    const struct config *config = shard_config(shard);
    uint16_t tls_port = config->tls_replication ? atomic_load(&shard_node(shard)->tls_port) : 0;
    if (config->replica_announce_port) return config->replica_announce_port;
    return tls_port ? tls_port : atomic_load(&shard_node(shard)->port);
}

static struct primary_target target_of(const struct replica *r)
{
    const struct config *config = shard_config(r->shard);
    return (struct primary_target){.host = config->master_host,
                                   .port = (uint16_t)config->master_port,
                                   .has_tls = config->tls_replication,
                                   .user = config_text_slice(&config->masteruser),
                                   .password = config_text_slice(&config->masterauth),
                                   .own_port = own_port(r->shard),
                                   .own_host = config_text_slice(&config->replica_announce_ip)};
}

static void dial(struct replica *r)
{
    struct shard *shard = r->shard;
    const struct primary_target target = target_of(r);
    r->dial_us = shard_monotonic_us(shard) + PRIMARY_REDIAL_US;
    if (!r->session) r->session = r->player.session = session_create(shard, 0, shard_monotonic_us(shard));
    if (!r->session) {
        fail(r, "out of memory");
        return;
    }
    primary_link_dial(&r->link, &target);
    replica_set_state(r, REPLICA_CONNECTS);
}

/* ---- the greeting ---- */

void replica_is_up(struct replica *r)
{
    r->why[0] = 0;
    r->link.owes_ack = true;
    atomic_store(&shard_node(r->shard)->master_offset, r->place.offset);
    replica_set_role(r->shard, REPLICA_DOWN, false);
}

static enum replica_pace greet(struct replica *r)
{
    struct primary_link *link = &r->link;
    const struct primary_target target = target_of(r);
    switch (primary_link_greet(link, &target, &r->place)) {
    case PRIMARY_NEEDS_INPUT: return REPLICA_HUNGERS;
    case PRIMARY_GOES_ON: break;
    case PRIMARY_CONTINUES:
        replica_say(r, CONFIG_LOG_NOTICE, "Successful partial resynchronization with master.");
        r->resumes++;
        replica_set_state(r, REPLICA_PLAYS);
        replica_is_up(r);
        break;
    case PRIMARY_OFFERS:
        replica_say(r, CONFIG_LOG_NOTICE, "Full resync from master: %s:%" PRId64, link->offered.id,
                    link->offered.offset);
        replica_set_state(r, REPLICA_AWAITS_COPY);
        break;
    case PRIMARY_SENDS_SNAPSHOT:
        replica_copy_begin(r, link->snapshot.length, link->snapshot.has_mark ? link->snapshot.mark : NULL);
        break;
    case PRIMARY_FAILED: fail(r, "%s", link->error); break;
    }
    return REPLICA_GOES_ON;
}

/* ---- completions ---- */

static void connected(struct replica *r)
{
    struct shard *shard = r->shard;
    struct session *s = r->session;
    s->flags |= SESSION_AUTHENTICATED | SESSION_MASTER;
    s->id = clients_next_id(shard);
    s->created_us = shard_monotonic_us(shard);
    s->fd = io_conn_fd(r->link.conn);
    io_peer_address(r->link.conn, s->address);
    io_local_address(r->link.conn, s->local_address);
    replica_set_state(r, REPLICA_GREETS);
}

bool replica_take_completion(struct shard *shard, const struct io_completion *completion)
{
    struct replica *r = replica_state(shard)->link;
    if (!r || !primary_link_complete(&r->link, completion)) return false;
    if (r->state == REPLICA_CONNECTS && r->link.is_connected) connected(r);
    if (r->link.heard_us) r->session->last_active_us = r->link.heard_us;
    return true;
}

/* ---- once per turn ---- */

static enum replica_pace work(struct replica *r)
{
    if (r->copy) return replica_copy_step(r);
    switch (r->state) {
    case REPLICA_RESTS:
        if (!shard_config(r->shard)->master_host[0] || atomic_load(&shard_node(r->shard)->stop))
            return REPLICA_WAITS;
        if (r->link.conn || shard_has_mode(r->shard, SHARD_LOADING) ||
            shard_monotonic_us(r->shard) < r->dial_us)
            return REPLICA_WAITS;
        dial(r);
        return REPLICA_GOES_ON;
    case REPLICA_CONNECTS: return REPLICA_HUNGERS;
    case REPLICA_GREETS:
    case REPLICA_AWAITS_COPY: return greet(r);
    case REPLICA_PLAYS: return replica_stream_step(r);
    default: return REPLICA_WAITS;
    }
}

/* Reports progress of the WAL without delay. Unlike a client's WAITAOF, it leaves syncs to `appendfsync`. */
static void follow_wal(struct replica *r)
{
    if (!shard_config(r->shard)->appendonly || replica_role(r->shard) & REPLICA_DOWN) {
        memset(&r->wal, 0, sizeof r->wal);
        return;
    }
    while (r->wal.synced_below <= r->place.offset) {
        if (r->wal.awaited_below == r->wal.synced_below) {
            r->wal.awaited_below = r->place.offset + 1;
            r->wal.epoch = persist_last_epoch(r->shard);
        }
        persist_wake_after_sync(r->shard);
        if (!persist_is_durable(r->shard, r->wal.epoch)) return;
        r->wal.synced_below = r->wal.awaited_below;
        r->link.owes_ack = true;
    }
}

/* How far it has come; while a snapshot is loaded only that it lives. */
static void give_word(struct replica *r)
{
    const bool loads = r->copy && replica_role(r->shard) & REPLICA_DOWN;
    if (r->state >= REPLICA_COPIES)
        primary_link_acknowledge(&r->link, loads ? -1 : r->place.offset, r->wal.synced_below - 1);
}

static bool has_ended(const struct replica *r)
{
    bool is_wanted = shard_config(r->shard)->master_host[0] && !atomic_load(&shard_node(r->shard)->stop);
    return !is_wanted && !r->link.conn && !r->copy && !(r->session && r->session->flags & SESSION_READY);
}

void replica_step(struct shard *shard)
{
    struct replica *r = replica_state(shard)->link;
    if (!r) return;
    int64_t now_us = shard_monotonic_us(shard);
    if (atomic_load(&shard_node(shard)->stop) && (is_linked(r) || r->copy)) end_link(r, REPLICA_RESTS);
    enum replica_pace pace = work(r);
    const struct primary_target target = target_of(r);
    if (pace == REPLICA_HUNGERS && is_linked(r) && primary_link_has_failed(&r->link, &target))
        fail(r, "%s", r->link.error);
    follow_wal(r);
    give_word(r);
    primary_link_control_flow(&r->link, pace == REPLICA_HUNGERS);
    if (pace == REPLICA_GOES_ON || (pace == REPLICA_HUNGERS && !is_linked(r)))
        r->due_us = now_us;
    else if (pace == REPLICA_POLLS)
        r->due_us = now_us + POLL_US;
    else if (r->state == REPLICA_RESTS && r->dial_us > now_us)
        r->due_us = r->dial_us;
    else
        r->due_us = primary_link_due_us(&r->link);
    if (has_ended(r)) replica_free(shard);
}

int64_t replica_due_us(const struct shard *shard)
{
    const struct replica *r = replica_state(shard)->link;
    return r ? r->due_us : INT64_MAX;
}

struct session *replica_session(struct shard *shard)
{
    const struct replica *r = replica_state(shard)->link;
    return r && !(replica_role(shard) & REPLICA_DOWN) && r->state == REPLICA_PLAYS ? r->session : NULL;
}

static void describe(const struct shard *shard, struct replica_report *out)
{
    const struct replica *r = replica_state(shard)->link;
    *out = (struct replica_report){.offset = r->place.offset,
                                   .read_offset = r->place.offset,
                                   .heard_us = r->link.heard_us,
                                   .down_us = r->down_us,
                                   .bytes_in = r->link.bytes_in,
                                   .copies = r->copies,
                                   .resumes = r->resumes,
                                   .left_out = r->left_out,
                                   .role = replica_role(shard),
                                   .is_copying = r->state == REPLICA_AWAITS_COPY ||
                                                 (r->copy && replica_role(shard) & REPLICA_DOWN),
                                   .has_halted = r->state == REPLICA_HALTED};
    strcpy(out->id, r->place.id);
    strcpy(out->why, r->why);
    if (r->copy)
        replica_copy_report(r->copy, out);
    else if (r->state == REPLICA_PLAYS)
        out->read_offset += (int64_t)(r->player.offset - r->player.played_offset + replica_input(r).len);
}

void replica_report(const struct shard *shard, void *report)
{
    struct replica_report whole;
    if (!replica_state(shard)->link) return;
    describe(shard, &whole);
    memcpy(report, &whole, sizeof whole);
}

void replica_free(struct shard *shard)
{
    struct replica *r = replica_state(shard)->link;
    if (!r) return;
    CHECK(!r->copy);
    primary_link_free(&r->link);
    player_free(&r->player);
    if (r->session) session_destroy(r->session);
    free(r);
    replica_state(shard)->link = NULL;
}
