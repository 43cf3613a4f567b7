/* Surveys: a node that has no links yet asks its seeds what they are. Each question has a connection of its
 * own to the cluster port. It is a greeting of 0.1.0's protocol with more behind it, so all releases answer:
 *
 *     HELLO  greeting | mark | standing | wants basis | proof ─▶
 *                                       since 0.2.0:   ◀─ STANDINGS  count | standings | basis | proof
 *                                       0.1.0:         ◀─ CHALLENGE
 *
 * A CHALLENGE only shows that a member of 0.1.0 runs there, and the asker hangs up. An answer includes the
 * standings that its sender has heard lately, so nodes with a common seed learn of each other. A question
 * carries the asker's standing, so of two nodes that decide at the same time at least one knows of the other.
 *
 * The cluster thread only. */
#ifndef WEFT_CLUSTER_ADOPT_SURVEY_H
#define WEFT_CLUSTER_ADOPT_SURVEY_H

#include "cluster/adopt/adoption.h"

#define SURVEY_CALLERS_MAX 64
#define SURVEY_FRESH_US    3000000 /* a standing counts for so long */

struct standing {
    uint64_t origin;
    int64_t rank_ms;
    uint32_t age_ms;
    uint8_t phase, data, serves;
} __attribute__((packed));

/* What the last question to a seed has found. */
enum survey_result {
    SURVEY_PENDING,
    SURVEY_SILENT,
    SURVEY_ANSWERED,
    SURVEY_OLD, /* it runs 0.1.0 */
};

struct survey_call {
    struct io_conn *conn; /* NULL: the slot is free */
    bool is_closing, is_sending;
    int64_t began_us;
    struct member_address address; /* that was dialled, or the host that has connected */
    uint8_t nonce[16];
    struct buffer in, out;
};

struct survey_seed {
    struct survey_call call;
    enum survey_result result;
    bool is_self;
    /* The ID of the member of 0.1.0 that has run there, until a later release has loaded its data; else 0. */
    unsigned old_node;
};

struct survey {
    struct cluster_thread *thread;
    struct survey_seed seeds[MEMBERSHIP_SEEDS_MAX];
    struct survey_call callers[SURVEY_CALLERS_MAX];
    struct standing standings[ORIGIN_NODES];
    int64_t heard_us[ORIGIN_NODES];       /* of each standing; 0: never */
    int64_t old_dialled_us[ORIGIN_NODES]; /* when that member of 0.1.0 last dialled this node; 0: never */
};

void survey_step(struct survey *survey, bool asks);
void survey_accept(struct survey *survey, io_socket socket);
bool survey_complete(struct survey *survey, const struct io_completion *completion);
bool survey_answer(struct survey *survey, struct slice hello, struct buffer *out);
const struct standing *survey_standing(const struct survey *survey, unsigned node); /* NULL: none is fresh */
bool survey_close(struct survey *survey); /* true: connections are still closing */

#endif
