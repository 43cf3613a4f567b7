"""--record: a profile of what a running weft, Redis or Valkey is asked. It changes no data and no setting.

    INFO, twice        the mix of commands, their rate, how many come in one read
    CLIENT LIST        connections that have been active
    some random keys   types, numbers of elements, time to live
    MONITOR, briefly   skew; lengths of keys, members and written values; keys per MGET; elements per range

Only INFO is needed: what the user may not run leaves a guess, and a comment that says so. Keys and values pass through
this process; nothing but numbers and the names of commands is written. Tests: test/blackbox/config/tune_node_test.py.
"""
import collections
import contextlib
import re
import statistics
import time

from . import Failure, node, say
from .knobs import KNOBS
from .profile import COMMANDS, FAMILIES, Profile, parse
from .resp import Refused, printable

RANDOM_KEYS = 500
BURSTS = 5  # of MONITOR; each ends at its share of --sample, or at one of these:
BURST_S = 0.4
BURST_BYTES = 8 << 20
SAMPLE_LEAST = 200  # uses of keys from which a skew is told
ZIPF_LEAST, ZIPF_MOST = 0.3, 4  # below the least it is taken for uniform

# Commands that weft-bench does not have, behind the one that costs most nearly the same.
_LIKE = {
    'get': 'getex strlen getbit', 'set': 'setex psetex setnx getset', 'mset': 'msetnx', 'del': 'unlink getdel',
    'exists': 'ttl pttl type touch', 'expire': 'pexpire expireat pexpireat persist',
    'incr': 'decr', 'incrby': 'decrby incrbyfloat',
    'lpush': 'lpushx', 'rpush': 'rpushx', 'lpop': 'blpop', 'rpop': 'brpop', 'lrange': 'lindex llen',
    'sismember': 'smismember scard srandmember',
    'hset': 'hmset hsetnx', 'hget': 'hmget hexists hlen hstrlen', 'hgetall': 'hkeys hvals', 'hincrby': 'hincrbyfloat',
    'zrem': 'zpopmin zpopmax', 'zscore': 'zmscore zcard', 'zrank': 'zrevrank zcount',
    'zrange': 'zrevrange zrangebyscore zrevrangebyscore',
}
NEAREST = {**{name: name for name in COMMANDS}, **{o: name for name, others in _LIKE.items() for o in others.split()}}
TYPE_OF = {name: family.replace('counter', 'string') for family, names in FAMILIES.items() for name in names}
ANY_TYPE = ('del', 'exists', 'expire')
LENGTH_OF = {'string': 'STRLEN', 'list': 'LLEN', 'set': 'SCARD', 'hash': 'HLEN', 'zset': 'ZCARD'}
# Places in a command's words.
VALUE_AT = {'set': 2, 'setnx': 2, 'getset': 2, 'setex': 3, 'psetex': 3, 'mset': 2, 'msetnx': 2, 'append': 2, 'lpush': 2,
            'rpush': 2, 'hset': 3, 'hmset': 3, 'hsetnx': 3}
MEMBER_AT = {'zadd': -1, 'zincrby': -1, **dict.fromkeys('sadd srem sismember hset hmset hsetnx hget hmget hdel hexists '
                                                        'hincrby zrem zscore zrank zrevrank'.split(), 2)}
RANGES = ('lrange', 'zrange', 'zrevrange')

_WORD = re.compile(rb'"([^"\\]*(?:\\.[^"\\]*)*)"')

Key = collections.namedtuple('Key', 'type name_len length ttl_s')


# ---- asking ----

def _calls(info):
    """By command, subcommands together."""
    calls = collections.Counter()
    for name, value in info.items():
        if name.startswith('cmdstat_'):
            calls[name.removeprefix('cmdstat_').partition('|')[0]] += int(re.match(r'calls=(\d+)', value)[1])
    return calls


def _key_counts(info):
    return {int(name[2:]): int(re.match(r'keys=(\d+)', value)[1])
            for name, value in info.items() if re.fullmatch(r'db\d+', name)}


def _active_clients(server, seconds, info):
    """Without replicas, masters, monitors, and this connection."""
    clients = [dict(re.findall(r'(\S+?)=(\S*)', line)) for line in server.call('CLIENT', 'LIST').splitlines()]
    if 'cluster_node_id' in info and len(clients) > int(info['connected_clients']):     # the list covers the cluster
        clients = [c for c in clients if int(c['id']) % 64 == int(info['cluster_node_id'])]
    return sum(int(c['idle']) <= seconds + 1 and not set(c['flags']) & set('SMO') for c in clients) - 1


def _random_keys(server, db):
    with contextlib.suppress(Refused):  # Redis before 7.2 takes a look for a use
        server.call('CLIENT', 'NO-TOUCH', 'ON')
    if db:
        server.call('SELECT', db)
    keys = []
    for _ in range(RANDOM_KEYS):
        name = server.call('RANDOMKEY')
        with contextlib.suppress(Refused):  # the user may not read it, or its type has just changed
            kind = 'none' if name is None else server.call('TYPE', name)
            length = server.call(LENGTH_OF[kind], name) if kind in LENGTH_OF else 0
            if kind != 'none':
                keys.append(Key(kind, len(name.encode(errors='surrogateescape')), length, server.call('TTL', name)))
    return keys


