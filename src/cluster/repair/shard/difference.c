/* Names a key that anti-entropy has found to differ in the server log, for a bug report. See peers.h. */
#include "cluster/shard/peers.h"

#include <inttypes.h>
#include <stdio.h>

#define BURST  12                /* lines of one shard, */
#define GAP_US INT64_C(60000000) /* ... and then one in this time */

void peers_note_joined_key(struct peers_shard *own, const struct record *record)
{
    struct peers_difference *first = &own->difference;
    const struct slice name =
        shard_config(own->shard)->telemetry_keys ? record->key : SLICE("(named with telemetry-keys yes)");
    size_t len = 0;
    for (; len < name.len && len < sizeof first->name - 1; len++) {
        first->name[len] = name.ptr[len];
        if (name.ptr[len] < ' ' || name.ptr[len] > '~') first->name[len] = '?';
    }
    first->name[len] = 0;
    first->database = record->keyspace;
}

void peers_log_difference(struct peers_shard *own, unsigned peer)
{
    const struct node *node = shard_node(own->shard);
    const int64_t now_us = shard_monotonic_us(own->shard);
    struct peers_difference *first = &own->difference;
    char line[320];
    if (first->full_us < now_us) first->full_us = now_us;
    if (!own->joined_keys || !node->host.log || first->full_us > now_us + (BURST - 1) * GAP_US) return;
    first->full_us += GAP_US;
    snprintf(line, sizeof line,
             "Anti-entropy found node %u and this one to differ in database %u, key %s, and repaired it. "
             "Differing keys in its partition: %" PRIu64,
             peer, first->database, first->name, own->joined_keys);
    node->host.log(node->host.context, CONFIG_LOG_WARNING, line);
}
