/* See passes.h. */
#include "crdt/partition/compaction/passes.h"

/* A replayed pass visits all notes, so a span is at least this share of the partition's memory. */
#define SPAN_SHARE 64
#define NONE_RIPE  UINT8_MAX

/* ---- writing ---- */

static bool is_due(const struct crdt *crdt)
{
    const uint64_t bytes = partition_memory(crdt->partition) + crdt_side_bytes(crdt);
    return crdt->passes.span_bytes >= crdt->node->span_bytes + bytes / SPAN_SHARE;
}

void passes_begin(struct crdt *crdt)
{
    struct logged_passes *passes = &crdt->passes;
    buffer_clear(&passes->record);
    /* Without a member, compaction decides what its late changes do, and is logged by key (durable.h). */
    if (!is_due(crdt) || crdt->stability.silent) return;
    if (crdt->everywhere_ms <= passes->clock_ms)
        return; /* a member is away, so a replay would find nothing */
    passes->clock_ms = crdt->everywhere_ms;
    passes->ripe_generation = crdt->ripe_generation;
    write_word(&passes->record, (uint64_t)crdt->everywhere_ms);
    vector_write(&crdt->stability.everywhere, &passes->record);
}

/* Of the spans up to now. */
static uint8_t count_unripe(const struct logged_passes *passes)
{
    for (uint8_t age = 0; age < PASSES_KEPT && passes->generations[age]; age++)
        if (passes->generations[age] <= passes->ripe_generation) return age;
    return NONE_RIPE;
}

void passes_end(struct crdt *crdt)
{
    struct logged_passes *passes = &crdt->passes;
    if (!buffer_len(&passes->record) || passes->record.failed) return;
    memmove(passes->generations + 1, passes->generations, (PASSES_KEPT - 1) * sizeof *passes->generations);
    passes->generations[0] = crdt->generation;
    durable_log_pass(crdt, count_unripe(passes), buffer_contents(&passes->record));
    passes->span_bytes = 0;
    buffer_clear(&passes->record);
}

void passes_forget(struct crdt *crdt)
{
    buffer_clear(&crdt->passes.record);
}

/* ---- replaying ---- */

static void gather_name(void *context, struct entry *entry)
{
    write_byte(context, entry->key.db);
    write_string(context, entry->key.name);
}

static void free_expired_keys(struct crdt *crdt)
{
    struct buffer names = {0};
    partition_find_expired(crdt->partition, crdt->stability.clock_ms, gather_name, &names);
    for (struct reader reader = reader_of(buffer_contents(&names));
         !names.failed && reader_has_more(&reader);) {
        struct open_key k;
        const uint8_t db = read_byte(&reader);
        key_open(&k, crdt, db, read_string(&reader));
        if (k.note.is_behind) continue;
        k.is_unchanged = true;
        expire_free_key(&k);
        key_close(&k);
    }
    buffer_free(&names);
}

static void set_stability(struct crdt *crdt, struct slice everywhere, int64_t clock_ms)
{
    struct stability *stability = &crdt->stability;
    vector_read(&stability->everywhere, everywhere);
    vector_intersect(&stability->everywhere, &crdt->seen);
    vector_copy(&stability->stable, &stability->everywhere);
    vector_copy(&crdt->present.seen, &stability->everywhere);
    stability->clock_ms = crdt->present.clock_ms = clock_ms;
}

void passes_replay(struct crdt *crdt, struct reader *record)
{
    const uint8_t unripe = read_byte(record);
    const int64_t clock_ms = (int64_t)read_word(record);
    const int64_t now_ms = crdt->partition->env->now_ms;
    const int64_t before_ms = crdt->stability.clock_ms;
    /* In a replay, each span is a generation. */
    if (unripe != NONE_RIPE && crdt->generation > crdt->ripe_generation + unripe)
        crdt->ripe_generation = crdt->generation - unripe;
    crdt->generation++;
    vector_copy(&crdt->checkpoint, &crdt->seen);
    set_stability(crdt, read_rest(record), clock_ms < now_ms ? clock_ms : now_ms);
    free_expired_keys(crdt);
    compact_all(crdt);
    set_stability(crdt, SLICE(""), before_ms);
}
