/* See sum.h. */
#include "json/document/sum.h"

#define AMOUNT_MAX ((json_wide)DBL_MAX * DBL_MAX) /* no total of such sums is infinite */

bool json_sum_is_valid(struct slice bytes)
{
    if (bytes.len == 0 || bytes.len > JSON_SUM_MAX || (bytes.ptr[0] != 'i' && bytes.ptr[0] != 'r'))
        return false;
    const json_wide amount = json_sum_read(bytes).amount;
    return amount > -AMOUNT_MAX && amount < AMOUNT_MAX;
}

struct json_sum json_sum_read(struct slice bytes)
{
    char little[sizeof(json_wide)] = {0};
    struct json_sum sum = {.is_real = bytes.ptr[0] == 'r'};
    for (size_t i = 1; i < bytes.len; i++) little[sizeof little - i] = bytes.ptr[i];
    memcpy(&sum.amount, little, sizeof little);
    return sum;
}

struct slice json_sum_write(struct json_sum sum, char bytes[JSON_SUM_MAX])
{
    char little[sizeof(json_wide)];
    size_t len = JSON_SUM_MAX;
    memcpy(little, &sum.amount, sizeof little);
    bytes[0] = sum.is_real ? 'r' : 'i';
    for (size_t i = 1; i < len; i++) bytes[i] = little[sizeof little - i];
    while (bytes[len - 1] == 0) len--;
    return (struct slice){bytes, len};
}

struct json_sum json_sum_total(struct json_node number)
{
    const struct json_number own = json_number_read(number.text);
    struct json_sum total = {own.is_integer ? (json_wide)own.integer : own.real, !own.is_integer};
    struct json_iter iter;
    struct json_child child;
    if (!number.group) return total;
    for (json_iter_begin(&iter, number, 0); json_iter_next(&iter, &child);) {
        const struct json_sum sum = json_sum_read(child.node.text);
        total = (struct json_sum){total.amount + sum.amount, total.is_real || sum.is_real};
    }
    return total;
}

struct slice json_sum_format(struct json_sum total, char text[JSON_NUMBER_MAX])
{
    const json_wide amount = total.amount;
    struct json_number number = {.is_integer = !total.is_real && amount >= INT64_MIN && amount <= UINT64_MAX};
    number.real = amount > DBL_MAX ? DBL_MAX : amount < -DBL_MAX ? -DBL_MAX : (double)amount;
    if (number.is_integer) number.integer = (__int128)amount;
    return (struct slice){text, json_number_write(number, text)};
}
