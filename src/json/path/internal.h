/* A compiled path, and the state of its evaluation. Private to this directory.
 *
 *     $ .a ..['b', 0] [?@.c > 1]     a query is a list of steps, and a step is a list of selectors;
 *                                    a filter is a tree of terms, whose leaves are literals and queries */
#ifndef WEFT_JSON_PATH_INTERNAL_H
#define WEFT_JSON_PATH_INTERNAL_H

#include "json/path/path.h"

#define PATH_REGEXES_MAX 64U
/* A unit of work is about one value visited, or this many bytes skipped or decoded. */
#define PATH_SKIPPED_BYTES 64U
#define PATH_DECODED_BYTES 4U

struct path_selector {
    struct path_selector *next;
    enum { SELECT_NAME, SELECT_INDEX, SELECT_SLICE, SELECT_ALL } kind;
    union {
        struct slice name;
        struct {
            int64_t start, end, stride; /* an index has only `start` */
        };
        const struct path_term *filter; /* of SELECT_ALL, or NULL */
    };
};

struct path_step {
    struct path_step *next;
    struct path_selector first;
    bool descends;
};

enum path_op {
    /* values */
    TERM_LITERAL,
    TERM_QUERY,
    TERM_LENGTH,
    TERM_COUNT,
    TERM_VALUE,
    /* conditions */
    TERM_OR,
    TERM_AND,
    TERM_NOT,
    TERM_MATCH,
    TERM_SEARCH,
    /* relations, which hold if they do for any values of their two operands */
    TERM_ORDER,
    TERM_EQUAL,
    TERM_REGEX,
    TERM_IN,
};

enum { ORDER_LESS = 1, ORDER_SAME = 2, ORDER_MORE = 4 };

struct path_term {
    enum path_op op;
    struct path_term *operands, *next;
    union {
        struct slice literal;
        struct {
            struct path_step *steps;
            bool is_from_root, is_static;
        };
        unsigned orders; /* which satisfy a TERM_ORDER */
        unsigned regex;  /* its number in the path */
    };
};

/* All but the first two fields begin as zeros. */
struct path_run {
    struct json_path *path;
    struct json_node root;
    uint64_t work, matched_bytes;
    uint64_t document_bytes; /* 0 until a fixed budget has run out */
    unsigned nesting, large_matches, known_count;
    struct buffer texts[2], strings[2]; /* for the two sides of a comparison */
    /* The values of queries from the root, which a filter would look up for each element. */
    struct path_known {
        const struct path_term *query;
        struct json_node node;
    } known[4];
};

/* ---- compile.c. These keep the first error, and return false ---- */

bool path_fail(struct json_path *path, const char *format, ...) __attribute__((format(printf, 2, 3)));
bool path_fail_memory(struct json_path *path);

/* ---- walk.c. After an error every function ends soon, and its result means nothing ---- */

bool path_spend(struct path_run *run, uint64_t work); /* false: the run has failed, now or earlier */
bool path_enter(struct path_run *run);                /* if true, decrement `nesting` afterwards */
/* As in node.h, but they spend their work. */
bool path_next(struct path_run *run, struct json_iter *iter, struct json_child *child);
bool path_member(struct path_run *run, struct json_node object, struct slice name, struct json_child *child);
uint32_t path_count(struct path_run *run, struct json_node container);
/* Visits the matches of a TERM_QUERY, without locations. False: it was stopped. */
bool path_query(struct path_run *run, const struct path_term *query, struct json_node current,
                json_path_visit *visit, void *context);

/* ---- filter.c ---- */

bool path_test(struct path_run *run, const struct path_term *term, struct json_node current);
/* ORDER_LESS, ORDER_SAME or ORDER_MORE; 0: they have no order. */
unsigned path_compare(struct path_run *run, struct json_node a, struct json_node b);
/* The bytes of a canonical string, which may be in `strings[slot]`. */
struct slice path_unquote(struct path_run *run, struct slice string, unsigned slot);

/* ---- valkey.c ---- */

/* In place of path_test(). */
bool path_test_as_valkey(struct path_run *run, const struct path_term *term, struct json_node current);

/* ---- regex.c. Patterns and subjects are canonical strings ---- */

/* Compiles the term's pattern, unless it is the same as last time. An invalid literal fails the run. */
bool path_regex_prepare(struct path_run *run, const struct path_term *term, struct slice pattern);
bool path_regex_matches(struct path_run *run, const struct path_term *term, struct slice subject);
void path_regexes_free(struct path_regexes *regexes);

#endif
