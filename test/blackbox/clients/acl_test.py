#!/usr/bin/python3
"""Access control beside a real Redis 8.0 and a judge of its own (acl_judge.py): random users, rules and commands. All
three have to decide alike, and all texts have to be the same. Then what a single server shows: rights that change
while clients work, files, the log, who is let in.

    test/blackbox/clients/acl_test.py [--server PATH] [--shards N] [name ...]
    WEFT_ACL_DECISIONS=1000000 WEFT_ACL_SEED=7 test/blackbox/clients/acl_test.py decisions
"""
import os
import random
import re
import sys
import threading
import time

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'support'))
from acl_judge import Judge  # noqa: E402
from harness import Suite, equal, reference, true, wait_until  # noqa: E402
from resp import ConnectionClosed, ReplyError  # noqa: E402
from server import ServerFailed  # noqa: E402

suite = Suite('access control')
DECISIONS = int(os.environ.get('WEFT_ACL_DECISIONS', '40000'))
SEED = int(os.environ.get('WEFT_ACL_SEED', '1'))

# K: a key, C: a channel, P: a pattern of channels. Those before the empty line can also be run: they answer without
# waiting, and end no connection.
COMMANDS = '''
GET K|SET K 1|SET K 1 GET|SET K 1 EX 100|GETSET K 1|GETDEL K|GETEX K|GETEX K PERSIST|APPEND K x|STRLEN K|SETNX K 1
INCR K|DECRBY K 2|INCRBYFLOAT K 1.5|MGET K K K|MSET K 1 K 2|MSETNX K 1 K 2|SETRANGE K 1 x|GETRANGE K 0 1
SUBSTR K 0 1|LCS K K|PSETEX K 1000 x|DEL K|DEL K K|UNLINK K|EXISTS K K|TOUCH K K|TYPE K|TTL K|PTTL K|EXPIRE K 100
PERSIST K|EXPIRETIME K|RENAME K K|RENAMENX K K|COPY K K|OBJECT ENCODING K|OBJECT FREQ K|MEMORY USAGE K|DUMP K
RESTORE K 0 x|SORT K|SORT K STORE K|SORT K LIMIT 0 1 STORE K|SORT_RO K|BITCOUNT K|BITPOS K 1|GETBIT K 1|SETBIT K 1 1
BITOP NOT K K|BITFIELD K GET u8 0|BITFIELD K SET u8 0 1|BITFIELD K GET u8 0 INCRBY u8 0 1|BITFIELD_RO K GET u8 0
LPUSH K x|RPUSHX K x|LPOP K|RPOP K 2|LRANGE K 0 1|LLEN K|LINDEX K 0|LINSERT K BEFORE a b|LSET K 0 x|LREM K 0 x
LTRIM K 0 1|LPOS K x|LMOVE K K LEFT LEFT|RPOPLPUSH K K|LMPOP 2 K K LEFT|LMPOP 1 K RIGHT COUNT 2|HSET K f v|HGET K f
HMGET K f g|HDEL K f|HGETALL K|HLEN K|HKEYS K|HEXISTS K f|HINCRBY K f 1|HSETNX K f v|HSTRLEN K f|HRANDFIELD K
HSCAN K 0|HEXPIRE K 100 FIELDS 1 f|HTTL K FIELDS 1 f|HPERSIST K FIELDS 1 f|HGETDEL K FIELDS 1 f|SADD K a|SREM K a
SISMEMBER K a|SMEMBERS K|SCARD K|SPOP K|SRANDMEMBER K|SMOVE K K a|SINTER K K|SINTERCARD 2 K K|SUNION K K|SDIFF K K
SINTERSTORE K K K|SUNIONSTORE K K|SDIFFSTORE K K K|SSCAN K 0|SMISMEMBER K a b|ZADD K 1 a|ZREM K a|ZSCORE K a
ZRANGE K 0 1|ZRANGESTORE K K 0 1|ZCARD K|ZINCRBY K 1 a|ZRANK K a|ZCOUNT K 0 1|ZUNION 2 K K|ZUNIONSTORE K 2 K K
ZINTERSTORE K 1 K|ZINTER 1 K|ZDIFF 2 K K|ZDIFFSTORE K 2 K K|ZINTERCARD 2 K K|ZPOPMIN K|ZPOPMAX K 2|ZMPOP 2 K K MIN
ZRANDMEMBER K|ZSCAN K 0|ZREMRANGEBYRANK K 0 1|ZLEXCOUNT K - +|ZMSCORE K a|GEOADD K 1 1 a|GEOPOS K a|GEODIST K a b
GEOSEARCH K FROMLONLAT 0 0 BYRADIUS 1 m|GEORADIUS K 0 0 1 m|GEORADIUS K 0 0 1 m STORE K
GEOSEARCHSTORE K K FROMLONLAT 0 0 BYRADIUS 1 m|GEORADIUS_RO K 0 0 1 m|GEOHASH K a|PFADD K a|PFCOUNT K K
PFMERGE K K K|XADD K * f v|XLEN K|XRANGE K - +|XREAD STREAMS K K 0 0|XREAD COUNT 1 STREAMS K 0|XDEL K 1-1
XTRIM K MAXLEN 1|XGROUP CREATE K g 0|XGROUP DESTROY K g|XINFO STREAM K|XACK K g 1-1|XPENDING K g
XREADGROUP GROUP g c STREAMS K >|XREADGROUP GROUP g c COUNT 1 STREAMS K K > >|XAUTOCLAIM K g c 0 0|XSETID K 1-1
EVAL return 0|EVAL r 1 K|EVALSHA x 2 K K v|EVAL_RO r 1 K|PUBLISH C x|SPUBLISH C x|PING|ECHO x|SELECT 0|SELECT 1|TIME
DBSIZE|KEYS none|SCAN 0|RANDOMKEY|CONFIG GET port|CONFIG RESETSTAT|CLIENT ID|CLIENT GETNAME|CLIENT SETNAME x
CLIENT NO-TOUCH OFF|CLIENT LIST|OBJECT HELP|COMMAND COUNT|COMMAND GETKEYS GET x|ACL WHOAMI|ACL CAT|ACL GENPASS
ACL USERS|SLOWLOG LEN|SLOWLOG RESET|LATENCY RESET|MEMORY DOCTOR|SCRIPT EXISTS x|INFO server|LASTSAVE|PUBSUB CHANNELS
PUBSUB NUMSUB C|FLUSHDB|WAIT 0 0|FUNCTION LIST|HELLO|UNWATCH|WATCH K K

MULTI|EXEC|DISCARD|AUTH a b|QUIT|RESET|MONITOR|SHUTDOWN|SUBSCRIBE C C|PSUBSCRIBE P P|SSUBSCRIBE C|UNSUBSCRIBE C
PUNSUBSCRIBE P|SUNSUBSCRIBE C|BLPOP K K 0|BRPOP K 0|BLMOVE K K LEFT LEFT 0|BRPOPLPUSH K K 0|BLMPOP 0 2 K K LEFT
BZPOPMIN K 0|BZMPOP 0 1 K MIN|CONFIG SET port 1|CONFIG REWRITE|DEBUG SLEEP 0|CLIENT KILL ID 1|CLIENT PAUSE 1
SWAPDB 0 1|MIGRATE h 1 K 0 1|REPLICAOF NO ONE|SAVE|BGSAVE|FLUSHALL|ACL SETUSER x|ACL LOG|CLUSTER INFO|MODULE LIST
FAILOVER|PSYNC a 1|FUNCTION LOAD x|FCALL f 1 K|SCRIPT FLUSH|SCRIPT KILL|ASKING|READONLY|ROLE|BGREWRITEAOF|MOVE K 1
SYNC|LOLWUT|CLIENT REPLY ON
'''
RUNNABLE, OTHERS = ([line.split() for line in part.replace('\n', '|').split('|') if line]
                    for part in COMMANDS.split('\n\n'))
