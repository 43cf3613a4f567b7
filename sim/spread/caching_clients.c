/* The connections and commands of clients that cache. See caching.h. */
#include "sim/spread/caching.h"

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

static int key_count(const struct fleet *fleet)
{
    return fleet->plan.tags * CACHING_KEYS_PER_TAG;
}

static int neighbour_of(int key)
{
    return key % CACHING_KEYS_PER_TAG ? key - key % CACHING_KEYS_PER_TAG : key + 1;
}

/* ---- commands ---- */

static void say(struct machine *m, struct caching_client *client, const char *command, int key,
                struct cache_request request)
{
    char line[200];
    int len = 0;
    for (const char *at = command; *at; at++) {
        const int named = *at == '@' ? key : neighbour_of(key);
        const size_t room = sizeof line - (size_t)len;
        if (*at == '@' || *at == '&')
            len += snprintf(line + len, room, "{%s}%d", m->fleet->tags[named / CACHING_KEYS_PER_TAG].name,
                            named);
        else if (*at == '?')
            len += snprintf(line + len, room, "%" PRIu64, m->fleet->counts.commands + 1);
        else
            len += snprintf(line + len, room, "%c", *at);
    }
    fleet_note_tag(m->fleet, key / CACHING_KEYS_PER_TAG, "client %d of node %d%s: %s",
                   (int)(client - m->caching->clients), m->id, request.fills ? " caches" : "", line);
    m->fleet->counts.commands++;
    cache_expect(&client->cache, request);
    caller_say(client->caller, "%s", line);
}

static void say_plain(struct machine *m, struct caching_client *client, const char *command, int key)
{
    say(m, client, command, key, (struct cache_request){0});
}

static void send_all(const struct machine *m, const struct caching_client *client)
{
    caller_flush(client->caller);
    if (client->target) caller_flush(client->target);
    io_wake(m->io);
}

/* Returns those of the keys that the client may cache from its next command or transaction. */
static uint64_t opt(struct machine *m, struct caching_client *client, int key, uint64_t keys)
{
    const bool caches = !draw_one_in(&m->fleet->workload, 4);
    if (client->mode & TRACKING_OPTIN && caches) say_plain(m, client, "CLIENT CACHING YES", key);
    if (client->mode & TRACKING_OPTOUT && !caches) say_plain(m, client, "CLIENT CACHING NO", key);
    if (client->mode & (TRACKING_OPTIN | TRACKING_OPTOUT) && !caches) return 0;
    return keys & ~client->covered ? 0 : keys;
}

/* `dropped` gets the keys that the client has to drop by itself once the write has run. */
static const char *draw_write(struct fleet *fleet, const struct caching_client *client, int key,
                              uint64_t *dropped)
{
    const char *write;
    do write = kinds[key % CACHING_KEYS_PER_TAG].writes[draw_between(&fleet->workload, 0, 7)];
    while (!write);
    if (client->mode & TRACKING_NOLOOP)
        *dropped = key_bit(key) | (strchr(write, '&') ? key_bit(neighbour_of(key)) : 0);
    return write;
}

/* INFO makes the transaction wait for the other shards, in the middle of its reply. */
static void transact(struct machine *m, struct caching_client *client, int key)
{
    struct prng *prng = &m->fleet->workload;
    struct cache_request exec = {.fills = opt(m, client, key, key_bit(key)), .first_item = 1};
    say_plain(m, client, "MULTI", key);
    say_plain(m, client, "PTTL @", key);
    say_plain(m, client, kinds[key % CACHING_KEYS_PER_TAG].read, key);
    if (draw_one_in(prng, 3)) say_plain(m, client, draw_write(m->fleet, client, key, &exec.drops), key);
    if (draw_one_in(prng, 5)) say_plain(m, client, "INFO clients", key);
    say(m, client, "EXEC", key, exec);
}

static void read_strings(struct machine *m, struct caching_client *client, int key)
{
    const int tags = m->fleet->plan.tags;
    const int other = draw_between(&m->fleet->workload, key / CACHING_KEYS_PER_TAG, tags - 1);
    const int second = other * CACHING_KEYS_PER_TAG + STRINGS - 1;
    char command[32];
    if (second <= key || client->cache.keys & key_bit(second)) return;
    snprintf(command, sizeof command, "MGET @ {%s}%d", m->fleet->tags[other].name, second);
    say(m, client, command, key,
        (struct cache_request){.fills = opt(m, client, key, key_bit(key) | key_bit(second))});
}

