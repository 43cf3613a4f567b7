/* The store s3://bucket/prefix. Each slot has a connection; a try is one exchange, or a few.
 *
 * A put that is to happen only if the name is free rests on "If-None-Match: *". Google Cloud Storage
 * ignores that, so once a response has given it away these puts, and only these, use its own dialect with
 * "x-goog-if-generation-match: 0".
 *
 * A refusal proves nothing: it may be our own earlier try that is there, or a rival who has lost, too.
 * So each object carries the hash of its bytes, and we look:
 *
 *     LOOK_FIRST ── none ──▶ ASK ── 409, 412 ──▶ LOOK ── our hash: done;  another: exists;  none: try again
 *                             └──── 200 ───────▶ PROBE ── 412: the fence holds;  200: the store ignores
 * conditions
 *
 * LOOK_FIRST is left out when the fence is known to hold, PROBE (the same put once more) when anything is
 * known.
 * A look is a GET of one byte: the answer to a HEAD would not say why it was refused. An object that has no
 * hash (a store may drop such fields) is fetched whole: COMPARE. */
#include "bucket/credentials.h"
#include "bucket/s3_address.h"
#include "bucket/s3_hints.h"
#include "bucket/store.h"
#include "base/check.h"
#include "base/mutant.h"
#include "base/number.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#define PAGE_KEYS         1000
#define PAGE_BYTES_MAX    (4u << 20)
#define PAGES_SPARE       1000 /* that bring no name of ours, before a listing is given up */
#define PAGE_TOKEN_MAX    2048
#define HASH_FIELD        "x-amz-meta-sha256"
#define GOOGLE_HASH_FIELD "x-goog-meta-sha256"
#define PASSING_CODES     "RequestTimeout SlowDown IncompleteBody BadDigest XAmzContentSHA256Mismatch"

enum step { ASK, LOOK_FIRST, LOOK, COMPARE, PROBE };

struct
try {
    struct http_client http;
    enum step step;
    bool waits_for_keys;
    uint32_t issue; /* of the keys that it was signed with */
    char hash[AWS_HASH_HEX];
    char checksum[CHECKSUM_TEXT_MAX]; /* "": the put went without one */
    enum aws_dialect dialect;         /* of the last exchange */
    bool falls_back;                  /* the put was refused in Google's dialect, and is repeated in S3's */
    size_t pages;
    char page_token[PAGE_TOKEN_MAX];
};

struct s3 {
    struct bucket bucket;
    struct aws aws;
    struct s3_address address;
    struct credentials credentials;
    bool refuses_conditions;
    /* SPEAKS_S3_ONLY: it answers like Google, but a gateway in between accepts only S3's signatures. */
    enum { SPEAKS_S3, SPEAKS_GOOGLE, SPEAKS_S3_ONLY } speaks;
    bool needs_checksum; /* with each put, of this kind: */
    enum checksum_kind checksum_kind;
    struct try tries[BUCKET_AT_ONCE];
};

static struct bucket_request *request_of(const struct s3 *s, int slot)
{
    return s->bucket.slots[slot].request;
}

/* What the exchange is to the store. */
static enum bucket_verb verb_of(const struct s3 *s, int slot)
{
    enum step step = s->tries[slot].step;
    return step == LOOK_FIRST || step == LOOK || step == COMPARE ? BUCKET_GET : request_of(s, slot)->verb;
}

/* ---- requests ---- */

static void add_field(struct aws_request *request, const char *name, const char *value)
{
    CHECK(request->field_count < AWS_FIELDS_MAX);
    if (*value) request->fields[request->field_count++] = (struct aws_field){name, value};
}

static void print_key(const struct s3 *s, struct http_text *text, const char *name, const char *plain)
{
    http_escape(text, s->address.prefix, plain);
    http_escape(text, name, plain);
}

