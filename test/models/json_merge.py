#!/usr/bin/python3
"""An executable model of how JSON documents merge: one key on three nodes. To change a rule, change it here first.

    test/models/json_merge.py [RUNS]     the stories, RUNS random histories in each climate, and then the mutants

Floats are multiples of a quarter, so their sums never round. TTLs, eviction and other types are not modelled."""
import json
import random
import sys
from dataclasses import dataclass, field
from functools import reduce
from operator import add
from typing import Any, Iterable, Iterator, NamedTuple

Dot = tuple[int, int]  # (time, origin) names one change. An origin is one start of one process.
Vector = dict[int, int]  # origin -> the time up to which all its changes have been seen
Position = tuple[int, ...]  # sorts by itself, and ends with the dot that made it
Name = tuple[Any, ...]  # of a cell: the parent's name, the parent's dot, and a member name, position or origin
Path = tuple[Any, ...]  # what a client names: "$", then member names and indexes
Command = tuple[str, Path, Any]  # a verb of run_alone(); a path, where "*" is every child; an argument
Mark = tuple[Dot, Position, tuple[Any, ...], bool]  # beside a value: dot, place, base with sums or pieces, is_creation
HEAD, LITERAL, TAIL = 0, 1, 2  # how a position begins
POSITION_MAX = 9  # numbers in a position; few, so that histories reach the limit
NOTHING = object()
MUTANTS = ("names_without_dots", "overwrite_moves_member", "write_revives_element", "one_sum_for_all",
           "positions_without_origin", "removes_unseen", "applies_too_early", "keeps_orphans", "keeps_losers",
           "compacts_too_early", "trusts_every_report", "forgets_gaps", "one_piece_for_each_origin",
           "pieces_by_origin", "sum_forgets_float", "stops_at_first_match", "creations_replace",
           "compacts_creations", "all_initial_elements", "removes_in_one_creation", "older_set_beats_del")
STORY_MUTANTS = ("merge_sets_whole", "trim_sets_whole", "multiply_adds", "never_renews")  # wrong choices of changes
mutant = ""
CLIMATES = ("streams", "repairs", "old disks", "chaos")  # in chaos, old disks return and compaction does not wait


class Entry(NamedTuple):
    name: Name
    dot: Dot
    value: Any  # a scalar, the type `dict` or `list`, or NOTHING for the entry that says that an element exists
    place: Position = ()  # among its siblings
    is_creation: bool = False  # by NX or a merge patch, or a member that came with such a write

    def inside(self) -> Name:
        """Whatever is inside a value is named after the write that made it, so two writes never mix."""
        return (*self.name, None if mutant == "names_without_dots" else self.dot)


class State(NamedTuple):
    entries: frozenset[Entry]
    seen: Vector
    deleted: Dot = (0, 0)  # the newest DEL of the key, until it is stable


Union = list[Entry]  # the writes that show as one value, the oldest first
TOP = Entry((), (0, 0), dict)  # an object whose only member, "$", is the document


def covers(seen: Vector, dot: Dot) -> bool:
    return dot[0] <= seen.get(dot[1], 0)


def dominates(seen: Vector, other: Vector) -> bool:
    return all(covers(seen, (time, origin)) for origin, time in other.items())


def prune(entries: set[Entry], deleted: Dot) -> frozenset[Entry]:
    """An entry goes with the value that it is inside. As in a list, it also needs its element. A document goes with a
    later DEL."""
    entries = {e for e in entries
               if e.name != (*TOP.inside(), "$") or e.dot > deleted or mutant == "older_set_beats_del"}
    elements = {e.name for e in entries if e.value is NOTHING}
    parents, kept = {TOP.inside()}, set()
    for e in sorted(entries, key=lambda e: len(e.name)):
        is_popped = isinstance(e.name[-1], tuple) and e.name not in elements and mutant != "write_revives_element"
        if not is_popped and (e.name[:-1] in parents or mutant == "keeps_orphans"):
            kept.add(e)
            if e.value is not NOTHING:
                parents.add(e.inside())
    return frozenset(kept)


