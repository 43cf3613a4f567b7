"""tools/lint in a small repository of its own: which files it checks, and that each linter can fail it."""
import os
import re
import shutil
import subprocess
import sys
import tempfile
import unittest

ROOT = os.path.dirname(os.path.dirname(os.path.abspath(__file__)))
OLD_HEADER = '''#ifndef WEFT_OLD_H
#define WEFT_OLD_H
#include "base/a.h"
#include "base/b.h"
#define TWICE(x) x * 2
static inline int old_read(const int *p) { return *p; }
#endif
'''
UNUSED_IMPORT = 'import os\n'


def script(name, first=0):
    """Ten distinctive lines of Python, with a finding for flake8."""
    return UNUSED_IMPORT + ''.join(f'{name}_{i} = {i}\n' for i in range(first, first + 10))


class LintTest(unittest.TestCase):
    def setUp(self):
        self.root = tempfile.mkdtemp(prefix='weft-lint-')
        self.addCleanup(shutil.rmtree, self.root)
        for name in ('.clang-tidy', '.flake8', 'mypy.ini'):
            shutil.copy(os.path.join(ROOT, name), self.root)
        # mypy needs seconds to read the standard library's types unless it has them cached.
        os.makedirs(os.path.join(ROOT, 'build', 'mypy'), exist_ok=True)
        self.env = dict(os.environ, MYPY_CACHE_DIR=os.path.join(ROOT, 'build', 'mypy'), GIT_CONFIG_GLOBAL=os.devnull,
                        XDG_CACHE_HOME=os.path.join(self.root, '.git'))
        self.git('init', '-q')
        self.write({'src/old.h': OLD_HEADER, 'src/base/a.h': '', 'src/base/b.h': '', 'test/old.py': script('old')})
        self.commit()
        self.release = self.last_release = self.git('rev-parse', 'HEAD').strip()

    def git(self, *args):
        return subprocess.check_output(['git', '-c', 'user.name=test', '-c', 'user.email=test@localhost', *args],
                                       cwd=self.root, env=self.env, text=True)

    def write(self, files):
        for name, text in files.items():
            path = os.path.join(self.root, name)
            if text is None:
                os.remove(path)
                continue
            os.makedirs(os.path.dirname(path), exist_ok=True)
            with open(path, 'w') as file:
                file.write(text)

    def commit(self, files=None):
        self.write(files or {})
        self.git('add', '-A')
        self.git('commit', '-q', '-m', 'step')

    def lint(self, status, *files):
        done = subprocess.run([sys.executable, os.path.join(ROOT, 'tools/lint/lint.py'), '--release', self.release,
                               '--since', self.last_release, *files], cwd=self.root, env=self.env,
                              stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
        self.assertEqual(done.returncode, status, done.stdout)
        return done.stdout

    def test_each_linter_reports_a_planted_finding(self):
        self.commit({'src/new.c': 'int f(void) { int *p = 0; return *p; }\n',
                     'src/new.h': '#define HALF(x) x / 2\n',
                     'test/new.py': UNUSED_IMPORT + '\n\ndef untyped(x):\n    return x\n'})
        self.write({'tools/new.py': 'def untyped(x):\n    return x\n',
                    'tools/run': '#!/bin/sh\nls $1\n',
                    'test/new.js': 'console.log(process.argv?.[2] ?? misspelt);\n'})
        output = self.lint(1)
        for finding in (r'src/new\.c.*NullDereference', r'src/new\.h.*macro-parentheses', r'test/new\.py.*F401',
                        r'tools/new\.py.*no-untyped-def', r'tools/run.*SC2086', r'test/new\.js\n.*no-undef'):
            self.assertRegex(output, finding)
        self.assertNotRegex(output, r'test/new\.py.*no-untyped-def')
        self.assertIn('6 files checked, findings of clang-tidy, eslint, flake8, mypy, shellcheck', output)

    def test_findings_in_released_headers_are_not_reported(self):
        self.write({'src/new.c': '#include "old.h"\nint f(void) { return old_read(0); }\n'})
        self.assertIn('1 files checked, clean', self.lint(0))
        self.write({'src/base/a.h': None})
        self.assertIn('file not found', self.lint(1))

    def test_a_clean_file_is_checked_again_when_a_header_changes(self):
        self.write({'src/new.c': '#include "base/a.h"\nint f(int *p) { return *POINTER; }\n',
                    'src/base/a.h': '#define POINTER p\n'})
        self.lint(0)
        self.assertEqual(len(os.listdir(os.path.join(self.root, '.git', 'weft-lint'))), 1)
        self.write({'src/base/a.h': '#define POINTER (p = 0)\n'})
        for _ in range(2):
            self.assertIn('NullDereference', self.lint(1))

    def test_released_files_stay_exempt_when_they_move(self):
        self.commit({'test/old.py': script('rewritten')})
        self.commit({'test/old.py': None, 'test/deep/moved.py': script('rewritten', 3)})
        moved_header = OLD_HEADER.replace('WEFT_OLD', 'WEFT_DEEP_RENAMED').replace('base/', 'deep/base/')
        self.write({'src/old.h': None, 'src/deep/renamed.h': moved_header})
        self.assertIn('0 files checked', self.lint(0))
        self.commit()
        self.assertIn('0 files checked', self.lint(0))

    def test_a_released_file_that_is_brought_back_is_exempt(self):
        self.commit({'test/old.py': None})
        self.commit({'test/back.py': script('old')})
        self.assertIn('0 files checked', self.lint(0))

    def test_copies_and_new_files_at_a_vacated_path_are_checked(self):
        self.commit({'test/old.py': None, 'test/moved.py': script('old')})
        self.commit({'test/old.py': script('fresh'), 'test/copy.py': script('old')})
        output = self.lint(1)
        self.assertIn('test/old.py:1', output)
        self.assertIn('test/copy.py:1', output)
        self.assertNotIn('test/moved.py', output)

    def test_only_files_that_differ_from_the_last_release_are_checked(self):
        self.commit({f'test/{name}.py': script(name) for name in ('same', 'committed', 'edited', 'moved')})
        self.last_release = self.git('rev-parse', 'HEAD').strip()
        self.assertIn('0 files checked', self.lint(0))
        self.commit({'test/committed.py': script('other'), 'test/old.py': script('old', 1), 'test/moved.py': None,
                     'test/there.py': script('moved')})
        self.write({'test/edited.py': script('again'), 'test/untracked.py': script('untracked')})
        changed = {'committed', 'edited', 'there', 'untracked'}
        for words, expected in (((), changed), (['--all'], changed | {'same'}), (['--long'], changed | {'same'}),
                                (['test/same.py'], {'same'})):
            self.assertEqual(set(re.findall(r'test/(\w+)\.py:1:', self.lint(1, *words))), expected, words)
        self.last_release = '1234567'
        self.assertIn('commit 1234567 is not in the git history', self.lint(2))

    def test_current_c_and_javascript_are_understood(self):
        self.write({'src/new.c': 'constexpr int ONE = 1;\nint f(int *p) { return p != nullptr ? ONE : 0; }\n',
                    'test/new.mjs': 'await using file = await import(process.argv[2]);\nconsole.log(file);\n'})
        self.assertIn('2 files checked, clean', self.lint(0))

    def test_named_files(self):
        self.write({'test/bad.sh': '#!/bin/sh\nls $1\n', 'test/good.sh': '#!/bin/sh\nls "$1"\n'})
        output = self.lint(0, 'test/good.sh', 'test/old.py')
        self.assertIn('test/old.py is exempt', output)
        self.assertIn('1 files checked', output)
        self.assertIn('test/typo.sh is not a file', self.lint(2, 'test/typo.sh'))

    def test_without_history_only_named_files_are_checked(self):
        shutil.rmtree(os.path.join(self.root, '.git'))
        self.write({'test/bad.sh': '#!/bin/sh\nls $1\n'})
        self.assertIn('not in the git history', self.lint(2))
        self.assertIn('SC2086', self.lint(1, 'test/bad.sh'))
