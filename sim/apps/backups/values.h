/* Documents and filters as an RDB file has them, read without the server's loaders. `value` begins with the
 * module's ID. An empty or malformed one contains nothing. */
#ifndef WEFT_SIM_APPS_BACKUPS_VALUES_H
#define WEFT_SIM_APPS_BACKUPS_VALUES_H

#include "base/buffer.h"
#include "base/slice.h"

const char *saved_document_text(struct slice value, struct buffer *text); /* replaces what `text` has */
bool saved_filter_has(struct slice value, struct slice item);             /* in RedisBloom's format */

#endif
