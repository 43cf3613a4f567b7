#!/usr/bin/python3
"""Checks the manual. Prints one line per fault, and exits with status 1 if there is any. Run by `make tidy`.

    tools/check_docs.py [ROOT]      this source tree, or an installed manual such as /usr/share/doc/weft

    link       every link or image in a Markdown page leads to a file inside ROOT, and to a heading that exists;
               links with a scheme (https:) are not followed
    mention    every page that another text file names exists, as does every docs/ page that a page names in its text
    width      prose has at most 120 columns; tables, code blocks and lines that cannot be broken are exempt
    topology   below its title, every page in a section of docs/ begins with "Topologies: all." or with a list, such
               as "Topologies: `single`, `consistent`."

In a git work tree the tracked files are checked, and the new ones that are not ignored. Elsewhere all files are.
Test: test/check_docs_test.py.
"""
import argparse
import collections
import functools
import os
import re
import subprocess
import sys
import urllib.parse
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple, Optional

WIDTH = 120
NOT_SOURCE = {'.git', 'build', 'node_modules', '__pycache__'}
PLANTED_FAULTS = 'test/check_docs_test.py'
INSTALLED_ROOT = '/usr/share/doc/weft/'  # as the man pages name it

TOPOLOGY = '`(?:single|consistent|active-active|partitioned)`'
OPENING = re.compile(rf'(?:<!--.*-->\n+)?# .+\n\nTopologies: (?:all|{TOPOLOGY}(?:, {TOPOLOGY})*)\.\s')
FENCE = re.compile(r'\s*(`{3,}(?!.*`)|~{3,})')
LIST_ITEM = re.compile(r' *(?:[-*+]|\d+[.)]) +')
HEADING = re.compile(r' {0,3}#{1,6} +(.*?)(?: +#+)? *$')
NOT_RENDERED = re.compile(r'(?<!`)(`+)(?!`)(?:(?!\n\n).)+?(?<!`)\1(?!`)|<!--.*?-->', re.S)  # code spans, comments
LINKS = (re.compile(r'\]\(\s*<?([^\s)>]*)'),  # [text](target)
         re.compile(r'^ {0,3}\[(?!\^)[^\]\n]+\]: +<?([^\s>]+)', re.M),  # [label]: target
         re.compile(r'<\w+\s[^>]*?\b(?:href|src)="([^"]*)"'))
# Not within a URL or a format string, and not the start of a pattern such as docs/man/*.in.
PAGE_MENTION = re.compile(r'(?<![\w/.%$-])((?:[\w.-]+/)*\w[\w-]*\.md)\b(?:#([\w-]+))?')
DOCS_MENTION = re.compile(r'(?<![\w/.%$-])(docs(?:/[\w-]+)+(?:\.svg|\.png)?)(?![\w/*%-]|\.\w)()')


class Fault(NamedTuple):
    path: str
    line: int
    text: str
    rule: str

    def __str__(self) -> str:
        return f'{self.path}:{self.line}: {self.text} [{self.rule}]'


def list_files(root: Path) -> list[str]:
    if (root / '.git').exists():
        listed = subprocess.check_output(['git', 'ls-files', '-z', '--cached', '--others', '--exclude-standard'],
                                         cwd=root, text=True).split('\0')
    else:
        listed = []
        for directory, subdirectories, names in os.walk(root):
            subdirectories[:] = set(subdirectories) - NOT_SOURCE
            listed += [os.path.relpath(os.path.join(directory, name), root) for name in names]
    return sorted({path for path in listed if (root / path).is_file()})


def without_code_blocks(text: str) -> list[str]:
    """The lines of a page, with those of fenced and indented code blocks made empty."""
    lines: list[str] = []
    fence = ''
    list_indents: list[int] = []  # where the text of each open list item begins
    for line in text.split('\n'):
        indent = len(line) - len(line.lstrip(' '))
        if fence:
            if re.fullmatch(f'{fence}+', line.strip()):
                fence = ''
            line = ''
        elif line.strip():
            starts_block = not lines or not lines[-1].strip() or bool(HEADING.match(lines[-1]))
            item = LIST_ITEM.match(line)
            if starts_block or item:
                list_indents = [column for column in list_indents if column <= indent]
            if starts_block and indent >= max(list_indents, default=0) + 4:
                line = ''
            elif opening := FENCE.match(line):
                fence, line = opening[1], ''
            elif item:
                list_indents.append(item.end())
        lines.append(line)
    return lines


