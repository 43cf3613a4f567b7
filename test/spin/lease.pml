/* The lease (src/cluster/home/lease): elections, grants, copies, restarts and changes of voters.
 *
 * Checked: two nodes never have a lease at once. A committed entry is in the log of each later home with a lease,
 * unless a majority of the voters has lost its log or is forgotten at one time, and an election has reported that.
 *
 * A node restarts from a disk of one of the kinds in DISKS:
 *     WHOLE  its record, and all that it has acknowledged
 *     SHORT  its record, and any prefix of its log
 *     LOST   no record, and any prefix of its log
 *     OLD    an earlier record and log, which pass for whole
 * With SYNCS a node acknowledges only what it has synced. With STALLS a home may step down while its writer is open.
 *
 * What is abstracted:
 * - Time is an order of events. A grant ends at the home before it ends at the follower. A campaign, and the time for
 *   its first lease, ends before the wait after a later start does. A campaign ends before its votes lapse. The C
 *   code gets these from its time-outs and a bound on clock rates. A time-out passes when a step needs it to.
 * - Votes, grants and acknowledgements stay usable after their sender has moved on or restarted, as messages on their
 *   way do, and need never be used. All else that a node knows of another is up to date.
 * - The record is stored in the step that changes it, since the node is silent until then.
 * - What only serves progress is left out, which allows more: any free node may campaign, for any unused term above
 *   its promise; a home may step down at any time, which covers handovers, and that releases its followers.
 * - A home adds an entry only when its last one is committed.
 * - Every peer recognizes an old disk; how it does is left out.
 * - There is one group, already founded (see founding.pml), and one member table. Forgotten nodes may go on, but are
 *   no majority.
 * test/unit/cluster/lease_test.c runs the C code with clocks, late messages, member tables and several groups.
 *
 * A limit of the protocol, which must fail like a bug: UNRECOGNIZED only the last home recognizes an old disk.
 *
 * Seeded bugs:
 *     NO_WAIT                a node votes right after a start
 *     WHOLE_VOTES_AT_ONCE    ... if its log is whole
 *     VOTES_BOUND            ... or while its grant lasts
 *     BREAKS_PROMISE         it follows a lower term than it voted for
 *     FORGETS_PROMISE        ... after a restart
 *     TRUSTS_AT_ONCE         its grants count right after a start without a record
 *     VOTES_EMPTY            its vote counts before it has caught up
 *     SHORT_IS_WHOLE         ... if it has a record
 *     COVERS_BY_TERM         ... for any candidate with an entry of the last term that it followed
 *     FORGETS_FOLLOWED       ... and it takes that term from its log
 *     IGNORES_LOGS           it votes for a node with an older log
 *     COMPARES_HELD          ... unless it has synced its own
 *     ACKS_UNSYNCED          it acknowledges what a crash can take, and restarts as whole
 *     COMMITS_UNSYNCED       a home commits what it has not synced itself
 *     NO_FLOOR               a log is whole although a crash has undone its catching up
 *     ERASES_FIRST           a copy begins by erasing the log
 *     SWITCHES_LATE          a copy replaces the log after the node has left its home
 *     BELIEVES_OLD           the vote of a recognized old disk counts
 *     COUNTS_BEFORE_VERDICT  a candidate counts the vote of the peer that recognizes its disk
 *     REPLIES_STALLED        a stalled home releases its followers but goes on answering
 *     IGNORES_WRITER         it votes and follows while its writer is open
 *     TWO_AT_ONCE            two voters are added in one entry
 *     CHANGES_UNGRANTED      voters change again while the lease rests on earlier ones
 *     IGNORES_MEMBERS        the voters of an old log are taken for everybody
 *     OVERLOOKS_FORGOTTEN    no loss is reported if it takes forgotten voters to make the majority
 *     OVERLOOKS_ADDED        ... or a voter that the winner's log does not have yet */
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
#ifndef DISKS
#define DISKS WHOLE + SHORT + LOST /* the kinds of restart */
#endif
#ifndef RESTARTING
#define RESTARTING 15 /* the set of nodes that may restart */
#endif
#ifndef FORGETS
#define FORGETS 0
#endif
#ifndef WRITES
#define WRITES 0 /* entries other than the first of a term and changes of voters */
#endif

