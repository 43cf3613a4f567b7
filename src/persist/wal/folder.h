/* folder: the names of the log's files, and which of them are of any use.
 *
 *   NUMBER-RUN-BEFORE.log, .image       in hexadecimal; with ".new" behind it: not finished
 *
 * NUMBER is that of the file's first block (an image has that of the segment it begins with), RUN which log
 * without a hole it belongs to, BEFORE how many bytes of the segment before it are good: a crash may have
 * left more there. */
#ifndef WEFT_PERSIST_WAL_FOLDER_H
#define WEFT_PERSIST_WAL_FOLDER_H

#include "io/io.h"

#define LOG_FOLDER   "weft-data"
#define LOG_TICKETS  "archive"  /* in it: persist/archive/ticket.h */
#define LOG_DETACHED "detached" /* in it: replication/replica/promotion.h */
#define LOG_PATH_MAX 4096

struct log_name {
    uint64_t number, before;
    uint32_t run;
    bool is_image, is_new;
};

static inline bool log_name_same(const struct log_name *a, const struct log_name *b)
{
    return a->number == b->number && a->run == b->run && a->before == b->before &&
           a->is_image == b->is_image && a->is_new == b->is_new;
}
/* False: it is none of the log's. */
bool log_name_read(const char *text, struct log_name *out);
void log_name_write(const struct log_name *name, const char *folder, char path[LOG_PATH_MAX]);

#endif
