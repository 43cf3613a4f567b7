/* The node under clients in memory (contract in in_process.h).
 *
 * A client has its batches ready as bytes and sends them in turn, the next one when all replies have come. It
 * counts on a cache line of its own; the main thread adds up. */
#include "in_process.h"

#include <errno.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "base/check.h"
#include "io/virtual/memory.h"
#include "reply.h"
#include "server/start.h"
#include "shard/node.h"
#include "shard/shard.h"

#define PREPARED        (1u << 19) /* requests of all clients together; then they begin again */
#define FILL_CLIENTS    16
#define FILL_PIPELINE   256
#define PARTITION_LIMIT ((size_t)64 << 20) /* valgrind has no more than 128 GB of addresses */
#define NANOS           1000000000u

struct batch {
    size_t begin, len;
    uint32_t requests;
};

struct client_in_memory {
    struct memory_peer peer;
    uint8_t *bytes;
    struct batch *batches;
    size_t count, at;
    bool once; /* ends when all is sent, else only when told */
    const _Atomic bool *stop;
    uint64_t awaited; /* replies, since the beginning, until the next batch goes out */
    struct reply_scan scan;
    _Alignas(64) _Atomic uint64_t replies, errors;
    _Atomic bool ended;
};

struct program {
    struct io_world *world;
    struct io *first;
    struct node *node;
    struct io_thread *threads[SHARDS_MAX];
    _Atomic bool stop;
};

static _Noreturn void fail(const char *what)
{
    fprintf(stderr, "weft-bench: --in-process: %s\n", what);
    exit(EXIT_FAILED);
}

static void *allocate(size_t size)
{
    void *ptr = aligned_alloc(64, (size + 63) & ~(size_t)63);
    if (ptr == NULL) fail("out of memory");
    return memset(ptr, 0, size);
}

static void sleep_ns(uint64_t ns)
{
    struct timespec t = {(time_t)(ns / NANOS), (long)(ns % NANOS)};
    nanosleep(&t, NULL);
}

/* ---- clients ---- */

static const uint8_t *client_next(struct memory_peer *peer, size_t *len)
{
    struct client_in_memory *c = (struct client_in_memory *)peer;
    if (c->at == c->count && !c->once) c->at = 0;
    if (c->at == c->count || atomic_load_explicit(c->stop, memory_order_relaxed)) return NULL;
    const struct batch *batch = &c->batches[c->at++];
    c->awaited += batch->requests;
    *len = batch->len;
    return c->bytes + batch->begin;
}

static bool client_take(struct memory_peer *peer, const struct io_slice *slices, int count)
{
    struct client_in_memory *c = (struct client_in_memory *)peer;
    for (int i = 0; i < count; i++)
        if (!reply_scan_feed(&c->scan, slices[i].ptr, slices[i].len))
            fail("the node's reply is not valid RESP");
    atomic_store_explicit(&c->replies, c->scan.replies, memory_order_relaxed);
    atomic_store_explicit(&c->errors, c->scan.errors, memory_order_relaxed);
    return c->scan.replies == c->awaited;
}

static void client_closed(struct memory_peer *peer)
{
    atomic_store(&((struct client_in_memory *)peer)->ended, true);
}

/* Appends a request of `w` to the client's bytes; returns their length. */
static size_t write_request(struct workload *w, struct stream *stream, struct outbox *out, uint8_t *to)
{
    uint8_t *begin = to;
    out->byte_count = out->part_count = 0;
    workload_append(w, stream, out);
    for (size_t i = 0; i < out->part_count; i++) {
        memcpy(to, out->parts[i].iov_base, out->parts[i].iov_len);
        to += out->parts[i].iov_len;
    }
    return (size_t)(to - begin);
}

