/* SORT and SORT_RO: elements of a list, set or sorted set in order of themselves or of other keys' values
 * (BY), shown as themselves or as other keys' values (GET), replied or stored as a list (STORE).
 *
 * The elements and weights are slices into the values, which do not change until the reply is written; what
 * has no bytes of its own (integers) is formatted into `arena`. With BY or GET patterns the executor has
 * borrowed all partitions, as the keys are known only here.
 *
 * Order: by number, ties by bytes; ALPHA by bytes (Redis: by the locale, unless it stores); ties by BY
 * weights keep the order in which the elements come. DESC turns the comparison around, not the ties. A set
 * that is stored unsorted (BY without '*') is sorted by bytes, as Redis does, so that the result is
 * determined. Compared with a real Redis by test/differential. Cost: O(n), and a sort of what LIMIT shows; 48
 * bytes for each element up to there, twice.
 */
#include "command/command.h"
#include "command/room.h"

#include "base/mutant.h"
#include <stdlib.h>

#include "command/hash/hash.h"
#include "store/mutate/build.h"
#include "types/limits.h"
#include "types/list.h"
#include "types/set.h"
#include "types/zset.h"

struct sort_element {
    struct slice text;
    struct slice weight; /* ALPHA with BY; ptr NULL: the key is missing */
    double score;        /* without ALPHA */
    uint64_t position;   /* as it came */
};

struct sort_chunk {
    struct sort_chunk *next;
    size_t used, size;
    char bytes[];
};

struct sort {
    struct command_context *ctx;
    bool read_only;
    /* options */
    bool desc, alpha, unsorted;
    struct slice by; /* ptr NULL: none */
    int64_t limit_start, limit_count;
    int store_at; /* argv index of STORE's key; 0: none */
    int gets;
    /* elements */
    struct sort_element *elements;
    uint64_t count, room;  /* of them; when it is full only those stay that may be shown */
    uint64_t seen;         /* elements that came */
    uint64_t first, shown; /* what LIMIT leaves */
    uint64_t result_max;   /* bytes: with GET it can be many times as large as the source */
    size_t reply_start;
    bool invalid; /* one has no number */
    struct sort_chunk *arena;
    char *buffer; /* for a key's name or a number's text */
    size_t buffer_len;
    bool failed; /* out of memory */
    bool strays; /* a pattern names a key that this node does not serve */
};

/* ---- memory for the time of the command ---- */

static char *arena_take(struct sort *sort, size_t len)
{
    struct sort_chunk *chunk = sort->arena;
    if (!chunk || chunk->size - chunk->used < len) {
        size_t size = len > 16000 ? len : 16000;
        chunk = malloc(sizeof *chunk + size);
        if (!chunk) {
            sort->failed = true;
            return NULL;
        }
        *chunk = (struct sort_chunk){.next = sort->arena, .size = size};
        sort->arena = chunk;
    }
    chunk->used += len;
    return chunk->bytes + chunk->used - len;
}

/* Bytes that outlive the scratch space they are in. */
static struct slice arena_copy(struct sort *sort, struct slice text)
{
    char *bytes = arena_take(sort, text.len);
    if (!bytes) return (struct slice){"", 0};
    memcpy(bytes, text.ptr, text.len);
    return (struct slice){bytes, text.len};
}

/* Room for `len` bytes until the next call. */
static char *buffer_take(struct sort *sort, size_t len)
{
    if (len > sort->buffer_len) {
        char *grown = realloc(sort->buffer, len * 2);
        sort->failed |= !grown;
        if (!grown) return NULL;
        sort->buffer = grown;
        sort->buffer_len = len * 2;
    }
    return sort->buffer;
}

static void sort_free(struct sort *sort)
{
    while (sort->arena) {
        struct sort_chunk *next = sort->arena->next;
        free(sort->arena);
        sort->arena = next;
    }
    free(sort->elements);
    free(sort->buffer);
}

/* ---- options ---- */

/* Patterns reach any key, whatever the arguments name. */
static bool may_read(struct command_context *ctx, const char *option)
{
    if (command_reads_all_keys(ctx)) return true;
    reply_errorf(ctx->reply, "ERR %s option of SORT denied due to insufficient ACL permissions.", option);
    return false;
}

