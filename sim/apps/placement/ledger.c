/* The ledger of all writes, by which each read is checked on the node that executes it. See placement.h.
 *
 * A write adds an ID that is unique in the run: as an increment, member, field or element, or as the value of
 * a register. A removal takes away the additions that its node had seen. So a key holds exactly the additions
 * in its partition's vector that no removal in that vector has taken away.
 *
 * While nodes are in contact, a key is whole, or absent from a node that has evicted it. An addition to an
 * evicted key takes away what its node had seen, as a removal does. Neither knows the running sums of a
 * counter any more, so an increment that is concurrent with them brings the rest of its sum back.
 *
 * That holds only for keys that the policy may evict. Any other key behaves as it does without maxmemory.
 *
 * A write that a fault has hit may or may not show. All other writes to its key are still checked.
 *
 * The oracles:
 *  - `contents`: each read shows just that. So nothing is counted twice, and nothing deleted returns.
 *  - `once`: no write is executed twice.
 *  - `served`: no command runs on a partition that its shard's map does not serve.
 *  - `loss`: a node does not write without its earlier writes of the same origin. */
#include "sim/apps/placement/placement.h"

#include <inttypes.h>

#include "crdt/partition/internal.h"
#include "cluster/shard/peers.h"
#include "sim/workload/answer.h"

enum effect {
    ADDS,
    REMOVES,
    REMOVES_EVICTED, /* a removal on a node that has evicted the addition */
    STARTS_AFRESH,   /* the same by another addition */
};

struct ledger_entry {
    uint32_t write, added; /* IDs; the same for ADDS */
    uint32_t key;          /* enum ledger_key; KEY_REGISTERS plus the number of a connection */
    enum effect effect;
};

enum presence {
    ABSENT,
    EVICTED,        /* absent, unless a running sum brings it back */
    EITHER_EVICTED, /* the same for one that was EITHER, which the sum may not contain */
    PRESENT,
    EITHER,
};

/* A key as one node has to show it. */
struct view {
    struct process *process;
    int tag;
    uint32_t key;
    struct seen seen;
    uint8_t *presence; /* by ID */
    /* Since the key was last reset: */
    uint64_t removed; /* the sum of the IDs that were taken away */
    bool has_late;
    bool was_evicted_apart; /* while nodes were not in contact */
};

static uint32_t id_count(const struct run *run)
{
    return (uint32_t)(buffer_len(&placement_of(run)->writes) / sizeof(struct ledger_write));
}

uint32_t ledger_new_id(struct run *run)
{
    buffer_append(&placement_of(run)->writes, &(struct ledger_write){.start = -1},
                  sizeof(struct ledger_write));
    return id_count(run) - 1;
}

struct ledger_write *ledger_write(const struct run *run, uint32_t id)
{
    CHECK(id < id_count(run));
    return (struct ledger_write *)(void *)placement_of(run)->writes.begin + id;
}

bool ledger_is_newer(const struct run *run, uint32_t id, uint32_t other)
{
    const struct ledger_write *first = ledger_write(run, id);
    const struct ledger_write *second = ledger_write(run, other);
    if (first->time != second->time) return first->time > second->time;
    return first->origin > second->origin;
}

static const struct ledger_entry *entries_of(const struct run *run, int tag, size_t *count)
{
    *count = buffer_len(&tag_at(run, tag)->ledger) / sizeof(struct ledger_entry);
    return (const struct ledger_entry *)(void *)tag_at(run, tag)->ledger.begin;
}

uint32_t ledger_pick(struct run *run, int tag, enum ledger_key key)
{
    size_t count;
    const struct ledger_entry *entries = entries_of(run, tag, &count);
    for (size_t i = count - (count ? (size_t)draw_length(&run->workload, (int)count) - 1 : 0); i-- > 0;)
        if (entries[i].key == key && entries[i].effect == ADDS) return entries[i].added;
    return 0;
}

static bool is_lacked(struct run *run, int tag, const struct ledger_write *write)
{
    FOR_PROCESSES(m, run) {
        const struct seen *seen = m->up ? &placed(m)->copies[tag].live : &placed(m)->copies[tag].durable;
        if (seen->times[write->start] < write->time && !seen_covers(&(struct seen){0}, seen)) return true;
    }
    return false;
}

