/* Values in the words of change records; see tell.h. */
#include "store/replay/tell.h"

#include <stdlib.h>
#include "base/number.h"
#include "store/internal.h"
#include "store/rdb/rdb_entry.h"
#include "store/type/type.h"

void tell_say(struct telling *telling, enum record_op op, const struct slice *args, int args_count)
{
    telling->bytes += item_key_len(telling->entry->item);
    for (int i = 0; i < args_count; i++) telling->bytes += args[i].len;
    telling->tell(telling->context, telling->entry, op, args, args_count);
}

bool tell_is_large(const struct entry *entry)
{
    if (item_representation(entry->item) != ITEM_COLLECTION) return false;
    /* A module's value may be sparse, and far smaller than its RDB form. */
    if (entry_type(entry)->module_name && entry_count(entry) > LIMIT(large_cells)) return true;
    return collection_memory(entry) >= LIMIT(record_bytes);
}

bool tell_some(struct entry *entry, struct tell_place *place, uint64_t bytes, tell_record *tell,
               void *context)
{
    struct telling telling = {entry, tell, context, 0, bytes};
    if (entry_type(entry)->tell(&telling, place)) return true;
    int64_t deadline_ms = item_deadline(entry->item);
    struct slice args[1] = {record_int(&deadline_ms)};
    if (deadline_ms != ITEM_NO_DEADLINE) tell_say(&telling, RECORD_KEY_EXPIRE, args, 1);
    return false;
}

/* With fields that are due: they leave by a record of their own. NULL: it is large, or there is no memory. */
static char *dump(const struct entry *entry, size_t *len)
{
    struct store_env *env = entry->partition->env;
    bool paused = env->expiry_paused;
    if (tell_is_large(entry)) return NULL;
    env->expiry_paused = true;
    char *payload = rdb_object_dump(entry, len);
    env->expiry_paused = paused;
    return payload;
}

static void tell_stored(struct entry *entry, struct slice payload, tell_record *tell, void *context)
{
    int64_t deadline_ms = item_deadline(entry->item);
    struct slice args[2] = {payload, record_int(&deadline_ms)};
    tell(context, entry, RECORD_KEY_STORE, args, 2);
}

void tell_elements(struct entry *entry, tell_record *tell, void *context)
{
    struct tell_place place = {0};
    tell_stored(entry, SLICE(""), tell, context);
    CHECK(!tell_some(entry, &place, UINT64_MAX, tell, context));
}

void tell_value(struct entry *entry, tell_record *tell, void *context)
{
    char scratch[NUMBER_I64_MAX + 1];
    if (item_type(entry->item) == ITEM_STRING) {
        int64_t deadline_ms = item_deadline(entry->item);
        struct slice args[2] = {entry_string(entry, scratch), record_int(&deadline_ms)};
        tell(context, entry, RECORD_STRING_SET, args, 2);
        return;
    }
    size_t len;
    char *payload = dump(entry, &len);
    if (payload)
        tell_stored(entry, (struct slice){payload, len}, tell, context);
    else
        tell_elements(entry, tell, context);
    free(payload);
}

/* ---- changes between the steps ---- */

bool tell_concerns_hashed(struct tell_place *place, const struct store_env *env, struct record *record)
{
    return key_hash(env, record->args[0]) < place->at;
}

bool tell_concerns(struct tell_place *place, const struct store_env *env, struct record *record)
{
    const struct record_row *row = record_row_of(record->op);
    return row->concerns && row->concerns(place, env, record);
}