static bool parse_options(struct sort *sort)
{
    struct command_context *ctx = sort->ctx;
    bool reads_all = false; /* asked once: it looks at all arguments */
    sort->limit_count = -1;
    for (int i = 2; i < ctx->argc; i++) {
        int left = ctx->argc - i - 1;
        if (command_arg_is(ctx, i, "ASC")) {
            sort->desc = false;
        } else if (command_arg_is(ctx, i, "DESC")) {
            sort->desc = true;
        } else if (command_arg_is(ctx, i, "ALPHA")) {
            sort->alpha = true;
        } else if (command_arg_is(ctx, i, "LIMIT") && left >= 2) {
            if (!command_arg_int(ctx, i + 1, &sort->limit_start) ||
                !command_arg_int(ctx, i + 2, &sort->limit_count))
                return false;
            i += 2;
        } else if (!sort->read_only && command_arg_is(ctx, i, "STORE") && left >= 1) {
            sort->store_at = ++i;
        } else if (command_arg_is(ctx, i, "BY") && left >= 1) {
            sort->by = ctx->argv[++i];
            if (!memchr(sort->by.ptr, '*', sort->by.len))
                sort->unsorted = true;
            else if (!reads_all && !(reads_all = may_read(ctx, "BY")))
                return false;
        } else if (command_arg_is(ctx, i, "GET") && left >= 1) {
            sort->gets++;
            i++;
            if (!reads_all && !(reads_all = may_read(ctx, "GET"))) return false;
        } else {
            command_error_syntax(ctx);
            return false;
        }
    }
    return true;
}

/* ---- other keys' values ---- */

/* The value that a pattern names for an element: '#' is the element, "a*b" the string at that key, "a*b->f" a
 * hash's field. An integer's text is in `scratch`. False: there is none. */
static bool look_up(struct sort *sort, struct slice pattern, struct slice element, char *scratch,
                    struct slice *value)
{
    if (slice_equal(pattern, SLICE("#"))) {
        *value = element;
        return true;
    }
    const char *star = memchr(pattern.ptr, '*', pattern.len);
    if (!star) return false;
    const char *end = pattern.ptr + pattern.len, *behind = star + 1;
    const char *arrow = memmem(behind, (size_t)(end - behind), "->", 2);
    struct slice field = {NULL, 0};
    if (arrow && arrow + 2 < end) {
        field = (struct slice){arrow + 2, (size_t)(end - arrow - 2)};
        end = arrow;
    }
    size_t prefix_len = (size_t)(star - pattern.ptr), postfix_len = (size_t)(end - behind);
    char *name = buffer_take(sort, prefix_len + element.len + postfix_len + 1);
    if (!name) return false;
    memcpy(name, pattern.ptr, prefix_len);
    memcpy(name + prefix_len, element.ptr, element.len);
    memcpy(name + prefix_len + element.len, behind, postfix_len);
    struct command_context *ctx = sort->ctx;
    struct entry entry;
    const struct slice key = {name, prefix_len + element.len + postfix_len};
    if (!command_serves(ctx, key)) {
        sort->strays = true;
        return false;
    }
    bool found = command_open_in_db(ctx, key, ctx->db, &entry);
    ctx->env->stats.keyspace_hits += found;
    ctx->env->stats.keyspace_misses += !found;
    if (!found) return false;
    if (field.ptr) {
        struct hash_field held;
        if (item_type(entry.item) != ITEM_HASH || !hash_get(ctx, &entry, field, &held)) return false;
        *value = held.value;
        return true;
    }
    if (item_type(entry.item) != ITEM_STRING) return false;
    *value = entry_string(&entry, scratch);
    return true;
}

/* ---- order ---- */

static size_t skip_digits(struct slice text, size_t at)
{
    while (at < text.len && text.ptr[at] >= '0' && text.ptr[at] <= '9') at++;
    return at;
}

/* What Redis 8 takes for a number here: decimal with an optional sign, point and exponent, "inf", "infinity";
 * nothing at all is 0. What is too large or small becomes infinite or 0. */
static bool is_score(struct slice text)
{
    size_t at = text.len && (text.ptr[0] == '-' || text.ptr[0] == '+');
    struct slice rest = {text.ptr + at, text.len - at};
    if (text.len == 0 || slice_is_word(rest, "inf") || slice_is_word(rest, "infinity")) return true;
    size_t digits = skip_digits(text, at) - at;
    at += digits;
    if (at < text.len && text.ptr[at] == '.') {
        size_t end = skip_digits(text, at + 1);
        digits += end - at - 1;
        at = end;
    }
    if (digits && at < text.len && (text.ptr[at] | 0x20) == 'e') {
        at++;
        if (at < text.len && (text.ptr[at] == '-' || text.ptr[at] == '+')) at++;
        size_t end = skip_digits(text, at);
        return end > at && end == text.len;
    }
    return digits && at == text.len;
}

