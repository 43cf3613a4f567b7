#!/usr/bin/python3
"""tools/tidy.py accepts a small tree that keeps to the layers, and reports each planted violation."""
import os
import pathlib
import shutil
import subprocess
import sys
import tempfile
import unittest

TOOLS = pathlib.Path(__file__).resolve().parent.parent / 'tools'
OTHER_CHECKS = ('gen_commands.py', 'gen_config.py', 'gen_metrics.py', 'gen_thresholds.py', 'check_docs.py',
                'version.py')
SOUND = {
    'src/base/low.h': 'int low(void);',
    'src/base/low.c': '#include "base/low.h"\nint low(void) { return 1; }',
    'src/shard/shard.h': 'int middle(void);',
    'src/shard/internal.h': '#include "base/low.h"',
    'src/shard/hooks.h': '#include "shard/internal.h"',
    'src/shard/shard.c': '#include "shard/hooks.h"\nint middle(void) { return low(); }',
    'src/shard/meter/meter.c': '#include "shard/internal.h"\n#include "shard/shard.h"\n'
                               'int meter(void) { return middle(); }',
    'src/admin/high.c': '#include "shard/shard.h"\nint high(void) { return middle(); }',
    'sim/run/run.c': '#include "shard/shard.h"',
}


def write_source(root, name, body):
    """Adds the opening comment and the include guard that other checks ask for."""
    if name.endswith('.h'):
        guard = 'WEFT_' + name.removeprefix('src/').replace('/', '_').replace('.', '_').upper()
        body = f'#ifndef {guard}\n#define {guard}\n{body}\n#endif'
    (root / name).parent.mkdir(parents=True, exist_ok=True)
    (root / name).write_text(f'/* A test file. */\n{body}\n')


def compile_sources(root):
    for source in root.glob('src/**/*.c'):
        target = root / 'objects' / source.relative_to(root).with_suffix('.o')
        target.parent.mkdir(parents=True, exist_ok=True)
        subprocess.run(['cc', '-c', '-I', root / 'src', source, '-o', target], check=True)


class Layers(unittest.TestCase):
    def check(self, changes, faults, build=False):
        """Runs tidy.py on SOUND with `changes`, and expects exactly these faults."""
        with tempfile.TemporaryDirectory() as directory:
            root = pathlib.Path(directory)
            (root / 'tools').mkdir()
            for name in ('tidy.py', 'layers.py'):
                shutil.copy(TOOLS / name, root / 'tools')
            for name in OTHER_CHECKS + ('tidy_allow.txt',):
                (root / 'tools' / name).touch()
            (root / '.clang-format').write_text('DisableFormat: true\n')
            for name, body in {**SOUND, **changes}.items():
                write_source(root, name, body)
            if build:
                compile_sources(root)
            result = subprocess.run([sys.executable, root / 'tools/tidy.py'] + ([] if build else ['--no-build']),
                                    env={**os.environ, 'WEFT_OBJECTS': 'objects'}, capture_output=True, text=True)
        self.assertEqual(result.stderr, '')
        self.assertEqual([line for line in result.stdout.splitlines() if not line.startswith('tidy: ')], faults)
        self.assertEqual(result.returncode, 1 if faults else 0)

    def test_sound_tree(self):
        self.check({}, [], build=True)

    def test_upward_include(self):
        self.check({'src/base/up.c': '#include "shard/shard.h"'},
                   ['src/base/up.c:2: base may not know shard/shard.h [include]'])

    def test_upward_call_without_an_include(self):
        self.check({'src/shard/up.c': 'int high(void);\nint up(void) { return high(); }'},
                   ['src/shard/up.c: shard may not use high of admin [call]'], build=True)

    def test_private_header_in_another_directory(self):
        for name in ('src/admin/peek.c', 'sim/run/peek.c'):
            with self.subTest(name):
                self.check({name: '#include "shard/internal.h"'},
                           [f'{name}: shard/internal.h is private to its directory [include]'])

    def test_private_header_in_a_public_header(self):
        self.check({'src/shard/shard.h': '#include "shard/internal.h"'},
                   ['src/shard/shard.h: a public header includes the private shard/internal.h [include]'])

    def test_internals_of_a_library(self):
        self.check({'src/io/uring/peek.c': '/* u->ring.flags */\n\nint x(void) { return u->ring.sq.array[0]; }',
                    'src/base/zip.c': '#define ZSTD_STATIC_LINKING_ONLY\nvoid f(void) __asm__("luaC_step");'},
                   ['src/base/zip.c:2: ZSTD_STATIC_LINKING_ONLY is an unstable API [internals]',
                    'src/base/zip.c:3: luaC_step is a symbol that no header declares [internals]',
                    "src/io/uring/peek.c:4: sq is a field of liburing's ring [internals]"])

    def test_import_of_a_test_file(self):
        self.check({'bench/a.py': 'import harness\nfrom wire_test import x\n    import os, tls_test'},
                   ['bench/a.py:3: imports wire_test: move the helper to test/support [test]',
                    'bench/a.py:4: imports tls_test: move the helper to test/support [test]'])

    def test_path_of_a_missing_test(self):
        base = 'test/unit/base'
        self.check({f'{base}/low_test.c': f'/* {base}/low_test.c, {base}/l*_test.c, {base}/gone_test.c */'},
                   [f'{base}/low_test.c:2: {base}/gone_test.c does not exist [test]'])

    def test_unit_test_that_make_would_not_find(self):
        name = os.path.join('test/unit', 'low_test.c')
        self.check({name: 'int x(void);'}, [f"{name}: belongs in a feature's directory [test]"])

    def test_unlisted_directory(self):
        self.check({'src/shard/new/new.c': 'int x(void);'},
                   ['src/shard/new: has no row in tools/layers.py [directory]'])

    def test_directory_with_too_many_files(self):
        self.check({f'src/resp/f{i}.c': 'int x(void);' for i in range(30)}, [])
        self.check({f'src/resp/f{i}.c': 'int x(void);' for i in range(31)},
                   ['src/resp: 31 C files: give it subdirectories [directory]'])


if __name__ == '__main__':
    unittest.main()
