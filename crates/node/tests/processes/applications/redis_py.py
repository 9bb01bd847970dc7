"""redis-py, with one server or as a cluster client."""

import redis
from redis.cluster import ClusterNode, RedisCluster

from scenario import ADDRESSES, CA_FILE, CLUSTER_OPTIONS, MODE, NAME, PASSWORD, write_and_count

options = {}
if CA_FILE:
    # As in docs/develop/other-clients.md:
    options = dict(ssl=True, ssl_ca_certs=CA_FILE, username="shop", password=PASSWORD)

if MODE == "plain":
    [(host, port)] = ADDRESSES
    client = redis.Redis(host=host, port=port, **options)
else:
    nodes = [ClusterNode(host, port) for host, port in ADDRESSES]
    client = RedisCluster(startup_nodes=nodes, **CLUSTER_OPTIONS, **options)

# Keys with the same tag can be in one transaction of a cluster client.
tag = f"{{{NAME}}}"
assert [client.incr(f"{tag}:n"), client.incrby(f"{tag}:n", 5), client.decr(f"{tag}:n")] == [1, 6, 5]
assert client.set(f"{tag}:once", 1, nx=True, ex=100) and client.set(f"{tag}:once", 2, nx=True) is None
assert 0 < client.ttl(f"{tag}:once") <= 100 and client.persist(f"{tag}:once") and client.ttl(f"{tag}:once") == -1
assert client.expire(f"{tag}:once", 0) and client.get(f"{tag}:once") is None
for transaction in (False, True):
    pipe = client.pipeline(transaction=transaction)
    for number in range(30):
        pipe.set(f"{tag}:pipe:{number}", number)
    pipe.incr(f"{tag}:pipe:0").get(f"{tag}:pipe:29")
    replies = pipe.execute()
    assert len(replies) == 32 and replies[30:] == [1, b"29"], replies
found = sorted(client.scan_iter(match=f"{tag}:pipe:*", count=10))
assert found == sorted(f"{tag}:pipe:{number}".encode() for number in range(30)), found

write_and_count(client, redis.RedisError)
