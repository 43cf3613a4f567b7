/* Keys and their values in serialised form: DUMP, RESTORE, DEBUG RELOAD, files, and the payload of
 * RECORD_KEY_STORE.
 * Joins rdb.h (bytes) to the types. Threading: the partition's holder.
 * Tests: test/unit/persist/rdb_entry_test.c, test/blackbox/commands/dump_test.py. */
#ifndef WEFT_STORE_RDB_RDB_ENTRY_H
#define WEFT_STORE_RDB_RDB_ENTRY_H

#include "store/partition.h"
#include "store/rdb/rdb_file.h"
#include "types/stream.h"

/* Type byte, `name` (may be NULL) and body of a present key's value. *version becomes the first RDB version
 * that has this form, if it is lower. Memory: w->failed. */
void rdb_object_write(struct rdb_writer *w, const struct slice *name, const struct entry *entry,
                      uint16_t *version);
/* The core types' `rdb_write` (store/type/type.h). Lists, sets and sorted sets share one. */
uint16_t rdb_object_write_string(struct rdb_writer *w, const struct slice *name, const struct entry *entry);
uint16_t rdb_object_write_elements(struct rdb_writer *w, const struct slice *name, const struct entry *entry);
uint16_t rdb_object_write_hash(struct rdb_writer *w, const struct slice *name, const struct entry *entry);
uint16_t rdb_object_write_stream(struct rdb_writer *w, const struct slice *name, const struct entry *entry);
/* A present key with deadline and value, as the next of a snapshot. Memory: file->out.failed. */
void rdb_object_save(struct rdb_file_writer *file, const struct entry *entry);
void rdb_object_save_head(struct rdb_file_writer *file, const struct entry *entry); /* up to its type */

/* The same for a collection whose elements are in several values, its parts. Count each of them, begin, write
 * each in the same order, and end. Fields that have expired are written too. */
struct rdb_parts {
    enum item_type type;
    uint64_t count;
    int64_t earliest_ms; /* of the TTLs of fields; INT64_MAX at first */
    /* Of a stream. */
    const struct entry *groups; /* has its counters, groups and producers; set before the beginning */
    uint64_t chunks;
    struct stream_id first_id;
};
void rdb_parts_count(struct rdb_parts *parts, const struct entry *part);
/* `key` gives the name, database and TTL. */
void rdb_parts_begin(struct rdb_file_writer *file, const struct rdb_parts *parts, const struct entry *key);
void rdb_parts_write(struct rdb_writer *w, const struct rdb_parts *parts, const struct entry *part);
void rdb_parts_end(struct rdb_writer *w, const struct rdb_parts *parts);

/* The value as DUMP gives it, footer included: malloc'ed, NULL without memory. */
char *rdb_object_dump(const struct entry *entry, size_t *len);
char *rdb_object_dump_as(const struct entry *entry, bool compress, size_t *len); /* LZF where it helps */

/* Gives the key, present or not, the value of such a payload and this deadline (absolute, or
 * ITEM_NO_DEADLINE). Fields of a hash whose deadline has passed are left out; a hash with no others is RDB_OK
 * and leaves the key absent. Results as rdb_read_dump; unless RDB_OK, nothing has changed. */
int rdb_object_restore(struct entry *entry, struct slice payload, int64_t deadline_ms);
/* The same for a payload that must not lose anything by the encoding it gets here (a listpack knows no -0.0,
 * so that Redis loses it by RESTORE): RECORD_KEY_STORE. */
int rdb_object_restore_exact(struct entry *entry, struct slice payload, int64_t deadline_ms);
/* The same for a malloc'ed payload, which it may destroy. */
int rdb_object_consume_exact(struct entry *entry, struct slice payload, int64_t deadline_ms);
/* The same for a value out of a file (rdb_file.h): its type and what follows. */
int rdb_object_load(struct entry *entry, uint8_t type, struct slice value, int64_t deadline_ms);
/* Loads or only checks a value that it may destroy (rdb_file_key.is_disposable). */
int rdb_object_consume(struct entry *entry, uint8_t type, struct slice value, int64_t deadline_ms,
                       bool only_checks);
/* Restores or only validates a client's payload. Decompression may use up to `room_bytes`. */
int rdb_object_restore_within(struct entry *entry, struct slice payload, int64_t deadline_ms,
                              bool only_checks, uint64_t room_bytes);
/* Returns the result that rdb_object_load() would have in this partition. */
int rdb_object_check_value(struct partition *partition, uint8_t type, struct slice value);

/* Writes every key of the partition out and reads it back in, one by one. RDB_OK, or the first
 * failure (the keys are complete all the same). */
int rdb_partition_reload(struct partition *partition);

#endif
