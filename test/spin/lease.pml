/* The lease (src/cluster/home/lease): elections, grants, restarts and changes of voters.
 *
 * Checked: two nodes never have a lease at once. A committed entry is in the log of each later home with a lease,
 * unless a majority of the voters has lost its log or is forgotten at one time.
 *
 * What is abstracted:
 * - Time is an order of events. A grant ends at the home before it ends at the follower. A campaign, and the time for
 *   its first lease, ends before the wait after a later start does. A campaign ends before its votes lapse. The C
 *   code gets these from its time-outs and a bound on clock rates. A time-out passes when a step needs it to.
 * - Votes, grants and acknowledgements stay usable after their sender has moved on or restarted, as messages on their
 *   way do, and need never be used. All else that a node knows of another is up to date.
 * - What only serves progress is left out, which allows more: any free node may campaign, for any unused term above
 *   its promise; a home may step down at any time, which covers handovers, and that releases its followers.
 * - A home steps down when its shards have stopped. Its entries are the first of its term and changes of voters.
 * - There is one group, already founded, and one member table. Forgotten nodes may go on, but are no majority.
 * test/unit/cluster/lease_test.c runs the C code with clocks, late messages, member tables and several groups.
 *
 * Seeded bugs: NO_WAIT a node votes right after a start; VOTES_BOUND ... or while its grant lasts; BREAKS_PROMISE it
 * follows a lower term than it voted for; TRUSTS_AT_ONCE its grants count right after a start; VOTES_EMPTY its vote
 * counts before it has caught up; IGNORES_LOGS it votes for a node with an older log; TWO_AT_ONCE two voters are added
 * in one entry; CHANGES_UNGRANTED voters change again while the lease rests on earlier ones; IGNORES_MEMBERS the voters
 * of an old log are taken for everybody. */
#ifndef NODES
#define NODES 3
#endif
#ifndef FOUNDERS
#define FOUNDERS NODES /* the others join */
#endif
#ifndef CAMPAIGNS
#define CAMPAIGNS 2
#endif
#ifndef RESTARTS
#define RESTARTS 1
#endif
#ifndef FORGETS
#define FORGETS 0
#endif

#define TERMS   (CAMPAIGNS + 1)
#define ENTRIES (TERMS + NODES - FOUNDERS + FORGETS + 1) /* with 0, the empty log; a bound of the search */
#define NOBODY  NODES
#if NODES == 3
#define CHOICE_MAX 7
#else
#define CHOICE_MAX 15
#endif

#define BIT(i)            (1 << (i))
#define HAS(set, i)       (((set) & BIT(i)) != 0)
#define COUNT(set)        (((set) & 1) + ((set) >> 1 & 1) + ((set) >> 2 & 1) + ((set) >> 3 & 1))
#define MAJORITY(set, of) (2 * COUNT((set) & (of)) > COUNT(of))

/* An entry stands for the log that ends with it. */
typedef entry {
    byte term, voters;
    short log /* the set of its entries */
};
entry entries[ENTRIES];
byte entry_count = 2;

#define INCLUDES(a, b)  ((entries[b].log & ~entries[a].log) == 0)
#define IS_BEFORE(a, b) (entries[a].term < entries[b].term || (entries[a].term == entries[b].term && (a) < (b)))

mtype = { FOLLOWER, CANDIDATE, HOME };
typedef node {
    mtype role;
    byte log, promised;
    byte term;        /* that it campaigns for or leads */
    byte home;        /* that it follows and is bound to */
    byte target;      /* the entry to catch up with */
    bit waits, is_trusted, may_vote;
    bit has_voted;    /* for `promised`, while it was not trusted */
    byte votes;       /* until the first lease */
    byte restarted;   /* since its campaign began; until the first lease */
    byte full_votes;  /* of nodes that may vote */
    byte grants;      /* that have not ended */
    byte backers;     /* the majority whose grants make its lease; 0: it has none */
    byte acks;        /* of its newest entry, until that is committed */
    bit is_committed  /* its newest entry */
};
node n[NODES];

byte members, forgotten;
byte used_terms, restarts, forgets;
byte committed = 1, lost; /* for the checks: the newest committed entry; nodes that have lost their log */
bit may_lose;
hidden byte i, j;

#define VOTERS(a)  entries[n[a].log].voters
#define IN_TERM(a) (entries[n[a].log].term == n[a].term)

