/* Which TEXT fields are indexed. A cache never queries its text, so a field is indexed from its first query on.
 *
 * That query is a read, and must not leave the node full. So the field is on *trial* until all parts are built.
 * If the build needs memory that eviction cannot free, the index goes back to the fields that it had. Further
 * queries of the same fields are refused at once, until there is more room or fewer keys cannot be evicted. */
#include "search/shard/internal.h"

#include <stdio.h>

#include "shard/headroom.h"
#include "shard/take.h"

#define CHANGE_PART 8 /* of the room or the keys: less does not justify another trial */

/* The keys that the policy does not evict. */
static uint64_t count_kept_keys(const struct shard *shard)
{
    const int64_t policy = shard_config(shard)->maxmemory_policy;
    uint64_t count = 0;
    if (config_policy_evicts_any_key(policy)) return 0;
    KEYSPACE_EACH(partition, shard_node(shard)->partitions) {
        count += partition_count_hint(partition, false);
        if (policy != CONFIG_POLICY_NOEVICTION) count -= partition_count_hint(partition, true);
    }
    return count;
}

static bool is_refused(const struct shard *shard, struct text_fields *text, uint64_t fields)
{
    const uint64_t room = headroom_free_bytes(shard);
    const uint64_t kept = count_kept_keys(shard);
    if (!kept || kept + kept / CHANGE_PART < text->kept_keys || room - room / CHANGE_PART > text->room_bytes)
        memset(text->refused, 0, sizeof text->refused);
    for (size_t i = 0; i < ARRAY_LEN(text->refused); i++)
        if (text->refused[i] && !(text->refused[i] & ~fields)) return true;
    return false;
}

bool text_fields_lack_room(struct search_error *error)
{
    return search_fail(error,
                       "OOM There is no room below 'maxmemory' to index the text that the query searches");
}

bool text_fields_demand(struct shard *shard, struct definition *index, uint64_t fields,
                        struct search_error *error)
{
    struct text_fields *text = &index->text;
    if (LIKELY(!(fields & ~text->indexed))) return true;
    if (is_refused(shard, text, fields)) return text_fields_lack_room(error);
    if (!text->on_trial) text->trial_room_bytes = headroom_free_bytes(shard);
    text->on_trial |= fields & ~text->indexed;
    text->indexed |= fields;
    catalog_discard_parts(shard, index);
    return true;
}

void text_fields_keep_if_built(const struct shard *shard, struct definition *index)
{
    if (LIKELY(!index->text.on_trial) || index->is_dropped) return;
    KEYSPACE_EACH(partition, shard_node(shard)->partitions) {
        const struct index_part *part = upkeep_find(partition, index);
        if (!part || part->is_building) return;
    }
    index->text.on_trial = 0;
}

static void take_back(struct shard *shard, struct definition *index)
{
    struct text_fields *text = &index->text;
    char line[256];
    memmove(text->refused + 1, text->refused, sizeof text->refused - sizeof *text->refused);
    text->refused[0] = text->on_trial;
    text->indexed &= ~text->on_trial;
    text->on_trial = 0;
    text->room_bytes = text->trial_room_bytes;
    text->kept_keys = count_kept_keys(shard);
    catalog_discard_parts(shard, index);
    snprintf(line, sizeof line,
             "The text of the search index '%.*s' does not fit into maxmemory, so queries of it get OOM",
             SEARCH_SHOWN(index->name));
    catalog_warn(shard, line);
}

void text_fields_end_trials(struct shard *shard)
{
    const struct catalog *catalog = catalog_of(shard);
    if (headroom_can_evict(shard) || !take_everything(shard)) return;
    for (size_t i = 0; i < catalog->count; i++) {
        text_fields_keep_if_built(shard, catalog->entries[i]);
        if (catalog->entries[i]->text.on_trial) take_back(shard, catalog->entries[i]);
    }
    take_leave_everything(shard, &(struct bitmap256){0});
}
