"""Helpers for the programs that generate Markdown pages."""
import re
import textwrap

WIDTH = 120  # tools/check_docs.py checks it
FOR_ALL = 'Topologies: all.'  # and this first line


def paragraph(text: str, first_indent: str = '', indent: str = '') -> str:
    """Wraps text, without starting a line with a word that Markdown would take for a list item or a heading."""
    glued = re.sub(r' (?=(?:[-+*>]|#+|\d+[.)])(?: |$))', '\0', ' '.join(text.split()))
    return textwrap.fill(glued, WIDTH, initial_indent=first_indent, subsequent_indent=indent, break_long_words=False,
                         break_on_hyphens=False).replace('\0', ' ')


def item(text: str) -> str:
    """A wrapped item of a list."""
    return paragraph(text, '- ', '  ')


def link_pages(text: str) -> str:
    """Turns names such as docs/start/limits.md into links, for a page in docs/reference/."""
    return re.sub(r'docs/(\w+)/([\w-]+)\.md', lambda match: f'[{match[2]}](../{match[1]}/{match[2]}.md)', text)
