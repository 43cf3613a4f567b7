/* Files over every backend, asynchronous and at once. */
#include "test/unit/support/io_suite.h"

#include <fcntl.h>
#include <sys/stat.h>

static enum suite_backend backend;

struct disk {
    struct suite *s;
    struct file_user user;
    char folder[64];
    char path[2][96];
};

static struct disk *disk_create(void)
{
    struct disk *d = calloc(1, sizeof(*d));
    CHECK(d != NULL);
    d->s = suite_create(backend, 2);
    d->user.kind = USER_FILE;
    snprintf(d->folder, sizeof(d->folder), "/tmp/weft-io-test-XXXXXX");
    if (backend == SUITE_SIM) {
        assert_int_equal(io_dir_make(d->s->ios[0], "/tmp"), 0);
        assert_int_equal(io_dir_make(d->s->ios[0], d->folder), 0);
    } else {
        assert_non_null(mkdtemp(d->folder));
    }
    snprintf(d->path[0], sizeof(d->path[0]), "%s/one", d->folder);
    snprintf(d->path[1], sizeof(d->path[1]), "%s/two", d->folder);
    return d;
}

static void disk_destroy(struct disk *d)
{
    suite_destroy(d->s);
    if (backend != SUITE_SIM) assert_int_equal(rmdir(d->folder), 0); /* each test cleans up behind itself */
    free(d);
}

/* Waits for the one operation that was submitted; returns its result. */
static int64_t result(struct disk *d)
{
    int before = d->user.completions;
    UNTIL(d->s, d->user.completions > before);
    assert_int_equal(d->user.completions, before + 1);
    return d->user.result;
}

static struct io_file *opened(struct disk *d, const char *path, int flags)
{
    struct io_file *f = io_file_open(d->s->ios[0], path, flags, &d->user);
    assert_non_null(f);
    assert_int_equal(result(d), 0);
    return f;
}

static void closed(struct disk *d, struct io_file *f)
{
    io_file_close(f, &d->user);
    assert_int_equal(result(d), 0);
}

static void writes_and_reads(void **state)
{
    struct disk *d = disk_create();
    size_t len = 3000001;
    uint8_t *bytes = pattern(len, 1), *back = malloc(len + 100);
    struct io_file *f = opened(d, d->path[0], IO_FILE_READ | IO_FILE_WRITE | IO_FILE_CREATE);
    write_bytes(f, bytes, len, 0, &d->user);
    assert_int_equal(result(d), len);
    io_file_sync(f, &d->user);
    assert_int_equal(result(d), 0);
    io_file_read(f, back, len + 100, 0, &d->user); /* short only at the end */
    assert_int_equal(result(d), len);
    assert_memory_equal(back, bytes, len);
    io_file_read(f, back, 10, len - 4, &d->user);
    assert_int_equal(result(d), 4);
    assert_memory_equal(back, bytes + len - 4, 4);
    io_file_read(f, back, 10, len + 4, &d->user);
    assert_int_equal(result(d), 0);
    write_bytes(f, "hole", 4, len + 10, &d->user);
    assert_int_equal(result(d), 4);
    io_file_read(f, back, 14, len, &d->user);
    assert_int_equal(result(d), 14);
    assert_memory_equal(back, "\0\0\0\0\0\0\0\0\0\0hole", 14);
    closed(d, f);
    io_file_unlink(d->s->ios[0], d->path[0], &d->user);
    assert_int_equal(result(d), 0);
    free(bytes);
    free(back);
    disk_destroy(d);
}

static void many_at_once(void **state)
{
    struct disk *d = disk_create();
    uint8_t *bytes = pattern(64 * 4096, 2), *back = malloc(64 * 4096);
    struct io_file *f = opened(d, d->path[0], IO_FILE_READ | IO_FILE_WRITE | IO_FILE_CREATE);
    d->s->max = 5;
    d->user.completions = 0;
    for (int i = 0; i < 64; i++) write_bytes(f, bytes + i * 4096, 4096, (uint64_t)i * 4096, &d->user);
    UNTIL(d->s, d->user.completions == 64);
    for (int i = 0; i < 64; i++) io_file_read(f, back + i * 4096, 4096, (uint64_t)i * 4096, &d->user);
    UNTIL(d->s, d->user.completions == 128);
    assert_memory_equal(back, bytes, 64 * 4096);
    closed(d, f);
    assert_int_equal(io_file_remove(d->s->ios[0], d->path[0]), 0);
    free(bytes);
    free(back);
    disk_destroy(d);
}

