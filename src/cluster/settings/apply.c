/* Putting the entries into force on this node. See settings.h. */
#include "cluster/settings/internal.h"

#include <stdlib.h>

#include "shard/execute.h"

/* ---- users ---- */

static bool is_reborn(const struct settings *settings, struct slice name)
{
    if (!buffer_len(&settings->reborn)) return false;
    for (struct reader names = reader_of(buffer_contents(&settings->reborn)); reader_has_more(&names);)
        if (slice_equal(read_string(&names), name)) return true;
    return false;
}

static bool has_digest(const struct acl_user *user, struct slice digest)
{
    for (uint32_t i = 0; i < user->passwords.count; i++)
        if (slice_equal(user->passwords.items[i], digest)) return true;
    return false;
}

/* May a client have logged in as `known` in a way that `next` no longer allows? */
static bool loses_a_login(const struct acl_user *known, const struct acl_user *next)
{
    if (!known->is_on) return false;
    if (!next->is_on) return true;
    if (next->needs_no_password) return false;
    for (uint32_t i = 0; i < known->passwords.count; i++)
        if (!has_digest(next, known->passwords.items[i])) return true;
    return known->needs_no_password;
}

/* Until its edit is decided, a starting node also takes the passwords that its files have now. False: no
 * memory. */
static bool add_edited_passwords(const struct settings *settings, struct acl_user *user)
{
    struct reading reading;
    struct setting was;
    struct setting now;
    if (!reading_find(settings, settings_user(user->name), &reading) || !(reading.flags & READING_IS_EDIT) ||
        user->needs_no_password || !setting_read(reading.was, &was) || !setting_read(reading.now, &now))
        return true;
    for (struct credential_walk walk = setting_walk(&was, &now); setting_walk_on(&walk);)
        if (!walk.counts[0] && walk.name.ptr[0] == '#' &&
            acl_user_set(user, walk.name, false) == ACL_RULE_NO_MEMORY)
            return false;
    return true;
}

/* NULL: no memory. A user that is born anew loses its clients. */
static struct acl_user *make_user(const struct settings *settings, const struct setting *setting,
                                  struct slice name, const struct acl_user *known)
{
    bool is_understood = true;
    struct acl_user *user = setting_make_user(setting, name, &is_understood);
    if (!user || (!settings->has_decided_users && !add_edited_passwords(settings, user))) {
        acl_user_release(user);
        return NULL;
    }
    bool keeps_clients = known && (slice_equal(name, SLICE("default")) || !is_reborn(settings, name));
    /* Until now, the node has admitted clients by what it knew of the user, which was outdated or nothing. */
    const bool corrects =
        !atomic_load(&settings->is_ready) || !settings_find(settings, settings_user(name)).life;
    if (keeps_clients && corrects) keeps_clients = !loses_a_login(known, user);
    if (keeps_clients) user->born = known->born;
    if (is_understood) return user;
    char shown[80] = "";
    settings_append_name(shown, sizeof shown, name, sizeof shown);
    settings_say(
        settings, CONFIG_LOG_WARNING,
        "Another member has given the user '%s' rules that this release does not understand. Rules for "
        "unknown commands and categories are skipped; with any other, the user has no permissions on "
        "this node. Upgrade this node",
        shown);
    return user;
}

/* These take the reference to `acl`. NULL: no memory. */
static struct acl *replace_user(const struct settings *settings, struct acl *acl, struct slice name,
                                struct setting setting)
{
    const struct acl_user *known = acl_find(acl, name);
    if (!setting_exists(&setting) && (!known || known == acl_default(acl))) return acl;
    struct acl_user *user = setting_exists(&setting) ? make_user(settings, &setting, name, known) : NULL;
    struct acl *next = user ? acl_with(acl, user) : setting_exists(&setting) ? NULL : acl_without(acl, name);
    if (!next) acl_user_release(user);
    acl_release(acl);
    return next;
}

static struct acl *apply_user(const struct settings *settings, struct acl *acl, struct slice name)
{
    struct setting setting = settings_find(settings, settings_user(name));
    struct buffer edited = {0};
    edits_preview_user(settings, name, &edited);
    const bool has_memory =
        !edited.failed && (!buffer_len(&edited) || setting_read(buffer_contents(&edited), &setting));
    if (!has_memory) acl_release(acl);
    struct acl *next = has_memory ? replace_user(settings, acl, name, setting) : NULL;
    buffer_free(&edited);
    return next;
}

