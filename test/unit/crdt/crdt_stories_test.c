/* The outcomes of concurrent writes (docs/develop/consistency.md), as scripts for three nodes A, B and C.
 * Each script is played four times: the nodes meet by changes or by repair, and they compact as early as they
 * can or not before the end. Steps are separated by "; " and are 200 ms apart.
 *
 *     A SET k 1           a command, which must not fail; "@900" is the time 900 ms after the start
 *     A GET k -> 1        ... with this reply (an error's start is enough). "all" runs it on every node
 *     A atomically X, Y   commands X and Y in one transaction
 *     A has k {f=1}       what a client sees there, as crdt_show.h writes it; "-" is no key
 *     sync                all nodes get all changes       A gets B      A applies the changes of B
 *     reports             all report to all               A repairs B   A joins the state of B
 *     wait 9000           time passes                     A evicts k    A is a cache in this script
 *     A saves             writes a snapshot               A restarts    from that, or else with all its data
 *     A hurries           compacts without waiting        A resets      restarts without data
 *
 * In the end the nodes meet. Key k must then show the outcome on all nodes, also after compaction has
 * finished and after a restart. */
#include "crdt_show.h"

#define STEP_MS 200

struct story {
    const char *title, *script;
    const char *outcome; /* NULL: the script has its own checks */
};

static const struct story strings[] = {
    {"later SET", "A SET k 1; B SET k 2", "2"},
    {"later SET brings its TTL", "A SET k 1; B SET k 2 PXAT @90000", "2 @90000"},
    {"later SET brings its lack of a TTL", "A SET k 1 PXAT @90000; B SET k 2", "2"},
    {"MSET merges by key", "A MSET k 1 j 1; B MSET j 2 i 2; sync; all has j 2; all has i 2", "1"},
    {"DEL of an absent key, earlier SET", "B SET k 2; A DEL k", "-"},
    {"DEL of a present key, earlier SET", "A SET k 1; sync; B SET k 2; A UNLINK k", "-"},
    {"DEL and INCR, earlier SET", "B SET k 2; A DEL k; A INCR k", "1"},
    {"DEL and a short-lived hash, earlier SET", "B SET k 2; A DEL k; A HSET k f 1; A HDEL k f", "-"},
    {"DEL, a stable SET and a flush of that, earlier SET",
     "B SET k 2; A DEL k; A SET k 1; B gets A; C gets A; A gets B; reports; reports; reports; C FLUSHDB",
     "-"},
    {"DEL, later SET", "A SET k 1; sync; A DEL k; B SET k 2", "2"},
    {"DEL whose tombstone is dropped", "A SET k 1; sync; A DEL k; A hurries", "-"},
    {"two APPENDs", "A SET k x; sync; A APPEND k a; B APPEND k b", "xab"},
    {"APPENDs to a new key", "A APPEND k a; B APPEND k b; A APPEND k c", "abc"},
    {"APPEND, later SET", "A SET k x; sync; A APPEND k a; B SET k y", "y"},
    {"SET, later APPEND", "A SET k x; sync; B SET k y; A APPEND k a", "ya"},
    {"GETDEL, later APPEND", "A SET k x; sync; A GETDEL k -> x; B APPEND k b", "b"},
    {"APPENDs in two rounds", "A APPEND k a; B APPEND k b; sync; reports; B APPEND k c; A APPEND k d",
     "abcd"},
    {"overlapping SETRANGEs", "A SET k abcd; sync; A SETRANGE k 0 xxx; B SETRANGE k 2 yy", "xxyy"},
    {"SETRANGE past the end, later APPEND", "A SET k a; sync; A SETRANGE k 3 z; B APPEND k b", "a~~zb"},
    {"SETRANGE, later SET", "A SET k abcd; sync; A SETRANGE k 1 x; B SET k y", "y"},
    {"bits of one byte", "A SET k 00; sync; A SETBIT k 9 1; B SETBIT k 10 0; C BITFIELD k SET u2 14 3", "0S"},
    {"one bit twice", "A SET k a; sync; B SETBIT k 6 1; A SETBIT k 6 1; B SETBIT k 6 0", "a"},
    {"BITFIELD INCRBY does not add up",
     "A SET k a; sync; A BITFIELD k INCRBY u8 0 1; B BITFIELD k INCRBY u8 0 2", "c"},
    {"PFADDs to a new key", "A PFADD k a; B PFADD k b; C PFADD k a; sync; all PFCOUNT k -> 2", NULL},
    {"PFADDs to an old key", "A PFADD k a; sync; A PFADD k b; B PFADD k c; sync; all PFCOUNT k -> 3", NULL},
    {"PFMERGE and PFADD",
     "A PFADD k a; A PFADD j b; sync; A PFMERGE k j; B PFADD k c; sync; all PFCOUNT k -> 3", NULL},
    {"DEL, later PFADD", "A PFADD k a b; sync; B DEL k; A PFADD k a; sync; all PFCOUNT k -> 1", NULL},
    {"PFADD, later DEL", "A PFADD k a; sync; A PFADD k b; B DEL k", "-"},
    {"PFADD, later SET", "A PFADD k a; sync; A PFADD k b; B SET k 1", "1"},
    {"a corrupt HyperLogLog, later PFADD",
     "A PFADD j a; A APPEND j xy; A COPY j k; B PFADD k b; sync; reports; reports; all STRLEN k -> 23", NULL},
    {"PFADDs on both sides of a long split",
     "A PFADD k a; sync; A PFADD k b; B PFADD k c; A hurries; B hurries; sync; all PFCOUNT k -> 3", NULL},
    {"PFADDs in a long split, of which one got across",
     "A PFADD k a; B PFADD k b; A gets B; B PFADD k c; A hurries; B hurries; sync; all PFCOUNT k -> 3", NULL},
    {"PFADDs in a long split, on top of shared ones",
     "A PFADD k a; B PFADD k b; A gets B; B gets A; A PFADD k c; B PFADD k d; A gets B; B PFADD k e; "
     "A hurries; B hurries; sync; all PFCOUNT k -> 5",
     NULL},
};

