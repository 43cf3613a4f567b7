/* What the files of this directory share. See primary.h. */
#ifndef WEFT_LOAD_PRIMARY_INTERNAL_H
#define WEFT_LOAD_PRIMARY_INTERNAL_H

#include "load/primary/position.h"
#include "load/primary/primary.h"
#include "load/primary/queue.h"
#include "persist/shard/player.h"

#define FOLLOW_CREDENTIAL_MAX 4096 /* bytes; some services use long tokens */
#define FOLLOW_ADVICE                                                                                        \
    "The data stays read-only. Run LOAD RESUME, load it again, or accept it with LOAD FINISH FORCE"
#define FOLLOW_ADVICE_TORN                                                                                   \
    "A part of a transaction has run. Load the data again, or accept it with LOAD FINISH FORCE"

/*   RESTS ─▶ GREETS ─▶ COPIES ─▶ STREAMS ─▶ RESTS ...
 *              │ └────────│─────────▲
 *              ▼          ▼
 *            LOST       CLOSED: without FOLLOW, and from any state by LOAD FINISH */
enum receive_state {
    RECEIVE_RESTS,
    RECEIVE_GREETS,
    RECEIVE_COPIES,
    RECEIVE_STREAMS,
    RECEIVE_LOST,
    RECEIVE_CLOSED
};

struct primary_source {
    struct loader_source base;
    char name[LOADER_NAME_MAX];
    /* receive.c */
    enum receive_state state;
    struct primary_link link;
    struct slice user, password; /* in `credentials` */
    char credentials[2][FOLLOW_CREDENTIAL_MAX];
    int64_t dial_us;
    char down[PRIMARY_ERROR_MAX + 32]; /* why the link is down; "" once it is up again */
    struct replica_place received;     /* the end of the queue; no ID before the snapshot has arrived */
    struct follow_queue queue;
    /* follow.c */
    struct follow_position position;
    bool follows;     /* the keys are at `position` */
    bool owes_record; /* the stored position differs */
    struct player player;
    struct loader_ticket ticket; /* for `awaited_offset` */
    int64_t awaited_offset, durable_offset, sync_us;
};

static inline struct primary_source *primary_source_of(struct loader_source *source)
{
    return OWNER_OF(source, struct primary_source, base);
}

/* ---- source.c ---- */
void follow_log(const struct loader *loader, uint64_t id, enum config_log level, const char *verb,
                const char *object);

/* ---- receive.c ---- */
bool receive_some(struct loader *loader); /* loader_source_calls.poll */
enum loader_pace receive_snapshot(struct loader *loader);
void receive_hang_up(struct primary_source *source, enum receive_state next);

/* ---- follow.c ---- */
enum loader_pace follow_some(struct loader *loader);
void follow_begin(struct primary_source *source); /* at its `position` */

#endif
