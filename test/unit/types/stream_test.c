/* stream: random appends, deletions and trims against an array of entries, with entries from tiny to longer
 * than a chunk; both directions from any ID, invariants and exact memory; failing allocations change nothing;
 * all that again with metadata, which moves no chunk's end; a large stream's memory; packed fields from
 * elsewhere. */
#include <stdarg.h>
#include <stddef.h>
#include <setjmp.h>
#include <stdint.h>
#include <cmocka.h>

#include "copy_steps.h"
#include "test/unit/support/drawn_limits.h"
#include "test/unit/support/ordered_util.h"
#include "base/varint.h"
#include "types/meta.h"
#include "types/stream.h"

#define MODEL_MAX 5000

#define CHUNK_ENTRIES 60u

struct known {
    struct stream_id id;
    uint32_t len; /* of the one value, whose bytes follow from the ID */
    uint64_t meta;
};

struct model {
    struct slab slab;
    struct test_value stream;
    struct prng prng;
    struct known entries[MODEL_MAX];
    uint32_t count;
    uint64_t added;
    struct stream_id last, max_deleted;
    unsigned lengths;
};

static char filler(struct stream_id id)
{
    return (char)('a' + (id.ms * 7 + id.seq) % 26);
}

static void check_entry(const struct model *m, const struct stream_entry *entry, const struct known *known)
{
    struct slice fields = entry->fields;
    assert_int_equal(stream_id_compare(entry->id, known->id), 0);
    assert_int_equal(stream_fields_count(&fields), 2);
    assert_true(slice_equal(stream_fields_take(&fields), SLICE("field")));
    struct slice value = stream_fields_take(&fields);
    assert_int_equal(value.len, known->len);
    if (value.len) { /* the first byte is the filler, and each equals the next */
        assert_int_equal(value.ptr[0], filler(known->id));
        assert_int_equal(memcmp(value.ptr, value.ptr + 1, value.len - 1), 0);
    }
    assert_int_equal(fields.len, 0);
    struct slice meta = {(const char *)&known->meta, META_FRESH};
    if (m->slab.has_meta) assert_true(slice_equal(meta_after(entry->fields), meta));
}

static void change_meta(struct model *m, struct slice stored, struct known *known)
{
    known->meta = prng_next(&m->prng);
    meta_overwrite(stored, (struct slice){(const char *)&known->meta, META_FRESH});
}

static void do_set_meta(struct model *m)
{
    if (m->count == 0) return;
    struct stream_entry entry;
    struct known *known = &m->entries[prng_below(&m->prng, m->count)];
    assert_true(stream_find(&m->stream.value, known->id, &entry));
    check_entry(m, &entry, known);
    change_meta(m, entry.fields, known);
}

static void compare_value(struct model *m, const struct value *stream)
{
    struct stream_iter iter;
    struct stream_entry entry;
    stream_verify(stream);
    assert_int_equal(stream_count(stream), m->count);
    struct stream_state state = stream_state(stream);
    assert_int_equal(state.added, m->added);
    assert_int_equal(stream_id_compare(stream_last_id(stream), m->last), 0);
    assert_int_equal(stream_id_compare(state.max_deleted, m->max_deleted), 0);
    stream_iter_seek(stream, (struct stream_id){0}, false, &iter);
    assert_false(stream_iter_prev(&iter, &entry));
    for (uint32_t i = 0; i < m->count; i++) {
        assert_true(stream_iter_next(&iter, &entry));
        check_entry(m, &entry, &m->entries[i]);
    }
    assert_false(stream_iter_next(&iter, &entry));
    stream_iter_seek(stream, STREAM_ID_MAX, true, &iter);
    assert_false(stream_iter_next(&iter, &entry));
    for (uint32_t i = m->count; i-- > 0;) {
        assert_true(stream_iter_prev(&iter, &entry));
        check_entry(m, &entry, &m->entries[i]);
    }
    assert_false(stream_iter_prev(&iter, &entry));
}

static void compare_all(struct model *m)
{
    compare_value(m, &m->stream.value);
    assert_int_equal(stream_memory(&m->stream.value), m->slab.used_bytes);
}

