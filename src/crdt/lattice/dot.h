/* Dots: the name and the order of every change in a cluster.
 *
 * An origin is one start of one process. Its ID is 64 random bits, of which the lowest six are the node's ID.
 * In an old cluster a start makes its dots as an origin that has ended (cluster/origins/reuse.h).
 * A dot is a hybrid logical time and an origin, in one word:
 *
 *     | ms since DOT_EPOCH_MS: 41 bits | ticks: 11 bits | alias of the origin: 12 bits |
 *
 * Aliases are local to a node. Dots are ordered by time, then by the origin's ID, never by its alias. 0 is no
 * dot, and comes before all. Tests: test/unit/crdt/lattice_test.c. */
#ifndef WEFT_CRDT_LATTICE_DOT_H
#define WEFT_CRDT_LATTICE_DOT_H

#include <stdatomic.h>
#include <stdint.h>

#define DOT_ALIAS_BITS 12
#define DOT_TICK_BITS  11
#define DOT_EPOCH_MS   INT64_C(1577836800000) /* 2020-01-01; dots last until 2089 */
#define ORIGINS_MAX    (1U << DOT_ALIAS_BITS) /* alias 0 is not used */
#define ORIGIN_NODES   64U

/* A node's aliases. Any thread may read or add. All zeros is an empty table.
 *
 * An alias that dots may contain is *kept*: it never changes. Any other only names a stream of changes, and
 * goes to another origin once it has been released. */
struct origins {
    _Atomic uint32_t last_alias;
    _Atomic uint32_t version;     /* rises whenever an alias is taken or becomes kept */
    _Atomic uint32_t known, kept; /* aliases */
    atomic_flag is_locked;
    uint64_t ids[ORIGINS_MAX]; /* see origins_id() */
    uint32_t versions[ORIGINS_MAX];
    uint8_t flags[ORIGINS_MAX];
};

/* These return the alias of an origin, which gets one if it has none. 0: the table is full. */
uint16_t origins_intern(struct origins *origins, uint64_t id); /* it is kept */
uint16_t origins_meet(struct origins *origins, uint64_t id);
void origins_release(struct origins *origins, uint16_t alias); /* unless it is kept */

struct origin_entry {
    uint64_t id;
    uint16_t alias;
    bool is_kept;
    bool is_recycled; /* the alias has belonged to another origin */
};
/* Finds the next alias after entry->alias that has changed since that version, and is not released. */
bool origins_next_changed(const struct origins *origins, uint32_t since, struct origin_entry *entry);
bool origins_is_kept(const struct origins *origins, uint16_t alias);

static inline uint32_t origins_last_alias(const struct origins *origins)
{
    return atomic_load_explicit(&origins->last_alias, memory_order_acquire);
}

/* For an alias that may be recycled meanwhile. */
static inline uint64_t origins_id(const struct origins *origins, uint32_t alias)
{
    return __atomic_load_n(&origins->ids[alias], __ATOMIC_ACQUIRE);
}

static inline uint64_t origin_id(uint64_t random, unsigned node)
{
    return random / ORIGIN_NODES * ORIGIN_NODES + node;
}

static inline uint64_t dot_make(uint64_t time, uint16_t alias)
{
    return time << DOT_ALIAS_BITS | alias;
}

static inline uint64_t dot_time(uint64_t dot)
{
    return dot >> DOT_ALIAS_BITS;
}

static inline uint16_t dot_alias(uint64_t dot)
{
    return dot & (ORIGINS_MAX - 1);
}

static inline uint64_t dot_origin(const struct origins *origins, uint64_t dot)
{
    return origins->ids[dot_alias(dot)];
}

static inline unsigned dot_node(const struct origins *origins, uint64_t dot)
{
    return dot_origin(origins, dot) % ORIGIN_NODES;
}

static inline uint64_t dot_time_of_ms(int64_t wall_ms)
{
    return wall_ms > DOT_EPOCH_MS ? (uint64_t)(wall_ms - DOT_EPOCH_MS) << DOT_TICK_BITS : 0;
}

static inline int64_t dot_ms(uint64_t dot)
{
    return (int64_t)(dot_time(dot) >> DOT_TICK_BITS) + DOT_EPOCH_MS;
}

static inline bool dot_is_before(const struct origins *origins, uint64_t dot, uint64_t other)
{
    if (dot_time(dot) != dot_time(other)) return dot < other;
    return dot_origin(origins, dot) < dot_origin(origins, other);
}

static inline uint64_t dot_newer(const struct origins *origins, uint64_t dot, uint64_t other)
{
    return dot_is_before(origins, dot, other) ? other : dot;
}

/* Both are sets of node IDs, with a bit for each. */
static inline bool is_majority(uint64_t nodes, uint64_t voters)
{
    return 2 * __builtin_popcountll(nodes & voters) > __builtin_popcountll(voters);
}

#endif
