/* The stored entries, and what a start makes of them. See settings.h.
 *
 *     settings   format u8 | { name | entry | started u64 | written u64 }* | CRC32C u32 of all that
 *
 * `started` is a digest of the configured value with which the node was last started. `written` is the same
 * for what its files have held since, by CONFIG REWRITE, ACL SAVE or ACL LOAD. They tell the next start
 * whether an operator has edited that value. The file is stored with or without persistence of the keys. */
#include "cluster/settings/internal.h"

#include <errno.h>
#include <stdio.h>

#include "base/crc.h"
#include "base/sha256.h"
#include "config/config_topology.h"

#define CREDENTIAL_LEN (1 + SHA256_HEX_LEN)
#define FORMAT         1
#define FILE_MAX       (1U << 30)
#define RETRY_US       1000000
#define PAUSE_PER_USE  10 /* many changes in a row spend at most a tenth of the time on storing */

struct stored_entry {
    struct slice name, bytes;
    uint64_t started, written;
};

/* ---- digests of configured values ---- */

static uint64_t digest_of(const struct configured *configured, char kind, struct slice name)
{
    uint64_t digest = 0;
    if (kind == SETTINGS_DIRECTIVE && config_is_shareable(name)) {
        struct config_text value;
        config_get_one(configured->config, name, &value);
        digest = crc32c(1, value.ptr, value.len) | (uint64_t)value.len << 32;
        config_text_free(&value);
    }
    const struct acl_user *user = kind == SETTINGS_USER ? acl_find(configured->acl, name) : NULL;
    if (user) {
        struct buffer text = {0};
        acl_user_describe(user, &text);
        digest = crc32c(1, text.begin, buffer_len(&text)) | (uint64_t)buffer_len(&text) << 32;
        buffer_free(&text);
    }
    return digest;
}

/* Options and variables override what has been written to a file. */
static bool is_from_file(const struct config *config, const char *directive)
{
    return config_author_of(config, directive) != CONFIG_BY_OPERATOR ||
           config_is_implied(config, config_slice(directive));
}

static bool is_edited(const struct settings *settings, const struct stored_entry *entry, bool is_in_file)
{
    const struct slice name = {entry->name.ptr + 1, entry->name.len - 1};
    const uint64_t digest = digest_of(&settings->started, entry->name.ptr[0], name);
    return digest != entry->written && (is_in_file || digest != entry->started);
}

static struct config *copy_config(const struct config *config)
{
    struct config *copy = malloc(sizeof *copy);
    if (copy) config_copy(copy, config);
    return copy;
}

static void free_config(struct config *config)
{
    if (config) config_free(config);
    free(config);
}

void settings_note_written(struct shard *shard, bool has_config, bool has_users)
{
    struct settings *settings = settings_of(shard);
    if (!settings || !settings->is_shared) return;
    if (has_config) free_config(atomic_exchange(&settings->new_config, copy_config(shard_config(shard))));
    if (has_users) acl_release(atomic_exchange(&settings->new_acl, acl_retain(shard_acl(shard))));
    if (shard_index(shard) == 0) settings_store(shard, settings, true);
}

static void take_written(struct settings *settings)
{
    struct config *config = atomic_exchange(&settings->new_config, NULL);
    struct acl *acl = atomic_exchange(&settings->new_acl, NULL);
    if (config) {
        free_config(settings->written.config);
        settings->written.config = config;
    }
    if (acl) {
        acl_release(settings->written.acl);
        settings->written.acl = acl;
    }
    settings->is_unstored |= config || acl;
}

/* ---- storing ---- */

void settings_set_path(struct settings *settings, const struct config *config)
{
    char path[LOG_PATH_MAX];
    snprintf(path, sizeof path, "%s/" LOG_FOLDER "/settings", config->dir.len ? config->dir.ptr : ".");
    settings->is_unstored |= strcmp(path, settings->path) != 0;
    memcpy(settings->path, path, sizeof path);
}

