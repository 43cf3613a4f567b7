/* What a node needs of JSON.MSET before it splits one among the holders of its keys. */
#ifndef WEFT_JSON_COMMAND_MSET_H
#define WEFT_JSON_COMMAND_MSET_H

#include "base/slice.h"

#define JSON_ERROR_MAX 160

/* Checks all that does not depend on the keys. False: `error` is the reply. */
bool json_mset_is_valid(const struct slice *argv, int argc, char error[JSON_ERROR_MAX]);

#endif
