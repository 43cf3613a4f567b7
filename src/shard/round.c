/* A round: up to batch-commands requests from the sessions that have input.
 *
 * All of them are parsed, hashed and prefetched before the first one runs (dispatch.c), so that their cache
 * and TLB misses overlap. Tests: test/blackbox/clients/wire_test.py, the simulator. */
#include "shard/clients/console.h"
#include "shard/headroom.h"
#include "shard/clients/direct_input.h"
#include "shard/clients/input_flow.h"
#include "shard/dispatch/detours.h"
#include "shard/hooks.h"
#include "shard/meter/trace.h"
#include "store/prefetch.h"

#define DIRECT_BUFFERS 4 /* times receive-buffer-size may be read directly in one iteration */

#define COLLECTIONS                                                                                          \
    (COMMAND_CATEGORY_HASH | COMMAND_CATEGORY_SET | COMMAND_CATEGORY_SORTEDSET | COMMAND_CATEGORY_LIST)

struct round {
    unsigned session_count, lookup_count, value_count;
    struct session *sessions[BATCH_MAX]; /* that have requests in it */
    struct key_lookup lookups[BATCH_MAX];
    struct value_lookup values[BATCH_MAX];
    uint64_t last_name;                 /* name_word() of the request before, */
    const struct command *last_command; /* and its command */
    /* Of the last plain request that needed only its key staged. One of the same form needs no checks. */
    const struct command *plain_command;
    uint32_t plain_argc;
    /* See direct_input.h. */
    struct session *to_read;       /* has ended this round, and is still first in the ready list */
    const struct session *drained; /* its socket did not have the whole argument */
    size_t direct_bytes_left;
};

/* ---- parsing ---- */

/* A number that only this spelling of a short name has. 0: the name is too long or too short for that. */
static inline uint64_t name_word(struct slice name)
{
    uint16_t head;
    uint32_t body;
    if (name.len - 3 > 3) return 0;
    memcpy(&head, name.ptr, sizeof head);
    if (name.len == 3)
        body = (uint8_t)name.ptr[2];
    else
        memcpy(&body, name.ptr + name.len - sizeof body, sizeof body);
    return (uint64_t)body << 32 | (uint32_t)head << 16 | name.len;
}

static inline const struct command *resolve(const struct shard *shard, struct round *round,
                                            struct request *request, const struct slice *argv)
{
    /* Between nodes, commands have their original names. */
    if (UNLIKELY(shard->config.rename_count) && !(request->session->flags & SESSION_PROXY))
        return command_resolve_renamed(&shard->config, argv, request->argc, &request->container);
    const uint64_t name = name_word(argv[0]);
    if (name == round->last_name) return round->last_command;
    const struct command *command = command_resolve(argv, request->argc, &request->container);
    if (name && command && !request->container && !command->subcommand_count) {
        round->last_name = name;
        round->last_command = command;
    }
    return command;
}

/* Such as DEL or EXISTS with one argument. */
static bool names_one_of_several(const struct command *command, uint32_t argc)
{
    return command->route == COMMAND_ROUTE_KEYS && argc == 2 && command->key_first == 1 &&
           !(command->flags & (COMMAND_MOVABLE_KEYS | COMMAND_COPIES | COMMAND_ENDS_WATCH));
}

/* A key that does not go by its slot is only prefetched. */
static __attribute__((noinline)) void add_lookup(const struct shard *shard, struct round *round,
                                                 struct slice name, uint8_t db)
{
    struct key_lookup *lookup = &round->lookups[round->lookup_count++];
    lookup->partition = command_find_partition(&shard->ctx, name);
    lookup->hash = key_hash(&shard->env, name);
    lookup->db = db;
}

/* For the last key lookup. It guesses the element from the usual forms of commands, since a wrong guess only
 * wastes a prefetch. */
