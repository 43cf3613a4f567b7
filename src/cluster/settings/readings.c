/* What this node's files said when it last read or wrote them, and which of that is an edit. See settings.h.
 *
 *     readings   { name, with the letter of its kind | reading }*
 *     reading    flags | read ms | now | [ since ms | edited ms | was ]
 *
 * The user without a name stands for all that the files do not have. The readings are the value of an entry,
 * so a node that has lost its disk gets them back from a peer.
 *
 * A missing line reads as it did the last time, so it is no edit. That holds for a directive, for the user
 * `default`, and for all users of a missing or empty ACL file. The readings of `topology` and `requirepass`
 * only serve to tell what is missing. Tests: test/unit/cluster/settings_readings_test.c. */
#include "cluster/settings/internal.h"

#include "base/mutant.h"
#include "base/sha256.h"
#include "config/config_environment.h"
#include "persist/shard/persist.h"

static const struct settings_item other_users = {SETTINGS_USER, {"", 0}};

/* The flags that describe what was read, and not what has become of it. */
constexpr unsigned CONTENT_FLAGS = READING_IS_DEFAULT | READING_IS_REQUIREPASS | READING_HAS_ALL_CHANNELS |
                                   READING_IS_KEPT | READING_OVERRIDES_LINE;

/* ---- the table ---- */

static bool decode(struct slice bytes, struct reading *reading)
{
    struct reader reader = reader_of(bytes);
    *reading = (struct reading){.flags = (unsigned)read_varint(&reader), .was = SLICE("")};
    reading->read_ms = read_varint(&reader);
    reading->now = read_string(&reader);
    if (!(reading->flags & READING_HAS_EDIT)) return !reader.failed;
    reading->since_ms = read_varint(&reader);
    reading->edited_ms = read_varint(&reader);
    reading->was = read_string(&reader);
    return !reader.failed && reading->since_ms < reading->edited_ms;
}

bool reading_find(const struct settings *settings, struct settings_item item, struct reading *reading)
{
    const struct script_source *found = settings_table_find(&settings->readings, item);
    if (!found && item.kind == SETTINGS_USER) found = settings_table_find(&settings->readings, other_users);
    const bool is_read = !found || decode(found->code, reading);
    CHECK(is_read);
    return found != NULL;
}

bool reading_put(struct settings *settings, struct settings_item item, const struct reading *reading)
{
    struct buffer bytes = {0};
    write_varint(&bytes, reading->flags);
    write_varint(&bytes, reading->read_ms);
    write_string(&bytes, reading->now);
    if (reading->flags & READING_HAS_EDIT) {
        write_varint(&bytes, reading->since_ms);
        write_varint(&bytes, reading->edited_ms);
        write_string(&bytes, reading->was);
    }
    if (reading->flags & READING_IS_EDIT) settings->has_edits = true;
    settings->has_new_readings = true;
    return settings_table_put(&settings->readings, item, &bytes);
}

/* ---- as an entry ---- */

static bool is_sound(struct settings_item item, const struct reading *reading)
{
    struct setting user;
    return item.kind != SETTINGS_USER ||
           (setting_read(reading->now, &user) && setting_read(reading->was, &user));
}

/* Sharing may have been turned off since, or the node may have become a witness. */
static bool is_wanted(const struct settings *settings, struct settings_item item)
{
    if (item.kind == SETTINGS_USER || item.kind == SETTINGS_ACL_FILE) return settings->is_shared;
    if (slice_equal(item.name, SLICE("topology")) || slice_equal(item.name, SLICE("requirepass")))
        return true;
    const char *name;
    for (size_t at = 0; item.kind == SETTINGS_DIRECTIVE && (name = settings_next_directive(settings, &at));)
        if (slice_equal(item.name, config_slice(name))) return true;
    return false;
}

static struct setting find_shared(const struct settings *settings, unsigned node)
{
    return settings_find(settings, (struct settings_item){SETTINGS_READINGS, {&(char){(char)node}, 1}});
}

