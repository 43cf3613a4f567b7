/* XDELEX, XACKDEL, XNACK and idempotent producers in the model. The workload (FAMILY_REFERENCES) sends them well
 * formed, with the IDs last, and only to streams that are never trimmed with '~'. */
#include "sim/model/stream.h"

#include <stdlib.h>

#define DEFAULT_DURATION_S 100
#define DEFAULT_SIZE       100

static struct model_stream_id id_at(struct model_context *c, size_t i)
{
    struct model_stream_id id;
    CHECK(stream_read_id(arg(c, i), 0, &id, NULL));
    return id;
}

/* The index of the entry, or stream->count. */
static size_t index_of(const struct model_stream *stream, struct model_stream_id id)
{
    size_t i = 0;
    CHECK(!stream->maybe);
    while (i < stream->count && stream_id_order(stream->entries[i].id, id) != 0) i++;
    return i;
}

/* ---------------------------------------------------------------- XDELEX and XACKDEL */

bool stream_read_references(struct model_context *c, size_t i, enum model_references *references)
{
    if (arg_is(c, i, "DELREF")) *references = MODEL_DELREF;
    if (arg_is(c, i, "ACKED")) *references = MODEL_ACKED;
    return arg_is(c, i, "KEEPREF") || arg_is(c, i, "DELREF") || arg_is(c, i, "ACKED");
}

static bool acknowledge(struct model_group *group, struct model_stream_id id)
{
    bool found = false;
    const size_t at = model_find_pending(group, id, &found);
    if (found) model_remove_pending(group, at);
    return found;
}

bool stream_let_go(struct model_stream *stream, enum model_references references, struct model_stream_id id)
{
    for (size_t i = 0; i < stream->group_count; i++) {
        struct model_group *group = &stream->groups[i];
        bool is_pending = false;
        model_find_pending(group, id, &is_pending);
        if (references == MODEL_ACKED && (is_pending || stream_id_order(group->last, id) < 0)) return false;
        if (references == MODEL_DELREF) acknowledge(group, id);
    }
    return true;
}

static int64_t delete_one(struct model_context *c, struct model_stream *stream, struct model_group *group,
                          enum model_references references, struct model_stream_id id)
{
    if (group && !acknowledge(group, id)) return -1;
    if (!stream_let_go(stream, references, id)) return 2;
    const size_t at = index_of(stream, id);
    if (at == stream->count) return group ? 1 : -1;
    model_remove_entry(stream, at);
    model_touch(c, arg(c, 1));
    return 1;
}

static const struct value *run_delete(struct model_context *c)
{
    const bool acknowledges = arg_is(c, 0, "XACKDEL");
    const struct value *error = NULL;
    enum model_references references = MODEL_KEEPREF;
    struct want_list list = {0};
    struct model_stream *stream = model_stream_at(c, arg(c, 1), &error);
    if (error) return error;
    struct model_group *group = acknowledges ? model_find_group(stream, arg(c, 2)) : NULL;
    size_t i = acknowledges ? 3 : 2;
    i += stream_read_references(c, i, &references);
    for (i += 2; i < argc(c); i++) {
        const bool exists = stream && (group || !acknowledges);
        want_list_add(c, &list,
                      want_integer(c, exists ? delete_one(c, stream, group, references, id_at(c, i)) : -1));
    }
    return want_list_array(c, &list);
}

/* ---------------------------------------------------------------- XNACK */

/* XNACK key group mode [RETRYCOUNT n] [FORCE] IDS count id ... */
static const struct value *run_xnack(struct model_context *c)
{
    const struct value *error = NULL;
    struct model_stream *stream = NULL;
    struct model_group *group = model_open_group(c, &stream, &error);
    int64_t deliveries = arg_is(c, 3, "FATAL") ? INT64_MAX : -1;
    int64_t released = 0;
    bool force = false;
    size_t i = 4;
    if (error) return error;
    for (; !arg_is(c, i, "IDS"); i++) {
        force |= arg_is(c, i, "FORCE");
        if (arg_is(c, i, "RETRYCOUNT")) {
            i++;
            CHECK(read_int64(arg(c, i), &deliveries));
        }
    }
    for (i += 2; i < argc(c); i++) {
        const struct model_stream_id id = id_at(c, i);
        bool found = false;
        const size_t at = model_find_pending(group, id, &found);
        if (!found && (!force || index_of(stream, id) == stream->count)) continue;
        model_deliver(c, group, id, SLICE(""), 0);
        struct model_pending *pending = &group->pending[at];
        pending->delivered_ms = 0;
        pending->release = ++group->releases;
        if (arg_is(c, 3, "SILENT") && pending->deliveries > 0) pending->deliveries--;
        if (deliveries >= 0) pending->deliveries = deliveries;
        released++;
    }
    return want_integer(c, released);
}

/* ---------------------------------------------------------------- idempotent producers */

static void remove_receipt(struct model_stream *stream, size_t i)
{
    struct model_receipt *receipt = &stream->receipts[i];
    bytes_free(receipt->producer);
    bytes_free(receipt->name);
    memmove(receipt, receipt + 1, (--stream->receipt_count - i) * sizeof *receipt);
}