static void print_listing(const struct s3 *s, int slot, struct http_text *query)
{
    const struct bucket_request *r = request_of(s, slot);
    const char *token = s->tries[slot].page_token;
    size_t left = r->limit - r->entry_count;
    if (*token) {
        http_print(query, "continuation-token=");
        http_escape(query, token, "");
        http_print(query, "&");
    }
    http_print(query, "delimiter=%%2F&list-type=2&max-keys=%zu&prefix=", left < PAGE_KEYS ? left : PAGE_KEYS);
    print_key(s, query, r->name, "");
    if (*token || !r->after[0]) return;
    http_print(query, "&start-after=");
    print_key(s, query, r->after, "");
}

static void describe_put(struct s3 *s, int slot, struct aws_request *aws, struct http_request *http)
{
    const struct bucket_request *r = request_of(s, slot);
    struct try *t = &s->tries[slot];
    bool has_condition = r->if_absent && !s->refuses_conditions;
    if (MUTANT(put_without_condition)) has_condition = false;
    http->body = r->body_len ? r->body : "";
    http->body_len = r->body_len;
    aws->body_hash = t->hash;
    if (has_condition && s->speaks == SPEAKS_GOOGLE && !t->falls_back) {
        aws->dialect = AWS_DIALECT_GOOGLE;
        add_field(aws, GOOGLE_HASH_FIELD, t->hash);
        add_field(aws, "x-goog-if-generation-match", "0");
        return;
    }
    add_field(aws, HASH_FIELD, t->hash);
    add_field(aws, "x-amz-server-side-encryption", s->address.encryption);
    add_field(aws, "x-amz-server-side-encryption-aws-kms-key-id", s->address.kms_key);
    if (has_condition) add_field(aws, "if-none-match", "*");
    if (s->needs_checksum && checksum_base64(s->checksum_kind, http->body, http->body_len, t->checksum))
        add_field(aws, s->checksum_kind == CHECKSUM_MD5 ? "content-md5" : "x-amz-checksum-sha256",
                  t->checksum);
}

/* Fills in what depends on the verb. `range`: room for that field. */
static void describe(struct s3 *s, int slot, struct aws_request *aws, struct http_request *http,
                     char range[64])
{
    const struct bucket_request *r = request_of(s, slot);
    enum bucket_verb verb = verb_of(s, slot);
    http->limit = verb == BUCKET_LIST     ? PAGE_BYTES_MAX
                  : r->verb == BUCKET_GET ? r->limit
                                          : HTTP_COMPLAINT_MAX;
    if (verb == BUCKET_PUT) {
        describe_put(s, slot, aws, http);
    } else if (s->tries[slot].step == COMPARE) {
        http->limit = r->body_len;
    } else if (verb == BUCKET_GET && r->verb == BUCKET_PUT) {
        add_field(aws, "range", "bytes=0-0");
    } else if (verb == BUCKET_GET && r->ranged) {
        uint64_t last = r->limit - 1 < INT64_MAX - r->offset ? r->offset + r->limit - 1 : INT64_MAX;
        snprintf(range, 64, "bytes=%" PRIu64 "-%" PRIu64, r->offset, last);
        add_field(aws, "range", range);
    }
}

