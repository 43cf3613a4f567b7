/* See upkeep.h. */
#include "search/index/upkeep.h"

#include <stdlib.h>

#include "base/mutant.h"
#include "base/varint.h"

/* Beyond this, building anew costs about as much as the writes that have left the marks. */
#define MARKS_BYTES         (16U << 10)
#define MARKS_BYTES_PER_KEY 8U
#define MARKS_KEPT          256U
#define SCAN_WORK           8
/* A smaller part is not worth a scan of all keys, however sparse it is. */
#define SPARSE_BYTES         (4U << 10)
#define SPARSE_BYTES_PER_KEY 16U

struct upkeep {
    struct derived derived;
    struct index_part *parts; /* in the slab */
    uint32_t part_count, capacity;
    bool is_flagged;
    uint64_t version;
    struct buffer marks; /* keys, each after its length as a varint */
    size_t last_mark;    /* its offset */
    struct upkeep_flags *flags;
    struct index_memory memory;
    uint32_t compacted_part, compacted_segment;
    struct upkeep_counts counted;
};

#define EACH_PART(part, upkeep)                                                                              \
    for (struct index_part * (part) = (upkeep)->parts;                                                       \
         (upkeep)->parts && (part) < (upkeep)->parts + (upkeep)->part_count; (part)++)

static struct upkeep *upkeep_of(const struct partition *partition)
{
    return OWNER_OF(partition->derived, struct upkeep, derived);
}

static void flag(struct upkeep *self)
{
    if (!self->is_flagged) upkeep_flag(self->flags, self->memory.partition->index);
    self->is_flagged = true;
}

static void discard(struct upkeep *self, struct index_part *part)
{
    if (part->index) atomic_fetch_add(&self->flags->discarded_parts, 1);
    part->index = NULL;
    self->version++;
    flag(self);
}

static void discard_all(struct upkeep *self)
{
    EACH_PART(part, self) discard(self, part);
    buffer_free(&self->marks);
    buffer_clear(&self->marks);
}

static bool covers(const struct index_part *part, struct slice key)
{
    return part->index && schema_covers(&part->index->schema, key);
}

/* ---- marks ---- */

static struct slice read_mark(const char *at)
{
    uint64_t len;
    const uint8_t *key = varint_read((const uint8_t *)at, &len);
    return (struct slice){(const char *)key, len};
}

static void append_mark(struct upkeep *self, struct slice key)
{
    struct buffer *marks = &self->marks;
    if (!buffer_room(marks, VARINT_MAX + key.len)) return;
    self->last_mark = buffer_len(marks);
    marks->at = (char *)varint_put((uint8_t *)marks->at, key.len);
    buffer_append(marks, key.ptr, key.len);
}

static void mark(struct upkeep *self, struct slice key)
{
    struct buffer *marks = &self->marks;
    if (buffer_len(marks) && slice_equal(read_mark(marks->begin + self->last_mark), key)) return;
    const size_t limit = MARKS_BYTES + MARKS_BYTES_PER_KEY * partition_keys(self->memory.partition, 0);
    append_mark(self, key);
    if (marks->failed || self->last_mark > limit) discard_all(self);
}

static void note(const struct entry *entry, enum derived_change change)
{
    struct upkeep *self = upkeep_of(entry->partition);
    if (entry->key.db != 0) return;
    if (change == DERIVED_CLEARED) {
        discard_all(self);
        return;
    }
    const struct slice key = entry->item ? item_key(entry->item) : entry->key.name;
    bool needs_mark = false;
    EACH_PART(part, self) {
        if (!covers(part, key)) continue;
        const bool has_type =
            entry->item && item_type(entry->item) == (part->index->schema.is_json ? ITEM_JSON : ITEM_HASH);
        flag(self);
        if (change == DERIVED_REMOVED || !has_type)
            part_remove(part, key, ++self->version);
        else
            needs_mark |=
                change != DERIVED_TTL ||
                !part_set_expiry(
                    part, &(struct document){*entry, .now_ms = document_now_ms(entry->partition->env)}, key);
    }
    if (MUTANT(search_skips_mark)) return;
    if (needs_mark) mark(self, key);
}

/* Without memory, it discards the part. */
static void put(struct upkeep *self, struct index_part *part, struct slice key, struct upkeep_step *step)
{
    const int64_t work = part_put(part, key, ++self->version, step->tools);
    if (work < 0)
        discard(self, part);
    else
        step->work -= work;
}

