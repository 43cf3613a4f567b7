/* Mutators of sorted sets. See mutate_zset.h. */
#include "store/mutate/mutate_zset.h"

#include "store/internal.h"

struct zset_limits mutate_zset_limits(const struct store_env *env)
{
    return (struct zset_limits){.listpack_entries = (uint64_t)env->config->zset_max_listpack_entries,
                                .listpack_value = (uint64_t)env->config->zset_max_listpack_value_bytes,
                                .hash_seed = env->hash_seed,
                                .no_negative_zero = env->peers != NULL,
                                .packed_max = (uint64_t)env->config->packed_max_entries};
}

struct zset_limits mutate_zset_limits_in(const struct partition *partition)
{
    struct zset_limits limits = mutate_zset_limits(partition->env);
    if (MUTANT(home_replica_loses_sign)) return limits;
    limits.no_negative_zero = partition_peers(partition) != NULL;
    return limits;
}

int mutate_zset_prepare(struct entry *entry, uint64_t count, uint64_t member_len)
{
    struct zset_limits limits = mutate_zset_limits_in(entry->partition);
    bool fresh = entry->item == NULL;
    if (fresh && entry_create_collection(entry, ITEM_ZSET, ZSET_EMPTY_AREA) != VALUE_OK)
        return VALUE_NO_MEMORY;
    zset_encoding_hint(&entry->value, &limits, count, fresh ? member_len : 0);
    return VALUE_OK;
}

static struct slice record_double(const double *value)
{
    return (struct slice){(const char *)value, sizeof *value};
}

/* Has it been decided that the member gets a score, perhaps the one that it has? */
struct decision {
    zset_decide *decide;
    void *context;
    bool sets;
};

static bool note_decision(void *context, bool existed, double old, double *score)
{
    struct decision *decision = context;
    return decision->sets = decision->decide(decision->context, existed, old, score);
}

int mutate_zset_change(struct entry *entry, struct slice member, zset_decide *decide, void *context,
                       const double *delta, struct zset_outcome *outcome)
{
    struct zset_limits limits = mutate_zset_limits_in(entry->partition);
    struct decision decision = {decide, context, false};
    if (delta != NULL) entry_adds(entry, member);
    if (UNLIKELY(partition_peers(entry->partition) != NULL)) {
        decide = note_decision;
        context = &decision;
    }
    if (zset_change(&entry->value, &limits, member, decide, context, outcome) != VALUE_OK) {
        if (zset_count(&entry->value) == 0) entry_take_back(entry); /* it was only prepared */
        return VALUE_NO_MEMORY;
    }
    if (!outcome->changed && !decision.sets) return VALUE_OK; /* as mutate_set_add: set again */
    struct slice score = record_double(&outcome->score);
    if (delta != NULL) {
        struct slice args[3] = {member, record_double(delta), score};
        entry_emit(entry, RECORD_ZSET_ADD, args, 3);
    } else {
        struct slice args[2] = {member, score};
        entry_emit(entry, RECORD_ZSET_SET, args, 2);
    }
    return VALUE_OK;
}

bool mutate_zset_remove(struct entry *entry, struct slice member)
{
    double score;
    entry_removes(entry, member);
    if (!zset_remove(&entry->value, member, &score)) return false;
    struct slice args[1] = {member};
    entry_emit(entry, RECORD_ZSET_REMOVE, args, 1);
    entry_close(entry);
    return true;
}

static void emit_span(struct entry *entry, uint32_t from, uint32_t to)
{
    struct zset_iter iter;
    struct slice args[1];
    double score;
    if (entry_emit_unseen(entry, to - from)) return;
    zset_iter_seek(&entry->value, from, &iter);
    for (uint32_t rank = from; rank < to; rank++) {
        CHECK(zset_iter_next(&iter, &args[0], &score));
        entry_emit(entry, RECORD_ZSET_REMOVE, args, 1);
    }
}

void mutate_zset_remove_span(struct entry *entry, uint32_t from, uint32_t to, bool ends_unit)
{
    if (to - from == zset_count(&entry->value)) { /* the key goes with all of them */
        entry->partition->env->stats.dirty += to - from - 1;
        mutate_key_delete(entry, RECORD_DELETED);
        return;
    }
    emit_span(entry, from, to);
    if (!ends_unit || !cut_later(entry, from, to)) zset_remove_span(&entry->value, from, to);
}
