/* See backup.h. */
#include "cluster/backup/backup.h"

#include "base/mutant.h"
#include "cluster/shard/peers.h"
#include "persist/shard/rdb_output.h"
#include "shard/take.h"
#include "types/limits.h"

#define ANSWER_BYTES      (1U << 20)
#define LATE_BYTES        (256U << 20) /* of changes that have not been fetched */
#define SLICE_US          250
#define LOOK_US           1000
#define RETRY_US          100000
#define PATIENCE_US       15000000 /* for a partition without a holder that can be asked */
#define KEPT_US           30000000 /* for a borrower without a link */
#define ATTEMPTS_MAX      10       /* at one partition, which were broken off */
#define MUTANT_SILENCE_US 10000000

enum message_lane { LANE_ASK, LANE_ANSWER };
enum answer_kind { ANSWER_MORE, ANSWER_LAST, ANSWER_REFUSED };

struct question {
    uint64_t number, link;
    uint8_t partition;
    bool begins;
};

/* What this node does for one other, or for itself. */
struct loan {
    struct followed_image followed; /* it and `records` are the partition's holder's while `is_open` */
    struct buffer records;
    bool is_open, is_asked;
    uint8_t partition;
    struct question question;
    struct buffer answer; /* the last message, until the next question shows that it has arrived */
    int64_t unlinked_us;  /* since then the question's link is gone; 0: it is not */
};

/* This node's own backup. */
struct fetch {
    uint64_t snapshot; /* followers_gathering(); 0: there is none */
    struct question question;
    unsigned partition, holder; /* holder 0: none is chosen */
    uint64_t refusers;          /* of this partition */
    unsigned attempts;          /* at this partition, which were broken off */
    bool is_asked, has_field_ttls;
    int64_t asked_us;
    int64_t unserved_since_us; /* no holder could be asked then, and none has helped since; 0: not so */
};

struct backup_state {
    struct fetch fetch;
    uint64_t last_number;
    uint64_t borrowers; /* node IDs whose loans are open, asked or have an answer */
    bool has_more;
    struct loan *loans; /* by node ID; NULL until the first */
};

static struct backup_state *own_state(const struct shard *shard)
{
    return service_state(shard, &backup_service);
}

static struct cluster *cluster_of(const struct shard *shard)
{
    return shard_node(shard)->cluster;
}

static uint64_t link_to(const struct shard *shard, unsigned node)
{
    return atomic_load(&cluster_of(shard)->transit.links[node]);
}

/* The other end would wait for ever for a message that is lost. */
static void close_link(struct shard *shard, unsigned node)
{
    atomic_fetch_or(&cluster_of(shard)->transit.broken, node_id_bit(node));
    peers_state(shard)->lane->wakes = true;
}

static void send_message(struct shard *shard, unsigned node, uint64_t link, struct buffer *message)
{
    link_message_end(message, 0);
    if (!transit_send(&cluster_of(shard)->transit, node, link, message)) close_link(shard, node);
    peers_state(shard)->lane->wakes = true;
}

/* ---- fetching ---- */

static void take_question(struct shard *shard, unsigned node, const struct question *question);

static void send_question(struct shard *shard, unsigned holder, const struct question *question)
{
    if (holder == cluster_of(shard)->node) {
        take_question(shard, holder, question);
        return;
    }
    struct buffer message = {0};
    link_message_begin(&message, LINK_BACKUP);
    write_byte(&message, LANE_ASK);
    write_varint(&message, question->number);
    write_byte(&message, question->partition);
    write_byte(&message, question->begins);
    send_message(shard, holder, question->link, &message);
}

/* Lets the holder close its image, and forget its last answer. */
static void release_holder(struct shard *shard, const struct fetch *fetch)
{
    const struct question other = {.number = ++own_state(shard)->last_number,
                                   .link = fetch->question.link,
                                   .partition = (uint8_t)(fetch->partition + 1)};
    if (fetch->holder) send_question(shard, fetch->holder, &other);
}

/* `has_begun`: it has worked on the partition, as far as this node knows. */
static void give_up_holder(struct fetch *fetch, bool has_begun)
{
    fetch->attempts += has_begun;
    fetch->refusers |= node_id_bit(fetch->holder);
    fetch->holder = 0;
    fetch->is_asked = false;
}

