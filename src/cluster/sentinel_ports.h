/* What members tell each other for Sentinel clients (sentinel/sentinel.h), on each new link and after a
 * change.
 *
 *     LINK_SENTINEL   the word of sentinel_ports_pack() u64 | some member has Sentinel clients u8 */
#ifndef WEFT_CLUSTER_SENTINEL_PORTS_H
#define WEFT_CLUSTER_SENTINEL_PORTS_H

#include <stdint.h>

/* All zeros: the node has no sentinel-port. */
struct sentinel_ports {
    uint16_t sentinel, replica;
    bool has_tls;
};

static inline uint64_t sentinel_ports_pack(struct sentinel_ports ports)
{
    return ports.sentinel | (uint64_t)ports.replica << 16 | (uint64_t)ports.has_tls << 32;
}

static inline struct sentinel_ports sentinel_ports_unpack(uint64_t word)
{
    return (struct sentinel_ports){(uint16_t)word, (uint16_t)(word >> 16), word >> 32 & 1};
}

#endif
