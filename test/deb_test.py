#!/usr/bin/python3
"""The Debian package from installation to purge, in a fresh Debian whose first process is systemd. `make deb-test`.

Needs root and Podman. Packages are fetched first; then the system (fresh_debian.py) is booted without a network.
The steps build on each other, so the first that fails ends the run.
"""
import glob
import os
import re
import shutil
import subprocess
import sys
import tempfile
import time
import traceback

sys.path[:0] = [os.path.join(os.path.dirname(os.path.abspath(__file__)), name) for name in ('support', 'docs')]
import manual  # noqa: E402
from fresh_debian import ENGINE, ROOT, boot, run, unpack  # noqa: E402
from harness import equal, true, wait_until  # noqa: E402

NAME = 'weft-deb-%d' % os.getpid()
INSTALL = 'apt-get install -y '
CLI = 'redis-cli -p 6380 '
KEYS = 1000000
STEPS = []
# newcomer.py runs the whole of this block. Here the package is already installed.
_, _, *ENABLE_CONSOLE = manual.block('docs/start/install.md', 'make deb').commands
TAKE_OVER = manual.block('docs/start/install.md', 'sudo systemctl disable').text


def sh(script, **how):
    """In the booted system, as root."""
    return run(ENGINE, 'exec', '--env', 'DEBIAN_FRONTEND=noninteractive', NAME, 'bash', '-ec', script, **how)


def unit(name):
    return sh('systemctl show --value -p %s weft' % name)


def info(section):
    return dict(line.split(':', 1) for line in sh(CLI + 'INFO ' + section).splitlines() if ':' in line)


def step(function):
    STEPS.append(function)


@step
def lintian_finds_nothing(work):
    for name, package in ('new', glob.glob(ROOT + '/build/weft_*.deb')[0]), (
            'old', run('tools/deb.sh', work, env=dict(os.environ, DEB_VERSION='0.0.1'))):
        shutil.copy(package, os.path.join(work, name + '.deb'))
    said = run('lintian', '--allow-root', '--no-override', '--fail-on', 'error,warning', work + '/new.deb')
    equal(said, '')


@step
def the_manual_is_whole_and_the_licence_named(work):
    run('dpkg-deb', '--extract', work + '/new.deb', work + '/files')
    installed = work + '/files/usr/share/doc/weft'
    equal(run('tools/check_docs.py', installed), '')
    with open(os.path.join(ROOT, 'LICENSE')) as licence, open(installed + '/copyright') as notices:
        true(licence.read() in notices.read(), 'the copyright file has the licence')


@step
def its_server_passes_a_cut_of_the_suites(work):
    """The stripped program of the package, run on this machine."""
    cut = subprocess.run([ROOT + '/test/run.py', '--cut', '--server', work + '/files/usr/bin/weft-server'])
    equal(cut.returncode, 0, 'the status of test/run.py')


@step
def debian_boots(work):
    root = os.path.join(work, 'root')
    unpack(root)
    for name in 'old.deb', 'new.deb':
        shutil.copy(os.path.join(work, name), root)
    run(ENGINE, 'run', '--rm', '--network', 'host', '--rootfs', root, 'sh', '-ec',
        'apt-get update; apt-get install -y --download-only /new.deb redis-server curl man-db sudo')
    boot(root, NAME)


@step
def installs_and_serves(work):
    began = time.monotonic()
    said = sh(INSTALL + '/new.deb')
    true('for port 6379' in said, said)
    equal(sh('redis-cli PING'), 'PONG', 'it serves when apt returns')
    print('    with its dependencies: %.0f s' % (time.monotonic() - began))
    equal([unit('Type'), unit('StatusText'), unit('UnitFileState')],
          ['notify', 'Ready to accept connections', 'enabled'])
    equal(sh('stat -c "%U %a" /etc/weft /etc/weft/weft.conf /var/lib/weft').split('\n'),
          ['weft 750', 'weft 640', 'weft 750'])
    sh('apt-get purge -y weft')