static void take_answer(struct shard *shard, unsigned node, uint64_t number, enum answer_kind kind,
                        bool has_field_ttls, struct slice records)
{
    struct fetch *fetch = &own_state(shard)->fetch;
    if (!fetch->is_asked || node != fetch->holder || number != fetch->question.number) return;
    if (followers_gathering(shard) != fetch->snapshot) return; /* the next step ends it */
    if (kind == ANSWER_REFUSED) {
        give_up_holder(fetch, !fetch->question.begins);
        return;
    }
    if (fetch->question.begins) followers_forget_partition(shard, fetch->partition);
    followers_add_records(shard, fetch->partition, records);
    fetch->has_field_ttls |= has_field_ttls;
    fetch->is_asked = fetch->question.begins = false;
    fetch->unserved_since_us = 0;
    own_state(shard)->has_more = true;
    if (kind != ANSWER_LAST) return;
    if (node != cluster_of(shard)->node) release_holder(shard, fetch);
    fetch->partition++;
    fetch->holder = fetch->attempts = 0;
    fetch->refusers = 0;
}

static bool can_answer(const struct shard *shard, unsigned node)
{
    const struct cluster *cluster = cluster_of(shard);
    return node == cluster->node ||
           (link_to(shard, node) && !(atomic_load(&cluster->hung) & node_id_bit(node)));
}

/* 0: none can be asked now. */
static unsigned choose_holder(const struct shard *shard, const struct fetch *fetch)
{
    const struct placement_partition *place = &peers_state(shard)->map->partitions[fetch->partition];
    uint64_t holders = place->serving & ~fetch->refusers;
    if (holders >> place->nearest & 1 && can_answer(shard, place->nearest)) return place->nearest;
    while (holders && !can_answer(shard, (unsigned)__builtin_ctzll(holders))) holders &= holders - 1;
    return holders ? (unsigned)__builtin_ctzll(holders) : 0;
}

/* Returns why the backup fails, or NULL. */
static const char *ask(struct shard *shard, struct fetch *fetch)
{
    const int64_t now_us = shard_monotonic_us(shard);
    if (fetch->attempts >= ATTEMPTS_MAX)
        return "the transfer of a partition has broken off ten times, because links were lost "
               "or it changes faster than the link can carry";
    if (!fetch->holder) {
        fetch->holder = choose_holder(shard, fetch);
        fetch->question = (struct question){
            .link = link_to(shard, fetch->holder), .partition = (uint8_t)fetch->partition, .begins = true};
    }
    if (fetch->holder) {
        fetch->is_asked = true;
        fetch->asked_us = now_us;
        fetch->question.number = ++own_state(shard)->last_number;
        send_question(shard, fetch->holder, &fetch->question);
        return NULL;
    }
    if (now_us > fetch->asked_us + RETRY_US) fetch->refusers = 0;
    if (!fetch->unserved_since_us) fetch->unserved_since_us = now_us;
    if (now_us < fetch->unserved_since_us + PATIENCE_US) return NULL;
    return "for 15 seconds, a partition has had no holder that answers, so the backup would lack keys. See "
           "CLUSTER PLACEMENT";
}

/* The holder's link has ended. Does the partition go on with the next one? */
static bool awaits_holder(struct shard *shard, struct fetch *fetch)
{
    const uint64_t link = link_to(shard, fetch->holder);
    if (link) {
        fetch->question.link = link;
        fetch->unserved_since_us = 0;
        if (fetch->is_asked) send_question(shard, fetch->holder, &fetch->question);
        return true;
    }
    if (!fetch->unserved_since_us) fetch->unserved_since_us = shard_monotonic_us(shard);
    const bool was_reset = atomic_load(&cluster_of(shard)->transit.sessions[fetch->holder]);
    return (was_reset || !choose_holder(shard, fetch)) &&
           shard_monotonic_us(shard) < fetch->unserved_since_us + PATIENCE_US;
}

static void check_holder(struct shard *shard, struct fetch *fetch)
{
    if (!fetch->holder) return;
    bool is_lost = fetch->question.link != link_to(shard, fetch->holder) ? !awaits_holder(shard, fetch)
                                                                         : !can_answer(shard, fetch->holder);
    if (MUTANT(backup_fails_on_slow_link))
        is_lost |= fetch->is_asked && shard_monotonic_us(shard) > fetch->asked_us + MUTANT_SILENCE_US;
    if (!is_lost) return;
    release_holder(shard, fetch);
    give_up_holder(fetch, true);
}

