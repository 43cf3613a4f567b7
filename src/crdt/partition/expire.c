/* Keys and hash fields whose time has passed. Clients lose them at once, with their events. Their state stays
 * until no member can have extended the TTL:
 *
 *     a key     keeps its item, which is hidden (store/hidden.h)
 *     a field   leaves its hash, and its cell waits in the side table
 *
 * A join that moves the expiry time into the future shows either again. A member that is away holds back only
 * the keys that it may have had when it was last heard. Tests: test/unit/crdt/crdt_expiry_test.c. */
#include "crdt/partition/compaction/outcome.h"

#include "base/mutant.h"
#include "crdt/partition/doubt/freed.h"
#include "crdt/partition/queue/queue.h"
#include "store/event.h"
#include "store/hidden.h"
#include "types/hash.h"

#define FIELDS_HIDDEN_MAX 256  /* in one call */
#define CONTACT_MARGIN_MS 1000 /* for changes that are still on their way to a member, and for skew */

/* Shards read the clock at different moments, and what has expired must not come back for that reason. So
 * nothing expires on a starting node, which may still take another time from its cluster. */
int64_t expire_now_ms(struct crdt *crdt)
{
    if (UNLIKELY(crdt->partition->env->floor_ms == INT64_MIN)) return crdt->expired_before_ms;
    if (crdt->partition->env->now_ms > crdt->expired_before_ms)
        crdt->expired_before_ms = crdt->partition->env->now_ms;
    return crdt->expired_before_ms;
}

/* ---- fields ---- */

bool expire_may_drop_fields(const struct open_key *k)
{
    for (unsigned type = ITEM_STRING; type < ITEM_TYPE_COUNT; type++)
        if (type != ITEM_HASH && k->note.entries[type]) return false;
    return !k->entry->item || key_shows(k, ITEM_HASH);
}

bool expire_hides_field(struct open_key *k, enum item_type type, struct slice name, const struct cell *cell)
{
    struct shown shown;
    if (type != ITEM_HASH || !expire_has_passed(k->crdt, cell->expiry)) return false;
    const bool is_there = key_shows(k, ITEM_HASH) && shown_find(k, type, name, &shown);
    if (k->store_leads) return !is_there;
    /* One that is there stays for the timing wheel, which announces it. */
    return expire_may_drop_fields(k) && (k->hides_fields || !is_there);
}

/* True: the hash has no field left that is due, or more of them than one call takes. */
static bool hide_due_fields(struct open_key *k)
{
    struct crdt *crdt = k->crdt;
    struct store_env *env = crdt->partition->env;
    struct buffer name = {0};
    struct hash_field field;
    unsigned announced = 0;
    k->hides_fields = true;
    for (int i = 0; i < FIELDS_HIDDEN_MAX && !k->failed && key_shows(k, ITEM_HASH) &&
                    hash_earliest(&k->entry->value, &field) && field.deadline_ms < env->now_ms;
         i++) {
        struct shown shown;
        struct cell cell;
        const bool announces = field.deadline_ms >= crdt->started_ms;
        buffer_clear(&name);
        buffer_append(&name, field.field.ptr, field.field.len);
        if (name.failed) break;
        k->reason = announces ? RECORD_EXPIRED : RECORD_DELETED;
        cell_init(&cell, crdt->origins);
        cells_get(k, ITEM_HASH, buffer_contents(&name), &cell, &shown);
        cells_put(k, ITEM_HASH, buffer_contents(&name), &cell);
        cell_free(&cell);
        announced += announces;
    }
    k->hides_fields = false;
    env->stats.expired_fields += announced;
    if (announced) entry_notify_taken(k->entry, CONFIG_EVENT_HASH, "hexpired");
    buffer_free(&name);
    return !name.failed;
}

