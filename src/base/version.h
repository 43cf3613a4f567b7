/* Which weft this is. The number stands only here: after changing it, run `tools/version.py --docs`. */
#ifndef WEFT_BASE_VERSION_H
#define WEFT_BASE_VERSION_H

#define WEFT_VERSION "0.6.0"

/* The commit that the server was built from, with "-dirty" after local changes; or "unknown". */
extern const char weft_commit[];

#endif
