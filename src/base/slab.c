/* The slab: size-class spans and page runs in one reserved stretch of address space.
 *
 *   base                                                               top      limit
 *   | page 0: state, first page table entries, objects | span | run | free | ..... | page table |
 *
 * Pages are 4 KiB. A *span* is 1..16 pages cut into slots of one size class; a *large run* is one
 * allocation of whole pages; *mixed pages*, page 0 or 16 together, hold objects of all classes behind a
 * bitmap. A class stays there until it has MIXED_OBJECTS, since a partition is small and would otherwise pay
 * for a half-empty span in each of up to 223 classes. Spans are faster. Each page has a
 * 16-byte entry in the page table: the first page of a span is its descriptor, the others point back to
 * it. The table starts inside page 0 and moves to the end of the reservation when the slab outgrows it:
 * an empty slab touches exactly one page.
 *
 * Invariants
 *  1. Handle 0 is inside page 0's header and is never given out.
 *  2. Classes: exact to 8 bytes up to 1 KiB, 64-byte steps to 4 KiB, 256-byte steps to 16 KiB (at most 6 %
 *     above the wish), page runs beyond. Slots start at page boundaries, so sizes that are multiples of 64
 *     are 64-byte aligned.
 *  3. A span with a free slot is in its class's circular list (`listed`); allocation takes from the head
 *     until it is full; a full span that gets a free slot joins at the tail, so sparse spans drain. live == 0
 *     gives it back.
 *  4. Free runs are coalesced: no two are neighbours. Only the first and last entry of a free run are valid,
 *     but for `dirty`, valid for every page below top that is not inside a large run (there it is 0).
 *     Pages go back to the system in their own time (slab_memory.decommit): till then their run is *gone*, in
 *     the queue `gone` and in no bin. Of its entries only the first is valid; the last says KIND_GONE.
 *  5. held_bytes = pages of large runs + dirty pages. A page turns dirty when a slot first reaches into it,
 *     so the unused tail of a fresh span costs nothing. Dirty free pages stay for reuse up to 1/64 of what
 *     is held (16..1024 pages) or as one run of up to 4 MiB. Beyond that a run is decommitted once it has
 *     CLEAN_BATCH of them: a system call, and an interrupt of the other CPUs, for every single page would
 *     cost far more than the free that caused it. At 1/4 of what is held (1024 pages) the longest run goes.
 *     A tight slab has no least number, gives a freed span back at once, and keeps 1/16 at most.
 *     What nobody reuses goes with slab_decay. A hoarding slab (slab_hoard) keeps up to HOARD_MAX.
 *  6. While a compaction is under way, spans and mixed pages that it empties are marked LEAVING and stand in
 *     the list `leaving`, in no other: nothing new is put there.
 *     The free stretches of all other mixed pages are joined, and are in `holes`.
 *  7. The first entry of a large run counts its pins, and has RETIRED once the run was freed with pins. Who
 *     removes the last pin of a retired run pushes it on the stack `unpinned`. Other threads touch nothing
 *     else, and the page table has left page 0 before the first pin.
 *  8. While huge pages are advised, the kernel can make any page resident again that is below top or shares
 *     a huge page with it. So all of these are counted (slab_unused_hint, slab_huge_overhead_hint), and top
 *     does not retreat. When the advice ends, the free ones among them turn dirty and go back once more.
 *
 * Compaction. What is left in sparse spans and mixed pages moves to a dense span of its class or, while the
 * class has few objects there, to other mixed pages.
 *
 * Cost: alloc and free of a small object ~5 ns when its span's entry is cached; a new span or run ~100 ns;
 * the search for a run looks at two bitmap words and at most RUN_TRIES entries. Page table: 0.4 % of what is
 * held, not counted in it. Threading: see slab.h. Tests: test/unit/base/slab_test.c.
 */
#include "base/slab.h"
#include "base/check.h"
#include "base/holes.h"
#include "base/prefetch.h"

#include <string.h>

#if __has_feature(address_sanitizer)
#include <sanitizer/asan_interface.h>
#define POISON(p, len)   ASAN_POISON_MEMORY_REGION(p, len)
#define UNPOISON(p, len) ASAN_UNPOISON_MEMORY_REGION(p, len)
#else
#define POISON(p, len)   ((void)0)
#define UNPOISON(p, len) ((void)0)
#endif

#define PAGE_BYTES    SLAB_PAGE_BYTES
#define PAGE_UNITS    512u /* handles count units of 8 bytes */
#define MB_PAGES 256u
#define PAGES_MAX     (1u << 23)
#define SPAN_PAGES    16u /* longest span */
#define SMALL_CLASS   128u
#define MID_CLASS     176u /* up to 4 KiB */
#define CLASSES       224u /* up to SPAN_MAX; class 0 is unused */
#define SPAN_MAX      SLAB_RUN_ABOVE
#define BINS          104u
#define RUN_TRIES     8u
#define EARLY_PAGES   32u    /* page table entries inside page 0 */
#define MIXED_OBJECTS 64u    /* of a class, in mixed pages, */
#define MIXED_UNITS   60000u /* ... and their units */
#define LEAVING       0x80u  /* in the `extent` of a head */
#define DIRTY_MIN     16u    /* free pages kept committed: at least, at most */
#define DIRTY_MAX     1024u
#define DIRTY_MANY    0x3fffu /* a free run with so many or more of them counts them anew */
#define CLEAN_BATCH   64u /* dirty pages of a run for which a system call is made while objects are freed */
#define HOARD_MAX     8192u
#define DIRTY_FEW     4u              /* with so few kept, one more run may stay whatever its size */
#define DECAY_VISITS  64u             /* free runs that slab_decay looks at */
#define TABLE_ENTRIES 256u            /* of the page table in one of its pages */
#define MOVED_MAX     65536u          /* larger runs stay where they are */
#define LOOSE_MIN     3u              /* pages: for less no compaction begins */
#define OVERDRAFT     8192u           /* pages beyond a small limit, for what slab_reserve promised */
#define CLASS_SLACK   (17u * CLASSES) /* pages: in each class a span that is not full, and a mixed page */
#define HUGE_ON       4096u           /* pages taken at which huge pages are advised, until half are left */
#define HUGE_SPARSE   16u             /* beyond 1/16 of what is held, gaps are not worth huge pages */
#define HUGE_BYTES (2u << 20)
/* More than is needed: reservations are neighbours. If they were a multiple of a large power of two apart,
 * the same pages of all slabs would share few places in TLBs, and their page tables few in caches. */
#define STAGGER  (33u * HUGE_BYTES + 37u * PAGE_BYTES)
#define NO_SLOT  0xffffu
#define RETIRED  (1u << 31) /* in `pins` */
#define PINS_MAX (1u << 28) /* leaves room for slab_pin_again */

/* 1..223: head of a span of that class. Entries that have gone back themselves read as KIND_GONE. */
enum { KIND_GONE = 0, KIND_FREE = 249, KIND_LARGE, KIND_MIXED, KIND_INNER };

struct page {
    union {
        struct {
            uint32_t next, prev; /* circular: spans of a class with room, free runs of a bin, mixed pages.
                                    Gone run: the next one (0: none), and its ticket */
        };
        struct {
            uint32_t pins, next_unpinned; /* large run: invariant 7 */
        };
    };
    union {
        struct {
            uint16_t free; /* span: first free slot in units from its start, or NO_SLOT */
            uint16_t live; /* span: slots in use. Mixed: units in use */
        };
        uint32_t run_pages; /* free run (first and last page), large or gone run (first page) */
    };
    uint16_t bump : 14;  /* span: units ever handed out, mixed: up to which. Free run: its dirty pages,
                            at most DIRTY_MANY. Gone run: 1 if it comes back dirty (invariant 8) */
    uint16_t dirty : 1;  /* this page is committed: invariant 5 */
    uint16_t listed : 1; /* span: in its list. Gone run: the page table's entries went, not the pages */
    uint8_t kind;
    uint8_t extent; /* span, mixed: its pages. Inner page: distance to the head */
};
_Static_assert(sizeof(struct page) == 16, "page table entry");

