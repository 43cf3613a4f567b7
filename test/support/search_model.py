"""Random documents and queries for search, with the answers by brute force."""
import json
import math
import struct

WORDS = 'run running runs cat cats dog fish the of zebra'.split()
STEMS = {'running': 'run', 'runs': 'run', 'cats': 'cat'}
STOP_WORDS = 'the', 'of'
TAGS = 'red', 'Green', 'a-b', 'x y'
DIMENSIONS = 5


def blob(vector):
    return struct.pack('<%df' % len(vector), *vector)


def create(name, is_json, prefixes):
    def field(name):
        return ('$.' + name, 'AS', name) if is_json else (name,)
    return ('FT.CREATE', name, 'ON', 'JSON' if is_json else 'HASH', 'PREFIX', len(prefixes), *prefixes, 'SCHEMA',
            *field('t'), 'TEXT', *field('g'), 'TAG', 'INDEXMISSING', *field('n'), 'NUMERIC', 'SORTABLE',
            *field('p'), 'GEO', *field('v'), 'VECTOR', 'HNSW', 6, 'TYPE', 'FLOAT32', 'DIM', DIMENSIONS,
            'DISTANCE_METRIC', 'L2')


def draw_vector(r):
    return [r.randrange(-20, 20) for _ in range(DIMENSIONS)]


def draw_document(r):
    fields = {'t': ' '.join(r.choices(WORDS, k=r.randrange(1, 7))), 'g': r.sample(TAGS, r.randrange(1, 3)),
              'n': r.randrange(50), 'p': '%d,0' % r.randrange(10), 'v': draw_vector(r)}
    return {'other': 'x', **{name: value for name, value in fields.items() if r.random() < 0.85}}


def write(key, document, is_json):
    """The commands that replace the key."""
    if is_json:
        return [('JSON.SET', key, '$', json.dumps(document))]
    texts = {name: ','.join(value) if name == 'g' else blob(value) if name == 'v' else value
             for name, value in document.items()}
    return [('DEL', key), ('HSET', key, *(word for pair in texts.items() for word in pair))]


def words_of(document):
    return [word for word in document.get('t', '').split() if word not in STOP_WORDS]


def distance(document, vector):
    return sum((a - b) ** 2 for a, b in zip(document['v'], vector)) if 'v' in document else math.inf


def draw_condition(r, vector, depth=0):
    """Its text, and a function of a document."""
    word, other = r.choices([word for word in WORDS if word not in STOP_WORDS], k=2)
    tags, low = r.sample(TAGS, r.randrange(1, 3)), r.randrange(50)
    escaped = '|'.join(tag.upper().replace('-', '\\-').replace(' ', '\\ ') for tag in tags)
    kind = r.randrange(11 if depth < 3 else 8)
    if kind >= 8:
        (a, is_a), (b, is_b) = (draw_condition(r, vector, depth + 1) for _ in range(2))
        return (('(%s) (%s)' % (a, b), lambda d: is_a(d) and is_b(d)),
                ('(%s) | (%s)' % (a, b), lambda d: is_a(d) or is_b(d)), ('-(%s)' % a, lambda d: not is_a(d)))[kind - 8]
    return (
        (word, lambda d: STEMS.get(word, word) in (STEMS.get(w, w) for w in words_of(d))),
        ('@t:%s*' % word[:3], lambda d: any(w.startswith(word[:3]) for w in words_of(d))),
        ('@t:"%s %s"' % (word, other), lambda d: (word, other) in zip(words_of(d), words_of(d)[1:])),
        ('@g:{%s}' % escaped, lambda d: any(tag in d.get('g', ()) for tag in tags)),
        ('ismissing(@g)', lambda d: 'g' not in d),
        ('@n:[(%d %d]' % (low, low + 9), lambda d: low < d.get('n', -1) <= low + 9),
        ('@p:[%d 0 150 km]' % (low % 10), lambda d: 'p' in d and abs(int(d['p'][0]) - low % 10) <= 1),
        ('@v:[VECTOR_RANGE 900 $q]', lambda d: distance(d, vector) <= 900))[kind]


