/* Which keys are home keys: the patterns of `cluster-home-keys`, compiled.
 *
 * The text has words with spaces between. A word is a glob pattern, or `@` and the name of a preset. While
 * the patterns change, a key that only the old or only the new ones match is *moving*: commands wait for it.
 *
 * Immutable and counted, so any thread may use it. Tests: test/unit/cluster/home_keys_test.c. */
#ifndef WEFT_COMMAND_HOME_KEYS_H
#define WEFT_COMMAND_HOME_KEYS_H

#include <stdatomic.h>

#include "base/bitmap.h"
#include "base/check.h"
#include "base/slice.h"

#define HOME_KEYS_TEXT_MAX 4096 /* bytes */

/* A bit for the old patterns, and one for the new. */
enum key_class { KEY_ORDINARY, KEY_LEAVES_HOME, KEY_ENTERS_HOME, KEY_AT_HOME };

/* Of some set of names: how many are home keys. */
enum home_extent { HOME_HAS_NONE, HOME_MAY_HAVE_SOME, HOME_HAS_ALL };

struct home_pattern {
    struct slice text;
    size_t literal_len; /* so many of its first bytes stand for themselves */
    uint8_t class_bit;
    bool is_prefix; /* only a star follows those */
};

struct home_keys {
    struct bitmap256 first_bytes; /* of the names that may match */
    _Atomic uint32_t references;
    bool has_all;      /* every key is a home key */
    bool has_moving;   /* the old and the new text differ */
    struct slice text; /* the new one */
    uint64_t digest;   /* of both texts; not 0 */
    unsigned count;
    struct home_pattern patterns[];
};

/* False: `error` says what is wrong with the text. */
bool home_keys_check(struct slice text, char *error, size_t error_len);
/* With one reference. The texts are equal unless the patterns change. NULL: no memory. */
struct home_keys *home_keys_create(struct slice old_text, struct slice new_text);
void home_keys_release(struct home_keys *keys); /* may be NULL */

static inline struct home_keys *home_keys_retain(struct home_keys *keys)
{
    if (keys) atomic_fetch_add(&keys->references, 1);
    return keys;
}

enum key_class home_keys_match(const struct home_keys *keys, struct slice name) __attribute__((pure));

/* `keys` is NULL where there are none. */
static inline enum key_class home_keys_classify(const struct home_keys *keys, struct slice name)
{
    if (LIKELY(!keys)) return KEY_ORDINARY;
    if (name.len && !bitmap_has(&keys->first_bytes, (uint8_t)*name.ptr)) return KEY_ORDINARY;
    return home_keys_match(keys, name);
}

/* The patterns that a preset stands for, with spaces between; NULL: there is none of this name. */
const char *home_keys_preset(struct slice name);
const char *home_keys_preset_matching(struct slice key); /* its name; NULL: none has this key */

#endif