#define WHOLE 1
#define SHORT 2
#define LOST  4
#define OLD   8

#define TERMS   (CAMPAIGNS + 1)
#define ENTRIES (TERMS + NODES - FOUNDERS + FORGETS + WRITES + 1) /* with 0, the empty log; a bound of the search */
#define NOBODY  NODES

#define BIT(i)            (1 << (i))
#define HAS(set, i)       (((set) & BIT(i)) != 0)
#define COUNT(set)        (((set) & 1) + ((set) >> 1 & 1) + ((set) >> 2 & 1) + ((set) >> 3 & 1))
#define MAJORITY(set, of) (2 * COUNT((set) & (of)) > COUNT(of))

/* An entry stands for the log that ends with it. */
typedef entry {
    byte term, home, voters, before;
    short log /* the set of its entries */
};
entry entries[ENTRIES];
byte entry_count = 2;

#define INCLUDES(a, b)  ((entries[b].log & ~entries[a].log) == 0)
#define IS_BEFORE(a, b) (entries[a].term < entries[b].term || (entries[a].term == entries[b].term && (a) < (b)))

mtype = { FOLLOWER, CANDIDATE, HOME };
typedef node {
    mtype role;
    byte log, promised, followed;
#ifdef SYNCS
    byte held;        /* what it has synced */
    byte floor;       /* the log with which it came to vote, until that is synced */
#endif
#ifdef STALLS
    byte writer;      /* the term in which its shards still add entries, although it has stepped down */
#endif
#ifdef SWITCHES_LATE
    byte staged;
#endif
    byte knowers;     /* it relies on an old disk, and these peers recognize that */
    byte term;        /* that it campaigns for or leads */
    byte home;        /* that it follows and is bound to */
    byte target;      /* the entry to catch up with */
    bit waits, is_trusted, may_vote;
    bit has_voted;    /* for `promised`, while it was not trusted */
    byte votes;       /* until the first lease */
    byte restarted;   /* since its campaign began; until the first lease */
    byte full_votes;  /* that count for a majority */
    byte sure_votes;  /* of nodes that may vote */
    byte grants;      /* that have not ended */
    byte backers;     /* the majority whose grants make its lease; 0: it has none */
    byte acks;        /* of its newest entry, until that is committed */
    bit is_committed  /* its newest entry */
};
node n[NODES];

byte members, forgotten;
byte used_terms, restarts, forgets, writes;
byte committed = 1, lost; /* for the checks: the newest committed entry; nodes that have lost their log */
bit may_lose, is_reported;
hidden byte i, j;

#define VOTERS(a)  entries[n[a].log].voters
#define IN_TERM(a) (entries[n[a].log].term == n[a].term)
#ifdef SYNCS
#define HELD(a)           n[a].held
#define SET_FLOOR(a, e)   n[a].floor = (e == n[a].held -> 0 : e)
#define HAS_FLOOR(a, e)   (!IS_BEFORE(e, n[a].floor))
#else
#define HELD(a)           n[a].log
#define SET_FLOOR(a, e)   skip
#define HAS_FLOOR(a, e)   true
#endif
#if defined(STALLS) && !defined(IGNORES_WRITER)
#define IS_CLOSED(a) (n[a].writer == 0)
#else
#define IS_CLOSED(a) true
#endif
/* Whether `b` takes the flags of `a` for true. */
#ifdef BELIEVES_OLD
#define BELIEVES(b, a) true
#else
#define BELIEVES(b, a) (!HAS(n[a].knowers, b))
#endif
#define IS_EXCUSED (may_lose && is_reported)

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
    assert(IS_EXCUSED || INCLUDES(n[a].log, committed))
}

/* ---- time ---- */

