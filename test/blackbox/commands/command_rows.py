"""Selects the rows of the command table that a real server also has, and the server to compare each with."""


def redis_args(args):
    """Without those that only Valkey has, or only a release that is newer than the peers."""
    return [dict(arg, args=redis_args(arg['args'])) if 'args' in arg else arg for arg in args
            if not arg.get('valkey') and not arg.get('unconfirmed')]


def peer_of(row):
    """The server that describes a command as the row does: Redis 8.0, unless the row has something newer."""
    def versions(args):
        return [version for arg in args for version in [arg.get('since', '0.0')] + versions(arg.get('args', []))]
    if row.is_valkey:
        return 'valkey9'
    named = [row.data['since'], *(version for version, _ in row.data.get('history', [])),
             *versions(redis_args(row.args))]
    is_newer = row.data.get('newer') or any(tuple(map(int, version.split('.')[:2])) > (8, 0) for version in named)
    return 'redis88' if is_newer else 'redis8'


def rows_of(groups):
    """But those that no peer has, or only as a module."""
    for _, rows in groups:
        for top in rows:
            if not top.is_own and top.group not in ('json', 'bloom', 'search') and not top.data.get('unconfirmed'):
                yield top
                yield from (sub for sub in top.subs if not sub.is_own)
