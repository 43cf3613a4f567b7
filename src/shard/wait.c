/* Clients that wait for keys (BLPOP, XREAD BLOCK) or for nothing but time (WAIT). See session/waiter.h.
 *
 * The command runs once, with all its partitions held, and finds nothing. While they are still held its
 * client gets a place at each key. From then on whoever changes one of the keys serves the clients there, the
 * first one first, when his unit ends and before it gives the partitions back: he runs their commands on his
 * own shard. So nobody sees an element between the push and its pop, an element goes to one client, and a
 * client that pushes and one that waits need not be on the same shard.
 *
 * The waiting session is told by a letter to its shard (mail.c). Its command stands at the head of its input
 * still; it is parsed again, and this time wait_answer() answers it: what was served, or that the time is
 * over. If places are left at other keys, their partitions are taken once more to leave them. A session that
 * moves to another shard keeps its places: it comes here when it has arrived, and goes on waiting, or finds
 * that it was served.
 *
 * BLMOVE changes a second key. Who might wake such a client has to hold that key's partition as well, and
 * knows it before his first change (take_with_targets).
 *
 * A client of another node has to accept an offer before anything is popped for it (offers.h). Its keys are
 * reserved meanwhile (reservations.h).
 */
#include "shard/home_access.h"
#include "shard/hooks.h"
#include "shard/offers.h"
#include "shard/pubsub/pubsub.h"
#include "shard/take.h"

#include "base/mark.h"
#include "base/mutant.h"
#include "base/relax.h"
#include "session/relay.h"
#include "session/waiter.h"
#include <stdlib.h>

#define FOR_EVER_MS (INT64_MAX / 2000)

static struct waiter *waiter_of(struct heap_node *node)
{
    return (struct waiter *)node; /* its first member */
}

static void drop_reference(struct waiter *w)
{
    if (atomic_fetch_sub_explicit(&w->references, 1, memory_order_acq_rel) > 1) return;
    reply_free(&w->reply);
    acl_user_release(w->user);
    free(w->argv);
    free(w);
}

/* For watchers: a command that waits was not told when it first ran. */
static void tell_host(struct shard *shard, const struct session *session, const struct command_context *ctx,
                      size_t reply_start)
{
    if (UNLIKELY(shard->node->host.executed != NULL))
        shard->node->host.executed(shard->node->host.context, shard, session, ctx, reply_start);
}

static void count_call(struct shard *shard, const struct command *command, int by)
{
    shard->command_stats[command->id].calls += (uint64_t)by;
    shard->stats.commands += (uint64_t)by;
}

static void count_error(struct shard *shard, const struct command *command, const struct reply *reply)
{
    shard->command_stats[command->id].failed++;
    meter_error(shard, reply);
}

/* ---- beginning ---- */

static void leave_places(struct shard *shard, struct waiter *w)
{
    for (int i = 0; i < w->wants.count; i++) {
        struct follow_place *place = &w->places[i];
        if (!place->key) continue;
        follow_leave(&keyspace_at(shard->node->partitions, place->partition_index)->follows, place);
        w->entered--;
    }
    CHECK(w->entered == 0);
    if (w->pinned) follow_unpin(&w->pinned->follows);
    w->pinned = NULL;
}

/* A command on one ordinary key looks for reservations only if its partition has `follows`. */
static bool pin_target(const struct shard *shard, struct waiter *w, struct partition *target)
{
    if (!target || !shard->node->cluster || partition_is_sibling(target)) return true;
    if (!follow_pin(&target->follows)) return false;
    w->pinned = target;
    bitmap_add(&w->partitions, target->id);
    return true;
}

