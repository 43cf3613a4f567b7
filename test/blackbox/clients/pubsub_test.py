#!/usr/bin/python3
"""Publish and subscribe between many connections: who listens gets every message once, all see one order, nothing comes
before the subscription or after its end, PUBLISH counts right; while clients come and go, the number of shards changes,
and somebody does not read.

    test/blackbox/clients/pubsub_test.py [--server PATH] [--shards N] [name ...]
"""
import os
import random
import sys
import threading
import time

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from harness import Skip, Suite, equal, true, wait_until  # noqa: E402
from resp import ConnectionClosed  # noqa: E402

suite = Suite('pubsub', spread=True)
MB = 1 << 20
SECONDS = float(os.environ.get('WEFT_PUBSUB_S', '0'))     # the least that each storm lasts


def resp3(server):
    c = server.conn()
    c.call('HELLO', '3')
    return c


def subscribe(c, *topics, command='SUBSCRIBE'):
    c.send([[command, *topics]])
    return [c.read()[1][2][1] for _ in topics]


def message(c):
    """(pattern or None, channel, text) of the next message."""
    words = [word[1] for word in c.read()[1]]
    true(words[0] in (b'message', b'pmessage', b'smessage'), 'a message, not %r' % words)
    return (None, *words[1:]) if len(words) == 3 else tuple(words[1:])


class Crowd:
    """Threads that run until the end; the first that fails fails the test."""

    def __init__(self):
        self.threads, self.problems, self.stop = [], [], threading.Event()

    def add(self, body, *args):
        def run():
            try:
                body(*args)
            except Exception as e:  # noqa: B902
                self.problems.append(e)
                self.stop.set()
        self.threads.append(threading.Thread(target=run, daemon=True))
        self.threads[-1].start()

    def end(self):
        self.stop.set()
        for thread in self.threads:
            thread.join(60)
        if self.problems:
            raise self.problems[0]
        true(not any(thread.is_alive() for thread in self.threads), 'all come to their end')


def publish(server, crowd, name, channels, sent):
    """Numbered messages, until the crowd stops; sent[name]: how many so far."""
    with server.conn() as c:
        n = 0
        while not crowd.stop.is_set():
            batch = [['PUBLISH', random.choice(channels), '%s:%d' % (name, n + i)]
                     for i in range(random.randrange(1, 9))]
            for kind, _ in c.pipeline(batch):
                equal(kind, ':')
            n += len(batch)
            sent[name] = n


def read_all(c, into, ends):
    """Messages until one that says "end" has come on `ends` ways."""
    while ends:
        found = message(c)
        if found[2] == b'end':
            ends -= 1
        else:
            into.append(found)


def complete_and_in_order(server, change=lambda stop: stop.wait(SECONDS)):
    """3 publishers, 3 channels, 4 subscribers of channels and 2 of patterns, `change` meanwhile."""
    channels, sent, seen, crowd, readers = ['c1', 'c2', 'c3'], {}, [[] for _ in range(6)], Crowd(), Crowd()
    for i, into in enumerate(seen):
        c = server.conn()
        subscribe(c, *(channels if i < 4 else ['c?']), command='SUBSCRIBE' if i < 4 else 'PSUBSCRIBE')
        readers.add(read_all, c, into, 3)
    for name in 'xyz':
        sent[name] = 0
        crowd.add(publish, server, crowd, name, channels, sent)
    change(crowd.stop)
    wait_until(lambda: min(sent.values()) > 1000 or crowd.problems, 10, 'each has published enough')
    crowd.end()
    with server.conn() as c:
        for channel in channels:
            equal(c('PUBLISH', channel, 'end'), 6)
    readers.end()
    wanted = sorted('%s:%d' % (name, i) for name in sent for i in range(sent[name]))
    for i, messages in enumerate(seen):
        equal(len(messages), len(wanted), 'messages of subscriber %d' % i)
        equal(sorted(text.decode() for _, _, text in messages), wanted)
        equal({pattern for pattern, _, _ in messages}, {None if i < 4 else b'c?'})
        for name in b'xyz':
            numbers = [int(text[2:]) for _, _, text in messages if text[0] == name]
            equal(numbers, sorted(numbers), 'the order of one publisher')
    for channel in channels:
        orders = {tuple(text for _, c, text in messages if c == channel.encode()) for messages in seen}
        equal(len(orders), 1, 'orders of %s' % channel)
    return len(wanted)


