/* See judge.h. */
#include "sim/doctor/judge.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/resource.h>
#include <sys/wait.h>
#include <unistd.h>

#include "sim/doctor/ward.h"
#include "sim/model/value.h"

#define ASK_US        (2 * SECOND_US)
#define HEALTHY_US    (30 * SECOND_US)
#define WITHIN_US     (30 * SECOND_US)
#define EARLY_US      (12 * SECOND_US) /* by so much `since` may be before the incident */
#define INCIDENTS_MAX 32

struct verdict {
    bool holds;
    bool was_misled;  /* an earlier answer began with another cause */
    int64_t after_us; /* the first right answer */
    char complaint[1200];
};

/* ---- one seed ---- */

static const struct value *field(const struct value *finding, const char *name)
{
    for (size_t i = 0; i + 1 < finding->count; i += 2)
        if (slice_equal(finding->items[i].text, (struct slice){name, strlen(name)}))
            return &finding->items[i + 1];
    CHECK(!"a finding has this field");
    return NULL;
}

static bool is_text(const struct value *value, const char *text)
{
    return slice_equal(value->text, (struct slice){text, strlen(text)});
}

static bool is_right(const struct ward *ward, const struct incident *incident, const struct value *finding)
{
    int64_t now_us = ward_now_us(ward),
            ago_us = io_sim_realtime_us(ward->nodes[0].world) - field(finding, "since")->integer * 1000;
    bool has_time = ago_us > -SECOND_US && now_us - ago_us > ward->strikes_at_us - EARLY_US;
    bool goes_by_others =
        ward->plan.nodes > 1 && !strcmp(incident->cause, "clock-jump"); /* not by that clock */
    return is_text(field(finding, "cause"), incident->cause) && !field(finding, "until")->integer &&
           (!ward->subject[0] || is_text(field(finding, "subject"), ward->subject)) &&
           (!ward->subject_node || field(finding, "number")->integer == ward->subject_node) &&
           (has_time || goes_by_others);
}

static void describe(const struct ward *ward, const struct value *finding, char *text, size_t size)
{
    struct slice cause = field(finding, "cause")->text, summary = field(finding, "summary")->text;
    snprintf(text, size, "%7.3f %.*s%s: %.*s", (double)ward_now_us(ward) / 1e6, (int)cause.len, cause.ptr,
             field(finding, "until")->integer ? " (over)" : "", (int)summary.len, summary.ptr);
}

/* True: that decides. */
static bool hear(const struct ward *ward, const struct incident *incident, const struct value *answer,
                 struct verdict *v)
{
    CHECK(answer->kind == VALUE_ARRAY);
    for (size_t i = answer->count; i-- > 0;)
        describe(ward, &answer->items[i], v->complaint, sizeof v->complaint);
    for (size_t i = 0; i < answer->count && ward->is_verbose; i++) {
        char text[sizeof v->complaint];
        describe(ward, &answer->items[i], text, sizeof text);
        puts(text);
    }
    if (!ward->has_struck) {
        v->holds = !incident && !answer->count;
        return answer->count > 0;
    }
    if (!answer->count || !is_right(ward, incident, answer->items)) {
        v->was_misled |= answer->count > 0;
        v->after_us = 0;
        return false;
    }
    v->holds = v->after_us && v->after_us <= WITHIN_US;
    if (!v->after_us) v->after_us = ward_now_us(ward) - ward->strikes_at_us + 1;
    return v->holds;
}

static void show_plan(const struct ward *ward, const struct incident *incident)
{
    const struct ward_plan *p = &ward->plan;
    printf("%d nodes of %d shards; %d keys of %d bytes; %d commands a second of %d us, %d %% writes, skew "
           "%d; log %d, "
           "archive %d s, full %d; a second %d sessions, %d connections; %d %% of the CPUs stolen\n",
           p->nodes, p->shards, p->keys, p->value_bytes, p->rate, p->command_us, p->write_percent, p->skew,
           p->log, p->archive_s, p->is_full, p->session_rate, p->churn_rate, p->stolen_percent);
    if (incident)
        printf("%7.3f will be %s, variant %d\n", (double)ward->strikes_at_us / 1e6, incident->cause,
               ward->variant);
}

static void admit(struct ward *ward, const struct incident *incident, uint64_t seed)
{
    prng_seed(&ward->prng, seed);
    life_draw(ward);
    ward->variant = ward_draw(ward, 0, 599);
    if (incident && incident->fit) incident->fit(ward);
    life_settle(ward);
    ward_start(ward, seed);
    ward->strikes_at_us = ward_now_us(ward) + ward_draw(ward, 6000000, 20000000);
    if (ward->is_verbose) show_plan(ward, incident);
    life_begin(ward);
    ward->culprit = caller_open(ward, 0);
    if (incident && incident->prepare) incident->prepare(ward);
    life_flush(ward);
    ward_run(ward, ward_now_us(ward) + SECOND_US / 2);
    life_open(ward);
}

