#!/usr/bin/python3
"""Checks the Promela models of this folder with Spin, and that each finds the bugs it is said to find.

    test/spin/run.py [--long] [model ...]

A model's comment lists seeded bugs as words; compiled with -D<word> the model must fail. Needs spin and a C compiler.
A variant may have several definitions, with blanks between them. --long adds larger configurations and more bugs.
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
    'search': (['NO_CATCH_UP', 'NO_RESTART', 'VISITS_DROPPED'], []),
    'founding': (['FOUNDS_ALONE'], []),
    'lease': (['NO_WAIT CAMPAIGNS=1 FORGETS=1 DISKS=LOST', 'VOTES_BOUND', 'BREAKS_PROMISE CAMPAIGNS=1',
               'TRUSTS_AT_ONCE CAMPAIGNS=1', 'VOTES_EMPTY DISKS=LOST', 'IGNORES_LOGS RESTARTS=0',
               'TWO_AT_ONCE CAMPAIGNS=1 FOUNDERS=1 RESTARTS=0', 'CHANGES_UNGRANTED CAMPAIGNS=1 FOUNDERS=1 DISKS=LOST',
               'IGNORES_MEMBERS CAMPAIGNS=1 FOUNDERS=1 DISKS=LOST', 'FORGETS_PROMISE CAMPAIGNS=1',
               'SWITCHES_LATE CAMPAIGNS=1 WRITES=1 RESTARTS=0', 'COMPARES_HELD SYNCS CAMPAIGNS=1 WRITES=1 RESTARTS=0',
               'COVERS_BY_TERM CAMPAIGNS=1 WRITES=1 DISKS=SHORT', 'UNRECOGNIZED CAMPAIGNS=1 WRITES=1 DISKS=OLD',
               'REPLIES_STALLED STALLS CAMPAIGNS=1 RESTARTS=0'],
              ['CAMPAIGNS=1 FOUNDERS=1', 'CAMPAIGNS=1 FORGETS=1', 'SYNCS CAMPAIGNS=1 WRITES=1 DISKS=WHOLE',
               'STALLS CAMPAIGNS=1 WRITES=1 DISKS=OLD']),
}
# What --long adds, in the same form.
LONG = {
    'search': (['SEES_TOO_MUCH', 'REUSES_VERSIONS'], ['WRITES=3']),
    'founding': (['EITHER_HALF VOTERS=2', 'ONLY_FOUNDER', 'ERASES_LOG', 'REPORTS_OWN'], ['VOTERS=2', 'RESTARTS=5']),
    'lease': (['WHOLE_VOTES_AT_ONCE CAMPAIGNS=1 DISKS=WHOLE', 'SHORT_IS_WHOLE CAMPAIGNS=1 WRITES=1 DISKS=SHORT',
               'FORGETS_FOLLOWED CAMPAIGNS=1 WRITES=1 DISKS=SHORT', 'ERASES_FIRST CAMPAIGNS=1 WRITES=1 RESTARTING=1',
               'ACKS_UNSYNCED SYNCS CAMPAIGNS=1 WRITES=1 DISKS=WHOLE',
               'COMMITS_UNSYNCED SYNCS CAMPAIGNS=1 WRITES=1 RESTARTS=2 DISKS=WHOLE+SHORT RESTARTING=3',
               'NO_FLOOR SYNCS CAMPAIGNS=1 WRITES=1 RESTARTS=2 DISKS=WHOLE+SHORT RESTARTING=2',
               'BELIEVES_OLD CAMPAIGNS=1 WRITES=1 DISKS=OLD', 'COUNTS_BEFORE_VERDICT CAMPAIGNS=1 WRITES=1 DISKS=OLD',
               'IGNORES_WRITER STALLS WRITES=2 RESTARTS=0', 'OVERLOOKS_FORGOTTEN CAMPAIGNS=1 WRITES=1 FORGETS=1',
               'OVERLOOKS_ADDED CAMPAIGNS=1 FOUNDERS=2 RESTARTS=2 DISKS=LOST'],
              ['WRITES=1', 'STALLS WRITES=2 RESTARTS=0', 'CAMPAIGNS=1 WRITES=1 FORGETS=1',
               'CAMPAIGNS=1 RESTARTS=2 FORGETS=1', 'CAMPAIGNS=1 FOUNDERS=2 RESTARTS=2 FORGETS=1',
               'CAMPAIGNS=1 WRITES=1 RESTARTS=2 DISKS=SHORT+OLD', 'SYNCS DISKS=WHOLE',
               'SYNCS CAMPAIGNS=1 WRITES=1 RESTARTS=2 DISKS=WHOLE+SHORT RESTARTING=3']),
}
# All steps of these touch shared state, so partial order reduction only costs time.
UNREDUCED = {'founding', 'lease'}


def verify(folder, model, define, is_long):
    """(errors, states) of one variant; raises when it cannot be built or searched to the end."""
    words = ['spin', '-a'] + ['-D' + word for word in (define or '').split()] + [os.path.join(HERE, model + '.pml')]
    subprocess.run(words, cwd=folder, check=True, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
    # Most searches are short: an optimizer takes longer than it saves.
    flags = ['-O1' if is_long else '-O0', '-DNOREDUCE' if model in UNREDUCED else '-DCOLLAPSE']
    subprocess.run([os.environ.get('CC', 'gcc'), *flags, '-w', '-DSAFETY', '-DMEMLIM=1500', '-o', 'pan', 'pan.c'],
                   cwd=folder, check=True)
    # The limit is on CPU time, so that a busy machine does not reach it.
    out = subprocess.run(['prlimit', '--cpu=120', './pan', '-m20000', '-w23' if is_long else '-w20'], cwd=folder,
                         check=True, stdout=subprocess.PIPE, text=True).stdout
    errors = int(re.search(r'errors: (\d+)', out).group(1))
    if not errors and ('Search not completed' in out or 'max search depth too small' in out):
        raise RuntimeError('the search is not complete')
    return errors, int(float(re.search(r'([\d.e+]+) states, stored', out).group(1)))


def judge(model, define, has_bug, is_long=False):
    """(as it should be?, a line about it)"""
    with tempfile.TemporaryDirectory() as folder:
        try:
            errors, states = verify(folder, model, define, is_long)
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
        variants += [(model, None, False)] + [(model, d, False) for d in holds] + [(model, b, True) for b in bugs]
        if '--long' in sys.argv and model in LONG:
            bugs, holds = LONG[model]
            variants += [(model, d, False, True) for d in holds] + [(model, b, True) for b in bugs]
    with concurrent.futures.ThreadPoolExecutor(JOBS) as pool:
        for good, line in pool.map(lambda variant: judge(*variant), variants):
            print('%-4s %s' % ('ok' if good else 'FAIL', line), flush=True)
            passed, failed = passed + good, failed + (not good)
    print('%d passed, %d failed' % (passed, failed))
    return 1 if failed else 0


if __name__ == '__main__':
    sys.exit(main())