inline become_follower(a)
{
    n[a].role = FOLLOWER;
    n[a].term = 0; n[a].votes = 0; n[a].full_votes = 0; n[a].sure_votes = 0; n[a].grants = 0; n[a].backers = 0;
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

/* ---- restarts ---- */

inline lose_log(a)
{
    n[a].may_vote = false;
    n[a].target = 0
}

inline regain_vote(a)
{
    if
    :: !n[a].may_vote -> SET_FLOOR(a, n[a].log)
    :: else
    fi;
    n[a].may_vote = true;
    n[a].target = 0;
    lost = lost & ~BIT(a)
}

inline begin_life(a)
{
    become_follower(a);
    for (i : 0 .. NODES - 1) { n[i].restarted = n[i].restarted | (n[i].role != FOLLOWER && n[i].backers == 0) << a }
    n[a].home = NOBODY; n[a].target = 0; n[a].has_voted = false;
#ifndef NO_WAIT
    n[a].waits = true
#endif
}

inline lose_state(a)
{
    n[a].may_vote = false; n[a].is_trusted = false;
    n[a].promised = entries[n[a].log].term; n[a].followed = 0;
    n[a].knowers = 0
}

/* A peer says that its disk is old. */
inline give_up_disk(a)
{
    begin_life(a);
    lose_state(a)
}

/* A crash keeps what was synced. During a switch that is either the old log or the new one. */
#define KEEPS_HELD(a, e) (e == n[a].log || e == HELD(a) || (INCLUDES(n[a].log, e) && INCLUDES(e, HELD(a))))
#ifdef NO_FLOOR
#define IS_WHOLE(a, e)   (n[a].may_vote && KEEPS_HELD(a, e))
#else
#define IS_WHOLE(a, e)   (n[a].may_vote && KEEPS_HELD(a, e) && HAS_FLOOR(a, e))
#endif
#define MAY_BE(kind)     (((DISKS) & kind) != 0)

inline restart(a, e, kind)
{
    restarts++;
    lost = lost | (!KEEPS_HELD(a, e) || !HAS_FLOOR(a, e)) << a;
    n[a].log = e;
    HELD(a) = e;
    SET_FLOOR(a, e);
#ifdef STALLS
    n[a].writer = 0;
#endif
    if
    :: kind == WHOLE
    :: kind == SHORT ->
#ifndef SHORT_IS_WHOLE
        n[a].may_vote = false
#else
        skip
#endif
    :: kind == LOST -> lose_state(a)
    :: kind == OLD ->
        n[a].may_vote = true; n[a].is_trusted = true;
        n[a].promised = entries[e].term; n[a].followed = entries[e].term;
#ifdef UNRECOGNIZED
        n[a].knowers = BIT(n[a].home)
#else
        n[a].knowers = BIT(NODES) - 1
#endif
    fi;
#ifdef FORGETS_PROMISE
    n[a].promised = entries[e].term;
#endif
#ifdef FORGETS_FOLLOWED
    n[a].followed = entries[e].term;
#endif
    begin_life(a);
#ifdef WHOLE_VOTES_AT_ONCE
    n[a].waits = kind != WHOLE
#endif
}

/* ---- election.c ---- */

#define MAY_CAMPAIGN(a, t) (t <= TERMS && !HAS(used_terms, t) && t > n[a].promised && n[a].log != 0 && IS_CLOSED(a))

inline campaign(a, t)
{
    become_free(a);
    used_terms = used_terms | BIT(t);
    n[a].role = CANDIDATE;
    n[a].term = t
}

#if defined(IGNORES_LOGS)
#define IS_BEHIND(a, b) false
#elif defined(COMPARES_HELD)
#define IS_BEHIND(a, b) IS_BEFORE(n[a].log, HELD(b))
#else
#define IS_BEHIND(a, b) IS_BEFORE(n[a].log, n[b].log)
#endif
#define WOULD_VOTE(a, b) (HAS(members, a) && n[b].role == CANDIDATE && n[b].term > n[a].promised && \
                          n[b].term > n[a].term && !IS_BEHIND(b, a) && IS_CLOSED(a))

/* The log of `b` has each committed entry that `a` may have lost. */
#ifdef COVERS_BY_TERM
#define COVERS(b, a) (entries[n[b].log].term >= n[a].followed)
#else
#define COVERS(b, a) (entries[n[b].log].term > n[a].followed || \
                      (entries[n[b].log].term == n[a].followed && entries[n[b].log].home == b))