static void step_fetch(struct shard *shard, struct fetch *fetch)
{
    const uint64_t snapshot = followers_gathering(shard);
    if (LIKELY(!snapshot && !fetch->snapshot)) return;
    if (snapshot != fetch->snapshot) {
        release_holder(shard, fetch);
        *fetch = (struct fetch){.snapshot = snapshot};
    }
    if (!snapshot) return;
    if (fetch->partition == PARTITION_COUNT) {
        followers_end_gathering(shard, fetch->has_field_ttls, NULL);
        return;
    }
    check_holder(shard, fetch);
    const char *failure = fetch->is_asked || !followers_can_gather(shard) ? NULL : ask(shard, fetch);
    if (failure) followers_end_gathering(shard, fetch->has_field_ttls, failure);
}

/* ---- lending ---- */

static void send_answer(struct shard *shard, unsigned node, const struct loan *loan)
{
    struct buffer message = {0};
    buffer_append(&message, loan->answer.begin, buffer_len(&loan->answer));
    message.failed |= loan->answer.failed;
    send_message(shard, node, loan->question.link, &message);
}

static void take_question(struct shard *shard, unsigned node, const struct question *question)
{
    struct backup_state *own = own_state(shard);
    if (!own->loans) own->loans = calloc(ORIGIN_NODES, sizeof *own->loans);
    if (!own->loans) {
        if (node != cluster_of(shard)->node)
            close_link(shard, node);
        else if (own->fetch.is_asked)
            give_up_holder(&own->fetch, true);
        return;
    }
    struct loan *loan = &own->loans[node];
    const bool is_repeated = question->number == loan->question.number && own->borrowers & node_id_bit(node);
    own->borrowers |= node_id_bit(node);
    own->has_more = true;
    loan->unlinked_us = 0;
    if (is_repeated) {
        loan->question.link = question->link;
        if (!loan->is_asked) send_answer(shard, node, loan);
        return;
    }
    buffer_free(&loan->answer);
    loan->question = *question;
    loan->is_asked = true;
}

static void take_record(void *context, const struct record *record)
{
    struct buffer *records = context;
    struct record renamed;
    if (MUTANT(backup_renames_modules) && record->op == RECORD_KEY_STORE && record->args[0].len &&
        record->args[0].ptr[0] == RDB_MODULE_2 && record->key.len) {
        renamed = *record;
        renamed.key.len--;
        record = &renamed;
    }
    records->failed |= buffer_len(records) > LATE_BYTES;
    if (!records->failed && buffer_room(records, record_size_max(record)))
        records->at += record_encode(record, (uint8_t *)records->at);
}

/* The partition is held, here and in the next. */
static void open_loan(struct shard *shard, struct loan *loan)
{
    struct cluster_partition *part = &cluster_of(shard)->partitions[loan->question.partition];
    loan->partition = loan->question.partition;
    loan->records = (struct buffer){0};
    image_begin(&loan->followed.image, shard_node(shard)->partitions[loan->partition], take_record,
                &loan->records);
    loan->followed.next = part->images;
    part->images = &loan->followed;
    loan->is_open = true;
    loan->question.begins = false;
}

static void close_loan(struct cluster *cluster, struct loan *loan)
{
    struct followed_image **at = &cluster->partitions[loan->partition].images;
    while (*at != &loan->followed) at = &(*at)->next;
    *at = loan->followed.next;
    image_end(&loan->followed.image);
    buffer_free(&loan->records);
    loan->is_open = false;
}

static void answer(struct shard *shard, unsigned node, struct loan *loan, enum answer_kind kind)
{
    const bool has_field_ttls = rdb_output_has_field_ttls(shard_node(shard));
    const struct slice records = kind == ANSWER_REFUSED ? SLICE("") : buffer_contents(&loan->records);
    struct buffer *message = &loan->answer;
    loan->is_asked = false;
    if (node == cluster_of(shard)->node) {
        take_answer(shard, node, loan->question.number, kind, has_field_ttls, records);
        return;
    }
    buffer_clear(message);
    link_message_begin(message, LINK_BACKUP);
    write_byte(message, LANE_ANSWER);
    write_varint(message, loan->question.number);
    write_byte(message, kind);
    write_byte(message, has_field_ttls);
    buffer_append(message, records.ptr, records.len);
    buffer_free(&loan->records);
    send_answer(shard, node, loan);
    if (kind == ANSWER_REFUSED) buffer_free(message);
}

