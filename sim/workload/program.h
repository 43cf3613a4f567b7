/* program: the Lua programs of the workload. Each does what its arguments say, so that who judges it knows what it
 * has to call and to answer without knowing Lua:
 *
 *     EVAL text numkeys  call 3 SET k v   pcall 2 INCR k   spin 1 500   last 0
 *
 * A step is its name, the number of its words, and they. KEYS and ARGV are one row of words.
 *
 *   call, pcall   runs a command; the result goes to the end of what is answered
 *   spin          counts so far: others have to wait, or take their turn
 *   resp          redis.setresp()
 *   version       adds the number of the text
 *   raise         ends with that error
 *   last          ends, and answers the last result alone
 */
#ifndef WEFT_SIM_WORKLOAD_PROGRAM_H
#define WEFT_SIM_WORKLOAD_PROGRAM_H

#include "base/slice.h"

#define PROGRAM_TEXT_MAX 1280

/* Text number `version`: they do the same, but for their flags. Written to `out`, of PROGRAM_TEXT_MAX bytes. */
struct slice program_text(int version, char *out);
/* What EVALSHA calls it; `out` has room for 41 bytes. */
struct slice program_name(struct slice text, char *out);

/* The same programs as functions: library l<version / 2> registers f<version>, so each replaces another. */
#define PROGRAM_LIBRARIES 4
struct slice program_library(int version, char *out);

struct program_shape {
    bool is_program; /* one of these texts */
    int version, call_line, raise_line;
    bool has_flags, no_writes, allow_oom;
};
struct program_shape program_shape(struct slice text);

#endif