static __attribute__((noinline)) void add_value_lookup(struct round *round, const struct request *request,
                                                       const struct slice *argv)
{
    const struct command *command = request->command;
    const bool has_element = request->argc > 2 && command->categories & COMMAND_CATEGORY_FAST;
    if (!has_element && !(command->flags & COMMAND_WRITE)) return;
    const bool is_last = !has_element || command->categories & COMMAND_CATEGORY_SORTEDSET;
    struct value_lookup *lookup = &round->values[round->value_count++];
    lookup->key = &round->lookups[round->lookup_count - 1];
    lookup->element = argv[is_last ? request->argc - 1 : 2];
    lookup->at_tail = command->name[0] == 'r';
}

__attribute__((always_inline)) static inline void stage_key(struct shard *shard, struct round *round,
                                                            struct request *request, struct slice name)
{
    request->partition = partition_of_key(name);
    request->key =
        (struct key){.name = name, .hash = key_hash(&shard->env, name), .db = request->session->db};
    request->staged = true;
    struct key_lookup *lookup = &round->lookups[round->lookup_count++];
    lookup->partition = shard->node->partitions[request->partition];
    lookup->hash = request->key.hash;
    lookup->db = request->key.db;
    partition_prefetch(lookup->partition);
}

/* Hash, slot and first prefetch for a single-key command, and for the first key of a script. */
static inline void stage(struct shard *shard, struct round *round, struct request *request,
                         const struct slice *argv)
{
    const struct command *command = request->command;
    if (command == round->plain_command && request->argc == round->plain_argc &&
        command_goes_by_slot(&shard->ctx, argv[1])) {
        stage_key(shard, round, request, argv[1]);
        request->is_plain = true;
        return;
    }
    const bool has_one_key =
        LIKELY(command->route == COMMAND_ROUTE_KEY) || names_one_of_several(command, request->argc);
    if (!has_one_key && command->route != COMMAND_ROUTE_SCRIPT) return;
    /* A script without keys has an argument there, which costs a look in vain. */
    const uint32_t at = has_one_key ? (uint32_t)command->key_first : EVAL_FIRST_KEY;
    if (at >= request->argc) return;
    const struct slice name = argv[at];
    if (!command_goes_by_slot(&shard->ctx, name)) {
        add_lookup(shard, round, name, request->session->db);
        if (command->categories & COLLECTIONS) add_value_lookup(round, request, argv);
        return;
    }
    stage_key(shard, round, request, name);
    request->is_plain = has_one_key && request_is_valid(request);
    if (UNLIKELY(command->categories & COLLECTIONS)) {
        add_value_lookup(round, request, argv);
    } else if (request->is_plain && at == 1) {
        round->plain_command = command;
        round->plain_argc = request->argc;
    }
}

static bool plan_direct_read(struct round *round, struct session *session)
{
    if (!direct_input_pays(session, session->input_len - session->input_at)) return false;
    if (session == round->drained || !round->direct_bytes_left) return false;
    round->to_read = session;
    return true;
}

/* Parses commands of one session into the round. True when all its input is taken. */
static bool parse_session(struct shard *shard, struct round *round, struct session *session)
{
    const struct resp_limits limits = {.bulk_len_max = shard->config.proto_max_bulk_len,
                                       .unauthenticated = !(session->flags & SESSION_AUTHENTICATED)};
    /* What follows AUTH is read by the limits that hold after it: one command at a time. */
    const uint32_t most =
        limits.unauthenticated ? shard->request_count + 1 : (uint32_t)shard->config.batch_commands;
    while (session->input_at < session->input_len) {
        if (shard->request_count >= most) return false;
        struct request *request = &shard->requests[shard->request_count];
        const uint32_t args_at = shard->args.count;
        const size_t start = session->input_at;
        size_t consumed = 0;
        const int status = resp_parse(&session->parser, &limits, session->input + start,
                                      session->input_len - start, &shard->args, &consumed);
        session->input_at = start + consumed;
        if (status == RESP_MORE) return !plan_direct_read(round, session);
        if (UNLIKELY(status == RESP_NO_MEMORY)) {
            clients_close(shard, session);
            return true;
        }
        *request = (struct request){.session = session, .args_at = args_at, .start = (uint32_t)start};
        shard->request_count++;
        if (UNLIKELY(status == RESP_ERROR)) {
            session->input_at = session->input_len;
            return true;
        }
        request->argc = shard->args.count - args_at;
        const struct slice *argv = shard->args.items + args_at;
        request->command = resolve(shard, round, request, argv);
        if (LIKELY(request->command != NULL)) stage(shard, round, request, argv);
        if (UNLIKELY(consumed > FOOTPRINT_LARGE_REQUEST)) request->is_plain = false;
    }
    return true;
}

