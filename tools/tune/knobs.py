"""The directives that may be tuned."""
import collections

# values: ascending, as CONFIG GET shows them. restart: it cannot be tried and taken back on a node that serves.
# needs: a directive that must be set for it to matter.
Knob = collections.namedtuple('Knob', 'name what default values restart needs', defaults=(False, None))

KNOBS = [Knob('shards', 'Shard actors, one thread each', '0', '1 2 4 8 16 32 64'.split(), True),
         Knob('io', 'How to talk to the kernel', 'auto', ['auto', 'epoll'], True)]
