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

struct caller *caller_connect(struct io *io, int node); /* to port 6379 of "node-N" */
/* A command of words with blanks between them. "#N" stands for a word of N bytes, "_" for a blank in one. */
void caller_say(struct caller *caller, const char *format, ...) __attribute__((format(printf, 2, 3)));
void caller_flush(struct caller *caller);
void callers_turn(struct io *io); /* which has nothing but callers */

#endif
