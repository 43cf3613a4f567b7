/* Clients that change and search hashes and JSON documents (clients.c), and the oracle `search`: each reply
 * to FT.SEARCH and FT.AGGREGATE equals the result of brute force, which uses nothing of src/search.
 *
 * The oracle (oracle.c) reads the partitions that a query covers, while the node holds them: when a search
 * replies, and when an aggregation has found its matches. For a merged query it reads each holder's when that
 * runs its part. So lagging copies, evictions and lost data need no exemption. */
#ifndef WEFT_SIM_APPS_SEARCH_SEARCH_H
#define WEFT_SIM_APPS_SEARCH_SEARCH_H

#include "base/buffer.h"
#include "sim/workload/app.h"

#define SEARCH_KEYS_MAX   384 /* of each index */
#define SEARCH_TAGS       5   /* the letters from "a" on */
#define SEARCH_NUMBERS    12  /* from 0 on; increments go beyond them */
#define SEARCH_DIMENSIONS 3
#define SEARCH_WORDS      8
#define SEARCH_PLACES     8
#define SEARCH_KEY_MAX    20
#define SEARCH_TEXT_MAX   12

struct partition;

/* The fields are `t` (tags), `n` (a number), `v` (a vector), `g` (a place), and the texts `w` and `u`. Only
 * `w` has stems, and in JSON it has several values. */
enum search_text { TEXT_W, TEXT_U, SEARCH_TEXTS };

struct search_document {
    bool is_indexed; /* it exists, and all its values fit their fields */
    bool has_number, has_vector, has_place;
    uint8_t tags; /* a bit for each */
    uint8_t place;
    long number;
    float vector[SEARCH_DIMENSIONS];
    /* A letter from "a" on for each of search_words, and "|" for any other word and between values. */
    char texts[SEARCH_TEXTS][SEARCH_TEXT_MAX];
    char key[SEARCH_KEY_MAX];
};

enum search_condition_kind {
    CONDITION_TAGS,
    CONDITION_RANGE,
    CONDITION_CIRCLE,
    CONDITION_WORD, /* this and the rest search text */
    CONDITION_PREFIX,
    CONDITION_PHRASE,
    CONDITION_KINDS
};

struct search_condition {
    enum search_condition_kind kind;
    bool is_negated, excludes_low;
    unsigned tags;
    int low, high;
    int place, radius_km;
    enum search_text text; /* SEARCH_TEXTS: any */
    char words[4];         /* as in a document. Only a phrase has more than one */
    int prefix_len;
};

enum search_form {
    FORM_SEARCH,
    FORM_RANKED,    /* a search that is ordered by scores, which the oracle does not know */
    FORM_BY_NUMBER, /* these two count the documents of each group, and sum their numbers or distances */
    FORM_BY_PLACE
};

struct search_query {
    enum search_form form;
    bool is_json, is_union, has_content;
    int condition_count; /* 0: all documents */
    struct search_condition conditions[3];
    int neighbours; /* 0: no KNN */
    float vector[SEARCH_DIMENSIONS];
    int direction; /* of SORTBY, by the number or the group: 1 or -1; 0: none */
    bool has_limit;
    int offset, limit;
};

extern const struct search_word {
    const char *text, *stem;
} search_words[SEARCH_WORDS];
#define SEARCH_STOP_WORD "the"
extern const char *const search_places[SEARCH_PLACES]; /* sorted by their bytes */

static inline bool search_aggregates(const struct search_query *query)
{
    return query->form >= FORM_BY_NUMBER;
}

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
bool search_read_serial(const struct slice *argv, int argc,
                        uint64_t *serial); /* false: it is no such query */
void search_append(struct buffer *out, const char *format, ...) __attribute__((format(printf, 2, 3)));

/* ---- answers.c ---- */

/* Appends the right reply, in RESP2. For FORM_RANKED, the keys may come in another order. */
void search_answer(const struct search_query *query, const struct search_document documents[SEARCH_KEYS_MAX],
                   struct buffer *reply);

/* ---- documents.c ---- */

/* Sets the documents that the partition has, by their numbers. It must be held. */
void search_read_documents(struct partition *partition, bool is_json,
                           struct search_document documents[SEARCH_KEYS_MAX]);

#endif
