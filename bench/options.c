/* Command line of weft-bench (contract in options.h). */
#include "options.h"

#include <errno.h>
#include <getopt.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

static const char help[] =
    "usage: weft-bench [options]\n"
    "A single-threaded load generator for weft, Redis and Valkey. Defaults are in brackets.\n"
    "\n"
    "Connection\n"
    "  --host H                 server address [127.0.0.1]\n"
    "  --port P                 server port [6379]\n"
    "  --socket PATH            connect to this Unix socket instead\n"
    "  --user U                 ACL user; needs --auth\n"
    "  --auth PASSWORD          password\n"
    "  --db N                   database [0]\n"
    "  --resp 2|3               protocol version [2]\n"
    "  --tls                    use TLS, without verifying the server's certificate\n"
    "Load\n"
    "  --connections N          number of connections [50]\n"
    "  --pipeline N             requests in flight per connection [1]\n"
    "  --requests N             send exactly N requests; 0 with --preload only fills the server\n"
    "  --duration S             seconds to run [5, unless --requests is given]\n"
    "  --warmup S               seconds to run before measuring [0]\n"
    "  --open-rate R            open loop: send R requests/s however fast the server replies; latency\n"
    "                           counts from the time a request was due (no coordinated omission)\n"
    "Workload\n"
    "  --mix NAME:W,NAME:W      commands and their weights [get]; the names are: get set mget mset\n"
    "                           del exists expire append getrange incr incrby lpush rpush lpop rpop\n"
    "                           lrange sadd srem sismember spop hset hget hdel hgetall hincrby zadd\n"
    "                           zrem zscore zrank zrange zincrby ping\n"
    "  --command TEXT           a custom command, such as \"SET key:__key__ __data__\"; may be repeated.\n"
    "                           Placeholders: __key__ and __element__ (digits), __data__ (a value),\n"
    "                           __score__ and __ttl__ (numbers), {__tag__} (a hash tag)\n"
    "  --weight W               weight of the preceding --command\n"
    "  --keys N                 number of keys [100000]\n"
    "  --dist D                 key distribution: uniform, zipf:S, sequential or hotset:F:P [uniform]\n"
    "  --collections N          keys per type (list, set, hash, zset) in --mix and --preload [--keys]\n"
    "  --elements N             elements per collection [1000]\n"
    "  --element-dist D         element distribution, as for --dist [uniform]\n"
    "  --prefix S               key prefix [4 bytes, depending on the type]\n"
    "  --key-size N             bytes per key: the prefix, then digits [16]\n"
    "  --element-size N         bytes per member or field name [16]\n"
    "  --value-size N|A-B       bytes per value, or a range [64]\n"
    "  --ttl S|A-B              TTL in seconds for SET, or a range\n"
    "  --multi N                keys per MGET and MSET [10]\n"
    "  --range N                elements per LRANGE and ZRANGE [10]\n"
    "  --preload[=KIND,..]      first write every key and element once; the kinds are string, counter,\n"
    "                           list, set, hash and zset [the kinds that the mix uses]\n"
    "  --seed N                 random seed [1]\n"
    "Options for weft only\n"
    "  --tags                   start each key with a hash tag that spreads keys evenly over partitions\n"
    "  --locality local|remote  each connection uses only keys that its own shard maintains (local), or\n"
    "                           only other keys (remote); implies --tags, needs --shards and a\n"
    "                           server with gather-clients no\n"
    "  --shards N               the server's number of shards, for --locality and --in-process\n"
    "  --in-process             run the node inside weft-bench with in-memory clients, to measure how\n"
    "                           it scales; needs --shards. Reports no latency, and cannot be combined\n"
    "                           with --open-rate, --requests, --auth, --db, --resp or --tls\n"
    "  --config FILE            configuration file for the --in-process node\n"
    "  --setup LINE             an inline command that the --in-process node runs first\n"
    "Report\n"
    "  --server-pid P           also report the CPU time per request of this server process\n"
    "  --allow-errors           count error replies, but do not fail because of them\n"
    "  --digest                 add a checksum of the replies to the JSON, to compare servers; needs\n"
    "                           one connection, --requests and no warm-up\n"
    "  --json                   print one JSON object on stdout\n"
    "  --quiet                  print no progress on stderr\n"
    "\n"
    "Exit status: 0 success, 1 error replies, 2 usage error, 3 connection or protocol failure.\n";