/* False: there is no more. */
static bool read_next(struct reader *reader, struct settings_item *item, struct reading *reading)
{
    while (reader_has_more(reader)) {
        const struct script_source record = {.name = read_string(reader)};
        if (!decode(read_string(reader), reading) || !record.name.len) return false;
        *item = settings_item_of(&record);
        if (is_sound(*item, reading)) return true;
    }
    return false;
}

static bool find_default_of(const struct settings *settings, unsigned node, struct reading *reading)
{
    struct settings_item item;
    for (struct reader reader = reader_of(find_shared(settings, node).value);
         read_next(&reader, &item, reading);)
        if (item.kind == SETTINGS_USER && slice_equal(item.name, SLICE("default"))) return true;
    return false;
}

bool readings_were_shared(const struct settings *settings)
{
    return find_default_of(settings, settings->node, &(struct reading){0});
}

bool readings_recall(struct settings *settings)
{
    const struct setting entry = find_shared(settings, settings->node);
    struct settings_item item;
    struct reading reading;
    if (!entry.life) return true;
    script_sources_free(&settings->readings);
    for (struct reader reader = reader_of(entry.value); read_next(&reader, &item, &reading);)
        if (is_wanted(settings, item) && !reading_put(settings, item, &reading)) return false;
    if (reading_find(settings, other_users, &reading)) settings->last_users_ms = reading.read_ms;
    settings->knows_last_start = true;
    return true;
}

bool readings_share(struct settings *settings)
{
    const char node = (char)settings->node;
    const struct settings_item own = {SETTINGS_READINGS, {&node, 1}};
    struct buffer all = {0};
    /* They must not replace those of the last start, which a peer may be about to send. */
    if (!settings->has_new_readings || !settings->knows_last_start) return true;
    for (size_t i = 0; i < settings->readings.live.count; i++) {
        const struct script_source *record = settings->readings.live.entries[i];
        const struct settings_item item = settings_item_of(record);
        struct reading reading = {0};
        reading_find(settings, item, &reading);
        const bool is_other_user = item.kind == SETTINGS_USER && item.name.len && !reading.now.len;
        if (is_other_user && !(reading.flags & READING_IS_EDIT)) continue;
        write_string(&all, record->name);
        write_string(&all, record->code);
    }
    /* A directory that was restored has an older entry than the peers. */
    uint64_t at_ms = settings_find(settings, own).changed_ms + 1;
    if (settings->started_ms > (int64_t)at_ms) at_ms = (uint64_t)settings->started_ms;
    settings->has_new_readings =
        all.failed || !settings_put_value(settings, own, buffer_contents(&all), at_ms);
    buffer_free(&all);
    return !settings->has_new_readings;
}

/* ---- a new reading ---- */

/* A default that a new release has changed is no edit. */
static bool are_same(const struct reading *a, const struct reading *b)
{
    return slice_equal(a->now, b->now) || a->flags & b->flags & READING_IS_DEFAULT;
}

/* For a line that is missing. `next` has what the configuration comes to without it. */
static struct reading keep_last(struct settings *settings, struct settings_item item, struct reading next)
{
    struct reading last;
    char name[80] = "";
    if (MUTANT(missing_line_is_an_edit)) return next;
    if (!reading_find(settings, item, &last) || are_same(&last, &next)) return next;
    settings_append_name(name, sizeof name, item.name, sizeof name);
    settings_say(
        settings, CONFIG_LOG_WARNING,
        "This node's configuration lacks the %s '%s'. That changes nothing in the cluster; an explicit "
        "value or a command does",
        item.kind == SETTINGS_USER ? "user" : "directive", name);
    settings->has_kept_users |= item.kind == SETTINGS_USER;
    return (struct reading){.flags = (last.flags & CONTENT_FLAGS) | READING_IS_KEPT, .now = last.now};
}