void expire_free_fields(struct open_key *k)
{
    struct crdt *crdt = k->crdt;
    struct buffer name = {0};
    struct hash_field field;
    bool has_freed = expire_may_drop_fields(k);
    while (has_freed && !k->failed && key_shows(k, ITEM_HASH) && hash_earliest(&k->entry->value, &field) &&
           field.deadline_ms < crdt->stability.clock_ms) {
        struct shown shown;
        struct cell cell;
        buffer_clear(&name);
        buffer_append(&name, field.field.ptr, field.field.len);
        if (name.failed) break;
        cell_init(&cell, crdt->origins);
        cells_get(k, ITEM_HASH, buffer_contents(&name), &cell, &shown);
        has_freed =
            forget_has_expired(&crdt->stability, cell.expiry) && forget_expired(&cell, &crdt->stability);
        if (has_freed) cells_put(k, ITEM_HASH, buffer_contents(&name), &cell);
        cell_free(&cell);
    }
    buffer_free(&name);
}

/* ---- keys ---- */

void expire_hide_or_revive(struct open_key *k)
{
    if (!k->entry->item || k->crdt->is_replaying) return; /* whoever loads it may be no member */
    if (expire_has_passed(k->crdt, k->expiry)) {
        if (item_is_hidden(k->entry->item)) return;
        entry_hide(k->entry, false);
        /* Caches take it for evicted once they have freed it, so it must go before they compare again. */
        if (k->arrives && crdt_has_missing(k->crdt)) partition_wake_hidden(k->crdt->partition);
    } else if (k->was_hidden) {
        k->crdt->partition->env->is_muted = false;
        entry_emit_revived(k->entry);
    }
}

struct age_search {
    int64_t before_ms;
    bool is_found;
};

static bool find_old_entry(void *context, enum item_type type, struct slice name, struct cell *cell)
{
    struct age_search *search = context;
    search->is_found |= cell->count && dot_ms(cell->entries[0].dot) <= search->before_ms;
    return false;
}

/* Returns the latest time of a write whose TTL an absent member may have extended, or INT64_MIN if none. The
 * member's last report is no guide: a quiet partition gets no reports, and a link may have worked in one
 * direction since. */
static int64_t find_contact_ms(const struct crdt *crdt, struct expiry expiry)
{
    if (MUTANT(frees_renewed_key)) return INT64_MIN;
    if (crdt->everywhere_ms > expiry.at_ms && vector_covers(&crdt->stability.everywhere, expiry.dot))
        return INT64_MIN;
    for (uint64_t away = crdt->away & crdt->members; away; away &= away - 1) {
        const struct member_report *report = crdt->stability.reports[__builtin_ctzll(away)];
        if (report && report->clock_ms > expiry.at_ms && vector_covers(&report->seen, expiry.dot)) continue;
        return (crdt->away_since_ms ? crdt->away_since_ms : crdt->started_ms) + CONTACT_MARGIN_MS;
    }
    return INT64_MIN;
}

static struct stability among_present(const struct crdt *crdt)
{
    struct stability present = crdt->stability;
    present.stable = crdt->present.seen;
    present.clock_ms = crdt->present.clock_ms;
    present.silent |= crdt->away & crdt->members;
    return present;
}

bool expire_is_final(struct open_key *k)
{
    const struct stability present = among_present(k->crdt);
    if (!forget_has_expired(&present, k->expiry)) return false;
    struct age_search search = {.before_ms = find_contact_ms(k->crdt, k->expiry)};
    if (search.before_ms == INT64_MIN) return true;
    /* The record of a placeholder has the dot of its write, unless that was confirmed. */
    if (dot_ms(key_is_freed(k) ? k->queued.deleted : k->expiry.dot) <= search.before_ms) return false;
    cells_each(k, CELLS_ALL, find_old_entry, &search);
    return !search.is_found;
}

/* A freed write that some member has not seen must still beat the older writes of that member. */
static bool free_entries(struct open_key *k, enum item_type type, struct cell *cell,
                         const struct stability *stability)
{
    for (uint32_t i = 0; i < cell->count; i++) {
        const struct cell_entry *entry = &cell->entries[i];
        if (vector_covers(&stability->everywhere, entry->dot) ||
            !vector_covers(&stability->stable, entry->dot))
            continue;
        queue_note(k, entry->dot);
        k->queued.is_emptied = true; /* key_close() checks that */
        if (type == ITEM_STRING && entry->kind == CELL_VALUE && !MUTANT(expired_write_is_not_queued))
            k->queued.deleted = dot_newer(cell->origins, k->queued.deleted, entry->dot);
    }
    return forget_expired(cell, stability);
}

