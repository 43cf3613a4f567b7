/* Idempotent producers: XADD's IDMP and IDMPAUTO, XCFGSET and XIDMPRECORD. Compared with Redis 8.8 by
 * test/differential/newer_streams.py. */
#define XXH_NO_INLINE_HINTS                                                                                  \
    1 /* at -Og, GCC cannot inline the functions that xxhash's streaming forces it to */

#include "command/stream/stream.h"

#include "base/hash.h"
#include "store/mutate/mutate_producers.h"

static bool refuse(struct command_context *ctx, const char *error)
{
    reply_error(ctx->reply, error);
    return false;
}

static bool reserve(struct command_context *ctx, struct entry *entry, uint64_t name_bytes,
                    uint64_t field_bytes)
{
    if (mutate_reserve_receipt(entry, name_bytes, field_bytes) == VALUE_OK) return true;
    command_out_of_memory(ctx);
    return false;
}

/* ---- XADD ---- */

bool stream_idmp_arg(struct command_context *ctx, int *index, struct stream_idmp *idmp)
{
    const bool is_auto = command_arg_is(ctx, *index, "IDMPAUTO");
    if (idmp->producer.len) return refuse(ctx, "ERR syntax error, IDMP/IDMPAUTO specified multiple times");
    idmp->producer = ctx->argv[++*index];
    if (idmp->producer.len == 0)
        return refuse(ctx, is_auto ? "ERR syntax error, IDMPAUTO requires a non-empty producer ID"
                                   : "ERR syntax error, IDMP requires a non-empty producer ID");
    if (is_auto) return true;
    idmp->name = ctx->argv[++*index];
    return idmp->name.len > 0 || refuse(ctx, "ERR syntax error, IDMP requires a non-empty idempotent ID");
}

static uint64_t rotate_left(uint64_t word)
{
    return word << 1 | word >> 63;
}

/* IDMPAUTO's idempotency ID, which does not depend on the order of the fields. It is stored in RDB files, so
 * it has to be the one that Redis computes, or a retry after a migration would go unnoticed. */
static void digest_fields(const struct slice *strings, int count, uint8_t digest[16])
{
    XXH128_hash_t sum = {0};
    XXH128_hash_t parity = {0};
    for (int i = 0; i < count; i += 2) {
        const uint64_t field_len = strings[i].len;
        XXH3_state_t state;
        XXH3_128bits_reset(&state);
        XXH3_128bits_update(&state, strings[i].ptr, strings[i].len);
        XXH3_128bits_update(&state, &field_len, sizeof field_len);
        XXH3_128bits_update(&state, strings[i + 1].ptr, strings[i + 1].len);
        const XXH128_hash_t pair = XXH3_128bits_digest(&state);
        sum = (XXH128_hash_t){sum.low64 + pair.low64, sum.high64 + pair.high64};
        parity = (XXH128_hash_t){parity.low64 ^ pair.low64, parity.high64 ^ pair.high64};
    }
    const uint64_t words[2] = {sum.low64 ^ rotate_left(parity.high64),
                               sum.high64 ^ rotate_left(parity.low64)};
    memcpy(digest, words, sizeof words);
}

/* A primary has decided already, by its own clock: it leaves the '*' in place only for a duplicate. */
bool stream_idmp_begin(struct command_context *ctx, struct entry *entry, int first, bool id_given,
                       struct stream_idmp *idmp)
{
    const int strings = ctx->argc - first;
    struct stream_id id = {0};
    if (idmp->name.len == 0) {
        digest_fields(ctx->argv + first, strings, idmp->digest);
        idmp->name = (struct slice){(const char *)idmp->digest, sizeof idmp->digest};
    }
    const bool is_duplicate =
        entry->item &&
        (ctx->obeys ? !id_given : mutate_receipt_lookup(entry, idmp->producer, idmp->name, &id));
    if (!is_duplicate)
        return reserve(ctx, entry, idmp->producer.len + idmp->name.len,
                       stream_fields_size(ctx->argv + first, (uint32_t)strings));
    if (!reserve(ctx, entry, 0, 0)) return false;
    mutate_idmp_count_duplicate(entry);
    mutate_release(ctx->env);
    stream_reply_id(ctx->reply, id);
    return false;
}

/* ---- XCFGSET and XIDMPRECORD ---- */

