/* See web.h. */
#include "telemetry/web.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <strings.h>

#include "console/files.h"
#include "http/server.h"
#include "shard/clients/console.h"
#include "shard/clients/listen.h"
#include "persist/shard/load.h"
#include "telemetry/export/prometheus.h"
#include "telemetry/snapshot.h"
#include "telemetry/telemetry.h"

#define UNREADY_US  5000000  /* a shard that has not been heard of for so long serves nobody */
#define DEAD_US     60000000 /* ... and will not by itself */
#define FAILOVER_US 3000000  /* by then a new home or holder has normally taken over */
#define REASON_MAX  160
#define SEPARATORS  ", "
#define PRIVATE     "X-Content-Type-Options: nosniff\r\nCross-Origin-Resource-Policy: same-origin\r\n"

/* The console loads nothing from elsewhere, stands in nobody's frame, and makes no markup of strings. */
#define POLICY                                                                                               \
    "Content-Security-Policy: default-src 'none'; script-src 'self'; style-src 'self'; "                     \
    "img-src 'self' data:; connect-src 'self'; base-uri 'none'; form-action 'none'; "                        \
    "frame-ancestors 'none'; require-trusted-types-for 'script'\r\nReferrer-Policy: same-origin\r\n"

struct web {
    struct http_server *server, *probes; /* of http-port, of health-socket; each may be NULL */
    int64_t due_us;
    struct {
        struct buffer text;
        uint64_t snapshot; /* which one it shows: however often it is asked for, it is written once */
    } metrics[PROMETHEUS_FORMATS];
};

/* ---- who asks ---- */

/* The next word of a list; false: there is none. */
static bool next_word(const char **list, struct slice *word)
{
    word->ptr = *list + strspn(*list, SEPARATORS);
    word->len = strcspn(word->ptr, SEPARATORS);
    *list = word->ptr + word->len;
    return word->len > 0;
}

static bool is_same_name(struct slice a, struct slice b)
{
    return a.len == b.len && strncasecmp(a.ptr, b.ptr, a.len) == 0;
}

/* W1. The port is not looked at: tunnels change it. */
static bool is_own_host(const struct telemetry *t, const char *host)
{
    if (!host) return false;
    if (*host == '[') return host[1 + strspn(host + 1, "0123456789abcdefABCDEF:.")] == ']';
    struct slice name = {host, strcspn(host, ":")}, word;
    if (name.len && strspn(host, "0123456789.") == name.len) return true;
    for (const char *list = t->config.http_hosts.ptr; next_word(&list, &word);)
        if (is_same_name(name, word)) return true;
    return is_same_name(name, SLICE("localhost"));
}

static bool lets_in(const struct telemetry *t, struct http_call *call)
{
    if (is_own_host(t, http_call_field(call, "host"))) return true;
    http_say(call, 403, PRIVATE, "Unknown host name in the Host header. To allow it, add it to http-hosts.");
    return false;
}

/* W2. Either scheme: a proxy may have ended TLS. */
static bool is_own_origin(const struct http_call *call)
{
    const char *origin = http_call_field(call, "origin");
    if (!origin) return true;
    size_t skip = strncmp(origin, "https://", 8) == 0 ? 8 : strncmp(origin, "http://", 7) == 0 ? 7 : 0;
    return skip && strcasecmp(origin + skip, http_call_field(call, "host")) == 0;
}

static bool field_has(const struct http_call *call, const char *name, const char *part)
{
    const char *value = http_call_field(call, name);
    return value && strstr(value, part);
}

/* ---- health ---- */

/* Since when some shard has handed in nothing. */
static int64_t silence_us(const struct telemetry *t)
{
    const struct snapshot *s = t->snapshot;
    return t->now_us - (s ? s->monotonic_us - s->age_us : t->node->started_monotonic_us);
}

