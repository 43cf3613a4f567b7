/* slab: random allocations against a naive twin (no overlap, contents intact, used_bytes exact), waste per
 * size, what an empty slab costs, failure at the limit and by injection, reuse of pages between classes. */
#include <stdarg.h>
#include <stddef.h>
#include <setjmp.h>
#include <stdint.h>
#include <cmocka.h>

#include "test/unit/support/map_memory.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

static uint64_t prng_state;
static uint64_t prng(void)
{
    prng_state += 0x9e3779b97f4a7c15u;
    uint64_t z = prng_state;
    z = (z ^ (z >> 30)) * 0xbf58476d1ce4e5b9u;
    z = (z ^ (z >> 27)) * 0x94d049bb133111ebu;
    return z ^ (z >> 31);
}

/* A system that takes its time, and now and then refuses: what is to go back goes while the slab does other
 * things, so whatever it still keeps there is lost. */
static struct {
    void *ptr;
    size_t len;
} late[256];
static uint32_t late_asked, late_done;

static void late_finish(uint32_t until)
{
    for (; late_done != until; late_done++) {
        uint32_t ticket;
        map_decommit(late[late_done % 256].ptr, late[late_done % 256].len, &ticket);
    }
}
static bool late_decommit(void *ptr, size_t len, uint32_t *ticket)
{
    if (late_asked - late_done == 256 || prng() % 16 == 0) return false;
    late[late_asked % 256].ptr = ptr;
    late[late_asked % 256].len = len;
    *ticket = ++late_asked;
    return true;
}
static bool late_is_back(uint32_t ticket)
{
    if (late_done != late_asked && prng() % 4 == 0) late_finish(late_done + 1);
    return (int32_t)(late_done - ticket) >= 0;
}
static void late_unreserve(void *ptr, size_t len)
{
    late_finish(late_asked);
    map_unreserve(ptr, len);
}
static const struct slab_memory late_memory = {map_reserve,  late_unreserve, late_decommit,
                                               late_is_back, NULL,           NULL};

/* Pages of the slab that are really resident. */
static size_t resident_bytes(const struct slab *slab, size_t len)
{
    size_t pages = len / 4096, resident = 0;
    unsigned char *map = malloc(pages);
    assert_int_equal(mincore(slab->base, len, map), 0);
    for (size_t i = 0; i < pages; i++) resident += map[i] & 1;
    free(map);
    return resident * 4096;
}

struct live {
    slab_handle handle;
    uint32_t size;
    uint8_t fill;
};

static size_t random_size(void)
{
    uint64_t dice = prng() % 100;
    if (dice < 60) return 1 + prng() % 200;
    if (dice < 85) return 1 + prng() % 1024;
    if (dice < 95) return 1 + prng() % 20000;
    if (dice < 99) return 64 * (1 + prng() % 70);
    return 1 + prng() % 300000;
}

static void check_fill(const struct slab *slab, const struct live *live)
{
    const uint8_t *bytes = slab_ptr(slab, live->handle);
    uint8_t period[256];
    for (uint32_t i = 0; i < live->size && i < sizeof period; i++) period[i] = (uint8_t)(live->fill + i);
    for (uint32_t at = 0; at < live->size; at += sizeof period) {
        const size_t left = live->size - at;
        assert_int_equal(memcmp(bytes + at, period, left < sizeof period ? left : sizeof period), 0);
    }
}

static void own(uint8_t *owned, slab_handle handle, size_t bytes)
{
    for (size_t unit = 0; unit < bytes / 8; unit++) {
        assert_int_equal(owned[handle + unit], 0);
        owned[handle + unit] = 1;
    }
}

/* Shows some allocations from *at on for compaction; the end of a pass once in a while. */
static void compact_some(struct slab *slab, struct live *live, uint32_t count, uint32_t *at, uint8_t *owned)
{
    if (*at == 0) slab_compaction_begin(slab);
    for (int i = 0; i < 50 && *at < count; i++, ++*at) {
        struct live *one = &live[*at];
        size_t rounded = slab_rounded(one->size);
        slab_handle to = slab_relocate(slab, one->handle, one->size);
        if (one->size % 64 == 0) assert_int_equal((uintptr_t)slab_ptr(slab, to) % 64, 0);
        memset(owned + one->handle, 0, rounded / 8);
        one->handle = to;
        own(owned, to, rounded);
        check_fill(slab, one);
    }
    if (*at < count) return;
    slab_compaction_end(slab, true);
    *at = 0;
}

