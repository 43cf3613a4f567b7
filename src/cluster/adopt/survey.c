/* See survey.h. */
#include "cluster/adopt/survey.h"

#include "base/crc.h"
#include "cluster/adopt/basis.h"
#include "cluster/internal.h"
#include "cluster/link/refusal.h"
#include "io/hmac.h"

#define ASK_US     100000 /* between two questions to a seed */
#define TIMEOUT_US 2000000
#define HELLO_MAX  512
#define MARK_WORD  UINT64_C(0x3179657672757321)

#define OLD_VERSION 8 /* the protocol of release 0.1.0 */

struct old_greeting {
    uint16_t version, node;
    uint64_t run;
    uint8_t nonce[16];
    uint16_t oldest_version, databases;
} __attribute__((packed));

struct question {
    struct old_greeting greeting;
    uint64_t mark;
    struct standing standing;
    uint8_t wants_basis;
    uint8_t proof[HMAC_BYTES];
} __attribute__((packed));

static void sign(const struct survey *survey, unsigned secret, struct slice bytes, uint8_t proof[HMAC_BYTES])
{
    const struct slice key = survey->thread->secrets->of[secret];
    hmac_make(key.ptr, key.len, bytes.ptr, bytes.len, proof);
}

/* The secret by which it ends with the proof of the rest, or -1. */
static int find_signer(const struct survey *survey, struct slice body)
{
    uint8_t proof[HMAC_BYTES];
    for (unsigned secret = 0; body.len >= HMAC_BYTES && secret < survey->thread->secrets->count; secret++) {
        sign(survey, secret, (struct slice){body.ptr, body.len - HMAC_BYTES}, proof);
        if (hmac_equal(proof, (const uint8_t *)body.ptr + body.len - HMAC_BYTES)) return (int)secret;
    }
    return -1;
}

/* ---- standings ---- */

static struct standing own_standing(const struct survey *survey)
{
    const struct cluster *cluster = survey->thread->shared;
    struct standing own = {.origin = cluster_origin(cluster), .phase = adoption_phase(cluster)};
    own.data = atomic_load(&cluster->adoption->data); /* after the phase, which shard 0 sets last */
    own.rank_ms = atomic_load(&cluster->adoption->rank_ms);
    own.serves = atomic_load(&cluster->serves);
    return own;
}

static void hear(struct survey *survey, const struct standing *standing)
{
    const unsigned node = origin_node(standing->origin);
    const int64_t heard_us = survey->thread->now_us - (int64_t)standing->age_ms * 1000;
    const struct standing *known = &survey->standings[node];
    const bool is_same = known->origin == standing->origin;
    if (is_same && standing->phase < known->phase && known->phase > ADOPTION_FOLLOWS) return;
    if (node == survey->thread->shared->node ||
        (heard_us < survey->heard_us[node] && !(is_same && standing->phase > known->phase)))
        return;
    survey->standings[node] = *standing;
    survey->heard_us[node] = heard_us;
}

const struct standing *survey_standing(const struct survey *survey, unsigned node)
{
    const int64_t heard_us = survey->heard_us[node];
    return heard_us && survey->thread->now_us < heard_us + SURVEY_FRESH_US ? &survey->standings[node] : NULL;
}

static void write_standings(const struct survey *survey, struct buffer *out)
{
    struct standing all[ORIGIN_NODES + 1] = {own_standing(survey)};
    unsigned count = 1;
    for (unsigned node = 1; node < ORIGIN_NODES; node++) {
        if (!survey_standing(survey, node)) continue;
        all[count] = survey->standings[node];
        /* Older by a question's round trip at most, so that it cannot circle for ever. */
        all[count++].age_ms = (uint32_t)((survey->thread->now_us - survey->heard_us[node] + ASK_US) / 1000);
    }
    write_byte(out, count);
    buffer_append(out, all, count * sizeof *all);
}

/* A node that is still waiting passes on what it has heard of members, and so their basis too. In other
 * phases shard 0 may be writing it. */