static const struct story counters[] = {
    {"two INCRs", "A SET k 5; sync; A INCR k; B INCR k", "7"},
    {"INCR and DECRBY of a new key", "A INCR k; B DECRBY k 5; C INCRBY k 2", "-2"},
    {"SET of a counter", "A INCRBY k 5; sync; A INCR k; B SET k 10", "11"},
    {"DEL of a counter", "A INCRBY k 7; sync; B DEL k; A INCR k", "1"},
    {"GETDEL of a counter", "A INCRBY k 7; sync; A GETDEL k -> 7; B INCR k", "1"},
    {"GETSET of a counter", "A INCRBY k 7; sync; B GETSET k 0 -> 7; A INCRBY k 2", "2"},
    {"two resets take an increment once", "A INCRBY k 7; sync; B DEL k; C DEL k; A INCR k", "1"},
    {"two resets that saw different amounts",
     "A INCRBY k 7; sync; A INCRBY k 20; B gets A; A INCR k; B DEL k; C DEL k", "1"},
    {"two resets in a row", "A INCRBY k 7; sync; B DEL k; B SET k 0; B DEL k; A INCR k", "1"},
    {"a reset in a long split", "A INCRBY k 7; sync; B DEL k; B hurries; B hurries; A INCR k", "1"},
    {"floats", "A INCRBYFLOAT k 0.1; B INCRBYFLOAT k 0.2; C INCRBYFLOAT k 0.7", "1"},
    {"a float and an integer", "A INCRBY k 3; B INCRBYFLOAT k 0.5", "3.5"},
    {"a reset of floats", "A INCRBYFLOAT k 1.5; sync; B SET k 10; A INCRBYFLOAT k 0.25", "10.25"},
    {"a merged sum wraps", "A SET k 9223372036854775800; sync; A INCRBY k 5; B INCRBY k 5",
     "-9223372036854775806"},
    {"INCRs and APPEND", "A SET k 5; sync; A INCR k; B APPEND k 0; C INCRBY k 3", "54"},
    {"APPEND to a counter", "A INCRBY k 5; sync; B APPEND k 0; A INCR k", "51"},
    {"INCR, and SET of a word", "A SET k 1; sync; A INCR k; B SET k word", "word"},
    {"INCR after a restart from an old snapshot",
     "A INCR k; A saves; A INCRBY k 2; sync; A restarts; A INCRBY k 4", "7"},
    {"a reset, and a restart from an old snapshot",
     "A INCR k; sync; A saves; B DEL k; A INCRBY k 2; C gets A; A restarts; A gets B", "2"},
    {"a reset, and a last increment that reached one node",
     "C INCRBY k 7; sync; A DEL k; B gets A; reports; C INCR k; B gets C; C resets; C repairs A; reports",
     "1"},
    {"restarts of all nodes during a split",
     "A INCR k; sync; A INCRBY k 2; B INCRBY k 4; A restarts; B restarts; C restarts; A INCRBY k 8; "
     "C INCRBY k 16",
     "31"},
};

static const struct story collections[] = {
    {"different fields", "A HSET k f 1; B HSET k g 2", "{f=1 g=2}"},
    {"one field", "A HSET k f 1 g 1; B HSET k f 2", "{f=2 g=1}"},
    {"HSET, later HDEL", "A HSET k f 1; sync; A HSET k f 2; B HDEL k f", "{f=2}"},
    {"HSET, later DEL", "A HSET k f 1; sync; A HSET k g 2; B DEL k", "{g=2}"},
    {"HDEL of the losing value", "A HSET k f 1; B HSET k f 2; A HDEL k f", "{f=2}"},
    {"HDEL of the winning value", "A HSET k f 1; B HSET k f 2; C gets A; C gets B; B HDEL k f", "{f=1}"},
    {"... after a long split", "A HSET k f 1; B HSET k f 2; A gets B; A hurries; B HDEL k f", "{f=1}"},
    {"HDEL of both values", "A HSET k f 1; B HSET k f 2; C gets A; C gets B; C HDEL k f", "-"},
    {"two HINCRBYs", "A HSET k f 1; sync; A HINCRBY k f 2; B HINCRBY k f 4", "{f=7}"},
    {"HINCRBYFLOAT", "A HINCRBYFLOAT k f 0.5; B HINCRBY k f 2; C HINCRBYFLOAT k f 0.25", "{f=2.75}"},
    {"HINCRBY, later HDEL", "A HSET k f 4; sync; A HINCRBY k f 2; B HDEL k f", "{f=2}"},
    {"HINCRBY, later HSET", "A HSET k f 1; sync; A HINCRBY k f 5; B HSET k f 10", "{f=15}"},
    {"HGETDEL of a counter", "A HINCRBY k f 7; sync; B HGETDEL k FIELDS 1 f -> 7; A HINCRBY k f 1", "{f=1}"},
    {"HSET on a node without data", "A HSET k f 1; sync; B resets; B HSET k g 2", "{f=1 g=2}"},
    {"two SADDs", "A SADD k a 1; B SADD k b 1", "(1 a b)"},
    {"SADD of a member, later SREM", "A SADD k a b; sync; A SADD k a; B SREM k a b", "(a)"},
    {"... of integers", "A SADD k 1 2; sync; A SADD k 1; B SREM k 1 2", "(1)"},
    {"SADD, later DEL", "A SADD k a; sync; A SADD k b; B DEL k", "(b)"},
    {"SPOP and SADD", "A SADD k a; sync; A SADD k b; B SPOP k -> a", "(b)"},
    {"SMOVE and SADD", "A SADD k a b; sync; A SMOVE k j a; B SADD j c; sync; all has j (a c)", "(b)"},
    {"two ZADDs", "A ZADD k 1 a 1 b; B ZADD k 2 a", "(a:2 b:1)"},
    {"ZADD of the same score, later ZREM", "A ZADD k 1 a; sync; A ZADD k 1 a; B ZREM k a", "(a:1)"},
    {"two ZINCRBYs", "A ZADD k 1 a; sync; A ZINCRBY k 0.5 a; B ZADD k INCR 2 a", "(a:3.5)"},
    {"ZINCRBY, later ZREM", "A ZADD k 4.1 a; sync; A ZINCRBY k 2 a; B ZREM k a", "(a:2)"},
    {"ZINCRBY, later ZADD", "A ZINCRBY k 3 a; sync; A ZINCRBY k 2 a; B ZADD k 10 a", "(a:12)"},
    {"merged scores set the order",
     "A ZADD k 1 a 4 b; sync; A ZINCRBY k 2 a; B ZINCRBY k 2 a; sync; all ZRANGE k 0 -1 -> b a", "(a:5 b:4)"},
    {"range removals", "A ZADD k 1 a 2 b 9 c; sync; A ZADD k 1.5 d; B ZREMRANGEBYSCORE k 0 5; C ZPOPMAX k",
     "(d:1.5)"},
    {"GT is checked locally", "A ZADD k 1 a; sync; A ZADD k GT 100 a; B ZADD k GT 50 a", "(a:50)"},
    {"NX is checked locally", "A SET k a NX -> OK; B SET k b NX -> OK", "b"},
    {"GEOADDs",
     "A GEOADD k 13 38 a; B GEOADD k 15 37 b; C GEOADD k 15 37 a; sync; all GEODIST k a b -> 0.0000", NULL},
};

