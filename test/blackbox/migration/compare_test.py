#!/usr/bin/python3
"""weft-compare (tools/compare), away from the source tree as it is once installed: its verdicts, logins and TLS."""
import os
import shutil
import subprocess
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
import certificates  # noqa: E402
import server as servers  # noqa: E402
from harness import Suite, equal, true  # noqa: E402
from queries import run  # noqa: E402
from samples import FAR_MS  # noqa: E402

suite = Suite('weft-compare')
TOOL = shutil.copy(os.path.join(servers.ROOT, 'tools', 'compare'), certificates.path('weft-compare'))
DATA = ['SET text a PXAT %d' % FAR_MS, 'HSET hash a 1 b 2', 'SADD set a b', 'ZADD zset 1.5 a', 'RPUSH list a b',
        'XADD stream 1-1 a b']


def compare(status, *words):
    """What it prints."""
    ran = subprocess.run([TOOL, '--patience', '0', *words], capture_output=True, text=True, cwd='/',
                         timeout=2 * servers.PATIENCE_S)
    said = ran.stdout + ran.stderr
    true(ran.returncode == status and 'Traceback' not in said, 'status %d: %s' % (ran.returncode, said))
    return said


def says(text, status, *words):
    said = compare(status, *words)
    true(text in said, said)


@suite.test
def every_kind_of_difference_is_named(t):
    one, two = t.start(), t.start()
    for s in one, two:
        run(s, *DATA)
        s.conn().pipeline([('SET', b'\xff\r\n%d' % i, 'x' * i * 100) for i in range(500)])
    equal(compare(0, one.address, two.address), '506 keys compared, none differ\n')
    run(two, 'PERSIST text', 'HSET hash b 3', 'SREM set b', 'ZINCRBY zset 1 a', 'LSET list 0 c', 'XADD stream 2-1 a b',
        'SET extra 1')
    lines = compare(1, one.address, two.address).splitlines()
    equal(lines[-1], '507 keys compared, 7 differ')
    equal(set(lines[:-1:3]), {"'%s'" % key for key in 'text hash set zset list stream extra'.split()})
    equal(compare(0, '--db', '1', one.address, two.address), '0 keys compared, none differ\n')


@suite.test
def a_node_that_cannot_be_read_is_neither_equal_nor_different(t):
    nodes = [t.start(), t.start()]
    for s in nodes:
        run(s, *DATA, 'ACL SETUSER reader on >pw ~* +@read +select', 'ACL SETUSER blind on >pw ~* +@all -type',
            'CONFIG SET requirepass secret')
    addresses = [s.address for s in nodes]
    says('6 keys compared', 0, '--password', 'secret', *addresses)
    says('6 keys compared', 0, '--user', 'reader', '--password', 'pw', *addresses)
    says(addresses[0] + ': NOAUTH', 2, *addresses)
    says(addresses[0] + ': WRONGPASS', 2, '--password', 'wrong', *addresses)
    says(addresses[0] + ': NOPERM', 2, '--user', 'blind', '--password', 'pw', *addresses)
    with servers.refusing_socket() as closed:
        address = '127.0.0.1:%d' % closed.getsockname()[1]
        says(address + ': ', 2, address, addresses[0])
    says('an address is HOST:PORT', 2, '127.0.0.1:port', addresses[0])


@suite.test
def it_speaks_tls_and_verifies_the_nodes(t):
    nodes = [certificates.start(t, bind='127.0.0.1 127.0.0.2') for _ in range(2)]
    for s in nodes:
        run(s, *DATA)
    addresses = ['127.0.0.1:%d' % s.tls_port for s in nodes]
    trust = ['--tls', '--cacert', certificates.path('ca.crt')]
    login = ['--cert', certificates.path('ada.crt'), '--key', certificates.path('ada.key')]
    says('6 keys compared, none differ', 0, *trust, *login, *addresses)
    run(nodes[1], 'DEL set')
    says("'set'", 1, *trust, *login, *addresses)
    says('CERTIFICATE_VERIFY_FAILED', 2, '--tls', *login, *addresses)
    says('mismatch', 2, *trust, *login, '127.0.0.2:%d' % nodes[0].tls_port, addresses[1])
    says(addresses[0] + ': ', 2, *trust, *addresses)    # the node wants a client certificate
    says(addresses[0] + ': ', 2, *addresses)
    says('cannot load', 2, '--tls', '--cacert', certificates.path('absent.crt'), *addresses)
    says('need --tls', 2, *login, *addresses)
    says('needs --cert', 2, *trust, *login[2:], *addresses)


if __name__ == '__main__':
    suite.main()
