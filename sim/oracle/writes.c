/* See writes.h. */
#include "sim/oracle/writes.h"

#include <inttypes.h>
#include <stdlib.h>

#include "base/crc.h"
#include "cluster/inspect.h"
#include "cluster/shard/peers.h"
#include "crdt/partition/shortcut/shortcut.h"
#include "sim/oracle/clocks.h"
#include "sim/trace/story.h"
#include "types/hash.h"
#include "types/list.h"

static_assert(WRITES_PARTITIONS == PARTITION_COUNT, "a fold for each");

static const enum fold_type fold_types[ITEM_TYPE_COUNT] = {
    [ITEM_STRING] = FOLD_STRING, [ITEM_HASH] = FOLD_HASH, [ITEM_SET] = FOLD_SET,
    [ITEM_ZSET] = FOLD_ZSET,     [ITEM_LIST] = FOLD_LIST, [ITEM_STREAM] = FOLD_STREAM};

static bool is_opaque(enum item_type type)
{
    return type == ITEM_JSON || type == ITEM_BLOOM;
}

struct writes *writes_create(void)
{
    struct writes *writes = calloc(1, sizeof *writes);
    CHECK(writes);
    return writes;
}

void writes_free(struct writes *writes)
{
    if (!writes) return;
    for (unsigned p = 0; p < PARTITION_COUNT; p++) {
        fold_free(&writes->folds[p]);
        for (int node = 0; node < PLAN_NODES_MAX; node++) version_free(&writes->had[node][p]);
    }
    free(writes->origins);
    free(writes->waiting);
    free(writes);
}

/* ---- versions ---- */

static unsigned origin_number(const struct writes *writes, uint64_t id)
{
    unsigned number = 0;
    while (number < writes->origin_count && writes->origins[number].id != id) number++;
    CHECK(number < writes->origin_count);
    return number;
}

void writes_read_version(const struct process *process, unsigned partition, struct version *version)
{
    const struct crdt *crdt = process->node->cluster->partitions[partition].crdt;
    for (uint32_t alias = 1; alias < crdt->seen.len; alias++)
        if (crdt->seen.times[alias])
            version_raise(version, origin_number(process->run->writes, crdt->origins->ids[alias]),
                          crdt->seen.times[alias]);
}

bool writes_are_lacking(const struct process *process, struct slice key, int64_t until_us)
{
    const unsigned partition = PARTITION_OF_SLOT(key_slot(key.ptr, key.len));
    const struct fold *fold = &process->run->writes->folds[partition];
    struct version has = {0};
    bool lacks = false;
    writes_read_version(process, partition, &has);
    for (size_t i = 0; i < fold->count && !lacks; i++) {
        const struct fold_write *write = fold->writes[i];
        lacks = write->made_us <= until_us && write->time > version_time(&has, write->origin) &&
                slice_equal(write->key, key);
    }
    version_free(&has);
    return lacks;
}

/* ---- absences ---- */

static size_t begin_absence(const struct process *process, uint64_t limit)
{
    struct fold *folds = process->run->writes->folds;
    for (unsigned p = 0; p < PARTITION_COUNT; p++) {
        struct fold_absence *absence = fold_add_absence(&folds[p]);
        absence->limit = limit;
        writes_read_version(process, p, &absence->before);
    }
    return folds->absence_count - 1;
}

static void extend_absence(const struct process *process, const struct writes_absence *open, unsigned p)
{
    struct fold_absence *absence = &process->run->writes->folds[p].absences[open->index];
    absence->node_ids = open->node_ids;
    absence->until_ms = clocks_time_ms(process) + 1;
    writes_read_version(process, p, &absence->after);
}

static void end_absence(const struct process *process, struct writes_absence *open)
{
    for (unsigned p = 0; p < PARTITION_COUNT && open->node_ids; p++) extend_absence(process, open, p);
    open->node_ids = 0;
}

