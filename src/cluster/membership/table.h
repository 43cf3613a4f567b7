/* The member table: one entry for each node ID, gossiped to peers and saved on disk in the same encoding.
 *
 * Entries are totally ordered, by version first, and a join keeps the greater one. So tables may arrive in
 * any order and any number of times. Versions are logical: no clock is involved.
 *
 *     table   format u8 | cluster ID u64 | [ factor's version | factor u8 ] | [ rules ] |
 *             entries, by ascending node ID | CRC32C u32 of all that
 *     entry   origin u64 | replaces u64 | version | flags u8 | port | client port | host length | host |
 *             [ factor u8 | zone length | zone ] | [ TLS port | host name length | host name ] |
 *             [ console port | console has TLS u8 ] |
 *             [ protocol + 256 * topology | release | reuse u8 | [ origin u64 ] ] | [ site length | site ]
 *
 * Format 3 has the factor, the rules and each entry's protocol. Format 4 adds the sites, and is written only
 * if there is one. Files of earlier releases may have format 2, with the factor, or format 1. `reuse` is 0
 * without a reused origin, 2 if this process reuses it, and 1 if an earlier one did. An entry has its other
 * optional parts if flags 8, 32 and 64 are set. Numbers without a width are varints.
 *
 * Release 0.5.0 stores and relays the topology as a part of the protocol. It uses only the lowest protocol of
 * all members, which is its own.
 *
 * Pure. Tests: test/unit/cluster/membership_table_test.c. */
#ifndef WEFT_CLUSTER_MEMBERSHIP_TABLE_H
#define WEFT_CLUSTER_MEMBERSHIP_TABLE_H

#include "base/slice.h"
#include "cluster/membership/protocol.h"
#include "crdt/lattice/dot.h"

#define MEMBER_ADDRESS_HOST_MAX 256 /* with the NUL */
#define MEMBER_ZONE_MAX         64  /* with the NUL */
#define MEMBER_TABLE_BYTES_MAX  (36 + ORIGIN_NODES * (69 + 2 * MEMBER_ADDRESS_HOST_MAX + 2 * MEMBER_ZONE_MAX))
/* A process of release 0.3.0 or later raises its entry's version to this when it serves. So the next one can
 * tell, in any format of the table, whether its predecessor's CONFIG REWRITE would have left a note. */
#define MEMBER_VERSION_NOTES (UINT64_C(1) << 20)

struct member_address {
    uint16_t port, client_port; /* `port` is for links */
    char host[MEMBER_ADDRESS_HOST_MAX];
};

/* Further ways to reach a node. */
struct member_endpoint {
    uint16_t tls_port;     /* 0: it has none */
    uint16_t console_port; /* 0: it has no web console */
    uint16_t console_has_tls;
    char hostname[MEMBER_ADDRESS_HOST_MAX];
};

enum member_flag {
    MEMBER_IS_SERVING = 1,
    MEMBER_HAS_AUTOMATIC_ID = 2, /* valid in the encoding, but never set */
    MEMBER_IS_FORGOTTEN = 4,
    MEMBER_IS_DRAINING = 16,
    MEMBER_IS_WITNESS = 128,
};

struct member_entry {
    uint64_t version;  /* 0: there is no entry */
    uint64_t origin;   /* the process that wrote it */
    uint64_t replaces; /* the other origin whose entry that process overwrote last, or 0 */
    uint8_t flags;
    struct member_address address; /* the host is empty until the node knows it */
    uint8_t factor;                /* in the configuration that the process started with; 0: all */
    char zone[MEMBER_ZONE_MAX];
    struct member_endpoint endpoint;
    /* Both are 0 if the entry has come in an older format; the same entry with them is the greater one. */
    uint8_t protocol;           /* the newest that the process speaks */
    uint32_t release;           /* release_number() */
    bool is_reusing;            /* this process, and not only an earlier one */
    uint64_t reused;            /* the origin that the node has last reused (origins/reuse.h), or 0 */
    char site[MEMBER_ZONE_MAX]; /* empty also if the entry has come in an older format */
    uint8_t topology;           /* enum config_topology; 0 also from releases before 0.6.0 */
};

/* All zeros is an empty table. */
struct member_table {
    uint64_t cluster_id;     /* for CLUSTER MYID and CLUSTER NODES; the lowest wins. 0: none yet */
    uint64_t factor_version; /* 0: never set; 1: as configured. See join_factor() */
    uint8_t factor;          /* the replication factor; 0: all */
    uint16_t rules;          /* see protocol.h; the highest wins. Read it with member_table_rules() */
    struct member_entry entries[ORIGIN_NODES];
};

enum member_join { MEMBER_TABLE_INVALID, MEMBER_TABLE_UNCHANGED, MEMBER_TABLE_CHANGED };

static inline unsigned origin_node(uint64_t origin)
{
    return origin % ORIGIN_NODES;
}

/* It ends within its array, and can stand in an INFO line. It may be empty. */
bool member_host_is_valid(const char host[MEMBER_ADDRESS_HOST_MAX]);
bool member_zone_is_valid(struct slice zone); /* by the same rules */
int member_entry_compare(const struct member_entry *a, const struct member_entry *b);

/* The protocol whose rules of merging and voting are in force. Every member speaks at least this one. */
static inline unsigned member_table_rules(const struct member_table *table)
{
    return table->rules > PROTOCOL_OLDEST ? table->rules : PROTOCOL_OLDEST;
}

/* The newest protocol that all members are known to speak. */
unsigned member_table_protocol(const struct member_table *table);
size_t member_table_encode(const struct member_table *table, uint8_t out[MEMBER_TABLE_BYTES_MAX]);
/* Joins an encoded table. If any part of it is invalid, nothing changes. */
enum member_join member_table_join(struct member_table *table, struct slice encoded);
/* A bit for each node that has an entry and is not forgotten. */
uint64_t member_table_nodes(const struct member_table *table);
/* Sites count once no member lacks one, apart from witnesses and from nodes that have never served. So they
 * can be named node by node, and a new node without one moves nothing. */
bool member_table_has_sites(const struct member_table *table);

#endif
