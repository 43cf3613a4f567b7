/* CONFIG REWRITE. Shard 0 copies the configuration and the users, and a helper thread reads and writes the
 * files (shard/disk_wait.h). Tests: test/blackbox/config/config_files_test.py. */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>

#include "admin/config.h"
#include "cluster/settings/settings.h"
#include "cluster/settings/obstacles.h"
#include "cluster/settings/versions.h"
#include "cluster/shard/shared_config.h"
#include "config/config_environment.h"
#include "config/config_included.h"
#include "config/config_text.h"
#include "shard/control.h"
#include "shard/disk_wait.h"

#define CONFIG_FILE_MAX (64u << 20)

struct rewrite {
    struct disk_job job;
    bool writes_defaults;
    struct config config; /* as it is in force, and in the end as it was written */
    struct acl *users;    /* a reference */
    bool has_memory, has_replaced_password;
    uint64_t saved_users_sum;    /* of the ACL file's new text; 0: it has not been written */
    char new_word[NEW_WORD_MAX]; /* of the configuration file's new text */
};

/* With shared users, another member may have replaced the password of this node's `requirepass`. */
static bool has_replaced_password(const struct shard *shard)
{
    const struct config *config = shard_config(shard);
    return settings_are_shared(shard) && config->requirepass.len &&
           !config_is_from_variable(config, SLICE("requirepass")) &&
           !acl_user_has_password(acl_default(shard_acl(shard)), config_text_slice(&config->requirepass));
}

static void copy_state(struct shard *shard, struct disk_job *job)
{
    struct rewrite *own = OWNER_OF(job, struct rewrite, job);
    own->has_memory = shared_config_copy(&own->config, shard_config(shard), shard_node(shard)->cluster);
    own->users = acl_retain(shard_acl(shard));
    own->has_replaced_password = has_replaced_password(shard);
}

/* ---- on the helper thread ---- */

/* Initializes `found` with what the included files say now. False: no memory. */
static bool read_included_secrets(struct io *io, const struct config *config, struct config *found)
{
    bool has_memory = true;
    config_copy(found, config);
    memset(found->from_include, 0, sizeof found->from_include);
    for (const char *at = config->included_files.ptr; *at && has_memory; at = strchr(at, '\n') + 1) {
        char *path = strndup(at, strcspn(at, "\n"));
        size_t len = 0;
        int error = -ENOMEM;
        char *text = path ? io_file_load(io, path, CONFIG_FILE_MAX, &len, &error) : NULL;
        has_memory = text ? config_included_read(found, (struct slice){text, len}) : error != -ENOMEM;
        free(text);
        free(path);
    }
    return has_memory;
}

/* Only the hash of the new password is known. If the ACL file has left `default` to `requirepass`, the files
 * would otherwise ask for no password at all. */
static bool needs_acl_save(struct io *io, const struct config *config)
{
    return config->aclfile.len && !users_file_declares_default(io, config);
}

/* An included file may declare `default`; then it must be compared with that, even as a fresh user, unless
 * its password is a variable's. */
static void write_users(const struct rewrite *own, struct slice password, struct buffer *out)
{
    const struct config *config = &own->config;
    if (!config_is_from_variable(config, SLICE("requirepass")) &&
        memmem(config->included_users.ptr, config->included_users.len, "user default ",
               strlen("user default ")))
        users_write(own->users, out);
    else if (!config->aclfile.len)
        users_write_config(own->users, password, out);
}

