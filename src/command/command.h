/* command: what a command handler sees of the world, and the helpers that every family uses.
 *
 * A handler reads ctx->argv, looks keys up, calls mutators (store/mutate/) and writes exactly one reply to
 * ctx->reply. It never suspends, never does I/O, never looks at a session. When it runs, every partition of
 * its keys is held by the actor that runs it (shard/take.h). So a handler is plain single-threaded Redis
 * code.
 *
 * Rules
 *  1. Bad input gets Redis's exact error text and leaves everything as it was: validate all arguments and
 *     types first, reserve (mutators do), then change.
 *  2. VALUE_NO_MEMORY from a mutator: reply with command_out_of_memory(ctx). Everything is as it was then: a
 *     command that sets several elements or keys one by one reserves memory for all of them first
 *     (command_reserve, mutate_reserve_*), and ends with mutate_release. Commands that take elements out
 *     never fail. Tests: store_memory_test.c, store_atomic_test.c.
 *  3. Deadlines are absolute milliseconds; the time is ctx->now_ms, never a clock.
 *  4. argv slices point into the request; they live until the handler returns.
 *
 * Tests: test/unit/command/command_*_test.c and the differential test against a real Redis.
 */
#ifndef WEFT_COMMAND_COMMAND_H
#define WEFT_COMMAND_COMMAND_H

#include "base/bitmap.h"
#include "base/number.h"
#include "base/slice.h"
#include "base/version.h"
#include "command/home_keys.h"
#include "command/table.h"
#include "config/config.h"
#include "resp/reply.h"
#include "store/event.h"
#include "store/home.h"
#include "store/mutate/mutate.h"

/* The Redis that clients shall take us for. */
#define COMMAND_REDIS_VERSION  "8.4.0"
#define COMMAND_SEARCH_VERSION 80400 /* of its search module */

struct command_context;
struct key_window;
struct session; /* session/session.h */
struct shard;   /* shard/shard.h; handlers of routes "session" and "scatter" only */

/* What a command waits for that has nothing to answer yet. `first`, `count`, `target` are indices in argv. */
struct command_wait {
    int first, count;     /* the keys, side by side; any of them ends it */
    int target;           /* a key that changes, too, when the client is served (BLMOVE); 0: none */
    int group;            /* XREADGROUP: clients compete for entries only within this group; else 0 */
    uint64_t least;       /* BLMOVEM EXACTLY: the elements that a key has to have; else 0 */
    enum item_type type;  /* what a key has to hold, */
    bool serves_absence;  /* or it may just be gone (XREADGROUP) */
    int64_t timeout_ms;   /* 0: none */
    const char *too_late; /* the answer then, as RESP; NULL: a null array */
    void *state;          /* malloc'ed, for the next time (what XREAD's "$" was); or NULL */
    uint32_t image;       /* that has to be written; 0: none */
    int64_t peers;        /* so many have to have what the session has changed (WAIT) */
    uint64_t offset;      /* ... followers: all before this (replication/primary/followers.h) */
    bool counts_wals;     /* WAITAOF: only copies in a synced WAL count */
    bool needs_wal;       /* ... and this node's has to be one */
    uint64_t epoch;       /* ... which it is when it is durable up to this */
    uint64_t position;    /* ... as a member's is with this node's frames up to this (cluster/cluster.h) */
    uint32_t seen; /* `state` has so many entries of a token (cluster/causal/token.h): all has to be here */
};

/* How many blocked clients of one consumer group could be served. Counting may stop at `most`. */
struct command_stock {
    uint64_t most, count;
};

