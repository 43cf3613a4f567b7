/* Maelstrom's requests as commands. See request.h. */
#include "maelstrom/request.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/check.h"

#define ONLY_KEY "all" /* of workloads that name none */

/* ---- what there is ---- */

enum request_kind {
    REQUEST_ECHO,
    REQUEST_READ,
    REQUEST_WRITE,
    REQUEST_CAS,
    REQUEST_TXN,
    REQUEST_TOPOLOGY,
    REQUEST_INSERT,
    REQUEST_MEMBERS,
    REQUEST_ADD,
    REQUEST_SUM
};

/* Fields that a request must have, and where their texts go: [0] key, [1] from, [2] to. */
static const struct request_form {
    enum workload workload;
    const char *type;
    enum request_kind kind;
    const char *fields[3];
} forms[] = {
    {WORKLOAD_USUAL, "echo", REQUEST_ECHO, {"echo", NULL, NULL}},
    {WORKLOAD_USUAL, "read", REQUEST_READ, {"key", NULL, NULL}},
    {WORKLOAD_USUAL, "write", REQUEST_WRITE, {"key", NULL, "value"}},
    {WORKLOAD_USUAL, "cas", REQUEST_CAS, {"key", "from", "to"}},
    {WORKLOAD_USUAL, "txn", REQUEST_TXN, {NULL}},
    {WORKLOAD_BROADCAST, "topology", REQUEST_TOPOLOGY, {NULL}},
    {WORKLOAD_BROADCAST, "broadcast", REQUEST_INSERT, {NULL, NULL, "message"}},
    {WORKLOAD_BROADCAST, "read", REQUEST_MEMBERS, {NULL}},
    {WORKLOAD_SET, "add", REQUEST_INSERT, {NULL, NULL, "element"}},
    {WORKLOAD_SET, "read", REQUEST_MEMBERS, {NULL}},
    {WORKLOAD_COUNTER, "add", REQUEST_ADD, {NULL, NULL, "delta"}},
    {WORKLOAD_COUNTER, "read", REQUEST_SUM, {NULL}},
    {WORKLOAD_REGISTERS, "txn", REQUEST_TXN, {NULL}},
};

/* ---- JSON ---- */

static char *text_of(const json_t *value)
{
    char *text = json_dumps(value, JSON_ENCODE_ANY | JSON_COMPACT | JSON_SORT_KEYS);
    CHECK(text != NULL);
    return text;
}

/* The value of a text that was stored; NULL when it is no JSON (somebody else wrote it). */
static json_t *value_of(const json_t *text)
{
    if (!json_is_string(text)) return NULL;
    return json_loadb(json_string_value(text), json_string_length(text), JSON_DECODE_ANY, NULL);
}

static json_t *value_or_null(const json_t *text)
{
    json_t *value = value_of(text);
    return value ? value : json_null();
}

static json_t *values_of(const json_t *texts)
{
    json_t *values = json_array();
    for (size_t i = 0; i < json_array_size(texts); i++)
        json_array_append_new(values, value_or_null(json_array_get(texts, i)));
    return values;
}

json_t *request_error(int code, const char *format, ...)
{
    char text[256];
    va_list args;
    va_start(args, format);
    vsnprintf(text, sizeof text, format, args);
    va_end(args);
    for (char *at = text; *at; at++) /* what was cut may have been cut inside a character */
        if ((unsigned char)*at >= 128) *at = '?';
    return json_pack("{s:s, s:i, s:s}", "type", "error", "code", code, "text", text);
}

static json_t *answer_ok(const char *type)
{
    return json_pack("{s:s}", "type", type);
}

/* What an error reply means for the client. These say that nothing was changed. Any other, such as
 * UNCERTAIN, leaves that open. */
static json_t *answer_error(const char *text)
{
    static const char *const refused[] = {"OOM ",      "WRONGTYPE ", "EXECABORT ",   "NOAUTH ",  "NOPERM ",
                                          "READONLY ", "LOADING ",   "CLUSTERDOWN ", "TRYAGAIN "};
    for (size_t i = 0; i < ARRAY_LEN(refused); i++)
        if (strncmp(text, refused[i], strlen(refused[i])) == 0)
            return request_error(ERROR_UNAVAILABLE, "%s", text);
    return request_error(ERROR_CRASH, "%s", text);
}

/* The first error among the replies, or NULL. */
static const char *first_error(const json_t *replies)
{
    for (size_t i = 0; i < json_array_size(replies); i++) {
        const char *text = wire_error(json_array_get(replies, i));
        if (text) return text;
    }
    return NULL;
}

