/* See passes.h. */
#include "crdt/partition/compaction/passes.h"

#include "crdt/partition/queue/queue.h"
#include "store/hidden.h"

/* A replayed pass visits all notes, so a span is at least this share of the partition's memory. */
#define SPAN_SHARE 64
/* It also visits the expired keys that wait for a member, so a span has this many more bytes for each. */
#define SPAN_BYTES_PER_HIDDEN_KEY 16

/* ---- writing ---- */

static uint64_t span_bytes(const struct logged_passes *passes)
{
    return passes->logged_bytes - passes->span_start;
}

static uint64_t least_span_bytes(const struct crdt *crdt)
{
    const uint64_t bytes = partition_memory(crdt->partition) + crdt_side_bytes(crdt);
    const uint64_t hidden_keys = crdt->partition->wheel.hidden_count;
    return crdt->node->span_bytes + bytes / SPAN_SHARE + hidden_keys * SPAN_BYTES_PER_HIDDEN_KEY;
}

/* The timing wheel frees a key some time after the clocks allow it. Until then a member that was forgotten
 * can still renew the key, so a replay must keep it too. */
static int64_t find_expired_ms(struct crdt *crdt)
{
    struct logged_passes *passes = &crdt->passes;
    if (crdt->everywhere_ms == INT64_MIN) return INT64_MIN;
    if (crdt->everywhere_ms != passes->everywhere_ms) { /* while a member is away, many keys wait */
        const int64_t earliest_ms = partition_earliest_expiry_ms(crdt->partition);
        passes->expired_ms = earliest_ms < crdt->everywhere_ms ? earliest_ms : crdt->everywhere_ms;
        passes->everywhere_ms = crdt->everywhere_ms;
    }
    return passes->expired_ms;
}

void passes_begin(struct crdt *crdt)
{
    struct logged_passes *passes = &crdt->passes;
    const struct stability *stability = &crdt->stability;
    struct buffer *out = &passes->record;
    buffer_clear(out);
    if (!crdt->node->journal || crdt->present.clock_ms == INT64_MIN) return;
    passes->side_bytes = crdt_side_bytes(crdt);
    if (span_bytes(passes) + passes->side_bytes < least_span_bytes(crdt)) return;
    passes->stable_ms = stability->clock_ms;
    write_byte(out, UINT8_MAX);
    write_word(out, (crdt->away | stability->silent) & crdt->members);
    write_word(out, (uint64_t)find_expired_ms(crdt));
    vector_write(&stability->everywhere, out);
}

static void log_pass(struct crdt *crdt)
{
    durable_log_remark(crdt, REMARK_PASS, 0, buffer_contents(&crdt->passes.record));
    crdt->passes.span_start = crdt->passes.logged_bytes;
}

void passes_end(struct crdt *crdt)
{
    struct logged_passes *passes = &crdt->passes;
    if (!buffer_len(&passes->record) || passes->record.failed) return;
    /* A pass that has freed much is recorded, however little was written before it. */
    const uint64_t side_bytes = crdt_side_bytes(crdt);
    if (side_bytes < passes->side_bytes) passes->logged_bytes += passes->side_bytes - side_bytes;
    /* If the stable time went back during the pass, it has kept state that a replay would drop. */
    const bool was_cut_short = crdt->stability.clock_ms < passes->stable_ms;
    if (span_bytes(passes) >= least_span_bytes(crdt) && !was_cut_short) log_pass(crdt);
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
    partition_find_expired(crdt->partition, crdt->present.clock_ms, gather_name, &names);
    for (struct reader reader = reader_of(buffer_contents(&names));
         !names.failed && reader_has_more(&reader);) {
        struct open_key k;
        const uint8_t db = read_byte(&reader);
        key_open(&k, crdt, db, read_string(&reader));
        if (k.note.is_behind) continue;
        k.is_unchanged = true;
        expire_free_key(&k);
        expire_free_fields(&k);
        key_close(&k);
    }
    buffer_free(&names);
}

static void set_stability(struct crdt *crdt, int64_t clock_ms, struct slice seen)
{
    struct stability *stability = &crdt->stability;
    vector_read(&stability->everywhere, seen);
    vector_intersect(&stability->everywhere, &crdt->seen);
    vector_copy(&stability->stable, &stability->everywhere);
    vector_copy(&crdt->present.seen, &stability->everywhere);
    crdt->everywhere_ms = stability->clock_ms = crdt->present.clock_ms = clock_ms;
}

void passes_replay(struct crdt *crdt, struct reader *record)
{
    read_byte(record);
    const uint64_t absent = read_word(record);
    const int64_t expired_ms = (int64_t)read_word(record);
    const int64_t now_ms = crdt->partition->env->now_ms;
    const uint64_t members = crdt->members;
    const uint64_t away = crdt->away;
    /* What has not expired by the reader's own clock stays. */
    set_stability(crdt, expired_ms < now_ms ? expired_ms : now_ms, read_rest(record));
    const bool has_advanced = !vector_dominates(&crdt->checkpoint, &crdt->stability.everywhere);
    vector_copy(&crdt->checkpoint, &crdt->stability.everywhere);
    crdt->away = absent; /* removed values do not wait for them */
    crdt->members |= absent;
    crdt->stability.self = 0; /* a reader that is no member has borrowed an origin from the WAL */
    free_expired_keys(crdt);
    /* While the writer waited for a member, its notes piled up and none could go. */
    if (has_advanced || expired_ms != crdt->passes.expired_ms || (absent && crdt->removed)) compact_all(crdt);
    queue_cut(crdt);
    crdt->passes.expired_ms = expired_ms;
    crdt->stability.self = crdt->self;
    crdt->members = members;
    crdt->away = away;
    set_stability(crdt, INT64_MIN, SLICE(""));
}
