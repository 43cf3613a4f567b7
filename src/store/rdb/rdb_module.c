/* See rdb_module.h. */
#include "store/rdb/rdb_module.h"

#include <stdio.h>

#define NAME_LEN     9
#define VERSION_BITS 10

static const char letters[] = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";

static void find_format(struct rdb_module *module)
{
    for (int code = 0; code < ITEM_TYPE_COUNT; code++) {
        const struct value_type *type = value_type_of(code);
        for (size_t i = 0; i < ARRAY_LEN(type->formats); i++) {
            const struct module_format *format = &type->formats[i];
            if (!format->name || strcmp(format->name, module->name) != 0) continue;
            module->type = code;
            if (module->version < 32 && format->versions >> module->version & 1) module->format = format;
        }
    }
}

int rdb_module_read_id(struct rdb_reader *r, struct rdb_module *module)
{
    uint64_t id;
    TRY(rdb_read_len(r, &id));
    *module = (struct rdb_module){.version = id % (1U << VERSION_BITS)};
    id >>= VERSION_BITS;
    for (int i = NAME_LEN - 1; i >= 0; i--, id >>= 6) module->name[i] = letters[id & 63];
    find_format(module);
    return RDB_OK;
}

bool rdb_module_open_dump(struct slice payload, struct rdb_module *module, struct rdb_reader *fields)
{
    struct rdb_dump_head head;
    if (payload.len < RDB_FOOTER_SIZE || rdb_read_dump_head(payload.ptr, payload.len, &head) != RDB_OK)
        return false;
    const uint8_t *bytes = (const uint8_t *)payload.ptr;
    *fields = (struct rdb_reader){.at = bytes + head.len, .end = bytes + payload.len - RDB_FOOTER_SIZE};
    return head.type == RDB_MODULE_2 && rdb_module_read_id(fields, module) == RDB_OK;
}

const char *rdb_module_describe(const struct rdb_module *module, char text[RDB_MODULE_TEXT_MAX])
{
    if (module->type == ITEM_STRING)
        snprintf(text, RDB_MODULE_TEXT_MAX, "the module type '%s'", module->name);
    else
        snprintf(text, RDB_MODULE_TEXT_MAX, "the module type '%s' in version %u", module->name,
                 module->version);
    return text;
}

static int read_tag(struct rdb_reader *r, enum rdb_module_tag expected)
{
    uint64_t tag;
    TRY(rdb_read_len(r, &tag));
    return tag == expected ? RDB_OK : RDB_CORRUPT;
}

int rdb_module_read_unsigned(struct rdb_reader *r, uint64_t *out)
{
    TRY(read_tag(r, RDB_TAG_UNSIGNED));
    return rdb_read_len(r, out);
}

/* Redis saves these with the tag of unsigned numbers, although it defines one for them. */
int rdb_module_read_signed(struct rdb_reader *r, int64_t *out)
{
    uint64_t tag;
    TRY(rdb_read_len(r, &tag));
    return tag == RDB_TAG_SIGNED || tag == RDB_TAG_UNSIGNED ? rdb_read_len(r, (uint64_t *)out) : RDB_CORRUPT;
}

int rdb_module_read_double(struct rdb_reader *r, double *out)
{
    uint64_t bits;
    TRY(read_tag(r, RDB_TAG_DOUBLE));
    TRY(rdb_read_little(r, sizeof bits, &bits));
    memcpy(out, &bits, sizeof bits);
    return RDB_OK;
}

int rdb_module_read_string(struct rdb_reader *r, struct slice *out)
{
    TRY(read_tag(r, RDB_TAG_STRING));
    return rdb_read_string(r, &r->first, out);
}

int rdb_module_read_end(struct rdb_reader *r)
{
    return read_tag(r, RDB_TAG_END);
}

void rdb_module_write_begin(struct rdb_writer *w, const struct slice *key, const char *name, unsigned version)
{
    uint64_t id = 0;
    CHECK(strspn(name, letters) == NAME_LEN && version >> VERSION_BITS == 0);
    for (int i = 0; i < NAME_LEN; i++) id = id << 6 | (uint64_t)(strchr(letters, name[i]) - letters);
    rdb_write_type(w, RDB_MODULE_2, key);
    rdb_write_len(w, id << VERSION_BITS | version);
}

void rdb_module_write_unsigned(struct rdb_writer *w, uint64_t value)
{
    rdb_write_len(w, RDB_TAG_UNSIGNED);
    rdb_write_len(w, value);
}

void rdb_module_write_double(struct rdb_writer *w, double value)
{
    rdb_write_len(w, RDB_TAG_DOUBLE);
    rdb_write_double(w, value);
}

void rdb_module_write_string(struct rdb_writer *w, struct slice value)
{
    rdb_write_len(w, RDB_TAG_STRING);
    rdb_write_string(w, value.ptr, value.len);
}

void rdb_module_write_string_head(struct rdb_writer *w, uint64_t len)
{
    rdb_write_len(w, RDB_TAG_STRING);
    rdb_write_len(w, len);
}

uint16_t rdb_module_write_end(struct rdb_writer *w)
{
    enum { VERSION_MODULES = 8 };
    rdb_write_len(w, RDB_TAG_END);
    return VERSION_MODULES;
}
