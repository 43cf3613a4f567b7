/* The command line. It is read once, and constant afterwards. Strings are NULL where none was given. */
#ifndef WEFT_TOOLS_ADMIN_OPTIONS_H
#define WEFT_TOOLS_ADMIN_OPTIONS_H

#include "tools/admin/endpoint.h"
#include "tools/admin/value.h"

extern struct options {
    const char *command, *argument;
    struct endpoint weft;
    struct endpoint source, sentinel; /* logins and defaults, without hosts */
    int64_t timeout_ms;
    bool yes, dry_run, json, force, abort;

    json_t *sentinels; /* their addresses, as given */
    const char *master_name, *sentinel_set, *weft_address;
    bool no_switch, back, source_lost;

    const char *archive, *secret_file;
    bool finish;
} options;

void options_parse(int argc, char **argv);
void options_print(void);
/* From 1 to `max`, or a usage error. */
int64_t options_number(const char *text, int64_t max, const char *what);
bool options_names_pipe(void); /* the file is "-" */

#endif
