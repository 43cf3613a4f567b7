#!/usr/bin/python3
"""The first minutes: `make` on a machine where nothing is installed, `make install`, `make help`.

Packages, compiler and root rights are played by small scripts in a PATH of their own, over a copy of the sources: the
"compiler" fails until the "packages" are there, as a real one does.
"""
import glob
import json
import os
import re
import shutil
import socket
import subprocess
import sys
import tempfile
import unittest

ROOT = os.path.dirname(os.path.dirname(os.path.abspath(__file__)))

PROGRAMS = {
    # Nothing is installed before apt-get has run.
    'dpkg-query': '[ -e $T/there ] || exit 1\nshift 3\nfor p in "$@"; do echo "ii $p"; done',
    'apt-get': 'echo "$@" >>$T/apt\ncase "$*" in *install*) sleep 1; touch $T/there ;; esac',
    'sudo': 'case "$1" in env) "$@" ;; tee) cat >/dev/null ;; esac',
    'id': 'echo 1000',
    'compiler': '[ "$1" != -E ] || exec cc "$@"\n'     # asked for its version
                '[ -e $T/there ] || { echo "liburing.h: No such file" >&2; exit 1; }\n'
                'case "$*" in *-print-file-name=*) exec cc "$@" ;; esac\n'
                'while [ "$1" != -o ]; do shift; done\necho "#!/bin/sh" >"$2"; chmod +x "$2"',
}