static const struct story lists[] = {
    {"two LPUSHes", "A LPUSH k 1; sync; A LPUSH k 2; B LPUSH k 3", "[3 2 1]"},
    {"two RPUSHes", "A RPUSH k x; sync; A RPUSH k a; B RPUSH k b", "[x a b]"},
    {"pushes to a new key", "A RPUSH k a; B LPUSH k b c; C RPUSH k d e", "[c b a d e]"},
    {"two nodes pop one job", "A RPUSH k a b c; sync; A LPOP k -> a; B LPOP k -> a", "[b c]"},
    {"pops at both ends", "A RPUSH k a b c; sync; A LPOP k 2; B RPOP k", "-"},
    {"the last pop, and a push", "A RPUSH k a; sync; A RPUSH k b; B LPOP k", "[b]"},
    {"a cap is exceeded", "A RPUSH k a b; sync; A LPUSH k x; A LTRIM k 0 1; B LPUSH k y; B LTRIM k 0 1",
     "[y x a]"},
    {"two LSETs", "A RPUSH k a b; sync; A LSET k 1 x; B LSET k 1 y; C LPOP k", "[y]"},
    {"pop, later LSET", "A RPUSH k 1; sync; A LPOP k; B LSET k 0 9", "-"},
    {"LSET, later pop", "A RPUSH k a b; sync; A LSET k 0 x; B LPOP k", "[b]"},
    {"LINSERT after a popped element", "A RPUSH k 1 2; sync; A LINSERT k AFTER 1 9; B LPOP k", "[9 2]"},
    {"LINSERT before a removed element", "A RPUSH k a b c; sync; A LINSERT k BEFORE b x; B LREM k 0 b",
     "[a x c]"},
    {"LINSERTs at one place",
     "A RPUSH k a z; sync; A LINSERT k AFTER a b; A LINSERT k AFTER b c; B LINSERT k AFTER a d; "
     "sync; all LLEN k -> 5; all LINDEX k 0 -> a; all LINDEX k 4 -> z; C LREM k 0 d",
     "[a b c z]"},
    {"LINSERT at the tail, later RPUSH", "A RPUSH k a; sync; A LINSERT k AFTER a b; B RPUSH k c", "[a b c]"},
    {"LINSERT at the head, later LPUSH", "A RPUSH k a; sync; A LINSERT k BEFORE a b; B LPUSH k c", "[c b a]"},
    {"DEL, later push and pop", "A RPUSH k a b; sync; A DEL k; B RPUSH k c; B LPOP k", "[c]"},
    {"LMOVE on two nodes",
     "A RPUSH k a b; sync; A LMOVE k j LEFT RIGHT; B LMOVE k j LEFT RIGHT; sync; "
     "all has j [a a]",
     "[b]"},
    {"a push that arrives after its pop",
     "A RPUSH k 1; sync; C RPUSH k 2; B gets C; B RPOP k; A repairs B; A gets C; A has k [1]", "[1]"},
    {"a push that arrives before its pop",
     "A RPUSH k 1; sync; C RPUSH k 2; B gets C; B RPOP k; A gets C; A repairs B; A has k [1]", "[1]"},
};

