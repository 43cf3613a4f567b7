"""The code blocks of the manual, for tests that run them, and the rule that says which blocks must be run.

A test takes a block with block(page, first_words) when its module is imported, so that quickstart_test.py can tell
which blocks no test takes without running the long tests.
"""
import collections
import glob
import os
import re
import textwrap

ROOT = os.path.dirname(os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
# The first block of every page in docs/ is a quick start, except on these pages, which hold no recipe for users.
WITHOUT_QUICK_START = 'docs/internals/', 'docs/operate/runbook.md'
# So is every block in README.md, every block under one of these headings, and every block above a page's first section.
HEADINGS = {'Quick start', 'Set it up', 'From source', 'Debian package', 'Container image', 'Moving in',
            'By language', 'Sessions', 'Locks', 'Queues', 'Users and ACLs', 'TLS for clients'}
PART = re.compile(r'^(?P<level>#+) (?P<heading>.*)\n'
                  r'|^```(?P<language>\w*)\n(?P<fenced>(?s:.*?))^```\n'
                  r'|(?<=\n\n)(?P<indented>(?: {4,}.*\n)+)', re.M)
COMMAND = re.compile(r"^(?:.*<<'(\w+)'\n(?s:.*?)^\1$|for .*; do\n(?s:.*?)^done$|(?:.*\\\n)*.+)", re.M)

taken = set()


class Block(collections.namedtuple('Block', 'page line heading language text')):
    """`heading` is None above the first section. `language` is None for an indented block."""

    @property
    def commands(self):
        """Its lines, except that a continued line, a here-document or a loop is one command."""
        return [x[0] for x in COMMAND.finditer(self.text)]


def read(page):
    with open(os.path.join(ROOT, page), encoding='utf-8') as f:
        return f.read()


def parse(page, text):
    heading = None
    for part in PART.finditer(text):
        if part['level']:
            heading = None if part['level'] == '#' else part['heading']
        else:
            yield Block(page, text.count('\n', 0, part.start()) + 1, heading, part['language'],
                        textwrap.dedent(part['indented'] or part['fenced']))


def quick_starts(page, text):
    if page.startswith(WITHOUT_QUICK_START):
        return []
    return [x for number, x in enumerate(parse(page, text))
            if page == 'README.md' or number == 0 or x.heading is None or x.heading in HEADINGS]


def pages():
    found = sorted(glob.glob('docs/**/*.md', root_dir=ROOT, recursive=True))
    return ['README.md', *(page for page in found if not page.startswith('docs/reference/'))]


def block(page, first_words):
    """The one block of the page that begins with these words. The caller must run all of it."""
    found = [x for x in parse(page, read(page)) if x.text.startswith(first_words)]
    assert len(found) == 1, '%s has %d blocks that begin with `%s`' % (page, len(found), first_words)
    taken.add(found[0])
    return found[0]


def inline(page, first_words):
    """The command in the page's prose that begins with these words."""
    found = re.search('`(%s[^`]*)`' % re.escape(first_words), read(page))
    assert found, '%s has no command `%s`' % (page, first_words)
    return found[1].replace('\n', ' ')


def replace(text, old, new):
    """As str.replace(), but fails if the page no longer has what a test must replace."""
    assert old in text, '`%s` is not in `%s`' % (old, text)
    return text.replace(old, new)