@suite.test
def all_see_every_message_in_one_order(t):
    true(complete_and_in_order(t.server) > 100, 'there is something to see')


@suite.test
def subscribers_move_to_other_shards(t):
    if not t.server.is_weft:
        raise Skip('only weft changes its number of shards')
    s = t.start(shards=2)

    def change(stop):
        with s.conn() as c:
            for shards in (4, 1, 3, 2, 5, 1, 4):
                equal(c.call('CONFIG', 'SET', 'shards', shards), ('+', b'OK'))
                if stop.wait(0.04):
                    break
    complete_and_in_order(s, change)
    wait_until(lambda: s.info('stats')['pubsub_channels'] == '0', 5, 'all have gone')


@suite.test
def nothing_comes_before_or_after_the_subscription(t):
    """dragonflydb/dragonfly#5139; and who subscribes hears nothing that was published before."""
    crowd, sent, published = Crowd(), {}, [0]

    def count(c):
        while not crowd.stop.is_set():
            published[0] = c('INCR', 'n')
            c('PUBLISH', 'counted', published[0])
    for name in 'xyz':
        crowd.add(publish, t.server, crowd, name, ['a', 'b'], sent)
    crowd.add(count, t.server.conn())
    c, until, rounds = resp3(t.server), time.monotonic() + SECONDS, 0
    while (rounds < 1000 or time.monotonic() < until) and not crowd.stop.is_set():
        rounds += 1
        before = published[0]
        c.send([['SUBSCRIBE', 'a', 'counted'], ['PSUBSCRIBE', 'b*'], ['UNSUBSCRIBE', 'a'], ['UNSUBSCRIBE'],
                ['PUNSUBSCRIBE'], ['GET', 'none']])
        ended = []
        while True:
            kind, value = c.read()
            if kind == '_':
                break
            words = [word[1] for word in value]
            if words[0].endswith(b'unsubscribe'):
                ended.append(words[1])
            elif words[0] == b'message':
                true(words[1] not in ended, 'a message after the end: %r' % words)
                true(words[1] != b'counted' or int(words[2]) >= before, 'an old message: %r, %d' % (words, before))
            else:
                true(words[0] != b'pmessage' or b'b*' not in ended, 'a message after the end: %r' % words)
        equal(sorted(ended), [b'a', b'b*', b'counted'])
    crowd.end()
    equal(c.call('PING'), ('+', b'PONG'))


@suite.test
def an_answer_is_not_seen_before_its_question(t):
    """Who answers a message on another channel is heard after it, on every shard."""
    crowd = Crowd()

    def answer(c, out):
        while True:
            _, _, text = message(c)
            out('PUBLISH', 'answer', text)
            if text == b'end':
                return

    def judge(c, answerers):
        seen, ends = set(), 0
        while ends < answerers:
            _, channel, text = message(c)
            if channel == b'question':
                seen.add(text)
            else:
                true(text in seen, 'the answer to %r came first' % text)
                ends += text == b'end'
    for _ in range(3):
        c = t.server.conn()
        subscribe(c, 'question')
        crowd.add(answer, c, t.server.conn())
    for _ in range(4):
        c = t.server.conn()
        subscribe(c, 'question', 'answer')
        crowd.add(judge, c, 3)
    with t.server.conn() as c:
        until, n = time.monotonic() + SECONDS, 0
        while (n < 1500 or time.monotonic() < until) and not crowd.stop.is_set():
            equal(c('PUBLISH', 'question', n), 7)
            n += 1
        c('PUBLISH', 'question', 'end')
    crowd.end()


