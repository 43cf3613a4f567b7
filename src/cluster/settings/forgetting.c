/* Forgetting deleted users, so that the entries stay bounded. See settings.h.
 *
 * This is an observed-remove set with a version vector. A user that a command creates gets a *birth*: its
 * creator (cluster and node) and a rising time. It is stored as a revoked credential, which 0.5.0 keeps too.
 * SETTINGS_BIRTHS has each creator's newest. Every node runs its own *rounds*:
 *
 *     a new deletion ──▶ it sends its entries, ──▶ all peers have sent theirs, ──▶ it covers the births it
 *                        then the round's id       and then confirmed that id      knew, and drops deletions
 *
 *  F1 If a node covers a birth, it has had that user. So if it lacks the birth now, the user was deleted.
 *  F2 A node that gets such a user, from an old disk or a forgotten member, deletes it again for all.
 *  F3 A node takes over what a peer covers only after all entries of that peer, which keeps F1.
 *  F4 A new user has a higher life than all forgotten deletions, which other nodes may still have.
 *  F5 A user that a file has named, or that has had an entry without a birth, is never forgotten.
 *
 * Two clusters have different creators, so a merge deletes only users that one side has had and deleted.
 *
 * Tests: test/blackbox/cluster/shared_settings_test.py, sim/apps/users.c. */
#include "cluster/settings/internal.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/mutant.h"
#include "base/sha256.h"
#include "shard/disk_wait.h"

#define HAD_BIRTH SLICE("b") /* the value of a deletion that may be forgotten */

static bool is_birth(struct slice credential)
{
    return credential.ptr[1] == '~';
}

static bool has_birth(const struct setting *user)
{
    for (struct credential_walk walk = setting_walk(user, nullptr); setting_walk_on(&walk);)
        if (is_birth(walk.name)) return true;
    return !setting_exists(user) && slice_equal(user->value, HAD_BIRTH);
}

static struct setting view(const struct buffer *entry)
{
    struct setting setting;
    const bool is_read = setting_read(buffer_contents(entry), &setting);
    CHECK(is_read);
    return setting;
}

/* ---- entries ---- */

/* Appends `user` with a new birth to `out`. */
static void add_birth(struct shard *shard, const struct setting *user, struct buffer *out)
{
    const struct cluster *cluster = shard_node(shard)->cluster;
    struct settings *settings = settings_of(shard);
    const struct settings_item item = settings_nameless(SETTINGS_BIRTHS);
    const struct setting births = settings_find(settings, item);
    char text[1 + SHA256_HEX_LEN + 1];
    snprintf(text, sizeof text, "#~%031x%016" PRIx64 "%016" PRIx64, settings->node, atomic_load(&cluster->id),
             atomic_load(&cluster->timeline));
    const uint64_t last = setting_count(&births, config_slice(text));
    const uint64_t now = 2 * (uint64_t)(shard_now_us(shard) / 1000); /* even, as for a revoked credential */
    struct buffer birth = {0};
    struct buffer newest = {0};
    setting_write_credential(&birth, config_slice(text), now > last ? now : last + 2);
    struct setting added = {.life = 1, .value = SLICE(""), .credentials = buffer_contents(&birth)};
    if (!birth.failed) setting_join(births.life ? &births : &added, &added, &newest);
    added.life = user->life;
    out->failed |= birth.failed || !settings_put(settings, item, &newest);
    if (!out->failed) setting_join(user, &added, out);
    buffer_free(&birth);
}

void forgetting_stamp(struct shard *shard, const struct setting *old, bool was_in_force, struct buffer *bytes)
{
    if (bytes->failed || (old->life ? !has_birth(old) : was_in_force)) return;
    const uint64_t forgotten_life = view(&settings_of(shard)->forgotten).changed_ms;
    struct setting next = view(bytes);
    struct buffer stamped = {0};
    if (setting_exists(&next) && setting_exists(old)) return;
    if (setting_exists(&next)) {
        if (next.life < forgotten_life) next.life = forgotten_life | 1; /* F4 */
        add_birth(shard, &next, &stamped);
    } else {
        setting_write_head(&stamped, next.life, 0, HAD_BIRTH);
    }
    buffer_free(bytes);
    *bytes = stamped;
}

static bool keep_name(struct settings *settings, struct slice name)
{
    const struct settings_item item = {SETTINGS_KEPT_NAME, name};
    return settings_find(settings, item).life || settings_put_value(settings, item, SLICE(""), 1);
}

bool forgetting_note_named(struct settings *settings, struct slice name)
{
    const struct setting user = settings_find(settings, settings_user(name));
    return !has_birth(&user) || keep_name(settings, name);
}

/* F1 */
static bool was_deleted(const struct settings *settings, const struct setting *own,
                        const struct setting *theirs)
{
    const struct setting forgotten = view(&settings->forgotten);
    if (MUTANT(forgotten_user_returns)) return false;
    for (struct credential_walk walk = setting_walk(own, theirs); setting_walk_on(&walk);)
        if (walk.counts[0] < walk.counts[1] && walk.counts[1] <= setting_count(&forgotten, walk.name))
            return true;
    return false;
}