/* False: no memory; it has entered nowhere. */
static bool enter_places(struct command_context *ctx, struct waiter *w)
{
    w->uses_home = home_use_of_call(ctx->home_keys, w->command, w->argv, w->argc) & HOME_NEEDED;
    struct partition *target = w->wants.target ? command_find_partition(ctx, w->argv[w->wants.target]) : NULL;
    if (!pin_target(ctx->shard, w, target)) return false;
    for (int i = 0; i < w->wants.count; i++) {
        struct key key = command_key(ctx, w->argv[w->wants.first + i]);
        struct partition *partition = command_partition(ctx, &key);
        struct follow_place *place = &w->places[i];
        *place = (struct follow_place){.owner = w, .absence = w->wants.serves_absence};
        place->partition_index = partition->index;
        place->target = !target || target->id == partition->id ? -1 : target->id;
        if (!follow_wait(&partition->follows, key.name, key.hash, key.db, place)) {
            leave_places(ctx->shard, w);
            return false;
        }
        w->entered++;
        bitmap_add(&w->partitions, partition->id);
    }
    return true;
}

static struct waiter *waiter_create(struct command_context *ctx)
{
    struct waiter *w = calloc(1, sizeof *w + (size_t)ctx->wait.count * sizeof w->places[0]);
    if (!w) return NULL;
    w->argv = session_copy_arguments(ctx->argv, ctx->argc, &w->bytes);
    if (!w->argv) {
        free(w);
        return NULL;
    }
    w->bytes += sizeof *w + (size_t)ctx->wait.count * sizeof w->places[0];
    w->argc = ctx->argc;
    w->command = ctx->command;
    w->db = ctx->db;
    w->session = ctx->session;
    w->user = acl_user_retain(ctx->session->user);
    w->is_guest = ctx->session->flags & SESSION_GUEST;
    w->wants = ctx->wait;
    if (ctx->session->relay && w->wants.count && w->command->flags & COMMAND_WRITE)
        w->offer.is_silent = ctx->session->relay->is_silent;
    w->offer.shard = ctx->shard->index;
    w->deadline.key = INT64_MAX;
    reply_init(&w->reply, ctx->reply->resp);
    atomic_init(&w->references, 1);
    atomic_init(&w->shard, WAITER_NOWHERE);
    return w;
}

/* It waits on this shard from now on. The partitions of its places are held. */
static void wait_here(struct shard *shard, struct session *session)
{
    struct waiter *w = session->waiter;
    session->block = SESSION_WAITS_KEYS;
    session_recount(session);
    if (UNLIKELY(!w->wants.count)) HOOKS_CALL_ALL(shard->node, client_waits, shard, &w->wants);
    atomic_store_explicit(&w->shard, shard->index, memory_order_relaxed);
    if (w->deadline.key != INT64_MAX) heap_push(&shard->wait_deadlines, &w->deadline, w->deadline.key);
}

/* The command that has just run has nothing to answer. False: no memory, which its client is told. */
static bool begin(struct shard *shard, struct command_context *ctx)
{
    struct session *session = ctx->session;
    struct waiter *w = waiter_create(ctx);
    if (!w || !enter_places(ctx, w)) {
        free(ctx->wait.state);
        if (w) drop_reference(w);
        size_t before = reply_len(ctx->reply);
        command_out_of_memory(ctx);
        tell_host(shard, session, ctx, before);
        return false;
    }
    count_call(shard, ctx->command, -1); /* it has run when it is answered */
    MARK("wait.begins");
    if (w->wants.timeout_ms && w->wants.timeout_ms < FOR_EVER_MS)
        w->deadline.key = shard->now_monotonic_us + w->wants.timeout_ms * 1000;
    if (session->relay && session->relay->timeout_us) w->deadline.key = session->relay->timeout_us;
    session->waiter = w;
    session->flags |= SESSION_WAITED;
    wait_here(shard, session);
    return true;
}

/* It is about to go on, or to leave this shard. */
static void stop_waiting(struct shard *shard, struct waiter *w)
{
    atomic_store_explicit(&w->shard, WAITER_NOWHERE, memory_order_relaxed);
    if (w->deadline.key != INT64_MAX) heap_remove(&shard->wait_deadlines, &w->deadline);
}

