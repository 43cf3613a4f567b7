/* Surveys: a node that has no links yet asks its seeds what they are. Each question has a connection of its
 * own to the cluster port. It is a greeting of 0.1.0's protocol with more behind it, so both versions answer:
 *
 *     HELLO  greeting | mark | standing | wants basis | proof ─▶
 *                                       this version:  ◀─ STANDINGS  count | standings | basis | proof
 *                                       0.1.0:         ◀─ CHALLENGE, PROOF ─▶, ◀─ WELCOME, CLOCK, TABLE
 *
 * Of 0.1.0's table it reads only whether the member serves, and at which port. An answer includes the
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
    SURVEY_DOWN, /* the connection was refused */
    SURVEY_ANSWERED,
    SURVEY_OLD_SERVES,
    SURVEY_OLD_STARTS,
    SURVEY_OLD_REFUSES,
};

struct survey_call {
    struct io_conn *conn; /* NULL: the slot is free */
    bool is_closing, is_sending, has_proved;
    int64_t began_us;
    struct member_address address; /* that was dialled, or the host that has connected */
    uint8_t nonce[16];
    struct buffer in, out;
};

struct survey_seed {
    struct survey_call call;
    enum survey_result result;
    bool is_self;
    /* Of a member of 0.1.0: */
    unsigned node;
    uint16_t client_port;
    uint32_t lineage;
    int64_t ahead_ms; /* its cluster's time is at least so far ahead of this node's clock */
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