static bool parse_score(struct sort *sort, struct slice text, double *score)
{
    const char *nul = memchr(text.ptr, 0, text.len); /* Redis's text ends there */
    if (nul) text.len = (size_t)(nul - text.ptr);
    int64_t whole;
    if (number_parse_i64(text.ptr, text.len, &whole)) { /* most are, and strtod() takes ten times as long */
        *score = (double)whole;
        return true;
    }
    if (!is_score(text)) return false;
    char *copy = buffer_take(sort, text.len + 1);
    if (!copy) return true; /* `failed` says it */
    memcpy(copy, text.ptr, text.len);
    copy[text.len] = 0;
    *score = strtod(copy, NULL);
    return true;
}

static void weigh(struct sort *sort, struct sort_element *element)
{
    struct slice weight = element->text;
    char scratch[NUMBER_I64_MAX + 1];
    bool has = !sort->by.ptr || look_up(sort, sort->by, element->text, scratch, &weight);
    if (has && sort->alpha && weight.ptr == scratch) weight = arena_copy(sort, weight);
    if (sort->alpha)
        element->weight = has ? weight : (struct slice){NULL, 0};
    else if (has && !parse_score(sort, weight, &element->score))
        sort->invalid = true;
}

static int compare_bytes(struct slice a, struct slice b)
{
    size_t len = a.len < b.len ? a.len : b.len;
    int order = len ? memcmp(a.ptr, b.ptr, len) : 0;
    return order ? order : (a.len > b.len) - (a.len < b.len);
}

static int by_number(const void *left, const void *right)
{
    const struct sort_element *a = left, *b = right;
    if (a->score != b->score) return a->score > b->score ? 1 : -1;
    return compare_bytes(a->text, b->text);
}

static int by_weight(const void *left, const void *right)
{
    const struct sort_element *a = left, *b = right;
    if (!a->weight.ptr || !b->weight.ptr) return (a->weight.ptr != NULL) - (b->weight.ptr != NULL);
    return compare_bytes(a->weight, b->weight);
}

static int in_order(const struct sort_element *a, const struct sort_element *b)
{
    return (a->position > b->position) - (a->position < b->position);
}

/* qsort() knows no context, hence one function for each way. */
typedef int sort_compare(const void *a, const void *b);

static int ascending_number(const void *a, const void *b)
{
    int order = by_number(a, b);
    return order ? order : in_order(a, b);
}

static int descending_number(const void *a, const void *b)
{
    int order = by_number(b, a);
    return order ? order : in_order(a, b);
}

static int ascending_weight(const void *a, const void *b)
{
    int order = by_weight(a, b);
    return order ? order : in_order(a, b);
}

static int descending_weight(const void *a, const void *b)
{
    int order = by_weight(b, a);
    return order ? order : in_order(a, b);
}

static sort_compare *compare_of(const struct sort *sort)
{
    if (sort->alpha) return sort->desc ? descending_weight : ascending_weight;
    return sort->desc ? descending_number : ascending_number;
}

static void swap(struct sort_element *a, struct sort_element *b)
{
    struct sort_element kept = *a;
    *a = *b;
    *b = kept;
}

/* Moves the elements that sort before place `at` < count in front of it, the others behind. No two are equal,
 * as their positions differ. Pivots are drawn, so that no input is slow but by bad luck. */
static void split_at(struct sort_element *elements, uint64_t count, uint64_t at, sort_compare *compare,
                     struct prng *prng)
{
    while (count > 1) {
        swap(&elements[prng_below(prng, count)], &elements[count - 1]);
        uint64_t before = 0;
        for (uint64_t i = 0; i + 1 < count; i++)
            if (compare(&elements[i], &elements[count - 1]) < 0) swap(&elements[i], &elements[before++]);
        swap(&elements[before], &elements[count - 1]);
        if (at == before) return;
        if (at < before) {
            count = before;
        } else {
            elements += before + 1;
            count -= before + 1;
            at -= before + 1;
        }
    }
}

