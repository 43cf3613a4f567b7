/* Snapshots of Redis and Valkey (contract in rdb_file.h). */
#include "store/rdb/rdb_file.h"

#include "base/check.h"
#include "base/crc.h"
#include "store/rdb/rdb_index.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#define VERSION_WITH_SUM 5
#define KEPT_BUFFER_MAX  (4U << 20) /* a larger one is not reused for the next value */

/* s: a string; l: a length; d: a double as text; m: a module's fields, up to their end mark; a digit: so many
 * bytes; (...): a count, and so often what is between them; t...): the same with the ID of a hash template,
 * once for each of its fields. Values have their key in front. */
static const char *const forms[256] = {
    [RDB_STRING] = "s",
    [RDB_LIST] = "(s)",
    [RDB_SET] = "(s)",
    [RDB_ZSET] = "(sd)",
    [RDB_HASH] = "(ss)",
    [RDB_ZSET_2] = "(s8)",
    [RDB_MODULE] = "l", /* read no further than to its name */
    [RDB_MODULE_2] = "lm",
    [RDB_HASH_ZIPMAP] = "s",
    [RDB_LIST_ZIPLIST] = "s",
    [RDB_SET_INTSET] = "s",
    [RDB_ZSET_ZIPLIST] = "s",
    [RDB_HASH_ZIPLIST] = "s",
    [RDB_LIST_QUICKLIST] = "(s)",
    [RDB_STREAM_LISTPACKS] = "(ss)lll(sll(888l)(s8(88)))",
    [RDB_HASH_LISTPACK] = "s",
    [RDB_ZSET_LISTPACK] = "s",
    [RDB_LIST_QUICKLIST_2] = "(ls)",
    [RDB_STREAM_LISTPACKS_2] = "(ss)llllllll(slll(888l)(s8(88)))",
    [RDB_SET_LISTPACK] = "s",
    [RDB_STREAM_LISTPACKS_3] = "(ss)llllllll(slll(888l)(s88(88)))",
    [RDB_HASH_METADATA_PRE_GA] = "(lss)",
    [RDB_HASH_LISTPACK_EX_PRE_GA] = "s",
    [RDB_HASH_METADATA] = "8(lss)",
    [RDB_HASH_LISTPACK_EX] = "8s",
    [RDB_STREAM_LISTPACKS_4] = "(ss)llllllll(slll(888l)(s88(88)))ll(s(sll))ll",
    [RDB_STREAM_LISTPACKS_5] = "(ss)llllllll(slll(888l)(s88(88))(88))ll(s(sll))ll",
    [RDB_HASH_TEMPLATE_LISTPACK_REF] = "s",
    [RDB_HASH_TEMPLATE_ARRAY_REF] = "ts)",
    [RDB_VALKEY_HASH_2] = "(ss8)",
    [RDB_FILE_HASH_TEMPLATE] = "l(s)",
    [RDB_FILE_KEY_METADATA] = "(4m)",
    [RDB_FILE_SLOT_INFO] = "lll",
    [RDB_FILE_LIBRARY] = "s",
    [RDB_FILE_MODULE] = "lm",
    [RDB_FILE_IDLE] = "l",
    [RDB_FILE_FREQUENCY] = "1",
    [RDB_FILE_NOTE] = "ss",
    [RDB_FILE_SIZES] = "ll",
    [RDB_FILE_DEADLINE_MS] = "8",
    [RDB_FILE_DEADLINE_S] = "4",
    [RDB_FILE_DATABASE] = "l",
};

void rdb_file_init(struct rdb_file *file, const struct rdb_file_visitor *visitor, bool checks)
{
    *file = (struct rdb_file){.visitor = visitor, .checks = checks, .key.deadline_ms = RDB_NO_DEADLINE};
}

void rdb_file_free(struct rdb_file *file)
{
    free(file->name.bytes);
    free(file->value.bytes);
    free(file->second.bytes);
    rdb_templates_free(&file->templates);
}

__attribute__((format(printf, 3, 4))) static int fail(struct rdb_file *file, int result, const char *format,
                                                      ...)
{
    va_list args;
    va_start(args, format);
    vsnprintf(file->why, sizeof file->why, format, args);
    va_end(args);
    return file->result = result;
}