static void write_slices(void (*write)(struct io_file *file, const struct io_slice *slices, int count,
                                       uint64_t offset, void *user))
{
    struct disk *d = disk_create();
    size_t len = 3000001, at = 0;
    uint8_t *bytes = pattern(len, 4), *back = malloc(len + 20);
    struct io_slice slices[IO_FILE_SLICES_MAX];
    for (int i = 0; i < IO_FILE_SLICES_MAX; i++) { /* an empty one, a few bytes, many */
        size_t n = i == IO_FILE_SLICES_MAX - 1 ? len - at : i % 3 == 0 ? 0 : i % 3 == 1 ? 7 : 100000;
        slices[i] = (struct io_slice){bytes + at, n};
        at += n;
    }
    struct io_file *f = opened(d, d->path[0], IO_FILE_READ | IO_FILE_WRITE | IO_FILE_CREATE);
    write(f, slices, IO_FILE_SLICES_MAX, 20, &d->user);
    memset(slices, 0, sizeof(slices)); /* it was copied */
    assert_int_equal(result(d), len);
    io_file_sync(f, &d->user);
    assert_int_equal(result(d), 0);
    io_file_forget(f, 0, len);
    io_file_read(f, back, len + 20, 0, &d->user);
    assert_int_equal(result(d), len + 20);
    assert_memory_equal(back + 20, bytes, len);
    write(f, slices, 2, 0, &d->user);
    assert_int_equal(result(d), 0);
    write(f, slices, 0, 0, &d->user);
    assert_int_equal(result(d), 0);
    closed(d, f);
    assert_int_equal(io_file_remove(d->s->ios[0], d->path[0]), 0);
    free(bytes);
    free(back);
    disk_destroy(d);
}

static void writes_several_slices(void **state)
{
    write_slices(io_file_write);
    write_slices(io_file_store);
}

/* As a log does it: the file has another name now, and its old content until that is written over. */
static void recycles_files(void **state)
{
    struct disk *d = disk_create();
    struct io *io = d->s->ios[0];
    size_t len;
    int error;
    assert_int_equal(io_file_store_atomic(io, d->path[0], "0123456789", 10), 0);
    io_file_rename(io, d->path[0], d->path[1], &d->user);
    assert_int_equal(result(d), 0);
    struct io_file *f = opened(d, d->path[1], IO_FILE_WRITE | IO_FILE_CREATE);
    write_bytes(f, "ab", 2, 0, &d->user);
    assert_int_equal(result(d), 2);
    write_bytes(f, "cd", 2, 6, &d->user);
    assert_int_equal(result(d), 2);
    closed(d, f);
    char *text = io_file_load(io, d->path[1], 100, &len, &error);
    assert_string_equal(text, "ab2345cd89");
    free(text);
    assert_int_equal(io_file_remove(io, d->path[1]), 0);
    disk_destroy(d);
}

static void makes_and_lists_directories(void **state)
{
    struct disk *d = disk_create();
    struct io *io = d->s->ios[0];
    static const char *const names[] = {"log-2", "log-10", "log-1", "x", "b"};
    static const char *const sorted[] = {"b", "log-1", "log-10", "log-2", "x"};
    struct io_dir_entry *entries;
    size_t count;
    char path[128];
    snprintf(path, sizeof(path), "%s/none/dir", d->folder);
    assert_int_equal(io_dir_make(io, path), -ENOENT);
    assert_int_equal(io_dir_list(io, path, &entries, &count), -ENOENT);
    assert_null(entries);
    assert_int_equal(io_dir_make(io, d->path[0]), 0);
    assert_int_equal(io_dir_make(io, d->path[0]), 0);
    assert_int_equal(io_dir_list(io, d->path[0], &entries, &count), 0);
    assert_int_equal(count, 0);
    io_dir_free(entries, count);
    for (size_t i = 0; i < ARRAY_LEN(names); i++) {
        snprintf(path, sizeof(path), "%s/%s", d->path[0], names[i]);
        assert_int_equal(io_file_store_atomic(io, path, "0123456789", strlen(names[i])), 0);
    }
    assert_int_equal(io_dir_make(io, path), -ENOTDIR);
    snprintf(path, sizeof(path), "%s/directory/", d->path[0]); /* not listed */
    assert_int_equal(io_dir_make(io, path), 0);
    if (backend != SUITE_SIM) {
        snprintf(path, sizeof(path), "%s/dangling", d->path[0]);
        assert_int_equal(symlink("nothing", path), 0);
    }
    snprintf(path, sizeof(path), "%s/", d->path[0]);
    assert_int_equal(io_dir_list(io, path, &entries, &count), 0);
    assert_int_equal(count, ARRAY_LEN(names));
    for (size_t i = 0; i < count; i++) {
        assert_string_equal(entries[i].name, sorted[i]);
        assert_int_equal(entries[i].bytes, strlen(sorted[i]));
        snprintf(path, sizeof(path), "%s/%s", d->path[0], sorted[i]);
        assert_int_equal(io_file_remove(io, path), 0);
    }
    io_dir_free(entries, count);
    io_dir_sync(io, d->path[0], &d->user);
    assert_int_equal(result(d), 0);
    io_dir_sync(io, d->path[1], &d->user);
    assert_int_equal(result(d), -ENOENT);
    if (backend != SUITE_SIM) {
        snprintf(path, sizeof(path), "%s/dangling", d->path[0]);
        assert_int_equal(unlink(path), 0);
        snprintf(path, sizeof(path), "%s/directory", d->path[0]);
        assert_int_equal(rmdir(path), 0);
        assert_int_equal(rmdir(d->path[0]), 0);
    }
    disk_destroy(d);
}