def join(mine: State, theirs: State, scope: Name = ()) -> State:
    """An entry stays if both have it, or if the other side has not seen it. A change speaks only for its scope."""
    is_greedy = mutant == "removes_unseen" and scope != ()
    gone = {e for e in mine.entries - theirs.entries
            if e.name[:len(scope)] == scope and (is_greedy or covers(theirs.seen, e.dot))}
    new = {e for e in theirs.entries if not covers(mine.seen, e.dot)}
    seen = {origin: max(mine.seen.get(origin, 0), theirs.seen.get(origin, 0)) for origin in mine.seen | theirs.seen}
    deleted = max(mine.deleted, theirs.deleted)
    return State(prune(new | (mine.entries - gone), deleted), seen, deleted)


def kind(value: Any) -> Any:
    return value if value in (dict, list) else {int: int, float: int, str: str}.get(type(value))


def unites(one: Any, other: Any) -> bool:
    return one is other or (one.is_creation and other.is_creation and mutant != "creations_replace" and
                            kind(one.value) is not None and kind(one.value) == kind(other.value))


def is_initial(place: Position) -> bool:
    return len(place) == 4 and place[0] == LITERAL


def slots(state: State, parent: Union) -> list[list[Union]]:
    """The rivals in each slot, the winner last. Of an array's initial elements only the newest creation's count."""
    homes, found = {e.inside(): e for e in parent}, dict[Any, list[Entry]]()
    for e in sorted((e for e in state.entries if e.name[:-1] in homes and e.value is not NOTHING), key=lambda e: e.dot):
        is_dormant = parent[-1].value is list and is_initial(e.place) and homes[e.name[:-1]] != parent[-1]
        if not is_dormant or mutant == "all_initial_elements":
            found.setdefault(e.name[-1] if parent[-1].value is dict else e.name, []).append(e)
    return [[union for e in rivals if (union := [r for r in rivals if unites(e, r)])[-1] is e]
            for rivals in found.values()]


def spent(state: State, stable: Vector, parent: Union) -> Iterator[Entry]:
    for rivals in slots(state, parent):
        for at, union in enumerate(rivals):
            if any(covers(stable, newer[-1].dot) for newer in rivals[at + 1:]):
                yield from (e for e in union if covers(stable, e.dot))
            if mutant == "compacts_creations" and covers(stable, union[-1].dot):
                yield from (e for e in union[:-1] if covers(stable, e.dot))
            yield from spent(state, stable, union)


def compact(state: State, stable: Vector) -> State:
    """Drops a write that has lost, once all members have seen both it and a newer one."""
    gone = set() if mutant == "keeps_losers" else set(spent(state, stable, [TOP]))
    return State(prune(set(state.entries) - gone, state.deleted), state.seen,
                 (0, 0) if covers(stable, state.deleted) else state.deleted)


def children(state: State, parent: Union) -> list[Union]:
    """What shows inside `parent`, in order. A number has sums, and a string pieces."""
    return sorted((rivals[-1] for rivals in slots(state, parent)), key=lambda union: union[-1].place)


def show(state: State, union: Union = [TOP]) -> Any:
    if union[-1].value is dict:
        return {child[-1].name[-1]: show(state, child) for child in children(state, union)}
    if union[-1].value is list:
        return [show(state, child) for child in children(state, union)]
    return reduce(add, (child[-1].value for child in children(state, union)), union[-1].value)


def has_unions(state: State, parent: Union = [TOP]) -> bool:
    return any(len(union) > 1 or has_unions(state, union) for union in children(state, parent))


def part(value: Any, dot: Dot) -> tuple[Any, Position]:
    """The name and place of a cell inside a scalar. A string has a piece for each dot, a number a sum per origin."""
    if isinstance(value, str):
        name = dot[1] if mutant == "one_piece_for_each_origin" else str(dot)
        return name, dot[::-1] if mutant == "pieces_by_origin" else dot
    return 0 if mutant == "one_sum_for_all" else dot[1], dot[1:]


def items(value: Any) -> Iterable[tuple[Any, Any]]:
    return value.items() if isinstance(value, dict) else enumerate(value) if isinstance(value, list) else ()


