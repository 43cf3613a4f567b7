/* See manifest.h. */
#include "persist/archive/manifest.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/crc.h"

#define MAGIC 0x72616677u /* "wfar" */

/* The numbers of the parts of chain 0. */
enum { PART_CLUSTER, PART_SHARES, PART_OPTIONS, PART_MEMBERS };
#define SHARES_BYTES (sizeof(struct manifest_generation) + sizeof(struct manifest_share))

_Static_assert(sizeof(struct manifest_envelope) == 16 && sizeof(struct manifest_part) == 48 &&
                   sizeof(struct manifest_image) == 112 && sizeof(struct manifest_span) == 24 &&
                   sizeof(struct manifest_head) == 152 && sizeof(struct manifest_cluster) == 24 &&
                   sizeof(struct coverage_entry) == 24 && SHARES_BYTES == 88,
               "no padding: they are written as they are");

/* ---- any object ---- */

static uint32_t checksum(const char *name, const uint8_t *object, size_t len)
{
    size_t from = offsetof(struct manifest_envelope, version);
    return crc32c(crc32c(0, name, strlen(name)), object + from, len - from);
}

void manifest_seal(const char *name, enum manifest_version version, uint8_t *object, size_t len)
{
    struct manifest_envelope envelope = {.magic = MAGIC, .version = version, .bytes = (uint32_t)len};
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
    if (!is_sound) return MANIFEST_DAMAGED;
    const bool is_known =
        envelope.version == MANIFEST_VERSION_PLAIN || envelope.version == MANIFEST_VERSION_SHARES;
    return is_known ? MANIFEST_SOUND : MANIFEST_TOO_NEW;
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

void manifest_prefix(struct share_id share, char prefix[MANIFEST_PREFIX_MAX])
{
    prefix[0] = '\0';
    if (share.generation)
        snprintf(prefix, MANIFEST_PREFIX_MAX, "shares/%015" PRIu64 "-%02u/", share.generation,
                 share.node % ORIGIN_NODES);
}

void manifest_marker_name(struct share_id share, char name[BUCKET_NAME_MAX])
{
    snprintf(name, BUCKET_NAME_MAX, MANIFEST_MARKER_FOLDER "%015" PRIu64 "-%02u", share.generation,
             share.node);
}

bool manifest_read_marker_name(const char *name, struct share_id *share)
{
    char again[BUCKET_NAME_MAX];
    if (sscanf(name, MANIFEST_MARKER_FOLDER "%15" SCNu64 "-%2u", &share->generation, &share->node) != 2)
        return false;
    manifest_marker_name(*share, again);
    return share->generation && share->node < ORIGIN_NODES && strcmp(name, again) == 0;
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

/* Writes the header of a part of chain 0. Returns where its data goes. */
static uint8_t *begin_special(uint8_t *at, uint64_t number, uint32_t bytes)
{
    const struct manifest_part part = {.number = number, .bytes = bytes, .packed = bytes};
    return mempcpy(at, &part, sizeof part);
}

static void write_cluster(const struct manifest *manifest, uint8_t *at)
{
    const uint32_t bytes = cluster_bytes(manifest);
    if (!bytes) return;
    at = mempcpy(begin_special(at, PART_CLUSTER, bytes), &manifest->cluster, sizeof manifest->cluster);
    memcpy(at, manifest->coverage.entries, bytes - sizeof manifest->cluster);
}

/* Of the part that speaks of shares, with its header. 0: it is left out. */
static size_t shares_bytes(const struct manifest *manifest)
{
    const bool is_needed =
        manifest->generation.id || manifest->share.born_ms || !bitmap_is_empty(&manifest->share.held);
    return is_needed ? sizeof(struct manifest_part) + SHARES_BYTES : 0;
}

static void write_shares(const struct manifest *manifest, uint8_t *at)
{
    if (!shares_bytes(manifest)) return;
    at = begin_special(at, PART_SHARES, SHARES_BYTES);
    memcpy(mempcpy(at, &manifest->generation, sizeof manifest->generation), &manifest->share,
           sizeof manifest->share);
}

/* With its header. 0: it is left out. */
static size_t options_bytes(const struct manifest *manifest)
{
    const struct manifest_options *options = &manifest->options;
    return options->acted.value || options->pending.value ? sizeof(struct manifest_part) + sizeof *options
                                                          : 0;
}

static size_t members_bytes(const struct manifest *manifest)
{
    return manifest->members.present ? sizeof(struct manifest_part) + sizeof manifest->members : 0;
}

/* `bytes` includes the header. 0: it is left out. */
static void write_special(uint8_t *at, uint64_t number, const void *data, size_t bytes)
{
    if (!bytes) return;
    bytes -= sizeof(struct manifest_part);
    memcpy(begin_special(at, number, (uint32_t)bytes), data, bytes);
}

/* Takes the part of chain 0 with this number off `parts`. False: it is not there, and `data` is empty. */
static bool take_special(struct slice *parts, uint64_t number, struct slice *data)
{
    struct manifest_part part;
    struct slice rest = *parts;
    const bool is_there = manifest_next_part(&rest, &part, data) && !part.chain && part.number == number;
    if (is_there)
        *parts = rest;
    else
        *data = (struct slice){0};
    return is_there;
}

/* Takes the cluster's part off `parts`; `data` is empty if there is none. False: it is malformed. */
static bool take_cluster(struct slice *parts, struct slice *data)
{
    if (!take_special(parts, PART_CLUSTER, data)) return true;
    const size_t entries = data->len - sizeof(struct manifest_cluster);
    return data->len >= sizeof(struct manifest_cluster) && entries % sizeof(struct coverage_entry) == 0 &&
           entries / sizeof(struct coverage_entry) < ORIGINS_MAX;
}

enum manifest_version manifest_version(const struct manifest *manifest)
{
    bool has_shares = shares_bytes(manifest) != 0;
    for (unsigned i = 0; i < manifest->head.image_count; i++)
        has_shares |= manifest_image_generation(&manifest->images[i]) != 0;
    return has_shares ? MANIFEST_VERSION_SHARES : MANIFEST_VERSION_PLAIN;
}

size_t manifest_bytes(const struct manifest *manifest)
{
    const struct manifest_head *head = &manifest->head;
    const size_t cluster = cluster_bytes(manifest);
    return sizeof(struct manifest_envelope) + sizeof *head + images_bytes(head) + spans_bytes(head) +
           shares_bytes(manifest) + (cluster ? sizeof(struct manifest_part) + cluster : 0) +
           options_bytes(manifest) + members_bytes(manifest);
}

void manifest_write(const struct manifest *manifest, uint8_t *object)
{
    const struct manifest_head *head = &manifest->head;
    uint8_t *at = object + sizeof(struct manifest_envelope);
    memcpy(at, head, sizeof *head);
    memcpy(at + sizeof *head, manifest->images, images_bytes(head));
    memcpy(at + sizeof *head + images_bytes(head), manifest->spans, spans_bytes(head));
    at += sizeof *head + images_bytes(head) + spans_bytes(head);
    write_shares(manifest, at);
    write_cluster(manifest, at + shares_bytes(manifest));
    at = object + manifest_bytes(manifest) - members_bytes(manifest);
    write_special(at - options_bytes(manifest), PART_OPTIONS, &manifest->options, options_bytes(manifest));
    write_special(at, PART_MEMBERS, &manifest->members, members_bytes(manifest));
}

bool manifest_read(struct slice *body, struct manifest *manifest)
{
    struct manifest_head head;
    if (!take(body, &head, sizeof head) || head.image_count >= MANIFEST_IMAGES_MAX ||
        head.span_count > MANIFEST_SPANS_MAX || (head.packs && !head.span_count) ||
        body->len < images_bytes(&head) + spans_bytes(&head))
        return false;
    struct slice tables = *body, shares, cluster, options, members;
    take(body, NULL, images_bytes(&head) + spans_bytes(&head));
    if (take_special(body, PART_SHARES, &shares) && shares.len != SHARES_BYTES) return false;
    if (!take_cluster(body, &cluster)) return false;
    if (take_special(body, PART_OPTIONS, &options) && options.len != sizeof manifest->options) return false;
    if (take_special(body, PART_MEMBERS, &members) && members.len != sizeof manifest->members) return false;
    if (!manifest) return true;
    manifest->head = head;
    take(&tables, manifest->images, images_bytes(&head));
    take(&tables, manifest->spans, spans_bytes(&head));
    manifest_forget_cluster(manifest);
    manifest->share = (struct manifest_share){0};
    manifest->options = (struct manifest_options){};
    take(&options, &manifest->options, sizeof manifest->options);
    take(&members, &manifest->members, sizeof manifest->members);
    take(&shares, &manifest->generation, sizeof manifest->generation);
    take(&shares, &manifest->share, sizeof manifest->share);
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
    to->generation = from->generation;
    to->share = from->share;
    to->options = from->options;
    to->members = from->members;
    coverage_copy(&to->coverage, &from->coverage);
}

void manifest_forget_cluster(struct manifest *manifest)
{
    manifest->cluster = (struct manifest_cluster){0};
    manifest->generation = (struct manifest_generation){0};
    manifest->members = (struct manifest_members){};
    manifest->coverage.count = 0;
}

bool manifest_is_generation_complete(const struct manifest *manifest)
{
    const uint64_t id = manifest->generation.id;
    return id && manifest_image_generation(manifest_last_image(manifest)) == id;
}

void manifest_complete_generation(struct manifest *manifest, int64_t from_ms)
{
    struct manifest_head *head = &manifest->head;
    CHECK(manifest->generation.id && head->image_count < MANIFEST_IMAGES_MAX);
    manifest_next_chain(manifest);
    manifest->images[head->image_count++] =
        (struct manifest_image){.source = {.term = manifest->generation.id},
                                .chain = head->chain,
                                .pack = head->packs,
                                .log_bytes = head->log_bytes,
                                .log_packed = head->log_packed,
                                .from_ms = from_ms};
    manifest_retain(manifest, MANIFEST_IMAGES_MAX - 1);
    manifest->cluster.timeline = manifest->cluster.writer_timeline;
    manifest->options.acted = manifest->options.pending;
    manifest->cluster.has_coverage = 0;
    manifest->coverage.count = 0;
}

bool manifest_needs_generation(const struct manifest *manifest, uint64_t generation)
{
    for (unsigned i = 0; i < manifest->head.image_count; i++)
        if (manifest_image_generation(&manifest->images[i]) == generation) return true;
    return generation == manifest->generation.id;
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
