#!/usr/bin/python3
"""The rules of the house, checked. `make tidy`; exit status 1 and one line per fault.

    include    a directory includes only from its own layer and those below (tools/layers.py); outside src/io only
               headers of pure functions (PURE_HEADERS); nobody outside shard/ includes its private headers
    call       the same for the symbols that an object needs
    directory  every directory has a layer, and at most 30 C files
    symbol     no object outside src/io needs a symbol that reaches the system (`nm -u` of build/release against
               PURE_SYMBOLS): the sim can run all of it only then
    internals  no use of what a library keeps private: the fields of liburing's ring, unstable APIs, unpublished symbols
    state      no object has writable data: no globals, no function statics, no thread-locals
    line       at most 110 columns (scripts: 120); no tab, no blank at the end, a newline at the end
    function   at most 100 lines
    file       at most 1,200 lines; a source file opens with a comment that says what it is; a header has its guard
    header     every header is included by somebody
    test       nothing imports a *_test.py; each path into test/unit, test/blackbox or test/support exists; each test
               there is in a feature's directory
    marker     TODO, FIXME and XXX name an issue: "TODO(#12): ..."
    format     clang-format finds nothing to do, except in the files of .clang-format-ignore
    fresh      generated files are what their tables say
    docs       no dead link, no name of a missing page, prose within 120 columns (tools/check_docs.py)

Exceptions with their reasons are in tools/tidy_allow.txt. With --no-build the checks that need objects are left out
(and it says so).
"""
import argparse
import collections
import glob
import os
import re
import subprocess
import sys

import layers

ROOT = os.path.dirname(os.path.dirname(os.path.abspath(__file__)))
ALLOW = 'tools/tidy_allow.txt'
OBJECTS = os.environ.get('WEFT_OBJECTS', 'build/release')

GENERATED = ('command_handlers.h', 'metric_ids.h')
PURE_HEADERS = set('''
    assert.h ctype.h errno.h float.h inttypes.h limits.h math.h stdalign.h stdarg.h stdatomic.h stdbool.h stddef.h
    malloc.h stdckdint.h stdint.h stdio.h stdlib.h string.h strings.h
    emmintrin.h immintrin.h nmmintrin.h smmintrin.h tmmintrin.h arm_neon.h
    sanitizer/asan_interface.h xxhash.h zstd.h jansson.h http_parser.h llhttp.h lauxlib.h lua.h lualib.h
    openssl/sha.h pcre2.h libstemmer.h utf8proc.h
'''.split())
PURE_SYMBOLS = set('''
    malloc calloc realloc free aligned_alloc
    memchr memcmp memcpy memmem memmove mempcpy memrchr memset rawmemchr
    strcasecmp strcat strchr strchrnul strcmp strcpy strcspn strdup strlen strncasecmp strncat strncmp strncpy strndup
    strnlen strpbrk strrchr strspn strstr strtod strtol strtold strtoll strtoul strtoull strcasestr
    snprintf vsnprintf asprintf vasprintf sscanf
    qsort qsort_r bsearch abort tolower toupper strerror
    acos asin atan atan2 cbrt ceil cos exp exp2 expm1 fabs floor fmax fmin fmod frexp hypot ldexp llrint log log10 log1p
    log2 lround llround modf nearbyint pow powl rint round scalbn sin sincos sqrt tan trunc
    fmodl floorl ceill roundl fabsl frexpl ldexpl ilogb nextafter nextafterf
    __addtf3 __subtf3 __getf2 __gttf2 __letf2 __lttf2 __mempcpy_chk
    __ctype_b_loc __ctype_tolower_loc __ctype_toupper_loc __errno_location
    __stack_chk_fail __isoc99_sscanf __isoc23_sscanf __isoc23_strtol __isoc23_strtoll __isoc23_strtoul
    __isoc23_strtoull _GLOBAL_OFFSET_TABLE_ __cpu_model
    __memcpy_chk __memmove_chk __memset_chk __snprintf_chk __vsnprintf_chk __strcpy_chk __strcat_chk __vasprintf_chk
'''.split())
# Of OpenSSL only these: its other digest functions allocate, and read its configuration file.
PURE_SYMBOLS |= set('SHA1_Init SHA1_Update SHA1_Final SHA256_Init SHA256_Update SHA256_Final'.split())
PURE_PREFIXES = ('XXH', 'ZSTD_', 'json_', 'http_parser_', 'http_should_keep_alive', 'lua_', 'luaL_', 'luaopen_',
                 'llhttp_', '__atomic_', '__cpu_model', '__popcount', '__clz', '__ctz', '__mul', '__div', '__udiv',
                 '__umod', '__float', '__fix', '__ext', '__trunc', 'pcre2_', 'sb_stemmer_', 'utf8proc_')
