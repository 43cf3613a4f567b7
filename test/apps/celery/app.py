"""Celery: app.py PORT. Tasks that fail at first, that wait, that depend on each other; a worker is killed in the middle
of its work, and another one does it."""
import os
import subprocess
import sys
import time

import celery
import redis

PORT = int(os.environ.setdefault('WEFT_APP_PORT', sys.argv[1] if len(sys.argv) > 1 else ''))
URL = 'redis://127.0.0.1:%d/' % PORT
app = celery.Celery('app', broker=URL + '0', backend=URL + '1')
app.conf.update(task_acks_late=True, worker_prefetch_multiplier=1, broker_connection_retry_on_startup=True,
                broker_transport_options={'visibility_timeout': int(os.environ.get('WEFT_APP_VISIBLE_S', 3600))})
store = redis.Redis(port=PORT, db=2)


@app.task
def double(n):
    store.hincrby('began', 'double%d' % n, 1)
    return 2 * n


@app.task(bind=True, max_retries=3)
def failing(self, n):
    if store.hincrby('began', 'failing%d' % n, 1) < 3:
        raise self.retry(countdown=0.05)
    return 2 * n


@app.task
def later(not_before):
    return time.time() - not_before


@app.task
def total(numbers):
    return sum(numbers)


@app.task
def long():
    if store.incr('long') == 1:
        time.sleep(600)
    return 'done'


def start_worker():
    worker = subprocess.Popen([sys.executable, '-m', 'celery', '-A', 'app', 'worker', '--pool', 'threads', '--concurrency',
                               '4', '--loglevel', 'warning'])
    end = time.monotonic() + 120
    while not app.control.ping(timeout=0.2):
        assert worker.poll() is None and time.monotonic() < end, 'the worker starts'
    return worker


def main():
    worker = start_worker()
    try:
        delayed = later.apply_async([time.time() + 1], countdown=1)
        plain = [double.delay(n) for n in range(50)]
        failed = [failing.delay(n) for n in range(10)]
        chord = celery.chord(double.s(n) for n in range(100, 110))(total.s())
        assert [r.get(timeout=60) for r in plain] == [2 * n for n in range(50)]
        assert [r.get(timeout=60) for r in failed] == [2 * n for n in range(10)]
        assert chord.get(timeout=60) == 2 * sum(range(100, 110))
        assert delayed.get(timeout=60) >= 0, 'not before its time'
        began = store.hgetall('began')
        assert len(began) == 70
        assert all(times == (b'3' if name.startswith(b'failing') else b'1') for name, times in began.items()), began

        interrupted = long.delay()
        while not store.exists('long'):
            time.sleep(0.01)
        worker.kill()
        worker.wait()
        os.environ['WEFT_APP_VISIBLE_S'] = '1'  # only now, or a slow worker's tasks would be done twice
        time.sleep(1.2)  # its task is visible then: a worker looks when it starts, and not again for long
        worker = start_worker()
        assert interrupted.get(timeout=60) == 'done'
        assert store.get('long') == b'2'
    finally:
        worker.kill()
        worker.wait()


if __name__ == '__main__':
    main()
