/* Clients that scan a set, a hash and a sorted set through a pool of connections to all nodes, on ordinary
 * and home keys in turn. They change the collection meanwhile, and keep their cursor after any failure.
 *
 * The oracle `scan`:
 *  - A scan returns each element that was there at every call, on the node that ran that call. So lagging
 *    copies, evictions and lost data need no exemption.
 *  - It ends within the restarts and empty pages that docs/reference/routing.md allows. */
#include <inttypes.h>
#include <stdlib.h>

#include "base/bitmap.h"
#include "command/command.h"
#include "sim/workload/app.h"
#include "types/hash.h"
#include "types/set.h"
#include "types/zset.h"

#define ELEMENTS        160 /* too many for a packed collection */
#define COUNT           20
#define PERIOD_US       60000
#define PAGES_MAX       (10 * (ELEMENTS / COUNT + 1))
#define EMPTY_PAGES_MAX 256 /* in a row */

static const struct collection {
    const char *scan, *add, *remove;
    const char *before, *after; /* an element's name, in `add`. A long value makes a hash a table */
} collections[] = {
    {"SSCAN", "SADD", "SREM", "", ""},
    {"HSCAN", "HSET", "HDEL", "", " #65"},
    {"ZSCAN", "ZADD", "ZREM", " 1", ""},
};

struct scan {
    char key[32]; /* empty: none is under way */
    bool is_round_robin;
    uint64_t cursor;
    int pages, empty_pages;
    struct bitmap256 owed, returned;
};

struct scanner {
    struct pooled {
        struct app app;
        struct scanner *scanner;
    } pool[RUN_NODES_MAX];
    const struct collection *collection;
    int node;                    /* the index of the last connection used */
    bool is_home;                /* the kind of key */
    struct bitmap256 present[2]; /* in the last scan of each kind */
    struct scan scan;
};

struct scans {
    struct scanner scanners[ARRAY_LEN(collections)];
    int64_t next_us;
};

static struct scans *scans_of(const struct run *run)
{
    return run->states[CHECKER_SCANS];
}

/* ---- the oracle ---- */

static bool has_element(const struct entry *entry, unsigned number)
{
    char text[16];
    const struct slice name = {text, (size_t)snprintf(text, sizeof text, "m%u", number)};
    if (item_type(entry->item) == ITEM_SET) return set_has(&entry->value, name);
    if (item_type(entry->item) == ITEM_HASH) return hash_find(&entry->value, name, &(struct hash_field){0});
    return zset_score(&entry->value, name, &(double){0});
}

static void on_command(struct process *process, const struct executed *executed)
{
    for (size_t i = 0; i < ARRAY_LEN(collections); i++) {
        struct scan *scan = &scans_of(process->run)->scanners[i].scan;
        if (!slice_is_word(executed->argv[0], collections[i].scan) || slice_begins(executed->reply, "-") ||
            !slice_equal(executed->argv[1], (struct slice){scan->key, strlen(scan->key)}))
            continue;
        const struct key key = command_key(executed->ctx, executed->argv[1]);
        struct bitmap256 present = {0};
        struct entry entry;
        const bool is_there = entry_find(&entry, command_find_partition(executed->ctx, key.name), &key);
        for (unsigned n = 0; is_there && n < ELEMENTS; n++)
            if (has_element(&entry, n)) bitmap_add(&present, n);
        scan->owed = bitmap_and(scan->owed, present);
    }
}

static void end_scan(struct run *run, struct scanner *scanner)
{
    struct scan *scan = &scanner->scan;
    const struct bitmap256 missed = bitmap_without(scan->owed, scan->returned);
    run->result.counts.checked[ORACLE_SCAN] += scan->pages > 1 && !bitmap_is_empty(&scan->owed);
    if (scan->cursor)
        run_fail(run, ORACLE_SCAN, NULL, "%s %s has not ended after %d pages, and then %d empty ones",
                 scanner->collection->scan, scan->key, scan->pages, scan->empty_pages);
    else if (!bitmap_is_empty(&missed))
        run_fail(run, ORACLE_SCAN, NULL, "%s %s has ended without m%d, which was there at every call",
                 scanner->collection->scan, scan->key, bitmap_next(&missed, 0));
    scanner->present[scanner->is_home] = scan->owed;
    scan->key[0] = 0;
}

