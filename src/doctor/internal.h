/* What the files of doctor/ share and nobody else includes. */
#ifndef WEFT_DOCTOR_INTERNAL_H
#define WEFT_DOCTOR_INTERNAL_H

#include "base/check.h"
#include "base/mutant.h"
#include "doctor/doctor.h"

#define SECOND_US   INT64_C(1000000)
#define CAUSE(name) (UINT64_C(1) << DOCTOR_##name)

/* ---- doctor.c: episodes ---- */

/* A rule grades each second. Those that are not fine, and close to each other, are an episode. */
struct episode {
    enum doctor_severity severity;                     /* its worst; DOCTOR_FINE: there is none */
    size_t first, last, count;                         /* seconds; `count` of them were not fine, */
    int64_t sum[DOCTOR_FIGURES], most[DOCTOR_FIGURES]; /* and these are theirs */
};

struct sign {
    enum doctor_severity (*grade)(const struct doctor_case *c, size_t second, const struct sign *sign);
    int64_t usual; /* for `grade`, like the last two */
    /* Is it worth telling? NULL: when it has `seconds`. */
    bool (*counts)(const struct doctor_case *c, const struct episode *e);
    size_t seconds;
    int64_t lasts_s; /* it is over when it has not been seen for so long */
    int64_t gap_s;   /* seconds that are further apart are not of one episode; 0: lasts_s */
    enum doctor_figure figure;
    int64_t least;
};

/* The newest episode that counts; it gives the finding its severity and times. False: there is none. */
bool doctor_find(const struct doctor_case *c, const struct sign *sign, struct episode *e,
                 struct doctor_finding *f);
static inline int64_t doctor_rate(const int64_t figures[DOCTOR_FIGURES], enum doctor_figure figure)
{
    int64_t length_us = figures[FIGURE_LENGTH_US]; /* the first second of a node is a short one */
    return (int64_t)((double)figures[figure] * 1e6 / (double)(length_us < SECOND_US ? SECOND_US : length_us));
}
/* The rate that a quarter of all seconds stay below: what has taken most of them has become the usual. */
int64_t doctor_usual_rate(const struct doctor_case *c, enum doctor_figure figure);

/* ---- the rules: each fills in its finding, or leaves it fine ---- */
typedef void doctor_rule(const struct doctor_case *c, struct doctor_finding *f);
doctor_rule doctor_hot_key, doctor_big_key, doctor_slow_command, doctor_overfull_filter; /* keys.c */
doctor_rule doctor_unread_output, doctor_connection_storm, doctor_client_limit, doctor_paused,
    doctor_memory_limit, doctor_eviction_wave, doctor_expiry_wave, doctor_lost_keys,
    doctor_overload;                                                    /* load.c */
doctor_rule doctor_loading, doctor_refused_commands, doctor_error_wave; /* errors.c */
doctor_rule doctor_disk_full, doctor_disk_failing, doctor_slow_disk, doctor_starved_cpu,
    doctor_clock_jump; /* machine.c */
doctor_rule doctor_archive_lag, doctor_peer_lag, doctor_divergence, doctor_clock_skew,
    doctor_master_link;                                     /* others.c */
doctor_rule doctor_archive_access, doctor_archive_unfenced; /* bucket.c */
doctor_rule doctor_memory_growth, doctor_unacked_entries;   /* growth.c */
doctor_rule doctor_split_cluster;
doctor_rule doctor_duplicate_id, doctor_origin_limit, doctor_cut_off, doctor_dead_member, doctor_missing_keys,
    doctor_no_holder, doctor_silent_member, doctor_far_behind, doctor_link_tls, doctor_lost_deletions,
    doctor_settings_drift;                                                          /* members.c */
doctor_rule doctor_needs_home, doctor_no_home, doctor_few_voters, doctor_home_loss; /* home.c */

doctor_rule doctor_topology_conflict; /* topology.c */

/* bucket.c: appends a sentence that quotes the store's last error, if there is one to show. */
void doctor_say_bucket_error(const struct doctor_case *c, struct doctor_finding *f);

/* ---- words.c ---- */
void doctor_say(struct doctor_finding *f, const char *format, ...) /* appends to its summary */
    __attribute__((format(printf, 2, 3)));
void doctor_say_name(struct doctor_finding *f, const struct doctor_name *name); /* quoted, or "(hidden)" */
void doctor_say_key(struct doctor_finding *f, const struct doctor_name *name);  /* ... with its database */
void doctor_set_subject(struct doctor_finding *f, enum doctor_about about, const struct doctor_name *name);
struct doctor_words doctor_count(int64_t count); /* "12,345" */
struct doctor_words doctor_size(int64_t bytes);  /* "1.5 MiB"; powers of 1024, as in directives */
int doctor_percent(double part, double whole);
static inline const char *doctor_plural(int64_t count)
{
    return count == 1 ? "" : "s";
}
#define COUNT(count) doctor_count((int64_t)(count)).text
#define SIZE(bytes)  doctor_size((int64_t)(bytes)).text
#define TIME(us)     doctor_time((int64_t)(us)).text

#endif
