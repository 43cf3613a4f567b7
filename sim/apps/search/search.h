/* Clients that change and search hashes and JSON documents (clients.c), and the oracle `search`: each reply
 * to FT.SEARCH equals the result of brute force, which uses nothing of src/search.
 *
 * The oracle (oracle.c) reads the partitions that a query covers, while the node still holds them. For a
 * merged query it reads each holder's when that runs its part. So lagging copies, evictions and lost data
 * need no exemption. */
#ifndef WEFT_SIM_APPS_SEARCH_SEARCH_H
#define WEFT_SIM_APPS_SEARCH_SEARCH_H

#include "base/buffer.h"
#include "sim/workload/app.h"

#define SEARCH_KEYS       48 /* of each index */
#define SEARCH_TAGS       5  /* the letters from "a" on */
#define SEARCH_NUMBERS    12 /* from 0 on; increments go beyond them */
#define SEARCH_DIMENSIONS 3
#define SEARCH_KEY_MAX    32

struct partition;

/* The fields are `t` (tags), `n` (a number) and `v` (a vector). */
struct search_document {
    bool is_indexed; /* it exists, and all its values fit their fields */
    bool has_number, has_vector;
    unsigned tags; /* a bit for each */
    long number;
    float vector[SEARCH_DIMENSIONS];
    char key[SEARCH_KEY_MAX];
};

struct search_condition {
    enum { CONDITION_TAGS, CONDITION_RANGE } kind;
    bool is_negated, excludes_low;
    unsigned tags;
    int low, high;
};

struct search_query {
    bool is_json, is_union, has_content;
    int condition_count; /* 0: all documents */
    struct search_condition conditions[2];
    int neighbours; /* 0: no KNN */
    float vector[SEARCH_DIMENSIONS];
    int direction; /* of SORTBY n: 1 or -1; 0: none */
    int offset, limit;
};

static inline const char *search_index_name(bool is_json)
{
    return is_json ? "documents" : "hashes";
}

/* A key is this prefix, a hash tag and its number. A home key has "h:" before that. */
static inline const char *search_prefix(bool is_json)
{
    return is_json ? "sj:" : "sh:";
}

/* ---- queries.c ---- */

/* A query follows from its serial number, which it carries as a parameter. */
struct search_query search_draw_query(const struct run *run, uint64_t serial);
void search_draw_vector(struct prng *prng, float vector[SEARCH_DIMENSIONS]);
void search_send_query(struct app *app, uint64_t serial);
bool search_read_serial(const struct executed *executed, uint64_t *serial); /* false: it is no such query */
/* Appends the right reply, in RESP2. */
void search_answer(const struct search_query *query, const struct search_document documents[SEARCH_KEYS],
                   struct buffer *reply);

/* ---- documents.c ---- */

/* Sets the documents that the partition has, by their numbers. It must be held. */
void search_read_documents(struct partition *partition, bool is_json,
                           struct search_document documents[SEARCH_KEYS]);

#endif
