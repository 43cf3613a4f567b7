/* See exchange.h. */
#include "search/run/exchange.h"

#include "base/number.h"

#define MERGE_WORK 20

static void write_bytes(struct buffer *out, const void *bytes, size_t len)
{
    hit_write_value(out, (struct search_value){.kind = SEARCH_STRING, .string = {bytes, len}});
}

/* Returns the hit's values with its content. */
static struct slice add_content(struct run *run, const struct hit *hit, struct reply *content)
{
    reply_clear(content);
    columns_reply(&run->matcher, &run->request.shown, hit, content);
    buffer_clear(&run->values);
    buffer_append(&run->values, hit->values.ptr, hit->values.len);
    write_bytes(&run->values, content->begin, reply_len(content));
    run->matcher.has_failed |= content->failed || run->values.failed;
    return (struct slice){run->values.begin, buffer_len(&run->values)};
}

bool exchange_reply(struct run *run, struct partition *const *partitions, struct upkeep_step *step,
                    struct reply *reply)
{
    const bool adds_content = run->request.verb == VERB_SEARCH && run->request.has_content && !run->is_merged;
    struct buffer out = {0};
    struct reply content;
    reply_init(&content, reply->resp);
    write_bytes(&out, &run->index->digest, sizeof run->index->digest);
    write_bytes(&out, &run->totals, sizeof run->totals);
    for (size_t i = 0; i < run->hits.count; i++) {
        const struct hit *hit = run->hits.items[i];
        if (adds_content) run_enter(run, partitions, hit, step);
        const struct slice values = adds_content ? add_content(run, hit, &content) : hit->values;
        hit_write_value(&out, (struct search_value){.kind = SEARCH_NUMBER, .number = hit->score});
        hit_write_value(&out, (struct search_value){.kind = SEARCH_NUMBER, .number = hit->distance});
        write_bytes(&out, hit->key.ptr, hit->key.len);
        write_bytes(&out, values.ptr, values.len);
    }
    const bool works = !out.failed && !run->matcher.has_failed;
    if (works) reply_bulk(reply, out.begin, buffer_len(&out));
    reply_free(&content);
    buffer_free(&out);
    return works;
}

/* ---- the client's node ---- */

/* Forwarding has checked that the replies are whole. */
bool exchange_take_reply(struct slice *replies, struct slice *text)
{
    const char kind = replies->ptr[0];
    const char *end = memchr(replies->ptr, '\n', replies->len);
    uint64_t len;
    CHECK(end && end - replies->ptr >= 2);
    *text = (struct slice){replies->ptr + 1, (size_t)(end - replies->ptr) - 2};
    if (kind == '$' && number_parse_u64(text->ptr, text->len, &len)) *text = (struct slice){end + 1, len};
    const size_t used = (size_t)(text->ptr - replies->ptr) + text->len + 2;
    CHECK(used <= replies->len);
    *replies = (struct slice){replies->ptr + used, replies->len - used};
    return kind != '-';
}

static bool read_string(struct slice *rest, struct slice *string)
{
    struct search_value value;
    const bool is_string = hit_read_value(rest, &value) && value.kind == SEARCH_STRING;
    *string = is_string ? value.string : SLICE("");
    return is_string;
}

static bool read_fixed(struct slice *rest, void *out, size_t len)
{
    struct slice bytes;
    return read_string(rest, &bytes) && bytes.len == len && memcpy(out, bytes.ptr, len);
}

static bool read_number(struct slice *rest, double *number)
{
    struct search_value value;
    const bool is_number = hit_read_value(rest, &value) && value.kind == SEARCH_NUMBER;
    *number = is_number ? value.number : 0;
    return is_number;
}

static bool fail_damaged(struct run *run)
{
    return search_fail(&run->error, "ERR Another node has sent a malformed part of the result");
}

static bool begin_part(struct run *run)
{
    struct run_totals more;
    uint64_t digest;
    if (!exchange_take_reply(&run->parts, &run->part_hits))
        return search_fail(&run->error, "%.*s", (int)run->part_hits.len, run->part_hits.ptr);
    if (!read_fixed(&run->part_hits, &digest, sizeof digest) ||
        !read_fixed(&run->part_hits, &more, sizeof more))
        return fail_damaged(run);
    if (digest != run->index->digest)
        return search_fail(&run->error, "TRYAGAIN The nodes have different definitions of the index for now");
    run->totals.matches += more.matches;
    run->totals.documents += more.documents;
    run->totals.failures += more.failures;
    run->totals.terms += more.terms;
    run->totals.bytes += more.bytes;
    run->totals.unbuilt_parts += more.unbuilt_parts;
    run->totals.stalled_nodes += more.stalled_nodes;
    return true;
}

static bool merge_hit(struct run *run)
{
    struct slice *rest = &run->part_hits;
    struct hit hit = {0};
    if (!read_number(rest, &hit.score) || !read_number(rest, &hit.distance) || !read_string(rest, &hit.key) ||
        !read_string(rest, &hit.values))
        return fail_damaged(run);
    return hits_offer(&run->hits, &hit);
}

void exchange_begin_merge(struct run *run, struct slice replies)
{
    run->stage = RUN_MERGE;
    run->is_merged = true;
    run->parts = replies;
}

void exchange_merge_some(struct run *run, int64_t *work)
{
    for (; run->parts.len || run->part_hits.len; *work -= MERGE_WORK)
        if (*work <= 0 || (!(run->part_hits.len ? merge_hit(run) : begin_part(run)) && !run_give_up(run)))
            return;
    run->stage = RUN_SORT;
}

struct slice exchange_content(const struct run *run, const struct hit *hit)
{
    struct slice rest = hit->values;
    struct search_value sort_key;
    struct slice content;
    if (run->request.copied.count) hit_read_value(&rest, &sort_key);
    return read_string(&rest, &content) ? content : SLICE("*0\r\n");
}
