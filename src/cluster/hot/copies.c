/* See copies.h. */
#include "cluster/hot/copies.h"

#include <stdlib.h>

#include "base/check.h"
#include "base/relax.h"

#define BUCKETS      8
#define CHAIN_MAX    32
#define WRITER       (1U << 31)
#define LOCK_TRIES   64
#define FETCH_US     1000000 /* until a fetch without a result is tried again */
#define USELESS_US   20000   /* ... one whose key changed before anybody read the copy */
#define IDLE_SWEEPS  3
#define KEPT_PERCENT 85 /* of the budget after a sweep; the rest is room for keys that become hot */
#define HEAT_CLASSES 33

enum copy_state { COPY_FETCHING, COPY_VALID, COPY_STALE };

/* With the partition's lock for reading, only the atomic fields may change. */
struct hot_copy {
    struct hot_copy *next;
    int64_t fetched_us, expiry_ms;
    _Atomic uint64_t hits;
    _Atomic uint32_t reads; /* since the last sweep */
    uint32_t heat;          /* reads, halved in each sweep */
    uint32_t key_hash, ticket, epoch, link, map_version;
    uint32_t reply_len;
    uint32_t counted_len; /* of the reply, in the budget; more if room is reserved */
    uint32_t wanted_len;  /* of the last reply, even if that did not fit */
    uint16_t request_len, key_len;
    _Atomic uint8_t state;
    _Atomic bool was_used; /* since its last fetch */
    uint8_t db, holder, idle_sweeps;
    char bytes[]; /* request, reply */
};

/* ---- locks ---- */

static void unlock_reader(struct hot_partition *part)
{
    DCHECK(atomic_load(&part->lock) & ~WRITER);
    atomic_fetch_sub_explicit(&part->lock, 1, memory_order_release);
}

static bool lock_reader(struct hot_partition *part)
{
    for (int i = 0; i < LOCK_TRIES; i++) {
        if (!(atomic_load_explicit(&part->lock, memory_order_relaxed) & WRITER)) {
            if (!(atomic_fetch_add_explicit(&part->lock, 1, memory_order_acquire) & WRITER)) return true;
            unlock_reader(part);
        }
        cpu_relax();
    }
    return false;
}

static void unlock_writer(struct hot_partition *part)
{
    DCHECK(atomic_load(&part->lock) & WRITER);
    atomic_fetch_and(&part->lock, ~WRITER);
}

static bool lock_writer(struct hot_partition *part)
{
    if (atomic_fetch_or(&part->lock, WRITER) & WRITER) return false;
    for (int i = 0; i < LOCK_TRIES; i++) {
        if (atomic_load(&part->lock) == WRITER) return true;
        cpu_relax();
    }
    unlock_writer(part);
    return false;
}

/* ---- the table ---- */

/* With the allocator's header and rounding. */
static int64_t bytes_for(size_t request_len, size_t reply_len)
{
    return (int64_t)(offsetof(struct hot_copy, bytes) + request_len + reply_len + 23) & ~INT64_C(15);
}

static struct hot_copy *chain_of(const struct hot_partition *part, uint32_t key_hash)
{
    return part->buckets ? part->buckets[key_hash % BUCKETS] : NULL;
}

static struct hot_copy *find(const struct hot_partition *part, const struct hot_read *read, unsigned *passed)
{
    struct hot_copy *copy = chain_of(part, read->key_hash);
    for (*passed = 0; copy; copy = copy->next, ++*passed)
        if (copy->key_hash == read->key_hash && copy->db == read->db && copy->key_len == read->key_len &&
            slice_equal((struct slice){copy->bytes, copy->request_len}, read->request))
            break;
    return copy;
}