static _Noreturn void refuse(const char *option, const char *value, const char *wanted)
{
    fprintf(stderr, "weft-bench: --%s %s: %s\n", option, value, wanted);
    exit(EXIT_USAGE);
}

static uint64_t read_count(const char *option, const char *text, uint64_t min, uint64_t max)
{
    char *end;
    errno = 0;
    unsigned long long n = strtoull(text, &end, 10);
    if (*end == 'k' && end[1] == '\0') n *= 1000, end++;
    if (*end == 'M' && end[1] == '\0') n *= 1000000, end++;
    if (errno != 0 || end == text || *end != '\0' || *text == '-' || n < min || n > max) {
        char wanted[80];
        snprintf(wanted, sizeof wanted, "must be a number from %llu to %llu", (unsigned long long)min,
                 (unsigned long long)max);
        refuse(option, text, wanted);
    }
    return n;
}

static double read_positive(const char *option, const char *text)
{
    char *end;
    double n = strtod(text, &end);
    if (end == text || *end != '\0' || !(n >= 0) || n > 1e12)
        refuse(option, text, "must be a positive number");
    return n;
}

/* "64" or "10-500". */
static void read_range(const char *option, const char *text, uint64_t limit, uint64_t *min, uint64_t *max)
{
    const char *dash = strchr(text, '-');
    if (dash == NULL) {
        *min = *max = read_count(option, text, 0, limit);
        return;
    }
    char first[32];
    snprintf(first, sizeof first, "%.*s", (int)(dash - text), text);
    *min = read_count(option, first, 0, limit);
    *max = read_count(option, dash + 1, *min, limit);
}

enum {
    OPT_HOST = 256,
    OPT_PORT,
    OPT_SOCKET,
    OPT_USER,
    OPT_AUTH,
    OPT_DB,
    OPT_RESP,
    OPT_TLS,
    OPT_CONNECTIONS,
    OPT_PIPELINE,
    OPT_REQUESTS,
    OPT_DURATION,
    OPT_WARMUP,
    OPT_OPEN_RATE,
    OPT_MIX,
    OPT_COMMAND,
    OPT_WEIGHT,
    OPT_KEYS,
    OPT_COLLECTIONS,
    OPT_DIST,
    OPT_ELEMENTS,
    OPT_ELEMENT_DIST,
    OPT_ELEMENT_SIZE,
    OPT_PREFIX,
    OPT_KEY_SIZE,
    OPT_VALUE_SIZE,
    OPT_TTL,
    OPT_MULTI,
    OPT_RANGE,
    OPT_PRELOAD,
    OPT_SEED,
    OPT_TAGS,
    OPT_LOCALITY,
    OPT_SHARDS,
    OPT_IN_PROCESS,
    OPT_CONFIG,
    OPT_SETUP,
    OPT_SERVER_PID,
    OPT_ALLOW_ERRORS,
    OPT_DIGEST,
    OPT_JSON,
    OPT_QUIET,
    OPT_HELP
};

static const struct option long_options[] = {
    {"host", required_argument, NULL, OPT_HOST},
    {"port", required_argument, NULL, OPT_PORT},
    {"socket", required_argument, NULL, OPT_SOCKET},
    {"user", required_argument, NULL, OPT_USER},
    {"auth", required_argument, NULL, OPT_AUTH},
    {"db", required_argument, NULL, OPT_DB},
    {"resp", required_argument, NULL, OPT_RESP},
    {"tls", no_argument, NULL, OPT_TLS},
    {"connections", required_argument, NULL, OPT_CONNECTIONS},
    {"pipeline", required_argument, NULL, OPT_PIPELINE},
    {"requests", required_argument, NULL, OPT_REQUESTS},
    {"duration", required_argument, NULL, OPT_DURATION},
    {"warmup", required_argument, NULL, OPT_WARMUP},
    {"open-rate", required_argument, NULL, OPT_OPEN_RATE},
    {"mix", required_argument, NULL, OPT_MIX},
    {"command", required_argument, NULL, OPT_COMMAND},
    {"weight", required_argument, NULL, OPT_WEIGHT},
    {"keys", required_argument, NULL, OPT_KEYS},
    {"collections", required_argument, NULL, OPT_COLLECTIONS},
    {"dist", required_argument, NULL, OPT_DIST},
    {"elements", required_argument, NULL, OPT_ELEMENTS},
    {"element-dist", required_argument, NULL, OPT_ELEMENT_DIST},
    {"element-size", required_argument, NULL, OPT_ELEMENT_SIZE},
    {"prefix", required_argument, NULL, OPT_PREFIX},
    {"key-size", required_argument, NULL, OPT_KEY_SIZE},
    {"value-size", required_argument, NULL, OPT_VALUE_SIZE},
    {"ttl", required_argument, NULL, OPT_TTL},
    {"multi", required_argument, NULL, OPT_MULTI},
    {"range", required_argument, NULL, OPT_RANGE},
    {"preload", optional_argument, NULL, OPT_PRELOAD},
    {"seed", required_argument, NULL, OPT_SEED},
    {"tags", no_argument, NULL, OPT_TAGS},
    {"locality", required_argument, NULL, OPT_LOCALITY},
    {"shards", required_argument, NULL, OPT_SHARDS},
    {"in-process", no_argument, NULL, OPT_IN_PROCESS},
    {"config", required_argument, NULL, OPT_CONFIG},
    {"setup", required_argument, NULL, OPT_SETUP},
    {"server-pid", required_argument, NULL, OPT_SERVER_PID},
    {"allow-errors", no_argument, NULL, OPT_ALLOW_ERRORS},
    {"digest", no_argument, NULL, OPT_DIGEST},
    {"json", no_argument, NULL, OPT_JSON},
    {"quiet", no_argument, NULL, OPT_QUIET},
    {"help", no_argument, NULL, OPT_HELP},
    {NULL, 0, NULL, 0},
};

