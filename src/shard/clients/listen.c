/* Listening: shard 0 accepts for all, through these doors: plain TCP, TLS, Sentinel's two, a Unix socket. All
 * but that have a listener for each address of `bind`; the user of an accept is its door. CONFIG SET port,
 * tls-port or bind opens them anew; where that fails, what was there before is opened again. */
#include "shard/clients/listen.h"
#include "shard/internal.h"

#include <errno.h>
#include <stdio.h>

const char *listen_numeric(const char *address)
{
    if (strcmp(address, "*") == 0) return "0.0.0.0";
    if (strcmp(address, "localhost") == 0) return "127.0.0.1"; /* other names are not looked up */
    return strcmp(address, "::*") == 0 ? "::" : address;
}

static int64_t port_of(const struct config *config, enum shard_door_kind kind)
{
    if (kind == DOOR_SENTINEL) return config->sentinel_port;
    if (kind == DOOR_REPLICA) return config->sentinel_replica_port;
    return kind == DOOR_TLS ? config->tls_port : config->port;
}

bool listen_has_tls(const struct config *config, enum shard_door_kind door)
{
    return door == DOOR_TLS || (config->tls_sentinel && (door == DOOR_SENTINEL || door == DOOR_REPLICA));
}

static _Atomic uint16_t *bound_port(struct node *node, enum shard_door_kind kind)
{
    if (kind == DOOR_SENTINEL) return &node->sentinel_port;
    if (kind == DOOR_REPLICA) return &node->replica_port;
    return kind == DOOR_TLS ? &node->tls_port : &node->port;
}

enum shard_door_kind listen_door_kind(const struct shard *shard, const void *accept_user)
{
    return (enum shard_door_kind)((const struct shard_door *)accept_user - shard->entrances);
}

/* Tells the log where clients can connect. */
static void tell(const struct shard *shard, const char *address, uint16_t port, const char *how)
{
    const struct node_host *host = &shard->node->host;
    char line[512];
    if (port)
        snprintf(line, sizeof line, strchr(address, ':') ? "Listening on [%s]:%u%s" : "Listening on %s:%u%s",
                 address, port, how);
    else
        snprintf(line, sizeof line, "Listening on %s", address);
    if (host->log) host->log(host->context, CONFIG_LOG_NOTICE, line);
}

bool listen_is_missing(int result)
{
    return result == -EADDRNOTAVAIL || result == -EAFNOSUPPORT || result == -EPFNOSUPPORT ||
           result == -EPROTONOSUPPORT || result == -ESOCKTNOSUPPORT || result == -ENOPROTOOPT;
}

/* 0 or -errno, with a sentence. */
static int listen_on(struct shard *shard, enum shard_door_kind kind, const char *address, int64_t port,
                     char *error, size_t error_len)
{
    struct shard_door *door = &shard->entrances[kind];
    struct io_listener **slot = &door->listeners[door->count];
    int result =
        io_listen_tcp(shard->io, address, (uint16_t)port, (int)shard->config.tcp_backlog, door, slot);
    if (result == 0) {
        uint16_t bound = io_listener_port(*slot);
        static const char *const uses[DOOR_KINDS] = {"", " (TLS)", " (Sentinel)", " (as Sentinel's replica)"};
        *bound_port(shard->node, kind) = bound;
        door->count++;
        tell(shard, address, bound, uses[kind]);
        return 0;
    }
    snprintf(error, error_len, "Could not create server TCP listening socket %s:%lld: %s", address,
             (long long)port, result == -EINVAL ? "Not an IP address" : strerror(-result));
    return result;
}

static void shut(struct shard *shard, enum shard_door_kind kind)
{
    struct shard_door *door = &shard->entrances[kind];
    while (door->count) io_unlisten(door->listeners[--door->count]);
}

/* Listens on all addresses of this configuration, or on none: -1. */
static int listen_tcp(struct shard *shard, enum shard_door_kind kind, const struct config *config,
                      char *error, size_t error_len)
{
    int64_t port = port_of(config, kind);
    const bool is_on = kind == DOOR_REPLICA ? config->sentinel_port != 0 : port != 0;
    for (int i = 0; is_on && i < config->bind_count; i++) {
        const char *address = config->bind[i].ptr;
        if (!port) port = shard->node->replica_port; /* the kernel chooses it for the first address */
        bool optional = *address == '-';
        if (optional) address++;
        int result = listen_on(shard, kind, listen_numeric(address), port, error, error_len);
        if (result == 0 || (optional && listen_is_missing(result))) continue;
        shut(shard, kind);
        return -1;
    }
    if (port && config->bind_count && !shard->entrances[kind].count) {
        snprintf(error, error_len, "Could not listen on any address");
        return -1;
    }
    return 0;
}

