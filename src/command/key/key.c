/* Keys as a whole: DEL UNLINK EXISTS TOUCH TYPE COPY MOVE RENAME RENAMENX OBJECT. What happens to a value of
 * any type is the store's matter; here are arguments, order of checks and replies. TTLs: expire.c; iteration:
 * scan.c. Compared with a real Redis by test/differential. */
#include "command/command.h"
#include "command/key/footprint.h"
#include "store/type/type.h"
#include "store/usage.h"

#include "store/mutate/carry.h"

/* ---- existence ---- */

static void delete_keys(struct command_context *ctx)
{
    int64_t deleted = 0;
    for (int i = 1; i < ctx->argc; i++) {
        struct entry entry;
        if (!command_open(ctx, i, &entry)) {
            mutate_key_invalidate(&entry);
            continue;
        }
        CHECK(mutate_key_delete(&entry, RECORD_DELETED) == VALUE_OK);
        entry_notify(&entry, CONFIG_EVENT_GENERIC, "del");
        deleted++;
    }
    reply_integer(ctx->reply, deleted);
}

void cmd_del(struct command_context *ctx)
{
    delete_keys(ctx);
}

void cmd_unlink(struct command_context *ctx)
{
    delete_keys(ctx);
}

static void count_present(struct command_context *ctx)
{
    int64_t present = 0;
    for (int i = 1; i < ctx->argc; i++) {
        struct entry entry;
        present += command_open_read(ctx, i, &entry);
    }
    reply_integer(ctx->reply, present);
}

void cmd_exists(struct command_context *ctx)
{
    count_present(ctx);
}

void cmd_touch(struct command_context *ctx)
{
    count_present(ctx); /* opening a key is what counts as access */
}

const char *command_type_name(enum item_type type)
{
    return value_type_of(type)->name;
}

void cmd_type(struct command_context *ctx)
{
    struct entry entry;
    reply_status(ctx->reply,
                 command_open_read(ctx, 1, &entry) ? command_type_name(item_type(entry.item)) : "none");
}

/* ---- another name, another database ---- */

static bool parse_db(struct command_context *ctx, int index, uint8_t *db)
{
    int64_t number;
    if (!command_arg_range(ctx, index, INT32_MIN, INT32_MAX, &number, NULL)) return false;
    if (number < 0 || number >= ctx->config->databases) {
        reply_error(ctx->reply, config_database_error(ctx->config, number));
        return false;
    }
    *db = (uint8_t)number;
    return true;
}

static void error_same_object(struct command_context *ctx)
{
    reply_error(ctx->reply, "ERR source and destination objects are the same");
}

/* Replies what is wrong itself. */
static bool copy_arguments(struct command_context *ctx, uint8_t *db, bool *replace)
{
    for (int i = 3; i < ctx->argc; i++) {
        if (command_arg_is(ctx, i, "REPLACE")) {
            *replace = true;
        } else if (command_arg_is(ctx, i, "DB") && i + 1 < ctx->argc) {
            if (!parse_db(ctx, ++i, db)) return false;
        } else {
            command_error_syntax(ctx);
            return false;
        }
    }
    if (*db != ctx->db || !slice_equal(ctx->argv[1], ctx->argv[2])) return true;
    error_same_object(ctx);
    return false;
}