static bool can_give_basis(const struct cluster *cluster)
{
    const enum adoption_phase phase = adoption_phase(cluster);
    return (phase == ADOPTION_MEMBER || phase == ADOPTION_SURVEYS) && buffer_len(&cluster->adoption->basis);
}

bool survey_answer(struct survey *survey, struct slice hello, struct buffer *out)
{
    const struct cluster *cluster = survey->thread->shared;
    struct question question = {0};
    uint8_t proof[HMAC_BYTES];
    memcpy(&question, hello.ptr, hello.len < sizeof question ? hello.len : sizeof question);
    if (hello.len == sizeof question.greeting && question.greeting.version <= OLD_VERSION)
        survey->old_dialled_us[question.greeting.node % ORIGIN_NODES] = survey->thread->now_us;
    if (hello.len != sizeof question || question.mark != MARK_WORD) return false;
    const size_t begun = link_message_begin(out, LINK_STANDINGS);
    const size_t body = buffer_len(out);
    const int secret = find_signer(survey, hello);
    if (secret >= 0) { /* else the answer is empty, and the links report the wrong secret */
        hear(survey, &question.standing);
        buffer_append(out, question.greeting.nonce, sizeof question.greeting.nonce);
        write_standings(survey, out);
        if (question.wants_basis && can_give_basis(cluster))
            buffer_append(out, cluster->adoption->basis.begin, buffer_len(&cluster->adoption->basis));
        if (!out->failed)
            sign(survey, (unsigned)secret, (struct slice){out->begin + body, buffer_len(out) - body}, proof);
        buffer_append(out, proof, sizeof proof);
    }
    link_message_end(out, begun);
    return true;
}

static bool wants_basis(const struct survey *survey)
{
    const struct cluster *cluster = survey->thread->shared;
    return adoption_phase(cluster) == ADOPTION_SURVEYS && !buffer_len(&cluster->adoption->basis);
}

static enum survey_result take_standings(struct survey *survey, struct survey_seed *seed, struct slice body)
{
    const struct survey_call *call = &seed->call;
    struct buffer *kept = &survey->thread->shared->adoption->basis;
    struct basis basis;
    if (find_signer(survey, body) < 0) return SURVEY_SILENT;
    struct reader reader = reader_of((struct slice){body.ptr, body.len - HMAC_BYTES});
    const struct slice nonce = read_bytes(&reader, sizeof call->nonce);
    const struct slice all = read_bytes(&reader, read_byte(&reader) * sizeof(struct standing));
    const struct slice rest = read_rest(&reader);
    if (reader.failed || memcmp(nonce.ptr, call->nonce, nonce.len) != 0) return SURVEY_SILENT;
    if (wants_basis(survey) && basis_decode(rest, &basis)) {
        buffer_clear(kept);
        buffer_append(kept, rest.ptr, rest.len);
        if (kept->failed) return SURVEY_SILENT;
    }
    for (size_t at = 0; at < all.len; at += sizeof(struct standing)) {
        struct standing standing;
        memcpy(&standing, all.ptr + at, sizeof standing);
        hear(survey, &standing);
        if (at != 0) continue;
        seed->is_self = standing.origin == cluster_origin(survey->thread->shared);
        if (standing.phase != ADOPTION_LOADING) seed->old_node = 0;
    }
    return SURVEY_ANSWERED;
}

/* ---- connections ---- */

static void hang_up(struct survey_call *call)
{
    if (call->conn && !call->is_closing) io_close(call->conn);
    call->is_closing = call->conn != NULL;
}

static void send_out(struct survey_call *call)
{
    if (call->out.failed || !buffer_len(&call->out)) {
        hang_up(call);
        return;
    }
    call->is_sending = true;
    io_send(call->conn, &(struct io_slice){call->out.begin, buffer_len(&call->out)}, 1);
}

static void send_message(struct survey_call *call, enum link_message kind, const void *body, size_t len)
{
    buffer_clear(&call->out);
    const size_t begun = link_message_begin(&call->out, kind);
    buffer_append(&call->out, body, len);
    link_message_end(&call->out, begun);
    send_out(call);
}