@step
def installs_beside_redis(work):
    sh('mkdir /run/systemd/system/redis-server.service.d; cd $_\n'  # a container may not have user namespaces
       'printf "[Service]\\nPrivateUsers=no\\n" >users.conf')
    sh(INSTALL + 'redis-server curl man-db sudo; redis-cli SET whose redis')
    true('for port 6380' in sh(INSTALL + '/old.deb'), 'the port is named')
    true('weft_version' in info('server'), 'weft is at the next port')
    equal(sh('redis-cli GET whose'), 'redis')


@step
def the_unit_is_sound(work):
    equal(sh('systemd-analyze verify weft.service'), '')
    print('    ' + sh('systemd-analyze security --threshold=15 weft.service').split('\n')[-1])
    status = sh('cat /proc/%s/status' % unit('MainPID'))
    true(re.search(r'CapBnd:\t0+\n.*NoNewPrivs:\t1\nSeccomp:\t2\n', status, re.S), status)


@step
def the_sandbox_leaves_what_the_server_needs(work):
    pid = unit('MainPID')
    inside = 'nsenter -t %s -m -S $(id -u weft) ' % pid
    sh(inside + 'touch /var/tmp/x /var/log/weft/x; test ! -e /var/tmp/x')
    true('Read-only' in sh(inside + 'touch /var/lib/x', status=1), 'the sandbox is there')
    sources = ''.join(open(path).read() for path in glob.glob(ROOT + '/src/**/*.c', recursive=True))
    for path in set(re.findall(r'"(/proc/[^"%]*)"', sources)):
        sh('test ! -e {0} || {1} test -e {0}'.format(path, inside))
    true(int(info('memory')['used_memory_rss']) > 0, 'it reads /proc')
    true('not permitted' not in sh(CLI + '--raw DOCTOR; journalctl -u weft'), 'nothing was refused')
    outside = sh('weft-server --port 7000 --dir /tmp --daemonize yes --pidfile /tmp/pid >/dev/null\n'
                 'redis-cli -p 7000 INFO server; redis-cli -p 7000 SHUTDOWN NOSAVE')
    true('multiplexing_api:%s\n' % info('server')['multiplexing_api'] in outside, 'io_uring, if the kernel has it')


@step
def tools_and_manuals(work):
    sh('weft-bench --port 6380 --mix set --keys %d --preload --requests 0 --quiet' % KEYS)
    sh('weft-compare --help')
    sh('weft-admin -p 6380 backup - >/dev/null')
    sh('weft-tune --help; test -e /usr/share/weft/profiles/cache.profile')
    for page, word in (('weft-server', 'SIGTERM'), ('weft.conf', 'maxmemory-policy'), ('weft-bench', '--pipeline'),
                       ('weft-tune', '--profile'), ('weft-compare', '--cacert'), ('weft-admin', '--sentinel')):
        true(word in sh('man ' + page), page)


@step
def the_way_to_the_dashboard(work):
    sh('\n'.join(ENABLE_CONSOLE))
    true('<html' in sh('curl -fsS localhost:8379/'), 'the console')
    true('class Plot' in sh('curl -fsS localhost:8379/plot.js'), 'its charts')
    wait_until(lambda: 'redis_up 1' in sh('curl -sS localhost:8379/metrics'), 10, 'metrics', 0.5)
    equal(sh(CLI + 'DBSIZE'), str(KEYS), 'the restart has saved and loaded')


@step
def takes_over_the_port_of_redis(work):
    sh(TAKE_OVER)
    sh('systemctl restart weft')
    equal(sh('redis-cli DBSIZE'), str(KEYS), 'weft is at 6379, also after a restart')
    sh('redis-cli CONFIG SET port 6380;' + CLI + 'CONFIG REWRITE; systemctl enable --now redis-server')


