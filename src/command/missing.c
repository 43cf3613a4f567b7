/* See missing.h. */
#include "command/missing.h"

#include <strings.h>

#include "base/check.h"

/* Each name is followed by a blank. One that ends with a dot is a prefix. */
static const struct {
    const char *feature, *names;
} missing[] = {
    {"this command of the search module", "ft. _ft. "},
    {"time series", "ts. "},
    {"cuckoo filters", "cf. "},
    {"count-min sketches", "cms. "},
    {"top-k sketches", "topk. "},
    {"t-digests", "tdigest. "},
    {"the graph module", "graph. "},
    {"RedisGears", "rg. tfcall tfcallasync tfunction "},
    {"RedisAI", "ai. "},
    {"redis-cell", "cl.throttle "},
    {"vector sets",
     "vadd vcard vdim vemb vgetattr vinfo vismember vlinks vrandmember vrange vrem vsetattr vsim "},
    {"arrays", "arcount ardel ardelrange arget argetrange argrep arinfo arinsert arlastitems arlen armget "
               "armset arnext arop arring arscan arseek arset "},
};

static bool is_among(struct slice name, const char *names)
{
    while (*names) {
        const size_t len = strcspn(names, " ");
        const bool has_length = names[len - 1] == '.' ? name.len > len : name.len == len;
        if (has_length && strncasecmp(name.ptr, names, len) == 0) return true;
        names += len + 1;
    }
    return false;
}

const char *command_missing_feature(struct slice name)
{
    for (size_t i = 0; i < ARRAY_LEN(missing); i++)
        if (is_among(name, missing[i].names)) return missing[i].feature;
    return NULL;
}