static void knows_the_free_space(void **state)
{
    struct disk *d = disk_create();
    assert_true(io_disk_free(d->s->ios[0], d->folder) > 1 << 20);
    assert_int_equal(io_disk_free(d->s->ios[0], d->path[0]), -ENOENT);
    disk_destroy(d);
}

static void an_io_of_files_has_deadlines_and_wakeups(void **state)
{
    if (backend == SUITE_SIM) skip();
    struct disk *d = disk_create();
    struct io *io = d->s->ios[0];
    struct io_completion c;
    struct io_file *f = opened(d, d->path[0], IO_FILE_WRITE | IO_FILE_CREATE);
    int64_t begin_us = io_monotonic_us(io);
    assert_int_equal(io_wait(io, begin_us + 20000, &c, 1), 0);
    assert_true(io_monotonic_us(io) - begin_us >= 20000);
    io_wake(io);
    assert_int_equal(io_wait(io, INT64_MAX, &c, 1), 0);
    write_bytes(f, "x", 1, 0, &d->user);
    assert_int_equal(io_wait(io, INT64_MAX, &c, 1), 1);
    assert_int_equal(c.result, 1);
    closed(d, f);
    assert_int_equal(io_file_remove(io, d->path[0]), 0);
    disk_destroy(d);
}

/* Over epoll the open of a pipe that nobody writes to lasts, as a sync may. */
static void a_slow_file_holds_up_no_other(void **state)
{
    if (backend != SUITE_EPOLL) skip();
    struct disk *d = disk_create();
    struct file_user waiting = {.kind = USER_FILE};
    assert_int_equal(mkfifo(d->path[0], 0600), 0);
    struct io_file *pipe = io_file_open(d->s->ios[0], d->path[0], IO_FILE_READ, &waiting);
    struct io_file *f = opened(d, d->path[1], IO_FILE_WRITE | IO_FILE_CREATE);
    write_bytes(f, "x", 1, 0, &d->user);
    assert_int_equal(result(d), 1);
    io_file_sync(f, &d->user);
    assert_int_equal(result(d), 0);
    io_dir_sync(d->s->ios[0], d->folder, &d->user);
    assert_int_equal(result(d), 0);
    closed(d, f);
    assert_int_equal(waiting.completions, 0);
    int writer = open(d->path[0], O_WRONLY);
    UNTIL(d->s, waiting.completions == 1);
    assert_int_equal(waiting.result, 0);
    closed(d, pipe);
    close(writer);
    assert_int_equal(unlink(d->path[0]) + unlink(d->path[1]), 0);
    disk_destroy(d);
}

static void open_flags(void **state)
{
    struct disk *d = disk_create();
    struct io *io = d->s->ios[0];
    char back[8];
    io_file_open(io, d->path[0], IO_FILE_READ, &d->user);
    assert_int_equal(result(d), -ENOENT);
    closed(d, opened(d, d->path[0], IO_FILE_WRITE | IO_FILE_CREATE | IO_FILE_EXCLUSIVE));
    io_file_open(io, d->path[0], IO_FILE_WRITE | IO_FILE_CREATE | IO_FILE_EXCLUSIVE, &d->user);
    assert_int_equal(result(d), -EEXIST);
    struct io_file *f = opened(d, d->path[0], IO_FILE_WRITE);
    write_bytes(f, "content", 7, 0, &d->user);
    assert_int_equal(result(d), 7);
    io_file_read(f, back, 7, 0, &d->user);
    assert_int_equal(result(d), -EBADF);
    closed(d, f);
    f = opened(d, d->path[0], IO_FILE_READ);
    io_file_read(f, back, 8, 0, &d->user);
    assert_int_equal(result(d), 7);
    write_bytes(f, "x", 1, 0, &d->user);
    assert_int_equal(result(d), -EBADF);
    closed(d, f);
    f = opened(d, d->path[0], IO_FILE_READ | IO_FILE_WRITE | IO_FILE_TRUNCATE);
    io_file_read(f, back, 8, 0, &d->user);
    assert_int_equal(result(d), 0);
    closed(d, f);
    assert_int_equal(io_file_remove(io, d->path[0]), 0);
    disk_destroy(d);
}

