/* The door of bucket.h: the queue, the slots, and when a request is tried again. */
#include "bucket/store.h"
#include "base/check.h"

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define PATIENCE_US    30000000
#define PAUSE_FIRST_US 50000
#define PAUSE_MAX_US   5000000

static void queue_add(struct bucket_queue *queue, struct bucket_request *request)
{
    request->next = NULL;
    *(queue->first ? &queue->last->next : &queue->first) = request;
    queue->last = request;
}

static struct bucket_request *queue_take(struct bucket_queue *queue)
{
    struct bucket_request *request = queue->first;
    if (request) queue->first = request->next;
    return request;
}

static void forget_results(struct bucket_request *request)
{
    request->data = NULL;
    request->entries = NULL;
    request->data_len = request->entry_count = 0;
    request->more = false;
}

static void free_results(struct bucket_request *request)
{
    free(request->data);
    free(request->entries);
    forget_results(request);
}

/* ---- names ---- */

static bool bucket_name_is_good(const char *name)
{
    size_t len = strspn(name, "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789._-/");
    if (len == 0 || len >= BUCKET_NAME_MAX || name[len] != 0 || name[len - 1] == '/') return false;
    return name[0] != '.' && name[0] != '/' && !strstr(name, "/.") && !strstr(name, "//");
}

bool bucket_list_add(struct bucket_request *request, const char *name, uint64_t bytes)
{
    size_t len = strlen(request->name), count = request->entry_count;
    if (!bucket_name_is_good(name) || strncmp(name, request->name, len) != 0 || strchr(name + len, '/') ||
        strcmp(name, request->after) <= 0)
        return true;
    if (count == request->limit) return request->more = true;
    if ((count & (count + 1)) == 0) { /* full: room for 1, 3, 7 … */
        struct bucket_entry *larger = realloc(request->entries, (2 * count + 1) * sizeof *larger);
        if (!larger) return false;
        request->entries = larger;
    }
    struct bucket_entry *entry = &request->entries[request->entry_count++];
    strcpy(entry->name, name);
    entry->bytes = bytes;
    return true;
}

static int compare_entries(const void *a, const void *b)
{
    return strcmp(((const struct bucket_entry *)a)->name, ((const struct bucket_entry *)b)->name);
}

/* Whatever the store has said: ascending, and each name once. */
static void order_entries(struct bucket_request *request)
{
    struct bucket_entry *entries = request->entries;
    size_t kept = 1;
    qsort(entries, request->entry_count, sizeof *entries, compare_entries);
    for (size_t i = 1; i < request->entry_count; i++)
        if (compare_entries(&entries[kept - 1], &entries[i]) != 0) entries[kept++] = entries[i];
    request->entry_count = kept;
}

/* ---- tries ---- */

void bucket_end(struct bucket *bucket, int slot, enum bucket_outcome outcome)
{
    struct bucket_request *request = bucket->slots[slot].request;
    CHECK(request);
    if (outcome != BUCKET_DONE) free_results(request);
    if (request->entry_count > 1) order_entries(request);
    request->outcome = outcome;
    bucket->slots[slot].request = NULL;
    queue_add(&bucket->ended, request);
}

static void note_failure(struct bucket *bucket, const struct bucket_request *request, const char *format,
                         va_list arguments)
{
    static const char *const verbs[BUCKET_VERBS] = {"write", "read", "list", "delete"};
    char *error = bucket->stats.error;
    int len = snprintf(error, BUCKET_ERROR_MAX, "cannot %s '%s': ", verbs[request->verb], request->name);
    vsnprintf(error + len, BUCKET_ERROR_MAX - (size_t)len, format, arguments);
    for (; *error; error++) /* a part of it is the store's word */
        if (*error < ' ' || *error > '~') *error = '?';
    bucket->stats.error_ms = io_realtime_us(bucket->io) / 1000;
    bucket->stats.error_verb = request->verb;
    bucket->stats.refusal_status = 0; /* a store that has one sets it afterwards */
    bucket->stats.failures++;
}

void bucket_fail(struct bucket *bucket, int slot, enum bucket_failure failure, int64_t pause_us,
                 const char *format, ...)
{
    struct bucket_slot *s = &bucket->slots[slot];
    va_list arguments;
    va_start(arguments, format);
    if (!bucket->stops) note_failure(bucket, s->request, format, arguments);
    va_end(arguments);
    free_results(s->request);
    bool changes = s->request->verb == BUCKET_PUT || s->request->verb == BUCKET_DELETE;
    s->may_be_done |= failure == BUCKET_UNCLEAR && changes;
    int64_t most_us = (int64_t)PAUSE_FIRST_US << (s->failures < 10 ? s->failures : 10);
    if (most_us > PAUSE_MAX_US) most_us = PAUSE_MAX_US;
    if (most_us > bucket->patience_us / 4) most_us = bucket->patience_us / 4;
    if (pause_us > bucket->patience_us) pause_us = bucket->patience_us;
    int64_t now_us = io_monotonic_us(bucket->io);
    s->failures++;
    s->again_us =
        now_us + pause_us + most_us / 4 + (int64_t)prng_below(&bucket->prng, (uint64_t)most_us * 3 / 4);
    if (failure == BUCKET_STAYS)
        bucket_end(bucket, slot, s->may_be_done ? BUCKET_UNKNOWN : BUCKET_REFUSED);
    else if (bucket->stops || now_us >= s->begun_us + bucket->patience_us)
        bucket_end(bucket, slot, BUCKET_UNKNOWN);
}

