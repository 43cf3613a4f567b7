/* CONFIG GET, SET and RESET.
 *
 * Every shard has its own copy of the configuration. CONFIG SET is judged on the session's shard, on a copy;
 * then what can fail in the outside world is done or tried (directory, open files, ports, a reshard that
 * nobody else is doing); only then every shard is told the new values. Changes carry a stamp of the node, so
 * that two clients who change the same directive at once leave all copies equal (config_follow). Shard 0 does
 * what there is to do once: listening, resharding, the log.
 */
#include "admin/config.h"

#include "cluster/home/shard/service.h"
#include "cluster/settings/settings.h"
#include "cluster/settings/versions.h"
#include "cluster/shard/shared_config.h"
#include "persist/shard/persist.h"
#include "replication/replica/promotion.h"
#include "replication/replica/replica.h"

#include "base/mutant.h"
#include "command/home_presets.h"
#include "config/config_text.h"

#include <stdio.h>
#include <stdlib.h>

/* What travels to the shards. Applying it needs no memory, except on shard 0, which goes first. */
struct change {
    struct config_update update;
    bool reshards; /* it has set node->resharding */
    bool sets_tls, sets_replicaof;
    bool is_from_client; /* and not from another member */
    bool resets;         /* it is a CONFIG RESET */
    bool is_dropped;     /* shard 0 had no memory for it, so no shard applies it */
    bool stores_marker;
    struct promotion_marker marker;
};

enum {
    PART_NO_MEMORY,
    PART_TLS_FAILED,
    PART_LISTEN_FAILED,
    PART_RESHARD_FAILED,
    PART_RESHARDS,
    PART_SNAPSHOT /* from persist_configure() */
}; /* numbers of shard 0's part */

/* ---- CONFIG GET ---- */

void cmd_config_get(struct command_context *ctx)
{
    struct config in_force;
    struct config_matches matches;
    const bool has_matches = shared_config_copy(&in_force, ctx->config, shard_node(ctx->shard)->cluster) &&
                             config_get(&in_force, ctx->argv + 2, (size_t)ctx->argc - 2, &matches);
    config_free(&in_force);
    if (!has_matches) {
        command_out_of_memory(ctx);
        return;
    }
    reply_map(ctx->reply, matches.count);
    for (size_t i = 0; i < matches.count; i++) {
        const struct config_match *match = &matches.items[i];
        reply_bulk(ctx->reply, match->name.ptr, match->name.len);
        reply_bulk(ctx->reply, match->value.ptr, match->value.len);
    }
    config_matches_free(&matches);
}

/* ---- on every shard ---- */

/* Gives the user `default` its new password, if there is one. False: no memory, and nothing has changed. */
static bool follow_password(struct shard *shard, const struct config_update *update)
{
    struct slice password = config_text_slice(&update->values.requirepass);
    const struct config *config = shard_config(shard);
    if (!config_update_sets(update, config, SLICE("requirepass"))) return true;
    /* With shared users, the password in force may be another than this node's directive says. */
    if (!config->cluster_shared_settings && slice_equal(password, config_text_slice(&config->requirepass)))
        return true;
    struct acl *before = acl_retain(shard_node(shard)->acl);
    const bool is_set = users_set_password(shard, password);
    if (is_set) settings_note_user(shard, before, SLICE("default"));
    acl_release(before);
    return is_set;
}

static void follow(struct shard *shard, void *argument, struct scatter_part *part)
{
    struct change *change = argument;
    if (shard_index(shard) == 0 && !follow_password(shard, &change->update)) {
        part->numbers[PART_NO_MEMORY] = change->is_dropped = true;
        if (change->reshards) reshard_overruled(shard);
    }
    if (change->is_dropped) return;
    struct config old;
    config_copy(&old, shard_config(shard));
    shard_update_config(shard, &change->update);
    const struct config *config = shard_config(shard);
    if (shard_index(shard) == 0) {
        char error[TLS_ERROR_MAX];
        part->numbers[PART_TLS_FAILED] = change->sets_tls && !secure_configure(shard, error, sizeof error);
        part->numbers[PART_LISTEN_FAILED] = listen_again(shard, &old) != 0;
        part->numbers[PART_RESHARDS] = old.shards != config->shards;
        if (old.shards != config->shards)
            part->numbers[PART_RESHARD_FAILED] = !reshard_begin(shard, (uint16_t)config->shards);
        else if (change->reshards && !MUTANT(reshard_overruled))
            reshard_overruled(shard);
        if (change->is_from_client) settings_note_config(shard, &change->update, &old, change->resets);
        if (config_update_sets(&change->update, &old, SLICE("cluster-replication-factor")))
            peers_set_factor(shard, config->cluster_replication_factor);
        if (config_update_sets(&change->update, &old, SLICE("cluster-home-keys")))
            home_settings_request(shard, config_text_slice(&config->cluster_home_keys));
        if (shard_node(shard)->host.configured)
            shard_node(shard)->host.configured(shard_node(shard)->host.context, config);
    } else {
        users_refresh(shard); /* requirepass */
    }
    bool moves =
        shard_index(shard) == 0 && !slice_equal(config_text_slice(&old.dir), config_text_slice(&config->dir));
    part->numbers[PART_SNAPSHOT] = persist_configure(shard_node(shard), config, moves);
    persist_look(shard);
    if (change->sets_replicaof) replica_configure(shard);
    if (old.maxmemory_clients != config->maxmemory_clients) client_eviction_begin(shard);
    config_free(&old);
    shard_configure(shard);
    if (change->stores_marker && shard_index(shard) == 0)
        promotion_store_marker(shard, part, &change->marker);
    else if (change->is_from_client && shard_index(shard) == 0)
        settings_commit(shard, part);
}

