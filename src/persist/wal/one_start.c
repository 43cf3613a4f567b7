/* See one_start.h. */
#include "persist/wal/one_start.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/crc.h"
#include "base/mutant.h"
#include "config/config_text.h"

constexpr uint64_t HAS_ACTED = UINT64_MAX; /* in place of a snapshot, so it differs from any */
constexpr size_t SAMPLE_BYTES = 4096;

static const struct option {
    const char *name, *off;
    const char *companion; /* a string directive that is cleared with it */
    const char *only_with; /* it is ignored only while the data directory has this file */
    bool names_files;
    bool keeps_data; /* it leads to no snapshot, so it comes last and counts with the others, or at once */
} options[] = {
    {.name = "import", .off = "", .companion = "import-share", .names_files = true},
    {.name = "restore-at", .off = ""},
    {.name = "repair", .off = "no"},
    {.name = "replicaof", .off = "no one", .only_with = LOG_DETACHED},
    {.name = "archive-take-over", .off = "no", .keeps_data = true},
};

/* A line of the record. All three are checksums; `files` is 0 if none could be read. */
struct use {
    uint64_t snapshot, value, files;
};

/* The size and both ends are enough: an RDB file has its time and checksum there, and an AOF only grows. */
static uint64_t sample_file(struct io *io, const char *path, uint64_t sum)
{
    char ends[2][SAMPLE_BYTES] = {};
    const int64_t bytes = io_file_size(io, path);
    const uint64_t tail = bytes > (int64_t)SAMPLE_BYTES ? (uint64_t)bytes - SAMPLE_BYTES : 0;
    if (bytes < 0 || io_file_load_range(io, path, ends[0], SAMPLE_BYTES, 0) < 0 ||
        io_file_load_range(io, path, ends[1], SAMPLE_BYTES, tail) < 0)
        return 0;
    return crc64(sum + (uint64_t)bytes, ends, sizeof ends) | 1;
}

/* `path` is a file or an AOF directory. Continues `sum`. */
static uint64_t sample_path(struct io *io, const char *path, uint64_t sum)
{
    struct io_dir_entry *entries;
    size_t count;
    char file[LOG_PATH_MAX];
    if (io_dir_list(io, path, &entries, &count) != 0) return sample_file(io, path, sum);
    for (size_t i = 0; i < count && (sum || !i); i++) {
        snprintf(file, sizeof file, "%s/%s", path, entries[i].name);
        sum = sample_file(io, file, sum);
    }
    io_dir_free(entries, count);
    return sum;
}

uint64_t one_start_sample(struct io *io, const char *paths)
{
    char path[LOG_PATH_MAX / 2];
    uint64_t sum = 0;
    for (const char *at = paths; *at && (sum || at == paths); at += *at == '\n') {
        const size_t len = strcspn(at, "\n");
        snprintf(path, sizeof path, "%.*s", (int)len, at);
        sum = sample_path(io, path, sum);
        at += len;
    }
    return sum;
}

/* 0: there is none, or the directory cannot be listed, which log_find() reports. */
static uint64_t find_newest_snapshot(const struct one_start_host *host)
{
    struct io_dir_entry *entries = nullptr;
    struct log_name name;
    size_t count = 0;
    uint64_t newest = 0;
    io_dir_list(host->io, host->folder, &entries, &count);
    for (size_t i = 0; i < count; i++)
        if (log_name_read(entries[i].name, &name) && name.is_image && !name.is_new)
            newest = crc64(0, entries[i].name, strlen(entries[i].name));
    io_dir_free(entries, count);
    return newest;
}

static struct use describe(const struct one_start_host *host, const struct config *config,
                           const struct option *option)
{
    struct config_text value;
    CHECK(config_get_one(config, config_slice(option->name), &value));
    struct use use = {find_newest_snapshot(host), crc64(0, value.ptr, value.len), 0};
    if (option->names_files) use.files = one_start_sample(host->io, value.ptr);
    config_text_free(&value);
    return use;
}

static bool read_use(const char *record, const struct option *option, struct use *use)
{
    const char *line = record ? strstr(record, option->name) : nullptr;
    /* NOLINTNEXTLINE(bugprone-unchecked-string-to-number-conversion): any 64 bits are valid */
    return line && sscanf(line, "%*s %" SCNx64 " %" SCNx64 " %" SCNx64, &use->snapshot, &use->value,
                          &use->files) == 3;
}