@step
def upgrade_keeps_configuration_and_data(work):
    sh(CLI + 'CONFIG SET maxmemory 777mb save-rdb yes;' + CLI + 'CONFIG REWRITE;' + CLI + 'SET unsaved yes')
    sh('echo WEFT_MAXCLIENTS=1234 >/etc/default/weft')
    look = 'cat /etc/weft/weft.conf; stat -c "%U %G %a" /etc/weft/weft.conf'
    before, pid = sh(look), unit('MainPID')
    true('maxmemory 777mb' in before and before.endswith('weft weft 640'), before)
    sh(INSTALL + '/new.deb')
    true(unit('MainPID') not in (pid, '0'), 'the new program runs')
    equal(sh(look), before)
    equal(sh(CLI + 'DBSIZE;' + CLI + 'GET unsaved;' + CLI + 'CONFIG GET maxclients').split(),
          [str(KEYS + 1), 'yes', 'maxclients', '1234'])


@step
def work_may_take_longer_than_the_timeouts(work):
    sh('mkdir /run/systemd/system/weft.service.d; cd $_\n'
       'printf "[Service]\\nTimeoutSec=2\\nEnvironment=WEFT_SAVE_RDB=no\\n" >short.conf; systemctl daemon-reload')
    sh(CLI + 'SET unsaved again')
    for verb, awaited in ('stop', 'Saving'), ('start', 'Loading'):
        sh('''systemctl --no-block %s weft
              until [[ $(systemctl show --value -p StatusText weft) = %s* ]]; do test $SECONDS -lt 20; done
              systemctl kill -s STOP weft; sleep 3; systemctl kill -s CONT weft; systemctl %s weft'''
           % (verb, awaited, verb))
        equal([unit('Result'), unit('NRestarts')], ['success', '0'], verb)
    equal(sh(CLI + 'GET unsaved'), 'again')
    sh('rm -r /run/systemd/system/weft.service.d; systemctl daemon-reload')


@step
def remove_keeps_configuration_and_data(work):
    sh('apt-get remove -y weft; test ! -e /usr/bin/weft-server')
    sh(CLI + 'PING', status=1)
    sh(INSTALL + '/new.deb')
    equal(sh(CLI + 'DBSIZE'), str(KEYS + 1))
    equal(info('memory')['maxmemory'], str(777 << 20))


@step
def a_bad_configuration_fails_the_start(work):
    sh('echo nonsense 1 >>/etc/weft/weft.conf')
    sh('systemctl restart weft', status=1)
    wait_until(lambda: 'nonsense' in sh('journalctl -u weft'), 10, 'the journal says why', 0.5)


@step
def purge_leaves_nothing(work):
    sh('rm /etc/default/weft; apt-get purge -y weft')
    sh('rm -r /var/cache/man')  # pages that this test has read
    equal(sh('find / -xdev -name "*weft*"; find /run -name "*weft*" ! -path "/run/systemd/*"'), '')
    equal(sh('redis-cli GET whose'), 'redis')


def main():
    if os.geteuid() != 0:
        sys.exit('This needs root.')
    os.environ['WEFT_ENGINE'] = 'podman'
    passed = 0
    with tempfile.TemporaryDirectory(prefix='weft-deb-') as work:
        try:
            for function in STEPS:
                began = time.monotonic()
                function(work)
                passed += 1
                print('  ok %s (%.1f s)' % (function.__name__, time.monotonic() - began), flush=True)
        except Exception:
            print('  FAILED %s\n%s' % (function.__name__, traceback.format_exc()))
            print(sh('journalctl -n 30 -u weft -u redis-server', status=None))
        finally:
            run(ENGINE, 'rm', '--force', '--time', '0', NAME, status=None)
    print('%d passed, %d failed' % (passed, passed < len(STEPS)))
    sys.exit(passed < len(STEPS))


if __name__ == '__main__':
    main()