/* Copies or renames. Beside peers no command is like that: a stream is changed on its way. */
static int carry_out(struct entry *from, struct entry *to, bool keeps)
{
    struct store_env *env = to->partition->env;
    char text[NUMBER_I64_MAX];
    struct slice db = {text, number_format_i64(text, to->key.db)}, a = from->key.name, b = to->key.name;
    struct store_likeness like = {{SLICE("COPY"), a, b, SLICE("DB"), db, SLICE("REPLACE")}, .argc = 6};
    if (!keeps && from->key.db == to->key.db)
        like = (struct store_likeness){{SLICE("RENAME"), a, b}, .argc = 3};
    if (!keeps && from->key.db != to->key.db)
        like = (struct store_likeness){{SLICE("MOVE"), a, db}, .argc = 3};
    like.db = from->key.db;
    const bool is_move_replace = !keeps && from->key.db != to->key.db && to->item; /* which Redis lacks */
    const bool copies_filter = keeps && item_type(from->item) == ITEM_BLOOM; /* which RedisBloom refuses */
    env->like = env->peers || is_move_replace || copies_filter ? NULL : &like;
    int result = keeps ? mutate_key_copy(from, to) : mutate_key_rename(from, to);
    env->like = NULL;
    return result;
}

void cmd_copy(struct command_context *ctx)
{
    bool replace = false;
    uint8_t db = ctx->db;
    struct entry from, to;
    if (!copy_arguments(ctx, &db, &replace)) return;
    command_open_in_db(ctx, ctx->argv[2], db, &to); /* first: an expired key leaves the table here */
    if (!command_open_read(ctx, 1, &from) || (to.item && !replace)) {
        reply_integer(ctx->reply, 0);
        return;
    }
    bool replaces = to.item;
    const int old_type = entry_type_before(&to);
    if (carry_out(&from, &to, true) != VALUE_OK) {
        command_out_of_memory(ctx);
        return;
    }
    if (replaces) entry_notify(&to, CONFIG_EVENT_NEW, "new");
    entry_notify(&to, CONFIG_EVENT_GENERIC, "copy_to");
    entry_notify_replaced(&to, old_type);
    reply_integer(ctx->reply, 1);
}

/* False: no memory. */
static bool rename_as(struct entry *from, struct entry *to, const char *left, const char *came)
{
    bool replaces = to->item;
    const int old_type = entry_type_before(to);
    if (carry_out(from, to, false) != VALUE_OK) return false;
    to->partition->env->stats.dirty--; /* one change, though two records */
    if (replaces) entry_notify(to, CONFIG_EVENT_NEW, "new");
    entry_notify(from, CONFIG_EVENT_GENERIC, left);
    entry_notify(to, CONFIG_EVENT_GENERIC, came);
    entry_notify_replaced(to, old_type);
    return true;
}

void cmd_move(struct command_context *ctx)
{
    uint8_t db;
    if (!parse_db(ctx, 2, &db)) return;
    if (db == ctx->db) {
        error_same_object(ctx);
        return;
    }
    struct entry from, to;
    command_open_in_db(ctx, ctx->argv[1], db, &to);
    const bool replaces = ctx->argc > 3; /* command_accepts() has checked the word */
    bool movable = command_open(ctx, 1, &from) && (replaces || !to.item);
    if (movable && !rename_as(&from, &to, "move_from", "move_to"))
        command_out_of_memory(ctx);
    else
        reply_integer(ctx->reply, movable);
}

/* Replies the error of a missing source itself. */
enum renamed { RENAMED, RENAME_TAKEN, RENAME_FAILED };

static enum renamed rename_key(struct command_context *ctx, bool overwrite)
{
    struct entry from, to;
    command_open(ctx, 2, &to);
    if (!command_open(ctx, 1, &from)) {
        command_error_no_such_key(ctx);
        return RENAME_FAILED;
    }
    if (slice_equal(ctx->argv[1], ctx->argv[2])) return overwrite ? RENAMED : RENAME_TAKEN;
    if (to.item && !overwrite) return RENAME_TAKEN;
    if (rename_as(&from, &to, "rename_from", "rename_to")) return RENAMED;
    command_out_of_memory(ctx);
    return RENAME_FAILED;
}