def unpack(name: Name, value: Any, marks: dict[Path, Mark], mark: Mark, path: Path = ()) -> Iterator[Entry]:
    """The entries of a value. One without a mark has its parent's dot, and the place behind its neighbour's."""
    (dot, place, edited, is_creation), ordinal = mark, 0
    own, *parts = edited or (value,)
    entry = Entry(name, dot, type(value) if isinstance(value, (dict, list)) else own, place, is_creation)
    yield entry
    for last, added in parts:
        cell, rank = part(own, last)
        yield Entry((*entry.inside(), cell), last, added, rank)
    if isinstance(name[-1], tuple):
        yield Entry(name, (abs(place[-2]), abs(place[-1])), NOTHING)
    for key, child in items(value):
        inherits = is_creation and isinstance(value, dict)
        _, place, _, _ = mark = marks.get((*path, key), (dot, (LITERAL, ordinal, *dot), (), inherits))
        ordinal = place[1] + 1 if place[0] == LITERAL else ordinal
        yield from unpack((*entry.inside(), key if isinstance(key, str) else place), child, marks, mark, (*path, key))


def pack(state: State, parent: Entry = TOP, path: Path = ()) -> dict[Path, Mark]:
    """What a node stores beside the plain document: marks on the values that do not follow from their parent."""
    marks, ordinal = {}, 0
    for index, (*_, e) in enumerate(children(state, [parent]) if parent.value in (dict, list) else []):
        here = (*path, e.name[-1] if parent.value is dict else index)
        parts = [] if e.value in (dict, list) else [(p.dot, p.value) for *_, p in children(state, [e])]
        if e.dot != parent.dot or parts or (e.place != (LITERAL, ordinal, *parent.dot) and mutant != "forgets_gaps"):
            marks[here] = e.dot, e.place, (e.value, *parts) if parts else (), e.is_creation
        ordinal = e.place[1] + 1 if e.place[0] == LITERAL else ordinal
        marks |= pack(state, e, here)
    return marks


class Change(NamedTuple):
    """Removes what its node had seen under one name, and writes at most one value there. It has nothing else."""
    dot: Dot
    context: Vector
    name: Name
    value: Any = NOTHING
    place: Position = ()
    is_creation: bool = False
    also: tuple[Name, ...] = ()  # the same name in the other creations that show with this one


def apply(state: State, c: Change) -> State:
    if covers(state.seen, c.dot) or not (dominates(state.seen, c.context) or mutant == "applies_too_early"):
        return state  # it is known, or has to wait for what it had seen
    entries = () if c.value is NOTHING else unpack(c.name, c.value, {}, (c.dot, c.place, (), c.is_creation))
    for name in () if mutant == "removes_in_one_creation" else c.also:
        state = join(state, State(frozenset(), c.context), name)
    deleted = c.dot if c.value is NOTHING and c.name == (*TOP.inside(), "$") else (0, 0)
    return join(state, State(frozenset(entries), c.context | {c.dot[1]: c.dot[0]}, deleted), c.name)


def position(places: list[Position], index: int, dot: Dot) -> Position:
    if index == len(places):
        return TAIL, dot[0], 1 if mutant == "positions_without_origin" else dot[1]
    if index == 0:
        return HEAD, -dot[0], -dot[1]
    before, after = places[index - 1], places[index]
    return (*before, after[len(before)] - 1 if after[:len(before)] == before else 0, *dot)


