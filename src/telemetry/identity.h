/* identity: who this process is to those who monitor it, by the variables of Datadog and OpenTelemetry.
 *
 *     service   DD_SERVICE, OTEL_SERVICE_NAME     else "weft"
 *     env       DD_ENV                            else none
 *     version   DD_VERSION                        else weft's
 *     others    DD_TAGS (a:b,c:d or a:b c:d), OTEL_RESOURCE_ATTRIBUTES (a=b,c=d), also for the three
 *
 * What is said first here counts. Pure. Tests: test/unit/telemetry/push_test.c. */
#ifndef WEFT_TELEMETRY_IDENTITY_H
#define WEFT_TELEMETRY_IDENTITY_H

#include <stdbool.h>
#include <stddef.h>

#define IDENTITY_TAGS_MAX 32
#define IDENTITY_TEXT_MAX 128

enum { IDENTITY_SERVICE, IDENTITY_ENV, IDENTITY_VERSION, IDENTITY_OTHERS };

struct identity {
    size_t count;
    /* Printable ASCII without " \ , | #, for which _ stands; cut if too long. A value may be "". */
    struct identity_tag {
        char name[IDENTITY_TEXT_MAX], value[IDENTITY_TEXT_MAX];
    } tags[IDENTITY_TAGS_MAX];
};

void identity_read(struct identity *identity, char *const *environment);
/* Unless it has a value already, or there is no room. `value` NULL: nothing. */
void identity_add(struct identity *identity, const char *name, const char *value);
const char *identity_otel_name(const struct identity *identity, size_t index); /* "service.name" … */

/* The next of "a=b, c=d%20e", which becomes shorter. False: there is none. What is malformed is "". */
bool identity_next_pair(const char **list, char *name, size_t name_room, char *value, size_t value_room);

#endif
