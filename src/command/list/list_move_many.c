/* LMOVEM and BLMOVEM. The elements are pushed first, which may fail, and then removed, which cannot.
 * Tests: test/blackbox/commands/newest_test.py. */
#include "command/list/list.h"
#include "command/room.h"

#include <stdlib.h>

struct move {
    enum list_end from, to;
    int64_t count;
    bool is_exact;
    bool reverses; /* OBO differs from BULK only between like ends */
};

/* [COUNT|EXACTLY n OBO|BULK] begins at argv[at]. */
static bool parse_move(struct command_context *ctx, int at, struct move *move)
{
    *move = (struct move){.count = 1};
    if (!list_parse_end(ctx, 3, &move->from) || !list_parse_end(ctx, 4, &move->to)) return false;
    if (ctx->argc == at) return true;
    move->is_exact = command_arg_is(ctx, at, "EXACTLY");
    if (ctx->argc == at + 3 && (move->is_exact || command_arg_is(ctx, at, "COUNT"))) {
        if (!command_arg_range(ctx, at + 1, 1, INT64_MAX, &move->count, "ERR count should be greater than 0"))
            return false;
        const bool one_by_one = command_arg_is(ctx, at + 2, "OBO");
        move->reverses = one_by_one && move->from == move->to;
        if (one_by_one || command_arg_is(ctx, at + 2, "BULK")) return true;
    }
    command_error_syntax(ctx);
    return false;
}

/* Points the slices at copies, in one allocation that is returned. NULL: no memory. */
static char *detach(struct slice *elements, uint32_t count)
{
    size_t bytes = 1;
    for (uint32_t i = 0; i < count; i++) bytes += elements[i].len;
    char *copies = malloc(bytes), *at = copies;
    for (uint32_t i = 0; copies && i < count; i++) {
        if (elements[i].len) memcpy(at, elements[i].ptr, elements[i].len);
        elements[i].ptr = at;
        at += elements[i].len;
    }
    return copies;
}

/* False: no memory, and nothing has changed. */
static bool push_range(const struct entry *source, struct entry *target, const struct move *move,
                       uint32_t first, uint32_t count, uint64_t room_bytes)
{
    struct list_iter iter;
    uint64_t bytes = count * sizeof(struct slice);
    struct slice *elements = bytes <= room_bytes ? calloc(count, sizeof *elements) : NULL;
    if (!elements) return false;
    const bool is_backward = move->reverses != (move->to == LIST_HEAD);
    list_iter_seek(&source->value, first, &iter);
    for (uint32_t i = 0; i < count; i++)
        CHECK(list_iter_next(&iter, &elements[is_backward ? count - 1 - i : i]));
    const bool is_same = source->item == target->item;
    for (uint32_t i = 0; i < count; i++) bytes += elements[i].len << is_same;
    char *copies = is_same && bytes <= room_bytes ? detach(elements, count) : NULL;
    const bool is_pushed = (is_same ? copies != NULL : bytes <= room_bytes) &&
                           mutate_list_push(target, move->to, elements, count) == VALUE_OK;
    free(copies);
    free(elements);
    return is_pushed;
}

/* `wait` is NULL for LMOVEM. */
static void move_many(struct command_context *ctx, const struct move *move, const struct command_wait *wait)
{
    struct entry source, target;
    if (!command_open_typed(ctx, 1, ITEM_LIST, &source)) return;
    const uint32_t present = source.item ? list_count(&source.value) : 0;
    if (!present || (move->is_exact && present < move->count)) {
        if (!wait || !command_wait(ctx, wait)) reply_null_array(ctx->reply);
        return;
    }
    if (!command_open_typed(ctx, 2, ITEM_LIST, &target)) return;
    CHECK(command_open(ctx, 1, &source)); /* an expired target has left the table */
    const uint32_t count = move->count < present ? (uint32_t)move->count : present;
    const uint32_t first = move->from == LIST_HEAD ? 0 : present - count;
    const uint32_t shift = source.item == target.item && move->to == LIST_HEAD ? count : 0;
    if (!push_range(&source, &target, move, first, count, command_value_room_bytes(ctx))) {
        command_out_of_memory(ctx);
        return;
    }
    const uint32_t pushed_at = move->to == LIST_HEAD ? 0 : list_count(&target.value) - count;
    list_reply_range(ctx->reply, &target.value, pushed_at, count, false);
    entry_notify(&target, CONFIG_EVENT_LIST, move->to == LIST_HEAD ? "lpush" : "rpush");
    CHECK(command_open(ctx, 1, &source)); /* the push may have moved it */
    mutate_list_remove(&source, first + shift, count);
    entry_notify_taken(&source, CONFIG_EVENT_LIST, move->from == LIST_HEAD ? "lpop" : "rpop");
}

void cmd_lmovem(struct command_context *ctx)
{
    struct move move;
    if (parse_move(ctx, 5, &move)) move_many(ctx, &move, NULL);
}

void cmd_blmovem(struct command_context *ctx)
{
    struct move move;
    struct command_wait wait = {.first = 1, .count = 1, .target = 2, .type = ITEM_LIST};
    if (!parse_move(ctx, 6, &move) || !command_arg_timeout(ctx, 5, &wait.timeout_ms)) return;
    wait.least = move.is_exact ? (uint64_t)move.count : 0;
    move_many(ctx, &move, &wait);
}
