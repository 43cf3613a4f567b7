/* Collects the keyspace events of nodes of crdt_world.h, and checks replies. Included once per program. */
#ifndef WEFT_TEST_CRDT_LISTENER_H
#define WEFT_TEST_CRDT_LISTENER_H

#include "crdt_show.h"

#define A (&world.nodes[0])
#define B (&world.nodes[1])
#define C (&world.nodes[2])

static char heard[NODES_MAX][1000];

static void hear(struct store_env *env, const struct keyspace_event *event)
{
    const struct slice key = event->key;
    FOR_EACH_MEMBER(node) {
        char *text = heard[node - world.nodes];
        size_t len = strlen(text);
        if (env != &node->store->env) continue;
        (void)snprintf(text + len, sizeof heard[0] - len, "%s%s:%.*s", len ? " " : "", event->name.ptr,
                       (int)(key.len - strlen(TAG)), key.ptr + strlen(TAG));
    }
}

static inline void listen_to(struct node *node)
{
    node->store->env.event_classes = ~(uint32_t)(CONFIG_EVENT_NEW | CONFIG_EVENT_KEY_MISS);
    node->store->env.notify = hear;
    heard[node - world.nodes][0] = 0;
}

/* All events since the last call, as "event:key event:key". */
static inline void expect_heard(struct node *node, const char *events)
{
    expect(strcmp(heard[node - world.nodes], events) == 0, "%c has heard '%s', not '%s'", node->name,
           heard[node - world.nodes], events);
    listen_to(node);
}

static inline void expect_reply(struct node *node, const char *command, const char *reply)
{
    run(node, "%s", command);
    expect(answer.count && word_is(answer.words[0], reply), "the reply is not %s", reply);
}

#endif
