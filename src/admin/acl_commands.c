/* ACL: what clients ask about users, and how they change them. What changes users is done by shard 0
 * (users.c); the log is what all shards have refused. Tests: test/scripts/acl*.script,
 * test/blackbox/clients/acl_test.py. */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>

#include "acl/file.h"
#include "admin/config.h"
#include "cluster/settings/settings.h"
#include "cluster/settings/obstacles.h"
#include "cluster/settings/versions.h"
#include "config/config_text.h"
#include "shard/control.h"
#include "shard/disk_wait.h"
#include "shard/rows.h"

/* ---- questions ---- */

void cmd_acl_whoami(struct command_context *ctx)
{
    reply_bulk_slice(ctx->reply, ctx->session->user->name);
}

void cmd_acl_users(struct command_context *ctx)
{
    const struct acl *acl = shard_acl(ctx->shard);
    reply_array(ctx->reply, acl->count);
    for (uint32_t i = 0; i < acl->count; i++) reply_bulk_slice(ctx->reply, acl_at(acl, i)->name);
}

void cmd_acl_list(struct command_context *ctx)
{
    const struct acl *acl = shard_acl(ctx->shard);
    struct buffer line;
    buffer_init(&line);
    reply_array(ctx->reply, acl->count);
    for (uint32_t i = 0; i < acl->count; i++) {
        buffer_clear(&line);
        acl_file_write_user(acl_at(acl, i), &line);
        reply_bulk(ctx->reply, line.begin, buffer_len(&line));
        ctx->reply->failed |= line.failed;
    }
    buffer_free(&line);
}

/* The pairs that describe a selector. Redis has no `databases`, so only users who are limited get it. */
static size_t selector_pairs(const struct acl_user *user)
{
    return acl_user_limits_databases(user) ? 4 : 3;
}

static void put_selector(struct reply *out, const struct acl_user *user, uint32_t selector, size_t pairs)
{
    static const struct {
        const char *name;
        void (*describe)(const struct acl_user *user, uint32_t selector, struct buffer *out);
    } parts[] = {{"commands", acl_selector_describe_commands},
                 {"keys", acl_selector_describe_keys},
                 {"channels", acl_selector_describe_channels},
                 {"databases", acl_selector_describe_databases}};
    struct buffer text;
    buffer_init(&text);
    for (size_t i = 0; i < pairs; i++) {
        buffer_clear(&text);
        parts[i].describe(user, selector, &text);
        reply_bulk_text(out, parts[i].name);
        reply_bulk(out, text.begin, buffer_len(&text));
        out->failed |= text.failed;
    }
    buffer_free(&text);
}

void cmd_acl_getuser(struct command_context *ctx)
{
    struct reply *r = ctx->reply;
    const struct acl_user *user = acl_find(shard_acl(ctx->shard), ctx->argv[2]);
    if (!user) {
        reply_null(r);
        return;
    }
    const size_t pairs = selector_pairs(user);
    reply_map(r, 3 + pairs);
    reply_bulk_text(r, "flags");
    reply_set(r, 2 + user->needs_no_password);
    reply_bulk_text(r, user->is_on ? "on" : "off");
    if (user->needs_no_password) reply_bulk_text(r, "nopass");
    reply_bulk_text(r, user->skips_sanitizing ? "skip-sanitize-payload" : "sanitize-payload");
    reply_bulk_text(r, "passwords");
    reply_array(r, user->passwords.count);
    for (uint32_t i = 0; i < user->passwords.count; i++) reply_bulk_slice(r, user->passwords.items[i]);
    put_selector(r, user, 0, pairs);
    reply_bulk_text(r, "selectors");
    reply_array(r, user->selector_count - 1);
    for (uint32_t i = 1; i < user->selector_count; i++) {
        reply_map(r, pairs);
        put_selector(r, user, i, pairs);
    }
}

