/* XDELEX and XACKDEL: deleting entries with regard to the groups that still refer to them. Compared with
 * Redis 8.8 by test/differential/newer_streams.py. */
#include "command/stream/stream.h"
#include "store/mutate/mutate_group.h"

enum outcome { ABSENT = -1, DELETED = 1, STILL_REFERENCED = 2 };

struct deletion {
    enum stream_references references;
    int first, end; /* argv: the IDs */
    struct entry entry;
    struct stream_group *group; /* of XACKDEL */
    uint64_t changes;           /* as Redis counts them */
    bool has_deleted;
};

bool stream_references_arg(const struct command_context *ctx, int index, enum stream_references *references)
{
    if (command_arg_is(ctx, index, "KEEPREF"))
        *references = STREAM_KEEPREF;
    else if (command_arg_is(ctx, index, "DELREF"))
        *references = STREAM_DELREF;
    else if (command_arg_is(ctx, index, "ACKED"))
        *references = STREAM_ACKED;
    else
        return false;
    return true;
}

/* [KEEPREF | DELREF | ACKED] and IDS count id ..., in either order. The IDs themselves are checked later. */
static bool parse_options(struct command_context *ctx, int index, struct deletion *deletion)
{
    bool has_references = false;
    const char *error = NULL;
    for (; index < ctx->argc && !error; index++) {
        int64_t count = 0;
        if (!has_references && stream_references_arg(ctx, index, &deletion->references)) {
            has_references = true;
        } else if (index + 1 == ctx->argc || !command_arg_is(ctx, index, "IDS")) {
            error = "ERR syntax error";
        } else if (!command_arg_range(ctx, index + 1, 1, INT64_MAX, &count,
                                      "ERR Number of IDs must be a positive integer")) {
            return false;
        } else if (count > ctx->argc - index - 2) {
            error = "ERR The `numids` parameter must match the number of arguments";
        } else {
            deletion->first = index + 2;
            deletion->end = deletion->first + (int)count;
            index = deletion->end - 1;
        }
    }
    if (!error && !deletion->first) error = "ERR IDS option is required";
    if (error) reply_error(ctx->reply, error);
    return !error;
}

/* XACKDEL reports an entry that it has acknowledged as deleted, even if that was gone before. */
static enum outcome delete_one(struct deletion *deletion, struct stream_id id)
{
    struct entry *entry = &deletion->entry;
    if (deletion->group && !mutate_group_acknowledge(entry, deletion->group, id)) return ABSENT;
    deletion->changes += deletion->group != NULL;
    if (!mutate_groups_let_go(entry, deletion->references, id)) return STILL_REFERENCED;
    if (!mutate_stream_remove(entry, id, true)) return deletion->group ? DELETED : ABSENT;
    deletion->changes += deletion->group == NULL;
    deletion->has_deleted = true;
    return DELETED;
}

static void delete_listed(struct command_context *ctx, bool acknowledges)
{
    struct deletion deletion = {.changes = ctx->env->stats.dirty};
    struct entry *entry = &deletion.entry;
    struct stream_id id;
    if (!(acknowledges ? command_open_read_typed : command_open_typed)(ctx, 1, ITEM_STREAM, entry)) return;
    if (!parse_options(ctx, acknowledges ? 3 : 2, &deletion)) return;
    if (acknowledges && entry->item) deletion.group = stream_group_find(&entry->value, ctx->argv[2]);
    const bool exists = acknowledges ? deletion.group != NULL : entry->item != NULL;
    for (int i = deletion.first; exists && i < deletion.end; i++)
        if (!stream_id_arg(ctx, i, &id, NULL)) return;
    reply_array(ctx->reply, (uint64_t)(deletion.end - deletion.first));
    for (int i = deletion.first; i < deletion.end; i++) {
        CHECK(!exists || stream_id_parse(ctx->argv[i], 0, &id, NULL));
        reply_integer(ctx->reply, exists ? delete_one(&deletion, id) : ABSENT);
    }
    ctx->env->stats.dirty = deletion.changes;
    if (deletion.has_deleted) entry_notify(entry, CONFIG_EVENT_STREAM, "xdel");
}

void cmd_xdelex(struct command_context *ctx)
{
    delete_listed(ctx, false);
}

void cmd_xackdel(struct command_context *ctx)
{
    delete_listed(ctx, true);
}