struct slab_state {
    uint64_t mixed_map[8]; /* page 0 is a mixed page: its bitmap stands first, as in every mixed page */
    struct page *pages;
    uint32_t top;         /* pages at and above were never used */
    uint32_t page_limit;  /* with the overdraft */
    uint32_t reach;       /* how far top may go now */
    uint32_t overdraft;   /* pages at the end that only reservations reach */
    uint32_t taken;       /* pages in spans, large runs and mixed pages */
    uint32_t kept;        /* free pages that only slab_alloc_smaller and reservations may take */
    uint32_t kept_usual;  /* ... outside of these */
    uint32_t promised;    /* pages that slab_reserve promised; 0: none */
    uint32_t promised_at; /* `taken` when it did */
    uint32_t gone;        /* the first gone run, the last one, and the pages in all */
    uint32_t gone_last;
    uint32_t gone_pages;
    uint32_t dirty_free;  /* dirty pages in free runs */
    uint32_t dirty_low;   /* the least it was since the last slab_decay */
    uint32_t clean_bin;   /* where clean_some() goes on */
    uint32_t leaving;     /* invariant 6; 0: none */
    uint32_t loose_pages; /* what a compaction could not save */
    uint32_t fill_at;     /* where compaction looks for free runs next; the first page of a run */
    uint32_t high;        /* what lies at or above this page moves down */
    uint32_t unpinned;    /* invariant 7; 0: none */
    uint64_t fail_after;  /* allocations until the injected failure + 1; 0: none */
    bool fail_forever;
    bool hoards;
    bool compacts; /* slab_relocate is at work */
    bool was_sparse; /* huge pages wait until the gaps are filled */
    uint8_t dense_eighths; /* compaction empties what is less full */
    uint8_t last_class;    /* that had no span with room */
    uint64_t bin_map[2];
    uint32_t prepared; /* the number of the huge page that was made ready last */
    uint32_t reached; /* pages at and above were not taken since top retreated */
    void *reserved;
    size_t reserved_len;
    struct slab_memory memory;
    uint32_t bins[BINS];       /* first free run of a bin; 0: none (page 0 is never free) */
    uint32_t partial[CLASSES]; /* first span with room; 0: none */
    uint16_t mixed_units[CLASSES];
    struct holes holes;
    _Alignas(8) struct page early[EARLY_PAGES];
};
_Static_assert(sizeof(struct slab_state) <= PAGE_BYTES - 1024, "page 0 must leave room for a small table");

/* ---- size classes ---- */

static inline unsigned class_of(size_t size)
{
    if (LIKELY(size <= SLAB_SMALL_MAX)) return (unsigned)(size + 7) >> 3;
    if (size <= PAGE_BYTES) return SMALL_CLASS + ((unsigned)(size - SLAB_SMALL_MAX + 63) >> 6);
    return MID_CLASS + ((unsigned)(size - PAGE_BYTES + 255) >> 8);
}

static inline unsigned class_units(unsigned class)
{
    if (LIKELY(class <= SMALL_CLASS)) return class;
    if (class <= MID_CLASS) return SMALL_CLASS + ((class - SMALL_CLASS) << 3);
    return PAGE_UNITS + ((class - MID_CLASS) << 5);
}

static inline uint32_t run_pages_of(size_t size)
{
    return (uint32_t)((size + PAGE_BYTES - 1) / PAGE_BYTES);
}

size_t slab_rounded(size_t size)
{
    if (size == 0) size = 1;
    if (size > SPAN_MAX) return (size_t)run_pages_of(size) * PAGE_BYTES;
    return (size_t)class_units(class_of(size)) * 8;
}

/* ---- pages: touching, lists, bins ---- */

static inline uint8_t *page_ptr(struct slab *slab, uint32_t page)
{
    return slab->base + (size_t)page * PAGE_BYTES;
}

static void held_add(struct slab *slab, int64_t pages)
{
    slab->held_bytes += (uint64_t)(pages * (int64_t)PAGE_BYTES);
}

static void page_touch(struct slab *slab, uint32_t page)
{
    struct page *entry = &slab->state->pages[page];
    if (entry->dirty) return;
    entry->dirty = 1;
    held_add(slab, 1);
}

static void ring_insert_before(struct page *pages, uint32_t at, uint32_t page)
{
    uint32_t last = pages[at].prev;
    pages[page].next = at;
    pages[page].prev = last;
    pages[last].next = page;
    pages[at].prev = page;
}

/* Inserts `page` at the end of the circular list whose first element is *head. */
static void list_append(struct slab_state *state, uint32_t *head, uint32_t page)
{
    if (*head) {
        ring_insert_before(state->pages, *head, page);
        return;
    }
    state->pages[page].next = state->pages[page].prev = page;
    *head = page;
}

static void list_remove(struct slab_state *state, uint32_t *head, uint32_t page)
{
    struct page *pages = state->pages;
    uint32_t next = pages[page].next, prev = pages[page].prev;
    if (next == page) {
        *head = 0;
        return;
    }
    pages[prev].next = next;
    pages[next].prev = prev;
    if (*head == page) *head = next;
}

/* Bins: exact up to 31 pages, four per power of two above. */
static unsigned bin_of(uint32_t pages)
{
    if (pages < 32) return pages;
    unsigned exponent = 31u - (unsigned)__builtin_clz(pages);
    return 32 + (exponent - 5) * 4 + ((pages >> (exponent - 2)) & 3);
}

static void free_run_unlink(struct slab_state *state, uint32_t run)
{
    unsigned bin = bin_of(state->pages[run].run_pages);
    list_remove(state, &state->bins[bin], run);
    if (state->bins[bin] == 0) state->bin_map[bin >> 6] &= ~(1ull << (bin & 63));
}

static void free_run_link(struct slab_state *state, uint32_t run, uint32_t pages, uint32_t dirty)
{
    struct page *first = &state->pages[run], *last = &state->pages[run + pages - 1];
    unsigned bin = bin_of(pages);
    first->kind = last->kind = KIND_FREE;
    first->run_pages = last->run_pages = pages;
    first->bump = (dirty < DIRTY_MANY ? dirty : DIRTY_MANY) & 0x3fff;
    list_append(state, &state->bins[bin], run);
    state->bin_map[bin >> 6] |= 1ull << (bin & 63);
    if (state->fill_at - run < pages) state->fill_at = run;
}

static uint32_t count_dirty(const struct slab_state *state, uint32_t run, uint32_t pages)
{
    uint32_t dirty = 0;
    for (uint32_t i = 0; i < pages; i++) dirty += state->pages[run + i].dirty;
    return dirty;
}

static uint32_t run_dirty(const struct slab_state *state, uint32_t run)
{
    const struct page *first = &state->pages[run];
    return LIKELY(first->bump < DIRTY_MANY) ? first->bump : count_dirty(state, run, first->run_pages);
}

/* ---- bitmaps of mixed pages ---- */

static unsigned map_next(const uint64_t *map, unsigned from, unsigned end, bool set)
{
    while (from < end) {
        uint64_t word = set ? map[from >> 6] : ~map[from >> 6];
        word &= ~0ull << (from & 63);
        if (word) return (from & ~63u) + (unsigned)__builtin_ctzll(word);
        from = (from | 63) + 1;
    }
    return end;
}

/* Where the free stretch begins that ends at `end`. Unit 0 is never free. */
static unsigned map_free_from(const uint64_t *map, unsigned end)
{
    unsigned word = (end - 1) >> 6;
    uint64_t used = map[word] & ~0ull >> (63 - ((end - 1) & 63));
    while (used == 0) used = map[--word];
    return word * 64 + 64 - (unsigned)__builtin_clzll(used);
}

static void map_fill(uint64_t *map, unsigned from, unsigned count, bool set)
{
    for (unsigned at = from, end = from + count; at < end; at = (at | 63) + 1) {
        unsigned bits = end - at < 64 - (at & 63) ? end - at : 64 - (at & 63);
        uint64_t mask = ~0ull >> (64 - bits) << (at & 63);
        CHECK((map[at >> 6] & mask) == (set ? 0 : mask)); /* a double free stops here */
        map[at >> 6] ^= mask;
    }
}

/* The units from `from` to `to` have become free in open pages. */
static void mixed_join_hole(struct slab *slab, uint32_t page, unsigned from, unsigned to)
{
    struct holes *holes = &slab->state->holes;
    const uint64_t *map = (uint64_t *)page_ptr(slab, page);
    const unsigned end = slab->state->pages[page].extent * PAGE_UNITS, first = map_free_from(map, from);
    const unsigned look_to = to + HOLE_MIN_UNITS < end ? to + HOLE_MIN_UNITS : end;
    const unsigned next_used = map_next(map, to, look_to, true);
    const unsigned free_to = next_used < look_to ? next_used : look_to;
    const uint32_t origin = page * PAGE_UNITS;
    if (from - first >= HOLE_MIN_UNITS) holes_remove(holes, slab->base, origin + first);
    to = free_to - to < HOLE_MIN_UNITS ? free_to : to + holes_remove(holes, slab->base, origin + to);
    holes_add(holes, slab->base, origin + first, to - first);
}

