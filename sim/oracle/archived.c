/* See archived.h. */
#include "sim/oracle/archived.h"
#include "sim/run/run.h"

#include <inttypes.h>
#include <stdlib.h>

#include "base/chain.h"
#include "base/hash.h"
#include "base/mark.h"
#include "sim/s3/server.h"

#define MANIFESTS_SPARED 8 /* the newest ones stay, whatever is in them */
#define FAIL(a, ...)     run_fail((a)->run, ORACLE_ARCHIVE, NULL, __VA_ARGS__)

/* Each name that there has been. */
struct known {
    struct chain_node node;
    char name[BUCKET_NAME_MAX];
    uint64_t bytes_hash;
    uint32_t life; /* a manifest: of who has written the one in the lineage */
    bool exists;
    uint64_t named_by; /* the last manifest that did; 0: none */
    int64_t put_us;
    int64_t newest_us; /* a manifest: when it became that */
};

struct archived {
    struct run *run;
    const struct object_store *store;
    struct chain known;
    struct manifest newest, next;
};

struct archived *archived_create(struct run *run, const struct object_store *store)
{
    struct archived *a = calloc(1, sizeof *a);
    CHECK(a);
    a->run = run;
    a->store = store;
    return a;
}

void archived_free(struct archived *a)
{
    for (struct chain_node *node = chain_walk(&a->known, NULL), *next; node; node = next) {
        next = chain_walk(&a->known, node);
        chain_remove(&a->known, node);
        free(node);
    }
    free(a);
}

const struct manifest *archived_newest(const struct archived *a)
{
    return &a->newest;
}

static struct known *known_as(struct archived *a, const char *name)
{
    uint64_t hash = hash_bytes(name, strlen(name), 0);
    for (struct chain_node *node = chain_find(&a->known, hash); node; node = chain_find_next(node))
        if (strcmp(((struct known *)node)->name, name) == 0) return (struct known *)node;
    struct known *known = calloc(1, sizeof *known);
    CHECK(known && chain_reserve(&a->known) && strlen(name) < sizeof known->name);
    known->node.hash = hash;
    strcpy(known->name, name);
    chain_add(&a->known, &known->node);
    return known;
}

/* ---- manifests ---- */

static void is_named(struct archived *a, const char *name, uint64_t number)
{
    struct known *known = known_as(a, name);
    if (!known->exists) FAIL(a, "manifest %" PRIu64 " names %s, which is not in the bucket", number, name);
    known->named_by = number;
}

static int64_t newest_us(struct archived *a, uint64_t number)
{
    char name[BUCKET_NAME_MAX];
    manifest_name(number, name);
    return known_as(a, name)->newest_us;
}

/* Of one that the newest manifest does not name: since when none does; 0: none ever has. */
static int64_t unnamed_us(struct archived *a, const struct known *known)
{
    return known->named_by ? newest_us(a, known->named_by + 1) : 0;
}

static void name_all(struct archived *a, const struct manifest *m)
{
    char name[BUCKET_NAME_MAX];
    for (uint64_t number = m->head.recent; number && number <= m->number; number++) {
        manifest_name(number, name);
        is_named(a, name, m->number);
    }
    for (uint64_t index = manifest_first_pack(m); index < m->head.packs; index++) {
        manifest_pack_name(m, index, name);
        is_named(a, name, m->number);
    }
    for (const struct manifest_image *image = m->images; image < m->images + m->head.image_count; image++)
        for (uint32_t index = 0; index < image->objects; index++) {
            manifest_data_name(&image->source, index, name);
            is_named(a, name, m->number);
        }
}

static void check_successor(struct archived *a, const struct manifest *was, const struct manifest *is)
{
    const struct manifest_head *before = &was->head, *head = &is->head;
    if (is->number != was->number + 1)
        FAIL(a, "manifest %" PRIu64 " follows %" PRIu64, is->number, was->number);
    if (before->image_count && !head->image_count) FAIL(a, "manifest %" PRIu64 " has no image any more", is->number);
    if (head->term != is->number) {
        if (head->term != before->term || head->life != before->life)
            FAIL(a, "two lineages: manifest %" PRIu64 " is of term %" PRIu64 ", the one before it of term %" PRIu64,
                 is->number, head->term, before->term);
        return;
    }
    if (was->number) MARK("archive.claimed_again");
    if (was->number && (head->chain != before->chain || head->packs != before->packs || head->recent != before->recent ||
                        head->end.number != before->end.number || head->image_count != before->image_count ||
                        memcmp(is->images, was->images, head->image_count * sizeof *is->images) != 0))
        FAIL(a, "manifest %" PRIu64 " claims the archive, and names other things than the one before it", is->number);
}

