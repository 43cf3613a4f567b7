/* The command MIGRATE, and the service that cleans up after it. See migrate.h. */
#include "shard/migrate/internal.h"

#include <stdlib.h>

#include "shard/execute.h"
#include "shard/take.h"
#include "resp/reply_move.h"
#include "shard/headroom.h"
#include "store/rdb/rdb_entry.h"

#define DEFAULT_TIMEOUT_MS 1000
#define TIMEOUT_MS_MAX     (INT64_MAX / 4000)
#define RETRY_US           1000 /* until a busy partition is tried again */

enum { ARG_HOST = 1, ARG_PORT, ARG_KEY, ARG_DB, ARG_TIMEOUT, ARG_OPTIONS };

/* ---- arguments ---- */

struct options {
    bool copies, replaces;
    int first_key, key_count;
    int first_credential, credential_count;
    int64_t db, timeout_ms;
};

static bool parse_options(struct command_context *ctx, struct options *options)
{
    *options = (struct options){.first_key = ARG_KEY, .key_count = 1};
    for (int i = ARG_OPTIONS; i < ctx->argc; i++) {
        const int credentials = command_arg_is(ctx, i, "AUTH") ? 1 : command_arg_is(ctx, i, "AUTH2") ? 2 : 0;
        if (command_arg_is(ctx, i, "COPY")) {
            options->copies = true;
        } else if (command_arg_is(ctx, i, "REPLACE")) {
            options->replaces = true;
        } else if (credentials && i + credentials < ctx->argc) {
            options->first_credential = i + 1;
            options->credential_count = credentials;
            i += credentials;
        } else if (!command_arg_is(ctx, i, "KEYS")) {
            command_error_syntax(ctx);
            return false;
        } else if (ctx->argv[ARG_KEY].len) {
            reply_error(
                ctx->reply,
                "ERR When using MIGRATE KEYS option, the key argument must be set to the empty string");
            return false;
        } else {
            options->first_key = i + 1;
            options->key_count = ctx->argc - i - 1;
            break;
        }
    }
    if (!command_arg_int(ctx, ARG_TIMEOUT, &options->timeout_ms)) return false;
    if (options->timeout_ms <= 0) options->timeout_ms = DEFAULT_TIMEOUT_MS;
    if (options->timeout_ms > TIMEOUT_MS_MAX) options->timeout_ms = TIMEOUT_MS_MAX;
    return command_arg_int(ctx, ARG_DB, &options->db);
}

/* ---- step 1: serialize and watch ---- */

static void write_handshake(const struct command_context *ctx, const struct options *options,
                            struct migrate_request *request)
{
    struct reply *out = &request->handshake;
    if (options->credential_count) {
        reply_array(out, 1 + (uint64_t)options->credential_count);
        reply_bulk_text(out, "AUTH");
        for (int i = 0; i < options->credential_count; i++)
            reply_bulk_slice(out, ctx->argv[options->first_credential + i]);
    }
    reply_array(out, 2);
    reply_bulk_text(out, "SELECT");
    reply_bulk_i64(out, options->db);
    request->handshake_count = options->credential_count ? 2 : 1;
}

/* False: no memory. */
static bool write_restore(const struct command_context *ctx, const struct options *options,
                          const struct entry *entry, struct migrate_key *key, struct reply *out)
{
    size_t len;
    char *payload = rdb_object_dump_as(entry, true, &len);
    if (!payload) return false;
    if (item_type(entry->item) == ITEM_STREAM) sha1(payload, len, key->digest);
    int64_t ttl_ms = 0;
    if (key->deadline_ms != ITEM_NO_DEADLINE)
        ttl_ms = key->deadline_ms > ctx->now_ms ? key->deadline_ms - ctx->now_ms : 1;
    reply_array(out, options->replaces ? 5 : 4);
    reply_bulk_text(out, ctx->config->cluster_enabled ? "RESTORE-ASKING" : "RESTORE");
    reply_bulk_slice(out, key->key.name);
    reply_bulk_i64(out, ttl_ms);
    reply_bulk_moved(out, payload, len);
    if (options->replaces) reply_bulk_text(out, "REPLACE");
    free(payload);
    return !out->failed;
}

