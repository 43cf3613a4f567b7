/* Mutators of a stream's idempotent producers (rules: mutate.h; receipts: types/stream_producers.h). The
 * stream exists. Clients that WATCH it are not told.
 *
 * A receipt that has expired no longer counts, but is freed only when receipts are added to its stream: each
 * addition looks at a few producers, so expired receipts stay a fraction of the most there ever were.
 * Tests: test/blackbox/commands/stream_newer_test.py. */
#ifndef WEFT_STORE_MUTATE_MUTATE_PRODUCERS_H
#define WEFT_STORE_MUTATE_MUTATE_PRODUCERS_H

#include "store/mutate/mutate_stream.h"
#include "types/stream_producers.h"

struct stream_idmp_limits mutate_idmp_defaults(const struct store_env *env); /* the directives */
struct stream_idmp_limits mutate_idmp_limits(const struct entry *entry);     /* those in force */
/* Receipts with an entry ID from before this time have expired. */
uint64_t mutate_idmp_horizon_ms(const struct entry *entry);
/* False: there is no such receipt, or it has expired. */
bool mutate_receipt_lookup(const struct entry *entry, struct slice producer, struct slice name,
                           struct stream_id *id);

/* For the table, one receipt with names of so many bytes, and an entry with packed fields of so many. */
int mutate_reserve_receipt(struct entry *entry, uint64_t name_bytes, uint64_t field_bytes);

/* ---- what commands do. Memory is reserved ---- */
/* Also counts the receipt, and drops those beyond the limits. */
void mutate_receipt_add(struct entry *entry, struct slice producer, struct slice name, struct stream_id id);
void mutate_idmp_count_duplicate(struct entry *entry);
void mutate_receipts_clear(struct entry *entry);

/* ---- one record each ---- */
/* Replaces a receipt of this name. */
int mutate_receipt_set(struct entry *entry, struct slice producer, struct slice name, struct stream_id id);
bool mutate_receipt_remove(struct entry *entry, struct slice producer, struct slice name); /* false: none */
int mutate_idmp_set_limits(struct entry *entry, struct stream_idmp_limits limits);
int mutate_idmp_set_counts(struct entry *entry, struct stream_idmp_counts counts);

#endif
