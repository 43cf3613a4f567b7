/* Scatter: one question to every shard, the answers gathered in shard order. The struct travels by pointer:
 * each shard writes its own part only; who writes the last one knocks at the asker. An answer waits for
 * nothing but the disk (disk_wait.h), so a unit may hold partitions while it asks; a long one is made in
 * slices, one in a turn.
 *
 * Where it is much work to make the reply of the parts, the asker hands them in to the telemetry actor, which
 * *concludes*. Whoever takes the pointer out of the door again does that: so nobody depends on the actor. */
#include "shard/hooks.h"
#include "shard/meter/sample.h"

#include "base/mark.h"
#include "base/mutant.h"
#include <stdlib.h>
#include <string.h>

#define SLICE_US    50
#define SLICE_STEPS 64     /* whatever the clock says */
#define PATIENCE_US 500000 /* with the telemetry actor */

const struct scatter_part *scatter_parts(struct command_context *ctx, uint16_t *count)
{
    struct scatter *scatter = ctx->session->scatter;
    if (!scatter) return NULL;
    CHECK(scatter_is_answered(scatter));
    *count = scatter->count;
    return scatter->parts;
}

void *scatter_argument(struct command_context *ctx, size_t size)
{
    void *argument = calloc(1, size);
    if (!argument) command_out_of_memory(ctx);
    return argument;
}

bool scatter_ask(struct command_context *ctx, scatter_run *run, void *argument)
{
    struct shard *shard = ctx->shard;
    uint16_t count = shard->actors; /* also those that leave: they have clients, and counters */
    struct scatter *scatter = calloc(1, sizeof *scatter + count * sizeof scatter->parts[0]);
    if (!scatter) {
        free(argument);
        command_out_of_memory(ctx);
        return false;
    }
    CHECK(!ctx->session->scatter);
    scatter->session = ctx->session;
    scatter->run = run;
    scatter->argument = argument;
    scatter->asker = shard->index;
    scatter->count = count;
    atomic_init(&scatter->left, scatter->count);
    for (int i = 0; i < scatter->count; i++) reply_init(&scatter->parts[i].bytes, ctx->reply->resp);
    ctx->session->scatter = scatter;
    return true;
}

bool scatter_ask_copy(struct command_context *ctx, scatter_run *run, const void *question, size_t size)
{
    void *argument = scatter_argument(ctx, size);
    return argument && scatter_ask(ctx, run, memcpy(argument, question, size));
}

bool scatter_ask_leader_first(struct command_context *ctx, scatter_run *run, void *argument)
{
    if (!scatter_ask(ctx, run, argument)) return false;
    ctx->session->scatter->is_led = true;
    return true;
}

static bool waits_for_leader(const struct scatter *scatter)
{
    return scatter->is_led && scatter->asked == 1 && !atomic_load(&scatter->has_led) &&
           atomic_load_explicit(&scatter->left, memory_order_acquire) == scatter->count &&
           !MUTANT(users_change_at_once);
}

/* ---- answering ---- */

/* One slice of it. */
static void answer_on(struct shard *shard, struct scatter *scatter, scatter_run *run)
{
    struct scatter_part *part = &scatter->parts[shard->index];
    struct session_unit asker_unit = {0}; /* it may be an EXEC on this shard that asks */
    int64_t until_us = 0;
    bool is_one_step = scatter->conclude && !part->step; /* the handler has had its share of this turn */
    sinks_suspend(shard, &asker_unit);
    do {
        part->goes_on = false;
        run(shard, scatter->argument, part);
        part->step++;
        if (is_one_step) break;
        if (part->goes_on && !until_us) until_us = io_monotonic_us(shard->io) + SLICE_US;
    } while (part->goes_on && part->step % SLICE_STEPS && io_monotonic_us(shard->io) < until_us);
    sinks_resume(shard, &asker_unit);
    if (part->goes_on) {
        part->next = shard->answering;
        shard->answering = scatter;
        return;
    }
    if (shard->index == 0 && scatter->resume) {
        part->next = shard->disk_waiters;
        shard->disk_waiters = scatter;
        return;
    }
    uint16_t asker = scatter->asker; /* with the last answer the struct is the asker's */
    uint16_t last = scatter->conclude ? 2 : 1;
    bool leads = shard->index == 0 && scatter->is_led;
    bool is_last = atomic_fetch_sub(&scatter->left, 1) == last;
    if ((is_last || leads) && asker != shard->index && !MUTANT(answer_knocks_not))
        node_knock_at(shard->node, asker);
}

