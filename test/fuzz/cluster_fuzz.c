/* Links of a cluster: a node on virtual time is told what its input says by another one, which knows the
 * secret. Whatever that is, the node lives on, and its partitions are in order.
 *
 *   input = mode u8 | { step u8 | length u8 | bytes }*
 *
 * mode: 1: the node founds the cluster; else it joins ours, and copies from us. 2: it wants causal order.
 * A step is a message's kind,
 * sent with right checksums; 0x40: in answer to the node, on the link that it has made; 0x80: its length
 * counts 64 bytes. A frame gets the head that comes next, unless it has 0x20. A step 0 lets time go on, 31
 * sends the bytes as they are. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "cluster/internal.h"
#include "io/hmac.h"
#include "sim/io/world.h"
#include "server/start.h"
#include "shard/shard.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

#define SECRET       "s"
#define NODE         2
#define RUN          77
#define VICTIM_PORT  7000
#define PORT         7001
#define TURN_US      20
#define STEP_RAW     31
#define STEP_ANSWERS 0x40
#define STEP_LONG    0x80
#define STEP_OWN     0x20

/* As link.c has it. */
struct greeting {
    uint16_t version, node;
    uint64_t run;
    uint8_t nonce[CLUSTER_NONCE];
    uint16_t oldest;
} __attribute__((packed));

struct side {
    struct io_conn *conn;
    bool is_out; /* we have made it */
    bool is_open, is_sending, is_ending;
    uint8_t in[1 << 16];
    size_t in_len;
    struct reply out;
    char *sent;
};

static struct io_world *world;
static struct node *node;
static struct config config;
static struct io *io;
static struct io_listener *listener;
static struct side sides[2]; /* 0: ours */
static struct members members;
static uint64_t id, frames;
static bool runs[2]; /* shard, cluster */

/* ---- the host ---- */

static struct io *host_io_create(void *context, int *error)
{
    (void)context;
    return io_create(world, error);
}
static void host_io_destroy(void *context, struct io *of)
{
    (void)context;
    io_destroy(of);
}
static bool host_start(void *context, struct shard *shard)
{
    (void)context;
    (void)shard;
    return runs[0] = true;
}
static void host_join(void *context, struct shard *shard)
{
    (void)context;
    (void)shard;
}
static bool host_cluster_start(void *context, struct cluster *cluster)
{
    (void)context;
    (void)cluster;
    return runs[1] = true;
}
static void host_cluster_join(void *context, struct cluster *cluster)
{
    (void)context;
    (void)cluster;
}

static void start(bool founds, bool is_causal)
{
    char *argv[] = {"weft-server",
                    "--port",
                    "6379",
                    "--shards",
                    "1",
                    "--bind",
                    "127.0.0.1",
                    "--cluster-node-id",
                    "1",
                    "--cluster-port",
                    "7000",
                    "--cluster-secret",
                    SECRET,
                    "--save",
                    "",
                    "--cluster-seeds",
                    founds ? "" : "127.0.0.1:7001",
                    "--consistency",
                    is_causal ? "causal" : "eventual"};
    struct node_host host = {.io_create = host_io_create,
                             .io_destroy = host_io_destroy,
                             .actor_start = host_start,
                             .actor_join = host_join,
                             .cluster_start = host_cluster_start,
                             .cluster_join = host_cluster_join};
    struct config_arguments arguments;
    char fatal[CONFIG_FATAL_MAX], sentence[256];
    int error = 0;
    struct io *first = io_create(world, &error);
    config_arguments_parse(&arguments, ARRAY_LEN(argv), argv);
    CHECK(start_load_config(&config, first, &arguments, NULL, fatal));
    config_arguments_free(&arguments);
    node = start_node(&host, &config, first, 64u << 20);
    CHECK(node && start_serving(node, sentence, sizeof sentence) == 0);
    CHECK(start_loading(node, &config, sentence, sizeof sentence));
    runs[0] = runs[1] = true;
}

/* ---- what we say ---- */

static void say(struct side *side, unsigned kind, const void *body, size_t len)
{
    size_t begun = message_begin(&side->out, (enum message_kind)kind);
    reply_raw(&side->out, body, len);
    message_end(&side->out, begun);
}

static void greet(struct side *side, unsigned kind, const struct greeting *theirs)
{
    struct greeting ours = {.version = UINT16_MAX, .node = NODE, .run = RUN};
    struct {
        uint8_t nonces[2][CLUSTER_NONCE];
        uint64_t runs[2];
        uint8_t by_out;
    } __attribute__((packed)) text = {.by_out = side->is_out};
    uint8_t both[sizeof ours + HMAC_BYTES];
    if (theirs) {
        memcpy(text.nonces[side->is_out], theirs->nonce, CLUSTER_NONCE);
        text.runs[side->is_out] = theirs->run;
        text.runs[!side->is_out] = RUN;
    }
    hmac_make(SECRET, strlen(SECRET), &text, sizeof text, both + sizeof ours);
    memcpy(both, &ours, sizeof ours);
    if (kind == MESSAGE_PROOF)
        say(side, kind, both + sizeof ours, HMAC_BYTES);
    else
        say(side, kind, both, kind == MESSAGE_HELLO ? sizeof ours : sizeof both);
}

