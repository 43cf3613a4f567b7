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

/* `word` may have a user's name. */
static void publish_word(struct shard *shard, enum node_file file, const char *word)
{
    char obstacle[NODE_OBSTACLE_MAX] = "";
    char shown[NEW_WORD_MAX] = "";
    settings_append_name(shown, sizeof shown, config_slice(word), sizeof shown);
    if (word[0])
        snprintf(obstacle, sizeof obstacle, "the %s has '%s'",
                 file == NODE_FILE_USERS ? "ACL file" : "configuration", shown);
    publish(shard, file, obstacle);
}

void obstacles_note_start(struct shard *shard)
{
    const struct config *config = shard_config(shard);
    publish_word(shard, NODE_FILE_CONFIG, config->new_word_in_file);
    publish_word(shard, NODE_FILE_OPTIONS, config->new_word_elsewhere);
    if (config->aclfile.len) obstacles_note_read_users(shard, shard_node(shard)->acl);
}

void obstacles_note_rewrite(struct shard *shard, const char *word)
{
    publish_word(shard, NODE_FILE_CONFIG, word);
}

void obstacles_note_read_users(struct shard *shard, const struct acl *users)
{
    publish_word(shard, NODE_FILE_USERS, users->new_word);
}

void obstacles_note_saved_users(struct shard *shard, const struct acl *users)
{
    char rule[NEW_WORD_MAX];
    char word[NEW_WORD_MAX] = "";
    for (uint32_t i = 0; i < users->count && !word[0]; i++)
        if (versions_user_has_new_word(acl_at(users, i), rule))
            last_release_lacks_user((struct slice[]){acl_at(users, i)->name, config_slice(rule)}, 2, word);
    publish_word(shard, NODE_FILE_USERS, word);
}

void obstacles_inspect_entries(const struct settings *settings, char obstacle[NODE_OBSTACLE_MAX])
{
    char word[NEW_WORD_MAX];
    char name[80] = "";
    obstacle[0] = '\0';
    for (size_t i = 0; i < settings->entries.live.count && !obstacle[0]; i++) {
        const struct settings_item item = settings_item_of(settings->entries.live.entries[i]);
        if (!versions_entry_has_new_word(settings, item, word)) continue;
        settings_append_name(name, sizeof name, item.name, sizeof name);
        if (item.kind == SETTINGS_USER)
            snprintf(obstacle, NODE_OBSTACLE_MAX, "the shared user '%s' has the rule '%s'", name, word);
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