/* ---- where an item ends ---- */

enum { WHOLE = 1, AT_LONG_STRING }; /* beside RDB_OK: there is more to come; and errors */

static int measure_module_field(struct rdb_form *form, struct rdb_reader *r)
{
    bool is_last;
    TRY(rdb_measure_module_field(r, &form->skip, &is_last));
    if (!is_last) form->at--;
    return RDB_OK;
}

static int enter_loop(struct rdb_form *form, struct rdb_reader *r)
{
    uint64_t count;
    TRY(rdb_read_len(r, &count));
    if (count > 0) {
        form->loops[form->depth++] = (struct rdb_loop){form->at, count};
        return RDB_OK;
    }
    for (int open = 1; open > 0; form->at++) open += *form->at == '(' ? 1 : *form->at == ')' ? -1 : 0;
    return RDB_OK;
}

/* Without its template the value ends at the ID, and end_value() refuses it. */
static int enter_template(struct rdb_file *file, struct rdb_reader *r)
{
    struct rdb_form *form = &file->form;
    uint64_t id;
    TRY(rdb_read_len(r, &id));
    const uint64_t count = rdb_templates_count_fields(&file->templates, id);
    if (count > 0)
        form->loops[form->depth++] = (struct rdb_loop){form->at, count};
    else
        form->at = "";
    file->lacks_template = count == 0;
    return RDB_OK;
}

static void repeat_loop(struct rdb_form *form)
{
    struct rdb_loop *loop = &form->loops[form->depth - 1];
    if (--loop->left)
        form->at = loop->begin;
    else
        form->depth--;
}

static int measure_one(struct rdb_file *file, struct rdb_reader *r)
{
    struct rdb_form *form = &file->form;
    uint64_t number;
    char what = *form->at++;
    switch (what) {
    case 's': return rdb_measure_string(r, &form->skip);
    case 'm': return measure_module_field(form, r);
    case 'l': return rdb_read_len(r, &number);
    case '(': return enter_loop(form, r);
    case 't': return enter_template(file, r);
    case ')': repeat_loop(form); return RDB_OK;
    case 'd':
        TRY(rdb_read_little(r, 1, &number));
        form->skip = number < 253 ? number : 0;
        return RDB_OK;
    default: form->skip = (uint64_t)(what - '0'); return RDB_OK;
    }
}

static bool is_at_long_string(const struct rdb_file *file, struct rdb_reader ahead)
{
    struct rdb_long_string string;
    return file->has_name && file->is_wanted && rdb_long_string_begin(&string, &ahead);
}

static int measure(struct rdb_file *file, struct rdb_reader *r)
{
    struct rdb_form *form = &file->form;
    for (;;) {
        size_t left = rdb_bytes_left(r);
        if (form->skip > left) {
            form->skip -= left;
            r->at = r->end;
            return RDB_OK;
        }
        r->at += form->skip;
        form->skip = 0;
        if (!*form->at) return WHOLE;
        if (*form->at == 'm' && is_at_long_string(file, *r)) return AT_LONG_STRING;
        const char *at = form->at;
        const uint8_t *start = r->at;
        int result = measure_one(file, r);
        if (result == RDB_OK) continue;
        if (r->end - start >= RDB_FILE_UNUSED_MAX) return result;
        form->at = at; /* wrong, or just not there yet */
        form->skip = 0;
        r->at = start;
        return RDB_OK;
    }
}

/* ---- what is needed longer than its piece ---- */

static int reserve(struct rdb_file *file, struct rdb_scratch *to, size_t at, size_t len)
{
    if (to->capacity - at < len) {
        size_t capacity = at + len > 2 * to->capacity ? at + len : 2 * to->capacity;
        uint8_t *grown = realloc(to->bytes, capacity);
        if (!grown) return fail(file, RDB_NO_MEMORY, "out of memory for a value of more than %zu bytes", at);
        to->bytes = grown;
        to->capacity = capacity;
    }
    return RDB_OK;
}

