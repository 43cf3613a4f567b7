/* See replies.h. */
#include "search/run/replies.h"

#include "search/run/exchange.h"

/* The results follow. */
static void begin_results(struct reply *reply, uint64_t total, size_t count, size_t elements_each)
{
    if (reply->resp == 2) {
        reply_array(reply, 1 + count * elements_each);
        reply_integer(reply, (int64_t)total);
        return;
    }
    reply_map(reply, 5);
    reply_status(reply, "attributes");
    reply_empty_array(reply);
    reply_status(reply, "format");
    reply_status(reply, "STRING");
    reply_status(reply, "results");
    reply_array(reply, count);
}

static void end_results(struct reply *reply, uint64_t total)
{
    if (reply->resp == 2) return;
    reply_status(reply, "total_results");
    reply_integer(reply, (int64_t)total);
    reply_status(reply, "warning");
    reply_empty_array(reply);
}

/* RESP2 has only the values. */
static void reply_name(struct reply *reply, const char *name)
{
    if (reply->resp == 3) reply_status(reply, name);
}

static void end_result(struct reply *reply)
{
    reply_name(reply, "values");
    if (reply->resp == 3) reply_empty_array(reply);
}

static void reply_string_key(struct run *run, struct slice string, struct reply *reply)
{
    buffer_clear(&run->values);
    BUFFER_APPEND_LITERAL(&run->values, "$");
    buffer_append(&run->values, string.ptr, string.len);
    run->matcher.has_failed |= run->values.failed;
    if (!run->values.failed) reply_bulk(reply, run->values.begin, buffer_len(&run->values));
}

static void reply_sort_key(struct run *run, const struct hit *hit, struct reply *reply)
{
    struct slice rest = hit->values;
    struct search_value value = {0};
    char text[SEARCH_NUMBER_MAX];
    if (run->request.copied.count) hit_read_value(&rest, &value);
    if (value.kind == SEARCH_NULL)
        reply_null(reply);
    else if (value.kind == SEARCH_NUMBER)
        reply_bulkf(reply, "#%.*s", (int)search_format_number(value.number, text), text);
    else
        reply_string_key(run, value.string, reply);
}

bool reply_search(struct run *run, struct partition *const *partitions, struct upkeep_step *step,
                  struct reply *reply)
{
    const struct search_request *request = &run->request;
    const size_t elements = 1U + request->shows_scores + request->shows_sort_keys + request->has_content;
    const size_t first =
        (size_t)request->offset < run->hits.count ? (size_t)request->offset : run->hits.count;
    const size_t count =
        (size_t)request->limit < run->hits.count - first ? (size_t)request->limit : run->hits.count - first;
    begin_results(reply, run->totals.matches, count, elements);
    for (size_t i = first; i < first + count; i++) {
        const struct hit *hit = run->hits.items[i];
        if (reply->resp == 3) reply_map(reply, elements + 1);
        reply_name(reply, "id");
        reply_bulk_slice(reply, hit->key);
        if (request->shows_scores) {
            reply_name(reply, "score");
            reply_double(reply, hit->score);
        }
        if (request->shows_sort_keys) {
            reply_name(reply, "sortkey");
            reply_sort_key(run, hit, reply);
        }
        if (request->has_content) reply_name(reply, "extra_attributes");
        if (request->has_content && run->is_merged) {
            const struct slice content = exchange_content(run, hit);
            reply_raw(reply, content.ptr, content.len);
        } else if (request->has_content) {
            run_enter(run, partitions, hit, step);
            columns_reply(&run->matcher, &request->shown, hit, reply);
        }
        end_result(reply);
    }
    end_results(reply, run->totals.matches);
    return !run->matcher.has_failed;
}

void reply_aggregate(const struct run *run, size_t first_row, size_t count, struct reply *reply)
{
    const struct pipeline *pipeline = run->request.pipeline;
    begin_results(reply, pipeline_total(pipeline), count, 1);
    for (size_t i = first_row; i < first_row + count; i++) {
        if (reply->resp == 3) reply_map(reply, 2);
        reply_name(reply, "extra_attributes");
        pipeline_reply_row(pipeline, i, reply);
        end_result(reply);
    }
    end_results(reply, pipeline_total(pipeline));
}
