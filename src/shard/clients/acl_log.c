/* The log of refusals of a shard; see acl_log.h. Tests: test/blackbox/clients/acl_test.py. */
#include "shard/clients/acl_log.h"

#include <stdlib.h>

#define NAME_MAX_SHOWN 1024
#define CLIENT_MAX     4096
#define SAME_MS        60000

bool acl_log_is_same(const struct acl_log_entry *a, const struct acl_log_entry *b)
{
    int64_t apart_ms = a->updated_ms - b->updated_ms;
    return a->reason == b->reason && a->context == b->context && apart_ms <= SAME_MS &&
           apart_ms >= -SAME_MS && slice_equal(a->object, b->object) && slice_equal(a->user, b->user);
}

static struct slice put(char **at, struct slice text)
{
    struct slice copy = {*at, text.len};
    memcpy(*at, text.ptr, text.len);
    *at += text.len;
    return copy;
}

static struct acl_log_entry *copy(const struct acl_log_entry *entry)
{
    struct acl_log_entry *own = malloc(sizeof *own + entry->object.len + entry->user.len + entry->client.len);
    if (!own) return NULL;
    char *at = (char *)(own + 1);
    *own = *entry;
    own->object = put(&at, entry->object);
    own->user = put(&at, entry->user);
    own->client = put(&at, entry->client);
    return own;
}

static void take_out(struct acl_log *log, struct acl_log_entry *entry)
{
    *(entry->newer ? &entry->newer->older : &log->newest) = entry->older;
    *(entry->older ? &entry->older->newer : &log->oldest) = entry->newer;
    log->count--;
}

static void put_in_front(struct acl_log *log, struct acl_log_entry *entry)
{
    entry->newer = NULL;
    entry->older = log->newest;
    *(log->newest ? &log->newest->newer : &log->oldest) = entry;
    log->newest = entry;
    log->count++;
}

static struct acl_log_entry *find_same(const struct acl_log *log, const struct acl_log_entry *entry)
{
    struct acl_log_entry *found = log->newest;
    for (int left = ACL_LOG_LOOK_BACK; found && left; found = found->older, left--)
        if (acl_log_is_same(found, entry)) return found;
    return NULL;
}

void acl_log_add(struct acl_log *log, const struct acl_log_entry *entry, _Atomic uint64_t *next_id,
                 uint64_t max)
{
    struct acl_log_entry shown = *entry;
    if (shown.object.len > NAME_MAX_SHOWN) shown.object.len = NAME_MAX_SHOWN;
    if (shown.user.len > NAME_MAX_SHOWN) shown.user.len = NAME_MAX_SHOWN;
    if (shown.client.len > CLIENT_MAX) shown.client.len = CLIENT_MAX;
    struct acl_log_entry *same = find_same(log, &shown);
    shown.count = 1;
    if (same) {
        shown.id = same->id;
        shown.count = same->count + 1;
        shown.created_ms = same->created_ms;
        take_out(log, same);
        free(same);
    } else {
        shown.id = atomic_fetch_add(next_id, 1);
    }
    struct acl_log_entry *own = copy(&shown);
    if (!own) return;
    put_in_front(log, own);
    acl_log_trim(log, max);
}

void acl_log_trim(struct acl_log *log, uint64_t max)
{
    while (log->count > max) {
        struct acl_log_entry *entry = log->oldest;
        take_out(log, entry);
        free(entry);
    }
}

void acl_log_absorb(struct acl_log *into, struct acl_log *from)
{
    struct acl_log merged = {0};
    while (into->oldest || from->oldest) {
        bool take_from = !into->oldest || (from->oldest && from->oldest->order < into->oldest->order);
        struct acl_log *log = take_from ? from : into;
        struct acl_log_entry *entry = log->oldest;
        take_out(log, entry);
        put_in_front(&merged, entry);
    }
    *into = merged;
}