struct command_context {
    const struct slice *argv; /* argv[0] is the command's name */
    int argc;
    uint8_t db;
    bool in_multi; /* inside EXEC, or a script */
    bool in_script;
    bool obeys; /* it has run elsewhere, and has to do the same here: a master's, an append-only file's */
    bool obeys_valkey; /* ... and that was Valkey, where some commands of modules mean other things */
    const struct command *command; /* of a container: the subcommand's row */
    struct reply *reply;           /* reply->resp is the client's protocol version */
    struct store_env *env;
    const struct config *config;
    int64_t now_ms;
    struct partition *const *partitions; /* store/keyspace.h; touch those of your keys only */
    struct session *session;
    struct shard *shard;
    /* Below maxmemory, with the command's own claim; INT64_MAX: no bound. May be NULL. See room.h. */
    int64_t (*free_bytes)(const struct command_context *ctx);
    /* Route "key": the key at the first key position, prepared by the executor (hash computed, caches warm).
     */
    struct key key;
    struct partition *partition;
    struct key_window *window; /* route "keys": key_window.h; or NULL */
    struct command_wait wait;
    bool waits; /* command_wait() was called; who ran the handler looks and clears it */
    /* The command runs again, for a client that waits: what it had said, and the partitions held now. */
    const struct command_wait *resumes;
    const struct bitmap256 *held;      /* also of a search command that does not hold all */
    const struct follow_place *places; /* those of a client that pops, one for each key; else NULL */
    struct command_stock *stock; /* not NULL: the XREADGROUP that runs again only counts, and waits on */
    uint16_t scan_partitions;    /* route "scan": how many, from the cursor's on, may be walked */
    /* The partitions that this node serves; NULL: all. No command may use another (command_serves()). */
    const struct bitmap256 *served;
    const struct bitmap256 *local; /* those of `served` that have no better holder; NULL with it */
    /* A member with cluster-enabled announces changes only in those of which it is the primary. Else NULL. */
    const struct bitmap256 *primary;
    const struct bitmap256 *unrouted; /* plain requests for these need no routing; NULL: all */
    /* Routes "all" and "scan": those that the command covers, none outside `served`; NULL: all. */
    const struct bitmap256 *visible;
    const struct home_keys *home_keys; /* NULL: there are none */
    bool uses_home;                    /* the command may use home keys (shard/home_access.h) */
    bool hides_home;                   /* they are not listed, as some may never have been committed */
};

static inline bool command_sees(const struct command_context *ctx, unsigned partition)
{
    return !ctx->visible || bitmap_has(ctx->visible, partition);
}

/* FT.DROPINDEX with DD. */
bool command_drops_documents(const struct command *command, const struct slice *argv, int argc);

/* Does it read or change keys in all partitions? */
static inline bool command_spans_keyspace(const struct command *command, const struct slice *argv, int argc)
{
    if (LIKELY(command->route != COMMAND_ROUTE_ALL)) return command->route == COMMAND_ROUTE_SCAN;
    return command->categories & COMMAND_CATEGORY_KEYSPACE || command->flags & COMMAND_SEARCHES ||
           command_drops_documents(command, argv, argc);
}

/* KEYS, SCAN, DBSIZE, RANDOMKEY and searches. */
static inline bool command_lists_keys(const struct command *command)
{
    if (command->flags & COMMAND_SEARCHES) return true;
    return (command->route == COMMAND_ROUTE_ALL || command->route == COMMAND_ROUTE_SCAN) &&
           command->categories & COMMAND_CATEGORY_KEYSPACE && !(command->flags & COMMAND_WRITE);
}

/* Does a command on all keys cover this partition? Where several nodes share such a command, the one with
 * HOME_PARTITION covers all home keys. */
static inline bool command_covers(const struct command_context *ctx, const struct partition *partition)
{
    if (!partition->has_one_writer) return command_sees(ctx, partition->id);
    return command_sees(ctx, HOME_PARTITION) && !(ctx->hides_home && command_lists_keys(ctx->command));
}

/* Opens the first partition from this index on that a command on all keys covers. NULL: there is none. */
struct partition *command_next_partition(const struct command_context *ctx, unsigned index);
#define COMMAND_EACH_PARTITION(each, ctx)                                                                    \
    for (struct partition * (each) = command_next_partition(ctx, 0); (each);                                 \
         (each) = command_next_partition(ctx, (each)->index + 1U))
uint64_t command_count_keys(const struct command_context *ctx, uint8_t db); /* in those partitions */
/* Does a command that changes all keys change those of this partition? */
bool command_changes(const struct command_context *ctx, const struct partition *partition);

