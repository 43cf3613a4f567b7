/* Address space for slabs: reserving it, and the thread that gives its pages back.
 *
 * A change of page tables interrupts the other CPUs that run this process and waits for them. On a virtual
 * machine one of them may not be running: giving back a single page was seen to take 30 ms. So whoever frees
 * memory only queues the pages here, and one helper does the rest. Queue: a bounded ring, many producers, one
 * consumer; a job's ticket is its place in it, and all are done in order.
 *
 *   turn of a job's slot:  lap           free; lap = the place of the slot 0 before it
 *                          lap + 1       filled
 *                          lap + JOBS    done, and free for the next lap
 *
 * The helper looks every millisecond while there is something to do, less and less often up to NAP_MAX_MS
 * while there is not. Producers wake it only when HURRY_BYTES are waiting. Pages are resident until it
 * has run, so writes and defragmentation pause while too many are waiting (io_memory_waiting_bytes).
 *
 * Without the helper (simulator, unit tests) pages go back at once. Tests: test/unit/io/io_process_test.c,
 * test/blackbox/memory/address_space_test.py. */
#include "io/world.h"
#include "base/check.h"
#include "io/heap.h"

#include <errno.h>
#include <fcntl.h>
#include <semaphore.h>
#include <stdatomic.h>
#include <string.h>
#include <time.h>
#include <unistd.h>
#include <sys/mman.h>
#include <sys/resource.h>

#define JOBS        4096u      /* a power of two */
#define PIECE       (4u << 20) /* bytes in one system call: others that map memory wait for it */
#define NAP_MAX_MS  64
#define HURRY_BYTES (1u << 20)

enum advice { GIVE_BACK, HUGE_ON, HUGE_OFF, PREPARE };

struct job {
    _Atomic uint32_t turn;
    enum advice advice;
    void *ptr;
    size_t len;
};

/* Like the address space itself, the helper belongs to the process. */
static struct {
    struct io_thread *thread; /* NULL: none; changes only while no other thread reserves or gives back */
    sem_t hurry;              /* ends a nap */
    atomic_bool stops;
    _Alignas(64) _Atomic uint32_t tail; /* places given to producers */
    _Atomic size_t new_bytes;           /* to give back, since the helper last looked */
    _Atomic int64_t waiting_bytes;      /* to give back, in all */
    _Alignas(64) _Atomic uint32_t done; /* jobs */
    struct job jobs[JOBS];
} helper;

/* MAP_NORESERVE keeps a reservation out of the commit charge, except under vm.overcommit_memory = 2, where
 * every private writable mapping is charged in full, as it is against `ulimit -d`. There reservations are
 * memory files: their pages are charged one by one, as they are touched (and touching one beyond the commit
 * limit is a SIGBUS, so `maxmemory` must fit into it). That is a property of the machine, hence this global;
 * it also decides how pages are given back. It never leaves FILES. */
static _Atomic enum backing { UNDECIDED, PRIVATE, FILES } backing;

/* ---- system calls ---- */

static bool are_private_mappings_charged(void)
{
    struct rlimit data;
    char mode;
    if (getrlimit(RLIMIT_DATA, &data) == 0 && data.rlim_cur != RLIM_INFINITY) return true;
    int fd = open("/proc/sys/vm/overcommit_memory", O_RDONLY | O_CLOEXEC);
    bool is_strict = fd >= 0 && read(fd, &mode, 1) == 1 && mode == '2';
    if (fd >= 0) close(fd);
    return is_strict;
}

