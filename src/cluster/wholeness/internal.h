/* The cluster thread's part of wholeness.h. */
#ifndef WEFT_CLUSTER_WHOLENESS_INTERNAL_H
#define WEFT_CLUSTER_WHOLENESS_INTERNAL_H

#include "cluster/placement/rules/holding.h"
#include "cluster/placement/view.h"
#include "cluster/wholeness/rule.h"
#include "crdt/lattice/dot.h"
#include "io/io.h"
#include "store/home_mark.h"
#include "store/partition.h"

struct cluster_thread;
struct vector_report;

/* What a node says of the partitions that it has. */
struct wholeness_notice {
    struct bitmap256 whole, outdated;
    uint64_t creditors; /* the silent ones of those that are outdated */
};

/* What this node knows of one origin. */
struct wholeness_peer {
    struct wholeness_notice notice; /* its newest */
    uint64_t round;                 /* the first report whose vectors are as new as that */
    struct bitmap256 whole;         /* as of the newest report that this node has */
    struct bitmap256 lacking;       /* release 0.5.0 serves these, perhaps without a copy */
};

/* What the data cannot tell after a restart (stored.c). */
struct wholeness_record {
    struct bitmap256 copies;     /* those that the data does not show: they are empty or outdated */
    struct bitmap256 incomplete; /* it has no copy of these, or an outdated one */
    uint64_t creditors;          /* 0.5.0 set bit 0 on a node that had served without meeting its seeds */
};

struct wholeness_state {
    /* partitions.c */
    struct wholeness_members members;
    struct bitmap256 copies; /* rule.h */
    uint64_t creditors[PARTITION_COUNT];
    struct wholeness_notice notice;
    uint64_t notice_round;
    struct bitmap256 stranded;    /* wholeness.h */
    struct bitmap256 overdue;     /* those of them whose creditors have all been silent for the grace */
    uint64_t awaited;             /* the creditors for which some partition waits */
    uint64_t awaited_if_unlinked; /* ... would wait from the moment at which their links close */
    /* stored.c */
    struct wholeness_record loaded, record;
    int64_t recorded_us;
    /* home_keys.c */
    struct home_mark target; /* the home's newest entry, some time after `target_us` */
    int64_t target_us;       /* 0: there is none */
    int64_t complete_us;     /* the last `target_us` whose entry has been applied */
    int64_t contact_us;      /* with a home that has a lease; or when this node began to serve */
    bool is_complete;        /* since then its keys have not been replaced by a copy */
    bool has_been_current, has_been_unmoved;
    bool has_patterns;
    uint32_t keys_version; /* as of which that holds */
};

/* ---- partitions.c: a step of placement calls the first three in this order ---- */
void wholeness_begin_step(struct cluster_thread *t, const struct spread_view *view);
/* For each partition. True: this node must not serve it. */
bool wholeness_judge(struct cluster_thread *t, const struct spread_view *view, unsigned p);
void wholeness_end_step(struct cluster_thread *t, const struct spread_view *view, bool has_share);
void wholeness_note_holding(struct cluster_thread *t, unsigned p, enum holding state); /* a new one */
/* For a new report. Returns the partitions that have become whole there, so that it has more of them. */
struct bitmap256 wholeness_take_report(struct cluster_thread *t, struct replog *log);
void wholeness_begin_again(
    struct cluster_thread *t); /* it has served alone, and has no copy of its new cluster */
struct bitmap256 wholeness_find_filled(const struct vector_report *report); /* partitions ever written to */

/* ---- stored.c ---- */
void wholeness_load(struct cluster_thread *t, bool has_member_table); /* before the first step */
void wholeness_update_record(struct cluster_thread *t);
/* 0 or -errno. Any thread. */
int wholeness_store(struct io *io, const char *directory, const struct wholeness_record *record);

/* ---- home_keys.c ---- */
void wholeness_step_home_keys(struct cluster_thread *t); /* after each step of the lease */

#endif