NAMES = ['a', 'ab', 'abc', 'b', 'ba', 'user:1', 'user:2', 'user:1:name', 'queue', 'long:name:of:a:key', 'x]y', 'a*']
PATTERNS = ['a*', 'b?', 'ab', '*', 'user:*', 'user:1*', '[ab]*', '[^a]*', '*name*', 'long:name:of:a:*', 'queue', 'x*y',
            '?', 'a\\*', 'user:[12]', '*:1', 'long:nam*', 'lo*']

ODD_RULES = """+ - +@ ~ & %~a %R~ %RW %rw~a ( ) () (~a +get) #x >a <a >b !x nopass resetpass on off reset bogus
    clearselectors skip-sanitize-payload sanitize-payload +config|get|x +config|nope -get|x +GET +@READ +get| ON AllKeys
    +config -config|set #ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad
    """.split() + ['', '~a b', '(~a +get)', '(~a &c* +@all)']


def some_rule(draw, judge):
    """A rule for a selector, or for the user's own one."""
    names = [c.name for c in judge.every()]
    kind = draw.randrange(12)
    sign = draw.choice('++-')
    if kind < 3:
        return sign + '@' + draw.choice(sorted(judge.categories))
    if kind < 6:
        return sign + draw.choice(names)
    if kind == 6:
        return '+' + draw.choice(['select|0', 'select|1', 'get|a', 'ping|x', 'eval|r', 'publish|queue'])
    if kind < 9:
        return draw.choice(['~', '~', '%R~', '%W~', '%RW~']) + draw.choice(PATTERNS)
    if kind == 9:
        return '&' + draw.choice(PATTERNS)
    return draw.choice(['allkeys', 'resetkeys', 'allchannels', 'resetchannels', '+@all', '-@all', 'allcommands', '~*',
                        'nocommands', '+@all'])