static void send_signed(struct s3 *s, int slot, const struct aws_keys *keys)
{
    static const char *const methods[BUCKET_VERBS] = {"PUT", "GET", "GET", "DELETE"};
    struct try *t = &s->tries[slot];
    struct http_url url;
    char host_bytes[HTTP_HOST_MAX + 8], path_bytes[4096], query_bytes[8192], head_bytes[3 * AWS_TOKEN_MAX];
    char range[64], nothing[AWS_HASH_HEX], error[TLS_ERROR_MAX];
    struct http_text host = HTTP_TEXT(host_bytes), path = HTTP_TEXT(path_bytes);
    struct http_text query = HTTP_TEXT(query_bytes), head = HTTP_TEXT(head_bytes);
    enum bucket_verb verb = verb_of(s, slot);
    s3_address_locate(&s->address, &s->aws, &url);
    if (url.tls && !aws_trust(&s->aws, error))
        return bucket_fail(&s->bucket, slot, BUCKET_STAYS, 0, "%s", error);
    http_print_host(&host, &url);
    http_print(&path, "%s%s", url.path, verb != BUCKET_LIST || !url.path[0] ? "/" : "");
    if (verb == BUCKET_LIST)
        print_listing(s, slot, &query);
    else
        print_key(s, &path, request_of(s, slot)->name, "/");
    aws_hash("", 0, nothing);
    struct aws_request aws = {methods[verb], host.at, path.at, query.at, .body_hash = nothing};
    struct http_request http = {&url, s->aws.tls, head.at, .silence_us = s->bucket.patience_us / 3};
    describe(s, slot, &aws, &http, range);
    aws_sign(&head, &aws, keys, s->aws.region, aws_now_s(&s->aws));
    http_print(&head, "user-agent: weft\r\n");
    if (head.is_cut || path.is_cut || query.is_cut)
        return bucket_fail(&s->bucket, slot, BUCKET_STAYS, 0, "the request headers are too long");
    t->issue = s->credentials.issue;
    t->dialect = aws.dialect;
    http_begin(&t->http, &http);
}

/* `keys` NULL: there are none, and none are coming. */
static void send_with(struct s3 *s, int slot, const struct aws_keys *keys)
{
    const struct credentials *c = &s->credentials;
    s->tries[slot].waits_for_keys = false;
    if (keys && !s->bucket.stops)
        send_signed(s, slot, keys);
    else if (s->tries[slot].step == PROBE)
        bucket_end(&s->bucket, slot, BUCKET_DONE);
    else
        bucket_fail(&s->bucket, slot, c->error_stays && !s->bucket.stops ? BUCKET_STAYS : BUCKET_PASSES, 0,
                    "no credentials: %s", c->error);
}

static void begin_step(struct s3 *s, int slot, enum step step)
{
    const struct aws_keys *keys = s->bucket.stops ? NULL : credentials_get(&s->credentials);
    s->tries[slot].step = step;
    if (!keys && !s->bucket.stops && credentials_are_coming(&s->credentials))
        s->tries[slot].waits_for_keys = true;
    else
        send_with(s, slot, keys);
}

static void s3_begin(struct bucket *bucket, int slot)
{
    struct s3 *s = (struct s3 *)bucket;
    struct try *t = &s->tries[slot];
    const struct bucket_request *r = request_of(s, slot);
    bool is_put = r->verb == BUCKET_PUT;
    if (is_put && !bucket->slots[slot].failures) aws_hash(r->body_len ? r->body : "", r->body_len, t->hash);
    t->pages = 0;
    t->page_token[0] = t->checksum[0] = 0;
    t->falls_back = false;
    /* Some stores say 500 to the loser of a race. */
    bool looks = bucket->stats.fence != BUCKET_FENCE_HOLDS || bucket->slots[slot].may_be_done;
    begin_step(s, slot, is_put && r->if_absent && looks ? LOOK_FIRST : ASK);
}

/* ---- refusals ---- */

static bool is_among(const char *code, const char *list)
{
    size_t len = strlen(code);
    for (const char *at = list; len > 0 && (at = strstr(at, code)) != NULL; at++)
        if ((at == list || at[-1] == ' ') && (at[len] == ' ' || at[len] == 0)) return true;
    return false;
}

