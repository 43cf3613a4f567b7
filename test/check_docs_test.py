#!/usr/bin/python3
"""tools/check_docs.py accepts a sound manual, and reports each planted fault with its file and line."""
import pathlib
import subprocess
import sys
import tempfile
import unittest

TOOL = pathlib.Path(__file__).resolve().parent.parent / 'tools' / 'check_docs.py'
LONG = 'word ' * 24 + 'x'  # 121 columns
SOUND = {
    'README.md': f'''# Title

[a](docs/a.md), [heading](docs/a.md#the-save-directive-and-ttls), [second](docs/a.md#again-1), [own](#title),
[directory](docs/), ![picture](docs/p.png), [web](https://example.com/gone.md), `[code](gone.md)`, [two
lines](docs/a.md) <!-- [comment](gone.md) -->

{LONG[1:]}
- https://example.com/{'x' * 120}

| {LONG} |

    {LONG} [a](gone.md)

````
```
# Fenced
{LONG} [a](gone.md)
````

- item

      {LONG}
''',
    'docs/a.md': '# The `save` directive, and TTLs\n\n## Again\n\n## Again\n\n[up](../README.md)\n',
    'docs/p.png': '\0 docs/gone.md',
    'src/a.c': '/* docs/a.md#again, a.md, docs/p.png, docs/*.md, "%s.md", https://example.com/docs/gone.md. */\n',
}


class CheckDocs(unittest.TestCase):
    def check(self, files, git=False):
        with tempfile.TemporaryDirectory() as root:
            for name, text in files.items():
                path = pathlib.Path(root, name)
                path.parent.mkdir(parents=True, exist_ok=True)
                path.write_text(text)
            if git:
                subprocess.run(['git', 'init', '--quiet', root], check=True)
            done = subprocess.run([sys.executable, TOOL, root], capture_output=True, text=True)
        self.assertEqual((done.returncode, done.stderr), (1 if done.stdout else 0, ''))
        return done.stdout.splitlines()

    def finds(self, name, cases):
        """Each text is a file beside the sound ones, and has one fault, in its last line."""
        for text, fault in cases:
            with self.subTest(text):
                line = text.count('\n') + 1
                self.assertEqual(self.check({**SOUND, name: text + '\n'}), [f'{name}:{line}: {fault}'])

    def test_sound_manual(self):
        self.assertEqual(self.check(SOUND), [])

    def test_dead_links(self):
        gone = 'docs/gone.md does not exist [link]'
        self.finds('docs/b.md', [
            ('[a](gone.md)', gone), ('[two\nlines](gone.md)', gone), ('| [`a`](gone.md) |', gone),
            ('[label]: gone.md', gone), ('<a href="gone.md">', gone), ('```\ncode\n```\n[a](gone.md)', gone),
            ('a stray `\n\n[a](gone.md) `', gone), ('1. item\n\n    [a](gone.md)', gone),
            ('![a](gone.png)', 'docs/gone.png does not exist [link]'),
            ('[a](README.md)', 'docs/README.md does not exist [link]'),
            ('[outside](../..)', '.. does not exist [link]')])

    def test_dead_anchors(self):
        self.finds('docs/b.md', [('[a](a.md#again-2)', 'docs/a.md has no heading #again-2 [link]'),
                                 ('[a](#again)', 'docs/b.md has no heading #again [link]'),
                                 ('[a](../README.md#fenced)', 'README.md has no heading #fenced [link]')])

    def test_mentions_of_missing_pages(self):
        gone = 'docs/gone.md does not exist [mention]'
        self.finds('src/b.c', [('\n/* See docs/gone.md. */', gone), ('.I /usr/share/doc/weft/docs/gone.md', gone),
                               ('see gone.md', 'gone.md does not exist [mention]'),
                               ('(docs/decisions/003).', 'docs/decisions/003 does not exist [mention]'),
                               ('"docs/a.md#gone"', 'docs/a.md has no heading #gone [mention]')])
        self.finds('docs/b.md', [('See `docs/gone.md`.', gone)])

    def test_long_prose(self):
        self.finds('docs/b.md', [(LONG, '121 columns [width]'), ('- ' + LONG, '123 columns [width]'),
                                 ('text\n    ' + LONG, '125 columns [width]'),
                                 ('- a\n  - b\n\n    ' + LONG, '125 columns [width]')])

    def test_pages_name_their_topologies(self):
        page = 'docs/start/b.md'
        for text in ('# B\n\nTopologies: all.\n', '<!-- Generated. -->\n# B\n\nTopologies: `single`.\n',
                     '# B\n\nTopologies: `consistent`, `active-active`, `partitioned`. More text.\n'):
            with self.subTest(text):
                self.assertEqual(self.check({page: text}), [])
        for text in ('', '# B\n\nText.\n\nTopologies: all.\n', '# B\n\nTopologies: `sharded`.\n',
                     '# B\n\nTopologies: `single`, all.\n', '# B\n\nTopologies: .\n', 'Topologies: all.\n'):
            with self.subTest(text):
                self.assertEqual(self.check({page: text}),
                                 [f'{page}:1: the first line below the title must name the topologies [topology]'])

    def test_ignored_files_do_not_exist(self):
        files = {**SOUND, '.gitignore': 'out\n', 'out/a.md': LONG, 'b.md': '[a](out/a.md)'}
        self.assertEqual(self.check(files, git=True), ['b.md:1: out/a.md does not exist [link]'])

    def test_a_tree_without_pages_fails(self):
        self.assertEqual(len(self.check({})), 1)


if __name__ == '__main__':
    unittest.main()
