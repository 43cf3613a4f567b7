/* See caller.h. */
#include "sim/host/caller.h"

#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/hash.h"
#include "base/prng.h"
#include "sim/format.h"
#include "sim/io/world.h"

struct caller *caller_connect(struct io *io, int node, uint16_t port)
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
    caller->conn = io_connect(io, name, port, caller, &error);
    CHECK(caller->conn);
    return caller;
}

/* The same bytes in every run. Values of one line share their start; others hardly overlap. */
static const char *noise(size_t len, uint64_t hash)
{
    static uint64_t words[2 * CALLER_NOISE_MAX / 8];
    const size_t first = hash % (CALLER_NOISE_MAX / 64);
    CHECK(len < CALLER_NOISE_MAX);
    for (size_t i = first; i <= first + len / 8; i++)
        if (!words[i]) words[i] = prng_mix(&(uint64_t){i});
    return (const char *)&words[first];
}

int caller_split(char *line, struct slice argv[CALLER_WORDS_MAX])
{
    static char zeros[1 << 18];
    const uint64_t hash = hash_bytes(line, strlen(line), 0);
    int argc = 0;
    for (char *word = strtok(line, " "); word; word = strtok(NULL, " ")) {
        const size_t len = strchr("#!", word[0]) ? strtoul(word + 1, NULL, 10) : strlen(word);
        CHECK(argc < CALLER_WORDS_MAX && (word[0] != '#' || len <= sizeof zeros));
        for (char *at = word; argc && (at = strchr(at, '_'));) *at = ' ';
        argv[argc++] = (struct slice){word[0] == '#' ? zeros : word[0] == '!' ? noise(len, hash) : word, len};
    }
    return argc;
}

void caller_send(struct caller *caller, const struct slice *argv, int argc)
{
    if (!caller->conn) return;
    reply_array(&caller->out, (uint64_t)argc);
    for (int i = 0; i < argc; i++) reply_bulk(&caller->out, argv[i].ptr, argv[i].len);
}

void caller_say(struct caller *caller, const char *format, ...)
{
    char line[16384];
    struct slice argv[CALLER_WORDS_MAX];
    CHECK(FORMAT_ARGS(line, sizeof line, format) < sizeof line);
    caller_send(caller, argv, caller_split(line, argv));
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
