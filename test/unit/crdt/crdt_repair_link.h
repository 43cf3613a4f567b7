/* An exchange of crdt/repair/repair.h between two nodes of crdt_world.h, with a spool in memory. The test
 * decides when each end takes a step or a message. Included once per program. */
#ifndef WEFT_TEST_CRDT_REPAIR_LINK_H
#define WEFT_TEST_CRDT_REPAIR_LINK_H

#include "crdt_world.h"

#include "crdt/repair/message.h"

#define RECEIVER (&world.nodes[0])
#define SOURCE   (&world.nodes[1])

/* One direction. It keeps all that was ever sent. */
struct pipe {
    struct buffer bytes;
    size_t taken;
};

static struct link {
    struct repair_tree *trees[NODES_MAX];
    struct node *to, *from;
    struct repair_receiver *receiver;
    struct repair_source *source;
    enum repair_status receiver_status, source_status;
    struct pipe to_receiver, to_source;
    struct buffer spool;
    unsigned spool_calls, failing_spool_call; /* counted from 1; 0: none */
    struct slice last_read;                   /* from the spool */
    unsigned work;                            /* of a step */
    bool omits_confirmed;
    /* May replace a message on its way. False: it is lost. */
    bool (*tamper)(struct slice *message);
} wire;

/* ---- the spool ---- */

static bool spool_works(void *context)
{
    return ++wire.spool_calls != wire.failing_spool_call;
}

static bool spool_append(void *context, const void *bytes, size_t len)
{
    buffer_append(&wire.spool, bytes, len);
    return spool_works(context) && !wire.spool.failed;
}

static bool spool_read(void *context, uint64_t offset, void *bytes, size_t len)
{
    assert_true(offset + len <= buffer_len(&wire.spool));
    wire.last_read = (struct slice){wire.spool.begin + offset, len};
    memcpy(bytes, wire.last_read.ptr, len);
    return spool_works(context);
}

static const struct repair_spool memory_spool = {spool_append, spool_works, spool_read, NULL};

/* ---- nodes ---- */

/* The trees take the place of the world's watcher, which its verification needs. */
static inline void link_begin(const char *title, uint64_t seed, int size, unsigned caches, size_t dirty_bytes)
{
    world_begin(title, seed, size, caches);
    world.skips_verify = world.splits_batches = true;
    wire.work = 100;
    for (int i = 0; i < size; i++) {
        wire.trees[i] = repair_tree_create(world.nodes[i].crdt, world.nodes[i].partition, dirty_bytes);
        assert_non_null(wire.trees[i]);
    }
}

static void link_close(void)
{
    repair_receiver_destroy(wire.receiver);
    repair_source_destroy(wire.source);
    wire.receiver = NULL;
    wire.source = NULL;
    buffer_free(&wire.to_receiver.bytes);
    buffer_free(&wire.to_source.bytes);
    buffer_free(&wire.spool);
    wire.to_receiver = wire.to_source = (struct pipe){0};
    wire.spool = (struct buffer){0};
    wire.spool_calls = 0;
    wire.last_read = (struct slice){0};
}

static void link_end(void)
{
    link_close();
    for (int i = 0; i < NODES_MAX; i++) repair_tree_destroy(wire.trees[i]);
    wire = (struct link){0};
    world_end();
}

static int link_teardown(void **state)
{
    link_end();
    return world_teardown(state);
}

#define link_test(test) cmocka_unit_test_teardown(test, link_teardown)

/* Sets the keys f<first> to f<end - 1>, spread over two databases. */
static inline void fill(struct node *node, unsigned first, unsigned end, const char *value)
{
    for (unsigned i = first; i < end; i++) {
        char text[100];
        (void)snprintf(text, sizeof text, "SET f%u %s", i, value);
        run_line(node, parse_line(i % 2, text));
    }
}

/* The digests of all keys, and the summary. The text is equal for equal states of one node. */
static inline void describe(struct node *node, struct buffer *out)
{
    char complaint[400];
    struct buffer names = {0}, summary = {0};
    expect(crdt_verify(node->crdt, complaint, sizeof complaint), "%c: %s", node->name, complaint);
    buffer_clear(out);
    size_t count = list_keys(node, NULL, &names);
    for (size_t i = 0; i < count; i++) {
        const struct key_name *name = (const struct key_name *)names.begin + i;
        unsigned long long digest = digest_of(node, name);
        if (digest) text_add(out, "db %d %s: %016llx\n", name->db, name->bytes, digest);
    }
    crdt_export_summary(node->crdt, &summary);
    buffer_truncate(&summary, summary_len_before_floor(slice_of(&summary)));
    for (const char *at = summary.begin; at < summary.at; at++) text_add(out, "%02x", (uint8_t)*at);
    buffer_free(&names);
    buffer_free(&summary);
}