/* ---- keys ---- */
/* Does its slot alone decide where a key is stored, and which nodes serve it? */
static inline bool command_goes_by_slot(const struct command_context *ctx, struct slice name)
{
    return LIKELY(home_keys_classify(ctx->home_keys, name) == KEY_ORDINARY);
}
/* The partition that has a key. This needs no lock; command_partition() also opens it. */
static inline struct partition *command_find_partition(const struct command_context *ctx, struct slice name)
{
    const bool is_at_home = home_keys_classify(ctx->home_keys, name) == KEY_AT_HOME;
    struct partition *partition = ctx->partitions[partition_of_key(name)];
    return is_at_home ? partition->sibling : partition;
}
/* Prepares argv[index] (or any name) as a key of the context's database. */
struct key command_key(const struct command_context *ctx, struct slice name);
struct partition *command_partition(const struct command_context *ctx, const struct key *key);
/* Both for argv[index], which has to be in a partition that is held. */
struct partition *command_locate(const struct command_context *ctx, int index, struct key *key);
/* Opens the key at argv[index]; the route-"key" key is not hashed twice. Counts no hit or miss. */
bool command_open(const struct command_context *ctx, int index, struct entry *entry);
bool command_open_in_db(const struct command_context *ctx, struct slice name, uint8_t db,
                        struct entry *entry);
/* Opens for reading and counts keyspace hit or miss. */
bool command_open_read(const struct command_context *ctx, int index, struct entry *entry);
/* As command_open(_read), and the type must match when the key exists. False after the WRONGTYPE error was
 * replied. (entry->item == NULL: absent.) */
bool command_open_typed(struct command_context *ctx, int index, enum item_type type, struct entry *entry);
bool command_open_read_typed(struct command_context *ctx, int index, enum item_type type,
                             struct entry *entry);

/* Before `count` (more than one) elements are set in a collection, from argv[first] to the last argument:
 * they will all fit. False: replied that memory ran out; nothing has changed. mutate_release(ctx->env) ends
 * it. */
bool command_reserve(struct command_context *ctx, struct entry *entry, int first, int count);

/* Does nothing follow in this unit that could look at the command's keys? Not inside EXEC, a script, or for a
 * client that waited. */
static inline bool command_ends_unit(const struct command_context *ctx)
{
    return !ctx->in_multi && !ctx->resumes;
}

/* What the command, one with COMMAND_COPIES that is about to run, would copy for long (store/mutate/carry.h),
 * or NULL. */
struct carry *command_carry(const struct command_context *ctx);

/* ---- arguments: each replies the error itself and returns false ---- */
bool command_arg_int(struct command_context *ctx, int index,
                     int64_t *out); /* "value is not an integer or out of range" */
bool command_arg_int_error(struct command_context *ctx, int index, int64_t *out, const char *error);
/* Within [min, max], else `error` or, when NULL, Redis's "value is out of range, must be …" texts. */
bool command_arg_range(struct command_context *ctx, int index, int64_t min, int64_t max, int64_t *out,
                       const char *error);
bool command_arg_double(struct command_context *ctx, int index, double *out,
                        const char *error); /* NULL: "value is not a valid float" */
/* value + delta as INCRBYFLOAT and HINCRBYFLOAT write it. False: replied that it is no number. */
struct command_sum {
    size_t len;
    char text[NUMBER_LONG_DOUBLE_MAX];
};
bool command_add_float(struct command_context *ctx, long double value, long double delta,
                       struct command_sum *sum);
/* A SCAN cursor as C's strtoull() takes it: blanks, a sign and leading zeros are fine, a NUL ends it, and
 * what is negative wraps around. Only plain negative numbers down to INT64_MIN are refused. Replies nothing.
 */
bool command_parse_cursor(struct slice text, uint64_t *cursor);
#define COMMAND_SCAN_COUNT 10                                      /* keys that SCAN looks at when not told */
static inline bool slice_is_word(struct slice s, const char *word) /* case-insensitive */
{
    size_t n = strlen(word);
    return s.len == n && strncasecmp(s.ptr, word, n) == 0;
}
/* Is argv[index] this option word? */
static inline bool command_arg_is(const struct command_context *ctx, int index, const char *word)
{
    return slice_is_word(ctx->argv[index], word);
}