static void open_side(struct side *side)
{
    const struct table_head head = {.cluster = id ? id : atomic_load(&node->cluster->id),
                                    .replica = NODE * MEMBER_LIVES};
    size_t begun = message_begin(&side->out, MESSAGE_TABLE);
    reply_raw(&side->out, &head, sizeof head);
    members_write(&members, true, &side->out);
    message_end(&side->out, begun);
    side->is_open = true;
    if (!side->is_out) return;
    uint16_t follows = atomic_load(&node->cluster->replica);
    say(side, MESSAGE_FOLLOWS, &follows, sizeof follows);
}

static void hear(struct side *side)
{
    struct message_head head;
    struct greeting greeting;
    while (side->in_len >= sizeof head) {
        memcpy(&head, side->in, sizeof head);
        size_t whole = sizeof head + head.len;
        if (side->in_len < whole) {
            if (whole > sizeof side->in) side->in_len = 0;
            return;
        }
        memcpy(&greeting, side->in + sizeof head, sizeof greeting);
        if (head.kind == MESSAGE_HELLO) greet(side, MESSAGE_CHALLENGE, &greeting);
        if (head.kind == MESSAGE_CHALLENGE) greet(side, MESSAGE_PROOF, &greeting);
        if (head.kind == MESSAGE_PROOF) say(side, MESSAGE_WELCOME, NULL, 0);
        if (head.kind == MESSAGE_PROOF || head.kind == MESSAGE_WELCOME) open_side(side);
        memmove(side->in, side->in + whole, side->in_len - whole);
        side->in_len -= whole;
    }
}

static void close_side(struct side *side)
{
    if (side->conn && !side->is_ending) io_close(side->conn);
    side->is_ending = true;
}

static void connect_side(struct side *side)
{
    int error;
    side->is_out = true;
    side->conn = io_connect(io, "127.0.0.1", VICTIM_PORT, side, &error);
}

static void complete(const struct io_completion *done)
{
    struct side *side = done->user;
    switch ((enum io_op)done->op) {
    case IO_ACCEPT:
        if (done->socket == IO_SOCKET_NONE) return;
        if (sides[1].conn)
            io_discard(io, done->socket);
        else
            sides[1].conn = io_attach(io, done->socket, &sides[1]);
        return;
    case IO_CONNECT:
        if (done->result == 0) greet(side, MESSAGE_HELLO, NULL);
        if (done->result < 0) close_side(side);
        return;
    case IO_RECV:
        if (done->result <= 0) {
            close_side(side);
            return;
        }
        if (side->in_len + (size_t)done->result > sizeof side->in) side->in_len = 0;
        if ((size_t)done->result > sizeof side->in) return;
        memcpy(side->in + side->in_len, done->data, (size_t)done->result);
        side->in_len += (size_t)done->result;
        hear(side);
        return;
    case IO_SENT: side->is_sending = false; return;
    case IO_CLOSED:
        reply_free(&side->out);
        free(side->sent);
        *side = (struct side){0};
        reply_init(&side->out, 2);
        return;
    default: return;
    }
}

static void send_side(struct side *side)
{
    size_t len, capacity;
    if (!side->conn || side->is_ending || side->is_sending || !reply_len(&side->out)) return;
    free(side->sent);
    side->sent = reply_detach(&side->out, &len, &capacity);
    side->is_sending = true;
    io_send(side->conn, &(struct io_slice){side->sent, len}, 1);
}

/* ---- time ---- */

static void turn(int64_t until_us)
{
    struct io_completion done[16];
    bool anybody = false;
    struct shard *shard = node->shards[0];
    struct cluster *cluster = node->cluster;
    if (runs[0] && io_sim_ready(shard_io(shard))) {
        runs[0] = shard_get_up(shard, 0);
        if (runs[0]) io_sim_sleep(shard_io(shard), shard_lie_down(shard, 100000));
        anybody = true;
    }
    if (runs[1] && io_sim_ready(cluster->io)) {
        runs[1] = cluster_get_up(cluster, 0);
        if (runs[1]) io_sim_sleep(cluster->io, cluster_lie_down(cluster));
        anybody = true;
    }
    if (io_sim_ready(io)) {
        int count = io_wait(io, INT64_MAX, done, 16);
        for (int i = 0; i < count; i++) complete(&done[i]);
        anybody = true;
    }
    for (int i = 0; i < 2; i++) send_side(&sides[i]);
    io_sim_step(world, anybody ? io_sim_now_us(world) + TURN_US : until_us);
}

