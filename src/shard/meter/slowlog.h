/* slowlog: the commands of this shard's sessions that took long, were large, or had to wait: a log for each,
 * as COMMANDLOG names them. Each is bounded by a directive, an entry by 32 arguments of 128 bytes. Ids grow
 * over the whole node. Owned by the shard's thread. */
#ifndef WEFT_SHARD_METER_SLOWLOG_H
#define WEFT_SHARD_METER_SLOWLOG_H

#include "resp/reply.h"
#include "session/session.h"
#include "shard/meter/way.h"

enum slowlog_kind {
    SLOWLOG_SLOW,          /* by microseconds of running, as in Redis */
    SLOWLOG_LARGE_REQUEST, /* by bytes */
    SLOWLOG_LARGE_REPLY,
    SLOWLOG_DELAYED, /* by microseconds of waiting: before it ran, or its reply for the log */
    SLOWLOG_KINDS
};

struct slowlog_entry {
    struct slowlog_entry *newer;
    uint64_t id;
    int64_t time_s, amount;
    const struct command *command;
    uint64_t client_id;
    uint8_t db;
    struct way way;
    /* Their bytes stand behind the struct. */
    struct slice key;   /* its first one, up to 128 bytes; empty: it has none */
    struct slice reply; /* its arguments, client and name, as RESP */
};

struct slowlog {
    struct slowlog_entry *oldest, *newest;
    uint64_t count, max;
    int64_t least; /* amount that is logged; INT64_MAX: none is */
};

/* A negative `least`, or `max` 0: nothing is logged. */
void slowlog_configure(struct slowlog *log, int64_t least, int64_t max);
/* Keeps ctx's command line, and drops the oldest if there are too many. The caller gives the entry its id and
 * time, and follows its way. NULL: no memory. */
struct slowlog_entry *slowlog_add(struct slowlog *log, const struct command_context *ctx, int64_t amount);
void slowlog_clear(struct slowlog *log);
/* Moves all of `from` into `into`, by id. */
void slowlog_absorb(struct slowlog *into, struct slowlog *from);
/* Writes the newest `max` entries as rows (shard/rows.h), each a reply as SLOWLOG GET shows it; `with_times`:
 * and a seventh element. */
void slowlog_write(const struct slowlog *log, uint64_t max, bool with_times, struct reply *out);

#endif
