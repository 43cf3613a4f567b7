/* What commands have to do with home keys (store/home.h, command/home_keys.h).
 *
 * Routing brings a command to the home (cluster/forward/). Since the home can change until the command has
 * its locks, it is checked again there, and routed anew. A reply that shows home keys waits until that state
 * is committed: see HOLD_COMMIT. */
#ifndef WEFT_SHARD_HOME_ACCESS_H
#define WEFT_SHARD_HOME_ACCESS_H

#include "base/mutant.h"
#include "session/session.h"
#include "shard/shard.h"

enum home_use {
    HOME_NAMED = 1 << 0,      /* it names a home key */
    HOME_MOVING = 1 << 1,     /* ... a key whose pattern is being added or removed */
    HOME_FLUSHED = 1 << 2,    /* it removes all keys of a database */
    HOME_LISTED = 1 << 3,     /* it lists or counts keys, for which a current replica will do */
    HOME_ORDINARY = 1 << 4,   /* it may use other keys */
    HOME_KILLS = 1 << 5,      /* it ends a script, which may be running at the home */
    HOME_CODE = 1 << 6,       /* SCRIPT, FUNCTION or a change of an index; all keys are home keys */
    HOME_PUBLISHES = 1 << 7,  /* PUBLISH or SPUBLISH */
    HOME_SUBSCRIBES = 1 << 8, /* it changes subscriptions, and all keys are home keys */
    HOME_LOADS = 1 << 9,      /* LOAD, which the home runs */
    HOME_CALLS = 1 << 10,     /* it runs a script or function, and all keys are home keys */
};
#define HOME_NEEDED           (HOME_NAMED | HOME_MOVING | HOME_FLUSHED)
#define HOME_USES_DEFINITIONS (HOME_CODE | HOME_CALLS | HOME_FLUSHED | HOME_LISTED)

#define HOME_CANNOT_COMMIT                                                                                   \
    "CLUSTERDOWN The home cannot commit, as too many voters are down, hang or cannot write to disk. The "    \
    "command was not run"

/* SCRIPT and FUNCTION, without the subcommands that concern a running script. */
static inline bool home_is_about_code(const struct command *command)
{
    return command->route == COMMAND_ROUTE_ALL && command->categories & COMMAND_CATEGORY_SCRIPTING;
}

/* May only the home change indexes and functions? `keys` may be NULL. */
static inline bool home_owns_definitions(const struct home_keys *keys)
{
    if (MUTANT(definitions_change_anywhere)) return false;
    return keys && keys->has_all;
}

/* Is the command such a change? */
static inline bool home_changes_definitions(const struct home_keys *keys, const struct command *command)
{
    return command->categories & (COMMAND_CATEGORY_SCRIPTING | COMMAND_CATEGORY_SEARCH) &&
           command->flags & COMMAND_WRITE && home_owns_definitions(keys);
}

/* No key is ordinary, or about to be. `keys` may be NULL. */
static inline bool home_has_everything(const struct home_keys *keys)
{
    return keys && keys->has_all && !keys->has_moving;
}

/* These return a set of enum home_use. `keys` may be NULL. */
unsigned home_use_of_call(const struct home_keys *keys, const struct command *command,
                          const struct slice *argv, int argc);
/* The same for what the session would run now: for EXEC, its transaction and its watches. */
unsigned home_use_of_request(const struct home_keys *keys, const struct session *session,
                             const struct command *command, const struct slice *argv, int argc);
/* command_context.visible for a command on all keys, unless its session narrows that. */
const struct bitmap256 *home_visible(const struct command_context *ctx);
/* Is every key that begins with `prefix` an ordinary key? It may say no although all are. */
bool home_spares_prefix(const struct home_keys *keys, struct slice prefix);
enum home_extent home_extent_of_prefix(const struct home_keys *keys, struct slice prefix);
/* Is it a query of an index that can have only home keys? */
bool home_has_index(const struct shard *shard, const struct home_keys *keys, const struct command *command,
                    const struct slice *argv);
/* Is it a listing or a search command that can meet only home keys, and so needs no partition? `keys` may be
 * NULL. */
bool home_has_all_of(const struct shard *shard, const struct home_keys *keys, const struct command *command,
                     const struct slice *argv);
/* For a command with HOME_LISTED or HOME_FLUSHED. True: it is limited to an index without home keys. */
bool home_is_spared(const struct shard *shard, const struct home_keys *keys, const struct command *command,
                    const struct slice *argv);

/* The generation of this node's copy of the home keys, or 0 if replica reads may not use that. The shard's
 * patterns can be ahead of the copy's, or behind. */
static inline uint64_t home_readable_generation(const struct command_context *ctx)
{
    const struct home_replica *replica = &home_store_in(ctx->partitions)->replica;
    const uint64_t generation = atomic_load(&replica->generation); /* first: a switch changes it second */
    const bool is_readable = ctx->home_keys && atomic_load(&replica->is_readable) &&
                             atomic_load(&replica->patterns_digest) == ctx->home_keys->digest;
    return is_readable ? generation : 0;
}

struct home_access {
    const struct store_peers *peers; /* of the environment, before */
    int64_t now_ms;                  /* likewise */
    bool is_open;
    bool is_replica_read;
};
/* Before the handler, with its partitions held. Returns the error if the command must not run. Otherwise
 * home_access_end() follows, which raises *shown to what the reply shows. `session` may be NULL. */
const char *home_access_begin(struct command_context *ctx, const struct session *session,
                              struct home_access *access);
void home_access_end(struct command_context *ctx, const struct home_access *access, struct watermark *shown);
/* May a reply be sent that shows a term of this node, which has opened another one since? */
bool home_past_term_holds(const struct home_store *store, struct watermark shown);
/* An operation gets its entry when it ends. This covers the one that has served a blocked client. */
struct watermark home_shown_by_now(struct partition *const *partitions, struct watermark shown);
/* Makes *shown cover `more` too, which may be of another term. */
void home_shown_raise(const struct home_store *store, struct watermark *shown, struct watermark more);

#endif
