/* What the files of acl/ share. Nobody else includes it. */
#ifndef WEFT_ACL_INTERNAL_H
#define WEFT_ACL_INTERNAL_H

#include "acl/acl.h"
#include "base/bitmap.h"

enum acl_right { ACL_READ = 1, ACL_WRITE = 2 };

struct acl_pattern {
    uint64_t head, mask; /* what the first bytes of a key have to be: most patterns need no other look */
    struct slice text;   /* its own */
    uint8_t rights;      /* enum acl_right */
    bool is_prefix;      /* head and a star: nothing else to look at */
};

/* "+select|0": allowed with this first argument only. */
struct acl_first {
    uint16_t command;
    struct slice word; /* its own */
};

/* All zeros: every database. */
struct acl_databases {
    bool is_limited;
    struct bitmap256 allowed;
    struct slice rule; /* its own: "db=1,3", ascending; empty after `resetdbs` */
};

struct acl_selector {
    bool all_commands, all_keys, all_channels;
    bool future_commands; /* how its description begins: +@all or -@all */
    uint64_t commands[COMMAND_COUNT_MAX / 64];
    struct acl_pattern *keys;
    struct acl_first *firsts;
    uint32_t key_count, key_capacity, first_count, first_capacity;
    struct acl_texts channels;
    struct acl_databases databases;
    struct acl_texts rules; /* "+get" "-@write": what made the bits, as far as it still matters */
};

/* ---- texts.c ---- */
/* False: no memory. */
bool acl_text_copy(struct slice *to, struct slice from);
void acl_text_free(struct slice *text);
/* Room for one more item of this size; false: no memory, or too many. */
bool acl_reserve(void **items, uint32_t count, uint32_t *capacity, size_t size);
bool acl_texts_add(struct acl_texts *texts, struct slice text);
bool acl_texts_copy(struct acl_texts *to, const struct acl_texts *from);
int64_t acl_texts_find(const struct acl_texts *texts, struct slice text); /* -1: it is not there */
void acl_texts_remove(struct acl_texts *texts, uint32_t index);
void acl_texts_clear(struct acl_texts *texts);
uint64_t acl_texts_bytes(const struct acl_texts *texts);

/* ---- databases.c ---- */
void acl_databases_reset(struct acl_databases *databases, bool is_limited); /* to none, or to all */
/* `list`: what follows "db=". Anything but OK: nothing has changed. */
enum acl_rule_result acl_databases_set(struct acl_databases *databases, struct slice list);
bool acl_databases_copy(struct acl_databases *to, const struct acl_databases *from); /* false: no memory */
/* False: *at is the argument that names a forbidden database, or 0 if the command uses one unnamed. */
bool acl_databases_allow(const struct acl_databases *databases, struct acl_scope scope,
                         const struct command *command, const struct slice *argv, size_t argc, size_t *at);
static inline bool acl_databases_have(const struct acl_databases *databases, unsigned db)
{
    return !databases->is_limited || bitmap_has(&databases->allowed, db);
}

/* ---- foreign.c ---- */
bool acl_is_foreign(struct slice name); /* "vadd", "cluster|slot-stats", "@array" */

/* ---- selector.c ---- */
enum acl_rule_result acl_selector_set(struct acl_selector *selector, struct slice rule);
bool acl_selector_copy(struct acl_selector *to, const struct acl_selector *from);
void acl_selector_free(struct acl_selector *selector);
void acl_selector_describe(const struct acl_selector *selector, struct buffer *out);
uint64_t acl_selector_bytes(const struct acl_selector *selector);
static inline bool acl_selector_has(const struct acl_selector *selector, uint16_t command)
{
    return selector->commands[command / 64] >> (command % 64) & 1;
}

#endif
