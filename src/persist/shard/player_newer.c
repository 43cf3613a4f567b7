/* What Redis 8.2 to 8.8 and Valkey 8.1 to 9.1 write into their append-only files and replication streams, in
 * terms of the commands that weft has (contract in player_newer.h).
 *
 * Both servers write a conditional command only if its condition has held, so conditions are dropped. Most of
 * their new commands never get here: they write INCREX as SET, for example. */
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

/* ---- strings and hashes ---- */

/* SET key value [IFEQ | IFNE | IFDEQ | IFDNE operand] ... */
static void drop_set_conditions(struct slice *argv, int *argc)
{
    for (int i = 3; i + 1 < *argc;) {
        if (slice_is_word(argv[i], "IFEQ") || slice_is_word(argv[i], "IFNE") ||
            slice_is_word(argv[i], "IFDEQ") || slice_is_word(argv[i], "IFDNE"))
            drop_words(argv, argc, i, 2);
        else
            i++;
    }
}

/* MSETEX count key value ... [NX | XX] [PXAT ms | KEEPTTL] is a transaction of SETs. */
static enum player_rewrite rewrite_msetex(struct player *p, const struct slice *argv, int argc)
{
    struct slice set[5] = {SLICE("SET")};
    enum player_rewrite result = REWRITE_QUEUED;
    int64_t count = 0;
    int words = 3;
    if (argc < 4 || !is_number(argv[1], 1, (argc - 2) / 2, &count)) return REWRITE_MALFORMED;
    for (int i = 2 + 2 * (int)count; i < argc; i++) {
        if (slice_is_word(argv[i], "NX") || slice_is_word(argv[i], "XX")) continue;
        if (words == ARRAY_LEN(set)) return REWRITE_MALFORMED;
        set[words++] = argv[i];
    }
    for (int i = 0; i < count && result == REWRITE_QUEUED; i++) {
        memcpy(set + 1, argv + 2 + 2 * i, 2 * sizeof *set);
        result = queue_as(p, "set", NULL, "MSETEX", set, words);
    }
    return result;
}

/* Redis 8.4 lets options follow "FIELDS count ...", which has `width` words for each field. */
static void move_fields_to_end(struct slice *argv, int argc, int width)
{
    struct slice options[8];
    int64_t count = 0;
    int at = 2;
    while (at < argc && !slice_is_word(argv[at], "FIELDS")) at++;
    if (at + 1 >= argc || !is_number(argv[at + 1], 1, (argc - at - 2) / width, &count)) return;
    size_t fields_len = 2 + (size_t)count * (size_t)width, options_len = (size_t)(argc - at) - fields_len;
    if (options_len == 0 || options_len > ARRAY_LEN(options)) return;
    memcpy(options, argv + at + fields_len, options_len * sizeof *argv);
    memmove(argv + at + options_len, argv + at, fields_len * sizeof *argv);
    memcpy(argv + at, options, options_len * sizeof *argv);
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
    if (slice_is_word(name, "MSETEX")) return rewrite_msetex(p, argv, argc);
    if (slice_is_word(name, "DELEX")) /* with a condition it is written as DEL */
        return argc == 2 ? queue_as(p, "del", NULL, NULL, argv, argc) : REWRITE_MALFORMED;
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
    if (handler == cmd_set)
        drop_set_conditions(argv, argc);
    else if (handler == cmd_hsetex)
        move_fields_to_end(argv, *argc, 2);
    else if (handler == cmd_hpexpireat)
        move_fields_to_end(argv, *argc, 1);
    return REWRITE_IN_PLACE;
}