static bool partitions_know_members(const struct cluster *cluster)
{
    for (unsigned p = 0; p < PARTITION_COUNT; p++)
        if (cluster->partitions[p].members_round != atomic_load(&cluster->members_round)) return false;
    return true;
}

void writes_look_at(struct process *process)
{
    static const uint64_t limits[WRITES_ABSENCE_KINDS] = {FOLD_BIT(AWAY), FOLD_BIT(SILENT),
                                                          FOLD_BIT(FORGOTTEN)};
    const struct run *run = process->run;
    const struct cluster *cluster = process->node->cluster;
    const uint64_t all = ((UINT64_C(1) << run->plan.nodes) - 1) << 1;
    const uint64_t members = atomic_load(&cluster->members);
    /* Before its first repair every node ID is away, but nothing expires until it serves. */
    const bool expires = members != UINT64_MAX || atomic_load(&cluster->serves);
    const uint64_t absent[WRITES_ABSENCE_KINDS] = {expires ? atomic_load(&cluster->away) : 0,
                                                   atomic_load(&cluster->silent),
                                                   run->twins ? all : all & ~members};
    const uint64_t losses = atomic_load(&cluster->crdt.queue_losses);
    if (losses && losses != process->queue_losses) process->lost_queue_us = run_now_us(run);
    process->queue_losses = losses;
    for (int kind = 0; kind < WRITES_ABSENCE_KINDS && run->writes->count; kind++) {
        struct writes_absence *open = &run->writes->absences[process->index][kind];
        if (open->node_ids & ~absent[kind] && partitions_know_members(cluster)) end_absence(process, open);
        if (absent[kind] && !open->node_ids) open->index = begin_absence(process, limits[kind]);
        open->node_ids |= absent[kind];
    }
}

/* An old disk may bring back writes that all had lost. Nobody has waited for those, as for a forgotten member. */
void writes_process_loaded(struct process *process)
{
    const struct run *run = process->run;
    if (!process->wiped_life || process->life != process->wiped_life + 1) return;
    const size_t index = begin_absence(process, FOLD_BIT(FORGOTTEN));
    for (unsigned p = 0; p < PARTITION_COUNT; p++) {
        struct fold_absence *absence = &run->writes->folds[p].absences[index];
        absence->until_ms = clocks_time_ms(process);
        for (const struct process *other = run->processes; other < run->processes + run->plan.nodes; other++)
            if (other != process && other->up) writes_read_version(other, p, &absence->after);
        if (version_lacks(&absence->after, &absence->before) < 0) version_free(&absence->after);
    }
}

struct fold *writes_fold(struct run *run, unsigned partition)
{
    for (int node = 0; node < run->plan.nodes; node++)
        for (int kind = 0; kind < WRITES_ABSENCE_KINDS; kind++)
            if (run->writes->absences[node][kind].node_ids)
                extend_absence(&run->processes[node], &run->writes->absences[node][kind], partition);
    return &run->writes->folds[partition];
}

/* ---- changes ---- */

static void add(struct process *process, unsigned partition, const struct fold_write *write)
{
    if (process->run->options.follow) story_write(process, partition, write);
    fold_add(&process->run->writes->folds[partition], write);
    process->run->writes->count++;
}

