/* See home_access.h. */
#include "shard/home_access.h"

#include "command/exec_conditions.h"
#include "session/relay.h"
#include "shard/execute.h"
#include "shard/service.h"
#include "shard/shown.h"
#include "types/hash.h"

static unsigned use_of_key(const struct home_keys *keys, struct slice name)
{
    const enum key_class class = home_keys_classify(keys, name);
    if (class == KEY_ORDINARY) return HOME_ORDINARY;
    return class == KEY_AT_HOME ? HOME_NAMED : HOME_MOVING;
}

static unsigned use_of_keys(const struct home_keys *keys, const struct command *command,
                            const struct slice *argv, int argc)
{
    struct command_keys named;
    command_keys(command, argv, (size_t)argc, &named);
    unsigned use = named.unnamed ? HOME_ORDINARY : 0;
    for (const struct command_key_range *range = named.range; range < named.range + named.range_count;
         range++)
        for (uint32_t k = 0; k < range->count; k++)
            use |= use_of_key(keys, argv[range->first + k * range->step]);
    return use;
}

unsigned home_use_of_call(const struct home_keys *keys, const struct command *command,
                          const struct slice *argv, int argc)
{
    if (!keys) return 0;
    if (UNLIKELY(command->flags & COMMAND_PUBSUB) && command->flags & COMMAND_SUBSCRIBER)
        return keys->has_all ? HOME_SUBSCRIBES : 0;
    switch ((enum command_route)command->route) {
    case COMMAND_ROUTE_KEY: return command->key_first < argc ? use_of_key(keys, argv[command->key_first]) : 0;
    case COMMAND_ROUTE_KEYS: return use_of_keys(keys, command, argv, argc);
    case COMMAND_ROUTE_SCRIPT:
        return use_of_keys(keys, command, argv, argc) | (keys->has_all ? HOME_NAMED | HOME_CALLS : 0);
    case COMMAND_ROUTE_CHANNEL: return HOME_PUBLISHES;
    case COMMAND_ROUTE_SCAN: return HOME_LISTED | HOME_ORDINARY;
    case COMMAND_ROUTE_ALL:
        const unsigned defines = home_changes_definitions(keys, command) ? HOME_CODE | HOME_NAMED : 0;
        if (home_is_about_code(command) && home_has_everything(keys)) return HOME_CODE | defines;
        if (!command_spans_keyspace(command, argv, argc)) return defines;
        if (!(command->flags & COMMAND_WRITE)) return HOME_LISTED | HOME_ORDINARY;
        return HOME_FLUSHED | HOME_ORDINARY | (keys->has_moving ? HOME_MOVING : 0) | defines;
    case COMMAND_ROUTE_SCATTER:
        return command->container && strcmp(command->container->name, "load") == 0 ? HOME_LOADS : 0;
    default:
        return command->handler == cmd_script_kill || command->handler == cmd_function_kill ? HOME_KILLS : 0;
    }
}

unsigned home_use_of_request(const struct home_keys *keys, const struct session *session,
                             const struct command *command, const struct slice *argv, int argc)
{
    unsigned use = 0;
    if (!keys || !session->in_multi) return home_use_of_call(keys, command, argv, argc);
    if (!(command->flags & COMMAND_RUNS_QUEUE) || session->multi.dirty) return 0;
    for (uint32_t i = 0; i < session->multi.count; i++) {
        const struct session_queued *queued = &session->multi.items[i];
        use |= home_use_of_call(keys, queued->command, queued->argv, queued->argc);
    }
    for (uint32_t i = session->watch_void; i < session->watch_count; i++)
        if (session->watches[i].partition->has_one_writer) use |= HOME_NAMED;
    if (session->multi.is_decided) return use;
    EXEC_EACH_CONDITION(each, argv, argc) use |= use_of_key(keys, each.argv[1]);
    return use;
}

/* Placement does not apply to home keys. */
const struct bitmap256 *home_visible(const struct command_context *ctx)
{
    static const struct bitmap256 all = {{UINT64_MAX, UINT64_MAX, UINT64_MAX, UINT64_MAX}};
    return home_has_all_of(ctx->shard, ctx->home_keys, ctx->command, ctx->argv) ? &all : ctx->served;
}

/* The home's own keys include uncommitted ones, so a listing there is a read like any other. A script on
 * ordinary keys is not routed again if the home changes, and must not fail then, unless it searches nothing
 * but home keys. */
