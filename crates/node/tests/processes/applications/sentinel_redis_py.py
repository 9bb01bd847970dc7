"""redis-py through Sentinel. `sentinel/libraries.rs` describes the arguments, and judges the writes."""

from redis import RedisError, Sentinel
from redis.backoff import NoBackoff
from redis.retry import Retry

from scenario import ADDRESSES, CA_FILE, MODE, PASSWORD, repeat

sentinels, name, password = ADDRESSES, MODE, PASSWORD

# As in docs/develop/clients.md:
options = dict(socket_connect_timeout=1, socket_timeout=1, retry=Retry(NoBackoff(), 0))
options.update(username=name, password=password)

if CA_FILE:
    # As in docs/develop/clients.md:
    options.update(ssl=True, ssl_ca_certs=CA_FILE)

# As in docs/develop/clients.md:
sentinel = Sentinel(sentinels, sentinel_kwargs=options, **options)
client = sentinel.master_for(name, socket_timeout=2)

repeat(lambda number: client.rpush("redis-py", number), RedisError)