/* ---- the door ---- */

struct bucket *bucket_open(struct io *io, const struct bucket_settings *settings,
                           char error[BUCKET_ERROR_MAX])
{
    const char *url = settings->url;
    struct bucket *bucket = NULL;
    uint64_t seed;
    snprintf(error, BUCKET_ERROR_MAX, "out of memory");
    if (strncmp(url, "file://", 7) == 0)
        bucket = folder_open(url + 7, error);
    else if (strncmp(url, "s3://", 5) == 0)
        bucket = s3_open(io, url + 5, settings->environment, error);
    else
        snprintf(error, BUCKET_ERROR_MAX, "the URL must be file:///path or s3://bucket/prefix");
    if (!bucket) return NULL;
    bucket->io = io;
    bucket->patience_us = settings->patience_us ? settings->patience_us : PATIENCE_US;
    io_entropy(io, &seed, sizeof seed);
    prng_seed(&bucket->prng, seed);
    return bucket;
}

void bucket_submit(struct bucket *bucket, struct bucket_request *request)
{
    char name[BUCKET_NAME_MAX + 1]; /* a listing's is the beginning of one */
    snprintf(name, sizeof name, "%s%s", request->name, request->verb == BUCKET_LIST ? "x" : "");
    CHECK(!bucket->stops && bucket_name_is_good(name));
    CHECK(request->limit > 0 || request->verb == BUCKET_PUT || request->verb == BUCKET_DELETE);
    forget_results(request);
    queue_add(&bucket->waiting, request);
}

bool bucket_take(struct bucket *bucket, const struct io_completion *done)
{
    return bucket->store->take(bucket, done);
}

struct bucket_request *bucket_next(struct bucket *bucket)
{
    if (bucket->ended.first) return queue_take(&bucket->ended);
    if (bucket->store->go_on) bucket->store->go_on(bucket);
    int64_t now_us = io_monotonic_us(bucket->io);
    for (int i = 0; i < BUCKET_AT_ONCE; i++) {
        struct bucket_slot *s = &bucket->slots[i];
        if (!s->request)
            *s = (struct bucket_slot){.request = queue_take(&bucket->waiting), .begun_us = now_us};
        if (!s->request || s->again_us > now_us) continue;
        s->again_us = INT64_MAX;
        bucket->store->begin(bucket, i);
    }
    return queue_take(&bucket->ended);
}

int64_t bucket_deadline_us(const struct bucket *bucket)
{
    int64_t due_us = bucket->store->deadline_us ? bucket->store->deadline_us(bucket) : INT64_MAX;
    for (const struct bucket_slot *s = bucket->slots; s < bucket->slots + BUCKET_AT_ONCE; s++) {
        if (!s->request && bucket->waiting.first) return 0;
        if (s->request && s->again_us < due_us) due_us = s->again_us;
    }
    return bucket->ended.first ? 0 : due_us;
}

const struct bucket_stats *bucket_stats(const struct bucket *bucket)
{
    return &bucket->stats;
}

uint64_t bucket_arriving_bytes(const struct bucket *bucket)
{
    return bucket->store->arriving_bytes ? bucket->store->arriving_bytes(bucket) : 0;
}

void bucket_stop(struct bucket *bucket)
{
    bucket->stops = true;
    for (int i = 0; i < BUCKET_AT_ONCE; i++)
        if (bucket->slots[i].request && bucket->slots[i].again_us != INT64_MAX)
            bucket_end(bucket, i, BUCKET_UNKNOWN);
    for (struct bucket_request *request; (request = queue_take(&bucket->waiting)) != NULL;) {
        request->outcome = BUCKET_UNKNOWN;
        queue_add(&bucket->ended, request);
    }
    if (bucket->store->stop) bucket->store->stop(bucket);
}

bool bucket_is_stopped(const struct bucket *bucket)
{
    for (int i = 0; i < BUCKET_AT_ONCE; i++)
        if (bucket->slots[i].request) return false;
    return bucket->stops && !bucket->ended.first &&
           (!bucket->store->is_stopped || bucket->store->is_stopped(bucket));
}

void bucket_close(struct bucket *bucket)
{
    for (int i = 0; i < BUCKET_AT_ONCE; i++)
        if (bucket->slots[i].request) free_results(bucket->slots[i].request);
    for (struct bucket_request *request; (request = queue_take(&bucket->ended)) != NULL;)
        free_results(request);
    bucket->store->destroy(bucket);
}
