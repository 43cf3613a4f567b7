/* See group.h. */
#include "search/aggregate/group.h"

#include "search/aggregate/distinct.h"
#include "search/aggregate/reducer.h"

/* A row joins a group for each combination of the items of its lists, which would grow exponentially. */
#define COMBINATIONS_MAX 65536U

/* A group is a ring of members in their order. Its entry has the number of the last one, plus 1. */
struct group_member {
    uint32_t row, next;
};

enum grouping_phase { GROUPING_NEW, GROUPING_LINKS, GROUPING_REDUCES };
enum reducer_phase { REDUCER_NEW, REDUCER_READS, REDUCER_FINISHES };

struct grouping {
    struct columns columns; /* of its result, where the keys come first */
    uint32_t *key_slots;
    struct table_cell *keys; /* of the current row */
    struct reducer *reducers;
    uint32_t key_count, reducer_count;

    enum grouping_phase phase;
    enum reducer_phase reducer_phase;
    uint32_t position, reducer, member;
    uint64_t combination; /* of the items of the current row's lists */
    struct pages groups, entries, members;
    struct reduction reduction;
};

static bool parse_key(struct grouping *grouping, struct slice word, struct columns *before,
                      struct search_error *error)
{
    const struct slice name = columns_strip(word);
    struct column column;
    if (name.len == word.len)
        return search_fail(error, "Bad arguments for GROUPBY: Unknown property `%.*s`. Did you mean `@%.*s`?",
                           SEARCH_SHOWN(name), SEARCH_SHOWN(name));
    if (!columns_use(before, name, &column, error))
        return search_fail(error, "No such property `%.*s`", SEARCH_SHOWN(name));
    if (!search_grow(before->arena, (void *)&grouping->key_slots, grouping->key_count, sizeof(uint32_t)))
        return search_lack_memory(error);
    grouping->key_slots[grouping->key_count++] = column.slot;
    column.shows_null = true;
    return columns_define(&grouping->columns, &column, error);
}

static bool parse_clauses(struct grouping *grouping, struct search_args *args, struct columns *before)
{
    struct search_args list;
    if (!args_list(args, "GROUPBY", &list)) return false;
    for (; args_remain(&list); list.at++)
        if (!parse_key(grouping, *list.at, before, args->error)) return false;
    while (args_take(args, "REDUCE")) {
        if (!search_grow(before->arena, (void *)&grouping->reducers, grouping->reducer_count,
                         sizeof(struct reducer)))
            return search_lack_memory(args->error);
        if (!reducer_parse(&grouping->reducers[grouping->reducer_count++], args, before, &grouping->columns))
            return false;
    }
    grouping->keys = search_alloc(before->arena, grouping->key_count, sizeof *grouping->keys);
    return grouping->keys || search_lack_memory(args->error);
}

struct grouping *grouping_parse(struct search_args *args, struct columns **columns)
{
    struct grouping *grouping = search_alloc((*columns)->arena, 1, sizeof *grouping);
    if (!grouping) {
        search_lack_memory(args->error);
        return NULL;
    }
    grouping->columns.arena = (*columns)->arena;
    if (!parse_clauses(grouping, args, *columns)) return NULL;
    *columns = &grouping->columns;
    return grouping;
}

/* Reads `combination` as a number with a digit for each list. Returns whether it is the row's last one. */
static bool choose_keys(struct grouping *grouping, const struct table_cell *row)
{
    uint64_t rest = grouping->combination;
    bool is_last = true;
    for (uint32_t i = grouping->key_count; i-- > 0;) {
        struct search_value key = table_unpack(row[grouping->key_slots[i]]);
        if (key.kind == SEARCH_LIST && !key.list.count) key = value_null();
        if (key.kind == SEARCH_LIST) {
            const size_t count = key.list.count, item = rest % count;
            rest /= count;
            is_last = is_last && item == count - 1;
            key = key.list.items[item];
        }
        grouping->keys[i] = table_pack(key);
    }
    DCHECK(rest == 0);
    return is_last;
}

