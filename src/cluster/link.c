/* Links: connections with other nodes, and who may make them.
 *
 *   out                                in
 *   HELLO nonce ─────────────────────▶
 *         ◀──────────────── CHALLENGE  nonce, proof
 *   PROOF ───────────────────────────▶
 *         ◀────────────────── WELCOME  how many of your frames are here
 *   TABLE, FRAME FRAME … ────────────▶
 *         ◀────────────── CONFIRM, TABLE
 *
 * A proof is an HMAC-SHA256 by the secret over both nonces, both runs and the side that gives it, so it is
 * good for this connection and this direction only. Before it nobody gets memory for more than a greeting.
 *
 * Versions: a node speaks VERSION_OLDEST to VERSION, and says so first. Two that have one in common are
 * linked, and speak the newest of these. What makes a new one: docs/design.md.
 *
 * Compression is up to who sends, and only on out links: all that goes at once is cut into blocks. The next
 * one is made when the last has gone, so a large value takes neither a long turn nor its memory once more.
 *
 * A message whose checksum is wrong ends the link. What was on its way comes again on the next one: frames
 * from the last that was confirmed on, copies of partitions from their beginning. */
#include "cluster/internal.h"

#include <errno.h>
#include <stdlib.h>

#include "base/crc.h"
#include "base/span.h"
#include "io/hmac.h"

#define TAKEN          "your cluster-node-id is taken by a node that lives"
#define MYSELF         "this is myself"
#define VERSION        8
#define VERSION_OLDEST 7
#define VERSION_BIRTHS 8    /* the first with those of members */
#define FAR_US         5000 /* a round trip between two places */
#define GREETING_MAX   512
#define STRANGERS_MAX  64
#define CONNECT_US     15000000 /* the kernel would try for minutes, ever more rarely */
#define GREETING_US    5000000
#define SILENCE_US     5000000
#define TABLE_US       1000000
#define OUT_MAX        (1u << 20) /* of messages: pieces of copies wait above that */
#define ARRIVED_BYTES  (64u << 20)
#define FRAMES_AT_ONCE (IO_SEND_SLICES_MAX - 1)

struct greeting {
    uint16_t version, node;
    uint64_t run;
    uint8_t nonce[CLUSTER_NONCE];
    uint16_t oldest;    /* version; those that come may say more behind it */
    uint16_t databases; /* 0: not said */
} __attribute__((packed));

/* `failure` NULL: it went well. */
static void end_span(struct cluster_link *link, const char *failure)
{
    if (link->node) span_number(link->span, SLICE("weft.peer"), link->node);
    if (failure) span_fail(link->span, failure);
    span_end(link->span, link->cluster->now_us);
    link->span = NULL;
}

/* ---- life ---- */

static struct cluster_link *create(struct cluster *c, bool is_out)
{
    struct cluster_link *link = calloc(1, sizeof *link);
    if (!link) return NULL;
    link->cluster = c;
    link->is_out = is_out;
    link->began_us = link->heard_us = c->now_us;
    reply_init(&link->out, 2);
    io_entropy(c->io, link->nonce, sizeof link->nonce);
    return link;
}

static void enlist(struct cluster_link *link)
{
    struct cluster *c = link->cluster;
    link->next = c->links;
    c->links = link;
    c->strangers += !link->is_out;
}

struct cluster_link *link_connect(struct cluster *c, const char *host, uint16_t port,
                                  struct cluster_seed *seed)
{
    int error = 0;
    struct cluster_link *link = create(c, true);
    if (link)
        link->conn = c->host.tls_out ? io_tls_connect(c->io, c->host.tls_out, host, port, link, &error)
                                     : io_connect(c->io, host, port, link, &error);
    if (!link || !link->conn) {
        free(link);
        return NULL;
    }
    link->seed = seed;
    if (spans_are_on(c->host.spans))
        link->span = span_begin(c->host.spans, SPAN_CLIENT, SLICE("peer.connect"), c->now_us, 256);
    if (link->span)
        span_text(link->span, SLICE("server.address"),
                  span_keep(link->span, (struct slice){host, strlen(host)}, true));
    span_number(link->span, SLICE("server.port"), port);
    enlist(link);
    return link;
}