static void model_run(uint64_t seed, const struct slab_memory *memory, size_t limit, int steps,
                      uint32_t live_max)
{
    prng_state = seed;
    struct slab slab;
    assert_int_equal(slab_init(&slab, memory, limit), 0);
    struct live *live = calloc(live_max, sizeof(*live));
    uint8_t *owned = calloc(limit / 8, 1); /* the twin: who owns which unit */
    uint32_t count = 0, failures = 0, compacted = 0;
    uint64_t used = 0;
    bool growing = true;
    for (int step = 0; step < steps; step++) {
        if (step % 5000 == 0) growing = prng() % 3 != 0;
        bool alloc = count == 0 || (count < live_max && prng() % 100 < (growing ? 65u : 35u));
        if (alloc) {
            size_t size = random_size();
            bool inject = prng() % 1000 == 0;
            if (inject) slab_inject_failure(&slab, 1, false);
            slab_handle handle = slab_alloc(&slab, size);
            if (inject) assert_int_equal(handle, 0);
            if (!handle) {
                failures++;
                assert_int_equal(slab.used_bytes, used);
                continue;
            }
            size_t rounded = slab_rounded(size);
            assert_true(rounded >= size && rounded % 8 == 0);
            assert_true(((size_t)handle << 3) + rounded <= limit);
            if (size % 64 == 0) assert_int_equal((uintptr_t)slab_ptr(&slab, handle) % 64, 0);
            own(owned, handle, rounded);
            assert_int_equal(slab_handle_of(&slab, slab_ptr(&slab, handle)), handle);
            struct live *new = &live[count++];
            *new = (struct live){handle, (uint32_t)size, (uint8_t)prng()};
            uint8_t *bytes = slab_ptr(&slab, handle);
            for (size_t i = 0; i < size; i++) bytes[i] = (uint8_t)(new->fill + i);
            used += rounded;
        } else {
            uint32_t victim = (uint32_t)(prng() % count);
            check_fill(&slab, &live[victim]);
            size_t rounded = slab_rounded(live[victim].size);
            memset(owned + live[victim].handle, 0, rounded / 8);
            slab_free(&slab, live[victim].handle, live[victim].size);
            used -= rounded;
            live[victim] = live[--count];
        }
        if (prng() % 50 == 0) compact_some(&slab, live, count, &compacted, owned);
        assert_int_equal(slab.used_bytes, used);
        assert_true(slab.held_bytes >= slab.used_bytes);
        if (step % 20000 == 19999) {
            for (uint32_t i = 0; i < count; i++) check_fill(&slab, &live[i]);
            if (prng() % 2) slab_trim(&slab);
            slab_decay(&slab);
            late_finish(late_asked);
            /* The page table (1/256, from 32 pages on) and the kernel's view agree with held_bytes. */
            assert_int_equal(resident_bytes(&slab, limit), slab.held_bytes);
        }
    }
    while (count > 0) {
        check_fill(&slab, &live[--count]);
        slab_free(&slab, live[count].handle, live[count].size);
    }
    assert_int_equal(slab.used_bytes, 0);
    assert_true(slab.held_bytes <= 4096 + 1024 * 4096);
    for (int i = 0; i < 1000 && slab.held_bytes > 4096; i++) slab_trim(&slab);
    assert_int_equal(slab.held_bytes, 4096);
    print_message("seed %llu: %u failed allocations\n", (unsigned long long)seed, failures);
    free(owned);
    free(live);
    slab_destroy(&slab);
}

static void model(void **unused)
{
    static const struct slab_memory *const memories[] = {&map_memory, &late_memory};
    for (size_t i = 0; i < ARRAY_LEN(memories); i++) {
        for (uint64_t seed = 1; seed <= 4; seed++) model_run(seed, memories[i], 64u << 20, 100000, 3000);
        model_run(99, memories[i], 2u << 20, 100000, 3000); /* runs into its limit */
        model_run(7, memories[i], 64u << 10, 20000, 200);
    }
}

