/* What the files of this directory share. See service.h. */
#ifndef WEFT_SEARCH_SHARD_INTERNAL_H
#define WEFT_SEARCH_SHARD_INTERNAL_H

#include "io/mutex.h"
#include "search/run/run.h"
#include "search/shard/service.h"
#include "shard/execute.h"

#define CURSORS_MAX 1024

struct cursor {
    uint64_t id;
    struct run *run;
    size_t next_row;
    int64_t ends_us; /* monotonic */
    int64_t counted_bytes;
};

/* The node's indexes and aliases, compiled. Reading it needs one partition, and a change needs all. */
struct catalog {
    struct io_mutex
        lock; /* a change takes it too, so that routing can read the entries without a partition */
    struct definition **entries; /* in the order of their sources: the aliases, then the indexes */
    size_t count;
    struct upkeep_flags flags, stalled; /* the latter lack memory, and are flagged again by the next tick */
    _Atomic(struct job *) leader;       /* the query that goes on while the others wait for memory; or NULL */
    _Atomic bool has_trial;             /* text_fields.c */
    /* These need partition 0. */
    struct cursor cursors[CURSORS_MAX];
    size_t cursor_count;
};

struct search_shard {
    struct index_tools tools;
    int64_t retry_us; /* monotonic: a flagged partition was locked, and is tried again then; or 0 */
};

static inline struct search_shard *search_state(const struct shard *shard)
{
    return service_state(shard, &search_service);
}

static inline struct catalog *catalog_of(const struct shard *shard)
{
    return atomic_load_explicit(&shard_node(shard)->search.catalog, memory_order_acquire);
}

/* ---- catalog.c ---- */

bool catalog_is_current(const struct shard *shard); /* needs no lock */
/* Makes it reflect the stored definitions. All partitions are held. False: no memory, and it is as it was. */
bool catalog_update(struct shard *shard);
/* These return NULL if there is none. The last two need a catalog that is current. */
struct definition *catalog_find(const struct shard *shard, struct slice name, bool is_alias);
struct definition *catalog_resolve(const struct shard *shard, struct slice name); /* an index or an alias */
void catalog_discard_parts(struct shard *shard, const struct definition *index); /* all partitions are held */
enum home_extent catalog_home_extent(const struct definition *index, const struct home_keys *keys);
/* The same by a name or alias, without a partition. An index that does not exist has no home keys. */
enum home_extent catalog_home_extent_of_name(const struct shard *shard, const struct home_keys *keys,
                                             struct slice name);
void catalog_warn(const struct shard *shard, char *line); /* which may have an index's name */
void catalog_free(struct node *node);

/* ---- text_fields.c ---- */

enum text_demand { TEXT_IS_INDEXED, TEXT_WAITS, TEXT_LACKS_ROOM };
/* With all partitions held. TEXT_WAITS: ask again when the catalog has no trial. */
enum text_demand text_fields_demand(struct shard *shard, struct definition *index, uint64_t fields,
                                    bool may_wait);
void text_fields_keep_built(const struct shard *shard); /* ends their trials. All partitions are held */
void text_fields_take_back(struct shard *shard);        /* if a build lacks room. No partition is held */

/* ---- definitions.c ---- */

/* service.prepare for all commands but queries. One that changes nothing runs with partition 0 alone. */
bool definitions_prepare(struct command_context *ctx);

/* ---- deletion.c ---- */

/* Deletes some documents in the partitions that are held. False: it goes on with those in session.also.
 * True: it needs all partitions, or if it has them, the handler follows. */
bool deletion_advance(struct command_context *ctx, struct definition *index);
/* For the handler, with all partitions. Without a job it deletes all documents now. */
bool deletion_finish(struct command_context *ctx, const struct definition *index, struct search_error *error);

/* ---- queries.c ---- */

bool queries_prepare(struct command_context *ctx);
bool queries_is_part(const struct command_context *ctx); /* of another node's command */
bool queries_may_read(const struct command_context *ctx, const struct definition *index,
                      struct search_error *error);
/* Does the command cover all of the index's keys, or the part of them that it was asked for? */
bool queries_check_coverage(const struct command_context *ctx, const struct definition *index,
                            struct search_error *error);
/* Counts so many bytes towards maxmemory, in place of *counted. */
void queries_count_memory(struct shard *shard, int64_t *counted, size_t bytes);

/* ---- cursors.c ---- */

/* Replies with the first rows, and takes over the run and its counted memory. */
void cursors_open(struct command_context *ctx, struct run *run, int64_t counted_bytes);
void cursors_expire(struct shard *shard);

#endif
