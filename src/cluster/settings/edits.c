/* Deciding the edits that readings.c has found, by the rule of rule.h, until they are final. */
#include "cluster/settings/internal.h"

#include "cluster/home/shard/service.h"
#include "cluster/shard/shared_config.h"

enum outcome {
    EDIT_HOLDS,
    EDIT_IS_IGNORED,
    EDIT_IS_WITHHELD,
    EDIT_WAITS,
    EDIT_AWAITS_UPGRADE,
    EDIT_LACKS_MEMORY
};

/* The ACL file's has no name, unlike any directive's. */
static struct settings_item displaced_of(struct settings_item item)
{
    return (struct settings_item){item.kind == SETTINGS_USER ? SETTINGS_OLD_RULES : SETTINGS_OLD_VALUE,
                                  item.name};
}

/* Before an edit that is not final replaces the value of `entry`, with the time `at_ms`. */
static bool keep_displaced(struct settings *settings, struct settings_item item, const struct edit *edit,
                           const struct setting *entry, uint64_t at_ms)
{
    if (edit->is_final || !setting_exists(entry) || at_ms <= edit->displaced.changed_ms) return true;
    return settings_put_value(settings, displaced_of(item), entry->value, at_ms);
}

static struct edit make_edit(const struct settings *settings, struct settings_item item,
                             const struct reading *reading, bool is_final)
{
    struct edit edit = {.was = settings_value(reading->was),
                        .now = settings_value(reading->now),
                        .was_text = reading->was,
                        .now_text = reading->now,
                        .displaced = settings_find(settings, displaced_of(item)),
                        .since_ms = reading->since_ms,
                        .read_ms = reading->edited_ms,
                        .node = settings->node,
                        .is_final = is_final,
                        .is_requirepass = reading->flags & READING_IS_REQUIREPASS,
                        .ignores_channels = reading->flags & READING_IGNORES_CHANNELS};
    const bool is_read = item.kind != SETTINGS_USER ||
                         (setting_read(reading->was, &edit.was) && setting_read(reading->now, &edit.now));
    CHECK(is_read);
    return edit;
}

static void report(const struct settings *settings, struct settings_item item, enum outcome outcome)
{
    char name[80] = "";
    const char *quote = item.kind == SETTINGS_USER ? "'" : "";
    const char *kind = item.kind == SETTINGS_USER ? "user " : "";
    if (item.kind == SETTINGS_ACL_FILE) return; /* its users are named */
    settings_append_name(name, sizeof name, item.name, sizeof name);
    if (outcome == EDIT_HOLDS)
        settings_say(settings, CONFIG_LOG_NOTICE,
                     "The configured %s%s%s%s has been edited, and becomes the cluster's", kind, quote, name,
                     quote);
    else
        settings_say(
            settings, CONFIG_LOG_WARNING,
            "The configured %s%s%s%s is outdated, and its edit is ignored: since this node last read it, "
            "the cluster has had that and changed it again. If you do want it, run %s",
            kind, quote, name, quote, *kind ? "ACL SETUSER or ACL DELUSER" : "CONFIG SET");
}

static bool propose(struct settings *settings, struct settings_item item, const struct edit *edit,
                    const struct setting *before, const struct setting *after)
{
    return settings_note_change(settings, item, before, after, FACT_PROPOSED + edit->node, edit->read_ms);
}

/* ---- directives and the ACL file ---- */

/* A directive that no command has shared stays each node's own, so an edit of it changes no other node. But
 * a limit without its policy could evict keys that the edit was meant to keep. */
static bool travels(const struct settings *settings, struct settings_item item, const struct edit *edit)
{
    if (item.kind == SETTINGS_ACL_FILE || settings_find_directive(settings, item.name).life) return true;
    const struct setting limit = settings_find_directive(settings, SLICE("maxmemory"));
    return slice_equal(item.name, SLICE("maxmemory-policy")) && limit.life &&
           limit.changed_ms <= edit->read_ms;
}

