/* XNACK: pending entries lose their consumer, and can be claimed at once. They are stored as deliveries to
 * STREAM_RELEASED (types/stream_group.h). Compared with Redis 8.8 by test/differential/newer_streams.py. */
#include "command/stream/stream.h"
#include "store/mutate/mutate_group.h"

struct release {
    int first, end;     /* argv: the IDs */
    int64_t deliveries; /* what the count becomes; -1: it depends on the old one */
    bool undoes_delivery, force;
    struct entry entry;
    struct stream_group *group;
    struct mutate_batch batch; /* begun with the first entry */
    int64_t released;
};

static bool refuse(struct command_context *ctx, const char *error)
{
    reply_error(ctx->reply, error);
    return false;
}

/* One option at *index, which moves to its last argument. */
static bool parse_option(struct command_context *ctx, int *index, struct release *release)
{
    const int at = *index;
    const bool more = at + 1 < ctx->argc;
    int64_t count = 0;
    if (command_arg_is(ctx, at, "FORCE")) {
        release->force = true;
        return true;
    }
    if (more && command_arg_is(ctx, at, "RETRYCOUNT")) {
        if (!command_arg_int(ctx, ++*index, &release->deliveries)) return false;
        return release->deliveries >= 0 || refuse(ctx, "ERR Invalid RETRYCOUNT value, must be >= 0");
    }
    if (!more || !command_arg_is(ctx, at, "IDS")) {
        reply_errorf(ctx->reply, "ERR Unrecognized XNACK option '%.*s'", (int)ctx->argv[at].len,
                     ctx->argv[at].ptr);
        return false;
    }
    if (!command_arg_range(ctx, at + 1, 1, INT32_MAX, &count, "ERR numids must be a positive integer"))
        return false;
    if (count > ctx->argc - at - 2) return refuse(ctx, "ERR number of IDs doesn't match numids");
    release->first = at + 2;
    release->end = release->first + (int)count;
    *index = release->end - 1;
    return true;
}

static bool parse_release(struct command_context *ctx, struct release *release)
{
    struct stream_id id;
    const bool is_fatal = command_arg_is(ctx, 3, "FATAL");
    release->deliveries = is_fatal ? INT64_MAX : -1;
    release->undoes_delivery = command_arg_is(ctx, 3, "SILENT");
    if (!is_fatal && !release->undoes_delivery && !command_arg_is(ctx, 3, "FAIL"))
        return refuse(ctx, "ERR mode must be SILENT, FAIL, or FATAL");
    for (int i = 4; i < ctx->argc; i++)
        if (!parse_option(ctx, &i, release)) return false;
    if (!release->first) return refuse(ctx, "ERR syntax error, expected IDS keyword");
    for (int i = release->first; i < release->end; i++)
        if (!stream_id_arg(ctx, i, &id, NULL)) return false;
    return true;
}

static void release_one(struct release *release, struct stream_id id)
{
    const struct value *stream = &release->entry.value;
    const struct stream_pending *pending = stream_pending_find(stream, release->group, id);
    struct stream_entry found;
    bool created = false;
    if (!pending && !(release->force && stream_find(stream, id, &found))) return;
    uint64_t deliveries = pending ? pending->deliveries : 0;
    if (release->deliveries >= 0)
        deliveries = (uint64_t)release->deliveries;
    else if (release->undoes_delivery && deliveries > 0)
        deliveries--;
    if (release->released++ == 0)
        CHECK(mutate_delivery_begin(&release->batch, &release->entry, release->group, STREAM_RELEASED,
                                    &created));
    int64_t *number = &release->batch.consumer->active_ms;
    *number += *number < INT64_MAX;
    mutate_delivery_add(&release->batch, id, *number, deliveries);
}

void cmd_xnack(struct command_context *ctx)
{
    struct release release = {0};
    struct stream_id id;
    const uint64_t changes = ctx->env->stats.dirty;
    if (!stream_open_group(ctx, &release.entry, &release.group) || !parse_release(ctx, &release)) return;
    const uint64_t count = (uint64_t)(release.end - release.first);
    if (mutate_reserve_pending(&release.entry, 1, STREAM_RELEASED.len, count) != VALUE_OK) {
        command_out_of_memory(ctx);
        return;
    }
    for (int i = release.first; i < release.end; i++) {
        CHECK(stream_id_parse(ctx->argv[i], 0, &id, NULL));
        release_one(&release, id);
    }
    if (release.released) mutate_batch_end(&release.batch);
    mutate_group_tidy(&release.entry, release.group);
    mutate_release(ctx->env);
    ctx->env->stats.dirty = changes + (uint64_t)release.released;
    reply_integer(ctx->reply, release.released);
}
