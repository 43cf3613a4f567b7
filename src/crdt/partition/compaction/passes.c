/* See passes.h. */
#include "crdt/partition/compaction/passes.h"

/* A replayed pass visits all notes, so a span is at least this share of the partition's memory. */
#define SPAN_SHARE 64
/* It also visits the expired keys that wait for a member, so a span has this many more bytes for each. */
#define SPAN_BYTES_PER_HIDDEN_KEY 16
#define NONE_RIPE                 UINT8_MAX

enum { LEVEL_EVERYWHERE, LEVEL_STABLE, LEVEL_PRESENT, LEVELS };

struct pass {
    uint8_t unripe;
    uint64_t silent, away;
    int64_t away_since_ms;
    int64_t clock_ms[LEVELS];
    struct slice seen[LEVELS], reporters;
};

/* ---- writing ---- */

static uint64_t least_span_bytes(const struct crdt *crdt)
{
    const uint64_t bytes = partition_memory(crdt->partition) + crdt_side_bytes(crdt);
    const uint64_t hidden_keys = crdt->partition->wheel.hidden_count;
    return crdt->node->span_bytes + bytes / SPAN_SHARE + hidden_keys * SPAN_BYTES_PER_HIDDEN_KEY;
}

static void write_level(struct buffer *out, int64_t clock_ms, const struct vector *seen)
{
    write_word(out, (uint64_t)clock_ms);
    vector_write_string(seen, out);
}

static bool is_reporter(const struct crdt *crdt, uint16_t alias)
{
    const unsigned node = dot_node(crdt->origins, alias);
    const struct member_report *report = crdt->stability.reports[node];
    const bool is_waited_for = (crdt->members & ~crdt->stability.silent) >> node & 1;
    if (alias == crdt->stability.self) return true;
    return is_waited_for && report && (report->alias == alias || report->reused == alias);
}

static void write_reporters(const struct crdt *crdt, struct buffer *out)
{
    const size_t mark = write_string_open(out);
    for (uint32_t alias = 1; alias < crdt->seen.len; alias++)
        if (crdt->seen.times[alias] && is_reporter(crdt, (uint16_t)alias))
            write_word(out, dot_make(crdt->seen.times[alias], (uint16_t)alias));
    write_string_close(out, mark);
}

void passes_begin(struct crdt *crdt)
{
    struct logged_passes *passes = &crdt->passes;
    const struct stability *stability = &crdt->stability;
    struct buffer *out = &passes->record;
    buffer_clear(out);
    if (!crdt->node->journal || crdt->present.clock_ms == INT64_MIN) return;
    passes->side_bytes = crdt_side_bytes(crdt);
    if (passes->span_bytes + passes->side_bytes < least_span_bytes(crdt)) return;
    passes->clock_ms = stability->clock_ms;
    passes->ripe_generation = crdt->ripe_generation;
    write_word(out, stability->silent);
    write_word(out, crdt->away & crdt->members);
    write_word(out, (uint64_t)(crdt->away_since_ms ? crdt->away_since_ms : crdt->started_ms));
    write_level(out, crdt->everywhere_ms, &stability->everywhere);
    write_level(out, stability->clock_ms, &stability->stable);
    write_level(out, crdt->present.clock_ms, &crdt->present.seen);
    write_reporters(crdt, out);
}

/* Of the spans up to now. */
static uint8_t count_unripe(const struct logged_passes *passes)
{
    for (uint8_t age = 0; age < PASSES_KEPT && passes->generations[age]; age++)
        if (passes->generations[age] <= passes->ripe_generation) return age;
    return NONE_RIPE;
}

static void log_pass(struct crdt *crdt)
{
    struct logged_passes *passes = &crdt->passes;
    memmove(passes->generations + 1, passes->generations, (PASSES_KEPT - 1) * sizeof *passes->generations);
    passes->generations[0] = crdt->generation;
    durable_log_pass(crdt, count_unripe(passes), buffer_contents(&passes->record));
    passes->span_bytes = 0;
}