void link_accept(struct cluster *c, io_socket socket)
{
    struct cluster_link *link = c->strangers < STRANGERS_MAX ? create(c, false) : NULL;
    io_socket secured = link && c->host.tls_in ? io_tls_accept(c->host.tls_in, socket) : socket;
    if (secured != IO_SOCKET_NONE) socket = secured;
    if (link && secured != IO_SOCKET_NONE) link->conn = io_attach(c->io, socket, link);
    if (!link || !link->conn) {
        free(link);
        io_discard(c->io, socket);
        return;
    }
    link->state = LINK_GREETS;
    enlist(link);
}

void link_set_replica(struct cluster_link *link, uint16_t replica)
{
    struct cluster_peer *old = &link->cluster->peers[link->replica], *peer = &link->cluster->peers[replica];
    if (old->out == link) old->out = NULL;
    if (old->in == link) old->in = NULL;
    link->replica = replica;
    if (!replica) return;
    struct cluster_link **place = link->is_out ? &peer->out : &peer->in, *other = *place;
    *place = link;
    if (link->is_out)
        peer->has_told = false; /* it may want less than before, and would end this link at the gap */
    if (other && other != link) link_close(other);
}

void link_close(struct cluster_link *link)
{
    if (link->state == LINK_ENDS) return;
    if (!link->is_out && link->state != LINK_IS_OPEN) link->cluster->strangers--;
    copy_loses(link->cluster, link->replica);
    end_span(link, "the link is closed");
    link->state = LINK_ENDS;
    /* Pieces may be lost, and the newcomer may have asked again before that: it has to once more. */
    struct cluster_link *asks = link->cluster->peers[link->replica].in;
    if (link->gave_pieces && asks && link->cluster->members.of[link->replica].state == MEMBER_JOINS)
        link_close(asks);
    link_set_replica(link, 0);
    if (link->seed && link->seed->link == link) link->seed->link = NULL;
    io_close(link->conn);
}

static void destroy(struct cluster_link *link)
{
    struct cluster_link **at = &link->cluster->links;
    while (*at != link) at = &(*at)->next;
    *at = link->next;
    reply_free(&link->out);
    span_free(link->span);
    free(link->sending);
    free(link->outer.body);
    free(link->inner.body);
    squeeze_reader_free(&link->reader);
    squeeze_writer_free(&link->writer);
    free(link);
}

/* ---- messages ---- */

size_t message_begin(struct reply *out, enum message_kind kind)
{
    const struct message_head head = {.kind = (uint8_t)kind};
    size_t begun = reply_len(out);
    reply_raw(out, &head, sizeof head);
    return begun;
}

static uint32_t sum_head(const struct message_head *head)
{
    return crc32c(0, head, offsetof(struct message_head, head_sum));
}

static struct message_head head_of(uint8_t kind, const char *body, size_t len)
{
    struct message_head head = {.len = (uint32_t)len, .kind = kind, .body_sum = crc32c(0, body, len)};
    head.head_sum = sum_head(&head);
    return head;
}

void message_end(struct reply *out, size_t begun)
{
    struct message_head head;
    if (out->failed) return;
    const char *body = out->begin + begun + sizeof head;
    memcpy(&head, out->begin + begun, sizeof head);
    head = head_of(head.kind, body, reply_len(out) - begun - sizeof head);
    memcpy(out->begin + begun, &head, sizeof head);
}

size_t link_begin(struct cluster_link *link, enum message_kind kind)
{
    return message_begin(&link->out, kind);
}

void link_end(struct cluster_link *link, size_t begun)
{
    message_end(&link->out, begun); /* if it has failed, link_step() closes the link */
}

static void say(struct cluster_link *link, enum message_kind kind, const void *body, size_t len)
{
    size_t begun = link_begin(link, kind);
    reply_raw(&link->out, body, len);
    link_end(link, begun);
}

