/* See columns.h. */
#include "search/run/columns.h"

#include "types/hash.h"

#define LOAD_WORK 15

struct loader {
    struct matcher *matcher;
    const struct hit *hit;
    const struct doc_record *record;
    struct document document;
    bool is_open;
};

/* The index is up to date, so the document exists. */
static const struct document *open_document(struct loader *loader)
{
    const struct matcher *matcher = loader->matcher;
    if (!loader->is_open)
        CHECK(document_open(&loader->document, matcher->partition, record_key(loader->record),
                            matcher->request->schema->is_json, INT64_MIN));
    loader->document.now_ms = document_now_ms(matcher->partition->env);
    loader->is_open = true;
    return &loader->document;
}

static struct search_value load_stored(struct loader *loader, struct slice identifier, bool folds_case)
{
    struct index_tools *tools = loader->matcher->step->tools;
    struct slice text = SLICE("");
    const bool exists = document_load(open_document(loader), identifier, tools->scratch, &text);
    buffer_clear(&tools->word);
    if (exists && folds_case) text = text_fold(text, &tools->word);
    loader->matcher->has_failed |= tools->scratch[0].failed || tools->scratch[1].failed || tools->word.failed;
    loader->matcher->step->work -= LOAD_WORK + (int64_t)text.len / 32;
    return exists ? value_of_string(text) : (struct search_value){0};
}

/* It is valid until the next one is loaded. */
static struct search_value load(struct loader *loader, const struct column *column)
{
    const struct matcher *matcher = loader->matcher;
    double number;
    switch ((enum column_kind)column->kind) {
    case COLUMN_KEY: return value_of_string(record_key(loader->record));
    case COLUMN_SCORE: return value_of_number(loader->hit->score);
    case COLUMN_STORED: return load_stored(loader, column->identifier, column->folds_case);
    case COLUMN_NUMBER:
        if (!record_field(loader->record, column->field).len) break;
        memcpy(&number, record_field(loader->record, column->field).ptr, sizeof number);
        return value_of_number(number);
    case COLUMN_DISTANCE:
        if (column->near == matcher->request->query.knn) return value_of_number(loader->hit->distance);
        if (near_distance(matcher, column->near, loader->hit->place % SEGMENT_DOCS, &number) &&
            number <= column->near->near.radius)
            return value_of_number(number);
    }
    return (struct search_value){0};
}

typedef void pair_visit(void *context, struct slice name, struct slice value);

/* Returns the number of pairs. */
static uint64_t visit_all(struct loader *loader, pair_visit *visit, void *context)
{
    const struct document *document = open_document(loader);
    struct hash_iter iter;
    struct hash_field field;
    uint64_t count = 0;
    if (loader->matcher->request->schema->is_json) {
        struct buffer *scratch = loader->matcher->step->tools->scratch;
        buffer_clear(scratch); /* an earlier failure is not this query's */
        const struct slice text = json_node_text(json_node_root(&document->entry.value), scratch);
        loader->matcher->has_failed |= scratch->failed;
        visit(context, SLICE("$"), text);
        return 1;
    }
    for (hash_iter_begin(&iter, &document->entry.value); hash_iter_next(&iter, &field);) {
        if (hash_field_is_due(&field, document->now_ms)) continue;
        visit(context, field.field, field.value);
        count++;
    }
    return count;
}

static void copy_pair(void *context, struct slice name, struct slice value)
{
    hit_write_value(context, value_of_string(name));
    hit_write_value(context, value_of_string(value));
}

void columns_copy(struct matcher *matcher, const struct columns *columns, const struct hit *hit,
                  struct buffer *out)
{
    struct loader loader = {matcher, hit, matcher_record(matcher, hit->place % SEGMENT_DOCS),
                            .is_open = false};
    for (size_t i = 0; i < columns->count; i++) hit_write_value(out, load(&loader, &columns->items[i]));
    if (columns->has_all) matcher->step->work -= LOAD_WORK * (int64_t)visit_all(&loader, copy_pair, out);
    matcher->has_failed |= out->failed;
}

static void reply_pair(void *context, struct slice name, struct slice value)
{
    reply_bulk_slice(context, name);
    reply_bulk_slice(context, value);
}

void columns_reply(struct matcher *matcher, const struct columns *columns, const struct hit *hit,
                   struct reply *reply)
{
    struct loader loader = {matcher, hit, matcher_record(matcher, hit->place % SEGMENT_DOCS),
                            .is_open = false};
    const size_t mark = reply_defer(reply, columns->count);
    uint64_t count = 0;
    for (size_t i = 0; i < columns->count; i++) {
        const struct search_value value = load(&loader, &columns->items[i]);
        if (value.kind == SEARCH_NULL) continue;
        reply_bulk_slice(reply, columns->items[i].label);
        search_value_reply(reply, &value);
        count++;
    }
    if (columns->has_all) count += visit_all(&loader, reply_pair, reply);
    reply_close_map(reply, mark, count);
}
