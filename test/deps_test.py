#!/usr/bin/python3
"""tools/deps.sh, libraries.sh and compiler.sh. Scripts play dpkg, apt and the compiler; pkg-config is the real one."""
import os
import shutil
import subprocess
import tempfile
import unittest

TOOLS = os.path.join(os.path.dirname(os.path.dirname(os.path.abspath(__file__))), 'tools')
MODULES = {'liburing': '2.9', 'openssl': '3.5', 'libxxhash': '0.8.3', 'libzstd': '1.5', 'jansson': '2.14',
           'libpcre2-8': '10.42', 'libutf8proc': '2.6', 'libllhttp': '9.2', 'lua-5.1': '5.1.5'}
DEBIAN = {
    'dpkg-query': 'exit 1',
    'apt-cache': '[ -e $T/updated ] && [ -e $T/has-llhttp ] && echo Filename: pool',
    # The file named after a subcommand has the errors of its next runs, one for each.
    'apt-get': '''echo "$@" >>$T/apt
        if [ -s $T/$1 ]; then sed -n 1p $T/$1 >&2; sed -i 1d $T/$1; exit 100; fi
        : >$T/updated''',
    'sudo': 'case "$1" in env) "$@" ;; tee) sed d ;; esac',
    'id': 'echo 1000',
    'sleep': '',
}


class Deps(unittest.TestCase):
    def setUp(self):
        self.dir = tempfile.mkdtemp(prefix='weft-deps-')
        self.addCleanup(shutil.rmtree, self.dir)
        shutil.copy(os.path.join(TOOLS, 'deps.sh'), self.dir)    # it locks its own file
        shutil.copy(os.path.join(TOOLS, 'libraries.sh'), self.dir)
        for name in 'dirname', 'env', 'flock', 'grep', 'pkg-config', 'sed', 'tr':
            os.symlink(shutil.which(name), self.path(name))
        self.program('cc', 'echo $T/${1#*=}')    # for -print-file-name=
        self.write('libstemmer.so')
        for name, version in MODULES.items():
            self.module(name, version)

    def path(self, name):
        return os.path.join(self.dir, name)

    def write(self, name, text=''):
        with open(self.path(name), 'w') as f:
            f.write(text)

    def program(self, name, text):
        self.write(name, '#!/bin/sh\nT=%s\n%s\n' % (self.dir, text))
        os.chmod(self.path(name), 0o755)

    def module(self, name, version):
        short = name.removeprefix('lib')
        self.write(name + '.pc', f'Name: {name}\nDescription: -\nVersion: {version}\n'
                                 f'Cflags: -I/opt/{short}\nLibs: -l{short}\n')

    def tool(self, name, argument, status=0):
        got = subprocess.run([self.path(name), argument], env={'PATH': self.dir, 'PKG_CONFIG_LIBDIR': self.dir},
                             stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=120)
        self.assertEqual(got.returncode, status, got.stdout)
        return got.stdout

    def on_debian(self, status=0, purpose='build'):
        """What deps.sh says, and its calls of apt-get."""
        for name, text in DEBIAN.items():
            self.program(name, text)
        said = self.tool('deps.sh', purpose, status)
        with open(self.path('apt')) as f:
            return said, [line.split() for line in f]

    def test_an_old_compiler_is_refused_in_one_line(self):
        shutil.copy(os.path.join(TOOLS, 'compiler.sh'), self.dir)
        for macros in '16 __clang_major__', '17 __clang_major__', '4 22':
            self.program('cc', 'echo ' + macros)
            self.assertEqual(self.tool('compiler.sh', 'cc'), '')
        for script, problem in (('echo 15 __clang_major__', 'is GCC 15'), ('echo 4 14', 'is clang 14'),
                                ('exit 127', 'does not run')):
            self.program('cc', script)
            self.assertRegex(self.tool('compiler.sh', 'cc', 1),
                             rf"\Aweft needs GCC 16, but 'cc' {problem}. .*#gcc-16 .*\n\Z")

    def test_flags_come_from_pkg_config(self):
        self.assertIn('-isystem /opt/lua-5.1', self.tool('libraries.sh', 'cflags'))
        self.assertEqual(sorted(self.tool('libraries.sh', 'libs').split()),
                         sorted('-l' + name.removeprefix('lib') for name in [*MODULES, 'libstemmer']))

    def test_only_a_static_lua_is_wrapped(self):
        self.assertNotIn('--wrap', self.tool('libraries.sh', 'libs'))
        self.write('liblua-5.1.a')
        self.assertIn(' -l:liblua-5.1.a -Wl,--wrap=luaS_newlstr', self.tool('libraries.sh', 'libs'))

    def test_llhttp_is_preferred_unless_it_is_too_old(self):
        self.write('libhttp_parser.so')
        self.assertIn('-DWEFT_LLHTTP', self.tool('libraries.sh', 'cflags'))
        self.module('libllhttp', '8.1')
        self.assertNotIn('LLHTTP', self.tool('libraries.sh', 'cflags'))
        self.assertIn('-lhttp_parser', self.tool('libraries.sh', 'libs'))

    def test_without_dpkg_all_that_is_missing_is_named(self):
        self.assertEqual(self.tool('deps.sh', 'build'), '')
        self.module('liburing', '2.2')
        self.module('lua', '5.4.7')
        for name in 'cc', 'libllhttp.pc', 'lua-5.1.pc':
            os.remove(self.path(name))
        self.assertEqual([line.strip() for line in self.tool('deps.sh', 'build', 1).splitlines()[1:]],
                         ['cc', 'liburing 2.3 or later', 'llhttp 9.1 or later, or http-parser', 'libstemmer',
                          'Lua 5.1'])
        self.assertIn('Lua 5.1', self.tool('libraries.sh', 'cflags', 1))

    def test_llhttp_is_installed_where_it_is_packaged(self):
        self.write('has-llhttp')
        self.assertEqual([word for word in self.on_debian()[1][-1] if 'http' in word], ['libllhttp-dev'])

    def test_http_parser_is_installed_elsewhere(self):
        self.assertEqual([word for word in self.on_debian()[1][-1] if 'http' in word], ['libhttp-parser-dev'])

    def test_only_the_slow_tests_install_large_packages(self):
        large = {'radosgw', 'ceph-osd', 'chromium', 'prometheus', 'clang-tidy-22'}
        quick, slow = (set(self.on_debian(purpose=purpose)[1][-1]) for purpose in ('test', 'test-all'))
        self.assertIn('libcmocka-dev', quick)
        self.assertEqual(quick & large, set())
        self.assertEqual((quick | large) - slow, set())

    def test_waits_for_the_locks_of_another_apt(self):
        self.write('update', 'E: Could not get lock /var/lib/apt/lists/lock. It is held by process 7 (apt)\n' * 2)
        self.write('install', 'E: Could not get lock /var/lib/dpkg/lock-frontend. It is held by process 7 (apt)\n' * 3)
        said, calls = self.on_debian()
        self.assertEqual([call[0] for call in calls], ['update'] * 3 + ['install'] * 5)
        self.assertEqual(said.count('Waiting for another apt: /var/lib/'), 2, said)

    def test_another_error_of_apt_is_shown_at_once(self):
        self.write('install', 'E: Unable to locate package liburing-dev\n')
        said, calls = self.on_debian(status=1)
        self.assertIn('Unable to locate', said)
        self.assertEqual(len(calls), 2)


if __name__ == '__main__':
    unittest.main()
