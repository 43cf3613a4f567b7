/* The tests as a table, their players, and the judge: see litmus.h. Instances that a fault cut short (a
 * client went, a command was refused, the node ended) say nothing. Not shown yet:
 * a mutant that only this judge kills. */
#include "sim/oracle/litmus.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "sim/run/run.h"
#include "sim/model/value.h"

#define WORDS_MAX 9

/* A player becomes a user who may everything, which y tells; another takes rights away, and tells x. Whoever reads
 * both has lost them before he began. */
#define LOGS_IN  "ACL SETUSER u on nopass ~* &* +@all ; SET y 1 . AUTH u any . "
#define LOGS_OUT " . AUTH default any"
#define READ_MAY_PASS "0 0 | 0 1 | 1 0 | p 0 | p 1"

const struct litmus_test litmus_tests[] = {
    {"message passing", {"SET x 1 ; SET y 1", "GET y . GET x"}, "00 | 01 | 11"},
    {"message passing, one by one", {"SET x 1 . SET y 1", "GET y . GET x"}, "00 | 01 | 11"},
    {"message passing, reads in a pipeline", {"SET x 1 . SET y 1", "GET y ; GET x"}, "00 | 01 | 11"},
    {"message passing, a write between the reads",
     {"SET x 1 . SET y 1", "GET y ; SET z 1 ; GET x"},
     "00 | 01 | 11"},
    {"message passing to MGET", {"SET x 1 ; SET y 1", "MGET x y"}, "00 | 10 | 11"},
    {"store buffering", {"SET x 1 ; GET y", "SET y 1 ; GET x"}, "0 1 | 1 0 | 1 1"},
    {"store buffering, one by one", {"SET x 1 . GET y", "SET y 1 . GET x"}, "0 1 | 1 0 | 1 1"},
    {"load buffering", {"GET x ; SET y 1", "GET y ; SET x 1"}, "0 0 | 0 1 | 1 0"},
    {"load buffering, one by one", {"GET x . SET y 1", "GET y . SET x 1"}, "0 0 | 0 1 | 1 0"},
    {"independent reads of independent writes",
     {"SET x 1", "SET y 1", "GET x . GET y", "GET y . GET x"},
     "00 00 | 00 01 | 00 10 | 00 11 | 01 00 | 01 01 | 01 10 | 01 11 | 10 00 | 10 01 | "
     "10 11 | 11 00 | 11 01 | 11 10 | 11 11"},
    {"write to read causality",
     {"SET x 1", "GET x . SET y 1", "GET y . GET x"},
     "0 00 | 0 01 | 0 10 | 0 11 | 1 00 | 1 01 | 1 11"},
    {"write to read causality in a pipeline",
     {"SET x 1", "GET x ; SET y 1", "GET y . GET x"},
     "0 00 | 0 01 | 0 10 | 0 11 | 1 00 | 1 01 | 1 11"},
    {"read to write causality",
     {"SET x 1", "GET x . GET y", "SET y 1 . GET x"},
     "00 0 | 00 1 | 01 0 | 01 1 | 10 1 | 11 0 | 11 1"},
    {"coherence of reads", {"SET x 1", "GET x ; GET x"}, "00 | 01 | 11"},
    {"coherence of a write and a read", {"SET x 1 ; GET x", "SET x 2"}, "1 | 2"},
    {"coherence of writes", {"SET x 1 ; SET x 2", "GET x . GET x"}, "00 | 01 | 02 | 11 | 12 | 22"},
    {"atomic MSET and MGET",
     {"MSET x 1 y 1 z 1", "MGET x y z", "MGET z y x"},
     "000 000 | 000 111 | 111 000 | 111 111"},
    {"two MSETs",
     {"MSET x 1 y 1", "MSET y 2 x 2", "MGET x y . MGET y x"},
     "0000 | 0011 | 0022 | 1111 | "
     "1122 | 2211 | 2222"},
    {"RENAME",
     {"SET x 1 . RENAME x y", "MGET x y", "MGET y x"},
     "00 00 | 00 01 | 00 10 | 10 00 | 10 01 | "
     "10 10 | 01 00 | 01 01 | 01 10"},
    {"EXEC is isolated",
     {"MULTI ; SET x 1 ; SET y 1 ; EXEC", "MULTI ; GET x ; GET y ; EXEC"},
     "00 | 11"},
    {"two EXECs count",
     {"MULTI ; INCR x ; INCR y ; EXEC", "MULTI ; INCR y ; INCR x ; EXEC", "MGET x y"},
     "11 22 00 | 11 22 11 | 11 22 22 | 22 11 00 | 22 11 11 | 22 11 22"},
    {"WATCH: no update is lost",
     {"WATCH x . GET x . MULTI ; INCR x ; EXEC", "WATCH x . GET x . MULTI ; INCR x ; EXEC"},
     "01 12 | 12 01 | 01 0n | 0n 01 | 01 1n | 1n 01"},
    {"WATCH: no skew of two keys",
     {"WATCH y . GET y . MULTI ; INCR x ; EXEC", "WATCH x . GET x . MULTI ; INCR y ; EXEC"},
     "01 11 | 11 01 | 01 0n | 0n 01 | 01 1n | 1n 01"},
    {"rights: a command",
     {LOGS_IN "PING . GET x" LOGS_OUT, "PING . GET y ; ACL SETUSER u resetkeys ; SET x 1"},
     READ_MAY_PASS},
    {"rights: EXEC of what was queued before",
     {LOGS_IN "MULTI ; GET x . PING . PING . EXEC" LOGS_OUT,
      "PING . PING . GET y ; ACL SETUSER u resetkeys ; SET x 1"},
     READ_MAY_PASS},
    {"rights: a script",
     {LOGS_IN "PING . EVAL return(redis.call('GET',ARGV[1])) 0 x" LOGS_OUT,
      "PING . GET y ; ACL SETUSER u resetkeys ; SET x 1"},
     READ_MAY_PASS},
    {"rights: GET of SORT",
     {"RPUSH w 1 ; " LOGS_IN "PING . SORT w BY nosort GET x*" LOGS_OUT,
      "PING . GET y ; ACL SETUSER u resetkeys ~litmus* ; SET x1 1"},
     "10 0 | 10 1 | 11 0 | 1p 0 | 1p 1"},
    {"rights: who waits",
     {LOGS_IN "BLPOP w 0.02" LOGS_OUT, "PING . PING . PING . GET y ; ACL SETUSER u resetkeys ; RPUSH w 1"},
     "0 01 | 0 11 | l1 01 | p 01 | p 11"},
    {"rights: who listens",
     {"PING . PING . PING . GET y ; ACL SETUSER u resetchannels ; PUBLISH z 1",
      "HELLO 3 . " LOGS_IN "SUBSCRIBE z . PING . UNSUBSCRIBE z" LOGS_OUT},
     "00 | 01 | 10 | 11"}, /* whether he hears it is judged by listen.c */
    {"rights: none goes with one that comes",
     {LOGS_IN "GET x . GET x . GET x" LOGS_OUT, "PING . ACL SETUSER u +get ; ACL SETUSER u -time ; PING"},
     "000"},
};
_Static_assert(ARRAY_LEN(litmus_tests) <= LITMUS_TESTS_MAX, "counters");
const int litmus_test_count = (int)ARRAY_LEN(litmus_tests);