static const char *why_unready(const struct telemetry *t)
{
    const struct node *node = t->node;
    uint32_t role = atomic_load(&node->role);
    if (atomic_load(&node->stop) || atomic_load(&node->last_image)) return "The node is shutting down.";
    if (load_is_under_way(node) || role & REPLICA_LOADS) return "The node is loading its data.";
    const char *lack = node->cluster ? wholeness_why_unready(node->cluster) : NULL;
    if (lack) return lack;
    if (atomic_load(&node->script) & NODE_SCRIPT_BUSY)
        return "A script has been running for longer than busy-reply-threshold.";
    if (silence_us(t) > UNREADY_US) return "A shard has not responded for 5 seconds.";
    if (!(role & REPLICA_DOWN)) return NULL;
    if (!t->snapshot || !t->snapshot->replica.id[0])
        return "The replica has not finished its first sync with the primary.";
    return t->config.replica_serve_stale_data ? NULL : "The link to the primary is down.";
}

static void tell_health(struct http_call *call, const char *trouble)
{
    http_say(call, trouble ? 503 : 200, PRIVATE, trouble ? trouble : "OK");
}

static void serve_ready(struct telemetry *t, struct http_call *call)
{
    tell_health(call, why_unready(t));
}

static bool outlasts_failover(const struct telemetry *t, int64_t since_us)
{
    return since_us && t->now_us > since_us + FAILOVER_US;
}

/* Which keys get CLUSTERDOWN on this node, and why. NULL: none do. */
static const char *why_keys_fail(const struct telemetry *t, char text[REASON_MAX])
{
    const struct cluster *cluster = t->node->cluster;
    const unsigned cut_voter = atomic_load(&cluster->cut_voter);
    const unsigned unserved = atomic_load(&cluster->spread.unserved);
    const unsigned impaired = atomic_load(&cluster->spread.impaired);
    const bool lacks_home = outlasts_failover(t, atomic_load(&cluster->homeless_since_us));
    if (lacks_home && cut_voter)
        snprintf(text, REASON_MAX,
                 "The node cannot serve home keys: it has no link to node %u, which may be the home.",
                 cut_voter);
    else if (lacks_home)
        snprintf(text, REASON_MAX,
                 "The node cannot serve home keys: it knows no home, and reaches %u of %d voters.",
                 atomic_load(&cluster->voters_in_reach),
                 __builtin_popcountll(atomic_load(&cluster->home.voters)));
    else if (atomic_load(&cluster->home.cannot_commit))
        snprintf(text, REASON_MAX,
                 "The node cannot write home keys: the home cannot commit, as too many voters are down, hang "
                 "or cannot write to disk.");
    else if (outlasts_failover(t, atomic_load(&cluster->unfit_home_since_us)))
        snprintf(
            text, REASON_MAX,
            "The node cannot serve home keys: the home has stalled or cannot write, and has no successor.");
    else if (io_monotonic_us(t->io) < atomic_load(&cluster->transit.lacks_causes_until_us))
        snprintf(
            text, REASON_MAX,
            "The node cannot serve home keys: it or the home lacks changes that causal order needs first.");
    else if (unserved && outlasts_failover(t, atomic_load(&cluster->holderless_since_us)))
        snprintf(text, REASON_MAX,
                 "The node cannot serve all keys: it reaches no holder of %u of %d partitions.", unserved,
                 PARTITION_COUNT);
    else if (impaired)
        snprintf(text, REASON_MAX,
                 "The node cannot serve all keys: for %u of %d partitions, it reaches only holders that have "
                 "stalled or cannot write to disk.",
                 impaired, PARTITION_COUNT);
    else
        return NULL;
    return text;
}