/* Of a flush, or of a value that is stored whole. */
static void add_from_change(struct process *process, unsigned partition, const struct change *change,
                            struct fold_write write)
{
    const struct cell_entry *entry = change->cell && change->cell->count ? change->cell->entries : NULL;
    const bool is_entry =
        change->type == ITEM_STREAM && change->name.len && change->name.ptr[0] == STREAM_TAG_ENTRY;
    uint64_t words[3];
    write.db = change->db;
    write.key = change->key;
    write.type = fold_types[change->type];
    write.is_opaque = is_opaque(change->type);
    write.clears = change->scope == CHANGE_KEY || change->scope == CHANGE_DB;
    write.act = change->scope == CHANGE_DB ? FOLD_FLUSH : FOLD_TOUCH;
    if (entry && (entry->kind == CELL_VALUE || entry->kind == CELL_ELEMENT)) {
        write.act = change->type == ITEM_LIST ? FOLD_INSERT : FOLD_WRITE;
        write.index = -1;
        write.name = change->name;
        write.value = entry->value;
        if (change->cell->expiry.at_ms != EXPIRY_NONE) write.field_expires_at_ms = change->cell->expiry.at_ms;
    }
    if (write.act == FOLD_WRITE && change->type == ITEM_STREAM) {
        const struct stream_id id = stream_id_get(is_entry ? change->name.ptr + 1 : write.value.ptr);
        memcpy(words, &id, sizeof id);
        if (is_entry) write.name = (struct slice){(const char *)words, sizeof id};
        if (!is_entry) memcpy(&words[2], write.value.ptr + sizeof id, sizeof words[2]);
        if (!is_entry) write.value = (struct slice){(const char *)words, sizeof words};
    }
    add(process, partition, &write);
}

static void check_clock(struct process *process, const struct crdt *crdt)
{
    const int64_t early_ms =
        cluster_inspect(process->node->cluster).round_clock_ms - crdt->partition->env->now_ms;
    if (early_ms > 0)
        run_fail(process->run, ORACLE_PEERS, NULL,
                 "node %d writes by a time that is %" PRId64 " ms before the clock of its report",
                 process->index, early_ms);
}

static void take_change(struct process *process, struct crdt *crdt, struct slice bytes)
{
    struct writes *writes = process->run->writes;
    const unsigned partition = crdt->partition->id;
    struct fold_write write = {.time = dot_time(crdt_change_dot(bytes)),
                               .origin_id = origins_id(crdt->origins, crdt->self), /* it may be a reused one */
                               .node_id = process->node->cluster->node,
                               .made_us = run_now_us(process->run),
                               .clock_ms = crdt->partition->env->now_ms};
    struct reader reader = reader_of(bytes);
    struct change change = {0};
    struct cell cell;
    write.origin = origin_number(writes, write.origin_id);
    write.may_have_gap = process->has_kept_gap;
    writes_read_version(process, partition, &write.seen);
    write.has_regressed = version_lacks(&write.seen, &writes->had[process->index][partition]) >= 0;
    for (unsigned origin = 0; origin < write.seen.count; origin++)
        if (write.seen.times[origin] >= write.time)
            run_fail(process->run, ORACLE_PEERS, NULL,
                     "node %d makes a dot that is not newer than all it has seen", process->index);
    check_clock(process, crdt);
    cell_init(&cell, crdt->origins);
    if (!short_is(bytes)) {
        change_read(&reader, &change, &cell);
    } else if (crdt->is_applying) { /* an element of a value that is stored whole, which has no record */
        struct short_change element;
        short_read_own(bytes, &element);
        short_expand(&element, &change, &cell);
    }
    write.sets_ttl = change.dot && change.expiry.dot == change.dot;
    write.expires_at_ms = change.expiry.at_ms;
    if (crdt->is_applying) {
        add_from_change(process, partition, &change, write);
    } else {
        write.resets = change.scope == CHANGE_CELLS || change.scope == CHANGE_KEY;
        struct fold_write *waiting = realloc(writes->waiting, (writes->waiting_count + 1) * sizeof *waiting);
        CHECK(waiting);
        writes->waiting = waiting;
        waiting[writes->waiting_count++] = write;
    }
    cell_free(&cell);
}

static void emit(void *context, struct crdt *crdt, struct slice change, struct slice seen, bool has_seen_more)
{
    struct heap *heap = heap_use(NULL);
    take_change(context, crdt, change);
    heap_use(heap);
    peers_emit(NULL, crdt, change, seen, has_seen_more);
}

