/* Between the door (bucket.c), which queues requests and tries them again, and a store (folder.c, s3.c),
 * which makes one try at a time in each slot. Only src/bucket includes this. */
#ifndef WEFT_BUCKET_STORE_H
#define WEFT_BUCKET_STORE_H

#include "base/prng.h"
#include "bucket/bucket.h"

struct bucket_slot {
    struct bucket_request *request; /* NULL: it is free */
    int64_t begun_us, again_us;     /* the request; its next try, INT64_MAX while one is under way */
    int failures;
    bool may_be_done; /* by a try that failed */
};

struct bucket_queue {
    struct bucket_request *first, *last;
};

/* A store's own struct begins with it. */
struct bucket {
    const struct bucket_store *store;
    struct io *io;
    int64_t patience_us;
    struct prng prng;
    struct bucket_slot slots[BUCKET_AT_ONCE];
    struct bucket_queue waiting, ended;
    struct bucket_stats stats;
    bool stops;
};

/* Each try is ended by bucket_end() or bucket_fail(), perhaps within `begin`. */
struct bucket_store {
    void (*begin)(struct bucket *bucket, int slot);
    bool (*take)(struct bucket *bucket, const struct io_completion *done);
    void (*destroy)(struct bucket *bucket);
    /* For one that has connections and times of its own; else NULL. */
    void (*go_on)(struct bucket *bucket);
    int64_t (*deadline_us)(const struct bucket *bucket);
    uint64_t (*arriving_bytes)(const struct bucket *bucket);
    void (*stop)(struct bucket *bucket);
    bool (*is_stopped)(const struct bucket *bucket);
};

/* calloc'ed, with `store` set. `address`: what stands behind "://". */
struct bucket *folder_open(const char *address, char error[BUCKET_ERROR_MAX]);
struct bucket *s3_open(struct io *io, const char *address, char *const *environment,
                       char error[BUCKET_ERROR_MAX]);

enum bucket_failure {
    BUCKET_PASSES,  /* nothing was done, and another try may succeed */
    BUCKET_UNCLEAR, /* the same, but it may have been done */
    BUCKET_STAYS,   /* nothing was done, and trying does not help */
};

void bucket_end(struct bucket *bucket, int slot, enum bucket_outcome outcome);
/* Frees what the try has brought. The next one comes no sooner than in `pause_us`. */
void bucket_fail(struct bucket *bucket, int slot, enum bucket_failure failure, int64_t pause_us,
                 const char *format, ...) __attribute__((format(printf, 5, 6)));

/* Adds the name to what a listing has found, if it belongs there. False: no memory. */
bool bucket_list_add(struct bucket_request *request, const char *name, uint64_t bytes);

#endif
