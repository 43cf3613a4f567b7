/* weft-admin restore. The snapshot is verified before the question, so a dry run tests a backup. */
#include <errno.h>
#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include "tools/admin/cluster.h"
#include "tools/admin/commands.h"
#include "tools/admin/load.h"
#include "tools/admin/migrate/fence.h"
#include "tools/admin/options.h"
#include "tools/admin/run.h"

struct restore {
    struct client *weft;
    int64_t id;
};

static char piece[512 << 10]; /* below the lowest client-query-buffer-limit */

/* An upload begins with its size, so a pipe is copied to a file. The image has no /tmp. */
static int spool(int in)
{
    const char *directory = getenv("TMPDIR");
    char path[4096];
    if (!directory) directory = access("/var/tmp", W_OK) ? "." : "/var/tmp";
    snprintf(path, sizeof path, "%s/weft-restore-XXXXXX", directory);
    const int copy = mkstemp(path);
    if (copy < 0) fail("cannot create a file in %s (%s); set TMPDIR", directory, strerror(errno));
    unlink(path);
    for (ssize_t len; (len = read(in, piece, sizeof piece));) {
        fail_if_interrupted();
        if (len < 0) fail("cannot read %s: %s", options.argument, strerror(errno));
        for (ssize_t at = 0, written; at < len; at += written)
            if ((written = write(copy, piece + at, (size_t)(len - at))) < 0)
                fail("cannot write to %s (%s); set TMPDIR", directory, strerror(errno));
    }
    return copy;
}

/* Names the files that are most often mistaken for a snapshot. The server verifies the rest. */
static void check_kind(int in, const char *path)
{
    char head[8] = "";
    if (pread(in, head, sizeof head - 1, 0) < 0) fail("cannot read %s: %s", path, strerror(errno));
    if (starts_with(head, "\x1f\x8b")) fail("%s is compressed; unpack it with gunzip", path);
    if (starts_with(head, "*") || starts_with(head, "file "))
        fail("%s is an AOF, or part of one; convert that with weft-server --import and --export", path);
    if (strstr(path, ".base.rdb"))
        warn("%s is only the base of an AOF, and LACKS the writes since its last rewrite", path);
}

static void upload(struct restore *restore, const char *path)
{
    struct stat file;
    int in = options_names_pipe() ? STDIN_FILENO : open(path, O_RDONLY);
    if (in >= 0 && fstat(in, &file) == 0 && !S_ISREG(file.st_mode)) in = spool(in);
    if (in < 0 || fstat(in, &file)) fail("cannot read %s: %s", path, strerror(errno));
    if (!file.st_size) fail("%s is empty", path);
    check_kind(in, path);
    say("Uploading %s.", format_bytes(file.st_size));
    restore->id = json_integer_value(
        load_call(restore->weft, WORDS("LOAD", "STAGE", "UPLOAD", format("%ld", file.st_size))));
    const size_t kept = pool_size();
    for (int64_t offset = 0; offset < file.st_size; pool_truncate(kept)) {
        fail_if_interrupted();
        const ssize_t len = pread(in, piece, sizeof piece, offset);
        if (len <= 0) fail("cannot read %s: %s", path, len ? strerror(errno) : "it has shrunk");
        const json_t *staged = client_try(
            restore->weft, WORDS("LOAD", "DATA", format("%ld", restore->id), format("%ld", offset)),
            &(struct slice){piece, (size_t)len});
        if (!staged) {
            const char *error = client_error(restore->weft);
            load_check(load_status(restore->weft), restore->id);
            fail("%s", error);
        }
        offset = json_integer_value(staged);
        progress("%s of %s", format_bytes(offset), format_bytes(file.st_size));
    }
    close(in);
}

static void discard(void *context)
{
    const struct restore *restore = context;
    load_discard(restore->weft, restore->id);
}

/* It may be of another file, so this run cannot take its result for its own. */
static void await_earlier_load(struct client *weft)
{
    POLL(polling) {
        const json_t *load = load_status(weft);
        if (has(load, "state", "following"))
            fail("a migration is under way; complete it, or end it with migrate --abort");
        if (!load_is_running(load)) return;
        progress("waiting for an earlier load: %s", load_describe(load));
    }
}

static void abort_restore(struct client *weft)
{
    const json_t *load = load_status(weft);
    load_plan_abort(load);
    if (!load_is_unfinished(load)) return;
    confirm(true);
    if (!load_abort(weft, number_at(load, "id"))) fail("too late: the load has completed");
    say("Aborted.");
}

void admin_restore(void)
{
    struct cluster cluster;
    if (!!options.argument + !!options.archive + options.abort != 1)
        fail_usage("restore needs one of a file, --archive and --abort");
    cluster_connect(&cluster);
    struct restore restore = {cluster.entry, -1};
    if (options.abort) {
        abort_restore(restore.weft);
        return;
    }
    if (!number_at(load_status(restore.weft), "can_follow")) cluster_require_none_lost(&cluster);
    await_earlier_load(restore.weft);
    run_on_failure(discard, &restore);
    if (options.archive)
        restore.id =
            json_integer_value(load_call(restore.weft, WORDS("LOAD", "STAGE", "ARCHIVE", options.archive)));
    else
        upload(&restore, options.argument);
    const json_t *load = load_await(restore.weft, restore.id, "staged");
    const int64_t keys = number_at(load, "total_keys");
    put_number(run_result(), "keys", keys);
    say("Verified the snapshot (%s).", text_at(load, "source"));
    if (TRY(restore.weft, "CONFIG", "GET", "port") && fence_read(restore.weft) != FENCE_NONE)
        warn("migrate --back has fenced weft; lower min-replicas-to-write to let clients write again");
    plan("DELETE %s. Users and settings stay.", cluster_describe_data(&cluster));
    plan("Load the snapshot's %ld keys. Clients get LOADING meanwhile.", keys);
    confirm(true);

    load_call(restore.weft, WORDS("LOAD", "START", format("%ld", restore.id)));
    load_await(restore.weft, restore.id, "done");
    run_on_failure(NULL, NULL);
    say("Restored %ld keys.", keys);
}
