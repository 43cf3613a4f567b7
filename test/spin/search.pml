/* A query that runs in slices, and yet answers as of one moment (src/search/shard/queries.c, src/search/run/collect.c).
 *
 * The query counts the matches and finds the best. It works with all partitions locked until its allowance is used up,
 * visits them one at a time, and locks all again to catch up. Meanwhile documents change, parts are built anew, and the
 * index may be dropped and created again. Each document is a segment of its own, so a pass can stop after any.
 * Claims: the answer is that of the moment at which the run settles; no document is counted twice; a dropped index is
 * not visited; nothing deadlocks. Scores, expiry and moves of partitions are left out.
 * Seeded bugs: NO_CATCH_UP (it settles without visiting again what it has seen), NO_RESTART (it settles although too
 * many hits are stale), VISITS_DROPPED (a slice does not look whether the index is dropped), SEES_TOO_MUCH (a pass that
 * has paused counts what was written meanwhile as seen), REUSES_VERSIONS (a new part counts from the start). */
#define DOCS 3 /* the first two are in partition 0 */
#ifndef WRITES
#define WRITES 2
#endif
#define ROUNDS 2 /* after which the doubled allowance is enough for everything */
#define SLOTS  (DOCS + WRITES * 2)
#define FIRST(p)     (2 * (p))
#define END(p)       (2 + (p))
#define PARTITION(d) ((d) / 2)
#define RANK(d)      (value[d] * DOCS + (d)) /* the highest is the best */

bool held[2], is_dropped;
byte value[DOCS];   /* 0: it does not match */
byte version[DOCS]; /* of its last change */
byte counter[2];    /* the part's version */

/* The run. */
byte seen[2], target[2], next[2];
bool is_counted[DOCS], has_revisited, has_paused;
byte hit_rank[SLOTS], hit_version[SLOTS], hits, most = 2; /* one is wanted, and one is spare */
hidden byte i, worst, best;

inline lock(p)    { atomic { !held[p] -> held[p] = true } }
inline lock_all() { lock(0); lock(1) }
inline unlock_all() { held[0] = false; held[1] = false }

inline build(p)
{
#ifdef REUSES_VERSIONS
    counter[p] = 0;
#endif
    for (i : FIRST(p) .. END(p) - 1) { counter[p]++; version[i] = counter[p] }
}

inline offer(d)
{
    worst = hits;
    if
    :: hits < most -> hits++
    :: else ->
        worst = 0;
        for (i : 1 .. hits - 1) { worst = (hit_rank[i] < hit_rank[worst] -> i : worst) }
    fi;
    if
    :: RANK(d) > hit_rank[worst] -> hit_rank[worst] = RANK(d); hit_version[worst] = version[d]
    :: else
    fi
}

inline examine(p, d)
{
    is_counted[d] = is_counted[d] && (seen[p] == 0 || version[d] <= seen[p]); /* drop_changed */
    if
    :: version[d] > seen[p] && version[d] <= target[p] && value[d] > 0 ->
        assert(!is_counted[d]);
        is_counted[d] = true;
        offer(d)
    :: else
    fi
}

/* run_visit. It sets has_paused if its work is used up. */
inline visit(p, may_pause)
{
    assert(held[p] && !is_dropped);
    do
    :: !has_paused && counter[p] > seen[p] ->
        has_revisited = has_revisited || seen[p] > 0 || target[p] > 0;
        target[p] = (target[p] > 0 -> target[p] : counter[p]);
        do
        :: FIRST(p) + next[p] < END(p) -> d_step { examine(p, FIRST(p) + next[p]); next[p]++ }
        :: FIRST(p) + next[p] < END(p) && may_pause -> has_paused = true; break
        :: else ->
#ifdef SEES_TOO_MUCH
            target[p] = counter[p];
#endif
            seen[p] = target[p]; target[p] = 0; next[p] = 0;
            break
        od
    :: else -> break
    od
}

inline begin_collecting()
{
    for (i : 0 .. 1) { seen[i] = 0; target[i] = 0; next[i] = 0 };
    for (i : 0 .. DOCS - 1) { is_counted[i] = false };
    for (i : 0 .. SLOTS - 1) { hit_rank[i] = 0; hit_version[i] = 0 };
    hits = 0
}

/* run_settle, and the comparison with the documents. */
inline settle()
{
    best = 0;
    for (i : 0 .. hits - 1) {
        if
        :: has_revisited && hit_version[i] != version[hit_rank[i] % DOCS]
        :: else -> best = (hit_rank[i] > best -> hit_rank[i] : best)
        fi
    };
    if
#ifndef NO_RESTART
    :: hits == most && best == 0 -> most = SLOTS; begin_collecting()
#endif
    :: else ->
        for (i : 0 .. DOCS - 1) { assert(is_counted[i] == (value[i] > 0) && (value[i] == 0 || RANK(i) <= best)) };
        assert(best == 0 || best == RANK(best % DOCS));
        is_settled = true
    fi
}

/* One step of visit_some. A partition that is busy is passed over. */
inline visit_alone(p)
{
    do
    :: atomic { held[p] -> break }
    :: lock(p);
        atomic {
            if
#ifndef VISITS_DROPPED
            :: is_dropped
#endif
            :: else -> visit(p, true)
            fi;
            held[p] = false;
            if
            :: has_paused -> has_paused = false
            :: else -> break
            fi
        }
    od
}

proctype query()
{
    byte round;
    bool is_settled;
    do
    :: lock_all();
        atomic {
            if
            :: is_dropped -> d_step { begin_collecting(); most = 2; has_revisited = false; is_dropped = false }
            :: else
            fi;
            round++;
            do
            :: !is_settled && !has_paused ->
#ifdef NO_CATCH_UP
                for (i : 0 .. 1) { seen[i] = (seen[i] > 0 -> counter[i] : 0) };
#endif
                visit(0, round <= ROUNDS);
                visit(1, round <= ROUNDS);
                if
                :: !has_paused -> d_step { settle() }
                :: else
                fi
            :: else -> break
            od;
            has_paused = false;
            unlock_all()
        };
        if
        :: is_settled -> break
        :: else -> visit_alone(0); visit_alone(1)
        fi
    od
}

inline write(d)
{
    atomic {
        !held[PARTITION(d)];
        if
        :: value[d] = 0
        :: value[d] = 1
        :: value[d] = 2
        fi;
        counter[PARTITION(d)]++;
        version[d] = counter[PARTITION(d)]
    }
}

/* All other clients. A write takes one step, as nobody can see into it. */
active proctype others()
{
    byte left = WRITES;
    atomic {
        d_step { value[0] = 2; value[1] = 2; value[2] = 1; build(0); build(1) };
        run query()
    };
    do
    :: left > 0 ->
        if
        :: write(0)
        :: write(1)
        :: write(2)
        :: lock(0); d_step { build(0); held[0] = false }
        :: lock_all(); d_step { is_dropped = true; build(0); build(1); unlock_all() }
        fi;
        left--
    :: else -> break
    od
}
