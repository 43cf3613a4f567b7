"""Waits until the members of a cluster are at rest. Cluster.settle() is the usual way to call it.

The nodes themselves say which features they use. The conditions, in order:

    ready     each node answers commands, though it may lack a home
    linked    each has a link to every other one, and knows that it serves
    home      with home keys: all vote, they agree on the patterns and on a home that answers, and no keys move
    placed    each serves just its assigned partitions, repairs none, and knows what the others serve
    settings  with cluster-shared-settings: all have applied and stored the same users and directives

It writes nothing, and does not wait for writes to arrive: see Cluster.wait_equal() and wait_stable().
"""
import io
import pathlib

from harness import wait_for
from queries import info, pairs
import resp

CONDITIONS = ('ready', 'linked', 'home', 'placed', 'settings')
PARTITIONS = 256


class Unsettled(Exception):
    pass


def stored_settings(directory):
    """The entries of a node's file by name (src/cluster/settings/file.c)."""
    path = pathlib.Path(directory, 'weft-data', 'settings')
    body = path.read_bytes()[1:-4] if path.exists() else b''
    stream, entries = io.BytesIO(body), {}

    def read_string():
        length = shift = 0
        while (byte := stream.read(1)[0]) & 128:
            length, shift = length | (byte & 127) << shift, shift + 7
        return stream.read(length | byte << shift)

    while stream.tell() < len(body):
        name = read_string()
        entries[name] = read_string()
        stream.read(16)     # two digests
    # What a peer has read from its configuration is stored only together with the next change.
    # Each node forgets deleted users by itself (forgetting.c): their entries end with the value "b".
    deleted = {name[1:] for name, entry in entries.items() if name[:1] == b'u' and entry.endswith(b'\0\1b')}
    return {name: entry for name, entry in entries.items()
            if name[:1] not in b'bh' and not (name[:1] in b'uU' and name[1:] in deleted)}


class Member:
    """One server, with a connection that is kept between polls, and its latest INFO cluster."""

    def __init__(self, name, server, login):
        self.name, self.server, self.login = name, server, login
        self.conn, self.info = None, {}

    def __call__(self, *words, tolerates=lambda error: False):
        """The reply, or None for an error that it tolerates."""
        try:
            if not self.conn:
                self.conn = self.server.conn()
                if self.login:
                    self.conn('AUTH', *self.login)
            reply = self.conn.call(*words)
        except (OSError, resp.ConnectionClosed, resp.ReplyError) as error:
            self.close()    # a starting node closes the clients of a user that it changes
            raise Unsettled('node %s does not answer: %r' % (self.name, error)) from None
        if reply[0] != '-':
            return resp.plain(reply)
        self.require(tolerates(reply[1]), 'answers %s with %r' % (words[0], reply[1]))
        return None

    def close(self):
        if self.conn:
            self.conn.close()
        self.conn = None

    def config(self, name):
        return pairs(self('CONFIG', 'GET', name)).get(name.encode(), b'').decode()

    def field(self, name):
        """Empty if its release lacks the field."""
        return self.info.get('cluster_' + name, '')

    def require(self, holds, otherwise):
        if not holds:
            raise Unsettled('node %s %s' % (self.name, otherwise))

    def expect(self, name, wanted):
        self.require(self.field(name) == str(wanted), 'has cluster_%s:%s, not %s' % (name, self.field(name), wanted))


