#!/usr/bin/python3
"""The differential test: the same random command sequences into weft and a real server, every reply compared.

    run.py --server build/weft-server --reference REDIS --shards 4 --commands 50000 [--seed S]
    run.py --replay FILE...          runs sequence files only
    run.py --events                  keyspace events, too (events.py)
    run.py --home                    through a node that is not the home, with `topology consistent`
    run.py --peer redis88            against Redis 8.8 (or valkey9), with the commands of newer_*.py as well
    run.py --families set,zset       only these families (see commands.py); --without CMD,CMD leaves commands out

The seed draws the sequences. One that fails is shrunk and kept as a readable file in regressions/, which every later
run replays first. One kind of difference (command and both kinds of reply) is reported once a run; sequences are cut
where it shows up again. Every difference fails the run, also one that never shows again.

The last line is a count of sequences. Before it stand the numbers of commands and what could not be compared.
"""
import argparse
import glob
import hashlib
import os
import sys
import time

HERE = os.path.dirname(os.path.abspath(__file__))
sys.path.insert(0, HERE)
sys.path.insert(0, os.path.join(os.path.dirname(HERE), 'support'))

import commands  # noqa: E402
import compare  # noqa: E402
import events  # noqa: E402
import runner  # noqa: E402
import server as servers  # noqa: E402
import topologies  # noqa: E402

LENGTH_MAX = 120
SHRINK_S = 20


# ---------------------------------------------------------------- sequence files

def write_sequence(path, steps, comment):
    with open(path, 'w', encoding='latin-1') as f:
        for line in comment.split('\n'):
            f.write('# %s\n' % ''.join(c if 32 <= ord(c) < 127 else '?' for c in line))
        for conn, words in steps:
            f.write('%d %s\n' % (conn, runner.words_text(words)))


def read_words(line):
    words, i = [], 0
    while i < len(line):
        if line[i] == ' ':
            i += 1
        elif line[i] == '"':
            end = line.index('"', i + 1)
            words.append(line[i + 1:end].encode('latin-1').decode('unicode_escape').encode('latin-1'))
            i = end + 1
        else:
            end = (line + ' ').index(' ', i)
            words.append(line[i:end].encode('latin-1'))
            i = end
    return words


def read_sequence(path):
    steps = []
    with open(path, encoding='latin-1') as f:
        for line in f:
            line = line.rstrip('\n')
            if line and not line.startswith('#'):
                conn, _, rest = line.partition(' ')
                steps.append((int(conn), read_words(rest)))
    return steps


# ---------------------------------------------------------------- finding and keeping