void writes_take_eviction(struct process *process, unsigned partition, int db, struct slice key)
{
    const struct fold_write eviction = {
        .act = FOLD_EVICT, .db = (uint8_t)db, .key = key, .made_us = run_now_us(process->run)};
    add(process, partition, &eviction);
}

void writes_process_starts(struct process *process)
{
    struct writes *writes = process->run->writes;
    struct cluster *cluster = process->node->cluster;
    struct heap *heap = heap_use(NULL);
    struct writes_origin *origins = realloc(writes->origins, (writes->origin_count + 1) * sizeof *origins);
    heap_use(heap);
    CHECK(origins && cluster->crdt.emit == peers_emit && cluster->crdt.context == process);
    writes->origins = origins;
    origins[writes->origin_count++] = (struct writes_origin){cluster_origin(cluster), process->index};
    cluster->crdt.emit = emit;
}

void writes_process_ends(struct process *process)
{
    for (int kind = 0; kind < WRITES_ABSENCE_KINDS; kind++)
        end_absence(process, &process->run->writes->absences[process->index][kind]);
    for (unsigned p = 0; p < PARTITION_COUNT; p++)
        writes_read_version(process, p, &process->run->writes->had[process->index][p]);
}

/* ---- records ---- */

static void set(struct fold_write *write, enum fold_act act, struct slice name, struct slice value)
{
    write->act = act;
    write->name = name;
    write->value = value;
}

static void read_increment(struct fold_write *write, const struct record *record)
{
    const int at = write->type != FOLD_STRING;
    double score;
    write->is_real = record->op != RECORD_STRING_ADD && record->op != RECORD_HASH_ADD;
    set(write, FOLD_ADD, at ? record->args[0] : SLICE(""), write->is_real ? record->args[at + 1] : SLICE(""));
    if (record->op == RECORD_ZSET_ADD) {
        memcpy(&score, record->args[at].ptr, sizeof score);
        write->amount = score;
    } else if (write->is_real) {
        number_parse_long_double(record->args[at].ptr, record->args[at].len, &write->amount);
    } else {
        write->amount = (long double)record_arg_int(record, at);
    }
}

static void read_list_record(struct fold_write *write, const struct record *record, const struct entry *entry)
{
    write->index = record_arg_int(record, 0);
    if (record->op == RECORD_LIST_REMOVE) {
        write->act = FOLD_REMOVE;
        write->count = record_arg_int(record, 1);
        return;
    }
    set(write, record->op == RECORD_LIST_SET ? FOLD_WRITE : FOLD_INSERT, SLICE(""), record->args[1]);
    if (write->act == FOLD_INSERT && write->index > 0 && write->index == list_count(&entry->value) - 1)
        write->index = -1;
}

static void read_edit(struct fold_write *write, const struct record *record)
{
    write->is_union = record->op == RECORD_STRING_JOIN;
    set(write, FOLD_EDIT, SLICE(""), record->args[!write->is_union]);
    write->index = write->is_union || record->op == RECORD_STRING_APPEND ? -1 : record_arg_int(record, 0);
    if (record->op == RECORD_STRING_BITS) write->mask = record->args[2];
}

static void read_field_ttl(struct fold_write *write, const struct record *record, const struct entry *entry)
{
    struct hash_field field;
    write->is_of_field = true;
    write->name = record->args[0];
    if (write->act != FOLD_REMOVE && hash_find(&entry->value, write->name, &field) &&
        field.deadline_ms != HASH_NO_DEADLINE)
        write->field_expires_at_ms = field.deadline_ms;
}