/* ACL CAT [category] */
void cmd_acl_cat(struct command_context *ctx)
{
    if (ctx->argc > 3) {
        command_error_subcommand(ctx);
        return;
    }
    if (ctx->argc == 2) {
        reply_array(ctx->reply, COMMAND_CATEGORY_COUNT);
        for (unsigned bit = 0; bit < COMMAND_CATEGORY_COUNT; bit++)
            reply_bulk_text(ctx->reply, command_category_name(bit));
        return;
    }
    struct slice name = ctx->argv[2];
    uint32_t category = command_category_find(name.ptr, name.len);
    if (!category) {
        reply_errorf(ctx->reply, "ERR Unknown category '%.*s'", (int)name.len, name.ptr);
        return;
    }
    size_t mark = reply_defer(ctx->reply, 0);
    uint64_t count = 0;
    for (uint16_t id = 0; id < command_count(); id++) {
        const struct command *row = command_at(id);
        if (row->status != COMMAND_SUPPORTED || !(row->categories & category)) continue;
        reply_bulk(ctx->reply, row->full_name, row->full_name_len);
        count++;
    }
    reply_close_array(ctx->reply, mark, count);
}

#define PASSWORD_BITS_MAX 4096

/* ACL GENPASS [bits]: four of them to a digit. */
void cmd_acl_genpass(struct command_context *ctx)
{
    int64_t bits = 256;
    uint8_t random[PASSWORD_BITS_MAX / 8];
    char text[PASSWORD_BITS_MAX / 4];
    if (ctx->argc > 3) {
        command_error_subcommand(ctx);
        return;
    }
    if (ctx->argc == 3 && !command_arg_int(ctx, 2, &bits)) return;
    if (bits <= 0 || bits > PASSWORD_BITS_MAX) {
        reply_errorf(
            ctx->reply,
            "ERR ACL GENPASS argument must be the number of bits for the output password, a positive "
            "number up to %d",
            PASSWORD_BITS_MAX);
        return;
    }
    size_t digits = ((size_t)bits + 3) / 4;
    io_entropy(shard_io(ctx->shard), random, (digits + 1) / 2);
    for (size_t i = 0; i < digits; i++) text[i] = "0123456789abcdef"[random[i / 2] >> (i % 2 * 4) & 15];
    reply_bulk(ctx->reply, text, digits);
}

/* ACL DRYRUN username command [arg ...] */
void cmd_acl_dryrun(struct command_context *ctx)
{
    const struct slice *argv = ctx->argv + 3, name = ctx->argv[2];
    size_t argc = (size_t)ctx->argc - 3, at;
    const struct acl_user *user = acl_find(shard_acl(ctx->shard), name);
    const struct command *container, *command = command_resolve_renamed(ctx->config, argv, argc, &container);
    if (!user) {
        reply_errorf(ctx->reply, "ERR User '%.*s' not found", (int)name.len, name.ptr);
        return;
    }
    if (!command) {
        reply_errorf(ctx->reply, "ERR Command '%.*s' not found", (int)argv[0].len, argv[0].ptr);
        return;
    }
    if (!command_accepts(command, argv, argc)) {
        reply_errorf(ctx->reply, "ERR wrong number of arguments for '%s' command", command->full_name);
        return;
    }
    enum acl_verdict verdict = acl_check(user, users_scope(ctx->shard, ctx->db), command, argv, argc, &at);
    const struct slice object = argv[at];
    if (verdict == ACL_ALLOWED)
        reply_ok(ctx->reply);
    else if (verdict == ACL_DENIED_COMMAND)
        reply_bulkf(ctx->reply, "User %.*s has no permissions to run the '%s' command", (int)name.len,
                    name.ptr, command->full_name);
    else if (verdict == ACL_DENIED_DATABASE)
        reply_bulkf(ctx->reply, "User %.*s has no permissions to access database %.*s", (int)name.len,
                    name.ptr, (int)object.len, object.ptr);
    else
        reply_bulkf(ctx->reply, "User %.*s has no permissions to access the '%.*s' %s", (int)name.len,
                    name.ptr, (int)object.len, object.ptr, verdict == ACL_DENIED_KEY ? "key" : "channel");
}

/* ---- changes: shard 0 makes them ---- */

enum { PART_DONE, PART_COUNT }; /* numbers of its part; not done: the error's text is its bytes */

/* What is asked of it: the command line, whose bytes stand behind the struct. */
struct order {
    bool (*run)(struct shard *shard, const struct order *order, struct scatter_part *part);
    int argc;
    struct slice argv[];
};

