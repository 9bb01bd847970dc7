"""Celery with default settings, and two processes in each worker on any machine: see `job_queue.py`."""

import base64
import json
import os
import sys

from celery import Celery
from kombu.exceptions import OperationalError
from redis import Redis, Sentinel

from job_queue import run, say

name, password = os.environ.get("MASTER_NAME"), os.environ.get("SHOP_PASSWORD")


def connect(target: str) -> Celery:
    """`target` is a URL, or Sentinel addresses."""
    if not name:
        return Celery("shop", broker=target)
    app, sentinels = Celery("shop"), target.split(",")
    # As in docs/develop/clients.md:
    app.conf.broker_url = ";".join(f"sentinel://{name}:{password}@{address}" for address in sentinels)
    app.conf.broker_transport_options = dict(
        master_name=name, socket_connect_timeout=1, socket_timeout=5,
        sentinel_kwargs=dict(username=name, password=password, socket_connect_timeout=1, socket_timeout=1),
    )

    return app


def observer(target: str) -> Redis:
    if not name:
        return Redis.from_url(target)
    sentinels = [address.split(":") for address in target.split(",")]
    login = dict(username=name, password=password)
    return Sentinel(sentinels, sentinel_kwargs=login, **login).master_for(name)


app = connect(os.environ.get("WORKER_TARGET") or sys.argv[-1])


@app.task(name="note")
def note(number: int) -> None:
    say(f"ran {number}")


def worker(url: str) -> list[str]:
    return ["-m", "celery", "--quiet", "--app=celery_queue", "worker", "--concurrency=2", f"--hostname=worker{sys.argv.index(url)}"]


if __name__ == "__main__":
    producers = {url: connect(url) for url in sys.argv[2:]}
    client = observer(sys.argv[-1])
    run(worker, lambda url, number: producers[url].send_task("note", [number]), lambda: client.llen("celery"), (OperationalError,))
    # A worker that stops puts its jobs back. Other unacknowledged jobs go to another worker after an hour.
    returned = [json.loads(message) for message in client.lrange("celery", 0, -1)]
    for message in returned + [json.loads(entry)[0] for entry in client.hvals("unacked")]:
        say(f"kept {json.loads(base64.b64decode(message['body']))[0][0]}")