#endif
#ifdef VOTES_EMPTY
#define COUNTS_FOR(a, b) true
#else
#define COUNTS_FOR(a, b) (BELIEVES(b, a) && (n[a].may_vote || (n[a].is_trusted && COVERS(b, a))))
#endif

inline vote(a, b)
{
    become_free(a);
    if
    :: n[b].role == CANDIDATE -> /* it may have ended during the wait */
        n[a].promised = n[b].term;
        n[a].has_voted = !n[a].is_trusted;
        n[b].votes = n[b].votes | BIT(a);
        n[b].full_votes = n[b].full_votes | COUNTS_FOR(a, b) << a;
        n[b].sure_votes = n[b].sure_votes | (BELIEVES(b, a) && n[a].may_vote) << a;
#if ((DISKS) & OLD) && !defined(COUNTS_BEFORE_VERDICT)
        if
        :: HAS(n[b].knowers, a) -> give_up_disk(b)
        :: else
        fi
#endif
    :: else
    fi
}

#ifdef IGNORES_MEMBERS
#define EVERYBODY(a) (VOTERS(a) & ~forgotten)
#else
#define EVERYBODY(a) ((VOTERS(a) | members) & ~forgotten)
#endif
#define HAS_MAJORITY(a)  (n[a].may_vote && MAJORITY(n[a].full_votes | BIT(a), VOTERS(a)))
#define HAS_EVERYBODY(a) ((EVERYBODY(a) & ~(n[a].votes | BIT(a))) == 0 && MAJORITY(n[a].votes | BIT(a), VOTERS(a)))

/* The nodes that may lack what they have acknowledged could have committed an entry by themselves: as a majority of
 * the voters, or of the voters with one that was added in an entry which is lost too. */
#ifdef OVERLOOKS_FORGOTTEN
#define UNSURE(a) (n[a].votes & ~n[a].sure_votes | (!n[a].may_vote) << a)
#else
#define UNSURE(a) (members & ~(n[a].sure_votes | n[a].may_vote << a) | forgotten)
#endif
#ifdef OVERLOOKS_ADDED
#define MAY_HAVE_LOST(a) MAJORITY(UNSURE(a), VOTERS(a))
#else
#define MAY_HAVE_LOST(a) (2 * COUNT(UNSURE(a) & VOTERS(a)) + ((UNSURE(a) & ~VOTERS(a)) != 0) > COUNT(VOTERS(a)))
#endif

/* ---- home.c ---- */

inline become_home(a)
{
    is_reported = is_reported || (!HAS_MAJORITY(a) && MAY_HAVE_LOST(a));
    n[a].role = HOME;
    n[a].promised = n[a].term; n[a].followed = n[a].term;
    n[a].is_trusted = true; n[a].has_voted = false;
    n[a].full_votes = 0; n[a].sure_votes = 0;
    regain_vote(a)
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

#ifdef COMMITS_UNSYNCED
#define MAY_COMMIT(a) MAJORITY(n[a].acks, VOTERS(a))
#else
#define MAY_COMMIT(a) (MAJORITY(n[a].acks, VOTERS(a)) && HAS(n[a].acks, a))
#endif

inline acknowledge(from, to)
{
    n[to].acks = n[to].acks | BIT(from);
    if
    :: MAY_COMMIT(to) ->
        n[to].is_committed = true;
        n[to].acks = 0;
        assert(IS_EXCUSED || INCLUDES(n[to].log, committed) || INCLUDES(committed, n[to].log));
        committed = (INCLUDES(n[to].log, committed) -> n[to].log : committed)
    :: else
    fi
}

inline add_entry(a, in_term, new_voters)
{
    entries[entry_count].term = in_term;
    entries[entry_count].home = a;
    entries[entry_count].voters = new_voters;
    entries[entry_count].before = n[a].log;
    entries[entry_count].log = entries[n[a].log].log | BIT(entry_count);
    n[a].log = entry_count;
    entry_count++;
    n[a].is_committed = false
}

#define MAY_WRITE (writes < WRITES && entry_count < ENTRIES)

#ifdef STALLS
inline step_down_stalled(a)
{
    n[a].writer = n[a].term;
#ifdef REPLIES_STALLED
    i = n[a].backers;
    become_follower(a);
    n[a].backers = i
#else
    become_follower(a)
#endif
}
#endif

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
    n[a].promised = n[b].term; n[a].followed = n[b].term;
    n[a].home = b;
    n[a].target = 0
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
    if
    :: !n[a].is_trusted -> end_wait(a)
    :: else
    fi;
    if
    :: n[b].backers != 0 -> n[a].is_trusted = true; n[a].target = n[b].log
    :: else
    fi
}