void scatter_answer(struct shard *shard, struct scatter *scatter)
{
    scatter->parts[shard->index].at = shard->sessions;
    answer_on(shard, scatter, scatter->run);
}

static void resume_disk_waiters(struct shard *shard)
{
    struct scatter *oldest = NULL;
    while (shard->disk_waiters) {
        struct scatter *scatter = shard->disk_waiters;
        shard->disk_waiters = scatter->parts[0].next;
        scatter->parts[0].next = oldest;
        oldest = scatter;
    }
    for (struct scatter *scatter = oldest, *next; scatter; scatter = next) {
        scatter_run *resume = scatter->resume;
        next = scatter->parts[0].next;
        scatter->resume = NULL;
        answer_on(shard, scatter, resume);
    }
}

/* Takes out the one that has waited longest. */
static struct scatter *next_to_answer(struct shard *shard)
{
    struct scatter **link = &shard->answering;
    while ((*link)->parts[shard->index].next) link = &(*link)->parts[shard->index].next;
    struct scatter *scatter = *link;
    *link = NULL;
    return scatter;
}

void scatter_forget(struct shard *shard, const struct session *session)
{
    for (struct scatter *scatter = shard->answering; scatter; scatter = scatter->parts[shard->index].next) {
        struct scatter_part *part = &scatter->parts[shard->index];
        if (part->at == session) part->at = session->all_next;
        for (size_t i = 0; i < part->kept_count; i++)
            if (part->kept[i] == session) part->kept[i] = NULL;
    }
}

/* ---- concluding ---- */

void scatter_ask_and_conclude(struct command_context *ctx, scatter_run *run, scatter_conclude *conclude,
                              void *argument)
{
    if (!scatter_ask(ctx, run, argument)) return;
    struct scatter *scatter = ctx->session->scatter;
    if (!run) scatter->asked = scatter->count;
    scatter->conclude = conclude;
    atomic_store(&scatter->left, (uint16_t)(scatter->count - scatter->asked + 1));
    reply_init(&scatter->conclusion, ctx->reply->resp);
}

static void conclude(const struct node *node, struct io *io, struct scatter *scatter)
{
    scatter->conclude(node, io_monotonic_us(io), scatter->argument, scatter->parts, scatter->count,
                      &scatter->conclusion);
}

void scatter_conclude_all(struct node *node)
{
    for (uint16_t asker = 0; asker < SHARDS_MAX; asker++) {
        struct scatter *_Atomic *place = &node->samples->questions[asker];
        struct scatter *scatter = atomic_load(place) ? atomic_exchange(place, NULL) : NULL;
        if (!scatter) continue;
        conclude(node, node->samples->io, scatter);
        struct io *io = shard_io(node->shards[asker]);
        atomic_store(&node->samples->wakes, true);
        atomic_store(&scatter->left, 0);
        io_wake(io); /* not node_knock(): a shard that is alone does not say when it sleeps */
        atomic_store(&node->samples->wakes, false);
    }
}

/* The asker does it itself if the actor does not come, and in a transaction, for which others may wait. */
static void have_concluded(struct shard *shard, struct scatter *scatter)
{
    struct sample_door *door = shard->node->samples;
    struct scatter *_Atomic *place = &door->questions[shard->index], *mine = scatter;
    if (!scatter->gathered_us) scatter->gathered_us = shard->now_monotonic_us;
    if (scatter->session->multi.running || shard->now_monotonic_us - scatter->gathered_us > PATIENCE_US) {
        if (scatter->is_handed_in && !atomic_compare_exchange_strong(place, &mine, NULL)) return;
        conclude(shard->node, shard->io, scatter);
        atomic_store(&scatter->left, 0);
    } else if (!scatter->is_handed_in && !atomic_load(place)) {
        scatter->is_handed_in = true;
        atomic_store(place, scatter);
        io_wake(door->io);
    }
}

const void *scatter_question(const struct command_context *ctx)
{
    return ctx->session->scatter->argument;
}

void scatter_set_release(struct command_context *ctx, void (*release)(void *argument))
{
    ctx->session->scatter->release = release;
}

