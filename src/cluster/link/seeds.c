/* See seeds.h. */
#include "cluster/link/seeds.h"

#include <stdlib.h>

static bool parse_seed(const char *at, size_t len, struct member_address *seed)
{
    const char *colon = memrchr(at, ':', len);
    if (!colon) return false;
    const size_t brackets = *at == '[' && colon[-1] == ']';
    const size_t host_len = (size_t)(colon - at) - 2 * brackets;
    const long port = strtol(colon + 1, NULL, 10);
    if (!host_len || host_len >= sizeof seed->host || port < 1 || port > UINT16_MAX) return false;
    memcpy(seed->host, at + brackets, host_len);
    seed->port = (uint16_t)port;
    return !strpbrk(seed->host, "/|\"'[]=@"); /* a URL, or another separator */
}

bool seeds_parse(const char *text, struct member_address seeds[MEMBERSHIP_SEEDS_MAX], unsigned *count)
{
    *count = 0;
    for (const char *at = text; at && *at;) {
        const size_t len = strcspn(at, ",; \t\r\n");
        if (len && (*count == MEMBERSHIP_SEEDS_MAX || !parse_seed(at, len, &seeds[(*count)++]))) return false;
        at += len ? len : 1;
    }
    return true;
}

static bool is_loopback(const char *host)
{
    return strcmp(host, "127.0.0.1") == 0 || strcmp(host, "localhost") == 0;
}

static bool is_own(const struct config *config, const struct member_address *seed)
{
    const int64_t announced_port =
        config->cluster_announce_bus_port ? config->cluster_announce_bus_port : config->cluster_port;
    if (seed->port == announced_port && strcmp(seed->host, config->cluster_announce_ip.ptr) == 0) return true;
    if (seed->port != config->cluster_port) return false;
    /* Links are accepted only at the first address. */
    const char *bound = config->bind_count ? config->bind[0].ptr : "*";
    if (*bound == '-') bound++;
    if (strcmp(seed->host, bound) == 0) return true;
    return is_loopback(seed->host) && (is_loopback(bound) || strcmp(bound, "*") == 0);
}

bool seeds_are_own(const struct config *config, const struct member_address *seeds, unsigned count)
{
    for (unsigned i = 0; i < count; i++)
        if (!is_own(config, &seeds[i])) return false;
    return true;
}
