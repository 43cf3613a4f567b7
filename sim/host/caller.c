/* See caller.h. */
#include "sim/host/caller.h"

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "sim/io/world.h"

struct caller *caller_connect(struct io *io, int node)
{
    char name[24];
    int error;
    struct caller *caller = calloc(1, sizeof *caller);
    CHECK(caller);
    caller->node = node;
    reply_init(&caller->out, 2);
    reply_init(&caller->sending, 2);
    reply_init(&caller->in, 2);
    snprintf(name, sizeof name, "node-%d", node);
    caller->conn = io_connect(io, name, 6379, caller, &error);
    CHECK(caller->conn);
    return caller;
}

void caller_say(struct caller *caller, const char *format, ...)
{
    char line[16384];
    uint64_t count = 1;
    va_list args;
    va_start(args, format);
    CHECK(vsnprintf(line, sizeof line, format, args) < (int)sizeof line);
    va_end(args);
    if (!caller->conn) return;
    for (const char *at = line; (at = strchr(at, ' ')); at++) count++;
    reply_array(&caller->out, count);
    for (char *word = strtok(line, " "); word; word = strtok(NULL, " ")) {
        static const char filling[1 << 18];
        size_t len = word[0] == '#' ? strtoul(word + 1, NULL, 10) : strlen(word);
        CHECK(len <= sizeof filling);
        for (char *at = word; (at = strchr(at, '_'));) *at = ' ';
        reply_bulk(&caller->out, word[0] == '#' ? filling : word, len);
    }
}

void caller_flush(struct caller *caller)
{
    if (!caller->conn || !caller->is_open || caller->is_sending || !reply_len(&caller->out)) return;
    struct reply spare = caller->sending;
    caller->sending = caller->out;
    caller->out = spare;
    reply_clear(&caller->out);
    caller->is_sending = true;
    io_send(caller->conn, &(struct io_slice){caller->sending.begin, reply_len(&caller->sending)}, 1);
}

static void take(struct caller *caller, const struct io_completion *done)
{
    bool ends = done->result < 0 || (done->op == IO_RECV && (!done->result || caller->leaves));
    if (done->op == IO_CLOSED) {
        if (!caller->leaves) return;
        reply_free(&caller->out);
        reply_free(&caller->sending);
        free(caller);
        return;
    }
    if (done->op == IO_CONNECT) caller->is_open = true;
    if (done->op == IO_SENT) caller->is_sending = false;
    if (done->op == IO_RECV && caller->keeps && !ends)
        reply_raw(&caller->in, done->data, (size_t)done->result);
    if (ends && caller->conn) {
        io_close(caller->conn);
        caller->conn = NULL;
    }
    caller_flush(caller);
}

void callers_turn(struct io *io)
{
    struct io_completion done[64];
    int count = io_wait(io, INT64_MAX, done, ARRAY_LEN(done));
    for (int i = 0; i < count; i++) take(done[i].user, &done[i]);
    io_sim_sleep(io, INT64_MAX);
}
