/* The connections and commands of clients that cache. See caching.h. */
#include "sim/apps/caching/caching.h"

#include <inttypes.h>
#include <stdio.h>

#include "session/tracking.h"

#define STRINGS 3 /* the first keys of each tag */

/* In a command, @ stands for the key, & for another string with the same tag, and ? for a new number. */
static const struct {
    const char *read;
    const char *writes[8]; /* the first one always changes what the read shows */
} kinds[CACHING_KEYS_PER_TAG] = {
    {"GET @", {"SET @ ?", "SET @ ? PX 15", "DEL @", "PEXPIRE @ 10", "RENAME @ &", "MSET @ ? & ?"}},
    {"GET @", {"SET @ ?", "SET @ ? PX 40", "GETDEL @", "GETEX @ PERSIST", "COPY @ & REPLACE", "APPEND @ 1"}},
    {"GET @", {"INCRBY @ ?", "DECR @", "UNLINK @", "MOVE @ 1"}},
    {"HMGET @ a b", {"HSET @ a ?", "HSET @ b ?", "HDEL @ a", "HPEXPIRE @ 15 FIELDS 1 b", "HINCRBY @ b 1"}},
    {"ZRANGE @ 0 -1",
     {"ZADD @ ? ?", "ZINCRBY @ ? a", "ZPOPMIN @", "ZREMRANGEBYRANK @ 0 3", "BZPOPMAX @ 0.01"}},
    {"LRANGE @ 0 -1", {"RPUSH @ ?", "LPOP @", "LTRIM @ 2 -1", "BLPOP @ 0.01", "LSET @ 0 ?", "PEXPIRE @ 20"}},
    {"SORT_RO @", {"SADD @ ?", "SPOP @ 2", "DEL @"}},
    {"XREAD STREAMS @ 0", {"XADD @ MAXLEN 2 * a ?", "XTRIM @ MAXLEN 1", "DEL @"}},
};

static uint64_t key_bit(int key)
{
    return UINT64_C(1) << key;
}

static int key_count(const struct run *run)
{
    return caching_of(run)->tags * CACHING_KEYS_PER_TAG;
}

static int neighbour_of(int key)
{
    return key % CACHING_KEYS_PER_TAG ? key - key % CACHING_KEYS_PER_TAG : key + 1;
}

/* ---- commands ---- */

static void say(struct process *m, struct caching_client *client, const char *command, int key,
                struct cache_request request)
{
    char line[200];
    int len = 0;
    for (const char *at = command; *at; at++) {
        const int named = *at == '@' ? key : neighbour_of(key);
        const size_t room = sizeof line - (size_t)len;
        if (*at == '@' || *at == '&')
            len += snprintf(line + len, room, "{%s}cached%d",
                            apps_shared_tag(m->run, named / CACHING_KEYS_PER_TAG), named);
        else if (*at == '?')
            len += snprintf(line + len, room, "%" PRIu64, caching_of(m->run)->commands + 1);
        else
            len += snprintf(line + len, room, "%c", *at);
    }
    caching_of(m->run)->commands++;
    cache_expect(&client->cache, request);
    app_say(&client->app, "%s", line);
}

static void say_plain(struct process *m, struct caching_client *client, const char *command, int key)
{
    say(m, client, command, key, (struct cache_request){0});
}

/* Returns those of the keys that the client may cache from its next command or transaction. */
static uint64_t opt(struct process *m, struct caching_client *client, int key, uint64_t keys)
{
    const bool caches = !draw_one_in(&m->run->workload, 4);
    if (client->mode & TRACKING_OPTIN && caches) say_plain(m, client, "CLIENT CACHING YES", key);
    if (client->mode & TRACKING_OPTOUT && !caches) say_plain(m, client, "CLIENT CACHING NO", key);
    if (client->mode & (TRACKING_OPTIN | TRACKING_OPTOUT) && !caches) return 0;
    return keys & ~client->covered ? 0 : keys;
}

/* `dropped` gets the keys that the client has to drop by itself once the write has run. */
static const char *draw_write(struct run *run, const struct caching_client *client, int key,
                              uint64_t *dropped)
{
    const char *write;
    do write = kinds[key % CACHING_KEYS_PER_TAG].writes[draw_between(&run->workload, 0, 7)];
    while (!write);
    if (client->mode & TRACKING_NOLOOP)
        *dropped = key_bit(key) | (strchr(write, '&') ? key_bit(neighbour_of(key)) : 0);
    return write;
}