bool command_find_copy_target(const struct command_context *ctx, struct copy_target *target)
{
    const struct command *command = ctx->command;
    const bool renames = command->handler == cmd_rename || command->handler == cmd_renamenx;
    const bool moves = command->handler == cmd_move;
    if (!renames && !moves && command->handler != cmd_copy) return false;
    *target = (struct copy_target){ctx->argv[moves ? 1 : 2], ctx->db,
                                   moves ? ctx->argc > 3 : command->handler == cmd_rename};
    if (renames) return true;
    struct command_context silent = *ctx;
    struct reply unheard;
    reply_init(&unheard, 2);
    silent.reply = &unheard;
    const bool valid =
        moves ? parse_db(&silent, 2, &target->db) : copy_arguments(&silent, &target->db, &target->replaces);
    reply_free(&unheard);
    return valid;
}

struct carry *command_carry(const struct command_context *ctx)
{
    struct entry from, to;
    struct copy_target target;
    const bool copies = ctx->command->handler == cmd_copy;
    if (ctx->command->handler == cmd_move || !command_find_copy_target(ctx, &target)) return NULL;
    if (command_open_in_db(ctx, target.name, target.db, &to) && !target.replaces) return NULL;
    if (!command_open(ctx, 1, &from) || (!copies && from.partition == to.partition)) return NULL;
    return carry_begin(&from, to.partition);
}

void cmd_rename(struct command_context *ctx)
{
    if (rename_key(ctx, true) == RENAMED) reply_ok(ctx->reply);
}

void cmd_renamenx(struct command_context *ctx)
{
    enum renamed renamed = rename_key(ctx, false);
    if (renamed != RENAME_FAILED) reply_integer(ctx->reply, renamed == RENAMED);
}

/* ---- OBJECT ---- */

void cmd_object_encoding(struct command_context *ctx)
{
    struct entry entry;
    if (command_open_read(ctx, 2, &entry))
        reply_bulk_text(ctx->reply, entry_encoding(&entry));
    else
        reply_null(ctx->reply);
}

static bool policy_needs_times(const struct command_context *ctx)
{
    return ctx->config->maxmemory_policy == CONFIG_POLICY_ALLKEYS_LRU ||
           ctx->config->maxmemory_policy == CONFIG_POLICY_VOLATILE_LRU || usage_times_changes(ctx->config);
}

/* Redis shares the integers below 10,000 unless it needs an access time in each; clients see that in the
 * count. */
void cmd_object_refcount(struct command_context *ctx)
{
    struct entry entry;
    int64_t number;
    if (!command_open_read(ctx, 2, &entry)) {
        reply_null(ctx->reply);
        return;
    }
    bool shares =
        !ctx->config->maxmemory_bytes || !(usage_counts_accesses(ctx->config) || policy_needs_times(ctx));
    bool shared = shares && item_type(entry.item) == ITEM_STRING &&
                  item_representation(entry.item) == ITEM_INT && entry_integer(&entry, &number) &&
                  number >= 0 && number < 10000;
    reply_integer(ctx->reply, shared ? INT32_MAX : 1);
}

#define POLICY_HINT                                                                                          \
    " Please note that when switching between policies at runtime LRU and LFU data will take some time to "  \
    "adjust."

void cmd_object_idletime(struct command_context *ctx)
{
    struct entry entry;
    if (!command_open_read(ctx, 2, &entry))
        reply_null(ctx->reply);
    else if (usage_counts_accesses(ctx->config))
        reply_error(ctx->reply,
                    "ERR An LFU maxmemory policy is selected, idle time not tracked." POLICY_HINT);
    else
        reply_integer(ctx->reply, usage_idle_ms(entry.item, ctx->env) / 1000);
}

void cmd_object_freq(struct command_context *ctx)
{
    struct entry entry;
    if (!command_open_read(ctx, 2, &entry))
        reply_null(ctx->reply);
    else if (!usage_counts_accesses(ctx->config))
        reply_error(ctx->reply,
                    "ERR An LFU maxmemory policy is not selected, access frequency not tracked." POLICY_HINT);
    else
        reply_integer(ctx->reply, usage_frequency(entry.item, ctx->env));
}