static int write_file(struct io *io, const struct settings *settings)
{
    struct buffer out = {0};
    char directory[LOG_PATH_MAX];
    write_byte(&out, FORMAT);
    for (size_t i = 0; i < settings->entries.live.count; i++) {
        const struct script_source *entry = settings->entries.live.entries[i];
        write_string(&out, entry->name);
        write_string(&out, entry->code);
        write_word(&out, digest_of(&settings->started, entry->name.ptr[0], settings_name(entry)));
        write_word(&out, digest_of(&settings->written, entry->name.ptr[0], settings_name(entry)));
    }
    const uint32_t sum = crc32c(0, out.begin, buffer_len(&out));
    buffer_append(&out, &sum, sizeof sum);
    memcpy(directory, settings->path, sizeof directory);
    *strrchr(directory, '/') = '\0';
    int error = out.failed ? -ENOMEM : io_dir_make(io, directory);
    if (!error) error = io_file_store_atomic(io, settings->path, out.begin, buffer_len(&out));
    buffer_free(&out);
    return error;
}

void settings_store(struct shard *shard, struct settings *settings, bool at_once)
{
    if (!settings->is_shared) return;
    take_written(settings);
    settings->is_unstored |= settings->stored_id != settings->entries.last_id;
    settings->stored_id = settings->entries.last_id;
    if (!settings->is_unstored || !settings->path[0] || !settings->entries.live.count) return;
    const int64_t began_us = io_monotonic_us(shard_io(shard));
    if (began_us < settings->stores_after_us && !at_once) return;
    const int error = write_file(shard_io(shard), settings);
    const int64_t now_us = io_monotonic_us(shard_io(shard));
    if (error && !settings->has_failed)
        settings_say(&shard_node(shard)->host, CONFIG_LOG_WARNING,
                     "Cannot store the shared users and settings in %.500s: %s. Until it can, this node "
                     "depends on its peers for them after a restart",
                     settings->path, strerror(-error));
    settings->is_unstored = settings->has_failed = error != 0;
    settings->stores_after_us = now_us + (error ? RETRY_US : PAUSE_PER_USE * (now_us - began_us));
}

/* ---- the start ---- */

static struct reader read_stored(const struct settings *settings)
{
    const size_t len = buffer_len(&settings->stored);
    return reader_of(len ? (struct slice){settings->stored.begin + 1, len - 1 - sizeof(uint32_t)}
                         : SLICE(""));
}

/* False: there is no more, or the reader has failed. */
static bool next_stored(struct reader *reader, struct stored_entry *entry)
{
    struct setting setting;
    if (!reader_has_more(reader)) return false;
    entry->name = read_string(reader);
    entry->bytes = read_string(reader);
    entry->started = read_word(reader);
    entry->written = read_word(reader);
    reader_require(reader, entry->name.len && entry->bytes.len && setting_read(entry->bytes, &setting));
    return !reader->failed;
}

/* NULL, or what is wrong. */
static const char *load(struct settings *settings, struct io *io)
{
    size_t len = 0;
    int error = 0;
    uint32_t sum = 0;
    char *bytes = io_file_load(io, settings->path, FILE_MAX, &len, &error);
    if (!bytes) return error == -ENOENT ? NULL : strerror(-error);
    if (len > sizeof sum) memcpy(&sum, bytes + len - sizeof sum, sizeof sum);
    const bool is_sound = len > sizeof sum && sum == crc32c(0, bytes, len - sizeof sum);
    const bool is_known = is_sound && bytes[0] == FORMAT;
    if (is_known) buffer_append(&settings->stored, bytes, len);
    free(bytes);
    if (!is_known) return is_sound ? "a newer version of weft has written it" : "the file is damaged";
    struct reader reader = read_stored(settings);
    bool has_memory = !settings->stored.failed;
    for (struct stored_entry entry; has_memory && next_stored(&reader, &entry);) {
        struct buffer copy = {0};
        buffer_append(&copy, entry.bytes.ptr, entry.bytes.len);
        has_memory = settings_put(settings, entry.name.ptr[0],
                                  (struct slice){entry.name.ptr + 1, entry.name.len - 1}, &copy);
    }
    return !has_memory ? strerror(ENOMEM) : reader.failed ? "the file is damaged" : NULL;
}

