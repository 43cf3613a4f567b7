/* Addresses and URLs. */
#include "tools/admin/endpoint.h"

#include <ctype.h>

#include "tools/admin/options.h"
#include "tools/admin/run.h"

static const char *decode(const char *at, const char *end, const char *what)
{
    char text[4096];
    int len = 0;
    if (end - at > (long)sizeof text) fail_usage("the login in %s is too long", what);
    for (; at < end; at++) {
        char byte = *at;
        if (byte == '%') {
            const bool is_hex = end - at > 2 && isxdigit((uint8_t)at[1]) && isxdigit((uint8_t)at[2]);
            byte = is_hex ? (char)strtol(format("%.2s", at + 1), NULL, 16) : 0;
            if (!byte) fail_usage("%s has an invalid %% escape; write a percent sign as %%25", what);
            at += 2;
        }
        text[len++] = byte;
    }
    return len ? format("%.*s", len, text) : NULL;
}

/* Returns the URL's host and port. */
static const char *parse_url(struct endpoint *endpoint, const char *url, const char *what)
{
    if (starts_with(url, "rediss://") || starts_with(url, "valkeys://"))
        endpoint->uses_tls = true;
    else if (!starts_with(url, "redis://") && !starts_with(url, "valkey://"))
        fail_usage("%s must begin with redis:// or rediss://", what);
    const char *at = url + strcspn(url, ":") + strlen("://"), *login_end = strrchr(at, '@');
    if (login_end) {
        const char *colon = memchr(at, ':', login_end - at);
        const char *password = decode(colon ? colon + 1 : at, login_end, what);
        if (colon && colon > at) endpoint->user = decode(at, colon, what);
        if (password) endpoint->password = password;
        at = login_end + 1;
    }
    return format("%.*s", (int)strcspn(at, "/"), at);
}

void endpoint_parse(struct endpoint *endpoint, const char *text, const char *what)
{
    if (strstr(text, "://")) text = parse_url(endpoint, text, what);
    const bool is_bracketed = *text == '[';
    const char *host = text + is_bracketed, *end = host + strcspn(host, is_bracketed ? "]" : ":");
    const char *rest = end + (*end == ']');
    if (end == host || strpbrk(text, "@/ ") || (is_bracketed && !*end) || (*rest && *rest != ':'))
        fail_usage("%s must be HOST:PORT, [IPV6]:PORT or a redis:// URL", what);
    endpoint->host = format("%.*s", (int)(end - host), host);
    if (!*rest) return;
    options_number(rest + 1, UINT16_MAX, format("the port of %s", what));
    endpoint->port = rest + 1;
}

struct endpoint endpoint_at(struct endpoint endpoint, const char *host, const char *port)
{
    endpoint.socket = NULL;
    endpoint.host = host;
    endpoint.port = port;
    return endpoint;
}

const char *endpoint_name(const struct endpoint *endpoint)
{
    if (endpoint->socket) return endpoint->socket;
    return format(strchr(endpoint->host, ':') ? "[%s]:%s" : "%s:%s", endpoint->host, endpoint->port);
}

const char *endpoint_argument(const struct endpoint *endpoint)
{
    return format("%s%s", endpoint->uses_tls ? "rediss://" : "", endpoint_name(endpoint));
}
