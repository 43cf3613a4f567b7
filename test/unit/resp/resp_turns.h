/* A connection's input, turn by turn, as shard/round.c and session/session.c take it: what a turn
 * receives is put behind what earlier ones left, resp_parse() goes on where it was, and what is not done
 * with is kept for the next. The bytes move in every turn and are exactly as many as there are, so that a
 * sanitizer sees any look beyond them and any slice that is used too late. For the parser's tests and its
 * fuzzer; included once per program. */
#ifndef WEFT_TEST_RESP_TURNS_H
#define WEFT_TEST_RESP_TURNS_H

#include "base/check.h"
#include "resp/parser.h"

#include <stdlib.h>
#include <string.h>

#define TURNS_MOVE_MAX                                                                                       \
    65536 /* longer ones grow in place, or big arguments would cost the square of their length */

struct turns {
    struct resp_parser parser;
    char *bytes;
    size_t len, at, capacity;
};

/* Ends the turn before: its arguments are gone. */
static void turns_receive(struct turns *t, const void *data, size_t len)
{
    size_t left = t->len - t->at, all = left + len;
    if (left >= TURNS_MOVE_MAX && t->at == 0) {
        if (all > t->capacity) t->bytes = realloc(t->bytes, t->capacity = all * 2);
        CHECK(t->bytes != NULL);
    } else {
        char *moved = malloc(all ? all : 1);
        CHECK(moved != NULL);
        if (left) memcpy(moved, t->bytes + t->at, left);
        free(t->bytes);
        t->bytes = moved;
        t->capacity = all;
    }
    if (len) memcpy(t->bytes + left, data, len);
    t->len = all;
    t->at = 0;
}

/* The next command's arguments are appended to args. Results as resp_parse(). */
static int turns_next(struct turns *t, const struct resp_limits *limits, struct resp_args *args)
{
    size_t consumed = 0;
    if (t->parser.error == NULL && (t->at == t->len || t->len - t->at < t->parser.need)) return RESP_MORE;
    int result = resp_parse(&t->parser, limits, t->bytes + t->at, t->len - t->at, args, &consumed);
    CHECK(consumed <= t->len - t->at);
    t->at += consumed;
    return result;
}

/* A command that began at `start` has to wait: it is parsed again. */
static inline void turns_rewind(struct turns *t, size_t start)
{
    t->at = start;
    resp_parser_reset(&t->parser);
}

static void turns_free(struct turns *t)
{
    resp_parser_reset(&t->parser);
    free(t->bytes);
    *t = (struct turns){0};
}

#endif