static int listen_unix(struct shard *shard, char *error, size_t error_len)
{
    const struct config *config = &shard->config;
    struct shard_door *door = &shard->entrances[DOOR_UNIX];
    if (!config->unixsocket.len) return 0;
    int result = io_listen_unix(shard->io, config->unixsocket.ptr, (uint32_t)config->unixsocketperm,
                                (int)config->tcp_backlog, door, door->listeners);
    if (result != 0) {
        snprintf(error, error_len, "Could not create Unix socket %s: %s", config->unixsocket.ptr,
                 strerror(-result));
        return -1;
    }
    door->count = 1;
    tell(shard, config->unixsocket.ptr, 0, "");
    return 0;
}

int shard_listen(struct shard *shard, char *error, size_t error_len)
{
    const struct config *config = &shard->config;
    if (!secure_configure(shard, error, error_len)) return -1;
    for (enum shard_door_kind kind = DOOR_TCP; kind < DOOR_UNIX; kind++)
        if (listen_tcp(shard, kind, config, error, error_len) != 0) return -1;
    return listen_unix(shard, error, error_len);
}

static bool same_addresses(const struct config *a, const struct config *b)
{
    if (a->bind_count != b->bind_count) return false;
    for (int i = 0; i < a->bind_count; i++)
        if (strcmp(a->bind[i].ptr, b->bind[i].ptr) != 0) return false;
    return true;
}

int listen_again(struct shard *shard, const struct config *old)
{
    char error[256];
    int result = 0;
    for (enum shard_door_kind kind = DOOR_TCP; kind < DOOR_UNIX; kind++) {
        if (port_of(old, kind) == port_of(&shard->config, kind) && same_addresses(old, &shard->config))
            continue;
        shut(shard, kind);
        if (listen_tcp(shard, kind, &shard->config, error, sizeof error) == 0) continue;
        listen_tcp(shard, kind, old, error, sizeof error);
        result = -1;
    }
    return result;
}

void listen_end(struct shard *shard)
{
    for (enum shard_door_kind kind = DOOR_TCP; kind < DOOR_KINDS; kind++) shut(shard, kind);
}

static bool is_wildcard(const char *address)
{
    const char *number = listen_numeric(address + (*address == '-'));
    return strcmp(number, "0.0.0.0") == 0 || strcmp(number, "::") == 0;
}

static bool has_wildcard(const struct config *config)
{
    for (int i = 0; i < config->bind_count; i++)
        if (is_wildcard(config->bind[i].ptr)) return true;
    return false;
}

static bool listens_already(const struct config *config, const char *address)
{
    for (int i = 0; i < config->bind_count; i++)
        if (strcmp(config->bind[i].ptr + (config->bind[i].ptr[0] == '-'), address) == 0) return true;
    return false;
}

const char *listen_probe(struct shard *shard, const struct config *old, const struct config *next,
                         enum shard_door_kind kind, const char **name)
{
    int64_t wanted = port_of(next, kind);
    bool is_same = wanted == port_of(old, kind);
    for (int i = 0; wanted && i < next->bind_count; i++) {
        const char *address = next->bind[i].ptr;
        bool optional = *address == '-';
        if (optional) address++;
        if (is_same && listens_already(old, address)) continue;
        /* What this process has itself is in the way at the same port: there only the address is tried. */
        bool meets_own = is_same && (is_wildcard(address) || has_wildcard(old));
        uint16_t port = meets_own ? 0 : (uint16_t)wanted;
        struct io_listener *listener;
        int result = io_listen_tcp(shard->io, listen_numeric(address), port, 1, NULL, &listener);
        if (result == 0) {
            io_unlisten(listener);
            continue;
        }
        if (optional && listen_is_missing(result)) continue;
        *name = is_same ? "bind" : kind == DOOR_TLS ? "tls-port" : "port";
        return is_same ? "Failed to bind to specified addresses."
                       : "Unable to listen on this port. Check server logs.";
    }
    return NULL;
}
