/* See versions.h. */
#include "cluster/settings/versions.h"

#include <stdio.h>

#include "acl/file.h"
#include "base/version.h"
#include "cluster/membership/protocol.h"
#include "cluster/settings/internal.h"

static_assert(PROTOCOL_NEWEST > PROTOCOL_OLDEST,
              "a member's protocol shows whether it runs the last release");

bool versions_user_has_new_word(const struct acl_user *user, char word[NEW_WORD_MAX])
{
    struct buffer rules = {0};
    acl_file_store_rules(user, &rules);
    const bool has_one = rules.failed || last_release_lacks_rule(buffer_contents(&rules), word);
    if (rules.failed) snprintf(word, NEW_WORD_MAX, "(out of memory)");
    buffer_free(&rules);
    return has_one;
}

/* ---- members ---- */

/* One that could be linked. A node that is no member yet cannot tell. */
static bool may_have_old_member(const struct shard *shard)
{
    const struct cluster *cluster = shard_node(shard)->cluster;
    if (atomic_load(&cluster->shares_new_word)) return false;
    return atomic_load(&cluster->protocol) < PROTOCOL_NEWEST ||
           atomic_load(&cluster->identity.stage) != FOUNDING_MEMBER;
}

/* Returns 0 if this node knows no other member. */
static unsigned find_oldest_member(const struct shard *shard)
{
    const struct cluster *cluster = shard_node(shard)->cluster;
    unsigned oldest = 0;
    for (unsigned node = 1; node < ORIGIN_NODES; node++)
        if (node != cluster->node && cluster_has_member(cluster, node) &&
            (!oldest ||
             atomic_load(&cluster->nodes[node].release) < atomic_load(&cluster->nodes[oldest].release)))
            oldest = node;
    return oldest;
}

/* `user` is NULL for a directive. */
static void explain(const struct shard *shard, const char *word, const struct slice *user,
                    char reason[CONFIG_ERROR_MAX])
{
    const unsigned member = may_have_old_member(shard) ? find_oldest_member(shard) : 0;
    char name[80] = "";
    char subject[NEW_WORD_MAX + sizeof name + 32];
    if (user) settings_append_name(name, sizeof name, *user, sizeof name);
    snprintf(subject, sizeof subject, "'%s'%s%s%s", word, user ? " of the user '" : "", name,
             user ? "'" : "");
    if (member)
        snprintf(reason, CONFIG_ERROR_MAX,
                 "%s cannot be shared yet, because member %u runs weft %s, which does not understand it. "
                 "Upgrade all members first, and remove any that is gone for good with CLUSTER FORGET",
                 subject, member, last_release_version);
    else
        snprintf(reason, CONFIG_ERROR_MAX,
                 "%s cannot be shared yet, because weft %s does not understand it, and this node has yet to "
                 "learn what the other members run",
                 subject, last_release_version);
}

bool versions_allow_user(const struct shard *shard, const struct acl_user *user,
                         char reason[CONFIG_ERROR_MAX])
{
    char word[NEW_WORD_MAX];
    if (!settings_are_shared(shard) || !may_have_old_member(shard) || !versions_user_has_new_word(user, word))
        return true;
    explain(shard, word, &user->name, reason);
    return false;
}

bool versions_allow_directive(const struct shard *shard, const struct config *next, struct slice name,
                              char reason[CONFIG_ERROR_MAX])
{
    if (!settings_are_shared(shard) || !may_have_old_member(shard)) return true;
    /* This shares the whole user, which so far may be only in this node's files. */
    if (config_name_equal(name, SLICE("requirepass")))
        return versions_allow_user(shard, acl_default(shard_acl(shard)), reason);
    if (!config_is_shareable(name)) return true;
    char word[NEW_WORD_MAX];
    struct config_text value;
    config_get_one(next, name, &value);
    const bool is_new = last_release_lacks_directive(name, config_text_slice(&value), word);
    config_text_free(&value);
    if (is_new) explain(shard, word, nullptr, reason);
    return !is_new;
}

bool versions_allow_new_rules(const struct shard *shard, const struct acl_user *before,
                              const struct acl_user *after, char reason[CONFIG_ERROR_MAX])
{
    CHECK(shard_index(shard) == 0);
    if (!settings_are_shared(shard) || !before) return true;
    const struct setting entry = settings_find(settings_of(shard), settings_user(before->name));
    if (!setting_has_unknown_rules(&entry, before) || setting_users_have_same_rules(before, after))
        return true;
    snprintf(reason, CONFIG_ERROR_MAX,
             "This user has rules that weft " WEFT_VERSION
             " does not understand. Change it on a member with a "
             "later release, or begin with 'reset' and give all its rules");
    return false;
}

/* ---- entries ---- */

static bool value_has_new_word(struct settings_item item, struct slice value, char word[NEW_WORD_MAX])
{
    if (item.kind == SETTINGS_USER) return last_release_lacks_rule(value, word);
    return item.kind == SETTINGS_DIRECTIVE && config_is_shareable(item.name) &&
           last_release_lacks_directive(item.name, value, word);
}

bool versions_entry_has_new_word(const struct settings *settings, struct settings_item item,
                                 char word[NEW_WORD_MAX])
{
    if (item.kind != SETTINGS_USER && item.kind != SETTINGS_DIRECTIVE) return false;
    const struct setting entry = item.kind == SETTINGS_USER ? settings_find(settings, item)
                                                            : settings_find_directive(settings, item.name);
    return setting_exists(&entry) && value_has_new_word(item, entry.value, word);
}

void versions_limit_links(struct shard *shard, struct settings *settings)
{
    _Atomic bool *shares_new_word = &shard_node(shard)->cluster->shares_new_word;
    char word[NEW_WORD_MAX];
    /* If no entry had one, only those that have changed since then can. */
    const struct script_source *entry =
        script_sources_after(&settings->entries, atomic_load(shares_new_word) ? 0 : settings->inspected_id);
    while (entry && !versions_entry_has_new_word(settings, settings_item_of(entry), word))
        entry = entry->newer;
    atomic_store(shares_new_word, entry && settings->is_shared);
    settings->inspected_id = settings->entries.last_id;
}

/* ---- edits ---- */

const char *versions_refuse_overwrite(const struct shard *shard)
{
    if (!settings_are_shared(shard) || !atomic_load(&settings_of(shard)->has_delayed_edits)) return nullptr;
    return "ERR This would overwrite an edit of this node's files that waits until all members are upgraded. "
           "The server log names it";
}

bool versions_edit_has_new_word(const struct settings *settings, struct settings_item item,
                                const struct edit *edit, char word[NEW_WORD_MAX])
{
    /* A user's first entry begins with what the files said before. */
    const bool shares_old_rules = item.kind == SETTINGS_USER && !settings_find(settings, item).life;
    return value_has_new_word(item, edit->now.value, word) ||
           (shares_old_rules && value_has_new_word(item, edit->was.value, word));
}

bool versions_delay_edit(const struct shard *shard, struct settings *settings, struct settings_item item,
                         const struct edit *edit, enum contact contact)
{
    char word[NEW_WORD_MAX];
    char reason[CONFIG_ERROR_MAX];
    if (!versions_edit_has_new_word(settings, item, edit, word)) return false;
    if (contact == CONTACT_BEFORE_START) return true;
    if (contact != CONTACT_NONE && !may_have_old_member(shard)) return false;
    if (settings->has_reported_delays) return true;
    explain(shard, word, item.kind == SETTINGS_USER ? &item.name : nullptr, reason);
    settings_say(settings, CONFIG_LOG_WARNING, "An edit of this node's files waits: %s", reason);
    return true;
}