/* ---- the checks ---- */

inline note_loss()
{
    for (j : 1 .. ENTRIES - 1) {
        may_lose = may_lose || (j < entry_count && INCLUDES(j, committed) &&
                                MAJORITY(lost | forgotten, entries[j].voters))
    }
}

inline check_lease(a)
{
    for (i : 0 .. NODES - 1) { assert(i == a || n[i].backers == 0) }
    assert(may_lose || INCLUDES(n[a].log, committed))
}

/* ---- time ---- */

inline become_follower(a)
{
    n[a].role = FOLLOWER;
    n[a].term = 0; n[a].votes = 0; n[a].full_votes = 0; n[a].grants = 0; n[a].backers = 0;
    n[a].acks = 0; n[a].is_committed = 0; n[a].restarted = 0;
    for (j : 0 .. NODES - 1) {
        if
        :: n[j].home == a -> n[j].home = NOBODY; n[j].target = 0
        :: else
        fi
    }
}

/* LEASE_US passes without a grant of `a`. */
inline end_grants(a)
{
    for (i : 0 .. NODES - 1) {
        n[i].grants = n[i].grants & ~BIT(a);
        if
        :: HAS(n[i].backers, a) -> become_follower(i)
        :: else
        fi
    }
}

/* Those that began before `a` started, if `is_wait`; or else those that it has voted in. */
inline end_campaigns(a, is_wait)
{
    for (i : 0 .. NODES - 1) {
        if
        :: (is_wait -> HAS(n[i].restarted, a) : HAS(n[i].votes, a) && n[i].role == CANDIDATE) -> become_follower(i)
        :: else
        fi
    }
}

inline end_wait(a)
{
    if
    :: n[a].waits -> end_grants(a); end_campaigns(a, true); n[a].waits = false
    :: else
    fi
}

/* Until is_free(). */
inline become_free(a)
{
    become_follower(a);
    end_wait(a);
#ifndef VOTES_BOUND
    if
    :: n[a].home != NOBODY -> end_grants(a)
    :: else
    fi;
#endif
    n[a].home = NOBODY; n[a].target = 0
}

/* ---- election.c ---- */

#define MAY_CAMPAIGN(a, t) (t <= TERMS && !HAS(used_terms, t) && t > n[a].promised && n[a].log != 0)

inline campaign(a, t)
{
    become_free(a);
    used_terms = used_terms | BIT(t);
    n[a].role = CANDIDATE;
    n[a].term = t
}

#ifdef IGNORES_LOGS
#define IS_BEHIND(a, b) false
#else
#define IS_BEHIND(a, b) IS_BEFORE(n[a].log, n[b].log)
#endif
#define WOULD_VOTE(a, b) (HAS(members, a) && n[b].role == CANDIDATE && n[b].term > n[a].promised && \
                          n[b].term > n[a].term && !IS_BEHIND(b, a))

inline vote(a, b)
{
    become_free(a);
    if
    :: n[b].role == CANDIDATE -> /* it may have ended during the wait */
        n[a].promised = n[b].term;
        n[a].has_voted = !n[a].is_trusted;
        n[b].votes = n[b].votes | BIT(a);
#ifdef VOTES_EMPTY
        n[b].full_votes = n[b].full_votes | BIT(a)
#else
        n[b].full_votes = n[b].full_votes | n[a].may_vote << a
#endif
    :: else
    fi
}

#ifdef IGNORES_MEMBERS
#define EVERYBODY(a) (VOTERS(a) & ~forgotten)
#else
#define EVERYBODY(a) ((VOTERS(a) | members) & ~forgotten)
#endif
#define WINS(a) ((n[a].may_vote && MAJORITY(n[a].full_votes | BIT(a), VOTERS(a))) || \
                 ((EVERYBODY(a) & ~(n[a].votes | BIT(a))) == 0 && MAJORITY(n[a].votes | BIT(a), VOTERS(a))))

/* ---- home.c ---- */

inline become_home(a)
{
    n[a].role = HOME;
    n[a].promised = n[a].term;
    n[a].may_vote = true; n[a].is_trusted = true; n[a].has_voted = false;
    n[a].full_votes = 0;
    lost = lost & ~BIT(a)
}

