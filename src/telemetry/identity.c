/* See identity.h. */
#include "telemetry/identity.h"

#include <stdio.h>

#include "base/environment.h"
#include "command/command.h"
#include "http/text.h"

static const char *const names[IDENTITY_OTHERS][3] = {
    {"service", "service.name", "DD_SERVICE"},
    {"env", "deployment.environment.name", "DD_ENV"},
    {"version", "service.version", "DD_VERSION"},
};

static void copy(char to[IDENTITY_TEXT_MAX], const char *from)
{
    snprintf(to, IDENTITY_TEXT_MAX, "%.*s", IDENTITY_TEXT_MAX - 1, from);
    for (; *to; to++)
        if (*to < ' ' || *to > '~' || strchr("\"\\,|#", *to)) *to = '_';
}

const char *identity_otel_name(const struct identity *identity, size_t index)
{
    return index < IDENTITY_OTHERS ? names[index][1] : identity->tags[index].name;
}

void identity_add(struct identity *identity, const char *name, const char *value)
{
    size_t i = 0;
    if (!name[0] || !value) return;
    if (strcmp(name, "deployment.environment") == 0) name = "env"; /* as it was called until 2024 */
    while (i < identity->count && strcmp(name, identity->tags[i].name) != 0 &&
           strcmp(name, identity_otel_name(identity, i)) != 0)
        i++;
    if (i == IDENTITY_TAGS_MAX) return;
    if (i == identity->count) copy(identity->tags[identity->count++].name, name);
    if (!identity->tags[i].value[0]) copy(identity->tags[i].value, value);
}

static void unescape(const char *from, const char *end, char *to, size_t room)
{
    while (from < end && *from == ' ') from++;
    while (from < end && strchr(" \r\n", end[-1])) end--;
    if (!http_unescape(from, (size_t)(end - from), to, room)) to[0] = 0;
}

bool identity_next_pair(const char **list, char *name, size_t name_room, char *value, size_t value_room)
{
    if (!*list || !**list) return false;
    const char *end = strchrnul(*list, ','), *sign = *list + strcspn(*list, "=,");
    unescape(*list, sign, name, name_room);
    unescape(sign + (sign < end), end, value, value_room);
    *list = end + (*end != 0);
    return true;
}

static void add_datadog_tags(struct identity *identity, const char *list)
{
    char tag[2 * IDENTITY_TEXT_MAX];
    for (size_t len; list && *(list += strspn(list, ", ")); list += len) {
        len = strcspn(list, ", ");
        snprintf(tag, sizeof tag, "%.*s", (int)(len < sizeof tag ? len : sizeof tag - 1), list);
        char *value = strchrnul(tag, ':');
        if (*value) *value++ = 0;
        identity_add(identity, tag, value);
    }
}

void identity_read(struct identity *identity, char *const *environment)
{
    char name[IDENTITY_TEXT_MAX], value[8 * IDENTITY_TEXT_MAX];
    memset(identity, 0, sizeof *identity);
    for (int i = 0; i < IDENTITY_OTHERS; i++) {
        const char *said = environment_get(environment, names[i][2]);
        identity_add(identity, names[i][0], said ? said : "");
    }
    identity_add(identity, "service", environment_get(environment, "OTEL_SERVICE_NAME"));
    add_datadog_tags(identity, environment_get(environment, "DD_TAGS"));
    const char *list = environment_get(environment, "OTEL_RESOURCE_ATTRIBUTES");
    while (identity_next_pair(&list, name, sizeof name, value, sizeof value))
        identity_add(identity, name, value);
    identity_add(identity, "service", "weft");
    identity_add(identity, "version", WEFT_VERSION);
}
