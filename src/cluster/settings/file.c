/* The stored entries. See settings.h.
 *
 *     settings   format u8 | { name | entry | started u64 | written u64 }* | CRC32C u32 of all that
 *
 * The two digests are 0 now. 0.3.0 had no readings, so releases up to 0.5.0 wrote those of the configured
 * value with which the node was last started, and of what its files had held since. A node that shares its
 * settings stores the file with or without persistence of the keys. */
#include "cluster/settings/internal.h"

#include <errno.h>
#include <stdio.h>

#include "base/crc.h"
#include "persist/shard/persist.h"

#define FORMAT        1
#define FILE_MAX      (1U << 30)
#define RETRY_US      1000000
#define PAUSE_PER_USE 10 /* unless a command waits, storing takes at most a tenth of the time */

struct stored_entry {
    struct settings_item item;
    struct slice bytes;
    uint64_t started, written;
};

/* ---- the digests ---- */

static uint64_t digest_text(struct slice text)
{
    return crc32c(1, text.ptr, text.len) | (uint64_t)text.len << 32;
}

static uint64_t digest_directive(const struct config *config, struct slice name)
{
    struct config_text value;
    if (!config_is_shareable(name)) return 0;
    config_get_one(config, name, &value);
    const uint64_t digest = digest_text(config_text_slice(&value));
    config_text_free(&value);
    return digest;
}

static uint64_t digest_user(const struct acl *users, struct slice name)
{
    const struct acl_user *user = acl_find(users, name);
    struct buffer text = {0};
    if (!user) return 0;
    acl_user_describe(user, &text);
    const uint64_t digest = digest_text(buffer_contents(&text));
    buffer_free(&text);
    return digest;
}

/* ---- storing ---- */

void settings_set_path(struct settings *settings, const struct config *config)
{
    char path[LOG_PATH_MAX] = "";
    if (settings->host.log_start && (settings->is_shared || persist_is_on(config)))
        snprintf(path, sizeof path, "%s/" LOG_FOLDER "/settings", config->dir.len ? config->dir.ptr : ".");
    settings->is_unstored |= strcmp(path, settings->path) != 0;
    memcpy(settings->path, path, sizeof path);
}

static void encode_entry(struct buffer *out, struct slice name, struct slice bytes)
{
    write_string(out, name);
    write_string(out, bytes);
    write_word(out, 0);
    write_word(out, 0);
}

static void encode_file(const struct settings *settings, struct buffer *out)
{
    const char forgotten[] = {SETTINGS_FORGOTTEN, (char)settings->node};
    write_byte(out, FORMAT);
    for (size_t i = 0; i < settings->entries.live.count; i++)
        encode_entry(out, settings->entries.live.entries[i]->name, settings->entries.live.entries[i]->code);
    if (buffer_len(&settings->forgotten))
        encode_entry(out, (struct slice){forgotten, sizeof forgotten}, buffer_contents(&settings->forgotten));
    const uint32_t sum = crc32c(0, out->begin, buffer_len(out));
    buffer_append(out, &sum, sizeof sum);
}

static int write_file(struct io *io, struct io_file_job *job)
{
    const struct settings_write *own = OWNER_OF(job, struct settings_write, write.job);
    char directory[LOG_PATH_MAX];
    memcpy(directory, own->path, sizeof directory);
    *strrchr(directory, '/') = '\0';
    const int error = own->file.failed ? -ENOMEM : io_dir_make(io, directory);
    return error ? error : io_file_store_atomic(io, own->path, own->file.begin, buffer_len(&own->file));
}

static bool needs_storing(const struct settings *settings)
{
    /* Without may_create_file: a node that waits beside an older release leaves its directory as it is. */
    return settings->is_unstored && settings->path[0] && settings->entries.live.count &&
           settings->may_create_file;
}

static void publish_pending(struct settings *settings)
{
    atomic_store(&settings->is_pending, needs_storing(settings) || settings->last.is_open ||
                                            settings->changes || settings->has_new_directives);
}