/* ---- the stages ---- */

static bool is_operation(const json_t *op, const char *change)
{
    const char *f = json_string_value(json_array_get(op, 0));
    return json_array_size(op) == 3 && f && (strcmp(f, "r") == 0 || strcmp(f, change) == 0);
}

static void add_operation(const json_t *op, bool on_list, struct bytes *out)
{
    char *key = text_of(json_array_get(op, 1)), *value = text_of(json_array_get(op, 2));
    if (strcmp(json_string_value(json_array_get(op, 0)), "r") != 0)
        wire_command(out, 3, on_list ? "RPUSH" : "SET", key, value);
    else if (on_list)
        wire_command(out, 4, "LRANGE", key, "0", "-1");
    else
        wire_command(out, 2, "GET", key);
    free(key);
    free(value);
}

static json_t *begin_txn(struct request *r, struct bytes *out)
{
    const json_t *txn = json_object_get(r->body, "txn");
    bool on_lists = r->form->workload != WORKLOAD_REGISTERS;
    const char *change = on_lists ? "append" : "w";
    if (!json_is_array(txn)) return request_error(ERROR_MALFORMED, "txn is not an array");
    for (size_t i = 0; i < json_array_size(txn); i++)
        if (!is_operation(json_array_get(txn, i), change))
            return request_error(ERROR_MALFORMED,
                                 "operation %zu is neither [\"r\", key, null] nor [\"%s\", key, value]", i,
                                 change);
    wire_command(out, 1, "MULTI");
    for (size_t i = 0; i < json_array_size(txn); i++) add_operation(json_array_get(txn, i), on_lists, out);
    wire_command(out, 1, "EXEC");
    r->awaited = json_array_size(txn) + 2;
    return NULL;
}

static json_t *begin_stage(struct request *r, struct bytes *out)
{
    r->awaited = 1;
    switch (r->form->kind) {
    case REQUEST_ECHO: wire_command(out, 2, "ECHO", r->key); return NULL;
    case REQUEST_READ: wire_command(out, 2, "GET", r->key); return NULL;
    case REQUEST_WRITE: wire_command(out, 3, "SET", r->key, r->to); return NULL;
    case REQUEST_CAS:
        wire_command(out, 2, "WATCH", r->key);
        wire_command(out, 2, "GET", r->key);
        r->awaited = 2;
        return NULL;
    case REQUEST_TXN: return begin_txn(r, out);
    case REQUEST_TOPOLOGY: return answer_ok("topology_ok");
    case REQUEST_INSERT: wire_command(out, 3, "SADD", ONLY_KEY, r->to); return NULL;
    case REQUEST_MEMBERS: wire_command(out, 2, "SMEMBERS", ONLY_KEY); return NULL;
    case REQUEST_ADD: wire_command(out, 3, "INCRBY", ONLY_KEY, r->to); return NULL;
    case REQUEST_SUM: wire_command(out, 2, "GET", ONLY_KEY); return NULL;
    }
    CHECK(!"a kind of request that is none");
    return NULL;
}

json_t *request_begin(struct request *r, enum workload workload, json_t *body, struct bytes *out)
{
    const char *type = json_string_value(json_object_get(body, "type"));
    const struct request_form *form = NULL;
    char **texts[3] = {&r->key, &r->from, &r->to};
    if (!type) return request_error(ERROR_MALFORMED, "the message has no type");
    for (size_t i = 0; i < ARRAY_LEN(forms); i++)
        if (forms[i].workload == workload && strcmp(forms[i].type, type) == 0) form = &forms[i];
    if (!form)
        return request_error(ERROR_NOT_SUPPORTED, "this --workload has no requests of type %.100s", type);
    for (int i = 0; i < 3; i++)
        if (form->fields[i] && !json_object_get(body, form->fields[i]))
            return request_error(ERROR_MALFORMED, "%s without \"%s\"", type, form->fields[i]);
    *r = (struct request){.body = json_incref(body), .form = form};
    for (int i = 0; i < 3; i++)
        if (form->fields[i]) *texts[i] = text_of(json_object_get(body, form->fields[i]));
    json_t *answer = begin_stage(r, out);
    if (answer) request_end(r);
    return answer;
}

void request_end(struct request *r)
{
    json_decref(r->body);
    free(r->key);
    free(r->from);
    free(r->to);
    *r = (struct request){0};
}