static const struct story expiry[] = {
    {"two EXPIREs", "A SET k 1; sync; A PEXPIREAT k @90000; B PEXPIREAT k @50000", "1 @50000"},
    {"EXPIRE, later PERSIST", "A SET k 1 PXAT @9000; sync; A PEXPIREAT k @8000; B PERSIST k; wait 9000", "1"},
    {"PERSIST, later EXPIRE", "A SET k 1 PXAT @90000; sync; B PERSIST k; A PEXPIREAT k @9000; wait 9000",
     "-"},
    {"EXPIRE GT is checked locally",
     "A SET k 1 PXAT @40000; sync; A PEXPIREAT k @90000 GT; B PEXPIREAT k @50000 GT", "1 @50000"},
    {"PERSIST that arrives after expiry",
     "A SET k 1 PXAT @9000; sync; reports; B PERSIST k; wait 9000; A has k -", "1"},
    {"EXPIRE, later HSET", "A HSET k f 1; sync; A PEXPIREAT k @90000; B HSET k g 2", "{f=1 g=2} @90000"},
    {"INCR that survives DEL", "A INCR k; A PEXPIREAT k @9000; sync; A DEL k; B INCR k; wait 9000", "-"},
    {"HSET that survives DEL", "A HSET k f 1; A PEXPIREAT k @90000; sync; B HSET k g 2; A DEL k",
     "{g=2} @90000"},
    {"a push that has not seen the TTL", "A RPUSH k 1; A PEXPIREAT k @9000; B RPUSH k 2; wait 9000", "-"},
    {"INCR on a node without data", "A SET k 0 PXAT @9000; sync; B resets; B INCR k; wait 9000", "-"},
    {"a new key after DEL", "A SET k 0 PXAT @9000; sync; A DEL k; A INCR k; wait 9000", "1"},
    {"a new key after a compacted DEL", "A SET k 0 PXAT @9000; sync; A DEL k; A hurries; A INCR k; wait 9000",
     "1"},
    {"a new key after expiry", "A SADD k a; A PEXPIREAT k @9000; sync; wait 9000; B SADD k b", "(b)"},
    {"a counter that is freed early",
     "A INCRBY k 100; A PEXPIREAT k @9000; sync; A INCR k; wait 9000; B hurries; B INCR k", "2"},
    {"increments that miss their window",
     "A INCR k; A PEXPIREAT k @9000; sync; A INCRBY k 100; wait 9000; B INCR k", "101"},
    {"a key that is freed early counts as deleted",
     "A HSET k f 1; A PEXPIREAT k @9000; sync; B HSET k g 2; B PEXPIREAT k @90000; wait 9000; A hurries; "
     "sync; B repairs A; B has k {g=2} @90000",
     NULL},
    {"HEXPIRE, later HINCRBY",
     "A HSET k f 1 g 2; sync; B HPEXPIREAT k @9000 FIELDS 1 f; A HINCRBY k f 1; wait 9000", "{g=2}"},
    {"HEXPIRE, later HSET", "A HSET k f 1; sync; A HPEXPIREAT k @9000 FIELDS 1 f; B HSET k f 2; wait 9000",
     "{f=2}"},
    {"HSET, later HEXPIRE", "A HSET k f 1; sync; B HSET k f 2; A HPEXPIREAT k @90000 FIELDS 1 f",
     "{f=2@90000}"},
    {"two HEXPIREs",
     "A HSET k f 1 g 2; sync; A HPEXPIREAT k @90000 FIELDS 2 f g; B HPEXPIREAT k @50000 FIELDS 1 f",
     "{f=1@50000 g=2@90000}"},
    {"HEXPIRE and HDEL", "A HSET k f 1 g 2; sync; B HDEL k f; A HPEXPIREAT k @90000 FIELDS 1 f", "{g=2}"},
    {"HPERSIST that arrives after expiry",
     "A HSETEX k PXAT @9000 FIELDS 1 f 1; sync; reports; B HPERSIST k FIELDS 1 f; wait 9000", "{f=1}"},
    {"two HSETEXs", "A HSETEX k PXAT @90000 FIELDS 1 f 1; B HSETEX k PXAT @9000 FIELDS 1 f 2; wait 9000",
     "-"},
    {"two HGETEXs",
     "A HSETEX k PXAT @9000 FIELDS 1 f 1; sync; A HGETEX k PERSIST FIELDS 1 f; "
     "B HGETEX k PXAT @90000 FIELDS 1 f",
     "{f=1@90000}"},
    {"HINCRBY that survives HDEL",
     "A HSET k f 1; A HPEXPIREAT k @9000 FIELDS 1 f; sync; A HDEL k f; A hurries; B HINCRBY k f 1; A gets B; "
     "wait 9000; A has k -",
     "-"},
    {"HINCRBYs of an expired field",
     "A HSET k g 1; A HSETEX k PXAT @9000 FIELDS 1 f 7; sync; wait 9000; A HINCRBY k f 2; B HINCRBY k f 3",
     "{f=5 g=1}"},
    {"HSET of a hash whose fields have expired",
     "A HSETEX k PXAT @9000 FIELDS 1 f 7; sync; wait 9000; B HSET k g 2", "{g=2}"},
};

