/* Directories and free space for the real backends. Tests: test/unit/io/io_file_test.c, io_refused_test.c. */
#include "io/os/posix.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>

char *posix_parent(const char *path)
{
    size_t len = strlen(path);
    while (len > 1 && path[len - 1] == '/') len--; /* "a/b/" is in "a" */
    while (len > 0 && path[len - 1] != '/') len--;
    if (len == 0) return strdup(".");
    while (len > 1 && path[len - 1] == '/') len--;
    return strndup(path, len);
}

int posix_directory_sync(const char *path)
{
    int error = 0;
    int fd = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (fd < 0) return -errno;
    if (fsync(fd) < 0 && errno != EINVAL)
        error = -errno; /* EINVAL: this file system cannot sync directories */
    close(fd);
    return error;
}

int posix_name_sync(const char *path)
{
    char *parent = posix_parent(path);
    int error = parent != NULL ? posix_directory_sync(parent) : -ENOMEM;
    free(parent);
    return error;
}

int posix_dir_make(struct io *io, const char *path)
{
    struct stat st;
    if (mkdir(path, 0755) == 0) return posix_name_sync(path);
    if (errno != EEXIST) return -errno;
    if (stat(path, &st) < 0) return -errno;
    if (!S_ISDIR(st.st_mode)) return -ENOTDIR;
    /* Whoever made it may have died before he synced. Where its parent is closed to us it was not us. */
    int error = posix_name_sync(path);
    return error == -EACCES ? 0 : error;
}

static int compare_names(const void *a, const void *b)
{
    return strcmp(((const struct io_dir_entry *)a)->name, ((const struct io_dir_entry *)b)->name);
}

/* Adds the name if it is one of a regular file. */
static int add_entry(int directory, const char *name, struct io_dir_entry **entries, size_t *count)
{
    struct stat st;
    if (fstatat(directory, name, &st, 0) < 0) return errno == ENOENT ? 0 : -errno; /* gone meanwhile */
    if (!S_ISREG(st.st_mode)) return 0;
    if ((*count & (*count + 1)) == 0) { /* full: room for 1, 3, 7 … */
        struct io_dir_entry *larger = realloc(*entries, (*count * 2 + 1) * sizeof(*larger));
        if (larger == NULL) return -ENOMEM;
        *entries = larger;
    }
    struct io_dir_entry *e = &(*entries)[*count];
    *e = (struct io_dir_entry){.name = strdup(name), .bytes = (uint64_t)st.st_size};
    if (e->name == NULL) return -ENOMEM;
    ++*count;
    return 0;
}

int posix_dir_list(struct io *io, const char *path, struct io_dir_entry **entries, size_t *count)
{
    const struct dirent *found;
    int error = 0;
    *entries = NULL;
    *count = 0;
    DIR *directory = opendir(path);
    if (directory == NULL) return -errno;
    do {
        errno = 0;
        found = readdir(directory);
        error = found != NULL ? add_entry(dirfd(directory), found->d_name, entries, count) : -errno;
    } while (found != NULL && error == 0);
    closedir(directory);
    if (*count > 1) qsort(*entries, *count, sizeof(**entries), compare_names);
    if (error == 0) return 0;
    io_dir_free(*entries, *count);
    *entries = NULL;
    *count = 0;
    return error;
}

int64_t posix_disk_free(struct io *io, const char *path)
{
    struct statvfs disk;
    if (statvfs(path, &disk) < 0) return -errno;
    return (int64_t)(disk.f_bavail * disk.f_frsize);
}