static uint32_t draw_length(struct model *m)
{
    static const uint32_t edge[] = {0,    1,    110,  120,  127,  128,  900, 1000,
                                    1024, 2000, 4040, 4050, 4060, 4072, 9000};
    switch (m->lengths) {
    case 0: return (uint32_t)prng_below(&m->prng, 8);
    case 1: return edge[prng_below(&m->prng, ARRAY_LEN(edge))];
    case 2: return (uint32_t)prng_below(&m->prng, 300);
    default: return prng_below(&m->prng, 50) == 0 ? (uint32_t)prng_below(&m->prng, 20000) : 3;
    }
}
#define LENGTHS 4

static void do_append(struct model *m, bool failing)
{
    static char bytes[20000];
    if (m->count == MODEL_MAX) return;
    struct known known = {.id = m->last, .len = draw_length(m)};
    uint64_t dice = prng_below(&m->prng, 4);
    if (dice == 0) known.id.seq++;
    if (dice == 1) known.id.seq += 1 + prng_below(&m->prng, 1u << 20);
    if (dice >= 2) known.id = (struct stream_id){m->last.ms + 1 + prng_below(&m->prng, 1u << (dice * 6)), 0};
    memset(bytes, filler(known.id), known.len);
    struct slice strings[2] = {SLICE("field"), {bytes, known.len}}, stored;
    if (failing) {
        slab_inject_failure(&m->slab, 1 + prng_below(&m->prng, 3), true);
        m->stream.fail = prng_below(&m->prng, 2);
    }
    int done = stream_append(&m->stream.value, CHUNK_ENTRIES, known.id, strings, 2, &stored);
    slab_inject_failure(&m->slab, 0, false);
    m->stream.fail = false;
    assert_true(done == VALUE_OK || failing);
    if (done != VALUE_OK) return;
    struct stream_entry entry = {known.id, stored};
    check_entry(m, &entry, &known);
    if (m->slab.has_meta) change_meta(m, stored, &known);
    m->entries[m->count++] = known;
    m->last = known.id;
    m->added++;
}

/* Between two others, or before all. */
static void do_insert(struct model *m, bool failing)
{
    static uint8_t packed[20020];
    if (m->count == MODEL_MAX || m->count == 0) return;
    uint32_t at = (uint32_t)prng_below(&m->prng, m->count);
    if (prng_below(&m->prng, 2)) at = m->count - 1 - at / 20;
    struct known known = {.id = m->entries[at].id, .len = draw_length(m)};
    struct stream_id before = at ? m->entries[at - 1].id : (struct stream_id){0};
    if (prng_below(&m->prng, 2)) {
        stream_id_previous(&known.id);
    } else {
        known.id.ms = before.ms + (known.id.ms - before.ms) / 2;
        if (known.id.ms == before.ms) known.id.seq = before.seq + 1;
    }
    if (stream_id_compare(known.id, before) <= 0 || stream_id_compare(known.id, m->entries[at].id) >= 0)
        return;
    uint8_t *end = varint_put(varint_put(packed, 2), 5);
    end = varint_put((uint8_t *)memcpy(end, "field", 5) + 5, known.len);
    memset(end, filler(known.id), known.len);
    struct slice fields = {(const char *)packed, (size_t)(end - packed) + known.len};
    if (failing) {
        slab_inject_failure(&m->slab, 1 + prng_below(&m->prng, 3), true);
        m->stream.fail = prng_below(&m->prng, 2);
    }
    int done = stream_insert_packed(&m->stream.value, CHUNK_ENTRIES, known.id, fields);
    slab_inject_failure(&m->slab, 0, false);
    m->stream.fail = false;
    assert_true(done == VALUE_OK || failing);
    if (done != VALUE_OK) return;
    memmove(m->entries + at + 1, m->entries + at, (m->count++ - at) * sizeof *m->entries);
    m->entries[at] = known;
    m->added++;
}

