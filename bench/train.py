#!/usr/bin/env python3
"""Runs common loads on an instrumented server, whose counts guide the compiler in `make optimized`.

    bench/train.py SERVER

It uses a Unix socket, so a build needs no network and no free port. Code that no load reaches is optimized as usual.
"""
import os
import shlex
import socket
import subprocess
import sys
import tempfile
import time

from servers import BENCH

TIMEOUT_S = 300
LIMITER = 'return(redis.call([[INCR]],KEYS[1])+redis.call([[EXPIRE]],KEYS[1],ARGV[1]))'
TYPES = ('incr:3,lpush:2,rpush,lpop,rpop:2,lrange,sadd:3,srem,sismember,hset:3,hget:2,hdel,zadd:3,zrem,zscore,zrank,'
         'zrange,zincrby')
LOADS = [
    '--requests 300000 --pipeline 16 --mix get --preload',
    '--requests 200000 --pipeline 16 --mix set',
    '--requests 60000 --mix get:4,set:2,ping',
    '--requests 100000 --pipeline 16 --mix set --ttl 1-9',
    '--requests 60000 --pipeline 4 --mix mget:4,mset,del,exists,expire --resp 3',
    '--requests 100000 --pipeline 4 --mix get,set --value-size 20-2000 --ttl 1-9 --dist zipf:0.99',
    '--requests 2000 --mix get,set --value-size 20000-200000 --keys 100',
    f'--requests 400000 --pipeline 16 --mix {TYPES} --collections 500 --elements 100 --value-size 16 --preload',
    f'--requests 100000 --pipeline 16 --mix {TYPES} --collections 5 --elements 10000 --value-size 16 --preload',
    f'--requests 60000 --pipeline 16 --command "EVAL {LIMITER} 1 limit:__key__ 60" '
    '--command "XADD log MAXLEN ~ 1000 * f __data__" --command "PUBLISH news __data__"',
]
SETTINGS = [
    '--shards 1',
    '--shards 2 --gather-clients no --io epoll --maxmemory 24mb --maxmemory-policy allkeys-lru',
    '--shards 2 --appendonly yes',
]


def await_ready(server: 'subprocess.Popen[bytes]', path: str) -> None:
    deadline = time.monotonic() + TIMEOUT_S
    while server.poll() is None and time.monotonic() < deadline:
        with socket.socket(socket.AF_UNIX) as client:
            client.settimeout(TIMEOUT_S)
            if client.connect_ex(path) == 0:
                client.sendall(b'DBSIZE\r\n')
                if client.recv(100).startswith(b':'):
                    return
        time.sleep(0.02)
    sys.exit('train.py: the server did not start')


def train(program: str, settings: str, directory: str) -> None:
    path = os.path.join(directory, 'socket')
    # The builder's own WEFT_* variables could make this server join a cluster or write to an archive.
    environment = {name: value for name, value in os.environ.items() if not name.startswith('WEFT_')}
    server = subprocess.Popen([program, '--port', '0', '--unixsocket', path, '--dir', directory, '--save', '',
                               '--logfile', os.path.join(directory, 'log'), *settings.split()], env=environment)
    try:
        await_ready(server, path)
        for load in LOADS:
            subprocess.run([BENCH, '--quiet', '--socket', path, *shlex.split(load)], stdout=subprocess.DEVNULL,
                           check=True, timeout=TIMEOUT_S)
    finally:
        server.terminate()
        status = server.wait(TIMEOUT_S)
    if status:
        sys.exit(f'train.py: the server ended with status {status}, so its counts are missing')


def main() -> None:
    if len(sys.argv) != 2 or sys.argv[1].startswith('-'):
        sys.exit(__doc__)
    for settings in SETTINGS:
        with tempfile.TemporaryDirectory(prefix='weft-train-') as directory:
            train(sys.argv[1], settings, directory)


if __name__ == '__main__':
    main()