/* Mends what we can: the keys, the clock, the region. */
static enum bucket_failure judge(struct s3 *s, int slot, const struct http_answer *answer, const char *code)
{
    char region[AWS_REGION_MAX];
    int64_t their_s = http_date_s(http_field(answer, "date"));
    int status = answer->status;
    bool has_expired = is_among(code, "ExpiredToken TokenRefreshRequired");
    if (status >= 500 && status != 501) return BUCKET_UNCLEAR;
    if (has_expired || is_among(code, "InvalidAccessKeyId InvalidToken SignatureDoesNotMatch"))
        credentials_drop(&s->credentials, s->tries[slot].issue);
    if (strcmp(code, "AccessDenied") == 0) credentials_doubt(&s->credentials);
    if (has_expired || status == 408 || status == 409 || status == 429) return BUCKET_PASSES;
    if (is_among(code, PASSING_CODES)) return BUCKET_PASSES;
    if (strcmp(code, "RequestTimeTooSkewed") == 0 && their_s >= 0) {
        s->aws.clock_error_s += their_s - aws_now_s(&s->aws);
        return BUCKET_PASSES;
    }
    if (s3_hints_region(answer, code, region) &&
        (!s->bucket.slots[slot].failures || strcmp(region, s->aws.region) != 0) &&
        aws_set_region(&s->aws, region))
        return BUCKET_PASSES;
    if (status == 400 && s->tries[slot].page_token[0]) return BUCKET_PASSES; /* it knows its token no more */
    return status < 300 ? BUCKET_UNCLEAR : BUCKET_STAYS;
}

static void on_refusal(struct s3 *s, int slot, const struct http_answer *answer, const char *code)
{
    const char *after = http_field(answer, "retry-after");
    char message[256];
    uint64_t after_s = 0;
    if (after) number_parse_u64(after, strlen(after), &after_s);
    aws_xml((struct slice){answer->body, answer->body_len}, "Message", message, sizeof message);
    bool tells_more = message[0] && strcmp(message, code) != 0;
    enum bucket_failure failure = judge(s, slot, answer, code);
    bucket_fail(&s->bucket, slot, failure, (int64_t)(after_s < 3600 ? after_s : 3600) * 1000000,
                "the store returned HTTP %d %s%s%s", answer->status, code, tells_more ? ": " : "",
                tells_more ? message : "");
    if (failure == BUCKET_STAYS) s->bucket.stats.refusal_status = answer->status;
}

static void on_error(struct s3 *s, int slot, const struct http_answer *answer)
{
    const struct http_url *url = &s->tries[slot].http.url;
    enum bucket_failure failure = answer->error == -EKEYREJECTED ? BUCKET_STAYS : BUCKET_PASSES;
    if (answer->error == -EFBIG && answer->status == 200 && s->tries[slot].step == COMPARE)
        return bucket_end(&s->bucket, slot, BUCKET_EXISTS);
    if (answer->was_sent && verb_of(s, slot) == request_of(s, slot)->verb) failure = BUCKET_UNCLEAR;
    if (answer->error == -EFBIG && request_of(s, slot)->verb == BUCKET_GET && answer->status < 300)
        failure = BUCKET_STAYS;
    bucket_fail(&s->bucket, slot, failure, 0, "%s port %u: %s", url->host, url->port, answer->why);
}

/* ---- answers: each returns false if it is none that it knows ---- */

static bool is_absent(const struct http_answer *answer, const char *code)
{
    return answer->status == 404 && (strcmp(code, "NoSuchKey") == 0 || MUTANT(gone_bucket_is_empty));
}

static bool on_look(struct s3 *s, int slot, const struct http_answer *answer, const char *code)
{
    const char *hash = http_field(answer, HASH_FIELD);
    const struct bucket_request *r = request_of(s, slot);
    if (!hash) hash = http_field(answer, GOOGLE_HASH_FIELD);
    if (answer->status == 206 && !hash && s->tries[slot].step != COMPARE) {
        begin_step(s, slot, COMPARE);
    } else if (answer->status == 200 || (answer->status == 206 && hash)) {
        bool is_ours = hash ? strcmp(hash, s->tries[slot].hash) == 0
                            : slice_equal((struct slice){answer->body, answer->body_len},
                                          (struct slice){r->body_len ? r->body : "", r->body_len});
        if (MUTANT(own_put_is_a_rival)) is_ours = false;
        bucket_end(&s->bucket, slot, is_ours ? BUCKET_DONE : BUCKET_EXISTS);
    } else if (answer->status == 416) { /* it has no first byte */
        bucket_end(&s->bucket, slot, r->body_len ? BUCKET_EXISTS : BUCKET_DONE);
    } else if (!is_absent(answer, code)) {
        return false;
    } else if (s->tries[slot].step == LOOK_FIRST) {
        begin_step(s, slot, ASK);
    } else {
        bucket_fail(&s->bucket, slot, BUCKET_PASSES, 0,
                    "the store reported a conflicting write, but the object does not exist");
    }
    return true;
}