const struct litmus_test *litmus_test_of(const struct run *run, uint64_t instance)
{
    struct prng prng;
    prng_seed(&prng, run->plan.workload.seed ^ instance * 0x9e3779b97f4a7c15u);
    return &litmus_tests[prng_below(&prng, (uint64_t)litmus_test_count)];
}

/* ---- the players ---- */

static int player_of(const struct client *client)
{
    return client->index / client->run->plan.nodes - 1;
}

bool litmus_plays(const struct client *client)
{
    return client->run->plan.workload.families & FAMILY_LITMUS && !client->is_operator &&
           player_of(client) < LITMUS_PLAYERS;
}

/* One command of a program; gives the place behind it: its separator or the end. */
static const char *read_command(const char *at, struct slice *words, int *count)
{
    *count = 0;
    while (*at && *at != ';' && *at != '.') {
        size_t len = strcspn(at, " ");
        if (len) {
            CHECK(*count < WORDS_MAX);
            words[(*count)++] = (struct slice){at, len};
        }
        at += len + (at[len] == ' ');
    }
    return at;
}

static void send_command(struct client *client, uint64_t instance, struct slice *words, int count)
{
    char keys[WORDS_MAX][48];
    for (int i = 1; i < count; i++) {
        const char *word = words[i].ptr;
        bool is_name = words[i].len == 1 || (words[i].len == 2 && strchr("*1", word[1]));
        if (!is_name || !strchr("xyzwu", *word)) continue;
        /* Who comes late to an instance meets no grants of another: each test has a user of its own. */
        ptrdiff_t test = litmus_test_of(client->run, instance) - litmus_tests;
        unsigned long long number = *word == 'u' ? (unsigned long long)test : instance;
        int len = snprintf(keys[i], sizeof keys[i], "litmus:%llu:%.*s", number, (int)words[i].len, word);
        words[i] = (struct slice){keys[i], (size_t)len};
    }
    enum op_kind kind = client->litmus.in_multi ? OP_QUEUED : OP_PLAIN;
    if (slice_equal(words[0], SLICE("MULTI"))) kind = OP_MULTI;
    if (slice_equal(words[0], SLICE("EXEC"))) kind = OP_EXEC;
    client->litmus.in_multi = kind == OP_MULTI || kind == OP_QUEUED;
    struct op *op = client_queue(client, kind, words, count);
    op->litmus = instance + 1;
    op->player = (uint8_t)player_of(client);
    client->link->is_guarded |= slice_equal(words[0], SLICE("SUBSCRIBE"));
}