def capture(state: State, dot: Dot, command: Command) -> Change:
    verb, path, argument = command
    parents = targets = [TOP]
    for key in path:
        parents, siblings = targets, children(state, targets)
        targets = next((u for i, u in enumerate(siblings) if key in (i, u[-1].name[-1])), [TOP])
    parent, target = parents[-1], targets[-1]
    if verb == "insert":
        place = position([u[-1].place for u in siblings], path[-1], dot)
        return Change(dot, state.seen, (*parent.inside(), place), argument, place)
    if verb in ("incr", "append"):
        cell, place = part(argument, dot)
        if verb == "incr":
            argument += sum(e.value for *_, e in children(state, [target]) if e.name[-1] == cell)
            if mutant == "sum_forgets_float" and argument == int(argument):
                argument = int(argument)
        return Change(dot, state.seen, (*target.inside(), cell), argument, place)
    if verb == "clear":
        first, *names = [(*e.inside(), u[-1].name[-1]) for u in children(state, targets) for e in targets] or [(0,)]
        return Change(dot, state.seen, first, also=tuple(names))
    also = tuple((*e.inside(), path[-1]) for e in parents if parent.value is dict)
    if target is TOP or (mutant == "overwrite_moves_member" and parent.value is dict and verb == "set"):
        value = NOTHING if verb == "del" else argument
        return Change(dot, state.seen, (*parent.inside(), path[-1]), value, (TAIL, *dot), verb == "create")
    return Change(dot, state.seen, target.name, NOTHING if verb == "del" else argument, target.place, also=also)


def value_at(value: Any, path: Path) -> Any:
    return reduce(lambda parent, key: dict(items(parent)).get(key, NOTHING), path, value)


def fits(verb: str, value: Any) -> bool:
    """A path with several matches skips those of another kind."""
    if verb == "create":
        return value is NOTHING
    kinds = {"incr": (int, float), "multiply": (int, float), "append": (str,), "toggle": (bool,), "pop": (list,),
             "trim": (list,), "clear": (dict, list)}
    return verb not in kinds or type(value) in kinds[verb]


def patched(value: Any, patch: Any) -> Any:
    """JSON Merge Patch."""
    if not isinstance(patch, dict):
        return patch
    old = value if isinstance(value, dict) else {}
    return {key: patched(old.get(key), patch[key]) if key in patch else old[key]
            for key in old | patch if patch.get(key, NOTHING) is not None}


def split(top: Any, verb: str, path: Path, argument: Any) -> Iterator[Command]:
    """Turns a client's command into those that are one change each: set, del, clear, insert, incr and append."""
    old = value_at(top, path)
    if "*" in path:
        at = path.index("*")
        keys = [key for key, _ in items(value_at(top, path[:at]))]
        for key in keys[:1] if mutant == "stops_at_first_match" else keys[::-1]:  # a removal shifts later indexes
            yield from split(top, verb, (*path[:at], key, *path[at + 1:]), argument)
    elif not fits(verb, old):
        return
    elif verb == "merge" and isinstance(old, dict) and isinstance(argument, dict) and mutant != "merge_sets_whole":
        for key, patch in argument.items():
            if patch is not None or key in old:
                yield from split(top, "del" if patch is None else "merge", (*path, key), patch)
    elif verb == "merge":
        yield "create" if old is NOTHING else "set", path, patched(old, argument)
    elif verb == "toggle":
        yield "set", path, not old
    elif verb == "multiply":
        yield ("incr", path, old * argument - old) if mutant == "multiply_adds" else ("set", path, old * argument)
    elif verb == "trim" and mutant == "trim_sets_whole":
        yield "set", path, old[argument[0]:argument[1] + 1]
    elif verb in ("trim", "pop"):
        first, last = argument if verb == "trim" else (0, len(old) - 2)
        yield from (("del", (*path, i), None) for i in reversed(range(len(old))) if not first <= i <= last)
    else:
        yield verb, path, argument


def run_alone(parent: Any, verb: str, path: Path, argument: Any) -> Any:
    """The first reference: a single server."""
    key, old = path[0], value_at(parent, path[:1])
    if key == "*":
        for each, _ in reversed(list(items(parent))):
            run_alone(parent, verb, (each, *path[1:]), argument)
    elif path[1:]:
        run_alone(old, verb, path[1:], argument)
    elif verb == "del":
        parent.pop(key, None) if isinstance(parent, dict) else parent.pop(key)
    elif verb == "insert":
        parent.insert(key, argument)
    elif fits(verb, old):
        parent[key] = {"set": lambda: argument, "create": lambda: argument,
                       "incr": lambda: old + argument, "append": lambda: old + argument,
                       "multiply": lambda: old * argument, "toggle": lambda: not old, "clear": lambda: type(old)(),
                       "merge": lambda: patched(old, argument), "pop": lambda: old[:-1],
                       "trim": lambda: old[argument[0]:argument[1] + 1]}[verb]()
    return parent


