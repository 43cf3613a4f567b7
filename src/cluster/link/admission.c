/* See admission.h. */
#include "cluster/internal.h"

#define STAMP_ORIGIN_BITS 20
#define SILENCE_US        2000000 /* two heartbeats */
#define INPUT_MAX         (1U << 20)

enum admission_message {
    ADMISSION_OF_0_5,   /* ignored */
    ADMISSION_QUESTION, /* to the linked process; it and the answer name the new one */
    ADMISSION_ANSWER,
    ADMISSION_REFUSAL, /* to the new process; it names the linked one */
};

struct admission_state {
    uint64_t stamp;
    bool is_stray, shares_settings;
};

static void send_message(struct cluster_link *link, enum admission_message kind, uint64_t stamp,
                         uint64_t origin)
{
    const size_t begun = link_message_begin(&link->out, LINK_ADMISSION);
    write_byte(&link->out, kind);
    write_word(&link->out, stamp);
    write_word(&link->out, origin);
    link_message_end(&link->out, begun);
}

static void become_stray(struct cluster_thread *t)
{
    t->admission->is_stray = true;
    for (struct cluster_link *link = t->links; link; link = link->next) link_fail(link, CAUSE_NETWORK);
}

bool admission_is_stray(const struct cluster_thread *t)
{
    return t->admission->is_stray || t->status->refusal;
}

/* ---- duplicate IDs ---- */

/* Without these features all goes by origins, so two processes with one ID can both replicate. */
static bool needs_unique_ids(const struct cluster_thread *t)
{
    return t->admission->shares_settings || t->spread.is_partial || atomic_load(&t->shared->home.is_used);
}

static void report_duplicate(struct cluster_thread *t)
{
    t->duplicate_id_us = t->now_us;
    cluster_complain(t, "Node %u: %s", t->shared->node, membership_cause_text(CAUSE_DUPLICATE_ID));
}

/* The link to another process with this peer's ID. Of several, the one heard last. */
static struct cluster_link *find_incumbent(const struct cluster_link *link)
{
    struct cluster_link *found = NULL;
    for (struct cluster_link *other = link->thread->links; other; other = other->next) {
        if (other->state != LINK_OPEN || other->theirs.node != link->theirs.node) continue;
        if (other->theirs.origin == link->theirs.origin) return NULL; /* it has been admitted */
        if (!found || other->received_us > found->received_us) found = other;
    }
    return found;
}

/* False: the link waits for the answer. */
static bool ask_incumbent(struct cluster_link *link)
{
    struct cluster_link *incumbent = find_incumbent(link);
    if (!incumbent) return true;
    send_message(incumbent, ADMISSION_QUESTION, link->theirs.stamp, link->theirs.origin);
    link->admission.asked_link = incumbent->id;
    link->admission.waits_until_us = incumbent->received_us + SILENCE_US;
    link->state = LINK_VETTING;
    return false;
}

static void refuse_duplicate(const struct cluster_link *incumbent, uint64_t origin)
{
    struct cluster_thread *t = incumbent->thread;
    for (struct cluster_link *link = t->links; link; link = link->next) {
        if (link->theirs.origin != origin || (link->state != LINK_VETTING && link->state != LINK_OPEN))
            continue;
        cluster_notify(
            t, link->theirs.node, CONFIG_LOG_WARNING,
            "A second process with cluster-node-id %u, at %.64s, is not linked: the first still runs",
            link->theirs.node, link->address.host);
        link->admission.is_refused = true;
        if (link->state == LINK_VETTING) /* the peer hangs up */
            send_message(link, ADMISSION_REFUSAL, incumbent->theirs.stamp, incumbent->theirs.origin);
        else
            link_fail(link, CAUSE_DUPLICATE_LINK);
    }
}

void admission_keep_input(struct cluster_link *link, struct slice data)
{
    struct buffer *input = &link->admission.input;
    CHECK(link->state == LINK_VETTING);
    buffer_append(input, data.ptr, data.len);
    if (input->failed || buffer_len(input) > INPUT_MAX) link_fail(link, CAUSE_NETWORK);
}

