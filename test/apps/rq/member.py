"""RQ on one node of a cluster; see ../cluster_test.py."""
import os
import sys

import redis
from rq import Queue, SimpleWorker

PORT = int(os.environ['WEFT_APP_PORT'])


def record(what):
    with open(os.environ['WEFT_APP_JOURNAL'], 'a') as journal:
        journal.write('%s %s\n' % (what, PORT))


if __name__ == '__main__':
    store = redis.Redis(port=PORT)
    if sys.argv[1] == 'work':
        record('ready')
        SimpleWorker(['default'], connection=store).work(logging_level='WARNING')
    for number in sys.argv[2:]:
        Queue(connection=store).enqueue('member.record', number)