def anchors_of(lines: list[str]) -> set[str]:
    """The anchors that GitHub gives to the headings, and those written as HTML."""
    anchors = set(re.findall(r'<\w+\s[^>]*?\b(?:id|name)="([^"]*)"', '\n'.join(lines)))
    seen: collections.Counter[str] = collections.Counter()
    for heading in filter(None, map(HEADING.match, lines)):
        title = re.sub(r'\]\([^)]*\)', '', heading[1])
        slug = re.sub(r'[^\w -]', '', title.lower()).replace(' ', '-')
        anchors.add(f'{slug}-{seen[slug]}' if seen[slug] else slug)
        seen[slug] += 1
    return anchors


def line_of(match: re.Match[str]) -> int:
    return match.string.count('\n', 0, match.start(1)) + 1


class Tree:
    """The files under a root. All paths are relative to it."""

    def __init__(self, root: Path) -> None:
        self.root = root
        self.files = list_files(root)
        self.paths = {*self.files, *(str(parent) for path in self.files for parent in Path(path).parents)}

    def read(self, path: str) -> str:
        """The text of a file; nothing for a binary one."""
        data = (self.root / path).read_bytes()
        return '' if b'\0' in data else data.decode(errors='replace')

    @functools.cache
    def anchors(self, page: str) -> set[str]:
        return anchors_of(without_code_blocks(self.read(page)))

    def why_dead(self, path: str, anchor: Optional[str]) -> Optional[str]:
        if path not in self.paths:
            return f'{path} does not exist'
        if anchor and path.endswith('.md') and anchor not in self.anchors(path):
            return f'{path} has no heading #{anchor}'
        return None


def check_links(tree: Tree, page: str, lines: list[str]) -> Iterator[Fault]:
    text = NOT_RENDERED.sub(lambda match: re.sub(r'.', ' ', match[0]), '\n'.join(lines))
    for match in (match for pattern in LINKS for match in pattern.finditer(text)):
        if re.match(r'[a-z][a-z0-9+.-]*:|//', match[1], re.I):
            continue
        target, _, anchor = urllib.parse.unquote(match[1]).partition('#')
        path = os.path.normpath(os.path.join(os.path.dirname(page), target)) if target else page
        if why := tree.why_dead(path, anchor):
            yield Fault(page, line_of(match), why, 'link')


def check_mentions(tree: Tree, path: str, text: str) -> Iterator[Fault]:
    """A name may be relative to the root, to the file that has it, or to a directory of generated pages."""
    text = text.replace(INSTALLED_ROOT, ' ')
    if path.endswith('.md'):
        text = LINKS[0].sub(lambda match: '\n' * match[0].count('\n'), text)
        matches = [match for match in PAGE_MENTION.finditer(text) if match[1].startswith('docs/')]
    else:
        matches = [*PAGE_MENTION.finditer(text), *DOCS_MENTION.finditer(text)]
    bases = '', os.path.dirname(path), 'docs', 'docs/reference', 'docs/operate'
    for match in matches:
        places = [os.path.normpath(os.path.join(base, match[1])) for base in bases]
        place = next((place for place in places if place in tree.paths), match[1])
        if why := tree.why_dead(place, match[2]):
            yield Fault(path, line_of(match), why, 'mention')


def check_width(page: str, lines: list[str]) -> Iterator[Fault]:
    for number, line in enumerate(lines, 1):
        item = LIST_ITEM.match(line)
        words = line[item.end() if item else 0:].split()
        if len(line) > WIDTH and len(words) > 1 and not words[0].startswith('|'):
            yield Fault(page, number, f'{len(line)} columns', 'width')


def check_topologies(page: str, text: str) -> Iterator[Fault]:
    if re.match(r'docs/.+/', page) and not OPENING.match(text):
        yield Fault(page, 1, 'the first line below the title must name the topologies', 'topology')


def check(root: Path) -> list[Fault]:
    tree = Tree(root)
    faults: list[Fault] = []
    if not any(path.endswith('.md') for path in tree.files):
        faults.append(Fault(str(root), 0, 'there is no Markdown page', 'link'))
    for path in tree.files:
        text = tree.read(path)
        if path != PLANTED_FAULTS:
            faults += check_mentions(tree, path, text)
        if path.endswith('.md'):
            lines = without_code_blocks(text)
            faults += [*check_links(tree, path, lines), *check_width(path, lines), *check_topologies(path, text)]
    return sorted(faults)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument('root', metavar='ROOT', nargs='?', type=Path, default=Path(__file__).resolve().parent.parent)
    faults = check(parser.parse_args().root)
    for fault in faults:
        print(fault)
    return 1 if faults else 0


if __name__ == '__main__':
    sys.exit(main())