static int append(struct rdb_file *file, struct rdb_scratch *to, size_t at, const void *bytes, size_t len)
{
    TRY(reserve(file, to, at, len));
    if (len) memcpy(to->bytes + at, bytes, len);
    return RDB_OK;
}

/* Of such data only the ID is read. That of valkey-search holds all its vectors. */
static bool is_in_foreign_module_data(const struct rdb_file *file)
{
    struct rdb_module module;
    if (file->item != RDB_FILE_MODULE || !file->kept) return false;
    struct rdb_reader head = {.at = file->value.bytes, .end = file->value.bytes + file->kept};
    return rdb_module_read_id(&head, &module) == RDB_OK && !rdb_redisearch_is_module(&module);
}

/* The bytes of an unfinished item. */
static int keep(struct rdb_file *file, const uint8_t *bytes, size_t len)
{
    if (file->has_name ? !file->is_wanted : is_in_foreign_module_data(file)) return RDB_OK;
    TRY(append(file, &file->value, file->kept, bytes, len));
    file->kept += len;
    return RDB_OK;
}

static int keep_name(struct rdb_file *file)
{
    if (!file->has_name || !file->key.in_place || !file->is_wanted) return RDB_OK;
    file->key.in_place = false;
    if (!file->key.name.len) return RDB_OK;
    TRY(append(file, &file->name, 0, file->key.name.ptr, file->key.name.len));
    file->key.name.ptr = (const char *)file->name.bytes;
    return RDB_OK;
}

/* It is kept as an uncompressed string with a 32-bit length. */
static int begin_long_string(struct rdb_file *file, struct rdb_reader *r)
{
    uint8_t head[6] = {RDB_TAG_STRING, 0x80};
    CHECK(rdb_long_string_begin(&file->long_string, r));
    file->long_string.keeps_only_head = file->only_validates && file->has_opaque_strings;
    for (int i = 0; i < 4; i++) head[5 - i] = (uint8_t)(file->long_string.len >> 8 * i);
    return keep(file, head, sizeof head);
}

/* True: it is complete. */
static bool keep_long_string(struct rdb_file *file, struct rdb_reader *r)
{
    struct rdb_long_string *string = &file->long_string;
    while (string->stored_left) {
        if (!rdb_bytes_left(r) ||
            reserve(file, &file->value, file->kept + string->written, RDB_LONG_STRING_STEP) != RDB_OK)
            return false;
        if (rdb_long_string_take(string, r, file->value.bytes + file->kept) != RDB_OK) {
            fail(file, RDB_CORRUPT, "a compressed string is damaged");
            return false;
        }
    }
    file->kept += string->len;
    return true;
}

/* ---- items ---- */

#define KEY_SHOWN 64 /* bytes */

static void show_key(const struct rdb_file *file, char key[KEY_SHOWN + 1])
{
    size_t len = file->key.name.len < KEY_SHOWN ? file->key.name.len : KEY_SHOWN;
    for (size_t i = 0; i < len; i++) {
        char c = file->key.name.ptr[i];
        key[i] = c >= ' ' && c <= '~' ? c : '?';
    }
    key[len] = 0;
}

/* Looks at the ID in front of a module's value, if that has come. Every reader refuses a type that weft
 * lacks, whether it wants the key or not. */
static int check_module(struct rdb_file *file, struct rdb_reader ahead)
{
    char text[RDB_MODULE_TEXT_MAX], key[KEY_SHOWN + 1];
    struct rdb_module module;
    if (rdb_module_read_id(&ahead, &module) != RDB_OK) return RDB_OK;
    if (module.format && file->key.type == RDB_MODULE_2) {
        file->has_opaque_strings = module.format->has_opaque_strings;
        file->is_wanted = file->visitor->wants(file->visitor->context, file->key.name);
        return RDB_OK;
    }
    show_key(file, key);
    return fail(file, RDB_UNSUPPORTED, "the key '%s' has a value of %s, which weft does not support", key,
                rdb_module_describe(&module, text));
}