static json_t *answer_value(const char *type, const char *field, const json_t *text)
{
    json_t *value = value_of(text);
    if (!value) return request_error(ERROR_CRASH, "the stored value is not JSON");
    return json_pack("{s:s, s:o}", "type", type, field, value);
}

/* cas, first stage: the value is known, and EXEC will notice if it changes. */
static json_t *compare(struct request *r, const json_t *now, struct bytes *out)
{
    r->stage = 1;
    if (json_is_string(now) && strcmp(json_string_value(now), r->from) == 0) {
        wire_command(out, 1, "MULTI");
        wire_command(out, 3, "SET", r->key, r->to);
        wire_command(out, 1, "EXEC");
        r->awaited = 3;
        return NULL;
    }
    /* The answer is certain, but the connection must be clean again before the next request. */
    wire_command(out, 1, "UNWATCH");
    r->awaited = 1;
    r->stage = json_is_null(now) ? 2 : 3;
    return NULL;
}

static json_t *go_on_cas(struct request *r, const json_t *replies, struct bytes *out)
{
    switch (r->stage) {
    case 0: return compare(r, json_array_get(replies, 1), out);
    case 1:
        if (first_error(json_array_get(replies, 2)))
            return request_error(ERROR_CRASH, "%s", first_error(json_array_get(replies, 2)));
        if (json_is_array(json_array_get(replies, 2))) return answer_ok("cas_ok");
        if (++r->tries == REQUEST_CAS_TRIES_MAX)
            return request_error(ERROR_UNAVAILABLE, "lost the race to another writer %d times", r->tries);
        r->stage = 0;
        return begin_stage(r, out);
    case 2: return request_error(ERROR_NO_KEY, "key %.100s does not exist", r->key);
    default: return request_error(ERROR_PRECONDITION, "the value is not %.100s", r->from);
    }
}

/* The transaction as it was sent, with what its reads saw. */
static json_t *answer_txn(const struct request *r, const json_t *results)
{
    json_t *txn = json_deep_copy(json_object_get(r->body, "txn"));
    for (size_t i = 0; i < json_array_size(txn); i++) {
        json_t *op = json_array_get(txn, i), *read = json_array_get(results, i);
        if (strcmp(json_string_value(json_array_get(op, 0)), "r") != 0) continue;
        /* There are no empty lists. */
        json_array_set_new(op, 2, json_array_size(read) ? values_of(read) : value_or_null(read));
    }
    return json_pack("{s:s, s:o}", "type", "txn_ok", "txn", txn);
}

static json_t *go_on_txn(const struct request *r, const json_t *replies)
{
    const json_t *results = json_array_get(replies, json_array_size(replies) - 1);
    const char *error = first_error(results);
    /* Others of the same EXEC were executed. */
    if (error) return request_error(ERROR_CRASH, "%s", error);
    if (!json_is_array(results)) return request_error(ERROR_UNAVAILABLE, "EXEC was refused");
    return answer_txn(r, results);
}

json_t *request_go_on(struct request *r, const json_t *replies, struct bytes *out)
{
    CHECK(json_array_size(replies) == r->awaited);
    const char *error = wire_error(json_array_get(replies, r->awaited - 1));
    if (!error) error = first_error(replies);
    if (error) return answer_error(error);
    const json_t *reply = json_array_get(replies, 0);
    bool is_broadcast = r->form->workload == WORKLOAD_BROADCAST;
    switch (r->form->kind) {
    case REQUEST_ECHO: return answer_value("echo_ok", "echo", reply);
    case REQUEST_READ:
        if (json_is_null(reply)) return request_error(ERROR_NO_KEY, "key %.100s does not exist", r->key);
        return answer_value("read_ok", "value", reply);
    case REQUEST_WRITE: return answer_ok("write_ok");
    case REQUEST_CAS: return go_on_cas(r, replies, out);
    case REQUEST_TXN: return go_on_txn(r, replies);
    case REQUEST_INSERT:
    case REQUEST_ADD: return answer_ok(is_broadcast ? "broadcast_ok" : "add_ok");
    case REQUEST_MEMBERS:
        return json_pack("{s:s, s:o}", "type", "read_ok", is_broadcast ? "messages" : "value",
                         values_of(reply));
    case REQUEST_SUM:
        if (json_is_null(reply)) return json_pack("{s:s, s:i}", "type", "read_ok", "value", 0);
        return answer_value("read_ok", "value", reply);
    case REQUEST_TOPOLOGY: break; /* was answered at once */
    }
    CHECK(!"a kind of request that is none");
    return NULL;
}
