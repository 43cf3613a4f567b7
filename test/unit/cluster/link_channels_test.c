/* A link's channels (cluster/link/channels.h): messages arrive whole and in the promised order, however the
 * bytes are cut or compressed, and small ones pass large ones. Damaged and malformed pieces are refused. */
#include <stdarg.h>
#include <stddef.h>
#include <setjmp.h>
#include <stdint.h>
#include <cmocka.h>

#include <stdlib.h>

#include "base/prng.h"
#include "cluster/link/channels.h"
#include "cluster/link/pace.h"
#include "cluster/stream/frame.h"

#define HEAD_BYTES   sizeof(struct message_head)
#define MESSAGES_MAX 200
#define LARGE_BYTES  ((size_t)10 * LINK_PIECE_BYTES)

static const enum link_message kinds[CHANNEL_COUNT] = {LINK_LEASE,         LINK_HOME,   LINK_REPLIES,
                                                       LINK_LARGE_REPLIES, LINK_TUNNEL, LINK_FRAME};

/* Both ends of one direction. A body begins with the number of its message. */
struct pair {
    struct prng prng;
    struct buffer out;
    struct link_queues queues;
    struct squeeze_writer compressor;
    struct link_reader reader;
    struct {
        struct buffer bytes;
        enum link_channel channel;
        bool has_arrived;
    } messages[MESSAGES_MAX];
    unsigned written, arrived;
};

static struct pair *pair_create(uint64_t seed)
{
    struct pair *pair = calloc(1, sizeof *pair);
    prng_seed(&pair->prng, seed);
    return pair;
}

static void pair_free(struct pair *pair)
{
    for (unsigned i = 0; i < pair->written; i++) buffer_free(&pair->messages[i].bytes);
    buffer_free(&pair->out);
    link_queues_free(&pair->queues);
    squeeze_writer_free(&pair->compressor);
    link_reader_free(&pair->reader);
    free(pair);
}

static struct slice make_message(struct pair *pair, enum link_channel channel, size_t len)
{
    struct buffer *bytes = &pair->messages[pair->written].bytes;
    pair->messages[pair->written].channel = channel;
    link_message_begin(bytes, kinds[channel]);
    write_byte(bytes, pair->written++);
    while (buffer_len(bytes) < HEAD_BYTES + len) write_word(bytes, prng_below(&pair->prng, 1 << 20));
    buffer_truncate(bytes, HEAD_BYTES + len);
    link_message_end(bytes, 0);
    return buffer_contents(bytes);
}

static void write_message(struct pair *pair, enum link_channel channel, size_t len)
{
    const struct slice message = make_message(pair, channel, len);
    buffer_append(&pair->out, message.ptr, message.len);
}

static struct frame *make_frame(struct pair *pair, size_t len)
{
    const struct slice message = make_message(pair, CHANNEL_STREAM, len);
    struct frame *frame = calloc(1, sizeof *frame);
    frame->message = memcpy(malloc(message.len), message.ptr, message.len);
    frame->len = message.len;
    frame->references = 1;
    return frame;
}

/* Appends the bytes of one send to `wire`, which may already have control messages. */
static void cut(struct pair *pair, bool with_stream, struct buffer *wire)
{
    struct io_slice slices[LINK_PIECE_SLICES_MAX];
    assert_true(link_queues_add(&pair->queues, &pair->out, wire));
    const size_t control_bytes = buffer_len(wire);
    const int count = link_queues_cut(&pair->queues, with_stream, slices);
    assert_in_range(count, 0, LINK_PIECE_SLICES_MAX);
    for (int i = 0; i < count; i++) buffer_append(wire, slices[i].ptr, slices[i].len);
    /* One piece of each channel, but COMMANDS and LARGE share theirs. */
    assert_in_range(buffer_len(wire) - control_bytes, 0,
                    (CHANNEL_COUNT - 2) * (HEAD_BYTES + LINK_PIECE_BYTES));
    link_queues_end_send(&pair->queues);
}

static void compress(struct pair *pair, struct buffer *wire)
{
    struct buffer blocks = {0};
    for (struct slice rest = buffer_contents(wire), block; rest.len;) {
        assert_true(squeeze_write(&pair->compressor, &rest, 1, &block));
        const size_t begun = link_message_begin(&blocks, LINK_BLOCK);
        buffer_append(&blocks, block.ptr, block.len);
        link_message_end(&blocks, begun);
    }
    buffer_free(wire);
    *wire = blocks;
}

