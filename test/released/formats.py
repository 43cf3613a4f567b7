"""Tells which formats a member's files use, so that a test can check that a fixture has what it was recorded for.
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


def read_varint(stream):
    number = shift = 0
    while (byte := stream.read(1)[0]) & 128:
        number, shift = number | (byte & 127) << shift, shift + 7
    return number | byte << shift


def read_string(stream):
    return stream.read(read_varint(stream))


def dotted_records(path):
    """The operation and payload of each, from a snapshot or a WAL segment."""
    file = io.BytesIO(path.read_bytes())
    while len(header := file.read(BLOCK.size)) == BLOCK.size and header.startswith(b'weft'):
        kind, size = BLOCK.unpack(header)
        records = io.BytesIO(file.read(size))
        while records.tell() < size - (8 if kind == IMAGED else 0):
            record = io.BytesIO(read_string(records))
            version, op, _ = struct.unpack('<BBH', record.read(4))
            if version == DOTTED:
                read_varint(record)
                yield op, record.read()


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


def feature_of(op, payload):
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
    paths = [pathlib.Path(directory, 'weft-data', name) for name in ('members', 'versions', 'settings', 'home')]
    return {'%s %d' % (path.name, data[0]) for path in paths if path.exists() and (data := path.read_bytes())}


def features(directory):
    """What the weft-data in this directory has: small_files(), and what feature_of() names."""
    data = pathlib.Path(directory, 'weft-data')
    records = (record for path in (*data.glob('*.image'), *data.glob('*.log')) for record in dotted_records(path))
    return small_files(directory) | {feature_of(*record) for record in records} - {None}