/* False: no memory. */
static bool watch(struct migrate_key *key)
{
    const struct key *k = &key->key;
    if (!follow_watch(&key->partition->follows, k->name, k->hash, k->db)) return false;
    follow_see(key->partition->follows, k->name, k->hash, k->db, false);
    key->version = follow_version(key->partition->follows, k->name, k->hash, k->db);
    return true;
}

/* False: no memory. */
static bool collect_keys(const struct command_context *ctx, const struct options *options,
                         struct migration *migration, struct reply *restores)
{
    for (int i = options->first_key; i < options->first_key + options->key_count; i++) {
        struct entry entry;
        if (!command_open_read(ctx, i, &entry)) continue;
        struct migrate_key *key = &migration->keys[migration->key_count++];
        *key = (struct migrate_key){
            .key = entry.key, .partition = entry.partition, .deadline_ms = item_deadline(entry.item)};
        key->key.name = migration->argv[i];
        if (!write_restore(ctx, options, &entry, key, restores) || (!options->copies && !watch(key)))
            return false;
    }
    return true;
}

/* Errors go to ctx->reply. */
static void start(struct command_context *ctx, struct migration *migration)
{
    struct options options;
    if (!parse_options(ctx, &options)) return;
    if (!dispatch_is_served(ctx->shard, ctx->command, ctx->argv, ctx->argc)) {
        reply_error(ctx->reply, "TRYAGAIN The key has just moved to another node. Nothing was written");
        return;
    }
    if (!headroom_admit(ctx)) return;
    struct migrate_request request = {.host = ctx->argv[ARG_HOST], .timeout_ms = options.timeout_ms};
    if (!number_parse_i64(ctx->argv[ARG_PORT].ptr, ctx->argv[ARG_PORT].len, &request.port)) request.port = 0;
    reply_init(&request.handshake, 2);
    reply_init(&request.restores, 2);
    write_handshake(ctx, &options, &request);
    if (request.handshake.failed || !collect_keys(ctx, &options, migration, &request.restores))
        command_out_of_memory(ctx);
    else if (migration->key_count)
        migrate_link_start(ctx->shard, migration, &request);
    reply_free(&request.handshake);
    reply_free(&request.restores);
}

void migrate_begin(struct command_context *ctx)
{
    struct migrate_shard *own = migrate_state(ctx->shard);
    const size_t keys_max = ctx->argc > ARG_OPTIONS ? (size_t)(ctx->argc - ARG_OPTIONS) : 1;
    uint64_t bytes;
    struct migration *migration = calloc(1, sizeof *migration + keys_max * sizeof migration->keys[0]);
    if (migration) migration->argv = session_copy_arguments(ctx->argv, ctx->argc, &bytes);
    if (!migration || !migration->argv) {
        free(migration);
        return;
    }
    reply_init(&migration->error, 2);
    migration->session = ctx->session;
    migration->next = own->migrations;
    own->migrations = ctx->session->migration = migration;
    service_set_active(ctx->shard, &migrate_service, true);
    struct reply *client_reply = ctx->reply;
    ctx->reply = &migration->error;
    start(ctx, migration);
    ctx->reply = client_reply;
}

bool migrate_is_sending(const struct session *session)
{
    return session->migration && session->migration->link;
}

/* ---- step 3: delete ---- */

/* A watch does not see changes to consumer groups. Without memory the stream counts as changed. */
static bool is_same_stream(const struct entry *entry, const struct migrate_key *key)
{
    uint8_t digest[SHA1_BYTES];
    size_t len;
    char *payload = rdb_object_dump_as(entry, true, &len);
    if (!payload) return false;
    sha1(payload, len, digest);
    free(payload);
    return memcmp(digest, key->digest, sizeof digest) == 0;
}

/* Expiry is no change: the target's copy expires, too. */
static bool has_changed(const struct command_context *ctx, const struct migrate_key *key)
{
    struct entry entry;
    if (!entry_find(&entry, key->partition, &key->key))
        return key->deadline_ms == ITEM_NO_DEADLINE || key->deadline_ms > ctx->now_ms;
    if (follow_version(key->partition->follows, key->key.name, key->key.hash, key->key.db) != key->version)
        return true;
    return item_type(entry.item) == ITEM_STREAM && !is_same_stream(&entry, key);
}

static void unwatch(struct migrate_key *key)
{
    follow_unwatch(&key->partition->follows, key->key.name, key->key.hash, key->key.db);
    key->version = 0;
}