/* ---- sessions ---- */

/* It has had its turn: what is left of its input is kept. */
static void settle(struct shard *shard, struct session *session)
{
    if (session->flags & SESSION_READY && !session->block) return; /* still at the head with more input */
    if (UNLIKELY(session->flags & SESSION_PEER_END)) departure_check(shard, session);
    if (!session_keep_input(session)) clients_close(shard, session);
    if (UNLIKELY(input_flow_concerns(session))) input_flow_review(shard, session);
    if (UNLIKELY(session->flags & SESSION_CONSOLE)) console_settle(shard, session);
    if (UNLIKELY(session->moving_socket != IO_SOCKET_NONE))
        clients_go_on_moving(shard, session); /* it has waited for partitions */
    else
        clients_release_if_done(shard, session);
}

/* Takes commands from ready sessions until the round is full. */
static void collect(struct shard *shard, struct round *round)
{
    while (shard->ready && shard->request_count < shard->config.batch_commands) {
        struct session *session = shard->ready;
        uint32_t before = shard->request_count;
        bool all = true;
        if (!session->input) {
            session->input = session->tail;
            session->input_len = session->tail_len;
            session->input_at = 0;
        }
        if (!session->block && !session->detaching &&
            !(session->flags & (SESSION_CLOSING | SESSION_CLOSE_AFTER_REPLY)))
            all = parse_session(shard, round, session);
        if (shard->request_count > before) {
            round->sessions[round->session_count++] = session;
            meter_input(shard, session);
        }
        if (!all) break; /* the round is full; this session stays at the head */
        shard->ready = session->ready_next;
        if (!shard->ready) shard->ready_last = NULL;
        session->ready_next = NULL;
        session->flags &= ~SESSION_READY;
        if (shard->request_count == before) settle(shard, session);
    }
}

static void read_directly(struct shard *shard, struct round *round)
{
    struct session *session = round->to_read;
    const size_t len = direct_input_read(shard, session, round->direct_bytes_left);
    round->direct_bytes_left -= len;
    if (!len || session->tail_len < session->parser.need) round->drained = session;
}

void round_run_all(struct shard *shard)
{
    struct round round;
    round.last_name = UINT64_MAX;
    round.last_command = round.plain_command = NULL;
    round.plain_argc = 0;
    round.drained = NULL;
    round.direct_bytes_left = DIRECT_BUFFERS * (size_t)shard->config.receive_buffer_bytes;
    while (shard->ready) {
        round.to_read = NULL;
        shard->request_count = round.session_count = round.lookup_count = round.value_count = 0;
        resp_args_clear(&shard->args);
        collect(shard, &round);
        trace_round(shard);
        partition_prefetch_keys(round.lookups, round.lookup_count);
        HOOKS_CALL(shard, prefetch, shard, shard->requests, shard->request_count);
        if (round.value_count > 1) partition_prefetch_values(&shard->env, round.values, round.value_count);
        dispatch_requests(shard);
        meter_round_end(shard);
        for (unsigned i = 0; i < round.session_count; i++) settle(shard, round.sessions[i]);
        if (UNLIKELY(round.to_read != NULL)) read_directly(shard, &round);
    }
}
