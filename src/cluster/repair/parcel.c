/* See parcel.h. */
#include "cluster/repair/parcel.h"

#include <stdlib.h>

struct parcel_route *parcel_route_create(uint64_t origin, unsigned node)
{
    struct parcel_route *route = calloc(1, sizeof *route);
    if (!route) return NULL;
    atomic_init(&route->references, 1);
    route->origin = origin;
    route->node = node;
    return route;
}

struct parcel_route *parcel_route_retain(struct parcel_route *route)
{
    atomic_fetch_add_explicit(&route->references, 1, memory_order_relaxed);
    return route;
}

void parcel_route_release(struct parcel_route *route)
{
    if (route && atomic_fetch_sub(&route->references, 1) == 1) free(route);
}

struct parcel *parcel_create(struct parcel_route *route, enum parcel_kind kind, uint16_t partition,
                             uint64_t exchange, struct slice bytes)
{
    struct parcel *parcel = malloc(sizeof *parcel + bytes.len);
    if (!parcel) return NULL;
    *parcel = (struct parcel){.route = parcel_route_retain(route),
                              .exchange = exchange,
                              .kind = kind,
                              .partition = partition,
                              .len = bytes.len};
    if (bytes.len) memcpy(parcel->bytes, bytes.ptr, bytes.len);
    return parcel;
}

void parcel_free(struct parcel *parcel)
{
    parcel_route_release(parcel->route);
    free(parcel);
}