#ifdef ACKS_UNSYNCED
#define ACKED(a) n[a].log
#else
#define ACKED(a) HELD(a)
#endif

/* What follows from each step of `a`: it grants, catches up and acknowledges, also to a home that it has left. */
inline answer(a)
{
    i = n[a].home;
    if
    :: i != NOBODY ->
        n[i].grants = n[i].grants | (n[a].is_trusted && BELIEVES(i, a)) << a;
        if
        :: n[a].target != 0 && entries[n[a].log].term == n[i].term && INCLUDES(n[a].log, n[a].target) -> regain_vote(a)
        :: else
        fi
    :: else
    fi;
    i = entries[n[a].log].home;
    if
    :: n[i].role == HOME && IN_TERM(i) && !n[i].is_committed && n[a].log == n[i].log && ACKED(a) == n[a].log &&
       n[a].may_vote && BELIEVES(i, a) -> acknowledge(a, i)
    :: else
    fi;
    note_loss();
    for (i : 0 .. NODES - 1) { /* fewer states: `followed` is read only while a node may not vote */
        n[i].followed = (n[i].may_vote && !(restarts < RESTARTS && MAY_BE(SHORT)) -> 0 : n[i].followed)
    }
}

/* ---- the caller: streams and copies ---- */

#define IS_STREAMED(a, b) (n[a].home == b && IN_TERM(b) && n[a].log != n[b].log)

/* A copy or a patch changes nothing until it is complete, so it is one step. A copy onto a log ends like a patch and
 * the entries after it. */
inline take_entry(a, b)
{
    if
    :: n[a].log == 0 -> n[a].log = n[b].log
    :: n[a].log != 0 && !INCLUDES(n[b].log, n[a].log) ->
        do
        :: INCLUDES(n[b].log, n[a].log) -> break
        :: else -> n[a].log = entries[n[a].log].before
        od
    :: else ->
        do
        :: n[a].log++;
            if
            :: HAS(entries[n[b].log].log, n[a].log) -> break
            :: else
            fi
        od
    fi
}

inline forget(a)
{
    forgets++;
    forgotten = forgotten | BIT(a)
}

/* ---- steps ---- */

#define STEP(guard, action) :: d_step { (guard) -> action; skip }

/* Forgotten nodes are no majority by themselves, of the present voters or of those after a removal. */
#define MAY_FORGET(a) (forgets < FORGETS && HAS(members & ~forgotten, a) && \
                       !MAJORITY(forgotten | BIT(a), BIT(FOUNDERS) - 1))

#define TERM(t) :: MAY_CAMPAIGN(a, t) -> k = t
#define SET(s)  :: MAY_EXTEND(a, s) -> k = s
#if NODES == 3
#define SETS SET(1) SET(2) SET(3) SET(4) SET(5) SET(6)
#else
#define SETS SET(1) SET(2) SET(3) SET(4) SET(5) SET(6) SET(7) SET(8) SET(9) SET(10) SET(11) SET(12) SET(13) SET(14)
#endif