static bool open_stream(struct command_context *ctx, struct entry *entry)
{
    if (!command_open_typed(ctx, 1, ITEM_STREAM, entry)) return false;
    if (!entry->item) command_error_no_such_key(ctx);
    return entry->item != NULL;
}

/* The option at `index` and its value; *limit is 0 unless it was given before. */
static bool parse_limit(struct command_context *ctx, int index, bool is_duration, uint32_t *limit)
{
    const char *name = is_duration ? "IDMP-DURATION" : "IDMP-MAXSIZE";
    const int most = is_duration ? STREAM_IDMP_DURATION_MAX_S : STREAM_IDMP_SIZE_MAX;
    int64_t number = 0;
    if (*limit) {
        reply_errorf(ctx->reply, "ERR %s specified multiple times", name);
        return false;
    }
    if (!command_arg_int(ctx, index + 1, &number)) return false;
    if (number < 1 || number > most) {
        reply_errorf(ctx->reply, "ERR %s must be between 1 and %d %s", name, most,
                     is_duration ? "seconds" : "entries");
        return false;
    }
    *limit = (uint32_t)number;
    return true;
}

static bool parse_limits(struct command_context *ctx, struct stream_idmp_limits *limits)
{
    for (int i = 2; i < ctx->argc; i += 2) {
        const bool is_duration = command_arg_is(ctx, i, "IDMP-DURATION");
        if (i + 1 == ctx->argc || (!is_duration && !command_arg_is(ctx, i, "IDMP-MAXSIZE")))
            return refuse(ctx, "ERR syntax error");
        if (!parse_limit(ctx, i, is_duration, is_duration ? &limits->duration_s : &limits->size))
            return false;
    }
    return ctx->argc > 2 || refuse(ctx, "ERR At least one parameter must be specified");
}

/* Changing a limit makes the stream forget all receipts. */
void cmd_xcfgset(struct command_context *ctx)
{
    struct entry entry;
    struct stream_idmp_limits limits = {0};
    const uint64_t changes = ctx->env->stats.dirty;
    if (!open_stream(ctx, &entry) || !parse_limits(ctx, &limits) || !reserve(ctx, &entry, 0, 0)) return;
    const struct stream_idmp_limits old = mutate_idmp_limits(&entry);
    const struct stream_idmp_limits own = stream_idmp_limits(&entry.value, (struct stream_idmp_limits){0});
    if (!limits.duration_s) limits.duration_s = old.duration_s;
    if (!limits.size) limits.size = old.size;
    const bool differs = !stream_idmp_limits_equal(limits, old);
    if (differs) mutate_receipts_clear(&entry);
    if (!stream_idmp_limits_equal(limits, own)) CHECK(mutate_idmp_set_limits(&entry, limits) == VALUE_OK);
    mutate_release(ctx->env);
    ctx->env->stats.dirty = changes + differs;
    reply_ok(ctx->reply);
}

/* A primary or a file may name an entry that is gone, or replace a receipt that has expired by its clock. */
static bool open_for_record(struct command_context *ctx, struct entry *entry, struct stream_id id)
{
    struct stream_entry found;
    if (ctx->argv[2].len == 0) return refuse(ctx, "ERR producer ID must be non-empty");
    if (ctx->argv[3].len == 0) return refuse(ctx, "ERR idempotent ID must be non-empty");
    if (!open_stream(ctx, entry)) return false;
    return ctx->obeys || stream_find(&entry->value, id, &found) ||
           refuse(ctx, "ERR No such message in stream");
}

void cmd_xidmprecord(struct command_context *ctx)
{
    const struct slice producer = ctx->argv[2];
    const struct slice name = ctx->argv[3];
    const uint64_t changes = ctx->env->stats.dirty;
    struct entry entry;
    struct stream_id id;
    struct stream_id known;
    if (!stream_id_arg(ctx, 4, &id, NULL) || !open_for_record(ctx, &entry, id)) return;
    if (mutate_receipt_lookup(&entry, producer, name, &known)) {
        if (stream_id_compare(known, id) == 0) {
            reply_ok(ctx->reply);
            return;
        }
        if (!ctx->obeys) {
            refuse(ctx, "ERR IID already exists for this producer with a different stream ID");
            return;
        }
    }
    if (!reserve(ctx, &entry, producer.len + name.len, 0)) return;
    mutate_receipt_add(&entry, producer, name, id);
    mutate_release(ctx->env);
    ctx->env->stats.dirty = changes + 1;
    reply_ok(ctx->reply);
}
