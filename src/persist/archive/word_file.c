/* See word_file.h. */
#include "persist/archive/word_file.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "persist/wal/folder.h"

#define DIGITS   16
#define TEXT_MAX 32

static void write_path(const char *directory, const char *name, char path[LOG_PATH_MAX])
{
    snprintf(path, LOG_PATH_MAX, "%s/%s", directory, name);
}

int word_file_load(struct io *io, const char *directory, const char *name, uint64_t *word)
{
    char path[LOG_PATH_MAX];
    char *end = NULL;
    size_t len = 0;
    int error = 0;
    *word = 0;
    write_path(directory, name, path);
    char *text = io_file_load(io, path, TEXT_MAX, &len, &error);
    if (!text) return error == -ENOENT ? 0 : error;
    const uint64_t id = strtoull(text, &end, 16);
    const bool is_valid = end == text + DIGITS;
    free(text);
    if (is_valid) *word = id;
    return is_valid ? 0 : -EBADMSG;
}

int word_file_store(struct io *io, const char *directory, const char *name, uint64_t word)
{
    char path[LOG_PATH_MAX];
    char text[TEXT_MAX];
    write_path(directory, name, path);
    snprintf(text, sizeof text, "%016" PRIx64 "\n", word);
    if (word) return io_file_store_atomic(io, path, text, DIGITS + 1);
    const int error = io_file_remove(io, path);
    return error == -ENOENT ? 0 : error;
}
