/* The cluster's lines in the server log, kept to a rate that an operator can read.
 *
 * A *trouble* is a problem that somebody has to fix. Its source repeats it as long as it lasts, and INFO
 * cluster shows it meanwhile. It is logged at once, after a minute, and then at doubling intervals. A trouble
 * is known by its text, so that must not contain anything that changes from one time to the next.
 *
 * A *notice* is an event, such as a lost link. Each node has an allowance of them. */
#include <stdarg.h>
#include <stdio.h>

#include "cluster/internal.h"
#include "command/home_keys.h"

#define AGAIN_US      INT64_C(60000000)
#define AGAIN_MAX_US  (AGAIN_US * 60 * 24)
#define LASTS_US      10000000
#define NOTICE_BURST  12
#define NOTICE_GAP_US INT64_C(60000000) /* once the burst is used up */

struct notice_allowance {
    int64_t full_us; /* monotonic: when it will have been refilled */
    unsigned left_out;
};

struct trouble_state {
    uint64_t refused_seen, differing_seen;
    enum membership_health logged_health;
    unsigned last_home; /* that this node has known; 0: none */
    struct notice_allowance notices[ORIGIN_NODES];
};

/* ---- troubles ---- */

static void show(struct cluster_trouble *trouble, const char *sentence)
{
    uint64_t words[TROUBLE_TEXT / 8] = {0};
    if (sentence) memcpy(words, sentence, strlen(sentence) + 1);
    trouble->is_shown = sentence != NULL;
    atomic_fetch_add(&trouble->version, 1);
    for (size_t i = 0; i < ARRAY_LEN(words); i++) atomic_store(&trouble->shown[i], words[i]);
    atomic_fetch_add(&trouble->version, 1);
}

/* Its own slot, or the one that has been unused for longest. NULL: all are in use. */
static struct cluster_trouble *find_slot(struct cluster *cluster, const char *sentence)
{
    struct cluster_trouble *unused = NULL;
    for (struct cluster_trouble *at = cluster->troubles; at < cluster->troubles + CLUSTER_TROUBLES; at++) {
        if (strcmp(at->sentence, sentence) == 0) return at;
        if (!at->is_shown && (!unused || at->heard_us < unused->heard_us)) unused = at;
    }
    return unused;
}

void cluster_complain(struct cluster_thread *t, const char *format, ...)
{
    char sentence[TROUBLE_TEXT];
    va_list args;
    va_start(args, format);
    vsnprintf(sentence, sizeof sentence, format, args);
    va_end(args);
    struct cluster_trouble *trouble = find_slot(t->shared, sentence);
    if (!trouble) {
        cluster_notify(t, 0, CONFIG_LOG_WARNING, "%s", sentence);
        return;
    }
    const bool is_new = strcmp(trouble->sentence, sentence) != 0 || t->now_us > trouble->heard_us + AGAIN_US;
    trouble->heard_us = t->now_us;
    if (!trouble->is_shown) show(trouble, sentence);
    if (!is_new && t->now_us < trouble->said_us + trouble->pause_us) return;
    memcpy(trouble->sentence, sentence, strlen(sentence) + 1);
    trouble->said_us = t->now_us;
    trouble->pause_us = is_new ? AGAIN_US : 2 * trouble->pause_us;
    if (trouble->pause_us > AGAIN_MAX_US) trouble->pause_us = AGAIN_MAX_US;
    cluster_say(t, CONFIG_LOG_WARNING, "%s", sentence);
}

bool cluster_trouble(const struct cluster *cluster, int index, char sentence[TROUBLE_TEXT])
{
    const struct cluster_trouble *trouble = &cluster->troubles[index];
    uint64_t words[TROUBLE_TEXT / 8];
    uint32_t version;
    do { /* until it has read one text whole */
        version = atomic_load(&trouble->version);
        for (size_t i = 0; i < ARRAY_LEN(words); i++) words[i] = atomic_load(&trouble->shown[i]);
    } while (version & 1 || version != atomic_load(&trouble->version));
    memcpy(sentence, words, sizeof words);
    return sentence[0] != 0;
}

/* ---- notices ---- */

void cluster_notify(struct cluster_thread *t, unsigned node, enum config_log level, const char *format, ...)
{
    struct notice_allowance *allowance = &t->trouble->notices[node];
    char line[400];
    if (allowance->full_us < t->now_us) allowance->full_us = t->now_us;
    if (allowance->full_us > t->now_us + (NOTICE_BURST - 1) * NOTICE_GAP_US) {
        allowance->left_out++;
        return;
    }
    allowance->full_us += NOTICE_GAP_US;
    va_list args;
    va_start(args, format);
    vsnprintf(line, sizeof line, format, args);
    va_end(args);
    if (allowance->left_out)
        cluster_say(t, level, "%s (%u similar lines were left out)", line, allowance->left_out);
    else
        cluster_say(t, level, "%s", line);
    allowance->left_out = 0;
}

/* ---- what the state and the counters show ---- */