static void refuse(struct cluster_link *link, const char *why)
{
    say(link, MESSAGE_REFUSAL, why, strlen(why));
    link_step(link);
    link_close(link); /* what is under way gets its try */
}

/* ---- proofs ---- */

static void prove(const struct cluster_link *link, bool by_out, uint8_t proof[HMAC_BYTES])
{
    const struct cluster *c = link->cluster;
    bool is_out = link->is_out;
    struct {
        uint8_t nonces[2][CLUSTER_NONCE];
        uint64_t runs[2];
        uint8_t by_out;
    } __attribute__((packed)) text = {.by_out = by_out};
    memcpy(text.nonces[!is_out], link->nonce, CLUSTER_NONCE);
    memcpy(text.nonces[is_out], link->their_nonce, CLUSTER_NONCE);
    text.runs[!is_out] = c->run;
    text.runs[is_out] = link->run;
    hmac_make(c->secret.ptr, c->secret.len, &text, sizeof text, proof);
}

static bool is_proved(struct cluster_link *link, const uint8_t *given)
{
    uint8_t proof[HMAC_BYTES];
    prove(link, !link->is_out, proof);
    return hmac_equal(proof, given);
}

/* ---- greetings ---- */

static void greet(struct cluster_link *link, enum message_kind kind)
{
    const struct cluster *c = link->cluster;
    struct greeting greeting = {.version = VERSION,
                                .node = (uint16_t)c->node,
                                .run = c->run,
                                .oldest = VERSION_OLDEST,
                                .databases = c->databases};
    uint8_t proof[HMAC_BYTES];
    memcpy(greeting.nonce, link->nonce, sizeof greeting.nonce);
    size_t begun = link_begin(link, kind);
    reply_raw(&link->out, &greeting, sizeof greeting);
    if (kind == MESSAGE_CHALLENGE) {
        prove(link, false, proof);
        reply_raw(&link->out, proof, sizeof proof);
    }
    link_end(link, begun);
}

/* False: there is no version that both speak, or it is no greeting. */
static bool take_greeting(struct cluster_link *link, const uint8_t *body, size_t len)
{
    struct greeting greeting = {0};
    if (len < offsetof(struct greeting, databases)) return false;
    memcpy(&greeting, body, len < sizeof greeting ? len : sizeof greeting);
    link->databases = greeting.databases;
    link->run = greeting.run;
    link->node = greeting.node;
    link->version = greeting.version < VERSION ? greeting.version : VERSION;
    link->proved_us = link->cluster->now_us;
    memcpy(link->their_nonce, greeting.nonce, sizeof greeting.nonce);
    return greeting.version >= VERSION_OLDEST && greeting.oldest <= VERSION && greeting.node > 0 &&
           greeting.node < MEMBER_NODES;
}

bool link_has_births(const struct cluster_link *link)
{
    return link->version >= VERSION_BIRTHS;
}

/* Another process with the same number has made it. */
static bool is_rival(const struct cluster_link *other, const struct cluster_link *link)
{
    return !other->is_out && link_works(other) && other->node == link->node && other->run != link->run;
}

/* Who was given up has to yield. */
static bool is_taken(const struct cluster_link *link)
{
    const struct cluster *c = link->cluster;
    for (const struct cluster_link *other = c->links; other; other = other->next)
        if (is_rival(other, link) && !member_is_out(&c->members, other->replica)) return true;
    return false;
}

static void take_hello(struct cluster_link *link, const uint8_t *body, size_t len)
{
    struct cluster *c = link->cluster;
    if (!take_greeting(link, body, len)) {
        refuse(link, "it runs a version too far from this one's. Upgrade by one release at a time");
    } else if (link->run == c->run) {
        refuse(link, MYSELF);
    } else {
        greet(link, MESSAGE_CHALLENGE);
        link->state = LINK_PROVES;
    }
}

