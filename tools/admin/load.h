/* The client's side of the LOAD command. A `load` is a reply of LOAD STATUS. Errors end the run. */
#ifndef WEFT_TOOLS_ADMIN_LOAD_H
#define WEFT_TOOLS_ADMIN_LOAD_H

#include "tools/admin/client.h"

json_t *load_status(struct client *weft); /* outlasts an election, or a restart of that node */
bool load_is_staged(const json_t *load);  /* or on its way there: it has changed nothing yet */
bool load_is_running(const json_t *load); /* started, and neither ended nor interrupted */
bool load_is_unfinished(const json_t *load);
const char *load_describe(const json_t *load);

/* Like CALL, but repeats a request that gets TRYAGAIN. */
json_t *load_call(struct client *weft, const char *const *words);
/* Fails unless this is that load, and it can still succeed. */
void load_check(const json_t *load, int64_t id);
json_t *load_await(struct client *weft, int64_t id, const char *state);
void load_discard(struct client *weft, int64_t id); /* does nothing once that load has started */

void load_plan_abort(const json_t *load);
/* Ends every unfinished load. False if one has completed instead. */
bool load_abort(struct client *weft, int64_t id);

#endif