bool forgetting_screen(struct settings *settings, struct slice name, const struct setting *own,
                       struct setting *theirs)
{
    const bool is_named = settings_table_find(&settings->readings, settings_user(name));
    const bool is_mixed = own->life && has_birth(own) != has_birth(theirs);
    if ((is_mixed || (is_named && has_birth(theirs))) && !keep_name(settings, name)) return false; /* F5 */
    struct setting deletion = {.life = theirs->life + 1, .value = HAD_BIRTH, .credentials = SLICE("")};
    /* A file has added the user on a node that has already forgotten this deletion, so that is sent again. */
    const bool repeats = is_mixed && has_birth(own) && !setting_exists(own) && theirs->life < own->life;
    if (repeats) deletion.life = own->life + 2;
    if (setting_exists(theirs) && (repeats || was_deleted(settings, own, theirs)))
        *theirs = deletion; /* F2 */
    return true;
}

/* ---- rounds ---- */

static void announce(struct settings *settings)
{
    settings->owed_rounds = UINT64_MAX;
    settings->has_unsent = true;
}

bool forgetting_cover(struct settings *settings, const struct setting *forgotten)
{
    const struct setting own = view(&settings->forgotten);
    struct buffer joined = {0};
    if (!forgotten->life) return true;
    setting_join(&own, forgotten, &joined);
    const bool has_memory = !joined.failed;
    if (has_memory && !slice_equal(buffer_contents(&joined), buffer_contents(&settings->forgotten))) {
        buffer_free(&settings->forgotten);
        settings->forgotten = joined;
        settings->is_unstored = true;
        announce(settings);
    } else {
        buffer_free(&joined);
    }
    return has_memory;
}

/* Returns the life of a deletion that may be forgotten, and 0 for any other entry. */
static uint64_t find_forgettable_life(const struct settings *settings, const struct script_source *entry)
{
    const struct settings_item item = settings_item_of(entry);
    if (item.kind != SETTINGS_USER) return 0;
    const struct setting user = settings_find(settings, item);
    const bool is_kept = settings_find(settings, (struct settings_item){SETTINGS_KEPT_NAME, item.name}).life;
    return !setting_exists(&user) && has_birth(&user) && !is_kept ? user.life : 0;
}

/* A peer may relay a user's history after this node has forgotten the user. Commands always add an entry too,
 * so only a history with a file's proposals may be without one. */
static bool is_orphan(const struct settings *settings, const struct script_source *entry)
{
    const struct settings_item item = settings_item_of(entry);
    if (item.kind != SETTINGS_OF_USER || MUTANT(late_history_is_kept)) return false;
    const struct setting history = settings_find(settings, item);
    return !settings_find(settings, settings_user(item.name)).life &&
           !history_newest_ms(&history, FACT_PROPOSED, FACT_KINDS);
}

static bool drop(struct settings *settings, const struct script_source *entry)
{
    if (entry && !script_sources_delete(&settings->entries, entry->name, 0)) return false;
    script_sources_trim(&settings->entries, 0);
    return true;
}

static bool end_round(struct settings *settings)
{
    struct setting covered = view(&settings->round_births);
    covered.life = 1;
    if (!forgetting_cover(settings, &covered)) return false;
    for (const struct script_source *entry = settings->entries.oldest, *next;
         entry && entry->id <= settings->round_id; entry = next) {
        const struct settings_item history = {SETTINGS_OF_USER, settings_item_of(entry).name};
        covered.changed_ms = find_forgettable_life(settings, entry);
        if (covered.changed_ms && !(forgetting_cover(settings, &covered) &&
                                    drop(settings, settings_table_find(&settings->entries, history))))
            return false;
        next = entry->newer;
        if ((covered.changed_ms || is_orphan(settings, entry)) && !drop(settings, entry)) return false;
    }
    settings->round_id = 0;
    return true;
}

/* A member of 0.5.0 confirms nothing. */
static bool may_end_round(const struct shard *shard, const struct settings *settings)
{
    for (uint64_t nodes = settings_known_peers(shard); nodes; nodes &= nodes - 1) {
        const unsigned node = (unsigned)__builtin_ctzll(nodes);
        const struct settings_peer *peer = &settings->peers[node];
        if (peer->confirmed_id != settings->round_id ||
            peer->round_link != atomic_load(&shard_node(shard)->cluster->transit.links[node]))
            return false;
    }
    /* The deletions must be in force, and ACL SAVE or CONFIG REWRITE may be naming one of their users. */
    return (!settings->is_shared || settings->users_id >= settings->round_id) && !disk_wait_has_job(shard) &&
           !atomic_load(&settings->files.has_news);
}

void forgetting_step(struct shard *shard, struct settings *settings)
{
    if (!settings->has_heard || !peers_state(shard)->has_served) return;
    if (settings->round_id && !(may_end_round(shard, settings) && end_round(settings))) return;
    /* The births may arrive after a deletion, so a change of them needs a round too. */
    const struct script_source *births =
        settings_table_find(&settings->entries, settings_nameless(SETTINGS_BIRTHS));
    const struct script_source *entry = script_sources_after(&settings->entries, settings->scanned_id);
    while (entry && !find_forgettable_life(settings, entry) && !is_orphan(settings, entry) &&
           (entry != births || !buffer_len(&settings->forgotten)))
        entry = entry->newer;
    buffer_free(&settings->round_births);
    if (entry && births) buffer_append(&settings->round_births, births->code.ptr, births->code.len);
    if (settings->round_births.failed) return;
    settings->scanned_id = settings->entries.last_id;
    if (!entry) return;
    settings->round_id = settings->entries.last_id;
    announce(settings);
}
