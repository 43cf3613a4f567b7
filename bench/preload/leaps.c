/* A server's clocks leap ahead, so that its flight recorder is full in seconds (bench/telemetry.py). The file
 * that WEFT_LEAP names has one word: by how many seconds so far. */
#include <dlfcn.h>
#include <fcntl.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <time.h>
#include <unistd.h>

static const volatile int64_t *leap_s;

__attribute__((constructor)) static void find_leap(void)
{
    int fd = open(getenv("WEFT_LEAP"), O_RDONLY);
    leap_s = mmap(NULL, sizeof *leap_s, PROT_READ, MAP_SHARED, fd, 0);
    if (leap_s == MAP_FAILED) abort();
    close(fd);
}

int clock_gettime(clockid_t clock, struct timespec *out)
{
    static __typeof__(clock_gettime) *real;
    if (!real) real = dlsym(RTLD_NEXT, "clock_gettime");
    int result = real(clock, out);
    if (leap_s && (clock == CLOCK_MONOTONIC || clock == CLOCK_REALTIME)) out->tv_sec += *leap_s;
    return result;
}