/* The users whose lines are missing, unless they have entries. */
static struct acl *apply_kept_users(const struct settings *settings, struct acl *acl)
{
    for (size_t i = 0; acl && i < settings->readings.live.count; i++) {
        const struct settings_item item = settings_item_of(settings->readings.live.entries[i]);
        struct reading reading;
        struct setting user;
        if (item.kind == SETTINGS_USER && reading_find(settings, item, &reading) &&
            reading.flags & READING_IS_KEPT && !settings_find(settings, item).life &&
            setting_read(reading.now, &user))
            acl = replace_user(settings, acl, item.name, user);
    }
    return acl;
}

/* An ACL LOAD gives all users of its file an entry, so it has removed those that only this node has
 * configured. False: no memory. */
static bool follow_load(struct shard *shard, struct settings *settings, const struct acl *acl)
{
    const struct script_source *load =
        settings_table_find(&settings->entries, settings_nameless(SETTINGS_ACL_LOAD));
    uint64_t midway = 0;
    if (LIKELY(!load || load->id == settings->load_id) || !settings->has_decided_users) return true;
    settings_heard_peers(shard, settings, &midway);
    if (midway) return true;
    const uint64_t loaded_ms = settings_find(settings, settings_item_of(load)).changed_ms;
    for (uint32_t i = 0; i < acl->count && loaded_ms > settings->last_users_ms; i++) {
        const struct acl_user *user = acl_at(acl, i);
        if (user != acl_default(acl) && !settings_has_user(shard, user->name) &&
            !settings_put_user(shard, user->name, user, NULL, (int64_t)loaded_ms))
            return false;
    }
    settings->load_id = load->id;
    return true;
}

bool settings_apply_users(struct shard *shard, struct settings *settings)
{
    if (LIKELY(settings->users_id == settings->entries.last_id && !settings->has_new_peer &&
               !settings->has_kept_users) ||
        !settings->is_shared)
        return true;
    if (!readings_inherit_default(settings, settings_known_peers(shard))) return false;
    struct acl *acl = acl_retain(shard_node(shard)->acl);
    if (settings->has_kept_users) acl = apply_kept_users(settings, acl);
    if (!acl || !follow_load(shard, settings, acl)) {
        acl_release(acl);
        return false;
    }
    for (const struct script_source *entry = script_sources_after(&settings->entries, settings->users_id);
         entry && acl; entry = entry->newer)
        if (settings_item_of(entry).kind == SETTINGS_USER)
            acl = apply_user(settings, acl, settings_item_of(entry).name);
    if (!acl) return false;
    if (acl == shard_node(shard)->acl)
        acl_release(acl);
    else
        users_publish(shard, acl);
    settings->users_id = settings->entries.last_id;
    settings->has_kept_users = false;
    buffer_free(&settings->reborn);
    return true;
}

/* ---- directives ---- */

/* The directives whose entries differ from the node's values. They are set together. If the node refuses
 * that, those of each command are set together, so that one command does not block the others. */
struct directive_changes {
    size_t count;
    size_t at, end; /* those that are being set */
    struct directive_change {
        const char *name;
        struct config_text value;
        uint64_t changed_ms;
    } items[CONFIG_ROWS_MAX];
    struct slice argv[2 + 2 * CONFIG_ROWS_MAX]; /* the CONFIG SET for them */
    struct session *session;                    /* runs that; or NULL */
};

static bool is_new(const struct settings *settings, enum settings_kind kind, const char *name)
{
    const struct script_source *entry =
        settings_table_find(&settings->entries, (struct settings_item){kind, config_slice(name)});
    return entry && entry->id > settings->directives_id;
}

static int by_time(const void *first, const void *second)
{
    const struct directive_change *a = first;
    const struct directive_change *b = second;
    if (a->changed_ms != b->changed_ms) return a->changed_ms < b->changed_ms ? -1 : 1;
    return strcmp(a->name, b->name);
}

