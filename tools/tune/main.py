"""The command line of weft-tune."""
import argparse
import os
import random
import signal
import sys

from . import Failure, judge, live, node, output, profile, record, result, say, search
from .goal import MEASURES, OBJECTIVES, Goal
from .knobs import KNOBS
from .rig import SLICE_S, TRIAL_SLICES, Rig


def _number(kind, least, most):
    def number(text):
        if not least <= kind(text) <= most:
            raise argparse.ArgumentTypeError('must be a number from %g to %g' % (least, most))
        return kind(text)
    return number


def _knob_names(text):
    known = [knob.name for knob in KNOBS]
    if not set(text.split(',')) <= set(known):
        raise argparse.ArgumentTypeError('must be a comma-separated list of: ' + ' '.join(known))
    return text.split(',')


def _allowance(text):
    measure, _, percent = text.partition('=')
    if measure not in MEASURES or not percent.isdigit():
        raise argparse.ArgumentTypeError('must be MEASURE=PERCENT, with one of: ' + ' '.join(MEASURES))
    return measure, int(percent)


def _cpus(text):
    ranges = [part.split('-') for part in text.split(',')]
    if not all(len(ends) <= 2 and all(end.isdigit() and len(end) < 6 for end in ends) for ends in ranges):
        raise argparse.ArgumentTypeError('must be a CPU list such as 0-3,8')
    return sorted({cpu for ends in ranges for cpu in range(int(ends[0]), int(ends[-1]) + 1)})


def _parser():
    parser = argparse.ArgumentParser(
        prog='weft-tune', allow_abbrev=False,
        description='Finds the best configuration for a workload, or reports that the defaults are as good.',
        epilog='Exit status: 0 whether or not a gain was found, 1 on failure, 2 on a usage error.')
    mode = parser.add_mutually_exclusive_group(required=True)
    mode.add_argument('--profile', metavar='FILE', help='tune for this workload, using temporary local servers')
    mode.add_argument('--record', type=node.address, metavar='HOST:PORT',
                      help='record a workload profile from a running weft, Redis or Valkey')
    mode.add_argument('--live', type=node.address, metavar='HOST:PORT', help='tune a running weft server')
    add = parser.add_argument
    add('--output', metavar='FILE', help='write the result to this file [stdout]')
    add('--minutes', type=_number(float, 0, 10_000), default=3, metavar='M',
        help='minutes to search; verifying the result takes extra time [3]')
    add('--objective', choices=OBJECTIVES, default='cpu', help='what to improve [cpu: CPU time per request]')
    add('--only', type=_knob_names, metavar='NAME,NAME', help='change only these directives')
    add('--seed', type=int, metavar='N', help='seed for all random choices [random]')
    add('--allow', type=_allowance, action='append', default=[], metavar='MEASURE=PERCENT',
        help='how much worse another measure may get; may be repeated [%s]'
        % ' '.join('%s=%d' % (name, percent) for name, (_, percent) in MEASURES.items()))
    add = parser.add_argument_group('with --profile').add_argument
    add('--pairs', type=_number(int, 6, 1000), default=judge.PAIRS, metavar='N',
        help='pairs of measurements per confidence interval; verification takes at least 8 [%(default)s]')
    add('--slice', type=_number(float, 0.01, 60), default=SLICE_S, metavar='S',
        help='seconds per measurement; verification runs take %d times as long [%%(default)s]' % TRIAL_SLICES)
    add('--server-cpus', type=_cpus, metavar='LIST', help='CPUs for the server, such as 0-3 [half of the cores]')
    add('--load-cpus', type=_cpus, metavar='LIST', help='CPUs for the load generator [the others]')
    add('--port', type=_number(int, 1, 65535), default=21100, metavar='P',
        help='first port to try for the temporary servers [%(default)s]')
    add = parser.add_argument_group('with --record').add_argument
    add('--seconds', type=_number(float, 0.1, 86_400), default=10, metavar='S', help='how long to count commands [10]')
    add('--sample', type=_number(int, 0, 1_000_000), default=50_000, metavar='N',
        help='commands to sample with MONITOR, which slows the server down; 0 disables it [%(default)s]')
    add = parser.add_argument_group('with --record and --live', 'The password is read from the variable %s.'
                                    % node.PASSWORD).add_argument
    add('--user', metavar='NAME', help='log in as this user')
    add('--tls', action='store_true', help="use TLS, and verify the server's certificate")
    add('--cacert', metavar='FILE', help="CA certificate to trust [the system's]")
    add('--cert', metavar='FILE', help='client certificate')
    add('--key', metavar='FILE', help='private key of the client certificate')
    return parser


def tune(options):
    """The text of the result."""
    asked = profile.read(options.profile)
    load = asked.fitted()
    if load != asked:
        say('The data set is scaled down to %d keys and %d collections.' % (load.keys, load.collections))
    goal, rng = Goal(options.objective, dict(options.allow)), random.Random(options.seed)
    programs = os.path.dirname(os.path.realpath(sys.argv[0]))
    with Rig(load, programs, rng, options.port, options.only, options.server_cpus, options.load_cpus,
             options.slice) as rig:
        say('Searching for %g minutes: %s' % (options.minutes, ' '.join(rig.knobs)))
        winner = search.evolve(rig, goal, 60 * options.minutes, rng, lambda generation, leader: say(
            '%4.0f s, best of generation %d: %s' % (rig.spent_s, generation, result.lines_of(leader))))
        say('Verifying each directive, then the combination: ' + result.lines_of(winner))
        return result.text(rig, goal, judge.judge(rig, goal, winner, options.pairs, rng))


def main():
    options = _parser().parse_args()
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, lambda number, _: sys.exit(128 + number))
    try:
        if options.output:
            output.check(options.output)
        text = (record.run if options.record else live.run if options.live else tune)(options)
        if options.output:
            output.write(options.output, text)
        else:
            sys.stdout.write(text)
    except (Failure, OSError) as failure:
        sys.exit('weft-tune: %s' % failure)
