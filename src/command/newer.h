/* Stream commands of Redis 8.2 and later that no older command can stand in for. They are not in the command
 * table, so clients cannot run them: persist/shard/player_newer.c does, for a master or an append-only file.
 * Each has its key at argv[1], checks its own arguments, and replies OK or an error. Threading: the
 * partition's holder. Tests: test/blackbox/import_test.py. */
#ifndef WEFT_COMMAND_NEWER_H
#define WEFT_COMMAND_NEWER_H

#include "command/command.h"

/* XDELEX key [KEEPREF | DELREF | ACKED] IDS count id ... */
void newer_xdelex(struct command_context *ctx);
/* XACKDEL key group [KEEPREF | DELREF | ACKED] IDS count id ... */
void newer_xackdel(struct command_context *ctx);
/* XNACK key group SILENT | FAIL | FATAL IDS count id ... [RETRYCOUNT count] [FORCE] */
void newer_xnack(struct command_context *ctx);
/* XTRIM key MAXLEN | MINID threshold DELREF | ACKED, in exactly this form. */
void newer_xtrim(struct command_context *ctx);

/* Logs that the key at argv[1] has lost these kinds of state (enum rdb_loss). In persist/shard/losses.c. */
void command_warn_of_losses(const struct command_context *ctx, unsigned kinds);

#endif