static void watch_health(struct cluster_thread *t)
{
    const enum membership_health health = t->status->health;
    const enum membership_health before = t->trouble->logged_health;
    const unsigned self = t->shared->node;
    if (health == before || t->stop_us) return;
    t->trouble->logged_health = health;
    if (health == MEMBERSHIP_CUT_OFF && !(member_table_nodes(&t->status->table) & ~node_id_bit(self)))
        cluster_notify(t, self, CONFIG_LOG_WARNING,
                       "This node is linked with none of its seeds, and serves alone. If other nodes should "
                       "be running, check cluster-seeds");
    else if (health == MEMBERSHIP_CUT_OFF && before != MEMBERSHIP_STARTING)
        cluster_notify(t, self, CONFIG_LOG_WARNING,
                       "This node is cut off from all other members. It keeps serving, and merges its data "
                       "when a link is back. Check the network and the other nodes");
    else if (health == MEMBERSHIP_FAR_BEHIND)
        cluster_notify(t, self, CONFIG_LOG_WARNING,
                       "This node is more than 10 seconds behind a peer, so its clients read stale data. If "
                       "it does not catch up, check its load and the bandwidth of its links");
    else if (health == MEMBERSHIP_HEALTHY && before != MEMBERSHIP_STARTING)
        cluster_notify(t, self, CONFIG_LOG_NOTICE, "This node is no longer %s",
                       before == MEMBERSHIP_CUT_OFF ? "cut off" : "far behind");
}

static void note_since(_Atomic int64_t *since_us, bool is_so, int64_t now_us)
{
    if (!is_so || !atomic_load(since_us)) atomic_store(since_us, is_so ? now_us : 0);
}

/* The voter that is most likely the home, if the others that this node reaches could have elected it. */
static unsigned find_cut_voter(const struct cluster_thread *t, uint64_t voters, uint64_t in_reach)
{
    const uint64_t cut = voters & ~in_reach;
    if (!cut || 2 * __builtin_popcountll(cut) >= __builtin_popcountll(voters)) return 0;
    return cut & node_id_bit(t->trouble->last_home) ? t->trouble->last_home : (unsigned)__builtin_ctzll(cut);
}

/* For DOCTOR and /health/cluster. The voters are fragile if those in reach would be no majority without one
 * of them. */
static void watch_home(struct cluster_thread *t, const struct home_keys *keys)
{
    struct cluster *cluster = t->shared;
    const bool is_needed = keys && keys->count && atomic_load(&cluster->serves);
    const unsigned home = home_of_term(atomic_load(&cluster->home.serving_term));
    const uint64_t voters = atomic_load(&cluster->home.voters);
    const uint64_t in_reach = t->status->linked | node_id_bit(cluster->node);
    const bool has_home = home && in_reach & node_id_bit(home) && !atomic_load(&cluster->home.is_unheard);
    const int voters_in_reach = __builtin_popcountll(voters & in_reach);
    const bool is_fragile = 2 * (voters_in_reach - 1) <= __builtin_popcountll(voters);
    if (home) t->trouble->last_home = home;
    atomic_store(&cluster->voters_in_reach, (unsigned)voters_in_reach);
    atomic_store(&cluster->cut_voter, find_cut_voter(t, voters, in_reach));
    note_since(&cluster->homeless_since_us, is_needed && !has_home, t->now_us);
    note_since(&cluster->unfit_home_since_us, is_needed && has_home && condition_has_failed(t, home),
               t->now_us);
    note_since(&cluster->fragile_since_us, is_needed && has_home && is_fragile, t->now_us);
}

/* For /health/cluster. If all keys are home keys, no key needs a holder. */
static void watch_holders(struct cluster_thread *t, const struct home_keys *keys)
{
    struct cluster *cluster = t->shared;
    const bool is_needed = atomic_load(&cluster->serves) && !(keys && keys->has_all && !keys->has_moving);
    note_since(&cluster->holderless_since_us, is_needed && atomic_load(&cluster->spread.unserved), t->now_us);
}

static bool has_risen(uint64_t *seen, uint64_t now)
{
    const bool is_news = now != *seen;
    *seen = now;
    return is_news;
}

static void trouble_step(struct cluster_thread *t)
{
    struct cluster *cluster = t->shared;
    const uint32_t origins = atomic_load(&cluster->crdt.origins.known);
    unsigned shown = 0;
    if (has_risen(&t->trouble->refused_seen, atomic_load(&cluster->refused_changes)))
        cluster_complain(t, "This node has refused invalid changes from a peer, and may lack them until the "
                            "next repair. Check that all nodes run the same version");
    if (has_risen(&t->trouble->differing_seen, atomic_load(&cluster->differing_keys)))
        cluster_complain(t,
                         "Anti-entropy has repaired keys that differed although both nodes had the same "
                         "changes. Unless compaction has gone on without a member, this indicates a bug or "
                         "faulty memory: please send DOCTOR REPORT");
    if (origins >= CLUSTER_ORIGINS_MANY)
        cluster_complain(t,
                         "This node knows over %u origins of at most %u, because nodes have started while a "
                         "member was away. See WeftOriginsNearLimit in docs/operate/runbook.md",
                         CLUSTER_ORIGINS_MANY - 1, ORIGINS_MAX - 1);
    watch_health(t);
    struct home_keys *keys = home_current_keys(&cluster->home);
    watch_home(t, keys);
    watch_holders(t, keys);
    home_keys_release(keys);
    for (struct cluster_trouble *at = cluster->troubles; at < cluster->troubles + CLUSTER_TROUBLES; at++) {
        if (at->is_shown && t->now_us > at->heard_us + LASTS_US) show(at, NULL);
        shown += at->is_shown;
    }
    atomic_store(&cluster->trouble_count, shown);
    atomic_store(&cluster->has_duplicate_id,
                 t->duplicate_id_us && t->now_us <= t->duplicate_id_us + LASTS_US);
}

const struct cluster_protocol trouble_protocol = {PROTOCOL_STATE(trouble), .tick = trouble_step};