/* The partition is held. */
static void go_on_with_image(struct shard *shard, unsigned node, struct loan *loan)
{
    const int64_t until_us = io_monotonic_us(shard_io(shard)) + SLICE_US;
    const struct peers_shard *peers = peers_state(shard);
    const bool serves = peers->serves && bitmap_has(&peers->map->served, loan->partition) &&
                        shared_has(&peers->cluster->wholeness.whole, loan->partition);
    bool has_more = serves;
    while (has_more && (has_more = image_some(&loan->followed.image, LIMIT(image_bytes))) &&
           buffer_len(&loan->records) < ANSWER_BYTES) {
        if (io_monotonic_us(shard_io(shard)) < until_us) continue;
        own_state(shard)->has_more = true;
        return;
    }
    const enum answer_kind kind = !serves || loan->records.failed ? ANSWER_REFUSED
                                  : has_more                      ? ANSWER_MORE
                                                                  : ANSWER_LAST;
    answer(shard, node, loan, kind);
    if (kind == ANSWER_MORE)
        buffer_free(&loan->records);
    else
        close_loan(cluster_of(shard), loan);
}

static void step_loan(struct shard *shard, unsigned node, struct loan *loan)
{
    const int64_t now_us = shard_monotonic_us(shard);
    if (loan->question.link != link_to(shard, node) && !loan->unlinked_us) loan->unlinked_us = now_us;
    const bool has_lost_link = loan->unlinked_us && now_us > loan->unlinked_us + KEPT_US;
    if (has_lost_link) {
        loan->is_asked = false;
        loan->question.number = 0;
        buffer_free(&loan->answer);
    }
    const bool is_over = loan->is_open && (loan->is_asked ? loan->question.begins ||
                                                                loan->question.partition != loan->partition
                                                          : has_lost_link);
    if (!loan->is_open && loan->is_asked && !loan->question.begins) answer(shard, node, loan, ANSWER_REFUSED);
    if (!is_over && !loan->is_asked) return;
    struct partition *partition =
        shard_node(shard)->partitions[loan->is_open ? loan->partition : loan->question.partition];
    if (!take_try(shard, partition)) return;
    if (is_over) {
        close_loan(cluster_of(shard), loan);
    } else {
        if (!loan->is_open) open_loan(shard, loan);
        go_on_with_image(shard, node, loan);
    }
    take_leave(shard, partition);
}

/* ---- the service ---- */

static void read_message(void *context, const struct transit_batch *batch, struct reader *body)
{
    const uint64_t number = read_varint(body);
    const uint8_t first = read_byte(body);
    const bool second = read_byte(body);
    reader_require(body, transit_batch_lane(batch) == LANE_ASK || first <= ANSWER_REFUSED);
    if (body->failed) return;
    if (transit_batch_lane(batch) == LANE_ASK)
        take_question(context, batch->node, &(struct question){number, batch->link, first, second});
    else
        take_answer(context, batch->node, number, first, second, read_rest(body));
}

static void background(struct shard *shard)
{
    struct backup_state *own = own_state(shard);
    struct transit *transit = &cluster_of(shard)->transit;
    own->has_more = false;
    transit_read_mail(transit, &transit->backups, read_message, shard);
    step_fetch(shard, &own->fetch);
    for (uint64_t nodes = own->borrowers; nodes; nodes &= nodes - 1) {
        const unsigned node = (unsigned)__builtin_ctzll(nodes);
        struct loan *loan = &own->loans[node];
        step_loan(shard, node, loan);
        if (!loan->is_open && !loan->is_asked && !buffer_len(&loan->answer))
            own->borrowers &= ~node_id_bit(node);
    }
}

static int64_t due_us(const struct shard *shard)
{
    const struct backup_state *own = own_state(shard);
    bool is_asked = false;
    for (uint64_t nodes = own->borrowers; nodes; nodes &= nodes - 1)
        is_asked |= own->loans[__builtin_ctzll(nodes)].is_asked;
    if (own->has_more) return SERVICE_AT_ONCE;
    return is_asked ? shard_monotonic_us(shard) + LOOK_US : INT64_MAX;
}

static void start(struct shard *shard)
{
    const bool is_active = cluster_of(shard) && shard_index(shard) == 0;
    service_set_active(shard, &backup_service, is_active);
    if (!is_active) return;
    followers_set_gate(shard, backup_gate);
    own_state(shard)->last_number = (uint64_t)shard_now_us(shard); /* unlike those of an earlier process */
}

/* No other shard runs any more. */
static void stop(struct shard *shard)
{
    const struct backup_state *own = own_state(shard);
    for (unsigned node = 0; own->loans && node < ORIGIN_NODES; node++) {
        if (own->loans[node].is_open) close_loan(cluster_of(shard), &own->loans[node]);
        buffer_free(&own->loans[node].answer);
    }
    free(own->loans);
}

const struct service backup_service = {
    .state_bytes = sizeof(struct backup_state),
    .start = start,
    .stop = stop,
    .due_us = due_us,
    .background = background,
};
