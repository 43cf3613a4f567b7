"""The text files that users name, as their editors save them."""
import codecs
import contextlib
import os
from collections.abc import Iterator

from . import Failure

BYTES_MAX = 16 << 20


def _encoding(data: bytes) -> str:
    if data.startswith((codecs.BOM_UTF32_LE, codecs.BOM_UTF32_BE)):
        return 'utf-32'
    if data.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)):
        return 'utf-16'
    # Without a mark, UTF-16 shows by the zero half of each ASCII character.
    zeros_even, zeros_odd = data[::2].count(0), data[1::2].count(0)
    if 4 * max(zeros_even, zeros_odd) > len(data):
        return 'utf-16-be' if zeros_even > zeros_odd else 'utf-16-le'
    return 'utf-8'


def read_text(path: str) -> str:
    """With LF line endings and no byte-order marks, which joined files have in the middle too. Bytes that are not
    valid, such as Latin-1 in a comment, become U+FFFD."""
    with open(path, 'rb') as file:
        data = file.read(BYTES_MAX + 1)
    if len(data) > BYTES_MAX:
        raise Failure('%s is larger than %d MiB' % (path, BYTES_MAX >> 20))
    text = data.decode(_encoding(data), 'replace').removesuffix('\x1a')  # the end mark of `copy a+b c`
    return text.replace('\ufeff', '').replace('\r\n', '\n').replace('\r', '\n')


@contextlib.contextmanager
def as_pem(path: str) -> Iterator[str]:
    """The path of a copy that OpenSSL can read. It is in memory, because it may hold a private key."""
    text = read_text(path)
    if '-----BEGIN ' not in text:
        raise Failure('%s is not in PEM format: it has no -----BEGIN line' % path)
    with open(os.memfd_create('pem'), 'w', encoding='utf-8') as copy:
        copy.write(text)
        copy.flush()
        yield '/proc/self/fd/%d' % copy.fileno()