/* Expiry arguments: unit EX|PX|EXAT|PXAT semantics. Computes an absolute deadline from a number; replies
 * "invalid expire time in '<command>' command" when it is <= 0 (unless `allow_past`) or overflows. */
enum expire_unit { EXPIRE_SECONDS, EXPIRE_MILLISECONDS, EXPIRE_AT_SECONDS, EXPIRE_AT_MILLISECONDS };
bool command_deadline(struct command_context *ctx, int64_t amount, enum expire_unit unit, bool allow_past,
                      int64_t *deadline_ms);

/* A deadline before this time has passed; one that is obeyed never has, as more may follow that moves it. */
static inline int64_t command_past_ms(const struct command_context *ctx)
{
    return UNLIKELY(ctx->obeys) ? 1 : ctx->now_ms;
}

/* command_resolve() under the names that rename-command gave. */
const struct command *command_resolve_renamed(const struct config *config, const struct slice *argv,
                                              size_t argc, const struct command **container);

/* Whether an unknown command is a line of an HTTP request: a web page made a browser speak to this port, and
 * the request's body would be commands. POST and "Host:" as in Redis, in any letter case; also every request
 * line ("PUT /x HTTP/1.1"), since other headers may stand before "Host:". */
bool command_is_http(const struct slice *argv, size_t argc);

/* ---- waiting (shard/wait.c) ---- */
/* Nothing to answer now. True: the client waits, and the command runs again when one of the keys has changed;
 * the handler returns without a reply; wait->state is not its own any more. False: it must not wait (MULTI, a
 * script), and is answered at once. */
bool command_wait(struct command_context *ctx, const struct command_wait *wait);
/* May the key at argv[index] be looked up? While a waiting client is served, only what may have changed,
 * and is not reserved for a client ahead of it. */
bool command_holds(const struct command_context *ctx, int index);
/* Seconds, with decimals, as milliseconds, rounded up. */
bool command_arg_timeout(struct command_context *ctx, int index, int64_t *timeout_ms);
bool command_arg_timeout_ms(struct command_context *ctx, int index, int64_t *timeout_ms); /* an integer */

/* ---- rights (shard/clients/users.c) ---- */
/* May this command read keys that its arguments do not name? */
bool command_reads_all_keys(const struct command_context *ctx);

/* ---- a cluster ---- */
/* The error for what does not merge yet between nodes that all take writes (COMMAND_UNMERGED). */
extern const char command_unmerged[];
/* For a command with that flag. It may run where all keys have one writer. */
bool command_needs_no_merge(const struct command_context *ctx);
/* After a write that has changed nothing: it would have changed or removed its keys if they were not
 * evicted. */
void command_miss_keys(const struct command_context *ctx);
/* For keys that a command finds only as it runs. The error is command_not_served. */
bool command_serves(const struct command_context *ctx, struct slice name);
extern const char command_not_served[];

/* ---- replies that need more than reply.h ---- */
const char *command_type_name(enum item_type type);     /* as TYPE says it */
void command_error_syntax(struct command_context *ctx); /* ERR syntax error */
void command_error_wrong_type(struct command_context *ctx);
void command_error_no_such_key(struct command_context *ctx); /* ERR no such key */
void command_error_arity(
    struct command_context *ctx); /* ERR wrong number of arguments for '<full name>' command */
/* ERR unknown subcommand or wrong number of arguments for '<its second word>'. Try <its first one> HELP. */
void command_error_subcommand(struct command_context *ctx);
/* The beginning of what a client said, as error texts show it. */
#define COMMAND_WORD_SHOWN 128
void command_upper_word(struct slice word, char upper[COMMAND_WORD_SHOWN + 1]);
void command_out_of_memory(struct command_context *ctx);
/* Replies with a text that was written aside, or that there was no memory for it; frees it. */
void command_reply_text(struct command_context *ctx, struct reply *text);
/* HELP of a container: the lines of `help` (NULL-terminated) in Redis's frame. */
void command_reply_help(struct command_context *ctx, const char *const *help);

/* Prototypes of all handlers of supported rows, generated from the table. */
#include "command_handlers.h"

#endif
