#!/usr/bin/python3
"""The life of deploy/kubernetes, played with plain processes (play.py).

    test/kubernetes/life_test.py [--server PATH] [name ...]

Periods, pauses and lags take a twenty-fifth of their time. WEFT_KUBERNETES=full (`make kubernetes`) plays
`three_nodes_live` by the real clock, and adds what has to wait for the server's own patience.
"""
import contextlib
import copy
import itertools
import os
import random
import re
import shutil
import socket
import subprocess
import sys
import threading
import time
import urllib.request

sys.path.insert(0, os.path.join(os.path.dirname(os.path.dirname(os.path.abspath(__file__))), 'support'))
import manifests  # noqa: E402
import resp  # noqa: E402
import wires  # noqa: E402
from harness import Suite, equal, true  # noqa: E402
from manifests import container_of, find, render, size_of  # noqa: E402
from play import NAMESPACE, Play  # noqa: E402
from queries import OK  # noqa: E402
from settling import settle  # noqa: E402

IS_FULL = os.environ.get('WEFT_KUBERNETES') == 'full'
FAST = 0.04
suite = Suite('the life of a StatefulSet')
long_test = suite.test if IS_FULL else lambda function: function


class Ledger:
    """Clients add a new number to a set and count it, in one transaction. So whatever became of those that got no
    answer, the counter is the size of the set."""

    def __init__(self, play):
        self.play, self.numbers, self.answered = play, itertools.count(), set()

    @contextlib.contextmanager
    def written(self, what, kills=False):
        """Clients go on during the block, and meet no error but the end of a connection. Where pods are killed they
        may be refused, too, and rely only on what WAIT has confirmed."""
        def write(rng):
            while not over.is_set():
                try:
                    with self.play.connect(rng) as c:
                        for _ in range(rng.randrange(200)):
                            self._add(c, kills)
                            if over.wait(0.01):
                                break
                except (resp.ConnectionClosed, ConnectionResetError, BrokenPipeError):
                    pass
                except Exception as error:
                    if not (kills and isinstance(error, ConnectionRefusedError)):
                        errors.append(error)
                    over.wait(0.01)
        over, errors, before, began = threading.Event(), [], len(self.answered), time.monotonic()
        self.play.wait_for_lags()
        threads = [threading.Thread(target=write, args=(random.Random(seed),)) for seed in range(6)]
        for thread in threads:
            thread.start()
        try:
            self.play.wait(lambda: len(self.answered) > before + 20 or errors, 20, 'clients write')
            yield
        finally:
            over.set()
            for thread in threads:
                thread.join()
        equal(errors[:3], [], 'errors of clients, ' + what)
        self.check()
        print('    %s: %d writes in %.1f s, none lost or doubled' % (what, len(self.answered) - before,
                                                                  time.monotonic() - began), flush=True)

    def _add(self, c, waits):
        number = b'%d' % next(self.numbers)
        replies = c.pipeline([('MULTI',), ('SADD', 'numbers', number), ('INCR', 'count'), ('EXEC',)])
        equal([kind for kind, _ in replies], ['+', '+', '+', '*'], repr(replies))
        if not waits or c('WAIT', 1, 200):
            self.answered.add(number)

    def check(self):
        def read(pod):
            with pod.conn() as c:
                return set(c('SMEMBERS', 'numbers')), int(c('GET', 'count') or 0)

        def all_have_all():
            (numbers, count), *others = map(read, self.play.pods.values())
            return count == len(numbers) and self.answered <= numbers and all(x == (numbers, count) for x in others)
        self.play.wait(all_have_all, 20, 'all pods have all that was answered, once')


def is_whole(play):
    """Each pod is linked with all others and waits for nobody else."""
    def knows_just_the_others(pod):
        info = pod.info('cluster')
        peers = {name: 'link=up' in text for name, text in info.items() if name.startswith('peer')}
        return peers == {'peer%d' % n: True for n in play.pods if n != pod.ordinal} and \
            info['cluster_unsettled_keys'] == '0'
    play.wait(lambda: all(map(knows_just_the_others, play.pods.values())), 20, 'the cluster is these pods, and settled')


def forget(play, *ordinals):
    """After a scale-in without a drain, every pod has the metric of WeftPeerUnreachable at 0 until one is told."""
    def unreachable(pod):
        with urllib.request.urlopen('http://%s:8379/metrics' % pod.address, timeout=20) as page:
            text = page.read().decode()
        return {int(n) for n in re.findall(r'^weft_peer_link_up\{.*?peer="(\d+)".*\} 0$', text, re.M)}
    play.wait(lambda: all(unreachable(pod) == set(ordinals) for pod in play.pods.values()), 30, 'the alert fires')
    with play.pods[1].conn() as c:
        for n in ordinals:
            c('CLUSTER', 'FORGET', n)
    play.wait(lambda: not any(map(unreachable, play.pods.values())), 30, 'the alert ends')