void scatter_set_changes_users(struct command_context *ctx)
{
    ctx->session->scatter->changes_users = true;
}

bool scatter_reply(struct command_context *ctx)
{
    if (!ctx->session->scatter || !ctx->session->scatter->conclude) return false;
    struct reply *out = ctx->reply, *made = &ctx->session->scatter->conclusion;
    size_t len = reply_len(made), capacity;
    if (len > METER_MUCH_BYTES) ctx->session->out_has_report = true;
    if (made->failed) {
        command_out_of_memory(ctx);
    } else if (len <= METER_MUCH_BYTES || reply_len(out) || out->failed || (out->limit && len > out->limit)) {
        reply_raw(out, made->begin, len);
    } else { /* without a copy */
        free(reply_detach(out, &len, &capacity));
        char *buffer = reply_detach(made, &len, &capacity);
        reply_attach(out, buffer, capacity);
        out->at += len;
    }
    return true;
}

/* ---- asking ---- */

/* Asks the shards that were not asked yet, as far as there is room in their rings. */
static void ask_on(struct shard *shard, struct scatter *scatter)
{
    for (; scatter->asked < scatter->count && !waits_for_leader(scatter); scatter->asked++) {
        if (scatter->asked == shard->index) {
            scatter_answer(shard, scatter);
            continue;
        }
        struct message *message = mail_reserve(shard, scatter->asked);
        if (!message) {
            MARK("scatter.ring_full");
            return;
        }
        message->kind = MESSAGE_SCATTER;
        message->payload = scatter;
    }
    if (scatter->conclude && atomic_load(&scatter->left) == 1) have_concluded(shard, scatter);
}

void scatter_send(struct shard *shard, struct scatter *scatter)
{
    ask_on(shard, scatter);
    if (scatter_is_answered(scatter)) return;
    scatter->next = shard->scatters;
    shard->scatters = scatter;
}

static void answered(struct shard *shard, struct session *session)
{
    if (session->flags & SESSION_CLOSING) {
        MARK("scatter.client_gone");
        session->block = SESSION_RUNNING;
        clients_release_if_done(shard, session);
    } else if (session->block == SESSION_WAITS_SCATTER) {
        shard_wake(shard, session);
    }
}

void scatter_step(struct shard *shard)
{
    if (shard->disk_waiters) resume_disk_waiters(shard);
    if (shard->answering) {
        struct scatter *scatter = next_to_answer(shard);
        answer_on(shard, scatter, scatter->run);
    }
    struct scatter *all = shard->scatters;
    shard->scatters = NULL;
    for (struct scatter *scatter = all, *next; scatter; scatter = next) {
        next = scatter->next;
        ask_on(shard, scatter);
        if (scatter_is_answered(scatter)) {
            answered(shard, scatter->session);
        } else {
            scatter->next = shard->scatters;
            shard->scatters = scatter;
        }
    }
}

void scatter_free(struct session *session)
{
    struct scatter *scatter = session->scatter;
    if (!scatter) return;
    /* The last answer may have come just after it was put into the list. */
    for (struct scatter **link = &session->shard->scatters; *link; link = &(*link)->next)
        if (*link == scatter) {
            *link = scatter->next;
            break;
        }
    for (int i = 0; i < scatter->count && !MUTANT(answers_stay); i++) reply_free(&scatter->parts[i].bytes);
    reply_free(&scatter->conclusion);
    if (scatter->release) scatter->release(scatter->argument);
    free(scatter->argument);
    free(scatter);
    session->scatter = NULL;
}

bool scatter_run_unattended(struct shard *shard, struct session *session, const struct slice *argv, int argc)
{
    const struct command *container;
    struct command_context ctx = shard->ctx;
    ctx.command = command_resolve(argv, (size_t)argc, &container);
    ctx.argv = argv;
    ctx.argc = argc;
    ctx.in_multi = false;
    ctx.session = session;
    ctx.reply = &session->out;
    if (!session->scatter) {
        ctx.command->handler(&ctx);
        if (!session->scatter) return true;
        scatter_send(shard, session->scatter);
    }
    if (!scatter_is_answered(session->scatter)) return false;
    ctx.command->handler(&ctx);
    scatter_free(session);
    return true;
}