static void renames_and_unlinks(void **state)
{
    struct disk *d = disk_create();
    struct io *io = d->s->ios[0];
    size_t len;
    int error;
    assert_int_equal(io_file_store_atomic(io, d->path[0], "first", 5), 0);
    assert_int_equal(io_file_store_atomic(io, d->path[1], "second", 6), 0);
    struct io_file *f = opened(d, d->path[1], IO_FILE_READ);
    io_file_rename(io, d->path[0], d->path[1], &d->user);
    assert_int_equal(result(d), 0);
    char *text = io_file_load(io, d->path[1], 100, &len, &error);
    assert_string_equal(text, "first");
    free(text);
    char back[8] = {0};
    io_file_read(f, back, 8, 0, &d->user); /* who has the replaced file open keeps it */
    assert_int_equal(result(d), 6);
    assert_string_equal(back, "second");
    closed(d, f);
    io_file_rename(io, d->path[0], d->path[1], &d->user);
    assert_int_equal(result(d), -ENOENT);
    io_file_unlink(io, d->path[1], &d->user);
    assert_int_equal(result(d), 0);
    io_file_unlink(io, d->path[1], &d->user);
    assert_int_equal(result(d), -ENOENT);
    disk_destroy(d);
}

static void loads_and_stores_at_once(void **state)
{
    struct disk *d = disk_create();
    struct io *io = d->s->ios[0];
    size_t len = 99;
    int error = 0;
    assert_null(io_file_load(io, d->path[0], 100, &len, &error));
    assert_int_equal(error, -ENOENT);
    assert_int_equal(io_file_store_atomic(io, d->path[0], "", 0), 0);
    char *text = io_file_load(io, d->path[0], 100, &len, &error);
    assert_string_equal(text, "");
    assert_int_equal(len, 0);
    free(text);
    uint8_t *bytes = pattern(100000, 3);
    assert_int_equal(io_file_store_atomic(io, d->path[0], bytes, 100000), 0);
    assert_null(io_file_load(io, d->path[0], 99999, &len, &error));
    assert_int_equal(error, -EFBIG);
    text = io_file_load(io, d->path[0], 100000, &len, &error);
    assert_non_null(text);
    assert_int_equal(len, 100000);
    assert_memory_equal(text, bytes, 100000);
    assert_int_equal(text[len], 0);
    free(text);
    free(bytes);
    assert_int_equal(io_file_append(io, d->path[1], "one\n", 4), 0);
    assert_int_equal(io_file_append(io, d->path[1], "two\n", 4), 0);
    text = io_file_load(io, d->path[1], 100, &len, &error);
    assert_string_equal(text, "one\ntwo\n");
    free(text);
    assert_int_equal(io_file_remove(io, d->path[0]), 0);
    assert_int_equal(io_file_remove(io, d->path[1]), 0);
    assert_int_equal(io_file_remove(io, d->path[1]), -ENOENT);
    if (backend != SUITE_SIM) {
        assert_int_equal(io_file_store_atomic(io, "/nowhere/at/all", "x", 1), -ENOENT);
        assert_null(io_file_load(io, "/tmp", 100, &len, &error));
        assert_int_equal(error, -EISDIR);
        text = io_file_load(io, "/proc/self/status", 1 << 20, &len, &error); /* its size says 0 */
        assert_true(len > 100);
        free(text);
    }
    disk_destroy(d);
}

static void a_rewritten_file_keeps_its_mode(void **state)
{
    if (backend == SUITE_SIM) skip();
    struct disk *d = disk_create();
    struct stat st;
    assert_int_equal(io_file_store_atomic(d->s->ios[0], d->path[0], "a", 1), 0);
    assert_int_equal(chmod(d->path[0], 0600), 0);
    assert_int_equal(io_file_store_atomic(d->s->ios[0], d->path[0], "b", 1), 0);
    assert_int_equal(stat(d->path[0], &st), 0);
    assert_int_equal(st.st_mode & 0777, 0600);
    if (geteuid() == 0) {
        assert_int_equal(chown(d->path[0], 1234, 1235), 0);
        assert_int_equal(io_file_store_atomic(d->s->ios[0], d->path[0], "c", 1), 0);
        assert_int_equal(stat(d->path[0], &st), 0);
        assert_int_equal(st.st_uid, 1234);
        assert_int_equal(st.st_gid, 1235);
        assert_int_equal(st.st_mode & 0777, 0600);
    }
    assert_int_equal(io_file_remove(d->s->ios[0], d->path[0]), 0);
    disk_destroy(d);
}