class Hunt:
    def __init__(self, pair, options, language):
        self.pair = pair
        self.options = options
        self.language = language
        self.known = {}            # signature -> file
        self.sequences = 0
        self.cut = 0
        self.failures = 0

    def try_sequence(self, steps):
        """None or the Mismatch."""
        try:
            self.pair.run(steps)
        except runner.Mismatch as m:
            return m
        return None

    def play(self, steps):
        """One new sequence; a new kind of difference is shrunk, kept, reported."""
        self.sequences += 1
        mismatch = self.try_sequence(steps)
        if mismatch and mismatch.signature in self.known:
            self.cut += 1
        elif mismatch:
            self.pair.counting = False
            self.keep(steps, mismatch)
            self.pair.counting = True

    def reduce(self, steps, mismatch):
        """Drops steps, then words of repeated arguments, as long as the same difference stays."""
        deadline = time.monotonic() + SHRINK_S
        size = max(1, len(steps) // 2)
        while size:
            at = 0
            while at < len(steps) and time.monotonic() < deadline:
                fewer = steps[:at] + steps[at + size:]
                m = self.try_sequence(fewer)
                if m is not None and m.signature == mismatch.signature:
                    steps, mismatch = fewer, m
                else:
                    at += size
            size //= 2
        for i, (conn, words) in enumerate(steps):
            size = len(words) // 2
            while size and len(words) > 8 and time.monotonic() < deadline:
                for at in range(1, len(words), size):
                    shorter = words[:at] + words[at + size:]
                    m = self.try_sequence(steps[:i] + [(conn, shorter)] + steps[i + 1:])
                    if m is not None and m.signature == mismatch.signature:
                        words, mismatch = shorter, m
                        steps = steps[:i] + [(conn, words)] + steps[i + 1:]
                        break
                else:
                    size //= 2
        return steps, mismatch

    @staticmethod
    def write(folder, steps, mismatch):
        body = '\n'.join('%d %s' % (c, runner.words_text(w)) for c, w in steps)
        name = ''.join(c if c.isalnum() else '_' for c in str(mismatch.signature[0]).lower())[:30]
        path = os.path.join(folder, '%s-%s.txt' % (name, hashlib.sha256(body.encode()).hexdigest()[:8]))
        os.makedirs(folder, exist_ok=True)
        write_sequence(path, steps, mismatch.text)
        return path

    def keep(self, steps, mismatch):
        if not self.options.no_shrink:
            steps, mismatch = self.reduce(steps, mismatch)
        body = '\n'.join('%d %s' % (c, runner.words_text(w)) for c, w in steps)
        path = self.write(self.options.regressions, steps, mismatch)
        self.known[mismatch.signature] = path
        self.failures += 1
        print('\nDIFFERENCE %d, %d steps, kept as %s\n%s\n%s' % (
            self.failures, len(steps), os.path.relpath(path), '\n'.join('    ' + x[:400] for x in body.split('\n')),
            mismatch.text), flush=True)

    def replay(self, paths):
        """Runs kept sequences; (passed, failed)."""
        passed = failed = 0
        for path in paths:
            steps = [s for s in read_sequence(path)]
            lacking = {w[0].upper().decode('latin-1') for _, w in steps} & self.language.left_out
            if lacking:
                self.pair.not_compared[' '.join(sorted(lacking)), 'regression file with a command left out'] += 1
                continue
            mismatch = self.try_sequence(steps)
            if mismatch:
                failed += 1
                self.known[mismatch.signature] = path
                print('\nREGRESSION %s\n%s' % (os.path.relpath(path), mismatch.text), flush=True)
            else:
                passed += 1
        return passed, failed


def parse(words=None):
    parser = argparse.ArgumentParser()
    parser.add_argument('--server', default=servers.WEFT)
    parser.add_argument('--reference')
    parser.add_argument('--peer', choices=('redis8', 'redis88', 'valkey9'), default='redis8')
    parser.add_argument('--shards', type=int, default=1)
    parser.add_argument('--commands', type=int, default=50000)
    parser.add_argument('--seed', type=int, default=1)
    parser.add_argument('--families')
    parser.add_argument('--without', default='')
    parser.add_argument('--failures', type=int, default=8, help='stop after so many kinds of difference')
    parser.add_argument('--regressions', help='default: regressions/, or regressions/PEER/ for a newer peer')
    parser.add_argument('--no-shrink', action='store_true', help='keep failing sequences as they are')
    parser.add_argument('--replay', nargs='*')
    parser.add_argument('--lenient-encodings', action='store_true',
                        help='do not compare encodings which depend on a value\'s past; they are counted')
    parser.add_argument('--arg', action='append', default=[], help='a further word for the server\'s command line')
    parser.add_argument('--events', action='store_true', help='compare keyspace events, too (events.py)')
    parser.add_argument('--home', action='store_true', help='through a node that is not the home, of three')
    parser.add_argument('--both', default='', help='further words for the command lines of both servers, in one string')
    options = parser.parse_args(words)
    options.regressions = options.regressions or os.path.join(
        HERE, 'regressions', '' if options.peer == 'redis8' else options.peer)
    return options


def main():
    options = parse()
    options.reference = options.reference or servers.find_peer(options.peer)
    if not options.reference and options.peer == 'redis88':
        print('0 passed, 0 failed')
        return 0
    compare.options.update(lenient_encodings=options.lenient_encodings, peer=options.peer)

    both = options.both.split() + (['--notify-keyspace-events', events.CLASSES] if options.events else [])
    dut, ref = runner.start_pair(options.server, options.reference, options.shards, options.arg, both,
                                 topologies.Node if options.home else servers.Server)
    try:
        return hunt(options, dut, ref, events.EventPair if options.events else runner.Pair)
    finally:
        ref.kill()
        dut.kill()


def hunt(options, dut, ref, pair_class=runner.Pair):
    began = time.monotonic()
    print('%s, %d shards, against %s; seed %d' % (dut.version, options.shards, ref.version, options.seed), flush=True)
    families = options.families.split(',') if options.families else None
    names = sorted(n for n in commands.Language(families=families, peer=options.peer).names
                   if not n.startswith('@'))
    have = runner.known_commands(ref, names)
    missing = [n for n in names if n not in have]
    dut_has = runner.known_commands(dut, names + ['DUMP', 'RESTORE', 'DEBUG'])
    lacking = [n for n in names if n in have and n not in dut_has]
    directions = {'@dumpcross': ('DUMP', 'RESTORE'), '@reload': ('DEBUG',)}
    lacking += [d for d, needs in directions.items() if not set(needs) <= dut_has]
    language = commands.Language(without=set(missing + lacking) | set(filter(None, options.without.upper().split(','))),
                                 families=families, peer=options.peer)
    pair = pair_class(dut, ref)
    pair.field_expiry = 'HPEXPIRETIME' in runner.known_commands(ref, ['HPEXPIRETIME'])
    h = Hunt(pair, options, language)

    kept = sorted(glob.glob(os.path.join(options.regressions, '*.txt')))
    paths = options.replay if options.replay is not None else kept
    passed, failed = h.replay(paths)
    print('%d kept sequences replayed, %d failed' % (passed + failed, failed), flush=True)
    for name in lacking:
        print('MISSING COMMAND %s' % name)
    failed += len(lacking)
    pair.compared = 0
    draw = commands.Draw(options.seed)
    while options.replay is None and pair.compared < options.commands and h.failures < options.failures:
        h.play(language.sequence(draw, LENGTH_MAX))

    summary(options, h, pair, missing, time.monotonic() - began)
    # A server which crashed, or which a sanitizer complains about, fails the run at the latest now.
    try:
        dut.stop()
    except servers.ServerFailed as e:
        print(e)
        failed += 1
    good = h.sequences - h.cut - h.failures
    print('%d passed, %d failed' % (passed + good, failed + h.failures))
    return 1 if failed or h.failures else 0


def summary(options, h, pair, missing, seconds):
    print('\n%d commands compared in %d sequences (%d cut short by a difference already reported), %.0f s' % (
        pair.compared, h.sequences, h.cut, seconds))
    if missing:
        print('not compared at all, the reference does not have them: ' + ' '.join(missing))
    if options.without:
        print('left out on request: ' + options.without)
    total = sum(pair.not_compared.values())
    print('%d commands could not be compared:' % total)
    for (name, reason), count in sorted(pair.not_compared.items()):
        print('  %6d  %s: %s' % (count, name, reason))
    if options.replay is None and pair.compared > 20000:
        unseen = sorted(n for n in h.language.names if not n.startswith('@') and not pair.by_command[n])
        never = sorted(n for n in h.language.names if pair.by_command[n] and not pair.succeeded[n])
        if unseen:
            print('never drawn: ' + ' '.join(unseen))
        if never:
            print('never succeeded: ' + ' '.join(never))


if __name__ == '__main__':
    sys.exit(main())