static void wake(struct shard *shard, struct session *session)
{
    stop_waiting(shard, session->waiter);
    shard_wake(shard, session);
}

/* ---- serving ---- */

/* False: it is served, or given up. While another shard looks whether it has something for it, and perhaps
 * has not, what there is here must not be passed by. That shard waits for nobody meanwhile. */
static bool claim(const struct shard *shard, struct waiter *w)
{
    uint8_t state = WAITER_WAITS;
    while (!atomic_compare_exchange_strong(&w->state, &state, WAITER_CLAIMED)) {
        if (state != WAITER_CLAIMED) return false;
        state = WAITER_WAITS;
        cpu_relax();
        NODE_POINT(shard, NODE_BUSY);
    }
    return true;
}

/* Its session hears that it is served, or given up; the partitions are still held. With the new state it may
 * free the waiter, if it goes at this moment: so the letter has its reference before. */
static void tell(struct shard *shard, struct waiter *w, enum waiter_state state)
{
    uint16_t home = atomic_load_explicit(&w->shard, memory_order_relaxed);
    bool is_away = home != shard->index && home != WAITER_NOWHERE;
    if (is_away) atomic_fetch_add_explicit(&w->references, 1, memory_order_relaxed);
    atomic_store_explicit(&w->state, (uint8_t)state, memory_order_release);
    if (is_away)
        mail_post(shard, home, LETTER_SERVED, &w->letter);
    else if (home == shard->index)
        wake(shard, w->session);
}

void wait_answer_now(struct shard *shard, struct waiter *w, const char *text)
{
    if (!claim(shard, w)) return;
    reply_raw(&w->reply, text, strlen(text));
    count_call(shard, w->command, 1);
    tell(shard, w, WAITER_SERVED);
}

/* There was nothing for it. */
static void let_wait(struct shard *shard, struct waiter *w)
{
    NODE_POINT(shard, NODE_LOOKED);
    uint8_t claimed = WAITER_CLAIMED;
    if (!atomic_compare_exchange_strong(&w->state, &claimed, WAITER_WAITS)) tell(shard, w, WAITER_GIVEN_UP);
}

static bool refuse(struct shard *shard, struct waiter *w, const char *text)
{
    MARK("wait.forbidden");
    reply_error(&w->reply, text);
    shard->command_stats[w->command->id].rejected++;
    meter_error(shard, &w->reply);
    return false;
}

/* May it still? Else it is served with an error, and what it waited for stays. */
static bool is_allowed(struct shard *shard, struct waiter *w)
{
    char text[USERS_REASON_MAX];
    if (UNLIKELY(w->is_guest) && !acl_user_is_open(acl_default(shard->acl)))
        return refuse(shard, w, "NOAUTH Authentication required.");
    const char *reason = shard->gates ? hooks_refuse_flags(shard, w->command->flags | COMMAND_STALE) : NULL;
    if (UNLIKELY(reason != NULL)) return refuse(shard, w, reason);
    const struct acl_user *user = acl_now(shard->acl, w->user);
    if (MUTANT(woken_unchecked) || (user && LIKELY(user->may_everything))) return true;
    w->refused = user ? acl_check(user, users_scope(shard, w->db), w->command, w->argv, (size_t)w->argc,
                                  &w->refused_at)
                      : ACL_DENIED_COMMAND;
    if (w->refused == ACL_ALLOWED) return true;
    users_describe_refusal(w->refused, w->user, w->command, USERS_AT_TOP, text);
    return refuse(shard, w, text);
}