static void insert_receipt(struct model_stream *stream, struct model_receipt receipt)
{
    struct model_receipt *all = realloc(stream->receipts, (stream->receipt_count + 1) * sizeof *all);
    CHECK(all != NULL);
    size_t at = stream->receipt_count++;
    for (; at > 0 && stream_id_order(all[at - 1].id, receipt.id) > 0; at--) all[at] = all[at - 1];
    all[at] = (struct model_receipt){bytes_copy(receipt.producer), bytes_copy(receipt.name), receipt.id,
                                     receipt.may_be_gone};
    stream->receipts = all;
}

void model_receipts_free(struct model_stream *stream)
{
    while (stream->receipt_count > 0) remove_receipt(stream, stream->receipt_count - 1);
    free(stream->receipts);
    stream->receipts = NULL;
}

void model_receipts_copy(struct model_stream *to, const struct model_stream *from)
{
    to->idmp_duration_s = from->idmp_duration_s;
    to->idmp_size = from->idmp_size;
    for (size_t i = 0; i < from->receipt_count; i++) insert_receipt(to, from->receipts[i]);
}

static int64_t duration_of(const struct model_stream *stream)
{
    return stream->idmp_duration_s ? stream->idmp_duration_s : DEFAULT_DURATION_S;
}

static int64_t size_of(const struct model_stream *stream)
{
    return stream->idmp_size ? stream->idmp_size : DEFAULT_SIZE;
}

static bool has_expired(const struct model_context *c, const struct model_stream *stream, size_t i)
{
    return stream->receipts[i].id.ms + (uint64_t)duration_of(stream) * 1000 <= (uint64_t)c->now_ms;
}

/* Its index, or stream->receipt_count. */
static size_t find_receipt(const struct model_stream *stream, struct slice producer, struct slice name)
{
    size_t i = 0;
    while (i < stream->receipt_count && !(slice_equal(stream->receipts[i].producer, producer) &&
                                          slice_equal(stream->receipts[i].name, name)))
        i++;
    return i;
}

const struct value *stream_want_duplicate(struct model_context *c, struct model_stream *stream,
                                          struct slice producer, struct slice name)
{
    const size_t i = find_receipt(stream, producer, name);
    if (i == stream->receipt_count || has_expired(c, stream, i)) return NULL;
    const struct value *wanted = want_bulk(c, stream_id_text(c, stream->receipts[i].id));
    if (!stream->receipts[i].may_be_gone) return wanted;
    if (!c->reply) return model_refuse(c, "only the reply tells whether the receipt was still there");
    return model_matches(wanted, c->reply) ? wanted : NULL;
}

void stream_add_receipt(struct model_context *c, struct model_stream *stream, struct slice producer,
                        struct slice name, struct model_stream_id id)
{
    const size_t old = find_receipt(stream, producer, name);
    int64_t newer = 0;
    if (old < stream->receipt_count) remove_receipt(stream, old);
    insert_receipt(stream, (struct model_receipt){producer, name, id, false});
    for (size_t i = stream->receipt_count; i-- > 0;) {
        stream->receipts[i].may_be_gone |= has_expired(c, stream, i);
        if (slice_equal(stream->receipts[i].producer, producer) && ++newer > size_of(stream))
            remove_receipt(stream, i);
    }
}

static struct model_stream *existing_stream(struct model_context *c, const struct value **error)
{
    struct model_stream *stream = model_stream_at(c, arg(c, 1), error);
    if (!stream && !*error) *error = want_error(c, "ERR no such key");
    return stream;
}

static const struct value *run_xcfgset(struct model_context *c)
{
    const struct value *error = NULL;
    struct model_stream *stream = existing_stream(c, &error);
    if (!stream) return error;
    int64_t duration_s = duration_of(stream);
    int64_t size = size_of(stream);
    for (size_t i = 2; i < argc(c); i += 2)
        CHECK(read_int64(arg(c, i + 1), arg_is(c, i, "IDMP-DURATION") ? &duration_s : &size));
    if (duration_s != duration_of(stream) || size != size_of(stream)) model_receipts_free(stream);
    stream->idmp_duration_s = duration_s;
    stream->idmp_size = size;
    return want_ok(c);
}

static const struct value *run_xidmprecord(struct model_context *c)
{
    const struct value *error = NULL;
    const struct model_stream_id id = id_at(c, 4);
    struct model_stream *stream = existing_stream(c, &error);
    if (!stream) return error;
    if (index_of(stream, id) == stream->count) return want_error(c, "ERR No such message in stream");
    const size_t i = find_receipt(stream, arg(c, 2), arg(c, 3));
    if (i == stream->receipt_count || has_expired(c, stream, i))
        stream_add_receipt(c, stream, arg(c, 2), arg(c, 3), id);
    else if (stream_id_order(stream->receipts[i].id, id) != 0)
        return want_error(c, "ERR IID already exists for this producer with a different stream ID");
    return want_ok(c);
}

const struct model_row model_rows_stream_newer[] = {
    {"xackdel", -6, 0, run_delete}, {"xcfgset", -2, 0, run_xcfgset},
    {"xdelex", -5, 0, run_delete},  {"xidmprecord", 5, MODEL_TAKES_MEMORY, run_xidmprecord},
    {"xnack", -7, 0, run_xnack},    {NULL, 0, 0, NULL},
};
