/* See json.h. */
#include "sim/workload/json.h"

#include <stdio.h>

#include "base/check.h"
#include "sim/plan/draw.h"

#define KINDS      "nsbao"
#define LONG_BYTES 5000 /* more than the server keeps as one text */
#define MANY       150  /* children of a wide container, which is mostly as long */

#define ONE_OF(prng, ...)                                                                                    \
    ((const char *[]){__VA_ARGS__}[prng_below(prng, sizeof((const char *[]){__VA_ARGS__}) / sizeof(char *))])

static void put(struct buffer *out, const char *text)
{
    buffer_append(out, text, strlen(text));
}

static void put_integer(struct buffer *out, int number)
{
    char text[12];
    buffer_append(out, text, (size_t)snprintf(text, sizeof text, "%d", number));
}

static void put_string(struct prng *prng, int most, struct buffer *out)
{
    const char letter = (char)draw_between(prng, 'a', 'z');
    put(out, "\"");
    for (int len = draw_between(prng, 0, most); len; len--) buffer_append(out, &letter, 1);
    put(out, "\"");
}

static void put_value(struct prng *prng, char kind, int depth, bool is_narrow, struct buffer *out);

static void put_container(struct prng *prng, bool is_object, int depth, bool is_narrow, struct buffer *out)
{
    const int first = draw_between(prng, 0, 4);
    const int count = depth ? 6 - draw_length(prng, 6) + !draw_one_in(prng, 4) : 0;
    const int more = count && !is_narrow && draw_one_in(prng, 60) ? MANY : 0;
    put(out, is_object ? "{" : "[");
    for (int i = 0; i < count && i < 5; i++) {
        const char kind = KINDS[(first + i) % 5];
        if (i) put(out, ",");
        if (is_object) put(out, (char[]){'"', kind, '"', ':', 0});
        put_value(prng, draw_one_in(prng, 8) ? (char)'v' : kind, depth - 1, is_narrow, out);
    }
    for (int i = 0; i < more; i++) {
        put(out, is_object ? ",\"m" : ",");
        if (is_object) put_integer(out, i);
        if (is_object) put(out, "\":");
        put_string(prng, 50, out);
    }
    put(out, is_object ? "}" : "]");
}

static void put_value(struct prng *prng, char kind, int depth, bool is_narrow, struct buffer *out)
{
    switch (kind == 'v' ? KINDS[prng_below(prng, sizeof KINDS)] : kind) {
    case 'n':
        put_integer(out, draw_between(prng, -20, 20));
        put(out, ONE_OF(prng, "", "", "", "", "", ".0", ".25", ".5"));
        break;
    case 's': put_string(prng, draw_one_in(prng, 60) ? LONG_BYTES : 4, out); break;
    case 'b': put(out, ONE_OF(prng, "true", "false")); break;
    case 'a': put_container(prng, false, depth, is_narrow, out); break;
    case 'o': put_container(prng, true, depth, is_narrow, out); break;
    case 'x': put(out, ONE_OF(prng, "[1,", "{\"n\"}", "\"open", "[1]]", "nothing")); break;
    default: put(out, "null");
    }
}

void workload_json_value(struct prng *prng, char kind, bool is_narrow, struct buffer *out)
{
    put_value(prng, kind, draw_between(prng, 1, 2), is_narrow, out);
}

void workload_json_path(struct prng *prng, char kind, bool may_descend, struct buffer *out)
{
    put(out, "$");
    if (kind == 'r' || (kind == 'o' && draw_one_in(prng, 3))) return;
    if (kind == 'v') kind = KINDS[prng_below(prng, 5)];
    put(out, ONE_OF(prng, "", "", "", "", "", "", ".o", ".o", ".o.o", ".a[-1]", ".a[*]", ".*"));
    if (draw_one_in(prng, 4)) {
        put(out, ONE_OF(prng, ".a[0]", ".a[1]", ".a[-1]", ".a[-2]", ".a[70]", ".m70", ".a[*]", ".*"));
        return;
    }
    put(out, may_descend && draw_one_in(prng, 5) ? ".." : ".");
    buffer_append(out, &kind, 1);
}
