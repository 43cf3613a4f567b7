/* Files at once, and the pieces of asynchronous file operations, for the real backends. */
#include "io/os/posix.h"
#include "io/slices.h"
#include "base/check.h"

#include <errno.h>
#include <fcntl.h>
#include <glob.h>
#include <inttypes.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

int posix_file_open_flags(int io_flags)
{
    int flags = O_CLOEXEC;
    bool r = io_flags & IO_FILE_READ, w = io_flags & IO_FILE_WRITE;
    flags |= r && w ? O_RDWR : w ? O_WRONLY : O_RDONLY;
    if (io_flags & IO_FILE_CREATE) flags |= O_CREAT;
    if (io_flags & IO_FILE_TRUNCATE) flags |= O_TRUNC;
    if (io_flags & IO_FILE_EXCLUSIVE) flags |= O_EXCL;
    return flags;
}

int64_t posix_read_all(int fd, void *buf, size_t len, uint64_t offset)
{
    size_t done = 0;
    while (done < len) {
        ssize_t n = pread(fd, (uint8_t *)buf + done, len - done, (off_t)(offset + done));
        if (n < 0 && errno == EINTR) continue;
        if (n < 0) return -errno;
        if (n == 0) break;
        done += (size_t)n;
    }
    return (int64_t)done;
}

int64_t posix_write_all(int fd, struct iovec *slices, int count, uint64_t offset)
{
    int64_t done = 0;
    for (int first = 0; first < count;) {
        ssize_t n = pwritev(fd, slices + first, count - first, (off_t)offset + done);
        if (n < 0 && errno == EINTR) continue;
        if (n < 0) return -errno;
        if (n == 0) return -EIO;
        done += n;
        slices_advance(slices, &first, count, (size_t)n);
    }
    return done;
}

int64_t posix_write(int fd, const struct io_slice *slices, int count, uint64_t offset)
{
    struct iovec left[IO_FILE_SLICES_MAX];
    return posix_write_all(fd, left, slices_copy(left, slices, count), offset);
}

int64_t posix_store(int fd, const struct io_slice *slices, int count, uint64_t offset)
{
    int64_t done = posix_write(fd, slices, count, offset);
    return done >= 0 && fdatasync(fd) < 0 ? -errno : done;
}

void posix_forget(int fd, uint64_t offset, uint64_t len)
{
    posix_fadvise(fd, (off_t)offset, (off_t)len, POSIX_FADV_DONTNEED); /* a pity if it cannot */
}

/* Reads to the end without trusting st_size: /proc files and pipes say 0. A pipe that is empty but has a
 * writer is waited for. */
static char *read_whole(int fd, size_t limit, size_t *len, int *error)
{
    size_t room = 4096, used = 0;
    char *text = malloc(room);
    while (text != NULL) {
        ssize_t n = read(fd, text + used, room - used - 1);
        if (n < 0 && errno == EINTR) continue;
        if (n < 0 && errno == EAGAIN && fcntl(fd, F_SETFL, 0) == 0) continue;
        if (n < 0) *error = -errno;
        if (n > 0) used += (size_t)n;
        if (n >= 0 && used > limit) *error = -EFBIG;
        if (*error < 0) break;
        if (n == 0) {
            text[used] = 0;
            *len = used;
            return text;
        }
        if (room - used > 1) continue;
        room *= 2;
        char *larger = realloc(text, room);
        if (larger == NULL) *error = -ENOMEM;
        if (larger == NULL) break;
        text = larger;
    }
    if (text == NULL) *error = -ENOMEM;
    free(text);
    return NULL;
}

char *posix_file_load(struct io *io, const char *path, size_t limit, size_t *len, int *error)
{
    struct stat st = {0};
    *error = 0;
    /* Standard input may be a socket, which cannot be opened by name. Non-blocking: the open of a named pipe
     * would wait for a writer. */
    bool by_name = strcmp(path, "/dev/stdin") != 0;
    int fd =
        by_name ? open(path, O_RDONLY | O_CLOEXEC | O_NONBLOCK) : fcntl(STDIN_FILENO, F_DUPFD_CLOEXEC, 0);
    if (fd < 0) {
        *error = -errno;
        return NULL;
    }
    char *text = NULL;
    if (fstat(fd, &st) == 0 && S_ISDIR(st.st_mode))
        *error = -EISDIR;
    else
        text = read_whole(fd, limit, len, error);
    close(fd);
    if (text != NULL && *len == 0 && by_name && S_ISFIFO(st.st_mode)) {
        *error = -ENODATA; /* nobody has written to it */
        free(text);
        text = NULL;
    }
    return text;
}

int64_t posix_file_load_range(struct io *io, const char *path, void *buf, size_t len, uint64_t offset)
{
    const int fd = open(path, O_RDONLY | O_CLOEXEC | O_NONBLOCK);
    if (fd < 0) return -errno;
    const int64_t result = posix_read_all(fd, buf, len, offset);
    close(fd);
    return result;
}