static int refuse_type(struct rdb_file *file)
{
    char key[KEY_SHOWN + 1];
    show_key(file, key);
    return fail(file, RDB_UNKNOWN_TYPE,
                "the key '%s' in database %" PRIu64
                " has a value of type %u%s, which weft cannot read (%s RDB "
                "version %u)",
                key, file->key.db, file->item, rdb_unknown_type_hint(file->item, file->is_valkey),
                file->is_valkey ? "Valkey" : "Redis", file->version);
}

static int check_definitions(struct rdb_file *file, int result)
{
    if (result == RDB_OK) return RDB_OK;
    return fail(file, result,
                result == RDB_NO_MEMORY ? "out of memory for the definition of a search index"
                                        : "the definition of a search index is damaged");
}

/* It is checked here, since a visitor that only verifies the file ignores it. */
static int take_definition(struct rdb_file *file, struct slice code)
{
    size_t count;
    struct slice *words = index_definition_read(code, &count);
    if (!words) return check_definitions(file, count ? RDB_NO_MEMORY : RDB_CORRUPT);
    free(words);
    return check_definitions(file, file->visitor->library(file->visitor->context, code));
}

static int end_module(struct rdb_file *file, struct rdb_reader *r)
{
    struct rdb_module module;
    size_t len = strlen(file->skipped_names), room = sizeof file->skipped_names - len;
    TRY(rdb_module_read_id(r, &module));
    if (rdb_redisearch_is_module(&module)) {
        const int result = rdb_redisearch_read(r, &module, file->visitor->library, file->visitor->context);
        if (result != RDB_CORRUPT) return check_definitions(file, result);
    }
    file->skipped_modules++;
    if (!strstr(file->skipped_names, module.name) && room >= sizeof ", ''" + sizeof module.name)
        snprintf(file->skipped_names + len, room, "%s'%s'", len ? ", " : "", module.name);
    return RDB_OK;
}

static bool has_templates(const struct rdb_file *file)
{
    return !file->is_valkey && file->version >= RDB_VERSION_TEMPLATES;
}

static int refuse_template(struct rdb_file *file, int result)
{
    if (result == RDB_NO_MEMORY) return fail(file, result, "out of memory for a hash template");
    return fail(file, result, "a hash template is missing, damaged or defined twice");
}

static int expand_template(struct rdb_file *file)
{
    if (LIKELY(!rdb_type_refers_to_template(file->key.type))) return RDB_OK;
    const int result = rdb_templates_expand(&file->templates, &file->key.type, &file->key.value);
    file->key.in_place = false;
    return result == RDB_OK ? RDB_OK : refuse_template(file, result);
}

static int end_template(struct rdb_file *file, struct rdb_reader *r)
{
    const int result = rdb_templates_add(&file->templates, r);
    return result == RDB_OK ? RDB_OK : refuse_template(file, result);
}

/* Valkey's types part from Redis's at 22. */
static bool is_known_type(const struct rdb_file *file)
{
    if (rdb_type_refers_to_template(file->item)) return has_templates(file);
    return forms[file->item] && file->item < (file->is_valkey ? RDB_HASH_METADATA_PRE_GA + 1 : RDB_TYPES);
}

static bool is_of_module(const struct rdb_file *file)
{
    return file->key.type == RDB_MODULE || file->key.type == RDB_MODULE_2;
}

static int end_name(struct rdb_file *file, struct rdb_reader *r)
{
    const char *begin = (const char *)r->at, *end = (const char *)r->end;
    if (rdb_read_string(r, &file->name, &file->key.name) != RDB_OK)
        return fail(file, RDB_CORRUPT, "a key's name is damaged");
    if (!is_known_type(file)) return refuse_type(file);
    file->key.in_place = file->key.name.ptr >= begin && file->key.name.ptr < end;
    file->has_name = true;
    file->is_wanted = is_of_module(file) || file->visitor->wants(file->visitor->context, file->key.name);
    if (file->kept) TRY(keep_name(file)); /* the value comes to where it is */
    file->form = (struct rdb_form){.at = forms[file->key.type]};
    return RDB_OK;
}