static enum outcome decide_value(struct settings *settings, struct settings_item item,
                                 const struct edit *edit)
{
    const struct setting entry = item.kind == SETTINGS_DIRECTIVE
                                     ? settings_find_directive(settings, item.name)
                                     : settings_find(settings, item);
    const struct setting history = settings_find_history(settings, item);
    const bool is_in_force = entry.life && slice_equal(entry.value, edit->now.value);
    if (edit_is_taken_back(edit, &entry, &history))
        return settings_put_value(settings, item, edit->displaced.value, entry.changed_ms + 1)
                   ? EDIT_IS_IGNORED
                   : EDIT_LACKS_MEMORY;
    if (!edit_is_news(edit, &history, edit->now.value, is_in_force))
        return entry.life && !is_in_force ? EDIT_IS_IGNORED : EDIT_HOLDS;
    const uint64_t at_ms = travels(settings, item, edit) ? edit_choose_time_ms(edit, &entry, &history) : 0;
    /* The history also gets a value that stays here, for the node that reads the same edit much later. */
    if (!settings_note_proposal(settings, item, edit->now.value, edit->read_ms) ||
        (at_ms && !propose(settings, item, edit, entry.life ? &entry : &edit->was, &edit->now)))
        return EDIT_LACKS_MEMORY;
    if (at_ms && (!keep_displaced(settings, item, edit, &entry, at_ms) ||
                  !settings_put_value(settings, item, edit->now.value, at_ms)))
        return EDIT_LACKS_MEMORY;
    if (at_ms && !is_in_force) report(settings, item, EDIT_HOLDS);
    return EDIT_HOLDS;
}

bool edits_is_replaced_file(const struct settings *settings, uint64_t text_sum, int64_t now_ms)
{
    const struct settings_item item = settings_nameless(SETTINGS_ACL_FILE);
    const struct slice sum = {(const char *)&text_sum, sizeof text_sum};
    const struct setting history = settings_find_history(settings, item);
    const bool is_in_force = slice_equal(settings_find(settings, item).value, sum);
    uint64_t times_ms[FACT_KINDS];
    struct reading last;
    if (reading_find(settings, item, &last) && !slice_equal(last.now, sum)) {
        struct edit edit = {.was_text = last.now,
                            .since_ms = last.read_ms,
                            .read_ms = settings_next_ms(settings, item, now_ms)};
        if (edit.read_ms <= edit.since_ms) edit.read_ms = edit.since_ms + 1;
        return !edit_is_news(&edit, &history, sum, is_in_force);
    }
    history_find(&history, sum, times_ms);
    return !is_in_force && times_ms[FACT_ENDED];
}

/* ---- the factor and the patterns ---- */

void edits_get_in_force(struct shard *shard, struct slice name, struct config_text *value)
{
    struct cluster *cluster = shard_node(shard)->cluster;
    struct home_text old_patterns;
    struct home_text patterns;
    config_text_init(value);
    if (slice_equal(name, SLICE(SETTINGS_PATTERNS))) {
        home_patterns(&cluster->home, &old_patterns, &patterns);
        config_text_append(value, home_text_slice(&patterns));
        return;
    }
    const int64_t factor = shared_config_factor(cluster);
    if (factor)
        config_text_format(value, "%d", (int)factor);
    else
        config_text_append(value, SLICE("all"));
}

/* Does what CONFIG SET does. False: that would be refused now. */
static bool request(struct shard *shard, struct slice name, struct slice value)
{
    char reason[CONFIG_ERROR_MAX];
    int64_t factor = 0; /* all */
    if (slice_equal(name, SLICE(SETTINGS_FACTOR))) {
        if (!number_parse_i64(value.ptr, value.len, &factor) || factor < 0 || factor >= ORIGIN_NODES)
            factor = 0;
        peers_set_factor(shard, factor);
        return true;
    }
    if (!peers_state(shard)->has_served ||
        !home_settings_allow(shard_node(shard), value, reason, sizeof reason))
        return false;
    home_settings_request(shard, value);
    return true;
}

static enum outcome request_if_due(struct shard *shard, struct settings *settings, struct settings_item item,
                                   const struct edit *edit, struct slice in_force)
{
    const struct setting history = settings_find_history(settings, item);
    const struct setting before = settings_value(in_force);
    struct home_text patterns[2];
    if (slice_equal(in_force, edit->now.value)) {
        /* A request lives only in this process until the home has taken it up. */
        const bool is_moving = slice_equal(item.name, SLICE(SETTINGS_PATTERNS)) &&
                               home_patterns(&shard_node(shard)->cluster->home, &patterns[0], &patterns[1]);
        return is_moving ? EDIT_WAITS : EDIT_HOLDS;
    }
    if (!edit_is_news(edit, &history, edit->now.value, false)) return EDIT_IS_IGNORED;
    /* A later change wins. */
    if (history_newest_ms(&history, FACT_ENDED, FACT_KINDS) > edit->read_ms) return EDIT_HOLDS;
    if (!request(shard, item.name, edit->now.value)) return EDIT_WAITS;
    report(settings, item, EDIT_HOLDS);
    return propose(settings, item, edit, &before, &edit->now) ? EDIT_WAITS : EDIT_LACKS_MEMORY;
}

