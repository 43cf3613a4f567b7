/* Limits that are drawn: see limits.h. */
#include "types/limits.h"

#include "base/check.h"

#define AS_SHIPPED(name, most, least, what) .name = most,
static const struct type_limits shipped = {LIMITS(AS_SHIPPED)};
#ifdef WEFT_SIM
struct type_limits type_limits_chosen = {LIMITS(AS_SHIPPED)};
#endif
#undef AS_SHIPPED

void type_limits_choose(const struct type_limits *limits)
{
    if (!limits) limits = &shipped;
#define IN_RANGE(name, most, least, what) CHECK((int64_t)limits->name >= (least) && limits->name <= (most));
    LIMITS(IN_RANGE)
#undef IN_RANGE
    CHECK(limits->packed_bytes <= limits->list_chunk / 2);
#ifdef WEFT_SIM
    type_limits_chosen = *limits;
#endif
}