/* `set` is a smallest majority. */
#define MAY_EXTEND(a, set) (n[a].role == HOME && n[a].backers != set && COUNT(set) == COUNT(VOTERS(a)) / 2 + 1 && \
                            (set & ~((n[a].grants | BIT(a)) & VOTERS(a))) == 0)

inline extend_lease(a, set)
{
    n[a].backers = set;
    n[a].votes = 0; n[a].restarted = 0;
    check_lease(a)
}

inline acknowledge(from, to)
{
    n[to].acks = n[to].acks | BIT(from);
    if
    :: n[to].is_committed -> n[to].acks = 0
    :: !n[to].is_committed && MAJORITY(n[to].acks, VOTERS(to)) ->
        n[to].is_committed = true;
        n[to].acks = 0;
        assert(may_lose || INCLUDES(n[to].log, committed) || INCLUDES(committed, n[to].log));
        committed = (INCLUDES(n[to].log, committed) -> n[to].log : committed);
        note_loss()
    :: else
    fi
}

inline add_entry(writer, new_voters)
{
    entries[entry_count].term = n[writer].term;
    entries[entry_count].voters = new_voters;
    entries[entry_count].log = entries[n[writer].log].log | BIT(entry_count);
    n[writer].log = entry_count;
    entry_count++;
    n[writer].is_committed = false;
    note_loss();
    acknowledge(writer, writer)
}

#ifdef CHANGES_UNGRANTED
#define IS_GRANTED(a) (n[a].backers != 0)
#else
#define IS_GRANTED(a) MAJORITY(n[a].backers, VOTERS(a))
#endif
#define MAY_CHANGE(a)    (n[a].is_committed && IS_GRANTED(a) && entry_count < ENTRIES)
#define IS_CURRENT(b, a) (n[b].home == a && n[b].may_vote && entries[n[b].log].term == n[a].term)
#define TO_ADD(b, a)     (!HAS(VOTERS(a) | forgotten, b) && (a == b || IS_CURRENT(b, a)))
#define TO_REMOVE(b, a)  (a != b && HAS(VOTERS(a) & forgotten, b))

/* ---- follower.c ---- */

inline lose_log(a)
{
    n[a].may_vote = false;
    n[a].target = 0
}

/* What `a` then says to its home `b`. */
inline answer(a, b)
{
    n[b].grants = n[b].grants | n[a].is_trusted << a;
    if
    :: n[a].target != 0 && entries[n[a].log].term == n[b].term && INCLUDES(n[a].log, n[a].target) ->
        n[a].may_vote = true;
        n[a].target = 0;
        lost = lost & ~BIT(a)
    :: else
    fi;
    if
    :: n[a].may_vote && n[a].log == n[b].log && IN_TERM(b) -> acknowledge(a, b)
    :: else
    fi
}

inline begin_to_follow(a, b)
{
    become_follower(a);
    members = members | BIT(a);
    if
    :: entries[n[a].log].term > n[b].term -> lose_log(a)
    :: else
    fi;
#ifdef TRUSTS_AT_ONCE
    n[a].is_trusted = true;
#endif
    n[a].is_trusted = n[a].is_trusted || (n[a].has_voted && n[a].promised == n[b].term);
    n[a].has_voted = false;
    n[a].promised = n[b].term;
    n[a].home = b;
    n[a].target = 0;
    answer(a, b)
}

/* The votes of `a` lapse and its grants end. Then `b` may still have its lease. */
inline disprove_promise(a, b)
{
    end_campaigns(a, false);
    if
    :: n[a].home != NOBODY -> end_grants(a); n[a].home = NOBODY; n[a].target = 0
    :: else
    fi;
    if
    :: n[b].backers != 0 -> begin_to_follow(a, b)
    :: else
    fi
}

inline recover(a, b)
{
    end_wait(a);
    if
    :: n[b].backers != 0 -> n[a].is_trusted = true; n[a].target = n[b].log; answer(a, b)
    :: else
    fi
}

/* ---- the caller: streams, copies and restarts ---- */

#define IS_STREAMED(a, b) (n[a].home == b && IN_TERM(b) && n[a].log != n[b].log)

inline take_entry(a, b)
{
    if
    :: n[a].log == 0 -> n[a].log = n[b].log /* a copy ends */
    :: n[a].log != 0 && !INCLUDES(n[b].log, n[a].log) -> /* a copy begins */
        n[a].log = 0;
        lose_log(a);
        lost = lost | BIT(a);
        note_loss()
    :: else ->
        do
        :: n[a].log++;
            if
            :: HAS(entries[n[b].log].log, n[a].log) -> break
            :: else
            fi
        od
    fi;
    answer(a, b)
}