/* ---- CONFIG SET on the session's shard ---- */

static void change_release(void *argument)
{
    config_free(&((struct change *)argument)->update.values);
}

/* Sends the directives that `words` name, with their values in `next`, to all shards. Takes `change`. False:
 * no memory, which has been answered. */
static bool change_send(struct command_context *ctx, struct change *change, const struct config *next,
                        const struct slice *words, size_t count)
{
    if (!scatter_ask_leader_first(ctx, follow, change)) return false;
    scatter_set_release(ctx, change_release);
    config_update_init(&change->update, next, words, count,
                       atomic_fetch_add(&shard_node(ctx->shard)->config_stamp, 1) + 1);
    if (!slice_equal(config_text_slice(&next->cluster_secret),
                     config_text_slice(&ctx->config->cluster_secret)))
        config_update_add(&change->update, SLICE("cluster-secret-previous"));
    change->is_from_client = ctx->session->id != 0;
    change->resets = ctx->command->handler == cmd_config_reset;
    change->reshards = next->shards != ctx->config->shards;
    change->sets_tls = secure_find_change(words, count) < count;
    change->sets_replicaof = count && slice_equal(words[0], SLICE("replicaof"));
    return true;
}

static void note(void *context, const char *sentence)
{
    struct node *node = context;
    if (node->host.log) node->host.log(node->host.context, CONFIG_LOG_NOTICE, sentence);
}

/* What may fail outside. False, with the directive's name and the reason; undoes itself, as `dir` comes
 * last. */
static bool prepare(struct shard *shard, const struct config *old, struct config *next, const char **name,
                    char reason[CONFIG_ERROR_MAX])
{
    struct node *node = shard_node(shard);
    const struct node_host *host = &node->host;
    bool reshards = next->shards != old->shards;
    *name = peers_find_fixed(node, old, next);
    if (*name) {
        snprintf(reason, CONFIG_ERROR_MAX,
                 "cannot be changed at runtime on a cluster node; restart the node with the new value");
        return false;
    }
    if (node->cluster && next->cluster_replication_factor && next->consistency == CONFIG_CONSISTENCY_CAUSAL) {
        *name = "cluster-replication-factor";
        snprintf(reason, CONFIG_ERROR_MAX, "must be 'all' with consistency causal");
        return false;
    }
    if (!home_keys_check(config_text_slice(&next->cluster_home_keys), reason, CONFIG_ERROR_MAX)) {
        *name = "cluster-home-keys";
        return false;
    }
    if (node->archive && strcmp(next->dir.ptr, old->dir.ptr) != 0) {
        *name = "dir";
        snprintf(reason, CONFIG_ERROR_MAX, "cannot be changed at runtime while the archive is enabled");
        return false;
    }
    if (reshards && next->shards < 1) { /* 0 chooses at start-up only */
        *name = "shards";
        snprintf(reason, CONFIG_ERROR_MAX, "argument must be between 1 and %d inclusive", SHARDS_MAX);
        return false;
    }
    if (reshards && (atomic_load(&node->stop) || atomic_exchange(&node->resharding, true))) {
        *name = "shards";
        snprintf(reason, CONFIG_ERROR_MAX,
                 "the number of shards is already being changed, or the server is shutting down");
        return false;
    }
    const char *why = listen_probe(shard, old, next, DOOR_TCP, name);
    if (!why) why = listen_probe(shard, old, next, DOOR_TLS, name);
    if (why) snprintf(reason, CONFIG_ERROR_MAX, "%s", why);
    if (!why) *name = "dir";
    bool prepared = !why && persist_prepare_move(shard, next, reason) &&
                    (!host->prepare || host->prepare(host->context, old, next, name, reason));
    if (!prepared && reshards) atomic_store(&node->resharding, false);
    return prepared;
}

