#!/usr/bin/python3
"""Settings that will not do what they seem to are named at startup, without their secrets."""
import os
import subprocess
import sys
import tempfile

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from harness import Suite, true  # noqa: E402

suite = Suite('configuration warnings')
SECRET = 'hunter2'
ACCEPTED = 'not listen anywhere'


def output(t, *args, **env):
    """What a server prints that reads its configuration and then exits, because it has no port."""
    with tempfile.TemporaryDirectory() as directory:
        text = subprocess.run([os.path.abspath(t.options.server), '--port', '0', '--shards', '1', *args], env=env,
                              cwd=directory, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True,
                              timeout=60).stdout
    true(SECRET not in text, text)
    return text


def warns(t, message, *args, **env):
    text = output(t, *args, **env)
    true(message in text and ACCEPTED in text, text)


@suite.test
def an_option_taken_as_a_value(t):
    for option in ('--pidfile', '--masterauth'):
        warns(t, '--requirepass was taken as the value of ' + option, option, '--requirepass=' + SECRET)
    warns(t, '--tls-port was taken as the value of --pidfile', '--pidfile', '--tls-port 1')
    warns(t, '--... was taken as the value of --requirepass', '--requirepass', '--durable')
    text = output(t, '--pidfile', '--requirepass', SECRET)
    true('--requirepass was taken as the value of --pidfile' in text and 'FATAL' in text, text)


@suite.test
def empty_values(t):
    warns(t, 'requirepass is empty', '--requirepass', '')
    warns(t, 'no password: aclfile is empty', '--aclfile', '')
    warns(t, 'no password: WEFT_ACLFILE is empty', WEFT_ACLFILE='')


@suite.test
def tls_directives_without_a_tls_port(t):
    for name, value in (('tls-auth-clients', 'yes'), ('tls-auth-clients-user', 'CN'), ('tls-protocols', 'TLSv1.3')):
        warns(t, name + ' has no effect, because tls-port is not set', '--' + name, value)


@suite.test
def variables_of_other_servers(t):
    warns(t, 'no password: REDIS_ARGS is ignored', REDIS_ARGS='--requirepass ' + SECRET)
    warns(t, 'no password: REDIS_REQUIREPASS is ignored', REDIS_REQUIREPASS=SECRET)
    warns(t, 'plain text: REDIS_ARGS is ignored', REDIS_ARGS='--tls-port 1')
    warns(t, 'plain text: REDIS_TLS_ENABLED is ignored', REDIS_TLS_ENABLED='yes')


@suite.test
def durable_and_maxmemory(t):
    warns(t, 'WEFT_DURABLE is ignored', WEFT_DURABLE='yes')
    warns(t, 'maxmemory is only 100 bytes', '--maxmemory', '100')
    for args in (['--durable', 'no'], ['--durable=yes']):
        text = output(t, *args)
        true('takes no value. Use --appendonly yes or no' in text and ACCEPTED not in text, text)


@suite.test
def sound_settings_get_no_warning(t):
    text = output(t, '--requirepass', '--' + SECRET, '--maxmemory', '1mb', '--tls-auth-clients', 'no', '--durable', '',
                  REDIS_ARGS='--requirepass --' + SECRET, REDIS_TLS_ENABLED='no')
    true(ACCEPTED in text, text)
    for warning in ('was taken', 'is empty', 'no effect', 'ignored', 'is only'):
        true(warning not in text, text)


if __name__ == '__main__':
    suite.main()