/* ---- page runs ---- */

/* How far above top a huge page is made ready, perhaps in vain. */
static uint64_t ahead_bytes(uint64_t held_bytes)
{
    return held_bytes / 64 < HUGE_BYTES / 2 ? held_bytes / 64 : HUGE_BYTES / 2;
}

/* Whoever touches a huge page first waits until all of it is zeroed, and until the host of a virtual machine
 * has found memory for it (3 ms were seen). So somebody else makes the next one ready, shortly before. */
static void prepare_huge(struct slab *slab)
{
    struct slab_state *state = slab->state;
    uintptr_t at = (uintptr_t)page_ptr(slab, state->top) + ahead_bytes(slab->held_bytes);
    uint8_t *next = (uint8_t *)(at & ~(uintptr_t)(HUGE_BYTES - 1));
    const uint32_t number = (uint32_t)(at / HUGE_BYTES);
    if (number == state->prepared || next + HUGE_BYTES > page_ptr(slab, state->reach)) return;
    state->prepared = number;
    state->memory.prepare(next, HUGE_BYTES);
}

/* From page 0 to the end of the reservation, where it stays. */
static void table_move(struct slab *slab)
{
    struct slab_state *state = slab->state;
    struct page *table = (struct page *)(slab->base + (size_t)state->page_limit * PAGE_BYTES);
    memcpy(table, state->early, state->top * sizeof(struct page));
    state->pages = table;
    unsigned from = offsetof(struct slab_state, early) / 8, units = sizeof(state->early) / 8;
    map_fill(state->mixed_map, from, units, false); /* objects may have the place */
    POISON(state->early, sizeof(state->early));
    mixed_join_hole(slab, 0, from, from + units);
}

/* Makes [top, top + pages) usable; entries of fresh pages start clean. */
static void top_extend(struct slab *slab, uint32_t pages)
{
    struct slab_state *state = slab->state;
    uint32_t top = state->top + pages;
    if (state->pages == state->early && top > EARLY_PAGES) table_move(slab);
    memset(&state->pages[state->top], 0, pages * sizeof(struct page));
    state->top = top;
    if (!slab->huge_mb) return;
    slab->huge_mb = (uint16_t)(top / MB_PAGES);
    if (state->memory.prepare) prepare_huge(slab);
}

static uint32_t run_find(struct slab_state *state, uint32_t pages, uint32_t tries)
{
    unsigned bin = bin_of(pages);
    if (pages >= 32) { /* the own bin may hold shorter runs */
        uint32_t run = state->bins[bin];
        for (uint32_t i = 0; run && i < tries; i++) {
            if (state->pages[run].run_pages >= pages) return run;
            run = state->pages[run].next;
            if (run == state->bins[bin]) break;
        }
        bin++;
    }
    for (unsigned word = bin >> 6; word < 2; word++, bin = word << 6) {
        uint64_t map = state->bin_map[word] & (~0ull << (bin & 63));
        if (map) return state->bins[(word << 6) + (unsigned)__builtin_ctzll(map)];
    }
    return 0;
}

/* The run that begins with the free pages right below top and goes on above it. 0: not enough address space.
 */
static uint32_t run_extend(struct slab *slab, uint32_t pages)
{
    struct slab_state *state = slab->state;
    struct page *last = &state->pages[state->top - 1];
    uint32_t tail = last->kind == KIND_FREE ? last->run_pages : 0, run = state->top - tail, dirty = 0;
    if (tail >= pages) return run;
    if (run + pages > state->reach) return run_find(state, pages, PAGES_MAX);
    if (tail) {
        dirty = run_dirty(state, run);
        free_run_unlink(state, run);
    }
    top_extend(slab, pages - tail);
    free_run_link(state, run, pages, dirty);
    return run;
}

/* Pages up to the next entry that is valid. */
static uint32_t pages_from(const struct page *head)
{
    bool is_run = head->kind == KIND_FREE || head->kind == KIND_LARGE || head->kind == KIND_GONE;
    return is_run ? head->run_pages : head->extent & ~LEAVING;
}

/* The lowest free run that is long enough and has no dirty pages, from where the last one was found; 0: there
 * is none. */
static uint32_t run_lowest(struct slab_state *state, uint32_t pages)
{
    while (state->fill_at < state->top) {
        const struct page *run = &state->pages[state->fill_at];
        if (run->kind == KIND_FREE && run->run_pages >= pages && run->bump == 0) return state->fill_at;
        state->fill_at += pages_from(run);
    }
    return 0;
}

/* Links a run that was in use or gone, joined with its neighbours; returns where it begins then. */
static uint32_t run_join(struct slab_state *state, uint32_t run, uint32_t pages, uint32_t dirty)
{
    uint32_t after = run + pages;
    if (state->pages[run - 1].kind == KIND_FREE) {
        uint32_t left = run - state->pages[run - 1].run_pages;
        dirty += run_dirty(state, left);
        pages += run - left;
        free_run_unlink(state, left);
        run = left;
    }
    if (after < state->top && state->pages[after].kind == KIND_FREE) {
        dirty += run_dirty(state, after);
        pages += state->pages[after].run_pages;
        free_run_unlink(state, after);
    }
    free_run_link(state, run, pages, dirty);
    return run;
}

/* Pages that may be gone beside those that are: slab_alloc_smaller always finds its share. */
static uint32_t gone_room(const struct slab_state *state)
{
    uint64_t used = (uint64_t)state->taken + state->gone_pages + state->kept_usual;
    return used < state->page_limit ? (uint32_t)(state->page_limit - used) : 0;
}

/* Gives back memory, and until that is done does without the run, which is in no bin. `entries`: the memory
 * is that of the run's entries but the first. False: not now, nothing has changed. */
static bool run_go(struct slab_state *state, uint32_t run, uint32_t pages, void *ptr, size_t len,
                   bool entries)
{
    struct page *first = &state->pages[run], *last = &state->pages[run + pages - 1];
    uint8_t last_kind = last->kind;
    uint32_t ticket;
    if (pages > gone_room(state)) return false;
    last->kind = KIND_GONE;
    if (!state->memory.decommit(ptr, len, &ticket)) {
        last->kind = last_kind;
        return false;
    }
    *first = (struct page){.prev = ticket, .run_pages = pages, .listed = entries, .kind = KIND_GONE};
    if (state->gone)
        state->pages[state->gone_last].next = run;
    else
        state->gone = run;
    state->gone_last = run;
    state->gone_pages += pages;
    return true;
}

/* The same for the pages of a run, `dirty` of which are held. */
static bool run_leave(struct slab *slab, uint32_t run, uint32_t pages, uint32_t dirty)
{
    if (!run_go(slab->state, run, pages, page_ptr(slab, run), (size_t)pages * PAGE_BYTES, false))
        return false;
    held_add(slab, -(int64_t)dirty);
    return true;
}

/* Counts all pages of a run that is in no bin as held, and links it. */
static void run_join_dirty(struct slab *slab, uint32_t run, uint32_t pages)
{
    const uint32_t clean = pages - count_dirty(slab->state, run, pages);
    for (uint32_t i = 0; i < pages; i++) slab->state->pages[run + i].dirty = 1;
    slab->state->dirty_free += clean;
    held_add(slab, clean);
    run_join(slab->state, run, pages, pages);
}

/* What has gone back is free for use again. */
static void gone_collect(struct slab *slab)
{
    struct slab_state *state = slab->state;
    while (state->gone && state->memory.is_back(state->pages[state->gone].prev)) {
        uint32_t run = state->gone;
        struct page *first = &state->pages[run];
        state->gone = first->next;
        state->gone_pages -= first->run_pages;
        if (first->listed && !slab->huge_mb && run + first->run_pages == state->top) {
            /* slab_destroy() unpoisons only up to the top. */
            UNPOISON((uint8_t *)state + (size_t)run * PAGE_BYTES, (size_t)first->run_pages * PAGE_BYTES);
            state->top = state->reached = run;
            if (state->fill_at > run) state->fill_at = run;
        } else if (first->bump) {
            run_join_dirty(slab, run, first->run_pages);
        } else {
            run_join(state, run, first->run_pages, 0);
        }
    }
}