/* What is left of a churn of mixed sizes: a few objects of each class, alone in their pages. */
static void compaction_gives_pages_back(void **unused)
{
    enum { OBJECTS = 4000 };
    static const size_t live_bytes[] = {50000, 300000, 1500000};
    for (size_t i = 0; i < ARRAY_LEN(live_bytes); i++) {
        struct slab slab;
        struct live live[OBJECTS];
        uint32_t count = 0, at = 0;
        uint8_t *owned = calloc(8u << 20, 1);
        prng_state = i;
        assert_int_equal(slab_init(&slab, &map_memory, 64u << 20), 0);
        for (; count < OBJECTS; count++) {
            uint32_t size = 16u << (prng() % 8);
            live[count] = (struct live){.size = size + (uint32_t)(prng() % size)};
            live[count].handle = slab_alloc(&slab, live[count].size);
            uint8_t *bytes = slab_ptr(&slab, live[count].handle);
            for (uint32_t b = 0; b < live[count].size; b++) bytes[b] = (uint8_t)b;
            own(owned, live[count].handle, slab_rounded(live[count].size));
        }
        while (slab.used_bytes > live_bytes[i]) {
            uint32_t victim = (uint32_t)(prng() % count);
            memset(owned + live[victim].handle, 0, slab_rounded(live[victim].size) / 8);
            slab_free(&slab, live[victim].handle, live[victim].size);
            live[victim] = live[--count];
        }
        slab_trim(&slab);
        double before = (double)slab.held_bytes / (double)slab.used_bytes;
        assert_true(slab_is_loose(&slab));
        do compact_some(&slab, live, count, &at, owned);
        while (at > 0);
        slab_trim(&slab);
        double after = (double)slab.held_bytes / (double)slab.used_bytes;
        print_message("%zu bytes in use: held %.2f times of it, then %.2f\n", live_bytes[i], before, after);
        assert_true(after < 1.35);
        assert_false(slab_is_loose(&slab)); /* once is enough */
        assert_int_equal(resident_bytes(&slab, 64u << 20), slab.held_bytes);
        slab_destroy(&slab);
        free(owned);
    }
}

/* A class with few objects left belongs in mixed pages, also if the slab has had no other class. */
static void compaction_of_one_size_gives_pages_back(void **unused)
{
    enum { OBJECTS = 1600, KEPT_ONE_IN = 10 };
    for (size_t size = 40; size <= 9000; size += size / 3) {
        struct slab slab;
        slab_handle handles[OBJECTS];
        assert_int_equal(slab_init(&slab, &map_memory, 64u << 20), 0);
        for (int i = 0; i < OBJECTS; i++) handles[i] = slab_alloc(&slab, size);
        for (int i = 0; i < OBJECTS; i++)
            if (i % KEPT_ONE_IN) slab_free(&slab, handles[i], size);
        const uint64_t before = slab.held_bytes;
        slab_compaction_begin(&slab);
        for (int i = 0; i < OBJECTS; i += KEPT_ONE_IN) {
            slab_relocate(&slab, handles[i], size);
            assert_in_range(slab.held_bytes, 0, before + slab.used_bytes + 4 * SLAB_PAGE_BYTES);
        }
        slab_compaction_end(&slab, true);
        slab_trim(&slab);
        assert_in_range(slab.held_bytes, 0, slab.used_bytes * 3 / 2 + 4 * SLAB_PAGE_BYTES);
        slab_destroy(&slab);
    }
}

static void waste_uniform(void **unused)
{
    /* At 200 KB and more of one size, held is at most 6 % above used (10 % for sizes above a page). */
    double worst = 0;
    for (size_t size = 8; size <= 16384; size += size < 1024 ? 8 : 232) {
        struct slab slab;
        assert_int_equal(slab_init(&slab, &map_memory, 64u << 20), 0);
        size_t count = 200000 / slab_rounded(size) + 1;
        for (size_t round = 0; round < 3; round++, count = count * 8 / 5) {
            while (slab.used_bytes < count * slab_rounded(size))
                assert_int_not_equal(slab_alloc(&slab, size), 0);
            double waste = (double)slab.held_bytes / (double)slab.used_bytes - 1;
            if (waste > worst) worst = waste;
            double bound = size <= 4096 ? 0.06 : 0.10;
            if (waste > bound) fail_msg("size %zu x %zu: %.1f %% waste", size, count, waste * 100);
        }
        slab_destroy(&slab);
    }
    print_message("worst waste at >= 200 KB of a size: %.2f %%\n", worst * 100);
}