static void note_arrival(struct pair *pair, const uint8_t *message)
{
    const unsigned number = message[HEAD_BYTES];
    assert_true(number < pair->written && !pair->messages[number].has_arrived);
    const struct slice wanted = buffer_contents(&pair->messages[number].bytes);
    assert_true(!memcmp(message, wanted.ptr, HEAD_BYTES) && !memcmp(message, wanted.ptr, wanted.len));
    for (unsigned i = 0; i < number; i++) {
        const enum link_channel channel = pair->messages[i].channel;
        const enum link_channel own = pair->messages[number].channel;
        const bool is_before_large = channel == CHANNEL_COMMANDS && own == CHANNEL_LARGE;
        if (channel == own || channel == CHANNEL_CONTROL || is_before_large) /* O1 to O3 */
            assert_true(pair->messages[i].has_arrived);
    }
    pair->messages[number].has_arrived = true;
    pair->arrived++;
}

/* In parts of random lengths. Frees `wire`, and returns LINK_READ_ALL or the problem. */
static enum link_read receive(struct pair *pair, bool is_open, struct buffer *wire)
{
    enum link_read result = LINK_READ_ALL;
    for (size_t at = 0; at < buffer_len(wire) && result <= LINK_READ_ALL;) {
        const size_t most = 1 + prng_below(&pair->prng, prng_below(&pair->prng, 2) ? 20 : 50000);
        struct slice data = {wire->begin + at, most < buffer_len(wire) - at ? most : buffer_len(wire) - at};
        at += data.len;
        for (uint8_t *message;
             (result = link_reader_next(&pair->reader, is_open, &data, &message)) == LINK_READ_MESSAGE;) {
            note_arrival(pair, message);
            free(message);
        }
    }
    buffer_free(wire);
    return result;
}

static void send_once(struct pair *pair, bool with_stream)
{
    struct buffer wire = {0};
    cut(pair, with_stream, &wire);
    assert_int_equal(receive(pair, true, &wire), LINK_READ_ALL);
}

static void lend_message(struct pair *pair, enum link_channel channel, size_t len)
{
    const char *body = make_message(pair, channel, len).ptr + HEAD_BYTES;
    const size_t from = prng_below(&pair->prng, len), to = from + prng_below(&pair->prng, len - from + 1);
    char *lent = memcpy(malloc(len), body + from, to - from);
    assert_true(link_queues_add_lent(&pair->queues, kinds[channel], (struct slice){body, from},
                                     (struct link_loan){{lent, to - from}, lent, free},
                                     (struct slice){body + to, len - to}));
}

static void write_some(struct pair *pair, struct buffer *wire)
{
    static const size_t sizes[] = {10, 3000, 40000, 200000};
    const enum link_channel channel = (enum link_channel)prng_below(&pair->prng, CHANNEL_COUNT);
    const size_t len = 1 + prng_below(&pair->prng, sizes[prng_below(&pair->prng, channel ? 4 : 2)]);
    if (channel == CHANNEL_STREAM && prng_below(&pair->prng, 2)) {
        assert_true(link_queues_add(&pair->queues, &pair->out, wire));
        assert_true(link_queues_add_frame(&pair->queues, make_frame(pair, len)));
    } else if (channel == CHANNEL_HOME && prng_below(&pair->prng, 2)) {
        assert_true(link_queues_add(&pair->queues, &pair->out, wire));
        lend_message(pair, channel, len);
    } else {
        write_message(pair, channel, len);
    }
}

static void messages_arrive_whole_and_in_order(void **state)
{
    for (uint64_t seed = 0; seed < 20; seed++) {
        struct pair *pair = pair_create(seed);
        while (pair->written < MESSAGES_MAX || pair->queues.bytes) {
            struct buffer wire = {0};
            for (uint64_t left = prng_below(&pair->prng, 2 + 4 * seed); left && pair->written < MESSAGES_MAX;
                 left--)
                write_some(pair, &wire);
            if (!pair->queues.bytes && !buffer_len(&wire) && prng_below(&pair->prng, 2)) {
                wire = pair->out; /* without pieces */
                buffer_init(&pair->out);
            }
            cut(pair, prng_below(&pair->prng, 4), &wire);
            if (prng_below(&pair->prng, 2)) compress(pair, &wire);
            assert_int_equal(receive(pair, true, &wire), LINK_READ_ALL);
        }
        assert_int_equal(pair->arrived, MESSAGES_MAX);
        assert_int_equal(pair->queues.memory_bytes + link_reader_memory_bytes(&pair->reader), 0);
        pair_free(pair);
    }
}

