/* The subcommands. Each reads `options`, and returns only if it has succeeded. */
#ifndef WEFT_TOOLS_ADMIN_COMMANDS_H
#define WEFT_TOOLS_ADMIN_COMMANDS_H

void admin_status(void);
void admin_migrate(void);
void admin_backup(void);
void admin_restore(void);
void admin_remove(void);
void admin_rotate_secret(void);

#endif