/* Runs the client's command. False: there is nothing for it yet. With `stock` it can only fail. */
static bool serve(struct shard *shard, struct waiter *w, const struct offer_walk *walk,
                  struct command_stock *stock)
{
    DCHECK(stock || !w->offer.is_silent || w->offer.state == OFFER_ACCEPTED); /* O1 */
    if (!is_allowed(shard, w)) return true;
    struct command_context ctx = shard->ctx;
    ctx.argv = w->argv;
    ctx.argc = w->argc;
    ctx.command = w->command;
    ctx.db = w->db;
    ctx.reply = &w->reply;
    ctx.partition = NULL;
    ctx.session = NULL;
    ctx.in_multi = ctx.waits = false;
    ctx.resumes = &w->wants;
    ctx.held = walk->held;
    ctx.places = w->command->flags & COMMAND_WRITE && offers_reserve_other_key(walk, w) ? w->places : NULL;
    ctx.stock = stock;
    if (!dispatch_is_served(shard, w->command, w->argv, w->argc)) return false; /* its shard restarts it */
    if (w->command->flags & COMMAND_WRITE && !hooks_reserve(shard, NULL, &ctx)) {
        command_out_of_memory(&ctx);
        return true;
    }
    struct home_access access;
    if (home_access_begin(&ctx, NULL, &access)) return false; /* its shard restarts it */
    meter_start(shard);
    w->command->handler(&ctx);
    home_access_end(&ctx, &access, &w->home_shown);
    if (ctx.waits) return false;
    w->took_us = meter_stop(shard, &shard->command_stats[w->command->id]);
    count_call(shard, w->command, 1);
    if (w->reply.errors) count_error(shard, w->command, &w->reply);
    tell_host(shard, w->session, &ctx, 0);
    return true;
}

/* Serves it, unless an offer stands in the way. `entry` is the key's. */
static bool serve_in_turn(struct shard *shard, struct offer_walk *walk, struct waiter *w,
                          const struct entry *entry)
{
    const struct offer_queue *queue = offers_find_queue(walk, w);
    if (!(w->command->flags & COMMAND_WRITE) || offers_allow_pop(walk, queue, w))
        return serve(shard, w, walk, NULL);
    if (queue->ahead >= OFFERS_AHEAD_MAX) return false;
    struct command_stock stock = {.most = queue->ahead + queue->late + 1};
    if (w->wants.group && serve(shard, w, walk, &stock)) return true;
    offers_pass(shard, walk, w, w->wants.group ? stock.count : entry_count(entry));
    return false;
}

/* Of a list or sorted set: are all its elements kept for waiters that the walk has passed? */
static bool is_spoken_for(const struct offer_walk *walk, const struct waiter *w, const struct entry *entry)
{
    if (LIKELY(!walk->count) || w->wants.type == ITEM_STREAM) return false;
    return walk->queues[0].ahead >= OFFERS_AHEAD_MAX || walk->queues[0].ahead >= entry_count(entry);
}

static void serve_key(struct shard *shard, struct followed *followed, const struct bitmap256 *held,
                      struct offer_operation *operation)
{
    struct offer_walk walk;
    struct key key;
    offers_begin_walk(shard, operation, &walk, followed, held);
    key.name = follow_name(followed, &key.hash, &key.db);
    struct partition *const *partitions = shard->node->partitions;
    struct partition *partition =
        keyspace_open(partitions, keyspace_at(partitions, follow_partition_index(followed)));
    /* While data is missing nobody is served: the service wakes them when it has all. */
    struct follow_place *place = shard->modes & SHARD_INCOMPLETE ? NULL : follow_places(followed);
    for (struct follow_place *next; place; place = next) {
        struct waiter *w = place->owner;
        struct entry entry;
        next = place->next;
        bool is_there = entry_find(&entry, partition, &key);
        if (!is_there && !follow_awaits_absence(followed)) break;
        if (!w->wants.serves_absence && (!is_there || item_type(entry.item) != w->wants.type)) continue;
        /* Until there is enough for it, it gets no offer and keeps nothing from those behind it. */
        if (w->wants.least && entry_count(&entry) < w->wants.least) continue;
        if (is_spoken_for(&walk, w, &entry)) break;
        if (!claim(shard, w)) continue;
        if (serve_in_turn(shard, &walk, w, &entry)) {
            MARK("wait.served");
            follow_leave(&partition->follows, place);
            w->entered--;
            tell(shard, w, WAITER_SERVED);
        } else {
            let_wait(shard, w);
        }
    }
    offers_end_walk(shard, &walk);
    follow_done(&partition->follows, followed);
}

