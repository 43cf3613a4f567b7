/* Reading an archive: objects become parts, parts the checked bytes of files. See internal.h. */
#include "persist/archive/internal.h"

#include "base/mutant.h"

#include <inttypes.h>
#include <zstd.h>

#define GETS 4 /* of an object whose checksum is wrong: that may have happened on its way */

/* ---- objects ---- */

/* A get that has been submitted. */
static enum read_result await_object(struct archive *a, struct call *call, struct slice *body)
{
    const struct bucket_request *request = &call->request;
    for (int gets = 1;; gets++) {
        if (!call_await(&a->main, call)) return READ_FAILED;
        if (request->outcome == BUCKET_ABSENT) {
            archive_fail(a, "%s is missing", request->name);
            return READ_DAMAGED;
        }
        switch (manifest_unseal(request->name, request->data, request->data_len, body)) {
        case MANIFEST_SOUND: return READ_SOUND;
        case MANIFEST_TOO_NEW:
            archive_fail(a, "%s was written by a newer version of weft", request->name);
            return READ_FAILED;
        case MANIFEST_DAMAGED: break;
        }
        archive_fail(a, "%s is damaged", request->name);
        if (gets == GETS || MUTANT(damage_is_believed)) return READ_DAMAGED;
        call_submit(a, call);
    }
}

enum read_result read_manifest(struct archive *a, uint64_t number, struct slice *body)
{
    char name[BUCKET_NAME_MAX];
    manifest_name(number, name);
    call_prepare(&a->main.call, BUCKET_GET, name);
    call_submit(a, &a->main.call);
    return await_object(a, &a->main.call, body);
}

static void fetch_begin(struct archive *a, int kind, uint64_t first, uint64_t end)
{
    a->fetch.kind = kind;
    a->fetch.next = a->fetch.asked = first;
    a->fetch.end = end;
    a->fetch.largest_bytes = 0;
}

/* How many objects to fetch at once. They may have been written under a larger maxmemory than this node's.
 * The manifests since the last pack are about one object together. */
static uint64_t count_at_once(const struct archive *a)
{
    const uint64_t room = archive_object_room(a);
    if (a->fetch.kind == FETCH_MANIFESTS) return ARCHIVE_WINDOW;
    /* An object ends with the part that makes it full, which is up to a quarter of it. */
    const uint64_t largest =
        a->fetch.largest_bytes ? a->fetch.largest_bytes / 5 * 4 : a->settings.object_bytes;
    if (largest <= room) return ARCHIVE_WINDOW;
    return largest < ARCHIVE_WINDOW * room ? ARCHIVE_WINDOW * room / largest : 1;
}

/* While fetch.next < fetch.end. `body` is valid until the next call. */
static enum read_result fetch_next(struct archive *a, struct slice *body)
{
    struct fetch *f = &a->fetch;
    struct call *last = &f->calls[(f->next + ARCHIVE_WINDOW - 1) % ARCHIVE_WINDOW];
    if (last->request.data_len > f->largest_bytes) f->largest_bytes = last->request.data_len;
    call_prepare(last, BUCKET_GET, ""); /* frees its object */
    for (; f->asked < f->end && f->asked < f->next + count_at_once(a); f->asked++) {
        struct call *call = &f->calls[f->asked % ARCHIVE_WINDOW];
        char name[BUCKET_NAME_MAX];
        if (f->kind == FETCH_MANIFESTS)
            manifest_name(f->asked, name);
        else if (f->kind == FETCH_PACKS)
            manifest_pack_name(&a->stored, f->asked, name);
        else
            manifest_data_name(&f->source, f->asked, name);
        call_prepare(call, BUCKET_GET, name);
        call_submit(a, call);
    }
    return await_object(a, &f->calls[f->next++ % ARCHIVE_WINDOW], body);
}

static enum read_result fetch_end(struct archive *a, enum read_result result)
{
    for (int i = 0; i < ARCHIVE_WINDOW; i++) {
        struct call *call = &a->fetch.calls[i];
        while (call->is_out) task_stand_still(&a->main, INT64_MAX);
        call_prepare(call, BUCKET_GET, "");
    }
    return a->quits ? READ_FAILED : result;
}

static enum read_result damaged(struct archive *a, const char *what)
{
    archive_fail(a, "%s", what);
    return READ_DAMAGED;
}

static enum read_result add_recent(struct archive *a, struct slice body)
{
    if (!manifest_read(&body, NULL) || a->recent.len + body.len > MANIFEST_OBJECT_MAX)
        return damaged(a, "a manifest is malformed");
    if (!task_reserve(&a->main, &a->recent, body.len)) return READ_FAILED;
    memcpy(a->recent.bytes + a->recent.len, body.ptr, body.len);
    a->recent.len += body.len;
    return READ_SOUND;
}