static enum outcome decide_cluster_value(struct shard *shard, struct settings *settings,
                                         struct settings_item item, const struct edit *edit)
{
    struct config_text in_force;
    edits_get_in_force(shard, item.name, &in_force);
    const enum outcome outcome = request_if_due(shard, settings, item, edit, config_text_slice(&in_force));
    config_text_free(&in_force);
    return outcome;
}

/* ---- users ---- */

/* Notes the whole line. Beside a new password, it also notes those that stay, which E6 needs. */
static bool propose_line(struct settings *settings, struct settings_item item, const struct edit *edit)
{
    bool has_memory = settings_note_proposal(settings, item, edit->now_text, edit->read_ms);
    bool adds = false;
    for (struct credential_walk walk = setting_walk(&edit->was, &edit->now); setting_walk_on(&walk);)
        adds |= !walk.counts[0] && !slice_equal(walk.name, SLICE("on"));
    for (struct credential_walk walk = setting_walk(&edit->was, &edit->now); adds && setting_walk_on(&walk);)
        if (walk.counts[0] && walk.counts[1] && !slice_equal(walk.name, SLICE("on")))
            has_memory &= settings_note_proposal(settings, item, walk.name, edit->read_ms);
    return has_memory;
}

static enum outcome decide_user(struct settings *settings, struct settings_item item, const struct edit *own)
{
    const struct setting found = settings_find(settings, item);
    const struct setting entry = found.life ? found : own->was;
    const struct setting history = settings_find_history(settings, item);
    const struct edit chosen = edit_choose_reading(own, &entry, &history);
    const struct edit *edit = &chosen;
    struct buffer bytes = {0};
    struct setting next = entry;
    const bool is_whole = edit_apply_to_user(edit, &entry, &history, &bytes);
    if (!bytes.failed && buffer_len(&bytes)) bytes.failed = !setting_read(buffer_contents(&bytes), &next);
    if (!bytes.failed && setting_equal(&entry, &next)) {
        buffer_free(&bytes);
        return is_whole ? EDIT_HOLDS : EDIT_IS_IGNORED;
    }
    if (!bytes.failed && next.changed_ms > entry.changed_ms && slice_equal(next.value, edit->now.value))
        bytes.failed = !keep_displaced(settings, item, edit, &entry, next.changed_ms);
    next.changed_ms = entry.changed_ms;
    const bool is_only_time = !bytes.failed && setting_equal(&entry, &next);
    bytes.failed = bytes.failed || !propose(settings, item, edit, &entry, &next) ||
                   (edit->node == own->node && !propose_line(settings, item, edit));
    if (!settings_put(settings, item, &bytes)) return EDIT_LACKS_MEMORY;
    if (!is_only_time && is_whole) report(settings, item, EDIT_HOLDS);
    return is_whole ? EDIT_HOLDS : EDIT_IS_IGNORED;
}

static bool find_withheld(const struct settings *settings, struct slice name, struct reading *reading)
{
    if (!settings->withholds_users || !reading_find(settings, settings_user(name), reading) ||
        (reading->flags & (READING_IS_EDIT | READING_IS_DECIDED)) != READING_IS_EDIT)
        return false;
    /* An edit with a new word is not withheld: all of it waits. */
    const struct edit edit = make_edit(settings, settings_user(name), reading, false);
    char word[NEW_WORD_MAX];
    return !versions_edit_has_new_word(settings, settings_user(name), &edit, word);
}

/* The edit may be outdated, and a password that it revoked would stay revoked. So it holds only on this node
 * for now, on top of an entry. The history gets what it adds, for a node whose files lag behind. */
