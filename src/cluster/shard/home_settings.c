/* The settings of the home keys, which are the text of their patterns. See home.h. */
#include "cluster/shard/home.h"

#include "config/config_text.h"

/* Until the cluster's patterns are known, commands on the configured ones wait. */
bool home_settings_open(struct home_shared *shared, const struct config *config)
{
    const struct slice text = config_text_slice(&config->cluster_home_keys);
    if (!text.len) return true;
    atomic_store(&shared->wants_home, true);
    home_publish_keys(shared, home_keys_create(SLICE(""), text));
    return shared->keys != NULL;
}

void home_settings_begin_term(struct home_shard *own)
{
    const struct slice text = config_text_slice(&shard_config(own->shard)->cluster_home_keys);
    if (buffer_len(&own->store->settings) || !text.len) return;
    buffer_append(&own->store->settings, text.ptr, text.len);
    own->shared->work->has_new_settings = true;
}

void home_settings_changed(struct home_shard *own)
{
    const struct slice text = buffer_contents(&own->store->settings);
    if (!text.len) return;
    struct home_keys *keys = home_keys_create(text, text);
    if (!keys) {
        home_break(own);
        return;
    }
    own->store->may_evict = own->store->writer_term && keys->has_all;
    home_publish_keys(own->shared, keys);
    own->wakes_shards = true;
}
