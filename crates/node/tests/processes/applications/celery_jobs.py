"""Celery with 100,000 waiting jobs, a worker and remote control. Its only setting is the hash tag.

In the end each confirmed job has run or still waits, once. Only a few jobs that a broken connection met may be lost or doubled.
"""

import base64
import json
import os
import threading
import time
import uuid
from collections import Counter

import redis
from celery import Celery
from celery.contrib.testing.worker import start_worker
from kombu.exceptions import OperationalError

from scenario import ADDRESSES, repeat

WAITING = 100_000
# Messages in one command.
CHUNK = 500
# The worker has up to four jobs, which it puts back after a broken connection. A pop may be lost, and a push sent again.
NOT_ONCE = 6
QUEUE = "{celery}celery"

[(host, port)] = ADDRESSES
app = Celery("shop", broker=f"redis://{host}:{port}")
# As in docs/develop/applications.md:
app.conf.broker_transport_options = {"global_keyprefix": "{celery}"}

client = redis.Redis(host, port, socket_timeout=60)
confirmed = set(range(WAITING))
runs: list[int] = []
has_run = threading.Event()


@app.task(name="note")
def note(number: int) -> None:
    runs.append(number)
    has_run.set()
    # As slow as the steps, so that the queue keeps its length.
    time.sleep(0.1)


def fill() -> None:
    """Lets Celery enqueue the first job, and pushes the others as copies of its message, which is faster."""
    note.delay(0)
    model = client.lindex(QUEUE, 0).decode()
    fields = json.loads(model)
    _, *rest = json.loads(base64.b64decode(fields["body"]))

    def message(number: int) -> str:
        body = base64.b64encode(json.dumps([[number], *rest]).encode()).decode()
        text = model.replace(fields["body"], body).replace(fields["headers"]["id"], str(uuid.uuid4()))
        return text.replace(fields["properties"]["delivery_tag"], str(uuid.uuid4()))

    for first in range(1, WAITING, CHUNK):
        numbers = range(first, min(first + CHUNK, WAITING))
        assert client.lpush(QUEUE, *map(message, numbers)) == numbers.stop


def step(number: int) -> None:
    """Enqueues a job, and waits until the worker begins one."""
    note.delay(WAITING + number)
    confirmed.add(WAITING + number)
    has_run.clear()
    if not has_run.wait(3):
        raise TimeoutError("the worker takes no job")


def waiting_jobs() -> list[int]:
    numbers: list[int] = []
    while messages := client.lrange(QUEUE, len(numbers), len(numbers) + 2 * CHUNK - 1):
        numbers += (json.loads(base64.b64decode(json.loads(message)["body"]))[0][0] for message in messages)
    return numbers


began = time.monotonic()
fill()
print(f"{WAITING} jobs enqueued in {time.monotonic() - began:.0f} s")
with start_worker(app, pool="solo", perform_ping_check=False, shutdown_timeout=60):
    assert len(app.control.ping(timeout=60, limit=1)) == 1, "the worker does not answer"
    assert runs[:1] in ([], [0]), f"the first jobs were {runs}"
    repeat(step, (redis.RedisError, OperationalError, TimeoutError))

# Celery gives jobs that a worker has taken, but not acknowledged, to another worker after an hour.
taken = [json.loads(base64.b64decode(json.loads(entry)[0]["body"]))[0][0] for entry in client.hvals("{celery}unacked")]
waiting = waiting_jobs()
times = Counter(runs + waiting + taken)
not_once = {number: times[number] for number in confirmed if times[number] != 1}
assert len(not_once) <= NOT_ONCE, f"lost or doubled: {dict(list(not_once.items())[:50])}"
untouched = [number for number in waiting if max(runs) + NOT_ONCE < number < WAITING]
assert untouched == sorted(untouched, reverse=True), "the waiting jobs have changed their order"
print(f"{len(runs)} jobs run, {len(waiting)} waiting, lost or doubled: {not_once}", flush=True)
# Threads of the worker would keep the process.
os._exit(0)
