/* ZMOVE, BZMOVE and ZMOVEMEMBER, from argv[1] to argv[2]. The target's memory is reserved for all members
 * before the first one moves. Tests: test/blackbox/commands/newest_test.py. */
#include "command/zset/zset.h"

struct move {
    struct entry source, target;
    bool has_changed_target;
};

static bool refuse_syntax(struct command_context *ctx)
{
    command_error_syntax(ctx);
    return false;
}

/* False: the command has replied, or blocks. `wait` may be NULL. */
static bool open_sets(struct command_context *ctx, struct move *move, const struct command_wait *wait)
{
    const bool is_same = slice_equal(ctx->argv[1], ctx->argv[2]);
    move->has_changed_target = false;
    if (!command_open_typed(ctx, 1, ITEM_ZSET, &move->source)) return false;
    if (is_same || !move->source.item) {
        if (is_same || !wait || !command_wait(ctx, wait)) reply_null_array(ctx->reply);
        return false;
    }
    if (!command_open_typed(ctx, 2, ITEM_ZSET, &move->target)) return false;
    CHECK(command_open(ctx, 1, &move->source)); /* an expired target has left the table */
    return true;
}

/* False: it has replied that there is nothing to move, or no memory. */
static bool begin_move(struct command_context *ctx, struct move *move, uint64_t count, uint64_t bytes)
{
    if (!count) {
        reply_null_array(ctx->reply);
        return false;
    }
    if (mutate_reserve_elements(&move->target, count, bytes) != VALUE_OK) {
        command_out_of_memory(ctx);
        return false;
    }
    CHECK(mutate_zset_prepare(&move->target, count, 0) == VALUE_OK);
    CHECK(command_open(ctx, 1, &move->source)); /* a new key may have moved its slot */
    return true;
}

static bool use_score(void *context, bool existed, double old, double *score)
{
    *score = *(const double *)context;
    return true;
}

static void add_and_reply(struct command_context *ctx, struct move *move, struct slice member, double score)
{
    struct zset_outcome outcome;
    reply_array(ctx->reply, 2);
    reply_bulk_slice(ctx->reply, member);
    reply_double(ctx->reply, score);
    CHECK(mutate_zset_change(&move->target, member, use_score, &score, NULL, &outcome) == VALUE_OK);
    move->has_changed_target |= outcome.changed;
}

static void end_move(struct command_context *ctx, const struct move *move, const char *event)
{
    mutate_release(ctx->env);
    entry_notify_taken(&move->source, CONFIG_EVENT_ZSET, event);
    if (move->has_changed_target) entry_notify(&move->target, CONFIG_EVENT_ZSET, "zadd");
}

/* ---- by rank or score ---- */

struct selection {
    enum { SELECT_MIN, SELECT_MAX, SELECT_SCORES } kind;
    struct zset_score_range scores;
    int64_t count;
};

static bool parse_end(struct command_context *ctx, struct selection *selection)
{
    *selection =
        (struct selection){.kind = command_arg_is(ctx, 3, "MAX") ? SELECT_MAX : SELECT_MIN, .count = 1};
    return selection->kind == SELECT_MAX || command_arg_is(ctx, 3, "MIN") || refuse_syntax(ctx);
}

static bool parse_count(struct command_context *ctx, int at, struct selection *selection)
{
    if (ctx->argc == at) return true;
    if (ctx->argc != at + 2 || !command_arg_is(ctx, at, "COUNT")) return refuse_syntax(ctx);
    return command_arg_range(ctx, at + 1, 1, INT64_MAX, &selection->count,
                             "ERR count should be greater than 0");
}

static struct zset_span find_span(const struct value *zset, const struct selection *selection)
{
    const struct zset_span all = selection->kind == SELECT_SCORES
                                     ? zset_span_by_score(zset, &selection->scores)
                                     : (struct zset_span){0, zset_count(zset)};
    if (all.to - all.from <= selection->count) return all;
    const uint32_t count = (uint32_t)selection->count;
    const uint32_t from = selection->kind == SELECT_MAX ? all.to - count : all.from;
    return (struct zset_span){from, from + count};
}