static void open_vetted_links(struct cluster_thread *t)
{
    for (struct cluster_link *link = t->links; link; link = link->next) {
        struct admission_link *own = &link->admission;
        if (link->state != LINK_VETTING || link->has_failed || own->is_refused) continue;
        if (link_find(t, own->asked_link) && t->now_us < own->waits_until_us) continue;
        struct buffer input = own->input;
        own->input = (struct buffer){0};
        link_introduce(link);
        if (link->state == LINK_OPEN && buffer_len(&input)) link_read_input(link, buffer_contents(&input));
        buffer_free(&input);
    }
}

/* ---- the handshake ---- */

void admission_greet(struct cluster_link *link)
{
    link->own.stamp = link->thread->admission->stamp;
}

/* The membership closes a link to this process itself, or to whoever has inherited a member's address. */
static bool is_misdialled(const struct cluster_link *link)
{
    const struct link_greeting *own = &link->own;
    const struct link_greeting *theirs = &link->theirs;
    return theirs->origin == own->origin || (own->wanted && own->wanted != theirs->node) ||
           (theirs->wanted && theirs->wanted != own->node);
}

bool admission_check_id(struct cluster_link *link)
{
    struct cluster_thread *t = link->thread;
    if (is_misdialled(link) || !needs_unique_ids(t) || link->tunnel.id) return true;
    if (link->theirs.node != link->own.node) return ask_incumbent(link);
    report_duplicate(t);
    if (t->status->state != MEMBERSHIP_SERVING && link->theirs.stamp < t->admission->stamp) become_stray(t);
    link_fail(link, CAUSE_NETWORK);
    return false;
}

/* ---- the protocol ---- */

static void take_message(struct cluster_link *link, struct reader *reader)
{
    struct cluster_thread *t = link->thread;
    const unsigned kind = read_byte(reader);
    const uint64_t stamp = read_word(reader);
    const uint64_t origin = read_word(reader);
    reader_require(reader, kind <= ADMISSION_REFUSAL);
    if (reader->failed || t->stop_us) return; /* a process that stops leaves its ID to the next */
    switch ((enum admission_message)kind) {
    case ADMISSION_OF_0_5: break;
    case ADMISSION_QUESTION:
        /* An older one may be this node's last process, whose handshake was delayed. */
        if (stamp > t->admission->stamp) report_duplicate(t);
        send_message(link, ADMISSION_ANSWER, stamp, origin);
        break;
    case ADMISSION_ANSWER: refuse_duplicate(link, origin); break;
    case ADMISSION_REFUSAL:
        report_duplicate(t);
        link_fail(link, CAUSE_DUPLICATE_ID);
        if (stamp < t->admission->stamp) become_stray(t);
        break;
    }
}

static void tick(struct cluster_thread *t)
{
    open_vetted_links(t);
    if (t->status->refusal) cluster_complain(t, "%s", t->status->refusal);
    if (!t->admission->is_stray) return;
    t->duplicate_id_us = t->now_us;
    cluster_complain(t, "This node is refused: a running member has its cluster-node-id. Restart it with "
                        "another ID, or after that member has stopped");
}

static bool start(struct cluster_thread *t, const struct config *config)
{
    const uint64_t now_ms = (uint64_t)io_realtime_us(t->io) / 1000;
    t->admission->stamp = now_ms << STAMP_ORIGIN_BITS | cluster_origin(t->shared) % (1U << STAMP_ORIGIN_BITS);
    t->admission->shares_settings = config->cluster_shared_settings;
    return true;
}

static void free_input(struct cluster_link *link)
{
    buffer_free(&link->admission.input);
}

const struct cluster_protocol admission_protocol = {PROTOCOL_STATE(admission),
                                                    .messages = {{LINK_ADMISSION, .read = take_message}},
                                                    .start = start, .tick = tick, .link_closed = free_input};