proctype alone(byte a)
{
    byte k, kind;
end:
    do
    :: atomic {
        if
        STEP(n[a].role == CANDIDATE && (HAS_MAJORITY(a) || HAS_EVERYBODY(a)), become_home(a))
        STEP(n[a].role == HOME && !IN_TERM(a) && entry_count < ENTRIES, add_entry(a, n[a].term, VOTERS(a)))
        STEP(n[a].is_committed && MAY_WRITE, writes++; add_entry(a, n[a].term, VOTERS(a)))
        STEP(MAY_CHANGE(a) && TO_ADD(a, a), add_entry(a, n[a].term, VOTERS(a) | BIT(a)))
#ifdef TWO_AT_ONCE
        STEP(MAY_CHANGE(a) && VOTERS(a) != members, add_entry(a, n[a].term, members))
#endif
        STEP(n[a].role == HOME, become_follower(a))
        STEP(MAY_FORGET(a), forget(a))
#ifdef SYNCS
        STEP(n[a].held != n[a].log, n[a].held = n[a].log; n[a].floor = 0)
#endif
#ifdef STALLS
        STEP(n[a].role == HOME && n[a].writer == 0, step_down_stalled(a))
        STEP(n[a].writer != 0 && MAY_WRITE, writes++; add_entry(a, n[a].writer, VOTERS(a)))
        STEP(n[a].writer != 0, n[a].writer = 0)
#endif
#ifdef SWITCHES_LATE
        STEP(n[a].staged != 0, n[a].log = n[a].staged; n[a].staged = 0)
#endif
#if (DISKS) & OLD
        STEP(n[a].knowers != 0, give_up_disk(a))
#endif
        :: if TERM(2) TERM(3) TERM(4) fi; skip; d_step { campaign(a, k); skip }
        :: if SETS fi; skip; d_step { extend_lease(a, k); skip }
        :: restarts < RESTARTS && HAS(members & RESTARTING, a) -> /* with any prefix of `log` or of `held` */
            if
            :: k = n[a].log
            :: !INCLUDES(n[a].log, HELD(a)) -> k = HELD(a)
            fi;
            do
            :: k != 0 -> k = entries[k].before
            :: MAY_BE(WHOLE) && IS_WHOLE(a, k) -> kind = WHOLE; break
            :: MAY_BE(SHORT) && n[a].is_trusted -> kind = SHORT; break
            :: MAY_BE(LOST) -> kind = LOST; break
            :: MAY_BE(OLD) && k != 0 -> kind = OLD; break
            :: k == 0 -> break
            od;
            skip;
            d_step { if :: kind != 0 -> restart(a, k, kind) :: else fi; skip }
        fi;
        skip;
        d_step { k = 0; kind = 0; answer(a); skip }
    }
    od
}

#ifdef BREAKS_PROMISE
#define MAY_FOLLOW(a, b) true
#else
#define MAY_FOLLOW(a, b) (n[b].term >= n[a].promised)
#endif

proctype towards(byte a; byte b)
{
end:
    do
    :: atomic {
        if
        STEP(WOULD_VOTE(a, b), vote(a, b))
        STEP(n[b].role == HOME && n[a].home != b && MAY_FOLLOW(a, b) && IS_CLOSED(a), begin_to_follow(a, b))
        STEP(n[b].role == HOME && n[b].backers != 0 && n[b].term < n[a].promised && IS_CLOSED(a),
             disprove_promise(a, b))
        STEP(n[a].home == b && n[b].backers != 0 && !n[a].may_vote && n[a].target == 0, recover(a, b))
        STEP(IS_STREAMED(a, b), take_entry(a, b))
#ifdef ERASES_FIRST
        STEP(n[a].home == b && n[a].log != 0, n[a].log = 0; lose_log(a))
#endif
#ifdef SWITCHES_LATE
        STEP(IS_STREAMED(a, b) && n[a].staged == 0, n[a].staged = n[b].log)
#endif
        STEP(MAY_CHANGE(a) && (TO_ADD(b, a) || TO_REMOVE(b, a)), add_entry(a, n[a].term, VOTERS(a) ^ BIT(b)))
        fi;
        skip;
        d_step { answer(a); skip }
    }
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
            n[a].log = a < FOUNDERS; HELD(a) = a < FOUNDERS;
            n[a].promised = a < FOUNDERS; n[a].followed = a < FOUNDERS;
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