void litmus_go_on(struct client *client)
{
    struct litmus_game *game = &client->litmus;
    if (client->state != CLIENT_OPEN || !client->conn) return;
    while (game->left) {
        if (!game->at) {
            const struct litmus_test *test = litmus_test_of(client->run, game->instance);
            game->at = test->programs[player_of(client)];
            if (!game->at || client_is_dropped(client, game->instance)) game->at = "";
        }
        if (!*game->at) {
            game->at = NULL;
            game->instance++;
            game->left--;
            continue;
        }
        if (*game->at == '.' && link_outstanding(client->link)) break;
        if (*game->at == '.' || *game->at == ';') game->at++;
        struct slice words[WORDS_MAX];
        int count;
        game->at = read_command(game->at, words, &count);
        send_command(client, game->instance, words, count);
    }
    client_flush(client);
}

void litmus_begin(struct client *client)
{
    struct run *run = client->run;
    struct litmus_game *game = &client->litmus;
    int64_t round = (run_now_us(run) - run->start_us) / run->plan.rally_us;
    if (!game->left) {
        *game = (struct litmus_game){.instance = (uint64_t)round * LITMUS_ROUND, .left = LITMUS_ROUND};
        litmus_go_on(client);
    }
    int64_t late = 1 << prng_below(&client->prng, 9);
    client->act_at_us =
        run->start_us + (round + 1) * run->plan.rally_us + (int64_t)prng_below(&client->prng, (uint64_t)late);
}

bool litmus_is_denied(const struct op *op, const struct value *reply)
{
    static const char *const texts[] = {"NOPERM ", "ACL failure in script", "insufficient ACL permissions"};
    for (size_t i = 0; op->litmus && value_is_error(reply) && i < ARRAY_LEN(texts); i++)
        if (memmem(reply->text.ptr, reply->text.len, texts[i], strlen(texts[i]))) return true;
    return false;
}

/* ---- the judge ---- */

struct play {
    const struct link *link;
    const struct op *op;
};

static int compare_plays(const void *a, const void *b)
{
    const struct play *x = a, *y = b;
    if (x->link->process != y->link->process) return x->link->process < y->link->process ? -1 : 1;
    if (x->op->litmus != y->op->litmus) return x->op->litmus < y->op->litmus ? -1 : 1;
    if (x->op->player != y->op->player) return x->op->player < y->op->player ? -1 : 1;
    return x->op->number < y->op->number ? -1 : x->op->number > y->op->number;
}

/* Appends what a reply read. False: an error. */
static bool note_reply(const struct op *op, const struct value *value, bool is_exec, char **out)
{
    if (litmus_is_denied(op, value)) {
        *(*out)++ = 'p';
        return true;
    }
    switch (value->kind) {
    case VALUE_NULL:
    case VALUE_NULL_ARRAY: *(*out)++ = is_exec ? 'n' : '0'; return true;
    case VALUE_BULK: *(*out)++ = value->text.len ? value->text.ptr[0] : '?'; return true;
    case VALUE_INTEGER: *(*out)++ = (char)('0' + value->integer % 10); return true;
    case VALUE_SIMPLE: return true;
    case VALUE_ARRAY:
        for (size_t i = 0; i < value->count; i++)
            if (!note_reply(op, &value->items[i], false, out)) return false;
        return true;
    default: return false;
    }
}