static void share(struct shard *shard, const struct order *order, const struct acl *before)
{
    const int end = slice_is_word(order->argv[1], "SETUSER") ? 3 : order->argc;
    for (int i = 2; i < end; i++) settings_note_user(shard, before, order->argv[i]);
}

static void users_change(struct shard *shard, void *argument, struct scatter_part *part)
{
    const struct order *order = argument;
    if (shard_index(shard) != 0) {
        users_refresh(shard);
        return;
    }
    struct acl *before = acl_retain(shard_node(shard)->acl);
    part->numbers[PART_DONE] = order->run(shard, order, part);
    if (part->numbers[PART_DONE]) share(shard, order, before);
    acl_release(before);
    settings_commit(shard, part);
}

static void ask(struct command_context *ctx,
                bool (*run)(struct shard *shard, const struct order *order, struct scatter_part *part))
{
    size_t size = sizeof(struct order) + (size_t)ctx->argc * sizeof(struct slice);
    size_t bytes = 0;
    for (int i = 0; i < ctx->argc; i++) bytes += ctx->argv[i].len;
    struct order *order = scatter_argument(ctx, size + bytes);
    if (!order) return;
    char *at = (char *)order + size;
    order->run = run;
    order->argc = ctx->argc;
    for (int i = 0; i < ctx->argc; i++) {
        memcpy(at, ctx->argv[i].ptr, ctx->argv[i].len);
        order->argv[i] = (struct slice){at, ctx->argv[i].len};
        at += ctx->argv[i].len;
    }
    if (scatter_ask_leader_first(ctx, users_change, order)) scatter_set_changes_users(ctx);
}

/* Replies what is wrong, or returns true. */
static bool is_done(struct command_context *ctx, const struct scatter_part *parts)
{
    const struct reply *error = &parts[0].bytes;
    users_settle(ctx->shard, ctx->session);
    if (parts[0].numbers[PART_DONE]) return settings_check_stored(ctx, parts);
    if (error->failed || !reply_len(error))
        command_out_of_memory(ctx);
    else
        reply_error_bytes(ctx->reply, error->begin, reply_len(error));
    return false;
}

/* Writes why not, if that is known, and forgets it. */
static void tell(struct scatter_part *part, struct buffer *why)
{
    if (buffer_len(why) && !why->failed) {
        REPLY_RAW_LITERAL(&part->bytes, "ERR ");
        reply_raw(&part->bytes, why->begin, buffer_len(why));
    }
    buffer_free(why);
}

/* The new users, if there was memory for them. */
static bool publish(struct shard *shard, struct acl *acl)
{
    if (acl) users_publish(shard, acl);
    return acl != NULL;
}

/* False: `why`. */
static bool may_share(struct shard *shard, const struct order *order, const struct acl_user *known,
                      const struct acl_user *user, struct buffer *why)
{
    char reason[CONFIG_ERROR_MAX];
    const bool resets = order->argc > 3 && slice_is_word(order->argv[3], "RESET");
    if (versions_allow_user(shard, user, reason) &&
        (resets || versions_allow_new_rules(shard, known, user, reason)))
        return true;
    buffer_append(why, reason, strlen(reason));
    return false;
}

static bool set_user(struct shard *shard, const struct order *order, struct scatter_part *part)
{
    struct slice name = order->argv[2];
    bool all_channels = shard_config(shard)->acl_pubsub_default == CONFIG_PUBSUB_ALLCHANNELS;
    const struct acl_user *known = acl_find(shard_node(shard)->acl, name);
    struct acl_user *user = known ? acl_user_copy(known) : acl_user_create(name, all_channels);
    struct buffer why;
    buffer_init(&why);
    bool fits = user &&
                acl_user_set_all(user, order->argv + 3, (size_t)order->argc - 3, all_channels, &why) &&
                may_share(shard, order, known, user, &why);
    tell(part, &why);
    bool is_set = fits && publish(shard, acl_with(shard_node(shard)->acl, user));
    if (!is_set) acl_user_release(user);
    return is_set;
}

