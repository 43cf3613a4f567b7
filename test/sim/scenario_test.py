#!/usr/bin/python3
"""The simulator's text scenarios (sim/scenarios/), and the tools around them: shrinking, traces and reports."""
import argparse
import json
import pathlib
import re
import subprocess
import sys
import tempfile
import traceback

ROOT = pathlib.Path(__file__).resolve().parents[2]
sys.path.insert(0, str(ROOT / 'test' / 'support'))
from harness import part_of  # noqa: E402

SCENARIOS = ROOT / 'sim' / 'scenarios'
SEEDS = 200     # at most: a scenario fixes the faults, and a seed only decides the timing and the commands


def sim(*words):
    got = subprocess.run([ROOT / 'build' / 'weft-sim', *map(str, words)], stdout=subprocess.PIPE,
                         stderr=subprocess.STDOUT, text=True, errors='replace')
    return got.returncode, got.stdout


def play(text, *words):
    with tempfile.NamedTemporaryFile() as file:
        file.write(text if isinstance(text, bytes) else text.encode())
        file.flush()
        return sim('--scenario', file.name, *words)


def passes(path, *words):
    status, text = sim('--scenario', path, '--quiet', *words)
    assert status == 0 and 'verdict: every oracle held\n' in text, text


def catches(path, mutant):
    status, text = sim('--scenario', path, '--mutant', mutant, '--count', SEEDS, '--stop-early')
    assert status == 1, text
    seed = re.search(r'^seed (\d+) FAILED', text, re.M)[1]
    status, text = sim('--scenario', path, '--seed', seed, '--quiet')
    assert status == 0, 'it also fails without the mutant:\n' + text


def each_exemption_cites_a_section_of_the_manual():
    table = (ROOT / 'sim/oracle/exemptions.def').read_text()
    citations = re.findall(r'"([\w/-]+\.md)#([\w-]+)"\)', table)
    assert len(citations) == table.count('\nX(') > 0
    for page, anchor in citations:
        headings = re.findall(r'^#+ (.*)', (ROOT / 'docs' / page).read_text(), re.M)
        assert anchor in [heading.lower().replace(' ', '-').replace('/', '') for heading in headings], (page, anchor)


def exemptions_end_with_the_round_that_has_evicted_keys():
    def counts(text):
        status, output = play(text)
        assert status == 0, output
        rows = re.findall(r'^  (contents|own-writes|equal) +(\d+) checked, (\d+) exempt', output, re.M)
        return {oracle: (int(checked), int(exempt)) for oracle, checked, exempt in rows}
    text = 'options --plain --seed 1\nset ledger=2 eviction=allkeys-lru\nfill 1 1000 4000\nwait 4000\n'
    assert counts(text)['equal'][1] == 0, 'holders that stay in contact must have the same keys'
    text = text.replace('wait', 'cut 1 all 1500\nwait')
    for seed in range(1, 20):       # few commands read their own writes during the cut
        text = re.sub(r'--seed \d+', '--seed %d' % seed, text)
        first = counts(text)
        if all(exempt for _, exempt in first.values()):
            break
    both = counts(text + 'rest\nwait 2000\n')
    assert len(first) == 3, first
    for oracle, (checked, exempt) in first.items():
        assert 0 < exempt == both[oracle][1] and checked < both[oracle][0], (first, both)


def rare_exemptions_apply_and_are_counted():
    handover = ('options --plain --seed 1\nset nodes=2 factor=1 probes=yes log=always start_wait_ms=100 grace_ms=100\n'
                'wait 11400\ndrain 1\nawait-move 1 5000\nwipe 2 0\nsay 1 CLUSTER DRAIN CANCEL\nwait 3000\n')
    copy = 'options --plain --seed 1\nset large=object home=all backlog_kb=100\nwipe 3 100\nwait 3000\n'
    table = (ROOT / 'sim/oracle/exemptions.def').read_text()

    def is_counted(name, text, seed):
        status, output = play(text, '--seed', seed)
        assert status == 0, output
        return re.search(r'X\(%s, \w+, "(.*?)"' % name, table)[1] in output
    for name, text in ('PROBE_LOST', handover), ('COST_MEMBER_SCANS', copy):
        assert any(is_counted(name, text, seed) for seed in range(1, SEEDS)), name


def seeds_lose_the_home_while_a_durable_cluster_recovers():
    seeds = sim('--mixed', '--dry-run', '--seed', 1, '--count', 2000)[1].splitlines()
    fault = r'(kill|power) all \d+; await-home \d+; ((wait|large-value) [^;]*; )*wipe home'
    assert sum('ballast_kb' in seed and 'log=always' in seed and bool(re.search(fault, seed)) for seed in seeds) >= 3


def a_client_leaves_in_every_kind_of_wait():
    kinds = re.findall(r'^WAIT\(\w+, +"(.*?)"', (ROOT / 'src/session/waits.def').read_text(), re.M)
    played = re.findall(r'^leave \S+ (\S+)', ''.join(path.read_text() for path in SCENARIOS.glob('*.txt')), re.M)
    assert kinds and set(played) == set(kinds), set(played) ^ set(kinds)


