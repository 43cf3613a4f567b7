/* What the files of the hash family share. A field whose deadline has passed is dead for every reader from
 * that moment on; it is taken out by active expiry, or here by the first command that asks for it by name. */
#ifndef WEFT_COMMAND_HASH_HASH_H
#define WEFT_COMMAND_HASH_HASH_H

#include "command/command.h"
#include "store/mutate/mutate_hash.h"

/* The time against which deadlines are held. */
int64_t hash_now_ms(const struct command_context *ctx);
/* True: the field is there and alive (the entry may be absent). */
bool hash_peek(const struct command_context *ctx, const struct entry *entry, struct slice field,
               struct hash_field *out);
/* The same; a dead field is taken out, and with the last one the key goes. */
bool hash_get(struct command_context *ctx, struct entry *entry, struct slice field, struct hash_field *out);
/* Takes all due fields out, however many (unless they have to stay for now). */
void hash_drop_due(struct command_context *ctx, struct entry *entry);
/* Whether the field is there, has expired, and is this command's to remove or replace. */
bool hash_is_expiring(const struct command_context *ctx, const struct entry *entry, struct slice name);
/* Removes such fields among argv[first], argv[first + step], ... before argv[end], with one event. */
void hash_drop_due_among(struct command_context *ctx, struct entry *entry, int first, int end, int step);
/* Before a command looks at the fields that `count` arguments name: those that are due give one event. */
void hash_drop_due_together(struct command_context *ctx, struct entry *entry, int first, int count);

/* Replies the value of a field. False: there is none, and the reply is a null. */
bool hash_reply_field(struct command_context *ctx, struct entry *entry, struct slice name);
/* The same as an array, for `count` arguments. False: it has no room (room.h), and the reply is OOM. */
bool hash_reply_fields(struct command_context *ctx, struct entry *entry, int first, int count);

/* The value of a field as it is stored in this hash. */
static inline void hash_reply_value(struct reply *reply, const struct value *hash,
                                    const struct hash_field *field)
{
    reply_bulk_stored(reply, field->value, hash->slab, field->field.ptr);
}

#endif