def links_among(pods):
    """Connections with the cluster-port of any of them, by both ends: either node of a link may have dialled it."""
    ends = {'%08X:%04X' % (int.from_bytes(socket.inet_aton(pod.address), sys.byteorder), 16379) for pod in pods}
    with open('/proc/net/tcp') as f:
        return {(words[1], words[2]) for words in map(str.split, f) if words[1] in ends and words[3] == '01'}


@suite.test
def one_node_keeps_its_data_behind_a_password(t):
    with Play(t.options.server, render('one-node'), FAST, dns_lag_s=0) as play:
        play.settle()
        with resp.Conn(6379, play.pods[1].address) as c:
            true(c.call('PING')[1].startswith(b'NOAUTH'), 'a password is needed')
        equal(play.pods[1].info('memory')['maxmemory'], str(768 << 20))
        ledger = Ledger(play)
        with ledger.written('one node'):
            pass
        play.restart()
        ledger.check()
        play.scale(3)   # by mistake
        play.wait_for_lags()
        for _ in range(20):
            with play.connect() as c:
                equal(c('EXISTS', 'count'), 1, 'clients stay with the data')


@suite.test
def an_empty_password_stops_the_start(t):
    try:
        with Play(t.options.server, render('one-node'), FAST, password='') as play:
            play.settle()
    except AssertionError as error:
        equal(str(error), 'weft-1 has ended with status 1')
    else:
        true(False, 'it serves without a password')


@suite.test
def three_nodes_live(t):
    with Play(t.options.server, render('three-nodes'), *((1,) if IS_FULL else (FAST, 10))) as play:
        ledger = Ledger(play)
        play.settle()
        is_whole(play)
        with ledger.written('growing to five'):
            play.scale(5)
        is_whole(play)
        with ledger.written('a rolling restart'):
            play.restart()
        with ledger.written('a pod is killed, its volume lost', kills=True):
            play.kill(1, with_volume=True)
            play.settle()
        with play.pods[5].conn() as c:
            c('SET', 'obsolete', 'yes')
        with ledger.written('shrinking to three'):
            play.scale(3)
        is_whole(play)
        with play.pods[2].conn() as c:
            equal(c('DEL', 'obsolete'), 1)
        with ledger.written('growing again, over old volumes'):
            play.scale(5)
        is_whole(play)
        for pod in play.pods.values():
            with pod.conn() as c:
                equal(c('EXISTS', 'obsolete'), 0, pod.name)


@suite.test
def removed_pods_no_longer_vote(t):
    """The manifests know nothing of these home keys."""
    def call(*words):
        with play.pods[1].conn() as c:
            return c.call(*words)
    with Play(t.options.server, render('three-nodes'), FAST, dns_lag_s=0) as play:
        play.scale(5)
        is_whole(play)
        equal(call('CONFIG', 'SET', 'cluster-home-keys', 'lock:*'), OK)
        settle(play.pods, up_to='home', patterns='lock:*')
        play.scale(3)
        settle(play.pods, up_to='home', patterns='lock:*')
        play.pending.add(3)
        play.kill(3)
        play.wait(lambda: call('SET', 'lock:a', 1) == OK, 60, 'two pods are a majority')


@suite.test
def a_pod_gets_the_address_of_one_that_has_ended(t):
    """The others go on calling there. Its seeds are full names, of more than 63 letters."""
    seeds = ','.join('weft-%d.weft-pods.%s.svc.cluster.local:16379' % (n, NAMESPACE) for n in (1, 2, 3))
    with Play(t.options.server, render('three-nodes', WEFT_CLUSTER_SEEDS=seeds), FAST, dns_lag_s=0) as play:
        play.settle()
        is_whole(play)
        play.reused[2] = address = play.pods[3].address
        play.pending.add(3)
        play.kill(3)
        play.pods[2].delete()
        play.settle()
        equal(play.pods[2].address, address)

        def a_link_lasts():
            before = links_among(play.pods.values())
            time.sleep(1)
            return before & links_among(play.pods.values())
        play.wait(a_link_lasts, 30, "weft-1's link with weft-2 lasts")
        for pod in play.pods.values():
            equal([x for name, x in pod.info('cluster').items() if name.startswith('trouble')], [], pod.name)


@long_test
def another_cluster_gets_the_address_of_a_pod_that_was_scaled_away(t):
    with Play(t.options.server, render('three-nodes'), FAST, dns_lag_s=0) as play:
        play.scale(4)
        other = Play(t.options.server, render('three-nodes'), FAST, dns_lag_s=0)
        other.reused[4] = play.pods[4].address
        play.scale(3)
        is_whole(play)
        with other:
            other.scale(4)
            time.sleep(7)   # a forgotten node is dialled every 5 s
            for pod in (*play.pods.values(), *other.pods.values()):
                equal([x for name, x in pod.info('cluster').items() if name.startswith('trouble')], [], pod.name)