bool settings_are_pending(const struct shard *shard)
{
    return settings_of(shard) && atomic_load(&settings_of(shard)->is_pending);
}

static void end_write(struct shard *shard, struct settings *settings, int error)
{
    struct settings_write *last = &settings->last;
    const int64_t now_us = io_monotonic_us(shard_io(shard));
    if (error && !settings->error && settings->is_shared)
        settings_say(settings, CONFIG_LOG_WARNING,
                     "Cannot store the shared users and settings in %.500s: %s. Until it can, this node "
                     "depends on its peers for them after a restart",
                     last->path, strerror(-error));
    if (!error) obstacles_note_entries(shard, last->obstacle);
    settings->error = error;
    settings->is_unstored |= error != 0;
    const int64_t pause_us = PAUSE_PER_USE * (now_us - last->began_us);
    settings->stores_after_us = now_us + (error || pause_us > RETRY_US ? RETRY_US : pause_us);
    buffer_free(&last->file);
    last->is_open = false;
    settings->ended_commits = last->commits;
}

static void begin_write(struct shard *shard, struct settings *settings, bool blocks)
{
    struct settings_write *next = &settings->last;
    next->began_us = io_monotonic_us(shard_io(shard));
    next->write.job.run = write_file;
    next->is_open = true;
    next->commits = settings->commits;
    memcpy(next->path, settings->path, sizeof next->path);
    encode_file(settings, &next->file);
    if (settings->is_shared) obstacles_inspect_entries(settings, next->obstacle);
    if (next->obstacle[0]) obstacles_note_entries(shard, next->obstacle);
    settings->is_unstored = false;
    if (blocks)
        end_write(shard, settings, write_file(shard_io(shard), &next->write.job));
    else
        state_write_hand_over(shard_node(shard)->cluster, &next->write);
}

void settings_store(struct shard *shard, struct settings *settings, enum settings_urgency urgency)
{
    const struct settings_write *last = &settings->last;
    if (last->is_open && !atomic_load(&last->write.is_running)) end_write(shard, settings, last->write.error);
    readings_take_written(settings, shard_now_us(shard) / 1000);
    readings_share(settings);
    settings->is_unstored |= settings->stored_id != settings->entries.last_id;
    settings->stored_id = settings->entries.last_id;
    publish_pending(settings);
    if (last->is_open) return;
    if (!needs_storing(settings)) {
        settings->ended_commits = settings->commits;
        return;
    }
    const bool stops = urgency == SETTINGS_BEFORE_STOP;
    const bool is_due = io_monotonic_us(shard_io(shard)) >= settings->stores_after_us;
    if (!stops && !is_due && !settings_are_awaited(settings)) return;
    begin_write(shard, settings, stops || !peers_state(shard)->has_served);
    publish_pending(settings);
}

/* ---- loading ---- */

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
    const struct script_source named = {.name = read_string(reader)};
    entry->bytes = read_string(reader);
    entry->started = read_word(reader);
    entry->written = read_word(reader);
    reader_require(reader, named.name.len && entry->bytes.len && setting_read(entry->bytes, &setting));
    if (!reader->failed) entry->item = settings_item_of(&named);
    return !reader->failed;
}