static bool lists_at_home(const struct command_context *ctx, unsigned use)
{
    if (!(use & HOME_LISTED)) return false;
    if (ctx->in_script && home_has_index(ctx->shard, ctx->home_keys, ctx->command, ctx->argv)) return true;
    return shard_has_mode(ctx->shard, SHARD_IS_HOME) && (!ctx->in_script || ctx->home_keys->has_all);
}

bool home_spares_prefix(const struct home_keys *keys, struct slice prefix)
{
    for (unsigned i = 0; keys && i < keys->count; i++) {
        const struct home_pattern *pattern = &keys->patterns[i];
        const size_t len = prefix.len < pattern->literal_len ? prefix.len : pattern->literal_len;
        if (!len || memcmp(prefix.ptr, pattern->text.ptr, len) == 0) return false;
    }
    return true;
}

enum home_extent home_extent_of_prefix(const struct home_keys *keys, struct slice prefix)
{
    if (home_spares_prefix(keys, prefix)) return HOME_HAS_NONE;
    for (unsigned i = 0; !keys->has_moving && i < keys->count; i++) {
        const struct home_pattern *pattern = &keys->patterns[i];
        if (pattern->is_prefix && prefix.len >= pattern->literal_len &&
            memcmp(prefix.ptr, pattern->text.ptr, pattern->literal_len) == 0)
            return HOME_HAS_ALL;
    }
    return HOME_MAY_HAVE_SOME;
}

static enum home_extent extent_of_index(const struct shard *shard, const struct home_keys *keys,
                                        struct slice name)
{
    if (keys->has_all) return keys->has_moving ? HOME_MAY_HAVE_SOME : HOME_HAS_ALL;
    for (const struct service *const *at = shard_node(shard)->services; *at; at++)
        if ((*at)->home_extent) return (*at)->home_extent(shard, keys, name);
    return HOME_MAY_HAVE_SOME;
}

bool home_is_spared(const struct shard *shard, const struct home_keys *keys, const struct command *command,
                    const struct slice *argv)
{
    return command->categories & COMMAND_CATEGORY_SEARCH &&
           extent_of_index(shard, keys, argv[1]) == HOME_HAS_NONE;
}

bool home_has_index(const struct shard *shard, const struct home_keys *keys, const struct command *command,
                    const struct slice *argv)
{
    return command->flags & COMMAND_SEARCHES && extent_of_index(shard, keys, argv[1]) == HOME_HAS_ALL;
}

bool home_has_all_of(const struct shard *shard, const struct home_keys *keys, const struct command *command,
                     const struct slice *argv)
{
    return keys && (command_lists_keys(command) || command->categories & COMMAND_CATEGORY_SEARCH) &&
           (home_has_everything(keys) || home_has_index(shard, keys, command, argv));
}

static const char *refusal(const struct command_context *ctx, unsigned use)
{
    if (use & HOME_MOVING)
        return "TRYAGAIN The key is being moved, because cluster-home-keys has changed. The command was not "
               "run";
    if (ctx->in_script)
        return "ERR The script uses a home key, but does not run at the home. Pass a home key in KEYS";
    return "TRYAGAIN This node has just ceased to be the home. The command was not run";
}

/* An operation that was admitted before the term began to close goes on, as its siblings stay writable. */
static bool has_writable_siblings(const struct command_context *ctx, const struct session *session)
{
    const struct home_store *store = home_store_in(ctx->partitions);
    struct bitmap256 used = {0};
    if (LIKELY(atomic_load(&store->is_open))) return true;
    if (!atomic_load(&store->writer_term)) return false;
    dispatch_partitions(ctx->shard, session, ctx->command, ctx->argv, ctx->argc, &used);
    for (int p = bitmap_next(&used, 0); p >= 0; p = bitmap_next(&used, (unsigned)p + 1))
        if (store->partitions[p].is_replica) return false;
    return true;
}

/* The key itself, or one of its fields. */
static bool has_expired(const struct command_context *ctx, int index)
{
    struct entry entry;
    if (!shown_peek_home_key(ctx, ctx->argv[index], &entry)) return false;
    const int64_t expiry_ms = item_deadline(entry.item);
    return (expiry_ms != ITEM_NO_DEADLINE && expiry_ms < ctx->now_ms) ||
           (item_type(entry.item) == ITEM_HASH && hash_earliest_ms(&entry.value) < ctx->now_ms);
}

/* For a home that cannot commit. An expiry needs a commit too, or a later home with a slower clock could
 * bring the key back. Routing refuses all but single reads; anything else has begun earlier, and must go
 * on. */
