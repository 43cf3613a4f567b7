/* See text.h. */
#include "http/text.h"
#include "base/calendar.h"

#include <ctype.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

void http_print(struct http_text *text, const char *format, ...)
{
    size_t room = text->room - text->len;
    va_list arguments;
    va_start(arguments, format);
    size_t len = (size_t)vsnprintf(text->at + text->len, room, format, arguments);
    va_end(arguments);
    text->is_cut |= len >= room;
    text->len += len < room ? len : room - 1;
}

void http_escape(struct http_text *text, const char *from, const char *plain)
{
    for (const unsigned char *c = (const unsigned char *)from; *c; c++) {
        bool stays = (*c < 128 && isalnum(*c)) || strchr("-._~", *c) || strchr(plain, *c);
        http_print(text, stays ? "%c" : "%%%02X", *c);
    }
}

bool http_unescape(const char *from, size_t len, char *to, size_t room)
{
    size_t used = 0;
    for (size_t i = 0; i < len; i++) {
        char c = from[i];
        if (c == '%') {
            if (len - i < 3 || !isxdigit((uint8_t)from[i + 1]) || !isxdigit((uint8_t)from[i + 2]))
                return false;
            c = (char)strtol((char[]){from[i + 1], from[i + 2], 0}, NULL, 16);
            i += 2;
        }
        if (c == 0 || used + 1 >= room) return false;
        to[used++] = c;
    }
    to[used] = 0;
    return true;
}

bool http_is_word(const char *text)
{
    const char *c = text;
    while (*c > ' ' && *c <= '~') c++;
    return c > text && *c == 0;
}

const char *http_find_field(const char *fields, size_t len, const char *name)
{
    const char *end = fields + len;
    for (const char *at = fields, *value; at < end; at = value + strlen(value) + 1) {
        value = at + strlen(at) + 1;
        if (value > end) break;
        if (strcasecmp(at, name) == 0) return value;
    }
    return NULL;
}

int64_t http_content_length(const char *fields, size_t len)
{
    const char *value = http_find_field(fields, len, "content-length");
    if (!value || http_find_field(fields, len, "transfer-encoding")) return -1;
    return strtoll(value, NULL, 10);
}

/* Copies a name, an IPv4 address or an IPv6 address in brackets. Returns what follows; NULL: no host. */
static const char *take_host(const char *at, char host[HTTP_HOST_MAX])
{
    static const char name[] = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789.-_";
    const bool is_ipv6 = *at == '[';
    at += is_ipv6;
    size_t len = strspn(at, is_ipv6 ? "0123456789abcdefABCDEF:." : name);
    if (is_ipv6 && len > 0 && at[len] == '%') len += 1 + strspn(at + len + 1, name); /* its zone */
    if (len == 0 || len >= HTTP_HOST_MAX || (is_ipv6 && at[len] != ']')) return NULL;
    memcpy(host, at, len);
    host[len] = 0;
    return at + len + is_ipv6;
}

bool http_url_parse(const char *text, struct http_url *url)
{
    *url = (struct http_url){.tls = strncmp(text, "https://", 8) == 0};
    if (!url->tls && strncmp(text, "http://", 7) != 0) return false;
    if (!http_is_word(text) || strchr(text, '#')) return false;
    const char *at = take_host(text + (url->tls ? 8 : 7), url->host);
    if (!at) return false;
    unsigned port = url->tls ? 443 : 80;
    if (*at == ':')
        for (port = 0, at++; isdigit((uint8_t)*at) && port <= UINT16_MAX; at++)
            port = 10 * port + (*at - '0');
    if (port == 0 || port > UINT16_MAX || (*at && *at != '/') || strlen(at) >= HTTP_PATH_MAX) return false;
    url->port = (uint16_t)port;
    strcpy(url->path, at);
    return true;
}

void http_print_host(struct http_text *text, const struct http_url *url)
{
    http_print(text, strchr(url->host, ':') ? "[%s]" : "%s", url->host);
    if (url->port != (url->tls ? 443 : 80)) http_print(text, ":%u", url->port);
}

int64_t http_date_s(const char *text)
{
    static const char months[] = "JanFebMarAprMayJunJulAugSepOctNovDec";
    struct calendar d = {0};
    char month[4];
    if (!text) return -1;
    if (sscanf(text, "%*3s, %2d %3s %4d %2d:%2d:%2d", &d.day, month, &d.year, &d.hour, &d.minute,
               &d.second) == 6) {
        const char *found = strstr(months, month);
        d.month =
            found && strlen(month) == 3 && (found - months) % 3 == 0 ? (int)(found - months) / 3 + 1 : 0;
    } else if (sscanf(text, "%4d-%2d-%2dT%2d:%2d:%2d", &d.year, &d.month, &d.day, &d.hour, &d.minute,
                      &d.second) != 6) {
        return -1;
    }
    bool is_date = d.year >= 1970 && d.month >= 1 && d.month <= 12 && d.day >= 1 && d.day <= 31;
    bool is_time = (unsigned)d.hour < 24 && (unsigned)d.minute < 60 && (unsigned)d.second <= 60;
    return is_date && is_time ? calendar_seconds(d) : -1;
}
