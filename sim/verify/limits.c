/* See limits.h. */
#include "sim/verify/limits.h"

#include <stdio.h>

static uint32_t draw(struct prng *prng, uint32_t most, uint32_t least)
{
    uint64_t way = prng_below(prng, 4);
    if (way == 0) return most;
    if (way == 1) return least;
    uint32_t range = most - least + 1;
    if (way == 2 && range > 8) range /= 8; /* small ones are the interesting ones */
    return least + (uint32_t)prng_below(prng, range);
}

void type_limits_least(struct type_limits *limits)
{
#define LEAST(name, most, least, what) .name = (least),
    *limits = (struct type_limits){LIMITS(LEAST)};
#undef LEAST
}

void type_limits_draw(struct type_limits *limits, struct prng *prng)
{
    uint64_t way = prng_below(prng, 8);
#define MOST(name, most, least, what) .name = (most),
    if (way == 0) *limits = (struct type_limits){LIMITS(MOST)};
#undef MOST
    if (way == 1) type_limits_least(limits);
    if (way <= 1) return;
#define DRAW(name, most, least, what) limits->name = draw(prng, most, least);
    LIMITS(DRAW)
#undef DRAW
    if (limits->packed_bytes > limits->list_chunk / 2) limits->packed_bytes = limits->list_chunk / 2;
}

void type_limits_describe(const struct type_limits *limits, char *text, size_t size)
{
    size_t n = 0;
    text[0] = 0;
#define SHOW(name, most, least, what)                                                                        \
    if (limits->name != (most) && n < size)                                                                  \
        n += (size_t)snprintf(text + n, size - n, "%s" #name " %u", n ? " " : "", limits->name);
    LIMITS(SHOW)
#undef SHOW
}
