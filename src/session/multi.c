/* Transactions: the queue of MULTI, watched keys, and the handlers that need no other shard. EXEC itself is
 * run by the shard (shard/exec.c), because it borrows partitions. Tests: test/unit/resp/session_test.c,
 * test/blackbox/shards/concurrency_test.py. */
#include "session/session.h"

#include "base/mutant.h"
#include <stdlib.h>
#include "store/follow.h"

struct slice *session_copy_arguments(const struct slice *argv, int argc, uint64_t *bytes)
{
    *bytes = (uint64_t)argc * sizeof *argv;
    for (int i = 0; i < argc; i++) *bytes += argv[i].len;
    struct slice *copy = malloc(*bytes);
    if (!copy) return NULL;
    char *at = (char *)(copy + argc);
    for (int i = 0; i < argc; i++) {
        memcpy(at, argv[i].ptr, argv[i].len);
        copy[i] = (struct slice){at, argv[i].len};
        at += argv[i].len;
    }
    return copy;
}

bool session_queue(struct session *s, const struct command *command, uint64_t flags, const struct slice *argv,
                   int argc)
{
    struct session_multi *multi = &s->multi;
    if (multi->count == multi->capacity) {
        uint32_t capacity = multi->capacity ? multi->capacity * 2 : 8;
        struct session_queued *items = realloc(multi->items, capacity * sizeof *items);
        if (!items) return false;
        multi->items = items;
        multi->capacity = capacity;
    }
    uint64_t bytes;
    struct slice *copy = session_copy_arguments(argv, argc, &bytes);
    if (!copy) return false;
    multi->items[multi->count++] = (struct session_queued){command, copy, argc, false};
    multi->bytes += bytes + sizeof *multi->items;
    multi->any_flags |= flags;
    multi->lacked_flags |= ~flags;
    return true;
}

bool session_answer_queued(struct session *s, uint32_t index, struct slice reply)
{
    struct session_queued *queued = &s->multi.items[index];
    uint64_t bytes;
    DCHECK(index < s->multi.count && !s->multi.running && !queued->is_answered);
    struct slice *copy = session_copy_arguments(&reply, 1, &bytes);
    if (!copy) return false;
    free(queued->argv);
    *queued = (struct session_queued){command_lookup("ping", 4), copy, 1, true}; /* it needs no partition */
    s->multi.bytes += bytes;
    return true;
}

void session_note_queued_select(struct session *s, struct slice db, int64_t databases)
{
    int64_t number;
    if (!number_parse_i64(db.ptr, db.len, &number) || number < 0 || number >= databases) return;
    s->multi.selects = true;
    s->multi.db = (uint8_t)number;
}

#define QUEUE_KEPT 64 /* places */

void session_multi_reset(struct session *s)
{
    for (uint32_t i = 0; i < s->multi.count; i++) free(s->multi.items[i].argv);
    if (s->multi.capacity > QUEUE_KEPT) {
        free(s->multi.items);
        s->multi.items = NULL;
        s->multi.capacity = 0;
    }
    s->multi.count = s->multi.next = 0;
    s->multi.bytes = 0;
    s->multi.any_flags = s->multi.lacked_flags = 0;
    s->multi.dirty = s->multi.running = s->multi.cut = s->multi.closes = s->multi.selects = false;
    s->in_multi = s->multi.is_decided = false;
}

/* ---- watches ---- */

void session_watch_partitions(const struct session *s, struct bitmap256 *out)
{
    for (uint32_t i = 0; i < s->watch_count; i++) bitmap_add(out, s->watches[i].partition->id);
}

/* All but the first `kept`. */
static void forget(struct session *s, uint32_t kept)
{
    while (s->watch_count > kept) {
        struct session_watch *w = &s->watches[--s->watch_count];
        follow_unwatch(&w->partition->follows, w->name, w->hash, w->db);
        s->watch_bytes -= w->name.len;
        free((char *)(uintptr_t)w->name.ptr);
    }
}

void session_unwatch(struct session *s)
{
    if (!s->watch_count) return;
    forget(s, 0);
    s->watch_void = 0;
    session_recount(s);
}

