"""Where Redis 8.0, Redis 8.8 and Valkey 9.1 disagree with each other, and weft follows one of them.

Each rule exempts one of these servers. The command is still compared with the server that weft follows: Redis 8.0 for
what that has, then Redis 8.8, then Valkey.
"""
import re

FIELD_EXPIRES = {b'HEXPIRE', b'HPEXPIRE', b'HEXPIREAT', b'HPEXPIREAT'}
FIELD_TTL_WRITES = FIELD_EXPIRES | {b'HGETEX', b'HSETEX'}
FIELD_TTL_COMMANDS = FIELD_TTL_WRITES | {b'HTTL', b'HPTTL', b'HEXPIRETIME', b'HPEXPIRETIME', b'HPERSIST', b'HGETDEL'}
FIELD_OPTIONS = {b'NX', b'XX', b'GT', b'LT', b'FNX', b'FXX', b'EX', b'PX', b'EXAT', b'PXAT', b'KEEPTTL', b'PERSIST'}
EXPIRE_UNITS = {b'EXPIRE': b'EX', b'PEXPIRE': b'PX', b'EXPIREAT': b'EXAT', b'PEXPIREAT': b'PXAT'}
# In each unit, the templates' times below this have passed.
PAST = {b'EX': 1, b'PX': 1, b'EXAT': 3 * 10**9, b'PXAT': 3 * 10**12}


def after(words, *names):
    """The words that follow one of these."""
    return [word for before, word in zip(words[1:], words[2:]) if before in names]


def is_number(word, low, high):
    return bool(re.fullmatch(rb'-?\d{1,20}', word)) and low <= int(word) <= high


def has_past_time(words):
    unit = EXPIRE_UNITS.get(words[0].removeprefix(b'H'))
    times = [(unit, word) for word in words[2:3]] if unit else zip(words[1:], words[2:])
    return any(unit in PAST and is_number(word, -2**63, PAST[unit] - 1) for unit, word in times)


def has_option_after_fields(words):
    """Only Redis 8.8 takes that."""
    width = 2 if words[0] == b'HSETEX' else 1
    ends = [i + 2 + width * int(count) for i, count in enumerate(words[1:])
            if words[i] == b'FIELDS' and is_number(count, 1, len(words))]
    return words[0] in FIELD_TTL_WRITES and any(end < len(words) and words[end] in FIELD_OPTIONS for end in ends)


def repeats_field_option(words):
    """Both newer servers take some options twice."""
    return words[0] in FIELD_TTL_WRITES and any(words[2:].count(option) > 1 for option in FIELD_OPTIONS)


def has_key_condition(words):
    """Valkey's HSETEX NX and XX."""
    return words[0] == b'HSETEX' and bool({b'NX', b'XX'} & set(words[2:]))


def has_negative_offset(words):
    """After 8.0, both servers find nothing from a negative offset."""
    return words[0].startswith(b'Z') and any(is_number(word, -2**63, -1) for word in after(words, b'LIMIT'))


def differs_in_redis8(words):
    return has_key_condition(words) or has_option_after_fields(words) or b'COUNT' in after(words, b'AGGREGATE')


def differs_in_redis88(words):
    name, options = words[0], set(words[2:])
    return (has_key_condition(words) or repeats_field_option(words) or has_negative_offset(words) or
            # SET has only the event "del" for a time in the past; after MSETEX the keys count until they are met.
            name in (b'SET', b'MSETEX') and has_past_time(words) or
            # It sends two replies if the digest is malformed.
            name == b'SET' and b'GET' in options and bool(options & {b'IFDEQ', b'IFDNE'}))


def differs_in_valkey9(words):
    name = words[0]
    return (has_option_after_fields(words) or repeats_field_option(words) or has_negative_offset(words) or
            # It takes a key of this name for an option, and writes to another key.
            name == b'HSETEX' and not FIELD_OPTIONS.isdisjoint(words[1:2]) or
            # A time in the past has the events of expiry, not those of deletion.
            has_past_time(words) or
            # Redis lets NX, XX or IFEQ follow IFEQ.
            name == b'SET' and b'IFEQ' in words and sum(word in (b'NX', b'XX', b'IFEQ') for word in words[3:]) > 1 or
            # It lets the end of the range be left out.
            name == b'BITCOUNT' and len(words) == 3 or
            # It prints coordinates with 17 decimals, and reads no hexadecimal floats.
            name == b'GEOPOS' or b'WITHCOORD' in words or b'0X10' in words or
            # Its MSETEX has the event "expire" after "set".
            name == b'MSETEX' and not PAST.keys().isdisjoint(words) or
            # These abort a transaction. Whole transactions are still sent, as blocks.
            name in (b'MULTI', b'WATCH') or
            # It answers these outside a cluster, too.
            name in (b'READONLY', b'READWRITE', b'CLUSTER'))


def runs_differently(peer, words):
    """Whether the command may have another effect or another result on this peer, so that it is not sent."""
    differs = {'redis8': differs_in_redis8, 'redis88': differs_in_redis88, 'valkey9': differs_in_valkey9}[peer]
    return differs([word.upper() for word in words])


def replies_differently(peer, words, reference, weft):
    """Whether two different replies are both as they should be."""
    name = words[0].upper()
    if peer == 'redis8':
        return False
    if name == b'OBJECT':  # newer servers count the key's length, too, for "embstr"
        return {reference, weft} == {('$', b'embstr'), ('$', b'raw')}
    if name == b'SCAN':  # Valkey refuses an unknown TYPE, for which Redis finds nothing
        return peer == 'valkey9' and reference[0] == '-' and reference[1].startswith(b'ERR unknown type name')
    if name == b'COMMAND':  # in "SORT key STORE STORE x", 8.8 takes x for the destination
        return b'STORE' in after([word.upper() for word in words], b'STORE')
    if reference[0] != '-' or weft[0] != '-':
        return False
    if peer == 'valkey9' and (name == b'MSETEX' or name.startswith(b'GEO')):  # it words these errors otherwise
        return bool(re.match(rb'ERR (invalid numkeys|wrong number of key-value|could not decode|exactly one)', weft[1]))
    # Both check the arguments in another order and with other words than Redis 8.0.
    return name in (FIELD_TTL_COMMANDS if peer == 'valkey9' else FIELD_TTL_WRITES)


def refuses_payload(peer, payload):
    """Valkey has its own RDB type for hashes with field TTLs, and refuses version 12, which Redis's type needs."""
    return peer == 'valkey9' and int.from_bytes(payload[-10:-8], 'little') == 12
