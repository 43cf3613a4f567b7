/* An image of the home keys gives them as of the last flush, whatever the operations that are under way
 * do (persist/wal/home_image.h). */
#include <stdarg.h>
#include <stddef.h>
#include <setjmp.h>
#include <stdint.h>
#include <stdio.h>
#include <cmocka.h>

#include "io/world.h"
#include "persist/wal/home_entry.h"
#include "persist/wal/home_image.h"
#include "store/mutate/mutate.h"

#define LIMIT_BYTES (16U << 20)
#define DATABASES   3
#define KEYS        600

static const struct slab_memory memory = {
    io_memory_reserve, io_memory_unreserve, io_memory_decommit, io_memory_is_back, NULL, NULL};

struct world {
    struct config config;
    struct prng prng;
    struct store_env env, quiet_env;
    struct home_store *home;
    struct home_store *logged; /* has the operations that have been flushed */
    struct home_image_changes changes;
    struct buffer records, log, pending;
    struct bitmap256 locked; /* by the operation under way */
};

static struct home_store *create_store(void)
{
    struct home_store *store = home_store_create(DATABASES, &memory, LIMIT_BYTES, 0, PARTITION_COUNT);
    assert_non_null(store);
    return store;
}

static void apply(struct world *world, struct home_store *store, struct buffer *records)
{
    assert_false(records->failed);
    const struct home_share share = {.store = store, .env = &world->quiet_env, .end = PARTITION_COUNT};
    assert_int_equal(home_records_apply(&share, buffer_contents(records)), APPLY_DONE);
    buffer_clear(records);
}

static void take_record(void *context, const struct record *record)
{
    struct world *world = context;
    if (home_record_is_repeated(world->home, record, world->env.changed->key.db)) return;
    home_images_follow(world->home, record, &world->changes);
    home_record_write(&world->records, record);
}

static struct key key_of(const struct world *world, unsigned number, uint8_t db, char name[16])
{
    const struct slice text = {name, (size_t)snprintf(name, 16, "k%u", number)};
    return (struct key){.name = text, .hash = key_hash(&world->env, text), .db = db};
}

/* An APPEND that is lost or applied twice shows in the value. */
static void change_key(struct world *world)
{
    char name[16];
    const struct key key = key_of(world, (unsigned)prng_below(&world->prng, KEYS),
                                  (uint8_t)prng_below(&world->prng, DATABASES), name);
    const unsigned id = partition_of_key(key.name);
    const char letter = (char)('a' + prng_below(&world->prng, 26));
    struct entry entry;
    bitmap_add(&world->locked, id);
    if (!entry_find(&entry, home_store_open(world->home, id, &world->env), &key))
        assert_int_equal(mutate_string_set(&entry, SLICE("new"), ITEM_NO_DEADLINE), VALUE_OK);
    else if (letter == 'a')
        assert_int_equal(mutate_key_delete(&entry, RECORD_DELETED), VALUE_OK);
    else
        assert_int_equal(mutate_string_append(&entry, (struct slice){&letter, 1}), VALUE_OK);
}

static void change_databases(struct world *world)
{
    const uint8_t db = (uint8_t)prng_below(&world->prng, DATABASES);
    const bool flushes = prng_below(&world->prng, 3) == 0;
    world->locked = bitmap_all();
    for (unsigned id = 0; id < PARTITION_COUNT; id++) {
        struct partition *sibling = home_store_open(world->home, id, &world->env);
        if (flushes)
            mutate_flush(sibling, db);
        else
            mutate_swap_databases(sibling, db, (db + 1) % DATABASES);
    }
}

static void end_operation(struct world *world)
{
    home_images_end_operation(world->home, &world->changes, &world->records, &world->pending);
    buffer_append(&world->log, world->records.begin, buffer_len(&world->records));
    buffer_clear(&world->records);
    buffer_clear(&world->changes.bytes);
    world->locked = (struct bitmap256){0};
}

static void flush(struct world *world)
{
    home_images_deliver(world->home, &world->pending);
    buffer_clear(&world->pending);
    apply(world, world->logged, &world->log);
}

static void run_command(struct world *world)
{
    if (bitmap_is_empty(&world->locked)) world->changes.last_image_id = world->home->last_image_id;
    if (prng_below(&world->prng, 300) == 0)
        change_databases(world);
    else
        change_key(world);
}