@dataclass
class Written:
    """The second reference: a value with its whole history. It never joins or compacts; it borrows only positions."""
    dot: Dot
    plain: Any
    rank: Position = ()
    is_creation: bool = False
    slots: dict[Any, list["Written"]] = field(default_factory=dict)
    ends: list[Dot] = field(default_factory=list)  # the commands that replaced or removed it
    pops: list[tuple[Any, Dot]] = field(default_factory=list)
    additions: list[tuple[Dot, Any]] = field(default_factory=list)  # to a number or string
    deletions: list[Dot] = field(default_factory=list)  # of the key

    def __post_init__(self) -> None:
        for i, (key, child) in enumerate(items(self.plain)):
            self.slots[key] = [Written(self.dot, child, (LITERAL, i, *self.dot), self.is_creation and key != i)]

    def is_like(self, other: "Written") -> bool:
        types = {float if type(w.plain) is int else type(w.plain) for w in (self, other)}
        return self is other or (self.is_creation and other.is_creation and types in ({dict}, {list}, {float}, {str}))

    def live(self, slot: Any, seen: Vector) -> list["Written"]:
        deleted = max([(0, 0), *(dot for dot in self.deletions if covers(seen, dot))])
        is_popped = any(popped == slot and covers(seen, dot) for popped, dot in self.pops)
        return [w for w in self.slots.get(slot, []) if covers(seen, w.dot) and w.dot > deleted and not is_popped and
                not any(covers(seen, end) for end in w.ends)]


def winners(value: list[Written], seen: Vector) -> list[tuple[Any, list[Written]]]:
    """Each slot, with the writes that show there."""
    found = []
    for slot in {slot for w in value for slot in (w.slots if w is value[-1] else set(w.slots) - set(range(9)))}:
        homes = value[-1:] if isinstance(slot, int) else value
        rivals = sorted((r for w in homes for r in w.live(slot, seen)), key=lambda r: r.dot)
        found += [(slot, [r for r in rivals if r.is_like(rivals[-1])])] if rivals else []
    return sorted(found, key=lambda pair: pair[1][-1].rank)


def read(value: list[Written], seen: Vector) -> Any:
    found, plain = {slot: read(child, seen) for slot, child in winners(value, seen)}, value[-1].plain
    if isinstance(plain, (dict, list)):
        return found if isinstance(plain, dict) else [*found.values()]
    additions = sorted(a for w in value for a in w.additions)
    return reduce(add, (added for dot, added in additions if covers(seen, dot)), plain)


def end_slot(value: list[Written], slot: Any, dot: Dot, seen: Vector, pops: bool) -> None:
    for home in value[-1:] if isinstance(slot, int) else value:
        for w in home.live(slot, seen):
            w.ends.append(dot)
        home.pops += [(slot, dot)] if pops and isinstance(home.plain, list) else []


def record(value: list[Written], command: Command, dot: Dot, seen: Vector, place: Position) -> None:
    verb, (key, *rest), argument = command
    if verb == "insert" and not rest:
        value[-1].slots[dot] = [Written(dot, argument, place)]
        return
    slot = key if isinstance(value[-1].plain, dict) else winners(value, seen)[key][0]
    old = dict(winners(value, seen)).get(slot, [])
    if rest:
        record(old, (verb, tuple(rest), argument), dot, seen, place)
    elif verb in ("incr", "append"):
        old[-1].additions.append((dot, argument))
    elif verb == "clear":
        for each, _ in winners(old, seen):
            end_slot(old, each, dot, seen, pops=True)
    else:
        home = next((w for w in value if any(r is old[-1] for r in w.slots.get(slot, []) if old)), value[-1])
        end_slot(value, slot, dot, seen, pops=verb == "del")
        home.deletions += [dot] if (verb, key) == ("del", "$") else []
        if verb != "del":
            rank = old[-1].rank if old else (TAIL, *dot)
            home.slots.setdefault(slot, []).append(Written(dot, argument, rank, verb == "create"))