/* ---- an exchange ---- */

static inline void link_open(struct node *to, struct node *from)
{
    link_close();
    wire.to = to;
    wire.from = from;
    wire.receiver = repair_receiver_create(wire.trees[to - world.nodes], &memory_spool);
    wire.source = repair_source_create(wire.trees[from - world.nodes]);
    if (wire.source && !wire.omits_confirmed) repair_source_send_confirmed(wire.source, to->id);
    wire.receiver_status = wire.receiver && wire.source ? REPAIR_WORKING : REPAIR_FAILED;
    wire.source_status = REPAIR_WAITING;
}

static inline bool pipe_is_empty(const struct pipe *pipe)
{
    return pipe->taken == buffer_len(&pipe->bytes);
}

static bool pipe_take(struct pipe *pipe, struct slice *message)
{
    if (pipe_is_empty(pipe)) return false;
    struct slice rest = {pipe->bytes.begin + pipe->taken, buffer_len(&pipe->bytes) - pipe->taken};
    assert_true(repair_take_message(&rest, message));
    pipe->taken = buffer_len(&pipe->bytes) - rest.len;
    return !wire.tamper || wire.tamper(message);
}

static inline enum repair_hold hold(void)
{
    return repair_receiver_hold(wire.receiver);
}

static void step_receiver(void)
{
    wire.receiver_status = repair_receiver_step(wire.receiver, wire.work, &wire.to_source.bytes);
}

static void step_source(void)
{
    wire.source_status = repair_source_step(wire.source, wire.work, &wire.to_receiver.bytes);
}

static void feed_receiver(void)
{
    struct slice message;
    struct translation translation;
    if (!pipe_take(&wire.to_receiver, &message)) return;
    translate_from(wire.to, wire.from, &translation);
    const struct repair_aliases aliases = {translation.origins, translation.local, translation.last};
    wire.receiver_status = repair_receiver_receive(wire.receiver, message, &aliases, &wire.to_source.bytes);
}

static void feed_source(void)
{
    struct slice message;
    if (pipe_take(&wire.to_source, &message))
        wire.source_status = repair_source_receive(wire.source, message, &wire.to_receiver.bytes);
}

static inline bool link_has_failed(void)
{
    return wire.receiver_status >= REPAIR_FAILED || wire.source_status == REPAIR_FAILED;
}

/* False also if both ends wait for a message that will not come. */
static inline bool link_is_busy(void)
{
    return !link_has_failed() &&
           (wire.receiver_status == REPAIR_WORKING || wire.source_status == REPAIR_WORKING ||
            !pipe_is_empty(&wire.to_receiver) || !pipe_is_empty(&wire.to_source));
}

/* A step of each end, and the delivery of what they have sent. */
static inline void link_turn(void)
{
    step_receiver();
    while (!link_has_failed() && !pipe_is_empty(&wire.to_source)) feed_source();
    if (!link_has_failed()) step_source();
    while (!link_has_failed() && !pipe_is_empty(&wire.to_receiver)) feed_receiver();
}

/* Returns the number of turns. */
static inline unsigned link_run(void)
{
    unsigned turns = 0;
    for (; link_is_busy(); link_turn()) expect(++turns < 100000, "the exchange does not end");
    return turns;
}

static inline void expect_done(void)
{
    const char *error = repair_receiver_error(wire.receiver);
    if (!error) error = repair_source_error(wire.source);
    expect(wire.receiver_status == REPAIR_DONE && wire.source_status == REPAIR_DONE, "not done: %s",
           error ? error : "both ends wait");
    node_commit_nothing(wire.to, "a repair");
}

static inline struct repair_counts link_repair(struct node *to, struct node *from)
{
    link_open(to, from);
    link_run();
    expect_done();
    return repair_receiver_counts(wire.receiver);
}

static inline size_t link_bytes(void)
{
    return buffer_len(&wire.to_receiver.bytes) + buffer_len(&wire.to_source.bytes);
}

/* From this offset on. */
static inline bool pipe_has(const struct pipe *pipe, enum repair_message kind, size_t from)
{
    struct slice message, rest = {buffer_contents(&pipe->bytes).ptr + from, buffer_len(&pipe->bytes) - from};
    while (repair_take_message(&rest, &message))
        if (*message.ptr == (char)kind) return true;
    return false;
}

#endif