static int end_value(struct rdb_file *file, struct rdb_reader *r)
{
    file->inside = file->has_name = false;
    if (file->lacks_template) return refuse_template(file, RDB_CORRUPT);
    if (file->is_wanted) {
        file->key.value = (struct slice){(const char *)r->at, rdb_bytes_left(r)};
        file->key.in_place &= !file->kept;
        file->key.is_disposable = file->kept >= RDB_LONG_STRING_MIN;
        TRY(expand_template(file));
        int result = file->visitor->key(file->visitor->context, &file->key);
        if (result != RDB_OK && file->result == RDB_OK)
            return fail(file, result, "a value of type %u could not be loaded", file->key.type);
    }
    file->key.deadline_ms = RDB_NO_DEADLINE;
    file->key.has_metadata = false;
    return RDB_OK;
}

static int end_note(struct rdb_file *file, struct rdb_reader *r)
{
    struct slice name, value;
    if (rdb_read_string(r, &file->name, &name) != RDB_OK ||
        rdb_read_string(r, &file->second, &value) != RDB_OK)
        return fail(file, RDB_CORRUPT, "an auxiliary (AUX) field is damaged");
    if (slice_equal(name, SLICE(RDB_INDEX_NOTE))) return take_definition(file, value);
    file->visitor->note(file->visitor->context, name, value);
    return RDB_OK;
}

static int end_library(struct rdb_file *file, struct rdb_reader *r)
{
    struct slice code;
    if (rdb_read_string(r, &file->name, &code) != RDB_OK)
        return fail(file, RDB_CORRUPT, "a function library is damaged");
    if (index_is_definition(code)) return take_definition(file, code); /* 0.4.0 takes it for a library */
    if (file->visitor->library(file->visitor->context, code) == RDB_OK) return RDB_OK;
    return fail(file, RDB_NO_MEMORY, "out of memory for a function library");
}

static int end_file(struct rdb_file *file, struct rdb_reader *r)
{
    uint64_t sum = 0;
    if (file->version >= VERSION_WITH_SUM) TRY(rdb_read_little(r, 8, &sum));
    file->ended = true;
    if (sum == 0 || !file->checks || sum == file->sum) return RDB_OK;
    return fail(file, RDB_BAD_FOOTER,
                "the file is damaged: its stored checksum is %016" PRIx64
                ", but the computed one is %016" PRIx64,
                sum, file->sum);
}

/* All of an item is in `r`. */
static int end_item(struct rdb_file *file, struct rdb_reader *r)
{
    uint64_t number;
    if (file->item < RDB_FILE_ITEMS) return file->has_name ? end_value(file, r) : end_name(file, r);
    file->inside = false;
    switch (file->item) {
    case RDB_FILE_HASH_TEMPLATE: return end_template(file, r);
    case RDB_FILE_NOTE: return end_note(file, r);
    case RDB_FILE_LIBRARY: return end_library(file, r);
    case RDB_FILE_SIZES:
        TRY(rdb_read_len(r, &number));
        file->visitor->sizes(file->visitor->context, file->key.db, number);
        return RDB_OK;
    case RDB_FILE_DATABASE: return rdb_read_len(r, &file->key.db);
    case RDB_FILE_DEADLINE_MS:
    case RDB_FILE_DEADLINE_S:
        TRY(rdb_read_little(r, (uint32_t)rdb_bytes_left(r), &number));
        file->key.deadline_ms = (int64_t)(file->item == RDB_FILE_DEADLINE_S ? number * 1000 : number);
        return RDB_OK;
    case RDB_FILE_MODULE: return end_module(file, r);
    case RDB_FILE_KEY_METADATA: file->key.has_metadata = true; return RDB_OK;
    case RDB_FILE_END: return end_file(file, r);
    default: return RDB_OK; /* when a key was used */
    }
}