static void refuse_tls(char error[CONFIG_ERROR_MAX], struct slice directive)
{
    char name[64];
    snprintf(name, sizeof name, "%.*s", (int)directive.len, directive.ptr);
    config_set_error(error, name, "Unable to update TLS configuration. Check server logs.");
}

/* Also if the value equals this node's own, which may not be the cluster's. */
static bool may_set_home_keys(struct shard *shard, struct config *next, const struct slice *words,
                              size_t count, char reason[CONFIG_ERROR_MAX])
{
    snprintf(reason, CONFIG_ERROR_MAX, CONFIG_NO_MEMORY);
    if (!home_presets_expand_config(next)) return false;
    const struct slice patterns = config_text_slice(&next->cluster_home_keys);
    for (size_t i = 0; i < count; i += 2)
        if (config_name_equal(words[i], SLICE("cluster-home-keys")))
            return home_settings_allow(shard_node(shard), patterns, reason, CONFIG_ERROR_MAX);
    return true;
}

/* The peers still have the old secret, unless the client says otherwise. False: `reason`. */
static bool rotate_secret(const struct command_context *ctx, struct config *next,
                          char reason[CONFIG_ERROR_MAX])
{
    const struct config_text *old = &ctx->config->cluster_secret;
    if (slice_equal(config_text_slice(old), config_text_slice(&next->cluster_secret))) return true;
    snprintf(reason, CONFIG_ERROR_MAX, "a member of a cluster needs a secret");
    if (shard_node(ctx->shard)->cluster && !next->cluster_secret.len) return false;
    for (int i = 2; i < ctx->argc; i += 2)
        if (config_name_equal(ctx->argv[i], SLICE("cluster-secret-previous"))) return true;
    const struct slice previous = config_text_slice(&ctx->config->cluster_secret_previous);
    snprintf(reason, CONFIG_ERROR_MAX,
             "peers may still need cluster-secret-previous. Clear that first, or set it in the same command");
    if (previous.len && !slice_equal(previous, config_text_slice(&next->cluster_secret))) return false;
    config_text_share(&next->cluster_secret_previous, old);
    return true;
}

/* False: `error`. What another member has set is shared already, and a CONFIG RESET shares no value. */
static bool may_share(const struct command_context *ctx, const struct config *next, const struct slice *words,
                      size_t count, char error[CONFIG_ERROR_MAX])
{
    char name[64], reason[CONFIG_ERROR_MAX];
    if (!ctx->session->id || ctx->command->handler == cmd_config_reset) return true;
    for (size_t i = 0; i < count; i += 2) {
        if (versions_allow_directive(ctx->shard, next, words[i], reason)) continue;
        snprintf(name, sizeof name, "%.*s", (int)words[i].len, words[i].ptr);
        config_set_error(error, name, reason);
        return false;
    }
    return true;
}

static void ask(struct command_context *ctx, const struct slice *words, size_t count)
{
    struct shard *shard = ctx->shard;
    struct config_loader notes = {.context = shard_node(shard), .note = note};
    enum config_allow allow = ctx->config->enable_protected_configs;
    bool may = allow == CONFIG_ALLOW_YES || (allow == CONFIG_ALLOW_LOCAL && session_is_local(ctx->session));
    char error[CONFIG_ERROR_MAX] = "", reason[CONFIG_ERROR_MAX];
    const char *name = NULL;
    struct config next;
    struct change *change = scatter_argument(ctx, sizeof *change);
    if (!change) return;
    config_copy(&next, ctx->config);
    unsigned flags = (may ? CONFIG_MAY_SET_PROTECTED : 0) |
                     (shard_has_mode(shard, SHARD_LOADING) ? CONFIG_WHILE_LOADING : 0);
    bool set =
        config_set(&next, words, count, flags, &notes, error) && may_share(ctx, &next, words, count, error);
    size_t tls = secure_find_change(words, count);
    if (set && tls < count && !secure_judge(shard, &next))
        refuse_tls(error, words[tls]);
    else if (set && !may_set_home_keys(shard, &next, words, count, reason))
        config_set_error(error, "cluster-home-keys", reason);
    else if (set && !rotate_secret(ctx, &next, reason))
        config_set_error(error, "cluster-secret", reason);
    else if (set && !prepare(shard, ctx->config, &next, &name, reason))
        config_set_error(error, name, reason);
    if (error[0]) {
        reply_error(ctx->reply, error);
        free(change);
    } else if (!change_send(ctx, change, &next, words, count) && next.shards != ctx->config->shards) {
        atomic_store(&shard_node(shard)->resharding, false);
    }
    config_free(&next);
}

