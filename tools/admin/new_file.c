/* Writes a file atomically. */
#include "tools/admin/new_file.h"

#include <errno.h>
#include <fcntl.h>
#include <libgen.h>
#include <unistd.h>

#include "tools/admin/run.h"

static void discard(void *temporary)
{
    unlink(temporary);
}

void new_file_begin(struct new_file *file, const char *path)
{
    file->path = path;
    snprintf(file->temporary, sizeof file->temporary, "%s.partial-XXXXXX", path);
    const int fd = mkstemp(file->temporary);
    file->out = fd < 0 ? NULL : fdopen(fd, "w");
    if (!file->out) fail("cannot create %s: %s", path, strerror(errno));
    run_on_failure(discard, file->temporary);
}

void new_file_commit(struct new_file *file)
{
    if (fflush(file->out) || ferror(file->out) || fsync(fileno(file->out)) || fclose(file->out) ||
        rename(file->temporary, file->path))
        fail("cannot write %s: %s", file->path, strerror(errno));
    run_on_failure(NULL, NULL);
    const int directory = open(dirname(file->temporary), O_RDONLY | O_DIRECTORY);
    if (directory < 0 || fsync(directory))
        warn("cannot sync the directory of %s: %s", file->path, strerror(errno));
    if (directory >= 0) close(directory);
}
