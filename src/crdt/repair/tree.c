/* See tree.h. */
#include "crdt/repair/tree.h"

#include <stdlib.h>

#include "base/mutant.h"

#define LEAF_KEYS_MAX 64U

static size_t version_bytes(unsigned depth)
{
    return sizeof(struct tree_version) + (((size_t)1 << depth) + 1) * sizeof(uint64_t);
}

void tree_release(struct tree_version *version)
{
    if (version && --version->references == 0) free(version);
}

/* ---- writes ---- */

static void note_change(void *context, uint8_t db, struct slice name, const struct cell_name *cell)
{
    struct repair_tree *tree = context;
    struct repair_key key = {db, name};
    for (struct dirty_set *set = tree->dirty_sets; set; set = set->next) dirty_add(set, key, cell);
    if (MUTANT(tree_keeps_stale_digests)) return;
    if (tree->is_all_stale) return;
    if (name.ptr) ranges_add(&tree->stale, repair_key_range(key, tree->stale.depth));
    tree->is_all_stale = !name.ptr || ranges_is_full(&tree->stale);
}

void tree_watch(struct repair_tree *tree, struct dirty_set *set, bool takes_cells)
{
    *set = (struct dirty_set){
        .limit_bytes = tree->dirty_bytes, .takes_cells = takes_cells, .next = tree->dirty_sets};
    tree->dirty_sets = set;
    if (takes_cells) crdt_follow_cells(tree->crdt, true);
}

void tree_unwatch(struct repair_tree *tree, struct dirty_set *set)
{
    struct dirty_set **link = &tree->dirty_sets;
    while (*link && *link != set) link = &(*link)->next;
    if (*link && set->takes_cells) crdt_follow_cells(tree->crdt, false);
    if (*link) *link = set->next;
    dirty_free(set);
}

/* ---- passes ---- */

unsigned tree_fitting_depth(const struct repair_tree *tree)
{
    uint64_t keys = partition_count_hint(tree->partition, false) + crdt_side_entries(tree->crdt);
    unsigned depth = 0;
    while (depth < RANGE_DEPTH_MAX && keys > (uint64_t)LEAF_KEYS_MAX << depth) depth++;
    return depth;
}

static void drop_pass(struct repair_tree *tree)
{
    tree_release(tree->next);
    tree->next = NULL;
    tree->cursor = (struct key_cursor){0};
    ranges_free(&tree->scanned);
    key_scan_free(&tree->scan);
}

static bool begin_pass(struct repair_tree *tree)
{
    unsigned depth = tree_fitting_depth(tree);
    /* A new depth costs all digests, so a tree shrinks late. */
    if (tree->current && tree->current->depth == depth + 1) depth++;
    bool keeps_leaves = !tree->is_all_stale && tree->current && tree->current->depth == depth;
    if (keeps_leaves) {
        tree->scanned = tree->stale;
        tree->stale = (struct ranges){0};
    }
    tree->next = calloc(1, version_bytes(depth));
    if (!tree->next) return false;
    tree->next->references = 1;
    tree->next->depth = depth;
    if (!ranges_reset(&tree->stale, depth)) return false;
    tree->is_all_stale = false;
    tree->passes_begun++;
    key_scan_begin(&tree->scan, tree->crdt, tree->partition, keeps_leaves ? &tree->scanned : NULL,
                   bitmap_all());
    return true;
}

static void end_pass(struct repair_tree *tree)
{
    struct tree_version *next = tree->next;
    for (uint32_t leaf = 0; leaf < 1U << next->depth; leaf++) {
        if (tree->scanned.bits && !ranges_has(&tree->scanned, leaf))
            next->sums[leaf + 1] = tree_digest(tree->current, next->depth, leaf);
        next->sums[leaf + 1] += next->sums[leaf];
    }
    tree->next = tree->current;
    tree->current = next;
    drop_pass(tree);
}

static bool continue_pass(struct repair_tree *tree, unsigned *work)
{
    struct repair_key *key = &tree->key;
    enum key_scan_result result = KEY_SCAN_FOUND;
    while (tree->cursor.stage != KEY_AT_START ||
           (result = key_scan_next(&tree->scan, work, key)) == KEY_SCAN_FOUND) {
        uint64_t *sum = &tree->next->sums[repair_key_range(*key, tree->next->depth) + 1];
        if (crdt_digest_some(tree->crdt, key->db, key->name, &tree->cursor, work, 0, sum)) break;
        tree->cursor = (struct key_cursor){0};
    }
    if (result == KEY_SCAN_END) end_pass(tree);
    return result != KEY_SCAN_NO_MEMORY;
}

static bool is_fresh(const struct repair_tree *tree, uint64_t ticket)
{
    if (!tree->current) return false;
    if (tree->next) return tree->passes_begun - 1 > ticket;
    return tree->passes_begun > ticket || (!tree->is_all_stale && tree->stale.count == 0);
}

bool tree_refresh(struct repair_tree *tree, uint64_t ticket, unsigned work, struct tree_version **version)
{
    CHECK(!*version && !tree->is_joining);
    while (!is_fresh(tree, ticket)) {
        if (work == 0) return true;
        if (tree->next ? continue_pass(tree, &work) : begin_pass(tree)) continue;
        drop_pass(tree);
        tree_release(tree->current);
        tree->current = NULL;
        tree->is_all_stale = true;
        return false;
    }
    *version = tree->current;
    tree->current->references++;
    return true;
}

/* ---- the tree ---- */

struct repair_tree *repair_tree_create(struct crdt *crdt, struct partition *partition, size_t dirty_bytes)
{
    CHECK(dirty_bytes > 0 && dirty_bytes < UINT32_MAX);
    struct repair_tree *tree = malloc(sizeof *tree);
    if (!tree) return NULL;
    *tree = (struct repair_tree){
        .crdt = crdt, .partition = partition, .is_all_stale = true, .dirty_bytes = dirty_bytes};
    crdt_watch(crdt, note_change, tree);
    return tree;
}

void repair_tree_destroy(struct repair_tree *tree)
{
    if (!tree) return;
    CHECK(!tree->dirty_sets && !tree->has_receiver);
    crdt_watch(tree->crdt, NULL, NULL);
    drop_pass(tree);
    tree_release(tree->current);
    ranges_free(&tree->stale);
    free(tree);
}

size_t repair_tree_bytes(const struct repair_tree *tree)
{
    size_t bytes = sizeof *tree + ranges_bytes(tree->stale.depth);
    if (tree->current) bytes += version_bytes(tree->current->depth);
    if (tree->next) bytes += version_bytes(tree->next->depth) + ranges_bytes(tree->scanned.depth);
    return bytes;
}
