"""The stream commands of Redis 8.2 to 8.8, for `run.py --peer redis88`.

Replies that hold times or generated IDs cannot be compared word for word. So XREADGROUP CLAIM appears here only where
it claims nothing, and XADD IDMP only where it fails; test/blackbox/commands/stream_newer_test.py compares the rest.
"""
TABLES = {'redis88': '''
stream 3 XADD <x> [NOMKSTREAM] (KEEPREF|DELREF|ACKED) [(MAXLEN|MINID) [=] <slen>] <sid> <m> <v>
stream 2 XTRIM <x> (MAXLEN|MINID) [=] <slen> (KEEPREF|DELREF|ACKED)
stream 2 XDELEX <x> [KEEPREF|DELREF|ACKED] IDS (1 <sid>|3 <sid> <sid> <sid>|<cnt> <sid>+)
stream 2 XACKDEL <x> (g|h) IDS (1 <sid>|3 <sid> <sid> <sid>|<cnt> <sid>+) [KEEPREF|DELREF|ACKED]
stream 3 XNACK <x> (g|h) (SILENT|FAIL|FATAL) IDS (1 <sid>|3 <sid> <sid> <sid>) [RETRYCOUNT <cnt>] [FORCE]
stream 2 XREADGROUP GROUP (g|h) (a|b) [COUNT <cnt>] [NOACK] STREAMS <x> >
stream 2 XREADGROUP GROUP (g|h) (a|b) CLAIM 99999999999999 [NOACK] STREAMS <x> (>|0)
stream 1 XPENDING <x> (g|h) IDLE 3600000 - + 10
stream 1 XAUTOCLAIM <x> (g|h) (a|b) 3600000 - [JUSTID]
stream 1 XADD <x> (IDMP <m> <m>|IDMPAUTO <m>) <sid> <m> <v>
stream 1 XCFGSET <x> [IDMP-DURATION <cnt>] [IDMP-MAXSIZE <cnt>]
stream 1 XIDMPRECORD <x> <m> <m> 0-0
'''}
