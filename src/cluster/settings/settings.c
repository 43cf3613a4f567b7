/* The entries: local changes, those of peers, and putting them into force. See settings.h. */
#include "cluster/settings/internal.h"

#include <stdarg.h>
#include <stdio.h>

#include "script/source_record.h"
#include "shard/execute.h"

#define RETRY_US 1000

void settings_say(const struct node_host *host, enum config_log level, const char *format, ...)
{
    char line[1024];
    va_list args;
    va_start(args, format);
    vsnprintf(line, sizeof line, format, args);
    va_end(args);
    if (host->log) host->log(host->context, level, line);
}

void settings_append_name(char *text, size_t size, struct slice name, size_t most)
{
    size_t len = strlen(text);
    for (size_t i = 0; i < name.len && i < most && len + 1 < size; i++)
        text[len++] = (char)(name.ptr[i] >= ' ' && name.ptr[i] <= '~' ? name.ptr[i] : '?');
    text[len] = '\0';
}

/* ---- entries ---- */

/* NULL: no memory. */
static struct script_source *create_entry(char kind, struct slice name, struct slice bytes)
{
    struct buffer key = {0};
    write_byte(&key, (unsigned char)kind);
    buffer_append(&key, name.ptr, name.len);
    struct script_source *entry = key.failed ? NULL : script_source_create(buffer_contents(&key), bytes);
    buffer_free(&key);
    return entry;
}

/* A binary search, which needs no memory for the name with its kind. */
static const struct script_source *find_entry(const struct settings *settings, char kind, struct slice name)
{
    const struct source_table *table = &settings->entries.live;
    for (size_t at = 0, end = table->count; at < end;) {
        const size_t middle = at + (end - at) / 2;
        const struct script_source *entry = table->entries[middle];
        int order = (unsigned char)entry->name.ptr[0] - (unsigned char)kind;
        if (!order) order = slice_compare(settings_name(entry), name);
        if (!order) return entry;
        *(order < 0 ? &at : &end) = middle + (order < 0);
    }
    return NULL;
}

struct setting settings_find(const struct settings *settings, char kind, struct slice name)
{
    const struct script_source *entry = find_entry(settings, kind, name);
    struct setting setting;
    const bool is_read = setting_read(entry ? entry->code : SLICE(""), &setting);
    CHECK(is_read);
    return setting;
}

bool settings_put(struct settings *settings, char kind, struct slice name, struct buffer *bytes)
{
    const struct script_source *old = find_entry(settings, kind, name);
    const bool is_known = !bytes->failed && old && slice_equal(old->code, buffer_contents(bytes));
    struct script_source *entry =
        is_known || bytes->failed ? NULL : create_entry(kind, name, buffer_contents(bytes));
    buffer_free(bytes);
    if (!entry || !script_sources_put(&settings->entries, &entry, 1, false, 0)) {
        free(entry);
        return is_known;
    }
    settings->has_unsent = true;
    return true;
}

/* ---- putting entries into force ---- */

static bool is_reborn(const struct settings *settings, struct slice name)
{
    if (!buffer_len(&settings->reborn)) return false;
    for (struct reader names = reader_of(buffer_contents(&settings->reborn)); reader_has_more(&names);)
        if (slice_equal(read_string(&names), name)) return true;
    return false;
}

/* Takes the reference to `acl`. NULL: no memory. */
static struct acl *apply_user(const struct shard *shard, const struct settings *settings, struct acl *acl,
                              struct slice name)
{
    const struct setting setting = settings_find(settings, SETTINGS_USER, name);
    const struct acl_user *known = acl_find(acl, name);
    const bool is_default = slice_equal(name, SLICE("default"));
    bool is_understood = true;
    if (!setting_exists(&setting) && (!known || is_default)) return acl;
    struct acl_user *user =
        setting_exists(&setting) ? setting_make_user(&setting, name, &is_understood) : NULL;
    if (user && known && (is_default || !is_reborn(settings, name))) user->born = known->born;
    struct acl *next = user ? acl_with(acl, user) : setting_exists(&setting) ? NULL : acl_without(acl, name);
    if (!next) acl_user_release(user);
    acl_release(acl);
    if (is_understood) return next;
    char shown[80] = "";
    settings_append_name(shown, sizeof shown, name, sizeof shown);
    settings_say(&shard_node(shard)->host, CONFIG_LOG_WARNING,
                 "The user '%s' has no permissions on this node, which cannot read the rules that another "
                 "member has set. Upgrade this node",
                 shown);
    return next;
}

