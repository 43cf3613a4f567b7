/* Strings that are changed under a condition: DELEX, DELIFEQ and INCREX, with DIGEST and the comparisons that SET
 * shares. */
#include "sim/model/internal.h"

#include <float.h>
#include <inttypes.h>
#include <math.h>

#include "base/hash.h"

/* ---------------------------------------------------------------- comparisons */

static struct slice digest_of(struct model_context *c, struct model_object *object)
{
    struct slice bytes = as_string(object)->bytes;
    return text_printf(c, "%016" PRIx64, hash_bytes(bytes.ptr, bytes.len, 0));
}

bool arg_is_comparison(const struct model_context *c, size_t i)
{
    return arg_is(c, i, "IFEQ") || arg_is(c, i, "IFNE") || arg_is(c, i, "IFDEQ") || arg_is(c, i, "IFDNE");
}

bool model_comparison_holds(struct model_context *c, size_t i, const struct value **error)
{
    struct model_object *object = model_typed(c, arg(c, 1), MODEL_STRING, error);
    bool negated = arg_is(c, i, "IFNE") || arg_is(c, i, "IFDNE");
    struct slice operand = arg(c, i + 1);
    if (object == NULL) return negated && !*error;
    if (arg_is(c, i, "IFEQ") || arg_is(c, i, "IFNE"))
        return slice_equal(as_string(object)->bytes, operand) != negated;
    if (operand.len == 16) return (strncasecmp(digest_of(c, object).ptr, operand.ptr, 16) == 0) != negated;
    *error = want_error(c, "ERR must be exactly 16 hexadecimal characters");
    return false;
}

static const struct value *do_digest(struct model_context *c)
{
    const struct value *error = NULL;
    struct model_object *object = model_typed(c, arg(c, 1), MODEL_STRING, &error);
    if (error) return error;
    return object ? want_bulk(c, digest_of(c, object)) : want_null(c);
}

static const struct value *do_delex(struct model_context *c)
{
    const struct value *error = NULL;
    if (argc(c) == 2) return want_integer(c, model_drop(c, arg(c, 1)));
    if (argc(c) != 4) return want_wrong_arity(c);
    struct model_object *object = model_read(c, arg(c, 1));
    if (object == NULL) return want_integer(c, 0);
    if (object->type != MODEL_STRING)
        return want_error(c, "ERR Key should be of string type if conditions are specified");
    if (!arg_is_comparison(c, 2))
        return want_error(c, "ERR Invalid condition. Use IFEQ, IFNE, IFDEQ, or IFDNE");
    bool holds = model_comparison_holds(c, 2, &error);
    return error ? error : want_integer(c, holds && model_drop(c, arg(c, 1)));
}

static const struct value *do_delifeq(struct model_context *c)
{
    const struct value *error = NULL;
    struct model_object *object = model_typed(c, arg(c, 1), MODEL_STRING, &error);
    if (error) return error;
    return want_integer(c, object && slice_equal(as_string(object)->bytes, arg(c, 2)) &&
                               model_drop(c, arg(c, 1)));
}

/* ---------------------------------------------------------------- INCREX */

/* Integers are long doubles here too: on x86-64 and arm64 Linux those hold 64 bits exactly. */
struct increx {
    bool is_float, has_amount, saturate, persist, enx;
    size_t lbound_at, ubound_at, ttl_at; /* of their operands; 0: not given */
    const char *ttl_word;
    long double amount, lbound, ubound;
    int64_t deadline_ms;
};
static_assert(LDBL_MANT_DIG >= 64, "the model computes integers as long doubles");

static bool read_number(struct slice text, bool is_float, long double *out)
{
    int64_t n;
    if (is_float) return read_long_double(text, out);
    if (!read_int64(text, &n)) return false;
    *out = (long double)n;
    return true;
}

static const struct value *want_no_number(struct model_context *c, const char *what, bool is_float)
{
    return want_error(
        c, is_float ? "ERR %s is not a valid float" : "ERR %s is not an integer or out of range", what);
}

static const char *ttl_word_at(struct model_context *c, size_t i)
{
    static const char *const words[] = {"EX", "PX", "EXAT", "PXAT"};
    for (size_t w = 0; w < ARRAY_LEN(words); w++)
        if (arg_is(c, i, words[w])) return words[w];
    return NULL;
}