class Cluster:
    def __init__(self, document: Any, is_exact: bool = True) -> None:
        self.states, self.origins = [State(frozenset(), {})] * 3, [1, 2, 3]
        self.changes: list[Change] = []
        self.history = Written(TOP.dot, {}) if is_exact else None
        self.run(0, ("set", ("$",), document), 0)

    def run(self, node: int, command: Command, clock: int) -> None:
        before = show(self.states[node])
        for single in split(before, *command):
            self.change(node, single, clock)
        assert json.dumps(show(self.states[node])) == json.dumps(run_alone(before, *command)), "single server"

    def change(self, node: int, command: Command, clock: int) -> None:
        state = self.states[node]
        c = capture(state, (max([clock, *state.seen.values()]) + 1, self.origins[node]), command)
        if len(c.place) > POSITION_MAX and mutant != "never_renews":  # the array is set anew, with short positions
            array = command[1][:-1]
            command = "set", array, value_at(run_alone(show(state), *command), array)
            c = capture(state, c.dot, command)
        self.changes.append(c)
        if self.history:
            record([self.history], command, c.dot, state.seen, c.place)
        self.become(node, apply(state, c))

    def become(self, node: int, state: State) -> None:
        if self.history and state != self.states[node]:
            assert json.dumps(show(state)) == json.dumps(read([self.history], state.seen)), "merge rules"
        self.states[node] = state

    def settle(self, by_repair: bool) -> State:
        for node in 0, 1, 2, 0, 1:
            mine = self.states[node]
            self.become(node, join(mine, self.states[node - 1]) if by_repair else reduce(apply, self.changes, mine))
        rest, *others = (compact(state, state.seen) for state in self.states)
        assert others == [rest, rest], "convergence"
        marks, document = pack(rest), show(rest)
        stored = unpack((*TOP.inside(), "$"), document["$"], marks, marks["$",], ("$",)) if document else ()
        assert has_unions(rest) or frozenset(stored) == rest.entries, "at rest, JSON and marks are the whole state"
        return rest


