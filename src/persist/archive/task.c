/* Tasks, and what they wait for. See internal.h. */
#include "persist/archive/internal.h"

#include <stdio.h>
#include <stdlib.h>
#include <zstd.h>

#include "base/check.h"
#include "base/mutant.h"
#include "io/fiber.h"

#define PAGE_NAMES 1000

static void enter(void *argument)
{
    struct task *task = argument;
    task->run(task->archive);
}

bool task_start(struct task *task, void (*run)(struct archive *a))
{
    CHECK(!task->fiber);
    task->run = run;
    task->fiber = fiber_begin(task->archive->fibers, enter, task);
    task->archive->root->looks_again = true;
    return task->fiber != NULL;
}

void task_go_on(struct task *task)
{
    if (!task->fiber || !fiber_go_on(task->fiber)) return;
    CHECK(!task->file && !task->call.is_out);
    task->fiber = NULL;
    task->archive->root->looks_again = true; /* another one may wait for that */
}

void task_free(struct task *task)
{
    call_prepare(&task->call, BUCKET_GET, "");
    free(task->plain.bytes);
    ZSTD_freeCCtx(task->packer);
}

void task_stand_still(struct task *task, int64_t until_us)
{
    task->until_us = until_us;
    fiber_stop(task->fiber);
}

bool task_wait(struct task *task, int64_t until_us)
{
    if (!task->archive->quits) task_stand_still(task, until_us);
    return !task->archive->quits;
}

bool task_sleep(struct task *task, int64_t us)
{
    int64_t until_us = task->archive->now_us + us;
    while (task->archive->now_us < until_us && task_wait(task, until_us)) {
    }
    return !task->archive->quits;
}

bool task_reserve(struct task *task, struct task_buffer *buffer, size_t more)
{
    while (buffer->room - buffer->len < more) {
        size_t room = buffer->len + buffer->len / 4 + more;
        uint8_t *larger = realloc(buffer->bytes, room);
        if (larger)
            *buffer = (struct task_buffer){larger, buffer->len, room};
        else if (!task_sleep(task, task->archive->settings.interval_us))
            return false;
    }
    return true;
}

/* ---- files ---- */

int64_t task_await_file(struct task *task)
{
    for (task->awaits_file = true; task->awaits_file;) task_stand_still(task, INT64_MAX);
    return task->file_result;
}

int64_t task_open(struct task *task, const struct log_name *name, int flags)
{
    char path[LOG_PATH_MAX];
    CHECK(!task->file);
    log_name_write(name, task->archive->folder, path);
    task->file = io_file_open(task->archive->io, path, flags, task);
    int64_t error = task_await_file(task);
    if (error) task->file = NULL;
    return error;
}

int64_t task_close(struct task *task)
{
    if (!task->file) return 0;
    io_file_close(task->file, task);
    task->file = NULL;
    return task_await_file(task);
}

/* ---- the bucket ---- */

static void forget_answer(struct bucket_request *request)
{
    free(request->data);
    free(request->entries);
    request->data = NULL;
    request->entries = NULL;
}

/* Returns the length of the prefix. */
static size_t write_whole_name(const struct archive *a, const char *name, char whole[BUCKET_NAME_MAX])
{
    char prefix[MANIFEST_PREFIX_MAX] = "";
    if (name[0] && strncmp(name, MANIFEST_MARKER_FOLDER, strlen(MANIFEST_MARKER_FOLDER)) != 0)
        manifest_prefix(a->id, prefix);
    const size_t len = strlen(prefix);
    memcpy(whole, prefix, len);
    snprintf(whole + len, BUCKET_NAME_MAX - len, "%s", name);
    return len;
}

struct bucket_request *call_prepare(struct call *call, enum bucket_verb verb, const char *name)
{
    struct bucket_request *request = &call->request;
    forget_answer(request);
    *request = (struct bucket_request){.verb = verb, .user = call, .limit = MANIFEST_OBJECT_MAX};
    write_whole_name(call->archive, name, request->name);
    return request;
}

void call_submit(struct archive *a, struct call *call)
{
    CHECK(!call->is_out);
    forget_answer(&call->request);
    call->request.outcome = BUCKET_UNKNOWN;
    call->is_out = !a->quits;
    call->out_us = a->now_us;
    if (call->is_out) bucket_submit(a->bucket, &call->request);
}

static bool await_outcome(struct task *task, struct call *call)
{
    struct archive *a = task->archive;
    for (;; call_submit(a, call)) {
        while (call->is_out) task_stand_still(task, INT64_MAX);
        enum bucket_outcome outcome = call->request.outcome;
        if (outcome != BUCKET_UNKNOWN && outcome != BUCKET_REFUSED) return !a->quits;
        if (MUTANT(unclear_put_is_done) && call->request.verb == BUCKET_PUT) return !a->quits;
        if (!a->log) return archive_fail(a, "%s", bucket_stats(a->bucket)->error);
        if (!task_sleep(task, a->settings.interval_us < 1000000 ? a->settings.interval_us : 1000000))
            return false;
    }
}

bool call_await(struct task *task, struct call *call)
{
    task->awaits_bucket = true;
    bool is_clear = await_outcome(task, call);
    task->awaits_bucket = false;
    return is_clear;
}

bool task_call(struct task *task)
{
    call_submit(task->archive, &task->call);
    return call_await(task, &task->call);
}

bool task_put(struct task *task, const char *name, struct task_buffer *object, bool if_absent)
{
    struct bucket_request *request = call_prepare(&task->call, BUCKET_PUT, name);
    const bool is_manifest = manifest_read_name(name) != 0;
    manifest_seal(request->name,
                  is_manifest ? manifest_version(&task->archive->next) : MANIFEST_VERSION_PLAIN,
                  object->bytes, object->len);
    request->body = object->bytes;
    request->body_len = object->len;
    request->if_absent = if_absent;
    return task_call(task);
}

bool task_probe(struct task *task, const char *name, bool *exists)
{
    struct bucket_request *request = call_prepare(&task->call, BUCKET_GET, name);
    request->ranged = true;
    request->limit = 1;
    bool is_clear = task_call(task);
    *exists = request->outcome == BUCKET_DONE;
    return is_clear;
}

bool task_list(struct task *task, const char *folder, char after[BUCKET_NAME_MAX])
{
    struct bucket_request *request = call_prepare(&task->call, BUCKET_LIST, folder);
    const size_t prefix_len = write_whole_name(task->archive, folder, request->name);
    request->limit = PAGE_NAMES;
    write_whole_name(task->archive, after, request->after);
    if (!task_call(task)) return false;
    for (size_t i = 0; prefix_len && i < request->entry_count; i++) {
        char *name = request->entries[i].name;
        const size_t cut = strnlen(name, prefix_len); /* a listing may be garbled */
        memmove(name, name + cut, strlen(name + cut) + 1);
    }
    const char *last = request->entry_count ? request->entries[request->entry_count - 1].name : after;
    if (strcmp(last, after) > 0)
        memcpy(after, last, BUCKET_NAME_MAX);
    else
        request->more = false;
    return true;
}
