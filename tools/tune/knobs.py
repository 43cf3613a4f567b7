"""The directives that may be tuned: the rows of the server's own table that have a "tune" (tools/gen_config.py)."""
import collections
import json
import pkgutil

# values: ascending, as CONFIG GET shows them. restart: it cannot be tried and taken back on a node that serves.
# needs: a directive that must be set for it to matter.
Knob = collections.namedtuple('Knob', 'name what default values restart needs', defaults=(False, None))

KNOBS = [Knob(row['name'], row['help'].removesuffix('.'), row['default'], **row['tune'])
         for row in json.loads(pkgutil.get_data(__package__, 'directives.json')) if 'tune' in row]


def matters(knob, config):
    """To a server whose directives are `config`; one of another version may lack it."""
    return knob.name in config and not (knob.needs and config[knob.needs] in ('0', 'no'))