/* INFO makes the transaction wait for the other shards, in the middle of its reply. */
static void transact(struct process *m, struct caching_client *client, int key)
{
    struct prng *prng = &m->run->workload;
    struct cache_request exec = {.fills = opt(m, client, key, key_bit(key)), .first_item = 1};
    say_plain(m, client, "MULTI", key);
    say_plain(m, client, "PTTL @", key);
    say_plain(m, client, kinds[key % CACHING_KEYS_PER_TAG].read, key);
    if (draw_one_in(prng, 3)) say_plain(m, client, draw_write(m->run, client, key, &exec.drops), key);
    if (draw_one_in(prng, 5)) say_plain(m, client, "INFO clients", key);
    say(m, client, "EXEC", key, exec);
}

static void read_strings(struct process *m, struct caching_client *client, int key)
{
    const int tags = caching_of(m->run)->tags;
    const int other = draw_between(&m->run->workload, key / CACHING_KEYS_PER_TAG, tags - 1);
    const int second = other * CACHING_KEYS_PER_TAG + STRINGS - 1;
    char command[48];
    if (second <= key || client->cache.keys & key_bit(second)) return;
    snprintf(command, sizeof command, "MGET @ {%s}cached%d", apps_shared_tag(m->run, other), second);
    say(m, client, command, key,
        (struct cache_request){.fills = opt(m, client, key, key_bit(key) | key_bit(second))});
}

static void read_key(struct process *m, struct caching_client *client, int key)
{
    const int kind = key % CACHING_KEYS_PER_TAG;
    const int way = draw_between(&m->run->workload, 1, 8);
    const char *read = kinds[kind].read;
    if (way <= 2) {
        transact(m, client, key);
    } else if (way == 3 && kind < STRINGS) {
        read_strings(m, client, key);
    } else {
        if (way == 4 && kind < STRINGS && m->run->plan.settings.scripts)
            read = "EVAL return_redis.call('GET',KEYS[1]) 1 @";
        if (way == 4 && kind == CACHING_KEYS_PER_TAG - 1) read = "XREAD BLOCK 20 STREAMS @ 0";
        say(m, client, read, key,
            (struct cache_request){.fills = opt(m, client, key, key_bit(key)),
                                   .first_item = CACHE_WHOLE_REPLY});
    }
}

static void disturb(struct process *m, struct caching_client *client)
{
    static const char *const commands[] = {"CONFIG SET shards 1",
                                           "CONFIG SET shards 2",
                                           "CONFIG SET shards 3",
                                           "CONFIG SET tracking-table-max-keys 6",
                                           "CONFIG SET tracking-table-max-keys 1000000",
                                           "CONFIG SET tracking-table-max-keys 0",
                                           "FLUSHDB",
                                           "FLUSHALL",
                                           "SWAPDB 0 1"};
    const int index = draw_between(&m->run->workload, 0, ARRAY_LEN(commands) - m->run->plan.is_cluster);
    if (index >= 6 && !m->run->plan.settings.flushes) return; /* from FLUSHDB on */
    if (index < (int)ARRAY_LEN(commands)) {
        say_plain(m, client, commands[index], 0);
        return;
    }
    say_plain(m, client, "CONFIG SET maxmemory-policy allkeys-random maxmemory 1", 0);
    say_plain(m, client, "CONFIG SET maxmemory 0", 0);
}

static void send_batch(struct process *m, struct caching_client *client)
{
    struct run *run = m->run;
    for (int count = draw_between(&run->workload, 1, 6); count; count--) {
        const int key = draw_length(&run->workload, key_count(run)) - 1;
        const int kind = draw_between(&run->workload, 1, 300);
        struct cache_request write = {0};
        if (kind == 1) {
            disturb(m, client);
        } else if (kind <= 60) {
            const char *command = draw_write(run, client, key, &write.drops);
            say(m, client, command, key, write);
        } else if (!(client->cache.keys & key_bit(key))) {
            read_key(m, client, key);
        }
    }
}

/* ---- connections ---- */

static app_handler hear_replies, hear_target;

/* It stays with its node, and caches only what that serves without a redirect. */
static void connect_client(struct process *m, struct caching_client *client, unsigned mode, bool redirects)
{
    client->app.redirect = NULL;
    if (!app_open(&client->app, m, hear_replies)) return;
    client->mode = mode;
    client->is_set_up = !mode;
    say(m, client, "HELLO 3", 0, (struct cache_request){.is_setup = true});
    if (!redirects || !app_open(&client->target, m, hear_target)) return;
    app_say(&client->target, "CLIENT ID");
    app_send(&client->target, (struct slice[]){SLICE("SUBSCRIBE"), SLICE("__redis__:invalidate")}, 2);
}