static void ask(struct survey *survey, struct survey_call *call)
{
    const struct cluster_thread *t = survey->thread;
    struct question question = {.greeting = {.version = OLD_VERSION,
                                             .node = (uint16_t)t->shared->node,
                                             .run = cluster_origin(t->shared),
                                             .oldest_version = OLD_VERSION,
                                             .databases = t->databases},
                                .mark = MARK_WORD,
                                .standing = own_standing(survey),
                                .wants_basis = wants_basis(survey)};
    /* It may have become a member while it dialled. Only an answer may say so, which brings the basis
     * along. */
    if (question.standing.phase == ADOPTION_MEMBER) question.standing.phase = ADOPTION_SPREADS;
    io_entropy(t->io, call->nonce, sizeof call->nonce);
    memcpy(question.greeting.nonce, call->nonce, sizeof call->nonce);
    const unsigned secret = call->nonce[0] % t->secrets->count; /* the seed may know only one of them */
    sign(survey, secret, (struct slice){(const char *)&question, offsetof(struct question, proof)},
         question.proof);
    send_message(call, LINK_HELLO, &question, sizeof question);
}

/* ---- input ---- */

static void end_question(struct survey_seed *seed, enum survey_result result)
{
    seed->result = result;
    hang_up(&seed->call);
}

static enum survey_result take_answer(struct survey *survey, struct survey_seed *seed, unsigned kind,
                                      struct slice body)
{
    struct old_greeting theirs;
    if (kind == LINK_STANDINGS) return take_standings(survey, seed, body);
    if (kind != LINK_CHALLENGE || body.len < sizeof theirs) return SURVEY_SILENT;
    memcpy(&theirs, body.ptr, sizeof theirs);
    if (theirs.version > OLD_VERSION || !theirs.node || theirs.node >= ORIGIN_NODES) return SURVEY_SILENT;
    seed->old_node = theirs.node;
    return SURVEY_OLD;
}

/* A node that greets to open a link gets no answer yet, unless it could never be linked. */
static void answer_caller(struct survey *survey, struct slice hello, struct buffer *out)
{
    if (!survey_answer(survey, hello, out) && refusal_is_old_greeting(hello)) refusal_write(hello, out);
}

/* `seed` is NULL if the other side has dialled. */
static void take_messages(struct survey *survey, struct survey_call *call, struct survey_seed *seed)
{
    struct message_head head;
    while (!call->is_closing && !call->is_sending && buffer_len(&call->in) >= sizeof head) {
        memcpy(&head, call->in.begin, sizeof head);
        const struct slice body = {call->in.begin + sizeof head, head.len};
        const size_t len = sizeof head + head.len;
        const bool is_sound = link_message_head_is_sound(&head);
        if (is_sound && buffer_len(&call->in) < len) return;
        const bool is_whole = is_sound && crc32c(0, body.ptr, body.len) == head.body_sum;
        if (seed) {
            end_question(seed, is_whole ? take_answer(survey, seed, head.kind, body) : SURVEY_SILENT);
        } else {
            buffer_clear(&call->out);
            if (is_whole && head.kind == LINK_HELLO) answer_caller(survey, body, &call->out);
            send_out(call);
        }
        if (call->is_closing) return;
        memmove(call->in.begin, call->in.begin + len, buffer_len(&call->in) - len);
        buffer_truncate(&call->in, buffer_len(&call->in) - len);
    }
}

/* Reports it if so. */
static bool fails_at_tls(const struct survey *survey, struct survey_call *call, bool is_dialled)
{
    const struct slice received = {call->in.begin, buffer_len(&call->in)};
    const char *why = tls_watch_diagnose(survey->thread, call->conn, is_dialled, received);
    if (!why) return false;
    tls_watch_note(survey->thread, &call->address, is_dialled, why);
    /* Any message shows the peer that this is not TLS. */
    if (!is_dialled && !survey->thread->host.tls_in && !call->is_sending)
        send_message(call, LINK_REFUSAL, "", 0);
    return true;
}

