#!/usr/bin/python3
"""The address space that weft reserves: in core dumps, in the kernel's commit charge, and under `ulimit -v`."""
import os
import re
import subprocess
import sys
import tempfile

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from harness import Skip, Suite, equal, true, wait_until  # noqa: E402
import server as servers  # noqa: E402

suite = Suite('address space')
OK = ('+', b'OK')
GIB = 1 << 30


def as_member():
    return ['--cluster-node-id', 1, '--cluster-port', servers.free_port(), '--cluster-secret', 's' * 32,
            '--cluster-start-wait-ms', 100]


def mapped_bytes(s, having=(), lacking=()):
    """The size of the mappings with and without these VmFlags, which proc(5) explains."""
    with open('/proc/%d/smaps' % s.process.pid) as f:
        mappings = re.findall(r'^Size: +(\d+) kB.*?^VmFlags:(.*?)$', f.read(), re.M | re.S)
    return sum(int(kb) << 10 for kb, flags in mappings
               if set(having) <= set(flags.split()) and not set(lacking) & set(flags.split()))


def write(s):
    wait_until(lambda: s.conn().call('SET', 'k', 'v' * 100000) == OK, 60, 'it takes writes', 0.1)


def assert_not_dumped(s):
    write(s)
    true(mapped_bytes(s) > 64 * GIB, 'the reservations are there')
    dumped = mapped_bytes(s, having=['rd'], lacking=['dd'])
    true(dumped < GIB, '%d bytes would be dumped' % dumped)


def assert_not_charged(s):
    assert_not_dumped(s)
    charged = mapped_bytes(s, having=['wr'], lacking=['sh'])
    true(charged < GIB, '%d bytes are private and writable' % charged)
    equal(mapped_bytes(s, having=['sh', 'ac']), 0)


@suite.test
def reservations_are_not_dumped(t):
    for args in [], as_member():
        assert_not_dumped(t.start(args))


@suite.test
def strict_overcommit_is_not_charged_for_reservations(t):
    """The server reads a 2 in a mount namespace of its own. The machine's setting does not change."""
    with tempfile.NamedTemporaryFile('w') as setting:
        print(2, file=setting, flush=True)
        prefix = ['unshare', '--mount', *['--map-root-user'] * (os.geteuid() != 0), 'sh', '-c',
                  'mount --bind "$0" /proc/sys/vm/overcommit_memory && exec "$@"', setting.name]
        if subprocess.run([*prefix, 'true'], capture_output=True).returncode:
            raise Skip('this machine allows no mount namespace')
        assert_not_charged(t.start(prefix=prefix))


@suite.test
def a_data_limit_is_not_charged_for_reservations(t):
    assert_not_charged(t.start(prefix=['prlimit', '--data=%d' % (100 * GIB)]))


@suite.test
def the_advised_limit_suffices(t):
    for role in [], as_member():
        s = t.start([*role, '--appendonly', 'yes', '--save-rdb', 'yes'], start=False, port=servers.free_port(),
                    prefix=['prlimit', '--as=%d' % (4 * GIB)])
        said = subprocess.run(s.command(), stdout=subprocess.PIPE, stderr=subprocess.STDOUT, timeout=60).stdout
        s.prefix = ['prlimit', '--as=%d' % (int(re.search(rb'weft needs (\d+) kB', said)[1]) << 10)]
        s.start()
        write(s)
        equal(s.conn().call('SAVE'), OK)
        equal(s.conn().call('DEBUG', 'RELOAD'), OK)
        true(b'address space' not in s.log(), s.log_tail())


@suite.test
def a_limit_that_suffices_only_to_start_gets_a_warning(t):
    for args in [], as_member():
        s = t.start(args)
        enough = mapped_bytes(s) * 101 // 100 + int(s.info()['total_system_memory'])
        s.stop()
        s = t.start(args, prefix=['prlimit', '--as=%d' % enough])
        write(s)
        true(b'That is enough to start, but' in s.log(), s.log_tail())


if __name__ == '__main__':
    suite.main()
