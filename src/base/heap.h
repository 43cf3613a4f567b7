/* heap: a pairing heap (Fredman, Sedgewick, Sleator, Tarjan: "The pairing heap", 1986) of nodes that stand in
 * their owners' structs: the least key first, no memory of its own, so nothing here can fail.
 *
 * Cost: push O(1), remove O(log n) amortised. Equal keys come in any order, but always in the same one.
 * Threading: none of its own. Tests: test/unit/base/heap_test.c. */
#ifndef WEFT_BASE_HEAP_H
#define WEFT_BASE_HEAP_H

#include <stdint.h>
#include <stddef.h>

struct heap_node {
    struct heap_node *child, *next, *previous; /* previous: the parent, for a first child */
    int64_t key;
};

/* The heap is a pointer to its least node; NULL: empty. */
static inline struct heap_node *heap_meld(struct heap_node *a, struct heap_node *b)
{
    if (!a || !b) return a ? a : b;
    if (b->key < a->key) {
        struct heap_node *swap = a;
        a = b;
        b = swap;
    }
    b->next = a->child;
    b->previous = a;
    if (a->child) a->child->previous = b;
    a->child = b;
    return a;
}

static inline void heap_push(struct heap_node **heap, struct heap_node *node, int64_t key)
{
    *node = (struct heap_node){.key = key};
    *heap = heap_meld(*heap, node);
}

/* The children become one heap: in pairs from the first on, then all pairs from the last on. */
static inline struct heap_node *heap_join(struct heap_node *first)
{
    struct heap_node *pairs = NULL, *all = NULL;
    while (first) {
        struct heap_node *a = first, *b = a->next;
        first = b ? b->next : NULL;
        a->next = a->previous = NULL;
        if (b) b->next = b->previous = NULL;
        a = heap_meld(a, b);
        a->next = pairs;
        pairs = a;
    }
    while (pairs) {
        struct heap_node *next = pairs->next;
        pairs->next = NULL;
        all = heap_meld(all, pairs);
        pairs = next;
    }
    return all;
}

/* `node` is in the heap. */
static inline void heap_remove(struct heap_node **heap, struct heap_node *node)
{
    struct heap_node *rest = heap_join(node->child);
    if (node == *heap) {
        *heap = rest;
        return;
    }
    if (node->previous->child == node)
        node->previous->child = node->next;
    else
        node->previous->next = node->next;
    if (node->next) node->next->previous = node->previous;
    *heap = heap_meld(*heap, rest);
}

#endif