@suite.test
def what_a_transaction_did_is_there_when_its_message_comes(t):
    listener, reader, writer = t.server.conn(), t.server.conn(), t.server.conn()
    subscribe(listener, 'news')
    for i in range(300):
        writer.send([['MULTI'], ['PUBLISH', 'news', i], ['SET', 'k%d' % i, i], ['PUBLISH', 'news', 'x'], ['EXEC']])
        equal(message(listener), (None, b'news', b'%d' % i))
        equal(reader.call('GET', 'k%d' % i), ('$', b'%d' % i))
        equal(message(listener), (None, b'news', b'x'))
        for _ in range(5):
            last = writer.read()
        equal(last, ('*', ((':', 1), ('+', b'OK'), (':', 1))))


@suite.test
def who_does_not_read_is_closed(t):
    """Snapchat/KeyDB#961: 100 MB to a subscriber that may have 8 MB, and one that reads."""
    s = t.start(['--client-output-buffer-limit', 'pubsub 8mb 0 0'])
    deaf, reader, writer, crowd, texts = s.conn(), s.conn(), s.conn(), Crowd(), []
    subscribe(deaf, 'c')
    subscribe(reader, 'c')
    crowd.add(read_all, reader, texts, 1)
    counts = set()
    for i in range(1000):
        counts.add(writer('PUBLISH', 'c', b'%04d' % i + b'x' * (MB // 10)))
        while len(texts) < i - 20:
            true(not crowd.problems, 'the other one reads: %s' % crowd.problems)
            time.sleep(0.001)
    equal(counts, {2, 1})
    writer('PUBLISH', 'c', 'end')
    crowd.end()
    equal([int(text[:4]) for _, _, text in texts], list(range(1000)))
    equal(s.info('stats')['client_output_buffer_limit_disconnections'], '1')
    wait_until(lambda: int(s.info('memory')['used_memory']) < 20 * MB, 5, 'memory is free again')


@suite.test
def shared_messages_arrive_whole_and_are_counted_once(t):
    """Long ones are sent from one copy, between short ones and replies, also in more slices than one send takes."""
    s = t.start()
    readers = [s.conn() if i % 2 else resp3(s) for i in range(12)]
    for i, c in enumerate(readers):
        subscribe(c, 'c*' if i % 3 else 'c', command='PSUBSCRIBE' if i % 3 else 'SUBSCRIBE')
    leaver = readers.pop()
    before = int(s.info('memory')['used_memory'])
    texts = [random.randbytes(random.choice([3, 480, 500, 520, 700, 3000])) for _ in range(1500)]
    texts += [random.randbytes(MB // 2) for _ in range(16)]
    with s.conn() as writer:
        equal(writer.pipeline([('PUBLISH', 'c', text) for text in texts]), [(':', 12)] * len(texts))
    peak = int(s.info('memory')['used_memory_peak'])
    true(peak < before + 40 * MB, 'one copy has 9 MB, but memory grows by %d MB' % ((peak - before) // MB))
    leaver.close()
    for c in readers:
        c.send([('PING',)])
        true([message(c)[2] for _ in texts] == texts, 'all messages arrive')
        true(b'pong' in repr(c.read()).lower().encode(), 'the reply follows them')
    wait_until(lambda: int(s.info('memory')['used_memory']) < before + 3 * MB, 20, 'memory is free again')


@suite.test
def clients_come_and_go_at_any_time(t):
    """With channels, patterns and shard channels, inside a transaction or not; in the end nobody is left."""
    s, crowd, sent = t.start(), Crowd(), {}
    topics = ['a', 'b', '__keyspace@0__:a', 'c{a}']

    def come_and_go(seed):
        rng = random.Random(seed)
        while not crowd.stop.is_set():
            c = s.conn()
            if rng.random() < 0.7:
                c.call('HELLO', '3')
            batch = []
            for _ in range(rng.randrange(1, 12)):
                command = rng.choice(['SUBSCRIBE', 'UNSUBSCRIBE', 'SSUBSCRIBE', 'SUNSUBSCRIBE', 'PSUBSCRIBE',
                                      'PUNSUBSCRIBE', 'PUBLISH', 'SPUBLISH', 'MULTI', 'EXEC', 'RESET', 'INFO', 'WATCH'])
                words = {'PUBLISH': [rng.choice(topics), 'm'], 'SPUBLISH': [rng.choice(topics), 'm'],
                         'WATCH': ['a', 'b']}
                some = [] if command in ('MULTI', 'EXEC', 'RESET', 'INFO') else rng.sample(topics, rng.randrange(1, 4))
                batch.append([command, *words.get(command, some)])
            try:
                c.send(batch)
                if rng.random() < 0.5:
                    c.read()
                if rng.random() < 0.3:
                    c.send([['QUIT']])
            except ConnectionClosed:
                pass    # it was killed
            c.close()
    crowd.add(publish, s, crowd, 'x', topics, sent)
    for seed in range(4):
        crowd.add(come_and_go, seed)
    with s.conn() as c:
        until, rounds = time.monotonic() + SECONDS, 0
        while (rounds < 100 or time.monotonic() < until) and not crowd.stop.is_set():
            rounds += 1
            equal(c.call('PUBSUB', 'NUMSUB', 'a')[0], '*')
            equal(c.call('CLIENT', 'KILL', 'TYPE', 'pubsub')[0], ':')
            if s.is_weft:
                equal(c.call('CONFIG', 'SET', 'shards', random.randrange(1, 5)), ('+', b'OK'))
    crowd.end()
    stats = ['pubsub_channels', 'pubsub_patterns', 'pubsubshard_channels']
    wait_until(lambda: [s.info('stats')[name] for name in stats] == ['0', '0', '0'], 5, 'nobody listens')
    with s.conn() as c:
        equal(c('PUBLISH', 'a', 'm'), 0)


@suite.test
def many_channels_of_one_client(t):
    c, other = t.server.conn(), t.server.conn()
    names = ['channel:%d' % i for i in range(20000)]
    before = int(t.server.info('memory')['used_memory'])
    equal(subscribe(c, *names), list(range(1, len(names) + 1)))
    taken = int(t.server.info('memory')['used_memory']) - before
    true(MB < taken < 20 * MB, 'what it takes is counted: %d' % taken)
    equal(len(other('PUBSUB', 'CHANNELS', 'channel:*')), len(names))
    for name in random.sample(names, 100):
        equal(other('PUBLISH', name, 'm'), 1)
        equal(message(c), (None, name.encode(), b'm'))
    c.send([['UNSUBSCRIBE']])
    left = [c.read()[1] for _ in names]
    equal([words[2][1] for words in left], list(range(len(names) - 1, -1, -1)))
    equal({words[1][1].decode() for words in left}, set(names))
    equal(c.call('SET', 'k', 'v'), ('+', b'OK'))


@suite.test
def a_long_command_does_not_lose_messages(t):
    """The shard of a subscriber is busy while others publish."""
    s = t.start(args=['--enable-debug-command', 'yes'])
    listeners = [s.conn() for _ in range(4)]
    for c in listeners:
        subscribe(c, 'c')
    busy, writer = s.conn(), s.conn()
    busy.send([['DEBUG', 'SLEEP', '0.3']])
    for i in range(2000):
        equal(writer('PUBLISH', 'c', i), 4)
    for c in listeners:
        equal([int(message(c)[2]) for _ in range(2000)], list(range(2000)))
    equal(busy.read(), ('+', b'OK'))


@suite.test
def a_closed_connection_ends_the_reader(t):
    """CLIENT KILL of a subscriber: it hears the end, and does not count any more."""
    c, other = t.server.conn(), t.server.conn()
    identity = c('CLIENT', 'ID')
    subscribe(c, 'a', command='SSUBSCRIBE')
    equal(other('CLIENT', 'KILL', 'ID', identity), 1)
    try:
        c.read()
        raise AssertionError('it is closed')
    except ConnectionClosed:
        pass
    wait_until(lambda: other('SPUBLISH', 'a', 'm') == 0, 5, 'it does not count')


if __name__ == '__main__':
    suite.main()
