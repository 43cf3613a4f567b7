/* The end of a run with an archive: all nodes lose their disks, and start again.
 *
 * The oracle `archive`: archiving resumes after the faults, and the nodes restore ordinary keys and home
 * keys that were written after that. */
#ifndef WEFT_SIM_APPS_RESTORE_H
#define WEFT_SIM_APPS_RESTORE_H

struct run;

void restore_check(struct run *run);
/* False: members lack writes that the archive has, and so refuse to go on with it. */
bool restore_await_archiving(struct run *run);

#endif