static void read_key(struct machine *m, struct caching_client *client, int key)
{
    const int kind = key % CACHING_KEYS_PER_TAG;
    const int way = draw_between(&m->fleet->workload, 1, 8);
    const char *read = kinds[kind].read;
    if (way <= 2) {
        transact(m, client, key);
    } else if (way == 3 && kind < STRINGS) {
        read_strings(m, client, key);
    } else {
        if (way == 4 && kind < STRINGS) read = "EVAL return_redis.call('GET',KEYS[1]) 1 @";
        if (way == 4 && kind == CACHING_KEYS_PER_TAG - 1) read = "XREAD BLOCK 20 STREAMS @ 0";
        say(m, client, read, key,
            (struct cache_request){.fills = opt(m, client, key, key_bit(key)),
                                   .first_item = CACHE_WHOLE_REPLY});
    }
}

static void disturb(struct machine *m, struct caching_client *client)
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
    const int index =
        draw_between(&m->fleet->workload, 0, ARRAY_LEN(commands) - !m->fleet->plan.is_standalone);
    m->fleet->counts.faults++;
    if (index < (int)ARRAY_LEN(commands)) {
        say_plain(m, client, commands[index], 0);
        return;
    }
    say_plain(m, client, "CONFIG SET maxmemory-policy allkeys-random maxmemory 1", 0);
    say_plain(m, client, "CONFIG SET maxmemory 0", 0);
}

static void send_batch(struct machine *m, struct caching_client *client)
{
    struct fleet *fleet = m->fleet;
    for (int count = draw_between(&fleet->workload, 1, CLIENT_BATCH_MAX); count; count--) {
        const int key = draw_length(&fleet->workload, key_count(fleet)) - 1;
        const int kind = draw_between(&fleet->workload, 1, 300);
        struct cache_request write = {0};
        if (kind == 1) {
            disturb(m, client);
        } else if (kind <= 60) {
            const char *command = draw_write(fleet, client, key, &write.drops);
            say(m, client, command, key, write);
        } else if (!(client->cache.keys & key_bit(key))) {
            read_key(m, client, key);
        }
    }
    send_all(m, client);
}

/* ---- connections ---- */

static struct caller *connect_to(const struct machine *m)
{
    struct caller *caller = caller_connect(m->io, m->id);
    caller->keeps = true;
    return caller;
}

static void connect_client(struct machine *m, struct caching_client *client, unsigned mode, bool redirects)
{
    *client = (struct caching_client){.caller = connect_to(m), .mode = mode, .is_set_up = !mode};
    say(m, client, "HELLO 3", 0, (struct cache_request){.is_setup = true});
    if (redirects) {
        client->target = connect_to(m);
        caller_say(client->target, "CLIENT ID");
        reply_array(&client->target->out, 2); /* caller_say() has no way to write an underscore */
        reply_bulk_text(&client->target->out, "SUBSCRIBE");
        reply_bulk_text(&client->target->out, "__redis__:invalidate");
    }
    send_all(m, client);
}

static void draw_connection(struct machine *m, struct caching_client *client)
{
    static const unsigned modes[] = {0, 0, TRACKING_OPTIN, TRACKING_OPTOUT, TRACKING_BCAST};
    struct prng *prng = &m->fleet->workload;
    const unsigned mode = TRACKING_ON | modes[draw_between(prng, 0, ARRAY_LEN(modes) - 1)] |
                          (draw_one_in(prng, 4) ? TRACKING_NOLOOP : 0);
    const bool tracks = !draw_one_in(prng, 6);
    connect_client(m, client, tracks ? mode : 0, tracks && draw_one_in(prng, 5));
}