static void draw_connection(struct process *m, struct caching_client *client)
{
    static const unsigned modes[] = {0, 0, TRACKING_OPTIN, TRACKING_OPTOUT, TRACKING_BCAST};
    struct prng *prng = &m->run->workload;
    const unsigned mode = TRACKING_ON | modes[draw_between(prng, 0, ARRAY_LEN(modes) - 1)] |
                          (draw_one_in(prng, 4) ? TRACKING_NOLOOP : 0);
    const bool tracks = !draw_one_in(prng, 6);
    connect_client(m, client, tracks ? mode : 0, tracks && draw_one_in(prng, 5));
}

static void turn_tracking_on(struct process *m, struct caching_client *client)
{
    const unsigned mode = client->mode;
    const bool has_prefix = mode & TRACKING_BCAST && draw_one_in(&m->run->workload, 2);
    char command[128];
    int len = snprintf(command, sizeof command, "CLIENT TRACKING ON%s%s%s%s",
                       mode & TRACKING_BCAST ? " BCAST" : "", mode & TRACKING_OPTIN ? " OPTIN" : "",
                       mode & TRACKING_OPTOUT ? " OPTOUT" : "", mode & TRACKING_NOLOOP ? " NOLOOP" : "");
    if (has_prefix)
        len +=
            snprintf(command + len, sizeof command - (size_t)len, " PREFIX {%s}", apps_shared_tag(m->run, 0));
    if (client->target.caller)
        snprintf(command + len, sizeof command - (size_t)len, " REDIRECT %" PRId64, client->cache.target_id);
    client->covered = has_prefix ? key_bit(CACHING_KEYS_PER_TAG) - 1 : UINT64_MAX;
    client->is_set_up = true;
    say(m, client, command, 0, (struct cache_request){.is_setup = true});
}

static void disconnect(struct caching_client *client)
{
    app_close(&client->app);
    app_close(&client->target);
    *client = (struct caching_client){.app = client->app, .target = client->target};
}

static void go_on(struct process *m, struct caching_client *client)
{
    if (!m->run->has_load || m->run->healing || client->cache.count) return;
    /* A command that fails may flush the cache, which would hide that an idle client is not told. */
    if (caching_node_of(m)->is_cut_off && client->cache.keys && client != caching_node_of(m)->clients) return;
    if (!client->app.caller)
        draw_connection(m, client);
    else if (draw_one_in(&m->run->workload, 200))
        disconnect(client);
    else if (client->is_set_up)
        send_batch(m, client);
    else if (!client->target.caller || client->cache.is_subscribed)
        turn_tracking_on(m, client);
}

void caching_tick(struct run *run)
{
    if ((run->plan.is_cluster || !run->plan.settings.flushes) &&
        !draw_one_in(&run->workload, run->plan.settings.flushes ? 3 : 12))
        return;
    FOR_PROCESSES(m, run) {
        if (!process_serves(m)) continue;
        FOR_CACHING_CLIENTS(client, m) go_on(m, client);
    }
}

static void hear(struct caching_client *client, const struct answer *answer, bool is_target)
{
    struct process *m = client->app.process;
    if (answer && !cache_hear(&client->cache, answer->text, is_target))
        run_fail(m->run, ORACLE_ANSWER, NULL, "node %d sends the unexpected message%s", m->id,
                 ANSWER_TEXT(answer));
    if (!answer || client->cache.has_failed_setup)
        disconnect(client);
    else if (!is_target && !answer->is_push && draw_one_in(&m->run->workload, 2))
        go_on(m, client);
}

static void hear_replies(struct app *app, const struct answer *answer)
{
    hear(OWNER_OF(app, struct caching_client, app), answer, false);
}

static void hear_target(struct app *app, const struct answer *answer)
{
    hear(OWNER_OF(app, struct caching_client, target), answer, true);
}

/* ---- for the oracle ---- */

static struct caching_client *auditor_of(struct process *m)
{
    if (!caching_node_of(m)->auditor.app.caller) connect_client(m, &caching_node_of(m)->auditor, 0, false);
    return &caching_node_of(m)->auditor;
}

void caching_read_all(struct process *m)
{
    struct caching_client *auditor = auditor_of(m);
    auditor->cache.keys = 0;
    for (int key = 0; key < key_count(m->run); key++)
        say(m, auditor, kinds[key % CACHING_KEYS_PER_TAG].read, key,
            (struct cache_request){.fills = key_bit(key), .first_item = CACHE_WHOLE_REPLY});
}

void caching_write_all(struct process *m)
{
    struct caching_client *auditor = auditor_of(m);
    for (int key = 0; key < key_count(m->run); key++)
        say_plain(m, auditor, kinds[key % CACHING_KEYS_PER_TAG].writes[0], key);
}

void caching_ping(struct process *m, struct caching_client *client)
{
    say_plain(m, client, "PING", 0);
    say_plain(m, client, "PING", 0); /* invalidations may follow the first reply */
    if (client->target.caller) app_say(&client->target, "PING"); /* it may have failed unnoticed */
}
