"""Tells the files of release 0.1.0, which the linters leave alone, from the files that were added since.

A released file stays exempt when it moves. Moves are followed commit by commit and then into the working tree, so a
file that changed a lot over time is still recognised when it finally moves. Two files count as the same when at
least half of their lines agree. Includes, imports and header guards are not counted, because a move rewrites them.
A copy of a released file, or a part that was split off one, is a new file.
"""
import io
import os
import pathlib
import re
import subprocess
from collections.abc import Iterator

SIMILARITY_MIN = 0.5
REWRITTEN_BY_A_MOVE = re.compile(rb'#\s*(include\b|endif\b|(ifndef|define)\s+\w+_H$)|(from\s+\S+\s+)?import\s')

Lines = frozenset[bytes]


class NoHistory(Exception):
    """The commit that it names is not available: this is a shallow clone, or no git repository at all."""


def git(*args: str, given: bytes = b'') -> bytes:
    return subprocess.run(['git', *args], input=given, capture_output=True, check=True).stdout


def git_names(*args: str) -> list[str]:
    return [os.fsdecode(name) for name in git(*args).split(b'\0') if name]


def require(commit: str) -> None:
    try:
        git('merge-base', '--is-ancestor', commit, 'HEAD')
    except (subprocess.CalledProcessError, FileNotFoundError) as error:
        raise NoHistory(commit) from error


def contents(commit: str | None, paths: set[str]) -> dict[str, bytes]:
    """These files in a commit or (None) in the working tree."""
    if not commit:
        return {path: pathlib.Path(path).read_bytes() for path in paths}
    batch = io.BytesIO(git('cat-file', '--batch', given=os.fsencode(''.join(f'{commit}:{path}\n' for path in paths))))
    # Each answer is a line that ends in the size, then the content and a newline.
    return {path: batch.read(int(batch.readline().split()[-1]) + 1)[:-1] for path in paths}


def significant_lines(content: bytes) -> Lines:
    """The lines that identify a file."""
    lines = (line.strip() for line in content.splitlines())
    return frozenset(line for line in lines if len(line) > 3 and not REWRITTEN_BY_A_MOVE.match(line))


def find_moves(old: set[str], old_commit: str, new: set[str], new_commit: str | None) -> dict[str, str]:
    """Pairs paths that disappeared with paths that appeared, best matches first. Returns {new path: old path}."""
    if not old or not new:
        return {}
    before = {path: significant_lines(content) for path, content in contents(old_commit, old).items()}
    after = {path: significant_lines(content) for path, content in contents(new_commit, new).items()}
    names = {path: os.path.basename(path) for path in old | new}
    candidates = []
    for source, source_lines in before.items():
        for target, target_lines in after.items():
            same_name = names[source] == names[target]
            size = max(len(source_lines), len(target_lines))
            similarity = len(source_lines & target_lines) / size if size else float(same_name)
            if similarity >= SIMILARITY_MIN:
                candidates.append((similarity, same_name, source, target))
    moves: dict[str, str] = {}
    moved = set()
    for _, _, source, target in sorted(candidates, reverse=True):
        if source not in moved and target not in moves:
            moves[target] = source
            moved.add(source)
    return moves


def tree(commit: str) -> set[str]:
    return set(git_names('ls-tree', '-r', '-z', '--name-only', commit))


def steps_that_remove_files(release: str, present: set[str]) -> Iterator[tuple[str, set[str], str | None, set[str]]]:
    """Yields (commit before, removed paths, commit after, added paths), oldest first. The working tree is last."""
    log = git('log', '--reverse', '--first-parent', '--no-renames', '--diff-filter=D', '--no-patch', '--format=%H',
              f'{release}..HEAD')
    for commit in log.decode().split():
        before, after = tree(commit + '^'), tree(commit)
        yield commit + '^', before - after, commit, after - before
    head = tree('HEAD')
    yield 'HEAD', head - present, None, present - head


def split_files(release: str) -> tuple[set[str], set[str]]:
    """Returns (released, new): the files below the current directory, tracked or not, that git does not ignore."""
    require(release)
    listed = git_names('ls-files', '-z', '--cached', '--others', '--exclude-standard')
    present = {path for path in listed if os.path.isfile(path)}
    original = tree(release)
    origin = {path: path for path in original}  # current path -> path in the release
    for before, removed, after, added in steps_that_remove_files(release, present):
        for target, source in find_moves(removed & origin.keys(), before, added, after).items():
            origin[target] = origin[source]
        for path in removed:
            origin.pop(path, None)
    # A file can also be removed by one commit and brought back, at any path, by another.
    origin.update(find_moves(original - set(origin.values()), release, present - origin.keys(), None))
    return present & origin.keys(), present - origin.keys()


def unchanged_since(commit: str) -> set[str]:
    """The files of that commit that the working tree still has, at the same path and with the same content."""
    require(commit)
    return tree(commit) - set(git_names('diff', '-z', '--name-only', '--no-renames', commit, '--'))
