/* What the files of acl/ share. Nobody else includes it. */
#ifndef WEFT_ACL_INTERNAL_H
#define WEFT_ACL_INTERNAL_H

#include "acl/acl.h"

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

struct acl_selector {
    bool all_commands, all_keys, all_channels;
    bool future_commands; /* how its description begins: +@all or -@all */
    uint64_t commands[COMMAND_COUNT_MAX / 64];
    struct acl_pattern *keys;
    struct acl_first *firsts;
    uint32_t key_count, key_capacity, first_count, first_capacity;
    struct acl_texts channels;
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

/* ---- foreign.c ---- */
bool acl_is_foreign(struct slice name); /* "delex", "client|capa", "@array" */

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
