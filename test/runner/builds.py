"""Plans and runs the builds that jobs need. They run one after another, because all modes share the generated files."""
import collections
import os
import re

from . import programs

HUNG_S = 3600   # a build shares the CPUs with the jobs that are running
MODES = 'sim', 'release', 'asan', 'race'
# Small files that suites load into the server. They are built first, because several suites share each.
HELPERS = 'build/disk/fuse', 'build/disk/preload.so', 'build/bench/syncs.so', 'build/kubernetes-test/pod_network.so'

Build = collections.namedtuple('Build', 'name mode targets')


def _mode_of(target):
    words = target.split('/')
    return words[1] if len(words) > 2 and words[1] in MODES else 'release'


def _stage_of(target):
    if target.startswith('deps-'):
        return 0, 'packages'
    if target.endswith('/weft-server'):
        return 1, 'server'
    if target == 'build/weft-sim':      # its rule chooses the mode
        return 2, 'simulator'
    return (4, 'units') if '/test/unit/' in target else (3, 'programs')


def _name_of(stage, mode):
    return 'build-' + stage if stage in ('packages', 'simulator') else 'build-%s-%s' % (mode, stage)


def plan(jobs):
    """Servers come before all other programs, so that the suites that mostly wait can run beside the later builds."""
    groups = collections.defaultdict(list)
    for target in sorted({target for job in jobs for target in job.needs}):
        groups[_stage_of(target), _mode_of(target)].append(target)
    builds = [Build(_name_of(stage[1], mode), mode, groups[stage, mode])
              for stage, mode in sorted(groups, key=lambda key: (key[0], MODES.index(key[1])))]
    first = next((build for build in builds if build.name.endswith('-server')), None)
    if first:
        first.targets.extend(HELPERS)
    return builds


def run(build, logs, cpus):
    """Returns a Result that counts a failed build as one failure."""
    # Variables such as CC=clang come from a parent make. Its job server does not reach this far.
    flags = re.sub(r'(^| )(-j\d*|--jobserver-\S+)(?= |$)', '', os.environ.get('MAKEFLAGS', ''))
    log = os.path.join(logs, build.name + '.log')
    outcome = programs.run_program(['make', '-j%d' % cpus, 'MODE=' + build.mode, *build.targets], log,
                                   dict(os.environ, MAKEFLAGS=flags), HUNG_S)
    return programs.Result(build.name, None, 0, int(outcome.status != 0), log, outcome.text, outcome.seconds,
                           outcome.cpu_s)