/* True if a refused put is worth repeating at once with other headers. Each change is made once per try. */
static bool adapt_put(struct s3 *s, int slot, const struct http_answer *answer, const char *code)
{
    struct try *t = &s->tries[slot];
    if (t->dialect == AWS_DIALECT_GOOGLE) {
        t->falls_back = (answer->status == 400 || answer->status == 403) && !is_among(code, PASSING_CODES) &&
                        s->bucket.stats.fence != BUCKET_FENCE_HOLDS;
        return t->falls_back;
    }
    if (t->checksum[0] || !s3_hints_checksum(answer, code, &s->checksum_kind)) return false;
    s->needs_checksum = checksum_base64(s->checksum_kind, "", 0, t->checksum); /* is it available? */
    return s->needs_checksum;
}

static bool on_put(struct s3 *s, int slot, const struct http_answer *answer, const char *code)
{
    enum bucket_fence *fence = &s->bucket.stats.fence;
    bool has_condition = request_of(s, slot)->if_absent && !s->refuses_conditions;
    bool is_lost = has_condition && (answer->status == 412 || answer->status == 409);
    if (is_lost && answer->status == 412) *fence = BUCKET_FENCE_HOLDS;
    if (answer->status == 200 && s->tries[slot].falls_back) s->speaks = SPEAKS_S3_ONLY;
    if (answer->status == 200 && has_condition && *fence == BUCKET_FENCE_UNTRIED) {
        begin_step(s, slot, PROBE);
    } else if (answer->status == 200 || (is_lost && MUTANT(lost_race_is_won))) {
        bucket_end(&s->bucket, slot, BUCKET_DONE);
    } else if (is_lost) {
        begin_step(s, slot, LOOK);
    } else if (answer->status == 501 && has_condition && *fence != BUCKET_FENCE_HOLDS) {
        s->refuses_conditions = true;
        *fence = BUCKET_FENCE_MISSING;
        begin_step(s, slot, ASK);
    } else if (adapt_put(s, slot, answer, code)) {
        begin_step(s, slot, ASK);
    } else {
        return false;
    }
    return true;
}

static void on_probe(struct s3 *s, int slot, const struct http_answer *answer)
{
    enum bucket_fence *fence = &s->bucket.stats.fence;
    if (!answer->error && answer->status == 412) *fence = BUCKET_FENCE_HOLDS;
    if (!answer->error && answer->status == 200 && !s3_hints_late_error(answer) &&
        *fence == BUCKET_FENCE_UNTRIED)
        *fence = BUCKET_FENCE_MISSING;
    bucket_end(&s->bucket, slot, BUCKET_DONE);
}

/* Is it all of the range that was asked for, up to the object's end? */
static bool is_the_range(const struct bucket_request *r, const struct http_answer *answer)
{
    const char *range = http_field(answer, "content-range");
    uint64_t first, last, size;
    if (!range || sscanf(range, "bytes %18" SCNu64 "-%18" SCNu64 "/%18" SCNu64, &first, &last, &size) != 3)
        return false;
    return first == r->offset && last + 1 == first + answer->body_len &&
           (answer->body_len == r->limit || last + 1 == size);
}

static bool on_get(struct s3 *s, int slot, struct http_answer *answer, const char *code)
{
    struct bucket_request *r = request_of(s, slot);
    if (is_absent(answer, code)) {
        bucket_end(&s->bucket, slot, BUCKET_ABSENT);
        return true;
    }
    bool is_whole = answer->status == 200 && (!r->ranged || r->offset == 0);
    bool is_beyond = r->ranged && answer->status == 416;
    if (!is_whole && !is_beyond && !(r->ranged && answer->status == 206 && is_the_range(r, answer)))
        return false;
    r->data = (uint8_t *)answer->body;
    r->data[r->data_len = is_beyond ? 0 : answer->body_len] = 0;
    answer->body = NULL;
    bucket_end(&s->bucket, slot, BUCKET_DONE);
    return true;
}

