/* How long a server's event loop lets everybody wait, in CPU time of its own thread: that counts neither other
 * programs nor a disk. A library that stands before the C library (LD_PRELOAD) in a server which sleeps in epoll
 * (Redis, Valkey, weft with `--io epoll`). WEFT_TURNS names a file of 32 bytes: nanoseconds of the longest turn of
 * any thread but the log's and the telemetry actor's, how many turns there were, how many above 2 ms, and nanoseconds of the longest one during
 * which nobody else ran on the thread's core; whoever reads them may set them to 0.
 *
 * In a virtual machine this clock also counts what the host takes, and it leaps: a thread may be charged more than
 * has passed. So a turn took no longer than the wall clock says. */
#include <dlfcn.h>
#include <fcntl.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <time.h>

static struct {
    _Atomic int64_t longest_ns, count, slow, undisturbed_ns;
} * turns;

#define SLOW_NS 2000000

static _Thread_local int64_t began_ns; /* -1: nobody waits for this thread */
static _Thread_local int64_t began_wall_ns;
static _Thread_local long began_switches;

static int64_t now_ns(clockid_t clock)
{
    struct timespec t;
    clock_gettime(clock, &t);
    return t.tv_sec * INT64_C(1000000000) + t.tv_nsec;
}

static long switches(void)
{
    struct rusage usage;
    getrusage(RUSAGE_THREAD, &usage);
    return usage.ru_nivcsw;
}

static void note(_Atomic int64_t *most, int64_t value)
{
    int64_t old = atomic_load(most);
    while (value > old && !atomic_compare_exchange_weak(most, &old, value)) {
    }
}

static void end_turn(void)
{
    char name[16] = "";
    if (!began_ns && pthread_getname_np(pthread_self(), name, sizeof name) == 0 &&
        (strcmp(name, "log") == 0 || strcmp(name, "telemetry") == 0))
        began_ns = -1;
    if (!turns || began_ns <= 0) return;
    int64_t took_ns = now_ns(CLOCK_THREAD_CPUTIME_ID) - began_ns;
    int64_t passed_ns = now_ns(CLOCK_MONOTONIC) - began_wall_ns;
    if (took_ns > passed_ns) took_ns = passed_ns;
    note(&turns->longest_ns, took_ns);
    if (switches() == began_switches) note(&turns->undisturbed_ns, took_ns);
    atomic_fetch_add(&turns->count, 1);
    if (took_ns > SLOW_NS) atomic_fetch_add(&turns->slow, 1);
}

static int begin_turn(int events)
{
    if (began_ns >= 0) {
        began_switches = switches();
        began_wall_ns = now_ns(CLOCK_MONOTONIC);
        began_ns = now_ns(CLOCK_THREAD_CPUTIME_ID);
    }
    return events;
}

int epoll_wait(int epoll, struct epoll_event *events, int most, int timeout_ms)
{
    static int (*next)(int, struct epoll_event *, int, int);
    if (!next) *(void **)&next = dlsym(RTLD_NEXT, "epoll_wait");
    end_turn();
    return begin_turn(next(epoll, events, most, timeout_ms));
}

int epoll_pwait2(int epoll, struct epoll_event *events, int most, const struct timespec *timeout,
                 const sigset_t *signals)
{
    static int (*next)(int, struct epoll_event *, int, const struct timespec *, const sigset_t *);
    if (!next) *(void **)&next = dlsym(RTLD_NEXT, "epoll_pwait2");
    end_turn();
    return begin_turn(next(epoll, events, most, timeout, signals));
}

__attribute__((constructor)) static void begin(void)
{
    const char *path = getenv("WEFT_TURNS");
    int fd = path ? open(path, O_RDWR | O_CLOEXEC) : -1;
    void *shared = fd < 0 ? MAP_FAILED : mmap(NULL, sizeof *turns, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
    if (shared != MAP_FAILED) turns = shared;
}
