/* Threads, signals and the process: the functions of world.h that do not depend on a backend.
 *
 * A signal handler is given no argument, so the io that it wakes and the flag that it sets have to be static.
 * Both are lock-free atomics, so the handler is async-signal-safe.
 */
#include "io/world.h"
#include "base/check.h"
#include "base/shares.h"
#include "io/heap.h"

#include <errno.h>
#include <malloc.h>
#include <fcntl.h>
#include <locale.h>
#include <pthread.h>
#include <sched.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <sys/utsname.h>

/* ---- threads ---- */

struct io_thread {
    pthread_t id;
    void (*run)(void *);
    void *argument;
    char name[16]; /* Linux takes 15 characters */
};

static void *thread_main(void *p)
{
    struct io_thread *t = p;
    pthread_setname_np(pthread_self(), t->name);
    t->run(t->argument);
    return NULL;
}

/* Nobody else knows of it. */
static void *detached_main(void *p)
{
    pthread_detach(pthread_self());
    thread_main(p);
    free(p);
    return NULL;
}

static struct io_thread *start(const char *name, void (*run)(void *), void *argument, void *(*main)(void *),
                               pthread_t *id, int *error)
{
    struct io_thread *t = calloc(1, sizeof(*t));
    *error = -ENOMEM;
    if (t == NULL) return NULL;
    t->run = run;
    t->argument = argument;
    snprintf(t->name, sizeof(t->name), "%s", name);
    /* Signals go to the thread that called io_signals_catch(), never to an actor in the middle of a turn. */
    sigset_t all, before;
    sigfillset(&all);
    pthread_sigmask(SIG_SETMASK, &all, &before);
    *error = -pthread_create(id, NULL, main, t);
    pthread_sigmask(SIG_SETMASK, &before, NULL);
    if (*error == 0) return t;
    free(t);
    return NULL;
}

struct io_thread *io_thread_start(const char *name, void (*run)(void *), void *argument, int *error)
{
    pthread_t id;
    struct io_thread *t = start(name, run, argument, thread_main, &id, error);
    if (t != NULL) t->id = id;
    return t;
}

int io_thread_detached(const char *name, void (*run)(void *), void *argument)
{
    pthread_t id;
    int error;
    start(name, run, argument, detached_main, &id, &error);
    return error;
}

void io_thread_join(struct io_thread *t)
{
    CHECK(pthread_join(t->id, NULL) == 0);
    free(t);
}

void io_thread_give_way(void)
{
    setpriority(PRIO_PROCESS, 0, 10); /* on Linux a thread's own */
}

/* ---- signals ---- */

static _Atomic(struct io *) signal_io;
static _Atomic(enum io_signal) stop_requested;

static void on_signal(int number)
{
    int saved = errno;
    atomic_store(&stop_requested, number == SIGINT ? IO_SIGNAL_INTERRUPT : IO_SIGNAL_TERMINATE);
    struct io *io = atomic_load(&signal_io);
    if (io != NULL) io_wake(io);
    errno = saved;
}

void io_signals_catch(struct io *io)
{
    struct sigaction action;
    memset(&action, 0, sizeof(action));
    atomic_store(&signal_io, io);
    sigemptyset(&action.sa_mask);
    action.sa_handler = io != NULL ? on_signal : SIG_DFL;
    action.sa_flags = SA_RESTART;
    CHECK(sigaction(SIGTERM, &action, NULL) == 0);
    CHECK(sigaction(SIGINT, &action, NULL) == 0);
    action.sa_handler =
        SIG_IGN; /* a peer that has gone is an error of write(), a closed terminal is nothing */
    CHECK(sigaction(SIGPIPE, &action, NULL) == 0);
    CHECK(sigaction(SIGHUP, &action, NULL) == 0);
}

enum io_signal io_signals_stop_requested(void)
{
    return atomic_exchange(&stop_requested, IO_SIGNAL_NONE);
}

/* ---- the process ---- */

static _Noreturn void wait_for_daemon(int answers, const char *failed)
{
    char answer;
    ssize_t n;
    do n = read(answers, &answer, 1);
    while (n < 0 && errno == EINTR);
    if (n != 1) fprintf(stderr, "%s\n", failed);
    fflush(stderr);
    _exit(n == 1 ? 0 : 1);
}

int io_daemonize(const char *failed, int *starter)
{
    int answer[2];
    fflush(NULL);
    if (pipe2(answer, O_CLOEXEC) < 0) return -errno;
    pid_t child = fork();
    if (child < 0) {
        int error = -errno;
        close(answer[0]);
        close(answer[1]);
        return error;
    }
    close(answer[child > 0]);
    if (child > 0) wait_for_daemon(answer[0], failed);
    setsid();
    *starter = answer[1];
    return 0;
}

void io_daemon_ready(int starter)
{
    int fd = open("/dev/null", O_RDWR | O_CLOEXEC);
    for (int standard = STDIN_FILENO; fd >= 0 && standard <= STDERR_FILENO; standard++) dup2(fd, standard);
    if (fd > STDERR_FILENO) close(fd);
    ssize_t n = write(starter, "", 1); /* a starter that has been killed needs no answer */
    (void)n;
    close(starter);
}

