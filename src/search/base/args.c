/* See args.h. */
#include "search/base/args.h"

#include <stdarg.h>
#include <stdio.h>
#include <strings.h>

#include "base/check.h"
#include "base/number.h"

bool search_fail(struct search_error *error, const char *format, ...)
{
    if (error->text[0]) return false;
    va_list values;
    va_start(values, format);
    vsnprintf(error->text, sizeof error->text, format, values);
    va_end(values);
    return false;
}

bool search_lack_memory(struct search_error *error)
{
    return search_fail(error, "OOM There is not enough memory for this search command");
}

bool search_refuse(struct search_error *error, const char *feature)
{
    return search_fail(error, "ERR weft's search does not support %s", feature);
}

bool search_is_word(struct slice text, const char *word)
{
    return text.len == strlen(word) && strncasecmp(text.ptr, word, text.len) == 0;
}

bool args_take(struct search_args *args, const char *word)
{
    if (!args_remain(args) || !search_is_word(*args->at, word)) return false;
    args->at++;
    return true;
}

int args_take_any(struct search_args *args, const char *const *words)
{
    for (int i = 0; words[i]; i++)
        if (args_take(args, words[i])) return i;
    return -1;
}

bool args_text(struct search_args *args, const char *option, struct slice *out)
{
    *out = SLICE("");
    if (!args_remain(args))
        return search_fail(args->error, "Bad arguments for %s: Expected an argument, but none provided",
                           option);
    *out = *args->at++;
    return true;
}

static bool fail_to_convert(struct search_args *args, const char *option)
{
    return search_fail(args->error, "Bad arguments for %s: Could not convert argument to expected type",
                       option);
}

bool args_integer(struct search_args *args, const char *option, int64_t min, int64_t max, int64_t *out)
{
    struct slice text;
    *out = min;
    if (!args_text(args, option, &text)) return false;
    if (!number_parse_i64(text.ptr, text.len, out)) return fail_to_convert(args, option);
    return (*out >= min && *out <= max) ||
           search_fail(args->error, "Bad arguments for %s: Value is outside acceptable bounds, %lld to %lld",
                       option, (long long)min, (long long)max);
}

bool args_double(struct search_args *args, const char *option, double *out)
{
    struct slice text;
    return args_text(args, option, &text) &&
           (number_parse_double(text.ptr, text.len, out) || fail_to_convert(args, option));
}

bool args_list(struct search_args *args, const char *option, struct search_args *list)
{
    int64_t count;
    *list = (struct search_args){args->at, args->at, args->error};
    if (!args_integer(args, option, 0, INT32_MAX, &count)) return false;
    if (count > args->end - args->at)
        return search_fail(args->error, "Bad arguments for %s: Expected an argument, but none provided",
                           option);
    *list = (struct search_args){args->at, args->at + count, args->error};
    args->at += count;
    return true;
}

bool args_reject(struct search_args *args)
{
    CHECK(args_remain(args));
    return search_fail(args->error, "Unknown argument `%.*s`", SEARCH_SHOWN(*args->at));
}