/* `next` has the new flags and value. An edit stays, as long as its value does. */
static bool note(struct settings *settings, struct settings_item item, struct reading next, bool may_be_edit,
                 int64_t now_ms)
{
    struct reading last = {.now = SLICE("")};
    const bool is_known = reading_find(settings, item, &last);
    const bool is_same = are_same(&last, &next);
    next.read_ms = settings_next_ms(settings, item, now_ms);
    /* The files were read at start-up, so commands since then are later and must win. If a known change is
     * dated in the future, a clock is wrong, and the reading is ordered after that change instead. */
    if (next.read_ms <= settings->recalled_ms + 1 && now_ms > 0) next.read_ms = (uint64_t)now_ms;
    if (next.read_ms <= last.read_ms) next.read_ms = last.read_ms + 1;
    if (is_same && last.flags & READING_HAS_EDIT) {
        /* The next edit is compared with these. */
        const unsigned renewed = CONTENT_FLAGS & ~(unsigned)READING_IS_REQUIREPASS;
        last.flags = (last.flags & ~renewed) | (next.flags & renewed);
        last.read_ms = next.read_ms;
        last.now = next.now;
        next = last;
        return reading_put(settings, item, &next);
    }
    /* A user's edit that has not reached the entry yet becomes part of this one. */
    const bool is_undecided =
        item.kind == SETTINGS_USER && last.flags & READING_IS_EDIT && !(last.flags & READING_IS_DECIDED);
    if (is_undecided) {
        last.now = last.was;
        last.read_ms = last.since_ms;
    }
    if (is_known && may_be_edit && (is_undecided ? !slice_equal(last.now, next.now) : !is_same)) {
        const bool ignores_channels = (last.flags ^ next.flags) & READING_HAS_ALL_CHANNELS;
        next.flags |= READING_IS_EDIT | (ignores_channels ? READING_IGNORES_CHANNELS : 0);
        next.since_ms = last.read_ms;
        next.edited_ms = next.read_ms;
        next.was = last.now;
    }
    /* The history has the edit that this reading takes back, and a peer must not apply that (E7). */
    const bool takes_back = is_undecided && !(next.flags & READING_IS_EDIT);
    if (takes_back && !settings_note_proposal(settings, item, next.now, next.read_ms)) return false;
    return reading_put(settings, item, &next);
}

void readings_copy_config(struct settings *settings, struct config *to)
{
    io_mutex_lock(&settings->files.lock);
    config_copy(to, &settings->files.config);
    io_mutex_unlock(&settings->files.lock);
}

/* Options, variables and the like override what has been written to the file. */
static bool is_from_file(const struct config *config, const char *name)
{
    return config_author_of(config, name) != CONFIG_BY_OPERATOR;
}

/* A replaced disk joins as a new node does. Without persistence, every restart would look like that. */
static bool takes_cluster_value(const struct settings *settings, const struct config *files, const char *name)
{
    return settings->recalled_ms && persist_is_on(files) && settings_is_always_shared(config_slice(name));
}

/* Naming another topology gives its defaults. After 0.5.0, which has not noted the last one, only those count
 * that the topology itself sets. */
static bool is_missing(const struct settings *settings, const struct config *files, const char *name)
{
    struct reading last;
    if (config_is_given(files, name)) return false;
    if (!config_is_given(files, "topology") || !config_depends_on_topology(name)) return true;
    if (!reading_find(settings, settings_directive("topology"), &last))
        return config_has_default(files, config_slice(name));
    return slice_equal(last.now, config_slice(config_get_word(files, SLICE("topology"))));
}