static void complete(struct survey *survey, struct survey_call *call, struct survey_seed *seed,
                     const struct io_completion *completion)
{
    if (completion->op == IO_CLOSED) {
        buffer_free(&call->in);
        buffer_free(&call->out);
        *call = (struct survey_call){.began_us = call->began_us};
        return;
    }
    if (call->is_closing) return;
    if (completion->op == IO_SENT) call->is_sending = false;
    if (completion->op == IO_RECV && completion->result > 0)
        buffer_append(&call->in, completion->data, (size_t)completion->result);
    const bool has_ended = completion->result < 0 || (completion->op == IO_RECV && completion->result == 0);
    if (fails_at_tls(survey, call, seed != NULL) || has_ended || call->in.failed ||
        buffer_len(&call->in) > (seed ? BASIS_BYTES_MAX : HELLO_MAX)) {
        if (seed) seed->result = SURVEY_SILENT;
        hang_up(call);
    } else if (completion->op == IO_CONNECT) {
        ask(survey, call);
    } else {
        take_messages(survey, call, seed);
    }
}

bool survey_complete(struct survey *survey, const struct io_completion *completion)
{
    const uintptr_t user = (uintptr_t)completion->user;
    struct survey_call *call = completion->user;
    if (user - (uintptr_t)survey->seeds < sizeof survey->seeds)
        complete(survey, call, OWNER_OF(call, struct survey_seed, call), completion);
    else if (user - (uintptr_t)survey->callers < sizeof survey->callers)
        complete(survey, call, NULL, completion);
    else
        return false;
    return true;
}

void survey_accept(struct survey *survey, io_socket socket)
{
    const struct cluster_thread *t = survey->thread;
    struct survey_call *call = survey->callers;
    while (call < survey->callers + SURVEY_CALLERS_MAX - 1 && call->conn) call++;
    const io_socket secured = tls_slot_accept(t->host.tls_in, socket);
    if (!call->conn && secured != IO_SOCKET_NONE) {
        call->began_us = t->now_us;
        call->conn = io_attach(t->io, secured, call);
        if (call->conn) tls_watch_caller(call->conn, &call->address);
        if (call->conn) return;
    }
    io_discard(t->io, secured == IO_SOCKET_NONE ? socket : secured);
}

static void dial(const struct survey *survey, struct survey_seed *seed, const struct member_address *address)
{
    const struct cluster_thread *t = survey->thread;
    struct survey_call *call = &seed->call;
    int error = 0;
    call->began_us = t->now_us;
    call->address = *address;
    call->conn = tls_slot_connect(t->host.tls_out, t->io, address->host, address->port, call, &error);
    if (!call->conn) seed->result = SURVEY_SILENT;
}

void survey_step(struct survey *survey, bool asks)
{
    const struct adoption *adoption = survey->thread->shared->adoption;
    const int64_t now_us = survey->thread->now_us;
    for (unsigned i = 0; i < adoption->seed_count; i++) {
        struct survey_seed *seed = &survey->seeds[i];
        const struct survey_call *call = &seed->call;
        if (call->conn && !call->is_closing && now_us > call->began_us + TIMEOUT_US)
            end_question(seed, SURVEY_SILENT);
        if (asks && !seed->is_self && !call->conn && (!call->began_us || now_us >= call->began_us + ASK_US))
            dial(survey, seed, &adoption->seeds[i]);
    }
    for (struct survey_call *call = survey->callers; call < survey->callers + SURVEY_CALLERS_MAX; call++)
        if (call->conn && now_us > call->began_us + TIMEOUT_US) hang_up(call);
}

bool survey_close(struct survey *survey)
{
    bool is_open = false;
    for (struct survey_seed *seed = survey->seeds; seed < survey->seeds + MEMBERSHIP_SEEDS_MAX; seed++) {
        hang_up(&seed->call);
        is_open |= seed->call.conn != NULL;
    }
    for (struct survey_call *call = survey->callers; call < survey->callers + SURVEY_CALLERS_MAX; call++) {
        hang_up(call);
        is_open |= call->conn != NULL;
    }
    return is_open;
}