void ledger_note_forgetting(const struct process *forgotten)
{
    struct run *run = forgotten->run;
    const bool lives = !process_is_gone(forgotten);
    if (lives) placement_of(run)->forgotten_living |= process_bit(forgotten);
    for (int tag = 0; tag < run->plan.settings.ledger; tag++) {
        size_t count;
        const struct ledger_entry *entries = entries_of(run, tag, &count);
        for (const struct ledger_entry *entry = entries; entry < entries + count; entry++) {
            struct ledger_write *write = ledger_write(run, entry->write);
            if (entry->key == KEY_COUNTER &&
                (lives || placement_of(run)->starts[write->start].process == forgotten))
                write->is_late |= is_lacked(run, tag, write);
        }
    }
}

/* A key's name is "{tag}number". False: it is none of ours. */
static bool open_view(struct view *view, struct process *m, struct slice name)
{
    for (int tag = 0; tag < m->run->plan.settings.ledger && name.len > 5 && name.ptr[0] == '{'; tag++) {
        if (memcmp(name.ptr + 1, tag_at(m->run, tag)->name, 3) != 0) continue;
        *view = (struct view){.process = m,
                              .tag = tag,
                              .key = (uint32_t)answer_number((struct slice){name.ptr + 5, name.len - 5})};
        return true;
    }
    return false;
}

/* Whatever a node does to any other key excuses nothing. */
static bool is_evictable(const struct run *run, uint32_t key)
{
    const char *policy = run->plan.policy_name;
    return !strncmp(policy, "allkeys", 7) || (!strncmp(policy, "volatile", 8) && key == KEY_EXPIRING);
}

void ledger_evicted(struct process *m, unsigned partition, int db, struct slice key)
{
    struct view view;
    size_t count;
    if (!open_view(&view, m, key) || !is_evictable(m->run, view.key)) return;
    const struct ledger_entry *entries = entries_of(m->run, view.tag, &count);
    for (size_t i = 0; i < count; i++) {
        struct ledger_write *write = ledger_write(m->run, entries[i].write);
        if (entries[i].key != view.key) continue;
        if (!write->evictors) write->evicted_us = run_now_us(m->run);
        write->evictors |= process_bit(m);
    }
}

/* Evicted writes that the node has not seen yet may never reach it. */
void ledger_note_repair(struct process *m, unsigned partition)
{
    for (int tag = 0; tag < m->run->plan.settings.ledger; tag++) {
        if (tag_at(m->run, tag)->partition != partition) continue;
        const struct seen *seen = &placed(m)->copies[tag].live;
        size_t count;
        const struct ledger_entry *entries = entries_of(m->run, tag, &count);
        for (size_t i = 0; i < count; i++) {
            struct ledger_write *write = ledger_write(m->run, entries[i].write);
            if (write->evictors && write->time > seen->times[write->start]) write->evictors |= process_bit(m);
        }
    }
}

/* A store keeps a key with a gap, which may hide the removal of any element. */
void ledger_note_gap(struct process *store, struct slice key)
{
    struct view view;
    size_t count;
    if (!open_view(&view, store, key) || !is_evictable(store->run, view.key)) return;
    const struct ledger_entry *entries = entries_of(store->run, view.tag, &count);
    for (const struct ledger_entry *entry = entries; entry < entries + count; entry++)
        if (entry->key == view.key) ledger_write(store->run, entry->write)->was_kept_with_gap = true;
}

/* ---- what a key has to hold ---- */

static bool is_in_view(const struct view *view, const struct ledger_entry *entry)
{
    const struct ledger_write *write = ledger_write(view->process->run, entry->write);
    return entry->key == view->key && write->time <= view->seen.times[write->start];
}

static bool was_evicted_apart(const struct view *view, const struct ledger_entry *entries, size_t count)
{
    const struct run *run = view->process->run;
    int64_t first_us = INT64_MAX;
    for (const struct ledger_entry *entry = entries; entry < entries + count; entry++) {
        const struct ledger_write *write = ledger_write(run, entry->write);
        if (!is_in_view(view, entry)) continue;
        if (write->is_reset) first_us = INT64_MAX;
        if (write->evictors && write->evicted_us < first_us) first_us = write->evicted_us;
    }
    return first_us != INT64_MAX && apps_evicted_apart(run, first_us);
}

