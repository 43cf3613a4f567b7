/* What the oracle `backup` asks about the keys of documents.c. Without such keys these do nothing. None of them
 * sends a command or draws a random number. */
#ifndef WEFT_SIM_APPS_DOCUMENTS_H
#define WEFT_SIM_APPS_DOCUMENTS_H

#include "sim/nemesis/nemesis.h"

/* The backup owes the writes that its node has now. At rest it owes those of the holders. */
void documents_begin_backup(struct process *process, bool is_at_rest);
/* For each key of database 0 in the file, with its value in RDB form. */
void documents_check_saved(struct process *process, struct slice name, struct slice value);
void documents_check_unsaved(struct process *process); /* after the last one */

#endif