static int write_files(struct io *io, struct rewrite *own, const struct config *included)
{
    struct config *config = &own->config;
    const bool is_replaced = own->has_replaced_password;
    struct slice password = config_text_slice(is_replaced ? &included->requirepass : &config->requirepass);
    const bool drops_password = is_replaced && !acl_user_has_password(acl_default(own->users), password);
    if (drops_password) password = SLICE("");
    int error = drops_password && needs_acl_save(io, config)
                    ? users_save_file(io, config, own->users, &own->saved_users_sum)
                    : 0;
    if (error) return error;
    size_t len = 0, fresh_len = 0;
    char *old = io_file_load(io, config->file.ptr, CONFIG_FILE_MAX, &len, &error);
    if (!old && error != -ENOENT) return error;
    struct buffer users;
    buffer_init(&users);
    write_users(own, password, &users);
    char *fresh = NULL;
    if (!users.failed && (!is_replaced || config_force(config, SLICE("requirepass"), password))) {
        config_included_mark(config, included);
        fresh = config_rewrite(config, (struct slice){users.begin, buffer_len(&users)},
                               (struct slice){old ? old : "", len}, own->writes_defaults, &fresh_len);
    }
    buffer_free(&users);
    if (fresh) last_release_lacks_config((struct slice){fresh, fresh_len}, own->new_word);
    error = fresh ? io_file_store_atomic(io, config->file.ptr, fresh, fresh_len) : -ENOMEM;
    free(fresh);
    free(old);
    return error;
}

static int rewrite_files(struct io *io, struct io_file_job *job)
{
    struct rewrite *own = OWNER_OF(job, struct rewrite, job.file);
    struct config included;
    if (!own->has_memory) return -ENOMEM;
    const int error =
        read_included_secrets(io, &own->config, &included) ? write_files(io, own, &included) : -ENOMEM;
    config_free(&included);
    return error;
}

/* ---- on shards ---- */

/* Frees the copies. */
static void note_written(struct shard *shard, struct rewrite *own)
{
    if (own->saved_users_sum) settings_note_saved_users(shard, own->users, own->saved_users_sum);
    if (!own->job.result) settings_note_rewrite(shard, &own->config, own->users);
    if (own->saved_users_sum) obstacles_note_saved_users(shard, own->users);
    if (!own->job.result) obstacles_note_rewrite(shard, own->new_word);
    config_free(&own->config);
    acl_release(own->users);
}

int config_rewrite_all(struct shard *shard)
{
    struct rewrite own = {.writes_defaults = true};
    copy_state(shard, &own.job);
    own.job.result = rewrite_files(shard_io(shard), &own.job.file);
    note_written(shard, &own);
    return own.job.result;
}

static void finish(struct shard *shard, struct disk_job *job, struct scatter_part *part)
{
    const struct node_host *host = &shard_node(shard)->host;
    char line[256] = "CONFIG REWRITE executed with success.";
    note_written(shard, OWNER_OF(job, struct rewrite, job));
    if (job->result) snprintf(line, sizeof line, "CONFIG REWRITE failed: %s", strerror(-job->result));
    if (host->log) host->log(host->context, CONFIG_LOG_NOTICE, line);
    settings_commit(shard, part);
}

static void begin(struct shard *shard, void *argument, struct scatter_part *part)
{
    if (shard_index(shard) == 0) disk_wait_for_job(shard, part, &((struct rewrite *)argument)->job);
}

static void ask(struct command_context *ctx)
{
    const char *refusal = versions_refuse_overwrite(ctx->shard);
    if (refusal) {
        reply_error(ctx->reply, refusal);
        return;
    }
    struct rewrite *own = scatter_argument(ctx, sizeof *own);
    if (!own) return;
    own->job = (struct disk_job){.prepare = copy_state, .file.run = rewrite_files, .finish = finish};
    scatter_ask(ctx, begin, own);
}

void cmd_config_rewrite(struct command_context *ctx)
{
    uint16_t count;
    const struct scatter_part *parts = scatter_parts(ctx, &count);
    const struct rewrite *own = parts ? scatter_question(ctx) : NULL;
    if (!ctx->config->file.len)
        reply_error(ctx->reply, "ERR The server is running without a config file");
    else if (!own)
        ask(ctx);
    else if (own->job.result)
        reply_errorf(ctx->reply, "ERR Rewriting config file: %s", strerror(-own->job.result));
    else if (settings_check_stored(ctx, parts))
        reply_ok(ctx->reply);
}
