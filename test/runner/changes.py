"""Finds the changed files, and the suites and unit tests that belong to them.

In this order, until one of them gives a test, a file belongs to:

1. the suites that run it or list it in `covers`, and the tests that its "Tests:" comment names, or that of its header;
2. if it is a helper of tests, the tests that import or include it;
3. if it is in src/, the tests that the other files of its directory name, or else those of the directory above.
"""
import fnmatch
import functools
import glob
import os
import re
import subprocess

from . import jobs, suites

# From the label to the end of the comment or paragraph.
TESTS_COMMENT = re.compile(r'\bTests?:(.*?)(?:\*/|"""|\n[ *#]*\n|\n(?=\w)|\Z)', re.S)
TEST_FILE = re.compile(r'\b(?:test/[\w/*.-]*[\w*]|[\w*]+_test\.(?:c|py)\b)')


class GitFailed(Exception):
    pass


def _git(root, *words):
    try:
        done = subprocess.run(['git', *words], cwd=root, capture_output=True, text=True)
    except FileNotFoundError as error:
        raise GitFailed('git is not installed') from error
    if done.returncode:
        raise GitFailed(done.stderr.strip().split('\n')[0])
    return done.stdout


def head():
    return _git(jobs.ROOT, 'rev-parse', 'HEAD').strip()


def changed_files(base=None, root=jobs.ROOT):
    """What differs from the commit `base`, committed or not. By default that is the upstream branch, or else HEAD."""
    if not base:
        try:
            base = _git(root, 'rev-parse', '@{upstream}').strip()
        except GitFailed:
            base = 'HEAD'
    since = _git(root, 'merge-base', base, 'HEAD').strip()
    names = _git(root, 'diff', '-z', '--name-only', '--no-renames', since)
    names += _git(root, 'ls-files', '-z', '--others', '--exclude-standard')
    return sorted(set(names.split('\0')) - {''})


@functools.cache
def _text(path):
    try:
        with open(os.path.join(jobs.ROOT, path), encoding='utf-8', errors='replace') as file:
            return file.read()
    except OSError:
        return ''   # deleted, or a header that the file does not have


@functools.cache
def _programs():
    """{name of a suite or unit test: its source file}"""
    return {**{suite.name: suite.program for suite in suites.ALL}, **jobs.unit_sources()}


@functools.cache
def running(pattern):
    """The tests whose program matches a path, a glob, a directory or a bare file name, or that cover it."""
    patterns = [pattern, pattern + '/*'] if '/' in pattern else ['*/' + pattern]
    matches = re.compile('|'.join(map(fnmatch.translate, patterns))).match
    names = {name for name, path in _programs().items() if matches(path)}
    return frozenset(names | {suite.name for suite in suites.ALL if pattern.startswith(suite.covers)})


@functools.cache
def _named_in(path):
    comment = TESTS_COMMENT.search(_text(path)[:8000])
    return frozenset(name for word in TEST_FILE.findall(comment[1] if comment else '') for name in running(word))


@functools.cache
def _named_below(pattern):
    return frozenset().union(*map(_named_in, glob.glob(pattern, root_dir=jobs.ROOT, recursive=True)))


def _using(helper):
    """The tests that import or include it, directly or through other helpers."""
    sources = glob.glob('test/**/*.h' if helper.endswith('.h') else 'test/**/*.py', root_dir=jobs.ROOT, recursive=True)
    sources += jobs.unit_sources().values()
    found, todo = {helper}, [helper]
    while todo:
        stem, extension = os.path.splitext(os.path.basename(todo.pop()))
        use = re.compile((r'^#include "(.*/)?%s\.h"' if extension == '.h' else r'^ *(from|import) %s\b')
                         % re.escape(stem), re.M)
        users = [path for path in sources if path not in found and use.search(_text(path))]
        found.update(users)
        todo += users
    return {name for name, path in _programs().items() if path in found}


def tests_of(path):
    """The names of the suites and unit tests that belong to a file. Its path starts at the repository's root."""
    stem, extension = os.path.splitext(path)
    names = running(path)
    for source in (stem + '.c', stem + '.h') if extension in ('.c', '.h') else (path,):
        if not path.startswith('test/') and extension != '.md':
            names |= _named_in(source)
    if not names and path.startswith('test/') and extension in ('.py', '.h'):
        names = _using(path)
    directory = os.path.dirname(path)
    while not names and directory.startswith('src/'):
        names = _named_below(directory + '/*.[ch]') or _named_below(directory + '/**/*.[ch]')
        directory = os.path.dirname(directory)
    return set(names)
