/* manifest: what the objects of an archive are called, and what is in them.
 *
 *   manifest/NUMBER                 | envelope | head | images | spans | parts: the log's last interval |
 *   data/TERM-LIFE-SERIAL-INDEX     | envelope | parts |      serial 0: a *pack* of the log; else of an image
 *
 * A *part* is a piece of one of the log's files, as it lies on the disk, compressed. The newest manifest
 * names all that belongs to the archive. Its log is, in this order, the packs from the oldest image's on, and
 * the parts in the manifests from `recent` on; these are merged into the next pack now and then. Packs have
 * one index over all writers; a *span* says who has written those from some index on.
 *
 * A *chain* is a log without a hole. An image is of use with its own chain only.
 *
 * A cluster's manifests have one more part before the others: struct manifest_cluster and the coverage's
 * entries, not compressed. Its chain is 0, so release 0.1.0 passes over it. So do releases before 0.6.0 with
 * the next two: number 2 is struct manifest_options, and number 3 struct manifest_members.
 *
 * A cluster with a replication factor has no node with all the data. Each member then writes a *share*, which
 * is an archive of its own under a prefix, and the shares of one *generation* belong together:
 *
 *   members/GENERATION-NODE         | envelope |              that share may exist
 *   shares/GENERATION-NODE/...      manifests and data objects, as above
 *
 * The manifests outside of shares are the *root's*. They name the generation that is being written. Once
 * each member's share has a snapshot it is *complete*, and stands among the root's images as one without
 * objects. Manifests that refer to shares have version 2, and one more part of chain 0, with the number 1.
 *
 * A *term* is the number of the manifest by which a process has become the writer.
 *
 * All integers little endian; times are milliseconds of the writer's wall clock. Pure.
 * Tests: test/unit/persist/archive_test.c. */
#ifndef WEFT_PERSIST_ARCHIVE_MANIFEST_H
#define WEFT_PERSIST_ARCHIVE_MANIFEST_H

#include "persist/archive/coverage.h"
#include "persist/archive/walk.h"
#include "base/bitmap.h"
#include "base/slice.h"
#include "bucket/bucket.h"

#define MANIFEST_FOLDER        "manifest/"
#define MANIFEST_DATA_FOLDER   "data/"
#define MANIFEST_MARKER_FOLDER "members/"
#define MANIFEST_PREFIX_MAX    40
#define MANIFEST_IMAGES_MAX    1024
#define MANIFEST_SPANS_MAX     1024
#define MANIFEST_PART_MAX      (1u << 20)   /* bytes, before it is compressed */
#define MANIFEST_OBJECT_MAX    (128u << 20) /* twice the largest archive-object-size */

/* ---- any object ---- */

/* The same in all versions. */
struct manifest_envelope {
    uint32_t magic, crc; /* CRC32C of the object's name, and of all behind this field */
    uint32_t version, bytes;
};
enum manifest_version { MANIFEST_VERSION_PLAIN = 1, MANIFEST_VERSION_SHARES };
/* Fills in the envelope that `object` begins with. */
void manifest_seal(const char *name, enum manifest_version version, uint8_t *object, size_t len);
enum manifest_seal { MANIFEST_SOUND, MANIFEST_DAMAGED, MANIFEST_TOO_NEW };
/* `body`: what is behind the envelope. */
enum manifest_seal manifest_unseal(const char *name, const uint8_t *object, size_t len, struct slice *body);

struct manifest_part {
    uint64_t chain;
    uint64_t number, before; /* of the file's name */
    uint32_t run, is_image;
    uint64_t at;            /* in the file */
    uint32_t bytes, packed; /* of it; of the zstd frame that follows */
};
/* Takes the first part off `parts`. False: that is none. */
bool manifest_next_part(struct slice *parts, struct manifest_part *part, struct slice *packed);

/* ---- names ---- */

struct manifest_source {
    uint64_t term;
    uint32_t life;   /* by chance, for each process */
    uint32_t serial; /* 0: its packs; else one of its images */
};
void manifest_name(uint64_t number, char name[BUCKET_NAME_MAX]);
void manifest_data_name(const struct manifest_source *source, uint64_t index, char name[BUCKET_NAME_MAX]);
uint64_t manifest_read_name(const char *name); /* 0: it is none */
bool manifest_read_data_name(const char *name, struct manifest_source *source, uint64_t *index);

struct share_id {
    uint64_t generation; /* the number of the root's manifest that has opened it; 0: the root itself */
    unsigned node;
};
void manifest_prefix(struct share_id share, char prefix[MANIFEST_PREFIX_MAX]);
void manifest_marker_name(struct share_id share, char name[BUCKET_NAME_MAX]);
bool manifest_read_marker_name(const char *name, struct share_id *share);

/* ---- a manifest ---- */

struct manifest_image {
    struct manifest_source source;
    uint64_t chain, number; /* number: of the segment that it begins with */
    uint32_t run, objects;
    uint64_t bytes, packed;
    uint64_t pack;                  /* that segment begins in this pack, or later; */
    uint64_t log_bytes, log_packed; /* the head's, at that pack */
    uint64_t needs;                 /* with the log up to this block it is a state in which the node was, */
    int64_t from_ms;                /* not after this time */
    uint64_t last;                  /* the block with which its chain has ended, */
    int64_t until_ms;               /* and when; 0: it goes on */
};

struct manifest_span {
    struct manifest_source source;
    uint64_t first;
};

