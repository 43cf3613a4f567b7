/* A migration between a Redis or Valkey, the source, and weft.
 *
 *   following:  copy, catch up, remove Sentinels, pause, catch up, HANDED_OVER, verify, FINISH
 *   snapshot:   remove Sentinels, pause, COPYING, stage, HANDED_OVER, verify, START
 *   back:       copy, catch up, pause and fence weft, catch up, promote, lift the source's fence, Sentinels
 *
 * 1. The source has the fence HANDED_OVER before any request that can open weft.
 * 2. A fence is lifted only when the other side is known not to take writes with the copied data.
 * 3. A side with that fence is never copied over the other, unless that is known not to have opened.
 *
 * Tests: test/blackbox/admin/admin_migrate_test.py. */
#ifndef WEFT_TOOLS_ADMIN_MIGRATE_MIGRATION_H
#define WEFT_TOOLS_ADMIN_MIGRATE_MIGRATION_H

#include "tools/admin/migrate/fence.h"
#include "tools/admin/migrate/sentinels.h"

struct migration {
    struct cluster cluster;
    struct sentinels sentinels;
    struct client *weft, *source;

    /* As this run has found them. */
    const json_t *source_info, *load;
    enum fence fence; /* the source's */
    bool is_fenced_for_load;
};

void migrate_in(const struct migration *m);
void migrate_back(const struct migration *m);

/* Whether that load is of this source's history. */
bool migration_owns_load(const struct migration *m);
/* The source has been handed over, and nothing shows that weft has stayed closed. */
bool migration_may_have_opened(const struct migration *m);
/* Lifts the source's fence and pause, and restores its Sentinels. */
void migration_open_source(const struct migration *m);
/* The source and its Sentinels, for a later run's command line. */
const char *migration_arguments(const struct migration *m);
/* Repeats `catch_up` until it is quick or stops getting quicker, so that little is left for the pause. */
void migration_converge(void (*catch_up)(void *), void *context);

#endif
