/* See failure.h. */
#include "persist/wal/failure.h"

#include <errno.h>

#define FAILURE(cause, remedy)                                                                               \
    ((struct log_failure){remedy, "MISCONF Errors writing to the AOF file: " cause ". " remedy "."})

struct log_failure log_failure_of(int error)
{
    switch (-error) {
    case EACCES:
    case EPERM:
        return FAILURE(
            "Permission denied",
            "Give the server's user write permission for the data directory, or set another `dir`");
    case EROFS: return FAILURE("Read-only file system", "Mount it writable, or set another `dir`");
    case ENOSPC: return FAILURE("No space left on device", "Free some disk space");
    case EDQUOT: return FAILURE("Disk quota exceeded", "Free some disk space, or raise the quota");
    case EFBIG: return FAILURE("File too large", "Raise the limit on file size (ulimit -f)");
    case EMFILE:
    case ENFILE: return FAILURE("Too many open files", "Raise the limit on open files (ulimit -n)");
    case ENOMEM: return FAILURE("Out of memory", "Free some memory, or lower `maxmemory`");
    case EBUSY: return FAILURE("Another server uses the data directory", "Give each server its own `dir`");
    case ENOENT:
    case ENOTDIR:
    case EEXIST:
        return FAILURE("The data directory is missing or is not a directory",
                       "Check that `dir` exists, and that no file there is named weft-data");
    default: return FAILURE("I/O error", "Check the disk and the kernel log");
    }
}
