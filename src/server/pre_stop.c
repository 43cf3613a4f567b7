/* See pre_stop.h. */
#include "server/pre_stop.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "base/number.h"
#include "io/world.h"
#include "server/start.h"
#include "server/statefulset.h"

#define POLL_US      250000
#define ASK_EVERY_US 2000000 /* the API server, during a drain */
#define ATTEMPTS     3       /* before the API server counts as silent */
#define RETRY_US     500000
#define REPLY_US     30000000
#define PAUSE_MAX_S  3600

struct hook {
    struct io *io;
    struct config config;
    struct statefulset_pod pod;
    struct http_text report;
    char replies[4096]; /* to the last command, with a NUL */
    char obstacle[256]; /* why the node may not leave, as it has last said */
};

/* ---- the server ---- */

/* Sends the request and collects replies until the server closes the connection. Returns 0 or -errno. */
static int exchange(struct hook *hook, const struct io_slice *request, int count)
{
    char path[HTTP_PATH_MAX];
    const char *socket = hook->config.unixsocket.ptr;
    struct http_text replies = HTTP_TEXT(hook->replies);
    struct io_completion done = {0};
    int error = 0;
    snprintf(path, sizeof path, "%s%s", strchr(socket, '/') ? "" : "./", socket);
    struct io_conn *conn = io_connect(hook->io, path, 0, hook, &error);
    if (!conn) return error;
    int64_t deadline_us = io_monotonic_us(hook->io) + REPLY_US;
    for (bool has_ended = false; !has_ended && !error;) {
        if (!io_wait(hook->io, deadline_us, &done, 1)) {
            if (io_monotonic_us(hook->io) >= deadline_us) error = -ETIMEDOUT;
        } else if (done.result < 0) {
            error = (int)done.result;
        } else if (done.op == IO_CONNECT) {
            io_send(conn, request, count);
        } else if (done.op == IO_RECV) {
            has_ended = done.result == 0;
            if (!has_ended) http_print(&replies, "%.*s", (int)done.result, (const char *)done.data);
        }
    }
    io_close(conn);
    while (done.op != IO_CLOSED) io_wait(hook->io, INT64_MAX, &done, 1);
    return error;
}

enum outcome { DONE, LATER, FAILED };

static bool is_temporary(const char *reply)
{
    static const char *const errors[] = {"-LOADING ", "-BUSY ", "-ERR No other node can take"};
    for (size_t i = 0; i < ARRAY_LEN(errors); i++)
        if (strncmp(reply, errors[i], strlen(errors[i])) == 0) return true;
    return false;
}

/* Runs an inline command on a connection of its own. */
static enum outcome call(struct hook *hook, const char *command)
{
    const struct config_text *password = &hook->config.requirepass;
    char login[64], rest[64];
    snprintf(login, sizeof login, "*2\r\n$4\r\nAUTH\r\n$%zu\r\n", (size_t)password->len);
    snprintf(rest, sizeof rest, "\r\n%s\r\nQUIT\r\n", command);
    struct io_slice request[] = {
        {login, strlen(login)}, {password->ptr, password->len}, {rest, strlen(rest)}};
    int error = password->len ? exchange(hook, request, 3) : exchange(hook, request + 2, 1);
    const char *reply = hook->replies;
    if (password->len && strncmp(reply, "+OK\r\n", 5) == 0) reply += 5;
    if (!error && (reply[0] == '+' || reply[0] == '*')) return DONE;
    if (error == -ETIMEDOUT || is_temporary(reply)) return LATER;
    if (error) reply = strerror(-error);
    if (!reply[0]) reply = "the server closed the connection";
    http_print(&hook->report, "%s on %s failed: %.*s\n", command, hook->config.unixsocket.ptr,
               (int)strcspn(reply, "\r"), reply);
    return FAILED;
}

/* Copies a string of the map in the last reply; empty if there is none. */
static void read_field(const struct hook *hook, const char *name, char *value, size_t room)
{
    char head[32];
    const int len = snprintf(head, sizeof head, "\n%s\r\n$", name);
    const char *at = strstr(hook->replies, head);
    if (at) at = strchr(at + len, '\n');
    at = at ? at + 1 : "";
    snprintf(value, room, "%.*s", (int)strcspn(at, "\r"), at);
}

/* DONE: the server leaves the cluster when it stops. */
static enum outcome advance_drain(struct hook *hook)
{
    char state[16];
    const enum outcome outcome = call(hook, "CLUSTER DRAIN STATUS");
    if (outcome != DONE) return outcome;
    read_field(hook, "state", state, sizeof state);
    read_field(hook, "why_not_leave", hook->obstacle, sizeof hook->obstacle);
    if (strcmp(state, "none") != 0) return strcmp(state, "drained") == 0 ? DONE : LATER;
    const bool keeps = strstr(hook->replies, "\nneeds_keep\r\n:1");
    return call(hook, keeps ? "CLUSTER DRAIN KEEP" : "CLUSTER DRAIN") == FAILED ? FAILED : LATER;
}