/* Gives the dirty pages of a free run back, and what lies between them, as far as there is room. False: not
 * now. */
static bool run_clean(struct slab *slab, uint32_t run)
{
    struct slab_state *state = slab->state;
    uint32_t pages = state->pages[run].run_pages, end = run + pages, dirty = run_dirty(state, run);
    uint32_t from = run, to = end, room = gone_room(state), left = 0;
    if (state->promised || room == 0) return false; /* it may be what was promised */
    while (!state->pages[from].dirty) from++;
    while (!state->pages[to - 1].dirty) to--;
    if (to - from > room) {
        left = count_dirty(state, from + room, to - from - room);
        to = from + room;
    }
    free_run_unlink(state, run);
    if (!run_leave(slab, from, to - from, dirty - left)) {
        free_run_link(state, run, pages, dirty);
        return false;
    }
    for (uint32_t i = from; i < to; i++) state->pages[i].dirty = 0;
    state->dirty_free -= dirty - left;
    if (from > run) free_run_link(state, run, from - run, 0);
    if (end > to) free_run_link(state, to, end - to, left);
    return true;
}

/* For compaction: a free run without dirty pages, so that what it fills costs no more than it fills; if there
 * is one, a low one. 0: there is none, or not yet. */
static uint32_t run_find_clean(struct slab *slab, uint32_t pages)
{
    struct slab_state *state = slab->state;
    uint32_t run = run_lowest(state, pages);
    if (run == 0 || run >= state->high) state->high = PAGES_MAX; /* no room below: all may stay */
    if (run == 0) run = run_find(state, pages, RUN_TRIES);
    if (run == 0 || state->pages[run].bump == 0) return run;
    run_clean(slab, run);
    gone_collect(slab);
    run = run_find(state, pages, RUN_TRIES);
    return run && state->pages[run].bump == 0 ? run : 0;
}

static bool advise_huge(struct slab *slab, bool on)
{
    const struct slab_state *state = slab->state;
    if (!state->memory.huge(slab->base, (size_t)state->page_limit * PAGE_BYTES, on)) return false;
    slab->huge_mb = on ? (uint16_t)(state->top / MB_PAGES) : 0;
    return true;
}

/* Takes a run of `pages`; *taken_dirty of them are dirty. Its kinds are undefined. 0: no address space left.
 */
static uint32_t run_take(struct slab *slab, uint32_t pages, uint32_t *taken_dirty)
{
    struct slab_state *state = slab->state;
    gone_collect(slab);
    if (pages + state->taken + state->gone_pages + state->kept > state->page_limit) return 0;
    DCHECK(state->promised == 0 ||
           (int64_t)state->taken + pages - state->promised_at <= (int64_t)state->promised);
    uint32_t run =
        UNLIKELY(state->compacts) ? run_find_clean(slab, pages) : run_find(state, pages, RUN_TRIES);
    if (run == 0) run = run_extend(slab, pages);
    if (run == 0) return 0;
    uint32_t have = state->pages[run].run_pages, dirty = run_dirty(state, run), taken = dirty;
    if (have > pages && dirty) taken = count_dirty(state, run, pages);
    if (UNLIKELY(state->compacts) && taken > 0) return 0;
    free_run_unlink(state, run);
    if (have > pages) free_run_link(state, run + pages, have - pages, dirty - taken);
    state->dirty_free -= taken;
    if (state->dirty_free < state->dirty_low) state->dirty_low = state->dirty_free;
    state->taken += pages;
    if (state->reached < run + pages) state->reached = run + pages;
    if (UNLIKELY(!slab->huge_mb && state->taken >= HUGE_ON) && state->memory.huge &&
        (!state->was_sparse || state->top - state->taken <= state->taken / (2 * HUGE_SPARSE)))
        advise_huge(slab, true);
    *taken_dirty = taken;
    return run;
}

/* After `run` has come: free pages beyond `keep` go back to the system, in batches. */
static void limit_dirty(struct slab *slab, uint32_t run, uint64_t keep)
{
    struct slab_state *state = slab->state;
    if (state->dirty_free <= keep) return;
    if (state->pages[run].bump >= CLEAN_BATCH) {
        run_clean(slab, run);
        return;
    }
    uint64_t most = slab->held_bytes / PAGE_BYTES / (slab->is_tight ? 16 : 4);
    if (state->dirty_free <= (most < keep ? keep : most > DIRTY_MAX ? DIRTY_MAX : most)) return;
    unsigned word = state->bin_map[1] != 0;
    uint32_t longest = state->bins[word * 64 + 63 - (unsigned)__builtin_clzll(state->bin_map[word])];
    run_clean(slab, state->pages[longest].bump ? longest : run);
}

/* Cleans free runs, long ones first, until all were seen, `visits` are used up or nothing more can go; goes
 * on where the last call stopped. */
static void clean_some(struct slab *slab, uint32_t visits)
{
    struct slab_state *state = slab->state;
    for (unsigned bins = 0; bins < BINS && state->dirty_free > 0; bins++) {
        uint32_t *first = &state->bins[state->clean_bin], run = *first,
                 last = run ? state->pages[run].prev : 0;
        for (bool more = run != 0; more; visits--) {
            uint32_t next = state->pages[run].next;
            if (visits == 0 || (state->pages[run].bump && !run_clean(slab, run))) {
                *first = run;
                return;
            }
            more = run != last;
            run = next;
        }
        state->clean_bin = (state->clean_bin + BINS - 1) % BINS;
    }
}

/* Ends the advice, and returns what huge pages may have filled (invariant 8). */
static void huge_end(struct slab *slab)
{
    struct slab_state *state = slab->state;
    if (!slab->huge_mb || !advise_huge(slab, false)) return;
    for (uint32_t page = 1; page < state->top; page += pages_from(&state->pages[page])) {
        struct page *head = &state->pages[page];
        if (head->kind == KIND_GONE) head->bump = 1; /* it may have been returned before the advice ended */
        if (head->kind != KIND_FREE) continue;
        free_run_unlink(state, page);
        run_join_dirty(slab, page, head->run_pages);
    }
    /* A huge page that was touched or prepared ends at most 3 MB beyond the last page taken. */
    const uint32_t top = state->top, end = (uint32_t)min_u64(state->reached + 3 * MB_PAGES, state->reach);
    if (end > top) {
        top_extend(slab, end - top);
        run_join_dirty(slab, top, end - top);
    }
    clean_some(slab, UINT32_MAX);
}

/* Called before `pages` are freed. */
static void huge_end_if_small(struct slab *slab, uint32_t pages)
{
    if (slab->state->taken - pages >= HUGE_ON / 2) return;
    slab->state->was_sparse = false;
    huge_end(slab);
}

/* The gaps that huge pages can fill, if they are too many to keep; else 0. */
static uint64_t sparse_bytes(uint64_t huge_mb, uint64_t held_bytes)
{
    return huge_mb << 20 > held_bytes + held_bytes / HUGE_SPARSE ? (huge_mb << 20) - held_bytes : 0;
}

RACES uint64_t slab_unused_hint(const struct slab *slab)
{
    const volatile struct slab *seen = slab;
    const uint64_t held = seen->held_bytes, used = seen->used_bytes;
    return (held > used ? held - used : 0) + sparse_bytes(seen->huge_mb, held);
}

/* Top is on average half a MB above huge_mb, and its huge page ends 1 MB later. The exact end depends on the
 * slab's address, which differs between runs of the simulator. */
RACES uint64_t slab_huge_overhead_hint(const struct slab *slab)
{
    const volatile struct slab *seen = slab;
    const uint64_t huge_mb = seen->huge_mb, held = seen->held_bytes;
    const uint64_t end = (huge_mb << 20) + HUGE_BYTES * 3 / 4 + ahead_bytes(held);
    return huge_mb && end > held ? end - held - sparse_bytes(huge_mb, held) : 0;
}

void slab_trim(struct slab *slab)
{
    gone_collect(slab);
    clean_some(slab, UINT32_MAX);
    if (sparse_bytes(slab->huge_mb, slab->held_bytes)) {
        slab->state->was_sparse = true;
        huge_end(slab);
    }
    huge_end_if_small(slab, 0);
    gone_collect(slab);
}

