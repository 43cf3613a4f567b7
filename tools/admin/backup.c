/* weft-admin backup: downloads a snapshot, and verifies its checksum before it replaces an older file.
 * The server decides whether it has all the data. */
#include <endian.h>
#include <errno.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/crc.h"
#include "base/number.h"
#include "tools/admin/cluster.h"
#include "tools/admin/commands.h"
#include "tools/admin/new_file.h"
#include "tools/admin/options.h"
#include "tools/admin/run.h"

#define RDB_BYTES_MIN 18 /* header, end marker and checksum */

/* Returns the snapshot's size. The server sends empty lines until it has one. */
static int64_t request_snapshot(struct client *client)
{
    char line[1024];
    int64_t size;
    CALL(client, "REPLCONF", "rdb-only", "1");
    if (!client_send(client, WORDS("SYNC"), NULL)) fail("%s", client_error(client));
    POLL(polling) {
        if (!stream_read_line(&client->stream, line, sizeof line)) fail("%s", client_error(client));
        if (*line) break;
        progress("waiting for the snapshot (%ld s)", (now_ms() - polling.began_ms) / 1000);
    }
    if (*line == '-') fail("%s: %s", client->name, line + 1);
    if (*line != '$' || !number_parse_i64(line + 1, strlen(line + 1), &size) || size < RDB_BYTES_MIN)
        fail("%s sent no snapshot", client->name);
    return size;
}

static void copy(struct client *client, FILE *out, void *piece, size_t len)
{
    fail_if_interrupted();
    if (!stream_read(&client->stream, piece, len))
        fail("the snapshot is incomplete (%s)", client_error(client));
    if (fwrite(piece, 1, len, out) != len || fflush(out))
        fail("cannot write %s: %s", options.argument, strerror(errno));
}

static int64_t download(struct client *client, FILE *out)
{
    static char piece[1 << 20];
    uint64_t computed = 0, stored;
    const int64_t size = request_snapshot(client);
    const size_t kept = pool_size();
    for (size_t left = size - sizeof stored, len; left; left -= len) {
        len = left < sizeof piece ? left : sizeof piece;
        copy(client, out, piece, len);
        computed = crc64(computed, piece, len);
        progress("%s of %s", format_bytes(size - (int64_t)(left - len)), format_bytes(size));
        pool_truncate(kept);
    }
    copy(client, out, &stored, sizeof stored);
    if (le64toh(stored) != computed) fail("the snapshot is damaged: its checksum is wrong");
    return size;
}

void admin_backup(void)
{
    const char *path = options.argument;
    const bool is_pipe = options_names_pipe();
    struct new_file file = {.out = stdout};
    struct cluster cluster;
    struct stat old;
    if (!path) fail_usage("backup needs a file");
    if (is_pipe && (options.json || isatty(STDOUT_FILENO)))
        fail_usage("backup - needs a redirected stdout, and cannot take --json");
    const bool exists = !is_pipe && lstat(path, &old) == 0;
    if (exists && !S_ISREG(old.st_mode)) fail("%s is not a regular file; use - to write to stdout", path);
    cluster_connect(&cluster);
    plan("Download %s, and verify its checksum.", cluster_describe_data(&cluster));
    if (!is_pipe) plan("%s %s.", exists ? "REPLACE" : "Create", path);
    confirm(exists);

    if (!is_pipe) new_file_begin(&file, path);
    const int64_t size = download(cluster.entry, file.out);
    if (!is_pipe) new_file_commit(&file);
    put_text(run_result(), "file", path);
    put_number(run_result(), "bytes", size);
    say("Wrote %s. Users and settings are not part of a backup.", format_bytes(size));
}
