/* A file that only its owner can read, and that gets its name only when it is complete and on disk.
 * Until then, it is what a failure of the run undoes. Errors end the run. */
#ifndef WEFT_TOOLS_ADMIN_NEW_FILE_H
#define WEFT_TOOLS_ADMIN_NEW_FILE_H

#include <limits.h>
#include <stdio.h>

struct new_file {
    FILE *out;
    const char *path;
    char temporary[PATH_MAX];
};

void new_file_begin(struct new_file *file, const char *path);
void new_file_commit(struct new_file *file);

#endif
