"""Templates for what Redis 8.2 to 8.8 and Valkey 9.1 add to strings, bitmaps, hashes, sorted sets and geo indexes."""
from commands import FAMILY_WEIGHT, GENERATORS, VALUES, pool

FAMILY_WEIGHT['values'] = 3 * FAMILY_WEIGHT['string']

# What DIGEST answers for "a", "10" and "", then a digest of nothing here and a malformed one.
pool('digest', [b'e6c632b61e964e1f', b'E6C632B61E964E1F', b'd0698444ed39c832', b'2d06800538d394c2', b'0' * 16, b'abc'])
pool('usual', VALUES[:4] * 3 + VALUES)
pool('bound', [b'0', b'5', b'12', b'-3', b'100', b'9223372036854775807', b'-9223372036854775808'])
pool('real_bound', [b'0', b'5.5', b'12', b'-0.3', b'1e20', b'inf', b'-inf'])
pool('far_exat', [b'4000000000', b'4100000000', b'0'])
pool('far_pxat', [b'4000000000000', b'4100000000001', b'-1'])


def counted_pairs(g):
    count = g.int(1, 3)
    return [b'%d' % count] + [word for _ in range(count) for word in GENERATORS['s'](g) + GENERATORS['usual'](g)]


def polygon(g):
    """Around the places that are near each other, or across the world; often it overlaps itself."""
    def vertex():
        if is_wide:
            return [b'%.3f' % (g.int(-170000, 170000) / 1000), b'%.3f' % (g.int(-60000, 60000) / 1000)]
        return [b'%.5f' % (12 + g.int(0, 60000) / 10000), b'%.5f' % (36 + g.int(0, 40000) / 10000)]
    is_wide = g.one_in(3)
    count = g.int(3, 7) if g.int(0, 19) else 2
    return [b'BYPOLYGON', b'%d' % count] + [word for _ in range(count) for word in vertex()]


GENERATORS['counted_pairs'] = counted_pairs
GENERATORS['polygon'] = polygon

TTL = 'EX <ex>|PX <px>|EXAT <far_exat>|PXAT <far_pxat>'

TABLES = {
    'redis88': f'''
values 4 SET <s> <usual>
values 3 SET <s> <usual> (IFEQ|IFNE) <usual> [NX|XX|IFEQ <usual>] [GET] [{TTL}|KEEPTTL]
values 2 SET <s> <usual> (IFDEQ|IFDNE) <digest> [{TTL}|KEEPTTL]
values 2 DELEX <s> ((IFEQ|IFNE) <usual>|(IFDEQ|IFDNE) <digest>)
values 1 DELEX <k> [IFNE <usual>]
values 1 DIGEST <s>
values 3 MSETEX <counted_pairs> [NX|XX] [{TTL}|KEEPTTL]
values 4 INCREX <s> [BYINT <n>] [SATURATE] [LBOUND <bound>] [UBOUND <bound>] [({TTL}|PXAT 1) [ENX]|PERSIST]
values 3 INCREX <s> [LBOUND <real_bound>] BYFLOAT <f> [UBOUND <real_bound>] [({TTL}) [ENX]|PERSIST] [SATURATE]
values 1 BITOP (DIFF|DIFF1|ANDOR|ONE) <b> <b>+ [<s>]
values 1 ZADD <z> (<score> <m>)+
values 1 ZUNION <nz> [WEIGHTS <weight>+] AGGREGATE COUNT WITHSCORES
values 1 ZINTER <nz> [WEIGHTS <weight>+] AGGREGATE COUNT WITHSCORES
values 1 ZUNIONSTORE <z> <nz> [WEIGHTS <weight>+] AGGREGATE COUNT
values 1 ZINTERSTORE <z> <nz> [WEIGHTS <weight>+] AGGREGATE COUNT
values 2 HSETEX <h> [FNX|FXX] <fvs> [{TTL}|KEEPTTL]
values 1 HEXPIRE <h> <ex> <fields> (NX|XX|GT|LT)
values 1 HGETEX <h> <fields> ({TTL}|PERSIST)
''',
    'valkey9': f'''
values 3 SET <s> <usual>
values 3 SET <s> <usual> IFEQ <usual> [GET] [{TTL}|KEEPTTL]
values 2 DELIFEQ <s> <usual>
values 2 MSETEX <counted_pairs> [NX|XX] [{TTL}|KEEPTTL]
values 1 ZADD <z> ((<score> <m>)+|<many_scored>)
values 1 ZSCAN <z> 0 [MATCH <pat>] NOSCORES [COUNT <cnt>]
values 2 HSETEX <h> (NX|XX) [FNX|FXX] [{TTL}|KEEPTTL] <fvs>
values 3 GEOADD <g> (<place>+|<many_places>)
values 4 GEOSEARCH <g> <polygon> [ASC|DESC] [COUNT <cnt> [ANY]] [WITHDIST] [WITHHASH]
values 1 GEOSEARCHSTORE <z> <g> <polygon> [ASC|DESC] [COUNT <cnt> [ANY]]
''',
}
