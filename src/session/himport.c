/* HIMPORT: hashes whose field names the client has sent before (fieldsets.h).
 * Tests: test/blackbox/commands/newest_test.py. */
#include "session/session.h"

#include "crdt/lattice/codec.h"
#include "store/mutate/build.h"
#include "store/mutate/mutate_hash.h"

#define FIRST_VALUE 4 /* HIMPORT SET key fieldset value ... */

static struct fieldsets *fieldsets_of(const struct command_context *ctx)
{
    return ctx->in_script ? &ctx->session->script_fieldsets : &ctx->session->fieldsets;
}

void cmd_himport_prepare(struct command_context *ctx)
{
    switch (fieldsets_put(fieldsets_of(ctx), ctx->env, ctx->argv[2], ctx->argv + 3, (size_t)ctx->argc - 3)) {
    case FIELDSETS_OK: reply_ok(ctx->reply); break;
    case FIELDSETS_DUPLICATE: reply_error(ctx->reply, "ERR duplicate field name in fieldset"); break;
    case FIELDSETS_NO_MEMORY: command_out_of_memory(ctx); break;
    }
}

void cmd_himport_discard(struct command_context *ctx)
{
    reply_integer(ctx->reply, fieldsets_remove(fieldsets_of(ctx), ctx->env, ctx->argv[2]));
}

void cmd_himport_discardall(struct command_context *ctx)
{
    reply_integer(ctx->reply, fieldsets_of(ctx)->by_name.count);
    fieldsets_clear(fieldsets_of(ctx));
}

/* This also validates a layout that has come from another node. */
static bool fits_values(struct slice layout, uint64_t values)
{
    struct reader reader = reader_of(layout);
    for (uint64_t i = 0; i < values; i++) {
        reader_require(&reader, read_varint(&reader) < values);
        read_string(&reader);
    }
    return !reader.failed && !read_rest(&reader).len;
}

/* False: no memory, and the key is unchanged. */
static bool replace_hash(const struct command_context *ctx, struct entry *entry, struct slice layout)
{
    const struct hash_config config = mutate_hash_config(ctx->env);
    struct reader reader = reader_of(layout);
    struct build build;
    int result = VALUE_OK;
    build_begin(&build, entry->partition, ITEM_HASH, HASH_EMPTY_AREA, hash_free);
    for (int i = FIRST_VALUE; i < ctx->argc && result == VALUE_OK; i++) {
        const struct slice value = ctx->argv[FIRST_VALUE + read_varint(&reader)];
        bool is_new;
        result = hash_set(&build.value, &config, read_string(&reader), value, HASH_NO_DEADLINE, &is_new);
    }
    if (result == VALUE_OK && build_store(&build, entry) == VALUE_OK) return true;
    build_drop(&build);
    return false;
}

void cmd_himport_set(struct command_context *ctx)
{
    struct entry entry;
    struct slice layout = ctx->argv[3];
    const bool is_forwarded = ctx->session->flags & SESSION_PROXY && !ctx->in_script;
    if (!is_forwarded) fieldsets_find(fieldsets_of(ctx), ctx->env, ctx->argv[3], &layout);
    if (!command_open_typed(ctx, 2, ITEM_HASH, &entry)) return;
    const int old_type = entry_type_before(&entry);
    if (!layout.len) {
        reply_error(ctx->reply, "ERR no such fieldset");
    } else if (!fits_values(layout, (uint64_t)ctx->argc - FIRST_VALUE)) {
        reply_error(ctx->reply, "ERR value count does not match fieldset field count");
    } else if (!replace_hash(ctx, &entry, layout)) {
        command_out_of_memory(ctx);
    } else {
        entry_notify_replaced(&entry, old_type);
        entry_notify(&entry, CONFIG_EVENT_HASH, "hset");
        reply_ok(ctx->reply);
    }
}