static int begin_item(struct rdb_file *file, uint8_t item)
{
    file->item = file->key.type = item;
    file->inside = true;
    file->kept = 0;
    if (file->is_valkey && item == RDB_HASH_METADATA_PRE_GA) file->key.type = RDB_VALKEY_HASH_2;
    if (item == RDB_FILE_END) {
        file->form = (struct rdb_form){.at = file->version >= VERSION_WITH_SUM ? "8" : ""};
        return RDB_OK;
    }
    if (file->is_valkey && item == RDB_FILE_SLOT_IMPORT)
        return fail(file, RDB_UNSUPPORTED,
                    "the file was saved during a slot migration, so the imported slots are incomplete. Save "
                    "it again after the migration");
    /* Before Redis 8.6 only forks used the number of RDB_FILE_KEY_METADATA, each in its own way. */
    bool is_known = forms[item] && (item != RDB_FILE_KEY_METADATA || file->version > RDB_VERSION);
    if (item == RDB_FILE_HASH_TEMPLATE) is_known = has_templates(file);
    if (item >= RDB_FILE_ITEMS && !is_known)
        return fail(file, RDB_UNKNOWN_TYPE,
                    "the file contains opcode %u, which weft cannot read (%s RDB version %u)", item,
                    file->is_valkey ? "Valkey" : "Redis", file->version);
    file->form = (struct rdb_form){.at = item < RDB_FILE_ITEMS ? "s" : forms[item]};
    return RDB_OK;
}

/* Up to the end of an item, or either end of a long string. False: the bytes end before that. */
static bool take_item(struct rdb_file *file, struct rdb_reader *r)
{
    if (UNLIKELY(file->long_string.stored_left)) return keep_long_string(file, r);
    const uint8_t *from = r->at;
    const bool is_at_module_id = file->has_name && is_of_module(file) && *file->form.at == 'l';
    if (is_at_module_id && check_module(file, *r) != RDB_OK) return false;
    int measured = measure(file, r);
    size_t len = (size_t)(r->at - from);
    if (measured < 0) {
        fail(file, measured, "an entry of type %u is damaged", file->item);
        return false;
    }
    if (measured != WHOLE) {
        if (keep(file, from, len) != RDB_OK || keep_name(file) != RDB_OK) return false;
        return measured == AT_LONG_STRING && begin_long_string(file, r) == RDB_OK;
    }
    struct rdb_reader item = {.at = from, .end = r->at};
    if (file->kept) {
        if (keep(file, from, len) != RDB_OK) return false;
        item.at = file->value.bytes;
        item.end = item.at + file->kept;
    }
    int result = end_item(file, &item);
    if (UNLIKELY(file->kept > KEPT_BUFFER_MAX) && !file->inside) {
        free(file->value.bytes);
        file->value = (struct rdb_scratch){0};
    }
    file->kept = 0;
    if (result != RDB_OK && file->result == RDB_OK)
        fail(file, result, "an entry of type %u is damaged", file->item);
    return result == RDB_OK;
}

/* ---- the whole ---- */

static bool read_header(struct rdb_file *file, struct rdb_reader *r)
{
    uint32_t version = 0;
    if (rdb_bytes_left(r) < 9) return false;
    file->is_valkey = memcmp(r->at, "VALKEY", 6) == 0;
    bool is_ours = file->is_valkey || memcmp(r->at, "REDIS", 5) == 0;
    for (int i = file->is_valkey ? 6 : 5; i < 9; i++) {
        is_ours &= r->at[i] >= '0' && r->at[i] <= '9';
        version = version * 10 + (uint32_t)(r->at[i] - '0');
    }
    if (!is_ours || version == 0) fail(file, RDB_CORRUPT, "not a Redis or Valkey RDB file");
    file->version = (uint16_t)version;
    r->at += 9;
    return file->result == RDB_OK;
}

size_t rdb_file_take(struct rdb_file *file, const void *bytes, size_t len)
{
    struct rdb_reader r = {.at = bytes, .end = (const uint8_t *)bytes + len};
    const uint8_t *summed = r.at;
    if (!file->version && !read_header(file, &r)) return 0;
    while (file->result == RDB_OK && !file->ended) {
        if (!file->inside) {
            if (r.at == r.end || begin_item(file, *r.at++) != RDB_OK) break;
            if (file->item == RDB_FILE_END && file->checks) {
                file->sum = crc64(file->sum, summed, (size_t)(r.at - summed));
                summed = NULL;
            }
        }
        if (!take_item(file, &r)) break;
    }
    if (file->checks && summed && file->item != RDB_FILE_END)
        file->sum = crc64(file->sum, summed, (size_t)(r.at - summed));
    return (size_t)(r.at - (const uint8_t *)bytes);
}
