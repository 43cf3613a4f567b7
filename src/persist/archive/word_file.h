/* A number that a node keeps in a file of its data directory, as 16 hexadecimal digits. 0 needs no file. */
#ifndef WEFT_PERSIST_ARCHIVE_WORD_FILE_H
#define WEFT_PERSIST_ARCHIVE_WORD_FILE_H

#include "io/io.h"

#define WORD_FILE_TIMELINE  "timeline"         /* timeline.h */
#define WORD_FILE_RESTORERS "restorers"        /* archive_restorers(), until the node has served */
#define WORD_FILE_MEMBERS   "archived-members" /* these two: manifest_members, when the node started empty */
#define WORD_FILE_FORGOTTEN "archived-forgotten"
#define WORD_FILE_ARCHIVE "archive-id" /* checksum of the last archive-url that was seen to have a manifest */

/* Both return 0 or -errno. A file that cannot be read gives 0. */
int word_file_load(struct io *io, const char *directory, const char *name, uint64_t *word);
int word_file_store(struct io *io, const char *directory, const char *name, uint64_t word);

#endif
