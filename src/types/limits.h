/* limits: how much the nodes, chunks, leaves and segments of the types hold, where a small form ends, and
 * what else tests would hardly ever reach.
 *
 * A test is as deep as its structures: with 120 children to a node a list has a second level of nodes only
 * after half a million elements, where no test looks. So a build with -DWEFT_SIM (make MODE=sim: the
 * simulator, and the unit tests that draw limits) takes these numbers from a struct that is set before
 * anything is stored; in any other build they are constants and cost nothing. Each may be what is shipped, or
 * less, down to its least.
 *
 * What does not vary, and why: 12 slots to a bucket of a table and 64 slots to a level of the timing wheel
 * (they are the bits of one comparison and of one word), 4 children to a place in a heap of deadlines (it is
 * deep anyway), 64 hash slots to a partition (keys have to find it), the limits of the encodings that OBJECT
 * ENCODING shows (Redis's, and configured), the slab's classes.
 *
 * The struct is global, like the chosen mutant (base/mutant.h), and exists in that build only. Tests: who
 * includes test/unit/support/drawn_limits.h. */
#ifndef WEFT_TYPES_LIMITS_H
#define WEFT_TYPES_LIMITS_H

#include <stdint.h>

/* L(name, as shipped and most, least, what it is) */
#define LIMITS(L)                                                                                            \
    L(node_step, 8, 2, "entries by which a tree's node grows")                                               \
    L(list_node, 15, 2, "steps of a node above a list's chunks")                                             \
    L(zset_leaf, 8, 2, "steps of a leaf of a sorted set")                                                    \
    L(zset_inner, 6, 2, "steps of a node above them")                                                        \
    L(list_chunk, 4096, 128, "bytes of a list's chunk; longer than a quarter: a chunk of its own")           \
    L(packed_bytes, 2048, 64, "bytes of a small list, hash, set, sorted set; at most half a list's chunk")   \
    L(packed_count, 128, 2, "members of a small hash, set, sorted set")                                      \
    L(set_ints, 4096, 32, "bytes of a set of integers")                                                      \
    L(sequence_leaf, 64, 2, "runs of a list whose order is not settled, in a leaf of their tree")            \
    L(sequence_node, 32, 3, "branches of a node above them")                                                 \
    L(table_sizes, 18, 2, "sizes through which a table's segment grows before it splits")                    \
    L(stream_small, 1024, 32, "bytes of a small stream")                                                     \
    L(stream_chunk, 4096, 128, "bytes of a stream's chunk")                                                  \
    L(deadlines_chunk, 256, 4, "deadlines in a chunk of their heap")                                         \
    L(string_inline, 1024, 48, "bytes of a string inside its item; at least what Redis calls embstr")        \
    L(pending_count, 512, 64, "elements of a value that is freed in slices")                                 \
    L(pending_keys, 16, 1, "keys of a keyspace that is freed in slices")                                     \
    L(keep_us, 10000, 0, "us of taking partitions anew, until a unit keeps what it has (shard/take.c)")      \
    L(cut_count, 512, 16, "members that are cut out of a sorted set in slices")                              \
    L(carry_work, 1024, 8, "allocations a turn of a large value's way to another partition")                 \
    L(record_bytes, 65536, 64,                                                                               \
      "bytes of a collection that one change record tells; more: element by element")                        \
    L(script_look, 10000, 100, "instructions of Lua between two looks at the clock: some 50 us")             \
    L(script_looks, 40, 1, "looks until a script stands still, whatever the clock says")                     \
    L(script_texts, 500, 4, "scripts that came by EVAL and are still known")                                 \
    L(inbox_bytes, 268435456, 1024, "bytes of published messages on their way to a shard")                   \
    L(cron_clients, 1000, 1, "clients that are looked after at once, or a tenth of them all")                \
    L(moving_clients, 64, 1, "clients on their way to other shards at once")                                 \
    L(piece_bytes, 523864, 4096, "bytes sent at once, so that it is seen how far a slow reader is")          \
    L(sort_room, 1000, 1, "elements more than SORT's LIMIT asks for, until the others are sorted out")       \
    L(list_cut, 2048, 16, "elements of a list that are cut out in whole chunks, and freed later")            \
    L(stream_cut, 8, 1, "chunks of a stream that are freed at once when it is trimmed")                      \
    L(consumer_moves, 256, 1, "pending entries of a consumer that still moves when memory is compacted")     \
    L(image_bytes, 16384, 64, "bytes of an image that are told at once, while the partition is held")        \
    L(edits_rest, 100, 0, "ms that settled increments lie beside a value that is changed all the time")      \
    L(large_cells, 1024, 2, "cells beyond which a member handles a key in parts")                            \
    L(pause_cells, 256, 8, "cells of one key between two chances to pause (crdt_allow_pauses)")              \
    L(span_bytes, 4096, 1, "bytes of a partition's WAL between two passes of compaction that it records")    \
    L(recent_keys, 256, 1, "changed keys that a partition remembers at least, for a flush")                  \
    L(json_text_bytes, 4096, 8,                                                                              \
      "bytes of a JSON container that is one text; a longer one is split into rows")                         \
    L(json_members, 256, 2, "members of a JSON object without an index")                                     \
    L(bloom_block, 4096, 8, "bytes of a block of a Bloom filter's bits")                                     \
    L(operation_bytes, 1073741824, 256, "bytes of an atomic operation's changes that stay in memory at most")

#define LIMIT_MOST_OF(name, most, least, what) LIMIT_MOST_##name = most,
enum { LIMITS(LIMIT_MOST_OF) };
#undef LIMIT_MOST_OF

/* For the size of arrays. */
#define LIMIT_MOST(name) ((uint32_t)LIMIT_MOST_##name)

#define LIMIT_FIELD(name, most, least, what) uint32_t name;
struct type_limits {
    LIMITS(LIMIT_FIELD)
};
#undef LIMIT_FIELD

/* From now on, in a build with -DWEFT_SIM; nothing may be stored yet. NULL: as shipped. */
void type_limits_choose(const struct type_limits *limits);

#ifdef WEFT_SIM

extern struct type_limits type_limits_chosen; /* read by LIMIT() only */
#define LIMIT(name) (type_limits_chosen.name)
/* Levels that a tree may have: small nodes make high trees. */
#define LIMIT_HEIGHT(as_shipped) 60u

#else

#define LIMIT(name)              LIMIT_MOST(name)
#define LIMIT_HEIGHT(as_shipped) (as_shipped)

#endif
#endif