static bool read_needs_commit(const struct command_context *ctx)
{
    const uint64_t stuck_index = atomic_load(&home_store_in(ctx->partitions)->stuck_index);
    if (LIKELY(!stuck_index) || !(ctx->command->flags & COMMAND_READONLY) || ctx->in_multi ||
        ctx->in_script || ctx->resumes)
        return false;
    if (shown_home_index(ctx) > stuck_index) return true;
    struct command_keys keys;
    command_keys(ctx->command, ctx->argv, (size_t)ctx->argc, &keys);
    for (const struct command_key_range *range = keys.range; range < keys.range + keys.range_count; range++)
        for (uint32_t k = 0; k < range->count; k++)
            if (has_expired(ctx, (int)(range->first + k * range->step))) return true;
    return false;
}

static void hold_replica_reply(const struct command_context *ctx)
{
    const struct home_replica *replica = &home_store_in(ctx->partitions)->replica;
    const uint64_t index = shown_replica_index(ctx);
    if (LIKELY(index <= atomic_load(&replica->committed))) return;
    struct watermark *shown = holds_add(&ctx->session->holds, HOLD_REPLICA_COMMIT);
    if (!shown->index) shown->term = ctx->session->relay->replica_generation;
    if (index > shown->index) shown->index = index;
}

const char *home_access_begin(struct command_context *ctx, const struct session *session,
                              struct home_access *access)
{
    unsigned use = home_use_of_call(ctx->home_keys, ctx->command, ctx->argv, ctx->argc);
    if (session && session->in_multi && ctx->command->flags & COMMAND_UNQUEUED)
        use = 0; /* WATCH will refuse */
    if (session && session->spares_home && use & HOME_FLUSHED) use = 0;
    if (session && relay_answers(session)->were_asked) use = 0; /* the holders have used the keys */
    if (UNLIKELY(use & (HOME_LISTED | HOME_FLUSHED)) &&
        home_is_spared(ctx->shard, ctx->home_keys, ctx->command, ctx->argv))
        use = 0;
    if (lists_at_home(ctx, use)) use |= HOME_NAMED;
    *access =
        (struct home_access){.peers = ctx->env->peers, .now_ms = ctx->now_ms, .is_open = use & HOME_NEEDED};
    if (!access->is_open) return NULL;
    access->is_replica_read = session && session->relay && session->relay->replica_generation;
    if (access->is_replica_read)
        hold_replica_reply(ctx);
    else if (use & HOME_MOVING || !has_writable_siblings(ctx, session))
        return refusal(ctx, use);
    if (read_needs_commit(ctx)) return HOME_CANNOT_COMMIT;
    ctx->uses_home = true;
    ctx->env->home_only_event_classes = ~ctx->env->event_classes; /* other nodes may want them */
    ctx->env->event_classes = UINT32_MAX;
    if (use & HOME_ORDINARY) return NULL;
    ctx->env->peers = NULL; /* handlers then act as on a standalone server */
    /* The time of a long operation stands still. For other keys it has to keep up with their timestamps. */
    if (ctx->in_script || ctx->in_multi) ctx->env->now_ms = ctx->now_ms = shard_now_us(ctx->shard) / 1000;
    return NULL;
}

void home_access_end(struct command_context *ctx, const struct home_access *access, struct watermark *shown)
{
    if (!access->is_open) return;
    const struct home_store *store = home_store_in(ctx->partitions);
    ctx->env->peers = access->peers;
    if (ctx->in_script || ctx->in_multi) ctx->env->now_ms = ctx->now_ms = access->now_ms;
    ctx->env->event_classes = ~ctx->env->home_only_event_classes;
    ctx->env->home_only_event_classes = 0;
    ctx->uses_home = false;
    if (!ctx->waits && !access->is_replica_read)
        home_shown_raise(store, shown,
                         (struct watermark){atomic_load(&store->newest_term), shown_home_index(ctx)});
}

bool home_past_term_holds(const struct home_store *store, struct watermark shown)
{
    return shown.term > atomic_load(&store->failed_term) && shown.index != UINT64_MAX;
}

struct watermark home_shown_by_now(struct partition *const *partitions, struct watermark shown)
{
    /* The index of a later term does no harm: a past term is judged as a whole. */
    if (shown.term) shown.index = atomic_load(&home_store_in(partitions)->newest_index);
    return shown;
}

void home_shown_raise(const struct home_store *store, struct watermark *shown, struct watermark more)
{
    DCHECK(more.term);
    if (LIKELY(!shown->term || shown->term == more.term)) {
        if (!shown->term || more.index > shown->index) *shown = more;
        return;
    }
    const struct watermark older = shown->term < more.term ? *shown : more;
    if (more.term > shown->term) *shown = more;
    if (!home_past_term_holds(store, older)) shown->index = UINT64_MAX;
}