static struct hot_copy *add(struct hot_copies *copies, struct hot_partition *part,
                            const struct hot_read *read)
{
    DCHECK(read->key_len <= read->request.len && read->request.len <= HOT_REQUEST_MAX);
    struct hot_copy *copy = calloc(1, sizeof *copy + read->request.len);
    if (copy && !part->buckets) {
        part->buckets = (struct hot_copy **)calloc(BUCKETS, sizeof(struct hot_copy *));
        if (part->buckets) atomic_fetch_add(&copies->bytes, BUCKETS * sizeof(struct hot_copy *));
    }
    if (!copy || !part->buckets) {
        free(copy);
        return NULL;
    }
    copy->key_hash = read->key_hash;
    copy->db = read->db;
    copy->key_len = read->key_len;
    copy->request_len = (uint16_t)read->request.len;
    copy->heat = 2;
    memcpy(copy->bytes, read->request.ptr, read->request.len);
    copy->next = part->buckets[read->key_hash % BUCKETS];
    part->buckets[read->key_hash % BUCKETS] = copy;
    atomic_fetch_add(&part->count, 1);
    atomic_fetch_add(&copies->count, 1);
    atomic_fetch_add(&copies->bytes, bytes_for(copy->request_len, 0));
    return copy;
}

static void drop(struct hot_copies *copies, struct hot_partition *part, struct hot_copy **at)
{
    struct hot_copy *copy = *at;
    DCHECK(atomic_load(&part->lock) & WRITER && atomic_load(&part->count));
    DCHECK(atomic_load(&copies->bytes) >= bytes_for(copy->request_len, copy->counted_len));
    *at = copy->next;
    atomic_fetch_sub(&part->count, 1);
    atomic_fetch_sub(&copies->count, 1);
    atomic_fetch_sub(&copies->bytes, bytes_for(copy->request_len, copy->counted_len));
    free(copy);
}

/* ---- reads ---- */

static bool is_valid(const struct hot_copies *copies, const struct hot_copy *copy,
                     const struct hot_read *read)
{
    const struct hot_holder *holder = &copies->holders[read->holder];
    return copy->holder == read->holder && copy->link == read->link && read->now_ms < copy->expiry_ms &&
           copy->epoch == atomic_load(&copies->partitions[read->partition].epoch) &&
           read->now_us < copy->fetched_us + HOT_LEASE_US &&
           read->now_us < atomic_load(&holder->heard_us) + HOT_SILENCE_US &&
           copy->map_version == atomic_load(&holder->map_version);
}

static enum hot_answer judge(const struct hot_copies *copies, const struct hot_copy *copy,
                             const struct hot_read *read)
{
    const enum copy_state state = atomic_load(&copy->state);
    if (state == COPY_VALID && is_valid(copies, copy, read)) return HOT_ANSWERED;
    if (state == COPY_FETCHING) return read->now_us < copy->fetched_us + FETCH_US ? HOT_NOT_NOW : HOT_STALE;
    return atomic_load(&copy->was_used) || read->now_us >= copy->fetched_us + USELESS_US ? HOT_STALE
                                                                                         : HOT_NOT_NOW;
}

enum hot_answer hot_answer(struct hot_copies *copies, const struct hot_read *read, struct reply *out)
{
    struct hot_partition *part = &copies->partitions[read->partition];
    unsigned passed;
    if (!atomic_load_explicit(&part->count, memory_order_relaxed)) return HOT_UNKNOWN;
    if (!lock_reader(part)) return HOT_NOT_NOW;
    struct hot_copy *copy = find(part, read, &passed);
    enum hot_answer answer = copy ? judge(copies, copy, read) : HOT_UNKNOWN;
    if (copy) atomic_fetch_add_explicit(&copy->reads, 1, memory_order_relaxed);
    if (answer == HOT_ANSWERED) {
        DCHECK(copy->reply_len <= copy->counted_len); /* H3 */
        const struct slice reply = {copy->bytes + copy->request_len, copy->reply_len};
        if (read->append)
            read->append(read->shard, out, reply);
        else
            reply_raw(out, reply.ptr, reply.len);
        atomic_fetch_add_explicit(&copy->hits, 1, memory_order_relaxed);
        atomic_store_explicit(&copy->was_used, true, memory_order_relaxed);
        if (copy->expiry_ms == HOT_ABSENT) answer = HOT_ANSWERED_ABSENT;
    }
    unlock_reader(part);
    return answer;
}