void wait_offer_ahead(struct shard *shard, struct followed *key, uint64_t pushes)
{
    struct reservation *reservation = *follow_reservation(key);
    const struct follow_place *place = follow_places(key);
    reservation->waiting_pushes += pushes;
    for (unsigned i = 0; place && i <= reservation->waiting_pushes && i < OFFERS_AHEAD_MAX;
         i++, place = place->next) {
        if (!claim(shard, place->owner)) continue;
        offers_make(shard, place->owner);
        let_wait(shard, place->owner);
    }
}

bool wait_unit_ends(struct shard *shard, const struct bitmap256 *held)
{
    struct command_context *ctx = &shard->ctx;
    struct followed *key;
    struct offer_operation operation;
    operation.ended = NULL;
    operation.kept_count = 0;
    shard->env.has_effects = false;
    bool waits = ctx->waits && begin(shard, ctx);
    ctx->waits = false;
    if (shard->env.ready.first) meter_check_time(shard); /* a transaction's time stood still */
    while ((key = follow_next_ready(&shard->env.ready)) != NULL)
        if (!MUTANT(serves_odd_changes) || shard->stats.commands & 1) serve_key(shard, key, held, &operation);
    if (UNLIKELY(operation.ended != NULL)) reservations_end(shard, operation.ended);
    if (shard->unsent) pubsub_unit_ends(shard);
    shard->env.has_effects = false;
    return waits;
}

bool wait_one_ends(struct shard *shard, const struct partition *partition)
{
    struct bitmap256 held = {0};
    bitmap_add(&held, partition->id);
    return wait_unit_ends(shard, &held);
}

void wait_add_targets(const struct partition *locked, struct bitmap256 *wanted)
{
    for (; locked; locked = locked->sibling) {
        const struct bitmap256 *targets = follow_targets(locked->follows);
        if (UNLIKELY(targets != NULL)) *wanted = bitmap_or(*wanted, *targets);
    }
}

bool wait_take(struct shard *shard, struct session *session, struct bitmap256 *wanted)
{
    *wanted = bitmap_or(*wanted, session->also);
    while (take_several(shard, session, wanted)) {
        struct bitmap256 all = *wanted;
        for (int p = bitmap_next(wanted, 0); p >= 0; p = bitmap_next(wanted, (unsigned)p + 1))
            if (!MUTANT(target_untaken)) wait_add_targets(shard->node->partitions[p], &all);
        session->also = (struct bitmap256){0};
        if (LIKELY(bitmap_covers(session->held, all))) return true;
        MARK("wait.takes_targets");
        take_end(shard, session);
        *wanted = session->also = all;
    }
    return false;
}

/* ---- ending ---- */

enum outcome { GIVEN_UP, SOON_OVER, SERVED };

/* GIVEN_UP: nobody serves it any more. SOON_OVER: somebody is about to, or will give it up, and tells. */
static enum outcome give_up(struct waiter *w)
{
    uint8_t state = WAITER_WAITS;
    while (state < WAITER_SERVED) {
        uint8_t next = state == WAITER_WAITS ? WAITER_GIVEN_UP : WAITER_CLAIMED_LAST;
        if (atomic_compare_exchange_strong(&w->state, &state, next))
            return next == WAITER_GIVEN_UP ? GIVEN_UP : SOON_OVER;
    }
    return SERVED;
}

static bool is_over(const struct waiter *w)
{
    return atomic_load_explicit(&w->state, memory_order_acquire) >= WAITER_SERVED;
}