static enum outcome withhold(struct settings *settings, struct settings_item item, const struct edit *edit)
{
    struct buffer was = {0};
    settings->withholds_users = true;
    bool has_memory = propose_line(settings, item, edit);
    if (setting_exists(&edit->now) && !slice_equal(edit->was.value, edit->now.value))
        has_memory &= settings_note_proposal(settings, item, edit->now.value, edit->read_ms);
    for (struct credential_walk walk = setting_walk(&edit->was, &edit->now); setting_walk_on(&walk);)
        if (!walk.counts[0]) has_memory &= settings_note_proposal(settings, item, walk.name, edit->read_ms);
    if (!settings_find(settings, item).life) {
        buffer_append(&was, edit->was_text.ptr, edit->was_text.len);
        has_memory &= settings_put(settings, item, &was);
    }
    return has_memory ? EDIT_IS_WITHHELD : EDIT_LACKS_MEMORY;
}

void edits_preview_user(const struct settings *settings, struct slice name, struct buffer *out)
{
    struct reading reading;
    if (!find_withheld(settings, name, &reading)) return;
    const struct edit own = make_edit(settings, settings_user(name), &reading, false);
    const struct setting entry = settings_find(settings, settings_user(name));
    const struct setting history = settings_find_history(settings, settings_user(name));
    const struct edit edit = edit_choose_reading(&own, &entry, &history);
    edit_apply_to_user(&edit, &entry, &history, out);
}

bool edits_release_user(struct settings *settings, struct slice name)
{
    struct reading reading;
    if (!find_withheld(settings, name, &reading)) return true;
    const struct edit edit = make_edit(settings, settings_user(name), &reading, false);
    reading.flags |= READING_IS_DECIDED;
    return decide_user(settings, settings_user(name), &edit) != EDIT_LACKS_MEMORY &&
           reading_put(settings, settings_user(name), &reading);
}

/* ---- all edits ---- */

/* A directive is needed at once, as on Redis. The others wait at least until the start is over. */
static enum outcome decide(struct shard *shard, struct settings *settings, struct settings_item item,
                           struct reading *reading, enum contact contact, bool *stays_open)
{
    const struct edit edit = make_edit(settings, item, reading, contact == CONTACT_ALL);
    const bool is_always_shared = item.kind == SETTINGS_DIRECTIVE && settings_is_always_shared(item.name);
    const bool is_local = item.kind == SETTINGS_DIRECTIVE && !travels(settings, item, &edit);
    if (!is_local && versions_delay_edit(shard, settings, item, &edit, contact)) return EDIT_AWAITS_UPGRADE;
    if (item.kind == SETTINGS_DIRECTIVE && !is_always_shared) return decide_value(settings, item, &edit);
    if (contact == CONTACT_BEFORE_START) return EDIT_WAITS;
    if (is_always_shared) return decide_cluster_value(shard, settings, item, &edit);
    if (item.kind != SETTINGS_USER) return decide_value(settings, item, &edit);
    const bool may_revoke = reading->was.len || settings_find(settings, item).life;
    if (contact == CONTACT_NONE && may_revoke && !(reading->flags & READING_IS_DECIDED))
        return withhold(settings, item, &edit);
    reading->flags |= READING_IS_DECIDED;
    const enum outcome outcome = decide_user(settings, item, &edit);
    const struct setting history = settings_find_history(settings, item);
    if (outcome != EDIT_LACKS_MEMORY && edit_has_rival(&edit, &history)) *stays_open = true;
    const bool is_noted = !edit_is_repetition(&edit, &history) ||
                          settings_note_proposal(settings, item, HISTORY_REPETITION, edit.read_ms);
    return is_noted ? outcome : EDIT_LACKS_MEMORY;
}