static void add_use(char record[LOG_OPTIONS_MAX], const struct option *option, struct use use)
{
    const size_t len = strlen(record);
    CHECK(snprintf(record + len, LOG_OPTIONS_MAX - len, "%s %" PRIx64 " %" PRIx64 " %" PRIx64 "\n",
                   option->name, use.snapshot, use.value, use.files) < (int)(LOG_OPTIONS_MAX - len));
}

/* A file is the same under any path. */
static bool is_repeated(const struct one_start_host *host, const struct option *option, struct use was,
                        struct use is)
{
    char path[LOG_PATH_MAX];
    snprintf(path, sizeof path, "%s/%s", host->folder, option->only_with ? option->only_with : "");
    if (option->only_with && io_file_size(host->io, path) < 0) return false;
    return was.value == is.value || (was.files && was.files == is.files);
}

static void ignore(const struct one_start_host *host, struct config *config, const struct option *option)
{
    char line[LOG_REASON_MAX];
    CHECK(config_force(config, config_slice(option->name), config_slice(option->off)));
    if (option->companion) CHECK(config_force(config, config_slice(option->companion), SLICE("")));
    snprintf(
        line, sizeof line,
        "Ignoring `%s`, which has already acted on this data directory. To use it again, first start once "
        "without it",
        option->name);
    if (host->say) host->say(host->context, CONFIG_LOG_WARNING, line);
}

bool one_start_apply(const struct one_start_host *host, struct config *config, char record[LOG_OPTIONS_MAX],
                     char reason[LOG_REASON_MAX])
{
    char path[LOG_PATH_MAX], kept[LOG_OPTIONS_MAX] = "";
    int error = 0;
    bool awaits_snapshot = false;
    snprintf(path, sizeof path, "%s/" LOG_OPTIONS, host->folder);
    char *stored = io_file_load(host->io, path, LOG_OPTIONS_MAX, &(size_t){0}, &error);
    record[0] = reason[0] = '\0';
    for (const struct option *option = options; option < options + ARRAY_LEN(options); option++) {
        if (config_has_default(config, config_slice(option->name))) continue;
        if (!stored && error != -ENOENT && error != -ENOTDIR)
            snprintf(reason, LOG_REASON_MAX,
                     "Cannot read %.600s, which says whether `%s` has acted already: %s%s", path,
                     option->name, strerror(-error), log_read_advice(error));
        struct use was, is = describe(host, config, option);
        const bool has_acted = read_use(stored, option, &was) && was.snapshot != is.snapshot;
        was.snapshot = HAS_ACTED;
        if (has_acted) add_use(kept, option, was); /* also for another value, which may be a typing error */
        if (!has_acted || !is_repeated(host, option, was, is)) {
            if (option->keeps_data && is.snapshot && !awaits_snapshot) is.snapshot = HAS_ACTED;
            awaits_snapshot = true;
            add_use(record, option, is);
        } else if (was.files && is.files && was.files != is.files) {
            snprintf(
                reason, LOG_REASON_MAX,
                "The file that `%s` names has changed since it was loaded into this data directory. Start "
                "without the option to keep the data. After that start, it would replace the data again",
                option->name);
        } else {
            ignore(host, config, option);
            add_use(record, option, was);
        }
    }
    /* If this fails, an option is ignored once more, which loses nothing. */
    if (stored && !host->is_read_only)
        (void)(kept[0] ? one_start_store(host->io, host->folder, kept) : io_file_remove(host->io, path));
    free(stored);
    return !reason[0];
}

int one_start_store(struct io *io, const char *folder, const char *record)
{
    char path[LOG_PATH_MAX];
    if (MUTANT(one_start_is_not_recorded)) return 0;
    if (!record[0]) return 0;
    snprintf(path, sizeof path, "%s/" LOG_OPTIONS, folder);
    char *stored = io_file_load(io, path, LOG_OPTIONS_MAX, &(size_t){0}, &(int){0});
    const bool is_there = stored && strcmp(stored, record) == 0;
    free(stored);
    return is_there ? 0 : io_file_store_atomic(io, path, record, strlen(record));
}
