/* See admission.h. */
#include "cluster/internal.h"

#include "cluster/adopt/adoption.h"
#include "persist/archive/word_file.h"
#include "persist/wal/folder.h"

#define IMPORTER_FILE     "importer"
#define STAMP_ORIGIN_BITS 20
#define SILENCE_US        2000000 /* two heartbeats */
#define INPUT_MAX         (1U << 20)

enum admission_message {
    ADMISSION_IMPORTER,
    ADMISSION_QUESTION, /* to the linked process; it and the answer name the new one */
    ADMISSION_ANSWER,
    ADMISSION_REFUSAL, /* to the new process; it names the linked one */
};

enum stray { STRAY_NONE, STRAY_OLD_DISK, STRAY_DUPLICATE };

struct admission_state {
    uint64_t stamp;
    uint64_t importer; /* 0: none */
    enum stray stray;
    bool shares_settings;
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

static void become_stray(struct cluster_thread *t, enum stray stray)
{
    t->admission->stray = stray;
    for (struct cluster_link *link = t->links; link; link = link->next) link_fail(link, CAUSE_NETWORK);
}

bool admission_is_stray(const struct cluster_thread *t)
{
    return t->admission->stray != STRAY_NONE || t->status->refusal;
}

/* ---- old disks ---- */

static void note_importer(struct cluster_thread *t, uint64_t stamp)
{
    if (stamp <= t->admission->importer) return;
    t->admission->importer = stamp;
    t->has_unsaved_table = true;
}

void admission_load(struct cluster_thread *t)
{
    char directory[LOG_PATH_MAX];
    uint64_t stamp = 0;
    const int error =
        cluster_find_directory(t, directory) ? word_file_load(t->io, directory, IMPORTER_FILE, &stamp) : 0;
    if (error)
        cluster_say(t, CONFIG_LOG_WARNING, "Cannot read %.300s/" IMPORTER_FILE ": %s. Peers will supply it",
                    directory, strerror(-error));
    note_importer(t, stamp);
    if (atomic_load(&t->shared->adoption->data) == ADOPTION_PLAIN) note_importer(t, t->admission->stamp);
}

uint64_t admission_importer(const struct cluster_thread *t)
{
    return t->admission->importer;
}

int admission_store(struct io *io, const char *directory, uint64_t importer)
{
    return importer ? word_file_store(io, directory, IMPORTER_FILE, importer) : 0;
}

static void tell_importer(struct cluster_link *link)
{
    const uint64_t importer = link->thread->admission->importer;
    if (LIKELY(link->admission.told_importer == importer)) return;
    link->admission.told_importer = importer;
    send_message(link, ADMISSION_IMPORTER, importer, 0);
}

/* A process that both tables name was not replaced: it has met both nodes, as when a new cluster forms from
 * parts that have each served alone. */
static int count_replaced(const struct link_greeting *node, const struct link_greeting *peer)
{
    const uint64_t common = node->admission.members & peer->admission.members;
    int count = 0;
    for (unsigned id = 0; id < ORIGIN_NODES; id++)
        count += common & node_id_bit(id) && id != origin_node(node->origin) &&
                 (node->admission.processes[id] != peer->admission.processes[id] ||
                  MUTANT(forming_cluster_refuses_node));
    return count;
}

/* A minority that imports a file while it is cut off merges with its cluster instead. So does a majority
 * that has only lost its disks, as the old one may then have the only data. */
static bool is_old_disk(const struct link_greeting *node, const struct link_greeting *peer)
{
    if (MUTANT(old_disk_is_admitted)) return false;
    const struct admission_greeting *old = &node->admission;
    const struct admission_greeting *restored = &peer->admission;
    return old->cluster_id && old->cluster_id < restored->cluster_id && old->importer < restored->importer &&
           2 * count_replaced(node, peer) > __builtin_popcountll(old->members);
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
    send_message(incumbent, ADMISSION_QUESTION, link->theirs.admission.stamp, link->theirs.origin);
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
            send_message(link, ADMISSION_REFUSAL, incumbent->theirs.admission.stamp,
                         incumbent->theirs.origin);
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
    const struct cluster_thread *t = link->thread;
    const struct member_table *table = &t->status->table;
    link->own.admission = (struct admission_greeting){.stamp = t->admission->stamp,
                                                      .importer = t->admission->importer,
                                                      .cluster_id = table->cluster_id,
                                                      .members = t->status->nodes};
    for (unsigned id = 0; id < ORIGIN_NODES; id++)
        link->own.admission.processes[id] = (uint16_t)(table->entries[id].origin / ORIGIN_NODES);
}

/* The membership closes a link to this process itself, or to whoever has inherited a member's address. */
static bool is_misdialled(const struct cluster_link *link)
{
    const struct link_greeting *own = &link->own;
    const struct link_greeting *theirs = &link->theirs;
    return theirs->origin == own->origin || (own->wanted && own->wanted != theirs->node) ||
           (theirs->wanted && theirs->wanted != own->node);
}

bool admission_check_disks(struct cluster_link *link)
{
    if (is_misdialled(link)) return true;
    if (is_old_disk(&link->own, &link->theirs)) {
        become_stray(link->thread, STRAY_OLD_DISK);
        return false;
    }
    if (!is_old_disk(&link->theirs, &link->own)) return true;
    cluster_complain(link->thread,
                     "Node %u is not linked: its data is from before this cluster was restored from a file. "
                     "Stop that node and empty its data directory",
                     link->theirs.node);
    link_fail(link, CAUSE_NETWORK);
    return false;
}

bool admission_check_id(struct cluster_link *link)
{
    struct cluster_thread *t = link->thread;
    if (is_misdialled(link) || !needs_unique_ids(t) || link->tunnel.id) return true;
    if (link->theirs.node != link->own.node) return ask_incumbent(link);
    report_duplicate(t);
    if (t->status->state != MEMBERSHIP_SERVING && link->theirs.admission.stamp < t->admission->stamp)
        become_stray(t, STRAY_DUPLICATE);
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
    case ADMISSION_IMPORTER: note_importer(t, stamp); break;
    case ADMISSION_QUESTION:
        /* An older one may be this node's last process, whose handshake was delayed. */
        if (stamp > t->admission->stamp) report_duplicate(t);
        send_message(link, ADMISSION_ANSWER, stamp, origin);
        break;
    case ADMISSION_ANSWER: refuse_duplicate(link, origin); break;
    case ADMISSION_REFUSAL:
        report_duplicate(t);
        link_fail(link, CAUSE_DUPLICATE_ID);
        if (stamp < t->admission->stamp) become_stray(t, STRAY_DUPLICATE);
        break;
    }
}

static void tick(struct cluster_thread *t)
{
    open_vetted_links(t);
    if (t->status->refusal) cluster_complain(t, "%s", t->status->refusal);
    if (t->admission->stray == STRAY_OLD_DISK)
        cluster_complain(t,
                         "This node is refused: most members of its cluster were restored from a file, and "
                         "its data would undo that. Stop it, and start it with an empty data directory");
    if (t->admission->stray != STRAY_DUPLICATE) return;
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
                                                    .start = start,
                                                    .tick = tick,
                                                    .link_opened =
                                                        tell_importer, /* before the member table */
                                                    .link_closed = free_input,
                                                    .fill = tell_importer};