static const struct story whole_keys[] = {
    {"hash, later string", "A HSET k f 1; B SET k 2", "2"},
    {"string, later list", "A SET k 1; B RPUSH k a", "[a]"},
    {"set, later sorted set", "A SADD k a; B ZADD k 1 b", "(b:1)"},
    {"list, later stream", "A RPUSH k a; B XADD k 5-1 f b", "<5-1=b>"},
    {"stream, later counter", "A XADD k 5-1 f b; B INCR k", "1"},
    {"the losing type is removed", "A SET k 1; B HSET k f 1; sync; B HDEL k f", "-"},
    {"removal of the winning type alone", "A HSET k f 1; B SET k 2; B DEL k", "{f=1}"},
    {"a losing hash returns whole",
     "A HSET k f 1 g 2; B SET k 3; C gets A; C gets B; B FLUSHALL; A HSET k f 4; A gets B; C repairs A",
     "{f=4 g=2}"},
    {"a losing list returns with a push", "A RPUSH k a; B SET k 1; A RPUSH k b", "[a b]"},
    {"FLUSHALL of a counter", "A INCRBY k 100; sync; B FLUSHALL; A INCR k", "1"},
    {"SET, later FLUSHALL", "A SET k 1; A SET j 1; sync; A SET k 2; B FLUSHALL; sync; all has j -", "2"},
    {"HSET, later FLUSHALL", "A HSET k f 1; A PEXPIREAT k @90000; sync; B HSET k g 2; A FLUSHALL",
     "{g=2} @90000"},
    {"FLUSHALL, later list edits",
     "A RPUSH k a b; sync; A FLUSHALL; B RPUSH k c; B LSET k 1 x; B LINSERT k BEFORE c d", "[d c]"},
    {"FLUSHDB spares other databases",
     "A SET k 1; A MOVE k 1; A SET k 2; sync; B FLUSHDB; sync; all has k -; C SET k 3; C MOVE k 1 -> 0", "3"},
    {"RENAME, and a write to the source", "A SADD k a; sync; A RENAME k j; B SADD k b; sync; all has j (a)",
     "(b)"},
    {"RENAME of a list", "A RPUSH k 1 2; sync; A RENAME k j; B RPUSH k 3; sync; all has j [1 2]", "[3]"},
    {"RENAME of a counter", "A INCRBY k 5; sync; B RENAME k j; A INCR k; sync; all has j 5", "1"},
    {"RENAME keeps TTLs",
     "A HSETEX j PXAT @50000 FIELDS 1 f 1; A HSET j g 2; A PEXPIREAT j @90000; sync; B RENAME j k",
     "{f=1@50000 g=2} @90000"},
    {"RENAME to two names",
     "A HSET j f 1; sync; A RENAME j k; B RENAME j i; sync; all has i {f=1}; all has j -", "{f=1}"},
    {"RENAME and back", "A ZADD k 1 a; sync; A RENAME k j; A RENAME j k; B ZINCRBY k 2 a", "(a:3)"},
    {"COPY, and a write to the target", "A HSET j f 1; A HSET k g 2; sync; A COPY j k REPLACE; B HSET k h 3",
     "{f=1 h=3}"},
    {"COPY, and a write to the source", "A SET j a; sync; A COPY j k; B APPEND j b; sync; all has j ab", "a"},
    {"SUNIONSTORE clears the TTL", "A SADD j a; A SADD k b; A PEXPIREAT k @90000; sync; A SUNIONSTORE k j k",
     "(a b)"},
    {"a stored value is deleted at once",
     "A SADD k a; A PEXPIREAT k @90000; sync; B SADD k b; A atomically SUNIONSTORE k k, DEL k", "(b)"},
    {"a stored value gets a TTL and is flushed",
     "A SADD k a; sync; B SADD k b; A atomically SUNIONSTORE k k, PEXPIREAT k @90000, FLUSHDB", "(b) @90000"},
    {"two stored sets", "A SADD i a; B SADD j b; A SUNIONSTORE k i; B SUNIONSTORE k j", "(a b)"},
    {"two stored sorted sets", "A ZADD i 1 a 1 b; B ZADD j 2 b; A ZUNIONSTORE k 1 i; B ZRANGESTORE k j 0 -1",
     "(a:1 b:2)"},
    {"two stored lists", "A RPUSH i b a; B RPUSH j c d; A SORT i ALPHA STORE k; B RENAME j k", "[a b c d]"},
    {"an empty result deletes", "A SADD k a; sync; A SINTERSTORE k k j; B SADD k b", "(b)"},
    {"BITOP is a SET", "A SET j a; A SET k b; sync; B APPEND k x; A BITOP OR k k j", "c"},
};

static const struct story streams[] = {
    {"entries in ID order", "A XADD k 5-1 f a; B XADD k 3-1 f b", "<3-1=b 5-1=a>"},
    {"one explicit ID twice", "A XADD k 5-1 f a; B XADD k 5-1 f b", "<5-1=b>"},
    {"generated IDs differ",
     "A XADD k 9-1 f a; sync; A XADD k 9-* f b; B XADD k 9-* f c; sync; all XLEN k -> 3", NULL},
    {"one time without a sequence number twice",
     "A XADD k 5 f a; B XADD k 5 f b; sync; all XLEN k -> 2; all XADD k 5 f c -> ERR", NULL},
    {"XDEL and XADD", "A XADD k 5-1 f a; sync; A XDEL k 5-1; B XADD k 6-1 f b", "<6-1=b>"},
    {"XDEL after concurrent XADDs", "A XADD k 5-1 f a; B XADD k 6-1 f b; sync; A XDEL k 5-1", "<6-1=b>"},
    {"XTRIM spares what it has not seen",
     "A XADD k 5-1 f a; sync; B XADD k 6-1 f c; A XADD k 8-1 f b; A XTRIM k MAXLEN 0", "<6-1=c>"},
    {"XTRIM ~ is exact", "A XADD k 5-1 f a; A XADD k 6-1 f b; sync; B XTRIM k MAXLEN ~ 1", "<6-1=b>"},
    {"an emptied stream stays", "A XADD k 5-1 f a; sync; B XDEL k 5-1; sync; all XADD k 5-1 f b -> ERR",
     "<>"},
    {"the highest last ID counts",
     "A XADD k 5-1 f a; sync; A XSETID k 9-9; B XADD k 6-1 f b; sync; all XADD k 9-9 f c -> ERR",
     "<5-1=a 6-1=b>"},
    {"DEL, later XADD", "A XADD k 5-1 f a; sync; A DEL k; B XADD k 6-1 f b", "<6-1=b>"},
    {"DEL, later XADD and XDEL", "A XADD k 5-1 f a; sync; A DEL k; B XADD k 6-1 f b; B XDEL k 6-1", "<>"},
    {"a stream begins again", "A XADD k 5-1 f a; sync; B DEL k; B XADD k 1-1 f b; sync; C XADD k 2-1 f c",
     "<1-1=b 2-1=c>"},
    {"COPY keeps the last ID",
     "A XADD j 5-1 f a; A XADD j 6-1 f b; A XDEL j 6-1; sync; A COPY j k; B XADD k 2-2 f c; sync; "
     "all XADD k 6-1 f d -> ERR",
     "<2-2=c 5-1=a>"},
};

#define ONE_JOB         "A XADD k 5-1 f a; A XGROUP CREATE k g 0; "
#define TWO_JOBS        "A XADD k 5-1 f a; A XADD k 6-1 f b; A XGROUP CREATE k g 0; "
#define READS(consumer) " XREADGROUP GROUP g " consumer " COUNT 1 STREAMS k >"
#define LATE_JOB                                                                                             \
    "A XGROUP CREATE k g 0 MKSTREAM; sync; B XADD k 3-1 f b; A XADD k 5-1 f a; A" READS("ann") "; "