static void set_defaults(struct options *o)
{
    *o = (struct options){.host = "127.0.0.1",
                          .port = "6379",
                          .resp = 2,
                          .connections = 50,
                          .pipeline = 1,
                          .requests = UINT64_MAX,
                          .dist = "uniform",
                          .element_dist = "uniform",
                          .keys = 100000,
                          .elements = 1000,
                          .key_size = 16,
                          .element_size = 16,
                          .value_size_min = 64,
                          .value_size_max = 64,
                          .multi = 10,
                          .range = 10,
                          .seed = 1};
}

/* Options of the groups "what" and "weft's shards". False if `option` is none of them. */
static bool read_workload_option(struct options *o, int option, const char *name, const char *arg)
{
    uint64_t min, max;
    switch (option) {
    case OPT_MIX: o->mix = arg; return true;
    case OPT_COMMAND:
        if (o->command_count == OPTIONS_COMMANDS_MAX) refuse(name, arg, "too many commands");
        o->weights[o->command_count] = 1;
        o->commands[o->command_count++] = arg;
        return true;
    case OPT_WEIGHT:
        if (o->command_count == 0) refuse(name, arg, "must follow a --command");
        o->weights[o->command_count - 1] = (unsigned)read_count(name, arg, 1, 1000000);
        return true;
    case OPT_KEYS: o->keys = read_count(name, arg, 1, (uint64_t)1 << 40); return true;
    case OPT_COLLECTIONS: o->collections = read_count(name, arg, 1, (uint64_t)1 << 40); return true;
    case OPT_DIST: o->dist = arg; return true;
    case OPT_ELEMENTS: o->elements = read_count(name, arg, 1, (uint64_t)1 << 40); return true;
    case OPT_ELEMENT_DIST: o->element_dist = arg; return true;
    case OPT_ELEMENT_SIZE: o->element_size = (uint32_t)read_count(name, arg, 2, 1 << 16); return true;
    case OPT_PREFIX: o->prefix = arg; return true;
    case OPT_KEY_SIZE: o->key_size = (uint32_t)read_count(name, arg, 1, 1 << 16); return true;
    case OPT_VALUE_SIZE:
        read_range(name, arg, (uint64_t)512 << 20, &min, &max);
        o->value_size_min = (uint32_t)min;
        o->value_size_max = (uint32_t)max;
        return true;
    case OPT_TTL: read_range(name, arg, UINT32_MAX, &o->ttl_min_s, &o->ttl_max_s); return true;
    case OPT_MULTI: o->multi = (unsigned)read_count(name, arg, 1, 100000); return true;
    case OPT_RANGE: o->range = (unsigned)read_count(name, arg, 1, 1000000000); return true;
    case OPT_PRELOAD:
        o->preload = true;
        o->preload_kind = arg;
        return true;
    case OPT_SEED: o->seed = read_count(name, arg, 0, UINT64_MAX); return true;
    case OPT_TAGS: o->tags = true; return true;
    case OPT_LOCALITY:
        if (strcmp(arg, "local") != 0 && strcmp(arg, "remote") != 0)
            refuse(name, arg, "must be local or remote");
        o->locality = *arg == 'l' ? LOCALITY_LOCAL : LOCALITY_REMOTE;
        o->tags = true;
        return true;
    case OPT_SHARDS: o->shards = (unsigned)read_count(name, arg, 1, 64); return true;
    default: return false;
    }
}

