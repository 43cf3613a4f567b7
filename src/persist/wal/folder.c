/* See folder.h. */
#include "persist/wal/folder.h"

#include <stdio.h>
#include <string.h>

bool log_name_read(const char *text, struct log_name *out)
{
    unsigned long long number, before;
    unsigned run;
    char kind[16];
    if (sscanf(text, "%16llx-%8x-%16llx.%15s", &number, &run, &before, kind) != 4) return false;
    size_t len = strcspn(kind, ".");
    *out = (struct log_name){number, before, run, .is_new = kind[len] != 0};
    kind[len] = 0;
    out->is_image = strcmp(kind, "image") == 0;
    return out->is_image || strcmp(kind, "log") == 0;
}

void log_name_write(const struct log_name *name, const char *folder, char path[LOG_PATH_MAX])
{
    snprintf(path, LOG_PATH_MAX, "%s/%016llx-%08x-%llx.%s%s", folder, (unsigned long long)name->number,
             name->run, (unsigned long long)name->before, name->is_image ? "image" : "log",
             name->is_new ? ".new" : "");
}
