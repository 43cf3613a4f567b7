/* The error for commands of Redis Cluster that this server does not run. Without `cluster-enabled` it is
 * Redis's to the letter: redis-cli, for one, sends READONLY and goes on only after that text. The rows with
 * status "refused" in the command table end here.
 * Tests: test/blackbox/commands/parity_test.py, slots_test.py. */
#include "command/command.h"

void cmd_cluster_refused(struct command_context *ctx)
{
    char name[COMMAND_WORD_SHOWN + 1];
    if (!ctx->config->cluster_enabled) {
        reply_error(ctx->reply, "ERR This instance has cluster support disabled");
        return;
    }
    command_upper_word(ctx->argv[1], name);
    reply_errorf(
        ctx->reply,
        "ERR CLUSTER %s is not supported: weft assigns slots and fails over by itself. Add a node with "
        "cluster-seeds, remove one with CLUSTER DRAIN, set the number of copies with "
        "cluster-replication-factor, and see INFO cluster for links and failures",
        name);
}
