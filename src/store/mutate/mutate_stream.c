/* Mutators of streams. See mutate_stream.h. */
#include "store/mutate/mutate_stream.h"

#include "base/mutant.h"
#include "store/internal.h"
#include "store/mutate/mutate_group.h"

static struct slice record_id(const struct stream_id *id)
{
    return (struct slice){(const char *)id, sizeof *id};
}

uint32_t mutate_stream_chunk_entries(const struct store_env *env)
{
    int64_t most = env->config->stream_node_max_entries;
    return most == 0 || most > UINT32_MAX ? UINT32_MAX : (uint32_t)most;
}

static bool prepare(struct entry *entry)
{
    return entry->item || entry_create_collection(entry, ITEM_STREAM, STREAM_EMPTY_AREA) == VALUE_OK;
}

static int appended(struct entry *entry, int result, bool fresh, const struct stream_id *id,
                    struct slice fields)
{
    if (result != VALUE_OK) {
        if (fresh) entry_take_back(entry);
        return result;
    }
    struct slice args[2] = {record_id(id), fields};
    entry_emit(entry, RECORD_STREAM_APPEND, args, 2);
    return VALUE_OK;
}

int mutate_stream_append(struct entry *entry, struct stream_id id, const struct slice *strings, uint32_t n)
{
    bool fresh = entry->item == NULL;
    struct slice stored;
    if (!prepare(entry)) return VALUE_NO_MEMORY;
    int result = stream_append(&entry->value, mutate_stream_chunk_entries(entry->partition->env), id, strings,
                               n, &stored);
    return appended(entry, result, fresh, &id, stored);
}

int mutate_stream_append_packed(struct entry *entry, struct stream_id id, struct slice fields)
{
    bool fresh = entry->item == NULL;
    if (!prepare(entry)) return VALUE_NO_MEMORY;
    return appended(
        entry,
        stream_append_packed(&entry->value, mutate_stream_chunk_entries(entry->partition->env), id, fields),
        fresh, &id, fields);
}

int mutate_stream_insert(struct entry *entry, struct stream_id id, struct slice fields, bool is_known)
{
    bool fresh = entry->item == NULL;
    if (!prepare(entry)) return VALUE_NO_MEMORY;
    struct store_env *env = entry->partition->env;
    bool replaces = mutate_stream_remove(entry, id, false);
    env->is_late = stream_id_compare(id, stream_last_id(&entry->value)) <= 0;
    int result = stream_insert_packed(&entry->value, mutate_stream_chunk_entries(env), id, fields);
    result = appended(entry, result, fresh, &id, fields);
    env->is_late = false;
    if (result != VALUE_OK || (!is_known && !replaces)) return result;
    struct stream_state state = stream_state(&entry->value);
    state.added--;
    return mutate_stream_set(entry, &state);
}

int mutate_stream_use(struct entry *entry, struct stream_id id)
{
    struct stream_state state = {0};
    if (entry->item) state = stream_state(&entry->value);
    if (stream_id_compare(id, state.last) > 0) state.last = id;
    state.added += !stream_id_is_zero(id);
    return mutate_stream_set(entry, &state);
}

static bool has_used_more(const struct value *stream)
{
    struct stream_entry last = {0};
    return !stream_last(stream, &last) || stream_id_compare(stream_last_id(stream), last.id) > 0;
}

/* No group is ahead of its stream. */
static void share_group(struct value *stream, struct stream_group *group)
{
    struct stream_id last = stream_last_id(stream);
    if (stream_id_compare(group->last_id, last) > 0) group->last_id = last;
    group->entries_read = STREAM_READ_UNKNOWN;
}

void mutate_stream_share(struct entry *entry)
{
    struct value *stream = &entry->value;
    for (uint32_t i = 0; i < stream_group_count(stream); i++) share_group(stream, stream_group_at(stream, i));
}

bool mutate_stream_shares(const struct entry *entry, enum record_op op)
{
    return op != RECORD_STREAM_SET || has_used_more(&entry->value);
}

int mutate_stream_set(struct entry *entry, const struct stream_state *state)
{
    bool fresh = entry->item == NULL;
    if (!prepare(entry)) return VALUE_NO_MEMORY;
    struct store_env *env = entry->partition->env;
    const bool goes_back = stream_id_compare(state->last, stream_last_id(&entry->value)) < 0;
    stream_set_state(&entry->value, state);
    struct slice args[1] = {{(const char *)state, sizeof *state}};
    if (fresh) mutate_key_touch(entry);
    env->is_late = goes_back && partition_peers(entry->partition);
    entry_emit(entry, RECORD_STREAM_SET, args, 1);
    env->is_late = false;
    return VALUE_OK;
}

static void emit_remove(struct entry *entry, struct stream_id id, bool deleted)
{
    int64_t why = deleted;
    struct slice args[2] = {record_id(&id), record_int(&why)};
    entry_emit(entry, RECORD_STREAM_REMOVE, args, 2);
}

/* Beside peers nobody keeps the highest ID that was deleted: it would depend on what came first. */
bool mutate_stream_remove(struct entry *entry, struct stream_id id, bool deleted)
{
    if (UNLIKELY(partition_peers(entry->partition) != NULL)) {
        deleted = false;
        mutate_groups_forget(entry, id);
    }
    if (!stream_remove(&entry->value, id, deleted)) return false;
    emit_remove(entry, id, deleted);
    return true;
}

/* Chunks that go whole leave in one piece. */
static uint64_t trim_chunks(struct entry *entry, const struct stream_trim *trim)
{
    uint8_t cut[STREAM_EMPTY_AREA];
    uint64_t taken = stream_cut(&entry->value, trim, cut);
    if (taken > 0) pending_take_part(entry->partition, ITEM_STREAM, cut, sizeof cut);
    return taken;
}

