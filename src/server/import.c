/* Files of others (contract in import.h). A manifest is lines of pairs of words, in the order in which its
 * files were written:
 *
 *     file appendonly.aof.1.base.rdb seq 1 type b
 *     file appendonly.aof.1.incr.aof seq 1 type i        (h: history, not needed any more)
 */
#include "server/import.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "io/io.h"
#include "persist/wal/log.h"
#include "resp/parser.h"
#include "persist/shard/load.h"
#include "shard/shard.h"
#include "shard/script/libraries.h"

#define MANIFEST_MAX (1u << 20) /* bytes */

struct parts {
    const char *folder;
    struct load_file *files; /* their names are malloc'ed */
    size_t count;
    bool has_base; /* the first */
};

static void parts_free(struct parts *parts)
{
    for (size_t i = 0; i < parts->count; i++) free((char *)(uintptr_t)parts->files[i].path);
    free(parts->files);
}

static bool add_part(struct parts *parts, struct slice name, char type)
{
    char *path = NULL;
    struct load_file *files = realloc(parts->files, (parts->count + 1) * sizeof *files);
    if (files) parts->files = files;
    if (!files ||
        asprintf(&path, "%s%s%.*s", parts->folder, *parts->folder ? "/" : "", (int)name.len, name.ptr) < 0)
        return false;
    parts->has_base |= type == 'b';
    parts->files[parts->count++] = (struct load_file){.path = path, .start = type == 'b' ? LOAD_REST : 0};
    return true;
}

/* False: it is no line of a manifest, or no memory. */
static bool read_line(struct parts *parts, struct resp_args *args, const char *line, size_t len)
{
    struct slice name = {0}, type = {0};
    if (len == 0 || line[0] == '#') return true;
    resp_args_clear(args);
    if (resp_split_words(line, len, args) != RESP_COMMAND || args->count % 2) return false;
    for (uint32_t i = 0; i < args->count; i += 2) {
        if (slice_equal(args->items[i], SLICE("file"))) name = args->items[i + 1];
        if (slice_equal(args->items[i], SLICE("type"))) type = args->items[i + 1];
    }
    if (!name.len || memchr(name.ptr, '/', name.len) || type.len != 1 || !strchr("bih", type.ptr[0]))
        return false;
    if (type.ptr[0] == 'b' && parts->count > 0) return false;
    return type.ptr[0] == 'h' || add_part(parts, name, type.ptr[0]);
}

static bool read_manifest(struct parts *parts, const char *text)
{
    struct resp_args args = {0};
    bool is_right = true;
    while (*text && is_right) {
        size_t len = strcspn(text, "\n");
        is_right = read_line(parts, &args, text, len);
        text += len + (text[len] == '\n');
    }
    resp_args_free(&args);
    return is_right && parts->count > 0;
}

/* malloc'ed; NULL: there is not exactly one. */
static char *find_manifest(const char *folder, const struct io_dir_entry *entries, size_t count)
{
    char *found = NULL;
    for (size_t i = 0; i < count; i++) {
        const char *end = strrchr(entries[i].name, '.');
        if (!end || strcmp(end, ".manifest") != 0) continue;
        if (found || asprintf(&found, "%s/%s", folder, entries[i].name) < 0) {
            free(found);
            return NULL;
        }
    }
    return found;
}

static bool load_parts(struct node *node, const struct parts *parts, char *error, size_t error_len)
{
    struct load_file base = {.path = parts->files[0].path};
    return load_begin(node, &load_rdb, &base, parts->has_base, error, error_len) &&
           load_then(node, &load_commands, parts->files, parts->count, error, error_len);
}

static bool import_folder(struct node *node, const char *folder, const struct io_dir_entry *entries,
                          size_t count, char *error, size_t error_len)
{
    struct parts parts = {.folder = folder};
    size_t len;
    int reason = 0;
    char *path = find_manifest(folder, entries, count);
    char *text = path ? io_file_load(shard_io(node->shards[0]), path, MANIFEST_MAX, &len, &reason) : NULL;
    bool begun = false;
    if (!path)
        snprintf(error, error_len, "Cannot load %s: the directory must contain exactly one AOF manifest",
                 folder);
    else if (!text)
        snprintf(error, error_len, "Cannot load %s: %s", path, strerror(-reason));
    else if (!read_manifest(&parts, text))
        snprintf(error, error_len, "Cannot load %s: it is not a valid AOF manifest", path);
    else
        begun = load_parts(node, &parts, error, error_len);
    parts_free(&parts);
    free(text);
    free(path);
    return begun;
}

bool import_exists(struct io *io, const char *path)
{
    struct io_dir_entry *entries;
    size_t count;
    if (io_dir_list(io, path, &entries, &count) != 0) return io_file_size(io, path) > 0;
    io_dir_free(entries, count);
    return count > 0;
}

bool import_rdb_files(struct node *node, const char *paths, char *error, size_t error_len)
{
    struct parts parts = {.folder = ""};
    bool has_memory = true;
    for (const char *at = paths; *at && has_memory; at += *at == '\n') {
        const size_t len = strcspn(at, "\n");
        has_memory = add_part(&parts, (struct slice){at, len}, 'i');
        at += len;
    }
    snprintf(error, error_len, "Cannot load the data: out of memory");
    const bool begun = has_memory && load_begin(node, &load_rdb, parts.files, parts.count, error, error_len);
    parts_free(&parts);
    return begun;
}

bool import_begin(struct node *node, const char *path, char *error, size_t error_len)
{
    if (strchr(path, '\n')) return import_rdb_files(node, path, error, error_len);
    struct io_dir_entry *entries;
    size_t count;
    if (io_dir_list(shard_io(node->shards[0]), path, &entries, &count) == 0) {
        bool begun = import_folder(node, path, entries, count, error, error_len);
        io_dir_free(entries, count);
        return begun;
    }
    struct load_file file = {.path = path}, rest = {.path = path, .start = LOAD_REST};
    return load_begin(node, &load_rdb, &file, 1, error, error_len) &&
           load_then(node, &load_commands, &rest, 1, error, error_len);
}

/* ---- the libraries that 0.1.0 kept from an import ---- */

#define FUNCTIONS_FILE LOG_FOLDER "/functions"
#define FUNCTIONS_MAX  (64u << 20) /* bytes */

bool import_has_functions(struct node *node)
{
    return io_file_size(shard_io(node->shards[0]), FUNCTIONS_FILE) >= 0;
}

int import_drop_functions(struct node *node)
{
    int error = io_file_remove(shard_io(node->shards[0]), FUNCTIONS_FILE);
    return error == -ENOENT ? 0 : error;
}

bool import_recall_functions(struct node *node, char *error, size_t error_len)
{
    size_t len;
    int failure = 0;
    char *text = io_file_load(shard_io(node->shards[0]), FUNCTIONS_FILE, FUNCTIONS_MAX, &len, &failure);
    int result = text ? libraries_merge_items(&node->functions.sources, (struct slice){text, len}) : RDB_OK;
    if (result == RDB_NO_MEMORY) failure = -ENOMEM;
    free(text);
    if (result == RDB_OK && (failure == 0 || failure == -ENOENT)) return true;
    snprintf(error, error_len,
             "Cannot load the function libraries in " FUNCTIONS_FILE
             ": %s. Move the file away to start without them",
             failure ? strerror(-failure) : "the file is damaged");
    return false;
}