STORIES = [  # the document; what one node does; what another does later, unaware; the result; its marks
    ('{"a":1,"b":2,"c":3}', "set $.a 7;set $.z 1", "set $.b 8;set $.y 2", '{"a":7,"b":8,"c":3,"z":1,"y":2}', 5),
    ('{"n":10}', "incr $.n 1;incr $.n 2", "incr $.n 4", '{"n":17}', 2),
    ('{"n":10}', "set $.n 0", "incr $.n 4", '{"n":0}', 2),
    ("[1,2]", "insert $.2 3;insert $.1 4", "insert $.2 5;insert $.1 6;insert $.0 7", "[7,1,4,6,2,3,5]", 6),
    ("{}", 'set $.o {"x":1};set $.o.z 3', 'set $.o {"y":[2]}', '{"o":{"y":[2]}}', 2),
    ('{"o":{"x":1}}', "del $.o", "set $.o.y 2", "{}", 1),
    ('{"o":{"x":1}}', "set $.o 5", "del $.o", '{"o":5}', 2),
    ('{"o":{"x":1}}', "set $.o.y 2", "clear $.o", '{"o":{"y":2}}', 2),
    ('[0,{"x":1},{"x":2}]', "del $.0;del $.0", "set $.1 9;set $.2.x 3", '[{"x":3}]', 3),
    ("{}", 'set $.o {"x":1}', 'set $.o {"y":2};del $.o', '{"o":{"x":1}}', 2),  # a loser returns, and is whole
    ("{}", "set $.l [];insert $.l.0 1", "set $.l [];insert $.l.0 2", '{"l":[2]}', 3),  # users may not expect this
    ('{"a":0,"l":[1]}', "set $.a 1;insert $.l.1 2;del $.l.1;" * 20, "", '{"a":1,"l":[1]}', 2),  # history is free
    ("[[1]]", "insert $.0.1 2;incr $.0.0 1;set $ [[2,2],{}]", "insert $.1 3", "[[2,2],{}]", 1),
    ('{"s":"a"}', 'append $.s "b";append $.s "c"', 'append $.s "d"', '{"s":"abcd"}', 2),
    ('{"s":"a"}', 'set $.s "b"', 'append $.s "c"', '{"s":"b"}', 2),
    ('{"a":1,"o":{}}', 'merge $ {"a":null,"o":{"x":1}}', 'merge $ {"o":{"y":2}}', '{"o":{"x":1,"y":2}}', 4),
    ("[true]", "toggle $.0", "toggle $.0", "[false]", 2),
    ("[10]", "multiply $.0 2", "incr $.0 1", "[20]", 2),
    ("[10]", "multiply $.0 2", "multiply $.0 3", "[30]", 2),
    ("[1]", "incr $.0 0.5;incr $.0 0.5", "incr $.0 1", "[3.0]", 2),
    ('[1,"a",2]', "insert $.3 3", "incr $.* 10", '[11,"a",12,3]', 4),  # only the matches that its node had
    ("[1,2,3]", "insert $.3 4", "trim $ [1,1]", "[2,4]", 3),
    ("[1,2,3]", "pop $", "pop $", "[1,2]", 1),  # both clients get the 3
    ("[1,2]", "insert $.1 3;insert $.2 4", "insert $.2 5", "[1,3,4,2]", 1),  # setting an array anew loses the 5
    ('{"a":1}', "del $", "set $.b 2;incr $.a 1", "null", 0),  # DEL of the key
    ('{"a":1}', 'set $ {"b":2}', "del $", "null", 0),
    ('{"a":1}', "del $", 'set $ {"b":2}', '{"b":2}', 1),
    ("{}", "create $.l [0];insert $.l.1 1", "create $.l [9];insert $.l.1 2", '{"l":[9,1,2]}', 3),
    ("{}", "create $.n 0;incr $.n 1", "create $.n 10;incr $.n 2", '{"n":13}', 2),
    ("{}", 'merge $ {"o":{"x":1,"p":{"a":1}}}', 'merge $ {"o":{"p":{"b":2}}}', '{"o":{"x":1,"p":{"a":1,"b":2}}}', 2),
    ("{}", "create $.l [];insert $.l.0 1", "set $.l [2]", '{"l":[2]}', 2),
]


def tell(first: str, one: str, other: str, result: str, marks: int) -> None:
    for by_repair in False, True:
        cluster = Cluster(json.loads(first))
        cluster.settle(by_repair)
        for node, script in enumerate((one, other)):
            for verb, path, *argument in (line.split() for line in script.split(";") if line):
                steps = tuple(int(step) if step.isdigit() else step for step in path.split("."))
                cluster.run(node, (verb, steps, json.loads(argument[0]) if argument else None), 100 * node)
        rest = cluster.settle(by_repair)
        assert (json.dumps(show(rest).get("$"), separators=(",", ":")), len(pack(rest))) == (result, marks), "story"


def invent(rng: random.Random, depth: int = 2) -> Any:
    values = [invent(rng, depth - 1) for _ in range(rng.randrange(4) if depth else 0)]
    number, other = rng.randrange(99) * rng.choice([1, 1, 0.25]), rng.choice(["text", "", None, True])
    return rng.choice([number, other, values, dict(zip(rng.sample("abc", 3), values))])


