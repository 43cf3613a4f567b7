/* See obstacles.h. */
#include "cluster/settings/obstacles.h"

#include <stdio.h>

#include "cluster/settings/internal.h"

static void publish(struct shard *shard, enum node_file file, const char *obstacle)
{
    struct node_downgrade *downgrade = &shard_node(shard)->downgrade;
    io_mutex_lock(&downgrade->lock);
    snprintf(downgrade->obstacles[file], NODE_OBSTACLE_MAX, "%s", obstacle);
    io_mutex_unlock(&downgrade->lock);
}

static void describe_user(const char *kind, struct slice name, const char *word,
                          char obstacle[NODE_OBSTACLE_MAX])
{
    char shown[80] = "";
    settings_append_name(shown, sizeof shown, name, sizeof shown);
    snprintf(obstacle, NODE_OBSTACLE_MAX, "the %s user '%s' has the rule '%s'", kind, shown, word);
}

void obstacles_note_config(struct shard *shard, const struct config *config)
{
    char word[NEW_WORD_MAX];
    char obstacle[NODE_OBSTACLE_MAX] = "";
    if (last_release_lacks_config(config, word))
        snprintf(obstacle, sizeof obstacle, "the configuration has '%s'", word);
    publish(shard, NODE_FILE_CONFIG, obstacle);
}

void obstacles_note_users(struct shard *shard, const struct config *config, const struct acl *users)
{
    char word[NEW_WORD_MAX];
    char obstacle[NODE_OBSTACLE_MAX] = "";
    for (uint32_t i = 0; i < users->count && !obstacle[0]; i++)
        if (versions_user_has_new_word(acl_at(users, i), word))
            describe_user("configured", acl_at(users, i)->name, word, obstacle);
    /* Included files are never rewritten, and are read even if their users are overridden. */
    for (const char *at = config->included_users.ptr; *at && !obstacle[0]; at = strchr(at, '\n') + 1) {
        const char *name = at + strlen("user ");
        const char *rules = name + strcspn(name, " \n");
        if (last_release_lacks_rule((struct slice){rules, strcspn(rules, "\n")}, word))
            describe_user("included", (struct slice){name, (size_t)(rules - name)}, word, obstacle);
    }
    publish(shard, NODE_FILE_USERS, obstacle);
}

void obstacles_inspect_entries(const struct settings *settings, char obstacle[NODE_OBSTACLE_MAX])
{
    char word[NEW_WORD_MAX];
    obstacle[0] = '\0';
    for (size_t i = 0; i < settings->entries.live.count && !obstacle[0]; i++) {
        const struct settings_item item = settings_item_of(settings->entries.live.entries[i]);
        const struct setting entry = item.kind == SETTINGS_DIRECTIVE
                                         ? settings_find_directive(settings, item.name)
                                         : settings_find(settings, item);
        if (!setting_exists(&entry) || !versions_entry_has_new_word(item, entry.value, word)) continue;
        if (item.kind == SETTINGS_USER)
            describe_user("shared", item.name, word, obstacle);
        else
            snprintf(obstacle, NODE_OBSTACLE_MAX, "the shared settings have '%s'", word);
    }
}

void obstacles_note_entries(struct shard *shard, const char *obstacle)
{
    publish(shard, NODE_FILE_SETTINGS, obstacle);
}

bool obstacles_find(const struct node *node, char obstacle[NODE_OBSTACLE_MAX])
{
    struct node_downgrade *downgrade = (struct node_downgrade *)(uintptr_t)&node->downgrade; /* to lock it */
    obstacle[0] = '\0';
    io_mutex_lock(&downgrade->lock);
    for (size_t file = 0; file < NODE_FILES && !obstacle[0]; file++)
        memcpy(obstacle, downgrade->obstacles[file], NODE_OBSTACLE_MAX);
    io_mutex_unlock(&downgrade->lock);
    return obstacle[0];
}
