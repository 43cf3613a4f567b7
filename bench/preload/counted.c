/* For a server under valgrind (bench/telemetry.py).
 *
 * Its machine seems to have 32 MiB, so that it reserves no more address space than valgrind has. And for a
 * spell its clocks go so slowly that it seems as fast as in life: else every command would count as a slow
 * one. The file that WEFT_SPELL names has three words: begin and end (monotonic, ns), and how many times slower. */
#include <dlfcn.h>
#include <fcntl.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

#define SECOND_NS 1000000000

static const volatile struct spell {
    int64_t begin_ns, end_ns, times;
} *spell;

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

/* The wall clock is the monotonic one, some decades later. */
int clock_gettime(clockid_t clock, struct timespec *out)
{
    syscall(SYS_clock_gettime, CLOCK_MONOTONIC, out);
    int64_t now_ns = out->tv_sec * SECOND_NS + out->tv_nsec;
    int64_t slow_ns = spell ? (now_ns < spell->end_ns ? now_ns : spell->end_ns) - spell->begin_ns : 0;
    if (slow_ns > 0) now_ns -= slow_ns - slow_ns / spell->times;
    *out = (struct timespec){now_ns / SECOND_NS + (clock == CLOCK_REALTIME ? 1800000000 : 0), now_ns % SECOND_NS};
    return 0;
}