static void index_marked(struct upkeep *self, struct upkeep_step *step)
{
    struct buffer *marks = &self->marks;
    for (const char *at = marks->begin; at != marks->at;) {
        const struct slice key = read_mark(at);
        EACH_PART(part, self)
            if (covers(part, key)) put(self, part, key, step);
        at = key.ptr + key.len;
    }
    buffer_clear(marks);
    if ((size_t)(marks->end - marks->begin) > MARKS_KEPT) buffer_free(marks);
}

/* ---- parts ---- */

struct index_part *upkeep_find(const struct partition *partition, const struct definition *index)
{
    const struct upkeep *self = upkeep_of(partition);
    EACH_PART(part, self)
        if (part->index == index) return part;
    return NULL;
}

uint64_t upkeep_version(const struct partition *partition)
{
    const struct upkeep *self = upkeep_of(partition);
    EACH_PART(part, self)
        if (part->expired_ms > document_now_ms(partition->env)) return 0;
    return buffer_len(&self->marks) ? 0 : self->version;
}

static struct index_part *add_part(struct upkeep *self, const struct definition *index)
{
    struct partition *partition = self->memory.partition;
    if (self->part_count == self->capacity) {
        const uint32_t capacity = self->capacity + self->capacity / 2 + 1;
        struct index_part *parts =
            index_grow(&self->memory, self->parts, self->capacity * sizeof *parts, capacity * sizeof *parts);
        if (!parts) return NULL;
        self->parts = parts;
        self->capacity = capacity;
    }
    partition->is_observed = true;
    self->parts[self->part_count] = (struct index_part){.index = index,
                                                        .version = ++self->version,
                                                        .earliest_ms = INT64_MAX,
                                                        .expired_ms = INT64_MIN,
                                                        .is_building = true,
                                                        .memory.partition = partition};
    return &self->parts[self->part_count++];
}

struct scan {
    struct upkeep *upkeep;
    struct index_part *part;
    struct upkeep_step *step;
    bool is_expiry_paused;
};

static void put_scanned(void *context, struct entry *entry)
{
    const struct scan *scan = context;
    const struct slice key = item_key(entry->item);
    scan->step->work -= SCAN_WORK;
    entry->partition->env->expiry_paused = scan->is_expiry_paused;
    if (covers(scan->part, key)) put(scan->upkeep, scan->part, key, scan->step);
    entry->partition->env->expiry_paused = true;
}

/* It also meets the keys that have expired, since they get a record (part.h). */
static void scan_some(struct upkeep *self, struct index_part *part, struct upkeep_step *step)
{
    struct partition *partition = self->memory.partition;
    struct scan scan = {self, part, step, partition->env->expiry_paused};
    partition->env->expiry_paused = true;
    part->cursor = partition_scan(partition, 0, part->cursor, put_scanned, &scan);
    partition->env->expiry_paused = scan.is_expiry_paused;
    step->work -= SCAN_WORK;
}

static enum upkeep_result build(struct upkeep *self, struct index_part *part, struct upkeep_step *step)
{
    struct partition *partition = self->memory.partition;
    flag(self);
    if (!step->may_build && partition_keys(partition, 0)) return UPKEEP_NEEDS_ROOM;
    do scan_some(self, part, step);
    while (part->cursor && part->index && step->work > 0);
    part->is_building = part->cursor != 0;
    return !part->index ? UPKEEP_NO_MEMORY : part->is_building ? UPKEEP_MORE : UPKEEP_DONE;
}

static void mark_outdated_in(struct upkeep *self, struct segment *segment, int64_t now_ms)
{
    const bool has_gone_back = segment->expired_ms > now_ms;
    segment->earliest_ms = INT64_MAX;
    if (has_gone_back) segment->expired_ms = INT64_MIN;
    for (const struct doc_slot *slot = segment->slots; slot < segment->slots + segment->top; slot++) {
        if (!slot->record) continue;
        if (slot->expiry_ms < now_ms || (has_gone_back && slot->record->omits_expired))
            append_mark(self, record_key(slot->record));
        else if (slot->expiry_ms < segment->earliest_ms)
            segment->earliest_ms = slot->expiry_ms;
    }
}

/* Marks the documents that have expired, or lost a field, and have not been deleted yet. Likewise those that
 * are back, because the clock has gone back. */
static void mark_outdated(struct upkeep *self, struct index_part *part, int64_t now_ms,
                          struct upkeep_step *step)
{
    part->earliest_ms = INT64_MAX;
    part->expired_ms = INT64_MIN;
    for (uint32_t number = 0; number < part->segment_count; number++) {
        struct segment *segment = part->segments[number];
        if (!segment) continue;
        if (segment->earliest_ms < now_ms || segment->expired_ms > now_ms) {
            step->work -= segment->top / 4;
            mark_outdated_in(self, segment, now_ms);
        }
        if (segment->earliest_ms < part->earliest_ms) part->earliest_ms = segment->earliest_ms;
        if (segment->expired_ms > part->expired_ms) part->expired_ms = segment->expired_ms;
    }
    if (self->marks.failed) discard_all(self);
    if (buffer_len(&self->marks)) flag(self);
}