static void complain_of_secret(const struct cluster_link *link)
{
    char address[IO_ADDRESS_MAX];
    io_peer_address(link->conn, address);
    *strrchr(address, ':') = 0; /* its port may be another one each time */
    cluster_complain(
        link->cluster,
        "Node %u at %s has another cluster-secret, and is not linked. Start all nodes with the same one",
        link->node, address);
}

/* The address of a member that has ended may be somebody else's by now. That is no trouble, and no link: it
 * would take the place of the one that this node has with him. */
static void take_challenge(struct cluster_link *link, const uint8_t *body, size_t len)
{
    uint8_t proof[HMAC_BYTES];
    size_t said = len < HMAC_BYTES ? 0 : len - HMAC_BYTES;
    bool has_secret = take_greeting(link, body, said) && is_proved(link, body + said);
    bool is_meant = !link->replica || link->node == member_node(link->replica);
    if (!has_secret || !is_meant) {
        if (is_meant && !member_is_out(&link->cluster->members, link->replica)) complain_of_secret(link);
        link_close(link);
        return;
    }
    prove(link, true, proof);
    say(link, MESSAGE_PROOF, proof, sizeof proof);
    link->state = LINK_PROVES;
}

static void tell_table(struct cluster_link *link)
{
    const struct cluster *c = link->cluster;
    const struct table_head head = {.cluster = atomic_load(&c->id),
                                    .newest_ms = seek_newest_ms(c),
                                    .replica = atomic_load(&c->replica),
                                    .candidate = (uint16_t)c->candidate};
    clock_tell(link);
    size_t begun = link_begin(link, MESSAGE_TABLE);
    reply_raw(&link->out, &head, sizeof head);
    members_write(&c->members, link_has_births(link), &link->out);
    link_end(link, begun);
    link->told_table = c->members.changes;
    link->told_us = c->now_us;
}

/* The other end is known, and both tell each other who there is. */
static void open_link(struct cluster_link *link)
{
    link->state = LINK_IS_OPEN;
    end_span(link, NULL);
    tell_table(link);
}

/* NULL: it is welcome. Only who has the secret learns who there is, and is complained of. */
static const char *objection(const struct cluster_link *link)
{
    struct cluster *c = link->cluster;
    if (link->node == c->node) {
        cluster_complain(
            c, "Another node has cluster-node-id %u, too, and is not linked. Give it one of its own",
            c->node);
        return "your cluster-node-id is taken";
    }
    if (link->databases && link->databases != c->databases) return "it has another number of databases";
    return is_taken(link) ? TAKEN : NULL;
}

static void take_proof(struct cluster_link *link, const uint8_t *body, size_t len)
{
    bool has_secret = len == HMAC_BYTES && is_proved(link, body);
    const char *why = has_secret ? objection(link) : "another cluster-secret";
    if (!has_secret) complain_of_secret(link);
    if (why) {
        refuse(link, why);
        return;
    }
    for (struct cluster_link *other = link->cluster->links; other; other = other->next)
        if (is_rival(other, link)) link_close(other);
    link->cluster->strangers--;
    say(link, MESSAGE_WELCOME, NULL, 0);
    open_link(link);
}

static void take_refusal(struct cluster_link *link, uint8_t *body, size_t len)
{
    struct cluster *c = link->cluster;
    for (size_t i = 0; i < len; i++) /* anybody may have said it, and INFO shows it */
        if (body[i] < ' ' || body[i] > '~') body[i] = '?';
    if (len == strlen(TAKEN) && !memcmp(body, TAKEN, len)) c->taken_us = c->now_us;
    bool is_self = link->run == 0 && len == strlen(MYSELF) && !memcmp(body, MYSELF, len);
    if (is_self && link->seed)
        link->seed->is_self = true;
    else if (!is_self || !link->replica) /* else it has the address that a member had */
        cluster_complain(c, "A node refuses to be linked: %.*s", (int)(len < 200 ? len : 200), body);
    end_span(link, link->seed && link->seed->is_self ? NULL : "it is refused");
    link_close(link);
}

/* ---- what comes ---- */

