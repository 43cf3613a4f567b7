/* Warnings about state that an import cannot keep (contract in losses.h). */
#include "persist/shard/losses.h"

#include "command/newer.h"
#include "shard/control.h"

#include <inttypes.h>
#include <stdio.h>

/* In the order of the bits of enum rdb_loss. */
static const char *const warnings[RDB_LOSS_KINDS] = {
    "Dropped the idempotent-producer records or settings of a stream (XADD IDMP, XCFGSET), which weft does "
    "not "
    "support; its entries are kept",
    "Stream entries released by XNACK are now pending for a consumer with an empty name; XAUTOCLAIM and "
    "XCLAIM "
    "can take them at once",
    "Dropped the metadata that a module had attached to a key, as weft has no modules; its value is kept",
};

static void remember_key(struct loss *loss, const struct key *key)
{
    size_t len = key->name.len < LOSSES_KEY_SHOWN ? key->name.len : LOSSES_KEY_SHOWN;
    for (size_t i = 0; i < len; i++) {
        char c = key->name.ptr[i];
        loss->first_key[i] = (char)(c >= ' ' && c <= '~' ? c : '?');
    }
    loss->first_key[len] = 0;
    loss->first_db = key->db;
}

void losses_add(struct losses *losses, unsigned kinds, const struct key *key)
{
    for (unsigned i = 0; i < RDB_LOSS_KINDS; i++)
        if (kinds & 1U << i && losses->kinds[i].keys++ == 0) remember_key(&losses->kinds[i], key);
}

void losses_log(const struct losses *losses, const struct shard *shard)
{
    const struct node_host *host = &shard_node(shard)->host;
    for (unsigned i = 0; i < RDB_LOSS_KINDS && host->log; i++) {
        const struct loss *loss = &losses->kinds[i];
        char line[384];
        char more[48] = "";
        if (loss->keys == 0) continue;
        if (loss->keys > 1) (void)snprintf(more, sizeof more, ", and %" PRIu64 " more", loss->keys - 1);
        (void)snprintf(line, sizeof line, "%s: key '%s' in database %u%s", warnings[i],
                       shard_config(shard)->telemetry_keys ? loss->first_key
                                                           : "(hidden; set telemetry-keys yes)",
                       loss->first_db, more);
        host->log(host->context, CONFIG_LOG_WARNING, line);
    }
}

void losses_log_key(const struct shard *shard, unsigned kinds, const struct key *key)
{
    struct losses losses = {0};
    losses_add(&losses, kinds, key);
    losses_log(&losses, shard);
}

void command_warn_of_losses(const struct command_context *ctx, unsigned kinds)
{
    losses_log_key(ctx->shard, kinds, &(struct key){.name = ctx->argv[1], .db = ctx->db});
}
