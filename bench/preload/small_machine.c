/* Makes a program believe that its machine has 32 MiB. The server then reserves so little address space for
 * its partitions that valgrind can run it (bench/telemetry.py). */
#include <dlfcn.h>
#include <unistd.h>

long sysconf(int name)
{
    long (*real)(int) = (long (*)(int))dlsym(RTLD_NEXT, "sysconf");
    return name == _SC_PHYS_PAGES ? (32 << 20) / real(_SC_PAGESIZE) : real(name);
}