void cmd_acl_setuser(struct command_context *ctx)
{
    uint16_t count;
    const struct scatter_part *parts = scatter_parts(ctx, &count);
    if (parts) {
        if (is_done(ctx, parts)) reply_ok(ctx->reply);
    } else if (acl_file_has_blanks(ctx->argv[2])) {
        reply_error(ctx->reply, "ERR Usernames can't contain spaces or null characters");
    } else {
        ask(ctx, set_user);
    }
}

static bool delete_users(struct shard *shard, const struct order *order, struct scatter_part *part)
{
    struct acl *acl = acl_retain(shard_node(shard)->acl);
    for (int i = 2; i < order->argc && acl; i++) {
        if (!acl_find(acl, order->argv[i])) continue;
        struct acl *next = acl_without(acl, order->argv[i]);
        acl_release(acl);
        acl = next;
        part->numbers[PART_COUNT]++;
    }
    return publish(shard, acl);
}

void cmd_acl_deluser(struct command_context *ctx)
{
    uint16_t count;
    const struct scatter_part *parts = scatter_parts(ctx, &count);
    if (parts) {
        if (is_done(ctx, parts)) reply_integer(ctx->reply, parts[0].numbers[PART_COUNT]);
        return;
    }
    for (int i = 2; i < ctx->argc; i++)
        if (slice_equal(ctx->argv[i], SLICE("default"))) {
            reply_error(ctx->reply, "ERR The 'default' user cannot be removed");
            return;
        }
    ask(ctx, delete_users);
}

/* ---- files ---- */

#define NO_FILE                                                                                              \
    "ERR This Redis instance is not configured to use an ACL file. You may want to specify users via the "   \
    "ACL SETUSER command and then issue a CONFIG REWRITE (assuming you have a Redis configuration file "     \
    "set) in order to store users in the Redis configuration."

/* ACL LOAD or SAVE. A helper thread reads or writes the file (shard/disk_wait.h). */
struct file_use {
    struct disk_job job;
    struct config config;
    struct acl *users; /* SAVE: a reference, and the sum of their text */
    uint64_t text_sum;
    char *text; /* LOAD: what the file has, or else why it cannot be read */
    size_t len;
    struct buffer why;
};

static void begin_file_use(struct shard *shard, void *argument, struct scatter_part *part)
{
    if (shard_index(shard) == 0)
        disk_wait_for_job(shard, part, &((struct file_use *)argument)->job);
    else
        users_refresh(shard);
}

static void use_file(struct command_context *ctx, struct disk_job job)
{
    uint16_t count;
    const struct scatter_part *parts = scatter_parts(ctx, &count);
    if (!ctx->config->aclfile.len) {
        reply_error(ctx->reply, NO_FILE);
    } else if (!parts) {
        struct file_use *use = scatter_argument(ctx, sizeof *use);
        if (!use) return;
        use->job = job;
        if (scatter_ask_leader_first(ctx, begin_file_use, use)) scatter_set_changes_users(ctx);
    } else if (is_done(ctx, parts)) {
        reply_ok(ctx->reply);
    }
}

static void prepare_load(struct shard *shard, struct disk_job *job)
{
    struct file_use *use = OWNER_OF(job, struct file_use, job);
    config_copy(&use->config, shard_config(shard));
    buffer_init(&use->why);
}

static int run_load(struct io *io, struct io_file_job *job)
{
    struct file_use *use = OWNER_OF(job, struct file_use, job.file);
    use->text = users_load_file(io, &use->config, &use->len, &use->why);
    return 0;
}

static bool load_text(struct shard *shard, struct slice text, struct buffer *why)
{
    struct acl *as_at_start = NULL;
    struct config files;
    settings_copy_configured(shard, &files);
    struct acl *loaded = users_read_file(shard, text, settings_are_shared(shard),
                                         settings_are_shared(shard) ? &files : NULL, &as_at_start, why);
    config_free(&files);
    if (!loaded) return false;
    obstacles_note_read_users(shard, loaded);
    char reason[CONFIG_ERROR_MAX];
    for (uint32_t i = 0; i < loaded->count; i++) {
        if (versions_allow_user(shard, acl_at(loaded, i), reason)) continue;
        buffer_append(why, reason, strlen(reason));
        acl_release(loaded);
        acl_release(as_at_start);
        return false;
    }
    if (settings_load_users(shard, loaded, as_at_start)) return true;
    BUFFER_APPEND_LITERAL(why,
                          "ACL LOAD has changed nothing: the cluster has had this version of the ACL file, "
                          "and its users have changed since. To load it anyway, change a comment in it");
    return false;
}