/* ---- the decision ---- */

static enum statefulset_verdict ask(struct hook *hook, struct http_text *why)
{
    for (int attempt = 1;; attempt++) {
        *why = (struct http_text){.at = why->at, .room = why->room};
        why->at[0] = 0;
        enum statefulset_verdict verdict = statefulset_ask(hook->io, &hook->pod, why);
        if (verdict != STATEFULSET_SILENT || attempt == ATTEMPTS) return verdict;
        io_stall(hook->io, RETRY_US);
    }
}

/* For at most ASK_EVERY_US. */
static enum outcome wait_for_drain(struct hook *hook)
{
    int64_t until_us = io_monotonic_us(hook->io) + ASK_EVERY_US;
    enum outcome outcome;
    while ((outcome = advance_drain(hook)) == LATER && io_monotonic_us(hook->io) < until_us)
        io_stall(hook->io, POLL_US);
    return outcome;
}

/* False: something needs the operator's attention. */
static bool drain_if_removed(struct hook *hook)
{
    char bytes[1024];
    struct http_text why = HTTP_TEXT(bytes);
    enum outcome outcome = LATER;
    for (bool is_draining = false; outcome == LATER; is_draining = true) {
        enum statefulset_verdict verdict = ask(hook, &why);
        if (verdict == STATEFULSET_STAYS || verdict == STATEFULSET_REFUSED) {
            if (is_draining) call(hook, "CLUSTER DRAIN CANCEL");
            break;
        }
        outcome = wait_for_drain(hook);
    }
    http_print(&hook->report, "%sNode %lld is %s\n", why.at, (long long)hook->pod.ordinal,
               outcome == DONE ? "drained" : "not drained, and its data stays on its volume");
    if (hook->obstacle[0]) http_print(&hook->report, "It could not leave: %s\n", hook->obstacle);
    return outcome != FAILED && !why.len;
}

static bool load_config(struct hook *hook)
{
    char fatal[CONFIG_FATAL_MAX];
    struct config_arguments arguments;
    config_arguments_parse(&arguments, 1, (char *[]){(char[]){"weft-server"}, NULL});
    arguments.environment = hook->pod.environment;
    bool is_loaded = start_load_config(&hook->config, hook->io, &arguments, NULL, fatal);
    config_arguments_free(&arguments);
    hook->pod.ordinal = hook->config.cluster_node_id;
    if (is_loaded && hook->pod.ordinal && hook->config.unixsocket.len) return true;
    http_print(&hook->report, "%s\n",
               is_loaded ? "--pre-stop needs the variables WEFT_CLUSTER_NODE_ID and WEFT_UNIXSOCKET" : fatal);
    return false;
}

static bool parse_count(const char *word, int64_t max, int64_t *count)
{
    return word && number_parse_i64(word, strlen(word), count) && *count >= 0 && *count <= max;
}

static bool run(struct hook *hook, char *const *words)
{
    int64_t pause_s;
    if (!words[0] || !parse_count(words[1], INT32_MAX, &hook->pod.first) ||
        !parse_count(words[2], PAUSE_MAX_S, &pause_s) || (words[3] && words[4])) {
        http_print(&hook->report,
                   "Usage: weft-server --pre-stop STATEFULSET FIRST-ORDINAL SECONDS [ACCOUNT]\n");
        return false;
    }
    hook->pod.statefulset = words[0];
    hook->pod.account = words[3] ? words[3] : STATEFULSET_ACCOUNT;
    int64_t until_us = io_monotonic_us(hook->io) + pause_s * 1000000;
    bool is_well = load_config(hook) && drain_if_removed(hook);
    config_free(&hook->config);
    int64_t left_us = until_us - io_monotonic_us(hook->io);
    if (left_us > 0) io_stall(hook->io, left_us);
    return is_well;
}

int pre_stop_run(char *const *words, char *const *environment)
{
    char report[4096];
    int error = 0;
    io_process_prepare();
    struct io_world *world = io_world_create(IO_BACKEND_EPOLL, &error);
    struct hook hook = {.io = world ? io_create(world, &error) : NULL,
                        .pod.environment = environment,
                        .report = HTTP_TEXT(report)};
    if (!hook.io) return 1;
    bool is_well = run(&hook, words);
    io_file_append(hook.io, NULL, hook.report.at, hook.report.len);
    io_destroy(hook.io);
    io_world_destroy(world);
    return is_well ? 0 : 1;
}
