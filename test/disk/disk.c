/* See disk.h. */
#include "disk.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#define SYNC_US    500
#define DIRTY_MAX  1024
#define PATH_BYTES (PATH_MAX + 64)

static char root[PATH_MAX];
static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
/* Files with bytes that were written since their last sync, and where these are. */
static struct dirty {
    ino_t file;
    off_t from, end;
} dirty[DIRTY_MAX];
static int dirty_count;

void disk_open(const char *folder)
{
    if (!realpath(folder, root)) root[0] = 0;
}

static void place(char path[PATH_BYTES], const char *kind, ino_t number)
{
    snprintf(path, PATH_BYTES, "%s/%s/%llu", root, kind, (unsigned long long)number);
}

/* The program has other files, too. */
static int is_here(int fd)
{
    char link[64], path[PATH_MAX];
    size_t len = strlen(root);
    snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
    ssize_t n = readlink(link, path, sizeof path);
    return len && n > (ssize_t)len && memcmp(path, root, len) == 0 && path[len] == '/';
}

static struct dirty *find(ino_t file)
{
    for (int i = 0; i < dirty_count; i++)
        if (dirty[i].file == file) return &dirty[i];
    return NULL;
}

static int hold(int fd, ino_t file)
{
    char link[64], path[PATH_BYTES];
    snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
    place(path, "held", file);
    int status = linkat(AT_FDCWD, link, AT_FDCWD, path, AT_SYMLINK_FOLLOW);
    return status < 0 && errno == EEXIST ? 0 : status;
}

static int mark(int fd, off_t from, off_t end)
{
    struct stat st;
    if (fstat(fd, &st) < 0 || hold(fd, st.st_ino) < 0) return -1;
    struct dirty *d = find(st.st_ino);
    if (!d && dirty_count == DIRTY_MAX) {
        errno = ENFILE;
        return -1;
    }
    if (!d) {
        d = &dirty[dirty_count++];
        *d = (struct dirty){st.st_ino, from, end};
    }
    if (from < d->from) d->from = from;
    if (end > d->end) d->end = end;
    return 0;
}

static void begin_stall_if_due(int fd, const char *stalled)
{
    char path[PATH_BYTES], target[PATH_BYTES] = {0};
    snprintf(path, sizeof path, "/proc/self/fd/%d", fd);
    const char *slash = readlink(path, target, sizeof target - 1) > 0 ? strrchr(target, '/') : NULL;
    if (!slash) return;
    const int len = snprintf(path, sizeof path, "%s/stall-%.*s", root, (int)strcspn(slash + 1, "."), slash + 1);
    if (len < (int)sizeof path && access(path, F_OK) == 0) rename(path, stalled);
}

int disk_wrote(int fd, off_t from, off_t end)
{
    if (!is_here(fd)) return 0;
    char stalled[PATH_BYTES];
    snprintf(stalled, sizeof stalled, "%s/stalled", root);
    begin_stall_if_due(fd, stalled);
    while (access(stalled, F_OK) == 0) usleep(SYNC_US);
    struct stat st;
    if (fstat(fd, &st) == 0 && st.st_nlink == 0) return 0; /* a file without a name never comes back */
    pthread_mutex_lock(&lock);
    int status = mark(fd, from, end);
    pthread_mutex_unlock(&lock);
    return status;
}

static int copy(int from, int to, off_t at, off_t end)
{
    static char buffer[1 << 16];
    while (at < end) {
        size_t most = end - at < (off_t)sizeof buffer ? (size_t)(end - at) : sizeof buffer;
        ssize_t n = pread(from, buffer, most, at);
        if (n <= 0) return (int)n; /* 0: it was made shorter */
        if (pwrite(to, buffer, (size_t)n, at) != n) return -1;
        at += n;
    }
    return 0;
}

static int keep_data(int fd, const struct stat *st)
{
    char path[PATH_BYTES], self[64];
    struct dirty *d = find(st->st_ino);
    place(path, "data", st->st_ino);
    int to = open(path, O_WRONLY | O_CREAT | O_CLOEXEC, 0600);
    if (to < 0) return -1;
    snprintf(self, sizeof self, "/proc/self/fd/%d", fd); /* fd may be open for writing only */
    int from = open(self, O_RDONLY | O_CLOEXEC);
    int status = from < 0 ? -1 : d ? copy(from, to, d->from, d->end) : 0;
    if (status == 0) status = ftruncate(to, st->st_size);
    if (status == 0 && d) *d = dirty[--dirty_count];
    if (from >= 0) close(from);
    close(to);
    return status;
}

static int keep_names(int fd, const struct stat *st)
{
    char path[PATH_BYTES], next[PATH_BYTES + 8];
    place(path, "names", st->st_ino);
    snprintf(next, sizeof next, "%s.new", path);
    FILE *out = fopen(next, "we");
    int again = openat(fd, ".", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    DIR *folder = again < 0 ? NULL : fdopendir(again);
    for (const struct dirent *e; out && folder && (e = readdir(folder));)
        if (strcmp(e->d_name, ".") != 0 && strcmp(e->d_name, "..") != 0)
            fprintf(out, "%c %llu %s\n", e->d_type == DT_DIR ? 'd' : 'f', (unsigned long long)e->d_ino,
                    e->d_name);
    if (folder) closedir(folder);
    int status = out ? fclose(out) : -1;
    return folder && status == 0 ? rename(next, path) : -1;
}

int disk_sync(int fd)
{
    struct stat st;
    if (!is_here(fd)) return 0;
    usleep(SYNC_US); /* nothing is safe before it ends */
    pthread_mutex_lock(&lock);
    int status = fstat(fd, &st);
    if (status == 0) status = S_ISDIR(st.st_mode) ? keep_names(fd, &st) : keep_data(fd, &st);
    pthread_mutex_unlock(&lock);
    return status;
}
