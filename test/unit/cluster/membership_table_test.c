/* The member table: its join is a semilattice, its encoding is fixed, and invalid input changes nothing. */
#include <stdarg.h>
#include <stddef.h>
#include <setjmp.h>
#include <stdint.h>
#include <cmocka.h>

#include "base/check.h"
#include "base/crc.h"
#include "base/prng.h"
#include "cluster/membership/table.h"

static uint8_t bytes[MEMBER_TABLE_BYTES_MAX];

/* Few values for each field, so that entries often differ in the last one only. */
static struct member_table draw_table(struct prng *prng)
{
    struct member_table table = {.cluster_id = prng_below(prng, 3), .factor_version = prng_below(prng, 3)};
    if (table.factor_version) table.factor = (uint8_t)prng_below(prng, 3);
    for (unsigned node = 1; node < ORIGIN_NODES; node++) {
        struct member_entry *entry = &table.entries[node];
        entry->version = prng_below(prng, 3);
        if (!entry->version) continue;
        entry->origin = prng_below(prng, 2) * ORIGIN_NODES + node;
        entry->replaces = prng_below(prng, 2);
        entry->flags = prng_below(prng, 2) ? MEMBER_IS_FORGOTTEN : MEMBER_IS_SERVING;
        entry->address.port = (uint16_t)prng_below(prng, 2);
        entry->address.client_port = (uint16_t)prng_below(prng, 2);
        memset(entry->address.host, 'h', prng_below(prng, 2));
        entry->endpoint.tls_port = (uint16_t)prng_below(prng, 2);
        entry->endpoint.console_port = (uint16_t)prng_below(prng, 2);
        entry->endpoint.console_has_tls = entry->endpoint.console_port && prng_below(prng, 2);
        memset(entry->endpoint.hostname, 'n', prng_below(prng, 2));
        entry->factor = (uint8_t)prng_below(prng, 2);
        memset(entry->zone, 'z', prng_below(prng, 2));
        memset(entry->site, 's', prng_below(prng, 2));
        entry->protocol = (uint16_t)prng_below(prng, 2);
        entry->release = (uint32_t)prng_below(prng, 2);
        entry->reused = prng_below(prng, 2) ? prng_below(prng, 2) * ORIGIN_NODES + node : 0;
        entry->is_reusing = entry->reused && prng_below(prng, 2);
    }
    table.rules = (uint16_t)prng_below(prng, PROTOCOL_NEWEST + 1);
    return table;
}

static enum member_join join_bytes(struct member_table *table, size_t len)
{
    return member_table_join(table, (struct slice){(const char *)bytes, len});
}

static bool are_equal(const struct member_table *a, const struct member_table *b)
{
    for (unsigned node = 0; node < ORIGIN_NODES; node++) {
        const struct member_entry *x = &a->entries[node], *y = &b->entries[node];
        if (x->version != y->version || x->origin != y->origin || x->replaces != y->replaces ||
            x->flags != y->flags || memcmp(&x->address, &y->address, sizeof x->address) ||
            memcmp(&x->endpoint, &y->endpoint, sizeof x->endpoint) || x->factor != y->factor ||
            strcmp(x->zone, y->zone) != 0 || x->protocol != y->protocol || x->release != y->release ||
            strcmp(x->site, y->site) != 0 || x->reused != y->reused || x->is_reusing != y->is_reusing)
            return false;
    }
    return a->cluster_id == b->cluster_id && a->factor_version == b->factor_version &&
           a->factor == b->factor && a->rules == b->rules;
}

static struct member_table join(const struct member_table *a, const struct member_table *b)
{
    struct member_table both = *a;
    enum member_join result = join_bytes(&both, member_table_encode(b, bytes));
    assert_int_equal(result, are_equal(a, &both) ? MEMBER_TABLE_UNCHANGED : MEMBER_TABLE_CHANGED);
    return both;
}

static void join_obeys_the_lattice_laws(void **state)
{
    static const struct member_table empty;
    struct prng prng;
    prng_seed(&prng, 1);
    for (int i = 0; i < 500; i++) {
        struct member_table a = draw_table(&prng), b = draw_table(&prng), c = draw_table(&prng);
        struct member_table ab = join(&a, &b), ba = join(&b, &a), bc = join(&b, &c);
        struct member_table ab_c = join(&ab, &c), a_bc = join(&a, &bc), aa = join(&a, &a),
                            copy = join(&empty, &a);
        assert_true(are_equal(&ab, &ba));
        assert_true(are_equal(&ab_c, &a_bc));
        assert_true(are_equal(&aa, &a));
        assert_true(are_equal(&copy, &a));
        for (unsigned node = 1; node < ORIGIN_NODES; node++)
            assert_true(ab.entries[node].version >= a.entries[node].version);
    }
}