bool settings_apply_users(struct shard *shard, struct settings *settings)
{
    if (LIKELY(settings->users_id == settings->entries.last_id)) return true;
    struct acl *acl = acl_retain(shard_node(shard)->acl);
    for (const struct script_source *entry = script_sources_after(&settings->entries, settings->users_id);
         entry && acl; entry = entry->newer)
        if (entry->name.ptr[0] == SETTINGS_USER) acl = apply_user(shard, settings, acl, settings_name(entry));
    if (!acl) return false;
    if (acl == shard_node(shard)->acl)
        acl_release(acl);
    else
        users_publish(shard, acl);
    settings->users_id = settings->entries.last_id;
    buffer_free(&settings->reborn);
    return true;
}

/* False: it waits for other shards. */
static bool run_errand(struct shard *shard, struct settings *settings)
{
    const struct slice name = settings_name(settings->errand_entry);
    const struct slice argv[] = {SLICE("CONFIG"), SLICE("SET"), name, settings->errand_entry->code};
    const struct reply *out = &settings->errand->out;
    if (!scatter_run_unattended(shard, settings->errand, argv, ARRAY_LEN(argv))) return false;
    if (out->errors && reply_len(out) > 3)
        settings_say(&shard_node(shard)->host, CONFIG_LOG_WARNING,
                     "This node keeps its own %.*s, since it cannot take the cluster's: %.*s", (int)name.len,
                     name.ptr, (int)reply_len(out) - 3, out->begin + 1);
    else
        settings_say(&shard_node(shard)->host, CONFIG_LOG_NOTICE, "Another member has changed %.*s",
                     (int)name.len, name.ptr);
    session_destroy(settings->errand);
    free(settings->errand_entry);
    settings->errand = NULL;
    return true;
}

/* False: no memory. */
static bool begin_errand(struct shard *shard, struct settings *settings, struct slice name)
{
    const struct slice value = settings_find(settings, SETTINGS_DIRECTIVE, name).value;
    if (!config_is_shareable(name) || config_has_value(shard_config(shard), name, value)) return true;
    settings->errand_entry = create_entry(SETTINGS_DIRECTIVE, name, value);
    settings->errand = settings->errand_entry ? session_create(shard, 0, shard_monotonic_us(shard)) : NULL;
    if (!settings->errand) free(settings->errand_entry);
    return settings->errand != NULL;
}

static void apply_directives(struct shard *shard, struct settings *settings)
{
    while (!settings->errand || run_errand(shard, settings)) {
        const struct script_source *entry = script_sources_after(&settings->entries, settings->directives_id);
        while (entry && entry->name.ptr[0] != SETTINGS_DIRECTIVE) entry = entry->newer;
        if (!entry || atomic_load(&shard_node(shard)->stop)) {
            settings->directives_id = settings->entries.last_id;
            return;
        }
        if (!begin_errand(shard, settings, settings_name(entry))) return;
        settings->directives_id = entry->id;
    }
}

/* ---- changes by clients ---- */

static struct settings *sharing(const struct shard *shard)
{
    struct settings *settings = settings_of(shard);
    CHECK(shard_index(shard) == 0);
    return settings && settings->is_shared ? settings : NULL;
}

bool settings_has_user(const struct shard *shard, struct slice name)
{
    const struct settings *settings = sharing(shard);
    return settings && find_entry(settings, SETTINGS_USER, name);
}

static void warn_of_memory(const struct shard *shard)
{
    settings_say(&shard_node(shard)->host, CONFIG_LOG_WARNING,
                 "Out of memory: a change of users or settings holds only on this node. Repeat it");
}