static void do_remove(struct model *m)
{
    if (m->count == 0) return;
    uint64_t dice = prng_below(&m->prng, 4);
    uint32_t at = dice < 2 ? 0 : dice == 2 ? m->count - 1 : (uint32_t)prng_below(&m->prng, m->count);
    bool deleted = prng_below(&m->prng, 2);
    struct stream_id id = m->entries[at].id;
    assert_true(stream_remove(&m->stream.value, id, deleted));
    assert_false(stream_remove(&m->stream.value, id, true));
    memmove(m->entries + at, m->entries + at + 1, (m->count - at - 1) * sizeof *m->entries);
    m->count--;
    if (deleted && stream_id_compare(id, m->max_deleted) > 0) m->max_deleted = id;
}

static bool resize_never(struct value *value, uint32_t len)
{
    return false;
}

/* May the first `n` entries go? */
static bool may_go(const struct model *m, const struct stream_trim *trim, uint32_t n)
{
    if (n > m->count || (trim->limit && n > trim->limit)) return false;
    if (trim->strategy == STREAM_TRIM_MAXLEN) return m->count - n >= trim->maxlen;
    return n == 0 || stream_id_compare(m->entries[n - 1].id, trim->minid) < 0;
}

/* Whole chunks leave, as many as may; what was cut off is a stream that is freed step by step. */
static void do_cut(struct model *m, bool failing)
{
    if (m->count == 0) return;
    uint8_t area[STREAM_EMPTY_AREA];
    uint32_t cursor = 0, work = 3;
    struct stream_trim trim = {.strategy = STREAM_TRIM_MAXLEN,
                               .maxlen = prng_below(&m->prng, m->count + 1),
                               .limit = prng_below(&m->prng, 3) ? 0 : 1 + prng_below(&m->prng, 1000)};
    if (prng_below(&m->prng, 2)) {
        trim.strategy = STREAM_TRIM_MINID;
        trim.minid = m->entries[prng_below(&m->prng, m->count)].id;
    }
    if (failing) slab_inject_failure(&m->slab, 1, true);
    uint32_t taken = (uint32_t)stream_cut(&m->stream.value, &trim, area);
    slab_inject_failure(&m->slab, 0, false);
    assert_true(may_go(m, &trim, taken));
    bool exhausted = trim.limit && trim.limit == taken;
    trim.limit -= trim.limit ? taken : 0;
    memmove(m->entries, m->entries + taken, (m->count - taken) * sizeof *m->entries);
    m->count -= taken;
    struct value cut = {.slab = &m->slab, .bytes = area, .len = sizeof area, .resize = resize_never};
    while (!stream_free_some(&cut, &cursor, &work)) work = 3;
    compare_all(m);
    uint32_t longest = m->count < CHUNK_ENTRIES ? m->count : CHUNK_ENTRIES;
    if (m->count > 0 && !exhausted) assert_false(may_go(m, &trim, longest));
}

/* From an ID that is there or lies in between. */
static void do_questions(struct model *m)
{
    struct stream_iter iter;
    struct stream_entry entry;
    struct stream_id id = {prng_below(&m->prng, m->last.ms + 2), prng_below(&m->prng, 3)};
    if (m->count > 0 && prng_below(&m->prng, 2)) id = m->entries[prng_below(&m->prng, m->count)].id;
    bool after = prng_below(&m->prng, 2);
    uint32_t at = 0;
    while (at < m->count && stream_id_compare(m->entries[at].id, id) < (after ? 1 : 0)) at++;
    if (after) assert_int_equal(stream_count_behind(&m->stream.value, id), m->count - at);
    stream_iter_seek(&m->stream.value, id, after, &iter); /* to and fro, mostly one way */
    uint64_t ahead = prng_below(&m->prng, 11);
    for (uint32_t steps = 0; steps < 30; steps++) {
        bool forward = prng_below(&m->prng, 10) < ahead;
        bool moved = forward ? stream_iter_next(&iter, &entry) : stream_iter_prev(&iter, &entry);
        assert_int_equal(moved, forward ? at < m->count : at > 0);
        if (!moved) continue;
        if (!forward) at--;
        check_entry(m, &entry, &m->entries[at]);
        if (forward) at++;
    }
}