static void play(const struct incident *incident, uint64_t seed, bool is_verbose, struct verdict *v)
{
    struct ward *ward = &(struct ward){.is_verbose = is_verbose};
    struct value_arena arena = {0};
    admit(ward, incident, seed);
    struct caller *operator= caller_open(ward, 0);
    int64_t asks_at_us = ward_now_us(ward) + ward_draw(ward, 1, ASK_US);
    int64_t end_us = incident ? ward->strikes_at_us + WITHIN_US + 2 * ASK_US : ward_now_us(ward) + HEALTHY_US;
    operator->keeps = true;
    snprintf(v->complaint, sizeof v->complaint, "there was no finding");
    for (int64_t now_us; (now_us = ward_now_us(ward)) < end_us;) {
        ward->tick_us = ward_draw(ward, 20000, 80000);
        if (incident && !ward->has_struck && now_us >= ward->strikes_at_us) {
            ward->has_struck = true;
            incident->strike(ward);
        }
        if (ward->has_struck && incident->go_on) incident->go_on(ward);
        life_tick(ward);
        if (now_us >= asks_at_us) {
            caller_say(operator, "DOCTOR FINDINGS");
            caller_flush(operator);
            asks_at_us = INT64_MAX;
        }
        life_flush(ward);
        ward_run(ward, now_us + ward->tick_us);
        struct value_parsed parsed = value_parse(&arena, operator->in.begin, reply_len(&operator->in));
        CHECK(parsed.status != VALUE_INVALID && operator->conn);
        if (parsed.status != VALUE_COMPLETE) continue;
        if (hear(ward, incident, parsed.value, v)) break;
        reply_clear(&operator->in);
        asks_at_us = ward_now_us(ward) + ASK_US;
    }
    if (is_verbose) printf("hash: %016" PRIx64 "\n", io_sim_trace_hash(ward->world));
}

/* ---- many ---- */

/* In a process of its own. False: that has died. */
static bool play_apart(const struct incident *incident, uint64_t seed, struct verdict *v)
{
    int ends[2], status;
    CHECK(pipe(ends) == 0);
    fflush(stdout);
    pid_t pid = fork();
    CHECK(pid >= 0);
    if (pid == 0) {
        CHECK(setrlimit(RLIMIT_CPU, &(struct rlimit){60, 61}) == 0);
        play(incident, seed, false, v);
        _exit(write(ends[1], v, sizeof *v) != sizeof *v); /* less than PIPE_BUF */
    }
    close(ends[1]);
    bool has_told = read(ends[0], v, sizeof *v) == sizeof *v;
    close(ends[0]);
    waitpid(pid, &status, 0);
    if (!has_told) snprintf(v->complaint, sizeof v->complaint, "it has died, with status %d", status);
    return has_told;
}

struct score {
    uint64_t seeds, held, misled;
    int64_t sum_us, most_us;
};

static void add(struct score *score, const struct verdict *v)
{
    score->seeds++;
    if (!v->holds) return;
    score->held++;
    score->misled += v->was_misled;
    score->sum_us += v->after_us;
    if (v->after_us > score->most_us) score->most_us = v->after_us;
}

static void show_score(const char *name, const struct score *s)
{
    printf("| %s | %" PRIu64 " | %" PRIu64 " (%.1f %%) | %" PRIu64 " | %.1f | %.1f |\n", name, s->seeds,
           s->held, 100.0 * (double)s->held / (double)s->seeds, s->misled,
           s->held ? (double)s->sum_us / (double)s->held / 1e6 : 0, (double)s->most_us / 1e6);
}

static bool show_scores(const struct score *scores, const struct score *all)
{
    bool is_good = all->held * 10 >= all->seeds * 9;
    printf("| cause | seeds | found first | after another one | mean s | longest s |\n| --- | ---: | ---: | "
           "---: | ---: | ---: |\n");
    for (size_t i = 0; i < incident_count; i++) {
        if (scores[i].seeds) show_score(incidents[i].cause, &scores[i]);
        is_good &= scores[i].held * 2 >= scores[i].seeds;
    }
    show_score("all", all);
    return is_good;
}

static const struct incident *incident_of(const char *what, uint64_t seed)
{
    for (size_t i = 0; i < incident_count; i++)
        if (!strcmp(what, incidents[i].cause)) return &incidents[i];
    return strcmp(what, "incident") ? NULL : &incidents[seed % incident_count];
}

int judge_doctor(const char *what, uint64_t seed, uint64_t count, bool is_quiet)
{
    struct score scores[INCIDENTS_MAX] = {0}, all = {0};
    bool is_healthy = !strcmp(what, "healthy"), is_good = true;
    CHECK(incident_count <= INCIDENTS_MAX);
    if (!is_healthy && !incident_of(what, seed)) return 2;
    if (!count) {
        struct verdict v = {0};
        play(incident_of(what, seed), seed, !is_quiet, &v);
        if (!v.holds) printf("FAILED\noracle: doctor\n%s\n", v.complaint);
        return !v.holds;
    }
    for (; count; count--, seed++) {
        const struct incident *incident = incident_of(what, seed);
        struct verdict v = {0};
        is_good &= play_apart(incident, seed, &v);
        add(&all, &v);
        if (incident) add(&scores[incident - incidents], &v);
        if (!v.holds)
            printf("--doctor %s --seed %" PRIu64 ": %s\n", incident ? incident->cause : what, seed,
                   v.complaint);
    }
    if (is_healthy)
        printf("%" PRIu64 " healthy seeds, %" PRIu64 " with a false alarm\n", all.seeds,
               all.seeds - all.held);
    is_good &= is_healthy ? (all.seeds - all.held) * 100 < all.seeds : show_scores(scores, &all);
    if (!is_good) printf("FAILED\noracle: doctor\n");
    return !is_good;
}
