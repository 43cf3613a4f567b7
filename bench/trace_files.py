"""Reads a trace of cache requests from a file, which may be compressed with gzip or xz.

A text trace has one request on each line. Its key is the first field, before any blank, comma or semicolon.
A binary trace is a sequence of keys of one size.
"""
import codecs
import gzip
import io
import itertools
import lzma
import re
import zlib
from typing import Any, Callable, Iterator

OPENERS: dict[bytes, Callable[..., Any]] = {b'\x1f\x8b': gzip.open, b'\xfd7zXZ\0': lzma.open}


class BadTrace(Exception):
    """Its text names the file and the cause."""


def text_keys(file: io.BufferedReader) -> Iterator[str]:
    is_wide = file.peek(2)[:2] in (codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)
    with io.TextIOWrapper(file, 'utf-16' if is_wide else 'utf-8-sig', 'surrogateescape') as lines:
        for line in lines:
            if '\0' in line:
                raise ValueError('it is not text; for a binary trace, give the size of a key with --key-bytes')
            if key := re.split(r'[\s,;]', line.strip(), maxsplit=1)[0]:
                yield key


def binary_keys(file: io.BufferedReader, size: int) -> Iterator[bytes]:
    while key := file.read(size):
        if len(key) < size:
            raise ValueError('it ends within a key of %d bytes' % size)
        yield key


def read(path: str, key_bytes: int = 0, most: int | None = None) -> list[int]:
    """The first `most` requests. Keys are numbered in the order of their first use. `key_bytes` is 0 for text."""
    numbers: dict[object, int] = {}
    try:
        with open(path, 'rb') as raw:
            head = raw.peek(6)
            file = next((opener(raw) for magic, opener in OPENERS.items() if head.startswith(magic)), raw)
            keys: Iterator[object] = binary_keys(file, key_bytes) if key_bytes else text_keys(file)
            requests = [numbers.setdefault(key, len(numbers)) for key in itertools.islice(keys, most)]
    except (OSError, EOFError, ValueError, lzma.LZMAError, zlib.error) as error:
        raise BadTrace('%s: %s' % (path, getattr(error, 'strerror', None) or error)) from error
    if not requests:
        raise BadTrace('%s: it has no requests' % path)
    return requests