/* The values are those that were asked for, not what they come to on this machine. */
static bool note_directives(struct settings *settings, bool are_written, int64_t now_ms)
{
    struct config files;
    struct config asked;
    const char *name;
    readings_copy_config(settings, &files);
    bool has_memory = config_copy_asked(&asked, &files);
    for (size_t at = 0; has_memory && (name = settings_next_directive(settings, &at));) {
        struct config_text value;
        if (are_written && !is_from_file(&files, name)) continue;
        config_get_one(&asked, config_slice(name), &value);
        struct reading next = {.flags =
                                   config_has_default(&asked, config_slice(name)) ? READING_IS_DEFAULT : 0,
                               .now = config_text_slice(&value)};
        if (!are_written && is_missing(settings, &files, name))
            next = keep_last(settings, settings_directive(name), next);
        const bool may_be_edit = !are_written && config_author_of(&files, name) != CONFIG_BY_REWRITE &&
                                 !takes_cluster_value(settings, &files, name);
        has_memory = note(settings, settings_directive(name), next, may_be_edit, now_ms);
        config_text_free(&value);
    }
    const struct reading topology = {.now = config_slice(config_get_word(&files, SLICE("topology")))};
    if (has_memory && config_is_given(&files, "topology"))
        has_memory = reading_put(settings, settings_directive("topology"), &topology);
    config_free(&asked);
    config_free(&files);
    return has_memory;
}

bool readings_note_directives(struct settings *settings, int64_t now_ms)
{
    return note_directives(settings, false, now_ms);
}

/* ---- users ---- */

struct users_reading {
    const struct acl *users;
    const struct config *config;
    enum reading_source source;
    bool are_written;
    int64_t now_ms;
    bool lacks_file; /* the last start had an ACL file, and nothing has taken its place */
};

static bool has_only_requirepass(const struct acl_user *user, const struct config *config)
{
    return config->requirepass.len && user->passwords.count == 1 &&
           acl_user_has_password(user, config_text_slice(&config->requirepass));
}

/* Would a start not take this user from the file that has been written? */
static bool is_overridden(const struct config *config, struct slice name)
{
    if (slice_equal(name, SLICE("default")) && !is_from_file(config, "requirepass")) return true;
    for (const char *at = config->overriding_users.ptr; *at; at = strchr(at, '\n') + 1)
        if (slice_equal(name, (struct slice){at, strcspn(at, "\n")})) return true;
    return false;
}

/* Has a line for `default` gone, or its password, and does the rest say nothing new? `digest` is that of
 * requirepass, or empty. */
static bool lacks_default(const struct settings *settings, const struct acl *users, struct slice digest)
{
    const struct acl_user *user = acl_default(users);
    struct reading last;
    struct reading password;
    struct setting was;
    if (!reading_find(settings, settings_user(user->name), &last) || !setting_read(last.now, &was))
        return false;
    if (users->declares_default)
        return !digest.len && last.flags & READING_OVERRIDES_LINE && user->is_on && !user->passwords.count;
    return !digest.len || (reading_find(settings, settings_directive("requirepass"), &password) &&
                           slice_equal(password.now, digest) && !setting_count(&was, SLICE("nopass")));
}

/* Completes `next` for the user `default`. */
static bool read_default(struct settings *settings, const struct users_reading *reading, struct reading *next,
                         bool *may_be_edit)
{
    const struct config_text *password = &reading->config->requirepass;
    char hex[SHA256_HEX_LEN + 1];
    sha256_hex(password->ptr, password->len, hex);
    const struct slice digest = {hex, password->len ? SHA256_HEX_LEN : 0};
    if (has_only_requirepass(acl_default(reading->users), reading->config)) {
        next->flags |= READING_IS_REQUIREPASS;
        if (reading->users->declares_default &&
            config_is_from_variable(reading->config, SLICE("requirepass")))
            next->flags |= READING_OVERRIDES_LINE;
    }
    if (reading->are_written || !lacks_default(settings, reading->users, digest))
        return reading_put(settings, settings_directive("requirepass"), &(struct reading){.now = digest});
    /* If the cluster has dropped its password too, the return of the same line must count as an edit. */
    const struct setting entry = settings_find(settings, settings_user(SLICE("default")));
    if (setting_count_is_live(setting_count(&entry, SLICE("nopass"))) && !digest.len)
        *may_be_edit = false;
    else
        *next = keep_last(settings, settings_user(SLICE("default")), *next);
    return true;
}

