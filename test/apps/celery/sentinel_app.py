"""A Celery worker and producer with Sentinel settings, and redis-py's own Sentinel client: see ../sentinel_test.py."""
import os
import sys

import celery
import kombu
import redis
import redis.sentinel

PASSWORD, *PORTS = os.environ['WEFT_APP_SENTINELS'].split()
app = celery.Celery('sentinel_app', broker=';'.join('sentinel://:%s@127.0.0.1:%s' % (PASSWORD, port) for port in PORTS))
app.conf.broker_transport_options = {'master_name': 'mymaster', 'sentinel_kwargs': {'password': PASSWORD}}
store = redis.sentinel.Sentinel([('127.0.0.1', int(port)) for port in PORTS], min_other_sentinels=1, password=PASSWORD,
                                sentinel_kwargs={'password': PASSWORD}).master_for('mymaster')


@app.task(name='note')
def note(text):
    store.set('by:celery', text)


def through_celery(text):
    note.delay(text)
    with app.connection_for_write() as connection:
        return connection.default_channel.client.config_get('port')['port']


def through_redis_py(text):
    store.set('by:redis-py', text)
    return store.config_get('port')['port']


if __name__ == '__main__':
    for line in sys.stdin:
        try:
            print({'celery': through_celery, 'redis-py': through_redis_py}[sys.argv[1]](line.strip()), flush=True)
        except (redis.RedisError, kombu.exceptions.OperationalError) as error:
            print('error: %r' % error, flush=True)