static void take_confirm(struct cluster_link *link, const uint8_t *body, size_t len)
{
    struct cluster *c = link->cluster;
    struct cluster_peer *peer = &c->peers[link->replica];
    uint64_t number;
    if (len != sizeof number || !link->replica) return;
    memcpy(&number, body, sizeof number);
    if (number < c->born_number) number = c->born_number;
    if (number == FROM_NOW_ON) {
        number = c->number;
        link->told_mark = 0; /* it waits for the first sign */
        c->cut_us = 0;
    } else if (number + 1 < c->ring_first) { /* what it lacks is not kept any more */
        member_advance(&c->members, link->replica, MEMBER_LOST);
    }
    /* It may be less than before: a newcomer has wanted only what follows, and then taken another's word. */
    if (number < peer->confirmed) link->sent = number;
    if (number <= c->number) peer->confirmed = number;
    peer->has_told = true;
    if (link->span && number >= link->traced_frame) end_span(link, NULL);
}

/* Before a proof nothing but greetings counts. */
static void take_message(struct cluster_link *link, enum message_kind kind, uint8_t *body, size_t len)
{
    bool is_open = link->state == LINK_IS_OPEN, good = true;
    if (kind == MESSAGE_HELLO && link->state == LINK_GREETS && !link->is_out)
        take_hello(link, body, len);
    else if (kind == MESSAGE_CHALLENGE && link->state == LINK_GREETS && link->is_out)
        take_challenge(link, body, len);
    else if (kind == MESSAGE_PROOF && link->state == LINK_PROVES && !link->is_out)
        take_proof(link, body, len);
    else if (kind == MESSAGE_WELCOME && link->state == LINK_PROVES && link->is_out)
        open_link(link);
    else if (kind == MESSAGE_REFUSAL && link->is_out)
        take_refusal(link, body, len);
    else if (!is_open)
        good = false;
    else if (kind == MESSAGE_TABLE)
        good = cluster_take_table(link, body, len);
    else if (kind == MESSAGE_CLOCK)
        good = clock_take(link, body, len);
    else if (kind == MESSAGE_CONFIRM && link->is_out)
        take_confirm(link, body, len);
    else if (!link->replica || link->is_out)
        good = false;
    else if (kind == MESSAGE_MARK)
        good = link->listener != atomic_load(&link->cluster->replica) ||
               cluster_take_mark(link->cluster, link->replica, body, len);
    else if (kind == MESSAGE_COPY)
        copy_take_want(link, body, len);
    else if (kind == MESSAGE_PIECE)
        copy_take_piece(link, body, len);
    else if (kind == MESSAGE_CHECK)
        copy_take_check(link, body, len);
    else if (kind == MESSAGE_END)
        copy_take_end(link, body, len);
    else if (kind == MESSAGE_HAS)
        close_take_has(link, body, len);
    else if (kind == MESSAGE_FOLLOWS && len == sizeof link->listener)
        memcpy(&link->listener, body, len);
    else
        good = false;
    free(body);
    if (good) return;
    cluster_complain(link->cluster,
                     "Node %u says what it may not; its link is closed. Does it run another version?",
                     link->node);
    link_close(link);
}

/* Frames keep the memory that they came in. */
static bool takes_over(struct cluster_link *link, enum message_kind kind, uint8_t *body, size_t len)
{
    struct cluster *c = link->cluster;
    uint16_t replica = link->replica;
    size_t at = 0;
    if (link->state != LINK_IS_OPEN || link->is_out || !replica) return false;
    if (kind == MESSAGE_RELAY && len > sizeof replica) {
        memcpy(&replica, body, sizeof replica);
        at = sizeof replica;
        if (replica >= MEMBER_REPLICAS || !c->peers[replica].has_begun) { /* the copy will have it */
            free(body);
            return true;
        }
    } else if (kind != MESSAGE_FRAME) {
        return false;
    } else if (!member_lives(&c->members, replica) || /* the others have gone on without it */
               (link->listener != atomic_load(&c->replica) && !MUTANT(frames_of_old_life))) {
        free(body);
        return true;
    }
    if (!cluster_take_frame(c, replica, body, at, len)) link_close(link);
    return true;
}

