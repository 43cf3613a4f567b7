/* doctor_case: gathers what the doctor examines (doctor/doctor.h): the flight recorder's seconds, and by one
 * scatter what only shards know. For the handlers of DOCTOR; malloc'ed, about 0.4 MB and 0.1 MB a shard. */
#ifndef WEFT_TELEMETRY_DOCTOR_CASE_H
#define WEFT_TELEMETRY_DOCTOR_CASE_H

#include "base/buffer.h"
#include "command/command.h"
#include "doctor/doctor.h"

struct examination {
    struct doctor_case c;
    struct doctor_finding findings[DOCTOR_CAUSES];
    size_t count;
    int64_t zero_us; /* the wall clock, when the monotonic one was 0 */
    const struct node *node;
    struct slice note; /* as given to examination_ask() */
    struct command_sums {
        uint64_t calls, failed, ns;
    } commands[COMMAND_COUNT_MAX];
};

/* Writes the whole reply, on any thread. */
typedef void examination_reply(const struct examination *examination, struct reply *out);

/* For a scatter handler, unless scatter_reply() was true: asks the shards, or replies an error. The telemetry
 * actor examines their answers, and calls `reply`. Without `shows_names` no finding has a key or an address.
 * `note` is copied. */
void examination_ask(struct command_context *ctx, bool shows_names, struct slice note,
                     examination_reply *reply);

/* doctor_commands.c: as plain text, for people. */
void examination_write(const struct examination *examination, struct buffer *out);
void examination_reply_text(struct reply *out, struct buffer *text); /* frees `text` */
void examination_print(struct buffer *out, const char *format, ...) __attribute__((format(printf, 2, 3)));

#endif