static struct client_in_memory *client_prepare(struct workload *w, struct stream *stream, uint64_t requests,
                                               uint32_t pipeline)
{
    struct client_in_memory *c = allocate(sizeof *c);
    struct outbox out = {.bytes = allocate(workload_request_size_max(w)),
                         .parts = allocate(workload_parts_max(w) * sizeof *out.parts)};
    size_t used = 0;
    c->peer = (struct memory_peer){client_next, client_take, client_closed};
    c->bytes = allocate(requests * workload_wire_size_max(w) + IO_RECV_SLACK);
    c->batches = allocate((requests / pipeline + 1) * sizeof *c->batches);
    reply_scan_init(&c->scan);
    for (uint64_t done = 0; done < requests; c->count++) {
        struct batch *batch = &c->batches[c->count];
        batch->begin = used;
        for (; batch->requests < pipeline && done < requests; batch->requests++, done++)
            used += write_request(w, stream, &out, c->bytes + used);
        batch->len = used - batch->begin;
    }
    free(out.bytes);
    free(out.parts);
    return c;
}

static void client_free_in_memory(struct client_in_memory *c)
{
    free(c->bytes);
    free(c->batches);
    free(c);
}

static void client_connect(struct program *p, struct client_in_memory *c)
{
    c->stop = &p->stop;
    int error;
    while ((error = io_memory_connect(p->world, &c->peer)) == -EAGAIN) sleep_ns(100000);
    if (error != 0) fail(strerror(-error));
}

static void client_await(const struct client_in_memory *c)
{
    while (!atomic_load(&c->ended)) sleep_ns(1000000);
}

/* ---- the node ---- */

static struct io *host_io_create(void *context, int *error)
{
    return io_create(((struct program *)context)->world, error);
}
static void host_io_destroy(void *context, struct io *io)
{
    io_destroy(io);
}

static void load_config(struct config *config, const struct options *o)
{
    char number[16], fatal[CONFIG_FATAL_MAX];
    char *words[7] = {"weft-bench"};
    int count = 1;
    snprintf(number, sizeof number, "%u", o->shards);
    if (o->config != NULL) words[count++] = o->config;
    words[count++] = "--shards";
    words[count++] = number;
    words[count++] = "--protected-mode";
    words[count++] = "no";
    struct config_arguments arguments;
    config_arguments_parse(&arguments, count, words);
    int error = 0;
    struct io_world *world = io_world_create(IO_BACKEND_EPOLL, &error);
    struct io *io = world ? io_create(world, &error) : NULL;
    if (io == NULL) fail(strerror(-error));
    if (!start_load_config(config, io, &arguments, NULL, fatal)) fail(fatal);
    config_arguments_free(&arguments);
    io_destroy(io);
    io_world_destroy(world);
}

static void node_start(struct program *p, const struct options *o)
{
    struct node_host host = {.context = p, .io_create = host_io_create, .io_destroy = host_io_destroy};
    struct config config;
    char sentence[512];
    int error = 0;
    load_config(&config, o);
    p->world = io_memory_world_create(&error);
    p->first = p->world ? io_create(p->world, &error) : NULL;
    p->node = p->first ? start_node(&host, &config, p->first, PARTITION_LIMIT) : NULL;
    if (p->node == NULL) fail("out of memory or address space");
    p->node->memory_total = io_memory_total();
    if (start_serving(p->node, sentence, sizeof sentence) != 0) fail(sentence);
    for (unsigned i = 0; i < o->shards; i++) {
        p->threads[i] = io_thread_start("shard", shard_run, p->node->shards[i], &error);
        if (p->threads[i] == NULL) fail(strerror(-error));
    }
    config_free(&config);
}

static void node_end(struct program *p)
{
    node_stop(p->node, 0);
    for (unsigned i = 0; i < SHARDS_MAX; i++)
        if (p->threads[i]) io_thread_join(p->threads[i]);
    start_undo(p->node);
    io_destroy(p->first);
    io_world_destroy(p->world);
}

/* ---- a run ---- */

struct sample {
    uint64_t now_ns, replies, errors;
    struct cpu_sample cpu;
};

