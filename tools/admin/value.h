/* Replies, results and strings, all as Jansson values in one pool.
 *
 * Nothing that a function of weft-admin returns needs freeing. It lives until the program ends or, if it was
 * made inside a POLL loop (run.h), until that loop's next iteration. The getters accept NULL. */
#ifndef WEFT_TOOLS_ADMIN_VALUE_H
#define WEFT_TOOLS_ADMIN_VALUE_H

#include <jansson.h>
#include <stdint.h>
#include <string.h>

#define PRINTF(index) __attribute__((format(printf, index, (index) + 1)))
/* Declares `item`, and runs the statement for each element of the array. */
#define EACH(item, array)                                                                                    \
    for (json_t *item##_rest = keep(json_copy(array)), *(item); ((item) = take_first(item##_rest));)

json_t *keep(json_t *value); /* gives the caller's reference to the pool */
size_t pool_size(void);
void pool_truncate(size_t size);
json_t *take_first(json_t *array); /* NULL if it is empty */

PRINTF(1) const char *format(const char *pattern, ...);
const char *format_list(const char *pattern, va_list arguments);
const char *format_bytes(int64_t bytes);
const char *join(const char *list, const char *item); /* "list, item", or the item if the list is "" */
const char *shell_word(const char *text);             /* quoted, if a shell needs that */

const char *text_of(const json_t *value); /* "" unless it is a string */
const char *text_at(const json_t *map, const char *name);
int64_t number_at(const json_t *map, const char *name); /* of an integer or a string; 0 if there is none */
void put_text(json_t *map, const char *name, const char *text);
void put_number(json_t *map, const char *name, int64_t number);

json_t *map_of_pairs(const json_t *array); /* from [name, value, name, value] */
/* From "a=1,b=2", given "," and '='. Items without the second character are skipped. */
json_t *map_of_text(const char *text, const char *separators, char assigns);

static inline bool same(const char *a, const char *b)
{
    return strcmp(a, b) == 0;
}

static inline bool starts_with(const char *text, const char *prefix)
{
    return strncmp(text, prefix, strlen(prefix)) == 0;
}

static inline bool has(const json_t *map, const char *name, const char *text)
{
    return same(text_at(map, name), text);
}

#endif