/* Puts what LIMIT shows where it belongs; the rest may stand anywhere around it. */
static void put_in_order(struct sort *sort)
{
    sort_compare *compare = compare_of(sort);
    struct sort_element *shown = sort->elements + sort->first;
    uint64_t behind = sort->count - sort->first;
    if (sort->shown == 0) return;
    if (sort->first > 0) split_at(sort->elements, sort->count, sort->first, compare, sort->ctx->env->prng);
    if (sort->shown < behind) split_at(shown, behind, sort->shown, compare, sort->ctx->env->prng);
    qsort(shown, sort->shown, sizeof *shown, compare);
}

/* ---- elements ---- */

/* What LIMIT leaves of `count` elements, and room for them. False: no memory. */
static bool limit(struct sort *sort, uint64_t count)
{
    uint64_t first = sort->limit_start > 0 ? (uint64_t)sort->limit_start : 0;
    if (first > count) first = count;
    uint64_t left = count - first;
    sort->first = first;
    sort->shown =
        sort->limit_count >= 0 && (uint64_t)sort->limit_count < left ? (uint64_t)sort->limit_count : left;
    sort->room = sort->unsorted ? sort->shown : 2 * (first + sort->shown) + LIMIT(sort_room);
    if (sort->room > count) sort->room = count;
    const uint64_t bytes = (sort->room + 1) * sizeof sort->elements[0];
    sort->elements = command_has_room(sort->ctx, bytes) ? malloc(bytes) : NULL;
    sort->result_max += command_room_bytes(sort->ctx) - bytes;
    return sort->elements != NULL;
}

/* False: no more elements are needed. */
static bool push(struct sort *sort, struct slice text)
{
    uint64_t position = sort->seen++, wanted = sort->first + sort->shown;
    if (sort->unsorted && position < sort->first) return true;
    if (sort->count == sort->room) {
        if (sort->unsorted) return false;
        split_at(sort->elements, sort->count, wanted, compare_of(sort), sort->ctx->env->prng);
        sort->count = wanted;
    }
    struct sort_element *element = &sort->elements[sort->count++];
    *element = (struct sort_element){.text = text, .position = position};
    if (!sort->unsorted) weigh(sort, element);
    return true;
}

static void load_list(struct sort *sort, const struct value *list)
{
    struct list_iter iter;
    struct slice text;
    bool backward = sort->unsorted && sort->desc;
    list_iter_seek(list, backward ? list_count(list) : 0, &iter);
    while ((backward ? list_iter_prev(&iter, &text) : list_iter_next(&iter, &text)) && push(sort, text))
        continue;
}

static void load_set(struct sort *sort, const struct value *set)
{
    struct set_iter iter;
    struct slice text;
    set_iter_begin(&iter, set);
    while (set_iter_next(&iter, &text)) {
        bool in_scratch = text.ptr >= iter.scratch && text.ptr < iter.scratch + sizeof iter.scratch;
        if (!push(sort, in_scratch ? arena_copy(sort, text) : text)) break;
    }
}

static void load_zset(struct sort *sort, struct value *zset)
{
    struct zset_iter iter;
    struct slice text;
    double score;
    bool backward = sort->unsorted && sort->desc;
    zset_encoding_skiplist(zset); /* as clients of Redis see it afterwards */
    zset_iter_seek(zset, backward ? zset_count(zset) : 0, &iter);
    while ((backward ? zset_iter_prev(&iter, &text, &score) : zset_iter_next(&iter, &text, &score)) &&
           push(sort, text))
        continue;
}

/* False after an error was replied. */
static bool load(struct sort *sort)
{
    struct entry entry;
    if (!command_open_read(sort->ctx, 1, &entry)) return true;
    enum item_type type = item_type(entry.item);
    if (type != ITEM_LIST && type != ITEM_SET && type != ITEM_ZSET) {
        command_error_wrong_type(sort->ctx);
        return false;
    }
    if (sort->unsorted && type == ITEM_SET && (sort->store_at || sort->ctx->in_script)) {
        sort->unsorted = false;
        sort->alpha = true;
        sort->by.ptr = NULL;
    }
    sort->result_max = entry_memory(&entry);
    if (!limit(sort, entry_count(&entry))) {
        command_out_of_memory(sort->ctx);
        return false;
    }
    switch (type) {
    case ITEM_LIST: load_list(sort, &entry.value); break;
    case ITEM_SET: load_set(sort, &entry.value); break;
    case ITEM_ZSET: load_zset(sort, &entry.value); break;
    default: ITEM_UNEXPECTED_TYPE();
    }
    if (sort->unsorted) sort->first = 0; /* what came before was not kept */
    return true;
}

/* ---- result ---- */