int io_change_directory(const char *path)
{
    return chdir(path) == 0 ? 0 : -errno;
}

int io_current_directory(char *buf, size_t len)
{
    return getcwd(buf, len) ? 0 : -errno;
}

bool io_may_write(const char *path)
{
    return access(path, W_OK) == 0;
}

#define HEAP_MMAP_BYTES (4 << 20) /* from here on a block is a mapping of its own */

void io_heap_keep(uint64_t bytes)
{
    mallopt(M_TRIM_THRESHOLD, (int)bytes);
}

static void end_by_signal(int number)
{
    _exit(128 + number);
}

void io_process_prepare(void)
{
    int fd = open("/dev/null", O_RDWR);
    while (fd >= 0 && fd <= STDERR_FILENO) fd = dup(fd); /* the lowest that is free */
    if (fd > STDERR_FILENO) close(fd);
    signal(SIGPIPE, SIG_IGN);
    signal(SIGXFSZ, SIG_IGN);
    if (getpid() ==
        1) { /* the kernel drops the signals that a container's first process has no handler for */
        signal(SIGTERM, end_by_signal);
        signal(SIGINT, end_by_signal);
    }
    io_heap_keep(share_bytes(SHARE_HEAP_KEPT, 0));
    mallopt(M_MMAP_THRESHOLD, HEAP_MMAP_BYTES);
}

void io_executable_path(char *buf, size_t len)
{
    ssize_t got = readlink("/proc/self/exe", buf, len - 1);
    buf[got > 0 ? got : 0] = 0;
}

int64_t io_process_id(void)
{
    return getpid();
}

/* The number at the start of a file, or -1 (missing, or the word "max"). */
static int64_t read_number(const char *path)
{
    char text[64];
    int fd = open(path, O_RDONLY | O_CLOEXEC);
    if (fd < 0) return -1;
    ssize_t n = read(fd, text, sizeof(text) - 1);
    close(fd);
    if (n <= 0) return -1;
    text[n] = 0;
    char *end;
    unsigned long long value = strtoull(text, &end, 10);
    return end == text || value > INT64_MAX ? -1 : (int64_t)value;
}

/* How long ago a process began, by the clock that goes on while the machine sleeps; -1: there is none. */
static double process_age_s(int64_t id)
{
    char path[64], text[1024];
    unsigned long long start = 0;
    struct timespec now;
    snprintf(path, sizeof(path), "/proc/%lld/stat", (long long)id);
    int fd = open(path, O_RDONLY | O_CLOEXEC);
    if (fd < 0) return -1;
    ssize_t n = read(fd, text, sizeof(text) - 1);
    close(fd);
    text[n > 0 ? n : 0] = 0;
    char *at = strrchr(text, ')'); /* the name may hold anything; the 22nd field is the start */
    for (int field = 2; at != NULL && field < 22; field++) at = strchr(at + 1, ' ');
    if (at == NULL || sscanf(at, "%llu", &start) != 1) return -1;
    CHECK(clock_gettime(CLOCK_BOOTTIME, &now) == 0);
    return (double)now.tv_sec + (double)now.tv_nsec / 1e9 - (double)start / (double)sysconf(_SC_CLK_TCK);
}

int64_t io_process_of(const char *path)
{
    struct stat st;
    struct timespec now;
    if (stat(path, &st) < 0 || !S_ISREG(st.st_mode)) return 0;
    int64_t id = read_number(path);
    double age_s = id > 0 ? process_age_s(id) : -1;
    if (age_s < 0) return 0;
    /* After a restart of the machine or container somebody else may have the number: who is younger than the
     * file. */
    CHECK(clock_gettime(CLOCK_REALTIME, &now) == 0);
    return age_s + 1 >= (double)(now.tv_sec - st.st_mtim.tv_sec) ? id : 0;
}

bool io_process_has_other(int64_t id, const char *name, const char *path)
{
    char its_path[1024];
    struct stat its, ours;
    snprintf(its_path, sizeof(its_path), "/proc/%lld/cwd/%s", (long long)id, name);
    return stat(its_path, &its) == 0 && stat(path, &ours) == 0 &&
           (its.st_dev != ours.st_dev || its.st_ino != ours.st_ino);
}

bool io_locale_exists(const char *name)
{
    if (name[0] == 0) return true; /* what the environment says, whatever that is */
    locale_t locale = newlocale(LC_COLLATE_MASK, name, (locale_t)0);
    if (locale != (locale_t)0) freelocale(locale);
    return locale != (locale_t)0;
}

int64_t io_address_space(void)
{
    struct rlimit r;
    if (getrlimit(RLIMIT_AS, &r) < 0 || r.rlim_cur == RLIM_INFINITY || r.rlim_cur > INT64_MAX)
        return INT64_MAX;
    return (int64_t)r.rlim_cur;
}

