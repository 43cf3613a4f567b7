"""RQ: app.py PORT. Jobs that fail at first, that wait, that depend on each other, whose process is killed in the middle."""
import datetime
import os
import signal
import subprocess
import sys
import time

import redis
from rq import Queue, Retry, Worker
from rq.job import Job

PORT = int(os.environ.setdefault('WEFT_APP_PORT', sys.argv[1] if len(sys.argv) > 1 else ''))
store = redis.Redis(port=PORT)


def double(n):
    store.hincrby('began', n, 1)
    return 2 * n


def failing(n):
    if store.hincrby('began', 'failing%d' % n, 1) < 3:
        raise RuntimeError('not yet')
    return 2 * n


def killed():
    if store.incr('killed') == 1:
        os.kill(os.getpid(), signal.SIGKILL)
    return 'done'


def now():
    return time.time()


def results(jobs):
    end = time.monotonic() + 120
    while any(job.get_status() not in ('finished', 'failed') for job in jobs):
        assert time.monotonic() < end, 'in time: ' + str([job.get_status() for job in jobs])
        time.sleep(0.02)
    return [job.result for job in jobs]


def main():
    workers = [subprocess.Popen([sys.executable, 'app.py', str(PORT), 'work']) for _ in range(2)]
    try:
        end = time.monotonic() + 120
        while Worker.count(connection=store) < 2:
            assert time.monotonic() < end, 'both workers start'
            time.sleep(0.02)
        queue = Queue(connection=store)
        asked = time.time()
        delayed = queue.enqueue_in(datetime.timedelta(seconds=2), 'app.now')
        plain = [queue.enqueue('app.double', n) for n in range(20)]
        sad = [queue.enqueue('app.failing', n, retry=Retry(max=2)) for n in range(3)]
        hopeless = queue.enqueue('app.failing', 9, retry=Retry(max=1))
        last = queue.enqueue('app.double', 1000, depends_on=plain)
        interrupted = queue.enqueue('app.killed', retry=Retry(max=1))
        assert results(plain) == [2 * n for n in range(20)]
        assert results(sad) == [0, 2, 4]
        assert results([hopeless, last, interrupted]) == [None, 2000, 'done']
        assert results([delayed])[0] >= asked + 0.9, 'not before its time, which is kept in whole seconds'
        assert queue.count == 0 and queue.failed_job_registry.get_job_ids() == [hopeless.id]
        began = store.hgetall('began')
        assert all(began[b'%d' % n] == b'1' for n in range(20)) and store.get('killed') == b'2'
        assert len(Worker.all(connection=store)) == 2
        assert Job.fetch(hopeless.id, connection=store).is_failed
    finally:
        for worker in workers:
            worker.terminate()  # not killed: it has a scheduler to end
        for worker in workers:
            worker.wait()


if __name__ == '__main__':
    if sys.argv[2:] == ['work']:
        Worker(['default'], connection=store).work(with_scheduler=True, logging_level='WARNING')
    else:
        main()