/* For a balancer that can send clients elsewhere. The node itself goes on serving. */
static const char *why_unfit(const struct telemetry *t, char text[REASON_MAX])
{
    const struct cluster *cluster = t->node->cluster;
    const char *trouble = why_unready(t);
    if (trouble || !cluster) return trouble;
    const enum membership_health health = atomic_load(&cluster->health);
    if (health == MEMBERSHIP_STARTING) return "The node is joining its cluster.";
    if (health == MEMBERSHIP_CUT_OFF) return "The node is cut off from all other members.";
    if (health == MEMBERSHIP_FAR_BEHIND) return "The node is more than 10 seconds behind a peer.";
    return why_keys_fail(t, text);
}

static void serve_cluster(struct telemetry *t, struct http_call *call)
{
    char text[REASON_MAX];
    tell_health(call, why_unfit(t, text));
}

/* Without home keys, no node has to forward commands to a home. */
static const char *why_not_home(const struct telemetry *t, char text[REASON_MAX])
{
    struct cluster *cluster = t->node->cluster;
    struct home_keys *keys = cluster ? home_current_keys(&cluster->home) : NULL;
    if (!keys) return NULL;
    home_keys_release(keys);
    const unsigned home = home_of_term(atomic_load(&cluster->home.serving_term));
    if (home == cluster->node) return NULL;
    if (!home) return "The node knows no home.";
    snprintf(text, REASON_MAX, "The home is node %u.", home);
    return text;
}

static void serve_home(struct telemetry *t, struct http_call *call)
{
    char text[REASON_MAX];
    const char *trouble = why_unfit(t, text);
    tell_health(call, trouble ? trouble : why_not_home(t, text));
}

static void serve_live(struct telemetry *t, struct http_call *call)
{
    const bool is_working = t->node->cluster && atomic_load(&t->node->cluster->is_working);
    tell_health(call,
                silence_us(t) > DEAD_US && !is_working ? "A shard has not responded for a minute." : NULL);
}

static void serve_probe(void *context, struct http_call *call)
{
    if (strcmp(http_call_path(call), "/health/ready") == 0) return serve_ready(context, call);
    if (strcmp(http_call_path(call), "/health/live") == 0) return serve_live(context, call);
    if (strcmp(http_call_path(call), "/health/cluster") == 0) return serve_cluster(context, call);
    if (strcmp(http_call_path(call), "/health/home") == 0) return serve_home(context, call);
    http_say(
        call, 404, PRIVATE,
        "Not found. This socket serves only /health/live, /health/ready, /health/cluster and /health/home.");
}

/* The image asks for it, and not its user: so the server goes on without, and its health check fails. */
static void open_probes(struct telemetry *t)
{
    const char *path = t->config.health_socket.ptr;
    char line[512];
    t->web->probes = http_server_create(t->io, &(struct http_handler){t, serve_probe, NULL});
    int error = t->web->probes ? http_server_listen_unix(t->web->probes, path) : -ENOMEM;
    if (!error || !t->node->host.log) return;
    snprintf(line, sizeof line, "Could not create the health-socket %s: %s", path, strerror(-error));
    t->node->host.log(t->node->host.context, CONFIG_LOG_WARNING, line);
}

/* ---- metrics ---- */

static void serve_metrics(struct telemetry *t, struct http_call *call)
{
    static const char *const fields[PROMETHEUS_FORMATS] = {
        PRIVATE "Vary: Accept\r\nContent-Type: text/plain; version=0.0.4; charset=utf-8\r\n", PRIVATE
        "Vary: Accept\r\nContent-Type: application/openmetrics-text; version=1.0.0; charset=utf-8\r\n"};
    char local[IO_ADDRESS_MAX];
    http_call_local_address(call, local);
    if ((strncmp(local, "127.", 4) == 0 || strncmp(local, "[::1]", 5) == 0) && !lets_in(t, call)) return;
    if (!t->snapshot)
        return http_say(call, 503, PRIVATE,
                        "The node is starting and has no metrics yet. Try again in a second.");
    enum prometheus_format format =
        field_has(call, "accept", "application/openmetrics-text") ? PROMETHEUS_OPENMETRICS : PROMETHEUS_TEXT;
    struct buffer *text = &t->web->metrics[format].text;
    if (t->web->metrics[format].snapshot != t->counts.snapshots || text->failed) {
        t->web->metrics[format].snapshot = t->counts.snapshots;
        buffer_clear(text);
        prometheus_write(t->snapshot, format, text);
    }
    if (text->failed) return http_say(call, 503, PRIVATE, "Out of memory while building the response.");
    http_respond(call, 200, fields[format], (struct slice){text->begin, buffer_len(text)});
}