static void apply_entry(struct view *view, const struct ledger_entry *entry)
{
    const struct ledger_write *write = ledger_write(view->process->run, entry->write);
    uint8_t *presence = &view->presence[entry->added];
    if (entry->effect == ADDS) {
        *presence = write->evictors && view->was_evicted_apart ? EITHER : PRESENT;
    } else if (*presence == ABSENT || (entry->effect == STARTS_AFRESH && view->was_evicted_apart)) {
        return;
    } else if (view->was_evicted_apart && !write->is_reset &&
               ledger_write(view->process->run, entry->added)->was_kept_with_gap) {
        *presence = EITHER;
    } else {
        const enum presence evicted =
            *presence == EITHER || *presence == EITHER_EVICTED ? EITHER_EVICTED : EVICTED;
        *presence = entry->effect == REMOVES || view->was_evicted_apart ? ABSENT : evicted;
        view->removed += *presence == ABSENT ? entry->added : 0;
    }
}

static void bring_sums_back(struct view *view, const struct ledger_entry *entries, size_t count)
{
    const struct run *run = view->process->run;
    bool *goes_on = calloc(id_count(run), sizeof *goes_on); /* by run */
    CHECK(goes_on);
    for (const struct ledger_entry *entry = entries + count; entry-- > entries;) {
        uint8_t *presence = &view->presence[entry->added];
        if (entry->effect != ADDS || !is_in_view(view, entry)) continue;
        bool *sum_goes_on = &goes_on[ledger_write(run, entry->added)->run];
        *sum_goes_on |= *presence == PRESENT;
        if (*presence == EVICTED && *sum_goes_on) *presence = PRESENT;
        if (*presence == EITHER_EVICTED && *sum_goes_on) *presence = EITHER;
    }
    free(goes_on);
}

static void fill_view(struct view *view)
{
    const struct run *run = view->process->run;
    size_t count;
    const struct ledger_entry *entries = entries_of(run, view->tag, &count);
    const bool may_evict = is_evictable(run, view->key);
    copies_read(view->process, view->tag, &view->seen);
    view->presence = calloc(id_count(run), 1);
    CHECK(view->presence);
    view->was_evicted_apart = may_evict && was_evicted_apart(view, entries, count);
    for (const struct ledger_entry *entry = entries; entry < entries + count; entry++) {
        const struct ledger_write *write = ledger_write(run, entry->write);
        if (!is_in_view(view, entry)) continue;
        apply_entry(view, entry);
        if (write->is_reset) view->removed = view->has_late = 0;
        view->has_late |= write->is_late;
    }
    if (may_evict && view->key == KEY_COUNTER) bring_sums_back(view, entries, count);
}

/* Has this node evicted the key since all of the writes that it would show? */
static bool may_miss(const struct view *view)
{
    const struct run *run = view->process->run;
    for (uint32_t id = 0; id < id_count(run); id++)
        if (view->presence[id] == PRESENT && !(ledger_write(run, id)->evictors & process_bit(view->process)))
            return false;
    return true;
}

static uint64_t sum_ids(const struct view *view, enum presence presence)
{
    uint64_t sum = 0;
    for (uint32_t id = 0; id < id_count(view->process->run); id++)
        sum += view->presence[id] == presence ? id : 0;
    return sum;
}

/* The sum of the IDs that may or may not show.
 *
 * docs/reference/merge-limits.md: after CLUSTER FORGET, nodes compact a deletion that the forgotten member has
 * not seen.
 * Its running sum then brings deleted increments back. But no increment is lost, or counts twice. */
static uint64_t sum_doubtful(const struct view *view)
{
    const bool may_revive = view->key == KEY_COUNTER && (view->has_late || view->was_evicted_apart);
    return sum_ids(view, EITHER) + (may_revive ? view->removed : 0);
}

bool ledger_is_exempt(struct process *holder, int tag, enum ledger_key key)
{
    struct view view = {.process = holder, .tag = tag, .key = key};
    fill_view(&view);
    const bool is_exempt = view.has_late || sum_doubtful(&view);
    free(view.presence);
    return is_exempt;
}

