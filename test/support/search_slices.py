"""Stops an FT.DROPINDEX with DD between two of its slices."""
from typing import Any

from harness import true, wait_for
from homes import local_size


def fill(conn: Any, prefix: str, count: int) -> None:
    conn.pipeline([('HSET', '%s%d' % (prefix, i), 'n', i) for i in range(count)])


def begin_drop(server: Any, dropper: Any, index: str) -> int:
    """Leaves the writes of `server` paused, and returns how many keys it still has. It must have one shard.
    `dropper` may be connected to another node."""
    def step() -> int:
        """A change of a definition takes two iterations, so the deletion gets a few in between."""
        conn.pipeline([('CLIENT', 'UNPAUSE'), *[('FT.ALIASUPDATE', 'step', index)] * 6, pause])
        return local_size(server)

    pause = ('CLIENT', 'PAUSE', 600000, 'WRITE')
    with server.conn() as conn:
        before = local_size(server)
        conn(*pause)
        dropper.send([('FT.DROPINDEX', index, 'DD')])
        left = wait_for(step, lambda size: size < before)
    true(left > before / 4, '%d of %d keys are left' % (left, before))
    return left