/* One partition of a full cache of 100 MB, without any compaction. */
static void churn_of_mixed_sizes_stays_dense(void **unused)
{
    static struct live live[2000];
    struct slab slab;
    uint32_t count = 0;
    uint64_t most = 0;
    prng_state = 1;
    assert_int_equal(slab_init(&slab, &map_memory, 64u << 20), 0);
    for (int step = 0; step < 100000; step++) {
        while (slab.used_bytes > 400000) {
            uint32_t victim = (uint32_t)(prng() % count);
            slab_free(&slab, live[victim].handle, live[victim].size);
            live[victim] = live[--count];
        }
        live[count].size = 20 + (uint32_t)(prng() % 2000);
        live[count].handle = slab_alloc(&slab, live[count].size);
        assert_int_not_equal(live[count++].handle, 0);
        if (slab.held_bytes > most) most = slab.held_bytes;
    }
    assert_in_range(most, 400000, 480000);
    slab_destroy(&slab);
}

static void empty_is_one_page(void **unused)
{
    struct slab slab;
    assert_int_equal(slab_init(&slab, &map_memory, 1ull << 35), 0);
    assert_int_equal(slab.held_bytes, 4096);
    assert_int_equal(resident_bytes(&slab, 1u << 20), 4096);
    /* A table of one bucket, a directory and three small keys still fit. */
    slab_handle bucket = slab_alloc_aligned64(&slab, 64), directory = slab_alloc(&slab, 8);
    slab_handle keys[3] = {slab_alloc(&slab, 40), slab_alloc(&slab, 24), slab_alloc(&slab, 130)};
    assert_true(bucket && directory && keys[0] && keys[1] && keys[2]);
    assert_int_equal(slab.held_bytes, 4096);
    slab_reset(&slab);
    assert_int_equal(slab.used_bytes, 0);
    slab_destroy(&slab);
}

static void huge_values(void **unused)
{
    struct slab slab;
    assert_int_equal(slab_init(&slab, &map_memory, 1ull << 31), 0);
    size_t size = 600u << 20;
    slab_handle first = slab_alloc(&slab, size), second = slab_alloc(&slab, size),
                third = slab_alloc(&slab, size);
    assert_true(first && second && third);
    assert_int_equal(slab_alloc(&slab, size), 0);
    memset(slab_ptr(&slab, second), 1, 1u << 20);
    slab_free(&slab, second, size);
    assert_int_equal(slab.used_bytes, 2 * (uint64_t)size);
    assert_true(slab.held_bytes <= 2 * (uint64_t)size + 4096);
    slab_handle part = slab_alloc(&slab, size / 2);
    assert_int_equal(part, second);
    slab_free(&slab, first, size);
    slab_free(&slab, third, size);
    slab_free(&slab, part, size / 2);
    assert_int_equal(slab.held_bytes, 4096);
    assert_true(slab_alloc(&slab, 3 * size) != 0); /* coalesced again */
    slab_reset(&slab);
    assert_int_equal(slab.held_bytes, 4096);
    slab_destroy(&slab);
}

static void pages_move_between_classes(void **unused)
{
    struct slab slab;
    assert_int_equal(slab_init(&slab, &map_memory, 8u << 20), 0);
    static slab_handle handles[150000];
    for (size_t size = 40; size <= 1000; size += 120) { /* each fills what the one before gave back */
        size_t count = 6000000 / size;
        for (size_t i = 0; i < count; i++) assert_int_not_equal(handles[i] = slab_alloc(&slab, size), 0);
        for (size_t i = 0; i < count; i++) slab_free(&slab, handles[i], size);
    }
    assert_true(slab.held_bytes <= 512 * 4096);
    slab_destroy(&slab);
}

