/* Mutators of streams (rules: mutate.h). Unlike other collections an empty stream stays (P3). What
 * limits strings is the caller's: stream_fields_size() <= STREAM_FIELDS_MAX. Tests:
 * test/unit/store/mutate_stream_test.c.
 */
#ifndef WEFT_STORE_MUTATE_MUTATE_STREAM_H
#define WEFT_STORE_MUTATE_MUTATE_STREAM_H

#include "store/mutate/mutate.h"
#include "types/stream.h"

/* What stream_append wants to know: stream-node-max-entries. */
uint32_t mutate_stream_chunk_entries(const struct store_env *env);
/* An absent key becomes a stream. id > the last ID. */
int mutate_stream_append(struct entry *entry, struct stream_id id, const struct slice *strings, uint32_t n);
int mutate_stream_append_packed(struct entry *entry, struct stream_id id, struct slice fields);
/* An entry that was made elsewhere gets its place, and that of one with its ID. `is_known`: the ID was
 * counted before, though there may be no such entry now. */
int mutate_stream_insert(struct entry *entry, struct stream_id id, struct slice fields, bool is_known);
/* An ID is used, though there is no such entry: it counts as one that was added, unless it is 0-0. An absent
 * key becomes an empty stream. */
int mutate_stream_use(struct entry *entry, struct stream_id id);
/* False: no such entry. `deleted`: by its ID, not trimmed. */
bool mutate_stream_remove(struct entry *entry, struct stream_id id, bool deleted);

/* A whole value was stored beside peers, who make it of its entries, of the last ID if that has none, and of
 * its groups: what they do not learn goes here, too. And is this part of it told to them? */
void mutate_stream_share(struct entry *entry);
bool mutate_stream_shares(const struct entry *entry, enum record_op op);

/* Sets what outlives the entries (stream_set_state); an absent key becomes an empty stream. */
int mutate_stream_set(struct entry *entry, const struct stream_state *state);

/* Takes entries off the front; returns how many. Whole chunks are freed later. */
uint64_t mutate_stream_trim(struct entry *entry, const struct stream_trim *trim);

#endif