static void count_look(const struct view *view, bool is_exempt)
{
    struct run *run = view->process->run;
    const enum exemption reason = view->was_evicted_apart ? EXEMPT_LEDGER_EVICTED : EXEMPT_LEDGER_FORGOTTEN;
    if (!run_exempts(run, reason, is_exempt)) run->result.counts.checked[ORACLE_CONTENTS]++;
}

static void fail_view(const struct view *view, const char *what, uint64_t number)
{
    struct run *run = view->process->run;
    run_fail(run, ORACLE_CONTENTS, NULL, "on node %d, {%s}%u %s %" PRIu64, view->process->id,
             tag_at(run, view->tag)->name, view->key, what, number);
}

static void check_elements(const struct view *view, const struct answer *answer)
{
    const uint32_t count = id_count(view->process->run);
    count_look(view, sum_doubtful(view));
    if (!answer->count && may_miss(view)) return;
    for (size_t i = 0; i < answer->count; i++) {
        const uint64_t id = answer->numbers[i];
        if (id >= count || view->presence[id] < PRESENT) fail_view(view, "should not have", id);
        if (id < count) view->presence[id] = ABSENT;
    }
    for (uint32_t id = 0; id < count; id++)
        if (view->presence[id] == PRESENT) fail_view(view, "lacks", id);
}

static void check_counter(const struct view *view, uint64_t shown)
{
    const struct run *run = view->process->run;
    const uint64_t least = sum_ids(view, PRESENT);
    const uint64_t most = least + sum_doubtful(view);
    count_look(view, most > least);
    if ((shown >= least && shown <= most) || (!shown && may_miss(view))) return;
    run_note(run, "the counter is %" PRIu64, shown);
    fail_view(view, shown < least ? "should be at least" : "should be at most", shown < least ? least : most);
}

static uint32_t find_newest(const struct view *view)
{
    const struct run *run = view->process->run;
    uint32_t newest = 0;
    for (uint32_t id = 1; id < id_count(run); id++)
        if (view->presence[id] >= PRESENT && (!newest || ledger_is_newer(run, id, newest))) newest = id;
    for (uint32_t id = 0; view->key == KEY_HOT && id < id_count(run);
         id++) /* without a lost write, any may show */
        if (id == newest || view->presence[newest] == EITHER || (!id && may_miss(view)))
            ledger_write(run, id)->shown_us = run_now_us(run);
    return newest;
}

void ledger_look_at_hot_key(struct run *run)
{
    FOR_PROCESSES(m, run) {
        struct view view = {.process = m, .key = KEY_HOT};
        if (!process_serves(m) || placed(m)->copies[0].state != HOLDING_SERVES) continue;
        fill_view(&view);
        find_newest(&view);
        free(view.presence);
    }
}

static void check_register(const struct view *view, uint64_t shown)
{
    struct run *run = view->process->run;
    const uint32_t newest = find_newest(view);
    NOTE_TAG(run, view->tag, "  node %d reads %" PRIu64 " from key %u", view->process->id, shown, view->key);
    const bool is_exempt = view->presence[newest] == EITHER;
    const bool may_show = !shown || (shown < id_count(run) && view->presence[shown] != ABSENT);
    count_look(view, is_exempt);
    if (shown != newest && !(is_exempt && may_show) && (shown || !may_miss(view)))
        fail_view(view, "should be", newest);
    clients_note_read(view->process, view->tag, view->key);
}

static void check_read(struct view *view, const struct answer *answer)
{
    fill_view(view);
    if (view->key == KEY_COUNTER)
        check_counter(view, answer->numbers[0]);
    else if (view->key >= KEY_HOT)
        check_register(view, answer->numbers[0]);
    else if (view->key != KEY_EXPIRING)
        check_elements(view, answer);
    free(view->presence);
}

/* ---- writes ---- */

/* A write would make its origin's earlier ones look deleted, if the node had dropped these and not got them back. */
static void check_own_writes(const struct view *view, uint64_t after, uint64_t before)
{
    const struct process *m = view->process;
    struct run *run = m->run;
    const int start = copies_writer(m, view->tag);
    size_t count;
    const struct ledger_entry *entries = entries_of(run, view->tag, &count);
    for (const struct ledger_entry *entry = entries; entry < entries + count; entry++) {
        const struct ledger_write *write = ledger_write(run, entry->write);
        if (write->start == start && write->time > after && write->time < before)
            run_fail(run, ORACLE_LOSS, NULL, "node %d writes to {%s} without its write %u of the same origin",
                     m->id, tag_at(run, view->tag)->name, entry->write);
    }
}