void wait_step(struct shard *shard)
{
    while (shard->wait_deadlines && shard->wait_deadlines->key <= shard->now_monotonic_us) {
        struct waiter *w = waiter_of(shard->wait_deadlines);
        if (give_up(w) != GIVEN_UP) return; /* by the next turn it is over */
        MARK("wait.too_late");
        wake(shard, w->session);
    }
}

void wait_served(struct shard *shard, struct letter *letter)
{
    struct waiter *w = OWNER_OF(letter, struct waiter, letter);
    /* Else it has moved away, or ended: it looks, or has looked, by itself. */
    if (atomic_load_explicit(&w->shard, memory_order_relaxed) == shard->index) wake(shard, w->session);
    drop_reference(w);
}

void wait_offered(struct letter *letter)
{
    struct waiter *w = OWNER_OF(letter, struct waiter, offer.letter);
    if (w->session) w->session->relay->calls->offer(w->session);
    drop_reference(w);
}

void wait_set_offer(struct shard *shard, struct session *session, enum offer_state state)
{
    struct waiter *w = session->waiter;
    DCHECK(w && w->offer.is_silent && state != OFFER_MADE);
    w->offer.next = (uint8_t)state;
    w->offer.has_next = true;
    if (session->block == SESSION_WAITS_KEYS) wake(shard, session);
}

/* Gives up its places. False: the session waits for a partition. The partitions stay held. */
static bool leave(struct shard *shard, struct session *session)
{
    struct waiter *w = session->waiter;
    /* A WAIT that follows has to count its write, with the target of a BLMOVE. */
    const bool may_have_written = shard->open_sinks && w->command->flags & COMMAND_WRITE;
    /* Nobody else touches it, and it is in no table. But while answers wait for the log, the unit that has
     * served it has to end first: who gets its partitions knows that. */
    if (is_over(w) && !w->entered && !w->pinned && !(shard->modes & SHARD_HOLDS_REPLIES) &&
        !w->home_shown.term && !may_have_written)
        return true;
    struct bitmap256 wanted = w->partitions;
    if (may_have_written) dispatch_partitions(shard, session, w->command, w->argv, w->argc, &wanted);
    if (!(shard->node->cluster ? wait_take(shard, session, &wanted) : take_several(shard, session, &wanted)))
        return false;
    const bool was_over = is_over(w);
    if (offers_review(shard, w)) wait_unit_ends(shard, &session->held);
    /* If one key has served it, another that was walked earlier may still keep an element for it. */
    if (!was_over && is_over(w) && w->entered && offers_review(shard, w))
        wait_unit_ends(shard, &session->held);
    if (is_over(w) || session->flags & SESSION_CLOSING) leave_places(shard, w);
    return true;
}

static void end(struct session *session)
{
    free(session->waiter->wants.state);
    session->waiter->session = NULL;
    drop_reference(session->waiter);
    session->waiter = NULL;
    session->flags &= ~SESSION_WAITED;
}

