/* What the files of the sorted set family share. */
#ifndef WEFT_COMMAND_ZSET_ZSET_H
#define WEFT_COMMAND_ZSET_ZSET_H

#include "command/command.h"
#include "store/mutate/mutate_zset.h"

/* ZADD and its kin. */
enum zset_add_flag {
    ZSET_ADD_NX = 1,
    ZSET_ADD_XX = 2,
    ZSET_ADD_GT = 4,
    ZSET_ADD_LT = 8,
    ZSET_ADD_CH = 16,
    ZSET_ADD_INCR = 32
};
/* The flag that argv[index] names; 0: none. */
unsigned zset_add_option(const struct command_context *ctx, int index);
/* Where the elements stand: from argv[first] on, each `width` arguments of which the last is the member; what
 * is in front of it is read as the score. `read` replies the error itself, and says the same every time. */
struct zset_source {
    int first, width;
    bool (*read)(struct command_context *ctx, int index, double *score);
};
/* Adds them to the sorted set argv[1] as the flags say, and replies. */
void zset_add(struct command_context *ctx, unsigned flags, const struct zset_source *source);

struct build; /* store/mutate/build.h */
/* Puts a built sorted set, or its absence, in the place of argv[target], and replies how many members it has.
 * False: out of memory, and the build is still there. */
bool zset_store(struct command_context *ctx, struct build *build, int target, const char *event);

/* The ends of a range by score (argv[min], argv[max]), by member; both reply the error themselves. */
bool zset_parse_score_range(struct command_context *ctx, int min, int max, struct zset_score_range *range);
bool zset_parse_lex_range(struct command_context *ctx, int min, int max, struct zset_lex_range *range);
/* Redis's reading of a pair of ranks, negative ones from the end, both included. Empty: from == to. */
struct zset_span zset_clamp_ranks(int64_t start, int64_t stop, uint32_t count);

/* The header of a reply of n members, flat in RESP2, with scores as pairs in RESP3; and one of them. */
void zset_reply_header(struct reply *reply, uint64_t n, bool with_scores);
void zset_reply_member(struct reply *reply, struct slice member, double score, bool with_scores);

#endif
