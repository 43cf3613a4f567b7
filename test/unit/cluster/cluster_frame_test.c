/* Frames and vector reports (cluster/stream/frame.h, vectors.h): what several lanes have changed comes out by
 * partition, in order, with the receiver's aliases. A message that is cut short or damaged is refused, or is
 * a valid one, and nothing outside its bytes is read. */
#include <stdarg.h>
#include <stddef.h>
#include <setjmp.h>
#include <stdint.h>
#include <cmocka.h>

#include <stdlib.h>

#include "base/prng.h"
#include "cluster/stream/frame.h"
#include "cluster/stream/vectors.h"
#include "crdt/partition/shortcut/shortcut.h"

#define LANES      3
#define ENTRIES    300
#define PARTITIONS 5
#define SELF       1 /* the sender's aliases */
#define OTHER      2

static const char text[] = "keys, values and messages are taken from these bytes";
static const uint16_t aliases[] = {0, 3, 1};
static struct origins origins;
static struct stream_names names;
static const struct frame_sender sender = {&origins, aliases, OTHER, 16, false, &names};

static struct stream_names names_of(const uint16_t *own, uint32_t last_alias, struct stream_name *room)
{
    for (uint32_t alias = 0; alias <= last_alias; alias++)
        room[alias] = (struct stream_name){own[alias] ? 1 : 0, own[alias]};
    return (struct stream_names){&origins, last_alias + 1, room};
}

/* An entry, with the receiver's aliases. */
struct expected {
    uint16_t partition;
    enum frame_kind kind;
    uint64_t own_time, other_time; /* of its vector */
    struct buffer bytes;
};

struct story {
    struct prng prng;
    struct log_epochs epochs;
    struct log_lane lanes[LANES];
    struct frame_sorter sorter;
    struct expected entries[ENTRIES];
    struct {
        uint32_t sequence;
        uint64_t own_time, other_time;
        bool has_seen_more;
    } partitions[PARTITIONS];
};

static int set_up(void **state)
{
    for (unsigned node = 1; node <= 3; node++)
        origins_intern(&origins, origin_id(node * UINT64_C(1000), node));
    static struct stream_name room[OTHER + 1];
    names = names_of(aliases, OTHER, room);
    return 0;
}

static struct slice some_text(struct prng *prng)
{
    return (struct slice){text, prng_below(prng, sizeof text)};
}

static void write_set(struct buffer *out, uint64_t dot, struct slice key)
{
    short_write(&(struct short_change){.form = SHORT_SET,
                                       .type = ITEM_STRING,
                                       .dot = dot,
                                       .key = key,
                                       .at_ms = EXPIRY_NONE,
                                       .value = key},
                out);
}

static void add_entry(struct story *s, struct expected *expected)
{
    const unsigned p = (unsigned)prng_below(&s->prng, PARTITIONS);
    const enum frame_kind kind =
        prng_below(&s->prng, 2) ? FRAME_CHANGE : (enum frame_kind)prng_below(&s->prng, 4);
    const struct slice key = some_text(&s->prng);
    struct buffer seen = {0};
    struct buffer bytes = {0};
    if (prng_below(&s->prng, 4) == 0) {
        s->partitions[p].other_time++;
        s->partitions[p].has_seen_more = true;
    }
    *expected = (struct expected){
        (uint16_t)(p * 60), kind, s->partitions[p].own_time, s->partitions[p].other_time, {0}};
    if (kind <= FRAME_BARRIER && expected->own_time) write_word(&seen, dot_make(expected->own_time, SELF));
    if (kind <= FRAME_BARRIER && expected->other_time)
        write_word(&seen, dot_make(expected->other_time, OTHER));
    if (kind == FRAME_CHANGE) {
        const uint64_t time = s->partitions[p].own_time += 1 + prng_below(&s->prng, 1000);
        write_set(&bytes, dot_make(time, SELF), key);
        write_set(&expected->bytes, dot_make(time, aliases[SELF]), key);
    } else if (kind != FRAME_BARRIER) {
        write_string(&bytes, key);
        write_string(&expected->bytes, key);
    } else if (key.len % 2) { /* an eviction notice of the key "k" */
        BUFFER_APPEND_LITERAL(&bytes, "\0\0\0\0k");
        BUFFER_APPEND_LITERAL(&expected->bytes, "\0\0\0\0k");
    }
    struct log_lane *lane = &s->lanes[prng_below(&s->prng, LANES)];
    frame_add(&s->epochs, lane, expected->partition, ++s->partitions[p].sequence,
              &(struct frame_entry){kind, buffer_contents(&seen), buffer_contents(&bytes)},
              s->partitions[p].has_seen_more);
    if (kind == FRAME_CHANGE) s->partitions[p].has_seen_more = false;
    log_lane_end(&s->epochs, lane);
    buffer_free(&seen);
    buffer_free(&bytes);
}