static void injected_failure(void **unused)
{
    struct slab slab;
    assert_int_equal(slab_init(&slab, &map_memory, 8u << 20), 0);
    slab_inject_failure(&slab, 3, false);
    assert_true(slab_alloc(&slab, 8) && slab_alloc(&slab, 30000));
    assert_int_equal(slab_alloc(&slab, 8), 0);
    assert_true(slab_alloc(&slab, 8));
    slab_inject_failure(&slab, 1, true);
    assert_int_equal(slab_alloc(&slab, 100), 0);
    assert_int_equal(slab_alloc(&slab, 100), 0);
    slab_inject_failure(&slab, 0, false);
    assert_true(slab_alloc(&slab, 100));
    slab_destroy(&slab);
}

static void smaller_never_fails(void **unused)
{
    struct slab slab;
    assert_int_equal(slab_init(&slab, &map_memory, 1u << 20), 0);
    static slab_handle handles[300];
    int count = 0;
    while ((handles[count] = slab_alloc(&slab, 4096)) != 0) count++;
    assert_int_equal(count, 256 - 1 - 16);
    slab_inject_failure(&slab, 1, true);
    assert_int_equal(slab_alloc(&slab, 8), 0);
    for (int round = 0; round < 3; round++) { /* all move to smaller places, again and again */
        size_t size = 4096u >> round;
        for (int i = 0; i < count; i++) {
            slab_handle smaller = slab_alloc_smaller(&slab, size / 2);
            slab_free(&slab, handles[i], size);
            handles[i] = smaller;
        }
    }
    slab_destroy(&slab);
}

static int huge_now;
static bool count_huge(void *ptr, size_t len, bool on)
{
    assert_non_null(ptr);
    assert_true(len >= 64u << 20);
    huge_now += on ? 1 : -1;
    return true;
}

/* Huge pages are asked for while the slab is large, and not before and after. */
static void huge_pages(void **unused)
{
    struct slab_memory memory = map_memory;
    struct slab slab;
    memory.huge = count_huge;
    for (int round = 0; round < 3; round++) {
        assert_int_equal(slab_init(&slab, &memory, 64u << 20), 0);
        slab_handle large = slab_alloc(&slab, 12u << 20), more;
        assert_int_equal(huge_now, 0);
        more = slab_alloc(&slab, 6u << 20);
        assert_int_equal(huge_now, 1);
        if (round == 0) {
            slab_free(&slab, large, 12u << 20);
            slab_trim(&slab);
            assert_int_equal(huge_now, 0);
            slab_free(&slab, more, 6u << 20);
        } else if (round == 1) {
            slab_reset(&slab);
            assert_int_equal(huge_now, 0);
        } else {
            huge_now = 0;
        }
        slab_destroy(&slab);
    }
}

static uint8_t *prepared;
static int prepared_count;
static void note_prepared(void *ptr, size_t len)
{
    assert_int_equal(len, 2u << 20);
    assert_int_equal((uintptr_t)ptr % len, 0);
    prepared = ptr;
    prepared_count++;
}

/* Each of a large slab's huge pages is made ready once, before it is touched and not long before. */
static void huge_pages_ahead(void **unused)
{
    struct slab_memory memory = map_memory;
    struct slab slab;
    memory.huge = count_huge;
    memory.prepare = note_prepared;
    assert_int_equal(slab_init(&slab, &memory, 64u << 20), 0);
    assert_true(slab_alloc(&slab, 15u << 20) != 0);
    assert_int_equal(prepared_count, 0);
    for (size_t held = 15u << 20; held < 60u << 20; held += 4096) {
        uint8_t *page = slab_ptr(&slab, slab_alloc(&slab, 4096));
        if (held < 18u << 20) continue;
        assert_true(page < prepared + (2u << 20));
        assert_true(page + (1u << 20) + 8192 >= prepared);
    }
    assert_in_range(prepared_count, 22, 24);
    slab_destroy(&slab);
    huge_now = 0;
}

/* Does what the kernel may do: makes a range resident, if huge pages are advised. */
static void collapse(struct slab *slab, size_t len)
{
    if (huge_now) assert_int_equal(madvise(slab->base, len, MADV_POPULATE_WRITE), 0);
}