/* The encoding of one entry, without its checksum. */
static const char sample[] = "\x01"               /* format */
                             "\x09\0\0\0\0\0\0\0" /* cluster ID */
                             "\x42\0\0\0\0\0\0\0" /* 9: origin, of node 2 */
                             "\x82\0\0\0\0\0\0\0" /* 17: replaces */
                             "\x05\x01"           /* 25: version, flags */
                             "\xfb\x7f\xeb\x31"   /* 27: ports */
                             "\x03::1";           /* 31: host */
#define SAMPLE_LEN (sizeof sample - 1)

static size_t seal(size_t len)
{
    uint32_t checksum = crc32c(0, bytes, len);
    memcpy(bytes + len, &checksum, sizeof checksum);
    return len + sizeof checksum;
}

static void the_first_format_is_read(void **state)
{
    struct member_table expected = {.cluster_id = 9}, table = {0};
    expected.entries[2] = (struct member_entry){
        5, 0x42, 0x82, MEMBER_IS_SERVING, {16379, 6379, "::1"}, 0, "", {0}, 0, 0, false, 0, "", 0};
    memcpy(bytes, sample, SAMPLE_LEN);
    assert_int_equal(join_bytes(&table, seal(SAMPLE_LEN)), MEMBER_TABLE_CHANGED);
    assert_true(are_equal(&table, &expected));
}

static void the_format_with_a_factor_and_a_zone_is_read(void **state)
{
    static const char placed[] = "\x02\x09\0\0\0\0\0\0\0"
                                 "\x04\x03" /* the factor's version, the factor */
                                 "\x42\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0"
                                 "\x05\x18\x01\x02\0" /* version, flags, ports, host */
                                 "\x02\x04west";
    struct member_table expected = {.cluster_id = 9, .factor_version = 4, .factor = 3};
    struct member_table table = {0};
    expected.entries[2] = (struct member_entry){
        5, 0x42, 0, MEMBER_IS_DRAINING, {1, 2, ""}, 2, "west", {0}, 0, 0, false, 0, "", 0};
    memcpy(bytes, placed, sizeof placed - 1);
    assert_int_equal(join_bytes(&table, seal(sizeof placed - 1)), MEMBER_TABLE_CHANGED);
    assert_true(are_equal(&table, &expected));
    bytes[sizeof placed - 2] = ',';
    assert_int_equal(join_bytes(&table, seal(sizeof placed - 1)), MEMBER_TABLE_INVALID);
}

static void the_encoding_of_versions_is_fixed(void **state)
{
    static const char versioned[] = "\x03\x09\0\0\0\0\0\0\0"
                                    "\0\0\x0a" /* no factor; the rules */
                                    "\x42\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0"
                                    "\x05\0\x01\x02\0"        /* version, flags, ports, host */
                                    "\x0b\x81\x06"            /* protocol, release */
                                    "\x02\x82\0\0\0\0\0\0\0"; /* it reuses this origin */
    struct member_table expected = {.cluster_id = 9, .rules = 10};
    struct member_table table = {0};
    expected.entries[2] = (struct member_entry){
        5, 0x42, 0, 0, {1, 2, ""}, 0, "", {0}, 11, release_number(0, 3, 1), true, 0x82, "", 0};
    assert_int_equal(member_table_encode(&expected, bytes), sizeof versioned - 1 + 4);
    assert_memory_equal(bytes, versioned, sizeof versioned - 1);
    assert_int_equal(join_bytes(&table, seal(sizeof versioned - 1)), MEMBER_TABLE_CHANGED);
    assert_true(are_equal(&table, &expected));
}

static void an_entry_from_an_older_file_does_not_erase_its_version(void **state)
{
    struct member_table stored = {0};
    memcpy(bytes, sample, SAMPLE_LEN);
    const size_t len = seal(SAMPLE_LEN);
    assert_int_equal(join_bytes(&stored, len), MEMBER_TABLE_CHANGED);
    struct member_table known = stored;
    known.entries[2].protocol = PROTOCOL_NEWEST + 1;
    known.entries[2].release = 7;
    assert_int_equal(join_bytes(&known, len), MEMBER_TABLE_UNCHANGED);
    assert_int_equal(member_table_protocol(&stored), PROTOCOL_OLDEST);
    stored = join(&stored, &known);
    assert_int_equal(member_table_protocol(&stored), PROTOCOL_NEWEST + 1);
}

static void assert_refused(size_t len)
{
    struct member_table table = {0}, empty = {0};
    assert_int_equal(join_bytes(&table, len), MEMBER_TABLE_INVALID);
    assert_true(are_equal(&table, &empty));
}