static void read_option(struct options *o, int option, const char *name, const char *arg)
{
    if (read_workload_option(o, option, name, arg)) return;
    switch (option) {
    case OPT_HOST: o->host = arg; break;
    case OPT_PORT: o->port = arg; break;
    case OPT_SOCKET: o->socket_path = arg; break;
    case OPT_USER: o->user = arg; break;
    case OPT_AUTH: o->password = arg; break;
    case OPT_DB: o->db = (unsigned)read_count(name, arg, 0, 1000000); break;
    case OPT_RESP: o->resp = (unsigned)read_count(name, arg, 2, 3); break;
    case OPT_TLS: o->tls = true; break;
    case OPT_CONNECTIONS: o->connections = (uint32_t)read_count(name, arg, 1, 100000); break;
    case OPT_PIPELINE: o->pipeline = (uint32_t)read_count(name, arg, 1, 100000); break;
    case OPT_REQUESTS: o->requests = read_count(name, arg, 0, UINT64_MAX - 1); break;
    case OPT_DURATION: o->duration_s = read_positive(name, arg); break;
    case OPT_WARMUP: o->warmup_s = read_positive(name, arg); break;
    case OPT_OPEN_RATE: o->open_rate = read_positive(name, arg); break;
    case OPT_IN_PROCESS: o->in_process = true; break;
    case OPT_CONFIG: o->config = optarg; break;
    case OPT_SETUP: o->setup = optarg; break;
    case OPT_SERVER_PID: o->server_pid = (pid_t)read_count(name, arg, 1, INT32_MAX); break;
    case OPT_ALLOW_ERRORS: o->allow_errors = true; break;
    case OPT_DIGEST: o->digest = true; break;
    case OPT_JSON: o->json = true; break;
    case OPT_QUIET: o->quiet = true; break;
    case OPT_HELP: fputs(help, stdout); exit(EXIT_OK);
    default: exit(EXIT_USAGE); /* getopt_long has said what is wrong */
    }
}

void options_parse(struct options *o, int argc, char **argv)
{
    set_defaults(o);
    int index = 0, option;
    while ((option = getopt_long(argc, argv, "", long_options, &index)) != -1)
        read_option(o, option, option == '?' ? "" : long_options[index].name, optarg);
    if (optind < argc) refuse("", argv[optind], "is not an option (see --help)");
    if (o->locality != LOCALITY_ANY && o->shards == 0) refuse("locality", "", "needs --shards");
    if (o->locality != LOCALITY_ANY && o->in_process)
        refuse("locality", "", "cannot be combined with --in-process");
    if (o->locality == LOCALITY_REMOTE && o->shards == 1)
        refuse("locality", "remote", "needs 2 shards or more");
    if (o->locality == LOCALITY_ANY && o->in_process != (o->shards > 0))
        refuse("shards", "", "and --in-process must be used together, unless --locality is given");
    if (o->config != NULL && !o->in_process) refuse("config", o->config, "needs --in-process");
    if (o->setup != NULL && (!o->setup[strspn(o->setup, " \t")] || strpbrk(o->setup, "\r\n")))
        refuse("setup", o->setup, "must be one command on one line");
    if (o->setup != NULL && !o->in_process) refuse("setup", o->setup, "needs --in-process");
    if (o->in_process &&
        (o->open_rate > 0 || o->requests != UINT64_MAX || o->password || o->db || o->resp != 2 || o->tls))
        refuse("in-process", "",
               "cannot be combined with --open-rate, --requests, --auth, --db, --resp or --tls");
    if (o->digest && (o->connections != 1 || o->requests == UINT64_MAX || o->warmup_s > 0))
        refuse("digest", "", "needs --connections 1, --requests and no --warmup");
    if (o->user != NULL && o->password == NULL) refuse("user", o->user, "needs --auth");
    if (o->collections == 0) o->collections = o->keys;
    if (o->mix == NULL && o->command_count == 0) o->mix = "get";
    if (o->requests == UINT64_MAX && o->duration_s == 0) o->duration_s = 5;
}