static void do_copy(struct model *m, bool failing)
{
    struct slab slab;
    struct test_value copy;
    assert_int_equal(slab_init(&slab, &map_memory, 256u << 20), 0);
    slab.has_meta = m->slab.has_meta;
    test_value_init(&copy, &slab, STREAM_EMPTY_AREA);
    if (failing) slab_inject_failure(&slab, 1 + prng_below(&m->prng, 5), true);
    int done = copy_in_steps(stream_copy_some, stream_free, &m->stream.value, &copy.value, &m->prng);
    assert_true(done == VALUE_OK || failing);
    slab_inject_failure(&slab, 0, false);
    if (done == VALUE_OK) {
        compare_value(m, &copy.value);
        assert_int_equal(stream_memory(&copy.value), slab.used_bytes);
        stream_free(&copy.value);
    }
    assert_int_equal(slab.used_bytes, 0);
    assert_int_equal(stream_count(&copy.value), 0);
    slab_destroy(&slab);
    free(copy.value.bytes);
}

static void run_model(uint64_t seed, unsigned lengths, bool has_meta)
{
    struct model *m = calloc(1, sizeof *m);
    assert_int_equal(slab_init(&m->slab, &map_memory, 1u << 30), 0);
    m->slab.has_meta = has_meta;
    test_value_init(&m->stream, &m->slab, STREAM_EMPTY_AREA);
    prng_seed(&m->prng, seed);
    m->lengths = lengths;
    unsigned grow = 60;
    bool inserts = seed % 2;
    for (unsigned step = 0; step < (has_meta ? 2500U : 6000U); step++) {
        if (step % 500 == 0) grow = 10 + (unsigned)prng_below(&m->prng, 85);
        bool failing = prng_below(&m->prng, 10) == 0;
        if (prng_below(&m->prng, 100) < grow)
            (inserts && prng_below(&m->prng, 3) ? do_insert : do_append)(m, failing);
        else
            do_remove(m);
        if (has_meta) do_set_meta(m);
        do_questions(m);
        if (step % 50 == 0) compare_all(m);
        if (step % 250 == 0) do_copy(m, failing);
        if (step % 300 == 299) do_cut(m, failing);
    }
    compare_all(m);
    while (m->count > 0) do_remove(m);
    compare_all(m);
    assert_int_equal(m->slab.used_bytes, 0);
    assert_int_equal(m->stream.value.len, STREAM_EMPTY_AREA);
    stream_free(&m->stream.value);
    slab_destroy(&m->slab);
    free(m->stream.value.bytes);
    free(m);
}

static void run_models(bool has_meta)
{
    uint64_t seed = test_seed();
    for (unsigned round = 0; round < test_rounds() * LIMITS_ROUNDS; round++) {
        limits_round(round, seed);
        for (unsigned l = 0; l < LENGTHS; l++) run_model(seed + round * LENGTHS + l, l, has_meta);
    }
    limits_round(0, seed);
}

static void test_model(void **state)
{
    run_models(false);
}

static void test_model_with_meta(void **state)
{
    run_models(true);
}

/* Appends the same entries, of about `len` bytes, to a stream without metadata and one with it. */
static void check_same_chunks(uint32_t chunk_entries, uint32_t len)
{
    static const char bytes[4200];
    struct slab slabs[2];
    struct test_value streams[2];
    struct prng prng;
    prng_seed(&prng, len);
    for (int k = 0; k < 2; k++) {
        assert_int_equal(slab_init(&slabs[k], &map_memory, 64u << 20), 0);
        slabs[k].has_meta = k;
        test_value_init(&streams[k], &slabs[k], STREAM_EMPTY_AREA);
    }
    for (uint64_t i = 1; i <= 2000; i++) {
        struct slice strings[2] = {SLICE(""), {bytes, len + prng_below(&prng, 1 + len / 50)}}, stored;
        struct stream_id id = {1 + i / 100, i % 100};
        struct stream_trim trim = {.strategy = STREAM_TRIM_MAXLEN, .whole_chunks = true, .maxlen = 700};
        uint8_t cut[STREAM_EMPTY_AREA];
        for (int k = 0; k < 2; k++) {
            assert_int_equal(stream_append(&streams[k].value, chunk_entries, id, strings, 2, &stored),
                             VALUE_OK);
            stream_cut(&streams[k].value, &trim, cut);
        }
        assert_int_equal(stream_count(&streams[0].value), stream_count(&streams[1].value));
        assert_int_equal(stream_chunks(&streams[0].value), stream_chunks(&streams[1].value));
    }
    for (int k = 0; k < 2; k++) {
        stream_free(&streams[k].value);
        assert_int_equal(slabs[k].used_bytes, 0);
        slab_destroy(&slabs[k]);
        free(streams[k].value.bytes);
    }
}