/* NULL, or what is wrong with it. `*goes_on`: there is another page. */
static const char *read_page(struct s3 *s, int slot, struct slice body, bool *goes_on)
{
    struct try *t = &s->tries[slot];
    struct slice rest = body, entry;
    char key[S3_PREFIX_MAX + BUCKET_NAME_MAX], word[32];
    size_t prefix_len = strlen(s->address.prefix);
    aws_xml(body, "IsTruncated", word, sizeof word);
    *goes_on = strcmp(word, "true") == 0;
    if ((!*goes_on && strcmp(word, "false") != 0) || !strstr(body.ptr, "</ListBucketResult>"))
        return "the response is not a valid object listing";
    if (*goes_on &&
        (!aws_xml(body, "NextContinuationToken", t->page_token, PAGE_TOKEN_MAX) || !t->page_token[0]))
        return "the listing is truncated but has no continuation token";
    while (aws_xml_next(&rest, "Contents", &entry)) {
        uint64_t bytes;
        if (!aws_xml(entry, "Size", word, sizeof word) || !number_parse_u64(word, strlen(word), &bytes))
            return "the listing has an object without a size";
        if (!aws_xml(entry, "Key", key, sizeof key) || strncmp(key, s->address.prefix, prefix_len) != 0)
            continue;
        if (!bucket_list_add(request_of(s, slot), key + prefix_len, bytes)) return "out of memory";
    }
    return ++t->pages > request_of(s, slot)->entry_count + PAGES_SPARE
               ? "the listing does not end: the store returns too many pages without objects"
               : NULL;
}

static bool on_page(struct s3 *s, int slot, const struct http_answer *answer)
{
    struct bucket_request *r = request_of(s, slot);
    bool goes_on;
    if (answer->status != 200) return false;
    const char *wrong = read_page(s, slot, (struct slice){answer->body, answer->body_len}, &goes_on);
    if (wrong) {
        bucket_fail(&s->bucket, slot, BUCKET_PASSES, 0, "%s", wrong);
    } else if (goes_on && r->entry_count < r->limit) {
        begin_step(s, slot, ASK);
    } else {
        r->more |= goes_on;
        bucket_end(&s->bucket, slot, BUCKET_DONE);
    }
    return true;
}

static bool on_delete(struct s3 *s, int slot, const struct http_answer *answer, const char *code)
{
    if (answer->status != 200 && answer->status != 204 && !is_absent(answer, code)) return false;
    s->bucket.stats.delete_markers += s3_hints_delete_marker(answer);
    bucket_end(&s->bucket, slot, BUCKET_DONE);
    return true;
}

static void on_answer(struct s3 *s, int slot, struct http_answer *answer)
{
    struct bucket_stats *stats = &s->bucket.stats;
    enum bucket_verb verb = verb_of(s, slot);
    char code[64] = "";
    stats->requests[verb] += answer->was_sent;
    stats->sent_bytes += s->tries[slot].http.body_sent;
    stats->received_bytes += answer->body_len;
    if (s->tries[slot].step == PROBE) return on_probe(s, slot, answer);
    if (answer->error) return on_error(s, slot, answer);
    if (s->speaks == SPEAKS_S3 && s3_hints_google(answer)) s->speaks = SPEAKS_GOOGLE;
    const bool is_late_error = verb != BUCKET_GET && s3_hints_late_error(answer);
    if (answer->status >= 300 || is_late_error)
        aws_xml((struct slice){answer->body, answer->body_len}, "Code", code, sizeof code);
    if (is_late_error) return on_refusal(s, slot, answer, code);
    bool is_known = s->tries[slot].step != ASK ? on_look(s, slot, answer, code)
                    : verb == BUCKET_PUT       ? on_put(s, slot, answer, code)
                    : verb == BUCKET_GET       ? on_get(s, slot, answer, code)
                    : verb == BUCKET_LIST      ? on_page(s, slot, answer)
                                               : on_delete(s, slot, answer, code);
    if (!is_known) on_refusal(s, slot, answer, code);
}

