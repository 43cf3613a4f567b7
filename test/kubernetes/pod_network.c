/* Preloaded into a plain process, gives it a pod's network on loopback (play.py).
 *
 *   POD_ADDRESS   what "all addresses" means: so every pod has the same ports. There is no IPv6.
 *   POD_NAMES     a folder that stands for DNS: a symbolic link for each name, whose target is the address.
 *                 No other name is known, and nothing is asked outside. */
#include <arpa/inet.h>
#include <dlfcn.h>
#include <errno.h>
#include <limits.h>
#include <netdb.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <unistd.h>

int bind(int fd, __CONST_SOCKADDR_ARG where, socklen_t len)
{
    int family = where.__sockaddr__->sa_family;
    if (family == AF_INET6) {
        errno = EADDRNOTAVAIL;
        return -1;
    }
    if (family != AF_INET) return (int)syscall(SYS_bind, fd, where.__sockaddr__, len);
    struct sockaddr_in own = *where.__sockaddr_in__;
    if (own.sin_addr.s_addr == htonl(INADDR_ANY)) inet_pton(AF_INET, getenv("POD_ADDRESS"), &own.sin_addr);
    return (int)syscall(SYS_bind, fd, &own, sizeof own);
}

int getaddrinfo(const char *name, const char *service, const struct addrinfo *hints, struct addrinfo **found)
{
    char path[PATH_MAX], address[INET_ADDRSTRLEN] = {0};
    __typeof__(getaddrinfo) *real;
    *(void **)&real = dlsym(RTLD_NEXT, "getaddrinfo");
    snprintf(path, sizeof path, "%s/%s", getenv("POD_NAMES"), name);
    return readlink(path, address, sizeof address - 1) < 0 ? EAI_NONAME : real(address, service, hints, found);
}