static void *reserve_file(size_t len)
{
    int fd = memfd_create("weft", MFD_CLOEXEC);
    void *p = MAP_FAILED;
    if (fd >= 0 && ftruncate(fd, (off_t)len) == 0)
        p = mmap(NULL, len, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
    if (fd >= 0) close(fd);
    if (p == MAP_FAILED) return NULL;
    atomic_store(&backing, FILES);
    return p;
}

static void *reserve_private(size_t len)
{
    int flags = MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE;
    void *p = mmap(NULL, len, PROT_READ | PROT_WRITE, flags, -1, 0);
    if (p == MAP_FAILED) return NULL;
    madvise(p, len,
            MADV_NOHUGEPAGE); /* a touched byte shall cost a page, not two megabytes: see io_memory_huge() */
    return p;
}

void *io_memory_reserve(size_t len)
{
    enum backing seen = atomic_load(&backing);
    if (seen == UNDECIDED)
        atomic_compare_exchange_strong(&backing, &seen, are_private_mappings_charged() ? FILES : PRIVATE);
    const bool prefers_file = atomic_load(&backing) == FILES;
    void *p = prefers_file ? reserve_file(len) : reserve_private(len);
    /* `ulimit -f` may refuse a file, and a sandbox may hide the overcommit mode. */
    if (!p) p = prefers_file ? reserve_private(len) : reserve_file(len);
    /* A core dump into a pipe has no holes and no size limit: it would be terabytes of zeros. */
    if (p) madvise(p, len, MADV_DONTDUMP);
    return p;
}

static void give_back(void *ptr, size_t len)
{
    /* A hole in the file; private memory of the same process answers EINVAL. */
    if (atomic_load_explicit(&backing, memory_order_relaxed) == FILES && madvise(ptr, len, MADV_REMOVE) == 0)
        return;
    CHECK(madvise(ptr, len, MADV_DONTNEED) == 0);
}

static void run(enum advice advice, uint8_t *ptr, size_t len)
{
    static const int advices[] = {
        [HUGE_ON] = MADV_HUGEPAGE, [HUGE_OFF] = MADV_NOHUGEPAGE, [PREPARE] = MADV_POPULATE_WRITE};
    if (advice != GIVE_BACK) {
        madvise(ptr, len, advices[advice]); /* kernels that know none of it answer EINVAL, and that is fine */
        return;
    }
    /* The system's pages may be larger than a slab's: 16 or 64 KiB on arm64. It refuses a part of one at the
     * start, and would take all of one at the end. */
    size_t page = (size_t)getpagesize(), head = -(uintptr_t)ptr & (page - 1);
    if (head > len) head = len;
    size_t tail = (len - head) & (page - 1);
    memset(ptr, 0, head);
    memset(ptr + len - tail, 0, tail);
    ptr += head;
    len -= head + tail;
    for (; len > PIECE; ptr += PIECE, len -= PIECE) give_back(ptr, PIECE);
    if (len > 0) give_back(ptr, len);
}

/* ---- the queue ---- */

static uint32_t lap_of(uint32_t place)
{
    return place & ~(JOBS - 1);
}

static bool submit(enum advice advice, void *ptr, size_t len, uint32_t *ticket)
{
    if (helper.thread == NULL) {
        run(advice, ptr, len);
        *ticket = atomic_load_explicit(&helper.done, memory_order_relaxed);
        return true;
    }
    uint32_t at = atomic_load_explicit(&helper.tail, memory_order_relaxed);
    struct job *job;
    for (;;) {
        job = &helper.jobs[at % JOBS];
        int32_t ahead = (int32_t)(atomic_load_explicit(&job->turn, memory_order_acquire) - lap_of(at));
        if (ahead < 0) return false; /* of the last lap, and not done */
        if (ahead > 0)
            at = atomic_load_explicit(&helper.tail, memory_order_relaxed);
        else if (atomic_compare_exchange_weak_explicit(&helper.tail, &at, at + 1, memory_order_relaxed,
                                                       memory_order_relaxed))
            break;
    }
    if (advice == GIVE_BACK) atomic_fetch_add(&helper.waiting_bytes, (int64_t)len);
    job->advice = advice;
    job->ptr = ptr;
    job->len = len;
    atomic_store_explicit(&job->turn, lap_of(at) + 1, memory_order_release);
    *ticket = at + 1;
    return true;
}

/* Returns whether there was something to do. */
static bool work(void)
{
    uint32_t first = atomic_load_explicit(&helper.done, memory_order_relaxed), at = first;
    for (;; at++) {
        struct job *job = &helper.jobs[at % JOBS];
        if (atomic_load_explicit(&job->turn, memory_order_acquire) != lap_of(at) + 1) return at != first;
        run(job->advice, job->ptr, job->len);
        if (job->advice == GIVE_BACK) atomic_fetch_sub(&helper.waiting_bytes, (int64_t)job->len);
        atomic_store_explicit(&job->turn, lap_of(at) + JOBS, memory_order_release);
        atomic_store_explicit(&helper.done, at + 1, memory_order_release);
    }
}

static void nap(int ms)
{
    struct timespec until;
    CHECK(clock_gettime(CLOCK_MONOTONIC, &until) == 0);
    until.tv_nsec += ms * 1000000L;
    until.tv_sec += until.tv_nsec / 1000000000;
    until.tv_nsec %= 1000000000;
    sem_clockwait(&helper.hurry, CLOCK_MONOTONIC, &until);
}

static void helper_run(void *unused)
{
    for (int ms = 1;; ms = ms < NAP_MAX_MS ? ms * 2 : ms) {
        bool stops = atomic_load(&helper.stops); /* before the last look */
        atomic_store(&helper.new_bytes, 0);
        if (work()) ms = 1;
        if (stops) return;
        nap(ms);
    }
}

int io_memory_helper_start(void)
{
    int error;
    CHECK(helper.thread == NULL);
    atomic_store(&helper.stops, false);
    CHECK(sem_init(&helper.hurry, 0, 0) == 0);
    helper.thread = io_thread_start("weft-pages", helper_run, NULL, &error);
    return error;
}

void io_memory_helper_stop(void)
{
    if (helper.thread == NULL) return;
    atomic_store(&helper.stops, true);
    sem_post(&helper.hurry);
    io_thread_join(helper.thread);
    sem_destroy(&helper.hurry);
    helper.thread = NULL;
}

/* ---- contract ---- */

bool io_memory_decommit(void *ptr, size_t len, uint32_t *ticket)
{
    if (!submit(GIVE_BACK, ptr, len, ticket)) return false;
    const size_t before = helper.thread ? atomic_fetch_add(&helper.new_bytes, len) : HURRY_BYTES;
    if (before < HURRY_BYTES && before + len >= HURRY_BYTES) sem_post(&helper.hurry);
    return true;
}

bool io_memory_is_back(uint32_t ticket)
{
    return (int32_t)(atomic_load_explicit(&helper.done, memory_order_acquire) - ticket) >= 0;
}

uint32_t io_memory_last_ticket(void)
{
    return atomic_load(&helper.tail);
}

int64_t io_memory_waiting_bytes(void)
{
    return atomic_load_explicit(&helper.waiting_bytes, memory_order_relaxed);
}

bool io_memory_huge(void *ptr, size_t len, bool on)
{
    uint32_t ticket;
    return submit(on ? HUGE_ON : HUGE_OFF, ptr, len, &ticket);
}

void io_memory_prepare(void *ptr, size_t len)
{
    uint32_t ticket;
    if (helper.thread && submit(PREPARE, ptr, len, &ticket)) sem_post(&helper.hurry);
}

void io_memory_unreserve(void *ptr, size_t len)
{
    /* Nobody else may get this address space while something of it is in the queue. */
    const uint32_t ticket = io_memory_last_ticket();
    while (helper.thread != NULL && !io_memory_is_back(ticket)) {
        sem_post(&helper.hurry);
        usleep(100);
    }
    CHECK(munmap(ptr, len) == 0);
}