static void manifest_was_put(struct archived *a, struct known *known, uint64_t number, struct slice body, bool is_same)
{
    if (number <= a->newest.number) {
        if (!is_same) MARK("archive.old_number_taken");
        if (!is_same && number >= a->newest.head.recent)
            FAIL(a, "manifest %" PRIu64 " has been replaced, and %" PRIu64 " names it", number, a->newest.number);
        return;
    }
    if (!manifest_read(&body, &a->next)) {
        FAIL(a, "%s is no manifest", known->name);
        return;
    }
    a->next.number = number;
    known->life = a->next.head.life;
    check_successor(a, &a->newest, &a->next);
    if (a->newest.head.image_count && a->newest.images[0].source.serial != a->next.images[0].source.serial)
        MARK("archive.image_dropped");
    known->newest_us = run_now_us(a->run);
    manifest_copy(&a->newest, &a->next);
    name_all(a, &a->newest);
}

void archived_check_belief(struct archived *a, const struct manifest *stored)
{
    char name[BUCKET_NAME_MAX];
    manifest_name(stored->number, name);
    if (stored->number > a->newest.number || known_as(a, name)->life != stored->head.life)
        FAIL(a, "the writer of term %" PRIu64 " takes manifest %" PRIu64 " for its own, which it is not",
             stored->head.term, stored->number);
}

/* ---- objects ---- */

static void was_deleted(struct archived *a, struct known *known)
{
    int64_t unused_us = run_now_us(a->run) - unnamed_us(a, known);
    known->exists = false;
    if (!known->named_by) MARK("archive.orphan_deleted");
    if (known->named_by && known->named_by == a->newest.number)
        FAIL(a, "%s is deleted, and the newest manifest names it", known->name);
    else if (known->named_by && unused_us < a->run->plan.archive.grace_ms * 1000)
        FAIL(a, "%s is deleted %" PRId64 " ms after it was of use", known->name, unused_us / 1000);
}

void archived_changed(struct archived *a, const char *key)
{
    a->run->result.counts.checked[ORACLE_ARCHIVE]++;
    struct slice body;
    size_t len;
    const uint8_t *bytes = object_store_peek(a->store, key, &len);
    if (strncmp(key, ARCHIVED_PREFIX, strlen(ARCHIVED_PREFIX)) != 0) {
        FAIL(a, "%s is not the archive's", key);
        return;
    }
    struct known *known = known_as(a, key + strlen(ARCHIVED_PREFIX));
    if (!bytes) {
        if (known->exists) was_deleted(a, known);
        return;
    }
    uint64_t hash = hash_bytes(bytes, len, 0), number = manifest_read_name(known->name);
    bool is_same = known->put_us && known->bytes_hash == hash;
    if (known->put_us && !is_same && (known->exists || !number)) FAIL(a, "%s has got other bytes", known->name);
    if (known->put_us && !known->exists) MARK("archive.object_returned");
    if (!known->exists) known->put_us = run_now_us(a->run);
    known->exists = true;
    known->bytes_hash = hash;
    if (manifest_unseal(known->name, bytes, len, &body) != MANIFEST_SOUND)
        FAIL(a, "%s is put with a wrong checksum", known->name);
    else if (number)
        manifest_was_put(a, known, number, body, is_same);
}

bool archived_has_orphan(struct archived *a, int64_t since_us, char *what, size_t size)
{
    for (struct chain_node *node = chain_walk(&a->known, NULL); node; node = chain_walk(&a->known, node)) {
        const struct known *known = (const struct known *)node;
        uint64_t number = manifest_read_name(known->name);
        if (!known->exists || known->named_by == a->newest.number || known->put_us > since_us) continue;
        if (unnamed_us(a, known) > since_us) continue;
        if (number && (number + MANIFESTS_SPARED > a->newest.number || newest_us(a, number + MANIFESTS_SPARED) > since_us))
            continue;
        snprintf(what, size, "%s is of no use, and still there", known->name);
        return true;
    }
    return false;
}
