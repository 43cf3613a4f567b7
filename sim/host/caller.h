/* A simple client connection in the simulated world. It does not wait for replies before it sends more. */
#ifndef WEFT_SIM_HOST_CALLER_H
#define WEFT_SIM_HOST_CALLER_H

#include "io/io.h"
#include "resp/reply.h"

struct caller {
    struct io_conn *conn; /* NULL: it is closed */
    int node;
    bool is_open, is_sending;
    bool leaves; /* at its first reply, and is freed */
    bool keeps;  /* its replies, in `in`; others drop them */
    struct reply out, sending, in;
};

#define CALLER_WORDS_MAX 4096
#define CALLER_NOISE_MAX (8 << 20)

struct caller *caller_connect(struct io *io, int node, uint16_t port); /* to "node-N" */
/* Splits a line at its blanks, in place. "#N" stands for N zero bytes, "!N" for N bytes that do not compress,
 * and "_" for a blank in any word but the first. */
int caller_split(char *line, struct slice argv[CALLER_WORDS_MAX]);
void caller_send(struct caller *caller, const struct slice *argv, int argc);
void caller_say(struct caller *caller, const char *format, ...) __attribute__((format(printf, 2, 3)));
void caller_flush(struct caller *caller);
void callers_turn(struct io *io); /* which has nothing but callers */

#endif