def some_rules(draw, judge, count):
    """Without those that are refused: patterns behind "all"."""
    rules, all_keys, all_channels = [], False, False
    while len(rules) < count:
        rule = some_rule(draw, judge)
        if rule in ('allkeys', '~*', 'resetkeys'):
            all_keys = rule != 'resetkeys'
        elif rule in ('allchannels', '&*', 'resetchannels'):
            all_channels = rule != 'resetchannels'
        elif (rule[0] in '~%' and all_keys) or (rule[0] == '&' and all_channels):
            continue
        rules.append(rule)
    return rules


def some_user(draw, judge):
    rules = ['on', 'nopass'] + some_rules(draw, judge, draw.randrange(1, 12))
    for _ in range(draw.choice([0, 0, 0, 1, 1, 2, 3])):
        rules.append(some_rules(draw, judge, draw.randrange(1, 6)))
    return rules


def some_command(draw, templates):
    def word(w):
        return draw.choice(PATTERNS if w == 'P' else NAMES) if w in ('K', 'C', 'P') else w
    return [word(w).encode() for w in draw.choice(templates)]


def set_user(name, rules):
    return ['ACL', 'SETUSER', name, 'reset'] + ['(%s)' % ' '.join(r) if isinstance(r, list) else r for r in rules]


def judge_of(redis):
    judge = Judge(redis)
    judge.categories = {x.decode() for x in redis('ACL', 'CAT')}
    return judge


def verdict_of(reply):
    """What ACL DRYRUN, or a command that was run, says about rights."""
    kind, text = reply
    if kind == '+' and text == b'OK':
        return 'ok'
    for sign, verdict in ((b"' command", 'command'), (b"' key", 'key'), (b"' channel", 'channel')):
        if kind == '$' and text.endswith(sign):
            return verdict
    return '?'


def refusal_of(reply):
    kind, text = reply
    if kind != '-' or not text.startswith(b'NOPERM'):
        return 'ok'
    return next((v for v in ('key', 'channel') if text.endswith(b'access a ' + v.encode())), 'command')


