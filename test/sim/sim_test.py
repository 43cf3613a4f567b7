#!/usr/bin/python3
"""The simulator as a test: a seed of each kind, cluster scenarios, determinism and reports.

    test/sim/sim_test.py [--sim build/weft-sim] [--full] [--count N] [--first-seed 1] [--jobs 2] [--part K/N]

Each seed is a whole run: nodes, clients and faults on virtual time (docs/internals/simulator.md). The seeds are always
the same.
--full (`make sim`, `make test-long`) plays more of each kind, and those of sim/seeds.txt. `make hunt` plays new ones.
"""
import argparse
import concurrent.futures
import os
import re
import subprocess
import sys

ROOT = os.path.dirname(os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
sys.path.insert(0, os.path.join(ROOT, 'test', 'support'))
from harness import part_of  # noqa: E402

# Arguments, and how many seeds --full plays. --twice fails unless two runs have the same hash.
KINDS = [
    ('', 60), ('--twice', 3), ('--cluster', 7), ('--cluster --commands 1000 --minutes 0.1', 400),
    ('--cluster --commands 1000 --minutes 0.1 --twice', 10),
    ('--archive', 120), ('--archive --twice', 5), ('--archive --cluster', 4),
    ('--telemetry', 6), ('--telemetry --theme reshard --twice', 2), ('--telemetry --cluster', 2),
    ('--telemetry --archive', 8), ('--spans --twice', 4), ('--spans --cluster', 2),
    ('--tuned', 10), ('--tuned --theme memory --minutes 1', 3), ('--tuned --cluster', 1),
    ('--workload newer,string,bit,hash,zset,key,expire --minutes 1', 20),
    ('--workload newer,count,string,hash,zset --cluster --commands 1000 --minutes 0.1', 100),
    ('--workload references,expire --commands 2000 --minutes 0.2', 60),
    ('--workload references --cluster --commands 1000 --minutes 0.1', 200),
    ('--workload json,bloom --commands 2000 --minutes 0.2', 100),
    ('--workload json,bloom --cluster --commands 1000 --minutes 0.1', 200),
    ('--pieces --log always --minutes 0.5', 60), ('--pieces --cluster --commands 1000 --minutes 0.1', 200),
    ('--pieces --mixed', 200),
    ('--mixed', 1000), ('--mixed --twice', 20), ('--mixed --full', 20),
    ('--spread', 300), ('--spread --twice', 5), ('--spread --full', 10),
    ('--home', 500), ('--home --twice', 5), ('--home --full', 10),
    ('--sites', 500), ('--sites --twice', 5),
    ('--caching --nodes 1', 1000), ('--caching --nodes 3', 500), ('--caching --twice', 10),
    ('--memory --set backups=no', 40), ('--renames', 100),
    ('--lifecycle', 300), ('--lifecycle --set loads=2 --set repeats=none --twice', 5),
]
# By default, and with --full. A share of these must be right, not each seed. `make doctor` plays a thousand of each.
DOCTOR_SEEDS = {'incident': (54, 54), 'healthy': (20, 101)}
# Each plot of sim/nemesis/plot.c is a scripted scenario, and has to reach its last step. It runs without other faults.
SCENARIO = ('--cluster --theme none --only cluster.plot --minutes 0.1 --commands 300 --workload count,string,hash,key '
            '--nodes 4 --shards 1 --clients 1 --log always --plot')
SCENARIO_SEEDS = 1, 5
SPREAD_SCENARIO_SEEDS = 1, 10
SEEDS_IN_TWO_PROCESSES = 1, 12


def run(options, *words):
    got = subprocess.run([options.sim, *map(str, words)], capture_output=True, text=True)
    return got.returncode, got.stdout + got.stderr


def kept_seeds():
    """Lines of sim/seeds.txt: the words of a command line, and behind # what the seed once found."""
    with open(os.path.join(ROOT, 'sim', 'seeds.txt')) as lines:
        return list(dict.fromkeys(filter(None, (tuple(line.split('#')[0].split()) for line in lines))))


def plots():
    with open(os.path.join(ROOT, 'sim', 'nemesis', 'plot.c')) as source:
        names = re.findall(r'^    \{"(\w+)", \d,', source.read(), re.M)
    assert 'survivors' in names, names
    return names


def spread_scenarios():
    with open(os.path.join(ROOT, 'sim', 'apps', 'placement', 'plots.c')) as source:
        names = re.findall(r'^    \{"(\w+)", "nodes=', source.read(), re.M)
    assert 'rolling_restart' in names, names
    return names


# Each check returns whether it holds, and what the simulator printed.

def passes(options, *words):
    status, text = run(options, *words)
    return status == 0, text.split('faults fired:')[0]


def two_processes_agree(options, *words):
    """They have other addresses, too."""
    texts = [run(options, *words, '--quiet')[1] for _ in range(2)]
    return texts[0] == texts[1] and 'hash: ' in texts[0], '\n'.join(texts)


def finding_is_reported(options, *words):
    status, text = run(options, *words, '--quiet')
    return status == 1 and 'oracle: model' in text and 'replay: ' in text, text


def help_lists_every_option(options):
    with open(os.path.join(ROOT, 'sim', 'main.c')) as source:
        accepted = re.findall(r'\{"([\w-]+)", [01], 0,', source.read())
    got = subprocess.run([options.sim, '--help'], capture_output=True, text=True)
    listed = re.findall(r'^  --([\w-]+)', got.stdout, re.M)
    return got.returncode == 0 and 'seed' in listed and sorted(listed) == sorted(accepted), got.stdout + got.stderr


def checks(options):
    first = options.first_seed
    for words, full_count in KINDS:
        count = options.count if options.count and not words else full_count if options.full else 1
        yield passes, *words.split(), '--seed', first, '--count', count
    for kind, counts in DOCTOR_SEEDS.items():
        yield passes, '--doctor', kind, '--seed', 1, '--count', counts[options.full]
    for name in plots():
        yield passes, *SCENARIO.split(), name, '--seed', first, '--count', SCENARIO_SEEDS[options.full]
    for name in spread_scenarios():
        yield passes, '--spread', '--plot', name, '--seed', first, '--count', SPREAD_SCENARIO_SEEDS[options.full]
    for words in kept_seeds() if options.full else ():
        yield passes, *words
    for seed in range(first, first + SEEDS_IN_TWO_PROCESSES[options.full]):
        yield two_processes_agree, '--seed', seed
    yield finding_is_reported, '--seed', 1, '--canary'   # an impossible demand on the replies
    yield (help_lists_every_option,)


def main():
    parser = argparse.ArgumentParser()
    parser.add_argument('--sim', default=os.path.join(ROOT, 'build', 'weft-sim'))
    parser.add_argument('--full', action='store_true')
    parser.add_argument('--count', type=int, help='of seeds without further arguments')
    parser.add_argument('--first-seed', type=int, default=1)
    parser.add_argument('--jobs', type=int, default=2)
    parser.add_argument('--part', type=part_of, default=slice(None), metavar='K/N')
    options = parser.parse_args()
    planned, failed = list(checks(options))[options.part], 0
    with concurrent.futures.ThreadPoolExecutor(options.jobs) as pool:
        results = pool.map(lambda check: check[0](options, *check[1:]), planned)
        for (check, *words), (holds, text) in zip(planned, results):
            print('  %s %s: %s' % ('ok' if holds else 'FAILED', check.__name__, ' '.join(map(str, words))), flush=True)
            if not holds:
                failed += 1
                print('\n'.join('      ' + line for line in text.splitlines()[-40:]))
    print('%d passed, %d failed' % (len(planned) - failed, failed))
    return 1 if failed else 0


if __name__ == '__main__':
    sys.exit(main())
