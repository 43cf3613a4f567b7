/* For a server under valgrind (bench/telemetry.py).
 *
 * Its machine seems to have 32 MiB, so that it reserves no more address space than valgrind has. And for a
 * spell its clocks go so slowly that it seems as fast as in life: else every command would count as a slow
 * one. The file that WEFT_SPELL names has three words: begin and end (monotonic, ns), and how many times
 * slower. */
#include <dlfcn.h>
#include <fcntl.h>
#include <semaphore.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

#define SECOND_NS 1000000000

static const volatile struct spell {
    int64_t begin_ns, end_ns, times;
} * spell;

__attribute__((constructor)) static void find_spell(void)
{
    int fd = open(getenv("WEFT_SPELL"), O_RDONLY);
    spell = mmap(NULL, sizeof *spell, PROT_READ, MAP_SHARED, fd, 0);
    if (spell == MAP_FAILED) abort();
    close(fd);
}

long sysconf(int name)
{
    long (*real)(int) = (long (*)(int))dlsym(RTLD_NEXT, "sysconf");
    return name == _SC_PHYS_PAGES ? (32 << 20) / real(_SC_PAGESIZE) : real(name);
}

static int64_t real_ns(void)
{
    struct timespec now;
    syscall(SYS_clock_gettime, CLOCK_MONOTONIC, &now);
    return now.tv_sec * SECOND_NS + now.tv_nsec;
}

static int64_t seeming_ns(int64_t now_ns)
{
    int64_t slow_ns = spell ? (now_ns < spell->end_ns ? now_ns : spell->end_ns) - spell->begin_ns : 0;
    return slow_ns > 0 ? now_ns - slow_ns + slow_ns / spell->times : now_ns;
}

/* The wall clock is the monotonic one, some decades later. */
int clock_gettime(clockid_t clock, struct timespec *out)
{
    int64_t now_ns = seeming_ns(real_ns());
    *out = (struct timespec){now_ns / SECOND_NS + (clock == CLOCK_REALTIME ? 1800000000 : 0),
                             now_ns % SECOND_NS};
    return 0;
}

/* The only wait of the server that names a time instead of a length. */
int sem_clockwait(sem_t *sem, clockid_t clock, const struct timespec *until)
{
    static __typeof__(sem_clockwait) *real;
    if (!real) real = dlsym(RTLD_NEXT, "sem_clockwait");
    int64_t now_ns = real_ns(), left_ns = until->tv_sec * SECOND_NS + until->tv_nsec - seeming_ns(now_ns);
    int64_t end_ns =
        now_ns + left_ns * (now_ns > spell->begin_ns && now_ns < spell->end_ns ? spell->times : 1);
    return real(sem, clock, &(struct timespec){end_ns / SECOND_NS, end_ns % SECOND_NS});
}
