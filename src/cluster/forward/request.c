/* Commands as holders get them: in RESP, under their original names, scripts with their text, and HIMPORT SET
 * with its fields. */
#include "cluster/forward/internal.h"

#include "command/string/msetex.h"

static struct slice name_of(const struct command *command)
{
    if (command->container) command = command->container;
    return (struct slice){command->name, command->name_len};
}

static void write_arguments(struct reply *out, const struct forward_call *call, int first)
{
    for (int i = first; i < call->argc; i++) reply_bulk_slice(out, call->argv[i]);
}

void request_write(struct reply *out, const struct forward_call *call)
{
    reply_array(out, (uint64_t)call->argc);
    reply_bulk_slice(out, name_of(call->command));
    write_arguments(out, call, 1);
}

/* ---- HIMPORT (session/fieldsets.h) ---- */

/* The fieldsets as a queued command will find them. The session's own change only after the holder has run
 * its part. */
struct fieldset_view {
    const struct session *session;
    struct fieldsets changed; /* by the commands ahead of it; a discarded one has no fields */
    bool is_cleared;
};

static void preview_fieldsets(struct forward_shard *own, struct fieldset_view *view,
                              const struct forward_call *call)
{
    command_handler *const handler = call->command->handler;
    if (handler == cmd_himport_discardall) {
        fieldsets_clear(&view->changed);
        view->is_cleared = true;
    } else if (handler == cmd_himport_prepare || handler == cmd_himport_discard) {
        own->scratch.failed |= fieldsets_put(&view->changed, shard_env(own->shard), call->argv[2],
                                             call->argv + 3, (size_t)call->argc - 3) == FIELDSETS_NO_MEMORY;
    }
}

static void write_import(struct forward_shard *own, const struct fieldset_view *view,
                         const struct forward_call *call)
{
    const struct store_env *env = shard_env(own->shard);
    struct slice layout;
    if (!fieldsets_find(&view->changed, env, call->argv[3], &layout) && !view->is_cleared)
        fieldsets_find(&view->session->fieldsets, env, call->argv[3], &layout);
    reply_array(&own->scratch, (uint64_t)call->argc);
    reply_bulk_slice(&own->scratch, name_of(call->command));
    for (int i = 1; i < call->argc; i++) reply_bulk_slice(&own->scratch, i == 3 ? layout : call->argv[i]);
}

/* ---- scripts and transactions ---- */

/* A script that this node does not know keeps its name, since the holder may know it. */
static bool write_cached_script(struct shard *shard, struct reply *out, const struct forward_call *call)
{
    struct buffer text = {0};
    const enum eval_lookup found = eval_copy_text(shard, call->argv[1], &text);
    const struct slice with_text = call->command->flags & COMMAND_READONLY ? SLICE("eval_ro") : SLICE("eval");
    reply_array(out, (uint64_t)call->argc);
    reply_bulk_slice(out, found == EVAL_KNOWN ? with_text : name_of(call->command));
    reply_bulk_slice(out, found == EVAL_KNOWN ? buffer_contents(&text) : call->argv[1]);
    write_arguments(out, call, 2);
    out->failed |= text.failed;
    buffer_free(&text);
    return found != EVAL_LOCKED;
}

static bool write_any(struct forward_shard *own, const struct fieldset_view *view,
                      const struct forward_call *call, bool adds_texts)
{
    if (adds_texts && call->command->handler == cmd_evalsha)
        return write_cached_script(own->shard, &own->scratch, call);
    if (call->command->handler == cmd_eval && eval_remember(own->shard, call->argv[1]) == EVAL_LOCKED)
        return false;
    if (call->command->handler == cmd_himport_set && !(view->session->flags & SESSION_PROXY))
        write_import(own, view, call);
    else
        request_write(&own->scratch, call);
    return true;
}

static bool write_all(struct forward_shard *own, struct fieldset_view *view, const struct forward_call *call,
                      unsigned node)
{
    const struct session *session = view->session;
    const struct session_multi *multi = &session->multi;
    bool adds_texts = !code_is_known_to(own, session, node);
    reply_clear(&own->scratch);
    if (session->in_multi) REPLY_RAW_LITERAL(&own->scratch, "*1\r\n$5\r\nmulti\r\n");
    for (uint32_t i = 0; session->in_multi && i < multi->count; i++) {
        const struct session_queued *queued = &multi->items[i];
        struct forward_call each = {queued->command, queued->argv, queued->argc};
        preview_fieldsets(own, view, &each);
        if (!transaction_is_sent(session, queued)) continue;
        if (each.command->handler == cmd_hello) each.argc = 2; /* its options concern this node */
        if (!write_any(own, view, &each, adds_texts)) return false;
        adds_texts &= each.command->handler != cmd_script_flush;
    }
    return write_any(own, view, call, adds_texts);
}

bool request_prepare(struct forward_shard *own, const struct session *session,
                     const struct forward_call *call, unsigned node)
{
    struct fieldset_view view = {.session = session};
    const bool is_written = write_all(own, &view, call, node);
    fieldsets_clear(&view.changed);
    return is_written;
}

/* ---- commands that are split by key ---- */

void request_split(const struct forward_shard *own, struct forward_client *client,
                   const struct forward_call *call)
{
    struct forward_window *window = client->window;
    /* MSETEX has a count before its pairs, and options after them that every part repeats. So it does
     * the path after the keys of JSON.MGET. */
    const bool is_msetex = call->command->handler == cmd_msetex;
    const int step = is_msetex ? 2 : call->command->key_step, begin = is_msetex ? 2 : 1;
    const int end =
        is_msetex ? msetex_options_at(call->argv, call->argc) : call->argc + 1 + call->command->key_last;
    const size_t first = buffer_len(&window->key_nodes);
    uint32_t counts[ORIGIN_NODES] = {0};
    uint64_t nodes = 0;
    for (int i = begin; i < end; i += step) {
        const unsigned node = plan_holder(own, client, partition_of_key(call->argv[i]));
        write_byte(&window->key_nodes, node);
        counts[node] += (uint32_t)step;
        nodes |= forward_bit(node);
    }
    if (window->key_nodes.failed) return;
    const uint8_t *node = (const uint8_t *)window->key_nodes.begin + first;
    for (int i = begin; i < end; i += step, node++) {
        struct reply *out = &window->streams[*node]->bytes;
        if (counts[*node]) {
            reply_array(out, counts[*node] + (uint32_t)(begin + call->argc - end));
            reply_bulk_slice(out, name_of(call->command));
            if (is_msetex) reply_bulkf(out, "%u", counts[*node] / 2);
            counts[*node] = 0;
        }
        for (int k = 0; k < step; k++) reply_bulk_slice(out, call->argv[i + k]);
    }
    for (; nodes; nodes &= nodes - 1)
        for (int i = end; i < call->argc; i++)
            reply_bulk_slice(&window->streams[forward_first(nodes)]->bytes, call->argv[i]);
    if (call->command->handler != cmd_mget && call->command->handler != cmd_json_mget)
        buffer_truncate(&window->key_nodes, first);
}
