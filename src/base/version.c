/* The server links build/gen/commit.c in place of this file. Tests and the simulator keep this one, so that a
 * commit neither relinks them nor changes a simulated run. */
#include "base/version.h"

const char weft_commit[] = "unknown";