void passes_end(struct crdt *crdt)
{
    struct logged_passes *passes = &crdt->passes;
    if (!buffer_len(&passes->record) || passes->record.failed) return;
    /* A pass that has freed much is recorded, however little was written before it. */
    const uint64_t side_bytes = crdt_side_bytes(crdt);
    if (side_bytes < passes->side_bytes) passes->span_bytes += passes->side_bytes - side_bytes;
    /* If reports have ceased to count, the rest of the pass has kept tombstones that a replay would drop. */
    const bool was_cut_short = crdt->stability.silent && crdt->stability.clock_ms < passes->clock_ms;
    if (passes->span_bytes >= least_span_bytes(crdt) && !was_cut_short) log_pass(crdt);
    buffer_clear(&passes->record);
}

void passes_forget(struct crdt *crdt)
{
    buffer_clear(&crdt->passes.record);
}

/* ---- replaying ---- */

static struct pass read_pass(struct reader *reader)
{
    struct pass pass;
    pass.unripe = read_byte(reader);
    pass.silent = read_word(reader);
    pass.away = read_word(reader);
    pass.away_since_ms = (int64_t)read_word(reader);
    reader_require(reader, pass.away_since_ms < INT64_MAX / 2);
    for (int level = 0; level < LEVELS; level++) {
        pass.clock_ms[level] = (int64_t)read_word(reader);
        pass.seen[level] = read_string(reader);
    }
    pass.reporters = read_string(reader);
    return pass;
}

bool passes_localize(const struct crdt *crdt, const uint16_t *aliases, uint32_t last_alias,
                     struct slice record)
{
    struct reader reader = reader_of(record);
    const struct pass pass = read_pass(&reader);
    bool is_valid = !reader.failed && !reader_has_more(&reader);
    for (int i = 0; is_valid && i <= LEVELS; i++) {
        const struct slice vector = i < LEVELS ? pass.seen[i] : pass.reporters;
        is_valid = crdt_localize(crdt->origins, aliases, last_alias, crdt->partition->databases, CRDT_VECTOR,
                                 (uint8_t *)vector.ptr, vector.len);
    }
    return is_valid;
}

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

/* Returns the level's clock. What has not expired by the reader's own clock stays. */
static int64_t set_level(struct crdt *crdt, const struct pass *pass, int level, struct vector *seen)
{
    const int64_t now_ms = crdt->partition->env->now_ms;
    vector_read(seen, pass->seen[level]);
    vector_intersect(seen, &crdt->seen);
    return pass->clock_ms[level] < now_ms ? pass->clock_ms[level] : now_ms;
}

static void set_stability(struct crdt *crdt, const struct pass *pass)
{
    struct stability *stability = &crdt->stability;
    crdt->everywhere_ms = set_level(crdt, pass, LEVEL_EVERYWHERE, &stability->everywhere);
    stability->clock_ms = set_level(crdt, pass, LEVEL_STABLE, &stability->stable);
    crdt->present.clock_ms = set_level(crdt, pass, LEVEL_PRESENT, &crdt->present.seen);
    stability->silent = pass->silent;
    stability->reporters = pass->reporters;
    crdt->away = pass->away;
    crdt->away_since_ms = pass->away_since_ms;
}

void passes_replay(struct crdt *crdt, struct reader *record)
{
    const struct pass pass = read_pass(record);
    const struct pass before = {
        .silent = crdt->stability.silent,
        .away = crdt->away,
        .away_since_ms = crdt->away_since_ms,
        .clock_ms = {crdt->everywhere_ms, crdt->stability.clock_ms, crdt->present.clock_ms},
        .seen = {SLICE(""), SLICE(""), SLICE("")}};
    const uint64_t members = crdt->members;
    /* In a replay, each span is a generation. */
    const bool ripens = pass.unripe != NONE_RIPE && crdt->generation > crdt->ripe_generation + pass.unripe;
    if (ripens) crdt->ripe_generation = crdt->generation - pass.unripe;
    crdt->generation++;
    vector_copy(&crdt->checkpoint, &crdt->seen);
    set_stability(crdt, &pass);
    crdt->members |= pass.away;
    crdt->stability.self = 0; /* a reader that is no member has borrowed an origin from the WAL */
    free_expired_keys(crdt);
    /* While the writer waited for a member, its notes piled up and none could go. */
    if (ripens || pass.clock_ms[LEVEL_STABLE] != crdt->passes.clock_ms) compact_all(crdt);
    crdt->passes.clock_ms = pass.clock_ms[LEVEL_STABLE];
    crdt->stability.self = crdt->self;
    crdt->members = members;
    set_stability(crdt, &before);
}