static uint64_t counted_bytes(const struct slab *slab)
{
    return slab->used_bytes + slab_unused_hint(slab) + slab_huge_overhead_hint(slab);
}

/* The gaps that huge pages can fill are counted. A trim returns them, even those that were already on their
 * way, and the advice waits until they are in use again. */
static void huge_pages_in_gaps(void **unused)
{
    constexpr size_t MB = 1 << 20;
    constexpr size_t COUNT = 48;
    for (int is_late = 0; is_late < 2; is_late++) {
        struct slab_memory memory = is_late ? late_memory : map_memory;
        struct slab slab;
        slab_handle handles[COUNT];
        memory.huge = count_huge;
        assert_int_equal(slab_init(&slab, &memory, 128 * MB), 0);
        for (size_t i = 0; i < COUNT; i++) handles[i] = slab_alloc(&slab, MB);
        slab_trim(&slab);
        assert_int_equal(huge_now, 1);
        assert_true(slab_unused_hint(&slab) < MB); /* a dense slab gives defragmentation nothing to do */

        for (size_t i = 0; i < COUNT; i += 2) slab_free(&slab, handles[i], MB);
        late_finish(late_asked);
        collapse(&slab, (COUNT + 2) * MB);
        assert_true(resident_bytes(&slab, 128 * MB) <= counted_bytes(&slab) + MB);

        for (int i = 0; i < 200; i++) slab_trim(&slab);
        late_finish(late_asked);
        assert_int_equal(huge_now, 0);
        assert_true(counted_bytes(&slab) < (COUNT / 2 + 1) * MB);
        assert_true(resident_bytes(&slab, 128 * MB) <= counted_bytes(&slab));

        for (size_t i = 0; i < COUNT / 2 + 4; i++) {
            if (i <= COUNT / 2) assert_int_equal(huge_now, 0);
            assert_true(slab_alloc(&slab, MB) != 0);
        }
        assert_int_equal(huge_now, 1);
        slab_destroy(&slab);
        huge_now = 0;
    }
}

/* Each end of the advice returns the pages above the last one in use. That must not use up address space. */
static void huge_pages_on_and_off(void **unused)
{
    constexpr size_t VALUE_BYTES = 20 << 20;
    struct slab_memory memory = map_memory;
    struct slab slab;
    memory.huge = count_huge;
    assert_int_equal(slab_init(&slab, &memory, 256u << 20), 0);
    for (int i = 0; i < 50; i++) {
        const slab_handle value = slab_alloc(&slab, VALUE_BYTES);
        assert_int_equal(huge_now, 1);
        assert_true(counted_bytes(&slab) < VALUE_BYTES + (6 << 20));
        slab_free(&slab, value, VALUE_BYTES);
        assert_int_equal(huge_now, 0);
    }
    slab_destroy(&slab);
}

static void no_address_space(void **unused)
{
    struct slab slab;
    assert_int_equal(slab_init(&slab, &map_memory, (size_t)1 << 62), 0); /* cut to 32 GiB */
    assert_int_equal(slab_alloc(&slab, (size_t)1 << 40), 0);
    assert_true(slab_alloc(&slab, 0) != 0);
    slab_destroy(&slab);
    slab_destroy(&slab); /* harmless */
}

static int decommits;
static bool count_decommit(void *ptr, size_t len, uint32_t *ticket)
{
    decommits++;
    return map_decommit(ptr, len, ticket);
}

/* Overwriting a large value again and again costs no system calls; what is kept for that goes when it rests.
 */
