/* Links of a cluster: a node on virtual time is told what its input says by another one, which knows the
 * secret. Whatever that is, the node lives on, and its partitions are in order.
 *
 *   input = mode u8 | { step u8 | length u8 | bytes }*
 *
 * mode: 1: the node has no seed, and serves at once; else it repairs from us first. 2: it wants causal order.
 * A step is a message's kind less LINK_BLOCK - 1, sent with right checksums; 0x80: its length counts 64
 * bytes. A frame gets a head, and the length of its one batch, unless it has 0x20. A step 0 lets time go on,
 * 31 sends the bytes as they are. Alias 1 is ours, and 2 that of an earlier start. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "cluster/internal.h"
#include "io/hmac.h"
#include "sim/io/world.h"
#include "server/start.h"
#include "shard/shard.h"
#include "sim/verify/verify.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

#define SECRET      "s"
#define NODE        2
#define ORIGIN      (77 * ORIGIN_NODES + NODE)
#define VICTIM_PORT 7000
#define PORT        7001
#define TURN_US     20
#define STEP_RAW    31
#define STEP_LONG   0x80
#define STEP_OWN    0x20

struct side {
    struct io_conn *conn;
    bool is_open, is_sending, is_ending;
    uint8_t in[1 << 16];
    size_t in_len;
    struct buffer out, sent;
};

static struct io_world *world;
static struct node *node;
static struct config config;
static struct io *io;
static struct side ours;
static uint64_t frames;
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
    size_t begun = link_message_begin(&side->out, (enum link_message)kind);
    buffer_append(&side->out, body, len);
    link_message_end(&side->out, begun);
}

static const struct link_greeting greeting = {
    .version = UINT16_MAX, .node = NODE, .origin = ORIGIN, .databases = 16, .link = 1};

static void open_side(struct side *side, const uint8_t *challenge)
{
    static const struct member_table table = {
        .cluster_id = 99, .entries[NODE] = {1, ORIGIN, 0, MEMBER_IS_SERVING, {PORT, 6380, "127.0.0.1"}}};
    const struct {
        uint16_t alias;
        uint8_t is_kept;
        uint64_t origin;
    } __attribute__((packed)) origins[] = {{1, true, ORIGIN}, {2, true, ORIGIN + ORIGIN_NODES}};
    uint8_t gossip[1 + MEMBER_TABLE_BYTES_MAX] = {MEMBERSHIP_SERVING}, proof[HMAC_BYTES];
    struct {
        struct link_greeting dialler, acceptor;
        uint8_t by_dialler;
    } __attribute__((packed)) text = {.dialler = greeting, .by_dialler = true};
    memcpy(&text.acceptor, challenge, sizeof text.acceptor);
    hmac_make(SECRET, strlen(SECRET), &text, sizeof text, proof);
    say(side, LINK_PROOF, proof, sizeof proof);
    say(side, LINK_ORIGINS, origins, sizeof origins);
    say(side, LINK_GOSSIP, gossip, 1 + member_table_encode(&table, gossip + 1));
    side->is_open = true;
}

static void hear(struct side *side)
{
    struct message_head head;
    while (side->in_len >= sizeof head) {
        memcpy(&head, side->in, sizeof head);
        size_t whole = sizeof head + head.len;
        if (side->in_len < whole) {
            if (whole > sizeof side->in) side->in_len = 0;
            return;
        }
        if (head.kind == LINK_CHALLENGE) open_side(side, side->in + sizeof head);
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
    side->conn = io_connect(io, "127.0.0.1", VICTIM_PORT, side, &error);
}

static void complete(const struct io_completion *done)
{
    struct side *side = done->user;
    switch ((enum io_op)done->op) {
    case IO_CONNECT:
        if (done->result == 0) say(side, LINK_HELLO, &greeting, sizeof greeting);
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
        buffer_free(&side->out);
        buffer_free(&side->sent);
        *side = (struct side){0};
        return;
    default: return;
    }
}

static void send_side(struct side *side)
{
    if (!side->conn || side->is_ending || side->is_sending || !buffer_len(&side->out)) return;
    buffer_free(&side->sent);
    side->sent = side->out;
    buffer_init(&side->out);
    side->is_sending = true;
    io_send(side->conn, &(struct io_slice){side->sent.begin, buffer_len(&side->sent)}, 1);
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
    send_side(&ours);
    io_sim_step(world, anybody ? io_sim_now_us(world) + TURN_US : until_us);
}

static void wait_us(int64_t us)
{
    for (int64_t until_us = io_sim_now_us(world) + us; io_sim_now_us(world) < until_us;) turn(until_us);
}

static void await_link(void)
{
    for (int tries = 0; tries < 100 && !ours.is_open; tries++) {
        if (!ours.conn) connect_side(&ours);
        wait_us(10000);
    }
}

/* ---- input ---- */

static void send_frame(struct side *side, const uint8_t *body, size_t len)
{
    size_t begun = link_message_begin(&side->out, LINK_FRAME);
    write_alias(&side->out, 1);
    write_varint(&side->out, frames);
    write_varint(&side->out, ++frames);
    write_string(&side->out, len % 8 ? SLICE("") : SLICE("\2\0\1")); /* a cause that never comes */
    if (len > 1) {                                                   /* partition, then its entries */
        uint32_t rest = (uint32_t)len - 1;
        write_byte(&side->out, body[0]);
        buffer_append(&side->out, &rest, sizeof rest);
        buffer_append(&side->out, body + 1, rest);
    }
    link_message_end(&side->out, begun);
}

static void act(unsigned step, const uint8_t *body, size_t len)
{
    struct side *side = &ours;
    unsigned kind = step & 31;
    if (!side->conn) await_link();
    if (!side->conn || (kind == STEP_RAW && !len)) return;
    if (kind == 0)
        wait_us(1000 * (int64_t)len);
    else if (kind == STEP_RAW)
        buffer_append(&side->out, body, len);
    else if (LINK_BLOCK - 1 + kind == LINK_FRAME && !(step & STEP_OWN))
        send_frame(side, body, len);
    else
        say(side, LINK_BLOCK - 1 + kind, body, len);
    wait_us(3000);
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
    world = io_sim_world_create(1);
    io = io_create(world, &error);
    ours = (struct side){0};
    frames = 0;
    start(data[0] & 1, data[0] & 2);
    wait_us(20000);
    await_link();
    CHECK(ours.is_open);
    for (size_t at = 1; at + 2 <= size;) {
        size_t len = (size_t)data[at + 1] * (data[at] & STEP_LONG ? 64 : 1), left = size - at - 2;
        if (len > left) len = left;
        act(data[at], data + at + 2, len);
        at += 2 + len;
    }
    wait_us(300000);
    stop();
    close_side(&ours);
    buffer_free(&ours.out);
    buffer_free(&ours.sent);
    io_destroy(io);
    io_world_destroy(world);
    return 0;
}
