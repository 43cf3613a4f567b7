/* See recent.h. In a run a SET is:  struct head | name | [deadline] */
#include "crdt/recent.h"

#include <stdlib.h>

#include "base/check.h"
#include "types/limits.h"

#define ROOM_LEAST 64u

struct head {
    uint64_t stamp;
    uint32_t tag; /* of its hash */
    uint8_t name_len, deadline_len, db, type;
};
_Static_assert(LIMIT_MOST(recent_bytes) <= UINT16_MAX, "the length of a run has 16 bits");

static uint32_t tag_of(uint64_t hash)
{
    return (uint32_t)(hash >> 32);
}

static uint64_t bits_of(uint64_t hash)
{
    return UINT64_C(1) << (hash >> 8 & 63) | UINT64_C(1) << (hash >> 14 & 63);
}

static size_t len_of(const struct recent_set *set)
{
    return sizeof(struct head) + set->name.len + (set->deadline_ms != INT64_MIN ? sizeof(int64_t) : 0);
}

/* Returns where its name is; *at moves to the next one. */
static const char *read_head(const struct recent_run *run, size_t *at, struct head *head)
{
    const char *from = run->bytes + *at;
    memcpy(head, from, sizeof *head);
    *at += sizeof *head + head->name_len + head->deadline_len;
    return from + sizeof *head;
}

void recent_free(struct recent *recent)
{
    for (int age = 0; age < RECENT_AGES; age++) free(recent->runs[age].bytes);
    *recent = (struct recent){0};
}

static bool grow(struct recent_run *run, size_t len)
{
    size_t room = ROOM_LEAST;
    if (len > LIMIT(recent_bytes)) return false;
    while (room < len) room *= 2;
    if (room > LIMIT(recent_bytes)) room = LIMIT(recent_bytes);
    char *bytes = realloc(run->bytes, room);
    if (!bytes) return false;
    run->bytes = bytes;
    run->room = (uint16_t)room;
    return true;
}

/* The young run becomes the old one, which is empty. */
static void age_young(struct recent *recent)
{
    const struct recent_run empty = recent->runs[RECENT_OLD];
    recent->runs[RECENT_OLD] = recent->runs[RECENT_YOUNG];
    recent->runs[RECENT_YOUNG] = empty;
    for (int word = 0; word < RECENT_WORDS; word++) {
        recent->filters[word][RECENT_OLD] = recent->filters[word][RECENT_YOUNG];
        recent->filters[word][RECENT_YOUNG] = 0;
    }
}

bool recent_add(struct recent *recent, const struct recent_set *set, uint64_t hash)
{
    struct recent_run *run = &recent->runs[RECENT_YOUNG];
    size_t len = len_of(set);
    if (UNLIKELY(set->name.len > UINT8_MAX)) return false;
    if (UNLIKELY(run->len + len > run->room) && !grow(run, run->len + len)) return false;
    const struct head head = {.stamp = set->stamp,
                              .tag = tag_of(hash),
                              .name_len = (uint8_t)set->name.len,
                              .deadline_len = (uint8_t)(len - sizeof head - set->name.len),
                              .db = set->db,
                              .type = set->type};
    char *to = run->bytes + run->len;
    memcpy(to, &head, sizeof head);
    if (set->name.len) memcpy(to + sizeof head, set->name.ptr, set->name.len);
    if (head.deadline_len) memcpy(to + sizeof head + set->name.len, &set->deadline_ms, sizeof(int64_t));
    run->maker = !run->count || run->maker == stamp_replica(set->stamp) ? stamp_replica(set->stamp) : 0;
    run->newest = stamp_later(run->newest, set->stamp);
    run->len += (uint16_t)len;
    run->count++;
    recent->filters[hash % RECENT_WORDS][RECENT_YOUNG] |= bits_of(hash);
    return true;
}

static uint64_t find_in(const struct recent_run *run, uint8_t db, struct slice name, uint32_t tag)
{
    uint64_t stamp = STAMP_NEVER;
    struct head head;
    for (size_t at = 0; at < run->len; at += 64) __builtin_prefetch(run->bytes + at);
    for (size_t at = 0; at < run->len;) {
        const char *its = read_head(run, &at, &head);
        if (head.tag == tag && head.db == db && slice_equal((struct slice){its, head.name_len}, name))
            stamp = head.stamp;
    }
    return stamp;
}

uint64_t recent_find(const struct recent *recent, uint8_t db, struct slice name, uint64_t hash, uint16_t but)
{
    uint64_t stamp = STAMP_NEVER, bits = bits_of(hash);
    for (int age = 0; age < RECENT_AGES && stamp == STAMP_NEVER; age++) {
        const struct recent_run *run = &recent->runs[age];
        bool is_passed = but && run->maker == but;
        if (run->count && !is_passed && (recent->filters[hash % RECENT_WORDS][age] & bits) == bits)
            stamp = find_in(run, db, name, tag_of(hash));
    }
    return stamp;
}

static void forget(struct recent *recent, enum recent_age age)
{
    struct recent_run *run = &recent->runs[age];
    if (!run->count) return;
    *run = (struct recent_run){.bytes = run->bytes, .room = run->room};
    for (int word = 0; word < RECENT_WORDS; word++) recent->filters[word][age] = 0;
}

void recent_settle(struct recent *recent, uint64_t horizon)
{
    const struct recent_run *young = &recent->runs[RECENT_YOUNG];
    if (stamp_time(recent->runs[RECENT_OLD].newest) > horizon) return;
    forget(recent, RECENT_OLD);
    if (stamp_time(young->newest) <= horizon)
        forget(recent, RECENT_YOUNG);
    else
        age_young(recent);
}

void recent_take_all(struct recent *recent, recent_visit *visit, void *context)
{
    struct head head;
    for (int age = RECENT_AGES; age-- > 0;) {
        const struct recent_run *run = &recent->runs[age];
        for (size_t at = 0; at < run->len;) {
            const char *name = read_head(run, &at, &head);
            struct recent_set set = {{name, head.name_len}, head.stamp, INT64_MIN, head.db, head.type};
            if (head.deadline_len) memcpy(&set.deadline_ms, name + head.name_len, sizeof set.deadline_ms);
            visit(context, &set);
        }
        forget(recent, age);
    }
}
