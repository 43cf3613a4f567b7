/* The cluster's settings for home keys, as they travel in the home log and are stored with it.
 *
 *     settings   format u8 | group u64 | term u64 | index | patterns | next | agreed      texts have a length
 *
 * While keys move, `written.index` stays that of the entry that began the move, through all terms, and so
 * names it. It becomes HOME_MOVE_COPIED once all keys have been copied. Files of 0.3.0 have neither.
 *
 * Pure. Tests: test/unit/cluster/home_settings_test.c. */
#ifndef WEFT_CLUSTER_HOME_SETTINGS_H
#define WEFT_CLUSTER_HOME_SETTINGS_H

#include "command/home_keys.h"
#include "crdt/lattice/codec.h"
#include "store/home_mark.h"

#define HOME_MOVE_COPIED 0

/* A value of `cluster-home-keys`. */
struct home_text {
    size_t len;
    char bytes[HOME_KEYS_TEXT_MAX];
};

/* All zeros: the cluster has none yet. */
struct home_settings {
    struct home_mark written;  /* the entry that has them, without its voters. Each term writes them anew */
    struct home_text patterns; /* in force */
    struct home_text next;     /* differs from `patterns` while keys move */
    struct home_text agreed;   /* the last value with which all members were first started */
};

static inline struct slice home_text_slice(const struct home_text *text)
{
    return (struct slice){text->bytes, text->len};
}

static inline bool home_text_is(const struct home_text *text, struct slice other)
{
    return slice_equal(home_text_slice(text), other);
}

static inline bool home_settings_are_moving(const struct home_settings *settings)
{
    return !home_text_is(&settings->patterns, home_text_slice(&settings->next));
}

static inline bool home_settings_are_copied(const struct home_settings *settings)
{
    return home_settings_are_moving(settings) && settings->written.index == HOME_MOVE_COPIED;
}

void home_text_set(struct home_text *text, struct slice value); /* of at most HOME_KEYS_TEXT_MAX bytes */
struct slice home_text_read(struct reader *reader);             /* fails the reader if it is too long */

void home_settings_write(struct buffer *out, const struct home_settings *settings);
/* No bytes are no settings. False: they are malformed, and `settings` is unchanged. */
bool home_settings_read(struct slice bytes, struct home_settings *settings);

#endif