static void turn_tracking_on(struct machine *m, struct caching_client *client)
{
    const unsigned mode = client->mode;
    const bool has_prefix = mode & TRACKING_BCAST && draw_one_in(&m->fleet->workload, 2);
    char command[128];
    int len = snprintf(command, sizeof command, "CLIENT TRACKING ON%s%s%s%s",
                       mode & TRACKING_BCAST ? " BCAST" : "", mode & TRACKING_OPTIN ? " OPTIN" : "",
                       mode & TRACKING_OPTOUT ? " OPTOUT" : "", mode & TRACKING_NOLOOP ? " NOLOOP" : "");
    if (has_prefix)
        len += snprintf(command + len, sizeof command - (size_t)len, " PREFIX {%s}", m->fleet->tags[0].name);
    if (client->target)
        snprintf(command + len, sizeof command - (size_t)len, " REDIRECT %" PRId64, client->cache.target_id);
    client->covered = has_prefix ? key_bit(CACHING_KEYS_PER_TAG) - 1 : UINT64_MAX;
    client->is_set_up = true;
    say(m, client, command, 0, (struct cache_request){.is_setup = true});
    send_all(m, client);
}

static void close_caller(struct caller *caller)
{
    if (!caller || !caller->conn) return;
    io_close(caller->conn);
    caller->conn = NULL;
}

static void disconnect(struct caching_client *client)
{
    close_caller(client->caller);
    close_caller(client->target);
    *client = (struct caching_client){0};
}

static void go_on(struct machine *m, struct caching_client *client)
{
    if (!m->fleet->has_caching_load || client->cache.count) return;
    if (!client->caller)
        draw_connection(m, client);
    else if (draw_one_in(&m->fleet->workload, 200))
        disconnect(client);
    else if (client->is_set_up)
        send_batch(m, client);
    else if (!client->target || client->cache.is_subscribed)
        turn_tracking_on(m, client);
}

void caching_tick(struct fleet *fleet)
{
    if (!fleet->plan.is_standalone && !draw_one_in(&fleet->workload, 3)) return;
    FOR_MACHINES(m, fleet) {
        if (!machine_serves(m)) continue;
        FOR_CACHING_CLIENTS(client, m) go_on(m, client);
    }
}

static void hear(struct machine *m, struct caching_client *client)
{
    struct cache *cache = &client->cache;
    if (!client->caller) return;
    if (!cache_hear(cache, &client->caller->in, false) ||
        (client->target && !cache_hear(cache, &client->target->in, true)))
        fleet_fail(m->fleet, "answer", "node %d sends an invalid message, or a reply too many", m->id);
    m->fleet->counts.invalidations += cache->invalidations;
    cache->invalidations = 0;
    if (cache->has_failed_setup || !client->caller->conn || (client->target && !client->target->conn))
        disconnect(client);
}

void caching_hear(struct machine *m)
{
    hear(m, &m->caching->auditor);
    FOR_CACHING_CLIENTS(client, m)
    {
        const bool has_waited = client->cache.count;
        hear(m, client);
        if (has_waited && client->caller && draw_one_in(&m->fleet->workload, 2)) go_on(m, client);
    }
}

/* ---- for the oracle ---- */

static struct caching_client *auditor_of(struct machine *m)
{
    if (!m->caching->auditor.caller) connect_client(m, &m->caching->auditor, 0, false);
    return &m->caching->auditor;
}

void caching_read_all(struct machine *m)
{
    struct caching_client *auditor = auditor_of(m);
    auditor->cache.keys = 0;
    for (int key = 0; key < key_count(m->fleet); key++)
        say(m, auditor, kinds[key % CACHING_KEYS_PER_TAG].read, key,
            (struct cache_request){.fills = key_bit(key), .first_item = CACHE_WHOLE_REPLY});
    send_all(m, auditor);
}

void caching_write_all(struct machine *m)
{
    struct caching_client *auditor = auditor_of(m);
    for (int key = 0; key < key_count(m->fleet); key++)
        say_plain(m, auditor, kinds[key % CACHING_KEYS_PER_TAG].writes[0], key);
    send_all(m, auditor);
}

void caching_ping(struct machine *m, struct caching_client *client)
{
    say_plain(m, client, "PING", 0);
    say_plain(m, client, "PING", 0); /* invalidations may follow the first reply */
    client->cache.awaits_pong = client->target != NULL;
    if (client->target) caller_say(client->target, "PING"); /* it may have failed unnoticed */
    send_all(m, client);
}
