"""The loads of the section `lead` of bench/run.py, which compares weft with the newest Redis and Valkey."""
import dataclasses

Words = tuple[object, ...]


@dataclasses.dataclass(frozen=True)
class Group:
    """Loads that run on the same servers. `fill` and the loads are arguments of weft-bench."""
    name: str
    fill: Words
    loads: dict[str, Words]
    server_words: tuple[str, ...] = ()
    shards: tuple[int, ...] = ()  # weft runs with each of these numbers
    uses_all_cores: bool = False


def at_depth(depth: int, keys: int, *words: object) -> Words:
    return ('--pipeline', depth, '--keys', keys, *words)


def gets_and_sets(title: str, depth: int, keys: int, *words: object) -> dict[str, Words]:
    return {f'{mix.upper()}{title}, P={depth}': at_depth(depth, keys, '--mix', mix, *words) for mix in ('get', 'set')}


def large_values(title: str, size: int, keys: int, depth: int = 1) -> Group:
    return Group(title.replace(' ', ''), ('--preload=string', '--keys', keys, '--value-size', size),
                 gets_and_sets(' of ' + title, depth, keys, '--value-size', size))


KEYS = 500000
STRINGS = ('--preload=string', '--keys', KEYS)
ELEMENTS = ('--collections', 1000, '--elements', 100, '--value-size', 16)
CACHE = ('--dist', 'zipf:0.99', '--value-size', '20-2000', '--ttl', '10-99')
LIGHT = at_depth(1, KEYS, '--mix', 'get:80,set:20', '--open-rate', 20000)
GROUPS = [
    Group('strings', STRINGS, {
        **gets_and_sets('', 16, KEYS), **gets_and_sets('', 1, KEYS),
        'MGET of 10, P=4': at_depth(4, KEYS, '--mix', 'mget')}),
    Group('types', ('--preload=string,counter,list,set,zset', '--keys', KEYS, '--ttl', 1000, *ELEMENTS), {
        'SET EX, P=16': at_depth(16, KEYS, '--mix', 'set', '--ttl', 1000, *ELEMENTS),
        **{f'{mix.upper()}, P=16': at_depth(16, KEYS, '--mix', mix, *ELEMENTS) for mix in ('incr', 'sadd', 'zadd')},
        'LPUSH and RPOP, P=16': at_depth(16, KEYS, '--mix', 'lpush,rpop', *ELEMENTS)}),
    large_values('20 KB', 20000, 10000, depth=8),
    large_values('64 KB', 65536, 2000),
    large_values('1 MB', 1000000, 200),
    large_values('8 MB', 8000000, 25),
    Group('cache', (*STRINGS, *CACHE), {'cache, P=4': at_depth(4, 4 * KEYS, '--mix', 'get:80,set:20', *CACHE)},
          server_words=('--maxmemory', '100mb', '--maxmemory-policy', 'allkeys-lru')),
    Group('bits', ('--command', 'SET b:__key__ __data__', '--keys', 20, '--value-size', 65536, '--requests', 1000), {
        'BITCOUNT of 64 KB, P=16': at_depth(16, 20, '--command', 'BITCOUNT b:__key__'),
        'BITOP of two, P=16': at_depth(16, 20, '--command', 'BITOP AND both b:__key__ b:__key__')}),
    Group('hll', (*at_depth(16, 20, '--command', 'PFADD h:__key__ __element__'), '--elements', 10 ** 6,
                  '--requests', 10 ** 6), {
        'PFCOUNT of two, P=16': at_depth(16, 20, '--command', 'PFCOUNT h:__key__ h:__key__'),
        'PFMERGE of two, P=16': at_depth(16, 20, '--command', 'PFMERGE all h:__key__ h:__key__')}),
    Group('shards', STRINGS, {
        'all cores: 20,000 requests/s': LIGHT,
        'all cores: GET, P=1': at_depth(1, KEYS, '--mix', 'get'),
        'all cores: GET, P=16': at_depth(16, KEYS, '--mix', 'get')}, shards=(1, 2, 4), uses_all_cores=True),
    # At a light load, a server that the scheduler puts on the client's core needs half the CPU. This rules that out.
    Group('light', STRINGS, {'one core: 20,000 requests/s': LIGHT}, shards=(1, 2, 4)),
]
