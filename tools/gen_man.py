#!/usr/bin/python3
"""Prints a manual page: docs/man/NAME.in with what must not be written twice.

    tools/gen_man.py docs/man/weft-bench.1.in build/weft-bench > build/man/weft-bench.1

    @VERSION@      weft's
    @DIRECTIVES@   all of src/config/directives.json
    @OPTIONS@      what the program's --help says of them
    @PAGE path@    a Markdown page of the manual, from its first paragraph on

Test: test/install_test.py.
"""
import os
import re
import subprocess
import sys
from collections.abc import Iterator

import gen_config
from version import version


def roff(text):
    text = text.replace('\\', r'\e').replace('-', r'\-').replace('…', '...').replace('"', r'\(dq')
    text = ''.join(c if c.isascii() else r'\[u%04X]' % ord(c) for c in text.replace('`', ''))
    return r'\&' + text if text.startswith(('.', "'")) else text


def directives():
    group = None
    for row in gen_config.load():
        if row['group'] != group:
            group = row['group']
            yield '.SS ' + roff(gen_config.GROUPS[group])
        yield '.TP\n' + r'\fB%s\fR \fI%s\fR' % (roff(row['name']), roff(gen_config.human(row)))
        yield roff(re.sub(r'\*\*|\[(\w+)\]\(.*?\)', r'\1', gen_config.meaning(row)))  # without Markdown
        if row['kind'] != 'file':
            yield r'Default: \fB%s\fR.' % roff(row['default'] or '""')
        if row.get('change') in ('immutable', 'fixed'):
            yield 'Can be set only at start-up.'


def options(program):
    """A heading is a line before the first option below it. A line may have two options, side by side."""
    text = subprocess.run([program, '--help'], stdout=subprocess.PIPE, text=True, check=True,
                          env=dict(os.environ, COLUMNS='200')).stdout
    heading, is_open = None, False
    for line in text.splitlines():
        if line.startswith('  -'):
            if heading and heading != 'options':
                yield '.SS ' + roff(heading[0].upper() + heading[1:])
            heading, is_open = None, True
            for option in re.split(r' {2,}(?=--)', line.strip()):
                tag, *body = re.split(r' {2,}| (?=\[)', option, maxsplit=1)
                yield '.TP\n' + r'\fB%s\fR' % roff(tag)
                yield from (roff(' '.join(words.split())) for words in body)
        elif not line.startswith(' '):
            heading, is_open = line.rstrip(':'), False
        elif is_open:
            yield roff(' '.join(line.split()))


def prose(text: str) -> str:
    """Markdown's code and emphasis become bold, and links plain text."""
    text = re.sub(r'\[(.*?)\]\(.*?\)', r'\1', ' '.join(text.split()))
    parts = re.split(r'(\*\*.*?\*\*|`.*?`)', text)
    return ''.join(r'\fB%s\fR' % roff(part.strip('*')) if i % 2 else roff(part) for i, part in enumerate(parts))


def markdown(path: str) -> Iterator[str]:
    """Converts headings, paragraphs, flat lists and indented code."""
    with open(path, encoding='utf-8') as f:
        _title, _topologies, *blocks = f.read().rstrip().split('\n\n')
    for block in blocks:
        if block.startswith(('|', '```')):
            sys.exit(f'{path}: tables and fenced code cannot go into a man page')
        if block.startswith('## '):
            yield '.SH ' + roff(block[3:].upper())
        elif block.startswith('### '):
            yield '.SS ' + roff(block[4:])
        elif block.startswith('    '):
            yield '.IP\n.EX\n%s\n.EE' % '\n'.join(roff(line[4:]) for line in block.split('\n'))
        elif items := re.findall(r'^(-|\d+\.) (.*(?:\n .*)*)', block, re.M):
            yield from ('.IP %s 3\n%s' % (mark.replace('-', r'\(bu'), prose(text)) for mark, text in items)
        else:
            yield '.PP\n' + prose(block)


def main():
    with open(sys.argv[1], encoding='utf-8') as f:
        page = f.read().replace('@VERSION@', version())
    page = re.sub(r'@PAGE (\S+)@', lambda match: '\n'.join(markdown(match[1])), page)
    if '@DIRECTIVES@' in page:
        page = page.replace('@DIRECTIVES@', '\n'.join(directives()))
    if '@OPTIONS@' in page:
        page = page.replace('@OPTIONS@', '\n'.join(options(sys.argv[2])))
    sys.stdout.write(page)


if __name__ == '__main__':
    main()