static bool free_cell(void *context, enum item_type type, struct slice name, struct cell *cell)
{
    struct open_key *k = context;
    const struct stability present = among_present(k->crdt);
    return free_entries(k, type, cell, &present);
}

bool expire_free_key(struct open_key *k)
{
    /* The timing wheel announces it first. A replay has no events. */
    if ((k->entry->item && !k->was_hidden && !k->crdt->is_replaying) || !expire_is_final(k)) return false;
    cells_edit(k, CELLS_LIVE, free_cell, k);
    return true;
}

bool expire_free_field(struct open_key *k, struct cell *cell)
{
    const struct stability *stability = &k->crdt->stability;
    if (!forget_has_expired(stability, cell->expiry) || !cell->count) return false;
    if (stability->silent && dot_ms(cell->entries[0].dot) <= find_contact_ms(k->crdt, cell->expiry))
        return false;
    return free_entries(k, ITEM_HASH, cell, stability);
}

/* ---- the timing wheel ---- */

static void look_at_fields(struct open_key *k)
{
    const bool refiles = expire_may_drop_fields(k) && hide_due_fields(k);
    key_close(k);
    if (refiles && k->entry->item) entry_refile(k->entry);
}

static void look_at_hidden(struct open_key *k)
{
    struct outcome outcome;
    outcome_begin(&outcome, k);
    if (key_is_large(k))
        k->note.is_due = k->crdt->causes.is_forced = true; /* compaction can pause */
    else if (k->note.is_behind)
        compact_behind(k);
    else
        outcome.is_freed = expire_free_key(k);
    key_close(k);
    outcome_end(&outcome, k);
}

static void look_at_key(struct crdt *crdt, uint8_t db, struct slice name)
{
    struct open_key k;
    key_open(&k, crdt, db, name);
    if (k.note.is_stale) return;
    key_mute_if_hidden(&k);
    k.is_unchanged = true;
    const bool is_large = key_is_large(&k);
    if (k.was_hidden)
        look_at_hidden(&k);
    else
        look_at_fields(&k);
    if (is_large && !k.is_unchanged) crdt->large.shrunk_ms = crdt->partition->env->now_ms;
}

/* A hidden key has to wait for the clocks of the members that are not away. */
static bool waits_for_clocks(struct crdt *crdt, int64_t expired_ms)
{
    const int64_t now_ms = crdt->partition->env->now_ms;
    if (crdt->stability_updated_ms != now_ms) compact_update_stability(crdt);
    if (expired_ms < crdt->present.clock_ms) return false;
    if (expired_ms < now_ms - HIDDEN_RECENT_MS && expired_ms < crdt->kept_waits_ms)
        crdt->kept_waits_ms = expired_ms;
    /* Reports do not visit a quiet partition, and other caches fetch the key for as long as it stays. */
    if (crdt_has_missing(crdt)) partition_wake_hidden(crdt->partition);
    return true;
}

void expire_due(struct crdt *crdt, const struct entry *entry)
{
    const int64_t expires_at_ms = item_deadline(entry->item);
    const bool has_expired = expire_has_passed(crdt, (struct expiry){.at_ms = expires_at_ms});
    struct buffer *name = &crdt->copy;
    struct entry due = *entry;
    struct applying before = crdt_enter(crdt);
    /* What had expired before this start was loaded that way, and has no event. */
    if (has_expired && !item_is_hidden(due.item)) entry_hide(&due, expires_at_ms >= crdt->started_ms);
    if (crdt_reserve(crdt) && !(has_expired && waits_for_clocks(crdt, expires_at_ms))) {
        buffer_clear(name);
        buffer_append(name, due.key.name.ptr, due.key.name.len);
        if (!name->failed) look_at_key(crdt, due.key.db, buffer_contents(name));
    }
    crdt_leave(crdt, before);
}
