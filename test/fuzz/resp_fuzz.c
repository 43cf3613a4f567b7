/* Request parser, as a session uses it (test/unit/resp/resp_turns.h): the first four bytes choose limits, how
 * the stream is cut into turns and how often a command has to wait and is parsed again. Whatever the rest
 * is, this must give the same commands and the same error as the whole stream at once, and no argument may
 * lie outside the bytes received. */
#include "base/hash.h"
#include "base/prng.h"
#include "test/unit/resp/resp_turns.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

struct outcome {
    uint64_t hash, commands;
    char error[RESP_ERROR_MAX];
};

struct plan {
    struct resp_limits limits;
    size_t step;       /* bytes per turn, at most */
    uint64_t wait_one; /* one command in so many waits; 0: none */
    bool is_random;    /* turns of any length up to `step` */
};

static void take(struct outcome *out, const struct turns *turns, const struct resp_limits *limits,
                 const struct slice *args, uint32_t count)
{
    out->commands++;
    out->hash = hash_bytes(&count, sizeof count, out->hash);
    for (uint32_t i = 0; i < count; i++) {
        CHECK((int64_t)args[i].len <= limits->bulk_len_max || args[i].len <= RESP_LINE_MAX);
        CHECK(args[i].len <= turns->len);
        out->hash = hash_bytes(args[i].ptr, args[i].len, out->hash);
    }
}

/* Parses ahead, as far as there is something, then runs: up to the first command that has to wait. */
static int run_turn(struct turns *turns, const struct plan *plan, struct prng *prng, struct outcome *out)
{
    struct resp_args args = {0};
    struct {
        size_t start;
        uint32_t args_at, args_end;
    } batch[64];
    int count = 0, result = RESP_COMMAND, at = 0;
    while (count < 64) {
        batch[count].start = turns->at;
        batch[count].args_at = args.count;
        result = turns_next(turns, &plan->limits, &args);
        if (result != RESP_COMMAND) break;
        CHECK(args.count > batch[count].args_at);
        batch[count++].args_end = args.count;
    }
    for (; at < count; at++) {
        if (plan->wait_one && prng_below(prng, plan->wait_one) == 0) {
            turns_rewind(turns, batch[at].start);
            result = RESP_COMMAND;
            break;
        }
        take(out, turns, &plan->limits, args.items + batch[at].args_at,
             batch[at].args_end - batch[at].args_at);
    }
    resp_args_free(&args);
    return result;
}

static void run(const struct plan *plan, const uint8_t *data, size_t size, struct outcome *out)
{
    struct turns turns = {0};
    struct prng prng;
    prng_seed(&prng, size);
    int result = RESP_MORE;
    for (size_t at = 0; result == RESP_COMMAND || (result == RESP_MORE && at < size);) {
        size_t n = plan->is_random ? (size_t)prng_below(&prng, plan->step + 1) : plan->step;
        if (n > size - at) n = size - at;
        turns_receive(&turns, data + at, n);
        at += n;
        result = run_turn(&turns, plan, &prng, out);
    }
    if (result == RESP_ERROR) resp_parser_error(&turns.parser, out->error);
    turns_free(&turns);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    if (size < 4) return 0;
    struct resp_limits limits = {.bulk_len_max = data[0] & 1 ? 64 : 512 << 20,
                                 .unauthenticated = data[0] & 2};
    struct plan whole = {.limits = limits, .step = size};
    struct plan cut = {.limits = limits,
                       .step = (size_t)data[1] + 1,
                       .wait_one = data[2] ? data[2] % 16 + 2 : 0,
                       .is_random = data[3] & 1};
    struct outcome at_once = {0}, in_turns = {0};
    run(&whole, data + 4, size - 4, &at_once);
    run(&cut, data + 4, size - 4, &in_turns);
    CHECK(at_once.hash == in_turns.hash && at_once.commands == in_turns.commands);
    CHECK(memcmp(at_once.error, in_turns.error, sizeof at_once.error) == 0);
    return 0;
}