static const struct story groups[] = {
    {"another node continues", TWO_JOBS "A" READS("ann") "; sync; B" READS("bob"),
     "<5-1=a 6-1=b> g{5-1>ann 6-1>bob}"},
    {"XACK, and a creation behind the entry",
     "A XADD k 5-1 f a; sync; A XGROUP CREATE k g 0; C gets A; B XGROUP CREATE k g $; "
     "C XREADGROUP GROUP g cy STREAMS k >; A XREADGROUP GROUP g ann STREAMS k >; A XACK k g 5-1; A gets B; "
     "A XADD k 6-1 f b; A XREADGROUP GROUP g ann STREAMS k >",
     "<5-1=a 6-1=b> g{6-1>ann}"},
    {"two nodes deliver one entry", ONE_JOB "sync; A" READS("ann") "; B" READS("bob"), "<5-1=a> g{5-1>bob}"},
    {"a late entry waits", LATE_JOB "A XACK k g 5-1; sync; all XPENDING k g -> 1 3-1 3-1 weft:nobody 1",
     "<3-1=b 5-1=a> g{3-1>?}"},
    {"a late entry is read first", LATE_JOB "A XADD k 6-1 f c; sync; C" READS("cy") " -> {t}k 3-1 f b",
     "<3-1=b 5-1=a 6-1=c> g{3-1>cy 5-1>ann 6-1>?}"},
    {"a late entry that its reader saw replaced",
     "A XGROUP CREATE k g 0 MKSTREAM; sync; A XADD k 3-1 f a; A XADD k 6-1 f c; B XADD k 3-1 f b; C gets A; "
     "C gets B; B XDEL k 3-1; C" READS("cy") "; C XACK k g 3-1; A gets B; A gets C; C" READS("cy"),
     "<3-1=a 6-1=c> g{6-1>cy}"},
    {"a late entry can be claimed", LATE_JOB "sync; C XAUTOCLAIM k g cy 0 0 COUNT 1",
     "<3-1=b 5-1=a> g{3-1>cy 5-1>ann}"},
    {"XACK, later XCLAIM", ONE_JOB "A" READS("ann") "; sync; A XACK k g 5-1; B XCLAIM k g bob 0 5-1",
     "<5-1=a> g{}"},
    {"XACK in a long split",
     ONE_JOB "sync; A" READS("ann") "; A XACK k g 5-1; A hurries; B" READS("bob") "; B XCLAIM k g cy 0 5-1",
     "<5-1=a> g{}"},
    {"two XCLAIMs", ONE_JOB "A" READS("ann") "; sync; C XCLAIM k g cy 0 5-1; B XCLAIM k g bob 0 5-1",
     "<5-1=a> g{5-1>bob}"},
    {"two creations are one group",
     "A XADD k 5-1 f a; A XADD k 6-1 f b; sync; A XGROUP CREATE k g 0; B XGROUP CREATE k g 0; "
     "A" READS("ann") "; A XACK k g 5-1; B" READS("bob") "; B" READS("bob"),
     "<5-1=a 6-1=b> g{6-1>bob}"},
    {"a creation at $ keeps pending entries",
     "A XADD k 5-1 f a; sync; A XGROUP CREATE k g 0; A" READS("ann") "; B XGROUP CREATE k g $; "
                                                                     "B XADD k 6-1 f b; B" READS("bob"),
     "<5-1=a 6-1=b> g{5-1>ann 6-1>bob}"},
    {"... also when it reads on in the same origin",
     "C XADD k 5-1 f a; sync; A XGROUP CREATE k g 0; A" READS("ann") "; B XGROUP CREATE k g $; "
                                                                     "C XADD k 6-1 f b; B gets C; B" READS(
                                                                         "bob"),
     "<5-1=a 6-1=b> g{5-1>ann 6-1>bob}"},
    {"two creations at $",
     "A XADD k 5-1 f a; sync; A XGROUP CREATE k g $; B XADD k 6-1 f b; B XGROUP CREATE k g $",
     "<5-1=a 6-1=b> g{}"},
    {"XGROUP DESTROY, later read", ONE_JOB "sync; A XGROUP DESTROY k g; B" READS("bob"), "<5-1=a>"},
    {"a new group of the same name",
     ONE_JOB "sync; A XGROUP DESTROY k g; A XGROUP CREATE k g 0; B" READS("bob"), "<5-1=a> g{5-1>?}"},
    {"NOACK", ONE_JOB "sync; A XREADGROUP GROUP g ann NOACK STREAMS k >; sync; B" READS("bob") " -> nil",
     "<5-1=a> g{}"},
    {"XGROUP SETID back",
     TWO_JOBS "A" READS("ann") "; A" READS("ann") "; A XACK k g 5-1; sync; B XGROUP SETID k g 0; "
                                                  "A XADD k 7-1 f c",
     "<5-1=a 6-1=b 7-1=c> g{5-1>? 6-1>ann 7-1>?}"},
    {"XGROUP SETID back delivers a pending entry again",
     ONE_JOB "A" READS("ann") "; A XGROUP SETID k g 0; sync; B" READS("bob"), "<5-1=a> g{5-1>bob}"},
    {"... also after XACK of a later one",
     TWO_JOBS "A" READS("ann") "; A" READS("ann") "; A XGROUP SETID k g 0; sync; C XACK k g 6-1 -> 1; sync; "
                                                  "B" READS("bob"),
     "<5-1=a 6-1=b> g{5-1>bob 6-1>?}"},
    {"... and after a concurrent XGROUP SETID that lacked it",
     "C XADD k 5-1 f a; B XADD k 6-1 f b; B XGROUP CREATE k g 0; A gets B; A gets C; A" READS(
         "ann") "; "
                "A XGROUP SETID k g 0; B XGROUP SETID k g $; sync; B" READS("bob"),
     "<5-1=a 6-1=b> g{5-1>bob}"},
    {"XGROUP SETID forward", TWO_JOBS "sync; A XADD k 8-1 f d; A XGROUP SETID k g $; B XADD k 7-1 f c",
     "<5-1=a 6-1=b 7-1=c 8-1=d> g{7-1>?}"},
    {"XGROUP DELCONSUMER", ONE_JOB "A" READS("ann") "; sync; B XGROUP DELCONSUMER k g ann -> 1",
     "<5-1=a> g{}"},
    {"DEL removes the groups that it has seen",
     ONE_JOB "sync; A DEL k; B XADD k 6-1 f b; B XGROUP CREATE k h 0", "<6-1=b> h{6-1>?}"},
    {"COPY takes groups along", LATE_JOB "sync; B COPY k j; sync; all has j <3-1=b 5-1=a> g{3-1>? 5-1>ann}",
     "<3-1=b 5-1=a> g{3-1>? 5-1>ann}"},
};