/* ---- the console ---- */

static void serve_commands(struct telemetry *t, struct http_call *call)
{
    const char *type = http_call_field(call, "content-type");
    if (!is_own_origin(call))
        http_say(call, 403, PRIVATE,
                 "Cross-origin request refused: Origin does not match Host. A proxy must preserve the Host "
                 "header.");
    else if (!type || strcasecmp(type, "application/x-resp") != 0)
        http_say(call, 415, PRIVATE, "Commands need Content-Type: application/x-resp.");
    else if (!console_has_room(t->node))
        http_say(call, 503, PRIVATE, "Too many console requests are in progress. Try again later.");
    else
        http_hand_over(call, PRIVATE "Content-Type: application/octet-stream\r\nCache-Control: no-store\r\n");
}

static void take_over(void *context, io_socket socket, char *body, size_t len, bool is_relayed)
{
    struct telemetry *t = context;
    console_post(t->node, t->io, socket, body, len, is_relayed);
}

static void serve_file(struct telemetry *t, struct http_call *call)
{
    const char *path = http_call_path(call);
    const struct console_file *file = console_file_find((struct slice){path, strlen(path)});
    if (!file)
        return http_say(
            call, 404, PRIVATE,
            "Not found. Try /, /metrics, /health/live, /health/ready, /health/cluster or /health/home.");
    bool is_zipped = field_has(call, "accept-encoding", "gzip");
    char fields[1024];
    snprintf(fields, sizeof fields,
             PRIVATE POLICY "Cache-Control: no-cache\r\nVary: Accept-Encoding\r\n"
                            "ETag: %s\r\nContent-Type: %s\r\n%s",
             file->etag, file->type, is_zipped ? "Content-Encoding: gzip\r\n" : "");
    int status = field_has(call, "if-none-match", file->etag) ? 304 : 200;
    http_respond(call, status, fields, is_zipped ? file->gzipped : file->plain);
}

/* ---- the port ---- */

static void serve(void *context, struct http_call *call)
{
    static const struct route {
        const char *path; /* NULL: any other */
        enum http_verb verb;
        bool is_console;
        void (*serve)(struct telemetry *t, struct http_call *call);
    } routes[] = {{"/metrics", HTTP_VERB_GET, false, serve_metrics},
                  {"/health/live", HTTP_VERB_GET, false, serve_live},
                  {"/health/ready", HTTP_VERB_GET, false, serve_ready},
                  {"/health/cluster", HTTP_VERB_GET, false, serve_cluster},
                  {"/health/home", HTTP_VERB_GET, false, serve_home},
                  {"/api/run", HTTP_VERB_POST, true, serve_commands},
                  {NULL, HTTP_VERB_GET, true, serve_file}};
    struct telemetry *t = context;
    const struct route *route = routes;
    while (route->path && strcmp(route->path, http_call_path(call)) != 0) route++;
    if (route->is_console && !t->config.http_console)
        http_say(call, 404, PRIVATE,
                 "Not found. http-console is off, so only /metrics and the /health/ routes are served.");
    else if (http_call_verb(call) != route->verb)
        http_say(call, 405, route->verb == HTTP_VERB_GET ? "Allow: GET, HEAD\r\n" : "Allow: POST\r\n",
                 route->verb == HTTP_VERB_GET ? "Method not allowed. Use GET."
                                              : "Method not allowed. Use POST.");
    else if (!route->is_console || lets_in(t, call))
        route->serve(t, call);
}

