/* See redis_files.h. */
#include "persist/shard/redis_files.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>

#include "persist/shard/load.h"
#include "persist/shard/persist.h"

#define ATTEMPTS_MAX 100 /* names that earlier migrations have taken */
#define NAME_BYTES   (LOG_PATH_MAX + 256)

struct redis_files {
    size_t count;
    char paths[REDIS_FILES_MAX][NAME_BYTES];
    char folder[LOG_PATH_MAX]; /* weft's own, beside them */
};

void redis_files_note(struct node *node, const struct config *config, const char *const *names, size_t count)
{
    CHECK(count <= REDIS_FILES_MAX);
    struct redis_files *files = node->log && count ? calloc(1, sizeof *files) : NULL;
    if (!files) return;
    files->count = count;
    snprintf(files->folder, sizeof files->folder, "%s", node->log->folder);
    for (size_t i = 0; i < count; i++)
        snprintf(files->paths[i], sizeof files->paths[i], "%s/%s", config->dir.len ? config->dir.ptr : ".",
                 names[i]);
    atomic_store(&node->found->redis_files, files);
}

static void rename_file(const struct node *node, struct io *io, const char *path)
{
    char target[NAME_BYTES + 32];
    char line[2000];
    snprintf(target, sizeof target, "%s" REDIS_FILES_SUFFIX, path);
    int error = io_file_rename_new(io, path, target);
    for (int attempt = 2; error == -EEXIST && attempt <= ATTEMPTS_MAX; attempt++) {
        snprintf(target, sizeof target, "%s" REDIS_FILES_SUFFIX ".%d", path, attempt);
        error = io_file_rename_new(io, path, target);
    }
    if (error == -ENOENT || !node->host.log) return; /* the operator has moved it */
    if (error)
        snprintf(line, sizeof line,
                 "Cannot rename %.800s: %s. weft does not update it, so do not back it up. Move it away, or "
                 "a start without " LOG_FOLDER " loads it again",
                 path, strerror(-error));
    else
        snprintf(line, sizeof line,
                 "Renamed %.700s to %.700s, because weft keeps its data in " LOG_FOLDER
                 ". The contents are unchanged. To load them in place of weft's data, start once with "
                 "`--import` and the new name. For Redis, restore the old name",
                 path, target);
    node->host.log(node->host.context, CONFIG_LOG_WARNING, line);
}

/* A rename that a power failure undoes is repeated by the next start. */
void redis_files_rename(struct node *node, struct io *io)
{
    struct redis_files *files = atomic_exchange(&node->found->redis_files, NULL);
    for (size_t i = 0; files && i < files->count; i++) rename_file(node, io, files->paths[i]);
    free(files);
}

void redis_files_follow_snapshot(struct node *node)
{
    if (load_is_under_way(node)) return;
    struct redis_files *files = atomic_exchange(&node->found->redis_files, NULL);
    /* After CONFIG SET dir, they may be the only data in the old directory. */
    const bool is_beside = files && !strcmp(files->folder, node->log->folder);
    for (size_t i = 0; is_beside && i < files->count; i++) rename_file(node, node->log->io, files->paths[i]);
    free(files);
}