void settings_note_user(struct shard *shard, const struct acl *before, struct slice name)
{
    struct settings *settings = sharing(shard);
    if (!settings) return;
    const struct setting old = settings_find(settings, SETTINGS_USER, name);
    const bool is_current = settings->users_id == settings->entries.last_id;
    struct buffer bytes = {0};
    setting_set_user(&old, acl_find(before, name), acl_find(shard_node(shard)->acl, name),
                     shard_now_us(shard) / 1000, &bytes);
    if (!settings_put(settings, SETTINGS_USER, name, &bytes)) warn_of_memory(shard);
    if (is_current) settings->users_id = settings->entries.last_id;
}

static bool are_alike(const struct acl_user *a, const struct acl_user *b)
{
    struct buffer texts[2] = {0};
    if (!a || !b) return false;
    acl_user_describe(a, &texts[0]);
    acl_user_describe(b, &texts[1]);
    const bool is_equal = !texts[0].failed && !texts[1].failed &&
                          slice_equal(buffer_contents(&texts[0]), buffer_contents(&texts[1]));
    buffer_free(&texts[0]);
    buffer_free(&texts[1]);
    return is_equal;
}

void settings_note_acl_load(struct shard *shard, const struct acl *before)
{
    const struct acl *after = shard_node(shard)->acl;
    if (!sharing(shard)) return;
    for (uint32_t i = 0; i < before->count; i++)
        if (!acl_find(after, acl_at(before, i)->name))
            settings_note_user(shard, before, acl_at(before, i)->name);
    for (uint32_t i = 0; i < after->count; i++) {
        const struct acl_user *user = acl_at(after, i);
        if (!are_alike(user, acl_find(before, user->name))) settings_note_user(shard, before, user->name);
    }
    settings_note_written(shard, false, true);
}

void settings_note_config(struct shard *shard, const struct config_update *update, const struct config *old)
{
    struct settings *settings = sharing(shard);
    const char *name;
    for (size_t at = 0; settings && (name = config_next_shareable(&at, true));) {
        if (!config_update_sets(update, old, config_slice(name))) continue;
        const struct setting known = settings_find(settings, SETTINGS_DIRECTIVE, config_slice(name));
        struct config_text value;
        struct buffer bytes = {0};
        config_get_one(shard_config(shard), config_slice(name), &value);
        setting_set_value(&known, config_text_slice(&value), shard_now_us(shard) / 1000, &bytes);
        if (!settings_put(settings, SETTINGS_DIRECTIVE, config_slice(name), &bytes)) warn_of_memory(shard);
        config_text_free(&value);
    }
}

void settings_commit(struct shard *shard)
{
    if (sharing(shard)) settings_store(shard, settings_of(shard), false);
}

/* ---- peers ---- */

/* False: it is malformed, or memory is short. Entries of other kinds are a later version's. */
static bool join_entry(struct settings *settings, const struct script_source *entry)
{
    struct setting theirs;
    struct buffer bytes = {0};
    if (entry->is_tombstone || !setting_read(entry->code, &theirs) || !theirs.life) return false;
    const char kind = entry->name.ptr[0];
    const struct setting own = settings_find(settings, kind, settings_name(entry));
    /* Its clients must go, although this node has missed the deletion. */
    if (kind == SETTINGS_USER && setting_exists(&theirs) && theirs.life > own.life && theirs.life > 1 &&
        (!own.life || setting_exists(&own)))
        write_string(&settings->reborn, settings_name(entry));
    setting_join(&own, &theirs, &bytes);
    bytes.failed |= settings->reborn.failed;
    settings->reborn.failed = false;
    return settings_put(settings, kind, settings_name(entry), &bytes);
}

static void read_message(void *context, const struct transit_batch *batch, struct reader *body)
{
    struct settings *settings = context;
    struct slice rest = read_rest(body);
    if (transit_batch_lane(batch) == LANE_SUMMARY) {
        buffer_clear(&settings->peers[batch->node].summary);
        buffer_append(&settings->peers[batch->node].summary, rest.ptr, rest.len);
        settings->compares = true;
    }
    while (transit_batch_lane(batch) == LANE_ENTRIES && settings->is_shared && rest.len && !body->failed) {
        struct script_source entry;
        const size_t len = source_record_decode((const uint8_t *)rest.ptr, rest.len, &entry);
        reader_require(body, len && join_entry(settings, &entry));
        rest = (struct slice){rest.ptr + len, rest.len - len};
    }
}

