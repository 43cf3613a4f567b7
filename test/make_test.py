#!/usr/bin/python3
"""What `make` prints, how many jobs it uses, and how it copes with an old build directory.

The real Makefile, mk/ and compiler build a tiny program that has the layout of weft's sources.
"""
import os
import pty
import re
import shutil
import signal
import subprocess
import tempfile
import termios
import unittest

ROOT = os.path.dirname(os.path.dirname(os.path.abspath(__file__)))
TIMEOUT_S = 120

# Prints the flags of the make that started it, echoes a line of input, and waits for Ctrl-C if it has an argument.
SERVER = r'''#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include "base/answer.h"
int main(int argc, char **argv)
{
    sigset_t set;
    int number;
    char line[100];
    sigemptyset(&set);
    sigaddset(&set, SIGINT);
    sigprocmask(SIG_BLOCK, &set, NULL);
    printf("flags %s\nanswer %d\n", getenv("MAKEFLAGS"), answer());
    printf("read %s", fgets(line, sizeof line, stdin) ? line : "nothing\n");
    fflush(stdout);
    if (argc > 1 && sigwait(&set, &number) == 0) puts("interrupted");
    return 0;
}
'''
FILES = {
    'src/server/main.c': SERVER,
    'src/base/answer.h': 'int answer(void);\n',
    'src/base/answer.c': '#include "base/answer.h"\nint answer(void) { return 42; }\n',
    'src/base/check.c': '',
    'src/config/directives.json': '',
    'src/telemetry/metrics.json': '',
    'sim/main.c': 'int main(void) { return 0; }\n',
    'tools/gen_commands.py': 'open("build/gen/command_table.c", "w")\n',
    'tools/gen_config.py': 'open("build/gen/config_table.c", "w")\n',
    'tools/gen_metrics.py': 'import os\nos.makedirs("build/gen", exist_ok=True)\n'
                            'open("build/gen/metric_table.c", "w")\n',
    'tools/gen_console.py': '',
    'tools/deps.sh': '#!/bin/sh\necho "start $1" >>installed\necho "end $1" >>installed\n',
    'tools/compiler.sh': '#!/bin/sh\ncat compiler-problem 2>/dev/null\n',
    'tools/libraries.sh': '#!/bin/sh\n[ -e installed ]\n',
    'bin/nproc': '#!/bin/sh\necho 3\n',
    # Does not exist until the packages are installed, and compiles nothing until three copies have started.
    'bin/meeting-cc': '''#!/bin/sh
[ -e installed ] || exit 127
case "$*" in */dev/null*) exit 0 ;; esac
echo "$*" >>started
for _ in $(seq 1200); do
    [ "$(wc -l <started)" -lt 3 ] || exec cc $(echo "$*" | sed 's/-mmemset[^ ]*//')
    sleep 0.05
done
echo "the compilers do not run in parallel" >&2
exit 1
''',
}