const char *settings_load(struct settings *settings, struct io *io)
{
    size_t len = 0;
    int error = -ENOENT;
    uint32_t sum = 0;
    char *bytes = settings->path[0] ? io_file_load(io, settings->path, FILE_MAX, &len, &error) : NULL;
    if (!bytes)
        return error == -ENOENT || (error == -ENOTDIR && !settings->is_shared) ? NULL : strerror(-error);
    settings->may_create_file = true;
    if (len > sizeof sum) memcpy(&sum, bytes + len - sizeof sum, sizeof sum);
    const bool is_sound = len > sizeof sum && sum == crc32c(0, bytes, len - sizeof sum);
    const bool is_known = is_sound && bytes[0] == FORMAT;
    if (is_known) buffer_append(&settings->stored, bytes, len);
    free(bytes);
    if (!is_known) return is_sound ? "a newer version of weft has written it" : "the file is damaged";
    struct reader reader = read_stored(settings);
    bool has_memory = !settings->stored.failed;
    struct slice forgotten = {0};
    for (struct stored_entry entry; has_memory && next_stored(&reader, &entry);) {
        struct buffer copy = {0};
        if (entry.item.kind != SETTINGS_FORGOTTEN) {
            buffer_append(&copy, entry.bytes.ptr, entry.bytes.len);
            has_memory = settings_put(settings, entry.item, &copy);
        } else if (slice_equal(entry.item.name, (struct slice){&(char){(char)settings->node}, 1})) {
            forgotten = entry.bytes;
        }
    }
    if (has_memory && !reader.failed && forgotten.len)
        buffer_append(&settings->forgotten, forgotten.ptr, forgotten.len);
    has_memory &= !settings->forgotten.failed;
    return !has_memory ? strerror(ENOMEM) : reader.failed ? "the file is damaged" : NULL;
}

/* ---- the first start after 0.3.0: an edit that it would have taken becomes one of an unknown age ---- */

static bool is_edited(const struct stored_entry *entry, uint64_t digest, bool is_in_file)
{
    if (!entry->started && !entry->written) return false;
    return digest != entry->written && (is_in_file || digest != entry->started);
}

bool settings_recall_old_directives(struct settings *settings, const struct config *config)
{
    struct reader reader = read_stored(settings);
    const char *name;
    for (struct stored_entry entry; next_stored(&reader, &entry);) {
        for (size_t at = 0;
             entry.item.kind == SETTINGS_DIRECTIVE && (name = settings_next_directive(settings, &at));) {
            if (!slice_equal(entry.item.name, config_slice(name)) || !config_is_shareable(entry.item.name))
                continue;
            const bool is_in_file = config_author_of(config, name) != CONFIG_BY_OPERATOR;
            const struct reading last = {.now = settings_find(settings, entry.item).value};
            if (is_edited(&entry, digest_directive(config, entry.item.name), is_in_file) &&
                !reading_put(settings, entry.item, &last))
                return false;
        }
    }
    return true;
}

/* As if the files had had the user without its password. */
static bool recall_requirepass(struct settings *settings, const struct acl_user *configured)
{
    struct acl_user *user = acl_user_copy(configured);
    struct buffer was = {0};
    was.failed = !user || !acl_user_set_text(user, SLICE("resetpass"));
    if (!was.failed) setting_set_user(&(struct setting){0}, NULL, user, 0, &was);
    const bool has_memory = !was.failed && reading_put(settings, settings_user(configured->name),
                                                       &(struct reading){.now = buffer_contents(&was)});
    buffer_free(&was);
    acl_user_release(user);
    return has_memory;
}

/* The digest does not say what has changed in a user, so only a new requirepass counts. */
bool settings_recall_old_users(struct settings *settings, const struct config *config)
{
    const struct acl_user *configured = acl_default(settings->started_users);
    struct reader reader = read_stored(settings);
    for (struct stored_entry entry; next_stored(&reader, &entry);) {
        if (entry.item.kind != SETTINGS_USER ||
            !is_edited(&entry, digest_user(settings->started_users, entry.item.name), false))
            continue;
        if (slice_equal(entry.item.name, configured->name) && config->requirepass.len &&
            configured->passwords.count) {
            if (!recall_requirepass(settings, configured)) return false;
            continue;
        }
        char shown[80] = "";
        settings_append_name(shown, sizeof shown, entry.item.name, sizeof shown);
        settings_say(
            settings, CONFIG_LOG_WARNING,
            "The edited configuration of the user '%s' is ignored, since this node does not know what "
            "it said before. To change the user, run ACL SETUSER, DELUSER or LOAD",
            shown);
    }
    return true;
}