static void read_record(struct fold_write *write, const struct record *record, const struct entry *entry)
{
    switch (record->op) {
    case RECORD_STRING_SET: set(write, FOLD_WRITE, SLICE(""), record->args[0]); break;
    case RECORD_STRING_APPEND:
    case RECORD_STRING_WRITE:
    case RECORD_STRING_BITS:
    case RECORD_STRING_JOIN: read_edit(write, record); break;
    case RECORD_STRING_ADD:
    case RECORD_STRING_ADD_FLOAT:
    case RECORD_HASH_ADD:
    case RECORD_HASH_ADD_FLOAT:
    case RECORD_ZSET_ADD: read_increment(write, record); break;
    case RECORD_SET_ADD: set(write, FOLD_WRITE, record->args[0], SLICE("")); break;
    case RECORD_HASH_SET:
    case RECORD_ZSET_SET:
    case RECORD_STREAM_APPEND: set(write, FOLD_WRITE, record->args[0], record->args[1]); break;
    case RECORD_HASH_REMOVE:
    case RECORD_SET_REMOVE:
    case RECORD_ZSET_REMOVE:
    case RECORD_STREAM_REMOVE: set(write, FOLD_REMOVE, record->args[0], SLICE("")); break;
    case RECORD_LIST_INSERT:
    case RECORD_LIST_SET:
    case RECORD_LIST_REMOVE: read_list_record(write, record, entry); break;
    default: break;
    }
    if (write->type == FOLD_HASH && record->op != RECORD_KEY_EXPIRE) read_field_ttl(write, record, entry);
    write->sets_ttl = record->op == RECORD_STRING_SET || record->op == RECORD_KEY_EXPIRE;
    if (write->sets_ttl) write->expires_at_ms = record_arg_int(record, record->op == RECORD_STRING_SET);
    write->begins = record->flags & RECORD_CREATES && !write->sets_ttl;
    write->clears = write->begins || record->op == RECORD_STRING_SET;
}

static void add_stream_head(struct process *process, const struct record *record, const struct entry *entry,
                            const struct fold_write *beside)
{
    const struct stream_state state = stream_state(&entry->value);
    struct fold_write head = *beside;
    uint64_t words[3] = {[2] = state.added};
    memcpy(words, &state.last, sizeof state.last);
    set(&head, FOLD_WRITE, SLICE(""), (struct slice){(const char *)words, sizeof words});
    head.seen = (struct version){0};
    version_merge(&head.seen, &beside->seen);
    add(process, record->partition, &head);
}

void writes_take_record(struct process *process, const struct record *record, uint8_t db)
{
    struct writes *writes = process->run->writes;
    const struct entry *entry = process->node->partitions[record->partition]->env->changed;
    if (!writes->waiting_count) return;
    struct fold_write write = writes->waiting[writes->waiting_first++];
    if (writes->waiting_first == writes->waiting_count) writes->waiting_first = writes->waiting_count = 0;
    CHECK(!writes->waiting_count || record->op == RECORD_LIST_INSERT || is_opaque(item_type(entry->item)));
    write.db = db;
    write.key = record->key;
    if (record->op == RECORD_KEY_DELETE || record->op == RECORD_KEY_STORE) {
        write.clears = true;
        if (record->op == RECORD_KEY_DELETE && record_arg_int(record, 0) == RECORD_DELETED)
            write.act = FOLD_DELETE;
    } else {
        write.type = fold_types[item_type(entry->item)];
        write.is_opaque = is_opaque(item_type(entry->item));
        read_record(&write, record, entry);
    }
    char digits[NUMBER_LONG_DOUBLE_MAX];
    if (write.act == FOLD_EDIT && write.resets &&
        !write.begins) { /* an edit of a counter writes its result */
        set(&write, FOLD_WRITE, SLICE(""), entry_string(entry, digits));
        write.index = 0;
        write.mask.len = 0;
        write.clears = true;
    }
    if (record->op == RECORD_STREAM_APPEND || record->op == RECORD_STREAM_SET ||
        record->op == RECORD_GROUP_SET || record->op == RECORD_RECEIPT_SET ||
        record->op == RECORD_IDMP_LIMITS)
        add_stream_head(process, record, entry, &write);
    add(process, record->partition, &write);
    if (write.is_opaque) writes_take_record(process, record, db); /* one edit can make several changes */
}
