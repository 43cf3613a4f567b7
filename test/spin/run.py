#!/usr/bin/python3
"""Checks the Promela models of this folder with Spin, and that each finds the bugs it is said to find.

    test/spin/run.py [--long] [model ...]

A model's comment lists seeded bugs as words; compiled with -D<word> the model must fail. Needs spin and a C compiler.
A variant may have several definitions, with blanks between them. --long adds larger configurations.
The last line is "N passed, N failed".
"""
import concurrent.futures
import glob
import os
import re
import subprocess
import sys
import tempfile

HERE = os.path.dirname(os.path.abspath(__file__))
JOBS = 4  # many short programs, also on a busy machine
# model: (seeded bugs, further definitions under which it must hold)
MODELS = {
    'epoch': (['READ_EARLY', 'LOOK_FIRST', 'TAKES_BUSY', 'ONE_LIST', 'SLEEPS_BLINDLY', 'TOLD_EARLY'], []),
    'exclusive': (['UNSEEN', 'LOOKS_FIRST', 'STUBBORN'], []),
    'ring': (['NO_RELEASE', 'NO_RELEASE_HEAD', 'ROOM_OFF_BY_ONE', 'STALE_EMPTY'], []),
    'mailbox': (['NO_PRODUCER_FENCE', 'NO_CONSUMER_FENCE', 'LOOK_FIRST', 'KNOCK_FIRST', 'DEADLINE_FIRST', 'LATE_CLEAR',
                 'FORGETFUL_WAKE', 'SAID_ONCE'], []),
    'take': (['BLIND_ASK', 'STORE_FREE', 'ASK_ONCE', 'LOOK_FIRST', 'WAKE_FIRST', 'NO_LOOK', 'AWAITED_FIRST', 'MINE'],
             ['CROWDED']),
    'lease': (['NO_WAIT CAMPAIGNS=1 FORGETS=1', 'VOTES_BOUND', 'BREAKS_PROMISE CAMPAIGNS=1',
               'TRUSTS_AT_ONCE CAMPAIGNS=1', 'VOTES_EMPTY', 'IGNORES_LOGS', 'TWO_AT_ONCE CAMPAIGNS=1 FOUNDERS=1',
               'CHANGES_UNGRANTED CAMPAIGNS=1 FOUNDERS=1', 'IGNORES_MEMBERS CAMPAIGNS=1 FOUNDERS=1'],
              ['CAMPAIGNS=1 FOUNDERS=1', 'CAMPAIGNS=1 FORGETS=1']),
}
LONG = {'lease': ['CAMPAIGNS=1 RESTARTS=2 FORGETS=1']}


def verify(folder, model, define):
    """(errors, states) of one variant; raises when it cannot be built or searched to the end."""
    words = ['spin', '-a'] + ['-D' + word for word in (define or '').split()] + [os.path.join(HERE, model + '.pml')]
    subprocess.run(words, cwd=folder, check=True, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
    # The searches are short: an optimizer takes longer than it saves.
    subprocess.run([os.environ.get('CC', 'gcc'), '-O0', '-w', '-DSAFETY', '-DCOLLAPSE', '-DMEMLIM=1500', '-o', 'pan',
                    'pan.c'], cwd=folder, check=True)
    # The limit is on CPU time, so that a busy machine does not reach it.
    out = subprocess.run(['prlimit', '--cpu=120', './pan', '-m20000', '-w20'], cwd=folder, check=True,
                         stdout=subprocess.PIPE, text=True).stdout
    errors = int(re.search(r'errors: (\d+)', out).group(1))
    if not errors and ('Search not completed' in out or 'max search depth too small' in out):
        raise RuntimeError('the search is not complete')
    return errors, int(float(re.search(r'([\d.e+]+) states, stored', out).group(1)))


def judge(model, define, has_bug):
    """(as it should be?, a line about it)"""
    with tempfile.TemporaryDirectory() as folder:
        try:
            errors, states = verify(folder, model, define)
            good, text = bool(errors) == has_bug, '%s, %d states' % ('finds an error' if errors else 'holds', states)
        except (subprocess.SubprocessError, RuntimeError) as error:
            good, text = False, str(error)
    return good, '%s: %s' % (model + (' -D' + define if define else ''), text)


def main():
    wanted = [word for word in sys.argv[1:] if word != '--long'] or sorted(MODELS)
    missing = {os.path.basename(p)[:-4] for p in glob.glob(os.path.join(HERE, '*.pml'))} ^ set(MODELS)
    passed, failed = 0, len(missing)
    for name in missing:
        print('%s: a model without its line in MODELS, or the other way round' % name)
    variants = []
    for model in wanted:
        bugs, holds = MODELS[model]
        holds = holds + (LONG.get(model, []) if '--long' in sys.argv else [])
        variants += [(model, None, False)] + [(model, d, False) for d in holds] + [(model, b, True) for b in bugs]
    with concurrent.futures.ThreadPoolExecutor(JOBS) as pool:
        for good, line in pool.map(lambda variant: judge(*variant), variants):
            print('%-4s %s' % ('ok' if good else 'FAIL', line), flush=True)
            passed, failed = passed + good, failed + (not good)
    print('%d passed, %d failed' % (passed, failed))
    return 1 if failed else 0


if __name__ == '__main__':
    sys.exit(main())