static const struct story eviction[] = {
    {"eviction is local", "A SET k 1; sync; C evicts k; A repairs C; A has k 1; C has k -", NULL},
    {"a part of an evicted key", "A HSET k f 1; sync; C evicts k; B HSET k g 2; C gets B; C has k -", NULL},
    {"SET of an evicted key", "A SET k 1; sync; C evicts k; B SET k 2; C gets B; C has k 2", "2"},
    {"DEL of an evicted key", "A HSET k f 1; sync; C evicts k; C DEL k; A gets C; A has k -", "-"},
    {"a write to an evicted key", "A HSET k f 1; sync; C evicts k; C HSET k g 2; A gets C; A has k {g=2}",
     "{g=2}"},
    {"a repair brings the whole key",
     "A HSET k f 1; sync; C evicts k; A HSET k g 2; C repairs A; C has k {f=1 g=2}", NULL},
    {"a restart of a cache", "A SET k 1; sync; C evicts k; C restarts; C SET j 1; A repairs C; A has k 1",
     NULL},
    {"a copy of a cache", "A SET k 1; sync; C evicts k; B resets; B repairs C; A repairs B; A has k 1", NULL},
    {"an outdated key meets its successor",
     "A SET k 1; sync; C SET k 2; B gets C; C evicts k; A repairs C; B repairs A; A repairs B; A has k 2",
     NULL},
    {"a write to an outdated key",
     "A HSET k f 1; sync; C HSET k g 2; C evicts k; A repairs C; A HSET k h 3; A has k {f=1 h=3}; "
     "B gets C; B gets A; A repairs B; A has k {f=1 g=2 h=3}",
     NULL},
    {"two outdated keys, and a write to one",
     "A HSET k f 1; sync; C evicts k; C SET j 1; A repairs C; C SET j 2; B repairs C; A HSET k g 2; B gets "
     "A; B has k {f=1 g=2}",
     NULL},
    {"a cache pops the last element",
     "A RPUSH k 1; A SET j 1; sync; C evicts j; C LPOP k; A repairs C; A has k -", NULL},
    {"a cache drops a key in doubt",
     "A SET k 1; A SET j 1; sync; B evicts j; C evicts k; C DEL k; C hurries; B repairs C; B has k -", NULL},
    {"a cache remembers what it drops in a repair",
     "A SET k 1; sync; C evicts k; C SET j 1; A repairs C; C repairs A; A repairs C; A has k 1", NULL},
    {"a new key by repair", "A SET j 1; sync; C SET i 1; C evicts i; A SET k 1; C repairs A; C has k 1",
     NULL},
    {"a new key by its change", "C SET j 1; C evicts j; A SET k 1; C gets A; C has k 1", NULL},
    {"eviction of an expired key",
     "A HSET k f 1; A PEXPIREAT k @9000; sync; B HSET k g 2; B PEXPIREAT k @90000; A evicts k; wait 9000; "
     "sync; "
     "B repairs A; B has k {f=1 g=2} @90000",
     NULL},
    {"a DEL that a cache has compacted early",
     "A SET k 1; A SET j 1; sync; C evicts j; C DEL k; C hurries; A repairs C; A has k -", "-"},
    {"a reset of an evicted counter",
     "A INCRBY k 100; sync; C evicts k; C DEL k; A INCR k; A gets C; A has k 101", NULL},
};

/* ---- playing ---- */

static struct telling {
    bool by_repair, compacts_early;
    struct transfer snapshots[3]; /* empty: none was saved */
} telling;

/* Changes alone cannot bring what a node had before its restart. */
static void meet(void)
{
    bool lacks = telling.by_repair;
    if (!telling.by_repair) deliver_all();
    FOR_EACH_PAIR(to, from) lacks |= !knows_all(&to->known, &from->known);
    if (lacks) repair_all();
}

static void expect_shown(struct node *node, const char *key, const char *outcome)
{
    const char *found = shown(node, key, SHOW_GROUPS);
    expect(strcmp(*found ? found : "-", outcome) == 0, "%c shows %s as %s, not as %s", node->name, key, found,
           outcome);
}

static void play_command(struct node *node, const char *step)
{
    const char *arrow = strstr(step, " -> ");
    struct buffer reply = {0};
    run(node, "%.*s", arrow ? (int)(arrow - step) : (int)strlen(step), step);
    expect(arrow || !answer.is_error, "the command has failed");
    if (!arrow) return;
    const char *due = arrow + strlen(" -> ");
    text_add_answer(&reply);
    expect(strncmp(text_of(&reply), due, answer.is_error ? strlen(due) : SIZE_MAX / 2) == 0,
           "the reply should be %s", due);
    buffer_free(&reply);
}

static void play_transaction(struct node *node, const char *commands)
{
    node->is_in_transaction = true;
    for (const char *at = commands; *at; at += strspn(at, ", ")) {
        int len = (int)strcspn(at, ",");
        run(node, "%.*s", len, at);
        expect(!answer.is_error, "the command has failed");
        at += len;
    }
    node->is_in_transaction = false;
    node_commit(node);
    node_verify(node);
}

/* What follows `prefix` in `text`, or NULL. */
static const char *after(const char *text, const char *prefix)
{
    return strncmp(text, prefix, strlen(prefix)) == 0 ? text + strlen(prefix) : NULL;
}