static void move_span(struct command_context *ctx, const struct selection *selection,
                      const struct command_wait *wait)
{
    static const char *const events[] = {
        [SELECT_MIN] = "zpopmin", [SELECT_MAX] = "zpopmax", [SELECT_SCORES] = "zremrangebyscore"};
    struct move move;
    struct zset_iter iter;
    struct slice member;
    double score;
    if (!open_sets(ctx, &move, wait)) return;
    const struct zset_span span = find_span(&move.source.value, selection);
    const uint32_t count = span.to - span.from;
    uint64_t bytes = 0;
    zset_iter_seek(&move.source.value, span.from, &iter);
    for (uint32_t i = 0; i < count && zset_iter_next(&iter, &member, &score); i++) bytes += member.len;
    if (!begin_move(ctx, &move, count, bytes)) return;

    const bool descends = selection->kind == SELECT_MAX;
    reply_array(ctx->reply, count);
    zset_iter_seek(&move.source.value, descends ? span.to : span.from, &iter);
    for (uint32_t i = 0; i < count; i++) {
        CHECK(descends ? zset_iter_prev(&iter, &member, &score) : zset_iter_next(&iter, &member, &score));
        add_and_reply(ctx, &move, member, score);
    }
    mutate_zset_remove_span(&move.source, span.from, span.to, false);
    end_move(ctx, &move, events[selection->kind]);
}

void cmd_zmove(struct command_context *ctx)
{
    struct selection selection = {.kind = SELECT_SCORES, .count = INT64_MAX};
    const bool by_score = ctx->argc >= 6 && command_arg_is(ctx, 3, "BYSCORE");
    if (!(by_score ? zset_parse_score_range(ctx, 4, 5, &selection.scores) : parse_end(ctx, &selection)))
        return;
    if (parse_count(ctx, by_score ? 6 : 4, &selection)) move_span(ctx, &selection, NULL);
}

void cmd_bzmove(struct command_context *ctx)
{
    struct selection selection;
    struct command_wait wait = {.first = 1, .count = 1, .target = 2, .type = ITEM_ZSET};
    if (parse_end(ctx, &selection) && command_arg_timeout(ctx, 4, &wait.timeout_ms) &&
        parse_count(ctx, 5, &selection))
        move_span(ctx, &selection, &wait);
}

/* ---- by name ---- */

struct names {
    int first, end; /* in argv */
    bool only_new, only_existing;
};

/* argv[at] is their number. */
static bool parse_members(struct command_context *ctx, int at, struct names *names)
{
    int64_t count;
    if (!command_arg_range(ctx, at, 1, INT64_MAX, &count, "ERR Number of members must be a positive integer"))
        return false;
    if (count >= ctx->argc - at) {
        reply_error(ctx->reply, "ERR The `num-members` parameter must match the number of arguments");
        return false;
    }
    names->first = at + 1;
    names->end = names->first + (int)count;
    return true;
}

static bool parse_names(struct command_context *ctx, struct names *names)
{
    *names = (struct names){0};
    for (int i = 3; i < ctx->argc; i++) {
        if (!names->only_new && command_arg_is(ctx, i, "NX")) {
            names->only_new = true;
        } else if (!names->only_existing && command_arg_is(ctx, i, "XX")) {
            names->only_existing = true;
        } else if (!names->first && i + 1 < ctx->argc && command_arg_is(ctx, i, "MEMBERS")) {
            if (!parse_members(ctx, i + 1, names)) return false;
            i = names->end - 1;
        } else {
            return refuse_syntax(ctx);
        }
    }
    DCHECK(names->first); /* the arity asks for more than NX and XX */
    if (!names->only_new || !names->only_existing) return true;
    reply_error(ctx->reply, "ERR XX and NX options at the same time are not compatible");
    return false;
}

static bool may_move(const struct move *move, const struct names *names, struct slice member, double *score)
{
    double other;
    if (!move->source.item || !zset_score(&move->source.value, member, score)) return false;
    if (!names->only_new && !names->only_existing) return true;
    const bool exists = move->target.item && zset_score(&move->target.value, member, &other);
    return exists == names->only_existing;
}

void cmd_zmovemember(struct command_context *ctx)
{
    struct names names;
    struct move move;
    uint64_t most = 0, bytes = 0, moved = 0;
    double score;
    if (!parse_names(ctx, &names) || !open_sets(ctx, &move, NULL)) return;
    for (int i = names.first; i < names.end; i++) {
        if (!may_move(&move, &names, ctx->argv[i], &score)) continue;
        most++;
        bytes += ctx->argv[i].len;
    }
    if (!begin_move(ctx, &move, most, bytes)) return;

    const size_t mark = reply_defer(ctx->reply, most);
    for (int i = names.first; i < names.end; i++) {
        if (!may_move(&move, &names, ctx->argv[i], &score)) continue; /* now also if it is named twice */
        add_and_reply(ctx, &move, ctx->argv[i], score);
        CHECK(mutate_zset_remove(&move.source, ctx->argv[i]));
        moved++;
    }
    DCHECK(moved > 0); /* or the target might be left empty */
    reply_close_array(ctx->reply, mark, moved);
    end_move(ctx, &move, "zrem");
}