/* ---- fetches ---- */

struct hot_ticket hot_begin_fetch(struct hot_copies *copies, const struct hot_read *read, int64_t budget)
{
    struct hot_partition *part = &copies->partitions[read->partition];
    struct hot_ticket ticket = {.key_hash = read->key_hash, .partition = read->partition};
    unsigned passed;
    if (!lock_writer(part)) return ticket;
    struct hot_copy *copy = find(part, read, &passed);
    if (copy && judge(copies, copy, read) != HOT_STALE)
        copy = NULL; /* another shard was first */
    else if (!copy && passed < CHAIN_MAX &&
             atomic_load(&copies->bytes) + 2 * bytes_for(read->request.len, 0) <= budget)
        copy = add(copies, part, read);
    if (copy) {
        copy->ticket = ticket.number = (atomic_fetch_add(&copies->last_ticket, 1) << 1) + 1;
        copy->holder = read->holder;
        copy->link = read->link;
        copy->epoch = atomic_load(&part->epoch);
        copy->fetched_us = read->now_us;
        atomic_store(&copy->was_used, false);
        atomic_store(&copy->state, COPY_FETCHING);
    }
    unlock_writer(part);
    return ticket;
}

static void fill(struct hot_copies *copies, struct hot_copy **at, struct hot_grant grant, struct slice reply,
                 int64_t budget)
{
    struct hot_copy *copy = *at;
    const int64_t growth =
        bytes_for(copy->request_len, reply.len) - bytes_for(copy->request_len, copy->counted_len);
    if ((int64_t)reply.len > budget / 2 || reply.len > UINT32_MAX) return;
    copy->wanted_len = (uint32_t)reply.len; /* if it is hot enough, the next sweep makes room */
    if (growth > 0 && atomic_load(&copies->bytes) + growth > budget) return;
    copy = realloc(*at, sizeof *copy + copy->request_len + reply.len);
    if (!copy) return;
    *at = copy;
    atomic_fetch_add(&copies->bytes, growth);
    memcpy(copy->bytes + copy->request_len, reply.ptr, reply.len);
    copy->reply_len = copy->counted_len = (uint32_t)reply.len;
    copy->map_version = grant.map_version;
    copy->expiry_ms = grant.expiry_ms;
    atomic_store(&copy->state, COPY_VALID);
}

void hot_end_fetch(struct hot_copies *copies, struct hot_ticket ticket, struct hot_grant grant,
                   struct slice reply, int64_t budget)
{
    DCHECK(ticket.number & 1 && ticket.partition < PARTITION_COUNT); /* from hot_begin_fetch() */
    struct hot_partition *part = &copies->partitions[ticket.partition];
    if (!lock_writer(part)) return;
    struct hot_copy **at = part->buckets ? &part->buckets[ticket.key_hash % BUCKETS] : NULL;
    while (at && *at && (*at)->ticket != ticket.number) at = &(*at)->next;
    if (at && *at && atomic_load(&(*at)->state) == COPY_FETCHING) fill(copies, at, grant, reply, budget);
    unlock_writer(part);
}

/* ---- changes ---- */

void hot_void_partition(struct hot_copies *copies, unsigned partition)
{
    atomic_fetch_add(&copies->partitions[partition].epoch, 1);
}

void hot_void_key(struct hot_copies *copies, unsigned partition, uint32_t key_hash)
{
    struct hot_partition *part = &copies->partitions[partition];
    if (!lock_reader(part)) {
        hot_void_partition(copies, partition);
        return;
    }
    for (struct hot_copy *copy = chain_of(part, key_hash); copy; copy = copy->next)
        if (copy->key_hash == key_hash) atomic_store(&copy->state, COPY_STALE);
    unlock_reader(part);
}

/* ---- sweeps ---- */

static uint32_t next_heat(const struct hot_copy *copy, uint32_t reads)
{
    return copy->heat / 2 + (reads < UINT32_MAX / 4 ? reads : UINT32_MAX / 4);
}

