/* The basis: which changes of a cluster of 0.1.0 were in the copy of its data that got dots. A former member
 * that comes later reapplies those of its own changes that the basis does not cover. Members keep it in a
 * file, and give it to any node that surveys them.
 *
 *     basis       lineage | floor_ms | written_ms | a part for each partition | CRC32C of all that
 *     part        length | the newest stamp of each origin | length | recent writes: { name | stamp }*
 *
 * Lengths are varints, and other numbers have 8 bytes.
 *
 * A stamp is a timestamp of 0.1.0:   | ms since 2020: 41 bits | counter: 14 | node ID: 6 | incarnation: 3 |
 *
 * Pure. */
#ifndef WEFT_CLUSTER_ADOPT_BASIS_H
#define WEFT_CLUSTER_ADOPT_BASIS_H

#include "crdt/lattice/codec.h"
#include "store/partition.h"

#define BASIS_BYTES_MAX (4U << 20)

static inline unsigned old_stamp_origin(uint64_t stamp)
{
    return stamp & 511;
}

static inline unsigned old_stamp_node(uint64_t stamp)
{
    return old_stamp_origin(stamp) >> 3;
}

static inline int64_t old_stamp_ms(uint64_t stamp)
{
    return (int64_t)(stamp >> 23) + INT64_C(1577836800000);
}

struct basis_write {
    uint64_t name; /* a hash of the database, the key and the element */
    uint64_t stamp;
};

struct basis {
    uint32_t lineage;   /* names the cluster of 0.1.0; 0: unknown */
    int64_t floor_ms;   /* it covers all changes up to then; set by an ADOPTION_MIRROR, which has no stamps */
    int64_t written_ms; /* a later dot is of a write after the upgrade */
    struct basis_part {
        struct slice stamps, writes;
    } parts[PARTITION_COUNT];
};

void basis_encode(const struct basis *basis, struct buffer *out);
bool basis_decode(struct slice bytes, struct basis *basis); /* it points into `bytes`. False: damaged */
bool basis_covers(const struct basis *basis, unsigned partition, uint64_t stamp);
bool basis_has_newer_write(const struct basis *basis, unsigned partition, struct basis_write write);

#endif