static void take_directive(const struct node_host *host, struct config *config, const char *name,
                           struct slice value)
{
    const struct slice words[] = {config_slice(name), value};
    char error[CONFIG_ERROR_MAX] = "";
    const char *culprit = name;
    struct config next;
    if (config_has_value(config, words[0], value)) return;
    config_copy(&next, config);
    if (!config_set(&next, words, ARRAY_LEN(words), 0, NULL, error) ||
        (host->prepare && !host->prepare(host->context, config, &next, &culprit, error))) {
        settings_say(host, CONFIG_LOG_WARNING,
                     "This node keeps its own %s, since it cannot take the cluster's: %s", name, error);
        config_free(&next);
        return;
    }
    settings_say(host, CONFIG_LOG_NOTICE, "The cluster's %s overrides the configured one", name);
    config_free(config);
    *config = next;
}

/* False: no memory. */
static bool start_directive(struct settings *settings, const struct node_host *host, struct io *io,
                            struct config *config, const struct stored_entry *entry)
{
    char name[64] = "";
    settings_append_name(name, sizeof name, (struct slice){entry->name.ptr + 1, entry->name.len - 1},
                         sizeof name);
    if (!config_is_shareable(config_slice(name))) return true;
    const struct setting known = settings_find(settings, SETTINGS_DIRECTIVE, config_slice(name));
    if (!is_edited(settings, entry, is_from_file(settings->started.config, name))) {
        take_directive(host, config, name, known.value);
        return true;
    }
    struct config_text value;
    struct buffer bytes = {0};
    config_get_one(config, config_slice(name), &value);
    setting_set_value(&known, config_text_slice(&value), io_realtime_us(io) / 1000, &bytes);
    config_text_free(&value);
    settings_say(host, CONFIG_LOG_NOTICE, "The configured %s has been edited, and becomes the cluster's",
                 name);
    return settings_put(settings, SETTINGS_DIRECTIVE, config_slice(name), &bytes);
}

struct settings *settings_open(const struct node_host *host, struct io *io, struct config *config,
                               char *error, size_t error_len)
{
    struct settings *settings = calloc(1, sizeof *settings);
    snprintf(error, error_len, "no memory for the shared settings");
    if (!settings) return NULL;
    settings->is_shared = config->cluster_shared_settings;
    settings->is_summary_stale = true;
    if (!settings->is_shared) return settings;
    if (host->log_start) settings_set_path(settings, config);
    const char *why = host->log_start ? load(settings, io) : NULL;
    if (why)
        snprintf(error, error_len,
                 "Cannot read the shared users and settings in %.300s: %s. Without that file the node starts "
                 "with its configured ones, and gets the cluster's from a peer",
                 settings->path, why);
    settings->started.config = copy_config(config);
    settings->written.config = copy_config(config);
    bool is_open = !why && settings->started.config && settings->written.config;
    struct reader reader = read_stored(settings);
    for (struct stored_entry entry; is_open && next_stored(&reader, &entry);)
        if (entry.name.ptr[0] == SETTINGS_DIRECTIVE)
            is_open = start_directive(settings, host, io, config, &entry);
    if (is_open && host->configured) host->configured(host->context, config);
    settings->directives_id = settings->entries.last_id;
    if (is_open) return settings;
    settings_close(settings);
    return NULL;
}

static struct slice name_password(const struct acl_user *user, uint32_t index, char room[CREDENTIAL_LEN])
{
    room[0] = '#';
    memcpy(room + 1, user->passwords.items[index].ptr, SHA256_HEX_LEN);
    return (struct slice){room, CREDENTIAL_LEN};
}

/* How the configured passwords stand in the entry. */
struct standing_of_passwords {
    uint32_t valid, revoked;
};

static struct standing_of_passwords judge_passwords(const struct setting *known, const struct acl_user *user)
{
    struct standing_of_passwords standing = {0};
    for (uint32_t i = 0; i < user->passwords.count; i++) {
        char credential[CREDENTIAL_LEN];
        const uint64_t count = setting_count(known, name_password(user, i, credential));
        standing.valid += count % 2;
        standing.revoked += count && count % 2 == 0;
    }
    return standing;
}

