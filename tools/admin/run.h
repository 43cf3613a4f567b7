/* One run of a command: what it tells the operator, how it waits, and how it ends.
 *
 * A signal takes effect between two requests, as a failure, so that the undo function knows what the servers
 * have done. A second signal ends the program at once. */
#ifndef WEFT_TOOLS_ADMIN_RUN_H
#define WEFT_TOOLS_ADMIN_RUN_H

#include "tools/admin/value.h"

enum { EXIT_USAGE = 2 };

void run_begin(void);
json_t *run_result(void); /* the object that --json prints */
[[noreturn]] void run_end(int status);

/* A failure, or the end of a dry run, calls `undo`. It may fail too. NULL: there is nothing to undo. */
void run_on_failure(void (*undo)(void *), void *context);
[[noreturn]] PRINTF(1) void fail(const char *pattern, ...);
[[noreturn]] PRINTF(1) void fail_usage(const char *pattern, ...);
void fail_if_interrupted(void);

PRINTF(1) void say(const char *pattern, ...);
PRINTF(1) void warn(const char *pattern, ...);
PRINTF(1) void progress(const char *pattern, ...); /* call it as often as you like */
PRINTF(1) void plan(const char *pattern, ...);     /* announces a step */
/* Ends the plan, and with --dry-run the program. Returns once the operator agrees, if that is needed. */
void confirm(bool needs_consent);

int64_t now_ms(void);

struct polling {
    int64_t began_ms;
    size_t pool_size;
};

/* An endless loop, which pauses for a tenth of the time that it has taken so far, within 1 to 100 ms. */
#define POLL(name) for (struct polling name = {now_ms(), pool_size()};; polling_pause(&(name)))
void polling_pause(const struct polling *polling);
bool is_overdue(int64_t since_ms); /* by --timeout */

#endif