static struct sample sample_take(struct client_in_memory **clients, uint32_t count)
{
    struct sample s = {0};
    struct timespec t;
    clock_gettime(CLOCK_MONOTONIC, &t);
    s.now_ns = (uint64_t)t.tv_sec * NANOS + (uint64_t)t.tv_nsec;
    for (uint32_t i = 0; i < count; i++) {
        s.replies += atomic_load_explicit(&clients[i]->replies, memory_order_relaxed);
        s.errors += atomic_load_explicit(&clients[i]->errors, memory_order_relaxed);
    }
    if (!cpu_sample_take(getpid(), &s.cpu)) fail("cannot read the CPU clock");
    return s;
}

static void fill_node(struct program *p, const struct options *o, struct workload *fill, uint64_t requests)
{
    struct client_in_memory *clients[FILL_CLIENTS];
    struct stream stream;
    for (uint32_t i = 0; i < FILL_CLIENTS; i++) {
        uint64_t share = requests / (FILL_CLIENTS - i);
        stream_init(&stream, o->seed, o->connections + i);
        clients[i] = client_prepare(fill, &stream, share, FILL_PIPELINE);
        clients[i]->once = true;
        requests -= share;
    }
    for (uint32_t i = 0; i < FILL_CLIENTS; i++) client_connect(p, clients[i]);
    for (uint32_t i = 0; i < FILL_CLIENTS; i++) {
        client_await(clients[i]);
        if (clients[i]->errors) fail(clients[i]->scan.first_error);
        client_free_in_memory(clients[i]);
    }
}

static void run_setup(struct program *p, const char *line)
{
    struct client_in_memory *c = allocate(sizeof *c);
    const size_t len = strlen(line) + 2;
    c->peer = (struct memory_peer){client_next, client_take, client_closed};
    c->bytes = allocate(len + 1 + IO_RECV_SLACK);
    snprintf((char *)c->bytes, len + 1, "%s\r\n", line);
    c->batches = allocate(sizeof *c->batches);
    c->batches[c->count++] = (struct batch){.len = len, .requests = 1};
    c->once = true;
    reply_scan_init(&c->scan);
    client_connect(p, c);
    client_await(c);
    if (c->errors) fail(c->scan.first_error);
    client_free_in_memory(c);
}

void in_process_run(const struct options *o, struct workload *w, struct workload *fill,
                    uint64_t fill_requests, struct result *result)
{
    struct program p = {0};
    struct stream stream;
    struct client_in_memory **clients = allocate(o->connections * sizeof(void *));
    uint64_t each = PREPARED / o->connections / o->pipeline * o->pipeline;
    node_start(&p, o);
    if (o->setup) run_setup(&p, o->setup);
    if (fill) fill_node(&p, o, fill, fill_requests);
    for (uint32_t i = 0; i < o->connections; i++) {
        stream_init(&stream, o->seed, i);
        clients[i] = client_prepare(w, &stream, each ? each : o->pipeline, o->pipeline);
    }
    for (uint32_t i = 0; i < o->connections; i++) client_connect(&p, clients[i]);
    sleep_ns((uint64_t)(o->warmup_s * NANOS));
    struct sample begin = sample_take(clients, o->connections);
    sleep_ns((uint64_t)(o->duration_s * NANOS));
    struct sample end = sample_take(clients, o->connections);
    atomic_store(&p.stop, true);
    for (uint32_t i = 0; i < o->connections; i++) client_await(clients[i]);
    node_end(&p);
    *result = (struct result){.requests = end.replies - begin.replies,
                              .errors = end.errors,
                              .elapsed_ns = end.now_ns - begin.now_ns,
                              .server_cpu_known = true,
                              .server_cpu = cpu_sample_difference(&end.cpu, &begin.cpu)};
    for (uint32_t i = 0; i < o->connections; i++) {
        const struct reply_scan *scan = &clients[i]->scan;
        if (scan->errors && !result->first_error[0])
            memcpy(result->first_error, scan->first_error, scan->first_error_len);
        client_free_in_memory(clients[i]);
    }
    free(clients);
}
