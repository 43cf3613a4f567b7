/* See manifest.h. */
#include "persist/archive/manifest.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/crc.h"

#define MAGIC   0x72616677u /* "wfar" */
#define VERSION 1

_Static_assert(sizeof(struct manifest_envelope) == 16 && sizeof(struct manifest_part) == 48 &&
                   sizeof(struct manifest_image) == 112 && sizeof(struct manifest_span) == 24 &&
                   sizeof(struct manifest_head) == 152 && sizeof(struct manifest_cluster) == 24 &&
                   sizeof(struct coverage_entry) == 24,
               "no padding: they are written as they are");

/* ---- any object ---- */

static uint32_t checksum(const char *name, const uint8_t *object, size_t len)
{
    size_t from = offsetof(struct manifest_envelope, version);
    return crc32c(crc32c(0, name, strlen(name)), object + from, len - from);
}

void manifest_seal(const char *name, uint8_t *object, size_t len)
{
    struct manifest_envelope envelope = {.magic = MAGIC, .version = VERSION, .bytes = (uint32_t)len};
    CHECK(len >= sizeof envelope && len <= MANIFEST_OBJECT_MAX);
    memcpy(object, &envelope, sizeof envelope);
    envelope.crc = checksum(name, object, len);
    memcpy(object, &envelope, sizeof envelope);
}

/* `to` may be NULL. */
static bool take(struct slice *from, void *to, size_t len)
{
    if (from->len < len) return false;
    if (to) memcpy(to, from->ptr, len);
    *from = (struct slice){from->ptr + len, from->len - len};
    return true;
}

enum manifest_seal manifest_unseal(const char *name, const uint8_t *object, size_t len, struct slice *body)
{
    struct manifest_envelope envelope;
    *body = (struct slice){(const char *)object, len};
    bool is_sound = take(body, &envelope, sizeof envelope) && envelope.magic == MAGIC &&
                    envelope.bytes == len && envelope.crc == checksum(name, object, len);
    return !is_sound ? MANIFEST_DAMAGED : envelope.version != VERSION ? MANIFEST_TOO_NEW : MANIFEST_SOUND;
}

bool manifest_next_part(struct slice *parts, struct manifest_part *part, struct slice *packed)
{
    if (!take(parts, part, sizeof *part) || part->bytes > MANIFEST_PART_MAX) return false;
    *packed = (struct slice){parts->ptr, part->packed};
    return take(parts, NULL, part->packed);
}

/* ---- names ---- */

void manifest_name(uint64_t number, char name[BUCKET_NAME_MAX])
{
    snprintf(name, BUCKET_NAME_MAX, MANIFEST_FOLDER "%015" PRIu64, number);
}

void manifest_data_name(const struct manifest_source *source, uint64_t index, char name[BUCKET_NAME_MAX])
{
    snprintf(name, BUCKET_NAME_MAX,
             MANIFEST_DATA_FOLDER "%015" PRIu64 "-%08" PRIx32 "-%" PRIu32 "-%09" PRIu64, source->term,
             source->life, source->serial, index);
}

uint64_t manifest_read_name(const char *name)
{
    char again[BUCKET_NAME_MAX];
    uint64_t number;
    if (sscanf(name, MANIFEST_FOLDER "%15" SCNu64, &number) != 1) return 0;
    manifest_name(number, again);
    return strcmp(name, again) == 0 ? number : 0;
}

bool manifest_read_data_name(const char *name, struct manifest_source *source, uint64_t *index)
{
    char again[BUCKET_NAME_MAX];
    if (sscanf(name, MANIFEST_DATA_FOLDER "%15" SCNu64 "-%8" SCNx32 "-%9" SCNu32 "-%15" SCNu64, &source->term,
               &source->life, &source->serial, index) != 4)
        return false;
    manifest_data_name(source, *index, again);
    return strcmp(name, again) == 0;
}

/* ---- a manifest ---- */

static size_t images_bytes(const struct manifest_head *head)
{
    return head->image_count * sizeof(struct manifest_image);
}

static size_t spans_bytes(const struct manifest_head *head)
{
    return head->span_count * sizeof(struct manifest_span);
}

/* Of the cluster's part, without its header. 0: it is left out. */
static uint32_t cluster_bytes(const struct manifest *manifest)
{
    if (!manifest->cluster.has_coverage && !manifest->cluster.writer_timeline) return 0;
    return (uint32_t)(sizeof manifest->cluster + manifest->coverage.count * sizeof(struct coverage_entry));
}

static void write_cluster(const struct manifest *manifest, uint8_t *at)
{
    const uint32_t bytes = cluster_bytes(manifest);
    const struct manifest_part part = {.bytes = bytes, .packed = bytes};
    if (!bytes) return;
    memcpy(at, &part, sizeof part);
    memcpy(at + sizeof part, &manifest->cluster, sizeof manifest->cluster);
    memcpy(at + sizeof part + sizeof manifest->cluster, manifest->coverage.entries,
           bytes - sizeof manifest->cluster);
}

/* Takes the cluster's part off `parts`; `data` is empty if there is none. False: it is malformed. */
static bool take_cluster(struct slice *parts, struct slice *data)
{
    struct manifest_part part;
    struct slice rest = *parts;
    if (!manifest_next_part(&rest, &part, data) || part.chain) {
        *data = (struct slice){0};
        return true;
    }
    *parts = rest;
    const size_t entries = data->len - sizeof(struct manifest_cluster);
    return data->len >= sizeof(struct manifest_cluster) && entries % sizeof(struct coverage_entry) == 0 &&
           entries / sizeof(struct coverage_entry) < ORIGINS_MAX;
}