/* With its log, with an older one, or with none. */
#define MAY_RESTART(a, e) (restarts < RESTARTS && HAS(members, a) && e < entry_count && INCLUDES(n[a].log, e))

inline restart(a, e)
{
    restarts++;
    become_follower(a);
    lose_log(a);
    for (i : 0 .. NODES - 1) { n[i].restarted = n[i].restarted | (n[i].role != FOLLOWER && n[i].backers == 0) << a }
    lost = lost | (e != n[a].log) << a;
    note_loss();
    n[a].log = e;
    n[a].promised = entries[e].term;
    n[a].home = NOBODY;
    n[a].is_trusted = false; n[a].has_voted = false;
#ifndef NO_WAIT
    n[a].waits = true
#endif
}

inline forget(a)
{
    forgets++;
    forgotten = forgotten | BIT(a);
    note_loss()
}

/* ---- steps ---- */

#define STEP(guard, action) :: d_step { (guard) -> action; skip }

/* Forgotten nodes are no majority by themselves, of the present voters or of those after a removal. */
#define MAY_FORGET(a) (forgets < FORGETS && HAS(members & ~forgotten, a) && \
                       !MAJORITY(forgotten | BIT(a), BIT(FOUNDERS) - 1))

proctype alone(byte a)
{
    byte k;
end:
    do
    STEP(n[a].role == CANDIDATE && WINS(a), become_home(a))
    STEP(n[a].role == HOME && !IN_TERM(a) && entry_count < ENTRIES, add_entry(a, VOTERS(a)))
    STEP(MAY_CHANGE(a) && TO_ADD(a, a), add_entry(a, VOTERS(a) | BIT(a)))
#ifdef TWO_AT_ONCE
    STEP(MAY_CHANGE(a) && VOTERS(a) != members, add_entry(a, members))
#endif
    STEP(n[a].role == HOME, become_follower(a))
    STEP(MAY_FORGET(a), forget(a))
    :: atomic { /* steps that take a term, a set of nodes or an entry */
        select (k : 0 .. CHOICE_MAX);
        if
        STEP(MAY_CAMPAIGN(a, k), campaign(a, k))
        STEP(MAY_EXTEND(a, k), extend_lease(a, k))
        STEP(MAY_RESTART(a, k), restart(a, k))
        :: else
        fi;
        k = 0
    }
    od
}

proctype towards(byte a; byte b)
{
end:
    do
    STEP(WOULD_VOTE(a, b), vote(a, b))
#ifdef BREAKS_PROMISE
    STEP(n[b].role == HOME && n[a].home != b, begin_to_follow(a, b))
#else
    STEP(n[b].role == HOME && n[a].home != b && n[b].term >= n[a].promised, begin_to_follow(a, b))
#endif
    STEP(n[b].backers != 0 && n[b].term < n[a].promised, disprove_promise(a, b))
    STEP(n[a].home == b && n[b].backers != 0 && !n[a].may_vote && n[a].target == 0, recover(a, b))
    STEP(IS_STREAMED(a, b), take_entry(a, b))
    STEP(MAY_CHANGE(a) && (TO_ADD(b, a) || TO_REMOVE(b, a)), add_entry(a, VOTERS(a) ^ BIT(b)))
    od
}

/* Node 0 has won term 1, and the founders have its first entry. */
init
{
    byte a, b;
    atomic {
        members = BIT(FOUNDERS) - 1;
        used_terms = BIT(1);
        entries[1].term = 1; entries[1].voters = members; entries[1].log = BIT(1);
        n[0].term = 1; n[0].grants = members & ~1; n[0].is_committed = true;
        for (a : 0 .. NODES - 1) {
            n[a].role = (a == 0 -> HOME : FOLLOWER);
            n[a].home = (a > 0 && a < FOUNDERS -> 0 : NOBODY);
            n[a].log = a < FOUNDERS; n[a].promised = a < FOUNDERS;
            n[a].is_trusted = a < FOUNDERS; n[a].may_vote = a < FOUNDERS;
            run alone(a);
            for (b : 0 .. NODES - 1) {
                if
                :: a != b -> run towards(a, b)
                :: else
                fi
            }
        }
    }
}
