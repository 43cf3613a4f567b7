"""CI takes its peers and clients from sources that do not change: stable releases of Debian, exact versions of
conda-forge's packages, and npm's lock files. These tests download nothing.

    test/counted.py test/sources_test.py
"""
import json
import pathlib
import re
import subprocess
import sys
import tempfile
import unittest
from unittest import mock

ROOT = pathlib.Path(__file__).resolve().parent.parent
sys.path[:0] = [str(ROOT / 'test' / name) for name in ('', 'support', 'client_suites')]
import libraries  # noqa: E402
import npm  # noqa: E402
from runner import suites  # noqa: E402

STABLE = {'bookworm', 'bookworm-security', 'trixie', 'trixie-security'}
PEERS = ROOT / 'tools/peers.sh'
# Arguments of peers.sh that only benchmarks, `make tcl-valkey`, `make kubernetes` and `make image` use.
PEERS_OUTSIDE_CI = {'check', 'redis', 'valkey', 'valkey9-debian', 'kubernetes', 'containerd', 'sysroot-ARCH',
                    'gcc-ARCH'}
PROGRAMS_OUTSIDE_CI = {'test/portable.py', 'test/tcl/valkey.py', 'test/client_suites/run.py',
                       'test/kubernetes/api_test.py', 'test/kubernetes/real_test.py'}


def files_matching(pattern):
    paths = [ROOT / '.ci/run', *ROOT.glob('mk/*.mk'),
             *(path for top in ('test', 'tools') for end in ('*.py', '*.sh') for path in (ROOT / top).rglob(end))]
    return {str(path.relative_to(ROOT)) for path in paths
            if re.search(pattern, path.read_text(encoding='utf-8'))} - {'test/sources_test.py'}


def sources_of(peer):
    """The releases of Debian and the conda packages that peers.sh asks for when its cache is empty."""
    with tempfile.TemporaryDirectory() as directory:
        work = pathlib.Path(directory)
        for name, script in (('apt-get', 'awk "{print \\$4}" "${APT_CONFIG%/*}/etc/apt/sources.list"'),
                             ('micromamba', 'echo "$*" | sed "s/.* conda-forge //"')):
            (work / name).write_text('#!/bin/sh\n%s >>"$0.log"\nexit 1\n' % script)
            (work / name).chmod(0o755)
        subprocess.run([PEERS, peer], env={'PATH': directory + ':/usr/bin:/bin', 'WEFT_PEERS': directory + '/cache'},
                       capture_output=True)
        return {word for log in work.glob('*.log') for word in log.read_text().split()}


def moving(sources):
    return {source for source in sources - STABLE if not re.fullmatch(r'[\w.-]+==[\d.]+', source)}


class Sources(unittest.TestCase):
    def test_peers_are_fixed(self):
        usage = subprocess.run([PEERS, 'too', 'many'], capture_output=True, text=True).stderr
        names = set(re.findall(r'[\w-]+', usage.partition('[')[2].replace('one of:', '')))
        self.assertLess(PEERS_OUTSIDE_CI, names)
        for peer in sorted(names - PEERS_OUTSIDE_CI):
            sources = sources_of(peer)
            self.assertTrue(sources, peer)
            self.assertEqual(moving(sources), set(), peer)
        self.assertEqual(moving(sources_of('redis')), {'redis-server'})
        self.assertEqual(moving(sources_of('valkey9-debian')), {'forky', 'sid'})

    def test_client_suites_are_fixed(self):
        archive = mock.Mock(cached=lambda name, fill: fill(name) and name)
        with mock.patch.multiple(libraries, debian_archive=archive, npm=mock.Mock(), _python=mock.Mock()):
            for make in libraries.MODULE_SUITES.values():
                make()
        self.assertEqual({call.args[0] for call in archive.method_calls}, {'trixie'})

    def test_npm_packages_are_fixed_and_require_current_node(self):
        paths = [path for top in ('test', 'tools') for path in (ROOT / top).rglob('package.json')
                 if 'node_modules' not in path.parts]
        self.assertTrue(paths)
        for path in paths:
            package = json.loads(path.read_text())
            locked = json.loads(path.with_name('package-lock.json').read_text())['packages']
            self.assertEqual(package.get('engines'), {'node': '>=%d' % npm.NODE_MAJOR}, path)
            for name, version in package['dependencies'].items():
                self.assertEqual(version.rpartition('@')[2], locked['node_modules/' + name]['version'], path)
            self.assertEqual([name for name, entry in locked.items() if 'resolved' in entry], [], path)

    def test_an_old_or_missing_node_gets_one_line(self):
        with tempfile.TemporaryDirectory() as directory, mock.patch.dict('os.environ', PATH=directory):
            def provide(name, version):
                pathlib.Path(directory, name).write_text('#!/bin/sh\necho %s\n' % version)
                pathlib.Path(directory, name).chmod(0o755)

            def refused(problem):
                with self.assertRaisesRegex(SystemExit, r'\A.*Node\.js 26.*%s.*nodejs\.org.*\Z' % problem):
                    npm.install(directory, directory + '/into')
            refused('node is not on the PATH')
            provide('node', 'v18.20.4')
            refused('npm is not on the PATH')
            provide('npm', '9.2.0')
            refused('node is v18.20.4')
            provide('node', 'v26.0.0')
            npm.require_node()

    def test_nothing_else_names_a_moving_source(self):
        releases = r'''forky|valkey9-debian|-backports|(unpack\w*\(\s*|RELEASE = )['"](sid|testing|unstable|stable)\b'''
        self.assertEqual(files_matching(releases) - PROGRAMS_OUTSIDE_CI,
                         {'tools/peers.sh', 'test/client_suites/libraries.py'})
        self.assertEqual(files_matching(r'-c\W+conda-forge'), {'tools/peers.sh'})
        self.assertEqual(files_matching(r'''\b(npm|pip3?|gem)['", ]+(install|update)\b|\bnpx\b'''), set())

    def test_the_tiers_leave_out_what_moves(self):
        words = {word for suite in suites.ALL for word in suite.command.split()}
        self.assertEqual(words & {*PROGRAMS_OUTSIDE_CI, *libraries.TESTING_MODULE_SUITES}, set())