class Check:
    """Has a method for each of CONDITIONS, which raises Unsettled."""

    def __init__(self, members, is_subset, copies, patterns):
        self.members, self.first = members, members[0]
        self.is_subset, self.copies, self.patterns = is_subset, copies, patterns
        self.failed = None

    def obstacle(self, conditions):
        """None if all hold in one pass. Polls repeat only the condition that failed last, until it holds."""
        try:
            for names in [[self.failed]] * bool(self.failed) + [conditions]:
                self.failed = 'ready'
                for m in self.members:
                    m.info = info(m, 'cluster')
                for self.failed in names:
                    getattr(self, self.failed)()
        except Unsettled as cause:
            return '%s: %s' % (self.failed, cause)
        return None

    def ready(self):
        for m in self.members:
            m('DBSIZE', tolerates=lambda error: error.startswith(b'CLUSTERDOWN') and b'home' in error)

    def linked(self):
        for m in self.members:
            for name in ('peer' + other.field('node_id') for other in self.members if other is not m):
                peer = m.info.get(name, '')
                m.require('state=serving' in peer and 'link=up' in peer, 'has %s:%s' % (name, peer))

    def home(self):
        if not self.patterns and not any(
                m.field('home_keys') or m.field('home_voters') or m.field('home_keys_moving') == '1'
                for m in self.members):
            return
        by_id = {m.field('node_id'): m for m in self.members}
        voters = set(by_id)
        if self.is_subset:
            voters.update(x for x in self.first.field('home_voters').split(',') if 'peer' + x in self.first.info)
        if 2 * len(by_id) <= len(voters) and self.patterns is None:
            return      # a minority cannot elect one
        home = self.first.field('home')
        for m in self.members:
            m.expect('home_voters', ','.join(sorted(voters, key=int)))
            m.expect('home_voter', 1)
            m.require(m.field('home') in by_id, 'has cluster_home:' + m.field('home'))
            m.expect('home', home)
            m.expect('home_keys', self.first.field('home_keys') if self.patterns is None else self.patterns)
            m.expect('home_keys_moving', 0)
        by_id[home].require(by_id[home].config('cluster-witness') != 'yes', 'is a witness, and has yet to hand over')
        for m in self.members:
            m('DBSIZE')

    def placed(self):
        members = [m for m in self.members if m.field('partitions_served')]     # 0.1.0 has no placement
        served = {int(m.field('node_id')): int(m.field('partitions_served')) for m in members}
        for m in members:
            m.expect('replication_factor', members[0].field('replication_factor'))
            for name in 'moving', 'unserved', 'lacking':
                m.expect('partitions_' + name, 0)
            for name in 'held', 'served':
                m.expect('partitions_' + name, m.field('partitions_assigned'))
        if self.copies is not None and sum(served.values()) != self.copies * PARTITIONS:
            raise Unsettled('the nodes serve %r partitions, which is not %d of each' % (served, self.copies))
        for m in members:
            if m.config('consistency') != 'causal':     # such a node shows `all`, whatever the cluster's factor
                m.expect('replication_factor', m.config('cluster-replication-factor').replace('all', '0'))
            seen = {row[b'id']: row[b'partitions'].count(b'S') for row in map(pairs, m('CLUSTER', 'PLACEMENT'))}
            m.require(served.items() <= seen.items(), 'sees %r partitions served, not %r' % (seen, served))

    def settings(self):
        sharing = [m for m in self.members if m.config('cluster-shared-settings') == 'yes']

        def require_none_pending():
            for m in sharing:   # without DEBUG, the files are the only evidence
                m.require(not m('DEBUG', 'SETTINGS-PENDING', tolerates=lambda error: error.startswith(b'ERR')),
                          'has settings to store or apply')
        require_none_pending()  # so each change is in the file of the node that made it
        files = [(m, stored_settings(m.config('dir'))) for m in sharing if hasattr(m.server, 'dir')]
        for (other, theirs), (m, own) in zip(files, files[1:]):
            names = sorted({name for name, _ in own.items() ^ theirs.items()})
            m.require(not names, 'and node %s have stored different entries for %r' % (other.name, names))
        require_none_pending()  # so what has arrived meanwhile is in force


def settle(servers, *, is_subset=False, up_to='settings', copies=None, patterns=None, login=(), seconds=60):
    """Returns the ID of the home, or None. `servers` maps names to anything with a conn().

    is_subset         other members are down or cut off, and may be voters too
    up_to             the last of CONDITIONS to wait for
    copies, patterns  also requires so many copies of each partition on these nodes, or this cluster-home-keys
    login             the arguments of AUTH
    """
    members = [Member(name, server, login) for name, server in servers.items()]
    check, conditions = Check(members, is_subset, copies, patterns), CONDITIONS[:CONDITIONS.index(up_to) + 1]
    try:
        wait_for(lambda: check.obstacle(conditions), None, 'what keeps the cluster from settling', seconds)
    finally:
        for m in members:
            m.close()
    return int(check.first.field('home') or 0) or None