static size_t message_max(const struct cluster_link *link)
{
    return link->state == LINK_IS_OPEN ? UINT32_MAX : GREETING_MAX;
}

static void close_damaged(struct cluster_link *link)
{
    if (link->state == LINK_IS_OPEN)
        cluster_complain(
            link->cluster,
            "What node %u has sent was damaged on its way, and is sent again. If this goes on, look at "
            "the network between both",
            link->node);
    link_close(link);
}

/* Takes up to `len` bytes of the message that is arriving; returns how many. */
static size_t gather(struct cluster_link *link, struct message_part *in, const uint8_t *data, size_t len)
{
    struct message_head *head = &in->head;
    if (in->have < sizeof *head) {
        size_t part = sizeof *head - in->have < len ? sizeof *head - in->have : len;
        memcpy((uint8_t *)head + in->have, data, part);
        in->have += part;
        if (in->have < sizeof *head) return part;
        if (head->head_sum != sum_head(head)) {
            close_damaged(link);
            return part;
        }
        in->body = head->len <= message_max(link) ? malloc((size_t)head->len + 1) : NULL;
        if (!in->body) link_close(link);
        return part;
    }
    size_t left = head->len + sizeof *head - in->have, part = left < len ? left : len;
    memcpy(in->body + in->have - sizeof *head, data, part);
    in->have += part;
    return part;
}

/* The body of the next message, which is the caller's now; `data` gets shorter. NULL: it is not all here. */
static uint8_t *next_message(struct cluster_link *link, struct message_part *in, struct slice *data)
{
    while (link->state != LINK_ENDS && in->have != in->head.len + sizeof in->head) {
        if (!data->len) return NULL;
        size_t taken = gather(link, in, (const uint8_t *)data->ptr, data->len);
        *data = (struct slice){data->ptr + taken, data->len - taken};
    }
    if (link->state == LINK_ENDS) return NULL;
    uint8_t *body = in->body;
    if (crc32c(0, body, in->head.len) != in->head.body_sum) {
        close_damaged(link);
        return NULL;
    }
    in->body = NULL;
    in->have = 0;
    return body;
}

static void take(struct cluster_link *link, const struct message_head *head, uint8_t *body)
{
    if (!takes_over(link, head->kind, body, head->len)) take_message(link, head->kind, body, head->len);
}

static void take_block(struct cluster_link *link, uint8_t *block, size_t len)
{
    struct slice plain = {0};
    if (!squeeze_read(&link->reader, (struct slice){(const char *)block, len}, &plain)) close_damaged(link);
    free(block);
    for (uint8_t *body; (body = next_message(link, &link->inner, &plain));)
        take(link, &link->inner.head, body);
}

static void receive(struct cluster_link *link, struct slice data)
{
    const struct message_head *head = &link->outer.head;
    link->heard_us = link->cluster->now_us;
    for (uint8_t *body; (body = next_message(link, &link->outer, &data));) {
        if (head->kind == MESSAGE_BLOCK && link->state == LINK_IS_OPEN)
            take_block(link, body, head->len);
        else
            take(link, head, body);
    }
}

/* ---- what goes ---- */

static bool takes_frames(const struct cluster_link *link)
{
    const struct cluster *c = link->cluster;
    const struct cluster_peer *peer = &c->peers[link->replica];
    return link->state == LINK_IS_OPEN && link->is_out && link->replica && peer->out == link &&
           peer->has_told && member_lives(&c->members, link->replica);
}

static void trace_frames(struct cluster_link *link, const struct io_slice *frames, int count)
{
    int64_t bytes = 0;
    for (int i = 0; i < count; i++) bytes += (int64_t)frames[i].len;
    link->span =
        span_begin(link->cluster->host.spans, SPAN_CLIENT, SLICE("peer.frames"), link->cluster->now_us, 0);
    link->traced_frame = link->sent;
    span_number(link->span, SLICE("weft.frames"), count);
    span_number(link->span, SLICE("weft.bytes"), bytes);
}