void config_tell_replicaof(struct command_context *ctx, const char *value, bool promotes)
{
    struct slice words[] = {SLICE("replicaof"), config_slice(value)};
    struct config next;
    config_copy(&next, ctx->config);
    struct change *change = config_force(&next, words[0], words[1]) ? calloc(1, sizeof *change) : NULL;
    if (!change)
        command_out_of_memory(ctx);
    else if (change_send(ctx, change, &next, words, ARRAY_LEN(words)))
        change->stores_marker = promotion_note_replicaof(ctx, promotes);
    config_free(&next);
}

void cmd_config_set(struct command_context *ctx)
{
    struct shard *shard = ctx->shard;
    uint16_t count;
    const struct scatter_part *parts = scatter_parts(ctx, &count);
    char error[CONFIG_ERROR_MAX];
    if (!parts) {
        if (ctx->argc % 2)
            command_error_syntax(ctx);
        else
            ask(ctx, ctx->argv + 2, (size_t)ctx->argc - 2);
        return;
    }
    if (parts[0].numbers[PART_NO_MEMORY]) {
        command_out_of_memory(ctx);
        return;
    }
    if (parts[0].numbers[PART_SNAPSHOT])
        holds_add(&ctx->session->holds, HOLD_NEEDED_SNAPSHOT)->index =
            (uint32_t)parts[0].numbers[PART_SNAPSHOT];
    users_refresh(shard);         /* requirepass */
    client_eviction_go_on(shard); /* all have weighed theirs by now */
    if (parts[0].numbers[PART_TLS_FAILED])
        refuse_tls(error, ctx->argv[2 + secure_find_change(ctx->argv + 2, (size_t)ctx->argc - 2)]);
    else if (parts[0].numbers[PART_LISTEN_FAILED])
        config_set_error(error, "port", "Unable to listen on this port. Check server logs.");
    else if (parts[0].numbers[PART_RESHARD_FAILED])
        config_set_error(error, "shards", "not enough memory or threads for that many shards");
    else {
        if (!settings_check_stored(ctx, parts)) return;
        /* A transaction holds partitions, which a reshard waits for: there it begins after EXEC. */
        if (parts[0].numbers[PART_RESHARDS] && !ctx->in_multi)
            ctx->session->flags |= SESSION_RESHARDS; /* answered by dispatch when it is done */
        else
            reply_ok(ctx->reply);
        return;
    }
    reply_error(ctx->reply, error);
}

/* ---- CONFIG RESET: a CONFIG SET of the values in the node's files ---- */

static bool may_reset(struct command_context *ctx)
{
    if (!settings_are_shared(ctx->shard)) {
        reply_error(ctx->reply, "ERR CONFIG RESET needs a cluster member with cluster-shared-settings yes");
        return false;
    }
    for (int i = 2; i < ctx->argc; i++) {
        const struct slice name = ctx->argv[i];
        if (config_is_shareable(name)) continue;
        reply_errorf(ctx->reply,
                     "ERR CONFIG RESET failed: '%.*s' is not one of the directives that "
                     "cluster-shared-settings shares. Use CONFIG SET",
                     (int)(name.len < 128 ? name.len : 128), name.ptr);
        return false;
    }
    return true;
}

void cmd_config_reset(struct command_context *ctx)
{
    uint16_t parts;
    const size_t count = (size_t)ctx->argc - 2;
    if (scatter_parts(ctx, &parts)) {
        cmd_config_set(ctx);
        return;
    }
    if (!may_reset(ctx)) return;
    struct config_text *values = calloc(count, sizeof *values);
    struct slice *words = calloc(2 * count, sizeof *words);
    if (values && words) {
        struct config files;
        settings_copy_configured(ctx->shard, &files);
        for (size_t i = 0; i < count; i++) {
            words[2 * i] = ctx->argv[2 + i];
            config_get_one(&files, words[2 * i], &values[i]);
            words[2 * i + 1] = config_text_slice(&values[i]);
        }
        ask(ctx, words, 2 * count);
        for (size_t i = 0; i < count; i++) config_text_free(&values[i]);
        config_free(&files);
    } else {
        command_out_of_memory(ctx);
    }
    free(values);
    free(words);
}
