/* Commands and categories of Redis 8.8 and Valkey 9.1 that weft does not have.
 *
 * ACL files of those servers may name them. Such a rule allows or forbids nothing here, so it is accepted and
 * kept. Any other unknown name is still refused, as it may be a misspelt restriction.
 * Tests: test/blackbox/config/config_files_test.py. */
#include "acl/internal.h"
#include "base/check.h"
#include "config/config_text.h"

bool acl_is_foreign(struct slice name)
{
    static const char *const names[] = {
        /* clang-format off */
        "@array", "arcount", "ardel", "ardelrange", "arget", "argetrange", "argrep", "arinfo", "arinsert",
        "arlastitems", "arlen", "armget", "armset", "arnext", "arop", "arring", "arscan", "arseek", "arset",
        "client|import-source", "clusterscan", "cluster|cancelslotmigrations",
        "cluster|flushslot", "cluster|getslotmigrations", "cluster|migrateslots", "cluster|migration",
        "cluster|slot-stats", "cluster|syncslots",
        "script|show", "trimslots", "vadd", "vcard", "vdim", "vemb", "vgetattr", "vinfo", "vismember",
        "vlinks", "vrandmember", "vrange", "vrem", "vsetattr", "vsim", "xackdel", "xcfgset", "xdelex",
        "xidmprecord", "xnack",
        /* clang-format on */
    };
    for (size_t i = 0; i < ARRAY_LEN(names); i++)
        if (config_name_equal(name, config_slice(names[i]))) return true;
    return false;
}
