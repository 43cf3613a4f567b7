/* Distances of documents from a query's vector. See match.h. */
#include "search/run/match.h"

#include <math.h>

#define EXACT_WORK 80

/* A hash has its vector in the form that is needed, but a JSON document has it as text. */
bool near_distance(const struct matcher *matcher, const struct query_node *near, uint32_t doc,
                   double *distance)
{
    const struct schema *schema = matcher->request->schema;
    const struct schema_field *field = &schema->fields[near->fields[0]];
    const struct vector_query *query = matcher->plans[near->id].vector;
    const struct doc_record *record = matcher_record(matcher, doc);
    const struct slice vectors = record_field(record, near->fields[0]);
    struct document document;
    struct slice blob;
    *distance = INFINITY;
    if (!vectors.len) return false;
    matcher->step->work -= EXACT_WORK;
    if (!schema->is_json) {
        CHECK(document_open(&document, matcher->partition, record_key(record), false, INT64_MIN));
        CHECK(document_field(&document, field->identifier, &blob) &&
              blob.len == vector_blob_bytes(field->shape));
        *distance = vector_distance(query, blob.ptr);
        return true;
    }
    for (size_t at = 0; at < vectors.len; at += record_vector_bytes(schema, field->shape)) {
        const double each = vector_distance(query, vectors.ptr + at + vector_code_bytes(field->shape));
        if (each < *distance) *distance = each;
    }
    return true;
}

struct scan {
    struct matcher *matcher;
    const struct query_node *near;
    const double *limit;
    near_visit *visit;
    void *context;
    uint32_t last_doc; /* that was measured, as one may have several vectors */
    size_t count;
    const void *codes[VECTOR_BATCH_MAX];
    uint16_t docs[VECTOR_BATCH_MAX];
};

static void run_batch(struct scan *scan)
{
    uint16_t kept[VECTOR_BATCH_MAX];
    double bounds[VECTOR_BATCH_MAX];
    const size_t count = vector_filter(scan->matcher->plans[scan->near->id].vector, scan->codes, scan->count,
                                       *scan->limit, kept, bounds);
    for (size_t i = 0; i < count; i++) {
        const uint32_t doc = scan->docs[kept[i]];
        double distance;
        if (bounds[i] > *scan->limit || doc == scan->last_doc) continue;
        scan->last_doc = doc;
        if (near_distance(scan->matcher, scan->near, doc, &distance) && distance <= *scan->limit)
            scan->visit(scan->context, doc, distance);
    }
    scan->count = 0;
}

void near_scan(struct matcher *matcher, const struct query_node *near, const struct docs *scope,
               const double *limit, near_visit *visit, void *context)
{
    const struct schema *schema = matcher->request->schema;
    const struct vector_shape shape = schema->fields[near->fields[0]].shape;
    const size_t stride = record_vector_bytes(schema, shape);
    const size_t count = docs_list(matcher, scope);
    struct scan scan = {matcher, near, limit, visit, context, .last_doc = SEGMENT_DOCS};
    for (size_t i = 0; i < count; i++) {
        const struct slice vectors = record_field(matcher_listed(matcher, i, count), near->fields[0]);
        for (size_t at = 0; at < vectors.len; at += stride) {
            scan.codes[scan.count] = vectors.ptr + at;
            scan.docs[scan.count++] = matcher->list[i];
            if (scan.count == VECTOR_BATCH_MAX) run_batch(&scan);
        }
    }
    if (scan.count) run_batch(&scan);
    matcher->step->work -= (int64_t)count * (2 + shape.dimensions / 128);
}