static int command_count(const char *program)
{
    int count = program != NULL;
    for (; program && *program; program++) count += *program == ' ' && strchr(";.", program[1]) && program[2] == ' ';
    return count;
}

/* Who listens may be closed: only what the first player read counts then. */
static bool closes_others(const struct litmus_test *test)
{
    return test->programs[1] && strstr(test->programs[1], "SUBSCRIBE");
}

/* The outcome of an instance, with its players' words. False: it was not played to its end. */
static bool outcome_of(struct run *run, const struct litmus_test *test, const struct play *plays,
                       size_t count, char *out)
{
    size_t at = 0;
    for (int player = 0; player < LITMUS_PLAYERS && test->programs[player]; player++) {
        const char *begin = out;
        size_t first = at; /* who came again within the round has begun again */
        for (int left = command_count(test->programs[player]); left > 0; left--, at++) {
            if (at == count || plays[at].op->player != player || plays[at].link != plays[first].link ||
                plays[at].link->life != plays[0].link->life)
                return false;
            const struct op *op = plays[at].op;
            if (op->kind == OP_QUEUED) continue;
            if (op->denied) {
                *out++ = 'p';
                continue;
            }
            if (!op->executed) return false;
            value_arena_reset(run->arena);
            struct value_parsed parsed = value_parse(run->arena, op->reply, op->reply_len);
            if (parsed.status != VALUE_COMPLETE) return false; /* it was cut */
            if (!note_reply(op, parsed.value, op->kind == OP_EXEC, &out)) return false;
        }
        if (out > begin) *out++ = ' ';
        if (closes_others(test)) break;
    }
    out[-1] = 0; /* all tests read something */
    return at == count || closes_others(test);
}

static bool is_allowed(const char *allowed, const char *outcome)
{
    size_t len = strlen(outcome);
    for (const char *at = allowed;;) {
        const char *end = strstr(at, " | ");
        if (!end) return strcmp(at, outcome) == 0;
        if ((size_t)(end - at) == len && memcmp(at, outcome, len) == 0) return true;
        at = end + 3;
    }
}

static void judge(struct run *run, const struct play *plays, size_t count)
{
    char outcome[64];
    const struct litmus_test *test = litmus_test_of(run, plays[0].op->litmus - 1);
    if (!outcome_of(run, test, plays, count, outcome)) return;
    run->result.counts.checked[ORACLE_LITMUS]++;
    run->result.litmus_played[test - litmus_tests]++;
    if (is_allowed(test->allowed, outcome)) return;
    struct trace_place place = {.op = plays[0].op->number,
                                .client = plays[0].link->client,
                                .node = plays[0].link->process->index,
                                .shard = -1};
    run_fail(run, ORACLE_LITMUS, &place,
             "litmus test \"%s\": the outcome \"%s\" is none of \"%s\"\n"
             "  instance %llu, from operation %llu on",
             test->name, outcome, test->allowed,
             (unsigned long long)(plays[0].op->litmus - 1), (unsigned long long)plays[0].op->number);
}

void litmus_check(struct run *run)
{
    struct play *plays = NULL;
    size_t count = 0, capacity = 0;
    for (const struct link *link = run->links; link; link = link->next)
        for (size_t i = 0; i < link->count; i++) {
            if (!link->ops[i]->litmus) continue;
            if (count == capacity) {
                capacity = capacity ? capacity * 2 : 1024;
                plays = realloc(plays, capacity * sizeof *plays);
                CHECK(plays);
            }
            plays[count++] = (struct play){link, link->ops[i]};
        }
    if (count) qsort(plays, count, sizeof *plays, compare_plays);
    for (size_t first = 0, end; first < count; first = end) {
        for (end = first + 1; end < count && plays[end].op->litmus == plays[first].op->litmus &&
                              plays[end].link->process == plays[first].link->process;
             end++) {
        }
        judge(run, plays + first, end - first);
    }
    free(plays);
}