static unsigned class_of(uint32_t heat)
{
    return heat ? 32 - (unsigned)__builtin_clz(heat) : 0;
}

static void weigh(struct hot_partition *part, int64_t bytes[HEAT_CLASSES])
{
    if (!atomic_load(&part->count) || !lock_reader(part)) return;
    for (uint32_t i = 0; i < BUCKETS; i++)
        for (const struct hot_copy *copy = chain_of(part, i); copy; copy = copy->next)
            bytes[class_of(next_heat(copy, atomic_load(&copy->reads)))] +=
                bytes_for(copy->request_len, copy->wanted_len);
    unlock_reader(part);
}

/* Copies above `border` stay, and those in it as far as *room goes. */
static bool stays(struct hot_copy *copy, unsigned border, int64_t *room)
{
    const uint32_t reads = atomic_exchange(&copy->reads, 0);
    const int64_t bytes = bytes_for(copy->request_len, copy->wanted_len);
    copy->heat = next_heat(copy, reads);
    copy->idle_sweeps = reads ? 0 : copy->idle_sweeps + 1;
    if (copy->idle_sweeps >= IDLE_SWEEPS || class_of(copy->heat) < border) return false;
    if (class_of(copy->heat) > border) return true;
    if (bytes > *room) return false;
    *room -= bytes;
    return true;
}

/* Otherwise colder keys could take the room again before the next fetch. */
static void reserve(struct hot_copies *copies, struct hot_copy *copy)
{
    if (copy->wanted_len <= copy->counted_len) return;
    atomic_fetch_add(&copies->bytes, bytes_for(copy->request_len, copy->wanted_len) -
                                         bytes_for(copy->request_len, copy->counted_len));
    copy->counted_len = copy->wanted_len;
    atomic_store(&copy->state, COPY_STALE);
}

static void thin_out(struct hot_copies *copies, struct hot_partition *part, unsigned border, int64_t *room)
{
    if (!lock_writer(part)) return;
    for (uint32_t i = 0; part->buckets && i < BUCKETS; i++) {
        for (struct hot_copy **at = &part->buckets[i]; *at;) {
            if (!stays(*at, border, room)) {
                drop(copies, part, at);
                continue;
            }
            reserve(copies, *at);
            at = &(*at)->next;
        }
    }
    if (part->buckets && !atomic_load(&part->count)) {
        free((void *)part->buckets);
        part->buckets = NULL;
        atomic_fetch_sub(&copies->bytes, BUCKETS * sizeof(struct hot_copy *));
    }
    unlock_writer(part);
}

void hot_sweep(struct hot_copies *copies, int64_t budget)
{
    int64_t bytes[HEAT_CLASSES] = {0};
    int64_t room = budget / 100 * KEPT_PERCENT;
    unsigned border = HEAT_CLASSES - 1;
    if (!atomic_load(&copies->bytes)) return;
    for (unsigned p = 0; p < PARTITION_COUNT; p++) weigh(&copies->partitions[p], bytes);
    for (; budget && border > 0 && bytes[border] <= room; border--) room -= bytes[border];
    for (unsigned p = 0; p < PARTITION_COUNT; p++)
        if (atomic_load(&copies->partitions[p].count))
            thin_out(copies, &copies->partitions[p], border, &room);
}

void hot_list(struct hot_copies *copies, void (*visit)(void *context, const struct hot_row *row),
              void *context)
{
    for (struct hot_partition *part = copies->partitions; part < copies->partitions + PARTITION_COUNT;
         part++) {
        if (!atomic_load(&part->count) || !lock_reader(part)) continue;
        for (uint32_t i = 0; i < BUCKETS; i++)
            for (const struct hot_copy *copy = chain_of(part, i); copy; copy = copy->next)
                if (copy->reply_len)
                    visit(context,
                          &(struct hot_row){{copy->bytes, copy->key_len},
                                            copy->db,
                                            copy->holder,
                                            atomic_load(&copy->hits),
                                            (uint64_t)bytes_for(copy->request_len, copy->reply_len)});
        unlock_reader(part);
    }
}