/* ---- control groups: what a container may use ---- */

/* A limit of the group in this folder; 0 or less: none. */
typedef int64_t read_limit(const char *folder);

static int64_t read_in(const char *folder, const char *file)
{
    char path[1024];
    snprintf(path, sizeof(path), "%s/%s", folder, file);
    return read_number(path);
}

static int64_t read_memory(const char *folder)
{
    int64_t limit = read_in(folder, "memory.max");
    return limit > 0 ? limit : read_in(folder, "memory.limit_in_bytes");
}

/* CPUs, rounded up: quota over period, "200000 100000" or in two files. */
static int64_t read_cpus(const char *folder)
{
    char path[1024];
    snprintf(path, sizeof(path), "%s/cpu.max", folder);
    FILE *f = fopen(path, "re");
    long long quota = 0, period = 0;
    if (f == NULL) {
        quota = read_in(folder, "cpu.cfs_quota_us");
        period = read_in(folder, "cpu.cfs_period_us");
    } else {
        if (fscanf(f, "%lld %lld", &quota, &period) != 2) quota = 0;
        fclose(f);
    }
    return quota > 0 && period > 0 ? (quota + period - 1) / period : 0;
}

/* The lowest limit on the way from `group` up to the root: each of them binds. */
static int64_t lowest_limit(const char *mount, char *group, read_limit *read)
{
    char folder[1024];
    int64_t lowest = INT64_MAX;
    for (;;) {
        snprintf(folder, sizeof(folder), "%s%s", mount, group);
        int64_t limit = read(folder);
        if (limit > 0 && limit < lowest) lowest = limit;
        char *slash = strrchr(group, '/');
        if (slash == NULL) return lowest;
        *slash = 0;
    }
}

/* Controllers of version 1 may share a tree: "cpu,cpuacct". */
static bool is_among(const char *controller, char *names)
{
    for (const char *name; (name = strsep(&names, ",")) != NULL;)
        if (strcmp(name, controller) == 0) return true;
    return false;
}

/* Of this process's own groups, in the one tree of version 2 and in that of version 1's `controller`. */
static int64_t cgroup_limit(const char *controller, read_limit *read)
{
    FILE *f = fopen("/proc/self/cgroup", "re");
    char line[512], mount[64];
    int64_t lowest = INT64_MAX;
    snprintf(mount, sizeof(mount), "/sys/fs/cgroup/%s", controller);
    while (f != NULL && fgets(line, sizeof(line), f) != NULL) {
        line[strcspn(line, "\n")] = 0;
        char *names = strchr(line, ':'), *group = names ? strchr(names + 1, ':') : NULL;
        if (group == NULL) continue;
        *group++ = 0;
        bool is_tree = names[1] == 0, is_ours = is_among(controller, names + 1);
        if (!is_tree && !is_ours) continue;
        int64_t limit = lowest_limit(is_tree ? "/sys/fs/cgroup" : mount, group, read);
        if (limit < lowest) lowest = limit;
    }
    if (f != NULL) fclose(f);
    return lowest;
}

int64_t io_memory_total(void)
{
    int64_t total = (int64_t)sysconf(_SC_PHYS_PAGES) * sysconf(_SC_PAGESIZE);
    int64_t limit = cgroup_limit("memory", read_memory);
    return limit < total ? limit : total;
}

int io_cpu_count(void)
{
    cpu_set_t set;
    long online = sysconf(_SC_NPROCESSORS_ONLN);
    int64_t count = sched_getaffinity(0, sizeof(set), &set) == 0 ? CPU_COUNT(&set) : online;
    int64_t limit = cgroup_limit("cpu", read_cpus);
    if (limit < count) count = limit;
    return count > 0 ? (int)count : 1;
}

int64_t io_files_max(int64_t wanted)
{
    struct rlimit r;
    if (getrlimit(RLIMIT_NOFILE, &r) < 0) return 0;
    if ((rlim_t)wanted > r.rlim_cur) {
        struct rlimit try = {(rlim_t)wanted, r.rlim_max < (rlim_t)wanted ? (rlim_t)wanted : r.rlim_max};
        if (setrlimit(RLIMIT_NOFILE, &try) < 0) { /* only root may go above the hard limit */
            try.rlim_max = r.rlim_max;
            try.rlim_cur = r.rlim_max < (rlim_t)wanted ? r.rlim_max : (rlim_t)wanted;
            setrlimit(RLIMIT_NOFILE, &try);
        }
        if (getrlimit(RLIMIT_NOFILE, &r) < 0) return 0;
    }
    return r.rlim_cur == RLIM_INFINITY || r.rlim_cur > INT64_MAX ? INT64_MAX : (int64_t)r.rlim_cur;
}

const char *io_os_name(char *buf, size_t len)
{
    struct utsname u;
    if (uname(&u) < 0)
        snprintf(buf, len, "unknown");
    else
        snprintf(buf, len, "%s %s %s", u.sysname, u.release, u.machine);
    return buf;
}
