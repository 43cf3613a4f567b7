#!/usr/bin/python3
"""The archive on stores that differ from plain S3, and what the log, the metrics and DOCTOR say about a store that
fails or is slow. The store is mock_store.py."""
import os
import random
import re
import sys
import urllib.request

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from harness import Suite, equal, true, wait_until  # noqa: E402
from mock_store import BUCKET, SECRET, MockStore  # noqa: E402
import server as servers  # noqa: E402

suite = Suite('The archive on cloud stores')
PATIENCE_S = 60


def start(t, store, *args, **kw):
    return t.start(args=['--archive-url', store.url, '--archive-interval', '50ms', *args], env=store.env, **kw)


def start_loading(t, store):
    """Returns when it listens."""
    server = start(t, store, start=False)
    server.launch()
    wait_until(lambda: b'Server initialized' in server.log(), PATIENCE_S, 'it listens')
    return server


def write_and_ship(server, value='v'):
    """Returns when the key is in the archive."""
    with server.conn() as c:
        c('SET', 'k', value)
        written_ms = int(server.info()['server_time_usec']) // 1000
    wait_until(lambda: int(server.info().get('archive_newest_time_ms', 0)) > written_ms, PATIENCE_S, 'shipping')


def findings(server):
    with server.conn() as c:
        rows = [dict(zip(row[::2], row[1::2])) for row in c('DOCTOR', 'FINDINGS')]
    return {row[b'cause'].decode(): {name.decode(): value for name, value in row.items()} for row in rows}


def metrics(port):
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    with opener.open('http://127.0.0.1:%d/metrics' % port) as response:
        return response.read().decode()


def check_takeover(t, store):
    """A second node restores what the first has written, and the first finds itself fenced."""
    first = start(t, store)
    write_and_ship(first)
    equal((first.info()['archive_store_fences'], 'archive-unfenced' in findings(first)), ('yes', False))
    second = start(t, store, '--archive-take-over', 'yes')
    equal(second.conn()('GET', 'k'), b'v')
    first.conn()('SET', 'k', 'late')
    wait_until(lambda: first.info()['archive_state'] == 'fenced', PATIENCE_S, 'the first node is fenced')
    first.kill()
    t.stop_all()


@suite.test
def a_live_writer_is_left_alone_and_an_empty_prefix_is_waited_for(t):
    with MockStore() as store:
        s = start(t, store, '--archive-lease', '3s')
        write_and_ship(s)
        second = start_loading(t, store)
        equal(second.process.wait(PATIENCE_S), 1)
        true(b'another server is writing it' in second.log(), second.log_tail())
        second.kill()
        s.stop(keeps_dir=True)
        objects = dict(store.objects)
        store.objects.clear()
        s.start()
        wait_until(lambda: s.info()['archive_state'] == 'fenced', PATIENCE_S, 'it misses the archive')
        equal(store.objects, {})
        with store.lock:
            store.objects.update(objects)
        write_and_ship(s)
        t.stop_all()


@suite.test
def google_cloud_storage_fences(t):
    with MockStore(google=True) as store:
        check_takeover(t, store)


@suite.test
def an_opt_in_region_with_object_lock(t):
    with MockStore(region='af-south-1', locked=True, versioned=True) as store:
        check_takeover(t, store)


@suite.test
def a_store_without_conditions_is_reported(t):
    with MockStore(conditions=False) as store:
        port = servers.free_port()
        s = start(t, store, '--http-port', port)
        write_and_ship(s)
        wait_until(lambda: '\nweft_archive_unfenced 1\n' in metrics(port), PATIENCE_S, 'the metric', 0.2)
        equal(findings(s)['archive-unfenced']['severity'], b'warning')
        equal(s.log().count(b'does not support conditional writes'), 1)
        t.stop_all()


@suite.test
def a_versioned_bucket_gets_one_warning(t):
    with MockStore(versioned=True) as store:
        args = '--archive-grace', '1s', '--archive-object-size', '64kb'
        s = start(t, store, *args)

        def has_deleted():
            write_and_ship(s, random.randbytes(40000))
            return int(s.info()['archive_delete_markers']) > 1
        wait_until(has_deleted, PATIENCE_S, 'old manifests are deleted')
        wait_until(lambda: b'bucket is versioned' in s.log(), PATIENCE_S, 'the warning')
        equal(s.log().count(b'bucket is versioned'), 1)
        t.stop_all()


@suite.test
def a_slow_restore_reports_bytes(t):
    with MockStore() as store:
        value = random.randbytes(400000)
        first = t.start(args=['--appendonly', 'yes'], env=store.env)
        first.conn()('SET', 'large', value)
        first.conn()('SAVE')
        first.args += ['--archive-url', store.url]  # only now, so that the value is in the first snapshot
        first.restart()
        write_and_ship(first)
        first.stop()
        store.flows.clear()
        s = start_loading(t, store)
        stored = sum(map(len, store.objects.values()))

        def progress():
            return [(int(done), int(total)) for done, total in re.findall(rb'Restoring: (\d+) of (\d+) bytes', s.log())
                    if abs(int(total) - int(done) - len(value) / 2) < 10000]
        wait_until(progress, PATIENCE_S, 'the log says that half of the snapshot is missing', 0.1)
        done, total = progress()[0]
        true(abs(total - stored) < 10000, 'the total is %d, and the bucket has %d' % (total, stored))
        percent = float(s.info()['loading_loaded_perc'].rstrip('%'))
        true(abs(percent - 50 * done / total) < 2, 'fetching is the first half of loading: %.1f %%' % percent)
        store.flows.set()
        wait_until(lambda: s.info()['loading'] == '0', PATIENCE_S, 'it is restored')
        equal(s.conn()('GET', 'large'), value)
        t.stop_all()


@suite.test
def doctor_quotes_a_refusal_first(t):
    for settings, words, advice in (({'secret': 'other'}, b'403 SignatureDoesNotMatch', b'AWS_SECRET_ACCESS_KEY'),
                                    ({'bucket': 'other'}, b'404 NoSuchBucket', b'Create the bucket')):
        with MockStore(**settings) as store:
            s = start_loading(t, store)
            wait_until(lambda: 'archive-access' in findings(s), PATIENCE_S, 'the finding', 0.1)
            cause, found = next(iter(findings(s).items()))
            equal((cause, found['severity']), ('archive-access', b'critical'))
            true(words in found['summary'] and advice in found['advice'], repr(found))
            report = s.conn()('DOCTOR', 'REPORT')
            true(b'HTTP ' + words[:3] in report and words not in report, "a report has none of the store's words")
            store.secret, store.bucket = SECRET, BUCKET
            wait_until(lambda: s.info()['loading'] == '0', PATIENCE_S, 'it starts')
            true('archive-access' not in findings(s), 'the finding ends with its cause')
            t.stop_all()


if __name__ == '__main__':
    suite.main()