static void invalid_tables_change_nothing(void **state)
{
    static const struct {
        size_t at;
        uint8_t value;
    } faults[] = {{0, 2},   {0, 3},     {9, 0x40}, {25, 0},    {26, 8},   {26, 32}, {26, 64},
                  {26, 32}, {28, 0xff}, {31, 4},   {32, '\n'}, {32, ','}, {33, 0},  {34, 200}};
    for (size_t i = 0; i < ARRAY_LEN(faults); i++) {
        memcpy(bytes, sample, SAMPLE_LEN);
        bytes[faults[i].at] = faults[i].value;
        assert_refused(seal(SAMPLE_LEN));
    }
    for (size_t at = 0; at < SAMPLE_LEN + 4; at++) {
        memcpy(bytes, sample, SAMPLE_LEN);
        size_t len = seal(SAMPLE_LEN);
        assert_refused(at);
        bytes[at] ^= 0x10;
        assert_refused(len);
        memcpy(bytes, sample, SAMPLE_LEN);
        if (at != 9 && at < SAMPLE_LEN) assert_refused(seal(at)); /* 9 bytes are a table without entries */
    }
    memcpy(bytes + SAMPLE_LEN, sample + 9, SAMPLE_LEN - 9); /* the same node twice */
    assert_refused(seal(2 * SAMPLE_LEN - 9));
    bytes[31] = 0x80; /* a host of 256 bytes */
    bytes[32] = 2;
    memset(bytes + 33, 'h', 256);
    assert_refused(seal(33 + 256));
}

static void sites_count_once_all_that_have_served_have_one(void **state)
{
    struct member_table table = {0};
    for (unsigned node = 1; node <= 2; node++)
        table.entries[node] = (struct member_entry){.version = MEMBER_VERSION_NOTES, .origin = node};
    assert_false(member_table_has_sites(&table));
    table.entries[1].site[0] = 'a';
    assert_false(member_table_has_sites(&table));
    table.entries[2].site[0] = 'b';
    table.entries[3] = (struct member_entry){.version = 1, .origin = 3};
    table.entries[4] =
        (struct member_entry){.version = MEMBER_VERSION_NOTES, .origin = 4, .flags = MEMBER_IS_WITNESS};
    assert_true(member_table_has_sites(&table));

    /* A table that 0.4.0 has stored has the same entries without their sites. It erases none. */
    struct member_table old = table;
    old.entries[1].site[0] = old.entries[2].site[0] = 0;
    assert_int_equal(join_bytes(&table, member_table_encode(&old, bytes)), MEMBER_TABLE_UNCHANGED);
    assert_int_equal(bytes[0], 3);
    assert_int_equal(join_bytes(&old, member_table_encode(&table, bytes)), MEMBER_TABLE_CHANGED);
    assert_true(are_equal(&old, &table));
}

static void the_largest_table_fits(void **state)
{
    struct member_table table = {.cluster_id = UINT64_MAX, .factor_version = INT64_MAX}, empty = {0};
    for (unsigned node = 1; node < ORIGIN_NODES; node++) {
        table.entries[node] = (struct member_entry){
            INT64_MAX, node, 1, 0, {UINT16_MAX, UINT16_MAX, ""}, 63, "", {0}, 0, 0, false, 0, "", 0};
        memset(table.entries[node].zone, 'z', MEMBER_ZONE_MAX - 1);
        memset(table.entries[node].site, 's', MEMBER_ZONE_MAX - 1);
        memset(table.entries[node].address.host, 'h', MEMBER_ADDRESS_HOST_MAX - 1);
        table.entries[node].endpoint = (struct member_endpoint){UINT16_MAX, UINT16_MAX, 1, ""};
        table.entries[node].protocol = table.entries[node].topology = UINT8_MAX;
        table.entries[node].release = UINT32_MAX;
        table.entries[node].reused = node;
        memset(table.entries[node].endpoint.hostname, 'n', MEMBER_ADDRESS_HOST_MAX - 1);
    }
    assert_true(member_table_encode(&table, bytes) <= MEMBER_TABLE_BYTES_MAX);
    struct member_table copy = join(&empty, &table);
    assert_true(are_equal(&copy, &table));
}

static void members_are_the_nodes_that_are_not_forgotten(void **state)
{
    struct member_table table = {0};
    for (unsigned node = 1; node < ORIGIN_NODES; node++) table.entries[node].version = 1;
    table.entries[7].flags = MEMBER_IS_FORGOTTEN;
    table.entries[63].version = 0;
    assert_true(member_table_nodes(&table) == (UINT64_MAX >> 1 & ~UINT64_C(0x81)));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(join_obeys_the_lattice_laws),
        cmocka_unit_test(the_first_format_is_read),
        cmocka_unit_test(the_encoding_of_versions_is_fixed),
        cmocka_unit_test(an_entry_from_an_older_file_does_not_erase_its_version),
        cmocka_unit_test(the_format_with_a_factor_and_a_zone_is_read),
        cmocka_unit_test(invalid_tables_change_nothing),
        cmocka_unit_test(sites_count_once_all_that_have_served_have_one),
        cmocka_unit_test(the_largest_table_fits),
        cmocka_unit_test(members_are_the_nodes_that_are_not_forgotten),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
