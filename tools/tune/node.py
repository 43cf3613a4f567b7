"""Somebody's running server: the way to it, for --record and --live."""
import argparse
import contextlib
import os
import ssl

from . import Failure, files
from .resp import Connection, Refused

PASSWORD = 'REDISCLI_AUTH'  # no option: every process of the machine can read a command line


def address(text):
    """For argparse: HOST:PORT, [IPV6]:PORT, or the path of a unix socket."""
    host, _, port = text.rpartition(':')
    if '/' in text:
        return text
    if not host or not port.isdecimal() or not 0 < int(port) < 65536:
        raise argparse.ArgumentTypeError('must be HOST:PORT or the path of a Unix socket')
    return host.strip('[]'), int(port)


def _tls_context(options: argparse.Namespace) -> ssl.SSLContext:
    with contextlib.ExitStack() as stack:
        paths = options.cacert, options.cert, options.key
        cacert, cert, key = (stack.enter_context(files.as_pem(path)) if path else None for path in paths)
        try:
            context = ssl.create_default_context(cafile=cacert)
            # Python 3.13 would refuse a CA without keyUsage, which redis-cli and the server accept.
            context.verify_flags &= ~ssl.VERIFY_X509_STRICT
            if cert:
                context.load_cert_chain(cert, key)
        except ssl.SSLError as error:
            raise Failure('cannot load %s: %s' % (', '.join(filter(None, paths)), error)) from None
    return context


def connect(where, options):
    """A connection that is logged in."""
    context = _tls_context(options) if options.tls or options.cacert or options.cert else None
    password = os.environ.get(PASSWORD)
    if options.user and password is None:
        raise Failure('--user needs a password in the variable %s' % PASSWORD)
    connection = Connection(where, context)
    try:
        if options.user or password:
            connection.call('AUTH', *filter(None, [options.user]), password)
        connection.call('PING')
    except Refused as refusal:
        connection.close()
        if str(refusal).startswith('NOAUTH'):
            raise Failure('the server requires a password: set the variable %s' % PASSWORD) from None
        # A server that does not know AUTH repeats its arguments.
        raise Failure(str(refusal).partition(', with args')[0]) from None
    return connection


@contextlib.contextmanager
def understood():
    """Around what reads replies and takes their forms for granted."""
    try:
        yield
    except OSError:  # a certificate that is refused is a ValueError, too
        raise
    except (ValueError, TypeError, LookupError, AttributeError, ArithmeticError) as error:
        raise Failure('the server does not answer as weft or Redis would (%s)' % type(error).__name__) from None


def is_weft(info):
    return 'weft_version' in info