class Make(unittest.TestCase):
    def setUp(self):
        self.tree = tempfile.mkdtemp(prefix='weft-make-')
        self.addCleanup(shutil.rmtree, self.tree)
        shutil.copy(os.path.join(ROOT, 'Makefile'), self.tree)
        shutil.copytree(os.path.join(ROOT, 'mk'), self.path('mk'))
        for name, text in FILES.items():
            self.write(name, text)
        self.env = {'PATH': self.path('bin') + ':' + os.environ['PATH'], 'CCACHE': ''}

    def path(self, name):
        return os.path.join(self.tree, name)

    def write(self, name, text):
        os.makedirs(os.path.dirname(self.path(name)), exist_ok=True)
        with open(self.path(name), 'w') as f:
            f.write(text)
        os.chmod(self.path(name), 0o755)

    def read(self, name):
        with open(self.path(name)) as f:
            return f.read()

    def make(self, *words, status=0, **env):
        got = subprocess.run(['make', *words], cwd=self.tree, env=dict(self.env, **env), input='hello\n', text=True,
                             stdout=subprocess.PIPE, stderr=subprocess.STDOUT, timeout=TIMEOUT_S)
        self.assertEqual(got.returncode, status, got.stdout)
        return got.stdout

    def test_one_short_line_for_each_file(self):
        lines = self.make('build/weft-server').splitlines()
        files = [os.path.relpath(os.path.join(directory, name), self.tree)
                 for directory, _, names in os.walk(self.path('build')) for name in names if not name.endswith('.d')]
        self.assertEqual(sorted(line[7:] for line in lines), sorted(files))
        self.assertIn('  CC   build/release/src/base/answer.o', lines)
        self.assertIn('  LD   build/release/weft-server', lines)
        self.assertNotIn('build/release', self.make('build/weft-server'), 'the second run has nothing to build')

    def test_verbose_prints_commands(self):
        out = self.make('V=1', 'build/weft-server')
        self.assertRegex(out, r'(?m)^gcc .* -O2 .* -c -o build/release/src/base/answer.o src/base/answer.c$')
        self.assertRegex(out, r'(?m)^gcc .* -o build/release/weft-server ')
        self.assertNotRegex(out, r'(?m)^  [A-Z]+ ')

    def test_ccache_is_used_where_it_is_installed(self):
        del self.env['CCACHE']
        self.write('bin/ccache', '#!/bin/sh\necho "$*" >>cached\nexec "$@"\n')
        self.make('build/release/src/base/check.o', 'CCACHE=')
        self.make('MODE=coverage', 'build/coverage/src/base/check.o')
        self.assertFalse(os.path.exists(self.path('cached')))
        self.assertIn('answer 42', self.make('run'))
        self.assertRegex(self.read('cached'), r'(?m)^gcc .* -c -o build/release/src/base/answer.o')

    def test_a_seed_does_not_reach_the_environment_of_unit_programs(self):
        self.write('test/run.py', 'import os\nprint("seed:", os.environ.get("SEED"))\n')
        self.assertIn('seed: None', self.make('test', 'SEED=7'))

    def test_tests_use_all_cpus(self):
        self.assertIn('test/run.py --cpus 3', self.make('-n', 'test'))
        self.assertIn('test/run.py --cpus 5', self.make('-n', 'test', 'JOBS=5'))

    def test_silent_prints_nothing(self):
        self.assertEqual(self.make('-s', '-j2', 'build/weft-server', 'build/weft-sim'), '')

    def test_compiler_error_is_shown_and_stops_the_run(self):
        self.write('src/base/check.c', 'int broken = missing;\n')
        out = self.make('run', status=2)
        self.assertRegex(out, r'src/base/check.c:1:\d+: error: .*missing')
        self.assertNotIn('answer 42', out)

    def test_warning_stops_developers_but_not_users(self):
        self.write('src/base/check.c', 'static int unused;\n')
        self.assertIn('-Werror', self.make('build/weft-server', status=2))
        self.assertIn('-Werror', self.make('run', 'WERROR=-Werror', status=2))
        self.assertRegex(self.make('run'), r'(?s)warning: .*unused.*answer 42')

    def test_an_old_compiler_gets_one_line_before_anything_is_installed(self):
        self.write('compiler-problem', 'weft needs GCC 16\n')
        for goal in 'run', 'test', 'all':
            self.assertRegex(self.make(goal, status=2), r'\A.*\*\*\* weft needs GCC 16.*\n\Z')
        self.assertFalse(os.path.exists(self.path('installed')))

    def test_missing_library_stops_the_build(self):
        self.write('tools/libraries.sh', '#!/bin/sh\necho no liburing >&2\nexit 1\n')
        out = self.make('run', status=2)
        self.assertIn('no liburing', out)
        self.assertFalse(os.path.exists(self.path('build/release/src/base/answer.o')))

    def test_run_installs_and_then_builds_in_parallel(self):
        out = self.make('run', 'CC=meeting-cc')
        self.assertIn('answer 42\nread hello\n', out)
        self.assertIn('  CC   build/release/src/base/answer.o\n', out)
        self.assertEqual(self.read('installed'), 'start run\nend run\nstart build\nend build\n')
        self.assertIn('-mmemset-strategy', self.read('started'), 'the compiler is probed after it is installed')

    def test_number_of_jobs(self):
        def jobs(*words, **env):
            out = self.make(*words, **env)
            self.assertNotIn('warning', out)
            return re.findall(r' -j\d*\b(?!-)', re.search(r'(?m)^flags.*', out)[0])
        self.assertEqual(jobs('run'), [' -j3'])
        self.assertEqual(jobs('-j1', 'run'), [' -j1'])
        self.assertEqual(jobs('run', '--jobs=5'), [' -j5'])
        self.assertEqual(jobs('run', MAKEFLAGS='-j2'), [' -j2'])
        self.assertEqual(jobs('clean', 'run'), [], 'several goals run in order')

    def test_server_has_the_terminal(self):
        pid, terminal = pty.fork()
        if pid == 0:
            signal.signal(signal.SIGINT, signal.SIG_DFL)
            signal.alarm(TIMEOUT_S)
            modes = termios.tcgetattr(0)
            modes[3] |= termios.NOFLSH    # else Ctrl-C discards output, even a quick answer to it
            termios.tcsetattr(0, termios.TCSANOW, modes)
            os.chdir(self.tree)
            os.execvpe('make', ['make', 'run', 'ARGS=wait'], self.env)
        self.addCleanup(os.waitpid, pid, 0)
        self.addCleanup(os.close, terminal)

        def answer(keys, pattern):
            os.write(terminal, keys)
            seen = b''
            while not re.search(pattern, seen):
                seen += os.read(terminal, 4096)    # fails once make has ended
            return seen
        self.assertIn(b'read typed', answer(b'typed\n', rb'\nread .*\n'))
        self.assertIn(b'interrupted', answer(b'\x03', rb'interrupted|make: '))

    def test_simulator_build_generates_each_file_once(self):
        out = self.make('-j8', 'build/weft-sim', 'build/weft-server')
        self.assertEqual(sorted(re.findall(r'GEN +build/gen/(.*)', out)),
                         ['command_table.c', 'commit.c', 'config_table.c', 'console_files.c', 'metric_table.c'])

    def test_the_server_gets_the_commit(self):
        def git(*words):
            return subprocess.check_output(['git', '-c', 'user.name=test', '-c', 'user.email=test@example.com', *words],
                                           cwd=self.tree, text=True).strip()

        def commit(*words):
            self.make('build/weft-server', *words)
            with open(self.path('build/gen/commit.c')) as f:
                return f.read().split('"')[1]
        self.assertEqual(commit(), 'unknown')
        self.assertEqual(commit('REVISION=abc123'), 'abc123')
        git('init', '-q')
        git('add', 'src')
        git('commit', '-qm', 'Begin')
        git('tag', '-am', 'A tag is no commit', 'v1')
        self.assertEqual(commit(), git('rev-parse', '--short=12', 'HEAD'))
        self.assertNotIn('LD', self.make('build/weft-server'))
        os.remove(self.path('src/base/check.c'))
        self.assertEqual(commit(), git('rev-parse', '--short=12', 'HEAD') + '-dirty')

    def test_sources_move_under_an_old_build_directory(self):
        self.make('-j2', 'build/weft-server')
        # As with `git mv`, the moved files keep their old modification times.
        os.renames(self.path('src/base/check.c'), self.path('src/store/moved/check.c'))
        self.write('build/copy/build/release/other.d', 'another tree, cut short')
        self.make('build/weft-server')
        self.assertTrue(os.path.exists(self.path('build/release/src/store/moved/check.o')))
        os.renames(self.path('src/base'), self.path('src/types'))
        self.write('src/types/answer.c', FILES['src/base/answer.c'].replace('base/', 'types/').replace('42', '43'))
        self.write('src/server/main.c', SERVER.replace('base/', 'types/'))
        self.assertIn('answer 43', self.make('run'))

    def test_release_test_goes_on_after_a_failure_and_names_it(self):
        self.write('mk/bench.mk', 'bad: ; @false\ngood: ; @echo ran\n')
        said = self.make('release-test', 'RELEASE_CHECKS=bad good', status=2)
        self.assertRegex(said, r'\nran\nrelease-test: these failed: bad\n')
        self.assertEqual(self.make('release-test', 'RELEASE_CHECKS=good'), 'ran\nrelease-test: all checks passed\n')

    def test_count_defaults_are_those_in_the_help(self):
        stated = dict(re.findall(r'make (\S+) .*COUNT=(\d+)', self.make('help')))
        self.assertEqual(stated, {'sim-home': '10000', 'sim-mixed': '10000',
                                  'sim-determinism': '100', 'coverage': '100', 'mutants-mechanical': '300',
                                  'spread': '10000'})
        for target, count in stated.items():
            for words, wanted in ([], count), (['COUNT=7'], '7'):
                lines = self.make('-n', 'MAKE=true', target, *words).splitlines()
                command = lines[-2 if '--full' in lines[-1] else -1]   # that runs a twentieth as many
                self.assertEqual(re.search(r'--(?:count|seeds) (\d+)', command)[1], wanted, command)


if __name__ == '__main__':
    unittest.main()