static bool was_evicted(const struct view *view)
{
    size_t count;
    const struct ledger_entry *entries = entries_of(view->process->run, view->tag, &count);
    bool is_evicted = false;
    for (const struct ledger_entry *entry = entries; entry < entries + count; entry++) {
        const struct ledger_write *write = ledger_write(view->process->run, entry->write);
        if (entry->key == view->key) is_evicted = (is_evicted && !write->is_reset) || write->evictors;
    }
    return is_evicted;
}

/* False: the command has changed nothing. */
static bool note_write(struct view *view, uint32_t id, bool is_addition)
{
    struct process *m = view->process;
    struct run *run = m->run;
    struct copy *copy = &placed(m)->copies[view->tag];
    struct ledger_write *write = ledger_write(run, id);
    const struct crdt *crdt = process_crdt(m, tag_at(run, view->tag)->partition);
    uint64_t time = copies_own_time(m, view->tag);
    const int start = copies_writer(m, view->tag);
    const uint64_t before =
        copy->own_time > copy->live.times[start] ? copy->own_time : copy->live.times[start];
    /* A key that lacks evicted changes is rewritten whole, and gets its dot only when the operation ends. So the
     * next write of a transaction can get the dot that was assumed for it. */
    const bool has_dot = time > before || (is_addition && time == before && copy->is_own_time_assumed);
    if (!has_dot && !(is_addition && was_evicted(view))) return false;
    /* The second of two rewrites in a row finds the dots of the first, and its own are still to come. */
    copy->is_own_time_assumed = !has_dot || (copy->is_own_time_assumed && is_addition && was_evicted(view));
    if (!has_dot) time = before + 1;
    if (write->start >= 0) run_fail(run, ORACLE_ONCE, NULL, "node %d executes write %u again", m->id, id);
    check_own_writes(view, before, time);
    *write = (struct ledger_write){
        .start = start, .tag = view->tag, .time = copy->own_time = time, .origin = crdt->origins->ids[crdt->self]};
    write->is_late = view->key == KEY_COUNTER && placement_of(run)->forgotten_living;
    run->result.counts.checked[ORACLE_ONCE]++;
    NOTE_TAG(run, view->tag, "  node %d makes write %u to key %u", m->id, id, view->key);
    return true;
}

static void add_entry(const struct view *view, uint32_t write, uint32_t added, enum effect effect)
{
    buffer_append(&tag_at(view->process->run, view->tag)->ledger,
                  &(struct ledger_entry){write, added, view->key, effect}, sizeof(struct ledger_entry));
}

/* What the key holds after a command: its elements, or its number. 0: it is absent. */
static uint64_t size_of_key(const struct view *view, struct slice name)
{
    struct partition *partition =
        view->process->node->partitions[tag_at(view->process->run, view->tag)->partition];
    struct entry entry;
    int64_t number;
    if (!entry_find(&entry, partition, &(struct key){.name = name, .hash = key_hash(partition->env, name)}))
        return 0;
    return view->key == KEY_COUNTER && entry_integer(&entry, &number) ? (uint64_t)number
                                                                      : entry_count(&entry);
}

/* Notes what the addition does to earlier ones, where keys are evicted. */
static void note_start(struct view *view, uint32_t id, struct slice name)
{
    struct run *run = view->process->run;
    struct ledger_write *write = ledger_write(run, id);
    fill_view(view);
    const bool is_alone = size_of_key(view, name) == (view->key == KEY_COUNTER ? id : 1);
    const bool starts_afresh = is_alone && may_miss(view);
    write->run = id;
    for (uint32_t other = 1; other < id_count(run); other++) {
        if (view->presence[other] < PRESENT) continue;
        if (starts_afresh)
            add_entry(view, id, other, STARTS_AFRESH);
        else if (ledger_write(run, other)->start == write->start)
            write->run = ledger_write(run, other)->run;
    }
    free(view->presence);
}