bool session_watch_is_dirty(const struct session *s, struct partition *const *partitions)
{
    for (uint32_t i = s->watch_void; i < s->watch_count; i++) {
        const struct session_watch *w = &s->watches[i];
        struct partition *partition = keyspace_open(partitions, w->partition);
        if (follow_token(partition->follows, w->name, w->hash, w->db) != w->token) return true;
        /* A key that has died meanwhile has changed: looking it up deletes it, which touches the watch. */
        struct key key = {.name = w->name, .hash = w->hash, .db = w->db};
        struct entry entry;
        if (!MUTANT(watch_misses_expiry)) entry_find(&entry, partition, &key);
        if (follow_token(partition->follows, w->name, w->hash, w->db) != w->token) return true;
    }
    return false;
}

static bool is_watched(const struct session *s, const struct partition *partition, const struct key *key)
{
    if (!follow_token(partition->follows, key->name, key->hash, key->db)) return false; /* by nobody at all */
    for (uint32_t i = s->watch_void; i < s->watch_count; i++)
        if (s->watches[i].db == key->db && slice_equal(s->watches[i].name, key->name)) return true;
    return false;
}

static bool reserve_watch(struct session *s)
{
    if (s->watch_count < s->watch_capacity) return true;
    uint32_t capacity = s->watch_capacity ? s->watch_capacity * 2 : 4;
    struct session_watch *grown = realloc(s->watches, capacity * sizeof *grown);
    if (!grown) return false;
    s->watches = grown;
    s->watch_capacity = capacity;
    return true;
}

/* False: no memory. */
static bool watch_key(struct command_context *ctx, struct slice name)
{
    struct session *s = ctx->session;
    struct entry entry;
    bool found = command_open_in_db(ctx, name, ctx->db, &entry); /* an expired key is absent from here on */
    struct key key = entry.key;
    if (is_watched(s, entry.partition, &key)) return true;
    if (!reserve_watch(s)) return false;
    struct session_watch *w = &s->watches[s->watch_count];
    struct partition *partition = entry.partition;
    *w = (struct session_watch){.hash = key.hash, .partition = partition, .db = key.db};
    if (!session_set_text(&w->name, key.name)) return false;
    if (!follow_watch(&partition->follows, w->name, w->hash, w->db)) {
        free((char *)(uintptr_t)w->name.ptr);
        return false;
    }
    s->watch_count++;
    s->watch_bytes += w->name.len;
    if (found)
        follow_see(partition->follows, w->name, w->hash, w->db, false);
    else if (ctx->env->expired_stay)
        entry_find(&entry, partition,
                   &key); /* a dead one that stays: now there is a watch that tells of it */
    w->token = follow_token(partition->follows, w->name, w->hash, w->db);
    return true;
}

/* ---- handlers ---- */

void cmd_multi(struct command_context *ctx)
{
    if (ctx->session->in_multi) {
        reply_error(ctx->reply, "ERR MULTI calls can not be nested");
        return;
    }
    ctx->session->in_multi = true;
    reply_ok(ctx->reply);
}

void cmd_discard(struct command_context *ctx)
{
    if (!ctx->session->in_multi) {
        reply_error(ctx->reply, "ERR DISCARD without MULTI");
        return;
    }
    session_multi_reset(ctx->session);
    if (!MUTANT(discard_keeps_watch)) session_unwatch(ctx->session);
    reply_ok(ctx->reply);
}

void cmd_watch(struct command_context *ctx)
{
    if (ctx->session->in_multi) {
        reply_error(ctx->reply, "ERR WATCH inside MULTI is not allowed");
        return;
    }
    uint32_t before = ctx->session->watch_count;
    for (int i = 1; i < ctx->argc; i++) {
        if (watch_key(ctx, ctx->argv[i])) continue;
        forget(ctx->session, before);
        command_out_of_memory(ctx);
        return;
    }
    session_recount(ctx->session);
    reply_ok(ctx->reply);
}

void cmd_unwatch(struct command_context *ctx)
{
    session_unwatch(ctx->session);
    reply_ok(ctx->reply);
}
