/* HyperLogLogs, which are strings: PFADD, PFCOUNT, PFMERGE, and PFDEBUG and PFSELFTEST for test suites. The
 * format is in types/hyperloglog.h. A dense one is changed in place, byte by byte; a sparse one is short, and
 * edited as a copy that takes its place. Compared with a real Redis by test/differential, byte by byte. */
#include "command/command.h"

#include <stdio.h>
#include <stdlib.h>

#include "types/hyperloglog.h"

#define SCRATCH (NUMBER_I64_MAX + 1)

/* ---- what all of them do ---- */

/* Opens the key at argv[index]; *string is its value, ptr NULL: absent. False: replied that it is no
 * HyperLogLog. */
static bool open_hll(struct command_context *ctx, int index, bool reads, struct entry *entry,
                     struct slice *string)
{
    char scratch[SCRATCH];
    *string = (struct slice){NULL, 0};
    if (!(reads ? command_open_read_typed : command_open_typed)(ctx, index, ITEM_STRING, entry)) return false;
    if (!entry->item) return true;
    *string = entry_string(entry, scratch);
    if (hll_is(*string)) return true; /* too long for `scratch` */
    reply_error(ctx->reply, "WRONGTYPE Key is not a valid HyperLogLog string value.");
    return false;
}

static void reply_corrupt(struct command_context *ctx)
{
    reply_error(ctx->reply, "INVALIDOBJ Corrupted HLL object detected");
}

/* Makes it a string that can be edited in place, as Redis does whenever it looks at one for that. */
static bool make_editable(struct entry *entry, struct slice *string)
{
    char scratch[SCRATCH];
    if (mutate_string_prepare(entry, string->len) != VALUE_OK) return false;
    *string = entry_string(entry, scratch);
    return true;
}

static void write_bytes(struct entry *entry, uint32_t offset, const uint8_t *bytes, uint32_t len)
{
    /* Inside an editable string nothing is allocated. */
    CHECK(mutate_string_write(entry, offset, (struct slice){(const char *)bytes, len}) == VALUE_OK);
}

/* The edited copy becomes the key's value; the deadline stays. False: replied that memory ran out. */
static bool store(struct command_context *ctx, struct entry *entry, const struct hll *hll)
{
    int64_t deadline_ms = entry->item ? item_deadline(entry->item) : ITEM_NO_DEADLINE;
    if (mutate_string_set_raw(entry, hll_string(hll), deadline_ms) == VALUE_OK) return true;
    command_out_of_memory(ctx);
    return false;
}

/* ---- PFADD ---- */

static void add_to_dense(struct command_context *ctx, struct entry *entry, struct slice string)
{
    bool changed = false;
    struct hll_patch patch;
    for (int i = 2; i < ctx->argc; i++) {
        if (!hll_dense_raise(string, hll_rank_of(ctx->argv[i]), &patch)) continue;
        write_bytes(entry, patch.offset, patch.bytes, patch.len);
        changed = true;
    }
    uint8_t mark = (uint8_t)string.ptr[HLL_CACHE_MARK];
    if (changed && !(mark & HLL_CACHE_MARKED)) {
        mark |= HLL_CACHE_MARKED;
        write_bytes(entry, HLL_CACHE_MARK, &mark, 1);
    }
    if (changed) entry_notify(entry, CONFIG_EVENT_STRING, "pfadd");
    reply_integer(ctx->reply, changed);
}

/* Other nodes take writes, too: they are told what was counted, also what was counted before, as a removal
 * elsewhere has not seen it. `string` may be absent. */
static void join(struct command_context *ctx, struct entry *entry, struct slice string,
                 const struct hll *added, bool is_merge)
{
    enum hll_result result;
    bool created = !string.ptr;
    if (mutate_string_join(entry, hll_string(added), &result) != VALUE_OK) {
        command_out_of_memory(ctx);
        return;
    }
    if (result == HLL_CORRUPT) {
        reply_corrupt(ctx);
        return;
    }
    bool changed = created || result == HLL_CHANGED;
    if (changed || is_merge) entry_notify(entry, CONFIG_EVENT_STRING, "pfadd");
    if (is_merge)
        reply_ok(ctx->reply);
    else
        reply_integer(ctx->reply, changed);
}

/* `string` may be absent. */
static void add_to_copy(struct command_context *ctx, struct entry *entry, struct slice string,
                        struct hll *hll)
{
    bool changed = !string.ptr, valid = true;
    if (string.ptr)
        valid = hll_load(hll, string);
    else
        hll_init(hll);
    for (int i = 2; i < ctx->argc && valid; i++) {
        enum hll_result result =
            hll_raise(hll, hll_rank_of(ctx->argv[i]), (uint64_t)ctx->config->hll_sparse_max_bytes);
        valid = result != HLL_CORRUPT;
        changed |= result == HLL_CHANGED;
    }
    if (!valid) {
        reply_corrupt(ctx);
        return;
    }
    if (changed) {
        hll_drop_cache(hll);
        if (!store(ctx, entry, hll)) return;
        entry_notify(entry, CONFIG_EVENT_STRING, "pfadd");
    }
    reply_integer(ctx->reply, changed);
}

