"""Tests of how bench/eviction.py reads trace files."""
import gzip
import lzma
import os
import sys
import tempfile
import unittest

sys.path.insert(0, os.path.join(os.path.dirname(os.path.dirname(os.path.abspath(__file__))), 'bench'))
import trace_files  # noqa: E402


def read(contents, *args):
    with tempfile.NamedTemporaryFile() as file:
        file.write(contents)
        file.flush()
        return trace_files.read(file.name, *args)


class TraceFiles(unittest.TestCase):
    def test_text_as_it_is_saved(self):
        text = 'user:1 400\ncafé,12\n\n  user:1\t400\ncafé;9\nlast'
        for contents in (text.encode(), text.replace('\n', '\r\n').encode('utf-8-sig'), text.encode('utf-16'),
                         text.encode('latin-1'), gzip.compress(text.encode()), lzma.compress(text.encode())):
            self.assertEqual(read(contents), [0, 1, 0, 1, 2], contents)

    def test_binary_keys(self):
        keys = b'\0\0\0\n\0\0\0\1\0\0\0\n\0\0\0\1'
        self.assertEqual((read(keys, 4), read(lzma.compress(keys), 8), read(keys, 4, 3)),
                         ([0, 1, 0, 1], [0, 0], [0, 1, 0]))

    def test_bad_files_are_refused_with_the_cause(self):
        for contents, key_bytes, cause in ((b'\n', 0, 'no requests'), (b'\0\0\0\1', 0, '--key-bytes'),
                                           (b'12345', 4, 'ends within a key'),
                                           (gzip.compress(b'a\n' * 99)[:-12], 0, 'ended before')):
            with self.assertRaisesRegex(trace_files.BadTrace, cause):
                read(contents, key_bytes)


if __name__ == '__main__':
    unittest.main()
