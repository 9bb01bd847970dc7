"""Celery with default settings, and two processes in each worker on any machine: see `job_queue.py`."""

import base64
import json
import sys

from celery import Celery
from kombu.exceptions import OperationalError
from redis import Redis

from job_queue import run, say

app = Celery("shop")


@app.task(name="note")
def note(number: int) -> None:
    say(f"ran {number}")


def worker(url: str) -> list[str]:
    name = f"worker{sys.argv.index(url)}"
    return ["-m", "celery", "--quiet", "--app=celery_queue", f"--broker={url}", "worker", "--concurrency=2", f"--hostname={name}"]


if __name__ == "__main__":
    producers = {url: Celery("shop", broker=url) for url in sys.argv[2:]}
    client = Redis.from_url(sys.argv[-1])
    run(worker, lambda url, number: producers[url].send_task("note", [number]), lambda: client.llen("celery"), (OperationalError,))
    # A worker that stops puts its jobs back. Other unacknowledged jobs go to another worker after an hour.
    returned = [json.loads(message) for message in client.lrange("celery", 0, -1)]
    for message in returned + [json.loads(entry)[0] for entry in client.hvals("unacked")]:
        say(f"kept {json.loads(base64.b64decode(message['body']))[0][0]}")
