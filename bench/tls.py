#!/usr/bin/env python3
"""What TLS costs: server CPU for GET and SET, and for a handshake, beside the real servers; what an idle connection
takes; how long connected clients wait while others shake hands.

    bench/tls.py [--peers redis,valkey] [--rounds 5] [--seconds 1] [--shards 1] [--bits 2048]

50 connections, 64-byte values, TLS 1.3 with AES-256-GCM; `plain` is the same server without TLS. Handshakes are whole
ones with X25519 and an RSA certificate of --bits, 0: of the curve P-256. Rounds of all servers are interleaved, the
median counts (of memory the most: what is free is used again). Behind each line stands weft's figure divided by the
best peer's. A storm is 5,000 handshakes a minute beside 20 encrypted connections that ask 2,000 times a second; the
storm's own clients never take the core from these.
"""
import argparse
import os
import shutil
import socket
import ssl
import statistics
import subprocess
import tempfile
import threading
import time

import servers
from servers import Server, find_peers, free_port, weft_spec

HANDSHAKES = 1000
IDLE = 500
STORM_PER_S = 5000 / 60


def start(spec, folder):
    """A server with a TLS port beside its plain one."""
    port = free_port()
    spec.args += ['--tls-port', str(port), '--tls-cert-file', folder + '/server.crt', '--tls-key-file',
                  folder + '/server.key', '--tls-ca-cert-file', folder + '/ca.crt', '--tls-auth-clients', 'no']
    server = Server(spec)
    server.tls_port = port
    return server


def shake_hands(server):
    """Server CPU us for each new connection: made, and closed again."""
    before = server.cpu_s()
    server.load('--port', server.tls_port, '--tls', '--connections', HANDSHAKES, '--requests', 0)
    return (server.cpu_s() - before) * 1e6 / HANDSHAKES


def idle_kb(server, encrypted):
    """Resident KB of the server for each connection that has said PING once."""
    context = ssl.create_default_context()
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    kept, before = [], server.rss()
    for _ in range(IDLE):
        sock = socket.create_connection(('127.0.0.1', server.tls_port if encrypted else server.port))
        kept.append(context.wrap_socket(sock) if encrypted else sock)
        kept[-1].sendall(b'PING\r\n')
        kept[-1].recv(100)
    grown = server.rss() - before
    for sock in kept:
        sock.close()
    return grown / IDLE / 1024


def waiting(server, seconds, storms):
    """ms that all but one in a thousand requests take."""
    over = threading.Event()

    def storm():
        began, made = time.monotonic(), 0
        while not over.is_set():
            due = int((time.monotonic() - began) * STORM_PER_S) - made
            if due > 0:
                server.load('--port', server.tls_port, '--tls', '--connections', due, '--requests', 0, idle=True)
                made += due
            time.sleep(0.05)

    thread = threading.Thread(target=storm)
    if storms:
        thread.start()
    run = server.slice('--port', server.tls_port, '--tls', '--connections', 20, '--open-rate', 2000, '--duration',
                       seconds)
    over.set()
    if storms:
        thread.join()
    return run['latency_us']['p99.9'] / 1000


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument('--peers', default='redis,valkey')
    parser.add_argument('--rounds', type=int, default=5)
    parser.add_argument('--seconds', type=float, default=1)
    parser.add_argument('--shards', type=int, default=1)
    parser.add_argument('--bits', type=int, default=2048)
    options = parser.parse_args()
    folder = tempfile.mkdtemp(prefix='weft-bench-')
    subprocess.run([os.path.join(servers.ROOT, 'test', 'certificates.sh'), folder,
                    'server:30:%s' % (options.bits or '')], check=True)
    started = []

    def line(name, measure, unit='us', choose=statistics.median):
        figures = {server.name: [] for server in started}
        for _ in range(options.rounds):
            for server in started:
                server.resume()
                figures[server.name].append(measure(server))
                server.pause()
        medians = {who: choose(values) for who, values in figures.items()}
        peers = [median for who, median in medians.items() if who != 'weft']
        ratio = '   weft / best peer: %.2f' % (medians['weft'] / min(peers)) if peers else ''
        shown = '   '.join('%s %.2f %s' % (who, median, unit) for who, median in medians.items())
        print('%-28s%s%s' % (name, shown, ratio), flush=True)

    try:
        for spec in [weft_spec('weft', options.shards)] + find_peers(options.peers.split(',')):
            started.append(start(spec, folder))
            started[-1].load('--requests', 0, '--preload=string', '--keys', 100000)
            started[-1].pause()
        line('idle plain connection', lambda server: idle_kb(server, False), 'KB', max)
        line('idle TLS connection', lambda server: idle_kb(server, True), 'KB', max)
        for mix in ('get', 'set'):
            for pipeline in (1, 16):
                for way in ('plain', 'TLS'):
                    tls = ['--port', 0, '--tls'] if way == 'TLS' else []

                    def measure(server):
                        words = [server.tls_port if w == 0 else w for w in tls]
                        run = server.slice('--duration', options.seconds, '--mix', mix, '--pipeline', pipeline, *words)
                        return run['server_cpu_ns_per_request'] / 1000
                    line('%s P=%d %s' % (mix.upper(), pipeline, way), measure)
        line('handshake', shake_hands)
        line('p99.9, no storm', lambda server: waiting(server, 2 * options.seconds, False), 'ms')
        line('p99.9, storm of handshakes', lambda server: waiting(server, 2 * options.seconds, True), 'ms')
    finally:
        for server in started:
            server.stop()
        shutil.rmtree(folder)


if __name__ == '__main__':
    main()
