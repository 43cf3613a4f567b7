/* What clients' commands do to the entries. See settings.h. */
#include "cluster/settings/internal.h"

#include <errno.h>

#include "base/mutant.h"
#include "persist/shard/persist.h"
#include "shard/disk_wait.h"

enum { PART_COMMIT = 6, PART_STORE_ERROR }; /* numbers of shard 0's part */

static int64_t now_ms_of(const struct shard *shard)
{
    return shard_now_us(shard) / 1000;
}

static void note_change(struct settings *settings, bool has_memory)
{
    if (settings->noted != NOTED_IN_PART) settings->noted = has_memory ? NOTED_CHANGE : NOTED_IN_PART;
}

bool settings_are_shared(const struct shard *shard)
{
    return settings_of(shard) && settings_of(shard)->is_shared;
}

bool settings_remember_user(const struct shard *shard, struct slice name)
{
    return settings_has_user(shard, name) ||
           settings_find_history(settings_of(shard), settings_user(name)).life;
}

bool settings_has_user(const struct shard *shard, struct slice name)
{
    CHECK(shard_index(shard) == 0);
    return settings_are_shared(shard) && settings_find(settings_of(shard), settings_user(name)).life;
}

void settings_copy_configured(const struct shard *shard, struct config *to)
{
    if (settings_of(shard))
        readings_copy_config(settings_of(shard), to);
    else
        config_copy(to, shard_config(shard));
}

/* ---- waiting for the disk ---- */

static void await_write(struct shard *shard, void *argument, struct scatter_part *part)
{
    struct settings *settings = settings_of(shard);
    if (!atomic_load(&shard_node(shard)->stop)) settings_store(shard, settings, SETTINGS_IN_BACKGROUND);
    if (settings->ended_commits < part->numbers[PART_COMMIT])
        disk_wait(part, await_write);
    else if (persist_is_on(shard_config(shard)))
        part->numbers[PART_STORE_ERROR] = settings->error;
    if (MUTANT(unstored_change_gets_ok)) part->numbers[PART_STORE_ERROR] = 0;
}

void settings_commit(struct shard *shard, struct scatter_part *part)
{
    struct settings *settings = settings_of(shard);
    CHECK(shard_index(shard) == 0);
    if (!settings || (settings->noted == NOTED_NOTHING && !atomic_load(&settings->files.has_news))) return;
    if (settings->noted == NOTED_IN_PART) part->numbers[PART_STORE_ERROR] = -ENOMEM;
    settings->noted = NOTED_NOTHING;
    settings->may_create_file |= settings->is_shared;
    if (MUTANT(change_is_stored_later)) return;
    if (part->numbers[PART_STORE_ERROR]) return;
    part->numbers[PART_COMMIT] = ++settings->commits;
    disk_wait_let_others_answer(shard, part);
    disk_wait(part, await_write);
}

bool settings_check_stored(struct command_context *ctx, const struct scatter_part *parts)
{
    const int error = (int)parts[0].numbers[PART_STORE_ERROR];
    if (error)
        reply_errorf(ctx->reply,
                     "MISCONF The command has taken effect, but a restart may undo it, because this node "
                     "cannot store its settings: %s. Correct that, and repeat the command",
                     strerror(-error));
    return !error;
}

/* ---- users ---- */

void settings_note_user(struct shard *shard, const struct acl *before, struct slice name)
{
    struct settings *settings = settings_of(shard);
    CHECK(shard_index(shard) == 0);
    if (!settings_are_shared(shard)) return;
    const bool is_current = settings->users_id == settings->entries.last_id;
    note_change(settings, edits_release_user(settings, name) &&
                              settings_put_user(shard, name, acl_find(before, name),
                                                acl_find(shard_node(shard)->acl, name), now_ms_of(shard)));
    if (is_current) settings->users_id = settings->entries.last_id;
}

/* The order of passwords does not matter. */
static bool are_alike(const struct acl_user *a, const struct acl_user *b)
{
    struct buffer texts[2] = {0};
    if (!a || !b) return false;
    setting_set_user(&(struct setting){0}, NULL, a, 0, &texts[0]);
    setting_set_user(&(struct setting){0}, NULL, b, 0, &texts[1]);
    const bool is_equal = !texts[0].failed && !texts[1].failed &&
                          slice_equal(buffer_contents(&texts[0]), buffer_contents(&texts[1]));
    buffer_free(&texts[0]);
    buffer_free(&texts[1]);
    return is_equal;
}

static bool are_in_force(const struct shard *shard, const struct acl *users)
{
    const struct acl *in_force = shard_node(shard)->acl;
    for (uint32_t i = 0; i < users->count; i++)
        if (!are_alike(acl_at(users, i), acl_find(in_force, acl_at(users, i)->name))) return false;
    return users->count == in_force->count;
}

