/* See value.h. */
#include "search/base/value.h"

#include <math.h>
#include <stdio.h>

#include "base/number.h"

size_t search_format_number(double number, char text[SEARCH_NUMBER_MAX])
{
    if (fabs(number) < 0x1p63 && number == floor(number)) return number_format_i64(text, (int64_t)number);
    /* The sign of a NaN depends on the CPU. */
    if (isnan(number)) return (size_t)snprintf(text, SEARCH_NUMBER_MAX, "nan");
    return (size_t)snprintf(text, SEARCH_NUMBER_MAX, "%.12g", number);
}

static int compare_numbers(double a, double b)
{
    if (isnan(a) || isnan(b)) return !!isnan(a) - !!isnan(b);
    return (a > b) - (a < b);
}

static int compare_lists(const struct search_value *a, const struct search_value *b)
{
    for (size_t i = 0; i < a->list.count && i < b->list.count; i++) {
        const int order = search_value_compare(&a->list.items[i], &b->list.items[i]);
        if (order) return order;
    }
    return (a->list.count > b->list.count) - (a->list.count < b->list.count);
}

int search_value_compare(const struct search_value *a, const struct search_value *b)
{
    if (a->kind == SEARCH_NULL || b->kind == SEARCH_NULL)
        return (a->kind == SEARCH_NULL) - (b->kind == SEARCH_NULL);
    if (a->kind != b->kind) return a->kind < b->kind ? -1 : 1;
    if (a->kind == SEARCH_NUMBER) return compare_numbers(a->number, b->number);
    if (a->kind == SEARCH_LIST) return compare_lists(a, b);
    if (!a->string.len || !b->string.len) return (a->string.len > 0) - (b->string.len > 0);
    return slice_compare(a->string, b->string);
}

void search_value_reply(struct reply *reply, const struct search_value *value)
{
    char text[SEARCH_NUMBER_MAX];
    switch (value->kind) {
    case SEARCH_NUMBER: reply_bulk(reply, text, search_format_number(value->number, text)); break;
    case SEARCH_STRING: reply_bulk_slice(reply, value->string); break;
    case SEARCH_LIST:
        reply_array(reply, value->list.count);
        for (size_t i = 0; i < value->list.count; i++) search_value_reply(reply, &value->list.items[i]);
        break;
    default: reply_null(reply);
    }
}