static void hear(struct app *app, const struct answer *answer)
{
    struct scanner *scanner = OWNER_OF(app, struct pooled, app)->scanner;
    struct scan *scan = &scanner->scan;
    if (answer && answer_is(answer, "-ERR invalid cursor"))
        run_fail(app->process->run, ORACLE_SCAN, NULL, "a scan of %s gets%s", scan->key, ANSWER_TEXT(answer));
    if (!answer || answer->is_error || app->pending) return;
    app->redirect = NULL;
    scan->cursor = answer->numbers[0];
    scan->empty_pages++;
    for (const char *at = answer->text.ptr; at < answer->text.ptr + answer->text.len; at++) {
        if (*at != 'm') continue;
        bitmap_add(&scan->returned, (uint8_t)strtoul(at + 1, NULL, 10));
        scan->empty_pages = 0;
    }
    scan->pages += !scan->empty_pages;
    if (!scan->cursor || scan->pages > PAGES_MAX || scan->empty_pages > EMPTY_PAGES_MAX)
        end_scan(app->process->run, scanner);
}

/* ---- the clients ---- */

/* It first adds the elements that the last scan of the key found absent. */
static void begin_scan(struct run *run, struct scanner *scanner, struct app *app)
{
    const int index = (int)(scanner - scans_of(run)->scanners);
    const struct collection *collection = scanner->collection = &collections[index];
    struct scan *scan = &scanner->scan;
    char words[ELEMENTS * 16];
    size_t len = 0;
    scanner->is_home = run->plan.settings.home && !scanner->is_home;
    *scan = (struct scan){.owed = bitmap_all(), .is_round_robin = draw_one_in(&run->workload, 2)};
    snprintf(scan->key, sizeof scan->key, "%s{%s}scan%d", scanner->is_home ? "h:" : "",
             apps_shared_tag(run, index), index);
    for (unsigned n = 0; n < ELEMENTS; n++)
        if (!bitmap_has(&scanner->present[scanner->is_home], n))
            len += (size_t)snprintf(words + len, sizeof words - len, "%s m%u%s", collection->before, n,
                                    collection->after);
    if (len) app_say(app, "%s %s%s", collection->add, scan->key, words);
}

static void step(struct run *run, struct scanner *scanner)
{
    struct scan *scan = &scanner->scan;
    if (scanner->pool[scanner->node].app.pending) return;
    scanner->node = scan->is_round_robin ? (scanner->node + 1) % run->plan.nodes : apps_draw_node(run)->index;
    struct app *app = &scanner->pool[scanner->node].app;
    scanner->pool[scanner->node].scanner = scanner;
    if (!app_open(app, &run->processes[scanner->node], hear)) return;
    if (!scan->key[0]) begin_scan(run, scanner, app);
    if (draw_one_in(&run->workload, 8))
        app_say(app, "%s %s m%d", scanner->collection->remove, scan->key,
                draw_between(&run->workload, 0, ELEMENTS - 1));
    app_call(app, "%s %s %" PRIu64 " COUNT %d", scanner->collection->scan, scan->key, scan->cursor, COUNT);
}

static void on_tick(struct run *run)
{
    struct scans *scans = scans_of(run);
    if (!run->has_load || run_now_us(run) < scans->next_us) return;
    scans->next_us = run_now_us(run) + PERIOD_US;
    for (size_t i = 0; i < ARRAY_LEN(collections); i++) step(run, &scans->scanners[i]);
}

static bool applies(const struct plan *plan)
{
    return plan->settings.scans;
}

const struct checker scans_checker = {
    .applies = applies, .state_bytes = sizeof(struct scans), .on_command = on_command, .on_tick = on_tick};