static void finish_load(struct shard *shard, struct disk_job *job, struct scatter_part *part)
{
    struct file_use *use = OWNER_OF(job, struct file_use, job);
    part->numbers[PART_DONE] = use->text && load_text(shard, (struct slice){use->text, use->len}, &use->why);
    tell(part, &use->why);
    free(use->text);
    config_free(&use->config);
    if (part->numbers[PART_DONE]) settings_commit(shard, part);
}

void cmd_acl_load(struct command_context *ctx)
{
    use_file(ctx, (struct disk_job){.prepare = prepare_load, .file.run = run_load, .finish = finish_load});
}

int users_save_file(struct io *io, const struct config *config, const struct acl *users, uint64_t *text_sum)
{
    struct buffer text;
    buffer_init(&text);
    users_write(users, &text);
    const int error =
        text.failed ? -ENOMEM : io_file_store_atomic(io, config->aclfile.ptr, text.begin, buffer_len(&text));
    if (!error) *text_sum = users_sum_text((struct slice){text.begin, buffer_len(&text)});
    buffer_free(&text);
    return error;
}

static void prepare_save(struct shard *shard, struct disk_job *job)
{
    struct file_use *use = OWNER_OF(job, struct file_use, job);
    config_copy(&use->config, shard_config(shard));
    use->users = acl_retain(shard_acl(shard));
}

static int run_save(struct io *io, struct io_file_job *job)
{
    struct file_use *use = OWNER_OF(job, struct file_use, job.file);
    return users_save_file(io, &use->config, use->users, &use->text_sum);
}

static void refuse_save(struct shard *shard, int error, struct scatter_part *part)
{
    const struct node_host *host = &shard_node(shard)->host;
    char line[256];
    snprintf(line, sizeof line, "Cannot save the users to the ACL file: %s", strerror(-error));
    if (host->log) host->log(host->context, CONFIG_LOG_WARNING, line);
    REPLY_RAW_LITERAL(&part->bytes, "ERR There was an error trying to save the ACLs. Please check the server "
                                    "logs for more information");
}

static void finish_save(struct shard *shard, struct disk_job *job, struct scatter_part *part)
{
    struct file_use *use = OWNER_OF(job, struct file_use, job);
    part->numbers[PART_DONE] = !job->result;
    if (job->result)
        refuse_save(shard, job->result, part);
    else
        settings_note_saved_users(shard, use->users, use->text_sum);
    if (!job->result) obstacles_note_saved_users(shard, use->users);
    acl_release(use->users);
    config_free(&use->config);
    if (!job->result) settings_commit(shard, part);
}

void cmd_acl_save(struct command_context *ctx)
{
    uint16_t count;
    const char *refusal = scatter_parts(ctx, &count) ? NULL : versions_refuse_overwrite(ctx->shard);
    if (refusal)
        reply_error(ctx->reply, refusal);
    else
        use_file(ctx,
                 (struct disk_job){.prepare = prepare_save, .file.run = run_save, .finish = finish_save});
}

/* ---- the log ---- */

#define SHOWN_BY_DEFAULT 10

/* The entries of this shard as they are, each with its texts behind it; none when they are forgotten. */
static void read_log(struct shard *shard, void *argument, struct scatter_part *part)
{
    const bool *resets = argument;
    if (*resets) acl_log_trim(shard_acl_log(shard), 0);
    for (const struct acl_log_entry *entry = shard_acl_log(shard)->newest; entry; entry = entry->older) {
        size_t mark = row_begin(&part->bytes, entry->order);
        reply_raw(&part->bytes, entry, sizeof *entry);
        reply_raw(&part->bytes, entry->object.ptr, entry->object.len);
        reply_raw(&part->bytes, entry->user.ptr, entry->user.len);
        reply_raw(&part->bytes, entry->client.ptr, entry->client.len);
        row_end(&part->bytes, mark);
    }
}