bool slab_is_returning_pages(const struct slab *slab)
{
    return slab->state->gone != 0;
}

/* Gives back a run whose dirty bits are right; `dirty` of its pages are dirty. */
static void run_give(struct slab *slab, uint32_t run, uint32_t pages, uint32_t dirty)
{
    struct slab_state *state = slab->state;
    huge_end_if_small(slab, pages);
    uint64_t keep = slab->held_bytes / PAGE_BYTES / 64;
    const bool is_frugal = slab->is_tight && state->pages[run].kind != KIND_LARGE;
    keep = keep < DIRTY_MIN && !is_frugal ? DIRTY_MIN : keep > DIRTY_MAX ? DIRTY_MAX : keep;
    POISON(page_ptr(slab, run), (size_t)pages * PAGE_BYTES);
    state->taken -= pages;
    if (state->hoards) keep = HOARD_MAX;
    /* One run of any reasonable size may stay: a large value that is overwritten again and again. */
    bool stays = state->dirty_free + dirty <= keep ||
                 (state->dirty_free <= DIRTY_FEW && dirty <= DIRTY_MAX && !is_frugal);
    const bool is_worth_a_call = dirty >= CLEAN_BATCH || (is_frugal && dirty > DIRTY_FEW);
    if (is_worth_a_call && !stays && run_leave(slab, run, pages, dirty)) {
        for (uint32_t i = 0; i < pages; i++) state->pages[run + i].dirty = 0;
        return;
    }
    state->dirty_free += dirty;
    run = run_join(state, run, pages, dirty);
    if (!stays) limit_dirty(slab, run, keep);
}

/* ---- large runs ---- */

static slab_handle large_alloc(struct slab *slab, size_t size)
{
    struct slab_state *state = slab->state;
    if (size > (size_t)state->page_limit * PAGE_BYTES) return 0;
    uint32_t pages = run_pages_of(size), dirty;
    uint32_t run = run_take(slab, pages, &dirty);
    if (run == 0) return 0;
    for (uint32_t i = 0, left = dirty; left > 0; i++) {
        left -= state->pages[run + i].dirty;
        state->pages[run + i].dirty = 0;
    }
    UNPOISON(page_ptr(slab, run), (size_t)pages * PAGE_BYTES);
    state->pages[run + pages - 1].kind = KIND_INNER;
    state->pages[run].kind = KIND_LARGE;
    state->pages[run].run_pages = pages;
    state->pages[run].pins = 0;
    held_add(slab, (int64_t)pages - dirty);
    slab->used_bytes += (uint64_t)pages * PAGE_BYTES;
    return run * PAGE_UNITS;
}

/* Pages of a large run whose dirty bits are 0, though they are committed. */
static void large_give(struct slab *slab, uint32_t run, uint32_t pages)
{
    struct slab_state *state = slab->state;
    huge_end_if_small(slab, pages);
    slab->used_bytes -= (uint64_t)pages * PAGE_BYTES;
    if (pages > DIRTY_MAX || state->dirty_free + pages > DIRTY_MAX) {
        state->taken -= pages;
        if (run_leave(slab, run, pages, pages)) {
            POISON(page_ptr(slab, run), (size_t)pages * PAGE_BYTES);
            return;
        }
        state->taken += pages;
    }
    for (uint32_t i = 0; i < pages; i++) state->pages[run + i].dirty = 1;
    run_give(slab, run, pages, pages);
}

static void large_free(struct slab *slab, slab_handle handle, size_t size)
{
    const struct slab_state *state = slab->state;
    uint32_t run = handle / PAGE_UNITS, pages = run_pages_of(size);
    CHECK(handle % PAGE_UNITS == 0 && run < state->top);
    CHECK(state->pages[run].kind == KIND_LARGE && state->pages[run].run_pages == pages);
    const uint32_t pins = __atomic_fetch_or(&state->pages[run].pins, RETIRED, __ATOMIC_ACQ_REL);
    CHECK(!(pins & RETIRED));
    if (pins)
        slab->retired_pages += pages;
    else
        large_give(slab, run, pages);
}

/* ---- pins ---- */

static uint32_t pins_of(const struct slab_state *state, uint32_t run)
{
    return __atomic_load_n(&state->pages[run].pins, __ATOMIC_ACQUIRE);
}

bool slab_pin(struct slab *slab, const void *start, struct slab_pin *pin)
{
    struct slab_state *state = slab->state;
    const size_t run = ((uintptr_t)start - (uintptr_t)slab->base) / PAGE_BYTES;
    CHECK(run < state->top && state->pages[run].kind == KIND_LARGE);
    if (UNLIKELY(state->pages == state->early)) table_move(slab);
    *pin = (struct slab_pin){state, (uint32_t)run};
    if (pins_of(state, pin->run) >= PINS_MAX) return false;
    slab_pin_again(*pin);
    return true;
}

void slab_pin_again(struct slab_pin pin)
{
    __atomic_fetch_add(&pin.state->pages[pin.run].pins, 1, __ATOMIC_RELAXED);
}

bool slab_unpin(struct slab_pin pin)
{
    struct page *head = &pin.state->pages[pin.run];
    if (__atomic_sub_fetch(&head->pins, 1, __ATOMIC_ACQ_REL) != RETIRED) return false;
    uint32_t first = __atomic_load_n(&pin.state->unpinned, __ATOMIC_RELAXED);
    do {
        head->next_unpinned = first;
    } while (!__atomic_compare_exchange_n(&pin.state->unpinned, &first, pin.run, true, __ATOMIC_RELEASE,
                                          __ATOMIC_RELAXED));
    return true;
}

bool slab_run_is_pinned(const struct slab *slab, slab_handle handle)
{
    return pins_of(slab->state, handle / PAGE_UNITS) != 0;
}

bool slab_has_pins(const struct slab *slab)
{
    const struct slab_state *state = slab->state;
    for (uint32_t page = 1; page < state->top; page += pages_from(&state->pages[page]))
        if (state->pages[page].kind == KIND_LARGE && pins_of(state, page)) return true;
    return false;
}

RACES bool slab_can_collect(const struct slab *slab)
{
    return *(const volatile uint32_t *)&slab->retired_pages &&
           __atomic_load_n(&slab->state->unpinned, __ATOMIC_RELAXED);
}

void slab_collect(struct slab *slab)
{
    struct slab_state *state = slab->state;
    if (!slab->retired_pages) return;
    for (uint32_t run = __atomic_exchange_n(&state->unpinned, 0, __ATOMIC_ACQUIRE), next; run; run = next) {
        const uint32_t pages = state->pages[run].run_pages;
        next = state->pages[run].next_unpinned;
        slab->retired_pages -= pages;
        large_give(slab, run, pages);
    }
}

/* ---- mixed pages ---- */

/* Pages with nothing but their bitmap. Returns their hole; 0: no address space. */
static uint32_t mixed_create(struct slab *slab)
{
    struct slab_state *state = slab->state;
    const uint32_t pages = SPAN_PAGES;
    uint32_t dirty, page = run_take(slab, pages, &dirty);
    if (page == 0) return 0;
    for (uint32_t i = 1; i < pages; i++) {
        state->pages[page + i].kind = KIND_INNER;
        state->pages[page + i].extent = (uint8_t)i;
    }
    struct page *entry = &state->pages[page];
    entry->kind = KIND_MIXED;
    entry->extent = (uint8_t)pages;
    entry->live = 0;
    entry->bump = (pages * 8) & 0x3fff;
    page_touch(slab, page);
    UNPOISON(page_ptr(slab, page), pages * 64);
    memset(page_ptr(slab, page), 0, pages * 64);
    POISON(page_ptr(slab, page) + pages * 64, pages * (PAGE_BYTES - 64));
    map_fill((uint64_t *)page_ptr(slab, page), 0, pages * 8, true); /* the bitmap itself */
    ring_insert_before(state->pages, 0, page);                      /* page 0 is always in the ring */
    holes_add(&state->holes, slab->base, page * PAGE_UNITS + pages * 8, pages * (PAGE_UNITS - 8));
    return page * PAGE_UNITS + pages * 8;
}

/* Would so many units more still be few for their class? A span of whole pages wastes nothing. */
static bool belongs_in_mixed(const struct slab_state *state, unsigned class, unsigned more_units)
{
    const unsigned units = class_units(class), total = state->mixed_units[class] + more_units;
    return total <= MIXED_OBJECTS * units && total <= MIXED_UNITS && units % PAGE_UNITS != 0;
}