/* Frames behind the last one that was sent, as many as fit. */
static int add_frames(struct cluster_link *link, struct io_slice *slices)
{
    struct cluster *c = link->cluster;
    struct cluster_peer *peer = &c->peers[link->replica];
    if (link->sent < peer->confirmed) link->sent = peer->confirmed;
    int count = 0;
    for (struct cluster_kept *kept = cluster_kept_after(c, link->sent); kept && count < FRAMES_AT_ONCE;
         kept = cluster_kept_after(c, link->sent)) {
        if (!count) link->sending_from = kept->number;
        slices[count++] = (struct io_slice){kept->message, kept->len};
        link->sent = kept->number;
    }
    if (count && !link->span && spans_sample(c->host.spans)) trace_frames(link, slices, count);
    return count;
}

bool link_compresses(const struct cluster_link *link)
{
    enum config_compression wanted = link->cluster->compression;
    return link_works(link) && link->is_out &&
           (wanted == CONFIG_COMPRESSION_AUTO ? link->trip_us >= FAR_US : wanted == CONFIG_COMPRESSION_YES);
}

static void send_block(struct cluster_link *link)
{
    struct slice block;
    if (!squeeze_write(&link->writer, link->rest, link->rest_count, &block)) {
        link_close(link);
        return;
    }
    if (!link->rest[link->rest_count - 1].len) link->rest_count = 0;
    link->block_head = head_of(MESSAGE_BLOCK, block.ptr, block.len);
    const struct io_slice slices[] = {{&link->block_head, sizeof link->block_head}, {block.ptr, block.len}};
    io_send(link->conn, slices, ARRAY_LEN(slices));
}

static void send_more(struct cluster_link *link)
{
    struct io_slice slices[IO_SEND_SLICES_MAX];
    size_t len = 0, capacity;
    int count = 0;
    if (link->is_sending || link->state == LINK_CONNECTS) return;
    bool has_listener = takes_frames(link);
    if (has_listener && link->listener != link->replica) {
        link->listener = link->replica;
        link->sent = 0; /* what went to its last life was dropped there */
        say(link, MESSAGE_FOLLOWS, &link->listener, sizeof link->listener);
    }
    if (reply_len(&link->out)) {
        link->sending = reply_detach(&link->out, &len, &capacity);
        slices[count++] = (struct io_slice){link->sending, len};
    }
    if (has_listener) count += add_frames(link, slices + count);
    if (!count) return;
    link->is_sending = true;
    if (!link_compresses(link)) {
        io_send(link->conn, slices, count);
        return;
    }
    for (int i = 0; i < count; i++) link->rest[i] = (struct slice){slices[i].ptr, slices[i].len};
    link->rest_count = count;
    send_block(link);
}

/* When all frames before it have gone. */
static void tell_mark(struct cluster_link *link)
{
    struct cluster *c = link->cluster;
    struct log_chunks none = {0};
    const struct cluster_peer *peer = &c->peers[link->replica];
    if (!takes_frames(link) || link->listener != link->replica) return;
    if (cluster_kept_after(c, stamp_later(link->sent, peer->confirmed))) return;
    struct frame_head mark = c->mark;
    mark.number = c->number;
    size_t begun = link_begin(link, MESSAGE_MARK);
    if (!frame_write(&link->out, &mark, &none, &c->sorter)) return;
    link_end(link, begun);
    link->told_mark = c->marks;
}

/* Once, and behind the table in which it stands who says so: where the other's frames go on. */
static void tell_taken(struct cluster_link *link)
{
    const struct cluster_peer *peer = &link->cluster->peers[link->replica];
    uint64_t number = peer->has_begun ? peer->applied : FROM_NOW_ON;
    if (!link->replica || !peer->is_counted) return;
    say(link, MESSAGE_CONFIRM, &number, sizeof number);
    link->has_told_taken = true;
}

