/* Reads the arguments of an FT.* command from left to right, and keeps the first error. Pure. */
#ifndef WEFT_SEARCH_BASE_ARGS_H
#define WEFT_SEARCH_BASE_ARGS_H

#include "base/slice.h"

/* The whole text of an error reply. As in Redis, most have no code such as ERR. Empty: there is none. */
struct search_error {
    char text[256];
};

/* These return false, and keep an earlier error. */
bool search_fail(struct search_error *error, const char *format, ...) __attribute__((format(printf, 2, 3)));
bool search_lack_memory(struct search_error *error);
bool search_refuse(struct search_error *error, const char *feature); /* that weft does not have */

/* The two arguments of "%.*s" for a client's text. */
#define SEARCH_SHOWN(text) (int)((text).len < 80 ? (text).len : 80), (text).ptr

struct search_args {
    const struct slice *at, *end;
    struct search_error *error;
};

static inline bool args_remain(const struct search_args *args)
{
    return args->at < args->end;
}

bool search_is_word(struct slice text, const char *word); /* in any letter case */
/* Takes the next argument if it is this word, in any letter case. */
bool args_take(struct search_args *args, const char *word);
/* The same for any of a list that ends with NULL. Returns its place, or -1. */
int args_take_any(struct search_args *args, const char *const *words);

/* False: the argument is missing or wrong, and the error names `option`. */
bool args_text(struct search_args *args, const char *option, struct slice *out);
bool args_integer(struct search_args *args, const char *option, int64_t min, int64_t max, int64_t *out);
bool args_double(struct search_args *args, const char *option, double *out);
bool args_list(struct search_args *args, const char *option, struct search_args *list); /* after its count */
bool args_reject(struct search_args *args); /* the next one is unknown. Returns false */

#endif
