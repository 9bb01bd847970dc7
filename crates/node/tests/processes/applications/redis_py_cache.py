"""Reads through the cache of redis-py. `events.rs` describes the arguments and the output, and judges the output."""

import sys
import time

from redis import Connection, Redis, RedisError
from redis.cache import CacheConfig


class Counting(Connection):
    """A read that sends nothing comes from the cache."""

    sent = 0

    def send_packed_command(self, *arguments, **options):
        Counting.sent += 1
        super().send_packed_command(*arguments, **options)


url, *keys = sys.argv[1:]
client = Redis.from_url(url, protocol=3, cache_config=CacheConfig(), connection_class=Counting)
client.ping()
assert Counting.sent
print("ready", flush=True)
while True:
    time.sleep(0.01)
    before = Counting.sent
    try:
        # redis-py does not cache the null reply of GET, but it does cache a list with a null.
        values = {client.mget(key)[0] or b"nothing" for key in keys}
    except RedisError as error:
        print(repr(error), file=sys.stderr)
        continue
    if Counting.sent == before and len(values) == 1:
        print("cached", values.pop().decode(), flush=True)
