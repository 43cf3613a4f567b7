/* What Redis 8.2 to 8.8 and Valkey 8.1 to 9.1 write into their append-only files and replication streams, in
 * terms of the commands that weft has (contract in player_newer.h). */
#include "persist/shard/player_newer.h"

#include "command/newer.h"
#include "shard/control.h"
#include "persist/shard/losses.h"

/* ---- helpers ---- */

static void drop_words(struct slice *argv, int *argc, int at, int count)
{
    memmove(argv + at, argv + at + count, (size_t)(*argc - at - count) * sizeof *argv);
    *argc -= count;
}

static bool is_number(struct slice word, int64_t min, int64_t max, int64_t *number)
{
    return number_parse_i64(word.ptr, word.len, number) && *number >= min && *number <= max;
}

/* Queues argv under the table's row `name`, with another handler unless that is NULL. */
static enum player_rewrite queue_as(struct player *p, const char *name, command_handler *handler,
                                    const char *written_as, struct slice *argv, int argc)
{
    struct player_command command = {.command = command_lookup(name, strlen(name)),
                                     .handler = handler,
                                     .written_as = written_as,
                                     .argv = argv,
                                     .argc = argc};
    if (!command_arity_fits(command.command, (size_t)argc)) return REWRITE_MALFORMED;
    return player_queue(p, command) ? REWRITE_QUEUED : REWRITE_NO_MEMORY;
}

/* Once for each kind: a producer may send millions of such commands. */
static void warn(struct player *p, enum rdb_loss kind, struct slice key)
{
    uint8_t db = p->session->db;
    int64_t selected = 0;
    if (p->warned & kind) return;
    p->warned |= kind;
    for (size_t i = 0; i < p->queue_count; i++)
        if (p->queue[i].command->handler == cmd_select &&
            is_number(p->queue[i].argv[1], 0, UINT8_MAX, &selected))
            db = (uint8_t)selected;
    losses_log_key(p->shard, kind, &(struct key){.name = key, .db = db});
}

/* ---- streams ---- */

struct stream_options {
    struct slice policy;   /* DELREF or ACKED; empty for KEEPREF, which is what older servers do */
    int trim_at, trim_len; /* MAXLEN or MINID, up to the threshold */
    int end;               /* XADD's ID */
    bool has_producer;
};

/* Takes the newer options out of an XADD or XTRIM, and LIMIT: the threshold was made exact for it. */
static struct stream_options take_stream_options(struct slice *argv, int *argc)
{
    struct stream_options options = {.end = 2};
    while (options.end < *argc) {
        int at = options.end, left = *argc - at;
        struct slice word = argv[at];
        if (slice_is_word(word, "KEEPREF")) {
            drop_words(argv, argc, at, 1);
        } else if (slice_is_word(word, "DELREF") || slice_is_word(word, "ACKED")) {
            options.policy = word;
            drop_words(argv, argc, at, 1);
        } else if (left > 3 && (slice_is_word(word, "IDMP") || slice_is_word(word, "IDMPAUTO"))) {
            options.has_producer = true;
            drop_words(argv, argc, at, slice_is_word(word, "IDMP") ? 3 : 2);
        } else if (left > 1 && slice_is_word(word, "LIMIT")) {
            drop_words(argv, argc, at, 2);
        } else if (left > 1 && (slice_is_word(word, "MAXLEN") || slice_is_word(word, "MINID"))) {
            bool has_sign =
                left > 2 && (slice_is_word(argv[at + 1], "=") || slice_is_word(argv[at + 1], "~"));
            options.trim_at = at;
            options.trim_len = has_sign ? 3 : 2;
            options.end += options.trim_len;
        } else if (slice_is_word(word, "NOMKSTREAM")) {
            options.end++;
        } else {
            break;
        }
    }
    return options;
}

static enum player_rewrite rewrite_xadd_or_xtrim(struct player *p, bool is_xadd, struct slice *argv,
                                                 int *argc)
{
    struct stream_options options = take_stream_options(argv, argc);
    if (options.has_producer) {
        warn(p, RDB_LOSS_PRODUCERS, argv[1]);
        /* An entry that was added is written with its ID. This one was a duplicate, and has changed
         * nothing. */
        if (options.end < *argc && slice_is_word(argv[options.end], "*")) return REWRITE_QUEUED;
    }
    if (options.policy.len == 0 || options.trim_len == 0) return REWRITE_IN_PLACE;
    struct slice trim[] = {SLICE("XTRIM"), argv[1], argv[options.trim_at],
                           argv[options.trim_at + options.trim_len - 1], options.policy};
    if (!is_xadd && options.end < *argc) return REWRITE_MALFORMED;
    drop_words(argv, argc, options.trim_at, options.trim_len);
    enum player_rewrite result = is_xadd ? queue_as(p, "xadd", NULL, NULL, argv, *argc) : REWRITE_QUEUED;
    if (result != REWRITE_QUEUED) return result;
    return queue_as(p, "xtrim", newer_xtrim, is_xadd ? "XADD" : NULL, trim, ARRAY_LEN(trim));
}

/* ---- all ---- */

static enum player_rewrite rewrite_unknown(struct player *p, struct slice *argv, int argc)
{
    struct slice name = argv[0];
    if (slice_is_word(name, "XDELEX")) return queue_as(p, "xdel", newer_xdelex, NULL, argv, argc);
    if (slice_is_word(name, "XACKDEL")) return queue_as(p, "xack", newer_xackdel, NULL, argv, argc);
    if (argc > 1 && slice_is_word(name, "XNACK")) {
        warn(p, RDB_LOSS_RELEASED, argv[1]);
        return queue_as(p, "xack", newer_xnack, NULL, argv, argc);
    }
    if (argc > 1 && (slice_is_word(name, "XCFGSET") || slice_is_word(name, "XIDMPRECORD"))) {
        warn(p, RDB_LOSS_PRODUCERS, argv[1]);
        return REWRITE_QUEUED;
    }
    return REWRITE_IN_PLACE;
}

enum player_rewrite player_rewrite(struct player *p, const struct command *command, struct slice *argv,
                                   int *argc)
{
    if (UNLIKELY(!command)) return rewrite_unknown(p, argv, *argc);
    command_handler *handler = command->handler;
    if (handler == cmd_xadd || handler == cmd_xtrim)
        return rewrite_xadd_or_xtrim(p, handler == cmd_xadd, argv, argc);
    return REWRITE_IN_PLACE;
}