/* Gives `default` the configured passwords in place of its own, and changes nothing else. False: no
 * memory. */
static bool replace_passwords(struct shard *shard, struct settings *settings,
                              const struct acl_user *configured)
{
    const struct setting known = settings_find(settings, SETTINGS_USER, configured->name);
    struct buffer bytes = {0};
    bool is_understood = false;
    struct acl_user *user = setting_make_user(&known, configured->name, &is_understood);
    bool has_memory = user && acl_user_set_text(user, SLICE("resetpass"));
    for (uint32_t i = 0; has_memory && i < configured->passwords.count; i++) {
        char credential[CREDENTIAL_LEN];
        has_memory = acl_user_set_text(user, name_password(configured, i, credential));
    }
    if (has_memory && is_understood) {
        settings_say(&shard_node(shard)->host, CONFIG_LOG_NOTICE,
                     "The configured requirepass has been edited, and becomes the cluster's");
        setting_set_user(&known, NULL, user, io_realtime_us(shard_io(shard)) / 1000, &bytes);
        has_memory = settings_put(settings, SETTINGS_USER, configured->name, &bytes);
    }
    acl_user_release(user);
    return has_memory;
}

/* A file may be older than a revocation, whatever has been edited in it, so only a new requirepass counts.
 * One that is valid already is no news: an operator who rotates it has added it by ACL SETUSER, and will
 * remove the old one when no client needs it. False: no memory. */
static bool start_user(struct shard *shard, struct settings *settings, const struct stored_entry *entry)
{
    const struct slice name = {entry->name.ptr + 1, entry->name.len - 1};
    if (!is_edited(settings, entry, false)) return true;
    const struct setting known = settings_find(settings, SETTINGS_USER, name);
    const struct acl_user *user = acl_find(settings->started.acl, name);
    struct standing_of_passwords passwords = {0};
    if (slice_equal(name, SLICE("default")) && settings->started.config->requirepass.len &&
        user->passwords.count && setting_exists(&known)) {
        passwords = judge_passwords(&known, user);
        if (passwords.valid == user->passwords.count) return true;
        if (!passwords.valid && !passwords.revoked) return replace_passwords(shard, settings, user);
    }
    char shown[80] = "";
    settings_append_name(shown, sizeof shown, name, sizeof shown);
    settings_say(
        &shard_node(shard)->host, CONFIG_LOG_WARNING,
        "The edited configuration of the user '%s' is ignored, since %s. To change the user, run ACL "
        "SETUSER, DELUSER or LOAD",
        shown, passwords.revoked ? "it has a password that was revoked" : "the cluster has its own");
    return true;
}

bool settings_start_users(struct shard *shard)
{
    struct settings *settings = settings_of(shard);
    if (!settings || !settings->is_shared) return true;
    settings->started.acl = acl_retain(shard_node(shard)->acl);
    settings->written.acl = acl_retain(shard_node(shard)->acl);
    struct reader reader = read_stored(settings);
    bool has_memory = true;
    for (struct stored_entry entry; has_memory && next_stored(&reader, &entry);)
        if (entry.name.ptr[0] == SETTINGS_USER) has_memory = start_user(shard, settings, &entry);
    buffer_free(&settings->stored);
    return has_memory && settings_apply_users(shard, settings);
}

void settings_close(struct settings *settings)
{
    if (!settings) return;
    CHECK(!settings->errand);
    take_written(settings);
    free_config(settings->started.config);
    free_config(settings->written.config);
    acl_release(settings->started.acl);
    acl_release(settings->written.acl);
    for (unsigned node = 0; node < ORIGIN_NODES; node++) buffer_free(&settings->peers[node].summary);
    script_sources_free(&settings->entries);
    buffer_free(&settings->reborn);
    buffer_free(&settings->stored);
    buffer_free(&settings->summary);
    free(settings);
}