static void kept_pages_decay(void **unused)
{
    struct slab_memory memory = map_memory;
    struct slab slab;
    memory.decommit = count_decommit;
    decommits = 0;
    assert_int_equal(slab_init(&slab, &memory, 256u << 20), 0);
    slab_handle value = slab_alloc(&slab, 1u << 20);
    for (int i = 0; i < 100; i++) {
        slab_handle next = slab_alloc(&slab, 1u << 20);
        slab_free(&slab, value, 1u << 20);
        value = next;
        if (i % 10 == 0) slab_decay(&slab);
    }
    assert_int_equal(decommits, 0);
    slab_decay(&slab);
    slab_decay(&slab);
    assert_int_equal(slab.held_bytes, 4096 + (1u << 20));
    /* Many small free runs: a bounded number of them per call. */
    static slab_handle pages[2000];
    for (int i = 0; i < 2000; i++) pages[i] = slab_alloc(&slab, 4096);
    for (int i = 0; i < 2000; i += 2) slab_free(&slab, pages[i], 4096);
    assert_true(slab.held_bytes > slab.used_bytes + 4096);
    for (int i = 0; slab.held_bytes > slab.used_bytes + 4096; i++) {
        assert_true(i < 100);
        decommits = 0;
        slab_decay(&slab);
        assert_true(decommits <= 64);
    }
    slab_destroy(&slab);
}

static void *reserved;
static size_t reserved_len;
static void *note_reserve(size_t len)
{
    reserved_len = len;
    return reserved = map_reserve(len);
}

/* After a peak the page table shrinks, too, and what was cut off is there again for the next one. */
static void page_table_goes_back(void **unused)
{
    enum { OBJECTS = 50000 };
    static slab_handle handles[OBJECTS];
    struct slab_memory memories[] = {map_memory, late_memory};
    for (size_t m = 0; m < ARRAY_LEN(memories); m++) {
        struct slab slab;
        memories[m].reserve = note_reserve;
        assert_int_equal(slab_init(&slab, &memories[m], 256u << 20), 0);
        for (int peak = 0; peak < 3; peak++) {
            for (int i = 0; i < OBJECTS; i++) assert_true((handles[i] = slab_alloc(&slab, 4096)) != 0);
            for (int i = 0; i < OBJECTS; i++) slab_free(&slab, handles[i], 4096);
            for (int i = 0; i < 200; i++) {
                slab_decay(&slab);
                late_finish(late_asked);
            }
            struct slab all = {.base = (uint8_t *)(((uintptr_t)reserved + 4095) & ~(uintptr_t)4095)};
            assert_int_equal(slab.held_bytes, 4096);
            assert_in_range(resident_bytes(&all, reserved_len - 4096), 2 * 4096, 3 * 4096);
        }
        slab_destroy(&slab);
    }
}

static double seconds(void)
{
    struct timespec now;
    clock_gettime(CLOCK_PROCESS_CPUTIME_ID, &now);
    return (double)now.tv_sec + (double)now.tv_nsec * 1e-9;
}

static void speed(void **unused)
{
    struct slab slab;
    assert_int_equal(slab_init(&slab, &map_memory, 1u << 30), 0);
    enum { COUNT = 4096, ROUNDS = 200 };
    static slab_handle handles[COUNT];
    for (int i = 0; i < COUNT; i++) handles[i] = slab_alloc(&slab, 64);
    double start = seconds();
    for (int round = 0; round < ROUNDS; round++) {
        for (int i = 0; i < COUNT; i++) {
            int at = (i * 1031) & (COUNT - 1);
            slab_free(&slab, handles[at], 64);
            handles[at] = slab_alloc(&slab, 64);
        }
    }
    print_message("free + alloc of 64 bytes: %.1f ns\n", (seconds() - start) * 1e9 / (ROUNDS * COUNT));
    slab_destroy(&slab);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(empty_is_one_page),
        cmocka_unit_test(injected_failure),
        cmocka_unit_test(smaller_never_fails),
        cmocka_unit_test(huge_values),
        cmocka_unit_test(kept_pages_decay),
        cmocka_unit_test(huge_pages),
        cmocka_unit_test(huge_pages_ahead),
        cmocka_unit_test(huge_pages_in_gaps),
        cmocka_unit_test(huge_pages_on_and_off),
        cmocka_unit_test(no_address_space),
        cmocka_unit_test(pages_move_between_classes),
        cmocka_unit_test(waste_uniform),
        cmocka_unit_test(churn_of_mixed_sizes_stays_dense),
        cmocka_unit_test(page_table_goes_back),
        cmocka_unit_test(compaction_gives_pages_back),
        cmocka_unit_test(compaction_of_one_size_gives_pages_back),
        cmocka_unit_test(model),
        cmocka_unit_test(speed),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