static void work(struct world *world, unsigned commands)
{
    for (unsigned i = 0; i < commands; i++) {
        run_command(world);
        if (prng_below(&world->prng, 3) == 0) end_operation(world);
    }
}

static void describe(struct world *world, struct home_store *store, struct buffer *out)
{
    for (unsigned i = 0; i < KEYS * DATABASES; i++) {
        char name[16];
        char digits[24];
        struct entry entry;
        const struct key key = key_of(world, i / DATABASES, i % DATABASES, name);
        const bool exists =
            entry_find(&entry, home_store_open(store, partition_of_key(key.name), &world->quiet_env), &key);
        write_string(out, exists ? entry_string(&entry, digits) : SLICE(""));
    }
}

static void assert_same(struct world *world, struct home_store *store)
{
    struct buffer got = {0};
    struct buffer wanted = {0};
    describe(world, store, &got);
    describe(world, world->logged, &wanted);
    assert_int_equal(buffer_len(&got), buffer_len(&wanted));
    assert_memory_equal(got.begin, wanted.begin, buffer_len(&got));
    buffer_free(&got);
    buffer_free(&wanted);
}

/* The follower of a patch has the log up to its beginning. That of a copy has another order of databases. */
static void prepare_follower(struct world *world, struct home_store *follower, enum home_image_kind kind)
{
    struct buffer log = {0};
    work(world, 2000);
    run_command(world); /* an operation is under way when the image begins */
    buffer_append(&log, world->log.begin, buffer_len(&world->log));
    apply(world, follower, &log);
    if (kind == HOME_IMAGE_COPY)
        home_share_clear(
            &(struct home_share){.store = follower, .env = &world->quiet_env, .end = PARTITION_COUNT});
    buffer_free(&log);
}

static void check_image(enum home_image_kind kind, uint64_t seed)
{
    struct world world = {.home = create_store(), .logged = create_store()};
    struct home_store *follower = create_store();
    struct home_image image;
    struct buffer names = {0};
    config_init(&world.config);
    prng_seed(&world.prng, seed);
    world.quiet_env =
        (struct store_env){.config = &world.config, .prng = &world.prng, .next_expiry_ms = INT64_MAX};
    world.env = world.quiet_env;
    world.env.record_sink = take_record;
    world.env.record_sink_context = &world;
    world.home->writer_term = 1;
    for (unsigned i = 0; kind == HOME_IMAGE_PATCH && i < 50; i++) {
        char name[16];
        write_byte(&names, i % DATABASES);
        write_string(&names, key_of(&world, i, 0, name).name);
    }
    prepare_follower(&world, follower, kind);
    home_image_begin(&image, world.home, kind, buffer_contents(&names));
    for (int next; (next = home_image_next(&image)) >= 0; work(&world, 3)) {
        if (bitmap_has(&world.locked, (unsigned)next)) continue;
        flush(&world);
        home_image_step(&image, &world.env, 1);
    }
    run_command(&world); /* ... and when it ends */
    apply(&world, follower, &image.records);
    assert_same(&world, follower);
    end_operation(&world);
    flush(&world);
    apply(&world, follower, &image.records);
    assert_same(&world, follower);
    assert_same(&world, world.home);

    home_image_end(&image);
    struct buffer *buffers[] = {&names, &world.records, &world.log, &world.pending, &world.changes.bytes};
    for (size_t i = 0; i < ARRAY_LEN(buffers); i++) buffer_free(buffers[i]);
    home_store_destroy(follower);
    home_store_destroy(world.home);
    home_store_destroy(world.logged);
    config_free(&world.config);
}

static void a_copy_has_the_keys_of_the_last_flush(void **state)
{
    for (uint64_t seed = 1; seed <= 12; seed++) check_image(HOME_IMAGE_COPY, seed);
}

static void a_patch_has_the_operations_that_end_after_its_beginning(void **state)
{
    for (uint64_t seed = 1; seed <= 12; seed++) check_image(HOME_IMAGE_PATCH, seed);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_copy_has_the_keys_of_the_last_flush),
        cmocka_unit_test(a_patch_has_the_operations_that_end_after_its_beginning),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