/* Somebody who may write to the folder has put links where temporary files could come, and a link at the name
 * itself: what they lead to stays as it is. */
static void follows_no_planted_links(void **state)
{
    if (backend == SUITE_SIM) skip();
    struct disk *d = disk_create();
    struct io *io = d->s->ios[0];
    char name[200];
    size_t len;
    int error;
    assert_int_equal(io_file_store_atomic(io, d->path[1], "precious", 8), 0);
    snprintf(name, sizeof(name), "%s.%d.tmp", d->path[0], (int)getpid());
    assert_int_equal(symlink(d->path[1], name), 0);
    assert_int_equal(symlink(d->path[1], d->path[0]), 0);
    assert_int_equal(io_file_store_atomic(io, d->path[0], "new", 3), 0);
    char *text = io_file_load(io, d->path[1], 100, &len, &error);
    assert_string_equal(text, "precious");
    free(text);
    text = io_file_load(io, d->path[0], 100, &len, &error);
    assert_string_equal(text, "new");
    free(text);
    unlink(name);
    unlink(d->path[0]);
    unlink(d->path[1]);
    disk_destroy(d);
}

/* A pipe without anybody at its other end neither stops the server nor counts as an empty file. */
static void does_not_wait_at_pipes(void **state)
{
    if (backend == SUITE_SIM) skip();
    struct disk *d = disk_create();
    struct io *io = d->s->ios[0];
    size_t len;
    int error = 0;
    assert_int_equal(mkfifo(d->path[0], 0600), 0);
    assert_null(io_file_load(io, d->path[0], 100, &len, &error));
    assert_int_equal(error, -ENODATA);
    assert_int_equal(io_file_append(io, d->path[0], "line", 4), -ENXIO);
    int fd = open(d->path[0], O_RDWR | O_NONBLOCK);
    assert_int_equal(io_file_append(io, d->path[0], "line", 4), 0);
    close(fd);
    unlink(d->path[0]);
    disk_destroy(d);
}

static void globs_in_order(void **state)
{
    struct disk *d = disk_create();
    struct io *io = d->s->ios[0];
    static const char *const files[] = {"b.conf", "a.conf", "c.txt", "d.conf"};
    static const char *const found[] = {"a.conf", "b.conf", "d.conf"};
    char path[128], **names;
    size_t count;
    for (int i = 0; i < 4; i++) {
        snprintf(path, sizeof(path), "%s/%s", d->folder, files[i]);
        assert_int_equal(io_file_store_atomic(io, path, "x", 1), 0);
    }
    snprintf(path, sizeof(path), "%s/*.conf", d->folder);
    assert_int_equal(io_file_glob(io, path, &names, &count), 0);
    assert_int_equal(count, 3);
    for (size_t i = 0; i < count; i++) {
        assert_string_equal(names[i] + strlen(d->folder) + 1, found[i]);
        free(names[i]);
    }
    free(names);
    snprintf(path, sizeof(path), "%s/*.none", d->folder);
    assert_int_equal(io_file_glob(io, path, &names, &count), 0);
    assert_int_equal(count, 0);
    free(names);
    for (int i = 0; i < 4; i++) {
        snprintf(path, sizeof(path), "%s/%s", d->folder, files[i]);
        assert_int_equal(io_file_remove(io, path), 0);
    }
    disk_destroy(d);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(writes_and_reads),
        cmocka_unit_test(many_at_once),
        cmocka_unit_test(writes_several_slices),
        cmocka_unit_test(recycles_files),
        cmocka_unit_test(makes_and_lists_directories),
        cmocka_unit_test(knows_the_free_space),
        cmocka_unit_test(an_io_of_files_has_deadlines_and_wakeups),
        cmocka_unit_test(a_slow_file_holds_up_no_other),
        cmocka_unit_test(open_flags),
        cmocka_unit_test(renames_and_unlinks),
        cmocka_unit_test(loads_and_stores_at_once),
        cmocka_unit_test(a_rewritten_file_keeps_its_mode),
        cmocka_unit_test(follows_no_planted_links),
        cmocka_unit_test(does_not_wait_at_pipes),
        cmocka_unit_test(globs_in_order),
    };
    return suite_main("files", &backend, tests, ARRAY_LEN(tests));
}
