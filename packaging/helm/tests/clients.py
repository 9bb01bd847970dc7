"""Stock clients that write throughout a scenario, and remember what was acknowledged."""
import collections
import json
import logging
import threading
import time

import redis
from redis.backoff import NoBackoff
from redis.cluster import ClusterNode
from redis.retry import Retry

from release import PASSWORD, clockwise, now, run, say, until

logging.disable()
PAUSE_S = 0.05
ONCE = {"socket_connect_timeout": 1, "socket_timeout": 2, "retry": Retry(NoBackoff(), 0)}


def standalone(**more):
    return redis.Redis("clockwise", 6001, password=PASSWORD, **(ONCE | more))


class Writer(threading.Thread):
    """Writes a new key 20 times a second."""

    def __init__(self, name, connect):
        super().__init__(name=name, daemon=True)
        self.connect, self.acknowledged, self.errors = connect, [], collections.Counter()
        self.last_success, self.longest_pause = now(), 0
        self.start()

    def run(self):
        client = None
        for number in range(10**9):
            key = f"{self.name}:{number}"
            try:
                client = client or self.connect()
                client.set(key, key)
            except (redis.RedisError, redis.exceptions.RedisClusterException) as error:
                self.errors[f"{type(error).__name__}: {str(error)[:60]}"] += 1
            else:
                self.acknowledged.append(key)
                self.longest_pause = max(self.longest_pause, now() - self.last_success - PAUSE_S)
                self.last_success = now()
            time.sleep(PAUSE_S)


class Writers:
    """A Sentinel client in a namespace, and a cluster client and a standalone client in the sharded keyspace."""

    def __init__(self):
        self.namespace = json.loads(run(clockwise("namespace add app --json")))
        hosts = [(f"clockwise-{number}.clockwise-servers.default.svc.cluster.local", 26379) for number in range(3)]
        login = {"username": "app", "password": self.namespace["password"]}
        self.sentinel = redis.Sentinel(hosts, sentinel_kwargs=ONCE | login | {"socket_timeout": 1}, **ONCE)
        timeouts = {"socket_connect_timeout": 1, "socket_timeout": 2, "topology_refresh_min_interval": 0.1}
        self.all = [
            Writer("sentinel", lambda: self.sentinel.master_for("app", **login)),
            Writer("cluster", lambda: redis.RedisCluster(startup_nodes=[ClusterNode("clockwise", 7001)], password=PASSWORD, **timeouts)),
            Writer("standalone", standalone),
        ]
        self.login = login
        self.check_pauses(None)

    def master(self):
        return self.sentinel.discover_master("app")[0].split(".")[0]

    def check_pauses(self, most_s):
        """Checks the longest time between two acknowledged writes of a client since the last call."""
        ended = now()
        until("all clients write", lambda: all(writer.last_success > ended for writer in self.all), 90)
        for writer in self.all:
            pause, writer.longest_pause = writer.longest_pause, 0
            say(f"the {writer.name} client paused for at most {pause:.1f} s; errors: {dict(writer.errors)}")
            writer.errors = collections.Counter()
            assert most_s is None or pause <= most_s, f"the {writer.name} client paused for over {most_s} s"

    def check_writes(self):
        for writer in self.all:
            login = self.login if writer.name == "sentinel" else {"password": PASSWORD}
            keys, client = list(writer.acknowledged), redis.Redis("clockwise", 6001, **login)
            values = [value for at in range(0, len(keys), 200) for value in client.mget(keys[at : at + 200])]
            lost = [key for key, value in zip(keys, values, strict=True) if key.encode() != value]
            assert keys and not lost, f"lost: {lost}"
            say(f"all {len(keys)} acknowledged writes of the {writer.name} client are there")
        say(run(clockwise("verify")).splitlines()[-1])
