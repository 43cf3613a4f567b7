/* bucket: named objects in a folder or in an S3 bucket, behind one door.
 *
 *     file:///path
 *     s3://bucket/prefix?endpoint=https://host:port&region=…      (see docs/operate/object-stores.md)
 *
 * A bucket shares its owner's io and thread, and is driven by the owner's turn:
 *
 *     count = io_wait(io, min(own deadline, bucket_deadline_us(bucket)), done, max);
 *     for (each completion) if (!bucket_take(bucket, &done[i])) … it is the owner's own …
 *     while ((request = bucket_next(bucket)) != NULL) … request->outcome …, bucket_submit() …
 *
 * Rules
 *  1. A request is the caller's memory. From bucket_submit() until it comes out of bucket_next() neither it
 *     nor what it points to may change. BUCKET_AT_ONCE run at a time, the others wait in their order.
 *  2. A put is atomic, and durable when it is BUCKET_DONE. Gets see it from then on.
 *  3. What may pass is tried again, with growing pauses and jitter, for `patience_us`.
 *  4. A put or a delete that was tried may take effect *later*, whatever the outcome was: a try that was
 * given
 *     up can still arrive. So a name is never used for other bytes, unless with `if_absent`, and an object
 *     that was deleted may come back.
 *  5. What a get brings is complete, but not checked: the caller has checksums, and asks again.
 *  6. A listing is a hint: it may be old, leave out a name, or have a garbled one. Only a get proves.
 *
 * Names are 1 to BUCKET_NAME_MAX - 1 of a-z A-Z 0-9 . _ - and '/' between folders; no part begins with a dot.
 * Tests: test/unit/sim/sim_bucket_test.c. */
#ifndef WEFT_BUCKET_BUCKET_H
#define WEFT_BUCKET_BUCKET_H

#include "io/io.h"

#define BUCKET_AT_ONCE   8
#define BUCKET_NAME_MAX  128
#define BUCKET_ERROR_MAX 512

enum bucket_verb { BUCKET_PUT, BUCKET_GET, BUCKET_LIST, BUCKET_DELETE, BUCKET_VERBS };

enum bucket_outcome {
    BUCKET_DONE,    /* a put with `if_absent`: the object has these very bytes, whoever has put them; a
                     * delete: also when there was none */
    BUCKET_ABSENT,  /* a get: the store is there, and has no such object */
    BUCKET_EXISTS,  /* a put with `if_absent`: an object with other bytes was seen under that name */
    BUCKET_UNKNOWN, /* no clear answer in time: it may have been done, or yet be. Submit the same again */
    BUCKET_REFUSED, /* not done, and will not be until somebody mends something: rights, no such bucket, a
                     * full disk, a larger object than `limit`. Worth another try in some seconds */
};

struct bucket_entry {
    char name[BUCKET_NAME_MAX]; /* whole, with its folder */
    uint64_t bytes;
};

struct bucket_request {
    enum bucket_verb verb;
    /* A listing: "folder/" or "folder/beginning" or "beginning" or "". It does not look into further folders,
     * and leaves out what is no name of ours. */
    char name[BUCKET_NAME_MAX];
    void *user;

    /* Put. */
    const void *body;
    size_t body_len;
    bool if_absent;
    /* Get: at most `limit` bytes (> 0). With `ranged` those from `offset` on, fewer at the object's end;
     * without it the whole object. Listing: at most `limit` names (> 0) that are greater than `after`. */
    bool ranged;
    uint64_t offset;
    size_t limit;
    char after[BUCKET_NAME_MAX];

    /* What has come of it. `data` and `entries` are malloc'ed and the caller's; NULL unless BUCKET_DONE. */
    enum bucket_outcome outcome;
    uint8_t *data; /* a get; a NUL is behind it */
    size_t data_len;
    struct bucket_entry *entries; /* a listing, ascending; may be NULL when there are none */
    size_t entry_count;
    bool more; /* there may be more than `limit`: ask again, `after` the last */

    struct bucket_request *next; /* the bucket's */
};

struct bucket_settings {
    const char *url;
    char *const *environment; /* "NAME=value", ended by NULL, as `environ`; NULL: none. Must stay */
    int64_t patience_us;      /* rule 3; 0: 30 s */
};

enum bucket_fence {
    BUCKET_FENCE_UNTRIED, /* found out by the first put with `if_absent` that succeeds */
    BUCKET_FENCE_HOLDS,
    BUCKET_FENCE_MISSING, /* the store knows no conditions: `if_absent` looks first, and two may both win */
};

struct bucket_stats {
    uint64_t requests[BUCKET_VERBS];     /* as the store counts (and charges) them: every try, every page */
    uint64_t failures;                   /* tries that failed */
    uint64_t sent_bytes, received_bytes; /* of bodies */
    uint64_t delete_markers;             /* deletes that only hid the object: the bucket is versioned */
    enum bucket_fence fence;
    enum bucket_verb error_verb;  /* of the request that failed last */
    int refusal_status;           /* its HTTP status, if retrying cannot help; else 0 */
    int64_t error_ms;             /* wall clock of the last failure; 0: there was none */
    char error[BUCKET_ERROR_MAX]; /* what it was: one line of plain words, without secrets */
};

struct bucket;

/* Sends nothing yet. NULL with a sentence that says what is wrong with the address or the settings. */
struct bucket *bucket_open(struct io *io, const struct bucket_settings *settings,
                           char error[BUCKET_ERROR_MAX]);
void bucket_submit(struct bucket *bucket, struct bucket_request *request);
/* False: the completion is not the bucket's. */
bool bucket_take(struct bucket *bucket, const struct io_completion *done);
/* Does what is due; then a request that has ended, or NULL. Each turn calls it until NULL. */
struct bucket_request *bucket_next(struct bucket *bucket);
int64_t bucket_deadline_us(const struct bucket *bucket); /* monotonic; INT64_MAX: none */
const struct bucket_stats *bucket_stats(const struct bucket *bucket);
/* What has been received so far for the gets that are under way. */
uint64_t bucket_arriving_bytes(const struct bucket *bucket);

/* Gives up: all requests end soon, most as BUCKET_UNKNOWN, and connections close. Turns go on until
 * bucket_is_stopped(). Nothing may be submitted after it. */
void bucket_stop(struct bucket *bucket);
bool bucket_is_stopped(const struct bucket *bucket);
/* When it is stopped, or after io_destroy(): it does not touch the io. Requests under way are forgotten. */
void bucket_close(struct bucket *bucket);

#endif