/* False: no memory. */
static bool send_summary(struct shard *shard, const struct settings *settings, unsigned node, uint64_t link)
{
    struct buffer message = {0};
    const size_t begun = link_message_begin(&message, LINK_SETTINGS);
    write_byte(&message, LANE_SUMMARY);
    buffer_append(&message, settings->summary.begin, buffer_len(&settings->summary));
    link_message_end(&message, begun);
    peers_state(shard)->lane->wakes = true;
    return transit_send(&shard_node(shard)->cluster->transit, node, link, &message);
}

static void send_all(struct shard *shard, struct settings *settings)
{
    const struct transit *transit = &shard_node(shard)->cluster->transit;
    const uint32_t new_links = atomic_load(&transit->sources.new_links);
    if (LIKELY(!settings->has_unsent && new_links == settings->served_links)) return;
    settings->served_links = new_links;
    settings->has_unsent = false;
    for (unsigned node = 1; node < ORIGIN_NODES; node++) {
        struct settings_peer *peer = &settings->peers[node];
        const struct sources_route route = {node, atomic_load(&transit->links[node]), LINK_SETTINGS,
                                            LANE_ENTRIES};
        if (peer->link != route.link) peer->sent_id = peer->sent_summary = 0;
        peer->link = route.link;
        if (!route.link) continue;
        if (peers_send_sources(shard, &route, &settings->entries, &peer->sent_id) &&
            (peer->sent_summary == settings->summary_version ||
             send_summary(shard, settings, node, route.link)))
            peer->sent_summary = settings->summary_version;
        else
            settings->has_unsent = true;
    }
}

/* ---- the service ---- */

static void start(struct shard *shard)
{
    service_set_active(shard, &settings_service, settings_of(shard) && shard_index(shard) == 0);
}

static void configure(struct shard *shard)
{
    struct settings *settings = settings_of(shard);
    if (!settings || shard_index(shard) != 0) return;
    settings->is_summary_stale = true;
    if (settings->path[0]) settings_set_path(settings, shard_config(shard));
}

static void before_commands(struct shard *shard)
{
    struct settings *settings = settings_of(shard);
    struct transit *transit = &shard_node(shard)->cluster->transit;
    transit_read_mail(transit, &transit->settings, read_message, settings);
    settings_apply_users(shard, settings);
}

static void before_replies(struct shard *shard)
{
    struct settings *settings = settings_of(shard);
    if (UNLIKELY(settings->errand || settings->directives_id != settings->entries.last_id))
        apply_directives(shard, settings);
    send_all(shard, settings);
}

static void tick(struct shard *shard)
{
    struct settings *settings = settings_of(shard);
    settings_store(shard, settings, false);
    drift_step(shard, settings);
    send_all(shard, settings);
}

static void end(struct shard *shard)
{
    struct settings *settings = settings_of(shard);
    const bool stops = atomic_load_explicit(&shard_node(shard)->stop, memory_order_relaxed);
    if (UNLIKELY(stops || settings->stored_id != settings->entries.last_id))
        settings_store(shard, settings, stops && !settings->has_failed);
}

static int64_t due_us(const struct shard *shard)
{
    const struct settings *settings = settings_of(shard);
    return settings->has_unsent || settings->errand ? shard_monotonic_us(shard) + RETRY_US : INT64_MAX;
}

static bool delays_stop(const struct shard *shard)
{
    return shard_index(shard) == 0 && settings_of(shard) && settings_of(shard)->errand;
}

const struct service settings_service = {
    .start = start,
    .configure = configure,
    .delays_stop = delays_stop,
    .due_us = due_us,
    .before_commands = before_commands,
    .before_replies = before_replies,
    .tick = tick,
    .end = end,
};
