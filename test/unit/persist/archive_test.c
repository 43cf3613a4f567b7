/* The pure parts of the archive: moments, the walk over blocks, manifests. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>

#include <cmocka.h>

#include "persist/archive/manifest.h"
#include "persist/archive/restored_files.h"
#include "base/check.h"
#include "base/moment.h"

static void moments_are_read_and_written(void **state)
{
    static const char *const same[] = {"2024-02-29T23:05:06.5Z", "2024-03-01 00:35:06.500123+01:30",
                                       "2024-02-29T18:05:06.50-05:00", "1709247906.5"};
    static const char *const wrong[] = {"",
                                        "yesterday",
                                        "2023-02-29T00:00:00Z",
                                        "2024-02-29T23:05:06",
                                        "2024-02-29",
                                        "2024-13-01T00:00:00Z",
                                        "2024-01-00T00:00:00Z",
                                        "2024-01-01T24:00:00Z",
                                        "2024-01-01T00:00:00+1",
                                        "2024-01-01T00:00:00Z ",
                                        "1709247906500",
                                        "2024"};
    char text[MOMENT_TEXT_MAX];
    int64_t value;
    for (size_t i = 0; i < ARRAY_LEN(same); i++) {
        assert_true(moment_read(same[i], &value));
        assert_string_equal(moment_write(value, text), "2024-02-29T23:05:06.500Z");
    }
    for (size_t i = 0; i < ARRAY_LEN(wrong); i++) assert_false(moment_read(wrong[i], &value));
    assert_true(moment_read_duration("250ms", &value) && value == 250000);
    assert_true(moment_read_duration("7d", &value) && value == INT64_C(604800000000));
    assert_false(moment_read_duration("7", &value) || moment_read_duration("s", &value) ||
                 moment_read_duration("-1s", &value) || moment_read_duration("9999999999d", &value));
}

/* ---- walk ---- */

#define BLOCK  (sizeof(struct log_block) + 8)
#define BLOCKS 5

static const struct log_name first = {.number = 10, .run = 3};

/* Blocks 10 to 14, written at 100 to 104: the first one, then two epochs of two. */
static void make_segment(uint8_t bytes[BLOCKS * BLOCK])
{
    for (unsigned i = 0; i < BLOCKS; i++) {
        struct {
            struct log_block block;
            uint64_t records;
        } one = {
            {.run = 3, .kind = i ? LOG_BLOCK_UNITS : LOG_BLOCK_BEGIN, .number = 10 + i, .time_ms = 100 + i},
            i};
        if (i == 2 || i == 4) one.block.flags = LOG_BLOCK_EPOCH_ENDS;
        log_block_seal(&one.block, sizeof one.records);
        memcpy(bytes + i * BLOCK, &one, BLOCK);
    }
}

static struct walk begin(int64_t cut_ms, uint64_t cut_behind)
{
    struct walk walk = {.cut_ms = cut_ms, .cut_behind = cut_behind};
    assert_true(walk_go_to(&walk, &first, 0));
    return walk;
}

static void pieces_may_end_anywhere(void **state)
{
    uint8_t bytes[BLOCKS * BLOCK];
    make_segment(bytes);
    for (size_t at = 0; at <= sizeof bytes; at++) {
        struct walk walk = begin(0, 0);
        assert_int_equal(walk_take(&walk, bytes, at), at);
        size_t blocks = at / BLOCK, whole = blocks ? (blocks - 1) / 2 * 2 + 1 : 0;
        assert_int_equal(walk.whole.bytes, whole * BLOCK);
        size_t again = at % 2 || !whole ? at : walk.whole.bytes; /* as a writer that has restarted */
        assert_false(walk_go_to(&walk, &first, at + 1) || (at && walk_go_to(&walk, &first, 0)));
        assert_true(walk_go_to(&walk, &first, again));
        assert_int_equal(walk_take(&walk, bytes + again, sizeof bytes - again), sizeof bytes - again);
        assert_int_equal(walk.whole.number, 14);
        assert_int_equal(walk.whole.block_at, 4 * BLOCK);
    }
}

static void no_wrong_byte_passes(void **state)
{
    uint8_t bytes[BLOCKS * BLOCK];
    for (size_t at = 0; at < sizeof bytes; at++) {
        struct walk walk = begin(0, 0);
        make_segment(bytes);
        bytes[at] ^= 0x10;
        walk_take(&walk, bytes, sizeof bytes);
        assert_true(walk.whole.bytes <= at);
    }
}