static void wait_us(int64_t us)
{
    for (int64_t until_us = io_sim_now_us(world) + us; io_sim_now_us(world) < until_us;) turn(until_us);
}

static void await_links(void)
{
    for (int tries = 0; tries < 100 && !(sides[0].is_open && sides[1].is_open); tries++) {
        if (!sides[0].conn) connect_side(&sides[0]);
        wait_us(10000);
    }
}

/* ---- input ---- */

static void send_frame(struct side *side, const uint8_t *body, size_t len)
{
    uint64_t time = (uint64_t)(io_realtime_us(io) / 1000 - STAMP_EPOCH_MS) << STAMP_COUNTER_BITS;
    frames++;
    const struct frame_head head = {.number = frames, .time = time, .low = time, .epoch = frames};
    size_t begun = message_begin(&side->out, MESSAGE_FRAME);
    const uint8_t causes[] = {1, 2 * MEMBER_LIVES + 1, 1}; /* of an earlier life, which nobody knows */
    uint16_t count = 1;
    if (len % 8)
        reply_raw(&side->out, "", 1); /* none */
    else
        reply_raw(&side->out, causes, sizeof causes);
    reply_raw(&side->out, &head, offsetof(struct frame_head, asks));
    reply_raw(&side->out, &count, sizeof count);
    if (len > 2) { /* partition, then its changes */
        uint32_t rest = (uint32_t)len - 2;
        reply_raw(&side->out, body, 2);
        reply_raw(&side->out, &rest, sizeof rest);
        reply_raw(&side->out, body + 2, rest);
    }
    message_end(&side->out, begun);
}

static void act(unsigned step, const uint8_t *body, size_t len)
{
    struct side *side = &sides[(step & STEP_ANSWERS) != 0];
    unsigned kind = step & 31;
    if (!side->conn) await_links();
    if (!side->conn || (kind == STEP_RAW && !len)) return;
    if (kind == 0)
        wait_us(1000 * (int64_t)len);
    else if (kind == STEP_RAW)
        reply_raw(&side->out, body, len);
    else if (kind == MESSAGE_FRAME && !(step & STEP_OWN))
        send_frame(side, body, len);
    else
        say(side, kind, body, len);
    if (kind == MESSAGE_PIECE || kind == MESSAGE_FRAME) wait_us(3000);
}

static void stop(void)
{
    char complaint[400];
    for (int p = 0; p < PARTITION_COUNT; p++) {
        if (partition_memory(node->partitions[p]) &&
            !partition_verify(node->partitions[p], complaint, sizeof complaint)) {
            fprintf(stderr, "%s\n", complaint);
            abort();
        }
    }
    node_stop(node, 0);
    for (int tries = 0; tries < 3000 && runs[0]; tries++) wait_us(10000);
    CHECK(!runs[0]);
    if (runs[1]) atomic_store(&node->cluster->stop, true);
    for (int tries = 0; tries < 3000 && runs[1]; tries++) wait_us(10000);
    CHECK(!runs[1]);
    struct io *first = shard_io(node->shards[0]);
    start_undo(node);
    io_destroy(first);
    config_free(&config);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    int error = 0;
    if (size < 3) return 0;
    const struct member address = {.port = PORT, .client_port = 6380, .host = "127.0.0.1"};
    bool founds = data[0] & 1;
    world = io_sim_world_create(1);
    io = io_create(world, &error);
    CHECK(io_listen_tcp(io, "127.0.0.1", PORT, 16, NULL, &listener) == 0);
    for (int i = 0; i < 2; i++) {
        sides[i] = (struct side){0};
        reply_init(&sides[i].out, 2);
    }
    members = (struct members){0};
    member_serve(&members, member_begin_life(&members, NODE, &address));
    id = founds ? 0 : 99;
    frames = 0;
    start(founds, data[0] & 2);
    wait_us(20000);
    await_links();
    for (size_t at = 1; at + 2 <= size;) {
        size_t len = (size_t)data[at + 1] * (data[at] & STEP_LONG ? 64 : 1), left = size - at - 2;
        if (len > left) len = left;
        act(data[at], data + at + 2, len);
        at += 2 + len;
    }
    wait_us(300000);
    stop();
    for (int i = 0; i < 2; i++) close_side(&sides[i]);
    for (int i = 0; i < 2; i++) {
        reply_free(&sides[i].out);
        free(sides[i].sent);
    }
    io_unlisten(listener);
    io_destroy(io);
    io_world_destroy(world);
    return 0;
}
