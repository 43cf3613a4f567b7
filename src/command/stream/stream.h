/* stream: what the files of the stream commands share: arguments that are IDs, and entries as replies. Each
 * *_arg function replies the error itself and returns false. Threading: the partition's holder. */
#ifndef WEFT_COMMAND_STREAM_STREAM_H
#define WEFT_COMMAND_STREAM_STREAM_H

#include "command/command.h"
#include "types/stream_group.h"

/* Text as an ID: ms-seq; ms, of which `missing_seq` makes an ID; or, where `auto_seq` is given, ms-*. Replies
 * nothing. */
bool stream_id_parse(struct slice text, uint64_t missing_seq, struct stream_id *id, bool *auto_seq);
bool stream_id_arg(struct command_context *ctx, int index, struct stream_id *id, bool *auto_seq);
/* Also '-' and '+'. */
bool stream_id_or_end_arg(struct command_context *ctx, int index, struct stream_id *id);
/* An end of an interval: an ID, '-', '+', or '(' and an ID that is not part of it. Makes it inclusive. */
bool stream_interval_arg(struct command_context *ctx, int index, bool start, struct stream_id *id);

void stream_reply_id(struct reply *reply, struct stream_id id);
/* [ID, [field, value, ...]]; takes the fields off the entry. */
void stream_reply_entry(struct reply *reply, struct stream_entry *entry);

/* KEEPREF, DELREF or ACKED; false: the argument is none of them. Replies nothing. */
bool stream_references_arg(const struct command_context *ctx, int index, enum stream_references *references);

/* ---- stream_idmp.c, for XADD ---- */
struct stream_idmp {
    struct slice producer; /* empty: the option was not given */
    struct slice name;     /* empty for IDMPAUTO, until stream_idmp_begin() */
    uint8_t digest[16];    /* backs the name of IDMPAUTO */
};
/* IDMP or IDMPAUTO at *index, with enough arguments behind it; moves it to the last one. */
bool stream_idmp_arg(struct command_context *ctx, int *index, struct stream_idmp *idmp);
/* Before the entry, whose fields begin at argv[first], is added. True: memory is reserved for it and its
 * receipt. False: replied with the ID that the entry has got before, or an error. */
bool stream_idmp_begin(struct command_context *ctx, struct entry *entry, int first, bool id_given,
                       struct stream_idmp *idmp);

/* Opens the stream at argv[1] and its group argv[2]. False: replied that one of them is not there, or
 * WRONGTYPE. */
bool stream_open_group(struct command_context *ctx, struct entry *entry, struct stream_group **group);
/* May the consumer at this argument have something? Replies if the name is reserved. */
bool stream_consumer_arg(struct command_context *ctx, int index);
/* NOGROUP, of XGROUP and XINFO, where both stand one further on. */
void stream_error_no_group(struct command_context *ctx);

#endif
