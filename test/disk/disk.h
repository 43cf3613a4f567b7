/* disk: a folder on a disk whose power can be cut. It remembers what has been synced; support/disk.py cuts
 * the power, which brings back that much and no more.
 *
 *   FOLDER/now         what everybody sees
 *   FOLDER/data/INO    content of now's file with this inode number, as of its last sync
 *   FOLDER/names/INO   what was in a folder of now at its last sync: lines "f INO NAME", "d INO NAME"
 *   FOLDER/held/INO    a second name of each file that was written, so that its number is not used again
 *   FOLDER/stalled     no write ends while this exists
 *   FOLDER/stall-NAME  becomes `stalled` with the first write to a file NAME or NAME.*
 *
 * Two ways lead here: a file system over FUSE (fuse.c), and, where none can be mounted, a library that stands
 * between a program and the C library (preload.c). Any thread. 0, or -1 and errno. */
#ifndef WEFT_DISK_H
#define WEFT_DISK_H

#include <sys/types.h>

void disk_open(const char *folder);
/* Bytes of a file were written that a sync has to bring to the disk. */
int disk_wrote(int fd, off_t from, off_t end);
/* A file's content, or a folder's names. Takes as long as on a quick disk. */
int disk_sync(int fd);

#endif