# What a library may change in any version. Each pattern is searched in the code of src/, without its comments.
INTERNALS = {
    'a field of liburing\'s ring': r'\bring(?:\.|->)(\w+)',
    'an internal of liburing': r'\b(io_uring_smp_\w+|IO_URING_(?:READ|WRITE)_ONCE|_+io_uring_\w+|io_uring_[sc]q)\b',
    'an unstable API': r'\b(\w+_STATIC_LINKING_ONLY|ZSTD_c_experimental\w+|ossl_\w+)\b',
    'a symbol that no header declares': r'\b__asm__\("(\w+)"\)',
}
TEST_IMPORT = re.compile(r'\s*(?:from|import) (?:\w+(?:\.|, ))*(\w+_test)\b(?!\.py)')
TEST_PATH = re.compile(r'\btest/(?:unit|blackbox|support)/[\w/*]+\.(?:c|h|py)\b')
TEXT_SUFFIXES = ('.c', '.h', '.def', '.py', '.sh', '.mk', '.md', '.pml', '.script')
LINE_MAX = 110        # of C
SCRIPT_LINE_MAX = 120 # of Python and shell
FUNCTION_MAX = 100
FILE_MAX = 1200


class Report:
    """Collects faults; what the allow list excuses is counted there instead."""

    def __init__(self):
        self.faults = []
        self.had_objects = False
        self.excuses = collections.OrderedDict()
        with open(os.path.join(ROOT, ALLOW), encoding='utf-8') as f:
            for number, line in enumerate(f, 1):
                line = line.strip()
                if not line or line.startswith('#'):
                    continue
                parts = [p.strip() for p in line.split('|')]
                if len(parts) != 3 or not all(parts):
                    self.faults.append('%s:%d: not "rule | where | reason"' % (ALLOW, number))
                    continue
                place, _, words = parts[1].partition(':')
                self.excuses[(parts[0], place.strip(), number)] = [set(words.split()), False]

    def excused(self, rule, where, word):
        for (its_rule, place, _), entry in self.excuses.items():
            if its_rule == rule and place == where and (not entry[0] or word in entry[0]):
                entry[1] = True
                return True
        return False

    def fault(self, rule, path, line, text, word=''):
        where = re.sub(r'^src/', '', os.path.splitext(path)[0])
        if not self.excused(rule, where, word):
            self.faults.append('%s%s: %s [%s]' % (path, ':%d' % line if line else '', text, rule))

    def finish(self):
        for (rule, place, number), (_, used) in self.excuses.items():
            if not used and (rule not in ('call', 'symbol', 'state') or self.had_objects):
                self.faults.append('%s:%d: excuses nothing (%s, %s)' % (ALLOW, number, rule, place))


def run(*command):
    return subprocess.run(command, cwd=ROOT, stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
                          universal_newlines=True)


def files(*patterns):
    found = []
    for pattern in patterns:
        found += glob.glob(os.path.join(ROOT, pattern), recursive=True)
    return sorted(os.path.relpath(f, ROOT) for f in found)


def age(path):
    return os.path.getmtime(os.path.join(ROOT, path))


def lines_of(path):
    with open(os.path.join(ROOT, path), encoding='utf-8') as f:
        return f.read().split('\n')


# ---- what can be seen in the text ----

def check_includes(report, path, lines, used):
    own = layers.directory_of(path)
    for number, line in enumerate(lines, 1):
        m = re.match(r'\s*#\s*include\s+([<"])([^>"]+)', line)
        if not m:
            continue
        kind, name = m.groups()
        if kind == '<':
            if not path.startswith('src/io/') and name not in PURE_HEADERS:
                report.fault('include', path, number, '<%s> belongs in src/io' % name, name)
            continue
        if name in GENERATED:
            continue
        used.add(name)
        layer = layers.directory_of(name)
        if layer not in layers.RANK:
            report.fault('include', path, number, '"%s": write it from src/, as "layer/name.h"' % name, name)
        elif own in layers.RANK and not layers.may_use(own, layer):
            report.fault('include', path, number, '%s may not know %s' % (own, name), name)


def check_lines(report, path, lines):
    for number, line in enumerate(lines, 1):
        if len(line) > (LINE_MAX if path.endswith(('.c', '.h')) else SCRIPT_LINE_MAX):
            report.fault('line', path, number, '%d columns' % len(line))
        if '\t' in line and not path.endswith('Makefile'):
            report.fault('line', path, number, 'a tab')
        if line != line.rstrip():
            report.fault('line', path, number, 'blank at the end')
        m = re.search(r'\b(TODO|FIXME|XXX)\b(?!\(#\d+\))', line)
        if m and path != 'tools/tidy.py':
            report.fault('marker', path, number, '%s without a home: write %s(#issue)' % (m.group(1), m.group(1)))
    if lines[-1] != '':
        report.fault('line', path, len(lines), 'no newline at the end')


