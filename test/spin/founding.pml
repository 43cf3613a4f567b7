/* The founding of a group (src/cluster/home/lease) by nodes that have lost their logs, and perhaps their member tables,
 * but have kept their records.
 *
 * Checked: there are never two homes, of whatever groups, and each founding after the first is reported as a loss.
 *
 * An election or a founding is one step, and ends the leases that its nodes have granted: lease.pml has the details.
 * Nodes 0 to VOTERS - 1 run the first group. The next node is new. It has a seed, so it does not found alone.
 * Tables merge when nodes meet, no node is forgotten, and voters do not change.
 *
 * Seeded bugs: FOUNDS_ALONE a node ignores the voters that it remembers; EITHER_HALF any half of them may found;
 * ONLY_FOUNDER the nodes that vote for a founder do not check theirs; ERASES_LOG they may have a log;
 * REPORTS_OWN a founder reports only what it remembers itself. */
#ifndef VOTERS
#define VOTERS 3
#endif
#ifndef RESTARTS
#define RESTARTS 3
#endif
#define NODES  (VOTERS + 1)
#define GROUPS 3 /* a bound of the search */

#define BIT(i)            (1 << (i))
#define HAS(set, i)       (((set) & BIT(i)) != 0)
#define COUNT(set)        (((set) & 1) + ((set) >> 1 & 1) + ((set) >> 2 & 1) + ((set) >> 3 & 1))
#define MAJORITY(set, of) (2 * COUNT((set) & (of)) > COUNT(of))
#define LOWEST(set)       ((set) & -(set))

byte voters[GROUPS + 1];  /* of each group; 0 is none */
byte backers[GROUPS + 1]; /* the majority whose grants make its home's lease; 0: it has no home */
byte group[NODES];        /* in the record */
byte members[NODES];
byte has_log, groups = 1, restarts;
hidden byte i, holders, may_found, remembers;

/* The voters that `a` remembers and has not met cannot found a group or elect a home without it. */
#define REMEMBERED(a) voters[group[a]]
#define UNMET(a)      (REMEMBERED(a) & ~members[a])
#if defined(FOUNDS_ALONE)
#define AWAITS_VOTERS(a) false
#elif defined(EITHER_HALF)
#define AWAITS_VOTERS(a) MAJORITY(UNMET(a), REMEMBERED(a))
#else
#define AWAITS_VOTERS(a) (2 * COUNT(UNMET(a)) + ((UNMET(a) & LOWEST(REMEMBERED(a))) != 0) > COUNT(REMEMBERED(a)))
#endif

inline end_grants(set)
{
    for (i : 1 .. GROUPS) { backers[i] = ((backers[i] & set) != 0 -> 0 : backers[i]) }
}

inline become_home(g, set)
{
    end_grants(set);
    for (i : 1 .. GROUPS) { assert(backers[i] == 0) }
    backers[g] = set
}

inline found(a)
{
    may_found = true; remembers = false;
    for (i : 0 .. NODES - 1) {
        if
        :: HAS(members[a], i) ->
            may_found = may_found && members[i] == members[a];
#ifndef ERASES_LOG
            may_found = may_found && !HAS(has_log, i);
#endif
#ifdef ONLY_FOUNDER
            may_found = may_found && !AWAITS_VOTERS(a);
#else
            may_found = may_found && !AWAITS_VOTERS(i);
#endif
#ifdef REPORTS_OWN
            remembers = group[a] != 0
#else
            remembers = remembers || group[i] != 0
#endif
        :: else
        fi
    }
    if
    :: may_found ->
        assert(remembers && (members[a] & has_log) == 0);
        groups++;
        voters[groups] = members[a];
        has_log = has_log | members[a];
        for (i : 0 .. NODES - 1) { group[i] = (HAS(members[a], i) -> groups : group[i]) }
        become_home(groups, members[a])
    :: else
    fi
}

/* By the voters that have the group's log. An election by everybody takes more nodes than that. */
inline elect(g)
{
    holders = 0;
    for (i : 0 .. NODES - 1) { holders = holders | (HAS(has_log, i) && group[i] == g) << i }
    if
    :: MAJORITY(holders, voters[g]) -> become_home(g, holders & voters[g])
    :: else
    fi
}

#define STEP(guard, action) :: d_step { (guard) -> action; skip }

proctype alone(byte a)
{
end:
    do
    STEP(restarts < RESTARTS && group[a] != 0, restarts++; has_log = has_log & ~BIT(a); members[a] = BIT(a))
    STEP(groups < GROUPS && !HAS(has_log, a) && (group[a] != 0 || members[a] != BIT(a)), found(a))
    STEP(HAS(has_log, a) && backers[group[a]] == 0, elect(group[a]))
    od
}

proctype towards(byte a; byte b)
{
end:
    do
    STEP(members[a] != members[b], members[a] = members[a] | members[b]; members[b] = members[a])
    STEP(!HAS(has_log, a) && HAS(members[a], b) && HAS(has_log & backers[group[b]], b), /* a copy */
         group[a] = group[b]; has_log = has_log | BIT(a))
    od
}

init
{
    byte a, b;
    atomic {
        has_log = BIT(VOTERS) - 1;
        voters[1] = has_log;
        for (a : 0 .. NODES - 1) {
            group[a] = a < VOTERS;
            members[a] = (a < VOTERS -> has_log : BIT(a));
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