static slab_handle mixed_alloc(struct slab *slab, unsigned class, bool may_grow)
{
    struct slab_state *state = slab->state;
    const unsigned units = class_units(class), align = units % 8 == 0 ? 8 : 1;
    if (state->mixed_units[class] + units > UINT16_MAX) return 0;
    uint32_t hole = holes_find(&state->holes, slab->base, units, align);
    if (hole == 0 && may_grow) hole = mixed_create(slab);
    if (hole == 0) return 0;
    const slab_handle handle = (hole + align - 1) & -align;
    const uint32_t end = handle + units, rest = hole + holes_remove(&state->holes, slab->base, hole) - end;
    const uint32_t written = rest < HOLE_MIN_UNITS ? end : end + HOLE_MIN_UNITS;
    uint32_t page = handle / PAGE_UNITS;
    for (uint32_t i = page; i * PAGE_UNITS < written; i++) page_touch(slab, i);
    holes_add(&state->holes, slab->base, hole, handle - hole);
    holes_add(&state->holes, slab->base, end, rest);
    if (state->pages[page].kind == KIND_INNER) page -= state->pages[page].extent;
    struct page *entry = &state->pages[page];
    const unsigned at = handle - page * PAGE_UNITS;
    map_fill((uint64_t *)page_ptr(slab, page), at, units, true);
    if (entry->bump < at + units) entry->bump = (at + units) & 0x3fff;
    entry->live += (uint16_t)units;
    state->mixed_units[class] += (uint16_t)units;
    slab->used_bytes += units * 8;
    UNPOISON(slab_ptr(slab, handle), units * 8);
    return handle;
}

/* Opens these pages for allocations, or closes them. */
static void mixed_offer(struct slab *slab, uint32_t page, bool offers)
{
    struct slab_state *state = slab->state;
    const uint64_t *map = (uint64_t *)page_ptr(slab, page);
    const unsigned end = state->pages[page].extent * PAGE_UNITS;
    for (unsigned from = 0, to = 0; (from = map_next(map, to, end, false)) < end;) {
        to = map_next(map, from, end, true);
        if (offers)
            holes_add(&state->holes, slab->base, page * PAGE_UNITS + from, to - from);
        else if (to - from >= HOLE_MIN_UNITS)
            holes_remove(&state->holes, slab->base, page * PAGE_UNITS + from);
    }
    if (offers)
        ring_insert_before(state->pages, 0, page);
    else
        list_remove(state, &(uint32_t){page}, page);
}

static void mixed_free(struct slab *slab, uint32_t page, slab_handle handle, unsigned class)
{
    struct slab_state *state = slab->state;
    struct page *entry = &state->pages[page];
    const unsigned units = class_units(class), at = handle - page * PAGE_UNITS;
    CHECK(entry->live >= units && state->mixed_units[class] >= units);
    const bool is_last = entry->live == units && page != 0, is_open = !(entry->extent & LEAVING);
    if (is_last && is_open) mixed_offer(slab, page, false);
    map_fill((uint64_t *)page_ptr(slab, page), at, units, false);
    POISON(slab_ptr(slab, handle), units * 8);
    entry->live -= (uint16_t)units;
    state->mixed_units[class] -= (uint16_t)units;
    slab->used_bytes -= units * 8;
    if (!is_last) {
        if (is_open) mixed_join_hole(slab, page, at, at + units);
        return;
    }
    uint32_t pages = entry->extent & ~LEAVING;
    if (!is_open) list_remove(state, &state->leaving, page);
    run_give(slab, page, pages, count_dirty(state, page, pages));
}

/* ---- spans ---- */

/* Pages of a class's spans: short ones, since a span can only be given back when all of it is free. At least
 * 16 objects up to 1 KiB (so that making spans is cheap), one for larger ones; the tail wastes at most 1/64
 * (above 4 KiB: 1/32) if 16 pages allow it. */
static uint32_t span_pages(unsigned class)
{
    uint32_t units = class_units(class), best = SPAN_PAGES, best_waste = UINT32_MAX;
    uint32_t least = class <= SMALL_CLASS ? 16 * units : units, share = class <= MID_CLASS ? 64 : 32;
    for (uint32_t pages = (least + PAGE_UNITS - 1) / PAGE_UNITS; pages <= SPAN_PAGES; pages++) {
        uint32_t tail = pages * PAGE_UNITS % units, waste = (tail << 16) / pages;
        if (tail * share <= pages * PAGE_UNITS) return pages;
        if (waste < best_waste) best = pages, best_waste = waste;
    }
    return best;
}

static uint32_t span_create(struct slab *slab, unsigned class)
{
    struct slab_state *state = slab->state;
    uint32_t dirty, pages = span_pages(class), run = run_take(slab, pages, &dirty);
    if (run == 0) { /* the shortest that holds one slot, when address space runs out */
        pages = (class_units(class) + PAGE_UNITS - 1) / PAGE_UNITS;
        run = run_take(slab, pages, &dirty);
        if (run == 0) return 0;
    }
    for (uint32_t i = 1; i < pages; i++) {
        state->pages[run + i].kind = KIND_INNER;
        state->pages[run + i].extent = (uint8_t)i;
    }
    struct page *head = &state->pages[run];
    head->kind = (uint8_t) class;
    head->extent = (uint8_t)pages;
    head->free = NO_SLOT;
    head->live = 0;
    head->bump = 0;
    head->listed = 1;
    list_append(state, &state->partial[class], run);
    POISON(page_ptr(slab, run), (size_t)pages * PAGE_BYTES);
    return run;
}

static slab_handle span_alloc(struct slab *slab, uint32_t span, unsigned class)
{
    struct slab_state *state = slab->state;
    struct page *head = &state->pages[span];
    unsigned units = class_units(class), at, limit = head->extent * PAGE_UNITS;
    slab_handle handle;
    if (head->free != NO_SLOT) {
        handle = span * PAGE_UNITS + head->free;
        UNPOISON(slab_ptr(slab, handle), units * 8);
        head->free = *(uint16_t *)slab_ptr(slab, handle);
    } else {
        at = head->bump;
        handle = span * PAGE_UNITS + at;
        head->bump = (at + units) & 0x3fff;
        for (unsigned i = (at + PAGE_UNITS - 1) / PAGE_UNITS; i * PAGE_UNITS < at + units; i++)
            page_touch(slab, span + i);
        UNPOISON(slab_ptr(slab, handle), units * 8);
    }
    head->live++;
    slab->used_bytes += units * 8;
    if (UNLIKELY(head->free == NO_SLOT && head->bump + units > limit)) {
        list_remove(state, &state->partial[class], span);
        head->listed = 0;
    }
    return handle;
}

static __attribute__((noinline)) void span_release(struct slab *slab, uint32_t span, unsigned class)
{
    struct slab_state *state = slab->state;
    struct page *head = &state->pages[span];
    uint32_t pages = head->extent & ~LEAVING;
    bool leaving = head->extent & LEAVING;
    if (head->listed) list_remove(state, leaving ? &state->leaving : &state->partial[class], span);
    head->listed = 0;
    run_give(slab, span, pages, count_dirty(state, span, pages));
}

static bool failure_is_due(struct slab_state *state)
{
    if (--state->fail_after > 0) return false;
    state->fail_after = state->fail_forever;
    return true;
}

static slab_handle alloc_small(struct slab *slab, unsigned class)
{
    struct slab_state *state = slab->state;
    if (state->partial[class]) return span_alloc(slab, state->partial[class], class);
    const bool is_varied = state->last_class && state->last_class != class; /* else a span wastes less */
    state->last_class = (uint8_t) class;
    slab_handle handle =
        belongs_in_mixed(state, class, class_units(class)) ? mixed_alloc(slab, class, is_varied) : 0;
    if (handle) return handle;
    uint32_t span = span_create(slab, class);
    return span ? span_alloc(slab, span, class) : mixed_alloc(slab, class, false);
}

static __attribute__((noinline)) slab_handle alloc_slow(struct slab *slab, size_t size)
{
    struct slab_state *state = slab->state;
    if (size == 0) size = 1;
    if (state->fail_after && !state->promised && failure_is_due(state)) return 0;
    return size > SPAN_MAX ? large_alloc(slab, size) : alloc_small(slab, class_of(size));
}