bool read_recent(struct archive *a)
{
    enum read_result result = READ_SOUND;
    struct slice body;
    a->recent.len = 0;
    if (!task_reserve(&a->main, &a->recent, sizeof(struct manifest_envelope))) return false;
    a->recent.len = sizeof(struct manifest_envelope);
    fetch_begin(a, FETCH_MANIFESTS, a->stored.head.recent, a->stored.number + 1);
    while (result == READ_SOUND && a->fetch.next < a->fetch.end)
        if ((result = fetch_next(a, &body)) == READ_SOUND) result = add_recent(a, body);
    a->told = a->recent.len;
    if (fetch_end(a, result) == READ_FAILED) return false;
    a->is_recent_cut = false;
    if (result == READ_SOUND) return true;
    if (a->self.term && !lead_keep(a))
        return false; /* it has taken long, and a later writer has deleted them */
    a->is_recent_cut = true;
    archive_say(a, CONFIG_LOG_WARNING, "Cannot read the end of the archived WAL: %s", a->why);
    return true;
}

/* ---- parts ---- */

struct reading {
    const struct manifest_image *image;
    bool is_image;
    uint64_t enough;
    archive_sink *sink;
    bool is_over;
};

static enum read_result take_part(struct archive *a, struct reading *r, const struct manifest_part *part,
                                  struct slice packed)
{
    struct walk *walk = &a->walk;
    struct task_buffer *plain = &a->main.plain;
    const struct log_name file = {part->number, part->before, part->run, .is_image = part->is_image};
    bool is_first = part->number == r->image->number && part->run == r->image->run;
    if (file.is_image != r->is_image || !(walk->file.number || is_first) ||
        !walk_go_to(walk, &file, part->at))
        return damaged(a, "part of a snapshot or WAL segment is missing");
    if (!task_reserve(&a->main, plain, part->bytes)) return READ_FAILED;
    size_t len = ZSTD_decompressDCtx(a->unpacker, plain->bytes, part->bytes, packed.ptr, packed.len);
    int64_t taken = len == part->bytes ? walk_take(walk, plain->bytes, len) : -1;
    if (taken < 0) return damaged(a, "part of a snapshot or WAL segment is damaged");
    if (taken && r->sink && !r->sink(a, walk, part->at, plain->bytes, (size_t)taken)) return READ_FAILED;
    a->report.restored_bytes += len;
    r->is_over = walk->is_cut || walk->whole.number >= r->enough;
    return READ_SOUND;
}

static enum read_result take_parts(struct archive *a, struct reading *r, struct slice parts)
{
    enum read_result result = READ_SOUND;
    while (parts.len && result == READ_SOUND && !r->is_over) {
        struct manifest_part part;
        struct slice packed;
        if (!manifest_next_part(&parts, &part, &packed)) return damaged(a, "an object is malformed");
        if (part.chain > r->image->chain)
            r->is_over = true;
        else if (part.chain == r->image->chain && part.number >= r->image->number)
            result = take_part(a, r, &part, packed);
    }
    return result;
}

static enum read_result take_objects(struct archive *a, struct reading *r)
{
    enum read_result result = READ_SOUND;
    struct slice body;
    while (result == READ_SOUND && !r->is_over && a->fetch.next < a->fetch.end) {
        if ((result = fetch_next(a, &body)) == READ_SOUND) result = take_parts(a, r, body);
        /* A member that has lost the lease may restore all the same. */
        if (result == READ_SOUND && a->self.term && !lead_keep(a) && !a->host.standing) result = READ_FAILED;
    }
    return fetch_end(a, result);
}

enum read_result read_image(struct archive *a, const struct manifest_image *image, archive_sink *sink)
{
    struct reading r = {.image = image, .is_image = true, .enough = UINT64_MAX, .sink = sink};
    a->walk = (struct walk){0};
    a->fetch.source = image->source;
    fetch_begin(a, FETCH_IMAGE, 0, image->objects);
    enum read_result result = take_objects(a, &r);
    return result == READ_SOUND && !a->walk.has_ended ? damaged(a, "a snapshot is truncated") : result;
}

enum read_result read_log(struct archive *a, const struct manifest_image *image, int64_t until_ms,
                          uint64_t enough, archive_sink *sink)
{
    const struct manifest_head *head = &a->stored.head;
    const size_t envelope = sizeof(struct manifest_envelope);
    struct reading r = {.image = image, .enough = enough, .sink = sink};
    a->walk = (struct walk){.cut_ms = until_ms, .cut_behind = image->needs};
    fetch_begin(a, FETCH_PACKS, image->pack, head->packs);
    enum read_result result = take_objects(a, &r);
    if (result == READ_SOUND)
        result =
            take_parts(a, &r, (struct slice){(char *)a->recent.bytes + envelope, a->recent.len - envelope});
    if (result != READ_SOUND) return result;
    uint64_t last = image->last ? image->last : head->end.number, number = a->walk.whole.number;
    bool is_short = number < last || (a->is_recent_cut && !image->last);
    bool is_enough = a->walk.is_cut || number >= enough;
    return (is_short && !is_enough) || number < image->needs ? damaged(a, "the WAL is truncated")
                                                             : READ_SOUND;
}