enum upkeep_result upkeep_update(struct partition *partition, const struct definition *index,
                                 struct upkeep_step *step, struct index_part **part)
{
    struct upkeep *self = upkeep_of(partition);
    const int64_t now_ms = document_now_ms(partition->env);
    DCHECK(definition_has_parts(index) && !index->is_dropped);
    *part = upkeep_find(partition, index);
    if (UNLIKELY(!*part)) *part = add_part(self, index);
    if (UNLIKELY(!*part)) return UPKEEP_NO_MEMORY;
    if (UNLIKELY((*part)->is_building)) {
        const enum upkeep_result result = build(self, *part, step);
        if (result != UPKEEP_DONE) return result;
    }
    if ((*part)->earliest_ms < now_ms || (*part)->expired_ms > now_ms)
        mark_outdated(self, *part, now_ms, step);
    if (buffer_len(&self->marks)) index_marked(self, step);
    return (*part)->index ? UPKEEP_DONE : UPKEEP_NO_MEMORY;
}

static bool is_wasteful(const struct index_part *part)
{
    return part->index && part_is_sparse(part) &&
           part->memory.bytes >
               SPARSE_BYTES + SPARSE_BYTES_PER_KEY * partition_keys(part->memory.partition, 0);
}

bool upkeep_tidy(struct partition *partition, struct upkeep_step *step)
{
    struct upkeep *self = upkeep_of(partition);
    index_marked(self, step);
    EACH_PART(part, self)
        if (step->may_build && is_wasteful(part)) discard(self, part);
    for (uint32_t i = 0; i < self->part_count;) {
        if (self->parts[i].index) {
            i++;
            continue;
        }
        if (step->work <= 0) return false;
        const int64_t work = part_free_some(&self->parts[i]);
        step->work -= work;
        if (work) continue;
        self->parts[i] = self->parts[--self->part_count];
        atomic_fetch_sub(&self->flags->discarded_parts, 1);
    }
    if (self->part_count) return true;
    index_free(&self->memory, self->parts, self->capacity * sizeof *self->parts);
    self->parts = NULL;
    self->capacity = 0;
    partition->is_observed = false;
    return true;
}

void upkeep_discard(struct partition *partition, const struct definition *index)
{
    struct index_part *part = upkeep_find(partition, index);
    if (part) discard(upkeep_of(partition), part);
}

/* ---- the rest ---- */

static bool compact_some(struct partition *partition, uint32_t *work)
{
    struct upkeep *self = upkeep_of(partition);
    for (; self->compacted_part < self->part_count; self->compacted_part++, self->compacted_segment = 0) {
        struct index_part *part = &self->parts[self->compacted_part];
        for (; self->compacted_segment < part->segment_count; self->compacted_segment++) {
            const struct segment *segment = part->segments[self->compacted_segment];
            if (*work == 0) return false;
            value_work_done(work, segment ? segment->count + segment->dictionary.count : 0);
            part_relocate_segment(part, self->compacted_segment);
        }
    }
    self->compacted_part = self->compacted_segment = 0;
    self->parts = index_relocate(&self->memory, self->parts, self->capacity * sizeof *self->parts);
    return true;
}

static void destroy(struct partition *partition)
{
    buffer_free(&upkeep_of(partition)->marks);
    free(upkeep_of(partition));
}

bool upkeep_attach(struct partition *partition, struct upkeep_flags *flags)
{
    if (partition->derived) return true;
    struct upkeep *self = malloc(sizeof *self);
    if (!self) return false;
    *self = (struct upkeep){
        .derived = {note, compact_some, destroy, 0}, .flags = flags, .memory.partition = partition};
    partition->derived = &self->derived;
    return true;
}

struct upkeep_counts upkeep_take_changes(struct partition *partition)
{
    struct upkeep *self = upkeep_of(partition);
    const struct upkeep_counts old = self->counted;
    struct upkeep_counts *now = &self->counted;
    *now = (struct upkeep_counts){.bytes = (int64_t)self->derived.bytes};
    EACH_PART(part, self) {
        now->documents += part->index ? part->documents : 0;
        now->failures += part->index ? part->failures : 0;
    }
    self->is_flagged = false;
    return (struct upkeep_counts){now->documents - old.documents, now->failures - old.failures,
                                  now->bytes - old.bytes};
}
