#!/usr/bin/python3
"""Runs clang-tidy, flake8, mypy, shellcheck and eslint on the files that differ from the last release.

Run it from the repository's root, usually as `make lint` or `make lint FILES='a.c b.py'`. Files that were in release
0.1.0 are exempt. Choosing the files needs the git history. Without it, named files are checked, and a run without names
is an error.

A change of a header or of a linter's configuration can cause findings in unchanged files. --all finds those.

Exit status: 0 if nothing was found, 1 after findings, 2 if the check could not be made.
"""
import argparse
import os
import re
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass

import released
import verdicts

ROOT = os.path.dirname(os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
sys.path.append(os.path.join(ROOT, 'test', 'support'))
import npm  # noqa: E402
from releases import COMMITS, LAST  # noqa: E402

LANGUAGES = {'.c': 'c', '.h': 'c', '.py': 'python', '.sh': 'shell', '.js': 'javascript', '.mjs': 'javascript'}
INTERPRETERS = {rb'\bpython3?\b': 'python', rb'\b(ba|da)?sh\b': 'shell', rb'\bnode\b': 'javascript'}
LIBRARIES = os.path.join(ROOT, 'tools', 'libraries.sh')
C_FLAGS = ('-xc -std=gnu23 -Isrc -I. -Ibuild/gen -isystem /usr/include/fuse3 -D_GNU_SOURCE -DWEFT_DEBUG=1 '
           '-Wno-everything ' + subprocess.run([LIBRARIES, 'cflags'], stdout=subprocess.PIPE, text=True).stdout).split()
# The static analyzer explores each function's paths until it has used up this budget. Its default, 225,000, takes five
# times as long.
SHORT_ANALYSIS = ['--extra-arg=' + word for word in ('-Xclang', '-analyzer-config', '-Xclang', 'max-nodes=20000')]
CLANG_DIAGNOSTIC = re.compile(r'(.+?):\d+:\d+: (?:warning|error): ')


@dataclass
class Job:
    """One run of one linter."""
    linter: str
    command: list[str]


def language_of(path: str) -> str | None:
    extension = os.path.splitext(path)[1]
    if extension:
        return LANGUAGES.get(extension)
    with open(path, 'rb') as file:
        first = file.readline(200)
    if not first.startswith(b'#!'):
        return None
    return next((language for pattern, language in INTERPRETERS.items() if re.search(pattern, first)), None)


def install_eslint() -> list[str]:
    """Returns its command. Debian's eslint cannot parse current JavaScript, so it comes from npm."""
    into = os.path.join(ROOT, 'build', 'eslint')
    npm.install(os.path.join(ROOT, 'tools', 'lint', 'eslint'), into)
    return [into + '/node_modules/.bin/eslint', '--config', into + '/eslint.config.js', '--max-warnings=0']


def plan_jobs(files: dict[str, str], is_long: bool) -> list[Job]:
    """The linter runs for {path: language}."""
    def written_in(language: str) -> list[str]:
        return sorted(path for path in files if files[path] == language)

    jobs = []
    typed = [path for path in written_in('python') if not path.startswith('test/')]
    # One run for each directory: scripts in different directories may have the same module name.
    for directory in sorted({os.path.dirname(path) for path in typed}):
        paths = [path for path in typed if os.path.dirname(path) == directory]
        jobs.append(Job('mypy', [sys.executable, '-m', 'mypy', '--config-file', 'mypy.ini', *paths]))
    if python := written_in('python'):
        jobs.append(Job('flake8', [sys.executable, '-m', 'flake8', '--jobs=1', *python]))
    if shell := written_in('shell'):
        jobs.append(Job('shellcheck', ['shellcheck', '--external-sources', '--format=gcc', *shell]))
    if javascript := written_in('javascript'):
        jobs.append(Job('eslint', install_eslint() + javascript))
    # A header is checked as a file of its own, so it has to include what it uses.
    budget = [] if is_long else SHORT_ANALYSIS
    for path in written_in('c'):
        simulated = ['-DWEFT_SIM=1'] if path.startswith('sim/') else []
        jobs.append(Job('clang-tidy', ['clang-tidy-22', '--quiet', *budget, path, '--', *C_FLAGS, *simulated]))
    return jobs


def drop_findings_in(exempt: set[str], output: str) -> str:
    """clang-tidy reports a finding in a header if the path to it starts in the checked file. Compiler errors stay."""
    kept = []
    keep = True
    for line in output.splitlines(keepends=True):
        if diagnostic := CLANG_DIAGNOSTIC.match(line):
            keep = os.path.relpath(diagnostic[1]) not in exempt or '[clang-diagnostic-error' in line
        if keep:
            kept.append(line)
    return ''.join(kept)


def run_job(job: Job, exempt: set[str]) -> str:
    """Returns what the linter found, or why it failed; nothing if the files are clean."""
    try:
        done = subprocess.run(job.command, capture_output=True, text=True, errors='replace')
    except FileNotFoundError:
        return f'{job.command[0]} is not installed: run tools/deps.sh lint\n'
    if done.returncode == 0:
        return ''
    if job.linter == 'clang-tidy' and done.returncode == 1 and CLANG_DIAGNOSTIC.match(done.stdout):
        return drop_findings_in(exempt, done.stdout)
    return done.stdout + done.stderr or f'exit status {done.returncode}\n'


def run_unless_clean(job: Job, exempt: set[str]) -> str:
    """run_job(), except for a C file that was clean before and has not changed since."""
    verdict = verdicts.marker(job.command, exempt) if job.linter == 'clang-tidy' else None
    if verdict and verdict.exists():
        return ''
    findings = run_job(job, exempt)
    if verdict and not findings:
        verdicts.remember(verdict)
    return findings


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument('--release', default=COMMITS['0.1.0'], help='the commit whose files are exempt')
    parser.add_argument('--since', default=COMMITS[LAST], help='check the files that differ from this commit')
    parser.add_argument('--all', action='store_true', help='check all files that are not exempt')
    parser.add_argument('--long', action='store_true', help='--all, with the whole budget for the static analyzer')
    parser.add_argument('files', nargs='*', help='check only these')
    options = parser.parse_args()
    named = {os.path.relpath(path) for path in options.files}
    for path in named:
        if not os.path.isfile(path):
            parser.error(f'{path} is not a file')
    try:
        exempt, new = released.split_files(options.release)
        if not (named or options.all or options.long):
            new -= released.unchanged_since(options.since)
    except released.NoHistory as commit:
        if not named:
            print(f'lint: cannot tell which files are new, because commit {commit} is not in the git history. '
                  'Use a full clone (git fetch --unshallow), or name the files: make lint FILES=...', file=sys.stderr)
            return 2
        exempt, new = set(), set()
    for path in sorted(named & exempt):
        print(f'lint: {path} is exempt: it was in commit {options.release}')
    files = {path: language for path in (named or new) - exempt if (language := language_of(path))}
    jobs = plan_jobs(files, options.long)
    failed = set()
    with ThreadPoolExecutor(len(os.sched_getaffinity(0))) as pool:
        for job, findings in zip(jobs, pool.map(lambda job: run_unless_clean(job, exempt), jobs)):
            if findings:
                print(f'== {job.linter}\n{findings.rstrip()}', flush=True)
                failed.add(job.linter)
    print(f'lint: {len(files)} files checked, ' + (f'findings of {", ".join(sorted(failed))}' if failed else 'clean'))
    return 1 if failed else 0


if __name__ == '__main__':
    sys.exit(main())