/* One list alone may have any length. */
static bool check_combinations(const struct grouping *grouping, const struct table_cell *row,
                               struct aggregate_run *run)
{
    uint64_t count = 1;
    for (uint32_t i = 0; i < grouping->key_count; i++) {
        const struct table_cell key = row[grouping->key_slots[i]];
        if (key.kind != SEARCH_LIST || key.len <= 1) continue;
        if (count > 1 && count * key.len > COMBINATIONS_MAX) {
            run->has_failed = true;
            return search_fail(run->error, "The lists of a row form too many groups: the limit is %u",
                               COMBINATIONS_MAX);
        }
        count *= key.len;
    }
    return true;
}

static struct group_member *member_at(const struct grouping *grouping, uint32_t index)
{
    return pages_at(&grouping->members, index);
}

static bool link_row(struct grouping *grouping, uint32_t row, struct aggregate_run *run)
{
    const uint32_t index = grouping->members.count;
    struct distinct_entry *entry =
        distinct_add(&grouping->entries, &grouping->groups, grouping->keys, grouping->key_count, run);
    struct group_member *member = entry ? pages_push(&grouping->members, run->arena) : NULL;
    if (!member) return run_lack_memory(run);
    *member = (struct group_member){row, index};
    if (entry->user) {
        struct group_member *last = member_at(grouping, entry->user - 1);
        member->next = last->next;
        last->next = index;
    }
    entry->user = index + 1;
    return true;
}

static bool link_some(struct grouping *grouping, const struct pages *table, const struct pages *order,
                      struct aggregate_run *run)
{
    while (grouping->position < order->count) {
        if (!run_may_continue(run)) return false;
        const uint32_t row = *order_at(order, grouping->position);
        if (!grouping->combination && !check_combinations(grouping, pages_at(table, row), run)) return false;
        const bool is_last = choose_keys(grouping, pages_at(table, row));
        if (!link_row(grouping, row, run)) return false;
        grouping->combination = is_last ? 0 : grouping->combination + 1;
        grouping->position += is_last;
        run->work -= 3;
    }
    return true;
}

/* Runs the current reducer along the current group. */
static bool reduce_some(struct grouping *grouping, const struct pages *table, struct aggregate_run *run)
{
    const struct reducer *reducer = &grouping->reducers[grouping->reducer];
    const struct distinct_entry *entry = pages_at(&grouping->entries, grouping->position);
    const uint32_t last = entry->user - 1;
    if (grouping->reducer_phase == REDUCER_NEW) {
        reduction_begin(&grouping->reduction, reducer);
        grouping->member = member_at(grouping, last)->next;
        grouping->reducer_phase = REDUCER_READS;
    }
    while (grouping->reducer_phase == REDUCER_READS) {
        const struct group_member *member = member_at(grouping, grouping->member);
        if (!run_may_continue(run) ||
            !reduction_add_some(&grouping->reduction, reducer, pages_at(table, member->row), run))
            return false;
        if (grouping->member == last) grouping->reducer_phase = REDUCER_FINISHES;
        grouping->member = member->next;
        run->work -= 5;
    }
    struct search_value result;
    if (!reduction_finish_some(&grouping->reduction, reducer, &result, run)) return false;
    struct table_cell *cells = pages_at(&grouping->groups, grouping->position);
    cells[reducer->target] = table_pack(result);
    grouping->reducer_phase = REDUCER_NEW;
    return true;
}

bool grouping_run_some(struct grouping *grouping, struct pages *table, struct pages *order,
                       struct aggregate_run *run)
{
    if (grouping->phase == GROUPING_NEW) {
        grouping->groups = pages_of(grouping->columns.slot_count * sizeof(struct table_cell));
        grouping->entries = pages_of(sizeof(struct distinct_entry));
        grouping->members = pages_of(sizeof(struct group_member));
        reduction_init(&grouping->reduction);
        grouping->phase = GROUPING_LINKS;
    }
    if (grouping->phase == GROUPING_LINKS) {
        if (!link_some(grouping, table, order, run)) return false;
        grouping->position = order->count = 0;
        grouping->phase = GROUPING_REDUCES;
    }
    for (; grouping->position < grouping->groups.count;
         grouping->position++, grouping->reducer = 0, run->work--) {
        if (!run_may_continue(run)) return false;
        for (; grouping->reducer < grouping->reducer_count; grouping->reducer++)
            if (!reduce_some(grouping, table, run)) return false;
        if (!order_push(order, run->arena, grouping->position)) return run_lack_memory(run);
    }
    *table = grouping->groups;
    return true;
}
