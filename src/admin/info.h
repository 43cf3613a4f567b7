/* info: what INFO's files share: the sections, which are generated from metrics.json, and what they call. All
 * write plain text, not a reply. */
#ifndef WEFT_ADMIN_INFO_H
#define WEFT_ADMIN_INFO_H

#include "shard/pubsub/topic.h"
#include "telemetry/snapshot.h"

typedef void info_writer(const struct snapshot *s, struct buffer *out);

struct info_section {
    const char *name, *title;
    info_writer *write;
    unsigned parts; /* of the report that it needs */
    enum { INFO_BY_DEFAULT, INFO_BY_ALL, INFO_BY_NAME } shown;
};
extern const struct info_section info_sections[]; /* up to one without a name */

/* ---- info.c: a line each ---- */
void info_line(struct buffer *out, const char *format, ...) __attribute__((format(printf, 2, 3)));
void info_text(struct buffer *out, const char *field, const char *text);
void info_signed(struct buffer *out, const char *field, int64_t value);
void info_unsigned(struct buffer *out, const char *field, uint64_t value);
#define INFO_NUMBER(out, field, value)                                                                       \
    _Generic((value) + 0, uint64_t: info_unsigned, default: info_signed)(out, field, value)
void info_seconds(struct buffer *out, const char *field, uint64_t us);
void info_decimal(struct buffer *out, const char *field, double value, bool is_percent); /* as "%.2f" */
void info_human(struct buffer *out, const char *field, uint64_t bytes); /* "1.50K", as Redis writes sizes */

/* ---- info_lines.c: lines with several figures ---- */
info_writer info_compiler, info_supervisor, info_listeners, info_threads, info_followers, info_commands,
    info_errors, info_percentiles, info_peers, info_sites, info_identity, info_home, info_databases,
    info_sizes, info_shards, info_modules, info_downgrade;

#endif