static void add_pieces(struct cluster_link *link)
{
    struct cluster *c = link->cluster;
    for (struct cluster_piece **at = &c->pieces, *piece; (piece = *at);) {
        if (piece->replica != link->replica) {
            at = &piece->next;
            continue;
        }
        if (reply_len(&link->out) > OUT_MAX) return;
        uint8_t flags = (uint8_t)(piece->is_first | piece->is_index << 1 | piece->lacks_keys << 2);
        if (piece->check) flags = piece->check;
        size_t begun = link_begin(link, piece->check ? MESSAGE_CHECK : MESSAGE_PIECE);
        if (!piece->check) reply_raw(&link->out, &piece->ticket, sizeof piece->ticket);
        reply_raw(&link->out, &piece->partition, sizeof piece->partition);
        reply_raw(&link->out, &flags, sizeof flags);
        reply_raw(&link->out, piece->bytes, piece->len);
        link_end(link, begun);
        link->gave_pieces = true;
        *at = piece->next;
        cluster_free_piece(c, piece);
    }
}

/* Others have to take in first what has arrived already. */
static void steer_input(struct cluster_link *link)
{
    const struct cluster *c = link->cluster;
    uint64_t bytes = c->arrived_bytes - c->held_bytes + (uint64_t)atomic_load(&c->piece_bytes);
    bool waits = c->peers[link->replica].held && c->held_bytes > ARRIVED_BYTES; /* others bring its causes */
    bool pauses = !link->is_out && (bytes > ARRIVED_BYTES || waits);
    if (pauses == link->is_paused) return;
    link->is_paused = pauses;
    (pauses ? io_recv_pause : io_recv_resume)(link->conn);
}

/* `error`: an errno, or 0. */
static void connect_ends(struct cluster_link *link, int error)
{
    if (error) end_span(link, strerror(error));
    struct cluster *c = link->cluster;
    if (link->seed) seek_try_ends(c, link->seed, error);
    if (error) {
        if (link->is_meeting) seek_meeting_fails(c, error);
        link_close(link);
        return;
    }
    link->state = LINK_GREETS;
    link->began_us = link->heard_us = c->now_us;
    greet(link, MESSAGE_HELLO);
}

void link_step(struct cluster_link *link)
{
    struct cluster *c = link->cluster;
    if (link->state == LINK_CONNECTS && c->now_us > link->began_us + CONNECT_US)
        connect_ends(link, ETIMEDOUT);
    if (link->state == LINK_ENDS || link->state == LINK_CONNECTS) return;
    bool is_open = link->state == LINK_IS_OPEN;
    if (link->out.failed || (!is_open && c->now_us > link->began_us + GREETING_US) ||
        (is_open && !link->is_paused && c->now_us > link->heard_us + SILENCE_US)) {
        link_close(link);
        return;
    }
    if (is_open) {
        if (link->told_table != c->members.changes || c->now_us >= link->told_us + TABLE_US) tell_table(link);
        if (!link->is_out && !link->has_told_taken) tell_taken(link);
        if (link->is_out && link->replica && c->pieces) add_pieces(link);
        if (link->told_mark != c->marks) tell_mark(link);
        steer_input(link);
    }
    send_more(link);
}

/* ---- completions ---- */

void link_complete(struct cluster *c, const struct io_completion *completion)
{
    struct cluster_link *link = completion->user;
    switch ((enum io_op)completion->op) {
    case IO_CONNECT:
        if (link->state != LINK_ENDS) connect_ends(link, -completion->result);
        return;
    case IO_RECV:
        if (link->state == LINK_ENDS) return;
        if (completion->result <= 0)
            link_close(link);
        else
            receive(link, (struct slice){(const char *)completion->data, (size_t)completion->result});
        return;
    case IO_SENT:
        if (link->rest_count && link_works(link) && completion->result >= 0) {
            send_block(link);
            return;
        }
        free(link->sending);
        link->sending = NULL;
        link->is_sending = false;
        link->sending_from = 0;
        if (completion->result < 0) link_close(link);
        return;
    case IO_CLOSED: destroy(link); return;
    case IO_SECURED: return;
    default: CHECK(!"a completion that links ask for");
    }
}
