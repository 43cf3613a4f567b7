/* Bloom filters: an exact set of the numbers below MODEL_FILTER_ITEMS. An item that was added must be found.
 * Any other may be a false positive, unless the filter is empty. */
#include "sim/model/internal.h"

/* A key's bytes. */
struct filter {
    bool has[MODEL_FILTER_ITEMS];
    int64_t count; /* of the items that the server has called new */
    int64_t limit; /* the capacity, if it does not scale; else 0 */
};

/* False: the key is absent, or *error is set. */
static bool read_filter(struct model_context *c, struct filter *filter, const struct value **error)
{
    const struct model_blob *blob = (struct model_blob *)model_typed(c, arg(c, 1), MODEL_BLOOM, error);
    memset(filter, 0, sizeof *filter);
    if (blob) memcpy(filter, blob->bytes.ptr, sizeof *filter);
    return blob;
}

static void store_filter(struct model_context *c, const struct filter *filter)
{
    model_put_keep_ttl(c, arg(c, 1),
                       model_blob_create(MODEL_BLOOM, (struct slice){(const char *)filter, sizeof *filter}));
}

static bool *arg_item(const struct model_context *c, size_t i, struct filter *filter)
{
    int64_t item;
    CHECK(read_int64(arg(c, i), &item) && item >= 0 && item < MODEL_FILTER_ITEMS);
    return &filter->has[item];
}

static const struct value *want_boolean(struct model_context *c, bool truth)
{
    struct value *value = value_alloc(&c->model->arena, sizeof *value);
    *value = (struct value){.kind = c->resp == 3 ? VALUE_BOOLEAN : VALUE_INTEGER, .integer = truth};
    return value;
}

/* Is that the server's reply for the item with this index? */
static bool has_replied(struct model_context *c, size_t index, bool truth)
{
    if (!c->reply) return false;
    return model_matches(want_boolean(c, truth),
                         index < c->reply->count ? &c->reply->items[index] : c->reply);
}

static const struct value *want_results(struct model_context *c, const struct want_list *results)
{
    return c->row->arity > 0 ? results->items : want_list_array(c, results);
}

static const struct value *do_reserve(struct model_context *c)
{
    const struct value *error = NULL;
    struct filter filter;
    if (read_filter(c, &filter, &error) || error) return want_any(c, VALUE_ERROR);
    if (arg_is(c, 4, "NONSCALING")) CHECK(read_int64(arg(c, 3), &filter.limit));
    store_filter(c, &filter);
    return want_ok(c);
}

static const struct value *do_add(struct model_context *c)
{
    const struct value *error = NULL;
    struct want_list results = {0};
    struct filter filter;
    size_t first = 2;
    if ((!read_filter(c, &filter, &error) && arg_is(c, 2, "NOCREATE")) || error)
        return want_any(c, VALUE_ERROR);
    while (arg_is(c, 0, "BF.INSERT") && !arg_is(c, first - 1, "ITEMS")) first++;
    const int64_t before = filter.count;
    for (size_t i = first; i < argc(c); i++) {
        bool *has = arg_item(c, i, &filter);
        const bool is_new = !*has && !(filter.count && has_replied(c, i - first, false));
        const bool overflows = is_new && filter.limit && filter.count == filter.limit;
        want_list_add(c, &results, overflows ? want_any(c, VALUE_ERROR) : want_boolean(c, is_new));
        if (overflows) break;
        *has = true;
        filter.count += is_new;
    }
    if (filter.count > before) store_filter(c, &filter);
    return want_results(c, &results);
}

/* A key of another type counts as empty. */
static const struct value *do_exists(struct model_context *c)
{
    const struct value *error = NULL;
    struct want_list results = {0};
    struct filter filter;
    read_filter(c, &filter, &error);
    for (size_t i = 2; i < argc(c); i++)
        want_list_add(
            c, &results,
            want_boolean(c, *arg_item(c, i, &filter) || (filter.count && has_replied(c, i - 2, true))));
    return want_results(c, &results);
}

const struct model_row model_rows_bloom[] = {
    {"bf.add", 3, MODEL_TAKES_MEMORY, do_add},
    {"bf.exists", 3, 0, do_exists},
    {"bf.insert", -4, MODEL_TAKES_MEMORY, do_add},
    {"bf.madd", -3, MODEL_TAKES_MEMORY, do_add},
    {"bf.mexists", -3, 0, do_exists},
    {"bf.reserve", -4, MODEL_TAKES_MEMORY, do_reserve},
    {NULL, 0, 0, NULL},
};