static void play_on_node(struct node *node, const char *step)
{
    struct transfer *snapshot = &telling.snapshots[node - world.nodes];
    const char *rest_of_step;
    if ((rest_of_step = after(step, "has "))) {
        expect_shown(node, (char[]){rest_of_step[0], 0}, rest_of_step + 2);
    } else if ((rest_of_step = after(step, "gets "))) {
        deliver(node, &world.nodes[*rest_of_step - 'A'], UINT32_MAX);
    } else if ((rest_of_step = after(step, "repairs "))) {
        repair(node, &world.nodes[*rest_of_step - 'A']);
    } else if ((rest_of_step = after(step, "evicts "))) {
        expect(evict(node, 0, rest_of_step), "there is no key to evict");
    } else if ((rest_of_step = after(step, "atomically "))) {
        play_transaction(node, rest_of_step);
    } else if (after(step, "saves")) {
        note("%c saves", node->name);
        export_state(node, NULL, snapshot);
    } else if (after(step, "restarts")) {
        if (buffer_len(&snapshot->messages)) note("%c restarts from its snapshot", node->name);
        restart(node, buffer_len(&snapshot->messages) ? snapshot : NULL);
    } else if (after(step, "resets")) {
        note("%c restarts without data", node->name);
        node_start(node);
    } else if (after(step, "hurries")) {
        for (int pass = 0; pass < 3; pass++) {
            align_clocks(STEP_MS);
            compact(node, member_bits());
        }
    } else {
        play_command(node, step);
    }
}

static void play_step(const char *step)
{
    align_clocks(after(step, "wait ") ? strtol(after(step, "wait "), NULL, 10) : STEP_MS);
    if (telling.compacts_early) report_all();
    FOR_EACH_MEMBER(node) compact(node, 0);
    if (strcmp(step, "sync") == 0) {
        meet();
    } else if (strcmp(step, "reports") == 0) {
        report_all();
    } else if (after(step, "all ")) {
        FOR_EACH_MEMBER(node) play_on_node(node, after(step, "all "));
    } else if (!after(step, "wait ")) {
        play_on_node(&world.nodes[*step - 'A'], step + 2);
    }
}

/* Without an outcome the nodes must at least agree. A cache may lack the key. */
static void check_end(const struct story *story, bool has_caches)
{
    FOR_EACH_MEMBER(node) {
        if (story->outcome) expect_shown(node, "k", story->outcome);
        const char *first = shown(world.nodes, "k", SHOW_ALL), *found = shown(node, "k", SHOW_ALL);
        expect(strcmp(first, found) == 0 || (has_caches && !(*first && *found)),
               "A shows %s, and %c shows %s", first, node->name, found);
    }
}

static void tell(const struct story *story, unsigned manner)
{
    char title[150], step[200];
    unsigned caches = 0;
    for (int i = 0; i < 3; i++) {
        (void)snprintf(step, sizeof step, "%c evicts", 'A' + i);
        if (strstr(story->script, step)) caches |= 1U << i;
    }
    telling = (struct telling){.by_repair = manner & 1, .compacts_early = manner & 2};
    (void)snprintf(title, sizeof title, "\"%s\" by %s%s", story->title,
                   telling.by_repair ? "repair" : "changes",
                   telling.compacts_early ? ", with reports at each step" : "");
    world_begin(title, manner, 3, caches);
    for (const char *at = story->script; *at;) {
        size_t len = strcspn(at, ";");
        (void)snprintf(step, sizeof step, "%.*s", (int)len, at);
        play_step(step);
        at += len + strspn(at + len, "; ");
    }
    play_step("sync");
    if (!story->outcome) repair_all();
    check_end(story, caches);
    rest(4);
    check_end(story, caches);
    FOR_EACH_MEMBER(node) {
        if (!caches) expect_nothing_left(node, 0);
        if (!caches) expect_equal_digests(world.nodes, node);
        restart(node, NULL);
    }
    check_end(story, caches);
    for (int i = 0; i < 3; i++) buffer_free(&telling.snapshots[i].messages);
    world_end();
}

/* STORY=words plays only the stories with these words in their title. */
static void tell_all(const struct story *stories, size_t count)
{
    const char *only = getenv("STORY");
    for (size_t i = 0; i < count; i++)
        for (unsigned manner = 0; manner < 4 && (!only || strstr(stories[i].title, only)); manner++)
            tell(&stories[i], manner);
}

#define STORIES_TEST(stories)                                                                                \
    static void test_##stories(void **state)                                                                 \
    {                                                                                                        \
        tell_all(stories, sizeof(stories) / sizeof *(stories));                                              \
    }

STORIES_TEST(strings)
STORIES_TEST(counters)
STORIES_TEST(collections)
STORIES_TEST(lists)
STORIES_TEST(expiry)
STORIES_TEST(whole_keys)
STORIES_TEST(streams)
STORIES_TEST(groups)
STORIES_TEST(eviction)

/* What a removed field leaves would make the key differ for good from a copy that a repair has made. */
static void test_an_outdated_key_forgets_removed_fields(void **state)
{
    struct node *keeper = &world.nodes[0];
    struct node *cache = &world.nodes[1];
    world_begin("an outdated key with a removed field", 1, 2, 2);
    run(keeper, "HSET k f 1 g 2");
    run(keeper, "HDEL k g");
    deliver_all();
    run(cache, "HSET k h 3");
    evict(cache, 0, "k");
    repair(keeper, cache);
    assert_int_equal(crdt_side_records(keeper->crdt), 1);
    rest(4);
    assert_int_equal(crdt_side_records(keeper->crdt), 0);
    run(keeper, "HGET k f");
    assert_true(word_is(answer.words[0], "1"));
    world_end();
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        world_test(test_strings),     world_test(test_counters),
        world_test(test_collections), world_test(test_lists),
        world_test(test_expiry),      world_test(test_whole_keys),
        world_test(test_streams),     world_test(test_groups),
        world_test(test_eviction),    world_test(test_an_outdated_key_forgets_removed_fields),
    };
    if (argc > 1) cmocka_set_test_filter(argv[1]);
    return cmocka_run_group_tests(tests, NULL, NULL);
}
