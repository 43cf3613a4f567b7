/* See statefulset.h. */
#include "server/statefulset.h"

#include <jansson.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/environment.h"
#include "base/number.h"
#include "http/client.h"

#define SILENCE_US       3000000
#define ACCOUNT_FILE_MAX 16384
#define OBJECT_MAX       65536

/* The one word in a file of the service account, malloc'ed. NULL, with a line in `why`. */
static char *load_word(struct io *io, const char *account, const char *name, struct http_text *why)
{
    char path[HTTP_PATH_MAX];
    size_t len;
    int error = 0;
    snprintf(path, sizeof path, "%s/%s", account, name);
    char *word = io_file_load(io, path, ACCOUNT_FILE_MAX, &len, &error);
    if (word) word[strcspn(word, "\r\n")] = 0;
    if (word && http_is_word(word)) return word;
    http_print(why, "Cannot use %s: %s. The pod needs automountServiceAccountToken: true\n", path,
               word ? "it is empty or malformed" : strerror(-error));
    free(word);
    return NULL;
}

static bool write_head(struct io *io, const struct statefulset_pod *pod, const struct http_url *url,
                       struct http_text *head, struct http_text *why)
{
    char *space = load_word(io, pod->account, "namespace", why);
    char *token = space ? load_word(io, pod->account, "token", why) : NULL;
    bool is_written = token != NULL;
    if (is_written) {
        http_print(head, "GET /apis/apps/v1/namespaces/");
        http_escape(head, space, "");
        http_print(head, "/statefulsets/");
        http_escape(head, pod->statefulset, "");
        http_print(head, "/scale HTTP/1.1\r\nHost: ");
        http_print_host(head, url);
        http_print(head, "\r\nAccept: application/json\r\nAuthorization: Bearer %s\r\n", token);
    }
    free(token);
    free(space);
    return is_written;
}

static bool find_server(char *const *environment, struct http_url *url, struct http_text *why)
{
    const char *host = environment_get(environment, "KUBERNETES_SERVICE_HOST");
    const char *port = environment_get(environment, "KUBERNETES_SERVICE_PORT");
    uint64_t number;
    if (!host || !port || !number_parse_u64(port, strlen(port), &number) || number > UINT16_MAX) {
        http_print(why, "KUBERNETES_SERVICE_HOST and KUBERNETES_SERVICE_PORT do not name an API server. Run "
                        "this in a pod\n");
        return false;
    }
    *url = (struct http_url){.tls = true, .port = (uint16_t)number};
    snprintf(url->host, sizeof url->host, "%s", host);
    return true;
}

static enum statefulset_verdict judge_scale(const struct http_answer *answer,
                                            const struct statefulset_pod *pod, struct http_text *why)
{
    json_t *scale = json_loadb(answer->body, answer->body_len, 0, NULL);
    const char *kind = "";
    json_int_t replicas = 0; /* the API server omits a 0 */
    bool is_valid = scale &&
                    json_unpack(scale, "{s:s, s:{s?I}}", "kind", &kind, "spec", "replicas", &replicas) == 0 &&
                    strcmp(kind, "Scale") == 0 && replicas >= 0;
    json_decref(scale);
    if (!is_valid) {
        http_print(why, "The API server's response is not the scale of a StatefulSet\n");
        return STATEFULSET_SILENT;
    }
    return replicas == 0 || pod->ordinal - pod->first < replicas ? STATEFULSET_STAYS : STATEFULSET_REMOVED;
}

static enum statefulset_verdict judge(const struct http_answer *answer, const struct statefulset_pod *pod,
                                      struct http_text *why)
{
    if (answer->error) {
        http_print(why, "No response from the API server: %s\n", answer->why);
        return STATEFULSET_SILENT;
    }
    if (answer->status == 200) return judge_scale(answer, pod, why);
    if (answer->status == 404) return STATEFULSET_STAYS; /* it was deleted, so all its pods are stopping */
    if (answer->status != 401 && answer->status != 403) {
        http_print(why, "The API server responded with status %d\n", answer->status);
        return STATEFULSET_SILENT;
    }
    http_print(
        why, "The API server refused with status %d. Let the pod's service account get statefulsets/scale\n",
        answer->status);
    return STATEFULSET_REFUSED;
}

static enum statefulset_verdict exchange(struct io *io, const struct http_request *request,
                                         const struct statefulset_pod *pod, struct http_text *why)
{
    struct http_client client = {.io = io};
    struct io_completion done;
    const struct http_answer *answer;
    http_begin(&client, request);
    while (!(answer = http_answer(&client)))
        if (io_wait(io, http_deadline_us(&client), &done, 1)) http_take(&client, &done);
    enum statefulset_verdict verdict = judge(answer, pod, why);
    http_hang_up(&client);
    while (!http_is_closed(&client))
        if (io_wait(io, INT64_MAX, &done, 1)) http_take(&client, &done);
    http_free(&client);
    return verdict;
}

enum statefulset_verdict statefulset_ask(struct io *io, const struct statefulset_pod *pod,
                                         struct http_text *why)
{
    char head_bytes[2 * ACCOUNT_FILE_MAX], authority[HTTP_PATH_MAX], error[TLS_ERROR_MAX];
    struct http_text head = HTTP_TEXT(head_bytes);
    struct http_url url;
    if (!find_server(pod->environment, &url, why) || !write_head(io, pod, &url, &head, why))
        return STATEFULSET_REFUSED;
    snprintf(authority, sizeof authority, "%s/ca.crt", pod->account);
    struct http_trust *tls = http_trust_create(io, authority, pod->environment, error);
    if (!tls) {
        http_print(why, "%s\n", error);
        return STATEFULSET_REFUSED;
    }
    struct http_request request = {
        .url = &url, .tls = tls, .head = head.at, .limit = OBJECT_MAX, .silence_us = SILENCE_US};
    enum statefulset_verdict verdict = exchange(io, &request, pod, why);
    http_trust_destroy(tls);
    return verdict;
}