size_t manifest_bytes(const struct manifest *manifest)
{
    const struct manifest_head *head = &manifest->head;
    const size_t cluster = cluster_bytes(manifest);
    return sizeof(struct manifest_envelope) + sizeof *head + images_bytes(head) + spans_bytes(head) +
           (cluster ? sizeof(struct manifest_part) + cluster : 0);
}

void manifest_write(const struct manifest *manifest, uint8_t *object)
{
    const struct manifest_head *head = &manifest->head;
    uint8_t *at = object + sizeof(struct manifest_envelope);
    memcpy(at, head, sizeof *head);
    memcpy(at + sizeof *head, manifest->images, images_bytes(head));
    memcpy(at + sizeof *head + images_bytes(head), manifest->spans, spans_bytes(head));
    write_cluster(manifest, at + sizeof *head + images_bytes(head) + spans_bytes(head));
}

bool manifest_read(struct slice *body, struct manifest *manifest)
{
    struct manifest_head head;
    if (!take(body, &head, sizeof head) || head.image_count >= MANIFEST_IMAGES_MAX ||
        head.span_count > MANIFEST_SPANS_MAX || (head.packs && !head.span_count) ||
        body->len < images_bytes(&head) + spans_bytes(&head))
        return false;
    struct slice tables = *body, cluster;
    take(body, NULL, images_bytes(&head) + spans_bytes(&head));
    if (!take_cluster(body, &cluster)) return false;
    if (!manifest) return true;
    manifest->head = head;
    take(&tables, manifest->images, images_bytes(&head));
    take(&tables, manifest->spans, spans_bytes(&head));
    manifest_forget_cluster(manifest);
    if (!take(&cluster, &manifest->cluster, sizeof manifest->cluster)) return true;
    manifest->coverage.count = (uint32_t)(cluster.len / sizeof(struct coverage_entry));
    return take(&cluster, manifest->coverage.entries, cluster.len);
}

void manifest_copy(struct manifest *to, const struct manifest *from)
{
    to->number = from->number;
    to->head = from->head;
    memcpy(to->images, from->images, images_bytes(&from->head));
    memcpy(to->spans, from->spans, spans_bytes(&from->head));
    to->cluster = from->cluster;
    coverage_copy(&to->coverage, &from->coverage);
}

void manifest_forget_cluster(struct manifest *manifest)
{
    manifest->cluster = (struct manifest_cluster){0};
    manifest->coverage.count = 0;
}

bool manifest_is_based(const struct manifest *manifest)
{
    const struct manifest_image *last = manifest_last_image(manifest);
    return last && last->chain == manifest->head.chain;
}

uint64_t manifest_first_pack(const struct manifest *manifest)
{
    return manifest->head.image_count ? manifest->images[0].pack : 0;
}

static const struct manifest_span *span_of(const struct manifest *manifest, uint64_t index)
{
    const struct manifest_span *span = &manifest->spans[manifest->head.span_count - 1];
    CHECK(index < manifest->head.packs);
    while (span > manifest->spans && span->first > index) span--;
    return span;
}

void manifest_pack_name(const struct manifest *manifest, uint64_t index, char name[BUCKET_NAME_MAX])
{
    manifest_data_name(&span_of(manifest, index)->source, index, name);
}

static bool is_same(const struct manifest_source *a, const struct manifest_source *b)
{
    return memcmp(a, b, sizeof *a) == 0;
}

bool manifest_refers_to(const struct manifest *manifest, const struct manifest_source *source, uint64_t index)
{
    if (!source->serial)
        return index >= manifest_first_pack(manifest) && index < manifest->head.packs &&
               is_same(&span_of(manifest, index)->source, source);
    for (unsigned i = 0; i < manifest->head.image_count; i++)
        if (is_same(&manifest->images[i].source, source)) return index < manifest->images[i].objects;
    return false;
}

bool manifest_add_pack(struct manifest *manifest, const struct manifest_source *source)
{
    struct manifest_head *head = &manifest->head;
    if (!head->span_count || !is_same(&manifest->spans[head->span_count - 1].source, source)) {
        if (head->span_count == MANIFEST_SPANS_MAX) return false;
        manifest->spans[head->span_count++] = (struct manifest_span){*source, head->packs};
    }
    head->packs++;
    return true;
}

void manifest_next_chain(struct manifest *manifest)
{
    struct manifest_head *head = &manifest->head;
    for (unsigned i = 0; i < head->image_count; i++) {
        struct manifest_image *image = &manifest->images[i];
        if (image->chain != head->chain) continue;
        int64_t imaged_ms = manifest_last_image(manifest)->from_ms;
        image->last = head->end.number;
        image->until_ms = head->end.time_ms > imaged_ms ? head->end.time_ms : imaged_ms;
    }
    head->chain++;
    head->end = (struct walk_point){0};
}

void manifest_retain(struct manifest *manifest, unsigned most)
{
    struct manifest_head *head = &manifest->head;
    while (head->image_count > 1 && (head->image_count > most || head->span_count > MANIFEST_SPANS_MAX / 2)) {
        head->image_count--;
        memmove(manifest->images, manifest->images + 1, images_bytes(head));
        while (head->span_count > 1 && manifest->spans[1].first <= manifest_first_pack(manifest)) {
            head->span_count--;
            memmove(manifest->spans, manifest->spans + 1, spans_bytes(head));
        }
    }
}
