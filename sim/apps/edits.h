/* An operator who keeps a directive and a user's password both in the nodes' files and by commands.
 *
 * It does one thing at a time, and knows only what it has done. Each *intent* is a command, an edit or a
 * rollback of the files; the last two take effect when a node starts with them. A command is often copied into
 * the files. A starting node may also keep its old files, or get a version that is outdated by then. It
 * may lack the directive, or the line that restricts the user `default`; neither is an intent.
 *
 * The oracle `intent`, at rest:
 *  - all nodes have the value and the password of the last intent, or of a later one that may have been lost;
 *  - no node admits a password that an intent has replaced, nor the revoked one that all files still have;
 *  - `default` is restricted on all nodes, and at any time on one that has stored that line. */
#ifndef WEFT_SIM_APPS_EDITS_H
#define WEFT_SIM_APPS_EDITS_H

#include "sim/run/run.h"

/* Chooses the files with which the node is about to start, and returns them as options. */
const char *edits_mount_files(const struct process *process);

#endif