@suite.test
def decisions(t):
    """ACL DRYRUN here and there, and the judge."""
    mine, theirs = t.server.conn(), reference().conn()
    draw, judge, made = random.Random(SEED), judge_of(theirs), 0
    print('    seed %d' % SEED, flush=True)
    verdicts = {'ok': 0, 'command': 0, 'key': 0, 'channel': 0}
    while made < DECISIONS:
        rules = some_user(draw, judge)
        user, setting = judge.user(rules), set_user('u', rules)
        equal(mine.call(*setting), theirs.call(*setting), 'seed %d: %s' % (SEED, setting))
        commands = [some_command(draw, RUNNABLE if draw.random() < .8 else OTHERS) for _ in range(500)]
        lines = [['ACL', 'DRYRUN', 'u', *command] for command in commands]
        for command, here, there in zip(commands, mine.pipeline(lines), theirs.pipeline(lines)):
            said = judge.decide(user, command)
            verdicts[said] += 1
            if here != there or verdict_of(here) != said:
                raise AssertionError('seed %d: user %s: %s: weft says %r, Redis %r, the judge %s' % (
                    SEED, ' '.join(setting[4:]), b' '.join(command), here, there, said))
        equal(mine.call('ACL LIST'), theirs.call('ACL LIST'), 'seed %d' % SEED)
        equal(mine.call('ACL GETUSER u'), theirs.call('ACL GETUSER u'), 'seed %d' % SEED)
        made += len(commands)
    print('    %d decisions: %s' % (made, verdicts), flush=True)
    true(min(verdicts.values()) > made // 500, 'every verdict is met')


@suite.test
def what_runs(t):
    """The same commands run by the user himself, alone, in MULTI and from a script: the judge is obeyed everywhere."""
    admin, mine, judge = t.server.conn(), t.server.conn(), judge_of(reference().conn())
    draw = random.Random(SEED)
    for _ in range(60):
        rules = some_user(draw, judge) + ['+multi', '+exec', '+eval']
        setting = set_user('w', rules)
        equal(admin.call(*setting), ('+', b'OK'))
        user = judge.user(rules)
        equal(mine.call('AUTH', 'w', 'x'), ('+', b'OK'))
        commands = [some_command(draw, RUNNABLE) for _ in range(100)]
        commands = [c for c in commands if c[0] not in (b'HELLO', b'SELECT', b'WATCH', b'UNWATCH')]
        said = [judge.decide(user, command) for command in commands]
        for command, verdict, reply in zip(commands, said, mine.pipeline(commands)):
            equal(refusal_of(reply), verdict, 'seed %d: %s: %s: %r' % (SEED, setting, command, reply))
        allowed = [c for c, verdict in zip(commands, said) if verdict == 'ok']
        replies = mine.pipeline([['MULTI'], *allowed, ['EXEC']])
        true(replies[-1][0] == '*', 'all that is allowed is queued and runs: %r' % (replies[-1],))
        true(not any(refusal_of(r) != 'ok' for r in replies[-1][1]), 'seed %d: EXEC refuses nothing' % SEED)
        scripts = [['EVAL', 'return redis.pcall(unpack(ARGV))', 0, *command] for command in commands]
        for command, verdict, reply in zip(commands, said, mine.pipeline(scripts)):
            refused = reply[0] == '-' and b'ACL failure in script' in reply[1]
            if reply != ('-', b'ERR This Redis command is not allowed from script'):
                equal(refused, verdict != 'ok', 'seed %d: %s in a script: %s: %r' % (SEED, setting, command, reply))


@suite.test
def texts(t):
    """Random rules, good and bad: every answer and description is the real server's."""
    mine, theirs = t.server.conn(), reference().conn()
    draw, judge = random.Random(SEED), judge_of(theirs)
    for c in (mine, theirs):
        c('ACL', 'DELUSER', 'u', 'w')
    for i in range(1500):
        rules = [draw.choice(ODD_RULES) if draw.random() < .3 else some_rule(draw, judge)
                 for _ in range(draw.randrange(1, 5))]
        line = ['ACL', 'SETUSER', draw.choice(['t1', 't2', 't3'])] + rules
        equal(mine.call(*line), theirs.call(*line), 'seed %d: %r' % (SEED, line))
        if i % 4 == 0:
            equal(mine.call('ACL LIST'), theirs.call('ACL LIST'), 'seed %d: after %r' % (SEED, line))
            equal(mine.call('ACL GETUSER t1'), theirs.call('ACL GETUSER t1'))
        if i % 50 == 0:
            for c in (mine, theirs):
                c('ACL', 'DELUSER', 't1', 't2', 't3')


@suite.spread_test
def rights_change_under_load(t):
    """Who has been told that a right is gone never sees anybody use it again, on any shard."""
    server = t.server
    admin = server.conn()
    admin('ACL SETUSER busy on nopass ~* +@all')
    stop, problems = threading.Event(), []
    allowed = [[True]]  # a new list with each change: it may come and go within one pipeline

    def work(i):
        with server.conn() as c:
            c('AUTH', 'busy', 'x')
            while not stop.is_set():
                before = allowed[0]
                replies = c.pipeline([['INCR', 'k%d' % i]] * 20)
                after = allowed[0]
                refused = {refusal_of(r) == 'command' for r in replies}
                if before and before is after and refused != {not before[0]}:
                    problems.append('%s, though allowed is %s' % (refused, before[0]))
    threads = [threading.Thread(target=work, args=(i,), daemon=True) for i in range(8)]
    for thread in threads:
        thread.start()
    for i in range(150):
        allowed[0] = None
        admin('ACL SETUSER busy %sincr' % ('-' if i % 2 == 0 else '+'))
        allowed[0] = [i % 2 == 1]
        time.sleep(.005)
    stop.set()
    for thread in threads:
        thread.join(60)
    equal(problems[:3], [])


@suite.spread_test
def deleted_users_are_gone(t):
    server = t.start()
    admin = server.conn()
    for i in range(30):
        admin('ACL SETUSER gone on >old +@all ~*')
        clients = [server.conn() for _ in range(6)]
        for c in clients:
            c('AUTH', 'gone', 'old')
        admin.pipeline([['ACL', 'DELUSER', 'gone'], ['ACL', 'SETUSER', 'gone', 'on', '>new', '+@all', '~*']])
        for c in clients:
            true(c.at_end(), 'a new user of the same name is somebody else')
        equal(admin('ACL DELUSER gone'), 1)
    wait_until(lambda: b'connected_clients:1\r' in admin('INFO', 'clients'), 5, 'all are gone')


@suite.spread_test
def who_removes_himself(t):
    """He is answered, also within a transaction that has to ask all shards afterwards."""
    admin = t.server.conn()
    for last in ([], [['INFO', 'server'], ['SET', 'k', '1']]):
        admin('ACL SETUSER self on nopass +@all ~*')
        c = t.server.conn()
        c('AUTH', 'self', 'x')
        replies = c.pipeline([['MULTI'], ['ACL', 'DELUSER', 'self'], *last, ['EXEC']])
        equal(replies[-1][1][0], (':', 1))
        true(c.at_end(), 'closed')
        equal(admin('SET', 'k', '2'), b'OK')


@suite.spread_test
def log(t):
    server = t.start()
    admin, c = server.conn(), server.conn()
    admin('ACL SETUSER u on >x ~a* +@all -set')
    c('AUTH', 'u', 'x')
    for line in ('GET b', 'GET b', 'SET a 1', 'PUBLISH ch x', 'AUTH u wrong', 'AUTH u wrong', 'MULTI', 'GET b',
                 'DISCARD'):
        c.call(line)
    c.call('EVAL', "return redis.pcall('GET', 'bb')", 0)
    entries = admin('ACL LOG')
    entries = [dict(zip(e[::2], e[1::2])) for e in entries]
    equal([(e[b'count'], e[b'reason'], e[b'context'], e[b'object'], e[b'username']) for e in entries], [
        (1, b'key', b'lua', b'bb', b'u'), (1, b'key', b'multi', b'b', b'u'), (2, b'auth', b'toplevel', b'AUTH', b'u'),
        (1, b'channel', b'toplevel', b'ch', b'u'), (1, b'command', b'toplevel', b'set', b'u'),
        (2, b'key', b'toplevel', b'b', b'u')])
    true(all(b' user=u ' in e[b'client-info'] and e[b'client-info'][:3] == b'id=' for e in entries), 'who it was')
    true(all(0 <= float(e[b'age-seconds']) < 600 for e in entries), 'just now')
    true(all(abs(e[b'timestamp-created'] / 1000 - time.time()) < 600 for e in entries), 'just now')
    equal([e[b'entry-id'] for e in entries], sorted((e[b'entry-id'] for e in entries), reverse=True))
    stats = admin('INFO', 'stats')
    for name, count in (('auth', 2), ('cmd', 1), ('key', 4), ('channel', 1)):
        true(b'acl_access_denied_%s:%d\r' % (name.encode(), count) in stats, name)
    equal(len(admin('ACL LOG 2')), 2)
    equal(admin('ACL LOG RESET'), b'OK')
    equal(admin('ACL LOG'), [])
    admin('CONFIG SET acllog-max-len 5')
    for i in range(20):
        c.call('GET', 'b%d' % i)
    equal(len(admin('ACL LOG 100')), 5)
    clients = [server.conn() for _ in range(6)]       # on several shards: one entry
    admin('ACL LOG RESET')
    for c in clients:
        c.call('AUTH', 'nobody', 'x')
    entries = admin('ACL LOG')
    equal(entries[0][:2], [b'count', 6])


@suite.test
def secrets_are_not_shown(t):
    server = t.start(args=['--slowlog-log-slower-than', '0', '--masterauth', 'topsecret6'])
    admin, watcher = server.conn(), server.conn()
    watcher('MONITOR')
    with open('/proc/%d/cmdline' % server.process.pid, encoding='latin-1') as f:
        equal(re.findall('topsecret.', f.read()), [])
    admin('ACL', 'SETUSER', 'u', 'on', '>topsecret1', '~a')
    admin.call('AUTH', 'u', 'topsecret2')
    admin.call('HELLO', '2', 'AUTH', 'u', 'topsecret3')
    admin('CONFIG', 'SET', 'requirepass', 'topsecret4')
    admin('CONFIG', 'SET', 'masterauth', 'topsecret5')
    seen = repr(admin.call('SLOWLOG GET 100')) + repr(admin.call('ACL LOG')) + repr(admin.call('CLIENT LIST'))
    admin('ECHO', 'the-end')
    while 'the-end' not in seen:
        seen += repr(watcher.read())
    seen += server.log().decode('latin-1')
    equal(re.findall('topsecret.', seen), [])


# ---- files ----

def users(c):
    return [x.decode() for x in c('ACL LIST')]


@suite.test
def acl_file(t):
    server = t.start(start=False, args=['--aclfile', 'users.acl'])
    path = os.path.join(server.dir, 'users.acl')

    def write(text):
        with open(path, 'w') as f:
            f.write(text)
    write('user default on nopass ~* &* +@all\n\n  user bob on >x ~b* (~c* +get) +set \r\n')
    server.start()
    admin, bob, joe = server.conn(), server.conn(), server.conn()
    equal(len(users(admin)), 2)
    bob('AUTH', 'bob', 'x')
    equal(bob.call('SET a 1'), ('-', b'NOPERM No permissions to access a key'))
    admin('ACL SETUSER joe on nopass +ping')
    joe('AUTH', 'joe', 'x')
    equal(admin('ACL SAVE'), b'OK')
    before = users(admin)
    with open(path) as f:
        equal(f.read().splitlines(), before)
    for text, why in (
            ('user bob on bogus +foo\nbla\nuser x +foo\nuser bob\n',
             "users.acl:1: Syntax error. users.acl:1: Error in applying operation '+foo': Unknown command or category "
             "name in ACL. users.acl:2 should start with user keyword followed by the username. users.acl:3: Error in "
             "applying operation '+foo': Unknown command or category name in ACL. WARNING: Duplicate user 'bob' found "
             "on line 4. "),
            ('user a\vb on\n', "'users.acl:1: username 'a\vb' contains invalid characters. "),
            ('user bob (~x\n', 'users.acl:1: Unmatched parenthesis in selector definition.')):
        write(text)
        equal(admin.call('ACL LOAD'), ('-', ('ERR ' + why + 'WARNING: ACL errors detected, no change to the previously '
                                             'active ACL rules was performed').encode()))
        equal(users(admin), before)
    write('user default on nopass ~* &* +@all\nuser bob on >x ~a*\t +@all\n')
    equal(admin('ACL LOAD'), b'OK')
    equal(bob.call('SET a 1'), ('+', b'OK'))
    true(joe.at_end(), 'who is not in the file any more is closed')
    os.unlink(path)
    equal(admin.call('ACL LOAD')[0], '-')
    equal(len(users(admin)), 2)
    equal(admin('ACL SAVE'), b'OK')
    server.restart()
    equal(len(users(server.conn())), 2)


@suite.test
def users_in_the_configuration(t):
    server = t.start(start=False)
    server.config = os.path.join(server.dir, 'test.conf')
    with open(server.config, 'w') as f:
        f.write('# mine\nuser bob on >"pass word" ~a* +@all\nuser joe on nopass\nsave ""\n')
    server.start()
    c = server.conn()
    equal(c('AUTH', 'bob', 'pass word'), b'OK')
    c = server.conn()
    c('ACL DELUSER joe')
    c('ACL SETUSER jim on allkeys')
    c('ACL SETUSER default >secret')
    before = users(c)
    equal(c('CONFIG REWRITE'), b'OK')
    with open(server.config) as f:
        lines = f.read().splitlines()
    equal(sorted(x for x in lines if x.startswith('user ')), before)
    true('# mine' in lines, 'the rest stays')
    server.restart()
    c = server.conn()
    c('AUTH', 'secret')
    equal(users(c), before)


@suite.test
def bad_files_stop_the_start(t):
    for text, words in (('user bob on bogus\n', "Error in user declaration 'bob': Syntax error"),
                        ('user bob on\nuser bob off\n', 'Duplicate user found'),
                        ('user bob (~x\n', 'Unmatched parenthesis'),
                        ('user "a b" on\n', 'Spaces not allowed'),
                        ('user bob on\naclfile users.acl\n', 'only one of them'),
                        ('aclfile nosuch.acl\n', 'No such file')):
        server = t.start(start=False)
        server.config = os.path.join(server.dir, 'test.conf')
        with open(server.config, 'w') as f:
            f.write(text)
        try:
            server.start()
        except ServerFailed as e:
            true(words in str(e), '%r is told: %s' % (words, e))
        else:
            raise AssertionError('started with ' + text)
        server.process = None


# ---- everything that could be forgotten ----

TRIED = """GET secret|COPY secret own:a|RENAME secret own:a|SORT own:a BY secret* GET secret|SORT own:a STORE secret
SUNIONSTORE own:a secret|BITOP NOT own:a secret|OBJECT ENCODING secret|EVAL 1 1 secret|ACL LIST|ACL SETUSER weak allkeys
CONFIG GET requirepass|FLUSHALL|KEYS *|CLIENT LIST|CLIENT KILL USER default|DEBUG SLEEP 0|SHUTDOWN|MONITOR|INFO
PSUBSCRIBE *|SUBSCRIBE __keyspace@0__:secret|SAVE|REPLICAOF NO ONE|SWAPDB 0 1|MIGRATE h 1 k 0 1|WATCH secret
LMPOP 2 own:a secret LEFT|XREAD STREAMS own:a secret 0 0|MGET own:a secret""".replace('\n', '|').split('|')


@suite.test
def an_attacker(t):
    """A client with few rights tries what it can."""
    server = t.start()
    admin, c = server.conn(), server.conn()
    admin('SET', 'secret', 'x')
    admin('ACL SETUSER weak on >x ~own:* &own:* +@read +@write +@connection +@transaction +@scripting +@pubsub '
          '-@dangerous')
    for i in range(10):
        admin('ACL SETUSER other%d on >x%d ~o%d:* +@all' % (i, i, i))
    equal(c('AUTH', 'weak', 'x'), b'OK')
    for line in TRIED:
        reply = c.call(*line.split())
        true(reply[0] == '-', '%s: %r' % (line, reply))
    equal(admin('GET', 'secret'), b'x')
    admin('ACL SETUSER default >strong')
    for name in ('other1', 'default', 'nobody'):
        equal(c.call('AUTH', name, 'x')[0], '-', name)
    try:
        server.conn()('AUTH', 'weak', 'wrong')
        raise AssertionError('let in')
    except (ReplyError, ConnectionClosed):
        pass


if __name__ == '__main__':
    suite.main()