/* 1: it listens; 0: the address is optional, and missing; -1: `error`. */
static int listen_on(struct telemetry *t, struct slice word, char *error, size_t error_len)
{
    char given[IO_ADDRESS_MAX], line[2 * IO_ADDRESS_MAX];
    bool is_optional = word.ptr[0] == '-';
    snprintf(given, sizeof given, "%.*s", (int)word.len - is_optional, word.ptr + is_optional);
    const char *address = listen_numeric(given);
    int port = (int)t->config.http_port, result = http_server_listen(t->web->server, address, (uint16_t)port);
    if (is_optional && listen_is_missing(result)) return 0;
    if (result < 0) {
        snprintf(error, error_len, "Could not listen for HTTP on %s:%d: %s", address, port,
                 result == -EINVAL ? "Not an IP address" : strerror(-result));
        return -1;
    }
    snprintf(line, sizeof line,
             strchr(address, ':') ? "Listening on %s://[%s]:%d" : "Listening on %s://%s:%d",
             t->config.http_tls ? "https" : "http", address, port);
    if (t->node->host.log) t->node->host.log(t->node->host.context, CONFIG_LOG_NOTICE, line);
    return 1;
}

static bool open_port(struct telemetry *t, char *error, size_t error_len)
{
    struct web *web = t->web;
    web->server = http_server_create(t->io, &(struct http_handler){t, serve, take_over});
    if (!web->server) {
        snprintf(error, error_len, "Cannot listen on http-port: out of memory");
        return false;
    }
    if (t->config.http_tls) http_server_secure(web->server, &t->node->tls[NODE_TLS_CLIENTS]);
    int count = 0;
    struct slice word;
    for (const char *list = t->config.http_bind.ptr; next_word(&list, &word);) {
        int result = listen_on(t, word, error, error_len);
        if (result < 0) return false;
        count += result;
    }
    if (!count)
        snprintf(error, error_len,
                 "Could not listen for HTTP: no address in http-bind is available on this machine");
    return count > 0;
}

bool web_start(struct telemetry *t, char *error, size_t error_len)
{
    if (!t->config.http_port && !t->config.health_socket.len) return true;
    struct web *web = t->web = calloc(1, sizeof *web);
    if (!web) {
        snprintf(error, error_len, "Cannot set up http-port or health-socket: out of memory");
        return false;
    }
    web->due_us = INT64_MAX;
    for (int i = 0; i < PROMETHEUS_FORMATS; i++) buffer_init(&web->metrics[i].text);
    if (t->config.health_socket.len) open_probes(t);
    return !t->config.http_port || open_port(t, error, error_len);
}

bool web_take(struct telemetry *t, const struct io_completion *done)
{
    if (t->web && t->web->probes && http_server_take(t->web->probes, done)) return true;
    return t->web && t->web->server && http_server_take(t->web->server, done);
}

void web_step(struct telemetry *t)
{
    if (!t->web) return;
    t->web->due_us = t->web->probes ? http_server_step(t->web->probes) : INT64_MAX;
    if (!t->web->server) return;
    int64_t due_us = http_server_step(t->web->server);
    if (due_us < t->web->due_us) t->web->due_us = due_us;
    const struct http_server_stats *stats = http_server_stats(t->web->server);
    t->counts.http_requests = stats->requests;
    t->counts.http_refused = stats->refused;
    t->counts.http_cut_off = stats->cut_off;
    t->counts.http_connections = stats->connections;
}

int64_t web_due_us(const struct telemetry *t)
{
    return t->web ? t->web->due_us : INT64_MAX;
}

void web_close(struct telemetry *t)
{
    if (!t->web) return;
    http_server_destroy(t->web->server);
    http_server_destroy(t->web->probes);
    for (int i = 0; i < PROMETHEUS_FORMATS; i++) buffer_free(&t->web->metrics[i].text);
    free(t->web);
    t->web = NULL;
}
