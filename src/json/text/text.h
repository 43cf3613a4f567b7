/* Canonical JSON text: what documents store, records carry, and JSON.GET replies by default.
 *
 * It has no white space, no repeated member name, one spelling of each string and number (parse.h), and at
 * most JSON_DEPTH_MAX levels of containers. So equal names have equal bytes. These functions trust their
 * input to be canonical. Pure. Tests: test/unit/json/. */
#ifndef WEFT_JSON_TEXT_TEXT_H
#define WEFT_JSON_TEXT_TEXT_H

#include "base/slice.h"

#define JSON_DEPTH_MAX 128U

enum json_kind { JSON_NULL, JSON_BOOLEAN, JSON_NUMBER, JSON_STRING, JSON_ARRAY, JSON_OBJECT };

static inline enum json_kind json_text_kind(struct slice text)
{
    switch (text.ptr[0]) {
    case '{': return JSON_OBJECT;
    case '[': return JSON_ARRAY;
    case '"': return JSON_STRING;
    case 'n': return JSON_NULL;
    case 't':
    case 'f': return JSON_BOOLEAN;
    default: return JSON_NUMBER;
    }
}

static inline bool json_kind_is_container(enum json_kind kind)
{
    return kind >= JSON_ARRAY;
}

/* A member of an object, or an element of an array. */
struct json_item {
    struct slice name; /* a canonical string, with its quotes; empty for an element */
    struct slice value;
};

/* What is between a container's brackets, or a string's quotes. */
static inline struct slice json_text_inside(struct slice text)
{
    return (struct slice){text.ptr + 1, text.len - 2};
}

/* The same, but nothing for a scalar. */
static inline struct slice json_text_items(struct slice text)
{
    return json_kind_is_container(json_text_kind(text)) ? json_text_inside(text) : SLICE("");
}

uint64_t json_text_string_len(struct slice string); /* without quotes and escapes */

/* Takes the first item, and its comma, from the inside of a container. False: there is none. Whatever the
 * bytes are, it stays within them and takes at least one. */
bool json_text_next(struct slice *items, struct json_item *item);

/* Splits `"name":value` or `value`, without reading the value. */
struct json_item json_text_split(struct slice item);

#endif