/* NULL: no memory. */
static struct directive_changes *collect_changes(struct settings *settings, const struct config *config)
{
    struct directive_changes *changes = calloc(1, sizeof *changes);
    struct config files;
    const char *name;
    if (!changes) return NULL;
    readings_copy_config(settings, &files);
    for (size_t at = 0; (name = settings_next_directive(settings, &at));) {
        if (settings_is_always_shared(config_slice(name))) continue;
        if (!is_new(settings, SETTINGS_DIRECTIVE, name) && !is_new(settings, SETTINGS_RESET, name)) continue;
        const struct setting entry = settings_find_directive(settings, config_slice(name));
        struct directive_change *change = &changes->items[changes->count];
        *change = (struct directive_change){.name = name, .changed_ms = entry.changed_ms};
        config_get_one(&files, config_slice(name), &change->value);
        if (entry.life) config_text_set(&change->value, entry.value);
        if (config_has_value(config, config_slice(name), config_text_slice(&change->value)))
            config_text_free(&change->value);
        else
            changes->count++;
    }
    config_free(&files);
    qsort(changes->items, changes->count, sizeof changes->items[0], by_time);
    changes->end = changes->count;
    settings->directives_id = settings->entries.last_id;
    settings->has_new_directives = false;
    return changes;
}

static void free_changes(struct directive_changes *changes)
{
    for (size_t i = 0; i < changes->count; i++) config_text_free(&changes->items[i].value);
    free(changes);
}

/* Returns the number of words. */
static size_t write_command(struct directive_changes *changes)
{
    size_t count = 0;
    changes->argv[count++] = SLICE("CONFIG");
    changes->argv[count++] = SLICE("SET");
    for (size_t i = changes->at; i < changes->end; i++) {
        changes->argv[count++] = config_slice(changes->items[i].name);
        changes->argv[count++] = config_text_slice(&changes->items[i].value);
    }
    return count;
}

/* `error` is empty if the node has taken them. */
static void advance(const struct settings *settings, struct directive_changes *changes, struct slice error,
                    bool is_start)
{
    const struct directive_change *items = changes->items;
    const bool splits = error.len && items[changes->at].changed_ms != items[changes->end - 1].changed_ms;
    for (; !splits && changes->at < changes->end; changes->at++) {
        const char *name = items[changes->at].name;
        if (error.len)
            settings_say(settings, CONFIG_LOG_WARNING,
                         "This node keeps its own %s, since it cannot take the cluster's: %.*s", name,
                         (int)error.len, error.ptr);
        else if (is_start)
            settings_say(settings, CONFIG_LOG_NOTICE, "The cluster's %s overrides the configured one", name);
        else
            settings_say(settings, CONFIG_LOG_NOTICE, "Another member has changed %s", name);
    }
    changes->end = changes->at;
    while (changes->end < changes->count && items[changes->end].changed_ms == items[changes->at].changed_ms)
        changes->end++;
}

bool settings_apply_at_start(struct settings *settings, struct config *config)
{
    const struct node_host *host = &settings->host;
    struct directive_changes *changes = collect_changes(settings, config);
    if (!changes) return false;
    while (changes->at < changes->count) {
        char error[CONFIG_ERROR_MAX] = "";
        const char *culprit = "";
        struct config next;
        config_copy(&next, config);
        const bool is_set =
            config_set(&next, changes->argv + 2, write_command(changes) - 2, 0, NULL, error) &&
            (!host->prepare || host->prepare(host->context, config, &next, &culprit, error));
        config_free(is_set ? config : &next);
        if (is_set) *config = next;
        advance(settings, changes, is_set ? SLICE("") : config_slice(error), true);
    }
    free_changes(changes);
    return true;
}

/* False: it waits for other shards, or for memory. */
static bool run_command(struct shard *shard, struct settings *settings, struct directive_changes *changes)
{
    if (!changes->session) changes->session = session_create(shard, 0, shard_monotonic_us(shard));
    if (!changes->session ||
        !scatter_run_unattended(shard, changes->session, changes->argv, (int)write_command(changes)))
        return false;
    const struct reply *out = &changes->session->out;
    const bool has_error = out->errors && reply_len(out) > 3;
    advance(settings, changes, has_error ? (struct slice){out->begin + 1, reply_len(out) - 3} : SLICE(""),
            false);
    session_destroy(changes->session);
    changes->session = NULL;
    return true;
}

void settings_apply_directives(struct shard *shard, struct settings *settings)
{
    const bool stops = atomic_load(&shard_node(shard)->stop);
    uint64_t midway = 0;
    /* A peer's entries may come in several messages, and a command's directives must not be parted. */
    settings_heard_peers(shard, settings, &midway);
    if (!settings->changes && !stops && !midway && settings->has_heard)
        settings->changes = collect_changes(settings, shard_config(shard));
    struct directive_changes *changes = settings->changes;
    if (!changes) return;
    while (changes->at < changes->count && (changes->session || !stops))
        if (!run_command(shard, settings, changes)) return;
    free_changes(changes);
    settings->changes = NULL;
}
