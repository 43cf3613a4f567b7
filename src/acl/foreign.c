/* Commands and categories of Redis 8.8, Valkey 9.1 and their modules that weft does not have.
 *
 * ACL files of those servers may name them. Such a rule allows or forbids nothing here, so it is accepted and
 * kept. Any other unknown name is still refused, as it may be a misspelt restriction.
 * Tests: test/blackbox/config/config_files_test.py. */
#include "acl/internal.h"
#include "base/check.h"
#include "command/missing.h"
#include "config/config_text.h"

bool acl_is_foreign(struct slice name)
{
    static const char *const names[] = {
        /* clang-format off */
        "@array", "@cms", "@cuckoo", "@tdigest", "@timeseries", "@topk",
        "client|import-source", "clusterscan", "cluster|cancelslotmigrations",
        "cluster|flushslot", "cluster|getslotmigrations", "cluster|migrateslots", "cluster|migration",
        "cluster|slot-stats", "cluster|syncslots",
        "script|show", "trimslots", "xackdel", "xcfgset", "xdelex", "xidmprecord", "xnack",
        /* clang-format on */
    };
    for (size_t i = 0; i < ARRAY_LEN(names); i++)
        if (config_name_equal(name, config_slice(names[i]))) return true;
    /* A module's commands are known by their prefix alone, and the rule is written to files as one word. */
    for (size_t i = 0; i < name.len; i++)
        if (name.ptr[i] <= ' ' || name.ptr[i] > '~' || strchr("()\"'", name.ptr[i])) return false;
    return command_missing_feature(name) != NULL;
}