static struct frame *tell_story(struct story *s, uint64_t seed, unsigned entries)
{
    struct log_chunks operations = {0};
    struct buffer causes = {0};
    uint64_t epoch = 0;
    memset(s, 0, sizeof *s);
    prng_seed(&s->prng, seed);
    s->epochs.now = 1;
    for (unsigned p = 0; p < PARTITIONS; p++) s->partitions[p].sequence = UINT32_MAX - 20; /* it wraps */
    for (unsigned i = 0; i < entries; i++) add_entry(s, &s->entries[i]);
    assert_true(log_lanes_take(&s->epochs, s->lanes, LANES, &epoch, &operations));
    positions_add(&causes, OTHER, 300);
    struct frame *frame = frame_create(SELF, 7, 9, buffer_contents(&causes), &operations, &s->sorter);
    assert_non_null(frame);
    log_chunks_free(&s->epochs, &operations);
    buffer_free(&causes);
    return frame;
}

static void end_story(struct story *s)
{
    for (unsigned i = 0; i < ENTRIES; i++) buffer_free(&s->entries[i].bytes);
    for (unsigned i = 0; i < LANES; i++) log_chunks_free(&s->epochs, &s->lanes[i].open);
    log_epochs_free(&s->epochs);
    frame_sorter_free(&s->sorter);
}

/* `at`: a byte to change by `bits`. */
static struct frame *receive(const struct frame *sent, size_t len, size_t at, uint8_t bits)
{
    bool is_malformed;
    uint8_t *message = malloc(len);
    memcpy(message, sent->message, len);
    message[at] ^= bits;
    struct frame *frame = frame_parse(message, len, &sender, &is_malformed);
    assert_int_equal(frame == NULL, is_malformed);
    return frame;
}

static uint64_t time_in(struct slice seen, uint16_t alias)
{
    uint64_t time = 0;
    for (struct reader reader = reader_of(seen); reader_has_more(&reader);) {
        const uint64_t dot = read_dot(&reader);
        if (dot_alias(dot) == alias) time = dot_time(dot);
    }
    return time;
}

static void check_batch(const struct story *s, const struct frame_batch *batch, bool has_only_messages)
{
    struct buffer scratch = {0};
    struct frame_reader reader = frame_reader_of(batch, &scratch);
    struct frame_entry entry;
    for (const struct expected *expected = s->entries; expected < s->entries + ENTRIES; expected++) {
        if (expected->partition != batch->partition) continue;
        if (has_only_messages && expected->kind <= FRAME_BARRIER) continue;
        assert_true(frame_next(&reader, &entry));
        assert_int_equal(entry.kind, expected->kind);
        assert_true(slice_equal(entry.bytes, buffer_contents(&expected->bytes)));
        if (entry.kind > FRAME_BARRIER) continue;
        assert_int_equal(time_in(entry.seen, aliases[SELF]), expected->own_time);
        assert_int_equal(time_in(entry.seen, aliases[OTHER]), expected->other_time);
    }
    assert_false(frame_next(&reader, &entry));
    buffer_free(&scratch);
}

static void test_entries_arrive_in_order_with_their_vectors(void **state)
{
    static struct story story;
    for (uint64_t seed = 1; seed <= 200; seed++) {
        struct frame *sent = tell_story(&story, seed, ENTRIES);
        struct frame *frame = receive(sent, sent->len, 0, 0);
        struct reader causes = reader_of(frame->causes);
        uint16_t alias = 0;
        uint64_t position = 0;
        assert_true(frame->alias == aliases[SELF] && frame->after == 7 && frame->position == 9);
        assert_true(positions_next(&causes, &alias, &position) && alias == aliases[OTHER] && position == 300);
        assert_true(frame->entry_count == ENTRIES && frame->batch_count == PARTITIONS);
        for (uint32_t i = 0; i < frame->batch_count; i++) check_batch(&story, &frame->batches[i], false);
        frame_release(frame);
        frame_release(sent);
        end_story(&story);
    }
}

static struct frame *receive_part(const struct frame *sent, struct bitmap256 ignored, const uint16_t *sent_as)
{
    struct buffer out = {0};
    bool is_malformed;
    struct stream_name room[4];
    struct stream_names sent_names = names_of(sent_as, 3, room);
    frame_write_part(sent, ignored, &out);
    uint8_t *message = memcpy(malloc(buffer_len(&out)), out.begin, buffer_len(&out));
    struct frame *frame =
        frame_parse(message, buffer_len(&out),
                    &(struct frame_sender){&origins, sent_as, 3, 16, true, &sent_names}, &is_malformed);
    assert_non_null(frame);
    buffer_free(&out);
    return frame;
}