static void small_messages_pass_large_ones(void **state)
{
    struct pair *pair = pair_create(1);
    write_message(pair, CHANNEL_STREAM, LARGE_BYTES);
    write_message(pair, CHANNEL_HOME, LARGE_BYTES);
    write_message(pair, CHANNEL_LARGE, LARGE_BYTES);
    for (unsigned sends = 1; sends <= 10; sends++) {
        write_message(pair, CHANNEL_COMMANDS, 100);
        write_message(pair, CHANNEL_CONTROL, 100);
        send_once(pair, true);
        assert_int_equal(pair->arrived, 2 * sends);
        assert_int_equal(link_reader_frame_bytes(&pair->reader), sends * LINK_PIECE_BYTES);
    }
    send_once(pair, true);
    assert_int_equal(pair->arrived, pair->written);
    pair_free(pair);
}

static void a_held_stream_holds_up_no_other_channel(void **state)
{
    struct pair *pair = pair_create(1);
    for (int channel = CHANNEL_STREAM; channel >= 0; channel--) write_message(pair, channel, 100);
    send_once(pair, false);
    assert_int_equal(pair->arrived, CHANNEL_COUNT - 1);
    assert_int_equal(pair->reader.bytes[CHANNEL_STREAM], 0);
    send_once(pair, true);
    assert_int_equal(pair->arrived, CHANNEL_COUNT);
    assert_int_equal(pair->reader.bytes[CHANNEL_STREAM], HEAD_BYTES + 100);
    pair_free(pair);
}

static void large_messages_are_not_copied(void **state)
{
    struct pair *pair = pair_create(1);
    struct buffer control = {0};
    struct io_slice slices[LINK_PIECE_SLICES_MAX];
    write_message(pair, CHANNEL_HOME, LARGE_BYTES);
    write_message(pair, CHANNEL_COMMANDS, LARGE_BYTES);
    const char *written = pair->out.begin;
    struct frame *frame = make_frame(pair, LARGE_BYTES);
    frame->references++;
    assert_true(link_queues_add(&pair->queues, &pair->out, &control));
    assert_true(link_queues_add_frame(&pair->queues, frame));
    assert_int_equal(link_queues_cut(&pair->queues, true, slices), 6);
    assert_ptr_equal(slices[1].ptr, written);
    assert_ptr_equal(slices[3].ptr, written + HEAD_BYTES + LARGE_BYTES);
    assert_ptr_equal(slices[5].ptr, frame->message);
    pair_free(pair);
    assert_int_equal(frame->references, 1);
    frame_release(frame);
}

static void a_short_message_keeps_no_large_buffer_alive(void **state)
{
    struct pair *pair = pair_create(1);
    write_message(pair, CHANNEL_HOME, LARGE_BYTES);
    write_message(pair, CHANNEL_STREAM, 100);
    send_once(pair, false);
    assert_true(pair->queues.memory_bytes > LARGE_BYTES);
    while (!pair->arrived) send_once(pair, false);
    assert_in_range(pair->queues.memory_bytes, 100, 1000);
    pair_free(pair);
}

/* note_arrival() checks that nothing wrong is delivered before that. */
static void each_damaged_bit_is_noticed(void **state)
{
    for (size_t bit = 0, bits = 1; bit < bits; bit++) {
        struct pair *pair = pair_create(bit);
        struct buffer wire = {0};
        for (int i = 0; i < 2 * CHANNEL_COUNT; i++) write_message(pair, i % CHANNEL_COUNT, 5);
        cut(pair, true, &wire);
        bits = 8 * buffer_len(&wire);
        ((uint8_t *)wire.begin)[bit / 8] ^= (uint8_t)(1 << bit % 8);
        assert_int_equal(receive(pair, true, &wire), LINK_READ_DAMAGED);
        pair_free(pair);
    }
}

static void write_piece(struct buffer *wire, enum link_channel channel, struct slice bytes)
{
    const struct message_head head = link_piece_head(link_piece_kind(channel), (uint32_t)bytes.len);
    buffer_append(wire, &head, sizeof head);
    buffer_append(wire, bytes.ptr, bytes.len);
}

enum flaw {
    FLAW_NONE,
    FLAW_NOT_OPEN,
    FLAW_EMPTY,
    FLAW_CHECKSUM,
    FLAW_OTHER_CHANNEL,
    FLAW_NESTED_PIECE,
    FLAW_NESTED_BLOCK,
    FLAW_BLOCK_IN_BLOCK,
    FLAW_WHOLE_IN_HEAD,
    FLAW_WHOLE_IN_BODY,
    FLAW_COUNT,
};

