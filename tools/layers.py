"""The layers of src/: which directory may use which. tools/tidy.py checks includes and linker symbols against them."""
import os

# Each has its code for the cluster thread at its top, and its code for the shards in shard/.
CLUSTER_FEATURES = tuple('cluster/' + name
                         for name in ('stream origins repair causal placement events eviction home adopt '
                                      'wholeness departure').split())
# A directory may use the directories of its own row and of the rows above it. Every directory with C files is listed.
ROWS = (
    'base',
    'io io/tls io/os io/epoll io/uring',
    'io/virtual',
    'resp',
    'config',
    'record',
    'types',
    'store store/mutate store/replay store/rdb store/type',
    'crdt/lattice',
    'crdt/partition crdt/partition/compaction crdt/partition/doubt crdt/partition/large '
    'crdt/partition/queue crdt/partition/shortcut crdt/partition/stream crdt/partition/types',
    'crdt/inspect',
    'crdt/repair',
    'crdt/journal',
    'command command/key command/string command/hash command/list command/set command/zset command/stream',
    'json/text',
    'json/document',
    'json/path',
    'json json/merge json/command json/exchange',
    'bloom',
    'search/base',
    'search/text search/vector',
    'search/schema',
    'search/query search/aggregate',
    'search/index',
    'search/run',
    'acl',
    'script',
    'session',
    'http',
    'bucket',
    'shard shard/clients shard/dispatch shard/pubsub shard/meter shard/migrate shard/script shard/tracking',
    'search/shard',
    'persist/wal',
    'persist/archive',
    'persist/shard',
    'json/export bloom/export',
    'replication/replica',
    'replication/primary',
    'cluster/membership',
    'cluster/placement/rules',
    'cluster/home/lease',
    ' '.join(('cluster', 'cluster/link', 'cluster/identity', 'cluster/hot', 'cluster/barrier', *CLUSTER_FEATURES)),
    ' '.join(directory + '/shard' for directory in ('cluster', *CLUSTER_FEATURES)),
    'cluster/settings',
    'cluster/backup',
    'cluster/slots',
    'cluster/sentinel',
    'cluster/forward',
    'load/archive',
    'load load/members load/primary',
    'doctor',
    'console',
    'telemetry telemetry/export',
    'admin',
    'server',
    'maelstrom',
)
RANK = {directory: rank for rank, row in enumerate(ROWS) for directory in row.split()}
# Headers that only their own top-level directory includes. The simulator and the tests use shard/inspect.h.
PRIVATE = ('shard/internal.h', 'shard/hooks.h', 'shard/take_inline.h', 'shard/meter/trace.h', 'shard/pubsub/pubsub.h',
           'shard/dispatch/detours.h', 'shard/dispatch/stages.h', 'shard/dispatch/lock_inline.h',
           'shard/dispatch/run_inline.h', 'shard/script/run.h', 'shard/tracking/internal.h')
# Constant tables that server/ defines, and that any layer may read.
REGISTRIES = ('type_registry',)
C_FILES_MAX = 30  # in one directory


def directory_of(path: str) -> str:
    """'shard/meter' for 'src/shard/meter/stats.c', and for 'shard/meter/stats.h' as it is included."""
    return os.path.dirname(path.removeprefix('src/'))


def may_use(user: str, used: str) -> bool:
    return RANK[used] <= RANK[user]


def may_include(path: str, header: str) -> bool:
    """False if the header is private to another directory than that of the file."""
    return header not in PRIVATE or path.startswith('src/' + header.split('/')[0] + '/')
