/* Which writes an archive holds, and how a manifest carries that. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>

#include <cmocka.h>

#include "crdt/lattice/codec.h"
#include "persist/archive/manifest.h"

#define ORIGIN_A (7 * ORIGIN_NODES + 1)
#define ORIGIN_B (9 * ORIGIN_NODES + 2)
#define LACKS_A  (1U << 1)
#define LACKS_B  (1U << 2)

/* Times in the first two partitions. */
struct times {
    uint64_t of_a[2], of_b[2];
};

struct member {
    struct origins origins;
    struct member_vectors vectors;
};

static void add_origin(struct member *member, uint64_t origin, const uint64_t times[2])
{
    if (!times[0] && !times[1]) return;
    const uint16_t alias = origins_intern(&member->origins, origin);
    for (int p = 0; p < 2; p++)
        if (times[p]) write_word(&member->vectors.seen[p], dot_make(times[p], alias));
}

static struct member *member_create(struct times times, bool has_b_first)
{
    struct member *member = calloc(1, sizeof *member);
    member->vectors.origins = &member->origins;
    if (has_b_first) add_origin(member, ORIGIN_B, times.of_b);
    add_origin(member, ORIGIN_A, times.of_a);
    if (!has_b_first) add_origin(member, ORIGIN_B, times.of_b);
    return member;
}

static void member_destroy(struct member *member)
{
    for (int p = 0; p < 2; p++) buffer_free(&member->vectors.seen[p]);
    free(member);
}

static void a_member_lacks_what_it_has_not_seen(void **state)
{
    static const struct {
        struct times times;
        uint64_t lacking;
    } cases[] = {
        {{{100, 90}, {50, 0}}, 0},             /* the same, under other aliases */
        {{{200, 95}, {50, 60}}, 0},            /* ahead */
        {{{0, 0}, {0, 0}}, LACKS_A | LACKS_B}, /* empty */
        {{{100, 90}, {0, 0}}, LACKS_B},        /* it has never heard of an origin */
        {{{99, 99}, {50, 0}}, LACKS_A},        /* only the newest write is missing */
        {{{100, 89}, {50, 0}}, LACKS_A},       /* only an older one */
        {{{9000, 10}, {50, 0}}, LACKS_A},      /* a repair broke off after the first partition */
        {{{9000, 9000}, {49, 0}}, LACKS_B},    /* one origin does not make up for another */
    };
    static struct coverage archived;
    static struct coverage scratch;
    struct member *writer = member_create((struct times){{100, 90}, {50, 0}}, false);
    (void)state;
    coverage_make(&writer->vectors, &archived);
    member_destroy(writer);
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct member *member = member_create(cases[i].times, true);
        assert_int_equal(coverage_find_lacking(&archived, &member->vectors, &scratch), cases[i].lacking);
        member_destroy(member);
    }
}

static void a_manifest_carries_it_before_its_parts(void **state)
{
    static struct manifest written = {.cluster = {3, 4, 1}, .coverage = {1, {{ORIGIN_A, 100, 190}}}};
    static struct manifest read;
    const struct manifest_part part = {.chain = 1};
    const size_t envelope = sizeof(struct manifest_envelope);
    uint8_t object[512];
    (void)state;
    for (int has_cluster = 1; has_cluster >= 0; has_cluster--) {
        const size_t len = manifest_bytes(&written);
        manifest_write(&written, object);
        memcpy(object + len, &part, sizeof part);
        struct slice body = {(const char *)object + envelope, len + sizeof part - envelope};
        assert_true(manifest_read(&body, &read));
        assert_int_equal(body.len, sizeof part);
        assert_memory_equal(&read.cluster, &written.cluster, sizeof read.cluster);
        assert_int_equal(read.coverage.count, has_cluster);
        if (has_cluster) assert_int_equal(read.coverage.entries[0].sum, 190);
        if (!has_cluster) assert_int_equal(len, envelope + sizeof(struct manifest_head));
        manifest_forget_cluster(&written);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(a_member_lacks_what_it_has_not_seen),
                                       cmocka_unit_test(a_manifest_carries_it_before_its_parts)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