/* The first entry, if it is to go. */
static bool find_next(const struct value *stream, const struct stream_trim *trim, struct stream_entry *first)
{
    if (trim->strategy == STREAM_TRIM_MAXLEN && stream_count(stream) <= trim->maxlen) return false;
    if (!stream_first(stream, first)) return false;
    return trim->strategy == STREAM_TRIM_MAXLEN || stream_id_compare(first->id, trim->minid) < 0;
}

static uint64_t trim_entries(struct entry *entry, const struct stream_trim *trim)
{
    struct stream_entry first;
    uint64_t taken = 0;
    for (; find_next(&entry->value, trim, &first); taken++)
        CHECK(stream_remove(&entry->value, first.id, false));
    return taken;
}

static void emit_trim(struct entry *entry, uint64_t taken)
{
    struct stream_id last = stream_last_id(&entry->value);
    struct stream_entry first;
    if (stream_first(&entry->value, &first)) {
        last = first.id;
        CHECK(stream_id_previous(&last)); /* there were entries before it */
    }
    struct slice args[1] = {record_id(&last)};
    entry_emit(entry, RECORD_STREAM_TRIM, args, 1);
    entry->partition->env->stats.dirty += taken - 1;
}

/* Peers are told which entries go: they may have others that are as old. '~' is taken for '='. */
static uint64_t trim_beside_peers(struct entry *entry, const struct stream_trim *trim)
{
    struct stream_entry first;
    uint64_t taken = 0;
    while ((!trim->limit || taken < trim->limit) && find_next(&entry->value, trim, &first)) {
        CHECK(mutate_stream_remove(entry, first.id, false));
        taken++;
    }
    return taken;
}

/* ---- DELREF and ACKED: entry by entry ---- */

struct trimming {
    struct entry *entry;
    const struct stream_trim *trim;
    struct stream_id after; /* the last entry that was looked at */
    uint64_t taken;
    uint64_t untold; /* of these: taken off the front, for which one record will do */
    bool is_at_front;
};

static void leave_front(struct trimming *t)
{
    if (t->untold) emit_trim(t->entry, t->untold);
    t->untold = 0;
    t->is_at_front = false;
}

/* Looks at one more entry. False: neither it nor any later one can go. */
static bool trim_next(struct trimming *t)
{
    struct value *stream = &t->entry->value;
    const struct stream_trim *trim = t->trim;
    struct stream_iter iter;
    struct stream_entry next;
    stream_iter_seek(stream, t->after, true, &iter); /* a removal ends an iterator */
    if (!stream_iter_next(&iter, &next)) return false;
    if (trim->strategy == STREAM_TRIM_MAXLEN ? stream_count(stream) <= trim->maxlen
                                             : stream_id_compare(next.id, trim->minid) >= 0)
        return false;
    t->after = next.id;
    if (!mutate_groups_let_go(t->entry, trim->references, next.id)) {
        leave_front(t);
        return !stream_is_unread(stream, next.id);
    }
    CHECK(t->is_at_front ? stream_remove(stream, next.id, false)
                         : mutate_stream_remove(t->entry, next.id, false));
    t->untold += t->is_at_front;
    t->taken++;
    return true;
}

/* As in Redis, LIMIT counts whole chunks, and trimming ends with the first chunk that KEEPREF would not have
 * removed whole, even if entries that had to stay leave the stream too long. False: it ends here. */
static bool trim_next_chunk(struct trimming *t)
{
    const struct value *stream = &t->entry->value;
    const struct stream_trim *trim = t->trim;
    struct stream_iter iter;
    struct stream_entry each;
    if (trim->strategy == STREAM_TRIM_MAXLEN && stream_count(stream) <= trim->maxlen) return false;
    stream_iter_seek(stream, t->after, true, &iter);
    if (!stream_iter_next(&iter, &each)) return false;
    uint64_t entries = 1;
    for (; iter.at != iter.end; entries++) stream_iter_next(&iter, &each);
    if (trim->limit && t->taken + entries > trim->limit) return false;
    const bool could_go_whole = trim->strategy == STREAM_TRIM_MAXLEN
                                    ? stream_count(stream) - entries >= trim->maxlen
                                    : stream_id_compare(each.id, trim->minid) < 0;
    for (; entries > 0; entries--)
        if (!trim_next(t)) return false;
    return could_go_whole;
}

static uint64_t trim_with_references(struct entry *entry, const struct stream_trim *trim)
{
    struct store_env *env = entry->partition->env;
    struct trimming t = {.entry = entry, .trim = trim, .is_at_front = !partition_peers(entry->partition)};
    const uint64_t changes = env->stats.dirty;
    if (partition_peers(entry->partition))
        while ((!trim->limit || t.taken < trim->limit) && trim_next(&t)) continue;
    else
        while (trim_next_chunk(&t)) continue;
    leave_front(&t);
    env->stats.dirty = changes + t.taken;
    return t.taken;
}

uint64_t mutate_stream_trim(struct entry *entry, const struct stream_trim *trim)
{
    if (trim->strategy == STREAM_TRIM_NONE) return 0;
    if (UNLIKELY(trim->references != STREAM_KEEPREF)) return trim_with_references(entry, trim);
    if (UNLIKELY(partition_peers(entry->partition) != NULL)) return trim_beside_peers(entry, trim);
    uint64_t taken = trim_chunks(entry, trim);
    if (!trim->whole_chunks) taken += trim_entries(entry, trim);
    if (taken > 0) emit_trim(entry, taken);
    return taken;
}