def all_pairs_of_features_are_drawn():
    def reached(seeds):
        text = sim('--mixed', '--dry-run', '--quiet', '--seed', 1, '--count', seeds)[1]
        some, allowed = re.search(r'(\d+) of (\d+) pairs reached', text).groups()
        return int(some) / int(allowed)
    assert 0 < reached(3) < reached(2000) == 1


def a_seed_shrinks_into_a_scenario_that_fails():
    mutant = '--mutant', 'forward_sum_of_last'
    words = '--spread', '--set', 'nodes=3 factor=1 round_ms=1500 noise=0', '--only', 'cut', *mutant
    seed = re.search(r'^seed (\d+) FAILED', sim(*words, '--count', 20, '--stop-early')[1], re.M)[1]
    status, text = sim(*words, '--seed', seed, '--shrink')
    scenario = text[text.index('# contents'):]
    assert status == 1 and 'factor=1' in scenario and '\ncut ' not in scenario, text
    assert play(scenario, *mutant)[0] == 1 and play(scenario)[0] == 0


def a_trace_has_commands_and_faults_and_changes_nothing():
    scenario = 'options --plain --quiet\nset ledger=1\ncut 1 2 100\nwait 500\n'
    with tempfile.NamedTemporaryFile(suffix='.jsonl') as file:
        assert play(scenario, '--trace', file.name) == play(scenario)
        events = str([json.loads(line) for line in file])
    assert 'cut 1 2 100' in events and 'INCRBY' in events


def files_of_windows_editors_work():
    text = '# A comment\noptions --plain --quiet\nset ledger=1 \n\n\tkill\t2  100 # another\nwait 300'
    assert play(text)[0] == 0 and play(text) == play(text.replace('\n', '\r\n').encode('utf-8-sig'))
    assert play(text) != play(text.replace('100', '200'))


def bad_scenarios_are_refused():
    for text, error in [('options --plain\nexplode 1', ':2: unknown verb'),
                        ('options --plain\n\ncut 1 2', ':3: too few arguments'),
                        ('options --plain\nwait 1 2', 'too many arguments'),
                        ('options --plain\nkill leader 5', 'expected node IDs or roles'),
                        ('options --plain\nwait soon', 'expected a number'),
                        ('options --cluster\nroll', 'needs a run with applications'),
                        ('options --plain\nset home=yes', 'the values of home are none,some,all'),
                        ('options --plain\nset colour=red', 'colour=red'),
                        ('options --plain\nset factor=2 causal=yes', 'does not support causal with factor'),
                        ('options --plain --seed 7x', 'bad number: 7x'),
                        ('options --minutes -1', 'bad number of minutes: -1'),
                        ('options --plain --dry-run', '--dry-run needs --count'),
                        ('wait 5', 'options --plain'),
                        ('options --plain'.encode('utf-16'), 'UTF-8')]:
        status, output = play(text)
        assert status == 2 and error in output, (text, output)


def mutant_checks():
    for path in sorted(SCENARIOS.rglob('*.txt')):
        for mutant in ' '.join(re.findall(r'^catches (.*)', path.read_text(), re.M)).split():
            yield catches, path, mutant


def checks():
    for path in sorted(SCENARIOS.rglob('*.txt')):
        if path.parent.name == 'survival':      # the cells of the table in docs/operate/home-recovery.md
            for log in re.search(r'log=(\S+)', path.read_text())[1].split(','):
                yield passes, path, '--set', 'log=' + log
        else:
            yield passes, path
    for check in (each_exemption_cites_a_section_of_the_manual,
                  exemptions_end_with_the_round_that_has_evicted_keys, rare_exemptions_apply_and_are_counted,
                  seeds_lose_the_home_while_a_durable_cluster_recovers, a_client_leaves_in_every_kind_of_wait,
                  all_pairs_of_features_are_drawn, a_seed_shrinks_into_a_scenario_that_fails,
                  a_trace_has_commands_and_faults_and_changes_nothing,
                  files_of_windows_editors_work, bad_scenarios_are_refused):
        yield (check,)


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument('--part', type=part_of, default=slice(None), metavar='K/N')
    parser.add_argument('--mutants', action='store_true', help='check that the scenarios catch their mutants instead')
    options = parser.parse_args()
    planned, failed = list(mutant_checks() if options.mutants else checks())[options.part], 0
    for check, *arguments in planned:
        name = ' '.join([check.__name__, *(getattr(argument, 'stem', argument) for argument in arguments)])
        try:
            check(*arguments)
            print('  ok', name, flush=True)
        except Exception:
            failed += 1
            print('  FAILED %s\n%s' % (name, traceback.format_exc()[:2000]), flush=True)
    print('%d passed, %d failed' % (len(planned) - failed, failed))
    return 1 if failed else 0


if __name__ == '__main__':
    sys.exit(main())