static const struct value *read_increx_words(struct model_context *c, struct increx *o)
{
    for (size_t i = 2; i < argc(c); i++) {
        bool more = i + 1 < argc(c);
        if (more && !o->has_amount && (arg_is(c, i, "BYINT") || arg_is(c, i, "BYFLOAT"))) {
            o->has_amount = true;
            o->is_float = arg_is(c, i, "BYFLOAT");
            if (!read_number(arg(c, ++i), o->is_float, &o->amount))
                return want_no_number(c, "Increment", o->is_float);
            if (isinf(o->amount)) return want_error(c, "ERR BYFLOAT increment cannot be Infinity");
        } else if (more && !o->lbound_at && arg_is(c, i, "LBOUND")) {
            o->lbound_at = ++i;
        } else if (more && !o->ubound_at && arg_is(c, i, "UBOUND")) {
            o->ubound_at = ++i;
        } else if (more && !o->ttl_at && !o->persist && ttl_word_at(c, i)) {
            o->ttl_word = ttl_word_at(c, i);
            o->ttl_at = ++i;
        } else if (!o->saturate && arg_is(c, i, "SATURATE")) {
            o->saturate = true;
        } else if (!o->persist && !o->ttl_at && !o->enx && arg_is(c, i, "PERSIST")) {
            o->persist = true;
        } else if (!o->enx && !o->persist && arg_is(c, i, "ENX")) {
            o->enx = true;
        } else {
            return want_syntax_error(c);
        }
    }
    return NULL;
}

static const struct value *read_increx(struct model_context *c, struct increx *o)
{
    const struct value *error = read_increx_words(c, o);
    if (error) return error;
    o->lbound = o->is_float ? -LDBL_MAX : (long double)INT64_MIN;
    o->ubound = o->is_float ? LDBL_MAX : (long double)INT64_MAX;
    if (o->lbound_at && !read_number(arg(c, o->lbound_at), o->is_float, &o->lbound))
        return want_no_number(c, "LBOUND", o->is_float);
    if (o->ubound_at && !read_number(arg(c, o->ubound_at), o->is_float, &o->ubound))
        return want_no_number(c, "UBOUND", o->is_float);
    if (o->lbound > o->ubound) return want_error(c, "ERR LBOUND can't be greater than UBOUND");
    if (o->enx && !o->ttl_at) return want_error(c, "ERR ENX flag requires an expiration");
    if (o->ttl_at) read_deadline(c, o->ttl_at, o->ttl_word, &o->deadline_ms, &error);
    return error;
}

static const struct value *want_pair(struct model_context *c, bool is_float, long double value,
                                     long double applied)
{
    struct value *reply = want_array(c, 2);
    for (size_t i = 0; i < 2; i++) {
        long double n = i ? applied : value;
        set_item(reply, i, is_float ? want_bulk(c, text_of_long_double(c, n)) : want_integer(c, (int64_t)n));
        if (is_float && c->resp == 3) reply->items[i].kind = VALUE_DOUBLE;
    }
    return reply;
}

static void store_increx(struct model_context *c, const struct increx *o, long double result)
{
    struct slice key = arg(c, 1);
    bool sets_ttl = o->ttl_at && !(o->enx && model_deadline(c, key) >= 0);
    if (sets_ttl && o->deadline_ms <= c->now_ms) {
        model_drop(c, key);
        return;
    }
    struct model_object *object =
        model_string_create(o->is_float ? text_of_long_double(c, result) : text_of_int64(c, (int64_t)result));
    as_string(object)->raw = o->is_float;
    model_put_keep_ttl(c, key, object);
    if (sets_ttl || o->persist) model_set_deadline(c, key, sets_ttl ? o->deadline_ms : -1);
}

static const struct value *do_increx(struct model_context *c)
{
    struct increx o = {.amount = 1};
    long double old = 0;
    const struct value *error = read_increx(c, &o);
    if (error) return error;
    struct model_object *object = model_typed(c, arg(c, 1), MODEL_STRING, &error);
    if (error) return error;
    if (object && !read_number(as_string(object)->bytes, o.is_float, &old))
        return want_no_number(c, "value", o.is_float);
    if (isinf(old)) return want_error(c, "ERR value cannot be Infinity");
    long double sum = old + o.amount, result = fminl(fmaxl(sum, o.lbound), o.ubound), applied = result - old;
    if ((result != sum || isinf(sum)) && !o.saturate) return want_pair(c, o.is_float, old, 0);
    if (isinf(applied)) return want_error(c, "ERR applied increment would be Infinity");
    if (!o.is_float && (applied < (long double)INT64_MIN || applied > (long double)INT64_MAX))
        return want_error(c, "ERR applied increment would overflow");
    store_increx(c, &o, result);
    return want_pair(c, o.is_float, result, applied);
}

const struct model_row model_rows_string_conditional[] = {
    {"delex", -2, 0, do_delex},
    {"delifeq", 3, 0, do_delifeq},
    {"digest", 2, 0, do_digest},
    {"increx", -2, MODEL_TAKES_MEMORY, do_increx},
    {0},
};
