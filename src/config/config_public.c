/* See config_public.h. */
#include "config/config_public.h"

#include "config/config_table.h"
#include "config/config_text.h"

static bool is_public(const struct config_row *row)
{
    if (row->flags & CONFIG_FLAG_SENSITIVE || row->kind == CONFIG_KIND_STRING) return false;
    return row->kind != CONFIG_KIND_SPECIAL || row->special == CONFIG_SPECIAL_SAVE ||
           row->special == CONFIG_SPECIAL_CLIENT_OUTPUT_BUFFER_LIMIT ||
           row->special == CONFIG_SPECIAL_NOTIFY_KEYSPACE_EVENTS;
}

void config_tell_public(const struct config *config,
                        void (*tell)(void *context, const char *name, const char *value), void *context)
{
    for (const struct config_row *row = config_rows; row < config_rows + config_row_count; row++) {
        if (row->kind == CONFIG_KIND_FILE || config_row_is_default(config, row)) continue;
        struct config_scratch scratch;
        struct config_text value = config_text_in(&scratch);
        if (is_public(row)) config_row_get(config, row, &value);
        tell(context, row->name, !is_public(row) ? NULL : value.len ? value.ptr : "\"\"");
    }
}