static bool decide_all(struct shard *shard, struct settings *settings, enum contact contact)
{
    const bool is_final = contact == CONTACT_ALL;
    if (settings->withholds_users && contact > CONTACT_NONE) {
        settings->withholds_users = false;
        settings->users_id = 0; /* an edit that is ignored changes no entry */
    }
    bool has_edits = false;
    bool has_delayed_edits = false;
    bool has_memory = true;
    settings->has_waiting_edits = false;
    settings->has_reported_delays &= (contact == CONTACT_NONE) == (settings->decided_contact == CONTACT_NONE);
    /* A put replaces a record in its place. */
    for (size_t i = 0; settings->has_edits && i < settings->readings.live.count; i++) {
        const struct settings_item item = settings_item_of(settings->readings.live.entries[i]);
        struct reading reading;
        if (!reading_find(settings, item, &reading) || !(reading.flags & READING_IS_EDIT)) continue;
        const unsigned flags = reading.flags;
        bool stays_open = !is_final;
        const enum outcome outcome = decide(shard, settings, item, &reading, contact, &stays_open);
        if (outcome == EDIT_IS_IGNORED && !(flags & READING_IS_REPORTED)) report(settings, item, outcome);
        if (outcome == EDIT_IS_IGNORED) reading.flags |= READING_IS_REPORTED;
        if (!stays_open && outcome <= EDIT_IS_IGNORED)
            reading.flags = (reading.flags & ~(unsigned)READING_IS_EDIT) | READING_WAS_EDIT;
        const bool is_noted = reading.flags == flags || reading_put(settings, item, &reading);
        has_memory &= is_noted && outcome != EDIT_LACKS_MEMORY;
        has_edits |= reading.flags & READING_IS_EDIT || !is_noted;
        has_delayed_edits |= outcome == EDIT_AWAITS_UPGRADE;
        settings->has_waiting_edits |= outcome >= EDIT_WAITS || !is_noted;
    }
    settings->has_edits = has_edits;
    atomic_store(&settings->has_delayed_edits, has_delayed_edits);
    settings->has_reported_delays = contact != CONTACT_BEFORE_START;
    has_memory &= readings_share(settings);
    settings->decided_id = settings->entries.last_id;
    settings->decided_contact = contact;
    return has_memory;
}

/* E8. The factor and the patterns are left out: the member table and the home log merge those. */
bool edits_reopen(struct settings *settings, struct settings_item changed, const struct setting *own,
                  const struct setting *joined)
{
    struct settings_item item = changed;
    struct reading reading;
    if (changed.kind == SETTINGS_OF_USER) item.kind = SETTINGS_USER;
    if (changed.kind == SETTINGS_OF_DIRECTIVE && !settings_is_always_shared(item.name))
        item.kind = SETTINGS_DIRECTIVE;
    if (!reading_find(settings, item, &reading) || !(reading.flags & READING_WAS_EDIT)) return true;
    const bool is_history = item.kind != changed.kind;
    if (is_history && history_gains_before(own, joined, reading.edited_ms))
        reading.flags |= READING_AWAITS_ENTRY;
    else if (!is_history && reading.flags & READING_AWAITS_ENTRY)
        reading.flags &= ~(unsigned)READING_AWAITS_ENTRY;
    else
        return true;
    reading.flags |= READING_IS_EDIT;
    return reading_put(settings, item, &reading) && readings_share(settings);
}

bool edits_decide_directives(struct settings *settings)
{
    return decide_all(NULL, settings, CONTACT_BEFORE_START);
}

static enum contact find_contact(const struct shard *shard, const struct settings *settings)
{
    const struct cluster *cluster = shard_node(shard)->cluster;
    uint64_t midway = 0;
    uint64_t others = 0;
    const uint64_t heard = settings_heard_peers(shard, settings, &midway);
    for (unsigned node = 1; node < ORIGIN_NODES; node++) {
        /* Nodes without persistence may all have lost the member table, but they have stored the readings. */
        const struct settings_item readings = {SETTINGS_READINGS, {&(char){(char)node}, 1}};
        const bool is_recalled = !atomic_load(&cluster->is_stored) &&
                                 !atomic_load(&cluster->nodes[node].version) &&
                                 settings_table_find(&settings->entries, readings);
        if (node != settings->node && (cluster_has_member(cluster, node) || is_recalled))
            others |= node_id_bit(node);
    }
    const bool is_only_member = !others && peers_state(shard)->has_served;
    if (!heard) return is_only_member ? CONTACT_SOME : CONTACT_NONE;
    /* Before it serves it may not know all members. */
    if (!(others & ~heard)) return peers_state(shard)->has_served ? CONTACT_ALL : CONTACT_SOME;
    return settings->has_heard_running_peer ? CONTACT_SOME : CONTACT_NONE;
}

bool edits_decide(struct shard *shard, struct settings *settings)
{
    return decide_all(shard, settings, find_contact(shard, settings));
}

void edits_step(struct shard *shard, struct settings *settings, bool is_tick)
{
    uint64_t midway = 0;
    if (LIKELY(!settings->has_edits || (!is_tick && !settings->has_new_peer))) return;
    settings_heard_peers(shard, settings, &midway);
    if (midway || !settings->has_heard) return;
    if (settings->has_waiting_edits || settings->decided_id != settings->entries.last_id ||
        find_contact(shard, settings) != settings->decided_contact)
        edits_decide(shard, settings);
}
