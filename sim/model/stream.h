/* What the stream*.c files share. */
#ifndef WEFT_SIM_MODEL_STREAM_H
#define WEFT_SIM_MODEL_STREAM_H

#include "sim/model/collections.h"

/* A delivered entry that was not acknowledged. */
struct model_pending {
    struct model_stream_id id;
    struct slice consumer; /* owned */
    int64_t delivered_ms, deliveries;
    uint64_t release; /* XNACK has released it, as the so-manieth of its group; the consumer is "". Else 0 */
};

struct model_group {
    struct slice name; /* owned */
    struct model_stream_id last;
    struct texts consumers;        /* sorted */
    struct model_pending *pending; /* by ID */
    size_t pending_count;
    uint64_t releases;
};

struct model_receipt {
    struct slice producer, name; /* owned */
    struct model_stream_id id;
    bool may_be_gone; /* it had expired when the server could free it; this matters if the clock goes back */
};

enum model_references { MODEL_KEEPREF, MODEL_DELREF, MODEL_ACKED };

/* ---- for stream_newer.c ---- */
void model_remove_entry(struct model_stream *stream, size_t i);
struct model_group *model_find_group(const struct model_stream *stream, struct slice name);
struct model_group *model_open_group(struct model_context *c, struct model_stream **stream,
                                     const struct value **error);
/* Where the ID is or belongs. */
size_t model_find_pending(const struct model_group *group, struct model_stream_id id, bool *found);
void model_remove_pending(struct model_group *group, size_t i);
/* `deliveries` is added to those there have been. */
void model_deliver(struct model_context *c, struct model_group *group, struct model_stream_id id,
                   struct slice consumer, int64_t deliveries);

/* ---- of stream_newer.c ---- */
bool stream_read_references(struct model_context *c, size_t i, enum model_references *references);
/* Before an entry is removed. False: it stays. */
bool stream_let_go(struct model_stream *stream, enum model_references references, struct model_stream_id id);
/* The reply to XADD IDMP if that is a duplicate, else NULL. */
const struct value *stream_want_duplicate(struct model_context *c, struct model_stream *stream,
                                          struct slice producer, struct slice name);
void stream_add_receipt(struct model_context *c, struct model_stream *stream, struct slice producer,
                        struct slice name, struct model_stream_id id);
void model_receipts_free(struct model_stream *stream);
void model_receipts_copy(struct model_stream *to, const struct model_stream *from);

void model_groups_free(struct model_stream *stream);
void model_groups_copy(struct model_stream *to, const struct model_stream *from);

/* The stream at a key; NULL if there is none, or (*error) something else. */
struct model_stream *model_stream_at(struct model_context *c, struct slice key, const struct value **error);

/* Strikes out the beginnings for which `want` expects another reply than the one that came. Returns what was
 * wanted (of the last beginning tried, if no one fits). */
const struct value *stream_observe(struct model_context *c, struct model_stream *stream,
                                   const struct value *(*want)(struct model_context *c,
                                                               const struct model_stream *stream,
                                                               size_t begin, const void *what),
                                   const void *what);

int stream_id_order(struct model_stream_id a, struct model_stream_id b);
/* ms-seq, ms (seq is then `missing`), and if auto_seq is given ms-*. */
bool stream_read_id(struct slice text, uint64_t missing, struct model_stream_id *id, bool *auto_seq);
/* One end of an interval: '-', '+', an ID, or '(' and an ID. */
bool stream_read_end(struct slice text, uint64_t missing, struct model_stream_id *id, bool *open);
/* The next ID, the one before; false if there is none. */
bool stream_next_id(struct model_stream_id *id);
bool stream_previous_id(struct model_stream_id *id);
struct slice stream_id_text(struct model_context *c, struct model_stream_id id);
/* The text is this sign. */
bool stream_is_sign(struct slice text, char sign);
const struct value *stream_want_bad_id(struct model_context *c);
/* [ID, [field, value, ...]] */
const struct value *stream_want_entry(struct model_context *c, const struct model_entry *entry);

#endif