static struct acl_log_entry read_entry(struct slice row)
{
    struct acl_log_entry entry;
    memcpy(&entry, row.ptr, sizeof entry);
    entry.object.ptr = row.ptr + sizeof entry;
    entry.user.ptr = entry.object.ptr + entry.object.len;
    entry.client.ptr = entry.user.ptr + entry.user.len;
    return entry;
}

static void put_entry(struct command_context *ctx, const struct acl_log_entry *entry)
{
    static const char *const reasons[] = {[ACL_DENIED_DATABASE] = "database",
                                          [ACL_DENIED_COMMAND] = "command",
                                          [ACL_DENIED_KEY] = "key",
                                          [ACL_DENIED_LOGIN] = "auth",
                                          [ACL_DENIED_CHANNEL] = "channel"};
    static const char *const contexts[] = {"toplevel", "multi", "lua"};
    struct reply *r = ctx->reply;
    reply_map(r, 10);
    reply_bulk_text(r, "count");
    reply_integer(r, (int64_t)entry->count);
    reply_bulk_text(r, "reason");
    reply_bulk_text(r, reasons[entry->reason]);
    reply_bulk_text(r, "context");
    reply_bulk_text(r, contexts[entry->context]);
    reply_bulk_text(r, "object");
    reply_bulk_slice(r, entry->object);
    reply_bulk_text(r, "username");
    reply_bulk_slice(r, entry->user);
    reply_bulk_text(r, "age-seconds");
    reply_double(r, (double)(ctx->now_ms - entry->updated_ms) / 1000);
    reply_bulk_text(r, "client-info");
    reply_bulk_slice(r, entry->client);
    reply_bulk_text(r, "entry-id");
    reply_integer(r, (int64_t)entry->id);
    reply_bulk_text(r, "timestamp-created");
    reply_integer(r, entry->created_ms);
    reply_bulk_text(r, "timestamp-last-updated");
    reply_integer(r, entry->updated_ms);
}

/* What several shards have refused alike is one entry: the newest of them tells who it was last. */
static void add(struct acl_log_entry *shown, uint64_t *count, const struct acl_log_entry *entry)
{
    for (uint64_t i = *count; i > 0 && *count - i < ACL_LOG_LOOK_BACK;) {
        if (!acl_log_is_same(&shown[--i], entry)) continue;
        shown[i].count += entry->count;
        if (entry->id < shown[i].id) shown[i].id = entry->id;
        if (entry->created_ms < shown[i].created_ms) shown[i].created_ms = entry->created_ms;
        return;
    }
    shown[(*count)++] = *entry;
}

static void reply_log(struct command_context *ctx, const struct scatter_part *parts, uint16_t shards,
                      uint64_t wanted)
{
    size_t rows;
    struct row *oldest_first = rows_collect(ctx, parts, shards, &rows);
    if (!oldest_first) return;
    struct acl_log_entry *shown = malloc((rows + 1) * sizeof *shown);
    uint64_t count = 0;
    for (size_t i = rows; shown && i > 0; i--) {
        struct acl_log_entry entry = read_entry(oldest_first[i - 1].body);
        add(shown, &count, &entry);
    }
    if (count > wanted) count = wanted;
    if (shown) {
        reply_array(ctx->reply, count);
        for (uint64_t i = 0; i < count; i++) put_entry(ctx, &shown[i]);
    } else {
        command_out_of_memory(ctx);
    }
    free(shown);
    free(oldest_first);
}

/* ACL LOG [count | RESET] */
void cmd_acl_log(struct command_context *ctx)
{
    int64_t wanted = SHOWN_BY_DEFAULT;
    uint16_t shards;
    const struct scatter_part *parts = scatter_parts(ctx, &shards);
    if (ctx->argc > 3) {
        command_error_subcommand(ctx);
        return;
    }
    bool resets = ctx->argc == 3 && command_arg_is(ctx, 2, "RESET");
    if (ctx->argc == 3 && !resets && !command_arg_int(ctx, 2, &wanted)) return;
    if (parts && resets) {
        reply_ok(ctx->reply);
    } else if (parts) {
        reply_log(ctx, parts, shards, wanted < 0 ? 0 : (uint64_t)wanted);
    } else {
        scatter_ask_copy(ctx, read_log, &resets, sizeof resets);
    }
}