enum manifest_flag {
    MANIFEST_RELEASED = 1, /* the writer has ended: the next one need not wait */
    MANIFEST_CUT_OFF = 2   /* archive_standing.is_cut_off: other members need not leave it the lease */
};

struct manifest_head {
    uint64_t ticket, reached; /* the writer's (ticket.h); the highest block of its log that it has shipped */
    uint64_t term;
    uint32_t life, lineage; /* lineage: of the writer's cluster; 0: it is alone */
    int64_t time_ms, changed_ms;
    uint64_t chain;
    struct walk_point end;          /* of that chain; nowhere: it has not begun */
    uint64_t packs, recent;         /* the next pack's index; the first manifest whose parts are in none */
    uint64_t log_bytes, log_packed; /* of all parts of the log that there have been */
    uint16_t image_count, span_count;
    uint16_t flags, lease_s; /* the writer's archive-lease, rounded down; 0 before release 0.6.0 */
};

/* All zeros if the writer is a standalone node, or runs 0.1.0. */
struct manifest_cluster {
    uint64_t timeline;        /* of the newest state that can be restored */
    uint64_t writer_timeline; /* differs from that until the writer's first snapshot is there */
    uint64_t has_coverage;    /* 0 or 1 */
};

/* Of the root; all zeros while one node archives everything. Sets of nodes have a bit for each ID. */
struct manifest_generation {
    uint64_t id;      /* of the one that members write */
    uint64_t members; /* it is complete when these have shares with snapshots */
    /* If it began with a restore: */
    uint64_t source;       /* the generation that is restored, */
    int64_t restore_ms;    /* to this time; 0: to its newest state */
    uint64_t restorers;    /* the nodes that divide it among them */
    uint64_t is_gathering; /* 1: more restorers may still add themselves */
};

/* Of a share. */
struct manifest_share {
    struct bitmap256 held; /* the partitions of which its newest state may have data */
    int64_t born_ms;       /* the time of its first snapshot; 0: there is none */
};

/* A use of `import` or `restore-at` (wal/one_start.h), as checksums of its value and of the files that it
 * names. All zeros: there is none. */
struct manifest_option {
    uint64_t value, files;
};

/* The archive outlives data directories, so it too records the option that has replaced the data. */
struct manifest_options {
    struct manifest_option acted;   /* the last one from which the newest state descends */
    struct manifest_option pending; /* the same for the writer's data, which may not be that state yet */
};

/* The writer's member table, with a bit for each node ID. All zeros: it is alone, or runs 0.5.0 or older. */
struct manifest_members {
    uint64_t present, forgotten;
};

struct manifest {
    uint64_t number; /* 0: there is none */
    struct manifest_head head;
    struct manifest_image images[MANIFEST_IMAGES_MAX]; /* the oldest first */
    struct manifest_span spans[MANIFEST_SPANS_MAX];
    struct manifest_cluster cluster;
    struct manifest_generation generation;
    struct manifest_share share;
    struct manifest_options options;
    struct manifest_members members;
    struct coverage coverage; /* no less than the newest state that can be restored */
};

enum manifest_version manifest_version(const struct manifest *manifest);
/* Of the envelope and all that stands before the parts. */
size_t manifest_bytes(const struct manifest *manifest);
void manifest_write(const struct manifest *manifest, uint8_t *object);
/* Takes it off an object's body, which leaves the parts. False: it is none, and `manifest` is unchanged.
 * `manifest` NULL: it is only passed over. */
bool manifest_read(struct slice *body, struct manifest *manifest);
void manifest_copy(struct manifest *to, const struct manifest *from);
void manifest_forget_cluster(struct manifest *manifest);

/* NULL: there is none. */
static inline const struct manifest_image *manifest_last_image(const struct manifest *manifest)
{
    return manifest->head.image_count ? &manifest->images[manifest->head.image_count - 1] : NULL;
}
/* The generation that an image stands for; 0: it is a snapshot. `image` may be NULL. A generation has two
 * sets of node IDs: in `needs` the members whose shares must be there, and in `number` the nodes that have
 * left. */
static inline uint64_t manifest_image_generation(const struct manifest_image *image)
{
    return image && !image->objects ? image->source.term : 0;
}
/* Members write a generation, and it is the archive's newest state. */
bool manifest_is_generation_complete(const struct manifest *manifest);
/* The generation that members write becomes the newest state, which can be restored from that time on. */
void manifest_complete_generation(struct manifest *manifest, int64_t from_ms);
bool manifest_needs_generation(const struct manifest *manifest, uint64_t generation);
/* The newest chain has an image: the archive restores the log's end. */
bool manifest_is_based(const struct manifest *manifest);
uint64_t manifest_first_pack(const struct manifest *manifest);
/* `index`: from the first pack on, and before head.packs. */
void manifest_pack_name(const struct manifest *manifest, uint64_t index, char name[BUCKET_NAME_MAX]);
bool manifest_refers_to(const struct manifest *manifest, const struct manifest_source *source,
                        uint64_t index);
/* False: there is no room for another span. */
bool manifest_add_pack(struct manifest *manifest, const struct manifest_source *source);
/* The newest chain ends, and the next one has not begun. */
void manifest_next_chain(struct manifest *manifest);
/* Drops old images, and the log before the oldest one that stays: at most `most` do, and fewer when spans run
 * short. The newest one always stays. */
void manifest_retain(struct manifest *manifest, unsigned most);

#endif