/* ---- contract ---- */

slab_handle slab_alloc(struct slab *slab, size_t size)
{
    struct slab_state *state = slab->state;
    if (LIKELY(size <= SLAB_SMALL_MAX && state->fail_after == 0)) {
        unsigned class = class_of(size);
        uint32_t span = state->partial[class];
        if (LIKELY(span)) return span_alloc(slab, span, class);
    }
    return alloc_slow(slab, size);
}

static void prefetch_slot(const struct slab *slab, unsigned class)
{
    uint32_t span = slab->state->partial[class];
    if (!span) return;
    const struct page *head = &slab->state->pages[span];
    prefetch_to_write(slab_ptr(slab, span * PAGE_UNITS + (head->free != NO_SLOT ? head->free : head->bump)));
}

void slab_free(struct slab *slab, slab_handle handle, size_t size)
{
    struct slab_state *state = slab->state;
    uint32_t page = handle / PAGE_UNITS;
    DCHECK(handle != 0 && page < state->top);
    if (UNLIKELY(size > SPAN_MAX)) {
        large_free(slab, handle, size);
        return;
    }
    unsigned class = class_of(size ? size : 1), units = class_units(class);
    struct page *head = &state->pages[page];
    if (head->kind == KIND_INNER) {
        page -= head->extent;
        head = &state->pages[page];
    }
    if (UNLIKELY(head->kind != class)) { /* a wrong size is caught here */
        CHECK(head->kind == KIND_MIXED);
        mixed_free(slab, page, handle, class);
        return;
    }
    unsigned at = handle - page * PAGE_UNITS;
    DCHECK(at % units == 0 && at < head->bump && head->live > 0);
    slab->used_bytes -= units * 8;
    if (UNLIKELY(--head->live == 0)) {
        span_release(slab, page, class);
        return;
    }
    *(uint16_t *)slab_ptr(slab, handle) = head->free;
    POISON(slab_ptr(slab, handle), units * 8);
    head->free = (uint16_t)at;
    if (UNLIKELY(!head->listed)) {
        head->listed = 1;
        list_append(state, &state->partial[class], page);
    }
}

slab_handle slab_alloc_aligned64(struct slab *slab, size_t size)
{
    CHECK(size % 64 == 0);
    return slab_alloc(slab, size);
}

void slab_free_aligned64(struct slab *slab, slab_handle handle, size_t size)
{
    CHECK(size % 64 == 0);
    slab_free(slab, handle, size);
}

static uint32_t kept_pages(uint32_t limit)
{
    return limit / 64 < 16 ? (limit < 64 ? 1 : 16) : limit / 64;
}

/* What reserved sections may use beyond the limit: the kept pages, or more where these are few. */
static uint32_t overdraft_pages(uint32_t limit)
{
    uint32_t kept = kept_pages(limit), most = PAGES_MAX - limit;
    uint32_t more = kept < OVERDRAFT ? OVERDRAFT - kept : 0;
    return more < most ? more : most;
}

slab_handle slab_alloc_smaller(struct slab *slab, size_t size)
{
    struct slab_state *state = slab->state;
    uint64_t fail_after = state->fail_after;
    uint32_t kept = state->kept;
    state->fail_after = 0;
    state->kept = 0;
    slab_handle handle = slab_alloc(slab, size);
    state->kept = kept;
    state->fail_after = fail_after;
    CHECK(handle != 0);
    if (size <= SLAB_SMALL_MAX) prefetch_slot(slab, class_of(size)); /* for the next one */
    return handle;
}

/* Why that many pages do: of each class all spans that are made but the last one get full, and at least half
 * of a full span is objects (the shortest spans hold one slot of more than half their length); CLASS_SLACK is
 * the last ones. Whatever run is taken comes from the stretch that was found, off its beginning, or from
 * another one. What is given back meanwhile is on top. */
bool slab_reserve(struct slab *slab, uint64_t bytes)
{
    struct slab_state *state = slab->state;
    if (state->fail_after && failure_is_due(state)) return false;
    uint64_t pages = state->promised + bytes / (PAGE_BYTES / 2) + 1;
    if (state->promised == 0) pages += CLASS_SLACK;
    uint64_t stretch = pages + kept_pages(state->page_limit); /* slab_alloc_smaller's share stays */
    if (state->promised == 0 && state->taken + state->kept >= state->page_limit) return false;
    if (stretch > state->page_limit) return false;
    const struct page *last = &state->pages[state->top - 1];
    uint64_t tail = state->page_limit - state->top + (last->kind == KIND_FREE ? last->run_pages : 0);
    if (UNLIKELY(tail < stretch) && run_find(state, (uint32_t)stretch, PAGES_MAX) == 0) return false;
    if (state->promised == 0) state->promised_at = state->taken;
    state->promised = (uint32_t)pages;
    state->kept = 0;
    state->reach = state->page_limit;
    return true;
}

void slab_release(struct slab *slab)
{
    struct slab_state *state = slab->state;
    state->promised = 0;
    state->kept = state->kept_usual;
    state->reach = state->page_limit - state->overdraft;
}

void slab_inject_failure(struct slab *slab, uint64_t after, bool forever)
{
    slab->state->fail_after = after;
    slab->state->fail_forever = forever;
}

/* ---- compaction ---- */

/* Pages that are neither free nor full. */
static uint32_t loose_pages(const struct slab *slab)
{
    uint64_t loose = slab->held_bytes - slab->used_bytes;
    return (uint32_t)(loose / PAGE_BYTES) - slab->state->dirty_free;
}

bool slab_is_loose(struct slab *slab)
{
    struct slab_state *state = slab->state;
    uint32_t loose = loose_pages(slab), used = (uint32_t)(slab->used_bytes / PAGE_BYTES);
    if (loose < state->loose_pages) state->loose_pages = loose;
    return loose > LOOSE_MIN + used / (slab->is_tight ? 8 : 4) &&
           loose > state->loose_pages + state->loose_pages / 4;
}

/* Would the objects of a span or of mixed pages take less elsewhere? Not what is still being filled. */
static bool is_sparse(const struct slab_state *state, uint32_t page)
{
    const struct page *head = &state->pages[page];
    unsigned class = head->kind, used = head->live, given = head->bump;
    if (page >= state->high) return true;
    if (class == KIND_MIXED) {
        used += head->extent * 8u;
        return page != 0 && used * 8 < given * state->dense_eighths;
    }
    used *= class_units(class);
    bool mixes = belongs_in_mixed(state, class, used);
    if (mixes) given = (given + PAGE_UNITS - 1) / PAGE_UNITS * PAGE_UNITS;
    for (unsigned i = (head->bump + PAGE_UNITS - 1) / PAGE_UNITS; i < head->extent; i++)
        given += state->pages[page + i].dirty * PAGE_UNITS;
    return used * 8 < given * state->dense_eighths;
}

/* It stays as it is but for what slab_free does. */
static void leave(struct slab *slab, uint32_t page)
{
    struct slab_state *state = slab->state;
    struct page *head = &state->pages[page];
    if (head->kind == KIND_MIXED) {
        mixed_offer(slab, page, false);
    } else {
        if (head->listed) list_remove(state, &state->partial[head->kind], page);
        head->listed = 1; /* else it would join its class's list again */
    }
    head->extent |= LEAVING;
    list_append(state, &state->leaving, page);
}

/* The page table is 16 bytes for each page below top, used or not. After a peak that is as much as what a
 * small partition has left: then all moves down, and top follows in slab_decay.
 *
 * Sparse mixed pages must be out of the way before the first object moves: one that moved there would be
 * passed by when they are emptied. (Spans are looked at when they are needed.) */
void slab_compaction_begin(struct slab *slab)
{
    struct slab_state *state = slab->state;
    uint64_t room = slab->used_bytes / PAGE_BYTES * 2 + TABLE_ENTRIES / 4;
    slab_trim(slab); /* run_lowest wants clean ones */
    state->high = state->top > TABLE_ENTRIES && state->top / 2 > room ? (uint32_t)room : PAGES_MAX;
    state->fill_at = 1;
    state->dense_eighths = slab->is_tight ? 7 : 6;
    for (uint32_t page = state->pages[0].next, next; page != 0; page = next) {
        next = state->pages[page].next;
        if (is_sparse(state, page)) leave(slab, page);
    }
}

