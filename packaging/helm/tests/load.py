"""A gigabyte of data, a load on it whose rate can change, and the plot of both."""
import collections
import math
import random
import threading
import time

import redis

from clients import standalone
from release import now, say

KEYS = 100_000
LONGEST_VALUE = 20_000
# Each waits for its reply, and throttled pods answer late. Fewer cannot keep four pods busy on a fast machine.
CONNECTIONS = 48
# A service balances connections, so new pods get load only from new ones.
CONNECTION_S = 10
BUCKET_S = 10
NOISE = random.Random(1).randbytes(4 << 20)


def value_of(number):
    start = number * 2_654_435_761 % (len(NOISE) - LONGEST_VALUE)
    return NOISE[start : start + 1 + number * 7_919 % LONGEST_VALUE]


def batches():
    return (range(first, first + 50) for first in range(0, KEYS, 50))


def store_data():
    client = standalone(socket_timeout=30)
    for numbers in batches():
        pipeline = client.pipeline(transaction=False)
        for number in numbers:
            pipeline.set(f"data:{number}", value_of(number))
        pipeline.execute()
    say(f"{sum(len(value_of(number)) for number in range(KEYS)) / 1e9:.2f} GB are stored")


def check_data():
    client = standalone(socket_timeout=30)
    for numbers in batches():
        assert client.mget([f"data:{number}" for number in numbers]) == list(map(value_of, numbers)), numbers
    say(f"all {KEYS} values are there")


class Load:
    """Four reads of the data for each write of a small value. Latency counts from when a request was due."""

    def __init__(self, rate):
        self.rate, self.began, self.is_running = rate, now(), True
        self.latencies, self.errors = collections.defaultdict(list), collections.Counter()
        self.threads = [threading.Thread(target=self.send, daemon=True) for _ in range(CONNECTIONS)]
        for thread in self.threads:
            thread.start()

    def send(self):
        due = now()
        while self.is_running:
            with standalone(socket_timeout=10) as client:
                end = now() + random.uniform(0.5, 1.5) * CONNECTION_S
                while now() < end:
                    due += random.expovariate(self.rate / CONNECTIONS)
                    time.sleep(max(0, due - now()))
                    number = random.randrange(KEYS)
                    try:
                        client.set(f"small:{number}", number) if random.random() < 0.2 else client.get(f"data:{number}")
                    except redis.RedisError as error:
                        self.errors[str(error)[:40]] += 1
                    self.latencies[int((now() - self.began) / BUCKET_S)].append(now() - due)

    def stop(self):
        self.is_running = False
        for thread in self.threads:
            thread.join()
        say(f"{sum(map(len, self.latencies.values()))} requests; errors: {dict(self.errors)}")

    def plot(self, servers, upgrade):
        """`servers`: pairs of time and members. `upgrade`: its start and end."""
        buckets = [((at + 0.5) * BUCKET_S, sorted(times)) for at, times in sorted(self.latencies.items())[:-1]]
        panels = [
            ("Requests a second", [(at, len(times) / BUCKET_S) for at, times in buckets]),
            ("Servers", [(at - self.began, count) for at, count in servers]),
            ("p99 latency in milliseconds", [(at, 1000 * times[len(times) * 99 // 100]) for at, times in buckets]),
        ]
        return svg(panels, [at - self.began for at in upgrade], now() - self.began)


def svg(panels, shaded, end_s):
    def x(seconds):
        return round(64 + 756 * seconds / end_s, 1)

    parts = []
    for row, (title, points) in enumerate(panels):
        bottom, highest = 160 + 170 * row, max(value for _, value in points)
        step = next(size * 10**power for power in range(9) for size in (1, 2, 5) if 5 * size * 10**power >= highest)
        top = step * math.ceil(highest / step)
        parts.append(f'<rect class="shade" x="{x(shaded[0])}" y="{bottom - 120}" width="{x(shaded[1]) - x(shaded[0]):.1f}" height="120"/>')
        parts.append(f'<text x="64" y="{bottom - 132}" font-weight="600">{title}</text>')
        for tick in range(0, top + 1, step):
            y = round(bottom - 120 * tick / top, 1)
            parts.append(f'<path class="grid" d="M64 {y}H820"/><text x="56" y="{y + 4}" text-anchor="end">{tick:,}</text>')
        line = " ".join(f"{x(at)},{bottom - 120 * value / top:.1f}" for at, value in points)
        parts.append(f'<polyline class="line" points="{line}"/>')
    parts.append(f'<text x="{x(sum(shaded) / 2)}" y="152" text-anchor="middle">helm upgrade</text>')
    parts += [f'<text x="{x(60 * minute)}" y="522" text-anchor="middle">{minute} min</text>' for minute in range(0, int(end_s / 60), 2)]
    style = (
        "text{font:13px system-ui,sans-serif;fill:#1f2328}.page{fill:#fff}.grid{stroke:#d1d9e0}.shade{fill:#0969da;fill-opacity:.1}"
        ".line{fill:none;stroke:#0969da;stroke-width:2}"
        "@media(prefers-color-scheme:dark){text{fill:#f0f6fc}.page{fill:#0d1117}.grid{stroke:#3d444d}.line{stroke:#4493f8}}"
    )
    head = [
        '<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 840 540" role="img">',
        "<title>Requests a second, servers and p99 latency of a cluster in Kubernetes that grows and shrinks with its load</title>",
        f'<style>{style}</style><rect class="page" width="840" height="540" rx="8"/>',
    ]
    return "\n".join([*head, *parts, "</svg>\n"])