def commands(rng: random.Random, value: Any, path: Path) -> Iterator[Command]:
    """Commands that fit this value. Those that add come more often, so that documents grow."""
    yield from [("set", path, invent(rng)), ("del", path, None)][:rng.randrange(3)]
    verb, argument = rng.choice([("clear", None), ("pop", None), ("trim", [rng.randrange(2), rng.randrange(4)]),
                                 ("toggle", None), ("multiply", 2), ("merge", {rng.choice("abc"): invent(rng, 1)})])
    if fits(verb, value):
        yield verb, path, argument
    if fits("incr", value):
        yield "incr", path, rng.randrange(-9, 10) * rng.choice([1, 1, 0.5])
    elif isinstance(value, str):
        yield "append", path, rng.choice("uvwxyz")
    elif isinstance(value, (dict, list)):
        verb, argument = rng.choice([(verb, argument), ("incr", 1), ("append", "t"), ("set", 0), ("del", None)])
        yield from [(verb, (*path, "*"), argument)][:rng.randrange(2)]
        key = rng.randrange(len(value) + 1) if isinstance(value, list) else rng.choice("abcd")
        for verb in ("insert", "insert") if isinstance(value, list) else ("set", "create", "create"):
            yield verb, (*path, key), invent(rng, 1)
    for key, child in items(value):
        yield from commands(rng, child, (*path, key))


def explore(seed: int, climate: str) -> None:
    rng = random.Random(seed)
    cluster = Cluster({"a": [1, {"b": 2}], "b": invent(rng), "c": ""}, is_exact=climate != "chaos")
    past, inboxes = [[state] for state in cluster.states], [list(cluster.changes) for _ in range(3)]
    for step in range(150):
        node, other, dice = rng.randrange(3), rng.randrange(3), rng.random()
        state = cluster.states[node]
        if dice < 0.3:
            choices = [c for document in show(state).values() for c in commands(rng, document, ("$",))]
            made = len(cluster.changes)
            choices = choices or [(verb, ("$",), invent(rng)) for verb in ("set", "create", "create", "del")]
            cluster.run(node, rng.choice(choices), step // 8 + rng.randrange(4))
            for inbox in inboxes:
                inbox += [c for c in cluster.changes[made:] if climate == "streams" or rng.random() < 0.8]
        elif dice < 0.65:  # late, twice, and in any order
            cluster.become(node, reduce(apply, rng.choices(inboxes[node][-12:], k=12), state))
        elif dice < 0.77 and climate != "streams":
            cluster.become(node, join(state, rng.choice(past[other][-5:])))
        elif dice < 0.8 and climate in ("old disks", "chaos"):
            cluster.states[node], cluster.origins[node] = rng.choice(past[other]), max(cluster.origins) + 1
        elif climate == "chaos" or mutant == "compacts_too_early":
            cluster.become(node, compact(state, state.seen))
        elif climate != "old disks":  # a report counts only if this node has all the changes that it names
            reports = [[s.seen for s in states if dominates(state.seen, s.seen) or mutant == "trusts_every_report"]
                       for states in past]
            stable = {o: min(r[-1].get(o, 0) if r else 0 for r in reports) for o in state.seen}
            cluster.become(node, compact(state, stable))
        past[node].append(cluster.states[node])
    for a, b, c in ([rng.choice(rng.choice(past)) for _ in "abc"] for _ in range(10)):
        assert join(a, a) == a and join(a, b) == join(b, a) and join(join(a, b), c) == join(a, join(b, c)), "laws"
    cluster.settle(by_repair=climate != "streams")


def first_failure(runs: int) -> str:
    for seed, climate in ((seed, climate) for seed in range(runs) for climate in CLIMATES):
        try:
            explore(seed, climate)
        except AssertionError as error:
            return f"{error}, seed {seed}, {climate}"
    return ""


def first_wrong_story() -> str:
    for story in STORIES:
        try:
            tell(*story)
        except AssertionError as error:
            return f"{error}, {story}"
    return ""


if __name__ == "__main__":
    runs = int(sys.argv[1]) if sys.argv[1:] else 5
    verdicts = {"stories": first_wrong_story(), "histories": first_failure(runs)}
    for mutant in MUTANTS:  # random histories alone have to catch them
        verdicts[mutant] = "" if first_failure(500) else "it survives"
    for mutant in STORY_MUTANTS:
        verdicts[mutant] = "" if first_wrong_story() else "it survives"
    failures = [f"FAILED {name}: {verdict}" for name, verdict in verdicts.items() if verdict]
    print(*failures, f"{len(verdicts) - len(failures)} passed, {len(failures)} failed", sep="\n")
    sys.exit(bool(failures))