static slab_handle alloc_dense(struct slab *slab, unsigned class)
{
    struct slab_state *state = slab->state;
    uint32_t *partial = &state->partial[class];
    while (*partial && is_sparse(state, *partial)) leave(slab, *partial);
    /* A new span would count as sparse at once, so each object would get its own. */
    if (!*partial && belongs_in_mixed(state, class, class_units(class)))
        return mixed_alloc(slab, class, true);
    return alloc_small(slab, class);
}

slab_handle slab_relocate(struct slab *slab, slab_handle handle, size_t size)
{
    struct slab_state *state = slab->state;
    uint32_t page = handle / PAGE_UNITS;
    bool large = size > SPAN_MAX;
    if (large && (page < state->high || size > MOVED_MAX || pins_of(state, page))) return handle;
    if (state->pages[page].kind == KIND_INNER) page -= state->pages[page].extent;
    if (!large && !(state->pages[page].extent & LEAVING)) {
        if (!is_sparse(state, page)) return handle;
        leave(slab, page);
    }
    state->compacts = true;
    slab_handle to = large ? large_alloc(slab, size) : alloc_dense(slab, class_of(size ? size : 1));
    state->compacts = false;
    if (to == 0) return handle;
    memcpy(slab_ptr(slab, to), slab_ptr(slab, handle), slab_rounded(size));
    slab_free(slab, handle, size);
    return to;
}

void slab_compaction_end(struct slab *slab, bool was_quiet)
{
    struct slab_state *state = slab->state;
    while (state->leaving) { /* what is left there was not shown to slab_relocate, or found no other place */
        uint32_t page = state->leaving;
        struct page *head = &state->pages[page];
        list_remove(state, &state->leaving, page);
        head->extent &= (uint8_t)~LEAVING;
        if (head->kind == KIND_MIXED) {
            mixed_offer(slab, page, true);
            continue;
        }
        head->listed = head->free != NO_SLOT ||
                       head->bump + class_units(head->kind) <= head->extent * PAGE_UNITS; /* has it room? */
        if (head->listed) list_append(state, &state->partial[head->kind], page);
    }
    state->high = PAGES_MAX;
    state->loose_pages = was_quiet ? loose_pages(slab) : 0;
}

/* Gives the end of the page table back when nothing is there: what belongs to the last free run, whose first
 * entry stays. */
static void top_retreat(struct slab *slab)
{
    struct slab_state *state = slab->state;
    const struct page *last = &state->pages[state->top - 1];
    if (slab->huge_mb || last->kind != KIND_FREE || last->run_pages < TABLE_ENTRIES) return;
    uint32_t run = state->top - last->run_pages, more = -state->top % TABLE_ENTRIES, room = gone_room(state);
    if (state->pages[run].bump > 0 || room < TABLE_ENTRIES) return;
    free_run_unlink(state, run);
    if (state->top + more <= state->reach) top_extend(slab, more); /* so that its last page goes, too */
    if (state->top - run > room) {                                 /* the rest another time */
        free_run_link(state, run, state->top - run - room, 0);
        run = state->top - room;
    }
    uint32_t from = run / TABLE_ENTRIES + 1, to = state->top / TABLE_ENTRIES;
    uint8_t *table = (uint8_t *)state->pages;
    if (!run_go(state, run, state->top - run, table + (size_t)from * PAGE_BYTES,
                (size_t)(to - from) * PAGE_BYTES, true))
        run_join(state, run, state->top - run, 0);
}

void slab_decay(struct slab *slab)
{
    struct slab_state *state = slab->state;
    gone_collect(slab);
    top_retreat(slab);
    if (state->dirty_low > 0) clean_some(slab, DECAY_VISITS);
    gone_collect(slab);
    state->dirty_low = state->dirty_free;
    slab->is_tight = false;
}

void slab_hoard(struct slab *slab, bool on)
{
    slab->state->hoards = on;
}

void slab_hoard_limit(struct slab *slab)
{
    if (slab->state->dirty_free >= HOARD_MAX / 2) clean_some(slab, DECAY_VISITS);
}

/* An empty page 0, and nothing that is free or in use beyond it. The page table stays. */
static void state_init(struct slab *slab)
{
    struct slab_state *state = slab->state;
    size_t len = state->pages == state->early ? sizeof(*state) : offsetof(struct slab_state, early);
    unsigned header = (unsigned)(len + 7) / 8;
    state->taken = 1;
    slab_release(slab);
    memset(state->mixed_map, 0, sizeof(state->mixed_map));
    map_fill(state->mixed_map, 0, header, true);
    memset(state->bins, 0, sizeof(state->bins));
    memset(state->bin_map, 0, sizeof(state->bin_map));
    memset(state->partial, 0, sizeof(state->partial));
    memset(&state->holes, 0, sizeof(state->holes));
    memset(state->mixed_units, 0, sizeof(state->mixed_units));
    state->dirty_free = 0;
    state->dirty_low = 0;
    state->clean_bin = 0;
    state->leaving = 0;
    state->loose_pages = 0;
    state->fill_at = 1;
    state->high = PAGES_MAX;
    state->fail_after = 0;
    state->fail_forever = false;
    state->hoards = false;
    state->compacts = false;
    state->last_class = 0;
    state->pages[0] =
        (struct page){.kind = KIND_MIXED, .free = NO_SLOT, .extent = 1, .dirty = 1}; /* a ring */
    slab->used_bytes = 0;
    POISON(slab->base + header * 8, PAGE_BYTES - header * 8);
    holes_add(&state->holes, slab->base, header, PAGE_UNITS - header);
}

int slab_init(struct slab *slab, const struct slab_memory *memory, size_t limit_bytes)
{
    size_t pages = limit_bytes / PAGE_BYTES;
    CHECK(memory->reserve && memory->unreserve && memory->decommit && memory->is_back);
    if (pages > PAGES_MAX) pages = PAGES_MAX;
    if (pages < 4) pages = 4;
    uint32_t overdraft = overdraft_pages((uint32_t)pages), kept = kept_pages((uint32_t)pages) + overdraft;
    pages += overdraft;
    size_t len = pages * (PAGE_BYTES + sizeof(struct page)) + PAGE_BYTES /* to align the base */ + STAGGER;
    uint8_t *reserved = memory->reserve(len);
    memset(slab, 0, sizeof(*slab));
    if (!reserved) return -1;
    slab->base = (uint8_t *)(((uintptr_t)reserved + PAGE_BYTES - 1) & ~(uintptr_t)(PAGE_BYTES - 1));
    slab->state = (struct slab_state *)slab->base;
    slab->state->memory = *memory;
    slab->state->reserved = reserved;
    slab->state->reserved_len = len;
    slab->state->page_limit = (uint32_t)pages;
    slab->state->kept_usual = kept;
    slab->state->overdraft = overdraft;
    slab->state->pages = slab->state->early;
    slab->state->top = 1;
    slab->held_bytes = PAGE_BYTES;
    state_init(slab);
    return 0;
}

void slab_destroy(struct slab *slab)
{
    if (!slab->base) return;
    slab_collect(slab);
    DCHECK(!slab_has_pins(slab));
    struct slab_state *state = slab->state;
    struct slab_memory memory = state->memory;
    void *reserved = state->reserved;
    size_t len = state->reserved_len;
    UNPOISON(slab->base, (size_t)state->top * PAGE_BYTES);
    memory.unreserve(reserved, len);
    memset(slab, 0, sizeof(*slab));
}

void slab_reset(struct slab *slab)
{
    struct slab_state *state = slab->state;
    DCHECK(!slab_has_pins(slab));
    state_init(slab);
    uint32_t free = 1, dirty = 0; /* where the run begins that is free now, and its dirty pages */
    for (uint32_t page = 1, pages; page < state->top; page += pages) {
        struct page *head = &state->pages[page];
        pages = pages_from(head);
        if (head->kind == KIND_GONE) {
            if (page > free) free_run_link(state, free, page - free, dirty);
            free = page + pages;
            dirty = 0;
            continue;
        }
        for (uint32_t i = 0; i < pages && head->kind == KIND_LARGE; i++) head[i].dirty = 1;
        uint32_t its = count_dirty(state, page, pages);
        dirty += its;
        state->dirty_free += its;
    }
    if (state->top > free) free_run_link(state, free, state->top - free, dirty);
    POISON(page_ptr(slab, 1), (size_t)(state->top - 1) * PAGE_BYTES);
    slab_trim(slab);
}
