"""A profile: the load to tune for. Its text has one `name value` a line; docs/operate/tuning.md lists them.

A profile may come from anywhere, so it can name only such directives as keep a scratch server to itself.
"""
import dataclasses
import math
import re

from . import Failure, files
from .knobs import KNOBS

# weft-bench's names, by the keys that they use.
FAMILIES = {
    'string': 'get set mget mset del exists expire append getrange'.split(),
    'counter': 'incr incrby'.split(),
    'list': 'lpush rpush lpop rpop lrange'.split(),
    'set': 'sadd srem sismember spop'.split(),
    'hash': 'hset hget hdel hgetall hincrby'.split(),
    'zset': 'zadd zrem zscore zrank zrange zincrby'.split(),
}
COMMANDS = [name for names in FAMILIES.values() for name in names] + ['ping']
SERVER_DIRECTIVES = ['maxmemory', 'maxmemory-policy', 'appendonly', 'appendfsync'] + [knob.name for knob in KNOBS]

# Hundreds of servers are filled in one run, so a data set has at most so much. It is still larger than CPU caches.
FILL_ITEMS_MAX = 2_000_000
FILL_BYTES_MAX = 1 << 30
VARIATION = 1.25  # the most by which a number of a varied load differs from the profile's, as a factor

_WEIGHTED = r'(%s)(:[1-9]\d{0,5}|:1000000)?' % '|'.join(COMMANDS)
_REAL = r'\d+(\.\d+)?'
# Of the fields that are no plain count: (pattern, what is wanted).
_FORMS = {
    'mix': (r'%s(,%s)*' % (_WEIGHTED, _WEIGHTED), 'NAME:WEIGHT,NAME:WEIGHT with names of: ' + ' '.join(COMMANDS)),
    'dist': (r'uniform|zipf:%s|hotset:%s:%s' % (_REAL, _REAL, _REAL), 'uniform, zipf:S or hotset:F:P'),
    'value_size': (r'\d+(-\d+)?', 'N or A-B'),
    'ttl': (r'\d+(-\d+)?', 'N or A-B'),
    'rate': (r'\d+', 'a whole number'),
}


@dataclasses.dataclass(frozen=True)
class Profile:
    mix: str = 'get:80,set:20'
    keys: int = 100_000
    collections: int = 1000
    elements: int = 20
    dist: str = 'uniform'
    key_size: int = 16
    element_size: int = 16
    value_size: str = '64'
    ttl: str = ''
    multi: int = 10
    range: int = 10
    connections: int = 50
    pipeline: int = 1
    rate: int = 0
    server: dict = dataclasses.field(default_factory=dict)

    def _load_fields(self):
        return [(name.replace('_', '-'), value) for name, value in vars(self).items() if name != 'server' and value]

    def text(self):
        """What parse() reads."""
        lines = ['%s %s' % field for field in self._load_fields()]
        return '\n'.join(lines + ['server %s %s' % directive for directive in self.server.items()]) + '\n'

    def bench_words(self):
        """The load as options of weft-bench."""
        fields = dict(self._load_fields())
        fields['key-size'] = max(self.key_size, len('key:%d' % max(self.keys, self.collections)))
        fields['element-size'] = max(self.element_size, len('e%d' % self.elements))
        if self.rate:
            fields['open-rate'] = fields.pop('rate')
        return [word for name, value in fields.items() for word in ('--' + name, str(value))]

    def _weights(self):
        return [(name, int(weight or 1)) for name, _, weight in (part.partition(':') for part in self.mix.split(','))]

    def _value_sizes(self):
        return [int(size) for size in self.value_size.split('-')]

    def families(self):
        """The types of keys that the mix uses."""
        return {family for family, names in FAMILIES.items() for name, _ in self._weights() if name in names}

    def _filled(self):
        """(keys and elements, their bytes) of the data set."""
        value = sum(self._value_sizes()) / len(self._value_sizes())
        members = self.collections * self.elements
        families = {'string': (self.keys, self.key_size + value), 'counter': (self.keys, self.key_size),
                    'list': (members, value), 'set': (members, self.element_size),
                    'hash': (members, self.element_size + value), 'zset': (members, self.element_size)}
        filled = [families[family] for family in self.families()]
        return sum(count for count, _ in filled), sum(count * size for count, size in filled)

    def _server_for(self, factor):
        """The directives for so many times the data."""
        return {name: str(math.ceil(int(value) * factor)) if name == 'maxmemory' else value
                for name, value in self.server.items()}

    def fitted(self):
        """Itself, or with fewer keys if it takes too long to fill; maxmemory shrinks with them."""
        item_count, byte_count = self._filled()
        excess = max(item_count / FILL_ITEMS_MAX, byte_count / FILL_BYTES_MAX)
        if excess <= 1:
            return self
        collections = math.ceil(self.collections / excess)
        elements = min(self.elements, math.ceil(self.collections * self.elements / excess / collections))
        return dataclasses.replace(self, keys=math.ceil(self.keys / excess), collections=collections, elements=elements,
                                   server=self._server_for(1 / excess))

    def varied(self, rng):
        """A load like this one, as it may be on another day. maxmemory grows with the data: what fits must fit."""
        def factor():
            return VARIATION ** rng.uniform(-1, 1)

        def vary(number):
            return max(1, round(number * factor())) if number else 0

        counts = 'keys collections elements multi range connections pipeline rate'.split()
        size_factor = factor()
        dist = self.dist
        if dist.startswith('zipf:'):  # a small change of the exponent is a large one of the skew
            dist = 'zipf:%.4g' % (float(dist[5:]) * factor() ** 0.25)
        load = dataclasses.replace(
            self, dist=dist, mix=','.join('%s:%d' % (name, min(vary(w), 10 ** 6)) for name, w in self._weights()),
            value_size='-'.join(str(round(size * size_factor)) for size in self._value_sizes()),
            **{name: vary(getattr(self, name)) for name in counts})
        growth = max(1, *(new / max(1, old) for new, old in zip(load._filled(), self._filled())))
        return dataclasses.replace(load, server=self._server_for(growth))


def _read_line(words, fields):
    """Puts what the line says into `fields`; returns what is wrong with it, if anything."""
    name = words[0].replace('-', '_')
    if name == 'server':
        if len(words) != 3 or words[1] not in SERVER_DIRECTIVES:
            return 'expected `server DIRECTIVE VALUE`, with one of: ' + ' '.join(SERVER_DIRECTIVES)
        if not re.fullmatch(r'\d+' if words[1] == 'maxmemory' else r'\w[\w-]*', words[2], re.ASCII):
            return '%s needs %s' % (words[1], 'a number of bytes' if words[1] == 'maxmemory' else 'a number or a word')
        fields['server'][words[1]] = words[2]
        return None
    kinds = {field.name: field.type for field in dataclasses.fields(Profile)}
    if name not in kinds:
        return '%s is not one of: %s' % (words[0], ' '.join(kinds).replace('_', '-'))
    pattern, wanted = _FORMS.get(name, (r'[1-9]\d{0,11}', 'a whole number above 0'))
    if len(words) != 2 or not re.fullmatch(pattern, words[1], re.ASCII):
        return '%s needs %s' % (words[0], wanted)
    fields[name] = kinds[name](words[1])
    return None


def parse(text, source='profile'):
    fields = {'server': {}}
    for number, line in enumerate(text.splitlines(), 1):
        words = line.partition('#')[0].split()
        fault = words and _read_line(words, fields)
        if fault:
            raise Failure('%s:%d: %s' % (source, number, fault))
    return Profile(**fields)


def read(path):
    return parse(files.read_text(path), path)
