/* The warning about what an import cannot keep (contract in losses.h). */
#include "persist/shard/losses.h"

#include "command/losses.h"
#include "shard/control.h"

#include <inttypes.h>
#include <stdio.h>

void losses_add(struct losses *losses, const struct key *key)
{
    if (losses->keys++ > 0) return;
    size_t len = key->name.len < LOSSES_KEY_SHOWN ? key->name.len : LOSSES_KEY_SHOWN;
    for (size_t i = 0; i < len; i++) {
        char c = key->name.ptr[i];
        losses->first_key[i] = (char)(c >= ' ' && c <= '~' ? c : '?');
    }
    losses->first_key[len] = 0;
    losses->first_db = key->db;
}

void losses_log_as(const struct losses *losses, const struct shard *shard, const char *what)
{
    const struct node_host *host = &shard_node(shard)->host;
    char line[384];
    char more[48] = "";
    if (losses->keys == 0 || !host->log) return;
    if (losses->keys > 1) (void)snprintf(more, sizeof more, ", and %" PRIu64 " more", losses->keys - 1);
    (void)snprintf(line, sizeof line, "%s: key '%s' in database %u%s", what,
                   shard_config(shard)->telemetry_keys ? losses->first_key
                                                       : "(hidden; set telemetry-keys yes)",
                   losses->first_db, more);
    host->log(host->context, CONFIG_LOG_WARNING, line);
}

void losses_log(const struct losses *losses, const struct shard *shard)
{
    losses_log_as(losses, shard,
                  "Dropped the metadata that a module had attached to a key, as weft has no modules; its "
                  "value is kept");
}

void command_warn_of_losses(const struct command_context *ctx)
{
    struct losses losses = {0};
    losses_add(&losses, &(struct key){.name = ctx->argv[1], .db = ctx->db});
    losses_log(&losses, ctx->shard);
}