static bool note_user(struct settings *settings, const struct users_reading *reading, struct slice name)
{
    const struct acl_user *user = acl_find(reading->users, name);
    const bool is_default = slice_equal(name, SLICE("default"));
    struct reading next = {0};
    struct buffer entry = {0};
    if (reading->are_written && is_overridden(reading->config, name)) return true;
    if (user) setting_set_user(&(struct setting){0}, NULL, user, 0, &entry);
    next.now = user ? buffer_contents(&entry) : SLICE("");
    if (reading->config->acl_pubsub_default == CONFIG_PUBSUB_ALLCHANNELS)
        next.flags |= READING_HAS_ALL_CHANNELS;
    if (!user && reading->lacks_file) next = keep_last(settings, settings_user(name), next);
    bool may_be_edit = reading->source == READ_AT_START || (reading->source == READ_BY_LOAD && !is_default);
    const bool has_memory = !entry.failed &&
                            (!is_default || read_default(settings, reading, &next, &may_be_edit)) &&
                            forgetting_note_named(settings, name) &&
                            note(settings, settings_user(name), next, may_be_edit, reading->now_ms);
    buffer_free(&entry);
    return has_memory;
}

/* No change that this node knows of may seem to follow this reading, whatever the clocks say. */
static int64_t find_time_of_others_ms(const struct settings *settings, int64_t now_ms)
{
    for (size_t i = 0; i < settings->entries.live.count; i++) {
        const struct settings_item item = settings_item_of(settings->entries.live.entries[i]);
        if (item.kind != SETTINGS_USER) continue;
        const int64_t newest_ms = (int64_t)settings_next_ms(settings, item, 0) - 1;
        if (newest_ms > now_ms) now_ms = newest_ms;
    }
    return now_ms;
}

static bool had_acl_file(const struct settings *settings)
{
    struct reading last;
    return reading_find(settings, settings_nameless(SETTINGS_ACL_FILE), &last) && last.now.len;
}

static bool note_users(struct settings *settings, const struct users_reading *reading, uint64_t text_sum)
{
    bool has_memory = true;
    /* Those that have gone from the files. A put replaces a record in its place. */
    for (size_t i = 0; has_memory && i < settings->readings.live.count; i++) {
        const struct settings_item item = settings_item_of(settings->readings.live.entries[i]);
        if (item.kind == SETTINGS_USER && item.name.len && !acl_find(reading->users, item.name))
            has_memory = note_user(settings, reading, item.name);
    }
    for (uint32_t i = 0; has_memory && i < reading->users->count; i++)
        has_memory = note_user(settings, reading, acl_at(reading->users, i)->name);
    if (has_memory && !reading->lacks_file && (text_sum || had_acl_file(settings))) {
        const struct reading next = {.now = {(const char *)&text_sum, text_sum ? sizeof text_sum : 0}};
        has_memory = note(settings, settings_nameless(SETTINGS_ACL_FILE), next,
                          text_sum && reading->source != READ_WITHOUT_EDITS, reading->now_ms);
    }
    return has_memory && note(settings, other_users, (struct reading){.now = SLICE("")}, false,
                              find_time_of_others_ms(settings, reading->now_ms));
}

bool readings_note_users(struct settings *settings, const struct acl *users, const struct config *config,
                         enum reading_source source, int64_t now_ms)
{
    const bool has_no_lines = config->aclfile.len ? users->is_blank : !config->users.len;
    const bool lacks_file = source == READ_AT_START && has_no_lines && had_acl_file(settings);
    const struct users_reading reading = {users, config, source, false, now_ms, lacks_file};
    return note_users(settings, &reading, config->aclfile.len ? users->text_sum : 0);
}