/* A new file beside `path`, under a name that nobody can foresee: who may write to the folder cannot have put
 * a link or a file of his own there. The descriptor, or -errno; *name is malloc'ed. */
static int create_beside(const char *path, mode_t mode, char **name)
{
    for (int tries = 0; tries < 10; tries++) {
        uint64_t chance;
        posix_entropy(NULL, &chance, sizeof(chance));
        if (asprintf(name, "%s.%016" PRIx64 ".tmp", path, chance) < 0) return -ENOMEM;
        int fd = open(*name, O_WRONLY | O_CREAT | O_EXCL | O_NOFOLLOW | O_CLOEXEC, mode);
        if (fd >= 0) return fd;
        int error = -errno;
        free(*name);
        if (error != -EEXIST) return error;
    }
    return -EEXIST;
}

/* A rewritten file keeps owner, group and mode. Where the group cannot be kept, its rights must not fall to
 * another one. */
static int keep_rights(int fd, const struct stat *old)
{
    mode_t mode = old->st_mode & 0777;
    struct stat now;
    bool fits = fstat(fd, &now) == 0 && now.st_uid == old->st_uid && now.st_gid == old->st_gid;
    if (!fits && fchown(fd, old->st_uid, old->st_gid) < 0 && fchown(fd, (uid_t)-1, old->st_gid) < 0)
        mode &= ~(mode_t)070;
    return fchmod(fd, mode) < 0 ? -errno : 0;
}

int posix_file_store_atomic(struct io *io, const char *path, const void *data, size_t len)
{
    char *temporary;
    struct stat old;
    bool is_there = stat(path, &old) == 0;
    int fd = create_beside(path, is_there ? 0600 : 0644, &temporary);
    if (fd < 0) return fd;
    int error = is_there ? keep_rights(fd, &old) : 0;
    struct iovec all = {(void *)(uintptr_t)data, len};
    int64_t n = error < 0 ? error : posix_write_all(fd, &all, len > 0, 0);
    if (n < 0) error = (int)n;
    if (error == 0 && fsync(fd) < 0) error = -errno;
    if (close(fd) < 0 && error == 0) error = -errno;
    if (error == 0 && rename(temporary, path) < 0) error = -errno;
    if (error < 0)
        unlink(temporary);
    else
        error = posix_name_sync(path);
    free(temporary);
    return error;
}

int posix_file_append(struct io *io, const char *path, const void *data, size_t len)
{
    int error = 0;
    struct pollfd out = {.fd = STDOUT_FILENO, .events = POLLOUT};
    if (path == NULL && poll(&out, 1, 0) == 0) return -EAGAIN;
    int flags = O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC | O_NONBLOCK;
    int fd = path == NULL ? STDOUT_FILENO : open(path, flags, 0644);
    if (fd < 0) return -errno;
    size_t done = 0;
    while (done < len && error == 0) {
        ssize_t n = write(fd, (const char *)data + done, len - done);
        if (n >= 0)
            done += (size_t)n;
        else if (errno != EINTR)
            error = -errno;
    }
    if (path != NULL && close(fd) < 0 && error == 0) error = -errno;
    return error;
}

int posix_file_remove(struct io *io, const char *path)
{
    return unlink(path) < 0 ? -errno : 0;
}

/* NFS knows no such rename, but links. */
int posix_file_rename_new(struct io *io, const char *from, const char *to)
{
    if (renameat2(AT_FDCWD, from, AT_FDCWD, to, RENAME_NOREPLACE) == 0) return 0;
    if ((errno != EINVAL && errno != ENOSYS) || link(from, to) < 0) return -errno;
    unlink(from);
    return 0;
}

int64_t posix_file_size(struct io *io, const char *path)
{
    struct stat st;
    if (stat(path, &st) < 0) return -errno;
    return S_ISDIR(st.st_mode) ? -EISDIR : (int64_t)st.st_size;
}

int posix_file_glob(struct io *io, const char *pattern, char ***names, size_t *count)
{
    glob_t found;
    *names = NULL;
    *count = 0;
    int status = glob(pattern, 0, NULL, &found); /* sorts */
    if (status == GLOB_NOMATCH) return 0;
    if (status != 0) return status == GLOB_NOSPACE ? -ENOMEM : -EIO;
    int error = -ENOMEM;
    char **list = calloc(found.gl_pathc + 1, sizeof(*list));
    for (size_t i = 0; list != NULL && i < found.gl_pathc; i++) {
        list[i] = strdup(found.gl_pathv[i]);
        if (list[i] == NULL) goto fail;
    }
    if (list == NULL) goto fail;
    *names = list;
    *count = found.gl_pathc;
    globfree(&found);
    return 0;
fail:
    for (size_t i = 0; list != NULL && list[i] != NULL; i++) free(list[i]);
    free(list);
    globfree(&found);
    return error;
}