/* Takes the reference. All users of the file get entries, so that the others can tell which it lacks. */
static void replace_users(struct shard *shard, struct settings *settings, struct acl *loaded)
{
    const struct settings_item load = settings_nameless(SETTINGS_ACL_LOAD);
    struct acl *before = acl_retain(shard_node(shard)->acl);
    users_replace(shard, loaded);
    for (uint32_t i = 0; i < before->count; i++)
        if (!acl_find(loaded, acl_at(before, i)->name))
            settings_note_user(shard, before, acl_at(before, i)->name);
    for (uint32_t i = 0; i < loaded->count; i++) {
        const struct acl_user *user = acl_at(loaded, i);
        const bool needs_entry = user != acl_default(loaded) && !settings_has_user(shard, user->name);
        if (needs_entry || !are_alike(user, acl_find(before, user->name)))
            settings_note_user(shard, before, user->name);
    }
    acl_release(before);
    const int64_t after_last_ms = (int64_t)settings_find(settings, load).changed_ms + 1;
    const int64_t at_ms = now_ms_of(shard) > after_last_ms ? now_ms_of(shard) : after_last_ms;
    note_change(settings, settings_put_value(settings, load, SLICE(""), (uint64_t)at_ms));
}

/* A file that the cluster has not replaced does what it does on Redis: it also undoes commands. What has
 * changed in it goes by the rule for edits first, since this node may be cut off. */
bool settings_load_users(struct shard *shard, struct acl *loaded, struct acl *as_at_start)
{
    struct settings *settings = settings_of(shard);
    if (!settings_are_shared(shard)) {
        users_replace(shard, loaded);
        return true;
    }
    const int64_t now_ms = now_ms_of(shard);
    readings_take_written(settings, now_ms);
    const bool is_replaced = edits_is_replaced_file(settings, as_at_start->text_sum, now_ms);
    struct config files;
    readings_copy_config(settings, &files);
    bool has_memory = readings_note_users(settings, as_at_start, &files,
                                          is_replaced ? READ_WITHOUT_EDITS : READ_BY_LOAD, now_ms) &&
                      edits_decide(shard, settings);
    config_free(&files);
    if (settings->withholds_users) settings->users_id = 0;
    has_memory &= settings_apply_users(shard, settings);
    const struct setting newest = settings_find(settings, settings_nameless(SETTINGS_ACL_FILE));
    const bool is_newest = !newest.life || slice_equal(newest.value, (struct slice){(char *)&loaded->text_sum,
                                                                                    sizeof loaded->text_sum});
    if (!is_replaced && !is_newest) has_memory &= settings_put_acl_file(settings, loaded->text_sum, now_ms);
    /* A variable that is missing must not uncover the `nopass` of the file. */
    struct reading reading;
    if (reading_find(settings, settings_user(SLICE("default")), &reading) && reading.flags & READING_IS_KEPT)
        has_memory &= acl_user_copy_passwords(acl_default(loaded), acl_default(shard_node(shard)->acl));
    const bool is_done = !is_replaced || are_in_force(shard, loaded);
    if (is_replaced || !has_memory)
        acl_release(loaded);
    else
        replace_users(shard, settings, loaded);
    if (is_done) note_change(settings, has_memory);
    acl_release(as_at_start);
    return is_done;
}

/* ---- directives ---- */

static bool note_directive(struct shard *shard, const struct config *old, const char *name, bool resets,
                           uint64_t at_ms)
{
    struct settings *settings = settings_of(shard);
    const struct settings_item item = settings_directive(name);
    struct config_text texts[2];
    if (settings_is_always_shared(item.name))
        edits_get_in_force(shard, item.name, &texts[0]);
    else
        config_get_one(old, item.name, &texts[0]);
    config_get_one(shard_config(shard), item.name, &texts[1]);
    const struct setting before = settings_value(config_text_slice(&texts[0]));
    const struct setting after = settings_value(config_text_slice(&texts[1]));
    bool has_memory = settings_note_change(settings, item, &before, &after, FACT_GIVEN, at_ms);
    if (resets)
        has_memory &=
            settings_put_value(settings, (struct settings_item){SETTINGS_RESET, item.name}, SLICE(""), at_ms);
    else if (!settings_is_always_shared(item.name))
        has_memory &= settings_put_value(settings, item, after.value, at_ms);
    config_text_free(&texts[0]);
    config_text_free(&texts[1]);
    return has_memory;
}

/* The directives of one command get one time, so that a concurrent command replaces all or none of them. */
void settings_note_config(struct shard *shard, const struct config_update *update, const struct config *old,
                          bool resets)
{
    struct settings *settings = settings_of(shard);
    int64_t at_ms = now_ms_of(shard);
    const char *name;
    CHECK(shard_index(shard) == 0);
    if (!settings) return;
    for (size_t at = 0; (name = settings_next_directive(settings, &at));)
        if (config_update_sets(update, old, config_slice(name)))
            at_ms = (int64_t)settings_next_ms(settings, settings_directive(name), at_ms);
    for (size_t at = 0; (name = settings_next_directive(settings, &at));)
        if (config_update_sets(update, old, config_slice(name)))
            note_change(settings, note_directive(shard, old, name, resets, (uint64_t)at_ms));
    if (config_update_sets(update, old, SLICE("dir"))) note_change(settings, true); /* the file moves */
}