static void write_flawed(struct pair *pair, enum flaw flaw, struct buffer *wire)
{
    const struct slice message = make_message(pair, CHANNEL_HOME, 20);
    struct buffer *inner = &pair->out;
    switch (flaw) {
    case FLAW_EMPTY: write_piece(wire, CHANNEL_HOME, SLICE("")); return;
    case FLAW_OTHER_CHANNEL: write_piece(wire, CHANNEL_STREAM, message); return;
    case FLAW_CHECKSUM:
        link_message_begin(wire, LINK_HOME_PIECE);
        buffer_append(wire, message.ptr, message.len);
        link_message_end(wire, 0);
        return;
    case FLAW_NESTED_PIECE:
    case FLAW_NESTED_BLOCK:
        write_piece(inner, CHANNEL_HOME, message);
        if (flaw == FLAW_NESTED_BLOCK) compress(pair, inner);
        write_piece(wire, CHANNEL_HOME, buffer_contents(inner));
        return;
    case FLAW_BLOCK_IN_BLOCK:
        link_message_end(wire, link_message_begin(wire, LINK_BLOCK));
        compress(pair, wire);
        return;
    case FLAW_WHOLE_IN_HEAD:
    case FLAW_WHOLE_IN_BODY:
        write_piece(wire, CHANNEL_HOME, (struct slice){message.ptr, flaw == FLAW_WHOLE_IN_HEAD ? 5 : 20});
        buffer_append(wire, message.ptr, message.len);
        return;
    default: write_piece(wire, CHANNEL_HOME, message);
    }
}

static void malformed_pieces_are_refused(void **state)
{
    for (int flaw = FLAW_NONE; flaw < FLAW_COUNT; flaw++) {
        struct pair *pair = pair_create(1);
        struct buffer wire = {0};
        write_flawed(pair, flaw, &wire);
        assert_int_equal(receive(pair, flaw != FLAW_NOT_OPEN, &wire),
                         flaw == FLAW_NONE ? LINK_READ_ALL : LINK_READ_MALFORMED);
        assert_int_equal(pair->arrived, flaw == FLAW_NONE);
        pair_free(pair);
    }
}

static void a_link_that_is_not_open_gets_no_memory_beyond_a_greeting(void **state)
{
    struct pair *pair = pair_create(1);
    write_message(pair, CHANNEL_CONTROL, LINK_GREETING_MAX);
    write_message(pair, CHANNEL_CONTROL, LINK_GREETING_MAX + 1);
    assert_int_equal(receive(pair, false, &pair->out), LINK_READ_TOO_LONG);
    assert_int_equal(pair->arrived, 1);
    assert_int_equal(link_reader_memory_bytes(&pair->reader), 0);
    pair_free(pair);
}

/* Sends 10 KB at a time for two seconds. */
static unsigned pace_after(unsigned halvings, int64_t send_us, int64_t idle_us)
{
    struct link_pace pace = {0};
    for (int64_t now_us = 1; now_us < 2000000; now_us += send_us + idle_us) {
        pace_begin_send(&pace, now_us, 10000);
        halvings = pace_end_send(&pace, now_us + send_us, halvings);
    }
    return halvings;
}

static void pieces_shrink_only_on_a_link_that_is_slow_and_busy(void **state)
{
    assert_int_equal(pace_after(0, 1000, 0), 0);
    assert_int_equal(pace_after(0, 1000, 200000), 0);
    assert_int_equal(pace_after(0, 50000, 0), 2);
    assert_int_equal(pace_after(0, 900000, 0), PACE_HALVINGS_MAX);
    assert_int_equal(pace_after(2, 1000, 200000), 2);
    assert_int_equal(pace_after(PACE_HALVINGS_MAX, 1000, 1000), 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(messages_arrive_whole_and_in_order),
        cmocka_unit_test(small_messages_pass_large_ones),
        cmocka_unit_test(pieces_shrink_only_on_a_link_that_is_slow_and_busy),
        cmocka_unit_test(a_held_stream_holds_up_no_other_channel),
        cmocka_unit_test(large_messages_are_not_copied),
        cmocka_unit_test(a_short_message_keeps_no_large_buffer_alive),
        cmocka_unit_test(each_damaged_bit_is_noticed),
        cmocka_unit_test(malformed_pieces_are_refused),
        cmocka_unit_test(a_link_that_is_not_open_gets_no_memory_beyond_a_greeting),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