static void only_the_next_segment_follows(void **state)
{
    uint8_t bytes[BLOCKS * BLOCK];
    struct walk walk = begin(0, 0);
    make_segment(bytes);
    walk_take(&walk, bytes, 4 * BLOCK); /* half an epoch is left behind */
    assert_false(walk_go_to(&walk, &(struct log_name){.number = 14, .before = 4 * BLOCK, .run = 3}, 0));
    assert_false(walk_go_to(&walk, &(struct log_name){.number = 13, .before = 3 * BLOCK, .run = 5}, 0));
    assert_false(walk_go_to(&walk, &(struct log_name){.number = 13, .before = 3 * BLOCK, .run = 3}, 1));
    assert_true(walk_go_to(&walk, &(struct log_name){.number = 13, .before = 3 * BLOCK, .run = 3}, 0));
    assert_int_equal(walk_take(&walk, bytes, BLOCK), -1); /* what an older life of the file has left */
}

static void a_cut_leaves_what_an_image_needs(void **state)
{
    static const struct {
        int64_t ms;
        uint64_t behind, blocks, whole;
    } cuts[] = {{101, 10, 2, 10}, {101, 12, 3, 12}, {102, 10, 3, 12}, {103, 10, 4, 12}, {104, 10, 5, 14}};
    uint8_t bytes[BLOCKS * BLOCK];
    make_segment(bytes);
    for (size_t i = 0; i < ARRAY_LEN(cuts); i++) {
        struct walk walk = begin(cuts[i].ms, cuts[i].behind);
        assert_int_equal(walk_take(&walk, bytes, sizeof bytes), cuts[i].blocks * BLOCK);
        assert_int_equal(walk.whole.number, cuts[i].whole);
    }
}

/* ---- manifests ---- */

/* Writers 1 to 3 have each written an image, at 1000, 2000 and 3000, and then two packs. */
static struct manifest *make_manifest(void)
{
    struct manifest *m = calloc(1, sizeof *m);
    for (uint64_t term = 1; term <= 3; term++) {
        m->images[m->head.image_count++] = (struct manifest_image){
            .source = {term, 7, 1}, .objects = 2, .pack = m->head.packs, .from_ms = (int64_t)term * 1000};
        for (int i = 0; i < 2; i++) assert_true(manifest_add_pack(m, &(struct manifest_source){term, 7, 0}));
    }
    return m;
}

static void an_object_is_sound_under_its_name_only(void **state)
{
    struct manifest *m = make_manifest(), *again = calloc(1, sizeof *again);
    struct slice body;
    uint8_t object[1000];
    size_t len = manifest_bytes(m);
    manifest_write(m, object);
    manifest_seal("a", MANIFEST_VERSION_PLAIN, object, len);
    assert_int_equal(manifest_unseal("b", object, len, &body), MANIFEST_DAMAGED);
    for (size_t at = 0; at < len; at++) {
        assert_int_equal(manifest_unseal("a", object, at, &body), MANIFEST_DAMAGED);
        object[at] ^= 1;
        assert_int_equal(manifest_unseal("a", object, len, &body), MANIFEST_DAMAGED);
        object[at] ^= 1;
    }
    assert_int_equal(manifest_unseal("a", object, len, &body), MANIFEST_SOUND);
    for (size_t less = 0; less < body.len; less++)
        assert_false(manifest_read(&(struct slice){body.ptr, less}, again));
    assert_true(manifest_read(&body, again));
    assert_int_equal(body.len, 0);
    assert_memory_equal(m, again, sizeof *m);
    free(m);
    free(again);
}

static void retention_keeps_the_log_of_its_images(void **state)
{
    struct manifest *m = make_manifest();
    struct manifest_source source;
    char name[BUCKET_NAME_MAX];
    uint64_t index;
    manifest_retain(m, 3);
    assert_int_equal(m->head.image_count, 3);
    manifest_retain(m, 2);
    assert_int_equal(m->head.image_count, 2);
    for (uint64_t pack = 0; pack < 8; pack++)
        for (uint64_t term = 1; term <= 4; term++)
            assert_int_equal(manifest_refers_to(m, &(struct manifest_source){term, 7, 0}, pack),
                             pack >= 2 && pack < 6 && term == 1 + pack / 2);
    assert_false(manifest_refers_to(m, &(struct manifest_source){1, 7, 1}, 0));
    assert_true(manifest_refers_to(m, &(struct manifest_source){2, 7, 1}, 1));
    assert_false(manifest_refers_to(m, &(struct manifest_source){2, 7, 1}, 2));
    manifest_retain(m, 0);
    assert_true(m->head.image_count == 1 && m->head.span_count == 1);
    manifest_pack_name(m, 5, name);
    assert_true(manifest_read_data_name(name, &source, &index) && source.term == 3 && index == 5);
    assert_false(manifest_read_data_name(strcat(name, ".old"), &source, &index) ||
                 manifest_read_name("manifest/12"));
    free(m);
}

