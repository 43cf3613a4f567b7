/* The home keys as change records, written while they change: for a snapshot, or for a follower.
 *
 *     sibling   0 ... passed - 1 | current | ...
 *     changes   are added          by its image (store/replay/image.h)    are not needed
 *
 * The records of an operation at the home are collected apart. They reach the images together with its entry,
 * when the home log is flushed. So operations need no lock but those of their keys, and:
 *
 *  I1 Once an image is complete, its records give the keys as of the store's `mark`, whenever HOME_PARTITION
 *     is locked.
 *
 * Threading: the holder of HOME_PARTITION, unless noted. Tests: test/unit/persist/home_image_test.c. */
#ifndef WEFT_PERSIST_WAL_HOME_IMAGE_H
#define WEFT_PERSIST_WAL_HOME_IMAGE_H

#include "crdt/lattice/codec.h"
#include "store/home.h"
#include "store/replay/image.h"

enum home_image_kind {
    HOME_IMAGE_SNAPSHOT,
    HOME_IMAGE_COPY,
    HOME_IMAGE_PATCH, /* all changes from its beginning on, and the deletion and value of chosen keys */
};

struct home_image {
    struct buffer records; /* for its owner to take. `failed`: there was no memory for one */
    uint64_t bytes;        /* that its steps have added, roughly */
    struct home_image *next;
    struct home_store *store; /* NULL: it has not begun, or has ended */
    enum home_image_kind kind;
    uint64_t id;
    struct reader keys;
    /* These change only under the lock of the sibling that they name. */
    _Atomic int passed, current; /* -1: between two siblings */
    struct image image;
    struct buffer *out; /* of `image`, during a call */
    bool passes_databases;
};

/* What an operation at the home has for the images. All zeros at first. */
struct home_image_changes {
    struct buffer bytes;    /* { image's ID | records with their length }* */
    uint64_t last_image_id; /* when the operation began */
};

/* The store's `lock` is held. `keys`, for a patch: { keyspace u8 | name }*, valid until its end. A patch has
 * the operations that end from now on. */
void home_image_begin(struct home_image *image, struct home_store *store, enum home_image_kind kind,
                      struct slice keys);
int home_image_next(const struct home_image *image); /* the partition of the next step; -1: it is complete */
/* That partition is locked, and the store has been flushed since. */
void home_image_step(struct home_image *image, struct store_env *env, uint64_t bytes);
void home_image_end(struct home_image *image); /* also if it has not begun */

/* A sibling has changed; its lock is enough. A replica has no `changes`. */
void home_images_follow(struct home_store *store, const struct record *record,
                        struct home_image_changes *changes);
/* The operation with these `records` ends. The store's `lock` is enough. It adds to `pending`. */
void home_images_end_operation(const struct home_store *store, const struct home_image_changes *changes,
                               const struct buffer *records, struct buffer *pending);
void home_images_deliver(struct home_store *store, const struct buffer *pending);

#endif
