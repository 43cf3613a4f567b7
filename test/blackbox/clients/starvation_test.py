#!/usr/bin/python3
"""A saturated shard serves all of its connections, also if it has fewer receive buffers than those."""
import os
import selectors
import socket
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from harness import Suite, equal, true  # noqa: E402

suite = Suite('starvation')
CONNECTIONS = 600
ROUNDS = 3
REQUEST = b'DEBUG SLEEP 0.0005\r\n'  # slower than this client


@suite.test
def busy_connections_do_not_starve_the_others(t):
    server = t.start(shards=1)
    replies = {}
    with selectors.DefaultSelector() as selector:
        for _ in range(CONNECTIONS):
            conn = socket.create_connection(('127.0.0.1', server.port), 60)
            selector.register(conn, selectors.EVENT_READ)
            replies[conn] = 0
        server.info('clients')  # all have been accepted
        for conn in replies:
            conn.sendall(REQUEST)
        while min(replies.values()) < ROUNDS:
            true(sum(replies.values()) < 6 * ROUNDS * CONNECTIONS,
                 'from %d to %d replies' % (min(replies.values()), max(replies.values())))
            events = selector.select(60)
            true(events, 'a reply')
            for key, _ in events:
                equal(key.fileobj.recv(100), b'+OK\r\n')
                replies[key.fileobj] += 1
                key.fileobj.sendall(REQUEST)
    for conn in replies:
        conn.close()


if __name__ == '__main__':
    suite.main()