static void a_generation_is_kept_like_a_snapshot_and_needs_version_2(void **state)
{
    struct manifest *m = make_manifest(), *again = calloc(1, sizeof *again);
    struct share_id share;
    char name[BUCKET_NAME_MAX];
    uint8_t object[1500];
    assert_int_equal(manifest_version(m), MANIFEST_VERSION_PLAIN);
    m->generation = (struct manifest_generation){.id = 40, .members = 6, .restorers = 2};
    m->cluster.writer_timeline = 9;
    m->options.pending = (struct manifest_option){7, 8};
    m->members = (struct manifest_members){.present = 6, .forgotten = 8};
    assert_true(manifest_needs_generation(m, 40) && !manifest_is_generation_complete(m));
    manifest_complete_generation(m, 5000);
    assert_true(manifest_is_generation_complete(m) && m->cluster.timeline == 9);
    assert_int_equal(m->options.acted.files, 8);

    const size_t len = manifest_bytes(m);
    manifest_write(m, object);
    manifest_seal("a", manifest_version(m), object, len);
    struct slice body;
    assert_int_equal(manifest_unseal("a", object, len, &body), MANIFEST_SOUND);
    assert_true(manifest_read(&body, again) && body.len == 0);
    assert_memory_equal(m, again, sizeof *m);
    manifest_seal("a", MANIFEST_VERSION_SHARES + 1, object, len);
    assert_int_equal(manifest_unseal("a", object, len, &body), MANIFEST_TOO_NEW);

    m->generation = (struct manifest_generation){.id = 50};
    manifest_complete_generation(m, 6000);
    manifest_forget_cluster(m);
    assert_true(manifest_needs_generation(m, 40) && manifest_version(m) == MANIFEST_VERSION_SHARES);
    manifest_retain(m, 1);
    assert_true(!manifest_needs_generation(m, 40) && manifest_needs_generation(m, 50));

    manifest_marker_name((struct share_id){50, 63}, name);
    assert_true(manifest_read_marker_name(name, &share) && share.generation == 50 && share.node == 63);
    assert_false(
        manifest_read_marker_name("members/000000000000000-01", &share)); /* that would be the root */
    free(m);
    free(again);
}

static void only_what_is_synced_and_read_by_all_leaves_the_cache(void **state)
{
    const struct log_name snapshot = {.number = 5, .is_image = true}, segment = {.number = 5};
    struct restored_files list;
    restored_files_init(&list);
    assert_true(restored_files_extend(&list, (struct restored_file){snapshot, 100}));
    assert_true(restored_files_extend(&list, (struct restored_file){snapshot, 900}));
    restored_files_note_sync(&list, 500);
    assert_int_equal(restored_files_note_read(&list, 0, 2, (struct restored_position){0, 800}), 0);
    assert_int_equal(restored_files_note_read(&list, 1, 2, (struct restored_position){0, 300}), 300);
    assert_int_equal(restored_files_note_read(&list, 1, 2, (struct restored_position){0, 900}), 500);
    assert_true(restored_files_extend(&list, (struct restored_file){segment, 70}));
    assert_int_equal(restored_files_note_read(&list, 1, 2, (struct restored_position){1, 70}), 0);
    assert_int_equal(restored_files_note_read(&list, 0, 2, (struct restored_position){0, 900}), 900);
    assert_int_equal(restored_files_note_read(&list, 0, 2, (struct restored_position){1, 70}), 0);
    assert_true(restored_files_extend(&list, (struct restored_file){{.number = 7, .before = 70}, 56}));
    assert_int_equal(restored_files_note_read(&list, 0, 2, (struct restored_position){1, 70}), 70);
    restored_files_free(&list);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(moments_are_read_and_written),
        cmocka_unit_test(pieces_may_end_anywhere),
        cmocka_unit_test(only_what_is_synced_and_read_by_all_leaves_the_cache),
        cmocka_unit_test(no_wrong_byte_passes),
        cmocka_unit_test(only_the_next_segment_follows),
        cmocka_unit_test(a_cut_leaves_what_an_image_needs),
        cmocka_unit_test(an_object_is_sound_under_its_name_only),
        cmocka_unit_test(retention_keeps_the_log_of_its_images),
        cmocka_unit_test(a_generation_is_kept_like_a_snapshot_and_needs_version_2)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
