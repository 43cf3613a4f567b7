"""Tells which formats a node's files use, so that a test can check that a fixture has what it was recorded for.
The layouts are those of docs/internals/formats.md."""
import io
import pathlib
import re
import struct

BLOCK = struct.Struct('<14xBxQ32x')         # its kind and size (src/record/block.h)
IMAGED = 4                                  # this kind of block ends with a sequence number
DOTTED = 3                                  # the version of these records (src/record/dotted.h)
OWN_CHANGE, EVICTION, STATE, KEY, HOME_ENTRY, REPAIR_PART, PART = 2, 4, 8, 9, 14, 17, 18
EVICTION_MISS = 16                          # a flag (src/crdt/partition/durable.c)
# By the flags of an EVICTION.
REMARKS = {17: 'outcome', 18: 'pass', 19: 'fold', 20: 'placeholder', 21: 'flush', 22: 'confirmed'}
CONFIRMED_STATE = b'\0\xff\xff\xff\xff\x0f'  # how that STATE begins
TAKES_SUMS = bytes([0, 0, 9, 6])            # before the last dot of a short removal (src/crdt/partition/change.c)
CHANGE_TYPES = {6: 'json change', 7: 'filter change'}
# How a marked step begins, and how often its dot follows (src/json/merge/tree.h).
JSON_MARKS = {'marked root': (b'\3\0', 1), 'marked creation': (b'\x13\1', 2)}
CREATION = re.compile(rb'\x13\x01(.{8})\1', re.S)   # the same step with any dot
SOURCE = 4                                  # the version of source records (src/script/source_record.h)
DEFINITIONS = {b'\xffi': 'index', b'\xffa': 'alias'}    # by the start of their names
LOAD = 5                                    # the version of load records (src/record/load_record.h)
LOAD_PHASES = {0: 'load vote', 1: 'load begun', 2: 'load following', 3: 'load ended', 4: 'load aborted'}
HAS_SETTINGS, HAS_LOAD = 1, 2               # the parts of a home entry (src/persist/wal/home_entry.c)
PLAIN = 2                                   # the version of change records (src/record/record.h)
PLAIN_OPS = dict(enumerate(('json set', 'json insert', 'json remove', 'json append',
                            'filter layer', 'filter add', 'filter bits'), 41))
# By the first byte of an entry's name (src/cluster/settings/internal.h).
SETTINGS_KINDS = {b'b': 'readings', b'r': 'reset', b'U': 'user history', b'C': 'directive history',
                  b'd': 'displaced value', b'D': 'displaced rules'}
ACL_FILE_KINDS = {b'f': 'acl file', b'l': 'acl load', b'F': 'acl file history'}
SMALL_FILES = 'members', 'versions', 'settings', 'home', 'partitions'
MARKER_FILES = 'importer', 'detached'


def read_varint(stream):
    number = shift = 0
    while (byte := stream.read(1)[0]) & 128:
        number, shift = number | (byte & 127) << shift, shift + 7
    return number | byte << shift


def read_string(stream):
    return stream.read(read_varint(stream))


def all_records(path):
    """The version, operation and payload of each, from a snapshot or a WAL segment."""
    file = io.BytesIO(path.read_bytes())
    while len(header := file.read(BLOCK.size)) == BLOCK.size and header.startswith(b'weft'):
        kind, size = BLOCK.unpack(header)
        records = io.BytesIO(file.read(size))
        while records.tell() < size - (8 if kind == IMAGED else 0):
            record = io.BytesIO(read_string(records))
            version, op = record.read(2)
            if version == DOTTED:
                record.read(2)
                read_varint(record)
            yield version, op, record.read()


def has_marks(payload):
    """Whether a STATE has marks of removals, or the queue in their place (src/crdt/partition/repair.c)."""
    state = io.BytesIO(payload)
    state.read(1)
    read_varint(state)
    for _ in range(3):      # the summary: three vectors, a bitmap of databases, a flag and a count
        read_string(state)
    for _ in range(6):
        read_varint(state)
    if state.tell() == len(payload):
        return False
    read_string(state)
    return state.tell() < len(payload)


def load_in_home_entry(payload):
    """The body of its load record, or None."""
    entry = io.BytesIO(payload[16:])    # behind the group and the term
    for _ in range(3):
        read_varint(entry)
    parts = entry.read(1)[0]
    if parts & HAS_SETTINGS:
        read_string(entry)
    return read_string(entry) if parts & HAS_LOAD else None


def json_marks(version, op, payload):
    if (version, op) != (DOTTED, OWN_CHANGE) or CHANGE_TYPES.get(payload[0] >> 3) != 'json change':
        return set()
    dot = payload[2:10]
    return {name for name, (head, dots) in JSON_MARKS.items() if head + dot * dots in payload}


def feature_of(version, op, payload):
    if version == LOAD:
        return LOAD_PHASES[op]
    if version == SOURCE:
        kind = DEFINITIONS.get(read_string(io.BytesIO(payload[8:]))[:2])
        return 'dropped ' + kind if kind and op else kind
    if version != DOTTED:
        return PLAIN_OPS.get(op) if version == PLAIN else None
    if op == OWN_CHANGE and payload[0] >> 3 in CHANGE_TYPES:
        return CHANGE_TYPES[payload[0] >> 3]
    if op == HOME_ENTRY and (load := load_in_home_entry(payload)):
        return LOAD_PHASES[load[1]] + ' at home'
    if op == KEY and CREATION.search(payload):
        return 'saved creation'
    if op == EVICTION and payload[0] in REMARKS:
        return REMARKS[payload[0]]
    if op == EVICTION:
        return 'miss' if payload[0] & EVICTION_MISS else 'eviction'
    if op == STATE and payload.startswith(CONFIRMED_STATE):
        return 'confirmed state'
    if op == STATE and has_marks(payload):
        return 'marks of removals'
    if op == OWN_CHANGE and payload[-12:-8] == TAKES_SUMS:
        return 'short removal'
    return {PART: 'parts', REPAIR_PART: 'repair in parts'}.get(op)


def small_files(directory):
    """Such as 'members 3': the files whose first byte is their format."""
    paths = [pathlib.Path(directory, 'weft-data', name) for name in SMALL_FILES]
    return {'%s %d' % (path.name, data[0]) for path in paths if path.exists() and (data := path.read_bytes())}


def cluster_id(directory):
    path = pathlib.Path(directory, 'weft-data', 'timeline')
    return int(path.read_text(), 16) if path.exists() else 0


def settings_entries(path):
    """The kind and all bytes of each entry (src/cluster/settings/file.c)."""
    data = path.read_bytes()[1:-4] if path.exists() else b''
    file = io.BytesIO(data)
    while (start := file.tell()) < len(data):
        name = read_string(file)
        read_string(file)
        file.read(16)
        yield name[:1], data[start:file.tell()]


def features(directory):
    """What the weft-data in this directory has: its files, kinds of settings, and kinds of records."""
    data = pathlib.Path(directory, 'weft-data')
    found = small_files(directory) | {name for name in MARKER_FILES if (data / name).exists()}
    found |= {(SETTINGS_KINDS | ACL_FILE_KINDS).get(kind) for kind, _ in settings_entries(data / 'settings')}
    if cluster_id(directory) >> 63:
        found.add('founded id')
    for path in *data.glob('*.image'), *data.glob('*.log'):
        for record in all_records(path):
            found |= {feature_of(*record), *json_marks(*record)}
    return found - {None}