@long_test
def an_empty_pod_does_not_serve_while_dns_lags(t):
    """All start again with new addresses, and DNS takes longer than the server's default cluster-start-wait-ms."""
    with Play(t.options.server, render('three-nodes'), FAST, dns_lag_s=0) as play:
        ledger = Ledger(play)
        play.settle()
        with ledger.written('three nodes'):
            pass
        play.scale(0)
        shutil.rmtree(play.claims_of(2))
        play.dns_lag_s = 8 / FAST
        play.spec['replicas'] = 3
        play.wait(lambda: 2 in play.pods and play.pods[2].serves, 90, 'the empty pod is ready')
        with play.pods[2].conn() as c:
            equal(c('SCARD', 'numbers'), len(ledger.answered))


@long_test
def two_of_three_link_though_a_name_had_led_to_the_wrong_one(t):
    with Play(t.options.server, render('three-nodes', WEFT_CLUSTER_START_WAIT_MS=10000), FAST, dns_lag_s=75) as play:
        play.settle()
        play.wait_for_lags()
        play.reused[1] = play.pods[2].address
        play.pending.update((1, 2, 3))
        for n in (1, 2, 3):
            play.kill(n)
        play.pending -= {1, 2}
        play.settle()
        play.wait(lambda: 'link=up' in play.pods[1].info('cluster')['peer2'], 30, 'the two are linked')


@long_test
def one_node_becomes_five_and_all_stop_for_a_new_secret(t):
    with Play(t.options.server, render('one-node'), FAST) as play:
        ledger = Ledger(play)
        play.settle()
        with ledger.written('one node'):
            pass
        play.scale(0)
        play.apply(render('three-nodes'))
        play.settle()
        ledger.check()
        with ledger.written('growing to five'):
            play.scale(5)
        play.scale(0)
        play.secrets['weft']['cluster-secret'] = 'another one, of enough letters'
        play.scale(5)
        ledger.check()
        is_whole(play)


@long_test
def a_pod_that_was_dead_when_it_was_scaled_away_is_forgotten_by_hand(t):
    with Play(t.options.server, render('three-nodes'), FAST) as play:
        play.scale(4)
        is_whole(play)
        play.pending.add(4)
        play.kill(4)
        play.scale(3)
        forget(play, 4)
        is_whole(play)


@long_test
def full_nodes_stay_below_their_limit_of_memory(t):
    """One is cut off while it takes more writes than its backlog holds. Then the others repair, and it restarts."""
    def look():
        for pod in play.pods.values():
            with open('/proc/%d/status' % pod.process.pid) as f:
                peaks.append(int(re.search(r'VmHWM:\s*(\d+)', f.read()).group(1)) >> 10)
    objects, peaks = render('three-nodes', WEFT_MAXMEMORY_POLICY='allkeys-lru'), []
    with Play(t.options.server, objects, FAST, dns_lag_s=0) as play:
        play.settle()
        play.pending.update((2, 3))
        play.kill(2)
        play.kill(3)
        subprocess.run(['redis-benchmark', '-h', play.pods[1].address, '-a', play.secrets['weft']['password'],
                        *'-t set -d 100 -r 1000000000 -n 6000000 -P 100 -c 4 -q'.split()], check=True,
                       stdout=subprocess.DEVNULL)
        true(int(play.pods[1].info('stats')['evicted_keys']), 'it is full')
        look()
        play.pending.clear()
        play.settle(200)
        look()
        play.pods[1].delete()
        play.settle(200)
        look()
    print('    resident at most, in MiB: %s' % peaks)
    true(max(peaks) << 20 < size_of(container_of(objects)['resources']['limits']['memory']), 'below the limit')


@long_test
def pods_do_not_find_each_other_without_what_the_manifests_say_for_it(t):
    def without(kind, name, field):
        objects = copy.deepcopy(three)
        del find(objects, kind, name)['spec'][field]
        return Play(t.options.server, objects, FAST, dns_lag_s=0)
    three = render('three-nodes')
    with without('StatefulSet', 'weft', 'podManagementPolicy') as ordered, \
            without('Service', 'weft-pods', 'publishNotReadyAddresses') as unnamed:
        time.sleep(7)       # longer than the default cluster-start-wait-ms
        equal([[pod.is_ready for pod in play.pods.values()] for play in (ordered, unnamed)], [[False], [False] * 3])


if __name__ == '__main__':
    manifests.kubectl()     # while there is a network
    wires.enter()           # where it may: or a Redis on this machine could have port 6379 of all addresses
    suite.main()
