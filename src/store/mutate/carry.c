/* Copies of collections, in one piece or in steps. See carry.h. */
#include "store/mutate/carry.h"

#include <stdlib.h>
#include "base/mark.h"
#include "store/mutate/build.h"
#include "store/internal.h"
#include "store/rdb/rdb_entry.h"
#include "store/type/type.h"

struct carry {
    struct build build;
    struct partition *to;
    struct value from;
    const struct item *item; /* whose value it is; NULL: the copy is somebody else's by now */
    uint32_t cursor;
    int result;
};

static void begin(struct carry *carry, const struct entry *from, struct partition *to)
{
    enum item_type type = item_type(from->item);
    build_begin(&carry->build, to, type, value_type_of(type)->empty_area, value_type_of(type)->free);
    carry->to = to;
    carry->from = from->value;
    carry->item = from->item;
    carry->cursor = 0;
    carry->result = VALUE_MORE;
}

struct carry *carry_begin(const struct entry *from, struct partition *to)
{
    if (item_representation(from->item) != ITEM_COLLECTION || !pending_is_worth(from)) return NULL;
    if (from->partition->slab.has_meta != to->slab.has_meta) return NULL;
    struct carry *carry = malloc(sizeof *carry);
    if (carry) begin(carry, from, to);
    return carry;
}

bool carry_some(struct carry *carry, uint32_t work)
{
    if (carry->result == VALUE_MORE)
        carry->result = value_type_of(carry->build.type)
                            ->copy_some(&carry->from, &carry->build.value, &carry->cursor, &work);
    return carry->result != VALUE_MORE;
}

void carry_end(struct carry **ended)
{
    struct carry *carry = *ended;
    if (LIKELY(!carry)) return;
    *ended = NULL;
    if (carry->item && carry->build.area[0] == 0) {
        build_drop(&carry->build); /* also one that is still small */
    } else if (carry->item) {
        MARK("carry.in_vain");
        pending_take_part(carry->to, carry->build.type, carry->build.area, carry->build.value.len);
    }
    free(carry);
}

/* Between a home key and another: only one of the two has metadata beside its elements. */
static int store_converted(const struct entry *from, struct entry *to)
{
    size_t len;
    char *payload = rdb_object_dump_as(from, false, &len);
    const bool works = payload && rdb_object_restore_exact(to, (struct slice){payload, len},
                                                           item_deadline(from->item)) == RDB_OK;
    free(payload);
    return works ? VALUE_OK : VALUE_NO_MEMORY;
}

int collection_store_copy(const struct entry *from, struct entry *to)
{
    if (from->partition->slab.has_meta != to->partition->slab.has_meta) return store_converted(from, to);
    struct carry here, *carry = to->partition->env->carry;
    if (!carry || carry->item != from->item) {
        carry = &here;
        begin(carry, from, to->partition);
    }
    while (!carry_some(carry, UINT32_MAX)) {
    }
    int result = carry->result;
    if (result == VALUE_OK) result = build_store_until(&carry->build, to, item_deadline(from->item));
    if (result != VALUE_OK) build_drop(&carry->build);
    carry->item = NULL;
    return result;
}