/* XTRIM ~, XINFO and DUMP show where chunks end, be it by their number of entries or by their size. */
static void test_meta_moves_no_chunk_end(void **state)
{
    static const uint32_t entries[] = {1, 30, 100, UINT32_MAX};
    static const uint32_t lengths[] = {0, 10, 33, 34, 112, 116, 120, 125, 500, 2000, 4020};
    for (size_t e = 0; e < ARRAY_LEN(entries); e++)
        for (size_t l = 0; l < ARRAY_LEN(lengths); l++) check_same_chunks(entries[e], lengths[l]);
}

/* 200,000 entries: bytes per entry; IDs are found; trimming from the front gives the memory back. */
static void test_large(void **state)
{
    enum { COUNT = 200000 };
    struct slab slab;
    struct test_value stream;
    struct prng prng;
    assert_int_equal(slab_init(&slab, &map_memory, 1u << 30), 0);
    test_value_init(&stream, &slab, STREAM_EMPTY_AREA);
    prng_seed(&prng, 5);
    struct slice strings[2] = {SLICE("myfield"), SLICE("abc")}, stored;
    for (uint32_t i = 1; i <= COUNT; i++)
        assert_int_equal(
            stream_append(&stream.value, CHUNK_ENTRIES, (struct stream_id){i, 0}, strings, 2, &stored),
            VALUE_OK);
    double each = (double)stream_memory(&stream.value) / COUNT;
    printf("bytes per entry of 10: %.2f\n", each);
    assert_true(each < 20);
    for (uint32_t i = 0; i < 20000; i++) {
        struct stream_iter iter;
        struct stream_entry entry;
        struct stream_id id = {1 + prng_below(&prng, COUNT), 0};
        stream_iter_seek(&stream.value, id, false, &iter);
        assert_true(stream_iter_next(&iter, &entry) && stream_id_compare(entry.id, id) == 0);
    }
    for (uint32_t i = 1; i <= COUNT; i++) {
        assert_true(stream_remove(&stream.value, (struct stream_id){i, 0}, false));
        assert_int_equal(stream_append(&stream.value, CHUNK_ENTRIES, (struct stream_id){COUNT + i, 0},
                                       strings, 2, &stored),
                         VALUE_OK);
    }
    stream_verify(&stream.value);
    assert_true((double)stream_memory(&stream.value) / COUNT < 22);
    stream_free(&stream.value);
    assert_int_equal(slab.used_bytes, 0);
    slab_destroy(&slab);
    free(stream.value.bytes);
}

static void test_fields_check(void **state)
{
    static const struct {
        struct slice bytes;
        bool good;
    } cases[] = {{SLICE("\2\1a\1b"), true},
                 {SLICE("\0"), false},
                 {SLICE("\1\1a"), false},
                 {SLICE("\2\1a\0"), true},
                 {SLICE(""), false},
                 {SLICE("\2\1a"), false},
                 {SLICE("\2\1a\2b"), false},
                 {SLICE("\1\1a\1b"), false},
                 {SLICE("\1"), false},
                 {SLICE("\xff\xff\xff\xff\x0f\1a"), false},
                 {SLICE("\1\xff\xff\xff\xff\xff\xff\xff\xff\xff\1"), false}};
    for (size_t i = 0; i < ARRAY_LEN(cases); i++)
        assert_int_equal(stream_fields_check(cases[i].bytes), cases[i].good);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_fields_check),    cmocka_unit_test(test_model),
        cmocka_unit_test(test_model_with_meta), cmocka_unit_test(test_meta_moves_no_chunk_end),
        cmocka_unit_test(test_large),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
