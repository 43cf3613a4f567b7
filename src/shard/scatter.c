/* Scatter: one question to every shard, the answers gathered in shard order. The struct travels by pointer:
 * each shard writes its own part only; who writes the last one knocks at the asker. An answer never waits
 * for anything, so a unit may hold partitions while it asks. */
#include "shard/persist.h"

#include "base/mark.h"
#include "base/mutant.h"
#include <stdlib.h>
#include <string.h>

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
    return scatter->is_led && scatter->asked == 1 &&
           atomic_load_explicit(&scatter->left, memory_order_acquire) == scatter->count &&
           !MUTANT(users_change_at_once);
}

void scatter_answer(struct shard *shard, struct scatter *scatter)
{
    uint16_t asker = scatter->asker; /* with the last answer the struct is the asker's */
    bool leads = shard->index == 0 && scatter->is_led;
    struct session_unit asker_unit = {0}; /* it may be an EXEC on this shard that asks */
    persist_suspend(shard, &asker_unit);
    scatter->run(shard, scatter->argument, &scatter->parts[shard->index]);
    persist_resume(shard, &asker_unit);
    bool is_last = atomic_fetch_sub(&scatter->left, 1) == 1;
    if ((is_last || leads) && asker != shard->index && !MUTANT(answer_knocks_not))
        node_knock_at(shard->node, asker);
}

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
    struct scatter *all = shard->scatters;
    shard->scatters = NULL;
    for (struct scatter *scatter = all, *next; scatter; scatter = next) {
        next = scatter->next;
        if (scatter->asked < scatter->count) ask_on(shard, scatter);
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
    free(scatter->argument);
    free(scatter);
    session->scatter = NULL;
}
