"""Tells which formats a node's files use, so that a test can check that a fixture has what it was recorded for.
The layouts are those of docs/internals/formats.md."""
import io
import pathlib
import struct

BLOCK = struct.Struct('<14xBxQ32x')         # its kind and size (src/record/block.h)
IMAGED = 4                                  # this kind of block ends with a sequence number
DOTTED = 3                                  # the version of these records (src/record/dotted.h)
OWN_CHANGE, EVICTION, STATE, REPAIR_PART, PART = 2, 4, 8, 17, 18
EVICTION_MISS = 16                          # a flag (src/crdt/partition/durable.c)
# By the flags of an EVICTION.
REMARKS = {17: 'outcome', 18: 'pass', 19: 'fold', 20: 'placeholder', 21: 'flush', 22: 'confirmed'}
CONFIRMED_STATE = b'\0\xff\xff\xff\xff\x0f'  # how that STATE begins
TAKES_SUMS = bytes([0, 0, 9, 6])            # before the last dot of a short removal (src/crdt/partition/change.c)
CHANGE_TYPES = {6: 'json change', 7: 'filter change'}
PLAIN = 2                                   # the version of change records (src/record/record.h)
PLAIN_OPS = dict(enumerate(('json set', 'json insert', 'json remove', 'json append',
                            'filter layer', 'filter add', 'filter bits'), 41))
# By the first byte of an entry's name (src/cluster/settings/internal.h).
SETTINGS_KINDS = {b'b': 'readings', b'r': 'reset', b'U': 'user history', b'C': 'directive history',
                  b'd': 'displaced value', b'D': 'displaced rules'}
ACL_FILE_KINDS = {b'f': 'acl file', b'l': 'acl load', b'F': 'acl file history'}
SMALL_FILES = 'members', 'versions', 'settings', 'home', 'partitions'


def read_varint(stream):
    number = shift = 0
    while (byte := stream.read(1)[0]) & 128:
        number, shift = number | (byte & 127) << shift, shift + 7
    return number | byte << shift


def read_string(stream):
    return stream.read(read_varint(stream))


def all_records(path):
    """The version, operation and payload of each, from a snapshot or a WAL segment. Only dotted ones have a payload."""
    file = io.BytesIO(path.read_bytes())
    while len(header := file.read(BLOCK.size)) == BLOCK.size and header.startswith(b'weft'):
        kind, size = BLOCK.unpack(header)
        records = io.BytesIO(file.read(size))
        while records.tell() < size - (8 if kind == IMAGED else 0):
            record = io.BytesIO(read_string(records))
            version, op, _ = struct.unpack('<BBH', record.read(4))
            if version == DOTTED:
                read_varint(record)
                yield version, op, record.read()
            else:
                yield version, op, None


def has_marks(payload):
    """Whether a STATE names keys with removals (src/crdt/partition/removals.h)."""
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


def feature_of(version, op, payload):
    if version != DOTTED:
        return PLAIN_OPS.get(op) if version == PLAIN else None
    if op == OWN_CHANGE and payload[0] >> 3 in CHANGE_TYPES:
        return CHANGE_TYPES[payload[0] >> 3]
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
    """What the weft-data in this directory has: small_files(), kinds of settings, and what feature_of() names."""
    data = pathlib.Path(directory, 'weft-data')
    records = (record for path in (*data.glob('*.image'), *data.glob('*.log')) for record in all_records(path))
    kinds = {(SETTINGS_KINDS | ACL_FILE_KINDS).get(kind) for kind, _ in settings_entries(data / 'settings')}
    return (small_files(directory) | kinds | {feature_of(*record) for record in records}) - {None}