/* Returns the number of keys that stay because they have changed. All are checked before one is deleted,
 * since a key may be named twice. */
static uint32_t delete_accepted(const struct command_context *ctx, struct migration *migration)
{
    struct migrate_key *const end = migration->keys + migration->key_count;
    uint32_t changed = 0;
    for (struct migrate_key *key = migration->keys; key < end; key++) {
        if (!key->version || !key->is_accepted || !has_changed(ctx, key)) continue;
        key->is_accepted = false;
        changed++;
    }
    for (struct migrate_key *key = migration->keys; key < end; key++) {
        struct entry entry;
        if (!key->version) continue; /* COPY */
        unwatch(key);
        if (!key->is_accepted || !entry_find(&entry, key->partition, &key->key)) continue;
        /* RECORD_DELETED would leave a tombstone, which beats an earlier SET that a peer has yet to send. */
        CHECK(mutate_key_delete(&entry, RECORD_OVERWRITTEN) == VALUE_OK);
        entry_notify(&entry, CONFIG_EVENT_GENERIC, "del");
    }
    return changed;
}

void cmd_migrate(struct command_context *ctx)
{
    if (ctx->in_multi || ctx->obeys) {
        reply_error(ctx->reply,
                    "ERR MIGRATE is not allowed in a transaction or a script, where it would block "
                    "other clients until the target answers");
        return;
    }
    struct migration *migration = ctx->session->migration;
    const uint32_t changed = migration ? delete_accepted(ctx, migration) : 0;
    if (!migration || migration->error.failed)
        command_out_of_memory(ctx);
    else if (reply_len(&migration->error)) /* without the type byte and the line end */
        reply_error_bytes(ctx->reply, migration->error.begin + 1, reply_len(&migration->error) - 3);
    else if (changed)
        reply_errorf(
            ctx->reply,
            "ERR %u of the keys changed during MIGRATE and stayed here. The target has their earlier "
            "values: repeat the command with REPLACE",
            changed);
    else
        reply_status(ctx->reply, migration->key_count ? "OK" : "NOKEY");
}

/* ---- cleaning up ---- */

void migrate_end(struct session *session)
{
    struct migration *migration = session->migration;
    if (!migration) return;
    session->migration = NULL;
    migration->session = NULL;
    if (migration->link) migrate_link_close(session->shard, migration->link);
}

/* Only a migration whose handler has not run still has watches. False: a partition is busy. */
static bool drop_watches(struct shard *shard, struct migration *migration)
{
    for (; migration->key_count; migration->key_count--) {
        struct migrate_key *key = &migration->keys[migration->key_count - 1];
        if (!key->version) continue;
        if (!take_try(shard, key->partition)) return false;
        unwatch(key);
        take_leave(shard, key->partition);
    }
    return true;
}

static void destroy(struct migration **place)
{
    struct migration *migration = *place;
    *place = migration->next;
    reply_free(&migration->error);
    free(migration->argv);
    free(migration);
}

static bool is_in_use(const struct shard *shard)
{
    return migrate_state(shard)->migrations || migrate_state(shard)->links;
}

static void collect_ended(struct shard *shard)
{
    for (struct migration **place = &migrate_state(shard)->migrations; *place;) {
        if (!(*place)->session && drop_watches(shard, *place))
            destroy(place);
        else
            place = &(*place)->next;
    }
    if (!is_in_use(shard)) service_set_active(shard, &migrate_service, false);
}

static int64_t due_us(const struct shard *shard)
{
    const int64_t links_us = migrate_links_due_us(shard);
    const int64_t retry_us = shard_monotonic_us(shard) + RETRY_US;
    for (const struct migration *migration = migrate_state(shard)->migrations; migration;
         migration = migration->next)
        if (!migration->session && retry_us < links_us) return retry_us;
    return links_us;
}

static void stop(struct shard *shard)
{
    migrate_links_free(shard);
    while (migrate_state(shard)->migrations) destroy(&migrate_state(shard)->migrations);
}

const struct service migrate_service = {
    .state_bytes = sizeof(struct migrate_shard),
    .stop = stop,
    .delays_stop = is_in_use,
    .due_us = due_us,
    .complete = migrate_links_complete,
    .before_commands = migrate_links_expire,
    .after_commands = collect_ended,
};
