#!/usr/bin/python3
"""Runs a local cluster whose network you can partition and delay: `make cluster`.

    tools/cluster.py [--topology active-active] [--nodes 3] [--sites 2] [--port 7001] [weft-server ARGUMENT ...]

Node N serves clients at 127.0.0.1:PORT+N-1. Commands are read from standard input; type `help` to list them. At the
end of input the nodes stop, and their temporary data and logs are deleted. See README.md for a walkthrough.
With --sites, the sites a, b and c have two nodes each by default, and are 40 ms apart in each direction.
"""
import argparse
import os
import re
import shutil
import socket
import subprocess
import sys
import tempfile
import time

ROOT = os.path.dirname(os.path.dirname(os.path.abspath(__file__)))
sys.path.insert(0, os.path.join(ROOT, 'test', 'support'))
from relay import Network  # noqa: E402
from resp import Conn, ReplyError  # noqa: E402
import topologies  # noqa: E402

HELP = """  cut 3          isolate node 3 from all other nodes
  cut 1 2        cut the link between nodes 1 and 2
  cut b          cut site b off from the other sites
  heal           restore all links
  delay 50       delay traffic between nodes, or between sites, by 50 ms each way; 0 removes the delay
  kill 2         kill node 2 (kill -9)
  start 2        start node 2 again
  status         show each node's state and its view of its peers
  quit           stop all nodes"""


class Nodes:
    def __init__(self, topology, count, sites, port, args):
        self.topology = topology
        self.sites = {node: 'abc'[(node - 1) * sites // count] for node in range(1, count + 1) if sites}
        self.dir, self.port, self.args = tempfile.mkdtemp(prefix='weft-cluster-'), port, args
        self.processes, self.links = {}, {}
        for node in range(1, count + 1):
            with socket.socket() as s:
                s.bind(('127.0.0.1', 0))
                self.links[node] = s.getsockname()[1]
            os.mkdir(os.path.join(self.dir, str(node)))
        self.network = Network(self.links)
        self.delay(40 if sites else 0)
        for node in self.links:
            self.start(node)

    def start(self, node):
        if node in self.processes and self.processes[node].poll() is None:
            return
        seeds = ','.join(map(self.network.address, self.links))
        folder = os.path.join(self.dir, str(node))
        member = ['--cluster-node-id', node, '--cluster-port', self.links[node], '--cluster-seeds', seeds,
                  '--cluster-announce-bus-port', self.network.port(node), '--cluster-secret', 'known to all three',
                  # A single node would wait for CLUSTER CREATE.
                  *(['--cluster-name', 'demo'] if len(self.links) > 1 else []), '--cluster-start-wait-ms', 1000,
                  *(['--cluster-site', self.sites[node]] if self.sites else [])]
        words = ['--topology', self.topology, '--port', self.port + node - 1, '--dir', folder,
                 *(member if self.topology != 'single' else []), '--enable-debug-command', 'local', *self.args]
        with open(os.path.join(folder, 'log'), 'ab') as log:
            self.processes[node] = subprocess.Popen([os.path.join(ROOT, 'build', 'weft-server'), *map(str, words)],
                                                    stdout=log, stderr=log, start_new_session=True)

    def delay(self, ms):
        if self.sites:
            self.network.delay_between(self.sites, ms / 1000)
        else:
            self.network.delay_s = ms / 1000

    def cut_site(self, site):
        for a, b in self.network.delays:
            if self.sites[a] == site:
                self.network.cut(a, b)

    def kill(self, node):
        self.processes[node].kill()

    def state(self, node):
        """A line about it. It counts the node's own keys, since DBSIZE may need nodes that are cut off."""
        if self.processes[node].poll() is not None:
            return 'not running'
        try:
            with Conn(self.port + node - 1, timeout=2) as c:
                text = c('INFO', 'cluster', 'keyspace').decode()
        except (OSError, ReplyError):
            return 'not responding'
        fields = dict(x.split(':', 1) for x in text.splitlines() if ':' in x)
        keys = sum(map(int, re.findall(r'^db\d+:keys=(\d+)', text, re.M)))
        state = fields.get('cluster_state', 'serving')
        if fields.get('cluster_home_keys'):
            home = fields['cluster_home']
            state = 'no home' if home == '0' else '%s, node %s is the home' % (state, home)
        peers = [(name[4:], dict(x.split('=', 1) for x in value.split(','))) for name, value in fields.items()
                 if name.startswith('peer')]
        return '%s, %s keys; %s' % (state, keys, ', '.join(
            'node %s %s' % (n, '%s ms behind' % p['lag_ms'] if p['link'] == 'up' else 'unreachable')
            for n, p in peers) or 'no peers')

    def status(self):
        for node in self.links:
            site = '   site ' + self.sites[node] if self.sites else ''
            print('  node %d%s   redis-cli -p %d   %s' % (node, site, self.port + node - 1, self.state(node)))

    def stop(self):
        for process in self.processes.values():
            process.terminate()
        for process in self.processes.values():
            process.wait()
        shutil.rmtree(self.dir, ignore_errors=True)


def obey(nodes, words):
    """False: it is the end."""
    if len(words) == 2 and words[0] == 'cut' and words[1] in nodes.sites.values():
        nodes.cut_site(words[1])
        return True
    name, numbers = words[0], [int(w) for w in words[1:]]
    if name in ('quit', 'exit'):
        return False
    if name == 'status' and not numbers:
        nodes.status()
    elif name == 'heal' and not numbers:
        nodes.network.heal()
    elif name == 'delay' and len(numbers) == 1:
        nodes.delay(numbers[0])
    elif name == 'cut' and len(numbers) == 2 and all(n in nodes.links for n in numbers):
        nodes.network.cut(*numbers)
    elif len(numbers) == 1 and numbers[0] in nodes.links and name in ('cut', 'kill', 'start'):
        {'cut': nodes.network.isolate, 'kill': nodes.kill, 'start': nodes.start}[name](*numbers)
    else:
        print(HELP)
    return True


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument('--topology', default='active-active', choices=topologies.NAMES)
    parser.add_argument('--nodes', type=int, choices=range(1, 10), help='default: 3, or 1 with the topology single')
    parser.add_argument('--sites', type=int, default=0, choices=(2, 3))
    parser.add_argument('--port', type=int, default=7001)
    options, args = parser.parse_known_args()
    count = options.nodes or 2 * options.sites or (1 if options.topology == 'single' else 3)
    if options.topology == 'single' and count > 1:
        parser.error('the topology single has one node')
    if options.topology == 'consistent' and count == 1:
        parser.error('the topology consistent needs more than one node')
    if options.sites > count:
        parser.error('each site needs a node')
    nodes = Nodes(options.topology, count, options.sites, options.port, args)
    try:
        for _ in range(100):
            time.sleep(0.1)
            if all(nodes.state(n).startswith('serving') for n in nodes.links):
                break
        nodes.status()
        print(HELP)
        print('> ', end='', flush=True)
        for line in sys.stdin:
            try:
                if line.split() and not obey(nodes, line.split()):
                    break
            except ValueError:
                print(HELP)
            print('> ', end='', flush=True)
    except KeyboardInterrupt:
        pass
    finally:
        nodes.stop()


if __name__ == '__main__':
    main()
