/* The files of the web console, which the program has inside (docs/operate/inspecting.md). They are written
 * in pages/; tools/gen_console.py adds what the directives mean, and makes a table of them.
 * All is constant, and lives for ever: any thread. Tests: test/console/. */
#ifndef WEFT_CONSOLE_FILES_H
#define WEFT_CONSOLE_FILES_H

#include "base/slice.h"

struct console_file {
    const char *path; /* "/main.js"; the page itself is "/" */
    const char *type; /* for Content-Type */
    const char *etag; /* with its quotes; weak, since it stands for both forms */
    struct slice plain, gzipped;
};

/* `path` is without a query. NULL: there is none. */
const struct console_file *console_file_find(struct slice path);

#endif
