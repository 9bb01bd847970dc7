"""What applications do with redis-py and with libraries above it. Arguments: the cluster port and the plain port."""

import asyncio
import importlib.util
import sys
import threading
import time

import redis
import redis.asyncio
from redis.cluster import RedisCluster

cluster_port, plain_port = int(sys.argv[1]), int(sys.argv[2])
plain = redis.Redis(port=plain_port)
cluster = RedisCluster(host="127.0.0.1", port=cluster_port)


def has(module):
    return importlib.util.find_spec(module) is not None


def locks(client):
    """A lock is held by one client, can be extended, and is released by its holder only."""
    lock = client.lock("lock", timeout=5)
    assert lock.acquire(blocking=False)
    other = client.lock("lock", timeout=5)
    assert not other.acquire(blocking=False)
    assert lock.extend(10) and 5_000 < client.pttl("lock") <= 15_000
    assert lock.reacquire() and client.pttl("lock") <= 5_000
    client.set("lock", "somebody else")
    try:
        lock.release()
        raise AssertionError("a lost lock cannot be released")
    except redis.exceptions.LockError:
        pass
    client.delete("lock")
    with client.lock("lock", timeout=5):
        assert client.exists("lock")
    assert not client.exists("lock")


def locked_counter():
    """Workers read and write a counter under a lock."""

    def work():
        client = redis.Redis(port=plain_port)
        for _ in range(20):
            with client.lock("guard", timeout=10, sleep=0.001):
                client.set("guarded", int(client.get("guarded") or 0) + 1)

    workers = [threading.Thread(target=work) for _ in range(5)]
    for worker in workers:
        worker.start()
    for worker in workers:
        worker.join()
    assert plain.get("guarded") == b"100", plain.get("guarded")


def scripts(client):
    """A script runs by its digest, and counts without a gap between its commands."""
    count = client.register_script(
        "local n = redis.call('INCR', KEYS[1]) if n == 1 then redis.call('EXPIRE', KEYS[1], ARGV[1]) end return n"
    )
    assert [count(keys=["count"], args=[60]) for _ in range(3)] == [1, 2, 3]
    assert 0 < client.ttl("count") <= 60


def transactions():
    """A transaction fails if a watched key has changed, and redis-py repeats it."""
    plain.set("balance", 10)
    tries = []

    def pay(pipe):
        balance = int(pipe.get("balance"))
        if not tries:
            plain.set("balance", 50)
        tries.append(balance)
        pipe.multi()
        pipe.set("balance", balance - 5)

    plain.transaction(pay, "balance")
    assert tries == [10, 50] and plain.get("balance") == b"45", tries
    with plain.pipeline() as pipe:
        pipe.watch("balance", "other")
        pipe.multi()
        pipe.set("balance", 1).set("other", 2)
        assert pipe.execute() == [True, True]
        pipe.watch("balance", "other")
        plain.set("other", 3)
        pipe.multi()
        pipe.ping().get("balance")
        try:
            pipe.execute()
            raise AssertionError("a watched key has changed")
        except redis.exceptions.WatchError:
            pass
    assert plain.get("other") == b"3"


async def asynchronously():
    client = redis.asyncio.Redis(port=plain_port)
    async with client.lock("async", timeout=5):
        assert await client.exists("async")
    assert sorted(await asyncio.gather(*(client.incr("async-count") for _ in range(50)))) == list(range(1, 51))
    await client.aclose()


def rate_limits():
    """The fixed and the moving window of `limits`, as far as they need strings only."""
    from limits import RateLimitItemPerMinute, storage, strategies

    store = storage.storage_from_string(f"redis://127.0.0.1:{plain_port}")
    window = strategies.FixedWindowRateLimiter(store)
    # Not at the end of a window, in which the count begins again.
    time.sleep(max(0, time.time() % 60 - 50))
    hits = [window.hit(RateLimitItemPerMinute(3), "visitor") for _ in range(5)]
    assert hits == [True, True, True, False, False], hits


def django_cache():
    import django.conf

    cache = {"BACKEND": "django_redis.cache.RedisCache", "LOCATION": f"redis://127.0.0.1:{plain_port}/0"}
    django.conf.settings.configure(CACHES={"default": cache})
    from django.core.cache import cache

    cache.set("hits", 0, timeout=60)
    threads = [threading.Thread(target=lambda: [cache.incr("hits") for _ in range(25)]) for _ in range(4)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    assert cache.get("hits") == 100, cache.get("hits")
    assert cache.add("new", 1) and not cache.add("new", 2)
    assert cache.get_or_set("page", lambda: "text") == "text" and cache.touch("page", 100)
    cache.set_many({"a": 1, "b": 2})
    assert cache.get_many(["a", "b", "c"]) == {"a": 1, "b": 2}
    assert cache.delete_pattern("a*") == 1
    cache.clear()
    assert cache.get("hits") is None


for client in (plain, cluster):
    locks(client)
    scripts(client)
    client.flushall()
    assert plain.dbsize() == 0, plain.dbsize()
locked_counter()
transactions()
asyncio.run(asynchronously())
for module, test in (("limits", rate_limits), ("django_redis", django_cache)):
    if has(module):
        test()
    else:
        print("MISSING", module)
print("fine")