class Install(unittest.TestCase):
    def setUp(self):
        self.dir = tempfile.mkdtemp(prefix='weft-install-')
        self.addCleanup(shutil.rmtree, self.dir)
        self.tree = os.path.join(self.dir, 'tree')
        shutil.copytree(ROOT, self.tree, ignore=shutil.ignore_patterns('build', '.git', 'node_modules', '__pycache__'))
        for name, text in PROGRAMS.items():
            self.program(name, text)

    def program(self, name, text):
        path = os.path.join(self.dir, name)
        with open(path, 'w') as f:
            f.write('#!/bin/sh\nT=%s\n%s\n' % (self.dir, text))
        os.chmod(path, 0o755)

    def make(self, *words, status=0):
        env = {k: v for k, v in os.environ.items() if not k.startswith('MAKE') and k != 'MFLAGS'}
        env['PATH'] = self.dir + ':' + env['PATH']
        got = subprocess.run(['make', '-C', self.tree, 'CC=compiler', 'CCACHE='] + list(words), env=env,
                             stdout=subprocess.PIPE, stderr=subprocess.STDOUT, timeout=200)
        out = got.stdout.decode()
        self.assertEqual(got.returncode, status, out[-2000:])
        return out

    def apt(self):
        try:
            with open(os.path.join(self.dir, 'apt')) as f:
                return f.read()
        except FileNotFoundError:
            return ''

    def test_run_builds_the_server_only(self):
        self.make('-j8', 'run')
        self.assertEqual(sorted(os.listdir(os.path.join(self.tree, 'build'))), ['gen', 'release', 'weft-server'])

    def test_make_waits_for_packages_and_install_needs_none(self):
        there = os.path.join(self.dir, 'destination')
        self.assertIn('run make first', self.make('install', 'DESTDIR=' + there, status=2))
        self.make('-j8', 'all')
        self.assertEqual(self.apt().count('install -y'), 1, self.apt())
        self.make('-j8', 'all')
        self.assertEqual(self.apt().count('install -y'), 1, 'nothing is missing the second time')
        os.remove(os.path.join(self.dir, 'apt'))
        os.remove(os.path.join(self.dir, 'there'))
        words = ['DESTDIR=' + there, 'PREFIX=/opt/weft', 'SYSCONFDIR=/opt/etc']
        self.make('install', *words)

        def files():
            paths = [os.path.join(d, name) for d, _, names in os.walk(there) for name in names]
            return {os.path.relpath(path, there + '/opt/weft'): os.stat(path).st_mode & 0o777 for path in paths}
        wanted = {'bin/weft-server': 0o755, 'bin/weft-bench': 0o755, 'bin/weft-tune': 0o755, 'share/weft/setup': 0o755,
                  'share/weft/weft.conf': 0o644, 'share/man/man1/weft-server.1': 0o644,
                  'bin/weft-admin': 0o755, 'share/man/man1/weft-admin.1': 0o644,
                  'bin/weft-compare': 0o755, 'share/man/man1/weft-compare.1': 0o644,
                  'share/man/man5/weft.conf.5': 0o644, 'lib/systemd/system/weft.service': 0o644}
        self.assertEqual({name: files().get(name) for name in wanted}, wanted)
        with open(os.path.join(there, 'opt/weft/lib/systemd/system/weft.service')) as f:
            unit = f.read()
        self.assertIn('ExecStart=/opt/weft/bin/weft-server /opt/etc/weft/weft.conf ', unit)
        self.assertIn('User=weft\n', unit)
        self.assertNotRegex(unit, '@[A-Z]')
        self.assertNotIn(there, unit)
        self.check_manual(os.path.join(there, 'opt/weft/share/doc/weft'))
        self.make('uninstall', *words)
        self.assertEqual(files(), {})
        self.assertEqual(self.apt(), '', 'no packages, no network')

    def check_manual(self, installed):
        def pages(root):
            return {path for pattern in ('LICENSE', '*.md', 'docs/**/*.md')
                    for path in glob.glob(pattern, root_dir=root, recursive=True)}
        self.assertIn('LICENSE', pages(installed))
        self.assertEqual(pages(installed), pages(ROOT))
        checked = subprocess.run([sys.executable, os.path.join(ROOT, 'tools', 'check_docs.py'), installed],
                                 capture_output=True, text=True)
        self.assertEqual((checked.stdout + checked.stderr, checked.returncode), ('', 0))

    def test_manual_alone_needs_no_build(self):
        subprocess.run([os.path.join(self.tree, 'tools', 'install.sh'), '--manual'], check=True,
                       env=dict(os.environ, PREFIX='/usr', DESTDIR=self.dir))
        self.check_manual(os.path.join(self.dir, 'usr/share/doc/weft'))

    def test_first_configuration(self):
        conf = os.path.join(self.dir, 'etc', 'weft.conf')
        self.program('redis-server', '')
        self.program('install', '[ "$1" = -d ] || exit 1\nshift 7; mkdir -p "$1"')  # root makes the folder only
        self.program('setpriv', 'echo "$2" >$T/writer; shift 5; "$@"')

        def setup():
            subprocess.run([os.path.join(ROOT, 'tools', 'setup.sh'), conf], check=True, stdout=subprocess.DEVNULL,
                           env=dict(os.environ, PATH=self.dir + ':' + os.environ['PATH']))
            with open(conf) as f:
                return int(re.search(r'^port (\d+)$', f.read(), re.M)[1])
        port = setup()
        self.assertGreater(port, 6379, 'that is the installed Redis\'s')
        self.assertEqual(os.stat(conf).st_mode & 0o777, 0o640)
        with open(os.path.join(self.dir, 'writer')) as f:
            self.assertEqual(f.read(), 'weft\n', 'root would follow a link that the service has laid there')
        with socket.create_server(('127.0.0.1', port)):
            self.assertEqual(setup(), port, 'a configuration that is there stays')
            os.remove(conf)
            self.assertGreater(setup(), port)
        if subprocess.run(['grep', '-qs', ' lo$', '/proc/net/if_inet6']).returncode == 0:
            with socket.create_server(('::1', port), family=socket.AF_INET6):
                os.remove(conf)
                self.assertGreater(setup(), port, 'a server that listens for IPv6, or for both')

    def test_manuals_have_every_option_and_directive(self):
        def page(name, *program):
            return subprocess.check_output([sys.executable, 'tools/gen_man.py', 'docs/man/%s.in' % name, *program],
                                           cwd=ROOT, text=True).replace('\\-', '-')
        with open(os.path.join(ROOT, 'src/config/directives.json')) as f:
            self.assertEqual(re.findall(r'^\.TP\n\\fB(\S+)\\fR', page('weft.conf.5'), re.M),
                             [row['name'] for row in json.load(f)])
        for name in 'weft-admin', 'weft-bench', 'weft-tune', 'weft-compare':
            program = os.path.join(ROOT, 'tools/compare' if name == 'weft-compare' else 'build/' + name)
            options = re.findall(r'--[a-z-]+[a-z]', subprocess.check_output([program, '--help'], text=True,
                                                                            env=dict(os.environ, COLUMNS='200')))
            made = page(name + '.1', program)
            self.assertEqual([option for option in options if option not in made], [])
            self.assertNotRegex(made, r'(?m)@PAGE|^#+ |\]\(')

    def test_help_names_every_target(self):
        text = ''
        for path in ['Makefile'] + glob.glob('mk/*.mk', root_dir=ROOT):
            with open(os.path.join(ROOT, path)) as f:
                text += f.read().replace('\\\n', ' ')
        phony = set(' '.join(re.findall(r'^\.PHONY:(.*)$', text, re.M)).split())
        told = {word for line in self.make('-s', 'help').split('\n') if line.startswith('    make ')
                for word in line[9:29].split()}
        inner = {'FORCE', 'server', 'unit', 'compiler', '$(DEPS)', 'last-release', 'test-tiers'}
        self.assertEqual(phony - inner, told)


class Linking(unittest.TestCase):
    def refusal(self, *flags):
        with tempfile.TemporaryDirectory(prefix='weft-linking-') as directory:
            program = os.path.join(directory, 'program')
            subprocess.run(['cc', '-x', 'c', '-', '-o', program, *flags], input=b'int main(void) {}', check=True)
            got = subprocess.run([ROOT + '/tools/check_linking.sh', '/bin/sh', program], capture_output=True, text=True)
        self.assertEqual((got.returncode, got.stderr.count('\n')), (1, 1), got.stderr)
        self.assertTrue(got.stderr.startswith(program), got.stderr)
        return got.stderr

    def test_a_search_path_is_not_packaged(self):
        for tags in '--enable-new-dtags', '--disable-new-dtags':    # RUNPATH and RPATH
            self.assertIn('/compiler/lib', self.refusal('-Wl,-rpath,/compiler/lib,' + tags))

    def test_a_library_of_the_compiler_is_not_packaged(self):
        self.assertIn('libgcc_s.so.1', self.refusal('-Wl,--no-as-needed', '-lgcc_s'))


if __name__ == '__main__':
    unittest.main()