def _burst(monitor, count):
    """Lines of MONITOR. Nothing is parsed meanwhile, so that the server need not keep them."""
    monitor.call('MONITOR')
    parts, size, lines, end = [], 0, 0, time.monotonic() + BURST_S
    with contextlib.suppress(TimeoutError, ConnectionError):
        while lines < count and size < BURST_BYTES and (left_s := end - time.monotonic()) > 0:
            monitor.socket.settimeout(left_s)
            part = monitor.input.read1(1 << 16)
            if not part:
                break
            parts.append(part)
            size += len(part)
            lines += part.count(b'\n')
    return b''.join(parts).split(b'\r\n')[:-1][:count]


def _sample(options):
    """Commands as lists of words; the first is a str in lower case."""
    commands = []
    for _ in range(BURSTS):
        with contextlib.closing(node.connect(options.record, options)) as monitor:
            lines = _burst(monitor, -(-options.sample // BURSTS))
        for line in lines:
            words = [word.decode('unicode_escape') for word in _WORD.findall(line)]  # a character for each byte
            if len(words) > 1 and words[0].lower() in NEAREST:
                commands.append([words[0].lower(), *words[1:]])
        time.sleep(options.seconds / BURSTS / 2)
    return commands


def _settings_of_info(info):
    """What the search has to begin with."""
    settings = {}
    if int(info.get('maxmemory', 0)):
        settings.update({'maxmemory': info['maxmemory'], 'maxmemory-policy': info['maxmemory_policy']})
    if info.get('aof_enabled') == '1':
        settings['appendonly'] = 'yes'
    return settings


def _settings_of_config(server, is_logged):
    """More of that. CPUs and kernel may be others where the search runs, so not `shards` and `io`."""
    settings = server.config('appendfsync') if is_logged else {}
    for knob in KNOBS:
        value = server.config(knob.name).get(knob.name, knob.default)
        if value != knob.default and knob.name not in ('shards', 'io'):
            settings[knob.name] = value
    return settings


# ---- from what was seen to numbers ----

def _power_sum(count, exponent):
    """Of k ** -exponent for k from 1 to count; from 1000 on as an integral."""
    total, rest = sum(k ** -exponent for k in range(1, min(count, 1000) + 1)), 1 - exponent or 1e-9
    return total + (((count + 0.5) ** rest - 1000.5 ** rest) / rest if count > 1000 else 0)


def skew(uses, count):
    """The distribution over `count` keys under which two uses meet in one key as often as those in `uses` do."""
    times = collections.Counter(uses).values()
    count = max(count, len(times))
    meetings = sum(n * (n - 1) for n in times) / 2
    chance = (meetings - 3 * meetings ** 0.5) / (len(uses) * (len(uses) - 1) / 2)  # a few meetings prove nothing
    low, high = 0, ZIPF_MOST
    for _ in range(12):
        middle = (low + high) / 2
        if _power_sum(count, 2 * middle) / _power_sum(count, middle) ** 2 < chance:
            low = middle
        else:
            high = middle
    return 'zipf:%.2f' % low if low >= ZIPF_LEAST else 'uniform'


def _size_range(sizes):
    """weft-bench draws evenly from A-B: this has the mean of `sizes`, and begins where they do."""
    low, mean = sorted(sizes)[len(sizes) // 50], statistics.fmean(sizes)
    return '%d-%d' % (low, round(2 * mean - low)) if mean >= low + 1 else '%d' % round(mean)


def _mean(numbers):
    return max(1, round(statistics.fmean(numbers)))


def _keys_of(command):
    name = NEAREST[command[0]]
    return command[1:] if name == 'mget' else command[1::2] if name == 'mset' else command[1:2]


def _from_keys(keys, total):
    """Fields of the profile, and how many keys each type has."""
    kinds = collections.Counter(key.type for key in keys)
    counts = {kind: max(1, round(total * count / len(keys))) for kind, count in kinds.items()}
    strings = [key for key in keys if key.type == 'string']
    others = [key for key in keys if key.type in LENGTH_OF and key.type != 'string']
    fields = {'key_size': _mean(key.name_len for key in keys), 'keys': counts.get('string', 1000)}
    if strings:
        fields['value_size'] = _size_range([key.length for key in strings])
    ttls = sorted(key.ttl_s for key in strings if key.ttl_s >= 0)
    if 2 * len(ttls) > len(strings):
        fields['ttl'] = str(max(1, ttls[len(ttls) * 9 // 10]))  # they have lived for a while
    if others:
        fields['collections'] = _mean(counts[kind] for kind in {key.type for key in others})
        fields['elements'] = _mean(key.length for key in others)
    return fields, counts


def _from_commands(commands, counts, elements):
    def lengths(places):
        return [len(c[places[c[0]]]) for c in commands if c[0] in places and len(c) > max(2, places[c[0]])]

    def span(first, last):
        first, last = (place + elements if place < 0 else place for place in (first, last))
        return max(1, min(last - first + 1, elements))

    uses = collections.defaultdict(list)
    for command in commands:
        if NEAREST[command[0]] in TYPE_OF and NEAREST[command[0]] not in ANY_TYPE:
            uses[TYPE_OF[NEAREST[command[0]]]] += _keys_of(command)
    seen = {
        'key_size': [len(key) for keys in uses.values() for key in keys],
        'element_size': lengths(MEMBER_AT),
        'multi': [len(_keys_of(c)) for c in commands if NEAREST[c[0]] in ('mget', 'mset')],
        'range': [span(int(c[2]), int(c[3])) for c in commands
                  if c[0] in RANGES and re.fullmatch(r'-?\d{1,19} -?\d{1,19}', ' '.join(c[2:4]))
                  and 'byscore' not in map(str.lower, c[4:])],
    }
    fields = {name: _mean(numbers) for name, numbers in seen.items() if numbers}
    if len(values := lengths(VALUE_AT)) >= 20:
        fields['value_size'] = _size_range(values)
    kind = max(uses, key=lambda kind: len(uses[kind]), default=None)
    if kind and len(uses[kind]) >= SAMPLE_LEAST:
        fields['dist'] = skew(uses[kind], counts.get(kind, 1))
    return fields


def _mix(calls, notes):
    known, left_out = collections.Counter(), collections.Counter()
    for name, count in calls.items():
        if name in NEAREST:
            known[NEAREST[name]] += count
        elif 200 * count >= calls.total():
            left_out[name] = count
    if not set(known) - {'ping'}:
        raise Failure('during the recording the server ran no command that weft-bench can generate')
    if left_out:
        notes.append('Left out, because weft-bench has no equivalent: %s.' % ', '.join(
            '%s %.0f %%' % (name, 100 * count / calls.total()) for name, count in left_out.most_common()))
    weights = [(name, round(1000 * count / known.total())) for name, count in known.most_common()]
    return ','.join('%s:%d' % pair for pair in weights if pair[1])


def _from_counters(before, after, seconds, notes):
    def grown(name):
        return int(after.get(name, 0)) - int(before.get(name, 0))

    if after.get('run_id') != before.get('run_id') or _calls(before) - _calls(after):
        raise Failure('the server was restarted during the recording, or its statistics were reset')
    calls = _calls(after) - _calls(before) - collections.Counter(info=1)
    fields = {'mix': _mix(calls, notes)}
    if grown('total_reads_processed') > 0:
        fields['pipeline'] = max(1, round(calls.total() / grown('total_reads_processed')))
    else:
        notes.append('The server does not count its reads: pipeline is a guess.')
    if fields.get('pipeline', 1) == 1:
        fields['rate'] = max(1, round(calls.total() / seconds))
    notes.insert(0, '%d commands a second.' % (calls.total() / seconds))
    return fields


@node.understood()
def run(options):
    """The text of the profile."""
    notes = []

    @contextlib.contextmanager
    def if_allowed(command):
        try:
            yield
        except Refused:
            notes.append('The server refused %s.' % command)

    with contextlib.closing(node.connect(options.record, options)) as server:
        say('Counting commands for %g s, then taking samples.' % options.seconds)
        before, began = server.info('all'), time.monotonic()
        time.sleep(options.seconds)
        info = server.info('all')
        fields = _from_counters(before, info, time.monotonic() - began, notes)
        clients, keys, commands = int(info['connected_clients']) - 1, [], []
        with if_allowed('CLIENT LIST'):
            clients = _active_clients(server, options.seconds, info)
        sizes = _key_counts(info)
        with if_allowed('RANDOMKEY'):
            keys = _random_keys(server, max(sizes, key=sizes.get)) if sizes else []
        settings = _settings_of_info(info)
        with if_allowed('CONFIG GET'):
            settings.update(_settings_of_config(server, 'appendonly' in settings))
        fields.update(connections=max(1, clients), server=settings)
    total = sum(sizes.values())
    stored, counts = _from_keys(keys, total) if keys else ({'keys': max(1, total)}, dict.fromkeys(LENGTH_OF, total))
    fields.update(stored)
    with if_allowed('MONITOR'):
        commands = _sample(options) if options.sample else []
    fields.update(_from_commands(commands, counts, fields.get('elements', Profile.elements)))
    profile = Profile(**fields)
    guessed = [name.replace('_', '-') for name in vars(profile) if name not in {*fields, 'ttl', 'rate'}]
    if guessed:
        notes.append('Not observed, so left at their defaults: %s.' % ', '.join(guessed))
    kind = 'weft' if node.is_weft(info) else 'valkey' if 'valkey_version' in info else 'redis'
    head = 'Recorded by weft-tune on %s from %s %s: %g s, samples of %d keys and %d commands.' % (
        time.strftime('%Y-%m-%d'), kind, info.get(kind + '_version', ''), options.seconds, len(keys), len(commands))
    text = ''.join('# %s\n' % printable(line) for line in [head, *notes]) + profile.text()
    parse(text, 'the recorded profile')
    return text
