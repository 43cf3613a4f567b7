/* See kept.h. */
#include "sim/oracle/kept.h"

#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "base/hash.h"
#include "sim/model/tape.h"
#include "sim/model/value.h"

#define PARTITIONS 256

struct end {
    uint64_t number, epoch; /* changes up to that number, from the end before it on */
};

struct ends {
    struct end *items;
    size_t count, capacity;
    uint64_t made;  /* changes */
    uint64_t *keys; /* of each change: the hash of its key, or 0 for all keys */
    size_t key_capacity;
};

struct begin {
    uint64_t epoch;
    int64_t at_us; /* its first unit ended */
};

struct recording { /* its file writes into it: it stays where it is */
    FILE *file;
    char *text;
    size_t len;
};

/* What the last restart has made of the model: the next one goes on from there, if it finds as much. */
struct base {
    struct model *model; /* NULL: there was none */
    uint64_t epoch;
    size_t bytes, changes; /* of the tape */
};

struct kept {
    struct ends partitions[PARTITIONS];
    struct begin *epochs;
    size_t epoch_count, epoch_capacity;
    struct recording *tape;
    struct kept_change *changes; /* of each of its records */
    size_t change_count, change_capacity;
    struct base base;
};

static void *grown(void *items, size_t count, size_t *capacity, size_t size)
{
    if (count < *capacity) return items;
    *capacity = *capacity ? 2 * *capacity : 64;
    items = realloc(items, *capacity * size);
    CHECK(items);
    return items;
}

static void begin_tape(struct kept *kept)
{
    struct recording *tape = kept->tape = calloc(1, sizeof *tape);
    CHECK(tape);
    tape->file = open_memstream(&tape->text, &tape->len);
    CHECK(tape->file);
    tape_begin(tape->file);
}

static void free_tape(struct recording *tape)
{
    fclose(tape->file);
    free(tape->text);
    free(tape);
}

struct kept *kept_create(void)
{
    struct kept *kept = calloc(1, sizeof *kept);
    CHECK(kept);
    begin_tape(kept);
    return kept;
}

void kept_free(struct kept *kept)
{
    if (!kept) return;
    for (int p = 0; p < PARTITIONS; p++) {
        free(kept->partitions[p].items);
        free(kept->partitions[p].keys);
    }
    free_tape(kept->tape);
    free(kept->changes);
    free(kept->epochs);
    if (kept->base.model) model_destroy(kept->base.model);
    free(kept);
}

/* ---- what happens ---- */

struct kept_change kept_change(struct kept *kept, uint16_t partition, const struct slice *key)
{
    struct ends *ends = &kept->partitions[partition];
    ends->keys = grown(ends->keys, ends->made, &ends->key_capacity, sizeof *ends->keys);
    ends->keys[ends->made] = key ? hash_bytes(key->ptr, key->len, 0) : 0;
    return (struct kept_change){partition, ++ends->made};
}

struct kept_change kept_newest(const struct kept *kept, uint16_t partition)
{
    return (struct kept_change){partition, kept->partitions[partition].made};
}

struct kept_change kept_newest_of_key(const struct kept *kept, uint16_t partition, struct slice key,
                                      uint64_t durable)
{
    const struct ends *ends = &kept->partitions[partition];
    const uint64_t hash = hash_bytes(key.ptr, key.len, 0);
    size_t count = ends->count;
    while (count && ends->items[count - 1].epoch > durable) count--;
    for (uint64_t number = ends->made; number > (count ? ends->items[count - 1].number : 0); number--)
        if (!ends->keys[number - 1] || ends->keys[number - 1] == hash)
            return (struct kept_change){partition, number};
    return (struct kept_change){0};
}

void kept_ended(struct kept *kept, uint16_t partition, uint64_t epoch, int64_t now_us)
{
    struct ends *ends = &kept->partitions[partition];
    struct end *last = ends->count ? &ends->items[ends->count - 1] : NULL;
    if (last ? last->number == ends->made : !ends->made) return;
    if (last && last->epoch >= epoch) {
        last->number = ends->made;
    } else {
        ends->items = grown(ends->items, ends->count, &ends->capacity, sizeof *ends->items);
        ends->items[ends->count++] = (struct end){ends->made, epoch};
    }
    if (kept->epoch_count && kept->epochs[kept->epoch_count - 1].epoch >= epoch) return;
    kept->epochs = grown(kept->epochs, kept->epoch_count, &kept->epoch_capacity, sizeof *kept->epochs);
    kept->epochs[kept->epoch_count++] = (struct begin){epoch, now_us};
}

void kept_note(struct kept *kept, struct kept_change change, const struct tape_record *record)
{
    if (!change.number) return;
    kept->changes = grown(kept->changes, kept->change_count, &kept->change_capacity, sizeof *kept->changes);
    kept->changes[kept->change_count++] = change;
    tape_write(kept->tape->file, record);
}

/* ---- what is asked ---- */