bool readings_inherit_default(struct settings *settings, uint64_t nodes)
{
    const struct settings_item item = settings_user(SLICE("default"));
    struct reading own;
    struct reading theirs;
    struct setting user;
    if (settings_find(settings, item).life || !reading_find(settings, item, &own) ||
        own.flags & READING_IS_KEPT || !setting_read(own.now, &user) ||
        !setting_count(&user, SLICE("nopass")))
        return true;
    for (; nodes; nodes &= nodes - 1) {
        if (!find_default_of(settings, (unsigned)__builtin_ctzll(nodes), &theirs)) continue;
        const struct slice text = theirs.flags & READING_IS_EDIT ? theirs.was : theirs.now;
        if (!text.len || slice_equal(text, own.now) ||
            (settings->started_users->declares_default && !(theirs.flags & READING_OVERRIDES_LINE)))
            continue;
        settings_say(settings, CONFIG_LOG_WARNING,
                     "This node's configuration has no password, so it takes the user 'default' from node %d",
                     __builtin_ctzll(nodes));
        own = (struct reading){(theirs.flags & CONTENT_FLAGS) | READING_IS_KEPT, own.read_ms, .now = text};
        settings->has_kept_users = true;
        return reading_put(settings, item, &own) && readings_share(settings);
    }
    return true;
}

/* ---- files that the node has written ---- */

static void hand_over(struct shard *shard, struct settings *settings)
{
    atomic_store(&settings->files.has_news, true);
    if (shard_index(shard) != 0) node_knock_at(shard_node(shard), 0);
}

/* With the lock. */
static void set_written_users(struct settings *settings, struct acl *users, uint64_t text_sum)
{
    if (!settings->is_shared) return;
    acl_release(settings->files.users);
    settings->files.users = acl_retain(users);
    settings->files.text_sum = text_sum;
}

void settings_note_rewrite(struct shard *shard, const struct config *written, struct acl *users)
{
    struct settings *settings = settings_of(shard);
    struct config_update update;
    const char *name;
    if (!settings) return;
    struct settings_files *files = &settings->files;
    io_mutex_lock(&files->lock);
    config_update_init(&update, written, NULL, 0, ++files->rewrites);
    for (size_t at = 0; (name = settings_next_directive(settings, &at));) {
        struct config_text value;
        config_get_one(written, config_slice(name), &value);
        /* An equal value may be derived, and the file then has what was asked for. */
        if (is_from_file(written, name) &&
            !config_has_value(&files->config, config_slice(name), config_text_slice(&value)))
            config_update_add(&update, config_slice(name));
        config_text_free(&value);
    }
    if (is_from_file(written, "requirepass")) config_update_add(&update, SLICE("requirepass"));
    config_follow(&files->config, &update);
    if (!written->aclfile.len) set_written_users(settings, users, 0);
    io_mutex_unlock(&files->lock);
    config_free(&update.values);
    hand_over(shard, settings);
}

void settings_note_saved_users(struct shard *shard, struct acl *users, uint64_t text_sum)
{
    struct settings *settings = settings_of(shard);
    if (!settings_are_shared(shard)) return;
    io_mutex_lock(&settings->files.lock);
    set_written_users(settings, users, text_sum);
    io_mutex_unlock(&settings->files.lock);
    hand_over(shard, settings);
}

/* Without memory the older readings stay. That is safe, as the cluster has had all that was written. */
void readings_take_written(struct settings *settings, int64_t now_ms)
{
    struct settings_files *files = &settings->files;
    if (LIKELY(!atomic_load(&files->has_news)) || !atomic_exchange(&files->has_news, false)) return;
    io_mutex_lock(&files->lock);
    struct acl *users = files->users;
    const uint64_t text_sum = files->text_sum;
    const bool is_rewritten = files->rewrites != settings->taken_rewrites;
    settings->taken_rewrites = files->rewrites;
    files->users = NULL;
    io_mutex_unlock(&files->lock);
    if (is_rewritten) note_directives(settings, true, now_ms);
    if (!users) return;
    struct config config;
    readings_copy_config(settings, &config);
    if (text_sum) settings_put_acl_file(settings, text_sum, now_ms);
    note_users(settings, &(struct users_reading){users, &config, READ_WITHOUT_EDITS, true, now_ms, false},
               text_sum);
    config_free(&config);
    acl_release(users);
}