static void note_addition(struct view *view, uint32_t id, struct slice name)
{
    if (!note_write(view, id, true)) {
        fail_view(view, "has no new dot after the write", id);
        return;
    }
    if (is_evictable(view->process->run, view->key) && view->key <= KEY_LIST) note_start(view, id, name);
    add_entry(view, id, id, ADDS);
}

/* `only` 0: all that the key has. */
static void note_removal(struct view *view, uint32_t only, bool is_reset, bool has_missed)
{
    struct run *run = view->process->run;
    const uint32_t removal = ledger_new_id(run);
    struct copy *copy = &placed(view->process)->copies[view->tag];
    if (has_missed && copy->is_own_time_assumed) { /* the new dots are those of the rewrite before it */
        fill_view(view);
        if (!may_miss(view) && copies_own_time(view->process, view->tag) > copy->own_time)
            copy->own_time = copies_own_time(view->process, view->tag);
        free(view->presence);
    }
    if (!note_write(view, removal, false)) return;
    ledger_write(run, removal)->is_reset = is_reset;
    if (is_reset) clients_note_reset(run, view->tag, view->key);
    fill_view(view);
    if (has_missed && !may_miss(view)) fail_view(view, "was missed by the removal", removal);
    add_entry(view, removal, 0, REMOVES);
    for (uint32_t id = 1; id < removal; id++) {
        if (view->presence[id] == ABSENT || (only && id != only)) continue;
        const bool is_evicted = !is_reset && (has_missed || view->presence[id] == EVICTED);
        add_entry(view, removal, id, is_evicted && view->presence[id] != EITHER ? REMOVES_EVICTED : REMOVES);
        NOTE_TAG(run, view->tag, "    which removes %u", id);
    }
    free(view->presence);
}

/* ---- commands ---- */

static bool open_argument(struct view *view, struct process *m, const struct command_context *ctx, int index)
{
    struct run *run = m->run;
    if (!open_view(view, m, ctx->argv[index])) return false;
    const struct placed_tag *tag = tag_at(run, view->tag);
    run->result.counts.checked[ORACLE_SERVED]++;
    if (!bitmap_has(&peers_state(ctx->shard)->map->served, tag->partition))
        run_fail(run, ORACLE_SERVED, NULL, "node %d runs %s on {%s}, which it does not serve", m->id,
                 ctx->command->name, tag->name);
    return true;
}

static bool is_one_of(const struct command_context *ctx, const char *names)
{
    const char *found = strstr(names, ctx->command->name);
    return found && found[-1] == ' ' && found[strlen(ctx->command->name)] == ' ';
}

void ledger_executed(struct process *m, const struct executed *executed)
{
    const struct command_context *ctx = executed->ctx;
    const struct slice reply = executed->reply;
    struct view view;
    if (ctx->argc < 2 || !reply.len || reply.ptr[0] == '-' || !open_argument(&view, m, ctx, 1)) return;
    const uint32_t last = (uint32_t)answer_number(ctx->argv[ctx->argc - 1]);
    if (is_one_of(ctx, " set ") && !last) { /* sim/apps/reset.c */
        note_removal(&view, 0, true, false);
    } else if (is_one_of(ctx, " set mset incrby sadd hset rpush ")) {
        const int step = is_one_of(ctx, " mset ") ? 2 : ctx->argc;
        for (int i = 1; i < ctx->argc && open_argument(&view, m, ctx, i); i += step)
            note_addition(&view, (uint32_t)answer_number(ctx->argv[i + 1]), ctx->argv[i]);
    } else if (is_one_of(ctx, " del srem hdel lrem ")) {
        const bool has_missed = slice_begins(reply, ":0");
        if (ctx->argc == 2)
            note_removal(&view, 0, false, has_missed && view.key != KEY_EXPIRING);
        else
            note_removal(&view, has_missed ? 0 : last, false,
                         has_missed); /* a miss may remove the whole key */
    } else if (is_one_of(ctx, " get mget smembers hkeys lrange ")) {
        const struct answer answer = answer_parse(reply);
        if (!is_one_of(ctx, " mget ")) check_read(&view, &answer);
        for (int i = 1; is_one_of(ctx, " mget ") && i < ctx->argc && open_argument(&view, m, ctx, i); i++)
            check_read(&view, &(struct answer){.count = 1, .numbers = &answer.numbers[i - 1]});
        free(answer.numbers);
    }
}
