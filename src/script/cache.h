/* The scripts that a node knows by their SHA1, as Redis 7.4 keeps them: what EVAL brought is forgotten, the
 * longest unused first, when there are more than SCRIPT_EVAL_MAX of it; what SCRIPT LOAD brought stays until
 * SCRIPT FLUSH.
 *
 * There is one cache for all shards. Changing it needs every partition of the node, and reading it any one
 * of them. Only the times of use are atomic. An engine keeps what it has compiled by `slot` and `id`
 * (engine.c).
 *
 * Cost: a look-up is one probe of a table that is at most three quarters full. Memory: the text and about 150
 * bytes a script. Tests: test/unit/script/script_cache_test.c, test/scripts/eval.script.
 */
#ifndef WEFT_SCRIPT_CACHE_H
#define WEFT_SCRIPT_CACHE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/sha1.h"
#include "base/slice.h"
#include "types/limits.h"

#define SCRIPT_EVAL_MAX LIMIT(script_texts) /* 500 */
#define SCRIPT_NAME_LEN (2 * SHA1_BYTES)    /* hexadecimal digits */

enum script_flag {
    SCRIPT_NO_WRITES = 1 << 0,
    SCRIPT_ALLOW_OOM = 1 << 1,
    SCRIPT_ALLOW_STALE = 1 << 2,
    SCRIPT_NO_CLUSTER = 1 << 3,
    SCRIPT_ALLOW_CROSS_SLOT = 1 << 4,
    SCRIPT_HAS_FLAGS = 1 << 5, /* it begins with "#!lua": else each command is judged when it comes */
};

#define SCRIPT_NAMED_FLAGS 5 /* the lowest bits */
const char *script_flag_name(int bit);

/* Many scripts run only once, so it is the second run that looks for a proof (confined.h). */
enum script_reach {
    SCRIPT_IS_NEW,
    SCRIPT_HAS_RUN,
    SCRIPT_IS_CONFINED,
    SCRIPT_IS_CONFINED_BY_TAGS, /* it appends to its keys, so it is confined if each has a hash tag */
    SCRIPT_MAY_STRAY,
};

struct script {
    char name[SCRIPT_NAME_LEN + 1]; /* its SHA1, in small letters */
    uint32_t flags;
    uint32_t slot;                /* no other cached script has it */
    uint64_t id;                  /* no other script ever had it */
    bool loaded;                  /* by SCRIPT LOAD */
    uint8_t reach;                /* enum script_reach */
    struct script *older, *newer; /* of those by EVAL: by `linked_at` */
    uint64_t linked_at;           /* on the cache's clock */
    _Atomic uint64_t used_at;     /* the same, or later after script_cache_touch() */
    size_t code_at;               /* where Lua begins: at the end of the line with the flags */
    size_t len;
    char text[];
};

struct script_cache {
    struct script **table; /* open addressing by the first digits of the name; a power of two */
    uint32_t capacity, count, eval_count;
    struct script *oldest, *newest;
    uint32_t *free_slots; /* as many as the table has places */
    uint32_t free_count, next_slot;
    uint64_t next_id, evicted;
    _Atomic uint64_t clock; /* counts uses */
    uint64_t flushes;       /* engines that have compiled before the last one begin anew */
    size_t bytes;           /* of everything */
};

void script_cache_free(struct script_cache *cache);

/* Reads the flags of a first line "#!lua flags=no-writes,allow-oom". False: `error` (of SCRIPT_ERROR_MAX
 * bytes) says what Redis says of it. Pure. */
#define SCRIPT_ERROR_MAX 256
bool script_read_flags(struct slice text, uint32_t *flags, size_t *code_at, char *error);

/* The SHA1 of a script's text. */
void script_name(struct slice text, char name[SCRIPT_NAME_LEN]);

/* A script that is not in the cache yet; script_discard() or script_cache_add() ends that. NULL: no memory.
 * */
struct script *script_create(struct script_cache *cache, struct slice text, const char name[SCRIPT_NAME_LEN],
                             uint32_t flags, size_t code_at);
void script_discard(struct script_cache *cache, struct script *script);

/* By a name in any letter case, or what a client takes for one. */
struct script *script_cache_find(const struct script_cache *cache, struct slice name);
/* Takes over a script that is not there yet. False: no memory, it is still the caller's. */
bool script_cache_add(struct script_cache *cache, struct script *script, bool loaded);
/* It was used, or is loaded now (which EVAL does not take back). */
void script_cache_use(struct script_cache *cache, struct script *script, bool loaded);
/* It was used. Several threads may call this at once, with one partition each. */
void script_cache_touch(struct script_cache *cache, struct script *script);
void script_cache_flush(struct script_cache *cache);

#endif