static void answer(struct shard *shard, struct session *session, const struct waiter *w)
{
    bool is_served = atomic_load_explicit(&w->state, memory_order_relaxed) == WAITER_SERVED;
    dispatch_context(shard, session, w->command, w->argv, w->argc);
    struct reply *reply = &session->out;
    size_t before = reply_len(reply);
    if (is_served) {
        if (UNLIKELY(w->refused != ACL_ALLOWED)) users_note_refusal(shard, session, w);
        reply_raw(reply, w->reply.begin, reply_len(&w->reply));
        reply->failed |= w->reply.failed;
        const struct watermark shown = home_shown_by_now(shard->node->partitions, w->home_shown);
        if (shown.term)
            home_shown_raise(home_store_in(shard->node->partitions), holds_add(&session->holds, HOLD_COMMIT),
                             shown);
        if (w->command->flags & COMMAND_WRITE) session->logged = UINT64_MAX;
        if (w->command->flags & COMMAND_WRITE) shard_hold_write(shard, session);
        if (shown.term && w->command->flags & COMMAND_WRITE) session->home_written = shown.index;
        if (!shown.term && w->command->flags & COMMAND_WRITE && !w->reply.errors)
            HOOKS_CALL_ALL(shard->node, client_was_served, shard, session);
    } else {
        count_call(shard, w->command, 1);
        command_stats_add(&shard->command_stats[w->command->id], 0, 1, shard->config.latency_tracking);
        if (w->with_error) {
            reply_error(reply, "UNBLOCKED client unblocked via CLIENT UNBLOCK");
            count_error(shard, w->command, reply);
        } else if (w->wants.peers || w->wants.counts_wals) {
            copies_reply(shard, session, &w->wants, reply);
        } else if (w->wants.too_late) {
            reply_raw(reply, w->wants.too_late, strlen(w->wants.too_late));
        } else {
            reply_null_array(reply);
        }
        tell_host(shard, session, &shard->ctx, before);
    }
    session->way.received_us = shard->now_monotonic_us; /* it has asked to wait */
    meter_notable(shard, &shard->ctx, before, w->took_us);
    if (session->flags & (SESSION_REPLY_OFF | SESSION_REPLY_SKIP)) reply_truncate(reply, before);
    session->flags &= ~SESSION_REPLY_SKIP;
}

static void restart(struct shard *shard, struct session *session)
{
    const int64_t timeout_us = session->waiter->deadline.key;
    if (session->relay) {
        session->relay->timeout_us = timeout_us == INT64_MAX ? 0 : timeout_us;
        session->relay->is_restarted = true;
    }
    end(session);
    shard_wait_in(&shard->turn_waiters, session, SESSION_WAITS_TURN);
}

bool wait_answer(struct shard *shard, struct session *session)
{
    /* What follows from an offer is a write. */
    if (session->waiter->offer.has_next && !is_over(session->waiter) &&
        dispatch_delay_write(shard, session)) {
        take_give_up(shard, session);
        return false;
    }
    if (!leave(shard, session)) return false;
    bool over = is_over(session->waiter);
    if (over && session->waiter->restarts && atomic_load(&session->waiter->state) == WAITER_GIVEN_UP) {
        restart(shard, session);
        over = false;
    } else if (over) {
        answer(shard, session, session->waiter);
        end(session);
    } else {
        MARK("wait.goes_on"); /* on another shard than before */
        wait_here(shard, session);
    }
    take_end(shard, session);
    return over;
}

bool wait_forget(struct shard *shard, struct session *session)
{
    if (!session->waiter) return true;
    if (!leave(shard, session)) return false;
    take_end(shard, session);
    end(session);
    return true;
}

void wait_interrupt(struct shard *shard, struct session *session)
{
    if (session->waiter && session->flags & SESSION_CLOSING) give_up(session->waiter);
    if (session->block != SESSION_WAITS_KEYS) return;
    stop_waiting(shard, session->waiter);
    session->block = SESSION_RUNNING;
    session_recount(session);
}

bool wait_unblock(struct shard *shard, struct session *session, bool with_error)
{
    if (session->relay && session->relay->is_blocked) {
        session->relay->calls->unblock(session, with_error);
        return true;
    }
    const bool is_asleep = session->block == SESSION_WAITS_KEYS;
    if (!is_asleep && !(session->waiter && session->waiter->offer.has_next)) return false;
    session->waiter->with_error = with_error; /* if it is not served */
    session->waiter->restarts = false;
    enum outcome outcome = give_up(session->waiter);
    if (outcome == GIVEN_UP && is_asleep) wake(shard, session);
    return outcome != SERVED;
}

void wait_restart(struct shard *shard, struct session *session)
{
    if (!session->waiter || is_over(session->waiter)) return;
    session->waiter->restarts = true;
    if (give_up(session->waiter) == GIVEN_UP && session->block == SESSION_WAITS_KEYS) wake(shard, session);
}