uint64_t kept_epoch(const struct kept *kept, struct kept_change change)
{
    const struct ends *ends = &kept->partitions[change.partition];
    size_t low = 0, high = ends->count;
    if (!change.number) return 0;
    while (low < high) {
        size_t middle = (low + high) / 2;
        if (ends->items[middle].number < change.number)
            low = middle + 1;
        else
            high = middle;
    }
    return low < ends->count ? ends->items[low].epoch : UINT64_MAX;
}

uint64_t kept_last(const struct kept *kept)
{
    return kept->epoch_count ? kept->epochs[kept->epoch_count - 1].epoch : 0;
}

uint64_t kept_next(const struct kept *kept, uint64_t epoch, int64_t *at_us)
{
    size_t at = kept->epoch_count;
    while (at > 0 && kept->epochs[at - 1].epoch > epoch) at--;
    if (at == kept->epoch_count) return UINT64_MAX;
    *at_us = kept->epochs[at].at_us;
    return kept->epochs[at].epoch;
}

/* ---- a restart ---- */

static const char *play(struct model *model, const struct tape_record *r, struct value_arena *arena)
{
    if (r->kind == TAPE_KEY) return model_remove(model, r->db, r->key, r->reason, r->now_ms);
    if (r->kind == TAPE_FIELD) return model_remove_field(model, r->db, r->key, r->field, r->now_ms);
    value_arena_reset(arena);
    struct model_call call = {.argc = r->argc,
                              .argv = r->argv,
                              .db = r->db,
                              .resp = r->resp,
                              .in_multi = r->in_multi,
                              .now_ms = r->now_ms,
                              .reply = value_parse(arena, r->reply.ptr, r->reply.len).value};
    return model_check(model, &call);
}

/* Of transactions and scripts, by their numbers: is a part there, is another one not? */
struct parts {
    uint8_t *seen;
    size_t count;
};

static bool is_torn(struct parts *parts, uint32_t unit, bool is_there)
{
    if (!unit) return false;
    if (unit >= parts->count) {
        size_t count = 2 * (size_t)unit;
        parts->seen = realloc(parts->seen, count);
        CHECK(parts->seen);
        memset(parts->seen + parts->count, 0, count - parts->count);
        parts->count = count;
    }
    return (parts->seen[unit] |= is_there ? 1 : 2) == 3;
}

/* The new tape begins as the last one did, up to the base, and so does the model. Behind that `in` goes on. */
static void start_at_base(struct kept *kept, const struct recording *was, FILE *in, struct model *model)
{
    const struct base *base = &kept->base;
    size_t head = (size_t)ftell(kept->tape->file), bytes = base->bytes - head;
    CHECK(fwrite(was->text + head, 1, bytes, kept->tape->file) == bytes);
    CHECK(fseek(in, (long)base->bytes, SEEK_SET) == 0);
    kept->change_count = base->changes;
    model_become(model, base->model);
}

static void set_base(struct kept *kept, const struct model *model, uint64_t epoch)
{
    if (kept->base.model) model_destroy(kept->base.model);
    kept->base = (struct base){model_clone(model), epoch, (size_t)ftell(kept->tape->file), kept->change_count};
}

const char *kept_recover(struct kept *kept, struct model *model, uint64_t epoch, FILE *tape)
{
    struct recording *was = kept->tape;
    size_t count = kept->change_count;
    struct tape_reader reader;
    struct tape_record record;
    struct value_arena arena = {0};
    struct parts parts = {0};
    const char *wrong = NULL;
    CHECK(fflush(was->file) == 0);
    FILE *in = fmemopen(was->text, was->len, "rb");
    CHECK(in && !tape_open(&reader, in));
    begin_tape(kept);
    kept->change_count = 0;
    if (kept->base.model && kept->base.epoch <= epoch && !tape) start_at_base(kept, was, in, model);
    for (size_t i = kept->change_count; i < count && !wrong; i++) {
        struct kept_change change = kept->changes[i]; /* those that are left move up */
        CHECK(tape_read(&reader, &record) > 0);
        bool is_there = kept_epoch(kept, change) <= epoch;
        if (is_torn(&parts, record.session, is_there)) wrong = "it has half of a transaction or script";
        if (!is_there || wrong) continue;
        kept_note(kept, change, &record);
        if (tape) tape_write(tape, &record);
        wrong = play(model, &record, &arena);
    }
    for (int p = 0; p < PARTITIONS; p++) {
        struct ends *ends = &kept->partitions[p];
        while (ends->count && ends->items[ends->count - 1].epoch > epoch) ends->count--;
        ends->made = ends->count ? ends->items[ends->count - 1].number : 0;
    }
    while (kept->epoch_count && kept->epochs[kept->epoch_count - 1].epoch > epoch) kept->epoch_count--;
    model_loaded(model);
    set_base(kept, model, epoch);
    free(parts.seen);
    value_arena_free(&arena);
    tape_close(&reader);
    fclose(in);
    free_tape(was);
    return wrong;
}