def check_internals(report, path, lines):
    code = re.sub(r'/\*.*?\*/', lambda comment: '\n' * comment[0].count('\n'), '\n'.join(lines), flags=re.S)
    for what, pattern in INTERNALS.items():
        if 'liburing' in what and not path.startswith('src/io/uring/'):
            continue
        for m in re.finditer(pattern, code):
            report.fault('internals', path, code.count('\n', 0, m.start()) + 1, '%s is %s' % (m[1], what), m[1])


def check_functions(report, path, lines):
    """A function begins with a '{' alone in column 0 and ends with a '}' there."""
    begin = name = None
    for number, line in enumerate(lines, 1):
        if line == '{':
            begin = number
            head = ' '.join(lines[max(0, number - 4):number - 1])
            found = re.findall(r'(\w+)\s*\(', head)
            name = found[0] if found else '?'
        elif line.startswith('}') and begin:
            length = number - begin + 1
            if length > FUNCTION_MAX:
                report.fault('function', path, begin, '%s() has %d lines' % (name, length), name)
            begin = None


def check_shape(report, path, lines):
    if len(lines) > FILE_MAX:
        report.fault('file', path, 0, '%d lines' % len(lines))
    if not lines[0].startswith('/*'):
        report.fault('file', path, 1, 'does not open with a comment that says what it is')
    if path.endswith('.h'):
        guard = 'WEFT_' + re.sub(r'\W', '_', os.path.relpath(path, 'src')).upper()
        if '#ifndef ' + guard not in lines or '#define ' + guard not in lines:
            report.fault('file', path, 0, 'has no include guard %s' % guard)


def check_directories(report, sources):
    for directory in sorted({layers.directory_of(path) for path in sources}):
        count = sum(path.endswith('.c') and layers.directory_of(path) == directory for path in sources)
        if directory not in layers.RANK:
            report.fault('directory', 'src/' + directory, 0, 'has no row in tools/layers.py')
        if count > layers.C_FILES_MAX:
            report.fault('directory', 'src/' + directory, 0, '%d C files: give it subdirectories' % count)


def check_private_headers(report):
    for path in files(*(top + '/**/*.[ch]' for top in ('src', 'sim', 'test', 'bench'))):
        for name in re.findall(r'^\s*#\s*include\s+"([^"]+)"', '\n'.join(lines_of(path)), re.M):
            if not layers.may_include(path, name):
                report.fault('include', path, 0, '%s is private to its directory' % name, name)
            elif name in layers.PRIVATE and path.endswith('.h') and path[len('src/'):] not in layers.PRIVATE:
                report.fault('include', path, 0, 'a public header includes the private %s' % name, name)


def check_tests(report: Report) -> None:
    grouped = files('test/unit/*/*_test.c', 'test/blackbox/*/*_test.py')
    for path in files('test/unit/**/*_test.c', 'test/blackbox/**/*_test.py'):
        if path not in grouped:
            report.fault('test', path, 0, "belongs in a feature's directory")
    for path in files('*.md', *(top + '/**/*.*' for top in ('src', 'sim', 'test', 'bench', 'tools', 'mk', 'docs'))):
        if not path.endswith(TEXT_SUFFIXES) or 'node_modules' in path or path == 'tools/tidy.py':
            continue
        for number, line in enumerate(lines_of(path), 1):
            if 'test' not in line:
                continue
            if path.endswith('.py') and (imported := TEST_IMPORT.match(line)):
                report.fault('test', path, number, 'imports %s: move the helper to test/support' % imported[1])
            for name in TEST_PATH.findall(line):
                if not files(name):
                    report.fault('test', path, number, '%s does not exist' % name, name)


def check_text(report):
    check_private_headers(report)
    check_tests(report)
    used = set()
    sources = files('src/**/*.[ch]')
    check_directories(report, sources)
    for path in sources + files('sim/io/*.[ch]', 'test/unit/*/*.[ch]', 'test/fuzz/*.[ch]', 'bench/*.[ch]',
                                'tools/**/*.[ch]'):
        lines = lines_of(path)
        check_lines(report, path, lines)
        check_functions(report, path, lines)
        if path in sources:
            check_includes(report, path, lines, used)
            check_shape(report, path, lines)
            check_internals(report, path, lines)
        else:
            used |= set(re.findall(r'#include "([^"]+)"', '\n'.join(lines)))
    for path in files('tools/*.py', 'tools/*/*.py', 'tools/*.sh', 'test/*.py', 'test/*/*.py', 'test/blackbox/*/*.py',
                      'bench/*.py', 'bench/*.sh', 'bench/*/*.py', 'bench/*/*.sh'):
        check_lines(report, path, lines_of(path))
    for path in sources:
        if path.endswith('.h') and os.path.relpath(path, 'src') not in used:
            report.fault('header', path, 0, 'nobody includes it')