/* Calls `put` for each value of the result; a missing one has ptr NULL. False as soon as put() is. */
static bool each_value(struct sort *sort, bool (*put)(void *context, struct slice value), void *context)
{
    struct command_context *ctx = sort->ctx;
    for (uint64_t i = sort->first; i < sort->first + sort->shown; i++) {
        struct slice element = sort->elements[i].text;
        if (!sort->gets && !put(context, element)) return false;
        for (int a = 2; sort->gets && a < ctx->argc; a++) {
            if (command_arg_is(ctx, a, "LIMIT")) {
                a += 2;
            } else if (command_arg_is(ctx, a, "BY") || command_arg_is(ctx, a, "STORE")) {
                a++;
            } else if (command_arg_is(ctx, a, "GET")) {
                struct slice value;
                char scratch[NUMBER_I64_MAX + 1];
                if (!look_up(sort, ctx->argv[++a], element, scratch, &value)) value = (struct slice){NULL, 0};
                if (!put(context, value)) return false;
            }
        }
    }
    return true;
}

static bool put_reply(void *context, struct slice value)
{
    const struct sort *sort = context;
    struct reply *reply = sort->ctx->reply;
    if (reply_len(reply) - sort->reply_start + value.len > sort->result_max) return false;
    if (value.ptr)
        reply_bulk_slice(reply, value);
    else
        reply_null(reply);
    return true;
}

static bool put_list(void *context, struct slice value)
{
    struct build *build = context;
    if (!value.ptr) value = SLICE("");
    return build_has_room(build, value.len) && list_push(&build->value, LIST_TAIL, &value, 1) == VALUE_OK;
}

static void store(struct sort *sort, uint64_t result_len)
{
    struct command_context *ctx = sort->ctx;
    struct entry target;
    struct build build;
    command_open(ctx, sort->store_at, &target);
    if (result_len == 0) {
        if (target.item && !MUTANT(sort_store_keeps_target)) {
            mutate_key_delete(&target, RECORD_DELETED);
            entry_notify(&target, CONFIG_EVENT_GENERIC, "del");
        }
        reply_integer(ctx->reply, 0);
        return;
    }
    build_begin(&build, target.partition, ITEM_LIST, LIST_EMPTY_AREA, list_free);
    build_limit(&build, sort->result_max);
    bool built = each_value(sort, put_list, &build) && !sort->failed && !sort->strays;
    if (built) list_encoding_settle(&build.value, (int)ctx->config->list_max_listpack_size);
    command_open(ctx, sort->store_at, &target); /* the look-ups may have met expired keys */
    const int old_type = entry_type_before(&target);
    if (built && build_store(&build, &target) == VALUE_OK) {
        entry_notify_replaced(&target, old_type);
        entry_notify(&target, CONFIG_EVENT_LIST, "sortstore");
        reply_integer(ctx->reply, (int64_t)result_len);
        return;
    }
    build_drop(&build);
    if (!sort->strays) command_out_of_memory(ctx);
}

static void run(struct sort *sort)
{
    struct command_context *ctx = sort->ctx;
    if (!parse_options(sort) || !load(sort)) return;
    if (!sort->invalid && !sort->unsorted) put_in_order(sort);
    uint64_t result_len = sort->shown * (uint64_t)(sort->gets ? sort->gets : 1);
    const size_t start = sort->reply_start = reply_len(ctx->reply);
    if (sort->strays) {
        reply_error(ctx->reply, command_not_served);
        return;
    }
    if (sort->failed) {
        command_out_of_memory(ctx);
    } else if (sort->invalid) {
        reply_error(ctx->reply, "ERR One or more scores can't be converted into double");
    } else if (sort->store_at) {
        store(sort, result_len);
    } else {
        reply_array(ctx->reply, result_len);
        if (!each_value(sort, put_reply, sort)) {
            reply_take_back(ctx->reply, start);
            command_out_of_memory(ctx);
        }
        ctx->reply->failed |= sort->failed;
    }
    if (!sort->strays) return;
    reply_truncate(ctx->reply, start);
    reply_error(ctx->reply, command_not_served);
}

void cmd_sort(struct command_context *ctx)
{
    struct sort sort = {.ctx = ctx};
    run(&sort);
    sort_free(&sort);
}

void cmd_sort_ro(struct command_context *ctx)
{
    struct sort sort = {.ctx = ctx, .read_only = true};
    run(&sort);
    sort_free(&sort);
}
