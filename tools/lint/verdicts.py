"""Remembers the C files in which clang-tidy has found nothing, since it takes seconds for each.

A verdict is an empty file in ~/.cache/weft-lint. Its name is a hash of all that the verdict depends on: the command,
clang-tidy's version and configuration, the text of the file and of all that it includes, and which of those are exempt.
"""
import contextlib
import functools
import hashlib
import os
import pathlib
import subprocess

DIRECTORY = pathlib.Path(os.environ.get('XDG_CACHE_HOME') or os.path.expanduser('~/.cache'), 'weft-lint')


@functools.cache
def _digest(path: str) -> str:
    return hashlib.sha256(pathlib.Path(path).read_bytes()).hexdigest()


def _output(*command: str) -> str:
    return subprocess.run(command, capture_output=True, text=True, check=True).stdout


@functools.cache
def _settings(program: str, directory: str) -> str:
    any_file = os.path.join(directory, 'any.c')
    return _output(program, '--version') + _output(program, '--dump-config', any_file, '--')


def marker(command: list[str], exempt: set[str]) -> pathlib.Path | None:
    """The file that exists if `clang-tidy ... FILE -- FLAGS` finds nothing. None if its inputs cannot be listed."""
    path, _, *flags = command[command.index('--') - 1:]
    try:
        rule = _output('cc', '-M', *flags, path)
        names = rule.replace('\\\n', ' ').split()[1:]
        inputs = [(name, _digest(name), os.path.relpath(name) in exempt) for name in names]
        key = repr((command, _settings(command[0], os.path.dirname(path)), inputs))
    except (OSError, subprocess.CalledProcessError):
        return None
    return DIRECTORY / hashlib.sha256(key.encode()).hexdigest()


def remember(verdict: pathlib.Path) -> None:
    with contextlib.suppress(OSError):
        DIRECTORY.mkdir(parents=True, exist_ok=True)
        verdict.touch()
