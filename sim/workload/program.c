/* Texts of scripts, and what can be seen in them: see program.h. */
#include "sim/workload/program.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "base/sha1.h"

static const char body[] =
    "local words, out, at = {}, {}, 1\n"
    "for i = 1, #KEYS do words[i] = KEYS[i] end\n"
    "for i = 1, #ARGV do words[#KEYS + i] = ARGV[i] end\n"
    "while at < #words do\n"
    "  local what, from = words[at], at + 2\n"
    "  at = from + tonumber(words[at + 1])\n"
    "  if what == 'call' then\n"
    "    out[#out + 1] = redis.call(unpack(words, from, at - 1))\n"
    "  elseif what == 'pcall' then\n"
    "    out[#out + 1] = redis.pcall(unpack(words, from, at - 1))\n"
    "  elseif what == 'spin' then\n"
    "    for i = 1, tonumber(words[from]) do end\n"
    "  elseif what == 'resp' then\n"
    "    redis.setresp(tonumber(words[from]))\n"
    "  elseif what == 'version' then\n"
    "    out[#out + 1] = version\n"
    "  elseif what == 'raise' then\n"
    "    error({err = words[from]})\n"
    "  elseif what == 'last' then\n"
    "    return out[#out]\n"
    "  end\n"
    "end\n"
    "return out\n";

struct slice program_text(int version, char *out)
{
    static const char *const heads[] = {"", "", "", "", "#!lua\n", "#!lua flags=no-writes\n",
                                        "#!lua flags=allow-oom\n", "#!lua flags=no-writes,allow-oom\n"};
    int len = snprintf(out, PROGRAM_TEXT_MAX, "%slocal version = %d\n%s", heads[version % (int)ARRAY_LEN(heads)],
                       version, body);
    CHECK(len < PROGRAM_TEXT_MAX);
    return (struct slice){out, (size_t)len};
}

struct slice program_library(int version, char *out)
{
    static const char *const flags[] = {"", "'no-writes'", "", "'allow-oom'", "'no-writes', 'allow-oom'"};
    int len = snprintf(out, PROGRAM_TEXT_MAX,
                       "#!lua name=l%d\nlocal version = %d\nlocal function run(KEYS, ARGV)\n%send\n"
                       "redis.register_function{function_name = 'f%d', callback = run, flags = {%s}}",
                       version / 2, version, body, version, flags[version % (int)ARRAY_LEN(flags)]);
    CHECK(len < PROGRAM_TEXT_MAX);
    return (struct slice){out, (size_t)len};
}

struct slice program_name(struct slice text, char *out)
{
    uint8_t digest[SHA1_BYTES];
    sha1(text.ptr, text.len, digest);
    for (int i = 0; i < SHA1_BYTES; i++) snprintf(out + 2 * i, 3, "%02x", digest[i]);
    return (struct slice){out, 2 * SHA1_BYTES};
}

/* Of the first place where `what` stands. */
static int line_of(const char *text, const char *what)
{
    int line = 1;
    for (const char *at = text, *end = strstr(text, what); at < end; at++) line += *at == '\n';
    return line;
}

struct program_shape program_shape(struct slice text)
{
    char copy[PROGRAM_TEXT_MAX];
    struct program_shape shape = {0};
    if (text.len >= sizeof copy) return shape;
    memcpy(copy, text.ptr, text.len);
    copy[text.len] = 0;
    const char *version = strstr(copy, "local version = ");
    if (!version || !strstr(copy, body)) return shape;
    shape = (struct program_shape){.is_program = true,
                                  .version = atoi(version + strlen("local version = ")),
                                  .call_line = line_of(copy, "redis.call("),
                                  .raise_line = line_of(copy, "error("),
                                  .has_flags = copy[0] == '#',
                                  .no_writes = strstr(copy, "no-writes") != NULL,
                                  .allow_oom = strstr(copy, "allow-oom") != NULL};
    return shape;
}