/* Partition 60 is left out by the origin, and 180 by a relay. */
static void test_a_part_keeps_all_messages_and_names_what_it_lacks(void **state)
{
    static struct story story;
    static const uint16_t by_origin[] = {0, 3, 1, 2};
    static const uint16_t by_relay[] = {0, 1, 2, 3};
    struct bitmap256 first = {0};
    struct bitmap256 second = {0};
    bitmap_add(&first, 60);
    bitmap_add(&second, 180);
    bitmap_add(&second, 7); /* it has no changes */
    struct frame *sent = tell_story(&story, 1, ENTRIES);
    struct frame *relayed = receive_part(sent, first, by_origin);
    struct frame *frame = receive_part(relayed, second, by_relay);
    const struct bitmap256 left_out = frame_left_out(frame);
    assert_true(bitmap_count(&left_out) == 2 && bitmap_has(&left_out, 60) && bitmap_has(&left_out, 180));
    assert_true(frame->after == 7 && frame->position == 9 && frame->batch_count == PARTITIONS);
    for (uint32_t i = 0; i < frame->batch_count; i++)
        check_batch(&story, &frame->batches[i], bitmap_has(&left_out, frame->batches[i].partition));
    frame_release(frame);
    frame_release(relayed);
    frame_release(sent);
    end_story(&story);
}

static void read_all(struct frame *frame)
{
    struct buffer scratch = {0};
    struct frame_entry entry;
    uint32_t entries = 0;
    for (uint32_t i = 0; i < frame->batch_count; i++)
        for (struct frame_reader reader = frame_reader_of(&frame->batches[i], &scratch);
             frame_next(&reader, &entry);)
            entries++;
    assert_int_equal(entries, frame->entry_count);
    buffer_free(&scratch);
    frame_release(frame);
}

static void test_damaged_frames_are_refused_or_readable(void **state)
{
    static struct story story;
    struct frame *sent = tell_story(&story, 1, 30);
    size_t whole = 0;
    size_t refused = 0;
    for (size_t at = sizeof(struct message_head); at < sent->len; at++) {
        struct frame *cut = receive(sent, at, 0, 0);
        whole += cut != NULL;
        if (cut) read_all(cut);
        for (unsigned bit = 0; bit < 8; bit++) {
            struct frame *damaged = receive(sent, sent->len, at, (uint8_t)(1U << bit));
            refused += !damaged;
            if (damaged) read_all(damaged);
        }
    }
    assert_int_equal(whole, PARTITIONS); /* only where a batch begins */
    assert_true(refused > 0);
    assert_null(receive(sent, sent->len, sizeof(struct message_head), SELF ^ OTHER)); /* another's changes */
    frame_release(sent);
    end_story(&story);
}

/* ---- reports ---- */

static bool read_report(const struct buffer *message, size_t len, struct vector_report *draft, uint64_t *base)
{
    struct reader reader = reader_of((struct slice){message->begin, len});
    reader.aliases = aliases;
    reader.last_alias = OTHER;
    return vectors_read(&reader, &names, draft, base);
}

static void test_a_report_is_sent_as_a_difference(void **state)
{
    static struct vector_report theirs;
    static struct vector_report draft;
    uint64_t dots[PARTITION_COUNT] = {0};
    struct vector_report *mine = NULL;
    struct buffer message = {0};
    struct prng prng;
    prng_seed(&prng, 3);
    theirs = (struct vector_report){.alias = SELF, .roster = 77, .heard = 6, .positions = SLICE("")};
    for (theirs.round = 1; theirs.round < 300; theirs.round++) {
        const unsigned changed = (unsigned)prng_below(&prng, PARTITION_COUNT);
        uint64_t base = mine ? mine->round : 0;
        dots[changed] = dot_make(theirs.round, OTHER);
        theirs.parts[changed] = (struct vector_part){.round = theirs.round,
                                                     .seen = {(const char *)&dots[changed], 8},
                                                     .has_missing = theirs.round % 2,
                                                     .holding = theirs.round / 2 % 4};
        theirs.clock_ms = (int64_t)theirs.round * 200;
        if (prng_below(&prng, 3) == 0) continue; /* the link is busy */
        buffer_clear(&message);
        vectors_write(&theirs, base, &message);
        assert_true(buffer_len(&message) <= 28 + 12 * (theirs.round - base));
        assert_true(read_report(&message, buffer_len(&message), &draft, &base));
        if (mine) vectors_complete(&draft, mine);
        struct vector_report *next = vectors_create(&draft, mine);
        vectors_release(mine);
        mine = next;
        assert_true(mine->alias == aliases[SELF] && mine->clock_ms == theirs.clock_ms && mine->heard == 6);
        assert_int_equal(mine->roster, 77);
        for (unsigned p = 0; p < PARTITION_COUNT; p++) {
            assert_int_equal(time_in(mine->parts[p].seen, aliases[OTHER]), dot_time(dots[p]));
            assert_int_equal(mine->parts[p].round, theirs.parts[p].round);
            assert_int_equal(mine->parts[p].has_missing, theirs.parts[p].has_missing);
            assert_int_equal(mine->parts[p].holding, theirs.parts[p].holding);
        }
    }
    vectors_release(mine);
    buffer_free(&message);
}