void cmd_pfadd(struct command_context *ctx)
{
    struct entry entry;
    struct slice string;
    struct hll *copy = NULL;
    if (!open_hll(ctx, 1, false, &entry, &string)) return;
    if (ctx->env->peers && (copy = malloc(sizeof *copy))) {
        hll_init(copy);
        for (int i = 2; i < ctx->argc; i++) hll_raise(copy, hll_rank_of(ctx->argv[i]), HLL_SPARSE_LEN_MAX);
        join(ctx, &entry, string, copy, false);
    } else if (ctx->env->peers || (string.ptr && !make_editable(&entry, &string))) {
        command_out_of_memory(ctx);
    } else if (string.ptr && hll_is_dense(string)) {
        add_to_dense(ctx, &entry, string);
    } else if ((copy = malloc(sizeof *copy))) {
        add_to_copy(ctx, &entry, string, copy);
    } else {
        command_out_of_memory(ctx);
    }
    free(copy);
}

/* ---- PFCOUNT, PFMERGE ---- */

/* Raises the registers to those of all keys from argv[first] on. *any_dense: one was dense. False: replied an
 * error. */
static bool merge_keys(struct command_context *ctx, int first, uint8_t *registers, bool *any_dense)
{
    struct entry entry;
    struct slice string;
    for (int i = first; i < ctx->argc; i++) {
        if (!open_hll(ctx, i, true, &entry, &string)) return false;
        if (!string.ptr) continue;
        *any_dense |= hll_is_dense(string);
        if (hll_merge(registers, string)) continue;
        reply_corrupt(ctx);
        return false;
    }
    return true;
}

/* Of one key the estimate is kept in the string, which is a change; not beside peers: theirs may differ. */
static void count_one(struct command_context *ctx)
{
    uint8_t registers[HLL_REGISTERS] = {0}, cache[HLL_CACHE_LEN];
    struct entry entry;
    struct slice string;
    uint64_t estimate = 0;
    if (!open_hll(ctx, 1, true, &entry, &string)) return;
    bool editable = string.ptr && make_editable(&entry, &string);
    if (string.ptr && !hll_cached(string, &estimate)) {
        if (!hll_merge(registers, string)) {
            reply_corrupt(ctx);
            return;
        }
        estimate = hll_estimate(registers);
        for (int i = 0; i < HLL_CACHE_LEN; i++) cache[i] = (uint8_t)(estimate >> i * 8);
        if (editable && !ctx->env->peers) write_bytes(&entry, HLL_CACHE_AT, cache, sizeof cache);
    }
    reply_integer(ctx->reply, (int64_t)estimate);
}

void cmd_pfcount(struct command_context *ctx)
{
    uint8_t registers[HLL_REGISTERS] = {0};
    bool any_dense = false;
    if (ctx->argc == 2)
        count_one(ctx);
    else if (merge_keys(ctx, 1, registers, &any_dense))
        reply_integer(ctx->reply, (int64_t)hll_estimate(registers));
}

/* Makes `hll`, the target's copy, hold the registers. False: it is corrupt. */
static bool take_registers(struct hll *hll, const uint8_t *registers, bool dense, uint64_t sparse_max)
{
    if (dense) hll_pack(hll, registers);
    for (uint16_t i = 0; i < HLL_REGISTERS && !dense; i++) {
        struct hll_rank rank = {i, registers[i]};
        if (rank.rank && hll_raise(hll, rank, sparse_max) == HLL_CORRUPT) return false;
    }
    hll_drop_cache(hll);
    return true;
}

void cmd_pfmerge(struct command_context *ctx)
{
    uint8_t registers[HLL_REGISTERS] = {0};
    struct entry target;
    struct slice string;
    bool dense = false, joins = ctx->env->peers != NULL;
    if (!merge_keys(ctx, 1 + joins, registers, &dense) || !open_hll(ctx, 1, false, &target, &string)) return;
    struct hll *hll = malloc(sizeof *hll);
    if (!hll) {
        command_out_of_memory(ctx);
        return;
    }
    if (!string.ptr || joins) hll_init(hll);
    if (joins) {
        take_registers(hll, registers, dense, HLL_SPARSE_LEN_MAX);
        join(ctx, &target, string, hll, true);
    } else if ((string.ptr && !hll_load(hll, string)) ||
               !take_registers(hll, registers, dense, (uint64_t)ctx->config->hll_sparse_max_bytes)) {
        reply_corrupt(ctx);
    } else if (store(ctx, &target, hll)) {
        entry_notify(&target, CONFIG_EVENT_STRING, "pfadd");
        reply_ok(ctx->reply);
    }
    free(hll);
}

/* ---- PFDEBUG, PFSELFTEST ---- */