# ---- what can be seen in the objects ----

def check_calls(report, source, definers):
    """A prototype in a lower header would let a file call upwards without including anything from there."""
    own = layers.directory_of(source)
    for symbol, definer in sorted(definers.items()):
        if symbol in layers.REGISTRIES:
            continue
        used = layers.directory_of(definer)
        if own in layers.RANK and used in layers.RANK and not layers.may_use(own, used):
            report.fault('call', source, 0, '%s may not use %s of %s' % (own, symbol, used), symbol)


def symbols_of(objects: list[str], *options: str) -> dict[str, list[str]]:
    """nm's lines for each object. One run takes far less time than one for each."""
    lines: dict[str, list[str]] = {o: [] for o in objects}
    for line in run('nm', '--print-file-name', '--quiet', *options, *objects).stdout.splitlines():
        name, _, rest = line.partition(':')
        if name in lines:
            lines[name].append(rest)
    return lines


def check_objects(report):
    objects = files(OBJECTS + '/src/**/*.o', OBJECTS + '/build/gen/*.o')
    sources = files('src/**/*.c')
    missing = [s for s in sources
               if os.path.join(OBJECTS, s[:-1] + 'o') not in objects or
               age(os.path.join(OBJECTS, s[:-1] + 'o')) < age(s)]
    if missing:
        report.faults.append('%s is not up to date (%s, ...): run make first, or tidy.py --no-build' % (
            OBJECTS, missing[0]))
        return
    report.had_objects = True
    objects = [o for o in objects if '/build/gen/' in o or o[len(OBJECTS) + 1:-1] + 'c' in sources]
    ours = {}  # symbol -> the source file that defines it
    for o, lines in symbols_of(objects, '--defined-only', '-g').items():
        for line in lines:
            ours[line.split()[-1]] = o[len(OBJECTS) + 1:-1] + 'c'
    undefined, defined = symbols_of(objects, '-u'), symbols_of(objects, '-f', 'sysv', '--defined-only')
    for o in objects:
        source = o[len(OBJECTS) + 1:-1] + 'c'
        needed = ' '.join(undefined[o]).split()
        check_calls(report, source, {symbol: ours[symbol] for symbol in needed if symbol in ours})
        if not source.startswith('src/io/'):
            for symbol in needed:
                symbol = re.sub(r'^__(\w+)_chk$', r'\1', symbol)    # of _FORTIFY_SOURCE
                if symbol in ('U', 'w', 'v') or symbol in ours or symbol in PURE_SYMBOLS or \
                        symbol.startswith(PURE_PREFIXES):
                    continue
                report.fault('symbol', source, 0, 'needs %s' % symbol, symbol)
        for line in defined[o]:
            fields = [f.strip() for f in line.split('|')]
            if len(fields) == 7 and re.match(r'(\.data|\.bss|\.tdata|\.tbss|\*COM\*)', fields[6]) and \
                    not fields[6].startswith('.data.rel.ro'):
                report.fault('state', source, 0, '%s is writable' % fields[0], fields[0])


# ---- what other programs say ----

def check_format(report):
    sources = files('src/**/*.[ch]', 'sim/io/*.[ch]', 'bench/*.[ch]', 'test/unit/*/*.[ch]', 'test/fuzz/*.[ch]',
                    'tools/**/*.[ch]')
    try:
        out = run('clang-format-22', '--dry-run', *sources).stdout
    except FileNotFoundError:
        report.faults.append('clang-format-22 is not there: apt-get install clang-format-22 [format]')
        return
    for path, count in collections.Counter(re.findall(r'^(\S+?):\d+:\d+: warning', out, re.M)).items():
        report.faults.append('%s: %d places; run make format [format]' % (path, count))


def check_fresh(report):
    for tool in ('tools/gen_commands.py', 'tools/gen_config.py', 'tools/gen_metrics.py', 'tools/gen_thresholds.py',
                 'tools/version.py'):
        out = run(sys.executable, tool, '--check')
        if out.returncode:
            report.faults += [line + ' [fresh]' for line in out.stdout.strip().split('\n')]


def check_docs(report):
    out = run(sys.executable, 'tools/check_docs.py')
    if out.returncode:
        report.faults += out.stdout.strip().split('\n')


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument('--no-build', action='store_true', help='leave out what needs objects')
    options = parser.parse_args()
    report = Report()
    check_text(report)
    if options.no_build:
        print('tidy: symbols and writable data not checked')
    else:
        check_objects(report)
    check_format(report)
    check_fresh(report)
    check_docs(report)
    report.finish()
    for fault in report.faults:
        print(fault)
    print('tidy: %s' % ('%d faults' % len(report.faults) if report.faults else 'all well'))
    return 1 if report.faults else 0


if __name__ == '__main__':
    sys.exit(main())