#define ORIGINS 40

/* Replaces `*held` as a follower does. Returns the length of the message. */
static size_t pass_report(const struct vector_report *from, struct vector_report **held)
{
    static struct vector_report draft;
    uint16_t same[ORIGINS + 1];
    struct buffer message = {0};
    uint64_t base = *held ? (*held)->round : 0;
    for (uint16_t alias = 0; alias <= ORIGINS; alias++) same[alias] = alias;
    vectors_write(from, base, &message);
    struct reader reader = reader_of(buffer_contents(&message));
    reader.aliases = same;
    reader.last_alias = ORIGINS;
    struct stream_name room[ORIGINS + 1];
    struct stream_names same_names = names_of(same, ORIGINS, room);
    assert_true(vectors_read(&reader, &same_names, &draft, &base));
    if (*held) vectors_complete(&draft, *held);
    struct vector_report *next = vectors_create(&draft, *held);
    vectors_release(*held);
    *held = next;
    const size_t len = buffer_len(&message);
    buffer_free(&message);
    return len;
}

static void test_a_patch_has_only_the_dots_that_changed(void **state)
{
    static struct vector_report draft;
    struct vector_report *reports[3] = {0}; /* of the origin, a relay and its follower */
    uint64_t times[ORIGINS + 1] = {0};
    struct prng prng;
    prng_seed(&prng, 4);
    for (uint64_t round = 1; round < 2000; round++) {
        uint64_t dots[ORIGINS];
        size_t count = 0;
        const bool is_dropped = round % 300 == 0;
        if (is_dropped) memset(times, 0, sizeof times);
        uint64_t *time = &times[1 + prng_below(&prng, ORIGINS)];
        const bool has_same_origins = *time != 0;
        *time = round;
        for (uint16_t alias = 1; alias <= ORIGINS; alias++)
            if (times[alias]) dots[count++] = dot_make(times[alias], alias);
        draft = (struct vector_report){.alias = 1, .round = round, .positions = SLICE("")};
        draft.parts[7] = (struct vector_part){.round = round, .seen = {(const char *)dots, 8 * count}};
        struct vector_report *next = vectors_create(&draft, reports[0]);
        vectors_release(reports[0]);
        reports[0] = next;
        for (int hop = 1; hop < 3 && prng_below(&prng, 5); hop++) {
            const bool is_current =
                hop == 1 && reports[1] && reports[1]->round == round - 1 && has_same_origins;
            const size_t len = pass_report(reports[hop - 1], &reports[hop]);
            if (is_current) assert_in_range(len, 1, 40);
            assert_int_equal(reports[hop]->parts[7].seen.len, 8 * count);
            assert_memory_equal(reports[hop]->parts[7].seen.ptr, dots, 8 * count);
        }
    }
    for (int i = 0; i < 3; i++) vectors_release(reports[i]);
}

static void test_a_malformed_report_is_refused(void **state)
{
    static struct vector_report theirs;
    static struct vector_report draft;
    uint64_t dot = dot_make(5, OTHER);
    uint64_t base;
    struct buffer message = {0};
    for (int fault = 0; fault <= 5; fault++) {
        theirs = (struct vector_report){.alias = fault == 1 ? 3 : SELF, .round = 2, .positions = SLICE("")};
        dot = dot_make(5, fault == 2 ? 3 : OTHER); /* aliases that were never introduced */
        theirs.parts[9] = (struct vector_part){
            .round = 2, .seen = {(const char *)&dot, fault == 3 ? 7 : 8}, .holding = fault == 5 ? 4 : 0};
        buffer_clear(&message);
        vectors_write(&theirs, 0, &message);
        assert_int_equal(read_report(&message, buffer_len(&message) - (fault == 4), &draft, &base),
                         fault == 0);
    }
    buffer_free(&message);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_entries_arrive_in_order_with_their_vectors),
        cmocka_unit_test(test_a_part_keeps_all_messages_and_names_what_it_lacks),
        cmocka_unit_test(test_damaged_frames_are_refused_or_readable),
        cmocka_unit_test(test_a_report_is_sent_as_a_difference),
        cmocka_unit_test(test_a_patch_has_only_the_dots_that_changed),
        cmocka_unit_test(test_a_malformed_report_is_refused),
    };
    return cmocka_run_group_tests(tests, set_up, NULL);
}