/* ---- the store ---- */

static bool s3_take(struct bucket *bucket, const struct io_completion *done)
{
    if ((uintptr_t)done->user - (uintptr_t)bucket >= sizeof(struct s3)) return false;
    http_take(done->user, done);
    return true;
}

static void s3_go_on(struct bucket *bucket)
{
    struct s3 *s = (struct s3 *)bucket;
    bool keys_have_come = credentials_go_on(&s->credentials);
    for (int i = 0; i < BUCKET_AT_ONCE; i++)
        if (s->tries[i].waits_for_keys && (keys_have_come || bucket->stops))
            send_with(s, i, credentials_now(&s->credentials));
    for (int i = 0; i < BUCKET_AT_ONCE; i++) {
        struct http_answer *answer = http_answer(&s->tries[i].http);
        if (answer) on_answer(s, i, answer);
    }
    if (bucket->stops) http_hang_up(&s->credentials.http); /* it may have gone on to its next question */
}

static int64_t s3_deadline_us(const struct bucket *bucket)
{
    const struct s3 *s = (const struct s3 *)bucket;
    int64_t due_us = http_deadline_us(&s->credentials.http);
    for (int i = 0; i < BUCKET_AT_ONCE; i++) {
        int64_t its_us = http_deadline_us(&s->tries[i].http);
        if (its_us < due_us) due_us = its_us;
    }
    return due_us;
}

static uint64_t s3_arriving_bytes(const struct bucket *bucket)
{
    const struct s3 *s = (const struct s3 *)bucket;
    uint64_t bytes = 0;
    for (int i = 0; i < BUCKET_AT_ONCE; i++)
        if (request_of(s, i) && request_of(s, i)->verb == BUCKET_GET)
            bytes += http_arriving_bytes(&s->tries[i].http);
    return bytes;
}

static void s3_stop(struct bucket *bucket)
{
    struct s3 *s = (struct s3 *)bucket;
    http_hang_up(&s->credentials.http);
    for (int i = 0; i < BUCKET_AT_ONCE; i++) http_hang_up(&s->tries[i].http);
}

static bool s3_is_stopped(const struct bucket *bucket)
{
    const struct s3 *s = (const struct s3 *)bucket;
    for (int i = 0; i < BUCKET_AT_ONCE; i++)
        if (!http_is_closed(&s->tries[i].http)) return false;
    return http_is_closed(&s->credentials.http);
}

static void s3_destroy(struct bucket *bucket)
{
    struct s3 *s = (struct s3 *)bucket;
    http_free(&s->credentials.http);
    for (int i = 0; i < BUCKET_AT_ONCE; i++) http_free(&s->tries[i].http);
    http_trust_destroy(s->aws.tls);
    free(s);
}

struct bucket *s3_open(struct io *io, const char *address, char *const *environment,
                       char error[BUCKET_ERROR_MAX])
{
    static const struct bucket_store store = {.begin = s3_begin,
                                              .take = s3_take,
                                              .destroy = s3_destroy,
                                              .go_on = s3_go_on,
                                              .deadline_us = s3_deadline_us,
                                              .arriving_bytes = s3_arriving_bytes,
                                              .stop = s3_stop,
                                              .is_stopped = s3_is_stopped};
    struct s3 *s = calloc(1, sizeof *s);
    if (!s) return NULL;
    s->bucket.store = &store;
    s->aws = (struct aws){.io = io, .environment = environment};
    s->credentials.aws = &s->aws;
    s->credentials.http.io = io;
    for (int i = 0; i < BUCKET_AT_ONCE; i++) s->tries[i].http.io = io;
    if (s3_address_parse(&s->address, &s->aws, address, error)) return &s->bucket;
    free(s);
    return NULL;
}