def check_query(r, conn, index, documents, equal):
    """`documents` are by key, which is bytes."""
    vector = draw_vector(r)
    text, matches = draw_condition(r, vector)
    options = 'PARAMS', 2, 'q', blob(vector), 'DIALECT', 2
    keys = sorted(key for key, document in documents.items() if matches(document))
    kind, offset, k = r.randrange(4), r.randrange(3), r.randrange(1, 12)
    if kind == 0:
        found = conn('FT.SEARCH', index, text, 'NOCONTENT', 'LIMIT', 0, 100000, *options)
        equal((found[0], sorted(found[1:])), (len(keys), keys), text)
    elif kind == 1:
        keys.sort(key=lambda key: -documents[key].get('n', -1))
        rows = [[key, [b'n', b'%d' % documents[key]['n']] if 'n' in documents[key] else []] for key in keys]
        equal(conn('FT.SEARCH', index, text, 'SORTBY', 'n', 'DESC', 'RETURN', 1, 'n', 'LIMIT', offset, k, *options),
              [len(keys), *sum(rows[offset:offset + k], [])], text)
    elif kind == 2:
        nearest = sorted((distance(documents[key], vector), key) for key in keys if 'v' in documents[key])[:k]
        equal(conn('FT.SEARCH', index, '(%s)=>[KNN %d @v $q AS d]' % (text, k), 'SORTBY', 'd', 'RETURN', 1, 'd',
                   'LIMIT', 0, k, *options),
              [len(nearest), *(word for d, key in nearest for word in (key, [b'd', b'%d' % d]))], text)
    else:
        numbers = [documents[key]['n'] for key in keys if 'n' in documents[key]]
        found = conn('FT.AGGREGATE', index, '(%s) @n:[0 +inf]' % text, 'GROUPBY', 1, '@n', 'REDUCE', 'COUNT', 0,
                     'AS', 'c', 'SORTBY', 2, '@n', 'ASC', 'MAX', 1000, *options)
        equal(found[1:], [[b'n', b'%d' % n, b'c', b'%d' % numbers.count(n)] for n in sorted(set(numbers))], text)


def change(r, conn, documents, prefixes, is_json, key_count):
    """One random write, also to `documents`."""
    key = ('%s%d' % (r.choice(prefixes), r.randrange(key_count))).encode()
    kind = r.randrange(8)
    if kind == 0:
        conn('DEL', key)
        documents.pop(key, None)
    elif kind == 1 and key in documents:
        documents[key]['n'] = r.randrange(50)
        conn(*(('JSON.SET', key, '$.n') if is_json else ('HSET', key, 'n')), documents[key]['n'])
    elif kind == 2 and key in documents and 'g' in documents[key]:
        del documents[key]['g']
        conn(*(('JSON.DEL', key, '$.g') if is_json else ('HDEL', key, 'g')))
    elif kind == 4 and 'n' in documents.get(key, ()):
        documents[key]['n'] += 1
        conn(*(('JSON.NUMINCRBY', key, '$.n') if is_json else ('HINCRBY', key, 'n')), 1)
    elif kind == 3:
        conn('PEXPIRE', key, 10 ** 8)
    else:
        documents[key] = draw_document(r)
        for command in write(key, documents[key], is_json):
            conn(*command)


def fill(r, conn, prefix, is_json, count):
    documents = {('%s%d' % (prefix, i)).encode(): draw_document(r) for i in range(count)}
    commands = [command for key, document in documents.items() for command in write(key, document, is_json)]
    for first in range(0, len(commands), 1000):
        assert all(kind != '-' for kind, _ in conn.pipeline(commands[first:first + 1000]))
    return documents