static void reply_runs(struct command_context *ctx, struct slice sparse)
{
    struct reply text;
    struct hll_run run;
    uint32_t offset = HLL_HEADER_LEN;
    reply_init(&text, 2);
    while (hll_run_next(sparse, &offset, &run)) {
        char word[32];
        int len = run.value ? snprintf(word, sizeof word, " v:%u,%u", run.value, run.len)
                            : snprintf(word, sizeof word, " %c:%u", run.size == 1 ? 'z' : 'Z', run.len);
        reply_raw(&text, word, (size_t)len);
    }
    if (offset < sparse.len) { /* a code that is cut off: Redis takes a zero for the rest of it */
        char word[32];
        unsigned high = (uint8_t)sparse.ptr[offset] & 63u;
        reply_raw(&text, word, (size_t)snprintf(word, sizeof word, " Z:%u", (high << 8) + 1));
    }
    if (text.failed)
        command_out_of_memory(ctx);
    else
        reply_bulk(ctx->reply, text.begin + 1, reply_len(&text) ? reply_len(&text) - 1 : 0);
    reply_free(&text);
}

/* Replies an error, or leaves a dense string at the key. */
static bool make_key_dense(struct command_context *ctx, struct entry *entry, struct slice string)
{
    struct hll *hll = malloc(sizeof *hll);
    bool done = false;
    if (!hll)
        command_out_of_memory(ctx);
    else if (!hll_load(hll, string) || !hll_make_dense(hll))
        reply_corrupt(ctx);
    else
        done = store(ctx, entry, hll);
    free(hll);
    return done;
}

static void reply_registers(struct command_context *ctx, struct slice string)
{
    uint8_t registers[HLL_REGISTERS] = {0};
    hll_merge(registers, string);
    reply_array(ctx->reply, HLL_REGISTERS);
    for (int i = 0; i < HLL_REGISTERS; i++) reply_integer(ctx->reply, registers[i]);
}

/* Here is one way of counting only, whatever the CPU can do. */
static void switch_simd(struct command_context *ctx)
{
    if (command_arg_is(ctx, 2, "ON"))
        reply_status(ctx->reply, "enabled");
    else if (command_arg_is(ctx, 2, "OFF"))
        reply_status(ctx->reply, "disabled");
    else
        reply_error(ctx->reply, "ERR Argument must be ON or OFF");
}

void cmd_pfdebug(struct command_context *ctx)
{
    struct entry entry;
    struct slice string, word = ctx->argv[1];
    char scratch[SCRATCH];
    if (command_arg_is(ctx, 1, "SIMD")) {
        switch_simd(ctx);
        return;
    }
    if (!open_hll(ctx, 2, false, &entry, &string)) return;
    if (!string.ptr) {
        reply_error(ctx->reply, "ERR The specified key does not exist");
        return;
    }
    bool dense = hll_is_dense(string);
    if (command_arg_is(ctx, 1, "GETREG")) {
        if (dense || make_key_dense(ctx, &entry, string)) reply_registers(ctx, entry_string(&entry, scratch));
    } else if (command_arg_is(ctx, 1, "DECODE")) {
        if (dense)
            reply_error(ctx->reply, "ERR HLL encoding is not sparse");
        else
            reply_runs(ctx, string);
    } else if (command_arg_is(ctx, 1, "ENCODING")) {
        reply_status(ctx->reply, dense ? "dense" : "sparse");
    } else if (command_arg_is(ctx, 1, "TODENSE")) {
        if (dense || make_key_dense(ctx, &entry, string)) reply_integer(ctx->reply, !dense);
    } else {
        reply_errorf(ctx->reply, "ERR Unknown PFDEBUG subcommand '%.*s'", (int)word.len, word.ptr);
    }
}

/* What is wrong with two counts of the numbers 1 … n, which should be the same; NULL: nothing. */
static const char *compare_counts(const struct hll *pair, double n)
{
    uint8_t registers[2][HLL_REGISTERS] = {{0}};
    for (int i = 0; i < 2; i++)
        if (!hll_merge(registers[i], hll_string(&pair[i]))) return "corrupt";
    if (memcmp(registers[0], registers[1], HLL_REGISTERS) != 0) return "registers differ";
    double error = (double)hll_estimate(registers[0]) / n - 1;
    return error * error > 0.04 * 0.04 ? "too far off" : NULL; /* 5 standard deviations */
}

/* Counts numbers into a sparse and a dense one: both must agree, and be as exact as the theory says. */
void cmd_pfselftest(struct command_context *ctx)
{
    struct hll *pair = malloc(2 * sizeof *pair);
    const char *wrong = NULL;
    if (!pair) {
        command_out_of_memory(ctx);
        return;
    }
    hll_init(&pair[0]);
    hll_init(&pair[1]);
    hll_make_dense(&pair[1]);
    for (uint64_t i = 1, checkpoint = 1; i <= 100000 && !wrong; i++) {
        struct hll_rank rank = hll_rank_of((struct slice){(const char *)&i, sizeof i});
        if (hll_raise(&pair[0], rank, 3000) != hll_raise(&pair[1], rank, 0)) wrong = "encodings differ";
        if (i != checkpoint || wrong) continue;
        wrong = compare_counts(pair, (double)i);
        checkpoint *= 10;
    }
    free(pair);
    if (wrong)
        reply_errorf(ctx->reply, "TESTFAILED %s", wrong);
    else
        reply_ok(ctx->reply);
}
