"""Celery on one node of a cluster; see ../cluster_test.py."""
import os
import sys
import time

import celery
import celery.signals
import kombu.exceptions
import kombu.transport.redis
import redis

PORT = os.environ['WEFT_APP_PORT']
app = celery.Celery('member', broker='redis://127.0.0.1:%s/0' % PORT)
app.conf.update(worker_prefetch_multiplier=1, broker_connection_retry_on_startup=True)


def keep_polling(register):
    """Debian's Kombu stops polling for good when any of its connections breaks, with Redis too (celery/kombu#2492)."""
    def register_with_event_loop(transport, connection, loop):
        register(transport, connection, loop)
        transport.cycle._on_connection_disconnect = lambda broken: broken._sock and loop.remove(broken._sock)
    return register_with_event_loop


Transport = kombu.transport.redis.Transport
Transport.register_with_event_loop = keep_polling(Transport.register_with_event_loop)


def record(what):
    with open(os.environ['WEFT_APP_JOURNAL'], 'a') as journal:
        journal.write('%s %s\n' % (what, PORT))


@celery.signals.worker_ready.connect
def ready(**_):
    record('ready')


@app.task(name='recording')
def recording(n):
    record(n)
    time.sleep(0.002)


def add(n):
    while True:
        try:
            return recording.delay(n)
        except (kombu.exceptions.OperationalError, redis.RedisError) as error:
            print(error, file=sys.stderr)
            time.sleep(0.05)


if __name__ == '__main__':
    if sys.argv[1] == 'work':
        app.worker_main(['worker', '--pool', 'solo', '--hostname', 'port' + PORT, '--loglevel', 'warning'])
    for number in sys.argv[2:]:
        add(number)
